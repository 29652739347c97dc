//! Keeps commands within the [`Room`](quorate_store::Room) of their log entry.
//!
//! A short command can need much memory. It is refused if that is known in advance. Otherwise it is executed
//! and measured, and undone if it does not fit. So are scripts and transactions, as a whole.

use quorate_base::budget::Shares;
use quorate_base::limits::{REPLY_BYTES_MAX, RESTORED_BYTES_MAX};
use quorate_store::{Database, Rule, Store, indexes};

use super::temporary;
use crate::error::{CommandError, DISCARDED};
use crate::invocation::Invocation;
use crate::keyspace::search::memory as index_memory;
use crate::keyspace::{copies, work};
use crate::limits::allowance::{self, Allowance, REPLY_COPIES};
use crate::limits::growth::padded_length;
use crate::limits::memory_limit::does_not_fit;
use crate::spec::{Categories, Command, Flags, Keys, Outcome, Run};

/// A script or a transaction that has used all free memory can still get a reply of this size, in bytes.
const REPLY_BYTES_MIN: usize = 128 << 10;

/// The memory of a change in the history of the etcd API besides its key and its value, in bytes.
const CHANGE_BYTES: usize = 768;

/// A write whose arguments have at most this size is only measured after its execution, in bytes.
const UNCHECKED_BYTES_MAX: usize = 16 << 10;

/// A copy of a string of up to this length fits beside the keys of any node, in bytes.
const SHORT_STRING_BYTES_MAX: usize = 16 << 20;

/// The memory of a message for subscribers besides its channel and its content, in bytes.
const MESSAGE_BYTES: usize = 96;

/// Copies need no estimate while all keys are smaller than the free memory divided by this.
const IGNORED_KEYS_DIVISOR: usize = 8;

