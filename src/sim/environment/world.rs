//! The simulated machines, the event queue, and the event loop of each node.
//!
//! All events, such as message deliveries, completed disk operations, client requests and faults, are in one
//! queue ordered by virtual time. All random decisions use one generator, so the seed determines the run.
//!

use std::any::Any;
use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use quorate_base::identity::ClusterId;
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_raft::{NodeId, Status};

use crate::bugs::bug::Bug;
use crate::checks::catch_up::Transfers;
use crate::checks::history::History;
use crate::environment::data_directory::with_whole_log;
use crate::environment::events::{Event, OutsideEvent, Report};
use crate::environment::machine::Machine;
use crate::environment::wires::Network;
use crate::failures::broken_commands::BrokenCommands;
use crate::failures::deaths::Deaths;
use crate::failures::fault::Fault;
use crate::failures::hanging_files::Hang;
use crate::failures::pacing::Pacing;
use crate::membership::auto_membership::Lifecycle;
use crate::membership::latecomers::Latecomers;
use crate::oracle::{Checked, Oracle, fail};
use crate::reports::coverage::Coverage;
use crate::reports::sometimes::Sometimes;
use crate::reports::trace::{RunSize, Trace};
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings, up_to};
use crate::workload::caching_client::CachingClient;
use crate::workload::clients::Client;
use crate::workload::etcd_clients::{ETCD_CLIENTS, EtcdClient};
use crate::workload::generated::CommandMix;
use crate::workload::read_context::UnreportedReads;
use crate::workload::subscriber::Subscriber;

/// Messages between healthy nodes, and their log writes, while the cluster is idle.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdleTraffic {
    pub(crate) nodes: Vec<usize>,
    pub(crate) messages: u64,
    pub(crate) writes: u64,
    /// How often the subscribers in the store may change meanwhile.
    pub(crate) subscriber_changes: u64,
}

/// The other shards of a world that waits for something.
pub(crate) trait Lender: Any {
    /// Handles the next event of any shard, and puts itself back into the world.
    fn step(self: Box<Self>, world: &mut World, end: Instant) -> Result<bool, crate::Violation>;
}

/// The state of a run.
pub(crate) struct World {
    pub(crate) settings: Settings,
    pub(crate) bug: Option<Bug>,
    pub(crate) prng: Prng,
    pub(crate) now: Instant,
    /// The future events, each with its time and the value of `queued` when it was added.
    queue: BinaryHeap<Reverse<(Instant, u64, Event)>>,
    /// The number of events that were ever queued. It orders events with the same time.
    queued: u64,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) clients: Vec<Client>,
    /// The commands of the clients, if they send generated requests.
    pub(crate) command_mix: Option<CommandMix>,
    pub(crate) subscriber: Subscriber,
    pub(crate) caching_client: CachingClient,
    /// The clients of the etcd port. Empty if the run has none.
    pub(crate) etcd: Vec<EtcdClient>,
    /// The id of the last lease that a client of the etcd port has requested.
    pub(crate) last_lease: u64,
    /// The number of the last request of a RESP client.
    pub(crate) last_request: u64,
    pub(crate) oracle: Oracle,
    /// The number of requests after which the RESP clients create no further ones.
    pub(crate) operations_max: Option<u64>,
    /// The kinds of faults that the run began with.
    faults: Vec<Fault>,
    /// The number of fault injections so far, including those that were skipped.
    pub(crate) injections: u64,
    /// The numbers of the fault injections to perform; all if `None`.
    pub(crate) selected_injections: Option<Vec<u64>>,
    /// The seed for the random number generators of the fault injections.
    pub(crate) injection_seed: u64,
    pub(crate) faults_stopped: bool,
    pub(crate) pacing: Pacing,
    /// Whether the leader must not change until the faults stop (L10).
    pub(crate) must_keep_leader: bool,
    pub(crate) unreported_reads: UnreportedReads,
    /// From when on no client may get an error about the cluster (C20).
    pub(crate) hides_failures_from: Option<Instant>,
    pub(crate) broken: BrokenCommands,
    pub(crate) deaths: Deaths,
    pub(crate) latecomers: Latecomers,
    /// For each machine, the last time that its files have hung.
    pub(crate) hangs: BTreeMap<usize, Hang>,
    /// The injected bug, if it is [untuned](Bug::is_untuned). Then `bug` is `None`.
    pub(crate) released_bug: Option<Bug>,
    /// The number of events so far.
    pub(crate) events: u64,
    pub(crate) sometimes: Sometimes,
    pub(crate) coverage: Coverage,
    pub(crate) transfers: Transfers,
    pub(crate) trace: Trace,
    /// Counted only at the end of the run, while the cluster must be idle. `None` before.
    pub(crate) idle_traffic: Option<IdleTraffic>,
    /// The requests and replies of all clients.
    pub(crate) history: History,
    /// For each node, the status that was last written to the trace. It is written again only after it has
    /// changed.
    pub(crate) traced_status: BTreeMap<usize, Status>,
    /// The nodes that were told that they have lost their disks.
    pub(crate) told_of_loss: BTreeSet<usize>,
    pub(crate) lifecycle: Lifecycle,
    /// In a run with shards: what the set has not handled yet.
    pub(crate) outside: Vec<OutsideEvent>,
    /// The other shards, while this one waits for something.
    pub(crate) lender: Option<Box<dyn Lender>>,
}

