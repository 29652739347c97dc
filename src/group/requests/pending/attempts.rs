//! The requests that this node has forwarded, and when each of them can be sent again (R31).
//!
//! A read can be sent again at any time. A write only when it is certain that it will never be executed:
//!
//! * This node has executed an entry of a later term than the one in which it has forwarded the write, and
//!   has not seen the write. The leader appends it only in that term, and terms never decrease in a log.
//! * Or a connection was lost while the term remains. Then this node withdraws the write, the leader replies
//!   with the end of its log, and this node has executed all entries up to there without seeing the write.
//!   That says nothing about writes of earlier terms: a later leader may still have them (figure 8 of the
//!   Raft paper).
//!
//! Each attempt has a number of its own. So a late response to an earlier attempt is ignored.

use std::collections::BTreeMap;

use quorate_raft::{Index, NodeId, Position, Term};
use quorate_replica::RequestNumber;

use crate::requests::request::ClientBatch;

/// How this node can learn the outcome of a request without a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tracking {
    /// It need not, because the request changes nothing.
    Read,
    /// From its own log.
    Log,
    /// It cannot: the request changes the members or the leader, or the cluster version is below 6, or a
    /// snapshot has replaced entries that may contain the request.
    None,
}

/// An attempt that has no outcome yet.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) request: RequestNumber,
    pub(crate) batch: ClientBatch,
    pub(crate) leader: NodeId,
    pub(crate) term: Term,
    pub(crate) tracking: Tracking,
}

/// All attempts in progress.
#[derive(Debug)]
pub(crate) struct Forwarded {
    /// By their numbers, which increase with time, as the terms do.
    attempts: BTreeMap<RequestNumber, Attempt>,
    /// The first number of this process.
    first: RequestNumber,
    /// The number of the latest attempt.
    pub(crate) last: RequestNumber,
    /// Whether a message may have been lost since the last withdrawal was sent.
    must_withdraw: bool,
    /// A term, its last withdrawn attempt, and the last entry that can contain one of them.
    withdrawn: Option<(Term, RequestNumber, Index)>,
}

impl Forwarded {
    /// All attempts will have higher numbers than `first`.
    pub(crate) fn new(first: RequestNumber) -> Forwarded {
        Forwarded { attempts: BTreeMap::new(), first, last: first, must_withdraw: false, withdrawn: None }
    }

    pub(crate) fn add(&mut self, number: RequestNumber, attempt: Attempt) {
        assert!(number > self.last, "the numbers of attempts increase");
        self.last = number;
        self.attempts.insert(number, attempt);
    }

    pub(crate) fn get(&self, number: RequestNumber) -> Option<&Attempt> {
        self.attempts.get(&number)
    }

    pub(crate) fn remove(&mut self, number: RequestNumber) -> Option<Attempt> {
        self.attempts.remove(&number)
    }

    /// Messages to or from a node may have been lost. Returns the attempts there that the log cannot decide.
    pub(crate) fn messages_lost(&mut self, node: NodeId) -> Vec<RequestNumber> {
        let mut untracked = Vec::new();
        for (number, attempt) in self.attempts.iter().filter(|(_, attempt)| attempt.leader == node) {
            match attempt.tracking {
                Tracking::Log => self.must_withdraw = true,
                Tracking::Read | Tracking::None => untracked.push(*number),
            }
        }
        untracked
    }

    /// A snapshot has replaced log entries.
    pub(crate) fn entries_skipped(&mut self) {
        let tracked = self.attempts.values_mut().filter(|attempt| attempt.tracking == Tracking::Log);
        tracked.for_each(|attempt| attempt.tracking = Tracking::None);
    }

    /// If attempts must be withdrawn from the leader of this term, calls `send` with the first and the last
    /// number. It returns whether it has sent them.
    pub(crate) fn withdraw(&mut self, term: Term, send: impl FnOnce(RequestNumber, RequestNumber) -> bool) {
        if self.must_withdraw {
            // The first entry of this term decides the attempts of earlier ones.
            let is_needed = self.attempts.last_key_value().is_some_and(|(_, attempt)| attempt.term == term);
            self.must_withdraw = is_needed && !send(self.first, self.last);
        }
    }

