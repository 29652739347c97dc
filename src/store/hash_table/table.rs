//! An ordered hash table that needs about two memory accesses per lookup.
//!
//! Keys are sorted by hash (see `key`), and hashes are uniformly distributed. The first bits of a hash select
//! a cell of the directory, which refers to a bucket of a few keys. This is extendible hashing, but with the
//! *first* bits, so the buckets are in key order and ordered iteration is simple. A search tree would wait
//! for memory on every level. Here a lookup waits twice: for the bucket, which has all
//! hashes, and for the entry (see `slots`).
//!
//! When a bucket is full, it is split (see `bucket`). If the directory is too small for that, its size
//! doubles, which copies four bytes per cell. Entries are never moved to a new table, so no single operation
//! is slow. A client can create many keys with the same hash. They end up in one bucket, which becomes a
//! tree. The directory does not grow for them, because its size is limited to half the number of keys.
//!
//! When keys are deleted, small buckets are merged and the directory shrinks, so an iteration does not visit
//! many empty buckets. The order of the keys does not depend on the buckets. So SCAN and snapshots, which
//! iterate in steps, can continue after such a change.

use std::ops::{Bound, Range};

use quorate_wire::resp::hash_slot::hash_slot;

use super::bucket::Bucket;
use super::buckets::Buckets;
use super::slots::{Slot, Slots};
use crate::keys::entry::{Entry, EntryRef};
use crate::keys::hash_slot_counts::HashSlotCounts;
use crate::keys::key::{Key, KeyRef};
use crate::object::Removed;

/// An ordered map from keys to entries.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    /// The position in `buckets` of the bucket for each value of the first `bits` bits of a hash. Cells of
    /// the same bucket are adjacent.
    directory: Vec<u32>,
    /// The number of bits that select a cell.
    bits: u32,
    buckets: Buckets,
    /// The positions of the buckets that may have become trees before the directory has last grown.
    unchecked: Range<usize>,
    pub(crate) slots: Slots,
    /// The number of keys.
    len: usize,
    /// `None` unless these are the keys of a shard.
    hash_slots: Option<HashSlotCounts>,
}

/// The number of cells to prefetch together. Their entries fit into the L1 cache.
const PREFETCH_CELLS: usize = 32;

/// The directory can always grow to this number of cells, even if there are few keys.
const CELLS_MIN: usize = 16;

/// The directory shrinks when it has more cells than this for each key. It only grows to half a cell for each
/// key, so it does not grow again soon.
const CELLS_PER_KEY_MAX: usize = 4;

impl Default for Table {
    fn default() -> Table {
        Table {
            directory: vec![0],
            bits: 0,
            buckets: Buckets::default(),
            unchecked: 0..0,
            slots: Slots::default(),
            len: 0,
            hash_slots: None,
        }
    }
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The slot of a key. It is valid until the table changes.
    #[inline]
    pub(crate) fn find(&self, key: &Key) -> Option<Slot> {
        self.buckets[self.bucket_of(key.hash())].get(key, &self.slots)
    }

