//! When the keys of a database were last accessed, or how often, for the eviction policies LRU and LFU,
//! and for OBJECT.
//!
//! This is only recorded while such a policy is in use, and takes no memory otherwise. It is in a table of
//! its own, which needs 10 to 12 bytes for each key. The first bits of the key's hash select a row, and the
//! key has a cell in that row. If the row is full, its least valuable key loses its cell. That key then
//! counts as never accessed, which is harmless: it would be among the next to be evicted anyway.
//!
//! The table has several parts, which are resized one after the other, so no single operation is slow.
//!
//! A frequency is a counter as in Redis with its default settings: it grows with the square root of the
//! accesses, up to 255, and drops by one for each minute without an access.
//!
//! # Known limitations
//!
//! * A follower only knows its own reads. As a new leader, it first evicts keys that others have read.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::types::ClusterTime;

/// The number of bits of a hash that select a part of the table.
const PART_BITS: u32 = 6;

const PARTS: usize = 1 << PART_BITS;

/// The number of cells in a row. They fill two cache lines.
const CELLS: usize = 16;

/// The table grows when it has this many keys for each row. Then one key in thirty has no cell.
const KEYS_PER_ROW_MAX: usize = 13;

/// One step of resizing ends when it has created this many rows.
const ROWS_PER_STEP: usize = 1 << 10;

/// While keys are added, a step of resizing follows each time after this many.
const KEYS_PER_STEP: usize = 256;

/// The frequency of a key after its first access.
const NEW_FREQUENCY: u8 = 5;

/// Each step of a frequency above [`NEW_FREQUENCY`] needs this many more accesses than the one before.
const ACCESSES_PER_STEP: u64 = 10;

/// How many accesses are collected for one report. That allows for six million in a second.
const COLLECTED_MAX: usize = 1 << 16;

/// What is recorded about the accesses to keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Usage {
    /// The time of the latest access. A cell contains it in units of 64 ms.
    Recency,
    /// How often keys are accessed. A cell contains the frequency in its lowest byte, and in the next three
    /// the minute of the latest access.
    Frequency,
}

/// The hash of a key in the upper half, and its accesses in the lower one; 0 if the cell is empty. It is
/// atomic, because reads change it, too.
#[derive(Debug, Default)]
struct Cell(AtomicU64);

/// The cells of keys whose hashes are close to each other, in no particular order.
#[derive(Clone, Debug, Default)]
#[repr(align(128))]
struct Row([Cell; CELLS]);

/// The accesses to the keys of a database.
#[derive(Clone, Debug)]
pub(crate) struct AccessTimes {
    pub(crate) usage: Usage,
    parts: [Vec<Row>; PARTS],
    /// Since when all accesses have been recorded. `None` if other nodes execute reads.
    pub(crate) complete_since: Option<ClusterTime>,
    /// The latest access among the keys that have lost their cells.
    displaced: Cell,
    pub(crate) collected: Collected,
}

/// The accesses that a follower has to report to its leader.
#[derive(Debug, Default)]
pub(crate) struct Collected {
    /// Whether the present accesses belong to them. Those of log entries do not.
    pub(crate) is_collecting: bool,
    /// The hashes of the keys.
    pub(crate) hashes: Mutex<Vec<u32>>,
}

impl Clone for Collected {
    /// Only the original reports them.
    fn clone(&self) -> Collected {
        Collected::default()
    }
}

impl Cell {
    /// The hash and the accesses.
    fn get(&self) -> (u32, u32) {
        let bits = self.0.load(Ordering::Relaxed);
        let half = |bits: u64| u32::try_from(bits & u64::from(u32::MAX)).expect("the upper half was removed");
        (half(bits >> 32), half(bits))
    }

    fn set(&self, hash: u32, accesses: u32) {
        self.0.store(u64::from(hash) << 32 | u64::from(accesses), Ordering::Relaxed);
    }

    fn is_empty(&self) -> bool {
        self.get() == (0, 0)
    }
}

impl Clone for Cell {
    fn clone(&self) -> Cell {
        Cell(AtomicU64::new(self.0.load(Ordering::Relaxed)))
    }
}

