//! Clusters, logs, snapshots and threads with simulated time, networks, disks and schedulers.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

mod commands;
mod crash_points;
mod injected_bugs;
mod latency;
mod pairs;
mod replacement;
mod scenarios;
mod seeds;
mod snapshot;
mod threads;
mod wal;

/// Simulations allocate much, and this allocator is faster than that of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
