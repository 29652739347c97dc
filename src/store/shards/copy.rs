//! Copies the keys of slots to another shard while they continue to change.
//!
//! The first round visits all keys. Each further round sends the keys that have changed since they were sent.
//! When the rounds are short, or do not get shorter any more, the slots are sealed, and a last round follows.
//!
//! The two shards have different clocks. So each key gets the time that it had left when it was sent, as
//! with MIGRATE: it never expires early, and at most later by the time that its part was on the way.
//!
//! # Known limitations
//!
//! * The receiver checks all pending entries of a stream whenever its consumer groups have changed. If there
//!   are very many, it also builds the stream in one step (see `patch`). Its clients wait meanwhile.

use std::collections::BTreeSet;
use std::mem;
use std::ops::Bound;

use quorate_base::limits::{SLOT_KEYS_VISITED_PER_STEP, SLOT_PART_BYTES};
use quorate_base::lower_limits;
use quorate_wire::resp::hash_slot::SLOTS;
use serde::{Deserialize, Serialize};

use super::directory::ShardId;
use super::error::ShardError;
use super::patch::{Form, Patch, Patcher};
use super::state::{Arrival, Departure};
use crate::bytes::Bytes;
use crate::entry::{Entry, EntryRef, Revision};
use crate::key::{Key, KeyRef};
use crate::keyspace::{Expiry, Keyspace};
use crate::object::{Object, ObjectRef};
use crate::rules::Rule;
use crate::snapshot::{Block, Item, PartWriter, read_part};
use crate::state_machine::Store;
use crate::types::{ClusterTime, Database};

/// This bit in the revision of a part says that its content needs cluster version 7. Before that version,
/// all releases reject such a revision, and store nothing of the part.
const NEEDS_VERSION_7: u64 = 1 << 63;

/// Some keys of a move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The sender.
    pub from: ShardId,
    /// The number of its departure.
    pub number: u64,
    /// How many parts precede this one.
    pub position: u64,
    /// The cluster time of the sender.
    pub time: ClusterTime,
    /// The latest revision of the sender. The highest bit is set if the part needs cluster version 7.
    pub revision: u64,
    /// See [`Arrival::progress`].
    pub progress: u16,
    /// Keys that may have been sent, and do not exist any more.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub deleted: Vec<Key>,
    /// Keys and stored replies, in the format of snapshots.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub blocks: Vec<Bytes>,
    /// Edits of large collections.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub patches: Vec<Patch>,
    /// Whether the slots are sealed, and the receiver has all their data with this part.
    pub is_last: bool,
}

/// A copy in progress. Only the leader has it: the next one begins again.
#[derive(Debug)]
pub struct SlotCopy {
    from: ShardId,
    departure: Departure,
    writer: PartWriter,
    patcher: Patcher,
    /// The patches for the present part.
    patches: Vec<Patch>,
    /// During the first round: the key at which it continues.
    next: Option<Key>,
    /// The keys that a later round still has to send.
    round: BTreeSet<Key>,
    /// The keys for the next round.
    changed: BTreeSet<Key>,
    /// The sequence number of the last stored reply that was sent or left out.
    last_reply: u64,
    /// The position of the next token of `ONCE`.
    next_token: u64,
    /// Whether something was sent that needs cluster version 7.
    needs_version_7: bool,
    parts: u64,
    /// The number of parts in this round, and in the one before it.
    round_parts: (u64, u64),
    is_round_over: bool,
    is_last_round: bool,
}

impl SlotCopy {
    /// Begins a copy. From now on, [`SlotCopy::note_change`] must be called for all changes.
    pub fn new(from: ShardId, departure: Departure) -> SlotCopy {
        SlotCopy {
            from,
            departure,
            writer: PartWriter::new(lower_limits::for_work(SLOT_PART_BYTES).max(1)),
            patcher: Patcher::default(),
            patches: Vec::new(),
            next: Some(Key::first_of(0)),
            round: BTreeSet::new(),
            changed: BTreeSet::new(),
            last_reply: 0,
            next_token: 0,
            needs_version_7: false,
            parts: 0,
            round_parts: (0, u64::MAX),
            is_round_over: false,
            is_last_round: false,
        }
    }

    /// A key of database 0 was written or deleted.
    pub fn note_change(&mut self, key: &Key) {
        let is_ahead = self.next.as_ref().is_some_and(|next| key >= next) || self.round.contains(key);
        if !is_ahead && self.departure.slots.contains_key(key.as_bytes()) {
            self.changed.insert(key.clone());
        }
    }

