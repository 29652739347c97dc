//! Counts what a node refuses for lack of memory or disk space, and notices refusals that last.

use quorate_base::time::{Instant, Span};

use crate::limits::refusal::Refusal;

/// Refusals of one kind last if they have recurred for this time.
const LASTING: Span = Span::milliseconds(10_000);

/// They have ended after this time without one.
const PAUSE_MAX: Span = Span::milliseconds(30_000);

/// The kinds that are counted, with their labels.
const KINDS: [(Refusal, &str); 7] = [
    (Refusal::Connection, "connections"),
    (Refusal::Subscription, "subscriptions"),
    (Refusal::BlockedClient, "blocked_clients"),
    (Refusal::Token, "once_tokens"),
    (Refusal::Write, "writes"),
    (Refusal::Script, "scripts"),
    (Refusal::LargeRequest, "large_requests"),
];

/// Refusals of one kind without a long pause.
#[derive(Clone, Copy, Debug)]
struct Series {
    first: Instant,
    last: Instant,
}

/// What a node has refused, and refuses at present.
#[derive(Debug, Default)]
pub struct Refusals {
    /// The time of the present turn.
    pub now: Instant,
    /// Why writes that add data are refused.
    pub cause: Option<String>,
    /// The task that must free memory.
    pub task: Option<&'static str>,
    counts: [u64; KINDS.len()],
    series: [Option<Series>; KINDS.len()],
}

impl Refusals {
    /// Counts an error reply, if it is a refusal.
    pub fn record(&mut self, error: &str) {
        Refusal::of(error).into_iter().for_each(|refusal| self.count(refusal));
    }

    pub(super) fn count(&mut self, refusal: Refusal) {
        let Some(kind) = KINDS.iter().position(|(counted, _)| *counted == refusal) else { return };

        self.counts[kind] += 1;
        let first = self.present(kind, self.now).map_or(self.now, |series| series.first);
        self.series[kind] = Some(Series { first, last: self.now });
    }

    fn present(&self, kind: usize, now: Instant) -> Option<Series> {
        self.series[kind].filter(|series| now - series.last < PAUSE_MAX)
    }

    /// The label of each kind, and how often it has occurred.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        KINDS.into_iter().map(|(_, label)| label).zip(self.counts)
    }

    /// The labels of the kinds that last.
    pub(crate) fn lasting(&self, now: Instant) -> Vec<&'static str> {
        let lasts = |kind: &usize| self.present(*kind, now).is_some_and(|it| it.last - it.first >= LASTING);
        (0..KINDS.len()).filter(lasts).map(|kind| KINDS[kind].1).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::memory_limit::{OUT_OF_MEMORY, does_not_fit};

    #[test]
    fn only_refusals_that_recur_last() {
        let mut refusals = Refusals::default();
        let mut record = |seconds: u64, error: &str| {
            refusals.now = Instant(0) + Span::milliseconds(seconds * 1_000);
            refusals.record(error);
            refusals.lasting(refusals.now).join(",")
        };
        assert_eq!(record(0, OUT_OF_MEMORY), "");
        assert_eq!(record(10, &does_not_fit().0), "");
        assert_eq!(record(10, OUT_OF_MEMORY), "writes");
        assert_eq!(record(39, &does_not_fit().0), "writes,large_requests");
        assert_eq!(record(40, OUT_OF_MEMORY), "large_requests");
        assert_eq!(record(69, "ERR syntax error"), "");
        assert_eq!(refusals.counts().map(|(_, count)| count).sum::<u64>(), 5);
    }
}
