//! The ids of entries as clients write them.

use quorate_store::Value;
use quorate_store::stream::StreamId;

use crate::error::CommandError;

/// Parses an id such as `5-1`: milliseconds and a sequence number. If the word has only the milliseconds, the
/// sequence number is `number`.
///
/// # Errors
///
/// If it is not an id. `-` and `+` are ids only for ranges: see [`to_range_id`].
pub(super) fn to_id(word: &[u8], number: u64) -> Result<StreamId, CommandError> {
    let text = std::str::from_utf8(word).unwrap_or_default();
    let (milliseconds, number) = match text.split_once('-') {
        Some((milliseconds, number)) => (to_number(milliseconds), to_number(number)),
        None => (to_number(text), Some(number)),
    };
    let id = milliseconds.zip(number).map(|(milliseconds, number)| StreamId { milliseconds, number });
    id.ok_or_else(invalid)
}

/// Parses a number without a sign.
pub(super) fn to_number(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

pub(super) fn invalid() -> CommandError {
    CommandError::new("Invalid stream ID specified as stream command argument")
}

/// Like [`to_id`], but `-` is the lowest id and `+` the highest.
pub(super) fn to_range_id(word: &[u8], number: u64) -> Result<StreamId, CommandError> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => to_id(word, number),
    }
}

/// The start of a range. With `(` before it, the id itself does not belong to the range.
pub(super) fn to_start(word: &[u8]) -> Result<StreamId, CommandError> {
    match word.strip_prefix(b"(") {
        None => to_range_id(word, 0),
        Some(id) => {
            to_id(id, 0)?.next().ok_or_else(|| CommandError::new("invalid start ID for the interval"))
        }
    }
}

/// The end of a range, like [`to_start`].
pub(super) fn to_end(word: &[u8]) -> Result<StreamId, CommandError> {
    match word.strip_prefix(b"(") {
        None => to_range_id(word, u64::MAX),
        Some(id) => {
            let id = to_id(id, u64::MAX)?;
            id.previous().ok_or_else(|| CommandError::new("invalid end ID for the interval"))
        }
    }
}

/// The reply for an id.
pub(super) fn reply_id(id: StreamId) -> Value {
    Value::bytes(id.to_string().as_bytes())
}
