//! Writes values in forms that Redis 7.0 reads. It then chooses its own forms.

use quorate_store::stream::StreamId;

use super::document;
use super::encoding::{write_length, write_string};
use super::listpack_form::ListpackForm;
use super::stream::{Entry, Group, PendingEntry, Producers, StreamInfo, UNKNOWN, id_bytes};
use super::value::{Dialect, MODULE, Part};
use crate::lossless_writer::CHUNK_BYTES;

/// The type of a stream of Redis 7.0.
const STREAM: u8 = 19;

/// The type of a stream with the messages of its producers.
const STREAM_WITH_PRODUCERS: u8 = 26;

/// The first version of the format with that type, which Redis 8.6 writes.
pub(super) const VERSION_WITH_PRODUCERS: u16 = 13;

/// The type of a hash with fields that expire. Redis 7.0 cannot read it, but Redis 7.4 can.
const EXPIRING_HASH: u8 = 24;

/// The same in Valkey 9, which cannot read that of Redis.
const VALKEY_EXPIRING_HASH: u8 = 22;

/// Maximum number of entries in a listpack of a stream.
const LISTPACK_ENTRIES_MAX: usize = 100;

/// When a listpack has reached this size, in bytes, it gets no further entries.
const LISTPACK_BYTES: usize = 1 << 20;

/// The order of the pending entries of a group.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PendingOrder {
    /// Redis 8 needs quadratic time to load any other.
    #[default]
    ById,
    ByConsumer,
}

/// What must be known about a value before its first part is written.
#[derive(Default)]
pub(super) struct Outline {
    pub(super) value_type: u8,
    /// The number of elements; in a stream, that of the listpacks.
    count: u64,
    entries: u64,
    groups: u64,
    /// The lowest expiry time of a field.
    lowest_expiry: Option<u64>,
    /// The listpack that is being written, if the value is a stream.
    listpack: Listpack,
    pending_order: PendingOrder,
}

