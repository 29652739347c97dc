//! The load generator behind `quorate bench`, for any server that speaks the Redis protocol.
//!
//! It shares the machine with the servers that it measures, so it must use little CPU time: one thread and
//! one event loop, one read and one write for all requests in a connection's pipeline, requests encoded in
//! advance as far as possible, replies parsed in place, and no allocations.
//!
//! In a *closed loop*, a connection sends its next requests when it has received its replies. That measures
//! the maximum throughput. But a server that stalls for a second receives no requests in that second, and the
//! histogram contains one long latency instead of thousands (*coordinated omission*). In an *open loop*,
//! every request has a scheduled time, and its latency is measured from that time, even if no connection was
//! free.
//!
//! After `MOVED`, each client gets a connection to the server that it names, and the request is sent there.
//! No other request is repeated, and each is counted in exactly one field of [`Statistics`], so the sums show
//! whether a request was lost. A lost connection is reopened; the results of its requests are unknown.
//!
//! With `--check`, all requests for keys are recorded, including those that fill the store and warm up, and
//! [`quorate_lincheck`] checks them at the end. The keys have a unique prefix, and every written value is
//! unique.
//!
//! 1. `plan.rs`: the parameters. `keys.rs`: the distribution of keys. `requests.rs`: encoded requests.
//! 2. `connection.rs`: a connection and its pipeline. `wait.rs`: the commands that follow a request.
//! 3. `workload.rs`: chooses requests and evaluates replies. `statistics.rs` counts them, `history.rs`
//!    records them.
//! 4. `driver.rs`: the event loop. `timer.rs`: a precise timer for it. `routes.rs`: the server of each key.
//!
//! Known limitations: there is only one thread, which a server on two cores can keep busy. There are no
//! commands with several keys, and `ASK` is not followed.

mod connection;
mod driver;
mod history;
mod keys;
mod plan;
mod requests;
mod routes;
mod statistics;
mod timer;
mod wait;
mod workload;

use std::time::Duration;
use std::{fmt, io};

pub use driver::run;
pub(crate) use driver::run_with_wait;
pub use history::{Checked, Judgement};
pub use keys::Distribution;
pub use plan::{End, Kind, Mix, Pace, Plan, Secret, ValueSize};
use quorate_net::Address;
pub(crate) use requests::STAMP_BYTES;
pub use statistics::{ErrorClass, KindStatistics, Statistics};
pub(crate) use wait::Wait;
pub use workload::Stage;

/// The result of a measurement.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The counters and latencies.
    pub statistics: Statistics,
    /// The time from the start of the measurement to the last reply.
    pub measured: Duration,
    /// The number of keys that should have been written before the measurement, but for which the write has
    /// failed.
    pub unfilled: u64,
    /// Scheduled requests that were not sent, because no connection was free.
    pub unsent: u64,
    /// How often a connection was lost.
    pub lost_connections: u64,
    /// The address and error of the first lost connection.
    pub first_loss: Option<String>,
    /// Whether the measurement was interrupted, or the check had reached its maximum number of requests.
    pub is_interrupted: bool,
    /// Whether all connections were lost, so that the measurement could not continue.
    pub is_abandoned: bool,
    /// CPU time of the load generator during the measurement.
    pub cpu_time: Option<Duration>,
    /// Whether the replies were linearizable; `None` without [`Plan::is_checked`].
    pub checked: Option<Checked>,
}

/// A progress report.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The time since the start.
    pub at: Duration,
    /// The current stage.
    pub stage: Stage,
    /// Replies since the start, including errors.
    pub replies: u64,
    /// Error replies.
    pub errors: u64,
    /// Requests without a reply.
    pub in_flight: usize,
    /// Open connections.
    pub connections: usize,
}

/// Why a measurement failed.
#[derive(Debug)]
pub enum BenchError {
    /// The first attempt to connect failed, or the first reply was not valid.
    Connect {
        /// The server.
        address: Address,
        /// What happened.
        reason: String,
    },
    /// Some connections could not be opened in time.
    Timeout {
        /// The number of missing connections.
        missing: usize,
    },
    /// The event loop failed.
    EventLoop(io::Error),
}

impl fmt::Display for BenchError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BenchError::Connect { address, reason } => write!(formatter, "cannot use {address}: {reason}"),
            BenchError::Timeout { missing } => {
                write!(formatter, "{missing} connections were not accepted; check the server's client limit")
            }
            BenchError::EventLoop(error) => write!(formatter, "cannot wait for sockets: {error}"),
        }
    }
}

impl std::error::Error for BenchError {}

#[cfg(test)]
mod tests {
    use quorate_net::TlsConnector;

    use super::*;

    /// A small plan for tests. `options` can contain `fill` and `check`.
    pub(super) fn plan(options: &[&str]) -> Plan {
        Plan {
            login: Secret::default(),
            addresses: Vec::new(),
            tls: TlsConnector::default(),
            clients: 1,
            pipeline: 1,
            wait: None,
            mix: "set".parse().unwrap(),
            keys: 10,
            prefix: String::new(),
            distribution: Distribution::Uniform,
            value: "32".parse().unwrap(),
            pace: Pace::Closed,
            end: End::Requests(10),
            warmup: Duration::ZERO,
            seed: 1,
            is_filled: options.contains(&"fill"),
            is_checked: options.contains(&"check"),
        }
    }
}
