//! Keeps a shard safe whose nodes were replaced with `quorate recover` or `quorate restore --rejoin`.
//!
//! The new nodes have the id of the old ones, and a later generation. They may have missed moves, so they
//! serve nothing until they have exchanged directories with all other shards. Old nodes that return serve
//! nothing from their first contact with another shard on.

use std::collections::BTreeMap;

use quorate_base::time::WallClock;
use serde::{Deserialize, Serialize};

use super::directory::{Directory, ShardId, ShardNode};
use super::error::ShardError;
use super::slot_set::SlotSet;
use super::state::Shard;
use crate::Rule;
use crate::state_machine::Store;

/// A generation is at least the number of seconds since the beginning of 2026. So of two recoveries that do
/// not know of each other, the later one wins.
const FIRST_GENERATION_AT: WallClock = WallClock(1_767_225_600_000);

/// What keeps a shard from serving slots after a recovery. Always the default before cluster version 7.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recovery {
    /// Whether it does not know yet which slots the old nodes have given away.
    pub is_unconfirmed: bool,
    /// The slots that have moved to the old nodes, and whose keys are lost with them.
    pub lost: SlotSet,
    /// Whether these are the old nodes.
    pub is_replaced: bool,
}

impl Shard {
    /// Whether a slot of this shard is not served because of a recovery.
    pub(super) fn is_withheld(&self, slot: u16) -> bool {
        self.recovery.is_unconfirmed || self.recovery.lost.contains(slot)
    }

    /// The nodes before a recovery, until the new ones have claimed the shard. Otherwise none.
    pub fn old_nodes(&self) -> &[ShardNode] {
        self.directory.inherited_claim(self.id).filter(|_| !self.has_left()).map_or(&[], |claim| &claim.nodes)
    }

    /// Why slots are not served because of a recovery, and what to do.
    pub fn recovery_problem(&self) -> Option<String> {
        let (Recovery { is_unconfirmed, lost, is_replaced }, id) = (&self.recovery, self.id);
        if *is_replaced {
            Some(format!(
                "these nodes of the shard {id} were replaced by 'quorate recover' or 'quorate restore', and \
                 have outdated data; stop them"
            ))
        } else if *is_unconfirmed {
            Some(format!(
                "after its recovery, it serves no slots until all other shards have confirmed them; \
                 'quorate shard resume {id}' ends the wait"
            ))
        } else {
            (!lost.is_empty()).then(|| {
                format!(
                    "its recovery has missed a move, so the keys of {} slots are lost; 'quorate shard resume \
                     {id}' serves these slots empty: {lost}",
                    lost.len()
                )
            })
        }
    }

    /// Ends the service of these nodes if another directory shows that they were replaced. They keep their
    /// keys, and send clients to the new nodes. Returns whether that has happened.
    pub(super) fn yield_to_successor(&mut self, other: &Directory) -> bool {
        let is_later = other.generation(self.id) > self.directory.generation(self.id);
        let Some(claim) = other.claim(self.id).filter(|claim| is_later && !claim.has_left) else {
            return false;
        };
        self.directory.set_claim(self.id, claim.clone());
        (self.plan, self.departure, self.recovery.is_replaced) = (Vec::new(), None, true);
        self.refuse_arrival();
        true
    }

    /// A receiver that has left has refused the sealed slots, but its old nodes may have adopted them.
    pub(super) fn outdo_removed_receiver(&mut self) {
        let is_removed = |id| !self.directory.contains(id) && !self.directory.is_forgotten(id);
        if let Some(departure) = self.departure.as_ref().filter(|it| it.is_sealed && is_removed(it.to))
            && departure.slots.without(&self.slots()).is_empty()
            && !self.recovery.is_unconfirmed
        {
            self.directory.outdo_adoption(&departure.slots, self.id);
        }
    }

    /// Called after a merge, with the directory before it.
    pub(super) fn follow_recoveries(&mut self, before: &Directory) {
        // The new nodes of the sender must be able to rely on the directory that they get now.
        let is_replaced = |shard| self.directory.generation(shard) > before.generation(shard);
        if self.arrival.as_ref().is_some_and(|arrival| is_replaced(arrival.from)) {
            self.refuse_arrival();
        }
        let owned = self.slots();
        let gained = owned.without(&before.slots_of(self.id));
        // The operator has accepted that the slots of a forgotten shard are empty.
        let is_lost = |slot: &u16| match self.directory.moves_beside_loss(before, *slot) {
            Some(moves) => moves > 0 && self.recovery.is_unconfirmed,
            None => true,
        };
        let lost = self.recovery.lost.union(&gained.iter().filter(is_lost).collect());
        self.recovery.lost = lost.without(&lost.without(&owned));
    }

