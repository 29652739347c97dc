//! R2 (durability), R3 (appends of the leader), R4 (appends on the follower), R5 (commits), R10 (batches and
//! windows) and R11 (limits).

use quorate_raft::{
    AppendOutcome, Config, Envelope, Index, LogFragment, Message, NodeId, ProposalOutcome, ReadMode,
    Replication, Span, Term,
};

use super::modes::{Mode, in_each_mode, mode};
use super::node::{
    HEARTBEAT, Node, RETRY, TIMEOUT, append, appends_to, at, config, entries, heartbeat, matched, outcome,
    vote,
};

#[test]
fn r2_a_reply_waits_for_the_writes_it_may_depend_on() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1], 0));
        node.turn();
        node.receive(1, 1, append(at(0, 0), &[1], 0));
        node.receive(2, 0, vote(at(0, 0)));
        node.turn();
        assert!(node.take_sent().is_empty(), "entry 1 and term 1 are not on disk yet");
        assert_eq!(node.pending_write_count(), 2, "an empty write delays the later replies");
        node.complete_write();
        assert_eq!(node.take_kinds(), ["append-reply>1"]);
        node.complete_write();
        assert_eq!(node.take_kinds(), ["append-reply>1", "vote-reply>2"]);
    });
}

#[test]
fn r2_a_leader_sends_entries_while_it_writes_them() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.turn();
        assert!(node.has_pending_writes());
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 1)]);
    });
}

#[test]
fn r2_a_leader_counts_itself_after_its_own_write() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.turn();
        let ack = node.complete_write();
        node.acknowledge(1, 1);
        node.turn();
        assert_eq!(node.commit(), 1);
        node.raft.write_completed(ack);
        node.turn();
        assert_eq!(node.commit(), 1, "only one of three nodes has stored it");

        let mut alone = Node::leading(config(1));
        alone.propose("x");
        alone.turn();
        assert_eq!((alone.commit(), alone.applied.len()), (1, 1), "the entry is not on disk yet");
        alone.settle();
        assert_eq!((alone.commit(), alone.applied.len()), (2, 2));
    });
}

#[test]
fn r2_an_old_ack_does_not_cover_replaced_entries() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1], 0));
        node.turn();
        node.receive(2, 2, append(at(0, 0), &[2, 2], 2));
        node.turn();
        let old = node.complete_write();
        node.raft.write_completed(old);
        node.turn();
        assert!(node.applied.is_empty(), "the entries of term 2 are not on disk yet");
        node.settle();
        assert_eq!(node.applied.len(), 2);
    });
}

/// A single voter needs no replies, but must wait until its vote is stored. Otherwise, it could lead the
/// same term again after a crash.
#[test]
fn r2_a_single_voter_becomes_leader_when_its_vote_is_stored() {
    in_each_mode(|| {
        for reads in [ReadMode::ReadIndex, ReadMode::Lease] {
            let mut node = Node::new(Config { reads, ..config(1) }, 0, &[]);
            node.start_election();
            node.advance_without_disk(TIMEOUT.times(3));
            assert_eq!((node.term(), node.raft.is_leader()), (1, false));
            assert_eq!(node.propose("x"), ProposalOutcome::NotLeader);
            let ack = node.complete_write();
            assert_eq!((node.stored.term, node.stored.vote), (Term(1), Some(NodeId(0))));
            node.raft.write_completed(ack);
            node.turn();
            assert!(node.raft.is_leader());
            node.read(1);
            node.turn();
            assert_eq!(
                (node.commit(), node.ready.len()),
                (0, 0),
                "the first entry of the term is not on disk yet"
            );
            node.settle();
            assert_eq!((node.commit(), &node.ready[..]), (1, &[1][..]));
        }
    });
}

#[test]
fn r3_heartbeat_replies_do_not_advance_the_match_index() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 0, &[]);
        node.reply_to_heartbeat(1);
        node.reply_to_heartbeat(2);
        node.settle();
        assert_eq!(node.commit(), 0, "a reply to a heartbeat does not prove that the logs match");
    });
}

#[test]
fn r3_a_late_acknowledgement_does_not_lower_the_match_index() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        node.acknowledge(1, 2);
        node.acknowledge(1, 1);
        node.take_sent();
        node.settle();
        assert_eq!(node.commit(), 2);
        assert!(appends_to(&node.take_sent(), 1).is_empty(), "the follower is up to date");
    });
}

#[test]
fn r3_appends_are_sent_one_at_a_time_until_the_first_is_accepted() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 0, &[]);
        for text in ["x", "y", "z"] {
            node.propose(text);
            node.settle();
        }
        assert_eq!(appends_to(&node.take_sent(), 1), [(1, 1)]);
        node.acknowledge(1, 1);
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 3)]);
        node.propose("w");
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(5, 1)], "further appends do not wait for replies");
    });
}

