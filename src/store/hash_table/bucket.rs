//! A bucket of the hash table: the slots of a few keys whose hashes start with the same bits, in order.
//!
//! The hashes are in one 64-byte cache line, and the slots in the next one. The number of smaller hashes
//! gives the position of the slot. This search has no unpredictable branches, so lookups in several buckets
//! can wait for memory at the same time.
//!
//! If a bucket has too many keys for that, because their hashes are too similar for a split, it uses a tree.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::slots::{Slot, Slots};
use crate::keys::key::{Key, KeyRef};

/// Maximum number of keys without a tree. They fill the two cache lines.
const KEYS_MAX: usize = 14;

/// Siblings are the two halves of a bucket that was split. They are merged if each has at most this many
/// keys. The result is less than half full, so it is not split again soon.
const SMALL: usize = 3;

/// The hash of unused positions. It is the highest value, so they are last.
const UNUSED: u32 = u32::MAX;

/// Slots sorted by key.
#[derive(Clone, Debug)]
#[repr(C, align(128))]
pub(crate) struct Bucket {
    /// The middle of the range of hashes that belong to this bucket. The length of the range is a power of
    /// two: twice the lowest bit that is set here.
    middle: u32,
    /// The number of positions that are used in `hashes` and `slots`. 0 if there is a tree.
    used: u8,
    hashes: [u32; KEYS_MAX],
    slots: [Slot; KEYS_MAX],
    #[expect(clippy::box_collection, reason = "the cache line has no room for a tree")]
    tree: Option<Box<BTreeMap<Key, Slot>>>,
}

const _: () = assert!(size_of::<Bucket>() == 128, "two cache lines");

/// An empty bucket for all hashes.
impl Default for Bucket {
    fn default() -> Bucket {
        Bucket::new(1 << 31)
    }
}

impl Bucket {
    /// An empty bucket for the range of hashes with this middle.
    fn new(middle: u32) -> Bucket {
        Bucket { middle, used: 0, hashes: [UNUSED; KEYS_MAX], slots: [Slot::default(); KEYS_MAX], tree: None }
    }

    /// The number of leading bits that all hashes in this bucket share.
    pub(crate) fn bits(&self) -> u32 {
        31 - self.middle.trailing_zeros()
    }

    /// The lowest hash that belongs to this bucket.
    pub(crate) fn first_hash(&self) -> u32 {
        self.middle - self.half()
    }

    /// Half the length of the range of hashes.
    fn half(&self) -> u32 {
        1 << self.middle.trailing_zeros()
    }

    /// A hash in the range of the sibling. The bucket for all hashes has no sibling; this returns one of its
    /// own hashes.
    pub(crate) fn sibling_hash(&self) -> u32 {
        self.middle ^ (self.half() << 1)
    }

    pub(crate) fn len(&self) -> usize {
        self.tree.as_ref().map_or(self.used.into(), |tree| tree.len())
    }

    /// Whether the bucket must be split before another key is added.
    pub(crate) fn is_full(&self) -> bool {
        self.len() >= KEYS_MAX
    }

    /// Whether the bucket should be merged with its sibling if that is small, too.
    pub(crate) fn is_small(&self) -> bool {
        self.len() <= SMALL
    }

    /// Whether the bucket needs a tree, and should be split if possible.
    pub(crate) fn is_too_large(&self) -> bool {
        self.len() > KEYS_MAX
    }

    /// The number of keys with a lower hash.
    #[inline]
    fn count_below(&self, hash: u32) -> usize {
        self.hashes.iter().map(|other| u32::from(*other < hash)).sum::<u32>() as usize
    }

    /// Reads both cache lines. Returns a value that depends on them, so that the compiler cannot remove the
    /// reads.
    #[inline]
    pub(crate) fn prefetch(&self) -> u32 {
        self.middle ^ u32::from(self.tree.is_some())
    }

    /// The slots that are not in a tree.
    pub(crate) fn listed_slots(&self) -> &[Slot] {
        &self.slots[..self.used.into()]
    }

    /// The slot that [`Bucket::get`] would read first for a key with this hash. `None` for a tree, because
    /// trees are rare.
    #[inline]
    pub(crate) fn likely_slot(&self, hash: u32) -> Option<Slot> {
        let at = self.count_below(hash);
        self.listed_slots().get(at).copied().filter(|_| self.hashes[at] == hash)
    }

    /// The slot of the only key with this hash. `None` if there are several, or if there is a tree.
    #[inline]
    pub(crate) fn only_slot(&self, hash: u32) -> Option<Slot> {
        let at = self.count_below(hash);
        let is_only = self.hashes.get(at) == Some(&hash) && self.hashes.get(at + 1) != Some(&hash);
        self.listed_slots().get(at).copied().filter(|_| is_only)
    }

    /// The position of a key that is not in a tree, or as an error the position at which it can be inserted.
    #[inline]
    fn position(&self, key: KeyRef<'_>, slots: &Slots) -> Result<usize, usize> {
        let mut at = self.count_below(key.hash());
        while at < self.used.into() && self.hashes[at] == key.hash() {
            match slots.get(self.slots[at]).0.cmp(key.as_bytes()) {
                std::cmp::Ordering::Less => at += 1,
                std::cmp::Ordering::Equal => return Ok(at),
                std::cmp::Ordering::Greater => break,
            }
        }
        Err(at)
    }

