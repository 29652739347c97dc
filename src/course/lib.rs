//! Runs a replica under a simulator of a computer networks course, which grades implementations of Raft.
//!
//! The simulators start several replicas, connect each one by a socket, and forward all messages. They drop
//! messages, partition the network and kill replicas, and they count messages and measure latencies. This
//! module adds to a [`Replica`](quorate_replica::Replica) the socket with its three transports ([`Link`]),
//! the JSON envelope of requests and Raft messages (`envelope`), copies against frequent losses (`losses`),
//! and the redirection of clients ([`Adapter`]).
//!
//! There is no disk. Killed replicas are not restarted, so a write counts as durable as soon as it is in
//! memory (see [`turn_in_memory`]).

mod adapter;
mod arguments;
mod envelope;
mod link;
mod losses;
mod run;

pub use adapter::{Adapter, Urgency};
pub use arguments::{Arguments, SimulatorAddress};
pub use envelope::{DecodeError, Incoming, decode};
pub use link::{Lines, Link, Received};
use quorate_base::limits::COURSE_APPEND_BYTES_MAX;
use quorate_base::time::Span;
use quorate_raft::{Config, NodeId, ReadMode, Replication};
pub use run::{run, turn_in_memory};

/// The Raft configuration for a simulator: all replicas run on one machine, the simulator counts messages,
/// and it drops up to 30% of them.
pub fn raft_config(id: NodeId, voters: &[NodeId]) -> Config {
    let replicas = voters.len() as u64;
    Config {
        // The simulator counts all messages, including heartbeats, but does not measure elections.
        election_timeout: Span::milliseconds(1500),
        heartbeat: Span::milliseconds(500),
        // The simulator accepts the connections after it has started all replicas. If a replica sends a
        // message earlier, the simulator considers the receiver dead. The first request arrives after 2 s.
        initial_election_timeout: Span::milliseconds(500 + 20 * replicas),
        // With lost messages, many requests need a retry. A reply usually takes 0.3 to 0.5 ms.
        reply_timeout_min: Span::milliseconds(1),
        vote_retry_interval: Span::milliseconds(40),
        replication: Replication::Majority,
        // Leases are safe: all replicas use the same clock, and killed ones are not restarted.
        reads: ReadMode::Lease,
        next_leader_commit_delay: Some(Span::milliseconds(2)),
        append_bytes_max: COURSE_APPEND_BYTES_MAX,
        inflight_bytes_max: usize::MAX,
        // There is no log file from which entries could be read.
        cached_log_bytes_max: usize::MAX,
        write_timeout: Span::milliseconds(3000),
        ..Config::new(id, voters.to_vec())
    }
}

#[cfg(test)]
mod raft_mode_tests;
