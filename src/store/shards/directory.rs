//! What a shard knows about all shards: the owner of each slot, and where its nodes are.
//!
//! Each slot has an epoch, which counts its moves, and each claim has a counter. The higher number wins, so
//! directories can be merged in any order.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use quorate_base::limits::{CLIENT_ADDRESS_BYTES_MAX, SHARDS_MAX};
use quorate_wire::resp::hash_slot::SLOTS;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::slot_set::SlotSet;

/// By how much an epoch increases if a shard was lost: more than by any moves that only lost shards know of.
const EPOCHS_AFTER_LOSS: u64 = 1_000_000;

/// By how much it increases after a recovery: more than by moves and refusals among old nodes.
const EPOCHS_AFTER_RECOVERY: u64 = 100 * EPOCHS_AFTER_REFUSAL;

/// By how much it increases if a receiver refuses sealed slots: more than by moves that only its old nodes
/// know of.
const EPOCHS_AFTER_REFUSAL: u64 = 100;

/// The counter of a claim has the generation of its shard above these bits.
const GENERATION_SHIFT: u32 = 20;

/// Identifies a shard. It is random, and shown as eight hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardId(pub u32);

/// A member of a shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardNode {
    /// Its id within the shard.
    pub id: u16,
    /// Where other nodes reach it, such as `tcp:HOST:PORT`.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub peer_address: Box<str>,
    /// Where clients reach it, as `HOST:PORT`; empty if that is unknown.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub client_address: Box<str>,
    /// The same for clients that use TLS.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub tls_address: Box<str>,
    /// Whether the leader gets no replies from it.
    pub has_failed: bool,
}

/// What a shard says about itself.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// Increases with each change. See also [`Directory::generation`].
    pub counter: u64,
    /// Whether the shard has left for ever.
    pub has_left: bool,
    /// The members, beginning with the leader.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub nodes: Vec<ShardNode>,
}

/// The owner of a slot. Two owners only have the same epoch after a restore.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct Owner {
    epoch: u64,
    shard: ShardId,
}

/// The owners of all slots, and the claims of all shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Unchecked")]
pub struct Directory {
    /// The first slot of each range with the same owner and epoch, ascending from 0.
    ranges: Vec<(u16, Owner)>,
    /// Sorted by id.
    claims: Vec<(ShardId, Claim)>,
}

#[derive(Deserialize)]
struct Unchecked {
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    ranges: Vec<(u16, Owner)>,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    claims: Vec<(ShardId, Claim)>,
}

impl ShardNode {
    /// Whether its addresses for clients are short and have no spaces or line ends, as replies need them.
    pub(super) fn is_valid(&self) -> bool {
        [&self.client_address, &self.tls_address].iter().all(|address| {
            address.len() <= CLIENT_ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic())
        })
    }

    /// Where clients reach it, with or without TLS.
    pub fn address(&self, uses_tls: bool) -> &str {
        if uses_tls { &self.tls_address } else { &self.client_address }
    }

    /// Where clients reach it, without TLS if that is possible.
    pub fn any_address(&self) -> &str {
        self.address(self.client_address.is_empty())
    }
}

impl Directory {
    /// The directory of a first shard, which owns all slots.
    pub(super) fn of_first(shard: ShardId) -> Directory {
        Directory { ranges: vec![(0, Owner { epoch: 1, shard })], claims: vec![(shard, Claim::default())] }
    }

    fn at(&self, slot: u16) -> Owner {
        self.ranges[self.ranges.partition_point(|(first, _)| *first <= slot) - 1].1
    }

    /// The owner of a slot.
    pub fn owner(&self, slot: u16) -> ShardId {
        self.at(slot).shard
    }

    /// The epoch of a slot, which increases each time it moves.
    pub fn epoch(&self, slot: u16) -> u64 {
        self.at(slot).epoch
    }

    /// Whether a slot has moved since an earlier directory, even if it has returned. Its epoch also grows
    /// when it stays, but then by a multiple of `EPOCHS_AFTER_REFUSAL`.
    pub fn has_moved_since(&self, earlier: &Directory, slot: u16) -> bool {
        let (now, before) = (self.at(slot), earlier.at(slot));
        now.shard != before.shard || now.epoch.abs_diff(before.epoch) % EPOCHS_AFTER_REFUSAL != 0
    }

    /// All slots as ascending ranges, each with its owner and epoch.
    pub fn ranges(&self) -> impl Iterator<Item = (RangeInclusive<u16>, ShardId, u64)> {
        let ends = self.ranges.iter().skip(1).map(|(first, _)| *first).chain([SLOTS]);
        self.ranges.iter().zip(ends).map(|((first, owner), end)| (*first..=end - 1, owner.shard, owner.epoch))
    }

    /// A number that grows whenever a slot moves.
    pub fn moves(&self) -> u64 {
        let moves =
            self.ranges().map(|(slots, _, epoch)| epoch.saturating_sub(1).saturating_mul(slots.len() as u64));
        moves.fold(0, u64::saturating_add)
    }

