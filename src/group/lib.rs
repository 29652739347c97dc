//! One Raft group as one of its nodes sees it: the replica, the connections with the other nodes, and the
//! requests of this node's clients.
//!
//! The group knows no protocol of clients. Those belong to the ports, which implement [`Port`], and see the
//! group only through [`ClusterView`].

mod archive;
pub mod auto_membership;
mod backup;
mod barrier;
mod buffers;
mod client_budget;
mod clock_check;
mod commit_reports;
mod disk_plan;
mod empty_shard;
mod file_checks;
mod flow_control;
mod forwarded_writes;
mod group;
mod info;
mod integrity;
mod jobs;
mod leadership;
mod leases;
mod log_repair;
mod member_checks;
mod new_cluster;
mod notice;
mod other_history;
mod output;
pub mod peers;
pub mod pending;
mod port;
mod records;
pub mod recovery;
mod replay;
mod request;
mod resources;
mod roster;
mod shard_holds;
mod shared_changes;
mod silence;
mod snapshot_schedule;
mod standing;
mod steps;
mod submission;
mod subscribers;
mod succession;
#[cfg(test)]
mod tests;
mod timers;
mod upgrade;
mod view;
pub mod workers;

pub use backup::{BackupRequest, CompletedBackup};
pub use barrier::{Barrier, Freshness};
pub use buffers::{
    Buffers, ConnectionId, ConnectionIds, ConnectionKind, InputBuffer, OutputBuffer, Received,
};
pub use client_budget::ConnectionAccount;
pub use clock_check::ClockCheck;
pub use disk_plan::{DiskRecord, DiskRecordFile, DiskSpace, MeasureDisk};
pub use empty_shard::{expect_shard, record_shard_call};
pub use file_checks::FileChecks;
pub use group::Group;
pub use info::{ClientsState, EtcdCounts};
pub use integrity::{Integrity, StateReport};
pub use jobs::{Job, JobResult};
pub use member_checks::are_members_checked;
pub use notice::{LeaderLoss, Notice, SubscriberLoss};
pub use output::{Action, Read, StorageRequests};
pub use peers::message::{CommitReport, RepairMessage};
pub use pending::{End, FollowerReads, Outcome};
pub use port::{Caller, Changes, ClientPort, DISCARD_TIMEOUT, Port};
pub use quorate_replica::{AdminRequest, Incident, Repair, Request, RequestNumber, test_faults};
pub use request::{Administration, CatchUp, ClientBatch, Requester};
pub use resources::{MeasureMemory, Measurement, Task};
pub use roster::{Lineage, Roster};
pub use shared_changes::{SharedChange, UNKNOWN_SHARDS};
pub use silence::{Silence, arrival_time};
pub use snapshot_schedule::{SnapshotSchedule, set_whole_room};
pub use standing::{Duty, Obstacle, Phase};
pub use succession::{Origin, Successor, inviter, is_probe};
pub use timers::{Timer, Timers};
pub use upgrade::hold_version;
pub use view::{ClusterView, Shared};
