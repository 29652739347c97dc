//! An ordered hash table that needs about two memory accesses per lookup.
//!
//! Keys are sorted by hash (see `key`), and hashes are uniformly distributed. The first bits of a hash select
//! a slot of the directory, which refers to a bucket of a few keys. This is extendible hashing, but with the
//! *first* bits, so the buckets are in key order and ordered iteration is simple. A search tree would wait
//! for memory on every level. Here a lookup waits twice: for the bucket, which is one cache line with all
//! hashes, and for the entry.
//!
//! When a bucket is full, it is split (see `bucket`). If the directory is too small for that, its size
//! doubles, which copies four bytes per slot. Entries are never moved to a new table, so no single operation
//! is slow. A client can create many keys with the same hash. They end up in one bucket, which becomes a
//! tree. The directory does not grow for them, because its size is limited to half the number of keys.
//!
//! When keys are deleted, small buckets are merged and the directory shrinks, so an iteration does not visit
//! many empty buckets. The order of the keys does not depend on the buckets. So SCAN and snapshots, which
//! iterate in steps, can continue after such a change.

use std::ops::Bound;

use super::bucket::Bucket;
use super::entry::Entry;
use super::key::Key;

/// An ordered map from keys to entries.
#[derive(Clone, Debug)]
pub(super) struct Table {
    /// The position in `buckets` of the bucket for each value of the first `bits` bits of a hash. Slots of
    /// the same bucket are adjacent.
    directory: Vec<u32>,
    /// The number of bits that select a slot.
    bits: u32,
    buckets: Vec<Bucket>,
    /// The number of keys.
    len: usize,
}

/// The number of slots to prefetch together. Their entries fit into the L1 cache.
const PREFETCH_SLOTS: usize = 16;

/// The directory can always grow to this number of slots, even if there are few keys.
const SLOTS_MIN: usize = 16;

/// The directory shrinks when it has more slots than this for each key. It only grows to half a slot for each
/// key, so it does not grow again soon.
const SLOTS_PER_KEY_MAX: usize = 4;

