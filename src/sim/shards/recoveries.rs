//! Shards that lose all their nodes, and are recovered. Their old nodes return later.
//!
//! The code of `quorate recover` reads a copy of one directory. The copy can be older than the loss, like the
//! directory of a node that was down, so it can have missed moves. The new cluster is another world, with
//! other addresses. `generations` has the checks.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_raft::Position;
use quorate_storage::disk::Survival;
use quorate_store::{Rule, Store};

use super::checker::id_of;
use super::set::{SetEvent, ShardSet};
use super::workload::write_request;
use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::oracle::{Checked, Violation, fail};
use crate::reports::excuse::Excuse;
use crate::reports::feature::Feature;
use crate::runs::settings::ELECTION_TIMEOUT;

/// The faults go on for at least this number of events after a copy, and after a recovery.
const FURTHER_EVENTS: u64 = 2_500;

#[derive(Default)]
pub(super) struct Recoveries {
    /// The data of each cluster that is about to be lost.
    copies: BTreeMap<usize, RecoveredData>,
    /// The machines of each lost cluster that have yet to return.
    away: BTreeMap<usize, Vec<usize>>,
    /// The shard that is never recovered. All recovered ones find the others through it.
    witness: Option<usize>,
    returned: BTreeMap<usize, Returned>,
}

/// A lost cluster that runs again.
struct Returned {
    since: Instant,
    /// The shards that knew its successor by then, unless faults may have kept them from saying so.
    informed: Vec<usize>,
}

struct RecoveredData {
    machine: usize,
    last: Position,
    store: Store,
}

impl Recoveries {
    pub(super) fn is_away(&self, at: usize) -> bool {
        self.away.contains_key(&at)
    }
}

impl ShardSet {
    /// Called after a join, or a step of a move. May copy a directory of this cluster, which is then lost.
    pub(super) fn plan_loss(&mut self, at: usize) -> Checked {
        if self.faults_stopped || self.settings.recoveries == 0 || !self.prng.chance(250) {
            return Ok(());
        }
        let machine = self.prng.place(self.worlds[at].machines.len());
        if self.copy_directory(at, machine)? {
            self.settings.recoveries -= 1;
            let delay_max = Span(self.prng.pick(&[1, 20_000, 1_000_000, 3_000_000]));
            self.enqueue_within(delay_max, SetEvent::Recover(at));
            self.extend_faults();
        }
        Ok(())
    }

    /// Recovers a cluster that other faults have left without a majority. Returns whether that is possible.
    pub(super) fn recover_survivor(&mut self, at: usize) -> Result<bool, Violation> {
        for machine in 0..self.worlds[at].machines.len() {
            if self.copy_directory(at, machine)? {
                self.recover(at)?;
                break;
            }
        }
        Ok(self.checker.is_old(at))
    }

    /// Returns whether the manual promises a safe recovery with the data of this machine.
    fn copy_directory(&mut self, at: usize, machine: usize) -> Result<bool, Violation> {
        let data = self.worlds[at].recovered_data(machine)?.filter(|_| !self.checker.is_old(at));
        let Some((last, store)) = data else { return Ok(false) };
        let is_witness = |other: &usize| {
            let claim = store.shard().and_then(|shard| shard.directory.claim(id_of(*other)));
            *other != self.checker.shard_of(at)
                && self.settings.leaver != Some(*other)
                && self.recoveries.witness.is_none_or(|witness| witness == *other)
                && claim.is_some_and(|claim| !claim.nodes.is_empty())
        };
        let shards = 0..self.settings.nodes.len();
        let Some(witness) = shards.clone().find(is_witness) else {
            self.checker.coverage.excuse(Excuse::NoShardToAsk);
            return Ok(false);
        };
        let has_rule = |store: &Store| store.version().has(Rule::ShardRecoveries);
        // A cluster that has yet to join will have the version of its release.
        let is_safe = |other: usize| match self.checker.shard(other) {
            Some(_) => has_rule(self.checker.store(other)),
            None => self.worlds[other].settings.versions.latest.has(Rule::ShardRecoveries),
        };
        if !has_rule(&store) || !shards.clone().all(is_safe) {
            self.checker.coverage.excuse(Excuse::OlderShard);
            return Ok(false);
        }
        self.recoveries.witness = Some(witness);
        self.trace_line(|| format!("-- the directory of node {machine} of shard {at} is copied at {last:?}"));
        self.recoveries.copies.insert(at, RecoveredData { machine, last, store });
        Ok(true)
    }

