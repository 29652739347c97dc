//! The number of keys in each hash slot, which only shards keep.
//!
//! A cluster with many keys can become a shard at any time, and a node can load a snapshot. So the keys are
//! counted in steps, in the order of their hashes. Until that is complete, a query visits the remaining keys.
//! Its result does not depend on the progress, which differs between nodes.

use std::ops::Bound;
use std::sync::OnceLock;

use quorate_base::lower_limits;
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::key::{Key, KeyRef};

/// How many keys a step counts.
const KEYS_PER_STEP: usize = 2_048;

#[derive(Clone, Debug)]
pub(crate) struct HashSlotCounts {
    counts: Box<[u32]>,
    /// The hash from which on keys are not counted yet; `None` if all are.
    uncounted: Option<u32>,
    /// Set when a query has visited those keys. Then the next step counts them all, which takes no longer
    /// than a second query would.
    was_queried: OnceLock<()>,
}

impl HashSlotCounts {
    /// Counts of which no step was taken.
    pub(crate) fn new() -> HashSlotCounts {
        HashSlotCounts {
            counts: vec![0; SLOTS.into()].into(),
            uncounted: Some(0),
            was_queried: OnceLock::new(),
        }
    }

    /// The number of the counted keys in a slot.
    pub(crate) fn get(&self, slot: u16) -> usize {
        self.was_queried.get_or_init(|| ());
        self.counts[usize::from(slot)] as usize
    }

    /// Where the keys begin that are not counted yet.
    pub(crate) fn uncounted(&self) -> Option<Key> {
        self.uncounted.map(Key::first_of)
    }

    /// Records that a key was added (1) or removed (-1).
    pub(crate) fn update(&mut self, key: &Key, change: i32) {
        if self.uncounted.is_none_or(|first| key.hash() < first) {
            let count = &mut self.counts[usize::from(hash_slot(key.as_bytes()))];
            *count = count.checked_add_signed(change).expect("a key that is removed was counted");
        }
    }

    /// Counts the next keys. `keys` returns all from a position on. Returns whether more remain.
    pub(crate) fn step<'a, I>(&mut self, keys: impl FnOnce(Bound<&Key>) -> I) -> bool
    where
        I: Iterator<Item = KeyRef<'a>>,
    {
        let Some(first) = self.uncounted() else { return false };
        let (count_max, mut last_hash) = (lower_limits::for_work(KEYS_PER_STEP).max(1), None);
        for (count, key) in keys(Bound::Included(&first)).enumerate() {
            if count >= count_max && self.was_queried.get().is_none() && last_hash != Some(key.hash()) {
                self.uncounted = Some(key.hash());
                return true;
            }
            last_hash = Some(key.hash());
            self.counts[usize::from(hash_slot(key.as_bytes()))] += 1;
        }
        self.uncounted = None;
        false
    }
}
