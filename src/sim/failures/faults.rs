//! The injection of faults at random times.

use std::io::ErrorKind;

use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_storage::disk::{SimDisk, Survival};

use super::fault::Fault;
use crate::bugs::bug::Bug;
use crate::environment::events::{Event, OutsideEvent};
use crate::environment::machine::Process;
use crate::environment::world::World;
use crate::oracle::Checked;
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// What is decided about a fault in advance. The rest is random.
#[derive(Clone, Copy)]
enum Aim {
    Nothing,
    /// The fault interrupts this node.
    Node(usize),
    Kind(Fault),
}

impl World {
    /// Injects the next fault, unless the options of the run exclude it. Each injection has its own random
    /// number generator, so that skipping one changes the rest of the run as little as possible.
    pub(crate) fn inject_next_fault(&mut self) -> Checked {
        if self
            .settings
            .burst
            .is_some_and(|burst| !self.pacing.admits_fault(burst, self.now, self.oracle.committed()))
        {
            if self.pacing.is_stuck(self.now) {
                self.heal();
            }
            return Ok(());
        }
        self.inject_numbered_fault(Aim::Nothing)
    }

    /// Like [`World::inject_next_fault`], for one of the kinds that this run has.
    pub(crate) fn inject_fault_of_kind(&mut self, fault: Fault) -> Checked {
        self.inject_numbered_fault(Aim::Kind(fault))
    }

    /// While members change, a node often crashes or is cut off between a snapshot and the entries after it.
    pub(crate) fn inject_fault_after_snapshot(&mut self, at: usize) -> Checked {
        let is_possible = self.settings.changes_members() && self.settings.tested_bug.is_none();
        if is_possible && !self.faults_stopped && self.prng.chance(500) {
            self.inject_numbered_fault(Aim::Node(at))
        } else {
            Ok(())
        }
    }

