//! Tests of two nodes that are connected in memory.

mod cluster;
mod connections;
mod idle_waits;
mod network;
mod requests;
mod restarts;
mod shared_changes;
mod small_budgets;
mod small_disks;
