//! The operator. It knows the committed state of all shards, but sends its commands like a client, so they
//! can be lost or executed late.

use quorate_base::codec;
use quorate_base::time::Span;
use quorate_store::shards::{Shard, ShardId, SlotSet};
use quorate_store::{Database, Rule};

use super::checker::{id_of, slot_of};
use super::set::ShardSet;
use super::workload::{Kind, Request, words};
use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::wires::address_of;
use crate::environment::world::World;
use crate::oracle::Checked;
use crate::reports::excuse::Excuse;

impl ShardSet {
    /// The next command, if there is something to do.
    pub(super) fn next_administration(&mut self) -> Option<Request> {
        let (shard, command) = self
            .resume_shard()
            .or_else(|| self.connect_successor())
            .or_else(|| self.add_shard())
            .or_else(|| self.remove_shard())
            .or_else(|| self.move_slots())?;
        Some(administration(shard, command))
    }

    /// Sends a command after the faults, unless the last one has not ended.
    pub(super) fn administer(&mut self, at: usize, command: Vec<Vec<u8>>) {
        let operator = self.clients.len() - 1;
        if self.clients[operator].is_idle() {
            self.add_request(operator, administration(at, command));
            self.schedule_attempt(operator, Span(0));
        }
    }

    /// After the faults, does what the manual leaves to the operator.
    pub(super) fn help_shards(&mut self, majorities: &[Vec<usize>]) -> Checked {
        let help = self.resume_shard().or_else(|| self.connect_successor());
        if let Some((at, command)) = help.or_else(|| self.connect_stranded(majorities)) {
            if self.refuses_join(at) {
                self.start_all_nodes(majorities)?;
            }
            self.administer(at, command);
        }

        for at in self.checker.members() {
            let waiting = self.checker.shard(at).filter(|shard| shard.problem.contains("upgrade"));
            if let Some(planned) = waiting.and_then(|shard| shard.plan.first()) {
                self.checker.coverage.excuse(Excuse::OlderShard);
                let receiver = self.checker.cluster_of(planned.to);
                if self.worlds[receiver].settings.holds_version {
                    self.lend(receiver, World::stop_holding_version)?;
                }

                let world = &mut self.worlds[receiver];
                (0..world.machines.len()).for_each(|node| world.enqueue(Span(0), Event::Upgrade(node)));
                // A member that stays down keeps the cluster version from rising.
                if (0..world.machines.len()).any(|node| !world.is_available(node)) {
                    self.administer(at, words("shard.cancel"));
                }
            }
        }
        Ok(())
    }

    /// Whether a cluster was recovered from a copy without users, although its old nodes have received slots.
    /// It accepts these only from a node that it knows.
    fn refuses_join(&self, at: usize) -> bool {
        let Some(Shard { id, .. }) = self.checker.shard(at) else { return false };
        let mut others = self.checker.members().into_iter().filter_map(|other| self.checker.shard(other));

        self.checker.store(at).versions().is_joining
            && others.any(|other| !other.directory.slots_of(*id).is_empty())
    }

    /// Starts and connects the nodes of all working clusters that were to stay down.
    fn start_all_nodes(&mut self, majorities: &[Vec<usize>]) -> Checked {
        for at in self.checker.members() {
            self.lend(at, |world| Ok(world.start_all_members(&mut majorities[at].clone())))?;
        }
        Ok(())
    }

    /// Gives up the keys of the moves that a recovery has missed.
    fn resume_shard(&self) -> Option<(usize, Vec<Vec<u8>>)> {
        let has_lost = |it: &Shard| !it.recovery.is_unconfirmed && !it.recovery.lost.is_empty();
        let at =
            self.checker.members().into_iter().find(|at| self.checker.shard(*at).is_some_and(has_lost))?;
        self.checker.coverage.excuse(Excuse::SlotsResumed);
        Some((at, words("shard.resume")))
    }

    /// Like `quorate shard add --no-balance`, for a recovered shard whose old nodes have returned first.
    fn connect_successor(&self) -> Option<(usize, Vec<Vec<u8>>)> {
        self.checker.members().into_iter().find_map(|at| {
            let shard = self.checker.shard(at).filter(|it| it.problem.contains("old nodes still work"))?;
            Some((at, join(shard.id, shard)))
        })
    }

    /// The same for a new or recovered shard, if neither it nor the others know a working node to call.
    fn connect_stranded(&self, majorities: &[Vec<usize>]) -> Option<(usize, Vec<Vec<u8>>)> {
        let members = self.checker.members().into_iter().filter_map(|at| Some((at, self.checker.shard(at)?)));
        let (new, others): (Vec<_>, Vec<_>) = members.partition(|(at, shard)| {
            shard.recovery.is_unconfirmed || self.checker.store(*at).versions().is_joining
        });
        let can_call = |(_, caller): &(usize, &Shard), (at, shard): &(usize, &Shard)| {
            let known = caller.directory.claim(shard.id).map_or(&[][..], |claim| &claim.nodes);
            self.worlds[*at].members_among(&majorities[*at]).into_iter().any(|machine| {
                known.iter().any(|node| *node.peer_address == address_of(Some(*at), machine).to_string())
            })
        };
        let (at, shard) = new.iter().find(|one @ (_, shard)| {
            !shard.problem.is_empty() && !others.iter().any(|it| can_call(one, it) || can_call(it, one))
        })?;
        let (_, known) = others.first()?;
        self.checker.coverage.excuse(Excuse::ShardStranded);
        Some((*at, join(shard.id, known)))
    }

