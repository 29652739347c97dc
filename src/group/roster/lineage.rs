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
}

impl Lineage {
    /// That of a cluster without a predecessor.
    pub(crate) fn first(first: ClusterId, unique_id: Option<ClusterId>) -> Lineage {
        Lineage { first, unique_id, generation: 0 }
    }

    /// That of a cluster which is made from the data of this one.
    pub fn next(self, now: WallClock) -> Lineage {
        Lineage { generation: now.0.max(self.generation.saturating_add(1)), ..self }
    }

    pub(crate) fn began_at(self) -> WallClock {
        WallClock(self.generation)
    }

    /// Whether this is a later cluster of the same lineage.
    pub(crate) fn succeeds(self, other: Lineage) -> bool {
        let is_related = self.unique_id.zip(other.unique_id).is_none_or(|(own, other)| own == other);
        self.first == other.first && is_related && self.generation > other.generation
    }
}
