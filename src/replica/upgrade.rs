//! Activates a cluster version.
//!
//! A later version can count more memory for the same keys, although the nodes need no more than before the
//! activation. Above `maxmemory`, keys would then be evicted or writes refused. So the leader raises the
//! limit by the difference, in the log entry after the activation. Like a CONFIG SET, that holds for all
//! nodes, and through restarts.
//!
//! Version 7 also lowers what small disks and very small nodes may hold. It waits while the data is close to
//! that size, because it would refuse writes.

use quorate_base::budget::Budget;
use quorate_base::time::Now;
use quorate_commands::{self as commands, Batch};
use quorate_raft::ProposalOutcome;
use quorate_store::{ClusterVersion, Rule};

use super::Replica;
use crate::leadership::Proposal;

/// A version waits while the data is above this share of its lower capacity, in percent.
const CAPACITY_PERCENT_MAX: u64 = 80;

/// What an administrator must know about an upgrade. The sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpgradeNote {
    /// `maxmemory` was raised to this size.
    LimitRaised(u64),
    /// The version is not activated yet.
    Waits {
        /// The size of the keys and values.
        data: u64,
        /// What the cluster could hold with that version.
        capacity: u64,
    },
}

/// The limit that leaves as much memory free as before, if the memory of the keys changes from `before` to
/// `after`. `None`: there is no limit, or at least half of the free memory remains. All are in bytes.
fn raised_limit(limit: u64, before: u64, after: u64) -> Option<u64> {
    let rise = after.saturating_sub(before);
    (limit > 0 && rise > limit.saturating_sub(before) / 2).then(|| limit.saturating_add(rise))
}

impl Replica {
    /// Activates a version of the cluster, if this replica leads. All members must support it.
    pub fn activate(&mut self, now: Now, version: ClusterVersion) {
        self.upgrade(now, version);
    }

    /// On a leader, proposes to activate a cluster version, which decides the formats and the results of log
    /// entries. All members must support it. A version that lowers how much data the cluster may hold waits
    /// while the data is close to that capacity, because writes would be refused.
    ///
    /// Returns a note for the operator the first time that the version has to wait, or if `maxmemory` is
    /// raised because the version counts more bytes for the same keys.
    pub fn upgrade(&mut self, now: Now, version: ClusterVersion) -> Option<UpgradeNote> {
        // With this flag, the first writes of a new cluster wait for the activation.
        self.supports_later_version = version > ClusterVersion::default();
        let is_due = self.raft.is_leader() && version > self.version();
        if !(is_due && self.has_applied_term() && self.can_propose_writes(now)) {
            return None;
        }

        let data = self.store.databases().memory_in(version) as u64;
        let is_nearly_used = |capacity: &u64| data > capacity / 100 * CAPACITY_PERCENT_MAX;
        let Some(capacity) = self.lower_capacity(version).filter(is_nearly_used) else {
            // The version lowers no capacity, or the data is well below it.
            return self.propose_version(now, version).map(UpgradeNote::LimitRaised);
        };

        // The data is too close to the lower capacity, which comes with `Rule::DiskCapacities`. The versions
        // before that one need not wait.
        let possible = Rule::DiskCapacities.since().previous();
        if possible > self.version() {
            return self.propose_version(now, possible).map(UpgradeNote::LimitRaised);
        }

        if self.has_reported_waiting_version {
            return None;
        }
        self.has_reported_waiting_version = true;
        Some(UpgradeNote::Waits { data, capacity })
    }

    /// How many bytes of keys and values the cluster can hold with this version, if that is less than now.
    fn lower_capacity(&self, version: ClusterVersion) -> Option<u64> {
        let is_new = |rule| version.has(rule) && !self.version().has(rule);
        let has_larger_reserve = is_new(Rule::LargerReserve) && !version.has(Rule::MemoryPool);
        let maxmemory = self.memory_limit().bytes;
        let of_memory = Some(Budget::for_earlier_keys_max(self.memory_capacity()).keys_max())
            .filter(|bytes| has_larger_reserve && maxmemory == 0 && *bytes < self.memory_capacity());
        let of_disks = Some(self.disk_capacity())
            .filter(|bytes| is_new(Rule::DiskCapacities) && *bytes > 0 && !(1..=*bytes).contains(&maxmemory));
        of_memory.into_iter().chain(of_disks).min()
    }

    /// Appends the entry that activates a version. Returns the new `maxmemory`, if it was raised.
    fn propose_version(&mut self, now: Now, version: ClusterVersion) -> Option<u64> {
        let ProposalOutcome::Appended(_) = self.propose(now, &commands::new_version(version)) else {
            return None;
        };
        self.leadership.as_mut()?.record_version(version);
        let databases = self.store.databases();
        let before = databases.memory() as u64;
        let after = databases.memory_in(version) as u64;
        let limit = raised_limit(self.memory_limit().bytes, before, after)?;
        // This is an entry of its own, because earlier releases must be able to decode the activation.
        let batch =
            Some(Batch::one(&["_maxmemory", &limit.to_string()])).filter(|it| it.version() <= version)?;
        // No key is evicted until this entry is applied.
        self.propose_as(now, Proposal::Eviction, &batch).then_some(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_would_become_tight_is_raised() {
        assert_eq!(raised_limit(100, 100, 149), Some(149));
        assert_eq!(raised_limit(100, 80, 100), Some(120));
        for (limit, before, after) in [(100, 80, 90), (100, 100, 100), (100, 110, 60), (0, 100, 149)] {
            assert_eq!(raised_limit(limit, before, after), None, "{limit}: from {before} to {after}");
        }
    }
}
