//! How much memory a log entry may use.
//!
//! Nodes differ in their memory, but must get the same result. So the leader writes a [`Room`] into each
//! entry that can need much more than its own size. It is no part of the replicated state: the next entry has
//! another one, which follows the present members and their data. Reads and jobs have the room that their
//! node would give an entry.
//!
//! Keys count with [`Databases::counted_bytes`](crate::Databases::counted_bytes), which is equal on all nodes
//! and in all releases. For `maxmemory`, they count with [`Store::allocated_bytes`], which is equal, too, and
//! closer to `used_memory`. How a share is divided decides results, so a change needs a new rule.

use quorate_base::budget::{Budget, Consumer};
use quorate_base::limits::{
    BLOCKED_BYTES_MAX, COMPILER_BYTES, ETCD_RECENT_HISTORY_BYTES_MAX, FUNCTIONS_BYTES_MAX,
    LOADED_LIBRARIES_BYTES_MAX, ONCE_BYTES_MAX, REPLY_BYTES_MAX, SCRIPT_MEMORY_BYTES_MAX, SCRIPTS_BYTES_MAX,
    SUBSCRIPTIONS_BYTES_MAX,
};
use quorate_base::lower_limits;

use crate::{Database, Rule, Store};

/// The sizes in a room are multiples of this, in bytes.
const UNIT_BYTES: u64 = 64 << 10;

/// No limit that follows from a share is lower, in bytes.
const LIMIT_BYTES_MIN: usize = 1 << 20;

/// The history has room for the change of the longest etcd request, with its old and its new value.
const HISTORY_BYTES_MIN: usize = 4 << 20;

/// The temporary memory of a command must leave half of the spare memory, or this many bytes if that is less.
const BESIDE_TEMPORARY_BYTES: u64 = 512 << 20;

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

    /// This size divided by `divisor`, as a limit of at most `usual` bytes.
    fn limit(self, divisor: u64, usual: usize) -> usize {
        usize::try_from(self.bytes() / divisor).map_or(usual, |bytes| bytes.clamp(LIMIT_BYTES_MIN, usual))
    }
}

/// The memory for a log entry. The default lowers no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    /// Up to which size a script or a transaction may raise all keys. It follows from `maxmemory`.
    keys_allowed: Units,
    /// The size of all keys that the smallest voter survives.
    keys_max: Units,
    execution: Units,
    etcd_history: Units,
    sessions: Units,
    /// Whether the node of the client has yet to reserve memory for a large reply. Needs
    /// [`Rule::WholeTransactions`], and is no part of [`Room::encode`].
    pub lacks_permit: bool,
}

impl Default for Room {
    #[inline]
    fn default() -> Room {
        let most = Units(u32::MAX);
        Room {
            keys_allowed: most,
            keys_max: most,
            execution: most,
            etcd_history: most,
            sessions: most,
            lacks_permit: false,
        }
    }
}

impl Room {
    /// The size of the encoding.
    pub const ENCODED_BYTES: usize = 20;

    /// The room with the shares of a budget. `keys_allowed` follows from `maxmemory`, and `keys_max` from the
    /// memory of the machine; the first is in allocated bytes, and the second in counted ones.
    pub fn new(budget: Budget, keys_allowed: u64, keys_max: u64) -> Room {
        let share = |consumer| if budget.total() == 0 { u64::MAX } else { budget.share(consumer) as u64 };
        Room {
            keys_allowed: Units::of(keys_allowed),
            keys_max: Units::of(keys_max),
            execution: Units::of(share(Consumer::Execution)),
            etcd_history: Units::of(share(Consumer::EtcdHistory)),
            sessions: Units::of(share(Consumer::Sessions)),
            lacks_permit: false,
        }
    }

    /// The room from [`Rule::MemoryPool`] on. The entry may use `free` bytes while it is executed, of which
    /// `growth` may remain in `store`. `keys_allowed` follows from `maxmemory`, in allocated bytes.
    pub fn from_pool(store: &Store, free: usize, growth: usize, keys_allowed: u64) -> Room {
        Room {
            keys_allowed: Units::of(keys_allowed),
            keys_max: Units::of((store.databases().counted_bytes() + growth.min(free / 2)) as u64),
            execution: Units::of(free as u64 / 4),
            etcd_history: Units::of(free as u64 / 16),
            sessions: Units::of(free as u64 / 16),
            lacks_permit: false,
        }
    }

    /// Its five sizes in little-endian order.
    pub fn encode(self) -> [u8; Room::ENCODED_BYTES] {
        let sizes = [self.keys_allowed, self.keys_max, self.execution, self.etcd_history, self.sessions];
        sizes.map(|size| size.0.to_le_bytes()).as_flattened().try_into().expect("five numbers")
    }

    /// The reverse of [`Room::encode`].
    pub fn decode(bytes: [u8; Room::ENCODED_BYTES]) -> Room {
        let [keys_allowed, keys_max, execution, etcd_history, sessions] =
            std::array::from_fn(|at| Units(u32::from_le_bytes(bytes.as_chunks().0[at])));
        Room { keys_allowed, keys_max, execution, etcd_history, sessions, lacks_permit: false }
    }

    /// Whether anything has to be checked.
    #[inline]
    pub fn is_limited(self) -> bool {
        self != Room::default()
    }

