//! How much memory a log entry may use.
//!
//! Nodes differ in their memory, but must get the same result. So the leader writes a [`Room`] into each
//! entry that can need much more than its own size. It is no part of the replicated state: the next entry has
//! another one, which follows the present members and their data. Reads and jobs have the room that their
//! node would give an entry.
//!
//! From [`Rule::MemoryPool`] on, a room has the free memory, on which all parts of the execution draw, and a
//! limit for the *lasting state*: the keys and [`Store::sessions_bytes`]. Many entries are in flight at once,
//! so the room also has the size of that state when the memory was measured. Earlier rooms have [`Shares`].
//!
//! Keys count with [`Store::charged_bytes`], which is equal on all nodes. Beside shares, they count with
//! [`counted_bytes`](crate::Databases::counted_bytes). This file decides results, so a change needs a new
//! rule.

use quorate_base::budget::{Budget, Consumer, Shares};
use quorate_base::limits::{
    BLOCKED_BYTES_MAX, COMPILER_BYTES, ETCD_LEASES_MAX, ETCD_RECENT_HISTORY_BYTES_MAX, FUNCTIONS_BYTES_MAX,
    LOADED_LIBRARIES_BYTES_MAX, ONCE_BYTES_MAX, REPLY_BYTES_MAX, SCRIPT_MEMORY_BYTES_MAX, SCRIPTS_BYTES_MAX,
    SUBSCRIPTIONS_BYTES_MAX,
};
use quorate_base::lower_limits;

use crate::{Database, Rule, Store};

/// The sizes in a room are multiples of this, in bytes.
const UNIT_BYTES: u64 = 64 << 10;

/// No limit that follows from a room is lower, in bytes.
const LIMIT_BYTES_MIN: usize = 1 << 20;

/// The history has room for the change of the longest etcd request, with its old and its new value.
pub const HISTORY_BYTES_MIN: usize = 4 << 20;

/// An entry leaves the free memory divided by this for the rounding of allocations, and for the replies to
/// its earlier commands.
const MARGIN_DIVISOR: u64 = 8;

/// Replies and results of jobs accumulate up to the free memory divided by this. Then the rest waits.
const ACCUMULATED_DIVISOR: u64 = 8;

/// A reply above the free memory divided by this needs a permit.
const UNPERMITTED_DIVISOR: u64 = 64;

/// Loaded libraries are cached up to the free memory divided by this.
const LOADED_DIVISOR: u64 = 4;

/// The memory of a stored script or library with its compiled code, for each byte of its text.
const BYTES_PER_TEXT_BYTE: usize = 7;

/// The memory of the queues for a key that blocked clients wait for, in bytes.
const AWAITED_KEY_BYTES: usize = 640;

/// The memory that must stay free for each lease of the etcd API, for its renewals and snapshots, in bytes.
const FREE_BYTES_PER_LEASE: usize = 512;

/// Marks the fourth size in the encoding of a room without shares. Otherwise that size equals the fifth.
const POOL_BIT: u32 = 1 << 31;

/// A size in multiples of [`UNIT_BYTES`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Units(u32);

impl Units {
    fn of(bytes: u64) -> Units {
        Units(u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX))
    }

    fn bytes(self) -> u64 {
        u64::from(self.0) * UNIT_BYTES
    }
}

/// The memory for a log entry. The default lowers no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    /// Up to which size a script or a transaction may raise all keys. It follows from `maxmemory`.
    keys_allowed: Units,
    /// The size of the lasting state that the tightest voter survives. Beside shares, that of the keys.
    lasting_max: Units,
    etcd_history: Units,
    memory: Memory,
    /// Whether the node of the client has yet to reserve memory for a large reply. Needs
    /// [`Rule::WholeTransactions`], and is no part of [`Room::encode`].
    pub lacks_permit: bool,
}

/// The memory of the tightest voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Memory {
    /// See [`Shares`].
    Shares { execution: Units, sessions: Units },
    /// What was free while the lasting state had this size.
    Pool { free: Units, lasting: Units },
}

