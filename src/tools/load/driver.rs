//! The event loop: all connections on one thread.
//!
//! In a closed loop, the next requests of a connection are written before the next connection is handled, so
//! that the server has work in the meantime.
//!
//! In an open loop, all requests that are due are written together, on as few connections as have room for
//! them, because that is how pipelining clients behave. One request on each of fifty connections would be
//! fifty packets.
//!
//! A client has one connection, and one more for each server that a redirection has named. Its pipeline spans
//! all of them.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::{Events, Poll, Token};
use quorate_runtime::{Clock, await_events};
use quorate_system::process::thread_cpu_time;
use quorate_wire::resp::ReplyView;
use quorate_wire::resp::hash_slot::hash_slot;

use super::connection::{Connection, ConnectionError, Pending, Readiness};
use super::plan::Plan;
use super::routes::Routes;
use super::timer::Timer;
use super::wait::Wait;
use super::workload::{Stage, TIMEOUT, Workload};
use super::{BenchError, Outcome, Progress};

/// Interval of progress reports and of checks for timeouts, in nanoseconds.
const REPORT_INTERVAL: u64 = 1_000_000_000;

/// Size of the read buffer in bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// Maximum number of events per turn.
const EVENTS_MAX: usize = 1024;

/// Minimum interval between writes in an open loop, in nanoseconds. At higher rates, requests are written in
/// groups, because each write costs CPU time.
const WRITE_INTERVAL_MIN: u64 = 50_000;

/// A request that has been redirected this often fails with the next `MOVED`.
const REDIRECTIONS_MAX: u8 = 16;

/// The timer's token. Those of connections are their indices.
const TIMER: Token = Token(usize::MAX);

struct Driver<'p> {
    clock: Clock,
    poll: Poll,
    timer: Timer,
    /// Those of all clients to one server, then those to the next; see [`Routes`].
    connections: Vec<Connection>,
    routes: Routes,
    wait: Wait,
    workload: Workload<'p>,
    buffer: Box<[u8]>,
    /// The number of connections that are not open.
    closed: usize,
    /// How often an open connection was lost.
    lost: u64,
    /// The address of the first lost connection, and the reason for the loss.
    first_loss: Option<String>,
    /// The client that gets the next scheduled request, if it has room.
    next_client: usize,
    /// In an open loop, nothing is written to the connections before this time, in nanoseconds.
    earliest_write: u64,
    /// Connections with requests to write. Empty between turns; kept for its capacity.
    to_write: Vec<usize>,
    /// The time of the next progress report, in nanoseconds.
    next_report: u64,
    /// The CPU time at the start of the measurement.
    cpu_time_before: Option<Duration>,
}

/// Runs a measurement until it is complete or `stop` is set. Calls `report` once per second.
pub fn run(plan: &Plan, stop: &AtomicBool, report: &mut dyn FnMut(&Progress)) -> Result<Outcome, BenchError> {
    run_with_wait(plan, &Wait::for_replicas(plan.wait), stop, report)
}

/// Like [`run`], with `wait` instead of [`Plan::wait`].
pub(crate) fn run_with_wait(
    plan: &Plan,
    wait: &Wait,
    stop: &AtomicBool,
    report: &mut dyn FnMut(&Progress),
) -> Result<Outcome, BenchError> {
    let mut driver = Driver::new(plan, wait)?;
    let mut events = Events::with_capacity(EVENTS_MAX);
    driver.open_connections(0)?;
    while driver.workload.stage != Stage::Done {
        let deadline = driver.deadline().min(driver.timer.take_deadline().unwrap_or(u64::MAX));
        let timeout = Duration::from_nanos(deadline.saturating_sub(driver.clock.nanoseconds()));
        await_events(&mut driver.poll, &mut events, timeout).map_err(BenchError::EventLoop)?;
        for event in events.iter().filter(|event| event.token() != TIMER) {
            driver.handle(event)?;
        }
        let now = driver.clock.nanoseconds();
        driver.open_connections(now)?;
        driver.advance(now, stop.load(Ordering::Relaxed))?;
        driver.send_scheduled(now)?;
        if now >= driver.next_report {
            driver.next_report = now + REPORT_INTERVAL;
            driver.check_timeouts(now)?;
            // A client that has lost its requests with one connection may have others, on which nothing
            // happens.
            driver.fill_pipelines(now)?;
            report(&driver.progress(now));
        }
    }
    Ok(driver.finish())
}

