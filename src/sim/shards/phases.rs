//! The phases of a run with shards, and the checks at its end.
//!
//! In the first phase, slots move while faults are injected. Then the operator stops, and the faults stop on
//! a majority of each shard. The shards must complete their plans, and then send each other nothing.

use std::collections::VecDeque;
use std::ops::Bound;

use quorate_base::lower_limits;
use quorate_base::time::{Instant, Span};
use quorate_store::{Database, EntryRef};
use quorate_wire::resp::hash_slot::hash_slot;

use super::set::ShardSet;
use super::workload::{read_request, words};
use crate::environment::world::World;
use crate::oracle::{Checked, Violation, fail};
use crate::reports::coverage::Coverage;
use crate::reports::feature::Feature;
use crate::reports::statistics::{RunResult, RunStatistics};
use crate::reports::trace::mix;
use crate::runs::options::RunOptions;
use crate::runs::settings::ELECTION_TIMEOUT;

/// The time in which the shards must complete their plans and become idle after the last fault.
const RECOVERY_TIMEOUT: Span = ELECTION_TIMEOUT.times(400);

/// How often the state of the shards is examined meanwhile.
const CHECK_INTERVAL: Span = ELECTION_TIMEOUT.divided(3);

/// More events than this after the last fault are an endless loop.
const RECOVERY_EVENTS_MAX: u64 = 500_000;

/// At most this number of events before the first move do not count towards the length of a run.
const FIRST_EVENTS_MAX: u64 = 6_000;

/// No run takes so long, and times can still be added to this one.
const NEVER: Instant = Instant(u64::MAX / 4);

/// How long the caching clients continue at the end. A value may be outdated for up to 1 s.
const CACHE_PHASE: Span = Span::milliseconds(2_000);

/// How long the shards have sent each other nothing before each must be idle, and for how long it must.
const SETTLING_PHASE: Span = ELECTION_TIMEOUT.times(5);
const IDLE_PHASE: Span = ELECTION_TIMEOUT.times(10);

/// A change of the user outlasts the timeout of its client, and may wait this long for a lock or a shard;
/// see `WAIT_MAX` of the shard port.
const CHANGE_PAUSE_MAX: Span = Span::milliseconds(9_000);

/// The features that a run has used if these commands have succeeded.
const FEATURES: [(&str, Feature); 5] = [
    ("hset", Feature::Collections),
    ("xreadgroup", Feature::Streams),
    ("blpop", Feature::Blocking),
    ("eval", Feature::Scripts),
    ("_evict", Feature::FullMemory),
];

/// Runs the simulation of a set of shards.
pub(crate) fn run(options: &RunOptions) -> (RunResult, Coverage) {
    let mut set = ShardSet::new(options);
    let mut summary = RunStatistics { runs: 1, ..RunStatistics::default() };
    lower_limits::set(None, Some(set.settings.work_max));
    lower_limits::set_sizes(set.settings.sizes);
    let violation = set.run_phases(&mut summary).err();
    let culprit = set.culprit.get().map(|at| &set.worlds[at]);
    let violation = violation.filter(|it| !culprit.is_some_and(|world| world.excuses_older_copy(it)));
    lower_limits::set_sizes(lower_limits::Sizes::default());
    lower_limits::set(None, None);
    if let Some(violation) = &violation {
        set.trace_line(|| format!("!! {violation}"));
    }
    (summary.events, summary.time, summary.shards) = (set.events, Span(set.now.0), set.checker.counters);
    summary.sometimes.requests = set.last_request;
    let mut coverage = std::mem::take(&mut set.checker.coverage);
    for world in &set.worlds {
        coverage += world.final_coverage();
        summary.committed += world.oracle.committed();
        summary.sometimes += world.sometimes;
    }
    let large = set.settings.has_large_values.then_some(("setrange", Feature::LargeValues));
    for (command, feature) in FEATURES.into_iter().chain(large) {
        if coverage.commands.contains(command) {
            coverage.note(feature);
        }
    }
    let trace = set.worlds.iter().fold(set.events, |hash, world| mix(hash, world.trace.hash()));
    (RunResult { violation, size: set.size(), summary, trace }, coverage)
}

/// When the plans have last become shorter.
struct Progress {
    planned_slots: usize,
    time: Instant,
    events: u64,
}

