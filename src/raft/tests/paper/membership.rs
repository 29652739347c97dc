//! R12 and R13: members and membership changes.

use std::assert_matches;
use std::sync::Arc;

use quorate_raft::{
    Change, ChangeOutcome, ChangeRejection, Entry, Index, MemberRole, Membership, Message, NodeId, Payload,
    Position, ProposalOutcome, SnapshotId, Term,
};

use super::modes::in_each_mode;
use super::node::{Node, TIMEOUT, append, at, config, is_granted, pre_vote, vote_reply};

fn add(id: u16) -> Change {
    Change::Add { id: NodeId(id), note: "there".into() }
}

fn swap(promote: &[u16], remove: &[u16]) -> Change {
    let ids = |ids: &[u16]| ids.iter().map(|id| NodeId(*id)).collect();
    Change::PromoteAndRemove { promote: ids(promote), remove: ids(remove) }
}

fn start_change(node: &mut Node, change: &Change) -> u64 {
    match node.raft.change(node.now, change) {
        ChangeOutcome::Started(position) => {
            node.settle();
            position.index.0
        }
        other => panic!("{other:?}"),
    }
}

fn rejection(node: &mut Node, change: &Change) -> ChangeRejection {
    match node.raft.change(node.now, change) {
        ChangeOutcome::Rejected(rejection) => rejection,
        other => panic!("{other:?}"),
    }
}

/// The leader of nodes 0, 1 and 2. Node 3 is a learner with the whole log. All entries are committed.
fn with_learner() -> Node {
    let mut node = Node::leading(config(3));
    let index = start_change(&mut node, &add(3));
    for from in 1..=3 {
        node.acknowledge(from, index);
    }
    node.settle();
    assert_eq!(node.commit(), index);
    node.take_sent();
    node
}

fn role(node: &Node, id: u16) -> Option<MemberRole> {
    node.raft.membership().get(NodeId(id)).map(|member| member.role)
}

/// An append with this membership as its only entry.
fn appends_membership(previous: Position, term: u64, membership: &Membership, commit: u64) -> Message {
    let Message::Append { header, .. } = append(previous, &[], commit) else { unreachable!() };
    let payload = Payload::Membership(Arc::new(membership.clone()));
    let entries = vec![Entry { term: Term(term), payload }];
    Message::Append { header, previous, entries, commit: Index(commit) }
}

#[test]
fn r13_a_learner_receives_entries_but_does_not_count_for_a_majority() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let index = start_change(&mut node, &add(3));
        assert!(
            node.take_kinds().contains(&"append>3".to_owned()),
            "a membership takes effect when it is appended"
        );
        node.acknowledge(3, index);
        node.settle();
        assert_eq!(node.commit(), index - 1, "only one of three voters has the entry");
        node.acknowledge(1, index);
        node.settle();
        assert_eq!(node.commit(), index);
    });
}

#[test]
fn r12_a_staging_member_becomes_a_voter_when_it_has_caught_up() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let (lost, replacement) = (3, 4);
        for (id, replaces) in [(lost, None), (replacement, Some(NodeId(2)))] {
            let added =
                start_change(&mut node, &Change::AddVoter { id: NodeId(id), note: "".into(), replaces });
            node.acknowledge(1, added);
            node.settle();
            assert_eq!(node.commit(), added, "a staging member has no vote");
        }
        let last = node.last().index.0;
        node.acknowledge(replacement, last);
        node.settle();
        let is_joining = |node: &Node| role(node, replacement) == Some(MemberRole::Joining);
        assert!(is_joining(&node), "the first staging member, which never replies, does not block it");
        assert_eq!(role(&node, 2), Some(MemberRole::Leaving));
        for _ in 0..2 {
            let last = node.last().index.0;
            [1, replacement].into_iter().for_each(|from| node.acknowledge(from, last));
            node.settle();
        }
        assert_eq!((role(&node, replacement), role(&node, 2)), (Some(MemberRole::Voter), None));
        assert!(role(&node, lost).is_some_and(MemberRole::is_learner));
    });
}

