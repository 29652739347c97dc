//! Decides how many slots leave at a time.
//!
//! A small batch has few changes, so its seal is short, and little is sent again after a failure. But each
//! one costs some log entries, and a visit of all keys. So batches begin small, and grow while their copies
//! catch up easily.

use quorate_base::limits::{SLOT_BATCH_BYTES, SLOT_PART_BYTES};
use quorate_base::lower_limits;
use quorate_store::shards::{Shard, SlotSet};
use quorate_store::{Database, Store};

/// A batch may have this many bytes for each key of the shard, so that its copy outweighs the visit of all.
const BYTES_PER_KEY: usize = 4;

/// The size of the next batch of a plan.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchSize(Option<usize>);

impl BatchSize {
    /// The number of slots for the next departure, if all slots have equally much data.
    pub(crate) fn slots(self, store: &Store, shard: &Shard) -> usize {
        let others = shard.cleanup.iter().map(|it| &it.slots).chain(shard.arrival.iter().map(|it| &it.slots));
        let stored = shard.slots().len() + others.map(SlotSet::len).sum::<usize>();
        let usual = SLOT_BATCH_BYTES / SLOT_PART_BYTES * lower_limits::for_work(SLOT_PART_BYTES);
        let (keys, _) = store.databases().get(Database::default()).stored();
        let bytes = usual.max(keys.saturating_mul(BYTES_PER_KEY));
        let most = stored.saturating_mul(bytes) / store.databases().memory().max(1);
        self.0.unwrap_or(most / 8).min(most).max(1)
    }

    /// The next batch has this number of slots, unless that would be too much data.
    pub(crate) fn set(&mut self, slots: usize) {
        self.0 = Some(slots);
    }
}