    /// Whether a further round would not make the last one shorter, so that the slots should be sealed now.
    pub fn has_caught_up(&self) -> bool {
        let (parts, parts_before) = self.round_parts;
        self.is_round_over && (parts <= 1 || parts > parts_before - parts_before / 4 - 1)
    }

    /// The next part. `time` is the present cluster time. The last part follows soon after the seal.
    pub fn next_part(&mut self, store: &Store, time: ClusterTime) -> Part {
        let space = store.databases().get(Database::default());
        if self.is_round_over {
            self.begin_round(store, space);
        }
        self.writer.continue_collection();
        self.add_patch();
        let mut deleted = Vec::new();
        let has_replies =
            store.sessions().write_moving(&self.departure.slots, &mut self.last_reply, &mut self.writer);
        let (tokens, has_tokens) = self.next_tokens(store, time);
        self.visit_keys(space);
        while self.writer.has_room()
            && let Some(key) = self.round.pop_first()
        {
            match space.peek(&key) {
                Some(entry) => self.add_key(key.view(), entry),
                None => {
                    self.writer.count(key.memory());
                    self.patcher.forget(&key);
                    deleted.push(key);
                }
            }
        }
        let has_collections = !self.writer.has_collection() && !self.patcher.is_busy();
        self.is_round_over =
            has_replies && has_tokens && has_collections && self.next.is_none() && self.round.is_empty();
        self.round_parts.0 += 1;
        self.parts += 1;
        let visited = self.next.as_ref().map_or(1 << 32, |next| u64::from(next.hash()));
        Part {
            from: self.from,
            number: self.departure.number,
            position: self.parts - 1,
            time,
            revision: space.revision().0 | if self.needs_version_7 { NEEDS_VERSION_7 } else { 0 },
            progress: u16::try_from((visited * 1_000) >> 32).expect("it is at most 1,000"),
            deleted,
            blocks: self.writer.take_blocks().into_iter().chain(tokens).collect(),
            patches: mem::take(&mut self.patches),
            is_last: self.is_round_over && self.is_last_round,
        }
    }

    /// A block with the next tokens of the slots, if the part has room, and whether no token is left.
    fn next_tokens(&mut self, store: &Store, time: ClusterTime) -> (Option<Bytes>, bool) {
        let room = if self.writer.has_room() { self.writer.bytes_max } else { 0 };
        let moves = |slot| slot < SLOTS && self.departure.slots.contains(slot);
        let (records, is_complete) = store.tokens().moving(moves, &mut self.next_token, room);
        self.writer.count(records.len());
        self.needs_version_7 |= !records.is_empty();
        ((!records.is_empty()).then(|| Block::of_tokens(time, &records).into()), is_complete)
    }

    fn begin_round(&mut self, store: &Store, space: &Keyspace) {
        self.is_last_round = store.shard().is_some_and(|shard| shard.sealed().is_some());
        if self.is_last_round {
            // Clients have found these keys missing, but their copies may not have expired yet.
            let expired = space.expirations().take_while(|(time, _)| *time <= space.clock());
            expired.for_each(|(_, key)| self.note_change(&key.to_key()));
            let expires = |key: &&Key| space.peek(key).is_some_and(|entry| entry.expires_at().is_some());
            self.changed.extend(self.patcher.keys().filter(expires).cloned());
        }
        self.round = mem::take(&mut self.changed);
        self.round_parts = (0, self.round_parts.0);
    }

    /// Continues the first round.
    fn visit_keys(&mut self, space: &Keyspace) {
        let Some(next) = self.next.take() else { return };
        let visited_max = lower_limits::for_work(SLOT_KEYS_VISITED_PER_STEP).max(1);
        for (visited, (key, entry)) in space.scan(Bound::Included(&next)).enumerate() {
            if visited >= visited_max || !self.writer.has_room() {
                self.next = Some(key.to_key());
                return;
            }
            if self.departure.slots.contains_key(key.as_bytes()) && !entry.is_expired(space.clock()) {
                self.add_key(key, entry);
            }
        }
    }

    fn add_key(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        self.needs_version_7 |= matches!(entry.value(), ObjectRef::Stream(it) if it.groups().has_places());
        match self.patcher.begin(key, entry, self.writer.bytes_max, self.is_last_round) {
            Form::Whole => self.writer.add_key(key, entry),
            Form::Lasting => {
                let lasting = Entry::new(&key.to_key(), entry.to_object(), None, entry.revision());
                self.writer.add_key(key, lasting.view());
            }
            Form::Edits => self.add_patch(),
        }
    }

