//! Rejects messages that no correct node sends (R27).
//!
//! Raft tolerates nodes that stop, but not nodes that send false messages. One such message must still not
//! stop this node. So before a message has any effect, its claims are compared with this node's own state.
//! The caller disconnects the sender of an invalid message ([`Effects::invalid`](super::Effects::invalid)).
//!
//! Claims that this node cannot check, such as an acknowledgement of entries that are not on the sender's
//! disk, are accepted. `docs/guarantees.md` describes what a member can do with them.

use std::fmt;

use quorate_base::time::Instant;

use super::message::{AppendOutcome, Envelope, Message, MessageStamp, SnapshotOutcome};
use super::node::{Raft, Role};
use super::progress::{ProgressState, SnapshotTransfer};
use super::types::{Entry, Index, NodeId, Payload, Position, SnapshotId, Term};

/// A message may raise the term by at most this number, which is more than the number of elections that a
/// disconnected node can miss. Without a limit, one message could use up all terms, and no node could start
/// an election any more.
const TERM_INCREASE_MAX: u64 = 1 << 32;

/// Messages with higher indexes are rejected. No log has that many entries, and calculations with indexes up
/// to this one cannot overflow.
const INDEX_MAX: Index = Index(1 << 62);

/// Why a message cannot come from a correct node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InvalidMessage {
    /// The term is far beyond the receiver's.
    Term(Term),
    /// The receiver follows another leader of the same term, or leads it.
    SecondLeader(Term),
    /// An entry or snapshot has an impossible index or term.
    Position(Position),
    /// A committed entry would be replaced.
    ReplacesCommitted(Index),
    /// An entry contains an impossible membership.
    Membership(Index),
    /// The snapshot is too short to have a chunk at this offset.
    SnapshotChunk(u64),
    /// A reply refers to an entry that is not in the leader's log.
    UnknownEntry(Index),
    /// The reply is for a message that was never sent.
    UnknownRequest,
}

impl fmt::Display for InvalidMessage {
    /// The reason why no correct node can have sent a message, as text for the operator.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidMessage::Term(term) => write!(formatter, "term {} is impossibly high", term.0),
            InvalidMessage::SecondLeader(term) => {
                write!(formatter, "term {} already has another leader", term.0)
            }
            InvalidMessage::Position(position) => {
                write!(formatter, "entry {} cannot have term {}", position.index.0, position.term.0)
            }
            InvalidMessage::ReplacesCommitted(index) => write!(
                formatter,
                "entry {} differs from the committed one; one of the two nodes has lost data",
                index.0
            ),
            InvalidMessage::Membership(index) => {
                write!(formatter, "entry {} contains an invalid list of members", index.0)
            }
            InvalidMessage::SnapshotChunk(offset) => {
                write!(formatter, "the snapshot has no chunk at offset {offset}")
            }
            InvalidMessage::UnknownEntry(index) => {
                write!(formatter, "the reply refers to entry {}, which does not exist", index.0)
            }
            InvalidMessage::UnknownRequest => formatter.write_str("reply to a message that was never sent"),
        }
    }
}

type Checked = Result<(), InvalidMessage>;

/// Returns the error if the condition is not met.
fn check(is_valid: bool, error: InvalidMessage) -> Checked {
    if is_valid { Ok(()) } else { Err(error) }
}

