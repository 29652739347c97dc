//! R28 (a leader that is down), R29 (short waits in the next election) and R30 (a busy node).

use std::assert_matches;

use quorate_raft::{Config, Index, LeaderHeader, Message, MessageStamp, NodeId, ReadMode, Span, Term};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{Node, TIMEOUT, at, config, heartbeat, is_granted, pre_vote, vote, vote_reply};

/// The unit of the short waits.
const SLOT: Span = TIMEOUT.divided(40);

/// Node 0 of three with fast failover. It has just received a heartbeat from node 1, the leader of term 2.
fn follower(priority: u16) -> Node {
    let mut node = Node::new(config(3), 2, &[2]);
    node.raft.enable_fast_failover();
    receive_heartbeat(&mut node, 2, priority);
    node
}

fn receive_heartbeat(node: &mut Node, term: u64, priority: u16) {
    let header = LeaderHeader { stamp: MessageStamp::default(), priority };
    node.receive(1, term, Message::Heartbeat { header, commit: Index(0), reply: false });
    node.settle();
}

/// Like [`follower`], after it has forgotten its leader.
fn without_leader(priority: u16) -> Node {
    let mut node = follower(priority);
    node.raft.record_term_without_leases(Term(2));
    assert!(node.raft.forget_leader(node.now));
    node
}

fn grants_pre_vote(node: &mut Node, last_index: u64) -> bool {
    node.take_sent();
    node.receive(2, node.term(), pre_vote(at(last_index, 2)));
    node.settle();
    is_granted(node)
}

fn time_to_deadline(node: &Node) -> Span {
    node.raft.deadline() - node.now
}

#[test]
fn r28_a_follower_that_has_forgotten_its_leader_votes_at_once() {
    in_each_mode(|| {
        let mut node = without_leader(1);
        assert_eq!(node.leader(), None);
        assert!(grants_pre_vote(&mut node, 1));
        node.receive(2, 3, vote(at(1, 2)));
        node.settle();
        assert!(is_granted(&mut node));
    });
}

#[test]
fn r28_a_follower_that_still_has_its_leader_rejects_pre_votes() {
    in_each_mode(|| {
        let mut node = follower(1);
        node.raft.record_term_without_leases(Term(2));
        assert!(!grants_pre_vote(&mut node, 1));
        let mut node = without_leader(1);
        receive_heartbeat(&mut node, 2, 1);
        assert_eq!((node.leader(), grants_pre_vote(&mut node, 1)), (Some(1), false), "the leader is back");
    });
}

#[test]
fn r28_a_leader_that_may_use_leases_is_not_forgotten() {
    in_each_mode(|| {
        let mut node = follower(0);
        assert!(!node.raft.forget_leader(node.now), "it has announced nothing");
        node.raft.record_term_without_leases(Term(2));
        receive_heartbeat(&mut node, 3, 0);
        assert!(!node.raft.forget_leader(node.now), "it may have restarted with other settings");
        assert_eq!((node.leader(), grants_pre_vote(&mut node, 1)), (Some(1), false));
    });
}

#[test]
fn r29_followers_start_in_the_order_of_their_priorities() {
    in_each_mode(|| {
        for priority in 0..3 {
            let slots = |span: Span| span.0 / SLOT.0;
            assert_eq!(slots(time_to_deadline(&without_leader(priority))), u64::from(priority));
            assert_eq!(slots(time_to_deadline(&follower(priority))), 40 + u64::from(priority));
        }
    });
}

#[test]
fn r29_the_first_pre_vote_is_repeated_soon() {
    in_each_mode(|| {
        let mut node = without_leader(0);
        node.start_election();
        node.take_sent();
        node.advance(SLOT.divided(8));
        assert_eq!(node.take_kinds(), ["pre-vote>1", "pre-vote>2"]);
    });
}

