//! Streams: entries, groups of consumers, and entries that are pending.
//!
//! A stream consists of listpacks with entries, followed by its last id and its groups.

use std::collections::BTreeMap;
use std::io::BufRead;

use quorate_base::limits::{RESTORED_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_store::stream::{Deduplication, StreamId};

use super::encoding::{ReadError, Reader};
use super::packed::{Damaged, Element, Form, Packed};
use super::value::{Give, Part, Skipped, bounded_string};

/// An entry of a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The id.
    pub id: StreamId,
    /// Fields and values in turn.
    pub fields: Vec<Vec<u8>>,
}

/// The properties of a stream apart from its entries.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct StreamInfo {
    /// The highest id that was ever added.
    pub last_id: StreamId,
    /// The highest id that was deleted.
    pub highest_deleted_id: StreamId,
    /// The number of entries that were ever added; before Redis 7, that of the present entries.
    pub entries_added: u64,
}

/// A group of consumers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Group {
    /// The name.
    pub name: Vec<u8>,
    /// The last entry that a consumer has received.
    pub last_delivered_id: StreamId,
    /// The number of entries that the group has read. `None` if it is unknown.
    pub entries_read: Option<u64>,
    /// The consumers.
    pub consumers: Vec<Consumer>,
}

/// A consumer of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumer {
    /// The name.
    pub name: Vec<u8>,
    /// When the consumer has last sent a command: Unix time in milliseconds.
    pub seen_at: u64,
    /// When the consumer has last received an entry. `None` if never, or before Redis 7.2.
    pub active_at: Option<u64>,
    /// The entries that the consumer has received and not acknowledged, in the order of their ids.
    pub pending: Vec<PendingEntry>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingEntry {
    /// The id. The entry may have been deleted.
    pub id: StreamId,
    /// The time of the last delivery: Unix time in milliseconds.
    pub delivered_at: u64,
    /// The number of deliveries.
    pub deliveries: u64,
}

/// What a stream remembers to recognize messages that producers add twice (`XADD IDMP`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Producers {
    /// How long a message is remembered.
    pub seconds: u64,
    /// How many messages of each producer are remembered.
    pub messages_max: u64,
    /// The remembered messages. Those of a producer are adjacent, the oldest first.
    pub messages: Vec<Message>,
    /// The number of messages that were ever remembered.
    pub added: u64,
    /// The number of messages that were recognized as repeated.
    pub duplicates: u64,
}

impl Producers {
    /// The state with these settings and counters, and without messages.
    pub fn of(state: &Deduplication) -> Producers {
        Producers {
            seconds: state.seconds.into(),
            messages_max: state.messages_max.into(),
            messages: Vec::new(),
            added: state.added,
            duplicates: state.duplicates,
        }
    }

    /// Whether a new stream has the same settings, and there are no messages. Then the part is left out.
    pub fn is_unused(&self) -> bool {
        let Deduplication { seconds, messages_max, .. } = Deduplication::default();
        self.messages.is_empty() && (self.seconds, self.messages_max) == (seconds.into(), messages_max.into())
    }

    /// The size of the names of producers and messages, and of the ids, in bytes.
    pub fn bytes(&self) -> usize {
        self.messages.iter().map(Message::bytes).sum()
    }
}

/// A message that a stream remembers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The name of its producer.
    pub producer: Vec<u8>,
    /// The name that the producer has given to it.
    pub name: Vec<u8>,
    /// The id of its entry, which may have been deleted.
    pub id: StreamId,
}

impl Message {
    fn bytes(&self) -> usize {
        self.producer.len() + self.name.len() + MESSAGE_BYTES
    }
}

/// A message counts as this many bytes in addition to its names.
const MESSAGE_BYTES: usize = 32;

/// The types of streams, which differ in what follows the entries.
pub(super) const TYPES: [u8; 5] = [15, 19, 21, 26, 27];

/// What a reader does with pending entries that XNACK has released, and with the messages of producers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Additions {
    /// Keeps both. The entries get a consumer with an empty name, which is also how Redis shows them.
    Keep,
    Drop,
}

/// An entry was deleted, but its listpack still contains it.
const FLAG_DELETED: i64 = 1;

/// An entry has the common fields of its listpack.
const FLAG_SAME_FIELDS: i64 = 2;

/// The number of entries that a group has read if this is unknown.
pub(super) const UNKNOWN: u64 = u64::MAX;

