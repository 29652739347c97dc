//! Checks regularly whether this node has executed all confirmed writes, for clients with CLIENT TRACKING.
//!
//! A node that is cut off, or whose disk is slow, executes log entries late or never, and cannot tell its
//! clients that cached values are outdated. So while its clients have cached something, a node regularly asks
//! the leader for the index of the last entry that the leader has executed. When the node has executed that
//! entry, too, it is up to date. If this takes too long, the node tells its clients to empty their caches.
//!
//! So when a write is confirmed, every client learns within [`LIMIT`] that its cached value is or may be
//! outdated.

use quorate_base::time::{Instant, Span};
use quorate_group::Outcome;
use quorate_raft::Index;

/// How long this node may be behind until its clients must empty their caches.
pub const LIMIT: Span = Span::milliseconds(3_000);

/// How often the leader is asked.
const INTERVAL: Span = Span::milliseconds(500);

/// The state of the check whether this node has executed all confirmed writes.
#[derive(Clone, Copy, Default, Debug)]
pub struct UpToDateCheck {
    /// This node has executed every write that was confirmed before this time, or the caches were empty then.
    pub confirmed: Instant,
    /// When the present question was sent; `None` as soon as this node has executed the entry in the answer.
    /// There is only one question at a time, so an answer cannot belong to another question.
    asked: Option<Instant>,
    /// The answer: the last entry that the leader had executed.
    index: Option<Index>,
    /// When the next question is sent.
    next: Instant,
}

/// What the node has to do after [`UpToDateCheck::turn`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Nothing.
    Wait,
    /// Ask the leader.
    Ask,
    /// Tell the clients to empty their caches.
    EmptyCaches,
}

impl UpToDateCheck {
    /// Called in every turn. `applied` is the last entry that this node has executed. `is_needed` says
    /// whether clients have cached something.
    pub(super) fn turn(&mut self, now: Instant, applied: Index, is_needed: bool) -> Step {
        // Has this node executed everything that the leader had executed when it was asked?
        if let Some(asked) = self.asked
            && self.index.take_if(|index| *index <= applied).is_some()
        {
            self.confirmed = self.confirmed.max(asked);
            self.asked = None;
        }
        if !is_needed {
            self.confirmed = now;
            return Step::Wait;
        }
        if now >= self.confirmed + LIMIT {
            self.confirmed = now;
            return Step::EmptyCaches;
        }
        if self.asked.is_some() || now < self.next {
            return Step::Wait;
        }
        (self.asked, self.next) = (Some(now), now + INTERVAL);
        Step::Ask
    }

    /// The question was answered, or has failed and will be repeated.
    pub fn handle_answer(&mut self, outcome: &Outcome) {
        self.index = outcome.read_index();
        self.asked = self.asked.filter(|_| self.index.is_some());
    }

    /// When [`UpToDateCheck::turn`] must be called next, if no event occurs before.
    pub(super) fn deadline(&self) -> Instant {
        let limit = self.confirmed + LIMIT;
        if self.asked.is_some() { limit } else { limit.min(self.next) }
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::Value;

    use super::*;

    const fn at(milliseconds: u64) -> Instant {
        Instant(milliseconds * 1_000)
    }

    fn answer(check: &mut UpToDateCheck, index: i64) {
        check.handle_answer(&Outcome::Done(vec![Value::Integer(index)]));
    }

    #[test]
    fn a_node_is_up_to_date_when_it_has_executed_what_the_leader_had() {
        let mut check = UpToDateCheck::default();
        assert_eq!(check.turn(at(10_000), Index(5), false), Step::Wait);
        assert_eq!(check.turn(at(10_001), Index(5), true), Step::Ask);
        answer(&mut check, 7);
        assert_eq!(check.turn(at(10_100), Index(6), true), Step::Wait);
        assert_eq!(check.confirmed, at(10_000));
        assert_eq!(check.turn(at(10_200), Index(7), true), Step::Wait);
        assert_eq!((check.confirmed, check.deadline()), (at(10_001), at(10_501)));
        assert_eq!(check.turn(at(10_501), Index(7), true), Step::Ask);
    }

    #[test]
    fn caches_are_emptied_when_a_node_cannot_catch_up() {
        let mut check = UpToDateCheck::default();
        check.turn(at(10_000), Index(5), false);
        assert_eq!(check.turn(at(10_500), Index(5), true), Step::Ask);
        // No reply has arrived, or this node has not executed the entry in the reply.
        assert_eq!(check.turn(at(12_999), Index(5), true), Step::Wait);
        assert_eq!(check.deadline(), at(13_000));
        assert_eq!(check.turn(at(13_000), Index(5), true), Step::EmptyCaches);
        answer(&mut check, 8);
        assert_eq!(check.turn(at(15_999), Index(7), true), Step::Wait);
        assert_eq!(check.turn(at(16_000), Index(7), true), Step::EmptyCaches);
        // An old reply says nothing about what was cached later.
        assert_eq!(check.turn(at(16_100), Index(8), true), Step::Ask);
        assert_eq!(check.confirmed, at(16_000));
        // A failed question is repeated.
        check.handle_answer(&Outcome::Failed("".into()));
        assert_eq!(check.turn(at(16_600), Index(8), true), Step::Ask);
    }
}
