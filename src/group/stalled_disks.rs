//! Which nodes have a log write that does not end (R8), for monitoring.
//!
//! Such a node can still reply to heartbeats, and lags by few entries if little is written or nothing can be
//! committed. So it reports the stall itself. It repeats the report, and the others forget it after a while.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_raft::NodeId;

/// How often a report is repeated before the others would forget it.
const REPORTS_PER_TIMEOUT: u64 = 4;

/// The recent reports.
#[derive(Debug)]
pub(crate) struct StalledDisks {
    /// How long a report is valid.
    timeout: Span,
    /// The time of the last report of each node, including this one.
    reported_at: BTreeMap<NodeId, Instant>,
}

impl StalledDisks {
    pub(crate) fn new(timeout: Span) -> StalledDisks {
        StalledDisks { timeout, reported_at: BTreeMap::new() }
    }

    pub(crate) fn record_report(&mut self, now: Instant, node: NodeId) {
        self.reported_at.insert(node, now);
    }

    pub(crate) fn is_report_due(&self, now: Instant, node: NodeId) -> bool {
        let interval = self.timeout.divided(REPORTS_PER_TIMEOUT);
        self.reported_at.get(&node).is_none_or(|at| now - *at >= interval)
    }

    /// Forgets old reports, and returns the nodes of the others.
    pub(crate) fn nodes(&mut self, now: Instant) -> Vec<NodeId> {
        self.reported_at.retain(|_, at| now - *at < self.timeout);
        self.reported_at.keys().copied().collect()
    }
}
