//! How commands emit keyspace notifications.
//!
//! A command names its event after its write, with [`Keyspace::notify`] or a function of this file. These
//! copy no key while the node has no subscribers. `execute::notifications` adds `new`, `del` and `expired`.

use quorate_store::{Expiry, Key, Keyspace, Object, Value};

use crate::arguments::Arguments;

// Events whose class does not depend on the command.
pub(crate) const NEW: &str = "new";
pub(crate) const EXPIRE: &str = "expire";
pub(crate) const PERSIST: &str = "persist";

/// Emits an event for the key in the first argument.
#[inline]
pub(super) fn emit(store: &mut Keyspace, args: &Arguments<'_>, event: &'static str) {
    if store.records_events() {
        store.notify(&Key::new(args[0]), event);
    }
}

/// Like [`emit`], if the command has changed any elements. Returns their number as a reply.
#[inline]
pub(super) fn counted(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    event: &'static str,
    count: usize,
) -> Value {
    if count > 0 {
        emit(store, args, event);
    }
    Value::count(count)
}

/// Sets the value of a key, and emits events, unless the expiry time has passed.
#[inline]
pub(crate) fn put(store: &mut Keyspace, key: Key, value: Object, expiry: Expiry, events: &[&'static str]) {
    if !store.records_events() || expiry.has_passed(store.clock()) {
        return store.put(key, value, expiry);
    }
    store.put(key.clone(), value, expiry);
    events.iter().for_each(|event| store.notify(&key, event));
}

/// Sets the value of a key that counts as new even if it exists, because Redis deletes it first.
pub(super) fn put_new(store: &mut Keyspace, key: &Key, value: Object, expiry: Expiry) {
    if store.records_events() && !expiry.has_passed(store.clock()) && store.peek(key).is_some() {
        store.notify(key, NEW);
    }
    store.put(key.clone(), value, expiry);
}

/// Changes the expiry time of a key, and emits the event if the key remains.
pub(super) fn set_expiry(store: &mut Keyspace, key: Key, expiry: Expiry) {
    if store.records_events() && !expiry.has_passed(store.clock()) && store.peek(&key).is_some() {
        store.notify(&key, if expiry == Expiry::Never { PERSIST } else { EXPIRE });
    }
    store.set_expiry(key, expiry);
}