    #[inline]
    pub(crate) fn get(&self, key: &Key, slots: &Slots) -> Option<Slot> {
        match &self.tree {
            None => self.position(key.view(), slots).ok().map(|at| self.slots[at]),
            Some(tree) => tree.get(key).copied(),
        }
    }

    /// Whether several keys have this hash.
    pub(crate) fn is_shared(&self, hash: u32) -> bool {
        let second = match &self.tree {
            None => self.hashes[..self.used.into()].get(self.count_below(hash) + 1).copied(),
            Some(tree) => tree.range(Key::first_of(hash)..).nth(1).map(|(key, _)| key.hash()),
        };
        second == Some(hash)
    }

    /// Records that the entry of a key has moved from one slot to another.
    pub(crate) fn relocate(&mut self, key: KeyRef<'_>, from: Slot, to: Slot) {
        let slot = match &mut self.tree {
            None => self.slots[..self.used.into()].iter_mut().find(|slot| **slot == from),
            Some(tree) => tree.get_mut(&key.to_key()),
        };
        *slot.expect("the key is in this bucket") = to;
    }

    /// Adds a key that does not exist.
    pub(crate) fn insert(&mut self, key: KeyRef<'_>, slot: Slot, slots: &Slots) {
        if self.tree.is_none() && self.is_full() {
            let keys = self
                .range(Bound::Unbounded, slots)
                .map(|(hash, slot)| (KeyRef::new(hash, slots.get(slot).0).to_key(), slot));
            *self = Bucket { tree: Some(Box::new(keys.collect())), ..Bucket::new(self.middle) };
        }
        if let Some(tree) = &mut self.tree {
            tree.insert(key.to_key(), slot);
            return;
        }
        let at = self.position(key, slots).expect_err("the key does not exist");
        self.hashes.copy_within(at..KEYS_MAX - 1, at + 1);
        self.slots.copy_within(at..KEYS_MAX - 1, at + 1);
        (self.hashes[at], self.slots[at], self.used) = (key.hash(), slot, self.used + 1);
    }

    /// Removes a key, which has this slot.
    pub(crate) fn remove(&mut self, key: &Key, slot: Slot) {
        if let Some(tree) = &mut self.tree {
            tree.remove(key);
            return;
        }
        let at =
            self.listed_slots().iter().position(|other| *other == slot).expect("the key is in this bucket");
        self.hashes.copy_within(at + 1.., at);
        self.slots.copy_within(at + 1.., at);
        (self.hashes[KEYS_MAX - 1], self.used) = (UNUSED, self.used - 1);
    }

    /// Iterates over the hashes and slots from a key on.
    pub(crate) fn range<'a>(
        &'a self,
        from: Bound<&Key>,
        slots: &Slots,
    ) -> impl Iterator<Item = (u32, Slot)> + use<'a> {
        let start = match from {
            Bound::Unbounded => 0,
            Bound::Included(key) => self.position(key.view(), slots).unwrap_or_else(|at| at),
            Bound::Excluded(key) => self.position(key.view(), slots).map_or_else(|at| at, |at| at + 1),
        };
        let tree = self.tree.as_ref().map(|tree| tree.range((from, Bound::Unbounded)));
        let listed = (start..self.used.into()).map(|at| (self.hashes[at], self.slots[at]));
        listed.chain(tree.into_iter().flatten().map(|(key, slot)| (key.hash(), *slot)))
    }

    /// Moves the upper half of the range, with its keys, to a new bucket.
    pub(crate) fn split_off(&mut self) -> Bucket {
        let (boundary, quarter) = (self.middle, self.half() / 2);
        let mut halves = [boundary - quarter, boundary + quarter].map(Bucket::new);
        if let Some(mut lower) = self.tree.take() {
            let upper = lower.split_off(&Key::first_of(boundary));
            for (half, tree) in halves.iter_mut().zip([*lower, upper]) {
                if tree.len() > KEYS_MAX {
                    half.tree = Some(Box::new(tree));
                } else {
                    tree.iter().for_each(|(key, slot)| half.push(key.hash(), *slot));
                }
            }
        }
        for (hash, slot) in self.hashes.iter().zip(self.listed_slots()) {
            halves[usize::from(*hash >= boundary)].push(*hash, *slot);
        }
        let [lower, upper] = halves;
        *self = lower;
        upper
    }

    /// Adds a key after all others. There must be room for it without a tree.
    fn push(&mut self, hash: u32, slot: Slot) {
        let at = usize::from(self.used);
        (self.hashes[at], self.slots[at], self.used) = (hash, slot, self.used + 1);
    }

    /// Adds the range and the keys of the sibling.
    pub(crate) fn merge(&mut self, mut sibling: Bucket, slots: &Slots) {
        let middle = self.middle.midpoint(sibling.middle);
        if sibling.middle < self.middle {
            std::mem::swap(self, &mut sibling);
        }
        self.middle = middle;
        for (hash, slot) in sibling.range(Bound::Unbounded, slots) {
            if self.tree.is_none() && !self.is_full() {
                self.push(hash, slot);
            } else {
                self.insert(KeyRef::new(hash, slots.get(slot).0), slot, slots);
            }
        }
    }
}
