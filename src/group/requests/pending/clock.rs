//! The clock on which requests time out. It stands still while the cluster executes long commands.

use quorate_base::limits::CLIENT_BATCH_BYTES;
use quorate_base::time::{Instant, Span};

/// The lowest speed at which large requests should be replicated: 10 MB per second. So a client waits one
/// second longer for the reply to a request of 10 MB.
const BYTES_PER_MICROSECOND: usize = 10;

/// How much longer a client waits for the reply to a request of this size. Requests of usual size, such as a
/// full batch of short commands, get no additional time.
pub fn additional_timeout(bytes: usize) -> Span {
    Span(if bytes > 2 * CLIENT_BATCH_BYTES { (bytes / BYTES_PER_MICROSECOND) as u64 } else { 0 })
}

/// The monotonic clock without the intervals in which it was stopped.
#[derive(Debug, Default)]
pub(super) struct RequestClock {
    /// The length of all these intervals.
    stopped: Span,
    /// The end of the latest one, which may be in the future.
    stopped_until: Instant,
}

impl RequestClock {
    /// The time on this clock.
    pub(super) fn time(&self, now: Instant) -> Instant {
        Instant(now.max(self.stopped_until).0 - self.stopped.0)
    }

    /// When this clock shows `time`, unless it is stopped again.
    pub(super) fn reaches(&self, time: Instant) -> Instant {
        Instant(time.0.saturating_add(self.stopped.0))
    }

    /// Leaves out an interval, which may overlap earlier ones.
    pub(super) fn stop(&mut self, from: Instant, until: Instant) {
        let from = from.max(self.stopped_until);
        if from < until {
            self.stopped = self.stopped + (until - from);
            self.stopped_until = until;
        }
    }
}