impl Default for Table {
    fn default() -> Table {
        Table { directory: vec![0], bits: 0, buckets: vec![Bucket::default()], len: 0 }
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Entry> {
        self.buckets[self.bucket_of(key)].get(key)
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut Entry> {
        let bucket = self.bucket_of(key);
        self.buckets[bucket].get_mut(key)
    }

    /// Loads the entries of keys with these hashes into the CPU caches. Reads all buckets first and then all
    /// entries, so that the CPU waits for many memory accesses at the same time. `black_box` keeps the
    /// compiler from removing the reads.
    pub(super) fn prefetch(&self, hashes: &[u32]) {
        let buckets = hashes.iter().map(|hash| (*hash, self.bucket_at(self.slot_of(*hash))));
        std::hint::black_box(buckets.clone().fold(0, |sum, (_, bucket)| sum ^ bucket.bits()));
        let read_values = buckets.map(|(hash, bucket)| bucket.prefetch(hash));
        std::hint::black_box(read_values.fold(0, |sum, value| sum ^ value));
    }

    /// Calls `change` with the entry of a key. If there is none, the entry that `change` returns is inserted.
    pub(super) fn update(
        &mut self,
        key: Key,
        change: impl FnOnce(&Key, Option<&mut Entry>) -> Option<Entry>,
    ) {
        let bucket = self.bucket_of(&key);
        match self.buckets[bucket].get_mut(&key) {
            Some(entry) => drop(change(&key, Some(entry))),
            None => {
                if let Some(entry) = change(&key, None) {
                    self.insert(bucket, key, entry);
                }
            }
        }
    }

    /// Adds an entry whose key does not exist. Splits the bucket first if it is full. A full bucket that
    /// cannot be split becomes a tree.
    fn insert(&mut self, mut bucket: usize, key: Key, entry: Entry) {
        while self.buckets[bucket].is_full() && self.split(bucket) {
            bucket = self.bucket_of(&key);
        }
        self.buckets[bucket].insert(key, entry);
        self.len += 1;
    }

    /// Removes a key. Merges its bucket with the sibling if both are small now.
    pub(super) fn remove_entry(&mut self, key: &Key) -> Option<(Key, Entry)> {
        let bucket = self.bucket_of(key);
        let removed = self.buckets[bucket].remove(key)?;
        self.len -= 1;
        if self.buckets[bucket].is_small() {
            self.shrink(key.hash());
        }
        Some(removed)
    }

    /// Merges the bucket of a hash with its sibling, repeatedly, if both are small. Halves the directory if
    /// it is too large.
    fn shrink(&mut self, hash: u32) {
        loop {
            let bucket = self.directory[self.slot_of(hash)] as usize;
            let sibling = self.directory[self.slot_of(self.buckets[bucket].sibling_hash())] as usize;
            let [one, other] = [bucket, sibling].map(|position| &self.buckets[position]);
            // If the numbers of bits differ, the sibling was split again. Its halves must be merged first.
            if bucket == sibling || one.bits() != other.bits() || !one.is_small() || !other.is_small() {
                break;
            }
            self.merge(bucket, sibling);
        }
        if self.directory.len() > SLOTS_MIN.max(self.len * SLOTS_PER_KEY_MAX) {
            self.halve_directory();
        }
    }

    /// Merges two sibling buckets, which are given by their positions in `buckets`.
    fn merge(&mut self, one: usize, other: usize) {
        let (kept, removed) = (one.min(other), one.max(other));
        let sibling = self.buckets.swap_remove(removed);
        if removed < self.buckets.len() {
            // `swap_remove` has moved the last bucket to this position.
            self.refer_to(removed);
        }
        self.buckets[kept].merge(sibling);
        self.refer_to(kept);
        // Free unused memory, but keep room for new buckets.
        if self.buckets.capacity() > 4 * self.buckets.len() {
            self.buckets.shrink_to(2 * self.buckets.len());
        }
    }

    /// Halves the directory: each pair of slots becomes one slot. If the two slots refer to different
    /// buckets, these are merged, even if they are not small. There are few such pairs, because most buckets
    /// were merged when they became small.
    fn halve_directory(&mut self) {
        for slot in (0..self.directory.len()).step_by(2) {
            let [one, other] = [slot, slot + 1].map(|slot| self.directory[slot] as usize);
            if one != other {
                self.merge(one, other);
            }
        }
        self.directory = self.directory.iter().step_by(2).copied().collect();
        self.bits -= 1;
    }

    /// The buckets, to free them in steps.
    pub(super) fn into_buckets(self) -> Vec<Bucket> {
        self.buckets
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &Entry)> {
        self.range(Bound::Unbounded)
    }

    /// Iterates over the entries from a key on.
    pub(super) fn range<'a>(
        &'a self,
        from: Bound<&Key>,
    ) -> impl Iterator<Item = (&'a Key, &'a Entry)> + use<'a> {
        let slot = self.slot_from(from);
        let rest = self.next_slots(slot).flat_map(|slot| self.bucket_at(slot).range(Bound::Unbounded));
        self.bucket_at(slot).range(from).chain(rest)
    }

