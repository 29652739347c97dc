//! A bucket of the hash table: a few entries whose hashes start with the same bits, in order.
//!
//! The hashes are in one 64-byte cache line. The number of smaller hashes gives the position of the entry.
//! This search has no unpredictable branches, so lookups in several buckets can wait for memory at the same
//! time.
//!
//! A bucket is a sorted list of up to nine entries. If there are more, because their hashes are too similar
//! for a split, it becomes a tree.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::entry::Entry;
use super::key::Key;

/// Maximum number of entries in a list. Their hashes and the other fields of a bucket fill a cache line of 64
/// bytes.
const KEYS_MAX: usize = 9;

/// Siblings are the two halves of a bucket that was split. They are merged if each has at most this many
/// entries. The result is only half full, so it is not split again soon.
const SMALL: usize = 2;

/// The hash of unused positions. It is the highest value, so they are last.
const UNUSED: u32 = u32::MAX;

/// Entries sorted by key.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(super) struct Bucket {
    /// The middle of the range of hashes that belong to this bucket. The length of the range is a power of
    /// two: twice the lowest bit that is set here.
    middle: u32,
    /// The hashes of the entries in a list, sorted. Not used for a tree.
    hashes: [u32; KEYS_MAX],
    entries: Entries,
}

const _: () = assert!(size_of::<Bucket>() == 64, "one cache line");

#[derive(Clone, Debug)]
enum Entries {
    List(Vec<(Key, Entry)>),
    #[expect(clippy::box_collection, reason = "a tree is larger than a list, and the cache line is full")]
    Tree(Box<BTreeMap<Key, Entry>>),
}

/// An empty bucket for all hashes.
impl Default for Bucket {
    fn default() -> Bucket {
        Bucket::new(1 << 31)
    }
}

impl Bucket {
    /// An empty bucket for the range of hashes with this middle.
    fn new(middle: u32) -> Bucket {
        Bucket { middle, hashes: [UNUSED; KEYS_MAX], entries: Entries::List(Vec::new()) }
    }

    /// The number of leading bits that all hashes in this bucket share.
    pub(super) fn bits(&self) -> u32 {
        31 - self.middle.trailing_zeros()
    }

    /// The lowest hash that belongs to this bucket.
    pub(super) fn first_hash(&self) -> u32 {
        self.middle - self.half()
    }

    /// Half the length of the range of hashes.
    fn half(&self) -> u32 {
        1 << self.middle.trailing_zeros()
    }

    /// A hash in the range of the sibling. The bucket for all hashes has no sibling; this returns one of its
    /// own hashes.
    pub(super) fn sibling_hash(&self) -> u32 {
        self.middle ^ (self.half() << 1)
    }

    pub(super) fn len(&self) -> usize {
        match &self.entries {
            Entries::List(list) => list.len(),
            Entries::Tree(tree) => tree.len(),
        }
    }

    /// Whether the bucket must be split before another entry is added.
    pub(super) fn is_full(&self) -> bool {
        self.len() >= KEYS_MAX
    }

    /// Whether the bucket should be merged with its sibling if that is small, too.
    pub(super) fn is_small(&self) -> bool {
        self.len() <= SMALL
    }

    /// Whether the bucket has too many entries for a list, and should be split if possible.
    pub(super) fn is_too_large(&self) -> bool {
        self.len() > KEYS_MAX
    }

    /// The number of entries with a lower hash.
    fn count_below(&self, hash: u32) -> usize {
        // The compiler would not unroll a loop. Without one, more lookups wait for memory at the same time.
        let below = |at: usize| usize::from(self.hashes[at] < hash);
        const { assert!(KEYS_MAX == 9) };
        below(0) + below(1) + below(2) + below(3) + below(4) + below(5) + below(6) + below(7) + below(8)
    }

    /// Reads the memory that `get` would read for a key with this hash, to load it into the CPU caches.
    /// Returns a value that depends on it, so that the compiler cannot remove the reads. Does nothing for a
    /// tree, because trees are rare.
    pub(super) fn prefetch(&self, hash: u32) -> u64 {
        match &self.entries {
            Entries::List(list) => list.get(self.count_below(hash)).map_or(0, |(other, entry)| {
                u64::from(other.hash()) ^ entry.revision().0 ^ entry.expires_at().map_or(0, |at| at.0)
            }),
            Entries::Tree(_) => 0,
        }
    }

