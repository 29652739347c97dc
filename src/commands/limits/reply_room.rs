//! The limit for the reply to a read that only this node executes.
//!
//! The replies to a log entry have the same limit on all nodes. For other reads, it follows from the memory
//! that the node of the client has left, so it can be lower or higher. A command stops collecting elements
//! when it reaches the limit. The limit belongs to the thread, like the counters of `keyspace::searches`.

use std::cell::Cell;

use quorate_base::limits::{READ_REPLY_BYTES, REPLY_BYTES_MAX};
use quorate_store::Value;
use quorate_wire::resp::Protocol;
use quorate_wire::resp::errors::ErrorKind;

use crate::error::CommandError;

thread_local! {
    static BYTES_MAX: Cell<usize> = const { Cell::new(REPLY_BYTES_MAX) };
    static PROTOCOL: Cell<Option<Protocol>> = const { Cell::new(None) };
}

/// The protocol in which the present command may encode its reply; see `encoded_replies`.
pub(crate) fn protocol() -> Option<Protocol> {
    PROTOCOL.get()
}

#[inline]
pub(crate) fn set_protocol(protocol: Option<Protocol>) {
    PROTOCOL.set(protocol);
}

/// The limit for the reply to the present command, in bytes.
pub(crate) fn bytes_max() -> usize {
    BYTES_MAX.get()
}

/// Like [`check_attempt`], and takes the memory for the copy of a long string.
pub(crate) fn check_string(length: usize) -> Result<(), CommandError> {
    if length > READ_REPLY_BYTES {
        crate::limits::allowance::take(length)?;
    }
    check_attempt(length)
}

/// Fails if a string is too long for a read that will be repeated with more room. That saves copying it. The
/// last attempt returns a string of any length, because its reply needs no second copy.
pub(crate) fn check_attempt(length: usize) -> Result<(), CommandError> {
    let limit = bytes_max();
    if length > limit && limit < READ_REPLY_BYTES { Err(CommandError::reply_too_long()) } else { Ok(()) }
}

/// Restores the limit for log entries, also after a panic.
struct Restore;

impl Drop for Restore {
    fn drop(&mut self) {
        BYTES_MAX.set(REPLY_BYTES_MAX);
    }
}

/// Executes a read with this limit. Returns an error only if the reply exceeds it.
pub(crate) fn within(bytes_max: usize, read: impl FnOnce() -> Value) -> Result<Value, CommandError> {
    let _restore = Restore;
    BYTES_MAX.set(bytes_max);
    match read() {
        Value::Error(error) if ErrorKind::ReplyTooLong.matches(&*error) => Err(exceeded(bytes_max)),
        reply => Ok(reply),
    }
}

/// The error for a reply above this limit.
#[cold]
pub(crate) fn exceeded(bytes_max: usize) -> CommandError {
    if bytes_max >= REPLY_BYTES_MAX {
        return CommandError::reply_too_long();
    }
    let error = format!(
        "OOM nothing was done: this node has memory for a reply of {bytes_max} bytes; request fewer elements"
    );
    CommandError(error.into())
}

#[cfg(test)]
mod tests {
    use quorate_base::contain::contain;

    use super::*;

    #[test]
    fn a_panic_in_a_read_does_not_change_the_limit_for_log_entries() {
        assert!(contain(|| within(100, || panic!("a broken command"))).is_err());
        assert_eq!(bytes_max(), REPLY_BYTES_MAX);
    }
}