/// Decodes the 16 bytes of an id.
fn to_id(bytes: [u8; 16]) -> StreamId {
    let bits = u128::from_be_bytes(bytes);
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).expect("it has 64 bits");
    StreamId { milliseconds: half(bits >> 64), number: half(bits) }
}

/// The 16 bytes of an id.
pub(super) fn id_bytes(id: StreamId) -> [u8; 16] {
    (u128::from(id.milliseconds) << 64 | u128::from(id.number)).to_be_bytes()
}

/// Reads a stream of this type. Passes on the entries, then its properties and groups.
pub(super) fn read<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    additions: Additions,
    give: Give<'_>,
) -> Result<Skipped, ReadError> {
    let (mut skipped, mut entries, mut first_id) = (None, 0, None);
    for _ in 0..reader.length()? {
        let first = reader.string(16)?.and_then(|id| id.try_into().ok());
        let first = to_id(first.ok_or_else(|| reader.error("the id of an entry has a wrong size"))?);
        let Some(packed) = bounded_string(reader, &mut skipped)? else { continue };
        let read = read_entries(first, Form::Listpack(reader.listpack_form), &packed, &mut |entry| {
            entries += 1;
            first_id.get_or_insert(entry.id);
            if skipped.is_none() {
                give(Part::Entry(entry));
            }
        });
        read.map_err(|Damaged| reader.error("the entries of a stream are damaged"))?;
    }
    // The number of entries, which is wrong in files of some old versions.
    reader.length()?;
    let last_id = read_id(reader)?;
    let mut info = StreamInfo { last_id, entries_added: entries, ..StreamInfo::default() };
    if value_type >= 19 {
        // The first id follows from the entries.
        read_id(reader)?;
        info.highest_deleted_id = read_id(reader)?;
        info.entries_added = reader.length()?;
    }
    give(Part::Stream(info));
    for _ in 0..reader.length()? {
        if let Some(mut group) = read_group(reader, value_type, additions, &mut skipped)? {
            if value_type < 19 && additions == Additions::Keep {
                group.entries_read = entries_up_to(group.last_delivered_id, first_id, info);
            }
            give(Part::Group(group));
        }
    }
    if value_type >= 26 {
        let mut too_large = None;
        let producers = read_producers(reader, &mut too_large)?;
        if additions == Additions::Keep {
            skipped = skipped.or(too_large);
            if skipped.is_none() && !producers.is_unused() {
                give(Part::Producers(producers));
            }
        }
    }
    Ok(skipped)
}

/// For a stream of Redis 6, which does not count the entries that a group has read: how many of its entries
/// have at most this id, if its two ends tell that.
fn entries_up_to(id: StreamId, first_id: Option<StreamId>, info: StreamInfo) -> Option<u64> {
    match first_id {
        None => Some(0),
        Some(_) if id == info.last_id => Some(info.entries_added),
        Some(first_id) => (id <= first_id).then_some(u64::from(id == first_id)),
    }
}

/// An id as two numbers.
fn read_id<R: BufRead>(reader: &mut Reader<R>) -> Result<StreamId, ReadError> {
    Ok(StreamId { milliseconds: reader.length()?, number: reader.length()? })
}

/// Reads a listpack with entries. `first` is the id to which the others are relative.
fn read_entries(
    first: StreamId,
    form: Form,
    packed: &[u8],
    give: &mut dyn FnMut(Entry),
) -> Result<(), Damaged> {
    let mut packed = Packed::open(form, packed).ok_or(Damaged)?;
    let number = |packed: &mut Packed<'_>| match packed.expect()? {
        Element::Integer(number) => Ok(number),
        Element::Bytes(bytes) => quorate_wire::resp::number::parse_i64(bytes).ok_or(Damaged),
    };
    let count = |packed: &mut Packed<'_>| usize::try_from(number(packed)?).map_err(|_| Damaged);
    let entries = count(&mut packed)?.checked_add(count(&mut packed)?).ok_or(Damaged)?;
    let (mut common, common_count) = (Vec::new(), count(&mut packed)?);
    for _ in 0..common_count {
        common.push(packed.expect()?);
    }
    number(&mut packed)?;
    for _ in 0..entries {
        let flags = number(&mut packed)?;
        let milliseconds = first.milliseconds.wrapping_add_signed(number(&mut packed)?);
        let id = StreamId { milliseconds, number: first.number.wrapping_add_signed(number(&mut packed)?) };
        let (has_common, mut fields) = (flags & FLAG_SAME_FIELDS != 0, Vec::new());
        let pairs = if has_common { common.len() } else { count(&mut packed)? };
        for at in 0..pairs {
            let field = match common.get(at).filter(|_| has_common) {
                Some(field) => *field,
                None => packed.expect()?,
            };
            fields.extend([field, packed.expect()?].map(|element| element.bytes().into_owned()));
        }
        number(&mut packed)?;
        if flags & FLAG_DELETED == 0 {
            give(Entry { id, fields });
        }
    }
    if packed.next()?.is_none() { Ok(()) } else { Err(Damaged) }
}

