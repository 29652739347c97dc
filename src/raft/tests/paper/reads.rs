//! R9 (reads with confirmation rounds) and R20 (reads with leases).

use quorate_raft::{
    AppendOutcome, Config, Index, LeaderHeader, Message, MessageStamp, ReadMode, Round, Span,
};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{HEARTBEAT, Node, TIMEOUT, append, at, config, heartbeat, is_granted, vote, vote_reply};

fn leased(count: u16) -> Config {
    Config { reads: ReadMode::Lease, ..config(count) }
}

#[test]
fn r9_a_read_fails_on_a_follower() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.read(1);
        node.settle();
        assert_eq!((node.failed, node.ready), (vec![1], vec![]));
    });
}

#[test]
fn r9_a_read_waits_for_replies_of_a_majority() {
    in_each_mode(|| {
        let mut node = Node::leading_without_lease(config(5));
        node.read(1);
        node.settle();
        assert!(node.ready.is_empty());
        let all = ["heartbeat>1", "heartbeat>2", "heartbeat>3", "heartbeat>4"];
        let asked_first = if mode() == Mode::Library { 4 } else { 2 };
        assert_eq!(node.take_kinds(), all[..asked_first]);
        node.wait_for_batch();
        node.reply_to_heartbeat(1);
        node.settle();
        assert!(node.ready.is_empty(), "two of five are not a majority");
        node.reply_to_heartbeat(1);
        node.settle();
        assert!(node.ready.is_empty(), "repeated replies of one follower count once");
        node.reply_to_heartbeat(4);
        node.settle();
        assert_eq!(node.ready, [1]);
    });
}

#[test]
fn r9_replies_to_earlier_messages_confirm_no_read() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.advance(HEARTBEAT);
        let before = node.stamp(1);
        node.expire_lease();
        node.read(1);
        node.settle();
        node.receive(1, 1, Message::HeartbeatReply { stamp: before });
        node.receive(2, 1, Message::HeartbeatReply { stamp: before });
        node.settle();
        assert!(node.ready.is_empty(), "the messages were sent before the read arrived");
        node.reply_to_heartbeat(1);
        node.settle();
        assert_eq!(node.ready, [1]);
    });
}

#[test]
fn r9_a_later_read_needs_another_round() {
    in_each_mode(|| {
        let mut node = Node::leading_without_lease(config(3));
        node.read(1);
        node.settle();
        let first = node.stamp(1);
        node.read(2);
        node.settle();
        node.expire_lease();
        node.receive(1, 1, Message::HeartbeatReply { stamp: first });
        node.settle();
        assert_eq!(node.ready, [1], "the second read arrived during the round");
        let second = node.stamp(1);
        assert!(second.round > first.round, "it needs another round");
        node.receive(2, 1, Message::HeartbeatReply { stamp: first });
        node.settle();
        assert_eq!(node.ready, [1], "a late reply to the first round (etcd 20418)");
        node.receive(2, 1, Message::HeartbeatReply { stamp: second });
        node.settle();
        assert_eq!(node.ready, [1, 2]);
    });
}

#[test]
fn r9_reads_of_one_turn_share_a_round() {
    in_each_mode(|| {
        let mut node = Node::leading_without_lease(config(3));
        (1..=5).for_each(|read| node.read(read));
        node.settle();
        let all = ["heartbeat>1", "heartbeat>2"];
        let asked_first = if mode() == Mode::Library { 2 } else { 1 };
        assert_eq!(node.take_kinds(), all[..asked_first]);
        node.wait_for_batch();
        assert_eq!(node.stamp(1).round, Round(1));
        node.reply_to_heartbeat(2);
        node.settle();
        assert_eq!(node.ready, [1, 2, 3, 4, 5]);
    });
}

#[test]
fn r9_an_append_also_confirms_reads() {
    in_each_mode(|| {
        let mut node = Node::leading_without_lease(config(3));
        node.propose("x");
        node.read(1);
        node.settle();
        let expected: &[&str] = match mode() {
            Mode::Library => &["append>1", "append>2"],
            Mode::Course => &["append>1"],
            // The reply to the heartbeat would not wait for the follower's disk.
            Mode::Server => &["heartbeat>1", "append>1"],
        };
        assert_eq!(node.take_kinds(), expected);
        node.acknowledge(1, 2);
        node.settle();
        assert_eq!(node.ready, [1]);
    });
}

