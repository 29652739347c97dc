//! A deterministic simulator that tests a cluster under faults.
//!
//! A run uses one thread, virtual time and one seeded random number generator, so equal options give equal
//! runs. Each simulated machine runs the same [`Node`](quorate_node::Node) as the server: client sessions,
//! request routing, peer handshake, consensus core and store. Only its surroundings are simulated:
//!
//! * `network.rs`: TCP connections (`wires.rs`), which deliver the bytes that nodes and clients send
//! * `clients.rs`: RESP clients with pipelines, `MULTI`/`EXEC`, `WATCH` and `ONCE`
//! * `generated.rs`: their requests in the runs that use all commands of the table
//! * `subscriber.rs`: a subscriber of published messages
//! * `caching_client.rs`: a client that caches values
//! * `etcd_clients.rs`: clients of the etcd port, with locks, transactions and watches
//! * `data_directory.rs`: log, snapshots and small files on a [`SimDisk`](quorate_storage::disk::SimDisk),
//!   and the server's storage [`workers`](quorate_group::workers). Each of their steps takes a random time.
//! * `world.rs`: the queue of events (`events.rs`), and the machines with their clocks
//! * `turn.rs`: the event loop of each node
//!
//! The seed first selects the parameters of the run and the kinds of faults (`settings.rs`). `faults.rs`
//! injects the faults; `bit_flips.rs` damages disks; `members.rs` and `replaced_members.rs` change the
//! membership. `run.rs` describes the phases of a run: at the end, the faults stop on a majority of the
//! nodes, which must recover in limited time.
//!
//! After every event, the oracle (`oracle/`) checks the project's [`INVARIANTS`]. `bounds.rs` checks the
//! limits of queues and messages, and `catch_up.rs` how much data followers receive. At the end, `history.rs`
//! passes the requests and replies of all clients to the linearizability checker.
//!
//! `shards/` connects several such clusters as shards, and moves slots between them.
//!
//! The types of options, settings, events, faults and traces do not depend on the rest, and the oracle only
//! on them. Most other files add functions to the `World`, and use its state.
//!
//! Two things show that the checks are effective: each injected [`Bug`] must be found, and [`Sometimes`]
//! counts how often the runs reach each rare situation. [`shrink()`] reduces a failing run.
//!
//! A [`CoverageReport`] shows which faults and features have met, and each [`Excuse`] for a check that was
//! left out.

mod bugs;
mod checks;
pub mod command_line;
mod environment;
mod failures;
pub mod latency;
mod membership;
mod named;
mod oracle;
mod picture;
mod reports;
mod runs;
mod shards;
mod workload;

pub use bugs::bug::Bug;
pub use environment::data_directory::{DataDirectory, NodeSettings, Workers, with_whole_log};
pub use failures::fault::Fault;
pub use oracle::{INVARIANTS, Violation};
pub use reports::coverage::{Coverage, CoverageReport, Factor, Occurrences};
pub use reports::excuse::Excuse;
pub use reports::feature::Feature;
pub use reports::seed_plan::planned_factors;
pub use reports::shard_counters::ShardCounters;
pub use reports::sometimes::Sometimes;
pub use reports::statistics::{RunResult, RunStatistics};
pub use reports::trace::{RunSize, TraceBuffer};
pub use runs::options::RunOptions;
pub use runs::run::{run, run_and_diagnose, run_with_coverage};
pub use runs::shrink::{FailingRun, RunFailure, shrink};
pub use workload::generated::has_generated_requests;
pub use workload::random_scripts::{RANDOM_FUNCTION, random_library, random_script};
