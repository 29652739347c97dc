//! One Raft group as one of its nodes sees it: the replica, the connections with the other nodes, and the
//! requests of this node's clients.
//!
//! The group knows no protocol of clients. Those belong to the ports, which implement [`Port`], and see the
//! group only through [`ClusterView`].

mod disk;
mod group;
mod members;
mod notice;
pub mod peers;
mod ports;
mod repair;
mod requests;
mod resources;
mod steps;
#[cfg(test)]
mod tests;
mod timers;
pub mod workers;

pub use disk::backup::{BackupRequest, CompletedBackup};
pub use disk::disk_plan::{DiskRecord, DiskRecordFile, DiskSpace, MeasureDisk};
pub use disk::recovery;
pub use disk::snapshot_schedule::{SnapshotSchedule, set_whole_room};
pub use group::Group;
pub use members::auto_membership;
pub use members::member_checks::are_members_checked;
pub use members::roster::{Lineage, Roster};
pub use members::standing::{Duty, Obstacle, Phase};
pub use members::succession::{Origin, Successor, inviter, is_probe};
pub use members::upgrade::hold_version;
pub use notice::{LeaderLoss, Notice, SubscriberLoss};
pub use peers::clock_check::ClockCheck;
pub use peers::message::{CommitReport, RepairMessage};
pub use peers::silence::{Silence, arrival_time};
pub use ports::buffers::{
    Buffers, ConnectionId, ConnectionIds, ConnectionKind, InputBuffer, OutputBuffer, Received,
};
pub use ports::client_budget::ConnectionAccount;
pub use ports::info::{ClientsState, EtcdCounts};
pub use ports::output::{Action, Read, StorageRequests};
pub use ports::port::{Caller, Changes, ClientPort, DISCARD_TIMEOUT, Port};
pub use ports::view::{ClusterView, Shared};
pub use quorate_replica::{AdminRequest, Incident, Repair, Request, RequestNumber, test_faults};
pub use repair::file_checks::FileChecks;
pub use repair::integrity::{Integrity, StateReport};
pub use requests::barrier::{Barrier, Freshness};
pub use requests::empty_shard::{expect_shard, record_shard_call};
pub use requests::jobs::{Job, JobResult};
pub use requests::pending;
pub use requests::pending::{End, FollowerReads, Outcome};
pub use requests::request::{Administration, CatchUp, ClientBatch, Requester};
pub use requests::shared_changes::{SharedChange, UNKNOWN_SHARDS};
pub use resources::{MeasureMemory, Measurement, Task};
pub use timers::{Timer, Timers};
