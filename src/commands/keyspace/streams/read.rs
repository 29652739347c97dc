//! XREAD and XREADGROUP: entries that were added after an id, or after the last one that a consumer group has
//! read.
//!
//! With `BLOCK`, a client waits until there is such an entry; see [`blocking`](super::super::blocking).

use quorate_base::portable::to_usize;
use quorate_base::time::Span;
use quorate_store::stream::{Group, GroupEditor, Stream, StreamEntry, StreamId};
use quorate_store::{ClusterVersion, Key, Keyspace, Rule, SupportedVersions, Value};

use super::entries::reply_entry;
use super::groups::{count_delivery, idle, is_idle};
use super::ids::{invalid, reply_id, to_id};
use super::margin::{admits_consumer, find_group};
use super::{add_consumer, no_group, see_idle_consumer, wall_time};
use crate::arguments::{Arguments, to_integer, to_key, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::reply_within;
use crate::keyspace::searches;
use crate::spec::{Command, Keys, Outcome};

/// A client that has waited without `COUNT` gets at most this number of entries.
const SERVED_MAX: usize = 1_000;

/// In cluster version 6, `CLAIM` shortens a timeout, but not below this many milliseconds.
const CLAIM_WAIT_MIN: u64 = 100;

/// About the memory of a pending entry, in bytes.
const PENDING_BYTES: usize = 96;

/// An estimate visits at most this number of entries.
const COUNTED_MAX: usize = 128;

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
    /// Whether the command is executed again for a client that waits.
    has_waited: bool,
    /// Whether the margin of a full node is used up.
    is_exhausted: bool,
}

/// The room that is left in the reply to XREADGROUP.
struct DeliveryRoom {
    bytes: usize,
    /// Whether the entries that do not fit are left for the next call. Otherwise they cause an error.
    is_partial: bool,
    /// The first entry of a partial reply may have this size, so that a consumer always makes progress.
    first_bytes: usize,
}

impl DeliveryRoom {
    /// Collects the entries that fit, and reduces the room by their size.
    fn fill(&mut self, entries: impl Iterator<Item = Value>) -> Result<Vec<Value>, CommandError> {
        if !self.is_partial {
            let taken = reply_within(self.bytes, entries)?;
            self.bytes = self.bytes.saturating_sub(taken.iter().map(Value::size).sum());
            return Ok(taken);
        }
        let mut taken = Vec::new();
        for entry in entries {
            let size = entry.size();
            if size > self.bytes.max(std::mem::take(&mut self.first_bytes)) {
                return if taken.is_empty() { Err(CommandError::reply_too_long()) } else { Ok(taken) };
            }
            self.bytes = self.bytes.saturating_sub(size);
            taken.push(entry);
        }
        Ok(taken)
    }

    /// The list of these entries, which needs a little room itself.
    fn finish(&mut self, entries: Vec<Value>) -> Value {
        self.bytes = self.bytes.saturating_sub(Value::OWN_BYTES);
        Value::Array(entries)
    }
}

