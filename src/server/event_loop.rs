//! The event loop: connects a node with its sockets, its clock, and the threads for its disks.
//!
//! One iteration of the loop accepts connections, takes the reports of the other threads, runs a turn of the
//! node (see [`turn`]), writes the log if that is this thread's task, and waits.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::time::Duration;
use std::{iter, mem, thread};

use log::{info, warn};
use mio::event::Event;
use mio::{Events, Poll, Registry, Token};
use quorate_base::id_map::IdMap;
use quorate_base::time::{Instant, Now, Span};
use quorate_net::{Address, Keepalive, Socket, Stream};
use quorate_node::turn::{self, Step, Surroundings};
use quorate_node::workers::{LogRequest, SnapshotRequest};
use quorate_node::{
    Action, ConnectionId, ConnectionKind, Job, ListenerRole, Node, Notice, Read, Received,
    clients_awaiting_exit,
};
use quorate_raft::NodeId;
use quorate_runtime::{Clock, Mailbox, MailboxSender, Undelivered, await_events, await_readable};
use quorate_storage::disk::Directory;
use quorate_storage::node_files::{MemberIdentity, NodeFiles};

use super::allocator::Pages;
use super::declared::Declarations;
use super::handshakes::Handshakes;
use super::heartbeat_thread::HeartbeatThread;
use super::host::Host;
use super::host_names::HostNames;
use super::io_threads::IoThreads;
use super::job_threads::JobThreads;
use super::listeners::{Caller, Listeners};
use super::log_handle::LogHandle;
use super::redis_files::{RdbSaver, Replacement};
use super::report::Report;
use super::service_manager::ServiceState;
use super::shutdown_wait::ShutdownWait;
use super::spin::SpinPolicy;
use super::test_steps::TestSteps;

/// The longest wait for an event.
pub(super) const IDLE: Span = Span::milliseconds(3_600_000);

/// When the mailbox of another thread is full, a message is sent again after this time.
pub(super) const RETRY: Span = Span::milliseconds(1);

/// Longer timeouts are rounded up to milliseconds, which saves a system call.
const PRECISE_TIMEOUT_MAX: Duration = Duration::from_micros(500);

/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Span = Span::milliseconds(100);

/// Maximum number of connections that are accepted in one turn, at all listeners together. Those above the
/// client limit are only closed at the end of the turn. Until then, they use reserved file descriptors, which
/// the log and the snapshots need, too.
const ACCEPTS_PER_TURN: usize = 16;

/// Maximum number of bytes to read with one system call.
pub(super) const SCRATCH_BYTES: usize = 64 << 10;

/// If a Redis client closes its connection without reading, the rest of its pipeline is executed until the
/// replies have this size.
const DROPPED_REPLY_BYTES_MAX: usize = 16 << 20;

/// The token of the event that wakes this thread, because another thread has sent a message. Every event has
/// a token that says what it is about.
pub(super) const WAKE: Token = Token(0);

/// The token of the first listener. The others have the following numbers.
const FIRST_LISTENER: usize = 1;

/// The token of a connection is this number plus its id. No listener has such a high token.
const FIRST_CONNECTION: usize = 1 << 12;

/// A node with its sockets, its clock, and access to the other threads.
pub(super) struct EventLoop {
    pub(super) host: Host,
    pub(super) poll: Poll,
    pub(super) clock: Clock,
    pub(super) node: Node,
    pub(super) listeners: Listeners,
    /// The roles of the listeners for clients.
    pub(super) roles: Vec<ListenerRole>,
    /// The file with the identities of the other nodes.
    pub(super) files: NodeFiles<Directory>,
    /// Reports of the other threads.
    pub(super) reports: Mailbox<Report>,
    pub(super) log: LogHandle,
    pub(super) snapshots: MailboxSender<SnapshotRequest>,
    pub(super) jobs: JobThreads,
    pub(super) io: IoThreads,
    pub(super) heartbeats: HeartbeatThread,
    pub(super) pages: Pages,
    /// The addresses of other nodes whose host is a name.
    pub(super) host_names: HostNames,
    /// Called once, when the node has a leader and accepts clients.
    pub(super) on_ready: Box<dyn Fn()>,
    pub(super) state: LoopState,
}