impl Default for Room {
    #[inline]
    fn default() -> Room {
        let most = Units(u32::MAX);
        let memory = Memory::Shares { execution: most, sessions: most };
        Room { keys_allowed: most, lasting_max: most, etcd_history: most, memory, lacks_permit: false }
    }
}

impl Room {
    /// The size of the encoding.
    pub const ENCODED_BYTES: usize = 20;

    /// What an entry can use although no memory is free, in bytes. The reserve of a node covers it.
    pub const FREE_BYTES_MIN: u64 = 3 << 20;

    /// The room with the shares of a budget. `keys_allowed` follows from `maxmemory`, and `keys_max` from the
    /// memory of the machine; the first is in charged bytes, and the second in counted ones.
    pub fn new(budget: Budget, keys_allowed: u64, keys_max: u64) -> Room {
        let share = |consumer| if budget.total() == 0 { u64::MAX } else { budget.share(consumer) as u64 };
        let [execution, etcd_history, sessions] =
            [Consumer::Execution, Consumer::EtcdHistory, Consumer::Sessions].map(share).map(Units::of);
        Room {
            keys_allowed: Units::of(keys_allowed),
            lasting_max: Units::of(keys_max),
            etcd_history,
            memory: Memory::Shares { execution, sessions },
            lacks_permit: false,
        }
    }

    /// The room from [`Rule::MemoryPool`] on. The entry may use `free` bytes while it is executed, of which
    /// `growth` may remain in `store`. `keys_allowed` follows from `maxmemory`, in charged bytes.
    pub fn from_pool(store: &Store, free: usize, growth: usize, keys_allowed: u64) -> Room {
        let keys_allowed = Units::of(keys_allowed);
        if Units::of(free.min(growth) as u64) == Units(u32::MAX) {
            return Room { keys_allowed, ..Room::default() };
        }
        let (lasting, history) = (store.lasting_bytes(), store.etcd_history_bytes().midpoint(free));
        let history_max = store.databases().settings().etcd_history_bytes_max();
        Room {
            keys_allowed,
            lasting_max: Units::of(lasting.saturating_add(growth as u64)),
            etcd_history: Units::of(history.min(history_max.unwrap_or(ETCD_RECENT_HISTORY_BYTES_MAX)) as u64),
            memory: Memory::Pool { free: Units::of(free as u64), lasting: Units::of(lasting) },
            lacks_permit: false,
        }
    }

    /// Its five sizes in little-endian order.
    pub fn encode(self) -> [u8; Room::ENCODED_BYTES] {
        let (third, mark, fifth) = match self.memory {
            Memory::Shares { execution, sessions } => (execution, 0, sessions),
            Memory::Pool { free, lasting } => (free, POOL_BIT, lasting),
        };
        let sizes = [self.keys_allowed, self.lasting_max, third, Units(self.etcd_history.0 | mark), fifth];
        sizes.map(|size| size.0.to_le_bytes()).as_flattened().try_into().expect("five numbers")
    }

    /// The reverse of [`Room::encode`].
    pub fn decode(bytes: [u8; Room::ENCODED_BYTES]) -> Room {
        let [keys_allowed, lasting_max, third, fourth, fifth] =
            std::array::from_fn(|at| Units(u32::from_le_bytes(bytes.as_chunks().0[at])));
        let (etcd_history, memory) = if fourth.0 >= POOL_BIT && fifth.0 < POOL_BIT {
            (Units(fourth.0 - POOL_BIT), Memory::Pool { free: third, lasting: fifth })
        } else {
            (fourth, Memory::Shares { execution: third, sessions: fifth })
        };
        Room { keys_allowed, lasting_max, etcd_history, memory, lacks_permit: false }
    }

    /// Whether anything has to be checked.
    #[inline]
    pub fn is_limited(self) -> bool {
        self != Room::default()
    }

    /// What the entry can use at most, in bytes; see [`Store::free_bytes`]. `None` if the room has shares.
    #[inline]
    pub fn free_bytes(self) -> Option<usize> {
        let Memory::Pool { free, .. } = self.memory else { return None };
        Some(to_usize(usable(free.bytes())))
    }

