//! The end of a run with `auto-membership`: the last node leaves the cluster, or must not leave it.

use quorate_raft::{Change, NodeId};
use quorate_store::Rule;

use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::settings::ELECTION_TIMEOUT;

/// For how many election timeouts a wrong change is awaited. A restart of the leader takes about half.
const TIMEOUTS_TO_WATCH: u64 = 12;

impl World {
    /// Runs one of the three cases.
    pub(crate) fn retire_last_node(&mut self) -> Checked {
        let last = self.machines.len() - 1;
        if !self.may_lose_directory(last) {
            return Ok(());
        }
        let leader = self.latest_leader().map(|(at, _)| at).filter(|at| *at != last && self.has_roster());
        let is_plain = self.settings.tested_bug.is_none() && self.is_available(last) && self.are_all_voters();
        match (leader.filter(|_| is_plain), self.prng.below(4)) {
            (Some(leader), 0) => self.check_lasting_removal(leader, last),
            (Some(leader), 1) => self.check_single_list(leader, last),
            _ => {
                // L15: it is taken out of all settings, so it must be removed.
                self.lifecycle.retired.insert(last);
                self.stop_for_good(last)?;
                self.await_voters().map(drop)
            }
        }
    }

    /// D14: a node that an administrator has removed stays out, also after a restart of the leader.
    fn check_lasting_removal(&mut self, leader: usize, last: usize) -> Checked {
        self.lifecycle.retired.insert(last);
        self.request_removal(last);
        self.watch(3)?;
        let was_removed = !self.is_member_anywhere(last);
        self.kill(leader, None)?;
        self.watch(TIMEOUTS_TO_WATCH)?;
        match was_removed && self.is_member_anywhere(last) {
            true => fail("D14", format!("node {last} was removed, and is a member again")),
            false => Ok(()),
        }
    }

    /// D14: a member that is down stays if only one node has taken it out of `peers`.
    fn check_single_list(&mut self, leader: usize, last: usize) -> Checked {
        self.restart_with_list(leader, (0..last).collect())?;
        self.stop_for_good(last)?;
        self.watch(TIMEOUTS_TO_WATCH)?;
        match self.is_member_anywhere(last) {
            true => Ok(()),
            false => fail("D14", format!("node {last} was removed for the setting of node {leader}")),
        }
    }

    /// Before cluster version 8, only an administrator removes a member.
    pub(crate) fn remove_retired_without_roster(&mut self) {
        if let Some(at) = self.lifecycle.retired.first().copied()
            && self.latest_leader().is_some()
            && !self.has_roster()
        {
            self.coverage.excuse(Excuse::OlderVersion);
            self.request_removal(at);
        }
    }

    pub(crate) fn has_roster(&self) -> bool {
        let mut processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        processes.any(|process| process.replica().store().version().has(Rule::Rosters))
    }

    fn request_removal(&mut self, at: usize) {
        let remove = vec![NodeId(self.machines[at].id())];
        self.request_change(&Change::PromoteAndRemove { promote: Vec::new(), remove });
    }

    /// Whether a machine is in the committed membership, or in a later one.
    fn is_member_anywhere(&self, at: usize) -> bool {
        self.oracle.possible_memberships().any(|it| it.get(NodeId(self.machines[at].id())).is_some())
    }

    fn stop_for_good(&mut self, at: usize) -> Checked {
        self.kill(at, None)?;
        self.machines[at].is_lost = true;
        Ok(())
    }

    fn watch(&mut self, timeouts: u64) -> Checked {
        let end = self.now + ELECTION_TIMEOUT.times(timeouts);
        while self.step(end)? {}
        Ok(())
    }
}
