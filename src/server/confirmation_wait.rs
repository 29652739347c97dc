//! A leader with many reads waits briefly for their confirmation before it takes further requests.
//!
//! If a follower replies within the time of a turn, overlapping rounds gain nothing: their messages cost CPU
//! time, and confirmed reads wait while the next requests are read. On a slower network the waits fail, and
//! the leader only tries now and then. It never waits while writes are in progress, and so not for a disk.

use quorate_base::time::{Instant, Span};

/// The longest wait. Linux adds up to 50 µs.
const WAIT_MAX: Span = Span(200);

/// With fewer reads, the leader has time for overlapping rounds.
const READS_MIN: usize = 8;

/// When this many more waits have failed than succeeded, a pause begins.
const FAILURES_MAX: u32 = 8;

/// The length of such a pause. So useless waits take at most half a percent of the time.
const PAUSE: Span = Span::milliseconds(50);

/// Decides whether the node thread waits only for other nodes.
#[derive(Default)]
pub(super) struct ConfirmationWait {
    failures: u32,
    paused_until: Option<Instant>,
}

impl ConfirmationWait {
    /// Until when to wait for the confirmation of this many reads.
    pub(super) fn end(&self, now: Instant, reads: usize) -> Option<Instant> {
        (reads >= READS_MIN && self.paused_until.is_none_or(|end| end <= now)).then(|| now + WAIT_MAX)
    }

    /// Records a wait for `reads`. It has failed unless most of them were answered.
    pub(super) fn record(&mut self, now: Instant, reads: usize, unanswered: usize) {
        self.failures = if unanswered <= reads / 4 {
            self.failures.saturating_sub(1)
        } else {
            FAILURES_MAX.min(self.failures + 1)
        };
        self.paused_until = (self.failures == FAILURES_MAX).then(|| now + PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_only_waits_for_many_reads_and_rarely_while_that_fails() {
        let (mut wait, mut now) = (ConfirmationWait::default(), Instant(0));
        let mut waits_of_1000 = |reads, unanswered| {
            let turn = |_| {
                now = now + Span::milliseconds(1);
                wait.end(now, reads).inspect(|_| wait.record(now, reads, unanswered))
            };
            (0..1_000).filter_map(turn).count()
        };
        assert_eq!(waits_of_1000(READS_MIN - 1, 0), 0);
        assert_eq!(waits_of_1000(40, 10), 1_000);
        assert!((20..30).contains(&waits_of_1000(40, 20)));
        assert!(waits_of_1000(40, 0) >= 950, "it begins again");
    }
}