    /// The size that the keys can reach at most, in bytes; see [`Store::growth_bytes`].
    pub fn keys_max(self) -> u64 {
        self.lasting_max.bytes()
    }

    /// The limit for the values of a script, in bytes.
    pub fn script_memory_max(self) -> usize {
        limit(self.either(Shares::script, usable), SCRIPT_MEMORY_BYTES_MAX)
    }

    /// Whether a script or a library of this length can be compiled.
    pub fn can_compile(self, bytes: usize) -> bool {
        bytes as u64 * COMPILER_BYTES as u64 <= self.either(|shares| shares.execution, usable)
    }

    /// The limit for replies that accumulate, in bytes. Without shares, a single reply can be larger.
    #[inline]
    pub fn reply_bytes_max(self) -> usize {
        self.job_bytes_max(REPLY_BYTES_MAX)
    }

    /// The size of a reply above which its command must wait for a permit, in bytes.
    pub fn unpermitted_bytes_max(self) -> usize {
        if !self.lacks_permit {
            return usize::MAX;
        }
        let bytes = self.either(Shares::unpermitted, |free| free / UNPERMITTED_DIVISOR);
        lower_limits::for_large(limit(bytes, usize::MAX))
    }

    /// The limit for the memory in which a command sorts or combines values, in bytes.
    pub fn temporary_bytes_max(self) -> usize {
        to_usize(self.either(Shares::temporary, usable))
    }

    /// The limit for the results of a job, in bytes: `usual`, or less.
    #[inline]
    pub fn job_bytes_max(self, usual: usize) -> usize {
        limit(self.either(Shares::replies, |free| free / ACCUMULATED_DIVISOR), usual)
    }

    /// Lowers the limit for the history of the etcd API in a room from [`Room::from_pool`].
    #[must_use]
    pub fn with_history_up_to(mut self, bytes: usize) -> Room {
        if let Memory::Pool { .. } = self.memory {
            self.etcd_history = Units(self.etcd_history.0.min(Units::of(bytes as u64).0));
        }
        self
    }

    /// The limit for the history of the etcd API, in bytes.
    pub fn history_bytes_max(self) -> usize {
        let bytes = to_usize(self.etcd_history.bytes()).max(HISTORY_BYTES_MIN);
        match self.memory {
            Memory::Shares { .. } => bytes.min(ETCD_RECENT_HISTORY_BYTES_MAX),
            Memory::Pool { .. } => bytes,
        }
    }

    /// The upper bound of [`Store::once_bytes_max`], unless `once-bytes-max` is set.
    pub fn once_bytes_max(self) -> usize {
        self.share_or(Shares::tokens, ONCE_BYTES_MAX)
    }

    /// The upper bound of [`Store::blocked_bytes_max`].
    pub fn blocked_bytes_max(self) -> usize {
        self.share_or(Shares::blocked, BLOCKED_BYTES_MAX)
    }

    /// The upper bound of [`Store::scripts_bytes_max`].
    pub fn scripts_bytes_max(self) -> usize {
        self.share_or(Shares::texts, SCRIPTS_BYTES_MAX)
    }

    /// The upper bound of [`Store::functions_bytes_max`].
    pub fn functions_bytes_max(self) -> usize {
        self.share_or(Shares::texts, FUNCTIONS_BYTES_MAX)
    }

    /// The limit for the libraries that are ready for calls, in bytes.
    pub fn loaded_bytes_max(self) -> usize {
        limit(self.either(Shares::loaded, |free| free / LOADED_DIVISOR), LOADED_LIBRARIES_BYTES_MAX)
    }

    /// A size that follows from the shares, or from the free bytes.
    #[inline]
    fn either(self, of_shares: impl FnOnce(Shares) -> u64, of_free: impl FnOnce(u64) -> u64) -> u64 {
        match self.memory {
            Memory::Shares { execution, sessions } => {
                of_shares(Shares { execution: execution.bytes(), sessions: sessions.bytes() })
            }
            Memory::Pool { free, .. } => of_free(free.bytes()),
        }
    }

    /// The limit `usual`, unless a share lowers it.
    fn share_or(self, share: fn(Shares) -> u64, usual: usize) -> usize {
        limit(self.either(share, |_| u64::MAX), usual)
    }
}

