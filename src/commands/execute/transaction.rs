//! Executes transactions.

use quorate_base::limits::{EXPIRED_FIELDS_PER_COMMAND_MAX, KEYS_PER_COMMAND_MAX, TRANSACTION_COMMANDS_MAX};
use quorate_store::{Keyspace, Rule, Store, Value};

use super::checks::{check, is_open};
use super::{execute_all, notifications};
use crate::batch::Batch;
use crate::error::{CommandError, DISCARDED};
use crate::invocation::Invocation;
use crate::keyspace::transactions::WatchedKey;
use crate::spec::Outcome;

/// `_exec commands [key revision]...`
///
/// Executes the commands of a transaction, if the watched keys have not changed. No other command runs
/// between them. As in Redis, a command that fails changes nothing, and the others take effect. But if the
/// user may not execute one of them, none is executed.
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
    let replies = execute_all(store, commands, count.saturating_sub(KEYS_PER_COMMAND_MAX));
    store.interpreter().end_transaction();
    Ok(Value::Array(replies))
}
