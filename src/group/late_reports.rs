//! What a node knows about missing reports of subscribers; `subscribers` has the rules.

use std::collections::BTreeMap;

use quorate_base::time::Instant;
use quorate_raft::NodeId;

/// The nodes whose subscribers may differ from those in the store.
#[derive(Debug, Default)]
pub(crate) struct LateReports {
    /// The nodes with uncounted subscribers, this one included, each with the time at which the first script
    /// began to wait for it.
    pub(crate) uncounted: BTreeMap<NodeId, Option<Instant>>,
    /// In how many consecutive checks each node was silent. Unlike a time, this does not grow while the
    /// leader itself is paused.
    pub(crate) silent_checks: BTreeMap<NodeId, u32>,
    pub(crate) next_check: Instant,
}

impl LateReports {
    /// Records whether a node has uncounted subscribers.
    pub(crate) fn set_uncounted(&mut self, node: NodeId, has_uncounted: bool) {
        match has_uncounted {
            true => self.uncounted.insert(node, None),
            false => self.uncounted.remove(&node),
        };
    }
}