    /// Like `range`, but faster for many entries, because it prefetches several buckets at a time.
    pub(super) fn scan<'a>(
        &'a self,
        from: Bound<&Key>,
    ) -> impl Iterator<Item = (&'a Key, &'a Entry)> + use<'a> {
        let slot = self.slot_from(from);
        let mut prefetched_to = slot;
        let rest = self.next_slots(slot).flat_map(move |slot| {
            if slot >= prefetched_to {
                prefetched_to = self.prefetch_slots(slot);
            }
            self.bucket_at(slot).range(Bound::Unbounded)
        });
        self.bucket_at(slot).range(from).chain(rest)
    }

    /// Prefetches the buckets and entries of some slots. Returns the first slot after them.
    fn prefetch_slots(&self, slot: usize) -> usize {
        let end = self.directory.len().min(slot + PREFETCH_SLOTS);
        let buckets = || self.directory[slot..end].iter().map(|bucket| &self.buckets[*bucket as usize]);
        std::hint::black_box(buckets().fold(0, |sum, bucket| sum ^ bucket.bits()));
        std::hint::black_box(buckets().fold(0, |sum, bucket| sum ^ bucket.prefetch_all()));
        end
    }

    /// Frees the buckets whose entries all precede `to`, beginning with the bucket of `from`. Used for a
    /// deleted table that only a snapshot in progress still reads, when the snapshot contains these entries.
    pub(super) fn free(&mut self, from: Bound<&Key>, to: &Key) {
        let (first, end) = (self.slot_from(from), self.slot_of(to.hash()));
        let last = self.directory[end];
        for earlier in self.directory[first..end].iter().filter(|earlier| **earlier != last) {
            let earlier = &mut self.buckets[*earlier as usize];
            self.len -= earlier.len();
            earlier.clear();
        }
    }

    /// The slot of the directory for a hash.
    fn slot_of(&self, hash: u32) -> usize {
        // Shifts a 64-bit number, because a 32-bit number cannot be shifted by 32 bits. This is necessary if
        // `bits` is 0.
        usize::try_from(u64::from(hash) >> (32 - self.bits)).expect("the slot is in the directory")
    }

    /// The slot at which an iteration from this key on begins.
    fn slot_from(&self, from: Bound<&Key>) -> usize {
        match from {
            Bound::Unbounded => 0,
            Bound::Included(key) | Bound::Excluded(key) => self.slot_of(key.hash()),
        }
    }

    /// The bucket to which a slot of the directory refers.
    fn bucket_at(&self, slot: usize) -> &Bucket {
        &self.buckets[self.directory[slot] as usize]
    }

    /// The position in `buckets` of the bucket for a key.
    fn bucket_of(&self, key: &Key) -> usize {
        self.directory[self.slot_of(key.hash())] as usize
    }

    /// The slots that refer to a bucket.
    fn slots_of(&self, bucket: &Bucket) -> std::ops::Range<usize> {
        let first = self.slot_of(bucket.first_hash());
        first..first + (1 << (self.bits - bucket.bits()))
    }

    /// Makes all slots of a bucket refer to it. `bucket` is its position in `buckets`.
    fn refer_to(&mut self, bucket: usize) {
        let slots = self.slots_of(&self.buckets[bucket]);
        self.directory[slots].fill(u32::try_from(bucket).expect("there are fewer buckets than hashes"));
    }

    /// The first slot of each bucket that follows the bucket of `slot`, in order.
    fn next_slots(&self, slot: usize) -> impl Iterator<Item = usize> {
        let next = |slot: &usize| {
            let end = self.slots_of(self.bucket_at(*slot)).end;
            (end < self.directory.len()).then_some(end)
        };
        std::iter::successors(next(&slot), next)
    }

    /// Splits all buckets that are too large. Necessary after a snapshot was loaded: its keys are in order,
    /// so one bucket gets many of them before there are enough keys for a larger directory.
    pub(super) fn split_large_buckets(&mut self) {
        let mut bucket = 0;
        while bucket < self.buckets.len() {
            while self.buckets[bucket].is_too_large() && self.split(bucket) {}
            bucket += 1;
        }
    }

    /// Moves half of a bucket's hash range to a new bucket. Returns `false` if this needs a larger directory,
    /// and the directory cannot grow.
    fn split(&mut self, bucket: usize) -> bool {
        if self.buckets[bucket].bits() == self.bits && !self.double_directory() {
            return false;
        }
        let upper = self.buckets[bucket].split_off();
        self.buckets.push(upper);
        self.refer_to(self.buckets.len() - 1);
        true
    }

    /// Doubles the directory, unless it is large enough for the number of keys. Returns whether it has grown.
    fn double_directory(&mut self) -> bool {
        let slots = self.directory.len() * 2;
        // With 31 bits, a bucket has a range of two hashes, which cannot be split further.
        let can_grow = self.bits < 31 && slots <= SLOTS_MIN.max(self.len / 2);
        if can_grow {
            self.directory = self.directory.iter().flat_map(|bucket| [*bucket, *bucket]).collect();
            self.bits += 1;
        }
        can_grow
    }
}

