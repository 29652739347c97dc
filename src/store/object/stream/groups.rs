//! The consumer groups of a stream, with their consumers and pending entries.
//!
//! All are records of one tree, so a copy shares its memory, and each is found in logarithmic time. The first
//! byte of a key is the kind of the record:
//!
//! | kind | rest of the key | value |
//! |---|---|---|
//! | `GROUP` | name of the group | [`Group`] |
//! | `NUMBER` | number of the group | the last place that was given out, if any |
//! | `CONSUMER` | number of the group, name | [`Consumer`] |
//! | `NAME` | numbers of the group and the consumer | name |
//! | `PENDING` | number of the group, id | [`Pending`] |
//! | `OWNED` | numbers of the group and the consumer, id | empty |
//! | `BY_TIME` | number of the group, time of the delivery, place if any, id | empty |
//!
//! `NUMBER` finds a free number for a new group, and `NAME` one for a new consumer. `OWNED` lists the pending
//! entries of each consumer. `BY_TIME` finds the entries that have been idle for the longest time. A group
//! has these records from its first `XREADGROUP CLAIM` on, and one more without time and id, which says so.
//!
//! From cluster version 7 on, an entry gets a *place* when it is released or delivered again, and at every
//! delivery if the group has `BY_TIME`. Places order the entries with the same time, so that none starves.
//!
//! The higher kinds belong to `producers`.

use std::ops::Range;

use quorate_base::codec;
use quorate_base::time::WallClock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::StreamId;
use crate::object::packed::Element;
use crate::object::tree::{Removed, Tree, TreeRange};
use crate::{ClusterVersion, Rule};

const GROUP: u8 = 0;
const NUMBER: u8 = 1;
const CONSUMER: u8 = 2;
const NAME: u8 = 3;
const PENDING: u8 = 4;
const OWNED: u8 = 5;
const BY_TIME: u8 = 6;

/// The number of the consumer of a pending entry that XNACK has released.
const NO_CONSUMER: u32 = u32::MAX;

pub(super) type RecordKey = SmallVec<[u8; 64]>;

/// A consumer group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    number: u32,
    /// The last entry that was delivered to a consumer.
    pub last_id: StreamId,
    /// How many entries the group has read since the stream was created. `None`: unknown.
    pub entries_read: Option<u64>,
    /// The sum of the digests of all other records of the group.
    digest: u64,
}

/// A consumer of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Consumer {
    number: u32,
    /// When the consumer last sent a command.
    pub seen_at: WallClock,
    /// When the consumer last got an entry. `None`: never.
    pub active_at: Option<WallClock>,
}

impl Consumer {
    /// The value of its record. `active_at` is left out if it equals `seen_at`, as it always does in cluster
    /// version 5.
    fn encode(&self) -> Vec<u8> {
        let mut value = codec::encode(&(self.number, self.seen_at));
        if self.active_at != Some(self.seen_at) {
            codec::encode_into(&self.active_at, &mut value);
        }
        value
    }

    fn decode(value: &[u8]) -> Option<Consumer> {
        let (start, rest) = value.split_at_checked(size_of::<u32>() + size_of::<u64>())?;
        let (number, seen_at) = codec::decode(start).ok()?;
        let active_at = if rest.is_empty() { Some(seen_at) } else { codec::decode(rest).ok()? };
        Some(Consumer { number, seen_at, active_at })
    }

    fn of_record(value: &[u8]) -> Consumer {
        Consumer::decode(value).expect("records are checked when a snapshot is loaded")
    }
}

/// An entry that was delivered to a consumer, but not acknowledged yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Pending {
    consumer: u32,
    /// When it was last delivered.
    pub delivered_at: WallClock,
    /// How often it was delivered.
    pub deliveries: u64,
    /// 0 if it has no place.
    #[serde(skip)]
    place: u64,
}

impl Pending {
    /// The value of its record. It ends with the place, if there is one.
    fn encode(&self) -> Vec<u8> {
        let mut value = codec::encode(self);
        if self.place > 0 {
            codec::encode_into(&self.place, &mut value);
        }
        value
    }