impl ShardSet {
    fn run_phases(&mut self, summary: &mut RunStatistics) -> Checked {
        if self.options.events.is_none() && self.options.bug.is_none() {
            // Otherwise the creation of the clusters and their joins would use up many runs.
            let has_not_begun =
                |set: &ShardSet| set.checker.step_of(0).is_none() && set.events < FIRST_EVENTS_MAX;
            while has_not_begun(self) && self.step(NEVER)? {}
            self.settings.events += self.events;
        }
        while self.events < self.settings.events && self.step(NEVER)? {}
        let stopped_at = self.now;
        if let Some(majorities) = self.stop_faults()? {
            self.settle(&majorities, Span(0))?;
            summary.recovery_max = self.now - stopped_at;
            self.check_each(&majorities, |world, nodes| world.check_transferred_bytes(nodes))?;
            // The history must also show what has remained of the last writes.
            (0..self.settings.tags).for_each(|tag| self.add_request(0, read_request(tag)));
            self.schedule_attempt(0, Span(0));
            self.settle(&majorities, self.settings.idle_phase)?;
            self.check_keys()?;
            // No injected bug needs these checks.
            if self.options.bug.is_none() {
                self.check_idle_shards(&majorities)?;
            }
        }
        self.abandon_requests();
        self.history.check(&mut summary.sometimes)
    }

    /// Stops the faults, and waits for the repairs and the members of each cluster. Returns their working
    /// nodes, or `None` if a shard has lost its majority and cannot be recovered. A lost cluster has none.
    fn stop_faults(&mut self) -> Result<Option<Vec<Vec<usize>>>, Violation> {
        self.faults_stopped = true;
        self.settings.client_timeout = ELECTION_TIMEOUT.times(3);
        let (mut majorities, mut at) = (Vec::new(), 0);
        while at < self.worlds.len() {
            for new in majorities.len()..self.worlds.len() {
                self.start_old_nodes(new);
                majorities.push(self.lend(new, World::stop_faults)?);
            }
            if !self.lend(at, |world| world.await_members(&mut majorities[at]))? {
                if self.checker.is_needed(at) && !self.recover_survivor(at)? {
                    return Ok(None);
                }
                self.stop_nodes(at)?;
                majorities[at].clear();
            }
            at += 1;
        }
        Ok(Some(majorities))
    }

    /// Calls `check` with each working cluster and its working members.
    fn check_each(
        &mut self,
        majorities: &[Vec<usize>],
        mut check: impl FnMut(&mut World, &[usize]) -> Checked,
    ) -> Checked {
        for (at, majority) in majorities.iter().enumerate().filter(|(_, nodes)| !nodes.is_empty()) {
            let members = self.worlds[at].members_among(majority);
            let outcome = check(&mut self.worlds[at], &members);
            self.blame(at, outcome)?;
        }
        Ok(())
    }

    fn run_for(&mut self, span: Span) -> Checked {
        let end = self.now + span;
        while self.step(end)? {}
        Ok(())
    }

    /// The checks of an idle cluster, for all shards at once (B5, C14, L4, L7, L12, L15).
    fn check_idle_shards(&mut self, majorities: &[Vec<usize>]) -> Checked {
        self.is_idle = true;
        if self.worlds.iter().any(|world| world.settings.clients.has_cache) {
            self.run_for(CACHE_PHASE)?;
            self.check_each(majorities, World::check_cache_and_disconnect)?;
        }
        // Keys with an expiry time would be a reason to write.
        for at in self.checker.members() {
            if self.checker.store(at).next_expiry().is_some() {
                self.administer(at, words("flushall"));
                self.settle(majorities, Span(0))?;
            }
        }
        let leaders = self.worlds.iter().zip(majorities).filter(|(_, nodes)| !nodes.is_empty());
        let mut leaders: VecDeque<_> = leaders.map(|(world, nodes)| world.leader_of(nodes)).collect();
        self.settle(majorities, if self.settings.changes_user { CHANGE_PAUSE_MAX } else { SETTLING_PHASE })?;
        self.check_each(majorities, |world, nodes| {
            world.start_idle_check(nodes);
            Ok(())
        })?;
        self.run_for(IDLE_PHASE)?;
        self.check_each(majorities, |world, nodes| {
            world.check_idle_traffic(IDLE_PHASE)?;
            world.check_connections(nodes)?;
            world.check_capacities(nodes)?;
            let (before, now) = (leaders.pop_front().flatten(), world.leader_of(nodes));
            if before != now && !world.was_removed(before, nodes) {
                return fail("L4", format!("the leader has changed: it was {before:?}, and is {now:?}"));
            }
            Ok(())
        })?;
        for at in self.checker.members() {
            self.lend(at, World::replace_any_member)?;
            if self.worlds[at].settings.has_auto_membership() {
                self.lend(at, World::retire_last_node)?;
            }
        }
        Ok(())
    }