    /// Like `prefetch`, for all entries.
    pub(super) fn prefetch_all(&self) -> u64 {
        match &self.entries {
            Entries::List(list) => list.iter().fold(0, |sum, (_, entry)| sum ^ entry.revision().0),
            Entries::Tree(_) => 0,
        }
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Entry> {
        match &self.entries {
            Entries::List(list) => find(list, self.count_below(key.hash()), key).ok().map(|at| &list[at].1),
            Entries::Tree(tree) => tree.get(key),
        }
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut Entry> {
        let below = self.count_below(key.hash());
        match &mut self.entries {
            Entries::List(list) => find(list, below, key).ok().map(|at| &mut list[at].1),
            Entries::Tree(tree) => tree.get_mut(key),
        }
    }

    /// Adds an entry whose key does not exist.
    pub(super) fn insert(&mut self, key: Key, entry: Entry) {
        if self.is_full() {
            self.convert_to_tree();
        }
        let below = self.count_below(key.hash());
        match &mut self.entries {
            Entries::List(list) => {
                let at = find(list, below, &key).expect_err("the key does not exist");
                if list.len() == list.capacity() {
                    // A larger step would save 5 % of the CPU time of adding keys, but small keys would need
                    // 11 % more memory.
                    list.reserve_exact(1);
                }
                self.hashes.copy_within(at..KEYS_MAX - 1, at + 1);
                self.hashes[at] = key.hash();
                list.insert(at, (key, entry));
            }
            Entries::Tree(tree) => drop(tree.insert(key, entry)),
        }
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<(Key, Entry)> {
        let below = self.count_below(key.hash());
        match &mut self.entries {
            Entries::List(list) => {
                let at = find(list, below, key).ok()?;
                self.hashes.copy_within(at + 1.., at);
                self.hashes[KEYS_MAX - 1] = UNUSED;
                let removed = list.remove(at);
                if list.is_empty() {
                    *list = Vec::new();
                }
                Some(removed)
            }
            Entries::Tree(tree) => tree.remove_entry(key),
        }
    }

    /// Drops all entries. The bucket keeps its range of hashes.
    pub(super) fn clear(&mut self) {
        *self = Bucket::new(self.middle);
    }

    /// Iterates over the entries from a key on.
    pub(super) fn range<'a>(
        &'a self,
        from: Bound<&Key>,
    ) -> impl Iterator<Item = (&'a Key, &'a Entry)> + use<'a> {
        let (list, tree) = match &self.entries {
            Entries::List(list) => (&list[list.partition_point(|(key, _)| is_before(key, from))..], None),
            Entries::Tree(tree) => (&[][..], Some(tree.range((from, Bound::Unbounded)))),
        };
        list.iter().map(|(key, entry)| (key, entry)).chain(tree.into_iter().flatten())
    }

    /// Moves the upper half of the range, with its entries, to a new bucket.
    pub(super) fn split_off(&mut self) -> Bucket {
        let (boundary, quarter) = (self.middle, self.half() / 2);
        let (lower, upper) = match &mut self.entries {
            Entries::List(list) => {
                let upper = list.split_off(list.partition_point(|(key, _)| key.hash() < boundary));
                // Half of all buckets are created like this, so do not keep the capacity of a full one.
                list.shrink_to_fit();
                (Entries::List(std::mem::take(list)), Entries::List(upper))
            }
            Entries::Tree(tree) => {
                let upper = tree.split_off(&Key::first_of(boundary));
                (Entries::of(std::mem::take(tree)), Entries::of(upper))
            }
        };
        *self = Bucket::with_entries(boundary - quarter, lower);
        Bucket::with_entries(boundary + quarter, upper)
    }

    /// Adds the range and the entries of the sibling.
    pub(super) fn merge(&mut self, sibling: Bucket) {
        self.middle = self.middle.midpoint(sibling.middle);
        match sibling.entries {
            Entries::List(list) => list.into_iter().for_each(|(key, entry)| self.insert(key, entry)),
            Entries::Tree(tree) => tree.into_iter().for_each(|(key, entry)| self.insert(key, entry)),
        }
    }

    /// A bucket with these entries, for the range of hashes with this middle.
    fn with_entries(middle: u32, entries: Entries) -> Bucket {
        let mut bucket = Bucket { entries, ..Bucket::new(middle) };
        if let Entries::List(list) = &bucket.entries {
            for (hash, (key, _)) in bucket.hashes.iter_mut().zip(list) {
                *hash = key.hash();
            }
        }
        bucket
    }

    fn convert_to_tree(&mut self) {
        if let Entries::List(list) = &mut self.entries {
            let tree = std::mem::take(list).into_iter().collect();
            self.entries = Entries::Tree(Box::new(tree));
            self.hashes = [UNUSED; KEYS_MAX];
        }
    }
}

impl Entries {
    /// Uses a list if there are few entries.
    fn of(tree: BTreeMap<Key, Entry>) -> Entries {
        if tree.len() > KEYS_MAX {
            Entries::Tree(Box::new(tree))
        } else {
            Entries::List(tree.into_iter().collect())
        }
    }
}

/// Finds a key from position `from` on; all earlier keys are lower. Returns its position, or as an error the
/// position at which it can be inserted.
fn find(list: &[(Key, Entry)], from: usize, key: &Key) -> Result<usize, usize> {
    for (at, (other, _)) in list.iter().enumerate().skip(from) {
        if other == key {
            return Ok(at);
        }
        if other > key {
            return Err(at);
        }
    }
    Err(list.len())
}

/// Whether a key precedes the range that starts at `from`.
fn is_before(key: &Key, from: Bound<&Key>) -> bool {
    match from {
        Bound::Unbounded => false,
        Bound::Included(first) => key < first,
        Bound::Excluded(last) => key <= last,
    }
}
