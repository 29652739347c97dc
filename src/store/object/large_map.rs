//! A map in a tree. The key of an element is the hash of its name, followed by the name.
//!
//! Usually the elements are in the order of these keys. Up to [`LISTED_MAX`] elements can have any other
//! order. They are found by a list with 16 bits of each hash.

use std::hint::black_box;
use std::ops::Range;

use smallvec::SmallVec;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::content::{Content, Delay, Kind, Tally};
use super::packed::{Element, Packed, packed_bytes};
use super::tree::{Place, Tree, TreeBuilder};
use crate::keys::key::Key;
use crate::memory::sizes::Sizes;

/// The size of the hash in front of each name, in bytes.
pub(super) const HASH_BYTES: usize = 4;

/// Maximum number of elements in the order of their insertion. It is that of hashes in Redis.
pub const LISTED_MAX: usize = 512;

/// Maximum size of elements in the order of their insertion, in bytes, because sorting copies all of them.
/// Redis keeps that order only for names and values of up to 64 bytes, which always fit.
pub const LISTED_BYTES_MAX: usize = 80 << 10;

/// If this many elements are in the order of their hashes, then the map has been longer than [`LISTED_MAX`],
/// or is older than cluster version 6, and it keeps that order. So a map whose length changes around the
/// limit is not sorted again and again. This does not apply to a map that would fit into a small one.
pub(super) const STAYS_SORTED_MIN: usize = 128;

/// The key of a name.
#[inline]
pub(super) fn to_tree_key(name: &[u8]) -> SmallVec<[u8; 64]> {
    join_key(Key::hash_of(name).to_be_bytes(), name)
}

/// A name with a few bytes in front of it.
#[inline]
pub(super) fn join_key<const HEAD: usize>(head: [u8; HEAD], name: &[u8]) -> SmallVec<[u8; 64]> {
    let length = HEAD + name.len();
    let mut key =
        if length <= 64 { SmallVec::from_buf_and_len([0; 64], length) } else { vec![0; length].into() };
    key[..HEAD].copy_from_slice(&head);
    key[HEAD..].copy_from_slice(name);
    key
}

/// The size of an element, in bytes.
pub(super) fn tree_bytes(name: &[u8], value: &[u8]) -> usize {
    packed_bytes(HASH_BYTES + name.len(), value.len())
}

/// The digest of one element.
pub(super) fn digest(tree_key: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(tree_key))
}

/// The first 16 bits of the hash in a key.
pub(super) fn tag(tree_key: &[u8]) -> u16 {
    u16::from_be_bytes([tree_key[0], tree_key[1]])
}

/// The first 16 bits of the hash of a name.
pub(super) fn tag_of_name(name: &[u8]) -> u16 {
    tag(&Key::hash_of(name).to_be_bytes())
}

/// What the order adds to the digest of a map when an element is inserted between two others, which are given
/// by their tags. Neighbours in the order of their hashes add nothing, as before cluster version 6.
pub(super) fn digest_of_place(previous: Option<u16>, tag: u16, next: Option<u16>) -> u64 {
    let link = |one: Option<u16>, other: Option<u16>| match one.zip(other) {
        Some((one, other)) if one > other => xxh3_64_with_seed(&one.to_le_bytes(), other.into()),
        _ => 0,
    };
    link(previous, Some(tag)).wrapping_add(link(Some(tag), next)).wrapping_sub(link(previous, next))
}

/// The elements of a map that is neither small nor medium.
#[derive(Clone, Debug)]
pub(super) struct LargeMap {
    pub(super) tree: Tree,
    /// The sum of the digests of all elements and their places.
    pub(super) digest: u64,
    /// The tag of each element. May be empty if they are in the order of their keys.
    tags: Vec<u16>,
    tally: Tally,
    pub(super) delay: Delay,
}

impl LargeMap {
    /// A map without elements.
    pub(super) fn new(kind: Kind) -> LargeMap {
        let (tally, delay) = (Tally::new(kind), Delay::default());
        LargeMap { tree: Tree::default(), digest: 0, tags: Vec::new(), tally, delay }
    }

    /// The map with these elements in this order. `None` if a name is repeated, or if too many are not in the
    /// order of their keys.
    pub(super) fn of_elements<'a>(
        kind: Kind,
        elements: impl Iterator<Item = (impl AsRef<[u8]>, &'a [u8])>,
    ) -> Option<LargeMap> {
        let mut tree = TreeBuilder::default();
        elements.for_each(|(name, value)| tree.push(Element { key: &to_tree_key(name.as_ref()), value }));
        LargeMap::of_tree(kind, tree.finish())
    }