/// The maximum additional delay of a turn on a slow node.
const SLOW_TURN: Span = ELECTION_TIMEOUT.divided(2);

/// The expensive checks run once in this many events.
const PERIODIC_CHECK_INTERVAL: u64 = 1_000;

/// A check of a disk executes its log. So that the cost of a run does not grow with the square of its length,
/// these checks are one more interval apart after this many entries.
const ENTRIES_PER_INTERVAL: u64 = 100;

/// The true time at the beginning of a run, in milliseconds since 1970.
const TRUE_START: u64 = 1_700_000_000_000;

/// A wall clock counts as wrong if its error is larger than this number of milliseconds. Two correct clocks
/// differ by at most twice this number, which leaders accept (`AGREEMENT_MS`).
const CLOCK_ERROR_MAX: i64 = 300;

impl World {
    pub(crate) fn new(options: &RunOptions, trace: Trace) -> World {
        let mut world = World::adjusted(options, trace, |_| {});
        world.load_first_data();
        world.start_clients_and_faults();
        world
    }

    pub(crate) fn start_clients_and_faults(&mut self) {
        for client in 0..self.clients.len() {
            self.enqueue(Span(0), Event::CreateRequests(client));
        }
        self.enqueue(Span(0), Event::Subscribe);
        if self.settings.clients.has_cache {
            self.enqueue(Span(0), Event::UseCache);
        }
        if self.settings.clients.use_etcd {
            self.etcd = (0..ETCD_CLIENTS).map(|_| EtcdClient::default()).collect();
            (0..ETCD_CLIENTS).for_each(|client| self.enqueue(Span(0), Event::EtcdStep(client, 0)));
        }
        self.enqueue(Span(0), Event::InjectFault);
    }

    /// Lets a new world begin at a later time.
    pub(crate) fn postpone(&mut self, start: Instant) {
        let delay = start - std::mem::replace(&mut self.now, start);
        let events =
            self.queue.drain().map(|Reverse((at, number, event))| Reverse((at + delay, number, event)));
        self.queue = events.collect();
    }

    /// A world that starts its nodes, but neither clients nor faults. `adjust` changes its random settings.
    pub(crate) fn adjusted(options: &RunOptions, trace: Trace, adjust: impl FnOnce(&mut Settings)) -> World {
        let mut prng = Prng::new(options.seed);
        let mut settings = Settings::random(&mut prng, options);
        adjust(&mut settings);
        let (injection_seed, faults) = (prng.next_u64(), settings.faults());
        let machines = (0..settings.nodes).map(|id| Machine::new(&settings, id, &mut prng)).collect();
        let administrators = u64::from(settings.clients.has_users);
        let clients = (0..settings.clients.count + administrators)
            .map(|_| Client::of_node(prng.place(settings.nodes.into())))
            .collect();
        let bug = options.bug.filter(|_| !options.is_bug_disabled);
        let mut world = World {
            oracle: Oracle::new(&settings, bug),
            command_mix: settings
                .clients
                .has_generated
                .then(|| CommandMix::new(options.seed).beside_etcd(settings.clients.use_etcd)),
            settings,
            bug,
            prng,
            now: Instant(0),
            queue: BinaryHeap::new(),
            queued: 0,
            machines,
            network: Network::default(),
            clients,
            subscriber: Subscriber::default(),
            caching_client: CachingClient::new(options.seed),
            etcd: Vec::new(),
            last_lease: 0,
            last_request: 0,
            operations_max: options.operations,
            faults,
            injections: 0,
            selected_injections: options.injections.clone(),
            injection_seed,
            faults_stopped: false,
            pacing: Pacing::default(),
            must_keep_leader: false,
            unreported_reads: UnreportedReads::new(),
            hides_failures_from: None,
            broken: BrokenCommands::default(),
            deaths: Deaths::default(),
            latecomers: Latecomers::default(),
            hangs: BTreeMap::new(),
            released_bug: None,
            events: 0,
            sometimes: Sometimes::default(),
            coverage: Coverage::default(),
            transfers: Transfers::default(),
            trace,
            idle_traffic: None,
            history: History::default(),
            traced_status: BTreeMap::new(),
            told_of_loss: BTreeSet::new(),
            lifecycle: Lifecycle::default(),
            outside: Vec::new(),
            lender: None,
        };
        world.sometimes.clocks_drifting = world.settings.drifting_clocks();
        world.trace_line(|| format!("{:#?}", world.settings).replace("\n", "\n               "));
        (0..world.machines.len()).for_each(|at| world.set_up_machine(at));
        world
    }

