//! Refuses a request whose arguments need more memory than the node has.
//!
//! The limit for a request assumes that it is copied a few times. That is too little if the arguments are
//! short: each of them also has a place in several lists, and often a reply of its own.

use quorate_commands::{self as commands, Command, CommandError, Flags, Keys, NodeInfo, Special, Words};
use quorate_store::Database;
use quorate_wire::resp::Request;

use crate::sources::{KeyHash, Source};

/// A request with at most this number of words is not checked: even the lowest limit has room for them.
const FEW_WORDS: usize = 4_096;

/// The headers around a short argument, in bytes.
const HEADER_BYTES: usize = "$1\r\n\r\n".len();

/// Checks a request before anything is allocated for its arguments.
#[inline]
pub(super) fn check(request: Request<'_>, node: &NodeInfo) -> Result<(), CommandError> {
    if request.len() <= FEW_WORDS { Ok(()) } else { check_many(request, node) }
}

#[cold]
fn check_many(request: Request<'_>, node: &NodeInfo) -> Result<(), CommandError> {
    let Some(bytes_max) = node.modes.request_bytes_max.get() else { return Ok(()) };

    let overhead = HEADER_BYTES + argument_bytes(command_of(request));
    if request.iter().map(|word| word.len() + overhead).sum::<usize>() <= bytes_max {
        return Ok(());
    }

    let error = format!(
        "OOM nothing was done: this node has no memory for a request with {} arguments (setting \
         memory-budget)",
        request.len() - 1
    );
    Err(CommandError(error.into()))
}

/// What a refused request would have read, if it is a read. Its arguments make its result too large.
pub(super) fn source_of(request: Request<'_>, database: Database) -> Option<Source> {
    let command = commands::find_named(&Words::new(request.iter().take(2)))?;
    if !command.flags.has(Flags::READONLY) || commands::has_short_reply(command) {
        return None;
    }

    match command.keys {
        Keys::None => None,
        Keys::One(_) => Some(Source::Key(KeyHash::new(database, request.iter().nth(1)?))),
        _ => Some(Source::AnyKey),
    }
}

/// The command that a request executes. For `ONCE token command ...`, that is the inner one.
fn command_of(request: Request<'_>) -> Option<&'static Command> {
    // A name has at most two words.
    let named_at = |at: usize| commands::find_named(&Words::new(request.iter().skip(at).take(2)));

    named_at(0).and_then(|command| if command.is(Special::Once) { named_at(2) } else { Some(command) })
}

/// What an argument counts for in addition to its bytes. A node has four times the memory that a request
/// counts for, and these numbers are a quarter of the measured peaks.
fn argument_bytes(command: Option<&Command>) -> usize {
    match command {
        // A rule of ACL SETUSER is copied several times, and a password becomes a longer hash.
        Some(command) if command.flags.has(Flags::SETS_USER) => 200,
        // Such as RPUSH and SREM.
        Some(command) if matches!(command.keys, Keys::One(_)) && commands::has_short_reply(command) => 5,
        // Such as DEL and HMGET.
        Some(command) if command.uses_store() => 20,
        // Such as UNSUBSCRIBE, whose replies no other limit covers.
        _ => 32,
    }
}
