//! The requests of this node's clients, from their submission to their outcome.

pub(crate) mod barrier;
pub(crate) mod empty_shard;
pub(crate) mod forwarded_writes;
pub(crate) mod jobs;
pub(crate) mod leases;
pub mod pending;
pub(crate) mod request;
pub(crate) mod shard_holds;
pub(crate) mod shared_changes;
mod submission;
mod subscribers;
