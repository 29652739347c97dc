//! Keyspace notifications: messages about keys that have changed.
//!
//! `CONFIG SET notify-keyspace-events` goes through the log, so it applies to the whole cluster. Every node
//! then derives the same events from the log entries that it executes, and delivers them to its own
//! subscribers like other messages: in the order of the log, and without further log entries.
//!
//! The store records which keys a command has changed, and how (see [`Change`]). This file derives the events
//! of Redis from these changes and from the name and arguments of the command.
//!
//! Differences from Redis:
//!
//! * The class `m`, for reads of missing keys, is rejected: reads are not replicated.
//! * If SET is given an expiry time that has passed, the event is `del`. Redis publishes `set`, `expire` and,
//!   later, `expired`.
//! * SETBIT has an event even if the bit was the same before.

use quorate_store::{Change, Database, Effect, EventClasses, Key, Store};

use crate::arguments::{Arguments, to_option};
use crate::invocation::Invocation;
use crate::spec::Command;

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
    for Event { database, key, class, name } in events(invocation, &changes) {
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
    }
}

/// An event as subscribers get it.
struct Event<'a> {
    database: Database,
    key: &'a Key,
    class: EventClasses,
    name: &'static str,
}

/// What a command has done to one key.
#[derive(Clone, Copy)]
struct KeyChange<'a> {
    database: Database,
    key: &'a Key,
    effect: Effect,
}

impl<'a> KeyChange<'a> {
    fn event(self, class: EventClasses, name: &'static str) -> Event<'a> {
        Event { database: self.database, key: self.key, class, name }
    }

    fn is_new(self) -> bool {
        matches!(self.effect, Effect::Written { is_new: true, .. })
    }

    fn expires(self) -> bool {
        matches!(self.effect, Effect::Written { expires: true, .. })
    }
}

/// The changes of single keys. Some commands change a key several times, but must have only one event for it:
/// HEXPIRE deletes a hash and stores it again with fields that can expire, and HSET may write a hash twice.
/// So consecutive changes of a key are merged.
fn key_changes<'a>(changes: &'a [(Database, Change)], is_hash_command: bool) -> Vec<KeyChange<'a>> {
    let mut merged: Vec<KeyChange<'a>> = Vec::with_capacity(changes.len());
    for (database, change) in changes {
        let Change::Key(key, effect) = change else { continue };
        let mut latest = KeyChange { database: *database, key, effect: *effect };
        let is_write = matches!(effect, Effect::Written { .. } | Effect::Unchanged);
        let previous = merged.last().filter(|last| (last.database, last.key) == (*database, key));
        match previous.map(|previous| previous.effect) {
            // The key was deleted and stored again: this counts as a write of an existing key.
            Some(Effect::Deleted) if is_write => {
                latest.effect = Effect::Written { is_new: false, expires: latest.expires() };
                merged.pop();
            }
            // Only the first write shows whether the key is new.
            Some(written @ Effect::Written { .. }) if is_write && is_hash_command => {
                latest.effect = written;
                merged.pop();
            }
            // The second write shows whether the value has changed.
            Some(Effect::Unchanged) if is_write && is_hash_command => drop(merged.pop()),
            _ => {}
        }
        merged.push(latest);
    }
    merged
}