impl Row {
    fn find(&self, hash: u32) -> Option<&Cell> {
        self.0.iter().find(|cell| cell.get().0 == hash)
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

/// The frequency in a cell, for [`Usage::Frequency`].
fn frequency(accesses: u32, now: ClusterTime) -> u8 {
    let idle_minutes = elapsed(accesses & !0xFF, minute(now)) >> 8;
    accesses.to_le_bytes()[0].saturating_sub(u8::try_from(idle_minutes).unwrap_or(u8::MAX))
}

/// The least number of rows of each part for this number of keys.
fn rows_needed(keys: usize) -> usize {
    keys / (PARTS * KEYS_PER_ROW_MAX) + 2
}

/// An empty part of a table for this number of keys, and a quarter more.
fn new_part(keys: usize) -> Vec<Row> {
    vec![Row::default(); rows_needed(keys + keys / 4)]
}

impl AccessTimes {
    /// A table for this number of keys. All of them count as never accessed.
    pub(crate) fn new(keys: usize, usage: Usage) -> AccessTimes {
        let parts = std::array::from_fn(|_| new_part(keys));
        AccessTimes {
            usage,
            parts,
            complete_since: None,
            displaced: Cell::default(),
            collected: Collected::default(),
        }
    }

    fn row(&self, hash: u32) -> &Row {
        let part = &self.parts[(hash >> (32 - PART_BITS)) as usize];
        let row = (u64::from(hash << PART_BITS) * part.len() as u64) >> 32;
        &part[usize::try_from(row).expect("it is below the number of rows")]
    }

    /// The accesses in the cell of a key with this hash; 0 if it has none.
    fn accesses(&self, hash: u32) -> u32 {
        self.row(hash).find(hash).map_or(0, |cell| cell.get().1)
    }

    /// Gives a cell to a key that has none: an empty one, or that of the least valuable key in its row.
    fn insert(&self, hash: u32, accesses: u32, now: ClusterTime) {
        let Row(cells) = self.row(hash);
        let dispensability = |cell: &&Cell| match self.usage {
            Usage::Recency => elapsed(cell.get().1, units(now)),
            Usage::Frequency => (u8::MAX - frequency(cell.get().1, now)).into(),
        };
        let cell =
            cells.iter().find(|cell| cell.is_empty()).or_else(|| cells.iter().max_by_key(dispensability));
        let cell = cell.expect("a row has cells");
        if self.usage == Usage::Recency && dispensability(&cell) < dispensability(&&self.displaced) {
            self.displaced.set(0, cell.get().1);
        }
        cell.set(hash, accesses);
    }

    /// Records an access to a key with this hash. `number` differs from that of the previous access.
    pub(crate) fn record(&self, hash: u32, now: ClusterTime, number: u64) {
        if self.collected.is_collecting {
            let mut hashes = self.collected.hashes.lock();
            if hashes.len() < COLLECTED_MAX {
                hashes.push(hash);
            }
        }
        let cell = self.row(hash).find(hash);
        let old = cell.map_or(0, |cell| cell.get().1);
        let new = match self.usage {
            Usage::Recency => units(now),
            Usage::Frequency => {
                let old = frequency(old, now).max(NEW_FREQUENCY - 1);
                let accesses = 1 + u64::from(old.saturating_sub(NEW_FREQUENCY)) * ACCESSES_PER_STEP;
                let grows = xxh3_64_with_seed(&hash.to_le_bytes(), number).is_multiple_of(accesses);
                minute(now) | u32::from(old.saturating_add(grows.into()))
            }
        };
        match cell {
            // Most accesses change nothing, and then need not write to memory.
            Some(_) if new == old => {}
            Some(cell) => cell.set(hash, new),
            None => self.insert(hash, new, now),
        }
    }

    /// Frees the cell of a deleted key with this hash.
    pub(crate) fn forget(&self, hash: u32) {
        if let Some(cell) = self.row(hash).find(hash) {
            cell.set(0, 0);
        }
    }

    /// The frequency of a key with this hash. Only for [`Usage::Frequency`].
    pub(crate) fn frequency(&self, hash: u32, now: ClusterTime) -> u8 {
        frequency(self.accesses(hash), now)
    }

    /// The time since the latest access to a key with this hash, in units of 64 ms. Only for
    /// [`Usage::Recency`].
    pub(crate) fn idle(&self, hash: u32, now: ClusterTime) -> u32 {
        elapsed(self.accesses(hash), units(now))
    }

    /// Like [`AccessTimes::idle`], but never too long, although accesses can be unknown.
    pub(crate) fn certain_idle_milliseconds(&self, hash: u32, now: ClusterTime) -> u64 {
        let access = self.row(hash).find(hash).unwrap_or(&self.displaced).get().1;
        let known = self.complete_since.map_or(0, |since| now.0.saturating_sub(since.0));
        known.min(u64::from(elapsed(access, units(now))) << 6)
    }

    /// To be called for each write, with the number of keys.
    pub(crate) fn grow(&mut self, keys: usize, now: ClusterTime) {
        if keys.is_multiple_of(KEYS_PER_STEP) {
            self.resize(keys, now);
        }
    }

    /// Resizes some of the parts that are too small or too large for this number of keys.
    pub(crate) fn resize(&mut self, keys: usize, now: ClusterTime) {
        let (suitable, mut created) = (rows_needed(keys)..=2 * rows_needed(keys), 0);
        while created < ROWS_PER_STEP
            && let Some(at) = self.parts.iter().position(|part| !suitable.contains(&part.len()))
        {
            let old = std::mem::replace(&mut self.parts[at], new_part(keys));
            let cells = old.iter().flat_map(|row| &row.0).filter(|cell| !cell.is_empty());
            cells.map(Cell::get).for_each(|(hash, accesses)| self.insert(hash, accesses, now));
            created += old.len().max(self.parts[at].len());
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

    fn hash(number: u64) -> u32 {
        crate::Key::hash_of(&number.to_le_bytes())
    }

    fn bytes(times: &AccessTimes) -> usize {
        times.parts.iter().map(|part| size_of_val(&part[..])).sum()
    }

    #[test]
    fn each_key_keeps_its_own_time_while_the_table_grows_and_shrinks() {
        const KEYS: u64 = 50_000;
        let (mut times, time) =
            (AccessTimes::new(0, Usage::Recency), |number: u64| ClusterTime((number + 1) << 6));
        for (count, number) in (0..KEYS).enumerate() {
            times.record(hash(number), time(number), 0);
            times.grow(count, time(number));
        }
        let count_known = |times: &AccessTimes, numbers: std::ops::Range<u64>| {
            numbers.filter(|number| u64::from(times.idle(hash(*number), time(KEYS))) == KEYS - number).count()
        };
        assert!(count_known(&times, 0..KEYS) > 46_000 && bytes(&times) < 13 * 50_000, "{}", bytes(&times));
        assert!(count_known(&times, KEYS / 2..KEYS) > 24_900, "only old keys lose their cells");
        (0..KEYS - 1_000).for_each(|number| times.forget(hash(number)));
        (0..PARTS).for_each(|_| times.resize(1_000, time(KEYS)));
        assert_eq!((count_known(&times, 0..KEYS), bytes(&times)), (1_000, 24 << 10));
    }

    #[test]
    fn a_key_without_a_cell_does_not_seem_more_idle_than_it_is() {
        let (mut times, now) = (AccessTimes::new(0, Usage::Recency), ClusterTime(6_400));
        // These hashes have the same row, which has no room for the first one.
        (1..=17).for_each(|hash| times.record(hash, ClusterTime(u64::from(hash) * 64), 0));
        assert_eq!(times.certain_idle_milliseconds(17, now), 0, "other nodes may have read it");
        times.complete_since = Some(ClusterTime(0));
        assert_eq!([1, 17].map(|hash| times.certain_idle_milliseconds(hash, now)), [99 * 64, 83 * 64]);
        times.complete_since = Some(ClusterTime(6_000));
        assert_eq!(times.certain_idle_milliseconds(17, now), 400);
    }

    #[test]
    fn one_step_resizes_only_a_part_of_a_large_table() {
        let mut times = AccessTimes::new(1_000_000, Usage::Recency);
        let before = bytes(&times);
        times.resize(2_000_000, ClusterTime(0));
        assert!((before + 1..before + before / 32).contains(&bytes(&times)));
    }
}
