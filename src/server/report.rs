//! Messages from the other threads to the node thread.

use std::net::SocketAddr;

use quorate_commands::Batch as Commands;
use quorate_net::Tls;
use quorate_node::JobResult;
use quorate_node::workers::{LogReport, SnapshotReport};

use super::io_threads::{Batch, Change};

/// A message to the node thread.
#[derive(Debug)]
pub(super) enum Report {
    /// A report of the log thread.
    Log(LogReport),
    /// A report of the snapshot thread.
    Snapshot(SnapshotReport),
    /// Input and changes of the connections of an I/O thread.
    Io(Batch<Change>),
    /// The result of a job.
    Job(JobResult),
    /// New certificates for new connections.
    Certificates(Box<Tls>),
    /// A request for `Node::declare`.
    Declaration(Commands),
    /// The result of a lookup: the host name and port, such as `node1:7000`, and their addresses. There are
    /// none if the lookup has failed.
    HostLookedUp(String, Vec<SocketAddr>),
    /// The process has received SIGTERM, or an embedded node is stopped.
    Terminate,
    /// The process has received SIGINT.
    Interrupt,
    /// An embedded node ends immediately: it is killed, or one of its threads has failed.
    Halt,
}
