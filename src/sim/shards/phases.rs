//! The phases of a run with shards, and the checks at its end.
//!
//! In the first phase, slots move while faults are injected. Then the operator stops, and the faults stop on
//! a majority of each shard. The shards must complete their plans, and then send each other nothing.

use std::ops::Bound;

use quorate_base::lower_limits;
use quorate_base::time::{Instant, Span};
use quorate_store::{Database, EntryRef, ObjectRef};
use quorate_wire::resp::hash_slot::hash_slot;

use super::set::ShardSet;
use super::workload::read_request;
use crate::coverage::Coverage;
use crate::options::RunOptions;
use crate::oracle::{Checked, Violation, fail};
use crate::settings::ELECTION_TIMEOUT;
use crate::shard_counters::Situation;
use crate::statistics::{RunResult, RunStatistics};
use crate::trace::mix;
use crate::world::World;

/// The time in which the shards must complete their plans and become idle after the last fault.
const RECOVERY_TIMEOUT: Span = ELECTION_TIMEOUT.times(400);

/// How often the state of the shards is examined meanwhile.
const CHECK_INTERVAL: Span = ELECTION_TIMEOUT.divided(3);

/// More events than this after the last fault are an endless loop.
const RECOVERY_EVENTS_MAX: u64 = 500_000;

/// Runs the simulation of a set of shards.
pub(crate) fn run(options: &RunOptions) -> (RunResult, Coverage) {
    let mut set = ShardSet::new(options);
    let mut summary = RunStatistics { runs: 1, ..RunStatistics::default() };
    lower_limits::set(None, Some(set.settings.work_max));
    let violation = set.run_phases(&mut summary).err();
    lower_limits::set(None, None);
    if let Some(violation) = &violation {
        set.trace_line(|| format!("!! {violation}"));
    }
    (summary.events, summary.time, summary.shards) = (set.events, Span(set.now.0), set.checker.counters);
    summary.sometimes.requests = set.last_request;
    let mut coverage = Coverage::default();
    for world in &set.worlds {
        coverage += world.final_coverage();
        summary.committed += world.oracle.committed();
        summary.sometimes += world.sometimes;
    }
    let cause = violation.as_ref().zip(set.culprit.get());
    coverage.known_failure = cause.and_then(|(violation, at)| set.worlds[at].known_failure(violation));
    let trace = set.worlds.iter().fold(set.events, |hash, world| mix(hash, world.trace.hash()));
    (RunResult { violation, size: set.size(), summary, trace }, coverage)
}

impl ShardSet {
    fn run_phases(&mut self, summary: &mut RunStatistics) -> Checked {
        let recoveries = super::recoveries::run(self.options.seed, self.bug)?;
        self.checker.counters.count(Situation::Recovered, recoveries > 0);
        while self.events < self.settings.events && self.step(Instant(u64::MAX / 4))? {}
        self.faults_stopped = true;
        self.settings.client_timeout = ELECTION_TIMEOUT.times(3);
        let majorities = (0..self.worlds.len()).map(|at| self.lend(at, World::stop_faults));
        let majorities: Vec<Vec<usize>> = majorities.collect::<Result<_, _>>()?;
        let stopped_at = self.now;
        self.settle(&majorities, Span(0))?;
        summary.recovery_max = self.now - stopped_at;
        // The history must also show what has remained of the last writes.
        (0..self.settings.tags).for_each(|tag| self.add_request(0, read_request(tag)));
        self.schedule_attempt(0, Span(0));
        self.settle(&majorities, self.settings.idle_phase)?;
        self.check_keys()?;
        self.history.check(&mut summary.sometimes)
    }

    /// Runs until nothing is left to do, and the shards have sent each other nothing for the time `idle`.
    fn settle(&mut self, majorities: &[Vec<usize>], idle: Span) -> Checked {
        let (deadline, events_max) = (self.now + RECOVERY_TIMEOUT, self.events + RECOVERY_EVENTS_MAX);
        loop {
            let end = self.now + CHECK_INTERVAL;
            while self.step(end)? {
                if self.events > events_max {
                    return fail("M9", "the nodes stay busy after the last fault".to_owned());
                }
            }
            let mut result = self.check_recovery(majorities).and_then(|()| self.check_directories());
            if result.is_ok() && self.now < self.links.last_traffic + idle {
                result = fail("M9", format!("the last message was sent at {:?}", self.links.last_traffic));
            }
            if result.is_ok() || self.now > deadline {
                return result;
            }
        }
    }

    /// Whether each shard has a leader and equal nodes, and all requests have ended.
    fn check_recovery(&self, majorities: &[Vec<usize>]) -> Checked {
        for (shard, (world, majority)) in self.worlds.iter().zip(majorities).enumerate() {
            let in_shard =
                |violation: Violation| fail(violation.id, format!("shard {shard}: {}", violation.detail));
            if world.leader_of(majority).is_none() {
                return fail("L1", format!("shard {shard}: nodes {majority:?} have no common leader"));
            } else if !world.is_recovered(majority) {
                return world.recovery_violation(majority).or_else(in_shard);
            }
        }
        self.check_plans()?;
        self.subscribers.check_complete(majorities)?;
        match self.clients.iter().position(|client| !client.is_idle()) {
            Some(client) => fail("L3", format!("the requests of client {client} do not end")),
            None => Ok(()),
        }
    }

    /// M8: no move remains.
    fn check_plans(&self) -> Checked {
        for shard in (0..self.worlds.len()).filter_map(|at| self.checker.shard(at)) {
            let is_moving = shard.departure.is_some() || shard.arrival.is_some() || shard.cleanup.is_some();
            if is_moving || !shard.plan.is_empty() {
                return fail("M8", format!("a move does not end: {shard:?}"));
            }
        }
        Ok(())
    }

    /// M8: all shards that have not left have the same directory.
    fn check_directories(&self) -> Checked {
        let shards: Vec<_> =
            self.checker.members().into_iter().filter_map(|at| self.checker.shard(at)).collect();
        match shards.iter().find(|shard| shard.directory != shards[0].directory) {
            Some(other) => fail("M8", format!("the directories differ: {:?}, and {other:?}", shards[0])),
            None => Ok(()),
        }
    }

    /// M7, M8: no shard has keys of another one, and the queues have the elements that nobody has taken.
    fn check_keys(&self) -> Checked {
        let space = |at: usize| self.checker.store(at).databases().get(Database::default());
        for at in (0..self.worlds.len()).filter(|at| self.checker.shard(*at).is_some()) {
            let mut keys = space(at).walk(Bound::Unbounded).map(|(key, _)| key.to_key());
            if let Some(key) = keys.find(|key| self.checker.owner(hash_slot(key.as_bytes())) != Some(at)) {
                return fail("M8", format!("shard {at} still has the key {key:?} of another shard"));
            }
        }
        self.queues.check(|key| {
            let entry = self.checker.owner(hash_slot(key)).and_then(|owner| space(owner).peek(&key.into()));
            let Some(ObjectRef::List(list)) = entry.map(EntryRef::value) else { return Vec::new() };
            list.range(0..list.len()).map(<[u8]>::to_vec).collect()
        })
    }
}
