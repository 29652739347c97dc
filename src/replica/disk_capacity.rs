//! The limit for the data that follows from the disks. It stops growth, and evicts nothing: it is an
//! estimate, which falls below the stored data when another program fills a disk, or after a restore.

use quorate_base::limits::UNCOMMITTED_BYTES_MAX;
use quorate_commands::{Batch, Invocation, padding_of};
use quorate_store::{MemoryLimit, Rule};

use super::Replica;

impl Replica {
    /// Sets how many bytes of keys and values the disks of a majority can hold; 0 if that is unknown.
    pub fn set_disk_capacity(&mut self, bytes: u64) {
        self.disk_capacity = bytes;
    }

    /// See [`Replica::set_disk_capacity`].
    pub fn disk_capacity(&self) -> u64 {
        self.disk_capacity
    }

    /// Sets whether writes that may need more memory wait, as for eviction, because a snapshot must first
    /// free space on the disk. They only wait if the data has a limit.
    pub fn delay_growth(&mut self, is_delayed: bool) {
        self.is_growth_delayed = is_delayed;
    }

    /// The capacity, unless neither the data nor the writes in progress can come close to it. A limit costs
    /// time for each write.
    fn near_disk_capacity(&self) -> Option<u64> {
        let is_near = |bytes: &u64| {
            *bytes < UNCOMMITTED_BYTES_MAX as u64 || self.store.databases().memory() as u64 >= bytes / 8
        };
        Some(self.disk_capacity)
            .filter(|bytes| *bytes > 0 && self.version().has(Rule::DiskCapacities))
            .filter(is_near)
    }

    /// This limit, or the capacity without an eviction policy if that is lower.
    pub(super) fn within_disk(&self, limit: MemoryLimit) -> MemoryLimit {
        let lower = self.near_disk_capacity().filter(|bytes| limit.bytes == 0 || *bytes < limit.bytes);
        lower.map_or(limit, |bytes| MemoryLimit { bytes, ..MemoryLimit::default() })
    }

    /// Whether the data exceeds the capacity and no key can be evicted, or one of these commands would take
    /// it far above. A command needs space in the log and in a snapshot.
    pub(super) fn exceeds_disk(&self, batch: &Batch) -> bool {
        let Some(capacity) = self.near_disk_capacity() else { return false };
        let data = self.store.databases().memory() as u64;
        if data > capacity && self.is_out_of_memory() {
            return true;
        }
        let free = capacity.saturating_sub(data);
        let is_too_much = |bytes: usize| bytes as u64 > free + capacity / 8;
        let size = |command: Invocation<'_>| command.arguments().iter().map(|word| word.len()).sum::<usize>();
        // The write window divides a pipeline, but not a transaction.
        is_too_much(2 * batch.size()) && batch.commands().any(|command| is_too_much(2 * size(command)))
            || batch.len() == 1 && is_too_much(padding_of(&self.store, batch))
    }
}
