//! One run: its phases and its result.
//!
//! In the first phase, faults are injected. In the second one, the faults stop on a random majority of the
//! nodes, while the other nodes stay down, disconnected or healthy. This majority must elect a leader,
//! answer all requests and reach the same state. In the last phase it is idle, and must neither hold
//! elections nor write anything.

use std::collections::BTreeSet;

use quorate_base::lower_limits;
use quorate_base::time::Span;
use quorate_raft::{NodeId, Status, Term};
use quorate_storage::disk::SimDisk;

use super::options::RunOptions;
use super::settings::ELECTION_TIMEOUT;
use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::world::World;
use crate::oracle::{Checked, Violation, fail};
use crate::reports::coverage::Coverage;
use crate::reports::statistics::{RunResult, RunStatistics};
use crate::reports::trace::Trace;

/// The maximum duration of the phase with faults, in election timeouts.
const FAULT_PHASE_MAX: u64 = 40;

/// The time in which the majority must elect a leader after the faults have stopped.
const LEADER_TIMEOUT: Span = ELECTION_TIMEOUT.times(10);

/// The time in which the majority must answer all requests and reach the same state. It begins at the end of
/// `LEADER_TIMEOUT`.
const RECOVERY_TIMEOUT: Span = ELECTION_TIMEOUT.times(400);

/// How long the cluster may still have some work after the recovery.
const SETTLING_PHASE: Span = ELECTION_TIMEOUT.times(5);

/// How long the caching client continues after the cluster has recovered: 2 s, since a value may be outdated
/// for up to 1 s.
const CACHE_PHASE: Span = Span(2_000_000);

/// Runs the simulation.
///
/// # Panics
///
/// When an assertion in a node fails.
pub fn run(options: &RunOptions) -> RunResult {
    run_and_diagnose(options).0
}

/// Like [`run`]. Also adds the names of the commands that have succeeded in a committed entry.
pub fn run_with_coverage(options: &RunOptions, commands: &mut BTreeSet<&'static str>) -> RunResult {
    let (result, coverage) = run_and_diagnose(options);
    commands.extend(coverage.commands);
    result
}

/// Like [`run`]. Also returns what the run has covered.
pub fn run_and_diagnose(options: &RunOptions) -> (RunResult, Coverage) {
    let released_bug = options.bug.filter(|bug| bug.is_untuned() && !options.is_bug_disabled);
    let options = &RunOptions { bug: options.bug.filter(|bug| !bug.is_untuned()), ..options.clone() };
    if options.shards.is_some() || options.bug.is_some_and(Bug::is_about_shards) {
        return crate::shards::run(options);
    }
    let with_lost_disks = crate::membership::lost_disks::world(options);
    let with_outsiders = crate::membership::outsiders::world(options);
    let has_lost_disks = with_lost_disks.is_some();
    let has_outsiders = with_outsiders.is_some();
    let mut world = with_lost_disks
        .or(with_outsiders)
        .unwrap_or_else(|| World::new(options, Trace::new(options.trace.clone())));
    released_bug.into_iter().for_each(|bug| world.inject_released_bug(bug));
    let mut recovery_time = Span(0);
    lower_limits::set_sizes(world.settings.sizes);
    lower_limits::set(world.settings.reply_bytes_max, world.settings.work_max);
    // The same limit in all cluster versions, so that one script comes close to it in each.
    lower_limits::set_script_steps(Some(quorate_base::limits::SCRIPT_STEPS_MAX_V5));
    lower_limits::set_expired_fields(Some(1));
    let violation = match has_lost_disks {
        true => world.run_with_lost_disks().err(),
        false if has_outsiders => world.run_with_outsiders().err(),
        false => run_phases(&mut world, options, &mut recovery_time).err(),
    };
    world.sometimes.long_logs = u64::from(world.oracle.committed() > 2_000);
    lower_limits::set_sizes(lower_limits::Sizes::default());
    lower_limits::set(None, None);
    lower_limits::set_script_steps(None);
    lower_limits::set_expired_fields(None);
    let violation = violation.filter(|violation| !world.excuses_older_copy(violation));
    let coverage = world.final_coverage();
    let summary = RunStatistics {
        runs: 1,
        events: world.events,
        time: Span(world.now.0),
        recovery_max: recovery_time,
        committed: world.oracle.committed(),
        sometimes: world.sometimes,
        ..RunStatistics::default()
    };
    if let Some(violation) = &violation {
        world.trace_line(|| format!("!! {violation}"));
    }
    (RunResult { violation, size: world.size(), summary, trace: world.trace.hash() }, coverage)
}

