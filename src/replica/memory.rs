//! The memory limit (`maxmemory`): the leader evicts keys, or rejects commands that need more memory.
//!
//! The leader proposes a log entry that evicts as many keys as necessary, up to a maximum. It proposes the
//! next such entry only when this one was executed. So memory returns to the limit soon after each write. If
//! there are no keys to evict, the leader rejects commands until others have freed memory.

use super::{Now, Replica};
use crate::commands::{self, Batch};
use crate::raft::{Instant, ProposalOutcome, Span};
use crate::store::{ClusterVersion, EvictionPolicy, MemoryLimit};

/// If keys must be evicted and there is no event, the next turn begins after this time.
const EVICTION_INTERVAL: Span = Span::milliseconds(1);

impl Replica {
    /// Sets the memory limit in the configuration of this node. It applies until CONFIG SET changes it for
    /// the whole cluster.
    pub fn configure_memory_limit(&mut self, configured: MemoryLimit) {
        self.configured_memory_limit = configured;
    }

    /// The memory limit that applies: that of CONFIG SET or, if there is none, that in the configuration of
    /// this node.
    pub fn memory_limit(&self) -> MemoryLimit {
        self.store.databases().settings().memory_limit(self.configured_memory_limit)
    }

    /// By how many bytes the keys and values exceed the memory limit. 0 before version 4 of the cluster,
    /// which introduced eviction.
    fn excess_memory(&self) -> usize {
        let limit = self.memory_limit().bytes;
        if limit == 0 || self.version() < ClusterVersion::V4 {
            return 0;
        }
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        self.store.databases().memory().saturating_sub(limit)
    }

    /// If the memory is full and no key can be evicted, replaces commands that could need more memory by an
    /// error. Otherwise returns the batch unchanged.
    pub(super) fn within_memory_limit(&self, batch: Batch) -> Batch {
        let is_full = self.excess_memory() > 0;
        if is_full && !batch.is_read_only() && !self.store.databases().can_evict(self.memory_limit().policy) {
            return commands::without_growth(&batch);
        }
        batch
    }

    /// Whether the leader should evict keys. Keys that this or an earlier leader has chosen before must be
    /// deleted first.
    fn must_evict(&self) -> bool {
        let is_pending = self.last_eviction.is_some_and(|index| index > self.raft.status().applied);
        self.excess_memory() > 0
            && !is_pending
            && self.raft.is_leader()
            && self.has_applied_term()
            && self.clock.allows_writes()
            && self.store.databases().can_evict(self.memory_limit().policy)
    }

    /// Whether the leader has to know when keys are accessed. Only the policy `allkeys-lru` needs that.
    /// Followers then forward their reads to the leader, so that it sees all accesses.
    pub(crate) fn needs_access_times(&self) -> bool {
        let MemoryLimit { bytes, policy } = self.memory_limit();
        bytes > 0 && policy == EvictionPolicy::AllKeysLru
    }

    /// Proposes an entry that evicts keys, if the memory limit is exceeded. Also determines whether the store
    /// records when keys are accessed.
    pub(super) fn propose_eviction(&mut self, now: Now) {
        let needs_access_times = self.needs_access_times();
        self.store.databases_mut().track_accesses(needs_access_times);
        if !self.must_evict() {
            return;
        }
        let victims = self.store.databases().choose_victims(self.memory_limit().policy, self.excess_memory());
        if victims.is_empty() {
            return;
        }
        let outcome = self.propose(now, None, &commands::eviction(&victims));
        if let ProposalOutcome::Appended(position) = outcome {
            self.last_eviction = Some(position.index);
        }
    }

    /// The time of the next turn that has to evict keys; `None` if none must be evicted.
    pub(super) fn eviction_deadline(&self, now: Now) -> Option<Instant> {
        self.must_evict().then(|| now.monotonic + EVICTION_INTERVAL)
    }
}
