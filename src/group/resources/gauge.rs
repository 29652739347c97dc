//! The last defence: compares the measured memory with the accounts of the pool.
//!
//! What the accounts miss is at first *excess*, which a [`Task`] may free. If little is free meanwhile,
//! writes wait, and then the execution. What remains when the tasks have ended is *overhead*. It lowers the
//! capacity that this node reports, so the leader refuses growth or evicts keys.
//!
//! The execution also waits for the tasks if the next entry may use more than the [`Headroom`].

use quorate_base::pool::{Account, PROGRAM_BYTES, Pool, SINGLE_BYTES_MIN, Unaccounted};
use quorate_base::time::{Instant, Span};
use quorate_replica::{Headroom, Pressure};

/// After this time, nothing waits for the tasks any more.
const DEADLINE: Span = Span::milliseconds(10_000);

/// The shortest and the longest time between two measurements.
const INTERVAL_MIN: Span = Span::milliseconds(5);
const INTERVAL_MAX: Span = Span::milliseconds(1_000);

/// Memory that no account explains is assumed to grow no faster than this.
const BYTES_PER_MICROSECOND: u64 = 1_000;

/// A smaller change needs no measurement, in bytes.
const CHANGE_BYTES_MIN: usize = 512 << 10;

/// What the operating system says about the memory of a node, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Measurement {
    /// What the node may use.
    pub total: usize,
    /// What it uses, also in the kernel, without the cache of files.
    pub used: usize,
    /// What its machine and its control groups can still provide.
    pub available: usize,
}

/// Measures the memory of this node. With `true`, the allocator first returns its unused memory.
pub type MeasureMemory = fn(bool) -> Measurement;

/// Work that frees memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Task {
    /// A snapshot writes old values.
    Snapshot,
    /// Deleted keys are freed in steps.
    Deletion,
    /// Another thread executes a large command.
    LargeCommand,
    /// Values are moved together.
    Defragmentation,
}

impl Task {
    /// Its name in `INFO`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Task::Snapshot => "snapshot",
            Task::Deletion => "deletion",
            Task::LargeCommand => "large_command",
            Task::Defragmentation => "defragmentation",
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    /// What the accounts held.
    accounted: usize,
    used: usize,
    free: usize,
}

#[derive(Clone, Copy, Debug)]
struct Freeing {
    task: Task,
    /// When requests began to wait for the tasks.
    waits_since: Option<Instant>,
    is_defragmented: bool,
}

/// Decides when the memory is measured, and what follows from it. All sizes are in bytes.
#[derive(Debug, Default)]
pub(crate) struct Gauge {
    last: Option<Reading>,
    /// The lowest excess since the allocator last returned its memory.
    trimmed_excess: usize,
    /// The lowest use since the overhead was last raised.
    settled_use: usize,
    /// The lowest excess since then, which the tasks could not free.
    kept_excess: usize,
    freeing: Option<Freeing>,
    /// What the entry that waits may use.
    awaited: Option<usize>,
}

impl Gauge {
    /// Sets what an entry may use that has exceeded the headroom. A change makes a measurement due.
    pub(crate) fn set_awaited(&mut self, bytes: Option<usize>) {
        if std::mem::replace(&mut self.awaited, bytes) != bytes && bytes.is_some() {
            self.discard_measurement();
        }
    }

    /// Makes a measurement due.
    pub(crate) fn discard_measurement(&mut self) {
        self.last = None;
    }

    /// What entries can use until the next measurement.
    pub(crate) fn headroom(&self, pool: &Pool) -> Headroom {
        self.last.map_or_else(Headroom::default, |last| Headroom::new(pool, last.free))
    }