#[test]
fn r3_outdated_rejections_are_ignored() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        node.take_sent();
        node.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(1), hint: at(0, 0) });
        node.settle();
        assert!(appends_to(&node.take_sent(), 1).is_empty(), "entry 1 is acknowledged");

        let mut prober = Node::elected(config(3), 4, &[1, 1, 4]);
        prober.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(3), hint: at(2, 1) });
        prober.settle();
        prober.take_sent();
        prober.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(3), hint: at(0, 0) });
        prober.settle();
        assert!(appends_to(&prober.take_sent(), 1).is_empty(), "the first rejection was already handled");
    });
}

#[test]
fn r3_a_rejection_skips_a_whole_term() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 9, &[1, 4, 4, 5, 5, 6, 6, 6]);
        node.take_sent();
        // The terms of the follower's entries are 1 2 2 3 3 3 3 3. Only entry 1 equals the leader's.
        node.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(8), hint: at(8, 3) });
        node.settle();
        assert_eq!(
            appends_to(&node.take_sent(), 1),
            [(2, 8)],
            "the entries after the last one with a term of at most 3"
        );
    });
}

#[test]
fn r3_entries_without_a_reply_are_resent() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        node.acknowledge(2, 2);
        node.propose("y");
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 1), (3, 1)]);
        node.advance(RETRY.times(4));
        if mode() != Mode::Library {
            assert_eq!(appends_to(&node.take_sent(), 1), []);
            // The course now prefers follower 2. On a stream, only a later reply proves the loss.
            node.advance(HEARTBEAT);
        }
        if mode() == Mode::Server {
            assert_eq!(appends_to(&node.take_sent(), 1), []);
            node.reply_to_heartbeat(1);
            node.advance(RETRY.times(4));
        }
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 2)], "both appends count as lost");
    });
}

#[test]
fn r3_unacknowledged_entries_are_resent_on_a_new_connection() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        for text in ["x", "y"] {
            node.propose(text);
            node.settle();
        }
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 1), (3, 1)]);
        node.raft.connection_changed(node.now, NodeId(1));
        node.settle();
        let sent = node.take_sent();
        assert_eq!(appends_to(&sent, 1), [(2, 0)], "there will be no replies on the old connection");
        match mode() {
            Mode::Server => assert_eq!(appends_to(&sent, 2), [(2, 2)], "the majority now needs its batch"),
            _ => assert!(appends_to(&sent, 2).is_empty(), "the other connection has not changed"),
        }
        node.acknowledge(1, 1);
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 2)], "the logs match, so the entries follow");
        node.acknowledge(1, 3);
        node.settle();
        assert_eq!(node.commit(), 3);
        for other in [0, 7] {
            node.raft.connection_changed(node.now, NodeId(other));
        }
        let mut follower = Node::fresh(3);
        follower.raft.connection_changed(follower.now, NodeId(1));
        follower.settle();
        assert!(follower.take_sent().is_empty(), "only a leader resends entries");
    });
}

#[test]
fn r3_the_retry_interval_grows_with_missed_replies() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        let start = node.now;
        let mut tries = Vec::new();
        node.take_sent();
        while node.now < start + TIMEOUT.times(5) {
            node.advance(Span::milliseconds(5));
            node.reply_to_heartbeat(2);
            let sent = node.take_sent();
            tries.extend(appends_to(&sent, 1).iter().map(|_| node.now - start));
        }
        let waits: Vec<Span> = tries.windows(2).map(|pair| Span(pair[1].0 - pair[0].0)).collect();
        match mode() {
            Mode::Library => {
                assert!(
                    waits[..2].iter().all(|wait| *wait <= RETRY.times(4)),
                    "the first retries are fast: {waits:?}"
                );
                assert!(waits.iter().all(|wait| *wait <= TIMEOUT), "the interval is limited: {waits:?}");
                assert!(
                    waits[waits.len() - 3..].iter().all(|wait| *wait >= HEARTBEAT),
                    "later retries are slow: {waits:?}"
                );
            }
            // Follower 2 has taken its place in the majority.
            Mode::Course => assert_eq!(waits, [HEARTBEAT; 49], "one retry with each heartbeat"),
            Mode::Server => assert_eq!(tries, [], "on a stream, the first append may still arrive"),
        }
    });
}

