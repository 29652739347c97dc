//! XREAD and XREADGROUP: entries that were added after an id, or after the last one that a consumer group has
//! read.
//!
//! With `BLOCK`, a client waits until there is such an entry; see [`blocking`](super::super::blocking).

use quorate_base::portable::to_usize;
use quorate_base::time::Span;
use quorate_store::stream::{GroupEditor, Stream, StreamId};
use quorate_store::{Key, Keyspace, Value};

use super::entries::reply_entry;
use super::ids::{reply_id, to_id};
use super::{add_consumer, no_group, wall_time};
use crate::arguments::{Arguments, to_integer, to_key, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::reply_within;
use crate::spec::Outcome;

/// A client that has waited without `COUNT` gets at most this number of entries.
const SERVED_MAX: usize = 1_000;

/// The parsed arguments of XREAD and XREADGROUP.
pub(crate) struct StreamRead<'a> {
    /// How long to wait; 0 without a limit. `None`: do not wait.
    block: Option<i64>,
    /// Maximum number of entries of each stream.
    count: Option<usize>,
    reader: Option<Reader<'a>>,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
    reply_bytes_max: usize,
}

/// A consumer of a group.
#[derive(Clone, Copy)]
struct Reader<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    /// With `NOACK`, entries count as acknowledged when they are delivered.
    needs_acknowledgement: bool,
}

/// Which entries of a stream are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    /// Those with a higher id. For a group: those of them that were delivered to the consumer before.
    After(StreamId),
    /// Those that were not delivered to a consumer of the group yet.
    New,
}

