//! The log and the snapshots of a node: how they are planned, restored and copied.
//!
//! A log only grows, and a disk is finite. So a node writes snapshots, and deletes the entries before them,
//! although a restart, a follower or a backup may still need some of these entries.
//!
//! For example, the log has grown by twice the size of the last snapshot, so `snapshot_schedule` begins
//! another, as soon as `snapshot_turns` finds enough other disks free. `disk_plan` lets writes wait if they
//! would take its space. When it is complete, the log up to the previous snapshot is deleted, unless
//! `archive` postpones that. After a crash, `recovery` loads the newest snapshot that it can read, and
//! `replay` executes the committed entries after it.
//!
//! Invariant: an entry is deleted only when a snapshot that contains it is on the disk.

pub(crate) mod archive;
pub(crate) mod backup;
pub(crate) mod disk_plan;
mod new_cluster;
pub mod recovery;
mod replay;
pub(crate) mod snapshot_schedule;
pub(crate) mod snapshot_turns;
