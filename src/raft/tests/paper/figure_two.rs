//! Figure 2 of the paper, in its order.

use std::assert_matches;

use quorate_raft::{AppendOutcome, Index, Message, NodeId, Payload, ProposalOutcome, Span, Term};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{
    HEARTBEAT, Node, TIMEOUT, append, appends_to, at, config, entries, heartbeat, is_granted, matched,
    outcome, pre_vote, vote, vote_reply,
};

// State.

#[test]
fn state_term_and_vote_are_stored_before_a_vote_is_sent() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 4, vote(at(0, 0)));
        node.turn();
        assert!(node.take_sent().is_empty(), "the vote is not on disk yet");
        node.complete_write();
        assert!(is_granted(&mut node));
        assert_eq!((node.stored.term, node.stored.vote), (Term(4), Some(NodeId(1))));
    });
}

#[test]
fn state_entries_are_stored_before_they_are_acknowledged() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1], 0));
        node.turn();
        assert!(node.take_sent().is_empty(), "the entries are not on disk yet");
        node.complete_write();
        assert_eq!(outcome(&mut node), matched(2));
        assert_eq!(node.stored_terms(), [1, 1]);
    });
}

#[test]
fn state_term_and_log_are_restored_after_a_restart() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 5, &[1, 5]);
        assert_eq!((node.term(), node.last(), node.commit()), (5, at(2, 5), 0));
        node.receive(1, 5, vote(at(2, 5)));
        node.settle();
        assert!(is_granted(&mut node));
    });
}

// AppendEntries, receiver.

#[test]
fn append_1_an_earlier_term_is_rejected() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 5, &[1]);
        node.receive(1, 4, append(at(1, 1), &[4], 1));
        node.settle();
        let reply = node.take_one();
        assert_eq!(reply.term, Term(5), "the reply contains the current term");
        assert_matches!(reply.message, Message::AppendReply { outcome: AppendOutcome::StaleTerm, .. });
        assert_eq!((node.last(), node.commit(), node.leader()), (at(1, 1), 0, None));
    });
}

#[test]
fn append_2_a_missing_previous_entry_is_rejected() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 1]);
        for previous in [at(3, 1), at(2, 2)] {
            node.receive(1, 2, append(previous, &[2], 0));
            node.settle();
            assert_matches!(outcome(&mut node), AppendOutcome::Mismatch { .. }, "{previous:?}");
            assert_eq!(node.last(), at(2, 1));
        }
    });
}

#[test]
fn append_3_a_conflicting_entry_and_all_following_ones_are_deleted() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 3, &[1, 2, 2, 2]);
        node.receive(1, 3, append(at(1, 1), &[3], 0));
        node.settle();
        assert_eq!(node.stored_terms(), [1, 3]);
        assert_eq!(node.last(), at(2, 3));
    });
}

#[test]
fn append_4_only_missing_entries_are_appended() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 1]);
        node.receive(1, 2, append(at(0, 0), &[1, 1, 2], 0));
        node.settle();
        assert_eq!(outcome(&mut node), matched(3));
        assert_eq!(node.stored_terms(), [1, 1, 2]);
    });
}

#[test]
fn append_5_the_commit_index_is_limited_to_the_last_new_entry() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 1, 1]);
        node.receive(1, 2, append(at(1, 1), &[1], 3));
        node.settle();
        assert_eq!(node.commit(), 2, "entry 3 may differ from the leader's");
        node.receive(1, 2, append(at(2, 1), &[1, 2], 3));
        node.settle();
        assert_eq!(node.commit(), 3);
    });
}

// RequestVote, receiver.

#[test]
fn vote_1_an_earlier_term_is_rejected() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 5, &[]);
        node.receive(1, 4, vote(at(9, 4)));
        node.settle();
        let reply = node.take_one();
        assert_eq!((reply.term, reply.message), (Term(5), vote_reply(false)));
        assert_eq!(node.stored.vote, None);
    });
}

#[test]
fn vote_2_a_node_votes_for_one_candidate_per_term() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        let mut request_vote = |from| {
            node.receive(from, 1, vote(at(0, 0)));
            node.settle();
            is_granted(&mut node)
        };
        assert!(request_vote(1));
        assert!(!request_vote(2), "a second vote in one term (S2)");
        assert!(request_vote(1), "a repeated request gets the same vote");
    });
}

