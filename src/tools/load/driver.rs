//! The event loop: all connections on one thread.
//!
//! In a closed loop, the next requests of a connection are written before the next connection is handled, so
//! that the server has work in the meantime.
//!
//! In an open loop, all requests that are due are written together, on as few connections as have room for
//! them, because that is how pipelining clients behave. One request on each of fifty connections would be
//! fifty packets.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::{Events, Poll, Token};
use quorate_runtime::{Clock, await_events};

use super::connection::{Connection, ConnectionError, Readiness};
use super::plan::Plan;
use super::timer::Timer;
use super::wait::Wait;
use super::workload::{Request, Stage, TIMEOUT, Workload};
use super::{BenchError, Outcome, Progress, cpu_time};

/// Interval of progress reports and of checks for timeouts, in nanoseconds.
const REPORT_INTERVAL: u64 = 1_000_000_000;

/// Size of the read buffer in bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// Maximum number of events per turn.
const EVENTS_MAX: usize = 1024;

/// Minimum interval between writes in an open loop, in nanoseconds. At higher rates, requests are written in
/// groups, because each write costs CPU time.
const WRITE_INTERVAL_MIN: u64 = 50_000;

/// The timer's token. Those of connections are their indices.
const TIMER: Token = Token(usize::MAX);

struct Driver<'p> {
    clock: Clock,
    poll: Poll,
    timer: Timer,
    connections: Vec<Connection>,
    workload: Workload<'p>,
    buffer: Box<[u8]>,
    /// The number of connections that are not open.
    closed: usize,
    /// How often an open connection was lost.
    lost: u64,
    /// The address of the first lost connection, and the reason for the loss.
    first_loss: Option<String>,
    /// The connection that gets the next scheduled request, if it has room.
    next_connection: usize,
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
        let timeout = Duration::from_nanos(driver.deadline().saturating_sub(driver.clock.nanoseconds()));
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
            workload: Workload::new(plan),
            buffer: vec![0; BUFFER_BYTES].into_boxed_slice(),
            closed: plan.clients,
            lost: 0,
            first_loss: None,
            next_connection: 0,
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
        let connection = &mut connections[index];
        let result = match connection.handle(event, self.poll.registry()) {
            Ok(Readiness::Connected) => {
                self.closed -= 1;
                Ok(())
            }
            Ok(Readiness::Readable) => {
                connection.read(buffer, clock, |pending, view, now| workload.complete(pending, view, now))
            }
            Ok(Readiness::None) => Ok(()),
            Err(error) => Err(error),
        };
        let now = self.clock.nanoseconds();
        match result.and_then(|()| self.fill_pipeline(index, now)) {
            Ok(()) => Ok(()),
            Err(error) => self.close(index, &error, now),
        }
    }

    /// In a closed loop, sends the next requests on a connection that has received all replies.
    fn fill_pipeline(&mut self, index: usize, now: u64) -> Result<(), ConnectionError> {
        let Driver { connections, workload, .. } = self;
        let connection = &mut connections[index];
        if connection.in_flight() > 0 || !connection.is_open() || workload.is_scheduled() {
            return Ok(());
        }
        for _ in 0..workload.pipeline() {
            let Some(request) = workload.next(index, now) else { break };
            add(connection, workload, &request, now);
        }
        connection.write(self.poll.registry())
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
        let mut to_write = std::mem::take(&mut self.to_write);
        while self.workload.due().is_some_and(|due| due <= now) {
            let Some(index) = self.find_free_connection() else { break };
            let Some(request) = self.workload.next_due(index, now) else { break };
            add(&mut self.connections[index], &self.workload, &request, now);
            if to_write.last() != Some(&index) {
                to_write.push(index);
            }
        }
        if !to_write.is_empty() {
            // The next group of requests begins with another connection.
            self.next_connection += 1;
        }
        // Limit the rate of writes, unless due requests are left because no connection was free.
        if self.workload.due().is_some_and(|due| due > now) {
            self.earliest_write = now + WRITE_INTERVAL_MIN;
        }
        for index in to_write.drain(..) {
            if let Err(error) = self.connections[index].write(self.poll.registry()) {
                self.close(index, &error, now)?;
            }
        }
        self.to_write = to_write;
        Ok(())
    }

    /// The index of a connection with space in its pipeline, preferably of the last one that was used.
    fn find_free_connection(&mut self) -> Option<usize> {
        let (count, pipeline) = (self.connections.len(), self.workload.pipeline());
        let mut indices = (self.next_connection..self.next_connection + count).map(|index| index % count);
        let found = indices.find(|index| {
            let connection = &self.connections[*index];
            connection.is_open() && connection.in_flight() < pipeline
        });
        self.next_connection = found.unwrap_or(self.next_connection);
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
                self.cpu_time_before = cpu_time::of_this_thread();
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

    /// Calls [`Driver::fill_pipeline`] for all connections, at the beginning of a stage.
    fn fill_pipelines(&mut self, now: u64) -> Result<(), BenchError> {
        for index in 0..self.connections.len() {
            if let Err(error) = self.fill_pipeline(index, now) {
                self.close(index, &error, now)?;
            }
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
        let cpu_time =
            cpu_time::of_this_thread().zip(self.cpu_time_before).map(|(after, before)| after - before);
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

/// Adds a request to the output of a connection.
fn add(connection: &mut Connection, workload: &Workload<'_>, request: &Request, now: u64) {
    connection.add(request.pending, now, |output| {
        workload.requests.encode(request.kind, request.key, request.value, output);
    });
}
