//! The terms of all entries in a log, stored as the first index of each term.
//!
//! Recovery uses this to check the order of terms and the positions of snapshots, without keeping entries in
//! memory.

use quorate_raft::{Index, Term};

/// The terms of the entries of a log. They never decrease.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Terms {
    /// The index of the first entry of each term.
    first_entries: Vec<(Index, Term)>,
}

impl Terms {
    /// The term of the last entry, if there is any.
    pub(super) fn last(&self) -> Option<Term> {
        self.first_entries.last().map(|(_, term)| *term)
    }

    /// The term of the entry at `index`, which must not be after the last one; `None` before the first one.
    pub(super) fn at(&self, index: Index) -> Option<Term> {
        let count = self.first_entries.partition_point(|(first, _)| *first <= index);
        self.first_entries[..count].last().map(|(_, term)| *term)
    }

    /// Removes the entries from `first` on.
    pub(super) fn truncate(&mut self, first: Index) {
        let kept_count = self.first_entries.partition_point(|(index, _)| *index < first);
        self.first_entries.truncate(kept_count);
    }

    /// Forgets the terms that end before the entry `first`.
    pub(super) fn remove_before(&mut self, first: Index) {
        let count = self.first_entries.partition_point(|(index, _)| *index <= first);
        self.first_entries.drain(..count.saturating_sub(1));
    }

    /// The first entry with a higher term than this one.
    pub(super) fn first_above(&self, term: Term) -> Option<Index> {
        let count = self.first_entries.partition_point(|(_, other)| *other <= term);
        self.first_entries.get(count).map(|(index, _)| *index)
    }

    /// Records the term of a new last entry.
    pub(super) fn push(&mut self, index: Index, term: Term) {
        if self.last() != Some(term) {
            self.first_entries.push((index, term));
        }
    }

    /// Removes all entries.
    pub(super) fn clear(&mut self) {
        self.first_entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_found_after_truncation() {
        let mut terms = Terms::default();
        for (index, term) in [(5, 1), (6, 1), (7, 2), (8, 4), (9, 4)] {
            terms.push(Index(index), Term(term));
        }
        let found =
            |terms: &Terms| (5..10).map(|index| terms.at(Index(index)).unwrap().0).collect::<Vec<_>>();
        assert_eq!(found(&terms), [1, 1, 2, 4, 4]);
        terms.truncate(Index(9));
        assert_eq!(terms.last(), Some(Term(4)));
        terms.truncate(Index(8));
        assert_eq!(terms.last(), Some(Term(2)));
        terms.truncate(Index(6));
        assert_eq!((terms.last(), terms.at(Index(4))), (Some(Term(1)), None));
        terms.clear();
        assert_eq!(terms.last(), None);
    }
}
