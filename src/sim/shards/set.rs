//! The worlds of all shards on one clock, and the events that belong to none of them.

use std::cell::Cell;
use std::collections::BTreeMap;

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};

use super::checker::{Checker, Record};
use super::clients::Client;
use super::links::Links;
use super::queues::Queues;
use super::recoveries::Recoveries;
use super::settings::SetSettings;
use super::subscribers::Subscribers;
use super::users::CutOffFollower;
use crate::bugs::bug::Bug;
use crate::checks::history::History;
use crate::environment::events::{Event, OutsideEvent};
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, Violation};
use crate::reports::shard_counters::Situation;
use crate::reports::trace::{RunSize, Trace};
use crate::runs::options::RunOptions;
use crate::runs::settings::up_to;
use crate::workload::generated::{CommandMix, has_generated_requests};

/// An event outside of the shards. One with the number of an attempt is ignored if a later one has begun.
#[derive(Clone, Copy, Debug)]
pub(super) enum SetEvent {
    /// A client creates requests, or repeats its unfinished ones.
    ClientSend {
        client: usize,
        attempt: u64,
    },
    ClientTimeout {
        client: usize,
        attempt: u64,
    },
    /// A fault in a random shard. Another one follows.
    RandomFault,
    /// A fault in this shard.
    Fault(usize),
    /// This fault in this shard.
    FaultOfKind(usize, Fault),
    /// The network within this shard works again.
    Heal(usize),
    /// The path from one shard to another works again.
    RestorePath(usize, usize),
    /// A shard loses its connections with another one.
    ResetLinks(usize, usize),
    /// This cluster is lost, and recovered.
    Recover(usize),
    /// Its old nodes return.
    Return(usize),
    /// A publisher or a subscriber acts. Another such event follows.
    Subscribers,
}

/// The state of a run with shards.
pub(super) struct ShardSet {
    pub(super) settings: SetSettings,
    pub(super) options: RunOptions,
    pub(super) bug: Option<Bug>,
    pub(super) prng: Prng,
    pub(super) now: Instant,
    pub(super) worlds: Vec<World>,
    /// The world in which a check has failed.
    pub(super) culprit: Cell<Option<usize>>,
    /// The future events by their time, and by the value of `queued` when they were added.
    queue: BTreeMap<(Instant, u64), SetEvent>,
    queued: u64,
    /// The number of events so far, including those of the worlds.
    pub(super) events: u64,
    pub(super) links: Links,
    /// The last one is the operator.
    pub(super) clients: Vec<Client>,
    /// Their commands, if they also send generated requests.
    pub(super) command_mix: Option<CommandMix>,
    pub(super) last_request: u64,
    pub(super) checker: Checker,
    pub(super) history: History,
    pub(super) queues: Queues,
    pub(super) subscribers: Subscribers,
    pub(super) cut_off: Option<CutOffFollower>,
    pub(super) recoveries: Recoveries,
    pub(super) faults_stopped: bool,
    /// Whether the last phase has begun, in which no client sends anything.
    pub(super) is_idle: bool,
    /// The kinds of faults that the run began with.
    faults: Vec<Fault>,
    pub(super) trace: Trace,
}

impl ShardSet {
    pub(super) fn new(options: &RunOptions) -> ShardSet {
        let mut set = ShardSet::without_worlds(options);
        (0..set.settings.nodes.len()).for_each(|shard| set.add_world(shard));
        set.worlds[0].load_first_data();
        let stores = set.worlds.iter().map(|world| world.oracle.committed_store().clone());
        set.checker.clusters = stores.enumerate().map(|(shard, store)| Record::new(shard, store)).collect();
        let is_used = |fault: &Fault| set.worlds.iter().any(|world| world.size().faults.contains(fault));
        set.faults = Fault::ALL.iter().copied().filter(is_used).collect();
        (0..set.clients.len()).for_each(|client| set.schedule_attempt(client, Span(100_000)));
        set.enqueue_within(set.settings.fault_gap, SetEvent::RandomFault);
        set.start_subscribers();
        set
    }