    /// Measures if that is due, and updates the pool. It is due when the free memory could have filled up,
    /// when the accounts have changed by an eighth of it, and after a defragmentation. `source` is a
    /// [`MeasureMemory`].
    pub(crate) fn measure(&mut self, now: Instant, pool: &mut Pool, source: impl Fn(bool) -> Measurement) {
        let change = |pool: &Pool| (pool.free() / 8).max(CHANGE_BYTES_MIN);
        let has_ended = self.freeing.is_some_and(|freeing| freeing.is_defragmented);
        let is_due = |last: Reading| {
            now - last.at >= interval(pool) || last.accounted.abs_diff(pool.accounted()) > change(pool)
        };
        if !has_ended && !self.last.is_none_or(is_due) {
            return;
        }

        // New excess may only be memory that the allocator keeps. Returning that takes time, so it is done
        // only after the excess has grown.
        let mut excess = self.record(now, pool, source(has_ended));
        if excess > self.trimmed_excess + change(pool) {
            excess = self.record(now, pool, source(true));
            self.trimmed_excess = excess;
        }
        self.trimmed_excess = self.trimmed_excess.min(excess);
    }

    /// Returns the excess.
    fn record(&mut self, at: Instant, pool: &mut Pool, measurement: Measurement) -> usize {
        let Measurement { total, used, available } = measurement;
        let before = pool.unaccounted().overhead;
        // The other accounts can hold bytes that are only reserved, or shared with the keys.
        let overhead = before.min(used.saturating_sub(pool.lasting() - before)).max(PROGRAM_BYTES);
        let excess = used.saturating_sub(pool.explained() + overhead);
        let foreign = total.saturating_sub(used).saturating_sub(available);
        pool.set_measured(total, Unaccounted { overhead, excess, foreign });
        self.last = Some(Reading { at, accounted: pool.accounted(), used, free: pool.free() });
        self.settled_use = self.settled_use.min(used);
        self.kept_excess = self.kept_excess.min(excess);
        excess
    }

    /// Decides after a measurement whether memory has to be freed, and by which task. Two kinds can be freed:
    /// old values, which are kept until a running snapshot has written them, and the excess, which is
    /// measured but explained by no account of `pool`. Returns the pressure: whether new writes, or even the
    /// execution of entries, have to wait for the task. `running` returns the task that is in progress, other
    /// than a defragmentation.
    pub(crate) fn judge(
        &mut self,
        now: Instant,
        pool: &mut Pool,
        running: impl FnOnce() -> Option<Task>,
    ) -> Pressure {
        // Whether an entry waits because it may use more memory (`awaited`) than is left for it.
        let lacks_room = self.awaited.is_some_and(|bytes| !self.headroom(pool).covers(bytes));

        let Some(task) = self.choose_task(pool, lacks_room, running) else {
            self.freeing = None;
            return Pressure::None;
        };

        // The next entry may store a value of `SINGLE_BYTES_MIN`, however little is free, so that much does
        // not count as free. `working_bytes` is the memory that should remain for requests.
        let free = pool.free().saturating_sub(SINGLE_BYTES_MIN);
        let pressure = if free == 0 || lacks_room {
            Pressure::PausesExecution
        } else if free < pool.working_bytes() / 2 {
            Pressure::DelaysWrites
        } else {
            Pressure::None
        };

        // Nothing waits forever. After a defragmentation or the deadline, `settle` accepts the remaining
        // excess as overhead, which lowers the capacity that this node reports.
        let earlier = self.freeing.and_then(|freeing| freeing.waits_since);
        let waits_since = (pressure > Pressure::None).then(|| earlier.unwrap_or(now));
        let has_ended = self.freeing.is_some_and(|freeing| freeing.is_defragmented)
            || waits_since.is_some_and(|since| now - since >= DEADLINE);
        self.freeing = Some(Freeing { task, waits_since, is_defragmented: false });
        if has_ended {
            self.settle(pool);
            return Pressure::None;
        }
        pressure
    }