#[test]
fn vote_2_a_log_with_a_lower_last_term_is_rejected() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 2]);
        node.receive(1, 3, vote(at(9, 1)));
        node.settle();
        assert!(!is_granted(&mut node));
        assert_eq!(node.term(), 3);
    });
}

#[test]
fn vote_2_a_shorter_log_with_the_same_last_term_is_rejected() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 2]);
        node.receive(1, 3, vote(at(1, 2)));
        node.settle();
        assert!(!is_granted(&mut node));
        node.receive(2, 3, vote(at(2, 2)));
        node.settle();
        assert!(is_granted(&mut node), "an equal log is up to date");
    });
}

// All servers.

#[test]
fn all_servers_apply_committed_entries_once_in_order() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1, 1], 2));
        node.settle();
        assert_eq!(node.applied.len(), 2);
        node.receive(1, 1, heartbeat(3));
        node.settle();
        node.receive(1, 1, heartbeat(3));
        node.settle();
        assert_eq!(node.applied, entries(&[1, 1, 1]));
    });
}

#[test]
fn all_servers_become_followers_in_a_higher_term() {
    in_each_mode(|| {
        let mut leader = Node::leading(config(3));
        leader.receive(1, 7, Message::HeartbeatReply { stamp: leader.stamp(1) });
        leader.settle();
        assert_eq!((leader.term(), leader.raft.is_leader(), leader.stored.vote), (7, false, None));

        let mut candidate = Node::fresh(3);
        candidate.start_election();
        candidate.grant_pre_vote(1);
        candidate.settle();
        candidate.receive(2, 7, vote_reply(false));
        candidate.receive(1, 1, vote_reply(true));
        candidate.settle();
        assert_eq!((candidate.term(), candidate.raft.is_leader()), (7, false));
    });
}

// Followers.

#[test]
fn followers_start_an_election_only_after_the_election_timeout() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, heartbeat(0));
        node.settle();
        node.take_sent();
        for message in [append(at(0, 0), &[], 0), heartbeat(0), append(at(4, 1), &[], 0)] {
            node.advance(Span(TIMEOUT.0 - 1));
            assert!(node.take_sent().is_empty(), "it has received a message within the election timeout");
            node.receive(1, 1, message);
            node.settle();
            node.take_sent();
        }
        node.advance(TIMEOUT.times(2));
        assert_eq!(node.take_kinds(), ["pre-vote>1", "pre-vote>2"]);
    });
}

#[test]
fn followers_restart_the_election_timeout_after_voting() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[]);
        node.receive(2, 2, vote_reply(false));
        node.settle();
        node.now = node.raft.deadline();
        node.receive(1, 2, vote(at(0, 0)));
        node.settle();
        assert_eq!(node.take_kinds(), ["vote-reply>1"]);
        assert!(node.raft.deadline() >= node.now + TIMEOUT);
    });
}

// Candidates.

#[test]
fn candidates_increment_the_term_vote_for_themselves_and_request_votes() {
    in_each_mode(|| {
        let mut node = Node::with_log(5, 3, &[1, 3]);
        node.start_election();
        node.grant_pre_vote(3);
        node.grant_pre_vote(4);
        node.take_sent();
        node.turn();
        assert!(node.take_sent().is_empty(), "its own vote must be on disk first (R2)");
        node.complete_write();
        assert_eq!((node.stored.term, node.stored.vote), (Term(4), Some(NodeId(0))));
        let sent = node.take_sent();
        assert_eq!(sent.len(), 4);
        assert!(sent.iter().all(|one| one.term == Term(4) && one.message == vote(at(2, 3))));
    });
}

#[test]
fn candidates_need_the_votes_of_a_majority() {
    in_each_mode(|| {
        for (count, others_needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (7, 3)] {
            let mut node = Node::fresh(count);
            node.start_election();
            (1..=others_needed).for_each(|from| node.grant_pre_vote(from));
            node.settle();
            for from in 1..=others_needed {
                assert!(!node.raft.is_leader(), "{from} of {count} votes are not a majority");
                node.receive(from, 1, vote_reply(true));
            }
            assert!(node.raft.is_leader(), "{} of {count} votes are a majority", others_needed + 1);
        }
    });
}

#[test]
fn candidates_count_each_granted_vote_once() {
    in_each_mode(|| {
        let mut node = Node::fresh(5);
        node.start_election();
        node.grant_pre_vote(1);
        node.grant_pre_vote(1);
        assert_eq!(node.term(), 0, "two of five are not a majority");
        node.grant_pre_vote(2);
        node.settle();
        node.receive(1, 1, vote_reply(true));
        node.receive(1, 1, vote_reply(true));
        node.receive(2, 1, vote_reply(false));
        node.receive(3, 1, vote_reply(false));
        assert!(!node.raft.is_leader());
    });
}

