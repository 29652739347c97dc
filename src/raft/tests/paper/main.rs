//! Tests of one consensus core for each rule of the paper's Figure 2 and of `docs/internals/raft.md`.
//!
//! Each test plays all peers and the disk of the node. Its name starts with the rule that it tests, and it
//! fails if the rule is broken. Each test runs in the modes of the library, the course and the server.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod batching;
mod catch_up;
mod elections;
mod failover;
mod figure_two;
mod flow_control;
mod leadership_transfer;
mod low_latency;
mod membership;
#[path = "../mode/mod.rs"]
mod mode;
mod modes;
mod node;
mod read_majority;
mod reads;
mod replication;

use quorate_raft as raft;