/// A consumer of a group.
#[derive(Clone, Copy)]
struct Reader<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    /// With `NOACK`, entries count as acknowledged when they are delivered.
    needs_acknowledgement: bool,
    /// With `CLAIM`, pending entries come first if they have been idle for this many milliseconds.
    min_idle: Option<u64>,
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
    pub(crate) fn parse(
        args: &Arguments<'a>,
        version: ClusterVersion,
    ) -> Result<StreamRead<'a>, CommandError> {
        let mut min_idle = None;
        let is_group_read = args.is_write;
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
                ("claim", [time, rest @ ..]) if version.has(Rule::Redis8Options) => {
                    if !is_group_read {
                        return Err(only_for_groups("CLAIM"));
                    }
                    min_idle = Some(to_min_idle(time)?);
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
            return Err(unbalanced(is_group_read, version));
        }
        if is_group_read && reader.is_none() {
            return Err(CommandError::new("Missing GROUP option for XREADGROUP"));
        }
        let reader =
            reader.map(|(group, consumer)| Reader { group, consumer, needs_acknowledgement, min_idle });
        let (keys, ids) = streams.split_at(streams.len() / 2);
        Ok(StreamRead {
            block,
            count,
            reader,
            keys,
            ids,
            reply_bytes_max: args.reply_bytes_max,
            has_waited: false,
            is_exhausted: args.shortage.is_some_and(|shortage| shortage.is_exhausted),
        })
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
                (b"+", _) if !store.version().has(Rule::Redis8Options) => Err(invalid()),
                (b"+", None) => {
                    let last =
                        stream.and_then(|stream| stream.range_back(StreamId::MIN, StreamId::MAX).next());
                    Ok(Start::After(last.and_then(|entry| entry.id.previous()).unwrap_or_default()))
                }
                (b"$" | b"+", Some(_)) => Err(CommandError::new(&format!(
                    "The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
                     of this consumer by specifying a proper ID, or use the > ID to get new messages. The \
                     {id} ID would just return an empty result set.",
                    id = id.escape_ascii()
                ))),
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
        let mut room = self.delivery_room(store);
        let is_single = self.is_exhausted && room.is_partial && reader.needs_acknowledgement;
        let new_count = if is_single { Some(1) } else { self.count };
        let mut found = Vec::new();
        for (key, start) in self.keys.iter().zip(&starts) {
            let name = Value::bytes(key);
            room.bytes = room.bytes.saturating_sub(name.size());
            let entries = match start {
                Start::New => deliver_new(store, key, reader, new_count, &mut room),
                Start::After(id) => deliver_again(store, key, reader, *id, self.count, &mut room).map(Some),
            };
            match entries {
                Ok(Some(entries)) => found.extend([name, entries]),
                Ok(None) if self.has_waited => {}
                Ok(None) => see_idle_consumer(store, &Key::new(key), reader.group, reader.consumer)?,
                // The entries of the streams before are delivered already. The next call returns the others.
                Err(_) if !found.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()).map(Value::PairedMap))
    }

    fn delivery_room(&self, store: &Keyspace) -> DeliveryRoom {
        // The next command of a transaction or a script may rely on having got all entries.
        let is_partial = store.version().has(Rule::PartialDeliveries) && !store.may_be_undone();
        let (limit, first_bytes) = (self.reply_bytes_max, store.value_bytes_max());
        // A lower limit follows from the memory, which must also hold the pending entries.
        let bytes = if is_partial && limit < first_bytes { limit / 2 } else { limit };
        DeliveryRoom { bytes, is_partial, first_bytes }
    }

    /// The existing streams of XREADGROUP with their groups, and whether it makes new entries pending there.
    fn groups<'s>(&self, store: &'s Keyspace) -> impl Iterator<Item = (&'s Stream, Group, bool)> {
        self.keys.iter().zip(self.ids).filter_map(move |(key, id)| {
            let (stream, group) = find_group(store, key, self.reader?.group)?;
            Some((stream, group, *id == b">" && self.reader?.needs_acknowledgement))
        })
    }

    /// Serves a client that has waited for one of the streams. `None` if it has no new entries for the
    /// client.
    pub(crate) fn serve(&self, store: &mut Keyspace, key: &Key) -> Result<Option<Value>, CommandError> {
        let key = key.as_bytes();
        let count = Some(self.count.unwrap_or(SERVED_MAX));
        if store.version().has(Rule::BlockedCommandsRunAgain) {
            // As in Redis, the whole command is executed again.
            let again = StreamRead { count, has_waited: true, ..*self };
            return if self.reader.is_some() { again.deliver(store) } else { again.read(store) };
        }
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
                deliver_new(store, key, reader, count, &mut self.delivery_room(store))?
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

/// The error for an odd number of words after `STREAMS`.
fn unbalanced(is_group_read: bool, version: ClusterVersion) -> CommandError {
    let (name, id) = match is_group_read {
        _ if !version.has(Rule::Redis8ArgumentChecks) => ("XREAD", "ID or '$'"),
        true => ("'xreadgroup'", "ID or '>'"),
        false => ("'xread'", "ID, '+', or '$'"),
    };
    CommandError::new(&format!(
        "Unbalanced {name} list of streams: for each stream key an {id} must be specified."
    ))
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

/// Parses the milliseconds after `CLAIM`.
fn to_min_idle(word: &[u8]) -> Result<u64, CommandError> {
    let time =
        to_integer(word).map_err(|_| CommandError::new("min-idle-time is not an integer or out of range"))?;
    u64::try_from(time).map_err(|_| CommandError::new("min-idle-time must be a positive integer"))
}

/// Parses arguments without a store. If the cluster version lacks an option, the store returns an error.
fn parse_any<'a>(args: &Arguments<'a>) -> Option<StreamRead<'a>> {
    StreamRead::parse(args, SupportedVersions::default().latest).ok()
}

