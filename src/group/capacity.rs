//! How much data the memory of the voters can hold. Without `maxmemory`, the leader refuses writes above it.
//!
//! Only voters that report count: one that is down or cut off must not stop the writes of the others. But a
//! voter is also silent while it is busy or restarts, and executes all entries afterwards. So it limits the
//! room of each entry for a while longer.

use quorate_base::budget::Budget;
use quorate_base::lower_limits;
use quorate_base::pool::{Account, Pool, Unaccounted};
use quorate_base::time::{Instant, Span};
use quorate_commands::ProcessInfo;
use quorate_raft::NodeId;
use quorate_store::{ClusterVersion, Rule};

use crate::{Group, Notice};

/// The data stops growing while the process can get less memory than this, or than a tenth of what it may
/// use. This leaves room for the writes that are accepted until the leader knows.
const HEADROOM_BYTES: u64 = 48 << 20;

/// About this much of the code is in use, and must stay in memory.
const CODE_BYTES: u64 = 5 << 20;

/// Small values need up to this many times as much memory as space in a snapshot.
const LOADED_FACTOR: u64 = 4;

/// A warning is logged above the first share of the capacity, and again after the data was below the second.
const WARNING_PERCENT: (u64, u64) = (80, 70);

/// How often the memory of the process is measured, if there is much data, and if there is little.
const INTERVALS: (Span, Span) = (Span::milliseconds(50), Span::milliseconds(10_000));

/// How long the smallest voter limits the rooms of log entries after it has stopped reporting.
const SILENCE_MAX: Span = Span::milliseconds(120_000);

/// Decides when to warn that the data is close to a capacity.
#[derive(Debug, Default)]
pub(crate) struct Warning {
    is_given: bool,
}

impl Warning {
    /// Whether to warn now. A capacity of 0 is unknown.
    pub(crate) fn is_due(&mut self, data: u64, capacity: u64) -> bool {
        let percent = if self.is_given { WARNING_PERCENT.1 } else { WARNING_PERCENT.0 };
        let is_close = capacity > 0 && data > capacity / 100 * percent;
        !std::mem::replace(&mut self.is_given, is_close) && is_close
    }
}

/// What this node can hold, in bytes of keys and values.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    /// What this process may use.
    budget: Budget,
    pool: Pool,
    /// What follows from the size of this node's memory; 0 if that is unknown.
    planned: u64,
    /// The size of the data when the process came close to its limit.
    under_pressure: Option<u64>,
    /// When the memory was measured, and in which cluster version.
    measured: Option<(Instant, ClusterVersion)>,
    warning: Warning,
    /// The last `maxmemory` that was reported as too high for this node; 0 if there is none.
    excessive_limit: u64,
    /// The capacity and the id of the smallest voter, and when they were last known.
    smallest: Option<((u64, NodeId), Instant)>,
}

impl Capacity {
    /// What this node can hold; 0 if that is unknown.
    pub(crate) fn own(&self) -> u64 {
        self.under_pressure.map_or(self.planned, |data| data.clamp(1, self.planned.max(1)))
    }

    fn measure(&mut self, process: &ProcessInfo, data: u64, version: ClusterVersion) {
        let ProcessInfo { memory_max, memory_available, resident, resident_files, .. } = *process;
        self.budget = Budget::new(memory_max);
        let total = usize::try_from(memory_max).ok().filter(|bytes| *bytes > 0);
        self.pool.set_measured(total.unwrap_or(usize::MAX), Unaccounted::default());
        self.planned = if version.has(Rule::LargerReserve) {
            self.budget.keys_max()
        } else {
            self.budget.earlier_keys_max()
        };
        // Other processes may use the memory of the machine. That only matters if the data has a part in it.
        let needed = resident.saturating_sub(resident_files.saturating_sub(CODE_BYTES));
        let free = memory_max.saturating_sub(needed).min(memory_available);
        let headroom = HEADROOM_BYTES.clamp(memory_max / 10, memory_max / 5);
        if free > headroom + headroom / 4 || data < self.planned / 8 {
            self.under_pressure = None;
        } else if free < headroom {
            self.under_pressure.get_or_insert(data);
        }
    }

    /// Warns once of a `maxmemory` that is more than this node can hold.
    fn check_limit(&mut self, limit: u64) -> Option<Notice> {
        let excessive = if self.planned > 0 && limit > self.planned { limit } else { 0 };
        let is_new = std::mem::replace(&mut self.excessive_limit, excessive) != excessive && excessive > 0;
        is_new.then_some(Notice::LimitAboveBudget { limit, capacity: self.planned })
    }

    /// The capacity for the rooms of log entries; 0 if it is unknown. `present` is that of the smallest voter
    /// that reports.
    fn for_rooms(
        &mut self,
        now: Instant,
        present: Option<(u64, NodeId)>,
        is_silent: impl Fn(NodeId) -> bool,
    ) -> u64 {
        let silent = self.smallest.filter(|(known, at)| {
            present.is_none_or(|present| *known < present) && now - *at < SILENCE_MAX && is_silent(known.1)
        });
        self.smallest = silent.or(present.map(|present| (present, now)));
        self.smallest.map_or(0, |((bytes, _), _)| bytes)
    }

