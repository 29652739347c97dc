//! Decides in which turns a node checks the members of its cluster.
//!
//! These checks review commit reports, probe for other clusters, add and remove members, find followers that
//! do not reply, and report all that. They run in every turn until the cluster is *settled*: it has a leader,
//! all nodes are connected and reply, and a whole turn has changed none of that. From then on, they run when
//! their input changes, and after each heartbeat interval.
//!
//! For example, a follower loses its connection. That is news, so the checks run in each turn until it is
//! back. Invariant: a turn skips the checks only if they would find nothing.

mod turn;

use quorate_base::time::Instant;
use quorate_raft::{Index, NodeId, Term};
use quorate_store::ClusterVersion;
pub use turn::are_members_checked;

/// What the last checks have found.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum MemberChecks {
    /// Something is in progress.
    #[default]
    Unsettled,
    /// Nothing was in progress at the end of the last turn. The next one must confirm that, because each
    /// check can use the results of later ones.
    Settling(CheckedInput),
    /// With this input, the checks find nothing before this time.
    Settled(CheckedInput, Instant),
}

/// The input of the checks that can change while the connections stay as they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CheckedInput {
    term: Term,
    leader: NodeId,
    version: Option<ClusterVersion>,
    /// These two show added and removed members as soon as the log has them, and so before the flush.
    member_count: usize,
    last_addition: Option<Index>,
}

impl MemberChecks {
    fn is_settled(self) -> bool {
        matches!(self, MemberChecks::Settled(..))
    }

    /// Makes the checks due if their time has come, or the input differs. `None` stands for news.
    fn trigger(&mut self, now: Instant, input: Option<CheckedInput>) {
        let is_unchanged = match *self {
            MemberChecks::Unsettled => false,
            MemberChecks::Settling(known) => input == Some(known),
            MemberChecks::Settled(known, until) => input == Some(known) && now < until,
        };

        if !is_unchanged {
            *self = MemberChecks::Unsettled;
        }
    }

    /// Records that the checks of a turn would find nothing before `until` with this input, if there is one.
    fn record(&mut self, input: Option<CheckedInput>, until: Instant) {
        assert!(!self.is_settled(), "the checks have run in this turn");

        *self = match input {
            None => MemberChecks::Unsettled,
            Some(input) if *self == MemberChecks::Settling(input) => MemberChecks::Settled(input, until),
            Some(input) => MemberChecks::Settling(input),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INPUT: CheckedInput = CheckedInput {
        term: Term(1),
        leader: NodeId(1),
        version: None,
        member_count: 3,
        last_addition: None,
    };

    #[test]
    fn a_cluster_is_settled_after_a_whole_turn_without_a_change() {
        let mut checks = MemberChecks::default();
        let mut turn = |at_beginning, at_end| {
            checks.trigger(Instant(0), at_beginning);
            checks.record(at_end, Instant(100));
            checks.is_settled()
        };

        assert!(!turn(Some(INPUT), Some(INPUT)));
        assert!(!turn(None, Some(INPUT)), "the turn began with news");
        assert!(turn(Some(INPUT), Some(INPUT)));
    }

    #[test]
    fn news_another_input_and_the_time_make_the_checks_due() {
        let stays_settled = |now, input| {
            let mut checks = MemberChecks::Settled(INPUT, Instant(100));
            checks.trigger(Instant(now), input);
            checks.is_settled()
        };

        assert!(stays_settled(99, Some(INPUT)));
        assert!(!stays_settled(100, Some(INPUT)));
        assert!(!stays_settled(0, None));
        assert!(!stays_settled(0, Some(CheckedInput { member_count: 2, ..INPUT })));
    }
}
