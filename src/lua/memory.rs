//! Keeps a script within the free memory of its node.
//!
//! [`Limits::memory_bytes`](crate::Limits::memory_bytes) only limits the values in use. The free memory must
//! also hold garbage, buffers, the stack, and the old copy of a growing table. All of these are computed, so
//! a script stops at the same instruction on every node.
//!
//! # Known limitations
//!
//! * The variables of a loaded library, and their copies for a call, do not count.
//! * A coroutine that has not begun counts with five times its size.

use super::error::{Error, LimitError};
use super::machine::Machine;

/// Objects need their counted size divided by this in addition, for headers and the garbage collector.
const OVERHEAD_DIVISOR: usize = 8;

/// Garbage is collected at the earliest after the free memory divided by this.
const INTERVAL_DIVISOR: usize = 32;

/// The memory for a value in the stack, which doubles when it grows, and is copied for a collection.
const STACK_BYTES: usize = 48;

/// The memory for a running function, in a list that doubles when it grows.
pub(super) const FRAME_BYTES: usize = 96;

/// The memory that is free for a script, and what it needs beside its objects, in counted bytes.
#[derive(Debug, Default)]
pub(super) struct FreeMemory {
    /// `None` if there is no limit.
    total: Option<usize>,
    /// The positions of the objects that the last collection has removed.
    pub(super) vacant: usize,
    /// The buffers of library functions that are calling the script.
    pub(super) buffers: usize,
    /// The frames that are stored in coroutines.
    pub(super) frames: usize,
    /// Whether a request was refused. The script then fails, whatever it does afterwards.
    pub(super) is_exceeded: bool,
}

impl FreeMemory {
    pub(super) fn is_limited(&self) -> bool {
        self.total.is_some()
    }

    /// What remains beside objects of this size.
    #[inline]
    pub(super) fn left(&self, bytes: usize) -> usize {
        self.total.map_or(usize::MAX, |total| total.saturating_sub(bytes + self.beside_objects()))
    }

    #[inline]
    fn beside_objects(&self) -> usize {
        self.vacant + self.buffers + self.frames
    }

    /// By how much objects of this size may grow until the next collection. Garbage cannot be collected
    /// within a library function, so it must leave most of the remaining memory.
    pub(super) fn interval(&self, bytes: usize) -> usize {
        self.total.map_or(usize::MAX, |total| (self.left(bytes) / 3).max(total / INTERVAL_DIVISOR))
    }
}

impl Machine {
    /// Limits [`Machine::memory`] until the next script begins, in bytes. The host can change the limit while
    /// the script runs. It must be equal on all nodes.
    pub fn set_free_memory(&mut self, bytes: Option<usize>) {
        self.heap.free.total = bytes.map(|bytes| bytes - bytes / (OVERHEAD_DIVISOR + 1));
        self.heap.hasten_collection();
    }

    /// About the memory that the present script holds, in bytes. It is equal on all nodes.
    pub fn memory(&self) -> usize {
        let bytes = self.heap.bytes() + self.heap.free.beside_objects() + self.stack_bytes();
        bytes + bytes / OVERHEAD_DIVISOR
    }

    /// About the memory that [`Machine::begin`] would free, in bytes. It differs between nodes.
    pub fn retained_bytes(&self) -> usize {
        self.memory() + STACK_BYTES * self.stack.capacity()
    }

    /// Whether the present script has exceeded the free memory.
    pub fn is_out_of_memory(&self) -> bool {
        self.heap.free.is_exceeded
    }

    /// Checks that this many more bytes are free. It counts no steps.
    ///
    /// # Errors
    ///
    /// If they are not, or if an earlier request was refused.
    #[inline]
    pub fn check_free(&mut self, bytes: usize) -> Result<(), Error> {
        self.heap.free.is_exceeded |= self.heap.free.is_limited() && bytes >= self.free_bytes();
        if self.is_out_of_memory() { Err(Error::Limit(LimitError::Memory)) } else { Ok(()) }
    }

    /// Checks that there is memory for a buffer of this length, and for the string that is copied from it.
    #[inline]
    pub(super) fn check_buffer(&mut self, length: usize) -> Result<(), Error> {
        self.check_free(length.saturating_mul(2))
    }

    /// The free memory that the script has left, in counted bytes.
    #[inline]
    pub(super) fn free_bytes(&self) -> usize {
        self.heap.free.left(self.heap.bytes() + self.stack_bytes())
    }

    #[inline]
    fn stack_bytes(&self) -> usize {
        STACK_BYTES * self.stack.len() + FRAME_BYTES * self.frames.len()
    }
}