    fn add_shard(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let new = (0..self.worlds.len()).find(|shard| self.checker.shard(*shard).is_none())?;
        if new == 0 {
            return Some((0, words(&format!("shard.enable {} 7", id_of(0)))));
        }
        // The keys of injected faults would keep it from joining.
        if self.checker.store(new).databases().get(Database::default()).len() > 0 {
            return Some((new, words("flushall")));
        }
        let known = self.checker.shard(self.prng.pick(&self.checker.members()))?;
        let has_addresses = known.directory.claim(known.id).is_some_and(|claim| !claim.nodes.is_empty());
        let is_due = has_addresses && (new < self.settings.first_shards || self.prng.chance(300));
        is_due.then(|| (new, join(id_of(new), known)))
    }

    /// The shard that is to leave by now.
    fn leaver(&self) -> Option<usize> {
        self.settings.leaver.filter(|_| self.events > self.settings.events / 2)
    }

    fn remove_shard(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let leaver = self.checker.cluster_of(id_of(self.leaver()?));
        let shard = self.checker.shard(leaver).filter(|shard| !shard.has_left())?;
        if shard.slots().is_empty() {
            let is_protected = self.checker.store(leaver).version().has(Rule::RemovalAfterRecovery);
            if shard.recovery.is_unconfirmed && !is_protected {
                self.checker.coverage.excuse(Excuse::OlderVersion);
                return None;
            }
            if self.checker.shard_of(leaver) != leaver && self.has_slots_on_the_way(shard.id) {
                self.checker.coverage.excuse(Excuse::RemovalWaits);
                return None;
            }
            return Some((leaver, words("shard.leave")));
        }
        let slots = unplanned_slots(shard);
        self.plan_move(leaver, &slots)
    }

    /// Whether others move slots to a shard that knows of none, or have done so. After a recovery, only its
    /// old nodes may have learned of them.
    fn has_slots_on_the_way(&self, id: ShardId) -> bool {
        let mut members = self.checker.members().into_iter().filter_map(|at| self.checker.shard(at));

        members.any(|shard| {
            shard.departure.as_ref().is_some_and(|departure| departure.to == id)
                || !shard.directory.slots_of(id).is_empty()
        })
    }

    /// Usually moves the slots around a hash tag. Sometimes disturbs a move instead.
    fn move_slots(&mut self) -> Option<(usize, Vec<Vec<u8>>)> {
        let member = self.prng.pick(&self.checker.members());
        if self.checker.step_of(member).is_some() {
            if self.prng.chance(self.settings.cancels) {
                // Without a recovery, SHARD.RESUME must change nothing.
                let is_resume = self.last_request.is_multiple_of(3) && member < self.settings.nodes.len();
                return Some((member, words(if is_resume { "shard.resume" } else { "shard.cancel" })));
            } else if self.prng.chance(self.settings.flushes) {
                return Some((member, words("flushall")));
            }
        }
        let slot = slot_of(self.prng.place(self.settings.tags));
        let from = self.checker.owner(slot)?;
        let free = unplanned_slots(self.checker.shard(from).filter(|shard| shard.plan.len() < 2)?);
        let width: u16 = self.prng.pick(&[0, 100, 5_000, 16_384]);
        let wanted = SlotSet::of_ranges(std::iter::once(slot.saturating_sub(width)..=slot + width));
        self.plan_move(from, &free.without(&free.without(&wanted)))
    }

    /// The command that moves these slots to a random shard, which may be leaving.
    fn plan_move(&mut self, from: usize, slots: &SlotSet) -> Option<(usize, Vec<Vec<u8>>)> {
        let shard = self.checker.shard(from)?;
        let limit = |at: usize| self.settings.memory_limit(at);
        let may_receive = |id: &ShardId| {
            let evicts_more =
                limit(id.0 as usize).evicts_more_than(limit(shard.id.0 as usize), u64::MAX).is_some();
            *id != shard.id && (!evicts_more || self.bug == Some(Bug::MoveToCache))
        };
        let others: Vec<_> = shard.directory.shards().map(|(id, _)| id).filter(may_receive).collect();
        let is_possible = !others.is_empty() && !slots.is_empty();
        is_possible.then(|| (from, words(&format!("shard.move {} {slots}", self.prng.pick(&others)))))
    }
}

fn administration(at: usize, command: Vec<Vec<u8>>) -> Request {
    Request { tag: 0, commands: vec![command], kind: Kind::Administration(at) }
}

fn join(id: ShardId, known: &Shard) -> Vec<Vec<u8>> {
    [words(&format!("shard.join {id}")), vec![codec::encode(known)]].concat()
}

fn unplanned_slots(shard: &Shard) -> SlotSet {
    shard.plan.iter().fold(shard.slots(), |slots, planned| slots.without(&planned.slots))
}
