//! Copies the keys of slots to another shard while they continue to change.
//!
//! The first round visits all keys. Each further round sends the keys that have changed since they were sent.
//! When the rounds are short, or do not get shorter any more, the slots are sealed, and a last round follows.
//!
//! # Known limitations
//!
//! * The receiver checks all pending entries of a stream whenever its consumer groups have changed. If there
//!   are very many, it also builds the stream in one step (see `patch`). Its clients wait meanwhile.

use std::collections::BTreeSet;
use std::mem;
use std::ops::Bound;

use quorate_base::limits::{SEAL_MILLISECONDS_MAX, SLOT_KEYS_VISITED_PER_STEP, SLOT_PART_BYTES};
use quorate_base::lower_limits;
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::directory::ShardId;
use super::part::{Annex, INVALID_PART, NEEDS_VERSION_7, Part};
use super::patch::{Form, Patch, Patcher};
use super::slot_set::SlotSet;
use super::state::Departure;
use crate::keys::entry::{Entry, EntryRef, Revision};
use crate::keys::key::{Key, KeyRef};
use crate::keys::keyspace::Keyspace;
use crate::object::Stream;
use crate::snapshot::{Block, PartWriter};
use crate::state_machine::Store;
use crate::types::{ClusterTime, Database};

/// A part is sent after this number of steps even if it is not full, so that the receiver sees progress.
const STEPS_PER_PART_MAX: usize = 128;

/// After a round with one part, this many changed keys never cause a further round before the seal.
const FEW_KEYS: usize = 8;

/// A copy in progress. Only the leader has it: the next one begins again.
#[derive(Debug)]
pub struct SlotCopy {
    from: ShardId,
    departure: Departure,
    /// See [`Annex::shift`]. `None` if the receiver does not know annexes.
    shift: Option<i64>,
    writer: PartWriter,
    patcher: Patcher,
    /// What the next part has besides the blocks in `writer`; `None` until it is begun.
    draft: Option<Draft>,
    /// During the first round: the key at which it continues.
    next: Option<Key>,
    /// The keys that a later round still has to send.
    remaining: BTreeSet<Key>,
    /// The keys for the next round.
    changed: BTreeSet<Key>,
    /// The sequence number of the last stored reply that was sent or left out.
    last_reply: u64,
    /// The position of the next token of `ONCE`.
    next_token: u64,
    /// Whether something was sent that needs cluster version 7.
    needs_version_7: bool,
    parts: u64,
    /// How many of them belong to the first round.
    first_parts: u64,
    round: Round,
}

#[derive(Debug, Default)]
struct Draft {
    patches: Vec<(Patch, Revision)>,
    /// Records of tokens.
    tokens: Vec<u8>,
    /// Whether no stored reply and no token is left for a later part.
    has_all_replies: bool,
    /// The number of calls of [`SlotCopy::fill`].
    steps: usize,
}

#[derive(Debug, Default)]
struct Round {
    /// When its first part was complete.
    began_at: Option<ClusterTime>,
    /// The number of changed keys that it sends.
    keys: usize,
    parts: u64,
    /// Those of the round before it; `None` in the first round.
    parts_before: Option<u64>,
    is_over: bool,
    is_last: bool,
}

impl SlotCopy {
    /// Begins a copy. From now on, [`SlotCopy::note_change`] must be called for all changes.
    pub fn new(from: ShardId, departure: Departure) -> SlotCopy {
        SlotCopy {
            from,
            departure,
            shift: None,
            writer: PartWriter::new(lower_limits::for_work(SLOT_PART_BYTES).max(1)),
            patcher: Patcher::default(),
            draft: None,
            next: Some(Key::first_of(0)),
            remaining: BTreeSet::new(),
            changed: BTreeSet::new(),
            last_reply: 0,
            next_token: 0,
            needs_version_7: false,
            parts: 0,
            first_parts: 0,
            round: Round::default(),
        }
    }

    /// Begins a copy that keeps revisions and expiry times, between shards with cluster version 7. `shift` is
    /// what is added to a time of this shard to get that of the receiver, in milliseconds.
    pub fn exact(from: ShardId, departure: Departure, shift: i64) -> SlotCopy {
        SlotCopy { shift: Some(shift), needs_version_7: true, ..SlotCopy::new(from, departure) }
    }

    /// A key of database 0 was written or deleted.
    pub fn note_change(&mut self, key: &Key) {
        let is_ahead = self.next.as_ref().is_some_and(|next| key >= next) || self.remaining.contains(key);
        if !is_ahead && self.departure.slots.contains_key(key.as_bytes()) {
            self.changed.insert(key.clone());
        }
    }

    /// Whether a further round would not make the last one shorter.
    pub fn has_caught_up(&self) -> bool {
        let Round { keys, parts, parts_before, is_over, .. } = self.round;
        // Even a round with one part can have taken long.
        let is_short = parts <= 1 && self.changed.len() <= 2 * keys + FEW_KEYS;
        is_over && (is_short || parts > 1 && parts_before.is_some_and(|before| parts >= before - before / 4))
    }

    /// Called when the copy has caught up. If a seal would last too long, returns with how many of its first
    /// slots another attempt should begin: those with a quarter of the changed keys.
    pub fn fewer_slots(&self, now: ClusterTime) -> Option<usize> {
        let took = now.0.saturating_sub(self.round.began_at?.0);
        if self.round.parts <= 2 || took <= SEAL_MILLISECONDS_MAX {
            return None;
        }
        let mut slots: Vec<u16> = self.changed.iter().map(|key| hash_slot(key.as_bytes())).collect();
        slots.sort_unstable();
        let last = *slots.last()?;
        let end = (slots[slots.len() / 4] + 1).min(last);
        let omitted = SlotSet::of_ranges(std::iter::once(end..=SLOTS));
        (slots[0] < last).then(|| self.departure.slots.without(&omitted).len())
    }

