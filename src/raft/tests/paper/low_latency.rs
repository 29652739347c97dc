//! R9 and R34 to R36: requests that wait for no single disk, and commits by followers.

use std::assert_matches;

use quorate_raft::{
    AppendOutcome, Config, Entry, Index, LeaderProgress, Message, MessageStamp, NodeId, Payload, ReadId,
    ReadMode, Replication, Span, Term, has_log_backlog, set_busy_disks,
};

use super::modes::in_each_mode;
use super::node::{Node, TIMEOUT, append, at, config, heartbeat, matched};

/// A leader with leases needs few rounds, and delegates nothing.
fn with_rounds() -> Config {
    Config { reads: ReadMode::ReadIndex, ..config(3) }
}

fn leader(config: Config) -> Node {
    let mut node = Node::new(config, 0, &[]);
    node.raft.enable_low_latency();
    node.start_election();
    node.grant_pre_vote(1);
    node.settle();
    node.receive(1, 1, super::node::vote_reply(true));
    node.settle();
    (1..3).for_each(|from| node.acknowledge(from, 1));
    node.settle();
    node.take_sent();
    node
}

/// A follower of node 1 in term 2. Entry 1 is committed, and entry 2 is being written.
fn follower(count: u16) -> Node {
    let mut node = Node::with_log(count, 2, &[2]);
    node.raft.enable_low_latency();
    node.receive(1, 2, append(at(1, 2), &[2], 1));
    node.turn();
    node
}

fn progress(term: u64, commit: u64, delegated: u64) -> LeaderProgress {
    LeaderProgress { term: Term(term), commit: Index(commit), delegated: Index(delegated) }
}

fn take_progress(node: &mut Node) -> Vec<LeaderProgress> {
    let mut sent = Vec::new();
    node.raft.take_progress(node.now, |_, progress| {
        sent.push(progress);
        true
    });
    sent
}

/// Appends entry 2 for node 1. Returns what is sent once the entry is on the leader's disk.
fn delegate(node: &mut Node) -> Vec<LeaderProgress> {
    node.propose("x");
    node.raft.delegate_commit(node.now, NodeId(1));
    node.turn();
    assert_eq!(take_progress(node), []);
    node.settle();
    take_progress(node)
}

#[test]
fn r9_rounds_overlap_and_a_reply_confirms_no_later_one() {
    in_each_mode(|| {
        let mut node = leader(with_rounds());
        node.read(1);
        node.turn();
        let stamp = node.stamp(1);
        node.read(2);
        node.advance(Span(124));
        assert_eq!((node.stamp(1), node.raft.deadline()), (stamp, node.now + Span(1)));
        node.advance(Span(1));
        let second = node.stamp(1);
        for (stamp, ready) in [(stamp, &[1][..]), (second, &[1, 2])] {
            node.receive(1, 1, Message::HeartbeatReply { stamp });
            node.turn();
            assert_eq!(node.ready, ready);
        }
    });
}

#[test]
fn r9_a_confirmation_waits_for_the_term_but_not_for_entries() {
    in_each_mode(|| {
        let mut node = follower(3);
        node.receive(1, 2, heartbeat(1));
        node.turn();
        assert_matches!(node.take_one().message, Message::HeartbeatReply { stamp } if stamp.is_copy);
        node.receive(2, 3, heartbeat(1));
        node.turn();
        assert_eq!(node.take_sent(), []);
    });
}

#[test]
fn r34_replies_do_not_accumulate_without_a_flush() {
    in_each_mode(|| {
        for term in [2, 3] {
            let mut node = follower(3);
            (0..10_000).for_each(|_| node.receive(1, term, heartbeat(1)));
            node.settle();
            assert!((1..2_000).contains(&node.take_sent().len()));
        }
    });
}

#[test]
fn r34_entries_are_applied_ahead_of_the_disk_up_to_a_limit() {
    in_each_mode(|| {
        let mut node = follower(3);
        let large = Entry { term: Term(2), payload: Payload::Command(vec![0; 9 << 20].into()) };
        for (index, applied) in [(3, 3), (4, 4), (5, 4)] {
            let mut message = append(at(index - 1, 2), &[], index);
            if let Message::Append { entries, .. } = &mut message {
                entries.push(large.clone());
            }
            node.receive(1, 2, message);
            node.turn();
            assert_eq!(node.applied.len(), applied);
        }
        node.settle();
        assert_eq!(node.applied.len(), 5);
    });
}

