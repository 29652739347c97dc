//! Records which users, functions and settings a command changes, so that the other shards get them, too.

use std::collections::BTreeMap;

use quorate_store::scripts::ScriptHash;
use quorate_store::shards::ItemName;
use quorate_store::{Store, Value};

use crate::error::CommandError;
use crate::spec::Outcome;

/// Refuses a change that the items of the other shards would replace. A shard that was removed refuses all:
/// it no longer learns which passwords were revoked.
pub(crate) fn check_joined(store: &Store) -> Result<(), CommandError> {
    if store.shard().is_some_and(|shard| shard.has_left()) {
        return Err(CommandError::new("this shard was removed; connect to another one"));
    }
    let text =
        "TRYAGAIN nothing was done: this shard waits for the users, functions and settings of the others";
    if store.versions().is_joining { Err(CommandError(text.into())) } else { Ok(()) }
}

/// Refuses to delete these users or libraries if a shard that is down could then bring back earlier ones.
pub(crate) fn check_deletions<'a>(
    store: &Store,
    names: impl Iterator<Item = &'a str>,
) -> Result<(), CommandError> {
    let text = "TRYAGAIN nothing was done: a shard has missed too many deletions of users and functions; \
                see 'quorate status'";
    if store.has_room_for_tombstones(names) { Ok(()) } else { Err(CommandError(text.into())) }
}

/// Executes a command that changes libraries of functions.
pub(crate) fn change_libraries(store: &mut Store, change: impl FnOnce(&mut Store) -> Outcome) -> Outcome {
    if store.shard().is_none() {
        return change(store);
    }
    check_joined(store)?;
    // Which libraries the command deletes is only known afterwards.
    check_deletions(store, store.scripts().libraries().keys().map(|name| &**name))?;
    let hashes = |store: &Store| -> BTreeMap<Box<str>, ScriptHash> {
        store.scripts().libraries().iter().map(|(name, library)| (name.clone(), library.hash)).collect()
    };
    let before = hashes(store);
    let reply = change(store)?;
    let after = hashes(store);
    // FUNCTION LOAD returns the name. Even with the same code, it must win over earlier changes elsewhere.
    let is_loaded = |name: &str| matches!(&reply, Value::Bytes(loaded) if **loaded == *name.as_bytes());
    let names = before.keys().chain(after.keys());
    let changed = names.filter(|name| before.get(*name) != after.get(*name) || is_loaded(name));
    store.share(changed.cloned().map(ItemName::Library));
    Ok(reply)
}

/// Whether adding a library fails because one with its name exists. Cluster clients send the command to all
/// shards, so the same code may have arrived from another one.
pub(crate) fn is_name_taken(store: &Store, name: &str, code: &[u8]) -> bool {
    store.scripts().libraries().get(name).is_some_and(|known| store.shard().is_none() || *known.code != *code)
}

/// Whether a shard has deleted this library, possibly for the same call of a cluster client.
pub(crate) fn was_deleted(store: &Store, name: &str) -> bool {
    store.versions().get(&ItemName::Library(name.into())).is_some_and(|version| version.is_deleted)
}
