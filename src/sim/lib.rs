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

mod abandoned;
mod administrator;
mod aimed_faults;
mod auto_membership;
mod bit_flips;
mod bounds;
mod broken_commands;
mod bug;
mod bug_conditions;
mod bug_effects;
mod bug_state;
mod caching_client;
mod catch_up;
mod clients;
mod collections;
mod command_bugs;
pub mod command_line;
mod coverage;
mod damage;
mod data_directory;
mod deaths;
mod depth;
mod diagnosis;
mod directories;
mod disk_space;
mod disk_work;
mod etcd_clients;
mod events;
mod excuse;
mod expiry;
mod failover;
mod fault;
mod faults;
mod feature;
mod generated;
mod halted_nodes;
mod hanging_files;
mod hidden_failures;
mod history;
mod jobs;
mod latecomers;
pub mod latency;
mod latency_bugs;
mod leases;
mod lineage;
mod log_image;
mod long_commands;
mod long_scripts;
mod lost_disks;
mod machine;
mod majority;
mod members;
mod memory_gaps;
mod named;
mod network;
mod newcomers;
mod older_copies;
mod options;
mod oracle;
mod origins;
mod outsiders;
mod pacing;
mod peer_lists;
mod picture;
mod random_scripts;
mod read_bugs;
mod read_context;
mod released_bugs;
mod releases;
mod removals;
mod repairs;
mod replaced_members;
mod requests;
mod resp;
mod run;
mod script_bugs;
mod scripts;
mod seed_plan;
mod settings;
mod shard_counters;
mod shards;
mod shrink;
mod sometimes;
mod start;
mod statistics;
mod stream_bugs;
mod streams;
mod subscriber;
mod trace;
mod trace_text;
mod turn;
mod turn_bugs;
mod used_keys;
mod wires;
mod world;

pub use bug::Bug;
pub use coverage::{Coverage, CoverageReport, Factor, Occurrences};
pub use data_directory::{DataDirectory, NodeSettings, Workers, with_whole_log};
pub use excuse::Excuse;
pub use fault::Fault;
pub use feature::Feature;
pub use generated::has_generated_requests;
pub use options::RunOptions;
pub use oracle::{INVARIANTS, Violation};
pub use random_scripts::{RANDOM_FUNCTION, random_library, random_script};
pub use run::{run, run_and_diagnose, run_with_coverage};
pub use seed_plan::planned_factors;
pub use shard_counters::ShardCounters;
pub use shrink::{FailingRun, RunFailure, shrink};
pub use sometimes::Sometimes;
pub use statistics::{RunResult, RunStatistics};
pub use trace::{RunSize, TraceBuffer};