    /// The entry in a slot.
    #[inline]
    pub(crate) fn at(&self, slot: Slot) -> EntryRef<'_> {
        self.slots.get(slot).1
    }

    #[inline]
    pub(crate) fn get(&self, key: &Key) -> Option<EntryRef<'_>> {
        self.find(key).map(|slot| self.at(slot))
    }

    /// Takes a step in counting the keys of each hash slot, or drops the counts. Returns whether more remain.
    pub(crate) fn count_hash_slots(&mut self, is_wanted: bool) -> bool {
        let counts = self.hash_slots.take();
        if !is_wanted {
            return false;
        }
        let mut counts = counts.unwrap_or_else(HashSlotCounts::new);
        let has_more = counts.step(|from| self.scan(from).map(|(key, _)| key));
        self.hash_slots = Some(counts);
        has_more
    }

    /// The number of keys in a hash slot. Visits those that [`Table::count_hash_slots`] has not counted.
    pub(crate) fn len_of_hash_slot(&self, slot: u16) -> usize {
        let counts = self.hash_slots.as_ref();
        let (counted, rest) = counts.map_or((0, Some(Key::first_of(0))), |it| (it.get(slot), it.uncounted()));
        let rest = rest.iter().flat_map(|first| self.scan(Bound::Included(first)));
        counted + rest.filter(|(key, _)| hash_slot(key.as_bytes()) == slot).count()
    }

    /// Whether several keys have this hash.
    pub(crate) fn is_shared(&self, hash: u32) -> bool {
        self.buckets[self.bucket_of(hash)].is_shared(hash)
    }

    /// The entries of the keys with this hash.
    pub(crate) fn with_hash(&self, hash: u32) -> impl Iterator<Item = (KeyRef<'_>, EntryRef<'_>)> {
        let found =
            self.buckets[self.bucket_of(hash)].range(Bound::Included(&Key::first_of(hash)), &self.slots);
        found.take_while(move |(other, _)| *other == hash).map(|found| self.read(found))
    }

    fn read(&self, (hash, slot): (u32, Slot)) -> (KeyRef<'_>, EntryRef<'_>) {
        let (key, entry) = self.slots.get(slot);
        (KeyRef::new(hash, key), entry)
    }

    /// Loads the entries of keys with these hashes into the CPU caches. Reads all buckets first and then all
    /// entries, so that the CPU waits for many memory accesses at the same time. `black_box` keeps the
    /// compiler from removing the reads.
    pub(crate) fn prefetch(&self, hashes: &[u32]) {
        let buckets = hashes.iter().map(|hash| (*hash, self.bucket_at(self.cell_of(*hash))));
        std::hint::black_box(buckets.clone().fold(0, |sum, (_, bucket)| sum ^ bucket.prefetch()));
        let slots = buckets.filter_map(|(hash, bucket)| bucket.likely_slot(hash));
        std::hint::black_box(slots.fold(0, |sum, slot| sum ^ self.slots.prefetch(slot)));
    }

    /// The entries of keys that must be stored. It waits for the memory of all at once, like
    /// [`Table::prefetch`], and compares only keys whose hashes are shared.
    pub(crate) fn get_stored(&self, keys: &[&[u8]]) -> impl Iterator<Item = Option<EntryRef<'_>>> + use<'_> {
        let hashes: Vec<u32> = keys.iter().map(|key| Key::hash_of(key)).collect();
        let bucket = |hash: u32| self.bucket_at(self.cell_of(hash));
        std::hint::black_box(hashes.iter().fold(0, |sum, hash| sum ^ bucket(*hash).prefetch()));

        let find = |(key, hash)| bucket(hash).only_slot(hash).or_else(|| self.find(&Key::new(key)));
        let slots: Vec<Option<Slot>> = keys.iter().copied().zip(hashes).map(find).collect();
        std::hint::black_box(slots.iter().flatten().fold(0, |sum, slot| sum ^ self.slots.prefetch(*slot)));
        slots.into_iter().map(|slot| Some(self.at(slot?)))
    }

    /// Calls `change` with the entry of a key, which has this slot.
    #[inline]
    pub(crate) fn change<R>(&mut self, key: &Key, slot: Slot, change: impl FnOnce(&mut Entry) -> R) -> R {
        let (mut unpacked, is_whole) = (None, slot.is_whole());
        let entry = match self.slots.get_mut(slot) {
            Some(whole) => whole,
            None => unpacked.insert(self.at(slot).to_entry(key.view())),
        };
        let result = change(entry);
        // A whole entry stays where it is, unless it has become small.
        let is_small = is_whole && entry.to_record(key).is_some();
        if let Some(entry) = unpacked.or_else(|| is_small.then(|| self.slots.take(key.view(), slot))) {
            self.replace(key, slot, entry);
        }
        result
    }

    /// Replaces the entry of a key, which has this slot.
    #[inline]
    pub(crate) fn replace(&mut self, key: &Key, slot: Slot, entry: Entry) {
        if let Some(entry) = self.slots.overwrite(slot, key, entry) {
            let (bucket, new) = (self.bucket_of(key.hash()), self.slots.add(key, entry));
            self.buckets[bucket].relocate(key.view(), slot, new);
            self.release(slot);
        }
    }

    /// Adds an entry whose key does not exist. Splits the bucket first if it is full. A full bucket that
    /// cannot be split becomes a tree.
    pub(crate) fn insert(&mut self, key: &Key, entry: Entry) {
        let (mut bucket, slot) = (self.bucket_of(key.hash()), self.slots.add(key, entry));
        while self.buckets[bucket].is_full() && self.split(bucket) {
            bucket = self.bucket_of(key.hash());
        }
        self.buckets[bucket].insert(key.view(), slot, &self.slots);
        self.len += 1;
        self.hash_slots.iter_mut().for_each(|counts| counts.update(key, 1));
        if !self.unchecked.is_empty() {
            self.check_next_bucket();
        }
    }

    /// Removes a key. Merges its bucket with the sibling if both are small now, and halves the directory if
    /// it is too large.
    pub(crate) fn remove(&mut self, key: &Key) -> Option<Entry> {
        let (bucket, slot) = (self.bucket_of(key.hash()), self.find(key)?);
        let entry = self.slots.take(key.view(), slot);
        self.buckets[bucket].remove(key, slot);
        self.release(slot);
        self.len -= 1;
        self.hash_slots.iter_mut().for_each(|counts| counts.update(key, -1));
        if self.buckets[bucket].is_small() {
            self.shrink(key.hash());
        }
        if self.directory.len() > CELLS_MIN.max(self.len * CELLS_PER_KEY_MAX) {
            self.halve_directory();
        }
        Some(entry)
    }

    /// Frees a slot that no bucket has any more.
    fn release(&mut self, slot: Slot) {
        if let Some((from, to)) = self.slots.remove(slot) {
            let moved = self.slots.get(to).0;
            let moved = KeyRef::new(Key::hash_of(moved), moved);
            let bucket = self.bucket_of(moved.hash());
            self.buckets[bucket].relocate(moved, from, to);
        }
    }

    /// Merges the bucket of a hash with its sibling, repeatedly, if both are small.
    fn shrink(&mut self, hash: u32) {
        loop {
            let bucket = self.directory[self.cell_of(hash)] as usize;
            let sibling = self.directory[self.cell_of(self.buckets[bucket].sibling_hash())] as usize;
            let [one, other] = [bucket, sibling].map(|position| &self.buckets[position]);
            // If the numbers of bits differ, the sibling was split again. Its halves must be merged first.
            if bucket == sibling || one.bits() != other.bits() || !one.is_small() || !other.is_small() {
                break;
            }
            self.merge(bucket, sibling);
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
        self.buckets[kept].merge(sibling, &self.slots);
        self.refer_to(kept);
    }

    /// Halves the directory: each pair of cells becomes one cell. If the two cells refer to different
    /// buckets, these are merged, even if they are not small. There are few such pairs, because most buckets
    /// were merged when they became small.
    fn halve_directory(&mut self) {
        for cell in (0..self.directory.len()).step_by(2) {
            let [one, other] = [cell, cell + 1].map(|cell| self.directory[cell] as usize);
            if one != other {
                self.merge(one, other);
            }
        }
        self.directory = self.directory.iter().step_by(2).copied().collect();
        self.bits -= 1;
    }

    /// For a deleted table: frees up to `count` buckets, and about as many entries as they have. Adds the
    /// elements of large collections to `elements`. Returns whether all of them are free.
    pub(crate) fn free_some(&mut self, count: usize, elements: &mut Removed) -> bool {
        std::iter::from_fn(|| self.buckets.pop()).take(count).for_each(drop);
        self.slots.free(count, elements) && self.buckets.len() == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (KeyRef<'_>, EntryRef<'_>)> {
        self.range(Bound::Unbounded)
    }

    /// Iterates over the entries from a key on.
    pub(crate) fn range<'a>(
        &'a self,
        from: Bound<&Key>,
    ) -> impl Iterator<Item = (KeyRef<'a>, EntryRef<'a>)> + use<'a> {
        let cell = self.cell_from(from);
        let rest =
            self.next_cells(cell).flat_map(|cell| self.bucket_at(cell).range(Bound::Unbounded, &self.slots));
        self.bucket_at(cell).range(from, &self.slots).chain(rest).map(|found| self.read(found))
    }

    /// Like `range`, but faster for many entries, because it prefetches several buckets at a time.
    pub(crate) fn scan<'a>(
        &'a self,
        from: Bound<&Key>,
    ) -> impl Iterator<Item = (KeyRef<'a>, EntryRef<'a>)> + use<'a> {
        let cell = self.cell_from(from);
        let mut prefetched_to = cell;
        let rest = self.next_cells(cell).flat_map(move |cell| {
            if cell >= prefetched_to {
                prefetched_to = self.prefetch_cells(cell);
            }
            self.bucket_at(cell).range(Bound::Unbounded, &self.slots)
        });
        self.bucket_at(cell).range(from, &self.slots).chain(rest).map(|found| self.read(found))
    }

    /// Prefetches the buckets and entries of some cells. Returns the first cell after them.
    fn prefetch_cells(&self, cell: usize) -> usize {
        let end = self.directory.len().min(cell + PREFETCH_CELLS);
        let buckets = self.directory[cell..end].iter().map(|bucket| &self.buckets[*bucket as usize]);
        std::hint::black_box(buckets.fold(0, |sum, bucket| sum ^ bucket.prefetch()));
        // Adjacent cells can have the same bucket.
        let different =
            self.directory[cell..end].chunk_by(u32::eq).map(|cells| &self.buckets[cells[0] as usize]);
        let slots = different.flat_map(Bucket::listed_slots);
        std::hint::black_box(slots.fold(0, |sum, slot| sum ^ self.slots.prefetch(*slot)));
        end
    }

    /// Frees the entries from `from` on that precede `to`. Used for a deleted table that only a snapshot in
    /// progress still reads, when the snapshot contains these entries.
    pub(crate) fn free(&mut self, from: Bound<&Key>, to: &Key) {
        let keys = self.range(from).map(|(key, _)| key).take_while(|key| *key < to.view());
        for key in keys.map(KeyRef::to_key).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    /// The cell of the directory for a hash.
    fn cell_of(&self, hash: u32) -> usize {
        // Shifts a 64-bit number, because a 32-bit number cannot be shifted by 32 bits. This is necessary if
        // `bits` is 0.
        usize::try_from(u64::from(hash) >> (32 - self.bits)).expect("the cell is in the directory")
    }

    /// The cell at which an iteration from this key on begins.
    fn cell_from(&self, from: Bound<&Key>) -> usize {
        match from {
            Bound::Unbounded => 0,
            Bound::Included(key) | Bound::Excluded(key) => self.cell_of(key.hash()),
        }
    }

    /// The bucket to which a cell of the directory refers.
    fn bucket_at(&self, cell: usize) -> &Bucket {
        &self.buckets[self.directory[cell] as usize]
    }

    /// The position in `buckets` of the bucket for a hash.
    #[inline]
    fn bucket_of(&self, hash: u32) -> usize {
        self.directory[self.cell_of(hash)] as usize
    }

    /// The cells that refer to a bucket.
    fn cells_of(&self, bucket: &Bucket) -> std::ops::Range<usize> {
        let first = self.cell_of(bucket.first_hash());
        first..first + (1 << (self.bits - bucket.bits()))
    }

    /// Makes all cells of a bucket refer to it. `bucket` is its position in `buckets`.
    fn refer_to(&mut self, bucket: usize) {
        let cells = self.cells_of(&self.buckets[bucket]);
        self.directory[cells].fill(u32::try_from(bucket).expect("there are fewer buckets than hashes"));
    }

    /// The first cell of each bucket that follows the bucket of `cell`, in order.
    fn next_cells(&self, cell: usize) -> impl Iterator<Item = usize> {
        let next = |cell: &usize| {
            let end = self.cells_of(self.bucket_at(*cell)).end;
            (end < self.directory.len()).then_some(end)
        };
        std::iter::successors(next(&cell), next)
    }

    /// Splits the next unchecked bucket once if it is too large. Snapshots and other shards deliver keys in
    /// order, so one bucket gets many of them before there are enough keys for a larger directory.
    fn check_next_bucket(&mut self) {
        let bucket = self.unchecked.start;
        if bucket < self.buckets.len() && self.buckets[bucket].is_too_large() && self.split(bucket) {
            self.unchecked.end = self.buckets.len();
        } else {
            self.unchecked.start += 1;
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
        let cells = self.directory.len() * 2;
        // With 31 bits, a bucket has a range of two hashes, which cannot be split further.
        let can_grow = self.bits < 31 && cells <= CELLS_MIN.max(self.len / 2);
        if can_grow {
            self.directory = self.directory.iter().flat_map(|bucket| [*bucket, *bucket]).collect();
            self.bits += 1;
            self.unchecked = 0..self.buckets.len();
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

    use super::*;
    use crate::keys::entry::Revision;

    /// Entries of several sizes, of which some are stored whole.
    fn entry(number: u64) -> Entry {
        let value = vec![7; [0, 0, 20, 100, 300][usize::try_from(number % 5).unwrap()]];
        Entry::new(&Key::from("any"), value.into(), None, Revision(number))
    }

    fn put(table: &mut Table, key: &Key, number: u64) {
        match table.find(key) {
            None => table.insert(key, entry(number)),
            Some(slot) if number.is_multiple_of(2) => table.replace(key, slot, entry(number)),
            Some(slot) => table.change(key, slot, |found| *found = entry(number)),
        }
    }

    fn view<'a>((key, entry): (&'a Key, &'a Entry)) -> (KeyRef<'a>, EntryRef<'a>) {
        (key.view(), entry.view())
    }

    #[test]
    fn the_keys_of_hash_slots_are_counted_while_they_change() {
        let (mut table, mut prng) = (Table::default(), Prng::new(1));
        let key = |number: u64| Key::from(&*format!("{{{}}}{number}", number % 3));
        (0..9_000).for_each(|number| put(&mut table, &key(number), number));
        for is_wanted in [false, true, true, true, false, true] {
            table.count_hash_slots(is_wanted);
            table.count_hash_slots(is_wanted);
            for number in 0..500 {
                table.remove(&key(prng.below(12_000)));
                put(&mut table, &key(prng.below(12_000)), number);
            }
            let counts = [b"0", b"1", b"2"].map(|tag| table.len_of_hash_slot(hash_slot(tag)));
            assert_eq!(counts.iter().sum::<usize>(), table.len());
        }
    }

    /// Checks that the table has the same entries as `naive`, also in iterations that start at `from`, and
    /// that the directory refers to the right buckets.
    fn assert_equal(table: &Table, naive: &BTreeMap<Key, Entry>, from: &Key) {
        assert_eq!(table.len(), naive.len());
        assert!(table.iter().eq(naive.iter().map(view)));
        assert!(table.range(Bound::Included(from)).eq(naive.range(from..).map(view)));
        assert!(table.scan(Bound::Included(from)).eq(naive.range(from..).map(view)));
        assert!(table.scan(Bound::Unbounded).eq(naive.iter().map(view)));
        assert_eq!(table.directory.len(), 1 << table.bits);
        for (cell, bucket) in table.directory.iter().enumerate() {
            let found = &table.buckets[*bucket as usize];
            let cells = table.cells_of(found);
            assert!(cells.contains(&cell));
            assert!(table.directory[cells.clone()].iter().all(|other| other == bucket));
            let mut keys = found.range(Bound::Unbounded, &table.slots);
            assert!(keys.all(|(hash, _)| cells.contains(&table.cell_of(hash))));
        }
    }

    #[test]
    fn the_table_behaves_like_a_btree_map() {
        for seed in 0..8 {
            let (mut table, mut naive, mut prng) = (Table::default(), BTreeMap::new(), Prng::new(seed));
            for step in 0..6_000 {
                let key = Key::from(&*format!("key:{}", prng.below(3_000)));
                if prng.below(3) == 0 {
                    assert_eq!(table.remove(&key), naive.remove(&key));
                } else {
                    put(&mut table, &key, step);
                    naive.insert(key.clone(), entry(step));
                }
                assert_eq!(table.get(&key), naive.get(&key).map(Entry::view));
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
            assert_eq!(table.remove(key), naive.remove(key));
            sizes.insert(table.directory.len());
            if deleted % 1_999 == 0 || naive.len() < 20 {
                assert_equal(&table, &naive, key);
                let (buckets, cells) = (table.buckets.len(), table.directory.len());
                assert!(buckets <= 16.max(naive.len()), "{buckets} buckets for {} keys", naive.len());
                assert!(cells <= CELLS_MIN.max(naive.len() * CELLS_PER_KEY_MAX), "{cells}");
            }
        }
        assert_eq!((table.len(), sizes.len(), table.directory.len()), (6, 9, CELLS_MIN));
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
            assert_eq!(table.remove(key), naive.remove(key));
        }
        assert_equal(&table, &naive, &alike[3]);
        assert!(alike.len() > 10 && table.directory.len() <= alike.len() * CELLS_PER_KEY_MAX);
    }

    #[test]
    fn keys_inserted_in_order_are_distributed() {
        let mut keys: Vec<Key> = (0..5_000).map(|number| Key::from(&*number.to_string())).collect();
        keys.sort_unstable();
        let mut table = Table::default();
        keys.iter().for_each(|key| put(&mut table, key, 1));
        assert!(table.iter().map(|(key, _)| key.to_key()).eq(keys));
        let large = (0..table.buckets.len()).filter(|at| table.buckets[*at].is_too_large()).count();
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
        assert!(table.directory.len() <= 256, "{} cells", table.directory.len());
        assert_equal(&table, &naive, &alike[9]);
        for key in alike.iter().step_by(2) {
            assert_eq!(table.remove(key), naive.remove(key));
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
        let keys: Vec<Key> = table.iter().map(|(key, _)| key.to_key()).collect();
        table.free(Bound::Included(&keys[300]), &keys[700]);
        let kept = keys[..300].iter().chain(&keys[700..]).map(Key::view);
        assert!(table.len() == 600 && table.iter().map(|(key, _)| key).eq(kept));
    }
}