#[test]
fn r4_a_short_or_late_append_truncates_nothing() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 2, &[1, 1, 2, 2]);
        for (previous, terms, end) in [(at(1, 1), &[1][..], 2), (at(2, 1), &[], 2), (at(0, 0), &[1, 1], 2)] {
            node.receive(1, 2, append(previous, terms, 0));
            node.settle();
            assert_eq!(outcome(&mut node), matched(end), "only the compared entries are acknowledged");
            assert_eq!(node.last(), at(4, 2));
        }
    });
}

#[test]
fn r4_an_old_append_does_not_lower_the_commit_index() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1, 1], 3));
        node.settle();
        node.take_sent();
        node.receive(1, 1, append(at(1, 1), &[1], 1));
        node.settle();
        assert_eq!(outcome(&mut node), matched(2));
        assert_eq!(node.commit(), 3, "the commit index never decreases (S11)");
    });
}

#[test]
fn r27_an_append_that_would_replace_a_committed_entry_has_no_effect() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1], 2));
        node.settle();
        let before = node.raft.status();
        node.receive(2, 2, append(at(1, 1), &[2], 0));
        assert_eq!(node.raft.status(), before);
    });
}

#[test]
fn r4_a_rejection_contains_the_last_entry_that_can_match() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 9, &[1, 1, 4, 4, 4]);
        for (previous, hint) in [(at(5, 3), at(2, 1)), (at(9, 8), at(5, 4)), (at(4, 5), at(4, 4))] {
            node.receive(1, 9, append(previous, &[], 0));
            node.settle();
            assert_eq!(outcome(&mut node), AppendOutcome::Mismatch { previous: previous.index, hint });
        }
    });
}

#[test]
fn r4_a_heartbeat_commits_only_existing_entries() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1], 0));
        node.receive(1, 1, heartbeat(1));
        node.settle();
        assert_eq!(node.commit(), 1);
        node.receive(1, 1, heartbeat(9));
        node.settle();
        assert_eq!(node.commit(), 1, "a commit index beyond the log is ignored");
    });
}

#[test]
fn r4_the_commit_index_of_a_heartbeat_is_limited_to_the_match_index() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        node.acknowledge(2, 2);
        node.advance(HEARTBEAT);
        node.take_sent();
        // The follower replies to heartbeats, but has only acknowledged entry 1.
        node.reply_to_heartbeat(1);
        node.read(1);
        node.settle();
        for envelope in node.take_sent() {
            if let Message::Heartbeat { commit, .. } = envelope.message {
                assert_eq!(commit, Index(if envelope.to == NodeId(1) { 1 } else { 2 }));
            }
        }
        assert_eq!(node.commit(), 2);
    });
}

#[test]
fn r5_followers_can_commit_before_the_leader_has_stored_the_entry() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.turn();
        node.acknowledge(1, 2);
        node.acknowledge(2, 2);
        node.turn();
        // Only the server applies an entry before it is on its own disk (R34).
        let applied = if mode() == Mode::Server { 2 } else { 1 };
        assert_eq!((node.commit(), node.applied.len()), (2, applied));
        node.settle();
        assert_eq!(node.applied.len(), 2);
    });
}

#[test]
fn r5_a_new_leader_appends_an_empty_entry() {
    in_each_mode(|| {
        let mut node = Node::elected(config(3), 4, &[1, 4]);
        assert_eq!(node.last(), at(3, 5));
        let sent = node.take_sent();
        assert_eq!(
            appends_to(&sent, 1),
            [(3, 1)],
            "the leader first assumes that the follower has all earlier entries"
        );
        assert_eq!(sent.last().expect("an append").term, Term(5));
    });
}

#[test]
fn r5_appends_contain_the_commit_index() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        let sent = node.take_sent();
        assert!(sent.iter().all(|one| matches!(one.message, Message::Append { commit: Index(1), .. })));
    });
}

#[test]
fn r10_a_turn_causes_one_write_and_one_append_per_follower() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        for text in ["x", "y", "z"] {
            node.propose(text);
        }
        node.turn();
        assert_eq!(node.pending_write_count(), 1);
        let mut sent = node.take_sent();
        assert_eq!(sent.len(), if mode() == Mode::Library { 2 } else { 1 });
        node.acknowledge(1, 4);
        node.wait_for_batch();
        sent.extend(node.take_sent());
        assert_eq!((appends_to(&sent, 1), appends_to(&sent, 2)), (vec![(2, 3)], vec![(2, 3)]));
    });
}

#[test]
fn r10_several_appends_in_one_turn_get_one_reply() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1], 0));
        node.receive(1, 1, append(at(1, 1), &[1], 0));
        node.settle();
        assert_eq!(outcome(&mut node), matched(2));
    });
}