#[test]
fn r12_a_staging_member_that_is_promoted_early_still_replaces_the_other_one() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let added =
            start_change(&mut node, &Change::AddVoter { id: NodeId(3), note: "".into(), replaces: None });
        node.acknowledge(1, added);
        node.settle();
        assert_eq!(rejection(&mut node, &swap(&[3], &[])), ChangeRejection::NotCaughtUp(NodeId(3)));
        let recorded = start_change(&mut node, &swap(&[3], &[2]));
        assert_eq!(role(&node, 3), Some(MemberRole::Staging { replaces: Some(NodeId(2)) }));
        node.acknowledge(1, recorded);
        node.settle();
        assert_eq!(node.last().index.0, recorded, "the leader appends nothing while node 3 is behind");
        for _ in 0..3 {
            let last = node.last().index.0;
            [1, 3].into_iter().for_each(|from| node.acknowledge(from, last));
            node.settle();
        }
        assert_eq!((role(&node, 3), role(&node, 2)), (Some(MemberRole::Voter), None));
    });
}

#[test]
fn r13_only_voters_start_elections() {
    in_each_mode(|| {
        let mut learner = Node::with_log(3, 1, &[1]);
        let mut joined = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        learner.receive(1, 1, appends_membership(at(1, 1), 1, &joined, 2));
        learner.settle();
        learner.take_sent();
        learner.advance(TIMEOUT.times(5));
        assert!(learner.take_kinds().is_empty(), "it is not a member");
        joined = Membership::of_voters(&[NodeId(0), NodeId(1)]);
        learner.receive(1, 1, appends_membership(at(2, 1), 1, &joined, 2));
        learner.settle();
        learner.take_sent();
        learner.advance(TIMEOUT.times(3));
        assert_eq!(learner.take_kinds(), ["pre-vote>1"]);
    });
}

#[test]
fn r12_a_joint_membership_needs_both_majorities_to_commit() {
    in_each_mode(|| {
        let mut node = with_learner();
        let joint = start_change(&mut node, &swap(&[3], &[2]));
        assert!(node.raft.membership().is_joint());
        node.acknowledge(3, joint);
        node.settle();
        assert_eq!(node.commit(), joint - 1, "only one of the old voters has it");
        node.acknowledge(1, joint);
        node.settle();
        assert_eq!(node.commit(), joint);
        assert_eq!(node.last().index.0, joint + 1, "the leader ends the joint membership");
        assert_eq!((role(&node, 3), role(&node, 2)), (Some(MemberRole::Voter), None));
        node.acknowledge(2, joint + 1);
        node.settle();
        assert_eq!(node.commit(), joint, "node 2 no longer votes");
        node.acknowledge(3, joint + 1);
        node.settle();
        assert_eq!(node.commit(), joint + 1);
    });
}

#[test]
fn r12_a_joint_membership_needs_both_majorities_to_elect_a_leader() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[1]);
        // Nodes 0 and 1 remain, node 2 is replaced by nodes 3 and 4.
        let founders = Membership::of_voters(&[NodeId(0), NodeId(1), NodeId(2)]);
        let mut leader = Node::leading(config(3));
        for id in [3, 4] {
            let index = start_change(&mut leader, &add(id));
            (1..=id).for_each(|from| leader.acknowledge(from, index));
            leader.settle();
        }
        start_change(&mut leader, &swap(&[3, 4], &[2]));
        let joint = leader.raft.membership().clone();
        assert_eq!(node.raft.membership(), &founders);
        node.receive(1, 1, appends_membership(at(1, 1), 1, &joint, 1));
        node.settle();
        node.take_sent();
        node.start_election();
        for voter in [3, 4] {
            node.grant_pre_vote(voter);
            node.settle();
        }
        assert_eq!(node.term(), 1, "three of the four new voters, but only one of the three old ones");
        node.grant_pre_vote(2);
        node.settle();
        assert_eq!(node.term(), 2);
        for voter in [3, 4] {
            node.receive(voter, 2, vote_reply(true));
            node.settle();
        }
        assert!(!node.raft.is_leader());
        node.receive(1, 2, vote_reply(true));
        node.settle();
        assert!(node.raft.is_leader());
    });
}

