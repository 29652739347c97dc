//! R10: batches for followers that the majority does not need.

use std::assert_matches;

use quorate_raft::{Change, ChangeOutcome, Config, Index, Message, NodeId, ReadMode, Replication, Span};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{BATCH_INTERVAL, Node, appends_to, config};

const MILLISECOND: Span = Span::milliseconds(1);

fn batching_config(count: u16) -> Config {
    let mut config = config(count);
    config.replication = Replication::All { batch_interval: BATCH_INTERVAL };
    config
}

/// A leader with up-to-date followers. The batch interval has passed since the last message to each.
fn idle_leader(count: u16) -> Node {
    let mut node = Node::leading(batching_config(count));
    node.advance(BATCH_INTERVAL);
    node.take_sent();
    node
}

fn propose_one(node: &mut Node) {
    node.propose("x");
    node.settle();
}

/// Proposes a write that the followers store after these delays, in the order of their ids.
fn write_with_delays(node: &mut Node, index: u64, delays: &[Span]) {
    let sent = node.now;
    propose_one(node);
    let mut answers: Vec<(Span, u16)> = delays.iter().copied().zip(1..).collect();
    answers.sort();
    for (delay, from) in answers {
        node.now = sent + delay;
        node.acknowledge(from, index);
        node.settle();
    }
    node.now = sent + BATCH_INTERVAL.times(2);
    node.settle();
}

#[test]
fn r10_infrequent_writes_are_sent_to_all_followers_immediately() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for index in 2..6 {
            propose_one(&mut node);
            assert_eq!(node.take_kinds(), ["append>1", "append>2"]);
            node.acknowledge(1, index);
            node.acknowledge(2, index);
            node.advance(BATCH_INTERVAL);
            node.take_sent();
        }
    });
}

#[test]
fn r10_followers_outside_the_majority_receive_batches() {
    in_each_mode(|| {
        let mut node = idle_leader(5);
        propose_one(&mut node);
        (1..5).for_each(|from| node.acknowledge(from, 2));
        node.take_sent();
        for _ in 0..3 {
            node.now = node.now + MILLISECOND;
            propose_one(&mut node);
            assert_eq!(
                node.take_kinds(),
                ["append>1", "append>2"],
                "two followers and the leader are a majority of five"
            );
        }
        assert_eq!(node.raft.deadline(), node.now + MILLISECOND.times(2), "the next batch is due");
        node.advance(MILLISECOND.times(2));
        let sent = node.take_sent();
        assert_eq!((appends_to(&sent, 3), appends_to(&sent, 4)), (vec![(3, 3)], vec![(3, 3)]));
        assert!(
            node.raft.deadline() > node.now + BATCH_INTERVAL,
            "there is nothing to do before the next heartbeat"
        );
    });
}

#[test]
fn r21_a_batched_follower_gets_entries_at_once_if_its_reads_wait_for_them() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for index in [2, 3] {
            propose_one(&mut node);
            node.acknowledge(1, index);
            node.settle();
        }
        assert_eq!(appends_to(&node.take_sent(), 2), [(2, 1)], "entry 3 waits for the next batch");
        node.raft.record_read_index(NodeId(2), Index(3));
        assert!(node.raft.deadline() <= node.now);
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 2), [(3, 1)]);
        propose_one(&mut node);
        assert_eq!(node.take_kinds(), ["append>1"], "no read waits for entry 4");
    });
}

#[test]
fn r21_a_follower_gets_the_commit_index_as_soon_as_its_reads_can_use_it() {
    in_each_mode(|| {
        for has_acknowledged in [true, false] {
            let mut node = idle_leader(3);
            propose_one(&mut node);
            node.acknowledge(1, 2);
            if has_acknowledged {
                node.acknowledge(2, 2);
            }
            node.settle();
            node.take_sent();
            node.raft.record_read_index(NodeId(2), Index(2));
            assert_eq!(node.raft.deadline() <= node.now, has_acknowledged);
            if !has_acknowledged {
                node.acknowledge(2, 2);
            }
            node.settle();
            let sent = node.take_one();
            assert_eq!(sent.to, NodeId(2));
            assert_matches!(sent.message, Message::Heartbeat { commit: Index(2), reply: false, .. });
            node.raft.record_read_index(NodeId(2), Index(2));
            assert!(node.raft.deadline() > node.now, "further reads need no further turn");
        }
    });
}

#[test]
fn r10_a_batched_follower_replaces_a_slow_one_within_the_interval() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        propose_one(&mut node);
        node.take_sent();
        node.now = node.now + MILLISECOND;
        propose_one(&mut node);
        node.advance(BATCH_INTERVAL);
        assert_eq!(appends_to(&node.take_sent(), 2), [(3, 1)]);
        node.acknowledge(2, 3);
        node.settle();
        assert_eq!(node.commit(), 3, "the follower with the highest priority has not replied");
    });
}

