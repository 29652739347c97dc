//! Which commands can reach a limit of quorate, and which errors report one.
//!
//! As in Redis, a transaction continues after an error such as `WRONGTYPE`. But Redis does not have our
//! limits, so no application expects that a read fails at one and the deletion behind it runs. A transaction
//! or a script is therefore undone as a whole ([`Rule::WholeTransactions`]). This file decides results, so a
//! change needs a new rule.

use quorate_base::limits::{KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX};
use quorate_store::{Rule, Store, Value};

use super::is_too_long;
use crate::batch::{Batch, Update};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::{OUT_OF_MEMORY, does_not_fit};
use crate::limits::refusal::{LIMIT_ERRORS, Refusal};
use crate::spec::{Flags, Run};

/// The size of a reply to a command with [`Flags::SHORT_REPLY`] that succeeds, in bytes. The longest is the
/// id of a stream entry.
pub(crate) const SHORT_REPLY_BYTES: usize = Value::OWN_BYTES + 48;

/// Whether a command has failed at a limit, so that its script must be undone.
pub(crate) fn is_limit(error: &CommandError) -> bool {
    LIMIT_ERRORS.iter().any(|start| error.0.starts_with(start))
}

/// Whether a command has failed at a limit, so that its transaction must be undone. That includes a script
/// that could not write because the memory is full. As in Redis, the script itself may catch this error.
pub(super) fn aborts_transaction(error: &CommandError) -> bool {
    is_limit(error) || [OUT_OF_MEMORY, "OOM allow-oom flag"].iter().any(|start| error.0.starts_with(start))
}

/// Whether the commands behind one with this reply return to their client's node, which refuses the writes
/// to its keys. A request with an id has one result for all its commands.
#[inline]
pub(super) fn ends_entry(store: &Store, update: &Update<'_>, reply: &Value) -> bool {
    matches!(reply, Value::Error(error) if Refusal::of(error).is_some_and(Refusal::is_at_own_limit))
        && update.once.is_none()
        && store.version().has(Rule::RefusalEndsEntry)
}

/// Whether a command may fail at a limit, with any data.
pub(crate) fn may_reach_limit(invocation: &Invocation<'_>) -> bool {
    let Invocation { command, words, .. } = invocation;
    !command.flags.has(Flags::SHORT_REPLY)
        || words.len() > KEYS_PER_COMMAND_MAX
        // With the option GET, SET returns a value.
        || words.iter().any(|word| word.len() > KEY_BYTES_MAX || word.eq_ignore_ascii_case(b"get"))
}

/// Whether a read among writes has failed for lack of room. Outside of the log, only one node builds its
/// reply, which can then be larger.
pub(super) fn must_be_read_alone(store: &Store, invocation: &Invocation<'_>, reply: &Value) -> bool {
    matches!(reply, Value::Error(error) if is_too_long(reply) || *error == does_not_fit().0)
        && can_be_read_alone(store, invocation)
}

/// Whether the node of the client would send this read again without the writes around it.
pub(super) fn can_be_read_alone(store: &Store, invocation: &Invocation<'_>) -> bool {
    is_read_of_client(invocation) && store.version().has(Rule::WholeTransactions)
}

/// The number of reads at the start of a batch. If the batch comes back without any reply, they must be sent
/// without its other commands.
pub fn leading_reads(batch: &Batch) -> usize {
    batch.commands().take_while(is_read_of_client).count()
}

/// Whether a command only reads keys, and does not stand for a write that the leader has rejected.
pub(super) fn is_read_of_client(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.command.run, Run::Read(_) | Run::ReadGuarded(_))
        && !invocation.command.flags.has(Flags::INTERNAL)
}