/// Executes a command that has passed all other checks.
type Execute = fn(&mut Store, &Invocation<'_>) -> Outcome;

/// Calls `execute` for a command, unless it does not fit. Then nothing has changed, or the caller must undo
/// its [`Store::attempt`].
pub(super) fn execute(store: &mut Store, invocation: &Invocation<'_>, execute: Execute) -> Outcome {
    if store.room_usage().is_some() {
        return execute_and_measure(store, invocation, execute);
    }
    let outcome = if must_be_attempted(store, invocation) {
        attempt(store, invocation, execute)
    } else if fits(store, invocation) {
        allowance::within(allowance_of(store, invocation), || execute(store, invocation))
    } else {
        Err(does_not_fit())
    };
    store.trim_etcd_history();
    outcome
}

/// Calls `run` for a read outside of the log, unless it does not fit.
pub(super) fn read(store: &Store, invocation: &Invocation<'_>, run: impl FnOnce() -> Outcome) -> Outcome {
    if !temporary::fits(store, invocation) {
        return Err(does_not_fit());
    }
    let has_allowance = invocation.is_in_script || store.room().free_bytes().is_some();
    allowance::within(allowance_of(store, invocation).filter(|_| has_allowance), run)
}

/// The memory that is left for the present command, in bytes. `None` if the room has shares.
#[inline]
pub(super) fn free_bytes(store: &Store) -> Option<usize> {
    store.free_bytes().map(|free| free.saturating_sub(allowance::held()))
}

/// Whether the changes so far and `more` bytes fit beside the values and replies around the command.
fn has_room_for(store: &Store, more: usize) -> bool {
    free_bytes(store).map_or_else(|| store.has_room_for(more), |free| more < free)
}

/// Executes a command or a transaction, and undoes it if it does not fit.
fn attempt(store: &mut Store, invocation: &Invocation<'_>, execute: Execute) -> Outcome {
    let is_transaction = invocation.transaction().is_some();
    let (outcome, _) = store.attempt(|store| {
        // As in Redis, a single command may exceed `maxmemory` by its size.
        // But nothing else refuses RENAME and MOVE above it.
        let is_checked =
            is_transaction || index_memory::enters_index(store, invocation) && !invocation.may_grow();
        store.change_room_usage(|usage| usage.ignores_maxmemory = !is_checked);
        let outcome = execute_and_measure(store, invocation, execute);
        if is_exceeded(store) { Err(does_not_fit()) } else { Ok(outcome) }
    });
    outcome.unwrap_or_else(|CommandError(error)| {
        let prefix = if is_transaction { DISCARDED } else { "" };
        Err(CommandError(format!("{prefix}{error}").into()))
    })
}

/// Whether the changes of the present script or transaction must be undone.
pub(super) fn is_exceeded(store: &Store) -> bool {
    store.room_usage().is_some_and(|usage| usage.is_exceeded)
}

/// Executes a command as a part of [`Store::attempt`], and records whether it has exceeded the room.
fn execute_and_measure(store: &mut Store, invocation: &Invocation<'_>, execute: Execute) -> Outcome {
    let may_grow = invocation.may_grow() || index_memory::enters_index(store, invocation);
    let has_grown_too_much = |store: &Store| may_grow && store.has_grown_too_much();
    if !is_exceeded(store)
        && !has_grown_too_much(store)
        && fits(store, invocation)
        && count_copies(store, invocation)
    {
        let allowance = allowance_of(store, invocation);
        let outcome = allowance::within(allowance, || with_limited_indexes(store, invocation, execute));
        store.count_command(message_bytes(store, invocation) + history_bytes(store, invocation));
        let is_refused = outcome.as_ref().is_err_and(|error| *error == does_not_fit());
        if !is_refused
            && !has_grown_too_much(store)
            && (!invocation.command.is_write() || has_room_for(store, 0))
        {
            return outcome;
        }
    }
    store.change_room_usage(|usage| usage.is_exceeded = true);
    Err(does_not_fit())
}

/// Executes a command, and refuses it as soon as the search indexes have taken the free memory. Many indexes
/// can cover one key, so together they could need more than the machine has.
#[inline]
fn with_limited_indexes(store: &mut Store, invocation: &Invocation<'_>, execute: Execute) -> Outcome {
    let may_fill =
        indexes::exist(store) && matches!(invocation.command.run, Run::Write(_) | Run::WriteDatabases(_));
    match may_fill.then(|| free_bytes(store)).flatten() {
        Some(free) => {
            let outcome = indexes::within(store, free, |store| execute(store, invocation));
            outcome.unwrap_or_else(|| Err(does_not_fit()))
        }
        None => execute(store, invocation),
    }
}

/// Counts what a command will copy because of the undo. Returns whether that fits.
fn count_copies(store: &mut Store, invocation: &Invocation<'_>) -> bool {
    let may_matter = |free: usize| store.databases().counted_bytes() > free / IGNORED_KEYS_DIVISOR;
    if !store.room().free_bytes().is_some_and(may_matter) {
        return true;
    }
    let Some((key, bytes)) = copies::of_command(store, invocation) else { return true };
    store.count_copies(invocation.database, &key, bytes);
    has_room_for(store, 0)
}

/// About the size of the messages that a command causes, in bytes.
fn message_bytes(store: &Store, invocation: &Invocation<'_>) -> usize {
    let length = |count| invocation.words.iter().take(count).map(|word| word.len()).sum::<usize>();
    match invocation.command.run {
        Run::Publish { .. } => MESSAGE_BYTES + length(2),
        Run::Write(_) | Run::WriteDatabases(_) if store.events().is_enabled() => {
            2 * (MESSAGE_BYTES + length(1))
        }
        _ => 0,
    }
}

/// About what the history of the etcd API will need for a command when its attempt has ended, in bytes.
fn history_bytes(store: &Store, invocation: &Invocation<'_>) -> usize {
    let is_recorded = invocation.database == Database::ETCD
        && invocation.command.flags.has(Flags::DENYOOM)
        && store.room().free_bytes().is_some()
        && store.databases().is_extended(Database::ETCD);
    if is_recorded { CHANGE_BYTES + argument_bytes(invocation) } else { 0 }
}

fn argument_bytes(invocation: &Invocation<'_>) -> usize {
    invocation.words.iter().map(|word| word.len()).sum()
}

/// Whether it is only known afterwards if a command or a transaction fits, and it can be undone.
fn must_be_attempted(store: &Store, invocation: &Invocation<'_>) -> bool {
    let Some(commands) = invocation.transaction() else {
        return invocation.command.builds_value() || may_fill_indexes(store, invocation);
    };
    if store.version().has(Rule::WholeTransactions) {
        // The transaction makes its own attempt.
        return false;
    }
    let can_be_undone = |inner: Invocation<'_>| match inner.command.run {
        // Watches of the etcd API would miss all but the last change of a key.
        _ if inner.database == Database::ETCD && store.databases().is_extended(Database::ETCD) => false,
        Run::Write(_) | Run::WriteDatabases(_) => !inner.command.changes_all_keys(),
        Run::Publish { .. } => true,
        Run::Script { .. } => false,
        _ => !inner.command.is_write(),
    };
    commands.clone().any(|inner| inner.command.builds_value() || inner.command.may_pad())
        && commands.clone().all(can_be_undone)
}

