//! R37: limits that follow the free memory.

use quorate_raft::{Config, Index, MemoryLimits, Transport};

use super::modes::in_each_mode;
use super::node::{Node, append, appends_to, at, config, heartbeat, matched, outcome};

fn limits(log_bytes_max: usize) -> MemoryLimits {
    MemoryLimits { log_bytes_max, ..MemoryLimits::default() }
}

#[test]
fn r37_a_follower_acknowledges_entries_only_when_it_has_applied_enough() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[2]);
        node.raft.limit_memory(limits(50));
        node.raft.limit_committed(0);
        node.receive(1, 2, append(at(1, 2), &[2; 4], 5));
        node.settle();
        assert_eq!(node.take_kinds(), [""; 0]);
        assert!(node.raft.deadline() > node.now);
        node.raft.limit_committed(usize::MAX);
        node.turn();
        assert!(node.raft.deadline() <= node.now, "the acknowledgement needs another turn");
        node.turn();
        assert_eq!(outcome(&mut node), matched(5));
        assert!(node.raft.deadline() > node.now);
    });
}

#[test]
fn r37_uncommitted_entries_and_a_paused_state_machine_delay_no_acknowledgement() {
    in_each_mode(|| {
        for (commit, is_paused) in [(0, false), (5, true)] {
            let mut node = Node::with_log(3, 2, &[2]);
            node.raft.limit_memory(limits(50));
            node.raft.pause(is_paused);
            node.receive(1, 2, append(at(1, 2), &[2; 4], commit));
            node.settle();
            assert_eq!(outcome(&mut node), matched(5));
        }
    });
}

#[test]
fn r37_a_follower_that_delays_acknowledgements_still_answers_heartbeats() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[2]);
        node.raft.enable_low_latency();
        node.raft.limit_memory(limits(0));
        node.receive(1, 2, append(at(1, 2), &[2], 1));
        node.settle();
        node.receive(1, 2, heartbeat(1));
        node.settle();
        let reply = node.take_one().message;
        assert!(
            matches!(reply, quorate_raft::Message::HeartbeatReply { stamp } if stamp.is_copy),
            "{reply:?}"
        );
    });
}

#[test]
fn r37_a_frozen_follower_costs_a_leader_few_appends_and_few_cached_entries() {
    in_each_mode(|| {
        let mut node = Node::leading(Config { transport: Transport::Stream, inflight_max: 100, ..config(3) });
        node.raft.limit_memory(MemoryLimits { log_bytes_max: 4_000, inflight_bytes_max: 2_000 });
        for index in 2..50 {
            node.propose(&"x".repeat(1_000));
            node.settle();
            node.acknowledge(1, index);
            node.settle();
            assert!(!node.raft.is_log_full());
        }
        assert_eq!(node.raft.status().applied, Index(49));
        assert_eq!(appends_to(&node.take_sent(), 2).len(), 2);
    });
}
