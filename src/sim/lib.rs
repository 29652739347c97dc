//! A deterministic simulator that tests a cluster under faults.
//!
//! A run uses one thread, virtual time and one seeded random number generator, so equal options give equal
//! runs. Each simulated machine runs the same [`Node`](quorate_node::Node) as the server: client sessions,
//! request routing, peer handshake, consensus core and store. Only its surroundings are simulated.
//!
//! | module | contents |
//! |---|---|
//! | `runs` | the options of a run, the settings that its seed selects, and its phases |
//! | `environment` | the queue of events, machines with their clocks, TCP connections, disks, event loops |
//! | `workload` | clients of the Redis port and the etcd port, and their requests |
//! | `failures` | the faults |
//! | `membership` | how clusters begin, and how their members change |
//! | `oracle` | checks the project's [`INVARIANTS`] after every event |
//! | `checks` | linearizability, the limits of queues and messages, and other checks |
//! | `bugs` | injected bugs |
//! | `reports`, `picture` | the trace, statistics and coverage of a run; its picture |
//! | `shards` | connects several clusters as shards, and moves slots between them |
//! | [`latency`] | measures latencies in virtual time |
//! | [`command_line`] | the program `quorate-sim` |
//!
//! Each machine has its files on a [`SimDisk`](quorate_storage::disk::SimDisk), and runs the server's storage
//! [`workers`](quorate_group::workers). Each of their steps takes a random time. At the end of a run, the
//! faults stop on a majority of the nodes, which must recover in limited time.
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
pub use workload::generated::{favored_commands, has_generated_requests};
pub use workload::random_scripts::{RANDOM_FUNCTION, random_library, random_script};
