//! The messages that nodes send each other.
//!
//! Older releases do not know all of them. How to add one: see [`version`](quorate_store::version).

use quorate_base::identity::Incarnation;
use quorate_commands::AuthenticatedUser;
use quorate_raft::{
    Envelope, Index, LeaderProgress, LeaseMessage, LogFragment, LogOutline, NodeId, Position, Term,
};
use quorate_replica::{AdminRequest, ClockReading, MemoryReport, Request, RequestNumber, Response};
use quorate_store::{ClusterTime, ClusterVersion};
use serde::{Deserialize, Serialize};

use super::client_addresses::ClientAddresses;
use super::clients_message::ClientsMessage;
use super::cluster_key::Mac;
use super::handshake::Greeting;
use crate::StateReport;
use crate::disk::snapshot_turns::SnapshotTurns;

/// A message between two nodes. It is sent in a frame.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum PeerMessage {
    /// The first message on every connection: which node has opened it. See [`Greeting`].
    Hello(Greeting),
    /// The receiver of a connection rejects it for this reason, and then closes it.
    Rejected(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// A message of the consensus core, and what the sender's clocks showed.
    Raft(Envelope, ClockReading),
    /// A client's request, forwarded to the leader. It is never forwarded again.
    Request(RequestNumber, Request),
    /// An administrator's request, forwarded in the same way, and the user as which the client has
    /// authenticated.
    Admin(RequestNumber, AdminRequest, Option<AuthenticatedUser>),
    /// The leader's reply to a forwarded request.
    Response(RequestNumber, Response),
    /// The leader has not executed the forwarded request with this number, because too many disks are full.
    NoSpace(RequestNumber),
    /// Whether the sender's disk is full. The leader needs this to decide whether a majority can store
    /// writes. Sent on every new connection, and after a change.
    DiskFull(bool),
    /// The reply to a valid hello: a number that the caller has to sign, the latest version that the sender
    /// supports, and a MAC that proves that the sender is a node of the cluster.
    Challenge(u64, ClusterVersion, Mac),
    /// The reply to a challenge: the MAC for its number.
    Proof(Mac),
    /// The address of another node, which the receiver may not know. Sent on every new connection, and when
    /// that node has announced a new address.
    Address(NodeId, #[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Asks for a [`PeerMessage::Report`]. Sent while a browser shows the dashboard.
    ReportRequest,
    /// The state of the sender for the dashboard, in JSON.
    Report(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Where clients reach the sender, as `HOST:PORT`. Sent on every new connection.
    ClientAddress(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Whether clients of the sender cache values. They must soon learn which values have changed, so the
    /// leader then sends every commit index at once. Sent on every new connection, and after a change. Needs
    /// cluster version 4.
    HasCaches(bool),
    /// The URL of the sender's etcd port; empty if it has none. Sent on every new connection.
    EtcdUrl(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Where clients reach the sender. Replaces `ClientAddress` from cluster version 5 on.
    ClientAddresses(ClientAddresses),
    /// The followers that have not replied to the sender, the leader, for a while. Sent on every new
    /// connection, and after a change. Needs cluster version 5.
    Unresponsive(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<NodeId>),
    /// The last log entry that the sender, the leader, has executed. The following responses take it into
    /// account. Needs cluster version 5.
    Executed(Index),
    /// The receiver has tried to become the leader, but was removed from the cluster: the committed
    /// membership at this index does not contain it. Needs cluster version 5.
    Removed(Index),
    /// A follower asks for the read index, and is in this term. The leader replies with a `Response` that
    /// contains the index. Needs cluster version 5.
    ReadIndex(RequestNumber, Term),
    /// These forwarded requests wait for a large command, so they must not time out. Repeated while they
    /// wait. Needs cluster version 5.
    InProgress(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<RequestNumber>),
    /// The sender leads in this term and uses no leases, so its followers may vote as soon as it seems to be
    /// down (R28). Sent after an election, and on every new connection. Needs cluster version 6.
    NoLeases(Term),
    /// Like `Request`, for a write that the sender looks for in the log. The leader appends it only in this
    /// term. Needs cluster version 6 to be active.
    Write(RequestNumber, Term, Request),
    /// The leader of this term must not append the sender's writes with these numbers any more, from the
    /// first to the last one. Sent after a connection was lost. Needs cluster version 6.
    Withdraw(RequestNumber, RequestNumber, Term),
    /// The reply to `Withdraw`: its last number and its term, and the end of the leader's log. Needs cluster
    /// version 6.
    Withdrawn(RequestNumber, Term, Index),
    /// The state of the sender's store. Sent to all nodes after a change, and at least once in an election
    /// timeout. Needs cluster version 6.
    State(StateReport),
    /// The sender executes long commands, or leads and waits for a voter that does. So requests must not time
    /// out (R30). Repeated during that time. Needs cluster version 6.
    Executing,
    /// Like `State`, if the sender has failed at an entry that it may have executed before its restart (R33).
    /// Needs cluster version 7.
    StateAfterExecution(StateReport),
    /// The leader's cluster time. It precedes the response to `ReadIndex` if something has expired, and is
    /// not deleted yet. Needs cluster version 7.
    Time(ClusterTime),
    /// How far the sender, the leader, is. Sent while clients of the receiver wait for that (R35). Needs
    /// cluster version 7.
    Progress(LeaderProgress),
    /// How many bytes of keys and values the sender's disk can hold. Sent on every new connection, and after
    /// a change. Needs cluster version 7.
    DiskCapacity(u64),
    /// Where clients in Sentinel mode reach the keys of the sender, and its Sentinel. Follows
    /// `ClientAddresses` if its listeners have roles. Needs cluster version 7.
    SentinelAddresses(ClientAddresses, ClientAddresses),
    /// Something about the clients of the sender or the receiver. Needs cluster version 7.
    Clients(ClientsMessage),
    /// A request for log entries, or the reply, while there is no leader (R38). Needs cluster version 7.
    Repair(RepairMessage),
    /// The digest of the ids of all shards after this log entry. Follows `Executed` if there are several
    /// shards. Needs cluster version 7.
    Shards(Index, u64),
    /// Whether the sender has confirmed subscriptions that the log lacks. Sent on every new connection, and
    /// after a change. Needs cluster version 8.
    UncountedSubscribers(bool),
    /// A write to the sender's log does not end (R8). Repeated during that time. Needs cluster version 8.
    DiskStalled,
    /// The clients of these blocking commands of the sender have left. Sent to the nodes that could become
    /// the next leader. Needs cluster version 8.
    Cancelled(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<u64>),
    /// Like `Write`, for a blocking command whose log entry the leader may defer. Needs cluster version 8.
    IdleWait(RequestNumber, Term, Request),
    /// The memory of the sender. Sent on every new connection, and after a change. Needs cluster version 8.
    Memory(MemoryReport),
    /// No log entry before this one has added the receiver. Sent on every new connection to a member that
    /// does not vote, before any entry. Needs cluster version 8.
    FirstEntry(Index),
    /// What the sender knows to be committed (R41). Sent on every new connection. Needs cluster version 8.
    Committed(CommitReport),
    /// The nodes in the sender's setting `peers`; none without `auto-membership`. Sent on every new
    /// connection. Needs cluster version 8.
    Listed(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<NodeId>),
    /// A message about a read lease (R20), and the sender's cluster time. Needs cluster version 8.
    Lease(LeaseMessage, ClusterTime),
    /// The databases and hashes of the keys that a holder of a lease has read. Needs cluster version 8.
    Accesses(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(u8, u32)>),
    /// The highest cluster version that the sender lets the leader activate. Sent on every new connection.
    /// Needs cluster version 10.
    VersionMax(ClusterVersion),
    /// Whether the sender waits for a snapshot or writes one, and whose turn it is if the sender leads. Sent
    /// on every new connection, and after a change. Needs cluster version 10.
    SnapshotTurns(SnapshotTurns),
}

/// A message about the repair of a log.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RepairMessage {
    /// Asks for the entries that continue this log. If it is damaged, it ended at this position.
    Request(LogOutline, Option<Position>),
    /// The reply, if there are such entries.
    Reply(LogFragment),
}

/// What a node knows about the log that another one should have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommitReport {
    /// The receiver's directory. With another one, it may belong to another cluster with the same settings.
    pub(crate) directory: Incarnation,
    /// The last entry that the sender knows to be committed.
    pub(crate) commit: Position,
    /// A committed entry that the receiver has had on its disk.
    pub(crate) acknowledged: Index,
    /// The entry that has added the sender, if a committed roster names its directory.
    pub(crate) since: Option<Index>,
    /// The last entry that the sender has applied.
    pub(crate) applied: Index,
    /// The members at that entry. Empty if the sender is superseded.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub(crate) members: Vec<NodeId>,
    /// Whether the sender votes among them. Only release 0.6.0 reads this.
    pub(crate) is_voter: bool,
}