/// Reads a group. `None` if a name in it is too long.
fn read_group<R: BufRead>(
    reader: &mut Reader<R>,
    value_type: u8,
    additions: Additions,
    skipped: &mut Skipped,
) -> Result<Option<Group>, ReadError> {
    let name = bounded_string(reader, skipped)?;
    let mut name_bytes = name.as_ref().map_or(0, Vec::len);
    let last_delivered_id = read_id(reader)?;
    let entries_read = if value_type >= 19 { reader.length()? } else { UNKNOWN };
    let mut deliveries = BTreeMap::new();
    for _ in 0..reader.length()? {
        let id = to_id(reader.array()?);
        let (delivered_at, deliveries_count) = (u64::from_le_bytes(reader.array()?), reader.length()?);
        deliveries.insert(id, PendingEntry { id, delivered_at, deliveries: deliveries_count });
    }
    let mut consumers = Vec::new();
    for _ in 0..reader.length()? {
        // Names can be compressed, so their sum is limited, too.
        let mut name = bounded_string(reader, skipped)?;
        name_bytes += name.as_ref().map_or(0, Vec::len);
        if name_bytes > VALUE_BYTES_MAX {
            *skipped = Some(format!("the names of consumers have more than {VALUE_BYTES_MAX} bytes"));
            (name, name_bytes) = (None, VALUE_BYTES_MAX);
        }
        let seen_at = u64::from_le_bytes(reader.array()?);
        // -1: never.
        let active_at = if value_type >= 21 { i64::from_le_bytes(reader.array()?) } else { -1 };
        let mut pending = Vec::new();
        for _ in 0..reader.length()? {
            let entry = deliveries.remove(&to_id(reader.array()?));
            pending.push(entry.ok_or_else(|| reader.error("a consumer has an entry that is not pending"))?);
        }
        let active_at = u64::try_from(active_at).ok();
        consumers.extend(name.map(|name| Consumer { name, seen_at, active_at, pending }));
    }
    if value_type >= 27 {
        // The order of the entries without a consumer. They are those that remain in `deliveries`.
        for _ in 0..reader.length()? {
            reader.skip(16)?;
        }
    }
    if additions == Additions::Keep && !deliveries.is_empty() {
        let named = consumers.iter().position(|consumer| consumer.name.is_empty());
        let new = || Consumer { name: Vec::new(), seen_at: 0, active_at: None, pending: Vec::new() };
        let mut consumer = named.map_or_else(new, |at| consumers.remove(at));
        deliveries.extend(consumer.pending.iter().map(|entry| (entry.id, *entry)));
        consumer.pending = deliveries.into_values().collect();
        consumers.insert(0, consumer);
    }
    let entries_read = Some(entries_read).filter(|count| *count != UNKNOWN);
    Ok(name.map(|name| Group { name, last_delivered_id, entries_read, consumers }))
}

/// Reads what Redis stores from version 8.6 on, to recognize entries that producers add twice.
fn read_producers<R: BufRead>(reader: &mut Reader<R>, skipped: &mut Skipped) -> Result<Producers, ReadError> {
    let (seconds, messages_max) = (reader.length()?, reader.length()?);
    let (mut messages, mut bytes) = (Vec::new(), 0);
    for _ in 0..reader.length()? {
        let producer = bounded_string(reader, skipped)?.unwrap_or_default();
        for _ in 0..reader.length()? {
            let (name, id) = (bounded_string(reader, skipped)?.unwrap_or_default(), read_id(reader)?);
            if bytes > RESTORED_BYTES_MAX {
                *skipped =
                    Some(format!("the messages of producers have more than {RESTORED_BYTES_MAX} bytes"));
                continue;
            }
            let message = Message { producer: producer.clone(), name, id };
            bytes += message.bytes();
            messages.push(message);
        }
    }
    Ok(Producers { seconds, messages_max, messages, added: reader.length()?, duplicates: reader.length()? })
}