/// How long XREAD and XREADGROUP wait: `None` if they do not. `Some(None)`: without a limit.
///
/// In cluster version 6, no log entry serves a client when a pending entry has become idle. So with `CLAIM`,
/// the client waits no longer than that takes, and gets the entry with its next command.
pub(crate) fn wait_time(args: &Arguments<'_>, version: ClusterVersion) -> Option<Option<Span>> {
    let read = parse_any(args)?;
    let timeout = Some(read.block?.unsigned_abs()).filter(|time| *time > 0);
    let until_idle = read.reader.and_then(|reader| reader.min_idle).map(|time| time.max(CLAIM_WAIT_MIN));
    let until_idle =
        until_idle.filter(|_| version.has(Rule::Redis8Options) && !version.has(Rule::TimedClaims));
    Some(timeout.into_iter().chain(until_idle).min().map(|time| Span::milliseconds(1).times(time)))
}

/// Whether a command is XREAD or XREADGROUP with `BLOCK`, and valid in this cluster version.
pub(crate) fn has_block_option(command: &Command, arguments: &[&[u8]], version: ClusterVersion) -> bool {
    matches!(command.keys, Keys::Streams(..))
        && StreamRead::parse(&Arguments::of(command, arguments), version)
            .is_ok_and(|read| read.block.is_some())
}

/// The time after `CLAIM` and the group in the valid arguments of XREADGROUP, as one name. `None` for another
/// command. When one waiting client finds no entries, the other waiting clients with this name are skipped.
pub(crate) fn reading_group(args: &Arguments<'_>) -> Option<Vec<u8>> {
    let Reader { group, min_idle, .. } = parse_any(args)?.reader?;
    Some([&min_idle.unwrap_or(u64::MAX).to_le_bytes()[..], group].concat())
}

/// The group and the time after `CLAIM` in a name from [`reading_group`]. `None` without `CLAIM`.
pub(super) fn claiming_group(name: &[u8]) -> Option<(&[u8], u64)> {
    let (min_idle, group) = name.split_first_chunk()?;
    Some((group, u64::from_le_bytes(*min_idle))).filter(|(_, min_idle)| *min_idle < u64::MAX)
}

/// Delivers entries that no consumer of the group has got yet, and before them those that the reader claims.
/// `None` if there are none.
fn deliver_new(
    store: &mut Keyspace,
    key: &[u8],
    reader: Reader<'_>,
    count: Option<usize>,
    room: &mut DeliveryRoom,
) -> Result<Option<Value>, CommandError> {
    let (key, now, version) = (Key::new(key), wall_time(store), store.version());
    if reader.min_idle.is_some() {
        store.change(&key, |stream: &mut Stream| {
            stream.change_group(reader.group, |group| searches::count_deliveries(group.order_by_time()))
        })?;
    }
    let stream = store.collection::<Stream>(&key)?.expect("the key was checked");
    let group = stream.groups().get(reader.group).expect("the group was checked");
    let (counter, mut claimed, mut ids) = (stream.counter().in_version(version), Vec::new(), Vec::new());
    let reply = |entry: &StreamEntry<'_>, idle: u64, deliveries: u64| match reply_entry(entry) {
        Value::Array(mut parts) if reader.min_idle.is_some() => {
            parts.extend([idle, deliveries].map(|number| Value::Integer(number.cast_signed())));
            Value::Array(parts)
        }
        reply => reply,
    };
    let claimable = reader.min_idle.into_iter().flat_map(|min_idle| {
        stream
            .groups()
            .pending_by_time(&group)
            .take_while(move |(_, pending)| is_idle(now, pending, min_idle))
    });
    let claimable = claimable.filter_map(|(id, pending)| {
        searches::count_deliveries(1);
        let entry = stream.get(id)?;
        claimed.push((id, count_delivery(pending.deliveries, version)));
        Some(reply(&entry, idle(now, pending.delivered_at), pending.deliveries))
    });
    let new = group.last_id.next().into_iter().flat_map(|first| stream.range(first, StreamId::MAX));
    let new = new.map(|entry| {
        ids.push(entry.id);
        reply(&entry, 0, 0)
    });
    let entries = room.fill(claimable.chain(new).take(count.unwrap_or(usize::MAX)))?;
    // The last entry that was visited may not have fitted.
    claimed.truncate(entries.len());
    ids.truncate(entries.len() - claimed.len());
    if entries.is_empty() {
        return Ok(None);
    }
    add_consumer(store, &key, reader.group, reader.consumer)?;
    let deliver = |group: &mut GroupEditor<'_>| {
        group.keep_order(version);
        // As in Redis, only an entry that becomes pending makes the consumer active.
        let is_active =
            reader.needs_acknowledgement || !claimed.is_empty() || !version.has(Rule::ConsumerActiveTimes);
        let consumer =
            group.set_times(reader.consumer, now, |before| if is_active { Some(now) } else { before });
        let consumer = consumer.expect("it was added");
        claimed.iter().for_each(|(id, deliveries)| group.deliver(*id, &consumer, now, *deliveries));
        for id in &ids {
            counter.advance(&mut group.group, *id);
            if reader.needs_acknowledgement {
                group.deliver(*id, &consumer, now, 1);
            }
        }
    };
    store.change(&key, |stream: &mut Stream| stream.change_group(reader.group, deliver))?;
    Ok(Some(room.finish(entries)))
}