#[test]
fn r10_a_late_append_does_not_replace_a_higher_acknowledgement() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1, 1, 1], 0));
        node.receive(1, 1, append(at(0, 0), &[1], 0));
        node.settle();
        let best = |one: &Envelope| match one.message {
            Message::AppendReply { outcome, .. } => outcome == matched(3),
            _ => false,
        };
        assert!(node.take_sent().iter().any(best), "otherwise the leader would send entries 2 and 3 again");
    });
}

#[test]
fn r10_appends_of_different_terms_get_separate_replies() {
    in_each_mode(|| {
        let mut node = Node::fresh(3);
        node.receive(1, 1, append(at(0, 0), &[1], 0));
        node.receive(2, 2, append(at(1, 1), &[2], 0));
        node.receive(2, 3, append(at(2, 2), &[3], 0));
        node.settle();
        let answers: Vec<(u16, u64)> = node.take_sent().iter().map(|one| (one.to.0, one.term.0)).collect();
        assert_eq!(answers, [(1, 1), (2, 2), (2, 3)]);
    });
}

#[test]
fn r10_an_append_is_limited_but_has_at_least_one_entry() {
    in_each_mode(|| {
        let mut tight = config(3);
        tight.append_bytes_max = 60;
        let mut node = Node::leading(tight);
        node.propose("a command that is longer than the limit for appends and must still be sent");
        for text in ["x", "y", "z"] {
            node.propose(text);
        }
        for first_and_count in [(2, 1), (3, 2), (5, 1)] {
            node.turn();
            assert_eq!(appends_to(&node.take_sent(), 1), [first_and_count]);
        }
    });
}

#[test]
fn r10_a_full_window_delays_only_one_follower() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        for _ in 0..6 {
            node.propose("x");
            node.settle();
            if mode() == Mode::Library {
                node.acknowledge(2, node.last().index.0);
            }
        }
        let sent = node.take_sent();
        assert_eq!(appends_to(&sent, 1).len(), 4, "the window is four appends");
        assert_eq!(appends_to(&sent, 2).len(), if mode() == Mode::Library { 6 } else { 0 });
        if mode() != Mode::Library {
            node.advance(RETRY);
            assert_eq!(appends_to(&node.take_sent(), 2), [(2, 6)], "one batch");
            node.acknowledge(2, 7);
        }
        node.settle();
        assert_eq!(node.commit(), 7, "other followers commit entries");
        node.advance(HEARTBEAT);
        let is_resent = !appends_to(&node.take_sent(), 1).is_empty();
        assert_eq!(is_resent, mode() != Mode::Server, "only datagrams are resent with the next heartbeat");
    });
}

#[test]
fn r10_majority_replication_sends_entries_to_a_majority_first() {
    in_each_mode(|| {
        let mut config = config(5);
        config.replication = Replication::Majority;
        let mut node = Node::leading(config);
        node.propose("x");
        node.settle();
        assert_eq!(node.take_kinds(), ["append>1", "append>2"]);
        node.acknowledge(1, 2);
        node.advance(RETRY.times(4));
        assert_eq!(node.take_kinds(), ["append>3"], "another follower replaces the one that does not reply");
        node.acknowledge(3, 2);
        node.settle();
        assert_eq!(node.commit(), 2);
        node.advance(HEARTBEAT);
        let sent = node.take_sent();
        // On a stream, the first append may still arrive.
        let resent = if mode() == Mode::Server { vec![] } else { vec![(2, 1)] };
        assert_eq!(
            (appends_to(&sent, 2), appends_to(&sent, 4)),
            (resent, vec![(2, 1)]),
            "with the heartbeat"
        );
    });
}

#[test]
fn r11_proposals_beyond_the_limit_are_rejected() {
    in_each_mode(|| {
        let mut bounded = config(3);
        bounded.uncommitted_bytes_max = 100;
        let mut node = Node::leading(bounded);
        let large = "x".repeat(500);
        assert_eq!(
            node.propose(&large),
            ProposalOutcome::Appended(at(2, 1)),
            "a proposal always fits if nothing is uncommitted"
        );
        for _ in 0..10 {
            assert_eq!(node.propose("y"), ProposalOutcome::Full);
        }
        assert_eq!(node.last(), at(2, 1), "rejected proposals are not counted");
        node.settle();
        node.acknowledge(1, 2);
        node.settle();
        assert_eq!(node.propose("y"), ProposalOutcome::Appended(at(3, 1)), "there is space again");
    });
}

