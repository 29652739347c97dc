//! The checks of shards that were recovered (M11). Such a shard has *old* clusters, and a *current* one.
//!
//! Writes can be lost in the slots that an old cluster owns at its loss or later. The replies about these
//! *doubtful* slots are checked only up to that time. All other slots keep all their guarantees.

use quorate_store::Store;
use quorate_store::shards::{Shard, ShardId, SlotSet};

use super::checker::{Checker, Record, slot_of};
use crate::oracle::{Checked, GeneratedReplies, fail};
use crate::reports::excuse::Excuse;
use crate::reports::shard_counters::Situation;

/// The slots whose requests a shard executes.
pub(super) fn served_by(shard: &Shard) -> SlotSet {
    if shard.recovery.is_unconfirmed || shard.recovery.is_replaced {
        return SlotSet::default();
    }
    shard.slots().without(&shard.sealed().cloned().unwrap_or_default()).without(&shard.recovery.lost)
}

impl Checker {
    /// The number of the shard to which a cluster belongs, which is also that of its first cluster.
    pub(super) fn shard_of(&self, at: usize) -> usize {
        self.clusters[at].shard
    }

    /// The current cluster of a shard.
    pub(super) fn cluster_of(&self, id: ShardId) -> usize {
        self.clusters.iter().rposition(|it| it.shard == id.0 as usize).expect("each shard has a cluster")
    }

    pub(super) fn is_old(&self, at: usize) -> bool {
        self.clusters[at].is_old
    }

    /// Whether the other shards depend on this cluster.
    pub(super) fn is_needed(&self, at: usize) -> bool {
        !self.is_old(at) && (at == 0 || self.shard(at).is_some())
    }

    pub(super) fn has_recoveries(&self) -> bool {
        self.clusters.iter().any(|record| record.is_old)
    }

    pub(super) fn is_doubtful(&self, tag: usize) -> bool {
        self.doubtful.contains(slot_of(tag))
    }

    /// Whether a cluster takes the other one for the present nodes of their shard.
    pub(super) fn knows(&self, at: usize, other: usize) -> bool {
        self.shard(at).zip(self.shard(other)).is_some_and(|(own, Shard { id, directory, .. })| {
            own.directory.contains(*id) && own.directory.generation(*id) == directory.generation(*id)
        })
    }

    /// Whether a cluster knows that another one was replaced.
    pub(super) fn knows_successor(&self, at: usize, old: usize) -> bool {
        let shards = self.shard(at).zip(self.shard(old));
        shards.is_some_and(|(own, old)| own.directory.has_replaced(old.id, &old.directory))
    }

    /// Adds the cluster that begins with the recovered data of another one.
    pub(super) fn add_successor(&mut self, old: usize, store: Store) -> Checked {
        self.coverage.excuse(Excuse::ShardRecovered);
        self.counters.count(Situation::Recovered, true);
        self.clusters[old].is_old = true;
        self.doubtful = self.doubtful.union(&self.shard(old).map(Shard::slots).unwrap_or_default());
        (self.generated, self.confirmed) = (GeneratedReplies::default(), Vec::new());
        self.clusters.push(Record::new(self.shard_of(old), store));
        self.check_owners(self.clusters.len() - 1)
    }

    /// A cluster serves only slots whose keys it has, and a current one stops only when it seals them.
    pub(super) fn check_service(
        &mut self,
        at: usize,
        before: &Shard,
        after: &Shard,
        command: &str,
    ) -> Checked {
        let (record, owned, served) = (&mut self.clusters[at], after.slots(), served_by(after));
        let [was, is] = [before, after].map(|shard| &shard.recovery);
        self.counters.count(Situation::OldNodesStopped, is.is_replaced && !was.is_replaced);
        self.counters.count(Situation::MissedArrival, was.lost.is_empty() && !is.lost.is_empty());
        self.counters.count(
            Situation::MissedDeparture,
            was.is_unconfirmed && !before.slots().without(&owned).is_empty(),
        );
        record.stored = match command {
            "shard.resume" => owned.clone(),
            _ => owned.without(&owned.without(&record.stored)),
        };
        let empty = served.without(&record.stored);
        let ended = served_by(before).without(&served).without(&after.sealed().cloned().unwrap_or_default());
        if record.is_old {
            self.doubtful = self.doubtful.union(&owned);
        } else if !ended.is_empty() {
            return fail("M11", format!("it loses the slots {ended} without a move: {after:?}"));
        }
        if empty.is_empty() { Ok(()) } else { fail("M11", format!("it serves {empty} without their keys")) }
    }

    /// At the end, a working cluster serves nothing if it is old, and otherwise withholds nothing.
    pub(super) fn check_generation(&self, at: usize) -> Checked {
        let is_done =
            |it: &Shard| if self.is_old(at) { it.has_left() } else { it.recovery_problem().is_none() };
        match self.shard(at).filter(|shard| !is_done(shard)) {
            Some(shard) => fail("M11", format!("shard {at} (old: {}) ends as {shard:?}", self.is_old(at))),
            None => Ok(()),
        }
    }
}