/// Returns the entries after an id that were delivered to the consumer before, and not acknowledged.
fn deliver_again(
    store: &mut Keyspace,
    key: &[u8],
    reader: Reader<'_>,
    id: StreamId,
    count: Option<usize>,
    room: &mut DeliveryRoom,
) -> Result<Value, CommandError> {
    let (key, now, version) = (Key::new(key), wall_time(store), store.version());
    add_consumer(store, &key, reader.group, reader.consumer)?;
    let stream = store.collection::<Stream>(&key)?.expect("the key was checked");
    let groups = stream.groups();
    let group = groups.get(reader.group).expect("the group was checked");
    let consumer = groups.consumer(&group, reader.consumer).expect("it was added");
    let mut delivered = Vec::new();
    let first = id.next();
    let pending = first.into_iter().flat_map(|first| groups.owned(&group, &consumer, first, StreamId::MAX));
    let entries = room.fill(pending.take(count.unwrap_or(usize::MAX)).map(|(id, pending)| {
        // `None` if the entry was deleted.
        let entry = stream.get(id);
        delivered.push(entry.is_some().then(|| (id, count_delivery(pending.deliveries, version))));
        entry.map_or_else(|| Value::Array(vec![reply_id(id), Value::NilArray]), |entry| reply_entry(&entry))
    }))?;
    delivered.truncate(entries.len());
    let deliver = |group: &mut GroupEditor<'_>| {
        group.keep_order(version);
        let active_at = |before| if version.has(Rule::ConsumerActiveTimes) { before } else { Some(now) };
        let consumer = group.set_times(reader.consumer, now, active_at).expect("it was added");
        delivered
            .iter()
            .flatten()
            .for_each(|(id, deliveries)| group.deliver(*id, &consumer, now, *deliveries));
    };
    store.change(&key, |stream: &mut Stream| stream.change_group(reader.group, deliver))?;
    Ok(room.finish(entries))
}

/// Whether XREADGROUP stays within the bounds of [`margin`](super::margin).
pub(super) fn is_bounded(store: &Keyspace, args: &Arguments<'_>) -> bool {
    let Some(read @ StreamRead { reader: Some(reader), .. }) = parse_any(args) else { return true };
    read.groups(store).all(|(stream, group, adds_pending)| {
        // The first CLAIM builds an index of all pending entries.
        let adds_index = reader.min_idle.is_some() && !stream.groups().is_ordered_by_time(&group);
        let has_new = group.last_id < stream.totals().last_id;
        admits_consumer(stream, &group, reader.consumer)
            && (stream.groups().pending_count(&group) == 0 || !(adds_pending && has_new || adds_index))
    })
}

/// About the memory of the entries that XREADGROUP makes pending, in bytes.
pub(super) fn pending_bytes(store: &Keyspace, args: &Arguments<'_>) -> usize {
    let Some(read) = parse_any(args) else { return 0 };
    let wanted = read.count.unwrap_or(usize::MAX);
    let counts = read.groups(store).filter(|(.., adds_pending)| *adds_pending).map(|(stream, group, _)| {
        let new = group.last_id.next().into_iter().flat_map(|first| stream.range(first, StreamId::MAX));
        // Only a few entries are counted. If there are more, all entries of the stream may be new.
        let counted = if wanted > COUNTED_MAX { new.take(COUNTED_MAX).count() } else { wanted };
        if counted < COUNTED_MAX { counted } else { wanted.min(stream.len()) }
    });
    counts.fold(0, usize::saturating_add).saturating_mul(PENDING_BYTES)
}

/// XREAD without waiting.
pub(super) fn read(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(StreamRead::parse(args, store.version())?.read(store)?.unwrap_or(Value::NilArray))
}

/// XREADGROUP without waiting.
pub(super) fn read_group(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(StreamRead::parse(args, store.version())?.deliver(store)?.unwrap_or(Value::NilArray))
}
