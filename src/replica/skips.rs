//! The entries that the log gives up with `_skip` (R33).
//!
//! `_skip` comes after the entry that it names, and a node can receive the log in any number of parts. So
//! the sender does not call that entry committed until the receiver has `_skip`, too.
//!
//! A node can still have executed the entry: before an administrator gave it up, or under a leader of an
//! earlier release. It notices that when `_skip` is committed.
//!
//! Known limitation: if it has restarted from a snapshot between the two entries, only the digests show it.

use quorate_raft::{Entry, Index, Message, Position};

use crate::health::skipped_by;

/// An entry `_skip` in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Skip {
    /// The entry that is not executed.
    pub entry: Index,
    /// The position of `_skip`.
    pub at: Position,
}

impl Skip {
    /// Finds `_skip` in entries that begin at the index `first`.
    pub fn find(first: Index, entries: &[Entry]) -> impl Iterator<Item = Skip> {
        (first.0..).map(Index).zip(entries).filter_map(|(index, entry)| {
            Some(Skip { entry: skipped_by(entry)?, at: Position { index, term: entry.term } })
        })
    }
}

/// The `_skip` entries that the log has had since the start of this process. They are few, because each
/// failure restarts it.
#[derive(Debug, Default)]
pub struct Skips {
    all: Vec<Skip>,
    /// The store has executed all applied entries after this one. It is the end of the snapshot from which
    /// the store was loaded, or the last entry that was left out.
    pub(crate) executed_after: Index,
}

impl Skips {
    /// Adds the entries that the recovery has found in the files of the log.
    pub fn add_recovered(&mut self, found: Vec<Skip>) {
        self.all.retain(|skip| !found.contains(skip));
        self.all.extend(found);
    }

    /// Called when entries replace the log from the index `first` on.
    pub(crate) fn note_entries(&mut self, first: Index, entries: &[Entry]) {
        self.all.retain(|skip| skip.at.index < first);
        self.all.extend(Skip::find(first, entries));
    }

    /// The positions of the `_skip` entries that name this entry.
    pub fn of(&self, entry: Index) -> impl Iterator<Item = Position> {
        self.all.iter().filter(move |skip| skip.entry == entry).map(|skip| skip.at)
    }

    /// The positions of the `_skip` entries that name an entry which the store has executed.
    pub(crate) fn missed(&self, applied: Index) -> impl Iterator<Item = Position> {
        let executed = self.executed_after.next()..=applied;
        self.all.iter().filter(move |skip| executed.contains(&skip.entry)).map(|skip| skip.at)
    }

    /// The `_skip` entries after the index `last`.
    pub(crate) fn after(&self, last: Index) -> impl Iterator<Item = &Skip> {
        self.all.iter().filter(move |skip| last < skip.at.index)
    }

    /// The commit index for a node that has this log up to `last`.
    pub fn commit_for(&self, last: Index, commit: Index) -> Index {
        self.after(last).map(|skip| Index(skip.entry.0.saturating_sub(1))).fold(commit, Index::min)
    }

    /// Lowers the commit index in a leader's message, if the follower would execute a skipped entry.
    pub(crate) fn limit_commit(&self, message: &mut Message) {
        match message {
            Message::Append { previous, entries, commit, .. } => {
                *commit = self.commit_for(Index(previous.index.0 + entries.len() as u64), *commit);
            }
            // The follower has acknowledged the entries up to the commit index of a heartbeat.
            Message::Heartbeat { commit, .. } => *commit = self.commit_for(*commit, *commit),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::{Update, skipping};
    use quorate_raft::{Payload, Term};
    use quorate_store::ClusterTime;

    use super::*;

    /// Entry 8 skips entry 5.
    fn skips() -> Skips {
        let payload = Payload::Command(Update::encode(ClusterTime(1), None, &skipping(Index(5))));
        let mut skips = Skips::default();
        skips.note_entries(Index(8), &[Entry { term: Term(1), payload }]);
        skips
    }

    #[test]
    fn an_entry_is_committed_for_another_node_only_with_its_skip() {
        let mut skips = skips();
        assert_eq!([4, 5, 7, 8].map(|last| skips.commit_for(Index(last), Index(9)).0), [4, 4, 4, 9]);
        skips.note_entries(Index(8), &[Entry { term: Term(2), payload: Payload::Noop }]);
        assert_eq!(skips.commit_for(Index(7), Index(9)), Index(9), "another leader has replaced it");
    }

    #[test]
    fn a_skip_is_missed_only_if_this_store_has_executed_its_entry() {
        for (executed_after, applied, missed) in [(0, 4, 0), (0, 5, 1), (4, 7, 1), (5, 7, 0)] {
            let skips = Skips { executed_after: Index(executed_after), ..skips() };
            assert_eq!(skips.missed(Index(applied)).count(), missed, "{executed_after} {applied}");
        }
    }
}
