//! Whether the members have a majority, and what they must become after the last fault (L15).

use quorate_base::identity::Incarnation;
use quorate_base::time::Span;
use quorate_raft::{MemberRole, Membership, NodeId};
use quorate_storage::node_files::NodeFiles;

use crate::environment::world::World;
use crate::oracle::{Violation, fail};
use crate::reports::excuse::Excuse;
use crate::runs::settings::ELECTION_TIMEOUT;

/// The time in which the members must follow the settings after the last fault.
const TIMEOUT: Span = ELECTION_TIMEOUT.times(400);

impl World {
    /// Whether the committed configuration, or a later one in any log, has no majority of available nodes
    /// with their disks.
    pub(crate) fn lacks_majority(&self, without: &[usize]) -> bool {
        let is_intact = |membership: &Membership, id: NodeId| {
            let at = usize::from(id.0);
            let has_disk = match self.lifecycle.empty.get(&at) {
                None => membership.get(id).is_some_and(|member| self.has_disk_of(at, member.since)),
                // A founder that is not formatted yet has its directory while the others know that.
                Some(incarnation) => self.is_recorded_founder(id, *incarnation, without),
            };
            has_disk && self.is_available(at) && !without.contains(&at)
        };
        self.has_cluster()
            && self.oracle.possible_memberships().any(|it| !it.has_quorum(|id| is_intact(it, id)))
    }

    fn is_recorded_founder(&self, id: NodeId, incarnation: Incarnation, without: &[usize]) -> bool {
        let can_tell =
            |at: &usize| self.has_directory(*at) && self.is_available(*at) && !without.contains(at);
        let read = |at: usize| NodeFiles::new(self.machines[at].data.file_disk.fork()).read_peers().ok();
        let mut files = (0..self.machines.len()).filter(can_tell).filter_map(read);
        files.any(|known| known.get(&id).is_some_and(|known| known.incarnation == incarnation))
    }

    /// Whether a machine is neither down nor disconnected for the rest of the run.
    pub(crate) fn is_available(&self, at: usize) -> bool {
        !self.is_unrecoverable(at) && !self.lifecycle.disconnected.contains(&at)
    }

    /// Whether a majority remains without this machine. The caller leaves out its fault otherwise.
    pub(crate) fn may_lose_directory(&self, at: usize) -> bool {
        let lacks_majority = self.lacks_majority(&[at]);
        if lacks_majority {
            self.coverage.excuse(Excuse::MajoritySpared);
        }
        !lacks_majority
    }

    /// Whether the conditions for an injected bug let no node stay down.
    pub(crate) fn needs_all_nodes(&self) -> bool {
        self.settings.changes_members() && self.settings.tested_bug.is_some()
    }

    /// Moves nodes to the majority of the machines until it contains a majority of the members. The creation
    /// of a cluster needs all.
    pub(crate) fn add_needed_members(&self, majority: &mut Vec<usize>, outsiders: &mut Vec<usize>) {
        let incomplete = self.incomplete_copies();
        while (!self.has_cluster() || self.lacks_majority(&[&outsiders[..], &incomplete].concat()))
            && let Some(at) = outsiders.pop_if(|at| !self.is_unrecoverable(*at))
        {
            majority.push(at);
        }
    }

    /// The machines with an older copy that still lacks entries. It elects no log without them.
    pub(crate) fn incomplete_copies(&self) -> Vec<usize> {
        let copies = self.lifecycle.directories.rolled_back.iter().copied();
        copies.filter(|at| self.oracle.lacks_entries(*at)).collect()
    }

    /// Whether a majority needs older copies, and no available node has the entries that they have lost.
    fn has_lost_entries_by_rollback(&self) -> bool {
        let nodes: Vec<usize> =
            (0..self.machines.len()).filter(|at| self.is_available(*at) && self.has_directory(*at)).collect();
        !self.lacks_majority(&[])
            && self.lacks_majority(&self.incomplete_copies())
            && !nodes
                .iter()
                .any(|at| self.leads(*at) || self.can_elect(&nodes, *at, self.oracle.last_stored(*at)))
    }

    /// After the faults, waits until the files of these nodes are repaired and the members are complete.
    /// Returns `false` if the cluster cannot continue.
    pub(crate) fn await_members(&mut self, majority: &mut Vec<usize>) -> Result<bool, Violation> {
        self.stop_waiting_for_directories();
        if !self.has_damaged_files() && self.has_lost_entries_by_rollback() {
            self.coverage.excuse(Excuse::MajorityLost);
            return Ok(false);
        }
        self.await_leader_with_any_lists()?;
        self.await_called_nodes()?;
        self.undo_changes_of_peers()?;
        self.check_lineage()?;
        self.empty_foreign_nodes()?;
        let has_changes = self.settings.changes_members() && self.settings.tested_bug.is_none();
        let is_open = || self.lacks_majority(&[]) || !self.is_administrator_done() || self.stages_lost_node();
        let must_wait = has_changes && is_open() || self.settings.has_auto_membership();
        Ok(self.await_repairs(majority)? && (!must_wait || self.await_voters()?))
    }

    /// Whether a node that is not available is about to become a voter. Its last acknowledgement may suffice
    /// for that, and the majority may then need it.
    fn stages_lost_node(&self) -> bool {
        let mut members = self.oracle.possible_memberships().flat_map(Membership::members);
        members.any(|it| matches!(it.role, MemberRole::Staging { .. }) && !self.is_available(it.id.0.into()))
    }

    /// L15: waits until the members are the wanted ones. Returns `false` if they have no majority.
    pub(crate) fn await_voters(&mut self) -> Result<bool, Violation> {
        let end = self.now + TIMEOUT;
        while self.now < end {
            let had_majority = !self.lacks_majority(&[]);
            self.list_wanted_peers()?;
            self.empty_foreign_nodes()?;
            self.call_administrator();
            self.remove_retired_without_roster();
            let next = self.now + ELECTION_TIMEOUT.times(if had_majority { 1 } else { 10 });
            while self.step(next)? {}
            if self.lacks_majority(&[]) {
                if !had_majority {
                    self.sometimes.majorities_lost += 1;
                    self.coverage.excuse(Excuse::MajorityLost);
                    return Ok(false);
                }
            } else if self.is_administrator_done()
                && (!self.settings.has_auto_membership() || self.are_all_voters())
            {
                return Ok(true);
            }
        }
        let members = self.machines.iter().map(|it| it.process.as_ref().map(|it| it.replica().membership()));
        fail("L15", format!("the members do not follow the settings: {:?}", members.collect::<Vec<_>>()))
    }

    /// Whether the available nodes run, and each knows that they are voters, and the retired ones are not.
    /// Learners, which only an administrator adds, stay what they are.
    pub(crate) fn are_all_voters(&self) -> bool {
        let is_complete = |membership: &Membership| {
            (0..self.machines.len()).all(|at| match membership.get(NodeId(self.machines[at].id())) {
                Some(member) if self.is_available(at) => {
                    matches!(member.role, MemberRole::Voter | MemberRole::Learner)
                        && self.has_disk_of(at, member.since)
                }
                Some(member) => member.role == MemberRole::Learner || !self.lifecycle.retired.contains(&at),
                None => !self.is_available(at),
            })
        };
        (0..self.machines.len()).filter(|at| self.is_available(*at)).all(|at| {
            self.machines[at].process.as_ref().is_some_and(|process| {
                is_complete(process.replica().membership())
                    && process.replica().status().leader.is_some()
                    && !process.node.peers.identities.must_abstain(false)
            })
        })
    }
}