/// How many of these free bytes an entry may count.
#[inline]
fn usable(free: u64) -> u64 {
    (free - free / MARGIN_DIVISOR).max(Room::FREE_BYTES_MIN)
}

/// A size as a limit of at most `usual` bytes.
#[inline]
fn limit(bytes: u64, usual: usize) -> usize {
    to_usize(bytes).clamp(LIMIT_BYTES_MIN, usual)
}

#[inline]
fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// What the changes in [`Store::attempt`] have used of the room.
#[derive(Clone, Copy, Default, Debug)]
pub struct RoomUsage {
    /// The size of all keys at the beginning, in counted bytes.
    pub(crate) keys_before: u64,
    /// The same in charged bytes.
    pub(crate) charged_before: u64,
    /// Whether all keys of a database were deleted or replaced, so that nothing can be undone.
    pub(crate) is_final: bool,
    /// The size of the messages for subscribers, in bytes. They count on nodes without subscribers, too.
    pub(crate) message_bytes: u64,
    /// Whether only the memory of the machine limits the keys.
    pub ignores_maxmemory: bool,
    /// Whether a command did not fit, so that all changes must be undone.
    pub is_exceeded: bool,
}

impl Store {
    /// The memory of the keys as cluster version 6 counts it, in bytes. That never changes.
    pub fn allocated_bytes(&self) -> u64 {
        self.databases().memory_in(Rule::AllocatedSizes.since()) as u64
    }

    /// The memory of the keys for a room, in bytes.
    pub fn charged_bytes(&self) -> u64 {
        match self.version().has(Rule::MemoryPool) {
            true => self.databases().memory_in(Rule::MemoryPool.since()) as u64,
            false => self.allocated_bytes(),
        }
    }

    /// The free memory that earlier entries and [`Store::attempt`] have left, in bytes. `None` if the room
    /// has shares.
    #[inline]
    pub fn free_bytes(&self) -> Option<usize> {
        let Memory::Pool { free, lasting } = self.room().memory else { return None };
        let keys_before = self.room_usage().map_or_else(|| self.charged_bytes(), |it| it.charged_before);
        // Deletions free nothing here, because a snapshot or the etcd history may still have the values.
        let grown = (keys_before + self.sessions_bytes() as u64).saturating_sub(lasting.bytes());
        let attempted = self.room_usage().map_or(0, |usage| self.attempted_bytes(usage));
        Some(to_usize(usable(free.bytes().saturating_sub(grown)).saturating_sub(attempted)))
    }

    /// The memory for the changes in [`Store::attempt`], their undo and their messages, in bytes.
    fn attempted_bytes(&self, usage: RoomUsage) -> u64 {
        let (counted, undo) = (self.databases().counted_bytes() as u64, self.databases().old_bytes());
        // The undo is in counted bytes, so the values that have moved there must leave the keys as such.
        let copies = undo.saturating_sub(usage.keys_before.saturating_sub(counted));
        let least = copies + self.charged_bytes().saturating_sub(usage.charged_before);
        // The counted size covers tables that grow, but is several times the memory of a compact value.
        let changes = (counted + undo).saturating_sub(usage.keys_before).clamp(least, least + least / 2);
        changes + usage.message_bytes
    }

    /// By how many bytes the keys may still grow on the tightest voter.
    pub fn growth_bytes(&self) -> u64 {
        match self.room().memory {
            Memory::Shares { .. } => self.keys_max().saturating_sub(self.databases().counted_bytes() as u64),
            Memory::Pool { .. } => self.keys_max().saturating_sub(self.charged_bytes()),
        }
    }

    /// By how many bytes search indexes may grow. Unlike a key, an index may not exceed `maxmemory`.
    pub(crate) fn index_growth_bytes(&self) -> usize {
        let allowed = self.room().keys_allowed.bytes().saturating_sub(self.charged_bytes());
        to_usize(self.growth_bytes().min(allowed)).min(self.free_bytes().unwrap_or(usize::MAX))
    }

