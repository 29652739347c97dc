//! What a node does in each turn: it measures, passes the reports on, and warns.

use quorate_base::budget::Budget;
use quorate_base::pool::{Account, Pool, UNLIMITED, to_usize};
use quorate_base::time::{Instant, Span};
use quorate_commands::{Condition, ProcessInfo};
use quorate_raft::NodeId;
use quorate_replica::{MemoryReport, NodeReport, Pressure, hold_store, report_with_margin, set_own_disk};
use quorate_store::Rule;

use super::{MeasureMemory, Measured, Measurement, Resources, Task};
use crate::peers::Peers;
use crate::peers::records::Report;
use crate::workers::LogRequest;
use crate::{Group, Notice};

/// How often the disk is measured while little is written, and reports are checked for their age.
const INTERVAL: Span = Span::milliseconds(1_000);

/// A smaller change of the memory is not reported, in bytes.
const REPORTED_CHANGE_BYTES_MIN: usize = 256 << 10;

impl Group {
    /// The memory of this node.
    pub fn pool(&self) -> &Pool {
        &self.resources.pool
    }

    /// The memory that this process may use, as cluster version 7 divides it.
    pub fn budget(&self) -> Budget {
        let total = Some(self.pool().total()).filter(|total| *total < UNLIMITED).unwrap_or(0);
        Budget::new(total as u64).with_keys(self.replica.store().databases().memory() as u64)
    }

    /// Lets [`Group::check_capacity`] measure with this function, which knows more than a [`ProcessInfo`].
    pub fn watch_memory(&mut self, measure: MeasureMemory) {
        self.resources.source = Some(measure);
    }

    /// The task that must free memory. The caller runs a defragmentation.
    pub fn memory_task(&self) -> Option<Task> {
        let awaited =
            if self.replica.store().is_taking_snapshot() { Task::Snapshot } else { Task::LargeCommand };
        self.replica.lacks_memory_for_copies().then_some(awaited).or(self.resources.gauge.task())
    }

    /// Reports that a defragmentation has ended, or that there will be none.
    pub fn end_defragmentation(&mut self) {
        self.resources.gauge.end_defragmentation();
    }

    /// Measures the memory of this process if that is due, and updates the limits. To be called in each turn.
    pub fn check_capacity(&mut self, now: Instant, read: fn() -> ProcessInfo, notices: &mut Vec<Notice>) {
        self.measure_memory(now, read);
        let planned = self.planned_keys();
        if std::mem::replace(&mut self.resources.planned, planned) != planned {
            self.integrity.must_report = true;
            self.resources.has_news = true;
        }
        if self.resources.has_news || self.integrity.has_news {
            self.pass_reports(now);
        }
        self.warn_of_limits(notices);
    }

    /// A node that loads another store must not lower the limits of the others.
    pub(crate) fn reports_measured_memory(&self) -> bool {
        self.resources.arriving.is_none() && self.replica.condition() == Condition::Serving
    }

    /// Measures the memory of this process if that is due. Tells the replica how much memory entries may use,
    /// and the pressure: whether writes or the execution have to wait until memory is freed. Also updates the
    /// report for the other nodes. `read` asks the operating system, unless `source` is set to replace it.
    fn measure_memory(&mut self, now: Instant, read: fn() -> ProcessInfo) {
        // `arriving` is the last entry of a snapshot from the leader. Once that is applied, the snapshot is
        // loaded.
        self.resources.arriving.take_if(|last| *last <= self.replica.status().applied);
        let is_steady = self.reports_measured_memory();

        // The pool has an account for each known use of memory. The accounts must be up to date, because the
        // gauge compares its measurement with them.
        let replica = &mut self.replica;
        let resources = &mut self.resources;
        let Resources { pool, gauge, source, replication_peak, .. } = resources;
        hold_store(pool, replica.store());

        // A measurement is due at once if an entry begins to wait for memory, or if the commands of this turn
        // may have used much. `trims` asks the allocator to return its unused memory first.
        gauge.set_awaited(replica.awaited_bytes());
        if replica.needs_measurement() {
            gauge.discard_measurement();
        }
        gauge.measure(now, pool, |trims| source.map_or_else(|| measurement_of(read()), |it| it(trims)));

        // `running` names the work in progress that will free memory.
        let running = || {
            (replica.free_garbage().then_some(Task::Deletion))
                .or(replica.large.has_job().then_some(Task::LargeCommand))
        };
        // A node that loads a snapshot or does not serve is not steady. It must not lower the limits of the
        // others, so it reports only its total.
        let (pressure, report) = if is_steady {
            (gauge.judge(now, pool, running), report_with_margin(pool, replication_peak.margin(pool)))
        } else {
            gauge.cancel_tasks();
            (Pressure::None, MemoryReport::nominal(pool.total()))
        };
        replica.set_headroom(gauge.headroom(pool), pressure);

        // What has waited for memory needs a turn when the pressure falls.
        if pressure < resources.pressure {
            self.has_new_requests = true;
        }
        resources.pressure = pressure;

        self.update_memory_report(report);
    }

    /// Makes `report` the one that the other nodes get, if it differs enough from the last one.
    fn update_memory_report(&mut self, report: MemoryReport) {
        let resources = &mut self.resources;
        let pool = &resources.pool;

        // Each report is a message to all nodes, so small changes are left out: up to a sixteenth of the free
        // memory. A node without a memory limit sends no first report.
        let tolerance = (pool.free() / 16).max(REPORTED_CHANGE_BYTES_MIN);
        let must_report = match resources.own.memory {
            Some(last) => last.differs(report, tolerance),
            None => pool.total() < UNLIMITED,
        };
        if must_report {
            resources.own.memory = Some(report);
            resources.has_news = true;
        }
    }

