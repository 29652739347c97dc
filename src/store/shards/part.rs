//! The parts in which keys move, and how their receiver stores them.
//!
//! A part with an [`Annex`] keeps the revisions and the expiry times of its keys. Without one, as between
//! shards before cluster version 7, each key gets a new revision, and the time that it had left when it was
//! sent.

use quorate_base::codec;
use serde::{Deserialize, Serialize};

use super::directory::ShardId;
use super::error::ShardError;
use super::patch::Patch;
use super::state::Arrival;
use crate::bytes::Bytes;
use crate::keys::entry::Revision;
use crate::keys::key::Key;
use crate::keys::keyspace::{Expiry, Keyspace};
use crate::object::Object;
use crate::rules::Rule;
use crate::snapshot::{Item, KIND_ANNEX, read_part};
use crate::state_machine::Store;
use crate::types::{ClusterTime, Database};

/// This bit in the revision of a part says that its content needs cluster version 7. Before that version,
/// all releases reject such a revision, and store nothing of the part.
pub(super) const NEEDS_VERSION_7: u64 = 1 << 63;

/// The error of a receiver that cannot store a part. Senders of later releases recognize it.
pub(super) const INVALID_PART: &str = "a part of the move is missing or invalid";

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

/// What a part has in addition from cluster version 7 on. It is the first block.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Annex {
    /// What is added to a time of the sender to get that of the receiver, in milliseconds.
    pub(super) shift: i64,
    /// The revision of the collection of each patch.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub(super) revisions: Vec<Revision>,
}

impl Annex {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(&(KIND_ANNEX, self)).into()
    }
}

/// Gives the keys of a part their expiry times and revisions in the receiver.
struct Conversion {
    /// The time of the sender in the part.
    sent_at: ClusterTime,
    /// The time of the receiver.
    clock: ClusterTime,
    annex: Option<Annex>,
}

impl Conversion {
    fn time(&self, time: ClusterTime) -> ClusterTime {
        let Some(Annex { shift, .. }) = self.annex else {
            return ClusterTime(time.0.saturating_add(self.clock.0).saturating_sub(self.sent_at.0));
        };
        let shifted = ClusterTime(time.0.saturating_add_signed(shift));
        // What has expired for the clients of the sender must not return. In a snapshot, 0 means never.
        (if time <= self.sent_at { shifted.min(self.clock) } else { shifted }).max(ClusterTime(1))
    }

    /// `None` if the revision is invalid.
    fn put(
        &self,
        space: &mut Keyspace,
        (key, value): (Key, Object),
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Option<()> {
        let expiry = expires_at.map_or(Expiry::Never, |time| Expiry::At(self.time(time)));
        match self.annex {
            Some(_) => space.put_moved(&key, value, expiry, revision)?,
            None => space.put(key, value, expiry),
        }
        Some(())
    }

    /// Applies the patch at this position in the part. `None` if it is invalid.
    fn patch(&self, space: &mut Keyspace, at: usize, patch: &Patch) -> Option<()> {
        patch.apply(space, |time| self.time(time))?;
        let Some(expires_at) = patch.final_expiry() else { return Some(()) };
        let Some(annex) = &self.annex else {
            // This also gives it a new revision if the edits have changed nothing.
            let expiry = expires_at.map_or(Expiry::Never, |time| Expiry::At(self.time(time)));
            space.set_expiry(patch.key.clone(), expiry);
            return Some(());
        };
        let Some(entry) = space.entries.get(&patch.key) else { return Some(()) };
        self.put(space, (patch.key.clone(), entry.to_object()), expires_at, *annex.revisions.get(at)?)
    }
}

impl Store {
    /// Must be called before a key is evicted. Those of an arrival are evicted like all others.
    pub fn note_eviction(&mut self, key: &Key) {
        let Some(arrival) = self.shard().and_then(|shard| shard.arrival.as_ref()) else { return };
        // A collection has no expiry time as long as patches can follow.
        let entry = self.databases().get(Database::default()).peek(key);
        let may_get_patches = entry.is_some_and(|it| it.is_collection() && it.expires_at().is_none());
        if may_get_patches && !arrival.has_evictions && arrival.slots.contains_key(key.as_bytes()) {
            self.change_shard(|shard| shard.arrival.iter_mut().for_each(|it| it.has_evictions = true))
                .expect("it is a shard");
        }
    }

