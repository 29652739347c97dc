//! XINFO: what a stream, its groups and their consumers consist of.

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_base::portable::to_usize;
use quorate_store::stream::{Group, Stream, StreamId};
use quorate_store::{ClusterVersion, Keyspace, Rule, Value};

use super::entries::reply_entry;
use super::groups::idle;
use super::ids::reply_id;
use super::{group_of, stream_of};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::{reply, reply_within};
use crate::spec::Outcome;

/// `XINFO STREAM key FULL` returns this number of entries of each list without `COUNT`.
const FULL_COUNT: usize = 10;

/// The reply for a time of a consumer that has never got an entry.
const NEVER: Value = Value::Integer(-1);

fn existing<'s>(store: &'s Keyspace, args: &Arguments<'_>) -> Result<&'s Stream, CommandError> {
    stream_of(store, args)?.ok_or_else(CommandError::no_such_key)
}

/// Fields with their names.
fn map(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::Map(fields.into_iter().flat_map(|(name, value)| [Value::bytes(name.as_bytes()), value]).collect())
}

/// The fields of a reply that the cluster version has. Version 6 has added the field `new`.
fn map_in<const N: usize>(version: ClusterVersion, new: &str, fields: [(&'static str, Value); N]) -> Value {
    map(fields.into_iter().filter(|(name, _)| version.has(Rule::Redis8Replies) || *name != new))
}

fn number(number: u64) -> Value {
    Value::Integer(number.cast_signed())
}

/// `XINFO STREAM key [FULL [COUNT count]]`
pub(super) fn stream(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let stream = existing(store, args)?;
    let count = match args[1..] {
        [] => None,
        [full] if to_option(full) == "full" => Some(FULL_COUNT),
        [full, option, count] if to_option(full) == "full" && to_option(option) == "count" => {
            let count = to_usize(to_integer(count)?).unwrap_or(FULL_COUNT);
            Some(if count == 0 { usize::MAX } else { count })
        }
        _ => {
            let text = "unknown subcommand or wrong number of arguments for 'stream'. Try XINFO HELP.";
            return Err(CommandError::new(text));
        }
    };
    let totals = stream.totals();
    let blocks = stream.block_count();
    let mut fields = vec![
        ("length", Value::count(stream.len())),
        ("radix-tree-keys", Value::count(blocks)),
        ("radix-tree-nodes", Value::count(blocks + 1)),
        ("last-generated-id", reply_id(totals.last_id)),
        ("max-deleted-entry-id", reply_id(totals.max_deleted_id)),
        ("entries-added", number(totals.added)),
        ("recorded-first-entry-id", reply_id(stream.first_id().unwrap_or_default())),
    ];
    if store.version().has(Rule::Redis8Replies) {
        let (deduplication, (producers, messages)) = (stream.deduplication(), stream.remembered_counts());
        fields.extend([
            ("idmp-duration", number(deduplication.seconds.into())),
            ("idmp-maxsize", number(deduplication.messages_max.into())),
            ("pids-tracked", Value::count(producers)),
            ("iids-tracked", Value::count(messages)),
            ("iids-added", number(deduplication.added)),
            ("iids-duplicates", number(deduplication.duplicates)),
        ]);
    }
    let (all, back) = (|| stream.range(StreamId::MIN, StreamId::MAX), StreamId::MAX);
    if let Some(count) = count {
        let entries = reply(all().take(count).map(|entry| reply_entry(&entry)))?;
        let mut room = REPLY_BYTES_MAX;
        let groups = stream.groups();
        let groups = groups
            .iter()
            .map(|(name, group)| full_group(stream, store.version(), name, &group, count, &mut room));
        let groups = groups.collect::<Result<Vec<Value>, CommandError>>()?;
        fields.extend([("entries", Value::Array(entries)), ("groups", Value::Array(groups))]);
    } else {
        let entry = |entry: Option<_>| entry.map_or(Value::Nil, |entry| reply_entry(&entry));
        fields.extend([
            ("groups", Value::count(stream.groups().len())),
            ("first-entry", entry(all().next())),
            ("last-entry", entry(stream.range_back(StreamId::MIN, back).next())),
        ]);
    }
    Ok(map(fields))
}

fn entries_read(group: &Group) -> Value {
    group.entries_read.map_or(Value::Nil, number)
}

fn lag(stream: &Stream, version: ClusterVersion, group: &Group) -> Value {
    stream.counter().in_version(version).lag(group).map_or(Value::Nil, Value::Integer)
}

/// A group for `XINFO STREAM key FULL`, with up to `count` pending entries in each list. `room` is the number
/// of bytes that remain for such lists in the reply, and is reduced by those of this group.
fn full_group(
    stream: &Stream,
    version: ClusterVersion,
    name: &[u8],
    group: &Group,
    count: usize,
    room: &mut usize,
) -> Result<Value, CommandError> {
    let groups = stream.groups();
    let mut list = |values: &mut dyn Iterator<Item = Value>| {
        let values = Value::Array(reply_within(*room, values)?);
        *room = room.saturating_sub(values.size());
        Ok::<Value, CommandError>(values)
    };
    let pending =
        list(&mut groups.pending(group, StreamId::MIN, StreamId::MAX).take(count).map(|(id, pending)| {
            let owner = Value::bytes(groups.owner(group, &pending));
            let (time, deliveries) = (number(pending.delivered_at.0), number(pending.deliveries));
            Value::Array(vec![reply_id(id), owner, time, deliveries])
        }))?;
    let mut consumers = Vec::new();
    for (name, consumer) in groups.consumers(group) {
        let owned = groups.owned(group, &consumer, StreamId::MIN, StreamId::MAX).take(count);
        let owned = list(&mut owned.map(|(id, pending)| {
            Value::Array(vec![reply_id(id), number(pending.delivered_at.0), number(pending.deliveries)])
        }))?;
        consumers.push(map_in(
            version,
            "active-time",
            [
                ("name", Value::bytes(name)),
                ("seen-time", number(consumer.seen_at.0)),
                ("active-time", consumer.active_at.map_or(NEVER, |time| number(time.0))),
                ("pel-count", Value::count(groups.owned_count(group, &consumer))),
                ("pending", owned),
            ],
        ));
    }
    Ok(map_in(
        version,
        "nacked-count",
        [
            ("name", Value::bytes(name)),
            ("last-delivered-id", reply_id(group.last_id)),
            ("entries-read", entries_read(group)),
            ("lag", lag(stream, version, group)),
            ("pel-count", Value::count(groups.pending_count(group))),
            ("nacked-count", Value::count(groups.released_count(group))),
            ("pending", pending),
            ("consumers", Value::Array(consumers)),
        ],
    ))
}

/// `XINFO GROUPS key`
pub(super) fn groups(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let stream = existing(store, args)?;
    let groups = stream.groups();
    let all = groups.iter().map(|(name, group)| {
        map([
            ("name", Value::bytes(name)),
            ("consumers", Value::count(groups.consumers(&group).len())),
            ("pending", Value::count(groups.pending_count(&group))),
            ("last-delivered-id", reply_id(group.last_id)),
            ("entries-read", entries_read(&group)),
            ("lag", lag(stream, store.version(), &group)),
        ])
    });
    reply(all).map(Value::Array)
}

/// `XINFO CONSUMERS key group`
pub(super) fn consumers(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let stream = existing(store, args)?;
    let (group, groups) = (group_of(stream, args)?, stream.groups());
    let now = store.wall_offset().wall(store.now());
    let all = groups.consumers(&group).map(|(name, consumer)| {
        map_in(
            store.version(),
            "inactive",
            [
                ("name", Value::bytes(name)),
                ("pending", Value::count(groups.owned_count(&group, &consumer))),
                ("idle", number(idle(now, consumer.seen_at))),
                ("inactive", consumer.active_at.map_or(NEVER, |time| number(idle(now, time)))),
            ],
        )
    });
    reply(all).map(Value::Array)
}
