//! Names with values in a fixed order: the fields of a hash, the members of a set, or the scores of the
//! members of a sorted set.
//!
//! The order is that of the keys of a store: by a 32-bit hash first, and by the bytes second (see
//! `store::key`). It is the same on all nodes, and HSCAN, SSCAN and ZSCAN use it like SCAN.
//!
//! Most maps are small, so their memory matters most. They are one allocation without the hashes: finding a
//! name in a few hundred bytes is fast without them.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::packed::{Element, Elements, Packed, packed_bytes};
use super::tree::{Place, Removed, Tree, TreeBuilder, TreeRange};
use crate::key::Key;

/// The size of the hash in front of each name in a tree, in bytes.
const HASH_BYTES: usize = 4;

/// A map that needs more bytes in a tree is stored in one.
const SMALL_BYTES_MAX: usize = 512;

/// A map from names to values. An element is found by its name, or by its position in the order.
#[derive(Clone, Default, Debug)]
pub struct Map {
    elements: Storage,
    /// The sum of the digests of all elements.
    digest: u64,
}

/// The elements. Their content decides which variant is used, so all nodes need the same memory.
#[derive(Clone, Debug)]
enum Storage {
    /// Packed elements. The key of an element is the name.
    Small(Box<[u8]>),
    /// The key of an element is the hash and the name.
    Large(Box<Tree>),
}

impl Default for Storage {
    fn default() -> Storage {
        Storage::Small(Box::default())
    }
}

/// The key of a name in a tree: the hash, followed by the name.
fn to_tree_key(name: &[u8]) -> SmallVec<[u8; 64]> {
    let mut key = SmallVec::from_slice(&Key::hash_of(name).to_be_bytes());
    key.extend_from_slice(name);
    key
}

/// The number of packed elements whose key in a tree would be lower than `tree_key`.
fn position(packed: &[u8], tree_key: &[u8]) -> usize {
    Elements::new(packed).take_while(|element| *to_tree_key(element.key) < *tree_key).count()
}

/// The elements of a small map as a tree contains them: with the hashes of their names.
fn add_hashes(packed: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(bytes_in_tree(packed));
    for element in Elements::new(packed) {
        Element { key: &to_tree_key(element.key), ..element }.append_to(&mut bytes);
    }
    bytes
}

/// The size that the elements of a small map would have in a tree.
fn bytes_in_tree(packed: &[u8]) -> usize {
    let elements = Elements::new(packed);
    elements.map(|element| packed_bytes(HASH_BYTES + element.key.len(), element.value.len())).sum()
}

/// The digest of one element. `tree_key` is the result of [`to_tree_key`] for its name, also if the map is
/// small. So the digest stays the same when the map becomes a tree.
fn digest(tree_key: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(tree_key))
}

