//! The operations on sockets and disks that a node requests. The server or the simulator executes them.

use std::collections::{BTreeMap, VecDeque};

use quorate_net::Address;
use quorate_raft::{Index, LogWrite, NodeId};
use quorate_storage::node_files::MemberIdentity;

use crate::workers::SnapshotRequest;
use crate::{ConnectionId, Job};

/// A connection to read from, and the maximum number of bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Read {
    /// The connection.
    pub connection: ConnectionId,
    /// The limit, in bytes.
    pub budget: usize,
}

/// Something to be done with a connection, after its output was sent as far as possible.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Open a connection; then call `Node::connected` or `Node::disconnected`.
    Connect(ConnectionId, Address),
    /// Close this node's side of the connection. The other side can still send.
    EndOutput(ConnectionId),
    /// Send as many of these bytes as the socket takes at once, and close the connection.
    Close(ConnectionId, Vec<u8>),
}

/// Requests for the storage workers and other threads. The caller removes them when it executes them.
#[derive(Debug, Default)]
pub struct StorageRequests {
    /// The next log write. The node produces no further write until the caller has taken this one.
    pub write: Option<LogWrite>,
    /// Entries to read from the log for followers that are behind, from this index on.
    pub reads: VecDeque<(NodeId, Index)>,
    /// Requests to the snapshot worker, in this order.
    pub snapshots: Vec<SnapshotRequest>,
    /// Work for other threads; see [`Job`].
    pub jobs: Vec<Job>,
    /// The identities of the peers. The caller must store them before it sends any output, and then call
    /// `Node::identities_stored`.
    pub identities: Option<BTreeMap<NodeId, MemberIdentity>>,
}
