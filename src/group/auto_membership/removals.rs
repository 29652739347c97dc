//! The members that an administrator has just removed. They are about to be stopped, so they must not return.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_raft::{Membership, NodeId};

/// For how many election timeouts such a node is not added again.
const ELECTION_TIMEOUTS: u64 = 120;

/// Every node follows the removals, because it may become the leader.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// The members in the last turn.
    members: Vec<NodeId>,
    /// The member that this node has last removed by itself.
    pub(super) automatic: Option<NodeId>,
    /// The removed members, and when they may return.
    recent: BTreeMap<NodeId, Instant>,
}

impl Removals {
    /// Called in every turn.
    pub(super) fn update(&mut self, now: Instant, membership: &Membership, election_timeout: Span) {
        let present = membership.members().iter().map(|member| member.id);
        if present.clone().eq(self.members.iter().copied()) {
            return;
        }
        for id in std::mem::replace(&mut self.members, present.collect()) {
            if membership.get(id).is_none() && self.automatic.take_if(|own| *own == id).is_none() {
                self.recent.insert(id, now + election_timeout.times(ELECTION_TIMEOUTS));
            }
        }
        self.recent.retain(|id, until| now < *until && membership.get(*id).is_none());
    }

    /// Whether this node must not be added yet.
    pub(super) fn is_recent(&self, now: Instant, id: NodeId) -> bool {
        self.recent.get(&id).is_some_and(|until| now < *until)
    }
}