#[test]
fn r34_entries_that_an_earlier_process_may_have_applied_are_synced_first() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1]);
        node.raft.enable_low_latency();
        node.receive(1, 2, append(at(1, 1), &[1], 2));
        node.turn();
        assert_eq!((node.applied.len(), node.raft.committed_before_start()), (1, None));
        node.receive(1, 2, append(at(2, 1), &[1, 2], 2));
        node.turn();
        assert_eq!((node.applied.len(), node.raft.committed_before_start()), (1, Some(Index(3))));
    });
}

#[test]
fn r35_a_follower_commits_what_is_on_both_disks_if_they_are_a_majority() {
    in_each_mode(|| {
        for (count, from, term, commit) in [(3, 1, 2, 2), (4, 1, 2, 1), (3, 2, 2, 1), (3, 1, 1, 1)] {
            let mut node = follower(count);
            node.raft.receive_progress(NodeId(from), progress(term, 1, 2));
            node.turn();
            assert_eq!(node.commit(), 1);
            node.settle();
            assert_eq!(node.commit(), commit);
        }
    });
}

#[test]
fn r35_progress_commits_nothing_in_a_log_that_may_differ_or_by_counting_an_earlier_term() {
    in_each_mode(|| {
        for (terms, sent) in [([1, 1], progress(2, 2, 2)), ([1, 2], progress(2, 0, 1))] {
            let mut node = Node::with_log(3, 2, &terms);
            node.receive(1, 2, heartbeat(0));
            node.raft.receive_progress(NodeId(1), sent);
            node.settle();
            assert_eq!(node.commit(), 0);
        }
    });
}

#[test]
fn r35_a_read_sees_delegated_entries_unless_the_follower_lacks_them_in_its_round() {
    in_each_mode(|| {
        for (is_fresh, durable, is_ready) in [(true, 1, true), (false, 1, false), (true, 2, false)] {
            let mut node = leader(with_rounds());
            assert_eq!(delegate(&mut node), [progress(1, 1, 2)]);
            let old = node.stamp(1);
            node.read(7);
            node.turn();
            node.wait_for_batch();
            node.reply_to_heartbeat(2);
            let stamp = MessageStamp { is_copy: true, ..if is_fresh { node.stamp(1) } else { old } };
            node.receive(1, 1, Message::AppendReply { stamp, outcome: matched(durable) });
            node.turn();
            assert_eq!((node.ready.len(), node.commit()), (usize::from(is_ready), 1));
            node.reply_to_append(2, AppendOutcome::Matched(Index(2)));
            node.turn();
            assert_eq!(node.ready, [7]);
        }
    });
}

#[test]
fn r35_a_read_waits_until_a_delegated_entry_is_applied() {
    in_each_mode(|| {
        let mut node = leader(with_rounds());
        delegate(&mut node);
        node.read(7);
        node.turn();
        node.wait_for_batch();
        node.reply_to_heartbeat(2);

        node.raft.pause(true);
        node.reply_to_append(2, AppendOutcome::Matched(Index(2)));
        node.turn();
        assert_eq!((node.ready.len(), node.commit()), (0, 2));

        node.raft.pause(false);
        node.turn();
        assert_eq!(node.ready, [7]);
    });
}

#[test]
fn r35_only_the_follower_with_the_delegation_gets_a_read_index_at_once() {
    in_each_mode(|| {
        let mut node = leader(with_rounds());
        delegate(&mut node);
        (1..3).for_each(|from| node.raft.read_for(ReadId(from.into()), NodeId(from), Term(1)));
        node.turn();
        assert_eq!(node.ready, [1]);
        assert_eq!(delegate(&mut node), [], "node 2 reads");
    });
}

#[test]
fn r35_a_leader_with_leases_delegates_nothing() {
    in_each_mode(|| {
        assert_eq!(delegate(&mut leader(Config { reads: ReadMode::Lease, ..config(3) })), []);
    });
}

/// Lets both followers acknowledge an entry of 1 MB every 10 ms, for three election timeouts. The disk of the
/// leader completes a write after every `entries_per_write` entries, but never the latest one.
fn write_large_entries(node: &mut Node, entries_per_write: u64) {
    let payload = Payload::Command(vec![0; 1_000_000].into());
    for index in 2..TIMEOUT.times(3).0 / 10_000 {
        node.raft.propose(payload.clone());
        node.advance_without_disk(Span::milliseconds(10));
        (1..3).for_each(|from| node.acknowledge(from, index));
        if index > 2 && index % entries_per_write == 0 {
            let ack = node.complete_write();
            node.raft.write_completed(ack);
        }
        node.turn();
    }
}

