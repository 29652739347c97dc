//! The numbers about a shard that INFO and the metrics show.

use quorate_store::shards::{Shard, SlotSet};

/// The slots and the moves of a shard.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ShardCounts {
    /// The shards that it knows, including itself.
    pub shards: usize,
    /// Its slots.
    pub owned: usize,
    /// Those of them that are to go to other shards.
    pub planned: usize,
    /// Those of them whose requests wait for the end of a move.
    pub sealed: usize,
    /// The slots that are coming from another shard.
    pub arriving: usize,
    /// How much of their keys has arrived, in thousandths.
    pub progress: u16,
}

impl ShardCounts {
    /// Counts the slots.
    pub fn of(shard: &Shard) -> ShardCounts {
        ShardCounts {
            shards: shard.directory.shards().count(),
            owned: shard.slots().len(),
            planned: shard.plan.iter().map(|planned| planned.slots.len()).sum(),
            sealed: shard.sealed().map_or(0, SlotSet::len),
            arriving: shard.arrival.as_ref().map_or(0, |arrival| arrival.slots.len()),
            progress: shard.arrival.as_ref().map_or(0, |arrival| arrival.progress),
        }
    }
}