impl Map {
    /// The number of elements.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    pub fn len(&self) -> usize {
        match &self.elements {
            Storage::Small(packed) => Elements::new(packed).count(),
            Storage::Large(tree) => tree.len(),
        }
    }

    /// The value of a name.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        let element = match &self.elements {
            Storage::Small(packed) => Elements::new(packed).find(|element| element.key == name),
            Storage::Large(tree) => tree.find(&to_tree_key(name)).1,
        };
        element.map(|element| element.value)
    }

    /// Whether the name exists.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.get(name).is_some()
    }

    /// Sets the value of a name. Returns whether the name is new.
    pub fn insert(&mut self, name: &[u8], value: &[u8]) -> bool {
        let tree_key = to_tree_key(name);
        let (place, old) = self.find(&tree_key);
        let old_digest = old.map(|value| digest(&tree_key, value));
        let new_digest = digest(&tree_key, value);
        self.digest = self.digest.wrapping_sub(old_digest.unwrap_or(0)).wrapping_add(new_digest);
        self.elements.edit(place, old_digest.is_some(), Some(Element { key: &tree_key, value }));
        old_digest.is_none()
    }

    /// Removes a name. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let tree_key = to_tree_key(name);
        let (place, Some(value)) = self.find(&tree_key) else { return false };
        self.digest = self.digest.wrapping_sub(digest(&tree_key, value));
        self.elements.edit(place, true, None);
        true
    }

    /// Removes several names. Returns how many of them existed. Faster than removing many one by one.
    pub fn remove_all(&mut self, names: &[&[u8]]) -> usize {
        if let [name] = names {
            return usize::from(self.remove(name));
        }
        let mut removed = 0;
        self.take_all(names, |_, _| removed += 1);
        removed
    }

    /// Removes several names. Calls `note` with each that existed and its value.
    pub(super) fn take_all(&mut self, names: &[&[u8]], mut note: impl FnMut(&[u8], &[u8])) {
        if let Storage::Large(tree) = &mut self.elements {
            let mut names: Vec<(u32, &[u8])> = names.iter().map(|name| (Key::hash_of(name), *name)).collect();
            names.sort_unstable();
            let keys = names.iter().map(|(_, name)| to_tree_key(name));
            // No subtree is cut off, so all memory is free at once.
            drop(tree.remove_keys(keys, |element| {
                self.digest = self.digest.wrapping_sub(digest(element.key, element.value));
                note(&element.key[HASH_BYTES..], element.value);
            }));
            self.elements.shrink();
        } else {
            for name in names {
                if let Some(value) = self.get(name) {
                    note(name, value);
                    self.remove(name);
                }
            }
        }
    }

    /// Removes the elements for which `is_removed` is true. Reads all of them.
    pub(super) fn remove_where(&mut self, is_removed: impl Fn(&[u8], &[u8]) -> bool) {
        let sum = &mut self.digest;
        // The key of an element is the hash and the name.
        let mut is_removed = |element: Element<'_>| {
            let is_removed = is_removed(&element.key[HASH_BYTES..], element.value);
            if is_removed {
                *sum = sum.wrapping_sub(digest(element.key, element.value));
            }
            is_removed
        };
        match &mut self.elements {
            Storage::Small(packed) => {
                let add_hash =
                    |element: Element<'_>| is_removed(Element { key: &to_tree_key(element.key), ..element });
                let (kept, removed) = Elements::new(packed).without(add_hash);
                if removed > 0 {
                    *packed = kept.into();
                }
            }
            // No subtree is cut off, so all memory is free at once.
            Storage::Large(tree) => drop(tree.remove_where(is_removed)),
        }
        self.elements.shrink();
    }

    /// The place of a name with its value; or the place at which it would be inserted. `tree_key` is the
    /// result of [`to_tree_key`] for the name.
    fn find(&self, tree_key: &[u8]) -> (Place, Option<&[u8]>) {
        let (place, found) = match &self.elements {
            Storage::Small(packed) => {
                let named = |(_, element): &(usize, Element<'_>)| element.key == &tree_key[HASH_BYTES..];
                match Elements::new(packed).enumerate().find(named) {
                    Some((at, element)) => (at.into(), Some(element)),
                    None => (position(packed, tree_key).into(), None),
                }
            }
            Storage::Large(tree) => tree.find(tree_key),
        };
        (place, found.map(|element| element.value))
    }

    /// The elements at these positions.
    pub fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        let (elements, hash_bytes) = match &self.elements {
            Storage::Small(packed) => (TreeRange::of_packed(packed, positions), 0),
            Storage::Large(tree) => (tree.range(positions), HASH_BYTES),
        };
        elements.map(move |element| (&element.key[hash_bytes..], element.value))
    }

    /// All elements.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.range(0..self.len())
    }

    /// The elements whose names have this hash or a higher one, each as hash, name and value. The hash is the
    /// cursor of HSCAN, SSCAN and ZSCAN.
    pub fn iter_from(&self, hash: u32) -> impl Iterator<Item = (u32, &[u8], &[u8])> {
        let start = match &self.elements {
            Storage::Small(packed) => position(packed, &hash.to_be_bytes()),
            Storage::Large(tree) => tree.find(&hash.to_be_bytes()).0.at,
        };
        self.range(start..self.len()).map(|(name, value)| (Key::hash_of(name), name, value))
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// See [`Object::garbage`](super::Object::garbage).
    pub(super) fn garbage(&self) -> Removed {
        match &self.elements {
            Storage::Small(_) => Removed::default(),
            Storage::Large(tree) => tree.garbage(),
        }
    }

    /// The size of the elements, in bytes. Takes constant time.
    pub(super) fn bytes(&self) -> usize {
        match &self.elements {
            Storage::Small(packed) => packed.len(),
            Storage::Large(tree) => super::tree::TREE_BYTES + tree.bytes(),
        }
    }

    /// The whole leaf that contains position `at`, including the elements before `at`, and the position after
    /// the leaf. A small map counts as one leaf. The elements are packed as a snapshot contains them: the key
    /// of each is the hash and the name.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        match &self.elements {
            Storage::Small(packed) => (Cow::Owned(add_hashes(packed)), self.len()),
            Storage::Large(tree) => tree.packed_at(at),
        }
    }

    /// The map with these elements. `None` if a name is repeated. Much faster than inserting one after the
    /// other.
    pub fn of_elements<'a>(elements: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<Map> {
        let mut elements: Vec<_> =
            elements.map(|(name, value)| ((Key::hash_of(name), name), value)).collect();
        elements.sort_unstable_by_key(|(key, _)| *key);
        let are_different = elements.windows(2).all(|pair| pair[0].0 != pair[1].0);
        are_different.then(|| Map::of_ordered(elements.into_iter().map(|((_, name), value)| (name, value))))
    }

    /// The map with these elements, which must be in its order. Much faster than inserting one after the
    /// other.
    pub(super) fn of_ordered<'a>(elements: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Map {
        let (mut tree, mut sum, mut last) = (TreeBuilder::default(), 0u64, SmallVec::new());
        for (name, value) in elements {
            let key = to_tree_key(name);
            assert!(last < key, "the elements are not in order");
            sum = sum.wrapping_add(digest(&key, value));
            tree.push(Element { key: &key, value });
            last = key;
        }
        let mut elements = Storage::Large(Box::new(tree.finish()));
        elements.shrink();
        Map { elements, digest: sum }
    }

    /// Restores a map from the leaves that `packed_at` has returned for a snapshot. `None` if the names are
    /// not in order, or one has a wrong hash.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<Map> {
        let (tree, mut sum) = (Tree::of_leaves(leaves), 0u64);
        let mut last: Option<&[u8]> = None;
        for element in tree.range(0..tree.len()) {
            let (hash, name) = element.key.split_first_chunk()?;
            if last.is_some_and(|last| last >= element.key) || u32::from_be_bytes(*hash) != Key::hash_of(name)
            {
                return None;
            }
            last = Some(element.key);
            sum = sum.wrapping_add(digest(element.key, element.value));
        }
        let mut elements = Storage::Large(Box::new(tree));
        elements.shrink();
        Some(Map { elements, digest: sum })
    }
}