    pub(super) fn without_worlds(options: &RunOptions) -> ShardSet {
        let mut prng = Prng::new(options.seed);
        let settings = SetSettings::random(&mut prng, options);
        let bug = options.bug.filter(|_| !options.is_bug_disabled);
        let trace = Trace::new(options.trace.clone());
        trace.trace_line(Instant(0), || format!("{settings:#?}").replace("\n", "\n               "));
        let has_generated = options.bug.is_none() && has_generated_requests(options.seed);
        ShardSet {
            faults: Vec::new(),
            clients: (0..=settings.clients).map(|_| Client::default()).collect(),
            command_mix: has_generated.then(|| CommandMix::new(options.seed)),
            checker: Checker::new(bug),
            options: options.clone(),
            settings,
            bug,
            prng,
            now: Instant(0),
            worlds: Vec::new(),
            culprit: Cell::new(None),
            queue: BTreeMap::new(),
            queued: 0,
            events: 0,
            links: Links::default(),
            last_request: 0,
            history: History::default(),
            queues: Queues::default(),
            subscribers: Subscribers::default(),
            cut_off: None,
            recoveries: Recoveries::default(),
            faults_stopped: false,
            is_idle: false,
            trace,
        }
    }

    /// Adds the machines of a cluster for this shard.
    pub(super) fn add_world(&mut self, shard: usize) {
        let (at, tested_bug) = (self.worlds.len(), self.options.bug);
        let options = RunOptions {
            seed: self.prng.next_u64(),
            nodes: Some(self.settings.nodes[shard]),
            bug: None,
            shards: None,
            faults: self.options.faults.clone().or(tested_bug.map(|bug| bug.faults().to_vec())),
            ..self.options.clone()
        };
        let trace = Trace::new(options.trace.clone()).of_shard(at);
        let mut world =
            World::adjusted(&options, trace, |own| own.adjust_for_shard(at, shard, &self.settings));
        world.bug = self.bug.filter(|bug| matches!(bug, Bug::ForgetChangedKeys | Bug::OmitMoveFromSnapshots));
        world.settings.tested_bug = tested_bug;
        if world.settings.clients.has_cache {
            world.enqueue(Span(0), Event::UseCache);
        }
        self.worlds.push(world);
    }

    /// Names the world in which a check has failed, unless that is known already.
    pub(super) fn blame<T>(&self, at: usize, outcome: Result<T, Violation>) -> Result<T, Violation> {
        outcome.map_err(|mut violation| {
            if self.culprit.get().is_none() {
                self.culprit.set(Some(at));
                violation.detail += &format!(" (in shard {at})");
            }
            violation
        })
    }

    pub(super) fn enqueue(&mut self, delay: Span, event: SetEvent) {
        self.queued += 1;
        self.queue.insert((self.now + delay, self.queued), event);
    }

    /// Adds an event after a random delay.
    pub(super) fn enqueue_within(&mut self, delay_max: Span, event: SetEvent) {
        let delay = up_to(&mut self.prng, delay_max);
        self.enqueue(delay, event);
    }

    pub(super) fn trace_line(&self, line: impl FnOnce() -> String) {
        self.trace.trace_line(self.now, line);
    }

    pub(super) fn size(&self) -> RunSize {
        RunSize {
            nodes: self.settings.nodes.iter().copied().max().unwrap_or_default(),
            clients: self.settings.clients,
            operations: self.last_request,
            events: self.events,
            faults: self.faults.clone(),
            injections: self.worlds.iter().map(|world| world.injections).max().unwrap_or_default(),
        }
    }

    /// Handles the next event if it is due by `end`. Returns whether there was one.
    pub(super) fn step(&mut self, end: Instant) -> Result<bool, Violation> {
        let own = self.queue.first_key_value().map(|((at, _), _)| (*at, None));
        let others =
            self.worlds.iter().enumerate().filter_map(|(at, it)| Some((it.next_event_at()?, Some(at))));
        let next = others.chain(own).min().filter(|(at, _)| *at <= end);
        self.now = next.map_or(end, |(at, _)| at);
        self.worlds.iter_mut().for_each(|world| world.now = self.now);
        let Some((_, shard)) = next else { return Ok(false) };
        self.events += 1;
        match shard {
            Some(shard) => {
                let outcome = self.step_in(shard);
                self.blame(shard, outcome)?;
            }
            None => {
                let (_, event) = self.queue.pop_first().expect("it was found above");
                self.handle_event(event)?;
            }
        }
        self.note_missed_answers();
        for shard in 0..self.worlds.len() {
            for event in std::mem::take(&mut self.worlds[shard].outside) {
                self.handle_outside(shard, event)?;
            }
        }
        if self.trace.is_recorded() {
            self.trace.set_size(self.size());
        }
        Ok(true)
    }