    /// Like [`LargeMap::of_elements`], for the leaves in a snapshot. `None` also if a hash is wrong.
    pub(super) fn of_leaves(kind: Kind, leaves: Vec<Packed>) -> Option<LargeMap> {
        let has_hash = |element: Element<'_>| {
            let parts = element.key.split_first_chunk();
            parts.is_some_and(|(hash, name)| u32::from_be_bytes(*hash) == Key::hash_of(name))
        };
        let are_valid = leaves.iter().flat_map(Packed::elements).all(has_hash);
        are_valid.then(|| LargeMap::of_tree(kind, Tree::of_leaves(leaves)))?
    }

    fn of_tree(kind: Kind, tree: Tree) -> Option<LargeMap> {
        let mut tally = Tally::new(kind);
        let (mut sum, mut last, mut is_sorted) = (0u64, None::<&[u8]>, true);
        for Element { key, value } in tree.range(0..tree.len()) {
            is_sorted &= last < Some(key);
            let place = digest_of_place(last.map(tag), tag(key), None);
            sum = sum.wrapping_add(digest(key, value)).wrapping_add(place);
            tally.add(&key[HASH_BYTES..], value);
            last = Some(key);
        }
        let mut map = LargeMap { tree, digest: sum, tally, ..LargeMap::new(kind) };
        if !is_sorted {
            let keys = (map.tree.len() <= LISTED_MAX).then(|| map.sorted_elements())?;
            keys.windows(2).all(|pair| pair[0].key != pair[1].key).then_some(())?;
            map.list_tags();
        }
        Some(map)
    }

    fn list_tags(&mut self) {
        self.tags = self.tree.range(0..self.tree.len()).map(|element| tag(element.key)).collect();
    }

    fn sorted_elements(&self) -> Vec<Element<'_>> {
        let mut elements: Vec<_> = self.tree.range(0..self.tree.len()).collect();
        elements.sort_unstable_by_key(|element| (tag(element.key), element.key));
        elements
    }

    /// Gives the elements the order of their keys.
    fn sort(&mut self) {
        let mut sorted = TreeBuilder::default();
        self.sorted_elements().into_iter().for_each(|element| sorted.push(element));
        let sorted = LargeMap::of_tree(self.tally.kind, sorted.finish());
        *self = LargeMap { delay: self.delay, ..sorted.expect("the keys are different and sorted") };
    }

    /// Whether the tree can be searched by key.
    pub(super) fn is_sorted(&self) -> bool {
        self.tags.is_empty()
    }

    /// The value of a name.
    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.get_by_key(&to_tree_key(name))
    }

    /// The value for a result of [`to_tree_key`].
    #[inline]
    pub(super) fn get_by_key(&self, key: &[u8]) -> Option<&[u8]> {
        let element = if self.is_sorted() { self.tree.element_with(key) } else { self.find(key).1 };
        element.map(|element| element.value)
    }

    /// Loads into the CPU caches what a search in short maps reads. Each loop follows one pointer of every
    /// map, so that the CPU waits for all of them at the same time.
    pub(super) fn prefetch(maps: &[&LargeMap]) {
        black_box(maps.iter().fold(0, |sum, map| sum ^ map.tags.len()));
        black_box(maps.iter().fold(0, |sum, map| sum ^ map.tags.first().unwrap_or(&0)));
        Tree::prefetch(maps.iter().map(|map| &map.tree));
    }

    /// The place of a key with its element. If it does not exist: its place in a sorted map, or the end.
    fn find(&self, key: &[u8]) -> (Place, Option<Element<'_>>) {
        // The processor compares this many tags at once.
        const GROUP: usize = 32;
        if self.is_sorted() {
            return self.tree.seek(key);
        }
        let wanted = tag(key);
        for (group, tags) in self.tags.chunks(GROUP).enumerate().filter(|(_, tags)| tags.contains(&wanted)) {
            for at in (0..tags.len()).filter(|at| tags[*at] == wanted) {
                let (place, element) = self.tree.locate(group * GROUP + at);
                if element.key == key {
                    return (place, Some(element));
                }
            }
        }
        (self.tree.len().into(), None)
    }

    /// Sets the value of a name. Returns whether the name is new. With `appends`, a new name becomes the last
    /// one, unless the map is too long for that.
    pub(super) fn insert(&mut self, name: &[u8], value: &[u8], appends: bool) -> bool {
        let key = to_tree_key(name);
        let (new, len) = (Element { key: &key, value }, self.tree.len());
        let (mut place, mut old) = self.find(&key);
        let bytes =
            self.tree.bytes() + tree_bytes(name, value) - old.map_or(0, |old| tree_bytes(name, old.value));
        if bytes > LISTED_BYTES_MAX && !self.is_sorted() {
            self.sort();
            (place, old) = self.find(&key);
        }
        if let Some(old) = old {
            if old.value != value {
                (self.digest, self.tally) = self.sums_with(new, Some(old.value));
                self.tree.replace(place, new);
            }
            return false;
        }
        let fits = len < LISTED_MAX && bytes <= LISTED_BYTES_MAX;
        let content = self.content().with(name, value);
        let may_stay_sorted = len >= STAYS_SORTED_MIN && content.small_bytes().is_none();
        if appends && fits && !(may_stay_sorted && self.tags.is_sorted()) {
            if self.is_sorted() {
                self.list_tags();
            }
            self.digest =
                self.digest.wrapping_add(digest_of_place(self.tags.last().copied(), tag(&key), None));
            self.tags.push(tag(&key));
            place = len.into();
        } else if !self.is_sorted() {
            self.sort();
            place = self.tree.seek(&key).0;
        }
        self.digest = self.digest.wrapping_add(digest(&key, value));
        self.tally = content.tally;
        self.tree.insert(place, new);
        true
    }

    /// Stores an element in a sorted map. `place` and `old` are what [`Tree::seek`] has found for its key.
    pub(super) fn put(&mut self, place: Place, new: Element<'_>, old: Option<&[u8]>) {
        (self.digest, self.tally) = self.sums_with(new, old);
        if old.is_some() { self.tree.replace(place, new) } else { self.tree.insert(place, new) }
    }

    /// The digest and the tally with this element, which replaces the value `old`.
    fn sums_with(&self, new: Element<'_>, old: Option<&[u8]>) -> (u64, Tally) {
        let name = &new.key[HASH_BYTES..];
        let mut sum = self.digest.wrapping_add(digest(new.key, new.value));
        let mut tally = self.tally;
        tally.add(name, new.value);

        if let Some(old) = old {
            sum = sum.wrapping_sub(digest(new.key, old));
            tally.remove(name, old);
        }
        (sum, tally)
    }

    /// Removes a name. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let key = to_tree_key(name);
        let (place, Some(old)) = self.find(&key) else { return false };
        let tally = self.content().without(name, old.value).tally;
        self.digest = self.digest.wrapping_sub(digest(&key, old.value));
        self.tally = tally;
        if !self.is_sorted() {
            let tag = self.tags.remove(place.at);
            let (previous, next) = (self.tags[..place.at].last(), self.tags.get(place.at));
            self.digest = self.digest.wrapping_sub(digest_of_place(previous.copied(), tag, next.copied()));
        }
        self.tree.remove(place);
        true
    }

    /// Removes several names of a sorted map. Calls `note` with each that existed and its value.
    pub(super) fn take_all(&mut self, names: &[&[u8]], mut note: impl FnMut(&[u8], &[u8])) {
        let mut names: Vec<(u32, &[u8])> = names.iter().map(|name| (Key::hash_of(name), *name)).collect();
        names.sort_unstable();
        let keys = names.iter().map(|(_, name)| to_tree_key(name));
        // No subtree is cut off, so all memory is free at once.
        drop(self.tree.remove_keys(keys, |element| {
            self.digest = self.digest.wrapping_sub(digest(element.key, element.value));
            self.tally.remove(&element.key[HASH_BYTES..], element.value);
            note(&element.key[HASH_BYTES..], element.value);
        }));
    }

    /// Removes the elements of a sorted map for which `is_removed` is true. Reads all of them.
    pub(super) fn remove_where(&mut self, mut is_removed: impl FnMut(&[u8], &[u8]) -> bool) {
        // No subtree is cut off, so all memory is free at once.
        drop(self.tree.remove_where(|element| {
            let is_removed = is_removed(&element.key[HASH_BYTES..], element.value);
            if is_removed {
                self.digest = self.digest.wrapping_sub(digest(element.key, element.value));
                self.tally.remove(&element.key[HASH_BYTES..], element.value);
            }
            is_removed
        }));
    }

    /// The names and values at these positions.
    pub(super) fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.tree.range(positions).map(|element| (&element.key[HASH_BYTES..], element.value))
    }

    /// The elements of a sorted map whose names have this hash or a higher one, each with the hash.
    pub(super) fn iter_from(&self, hash: u32) -> impl Iterator<Item = (u32, &[u8], &[u8])> {
        self.tree.range(self.tree.find(&hash.to_be_bytes()).0.at..self.tree.len()).map(|element| {
            let (hash, name) = element.key.split_first_chunk().expect("a hash is in front of every name");
            (u32::from_be_bytes(*hash), name, element.value)
        })
    }

    pub(super) fn content(&self) -> Content {
        Content { tally: self.tally, len: self.tree.len(), tree_bytes: self.tree.bytes() }
    }

    /// See [`Content::sizes`].
    pub(super) fn sizes(&self, order: Sizes) -> Sizes {
        let elements =
            || self.range(0..self.tree.len()).map(|(name, value)| packed_bytes(name.len(), value.len()));
        self.content().sizes(|| elements().sum(), order)
    }
}

/// The size that counts for a map whose elements have `tree_bytes`. Release 0.3.0 stores up to 512 bytes
/// without a tree and without the hashes.
pub(super) fn counted_bytes(tree_bytes: usize, without_hashes: impl FnOnce() -> usize) -> usize {
    if tree_bytes <= 512 { without_hashes() } else { 24 + tree_bytes }
}