    fn decode(value: &[u8]) -> Option<Pending> {
        let (start, rest) = value.split_at_checked(size_of::<u32>() + 2 * size_of::<u64>())?;
        let place = if rest.is_empty() { 0 } else { codec::decode(rest).ok()? };
        Some(Pending { place, ..codec::decode(start).ok()? })
    }

    fn of_record(value: &[u8]) -> Pending {
        Pending::decode(value).expect("records are checked when a snapshot is loaded")
    }

    /// Whether XNACK has released the entry. It then has no consumer, and its time of delivery is 0.
    pub fn is_released(&self) -> bool {
        self.consumer == NO_CONSUMER
    }
}

/// All groups of a stream.
#[derive(Clone, Default, Debug)]
pub struct Groups {
    pub(super) tree: Tree,
    /// The sum of the digests of the records about producers, and of kind `GROUP`. These contain the digests
    /// of all others.
    pub(super) digest: u64,
}

pub(super) fn key(kind: u8, parts: &[&[u8]]) -> RecordKey {
    let mut key = RecordKey::from_slice(&[kind]);
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

pub(super) fn digest(key: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(key))
}

pub(super) fn decode<T: DeserializeOwned>(value: &[u8]) -> T {
    codec::decode(value).expect("records are checked when a snapshot is loaded")
}

/// The id at the end of a key.
fn id_of(key: &[u8]) -> StreamId {
    StreamId::of_bytes(*key.last_chunk().expect("the key ends with an id"))
}

impl Groups {
    /// The number of groups.
    pub fn len(&self) -> usize {
        self.positions(&[GROUP]).len()
    }

    /// Whether there is no group.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The group with this name.
    pub fn get(&self, name: &[u8]) -> Option<Group> {
        self.tree.find(&key(GROUP, &[name])).1.map(|element| decode(element.value))
    }

