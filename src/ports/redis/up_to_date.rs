//! Checks regularly whether this node has executed all confirmed writes, for clients with CLIENT TRACKING.
//!
//! A node that is cut off, or whose disk is slow, executes log entries late or never, and cannot tell its
//! clients that cached values are outdated. So while its clients have cached something, a node regularly
//! waits at the [`Barrier`](quorate_group::Barrier). If this takes too long, the node tells its clients to
//! empty their caches.
//!
//! So when a write is confirmed, every client learns within [`LIMIT`] that its cached value is or may be
//! outdated.

use quorate_base::time::{Instant, Span};
use quorate_group::Outcome;

/// How long this node may be behind until its clients must empty their caches.
pub const LIMIT: Span = Span::milliseconds(3_000);

/// How often the leader is asked.
const INTERVAL: Span = Span::milliseconds(500);

/// The state of the check whether this node has executed all confirmed writes.
#[derive(Clone, Copy, Default, Debug)]
pub struct UpToDateCheck {
    /// This node has executed every write that was confirmed before this time, or the caches were empty then.
    pub confirmed: Instant,
    /// When the present wait began. There is only one at a time, so an outcome cannot belong to another.
    asked: Option<Instant>,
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
    /// Called in every turn. `is_needed` says whether clients have cached something.
    pub(super) fn turn(&mut self, now: Instant, is_needed: bool) -> Step {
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
        self.asked = Some(now);
        self.next = now + INTERVAL;
        Step::Ask
    }

    /// The wait has ended. If it has failed, it will be repeated.
    pub fn handle_answer(&mut self, outcome: &Outcome) {
        if let Some(asked) = self.asked.take().filter(|_| outcome.read_index().is_some()) {
            self.confirmed = self.confirmed.max(asked);
        }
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
        assert_eq!(check.turn(at(10_000), false), Step::Wait);
        assert_eq!(check.turn(at(10_001), true), Step::Ask);
        assert_eq!(check.turn(at(10_100), true), Step::Wait);
        assert_eq!(check.confirmed, at(10_000));
        answer(&mut check, 7);
        assert_eq!(check.turn(at(10_200), true), Step::Wait);
        assert_eq!((check.confirmed, check.deadline()), (at(10_001), at(10_501)));
        assert_eq!(check.turn(at(10_501), true), Step::Ask);
    }

    #[test]
    fn caches_are_emptied_when_a_node_cannot_catch_up() {
        let mut check = UpToDateCheck::default();
        check.turn(at(10_000), false);
        assert_eq!(check.turn(at(10_500), true), Step::Ask);
        // No reply has arrived, or this node has not executed the entry in the reply.
        assert_eq!(check.turn(at(12_999), true), Step::Wait);
        assert_eq!(check.deadline(), at(13_000));
        assert_eq!(check.turn(at(13_000), true), Step::EmptyCaches);
        assert_eq!(check.turn(at(15_999), true), Step::Wait);
        assert_eq!(check.turn(at(16_000), true), Step::EmptyCaches);
        // An old reply says nothing about what was cached later.
        answer(&mut check, 8);
        assert_eq!(check.turn(at(16_100), true), Step::Ask);
        assert_eq!(check.confirmed, at(16_000));
        // A failed question is repeated.
        check.handle_answer(&Outcome::Failed("".into()));
        assert_eq!(check.turn(at(16_600), true), Step::Ask);
    }
}