impl Storage {
    /// Replaces the element at this place by `new`, or removes it if `new` is `None`. If `is_replaced` is
    /// false, keeps the element and inserts `new` before it. The key of `new` is the hash and the name.
    fn edit(&mut self, place: Place, is_replaced: bool, new: Option<Element<'_>>) {
        if let Storage::Small(packed) = self {
            let bytes = bytes_in_tree(packed) + new.map_or(0, |new| new.packed_bytes());
            if bytes <= SMALL_BYTES_MAX {
                let new = new.map(|new| Element { key: &new.key[HASH_BYTES..], ..new });
                let elements = Elements::new(packed);
                *packed = elements.edit(elements.offset(place.at), is_replaced, new).into();
                return;
            }
            // `place` remains valid: the order is the same, and a place in a small map has no offset.
            *self = Storage::Large(Box::new(Tree::of_leaves(vec![add_hashes(packed).into()])));
        }
        if let Storage::Large(tree) = self {
            match new {
                Some(new) if is_replaced => tree.replace(place, new),
                Some(new) => tree.insert(place, new),
                None => tree.remove(place),
            }
        }
        self.shrink();
    }

    /// Stores the elements without a tree if they are small enough.
    fn shrink(&mut self) {
        if let Storage::Large(tree) = self
            && tree.bytes() <= SMALL_BYTES_MAX
        {
            let mut packed = Vec::with_capacity(tree.bytes() - HASH_BYTES * tree.len());
            for element in tree.range(0..tree.len()) {
                Element { key: &element.key[HASH_BYTES..], ..element }.append_to(&mut packed);
            }
            *self = Storage::Small(packed.into());
        }
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Map) -> bool {
        self.digest == other.digest && self.iter().eq(other.iter())
    }
}

impl Eq for Map {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;

    /// Compares a map with a simple one, whose keys are in the order of a tree.
    fn check(map: &Map, expected: &BTreeMap<Vec<u8>, Vec<u8>>) {
        let names = expected.iter().map(|(key, value)| (&key[HASH_BYTES..], &value[..]));
        assert!(map.iter().eq(names) && map.len() == expected.len());
        for (at, key) in expected.keys().enumerate() {
            let hash = u32::from_be_bytes(key[..HASH_BYTES].try_into().unwrap());
            let first = map.iter_from(hash).next().expect("the name itself has this hash");
            assert_eq!((first.0, first.1), (hash, &key[HASH_BYTES..]));
            assert_eq!(map.range(at..at + 1).next().map(|(name, _)| name), Some(first.1));
        }
    }

    #[test]
    fn small_and_large_maps_behave_the_same() {
        let (mut sizes, mut conversions) = (Vec::new(), 0);
        for seed in 0..30 {
            let (mut map, mut expected, mut prng) = (Map::default(), BTreeMap::new(), Prng::new(seed));
            for step in 0..400 {
                let name = prng.below(if step % 100 < 50 { 60 } else { 5 }).to_string().repeat(prng.place(2));
                let (name, key) = (name.as_bytes(), to_tree_key(name.as_bytes()).to_vec());
                let was_small = matches!(map.elements, Storage::Small(_));
                if prng.below(3) == 0 {
                    assert_eq!(map.remove(name), expected.remove(&key).is_some());
                } else {
                    let value = vec![b'v'; prng.place(30) * prng.place(if step % 90 == 0 { 30 } else { 2 })];
                    assert_eq!(map.insert(name, &value), expected.insert(key.clone(), value).is_none());
                }
                assert_eq!(map.get(name), expected.get(&key).map(|value| &value[..]));
                conversions += u32::from(was_small != matches!(map.elements, Storage::Small(_)));
                sizes.push(map.len());
            }
            check(&map, &expected);
            let (mut leaves, mut next) = (Vec::new(), 0);
            while next < map.len() {
                let (packed, after) = map.packed_at(next);
                leaves.push(Packed::decode(&packed).unwrap());
                next = after;
            }
            let copy = Map::of_leaves(leaves).unwrap();
            assert_eq!((&copy, copy.digest, copy.bytes()), (&map, map.digest, map.bytes()));
        }
        assert!(sizes.contains(&0) && conversions > 50, "{conversions}");
    }
}