    /// Stores a part of the arrival. If it is invalid or out of order, the arrival ends.
    pub(super) fn store_part(&mut self, part: &Part) -> Result<(), ShardError> {
        let is_meant = |it: &&mut Arrival| (it.from, it.number) == (part.from, part.number);
        let copy = |it: &mut Arrival| Arrival { pieces: std::mem::take(&mut it.pieces), ..it.clone() };
        let arrival = self.change_shard(|shard| shard.arrival.as_mut().filter(is_meant).map(copy))?;
        let mut arrival = arrival.ok_or_else(ShardError::ended)?;
        let is_valid = part.position == arrival.parts
            && self.revision_of(part) < Revision::LIMIT.0 / 2
            && self.store_items(part, &mut arrival).is_some()
            && (!part.is_last || arrival.pieces.is_empty());
        (arrival.parts, arrival.progress) = (arrival.parts + 1, part.progress);
        self.change_shard(|shard| {
            shard.arrival = Some(arrival);
            if !is_valid {
                shard.refuse_arrival();
                return Err(ShardError::new(INVALID_PART));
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

    /// The blocks of a part without its annex, and the annex. `None` if that is invalid.
    fn split_annex<'a>(&self, part: &'a Part) -> Option<(&'a [Bytes], Option<Annex>)> {
        match part.blocks.split_first().map(|(first, rest)| (&**first, rest)) {
            Some(([KIND_ANNEX, annex @ ..], rest)) if self.version().has(Rule::ExactMoves) => {
                Some((rest, Some(codec::decode(annex).ok()?)))
            }
            _ => Some((&part.blocks, None)),
        }
    }

    /// `None` if the part is invalid.
    fn store_items(&mut self, part: &Part, arrival: &mut Arrival) -> Option<()> {
        let (database, (blocks, annex)) = (Database::default(), self.split_annex(part)?);
        let conversion = Conversion { sent_at: part.time, clock: self.clock(), annex };
        // The next change gives a key a higher revision than it ever had, so fencing tokens never go back.
        let revision = self.databases().revision().max(Revision(self.revision_of(part)));
        self.databases_mut().change(database, |space| space.set_revision(revision));
        for key in &part.deleted {
            arrival.slots.contains_key(key.as_bytes()).then_some(())?;
            self.databases_mut().change(database, |space| drop(space.take(key)));
        }
        for (at, patch) in part.patches.iter().enumerate() {
            arrival.slots.contains_key(patch.key.as_bytes()).then_some(())?;
            self.databases_mut().change(database, |space| {
                let is_evicted = arrival.has_evictions && !patch.is_first && space.peek(&patch.key).is_none();
                if is_evicted { Some(()) } else { conversion.patch(space, at, patch) }
            })?;
        }
        let Arrival { slots, pieces, pieces_hash, .. } = arrival;
        read_part(blocks, self.version(), (pieces, pieces_hash), |item| {
            match item {
                Item::Reply(reply) => self.sessions_mut().add_moved(reply),
                Item::Tokens(records) => self.store_tokens(&records)?,
                Item::Key(key, mut value, expires_at, revision) => {
                    slots.contains_key(key.as_bytes()).then_some(())?;
                    if let Object::ExpiringHash(hash) = &mut value {
                        hash.convert_times(|time| conversion.time(time));
                    }
                    let put =
                        |space: &mut Keyspace| conversion.put(space, (key, value), expires_at, revision);
                    self.databases_mut().change(database, put)?;
                }
            }
            Some(())
        })
    }
}
