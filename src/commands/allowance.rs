//! How much memory the present command may use to build its reply or its value.
//!
//! Only commands whose size cannot be known in advance get an allowance, and only in a small
//! [`Room`](quorate_store::Room). Then no job executes them, so all nodes stop them at the same element.

use std::cell::Cell;

use crate::memory_limit::does_not_fit;
use crate::spec::Outcome;

thread_local! {
    static BYTES: Cell<usize> = const { Cell::new(usize::MAX) };
    static IS_EXCEEDED: Cell<bool> = const { Cell::new(false) };
}

/// Removes the allowance, also after a panic.
struct Reset;

impl Drop for Reset {
    fn drop(&mut self) {
        BYTES.set(usize::MAX);
    }
}

/// Calls the function of a command with an allowance, in bytes. If it is exceeded, the error is `OOM`.
pub(crate) fn within(bytes: Option<usize>, run: impl FnOnce() -> Outcome) -> Outcome {
    let Some(bytes) = bytes else { return run() };
    let _reset = Reset;
    BYTES.set(bytes);
    IS_EXCEEDED.set(false);
    run().map_err(|error| if IS_EXCEEDED.get() { does_not_fit() } else { error })
}

/// Whether this size exceeds `bytes_max` or the allowance. Then the command must fail without a change.
#[inline]
pub(crate) fn exceeds(bytes: usize, bytes_max: usize) -> bool {
    let is_exceeded = bytes > BYTES.get();
    if is_exceeded {
        IS_EXCEEDED.set(true);
    }
    is_exceeded || bytes > bytes_max
}