/// Compares the entries. Their distribution over buckets depends on the order of insertion.
impl PartialEq for Table {
    fn eq(&self, other: &Table) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl Eq for Table {}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use quorate_base::prng::Prng;

    use super::super::bytes::Bytes;
    use super::super::entry::Revision;
    use super::*;

    fn entry(number: u64) -> Entry {
        Entry::new(&Key::from("any"), Bytes::default().into(), None, Revision(number))
    }

    fn put(table: &mut Table, key: &Key, number: u64) {
        table.update(key.clone(), |_, found| match found {
            None => Some(entry(number)),
            Some(found) => {
                *found = entry(number);
                None
            }
        });
    }

    /// Checks that the table has the same entries as `naive`, also in iterations that start at `from`, and
    /// that the directory refers to the right buckets.
    fn assert_equal(table: &Table, naive: &BTreeMap<Key, Entry>, from: &Key) {
        assert_eq!(table.len(), naive.len());
        assert!(table.iter().eq(naive.iter()));
        assert!(table.range(Bound::Included(from)).eq(naive.range(from..)));
        assert!(table.scan(Bound::Included(from)).eq(naive.range(from..)));
        assert!(table.scan(Bound::Unbounded).eq(naive.iter()));
        assert_eq!(table.directory.len(), 1 << table.bits);
        for (slot, bucket) in table.directory.iter().enumerate() {
            let found = &table.buckets[*bucket as usize];
            let slots = table.slots_of(found);
            assert!(slots.contains(&slot));
            assert!(table.directory[slots.clone()].iter().all(|other| other == bucket));
            let mut keys = found.range(Bound::Unbounded).map(|(key, _)| key);
            assert!(keys.all(|key| slots.contains(&table.slot_of(key.hash()))));
        }
    }

    #[test]
    fn the_table_behaves_like_a_btree_map() {
        for seed in 0..8 {
            let (mut table, mut naive, mut prng) = (Table::default(), BTreeMap::new(), Prng::new(seed));
            for step in 0..6_000 {
                let key = Key::from(&*format!("key:{}", prng.below(3_000)));
                if prng.below(3) == 0 {
                    assert_eq!(table.remove_entry(&key), naive.remove_entry(&key));
                } else {
                    put(&mut table, &key, step);
                    naive.insert(key.clone(), entry(step));
                }
                assert_eq!(table.get(&key), naive.get(&key));
                if step % 500 == 0 {
                    assert_equal(&table, &naive, &key);
                }
            }
            assert!(table.buckets.len() > 100, "the table has grown");
        }
    }

    #[test]
    fn the_table_shrinks_when_keys_are_deleted() {
        let keys: Vec<Key> = (0..20_000).map(|number| Key::from(&*number.to_string())).collect();
        let (mut table, mut naive) = (Table::default(), BTreeMap::new());
        for (number, key) in (0..).zip(&keys) {
            put(&mut table, key, number);
            naive.insert(key.clone(), entry(number));
        }
        let mut sizes = BTreeSet::new();
        for (deleted, key) in (1..).zip(&keys[6..]) {
            assert_eq!(table.remove_entry(key), naive.remove_entry(key));
            sizes.insert(table.directory.len());
            if deleted % 1_999 == 0 || naive.len() < 20 {
                assert_equal(&table, &naive, key);
                let (buckets, slots) = (table.buckets.len(), table.directory.len());
                assert!(buckets <= 16.max(naive.len()), "{buckets} buckets for {} keys", naive.len());
                assert!(slots <= SLOTS_MIN.max(naive.len() * SLOTS_PER_KEY_MAX), "{slots}");
                assert!(table.buckets.capacity() <= 4 * buckets, "memory is returned");
            }
        }
        assert_eq!((table.len(), sizes.len(), table.directory.len()), (6, 10, SLOTS_MIN));
    }

