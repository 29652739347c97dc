//! The operator. It knows the committed state of all shards, but sends its commands like a client, so they
//! can be lost or executed late.

use quorate_base::codec;
use quorate_store::shards::{Shard, ShardId, SlotSet};

use super::checker::{id_of, slot_of};
use super::set::ShardSet;
use super::workload::{Kind, Request, words};
use crate::bug::Bug;

impl ShardSet {
    /// The next command, if there is something to do.
    pub(super) fn next_administration(&mut self) -> Option<Request> {
        let (shard, command) =
            self.add_shard().or_else(|| self.remove_shard()).or_else(|| self.move_slots())?;
        Some(Request { tag: 0, commands: vec![command], kind: Kind::Administration(shard) })
    }

    fn add_shard(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let new = (0..self.worlds.len()).find(|shard| self.checker.shard(*shard).is_none())?;
        if new == 0 {
            return Some((0, words(&format!("shard.enable {} 7", id_of(0)))));
        }
        let known = self.checker.shard(self.prng.pick(&self.checker.members()))?;
        let has_addresses = known.directory.claim(known.id).is_some_and(|claim| !claim.nodes.is_empty());
        let is_due = has_addresses && (new < self.settings.first_shards || self.prng.chance(300));
        is_due.then(|| {
            (new, [words(&format!("shard.join {}", id_of(new))), vec![codec::encode(known)]].concat())
        })
    }

    /// The shard that is to leave by now.
    fn leaver(&self) -> Option<usize> {
        self.settings.leaver.filter(|_| self.events > self.settings.events / 2)
    }

    fn remove_shard(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let leaver = self.leaver()?;
        let shard = self.checker.shard(leaver).filter(|shard| !shard.has_left())?;
        if shard.slots().is_empty() {
            return Some((leaver, words("shard.leave")));
        }
        let slots = unplanned_slots(shard);
        self.plan_move(leaver, &slots)
    }

    /// Usually moves the slots around a hash tag. Sometimes disturbs a move instead.
    fn move_slots(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let member = self.prng.pick(&self.checker.members());
        if self.checker.step_of(member).is_some() {
            if self.prng.chance(self.settings.cancels) {
                // Without a recovery, SHARD.RESUME must change nothing.
                let is_resume = self.last_request.is_multiple_of(3);
                return Some((member, words(if is_resume { "shard.resume" } else { "shard.cancel" })));
            } else if self.prng.chance(self.settings.flushes) {
                return Some((member, words("flushall")));
            }
        }
        let slot = slot_of(self.prng.place(self.settings.tags));
        let from = self.checker.owner(slot)?;
        let free = unplanned_slots(self.checker.shard(from).filter(|shard| shard.plan.len() < 2)?);
        let width: u16 = self.prng.pick(&[0, 100, 5_000, 16_384]);
        let wanted = SlotSet::of_ranges([slot.saturating_sub(width)..=slot + width]);
        self.plan_move(from, &free.without(&free.without(&wanted)))
    }

    /// The command that moves these slots to a random shard, which may be leaving.
    fn plan_move(&mut self, from: usize, slots: &SlotSet) -> Option<(usize, Vec<Vec<u8>>)> {
        let shard = self.checker.shard(from)?;
        let limit = |at: usize| self.settings.memory_limit(at);
        let may_receive = |id: &ShardId| {
            let evicts_more = limit(id.0 as usize).evicts_more_than(limit(from), u64::MAX).is_some();
            *id != shard.id && (!evicts_more || self.bug == Some(Bug::MoveToCache))
        };
        let others: Vec<_> = shard.directory.shards().map(|(id, _)| id).filter(may_receive).collect();
        let is_possible = !others.is_empty() && !slots.is_empty();
        is_possible.then(|| (from, words(&format!("shard.move {} {slots}", self.prng.pick(&others)))))
    }
}

fn unplanned_slots(shard: &Shard) -> SlotSet {
    shard.plan.iter().fold(shard.slots(), |slots, planned| slots.without(&planned.slots))
}
