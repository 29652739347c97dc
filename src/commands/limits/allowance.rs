//! How much memory the present command may use to build its reply or its value.
//!
//! A command counts its memory while it runs, and stops when that exceeds its allowance. The counts depend
//! only on the arguments and the contents of the keys. So a command fits exactly if its peak fits, on every
//! node and thread. They decide results, and a change needs a new rule.

use std::cell::Cell;

use crate::error::CommandError;
use crate::limits::memory_limit::does_not_fit;
use crate::spec::Outcome;

/// A reply exists twice while it is encoded, converted for a script, or stored as a value. Unlike the number
/// of the pool, this one decides results.
pub(crate) const REPLY_COPIES: usize = 2;

/// A limit for a command, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Allowance {
    /// For the size of its reply or its payload, in a room with shares.
    Size(usize),
    /// For all its memory.
    Memory(usize),
}

thread_local! {
    static ALLOWANCE: Cell<Option<Allowance>> = const { Cell::new(None) };
    /// The bytes that the command has taken and not released.
    static TAKEN: Cell<usize> = const { Cell::new(0) };
    /// The most bytes that it has requested, up to the first request that was refused.
    static PEAK: Cell<usize> = const { Cell::new(0) };
    /// See [`held`].
    static HELD: Cell<usize> = const { Cell::new(0) };
}

/// Removes the allowance, also after a panic.
struct Reset;

impl Drop for Reset {
    fn drop(&mut self) {
        ALLOWANCE.set(None);
    }
}

/// Memory that a script or a transaction holds while its command runs. It counts until this is dropped.
#[must_use]
pub(crate) struct Held(usize);

impl Held {
    pub(crate) fn new(bytes: usize) -> Held {
        HELD.set(HELD.get() + bytes);
        Held(bytes)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        HELD.set(HELD.get() - self.0);
    }
}

/// The memory that is [`Held`] around the present command, in bytes.
pub(crate) fn held() -> usize {
    HELD.get()
}

/// Calls the function of a command with an allowance. If it is exceeded, the error is `OOM`.
pub(crate) fn within(allowance: Option<Allowance>, run: impl FnOnce() -> Outcome) -> Outcome {
    let Some(allowance) = allowance else { return run() };
    let _reset = Reset;
    ALLOWANCE.set(Some(allowance));
    TAKEN.set(0);
    PEAK.set(0);
    match (allowance, run()) {
        (Allowance::Size(bytes), Err(_)) | (Allowance::Memory(bytes), _) if peak() > bytes => {
            Err(does_not_fit())
        }
        (_, outcome) => outcome,
    }
}

/// The most bytes that the last command with an allowance has requested.
pub(crate) fn peak() -> usize {
    PEAK.get()
}

/// Whether a reply or a payload of this size exceeds `bytes_max` or the allowance. Then the command must fail
/// without a change.
#[inline]
pub(crate) fn exceeds(bytes: usize, bytes_max: usize) -> bool {
    let fits = match ALLOWANCE.get() {
        None => true,
        Some(Allowance::Size(allowed)) => request(bytes, allowed),
        Some(Allowance::Memory(allowed)) => {
            let reply = bytes.min(bytes_max).saturating_mul(REPLY_COPIES);
            request(TAKEN.get().saturating_add(reply), allowed)
        }
    };
    !fits || bytes > bytes_max
}

/// Counts memory that the command is about to allocate. After an error, all further calls fail, and the
/// command must end without a change.
#[inline]
pub(crate) fn take(bytes: usize) -> Result<(), CommandError> {
    let Some(Allowance::Memory(allowed)) = ALLOWANCE.get() else { return Ok(()) };
    TAKEN.set(TAKEN.get().saturating_add(bytes));
    if request(TAKEN.get(), allowed) && peak() <= allowed { Ok(()) } else { Err(does_not_fit()) }
}

/// How many bytes [`take`] would still accept.
pub(crate) fn left() -> usize {
    let Some(Allowance::Memory(allowed)) = ALLOWANCE.get() else { return usize::MAX };
    allowed.saturating_sub(TAKEN.get())
}

/// Fails if a call of [`take`] has failed.
pub(crate) fn check() -> Result<(), CommandError> {
    take(0)
}

/// Counts memory that the command has taken and freed.
pub(crate) fn release(bytes: usize) {
    TAKEN.set(TAKEN.get().saturating_sub(bytes));
}

/// Records the peak. Returns whether `bytes` are allowed.
#[inline]
fn request(bytes: usize, allowed: usize) -> bool {
    if peak() <= allowed {
        PEAK.set(peak().max(bytes));
    }
    bytes <= allowed
}