/// Runs all phases. Stores in `recovery_time` how long the cluster needed to recover after the last fault.
fn run_phases(world: &mut World, options: &RunOptions, recovery_time: &mut Span) -> Checked {
    let fault_phase = Span(ELECTION_TIMEOUT.0 + world.prng.below(ELECTION_TIMEOUT.times(FAULT_PHASE_MAX).0));
    if options.events.is_none() {
        world.await_cluster()?;
    }
    match options.events {
        Some(events) => {
            // No run takes so long. `u64::MAX` would overflow, because times are added to this one.
            let unlimited = world.now + Span(u64::MAX / 4);
            while world.events < events && world.step(unlimited)? {}
        }
        None if world.settings.is_deep => world.run_deep()?,
        None if world.settings.has_long_commands || world.settings.burst.is_some() => {
            run_for(world, fault_phase.times(3))?;
        }
        None => run_for(world, fault_phase)?,
    }
    let mut majority = world.stop_faults()?;
    let stopped_at = world.now;
    if !world.await_members(&mut majority)? {
        world.check_history()?;
        return if world.recover(options)? { run_phases(world, options, recovery_time) } else { Ok(()) };
    }
    run_for(world, LEADER_TIMEOUT)?;
    // Repairs cause further elections. Then the time for an election begins when they are complete.
    if world.leader_of(&majority).is_none() && world.has_broken_commands() {
        let end = world.now + RECOVERY_TIMEOUT;
        while !world.are_repaired(&majority) && world.step(end)? {}
        await_leader(world, &majority)?;
    }
    check_leader(world, &majority)?;
    // Every client must get replies after the faults, too.
    for client in 0..world.clients.len() {
        if world.clients[client].is_idle() {
            world.create_requests(client);
        }
    }
    // The conditions for bugs are mild, and those about liveness use up this time.
    let end = world.now + RECOVERY_TIMEOUT.divided(if options.bug.is_some() { 4 } else { 1 });
    while !world.is_recovered(&majority) {
        if !world.step(end)? {
            return world.recovery_violation(&majority);
        }
    }
    *recovery_time = world.now - stopped_at;
    world.excuse_wrong_state(&majority);
    check_recovered_cluster(world, &majority)
}

/// The idle phase, and the checks at the end of a run.
fn check_recovered_cluster(world: &mut World, majority: &[usize]) -> Checked {
    let majority = world.members_among(majority);
    world.check_transferred_bytes(&majority)?;
    if world.settings.clients.has_cache {
        run_for(world, CACHE_PHASE)?;
        world.check_cache_and_disconnect(&majority)?;
    }
    // A node restarts itself after its repair, and then knows no leader for a moment.
    await_leader(world, &majority)?;
    let leader = world.leader_of(&majority);
    run_for(world, SETTLING_PHASE)?;
    world.start_idle_check(&majority);
    let idle_phase = world.settings.idle_phase;
    run_for(world, idle_phase)?;
    world.check_idle_traffic(idle_phase)?;
    world.check_connections(&majority)?;
    world.check_capacities(&majority)?;
    world.oracle.check_expiry(world.now)?;
    world.sometimes.keys_evicted += u64::from(world.oracle.check_memory()? > 0);
    world.check_subscriber(&majority)?;
    world.check_etcd_clients(&majority)?;
    // If the leader was removed, the election of another leader is no violation. This can happen after the
    // recovery: a change that replaces the leader ends only when the new member has caught up.
    if world.leader_of(&majority) != leader && !world.was_removed(leader, &majority) {
        let statuses = world.statuses(&majority);
        return fail("L4", format!("the leader has changed: it was {leader:?}, and is now {statuses:?}"));
    }
    world.check_history()?;
    world.replace_any_member()?;
    if world.settings.has_auto_membership() { world.retire_last_node() } else { Ok(()) }
}

/// L1: these nodes must agree on a leader within the time for an election.
fn await_leader(world: &mut World, nodes: &[usize]) -> Checked {
    let end = world.now + LEADER_TIMEOUT;
    while world.leader_of(nodes).is_none() && world.step(end)? {}
    check_leader(world, nodes)
}

/// L1: these nodes must agree on a leader now.
fn check_leader(world: &World, nodes: &[usize]) -> Checked {
    if world.leader_of(nodes).is_none() {
        return fail("L1", format!("nodes {nodes:?} have no common leader: {:?}", world.statuses(nodes)));
    }
    Ok(())
}

fn run_for(world: &mut World, span: Span) -> Checked {
    let end = world.now + span;
    while world.step(end)? {}
    Ok(())
}

