//! Tests with node processes and failing disks, damaged files, misbehaving clients and operating mistakes.
//!
//! Each test has its own nodes in its own directory, and ends them by their process ids. A test that needs
//! root or a missing tool prints `skipped: ` and the reason.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

mod backups;
mod commands;
mod connections;
mod consensus;
mod disks;
mod etcd;
mod helpers;
mod membership;
mod memory;
mod migration;
mod program;
mod releases;
mod repairs;
mod security;
mod shards;

use quorate_test_support::{client, http as http_client, nodes, shard_set};
