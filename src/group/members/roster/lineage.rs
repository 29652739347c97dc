//! Which of two clusters continues the other.

use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use serde::{Deserialize, Serialize};

/// The place of a cluster among all that were recovered or restored from one first cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lineage {
    /// The id in the files of the first cluster. It can follow from its settings.
    first: ClusterId,
    /// The random id in its store, if it had one.
    unique_id: Option<ClusterId>,
    /// 0 for the first cluster. Otherwise the time of the recovery in milliseconds, but more than that of
    /// the predecessor.
    generation: u64,
    /// When the cluster was restored without a new generation. No earlier cluster is its successor.
    restored_at: Option<WallClock>,
}

impl Lineage {
    /// That of a cluster without a predecessor.
    pub(crate) fn first(first: ClusterId, unique_id: Option<ClusterId>) -> Lineage {
        Lineage { first, unique_id, generation: 0, restored_at: None }
    }

    /// That of a cluster which is made from the data of this one.
    pub fn next(self, now: WallClock) -> Lineage {
        Lineage { generation: now.0.max(self.created_at().saturating_add(1)), restored_at: None, ..self }
    }

    /// Like [`Lineage::next`], for a cluster that must not supersede this one.
    pub fn beside(self, now: WallClock) -> Lineage {
        Lineage { restored_at: self.restored_at.max(Some(now)), ..self }
    }

    fn created_at(self) -> u64 {
        self.generation.max(self.restored_at.map_or(0, |at| at.0))
    }

    pub(crate) fn began_at(self) -> WallClock {
        WallClock(self.generation)
    }

    /// Whether this is a later cluster of the same lineage.
    pub(crate) fn succeeds(self, other: Lineage) -> bool {
        let is_related = self.unique_id.zip(other.unique_id).is_none_or(|(own, other)| own == other);
        self.first == other.first && is_related && self.generation > other.created_at()
    }
}
