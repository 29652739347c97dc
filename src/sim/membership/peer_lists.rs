//! The setting `peers` of each node.

use std::collections::BTreeMap;

use quorate_group::Roster;
use quorate_raft::NodeId;

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, Origin};

/// How many election timeouts the replacement of lost disks may take.
const TIMEOUTS_TO_RETURN: u64 = 100;

/// The machines that nodes list, in ascending order.
#[derive(Default)]
pub(crate) struct PeerLists {
    /// The list of each machine's last process, with `auto-membership`.
    used: BTreeMap<usize, Vec<usize>>,
    /// The lists from [`Fault::ChangePeers`]. They outlast processes and directories.
    changed: BTreeMap<usize, Vec<usize>>,
}

impl World {
    /// Restarts a node with any list that contains it, or with the usual one.
    pub(crate) fn change_peers(&mut self, at: usize) -> Checked {
        let share = self.prng.pick(&[0, 500, 500, 1_000]);
        let list: Vec<usize> =
            (0..self.machines.len()).filter(|it| *it == at || self.prng.chance(share)).collect();
        self.restart_with_list(at, list)
    }

    /// From its next start on, a node has all machines in its setting `peers`.
    pub(crate) fn list_all_peers(&mut self, at: usize) {
        self.lifecycle.peers.changed.insert(at, (0..self.machines.len()).collect());
    }

    pub(crate) fn restart_with_list(&mut self, at: usize, list: Vec<usize>) -> Checked {
        self.trace_line(|| format!("node {at} lists {list:?}"));
        if list.len() == self.machines.len() {
            self.lifecycle.peers.changed.remove(&at);
        } else {
            self.coverage.note(Fault::ChangePeers);
            self.lifecycle.peers.changed.insert(at, list);
        }
        self.kill(at, None)
    }

    /// Chooses the usual list for a new process with `auto-membership`. A founder may list only the founders,
    /// as before the cluster has grown.
    pub(crate) fn choose_peers(&mut self, at: usize) {
        let founders =
            if self.settings.origin == Origin::Empty { self.settings.config.voters.len() } else { 1 };
        // A second cluster would hide an injected bug.
        let is_spared = self.settings.tested_bug.is_some() && self.lifecycle.empty.contains_key(&at);
        let chance = if self.lifecycle.empty.contains_key(&at) { 100 } else { 400 };
        let is_outdated = !self.faults_stopped && at < founders && !is_spared && self.prng.chance(chance);
        let list = if is_outdated { (0..founders).collect() } else { self.wanted_peers(at) };
        self.lifecycle.peers.used.insert(at, list);
    }

    fn wanted_peers(&self, at: usize) -> Vec<usize> {
        let founders = self.settings.config.voters.len();
        let is_founding = at < founders && !self.has_cluster();
        (0..if is_founding { founders } else { self.machines.len() - self.lifecycle.retired.len() }).collect()
    }

    /// The list of a machine; `None` if it is the usual one without `auto-membership`.
    pub(crate) fn listed_peers(&self, at: usize) -> Option<Vec<usize>> {
        if self.bug == Some(Bug::KeepUnlistedMember) && !self.lifecycle.retired.is_empty() {
            return Some((0..self.machines.len()).collect());
        }
        let PeerLists { used, changed } = &self.lifecycle.peers;
        changed.get(&at).or(used.get(&at)).cloned()
    }

    /// L1: a majority that has the roster elects a leader, whatever its nodes list.
    pub(crate) fn await_leader_with_any_lists(&mut self) -> Checked {
        if self.lifecycle.peers.changed.is_empty() || self.has_damaged_files() || self.has_broken_commands() {
            return Ok(());
        }
        let mut others = self.incomplete_copies();
        others.extend((0..self.machines.len()).filter(|at| !self.has_complete_roster(*at)));
        let end = self.now + ELECTION_TIMEOUT.times(TIMEOUTS_TO_RETURN);
        while self.has_cluster() && !self.lacks_majority(&others) {
            if (0..self.machines.len()).any(|at| self.leads(at)) {
                break;
            }
            if self.now >= end {
                return fail("L1", format!("no leader with the lists {:?}", self.lifecycle.peers.changed));
            }
            let next = self.now + ELECTION_TIMEOUT;
            while self.step(next)? {}
        }
        Ok(())
    }

    /// Whether a node runs, and its log names the directories of all members.
    fn has_complete_roster(&self, at: usize) -> bool {
        self.machines[at].process.as_ref().is_some_and(|process| {
            let membership = process.replica().membership();
            let roster = Roster::of(membership);
            !membership.members().is_empty()
                && membership.members().iter().all(|member| roster.identity(member.id).is_some())
        })
    }

    /// L15: a voter that the leader calls gets its place back, whatever it lists.
    pub(crate) fn await_called_nodes(&mut self) -> Checked {
        let is_possible = self.settings.has_auto_membership()
            && self.has_roster()
            && !self.has_damaged_files()
            && !self.has_broken_commands();
        let Some(first @ (leader, _)) = self.latest_leader().filter(|_| is_possible) else { return Ok(()) };
        let end = self.now + ELECTION_TIMEOUT.times(TIMEOUTS_TO_RETURN);
        while self.latest_leader() == Some(first) && !self.lacks_majority(&[]) && self.bug.is_none() {
            let Some(at) = (0..self.machines.len()).find(|at| self.waits_for(*at, leader)) else { break };
            if self.now >= end {
                return fail("L15", format!("node {at} is no member, although its leader {leader} calls it"));
            }
            let next = self.now + ELECTION_TIMEOUT;
            while self.step(next)? {}
        }
        Ok(())
    }

    /// Whether a leader calls a node, and has yet to add its directory.
    fn waits_for(&self, at: usize, leader: usize) -> bool {
        let process = self.machines[leader].process.as_ref();
        let member = process.and_then(|it| it.replica().membership().get(NodeId(self.machines[at].id())));
        self.is_available(at)
            && (self.has_directory(at) || self.lifecycle.empty.contains_key(&at))
            && self.calls(leader, at)
            && member.is_none_or(|it| !it.role.is_learner() && !self.has_disk_of(at, it.since))
    }

    /// Ends [`Fault::ChangePeers`].
    pub(crate) fn undo_changes_of_peers(&mut self) -> Checked {
        for at in std::mem::take(&mut self.lifecycle.peers.changed).into_keys() {
            self.kill(at, None)?;
        }
        Ok(())
    }

    /// Restarts the nodes with `auto-membership` that do not list the wanted members, as the manual says for
    /// a cluster that grows or shrinks.
    pub(crate) fn list_wanted_peers(&mut self) -> Checked {
        for at in 0..self.machines.len() - self.lifecycle.retired.len() {
            let wanted = self.wanted_peers(at);
            if let Some(used) = self.lifecycle.peers.used.get_mut(&at).filter(|used| **used != wanted) {
                *used = wanted;
                self.kill(at, None)?;
            }
        }
        Ok(())
    }
}
