//! Estimates the memory of old values that only a snapshot in progress still needs.
//!
//! If clients replace data faster than the snapshot is written, that can become as much as the data itself.
//! What an entry contains beyond the growth of the store has replaced something, and a deleted value is kept,
//! too. The snapshot writes old values first, so each of its blocks frees at least its own size.
//!
//! # Known limitations
//!
//! * A short command that changes a long string in place, such as EXPIRE, copies it. That is not counted.

use quorate_base::budget::{Budget, Consumer};

/// A smaller backlog never delays writes, in bytes.
const BACKLOG_BYTES_MIN: usize = 1 << 20;

/// The old values of one snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotBacklog {
    /// The size of the keys and values when the snapshot began, in bytes.
    keys_at_start: usize,
    bytes: usize,
}

impl SnapshotBacklog {
    /// The backlog of a snapshot that begins while the keys and values have this size.
    pub(crate) fn new(keys: usize) -> SnapshotBacklog {
        SnapshotBacklog { keys_at_start: keys, bytes: 0 }
    }

    /// The estimate, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records an entry of this size, with the size of the keys and values before and after it.
    pub(crate) fn record_entry(&mut self, bytes: usize, before: usize, after: usize) {
        self.bytes = (self.bytes + (bytes + before).saturating_sub(after)).min(self.keys_at_start);
    }

    /// Records that a block of this size was taken from the snapshot.
    pub(crate) fn record_block(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Whether writes must wait for the snapshot. Deleted values only count when new ones take their place.
    pub(crate) fn is_too_large(&self, budget: Budget, keys: usize) -> bool {
        let total = keys + self.bytes;
        let bytes_max = budget.with_keys(total as u64).share(Consumer::Replication) / 2;
        self.bytes.min(total.saturating_sub(self.keys_at_start)) > bytes_max.max(BACKLOG_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const BUDGET: Budget = Budget::new(256 << 20);

    #[test]
    fn replaced_values_count_until_they_are_written_and_new_keys_do_not() {
        let mut backlog = SnapshotBacklog::new(100 * MIB);
        backlog.record_entry(40 * MIB, 100 * MIB, 140 * MIB);
        assert!(!backlog.is_too_large(BUDGET, 140 * MIB));
        backlog.record_entry(20 * MIB, 140 * MIB, 140 * MIB);
        assert!(backlog.is_too_large(BUDGET, 140 * MIB));
        assert!(!backlog.is_too_large(Budget::default(), 140 * MIB));
        backlog.record_block(15 * MIB);
        assert!(!backlog.is_too_large(BUDGET, 140 * MIB));
    }

    #[test]
    fn deleted_values_count_when_new_ones_take_their_place() {
        let mut backlog = SnapshotBacklog::new(140 * MIB);
        backlog.record_entry(0, 140 * MIB, 0);
        assert!(!backlog.is_too_large(BUDGET, 0));
        backlog.record_entry(20 * MIB, 0, 20 * MIB);
        assert!(backlog.is_too_large(BUDGET, 20 * MIB));
    }
}
