//! DUMP and RESTORE: values as payloads that Redis 7 reads and writes, too.

use quorate_base::limits::{JSON_STEPS_MAX, RESTORED_BYTES_MAX};
use quorate_base::portable::counted_size;
use quorate_base::time::WallClock;
use quorate_rdb::{
    Part, Reader, encoding, read_value, read_value_v5, read_value_v8, read_value_v9, write_value,
    write_value_v8,
};
use quorate_store::stream::{Group, Groups, StreamId};
use quorate_store::{
    ClusterVersion, Collection, ExpiringHash, Expiry, Hash, Keyspace, List, Map, Object, ObjectRef, Rule,
    Score, Set, SortedSet, Stream, Value,
};

use super::expiry::{TimeBase, Unit, expiry_time};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::streams::restore_producers;
use crate::keyspace::{events, work};
use crate::properties::{ScriptWork, Temporary};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "dump" 2 [READONLY VERSION_5] [KEYSPACE] Keys::One(usage::RO_ACCESS),
        "generic" "2.6.0" "O(N) with N elements"
        "Returns the value of a key as a payload for RESTORE, also in Redis 7."
        syntax "key"
        => Run::Read(dump),
        temporary: Temporary::First,
        work: |store, args| work::of_all(store, args, work::COPY),
        tips: &[tips::VARYING_OUTPUT];
    "restore" -4 [WRITE DENYOOM UNKNOWN_GROWTH DECODES_PAYLOAD VERSION_5] [KEYSPACE DANGEROUS]
        Keys::One(usage::OW_UPDATE),
        "generic" "2.6.0" "O(N) with N elements"
        "Creates a key from a payload of DUMP."
        syntax "key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"
        => Run::Write(restore),
        work: restoring_steps,
        script_work: ScriptWork::Payload;
    "restore-asking" -4 [WRITE DENYOOM ASKING UNKNOWN_GROWTH DECODES_PAYLOAD VERSION_7] [KEYSPACE DANGEROUS]
        Keys::One(usage::OW_UPDATE),
        "server" "3.0.0" "O(N) with N elements"
        "Like RESTORE. MIGRATE sends it from a Redis Cluster."
        syntax "key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"
        => Run::Write(restore),
        work: restoring_steps,
        script_work: ScriptWork::Payload;
};

/// `DUMP key`
fn dump(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let Some(entry) = store.get(&key) else { return Ok(Value::Nil) };
    // A sorted set needs more memory than its payload, but not five times as much.
    if entry.counted_bytes(&key) / 4 > args.reply_bytes_max {
        return Err(CommandError::reply_too_long());
    }
    let mut payload = Vec::new();
    let parts = |give: &mut dyn FnMut(&Part<'_>)| entry.with_value(|value| visit(store, value, give));
    let version = match store.version().has(Rule::SortedPendingEntries) {
        true => write_value(parts, &mut payload),
        false => write_value_v8(parts, &mut payload),
    };
    let payload = encoding::seal(payload, version);
    if payload.len() > args.reply_bytes_max {
        Err(CommandError::reply_too_long())
    } else {
        Ok(Value::Bytes(payload.into()))
    }
}

/// Calls `give` with each part of a value, such as an element of a list, in the form that the RDB encoder
/// takes. For DUMP, and for exports and imports. Expiry times of fields become Unix times.
pub fn visit(store: &Keyspace, value: ObjectRef<'_>, give: &mut dyn FnMut(&Part<'_>)) {
    let all = 0..value.len();
    match value {
        ObjectRef::String(bytes) => give(&Part::String(bytes.into())),
        ObjectRef::List(list) => {
            list.view().range(all).for_each(|element| give(&Part::Element((*element).into())));
        }
        ObjectRef::Set(set) => set.iter().for_each(|(member, _)| give(&Part::Member((*member).into()))),
        ObjectRef::SortedSet(set) => {
            set.range(all).for_each(|(member, score)| give(&Part::ScoredMember(member.into(), score.get())));
        }
        ObjectRef::Hash(hash) => {
            hash.iter().for_each(|(field, value)| give(&Part::Field((*field).into(), value.into(), None)));
        }
        ObjectRef::ExpiringHash(hash) => hash.fields().iter().for_each(|(field, value)| {
            let expires_at = hash.expires_at(&field).map(|time| store.wall_offset().wall(time).0);
            give(&Part::Field((*field).into(), value.into(), expires_at));
        }),
        ObjectRef::Stream(stream) => visit_stream(stream, give),
        ObjectRef::Json(document) => give(&Part::Document(document.clone())),
    }
}