impl World {
    /// Stops all faults on a random majority of the nodes and returns it. Each of the other nodes is healthy,
    /// down or disconnected for the rest of the run.
    pub(crate) fn stop_faults(&mut self) -> Result<Vec<usize>, Violation> {
        self.faults_stopped = true;
        self.settings.stop_faults();
        self.heal();
        self.network.refused.clear();
        let mut majority: Vec<usize> = (0..self.machines.len()).collect();
        let outsider_count = self.prng.place(self.machines.len().div_ceil(2));
        let outsider_count = if self.needs_all_nodes() { 0 } else { outsider_count };
        let mut outsiders: Vec<usize> = majority.extract_if(.., |at| self.is_unrecoverable(*at)).collect();
        while outsiders.len() < outsider_count {
            outsiders.push(majority.remove(self.prng.place(majority.len())));
        }
        self.add_needed_members(&mut majority, &mut outsiders);
        self.trace_line(|| format!("-- all faults stop on the majority {majority:?}"));
        let terms = self.statuses(&majority).into_iter().flatten().map(|status| status.term);
        self.transfers.last_faulty_term = terms.max().unwrap_or_default();
        for at in &outsiders {
            self.disturb_outsider(*at)?;
        }
        for machine in &mut self.machines {
            (machine.is_disk_full, machine.will_disk_fail, machine.is_slow) = (false, false, false);
            for disk in [&machine.data.log_disk, &machine.data.snapshot_disk] {
                disk.set_capacity(None);
                SimDisk::restart(disk);
            }
        }
        // The followers of a leader that executes a long command wait for it (R30).
        for at in outsiders {
            if self.machines[at].busy.is_some() && !self.waits_for_file(at) {
                self.enqueue(Span(0), Event::Resume(at, self.machines[at].process_number));
            }
        }
        for at in &majority {
            let process_number = self.machines[*at].process_number;
            self.enqueue(Span(0), Event::Resume(*at, process_number));
            self.enqueue(Span(0), Event::Start(*at));
        }
        Ok(majority)
    }

    /// Decides at random what happens to a node outside of the majority for the rest of the run.
    fn disturb_outsider(&mut self, at: usize) -> Checked {
        // 0: the node stays down. 1: it is disconnected. 2: it can send, but not receive. 3: it is healthy.
        let fate = if self.is_unrecoverable(at) { 0 } else { self.prng.below(4) };
        if fate == 0 {
            self.kill(at, None)?;
            // `is_lost` keeps the node down.
            self.machines[at].is_lost = true;
        }
        let (cuts_output, cuts_input) = (fate == 1, fate == 1 || fate == 2);
        self.lifecycle.disconnected.extend(cuts_input.then_some(at));
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            if cuts_input {
                self.network.cut.insert((other, at));
            }
            if cuts_output {
                self.network.cut.insert((at, other));
            }
        }
        Ok(())
    }

    /// The common leader of these nodes and its term, if they agree.
    pub(crate) fn leader_of(&self, nodes: &[usize]) -> Option<(Term, NodeId)> {
        let mut statuses = self.statuses(&self.members_among(nodes)).into_iter();
        let first = statuses.next()??;
        let is_shared = statuses.all(|status| {
            status.is_some_and(|status| (status.term, status.leader) == (first.term, first.leader))
        });
        first.leader.filter(|_| is_shared).map(|leader| (first.term, leader))
    }

    /// The status of each of these nodes; `None` if the node is down.
    fn statuses(&self, nodes: &[usize]) -> Vec<Option<Status>> {
        let process = |at: &usize| self.machines[*at].process.as_ref();
        nodes.iter().map(|at| process(at).map(|process| process.replica().status())).collect()
    }

    /// Whether all members among these nodes have stored and applied the whole log, and none has a joint
    /// configuration.
    fn has_converged(&self, nodes: &[usize]) -> bool {
        let committed = self.oracle.committed();
        let members = self.members_among(nodes);
        let statuses = self.statuses(&members);
        !self.has_joint_configuration(&members)
            && statuses.into_iter().all(|status| {
                status.is_some_and(|it| [it.last.index.0, it.applied.0, it.durable.0] == [committed; 3])
            })
    }

    fn are_clients_idle(&self) -> bool {
        self.clients.iter().all(crate::workload::clients::Client::is_idle)
    }

    pub(crate) fn is_recovered(&self, nodes: &[usize]) -> bool {
        self.are_clients_idle()
            && self.has_converged(nodes)
            && !self.has_blocked(nodes)
            && self.are_repaired(nodes)
    }

    /// Whether clients of these nodes are in the queue of blocked clients.
    fn has_blocked(&self, nodes: &[usize]) -> bool {
        let ids: Vec<u16> = nodes.iter().map(|at| self.machines[*at].id()).collect();
        self.oracle.has_blocked(&ids)
    }

    /// The invariant that is violated when these nodes have not recovered in time.
    pub(crate) fn recovery_violation(&self, nodes: &[usize]) -> Checked {
        let (is_changing, committed) =
            (self.has_joint_configuration(&self.members_among(nodes)), self.oracle.committed());
        // L8: the queue of blocked clients is not empty. L3: a request has no reply. L6: a node has a joint
        // configuration. L2: the nodes have different logs.
        let id = if !self.are_repaired(nodes) {
            "L11"
        } else if self.has_converged(nodes) {
            if self.are_clients_idle() { "L8" } else { "L3" }
        } else if is_changing {
            "L6"
        } else {
            "L2"
        };
        let statuses = self.statuses(nodes);
        fail(id, format!("{committed} entries are committed, nodes {nodes:?} have {statuses:?}"))
    }
}