#[test]
fn r29_of_two_pre_candidates_the_one_with_the_longer_log_or_the_lower_id_continues() {
    in_each_mode(|| {
        for (last_index_of_other, continues) in [(1, true), (2, false)] {
            let mut node = without_leader(0);
            node.start_election();
            let campaign = node.campaign().unwrap();
            assert!(grants_pre_vote(&mut node, last_index_of_other));
            node.receive(2, 2, Message::PreVoteReply { campaign, granted: true, commit: Index(0) });
            assert_eq!(node.term(), if continues { 3 } else { 2 });
        }
    });
}

#[test]
fn r29_split_votes_are_retried_soon_but_only_a_few_times() {
    in_each_mode(|| {
        // So the deadline of the node is that of its campaign.
        let config = Config { vote_retry_interval: TIMEOUT.times(9), ..config(3) };
        let mut node = Node::new(config, 2, &[2]);
        node.raft.enable_fast_failover();
        receive_heartbeat(&mut node, 2, 0);
        let waits = [(); 6].map(|()| {
            node.start_election();
            node.grant_pre_vote(2);
            node.settle();
            node.receive(2, node.term(), vote_reply(false));
            time_to_deadline(&node)
        });
        assert!(waits[..4].iter().all(|wait| *wait <= SLOT.times(6)), "{waits:?}");
        assert!(waits[4..].iter().all(|wait| *wait >= TIMEOUT), "{waits:?}");
    });
}

#[test]
fn r29_a_new_leader_gives_the_lowest_priority_to_the_previous_one() {
    in_each_mode(|| {
        let mut node = without_leader(0);
        node.start_election();
        node.grant_pre_vote(2);
        node.settle();
        node.take_sent();
        node.receive(2, 3, vote_reply(true));
        node.settle();
        let receivers: Vec<NodeId> = node.take_sent().iter().map(|envelope| envelope.to).collect();
        match mode() {
            Mode::Course => assert_eq!(receivers, [NodeId(2)], "only a majority gets the entry at once"),
            _ => assert_eq!(receivers, [NodeId(2), NodeId(1)]),
        }
    });
}

fn heartbeats_while_busy(node: &Node) -> Vec<(u16, Message)> {
    let mut messages = Vec::new();
    node.raft.heartbeats_while_busy(node.now, |envelope| messages.push((envelope.to.0, envelope.message)));
    messages
}

#[test]
fn r30_a_busy_leader_sends_heartbeats_and_keeps_its_leadership_but_not_its_lease() {
    in_each_mode(|| {
        let mut node = Node::leading(Config { reads: ReadMode::Lease, ..config(3) });
        let messages = heartbeats_while_busy(&node);
        assert_matches!(messages[..], [(1, Message::Heartbeat { .. }), (2, Message::Heartbeat { .. })]);
        node.raft.record_busy_time(TIMEOUT.times(3));
        node.read(1);
        node.advance(TIMEOUT.times(3));
        assert!(node.raft.is_leader() && node.ready.is_empty());
        node.advance(TIMEOUT);
        assert!(!node.raft.is_leader(), "the followers are silent after the execution, too");
    });
}

#[test]
fn r30_a_busy_follower_repeats_its_reply_and_keeps_its_leader() {
    in_each_mode(|| {
        let mut node = follower(0);
        let stamp = MessageStamp { is_copy: true, ..MessageStamp::default() };
        assert_eq!(heartbeats_while_busy(&node), [(1, Message::HeartbeatReply { stamp })]);
        node.raft.record_busy_time(TIMEOUT.times(3));
        node.advance(TIMEOUT.times(3));
        assert_eq!((node.leader(), grants_pre_vote(&mut node, 1)), (Some(1), false));
    });
}

#[test]
fn r30_a_busy_follower_sends_no_term_that_is_not_on_its_disk() {
    in_each_mode(|| {
        let mut node = follower(0);
        node.receive(2, 3, heartbeat(0));
        node.turn();
        assert_eq!(heartbeats_while_busy(&node), []);
        node.settle();
        assert_eq!(heartbeats_while_busy(&node).len(), 1);
    });
}
