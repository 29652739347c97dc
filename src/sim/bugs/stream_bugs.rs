//! Injected bugs in the commands for streams.
//!
//! Like those in `command_bugs.rs`, most of them are injected only into the store of the oracle, and its
//! independent model must find them.

use quorate_commands as commands;
use quorate_commands::{Batch, Invocation, Update};
use quorate_store::stream::{Stream, StreamId};
use quorate_store::{BlockedId, Database, Key, Store, Value};

use super::bug::Bug;
use crate::workload::requests::{TOO_LONG, add_copy, words};

/// Applies a log entry to the store of the oracle, with a bug in the commands for streams.
pub(crate) fn apply_with_stream_bug(bug: Bug, store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    let names: Vec<&str> = update.commands.map(|invocation| invocation.command.name).collect();
    match bug {
        // The reply is right, but the command has no effect.
        Bug::ForgetAcknowledgement if names == ["xack"] => return apply_without_effect(store, update),
        Bug::ClaimWithoutEffect if names == ["xautoclaim"] => return apply_without_effect(store, update),
        Bug::MissWaitingReaders if names == ["xadd"] => {
            let waiting = std::mem::take(store.blocked_mut());
            let replies = commands::apply(store, update);
            *store.blocked_mut() = waiting;
            return replies;
        }
        Bug::LoseUnreturnedEntries => {
            let mut replies = commands::apply(store, update);
            for reply in &mut replies {
                hide_delivered_entries(reply);
            }
            return replies;
        }
        Bug::ReuseIds if names == ["xadd"] => change_streams(store, |stream| {
            let last = stream.range_back(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id);
            stream.set_last_id(last.unwrap_or_default(), None, None);
        }),
        Bug::DeliverAgain if names == ["xreadgroup"] => change_streams(store, |stream| {
            stream.change_group(b"g", |group| {
                group.group.last_id = group.group.last_id.previous().unwrap_or_default();
            });
        }),
        _ => {}
    }
    let mut altered = Batch::default();
    for invocation in update.commands {
        altered.select(invocation.database);
        match alter(bug, &invocation) {
            Some(batch) => altered.append(&batch),
            None => add_copy(&mut altered, &invocation),
        }
    }
    let (stamp, once, commands) = (update.stamp, update.once.clone(), altered.commands());
    let is_altered = matches!(bug, Bug::IgnoreMaximumLength | Bug::AcknowledgeAtDelivery | Bug::StartTooLate);
    if is_altered && names.iter().any(|name| name.starts_with('x') || *name == "_block") {
        commands::apply(store, &Update { stamp, once, commands, ..Update::default() })
    } else {
        commands::apply(store, update)
    }
}

/// If this is the reply to a transaction of
/// [`random_transaction`](crate::workload::streams::random_transaction) that
/// lacks one of two streams, replaces the reply of XREADGROUP by an error. Both streams have new entries.
/// This is the injected bug `LoseUnreturnedEntries`. Returns whether the reply was changed.
pub(crate) fn hide_delivered_entries(reply: &mut Value) -> bool {
    let Value::Array(replies) = reply else { return false };
    let [Value::Bytes(_), Value::Bytes(_), read] = &mut replies[..] else { return false };
    let streams = match read {
        Value::PairedMap(names_and_entries) => names_and_entries.len() / 2,
        Value::Array(streams) if matches!(streams.first(), Some(Value::Array(_))) => streams.len(),
        _ => 0,
    };
    if streams == 1 {
        *read = Value::Error(TOO_LONG.into());
    }
    streams == 1
}

/// For injected bugs: returns the correct replies to a log entry, but executes it only on a copy of the
/// store. The store itself executes `_expire` instead, so that its clock still advances.
fn apply_without_effect(store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    let replies = commands::apply(&mut store.clone(), update);
    let nothing = Batch::one(&["_expire"]);
    commands::apply(
        store,
        &Update { stamp: update.stamp, commands: nothing.commands(), ..Update::default() },
    );
    replies
}

/// The commands that are executed instead of this one. `None` if the bug does not affect it.
fn alter(bug: Bug, invocation: &Invocation<'_>) -> Option<Batch> {
    if let Some(mut inner) = invocation.blocking() {
        let (inner, args) = (inner.next()?, invocation.arguments());
        let [node, request] = [0, 1].map(|at| std::str::from_utf8(args[at]).expect("a number"));
        let id = BlockedId { node: node.parse().ok()?, request: request.parse().ok()? };
        return alter(bug, &inner).map(|batch| commands::blocking(id, &batch));
    }
    let mut words = words(invocation);
    match (bug, words[0], words.last().copied()) {
        (Bug::IgnoreMaximumLength, b"xadd", _) if words[2] == b"MAXLEN" => drop(words.drain(2..4)),
        (Bug::AcknowledgeAtDelivery, b"xreadgroup", Some(b">")) => words.insert(4, b"NOACK"),
        (Bug::StartTooLate, b"xread", Some(b"$")) => *words.last_mut()? = b"0-1000",
        _ => return None,
    }
    Some(Batch::one(&words))
}

/// Changes all streams of a store.
pub(crate) fn change_streams(store: &mut Store, change: impl Fn(&mut Stream)) {
    store.databases_mut().change(Database::default(), |space| {
        let keys: Vec<Key> = space.walk(std::ops::Bound::Unbounded).map(|(key, _)| key.to_key()).collect();
        for key in keys {
            if space.collection::<Stream>(&key).is_ok() {
                space.change(&key, &change).expect("the type was checked");
            }
        }
    });
}

/// Injects bugs into the streams of a snapshot that a node has received, or has loaded at its start.
pub(crate) fn alter_snapshot(bug: Option<Bug>, store: &mut Store) {
    match bug {
        Some(Bug::OmitGroupsFromSnapshots) => change_streams(store, |stream| {
            drop(stream.destroy_group(b"g"));
        }),
        Some(Bug::RestoreLastIdFromEntries) => change_streams(store, |stream| {
            let last = stream.range_back(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id);
            stream.set_last_id(last.unwrap_or_default(), None, None);
        }),
        _ => {}
    }
}
