//! The latest changes of all keys, for watches and for reads of the past.
//!
//! The history is limited. When it is full, the changes of the oldest revisions are deleted. Unlike after a
//! compaction that a client has requested, a watch can still begin there if its keys had no such change.
//! Changes of the last minutes have a higher limit than older ones: clients such as kube-apiserver request a
//! compaction every five minutes, and need all changes since the last one. The setting
//! `etcd-history-bytes-max` replaces both limits, and the [`Room`](crate::Room) of an entry can lower them.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_base::limits::{ETCD_HISTORY_BYTES_MAX, ETCD_HISTORY_CHANGES_MAX, ETCD_RECENT_HISTORY_BYTES_MAX};

use super::change::Change;
use super::change_index::ChangeIndex;
use super::lost_changes::LostChanges;
use super::{KeyRange, RangeEnd};
use crate::bytes::Bytes;
use crate::types::ClusterTime;

/// The latest changes, in the order of their revisions.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Shared with a snapshot in progress.
    changes: VecDeque<Arc<Change>>,
    index: ChangeIndex,
    /// The size of all changes, in bytes.
    bytes: usize,
    /// The size of the keys and values that they have replaced, in bytes.
    old_bytes: usize,
    /// The sum of the digests of all changes.
    digest: u64,
    /// Some times, each with the revision at that time. Empty before cluster version 5.
    times: VecDeque<(ClusterTime, u64)>,
    /// The oldest revision whose changes are known, and at which keys can still be read. 0 if no change was
    /// deleted yet.
    compacted: u64,
    /// The revision of the last compaction that a client has, or may have, requested.
    requested: u64,
    lost: LostChanges,
    /// Whether `requested` and `lost` are equal on all nodes, and in snapshots: from the first change
    /// with [`Rule::LostEtcdChanges`](crate::Rule::LostEtcdChanges) on.
    are_losses_replicated: bool,
}

/// Changes are recent for this time, in milliseconds.
const RECENT_MILLISECONDS: u64 = 15 * 60 * 1_000;

/// The time between two elements of [`History::times`], in milliseconds.
const TIMES_INTERVAL: u64 = 60 * 1_000;

impl History {
    /// The oldest revision whose changes are known, and at which keys can still be read; 0 if no change was
    /// deleted yet.
    pub fn compacted(&self) -> u64 {
        self.compacted
    }

    /// The changes from a revision on, in order.
    pub fn since(&self, revision: u64) -> impl DoubleEndedIterator<Item = &Change> {
        let first = self.changes.partition_point(|change| change.revision < revision);
        self.changes.range(first..).map(|change| &**change)
    }

