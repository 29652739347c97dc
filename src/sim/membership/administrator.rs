//! An administrator who replaces members under their ids, and adds empty nodes, like `quorate member`.
//!
//! With `auto-membership`, that is only done for [`Fault::ReplaceMember`], where it competes with the leader,
//! for learners, and after the faults for nodes that were removed.

use std::collections::BTreeSet;

use quorate_group::Roster;
use quorate_raft::{Change, Index, MemberRole, Membership, NodeId};

use crate::environment::events::Event;
use crate::environment::wires::address_of;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::Checked;
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

#[derive(Default)]
pub(crate) struct Administrator {
    /// The machines that are being replaced or added.
    joining: BTreeSet<usize>,
    is_visit_queued: bool,
}

impl World {
    /// Empties the directory of a node, and replaces the node by hand.
    pub(crate) fn replace_member(&mut self, at: usize) -> Checked {
        if self.has_directory(at) && self.may_lose_directory(at) {
            self.wipe(at)?;
            self.coverage.note(Fault::ReplaceMember);
            self.lifecycle.administrator.joining.insert(at);
            self.call_administrator();
        }
        Ok(())
    }

    /// Makes the administrator look at the cluster soon, if there is work.
    pub(crate) fn call_administrator(&mut self) {
        if !self.is_administrator_done() && !self.lifecycle.administrator.is_visit_queued {
            self.lifecycle.administrator.is_visit_queued = true;
            let pause = up_to(&mut self.prng, ELECTION_TIMEOUT);
            self.enqueue(pause, Event::Administer);
        }
    }

    pub(crate) fn is_administrator_done(&self) -> bool {
        !(0..self.machines.len()).any(|at| self.needs_administrator(at))
    }

    fn needs_administrator(&self, at: usize) -> bool {
        let is_by_hand = !self.settings.has_auto_membership();
        let has_lost_disk = |membership: &Membership| {
            membership.get(NodeId(self.machines[at].id())).is_some_and(|member| {
                (is_by_hand || member.role == MemberRole::Learner) && !self.has_disk_of(at, member.since)
            })
        };
        self.is_available(at)
            && (self.lifecycle.administrator.joining.contains(&at)
                || is_by_hand && self.lifecycle.empty.contains_key(&at)
                || !is_by_hand && self.faults_stopped && self.stays_removed(at)
                || self.oracle.possible_memberships().any(has_lost_disk))
    }

    /// Whether a node has data, and is neither a member nor wanted as one.
    fn stays_removed(&self, at: usize) -> bool {
        let id = NodeId(self.machines[at].id());
        let is_out = |it: &Membership| it.get(id).is_none() && Roster::of(it).wants(id) != Some(true);
        self.has_directory(at)
            && !self.lifecycle.retired.contains(&at)
            && self.oracle.possible_memberships().any(is_out)
    }

    /// Takes the next step for each node that needs it.
    pub(crate) fn administer(&mut self) -> Checked {
        self.lifecycle.administrator.is_visit_queued = false;
        for at in 0..self.machines.len() {
            let is_waiting =
                self.lifecycle.empty.contains_key(&at) && !self.lifecycle.directories.is_awaited_by(at);
            if self.needs_administrator(at) && (is_waiting || self.has_directory(at)) {
                self.continue_replacement(at)?;
            }
        }
        self.call_administrator();
        Ok(())
    }

    fn continue_replacement(&mut self, at: usize) -> Checked {
        let (id, is_by_hand) = (NodeId(self.machines[at].id()), !self.settings.has_auto_membership());
        let disks =
            self.oracle.possible_memberships().map(|it| Some(self.has_disk_of(at, it.get(id)?.since)));
        let disks: Vec<Option<bool>> = disks.collect();
        if disks.iter().all(|has_disk| *has_disk == Some(true)) {
            self.lifecycle.administrator.joining.remove(&at);
        } else if disks.contains(&Some(false)) && !disks.contains(&Some(true)) {
            if is_by_hand && self.has_directory(at) {
                self.wipe(at)?;
            }
            self.request_change(&Change::PromoteAndRemove { promote: Vec::new(), remove: vec![id] });
        } else if self.has_directory(at) {
            let note = address_of(self.settings.shard, at).to_string().into();
            self.request_change(&Change::AddVoter { id, note, replaces: None });
        } else if is_by_hand {
            self.lifecycle.administrator.joining.insert(at);
            self.join(at);
        }
        Ok(())
    }

    /// Starts an empty machine that is no member with the setting `join`.
    pub(crate) fn join(&mut self, at: usize) {
        self.format_directory(at, self.cluster(), Vec::new(), Index(self.oracle.committed() + 1));
        self.trace_line(|| format!("node {at} joins with an empty disk"));
        self.enqueue(quorate_base::time::Span(0), Event::Start(at));
    }
}
