//! What a node needs of its ports. A port owns the connections of one kind of clients.

use quorate_base::time::{Instant, Now, Span};
use quorate_raft::Index;
use quorate_replica::RequestNumber;
use quorate_store::{Message, OutdatedKey};

use crate::ports::buffers::{ConnectionId, ConnectionKind, Received};
use crate::ports::output::{Action, Read};
use crate::ports::view::ClusterView;
use crate::requests::pending::Outcome;

/// After the last response, input is discarded for this time. If the connection were closed while the client
/// is still sending, it would be reset, and the client would not get the response.
pub const DISCARD_TIMEOUT: Span = Span::milliseconds(2_000);

/// The other end of a new connection.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// Its address, if the port shows it.
    pub address: &'a str,
    /// Whether it is on this machine.
    pub is_local: bool,
}

/// The connections of a port.
pub trait Port {
    /// Adds a connection, or closes it if it is not allowed.
    fn accept(&mut self, now: Instant, id: ConnectionId, caller: Caller<'_>, cluster: &mut ClusterView<'_>);

    /// Removes a connection that has ended. A request in progress may still be executed, but its outcome is
    /// dropped.
    fn remove(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>);

    /// A connection that the port has requested with `Action::Connect` is open.
    fn opened(&mut self, _: ConnectionId) {}

    /// A connection has failed, or could not be opened.
    fn fail(&mut self, id: ConnectionId, _cause: &str, cluster: &mut ClusterView<'_>) {
        self.remove(id, cluster);
    }

    /// Whether a connection is open.
    fn contains(&self, id: ConnectionId) -> bool;

    /// A connection may be readable.
    fn mark_readable(&mut self, id: ConnectionId);

    /// Appends the connections to read from now, each with the maximum number of bytes.
    fn reads(&mut self, now: Instant, reads: &mut Vec<Read>);

    /// Bytes were read from a connection.
    fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received);

    /// The output of a connection that was not sent yet.
    fn output(&mut self, id: ConnectionId) -> Option<&[u8]>;

    /// The first `count` bytes of the output of a connection have been sent.
    fn mark_sent(&mut self, id: ConnectionId, count: usize, actions: &mut Vec<Action>);

    /// When the port needs a turn if no event occurs before.
    fn deadline(&self, now: Instant) -> Option<Instant>;
}

/// What the log entries of a turn have done besides replies.
#[derive(Debug)]
pub struct Changes {
    /// The published messages, in the order of the log.
    pub messages: Vec<Message>,
    /// The keys that each entry has changed, if clients of this node cache values.
    pub outdated: Vec<(Index, Vec<OutdatedKey>)>,
    /// Whether earlier messages and keys are missing: this node has installed a snapshot, or has restarted.
    pub has_gap: bool,
    /// Whether a client has got the reply to a write that this node has not executed.
    pub has_stale_caches: bool,
    /// Whether this node has known no leader for so long that further changes may never arrive.
    pub is_cut_off: bool,
    /// If this node leads a shard: up to which [`Directory::moves`] all other shards know its slots. Else 0.
    ///
    /// [`Directory::moves`]: quorate_store::shards::Directory::moves
    pub announced_moves: u64,
}

/// A port whose clients read and write keys. In a turn, the node calls [`handle_requests`], [`answer`] for
/// each outcome, [`end_answers`] and [`deliver_changes`], in this order.
///
/// [`handle_requests`]: ClientPort::handle_requests
/// [`answer`]: ClientPort::answer
/// [`end_answers`]: ClientPort::end_answers
/// [`deliver_changes`]: ClientPort::deliver_changes
pub trait ClientPort: Port {
    /// The kind of its connections.
    fn kind(&self) -> ConnectionKind;

    /// The client has proved with a certificate that it may be the user with this name.
    fn set_certificate_name(&mut self, id: ConnectionId, name: Box<str>);

    /// Whether there is work now, even if no event occurs. `is_pending` says whether a request is in
    /// progress.
    fn has_work(&self, is_pending: &dyn Fn(RequestNumber) -> bool) -> bool;

    /// Handles the requests that were received.
    fn handle_requests(&mut self, now: Now, cluster: &mut ClusterView<'_>);

    /// Handles the outcome of a request.
    fn answer(&mut self, now: Now, client: ConnectionId, outcome: Outcome, cluster: &mut ClusterView<'_>);

    /// There are no more outcomes in this turn.
    fn end_answers(&mut self, now: Now, cluster: &mut ClusterView<'_>);

    /// Tells clients of the changes that they wait for.
    fn deliver_changes(&mut self, now: Now, changes: &Changes, cluster: &mut ClusterView<'_>);

    /// Publishes counts that are too expensive to keep up to date, because the monitor is about to read them.
    fn publish_counts(&mut self, _: Instant, _: &mut ClusterView<'_>) {}

    /// Whether clients wait for changes, so that this node should learn of each commit at once.
    fn awaits_changes(&self) -> bool;

    /// A client has closed its side of a connection. There may still be unread input.
    fn mark_closed(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>);

    /// Whether a client has closed its side, and may have sent requests that were not executed.
    fn is_abandoned(&self, id: ConnectionId) -> bool;

    /// All connections for which [`ClientPort::is_abandoned`] holds.
    fn abandoned(&self) -> Vec<ConnectionId>;

    /// Closes an abandoned connection, and drops its requests that were not passed to a leader yet.
    fn discard(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>);

    /// The connections from which more can be read, whatever their limits are.
    fn readable(&self) -> Vec<ConnectionId>;

    /// The node begins to shut down.
    fn shut_down(&mut self, cluster: &mut ClusterView<'_>);

    /// Whether all replies were sent.
    fn is_flushed(&self) -> bool;
}