    /// The size that the keys may reach beside the present sessions, in bytes.
    fn keys_max(&self) -> u64 {
        let bytes = self.room().keys_max();
        match self.room().memory {
            Memory::Shares { .. } => bytes,
            Memory::Pool { .. } => bytes.saturating_sub(self.sessions_bytes() as u64).max(UNIT_BYTES),
        }
    }

    /// Whether the keys, what undoes their changes, and `more` bytes fit into the memory of the machine.
    /// Above the limit, there is still room to delete and to replace keys.
    pub fn has_room_for(&self, more: usize) -> bool {
        if let Some(free) = self.free_bytes() {
            return more < free;
        }
        let (room, keys) = (self.room(), self.databases().counted_bytes() as u64);
        let usage = self.room_usage().unwrap_or(RoomUsage { keys_before: keys, ..RoomUsage::default() });
        let undo: u64 = self.databases().old_bytes();
        let needed = (keys + undo + usage.message_bytes).saturating_add(more as u64);
        needed <= usage.keys_before.max(room.keys_max()) + room.either(Shares::undo, usable)
    }

    /// Must be called after each command in [`Store::attempt`], with the size of its messages in bytes.
    pub fn count_command(&mut self, message_bytes: usize) {
        // Without this, the old entries would depend on which empty databases exist on this node.
        let is_final = self.databases_mut().drop_incomplete_old_entries();
        self.change_room_usage(|usage| {
            (usage.is_final, usage.message_bytes) = (is_final, usage.message_bytes + message_bytes as u64);
        });
    }

    /// Whether the changes in [`Store::attempt`] have raised the keys above their limit.
    pub fn has_grown_too_much(&self) -> bool {
        self.room_usage().is_some_and(|usage| {
            // Otherwise each such script could add one more value that remains.
            let kept = |before: u64| if usage.is_final { 0 } else { before };
            let (room, charged) = (self.room(), self.charged_bytes());
            let (keys, before) = match room.memory {
                Memory::Shares { .. } => (self.databases().counted_bytes() as u64, usage.keys_before),
                Memory::Pool { .. } => (charged, usage.charged_before),
            };
            keys > kept(before) && keys > lower_limits::for_room(self.keys_max())
                || !usage.ignores_maxmemory
                    && charged > room.keys_allowed.bytes().max(kept(usage.charged_before))
        })
    }

    /// The limit for the tokens and replies of `ONCE`, in bytes.
    pub fn once_bytes_max(&self) -> usize {
        let chosen = self.databases().settings().chosen_once_bytes_max();
        chosen.unwrap_or_else(|| self.session_limit(self.tokens().bytes(), 1, self.room().once_bytes_max()))
    }

    /// The limit for the queue of blocked clients, in bytes. It leaves as much memory as it has, for the
    /// writes that these clients wait for.
    pub fn blocked_bytes_max(&self) -> usize {
        let bound = self.room().blocked_bytes_max();
        let Memory::Pool { .. } = self.room().memory else { return bound };
        let growth = self.room().lasting_max.bytes().saturating_sub(self.lasting_bytes());
        limit(self.blocked().bytes() as u64 + growth.saturating_sub(self.blocked_memory() as u64), bound)
    }

    fn blocked_memory(&self) -> usize {
        let (awaited_keys, _) = self.blocked().awaited_keys().size_hint();
        self.blocked().bytes() + AWAITED_KEY_BYTES * awaited_keys
    }

    /// The limit for the channels and patterns of a node's subscribers, in bytes.
    pub fn subscribers_bytes_max(&self, node: u16) -> usize {
        let bytes = self.subscribers().of_node(node).map_or(0, |node| node.bytes);
        self.session_limit(bytes, 1, self.room().share_or(Shares::subscribers, SUBSCRIPTIONS_BYTES_MAX))
    }

    /// The limit for the texts of the stored scripts, in bytes.
    pub fn scripts_bytes_max(&self) -> usize {
        let (_, bytes) = self.scripts().usage();
        self.session_limit(bytes, BYTES_PER_TEXT_BYTE, self.room().scripts_bytes_max())
    }

