//! Tests of two nodes that are connected in memory.

mod cluster;
mod connections;
mod network;
mod requests;
mod shared_changes;
mod small_budgets;
