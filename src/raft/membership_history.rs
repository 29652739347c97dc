//! The memberships in the log (R12).
//!
//! The history always equals what a scan of the snapshot and the log would find (S18). When log entries are
//! truncated, their memberships are removed too. A snapshot contains the membership at its position.

use super::membership::Membership;
use super::quorum::Voters;
use super::types::{Entry, Index, NodeId, Payload};

/// The memberships in the log, oldest first. Never empty. Each applies until the next one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MembershipHistory(Vec<Record>);

/// A membership and the index of its entry.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Record {
    index: Index,
    membership: Membership,
    /// The voters, computed once because they are needed often.
    voters: Voters,
}

impl Record {
    fn new(index: Index, membership: Membership) -> Record {
        Record { index, voters: membership.voters(), membership }
    }
}

impl MembershipHistory {
    /// A history with one membership, which applies from `index` on.
    pub(super) fn new(index: Index, membership: Membership) -> MembershipHistory {
        MembershipHistory(vec![Record::new(index, membership)])
    }

    fn last(&self) -> &Record {
        self.0.last().expect("the history is never empty")
    }

    /// The latest membership, committed or not.
    pub(super) fn active(&self) -> &Membership {
        &self.last().membership
    }

    /// The voters of the latest membership.
    pub(super) fn voters(&self) -> &Voters {
        &self.last().voters
    }

    /// The index of the latest membership.
    pub(super) fn index(&self) -> Index {
        self.last().index
    }

    /// The membership at `index`, which must not be before the first one in the history.
    pub(super) fn at(&self, index: Index) -> &Membership {
        let valid = self.0.iter().rev().find(|record| record.index <= index);
        &valid.expect("the history reaches back to the applied index").membership
    }

    /// The index of the last membership before `index`, if the history reaches back that far.
    pub(super) fn index_before(&self, index: Index) -> Option<Index> {
        self.0.iter().map(|record| record.index).rfind(|earlier| *earlier < index)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Membership> {
        self.0.iter().map(|record| &record.membership)
    }

    /// The latest membership that contains `id`.
    pub(super) fn latest_with(&self, id: NodeId) -> Option<&Membership> {
        self.0.iter().map(|record| &record.membership).rfind(|membership| membership.get(id).is_some())
    }

    /// Whether `id` is a voter in any membership of the history. A voter whose removal is not committed may
    /// still start an election (thesis 4.2.2).
    pub(super) fn is_voter_in_any(&self, id: NodeId) -> bool {
        self.0.iter().any(|record| record.voters.contains(id))
    }

    /// Replaces the memberships from `first` on by those in `entries`, which now follow in the log.
    pub(super) fn update<'a>(&mut self, first: Index, entries: impl Iterator<Item = &'a Entry>) {
        while self.0.len() > 1 && self.index() >= first {
            self.0.pop();
        }
        for (index, entry) in (first.0..).map(Index).zip(entries) {
            if let Payload::Membership(membership) = &entry.payload {
                self.push(index, Membership::clone(membership));
            }
        }
    }

    pub(super) fn push(&mut self, index: Index, membership: Membership) {
        assert!(index > self.index(), "membership entries have increasing indexes (S18)");
        self.0.push(Record::new(index, membership));
    }

    /// Removes memberships that are not needed for `index` and later entries.
    pub(super) fn compact(&mut self, index: Index) {
        while self.0.get(1).is_some_and(|next| next.index <= index) {
            self.0.remove(0);
        }
    }

    /// Replaces the memberships up to `index` by that of a snapshot that ends there. Later memberships remain
    /// only if their log entries remain (`keeps_tail`).
    pub(super) fn restore_snapshot(&mut self, index: Index, membership: Membership, keeps_tail: bool) {
        self.0.retain(|record| keeps_tail && record.index > index);
        self.0.insert(0, Record::new(index, membership));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::types::Term;
    use super::*;

    fn of(ids: &[u16]) -> Membership {
        Membership::of_voters(&ids.iter().map(|id| NodeId(*id)).collect::<Vec<_>>())
    }

    fn entry(ids: &[u16]) -> Entry {
        Entry { term: Term(1), payload: Payload::Membership(Arc::new(of(ids))) }
    }

    #[test]
    fn a_snapshot_replaces_earlier_memberships() {
        let mut memberships = MembershipHistory::new(Index(0), of(&[1]));
        memberships.update(Index(4), [&entry(&[1, 2]), &entry(&[2])].into_iter());
        let mut kept = memberships.clone();
        kept.restore_snapshot(Index(4), of(&[1, 2]), true);
        assert_eq!((kept.active(), kept.at(Index(4))), (&of(&[2]), &of(&[1, 2])));
        memberships.restore_snapshot(Index(9), of(&[7]), false);
        assert_eq!((memberships.active(), memberships.index()), (&of(&[7]), Index(9)));
    }

    #[test]
    fn compaction_keeps_the_membership_at_the_index() {
        let mut memberships = MembershipHistory::new(Index(0), of(&[1]));
        memberships.update(Index(4), [&entry(&[1, 2]), &entry(&[2])].into_iter());
        memberships.compact(Index(4));
        assert_eq!(memberships.0.len(), 2);
        assert_eq!(memberships.at(Index(4)), &of(&[1, 2]));
    }
}