#[test]
fn r12_a_node_can_start_elections_until_its_removal_is_committed() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[1]);
        let others = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        node.receive(1, 1, appends_membership(at(1, 1), 1, &others, 1));
        node.settle();
        node.take_sent();
        node.start_election();
        assert_eq!(node.take_kinds(), ["pre-vote>1", "pre-vote>2"], "the entry may not be committed");
    });
}

#[test]
fn r12_a_staging_member_that_leads_promotes_itself() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[1]);
        let others = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        let again = Change::AddVoter { id: NodeId(0), note: "".into(), replaces: None };
        node.receive(1, 1, appends_membership(at(1, 1), 1, &others, 1));
        node.receive(1, 1, appends_membership(at(2, 1), 1, &others.with_change(&again, Index(3)), 1));
        node.settle();
        node.start_election();
        (1..=2).for_each(|from| node.grant_pre_vote(from));
        node.settle();
        (1..=2).for_each(|from| node.receive(from, 2, vote_reply(true)));
        node.settle();
        for _ in 0..3 {
            let last = node.last().index.0;
            (1..=2).for_each(|from| node.acknowledge(from, last));
            node.settle();
        }
        assert_eq!(role(&node, 0), Some(MemberRole::Voter));
    });
}

#[test]
fn r12_a_new_leader_completes_a_membership_change() {
    in_each_mode(|| {
        let mut leader = with_learner();
        let joint_at = start_change(&mut leader, &swap(&[3], &[2]));
        let joint = leader.raft.membership().clone();
        let mut node = Node::with_log(3, 1, &[1; 2]);
        assert_eq!(joint_at, 3);
        node.receive(1, 1, appends_membership(at(2, 1), 1, &joint, 3));
        node.settle();
        assert_eq!(node.commit(), 3);
        node.start_election();
        node.grant_pre_vote(1);
        node.grant_pre_vote(3);
        node.settle();
        node.receive(1, 2, vote_reply(true));
        node.receive(3, 2, vote_reply(true));
        node.settle();
        assert_eq!(node.last(), at(4, 2), "the leader waits until its first entry is committed");
        node.acknowledge(1, 4);
        node.acknowledge(3, 4);
        node.settle();
        assert_eq!((node.commit(), node.last()), (4, at(5, 2)));
        assert!(!node.raft.membership().is_joint());
    });
}

#[test]
fn r12_truncating_a_membership_restores_the_previous_one() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[1]);
        let two = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        node.receive(1, 1, appends_membership(at(1, 1), 1, &two, 1));
        node.settle();
        assert_eq!(node.raft.membership(), &two);
        node.receive(2, 2, append(at(1, 1), &[2], 1));
        node.settle();
        assert_eq!(node.raft.membership().members().len(), 3);
        node.take_sent();
        node.advance(TIMEOUT.times(3));
        assert_eq!(node.take_kinds(), ["pre-vote>1", "pre-vote>2"], "the node is a voter again");
    });
}

#[test]
fn r12_only_one_change_can_be_in_progress() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 0, &[]);
        assert_eq!(
            rejection(&mut node, &add(3)),
            ChangeRejection::Busy,
            "the first entry of the term is not committed"
        );
        node.acknowledge(1, 1);
        node.settle();
        let index = start_change(&mut node, &add(3));
        assert_eq!(rejection(&mut node, &add(4)), ChangeRejection::Busy);
        for from in [1, 2, 3] {
            node.acknowledge(from, index);
        }
        node.settle();
        let joint = start_change(&mut node, &swap(&[3], &[]));
        node.acknowledge(1, joint);
        node.acknowledge(3, joint);
        node.settle();
        assert_eq!(node.commit(), joint);
        assert_eq!(
            rejection(&mut node, &add(5)),
            ChangeRejection::Busy,
            "the joint membership has not ended yet"
        );
        let mut follower = Node::with_log(3, 1, &[1]);
        assert_eq!(follower.raft.change(follower.now, &add(7)), ChangeOutcome::NotLeader);
    });
}