    /// All groups with their names, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Group)> {
        self.records(&[GROUP]).map(|element| (&element.key[1..], decode(element.value)))
    }

    /// The consumers of a group with their names, in the order of the names.
    pub fn consumers(&self, group: &Group) -> impl ExactSizeIterator<Item = (&[u8], Consumer)> {
        let prefix = key(CONSUMER, &[&group.number.to_be_bytes()]);
        let length = prefix.len();
        self.records(&prefix).map(move |element| (&element.key[length..], Consumer::of_record(element.value)))
    }

    /// The consumer of a group with this name.
    pub fn consumer(&self, group: &Group, name: &[u8]) -> Option<Consumer> {
        let key = key(CONSUMER, &[&group.number.to_be_bytes(), name]);
        self.tree.find(&key).1.map(|element| Consumer::of_record(element.value))
    }

    /// The name of the consumer to which an entry was delivered. Empty if the entry was released.
    pub fn owner(&self, group: &Group, pending: &Pending) -> &[u8] {
        if pending.is_released() {
            return &[];
        }
        let key = key(NAME, &[&group.number.to_be_bytes(), &pending.consumer.to_be_bytes()]);
        self.tree.find(&key).1.expect("each consumer has a name").value
    }

    /// The number of pending entries of a group.
    pub fn pending_count(&self, group: &Group) -> usize {
        self.positions(&key(PENDING, &[&group.number.to_be_bytes()])).len()
    }

    /// The number of pending entries of a consumer.
    pub fn owned_count(&self, group: &Group, consumer: &Consumer) -> usize {
        self.positions(&owned(group.number, consumer.number)).len()
    }

    /// The number of pending entries that XNACK has released.
    pub fn released_count(&self, group: &Group) -> usize {
        self.positions(&owned(group.number, NO_CONSUMER)).len()
    }

    /// Whether an entry is pending in a group.
    pub fn is_pending(&self, group: &Group, id: StreamId) -> bool {
        self.pending_entry(group.number, id).is_some()
    }

    /// The pending entries of a group in the order of their deliveries, and of their places and ids within
    /// a millisecond. Empty until [`GroupEditor::order_by_time`] was called.
    pub fn pending_by_time<'a>(
        &'a self,
        group: &Group,
    ) -> impl Iterator<Item = (StreamId, Pending)> + use<'a> {
        let number = group.number;
        self.records(&key(BY_TIME, &[&number.to_be_bytes()])).skip(1).map(move |element| {
            let id = id_of(element.key);
            (id, self.pending_entry(number, id).expect("each of these records has a pending entry"))
        })
    }

    /// Whether a pending entry may have a place, which needs cluster version 7.
    pub(crate) fn has_places(&self) -> bool {
        self.records(&[NUMBER]).any(|element| !element.value.is_empty())
    }

    /// Whether a group has records of kind `BY_TIME`.
    pub fn is_ordered_by_time(&self, group: &Group) -> bool {
        self.tree.find(&key(BY_TIME, &[&group.number.to_be_bytes()])).1.is_some()
    }

    /// The pending entries of a group between two ids, which are included.
    pub fn pending<'a>(
        &'a self,
        group: &Group,
        from: StreamId,
        to: StreamId,
    ) -> impl DoubleEndedIterator<Item = (StreamId, Pending)> + use<'a> {
        let prefix = key(PENDING, &[&group.number.to_be_bytes()]);
        let positions = self.positions_between(&prefix, from, to);
        positions.map(move |at| {
            let element = self.tree.locate(at).1;
            (id_of(element.key), Pending::of_record(element.value))
        })
    }

    /// The pending entries of a consumer between two ids, which are included.
    pub fn owned<'a>(
        &'a self,
        group: &Group,
        consumer: &Consumer,
        from: StreamId,
        to: StreamId,
    ) -> impl Iterator<Item = (StreamId, Pending)> + use<'a> {
        let positions = self.positions_between(&owned(group.number, consumer.number), from, to);
        let number = group.number;
        self.tree.range(positions).map(move |element| {
            let id = id_of(element.key);
            (id, self.pending_entry(number, id).expect("each owned entry is pending"))
        })
    }

    fn pending_entry(&self, group: u32, id: StreamId) -> Option<Pending> {
        let key = key(PENDING, &[&group.to_be_bytes(), &id.to_bytes()]);
        self.tree.find(&key).1.map(|element| Pending::of_record(element.value))
    }

    /// The positions of the records whose keys begin with `prefix`.
    pub(super) fn positions(&self, prefix: &[u8]) -> Range<usize> {
        let mut next = RecordKey::from_slice(prefix);
        // The next prefix of the same length. The kind of a record, its first byte, is never 255.
        while next.last() == Some(&u8::MAX) {
            next.pop();
        }
        *next.last_mut().expect("the first byte is the kind") += 1;
        self.tree.find(prefix).0.at..self.tree.find(&next).0.at
    }

    /// The positions of the records whose keys are `prefix` followed by an id from `from` to `to`, inclusive.
    fn positions_between(&self, prefix: &[u8], from: StreamId, to: StreamId) -> Range<usize> {
        let start = self.tree.find(&[prefix, &from.to_bytes()].concat()).0.at;
        let (end, found) = self.tree.find(&[prefix, &to.to_bytes()].concat());
        start..(end.at + usize::from(found.is_some())).max(start)
    }

    pub(super) fn records(&self, prefix: &[u8]) -> TreeRange<'_> {
        self.tree.range(self.positions(prefix))
    }

    /// Creates a group. Returns whether the name was free.
    pub(super) fn create(&mut self, name: &[u8], last_id: StreamId, entries_read: Option<u64>) -> bool {
        if self.get(name).is_some() {
            return false;
        }
        let last = self.positions(&[NUMBER]).next_back().map(|at| number_at(self.tree.locate(at).1.key, 1));
        let group = Group { number: last.map_or(0, |last| last + 1), last_id, entries_read, digest: 0 };
        let mut editor = GroupEditor { groups: self, group, is_ordered: None, gives_places: false };
        editor.insert(&key(NUMBER, &[&group.number.to_be_bytes()]), &[]);
        let group = editor.group;
        self.save(name, &group);
        true
    }

    /// Changes a group. `None` if it does not exist.
    pub(super) fn change<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut GroupEditor<'_>) -> R,
    ) -> Option<R> {
        let group = self.get(name)?;
        let mut editor = GroupEditor { groups: self, group, is_ordered: None, gives_places: false };
        let result = change(&mut editor);
        let changed = editor.group;
        if changed != group {
            self.save(name, &changed);
        }
        Some(result)
    }

    /// Writes the `GROUP` record of a new or changed group, and updates the digest of all groups.
    fn save(&mut self, name: &[u8], group: &Group) {
        let key = key(GROUP, &[name]);
        self.digest = self.digest.wrapping_add(insert(&mut self.tree, &key, &codec::encode(group)));
    }

    /// Deletes a group. `None` if it does not exist.
    pub(super) fn destroy(&mut self, name: &[u8]) -> Option<Removed> {
        let (place, found) = self.tree.find(&key(GROUP, &[name]));
        let element = found?;
        let group: Group = decode(element.value);
        self.digest = self.digest.wrapping_sub(digest(element.key, element.value));
        let others = [NUMBER, CONSUMER, NAME, PENDING, OWNED, BY_TIME]
            .map(|kind| self.positions(&key(kind, &[&group.number.to_be_bytes()])));
        Some(self.tree.remove_ranges(std::iter::once(place.at..place.at + 1).chain(others)))
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// The groups with these records of a snapshot or of another shard. `None` if they are not valid.
    pub(super) fn of_tree(tree: Tree) -> Option<Groups> {
        let mut groups = Groups { tree, digest: 0 };
        let all = || groups.tree.range(0..groups.tree.len());
        if !all().zip(all().skip(1)).all(|(one, next)| one.key < next.key) {
            return None;
        }
        let (mut records, mut sum) = groups.check_producers()?;
        for element in groups.records(&[GROUP]) {
            let group: Group = codec::decode(element.value).ok()?;
            sum = sum.wrapping_add(digest(element.key, element.value));
            records += 1 + groups.check(&group)?;
        }
        groups.digest = sum;
        // Each other record must belong to a group.
        (records == groups.tree.len()).then_some(groups)
    }

    /// Checks that the records of a group in a snapshot match each other and the digest of the group. Returns
    /// their number, without the `GROUP` record; `None` if they are not valid.
    fn check(&self, group: &Group) -> Option<usize> {
        let number = group.number.to_be_bytes();
        let [numbers, consumers, names, pending, owned, by_time] =
            [NUMBER, CONSUMER, NAME, PENDING, OWNED, BY_TIME]
                .map(|kind| self.records(&key(kind, &[&number])));
        let lengths = [&consumers, &names, &pending, &owned, &by_time].map(ExactSizeIterator::len);
        let records = numbers.len() + lengths.iter().sum::<usize>();
        let mut sum = numbers.map(|it| digest(it.key, it.value)).fold(0, u64::wrapping_add);
        for element in consumers {
            let consumer =
                Consumer::decode(element.value).filter(|consumer| consumer.number != NO_CONSUMER)?;
            let name = key(NAME, &[&number, &consumer.number.to_be_bytes()]);
            (self.tree.find(&name).1?.value == &element.key[5..]).then_some(())?;
            sum = sum.wrapping_add(digest(element.key, element.value));
        }
        let is_ordered = self.is_ordered_by_time(group);
        for element in pending {
            let entry = Pending::decode(element.value)?;
            let consumer = entry.consumer.to_be_bytes();
            if !entry.is_released() {
                self.tree.find(&key(NAME, &[&number, &consumer])).1?;
            }
            let id = StreamId::of_bytes(element.key.get(5..)?.try_into().ok()?);
            self.tree.find(&key(OWNED, &[&number, &consumer, &id.to_bytes()])).1?;
            if is_ordered {
                self.tree.find(&time_key(group.number, id, &entry)).1?;
            }
            sum = sum.wrapping_add(digest(element.key, element.value));
        }
        let others = names.chain(owned).chain(by_time).map(|it| digest(it.key, it.value));
        sum = others.fold(sum, u64::wrapping_add);
        let is_valid = lengths[0] == lengths[1]
            && lengths[2] == lengths[3]
            && lengths[4] == if is_ordered { 1 + lengths[2] } else { 0 }
            && sum == group.digest;
        is_valid.then_some(records)
    }
}