#[test]
fn r9_a_batched_follower_confirms_reads_within_the_interval() {
    in_each_mode(|| {
        let mut node = Node::leading(Config { reads: ReadMode::ReadIndex, ..batching_config(3) });
        node.advance(BATCH_INTERVAL);
        propose_one(&mut node);
        let sent = node.now;
        node.acknowledge(1, 2);
        node.acknowledge(2, 2);
        node.advance(MILLISECOND);
        node.take_sent();
        node.read(7);
        node.settle();
        assert_eq!(node.take_kinds(), ["heartbeat>1"]);
        if mode() == Mode::Course {
            node.advance(MILLISECOND.times(2));
            assert_eq!(node.take_kinds(), [""; 0], "the heartbeat has told the next leader of the commit");
        }
        // With low latency, the interval starts with the round.
        let start = if mode() == Mode::Server { node.now } else { sent };
        assert_eq!(node.raft.deadline(), start + BATCH_INTERVAL);
        node.advance(BATCH_INTERVAL);
        assert_eq!(node.take_kinds(), ["heartbeat>2"]);
        node.reply_to_heartbeat(2);
        node.settle();
        assert_eq!(node.ready, [7]);
    });
}

#[test]
fn r10_there_is_no_batching_until_a_majority_replicates() {
    in_each_mode(|| {
        let mut node = Node::elected(batching_config(3), 0, &[]);
        assert_eq!(node.take_kinds()[4..], ["append>1", "append>2"], "after two pre-votes and two votes");
        for from in [1, 2] {
            node.acknowledge(from, 1);
        }
        node.settle();
        node.raft.connection_changed(node.now, NodeId(1));
        for first in 2..5 {
            propose_one(&mut node);
            assert_eq!(
                appends_to(&node.take_sent(), 2),
                [(first, 1)],
                "the other follower does not replicate"
            );
        }
    });
}

#[test]
fn r10_an_unresponsive_follower_causes_no_extra_turns() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for _ in 0..20 {
            propose_one(&mut node);
            let index = node.last().index.0;
            node.acknowledge(1, index);
            node.advance(BATCH_INTERVAL);
            node.acknowledge(1, index);
            node.settle();
            assert!(node.raft.deadline() > node.now, "there is nothing to do now");
        }
    });
}

/// The followers that immediately receive the second of two consecutive writes.
fn recipients_of_second_write(node: &mut Node) -> Vec<String> {
    propose_one(node);
    node.take_sent();
    node.now = node.now + MILLISECOND;
    propose_one(node);
    node.take_kinds()
}

#[test]
fn r10_a_much_faster_follower_is_promoted() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for index in 2..20 {
            write_with_delays(&mut node, index, &[Span(4_500), MILLISECOND]);
        }
        assert_eq!(recipients_of_second_write(&mut node), ["append>2"]);
    });
}

#[test]
fn r10_a_slightly_faster_follower_is_not_promoted() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for index in 2..20 {
            write_with_delays(&mut node, index, &[Span(3_500), MILLISECOND]);
        }
        assert_eq!(recipients_of_second_write(&mut node), ["append>1"]);
    });
}

#[test]
fn r10_the_slowest_follower_of_the_majority_is_replaced() {
    in_each_mode(|| {
        let mut node = idle_leader(5);
        for index in 2..20 {
            write_with_delays(&mut node, index, &[Span(9_000), MILLISECOND, MILLISECOND, MILLISECOND]);
        }
        assert_eq!(
            recipients_of_second_write(&mut node),
            ["append>3", "append>2"],
            "followers 1 and 3 have exchanged their priorities"
        );
    });
}

#[test]
fn r10_priorities_change_at_most_once_per_heartbeat_interval() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        for index in 2..8 {
            write_with_delays(&mut node, index, &[Span(9_000), MILLISECOND]);
        }
        assert_eq!(
            recipients_of_second_write(&mut node),
            ["append>1"],
            "the term started less than a heartbeat interval ago"
        );
    });
}

#[test]
fn r12_there_is_no_batching_during_a_membership_change() {
    in_each_mode(|| {
        let remove = Change::PromoteAndRemove { promote: Vec::new(), remove: vec![NodeId(1)] };
        let add = Change::Add { id: NodeId(3), note: "there".into() };
        for change in [remove, add] {
            let mut node = idle_leader(3);
            assert_matches!(node.raft.change(node.now, &change), ChangeOutcome::Started(_));
            node.settle();
            node.take_sent();
            for first in 3..6 {
                propose_one(&mut node);
                assert_eq!(appends_to(&node.take_sent(), 2), [(first, 1)], "{change:?}");
            }
        }
    });
}

#[test]
fn r14_there_is_no_batching_for_the_target_of_a_transfer() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        propose_one(&mut node);
        propose_one(&mut node);
        node.take_sent();
        assert_eq!(node.raft.transfer_leadership(node.now, Some(NodeId(2))), Some(NodeId(2)));
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 2), [(3, 1)]);
    });
}

#[test]
fn r10_an_announced_commit_is_sent_to_each_follower_that_has_the_entry() {
    in_each_mode(|| {
        let mut node = idle_leader(3);
        propose_one(&mut node);
        node.acknowledge(1, 2);
        node.settle();
        node.take_sent();
        assert_eq!(node.commit(), 2);
        node.raft.announce_commit(node.now);
        node.advance(MILLISECOND);
        assert_eq!(node.take_kinds(), ["heartbeat>1"]);
        node.acknowledge(2, 2);
        node.advance(MILLISECOND);
        assert_eq!(node.take_kinds(), ["heartbeat>2"]);
        node.advance(MILLISECOND);
        assert_eq!(node.take_kinds(), [""; 0]);
    });
}