    /// The limit for the texts of the libraries of functions, in bytes.
    pub fn functions_bytes_max(&self) -> usize {
        let (_, scripts) = self.scripts().usage();
        let bytes = self.scripts().bytes() - scripts;
        self.session_limit(bytes, BYTES_PER_TEXT_BYTE, self.room().functions_bytes_max())
    }

    /// The limit for a part of the sessions that has `bytes`, each of which needs `weight` bytes of memory.
    /// The part can take all growth that is left, up to `bound`, and never has to shrink.
    fn session_limit(&self, bytes: usize, weight: usize, bound: usize) -> usize {
        let Memory::Pool { .. } = self.room().memory else { return bound };
        let growth = self.room().lasting_max.bytes().saturating_sub(self.lasting_bytes());
        limit(bytes as u64 + growth / weight as u64, bound)
    }

    /// The limit for the leases of the etcd API: the setting, as far as the memory allows more than usual.
    pub fn etcd_leases_max(&self) -> usize {
        let possible = self.room().free_bytes().unwrap_or(usize::MAX) / FREE_BYTES_PER_LEASE;
        self.databases().settings().etcd_leases_max().min(possible.max(ETCD_LEASES_MAX))
    }

    /// Deletes the oldest revisions of the etcd API while its history is too large for the room.
    pub fn trim_etcd_history(&mut self) {
        let mut bytes_max = self.room().history_bytes_max();
        if self.etcd_history_bytes() <= bytes_max || self.room().etcd_history == Units(u32::MAX) {
            return;
        }
        if let Memory::Pool { lasting, .. } = self.room().memory {
            // Values that have moved from the keys into the history need no further memory.
            let moved = lasting.bytes().saturating_sub(self.lasting_bytes() + UNIT_BYTES);
            bytes_max = bytes_max.saturating_add(to_usize(moved));
        }
        if self.etcd_history_bytes() > bytes_max {
            self.databases_mut().change(Database::ETCD, |space| {
                space.etcd_mut().expect("it has a history").trim_history(bytes_max);
            });
        }
    }

    /// The size of the history of the etcd API, in bytes.
    pub fn etcd_history_bytes(&self) -> usize {
        self.databases().get(Database::ETCD).etcd().map_or(0, |etcd| etcd.history().bytes())
    }

    /// The memory of the tokens of `ONCE`, the blocked clients, the stored scripts and functions, and the
    /// numbers of subscribers, in bytes. It is equal on all nodes.
    pub fn sessions_bytes(&self) -> usize {
        self.tokens().bytes()
            + self.blocked_memory()
            + BYTES_PER_TEXT_BYTE * self.scripts().bytes()
            + self.subscribers().memory()
    }

    fn lasting_bytes(&self) -> u64 {
        self.charged_bytes() + self.sessions_bytes() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_says_whether_a_room_has_shares() {
        let pooled = [0, 1 << 30].map(|free| Room::from_pool(&Store::latest(), free, free / 2, 1 << 20));
        let shared = [0, 1 << 30, 3 << 50].map(|total| Room::new(Budget::new(total), 1 << 20, 1 << 21));
        for room in pooled.into_iter().chain(shared) {
            assert_eq!(Room::decode(room.encode()), room);
            assert_eq!(room.free_bytes().is_some(), pooled.contains(&room));
        }
    }

    #[test]
    fn a_large_machine_has_the_usual_limits() {
        let limits = |room: Room| {
            [
                room.script_memory_max(),
                room.reply_bytes_max(),
                room.history_bytes_max(),
                room.once_bytes_max(),
                room.blocked_bytes_max(),
                room.scripts_bytes_max(),
                room.functions_bytes_max(),
            ]
        };
        let [small, large] =
            [256 << 20, 3 << 30].map(|total| Room::new(Budget::new(total), 1 << 30, 2 << 30));
        assert_eq!(limits(large), limits(Room::default()));
        assert!(limits(small).into_iter().zip(limits(large)).all(|(small, large)| small < large));
        assert_eq!(Room::decode(small.encode()), small);
        assert!(large.is_limited() && !Room::new(Budget::default(), u64::MAX, u64::MAX).is_limited());
    }
}
