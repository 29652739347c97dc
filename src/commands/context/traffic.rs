//! The reads and writes at the connections of clients, for INFO.

use quorate_base::time::{Instant, Span};

/// How long the size of a buffer counts as recent, as in Redis.
const RECENT: Span = Span::milliseconds(8_000);

/// What was received and sent, beside the numbers of bytes.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    /// The unparsed input of one client.
    pub(crate) input: RecentPeak,
    /// The unsent output of one client.
    pub(crate) output: RecentPeak,
}

/// The largest size of a buffer. When it is no longer recent, the next size replaces it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentPeak {
    bytes: usize,
    ends_at: Instant,
}

impl RecentPeak {
    #[inline]
    pub(super) fn record(&mut self, now: Instant, bytes: usize) {
        if bytes >= self.bytes(now) {
            *self = RecentPeak { bytes, ends_at: now + RECENT };
        }
    }

    #[inline]
    pub(crate) fn bytes(self, now: Instant) -> usize {
        if now < self.ends_at { self.bytes } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_lasts_for_eight_seconds() {
        let second = |number: u64| Instant(number * 1_000_000);
        let mut peak = RecentPeak::default();

        peak.record(second(1), 500);
        peak.record(second(8), 20);
        assert_eq!([8, 9].map(|at| peak.bytes(second(at))), [500, 0]);

        peak.record(second(9), 20);
        assert_eq!(peak.bytes(second(9)), 20);
    }
}