/// The state of the event loop itself.
pub(super) struct LoopState {
    /// All connections except those of the I/O threads.
    pub(super) connections: IdMap<ConnectionId, Connection>,
    pub(super) handshakes: Handshakes,
    /// Connections from which to read in this turn. The list is empty between turns, and kept to reuse its
    /// memory.
    reads: Vec<Read>,
    /// Connections with output, and those that have become writable.
    pub(super) unsent: Vec<ConnectionId>,
    /// Listeners that may have waiting connections. The next connection is accepted from the first listener.
    ready_listeners: VecDeque<usize>,
    /// After a connection could not be accepted, no others are accepted until this time.
    accept_pause_end: Option<Instant>,
    /// Whether this thread has written or read the log at the end of the last turn. Then the next turn
    /// follows at once, because replies and messages may depend on the result.
    has_log_reports: bool,
    declarations: Declarations,
    /// Set if the node runs as `redis-server`.
    saver: Option<RdbSaver>,
    shutdown_wait: ShutdownWait,
    /// The setting `http-tls-only`.
    http_tls_only: bool,
    /// Whether `on_ready` was called.
    is_ready: bool,
    /// Whether the loop ends after this turn, without a shutdown.
    is_halted: bool,
    spin: SpinPolicy,
    test_steps: Option<TestSteps>,
    /// The buffer for every read from a socket.
    scratch: Vec<u8>,
}

/// An open connection, or one that this node is opening.
pub(super) struct Connection {
    pub(super) socket: Socket,
    /// Whether this node is still opening the connection.
    pub(super) is_opening: bool,
}

impl Connection {
    /// Tells the node that the connection is open or readable, after an event or a TLS handshake. An error
    /// means that this node could not open the connection.
    pub(super) fn report(&mut self, now: Now, id: ConnectionId, node: &mut Node) -> io::Result<()> {
        if self.is_opening {
            if !self.socket.is_writable() {
                return Ok(());
            }
            self.socket.check()?;
            self.is_opening = false;
            node.connected(now, id);
        }
        if self.socket.is_readable() {
            node.mark_readable(id);
        }
        if self.socket.is_ending() {
            node.closed(id);
        }
        Ok(())
    }
}

impl LoopState {
    pub(super) fn new(declarations: Declarations, shutdown_wait: Span, http_tls_only: bool) -> LoopState {
        LoopState {
            shutdown_wait: ShutdownWait::new(shutdown_wait),
            http_tls_only,
            declarations,
            saver: None,
            connections: IdMap::default(),
            handshakes: Handshakes::default(),
            reads: Vec::new(),
            unsent: Vec::new(),
            ready_listeners: VecDeque::new(),
            accept_pause_end: None,
            has_log_reports: false,
            is_ready: false,
            is_halted: false,
            spin: SpinPolicy::default(),
            test_steps: TestSteps::from_environment(),
            scratch: vec![0; SCRATCH_BYTES],
        }
    }
}

impl EventLoop {
    /// Serves until the node has shut down.
    ///
    /// # Errors
    ///
    /// An error of the event loop or of the log.
    pub(super) fn run(mut self, replacement: Option<Replacement>) -> io::Result<()> {
        let saver = replacement.map(|it| RdbSaver::start(it, &self.node, self.clock.present()));
        self.state.saver = saver.transpose()?;
        let outcome = self.serve();
        self.node.group.end_process();
        outcome?;
        self.state.saver.take().map_or(Ok(()), |saver| saver.stop(self.clock.present(), &mut self.node))
    }