    /// The slots of a shard.
    pub fn slots_of(&self, shard: ShardId) -> SlotSet {
        SlotSet::of_ranges(self.ranges().filter(|(_, owner, _)| *owner == shard).map(|(range, ..)| range))
    }

    /// The claim of a shard, even if it has left.
    pub fn claim(&self, shard: ShardId) -> Option<&Claim> {
        self.claims.binary_search_by_key(&shard, |(id, _)| *id).ok().map(|at| &self.claims[at].1)
    }

    /// Whether a shard is known, and has not left.
    pub fn contains(&self, shard: ShardId) -> bool {
        self.claim(shard).is_some_and(|claim| !claim.has_left)
    }

    /// The shards that have not left, by id.
    pub fn shards(&self) -> impl Iterator<Item = (ShardId, &Claim)> {
        self.claims.iter().filter(|(_, claim)| !claim.has_left).map(|(id, claim)| (*id, claim))
    }

    /// A hash of the ids in [`Directory::shards`].
    pub fn digest_of_ids(&self) -> u64 {
        self.shards().fold(0, |digest, (id, _)| xxh3_64_with_seed(&id.0.to_le_bytes(), digest))
    }

    /// Whether no further shard may join.
    pub(super) fn is_full(&self) -> bool {
        self.shards().count() >= SHARDS_MAX || self.claims.len() >= usize::from(SLOTS)
    }

    /// Where clients reach the owner of a slot: its leader, or another node if that has no address.
    pub fn address(&self, slot: u16, uses_tls: bool) -> Option<&str> {
        let nodes = self.claim(self.owner(slot))?.nodes.iter().filter(|node| !node.has_failed);
        nodes.map(|node| node.address(uses_tls)).find(|address| !address.is_empty())
    }

    pub(super) fn set_claim(&mut self, shard: ShardId, claim: Claim) {
        match self.claims.binary_search_by_key(&shard, |(id, _)| *id) {
            Ok(at) => self.claims[at].1 = claim,
            Err(at) => self.claims.insert(at, (shard, claim)),
        }
    }

    /// Removes all addresses. The counters begin again, so that the next claim of each shard wins.
    pub(super) fn forget_nodes(&mut self) {
        for (_, claim) in &mut self.claims {
            *claim = Claim { counter: claim.has_left.into(), has_left: claim.has_left, nodes: Vec::new() };
        }
    }

    /// Gives slots to a shard, each with its next epoch.
    pub(super) fn assign(&mut self, slots: &SlotSet, shard: ShardId) {
        self.advance(slots, shard, 1);
    }

    /// Removes a shard that is lost. If its nodes return, none of its claims wins against this.
    pub fn forget(&mut self, lost: ShardId) {
        self.set_claim(lost, Claim { counter: u64::MAX, has_left: true, nodes: Vec::new() });
    }

    /// Gives slots to a shard that a lost one owns, or may have adopted.
    pub fn reassign(&mut self, slots: &SlotSet, shard: ShardId) {
        self.advance(slots, shard, EPOCHS_AFTER_LOSS);
    }

    /// Whether a shard was removed by [`Directory::forget`].
    pub fn is_forgotten(&self, shard: ShardId) -> bool {
        self.claim(shard).is_some_and(|claim| claim.has_left && claim.counter == u64::MAX)
    }

    /// If [`Directory::reassign`] was called for a slot since an earlier directory: by how much else its
    /// epoch has grown.
    pub(super) fn moves_beside_loss(&self, earlier: &Directory, slot: u16) -> Option<u64> {
        self.epoch(slot).saturating_sub(earlier.epoch(slot)).checked_sub(EPOCHS_AFTER_LOSS)
    }

    /// A number that grows when all nodes of a shard are replaced after a loss; at first it is 0.
    pub fn generation(&self, shard: ShardId) -> u64 {
        self.claim(shard).map_or(0, |claim| claim.counter >> GENERATION_SHIFT)
    }

    /// Whether nodes of a shard that have sent a directory were replaced, according to this one.
    pub fn has_replaced(&self, sender: ShardId, sent: &Directory) -> bool {
        self.contains(sender) && sent.generation(sender) < self.generation(sender)
    }

    /// Gives a shard its next generation, or `at_least` if that is higher.
    pub(super) fn begin_generation(&mut self, shard: ShardId, at_least: u64) {
        let generation = (self.generation(shard) + 1).max(at_least).min((u64::MAX >> GENERATION_SHIFT) - 1);
        let mut claim = self.claim(shard).cloned().unwrap_or_default();
        // Old nodes can get this claim, and would send their clients to themselves.
        for node in &mut claim.nodes {
            (node.client_address, node.tls_address) = Default::default();
        }
        self.set_claim(shard, Claim { counter: generation << GENERATION_SHIFT, ..claim });
    }

    /// The claim of a shard, if it has not changed since [`Directory::begin_generation`].
    pub(super) fn inherited_claim(&self, shard: ShardId) -> Option<&Claim> {
        self.claim(shard).filter(|it| it.counter > 0 && it.counter.trailing_zeros() >= GENERATION_SHIFT)
    }

