//! A list that grows in chunks. A `Vec` needs its memory twice while it grows, and keeps up to half unused.

use std::ops::{Index, IndexMut};

/// The number of items in a chunk. Most scripts need only the first one, which is as fast as a `Vec`.
const CHUNK_ITEMS: usize = 2_048;

/// A list. All its chunks are full, except for the last one.
#[derive(Debug)]
pub(super) struct Chunks<T> {
    first: Vec<T>,
    /// None of them is empty.
    others: Vec<Vec<T>>,
}

impl<T> Default for Chunks<T> {
    fn default() -> Chunks<T> {
        Chunks { first: Vec::new(), others: Vec::new() }
    }
}

impl<T> Chunks<T> {
    pub(super) fn len(&self) -> usize {
        self.others.len() * CHUNK_ITEMS + self.others.last().unwrap_or(&self.first).len()
    }

    #[inline]
    pub(super) fn push(&mut self, item: T) {
        if self.first.len() < CHUNK_ITEMS {
            return self.first.push(item);
        }
        if self.others.last().is_none_or(|last| last.len() == CHUNK_ITEMS) {
            self.others.push(Vec::with_capacity(CHUNK_ITEMS));
        }
        self.others.last_mut().expect("a chunk has room").push(item);
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let item = self.others.last_mut().unwrap_or(&mut self.first).pop();
        self.others.pop_if(|last| last.is_empty());
        item
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.others.truncate(length.saturating_sub(1) / CHUNK_ITEMS);
        let rest = length - self.others.len() * CHUNK_ITEMS;
        self.others.last_mut().unwrap_or(&mut self.first).truncate(rest);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.first.iter().chain(self.others.iter().flatten())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first.iter_mut().chain(self.others.iter_mut().flatten())
    }
}

impl<T> Index<usize> for Chunks<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        self.first.get(at).unwrap_or_else(|| &self.others[at / CHUNK_ITEMS - 1][at % CHUNK_ITEMS])
    }
}

impl<T> IndexMut<usize> for Chunks<T> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        self.first.get_mut(at).unwrap_or_else(|| &mut self.others[at / CHUNK_ITEMS - 1][at % CHUNK_ITEMS])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_their_positions_at_the_borders_of_chunks() {
        let mut list = Chunks::default();
        for length in (0..3).flat_map(|chunks| (0..3).map(move |more| chunks * CHUNK_ITEMS + more)) {
            (list.len()..3 * CHUNK_ITEMS).for_each(|at| list.push(at));
            list.truncate(length);
            assert!(list.iter().copied().eq(0..length) && (0..length).all(|at| list[at] == at));
            assert_eq!((list.len(), list.pop()), (length, length.checked_sub(1)));
        }
    }
}
