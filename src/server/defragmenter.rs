//! Decides when the store is [defragmented](Defragmentation), so that the allocator can return its gaps.
//!
//! A defragmentation copies all values. So it only begins if the process needs much more memory than the
//! store, and if the store has shrunk or the difference has grown since the last one. Its cost is then in
//! proportion to the memory that was freed.

use quorate_base::time::{Instant, Span};
use quorate_store::{ClusterTime, Defragmentation};

/// The resident memory is read this long after a write.
const CHECK_AFTER: Span = Span::milliseconds(2_000);

/// The time between two steps, in which clients are served.
const STEP_INTERVAL: Span = Span::milliseconds(1);

/// The memory of a node without data, in bytes.
const IDLE_PROCESS_BYTES: usize = 12 << 20;

/// Gaps up to the size of the store divided by this are normal.
const GAPS_DIVISOR: usize = 4;

/// The store has shrunk if it has lost its size divided by this.
const SHRUNK_DIVISOR: usize = 8;

/// Less memory is not worth a defragmentation, in bytes.
const GAIN_BYTES_MIN: usize = 2 << 20;

/// The state of the defragmentation of one store.
#[derive(Default)]
pub(super) struct Defragmenter {
    /// The defragmentation in progress, and the time of its next step.
    running: Option<(Defragmentation, Instant)>,
    /// The clock of the store, which every write advances.
    written: ClusterTime,
    next_check: Option<Instant>,
    /// The largest size of the store since the last defragmentation has begun, in bytes.
    data_peak: usize,
    /// The least resident memory besides the store since then, in bytes.
    lowest_excess: Option<usize>,
    /// Whether the store had shrunk before it.
    has_shrunk: bool,
}

impl Defragmenter {
    /// To be called after each turn, with the size of the keys and values and the clock of the store.
    /// `resident_bytes` reads the memory of the process.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        data_bytes: usize,
        clock: ClusterTime,
        resident_bytes: impl FnOnce() -> usize,
    ) {
        self.data_peak = self.data_peak.max(data_bytes);
        if std::mem::replace(&mut self.written, clock) != clock {
            self.next_check.get_or_insert(now + CHECK_AFTER);
        }
        if self.running.is_some() || self.next_check.take_if(|time| *time <= now).is_none() {
            return;
        }
        let excess = resident_bytes().saturating_sub(IDLE_PROCESS_BYTES + data_bytes);
        let normal = GAIN_BYTES_MIN.max(data_bytes / GAPS_DIVISOR);
        let has_shrunk = self.data_peak - data_bytes > GAIN_BYTES_MIN.max(data_bytes / SHRUNK_DIVISOR);
        let lowest = *self.lowest_excess.insert(self.lowest_excess.unwrap_or(excess).min(excess));
        if excess > normal + if has_shrunk { 0 } else { lowest } {
            self.running = Some((Defragmentation::default(), now));
            (self.data_peak, self.lowest_excess, self.has_shrunk) = (data_bytes, Some(excess), has_shrunk);
        }
    }

    /// Begins a defragmentation because memory is scarce, unless one is in progress.
    pub(super) fn begin(&mut self, now: Instant) {
        self.running.get_or_insert((Defragmentation::default(), now));
    }

    /// Calls `step` if a step is due. It returns whether there are more. Returns whether this was the last
    /// one.
    pub(super) fn work(&mut self, now: Instant, step: impl FnOnce(&mut Defragmentation) -> bool) -> bool {
        let Some((progress, next)) = self.running.as_mut().filter(|(_, next)| *next <= now) else {
            return false;
        };
        *next = now + STEP_INTERVAL;
        let has_more = step(progress);
        self.running.take_if(|_| !has_more).is_some()
    }

    /// Whether deletions have caused the last defragmentation. Otherwise new values need the memory again.
    pub(super) fn follows_deletions(&self) -> bool {
        self.has_shrunk
    }

    /// When the next turn is needed, even if the node is idle.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.running.map(|(_, next)| next).or(self.next_check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether each of these states is defragmented. Each has the data and the resident memory, in MiB.
    fn defragments<const N: usize>(states: [(usize, usize); N]) -> [bool; N] {
        let (mut defragmenter, mut now) = (Defragmenter::default(), Instant(0));
        states.map(|(data, resident)| {
            let clock = ClusterTime(now.0 + 1);
            defragmenter.observe(now, data << 20, clock, || unreachable!("it is read later"));
            now = defragmenter.deadline().expect("a check follows each write");
            defragmenter.observe(now, data << 20, clock, || resident << 20);
            let has_run = defragmenter.work(now, |_| false);
            assert_eq!(defragmenter.deadline(), None, "an idle node needs no turns");
            has_run
        })
    }

    #[test]
    fn a_store_is_defragmented_once_after_deletions() {
        let states = [(100, 120), (1_000, 1_100), (900, 1_100), (200, 1_100), (200, 1_100), (200, 250)];
        assert_eq!(defragments(states), [false, false, false, true, false, false]);
    }

    #[test]
    fn deletions_during_a_defragmentation_cause_another_one() {
        assert_eq!(defragments([(1_000, 1_100), (500, 1_100), (200, 600)]), [false, true, true]);
    }

    #[test]
    fn gaps_are_noticed_when_values_of_other_sizes_replace_the_deleted_ones() {
        let states = [(100, 120), (100, 200), (100, 120), (100, 200), (100, 210)];
        assert_eq!(defragments(states), [false, true, false, true, false]);
    }
}