    fn set_up_machine(&mut self, at: usize) {
        if self.bug == Some(Bug::SlowClocks) {
            self.machines[at].rate /= 2;
        }
        let data = &self.machines[at].data;
        data.log_disk.inject_bug(self.bug.and_then(Bug::in_log_disk));
        data.snapshot_disk.inject_bug(self.bug.and_then(Bug::in_snapshot_disk));
        data.format().expect("an empty disk has space for a log");
        self.machines[at].write_identity();
        if self.settings.has_auto_membership() {
            self.begin_empty(at);
        } else {
            self.enqueue(Span(0), Event::Start(at));
        }
    }

    pub(crate) fn next_event_at(&self) -> Option<Instant> {
        self.queue.peek().map(|next| next.0.0)
    }

    /// Handles the next event if it is due by `end`. Returns whether there was one.
    pub(crate) fn step(&mut self, end: Instant) -> Result<bool, crate::Violation> {
        if let Some(lender) = self.lender.take() {
            return lender.step(self, end);
        }
        let Some(next) = self.queue.peek_mut().filter(|next| next.0.0 <= end) else {
            self.now = self.now.max(end);
            return Ok(false);
        };
        let Reverse((at, number, event)) = PeekMut::pop(next);
        self.now = at;
        self.events += 1;
        self.trace.add_event(&[at.0, number]);
        if self.trace.is_recorded() {
            self.trace.set_size(self.size());
        }
        let outcome = self.handle_event(event);
        self.draw_states();
        outcome?;
        self.hear_witnesses();
        self.check_claims()?;
        self.visit_halted_nodes()?;
        if self.events.is_multiple_of(PERIODIC_CHECK_INTERVAL) {
            self.run_periodic_checks()?;
        }
        Ok(true)
    }

    fn handle_event(&mut self, event: Event) -> Checked {
        match event {
            Event::Connect(wire) => self.accept_connection(wire),
            Event::Accepted(wire) => self.connection_accepted(wire),
            Event::Deliver(wire, to) => return self.deliver(wire, to),
            Event::Datagram(wire, to, frame) => return self.deliver_datagram(wire, to, &frame),
            Event::Reset(wire, side) => self.reset_end(wire, side),
            Event::CheckClosed(wire) => return self.check_closed(wire),
            Event::Wake(at) => return self.wake(at),
            Event::LogStepDone(at, process_number) => return self.log_done(at, process_number),
            Event::JobDone(at, process_number, job) => self.job_done(at, process_number, job),
            Event::SnapshotStepDone(at, process_number) => return self.snapshot_done(at, process_number),
            Event::CreateRequests(client) if !self.faults_stopped => self.create_requests(client),
            Event::ClientSend(client, attempt) => self.client_send(client, attempt),
            Event::ClientTimeout(client, attempt) => return self.client_timeout(client, attempt),
            Event::Subscribe => self.subscribe(),
            Event::PingSubscriber(wire) => self.ping_subscriber(wire),
            Event::UseCache if self.settings.clients.has_cache => return self.use_cache(),
            Event::EtcdStep(client, step) => self.etcd_step(client, step),
            Event::InjectFault if !self.faults_stopped => {
                self.inject_next_fault()?;
                let gap = Span(self.prng.below(self.settings.fault_gap.0));
                self.enqueue(gap, Event::InjectFault);
            }
            Event::TogglePath(path, period, left) => self.toggle_path(path, period, left),
            Event::RestorePath(path) if !self.faults_stopped => drop(self.network.cut.remove(&path)),
            Event::Resume(at, process_number) => self.resume(at, process_number),
            Event::BusyTick(at, began) => self.send_busy_heartbeats(at, began),
            Event::CheckHang(at) => return self.check_hang(at),
            Event::EndSlowdown(at) => self.machines[at].is_slow = false,
            Event::FreeDiskSpace(at) => self.free_disk_space(at),
            Event::Start(at) => return self.start(at),
            Event::Administer => return self.administer(),
            Event::ReturnDirectory(at) => return self.return_directory(at),
            Event::Newcomer(event) => return self.handle_newcomer_event(event),
            Event::Upgrade(at) if self.has_older_release(at) => {
                return self.upgrade(at);
            }
            Event::CreateRequests(_)
            | Event::UseCache
            | Event::InjectFault
            | Event::RestorePath(_)
            | Event::Upgrade(_) => {}
        }
        Ok(())
    }

