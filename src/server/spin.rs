//! Spinning: a thread checks for events a few times before it sleeps.
//!
//! If a single client waits for each reply before it sends the next request, events follow each other within
//! microseconds: for example, the report of the log and the answer of a follower. Sleeping and waking up
//! costs more than that. So a thread checks a few times before it sleeps, and yields the processor in
//! between. docs/internals/profiling.md has the reasons.
//!
//! With many clients, spinning wastes CPU time that other threads need. Also, a thread that yields may not
//! run again for milliseconds, while a sleeping thread is woken immediately. So a thread spins only while it
//! handles few requests at a time. It also spins only while almost all of its waits are short: with few
//! requests, a slow disk or a real network, it would have to sleep anyway.

use std::mem;

use quorate_base::time::Span;

/// Spinning does not pay in a wait that takes longer.
const SHORT_WAIT: Span = Span(400);

/// What a longer wait adds to the penalty. A short one subtracts 1.
const LONG_WAIT_PENALTY: u32 = 8;

/// The highest penalty. A thread spins with up to half of it.
const PENALTY_MAX: u32 = 32;

/// Number of checks before a thread sleeps. They take about as long as one sync of the disk; more checks do
/// not help.
const ROUNDS: usize = 120;

/// A thread that handles more requests, replies and entries than this between two waits does not spin. Two
/// clients cause this number.
const ACTIVITY_MAX: usize = 4;

/// After some activity, this number of waits begin with checks. A leader with one client waits three times:
/// for the log, for the slower follower, and for the next request.
const WAITS_AFTER_ACTIVITY: u32 = 3;

/// After much activity, this number of waits begin without checks. It is more than one, because there is
/// little activity between two large batches.
const WAITS_AFTER_MUCH_ACTIVITY: u32 = 16;

/// Decides whether a thread checks for events before it sleeps.
#[derive(Default)]
pub(super) struct SpinPolicy {
    /// Requests, replies and entries since the last wait.
    activity: usize,
    /// The number of waits that still begin with checks.
    waits_with_checks: u32,
    /// The number of waits that still begin without checks.
    waits_without_checks: u32,
    /// Grows with long waits, and falls with short ones.
    penalty: u32,
}

impl SpinPolicy {
    /// Counts requests, replies and entries that the thread has handled.
    pub(super) fn record_activity(&mut self, activity: usize) {
        self.activity += activity;
    }

    /// Records how long a wait has taken, with or without checks.
    pub(super) fn record_wait(&mut self, duration: Span) {
        self.penalty = if duration > SHORT_WAIT {
            PENALTY_MAX.min(self.penalty + LONG_WAIT_PENALTY)
        } else {
            self.penalty.saturating_sub(1)
        };
    }

    /// Whether the thread has recently handled too many requests at a time to spin.
    pub(super) fn is_busy(&self) -> bool {
        self.waits_without_checks > 0
    }

    /// How many times to check for events before the thread sleeps in the wait that begins now. 0: sleep at
    /// once.
    pub(super) fn rounds(&mut self) -> usize {
        let activity = mem::take(&mut self.activity);
        self.waits_with_checks =
            if activity > 0 { WAITS_AFTER_ACTIVITY } else { self.waits_with_checks.saturating_sub(1) };
        self.waits_without_checks = if activity > ACTIVITY_MAX {
            WAITS_AFTER_MUCH_ACTIVITY
        } else {
            self.waits_without_checks.saturating_sub(1)
        };
        if self.waits_with_checks > 0 && !self.is_busy() && self.penalty <= PENALTY_MAX / 2 {
            ROUNDS
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits_with_checks(policy: &mut SpinPolicy) -> usize {
        (0..100).take_while(|_| policy.rounds() > 0).count()
    }

    #[test]
    fn a_thread_with_few_requests_checks_before_some_waits() {
        let mut policy = SpinPolicy::default();
        assert_eq!(waits_with_checks(&mut policy), 0, "without activity");
        policy.record_activity(1);
        policy.record_activity(ACTIVITY_MAX - 1);
        assert_eq!(waits_with_checks(&mut policy), 3);
        assert_eq!(waits_with_checks(&mut policy), 0);
    }

    #[test]
    fn it_only_checks_while_long_waits_are_rare() {
        let mut policy = SpinPolicy::default();
        let mut checks_of_1000 = |long_wait_every: usize| {
            let has_checks = |wait: &usize| {
                policy.record_activity(1);
                policy.record_wait(SHORT_WAIT + Span(wait.is_multiple_of(long_wait_every).into()));
                policy.rounds() > 0
            };
            (1..=1_000).filter(has_checks).count()
        };
        assert_eq!(checks_of_1000(10), 1_000);
        assert!(checks_of_1000(4) < 20);
        assert!(checks_of_1000(100) > 980, "it begins again");
    }

    #[test]
    fn after_many_requests_it_sleeps_at_once_for_some_time() {
        let mut policy = SpinPolicy::default();
        policy.record_activity(1);
        assert_eq!(policy.rounds(), ROUNDS);
        policy.record_activity(ACTIVITY_MAX + 1);
        for _ in 0..16 {
            assert_eq!(policy.rounds(), 0);
            policy.record_activity(1);
        }
        assert_eq!(policy.rounds(), ROUNDS);
    }
}
