//! What a replica needs only while it leads. The value ends with its term, so no field is ever reset.
//!
//! Pending replies are not here: a former leader still sends them when their entries are committed.

use quorate_raft::{Index, Term};
use quorate_store::ClusterVersion;

/// The kinds of entries that hold something back until the leader has applied them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proposal {
    /// Deletes expired keys, or corrects the wall offset.
    Internal,
    /// Removes the blocked clients of a disconnected node.
    Unblocking,
    /// Evicts keys, or raises the limit above which they are evicted.
    Eviction,
    /// Gives the cluster its unique id.
    Identification,
    /// A forwarded write that its follower must not commit by itself.
    Undelegated,
}

/// What a leader has proposed in one term.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    term: Term,
    /// The last entry for each [`Proposal`].
    last: [Option<Index>; Proposal::Undelegated as usize + 1],
    version: ClusterVersion,
    /// The end of the log at the latest comparison of the wall clocks.
    last_at_clock_check: Option<Index>,
}

impl Leadership {
    /// Makes `current` the value for the term that the replica leads. Returns whether a leadership has ended.
    pub(crate) fn follow(current: &mut Option<Leadership>, led: Option<Term>) -> bool {
        let has_ended = current.take_if(|it| Some(it.term) != led).is_some();
        if current.is_none() {
            *current = led.map(|term| Leadership { term, ..Leadership::default() });
        }
        has_ended
    }

    pub(crate) fn record(&mut self, kind: Proposal, index: Index) {
        self.last[kind as usize] = Some(index);
    }

    /// Whether an entry of this kind holds back the next one.
    pub(crate) fn is_pending(&self, kind: Proposal, applied: Index) -> bool {
        // An identification that had no effect, because it was skipped, must not be repeated without end.
        self.last[kind as usize]
            .is_some_and(|last| last > applied || matches!(kind, Proposal::Identification))
    }

    pub(crate) fn record_version(&mut self, version: ClusterVersion) {
        self.version = version;
    }

    /// The version for new entries. A proposed one applies to them even before it is committed.
    pub(crate) fn version(&self, active: ClusterVersion) -> ClusterVersion {
        active.max(self.version)
    }

    /// Records a comparison of the wall clocks while the log ends at `last`. Returns whether the cluster is
    /// idle: the log has not grown since the previous one, or ends with an entry of the leader itself.
    pub(crate) fn record_clock_check(&mut self, last: Index) -> bool {
        [self.last_at_clock_check.replace(last), self.last[Proposal::Internal as usize]].contains(&Some(last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_count_only_in_their_term() {
        for (led, remains) in [(Some(Term(1)), true), (Some(Term(2)), false), (None, false)] {
            let mut current = None;
            assert!(!Leadership::follow(&mut current, Some(Term(1))));
            current.as_mut().unwrap().record(Proposal::Eviction, Index(5));
            current.as_mut().unwrap().record_version(ClusterVersion::V5);
            assert_eq!(Leadership::follow(&mut current, led), !remains);
            assert_eq!(current.is_some(), led.is_some());
            let next = current.unwrap_or_default();
            assert_eq!(next.is_pending(Proposal::Eviction, Index(4)), remains);
            assert_eq!(next.version(ClusterVersion::V4) == ClusterVersion::V5, remains);
        }
    }

    #[test]
    fn an_entry_holds_back_its_own_kind_until_it_is_applied() {
        let mut leader = Leadership::default();
        leader.record(Proposal::Identification, Index(2));
        leader.record(Proposal::Internal, Index(5));
        assert_eq!([4, 5].map(|it| leader.is_pending(Proposal::Internal, Index(it))), [true, false]);
        assert!(!leader.is_pending(Proposal::Unblocking, Index(4)));
        assert!(leader.is_pending(Proposal::Identification, Index(4)));
    }

    #[test]
    fn only_entries_of_clients_end_idleness() {
        let mut leader = Leadership::default();
        leader.record(Proposal::Internal, Index(5));
        assert_eq!([4, 4, 5, 6].map(|it| leader.record_clock_check(Index(it))), [false, true, true, false]);
    }
}