    pub(crate) fn enqueue(&mut self, delay: Span, event: Event) {
        self.enqueue_at(self.now + delay, event);
    }

    fn enqueue_at(&mut self, at: Instant, event: Event) {
        self.queued += 1;
        self.queue.push(Reverse((at, self.queued, event)));
    }

    pub(crate) fn trace_line(&self, line: impl FnOnce() -> String) {
        self.trace.trace_line(self.now, line);
    }

    pub(crate) fn size(&self) -> RunSize {
        RunSize {
            nodes: self.settings.nodes,
            clients: self.settings.clients.count,
            operations: self.last_request,
            events: self.events,
            faults: self.faults.clone(),
            injections: self.injections,
        }
    }

    /// Whether this node considers itself the leader of the cluster that the oracle follows.
    pub(crate) fn leads(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        let leader = machine.process.as_ref().and_then(|process| process.replica().status().leader);
        leader == Some(NodeId(machine.id())) && !self.is_foreign(at)
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.settings.cluster()
    }

    /// The current time on the clocks of a node.
    pub(crate) fn local_time(&self, at: usize) -> Now {
        let machine = &self.machines[at];
        let elapsed = self.now - (machine.started + machine.clock_stopped);
        let wall = (TRUE_START + self.now.0 / 1_000).saturating_add_signed(self.clock_error(at));
        Now { monotonic: Instant(elapsed.0 * machine.rate / 1_000), wall: WallClock(wall) }
    }

    /// How far a node's wall clock is ahead of the true time, in milliseconds. Negative if it is behind.
    pub(crate) fn clock_error(&self, at: usize) -> i64 {
        let Machine { wall_error, drift, .. } = self.machines[at];
        wall_error + drift * i64::try_from(self.now.0 / 1_000_000).expect("runs are short")
    }

    pub(crate) fn has_wrong_clock(&self, at: usize) -> bool {
        self.clock_error(at).abs() > CLOCK_ERROR_MAX
    }

    /// Reports wrong wall clocks to the oracle. After a restart of the whole cluster, the leader derives the
    /// time for expiry from wall clocks that a majority agrees on. That is reliable if at most a minority is
    /// wrong. A corrected clock counts as wrong for a while, since a leader may still use its previous time.
    pub(crate) fn note_clocks(&mut self) {
        let now = self.now;
        for at in 0..self.machines.len() {
            if self.has_wrong_clock(at) {
                self.machines[at].wrong_clock_at = Some(now);
            }
        }
        let recent = ELECTION_TIMEOUT.times(5);
        let is_wrong = |at: usize| self.machines[at].wrong_clock_at.is_some_and(|at| now - at <= recent);
        if (0..self.machines.len()).any(is_wrong) {
            let is_minority =
                self.oracle.possible_memberships().all(|it| it.has_quorum(|id| !is_wrong(id.0.into())));
            self.oracle.note_wrong_clocks(is_minority);
        }
    }

    /// Passes the report of a storage worker to a node.
    pub(crate) fn report(&mut self, at: usize, report: Report) {
        if self.machines[at].process.is_some() {
            self.machines[at].reports.push(report);
            self.schedule_turn(at);
        }
    }

    /// Schedules the next turn of a node because there is new input.
    pub(crate) fn schedule_turn(&mut self, at: usize) {
        let machine = &self.machines[at];
        let lag = if machine.is_slow { SLOW_TURN } else { Span(0) };
        if !machine.has_input {
            let moment = self.now + up_to(&mut self.prng, self.settings.turn_delay + lag);
            self.machines[at].has_input = true;
            self.schedule_turn_at(at, moment);
        }
    }

    /// Schedules the next turn of a node for this time, unless it is already scheduled for an earlier one.
    pub(crate) fn schedule_turn_at(&mut self, at: usize, moment: Instant) {
        let machine = &mut self.machines[at];
        let earliest = self.now.max(machine.busy_until);
        let moment = machine.turn_at.map_or(moment, |turn_at| turn_at.min(moment)).max(earliest);
        machine.turn_at = Some(moment);
        if machine.wake_event_at.is_none_or(|wake_event_at| wake_event_at > moment) {
            machine.wake_event_at = Some(moment);
            self.enqueue_at(moment, Event::Wake(at));
        }
    }