#[test]
fn candidates_become_followers_if_another_node_leads_their_term() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.start_election();
        node.grant_pre_vote(1);
        node.settle();
        node.receive(2, 1, append(at(0, 0), &[1], 0));
        node.receive(1, 1, vote_reply(true));
        node.settle();
        assert_eq!((node.leader(), node.term()), (Some(2), 1));
        assert_eq!(node.stored.vote, Some(NodeId(0)), "it cannot vote again in this term");
    });
}

#[test]
fn candidates_start_another_election_after_a_timeout() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.start_election();
        node.grant_pre_vote(1);
        node.settle();
        node.take_sent();
        node.advance(TIMEOUT.times(2));
        assert_eq!(node.take_kinds(), ["pre-vote>1", "pre-vote>2"]);
        node.receive(1, 1, vote_reply(true));
        assert!(!node.raft.is_leader(), "the vote is for the previous election");
        node.receive(1, 1, pre_vote(at(0, 0)));
        node.settle();
        assert!(is_granted(&mut node), "there is no active leader");
    });
}

// Leaders.

#[test]
fn leaders_send_an_entry_immediately_and_heartbeats_when_idle() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 0, &[]);
        let mut sent = node.take_sent();
        assert_eq!(appends_to(&sent, 1), [(1, 1)], "the first entry of the term (5.4.2, 8)");
        node.acknowledge(1, 1);
        if mode() == Mode::Course {
            assert_eq!(appends_to(&sent, 2), [], "only a majority gets the entry at once");
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(1);
            sent = node.take_sent();
        }
        assert_eq!(appends_to(&sent, 2), [(1, 1)]);
        node.acknowledge(2, 1);
        node.settle();
        node.take_sent();
        for _ in 0..3 {
            node.advance(HEARTBEAT);
            assert_eq!(node.take_kinds(), ["heartbeat>1", "heartbeat>2"]);
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(2);
        }
    });
}

#[test]
fn only_leaders_accept_commands() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        assert_eq!(node.propose("x"), ProposalOutcome::NotLeader);
        let mut node = Node::leading(config(3));
        assert_eq!(node.propose("x"), ProposalOutcome::Appended(at(2, 1)));
        node.settle();
        assert!(node.applied.len() == 1, "only the first entry of the term is committed");
        node.acknowledge(2, 2);
        node.settle();
        assert_eq!(node.applied[1].payload, Payload::Command(b"x".as_slice().into()));
    });
}

#[test]
fn leaders_send_missing_entries() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 1)]);
        node.acknowledge(1, 2);
        node.propose("y");
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(3, 1)]);
    });
}

#[test]
fn leaders_retry_with_earlier_entries_after_a_rejection() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 4, &[1, 1, 4]);
        assert_eq!(appends_to(&node.take_sent(), 1), [(4, 1)]);
        node.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(3), hint: at(2, 1) });
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(3, 2)]);
    });
}

#[test]
fn leaders_commit_entries_that_a_majority_has_stored() {
    in_each_mode(|| {
        for (count, others_needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (7, 3)] {
            let mut node = Node::leading(config(count));
            node.propose("x");
            node.settle();
            for from in 1..=others_needed {
                assert_eq!(node.commit(), 1, "{from} of {count} are not a majority");
                node.acknowledge(from, 2);
                node.settle();
            }
            assert_eq!(node.commit(), 2, "{} of {count} are a majority", others_needed + 1);
        }
    });
}

#[test]
fn leaders_do_not_commit_entries_of_earlier_terms_by_counting() {
    in_each_mode(|| {
        // Figure 8 (c): entry 2 of term 2 is on a majority but can still be replaced.
        let mut node = Node::elected(config(5), 3, &[1, 2]);
        node.acknowledge(1, 2);
        node.acknowledge(2, 2);
        node.settle();
        assert_eq!(node.commit(), 0);
        // Figure 8 (e): an entry of the leader's own term also commits it.
        node.acknowledge(1, 3);
        node.acknowledge(2, 3);
        node.settle();
        assert_eq!(node.commit(), 3);
        assert_eq!(node.applied, entries(&[1, 2, 4]));
    });
}
