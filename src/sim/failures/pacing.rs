//! Runs whose faults come in bursts, between which the cluster makes progress.
//!
//! Without that, a cluster has no leader for most of the time, and the faults that need one have no effect.

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};

use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, this decides whether it is such a run.
const SEED: u64 = 0x9ACE;

/// The number of committed entries that count as progress. An election alone commits fewer.
const PROGRESS_ENTRIES: u64 = 3;

/// The longest pause between two bursts. Some clusters only continue after another fault.
const PAUSE_MAX: Span = ELECTION_TIMEOUT.times(8);

impl Settings {
    /// Chooses the length of the bursts, and weakens the faults that never pause.
    pub(crate) fn choose_pacing(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ SEED);
        let is_open = options.bug.is_none() && options.faults.is_none();
        if !is_open || self.is_fast || self.hides_failures || !prng.chance(650) {
            return;
        }
        self.burst = Some(prng.pick(&[1, 2, 4]));
        self.fault_gap = self.fault_gap.min(ELECTION_TIMEOUT);
        (self.network.lost, self.network.delayed) = (self.network.lost.min(10), self.network.delayed.min(2));
        self.clients.gap = self.clients.gap.max(Span(20_000).times(self.clients.count));
    }
}

/// The progress of the cluster, as far as it matters for the next fault.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    committed: u64,
    faults_left: u64,
    last_fault_at: Instant,
}

impl Pacing {
    /// Whether a fault may be injected now. `burst` faults may follow each other without progress.
    pub(crate) fn admits_fault(&mut self, burst: u64, now: Instant, committed: u64) -> bool {
        if committed >= self.committed + PROGRESS_ENTRIES || now > self.last_fault_at + PAUSE_MAX {
            (self.committed, self.faults_left) = (committed, burst);
        }
        let Some(left) = self.faults_left.checked_sub(1) else { return false };
        (self.faults_left, self.last_fault_at) = (left, now);
        true
    }

    /// Whether the network is to be repaired, because the cluster had time for an election, and in vain.
    pub(crate) fn is_stuck(&self, now: Instant) -> bool {
        self.faults_left == 0 && now > self.last_fault_at + ELECTION_TIMEOUT.times(2)
    }
}
