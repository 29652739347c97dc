//! The setting `peers` of each node.

use std::collections::BTreeMap;

use crate::bug::Bug;
use crate::excuse::Excuse;
use crate::fault::Fault;
use crate::oracle::Checked;
use crate::settings::Origin;
use crate::world::World;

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

    /// Ends [`Fault::ChangePeers`].
    pub(crate) fn undo_changes_of_peers(&mut self) -> Checked {
        for at in std::mem::take(&mut self.lifecycle.peers.changed).into_keys() {
            self.coverage.excuse(Excuse::IncompletePeers);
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
                if used.len() < wanted.len() {
                    self.coverage.excuse(Excuse::IncompletePeers);
                }
                *used = wanted;
                self.kill(at, None)?;
            }
        }
        Ok(())
    }
}