    #[test]
    fn similar_hashes_do_not_keep_the_directory_large() {
        let names = (0..).map(|number| Key::from(&*number.to_string()));
        // Keys whose hashes start with the same twelve bits, and all others.
        let (alike, others): (Vec<Key>, Vec<Key>) =
            names.take(100_000).partition(|key| key.hash() >> 20 == 7);
        let (mut table, mut naive) = (Table::default(), BTreeMap::new());
        for (number, key) in (0..).zip(others.iter().chain(&alike)) {
            put(&mut table, key, number);
            naive.insert(key.clone(), entry(number));
        }
        for key in &others {
            assert_eq!(table.remove_entry(key), naive.remove_entry(key));
        }
        assert_equal(&table, &naive, &alike[3]);
        assert!(alike.len() > 10 && table.directory.len() <= alike.len() * SLOTS_PER_KEY_MAX);
    }

    #[test]
    fn keys_inserted_in_order_are_distributed_at_the_end() {
        let mut keys: Vec<Key> = (0..5_000).map(|number| Key::from(&*number.to_string())).collect();
        keys.sort_unstable();
        let mut table = Table::default();
        keys.iter().for_each(|key| put(&mut table, key, 1));
        table.split_large_buckets();
        assert!(table.iter().map(|(key, _)| key).eq(&keys));
        let large = table.buckets.iter().filter(|bucket| bucket.is_too_large()).count();
        assert!(large * 20 < table.buckets.len(), "{large} of {}", table.buckets.len());
    }

    #[test]
    fn similar_hashes_create_a_tree_and_a_small_directory() {
        // Keys whose hashes start with the same twelve bits.
        let names = (0..).map(|number| Key::from(&*number.to_string()));
        let alike: Vec<Key> = names.filter(|key| key.hash() >> 20 == 7).take(400).collect();
        let (mut table, mut naive) = (Table::default(), BTreeMap::new());
        for (number, key) in (0..).zip(&alike) {
            put(&mut table, key, number);
            naive.insert(key.clone(), entry(number));
        }
        assert!(table.directory.len() <= 256, "{} slots", table.directory.len());
        assert_equal(&table, &naive, &alike[9]);
        for key in alike.iter().step_by(2) {
            assert_eq!(table.remove_entry(key), naive.remove_entry(key));
            assert_eq!(table.get(key), None);
        }
        put(&mut table, &alike[1], 7);
        naive.insert(alike[1].clone(), entry(7));
        assert_equal(&table, &naive, &alike[9]);
    }

    #[test]
    fn entries_between_two_keys_can_be_freed() {
        let mut table = Table::default();
        for number in 0..1_000 {
            put(&mut table, &Key::from(&*number.to_string()), number);
        }
        let keys: Vec<Key> = table.iter().map(|(key, _)| key.clone()).collect();
        table.free(Bound::Included(&keys[300]), &keys[700]);
        assert!((600..640).contains(&table.len()) && table.iter().count() == table.len(), "{}", table.len());
        assert!(table.range(Bound::Included(&keys[700])).map(|(key, _)| key).eq(&keys[700..]));
        // Earlier buckets are not visited, so freeing a table in steps takes linear time.
        assert!(table.iter().map(|(key, _)| key).take(280).eq(&keys[..280]));
        table.free(Bound::Unbounded, &keys[700]);
        assert!((300..320).contains(&table.len()), "{}", table.len());
    }
}