    /// Confirms the owner of refused slots, so that no recovery of the receiver brings an adoption back.
    pub(super) fn outdo_adoption(&mut self, slots: &SlotSet, shard: ShardId) {
        self.advance(slots, shard, EPOCHS_AFTER_REFUSAL);
    }

    /// Confirms the owner of slots, so that an adoption by replaced nodes does not count if they return.
    pub(super) fn outdo_old_nodes(&mut self, slots: &SlotSet, shard: ShardId) {
        self.advance(slots, shard, EPOCHS_AFTER_RECOVERY);
    }

    fn advance(&mut self, slots: &SlotSet, shard: ShardId, epochs: u64) {
        let bounds = slots.ranges().flat_map(|range| [*range.start(), range.end() + 1]);
        self.change_owners(bounds, |slot, old| match slots.contains(slot) {
            true => Owner { epoch: old.epoch.saturating_add(epochs), shard },
            false => old,
        });
    }

    /// Takes over everything that is newer in another directory.
    pub fn merge(&mut self, other: &Directory) {
        self.change_owners(other.ranges.iter().map(|(first, _)| *first), |slot, old| old.max(other.at(slot)));
        for (shard, claim) in &other.claims {
            if self.claim(*shard).is_none_or(|known| known < claim) {
                self.set_claim(*shard, claim.clone());
            }
        }
    }

    /// Replaces the owners. The result of `change` may only differ from that of the slot before at `bounds`,
    /// or where the old owner does.
    fn change_owners(&mut self, bounds: impl Iterator<Item = u16>, change: impl Fn(u16, Owner) -> Owner) {
        let firsts = self.ranges.iter().map(|(first, _)| *first).chain(bounds);
        let firsts = firsts.filter(|slot| *slot < SLOTS);
        let mut ranges: Vec<(u16, Owner)> = firsts.map(|slot| (slot, change(slot, self.at(slot)))).collect();
        ranges.sort_unstable();
        ranges.dedup_by_key(|(_, owner)| *owner);
        self.ranges = ranges;
    }
}

impl TryFrom<Unchecked> for Directory {
    type Error = &'static str;

    fn try_from(Unchecked { ranges, claims }: Unchecked) -> Result<Directory, &'static str> {
        let is_valid = ranges.first().is_some_and(|(first, _)| *first == 0)
            && ranges.last().is_some_and(|(first, _)| *first < SLOTS)
            && ranges.is_sorted_by(|one, next| one.0 < next.0)
            && claims.is_sorted_by(|one, next| one.0 < next.0)
            && claims.iter().flat_map(|(_, claim)| &claim.nodes).all(ShardNode::is_valid);
        if is_valid { Ok(Directory { ranges, claims }) } else { Err("invalid directory of shards") }
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:08x}", self.0)
    }
}

impl FromStr for ShardId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ShardId, &'static str> {
        let is_valid = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u32::from_str_radix(text, 16).ok().filter(|_| is_valid);
        number.map(ShardId).ok_or("the id of a shard has eight hexadecimal digits")
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;
    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn directories_merge_in_any_order() {
        let mut prng = Prng::new(1);
        let mut history = vec![Directory::of_first(ShardId(0))];
        for counter in 0..60 {
            let mut next = history[prng.place(history.len())].clone();
            let shard = ShardId(u32::try_from(prng.below(4)).unwrap());
            let [first, count] = [SLOTS, 9_000].map(|max| u16::try_from(prng.below(max.into())).unwrap());
            next.assign(&SlotSet::of_ranges(std::iter::once(first..=first + count)), shard);
            next.set_claim(shard, Claim { counter, ..Claim::default() });
            history.push(next);
        }
        let merge = |mut all: Directory, one: &Directory| {
            all.merge(one);
            all
        };
        let merged = history.iter().fold(history[0].clone(), merge);
        assert_eq!(history.iter().rev().fold(history[30].clone(), merge), merged);
        for slot in 0..SLOTS {
            assert_eq!(Some(merged.at(slot)), history.iter().map(|one| one.at(slot)).max());
        }
        assert_eq!(codec::decode(&codec::encode(&merged)), Ok(merged));
    }

    #[test]
    fn a_recovery_outdoes_refusals_and_a_move_among_old_nodes() {
        let (own, other, slots) = (ShardId(0), ShardId(1), SlotSet::from_iter([7]));
        let [mut old, mut new] = [own; 2].map(Directory::of_first);
        (0..10).for_each(|_| old.outdo_adoption(&slots, own));
        old.assign(&slots, other);
        new.outdo_old_nodes(&slots, own);
        new.merge(&old);
        assert_eq!(new.owner(7), own);
    }

    #[test]
    fn a_slot_that_returns_has_moved_but_one_that_stays_has_not() {
        let (own, other, slots) = (ShardId(0), ShardId(1), SlotSet::from_iter([7]));
        let first = Directory::of_first(own);
        let mut later = first.clone();
        later.outdo_old_nodes(&slots, own);
        later.outdo_adoption(&slots, own);
        later.reassign(&slots, own);
        assert!(!later.has_moved_since(&first, 7));
        for owner in [other, own] {
            later.assign(&slots, owner);
            assert!(later.has_moved_since(&first, 7) && !later.has_moved_since(&first, 8));
        }
    }
}