    /// The task that would free enough memory to be worth it, if any. `lacks_room`: whether an entry waits
    /// for memory.
    fn choose_task(
        &self,
        pool: &Pool,
        lacks_room: bool,
        running: impl FnOnce() -> Option<Task>,
    ) -> Option<Task> {
        // A task starts when it could free half as much as is free, or an eighth if an entry waits. The
        // memory that is granted to an entry leaves an eighth of the free memory unused, so a smaller amount
        // cannot be why the entry waits.
        let tolerated = pool.free() / if lacks_room { 8 } else { 2 };

        let old_values = pool.held(Account::OldValues);
        if old_values > pool.limit(Account::OldValues) || lacks_room && old_values > tolerated {
            Some(Task::Snapshot)
        } else if self.is_excess_above(pool, tolerated) {
            Some(running().unwrap_or(Task::Defragmentation))
        } else {
            None
        }
    }

    /// Accepts that the excess cannot be freed.
    fn settle(&mut self, pool: &mut Pool) {
        let Unaccounted { overhead, excess, foreign } = pool.unaccounted();
        let used = self.last.map_or(0, |last| last.used);
        // Evicted keys may only leave gaps. If those lowered the capacity again, all keys would be evicted.
        let added = excess.min(used.saturating_sub(std::mem::replace(&mut self.settled_use, used)));
        self.kept_excess = excess - added;
        pool.set_measured(
            pool.total(),
            Unaccounted { overhead: overhead + added, excess: excess - added, foreign },
        );
        self.freeing.take_if(|freeing| freeing.task != Task::Snapshot);
    }

    /// Whether the excess is above this size, and is worth copying all values.
    fn is_excess_above(&self, pool: &Pool, tolerated: usize) -> bool {
        let worthwhile = (pool.reserve() / 4).max(pool.held(Account::Keys) / 64);
        pool.unaccounted().excess > tolerated.max(self.kept_excess + worthwhile)
    }

    /// The task that must free memory.
    pub(crate) fn task(&self) -> Option<Task> {
        self.freeing.filter(|freeing| !freeing.is_defragmented).map(|freeing| freeing.task)
    }

    /// Lets nothing wait any more.
    pub(crate) fn cancel_tasks(&mut self) {
        self.freeing = None;
    }

    /// Records that a defragmentation has ended, or that there will be none.
    pub(crate) fn end_defragmentation(&mut self) {
        if let Some(freeing) = &mut self.freeing {
            freeing.is_defragmented = freeing.task == Task::Defragmentation;
        }
    }

    /// When an idle node must measure, so that a shortage that has passed refuses no request.
    pub(crate) fn deadline(&self, pool: &Pool) -> Option<Instant> {
        let Unaccounted { overhead, excess, foreign } = pool.unaccounted();
        let at = self.last?.at;
        match self.freeing {
            Some(_) => Some(at + interval(pool)),
            None => (overhead + excess + foreign > pool.free() / 2).then(|| at + INTERVAL_MAX),
        }
    }
}

