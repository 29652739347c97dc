//! R1 (terms), R6 (elections), R7 (a leader needs a majority) and R23 (the known leader).

use std::assert_matches;

use quorate_raft::{AppendOutcome, Config, Envelope, Index, Instant, Message, NodeId, Span, Term, Transport};

use super::modes::in_each_mode;
use super::node::{
    HEARTBEAT, Node, TIMEOUT, append, at, config, heartbeat, is_granted, pre_vote, pre_vote_reply, vote,
    vote_reply,
};

#[test]
fn r1_a_pre_vote_request_does_not_change_the_term() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[]);
        let deadline = node.raft.deadline();
        node.receive(1, 9, pre_vote(at(0, 0)));
        node.settle();
        assert!(is_granted(&mut node));
        assert_eq!((node.term(), node.stored.term, node.stored.vote), (2, Term(2), None));
        assert_eq!(node.raft.deadline(), deadline, "the election timeout is not reset (R6)");
    });
}

#[test]
fn r1_a_pre_candidate_keeps_its_term() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[]);
        for _ in 0..10 {
            node.start_election();
            assert!(node.take_kinds().contains(&"pre-vote>1".to_owned()));
        }
        assert!(!node.has_pending_writes(), "a pre-vote needs no log write");
        assert_eq!(node.term(), 2);
    });
}

#[test]
fn r1_requests_of_an_earlier_term_are_rejected_with_the_current_term() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 5, &[]);
        for message in [append(at(0, 0), &[], 0), heartbeat(0), vote(at(9, 9)), pre_vote(at(9, 9))] {
            node.receive(1, 4, message);
            node.settle();
            assert_eq!(node.take_one().term, Term(5), "the sender must learn the current term");
            assert_eq!(node.leader(), None);
        }
    });
}

#[test]
fn r1_replies_of_an_earlier_term_are_ignored() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 4, &[]);
        let stamp = node.stamp(1);
        let outcome = AppendOutcome::Matched(node.last().index);
        node.receive(1, 4, Message::AppendReply { stamp, outcome });
        node.settle();
        assert_eq!(node.commit(), 0);
        node.acknowledge(1, 1);
        node.settle();
        assert_eq!(node.commit(), 1);

        let mut candidate = Node::with_log(3, 4, &[]);
        candidate.start_election();
        candidate.grant_pre_vote(1);
        candidate.settle();
        candidate.receive(1, 4, vote_reply(true));
        assert!(!candidate.raft.is_leader(), "a vote of term 4 for a candidate of term 5");
    });
}

#[test]
fn r1_a_pre_vote_does_not_count_as_a_vote() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.start_election();
        let campaign = node.campaign().expect("it has requested pre-votes");
        node.grant_pre_vote(1);
        node.settle();
        node.receive(2, 0, pre_vote_reply(campaign, true));
        node.receive(2, 1, pre_vote_reply(campaign, true));
        assert!(!node.raft.is_leader());
    });
}

#[test]
fn r1_replies_to_an_earlier_campaign_are_ignored() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.start_election();
        let earlier = node.campaign().expect("it has requested pre-votes");
        node.take_sent();
        node.advance(TIMEOUT.times(2));
        assert_ne!(node.campaign(), Some(earlier), "each campaign has its own id");
        node.receive(1, 0, pre_vote_reply(earlier, true));
        node.settle();
        assert_eq!(node.term(), 0);
    });
}

#[test]
fn r1_messages_for_other_nodes_and_from_itself_are_ignored() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[]);
        node.receive(0, 9, heartbeat(0));
        let message = append(at(0, 0), &[9], 1);
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(9), message };
        node.raft.receive(node.now, envelope);
        node.settle();
        assert!(node.take_sent().is_empty());
        assert_eq!((node.term(), node.last()), (2, at(0, 0)));
    });
}

