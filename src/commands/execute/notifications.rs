//! Keyspace notifications: messages about keys that have changed.
//!
//! `CONFIG SET notify-keyspace-events` goes through the log, so it applies to the whole cluster. Every node
//! then derives the same events from the log entries that it executes, and delivers them to its own
//! subscribers like other messages: in the order of the log, and without further log entries.
//!
//! Commands emit their own events (see `keyspace::events`). This file adds `expired`, `new` and `del`, which
//! follow from the [`Change`]s that the store records.
//!
//! Unlike in Redis, the class `m`, for reads of missing keys, is rejected: reads are not replicated.

use std::collections::{BTreeMap, BTreeSet};

use quorate_store::{Change, Database, Effect, EventClasses, Key, Store};

use crate::invocation::Invocation;
use crate::keyspace::events::{EXPIRE, NEW, OVERWRITTEN, PERSIST, TYPE_CHANGED};
use crate::spec::{Categories, Command, Flags};

/// Publishes the events for the changes that a command has made. `None`: no command was executed, but the
/// clock has advanced, which deletes expired fields of hashes and expired keys of the etcd API.
pub(super) fn publish(store: &mut Store, invocation: Option<&Invocation<'_>>) {
    if store.events().is_enabled() || store.databases().has_changes() {
        publish_changes(store, invocation);
    }
}

/// The part of [`publish`] that is not needed while no client uses notifications or tracking.
#[cold]
fn publish_changes(store: &mut Store, invocation: Option<&Invocation<'_>>) {
    // Call this even if no events are enabled, because it also keeps the changed keys for CLIENT TRACKING.
    let changes = store.take_changes(invocation.and_then(|invocation| invocation.origin));
    let classes = store.events();
    if !classes.is_enabled() {
        return;
    }
    if invocation.is_some_and(|invocation| invocation.command.is_write()) {
        // A leader without subscribers records no changes, and so finds no events. But the followers may have
        // subscribers, so it must tell them at once that this command is committed.
        store.note_events();
    }
    if changes.is_empty() {
        return;
    }
    for event in events(invocation.map(|it| it.command), &changes) {
        let Event { database, key, class, name, fields } = event;
        if !classes.has(class) || store.databases().get(database).is_hidden(key.as_bytes()) {
            continue;
        }
        let number = database.number();
        if classes.has(EventClasses::BY_KEY) {
            let channel = [format!("__keyspace@{number}__:").as_bytes(), key.as_bytes()].concat();
            store.publish(false, &channel, name.as_bytes());
        }
        if classes.has(EventClasses::BY_EVENT) {
            store.publish(false, format!("__keyevent@{number}__:{name}").as_bytes(), key.as_bytes());
        }
        if !fields.is_empty() {
            publish_fields(store, classes, &event);
        }
    }
}

/// The memory of a message in addition to its key and field, in bytes.
const MESSAGE_BYTES: usize = 96;

/// Publishes an event about fields of a hash in the channels for fields, which Redis calls subkeys.
fn publish_fields(store: &mut Store, classes: EventClasses, event: &Event<'_>) {
    let (key, name) = (event.key.as_bytes(), event.name.as_bytes());
    let with_length = |bytes: &[u8]| [format!("{}:", bytes.len()).as_bytes(), bytes].concat();
    let channel = |kind: &str, rest: &[&[u8]]| {
        [format!("__subkey{kind}@{}__:", event.database.number()).into_bytes(), rest.concat()].concat()
    };
    let list = event.fields.iter().map(|field| with_length(field)).collect::<Vec<_>>().join(&b',');
    if classes.has(EventClasses::FIELDS_BY_KEY) {
        store.publish(false, &channel("space", &[key]), &[name, b"|", &list].concat());
    }
    if classes.has(EventClasses::FIELDS_BY_EVENT) {
        store.publish(false, &channel("event", &[name]), &[&with_length(key)[..], b"|", &list].concat());
    }
    // A line feed separates the key from the field. Each of these messages has a copy of the key.
    if classes.has(EventClasses::BY_FIELD)
        && !key.contains(&b'\n')
        && store.reserve_messages(event.fields.len().saturating_mul(key.len() + MESSAGE_BYTES))
    {
        for field in event.fields {
            store.publish(false, &channel("spaceitem", &[key, b"\n", field]), name);
        }
    }
    if classes.has(EventClasses::FIELDS_BY_EVENT_AND_KEY) {
        store.publish(false, &channel("spaceevent", &[name, b"|", key]), &list);
    }
}