    /// Whether the present nodes of all other shards have answered an announcement. `replied` has the
    /// generation of the nodes that each reply came from.
    pub fn has_all_replies(&self, replied: &BTreeMap<ShardId, u64>) -> bool {
        let mut others = self.directory.shards().filter(|(id, _)| *id != self.id);
        others.all(|(id, _)| replied.get(&id) == Some(&self.directory.generation(id)))
    }

    /// All other shards know this generation, and their directories were merged.
    pub(super) fn confirm(&mut self) {
        // Only a shard that was never recovered is sure to know all others, which may own some of the slots.
        let has_witness = self.directory.shards().any(|(id, _)| self.directory.generation(id) == 0);
        if std::mem::take(&mut self.recovery.is_unconfirmed) && has_witness {
            let slots = self.slots().without(&self.sealed().cloned().unwrap_or_default());
            self.directory.outdo_old_nodes(&slots, self.id);
        }
    }
}

/// The reply of replaced nodes to the announcement of a removed shard that does not know their successor: the
/// directory that it has `sent`, with the claim of the successor. What only old nodes know does not count, so
/// the reply has nothing else of theirs.
///
/// No shard calls a removed one, which may know no other shard to ask. Any other `caller` gets no such reply:
/// an earlier release would take it for that of the new nodes, and end its join or its recovery.
pub fn referral_to_successor(own: &Shard, caller: ShardId, sent: &Directory) -> Option<Directory> {
    if !own.recovery.is_replaced || sent.contains(caller) || !own.directory.has_replaced(own.id, sent) {
        return None;
    }

    let mut referral = sent.clone();
    referral.set_claim(own.id, own.directory.claim(own.id)?.clone());
    Some(referral)
}

impl Store {
    /// Prepares the data of a shard for nodes that replace all its old ones. Returns whether they wait for
    /// the other shards, which needs cluster version 7.
    ///
    /// # Errors
    ///
    /// If this cluster is not a shard.
    pub fn replace_nodes_of_shard(&mut self, now: WallClock) -> Result<bool, ShardError> {
        self.forget_moves()?;
        let can_wait = self.version().has(Rule::ShardRecoveries);
        let (waits, generation) = self.change_shard(|shard| {
            shard.recovery.is_replaced = false;
            if !shard.has_left() {
                let seconds = now.0.saturating_sub(FIRST_GENERATION_AT.0) / 1_000;
                shard.directory.begin_generation(shard.id, seconds);
                shard.recovery.is_unconfirmed = can_wait;
            }
            (shard.recovery.is_unconfirmed, shard.directory.generation(shard.id))
        })?;
        if waits {
            self.relay.begin_generation(generation);
        }
        Ok(waits)
    }

    /// Serves all slots of this shard, whatever its recovery has missed.
    ///
    /// # Errors
    ///
    /// If this cluster is not a shard, or its nodes were replaced.
    pub fn resume_shard(&mut self) -> Result<(), ShardError> {
        self.check_not_replaced()?;
        self.change_shard(|shard| shard.recovery = Recovery::default())
    }

    /// Checks that no recovery has replaced these nodes.
    ///
    /// # Errors
    ///
    /// If these are the old nodes of a shard.
    pub fn check_not_replaced(&self) -> Result<(), ShardError> {
        let replaced = self.shard().filter(|shard| shard.recovery.is_replaced);
        replaced.and_then(|shard| shard.recovery_problem()).map_or(Ok(()), |text| Err(ShardError::new(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::directory::Claim;
    use super::super::state::SetId;
    use super::*;

    #[test]
    fn replaced_nodes_tell_only_a_removed_shard_and_only_of_their_successor() {
        let [own, caller] = [0, 1].map(ShardId);
        let mut of_member = Directory::of_first(own);
        of_member.set_claim(caller, Claim::default());
        let mut of_removed = of_member.clone();
        of_removed.set_claim(caller, Claim { counter: 1, has_left: true, nodes: Vec::new() });

        // Only the old nodes know of this move.
        let mut old = Shard::new(own, SetId(7), of_member.clone());
        old.directory.assign(&SlotSet::from_iter([7]), ShardId(2));
        assert_eq!(referral_to_successor(&old, caller, &of_removed), None, "they are not replaced");

        let mut with_successor = of_removed.clone();
        with_successor.begin_generation(own, 5);
        assert!(old.yield_to_successor(&with_successor));
        assert_eq!(referral_to_successor(&old, caller, &of_removed).as_ref(), Some(&with_successor));
        assert_eq!(referral_to_successor(&old, caller, &with_successor), None, "it knows the successor");
        assert_eq!(referral_to_successor(&old, caller, &of_member), None);
    }
}
