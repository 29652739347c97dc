//! How much data the disks of a majority can hold. Above it, the leader refuses writes that add data.
//!
//! A minority of smaller disks does not count: they can become full without stopping the cluster.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_raft::{Membership, NodeId};
use quorate_store::Rule;

use crate::capacity::Warning;
use crate::peers::{PeerMessage, Peers};
use crate::{Group, Notice};

/// How often the disk is measured while little is written.
const INTERVAL: Span = Span::milliseconds(1_000);

/// A node reports its capacity again when it has changed by the capacity divided by this.
const CHANGE_DIVISOR: u64 = 64;

/// How many bytes of keys and values the disk of each node can hold.
#[derive(Debug, Default)]
pub(crate) struct DiskCapacities {
    /// Of this node, and of those that have reported it.
    known: BTreeMap<NodeId, u64>,
    /// What this node has reported to the others on the present connections.
    reported: BTreeMap<NodeId, u64>,
    measured_at: Option<Instant>,
    /// Whether the capacity of the majority must be determined again, or another node needs a report.
    has_news: bool,
    warning: Warning,
}

impl DiskCapacities {
    /// Records the capacity of a node; 0 if that is unknown.
    pub(crate) fn set(&mut self, node: NodeId, bytes: u64) {
        if bytes > 0 {
            self.has_news |= self.known.insert(node, bytes) != Some(bytes);
        }
    }

    /// Called when a connection to another node was opened.
    pub(crate) fn connected(&mut self, peer: NodeId) {
        self.reported.remove(&peer);
        self.has_news = true;
    }

    /// The largest capacity that a majority has; 0 if a majority has not reported any.
    fn of_majority(&self, membership: &Membership) -> u64 {
        // A node that joins knows no members yet.
        if membership.members().is_empty() {
            return 0;
        }
        let is_held = |bytes: u64| {
            membership.has_quorum(|node| self.known.get(&node).is_none_or(|capacity| *capacity >= bytes))
        };
        let held = self.known.values().copied().filter(|bytes| is_held(*bytes)).max();
        held.filter(|_| !is_held(u64::MAX)).unwrap_or(0)
    }
}

impl Group {
    /// Measures the disk if that is due, reports its capacity, and updates the limit for the data.
    pub fn check_disk(&mut self, now: Instant, peers: &mut Peers, notices: &mut Vec<Notice>) {
        let (id, disk, capacities) = (self.id(), &mut self.snapshots.disk, &mut self.disk_capacities);
        let data = self.replica.store().databases().memory() as u64;
        if capacities.measured_at.is_none_or(|at| now - at >= INTERVAL) {
            disk.measure(data);
            disk.age_seconds += 1;
            (capacities.measured_at, capacities.has_news) = (Some(now), true);
        }
        let own = disk.capacity();
        capacities.set(id, own);
        if !std::mem::take(&mut capacities.has_news) {
            return;
        }
        // The restart for an upgrade can lower the capacity, and a leader of release 0.5.0 would evict keys
        // down to it. So that release keeps the last report, unless it only uses it to postpone its version.
        let is_enforced = self.replica.version().has(Rule::DiskCapacities);
        let needed = if is_enforced { Rule::NoEvictionForDisks } else { Rule::DiskCapacities };
        let membership = self.replica.membership();
        for peer in membership.members().iter().map(|member| member.id).filter(|peer| own > 0 && *peer != id)
        {
            let is_reported = capacities
                .reported
                .get(&peer)
                .is_some_and(|bytes| bytes.abs_diff(own) <= own / CHANGE_DIVISOR);
            if !is_reported
                && peers.supports(peer, needed)
                && peers.send(peer, &PeerMessage::DiskCapacity(own))
            {
                capacities.reported.insert(peer, own);
            }
        }
        let capacity = capacities.of_majority(membership);
        self.replica.set_disk_capacity(capacity);
        if capacities.warning.is_due(data, capacity) {
            notices.push(Notice::DiskLow { data, capacity });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_knows_no_members_has_no_limit() {
        let mut capacities = DiskCapacities::default();
        capacities.set(NodeId(1), 5);
        assert_eq!(capacities.of_majority(&Membership::of_voters(&[])), 0);
    }

    #[test]
    fn a_minority_of_small_or_unknown_disks_does_not_decide() {
        let voters = [1, 2, 3].map(NodeId);
        for (reported, expected) in [([1, 5, 9], 5), ([1, 5, 0], 5), ([1, 0, 0], 0), ([0, 0, 0], 0)] {
            let mut capacities = DiskCapacities::default();
            voters.into_iter().zip(reported).for_each(|(node, bytes)| capacities.set(node, bytes));
            capacities.set(NodeId(4), 7);
            assert_eq!(capacities.of_majority(&Membership::of_voters(&voters)), expected, "{reported:?}");
        }
    }
}
