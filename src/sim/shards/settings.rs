//! The parameters of a run with shards, chosen by its seed.

use std::ops::Range;

use quorate_base::lower_limits::Sizes;
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_raft::Replication;
use quorate_store::{ClusterVersion, EvictionPolicy, MemoryLimit, SupportedVersions};

use crate::bugs::bug::Bug;
use crate::failures::fault::Fault;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Origin, Settings};

/// The first cluster version with shards, and the first with safe recoveries.
const FIRST_VERSION: ClusterVersion = ClusterVersion::V6;
const FIRST_VERSION_WITH_RECOVERIES: ClusterVersion = ClusterVersion::V7;

/// Together with the seed of a run, this decides about its length, recoveries, sizes and lasting faults.
const SEED: u64 = 0x5A4D;

/// The parameters that do not belong to a single shard. Rates are per 1,000.
#[derive(Clone, Debug)]
pub(super) struct SetSettings {
    /// The number of nodes of each shard.
    pub(super) nodes: Vec<u16>,
    pub(super) clients: u64,
    /// The number of hash tags. Each has one key of every kind.
    pub(super) tags: usize,
    /// The maximum pause of a client between its requests.
    pub(super) client_gap: Span,
    /// The maximum pause of the operator between its commands.
    pub(super) operator_gap: Span,
    pub(super) client_timeout: Span,
    /// The maximum number of requests in a pipeline.
    pub(super) pipeline: u64,
    pub(super) has_scripts: bool,
    pub(super) has_large_collections: bool,
    pub(super) has_large_values: bool,
    /// Whether the lasting faults are milder than in a single cluster.
    favors_moves: bool,
    is_for_bug: bool,
    /// The lower limits, which are the same in all shards.
    pub(super) sizes: Sizes,
    /// How many more shards are to lose all their nodes.
    pub(super) recoveries: u64,
    /// Whether clients change a user.
    pub(super) changes_user: bool,
    /// The rate of `SHARD.CANCEL` among the commands of the operator.
    pub(super) cancels: u64,
    /// The rate of `FLUSHALL` among them.
    pub(super) flushes: u64,
    /// The number of shards that join before the first move. The others join at any time.
    pub(super) first_shards: usize,
    /// The shard that gives away its slots and leaves in the second half of the run.
    pub(super) leaver: Option<usize>,
    /// The shard whose memory has room for only a few keys.
    pub(super) small_shard: Option<usize>,
    /// The shards with these positions are caches: they evict keys.
    pub(super) caches: Range<usize>,
    /// The size of a part in bytes, and the number of keys that a step visits.
    pub(super) work_max: usize,
    /// The number of events after which the faults stop.
    pub(super) events: u64,
    /// The maximum time between two faults at random times.
    pub(super) fault_gap: Span,
    /// The rate of the steps of moves that are followed by a fault.
    pub(super) faults_after_steps: u64,
    /// Whether a shard that has rare faults gets one of them when a cleanup begins.
    pub(super) has_rare_faults_in_cleanup: bool,
    /// For how long the shards must send each other nothing at the end.
    pub(super) idle_phase: Span,
}

impl SetSettings {
    pub(super) fn random(prng: &mut Prng, options: &RunOptions) -> SetSettings {
        let for_bug = if options.bug == Some(Bug::LoseAnnouncements) { 3 } else { 2 };
        // Small sets are more frequent: they have more moves in the same time.
        let (fewest, most) = options.shards.unwrap_or((for_bug, for_bug));
        let mut any = || usize::from(fewest) + prng.place(usize::from(most - fewest) + 1);
        let shards = any().min(any());
        let mut size = || options.nodes.unwrap_or(prng.pick(&[1, 1, 1, 2, 2, 3, 3, 3, 3, 3, 3, 5]));
        let nodes = (0..shards).map(|_| size()).collect();
        let (mut other, is_for_bug) = (Prng::new(options.seed ^ SEED), options.bug.is_some());
        let further_events = if other.chance(20) && !is_for_bug { 40_000 } else { 0 };
        let loses_power = options.faults.as_ref().is_none_or(|faults| faults.contains(&Fault::CrashAll));
        let mut settings = SetSettings {
            is_for_bug,
            sizes: Sizes { large: (other.chance(200) && !is_for_bug).then_some(150), ..Sizes::default() },
            has_large_values: other.chance(20) && !is_for_bug,
            favors_moves: other.chance(750) || is_for_bug,
            recoveries: if other.chance(350) && loses_power { other.pick(&[1, 2, 4]) } else { 0 },
            has_rare_faults_in_cleanup: other.chance(300),
            nodes,
            clients: options.clients.unwrap_or(prng.pick(&[2, 3, 5])),
            tags: prng.pick(&[1, 2, 4]),
            client_gap: Span(prng.pick(&[20_000, 60_000, 200_000])),
            operator_gap: Span(prng.pick(&[30_000, 200_000])),
            client_timeout: ELECTION_TIMEOUT.times(prng.pick(&[1, 3, 8])),
            pipeline: prng.pick(&[1, 1, 3]),
            has_scripts: prng.chance(100),
            has_large_collections: prng.chance(300),
            cancels: prng.pick(&[0, 0, 150]),
            flushes: prng.pick(&[0, 0, 0, 100]),
            first_shards: 2 + prng.place(shards - 1),
            leaver: some_shard(prng, shards, 300),
            work_max: prng.pick(&[12, 150, 600, 600, 3_000, 3_000]),
            events: options.events.unwrap_or(2_000 + prng.below(4_000) + further_events),
            fault_gap: Span(prng.pick(&[500_000, 2_000_000, 5_000_000])),
            faults_after_steps: prng.pick(&[50, 150, 300]),
            idle_phase: ELECTION_TIMEOUT.times(if prng.chance(10) { 70 } else { 2 }),
            small_shard: some_shard(prng, shards, 100),
            changes_user: prng.chance(300),
            caches: 0..if prng.chance(100) { shards } else { 0 },
        };
        options.bug.into_iter().for_each(|bug| settings.tune_for_bug(bug));
        settings
    }

