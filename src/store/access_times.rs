//! When the keys of a database were last accessed, or how often, for the eviction policies LRU and LFU.
//!
//! This is only recorded while such a policy is in use, and takes no memory otherwise. It is in an array with
//! about one slot for each key. The first bits of the key's hash select the slot. If several keys share a
//! slot, it counts the accesses to all of them. So some keys are evicted later than they should be, and never
//! earlier.
//!
//! A frequency is a counter as in Redis with its default settings: it grows with the square root of the
//! accesses, up to 255, and drops by one for each minute without an access.
//!
//! # Known limitations
//!
//! * Followers do not learn of reads. A new leader first evicts keys that were not written recently.

use std::sync::atomic::{AtomicU32, Ordering};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::types::ClusterTime;

/// Minimum number of slots.
const SLOTS_MIN: usize = 1 << 10;

/// The frequency of a key after its first access.
const NEW_FREQUENCY: u8 = 5;

/// Each step of a frequency above [`NEW_FREQUENCY`] needs this many more accesses than the one before.
const ACCESSES_PER_STEP: u64 = 10;

/// What is recorded about the accesses to keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Usage {
    /// The time of the latest access. A slot contains it in units of 64 ms.
    Recency,
    /// How often keys are accessed. A slot contains the frequency in its lowest byte, and in the others the
    /// minute of the latest access.
    Frequency,
}

/// The accesses to the keys of a database.
#[derive(Debug)]
pub(super) struct AccessTimes {
    pub(super) usage: Usage,
    /// The number of slots is a power of two. Slots are atomic, because reads change them, too.
    slots: Vec<AtomicU32>,
}

impl Clone for AccessTimes {
    fn clone(&self) -> AccessTimes {
        let slots = self.slots.iter().map(|slot| AtomicU32::new(slot.load(Ordering::Relaxed)));
        AccessTimes { usage: self.usage, slots: slots.collect() }
    }
}

/// Converts a time to units of 64 ms, which wrap around after eight years.
fn units(time: ClusterTime) -> u32 {
    u32::try_from((time.0 >> 6) & u64::from(u32::MAX)).expect("the upper half was removed")
}

/// The minute of a time, in the upper three bytes. It wraps around after 31 years.
fn minute(time: ClusterTime) -> u32 {
    u32::try_from(((time.0 / 60_000) << 8) & u64::from(u32::MAX)).expect("the upper half was removed")
}

/// The time since `access`, in which 0 stands for never. While disks are full, reads use a later time than
/// that of the store, so an access can be ahead of `now`.
fn elapsed(access: u32, now: u32) -> u32 {
    let elapsed = now.wrapping_sub(access);
    if access != 0 && elapsed.cast_signed() < 0 { 0 } else { elapsed }
}

impl AccessTimes {
    /// Creates slots for this number of keys. All of them count as never accessed.
    pub(super) fn new(keys: usize, usage: Usage) -> AccessTimes {
        let count = keys.next_power_of_two().max(SLOTS_MIN);
        AccessTimes { usage, slots: (0..count).map(|_| AtomicU32::new(0)).collect() }
    }

    /// The slot that the keys with this hash share.
    fn slot(&self, hash: u32) -> &AtomicU32 {
        let slot = (u64::from(hash) * self.slots.len() as u64) >> 32;
        &self.slots[usize::try_from(slot).expect("it is below the number of slots")]
    }

    /// Records an access to a key with this hash. `number` differs from that of the previous access.
    pub(super) fn record(&self, hash: u32, now: ClusterTime, number: u64) {
        let new = match self.usage {
            Usage::Recency => units(now),
            Usage::Frequency => {
                let old = self.frequency(hash, now).max(NEW_FREQUENCY - 1);
                let accesses = 1 + u64::from(old.saturating_sub(NEW_FREQUENCY)) * ACCESSES_PER_STEP;
                let grows = xxh3_64_with_seed(&hash.to_le_bytes(), number).is_multiple_of(accesses);
                minute(now) | u32::from(old.saturating_add(grows.into()))
            }
        };
        // Most accesses change nothing, and then need not write to memory.
        let slot = self.slot(hash);
        if slot.load(Ordering::Relaxed) != new {
            slot.store(new, Ordering::Relaxed);
        }
    }

    /// The frequency of a key with this hash. Only for [`Usage::Frequency`].
    pub(super) fn frequency(&self, hash: u32, now: ClusterTime) -> u8 {
        let slot = self.slot(hash).load(Ordering::Relaxed);
        let idle_minutes = elapsed(slot & !0xFF, minute(now)) >> 8;
        slot.to_le_bytes()[0].saturating_sub(u8::try_from(idle_minutes).unwrap_or(u8::MAX))
    }

    /// The time since the latest access to a key with this hash, in units of 64 ms. Only for
    /// [`Usage::Recency`].
    pub(super) fn idle(&self, hash: u32, now: ClusterTime) -> u32 {
        elapsed(self.slot(hash).load(Ordering::Relaxed), units(now))
    }

    /// Doubles the number of slots if there are more keys than slots. Then one more bit of a hash selects the
    /// slot. So each old slot is replaced by two adjacent ones with the same time.
    pub(super) fn grow(&mut self, keys: usize) {
        if keys > self.slots.len() {
            let two_copies =
                |slot: &AtomicU32| [(); 2].map(|()| AtomicU32::new(slot.load(Ordering::Relaxed)));
            self.slots = self.slots.iter().flat_map(two_copies).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequency_grows_slowly_and_drops_with_each_idle_minute() {
        let times = AccessTimes::new(1, Usage::Frequency);
        times.record(0, ClusterTime(0), 0);
        assert_eq!(times.frequency(0, ClusterTime(0)), NEW_FREQUENCY);
        (1..1_000).for_each(|number| times.record(0, ClusterTime(0), number));
        let frequency = times.frequency(0, ClusterTime(0));
        assert!((14..26).contains(&frequency), "Redis has about 19 after 1,000 accesses, not {frequency}");
        assert_eq!(times.frequency(0, ClusterTime(3 * 60_000)), frequency - 3);
        assert_eq!(times.frequency(0, ClusterTime(300 * 60_000)), 0);
    }

    #[test]
    fn times_are_kept_when_the_number_of_keys_grows() {
        let mut times = AccessTimes::new(1, Usage::Recency);
        let count = u32::try_from(SLOTS_MIN).expect("a small number");
        // There are 1024 slots, so the first ten bits of a hash select one.
        let hash = |slot: u32| slot << 22;
        for number in 0..count {
            times.record(hash(number), ClusterTime(u64::from(number) << 6), 0);
        }
        times.grow(SLOTS_MIN + 1);
        assert_eq!(times.slots.len(), 2 * SLOTS_MIN);
        for number in 0..count {
            assert_eq!(times.idle(hash(number), ClusterTime(5_000 << 6)), 5_000 - number);
        }
    }
}