    fn serve(&mut self) -> io::Result<()> {
        self.host.notify(ServiceState::Started);
        self.listeners.register(self.poll.registry(), FIRST_LISTENER)?;
        let mut events = Events::with_capacity(256);
        loop {
            let began = self.clock.now();
            self.wait(began, &mut events)?;
            let now = self.clock.present();
            self.state.spin.record_wait(now.monotonic - began);
            for event in &events {
                self.handle(now, event);
            }
            if self.state.declarations.before_turn(now, &mut self.node) {
                self.state.ready_listeners = (0..self.listeners.count()).collect();
            }
            self.accept(now);
            self.take_reports(now);
            self.take_departures()?;
            self.continue_handshakes(now);
            self.turn(now)?;
            if self.node.take_shutdown_request() {
                self.shut_down(now);
            }
            if self.state.is_halted {
                return Ok(());
            }
            if self.node.is_shut_down(now) {
                self.keep_open_until_exit();
                self.close_io_connections(self.node.shutdown_deadline().unwrap_or(now.monotonic));
                return Ok(());
            }
            if let Some(purpose) = self.node.group.integrity.due_restart(now.monotonic) {
                self.keep_open_until_exit();
                self.close_io_connections(now.monotonic);
                let is_ending = self.node.is_shutting_down() || self.state.shutdown_wait.deadline.is_some();
                return if is_ending { Ok(()) } else { Err(self.host.restart(purpose)) };
            }
        }
    }

    /// Runs a turn of the node, and the work that follows from it.
    fn turn(&mut self, now: Now) -> io::Result<()> {
        turn::run(self, now)?;
        self.io.set_budget(&mut self.node);
        self.io.flush(now.monotonic, self.state.spin.is_busy());
        self.note_readiness();
        self.state.declarations.after_turn(&mut self.node)?;
        if let Some(saver) = &mut self.state.saver {
            saver.after_turn(self.clock.present(), &mut self.node);
        }
        let databases = self.node.group.store().databases();
        self.pages.adapt(now.monotonic, databases.memory(), databases.clock());
        self.pages.adapt_to_pool(self.node.group.pool());
        self.pages.adapt_to_settings(databases.settings());
        self.pages.defragment(now.monotonic, &mut self.node);
        // Writes the Raft log, if that is this thread's task.
        let reports = self.log.work(self.clock)?;
        self.state.has_log_reports = !reports.is_empty();
        reports.into_iter().for_each(|report| self.node.log_report(self.clock.present(), report));
        Ok(())
    }

    /// Waits until there is something to do.
    fn wait(&mut self, now: Instant, events: &mut Events) -> io::Result<()> {
        let deadline = self.deadline(now);
        self.state.spin.record_activity(self.node.take_activity());
        // First check a few times without sleeping; see `spin`.
        for _ in 0..self.state.spin.rounds() {
            await_events(&mut self.poll, events, Duration::ZERO)?;
            if !events.is_empty() || !self.reports.is_empty() || self.clock.now() >= deadline {
                return Ok(());
            }
            thread::yield_now();
        }
        let timeout = if self.reports.may_sleep() { self.clock.until(deadline) } else { Duration::ZERO };
        await_events_precisely(&mut self.poll, events, timeout)
    }

    /// Until when to wait for events.
    fn deadline(&self, now: Instant) -> Instant {
        let is_paused = self.state.accept_pause_end.is_some() || self.io.lacks_descriptors();
        let can_accept = !self.state.ready_listeners.is_empty() && !is_paused;
        if self.state.has_log_reports || can_accept {
            return now;
        }
        let has_unsent_requests = self.node.storage.write.is_some() || !self.node.storage.reads.is_empty();
        let retry = if has_unsent_requests { RETRY } else { IDLE };
        let latest = now + retry.min(self.log.pause());
        [
            self.node.deadline(now),
            self.state.accept_pause_end,
            self.state.shutdown_wait.deadline,
            self.state.declarations.deadline(now),
            self.state.handshakes.deadline(now),
            self.state.saver.as_ref().map(RdbSaver::deadline),
            self.pages.deadline(),
            self.io.deadline(now),
        ]
        .into_iter()
        .flatten()
        .fold(latest, Instant::min)
    }

