//! Compares the room of a log entry with the memory of this node.
//!
//! A room follows from what the voters had free when the entry was written. A node that executes it later,
//! because it catches up or replays its log, can have gaps or old values that they did not have.
//!
//! What a script has freed stays resident for a while, and may be too scattered for a large value. So a long
//! execution ends the turn, and the node measures before it continues.

use quorate_base::pool::{Account, Pool, UNLIMITED, to_usize};
use quorate_base::time::{Instant, Span};
use quorate_raft::Index;
use quorate_store::{Room, Store};

use crate::{Pressure, Replica};

/// After a grant, the keys can grow by this many bytes. Otherwise each further entry would need a turn.
const GRANTED_GROWTH_BYTES: usize = 1 << 20;

/// An execution is assumed to fill memory no faster than this.
const BYTES_PER_MICROSECOND: usize = 1_000;

/// A shorter execution is not worth a measurement.
const LONG_EXECUTION_MIN: Span = Span::milliseconds(2);

/// The memory that entries can use before the node must measure again, in bytes. The default has no limit.
#[derive(Clone, Copy, Debug)]
pub struct Headroom {
    free: usize,
    spare: usize,
    /// The size of the keys for which both hold.
    keys: usize,
}

impl Default for Headroom {
    fn default() -> Headroom {
        Headroom { free: UNLIMITED, spare: UNLIMITED, keys: 0 }
    }
}

impl Headroom {
    /// `measured_free`: what was free at the last measurement. Later deletions may have left only gaps.
    pub fn new(pool: &Pool, measured_free: usize) -> Headroom {
        let of_reserve = (pool.reserve() / 2).max(to_usize(Room::FREE_BYTES_MIN));
        let free = pool.free().min(measured_free) + of_reserve;
        Headroom { free, spare: pool.spare(), keys: pool.held(Account::Keys) }
    }

    /// Whether the next entry can use this many bytes.
    pub fn covers(self, bytes: usize) -> bool {
        bytes <= self.free
    }

    /// Lets entries use this many bytes, because waiting would free no more.
    pub fn grant(&mut self, bytes: usize) {
        self.free = self.free.max(bytes + GRANTED_GROWTH_BYTES);
    }

    /// What an entry with this room may use, if that is not covered. The store stays as it is.
    pub fn uncovered_bytes(self, store: &mut Store, room: Room) -> Option<usize> {
        let most = room.free_bytes()?;
        let keys = store.databases().memory();
        let grown = keys.saturating_sub(self.keys);
        if self.covers(most + grown) {
            return None;
        }
        let own_room = store.replace_room(room);
        let promised = store.free_bytes();
        store.replace_room(own_room);
        // A learner can be smaller than the voters. It only needs what it would promise itself.
        let spare = (self.spare + self.keys).saturating_sub(keys);
        Some(promised?.min(spare - spare / 8)).filter(|bytes| !self.covers(bytes + grown))
    }
}

/// Holds back an entry whose room is not covered, until the node has measured its memory.
#[derive(Default, Debug)]
pub(super) struct RoomCheck {
    headroom: Headroom,
    /// The entry that waits, and how many bytes it may use.
    waiting: Option<(Index, usize)>,
    /// The last entry that has passed. Its job may use the room by now.
    passed: Option<Index>,
    /// When this turn has begun to execute commands, by the clock for entries.
    began: Option<Instant>,
}

impl Replica {
    /// Called before a turn executes commands. Returns the time by the clock for entries.
    pub(crate) fn begin_execution(&mut self) -> Instant {
        *self.resources.room_check.began.insert(self.entry_time.now())
    }

    /// Whether the commands of this turn may have filled the eighth of the free memory that a room leaves.
    #[doc(hidden)]
    pub fn needs_measurement(&self) -> bool {
        let RoomCheck { headroom, began, .. } = self.resources.room_check;
        let time_max = Span((headroom.free / 8 / BYTES_PER_MICROSECOND) as u64).max(LONG_EXECUTION_MIN);
        began.is_some_and(|began| self.entry_time.now() - began > time_max)
    }

    /// What the next entry may use, if it waits because of that, in bytes.
    pub fn awaited_bytes(&self) -> Option<usize> {
        self.resources.room_check.waiting.map(|(_, bytes)| bytes)
    }

    /// Sets the memory for the entries of the next turn. One that waits passes, unless the execution pauses.
    pub fn set_headroom(&mut self, headroom: Headroom, pressure: Pressure) {
        let check = &mut self.resources.room_check;
        check.headroom = headroom;
        check.began = None;
        if let Some((index, bytes)) = check.waiting.take_if(|_| pressure < Pressure::PausesExecution) {
            check.headroom.grant(bytes);
            check.passed = Some(index);
            self.next_work_at = Some(Instant(0));
        }
    }

    /// Returns `false` if the entry must wait for [`Replica::set_headroom`].
    #[inline]
    pub(crate) fn take_room(&mut self, index: Index, room: Room) -> bool {
        let check = &mut self.resources.room_check;
        if room.free_bytes().is_none() || check.passed == Some(index) {
            return true;
        }
        check.waiting = check.headroom.uncovered_bytes(&mut self.store, room).map(|bytes| (index, bytes));
        check.passed = check.waiting.is_none().then_some(index);
        check.waiting.is_none()
    }
}
