//! Tests of one consensus core for each rule of the paper's Figure 2 and of `docs/internals/raft.md`.
//!
//! Each test plays all peers and the disk of the node. Its name starts with the rule that it tests, and it
//! fails if the rule is broken.

#![allow(clippy::unwrap_used, reason = "these are tests")]

#[path = "paper/batching.rs"]
mod batching;
#[path = "paper/catch_up.rs"]
mod catch_up;
#[path = "paper/elections.rs"]
mod elections;
#[path = "paper/failover.rs"]
mod failover;
#[path = "paper/figure_two.rs"]
mod figure_two;
#[path = "paper/leadership_transfer.rs"]
mod leadership_transfer;
#[path = "paper/membership.rs"]
mod membership;
#[path = "paper/node.rs"]
mod node;
#[path = "paper/reads.rs"]
mod reads;
#[path = "paper/replication.rs"]
mod replication;
