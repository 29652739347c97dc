//! After a leader has written a batch on its node thread, it waits briefly until the batch is committed, and
//! only then looks for new requests of its clients.
//!
//! The followers write at the same time as the leader, so their replies arrive a round trip after its own
//! write has ended. Without the wait, the leader would have begun its next write by then, and the replies
//! would lie in their sockets until that has ended. So a commit would take two syncs, and the clients would
//! form three batches instead of two. docs/internals/profiling.md has the reasons.
//!
//! The wait pays if a round trip is shorter than half a sync, so that is its limit. The system may round the
//! limit up: Linux by 50 µs. With a slower network, or slower disks on the followers, most waits end without
//! a commit. Then the leader only tries it now and then.

use quorate_base::time::{Instant, Span};
use quorate_raft::Index;

/// What a wait without a commit adds to the penalty. One with a commit subtracts 1. So the penalty grows if
/// more than a quarter of the waits fail.
const FAILURE_PENALTY: u32 = 3;

/// With this penalty, the leader pauses its waits.
const PENALTY_MAX: u32 = 24;

/// The number of writes in such a pause. So useless waits take about 1 % of the time.
const PAUSE_WRITES: u32 = 64;

/// Decides whether the node thread waits for the followers, and for how long.
#[derive(Default)]
pub(super) struct CommitWait {
    /// The last entry of the batch, and the end of the wait for it.
    awaited: Option<(Index, Instant)>,
    penalty: u32,
    /// The number of writes that are still followed by no wait.
    paused_writes: u32,
}

impl CommitWait {
    /// The leader has written the entries up to `last` on its node thread, and they are not committed yet.
    /// `average_write`: how long its writes take.
    pub(super) fn begin(&mut self, now: Instant, last: Index, average_write: Span) {
        if self.paused_writes > 0 {
            self.paused_writes -= 1;
        } else {
            self.awaited = Some((last, now + average_write.divided(2)));
        }
    }

    /// Ends the wait if the batch is committed or the time is over. Otherwise returns until when it
    /// continues.
    pub(super) fn update(&mut self, now: Instant, commit: Index) -> Option<Instant> {
        let (last, deadline) = self.awaited?;
        if commit >= last {
            self.penalty = self.penalty.saturating_sub(1);
        } else if now < deadline {
            return Some(deadline);
        } else {
            self.penalty = PENALTY_MAX.min(self.penalty + FAILURE_PENALTY);
            self.paused_writes = if self.penalty == PENALTY_MAX { PAUSE_WRITES } else { 0 };
        }
        self.awaited = None;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: Span = Span(400);
    const LAST: Index = Index(7);
    const BEFORE: Index = Index(6);

    /// Writes batches, each of which the followers confirm in time or not. Returns the number of waits.
    fn waits(wait: &mut CommitWait, in_time: impl Iterator<Item = bool>) -> usize {
        let write = |is_in_time: &bool| {
            wait.begin(Instant(0), LAST, WRITE);
            let Some(end) = wait.update(Instant(0), BEFORE) else { return false };
            assert_eq!(wait.update(end, if *is_in_time { LAST } else { BEFORE }), None);
            true
        };
        in_time.filter(write).count()
    }

    #[test]
    fn a_wait_ends_with_the_commit_or_after_half_a_write() {
        for (now, commit) in [(1_001, LAST), (1_200, BEFORE)] {
            let mut wait = CommitWait::default();
            assert_eq!(wait.update(Instant(0), BEFORE), None);
            wait.begin(Instant(1_000), LAST, WRITE);
            assert_eq!(wait.update(Instant(1_000), BEFORE), Some(Instant(1_200)));
            assert_eq!(wait.update(Instant(now), commit), None);
            assert_eq!(wait.update(Instant(1_001), BEFORE), None, "it does not begin again");
        }
    }

    #[test]
    fn occasional_late_replies_cause_no_pause() {
        assert_eq!(waits(&mut CommitWait::default(), (0..1_000).map(|write| write % 5 > 0)), 1_000);
    }

    #[test]
    fn with_slow_followers_waits_are_rare_until_they_are_fast_again() {
        let mut wait = CommitWait::default();
        let useless = waits(&mut wait, (0..10_000).map(|_| false));
        assert!((100..200).contains(&useless), "{useless}");
        assert!(waits(&mut wait, (0..1_000).map(|_| true)) >= 1_000 - PAUSE_WRITES as usize);
    }
}