    /// Handles an event of a listener or of a connection.
    fn handle(&mut self, now: Now, event: &Event) {
        let Token(token) = event.token();
        if let Some(listener) =
            token.checked_sub(FIRST_LISTENER).filter(|listener| *listener < self.listeners.count())
        {
            if !self.state.ready_listeners.contains(&listener) {
                self.state.ready_listeners.push_back(listener);
            }
            return;
        }
        // For `WAKE`, no connection is found. `take_reports` handles the messages of other threads.
        let id = ConnectionId(token.wrapping_sub(FIRST_CONNECTION));
        let Some(connection) = self.state.connections.get_mut(&id) else { return };
        let has_room_again = connection.socket.record_event(event);
        if connection.socket.is_handshaking() {
            return self.state.handshakes.schedule_step(self.node.is_client(id), id);
        }
        let mut outcome = connection.report(now, id, &mut self.node);
        if has_room_again {
            self.state.unsent.push(id);
            // There is room to write, so events that report room are not needed until the socket is full.
            outcome =
                outcome.and_then(|()| connection.socket.await_room(self.poll.registry(), event.token()));
        }
        if let Err(error) = outcome {
            self.fail(now, id, &error);
        }
    }

    /// Accepts up to [`ACCEPTS_PER_TURN`] connections, alternating between the ready listeners, so that other
    /// nodes can connect while clients flood their port.
    fn accept(&mut self, now: Now) {
        if self.state.accept_pause_end.is_some_and(|end| end > now.monotonic) {
            return;
        }
        for _ in 0..ACCEPTS_PER_TURN {
            if self.io.lacks_descriptors() {
                break;
            }
            self.limit_rejected();
            let Some(listener) = self.state.ready_listeners.pop_front() else { break };
            if self.state.declarations.holds_clients() && !self.listeners.is_for_peers(listener) {
                continue;
            }
            self.state.ready_listeners.push_back(listener);
            let accepted = self.listeners.accept(listener).and_then(|it| self.add(now, listener, it));
            let Err(error) = accepted else { continue };
            match error.kind() {
                // No connection is waiting. An event reports the next one.
                ErrorKind::WouldBlock => {
                    self.state.ready_listeners.pop_back();
                }
                // The client has closed its connection before it was accepted. There may be other clients.
                ErrorKind::Interrupted | ErrorKind::ConnectionAborted => {}
                _ => {
                    if self.state.accept_pause_end.replace(now.monotonic + ACCEPT_PAUSE).is_none() {
                        warn!(
                            "cannot accept connections: {error}; close some or raise the limit (ulimit -n)"
                        );
                    }
                    return;
                }
            }
        }
        self.state.accept_pause_end = None;
    }

    /// Adds a connection that the listener with this number has accepted.
    fn add(&mut self, now: Now, listener: usize, (caller, stream): (Caller, Stream)) -> io::Result<()> {
        if caller != Caller::Peer {
            let seconds = self.node.ports.redis.state().modes.tcp_keepalive.get();
            Keepalive::after_seconds(seconds).map_or(Ok(()), |it| stream.set_keepalive(it))?;
        }
        let id = match caller {
            Caller::Client => {
                let address = stream.remote_address();
                let id = self.node.accept_client(now.monotonic, &address, stream.is_local());
                if matches!(stream, Stream::Tls(_)) {
                    self.node.set_tls(id);
                }
                self.node.set_role(id, self.roles.get(listener).copied().unwrap_or_default());
                self.node.set_local_address(id, &stream.local_address());
                id
            }
            Caller::Peer => self.node.accept_peer(),
            Caller::Etcd => self.node.accept_etcd(stream.is_local()),
            Caller::Http => {
                let id = self.node.accept_http(now.monotonic, stream.is_local());
                if self.state.http_tls_only && !matches!(stream, Stream::Tls(_)) {
                    self.node.limit_to_probes(id);
                }
                id
            }
        };
        if caller != Caller::Peer {
            let others = self.state.connections.len() + self.io.open_count();
            crate::socket_buffers::limit(&stream, self.node.group.pool(), others);
        }
        if stream.is_handshaking() {
            self.state.handshakes.begin(now.monotonic, id);
        }
        // A connection that the node has rejected is closed in this turn.
        let is_for_io_thread = matches!(caller, Caller::Client | Caller::Etcd) && self.node.is_client(id);
        let kept = if is_for_io_thread { self.io.add(id, stream) } else { Some(stream) };
        let Some(stream) = kept else { return Ok(()) };
        let socket = register(&mut self.node, now, id, stream, self.poll.registry());
        let mut socket = socket.inspect_err(|_| self.state.handshakes.end(id))?;
        configure_accepted(&mut socket, id.kind());
        self.state.connections.insert(id, Connection { socket, is_opening: false });
        Ok(())
    }