    /// Whether so few keys were sent again that a copy of twice as many slots would catch up, too.
    pub fn is_calm(&self) -> bool {
        self.parts - self.first_parts <= self.first_parts / 2 + 2
    }

    /// Whether something was sent that a receiver without annexes cannot store.
    pub fn needs_later_version(&self) -> bool {
        self.needs_version_7 && self.shift.is_none()
    }

    /// Whether an error of the receiver suggests that its cluster version has no JSON documents.
    #[doc(hidden)]
    pub fn has_refused_documents(&self, error: &str) -> bool {
        self.writer.has_documents && error.ends_with(INVALID_PART)
    }

    /// Takes one step towards the next part. Returns whether that should be sent now.
    pub fn fill(&mut self, store: &Store) -> bool {
        let space = store.databases().get(Database::default());
        if self.draft.is_none() {
            self.begin_part(store, space);
        }
        self.visit_keys(space);
        let draft = self.draft.get_or_insert_default();
        draft.steps += 1;
        self.next.is_none() || !self.writer.has_room() || draft.steps >= STEPS_PER_PART_MAX
    }

    /// The next part. `time` is the present cluster time. The last part follows soon after the seal.
    pub fn next_part(&mut self, store: &Store, time: ClusterTime) -> Part {
        let space = store.databases().get(Database::default());
        if self.draft.is_none() {
            self.fill(store);
        }
        let deleted = self.add_changed_keys(space);
        let Draft { patches, tokens, has_all_replies, .. } = self.draft.take().unwrap_or_default();
        let has_collections = !self.writer.has_collection() && !self.patcher.is_busy();
        self.round.is_over =
            has_all_replies && has_collections && self.next.is_none() && self.remaining.is_empty();
        self.round.began_at.get_or_insert(time);
        self.round.parts += 1;
        self.parts += 1;
        self.first_parts += u64::from(self.round.parts_before.is_none());
        let visited = self.next.as_ref().map_or(1 << 32, |next| u64::from(next.hash()));
        let (patches, revisions) = patches.into_iter().unzip();
        let annex = self.shift.map(|shift| Annex { shift, revisions }.encode());
        let tokens = (!tokens.is_empty()).then(|| Block::of_tokens(time, &tokens).into());
        Part {
            from: self.from,
            number: self.departure.number,
            position: self.parts - 1,
            time,
            revision: space.revision().0 | if self.needs_version_7 { NEEDS_VERSION_7 } else { 0 },
            progress: u16::try_from((visited * 1_000) >> 32).expect("it is at most 1,000"),
            deleted,
            blocks: annex.into_iter().chain(self.writer.take_blocks()).chain(tokens).collect(),
            patches,
            is_last: self.round.is_over && self.round.is_last,
        }
    }

    /// Continues a large collection, and adds stored replies and tokens.
    fn begin_part(&mut self, store: &Store, space: &Keyspace) {
        if self.round.is_over {
            self.begin_round(store, space);
        }
        self.writer.continue_collection();
        self.add_patch();
        let slots = &self.departure.slots;
        let has_replies = store.sessions().write_moving(slots, &mut self.last_reply, &mut self.writer);
        let room = if self.writer.has_room() { self.writer.bytes_max } else { 0 };
        let moves = |slot| slot < SLOTS && slots.contains(slot);
        let (tokens, has_tokens) = store.tokens().moving(moves, &mut self.next_token, room);
        self.writer.count(tokens.len());
        self.needs_version_7 |= !tokens.is_empty();
        let draft = self.draft.get_or_insert_default();
        (draft.tokens, draft.has_all_replies) = (tokens, has_replies && has_tokens);
    }

    fn begin_round(&mut self, store: &Store, space: &Keyspace) {
        let is_last = store.shard().is_some_and(|shard| shard.sealed().is_some());
        if is_last {
            // Clients have found these keys missing, but their copies may not have expired yet.
            let expired = space.expirations().take_while(|(time, _)| *time <= space.clock());
            expired.for_each(|(_, key)| self.note_change(&key.to_key()));
            let expires = |key: &&Key| space.peek(key).is_some_and(|entry| entry.expires_at().is_some());
            self.changed.extend(self.patcher.keys().filter(expires).cloned());
        }
        self.remaining = mem::take(&mut self.changed);
        let (keys, parts_before) = (self.remaining.len(), Some(self.round.parts));
        self.round = Round { keys, parts_before, is_last, ..Round::default() };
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
            let is_wanted = self.shift.is_some() || !entry.is_expired(space.clock());
            if is_wanted && self.departure.slots.contains_key(key.as_bytes()) {
                self.add_key(key, entry);
            }
        }
    }

    /// Continues a later round. Returns the keys that do not exist any more.
    fn add_changed_keys(&mut self, space: &Keyspace) -> Vec<Key> {
        let mut deleted = Vec::new();
        while self.writer.has_room()
            && let Some(key) = self.remaining.pop_first()
        {
            // An exact copy includes expired keys: the shard that deletes them notifies its subscribers.
            match if self.shift.is_some() { space.entries.get(&key) } else { space.peek(&key) } {
                Some(entry) => self.add_key(key.view(), entry),
                None => {
                    self.writer.count(key.memory());
                    self.patcher.forget(&key);
                    deleted.push(key);
                }
            }
        }
        deleted
    }

    fn add_key(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        self.needs_version_7 |= entry.collection::<Stream>().is_some_and(|it| it.groups().has_places());
        match self.patcher.begin(key, entry, self.writer.bytes_max, self.round.is_last) {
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
            self.draft.get_or_insert_default().patches.push((patch, self.patcher.revision));
        }
    }
}
