//! R14 (leadership transfer) and R8 (stalled disks).

use std::assert_matches;

use quorate_raft::{Message, NodeId, ProposalOutcome};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{Node, TIMEOUT, at, config, is_granted};

#[test]
fn r14_timeout_now_is_sent_when_the_target_has_the_whole_log() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("a");
        node.settle();
        node.take_sent();
        let last = node.last().index.0;
        assert_eq!(
            node.raft.transfer_leadership(node.now, None),
            Some(NodeId(2)),
            "the last one of several up-to-date followers"
        );
        node.settle();
        // The server had kept the entry for the next batch.
        let expected: &[&str] = if mode() == Mode::Server { &["append>2"] } else { &[] };
        assert_eq!(node.take_kinds(), expected, "the target lacks an entry");
        node.acknowledge(2, last);
        node.settle();
        assert_eq!(node.take_kinds(), ["timeout-now>2"]);
    });
}

#[test]
fn r14_a_reconnected_follower_can_take_over_after_its_first_reply() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.raft.connection_changed(node.now, NodeId(1));
        assert_eq!(
            node.raft.transfer_leadership(node.now, Some(NodeId(1))),
            None,
            "the follower has not replied on this connection"
        );
        node.advance(TIMEOUT.divided(10));
        node.acknowledge(1, 1);
        assert!(node.raft.transfer_leadership(node.now, Some(NodeId(1))).is_some(), "it has the whole log");
    });
}

#[test]
fn r14_a_leader_rejects_proposals_during_a_transfer() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        assert!(node.raft.transfer_leadership(node.now, Some(NodeId(1))).is_some());
        assert_eq!(node.propose("a"), ProposalOutcome::NotLeader);
    });
}

#[test]
fn r14_a_transfer_is_cancelled_after_a_timeout() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        assert!(node.raft.transfer_leadership(node.now, Some(NodeId(1))).is_some());
        for _ in 0..12 {
            node.advance(TIMEOUT.divided(10));
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(2);
        }
        assert_matches!(node.propose("a"), ProposalOutcome::Appended(_), "it still leads");
    });
}

#[test]
fn r14_the_target_is_elected_although_the_leader_is_active() {
    in_each_mode(|| {
        let mut successor = Node::with_log(3, 1, &[1]);
        successor.receive(0xffff, 1, Message::TimeoutNow);
        successor.settle();
        assert!(successor.take_kinds().is_empty(), "only the leader can request this");
        successor.receive(1, 1, super::node::heartbeat(1));
        successor.receive(1, 1, Message::TimeoutNow);
        successor.settle();
        assert_eq!(successor.take_kinds()[1..], ["vote>1", "vote>2"]);
        let mut voter = Node::with_log(3, 1, &[1]);
        voter.receive(1, 1, super::node::heartbeat(1));
        voter.settle();
        voter.take_sent();
        voter.receive(2, 2, Message::Vote { last: at(1, 1), transfer: true });
        voter.settle();
        assert!(is_granted(&mut voter));
    });
}

#[test]
fn r8_a_leader_with_a_stalled_disk_steps_down() {
    in_each_mode(|| {
        let mut config = config(3);
        config.write_timeout = TIMEOUT.times(2);
        let mut node = Node::leading(config);
        node.propose("a");
        for _ in 0..25 {
            node.advance_without_disk(TIMEOUT.divided(10));
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(2);
        }
        assert_ne!(node.leader(), Some(0), "its disk has been stalled for two election timeouts");
        for _ in 0..30 {
            node.advance_without_disk(TIMEOUT.divided(10));
        }
        assert!(
            !node.take_kinds().iter().any(|kind| kind.starts_with("pre-vote")),
            "it must not start an election"
        );
    });
}
