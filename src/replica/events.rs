//! What goes into a replica, and what comes out.

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_commands::{Batch, large};
use quorate_raft::{
    Change, ChangeRejection, Envelope, Index, InvalidMessage, LogWrite, NodeId, SnapshotChunk, StorageRead,
    Term,
};
use quorate_store::{BlockingEvent, ClusterVersion, Message, OutdatedKey, Precomputed, RequestId, Value};
use serde::{Deserialize, Serialize};

/// Work for another thread.
#[derive(Debug)]
pub enum Job {
    /// Execute commands. The owner of the replica passes the results to `Replica::job_done`.
    Execute(Purpose, large::Job),
    /// Drop unused results and replies, because freeing them can be slow.
    Free(Vec<Precomputed>, Vec<Value>),
}

/// What the results of a job are for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// The reply to a read.
    Read,
    /// A write that is not in the log yet.
    Proposal,
    /// The committed entry at this index.
    Entry(Index),
}

/// The input of a replica.
#[derive(Clone, Debug)]
pub enum Event {
    /// A request of a client, and where to send the reply.
    Request(ReplyTo, Request),
    /// A request of an administrator.
    Admin(ReplyTo, AdminRequest),
    /// A message of another replica's consensus core.
    Peer(Envelope),
    /// The connection to another replica was lost or opened again. Messages that were in flight are lost.
    ConnectionChanged(NodeId),
    /// A follower, which is in this term, asks for the read index.
    ReadIndex(NodeId, RequestNumber, Term),
}

/// What an administrator can request from the leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AdminRequest {
    /// Change the membership. The reply is sent when the change is committed and no joint membership remains.
    Change(Change),
    /// Transfer the leadership to the given node; `None`: to the node with the most complete log. The reply
    /// is sent when this replica no longer leads.
    TransferLeadership(Option<NodeId>),
    /// Return the index of the last applied entry. It includes all writes that were confirmed before the
    /// request.
    ReadIndex,
    /// The node of the client executes this itself, so it is never sent to another one.
    Repair(Repair),
}

/// The decision of an administrator in a case that the nodes cannot decide.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Repair {
    /// The store of this node is the right one.
    Trust,
    /// Skip this entry, although a voter that is down may have executed it.
    Skip(Index),
}

/// Identifies a request that has no reply yet. Each node numbers its own requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RequestNumber(pub u64);

/// A request of a client. It has this form on its whole way: at the client's node, in the message to the
/// leader, and back if it was not executed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The client's id for the request, if the client may repeat it and it must be executed only once.
    pub once: Option<RequestId>,
    /// The commands. If there are none, the reply is the index of the last applied entry.
    pub batch: Batch,
    /// The maximum size of the reply in bytes, if the request only reads. Reads that do not fit are returned
    /// in [`Response::Partial`], to be sent again. If this is `READ_REPLY_BYTES` or more, the last value
    /// may exceed `READ_REPLY_BYTES`, so that values of any size can be read. A higher number is then the
    /// limit for a reply with several elements, which is otherwise `REPLY_BYTES_MAX`.
    /// Below `READ_REPLY_BYTES`, a write can get [`Response::LargeReply`].
    pub reply_bytes_max: usize,
}

impl Request {
    /// Whether it has a token of `ONCE`. Then an earlier attempt may have been executed.
    pub fn has_token(&self) -> bool {
        self.once.is_some() || self.batch.has_tokens()
    }

    /// A request without an id, whose reply can have any size.
    pub fn new(batch: Batch) -> Request {
        Request { once: None, batch, reply_bytes_max: READ_REPLY_BYTES }
    }
}

impl Default for Request {
    fn default() -> Request {
        Request::new(Batch::default())
    }
}

/// Where to send a reply.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReplyTo {
    /// To a client of this node.
    Local(RequestNumber),
    /// To the node that has forwarded the request.
    Peer(NodeId, RequestNumber),
    /// To a client without a connection. The replica that commits its request replies.
    ByRequestId(RequestId),
    /// To a node that has forwarded a write, and looks for this attempt in the log. It may only be appended
    /// in this term.
    Tracked(NodeId, RequestNumber, Term),
}

impl ReplyTo {
    /// The same recipient, for a write that needs no log entry. No node leads in term 0.
    pub(crate) fn without_entry(self) -> ReplyTo {
        match self {
            ReplyTo::Tracked(node, number, _) => ReplyTo::Tracked(node, number, Term(0)),
            other => other,
        }
    }