    fn planned_keys(&self) -> Option<usize> {
        let version = self.replica.version();
        let report = self.resources.own.memory?;
        if version.has(Rule::MemoryPool) {
            return Some(self.pool().planned_keys());
        }
        let budget = self.budget();
        let planned =
            if version.has(Rule::LargerReserve) { budget.keys_max() } else { budget.earlier_keys_max() };
        // A leader of an earlier release gets no other report.
        Some(to_usize(planned).min(report.capacity()))
    }

    /// Passes the reports of all members to the replica.
    fn pass_reports(&mut self, now: Instant) {
        let own = self.id();
        let resources = &self.resources;
        let report_of = |node| {
            if node == own {
                let Measured { memory, disk } = resources.own;
                return NodeReport { node, planned: resources.planned, memory, disk: disk.map(to_usize) };
            }
            self.records.update_resources(now, node)
        };
        let members = self.replica.membership().members().iter().map(|member| member.id);
        let reports: Vec<NodeReport> = members.map(report_of).collect();
        self.replica.set_reports(&reports);
    }

    fn warn_of_limits(&mut self, notices: &mut Vec<Notice>) {
        let resources = &mut self.resources;
        let replica = &self.replica;
        let data = resources.pool.held(Account::Keys) as u64;
        let planned = resources.planned();
        let excessive = Some(replica.memory_limit().bytes).filter(|limit| planned > 0 && *limit > planned);
        if std::mem::replace(&mut resources.excessive_limit, excessive) != excessive {
            notices.extend(excessive.map(|limit| Notice::LimitAboveBudget { limit, capacity: planned }));
        }
        let memory = replica.memory_capacity();
        let disk = replica.disk_capacity();
        if resources.memory_warning.update(data, memory) {
            notices.push(Notice::MemoryLow { data, capacity: memory, node: replica.bottleneck().smallest });
        }
        if resources.disk_warning.update(data, disk) {
            notices.push(Notice::DiskLow { data, capacity: disk });
        }
    }

    /// Measures the free disk space if that is due, and derives the capacity: how many bytes of keys and
    /// values the disk can hold. Updates the limits for writes, warns the operator if the data is close to
    /// them, and sends new reports of memory and disk to the other nodes.
    pub fn check_disk(&mut self, now: Instant, peers: &mut Peers, notices: &mut Vec<Notice>) {
        let disk = &mut self.snapshots.disk;
        let resources = &mut self.resources;
        // Other programs also change the free space, so it is measured once per second.
        let is_due = resources.disk_measured_at.is_none_or(|at| now - at >= INTERVAL);
        if is_due {
            disk.measure(self.replica.store().databases().memory() as u64);
            // The same interval drives the count of seconds since the last attempt to take a snapshot.
            disk.age_seconds += 1;
            resources.disk_measured_at = Some(now);
        }

        // The replica also needs the capacity that the disk would have without the files of other programs.
        set_own_disk(&mut self.replica, to_usize(disk.capacity_of(disk.whole_room)));

        // A capacity of 0 is unknown. The replica computes the limits from the reports of all nodes. Reports
        // expire with time, so they are passed on after each measurement, even without a change.
        let capacity = Some(disk.capacity()).filter(|bytes| *bytes > 0);
        let has_changed = resources.own.disk != capacity;
        resources.own.disk = capacity;
        if has_changed || is_due {
            resources.has_news = true;
            self.pass_reports(now);
            self.warn_of_limits(notices);
        }

        if std::mem::take(&mut self.resources.has_news) {
            self.announce(peers);
        }

        if std::mem::take(&mut self.snapshots.disk.is_newly_measured) {
            self.limit_recycled_segments();
        }
    }

    /// Tells the log worker how much space its recycled segments may use, if that has changed.
    fn limit_recycled_segments(&mut self) {
        let bytes = self.snapshots.recycled_bytes_max(self.replica.store().databases().memory() as u64);
        if std::mem::replace(&mut self.resources.recycled_bytes_max, bytes) != bytes {
            self.log_requests.push_back(LogRequest::LimitRecycled(bytes));
        }
    }

    /// Handles the report of another node about its memory or its disk.
    pub(crate) fn receive_resources(&mut self, from: NodeId, report: Report) {
        self.records.record(from, report);
        self.resources.has_news = true;
    }

    /// Adapts the log and the output for other nodes to the pool. To be called at the end of each turn.
    pub(crate) fn adapt_to_pool(&mut self, now: Instant, peers: &mut Peers) {
        let old_values = self.replica.store().old_values_bytes();
        let unsent = peers.unshared_entry_bytes();
        let results = self.replica.large.result_bytes();
        let log_and_messages = self.replication_bytes(peers) - old_values;
        self.pool().hold(Account::Replication, log_and_messages + unsent + results);

        let Resources { pool, pressure, log_reads, replication_peak, .. } = &mut self.resources;
        let is_alone = self.replica.membership().members().len() == 1;
        replication_peak.record(now, if is_alone { 0 } else { log_and_messages });

        if let Some(limit) = log_reads.update(now, pool, unsent, || self.replica.promised_bytes()) {
            self.log_requests.push_back(LogRequest::LimitRecords(limit));
            self.has_new_requests = true;
        }
        self.replica.adapt_to(pool, *pressure);
        peers.limit_output(self.replica.replication_limits().output_bytes);
    }
}

fn measurement_of(process: ProcessInfo) -> Measurement {
    let used = to_usize(process.resident.saturating_sub(process.resident_files));
    match process.memory_max {
        0 => Measurement { total: UNLIMITED, used, available: UNLIMITED },
        total => Measurement { total: to_usize(total), used, available: to_usize(process.memory_available) },
    }
}