impl Raft {
    /// Checks that a correct node can have sent this message (R27). A request must not contradict this node's
    /// leader or its committed entries. A reply must refer to a message and to entries that this leader can
    /// have sent.
    ///
    /// `validate_leader` checks that the term has no other leader. `validate_ack` checks the `stamp`, which a
    /// reply copies from the leader's message, and the entry that the reply names. `Index(0)` stands for no
    /// entry.
    pub(super) fn validate(&self, now: Instant, envelope: &Envelope) -> Checked {
        let Envelope { from, term, message, .. } = envelope;
        let own_term = self.hard_state.term;
        self.validate_term(*term)?;
        if *term < own_term {
            // The message is outdated, which is no error of the sender. `receive` handles this.
            return Ok(());
        }

        match message {
            Message::Append { previous, entries, .. } => {
                self.validate_leader(*from, *term)?;
                self.validate_entries(*term, *previous, entries)
            }
            Message::Heartbeat { .. } => self.validate_leader(*from, *term),
            Message::Snapshot { id, offset, bytes, .. } => {
                self.validate_leader(*from, *term)?;
                validate_chunk(*term, *id, *offset, bytes.len() as u64)?;
                self.validate_committed(id.last)
            }

            // A reply of a higher term only ends this term, so its content is not checked.
            Message::AppendReply { stamp, outcome } if *term == own_term => match outcome {
                // The stamp is from an earlier term and cannot be checked.
                AppendOutcome::StaleTerm => Ok(()),
                AppendOutcome::Matched(index) => self.validate_ack(now, *stamp, *index),
                AppendOutcome::Mismatch { previous, hint } => {
                    self.validate_ack(now, *stamp, *previous)?;
                    check(hint.index <= INDEX_MAX, InvalidMessage::Position(*hint))
                }
            },
            Message::SnapshotReply { stamp, outcome, last } if *term == own_term => match outcome {
                SnapshotOutcome::StaleTerm => Ok(()),
                SnapshotOutcome::Matched(index) => self.validate_ack(now, *stamp, *index),
                SnapshotOutcome::Continue(offset) => {
                    self.validate_ack(now, *stamp, Index(0))?;
                    self.validate_offset(*from, *last, *offset)
                }
            },
            Message::HeartbeatReply { stamp } if *term == own_term => {
                self.validate_ack(now, *stamp, Index(0))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a term is not far beyond that of this node.
    pub(super) fn validate_term(&self, term: Term) -> Checked {
        check(term.0 <= self.hard_state.term.0.saturating_add(TERM_INCREASE_MAX), InvalidMessage::Term(term))
    }

    /// Checks that the term has no other leader.
    fn validate_leader(&self, from: NodeId, term: Term) -> Checked {
        let is_other = term == self.hard_state.term && self.leader().is_some_and(|leader| leader != from);
        check(!is_other, InvalidMessage::SecondLeader(term))
    }

    /// Checks that terms do not decrease (S15), that no committed entry would be replaced (S14), and that
    /// memberships are valid.
    pub(super) fn validate_entries(&self, term: Term, previous: Position, entries: &[Entry]) -> Checked {
        check(previous.index <= INDEX_MAX && previous.term <= term, InvalidMessage::Position(previous))?;
        self.validate_committed(previous)?;
        let mut last = previous;
        for entry in entries {
            let position = Position { index: last.index.next(), term: entry.term };
            let is_ordered = last.term <= entry.term && entry.term <= term;
            check(is_ordered, InvalidMessage::Position(position))?;
            if position.index <= self.commit {
                self.validate_committed(position)?;
            }
            if let Payload::Membership(membership) = &entry.payload {
                check(membership.is_valid(), InvalidMessage::Membership(position.index))?;
            }
            last = position;
        }
        Ok(())
    }

    /// Checks that a committed entry at this index has the same term. Of a discarded entry, it is only known
    /// that its term is at most that of the start of the log.
    fn validate_committed(&self, position: Position) -> Checked {
        let start = self.log.start();
        let may_be_equal = if position.index < start.index {
            position.term <= start.term
        } else {
            position.index > self.commit || self.log.position(position.index) == Some(position)
        };
        check(may_be_equal, InvalidMessage::ReplacesCommitted(position.index))
    }

    /// Checks the reply to a message that this node has sent as leader of its current term. `index` is the
    /// entry to which the reply refers.
    fn validate_ack(&self, now: Instant, stamp: MessageStamp, index: Index) -> Checked {
        let Role::Leader(leader) = &self.role else { return Ok(()) };
        let was_sent = stamp.round <= leader.reads.round() && stamp.sent <= now;
        check(was_sent, InvalidMessage::UnknownRequest)?;
        check(index <= self.log.last().index, InvalidMessage::UnknownEntry(index))
    }

    /// Checks that the next chunk that a follower asks for is within the snapshot that it receives.
    fn validate_offset(&self, from: NodeId, last: Position, offset: u64) -> Checked {
        let is_beyond = self.progress(from).is_some_and(|follower| {
            matches!(follower.state, ProgressState::Snapshot(SnapshotTransfer { id, .. })
                if id.last == last && id.bytes < offset)
        });
        check(!is_beyond, InvalidMessage::SnapshotChunk(offset))
    }
}

/// Checks that a chunk is within its snapshot.
fn validate_chunk(term: Term, id: SnapshotId, offset: u64, length: u64) -> Checked {
    check(id.last.index <= INDEX_MAX && id.last.term <= term, InvalidMessage::Position(id.last))?;
    let is_within = offset.checked_add(length).is_some_and(|end| end <= id.bytes);
    check(is_within, InvalidMessage::SnapshotChunk(offset))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use super::super::config::Config;
    use super::super::effects::{Effects, WriteAck};
    use super::super::log::Log;
    use super::super::membership::{Change, Membership};
    use super::super::membership_change::ChangeOutcome;
    use super::super::message::LeaderHeader;
    use super::super::types::{HardState, Recovered, Round};
    use super::*;

    const OTHER: NodeId = NodeId(2);

    /// Later than every election timeout.
    const NOW: Instant = Instant(1 << 40);

    fn noop(term: u64) -> Entry {
        Entry { term: Term(term), payload: Payload::Noop }
    }

    fn at(index: u64, term: u64) -> Position {
        Position { index: Index(index), term: Term(term) }
    }

    /// A node in term 3 with the entries 1 (term 1), 2 and 3 (term 3), of which two are committed.
    fn follower() -> Raft {
        let config = Config::new(NodeId(1), vec![NodeId(1), OTHER, NodeId(3)]);
        let recovered = Recovered {
            hard_state: HardState { term: Term(3), vote: None },
            entries: vec![noop(1), noop(3), noop(3)],
            applied: Index(2),
            ..Recovered::default()
        };
        Raft::new(config, recovered, Instant(0), 1)
    }

    /// The leader of a cluster with one voter, which has added node 2 as a learner.
    fn leader() -> Raft {
        let mut raft =
            Raft::new(Config::new(NodeId(1), vec![NodeId(1)]), Recovered::default(), Instant(0), 1);
        while !raft.is_leader() {
            flush(&mut raft, NOW);
        }
        flush(&mut raft, NOW);
        flush(&mut raft, NOW);
        let outcome = raft.change(NOW, &Change::Add { id: OTHER, note: "".into() });
        assert_matches!(outcome, ChangeOutcome::Started(_));
        flush(&mut raft, NOW);
        raft
    }

    /// Flushes, and completes the log write immediately.
    fn flush(raft: &mut Raft, now: Instant) -> Vec<(NodeId, InvalidMessage)> {
        let mut effects = Effects::default();
        raft.flush(now, &mut effects);
        if let Some(write) = effects.write {
            raft.write_completed(WriteAck(write.sequence));
        }
        effects.invalid
    }

    /// Receives a message from the other node. Returns why it was rejected, if so.
    fn send(raft: &mut Raft, term: u64, message: Message) -> Option<InvalidMessage> {
        let before = raft.status();
        raft.receive(NOW, Envelope { from: OTHER, to: NodeId(1), term: Term(term), message });
        let invalid = raft.invalid.first().map(|(from, reason)| (*from, *reason));
        if invalid.is_some() {
            assert_eq!(raft.status(), before, "a message that is rejected changes nothing");
        }
        assert_eq!(flush(raft, NOW).first().copied(), invalid);
        invalid.map(|(_, reason)| reason)
    }

    fn append(previous: Position, entries: Vec<Entry>) -> Message {
        let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
        Message::Append { header, previous, entries, commit: Index(0) }
    }

    #[test]
    fn a_term_far_beyond_the_own_one_is_rejected_in_every_message() {
        let last = at(3, 3);
        for message in [
            Message::PreVote { last, campaign: 1 },
            Message::PreVoteReply { campaign: 1, granted: false, commit: Index(0) },
            Message::Vote { last, transfer: true },
            Message::HeartbeatReply { stamp: MessageStamp::default() },
            append(last, Vec::new()),
        ] {
            let reason = Some(InvalidMessage::Term(Term(u64::MAX)));
            assert_eq!(send(&mut follower(), u64::MAX, message.clone()), reason);
            assert_eq!(send(&mut follower(), 4, message), None);
        }
    }

    #[test]
    fn impossible_entries_are_rejected() {
        let without_voters = Membership::of_voters(&[]);
        let members = Entry { term: Term(3), payload: Payload::Membership(Arc::new(without_voters)) };
        for (previous, entries, reason) in [
            (at(3, 3), vec![noop(3)], None),
            (at(1, 1), vec![noop(2)], Some(InvalidMessage::ReplacesCommitted(Index(2)))),
            (at(2, 2), vec![], Some(InvalidMessage::ReplacesCommitted(Index(2)))),
            (at(3, 3), vec![noop(2)], Some(InvalidMessage::Position(at(4, 2)))),
            (at(3, 3), vec![noop(4)], Some(InvalidMessage::Position(at(4, 4)))),
            (at(u64::MAX, 3), vec![noop(3)], Some(InvalidMessage::Position(at(u64::MAX, 3)))),
            (at(3, 3), vec![members], Some(InvalidMessage::Membership(Index(4)))),
        ] {
            assert_eq!(send(&mut follower(), 3, append(previous, entries)), reason);
        }
    }

    #[test]
    fn a_later_term_in_place_of_a_discarded_entry_is_not_acknowledged() {
        let mut raft = follower();
        raft.log = Log::recovered(at(2, 3), vec![noop(3)]);
        let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
        let id = SnapshotId { last: at(1, 4), bytes: 0, digest: 1 };
        let snapshot = Message::Snapshot { header, id, offset: 0, bytes: Arc::default() };

        for message in [append(at(1, 4), Vec::new()), append(at(0, 0), vec![noop(4)]), snapshot] {
            assert_eq!(send(&mut raft, 4, message), Some(InvalidMessage::ReplacesCommitted(Index(1))));
        }
        assert_eq!(send(&mut raft, 4, append(at(1, 1), Vec::new())), None);
    }

    #[test]
    fn a_second_leader_of_a_term_is_rejected() {
        let mut raft = follower();
        let heartbeat = |from, raft: &mut Raft| {
            let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
            let message = Message::Heartbeat { header, commit: Index(0), reply: false };
            raft.receive(Instant(0), Envelope { from, to: NodeId(1), term: Term(3), message });
        };
        heartbeat(NodeId(3), &mut raft);
        assert!(raft.invalid.is_empty());
        heartbeat(OTHER, &mut raft);
        assert_eq!(raft.invalid, [(OTHER, InvalidMessage::SecondLeader(Term(3)))]);
        assert_eq!(raft.leader(), Some(NodeId(3)));
    }

    #[test]
    fn impossible_acknowledgements_are_rejected() {
        let mut raft = leader();
        let (term, last) = (raft.status().term.0, raft.status().last.index);
        let stamp = MessageStamp::default();
        let matched = |stamp, index| Message::AppendReply { stamp, outcome: AppendOutcome::Matched(index) };
        assert_eq!(send(&mut raft, term, matched(stamp, last)), None);
        let beyond = Some(InvalidMessage::UnknownEntry(last.next()));
        assert_eq!(send(&mut raft, term, matched(stamp, last.next())), beyond);
        let outcome = AppendOutcome::Mismatch { previous: last.next(), hint: Position::default() };
        assert_eq!(send(&mut raft, term, Message::AppendReply { stamp, outcome }), beyond);
        let later = MessageStamp { round: Round(99), ..stamp };
        assert_eq!(send(&mut raft, term, matched(later, last)), Some(InvalidMessage::UnknownRequest));
        let from_future =
            Message::HeartbeatReply { stamp: MessageStamp { sent: Instant(u64::MAX), ..stamp } };
        assert_eq!(send(&mut raft, term, from_future), Some(InvalidMessage::UnknownRequest));
    }

    #[test]
    fn chunks_beyond_the_end_of_a_snapshot_are_rejected() {
        let id = SnapshotId { last: at(9, 3), bytes: 100, digest: 1 };
        for (offset, length, is_valid) in
            [(0, 100, true), (90, 10, true), (90, 11, false), (u64::MAX, 1, false)]
        {
            assert_eq!(validate_chunk(Term(3), id, offset, length).is_ok(), is_valid);
        }
        assert!(validate_chunk(Term(2), id, 0, 1).is_err(), "its last entry has a higher term");
    }
}