/// An event as subscribers get it.
#[derive(Clone, Copy)]
struct Event<'a> {
    database: Database,
    key: &'a Key,
    class: EventClasses,
    name: &'static str,
    /// The fields of a hash that it concerns, if their names are needed.
    fields: &'a [Box<[u8]>],
}

/// The events of a command, in the order of Redis: `expired` comes first, and `del` is the last one of a key.
fn events<'a>(command: Option<&Command>, changes: &'a [(Database, Change)]) -> Vec<Event<'a>> {
    let of_keys = changes.iter().enumerate().filter_map(|(at, (database, change))| match change {
        Change::Key(key, _) | Change::Event(key, _) | Change::Fields(key, ..) => {
            Some((at, (*database, key), change))
        }
        Change::AllKeys => None,
    });
    let mut last = BTreeMap::new();
    last.extend(of_keys.clone().map(|(at, place, _)| (place, at)));
    let has_del = command.is_none_or(|command| !command.flags.has(Flags::NO_DEL_EVENT));
    let (mut events, mut deleted) = (Vec::new(), BTreeSet::new());
    for (at, place @ (database, key), change) in of_keys {
        let mut add = |class, name, fields| events.push(Event { database, key, class, name, fields });
        match *change {
            Change::Event(_, name) => add(class_of(name, command), name, &[][..]),
            Change::Fields(_, name, ref fields) => add(EventClasses::HASH, name, fields),
            Change::Key(_, Effect::Expired) => add(EventClasses::EXPIRED, "expired", &[]),
            Change::Key(_, Effect::Deleted) => drop(deleted.insert(place)),
            // A key that is removed and stored again, as by EXPIRE, is neither deleted nor new.
            Change::Key(_, Effect::Written { is_new: true, .. }) if !deleted.remove(&place) => {
                add(EventClasses::NEW, NEW, &[]);
            }
            _ => {}
        }
        if last[&place] == at && deleted.remove(&place) && has_del {
            add(EventClasses::GENERIC, "del", &[]);
        }
    }
    events.sort_by_key(|event| event.class != EventClasses::EXPIRED);
    events
}

/// The class of the events of commands in each category.
const CLASSES: [(Categories, EventClasses); 10] = [
    (Categories::STRING, EventClasses::STRING),
    (Categories::BITMAP, EventClasses::STRING),
    (Categories::HYPERLOGLOG, EventClasses::STRING),
    (Categories::LIST, EventClasses::LIST),
    (Categories::HASH, EventClasses::HASH),
    (Categories::SET, EventClasses::SET),
    (Categories::SORTEDSET, EventClasses::SORTED_SET),
    (Categories::GEO, EventClasses::SORTED_SET),
    (Categories::STREAM, EventClasses::STREAM),
    (Categories::JSON, EventClasses::MODULE),
];

fn class_of(event: &str, command: Option<&Command>) -> EventClasses {
    match (event, command) {
        (NEW, _) => EventClasses::NEW,
        (OVERWRITTEN, _) => EventClasses::OVERWRITTEN,
        (TYPE_CHANGED, _) => EventClasses::TYPE_CHANGED,
        (Change::FIELDS_EXPIRED, _) => EventClasses::HASH,
        (EXPIRE | PERSIST, _) | (_, None) => EventClasses::GENERIC,
        (_, Some(command)) => command.properties.event_class.unwrap_or_else(|| {
            let found = CLASSES.iter().find(|(category, _)| command.explicit_categories.has(*category));
            found.map_or(EventClasses::GENERIC, |(_, class)| *class)
        }),
    }
}
