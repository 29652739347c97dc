//! Changes the shards, and waits until they have done the work.
//!
//! Each step begins with the state in the logs of the shards. So a command that was interrupted continues
//! when it is run again.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::{FoundShard, Shards};
use quorate_console::{Failure, show_duration, show_progress};
use quorate_store::shards::{Cleanup, RECEIVER_IS_FULL, Shard, ShardId, SlotSet};

use super::balance::{self, Owners, Transfer};
use super::eviction;
use super::progress::{Progress, note};
use super::requests::{POLL_INTERVAL, change, failed, failure_of, repeat};
use super::survey::Survey;

const AFTER_TIMEOUT: &str = "Moves that have begun continue. Run this command again to finish; \
'quorate shard cancel' ends the moves, and 'quorate shard forget' removes a shard that is lost for good";

/// The shards, and how long to wait for them.
pub(super) struct Operator {
    pub(super) shards: Shards,
    /// How long a wait lasts without any progress.
    pub(super) timeout: Duration,
}

/// What changes while a shard makes progress: its slots, the parts that have arrived, and its cleanup.
fn activity(shard: &Shard) -> (SlotSet, u64, Option<Cleanup>) {
    (shard.slots(), shard.arrival.as_ref().map_or(0, |arrival| arrival.parts), shard.cleanup.clone())
}

/// Why a shard has keys of slots that it does not own; `None` if it has none.
pub(super) fn foreign_keys(shard: &Shard) -> Option<&'static str> {
    let expected = shard.arrival.as_ref().map(|_| "expects slots");
    expected.or(shard.cleanup.as_ref().map(|_| "deletes the keys that have moved"))
}

/// What a shard still has to do; `None` if it is idle and knows the owners of all slots.
fn unfinished(shard: &Shard, shards: &Shards) -> Option<&'static str> {
    if !shard.plan.is_empty() || shard.departure.is_some() {
        return Some("has slots to move");
    }
    let knows_owners = shard.directory.ranges().eq(shards.directory.ranges());
    foreign_keys(shard).or((!knows_owners).then_some("does not know the new owners"))
}

pub(super) fn unknown(id: ShardId) -> Failure {
    failed(format!("there is no shard {id}; 'quorate shard list' shows the ids"))
}

impl Operator {
    pub(super) fn ids(&self) -> Vec<ShardId> {
        self.shards.found.keys().copied().collect()
    }

    pub(super) fn ids_without(&self, omitted: &[ShardId]) -> Vec<ShardId> {
        self.ids().into_iter().filter(|id| !omitted.contains(id)).collect()
    }

    fn owners(&self) -> Owners {
        self.ids().into_iter().map(|id| (id, self.shards.directory.slots_of(id))).collect()
    }

    pub(super) fn found(&mut self, id: ShardId) -> Result<&mut FoundShard, Failure> {
        self.shards.found.get_mut(&id).ok_or_else(|| unknown(id))
    }

    /// Waits until `awaited` returns `None` for each of these shards. Otherwise it says what is missing.
    pub(super) fn wait(
        &mut self,
        ids: &[ShardId],
        awaited: impl Fn(&Shard, &Shards) -> Option<&'static str>,
    ) -> Result<(), Failure> {
        self.wait_or_advise(ids, AFTER_TIMEOUT, awaited)
    }