#[test]
fn r12_a_learner_that_lacks_entries_is_not_promoted() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let index = start_change(&mut node, &add(3));
        node.acknowledge(1, index);
        node.settle();
        assert_eq!(rejection(&mut node, &swap(&[3], &[])), ChangeRejection::NotCaughtUp(NodeId(3)));
        node.acknowledge(3, index);
        node.settle();
        start_change(&mut node, &swap(&[3], &[]));
    });
}

#[test]
fn r12_a_change_without_enough_responsive_voters_is_rejected() {
    in_each_mode(|| {
        let mut node = with_learner();
        for _ in 0..11 {
            node.advance(TIMEOUT.divided(10));
            node.reply_to_heartbeat(1);
        }
        assert_eq!(
            rejection(&mut node, &swap(&[], &[1])),
            ChangeRejection::NoQuorum,
            "node 2 does not reply"
        );
        assert_eq!(
            rejection(&mut node, &swap(&[3], &[1])),
            ChangeRejection::NotCaughtUp(NodeId(3)),
            "node 3 does not reply"
        );
        assert_eq!(rejection(&mut node, &swap(&[], &[0, 1, 2])), ChangeRejection::NoVoters);
        start_change(&mut node, &swap(&[], &[2]));
    });
}

#[test]
fn r12_a_disconnected_voter_does_not_count_as_responsive() {
    in_each_mode(|| {
        let mut node = with_learner();
        node.raft.connection_changed(node.now, NodeId(2));
        assert_eq!(
            rejection(&mut node, &swap(&[], &[1])),
            ChangeRejection::NoQuorum,
            "node 2 is disconnected"
        );
        node.raft.connection_changed(node.now, NodeId(3));
        assert_eq!(rejection(&mut node, &swap(&[3], &[1])), ChangeRejection::NotCaughtUp(NodeId(3)));
        node.advance(TIMEOUT.divided(10));
        node.reply_to_heartbeat(2);
        start_change(&mut node, &swap(&[], &[1]));
    });
}

#[test]
fn r12_a_voter_that_is_still_catching_up_does_not_count() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        for _ in 0..1_100 {
            assert_matches!(node.propose("a"), ProposalOutcome::Appended(_));
            node.settle();
        }
        let last = node.last().index.0;
        node.acknowledge(1, last);
        node.settle();
        node.reply_to_heartbeat(2);
        assert_eq!(rejection(&mut node, &swap(&[], &[1])), ChangeRejection::NoQuorum, "node 2 is behind");
        node.acknowledge(2, last);
        start_change(&mut node, &swap(&[], &[1]));
    });
}

#[test]
fn r12_a_voter_without_a_reply_in_this_term_does_not_count_as_responsive() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 0, &[]);
        node.acknowledge(1, 1);
        node.settle();
        assert_eq!(
            rejection(&mut node, &swap(&[], &[1])),
            ChangeRejection::NoQuorum,
            "node 2 has not replied in this term"
        );
        node.acknowledge(2, 1);
        start_change(&mut node, &swap(&[], &[1]));
    });
}

#[test]
fn r12_a_removed_leader_steps_down_when_its_removal_is_committed() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let joint = start_change(&mut node, &swap(&[], &[0]));
        assert!(
            matches!(node.propose("a"), ProposalOutcome::Appended(_)),
            "it leads until its removal is committed"
        );
        node.settle();
        for from in [1, 2] {
            node.acknowledge(from, joint + 1);
        }
        node.settle();
        let left = joint + 2;
        assert_eq!(node.last().index.0, left);
        assert_eq!(node.propose("b"), ProposalOutcome::NotLeader);
        node.take_sent();
        node.acknowledge(1, left);
        node.settle();
        assert_eq!(node.commit(), left - 1, "only one of the two new voters has it");
        node.acknowledge(2, left);
        node.settle();
        assert_eq!(node.commit(), left);
        assert!(node.take_kinds().contains(&"timeout-now>2".to_owned()));
        node.advance(super::node::HEARTBEAT);
        assert!(!node.raft.is_leader() && node.raft.is_removed());
        node.advance(TIMEOUT.times(5));
        assert!(node.take_kinds().is_empty(), "a removed node starts no elections");
    });
}

