//! Whether a node may vote and lead, if its log may not be the one that it has promised (R18, R38, R41).

use super::types::Position;

/// What a node knows about entries that its log may lack. `last` is always the end of that log.
#[derive(Debug, Default)]
pub(super) struct Eligibility {
    abstention: Abstention,
    /// Where the log ended before it was damaged.
    lost_end: Option<Position>,
    /// The latest entry that another node has reported as committed.
    reported_commit: Position,
    /// Whether this process has granted a vote, to itself or another node.
    has_voted: bool,
}

/// When a node takes no part in elections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Abstention {
    #[default]
    Never,
    /// The node has lost its data. Together with other such nodes, it could create a new, empty cluster
    /// beside the node that still has the data.
    WhileEmpty,
    Always,
}

impl Eligibility {
    pub(super) fn record_lost_data(&mut self) {
        self.abstention = self.abstention.max(Abstention::WhileEmpty);
    }

    /// Returns whether the abstention begins. Its end also ends the effect of lost data.
    pub(super) fn abstain(&mut self, abstains: bool) -> bool {
        let is_change = abstains != (self.abstention == Abstention::Always);
        if is_change {
            self.abstention = if abstains { Abstention::Always } else { Abstention::Never };
        }
        is_change && abstains
    }

    pub(super) fn record_commit(&mut self, commit: Position) {
        self.reported_commit = self.reported_commit.max(commit);
    }

    pub(super) fn forget_commit(&mut self) {
        self.reported_commit = Position::default();
    }

    pub(super) fn record_vote(&mut self) {
        self.has_voted = true;
    }

    pub(super) fn set_lost_end(&mut self, end: Option<Position>) {
        self.lost_end = end;
    }

    pub(super) fn lost_end(&self) -> Option<Position> {
        self.lost_end
    }

    /// Whether a candidate whose log ends at `candidate` may get the vote of this node (5.4.1).
    ///
    /// `is_transfer`: the leader has requested the election. After a vote of this process, that leader either
    /// has all entries that the log may have lost, or has served without them. So reports do not count.
    pub(super) fn may_vote_for(&self, last: Position, candidate: Position, is_transfer: bool) -> bool {
        // A damaged log counts as if it were complete (R38), so it is not empty even if no entry is left.
        let promised = last.max(self.lost_end.unwrap_or_default());
        let abstains = match self.abstention {
            Abstention::Never => false,
            Abstention::WhileEmpty => promised == Position::default(),
            Abstention::Always => true,
        };
        let satisfies_reports = candidate >= self.reported_commit || is_transfer && self.has_voted;

        !abstains && candidate >= promised && satisfies_reports
    }

    /// Whether this node may become the leader.
    pub(super) fn may_lead(&self, last: Position, is_transfer: bool) -> bool {
        self.lost_end.is_none() && self.may_vote_for(last, last, is_transfer)
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::{Index, Term};
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: Index(index) }
    }

    #[test]
    fn no_log_without_a_reported_commit_gets_a_vote() {
        let mut node = Eligibility::default();
        node.record_commit(at(2, 9));
        node.record_commit(at(1, 3));
        for (candidate, is_granted) in [(at(2, 8), false), (at(1, 20), false), (at(2, 9), true)] {
            assert_eq!(node.may_vote_for(at(1, 5), candidate, false), is_granted, "{candidate:?}");
            assert_eq!(node.may_lead(candidate, false), is_granted, "{candidate:?}");
        }
    }

    #[test]
    fn only_a_process_that_has_voted_prefers_its_leader_to_a_report() {
        let mut node = Eligibility::default();
        node.record_commit(at(2, 9));
        assert!(!node.may_vote_for(at(2, 5), at(2, 5), true));

        node.record_vote();
        assert!(node.may_vote_for(at(2, 5), at(2, 5), true));
        assert!(!node.may_vote_for(at(2, 5), at(2, 5), false));
        assert!(!node.may_vote_for(at(2, 5), at(2, 4), true));
    }

    #[test]
    fn a_damaged_node_votes_as_before_and_does_not_lead() {
        let mut node = Eligibility::default();
        node.set_lost_end(Some(at(2, 9)));
        assert!(
            node.may_vote_for(at(1, 5), at(2, 9), false) && !node.may_vote_for(at(1, 5), at(2, 8), false)
        );
        assert!(!node.may_lead(at(2, 9), false), "the entries must be on the disk again");
    }

    #[test]
    fn a_node_that_has_lost_its_data_abstains_while_it_is_empty() {
        let (mut node, empty) = (Eligibility::default(), Position::default());
        node.record_lost_data();
        assert!(!node.abstain(false) && !node.may_lead(empty, false) && node.may_lead(at(1, 1), false));
        assert!(node.abstain(true) && !node.abstain(true) && !node.may_lead(at(1, 1), false));
        node.abstain(false);
        assert!(node.may_lead(empty, false));
    }
}
