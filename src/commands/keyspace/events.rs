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
pub(crate) const OVERWRITTEN: &str = "overwritten";
pub(crate) const TYPE_CHANGED: &str = "type_changed";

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

/// Like [`emit`], for an event about the field in the second argument.
#[inline]
pub(super) fn emit_field(store: &mut Keyspace, args: &Arguments<'_>, event: &'static str) {
    if store.records_events() {
        store.notify_fields(&Key::new(args[0]), event, [args[1]]);
    }
}

/// Sets the value of a key, and emits events, unless the expiry time has passed. The events about a replaced
/// value come first.
#[inline]
pub(crate) fn put(store: &mut Keyspace, key: Key, value: Object, expiry: Expiry, events: &[&'static str]) {
    if !store.records_events() || expiry.has_passed(store.clock()) {
        return store.put(key, value, expiry);
    }
    let replaced = replacement_events(store, &key, &value);
    store.put(key.clone(), value, expiry);
    replaced.iter().chain(events).for_each(|event| store.notify(&key, event));
}

/// Stores a value that was computed from the old one, which therefore does not count as overwritten.
pub(super) fn update(store: &mut Keyspace, key: &Key, value: Object, event: &'static str) {
    store.put(key.clone(), value, Expiry::Keep);
    store.notify(key, event);
}

/// Sets the value of a key that counts as new even if it exists, because Redis deletes it first. Unless the
/// expiry time has passed, `notify` emits the events of the command, and those about a replaced value follow.
pub(super) fn put_new(
    store: &mut Keyspace,
    key: &Key,
    value: Object,
    expiry: Expiry,
    notify: impl FnOnce(&mut Keyspace),
) {
    if !store.records_events() || expiry.has_passed(store.clock()) {
        return store.put(key.clone(), value, expiry);
    }
    let replaced = replacement_events(store, key, &value);
    if !replaced.is_empty() {
        store.notify(key, NEW);
    }
    store.put(key.clone(), value, expiry);
    notify(store);
    replaced.iter().for_each(|event| store.notify(key, event));
}

/// The events for the present value of a key, if it is replaced by this one.
fn replacement_events(store: &Keyspace, key: &Key, new: &Object) -> &'static [&'static str] {
    // The names are compared, because a hash has another type when its fields expire.
    match store.peek(key).map(|old| old.object_type().name()) {
        None => &[],
        Some(old) if old == new.view().object_type().name() => &[OVERWRITTEN],
        Some(_) => &[OVERWRITTEN, TYPE_CHANGED],
    }
}

/// Changes the expiry time of a key, and emits the event if the key remains.
pub(super) fn set_expiry(store: &mut Keyspace, key: Key, expiry: Expiry) {
    if store.records_events() && !expiry.has_passed(store.clock()) && store.peek(&key).is_some() {
        store.notify(&key, if expiry == Expiry::Never { PERSIST } else { EXPIRE });
    }
    store.set_expiry(key, expiry);
}