    /// Adds the next edits of a large collection, if there are any. Unless they are its last ones, they fill
    /// the part.
    fn add_patch(&mut self) {
        if let Some(patch) = self.patcher.next_patch(self.writer.bytes_max) {
            self.writer.count(patch.bytes());
            self.patches.push(patch);
        }
    }
}

impl Store {
    /// Must be called before a key is evicted. Those of an arrival are evicted like all others.
    pub fn note_eviction(&mut self, key: &Key) {
        let Some(arrival) = self.shard().and_then(|shard| shard.arrival.as_ref()) else { return };
        // A collection has no expiry time as long as patches can follow.
        let entry = self.databases().get(Database::default()).peek(key);
        let may_get_patches = entry.is_some_and(|it| it.value().is_collection() && it.expires_at().is_none());
        if may_get_patches && !arrival.has_evictions && arrival.slots.contains_key(key.as_bytes()) {
            self.change_shard(|shard| shard.arrival.iter_mut().for_each(|it| it.has_evictions = true))
                .expect("it is a shard");
        }
    }

    /// Stores a part of the arrival. If it is invalid or out of order, the arrival ends.
    pub(super) fn store_part(&mut self, part: &Part) -> Result<(), ShardError> {
        let is_meant = |arrival: &mut Arrival| (arrival.from, arrival.number) == (part.from, part.number);
        let mut arrival =
            self.change_shard(|shard| shard.arrival.take_if(is_meant))?.ok_or_else(ShardError::ended)?;
        let is_valid = part.position == arrival.parts
            && self.revision_of(part) < Revision::LIMIT.0 / 2
            && self.store_items(part, &mut arrival).is_some()
            && (!part.is_last || arrival.pieces.is_empty());
        (arrival.parts, arrival.progress) = (arrival.parts + 1, part.progress);
        self.change_shard(|shard| {
            shard.arrival = Some(arrival);
            if !is_valid {
                shard.refuse_arrival();
                return Err(ShardError::new("a part of the move is missing or invalid"));
            }
            Ok(())
        })?
    }

    /// The revision of the sender. It is too high if this shard lacks the version for the part.
    fn revision_of(&self, part: &Part) -> u64 {
        if self.version().has(Rule::TimedTokens) { part.revision & !NEEDS_VERSION_7 } else { part.revision }
    }

    /// Stores tokens from another shard. `None` if they are invalid, or the table has twice its usual limit.
    fn store_tokens(&mut self, records: &[u8]) -> Option<()> {
        let (now, bytes_max) = (self.clock(), 2 * self.databases().settings().once_bytes_max());
        (self.version().has(Rule::TimedTokens) && self.tokens_mut().make_room(now, bytes_max))
            .then_some(())?;
        self.tokens_mut().add_encoded(now, records)
    }

    /// `None` if the part is invalid.
    fn store_items(&mut self, part: &Part, arrival: &mut Arrival) -> Option<()> {
        let database = Database::default();
        // Each key gets a higher revision than it ever had, so fencing tokens never go back.
        let revision = self.databases().revision().max(Revision(self.revision_of(part)));
        self.databases_mut().change(database, |space| space.set_revision(revision));
        for key in &part.deleted {
            arrival.slots.contains_key(key.as_bytes()).then_some(())?;
            self.databases_mut().change(database, |space| drop(space.take(key)));
        }
        let clock = self.clock();
        let convert =
            |time: ClusterTime| ClusterTime(time.0.saturating_add(clock.0).saturating_sub(part.time.0));
        let to_expiry =
            |time: Option<ClusterTime>| time.map_or(Expiry::Never, |time| Expiry::At(convert(time)));
        for patch in &part.patches {
            arrival.slots.contains_key(patch.key.as_bytes()).then_some(())?;
            self.databases_mut().change(database, |space| {
                let is_evicted = arrival.has_evictions && !patch.is_first && space.peek(&patch.key).is_none();
                if is_evicted { Some(()) } else { patch.apply(space, convert) }
            })?;
        }
        let Arrival { slots, pieces, pieces_hash, .. } = arrival;
        read_part(&part.blocks, (pieces, pieces_hash), |item| {
            match item {
                Item::Reply(reply) => self.sessions_mut().add_moved(reply),
                Item::Tokens(records) => self.store_tokens(&records)?,
                Item::Key(key, mut value, expires_at) => {
                    slots.contains_key(key.as_bytes()).then_some(())?;
                    if let Object::ExpiringHash(hash) = &mut value {
                        hash.convert_times(convert);
                    }
                    self.databases_mut()
                        .change(database, |space| space.put(key, value, to_expiry(expires_at)));
                }
            }
            Some(())
        })
    }
}
