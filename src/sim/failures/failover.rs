//! Faults that look like a failed leader, and the check that they cause no election (L10).

use quorate_base::time::{Instant, Span};
use quorate_group::peers::PeerMessage;
use quorate_raft::{Envelope, Message, NodeId};

use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::machine::Machine;
use crate::environment::wires::{End, WireId};
use crate::environment::world::World;
use crate::oracle::{Checked, TurnEvents, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// After a link works again, its nodes have reconnected within this time.
const RECONNECT_TIME: Span = ELECTION_TIMEOUT.times(3);

impl World {
    /// Whether a run that expects a stable leader may have a fault now: when all nodes have the same leader.
    /// From the first such fault on, the leader must not change.
    pub(crate) fn may_inject_fault(&mut self) -> bool {
        if !self.settings.expects_stable_leader() {
            return true;
        }
        let leader = |at: usize| self.machines[at].process.as_ref()?.replica().status().leader;
        let is_agreed = (0..self.machines.len()).all(|at| leader(at).is_some() && leader(at) == leader(0));
        self.must_keep_leader |= is_agreed && self.now.0 > RECONNECT_TIME.0;
        self.must_keep_leader
    }

    /// L10: checks that the leader has not changed in a turn of this node.
    pub(crate) fn check_stable_leader(&self, at: usize, events: &TurnEvents) -> Checked {
        if self.must_keep_leader && !self.faults_stopped && (events.was_elected || events.stepped_down) {
            let event = if events.was_elected { "is elected" } else { "steps down" };
            return fail("L10", format!("node {at} {event}"));
        }
        Ok(())
    }

    /// Like a firewall: resets the connections between a node and one or all others, and refuses new ones for
    /// a while. If the leader must not change, only one link is broken at a time.
    pub(crate) fn refuse_connections(&mut self, at: usize) {
        let mut others: Vec<usize> = (0..self.machines.len()).filter(|other| *other != at).collect();
        let is_recent = self.network.refused.values().any(|until| self.now < *until + RECONNECT_TIME);
        if others.is_empty() || self.must_keep_leader && (is_recent || !self.are_all_connected()) {
            return;
        }
        if self.must_keep_leader || self.prng.chance(300) {
            others = vec![self.prng.pick(&others)];
        }
        self.sometimes.single_links_broken += u64::from(self.must_keep_leader);
        let until = self.now + up_to(&mut self.prng, ELECTION_TIMEOUT.times(3));
        self.refuse_until(at, &others, until);
    }

    /// Resets the connections between a node and these others, and refuses new ones for a while.
    pub(crate) fn refuse_until(&mut self, at: usize, others: &[usize], until: Instant) {
        for &other in others {
            self.network.refused.extend([((at, other), until), ((other, at), until)]);
        }
        let wires = self.network.wires.keys().copied();
        for id in wires.filter(|id| self.is_refused(*id)).collect::<Vec<_>>() {
            let wire = self.network.wires.get_mut(&id).expect("the connection was just found");
            if let [End::Node { .. }, End::Node { .. }] = wire.ends {
                wire.pipes.iter_mut().for_each(|pipe| pipe.in_flight.clear());
                (0..2).for_each(|side| self.enqueue(Span(0), Event::Reset(id, side)));
            }
        }
    }

    /// Whether every node can send to all others, and knows the leader. Long scripts delay the repair of a
    /// broken link.
    fn are_all_connected(&self) -> bool {
        self.machines.iter().all(|machine| {
            let mut others = self.machines.iter().map(Machine::id).filter(|id| *id != machine.id());
            let process = machine.process.as_ref().filter(|it| it.replica().status().leader.is_some());
            let peers = process.map(|process| &process.node.peers);
            peers.is_some_and(|peers| others.all(|id| peers.is_connected(NodeId(id))))
        })
    }

    /// Whether a firewall refuses this connection.
    pub(crate) fn is_refused(&self, id: WireId) -> bool {
        let wire = self.network.wires.get(&id);
        let path = wire.and_then(|wire| wire.ends[0].machine().zip(wire.ends[1].machine()));
        path.and_then(|path| self.network.refused.get(&path)).is_some_and(|until| self.now < *until)
    }

    /// Injects bugs into the detection of a failed leader, when a message arrives at a node.
    pub(crate) fn inject_bugs_into_failover(&mut self, at: usize, message: &PeerMessage) {
        let PeerMessage::Raft(Envelope { term, message, .. }, _) = message else { return };
        let (bug, now) = (self.bug, self.local_time(at).monotonic);
        let Some(process) = &mut self.machines[at].process else { return };
        let replica = &mut process.node.group.replica;
        match (bug, message) {
            (Some(Bug::ForgetLeaderWithLeases), _) => replica.record_term_without_leases(*term),
            (Some(Bug::ForgetLeaderAtPreVote), Message::PreVote { .. }) => drop(replica.forget_leader(now)),
            _ => {}
        }
    }
}
