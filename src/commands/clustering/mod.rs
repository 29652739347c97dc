//! Commands about members, leaders and shards.

pub(crate) mod cluster;
pub(crate) mod cross_slot;
pub(crate) mod item_scope;
pub mod parts;
pub(crate) mod sentinel;
pub(crate) mod shards;
pub(crate) mod sharing;
mod topology;
