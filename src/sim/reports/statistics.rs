//! What a run returns.

use quorate_base::time::Span;

use crate::oracle::Violation;
use crate::reports::shard_counters::ShardCounters;
use crate::reports::sometimes::Sometimes;
use crate::reports::trace::RunSize;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
    /// The size of the run when it ended.
    pub size: RunSize,
    /// The duration of the run, and counters such as the number of events.
    pub summary: RunStatistics,
    /// A hash of all events. Runs with equal options have equal hashes.
    pub trace: u64,
}

/// Statistics of one run, or the sum of several.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunStatistics {
    /// Number of runs.
    pub runs: u64,
    /// Number of simulated events.
    pub events: u64,
    /// Virtual time.
    pub time: Span,
    /// The longest time from the last fault to the last reply.
    pub recovery_max: Span,
    /// Number of committed entries.
    pub committed: u64,
    /// How often each rare situation occurred.
    pub sometimes: Sometimes,
    /// The same for the situations in runs with shards.
    pub shards: ShardCounters,
}

impl std::ops::AddAssign for RunStatistics {
    fn add_assign(&mut self, other: RunStatistics) {
        self.runs += other.runs;
        self.events += other.events;
        self.time = self.time + other.time;
        self.recovery_max = self.recovery_max.max(other.recovery_max);
        self.committed += other.committed;
        self.sometimes += other.sometimes;
        self.shards += other.shards;
    }
}

impl RunStatistics {
    /// The description and the count of every situation. Runs with shards have other clients, so for them,
    /// the counters of `sometimes` that are zero are left out.
    pub fn situations(&self) -> Vec<(String, u64)> {
        let of_shards = self.shards.all();
        let usual = self.sometimes.all().into_iter().filter(|(_, count)| of_shards.is_empty() || *count > 0);
        usual.map(|(text, count)| (text.to_owned(), count)).chain(of_shards.iter().cloned()).collect()
    }
}
