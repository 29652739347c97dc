//! Names with values, ordered by the bytes of the names. The etcd API needs this order for its keys. Copies
//! share their memory.

use std::ops::Range;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::packed::Element;
use super::tree::Tree;

/// A map from names to values. An element is found by its name, or by its position in the order.
#[derive(Clone, Default, Debug)]
pub(crate) struct OrderedMap {
    tree: Tree,
    /// The sum of the digests of all elements.
    digest: u64,
}

/// The digest of one element.
fn digest(name: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(name))
}

impl OrderedMap {
    /// The number of names.
    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    /// The value of a name.
    pub(crate) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.tree.element_with(name).map(|element| element.value)
    }

    /// The position of the first name that is not lower than `name`, and whether it is `name`.
    pub(crate) fn find(&self, name: &[u8]) -> (usize, bool) {
        let (place, found) = self.tree.find(name);
        (place.at, found.is_some())
    }

    /// The position of the first name that is not lower than `name`.
    pub(crate) fn position(&self, name: &[u8]) -> usize {
        self.tree.find(name).0.at
    }

    /// Sets the value of a name.
    pub(crate) fn insert(&mut self, name: &[u8], value: &[u8]) {
        let new = Element { key: name, value };
        let (place, old) = self.tree.find(name);
        match old.map(|old| digest(name, old.value)) {
            Some(old_digest) => {
                self.digest = self.digest.wrapping_sub(old_digest);
                self.tree.replace(place, new);
            }
            None => self.tree.insert(place, new),
        }
        self.digest = self.digest.wrapping_add(digest(name, value));
    }

    /// Removes a name, if it exists.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        let (place, Some(old)) = self.tree.find(name) else { return };
        self.digest = self.digest.wrapping_sub(digest(name, old.value));
        self.tree.remove(place);
    }

    /// The elements at these positions.
    pub(crate) fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.tree.range(positions).map(|element| (element.key, element.value))
    }

    /// The sum of the digests of all elements.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn it_behaves_like_a_btree_map() {
        let (mut prng, mut map, mut model) = (Prng::new(1), OrderedMap::default(), BTreeMap::new());
        for step in 0..5_000u64 {
            let name = prng.below(400).to_string().into_bytes();
            if prng.chance(400) {
                map.remove(&name);
                model.remove(&name);
            } else {
                map.insert(&name, &step.to_le_bytes());
                model.insert(name.clone(), step.to_le_bytes());
            }
            assert_eq!(map.get(&name), model.get(&name).map(|value| &value[..]));
            assert_eq!(map.position(&name), model.range(..name).count());
        }
        let all: Vec<_> = map.range(0..map.len()).map(|(name, _)| name.to_vec()).collect();
        assert_eq!(all, model.keys().cloned().collect::<Vec<_>>());
        let mut copy = OrderedMap::default();
        model.iter().for_each(|(name, value)| copy.insert(name, value));
        assert_eq!(copy.digest(), map.digest());
    }
}