/// The events of a command, in the order of Redis.
fn events<'a>(invocation: Option<&Invocation<'_>>, changes: &'a [(Database, Change)]) -> Vec<Event<'a>> {
    let Some(invocation) = invocation else {
        // Without a command, a key was only written if it is a hash whose fields have expired.
        return key_changes(changes, true)
            .into_iter()
            .map(|change| event_of(change, EventClasses::HASH, "hexpired"))
            .collect();
    };
    let (command, args) = (invocation.command, invocation.arguments());
    if names_its_events(command.name) {
        return named_events(command, changes);
    }
    let mut changes = key_changes(changes, command.group == "hash");
    let mut events = Vec::with_capacity(changes.len());
    if finds_all_keys_first(command.name) {
        let expired = changes.extract_if(.., |change| change.effect == Effect::Expired);
        events.extend(expired.map(|change| change.event(EventClasses::EXPIRED, "expired")));
    }
    match (command.name, &mut changes[..]) {
        ("_evict", changes) => {
            events.extend(changes.iter().map(|change| change.event(EventClasses::EVICTED, "evicted")));
        }
        ("rename" | "renamenx" | "move", [from, to]) => {
            let (from_event, to_event) =
                if command.name == "move" { ("move_from", "move_to") } else { ("rename_from", "rename_to") };
            events.push(to.event(EventClasses::NEW, "new"));
            events.push(from.event(EventClasses::GENERIC, from_event));
            events.push(to.event(EventClasses::GENERIC, to_event));
        }
        ("lmove" | "blmove" | "rpoplpush" | "brpoplpush", changes) => {
            let (pop, push) = pop_and_push(&args);
            // The destination changes last, but in Redis its event comes first.
            changes.rotate_right(1);
            if let [destination, source @ ..] = changes {
                if destination.is_new() {
                    events.push(destination.event(EventClasses::NEW, "new"));
                }
                events.push(destination.event(EventClasses::LIST, push));
                if source.is_empty() {
                    // Only one key has changed, so it is also the source.
                    events.push(destination.event(EventClasses::LIST, pop));
                }
                events.extend(source.iter().map(|change| event_of(*change, EventClasses::LIST, pop)));
            }
        }
        (_, changes) => {
            for change in changes {
                if change.effect == Effect::Unchanged && !reports_unchanged(command.name) {
                    continue;
                }
                let (class, name) = class_and_name(command, &args, *change);
                // In Redis, COPY deletes an existing key first, so the copy is always new.
                if change.is_new() || name == "copy_to" {
                    events.push(change.event(EventClasses::NEW, "new"));
                }
                events.push(event_of(*change, class, name));
                if name == "set" && change.expires() {
                    events.push(change.event(EventClasses::GENERIC, "expire"));
                }
            }
        }
    }
    events
}

/// Whether a command records the names of its events with `Keyspace::notify`, because it has several or none.
fn names_its_events(name: &str) -> bool {
    let is_for_fields = matches!(name, "hsetex" | "hgetex" | "hgetdel" | "hpersist");
    let expires_fields = matches!(name, "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat");
    let is_for_entries = matches!(name, "xadd" | "xdelex" | "xackdel" | "xcfgset" | "xidmprecord");
    let is_for_group = matches!(name, "xreadgroup" | "xclaim" | "xautoclaim" | "xack" | "xnack");
    is_for_fields || expires_fields || is_for_entries || is_for_group || name == "increx"
}

/// The events of a command that records their names. Before them come `expired` and `new`, and after them
/// comes `del`.
fn named_events<'a>(command: &Command, changes: &'a [(Database, Change)]) -> Vec<Event<'a>> {
    let (of_keys, mut events) = (key_changes(changes, true), Vec::new());
    for change in &of_keys {
        if change.effect == Effect::Expired {
            events.push(change.event(EventClasses::EXPIRED, "expired"));
        } else if change.is_new() {
            events.push(change.event(EventClasses::NEW, "new"));
        }
    }
    for (database, change) in changes {
        if let Change::Event(key, name) = change {
            let is_generic = matches!(*name, "expire" | "persist");
            let class = if is_generic { EventClasses::GENERIC } else { class_of(command) };
            events.push(Event { database: *database, key, class, name });
        }
    }
    let deleted = of_keys.last().filter(|change| change.effect == Effect::Deleted);
    events.extend(deleted.map(|change| change.event(EventClasses::GENERIC, "del")));
    events
}

/// The event for a change: `del` or `expired` if the key was deleted, otherwise the one with this class and
/// name.
fn event_of<'a>(change: KeyChange<'a>, class: EventClasses, name: &'static str) -> Event<'a> {
    match change.effect {
        Effect::Written { .. } | Effect::Unchanged => change.event(class, name),
        Effect::Deleted => change.event(EventClasses::GENERIC, "del"),
        Effect::Expired => change.event(EventClasses::EXPIRED, "expired"),
    }
}

/// Whether Redis looks up all keys of a command before it changes one. Then the events of expired keys come
/// first.
fn finds_all_keys_first(name: &str) -> bool {
    let moves_value = matches!(name, "lmove" | "blmove" | "rpoplpush" | "brpoplpush" | "smove");
    moves_value || matches!(name, "rename" | "renamenx" | "move" | "msetnx")
}

