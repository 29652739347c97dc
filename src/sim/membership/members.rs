//! Membership changes by an administrator, who sends them to every node that considers itself the leader.

use quorate_base::prng::Prng;
use quorate_raft::{Change, MemberRole, Membership, NodeId, Term};
use quorate_replica::{AdminRequest, Event, ReplyTo, RequestNumber};

use crate::environment::wires::address_of;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::Checked;
use crate::runs::settings::Settings;

/// The number of the administrator's requests. No client request has this number, so the node drops the
/// reply.
const NO_REQUEST: RequestNumber = RequestNumber(0);

impl World {
    /// Adds, promotes, removes or replaces members, or adds a removed one again with an empty disk.
    pub(crate) fn change_members(&mut self) -> Checked {
        if self.prng.chance(400) && self.replace_removed_member()? {
            return Ok(());
        }
        if self.settings.tested_bug.is_none() && self.prng.chance(300) {
            // The oldest machine is the most likely to be replaced.
            let any = self.prng.place(self.machines.len());
            let at = self.prng.pick(&[0, any]);
            return self.replace_member(at);
        }
        for at in self.leaders() {
            let Some(process) = &self.machines[at].process else { continue };
            let change = random_change(&mut self.prng, process.replica().membership(), &self.settings);
            self.coverage.note(Fault::ChangeMembers);
            self.send_change(at, &change);
        }
        Ok(())
    }

    /// Requests a membership change from every leader.
    pub(crate) fn request_change(&mut self, change: &Change) {
        self.leaders().into_iter().for_each(|at| self.send_change(at, change));
    }

    /// The nodes that consider themselves the leader. An old leader may not know yet that there is a new one.
    fn leaders(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|at| self.leads(*at) && !self.machines[*at].is_paused).collect()
    }

    fn send_change(&mut self, at: usize, change: &Change) {
        let now = self.local_time(at);
        let Some(process) = &mut self.machines[at].process else { return };
        let request = Event::Admin(ReplyTo::Local(NO_REQUEST), AdminRequest::Change(change.clone()));
        process.node.group.replica.on(now, request);
        self.sometimes.membership_changes += 1;
        self.trace_line(|| format!("node {at} is asked for a membership change: {change:?}"));
        self.schedule_turn(at);
    }

    /// The nodes in `nodes` that are members according to the leader with the latest term. If there is no
    /// leader, all of them. The checks at the end of a run skip the others, because a removed node does not
    /// catch up. If a change has replaced all of them, the result has the available members.
    pub(crate) fn members_among(&self, nodes: &[usize]) -> Vec<usize> {
        let leaders = (0..self.machines.len())
            .filter(|at| self.leads(*at) && (nodes.contains(at) || self.is_available(*at)));
        let processes = leaders.filter_map(|at| self.machines[at].process.as_ref());
        let newest = processes.max_by_key(|process| process.replica().status().term);
        let is_member = |at: &usize| {
            let id = NodeId(self.machines[*at].id());
            newest.is_none_or(|process| process.replica().membership().get(id).is_some())
        };

        if !nodes.is_empty() && !nodes.iter().any(is_member) {
            return (0..self.machines.len()).filter(|at| self.is_available(*at) && is_member(at)).collect();
        }
        nodes.iter().copied().filter(is_member).collect()
    }

    /// Whether `leader`, which was the leader of `nodes` at an earlier time, is no longer a member. Then the
    /// election of another leader does not violate L4.
    pub(crate) fn was_removed(&self, leader: Option<(Term, NodeId)>, nodes: &[usize]) -> bool {
        let members = self.members_among(nodes);
        let is_member = |id: NodeId| members.iter().any(|at| self.machines[*at].id() == id.0);
        leader.is_some_and(|(_, id)| !is_member(id))
    }

    /// Whether one of these nodes is in a membership change. After the last fault, every such change must
    /// end (invariant L6).
    pub(crate) fn has_joint_configuration(&self, nodes: &[usize]) -> bool {
        let processes = nodes.iter().filter_map(|at| self.machines[*at].process.as_ref());
        processes.into_iter().any(|process| process.replica().membership().is_joint())
    }
}

/// A membership change that is usually valid: adds a member, or promotes learners and removes members.
fn random_change(prng: &mut Prng, membership: &Membership, settings: &Settings) -> Change {
    let with_role = |is_wanted: fn(MemberRole) -> bool| -> Vec<NodeId> {
        let found = membership.members().iter().filter(|member| is_wanted(member.role));
        found.map(|member| member.id).collect()
    };
    let learners = with_role(MemberRole::is_learner);
    let voters = with_role(|role| !role.is_learner());
    if learners.is_empty() && prng.chance(700) {
        let id = u16::try_from(prng.below(u64::from(settings.nodes))).expect("few nodes");
        let note = address_of(settings.shard, id.into()).to_string().into();
        return match id % 3 {
            0 => Change::Add { id: NodeId(id), note },
            1 => Change::AddVoter { id: NodeId(id), note, replaces: None },
            _ => Change::AddVoter { id: NodeId(id), note, replaces: voters.first().copied() },
        };
    }
    let promote = learners.iter().copied().filter(|_| prng.chance(700)).collect();
    let mut remove: Vec<NodeId> = voters.into_iter().filter(|_| prng.chance(250)).collect();
    if prng.chance(150) && !learners.is_empty() {
        remove.push(learners[prng.place(learners.len())]);
    }
    Change::PromoteAndRemove { promote, remove }
}