#[test]
fn r12_a_removed_follower_learns_about_its_removal() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let joint = start_change(&mut node, &swap(&[], &[2]));
        for from in [1, 2] {
            node.acknowledge(from, joint);
        }
        node.settle();
        node.take_sent();
        node.acknowledge(1, joint + 1);
        node.acknowledge(2, joint + 1);
        node.settle();
        assert!(node.raft.peers().contains(&NodeId(2)));
        node.advance(super::node::HEARTBEAT);
        let told = node.take_sent().into_iter().any(|envelope| {
            envelope.to == NodeId(2)
                && matches!(envelope.message, Message::Heartbeat { commit, .. } if commit == Index(joint + 1))
        });
        assert!(told, "the follower learns that its removal is committed");
        node.advance(super::node::HEARTBEAT);
        assert!(!node.take_kinds().contains(&"heartbeat>2".to_owned()));
        assert_eq!(node.raft.peers(), [NodeId(1)]);
    });
}

#[test]
fn r12_a_node_stays_removed_unless_a_later_change_adds_it() {
    in_each_mode(|| {
        for (added, is_removed) in [(3, true), (0, false)] {
            let mut node = Node::with_log(3, 1, &[1]);
            let others = Membership::of_voters(&[NodeId(1), NodeId(2)]);
            node.receive(1, 1, appends_membership(at(1, 1), 1, &others, 1));
            assert!(!node.raft.is_removed(), "the entry may not be committed");
            node.receive(
                1,
                1,
                appends_membership(at(2, 1), 1, &others.with_change(&add(added), Index(3)), 2),
            );
            assert_eq!(node.raft.is_removed(), is_removed);
        }
    });
}

#[test]
fn r12_replies_of_non_members_do_not_count() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 2]);
        node.receive(7, 9, pre_vote(at(2, 2)));
        node.settle();
        assert!(is_granted(&mut node), "the sender may be a member that this node does not know yet");
        let mut leader = Node::elected(config(3), 0, &[]);
        leader.acknowledge(7, 1);
        leader.settle();
        assert_eq!(leader.commit(), 0);
        let mut candidate = Node::fresh(3);
        candidate.start_election();
        candidate.grant_pre_vote(7);
        candidate.settle();
        assert_eq!(candidate.term(), 0);
    });
}

#[test]
fn r18_a_node_that_was_added_again_is_a_new_member() {
    in_each_mode(|| {
        let mut node = with_learner();
        let gone = start_change(&mut node, &swap(&[], &[3]));
        (1..=2).for_each(|from| node.acknowledge(from, gone));
        node.settle();
        let back = start_change(&mut node, &add(3));
        (1..=2).for_each(|from| node.acknowledge(from, back));
        node.settle();
        assert_eq!(
            rejection(&mut node, &swap(&[3], &[])),
            ChangeRejection::NotCaughtUp(NodeId(3)),
            "acknowledgements of the removed member do not count"
        );
        assert_eq!(node.raft.membership().get(NodeId(3)).map(|member| member.since), Some(Index(back)));
    });
}

#[test]
fn r15_a_snapshot_contains_the_membership() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        let other = Membership::of_voters(&[NodeId(0), NodeId(5)]);
        node.receive(1, 2, append(at(0, 0), &[], 0));
        node.settle();
        let id = SnapshotId { last: at(9, 1), bytes: 100, digest: 1 };
        assert!(node.raft.install(id, Some(other.clone())));
        assert_eq!((node.raft.membership(), node.raft.applied_membership()), (&other, &other));
    });
}
