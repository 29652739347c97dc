//! The commands of the store: their replies beside Redis and earlier releases, their steps and their memory.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

mod generated;
mod memory;
mod redis_difference;
mod rooms;
mod step_counts;