/// Whether the search indexes may need much more memory than the arguments of a write.
fn may_fill_indexes(store: &Store, invocation: &Invocation<'_>) -> bool {
    indexes::exist(store)
        && (index_memory::enters_index(store, invocation) || may_have_many_copies(store, invocation))
}

/// Whether the copies of the arguments in the search indexes can exceed [`UNCHECKED_BYTES_MAX`].
fn may_have_many_copies(store: &Store, invocation: &Invocation<'_>) -> bool {
    argument_bytes(invocation) * index_memory::copies_of_field(store, invocation) > UNCHECKED_BYTES_MAX
}

/// Whether there is room for what a command is known to need.
pub(super) fn fits(store: &Store, invocation: &Invocation<'_>) -> bool {
    let fits_indexes = invocation.command.properties.fits_indexes;
    if !temporary::fits(store, invocation) || fits_indexes.is_some_and(|fits| !fits(store, &invocation.words))
    {
        return false;
    }
    let (command, space) = (invocation.command, store.databases().get(invocation.database));
    let is_free = |bytes: usize| free_bytes(store).is_none_or(|free| bytes <= free);
    if invocation.is_in_script && command.is_write() {
        // A script can pass the same long string many times.
        let bytes = argument_bytes(invocation);
        if bytes > UNCHECKED_BYTES_MAX && !is_free(bytes) {
            return false;
        }
        // The leader cannot foresee this string, which reads and snapshots will copy.
        if memory_to_lengthen(store, invocation).is_some_and(|bytes| !is_free(bytes)) {
            return false;
        }
    }
    let sizes = || {
        let mut keys = work::keys(command, &invocation.words);
        if store.version().has(Rule::DistinctSourceKeys) {
            keys.sort_unstable();
            keys.dedup();
        }
        keys.into_iter().map(|key| space.peek(&key).map_or(0, |entry| entry.counted_bytes(&key)))
    };
    if let Some(length) = padded_length(invocation).filter(|length| *length <= space.value_bytes_max()) {
        // Usually the size of the key does not matter.
        let fits = |padding: usize| padding as u64 <= store.growth_bytes() && is_free(padding);
        return fits(length) || fits(length.saturating_sub(sizes().sum()));
    }
    if !command.flags.has(Flags::COPIES_VALUES) {
        return true;
    }
    if command.properties.work.is_none() {
        // The result is as large as the largest value.
        let bytes = sizes().max().unwrap_or(0);
        // The memory that every entry gets is only lent to it.
        let may_remain = store.room().free_bytes().is_none() || bytes as u64 <= store.growth_bytes();
        return may_remain && has_room_for(store, bytes);
    }
    if store.room().free_bytes().is_some() {
        // Its allowance or its temporary memory includes the result.
        return true;
    }
    let steps = || work::steps(space, command, &invocation.arguments());
    store.has_room_for(sizes().fold(0, usize::saturating_add))
        || store.has_room_for(steps().saturating_mul(Shares::BYTES_PER_STEP))
}