#[test]
fn r11_committed_entries_no_longer_count_towards_the_limit() {
    in_each_mode(|| {
        let mut bounded = config(3);
        bounded.uncommitted_bytes_max = 100;
        let mut node = Node::leading(bounded);
        for index in 2..50 {
            assert_eq!(node.propose("x"), ProposalOutcome::Appended(at(index, 1)));
            node.settle();
            node.acknowledge(1, index - 1);
            node.settle();
        }
    });
}

#[test]
fn r3_an_unresponsive_follower_gets_one_message_per_heartbeat_interval() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        for _ in 0..30 {
            node.advance(HEARTBEAT);
            node.reply_to_heartbeat(2);
        }
        node.take_sent();
        let mut count = 0;
        for _ in 0..100 {
            node.advance(Span(HEARTBEAT.0 / 10));
            node.reply_to_heartbeat(2);
            count += node.take_sent().iter().filter(|one| one.to == NodeId(1)).count();
        }
        assert!((9..=12).contains(&count), "{count} messages in ten heartbeats");
        assert!(TIMEOUT >= HEARTBEAT.times(10), "the test covers an election timeout");
    });
}

#[test]
fn r3_rejections_of_discarded_appends_are_ignored() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        let mut stamps = Vec::new();
        for text in ["a", "b", "c", "d"] {
            node.now = node.now + Span::milliseconds(1);
            node.propose(text);
            node.settle();
            stamps.push(node.stamp(1));
        }
        // The first of four appends arrives last, so the follower rejects the others.
        let rejection = |previous| AppendOutcome::Mismatch { previous: Index(previous), hint: at(1, 1) };
        node.now = node.now + Span::milliseconds(1);
        node.receive(1, 1, Message::AppendReply { stamp: stamps[1], outcome: rejection(2) });
        node.settle();
        // Then the follower accepts the first one.
        node.receive(1, 1, Message::AppendReply { stamp: stamps[0], outcome: matched(2) });
        node.settle();
        node.take_sent();
        for late in [2, 3] {
            node.receive(
                1,
                1,
                Message::AppendReply { stamp: stamps[late], outcome: rejection(late as u64 + 1) },
            );
            node.settle();
        }
        let again = appends_to(&node.take_sent(), 1);
        assert!(again.is_empty(), "the rejected appends were already discarded: {again:?}");
    });
}

#[test]
fn s19_lost_acknowledged_entries_are_sent_again() {
    in_each_mode(|| {
        let mut node = Node::leading(config(3));
        node.propose("x");
        node.settle();
        node.acknowledge(1, 2);
        node.acknowledge(2, 2);
        node.settle();
        assert_eq!(node.commit(), 2);
        node.take_sent();
        // Node 1 has restarted and removed the last record of its log as a torn write.
        node.raft.connection_changed(node.now, NodeId(1));
        node.settle();
        assert_eq!(
            appends_to(&node.take_sent(), 1),
            [(3, 0)],
            "an empty append checks whether the follower still has the entries"
        );
        node.reply_to_append(1, AppendOutcome::Mismatch { previous: Index(2), hint: at(1, 1) });
        node.settle();
        assert_eq!(appends_to(&node.take_sent(), 1), [(2, 1)]);
        node.acknowledge(1, 2);
        node.settle();
        node.advance(HEARTBEAT);
        assert!(appends_to(&node.take_sent(), 1).is_empty(), "it is up to date again");
        assert_eq!(node.commit(), 2);
    });
}

#[test]
fn s19_acknowledgements_of_an_earlier_connection_do_not_count() {
    in_each_mode(|| {
        let mut node = Node::leading(config(5));
        node.propose("x");
        node.settle();
        let stamp = node.stamp(1);
        node.acknowledge(1, 2);
        node.now = node.now + RETRY.divided(2);
        node.raft.connection_changed(node.now, NodeId(1));
        let outcome = AppendOutcome::Matched(Index(2));
        node.receive(1, 1, Message::AppendReply { stamp, outcome });
        node.acknowledge(2, 2);
        node.settle();
        assert_eq!(node.commit(), 1, "node 1 may have restarted without the entry");
        node.acknowledge(1, 2);
        node.settle();
        assert_eq!(node.commit(), 2);
    });
}

#[test]
fn r4_a_fragment_replaces_entries_of_an_intact_log_only_where_an_append_would() {
    in_each_mode(|| {
        for (own_term, expected) in [(2, at(3, 3)), (3, at(3, 3)), (4, at(2, 2))] {
            let mut node = Node::with_log(3, own_term, &[1, 2]);
            let fragment = LogFragment { previous: at(1, 1), entries: entries(&[3, 3]), commit: Index(1) };
            node.raft.add_fragment(node.now, fragment);
            assert_eq!(node.last(), expected, "in term {own_term}");
        }
    });
}