    /// Stops all nodes of a cluster, and starts a new one with the copy, unless the shard has left.
    pub(super) fn recover(&mut self, old: usize) -> Checked {
        let copy = self.recoveries.copies.remove(&old).filter(|_| self.checker.members().contains(&old));
        let Some(RecoveredData { machine, last, mut store }) = copy else { return Ok(()) };
        let new = self.worlds.len();
        self.trace_line(|| format!("-- shard {old} is lost, and recovered as shard {new}"));
        self.stop_nodes(old)?;
        self.add_world(self.checker.shard_of(old));
        let world = &mut self.worlds[new];
        world.postpone(self.now);
        if self.bug != Some(Bug::KeepGeneration) {
            store.replace_nodes_of_shard(world.local_time(machine).wall).expect("it knows another shard");
        }
        if self.bug == Some(Bug::ServeUnconfirmedSlots) {
            store.resume_shard().expect("it knows another shard");
        }
        world.begin_with_data(machine, last, store);
        world.coverage.note(Feature::Recovery);
        self.command_mix = None;
        self.extend_faults();
        self.checker.add_successor(old, self.worlds[new].oracle.committed_store().clone())
    }

    fn extend_faults(&mut self) {
        if self.options.events.is_none() {
            self.settings.events = self.settings.events.max(self.events + FURTHER_EVENTS);
        }
    }

    /// Stops all nodes of a cluster. They return if the faults have not stopped.
    pub(super) fn stop_nodes(&mut self, at: usize) -> Checked {
        let (world, power_cut) = (&mut self.worlds[at], self.prng.chance(500).then_some(Survival::Nothing));
        // No client can be spared this fault.
        (world.settings.hides_failures, world.hides_failures_from) = (false, None);
        (world.settings.is_fast, world.must_keep_leader) = (false, false);
        let machines: Vec<usize> =
            (0..world.machines.len()).filter(|it| !world.machines[*it].is_lost).collect();
        for machine in &machines {
            world.kill(*machine, power_cut)?;
            world.machines[*machine].is_lost = true;
        }
        self.recoveries.away.insert(at, machines);
        let delay_max = ELECTION_TIMEOUT.times(self.prng.pick(&[0, 3, 15]));
        self.enqueue_within(delay_max, SetEvent::Return(at));
        Ok(())
    }

    /// Starts the old nodes of a recovered shard, if they are away.
    pub(super) fn start_old_nodes(&mut self, at: usize) {
        let Some(machines) = self.recoveries.away.remove(&at) else { return };
        self.trace_line(|| format!("-- the old nodes of shard {at} return"));
        for machine in machines {
            self.worlds[at].machines[machine].is_lost = false;
            self.worlds[at].enqueue(Span(0), Event::Start(machine));
        }
        let mut informed = self.checker.members();
        informed.retain(|other| self.checker.knows_successor(*other, at) && self.checker.knows(at, *other));
        self.recoveries.returned.insert(at, Returned { since: self.now, informed });
        // A client may have kept trying the old address.
        let idle = (0..self.clients.len() - 1).find(|client| self.clients[*client].is_idle());
        if let Some(client) = idle.filter(|_| self.options.bug.is_none() && self.prng.chance(500)) {
            let (machine, tag) =
                (self.prng.place(self.worlds[at].machines.len()), self.prng.place(self.settings.tags));
            self.send_at_once(client, (at, machine), write_request(tag));
        }
    }

    /// Called after each event. Old nodes wait only briefly, and the stores of both sides can be behind. So a
    /// shard no longer counts once an old node may have missed its answer for one of these reasons.
    pub(super) fn note_missed_answers(&mut self) {
        let processes = |at: usize| self.worlds[at].machines.iter().filter_map(|it| it.process.as_ref());
        for (old, returned) in &mut self.recoveries.returned {
            returned.informed.retain(|other| {
                let [old_id, other_id] = [old, other].map(|at| id_of(self.checker.shard_of(*at)));
                let generation = |store: &Store, id| {
                    store.shard().filter(|it| it.directory.contains(id)).map(|it| it.directory.generation(id))
                };
                let all_know = |at: usize, id| {
                    let mut active = processes(at).filter(|it| it.replica().status().leader.is_some());
                    let known = generation(self.checker.store(*other), id);
                    known.is_some() && active.all(|it| generation(it.replica().store(), id) == known)
                };
                !self.checker.is_old(*other)
                    && all_know(*old, other_id)
                    && all_know(*other, old_id)
                    && !processes(*old).any(|it| it.node.ports.shards.has_given_up_on(other_id))
            });
        }
    }

    /// M11: old nodes that have returned acknowledge no write if another shard can name their successor.
    pub(super) fn check_acknowledged_write(&self, at: usize, request: u64, sent_at: Instant) -> Checked {
        let returned = self.recoveries.returned.get(&at).filter(|it| it.since <= sent_at);
        let informed = returned.and_then(|it| it.informed.first()).filter(|_| self.options.bug.is_none());
        let Some(other) = informed else { return Ok(()) };
        let write = format!("the old nodes of shard {at} acknowledge request {request}");
        fail("M11", format!("{write}, although they can reach shard {other}, which knows their successor"))
    }
}
