//! The events of a run.

use quorate_base::time::{Instant, Span};
use quorate_group::JobResult;
use quorate_group::workers::{LogReport, SnapshotReport};

use super::wires::{Path, Side, WireId};
use crate::failures::fault::Fault;

// The numbers in events.
type MachineNumber = usize;
type ShardNumber = usize;
type ClientNumber = usize;
type ProcessNumber = u64;
type AttemptNumber = u64;
type StepNumber = u64;
type JobNumber = u64;

/// An event in the queue. An event with the number of a process, attempt or step is ignored if a later one
/// has begun.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// The first packet of a connection arrives.
    Connect(WireId),
    /// The side that opened a connection learns that it was accepted.
    Accepted(WireId),
    /// Data arrives at one end of a connection.
    Deliver(WireId, Side),
    /// A frame arrives at one end of a connection. Later frames may arrive before it, as with UDP.
    Datagram(WireId, Side, Vec<u8>),
    /// One end detects that the connection is dead.
    Reset(WireId, Side),
    /// The receiver of an invalid frame must have closed the connection by now.
    CheckClosed(WireId),
    /// The next turn of a node's event loop may be due.
    Wake(MachineNumber),
    /// The log worker of a process has finished a step.
    LogStepDone(MachineNumber, ProcessNumber),
    /// The snapshot worker of a process has finished a step.
    SnapshotStepDone(MachineNumber, ProcessNumber),
    /// Another thread of a process has finished a job.
    JobDone(MachineNumber, ProcessNumber, JobNumber),
    /// A client creates its next requests.
    CreateRequests(ClientNumber),
    /// A client sends its unfinished requests. If it has no connection, it opens one first.
    ClientSend(ClientNumber, AttemptNumber),
    /// A client has waited too long for replies.
    ClientTimeout(ClientNumber, AttemptNumber),
    /// The subscriber connects to a node.
    Subscribe,
    /// The subscriber sends PING, or moves to another node.
    PingSubscriber(WireId),
    /// The next step of the caching client.
    UseCache,
    /// A client of the etcd port sends its next request, or has waited too long for a response.
    EtcdStep(ClientNumber, StepNumber),
    InjectFault,
    /// A network path fails or recovers. This is repeated at this interval, for this number of times.
    TogglePath(Path, Span, u32),
    /// An interrupted network path works again.
    RestorePath(Path),
    /// The pause of a process ends.
    Resume(MachineNumber, ProcessNumber),
    /// The heartbeat thread wakes up during the long script that began at this time.
    BusyTick(MachineNumber, Instant),
    /// The calls of a node on its files may stop hanging.
    CheckHang(MachineNumber),
    EndSlowdown(MachineNumber),
    /// A full disk has space again.
    FreeDiskSpace(MachineNumber),
    /// A node starts, unless it is running already.
    Start(MachineNumber),
    /// Something happens to a node with an empty disk.
    Newcomer(NewcomerEvent),
    /// An administrator continues to add or replace members.
    Administer,
    /// A data directory that was away is mounted again.
    ReturnDirectory(MachineNumber),
    /// An administrator upgrades a node, unless that has happened already.
    Upgrade(MachineNumber),
}

/// What the world of a shard reports to the set of all shards.
pub(crate) enum OutsideEvent {
    /// A node opens a connection to this machine of this other shard.
    Dialed(WireId, ShardNumber, MachineNumber),
    /// A node has accepted the connection of another shard.
    Connected(WireId),
    /// A node has sent data to another shard.
    ToShard(WireId, Vec<u8>),
    /// A node has sent data to a client.
    ToClient(WireId, Vec<u8>),
    /// A connection with a client or another shard was refused, closed or reset.
    Closed(WireId),
    /// A fault was injected.
    Fault(Fault),
}

/// A report of a storage worker or a job, which the node processes in its next turn.
pub(crate) enum Report {
    Log(LogReport),
    Snapshot(SnapshotReport),
    Job(JobResult),
}

/// An event of a node with an empty disk. Messages have their path and the nonce of the inquiry.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NewcomerEvent {
    Turn(usize),
    Inquiry(Path, u64, Vec<u8>),
    /// `None`: the connection was refused.
    Answer(Path, u64, Option<Vec<u8>>),
}
