//! The limit for the memory of all keys (`maxmemory`).
//!
//! While the keys use more memory than the limit, the leader appends log entries that evict keys (`_evict`).
//! If the eviction policy permits no key to be evicted, the leader rejects commands that may need more
//! memory: before it appends a request to the log, it replaces each of them by `_oom`, which only returns an
//! error. In both cases the decision is part of the log, so all nodes execute the same commands.
//!
//! # Known limitations
//!
//! * A command, a transaction or a script is appended as a whole, so it can exceed the limit, up to the
//!   [`Room`](quorate_store::Room) of its log entry.
//! * In a transaction, Redis rejects commands when they are queued. Here EXEC returns the error.

use quorate_store::{Database, Databases, EventClasses, Keyspace, Value};

use crate::arguments::Arguments;
use crate::error::{CommandError, DISCARDED};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "_evict" -2 [WRITE INTERNAL NO_DEL_EVENT EVICTS VERSION_4] [] Keys::All(usage::RM_DELETE),
        "server" "1.0.0" "O(N) with N keys"
        "Evicts keys, because the memory limit is exceeded."
        => Run::WriteDatabases(evict),
        event_class: EventClasses::EVICTED;
    "_oom" -1 [READONLY INTERNAL REPLACES_WRITE VERSION_4] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Replaces a command that was rejected, because the memory limit is exceeded."
        => Run::Read(reject);
};

pub(crate) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

const DOES_NOT_FIT: &str = "OOM nothing was done: the request needs more memory than is left";

/// The error for a command that needs more than the room of its log entry.
pub(crate) fn does_not_fit() -> CommandError {
    CommandError(DOES_NOT_FIT.into())
}

const OUT_OF_DISK: &str =
    "OOM command not allowed when the data is too large for the disks; delete keys, or use larger disks";

/// The error for a command that is refused because the memory is full, or the disks.
pub(crate) fn refusal(is_disk: bool) -> &'static str {
    if is_disk { OUT_OF_DISK } else { OUT_OF_MEMORY }
}

/// `_evict key...`
fn evict(databases: &mut Databases, database: Database, args: &Arguments<'_>) -> Outcome {
    args.keys(0)?.iter().for_each(|key| databases.evict(database, key));
    Ok(Value::Okay)
}

/// `_oom [exec] [disk|size]`, where `exec` means that the rejected command was a transaction, `disk` that the
/// limit is that of the disks, and `size` that the command was too long.
fn reject(_: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (error, causes) = match args.last().copied() {
        Some(b"disk") => (OUT_OF_DISK, 1),
        Some(b"size") => (DOES_NOT_FIT, 1),
        _ => (OUT_OF_MEMORY, 0),
    };
    let prefix = if args.len() > causes { DISCARDED } else { "" };
    Err(CommandError(format!("{prefix}{error}").into()))
}
