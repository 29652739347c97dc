//! The processes of machines with an empty disk. Their inquiries and answers travel as whole messages.

use std::collections::BTreeSet;

use quorate_base::identity::Incarnation;
use quorate_base::time::{Instant, Span};
use quorate_group::auto_membership::message::{Answer, INQUIRIES};
use quorate_group::auto_membership::{InquirySettings, Newcomer};
use quorate_group::peers::ClusterKey;
use quorate_raft::NodeId;

use crate::bugs::bug::Bug;
use crate::environment::events::{Event, NewcomerEvent};
use crate::environment::wires::{address_of, machine_at};
use crate::environment::world::World;
use crate::oracle::Checked;
use crate::runs::settings::{CLUSTER_NAME, ELECTION_TIMEOUT, SECRET, up_to};

/// A process that waits for its cluster.
pub(crate) struct EmptyProcess {
    newcomer: Newcomer,
    /// When its next turn is queued.
    turn_at: Option<Instant>,
    /// The members whose calls have arrived.
    called_by: BTreeSet<usize>,
    /// Those for whose calls it has to wait: they have been able to reach it since its start.
    awaited: BTreeSet<usize>,
}

impl EmptyProcess {
    /// The machines beside which this process must not create a cluster.
    pub(crate) fn callers(&self) -> impl Iterator<Item = usize> {
        self.called_by.union(&self.awaited).copied()
    }
}

impl World {
    /// Starts the process of an empty machine, unless it runs. It does not start without `auto-membership`.
    pub(crate) fn start_newcomer(&mut self, at: usize) -> Checked {
        if self.lifecycle.processes.contains_key(&at) || !self.settings.has_auto_membership() {
            return Ok(());
        }
        self.choose_peers(at);
        let listed = self.listed_peers(at).into_iter().flatten().map(|it| &self.machines[it]);
        let shard = self.settings.shard;
        let settings = InquirySettings {
            id: NodeId(self.machines[at].id()),
            incarnation: self.lifecycle.empty[&at],
            name: CLUSTER_NAME.into(),
            peers: listed.map(|it| (NodeId(it.id()), address_of(shard, it.id().into()))).collect(),
            key: ClusterKey::new(INQUIRIES, SECRET),
            election_timeout: ELECTION_TIMEOUT,
        };
        let must_wait = settings.peers.len() < 3 && self.settings.network.delayed == 0;
        let awaited = (0..self.machines.len()).filter(|_| must_wait).collect();
        let newcomer = Newcomer::new(settings, self.cluster(), self.prng.next_u64());
        self.lifecycle
            .processes
            .insert(at, EmptyProcess { newcomer, turn_at: None, called_by: BTreeSet::new(), awaited });
        self.trace_line(|| format!("node {at} starts with an empty disk"));
        self.newcomer_turn(at)
    }

    /// A node has opened a connection to a machine without a node. An empty one reads the hello of a member.
    pub(crate) fn call_newcomer(&mut self, from: usize, to: usize) {
        if self.calls(from, to)
            && let Some(process) = self.lifecycle.processes.get_mut(&to)
        {
            let address = address_of(self.settings.shard, from).to_string();
            process.newcomer.record_call(NodeId(self.machines[from].id()), &address);
            process.called_by.insert(from);
        }
    }

    pub(crate) fn handle_newcomer_event(&mut self, event: NewcomerEvent) -> Checked {
        match event {
            NewcomerEvent::Turn(at) => self.newcomer_turn(at),
            NewcomerEvent::Inquiry(path, ..) | NewcomerEvent::Answer(path, ..)
                if self.network.is_blocked(self.now, path) || self.machines[path.1].is_powered_off =>
            {
                Ok(())
            }
            NewcomerEvent::Inquiry((from, to), nonce, bytes) if !self.machines[to].is_paused => {
                let answer = self.answer_inquiry(to, &bytes);
                let answer = self.inject_bugs_into_answer(from, nonce, answer);
                self.send_later(NewcomerEvent::Answer((to, from), nonce, answer));
                self.newcomer_turn(to)
            }
            NewcomerEvent::Inquiry(..) => Ok(()),
            NewcomerEvent::Answer((_, to), nonce, bytes) => {
                let Some(process) = self.lifecycle.processes.get_mut(&to) else { return Ok(()) };
                process.newcomer.receive((nonce, bytes.ok_or_else(|| "connection refused".to_owned())));
                match process.newcomer.first_start.clone() {
                    Some(start) => self.format(to, start, false),
                    None => self.newcomer_turn(to),
                }
            }
        }
    }

    fn newcomer_turn(&mut self, at: usize) -> Checked {
        let now = self.now;
        let is_prompt = |from: usize| {
            self.calls(from, at) && !self.machines[from].is_slow && self.network.latencies.is_empty()
        };
        let calling: Vec<usize> = (0..self.machines.len()).filter(|from| is_prompt(*from)).collect();
        let Some(process) = self.lifecycle.processes.get_mut(&at) else { return Ok(()) };
        process.awaited.retain(|from| calling.contains(from));
        let questions = process.newcomer.turn(now);
        if let Some(start) = process.newcomer.first_start.clone() {
            return self.format(at, start, true);
        }
        let next = process.newcomer.deadline().max(now + Span(1));
        if process.turn_at.is_none_or(|queued| queued <= now || queued > next) {
            process.turn_at = Some(next);
            self.enqueue(next - now, Event::Newcomer(NewcomerEvent::Turn(at)));
        }
        for question in questions {
            let (_, to) = machine_at(&question.address).expect("all addresses come from `address_of`");
            self.send_later(NewcomerEvent::Inquiry((at, to), question.nonce, question.bytes));
        }
        Ok(())
    }

    /// `None` if the machine has no process.
    fn answer_inquiry(&mut self, at: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        if let Some(process) = self.lifecycle.processes.get_mut(&at) {
            return Some(process.newcomer.answer(bytes));
        }
        if self.bug == Some(Bug::KeepLostMember) && self.leads(at) {
            return None;
        }
        let now = self.local_time(at);
        let node = &mut self.machines[at].process.as_mut()?.node;
        let answer = node.auto_membership.answer(now, bytes, &mut node.group.replica, &mut node.peers);
        self.schedule_turn(at);
        Some(answer)
    }

    fn send_later(&mut self, event: NewcomerEvent) {
        let network = &self.settings.network;
        let (delay_min, delay, is_late) =
            (network.delay_min, network.delay, self.prng.chance(network.delayed));
        let congestion = if is_late { ELECTION_TIMEOUT.times(3) } else { Span(0) };
        let delay = delay_min + up_to(&mut self.prng, delay + congestion);
        self.enqueue(delay, Event::Newcomer(event));
    }

    /// With some bugs, a node that has data seems to be empty.
    fn inject_bugs_into_answer(&self, to: usize, nonce: u64, bytes: Option<Vec<u8>>) -> Option<Vec<u8>> {
        let key = ClusterKey::new(INQUIRIES, SECRET);
        let answer = bytes.as_ref().map(|bytes| Answer::decode(bytes, nonce, &key));
        match (self.bug, answer) {
            (Some(Bug::TakeDownForEmpty), None)
            | (Some(Bug::TakeNoLeaderForEmpty), Some(Ok(Answer::NoLeader)))
                if !self.lifecycle.empty.contains_key(&1) =>
            {
                let listed = self.listed_peers(to).into_iter().flatten().map(|it| &self.machines[it]);
                Some(
                    Answer::Empty(Incarnation(1), listed.map(|it| NodeId(it.id())).collect())
                        .encode(nonce, &key),
                )
            }
            _ => bytes,
        }
    }
}