#[test]
fn r6_a_pre_vote_is_granted_only_for_an_up_to_date_log() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 2]);
        for (last, granted) in [(at(1, 2), false), (at(9, 1), false), (at(2, 2), true)] {
            node.receive(1, 2, pre_vote(last));
            node.settle();
            assert_eq!(is_granted(&mut node), granted, "{last:?}");
        }
        node.receive(1, 1, pre_vote(at(9, 9)));
        node.settle();
        assert!(!is_granted(&mut node), "the election would be in term 2, which is not a new term");
    });
}

#[test]
fn r6_a_pre_vote_is_rejected_while_there_is_an_active_leader() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, heartbeat(0));
        node.settle();
        node.take_sent();
        for (wait, granted) in [(Span(TIMEOUT.0 - 1), false), (Span(1), true)] {
            node.now = node.now + wait;
            node.receive(2, 1, pre_vote(at(0, 0)));
            node.turn();
            assert_eq!(is_granted(&mut node), granted, "{wait:?}");
        }
    });
}

#[test]
fn r6_a_vote_request_is_ignored_while_there_is_an_active_leader() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, heartbeat(0));
        node.settle();
        node.take_sent();
        node.now = node.now + Span(TIMEOUT.0 - 1);
        node.receive(2, 9, vote(at(9, 9)));
        node.settle();
        assert!(node.take_sent().is_empty());
        assert_eq!((node.term(), node.leader()), (1, Some(1)), "its term is not adopted (R1)");
    });
}

#[test]
fn r6_a_leader_with_a_majority_rejects_other_candidates() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.receive(2, 9, vote(at(9, 9)));
        node.settle();
        assert!(node.raft.is_leader() && node.take_sent().is_empty());
        node.receive(2, 9, pre_vote(at(9, 9)));
        node.settle();
        assert!(!is_granted(&mut node));
        assert_eq!(node.term(), 1);
    });
}

#[test]
fn r6_a_rejected_pre_vote_spreads_a_higher_term() {
    in_each_mode(|| {
        // One node has the longest log and another one the highest term. Without this rule no node could win.
        let mut node = Node::with_log(3, 2, &[1, 2]);
        node.start_election();
        let campaign = node.campaign().expect("it has requested pre-votes");
        node.take_sent();
        node.receive(1, 8, pre_vote_reply(campaign, false));
        node.settle();
        assert_eq!((node.term(), node.stored.term), (8, Term(8)));
        node.start_election();
        let requests = node.take_sent();
        assert!(requests.iter().all(|one| one.term == Term(8)));
    });
}

#[test]
fn r6_election_timeouts_are_random_and_ordered_by_priority() {
    in_each_mode(|| {
        let timeouts = |priority| {
            let mut node = Node::fresh(5);
            let header =
                quorate_raft::LeaderHeader { stamp: quorate_raft::MessageStamp::default(), priority };
            let stamp = |header| Message::Heartbeat { header, commit: quorate_raft::Index(0), reply: false };
            (0..100)
                .map(|_| {
                    node.receive(1, 1, stamp(header));
                    node.raft.deadline() - node.now
                })
                .collect::<Vec<Span>>()
        };
        let (first, last) = (timeouts(0), timeouts(3));
        let in_range = |wait: &Span| *wait >= TIMEOUT && *wait < TIMEOUT.times(2);
        assert!(first.iter().all(in_range) && last.iter().all(in_range), "one to two election timeouts");
        assert!(first.iter().max() < last.iter().min(), "a higher priority has a shorter timeout");
        assert!(first.iter().any(|wait| *wait != first[0]), "the timeout is drawn again at each reset");
    });
}

#[test]
fn r6_a_restarted_node_waits_for_an_election_timeout() {
    in_each_mode(|| {
        let node = Node::new(config(3), 2, &[1]);
        assert!(node.raft.deadline() >= node.now + TIMEOUT);
    });
}

