//! What all kinds of imports share: the form of requests, temporary keys, and the handling of errors.

use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_client::Reply;
use quorate_console::Failure;
use quorate_net::Address;
use quorate_wire::resp::errors::{AFTER_REFUSAL, ErrorKind, UndoneTransaction};
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};
use ring::digest;

use super::syntax::field;

/// How long a server may take to reply.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of elements in one command.
pub(super) const ELEMENTS_PER_COMMAND_MAX: usize = 1_000;

/// The maximum number of attempts to write a group of keys while the cluster rejects writes temporarily.
pub(super) const ATTEMPTS_MAX: u32 = 300;

/// The time between two attempts.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The reply to RENAME if the temporary key has expired or was evicted.
pub(super) const NO_SUCH_KEY: &[u8] = ErrorKind::NoSuchKey.text().as_bytes();

/// The command whose reply contains the number of evicted keys.
pub(super) const STATISTICS: &[&[u8]] = &[b"INFO", b"stats"];

/// A command with its arguments.
pub(super) type Words = Vec<Vec<u8>>;

/// The failure after a reply that is an error, or has the wrong type. After `NOAUTH`, the message suggests
/// `option`, which is the flag that sets the password for this server.
pub(super) fn unexpected(address: &Address, reply: &Reply, option: &str) -> Failure {
    let Some(error) = reply.error() else {
        return Failure::io(format!("{address} has sent an invalid reply; is it a Redis server?"));
    };
    let error = String::from_utf8_lossy(error);
    let hint = if ErrorKind::NotAuthenticated.matches(error.as_bytes()) {
        format!(" Use {option}")
    } else {
        String::new()
    };
    Failure::io(format!("{address} has replied: {error}{hint}"))
}

/// Checks that the target of the import is a node of quorate. Without `--connect`, the target has the default
/// address, at which the source may listen. `info` is the reply to INFO.
pub(super) fn check_is_quorate(address: &Address, info: &Reply) -> Result<(), Failure> {
    if info.text().is_some_and(|info| field(&info, "term").is_none()) {
        let message = format!("{address} is not a node of quorate; set --connect");
        return Err(Failure::usage_of("import", message));
    }
    Ok(())
}

/// Adds a text to the message of a failure. Removes the period at its end, which some errors of Redis have.
pub(super) fn extended(Failure { code, message }: Failure, text: &str) -> Failure {
    Failure { code, message: format!("{}{text}", message.trim_end_matches('.')) }
}

pub(super) fn words(words: &[&[u8]]) -> Words {
    words.iter().map(|word| word.to_vec()).collect()
}

/// Splits the reply to SCAN or HSCAN into the next cursor, which is `None` at the end, and the elements. The
/// error is a reply that is not valid.
pub(super) fn scan_page(reply: Reply) -> Result<(Option<Vec<u8>>, Words), Reply> {
    let Reply::Array(parts) = reply else { return Err(reply) };
    let Ok([Reply::Bulk(cursor), Reply::Array(elements)]) = <[Reply; 2]>::try_from(parts) else {
        return Err(Reply::Nil);
    };
    let bytes = |element| if let Reply::Bulk(bytes) = element { Ok(bytes) } else { Err(element) };
    Ok(((cursor != b"0").then_some(cursor), elements.into_iter().map(bytes).collect::<Result<_, _>>()?))
}

/// The key to which a collection is written first. It contains a hash of the final key, so it is unique and
/// never too long, and a repeated import overwrites what an interrupted one has left. It has the
/// same hash slot, as RENAME needs in a shard.
pub(super) fn temporary_key(key: &[u8]) -> Vec<u8> {
    let hash = digest::digest(&digest::SHA256, key);
    format!("quorate-import:{}{}", tag_of_slot(hash_slot(key)), BASE64_STANDARD.encode(hash)).into_bytes()
}

/// The hash tag with the lowest number that has this slot, such as `{3560}`.
pub(super) fn tag_of_slot(slot: u16) -> String {
    /// Each slot has a number below this one.
    const NUMBERS: u32 = 110_000;
    static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let mut tags = vec![0; SLOTS.into()];
        for number in (0..NUMBERS).rev() {
            tags[usize::from(hash_slot(number.to_string().as_bytes()))] = number;
        }
        tags
    });
    format!("{{{}}}", TAGS[usize::from(slot)])
}

/// If a command has reached a limit and undone its transaction, replaces its `QUEUED` by its error. The
/// caller then repeats the others, as after a command that was refused at once. A lack of memory is not the
/// fault of one command.
pub(super) fn mark_refused_commands(replies: &mut [Reply]) {
    let mut first_queued = 0;
    for at in 0..replies.len() {
        let text = replies[at].error().and_then(|text| str::from_utf8(text).ok());
        if let Some(UndoneTransaction { error, position }) = text.and_then(UndoneTransaction::parse)
            && position < at - first_queued
            && !ErrorKind::OutOfMemory.matches(error)
        {
            replies[first_queued + position] = Reply::Error(error.into());
        }
        if !matches!(&replies[at], Reply::Status(status) if status == b"QUEUED") {
            first_queued = at + 1;
        }
    }
}

/// Whether a reply is an error after which the request can be repeated.
pub(super) fn may_repeat(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if is_temporary(error) && error != NO_SUCH_KEY)
}

pub(super) fn is_temporary(error: &[u8]) -> bool {
    // Repeating the writes of a key is safe, because they replace the whole key.
    error.ends_with(AFTER_REFUSAL.as_bytes())
        || ErrorKind::of(error).is_some_and(|kind| {
            kind.is_temporary()
                || matches!(kind, ErrorKind::DiskFull | ErrorKind::Uncertain | ErrorKind::NoSuchKey)
        })
}

/// The failure after too many attempts to write a group of keys.
pub(super) fn write_failure(target: &Address, last_error: &[u8]) -> Failure {
    let hint = if last_error == NO_SUCH_KEY { " (it evicts keys while they are copied)" } else { "" };
    let error = String::from_utf8_lossy(last_error);
    Failure::io(format!(
        "{target} has rejected {ATTEMPTS_MAX} attempts to write, the last one with: {error}{hint}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_has_a_tag() {
        assert!((0..SLOTS).all(|slot| hash_slot(tag_of_slot(slot).as_bytes()) == slot));
    }

    #[test]
    fn the_failure_after_many_attempts_contains_the_last_error() {
        let target: Address = "unix:/target".parse().expect("an address");
        let message = |error: &[u8]| write_failure(&target, error).message;
        assert!(message(b"LOADING no leader").ends_with("LOADING no leader"));
        assert!(message(NO_SUCH_KEY).contains("ERR no such key (it evicts keys"));
    }
}