    /// Handles the next event of a shard, and checks the entries that it commits.
    fn step_in(&mut self, shard: usize) -> Checked {
        let snapshots = |world: &World| {
            let counters = &world.sometimes;
            [counters.snapshots_taken, counters.snapshots_received, counters.snapshots_loaded_at_start]
        };
        let world = &mut self.worlds[shard];
        let (before, committed) = (snapshots(world), world.oracle.committed());
        world.step(self.now)?;
        if snapshots(world) != before && self.checker.step_of(shard).is_some() {
            let situations =
                [Situation::SnapshotTaken, Situation::SnapshotReceived, Situation::SnapshotLoaded];
            for ((situation, before), after) in situations.into_iter().zip(before).zip(snapshots(world)) {
                self.checker.counters.count(situation, after > before);
            }
        }
        for index in committed + 1..=world.oracle.committed() {
            let (step, had_joined) = (self.checker.step_of(shard), self.checker.shard(shard).is_some());
            self.checker.check_entry(&self.worlds, shard, index)?;
            if !had_joined && self.checker.shard(shard).is_some() {
                self.hide_join_from_follower(shard);
                self.plan_loss(shard)?;
            }
            self.change_user_at_cut_off_follower();
            for (batch, reply) in self.checker.writes.drain(..) {
                batch.commands().for_each(|write| self.history.note_executed(&write, &reply, self.events));
            }
            self.history.note_missing_keys(|key| self.checker.is_missing(key));
            for key in self.checker.flushed.drain(..) {
                self.history.add_deletion(self.clients.len(), &key, self.events);
                self.queues.note_deletion(&key);
            }
            if self.checker.step_of(shard) != step {
                self.plan_fault_after_step(shard);
                self.inject_bugs_after_step(shard);
                self.plan_loss(shard)?;
            }
        }
        Ok(())
    }

    fn handle_event(&mut self, event: SetEvent) -> Checked {
        match event {
            SetEvent::ClientSend { client, attempt } => return self.client_send(client, attempt),
            SetEvent::ClientTimeout { client, attempt } => return self.client_timeout(client, attempt),
            SetEvent::RestorePath(from, to) => self.restore_path(from, to),
            SetEvent::Subscribers => self.step_subscribers(),
            _ if self.faults_stopped => {}
            SetEvent::RandomFault => {
                self.enqueue_within(self.settings.fault_gap, SetEvent::RandomFault);
                let shard = self.prng.place(self.worlds.len());
                return self.inject_fault(shard);
            }
            SetEvent::Fault(shard) => return self.inject_fault(shard),
            SetEvent::FaultOfKind(shard, fault) => return self.inject_fault_of_kind(shard, fault),
            SetEvent::ResetLinks(shard, other) => self.reset_links(shard, other),
            SetEvent::Recover(at) => return self.recover(at),
            SetEvent::Return(at) => self.start_old_nodes(at),
            SetEvent::Heal(shard) => self.worlds[shard].heal(),
        }
        Ok(())
    }

    fn handle_outside(&mut self, shard: usize, event: OutsideEvent) -> Checked {
        match event {
            OutsideEvent::Fault(fault) => self.count_fault(shard, fault),
            OutsideEvent::Dialed(wire, to, node) => self.open_link((shard, wire), to, node),
            OutsideEvent::Connected(wire) => self.link_connected((shard, wire)),
            OutsideEvent::ToShard(wire, bytes) => self.link_receive((shard, wire), bytes),
            OutsideEvent::ToClient(wire, bytes) if self.subscribers.contains((shard, wire)) => {
                return self.subscribers.receive(self.events, (shard, wire), &bytes);
            }
            OutsideEvent::ToClient(wire, bytes) => return self.client_receive((shard, wire), &bytes),
            OutsideEvent::Closed(wire) => {
                self.link_closed((shard, wire));
                self.client_disconnected((shard, wire));
                self.subscribers.remove((shard, wire));
            }
        }
        Ok(())
    }
}