    /// Removes a connection that has failed, and tells the node. If it could not be opened, first tries the
    /// other addresses of its host.
    pub(super) fn fail(&mut self, now: Now, id: ConnectionId, error: &io::Error) {
        let was_open = self.state.connections.remove(&id).is_some_and(|it| !it.is_opening);
        // An error of TLS says more than that of the next address would.
        let is_unreachable = !was_open && error.kind() != ErrorKind::InvalidData;
        if is_unreachable && let Some(next) = self.host_names.next(id, error) {
            return self.open(now, id, &next);
        }
        let cause = self.host_names.end(now.monotonic, id, was_open).filter(|_| is_unreachable);
        self.io.close(now.monotonic, id, &[]);
        self.state.handshakes.end(id);
        self.node.disconnected(now, id, &cause.unwrap_or_else(|| error.to_string()));
    }

    /// Opens a connection to another node.
    fn open(&mut self, now: Now, id: ConnectionId, address: &Address) {
        let stream = self.listeners.connect(address);
        match stream.and_then(|stream| Socket::new(stream, self.poll.registry(), token(id))) {
            Ok(socket) => {
                self.state.connections.insert(id, Connection { socket, is_opening: true });
            }
            Err(error) => self.fail(now, id, &error),
        }
    }

    /// Handles the messages of the other threads.
    fn take_reports(&mut self, now: Now) {
        let reports: Vec<Report> = self.reports.drain().collect();
        for report in reports {
            match report {
                Report::Log(report) => self.node.log_report(now, report),
                Report::Snapshot(report) => self.node.snapshot_report(now, report),
                Report::Io(batch) => self.take_io_batch(now, batch),
                Report::Job(result) => self.node.job_done(result),
                Report::HostLookedUp(name, found) => {
                    for (id, address) in self.host_names.looked_up(now.monotonic, &name, found) {
                        self.open(now, id, &address);
                    }
                }
                Report::Certificates(tls) => self.listeners.tls = Some(*tls),
                Report::Halt => self.state.is_halted = true,
                Report::Declaration(batch) => self.node.declare(batch),
                Report::Terminate | Report::Interrupt => {
                    if let Some(saver) = &self.state.saver {
                        saver.record_signal(matches!(report, Report::Interrupt));
                    }
                    self.state.shutdown_wait.begin(now.monotonic);
                }
            }
        }
        if self.state.shutdown_wait.ends(now.monotonic, || self.node.is_needed_for_majority(now.monotonic)) {
            self.shut_down(now);
        }
    }

    /// Begins to shut down, after a signal or the command SHUTDOWN.
    fn shut_down(&mut self, now: Now) {
        let is_postponed = self.state.saver.as_mut().is_some_and(|it| it.postpone_stop(now, &mut self.node));
        if is_postponed {
            return;
        }
        self.host.notify(ServiceState::Stopping);
        self.node.shut_down(now);
        self.state.ready_listeners.clear();
        if let Err(error) = self.listeners.close_for_clients(self.poll.registry(), FIRST_LISTENER) {
            warn!("cannot accept connections any more: {error}");
        }
    }

