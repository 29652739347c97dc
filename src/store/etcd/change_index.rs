//! Finds the changes of some keys without visiting the whole history. So a page of keys at an old revision
//! does not cost as much as all later changes. The index is derived from the history, and not in snapshots.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_base::work;

use super::KeyRange;
use super::change::Change;
use crate::bytes::Bytes;

/// Changes in the order of their revisions.
type Changes = VecDeque<Arc<Change>>;

/// The number of changes in a block.
const BLOCK_CHANGES: usize = 1_024;

/// The index of a history.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeIndex {
    by_key: BTreeMap<Bytes, Changes>,
    /// The position of the first block in the history.
    start: usize,
    /// The history from there on, except for the last changes, which do not fill a block.
    blocks: VecDeque<Block>,
}

/// Those of [`BLOCK_CHANGES`] consecutive changes that create or delete a key, in the order of the keys. Each
/// has the sum of [`Change::growth`] up to and including itself.
#[derive(Clone, Debug)]
struct Block(Vec<(Arc<Change>, isize)>);

impl ChangeIndex {
    /// Adds the last change of the history.
    pub(super) fn add_last(&mut self, history: &Changes) {
        let Some(change) = history.back() else { return };
        self.by_key.entry(change.key.clone()).or_default().push_back(Arc::clone(change));
        if history.len() == self.end() + BLOCK_CHANGES {
            self.blocks.push_back(Block::new(history.range(self.end()..)));
        }
    }

    /// Removes the first change of the history.
    pub(super) fn remove_first(&mut self, change: &Change) {
        if let Some(changes) = self.by_key.get_mut(&change.key) {
            changes.pop_front();
            if changes.is_empty() {
                self.by_key.remove(&change.key);
            } else if changes.len() < changes.capacity() / 4 {
                changes.shrink_to_fit();
            }
        }
        if self.start == 0 && self.blocks.pop_front().is_some() {
            self.start = BLOCK_CHANGES;
        }
        self.start = self.start.saturating_sub(1);
    }

    /// The position after the last block in the history.
    fn end(&self) -> usize {
        self.start + self.blocks.len() * BLOCK_CHANGES
    }

    /// The changes of a key.
    pub(super) fn of_key(&self, key: &Bytes) -> &Changes {
        static NONE: Changes = VecDeque::new();
        self.by_key.get(key).unwrap_or(&NONE)
    }

    /// The keys in a range that have changes, in order, each with its first change after a revision.
    pub(super) fn first_changes<'a>(
        &'a self,
        range: &KeyRange,
        revision: u64,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a Arc<Change>>)> + use<'a> {
        self.by_key.range::<Bytes, _>(range.bounds()).map(move |(key, changes)| {
            work::count_visit();
            (&**key, changes.get(changes.partition_point(|change| change.revision <= revision)))
        })
    }

    /// By how much the changes from position `first` on have increased the number of keys in a range.
    pub(super) fn growth(&self, range: &KeyRange, history: &Changes, first: usize) -> isize {
        let skipped = first.saturating_sub(self.start).div_ceil(BLOCK_CHANGES).min(self.blocks.len());
        let first_in_blocks = first.max(self.start + skipped * BLOCK_CHANGES);
        let others = history.range(first..first_in_blocks).chain(history.range(first.max(self.end())..));
        let others = others.filter(|change| range.contains(&change.key)).map(|change| change.growth());
        others.chain(self.blocks.range(skipped..).map(|block| block.growth(range))).sum()
    }
}

impl Block {
    fn new<'a>(changes: impl Iterator<Item = &'a Arc<Change>>) -> Block {
        let mut changes: Vec<_> = changes.filter(|change| change.growth() != 0).collect();
        changes.sort_by(|one, other| one.key.cmp(&other.key));
        let mut sum = 0;
        let with_sum = |change: &Arc<Change>| {
            sum += change.growth();
            (Arc::clone(change), sum)
        };
        Block(changes.into_iter().map(with_sum).collect())
    }

    /// By how much its changes have increased the number of keys in a range.
    fn growth(&self, range: &KeyRange) -> isize {
        let start = self.0.partition_point(|(change, _)| change.key < range.start);
        let end = start + self.0[start..].partition_point(|(change, _)| range.contains(&change.key));
        let sum_before = |position: usize| position.checked_sub(1).map_or(0, |last| self.0[last].1);
        sum_before(end) - sum_before(start)
    }
}