    fn inject_numbered_fault(&mut self, aim: Aim) -> Checked {
        let number = self.injections;
        self.injections += 1;
        let is_excluded =
            self.selected_injections.as_ref().is_some_and(|selected| !selected.contains(&number));
        if !self.may_inject_fault() || is_excluded || !self.has_recovered() {
            return Ok(());
        }
        let own = Prng::new(self.injection_seed ^ number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let shared = std::mem::replace(&mut self.prng, own);
        let outcome = self.inject_fault(number, aim);
        self.prng = shared;
        outcome
    }

    /// Injects a random fault. Leaders are affected more often than other nodes, since most rules of Raft
    /// concern the state that a failed leader leaves behind.
    fn inject_fault(&mut self, number: u64, aim: Aim) -> Checked {
        if self.bug_waits_for_cluster() {
            return Ok(());
        }
        if self.inject_aimed_fault()? {
            self.trace_line(|| format!("-- fault {number}: aimed at the bug"));
            return Ok(());
        }
        let target = if let Aim::Node(at) = aim { Some(at) } else { None };
        let any = target.unwrap_or(self.prng.place(self.machines.len()));
        let leader = (0..self.machines.len()).find(|at| self.leads(*at)).unwrap_or(any);
        let at = target.unwrap_or(if self.prng.chance(500) { leader } else { any });
        let interruptions = [Fault::Crash, Fault::Isolate, Fault::InterruptSnapshot];
        let mut kinds = self.settings.injected_faults.clone();
        let heal_weight = match aim {
            Aim::Nothing => self.settings.heal_weight,
            Aim::Node(_) => {
                kinds.retain(|fault| interruptions.contains(fault));
                1
            }
            Aim::Kind(fault) => {
                kinds = vec![fault];
                0
            }
        };
        let kind = self.prng.place(kinds.len() + heal_weight);
        let fault = kinds.get(kind).copied();
        // The number 100 distinguishes faults from other events in the hash of the run.
        self.trace.add_event(&[100, at as u64, kind as u64]);
        let name = fault.map_or("heal", Fault::name);
        self.trace_line(|| format!("-- fault {number}: {name}, node {at}"));
        self.outside.extend(self.settings.shard.and(fault).map(OutsideEvent::Fault));
        self.inject_chosen_fault(fault, at, any)
    }

    /// `None` repairs the network. `any` is a random node, for the fault that does not prefer leaders.
    fn inject_chosen_fault(&mut self, fault: Option<Fault>, at: usize, any: usize) -> Checked {
        // The other faults can have no effect, so their own code notes them.
        let is_certain = |fault: &Fault| {
            *fault == Fault::Crash || self.has_peers() && (Fault::Partition..=Fault::Refuse).contains(fault)
        };
        fault.filter(is_certain).into_iter().for_each(|fault| self.coverage.note(fault));
        match fault {
            None => self.heal(),
            Some(Fault::Crash) => self.crash(at)?,
            Some(Fault::CrashAll) if self.prng.chance(300) => self.crash_all()?,
            Some(Fault::Pause) => self.pause(at),
            Some(Fault::LongScript) => self.begin_long_script(at),
            Some(Fault::Slow) => self.slow(at),
            Some(Fault::Partition) => self.partition(),
            Some(Fault::Isolate) => self.isolate(at),
            Some(Fault::Bridge) => self.bridge(at),
            Some(Fault::Flap) => self.flap(at),
            Some(Fault::Clog) => {
                let to = self.prng.place(self.machines.len());
                let until = self.now + up_to(&mut self.prng, ELECTION_TIMEOUT.times(3));
                self.network.clog((at, to), until);
            }
            Some(Fault::Lag) => {
                let latency = ELECTION_TIMEOUT.divided(2) + up_to(&mut self.prng, ELECTION_TIMEOUT);
                let others = (0..self.machines.len()).filter(|other| *other != at);
                self.network.latencies.extend(others.map(|other| ((other, at), latency)));
            }
            Some(Fault::Refuse) => self.refuse_connections(at),
            Some(Fault::HangFiles) => self.hang_files(at),
            Some(Fault::FailDisk) => self.fail_disk(at),
            Some(Fault::FillDisk) => self.fill_disk(at),
            Some(Fault::FlipBit) => self.flip_bits(at)?,
            Some(Fault::DamageTail) => {
                self.kill(at, Some(Survival::Nothing))?;
                self.machines[at].loses_last_record = true;
            }
            Some(Fault::InterruptSnapshot) => self.interrupt_snapshot(any),
            Some(Fault::TransferLeadership) => self.transfer_leadership_of(at),
            Some(Fault::ChangeMembers) => self.change_members()?,
            Some(Fault::JumpClock) => self.jump_clock(at),
            Some(Fault::ChangeRelease) => self.change_release(at)?,
            Some(fault @ (Fault::ChangeState | Fault::PanicOnSome | Fault::PanicOnAll)) => {
                self.break_command(fault, at);
            }
            Some(Fault::DieAtEntry) => self.break_command(Fault::PanicOnAll, at),
            Some(Fault::DieAtRestart) => self.die_at_restart(at)?,
            Some(Fault::DamageFiles) => self.damage_files(at)?,
            Some(Fault::LoseDisk) => self.lose_disk(at)?,
            Some(Fault::ReplaceMember) => self.replace_member(at)?,
            Some(Fault::ChangePeers) => self.change_peers(at)?,
            Some(Fault::UnmountDirectory) => self.unmount_directories(at)?,
            Some(Fault::RollBackDirectory) => self.roll_back_directory(at)?,
            // `CrashAll` is skipped in most cases, because it affects all nodes.
            Some(_) => {}
        }
        Ok(())
    }

    /// Makes all network paths work again.
    pub(crate) fn heal(&mut self) {
        self.network.heal();
    }

    /// Divides the nodes at random into two sides that cannot reach each other. In some cases, only one
    /// direction is interrupted.
    fn partition(&mut self) {
        // Each bit is the side of one node.
        let sides = self.prng.next_u64();
        let is_one_way = self.prng.chance(300);
        let side = |at: usize| sides >> at & 1;
        for from in 0..self.machines.len() {
            for to in 0..self.machines.len() {
                if side(from) > side(to) || (side(from) < side(to) && !is_one_way) {
                    self.network.cut.insert((from, to));
                    self.sometimes.paths_interrupted += 1;
                }
            }
        }
    }

    /// Interrupts the paths from a node, to it, or both.
    fn isolate(&mut self, at: usize) {
        let (cuts_output, cuts_input) = (self.prng.chance(700), self.prng.chance(700));
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            if cuts_output {
                self.network.cut.insert((at, other));
            }
            if cuts_input {
                self.network.cut.insert((other, at));
            }
            self.sometimes.paths_interrupted += 1;
        }
    }