    /// Whether this is a forwarded write that was answered without a log entry, and can be sent again.
    pub fn has_no_entry(&self) -> bool {
        matches!(self, ReplyTo::Tracked(_, _, Term(0)))
    }
}

/// A response and where to send it.
#[derive(Clone, PartialEq, Debug)]
pub struct Reply {
    /// Where to send it.
    pub reply_to: ReplyTo,
    /// The response.
    pub response: Response,
}

/// How a request ended.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Response {
    /// All commands were executed. There is a value for each.
    Done(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// The first commands were executed, or none. Send the others again: their replies did not fit, or they
    /// need a log entry.
    Partial(
        #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>,
        #[serde(with = "without_limit")] Request,
    ),
    /// Nothing was executed, because this replica does not lead, or a slot of the request is sealed. Send the
    /// request again.
    NotLeader(#[serde(with = "without_limit")] Request),
    /// Nothing was executed, and nothing will be: another entry was committed in place of the request's.
    Overwritten,
    /// Nothing was executed, because too many requests are waiting.
    Busy,
    /// Nothing was executed, because the membership change is not possible.
    Rejected(ChangeRejection),
    /// The outcome is unknown. For example, the request was executed, but the reply was dropped, because too
    /// much output is waiting for the node that has forwarded the request.
    Dropped,
    /// Nothing was executed, because a command needs a later version of the cluster. Contains the version
    /// that is active.
    TooNew(ClusterVersion),
    /// Nothing was executed, because the first reply is too large for its log entry. Send the request again
    /// with a higher [`Request::reply_bytes_max`], or else its first reads alone. Needs cluster version 8.
    LargeReply(#[serde(with = "without_limit")] Request),
}

impl Response {
    /// The response when `values` are the replies to the first commands of `batch`: `Done` if no command is
    /// left, otherwise `Partial` with the remaining commands, which must be sent again.
    pub fn to_first(values: Vec<Value>, batch: &Batch) -> Response {
        if values.len() >= batch.len() {
            return Response::Done(values);
        }
        let rest = batch.without_first(values.len());
        Response::Partial(values, Request::new(rest))
    }
}

/// The encoding of a request that is returned to its node. It lacks the limit for the reply, which that node
/// still knows.
mod without_limit {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Request;

    pub(super) fn serialize<S: Serializer>(request: &Request, serializer: S) -> Result<S::Ok, S::Error> {
        (&request.once, &request.batch).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Request, D::Error> {
        Deserialize::deserialize(deserializer).map(|(once, batch)| Request { once, ..Request::new(batch) })
    }
}

/// The output of `Replica::turn`. Each turn appends to it.
#[derive(Debug, Default)]
pub struct Output {
    /// Replies to requests.
    pub replies: Vec<Reply>,
    /// Replies to large reads. Each takes only the entries up to this index into account.
    pub read_replies: Vec<(Index, Reply)>,
    /// Work for other threads.
    pub jobs: Vec<Job>,
    /// Messages to other replicas that can be sent now.
    pub peers: Vec<Envelope>,
    /// The next log write.
    pub write: Option<LogWrite>,
    /// Requests to read log entries or snapshot chunks for followers. The caller must report the result of
    /// each one.
    pub storage_reads: Vec<StorageRead>,
    /// Chunks of the leader's snapshot. The caller must store each one and report it with
    /// `Replica::snapshot_chunk_stored` or `Replica::install`.
    pub snapshot_chunks: Vec<SnapshotChunk>,
    /// The leader, if this replica knows it.
    pub leader: Option<NodeId>,
    /// Replicas that have sent an invalid message, to be disconnected.
    pub invalid: Vec<(NodeId, InvalidMessage)>,
    /// Whether `Replica::membership` and `Replica::peers` may have changed. The caller resets it.
    pub members_changed: bool,
    /// Messages for the subscribers of this node, in the order of the log.
    pub messages: Vec<Message>,
    /// The keys that were changed, if clients of this node cache values.
    pub outdated: Vec<(Index, Vec<OutdatedKey>)>,
    /// What log entries have done with requests of this node's clients that can block, such as BLPOP.
    pub blocking: Vec<(RequestNumber, BlockingEvent)>,
    /// Whether events in `blocking` may be missing: a snapshot has replaced log entries, or this node has
    /// restarted.
    pub has_blocking_gap: bool,
    /// Whether earlier `messages` and `outdated` keys may be missing: a snapshot has replaced log entries, or
    /// this node has restarted.
    pub has_message_gap: bool,
}