    /// Like [`Operator::wait`], with other advice after a timeout.
    pub(super) fn wait_or_advise(
        &mut self,
        ids: &[ShardId],
        advice: &str,
        awaited: impl Fn(&Shard, &Shards) -> Option<&'static str>,
    ) -> Result<(), Failure> {
        let (mut progress, mut shown) = (Progress::new(), BTreeSet::new());
        let (mut last_activity, mut since) = (Vec::new(), Instant::now());
        let skipped = self.ids_without(ids);
        loop {
            self.shards.refresh_except(&skipped);
            let mut missing = Vec::new();
            for (id, shard) in self.shards.found.iter().filter(|(id, _)| ids.contains(id)) {
                match &shard.state {
                    Ok(state) => {
                        missing.extend(awaited(state, &self.shards).map(|it| format!("shard {id} {it}")));
                    }
                    Err(error) if error.is_temporary() => missing.push(format!("shard {id}: {error}")),
                    Err(error) => return Err(failure_of(&format!("shard {id}"), error)),
                }
            }
            if missing.is_empty() {
                show_progress("");
                return Ok(());
            }
            let states: Vec<&Shard> = self.shards.states().filter(|it| ids.contains(&it.id)).collect();
            let problems = states.iter().filter(|it| !it.problem.is_empty());
            let problems: Vec<String> =
                problems.map(|it| format!("shard {}: {}", it.id, it.problem)).collect();
            problems.iter().filter(|line| shown.insert((*line).clone())).for_each(|line| note(line));
            progress.show(&states, &missing[0]);
            let present: Vec<_> = states.iter().map(|state| activity(state)).collect();
            if present != last_activity {
                (last_activity, since) = (present, Instant::now());
            } else if since.elapsed() >= self.timeout {
                let (time, causes) = (show_duration(self.timeout), [problems, missing].concat());
                return Err(failed(format!("no progress for {time}:\n  {}\n{advice}", causes.join("\n  "))));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until all shards know each other and their nodes, and agree on which have left.
    pub(super) fn await_agreement(&mut self) -> Result<(), Failure> {
        self.wait(&self.ids(), |shard, all| {
            let known = shard.directory.shards().map(|(id, claim)| (id, !claim.nodes.is_empty()));
            let agrees = known.eq(all.directory.shards().map(|(id, _)| (id, true)));
            (!agrees).then_some("does not know of the change")
        })
    }

    /// Waits for the moves of an earlier command.
    fn await_earlier_moves(&mut self, ids: &[ShardId]) -> Result<(), Failure> {
        if self.shards.states().any(|it| ids.contains(&it.id) && !it.plan.is_empty()) {
            note("waiting for the moves that were planned before");
        }
        self.wait(ids, unfinished)
    }

    /// Queries all nodes of the senders and receivers.
    fn survey(&mut self, transfers: &[Transfer]) -> Result<BTreeMap<ShardId, Survey>, Failure> {
        let ids: BTreeSet<ShardId> = transfers.iter().flat_map(|it| [it.from, it.to]).collect();
        let (mut surveys, timeout) = (BTreeMap::new(), self.timeout);
        for id in ids {
            let survey = Survey::of(&mut self.found(id)?.client, timeout);
            surveys.insert(id, survey.map_err(|error| failure_of(&format!("shard {id}"), &error))?);
        }
        Ok(surveys)
    }

    /// Moves slots, unless a receiver would evict keys that their sender keeps. Returns their number.
    fn carry_out(&mut self, transfers: &[Transfer], ids: &[ShardId]) -> Result<usize, Failure> {
        let (before, owners) = (self.survey(transfers)?, self.owners());
        let mut arriving: BTreeMap<ShardId, u64> = BTreeMap::new();
        for Transfer { from, to, slots } in transfers {
            *arriving.entry(*to).or_default() +=
                before[from].number("used_memory") * slots.len() as u64 / owners[from].len().max(1) as u64;
        }
        let risk = |surveys: &BTreeMap<ShardId, Survey>, to: ShardId, bytes: u64| {
            let mut senders = transfers.iter().filter(|it| it.to == to);
            senders.find_map(|it| eviction::risk(&surveys[&it.from], &surveys[&to], bytes))
        };
        for (to, bytes) in &arriving {
            if let Some(risk) = risk(&before, *to, *bytes) {
                return Err(failed(format!("no slots were moved: shard {to} {risk}")));
            }
            before[to].findings_about_nodes(&format!("shard {to}: ")).iter().for_each(|it| note(&it.text));
        }
        self.transfer(transfers, ids)?;
        self.check_transfers(transfers, ids)?;
        let after = self.survey(transfers)?;
        for to in arriving.keys() {
            let evicted = after[to].number("evicted_keys").saturating_sub(before[to].number("evicted_keys"));
            if evicted > 0 {
                note(&format!("shard {to} has evicted {evicted} keys during the move"));
            }
            // A node may have started with other settings meanwhile.
            if let Some(risk) = risk(&after, *to, 0) {
                return Err(failed(format!("the slots have moved, but shard {to} {risk}")));
            }
        }
        Ok(transfers.iter().map(|transfer| transfer.slots.len()).sum())
    }

    /// Plans moves, and waits until these shards are idle.
    fn transfer(&mut self, transfers: &[Transfer], ids: &[ShardId]) -> Result<(), Failure> {
        let timeout = self.timeout;
        for Transfer { from, to, slots } in transfers {
            note(&format!("moving {} slots from shard {from} to shard {to}", slots.len()));
            let is_planned = |shard: &Shard| {
                let planned = shard.plan.iter().filter(|it| it.to == *to);
                let covered = planned.fold(shard.directory.slots_of(*to), |all, it| all.union(&it.slots));
                slots.without(&covered).is_empty()
            };
            let words = ["SHARD.MOVE", &to.to_string(), &slots.to_string()];
            change(&mut self.found(*from)?.client, &words, timeout, |shard| shard.is_some_and(is_planned))
                .map_err(|error| failure_of(&format!("shard {from}"), &error))?;
        }
        self.wait(ids, unfinished)
    }

    /// Fails unless all these slots have moved. A move that has filled its receiver is undone, so that its
    /// clients can write again.
    fn check_transfers(&mut self, transfers: &[Transfer], ids: &[ShardId]) -> Result<(), Failure> {
        let (mut failures, mut returns) = (Vec::new(), Vec::new());
        for &Transfer { from, to, ref slots } in transfers {
            let left = slots.without(&self.shards.directory.slots_of(to));
            let failure = self.found(from)?.state.as_ref().map_or("", |state| &state.failure);
            let cause = if failure.is_empty() { "the move was cancelled" } else { failure };
            if left.is_empty() {
                continue;
            }
            let is_undone = left != *slots && cause.contains(RECEIVER_IS_FULL);
            returns.extend(is_undone.then(|| Transfer { from: to, to: from, slots: slots.without(&left) }));
            let count = if is_undone { slots.len() } else { left.len() };
            failures.push(format!("{count} slots have not moved from shard {from} to {to}: {cause}"));
        }
        if !returns.is_empty() {
            failures.iter().for_each(|line| note(line));
            self.transfer(&returns, ids)?;
            let has_stayed = |it: &&Transfer| it.slots.overlaps(&self.shards.directory.slots_of(it.from));
            let describe = |it: &Transfer| format!("some slots could not return to shard {}", it.to);
            failures.extend(returns.iter().filter(has_stayed).map(describe));
        }
        if failures.is_empty() { Ok(()) } else { Err(failed(failures.join("\n"))) }
    }

    /// Gives all shards the same number of slots. Returns how many have moved.
    pub(super) fn balance(&mut self) -> Result<usize, Failure> {
        self.await_agreement()?;
        self.await_earlier_moves(&self.ids())?;
        self.carry_out(&balance::balance(&self.owners()), &self.ids())
    }

    /// Gives slots to a shard. Only it and their owners must be available.
    pub(super) fn move_slots(&mut self, slots: &SlotSet, to: ShardId) -> Result<usize, Failure> {
        self.found(to)?;
        let transfers = |this: &Operator| balance::gather(&this.owners(), slots, to);
        let ids = |this: &Operator| transfers(this).iter().map(|it| it.from).chain([to]).collect::<Vec<_>>();
        self.await_earlier_moves(&ids(self))?;
        self.carry_out(&transfers(self), &ids(self))
    }

    /// Waits until the only shard is idle, so that it can become a cluster without shards.
    pub(super) fn await_idle(&mut self) -> Result<(), Failure> {
        self.await_earlier_moves(&self.ids())
    }

    /// Moves the slots of a shard to the others, and removes it.
    pub(super) fn remove(&mut self, id: ShardId) -> Result<(), Failure> {
        if self.shards.directory.claim(id).is_none_or(|claim| !claim.has_left) {
            self.found(id)?;
            self.await_agreement()?;
            self.await_idle()?;
            self.carry_out(&balance::drain(&self.owners(), id), &self.ids())?;
            let timeout = self.timeout;
            change(&mut self.found(id)?.client, &["SHARD.LEAVE"], timeout, |it| {
                it.is_some_and(Shard::has_left)
            })
            .map_err(|error| failure_of(&format!("shard {id}"), &error))?;
        }
        self.wait(&self.ids(), |shard, _| {
            shard.directory.contains(id).then_some("does not know of the removal")
        })
    }

    /// Lets a recovered shard serve all its slots.
    pub(super) fn resume(&mut self, id: ShardId) -> Result<(), Failure> {
        let (timeout, client) = (self.timeout, &mut self.found(id)?.client);
        repeat(timeout, || client.request(&["SHARD.RESUME"]))
            .map_err(|error| failure_of(&format!("shard {id}"), &error))?;
        self.wait(&[id], |shard, _| {
            shard.problem.contains("shard resume").then_some("still reports its recovery")
        })
    }

    /// Ends all moves, also if some shards are not available.
    pub(super) fn cancel(&mut self) -> Result<(), Failure> {
        let mut ids = self.ids();
        ids.sort_by_key(|id| self.shards.found[id].state.is_err());
        let (timeout, mut result) = (self.timeout, Ok(()));
        for id in &ids {
            let is_done = |shard: Option<&Shard>| shard.is_some_and(|shard| shard.plan.is_empty());
            let cancelled = change(&mut self.found(*id)?.client, &["SHARD.CANCEL"], timeout, is_done);
            let who = format!("the moves of the other shards were cancelled, but not those of shard {id}");
            result = result.and(cancelled.map_err(|error| failure_of(&who, &error)));
        }
        result?;
        self.wait(&ids, |shard, _| shard.departure.as_ref().map(|_| "waits for the result of a move"))
    }
}
