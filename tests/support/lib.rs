//! What several test programs share: clusters of processes, clients, certificates and files.

#![allow(missing_docs, reason = "only our own tests use this crate")]

pub mod certificates;
pub mod client;
pub mod folder;
pub mod http;
pub mod nodes;
pub mod redis_files;
pub mod replica;
mod setup;
pub mod shard_set;
