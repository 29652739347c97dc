//! Lower limits for simulated clusters, so that short replies and small values exceed them. On all other
//! threads, the limits in [`limits`](super::limits) apply.

use std::cell::Cell;

thread_local! {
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