/// How long each address of a host name has to accept a connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl<'p> Driver<'p> {
    fn new(plan: &'p Plan, wait: &Wait) -> Result<Driver<'p>, BenchError> {
        let addresses: Vec<_> =
            plan.addresses.iter().map(|it| it.clone().at_reachable(PROBE_TIMEOUT)).collect();
        let address = |index: usize| addresses[index % addresses.len()].clone();
        let connection = |index: usize| Connection::new(address(index), Token(index), plan, wait.clone());
        let poll = Poll::new().map_err(BenchError::EventLoop)?;
        Ok(Driver {
            clock: Clock::start(),
            timer: Timer::new(poll.registry(), TIMER).map_err(BenchError::EventLoop)?,
            poll,
            connections: (0..plan.clients).map(connection).collect(),
            routes: Routes::default(),
            wait: wait.clone(),
            workload: Workload::new(plan),
            buffer: vec![0; BUFFER_BYTES].into_boxed_slice(),
            closed: plan.clients,
            lost: 0,
            first_loss: None,
            next_client: 0,
            earliest_write: 0,
            to_write: Vec::new(),
            next_report: REPORT_INTERVAL,
            cpu_time_before: None,
        })
    }

    /// When the event loop must wake up even if there is no event.
    fn deadline(&self) -> u64 {
        let retry = match self.closed {
            0 => None,
            _ => self.connections.iter().filter_map(Connection::retry_at).min(),
        };
        self.workload.deadline().min(self.next_report).min(retry.unwrap_or(u64::MAX))
    }

    /// Opens the connections that are closed and whose next attempt is due.
    fn open_connections(&mut self, now: u64) -> Result<(), BenchError> {
        if self.closed == 0 {
            return Ok(());
        }
        for index in 0..self.connections.len() {
            if self.connections[index].retry_at().is_some_and(|retry_at| retry_at <= now)
                && let Err(error) =
                    self.connections[index].open(self.poll.registry(), &self.workload.plan.tls)
            {
                self.close(index, &error, now)?;
            }
        }
        Ok(())
    }

    /// Handles an event of a connection: reads its replies and sends the next requests.
    fn handle(&mut self, event: &mio::event::Event) -> Result<(), BenchError> {
        let index = event.token().0;
        let Driver { connections, workload, buffer, clock, .. } = self;
        let (connection, mut moved) = (&mut connections[index], Vec::new());
        let result = match connection.handle(event, self.poll.registry()) {
            Ok(Readiness::Connected) => {
                self.closed -= 1;
                self.to_write.push(index);
                Ok(())
            }
            Ok(Readiness::Readable) => connection.read(buffer, clock, |pending, view, now| match view {
                ReplyView::Error(error) if error.starts_with(b"MOVED ") => {
                    moved.push((pending, error.to_vec()));
                }
                _ => workload.complete(pending, view, now),
            }),
            Ok(Readiness::None) => Ok(()),
            Err(error) => Err(error),
        };
        let now = self.clock.nanoseconds();
        moved.into_iter().for_each(|(pending, error)| self.redirect(index, pending, &error, now));
        if let Err(error) = result {
            self.close(index, &error, now)?;
        }
        self.fill_pipeline(index % self.workload.plan.clients, now);
        self.write(now)
    }

    /// Repeats a request that has got `MOVED` on a connection, or counts the error if that is impossible.
    fn redirect(&mut self, index: usize, pending: Pending, error: &[u8], now: u64) {
        let plan = self.workload.plan;
        let named = self.routes.learn(error, self.connections[index].address());
        let Some((server, address)) = named.filter(|_| pending.redirections < REDIRECTIONS_MAX) else {
            return self.workload.complete(pending, ReplyView::Error(error), now);
        };
        if self.connections.len() <= server * plan.clients {
            let address = address.clone().at_reachable(PROBE_TIMEOUT);
            for token in (self.connections.len()..(server + 1) * plan.clients).map(Token) {
                self.connections.push(Connection::new(address.clone(), token, plan, self.wait.clone()));
                self.closed += 1;
            }
        }
        let pending = Pending { redirections: pending.redirections + 1, ..pending };
        self.add_to(server * plan.clients + index % plan.clients, pending, now);
    }

    /// The indices of the connections of a client.
    fn connections_of(&self, client: usize) -> impl Iterator<Item = usize> + use<> {
        (client..self.connections.len()).step_by(self.workload.plan.clients)
    }

    /// An open connection of a client, unless it has none, or at least `limit` requests without a reply.
    fn free_connection(&self, client: usize, limit: usize) -> Option<usize> {
        let in_flight: usize =
            self.connections_of(client).map(|index| self.connections[index].in_flight()).sum();
        self.connections_of(client).find(|index| in_flight < limit && self.connections[*index].is_open())
    }

    /// Adds a request to a connection, or to the one of the same client that leads to the server of its key.
    fn add(&mut self, index: usize, pending: Pending, now: u64) {
        let (clients, requests) = (self.workload.plan.clients, &self.workload.requests);
        let server = self.routes.server(|| hash_slot(&requests.key(pending.kind, pending.key)));
        self.add_to(server.map_or(index, |server| server * clients + index % clients), pending, now);
    }

    fn add_to(&mut self, index: usize, pending: Pending, now: u64) {
        self.connections[index].add(pending, now, |output| {
            self.workload.requests.encode(pending.kind, pending.key, pending.index, output);
        });
        if self.to_write.last() != Some(&index) {
            self.to_write.push(index);
        }
    }

    /// Writes the requests that were added.
    fn write(&mut self, now: u64) -> Result<(), BenchError> {
        let mut to_write = std::mem::take(&mut self.to_write);
        for index in to_write.drain(..) {
            if let Err(error) = self.connections[index].write(self.poll.registry()) {
                self.close(index, &error, now)?;
            }
        }
        self.to_write = to_write;
        Ok(())
    }

    /// In a closed loop, adds the next requests of a client that has received all replies.
    fn fill_pipeline(&mut self, client: usize, now: u64) {
        let Some(index) = self.free_connection(client, 1).filter(|_| !self.workload.is_scheduled()) else {
            return;
        };
        for _ in 0..self.workload.pipeline() {
            let Some(pending) = self.workload.next(client, now) else { break };
            self.add(index, pending, now);
        }
    }

    /// In an open loop, sends all requests that are due, and sets the timer for the next one.
    fn send_scheduled(&mut self, now: u64) -> Result<(), BenchError> {
        if self.earliest_write <= now {
            self.send_due(now)?;
        }
        match self.workload.due() {
            Some(due) if due.max(self.earliest_write) > now => {
                self.timer.set(due.max(self.earliest_write), now).map_err(BenchError::EventLoop)
            }
            // Nothing is scheduled, or all connections are busy. Then the next reply causes another call.
            _ => Ok(()),
        }
    }

    /// Sends the scheduled requests that are due, on as few connections as possible.
    fn send_due(&mut self, now: u64) -> Result<(), BenchError> {
        while self.workload.due().is_some_and(|due| due <= now) {
            let Some(index) = self.find_free_connection() else { break };
            let Some(pending) = self.workload.next_due(self.next_client, now) else { break };
            self.add(index, pending, now);
        }
        if !self.to_write.is_empty() {
            // The next group of requests begins with another connection.
            self.next_client += 1;
        }
        // Limit the rate of writes, unless due requests are left because no connection was free.
        if self.workload.due().is_some_and(|due| due > now) {
            self.earliest_write = now + WRITE_INTERVAL_MIN;
        }
        self.write(now)
    }

    /// A connection of a client with space in its pipeline, preferably of the last one that was used.
    fn find_free_connection(&mut self) -> Option<usize> {
        let (count, pipeline) = (self.workload.plan.clients, self.workload.pipeline());
        let mut clients = (self.next_client..self.next_client + count).map(|client| client % count);
        let found = clients.find_map(|client| self.free_connection(client, pipeline));
        self.next_client = found.map_or(self.next_client, |index| index % count);
        found
    }

    /// Closes a connection after an error, and counts its pending requests as unknown. The connection is
    /// reopened later. The measurement fails if not all connections were open yet, or if the first reply is
    /// invalid.
    fn close(&mut self, index: usize, error: &ConnectionError, now: u64) -> Result<(), BenchError> {
        let connection = &mut self.connections[index];
        // Connecting to a Unix socket fails like this if the server's listen queue is full. The connection is
        // opened later.
        let is_busy =
            matches!(error, ConnectionError::Failed(error) if error.kind() == io::ErrorKind::WouldBlock);
        let is_invalid = self.workload.replies == 0
            && matches!(
                error,
                ConnectionError::InvalidReply(_)
                    | ConnectionError::UnexpectedReply(_)
                    | ConnectionError::Rejected(_)
            );
        if is_invalid || (self.workload.stage == Stage::Connecting && !is_busy) {
            let (address, reason) = (connection.address().clone(), error.to_string());
            return Err(BenchError::Connect { address, reason });
        }
        if connection.is_open() {
            self.closed += 1;
            self.lost += 1;
            if self.first_loss.is_none() {
                self.first_loss = Some(format!("{}: {error}", connection.address()));
            }
        }
        for pending in connection.close(now, self.poll.registry()) {
            self.workload.lose(pending, now);
        }
        self.routes.forget(index / self.workload.plan.clients);
        Ok(())
    }

    /// Closes connections on which no reply has arrived in time. Fails if opening all connections takes too
    /// long.
    fn check_timeouts(&mut self, now: u64) -> Result<(), BenchError> {
        for index in 0..self.connections.len() {
            if self.connections[index]
                .waiting_since()
                .is_some_and(|since| now.saturating_sub(since) > TIMEOUT)
            {
                self.close(index, &ConnectionError::Timeout, now)?;
            }
        }
        if self.workload.stage == Stage::Connecting && now > TIMEOUT {
            return Err(BenchError::Timeout { missing: self.closed });
        }
        Ok(())
    }

    /// Enters the next stage when the current one is complete, and sends its first requests. Ends the
    /// measurement early if the user has stopped it, or if all connections were abandoned.
    fn advance(&mut self, now: u64, is_stopped: bool) -> Result<(), BenchError> {
        if self.workload.stage == Stage::Connecting && self.closed == 0 {
            self.workload.start();
            self.fill_pipelines(now)?;
        }
        while self.workload.advance(now) {
            if self.workload.stage == Stage::Measuring {
                self.cpu_time_before = thread_cpu_time();
            }
            self.fill_pipelines(now)?;
        }
        let is_abandoned = self.connections.iter().all(Connection::is_abandoned);
        let is_ending = matches!(self.workload.stage, Stage::Draining { .. } | Stage::Done);
        if (is_abandoned || is_stopped) && !is_ending {
            self.send_due(now)?;
            self.workload.stop(now);
        }
        Ok(())
    }

    /// Calls [`Driver::fill_pipeline`] for all clients, and sends their requests.
    fn fill_pipelines(&mut self, now: u64) -> Result<(), BenchError> {
        for client in 0..self.workload.plan.clients {
            self.fill_pipeline(client, now);
            self.write(now)?;
        }
        Ok(())
    }

    fn progress(&self, now: u64) -> Progress {
        let Driver { workload, connections, closed, .. } = self;
        Progress {
            at: Duration::from_nanos(now),
            stage: workload.stage,
            replies: workload.replies,
            errors: workload.errors,
            in_flight: workload.in_flight,
            connections: connections.len() - closed,
        }
    }

    /// Counts the requests without a reply as unknown, and checks the history.
    fn finish(mut self) -> Outcome {
        // If no connection was lost, but all are closed, the user has stopped the program before one was
        // open.
        let is_abandoned = self.lost > 0 && self.closed == self.connections.len();
        let cpu_time = thread_cpu_time().zip(self.cpu_time_before).map(|(after, before)| after - before);
        let now = self.clock.nanoseconds();
        for connection in &mut self.connections {
            for pending in connection.close(now, self.poll.registry()) {
                self.workload.lose(pending, now);
            }
        }
        let Workload { history, requests, statistics, unfilled, unsent, is_interrupted, .. } = &self.workload;
        assert_eq!(statistics.sent(), statistics.finished(), "every request is counted once");
        Outcome {
            measured: Duration::from_nanos(self.workload.measured()),
            statistics: statistics.clone(),
            unfilled: *unfilled,
            unsent: *unsent,
            lost_connections: self.lost,
            first_loss: self.first_loss,
            is_interrupted: *is_interrupted,
            is_abandoned,
            cpu_time,
            checked: history.as_ref().map(|history| history.check(requests)),
        }
    }
}
