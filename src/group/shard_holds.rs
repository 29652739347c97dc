//! The requests that wait on a node because its port for shards says so.

use quorate_base::time::{Instant, Span};
use quorate_commands::{Batch, Run, Slots, publishes_to_all_shards, slots_of};
use quorate_store::Store;

use crate::ClusterView;

#[derive(Debug, Default)]
pub(crate) struct ShardHolds {
    publishers: bool,
    keys: bool,
}

impl ShardHolds {
    /// Whether a request of this node's clients must wait.
    pub(crate) fn holds_own(&self, store: &Store, batch: &Batch) -> bool {
        self.publishers && publishes_to_all_shards(batch) || self.holds_forwarded(store, batch)
    }

    /// Whether a request must wait even if another node has forwarded it.
    pub(crate) fn holds_forwarded(&self, store: &Store, batch: &Batch) -> bool {
        // A script can use keys that it has not declared, also in a transaction.
        let may_use_any_key = |run| matches!(run, Run::Script { .. } | Run::Transaction);
        self.keys
            && store.shard().is_some()
            && batch.commands().any(|it| may_use_any_key(it.command.run) || slots_of(&it) != Slots::None)
    }
}

impl ClusterView<'_> {
    /// Sets whether requests with PUBLISH wait on this node, because another shard is far behind.
    pub fn hold_publishers(&mut self, is_behind: bool) {
        self.group.shard_holds.publishers = is_behind;
    }

    /// Sets whether requests for keys wait on this node of a shard, because it may have been replaced.
    pub fn hold_keys(&mut self, may_be_replaced: bool) {
        self.group.shard_holds.keys = may_be_replaced;
    }

    /// Keeps the next `span` from counting towards the timeouts of requests.
    pub fn stop_timeout_clock(&mut self, now: Instant, span: Span) {
        self.group.pending.record_busy_time(now, span);
    }
}