    /// The changes of the keys in a range from a revision on, in order.
    pub fn since_in<'a>(&'a self, range: &KeyRange, revision: u64) -> impl Iterator<Item = &'a Change> {
        let all = if range.end == RangeEnd::Single { self.index.of_key(&range.start) } else { &self.changes };
        let first = all.partition_point(|change| change.revision < revision);
        all.range(first..).map(|change| &**change).filter(|change| range.contains(&change.key))
    }

    /// The revision of the last compaction that a client has, or may have, requested; 0 if there was none.
    /// It is equal on all nodes, and at most [`History::compacted`].
    pub fn compacted_on_request(&self) -> u64 {
        if self.are_losses_replicated { self.requested } else { self.compacted }
    }

    /// What is known about the deleted changes.
    pub(super) fn lost(&self) -> &LostChanges {
        &self.lost
    }

    /// Whether snapshots contain [`History::lost`].
    pub(super) fn are_losses_replicated(&self) -> bool {
        self.are_losses_replicated
    }

    /// Sets what all nodes know about the deleted changes.
    pub(super) fn replicate_losses(&mut self, requested: u64, lost: LostChanges) {
        (self.requested, self.lost, self.are_losses_replicated) = (requested, lost, true);
    }

    /// The keys in a range that have changes, in order, each with its first change after a revision.
    pub(super) fn first_changes<'a>(
        &'a self,
        range: &KeyRange,
        revision: u64,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a Arc<Change>>)> + use<'a> {
        self.index.first_changes(range, revision)
    }

    /// By how much the number of keys in a range has grown after a revision.
    pub(super) fn growth(&self, range: &KeyRange, revision: u64) -> isize {
        let first = self.changes.partition_point(|change| change.revision <= revision);
        self.index.growth(range, &self.changes, first)
    }

    /// The size of the keys and values that the changes have replaced, in bytes.
    pub(super) fn old_bytes(&self) -> usize {
        self.old_bytes
    }

    /// The size of all changes, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The value of a key after its latest change.
    pub(super) fn last_value(&self, key: &Bytes) -> Option<&Bytes> {
        Some(&self.index.of_key(key).back()?.new.as_ref()?.value)
    }

    /// Deletes the oldest revisions while all changes have more than this size, in bytes.
    pub(super) fn trim(&mut self, bytes_max: usize) {
        while let Some(first) = self.changes.front().filter(|_| self.bytes > bytes_max) {
            self.delete_before(first.revision + 1);
        }
    }

    /// Adds the latest change.
    pub(super) fn push(&mut self, change: Change) {
        self.bytes += change.size();
        self.old_bytes += change.old_bytes();
        self.digest = self.digest.wrapping_add(change.digest());
        self.changes.push_back(Arc::new(change));
        self.index.add_last(&self.changes);
    }

    /// Deletes the changes before this revision. A watch that has not sent them yet is canceled. The changes
    /// at this revision stay, so that a watch that has sent everything before it can continue.
    pub(super) fn compact(&mut self, revision: u64) {
        self.requested = self.requested.max(revision);
        self.delete_before(revision);
    }

    fn delete_before(&mut self, revision: u64) {
        self.compacted = self.compacted.max(revision);
        while let Some(change) = self.changes.pop_front_if(|change| change.revision < revision) {
            self.index.remove_first(&change);
            self.bytes -= change.size();
            self.old_bytes -= change.old_bytes();
            self.digest = self.digest.wrapping_sub(change.digest());
            self.lost.add(&change);
        }
    }

    /// Remembers the time of a revision, at most once in `TIMES_INTERVAL`, and removes times that are no
    /// longer needed. `enforce_limits` uses the first time to tell recent changes from old ones.
    pub(super) fn note_time(&mut self, now: ClusterTime, revision: u64) {
        let is_old = |time: ClusterTime, milliseconds| time.0.saturating_add(milliseconds) <= now.0;
        if self.times.back().is_none_or(|(last, _)| is_old(*last, TIMES_INTERVAL)) {
            self.times.push_back((now, revision));
        }
        // Keep one time that is old enough.
        while self.times.get(1).is_some_and(|(time, _)| is_old(*time, RECENT_MILLISECONDS)) {
            self.times.pop_front();
        }
    }

    /// Deletes the oldest revisions while the history is too large. Must be called between two commands, so
    /// that a revision is deleted completely.
    pub(super) fn enforce_limits(&mut self) {
        // Without times, all changes count as old. If the first time is recent, a few older changes count as
        // recent.
        let first_recent = self.times.front().map_or(u64::MAX, |(_, revision)| *revision);
        while let Some(first) = self.changes.front() {
            let is_recent = first.revision >= first_recent;
            let is_small =
                self.changes.len() <= ETCD_HISTORY_CHANGES_MAX && self.bytes <= ETCD_HISTORY_BYTES_MAX;
            if is_small || is_recent && self.bytes <= ETCD_RECENT_HISTORY_BYTES_MAX {
                break;
            }
            self.delete_before(first.revision + 1);
        }
    }

    /// The times that `note_time` has remembered, each with its revision, for a snapshot.
    pub(super) fn times(&self) -> &VecDeque<(ClusterTime, u64)> {
        &self.times
    }

    /// Restores the times from a snapshot.
    pub(super) fn set_times(&mut self, times: Vec<(ClusterTime, u64)>) {
        self.times = times.into();
    }

    /// All changes, oldest first. Snapshots and `KeysAtRevision` keep some of them without copying the
    /// values.
    pub(super) fn changes(&self) -> &VecDeque<Arc<Change>> {
        &self.changes
    }

    /// Restores the value of [`History::compacted`] from a snapshot.
    pub(super) fn set_compacted(&mut self, revision: u64) {
        (self.compacted, self.lost) = (revision, LostChanges::all_before(revision));
    }

    pub(super) fn digest(&self) -> u64 {
        // The last time changes with the others.
        let time = self.times.back().map_or(0, |(time, revision)| time.0.rotate_left(32) ^ revision);
        let losses = self.are_losses_replicated.then(|| self.lost.digest() ^ self.requested.rotate_left(32));
        self.digest.wrapping_add(self.compacted).wrapping_add(time).wrapping_add(losses.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a change of this size, one second after the previous one, and returns the number of changes.
    fn push(history: &mut History, revision: u64, bytes: usize, has_times: bool) -> usize {
        let key = Bytes::from(vec![0; bytes]);
        history.push(Change { revision, key, new: None, old: None });
        if has_times {
            history.note_time(ClusterTime(revision * 1_000), revision);
        }
        history.enforce_limits();
        history.changes.len()
    }

    #[test]
    fn recent_changes_are_kept_beyond_the_limit_for_old_ones() {
        for (has_times, kept) in [(false, 160..165), (true, 900..965)] {
            let mut history = History::default();
            let counts: Vec<usize> =
                (1..2_000).map(|revision| push(&mut history, revision, 100 << 10, has_times)).collect();
            assert!(kept.contains(&counts[1_998]), "{}", counts[1_998]);
            assert!(history.bytes <= ETCD_RECENT_HISTORY_BYTES_MAX && history.times.len() <= 17);
            assert_eq!(history.compacted(), 2_000 - counts[1_998] as u64);
        }
    }
}
