//! Decides how much memory a log entry may use; see [`Room`].
//!
//! `maxmemory` and the capacity stop requests that arrive when the memory is full. The room stops those that
//! fill it themselves, so it lies above both.

use quorate_base::budget::Budget;
use quorate_base::limits::READ_REPLY_BYTES;
use quorate_base::pool::{Account, Pool};
use quorate_commands::Batch;
use quorate_store::{Room, Rule};

use crate::{Replica, Request};

/// A script or a transaction may exceed `maxmemory` by a quarter, or by this many bytes if that is more.
const EXCESS_BYTES_MIN: u64 = 16 << 20;

/// Once the memory is full, scripts that delete before they add may still add a tenth of the limit, or this
/// many bytes if that is more. So the consumers of a queue can continue to empty it.
const EXCESS_WHEN_FULL_BYTES_MIN: u64 = 1 << 20;

/// The keys that one entry adds must leave half of the spare memory to the other consumers, or this many
/// bytes if that is less. Their shares only shrink after the entry.
const BESIDE_GROWTH_BYTES: u64 = 768 << 20;

impl Replica {
    /// Sets the capacity of the smallest voter that will execute the next entries, in bytes; 0 if it is
    /// unknown. Also updates the room for reads and jobs, so it must be called in each turn.
    pub fn update_room(&mut self, capacity: u64) {
        self.smallest_voter = Budget::for_keys_max(capacity);
        self.store.replace_room(self.room(0));
    }

    /// The room for the log entry with these commands of a request. `None` if it needs none.
    pub(super) fn room_for(&self, batch: &Batch, request: &Request) -> Option<Room> {
        let needs_room = batch.needs_room() && self.version().has(Rule::EntryRooms);
        let mut room = needs_room.then(|| self.room(batch.size())).filter(|room| room.is_limited())?;
        // A request with an id is never divided, and other shards wait for one that changes users.
        room.lacks_permit = request.reply_bytes_max < READ_REPLY_BYTES
            && request.once.is_none()
            && !request.batch.may_change_items()
            && self.version().has(Rule::WholeTransactions);
        Some(room)
    }

    /// The room for a request of this size, in bytes.
    fn room(&self, request_bytes: usize) -> Room {
        let databases = self.store.databases();
        let (memory, counted) = (databases.memory() as u64, databases.counted_bytes() as u64);
        // The present keys count with their real size, and only the growth with its counted one.
        let to_counted = |bytes: u64| bytes.saturating_add(counted).saturating_sub(memory);
        let to_allocated =
            |bytes: u64| bytes.saturating_add(self.store.allocated_bytes()).saturating_sub(memory);
        let allowed = self.allowed_memory(memory, request_bytes as u64).map_or(u64::MAX, to_allocated);
        if self.version().has(Rule::MemoryPool) && self.smallest_voter.total() > 0 {
            let pool = Pool::new(usize::try_from(self.smallest_voter.total()).unwrap_or(usize::MAX));
            pool.hold(Account::Keys, databases.memory());
            pool.hold(Account::Sessions, self.store.sessions_bytes());
            pool.hold(Account::EtcdHistory, self.store.etcd_history_bytes());
            let growth = pool.spare().saturating_sub(pool.working_bytes());
            return Room::from_pool(&self.store, pool.free(), growth, allowed);
        }
        let survivable = self.survivable_memory(memory).map_or(u64::MAX, to_counted);
        Room::new(self.smallest_voter.with_keys(memory), allowed, survivable)
    }

    /// Up to which size a script or a transaction may raise the keys, because of `maxmemory` or the capacity.
    fn allowed_memory(&self, memory: u64, request_bytes: u64) -> Option<u64> {
        if let Some(full_at) = self.window.full_at {
            return Some(full_at as u64 + (self.window.limit() as u64 / 10).max(EXCESS_WHEN_FULL_BYTES_MIN));
        }
        let limit = Some(self.memory_limit().bytes).filter(|bytes| *bytes > 0)?;
        Some(limit.max(memory).saturating_add((limit / 4).max(EXCESS_BYTES_MIN) + 2 * request_bytes))
    }

    /// The size to which one entry can raise the keys on the smallest voter, if that is known.
    fn survivable_memory(&self, memory: u64) -> Option<u64> {
        let budget = Some(self.smallest_voter).filter(|budget| budget.total() > 0)?;
        // A higher `maxmemory` counts as far as the machine can have room for it.
        let limit = self.memory_limit().bytes.min(budget.total() / 5 * 4).max(budget.keys_max());
        let spare = budget.with_keys(memory).spare() as u64;
        Some(limit.saturating_add(limit / 8).min(memory + spare - BESIDE_GROWTH_BYTES.min(spare / 2)))
    }
}