impl<'a> StreamRead<'a> {
    /// Parses the arguments up to the ids, which [`StreamRead::starts`] parses.
    pub(crate) fn parse(args: &Arguments<'a>) -> Result<StreamRead<'a>, CommandError> {
        let is_group_read = args.command == "xreadgroup";
        let (mut block, mut count, mut reader, mut needs_acknowledgement) = (None, None, None, true);
        let only_for_groups = |option: &str| {
            let text =
                format!("The {option} option is only supported by XREADGROUP. You called XREAD instead.");
            CommandError::new(&text)
        };
        let mut words = args.from(0);
        let streams = loop {
            let (option, rest) = words.split_first().ok_or_else(CommandError::syntax)?;
            words = match (&*to_option(option), rest) {
                ("block", [time, rest @ ..]) => {
                    block = Some(to_block(time)?);
                    rest
                }
                ("count", [number, rest @ ..]) => {
                    count = to_usize(to_integer(number)?).filter(|count| *count > 0);
                    rest
                }
                ("streams", [_, ..]) => break rest,
                ("group", [group, consumer, rest @ ..]) => {
                    if !is_group_read {
                        return Err(only_for_groups("GROUP"));
                    }
                    reader = Some((*group, *consumer));
                    rest
                }
                ("noack", rest) => {
                    if !is_group_read {
                        return Err(only_for_groups("NOACK"));
                    }
                    needs_acknowledgement = false;
                    rest
                }
                _ => return Err(CommandError::syntax()),
            };
        };
        if !streams.len().is_multiple_of(2) {
            let text =
                "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
            return Err(CommandError::new(text));
        }
        if is_group_read && reader.is_none() {
            return Err(CommandError::new("Missing GROUP option for XREADGROUP"));
        }
        let reader = reader.map(|(group, consumer)| Reader { group, consumer, needs_acknowledgement });
        let (keys, ids) = streams.split_at(streams.len() / 2);
        Ok(StreamRead { block, count, reader, keys, ids, reply_bytes_max: args.reply_bytes_max })
    }

    /// The keys of the streams.
    pub(crate) fn keys(&self) -> Result<Vec<Key>, CommandError> {
        crate::arguments::to_keys(self.keys)
    }

    /// Parses the ids. As in Redis, the type of each key and its group are checked first.
    fn starts(&self, store: &Keyspace) -> Result<Vec<Start>, CommandError> {
        let start = |(key, id): (&&[u8], &&[u8])| {
            let stream = store.collection::<Stream>(&to_key(key)?)?;
            if let Some(Reader { group, .. }) = self.reader
                && stream.and_then(|stream| stream.groups().get(group)).is_none()
            {
                return Err(no_group(key, group, " in XREADGROUP with GROUP option"));
            }
            match (*id, self.reader) {
                (b"$", None) => Ok(Start::After(stream.map_or(StreamId::MIN, |it| it.totals().last_id))),
                (b"$", Some(_)) => Err(CommandError::new(
                    "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of \
                     this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID \
                     would just return an empty result set.",
                )),
                (b">", Some(_)) => Ok(Start::New),
                (b">", None) => Err(CommandError::new(
                    "The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
                     <consumer> option.",
                )),
                _ => to_id(id, 0).map(Start::After),
            }
        };
        self.keys.iter().zip(self.ids).map(start).collect()
    }

    /// The arguments to store for a client that has to wait. `$` is replaced by the present last id:
    /// evaluated later, it would skip the entries that the client waits for.
    pub(crate) fn waiting_arguments(
        &self,
        store: &Keyspace,
        args: &Arguments<'_>,
    ) -> Result<Vec<Vec<u8>>, CommandError> {
        let mut words: Vec<Vec<u8>> = args.iter().map(|word| word.to_vec()).collect();
        let ids_at = words.len() - self.ids.len();
        for (word, start) in words[ids_at..].iter_mut().zip(self.starts(store)?) {
            if let Start::After(id) = start {
                *word = id.to_string().into_bytes();
            }
        }
        Ok(words)
    }

    /// For each stream of XREAD: its key, the lowest id to read, and the maximum number of entries. `work`
    /// counts the entries in these ranges to estimate how long the command takes.
    pub(super) fn ranges(
        &self,
        store: &Keyspace,
    ) -> Result<impl Iterator<Item = (Key, StreamId, usize)>, CommandError> {
        let count = self.count.unwrap_or(usize::MAX);
        Ok(self.keys()?.into_iter().zip(self.starts(store)?).filter_map(move |(key, start)| match start {
            Start::After(id) => Some((key, id.next()?, count)),
            Start::New => None,
        }))
    }

    /// XREAD: the new entries of all streams. `None` if there are none.
    pub(crate) fn read(&self, store: &Keyspace) -> Result<Option<Value>, CommandError> {
        let mut bytes_max = self.reply_bytes_max;
        let mut found = Vec::new();
        for (key, start) in self.keys.iter().zip(self.starts(store)?) {
            let Start::After(id) = start else { continue };
            if let Some(entries) = self.read_after(store, key, id, self.count, &mut bytes_max)? {
                found.extend([Value::bytes(key), entries]);
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()).map(Value::PairedMap))
    }

    /// For XREAD: up to `count` entries of one stream with an id above `id`; `None` if there are none.
    /// `bytes_max` is the room that remains in the reply, and is reduced by their size.
    fn read_after(
        &self,
        store: &Keyspace,
        key: &[u8],
        id: StreamId,
        count: Option<usize>,
        bytes_max: &mut usize,
    ) -> Result<Option<Value>, CommandError> {
        let Some((stream, first)) = store.collection::<Stream>(&Key::new(key))?.zip(id.next()) else {
            return Ok(None);
        };
        let entries = stream.range(first, StreamId::MAX).take(count.unwrap_or(usize::MAX));
        let entries = reply_within(*bytes_max, entries.map(|entry| reply_entry(&entry)))?;
        Ok(finish(entries, bytes_max))
    }

    /// XREADGROUP: delivers entries of all streams to the consumer. `None` if there are none.
    pub(crate) fn deliver(&self, store: &mut Keyspace) -> Result<Option<Value>, CommandError> {
        let reader = self.reader.expect("it was parsed as XREADGROUP");
        let starts = self.starts(store)?;
        let mut bytes_max = self.reply_bytes_max;
        let mut found = Vec::new();
        for (key, start) in self.keys.iter().zip(&starts) {
            let name = Value::bytes(key);
            bytes_max = bytes_max.saturating_sub(name.size());
            let entries = match start {
                Start::New => deliver_new(store, key, reader, self.count, &mut bytes_max),
                Start::After(id) => {
                    deliver_again(store, key, reader, *id, self.count, &mut bytes_max).map(Some)
                }
            };
            match entries {
                Ok(Some(entries)) => found.extend([name, entries]),
                Ok(None) => {}
                // The entries of the streams before are delivered already. The next call returns the others.
                Err(_) if !found.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()).map(Value::PairedMap))
    }

    /// Serves a client that has waited for one of the streams. `None` if it has no new entries for the
    /// client.
    pub(crate) fn serve(&self, store: &mut Keyspace, key: &Key) -> Result<Option<Value>, CommandError> {
        let key = key.as_bytes();
        let count = Some(self.count.unwrap_or(SERVED_MAX));
        let mut bytes_max = self.reply_bytes_max;
        let entries = match self.reader {
            Some(reader) => {
                let stream = store.collection::<Stream>(&Key::new(key)).ok().flatten();
                let stream =
                    stream.ok_or_else(|| CommandError("UNBLOCKED the stream key no longer exists".into()))?;
                if stream.groups().get(reader.group).is_none() {
                    let text = "NOGROUP the consumer group this client was blocked on no longer exists";
                    return Err(CommandError(text.into()));
                }
                deliver_new(store, key, reader, count, &mut bytes_max)?
            }
            None => {
                let at =
                    self.keys.iter().position(|name| *name == key).expect("the client waits for this key");
                self.read_after(store, key, to_id(self.ids[at], 0)?, count, &mut bytes_max)?
            }
        };
        Ok(entries.map(|entries| Value::PairedMap(vec![Value::bytes(key), entries])))
    }
}

/// The reply with these entries, unless there are none. Reduces the room for the next ones.
fn finish(entries: Vec<Value>, bytes_max: &mut usize) -> Option<Value> {
    let entries = Some(entries).filter(|entries| !entries.is_empty()).map(Value::Array)?;
    *bytes_max = bytes_max.saturating_sub(entries.size());
    Some(entries)
}

/// Parses the milliseconds after `BLOCK`.
fn to_block(word: &[u8]) -> Result<i64, CommandError> {
    let time = to_integer(word);
    let time = time.map_err(|_| CommandError::new("timeout is not an integer or out of range"))?;
    if time < 0 { Err(CommandError::new("timeout is negative")) } else { Ok(time) }
}

/// How long XREAD and XREADGROUP wait: `None` if they do not. `Some(None)`: without a limit.
pub(crate) fn wait_time(args: &Arguments<'_>) -> Option<Option<Span>> {
    let time = StreamRead::parse(args).ok()?.block?;
    Some(Some(Span::milliseconds(1).times(time.unsigned_abs())).filter(|span| *span > Span(0)))
}

/// The group in the valid arguments of XREADGROUP. `None` for another command. When one waiting client finds
/// no new entries, the other waiting clients of its group are skipped.
pub(crate) fn reading_group<'a>(args: &Arguments<'a>) -> Option<&'a [u8]> {
    StreamRead::parse(args).ok()?.reader.map(|reader| reader.group)
}