#[test]
fn r9_no_read_is_answered_before_the_first_entry_of_the_term_is_committed() {
    in_each_mode(|| {
        for mode in [ReadMode::ReadIndex, ReadMode::Lease] {
            let mut node = Node::elected(Config { reads: mode, ..config(3) }, 4, &[1, 4]);
            node.read(1);
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(2);
            node.settle();
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(2);
            node.settle();
            assert!(node.ready.is_empty(), "an earlier leader may have committed further entries");
            node.acknowledge(1, 3);
            node.settle();
            node.wait_for_batch();
            node.reply_to_heartbeat(1);
            node.settle();
            assert_eq!((node.ready, node.applied.len()), (vec![1], 3));
        }
    });
}

#[test]
fn r9_a_read_waits_until_committed_entries_are_applied() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        if mode() == Mode::Server {
            // The server does not wait for its own disk (R34), but it does for a busy state machine.
            node.raft.limit_committed(0);
        }
        node.propose("x");
        node.turn();
        node.acknowledge(1, 2);
        node.acknowledge(2, 2);
        node.turn();
        assert_eq!((node.commit(), node.applied.len()), (2, 1));
        node.read(1);
        node.turn();
        node.reply_to_heartbeat(1);
        node.turn();
        assert!(node.ready.is_empty(), "entry 2 is committed but not applied");
        node.raft.limit_committed(usize::MAX);
        node.settle();
        assert_eq!((node.ready, node.applied.len()), (vec![1], 2));
    });
}

#[test]
fn r9_reads_fail_when_the_leader_steps_down() {
    in_each_mode(|| {
        let mut node = Node::leading_without_lease(config(3));
        node.read(1);
        node.settle();
        node.read(2);
        node.receive(2, 5, append(at(1, 1), &[5], 0));
        node.reply_to_heartbeat(1);
        node.settle();
        node.failed.sort_unstable();
        assert_eq!((node.failed, node.ready), (vec![1, 2], vec![]));
    });
}

#[test]
fn r9_a_single_voter_confirms_its_own_reads() {
    in_each_mode(|| {
        for mode in [ReadMode::ReadIndex, ReadMode::Lease] {
            let mut node = Node::leading(Config { reads: mode, ..config(1) });
            node.read(1);
            node.turn();
            assert_eq!(node.ready, [1]);
        }
    });
}

#[test]
fn r20_reads_with_a_lease_need_no_messages() {
    in_each_mode(|| {
        let mut node = Node::leading(leased(3));
        node.read(1);
        node.settle();
        assert_eq!(node.ready, [1]);
        assert!(node.take_sent().is_empty());
    });
}

#[test]
fn r20_a_lease_starts_at_sending_and_ends_before_the_election_timeout() {
    in_each_mode(|| {
        let mut node = Node::leading(leased(3));
        node.advance(HEARTBEAT);
        let sent = node.now;
        let stamp = node.stamp(1);
        node.now = sent + TIMEOUT.divided(2);
        node.receive(1, 1, Message::HeartbeatReply { stamp });
        node.settle();
        node.now = sent + Span(TIMEOUT.0 / 10 * 9 - 1);
        node.read(1);
        node.turn();
        assert_eq!(node.ready, [1]);
        node.now = sent + Span(TIMEOUT.0 / 10 * 9);
        node.read(2);
        node.take_sent();
        node.turn();
        assert_eq!(node.ready, [1], "the lease starts when the message is sent, not when the reply arrives");
        assert!(!node.take_sent().is_empty(), "a confirmation round starts");
        node.reply_to_heartbeat(2);
        node.turn();
        assert_eq!(node.ready, [1, 2]);
    });
}

