//! The requests that wait on a node because its port for shards says so.

use quorate_base::time::{Instant, Span};
use quorate_commands::{Batch, Invocation, Run, Slots, publishes_to_all_shards, slots_of};
use quorate_store::Store;

use crate::ClusterView;

#[derive(Debug, Default)]
pub(crate) struct ShardHolds {
    publishers: bool,
    keys: bool,
    pub(crate) expectation: ShardExpectation,
}

/// Whether a cluster without data is meant to be a shard; see `empty_shard`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ShardExpectation {
    /// Nothing says so.
    #[default]
    None,
    /// It is, and the operator was not told yet.
    Expected,
    Reported,
    /// The cluster has had a key, or was a shard. A removed shard may still call the last one.
    HasData,
}

impl ShardHolds {
    /// Whether a request of this node's clients must wait.
    pub(crate) fn holds_own(&self, store: &Store, batch: &Batch) -> bool {
        self.publishers && publishes_to_all_shards(batch) || self.holds_forwarded(store, batch)
    }

    /// Whether a request must wait even if another node has forwarded it.
    pub(crate) fn holds_forwarded(&self, store: &Store, batch: &Batch) -> bool {
        self.keys && store.shard().is_some() && batch.commands().any(|it| may_use_keys(&it))
    }
}

/// Whether a command can use keys. A script can use some that it has not declared, also in a transaction.
pub(crate) fn may_use_keys(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.command.run, Run::Script { .. } | Run::Transaction)
        || slots_of(invocation) != Slots::None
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
