//! On a slow disk, the log thread delays a sync briefly for the clients of the previous one.
//!
//! Many clients send their next write as soon as they have a reply. If a sync began with the first of these
//! writes, the clients would form two batches that wait for each other, and each write would take two syncs.
//! So the log thread waits up to half a sync, until as many entries have arrived as it has just written. If
//! writes arrive at their own pace, or the network is slow, most waits fail, and it only tries now and then.

use quorate_base::time::{Instant, Span};

/// Clients do not return within half of a faster sync.
const SYNC_MIN: Span = Span::milliseconds(2);

/// The longest delay of a sync.
const DELAY_MAX: Span = Span::milliseconds(10);

/// Fewer entries often arrive by chance.
const ENTRIES_MIN: usize = 8;

/// The time for a larger batch depends on its size, so that combining batches gains little.
const BATCH_BYTES_MAX: u64 = 64 << 10;

/// When this many more waits have failed than succeeded, a pause begins.
const FAILURES_MAX: u32 = 8;

/// The number of syncs in such a pause.
const PAUSE_SYNCS: u32 = 32;

/// A batch that was just synced.
#[derive(Clone, Copy)]
pub(super) struct SyncedBatch {
    pub(super) entries: usize,
    pub(super) bytes: u64,
    pub(super) duration: Span,
}

/// Decides whether the next sync waits for more entries.
#[derive(Default)]
pub(super) struct GroupCommit {
    /// The number of entries for which the next sync waits, and until when.
    awaited: Option<(usize, Instant)>,
    previous_duration: Span,
    failures: u32,
    paused_syncs: u32,
}

impl GroupCommit {
    /// Records a sync, during which `waiting` entries have arrived.
    pub(super) fn record_sync(&mut self, now: Instant, batch: SyncedBatch, waiting: usize) {
        // One stalled sync is no slow disk.
        let sync = std::mem::replace(&mut self.previous_duration, batch.duration).min(batch.duration);
        let expected = batch.entries + waiting;
        let may_pay = self.paused_syncs == 0
            && sync >= SYNC_MIN
            && batch.bytes <= BATCH_BYTES_MAX
            && expected >= ENTRIES_MIN
            && batch.entries >= waiting;
        self.awaited = may_pay.then(|| (expected, now + sync.divided(2).min(DELAY_MAX)));
        self.paused_syncs = self.paused_syncs.saturating_sub(1);
    }

    /// For how long to delay the sync of `waiting` entries, unless more arrive.
    pub(super) fn delay(&mut self, now: Instant, waiting: usize) -> Option<Span> {
        let (expected, end) = self.awaited.filter(|_| waiting > 0)?;
        if waiting >= expected {
            self.failures = self.failures.saturating_sub(1);
        } else if now < end {
            return Some(end - now);
        } else {
            self.failures = FAILURES_MAX.min(self.failures + 1);
            self.paused_syncs = if self.failures == FAILURES_MAX { PAUSE_SYNCS } else { 0 };
        }
        self.awaited = None;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: SyncedBatch = SyncedBatch { entries: 30, bytes: 3_000, duration: Span(8_000) };

    /// The delay after such a batch, while two entries wait.
    fn delay_after(group: &mut GroupCommit, batch: SyncedBatch) -> Option<Span> {
        group.record_sync(Instant(0), batch, 2);
        group.delay(Instant(0), 2)
    }

    #[test]
    fn a_sync_waits_until_the_clients_have_returned_or_for_half_a_sync() {
        let mut group = GroupCommit::default();
        assert_eq!(delay_after(&mut group, BATCH), None, "one slow sync is not enough");
        for (now, waiting) in [(1_000, 32), (4_000, 31)] {
            assert_eq!(delay_after(&mut group, BATCH), Some(Span(4_000)));
            assert_eq!(group.delay(Instant(1_000), 31), Some(Span(3_000)));
            assert_eq!(group.delay(Instant(now), waiting), None);
        }
        assert_eq!(delay_after(&mut group, SyncedBatch { entries: 5, ..BATCH }), None);
        assert_eq!(delay_after(&mut group, SyncedBatch { bytes: 1 << 20, ..BATCH }), None);
        assert_eq!(delay_after(&mut group, SyncedBatch { duration: Span(1_000), ..BATCH }), None);
    }

    #[test]
    fn waits_are_rare_while_they_fail() {
        let mut group = GroupCommit::default();
        let mut waits_of_1000 = |arrived| {
            let waits = |_: &u32| {
                delay_after(&mut group, BATCH).is_some() && group.delay(Instant(4_000), arrived).is_none()
            };
            (0..1_000).filter(waits).count()
        };
        assert!((30..50).contains(&waits_of_1000(20)));
        assert!(waits_of_1000(32) > 960);
    }
}
