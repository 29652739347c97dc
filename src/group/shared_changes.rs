//! Requests that change users, functions or settings while there are several shards. The port for shards
//! decides when they are submitted, and when their clients get the replies.

use quorate_base::time::{Instant, Now};
use quorate_commands::ItemScope;
use quorate_replica::RequestNumber;

use crate::{ClientBatch, ClusterView, ConnectionId};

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

impl ClusterView<'_> {
    /// What a request may change in other shards.
    #[inline]
    pub(crate) fn shared_scope(&self, batch: &ClientBatch) -> Option<ItemScope> {
        let shard = self.store().shard().filter(|_| batch.request.batch.may_change_items())?;
        let has_others = !shard.has_left() && shard.directory.shards().nth(1).is_some();
        ItemScope::of(batch.request.batch.commands()).filter(|_| has_others)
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
