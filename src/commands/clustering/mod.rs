//! Commands about members, leaders and shards.
//!
//! Client libraries know Redis Cluster and Sentinel, but not Raft. So `topology` and `sentinel` describe the
//! nodes in those terms: for example, CLUSTER SLOTS names the leader of each shard as the master of its
//! slots. Operators change the members with `cluster`, and move slots with `shards`.
//!
//! The descriptions are only what one node knows. Members and the owners of slots change through the log.

pub(crate) mod cluster;
pub(crate) mod cross_slot;
pub(crate) mod item_scope;
pub mod parts;
pub(crate) mod sentinel;
pub(crate) mod shards;
pub(crate) mod sharing;
mod topology;
