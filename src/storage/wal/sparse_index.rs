//! The sparse index of the log: where in the files an entry is. It is in memory, and recovery rebuilds it.
//!
//! An [`IndexedEntry`] contains the location of one log entry. From there, a reader finds the following
//! entries in order. At the next indexed entry, it continues at the location in the index. Two rules ensure
//! that this works:
//!
//! * Entries that extend the log are indexed once per interval, and at the start of each segment. So a reader
//!   never skips many entries, and older segments can be deleted.
//! * Entries that replace others are always indexed, and the index entries of the replaced ones are removed.
//!   So a reader stops before it reaches a replaced entry, even if both are in the same record.
//!
//! So the size of the index is limited by the size of the log and the number of truncations, of which there
//! is at most one per term.

use std::collections::VecDeque;

use quorate_raft::Index;

use super::segment::{Link, SegmentNumber};

/// The location of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RecordLocation {
    pub(super) segment: SegmentNumber,
    /// Where the record starts in the segment's file, in bytes.
    pub(super) offset: u64,
    /// What the record must contain. If it differs, the record is damaged.
    pub(super) link: Link,
}

/// A log entry whose location is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct IndexedEntry {
    pub(super) index: Index,
    pub(super) location: RecordLocation,
    /// Where the part with the entry starts, in bytes after the record's header.
    pub(super) part_offset: usize,
}

/// The sparse index, sorted by log index and by location.
#[derive(Debug)]
pub(super) struct SparseIndex {
    /// Minimum interval between two indexed entries of a segment, in bytes.
    interval: u64,
    entries: VecDeque<IndexedEntry>,
}

impl SparseIndex {
    pub(super) fn new(interval: u64) -> SparseIndex {
        SparseIndex { interval, entries: VecDeque::new() }
    }

    /// Must be called after log entries were written, of which `entry` is the first. Adds `entry` to the
    /// index if necessary. `old_next` is the index after the last log entry before this write: if it is
    /// higher than that of `entry`, the write has replaced entries.
    pub(super) fn insert(&mut self, entry: IndexedEntry, old_next: Index) {
        let has_replaced = entry.index < old_next;
        let is_near = |last: &IndexedEntry| self.is_within_interval(last.location, entry.location);
        if !has_replaced && self.entries.back().is_some_and(is_near) {
            return;
        }
        // Removes the index entries of replaced log entries.
        let kept_count = self.entries.partition_point(|other| other.index < entry.index);
        self.entries.truncate(kept_count);
        self.entries.push_back(entry);
    }

    /// Whether two records are so close to each other that an index entry for the first one is enough.
    fn is_within_interval(&self, earlier: RecordLocation, later: RecordLocation) -> bool {
        earlier.segment == later.segment && later.offset - earlier.offset < self.interval
    }

    /// Removes everything, because the log has no entries.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Removes index entries that are not needed when `first` is the first log entry. The last index entry at
    /// or before `first` is still needed, to find `first`.
    pub(super) fn truncate_before(&mut self, first: Index) {
        while self.entries.get(1).is_some_and(|second| second.index <= first) {
            self.entries.pop_front();
        }
    }

    /// The last indexed entry at or before `index`, and the log index of the next indexed entry. `index` must
    /// be in the log.
    pub(super) fn find_entry(&self, index: Index) -> (IndexedEntry, Option<Index>) {
        let following = self.entries.partition_point(|entry| entry.index <= index);
        let entry = self.entries[following.checked_sub(1).expect("the first log entry is indexed")];
        (entry, self.entries.get(following).map(|entry| entry.index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn indexed(index: u64, segment: u64, offset: u64) -> IndexedEntry {
        let link = Link { previous: 0, batch: offset };
        let location = RecordLocation { segment: SegmentNumber(segment), offset, link };
        IndexedEntry { index: Index(index), location, part_offset: 0 }
    }

    /// Log entries 1 to 40, in records of 40 bytes, with ten in each segment.
    fn sparse_index() -> SparseIndex {
        let mut sparse_index = SparseIndex::new(100);
        for entry in 0..40 {
            sparse_index.insert(indexed(entry + 1, entry / 10, entry % 10 * 40), Index(entry + 1));
        }
        sparse_index
    }

    #[test]
    fn one_entry_per_interval_and_the_first_of_each_segment_are_indexed() {
        let indices: Vec<u64> = sparse_index().entries.iter().map(|entry| entry.index.0).collect();
        assert_eq!(indices, [1, 4, 7, 10, 11, 14, 17, 20, 21, 24, 27, 30, 31, 34, 37, 40]);
        assert_eq!(sparse_index().find_entry(Index(16)), (indexed(14, 1, 120), Some(Index(17))));
        assert_eq!(sparse_index().find_entry(Index(41)), (indexed(40, 3, 360), None));
    }

    #[test]
    fn truncation_removes_replaced_entries() {
        let mut sparse_index = sparse_index();
        sparse_index.insert(indexed(15, 4, 64), Index(41));
        assert_eq!(sparse_index.find_entry(Index(14)), (indexed(14, 1, 120), Some(Index(15))));
        assert_eq!(sparse_index.find_entry(Index(15)), (indexed(15, 4, 64), None));
        // Another truncation immediately after the first one, within the same interval.
        sparse_index.insert(indexed(16, 4, 70), Index(17));
        assert_eq!(sparse_index.find_entry(Index(15)).1, Some(Index(16)));
        assert_eq!(sparse_index.find_entry(Index(16)), (indexed(16, 4, 70), None));
    }

    #[test]
    fn the_first_entry_stays_indexed() {
        for first in 1..=40 {
            let mut sparse_index = sparse_index();
            let found = sparse_index.find_entry(Index(first));
            sparse_index.truncate_before(Index(first));
            assert_eq!(sparse_index.entries.front(), Some(&found.0));
            assert_eq!(sparse_index.find_entry(Index(first)), found);
        }
    }
}
