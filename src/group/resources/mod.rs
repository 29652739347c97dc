//! Measures the memory and the disk of this node, and exchanges the results with the other nodes. The replica
//! computes the limits from them.
//!
//! Every node executes every write, so the leader must refuse what the smallest node cannot hold. The
//! accounts of the pool are not enough for that, because they miss the allocator's gaps and other programs.
//!
//! For example, many keys are deleted, but the process does not shrink. `gauge` finds the excess, and starts
//! a defragmentation. What remains lowers the capacity that `checks` reports. If a write is then refused,
//! `refusals` names the node and the setting in its error.
//!
//! Invariant: a measurement can delay a log entry, but never changes its result.

mod checks;
pub(crate) mod gauge;
mod log_reads;
mod refusals;
mod replication_peak;

pub use gauge::{MeasureMemory, Measurement, Task};
use quorate_base::pool::{Account, Pool, to_usize};
use quorate_base::time::Instant;
use quorate_raft::{Index, SnapshotId};
use quorate_replica::{MemoryReport, Pressure};

use self::gauge::Gauge;
use self::log_reads::LogReads;
use self::replication_peak::ReplicationPeak;

/// Small values need up to this many times as much memory as space in a snapshot.
const LOADED_FACTOR: usize = 4;

/// A warning is logged when the data exceeds this share of a capacity.
const WARNING_PERCENT: u64 = 80;

/// It is logged again only after the data was below this share.
const RECOVERED_PERCENT: u64 = 70;

/// What a node measures. `None` stands for unknown.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Measured {
    pub(crate) memory: Option<MemoryReport>,
    /// How many bytes of keys its disk can hold.
    pub(crate) disk: Option<u64>,
}

/// Decides when to warn that the data is close to a capacity.
#[derive(Debug, Default)]
struct Warning {
    is_given: bool,
}

impl Warning {
    /// Whether to warn now. A capacity of 0 is unknown.
    fn update(&mut self, data: u64, capacity: u64) -> bool {
        let percent = if self.is_given { RECOVERED_PERCENT } else { WARNING_PERCENT };
        let is_close = capacity > 0 && data > capacity / 100 * percent;
        !std::mem::replace(&mut self.is_given, is_close) && is_close
    }
}

/// The memory and the disk of this node.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    pool: Pool,
    gauge: Gauge,
    pub(crate) log_reads: LogReads,
    replication_peak: ReplicationPeak,
    source: Option<MeasureMemory>,
    pressure: Pressure,
    /// The last entry of a snapshot that arrives. Its keys need memory before an account holds them.
    arriving: Option<Index>,
    own: Measured,
    /// See [`quorate_replica::NodeReport::planned`].
    planned: Option<usize>,
    /// Whether the replica or another node lacks a report.
    has_news: bool,
    disk_measured_at: Option<Instant>,
    /// The limit for recycled segments that the log worker has, in bytes.
    recycled_bytes_max: u64,
    memory_warning: Warning,
    disk_warning: Warning,
    /// The `maxmemory` that was reported as too high for this node.
    excessive_limit: Option<u64>,
}

impl Resources {
    pub(crate) fn own(&self) -> Measured {
        self.own
    }

    /// Called when the members have changed.
    pub(crate) fn members_changed(&mut self) {
        self.has_news = true;
    }

    /// How many bytes of keys this node holds without `maxmemory`; 0 if that is unknown.
    pub(crate) fn planned(&self) -> u64 {
        self.planned.unwrap_or(0) as u64
    }

    /// Called for each chunk of the leader's snapshot. Returns whether it can be loaded while the present
    /// keys are still in memory.
    pub(crate) fn expect_snapshot(&mut self, id: SnapshotId) -> bool {
        self.arriving = Some(id.last.index);
        // No snapshot has more keys than the capacity, and there is room for a few more.
        let keys = self.pool.held(Account::Keys);
        let loaded = to_usize(id.bytes) * LOADED_FACTOR;
        let planned = self.pool.planned_keys();
        keys <= planned / 16 || keys + loaded <= planned && loaded <= self.pool.spare()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.gauge.deadline(&self.pool).into_iter().chain(self.log_reads.deadline()).min()
    }
}