    /// The size of all keys that the smallest voter survives, in counted bytes.
    pub fn keys_max(self) -> u64 {
        self.keys_max.bytes()
    }

    /// The limit for the values of a script, in bytes.
    pub fn script_memory_max(self) -> usize {
        self.execution.limit(2, SCRIPT_MEMORY_BYTES_MAX)
    }

    /// Whether a script or a library of this length can be compiled.
    pub fn can_compile(self, bytes: usize) -> bool {
        bytes as u64 * COMPILER_BYTES as u64 <= self.execution.bytes()
    }

    /// The limit for the replies to a log entry, in bytes.
    pub fn reply_bytes_max(self) -> usize {
        self.execution.limit(2, REPLY_BYTES_MAX)
    }

    /// The size of a reply above which its command must wait for a permit, in bytes.
    pub fn unpermitted_bytes_max(self) -> usize {
        if self.lacks_permit {
            lower_limits::for_large(self.execution.limit(16, usize::MAX))
        } else {
            usize::MAX
        }
    }

    /// The limit for the memory in which a command sorts or combines values, in bytes.
    pub fn temporary_bytes_max(self) -> usize {
        // The share for the execution is a quarter of the spare memory.
        let spare = 4 * self.execution.bytes();
        usize::try_from(spare - BESIDE_TEMPORARY_BYTES.min(spare / 2)).unwrap_or(usize::MAX)
    }

    /// The limit for the results of a job, in bytes: `usual`, or less.
    pub fn job_bytes_max(self, usual: usize) -> usize {
        self.execution.limit(2, usual)
    }

    /// The limit for the history of the etcd API, in bytes.
    pub fn history_bytes_max(self) -> usize {
        self.etcd_history.limit(1, ETCD_RECENT_HISTORY_BYTES_MAX).max(HISTORY_BYTES_MIN)
    }

    /// The default of the setting `once-bytes-max`.
    pub fn once_bytes_max(self) -> usize {
        self.sessions.limit(2, ONCE_BYTES_MAX)
    }

    /// The limit for the queue of blocked clients, in bytes.
    pub fn blocked_bytes_max(self) -> usize {
        self.sessions.limit(4, BLOCKED_BYTES_MAX)
    }

    /// The limit for the channels and patterns of one node's subscribers, in bytes. The smallest voter
    /// accepts fewer from its own clients: its share for them is as large as that for sessions.
    pub fn subscribers_bytes_max(self) -> usize {
        self.sessions.limit(2, SUBSCRIPTIONS_BYTES_MAX)
    }

    /// The limit for the texts of the stored scripts, in bytes. Their compiled code is larger.
    pub fn scripts_bytes_max(self) -> usize {
        self.sessions.limit(8, SCRIPTS_BYTES_MAX)
    }

    /// The same for the libraries of functions.
    pub fn functions_bytes_max(self) -> usize {
        self.sessions.limit(8, FUNCTIONS_BYTES_MAX)
    }

    /// The limit for the libraries that are ready for calls, in bytes.
    pub fn loaded_bytes_max(self) -> usize {
        self.sessions.limit(2, LOADED_LIBRARIES_BYTES_MAX)
    }
}

/// What the changes in [`Store::attempt`] have used of the room.
#[derive(Clone, Copy, Default, Debug)]
pub struct RoomUsage {
    /// The size of all keys at the beginning, in counted bytes.
    pub(super) keys_before: u64,
    /// The same in allocated bytes.
    pub(super) allocated_before: u64,
    /// Whether all keys of a database were deleted or replaced, so that nothing can be undone.
    pub(super) is_final: bool,
    /// The size of the messages for subscribers, in bytes. They count on nodes without subscribers, too.
    pub(super) message_bytes: u64,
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

    /// Whether the keys, what undoes their changes, and `more` bytes fit into the memory of the machine.
    /// Above the limit, there is still room to delete and to replace keys.
    pub fn has_room_for(&self, more: usize) -> bool {
        let (room, keys) = (self.room(), self.databases().counted_bytes() as u64);
        let usage = self.room_usage().unwrap_or(RoomUsage { keys_before: keys, ..RoomUsage::default() });
        let undo: u64 = self.databases().old_bytes();
        let needed = (keys + undo + usage.message_bytes).saturating_add(more as u64);
        needed <= usage.keys_before.max(room.keys_max()) + room.execution.bytes() / 4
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
            let (room, counted) = (self.room(), self.databases().counted_bytes() as u64);
            counted > lower_limits::for_room(room.keys_max()).max(kept(usage.keys_before))
                || !usage.ignores_maxmemory
                    && self.allocated_bytes() > room.keys_allowed.bytes().max(kept(usage.allocated_before))
        })
    }

    /// The limit for the tokens and replies of `ONCE`, in bytes.
    pub fn once_bytes_max(&self) -> usize {
        self.databases().settings().chosen_once_bytes_max().unwrap_or(self.room().once_bytes_max())
    }

    /// Deletes the oldest revisions of the etcd API while its history is too large for the room.
    pub fn trim_etcd_history(&mut self) {
        let bytes_max = self.room().history_bytes_max();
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

    /// The size of the tokens of `ONCE`, the blocked clients, and the stored scripts and functions, in bytes.
    pub fn sessions_bytes(&self) -> usize {
        self.tokens().bytes() + self.blocked().bytes() + self.scripts().bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
