//! The work of the simulated disks: how long each step takes, and its effect.

use quorate_base::limits::SNAPSHOTS_KEPT;
use quorate_base::time::Span;
use quorate_group::workers::{LogReport, SnapshotReport};
use quorate_raft::NodeId;

use super::events::{Event, Report};
use super::machine::Process;
use super::world::World;
use crate::bugs::bug::Bug;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// How many times as long a disk operation takes on a slow node.
const SLOW_DISK: u64 = 30;

impl World {
    /// Starts the next steps of a node's storage workers if they are idle: chooses how long each step takes.
    /// [`World::log_done`] and [`World::snapshot_done`] execute it when that time has passed.
    pub(crate) fn start_worker_steps(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let (number, mut disk) = (machine.process_number, self.settings.disk.clone());
        if machine.is_slow {
            (disk.sync, disk.step) = (disk.sync.times(SLOW_DISK), disk.step.times(SLOW_DISK));
        }
        let Some(Process { workers, .. }) = &mut machine.process else { return };
        if machine.is_paused {
            return;
        }
        if !machine.log_is_busy && workers.has_log_work() {
            machine.log_is_busy = true;
            // After the disk was full, the log worker waits before it tries again.
            let pause = if workers.log_requests.is_empty() { workers.log.pause() } else { Span(0) };
            workers.begin_log_work();
            let has_writes = workers.log.has_writes();
            let usual_duration = up_to(&mut self.prng, if has_writes { disk.sync } else { disk.step });
            let duration = if pause > Span(0) {
                pause
            } else if let Some((sync, stalls_until)) = machine.exact_disk.filter(|_| has_writes) {
                stalls_until.max(self.now) + sync - self.now
            } else if has_writes && self.prng.chance(disk.stalls) {
                self.sometimes.stalls += 1;
                self.inject_bugs_into_stalled_write(at);
                up_to(&mut self.prng, ELECTION_TIMEOUT.times(8))
            } else {
                usual_duration
            };
            self.enqueue(duration, Event::LogStepDone(at, number));
        }
        let machine = &mut self.machines[at];
        let Some(Process { workers, node, .. }) = &mut machine.process else { return };
        if !machine.snapshots_are_busy && !workers.snapshot_requests.is_empty() {
            machine.snapshots_are_busy = true;
            let duration = match (machine.exact_snapshot_step, &mut machine.exact_disk) {
                (Some(step), Some((_, stalls_until))) if node.group.snapshots.is_in_progress() => {
                    *stalls_until = self.now + step;
                    step
                }
                _ => up_to(&mut self.prng, disk.sync + disk.step),
            };
            self.enqueue(duration, Event::SnapshotStepDone(at, number));
        }
    }

    /// Whether a disk worker or a job can end its step now. It cannot if its process has ended since. On a
    /// paused machine, the step ends when the machine continues.
    pub(crate) fn can_end_step(&mut self, at: usize, process_number: u64, step: Event) -> bool {
        let machine = &mut self.machines[at];
        let is_running = machine.process.is_some() && machine.process_number == process_number;
        if is_running && machine.is_paused {
            machine.deferred.push(step);
            return false;
        }
        is_running && self.unless_hanging(at, step).is_some()
    }

    /// Executes a step of the log worker when its duration has passed.
    pub(crate) fn log_done(&mut self, at: usize, process_number: u64) -> Checked {
        if !self.can_end_step(at, process_number, Event::LogStepDone(at, process_number)) {
            return Ok(());
        }
        let machine = &mut self.machines[at];
        let Some(process) = &mut machine.process else { return Ok(()) };
        machine.log_is_busy = false;
        if self.bug == Some(Bug::LyingDisk) && self.events.is_multiple_of(50) {
            machine.old_log = Some(machine.data.log_disk.fork());
        }
        let reports = match process.workers.work_on_log() {
            Ok(reports) => reports,
            Err(failure) => return self.fail_on_disk_error(at, &failure.to_string()),
        };
        for mut report in reports {
            if self.is_lost_by_bug(&report) {
                continue;
            }
            match &report {
                LogReport::Written { ack, .. } => self.oracle.write_durable(at, *ack)?,
                LogReport::Read(_, _, Some(_)) => self.sometimes.entries_read_back += 1,
                LogReport::DiskFull => self.sometimes.full_disks += 1,
                _ => {}
            }
            self.inject_bugs_into_log_report(at, &mut report);
            self.note_repair_report(&mut report);
            self.report(at, Report::Log(report));
        }
        self.start_worker_steps(at);
        Ok(())
    }

    /// Executes a step of the snapshot worker when its duration has passed.
    pub(crate) fn snapshot_done(&mut self, at: usize, process_number: u64) -> Checked {
        if !self.can_end_step(at, process_number, Event::SnapshotStepDone(at, process_number)) {
            return Ok(());
        }
        let machine = &mut self.machines[at];
        let Some(process) = &mut machine.process else { return Ok(()) };
        machine.snapshots_are_busy = false;
        let report = match process.workers.work_on_snapshots() {
            Ok(report) => report,
            Err(failure) => return self.fail_on_disk_error(at, &failure.to_string()),
        };
        let kept = process.workers.snapshots.ids().count();
        // Snapshots that were found at the start, and those that are being sent to other nodes, are only
        // deleted after the next snapshot is complete.
        let kept_max = SNAPSHOTS_KEPT.max(machine.snapshots_found) + usize::from(self.settings.nodes);
        if kept > kept_max {
            return fail("B3", format!("node {at} keeps {kept} snapshots, more than {kept_max}"));
        }
        if let Some(report) = report {
            self.note_snapshot(at, &report)?;
            self.note_checked_snapshot(&report);
            let is_received = matches!(report, SnapshotReport::Received(..));
            self.report(at, Report::Snapshot(report));
            if is_received {
                self.inject_fault_after_snapshot(at)?;
            }
        }
        self.start_worker_steps(at);
        Ok(())
    }

    /// Passes a snapshot that was taken or received to the oracle.
    fn note_snapshot(&mut self, at: usize, report: &SnapshotReport) -> Checked {
        let id = NodeId(self.machines[at].id());
        match report {
            _ if self.is_foreign(at) => Ok(()),
            SnapshotReport::Taken(snapshot, _) => {
                self.sometimes.snapshots_taken += 1;
                self.trace_line(|| format!("node {at} has taken a snapshot up to {:?}", snapshot.last));
                self.oracle.snapshot_stored(at, id, *snapshot)
            }
            SnapshotReport::Received(snapshot, state) => {
                self.note_received_state(at, snapshot.last.index, &state.store);
                self.sometimes.snapshots_received += 1;
                self.count_received_snapshot(at, snapshot.last.index)?;
                self.trace_line(|| format!("node {at} has received a snapshot up to {:?}", snapshot.last));
                self.oracle.snapshot_stored(at, id, *snapshot)
            }
            SnapshotReport::Stored(..) => {
                self.sometimes.snapshot_chunks_stored += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