/// Whether a command has an event even if the value is the same as before.
fn reports_unchanged(name: &str) -> bool {
    let changes_hash = matches!(name, "hset" | "hmset" | "hincrby" | "hincrbyfloat");
    changes_hash || matches!(name, "lset" | "ltrim" | "xsetid" | "xgroup|setid")
}

/// The class of most events of a command.
fn class_of(command: &Command) -> EventClasses {
    match command.group {
        "string" | "bitmap" | "hyperloglog" => EventClasses::STRING,
        "list" => EventClasses::LIST,
        "hash" => EventClasses::HASH,
        "set" => EventClasses::SET,
        "sorted-set" | "geo" => EventClasses::SORTED_SET,
        "stream" => EventClasses::STREAM,
        _ => EventClasses::GENERIC,
    }
}

/// The class and the name of the event for a key that a command has written. In most cases, the event has the
/// name of the command.
fn class_and_name(
    command: &Command,
    args: &Arguments<'_>,
    change: KeyChange<'_>,
) -> (EventClasses, &'static str) {
    // In LMPOP and ZMPOP, the end (such as LEFT or MIN) follows the keys. A key can also be called `left`, so
    // the last of these words counts.
    let pops_from = |end: &str, opposite_end: &str| {
        let mut words = args.iter().rev().map(|word| to_option(word));
        words.find(|word| *word == end || *word == opposite_end).is_some_and(|word| word == end)
    };
    let name = match command.name {
        "getex" | "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" => {
            return (EventClasses::GENERIC, if change.expires() { "expire" } else { "persist" });
        }
        "sort" => return (EventClasses::LIST, "sortstore"),
        "_etcd" => return (EventClasses::STRING, "set"),
        "getset" | "setnx" | "setex" | "psetex" | "mset" | "msetnx" | "msetex" | "bitop" => "set",
        "incr" | "decr" | "decrby" => "incrby",
        "bitfield" => "setbit",
        "pfmerge" => "pfadd",
        "lpushx" => "lpush",
        "rpushx" => "rpush",
        "blpop" => "lpop",
        "brpop" => "rpop",
        "bzpopmin" => "zpopmin",
        "bzpopmax" => "zpopmax",
        "lmpop" | "blmpop" if pops_from("left", "right") => "lpop",
        "lmpop" | "blmpop" => "rpop",
        "hmset" | "hsetnx" => "hset",
        "smove" if change.key.as_bytes() == args[0] => "srem",
        "smove" => "sadd",
        "zadd" if increments(args) => "zincr",
        "zincrby" => "zincr",
        "zmpop" | "bzmpop" if pops_from("min", "max") => "zpopmin",
        "zmpop" | "bzmpop" => "zpopmax",
        "geoadd" => "zadd",
        "_georadiusstore" => "georadiusstore",
        "copy" => "copy_to",
        "xgroup|create" => "xgroup-create",
        "xgroup|createconsumer" => "xgroup-createconsumer",
        "xgroup|delconsumer" => "xgroup-delconsumer",
        "xgroup|destroy" => "xgroup-destroy",
        "xgroup|setid" => "xgroup-setid",
        name => name,
    };
    (class_of(command), name)
}

/// Whether ZADD has the option INCR. Options come before the first score.
fn increments(args: &Arguments<'_>) -> bool {
    let options = args[1..].iter().map(|word| to_option(word));
    let mut options = options.take_while(|word| matches!(&**word, "nx" | "xx" | "gt" | "lt" | "ch" | "incr"));
    options.any(|option| option == "incr")
}

/// The names of the two events of LMOVE and its variants: for the source, such as `lpop`, and for the
/// destination, such as `rpush`. RPOPLPUSH has no arguments for the ends: it pops from the right and pushes
/// to the left.
fn pop_and_push(args: &Arguments<'_>) -> (&'static str, &'static str) {
    let is_left = |at: usize, default: bool| args.get(at).map_or(default, |end| to_option(end) == "left");
    let pop = if is_left(2, false) { "lpop" } else { "rpop" };
    (pop, if is_left(3, true) { "lpush" } else { "rpush" })
}
