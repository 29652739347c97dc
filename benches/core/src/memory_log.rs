//! The log that replaces the disk for all libraries.

use std::collections::VecDeque;
use std::ops::Range;

/// Old entries are discarded when there are this many.
const DISCARDED_MIN: u64 = 1_024;

/// Consecutive entries. The leader never changes, so no entry is replaced.
pub struct MemoryLog<E> {
    first: u64,
    entries: VecDeque<E>,
}

impl<E> MemoryLog<E> {
    /// An empty log, whose first entry will have this index.
    pub fn new(first: u64) -> MemoryLog<E> {
        MemoryLog { first, entries: VecDeque::new() }
    }

    /// The indexes of the entries in memory.
    pub fn indexes(&self) -> Range<u64> {
        self.first..self.first + self.entries.len() as u64
    }

    /// `first` is the index of the first new entry.
    pub fn append(&mut self, first: u64, entries: impl IntoIterator<Item = E>) {
        assert_eq!(first, self.indexes().end, "the leader has changed");
        self.entries.extend(entries);
    }

    pub fn get(&self, index: u64) -> Option<&E> {
        self.entries.get(index.checked_sub(self.first)? as usize)
    }

    /// Panics if one of the entries is not in memory.
    pub fn range(&self, indexes: Range<u64>) -> impl Iterator<Item = &E> {
        assert!(indexes.start >= self.first, "entry {} was discarded", indexes.start);
        self.entries.range((indexes.start - self.first) as usize..(indexes.end - self.first) as usize)
    }

    /// Discards entries before `applied`, which all nodes have applied. So no node needs a snapshot.
    pub fn discard_before(&mut self, applied: u64) {
        if applied >= self.first + DISCARDED_MIN {
            self.entries.drain(..(applied - self.first) as usize);
            self.first = applied;
        }
    }
}
