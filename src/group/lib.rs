//! One Raft group as one of its nodes sees it: the replica, the connections with the other nodes, and the
//! requests of this node's clients.
//!
//! A replica (`quorate_replica`) orders and executes commands, but assumes much: that requests arrive at the
//! leader, that its peers are who they claim to be, and that its disk keeps what was written and never fills
//! up. This crate provides that, or notices when it does not hold.
//!
//! For example, a client sends `SET` to a follower:
//!
//! 1. The port calls [`ClusterView::submit_for_session`]. `Group::submit` forwards the request to the leader,
//!    and keeps a copy.
//! 2. On the leader, [`Group::receive`] passes it to the replica. [`Group::flush`] collects the log write and
//!    the appends.
//! 3. When a majority has stored the entry, [`Group::apply`] executes it, and [`Group::deliver`] sends the
//!    response.
//! 4. The follower ends the request with an [`Outcome`] for the port. If the leader fails before, the
//!    follower's own log shows whether the write was executed or has to be repeated.
//!
//! Invariant: the crate reads no clock, and touches no socket or thread. The time is an argument, files are
//! behind `Disk`, and other work is returned as [`Action`] and [`StorageRequests`]. So the simulator runs the
//! same code as the server.
//!
//! The group knows no protocol of clients. Those belong to the ports, which implement [`Port`], and see the
//! group only through [`ClusterView`].
//!
//! | entry | what it answers |
//! |---|---|
//! | `group.rs` | What does a [`Group`] hold, and how do messages and reports reach its replica? |
//! | `steps.rs` | Which steps does the node call in a turn? |
//! | `timers.rs` | When is the next turn due? |
//! | `notice.rs` | What is logged for the operator? |
//! | `requests/` | Where does a request go, when is a forwarded write repeated, and when is it given up? |
//! | `ports/` | What can a port see and do? |
//! | [`peers/`](peers) | How do nodes connect, and which processes are accepted? |
//! | `members/` | How is a member added or replaced, and what may this node do now? |
//! | `disk/` | When is a snapshot taken, and how does a node start from its files? |
//! | [`workers/`](workers) | What do the threads for the log and for snapshots do? |
//! | `repair/` | How are a damaged log, a damaged snapshot and a wrong store repaired? |
//! | `resources/` | How much memory and disk space does this node have? |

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
pub use disk::snapshot_schedule::{SnapshotSchedule, set_whole_room, take_no_turns};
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