    /// Like [`World::partition`], but node `at` can still reach both sides.
    fn bridge(&mut self, at: usize) {
        // Each bit is the side of one node.
        let sides = self.prng.next_u64();
        for from in (0..self.machines.len()).filter(|from| *from != at) {
            for to in (0..self.machines.len()).filter(|to| *to != at) {
                if sides >> from & 1 != sides >> to & 1 {
                    self.network.cut.insert((from, to));
                    self.sometimes.paths_interrupted += 1;
                }
            }
        }
    }

    /// Makes a random network path from this node fail and recover repeatedly.
    fn flap(&mut self, at: usize) {
        let to = self.prng.place(self.machines.len());
        let period = Span(self.prng.below(ELECTION_TIMEOUT.times(3).0) + 1_000);
        self.enqueue(Span(0), Event::TogglePath((at, to), period, 10));
    }

    /// Interrupts a network path, or restores it if it is interrupted. This is repeated `left` times, and
    /// then the path works again.
    pub(crate) fn toggle_path(&mut self, path: (usize, usize), period: Span, left: u32) {
        if self.faults_stopped {
            return;
        }
        if !self.network.cut.remove(&path) {
            self.network.cut.insert(path);
        }
        if left > 0 {
            self.enqueue(period, Event::TogglePath(path, period, left - 1));
        } else {
            self.network.cut.remove(&path);
        }
    }

    /// Changes a wall clock: it jumps forward or back, by seconds or by years, or is corrected. Usually only
    /// a minority of the clocks is wrong.
    fn jump_clock(&mut self, at: usize) {
        self.note_clocks();
        let other_wrong_clocks =
            (0..self.machines.len()).filter(|other| *other != at && self.has_wrong_clock(*other)).count();
        let is_corrected = self.prng.chance(300);
        let stays_minority = (other_wrong_clocks + 1) * 2 < self.machines.len();
        if is_corrected || !(stays_minority || self.prng.chance(50)) {
            self.machines[at].wall_error -= self.clock_error(at);
            self.sometimes.clocks_corrected += 1;
        } else {
            let error_max = self.prng.pick(&[3_000, 3_600_000, 2 * 365 * 86_400_000]);
            let jump = i64::try_from(self.prng.below(error_max)).expect("some years") + 3_000;
            self.machines[at].wall_error += if self.prng.chance(500) { jump } else { -jump };
            self.sometimes.clocks_jumped += 1;
        }
        self.trace_line(|| format!("the wall clock of node {at} is {} ms ahead", self.clock_error(at)));
        self.note_clocks();
    }

    pub(crate) fn pause(&mut self, at: usize) {
        if self.machines[at].process.is_some() && !self.machines[at].is_paused {
            self.machines[at].is_paused = true;
            self.machines[at].paused_at = self.now;
            // In half of the cases, the process is paused after it has begun a turn, and before it reads.
            self.machines[at].turn_began = self.prng.chance(500).then(|| self.local_time(at));
            self.sometimes.pauses += 1;
            let span = up_to(&mut self.prng, ELECTION_TIMEOUT.times(4));
            let process_number = self.machines[at].process_number;
            self.enqueue(span, Event::Resume(at, process_number));
        }
    }

    /// Makes the turns and disk operations of a node take longer for a while.
    fn slow(&mut self, at: usize) {
        if !self.machines[at].is_slow {
            self.machines[at].is_slow = true;
            self.sometimes.slow_nodes += 1;
            let span = up_to(&mut self.prng, ELECTION_TIMEOUT.times(10));
            self.enqueue(span, Event::EndSlowdown(at));
        }
    }

    /// Makes one of the next disk operations of a node fail.
    fn fail_disk(&mut self, at: usize) {
        let disk = self.random_disk(at);
        let operation = disk.operations() + 1 + self.prng.below(12);
        disk.fail_at(operation, ErrorKind::Other);
        self.machines[at].will_disk_fail = true;
    }

