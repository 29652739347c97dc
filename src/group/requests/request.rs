//! Requests as the parts of a node submit them, and who gets their outcomes.

use quorate_base::limits::CLIENT_BATCH_OPERATIONS_MAX;
use quorate_base::time::Instant;
use quorate_commands::{Access, AuthenticatedUser, CommandError};
use quorate_raft::Change;
use quorate_replica::{AdminRequest, Repair, Request, RequestNumber};

use crate::disk::backup::BackupRequest;
use crate::ports::buffers::ConnectionId;

/// Who gets the outcome of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Requester {
    /// A client. The kind of the id says which port it uses.
    Client(ConnectionId),
    /// This node, which needs no outcome.
    Nobody,
    /// This node, which asks for the read index, in order to answer reads from its own store. With the number
    /// of the request.
    FollowerReads(RequestNumber),
    /// This node, which checks whether it can keep the caches of its clients up to date.
    CacheCheck,
    /// This node, which reports the numbers of its subscribers.
    SubscriberReport,
    /// This node, which declares the password or the users in its files.
    Declaration,
    /// This node, which needs all confirmed writes before it saves its keys to a file.
    Save,
}

impl Requester {
    /// The client, unless this node has sent the request for itself.
    pub fn client(self) -> Option<ConnectionId> {
        if let Requester::Client(client) = self { Some(client) } else { None }
    }
}

/// Commands of one client that are executed together, or a single request of an administrator.
#[derive(Clone, Debug, Default)]
pub struct ClientBatch {
    /// What the replica gets. The port sets the limit for the reply.
    pub request: Request,
    /// A request of an administrator, instead of commands.
    pub admin: Option<Box<Administration>>,
    /// If this is a command that may block: until when its client waits.
    pub blocks_until: Option<Instant>,
    /// Whether the client of that command has closed its side of the connection, so that it must not wait.
    pub is_cancelled: bool,
    /// A request to copy a snapshot of this node.
    pub backup: Option<BackupRequest>,
    /// A request that ends when this node has executed all confirmed writes, instead of commands.
    pub catch_up: Option<CatchUp>,
    /// Whether no other command is added. Reasons: the last command may take long, such as KEYS, and all
    /// commands of a batch are executed in the same turn; or later commands depend on its reply, as after
    /// AUTH.
    pub is_complete: bool,
    /// Whether it changes users although further commands may follow. The next batch of its client must find
    /// the change on this node.
    pub changes_users: bool,
    /// Whether it has come back, because its first reply was too large for its log entry.
    pub has_large_reply: bool,
}

/// How long a client waits until its node has executed all confirmed writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CatchUp {
    /// For a moment, and only if there is a leader: its next command must also answer during a failure.
    Brief,
    /// Until the node has done so, or is cut off.
    Complete,
}

/// A request of an administrator, and the user as which the client has authenticated.
#[derive(Clone, Debug)]
pub struct Administration {
    /// What to do.
    pub request: AdminRequest,
    /// `None` if the client has not authenticated.
    pub user: Option<AuthenticatedUser>,
}

impl From<Request> for ClientBatch {
    fn from(request: Request) -> ClientBatch {
        ClientBatch { request, ..ClientBatch::default() }
    }
}

impl From<CatchUp> for ClientBatch {
    fn from(catch_up: CatchUp) -> ClientBatch {
        ClientBatch { catch_up: Some(catch_up), ..ClientBatch::default() }
    }
}

impl ClientBatch {
    /// A request that only has these commands.
    pub fn new(commands: quorate_commands::Batch) -> ClientBatch {
        Request::new(commands).into()
    }

    /// Whether the batch may change the store, the members or the leader.
    pub fn is_write(&self) -> bool {
        self.admin.as_ref().is_some_and(|admin| admin.request != AdminRequest::ReadIndex)
            || !self.request.batch.is_read_only()
    }

    /// Whether it consists of commands that need no log entry.
    pub(crate) fn only_reads(&self) -> bool {
        let has_only_commands =
            self.admin.is_none() && self.request.once.is_none() && self.blocks_until.is_none();
        has_only_commands && !self.request.batch.is_empty() && self.request.batch.is_read_only()
    }

    /// The size of the commands, in bytes.
    pub fn bytes(&self) -> usize {
        self.request.batch.size()
    }

    /// Whether there is nothing to submit.
    pub fn is_empty(&self) -> bool {
        self.request.batch.is_empty()
            && self.admin.is_none()
            && self.backup.is_none()
            && self.catch_up.is_none()
    }

    /// Whether no further command may be added. An idempotent request is not batched with other commands,
    /// because its stored reply must not contain theirs. A membership change is not batched either.
    pub fn is_full(&self, bytes_max: usize) -> bool {
        self.request.once.is_some()
            || self.admin.is_some()
            || self.backup.is_some()
            || self.is_complete
            || self.request.batch.len() >= CLIENT_BATCH_OPERATIONS_MAX
            || self.bytes() >= bytes_max
    }
}

/// Checks whether a user may send a request for administrators. The permission belongs to the command from
/// which the request was made.
///
/// # Errors
///
/// The error reply if not.
pub(crate) fn check_administration(access: Access<'_>, request: &AdminRequest) -> Result<(), CommandError> {
    let name: &[u8] = match request {
        AdminRequest::Change(Change::Add { .. } | Change::AddVoter { .. }) => b"raft.add",
        AdminRequest::Change(Change::PromoteAndRemove { promote, .. }) if promote.is_empty() => {
            b"raft.remove"
        }
        AdminRequest::Change(Change::PromoteAndRemove { .. }) => b"raft.promote",
        AdminRequest::TransferLeadership(_) => b"raft.transfer",
        AdminRequest::Repair(Repair::Trust) => b"raft.trust",
        AdminRequest::Repair(Repair::Skip(_)) => b"raft.skip",
        AdminRequest::ReadIndex => b"raft.backup",
    };
    let command = quorate_commands::find_name(name).expect("the table contains these commands");
    quorate_commands::check_local(access, command, &[name])
}
