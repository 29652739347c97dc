//! Evicts keys above `maxmemory`, and for writes above a lower capacity (see `write_window`).
//!
//! The leader proposes a log entry that evicts as many keys as necessary, up to a maximum. It proposes the
//! next such entry only when this one was executed. So memory returns to the limit soon after each write.

use quorate_base::time::{Instant, Now, Span};

use super::Replica;
use crate::leadership::Proposal;

/// If keys must be evicted and there is no event, the next turn begins after this time.
const EVICTION_INTERVAL: Span = Span::milliseconds(1);

impl Replica {
    /// Whether the leader should evict keys. Keys that this or an earlier leader has chosen before must be
    /// deleted first.
    fn must_evict(&self) -> bool {
        self.resources.due_bytes(self.store.databases().memory()) > 0
            && !self.is_pending(Proposal::Eviction)
            && self.raft.is_leader()
            && self.is_serving()
            && self.has_applied_term()
            && self.clock.allows_writes()
    }

    /// Whether the leader has to know when keys are accessed. Only the policies LRU and LFU need that.
    /// Followers then forward their reads to the leader, or report the keys if they hold a lease.
    pub fn needs_access_times(&self) -> bool {
        self.memory_limit().usage().is_some()
    }

    /// Sets whether the keys of the next commands are reported to the leader.
    pub(super) fn collect_accesses(&mut self, is_wanted: bool) {
        if self.local_reads.is_some() {
            self.store.databases_mut().collect_accesses(is_wanted);
        }
    }

    /// On a leader, proposes an entry that evicts keys, if the memory limit is exceeded. On every replica,
    /// also tells the store what to record about accesses to keys.
    pub(super) fn propose_eviction(&mut self, now: Now) {
        // `usage` is what the eviction policy needs to know about accesses. Only LRU and LFU need anything.
        let usage = self.memory_limit().usage();
        self.store.databases_mut().track_usage(usage);
        if usage.is_some() {
            // OBJECT IDLETIME depends on whether this node sees all reads, and since when.
            let is_leading = self.raft.is_leader() && self.has_applied_term();
            self.store.databases_mut().see_all_reads(is_leading.then(|| self.clock.time(now.monotonic)));
        }

        if !self.must_evict() {
            return;
        }

        // `keys` is the memory of all keys, and `due_bytes` how much of it should be freed now.
        let databases = self.store.databases();
        let keys = databases.memory();
        let victims = databases.choose_victims(self.memory_limit().policy, self.resources.due_bytes(keys));
        let bytes = victims.iter().map(|(database, key)| databases.memory_of(*database, key)).sum();

        // Above `maxmemory`, the victims are always evicted. Below it, the nodes' memory or disks are the
        // limit, and eviction only makes room for recent writes. `claim` then refuses large victims until
        // those writes have added enough bytes.
        if !victims.is_empty()
            && (self.resources.excess_bytes(keys) > 0 || self.resources.window.claim(bytes))
        {
            self.propose_as(now, Proposal::Eviction, &quorate_commands::eviction(&victims));
        }
    }

    /// The time of the next turn that has to evict keys; `None` if none must be evicted.
    pub(super) fn eviction_deadline(&self, now: Now) -> Option<Instant> {
        self.must_evict().then(|| now.monotonic + EVICTION_INTERVAL)
    }
}