    /// Leaves the connections that have sent SHUTDOWN to the operating system, which closes them at the end
    /// of the process. Only then are the files final, and the directory and the addresses free.
    fn keep_open_until_exit(&mut self) {
        let Host::Process = self.host else { return };
        for id in clients_awaiting_exit(&self.node.ports.redis) {
            self.io.keep_open_until_exit(id);
            mem::forget(self.state.connections.remove(&id));
        }
    }

    /// Calls `on_ready` when the node can serve clients for the first time, and reports the leader from
    /// then on.
    fn note_readiness(&mut self) {
        let status = self.node.group.status();
        let awaits_users = self.node.awaits_password() || self.state.declarations.holds_clients();
        if !self.state.is_ready && status.leader.is_some() && !awaits_users {
            self.state.is_ready = true;
            self.host.notify(ServiceState::Ready);
            (self.on_ready)();
        }
        if self.state.is_ready {
            self.host.report_leader(status.leader);
        }
    }
}

impl Surroundings for EventLoop {
    type Error = io::Error;

    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    /// Reads from the connections that the node selects, each up to its budget in bytes, and passes the bytes
    /// to the node. Returns the time afterwards, because `now` may be much older than these bytes.
    fn read(&mut self, now: Now) -> Now {
        let LoopState { connections, reads, scratch, .. } = &mut self.state;
        let mut failures = Vec::new();
        self.node.reads(now, reads);
        for Read { connection: id, mut budget } in reads.drain(..) {
            let Some(Connection { socket, .. }) = connections.get_mut(&id) else {
                self.io.read(id, budget, &mut self.node);
                continue;
            };
            while budget > 0 {
                let room = budget.min(SCRATCH_BYTES);
                let buffer = &mut scratch[..room];
                let count = match socket.read(buffer) {
                    Ok(Some(count)) => count,
                    // The connection has ended or failed. The node still processes earlier bytes.
                    end => {
                        self.node.receive(id, &[], Received::End);
                        // Warn of TLS errors: only one side uses TLS, or the other side has rejected the
                        // certificate.
                        if let Err(error) = end
                            && error.kind() == ErrorKind::InvalidData
                        {
                            failures.push((id, error));
                        }
                        break;
                    }
                };
                let received = if socket.is_readable() { Received::More } else { Received::All };
                self.node.receive(id, &buffer[..count], received);
                budget = if received == Received::All { 0 } else { budget - count };
            }
        }
        for (id, error) in failures {
            self.warn_of_connection(now, id, &error);
        }
        self.clock.present()
    }

    // If the mailbox of the log thread is full, the node keeps the requests for the log, and the next turn
    // sends them again.
    fn request_storage(&mut self, _: Step) -> io::Result<()> {
        if let Some(error) = self.node.group.journal_error() {
            return Err(io::Error::other(error));
        }
        self.state.test_steps.iter_mut().for_each(|steps| steps.check(&self.node.group));
        let storage = &mut self.node.storage;
        // Reads are sent first. Otherwise they would never find space while the node writes in every turn.
        for (follower, first_index) in mem::take(&mut storage.reads) {
            match self.log.request(LogRequest::Read(follower, first_index)) {
                Err(Undelivered::Full(_)) => storage.reads.push_back((follower, first_index)),
                outcome => check_log_thread(outcome)?,
            }
        }
        for request in mem::take(&mut self.node.group.log_requests) {
            match self.log.request(request) {
                Err(Undelivered::Full(request)) => self.node.group.log_requests.push_back(request),
                outcome => check_log_thread(outcome)?,
            }
        }
        if let Some(write) = storage.write.take() {
            match self.log.request(LogRequest::Write(write)) {
                Err(Undelivered::Full(LogRequest::Write(write))) => storage.write = Some(write),
                outcome => check_log_thread(outcome)?,
            }
        }
        for request in storage.snapshots.drain(..) {
            if let Err(Undelivered::Full(request)) = self.snapshots.try_send(request) {
                // There is at most one request for each follower, one for the leader, and one for the node's
                // own snapshot.
                unreachable!("the mailbox of the snapshot thread has room for every request: {request:?}");
            }
        }
        Ok(())
    }

