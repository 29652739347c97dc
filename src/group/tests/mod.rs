//! Tests of two nodes that are connected in memory.

mod cluster;
mod connections;
mod network;
mod requests;
mod small_budgets;
