//! The state of a shard, and what follows from it.

use quorate_base::codec;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::directory::{Claim, Directory, ShardId};
use super::recovery::Recovery;
use super::slot_set::SlotSet;
use crate::bytes::Bytes;
use crate::keys::key::Key;
use crate::types::ClusterTime;

/// [`Shard::failure`] contains this if the memory of the receiver was full.
pub const RECEIVER_IS_FULL: &str = "cannot store the keys";

/// Identifies the shards that belong together. Others cannot connect to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetId(pub u64);

/// The replicated state of a shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shard {
    /// This shard.
    pub id: ShardId,
    /// The set of shards to which it belongs.
    pub set: SetId,
    /// It is exact about the slots of this shard, unless they are sealed. Otherwise it can be outdated.
    pub directory: Directory,
    /// The moves that an operator has requested, in order. The first one may be in progress.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub plan: Vec<Move>,
    /// The slots that are leaving.
    pub departure: Option<Departure>,
    /// The slots that are coming.
    pub arrival: Option<Arrival>,
    /// The slots of other shards whose keys are being deleted here.
    pub cleanup: Option<Cleanup>,
    /// What keeps the leader from moving slots or reaching other shards; empty if nothing does.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub problem: Box<str>,
    /// The shards to which the leader has tried to send something, and of which no node executes it.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub unreachable: Vec<ShardId>,
    /// Why the last plan was given up; empty if it was not.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub failure: Box<str>,
    /// The number of the last departure.
    pub(super) last_departure: u64,
    /// For other shards: the number of their last move to this one that has ended. Nothing more is accepted
    /// for it, nor for earlier ones.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub(super) closed: Vec<(ShardId, u64)>,
    /// Earlier releases decode this type, so the last two fields have a block of their own in snapshots, and
    /// `SHARD.STATE` lacks them.
    #[serde(skip)]
    pub recovery: Recovery,
    /// When all keys were last deleted.
    #[serde(skip)]
    pub(crate) flushed_at: Option<ClusterTime>,
}

/// Slots that are to go to another shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Move {
    /// Their next owner.
    pub to: ShardId,
    /// The slots.
    pub slots: SlotSet,
}

/// An attempt to move slots away.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Departure {
    /// Each attempt has a higher number.
    pub number: u64,
    /// Their next owner.
    pub to: ShardId,
    /// The slots.
    pub slots: SlotSet,
    /// Whether their keys can neither be read nor written, because the other shard may own them already.
    pub is_sealed: bool,
}

/// A departure as its receiver sees it. The keys are in database 0, but hidden from clients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Arrival {
    /// The present owner.
    pub from: ShardId,
    /// See [`Departure::number`].
    pub number: u64,
    /// The slots.
    pub slots: SlotSet,
    /// How many parts have arrived.
    pub parts: u64,
    /// How much of its keys the owner has visited, in thousandths.
    pub progress: u16,
    /// Whether one of its collections was evicted. From then on, edits of missing ones are ignored.
    pub(super) has_evictions: bool,
    /// The first pieces of a large collection. In a snapshot, each has a block of its own.
    #[serde(skip)]
    pub(crate) pieces: Vec<Bytes>,
    /// See [`Arrival::hash_with`].
    pub(crate) pieces_hash: u64,
}

/// The deletion of keys, in steps.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cleanup {
    /// Their slots.
    pub slots: SlotSet,
    /// The key at which the next step begins; `None`: the first one.
    pub(super) next: Option<Key>,
}

/// Whether a shard serves a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotState {
    /// It does.
    Owned,
    /// Requests must wait until the move of the slot is decided.
    Sealed,
    /// Requests are refused after a recovery; see [`Recovery`].
    Withheld,
    /// Another shard does.
    Foreign,
}

impl Shard {
    pub(super) fn new(id: ShardId, set: SetId, directory: Directory) -> Shard {
        Shard {
            id,
            set,
            directory,
            plan: Vec::new(),
            departure: None,
            arrival: None,
            cleanup: None,
            problem: Box::default(),
            unreachable: Vec::new(),
            failure: Box::default(),
            last_departure: 0,
            closed: Vec::new(),
            recovery: Recovery::default(),
            flushed_at: None,
        }
    }