#[test]
fn r6_vote_requests_are_resent_until_they_are_answered() {
    in_each_mode(|| {
        let mut node = Node::fresh(5);
        node.start_election();
        node.take_sent();
        node.advance(Span::milliseconds(20));
        assert_eq!(node.take_kinds().len(), 4, "requests without a reply are repeated");
        node.start_election();
        node.grant_pre_vote(1);
        node.grant_pre_vote(2);
        node.settle();
        node.take_sent();
        node.receive(1, 1, vote_reply(true));
        node.receive(2, 1, vote_reply(false));
        node.advance(Span::milliseconds(20));
        assert_eq!(node.take_kinds(), ["vote>3", "vote>4"], "a rejected vote is final in its term");
    });
}

#[test]
fn r5_a_new_leader_uses_the_commit_index_of_its_voters() {
    in_each_mode(|| {
        let mut node = Node::with_log(5, 1, &[1, 1, 1, 1]);
        node.start_election();
        let campaign = node.campaign().expect("it has requested pre-votes");
        node.receive(1, 1, Message::PreVoteReply { campaign, granted: true, commit: Index(2) });
        node.receive(2, 1, pre_vote_reply(campaign, true));
        node.settle();
        assert_eq!(
            (node.commit(), node.raft.commit_at_election()),
            (0, None),
            "the log of a candidate may differ"
        );
        node.receive(3, 2, Message::VoteReply { granted: false, commit: Index(1) });
        node.receive(1, 2, vote_reply(true));
        node.receive(2, 2, vote_reply(true));
        node.settle();
        assert_eq!((node.commit(), node.applied.len()), (2, 2), "a leader has all committed entries (5.4.3)");
        assert_eq!(node.raft.commit_at_election(), Some(Index(2)));
        node.acknowledge(1, 5);
        node.acknowledge(2, 5);
        node.settle();
        assert_eq!((node.commit(), node.raft.commit_at_election()), (5, Some(Index(2))));
    });
}

#[test]
fn r5_votes_contain_the_commit_index() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1, 1], 2));
        node.settle();
        node.take_sent();
        node.now = node.now + TIMEOUT;
        node.receive(2, 1, pre_vote(at(3, 1)));
        node.turn();
        assert_matches!(
            node.take_one().message,
            Message::PreVoteReply { granted: true, commit: Index(2), .. }
        );
        node.receive(2, 2, vote(at(3, 1)));
        node.settle();
        assert_eq!(node.take_one().message, Message::VoteReply { granted: true, commit: Index(2) });
    });
}

#[test]
fn r7_a_leader_without_a_majority_steps_down() {
    in_each_mode(|| {
        let mut node = Node::leading(config(5));
        let start = node.now;
        while node.now < start + Span(TIMEOUT.0 - HEARTBEAT.0) {
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(1);
        }
        assert!(node.raft.is_leader(), "a majority has replied within the election timeout");
        node.read(5);
        node.now = start + TIMEOUT;
        node.take_sent();
        node.settle();
        assert_eq!((node.leader(), node.term()), (None, 1));
        assert_eq!(node.failed, [5], "pending reads fail (C9)");
        assert!(node.take_sent().is_empty(), "it sends no further heartbeats");
        node.advance(HEARTBEAT);
        assert!(node.take_sent().is_empty());
    });
}

#[test]
fn r7_a_leader_with_a_majority_does_not_step_down() {
    in_each_mode(|| {
        let mut node = Node::leading(config(5));
        for _ in 0..50 {
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(1);
            node.reply_to_heartbeat(4);
        }
        assert!(node.raft.is_leader());
    });
}

#[test]
fn r26_a_follower_that_does_not_reply_is_reported() {
    in_each_mode(|| {
        let mut node = Node::leading(Config { transport: Transport::Stream, ..config(3) });
        for _ in 0..25 {
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(1);
        }
        let has_stopped = |follower| node.raft.has_stopped_replying(node.now, NodeId(follower));
        assert_eq!((has_stopped(1), has_stopped(2)), (false, true));
    });
}

