//! Executes transactions.

use quorate_base::limits::{EXPIRED_FIELDS_PER_COMMAND_MAX, KEYS_PER_COMMAND_MAX, TRANSACTION_COMMANDS_MAX};
use quorate_store::{Keyspace, OldItems, Rule, Store, Value};
use quorate_wire::resp::errors::UndoneTransaction;

use super::checks::{check, is_open};
use super::limits::{SHORT_REPLY_BYTES, aborts_transaction, may_reach_limit};
use super::margin::Trial;
use super::{REPLY_HEAD_BYTES, execute_all, notifications, reply, room};
use crate::batch::{Batch, Commands};
use crate::error::{CommandError, DISCARDED};
use crate::invocation::Invocation;
use crate::keyspace::transactions::WatchedKey;
use crate::limits::allowance::{Held, REPLY_COPIES};
use crate::spec::{Outcome, Run};

/// `_exec commands [key revision]...`
///
/// Executes the commands of a transaction, if the watched keys have not changed. No other command runs
/// between them. As in Redis, a command that fails changes nothing, and the others take effect. But if the
/// user may not execute one of them, or one reaches a limit, none takes effect.
pub(super) fn execute(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let args = invocation.arguments();
    let count_max =
        if store.version().has(Rule::ManyKeys) { TRANSACTION_COMMANDS_MAX } else { KEYS_PER_COMMAND_MAX };
    let batch = Batch::try_from(args[0].to_vec()).ok().filter(|batch| batch.user().is_none());
    let count = batch.map(|batch| batch.len()).filter(|count| *count <= count_max);
    // Only a faulty or malicious member sends an invalid transaction.
    let (commands, count) =
        invocation.transaction().zip(count).ok_or_else(|| CommandError::new("invalid transaction"))?;
    if commands.clone().any(|inner| inner.transaction().is_some()) {
        return Err(CommandError::new("MULTI calls can not be nested"));
    }
    if !is_open(store, invocation.user)
        && let Some(CommandError(error)) = commands.clone().find_map(|inner| check(store, &inner).err())
    {
        return Err(CommandError(format!("{DISCARDED}{error}").into()));
    }
    for watched in args[1..].chunks(2) {
        let watched = watched.get(1).and_then(|revision| WatchedKey::decode(watched[0], revision));
        let watched = watched.ok_or_else(|| CommandError::new("invalid transaction"))?;
        if store.databases().get(watched.database).has_hidden_fields() {
            // The expiry of a field is a change.
            let expire =
                |it: &mut Keyspace| it.expire_fields(&watched.key, &[], EXPIRED_FIELDS_PER_COMMAND_MAX);
            store.databases_mut().change(watched.database, expire);
            notifications::publish(store, None);
        }
        if !watched.is_unchanged(store.databases()) {
            return Ok(Value::Nil);
        }
    }
    store.interpreter().begin_transaction();
    let replies = match store.version().has(Rule::WholeTransactions) {
        true => execute_all_or_none(store, invocation, commands, count),
        false => Ok(execute_all(store, commands, count.saturating_sub(KEYS_PER_COMMAND_MAX))),
    };
    store.interpreter().end_transaction();
    replies.map(Value::Array)
}

/// Executes the `count` commands of `exec`, unless one reaches a limit, or the replies need a permit.
///
/// An undo needs time and memory. So the attempt ends with the last command that may reach a limit, and most
/// transactions need none.
fn execute_all_or_none(
    store: &mut Store,
    exec: &Invocation<'_>,
    mut commands: Commands<'_>,
    count: usize,
) -> Result<Vec<Value>, CommandError> {
    let trial = Trial::begin(store, exec);
    let is_attempted = |invocation: &Invocation<'_>| trial.is_some() || may_reach_limit(invocation);
    let attempted = (1..).zip(commands).filter(|(_, it)| is_attempted(it)).last().map_or(0, |it| it.0);
    // Short replies need no more memory than their commands, so only the size of a message limits them.
    let memory = room::reply_bytes_max(store) + count * SHORT_REPLY_BYTES;
    let reserved = (count - attempted) * SHORT_REPLY_BYTES;
    let room = store.version().reply_bytes_max().min(memory).saturating_sub(reserved);
    let mut replies = Replies { values: Vec::with_capacity(count), room, long_bytes: 0 };
    if attempted > 0 {
        let old_items = commands.take(attempted).any(|it| changes_items(&it)).then(|| OldItems::of(store));
        // An undo changes the revisions of keys, so WATCH would abort the repetition.
        let is_repeatable =
            exec.words.len() == 1 || commands.take(attempted).all(|it| !it.command.is_write());
        let permitted = if is_repeatable { exec.reply_bytes_max + count * SHORT_REPLY_BYTES } else { room };
        let (outcome, _) = store.attempt(|store| {
            commands.by_ref().take(attempted).try_for_each(|invocation| {
                replies.attempt(store, invocation).map_err(|CommandError(error)| {
                    CommandError(UndoneTransaction { error: &error, position: replies.values.len() }.text())
                })?;
                if room - replies.room > permitted { Err(CommandError::reply_too_long()) } else { Ok(()) }
            })?;
            trial.map_or(Ok(()), |trial| trial.end(store, exec))
        });
        outcome.inspect_err(|_| old_items.into_iter().for_each(|items| items.restore(store)))?;
    }
    for mut invocation in commands {
        // The transaction was admitted as a whole.
        invocation.shortage = None;
        replies.add_short(reply(super::execute(store, &invocation)));
    }
    Ok(replies.values)
}

/// Whether a command may change what [`OldItems`] contains.
fn changes_items(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.command.run, Run::WriteUsers(_) | Run::WriteStore(_) | Run::LoadScript)
}

/// The replies to the commands of a transaction.
struct Replies {
    values: Vec<Value>,
    /// How many more bytes they may have, beside those that are reserved for [`Replies::add_short`].
    room: usize,
    /// By how many bytes they exceed short replies.
    long_bytes: usize,
}

impl Replies {
    /// Executes a command, and adds its reply. After an error, the transaction must be undone.
    fn attempt(&mut self, store: &mut Store, mut invocation: Invocation<'_>) -> Result<(), CommandError> {
        let _replies = Held::new(REPLY_COPIES * self.long_bytes);
        let memory = room::free_bytes(store).map_or(usize::MAX, room::reply_bytes_within);
        invocation.reply_bytes_max = self.room.saturating_sub(REPLY_HEAD_BYTES).min(memory);
        let reply = match super::execute(store, &invocation) {
            Err(error) if aborts_transaction(&error) => return Err(error),
            outcome => reply(outcome),
        };
        // The flag `allow-oom` ends with its script.
        store.change_room_usage(|usage| usage.ignores_maxmemory = false);
        let bytes = reply.size();
        self.room = self.room.checked_sub(bytes).ok_or_else(CommandError::reply_too_long)?;
        self.long_bytes += bytes.saturating_sub(SHORT_REPLY_BYTES);
        self.values.push(reply);
        Ok(())
    }

    /// Adds the reply to a command that cannot reach a limit. Only an error can exceed the reserved bytes,
    /// and then a shorter one may replace it.
    fn add_short(&mut self, reply: Value) {
        let rest = (self.room + SHORT_REPLY_BYTES).checked_sub(reply.size());
        self.room = rest.unwrap_or(self.room);
        self.values.push(if rest.is_some() { reply } else { CommandError::reply_too_long().into() });
    }
}