    fn apply(&mut self, now: Now) {
        if !self.node.group.has_commands() {
            return self.node.apply(now);
        }
        for id in self.heartbeats.apply(now, &mut self.node, &mut self.state.connections) {
            if let Some(connection) = self.state.connections.get_mut(&id)
                && let Err(error) = connection.socket.await_room(self.poll.registry(), token(id))
            {
                self.fail(now, id, &error);
            }
        }
    }

    fn start_job(&mut self, job: Job) {
        self.jobs.start(job);
    }

    /// Writes the node's pending output to the sockets. The rest for a full socket is sent after its next
    /// writable event.
    fn send(&mut self, now: Now) {
        let mut unsent = mem::take(&mut self.state.unsent);
        self.node.take_unsent(&mut unsent);
        for id in unsent.drain(..) {
            let Some(Connection { socket, is_opening: false }) = self.state.connections.get_mut(&id) else {
                self.io.write(id, &mut self.node);
                continue;
            };
            while socket.is_writable() {
                let output = self.node.output(id);
                if output.is_empty() {
                    break;
                }
                let written = socket.write(output).and_then(|count| {
                    if !socket.is_writable() {
                        socket.await_room(self.poll.registry(), token(id))?;
                    }
                    Ok(count)
                });
                match written {
                    Ok(count) => self.node.mark_sent(id, count),
                    Err(error) => {
                        self.fail(now, id, &error);
                        break;
                    }
                }
            }
        }
        self.state.unsent = unsent;
    }

    /// Writes the file `peers`, by which this node later detects that a member has lost its disk (R18).
    fn store_identities(&mut self, identities: &BTreeMap<NodeId, MemberIdentity>) -> Result<(), String> {
        self.files.write_peers(identities).map_err(|error| error.to_string())
    }

    fn store_successor(&mut self, address: &str) -> bool {
        self.files.write_successor(Some(address)).inspect_err(|error| log::debug!("{error}")).is_ok()
    }

    /// Opens, half-closes or closes a connection, as the node has requested.
    fn carry_out(&mut self, now: Now, action: Action) {
        match action {
            Action::Connect(id, address) => {
                if let Some(address) = self.host_names.resolve(now.monotonic, id, address) {
                    self.open(now, id, &address);
                }
            }
            Action::EndOutput(id) => {
                self.io.end_output(id);
                if let Some(connection) = self.state.connections.get_mut(&id) {
                    // This fails if the client has closed the connection. Then the next read reports it.
                    let _ = connection.socket.end_output();
                }
            }
            Action::Close(id, final_reply) => {
                if self.reject_after_handshake(id, &final_reply) {
                    return;
                }
                let was_open = self.state.connections.get(&id).is_some_and(|it| !it.is_opening);
                self.host_names.end(now.monotonic, id, was_open);
                self.io.close(now.monotonic, id, &final_reply);
                self.state.handshakes.end(id);
                if let Some(mut connection) = self.state.connections.remove(&id)
                    && !final_reply.is_empty()
                {
                    // The reply is lost if the socket buffer is full. The connection is closed anyway.
                    let _ = connection.socket.write(&final_reply);
                }
            }
        }
    }

    fn notify(&mut self, notice: Notice) {
        if notice.is_warning() { warn!("{notice}") } else { info!("{notice}") }
    }
}

/// Like [`await_events`], but does not round a short timeout up to a millisecond. Reads can wait for such a
/// timeout, until their round of confirmation begins.
fn await_events_precisely(poll: &mut Poll, events: &mut Events, timeout: Duration) -> io::Result<()> {
    if timeout.is_zero() || timeout > PRECISE_TIMEOUT_MAX {
        return await_events(poll, events, timeout);
    }
    events.clear();
    if await_readable(iter::once(((), poll.registry().as_fd())), timeout)?.is_empty() {
        return Ok(());
    }
    await_events(poll, events, Duration::ZERO)
}

