//! Iterates over an ordered map in steps, and returns its content as it was at the start, although the map
//! changes between two steps.
//!
//! Before a value is removed that the iteration has not reached yet ([`SnapshotIterator::is_ahead`]), the
//! owner of the map passes it to [`SnapshotIterator::save`].

use std::collections::BTreeMap;
use std::ops::Bound;

/// An iteration over a map that changes in the meantime.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotIterator<K, V> {
    remaining: Remaining<K>,
    /// Values that were removed from the map and have not been returned yet.
    saved: BTreeMap<K, V>,
}

/// The part of the map that the iteration has not reached yet.
#[derive(Clone, Debug)]
pub(super) enum Remaining<K> {
    Everything,
    /// This key and all later ones.
    From(K),
    Nothing,
}

impl<K: Ord> Remaining<K> {
    /// Whether the iteration has not reached this key yet.
    pub(super) fn includes(&self, key: &K) -> bool {
        match self {
            Remaining::Everything => true,
            Remaining::From(next) => key >= next,
            Remaining::Nothing => false,
        }
    }

    /// Where the iteration continues. `None`: it is complete.
    pub(super) fn start(&self) -> Option<Bound<&K>> {
        match self {
            Remaining::Everything => Some(Bound::Unbounded),
            Remaining::From(next) => Some(Bound::Included(next)),
            Remaining::Nothing => None,
        }
    }
}

impl<K: Ord + Clone, V> SnapshotIterator<K, V> {
    pub(crate) fn new() -> SnapshotIterator<K, V> {
        SnapshotIterator { remaining: Remaining::Everything, saved: BTreeMap::new() }
    }

    /// Whether the iteration has not reached this key yet.
    pub(crate) fn is_ahead(&self, key: &K) -> bool {
        self.remaining.includes(key)
    }

    /// Saves a value that is being removed from the map.
    pub(crate) fn save(&mut self, key: K, value: V) {
        let known = self.saved.insert(key, value);
        assert!(known.is_none(), "a value can only be removed once");
    }

    /// Passes the next values to `give`, in order, until `give` returns `false`. `range` iterates over the
    /// map from a key on. The snapshot only contains the values for which `belongs` is true, and the saved
    /// ones.
    pub(crate) fn continue_with<'a, I: Iterator<Item = (&'a K, &'a V)>>(
        &mut self,
        range: impl FnOnce(Bound<&K>) -> I,
        belongs: impl Fn(&K, &V) -> bool,
        mut give: impl FnMut(&K, &V) -> bool,
    ) where
        K: 'a,
        V: 'a,
    {
        let Some(from) = self.remaining.start() else { return };
        let mut unchanged = range(from).filter(|(key, value)| belongs(key, value));
        let mut next_unchanged = unchanged.next();
        let mut has_room = true;
        // Merges the saved values with those that are still in the map, in the order of their keys.
        self.remaining = loop {
            let next_saved = self.saved.first_key_value().map(|(key, _)| key);
            let is_saved = match (next_unchanged, next_saved) {
                (None, None) => break Remaining::Nothing,
                (Some((key, _)), Some(saved)) => saved < key,
                (_, saved) => saved.is_some(),
            };
            if !has_room {
                let next = if is_saved { next_saved } else { next_unchanged.map(|(key, _)| key) };
                break Remaining::From(next.expect("there is a next key").clone());
            }
            if is_saved {
                let (key, value) = self.saved.pop_first().expect("there is a saved value");
                has_room = give(&key, &value);
            } else if let Some((key, value)) = next_unchanged {
                has_room = give(key, value);
                next_unchanged = unchanged.next();
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the next elements of the snapshot, up to `count`. Values from 100 on were written later, and
    /// do not belong to it.
    fn step(
        iterator: &mut SnapshotIterator<u32, u32>,
        map: &BTreeMap<u32, u32>,
        count: usize,
    ) -> Vec<(u32, u32)> {
        let mut given = Vec::new();
        iterator.continue_with(
            |from| map.range((from, Bound::Unbounded)),
            |_, value| *value < 100,
            |key, value| {
                given.push((*key, *value));
                given.len() < count
            },
        );
        given
    }

    #[test]
    fn saved_values_are_returned_in_order_and_new_ones_are_skipped() {
        let mut map: BTreeMap<u32, u32> = (0..6).map(|key| (key, key)).collect();
        let mut iterator = SnapshotIterator::new();
        assert_eq!(step(&mut iterator, &map, 2), [(0, 0), (1, 1)]);
        assert!(!iterator.is_ahead(&1) && iterator.is_ahead(&2));
        map.insert(1, 101);
        for key in [2, 4, 5] {
            iterator.save(key, map.insert(key, 100).unwrap());
        }
        map.remove(&5);
        map.insert(9, 109);
        assert_eq!(step(&mut iterator, &map, 2), [(2, 2), (3, 3)]);
        assert!(!iterator.is_ahead(&3) && iterator.is_ahead(&4));
        assert_eq!(step(&mut iterator, &map, 9), [(4, 4), (5, 5)]);
        assert!(!iterator.is_ahead(&u32::MAX));
        assert_eq!(step(&mut iterator, &map, 9), []);
    }
}