/// The time in which the free memory could fill up.
fn interval(pool: &Pool) -> Span {
    Span(pool.free() as u64 / BYTES_PER_MICROSECOND).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

#[cfg(test)]
mod tests {
    use quorate_replica::MemoryReport;

    use super::*;

    const MIB: usize = 1 << 20;

    /// A node with 256 MiB. Sizes are in MiB.
    #[derive(Default)]
    struct Node {
        gauge: Gauge,
        pool: Pool,
        now: Instant,
        running: Option<Task>,
        /// What the allocator returns on request.
        unused: usize,
    }

    impl Node {
        /// A turn after one second.
        fn turn(&mut self, keys: usize, used: usize) -> (Pressure, Option<Task>) {
            self.now = self.now + INTERVAL_MAX;
            self.pool.hold(Account::Keys, keys * MIB);
            let used = |trims| (used - if trims { self.unused } else { 0 }) * MIB;
            let source = |trims| Measurement { total: 256 * MIB, used: used(trims), available: 1 << 30 };
            self.gauge.measure(self.now, &mut self.pool, source);
            (self.gauge.judge(self.now, &mut self.pool, || self.running), self.gauge.task())
        }

        fn capacity(&self) -> usize {
            MemoryReport::of(&self.pool).capacity() / MIB
        }
    }

    const CALM: (Pressure, Option<Task>) = (Pressure::None, None);

    #[test]
    fn gaps_delay_writes_and_then_the_execution_but_lower_no_capacity() {
        let mut node = Node::default();
        let task = Some(Task::Defragmentation);
        assert_eq!(node.turn(170, 190), CALM);
        assert_eq!(node.turn(170, 210), (Pressure::None, task));
        assert_eq!(node.turn(170, 240), (Pressure::DelaysWrites, task));
        assert_eq!(node.turn(170, 244), (Pressure::PausesExecution, task));
        node.gauge.end_defragmentation();
        assert_eq!((node.turn(170, 180), node.capacity()), (CALM, 225));
    }

    #[test]
    fn an_entry_waits_for_gaps_and_old_values_that_have_taken_its_room() {
        for (old_values, task) in [(0, Task::Defragmentation), (50, Task::Snapshot)] {
            let mut node = Node::default();
            node.pool.hold(Account::OldValues, old_values * MIB);
            node.gauge.set_awaited(Some(130 * MIB));
            assert_eq!(node.turn(50, 104), CALM);
            node.gauge.set_awaited(Some(165 * MIB));
            assert_eq!(node.turn(50, 104), (Pressure::PausesExecution, Some(task)));
            node.pool.hold(Account::OldValues, 0);
            assert_eq!((node.turn(50, 80), node.capacity()), (CALM, 225));
        }
    }

    #[test]
    fn an_entry_does_not_wait_for_memory_that_no_task_frees() {
        let mut node = Node::default();
        node.gauge.set_awaited(Some(165 * MIB));
        node.pool.hold(Account::RedisBuffers, 40 * MIB);
        assert_eq!(node.turn(50, 104), CALM);
        assert_eq!(node.turn(50, 124).0, Pressure::PausesExecution);
        node.gauge.end_defragmentation();
        assert_eq!([node.turn(50, 124), node.turn(50, 124)], [CALM; 2]);
    }

    #[test]
    fn what_the_allocator_can_return_needs_no_task() {
        assert_eq!(Node { unused: 70, ..Node::default() }.turn(170, 250), CALM);
    }

    #[test]
    fn what_no_task_frees_lowers_the_capacity_once_and_until_it_is_gone() {
        let mut node = Node::default();
        // Evictions free no page.
        for keys in [170, 159, 140] {
            assert_eq!(node.turn(keys, 240).1, Some(Task::Defragmentation));
            node.gauge.end_defragmentation();
            assert_eq!([node.turn(keys, 240), node.turn(keys, 240)], [CALM; 2]);
            assert_eq!(node.capacity(), 159);
        }
        assert!(node.gauge.deadline(&node.pool).is_some());
        assert_eq!((node.turn(140, 150), node.capacity()), (CALM, 219));
    }

    #[test]
    fn a_task_that_hangs_pauses_the_execution_only_until_the_deadline() {
        for (task, old_values) in [(Task::Snapshot, 75), (Task::Deletion, 0), (Task::LargeCommand, 0)] {
            let mut node = Node { running: Some(task), ..Node::default() };
            node.pool.hold(Account::OldValues, old_values * MIB);
            let pauses = (0..60).filter(|_| node.turn(170, 250) == (Pressure::PausesExecution, Some(task)));
            assert_eq!(pauses.count(), 10, "{task:?}");
        }
    }

    #[test]
    fn nothing_waits_for_memory_that_no_task_frees() {
        let mut node = Node { running: Some(Task::Snapshot), ..Node::default() };
        node.pool.hold(Account::RedisBuffers, 76 * MIB);
        assert_eq!(node.turn(170, 250), CALM);
    }
}