/// If a command lengthens a long string: the added bytes, and those of one copy of the result.
fn memory_to_lengthen(store: &Store, invocation: &Invocation<'_>) -> Option<usize> {
    let padded = padded_length(invocation);
    let appended = invocation.command.properties.appended.map(|of| of(&invocation.words));
    padded.or(appended).filter(|_| store.room().free_bytes().is_some())?;
    let (space, key) = (store.databases().get(invocation.database), invocation.arguments().key(0).ok()?);
    let entry = space.peek(&key).filter(|entry| !entry.is_collection());
    let old = entry.map_or(0, |entry| entry.counted_bytes(&key));
    let new = padded.or(appended.map(|bytes| old + bytes))?;
    (new > old.max(SHORT_STRING_BYTES_MAX) && new <= space.value_bytes_max()).then(|| new - old + new)
}

/// The limit for the reply to a command or a transaction in a log entry, in bytes.
pub(super) fn reply_bytes_max(store: &Store) -> usize {
    if let Some(free) = store.room().free_bytes() {
        return reply_bytes_within(free);
    }
    // Unlike a script, it has no other values, so it can use the whole share for the execution.
    let half = store.room().reply_bytes_max();
    if store.version().has(Rule::WholeTransactions) { REPLY_BYTES_MAX.min(2 * half) } else { half }
}

/// The limit for the reply to a script or to one of its commands, in bytes.
pub(crate) fn script_reply_bytes_max(store: &Store) -> usize {
    free_bytes(store).map_or_else(|| store.room().reply_bytes_max(), reply_bytes_within)
}

/// The size of the largest reply that fits into `free` bytes.
pub(super) fn reply_bytes_within(free: usize) -> usize {
    (free / REPLY_COPIES).clamp(REPLY_BYTES_MIN, REPLY_BYTES_MAX)
}

/// The [`allowance`] of a command in a log entry or a script; `None` if it has the usual limits.
pub(super) fn allowance_of(store: &Store, invocation: &Invocation<'_>) -> Option<Allowance> {
    let (room, command) = (store.room(), invocation.command);
    if room.free_bytes().is_some() {
        let counts_memory = matches!(command.run, Run::Read(_)) || command.builds_value();
        return if counts_memory { free_bytes(store).map(Allowance::Memory) } else { None };
    }
    if command.flags.has(Flags::DECODES_PAYLOAD) {
        let bytes = Shares::payload(store.growth_bytes(), room.reply_bytes_max() as u64);
        return usize::try_from(bytes).ok().filter(|bytes| *bytes < RESTORED_BYTES_MAX).map(Allowance::Size);
    }
    let builds_reply = matches!(command.run, Run::Read(_)) || command.flags.has(Flags::KEY_PATTERNS);
    let bytes = Some(room.reply_bytes_max()).filter(|bytes| builds_reply && *bytes < REPLY_BYTES_MAX)?;
    let left = invocation.reply_bytes_max.min(reply_bytes_max(store));
    Some(Allowance::Size(if store.version().has(Rule::WholeTransactions) { left } else { bytes }))
}

impl Command {
    /// Whether it stores a value that can be much larger than its arguments, other than by padding a string.
    fn builds_value(&self) -> bool {
        self.flags.has(Flags::COPIES_VALUES) || self.flags.has(Flags::DECODES_PAYLOAD)
    }

    /// Whether its log entry needs a room. Plain writes such as SET need no more memory than their size
    /// suggests, and get none.
    pub(crate) fn needs_room(&self, database: Database) -> bool {
        !matches!(self.run, Run::Write(_))
            || self.flags.has(Flags::NEEDS_ROOM)
            || self.builds_value()
            || self.may_pad()
            || self.may_be_large()
            // RENAME can give a whole collection to a blocked client.
            || matches!(self.keys, Keys::Two(..)) && self.explicit_categories.has(Categories::KEYSPACE)
            || database == Database::ETCD
    }
}
