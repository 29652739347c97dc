//! Chooses the cluster version that a leader activates: the highest one that all members allow.
//!
//! A node allows what its release supports, unless its setting `cluster-version-max` is lower. One such
//! member is enough to hold the version, because an activation cannot be undone. The setting does not limit
//! what the node supports, so a higher version that is active stays.

use quorate_base::time::Now;
use quorate_raft::NodeId;
use quorate_store::{ClusterVersion, Rule};

use crate::peers::Peers;
use crate::{Group, Notice, Shared};

/// Keeps the cluster of this node from activating a higher version than this one.
pub fn hold_version(group: &mut Group, version: ClusterVersion) {
    group.held_version = Some(version);
}

impl Group {
    /// The highest version that this node allows.
    pub(crate) fn version_max(&self, peers: &Peers) -> ClusterVersion {
        let latest = peers.identities.versions.supported.latest;
        self.held_version.map_or(latest, |held| held.min(latest))
    }

    /// The highest version that another node allows. `None` until it has connected and said so.
    fn version_max_of(&self, node: NodeId, peers: &Peers) -> Option<ClusterVersion> {
        let latest = peers.supported(node)?.latest;
        if !latest.has(Rule::HeldVersions) {
            return Some(latest);
        }
        self.records.version_max(node).map(|allowed| allowed.min(latest))
    }

    /// Activates the highest version that all members allow. A member that has not told this node allows only
    /// the active one. In a new cluster, which has no version yet, such members do not count: they have no
    /// data.
    pub(crate) fn activate_version(&mut self, now: Now, peers: &Peers, shared: &mut Shared) {
        let own = self.version_max(peers);
        if self.replica.version() >= own {
            return;
        }

        let unknown = peers.identities.versions.active.unwrap_or(own);
        let allowed = |node| {
            if node == self.id() { own } else { self.version_max_of(node, peers).unwrap_or(unknown).min(own) }
        };
        let common = shared.members.iter().map(|member| allowed(member.id)).min();

        let note = self.replica.upgrade(now, common.unwrap_or_default());
        shared.notices.extend(note.map(Notice::from));
    }
}
