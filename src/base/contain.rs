//! Lets a node survive a panic in a command. Every other panic ends the process.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// The longest message of a panic that is kept, in characters.
const MESSAGE_CHARACTERS_MAX: usize = 200;

/// Calls `work`. What it has changed before a panic stays changed, so the caller must not use that any more.
///
/// # Errors
///
/// The message of the panic, in one line.
#[inline]
pub fn contain<R>(work: impl FnOnce() -> R) -> Result<R, String> {
    let was_contained = IS_CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(was_contained);
    result.map_err(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no reason given");
        text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(MESSAGE_CHARACTERS_MAX).collect()
    })
}

/// Whether [`contain`] would catch a panic on this thread now. Then a panic hook must not end the process.
pub fn is_contained() -> bool {
    IS_CONTAINED.get()
}