#[test]
fn r36_a_leader_hands_over_if_large_entries_accumulate() {
    in_each_mode(|| {
        for (entries_per_write, hands_over) in [(1, false), (2, true)] {
            let mut node = leader(config(3));
            write_large_entries(&mut node, entries_per_write);
            assert_eq!(node.raft.hand_over_if_slow(node.now, |_| true).is_some(), hands_over);
        }
    });
}

#[test]
fn r36_a_leader_prefers_a_successor_that_writes_no_snapshot() {
    in_each_mode(|| {
        for (busy, successor) in [(1, 2), (2, 1)] {
            let mut node = leader(config(3));
            set_busy_disks(&mut node.raft, vec![NodeId(busy)]);
            write_large_entries(&mut node, 2);
            assert_eq!(node.raft.hand_over_if_slow(node.now, |_| true), Some(NodeId(successor)));
        }
    });
}

#[test]
fn r36_a_snapshot_and_its_backlog_excuse_a_slow_disk_for_a_while() {
    in_each_mode(|| {
        let mut node = leader(Config { write_timeout: TIMEOUT.times(100), ..config(3) });
        set_busy_disks(&mut node.raft, vec![NodeId(0)]);
        write_large_entries(&mut node, 2);
        assert_eq!([0, 1].map(|id| has_log_backlog(&node.raft, NodeId(id))), [true, false]);
        set_busy_disks(&mut node.raft, Vec::new());

        // From here on, the disk hangs. Its oldest write is one and a half timeouts old.
        let mut hands_over_after = |timeouts: u64| {
            for _ in 0..10 * timeouts {
                (1..3).for_each(|from| node.reply_to_heartbeat(from));
                node.advance_without_disk(TIMEOUT.divided(10));
            }
            node.raft.hand_over_if_slow(node.now, |_| true).is_some()
        };
        assert!(!hands_over_after(2));
        assert!((0..30).any(|_| hands_over_after(1)));
    });
}

#[test]
fn r8_r36_a_leader_whose_disk_hangs_in_a_snapshot_hands_over_before_it_steps_down() {
    in_each_mode(|| {
        let mut node = leader(Config { write_timeout: TIMEOUT.times(2), ..config(3) });
        set_busy_disks(&mut node.raft, vec![NodeId(0)]);
        node.raft.propose(Payload::Command(vec![0].into()));
        node.advance_without_disk(Span::milliseconds(1));
        (1..3).for_each(|from| node.acknowledge(from, 2));
        // The write keeps its time when the snapshot ends.
        set_busy_disks(&mut node.raft, Vec::new());

        let wait = |node: &mut Node, tenths: u64| {
            for _ in 0..tenths {
                (1..3).for_each(|from| node.reply_to_heartbeat(from));
                node.advance_without_disk(TIMEOUT.divided(10));
            }
        };
        wait(&mut node, 45);
        assert!(node.raft.is_leader());
        assert_eq!(node.raft.hand_over_if_slow(node.now, |_| true), None);

        wait(&mut node, 10);
        assert!(node.raft.hand_over_if_slow(node.now, |_| true).is_some());

        wait(&mut node, 10);
        assert!(!node.raft.is_leader());
    });
}

#[test]
fn r10_no_follower_gets_batches_while_it_stands_in_for_a_node_that_writes_a_snapshot() {
    in_each_mode(|| {
        let replication = Replication::All { batch_interval: Span::milliseconds(5) };
        for (busy, receivers) in [(None, 1), (Some(0), 2), (Some(1), 2), (Some(2), 1)] {
            let mut node = leader(Config { replication, ..with_rounds() });
            set_busy_disks(&mut node.raft, busy.map(NodeId).into_iter().collect());
            node.propose("x");
            node.turn();
            assert_eq!(node.take_sent().len(), receivers, "{busy:?}");
        }
    });
}

#[test]
fn r8_a_disk_that_hangs_gets_no_more_time_because_it_was_fast_before() {
    in_each_mode(|| {
        let mut node = leader(Config { write_timeout: TIMEOUT.divided(10), ..config(3) });
        write_large_entries(&mut node, 1);
        assert!(node.raft.is_leader());
        for _ in 0..10 {
            (1..3).for_each(|from| node.reply_to_heartbeat(from));
            node.advance_without_disk(TIMEOUT.divided(10));
        }
        assert!(!node.raft.is_leader());
    });
}
