//! Several clusters on the machines of one run (D10, D12).
//!
//! The oracle and the clients follow one cluster. A node is *foreign* if its directory belongs to another:
//! the one before a recovery, or one that empty nodes have created. It runs, and uses the same network.

use quorate_base::identity::ClusterId;
use quorate_group::Roster;
use quorate_raft::NodeId;

use crate::environment::machine::Process;
use crate::environment::world::World;
use crate::oracle::{Checked, Violation, fail};
use crate::reports::excuse::Excuse;
use crate::runs::settings::ELECTION_TIMEOUT;

/// For how many election timeouts without faults two clusters may serve.
const TIMEOUTS_TO_NOTICE: u64 = 15;

impl Process {
    /// Whether this node wants another one that is no member, and has its address.
    fn misses(&self, id: NodeId) -> bool {
        self.node.group.member_health(&self.node.peers).missing.contains(&id)
            && self.node.peers.address(id).is_some()
    }

    /// Whether this node takes another one for a member, and has its address.
    fn knows_member(&self, id: NodeId) -> bool {
        self.replica().membership().get(id).is_some() && self.node.peers.address(id).is_some()
    }
}

impl World {
    pub(crate) fn is_foreign(&self, at: usize) -> bool {
        self.cluster_of(at) != self.cluster()
    }

    /// The cluster of a machine's last directory.
    pub(crate) fn cluster_of(&self, at: usize) -> ClusterId {
        self.machines[at].data.settings.identity.cluster
    }

    /// Whether the cluster was created, and has left anything.
    pub(crate) fn has_cluster(&self) -> bool {
        self.oracle.committed() > 0
            || self.lifecycle.directories.is_any_away()
            || (0..self.machines.len()).any(|at| self.has_directory(at))
    }

    /// D10: checks that an empty node may create a cluster, and returns the id of that cluster.
    pub(crate) fn check_creation(&mut self, at: usize, founders: &[NodeId]) -> Result<ClusterId, Violation> {
        if !self.has_cluster() {
            self.oracle.begin_empty(founders);
            self.lifecycle.claims.clear();
            return Ok(self.cluster());
        }
        // A directory can return after its node has answered.
        let had_data =
            |it: &usize| self.has_directory(*it) && !self.lifecycle.directories.returned.contains(it);
        if let Some(other) = self.listed_peers(at).into_iter().flatten().find(had_data) {
            return fail("D10", format!("node {at} creates a cluster, although node {other} has data"));
        }
        let is_unlisted = |other: &usize| !founders.contains(&NodeId(self.machines[*other].id()));
        if let Some(other) = self.lifecycle.processes[&at].callers().filter(is_unlisted).find(had_data) {
            return fail("D10", format!("node {at} creates a cluster, although member {other} calls it"));
        }
        self.coverage.excuse(Excuse::AllPeersEmpty);
        Ok(ClusterId(self.prng.next_u64()))
    }

    /// Whether a running node wants another machine as a member, has its address, and can reach it.
    pub(crate) fn calls(&self, from: usize, to: usize) -> bool {
        let (machine, id) = (&self.machines[from], NodeId(self.machines[to].id()));
        let process = machine.process.as_ref().filter(|_| !machine.is_paused && !self.is_foreign(from));
        self.can_reach(from, to) && process.is_some_and(|it| it.knows_member(id) || it.misses(id))
    }

    fn can_reach(&self, from: usize, to: usize) -> bool {
        [(from, to), (to, from)].iter().all(|path| {
            !self.network.is_blocked(self.now, *path)
                && self.network.refused.get(path).is_none_or(|end| *end <= self.now)
        })
    }

    /// D12: after the faults, a recovered cluster and its predecessor do not both have a leader, if it is
    /// declared or has the address of the voter from which it was made. Two leaders with one cluster id are
    /// found by the oracle.
    pub(crate) fn check_lineage(&mut self) -> Checked {
        let machines = 0..self.machines.len();
        let is_old = |world: &World, at: usize| Some(world.cluster_of(at)) == world.lifecycle.predecessor;
        if !machines.clone().any(|at| is_old(self, at)) {
            return Ok(());
        }
        let end = self.now + ELECTION_TIMEOUT.times(TIMEOUTS_TO_NOTICE);
        while self.step(end)? {}
        for old in machines.clone() {
            let machine = &self.machines[old];
            let leader = machine.process.as_ref().and_then(|it| it.replica().status().leader);
            let is_member = |at: usize| {
                let id = NodeId(self.machines[at].id());
                machine.process.as_ref().zip(self.lifecycle.first_roster.as_ref()).is_some_and(|(it, new)| {
                    let membership = it.replica().membership();
                    let lineage = new.lineage(self.cluster(), self.oracle.committed_store());
                    it.knows_member(id)
                        && membership.will_vote(id)
                        && it.node.peers.identities.recorded().get(&id).map(|known| known.incarnation)
                            == self.settings.recovered_directory
                        && !Roster::of(membership).has_joined_after(id, lineage)
                })
            };
            let counts = |at: usize| self.lifecycle.is_declared || is_member(at);
            if is_old(self, old)
                && leader == Some(NodeId(machine.id()))
                && let Some(new) =
                    machines.clone().find(|at| self.leads(*at) && counts(*at) && self.can_reach(old, *at))
            {
                return fail("D12", format!("node {old} leads the old cluster, and node {new} the new one"));
            }
        }
        Ok(())
    }

    /// An administrator empties the directories of other clusters.
    pub(crate) fn empty_foreign_nodes(&mut self) -> Checked {
        for at in 0..self.machines.len() {
            if self.is_foreign(at) && !self.lifecycle.empty.contains_key(&at) {
                self.coverage.excuse(Excuse::DataOfOtherCluster);
                self.wipe(at)?;
            }
        }
        Ok(())
    }
}