    pub(super) fn memory_limit(&self, shard: usize) -> MemoryLimit {
        if self.caches.contains(&shard) {
            return MemoryLimit { bytes: 2_500, policy: EvictionPolicy::AllKeysRandom };
        }
        let bytes = if self.small_shard == Some(shard) { 2_500 } else { 0 };
        MemoryLimit { bytes, policy: EvictionPolicy::NoEviction }
    }

    /// Like [`Settings::tune_for_bug`]: busy clients change a few keys, which move often.
    fn tune_for_bug(&mut self, bug: Bug) {
        (self.tags, self.client_gap, self.operator_gap) = (1, Span(20_000), Span(30_000));
        (self.cancels, self.flushes, self.leaver, self.small_shard) = (0, 0, None, None);
        (self.first_shards, self.work_max) = (self.nodes.len(), 600);
        self.changes_user = matches!(bug, Bug::ChangeUserLocally | Bug::ConfirmWithoutNewShard);
        self.recoveries = if (Bug::KeepGeneration..=Bug::ServeLostSlots).contains(&bug) { 2 } else { 0 };
        self.caches = if bug == Bug::MoveToCache { 1..2 } else { 0..0 };
        self.has_large_collections = matches!(bug, Bug::LosePiece | Bug::LoseEdits | Bug::MoveToCache);
        if matches!(
            bug,
            Bug::ReadBehindSeal | Bug::WriteBehindSeal | Bug::LoseDeletions | Bug::ExpireSealedKeys
        ) {
            // Some clients must be free while others wait for the end of the seal.
            (self.clients, self.client_gap, self.pipeline) = (20, Span(100_000), 1);
        }
        if matches!(bug, Bug::AskWithoutClosing | Bug::OmitMoveFromSnapshots) {
            (self.faults_after_steps, self.work_max, self.client_gap) = (500, 3_000, Span(200_000));
        }
    }
}

/// A random shard, in `rate` of 1,000 runs.
fn some_shard(prng: &mut Prng, shards: usize, rate: u64) -> Option<usize> {
    let shard = prng.place(shards);
    prng.chance(rate).then_some(shard)
}

impl Settings {
    /// Makes the world at this position a cluster of this shard. Its only own client is the one that caches.
    pub(super) fn adjust_for_shard(&mut self, at: usize, shard: usize, set: &SetSettings) {
        self.shard = Some(at);
        let clients = &mut self.clients;
        (clients.count, clients.has_users, clients.use_etcd) = (0, false, false);
        (clients.has_generated, clients.has_collections) = (false, false);
        clients.has_large_values = set.has_large_values;
        clients.has_cache &= !set.is_for_bug;
        (self.memory_limit, self.work_max) = (set.memory_limit(shard), Some(set.work_max));
        // The set decides when faults occur.
        (self.sizes, self.burst) = (set.sizes, None);
        self.disk_bytes = self.disk_bytes.filter(|_| !set.is_for_bug);
        let first = if set.recoveries > 0 { FIRST_VERSION_WITH_RECOVERIES } else { FIRST_VERSION };
        self.versions.latest = self.versions.latest.max(first);
        if at != shard {
            // The program that recovers has the latest release.
            (self.origin, self.versions) = (Origin::Recovery, SupportedVersions::default());
            self.injected_faults.retain(|fault| *fault != Fault::ChangeRelease);
        } else if shard > 0 {
            // Only an empty cluster can join.
            self.origin = Origin::Empty;
        }
        // As in a single cluster, these conditions are too harsh for the checks of a quiet failover.
        if at != shard || set.is_for_bug || set.has_large_values || self.memory_limit.bytes > 0 {
            (self.is_fast, self.hides_failures) = (false, false);
        }
        // As in the server: a leader must notice which followers have failed, to tell the other shards.
        if self.config.replication == Replication::Majority {
            self.config.replication = Replication::All { batch_interval: Span(4_000) };
        }
        if set.has_large_values {
            self.chunk_bytes = 1 << 18;
        }
        if set.favors_moves && !self.is_fast {
            self.favor_moves();
        }
    }

    /// A move needs two shards that work for dozens of round trips, so the lasting faults become milder.
    fn favor_moves(&mut self) {
        self.heal_weight = 1;
        let network = &mut self.network;
        (network.lost, network.delayed) = (network.lost / 5, network.delayed / 20);
        (network.delay, network.delay_min) = (network.delay.divided(4), network.delay_min.divided(4));
        (self.disk.sync, self.disk.stalls) = (self.disk.sync.divided(3), self.disk.stalls.min(5));
        // Fewer heartbeats and chunks leave more of the events for moves.
        self.config.heartbeat = ELECTION_TIMEOUT.divided(3);
        self.chunk_bytes = self.chunk_bytes.max(1_000);
        self.snapshot_bytes = self.snapshot_bytes.max(2_000);
    }
}
