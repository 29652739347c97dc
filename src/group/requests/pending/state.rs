//! A request in progress, and what it waits for.

use quorate_base::time::Instant;
use quorate_commands::Batch;
use quorate_raft::{Index, NodeId};
use quorate_replica::RequestNumber;

use super::outcome::Outcome;
use crate::requests::request::{CatchUp, ClientBatch, Requester};

/// A request in progress.
#[derive(Debug)]
pub struct Pending {
    /// Who gets the outcome.
    pub client: Requester,
    /// What it waits for.
    pub state: RequestState,
    /// When it times out, on the clock for requests. `None` while it waits as its client has asked, or has
    /// its outcome already.
    pub deadline: Option<Instant>,
    /// When its timeout has last begun, on the same clock.
    pub(super) since: Instant,
    /// When it takes its next step without an event, on the monotonic clock. This never causes an error.
    pub(super) timer: Option<Instant>,
    /// When it was last passed to a replica.
    pub(super) sent_at: Instant,
    /// Whether it can change something. XREAD with `BLOCK` has a log entry, but cannot.
    pub is_write: bool,
    /// For a command such as BLPOP: until when its client waits for an element. `None` for all others.
    pub blocks_until: Option<Instant>,
    /// How the wait ends, if it was cancelled before the command has entered the queue of blocked clients.
    pub(super) early_end: Option<End>,
    /// Whether it is an idle wait: its client is blocked, although the command is not in the queue (`idle`).
    pub(super) is_idle: bool,
    /// Set if it has no commands, and only waits until this node has executed all confirmed writes.
    pub catch_up: Option<CatchUp>,
    /// Whether the client may next read from the state of this node what the request has changed.
    pub(crate) reads_own_node: bool,
    /// Its commands, if they change users, functions or settings, and this node knows no other shards.
    pub(crate) unshared_change: Option<Box<Batch>>,
    /// The maximum size of the replies, in bytes.
    pub(super) reply_bytes_max: usize,
}

/// What a request waits for.
#[derive(Debug)]
pub enum RequestState {
    /// It is being submitted, or this node reads a file for it.
    Unsent,
    /// A leader.
    Queued(Box<ClientBatch>),
    /// The decision whether its slot moves to another shard.
    Sealed(Box<ClientBatch>),
    /// The read index, after which this follower executes it, or it can become an idle wait.
    AwaitsReadIndex(Box<ClientBatch>),
    /// The replica of this node.
    Local,
    /// The response of the leader, or its own entry in the log of this node.
    Forwarded {
        /// The node that got it.
        leader: NodeId,
        /// The number of the present attempt.
        attempt: RequestNumber,
    },
    /// An element. It is in the replicated queue of blocked clients.
    Blocked,
    /// The log entry that removes it from that queue. Until then, it can still get an element.
    Unblocking(End),
    /// The execution of this log entry on this node. Then its client gets the outcome.
    Held(Index, Box<Outcome>),
}

/// Why a blocked command ends without an element, and thus which reply its client gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The timeout has passed: the reply is nil.
    Timeout,
    /// `CLIENT UNBLOCK id ERROR`: the reply is the error of that command.
    Error,
    /// This node shuts down: there is no reply, as in Redis. The connection ends with the node, and the
    /// client sends its command to another one. The same holds if the client has closed its connection.
    Shutdown,
}

impl Pending {
    /// Whether a replica has the request, and has not responded.
    pub fn is_sent(&self) -> bool {
        matches!(self.state, RequestState::Local | RequestState::Forwarded { .. })
    }

    /// Whether it is in the replicated queue of blocked clients.
    pub fn is_blocked(&self) -> bool {
        matches!(self.state, RequestState::Blocked | RequestState::Unblocking(_))
    }

    /// Whether its client is blocked, although the leader may have deferred the command.
    pub fn is_idle_wait(&self) -> bool {
        self.is_idle
    }

    /// For a command such as BLPOP: whether its client has left, or is about to be disconnected.
    pub(super) fn is_cancelled(&self) -> bool {
        self.client == Requester::Nobody
            || self.early_end == Some(End::Shutdown)
            || matches!(self.state, RequestState::Unblocking(End::Shutdown))
    }

    /// Whether it may change something even if there is no reply.
    pub fn may_take_effect(&self) -> bool {
        self.is_write && self.is_sent() || self.is_blocked()
    }

    /// The leader and the number of the attempt, while it is forwarded.
    pub fn attempt(&self) -> Option<(NodeId, RequestNumber)> {
        if let RequestState::Forwarded { leader, attempt } = self.state {
            Some((leader, attempt))
        } else {
            None
        }
    }
}
