//! Lower limits for simulated clusters, so that short replies and small values exceed them. On all other
//! threads, the limits in [`limits`](super::limits) apply.

use std::cell::Cell;

/// Sizes in bytes that the few short keys of a simulation can reach. `None` stands for the usual ones.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Sizes {
    /// See [`for_large`].
    pub large: Option<usize>,
    /// See [`for_capacity`].
    pub capacity: Option<u64>,
    /// See [`for_room`].
    pub room: Option<u64>,
}

thread_local! {
    static SIZES: Cell<Sizes> = const { Cell::new(Sizes { large: None, capacity: None, room: None }) };
    static REPLY_BYTES_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
    static EXPIRED_FIELDS_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
    static WORK_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
    static SCRIPT_STEPS_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Sets the limits on this thread: for the replies to a log entry, in bytes, and for [`for_work`]. `None`
/// stands for the usual one.
pub fn set(reply_bytes_max: Option<usize>, work_max: Option<usize>) {
    REPLY_BYTES_MAX.set(reply_bytes_max.unwrap_or(usize::MAX));
    WORK_MAX.set(work_max.unwrap_or(usize::MAX));
}

/// Whether the limit for replies is lower than usual.
pub fn are_active() -> bool {
    for_replies(usize::MAX) < usize::MAX
}

/// The limit for the replies to a log entry, in bytes: `usual`, or the lower limit of a simulation.
pub fn for_replies(usual: usize) -> usize {
    usual.min(REPLY_BYTES_MAX.get())
}

/// The limit for a value, in bytes: `usual`, but at most half of a lowered limit for replies, because a value
/// must fit into a reply.
pub fn for_values(usual: usize) -> usize {
    usual.min(for_replies(usize::MAX) / 2)
}

/// The steps of a command, or the elements of a reply, above which another thread does the work: `usual`, or
/// the lower limit of a simulation.
pub fn for_work(usual: usize) -> usize {
    usual.min(WORK_MAX.get())
}

/// Sets the limit for the steps of a script on this thread. `None` stands for the usual one.
pub fn set_script_steps(steps_max: Option<usize>) {
    SCRIPT_STEPS_MAX.set(steps_max.unwrap_or(usize::MAX));
}

/// The limit for the steps of a script: `usual`, or the lower limit of a simulation.
pub fn for_script_steps(usual: usize) -> usize {
    usual.min(SCRIPT_STEPS_MAX.get())
}

/// Sets how many expired fields a log entry deletes on this thread. `None` stands for the usual number.
pub fn set_expired_fields(count_max: Option<usize>) {
    EXPIRED_FIELDS_MAX.set(count_max.unwrap_or(usize::MAX));
}

/// How many expired fields a log entry deletes: `usual`, or the lower limit of a simulation.
pub fn for_expired_fields(usual: usize) -> usize {
    usual.min(EXPIRED_FIELDS_MAX.get())
}

/// Sets these sizes on this thread.
pub fn set_sizes(sizes: Sizes) {
    SIZES.set(sizes);
}

/// The size from which a value, an entry or a reply is shared, divided or needs a permit, in bytes: `usual`,
/// or the lower limit of a simulation.
#[inline]
pub fn for_large(usual: usize) -> usize {
    SIZES.get().large.map_or(usual, |bytes| bytes.min(usual))
}

/// How many bytes of keys the smallest voter can hold: `usual`, or the lower limit of a simulation.
pub fn for_capacity(usual: u64) -> u64 {
    SIZES.get().capacity.map_or(usual, |bytes| bytes.min(usual))
}

/// Up to how many bytes a script or a transaction may raise the keys: `usual`, or the lower limit of a
/// simulation.
pub fn for_room(usual: u64) -> u64 {
    SIZES.get().room.map_or(usual, |bytes| bytes.min(usual))
}
