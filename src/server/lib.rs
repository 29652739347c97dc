//! A durable node in a process: its sockets, threads and signals. All decisions are those of a
//! [`Node`](quorate_node::Node).
//!
//! There are three main threads. The *node* thread runs the event loop. The *log* thread writes and syncs the
//! log, because a disk blocks its caller; between two batches it reads entries for followers that are behind.
//! The *snapshots* thread writes, sends, receives and loads snapshots in small steps. The work of these two
//! is in [`workers`](quorate_node::workers). On a machine with several cores, other threads read and write
//! for the clients (see `io_threads`). Further threads execute large commands (see `job_threads`), send
//! heartbeats during long scripts (see `heartbeat_thread`), wait for signals, look up host names, read
//! changed certificates, and return unused memory to the system.
//!
//! A [`Cluster`] runs nodes inside another program; `host` has what differs then.
//!
//! Known limitation: the node thread executes all other commands, so more processor cores do not make them
//! faster.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

pub mod allocator;
mod announced;
mod binding;
mod certificates;
mod cluster;
mod control_group;
pub mod data_directory;
mod declared;
mod defragmenter;
mod event_loop;
mod first_restore;
mod first_start;
mod group_commit;
mod handshakes;
mod heartbeat_thread;
mod host;
mod host_names;
mod io_threads;
mod job_threads;
mod joining;
mod listeners;
mod log_handle;
mod log_thread;
mod process_info;
pub mod redis_files;
mod redis_view;
mod repeated;
mod report;
mod serve;
mod service_manager;
pub mod settings;
mod shutdown_wait;
mod snapshot_thread;
mod socket_buffers;
mod spin;
mod start;
mod test_steps;

pub use binding::listen;
pub use certificates::Certificates;
pub use cluster::{Cluster, ClusterBuilder};
pub use declared::{ConfigurationFiles, Declared, Draft, Edits};
pub use first_restore::reason_not_to_restore;
pub use joining::wait_for_cluster;
pub use listeners::Listeners;
pub use serve::{check_files, check_start, serve, serve_declared};
pub use start::{Setup, catch_signals, run};