    /// Whether this shard serves a slot.
    pub fn state_of(&self, slot: u16) -> SlotState {
        if self.directory.owner(slot) != self.id || self.recovery.is_replaced {
            SlotState::Foreign
        } else if self.is_withheld(slot) {
            SlotState::Withheld
        } else if self.sealed().is_some_and(|slots| slots.contains(slot)) {
            SlotState::Sealed
        } else {
            SlotState::Owned
        }
    }

    /// The slots of this shard, including sealed ones.
    pub fn slots(&self) -> SlotSet {
        self.directory.slots_of(self.id)
    }

    /// The sealed slots, if there are any.
    pub fn sealed(&self) -> Option<&SlotSet> {
        self.departure.as_ref().filter(|departure| departure.is_sealed).map(|departure| &departure.slots)
    }

    /// Whether this shard has left its set, or these nodes were replaced.
    pub fn has_left(&self) -> bool {
        !self.directory.contains(self.id) || self.recovery.is_replaced
    }

    /// The slots whose next owner is open: those that arrive, and the sealed ones.
    pub(crate) fn undecided(&self) -> SlotSet {
        let slots = self.arrival.iter().map(|arrival| &arrival.slots).chain(self.sealed());
        SlotSet::of_ranges(slots.flat_map(SlotSet::ranges))
    }

    /// The slots of other shards of which this one may have keys.
    pub(crate) fn hidden(&self) -> Option<SlotSet> {
        let arriving = self.arrival.iter().map(|arrival| &arrival.slots);
        let all = arriving.chain(self.cleanup.iter().map(|cleanup| &cleanup.slots));
        Some(SlotSet::of_ranges(all.flat_map(SlotSet::ranges))).filter(|slots| !slots.is_empty())
    }

    /// Changes the claim of this shard.
    pub(super) fn change_claim(&mut self, change: impl FnOnce(&mut Claim)) {
        let mut claim = self.directory.claim(self.id).cloned().unwrap_or_default();
        claim.counter = claim.counter.saturating_add(1);
        change(&mut claim);
        self.directory.set_claim(self.id, claim);
    }

    /// Begins to delete the keys of these slots.
    pub(super) fn abandon(&mut self, slots: &SlotSet) {
        let earlier = self.cleanup.take().map(|cleanup| cleanup.slots).unwrap_or_default();
        self.cleanup = Some(Cleanup { slots: earlier.union(slots), next: None });
    }

    /// Whether a move of another shard to this one has ended.
    pub(super) fn is_closed(&self, from: ShardId, number: u64) -> bool {
        self.closed.iter().any(|(shard, last)| *shard == from && number <= *last)
    }

    /// Ends the moves of another shard to this one up to a number. Those that were not adopted never will be.
    pub(super) fn close(&mut self, from: ShardId, number: u64) {
        if !self.is_closed(from, number) {
            self.closed.retain(|(shard, _)| *shard != from);
            self.closed.push((from, number));
        }
        if let Some(arrival) = self.arrival.take_if(|it| it.from == from && it.number <= number) {
            self.abandon(&arrival.slots);
        }
    }

    /// Ends the arrival without its slots.
    pub(super) fn refuse_arrival(&mut self) {
        if let Some(Arrival { from, number, .. }) = self.arrival {
            self.close(from, number);
        }
    }

    /// A hash that is equal on all nodes.
    pub(crate) fn digest(&self) -> u64 {
        xxh3_64(&codec::encode(self)).wrapping_add(self.additions().map_or(0, |bytes| xxh3_64(&bytes)))
    }

    /// Encodes the fields that cluster version 7 has added; `None` if they have their defaults.
    pub(crate) fn additions(&self) -> Option<Vec<u8>> {
        let is_used = self.recovery != Recovery::default() || self.flushed_at.is_some();
        is_used.then(|| codec::encode(&(&self.recovery, self.flushed_at)))
    }
}

impl Arrival {
    /// The hash of the pieces after another one was added. That of no pieces is 0.
    pub(crate) fn hash_with(hash: u64, piece: &[u8]) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(piece, hash)
    }
}