/// Like `visit`, for a stream: first its entries, then its last id and counters, then its consumer groups.
fn visit_stream(stream: &Stream, give: &mut dyn FnMut(&Part<'_>)) {
    for entry in stream.range(StreamId::MIN, StreamId::MAX) {
        let fields = entry.fields().map(<[u8]>::to_vec).collect();
        give(&Part::Entry(quorate_rdb::Entry { id: entry.id, fields }));
    }
    let totals = stream.totals();
    give(&Part::Stream(quorate_rdb::StreamInfo {
        last_id: totals.last_id,
        highest_deleted_id: totals.max_deleted_id,
        entries_added: totals.added,
    }));
    let groups = stream.groups();
    for (name, group) in groups.iter() {
        let consumers = groups.consumers(&group).map(|(name, consumer)| {
            let pending = groups.owned(&group, &consumer, StreamId::MIN, StreamId::MAX);
            let pending = pending.map(|(id, pending)| quorate_rdb::PendingEntry {
                id,
                delivered_at: pending.delivered_at.0,
                deliveries: pending.deliveries,
            });
            let pending = pending.collect();
            quorate_rdb::Consumer {
                name: name.to_vec(),
                seen_at: consumer.seen_at.0,
                active_at: consumer.active_at.map(|time| time.0),
                pending,
            }
        });
        let mut consumers: Vec<_> = consumers.collect();
        add_released(groups, &group, &mut consumers);
        give(&Part::Group(quorate_rdb::Group {
            name: name.to_vec(),
            last_delivered_id: group.last_id,
            entries_read: group.entries_read,
            consumers,
        }));
    }
    let mut producers = quorate_rdb::Producers::of(&stream.deduplication());
    producers.messages.extend(stream.remembered_messages().map(|(producer, name, id)| {
        quorate_rdb::Message { producer: producer.to_vec(), name: name.to_vec(), id }
    }));
    if !producers.is_unused() {
        give(&Part::Producers(producers));
    }
}

/// Gives the entries that XNACK has released to a consumer with an empty name: in the format of Redis 7, each
/// pending entry has a consumer.
fn add_released(groups: &Groups, group: &Group, consumers: &mut Vec<quorate_rdb::Consumer>) {
    if groups.released_count(group) == 0 {
        return;
    }
    if consumers.first().is_none_or(|consumer| !consumer.name.is_empty()) {
        let unnamed =
            quorate_rdb::Consumer { name: Vec::new(), seen_at: 0, active_at: None, pending: Vec::new() };
        consumers.insert(0, unnamed);
    }
    let all = groups.pending(group, StreamId::MIN, StreamId::MAX);
    let unnamed = all.filter(|(_, pending)| groups.owner(group, pending).is_empty()).map(|(id, pending)| {
        quorate_rdb::PendingEntry { id, delivered_at: pending.delivered_at.0, deliveries: pending.deliveries }
    });
    consumers[0].pending = unnamed.collect();
}

/// The options of RESTORE. Those about the last access have no effect.
#[derive(Default)]
struct RestoreOptions {
    replaces: bool,
    has_absolute_time: bool,
}

impl RestoreOptions {
    fn parse(options: &[&[u8]]) -> Result<RestoreOptions, CommandError> {
        let (mut parsed, mut idle_time, mut frequency) = (RestoreOptions::default(), false, false);
        let mut options = options.iter();
        while let Some(option) = options.next() {
            match &*to_option(option) {
                "replace" => parsed.replaces = true,
                "absttl" => parsed.has_absolute_time = true,
                "idletime" if !options.as_slice().is_empty() && !frequency => {
                    if to_integer(options.next().expect("there is another word"))? < 0 {
                        return Err(CommandError::new("Invalid IDLETIME value, must be >= 0"));
                    }
                    idle_time = true;
                }
                "freq" if !options.as_slice().is_empty() && !idle_time => {
                    let number = to_integer(options.next().expect("there is another word"))?;
                    if !(0..=255).contains(&number) {
                        return Err(CommandError::new("Invalid FREQ value, must be >= 0 and <= 255"));
                    }
                    frequency = true;
                }
                _ => return Err(CommandError::syntax()),
            }
        }
        Ok(parsed)
    }
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]`
fn restore(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    restore_with(store, args, |store| decode(store, args[2]))
}

/// The part of RESTORE that another thread can do, because it does not depend on the time: stores the value.
pub(crate) fn store_decoded(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let value = decode(store, args[2])?;
    store.put(args.key(0)?, value, Expiry::Never);
    Ok(Value::Okay)
}

/// The estimated steps of RESTORE; see [`work`](crate::keyspace::work).
fn restoring_steps(store: &Keyspace, args: &Arguments<'_>) -> Result<usize, CommandError> {
    let is_refused = !RestoreOptions::parse(&args[3..])?.replaces && store.contains(&args.key(0)?);
    Ok(match args[2] {
        _ if is_refused => 0,
        // The type of a string, which only has to be checked and copied.
        [0, ..] => args[2].len() / 4,
        // The type of a module's value.
        [7, value @ ..] if store.version().has(Rule::JsonDocuments) => {
            document_steps(value).unwrap_or(0).max(2 * args[2].len())
        }
        collection => 2 * collection.len(),
    })
}

/// The estimated steps to read the value of a module as a JSON document, from the length that it declares
/// for its uncompressed content. `None` if it has another form.
fn document_steps(value: &[u8]) -> Option<usize> {
    const COMPRESSED: u8 = 0xC3;
    const ENCODING_BITS: u64 = 0x3FF;
    const CBOR: u64 = 4;

    let mut reader = Reader::new(value);
    let steps_per_byte = if reader.length().ok()? & ENCODING_BITS == CBOR { 40 } else { 4 };
    let _opcode = reader.length().ok()?;
    let string = reader.into_inner();

    let mut reader = Reader::new(string);
    if string.first() == Some(&COMPRESSED) {
        // The marker and the compressed length come first.
        reader.byte().and_then(|_| reader.length()).ok()?;
    }
    let steps = reader.length().ok()?.saturating_mul(steps_per_byte);
    usize::try_from(steps.min(JSON_STEPS_MAX as u64)).ok()
}

/// RESTORE with a function that returns the value in the payload.
pub(crate) fn restore_with(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    decode: impl FnOnce(&Keyspace) -> Result<Object, CommandError>,
) -> Outcome {
    let options = RestoreOptions::parse(&args[3..])?;
    let key = args.key(0)?;
    if !options.replaces && store.contains(&key) {
        return Err(CommandError("BUSYKEY Target key name already exists.".into()));
    }
    let ttl = args.integer(1)?;
    if ttl < 0 {
        return Err(CommandError::new("Invalid TTL value, must be >= 0"));
    }
    let base = if options.has_absolute_time { TimeBase::Epoch } else { TimeBase::Now };
    let expiry = match ttl {
        0 => Expiry::Never,
        _ => Expiry::At(expiry_time(args.command, ttl, Unit::Milliseconds, base, store)?.time),
    };
    let value = decode(store)?;
    events::put_new(store, &key, value, expiry, |store| store.notify(&key, "restore"));
    Ok(Value::Okay)
}

/// The value in a payload.
fn decode(store: &Keyspace, payload: &[u8]) -> Result<Object, CommandError> {
    let opened = encoding::open(payload);
    let (content, dialect) =
        opened.ok_or_else(|| CommandError::new("DUMP payload version or checksum are wrong"))?;
    let mut builder = ObjectBuilder::new(store);
    let mut reader =
        Reader::new(content).with_room(|bytes| !crate::limits::allowance::exceeds(bytes, usize::MAX));
    let read_value = match store.version() {
        version if version.has(Rule::JsonDocuments) => read_value,
        version if version.has(Rule::ShortestListpackLengths) => read_value_v9,
        version if version.has(Rule::Redis8Payloads) => read_value_v8,
        _ => read_value_v5,
    };
    let skipped = reader
        .byte()
        .and_then(|value_type| read_value(&mut reader, value_type, dialect, &mut |part| builder.add(&part)));
    if builder.bytes > RESTORED_BYTES_MAX && store.version().has(Rule::WholeTransactions) {
        return Err(CommandError::new("payload exceeds maximum allowed size"));
    }
    let object = skipped.ok().filter(Option::is_none).and_then(|_| builder.finish());
    object.ok_or_else(|| CommandError::new("Bad data format"))
}

/// Builds the value of a key from its parts.
pub struct ObjectBuilder<'a> {
    store: &'a Keyspace,
    /// `None` before the first part.
    object: Option<Object>,
    is_valid: bool,
    /// The size of the parts, in bytes.
    bytes: usize,
    first: FirstElements,
}

/// Maximum number of [`FirstElements`]. Repeated ones are only found at the end, and must not fill the
/// memory.
const FIRST_ELEMENTS_MAX: usize = 2 << 20;

/// The first elements of a set, hash or sorted set. Adding them at once is much faster.
#[derive(Default)]
struct FirstElements {
    /// The name and the value or score of each.
    bytes: Vec<u8>,
    /// For each: where its name begins, where its value begins, and where that ends.
    offsets: Vec<[usize; 3]>,
}

impl FirstElements {
    fn push(&mut self, name: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(name);
        self.bytes.extend_from_slice(value);
        self.offsets.push([start, start + name.len(), self.bytes.len()]);
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.offsets.iter().map(|[name, value, end]| (&self.bytes[*name..*value], &self.bytes[*value..*end]))
    }
}

impl<'a> ObjectBuilder<'a> {
    /// A value for this store, whose clock determines when fields expire.
    pub fn new(store: &'a Keyspace) -> ObjectBuilder<'a> {
        ObjectBuilder { store, object: None, is_valid: true, bytes: 0, first: FirstElements::default() }
    }

    /// Adds a part.
    pub fn add(&mut self, part: &Part<'_>) {
        self.is_valid = self.is_valid && self.try_add(part).is_some();
    }

    /// The value. `None` if it is empty, or if a part was not valid.
    pub fn finish(mut self) -> Option<Object> {
        self.add_first_elements()?;
        self.object.filter(|object| self.is_valid && !object.view().is_empty())
    }

    /// `None` if the part is not valid, such as a member that the set already has.
    fn try_add(&mut self, part: &Part<'_>) -> Option<()> {
        self.bytes += bytes_of_part(part);
        if crate::limits::allowance::exceeds(self.bytes, RESTORED_BYTES_MAX) {
            return None;
        }
        if self.first.offsets.len() < FIRST_ELEMENTS_MAX && self.collect(part)? {
            return Some(());
        }
        self.add_first_elements()?;
        let version = self.store.version();
        match part {
            Part::String(bytes) => {
                self.object = Some(Object::String((&**bytes).into()));
                Some(())
            }
            Part::Document(document) => {
                self.object = Some(Object::Json(document.clone()));
                let fits = document.text().len() <= self.store.value_bytes_max();
                (fits && version.has(Rule::JsonDocuments)).then_some(())
            }
            Part::Element(element) => {
                let list = self.collection::<List>()?;
                list.insert(list.len(), element);
                Some(())
            }
            Part::Member(member) => self.collection::<Set>()?.insert(member, version).then_some(()),
            Part::ScoredMember(member, score) => {
                let score = Score::new(*score)?;
                self.collection::<SortedSet>()?.insert(member, score).is_none().then_some(())
            }
            Part::Field(field, value, None) => {
                Hash::insert(self.collection()?, field, value, version).then_some(())
            }
            Part::Field(field, value, Some(time)) => {
                let time = self.store.wall_offset().time(WallClock(*time));
                Hash::insert(self.collection()?, field, value, version).then_some(())?;
                if let Some(Object::Hash(hash)) = &mut self.object {
                    self.object = Some(ExpiringHash::from(std::mem::take(hash)).into_object());
                }
                (time < ExpiringHash::TIME_MAX)
                    .then(|| self.collection::<ExpiringHash>().map(|hash| hash.expire(field, time)))?
            }
            Part::Entry(entry) => {
                let (stream, id) = (self.collection::<Stream>()?, entry.id);
                let fields: Vec<&[u8]> = entry.fields.iter().map(Vec::as_slice).collect();
                (id > stream.totals().last_id && !fields.is_empty()).then(|| stream.add(id, &fields))
            }
            Part::Stream(info) => {
                let quorate_rdb::StreamInfo { last_id, highest_deleted_id, entries_added } = *info;
                let stream = self.collection::<Stream>()?;
                let added = to_count(entries_added)?.max(stream.len() as u64);
                (last_id >= stream.totals().last_id)
                    .then(|| stream.set_last_id(last_id, Some(added), Some(highest_deleted_id)))
            }
            Part::Group(group) => add_group(self.collection()?, group, version),
            Part::Producers(producers) => restore_producers(self.collection()?, producers),
        }
    }

    /// Adds a part to the first elements, if the collection is still empty. Returns whether it was added.
    fn collect(&mut self, part: &Part<'_>) -> Option<bool> {
        let score;
        let (length, name, value) = match part {
            Part::Member(member) => (self.collection::<Set>()?.view().len(), member, &[][..]),
            Part::Field(field, value, None) => (self.collection::<Hash>()?.view().len(), field, &**value),
            Part::ScoredMember(member, number) => {
                score = Score::new(*number)?.get().to_le_bytes();
                (self.collection::<SortedSet>()?.view().len(), member, &score[..])
            }
            _ => return Some(false),
        };
        if length == 0 {
            self.first.push(name, value);
        }
        Some(length == 0)
    }

    /// Moves the first elements to the collection. `None` if one is repeated.
    fn add_first_elements(&mut self) -> Option<()> {
        let (first, version) = (std::mem::take(&mut self.first), self.store.version());
        let score = |bytes: &[u8]| Score::new(f64::from_le_bytes(bytes.try_into().ok()?));
        match &self.object {
            _ if first.offsets.is_empty() => {}
            Some(Object::Set(_)) => **self.collection::<Set>()? = Map::of_elements(first.iter(), version)?,
            Some(Object::Hash(_)) => **self.collection::<Hash>()? = Map::of_elements(first.iter(), version)?,
            _ => {
                let members = first.iter().map(|(name, bytes)| (name, score(bytes).expect("it was checked")));
                *self.collection()? = SortedSet::try_of_members(members)?;
            }
        }
        Some(())
    }

    /// The value that is being built. The first part creates it as an empty `T`. `None` if earlier parts have
    /// created another type.
    fn collection<T: Collection>(&mut self) -> Option<&mut T> {
        T::of_mut(self.object.get_or_insert_with(|| T::default().into_object()))
    }
}

/// The size of a part for the limit of a payload, in bytes.
fn bytes_of_part(part: &Part<'_>) -> usize {
    let size = |parts: &[&[u8]]| parts.iter().map(|part| part.len()).sum::<usize>();
    match part {
        Part::String(bytes) | Part::Element(bytes) | Part::Member(bytes) => size(&[bytes]),
        Part::ScoredMember(member, _) => size(&[member]),
        Part::Field(field, value, _) => size(&[field, value]),
        Part::Entry(entry) => entry.fields.iter().map(Vec::len).sum(),
        Part::Stream(_) => 0,
        Part::Document(document) => document.text().len(),
        Part::Producers(producers) => producers.bytes(),
        Part::Group(group) => {
            let consumer = |consumer: &quorate_rdb::Consumer| {
                consumer.name.len()
                    + consumer.pending.len() * const { counted_size::<quorate_rdb::PendingEntry>(32) }
            };
            group.name.len() + group.consumers.iter().map(consumer).sum::<usize>()
        }
    }
}

/// Checks a counter in a payload, such as the number of deliveries. `None` if it is above `i64::MAX`:
/// commands cannot set such a number, and incrementing it could overflow.
fn to_count(number: u64) -> Option<u64> {
    i64::try_from(number).is_ok().then_some(number)
}

/// Adds a consumer group to a stream. `None` if a name in it is not new, or if a number is not valid.
fn add_group(stream: &mut Stream, group: &quorate_rdb::Group, version: ClusterVersion) -> Option<()> {
    group.entries_read.map_or(Some(0), to_count)?;
    stream.create_group(&group.name, group.last_delivered_id, group.entries_read).then_some(())?;
    stream.change_group(&group.name, |editor| {
        for consumer in &group.consumers {
            // The consumer that stands for the entries that XNACK has released.
            if version.has(Rule::Redis8Payloads) && consumer.name.is_empty() && consumer.seen_at == 0 {
                for entry in &consumer.pending {
                    editor.release(entry.id, to_count(entry.deliveries)?);
                }
                continue;
            }
            if editor.groups().consumer(&editor.group, &consumer.name).is_some() {
                return None;
            }
            editor.add_consumer(&consumer.name, WallClock(consumer.seen_at));
            let added = editor.groups().consumer(&editor.group, &consumer.name)?;
            for entry in &consumer.pending {
                let deliveries = to_count(entry.deliveries)?;
                editor.deliver(entry.id, &added, WallClock(entry.delivered_at), deliveries);
            }
        }
        Some(())
    })?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_a_document_follow_its_uncompressed_length() {
        let steps = |rest: &[u8]| document_steps(&[b"\x81\x45\xE2\x52\x38\xDF\x91\x2C", rest].concat());
        assert_eq!(steps(b"\x03\x05\x04null"), Some(16));
        assert_eq!(steps(b"\x03\x05\xC3\x20\x44\x00"), Some(4 * 1_024));
        assert_eq!(steps(b"\x04\x05\xC3\x20\x44\x00"), Some(40 * 1_024));
        assert_eq!(steps(b"\x04\x05\xC3"), None);
    }
}
