//! Counts how many keys reads have found and not found, for INFO: `keyspace_hits` and `keyspace_misses`.
//!
//! A read is counted on the node that executes it, usually the leader. In a transaction, or together with
//! writes in a pipeline, it is in the log, and every node executes and counts it.

use quorate_store::{Keyspace, Store, Value};

use crate::arguments::Arguments;
use crate::invocation::Invocation;
use crate::spec::{Flags, Keys, Outcome};

/// Executes a command that reads, and counts its keys. `is_local`: it is not part of a log entry.
pub(super) fn read(
    store: &Store,
    invocation: &Invocation<'_>,
    run: fn(&Keyspace, &Arguments<'_>) -> Outcome,
    is_local: bool,
) -> Outcome {
    super::cached_scripts::note_read(store, invocation);
    let space = store.databases().get(invocation.database);
    let (hits_before, misses_before) = space.lookups();
    let mut arguments = invocation.arguments();
    arguments.is_local = is_local;
    let outcome =
        match store.shard().and_then(|shard| Some((shard, invocation.command.properties.scan_in_shard?))) {
            Some((shard, scan)) => scan(shard, space, &arguments),
            _ => run(space, &arguments),
        };
    if invocation.command.flags.has(Flags::INTERNAL) {
        return outcome;
    }
    let (hits, misses) = space.lookups();
    let (hits, misses) = (hits.wrapping_sub(hits_before), misses.wrapping_sub(misses_before));
    match invocation.command.keys {
        // Commands such as SCAN and DBSIZE name no key.
        Keys::None => {}
        // Some commands look for their key several times.
        Keys::One(_) if hits + misses > 0 => {
            store.databases().count_read(u64::from(hits > 0), u64::from(hits == 0));
        }
        _ => store.databases().count_read(hits, misses),
    }
    outcome
}

/// Counts the key of a command that changes it and returns its old value.
pub(super) fn count_returned(store: &Store, invocation: &Invocation<'_>, outcome: &Outcome) {
    if invocation.command.flags.has(Flags::RETURNS_OLD_VALUE) {
        let is_found = !matches!(outcome, Ok(Value::Nil));
        store.databases().count_read(u64::from(is_found), u64::from(!is_found));
    }
}
