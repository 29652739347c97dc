//! The indexes and terms of consecutive entries, and where they continue another log (R38).

use quorate_raft::{Index, LogOutline, Position, Term};

use super::terms::Terms;

/// Consecutive entries of a log, without their content.
#[derive(Clone, Debug)]
pub(super) struct Extent {
    pub(super) first: Index,
    /// The term of the entry before `first`. `None`: it was in a damaged record.
    pub(super) previous: Option<Term>,
    /// The index after the last entry.
    pub(super) next: Index,
    pub(super) terms: Terms,
    /// The entries up to this index are committed.
    pub(super) commit: Index,
}

impl Extent {
    /// An extent without entries, which will begin at `first`.
    pub(super) fn new(first: Index, previous: Option<Term>) -> Extent {
        Extent { first, previous, next: first, terms: Terms::default(), commit: Index(0) }
    }

    /// The last entry, or else the position before the extent.
    pub(super) fn last(&self) -> Position {
        let index = self.next.previous();
        Position { index, term: self.term_at(index).unwrap_or_default() }
    }

    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if (self.first..self.next).contains(&index) {
            return self.terms.at(index);
        }
        self.previous.filter(|_| index.next() == self.first)
    }

    /// Replaces the entries from `first` on by entries with these terms. `commit`: the commit index then.
    pub(super) fn append(&mut self, first: Index, terms: impl Iterator<Item = Term>, commit: Index) {
        self.terms.truncate(first);
        self.next = first;
        for term in terms {
            self.terms.push(self.next, term);
            self.next = self.next.next();
        }
        self.commit = self.commit.max(commit.min(self.next.previous()));
    }

    /// Removes the entries that a snapshot up to this position contains.
    pub(super) fn start_after(&mut self, start: Position) {
        (self.first, self.previous) = (start.index.next(), Some(start.term));
        self.terms.remove_before(self.first);
        self.commit = self.commit.max(start.index);
    }

    /// The position in another log after which this extent has entries for it. They replace entries of that
    /// log only if they are committed, or lead to a more up-to-date log.
    pub(super) fn link(&self, outline: &LogOutline) -> Option<Position> {
        // There is only one sequence of committed entries.
        let after_commit = Index(outline.commit.index.0.saturating_add(1));
        let by_commit = (self.first..=self.commit).contains(&after_commit).then_some(outline.commit);
        let link = outline.term_ends.iter().find_map(|end| self.last_shared(*end)).or(by_commit)?;
        let end = *outline.term_ends.first()?;
        let is_better = link == end || self.last() > end || self.commit > link.index;
        (is_better && link.index >= outline.commit.index && link.index.next() < self.next).then_some(link)
    }

    /// The last entry of `end.term` that is in a log with the entry `end`, and in or directly before this
    /// extent. All entries of a term are from the log of its leader, in which they are consecutive.
    fn last_shared(&self, end: Position) -> Option<Position> {
        let own_end = self.terms.first_above(end.term).unwrap_or(self.next).max(self.first).previous();
        let index = end.index.min(own_end);
        let by_next_entry =
            || self.term_at(self.first).filter(|_| index == end.index && index.next() == self.first);
        (self.term_at(index).or_else(by_next_entry) == Some(end.term)).then_some(Position { index, ..end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at((index, term): (u64, u64)) -> Position {
        Position { index: Index(index), term: Term(term) }
    }

    /// Where the entries 11 to 14, with the terms 3, 3, 5 and 5, continue a log with these ends of terms.
    fn link(own_commit: u64, commit: (u64, u64), term_ends: &[(u64, u64)]) -> Option<Position> {
        let mut extent = Extent::new(Index(11), None);
        extent.append(Index(11), [3, 3, 5, 5].map(Term).into_iter(), Index(own_commit));
        extent
            .link(&LogOutline { commit: at(commit), term_ends: term_ends.iter().copied().map(at).collect() })
    }

    #[test]
    fn entries_continue_a_log_with_an_entry_of_the_same_term() {
        for end in [(10, 3), (11, 3), (12, 3), (13, 5)] {
            assert_eq!(link(0, (9, 3), &[end]), Some(at(end)));
        }
        for end in [(9, 3), (10, 2), (11, 2), (14, 5), (15, 5), (10, 4)] {
            assert_eq!(link(0, (9, 2), &[end]), None, "{end:?}");
        }
    }

    #[test]
    fn committed_entries_continue_a_committed_log() {
        assert_eq!(link(11, (10, 2), &[(10, 2)]), Some(at((10, 2))));
        assert_eq!(link(10, (10, 2), &[(10, 2)]), None);
        assert_eq!(link(11, (9, 2), &[(10, 2)]), None);
    }

    #[test]
    fn only_better_entries_replace_others() {
        assert_eq!(link(0, (11, 3), &[(20, 4), (12, 3)]), Some(at((12, 3))));
        assert_eq!(link(0, (11, 3), &[(20, 3)]), Some(at((12, 3))));
        assert_eq!(link(12, (11, 3), &[(13, 6), (12, 3)]), None);
        assert_eq!(link(13, (11, 3), &[(13, 6), (12, 3)]), Some(at((12, 3))));
        assert_eq!(link(0, (13, 3), &[(20, 3)]), None, "committed entries stay");
    }
}