    /// Whether a snapshot of this size can be loaded while the present data is still in memory.
    pub(crate) fn has_room_for_snapshot(&self, data: usize, snapshot: u64) -> bool {
        // No snapshot has more data than the capacity, and the reserve has room for a little more.
        let (data, capacity) = (data as u64, self.own());
        capacity == 0 || data <= capacity / 16 || data + snapshot.saturating_mul(LOADED_FACTOR) <= capacity
    }
}

impl Group {
    /// The memory of this node.
    pub fn pool(&self) -> &Pool {
        &self.capacity.pool
    }

    /// The memory that this process may use, with the present size of the data. Other nodes may have another
    /// budget, so the result of a log entry must not depend on it.
    pub fn budget(&self) -> Budget {
        self.capacity.budget.with_keys(self.replica.store().databases().memory() as u64)
    }

    /// Measures the memory of this process and its disk if that is due, and updates the limit for the data.
    pub fn check_capacity(&mut self, now: Instant, read: fn() -> ProcessInfo, notices: &mut Vec<Notice>) {
        let (data, id) = (self.replica.store().databases().memory() as u64, self.id());
        let (capacity, version) = (&mut self.capacity, self.replica.version());
        capacity.pool.hold(Account::Keys, self.replica.store().databases().memory());
        capacity.pool.hold(Account::Sessions, self.replica.store().sessions_bytes());
        capacity.pool.hold(Account::Replication, self.replica.replication_bytes());
        let interval = if data >= capacity.planned / 8 { INTERVALS.0 } else { INTERVALS.1 };
        if capacity.measured.is_none_or(|(at, then)| now - at >= interval || then != version) {
            capacity.measured = Some((now, version));
            let before = capacity.own();
            let process = read();
            capacity.measure(&process, data, version);
            self.integrity.must_report |= capacity.own() != before;
        }
        notices.extend(capacity.check_limit(self.replica.memory_limit().bytes));
        let membership = self.replica.membership();
        let all = self.integrity.capacities().chain([(capacity.own(), id)]);
        let smallest = all.filter(|(bytes, node)| *bytes > 0 && membership.will_vote(*node)).min();
        let (bytes, node) = smallest.unwrap_or((0, id));
        let is_silent = |voter| {
            voter != id
                && membership.will_vote(voter)
                && self.integrity.capacities().all(|(_, it)| it != voter)
        };
        let for_rooms = capacity.for_rooms(now, smallest, is_silent);
        self.replica.set_memory_capacity(lower_limits::for_capacity(bytes));
        self.replica.update_room(for_rooms);
        if capacity.warning.is_due(data, bytes) {
            notices.push(Notice::MemoryLow { data, capacity: bytes, node });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_above_the_capacity_is_reported_once() {
        let mut capacity = Capacity { planned: 100, ..Capacity::default() };
        let warnings = [0, 100, 101, 101, 200, 50, 200].map(|limit| capacity.check_limit(limit).is_some());
        assert_eq!(warnings, [false, false, true, false, true, false, true]);
        assert!(Capacity::default().check_limit(100).is_none());
    }

    #[test]
    fn a_silent_voter_limits_the_rooms_for_a_while() {
        let (small, large) = (Some((100, NodeId(1))), Some((900, NodeId(2))));
        let (mut capacity, start) = (Capacity::default(), Instant(0));
        assert_eq!(capacity.for_rooms(start, small, |_| false), 100);
        assert_eq!(capacity.for_rooms(start + Span::milliseconds(60_000), large, |_| true), 100);
        assert_eq!(capacity.for_rooms(start + SILENCE_MAX, large, |_| true), 900);
        assert_eq!(capacity.for_rooms(start + SILENCE_MAX, small, |_| false), 100);
        assert_eq!(
            capacity.for_rooms(start + SILENCE_MAX, large, |_| false),
            900,
            "it has grown, or has left"
        );
    }

    #[test]
    fn the_capacity_follows_the_limit_and_the_real_use_of_the_memory() {
        let mut capacity = Capacity::default();
        let mut measure = |memory_max: u64, resident: u64, data: u64| {
            let (memory_max, resident) = (memory_max << 20, resident << 20);
            let process =
                ProcessInfo { memory_max, resident, memory_available: 1 << 40, ..Default::default() };
            capacity.measure(&process, data << 20, Rule::LargerReserve.since());
            capacity.own().div_ceil(1 << 20)
        };
        assert_eq!([measure(0, 10, 1), measure(64, 10, 1), measure(256, 10, 1)], [0, 24, 144]);
        assert_eq!(measure(256, 240, 100), 100, "the process needs more than was planned");
        assert_eq!(measure(256, 240, 60), 100, "deleted keys make room, even if the process does not shrink");
        assert_eq!(measure(256, 150, 60), 144);
    }
}
