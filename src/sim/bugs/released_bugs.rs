//! Faults that release 0.5.0 had, injected again.
//!
//! Unlike other bugs, they get no conditions of their own: the run is that of the plain seed. So they show
//! what the usual runs find.

use quorate_raft::Index;
use quorate_replica::{Replica, Skip, Skips};
use quorate_store::{ClusterVersion, MemoryLimit, SupportedVersions};

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::runs::settings::Origin;

impl Bug {
    /// Whether a run with this bug has the conditions of its plain seed.
    pub fn is_untuned(self) -> bool {
        (Bug::SplitTransactions..=Bug::HeartbeatsDuringFileCall).contains(&self)
    }
}

impl World {
    /// Injects one of these bugs, before any node has started.
    pub(crate) fn inject_released_bug(&mut self, bug: Bug) {
        self.released_bug = Some(bug);
        // Cluster version 7 still has the old code. Here it takes the place of the latest one.
        let is_new =
            self.settings.versions == SupportedVersions::default() && self.settings.origin == Origin::Empty;
        if bug == Bug::SplitTransactions && is_new {
            self.machines.iter_mut().for_each(|it| it.data.settings.versions.latest = ClusterVersion::V7);
            self.oracle.expect_whole_transactions_in(ClusterVersion::V7);
        }
    }

    /// Called before each turn.
    pub(crate) fn inject_released_bug_into_turn(&mut self, at: usize) {
        let Some(process) = &mut self.machines[at].process else { return };
        let replica = &mut process.node.group.replica;
        match self.released_bug {
            Some(Bug::EvictForDisk) => {
                let (limit, capacity) = (self.settings.memory_limit, replica.disk_capacity());
                let bytes = if capacity > 0 { limit.bytes.min(capacity) } else { limit.bytes };
                replica.configure_memory_limit(MemoryLimit { bytes, ..limit });
            }
            Some(Bug::CommitBeforeSkip) if !self.latecomers.skipped.is_empty() => {
                forget_applied_skips(replica);
            }
            _ => {}
        }
    }
}

/// Without its skips, a leader sends the whole commit index with any part of the log.
fn forget_applied_skips(replica: &mut Replica) {
    let (status, skips) = (replica.status(), &mut replica.health.skips);
    let entries = (1..=status.last.index.0).map(Index);
    let all = entries.flat_map(|entry| skips.of(entry).map(move |at| Skip { entry, at }));
    let (applied, waiting): (Vec<Skip>, Vec<Skip>) = all.partition(|skip| skip.entry <= status.applied);
    if !applied.is_empty() {
        *skips = Skips::default();
        skips.add_recovered(waiting);
    }
}