    /// Runs until nothing is left to do, and the shards have sent each other nothing for the time `idle`.
    fn settle(&mut self, majorities: &[Vec<usize>], idle: Span) -> Checked {
        let mut progress = self.progress();
        loop {
            // Much data needs many small parts, so the limits begin again when slots have moved.
            if self.planned_slots() < progress.planned_slots {
                progress = self.progress();
            }

            let end = self.now + CHECK_INTERVAL;
            while self.step(end)? {
                if self.events > progress.events + RECOVERY_EVENTS_MAX {
                    return fail("M9", "the nodes stay busy after the last fault".to_owned());
                }
            }
            self.help_shards(majorities)?;
            // A request to a node that is cut off is repeated after a long timeout. A path between two shards
            // can stay cut for a while after the last fault, and hold up the handshake before a request.
            let clusters = self.worlds.iter().zip(majorities);
            let mut processes =
                clusters.flat_map(|(world, nodes)| nodes.iter().flat_map(|at| &world.machines[*at].process));
            if !self.links.cut.is_empty() || processes.any(|it| it.node.ports.shards.awaits_reply()) {
                self.links.last_traffic = self.now;
            }
            let mut result = self.check_recovery(majorities).and_then(|()| self.check_directories());
            if result.is_ok() && self.now < self.links.last_traffic + idle {
                result = fail("M9", format!("the last message was sent at {:?}", self.links.last_traffic));
            }
            if result.is_ok() || self.now > progress.time + RECOVERY_TIMEOUT {
                return result;
            }
            self.culprit.set(None);
        }
    }

    fn progress(&self) -> Progress {
        Progress { planned_slots: self.planned_slots(), time: self.now, events: self.events }
    }

    /// The number of slots in all plans.
    fn planned_slots(&self) -> usize {
        let shards = self.checker.members().into_iter().filter_map(|at| self.checker.shard(at));
        shards.flat_map(|shard| &shard.plan).map(|planned| planned.slots.len()).sum()
    }

    /// Whether each shard has a leader and equal nodes, and all requests have ended.
    fn check_recovery(&mut self, majorities: &[Vec<usize>]) -> Checked {
        self.check_each(majorities, |world, nodes| match world.leader_of(nodes) {
            None => fail("L1", format!("nodes {nodes:?} have no common leader")),
            Some(_) if !world.is_recovered(nodes) => world.recovery_violation(nodes),
            Some(_) => Ok(()),
        })?;
        let mut working = (0..self.worlds.len()).filter(|at| !majorities[*at].is_empty());
        working.try_for_each(|at| self.checker.check_generation(at))?;
        self.check_plans(majorities)?;
        self.subscribers.check_complete(majorities)?;
        match self.clients.iter().position(|client| !client.is_idle()) {
            Some(client) => fail("L3", format!("the requests of client {client} do not end")),
            None => Ok(()),
        }
    }

    /// M8: no move remains.
    fn check_plans(&self, majorities: &[Vec<usize>]) -> Checked {
        let working = (0..self.worlds.len()).filter(|at| !majorities[*at].is_empty());
        for shard in working.filter_map(|at| self.checker.shard(at)) {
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
        for at in
            (0..self.worlds.len()).filter(|at| self.checker.shard(*at).is_some() && !self.checker.is_old(*at))
        {
            let mut keys = space(at).walk(Bound::Unbounded).map(|(key, _)| key.to_key());
            if let Some(key) = keys.find(|key| self.checker.owner(hash_slot(key.as_bytes())) != Some(at)) {
                return fail("M8", format!("shard {at} still has the key {key:?} of another shard"));
            }
        }
        self.queues.check(|key| {
            if self.checker.doubtful.contains_key(key) {
                return None;
            }
            let entry = self.checker.owner(hash_slot(key)).and_then(|owner| space(owner).peek(&key.into()));
            let Some(list) = entry.and_then(EntryRef::list) else { return Some(Vec::new()) };
            Some(list.range(0..list.len()).map(|value| value.to_vec()).collect())
        })
    }
}
