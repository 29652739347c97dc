//! What a group needs only while its node leads. The value ends with its term, so no field is ever reset.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_raft::{Index, NodeId, Status, Term};

/// The leader checks for silent nodes once in an election timeout, or in this time if that is longer.
const CHECK_INTERVAL_MIN: Span = Span::milliseconds(1_000);

/// After this number of checks, a node that is cut off has disconnected its subscribers.
const CHECKS_WITHOUT_CONNECTION: u32 = 5;

/// A node whose connection is open may be paused, and still have its subscribers. So it gets more checks.
const CHECKS_WITH_CONNECTION: u32 = 30;

/// What a leader has observed in one term.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    term: Term,
    /// In how many consecutive checks each node with subscribers was silent. Unlike a time, this does not
    /// grow while the leader itself is paused.
    silent_checks: BTreeMap<NodeId, u32>,
    checked_at: Option<Instant>,
    sample: Option<CommitSample>,
}

/// An uncommitted entry whose commit is timed.
#[derive(Debug)]
struct CommitSample {
    index: Index,
    appended_at: Instant,
}

impl Leadership {
    /// Makes `current` the value for the term that the node leads.
    pub(crate) fn follow(current: &mut Option<Leadership>, led: Option<Term>) {
        if current.as_ref().map(|it| it.term) != led {
            *current = led.map(|term| Leadership { term, ..Leadership::default() });
        }
    }

    pub(crate) fn is_check_due(&self, now: Instant, election_timeout: Option<Span>) -> bool {
        let interval = election_timeout.map_or(CHECK_INTERVAL_MIN, |it| it.max(CHECK_INTERVAL_MIN));
        self.checked_at.is_none_or(|at| at + interval <= now)
    }

    /// Records which nodes with subscribers are silent now.
    pub(crate) fn record_check(&mut self, now: Instant, silent: impl Iterator<Item = NodeId>) {
        let count = |node| (node, self.silent_checks.get(&node).map_or(1, |it| it.saturating_add(1)));
        self.silent_checks = silent.map(count).collect();
        self.checked_at = Some(now);
    }

    /// Whether a node has been silent for so long that its subscribers no longer count.
    pub(crate) fn has_lost_subscribers(&self, node: NodeId, is_connected: bool) -> bool {
        let checks_max = if is_connected { CHECKS_WITH_CONNECTION } else { CHECKS_WITHOUT_CONNECTION };
        self.silent_checks.get(&node).is_some_and(|checks| *checks >= checks_max)
    }

    /// Returns the time from appending an entry to its commit, when one is known. The next entry is measured
    /// only after the last one was committed.
    pub(crate) fn measure_commit(&mut self, now: Instant, status: Status) -> Option<Span> {
        if self.sample.is_none() && status.last.index > status.commit {
            self.sample = Some(CommitSample { index: status.last.index, appended_at: now });
        }
        self.sample.take_if(|it| it.index <= status.commit).map(|it| now - it.appended_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_checks_in_one_term_count() {
        let node = NodeId(2);
        let mut current = None;
        let mut check = |term, is_silent: bool| {
            Leadership::follow(&mut current, Some(Term(term)));
            let leader = current.as_mut().unwrap();
            leader.record_check(Instant(0), is_silent.then_some(node).into_iter());
            assert!(!leader.has_lost_subscribers(node, true) && !leader.is_check_due(Instant(1), None));
            leader.has_lost_subscribers(node, false)
        };
        for term in [1, 2] {
            assert_eq!((1..10).find(|_| check(term, true)), Some(CHECKS_WITHOUT_CONNECTION));
        }
        assert!(!check(2, false) && !check(2, true));
    }

    #[test]
    fn one_commit_is_measured_at_a_time() {
        let mut leader = Leadership::default();
        let mut status = Status::default();
        let times = [(10, 1, 0), (20, 2, 0), (35, 2, 1), (40, 2, 2)].map(|(now, last, commit)| {
            status.last.index = Index(last);
            status.commit = Index(commit);
            leader.measure_commit(Instant(now), status)
        });
        assert_eq!(times, [None, None, Some(Span(25)), None]);
    }
}