#[test]
fn r7_a_leader_that_lost_its_majority_grants_votes() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.now = node.now + TIMEOUT;
        node.receive(2, 9, vote(at(9, 9)));
        node.settle();
        assert!(is_granted(&mut node));
        assert_eq!(node.stored.vote, Some(NodeId(2)));
    });
}

#[test]
fn r18_a_node_that_has_lost_its_data_takes_no_part_in_elections() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.raft.data_lost();
        for request in [pre_vote(at(0, 0)), vote(at(0, 0))] {
            node.receive(1, 1, request);
            node.settle();
            assert!(!is_granted(&mut node));
        }
        node.start_election();
        assert!(node.take_kinds().is_empty(), "it requests no votes");
        node.receive(1, 2, append(at(0, 0), &[2], 0));
        node.settle();
        node.take_sent();
        node.start_election();
        assert!(node.take_kinds().contains(&"pre-vote>1".to_owned()), "it has received data again");
    });
}

/// A node with an outdated log can take it for one with an empty disk, because it has lost its own addition.
#[test]
fn r38_a_node_without_any_entry_left_votes_as_before_although_it_is_rejected() {
    in_each_mode(|| {
        let lost_end = at(5, 5);
        for (candidate, may_win) in [(at(0, 0), false), (at(4, 4), false), (lost_end, true)] {
            let mut node = Node::fresh(3);
            node.raft.set_lost_end(Some(lost_end));
            node.raft.data_lost();

            for request in [pre_vote(candidate), vote(candidate)] {
                node.receive(1, 6, request);
                node.settle();
                assert_eq!(is_granted(&mut node), may_win, "{candidate:?}");
            }

            node.start_election();
            assert!(node.take_kinds().is_empty(), "it requests no votes");
        }
    });
}

#[test]
fn r18_a_campaign_ends_when_the_node_learns_that_it_has_lost_its_data() {
    in_each_mode(|| {
        for has_lost_data in [false, true] {
            let mut node = Node::fresh(3);
            node.start_election();
            node.grant_pre_vote(1);
            node.settle();
            if has_lost_data {
                node.raft.data_lost();
            }
            node.receive(1, 1, vote_reply(true));
            node.settle();
            assert_eq!(node.raft.is_leader(), !has_lost_data);
        }
    });
}

#[test]
fn r23_the_leader_is_known_only_from_its_own_messages() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 3, vote_reply(false));
        assert_eq!((node.term(), node.leader()), (3, None));
        node.receive(1, 3, heartbeat(0));
        assert_eq!(node.leader(), Some(1));
    });
}

#[test]
fn r23_the_leader_is_unknown_in_a_new_term_and_during_an_election() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 3, heartbeat(0));
        node.receive(2, 4, vote_reply(false));
        assert_eq!(node.leader(), None, "the leader of a new term is unknown");
        node.receive(2, 4, heartbeat(0));
        node.settle();
        node.start_election();
        assert_eq!(node.leader(), None, "a candidate has no leader");
        let mut voter = Node::fresh(3);
        voter.receive(1, 3, heartbeat(0));
        voter.now = voter.now + TIMEOUT;
        voter.receive(2, 4, vote(at(0, 0)));
        assert_eq!(voter.leader(), None, "the candidate has not won yet");
    });
}

#[test]
fn the_first_election_timeout_depends_on_the_node_id() {
    in_each_mode(|| {
        let timeout = |id: u16| {
            let mut own = config(3);
            own.id = NodeId(id);
            let node = Node::new(own, 0, &[]);
            node.raft.deadline() - node.now
        };
        assert!(timeout(0) < timeout(1) && timeout(1) < timeout(2));
        assert_eq!(timeout(0), Span::milliseconds(50));
        assert!(timeout(2) < TIMEOUT, "a new cluster has no leader to protect");
        assert!(Node::fresh(3).raft.deadline() > Instant(0));
    });
}