impl Outline {
    /// The outline of a value in the dialect of Redis or Valkey.
    pub(super) fn of(dialect: Dialect, visit: &impl Fn(&mut dyn FnMut(&Part<'_>))) -> Outline {
        let mut outline = Outline::default();
        visit(&mut |part| outline.add(part));
        if dialect == Dialect::Valkey && outline.lowest_expiry.take().is_some() {
            outline.value_type = VALKEY_EXPIRING_HASH;
        }
        outline
    }

    /// The lowest version of the format that has the type of the value.
    pub(super) fn version(&self) -> u16 {
        match self.value_type {
            EXPIRING_HASH => 12,
            STREAM_WITH_PRODUCERS => VERSION_WITH_PRODUCERS,
            VALKEY_EXPIRING_HASH => 80,
            _ => 10,
        }
    }

    /// Appends the value without its type. After each part, `drain` may take the output so far.
    pub(super) fn write(
        &self,
        form: ListpackForm,
        visit: impl Fn(&mut dyn FnMut(&Part<'_>)),
        output: &mut Vec<u8>,
        mut drain: impl FnMut(&mut Vec<u8>),
    ) {
        if let Some(lowest) = self.lowest_expiry {
            output.extend(lowest.to_le_bytes());
        }
        if ![0, MODULE].contains(&self.value_type) {
            write_length(self.count, output);
        }
        let empty = || Listpack { form, ..Listpack::default() };
        let (mut listpack, mut first) = (empty(), StreamId::default());
        visit(&mut |part| {
            match part {
                Part::String(bytes) | Part::Element(bytes) | Part::Member(bytes) => {
                    write_in_chunks(bytes, output, &mut drain);
                }
                Part::Document(value) => {
                    document::write_head(output);
                    write_in_chunks(value.text().as_bytes(), output, &mut drain);
                    output.push(document::END_OPCODE);
                }
                Part::ScoredMember(member, score) => {
                    write_string(member, output);
                    output.extend(score.to_le_bytes());
                }
                Part::Field(field, value, expires_at) => {
                    if let Some(lowest) = self.lowest_expiry {
                        write_length(expires_at.map_or(0, |time| time - lowest + 1), output);
                    }
                    write_string(field, output);
                    write_string(value, output);
                    if self.value_type == VALKEY_EXPIRING_HASH {
                        output.extend(expires_at.map_or(-1, u64::cast_signed).to_le_bytes());
                    }
                }
                Part::Entry(entry) => {
                    if listpack.is_full() {
                        std::mem::replace(&mut listpack, empty()).finish(output);
                    }
                    if first == StreamId::default() {
                        first = entry.id;
                    }
                    listpack.add(entry);
                }
                Part::Stream(info) => {
                    std::mem::replace(&mut listpack, empty()).finish(output);
                    write_info(info, self.entries, first, output);
                    write_length(self.groups, output);
                }
                Part::Group(group) => write_group(group, self.value_type, self.pending_order, output),
                Part::Producers(producers) => write_producers(producers, output),
            }
            drain(output);
        });
    }

    /// Counts a part, and derives the RDB type of the value from it. This is the first pass of `write_value`.
    fn add(&mut self, part: &Part<'_>) {
        self.value_type = match part {
            Part::String(_) => 0,
            Part::Document(_) => MODULE,
            Part::Element(_) => 1,
            Part::Member(_) => 2,
            Part::ScoredMember(..) => 5,
            Part::Field(_, _, expires_at) => {
                self.lowest_expiry = self.lowest_expiry.into_iter().chain(*expires_at).min();
                if self.lowest_expiry.is_some() { EXPIRING_HASH } else { 4 }
            }
            Part::Entry(_) | Part::Stream(_) | Part::Group(_) => STREAM,
            Part::Producers(_) => STREAM_WITH_PRODUCERS,
        };
        match part {
            Part::Entry(entry) => {
                self.entries += 1;
                self.count += u64::from(self.listpack.is_full() || self.listpack.entries == 0);
                self.listpack.count(entry);
            }
            Part::Group(_) => self.groups += 1,
            Part::Stream(_) | Part::Producers(_) => {}
            _ => self.count += 1,
        }
    }
}

/// Appends a string that can be long. After each chunk, `drain` may take the output so far.
fn write_in_chunks(bytes: &[u8], output: &mut Vec<u8>, drain: &mut impl FnMut(&mut Vec<u8>)) {
    write_length(bytes.len() as u64, output);
    for chunk in bytes.chunks(CHUNK_BYTES) {
        output.extend_from_slice(chunk);
        drain(output);
    }
}

/// Appends the type of a value and the value. `visit` passes all parts to its argument, in the order in which
/// a reader returns them. It is called twice, because their number comes first.
///
/// Returns the lowest version of the format that has this type. Listpacks have the form of Redis 7.
pub fn write_value(visit: impl Fn(&mut dyn FnMut(&Part<'_>)), output: &mut Vec<u8>) -> u16 {
    write_in_order(PendingOrder::ById, visit, output)
}

/// Like [`write_value`], but leaves pending entries unsorted, as DUMP does up to cluster version 8.
pub fn write_value_v8(visit: impl Fn(&mut dyn FnMut(&Part<'_>)), output: &mut Vec<u8>) -> u16 {
    write_in_order(PendingOrder::ByConsumer, visit, output)
}

fn write_in_order(
    pending_order: PendingOrder,
    visit: impl Fn(&mut dyn FnMut(&Part<'_>)),
    output: &mut Vec<u8>,
) -> u16 {
    let outline = Outline { pending_order, ..Outline::of(Dialect::Redis, &visit) };

    output.push(outline.value_type);
    outline.write(ListpackForm::Padded, visit, output, |_| {});
    outline.version()
}

/// Writes what follows the listpacks of a stream. `entries` is the number of its entries, and `first` is the
/// id of the first one; 0-0 if there is none.
fn write_info(info: &StreamInfo, entries: u64, first: StreamId, output: &mut Vec<u8>) {
    write_length(entries, output);
    [info.last_id, first, info.highest_deleted_id].iter().for_each(|id| write_id(*id, output));
    write_length(info.entries_added, output);
}

/// An id as two lengths.
fn write_id(id: StreamId, output: &mut Vec<u8>) {
    write_length(id.milliseconds, output);
    write_length(id.number, output);
}

/// Writes a consumer group: all its pending entries, and then each consumer with the ids of its own ones.
fn write_group(group: &Group, value_type: u8, order: PendingOrder, output: &mut Vec<u8>) {
    write_string(&group.name, output);
    write_id(group.last_delivered_id, output);
    write_length(group.entries_read.unwrap_or(UNKNOWN), output);

    let mut pending: Vec<&PendingEntry> = group.consumers.iter().flat_map(|it| &it.pending).collect();
    if order == PendingOrder::ById {
        pending.sort_by_key(|entry| entry.id);
    }

    write_length(pending.len() as u64, output);
    for entry in pending {
        output.extend(id_bytes(entry.id));
        output.extend(entry.delivered_at.to_le_bytes());
        write_length(entry.deliveries, output);
    }

    write_length(group.consumers.len() as u64, output);
    for consumer in &group.consumers {
        write_string(&consumer.name, output);
        output.extend(consumer.seen_at.to_le_bytes());
        if value_type == STREAM_WITH_PRODUCERS {
            output.extend(consumer.active_at.map_or(-1, u64::cast_signed).to_le_bytes());
        }
        write_length(consumer.pending.len() as u64, output);
        consumer.pending.iter().for_each(|entry| output.extend(id_bytes(entry.id)));
    }
}

fn write_producers(producers: &Producers, output: &mut Vec<u8>) {
    let by_producer = producers.messages.chunk_by(|one, next| one.producer == next.producer);
    write_length(producers.seconds, output);
    write_length(producers.messages_max, output);
    write_length(by_producer.clone().count() as u64, output);
    for messages in by_producer {
        write_string(&messages[0].producer, output);
        write_length(messages.len() as u64, output);
        for message in messages {
            write_string(&message.name, output);
            write_id(message.id, output);
        }
    }
    write_length(producers.added, output);
    write_length(producers.duplicates, output);
}

/// A listpack with entries of a stream that is being written.
#[derive(Default)]
struct Listpack {
    form: ListpackForm,
    /// The id of its first entry, to which the others are relative.
    first: StreamId,
    /// The names of the fields of its first entry. Entries with the same ones do not repeat them.
    names: Vec<Vec<u8>>,
    entries: usize,
    /// The size of the entries, without the numbers in between.
    content_bytes: usize,
    elements: usize,
    bytes: Vec<u8>,
}

impl Listpack {
    fn is_full(&self) -> bool {
        self.entries == LISTPACK_ENTRIES_MAX || self.content_bytes >= LISTPACK_BYTES
    }

    /// Counts an entry without writing it. After a full listpack, a new one begins. Both passes of
    /// `write_value` use this, so they divide the entries into the same listpacks.
    fn count(&mut self, entry: &Entry) {
        if self.is_full() {
            *self = Listpack { form: self.form, ..Listpack::default() };
        }
        if self.entries == 0 {
            self.names = entry.fields.iter().step_by(2).cloned().collect();
            self.content_bytes = self.names.iter().map(Vec::len).sum();
        }
        self.entries += 1;
        self.content_bytes += self.own_fields(entry).map(Vec::len).sum::<usize>();
    }

    fn has_names_of(&self, entry: &Entry) -> bool {
        entry.fields.iter().step_by(2).eq(&self.names)
    }

    /// What is written for an entry: its values, and the names if they are not those of the first entry.
    fn own_fields<'a>(&self, entry: &'a Entry) -> impl Iterator<Item = &'a Vec<u8>> + use<'a> {
        let (skipped, step) = if self.has_names_of(entry) { (1, 2) } else { (0, 1) };
        entry.fields.iter().skip(skipped).step_by(step)
    }

    /// Appends an entry: its flags, its id relative to `first`, its fields, and the number of these elements,
    /// with which Redis reads the listpack from the end.
    fn add(&mut self, entry: &Entry) {
        if self.entries == 0 {
            self.first = entry.id;
        }
        self.count(entry);
        // The flag says that the entry has the fields of the first one.
        let has_names = self.has_names_of(entry);
        self.integer(if has_names { 2 } else { 0 });
        self.integer(entry.id.milliseconds.wrapping_sub(self.first.milliseconds).cast_signed());
        self.integer(entry.id.number.wrapping_sub(self.first.number).cast_signed());
        if !has_names {
            self.count_of(entry.fields.len() / 2);
        }
        let fields = self.own_fields(entry);
        let count = fields.map(|field| self.string(field)).count();
        self.count_of(count + if has_names { 3 } else { 4 });
    }

    /// Appends a count as an integer element.
    fn count_of(&mut self, count: usize) {
        self.integer(i64::try_from(count).expect("a count is short"));
    }

    fn integer(&mut self, number: i64) {
        let start = self.bytes.len();
        match u8::try_from(number) {
            Ok(small @ 0..0x80) => self.bytes.push(small),
            _ => {
                self.bytes.push(0xF4);
                self.bytes.extend(number.to_le_bytes());
            }
        }
        self.end_element(start);
    }

    fn string(&mut self, string: &[u8]) {
        let start = self.bytes.len();
        match u8::try_from(string.len()) {
            Ok(length @ 0..0x40) => self.bytes.push(0x80 | length),
            _ => {
                self.bytes.push(0xF0);
                self.bytes.extend(u32::try_from(string.len()).expect("values are limited").to_le_bytes());
            }
        }
        self.bytes.extend(string);
        self.end_element(start);
    }

    /// Writes the size of the element that begins at `start`: seven bits in each byte, the highest ones
    /// first, and all bytes but the first with their highest bit set.
    fn end_element(&mut self, start: usize) {
        let size = self.bytes.len() - start;
        let more_bytes = self.form.trailing_bytes(size) - 1;
        for at in (0..=more_bytes).rev() {
            let bits = (size >> (7 * at)).to_le_bytes()[0] & 0x7F;
            self.bytes.push(if at == more_bytes { bits } else { bits | 0x80 });
        }
        self.elements += 1;
    }

    /// Writes the listpack with the id of its first entry, if it has entries.
    fn finish(mut self, output: &mut Vec<u8>) {
        if self.entries == 0 {
            return;
        }
        let entries = std::mem::take(&mut self.bytes);
        // The number of entries, of deleted entries, and of common fields; these fields, and their end.
        self.count_of(self.entries);
        self.integer(0);
        self.count_of(self.names.len());
        std::mem::take(&mut self.names).iter().for_each(|name| self.string(name));
        self.integer(0);
        output.extend([16]);
        output.extend(id_bytes(self.first));
        let size = 4 + 2 + self.bytes.len() + entries.len() + 1;
        write_length(size as u64, output);
        output.extend(u32::try_from(size).expect("a listpack is short").to_le_bytes());
        output.extend(u16::try_from(self.elements).unwrap_or(u16::MAX).to_le_bytes());
        output.extend(self.bytes);
        output.extend(entries);
        output.push(0xFF);
    }
}

#[cfg(test)]
mod tests {
    use super::super::stream::Consumer;
    use super::super::{Dialect, Reader, read_value};
    use super::*;

    /// The parts of a value after writing and reading it.
    fn round_trip(parts: &[Part<'_>]) -> Vec<Part<'static>> {
        let mut written = Vec::new();
        write_value(|give| parts.iter().for_each(give), &mut written);
        let mut read = Vec::new();
        let mut reader = Reader::new(&written[1..]);
        let skipped =
            read_value(&mut reader, written[0], Dialect::Redis, &mut |part| read.push(part.into_owned()));
        assert_eq!(skipped.expect("a valid value"), None);
        assert!(reader.is_empty());
        read
    }

    #[test]
    fn values_are_read_as_they_were_written() {
        let text = |text: &'static str| text.as_bytes().into();
        let values: [&[Part<'_>]; 6] = [
            &[Part::String(text("a"))],
            &[Part::Element(text("b")), Part::Element(text(""))],
            &[Part::Member(text("c"))],
            &[Part::ScoredMember(text("d"), -1.5), Part::ScoredMember(text("e"), f64::INFINITY)],
            &[Part::Field(text("f"), text("1"), None)],
            &[Part::Field(text("f"), text("1"), None), Part::Field(text("g"), text("2"), Some(7))],
        ];
        values.iter().for_each(|parts| assert_eq!(round_trip(parts), *parts));
    }

    #[test]
    fn streams_are_read_as_they_were_written() {
        let id = |milliseconds, number| StreamId { milliseconds, number };
        let long = vec![b'x'; 20_000];
        let entry = |at: u64| {
            // The sequence numbers also decrease.
            let id = id(1_000 + at, 300 - at);
            let value = if at.is_multiple_of(7) { long.clone() } else { b"value".to_vec() };
            let name = if at.is_multiple_of(9) { "other" } else { "field" };
            Part::Entry(Entry { id, fields: vec![name.into(), value] })
        };
        let pending = PendingEntry { id: id(1_005, 295), delivered_at: 9, deliveries: 2 };
        let consumer = Consumer { name: b"c".to_vec(), seen_at: 8, active_at: None, pending: vec![pending] };
        let group = Group {
            name: b"g".to_vec(),
            last_delivered_id: id(1_005, 295),
            entries_read: None,
            consumers: vec![consumer],
        };
        let info =
            StreamInfo { last_id: id(u64::MAX, 1), highest_deleted_id: id(3, 4), entries_added: 1 << 40 };
        for entries in [0, 1, 100, 101, 250] {
            let mut parts: Vec<Part<'_>> = (0..entries).map(entry).collect();
            parts.extend([Part::Stream(info), Part::Group(group.clone())]);
            assert_eq!(round_trip(&parts), parts);
        }
    }
}