    /// The disk of the node's log or of its snapshots.
    fn random_disk(&mut self, at: usize) -> SimDisk {
        let data = &self.machines[at].data;
        let (log, snapshots) = (data.log_disk.clone(), data.snapshot_disk.clone());
        if self.prng.chance(700) { log } else { snapshots }
    }

    /// Leaves little free space on a disk for a while.
    fn fill_disk(&mut self, at: usize) {
        let disk = self.random_disk(at);
        let used = disk.used_bytes();
        disk.set_capacity(Some(used + self.prng.below(2_000)));
        self.machines[at].is_disk_full = true;
        let span = up_to(&mut self.prng, ELECTION_TIMEOUT.times(10));
        self.enqueue(span, Event::FreeDiskSpace(at));
    }

    pub(crate) fn transfer_leadership_of(&mut self, at: usize) {
        let now = self.local_time(at);
        let machine = &mut self.machines[at];
        if let Some(process) = machine.process.as_mut().filter(|_| !machine.is_paused)
            && process.node.group.replica.transfer_leadership(now).is_some()
        {
            self.sometimes.leadership_transfers += 1;
            self.schedule_turn(at);
        }
    }

    fn crash_all(&mut self) -> Checked {
        self.coverage.note(Fault::CrashAll);
        let survival = self.random_survival();
        for at in 0..self.machines.len() {
            self.kill(at, Some(survival))?;
        }
        Ok(())
    }

    /// Selects the unsynced data that survives a power failure.
    fn random_survival(&mut self) -> Survival {
        match self.prng.below(4) {
            0 => Survival::Nothing,
            1 => Survival::Prefix(self.prng.below(4_000)),
            _ => Survival::Random(self.prng.next_u64()),
        }
    }

    /// Kills a process. In most cases, its machine also loses power.
    fn crash(&mut self, at: usize) -> Checked {
        let survival = self.prng.chance(700).then(|| self.random_survival());
        self.kill(at, survival)
    }

    /// Ends a process, often in the middle of a worker's step, and restarts it later. If `power_cut` is set,
    /// the machine loses power, and only this part of the unsynced data survives.
    pub(crate) fn kill(&mut self, at: usize, power_cut: Option<Survival>) -> Checked {
        self.interrupt(at);
        self.end_process(at, power_cut.is_none())?;
        let machine = &mut self.machines[at];
        if power_cut.is_some()
            && self.bug == Some(Bug::LyingDisk)
            && let Some(disk) = machine.old_log.take()
        {
            machine.data.log_disk = disk;
        }
        if power_cut.is_some() && self.bug == Some(Bug::WipeDisk) && self.prng.chance(300) {
            (machine.data.log_disk, machine.data.snapshot_disk) = (SimDisk::new(), SimDisk::new());
            machine.data.format().expect("an empty disk has space for a log");
        }
        for disk in machine.data.disks() {
            match power_cut {
                Some(survival) => disk.cut_power(survival),
                None => disk.restart(),
            }
        }
        match power_cut {
            Some(_) => self.sometimes.power_cuts += 1,
            None => self.sometimes.kills += 1,
        }
        let down = self.prng.pick(&[ELECTION_TIMEOUT.divided(50), ELECTION_TIMEOUT.times(4)]);
        let down = up_to(&mut self.prng, down);
        self.enqueue(down, Event::Start(at));
        Ok(())
    }

    /// Executes the first part of the storage workers' current steps, up to a random disk operation. The
    /// caller then ends the process.
    fn interrupt(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let Some(Process { workers, .. }) = &mut machine.process else { return };
        if machine.log_is_busy && self.prng.chance(600) {
            machine.data.log_disk.stop_at(machine.data.log_disk.operations() + 1 + self.prng.below(6));
            self.sometimes.torn_steps += 1;
            drop(workers.work_on_log());
        }
        if machine.snapshots_are_busy && self.prng.chance(600) {
            machine
                .data
                .snapshot_disk
                .stop_at(machine.data.snapshot_disk.operations() + 1 + self.prng.below(6));
            self.sometimes.torn_steps += 1;
            drop(workers.work_on_snapshots());
        }
    }
}