/// Delivers entries that no consumer of the group has got yet. `None` if there are none.
fn deliver_new(
    store: &mut Keyspace,
    key: &[u8],
    reader: Reader<'_>,
    count: Option<usize>,
    bytes_max: &mut usize,
) -> Result<Option<Value>, CommandError> {
    let (key, now) = (Key::new(key), wall_time(store));
    let stream = store.collection::<Stream>(&key)?.expect("the key was checked");
    let group = stream.groups().get(reader.group).expect("the group was checked");
    let (counter, mut ids) = (stream.counter(), Vec::new());
    let first = group.last_id.next();
    let new = first.into_iter().flat_map(|first| stream.range(first, StreamId::MAX));
    let entries = new.take(count.unwrap_or(usize::MAX)).map(|entry| {
        ids.push(entry.id);
        reply_entry(&entry)
    });
    let entries = reply_within(*bytes_max, entries)?;
    if entries.is_empty() {
        return Ok(None);
    }
    add_consumer(store, &key, reader.group, reader.consumer)?;
    let deliver = |group: &mut GroupEditor<'_>| {
        let consumer = group.see_consumer(reader.consumer, now).expect("it was added");
        for id in &ids {
            counter.advance(&mut group.group, *id);
            if reader.needs_acknowledgement {
                group.deliver(*id, &consumer, now, 1);
            }
        }
    };
    store.change(&key, |stream: &mut Stream| stream.change_group(reader.group, deliver))?;
    Ok(finish(entries, bytes_max))
}

/// Returns the entries after an id that were delivered to the consumer before, and not acknowledged.
fn deliver_again(
    store: &mut Keyspace,
    key: &[u8],
    reader: Reader<'_>,
    id: StreamId,
    count: Option<usize>,
    bytes_max: &mut usize,
) -> Result<Value, CommandError> {
    let (key, now) = (Key::new(key), wall_time(store));
    add_consumer(store, &key, reader.group, reader.consumer)?;
    let stream = store.collection::<Stream>(&key)?.expect("the key was checked");
    let groups = stream.groups();
    let group = groups.get(reader.group).expect("the group was checked");
    let consumer = groups.consumer(&group, reader.consumer).expect("it was added");
    let mut delivered = Vec::new();
    let first = id.next();
    let pending = first.into_iter().flat_map(|first| groups.owned(&group, &consumer, first, StreamId::MAX));
    let entries = pending.take(count.unwrap_or(usize::MAX)).map(|(id, pending)| match stream.get(id) {
        Some(entry) => {
            delivered.push((id, pending.deliveries + 1));
            reply_entry(&entry)
        }
        // The entry was deleted.
        None => Value::Array(vec![reply_id(id), Value::NilArray]),
    });
    let entries = reply_within(*bytes_max, entries)?;
    let deliver = |group: &mut GroupEditor<'_>| {
        let consumer = group.see_consumer(reader.consumer, now).expect("it was added");
        delivered.iter().for_each(|(id, deliveries)| group.deliver(*id, &consumer, now, *deliveries));
    };
    store.change(&key, |stream: &mut Stream| stream.change_group(reader.group, deliver))?;
    let entries = Value::Array(entries);
    *bytes_max = bytes_max.saturating_sub(entries.size());
    Ok(entries)
}

/// XREAD without waiting.
pub(super) fn read(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(StreamRead::parse(args)?.read(store)?.unwrap_or(Value::NilArray))
}

/// XREADGROUP without waiting.
pub(super) fn read_group(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(StreamRead::parse(args)?.deliver(store)?.unwrap_or(Value::NilArray))
}
