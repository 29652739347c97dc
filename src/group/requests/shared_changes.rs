//! Requests that change users, functions or settings while there are several shards. The port for shards
//! decides when they are submitted, and when their clients get the replies.
//!
//! A node that is behind may not know all shards, or any. So the leader sends a digest of their ids with its
//! responses, and a node with another digest confirms no change.

use quorate_base::time::{Instant, Now};
use quorate_commands::{Batch, ItemScope};
use quorate_raft::NodeId;
use quorate_replica::RequestNumber;
use quorate_store::{Rule, Value};

use crate::peers::{PeerMessage, Peers};
use crate::{ClientBatch, ClusterView, ConnectionId, Group};

/// The reply to a change if its node has not asked all shards.
pub const UNKNOWN_SHARDS: &str =
    "UNCERTAIN the change was executed, but this node did not know all shards; repeat it to confirm it";

/// Such a request. Each client has at most one.
#[derive(Debug)]
pub struct SharedChange {
    /// Who has sent it.
    pub client: ConnectionId,
    /// Its commands.
    pub batch: ClientBatch,
    /// What it may change.
    pub scope: ItemScope,
    /// When it has arrived.
    pub arrived_at: Instant,
}

impl Group {
    /// The digest of the ids of all shards; `None` if this node knows no other ones.
    fn known_shards(&self) -> Option<u64> {
        let shard = self.replica.store().shard().filter(|shard| !shard.has_left())?;
        shard.directory.shards().nth(1).map(|_| shard.directory.digest_of_ids())
    }

    /// Whether shards have joined or left in log entries that only the leader has executed.
    pub(crate) fn lacks_shards(&self) -> bool {
        self.shards_of_leader.is_some_and(|(index, digest)| {
            self.replica.status().applied < index && self.known_shards() != Some(digest)
        })
    }

    /// Called before the leader responds to the requests of a node.
    pub(crate) fn send_shards(&self, to: NodeId, peers: &mut Peers) {
        if let Some(digest) = self.known_shards() {
            let message = PeerMessage::Shards(self.replica.status().applied, digest);
            peers.send_if_supported(to, Rule::ShardsInResponses, &message);
        }
    }

    /// Marks a request of a client for [`Group::check_unshared_changes`], if it needs that.
    #[inline]
    pub(crate) fn note_unshared_change(&mut self, number: RequestNumber, batch: &Batch) {
        if batch.may_change_items() && self.known_shards().is_none() {
            self.pending.update(number, |pending| pending.unshared_change = Some(Box::new(batch.clone())));
        }
    }

    /// Replaces the replies to changes that were submitted as in a cluster without shards, if it has some.
    /// Called before the outcomes are delivered.
    pub fn check_unshared_changes(&mut self) {
        while let Some((client, batch)) = self.pending.unshared_changes.pop() {
            if self.known_shards().is_some() || self.lacks_shards() {
                let outcomes = self.pending.outcomes.iter_mut().filter(|(requester, _)| *requester == client);
                for reply in outcomes.flat_map(|(_, outcome)| outcome.replies_to_changes(&batch)) {
                    *reply = Value::Error(UNKNOWN_SHARDS.into());
                }
            }
        }
    }
}

impl ClusterView<'_> {
    /// What a request may change in other shards.
    #[inline]
    pub(crate) fn shared_scope(&self, batch: &ClientBatch) -> Option<ItemScope> {
        self.store().shard().filter(|_| batch.request.batch.may_change_items())?;
        ItemScope::of(batch.request.batch.commands()).filter(|_| self.group.known_shards().is_some())
    }

    /// Whether the leader has reported other shards than this node knows so far.
    pub fn lacks_shards(&self) -> bool {
        self.group.lacks_shards()
    }

    /// Keeps a request for the port for shards. No pending request has the returned number.
    pub(crate) fn divert(&mut self, change: SharedChange) -> RequestNumber {
        self.shared.changes.push(change);
        self.group.pending.next_number()
    }

    /// The changes that clients have sent since the last call.
    pub fn take_shared_changes(&mut self) -> Vec<SharedChange> {
        std::mem::take(&mut self.shared.changes)
    }

    /// Submits a change. Its outcome follows when this node has executed it.
    pub fn submit_shared_change(&mut self, now: Now, change: &SharedChange) {
        let reads_own_node = true;
        self.group.request_of_client(now, change.client, change.batch.clone(), reads_own_node, self.peers);
    }
}
