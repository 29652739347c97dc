//! The log and the snapshots of a node: how they are planned, restored and copied.

pub(crate) mod archive;
pub(crate) mod backup;
pub(crate) mod disk_plan;
mod new_cluster;
pub mod recovery;
mod replay;
pub(crate) mod snapshot_schedule;