/// The token that identifies the events of this connection. `EventLoop::handle` converts it back.
fn token(id: ConnectionId) -> Token {
    Token(FIRST_CONNECTION.wrapping_add(id.0))
}

/// Registers an accepted connection for events. If that fails, the node forgets the connection.
fn register(
    node: &mut Node,
    now: Now,
    id: ConnectionId,
    stream: Stream,
    registry: &Registry,
) -> io::Result<Socket> {
    Socket::new(stream, registry, token(id))
        .inspect_err(|error| node.disconnected(now, id, &error.to_string()))
}

/// Adapts an accepted connection to its protocol.
pub(super) fn configure_accepted(socket: &mut Socket, kind: ConnectionKind) {
    match kind {
        ConnectionKind::Client => socket.drop_output_after_close(DROPPED_REPLY_BYTES_MAX),
        ConnectionKind::Etcd => socket.disable_delayed_acks(),
        _ => {}
    }
}

/// Returns an error if the log thread has ended, because a node cannot work without it.
fn check_log_thread(outcome: Result<(), Undelivered<LogRequest>>) -> io::Result<()> {
    outcome.map_err(|_| io::Error::other("the log thread has ended"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use mio::net::UnixStream;
    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_commands::ProcessInfo;
    use quorate_node::peers::{ClientAddresses, ClusterKey, PeerIdentities, PeerSettings, Process};
    use quorate_node::{Setup, SnapshotSchedule};
    use quorate_raft::{Config, NodeId, Recovered};
    use quorate_store::{MemoryLimit, Store, SupportedVersions};

    use super::*;

    /// A new node that is alone in its cluster.
    fn node(now: Now) -> Node {
        let id = NodeId(1);
        let config = Config::new(id, vec![id]);
        let peers = PeerSettings {
            key: ClusterKey::new(ClusterId(1), b""),
            cluster_name: Box::default(),
            id,
            client_addresses: ClientAddresses::default(),
            etcd_url: Box::default(),
            identities: PeerIdentities::new(id, Incarnation(1), true, BTreeMap::new()),
            process: Process { number: 1, pid: 0 },
            addresses: Vec::new(),
            election_timeout: config.election_timeout,
        };
        let setup = Setup {
            config,
            recovered: Recovered::default(),
            store: Store::default(),
            snapshots: SnapshotSchedule::new(1 << 20, 0, 0),
            log_bytes: 0,
            peers,
            clients_max: 10,
            value_bytes_max: 1 << 20,
            memory_limit: MemoryLimit::default(),
            subscriber_bytes_max: 1 << 20,
            request_timeout: Span::milliseconds(2_000),
            process: ProcessInfo::default,
            random: |bytes| bytes.fill(0),
            is_protected: true,
            first_password: None,
            resets_password: false,
            versions: SupportedVersions::default(),
            seed: 1,
        };
        Node::new(setup, now)
    }

    #[test]
    fn a_short_wait_reports_each_event_once() {
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
        let waker = mio::Waker::new(poll.registry(), WAKE).unwrap();
        waker.wake().unwrap();
        for expected in [1, 0] {
            await_events_precisely(&mut poll, &mut events, PRECISE_TIMEOUT_MAX).unwrap();
            assert_eq!(events.iter().count(), expected);
        }
    }

    #[test]
    fn the_node_forgets_a_connection_that_cannot_be_registered() {
        let (poll, now) = (Poll::new().unwrap(), Clock::start().present());
        let mut node = node(now);
        let (stream, _other_side) = UnixStream::pair().unwrap();
        let mut stream = Stream::Unix(stream);
        // A stream cannot be registered twice.
        stream.register(poll.registry(), WAKE).unwrap();
        let id = node.accept_client(now.monotonic, "", true);
        assert!(node.is_client(id));
        assert!(register(&mut node, now, id, stream, poll.registry()).is_err());
        assert!(!node.is_client(id));
    }
}
