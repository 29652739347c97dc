//! Keeps memory free for the entries that are not executed yet.

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_commands::{CommandError, Commands, Invocation, Update, copied_bytes, large, read_within};
use quorate_raft::{Index, Payload};
use quorate_store::{EntryRef, Room, Value};

use crate::Replica;

/// The entries of a turn can copy this many bytes, even if no memory is free.
const COPIED_BYTES_MIN: usize = 1 << 20;

/// The memory for copies of the collections that a snapshot or a large read still needs. An entry whose
/// copies do not fit waits until it can change them in place.
#[derive(Clone, Copy, Debug)]
pub(super) struct Copies {
    /// What is left for this turn, in bytes.
    left: usize,
    /// What the next entry needs, if that was too much, in bytes.
    needed: usize,
    is_waiting: bool,
}

impl Default for Copies {
    fn default() -> Copies {
        Copies { left: usize::MAX, needed: 0, is_waiting: false }
    }
}

impl Copies {
    /// Prepares the next turn, in which this many bytes are free.
    pub(super) fn renew(&mut self, free: usize, is_shared: bool) {
        self.left = (free - free / 4).max(COPIED_BYTES_MIN);
        self.is_waiting = is_shared && self.needed > self.left;
        self.needed = if self.is_waiting { self.needed } else { 0 };
    }

    fn take(&mut self, bytes: usize) -> bool {
        match self.left.checked_sub(bytes) {
            Some(left) => {
                self.left = left;
                self.needed = 0;
            }
            None => self.needed = bytes,
        }
        self.needed == 0
    }
}

impl Replica {
    /// The most that an entry in the log, or the next one, may use when it is executed, in bytes. `None` if
    /// that is no more than all entries get, however little is free.
    pub fn promised_bytes(&self) -> Option<usize> {
        self.promised_in_log().max(self.promised_by(self.store.room()))
    }

    /// Like [`Replica::promised_bytes`], without the next entry.
    pub(super) fn promised_in_log(&self) -> Option<usize> {
        let of_entry = |index| match &self.raft.entry(Index(index))?.payload {
            Payload::Command(bytes) => self.promised_by(Update::decode(bytes).ok()?.commands.room()),
            _ => None,
        };
        let status = self.raft.status();
        (status.applied.next().0..=status.last.index.0).filter_map(of_entry).max()
    }

    fn promised_by(&self, room: Room) -> Option<usize> {
        let spare = self.resources.own?.spare;
        room.free_bytes().filter(|bytes| *bytes > spare / 4 && *bytes as u64 > Room::FREE_BYTES_MIN)
    }

    /// Whether the next entry waits for the end of a snapshot or of a large read, because its copies do not
    /// fit.
    pub fn lacks_memory_for_copies(&self) -> bool {
        self.resources.copies.is_waiting
    }

    /// Whether work that will end has old values. A replica that does not serve continues neither.
    #[inline]
    pub(crate) fn shares_values(&self) -> bool {
        (self.store.is_taking_snapshot() || self.large.has_read()) && self.is_serving()
    }

    /// Whether a snapshot needs the memory that the keys leave for a copy of the longest string.
    #[inline]
    fn lacks_second_copy(&self) -> bool {
        self.store.is_taking_snapshot()
            && self.is_serving()
            && self.fits_only_once(self.store.databases().longest_string())
    }

    fn fits_only_once(&self, bytes: usize) -> bool {
        bytes > COPIED_BYTES_MIN && self.resources.own.is_some_and(|own| bytes > own.spare / 2)
    }

    fn names_long_string(&self, invocation: &Invocation<'_>) -> bool {
        let mut is_long = false;
        large::visit_keys(invocation, &mut |database, key| {
            let string = self.store.databases().get(database).peek(&key).and_then(EntryRef::string);
            is_long |= string.is_some_and(|bytes| self.fits_only_once(bytes.len()));
        });
        is_long
    }

    /// Like [`read_within`], but returns no string that fits only when the snapshot has ended.
    #[inline]
    pub(crate) fn read_beside_snapshot(
        &self,
        invocation: &mut Invocation<'_>,
        bytes_max: usize,
    ) -> Result<Value, CommandError> {
        // From this limit on, a string of any length would be returned.
        let is_lowered =
            bytes_max >= READ_REPLY_BYTES && self.lacks_second_copy() && self.names_long_string(invocation);
        read_within(&self.store, invocation, if is_lowered { READ_REPLY_BYTES - 1 } else { bytes_max })
    }

    /// Takes the memory for what these commands copy. Returns `false` if they must wait.
    pub(crate) fn take_copies(&mut self, commands: Commands<'_>) -> bool {
        if self.lacks_second_copy() && commands.into_iter().any(|it| self.names_long_string(&it)) {
            return self.resources.copies.take(usize::MAX);
        }
        !self.shares_values()
            || self.store.databases().memory() <= self.resources.copies.left
            || self.resources.copies.take(copied_bytes(&self.store, commands))
    }
}