#[test]
fn r20_a_lease_needs_a_majority() {
    in_each_mode(|| {
        let mut node = Node::leading(leased(5));
        node.now = node.now + TIMEOUT.divided(2);
        node.turn();
        node.reply_to_heartbeat(1);
        node.now = node.now + TIMEOUT.divided(2);
        node.reply_to_heartbeat(1);
        node.read(1);
        node.turn();
        assert!(node.ready.is_empty(), "only one of four followers has extended the lease");
    });
}

#[test]
fn r20_a_restarted_voter_waits_before_it_votes() {
    in_each_mode(|| {
        let mut node = Node::new(config(3), 2, &[1]);
        node.now = node.now + Span(TIMEOUT.0 - 1);
        node.receive(1, 3, vote(at(1, 1)));
        node.settle();
        assert!(node.take_sent().is_empty(), "it may have granted a lease before the restart");
        assert_eq!(node.term(), 2);
        node.now = node.now + Span(1);
        node.receive(1, 3, vote(at(1, 1)));
        node.settle();
        assert!(is_granted(&mut node));
    });
}

#[test]
fn r20_a_lease_is_respected_in_a_higher_term() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, heartbeat(0));
        node.receive(2, 5, vote_reply(false));
        node.settle();
        node.take_sent();
        node.now = node.now + Span(TIMEOUT.0 - 1);
        node.receive(2, 6, vote(at(9, 9)));
        node.settle();
        assert!(node.take_sent().is_empty());
        assert!(node.raft.deadline() >= node.now + Span(1), "it does not start an election either");
    });
}

/// A node that led term 1 and leads term 3 now. Also returns the stamp of a message of term 1. Its round is
/// higher than those of term 3, so the rejection of this message must not confirm anything.
fn elected_twice(config: Config) -> (Node, MessageStamp) {
    let mut node = Node::leading(config);
    for read in 1..=3 {
        node.read(read);
        node.settle();
        node.reply_to_heartbeat(2);
        node.settle();
    }
    let earlier = node.stamp(1);
    node.receive(2, 2, vote_reply(false));
    node.settle();
    node.start_election();
    node.grant_pre_vote(2);
    node.settle();
    node.receive(2, 3, vote_reply(true));
    node.settle();
    node.acknowledge(2, 2);
    node.settle();
    assert_eq!((node.term(), node.commit(), node.raft.is_leader()), (3, 2, true));
    node.ready.clear();
    (node, earlier)
}

#[test]
fn r9_a_rejected_append_of_an_earlier_term_confirms_no_read() {
    in_each_mode(|| {
        let (mut node, stamp) = elected_twice(config(3));
        node.receive(1, 3, Message::AppendReply { stamp, outcome: AppendOutcome::StaleTerm });
        node.read(9);
        node.settle();
        assert_eq!(node.ready, [0; 0], "no message that was sent after the read arrived was answered");
    });
}

#[test]
fn r9_a_rejected_heartbeat_of_an_earlier_term_confirms_no_read() {
    in_each_mode(|| {
        let (mut node, _) = elected_twice(config(3));
        // The reply of a follower in term 3 to a heartbeat of term 1.
        let mut follower = Node::with_log(3, 3, &[1]);
        follower.receive(1, 1, Message::Heartbeat { header: header(7), commit: Index(1), reply: true });
        follower.settle();
        node.receive(1, 3, follower.take_one().message);
        node.read(9);
        node.settle();
        assert_eq!(node.ready, [0; 0], "no message that was sent after the read arrived was answered");
    });
}

#[test]
fn r20_a_rejection_of_an_earlier_term_extends_no_lease() {
    in_each_mode(|| {
        // The time is from the clock of an earlier process, which started at another value.
        let (mut node, mut stamp) = elected_twice(leased(3));
        stamp.sent = node.now + TIMEOUT.times(1_000);
        node.receive(1, 3, Message::AppendReply { stamp, outcome: AppendOutcome::StaleTerm });
        node.now = node.now + Span(TIMEOUT.0 - 1);
        node.read(9);
        node.turn();
        assert_eq!(node.ready, [0; 0], "the lease from follower 2 has expired");
    });
}

fn header(round: u64) -> LeaderHeader {
    LeaderHeader { stamp: MessageStamp { round: Round(round), ..MessageStamp::default() }, priority: 0 }
}
