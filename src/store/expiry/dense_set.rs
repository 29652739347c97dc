//! An ordered set of small values that needs little more memory than they do.
//!
//! The nodes of a `BTreeSet` have a fixed size, and are half empty if values are added in ascending order.
//! Here each leaf is a sorted list with only a little room.

use std::collections::BTreeMap;

/// A leaf with this many values is split.
const LEAF_LEN_LIMIT: usize = 128;

/// A leaf grows by room for this many values.
const ROOM: usize = 16;

/// An ordered set. The default of `T` must be its lowest value.
#[derive(Clone, Default, Debug)]
pub(crate) struct DenseSet<T> {
    /// No leaf is empty. Its values are at least as high as its key, and lower than the next key.
    leaves: BTreeMap<T, Vec<T>>,
    len: usize,
}

impl<T: Copy + Ord + Default> DenseSet<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn first(&self) -> Option<&T> {
        self.leaves.first_key_value()?.1.first()
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.leaves.last_key_value()?.1.last()
    }

    /// The values from this one on.
    pub(crate) fn iter_from(&self, start: T) -> impl Iterator<Item = &T> {
        let first = self.leaves.range(..=start).next_back().map_or(start, |(key, _)| *key);
        let leaves = self.leaves.range(first..).map(|(_, leaf)| leaf);
        leaves.flat_map(move |leaf| &leaf[leaf.partition_point(|value| *value < start)..])
    }

    pub(crate) fn insert(&mut self, value: T) {
        let leaf = match self.leaves.range_mut(..=value).next_back() {
            Some((_, leaf)) => leaf,
            None => self.leaves.entry(T::default()).or_default(),
        };
        let Err(at) = leaf.binary_search(&value) else { return };
        if leaf.len() == leaf.capacity() {
            leaf.reserve_exact(ROOM);
        }
        leaf.insert(at, value);
        self.len += 1;
        if leaf.len() == LEAF_LEN_LIMIT {
            let upper = leaf.split_off(LEAF_LEN_LIMIT / 2);
            // A copy, because the allocator does not shrink a block to half of its size.
            *leaf = leaf.clone();
            self.leaves.insert(upper[0], upper);
        }
    }

    pub(crate) fn remove(&mut self, value: T) {
        let Some((&key, leaf)) = self.leaves.range_mut(..=value).next_back() else { return };
        let Ok(at) = leaf.binary_search(&value) else { return };
        leaf.remove(at);
        self.len -= 1;
        if leaf.is_empty() {
            self.leaves.remove(&key);
        } else if leaf.capacity() > 2 * leaf.len() + ROOM {
            *leaf = leaf.clone();
        }
    }

    /// Removes the first leaves, until at least `count` values are gone.
    pub(crate) fn free(&mut self, count: usize) {
        let kept = self.len.saturating_sub(count);
        while self.len > kept
            && let Some((_, leaf)) = self.leaves.pop_first()
        {
            self.len -= leaf.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn it_behaves_like_a_btree_set() {
        let (mut prng, mut set, mut model) = (Prng::new(1), DenseSet::default(), BTreeSet::new());
        for step in 0..30_000 {
            let value = prng.below(1_000);
            // The set grows and shrinks in turn.
            if step / 7_000 % 2 == 1 || prng.chance(200) {
                set.remove(value);
                model.remove(&value);
            } else {
                set.insert(value);
                model.insert(value);
            }
            assert_eq!((set.len(), set.first(), set.last()), (model.len(), model.first(), model.last()));
            assert!(step % 50 != 0 || set.iter_from(value).eq(model.range(value..)));
        }
    }
}