    /// Ends the process after a disk error, as the server does with exit code 74. The process is restarted
    /// later.
    pub(crate) fn fail_on_disk_error(&mut self, at: usize, failure: &str) -> Checked {
        self.trace_line(|| format!("node {at} ends after a disk error: {failure}"));
        self.sometimes.disk_failures += 1;
        self.end_process(at, true)?;
        let machine = &mut self.machines[at];
        machine.will_disk_fail = false;
        machine.data.log_disk.restart();
        machine.data.snapshot_disk.restart();
        let down = up_to(&mut self.prng, ELECTION_TIMEOUT.times(4));
        self.enqueue(down, Event::Start(at));
        Ok(())
    }

    /// Ends a process. Its state in memory is lost. Its connections are only closed if the machine still has
    /// power.
    pub(crate) fn end_process(&mut self, at: usize, has_power: bool) -> Checked {
        self.close_journal(at, has_power);
        self.lifecycle.processes.remove(&at);
        let machine = &mut self.machines[at];
        (machine.process, machine.busy) = (None, None);
        machine.reports.clear();
        machine.jobs.clear();
        machine.deferred.clear();
        machine.requests.clear();
        machine.abandoned.clear();
        (machine.turn_at, machine.unwritten_since, machine.has_input) = (None, None, false);
        (machine.busy_until, machine.turn_began) = (Instant(0), None);
        (machine.is_paused, machine.log_is_busy, machine.snapshots_are_busy) = (false, false, false);
        machine.is_powered_off = !has_power;
        let id = NodeId(machine.id());
        self.close_connections(at, has_power);
        self.note_broken_connections(at);
        self.trace_line(|| format!("node {at} is down"));
        self.oracle.process_ended(at, id)
    }

    /// Ends the pause of a process, and queues the events that were held back meanwhile. Does nothing if the
    /// machine has restarted since, which changes its `process_number`.
    pub(crate) fn resume(&mut self, at: usize, process_number: u64) {
        let machine = &mut self.machines[at];
        if machine.process_number != process_number || !machine.is_paused {
            return;
        }
        machine.is_paused = false;
        if self.bug == Some(Bug::ClockStopsInPause) {
            machine.clock_stopped = machine.clock_stopped + (self.now - machine.paused_at);
        }
        let deferred = std::mem::take(&mut machine.deferred);
        // An injected bug.
        let is_lost = self.bug == Some(Bug::LoseReportsInPause);
        for event in deferred.into_iter().filter(|_| !is_lost) {
            self.enqueue(Span(0), event);
        }
        if !self.end_long_script(at) {
            self.note_abandoned(at);
        }
        // Turns that were due during the pause were skipped.
        self.machines[at].has_input = false;
        self.schedule_turn(at);
        self.start_worker_steps(at);
    }

    fn free_disk_space(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.is_disk_full = false;
        machine.data.log_disk.set_capacity(None);
        machine.data.snapshot_disk.set_capacity(None);
    }

    /// Runs the checks that are too expensive after every event. Among other things, checks that a random
    /// node could restart after a power failure at this moment.
    fn run_periodic_checks(&mut self) -> Checked {
        self.note_clocks();
        self.oracle.check_election_order()?;
        self.oracle.check_uncommitted_bytes(self.settings.config.uncommitted_bytes_max as u64)?;
        let at = self.prng.place(self.machines.len());
        self.check_buffers(at)?;
        let id = NodeId(self.machines[at].id());
        let interval = PERIODIC_CHECK_INTERVAL * (1 + self.oracle.committed() / ENTRIES_PER_INTERVAL);
        if !self.events.is_multiple_of(interval)
            || self.is_foreign(at)
            || self.machines[at].has_flipped_bit()
            || self.machines[at].was_damaged
            || !self.machines[at].take_disk_change()
        {
            return Ok(());
        }
        let opened = self.machines[at].data.durable();
        match opened.and_then(|mut storage| Ok((with_whole_log(&mut storage)?, storage.store.digest()))) {
            Ok((recovered, digest)) => {
                self.sometimes.disk_images_checked += 1;
                let digest = self.excused_digest(at, recovered.applied, digest, false);
                self.oracle.check_disk(at, id, &recovered, digest)
            }
            Err(error) => fail("S22", format!("after a power failure, node {at} could not start: {error}")),
        }
    }
}