/// The prefix of the pending entries of a consumer.
fn owned(group: u32, consumer: u32) -> RecordKey {
    key(OWNED, &[&group.to_be_bytes(), &consumer.to_be_bytes()])
}

/// The key of the record of kind `BY_TIME` for a pending entry.
fn time_key(group: u32, id: StreamId, pending: &Pending) -> RecordKey {
    let mut key = key(BY_TIME, &[&group.to_be_bytes(), &pending.delivered_at.0.to_be_bytes()]);
    if pending.place > 0 {
        // Entries without a place come first, and then released ones.
        key.push(u8::MAX - u8::from(pending.is_released()));
        key.extend_from_slice(&pending.place.to_be_bytes());
    }
    key.extend_from_slice(&id.to_bytes());
    key
}

/// The number at an offset of a key.
fn number_at(key: &[u8], offset: usize) -> u32 {
    u32::from_be_bytes(key[offset..offset + 4].try_into().expect("four bytes"))
}

/// Inserts or replaces a record. Returns by how much the sum of the digests changes.
pub(super) fn insert(tree: &mut Tree, key: &[u8], value: &[u8]) -> u64 {
    let new = Element { key, value };
    let (place, old) = tree.find(key);
    let old_digest = old.map_or(0, |old| digest(key, old.value));
    if old.is_some() {
        tree.replace(place, new);
    } else {
        tree.insert(place, new);
    }
    digest(key, value).wrapping_sub(old_digest)
}

