//! The requests of this node's clients, from their submission to their outcome.
//!
//! A client can use any node, but only the leader appends to the log, and the leader can change at any time.
//! The client should still get its reply, and no write may be executed twice.
//!
//! For example, a follower gets `INCR a`. `submission` forwards it, and `pending` keeps it. The leader fails.
//! The follower executes an entry of the next term without having seen its write, so that write is lost for
//! good, and is forwarded again; `pending/attempts.rs` has this rule. Reads take shorter ways: see `leases`,
//! `pending/follower_reads.rs` and `barrier`.
//!
//! Invariant: a write is repeated only when no earlier attempt can be executed any more, and an error says
//! "nothing was done" only when that is certain.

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
