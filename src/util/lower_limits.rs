//! Lower limits for simulated clusters, so that short replies and small values exceed them. Without the
//! feature `developer`, and outside of unit tests, the limits in [`limits`](super::limits) apply.

#[cfg(any(test, feature = "developer"))]
use std::cell::Cell;

#[cfg(any(test, feature = "developer"))]
thread_local! {
    static REPLY_BYTES_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
    static WORK_MAX: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Sets the limits on this thread: for the replies to a log entry, in bytes, and for [`for_work`]. `None`
/// stands for the usual one.
#[cfg(any(test, feature = "developer"))]
pub fn set(reply_bytes_max: Option<usize>, work_max: Option<usize>) {
    REPLY_BYTES_MAX.set(reply_bytes_max.unwrap_or(usize::MAX));
    WORK_MAX.set(work_max.unwrap_or(usize::MAX));
}

/// Does nothing: without the feature `developer`, the limits cannot be lowered.
#[cfg(not(any(test, feature = "developer")))]
pub fn set(_: Option<usize>, _: Option<usize>) {}

/// Whether the limit for replies is lower than usual.
pub fn are_active() -> bool {
    for_replies(usize::MAX) < usize::MAX
}

/// The limit for the replies to a log entry, in bytes: `usual`, or the lower limit of a simulation.
#[inline]
pub fn for_replies(usual: usize) -> usize {
    #[cfg(any(test, feature = "developer"))]
    let usual = usual.min(REPLY_BYTES_MAX.get());
    usual
}

/// The limit for a value, in bytes: `usual`, but at most half of a lowered limit for replies, because a value
/// must fit into a reply.
#[inline]
pub fn for_values(usual: usize) -> usize {
    usual.min(for_replies(usize::MAX) / 2)
}

/// The steps of a command, or the elements of a reply, above which another thread does the work: `usual`, or
/// the lower limit of a simulation.
#[inline]
pub fn for_work(usual: usize) -> usize {
    #[cfg(any(test, feature = "developer"))]
    let usual = usual.min(WORK_MAX.get());
    usual
}
