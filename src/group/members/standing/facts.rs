//! Where the facts for [`Standing`](super::Standing) come from.

use super::{Duty, Obstacle, Phase};
use crate::peers::Peers;
use crate::{ClusterView, Group, Shared};

impl Group {
    /// Whether nothing keeps this node from a duty.
    pub fn may(&self, duty: Duty, peers: &Peers) -> bool {
        self.obstacle(duty, peers).is_none()
    }

    /// Begins or ends a phase. Nothing else writes the fields of `shared` that show the phases.
    pub fn set_phase(&mut self, phase: Phase, is_in: bool, shared: &mut Shared) {
        self.standing.set(phase, is_in);
        shared.is_starting = self.standing.is_in(Phase::Starting);
        shared.is_resuming = self.standing.is_in(Phase::Resuming);
        shared.is_shutting_down = self.standing.is_in(Phase::ShuttingDown);
    }

    #[inline]
    pub(crate) fn obstacle(&self, duty: Duty, peers: &Peers) -> Option<Obstacle> {
        match self.standing.obstacle(duty, |obstacle| self.has_obstacle(obstacle, peers)) {
            Some(Obstacle::Removed) if self.is_joining(peers) => Some(Obstacle::UnknownDirectory),
            other => other,
        }
    }

    #[inline]
    /// Whether an obstacle applies to this node at present. An obstacle is a condition that keeps a node from
    /// a duty, such as voting or serving clients; [`Obstacle::reason`] describes each one. Each fact is read
    /// from the part that owns it, so that no copy can be outdated.
    pub(crate) fn has_obstacle(&self, obstacle: Obstacle, peers: &Peers) -> bool {
        // A halted node executes no entries, because its store is wrong or an entry has caused a panic.
        let is_halted = || self.replica.condition().is_halted();
        match obstacle {
            Obstacle::In(phase) => self.standing.is_in(phase),
            Obstacle::Removed => self.replica.is_removed(),
            Obstacle::Superseded => self.is_superseded(),
            Obstacle::OtherHistory => self.log_conflicts.other_leader(&self.replica).is_some(),
            Obstacle::MayHaveToYield => self.may_have_to_yield(peers),
            Obstacle::UnknownDirectory => peers.identities.must_abstain(self.lacks_entries()),
            Obstacle::NoLeader => self.status().leader.is_none(),
            Obstacle::LeaderUnreachable => self.reachable_leader(peers).is_none(),
            Obstacle::CutOff => self.is_cut_off,
            Obstacle::DiskFull => self.is_disk_full,
            Obstacle::Halted => is_halted(),
            Obstacle::DataUnusable => !self.is_serving(self.id()),
            Obstacle::LeaderDataUnusable => self.status().leader.is_some_and(|it| !self.is_serving(it)),
            // The users and passwords in the store may be outdated, and must not grant access. That is so
            // until the node has executed the entries that it lost or that precede its joining. It is also so
            // on a halted node, if a working leader can still change the users.
            Obstacle::LacksUsers => {
                self.lacks_old_entries(peers) || is_halted() && self.has_working_leader(peers)
            }
        }
    }

    /// Whether this node has yet to become ready for the first time. Client libraries wait that long, so a
    /// node that will not serve them does not count.
    pub(crate) fn is_loading(&self, peers: &Peers) -> bool {
        let is_early = self.standing.is_in(Phase::Starting) || self.standing.is_in(Phase::AwaitingPassword);
        // A node that waits for the entry that adds it is no member yet, but will serve.
        is_early && matches!(self.obstacle(Duty::Serve, peers), None | Some(Obstacle::UnknownDirectory))
    }

    pub(crate) fn lacks_old_entries(&self, peers: &Peers) -> bool {
        let applied = self.replica.applied_position();
        applied < self.log_repair.former_end || peers.identities.is_newer_than(applied.index)
    }
}

impl ClusterView<'_> {
    /// Whether nothing keeps this node from a duty.
    pub fn may(&self, duty: Duty) -> bool {
        self.group.may(duty, self.peers)
    }

    /// Whether this node has yet to become ready for the first time, and is expected to.
    pub fn is_loading(&self) -> bool {
        self.group.is_loading(self.peers)
    }

    /// What keeps this node from a duty.
    pub fn obstacle(&self, duty: Duty) -> Option<Obstacle> {
        self.group.obstacle(duty, self.peers)
    }
}
