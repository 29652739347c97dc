//! The setters of earlier releases, for programs that drive a replica themselves.

use quorate_base::budget::Budget;
use quorate_base::pool::{Pool, UNLIMITED, to_usize};

use super::reports::Bound;
use super::{Pressure, hold_store};
use crate::Replica;

impl Replica {
    fn bound(&self, bytes: u64) -> Option<Bound> {
        (bytes > 0).then(|| Bound { bytes: to_usize(bytes), node: self.raft.id() })
    }

    /// Sets how many bytes of keys and values the smallest voter can hold; 0 if that is unknown.
    pub fn set_memory_capacity(&mut self, bytes: u64) {
        self.resources.bounds.planned = self.bound(bytes);
        self.update_limits();
    }

    /// Sets how many bytes of keys and values the disks of a majority can hold; 0 if that is unknown.
    pub fn set_disk_capacity(&mut self, bytes: u64) {
        self.resources.bounds.disk = self.bound(bytes);
        self.update_limits();
    }

    /// Sets the capacity of the smallest voter that will execute the next entries, in bytes; 0 if it is
    /// unknown.
    pub fn update_room(&mut self, capacity: u64) {
        let total = self.bound(Budget::for_keys_max(capacity).total());
        let level = total.map(|total| Bound { bytes: Pool::new(total.bytes).spare(), ..total });
        let bounds = &mut self.resources.bounds;
        bounds.total = total;
        bounds.spare_level = level;
        bounds.free_level = level;
        self.update_limits();
    }

    /// Adapts the log to the budget of this node. To be called after each turn.
    pub fn limit_replication(&mut self, own: Budget) {
        let pool = Pool::new(self.bound(own.total()).map_or(UNLIMITED, |total| total.bytes));
        hold_store(&pool, &self.store);
        self.adapt_to(&pool, Pressure::None);
        self.update_limits();
    }
}