    /// The leader of this term has confirmed a withdrawal up to this attempt. Its log has ended at `index`.
    pub(crate) fn confirm_withdrawal(&mut self, last: RequestNumber, term: Term, index: Index) {
        // Other numbers are those of an earlier process.
        if (self.first..=self.last).contains(&last) {
            self.withdrawn = self.withdrawn.max(Some((term, last, index)));
        }
    }

    /// The attempts that can be repeated, if this node has executed all entries up to `applied`, and has
    /// removed those that it has found there.
    pub(crate) fn lost(&self, applied: Position) -> Vec<RequestNumber> {
        // Without the term, a longer log of another history would reach the index, too.
        let withdrawn =
            self.withdrawn.filter(|(term, _, index)| *term <= applied.term && *index <= applied.index);
        let is_over = |(number, attempt): &(&RequestNumber, &Attempt)| {
            attempt.term < applied.term
                || withdrawn.is_some_and(|(term, last, _)| attempt.term == term && **number <= last)
        };
        let over = self.attempts.iter().take_while(is_over);
        over.filter(|(_, attempt)| attempt.tracking != Tracking::None).map(|(number, _)| *number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(2);

    /// Attempts 11, 12 and so on, all in term 3.
    fn forwarded(kinds: &[Tracking]) -> Forwarded {
        let mut forwarded = Forwarded::new(RequestNumber(10));
        for (request, tracking) in (11..).map(RequestNumber).zip(kinds.iter().copied()) {
            let batch = ClientBatch::default();
            forwarded.add(request, Attempt { request, batch, leader: LEADER, term: Term(3), tracking });
        }
        forwarded
    }

    fn lost(forwarded: &Forwarded, index: u64, term: u64) -> Vec<u64> {
        let applied = Position { index: Index(index), term: Term(term) };
        forwarded.lost(applied).into_iter().map(|number| number.0).collect()
    }

    #[test]
    fn an_entry_of_a_later_term_decides_all_attempts_that_can_be_tracked() {
        let mut forwarded = forwarded(&[Tracking::Log, Tracking::None, Tracking::Read]);
        assert_eq!(lost(&forwarded, 100, 3), [0; 0]);
        assert_eq!(lost(&forwarded, 101, 4), [11, 13]);
        forwarded.entries_skipped();
        assert_eq!(lost(&forwarded, 101, 4), [13]);
    }

    /// The leader of term 4 may fail, and that of term 5 may have the attempt at a later index.
    #[test]
    fn the_log_of_a_later_leader_decides_no_attempt_until_it_is_committed() {
        let mut forwarded = forwarded(&[Tracking::Log]);
        forwarded.confirm_withdrawal(RequestNumber(11), Term(4), Index(20));
        assert_eq!(lost(&forwarded, 21, 3), [0; 0]);
        assert_eq!(lost(&forwarded, 20, 4), [11]);
    }

    #[test]
    fn a_withdrawn_attempt_is_lost_at_the_end_of_the_log_of_the_leader() {
        let mut forwarded = forwarded(&[Tracking::Log, Tracking::Read]);
        assert_eq!(forwarded.messages_lost(NodeId(3)), []);
        forwarded.withdraw(Term(3), |_, _| panic!("nothing was lost"));
        assert_eq!(forwarded.messages_lost(LEADER), [RequestNumber(12)]);
        let mut sent = Vec::new();
        for is_sent in [false, true, true] {
            forwarded.withdraw(Term(3), |first, last| {
                sent.push((first.0, last.0));
                is_sent
            });
        }
        assert_eq!(sent, [(10, 12); 2], "it is repeated until it can be sent");
        forwarded.confirm_withdrawal(RequestNumber(99), Term(3), Index(0));
        forwarded.confirm_withdrawal(RequestNumber(11), Term(3), Index(7));
        assert_eq!(lost(&forwarded, 6, 3), [0; 0]);
        assert_eq!(lost(&forwarded, 9, 2), [0; 0], "this is not the log of that leader");
        assert_eq!(lost(&forwarded, 7, 3), [11]);
    }
}
