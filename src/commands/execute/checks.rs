//! Whether a command may run.
//!
//! This is decided at the position of the command in the log, and only from the store and the [`Invocation`].
//! So every node gets the same result, even for the commands of a script, which are only known when it runs.

use quorate_store::{Store, UserId};

use crate::acl;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::OUT_OF_MEMORY;
use crate::spec::{Command, Flags};

/// Checks the cluster version, the permissions, the hash slots, and the memory limit, in this order.
pub(crate) fn check(store: &Store, invocation: &Invocation<'_>) -> Result<(), CommandError> {
    // The leader has checked the version of the commands that the log entry itself contains. They must not
    // fail here, because nodes of earlier releases execute them.
    if invocation.is_in_script {
        check_version(store, invocation.command)?;
    }
    check_permission(store, invocation)?;
    if let Some(shard) = store.shard() {
        super::routing::check(shard, invocation)?;
    }
    if invocation.is_memory_full && invocation.command.flags.has(Flags::DENYOOM) {
        return Err(CommandError(OUT_OF_MEMORY.into()));
    }
    Ok(())
}

/// Whether the cluster version with this command is active. Until then, a script gets the same error as on a
/// node that does not know the command.
pub(super) fn check_version(store: &Store, command: &Command) -> Result<(), CommandError> {
    if command.version() <= store.version() { Ok(()) } else { Err(unknown_in_script()) }
}

/// The error of Redis for a command that a script calls, but that does not exist.
pub(super) fn unknown_in_script() -> CommandError {
    CommandError::new("Unknown Redis command called from script")
}

/// Whether the user of a command may execute it now. Once a change of a user's permissions is confirmed, no
/// node executes a command that the change forbids.
pub(super) fn check_permission(store: &Store, invocation: &Invocation<'_>) -> Result<(), CommandError> {
    if is_open(store, invocation.user) { Ok(()) } else { acl::check(store, invocation) }
}

/// Whether a command needs no permission check, because its client has not authenticated and the default user
/// may do everything.
pub(super) fn is_open(store: &Store, user: Option<UserId<'_>>) -> bool {
    user.is_none() && store.users().is_open()
}
