//! Deep runs, which commit thousands of entries, and small limits, which a few short keys reach.

use quorate_base::lower_limits::Sizes;
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_store::{EvictionPolicy, MemoryLimit};

use crate::environment::world::World;
use crate::oracle::Checked;
use crate::reports::feature::Feature;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, these decide whether it is deep, and which limits it has.
const DEPTH_SEED: u64 = 0xDEE9;
const LIMITS_SEED: u64 = 0x5A11;

/// The faults of a deep run stop after this many entries or events.
const ENTRIES_MAX: u64 = 2_200;
const EVENTS_MAX: u64 = 100_000;

/// They also stop after this time without a commit: the cluster may need an administrator.
const STANDSTILL_MAX: Span = ELECTION_TIMEOUT.times(30);

/// From this many entries on, a run has [`Feature::LongLog`].
const LONG_LOG_ENTRIES: u64 = 500;

impl Settings {
    /// In some runs, lets many clients write without pauses, and leaves the cluster time between faults.
    pub(crate) fn choose_depth(&mut self, options: &RunOptions) {
        let is_possible = options.bug.is_none() && !self.hides_failures;
        self.is_deep = is_possible && Prng::new(options.seed ^ DEPTH_SEED).chance(50);
        if !self.is_deep {
            return;
        }
        let Settings { clients, network, config, .. } = self;
        (clients.count, clients.reads, clients.gap) = (options.clients.unwrap_or(12), 100, Span(2_000));
        // Hundreds of mebibytes would take seconds. A lower limit reaches the same code.
        clients.has_large_values = false;
        (network.lost, network.delayed) = (network.lost.min(10), network.delayed.min(2));
        (network.delay, network.delay_min) =
            (network.delay.min(Span(1_000)), network.delay_min.min(Span(200)));
        config.append_bytes_max = config.append_bytes_max.max(1_000);
        config.inflight_bytes_max = config.inflight_bytes_max.max(2_000);
        (self.disk.sync, self.disk.stalls) = (self.disk.sync.min(Span(5_000)), self.disk.stalls.min(2));
        (self.chunk_bytes, self.read_back_bytes) =
            (self.chunk_bytes.max(4_000), self.read_back_bytes.max(1_000));
        self.burst = Some(1);
        self.heal_weight = self.heal_weight.max(self.injected_faults.len() / 3);
        self.fault_gap = self.fault_gap.max(ELECTION_TIMEOUT.times(4));
    }

    /// Whether the data can reach `maxmemory` or a capacity, so that writes wait for each other.
    pub(crate) fn limits_data(&self) -> bool {
        self.memory_limit.bytes > 0 || self.sizes.capacity.is_some() || self.disk_bytes.is_some()
    }

    /// In some runs, lowers the size of large values, and that of the memory and the disks.
    pub(crate) fn choose_small_limits(&mut self, options: &RunOptions) {
        if options.bug.is_some() {
            return;
        }
        let mut prng = Prng::new(options.seed ^ LIMITS_SEED);
        let large = prng.chance(300).then_some(prng.pick(&[60, 150, 400]));
        self.sizes.large = large;
        // A failover is only hidden if the log is copied in time, and no write waits for memory.
        if self.hides_failures {
            return;
        }
        if let Some(bytes) = large.filter(|_| !self.is_fast) {
            // As in the server, a large entry is alone in its message, and the next ones wait for the reply.
            (self.config.append_bytes_max, self.config.inflight_bytes_max) = (bytes / 4, bytes / 2);
        }
        if prng.chance(150) {
            let capacity = prng.pick(&[300, 1_000, 4_000]);
            self.sizes = Sizes { large, capacity: Some(capacity), room: Some(capacity / 2) };
            self.small_machine.get_or_insert(prng.place(self.nodes.into()));
        }
        self.disk_bytes = prng.chance(250).then_some(prng.pick(&[4 << 10, 16 << 10, 256 << 10]));
        if let Some(bytes) = self.disk_bytes {
            self.options.segment_bytes = self.options.segment_bytes.min(bytes / 4);
        }
        if prng.chance(300) {
            let policy = prng.pick(&EvictionPolicy::ALL[1..6]);
            self.memory_limit = MemoryLimit { bytes: prng.pick(&[150, 150, 400, 20_000]), policy };
        }
    }
}

impl World {
    /// The phase with faults of a deep run.
    pub(crate) fn run_deep(&mut self) -> Checked {
        let (mut committed, mut end) = (0, self.now + STANDSTILL_MAX);
        while committed < ENTRIES_MAX && self.events < EVENTS_MAX && self.step(end)? {
            if self.oracle.committed() > committed {
                (committed, end) = (self.oracle.committed(), self.now + STANDSTILL_MAX);
            }
        }
        Ok(())
    }

    /// The features of this file that the run has used.
    pub(crate) fn features_of_depth(&self) -> impl Iterator<Item = Feature> {
        let has_replies = self.sometimes.replies_received > 0;
        let features = [
            (Feature::LongLog, self.oracle.committed() >= LONG_LOG_ENTRIES),
            (Feature::LargeValues, has_replies && self.settings.sizes.large.is_some()),
            (Feature::SmallDisks, has_replies && self.settings.disk_bytes.is_some()),
        ];
        features.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature))
    }
}