/// A group that is being changed.
pub struct GroupEditor<'a> {
    groups: &'a mut Groups,
    /// Its state. Changes are saved afterwards.
    pub group: Group,
    /// Whether it has records of kind `BY_TIME`, once that was looked up.
    is_ordered: Option<bool>,
    /// See [`GroupEditor::keep_order`].
    gives_places: bool,
}

impl GroupEditor<'_> {
    /// All groups, to read them.
    pub fn groups(&self) -> &Groups {
        self.groups
    }

    fn number(&self) -> [u8; 4] {
        self.group.number.to_be_bytes()
    }

    fn insert(&mut self, key: &[u8], value: &[u8]) {
        let change = insert(&mut self.groups.tree, key, value);
        self.group.digest = self.group.digest.wrapping_add(change);
    }

    fn remove(&mut self, key: &[u8]) {
        let (place, Some(old)) = self.groups.tree.find(key) else { return };
        self.group.digest = self.group.digest.wrapping_sub(digest(key, old.value));
        self.groups.tree.remove(place);
    }

    fn is_ordered(&mut self) -> bool {
        *self.is_ordered.get_or_insert_with(|| self.groups.is_ordered_by_time(&self.group))
    }

    /// Records the order of the next deliveries and releases, if this version does that.
    pub fn keep_order(&mut self, version: ClusterVersion) {
        self.gives_places = version.has(Rule::ClaimsInOrder);
    }

    fn next_place(&mut self) -> u64 {
        let key = key(NUMBER, &[&self.number()]);
        let last = self.groups.tree.find(&key).1.and_then(|element| element.value.try_into().ok());
        let place = last.map_or(0, u64::from_le_bytes).saturating_add(1);
        self.insert(&key, &place.to_le_bytes());
        place
    }

    /// From now on, keeps the pending entries in the order of their deliveries, too. Returns how many had to
    /// be sorted.
    pub fn order_by_time(&mut self) -> usize {
        if self.is_ordered() {
            return 0;
        }
        let pending = self.groups.pending(&self.group, StreamId::MIN, StreamId::MAX);
        let keys: Vec<RecordKey> = pending.map(|(id, it)| time_key(self.group.number, id, &it)).collect();
        keys.iter().for_each(|key| self.insert(key, &[]));
        self.insert(&key(BY_TIME, &[&self.number()]), &[]);
        self.is_ordered = Some(true);
        keys.len()
    }

    /// Records that a consumer has sent a command, and has got entries. `None` if it does not exist.
    pub fn see_consumer(&mut self, name: &[u8], now: WallClock) -> Option<Consumer> {
        self.set_times(name, now, |_| Some(now))
    }

    /// Records when a consumer has sent a command. `active_at` gets and returns the time when it last got an
    /// entry. `None` if the consumer does not exist.
    pub fn set_times(
        &mut self,
        name: &[u8],
        seen_at: WallClock,
        active_at: impl FnOnce(Option<WallClock>) -> Option<WallClock>,
    ) -> Option<Consumer> {
        let found = self.groups.consumer(&self.group, name)?;
        let consumer = Consumer { seen_at, active_at: active_at(found.active_at), ..found };
        if consumer != found {
            self.insert(&key(CONSUMER, &[&self.number(), name]), &consumer.encode());
        }
        Some(consumer)
    }

    /// Adds a consumer, which counts as active. The group must not have one with this name yet.
    pub fn add_consumer(&mut self, name: &[u8], now: WallClock) {
        let last = self.groups.positions(&key(NAME, &[&self.number()])).next_back();
        let last = last.map(|at| number_at(self.groups.tree.locate(at).1.key, 5));
        let consumer =
            Consumer { number: last.map_or(0, |last| last + 1), seen_at: now, active_at: Some(now) };
        self.insert(&key(NAME, &[&self.number(), &consumer.number.to_be_bytes()]), name);
        self.insert(&key(CONSUMER, &[&self.number(), name]), &consumer.encode());
    }

    /// Deletes a consumer with its pending entries. Returns the number of these entries; `None` if there is
    /// no such consumer.
    pub fn delete_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.groups.consumer(&self.group, name)?;
        let number = self.number();
        let owned = owned(self.group.number, consumer.number);
        let keys: Vec<RecordKey> = self.groups.records(&owned).map(|it| it.key.into()).collect();
        if self.is_ordered() {
            for id in keys.iter().map(|owned| id_of(owned)) {
                let pending = self.pending(id).expect("each owned entry is pending");
                self.remove(&time_key(self.group.number, id, &pending));
            }
        }
        let pending = keys.iter().map(|owned| key(PENDING, &[&number, &id_of(owned).to_bytes()]));
        let mut sum = 0u64;
        let mut note = |element: Element<'_>| sum = sum.wrapping_add(digest(element.key, element.value));
        drop(self.groups.tree.remove_keys(pending, &mut note));
        drop(self.groups.tree.remove_keys(keys.iter(), &mut note));
        self.group.digest = self.group.digest.wrapping_sub(sum);
        self.remove(&key(NAME, &[&number, &consumer.number.to_be_bytes()]));
        self.remove(&key(CONSUMER, &[&number, name]));
        Some(keys.len())
    }

    /// The pending entry with this id.
    pub fn pending(&self, id: StreamId) -> Option<Pending> {
        self.groups.pending_entry(self.group.number, id)
    }

    /// Delivers an entry to a consumer. An entry that is already pending gets a new owner.
    pub fn deliver(&mut self, id: StreamId, consumer: &Consumer, delivered_at: WallClock, deliveries: u64) {
        self.set_pending(id, Pending { consumer: consumer.number, delivered_at, deliveries, place: 0 });
    }

    /// Makes an entry pending without a consumer, so that any consumer can claim it at once.
    pub fn release(&mut self, id: StreamId, deliveries: u64) {
        self.set_pending(
            id,
            Pending { consumer: NO_CONSUMER, delivered_at: WallClock(0), deliveries, place: 0 },
        );
    }

    fn set_pending(&mut self, id: StreamId, mut pending: Pending) {
        let old = self.pending(id);
        if self.gives_places && (old.is_some() || pending.is_released() || self.is_ordered()) {
            pending.place = self.next_place();
        }
        if self.is_ordered() {
            old.iter().for_each(|old| self.remove(&time_key(self.group.number, id, old)));
            self.insert(&time_key(self.group.number, id, &pending), &[]);
        }
        let (number, id) = (self.number(), id.to_bytes());
        if old.is_none_or(|old| old.consumer != pending.consumer) {
            if let Some(old) = old {
                self.remove(&key(OWNED, &[&number, &old.consumer.to_be_bytes(), &id]));
            }
            self.insert(&key(OWNED, &[&number, &pending.consumer.to_be_bytes(), &id]), &[]);
        }
        self.insert(&key(PENDING, &[&number, &id]), &pending.encode());
    }

    /// Removes a pending entry. Returns whether it existed.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending(id) else { return false };
        if self.is_ordered() {
            self.remove(&time_key(self.group.number, id, &pending));
        }
        let (number, id) = (self.number(), id.to_bytes());
        self.remove(&key(PENDING, &[&number, &id]));
        self.remove(&key(OWNED, &[&number, &pending.consumer.to_be_bytes(), &id]));
        true
    }
}
