//! The parameters of a run, chosen by its seed: cluster, timeouts, network, disks, clients and faults.
//!
//! Every run has different parameters and only some kinds of faults ("swarm testing"). Some bugs only appear
//! if one kind of fault is frequent and another is rare, and would be hidden if all faults were active.

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::limits::{KEY_BYTES_MAX, MAILBOX_BATCHES_MAX};
use quorate_base::lower_limits::Sizes;
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_raft::{Config, NodeId, ReadMode, Replication, Transport};
use quorate_storage::wal::LogSizes;
use quorate_store::{ClusterVersion, EvictionPolicy, MemoryLimit, SupportedVersions, Value};

use super::options::RunOptions;
use crate::bugs::bug::Bug;
use crate::failures::fault::Fault;

/// The election timeout in every run. Other times are relative to it.
pub(crate) const ELECTION_TIMEOUT: Span = Span::milliseconds(300);

/// The id of the simulated cluster.
const CLUSTER: ClusterId = ClusterId(0x51ed);

/// The setting `cluster`.
pub(crate) const CLUSTER_NAME: &str = "simulated";

/// The cluster secret, by which nodes recognize each other.
pub(crate) const SECRET: &[u8] = b"secret";

/// The cluster versions that the older releases support: 0.2.0, 0.3.0, 0.4.0, 0.5.0, 0.6.0 and 0.7.0.
const OLDER_RELEASES: [SupportedVersions; 6] = [
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V4 },
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V5 },
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V6 },
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V7 },
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V8 },
    SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V9 },
];

/// How many of 1,000 messages, syncs or recoveries a fault affects if `--faults` selects it but the seed does
/// not. Only for faults that are active throughout the run.
const DEFAULT_RATE: u64 = 20;

/// Together with the seed of a run, this decides whether the cluster has users.
const USERS_SEED: u64 = 0xAC1;

/// Together with the seed of a run, this decides whether clients use collections.
const COLLECTIONS_SEED: u64 = 0xC01;

/// Together with the seed of a run, this decides whether clients call scripts.
const SCRIPTS_SEED: u64 = 0x5C7;

/// Together with the seed of a run, this decides whether clients send random scripts.
const RANDOM_SCRIPTS_SEED: u64 = 0x5C8;
const STREAMS_SEED: u64 = 0x57E;

/// Together with the seed of a run, this decides whether a client caches values.
const CACHE_SEED: u64 = 0xCAC;

/// Together with the seed of a run, this decides whether there is a memory limit.
const MEMORY_SEED: u64 = 0x3E3;

/// Together with the seed of a run, this decides whether there is a lower limit for replies.
const REPLIES_SEED: u64 = 0x4E9;

/// What commands leave free of the limit for replies in a transaction, in bytes: room for the name of a key,
/// and for the lists around the elements.
const REPLY_ROOM_BYTES: usize = KEY_BYTES_MAX + 8 * Value::OWN_BYTES;

/// Together with the seed of a run, this decides whether clients write large values.
const LARGE_VALUES_SEED: u64 = 0x1A6;

/// Together with the seed of a run, this decides whether there are clients of the etcd port.
const ETCD_SEED: u64 = 0xE7C;

/// Together with the seed of a run, this decides whether nodes change their release.
const RELEASES_SEED: u64 = 0x0E1;

/// Together with the seed of a run, this decides how long the cluster is idle at the end.
const IDLE_SEED: u64 = 0x1D7E;
const JOBS_SEED: u64 = 0x10B5;

/// Together with the seed of a run, this decides how many requests wait for a disk.
const LOG_REQUESTS_SEED: u64 = 0x109;

/// Cluster sizes. Common ones are more frequent.
const SIZES: [u16; 10] = [1, 2, 3, 3, 3, 3, 4, 5, 5, 7];

/// Changes the seed for the decision whether the leader of a run must not change.
const STABLE_LEADER_SEED: u64 = 0x57ab_1e1e_ade2;

/// The faults of a run whose leader must not change.
const HARMLESS_FAULTS: &[Fault] = &[Fault::LongScript, Fault::Refuse];

/// Where the first data of a cluster comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Empty,
    Restore,
    Import,
    Recovery,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The number of this shard, in a run with shards.
    pub(crate) shard: Option<usize>,
    pub(crate) nodes: u16,
    pub(crate) origin: Origin,
    /// The directory of the earlier cluster from which this one was recovered.
    pub(crate) recovered_directory: Option<Incarnation>,
    /// The bug for which the run has the conditions, even if it is not injected.
    pub(crate) tested_bug: Option<Bug>,
    /// The configuration of the consensus core. Equal on all nodes except for the id.
    pub(crate) config: Config,
    /// A bit for each machine whose node asks for read leases.
    pub(crate) holders: u64,
    /// The sizes of the log's files and batches.
    pub(crate) options: LogSizes,
    /// The minimum growth of the log between two snapshots.
    pub(crate) snapshot_bytes: u64,
    /// The size of a snapshot chunk in a message.
    pub(crate) chunk_bytes: usize,
    /// The maximum size of a read from the log for a follower.
    pub(crate) read_back_bytes: usize,
    pub(crate) network: NetworkSettings,
    pub(crate) disk: DiskSettings,
    pub(crate) clients: ClientSettings,
    /// The time after which a node answers a client request with an error.
    pub(crate) request_timeout: Span,
    /// The maximum time between an event and the turn in which a node handles it.
    pub(crate) turn_delay: Span,
    /// How many requests the queue of a log worker has room for.
    pub(crate) log_requests_max: usize,
    /// The rate of each node's monotonic clock, in thousandths of the true rate.
    pub(crate) rates: Vec<u64>,
    /// The drift of each node's wall clock, in milliseconds per second.
    pub(crate) drifts: Vec<i64>,
    /// Faults that are injected at random times. A fault that is listed three times is three times as
    /// frequent.
    pub(crate) injected_faults: Vec<Fault>,
    /// The weight of repairing all network paths instead of injecting a fault. Each element of
    /// `injected_faults` has the weight 1.
    pub(crate) heal_weight: usize,
    /// Whether network and disks were made fast; see [`Settings::expects_stable_leader`].
    pub(crate) is_fast: bool,
    /// The nodes that [`Fault::PanicOnSome`] affects.
    pub(crate) panicking_nodes: Vec<u16>,
    /// Whether processes die at the entries that would panic.
    pub(crate) has_deaths: bool,
    /// The only machine whose memory has a limit.
    pub(crate) small_machine: Option<usize>,
    /// Whether gaps fill its memory at times.
    pub(crate) has_memory_gaps: bool,
    /// The maximum time between two faults.
    pub(crate) fault_gap: Span,
    /// After this many faults without progress, the next one waits; see `pacing`.
    pub(crate) burst: Option<u64>,
    /// How long the cluster is idle at the end of the run.
    pub(crate) idle_phase: Span,
    /// How many of 1,000 recoveries are interrupted.
    pub(crate) interrupted_recoveries: u64,
    /// The limit for the memory of all keys.
    pub(crate) memory_limit: MemoryLimit,
    /// A lower limit for the replies in a transaction, in bytes, if there is one.
    pub(crate) reply_bytes_max: Option<usize>,
    /// A low limit for the work of a command, so that commands with small values count as large.
    pub(crate) work_max: Option<usize>,
    /// Lower sizes for large values and for the memory of the small machine.
    pub(crate) sizes: Sizes,
    /// The size that the nodes measure for their disks, if they know it.
    pub(crate) disk_bytes: Option<u64>,
    /// Whether the faults go on for thousands of entries.
    pub(crate) is_deep: bool,
    /// The versions that the first release of every node supports.
    pub(crate) versions: SupportedVersions,
    /// Whether upgraded nodes hold the version of that release, with `cluster-version-max`.
    pub(crate) holds_version: bool,
    /// Whether the faults are so mild that no client may get an error; see `hidden_failures`.
    pub(crate) hides_failures: bool,
    /// Whether commands take longer than every timeout; see `long_commands`.
    pub(crate) has_long_commands: bool,
}

/// The network. The counts say how many of 1,000 messages are lost, duplicated and so on.
#[derive(Clone, Debug)]
pub(crate) struct NetworkSettings {
    pub(crate) lost: u64,
    pub(crate) duplicated: u64,
    pub(crate) delayed: u64,
    pub(crate) damaged: u64,
    /// For how many of 1,000 writes to a connection between nodes, a node of another cluster also connects.
    pub(crate) other_cluster: u64,
    /// The maximum delay of a message in addition to the minimum.
    pub(crate) delay: Span,
    /// The minimum delay of a message.
    pub(crate) delay_min: Span,
    /// Whether datagrams arrive in the order in which they were sent.
    pub(crate) is_in_order: bool,
}

/// The speed of the disks.
#[derive(Clone, Debug)]
pub(crate) struct DiskSettings {
    /// The maximum duration of an operation with a sync.
    pub(crate) sync: Span,
    /// The maximum duration of an operation without a sync.
    pub(crate) step: Span,
    /// How many of 1,000 syncs take up to eight election timeouts.
    pub(crate) stalls: u64,
}

/// The clients.
#[derive(Clone, Debug)]
pub(crate) struct ClientSettings {
    pub(crate) count: u64,
    /// The number of keys of each kind.
    pub(crate) keys: u64,
    /// The average pause of a client between the last reply and its next request.
    pub(crate) gap: Span,
    /// How long a client waits for replies before it uses another connection.
    pub(crate) timeout: Span,
    /// How many of 1,000 requests are reads.
    pub(crate) reads: u64,
    /// How many of 1,000 writes have a token, with which they can be repeated safely.
    pub(crate) with_token: u64,
    /// The maximum number of requests in a pipeline.
    pub(crate) pipeline: u64,
    /// Whether the clients authenticate as a user whose permissions another client changes.
    pub(crate) has_users: bool,
    /// Whether the clients also use lists, hashes, sets and sorted sets.
    pub(crate) has_collections: bool,
    /// Whether some requests are about streams.
    pub(crate) has_streams: bool,
    /// How many of 1,000 requests are about scripts.
    pub(crate) scripts: u64,
    /// The seed for random scripts, if clients also send those.
    pub(crate) random_scripts: Option<u64>,
    /// Whether the clients send generated requests instead of all these.
    pub(crate) has_generated: bool,
    /// Whether there is also a client that caches values.
    pub(crate) has_cache: bool,
    /// Whether the clients also use commands that wait for an element, such as `BLPOP`.
    pub(crate) has_blocking: bool,
    /// Whether the clients also write large values.
    pub(crate) has_large_values: bool,
    /// Whether there are clients of the etcd port.
    pub(crate) use_etcd: bool,
    pub(crate) after_pipeline: AfterPipeline,
}

/// What clients do after they have sent a pipeline. The node must still reply to all of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AfterPipeline {
    /// Wait for the replies, and use the connection again.
    KeepOpen,
    /// Close their direction of the connection.
    EndOutput,
    /// Send bytes that are not a valid request.
    SendInvalidInput,
}

impl Settings {
    /// Chooses the parameters that `options` leaves open.
    pub(crate) fn random(prng: &mut Prng, options: &RunOptions) -> Settings {
        if let Some(faults) = &options.faults {
            // Some conditions exist only without a list of faults. Naming those of the seed must keep them,
            // or `shrink` would start with another run.
            let open = RunOptions { faults: None, ..options.clone() };
            if !faults.is_empty() && Settings::choose(&mut prng.clone(), &open).faults() == *faults {
                return Settings::choose(prng, &open);
            }
        }
        Settings::choose(prng, options)
    }

    /// The parameters that every kind of run begins with.
    fn basic(prng: &mut Prng, options: &RunOptions) -> Settings {
        let (bug, random_size) = (options.bug, prng.pick(&SIZES));
        let nodes = options.nodes.unwrap_or(bug.map_or(random_size, Bug::nodes));
        let config = random_config(prng, nodes);
        let rates = random_rates(prng, nodes, config.reads);
        Settings {
            shard: None,
            origin: Origin::Empty,
            recovered_directory: None,
            tested_bug: bug,
            holders: 0,
            nodes,
            options: random_options(prng),
            snapshot_bytes: prng.pick(&[600, 3_000, 20_000, 1 << 30]),
            chunk_bytes: prng.pick(&[100, 1_000, 1 << 18]),
            read_back_bytes: prng.pick(&[1, 1_000, 1 << 18]),
            network: random_network(prng),
            disk: DiskSettings {
                sync: Span(prng.pick(&[1, 500, 5_000, 30_000])),
                step: Span(prng.pick(&[1, 500, 5_000])),
                stalls: prng.pick(&[0, 0, 2, 20]),
            },
            clients: random_clients(prng),
            request_timeout: ELECTION_TIMEOUT.times(prng.pick(&[1, 4, 7])),
            turn_delay: Span(prng.pick(&[1, 1, 500, 5_000])),
            log_requests_max: Prng::new(options.seed ^ LOG_REQUESTS_SEED).pick(&[2, 8, MAILBOX_BATCHES_MAX]),
            rates,
            drifts: random_drifts(prng, nodes),
            heal_weight: 1 + prng.place(4),
            is_fast: false,
            injected_faults: random_injected_faults(prng),
            fault_gap: Span(prng.pick(&[100_000, 300_000, 1_000_000])),
            burst: None,
            idle_phase: random_idle_phase(options),
            interrupted_recoveries: prng.pick(&[0, 100, 500]),
            memory_limit: MemoryLimit::default(),
            reply_bytes_max: None,
            work_max: None,
            sizes: Sizes::default(),
            disk_bytes: None,
            is_deep: false,
            versions: SupportedVersions::default(),
            holds_version: false,
            hides_failures: false,
            has_long_commands: false,
            panicking_nodes: Vec::new(),
            has_deaths: false,
            small_machine: None,
            has_memory_gaps: false,
            config,
        }
    }

    fn choose(prng: &mut Prng, options: &RunOptions) -> Settings {
        let (mut settings, bug) = (Settings::basic(prng, options), options.bug);
        bug.into_iter().for_each(|bug| settings.tune_for_bug(bug, options.is_bug_disabled));
        settings.choose_features(options);
        settings.clients.count = options.clients.unwrap_or(settings.clients.count);
        if bug.is_none() && Prng::new(options.seed ^ RELEASES_SEED).chance(250) {
            settings.injected_faults.extend([Fault::ChangeRelease; 3]);
        }
        settings.tune_for_failover(options);
        if let Some(faults) = &options.faults {
            settings.limit_to(faults);
        }
        settings.tolerate_long_scripts();
        settings.choose_hidden_failures(options);
        settings.choose_long_commands(options);
        settings.choose_broken_commands(options);
        settings.choose_deaths(options);
        settings.choose_disk_faults(options);
        settings.choose_hanging_files(options);
        settings.prefer_snapshots();
        settings.choose_small_limits(options);
        settings.choose_pacing(options);
        settings.choose_depth(options);
        if settings.clients.has_large_values {
            // With small chunks, a snapshot would have thousands of them.
            settings.chunk_bytes = 1 << 18;
        }
        settings.choose_founders(prng, options.seed);
        if settings.injected_faults.contains(&Fault::ChangeRelease) {
            let release = usize::try_from(options.seed % OLDER_RELEASES.len() as u64).expect("it is small");
            settings.versions = OLDER_RELEASES[if bug.is_some() { 0 } else { release }];
            let is_odd_round = options.seed / OLDER_RELEASES.len() as u64 % 2 == 1;
            settings.holds_version = bug.is_none() && release + 1 == OLDER_RELEASES.len() && is_odd_round;
        }
        settings.choose_random_scripts(options);
        settings.choose_generated_requests(options);
        settings.choose_holders(options);
        settings
    }

    /// In some runs, lets clients send random scripts. Before version 6, their results differ between nodes.
    fn choose_random_scripts(&mut self, options: &RunOptions) {
        let is_possible = self.versions.latest >= ClusterVersion::V6;
        let is_chosen = is_possible && Prng::new(options.seed ^ RANDOM_SCRIPTS_SEED).chance(150);
        if !options.bug.map_or(is_chosen, |bug| bug == Bug::ScriptsOfVersion5) {
            return;
        }
        (self.clients.scripts, self.clients.random_scripts) = (500, Some(options.seed));
        if options.bug.is_some() && !options.is_bug_disabled {
            self.versions.latest = ClusterVersion::V5;
        }
    }

    /// Chooses which features the clients use. Each choice has its own random number generator. So a new
    /// feature does not change the other parameters of existing seeds.
    fn choose_features(&mut self, options: &RunOptions) {
        let has_users = Prng::new(options.seed ^ USERS_SEED).chance(250);
        self.clients.has_users = options.bug.map_or(has_users, Bug::is_about_users);
        self.limit_memory(options);
        let has_collections = Prng::new(options.seed ^ COLLECTIONS_SEED).chance(300);
        let needs_collections = |bug: Bug| bug.is_about_blocking() || bug.is_about_collections();
        self.clients.has_collections = options.bug.map_or(has_collections, needs_collections);
        let has_streams = Prng::new(options.seed ^ STREAMS_SEED).chance(250);
        self.clients.has_streams = options.bug.map_or(has_streams, Bug::is_about_streams);
        let has_scripts = Prng::new(options.seed ^ SCRIPTS_SEED).chance(250);
        if options.bug.map_or(has_scripts, Bug::is_about_scripts) {
            self.clients.scripts = 500;
        }
        self.clients.has_blocking = self.clients.has_collections || self.clients.has_streams;
        let use_etcd = Prng::new(options.seed ^ ETCD_SEED).chance(300);
        self.clients.use_etcd = options.bug.map_or(use_etcd, Bug::is_about_etcd);
        let has_cache = Prng::new(options.seed ^ CACHE_SEED).chance(300);
        self.clients.has_cache = options.bug.map_or(has_cache, Bug::is_about_caches);
        self.clients.has_large_values =
            options.bug.is_none() && Prng::new(options.seed ^ LARGE_VALUES_SEED).chance(20);
        let mut prng = Prng::new(options.seed ^ JOBS_SEED);
        let has_jobs = prng.chance(500) && (self.clients.has_collections || self.clients.has_streams);
        if options.bug.map_or(has_jobs, Bug::is_about_jobs) {
            self.work_max = Some(prng.pick(&[3, 15, 150]));
        }
        let mut prng = Prng::new(options.seed ^ REPLIES_SEED);
        let has_cut_replies = self.clients.has_streams && !self.clients.has_large_values;
        let is_limited = prng.chance(500) && has_cut_replies && options.bug.is_none();
        if is_limited || options.bug == Some(Bug::LoseUnreturnedEntries) {
            self.reply_bytes_max = Some(REPLY_ROOM_BYTES + prng.pick(&[300, 600, 1_200]));
        }
    }

    /// In some runs, and for some bugs, limits the memory so that only a few keys fit.
    fn limit_memory(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ MEMORY_SEED);
        let (has_limit, bytes) = (prng.chance(200), prng.pick(&[600, 1_500, 4_000]));
        let policy = prng.pick(&EvictionPolicy::ALL[..4]);
        if options.bug.is_none() && has_limit {
            self.memory_limit = MemoryLimit { bytes, policy };
        }
        if options.bug.is_some_and(Bug::is_about_memory) {
            self.memory_limit = MemoryLimit { bytes: 1_200, policy: EvictionPolicy::AllKeysRandom };
            (self.clients.keys, self.clients.reads, self.clients.gap) = (12, 100, Span(5_000));
        }
        if options.bug.is_some_and(Bug::needs_full_memory) {
            self.memory_limit.policy = EvictionPolicy::NoEviction;
        }
        if options.bug == Some(Bug::HideFollowerReads) {
            self.memory_limit.policy = EvictionPolicy::AllKeysLru;
            self.clients.reads = 600;
        }
    }

    /// If snapshot transfers are often interrupted, the nodes often take small snapshots and send them in
    /// many chunks: a transfer can only be interrupted between two chunks.
    fn prefer_snapshots(&mut self) {
        let is_interruption = |fault: &&Fault| **fault == Fault::InterruptSnapshot;
        if self.injected_faults.iter().filter(is_interruption).count() > 1 {
            (self.snapshot_bytes, self.chunk_bytes) = (600, 100);
            (self.clients.count, self.clients.reads, self.clients.gap) = (8, 100, Span(5_000));
        }
    }

    /// The id of the cluster. Each shard has another one, and so has a recovered cluster.
    pub(crate) fn cluster(&self) -> ClusterId {
        let first = ClusterId(CLUSTER.0 + self.shard.unwrap_or_default() as u64);
        // The upper half of the id names that directory, and may be that of the first cluster by chance.
        let recovered = |directory| quorate_group::Origin::Recovery(directory).cluster_id(!first.0);
        self.recovered_directory.map_or(first, recovered)
    }

    pub(crate) fn changes_members(&self) -> bool {
        let faults = [Fault::ChangeMembers, Fault::LoseDisk, Fault::ReplaceMember, Fault::UnmountDirectory];
        self.origin != Origin::Empty || faults.iter().any(|fault| self.injected_faults.contains(fault))
    }

    /// Selects the initial members if the membership changes; the other nodes join later.
    fn choose_founders(&mut self, prng: &mut Prng, seed: u64) {
        let joining = prng.below(u64::from(self.nodes / 2) + 1);
        let joining = if self.grows_from_one_node(seed) { u64::from(self.nodes - 1) } else { joining };
        if self.changes_members() {
            let founders = self.nodes - u16::try_from(joining).expect("few nodes");
            self.config.voters = (0..founders).map(NodeId).collect();
        }
    }

    /// The kinds of faults in this run.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        let is_on = |fault: &Fault| self.injected_faults.contains(fault) || self.strength(*fault) > 0;
        Fault::ALL.iter().copied().filter(is_on).collect()
    }

    /// The number of wall clocks that drift.
    pub(crate) fn drifting_clocks(&self) -> u64 {
        self.drifts.iter().map(|drift| u64::from(*drift != 0)).sum()
    }

    /// Whether all clocks run at the true rate.
    pub(crate) fn have_equal_clocks(&self) -> bool {
        self.strength(Fault::Skew) == 0
    }

    /// The strength of a fault that is active throughout the run; 0 if it is not active.
    fn strength(&self, fault: Fault) -> u64 {
        match fault {
            Fault::Lose => self.network.lost,
            Fault::Duplicate => self.network.duplicated,
            Fault::Delay => self.network.delayed,
            Fault::Corrupt => self.network.damaged,
            Fault::OtherCluster => self.network.other_cluster,
            Fault::Skew => u64::from(self.rates.iter().any(|rate| *rate != 1_000)) + self.drifting_clocks(),
            Fault::StallDisk => self.disk.stalls,
            Fault::InterruptRecovery => self.interrupted_recoveries,
            _ => 0,
        }
    }

    /// Limits the faults to these, which `--faults` selects. Those that the seed did not select become active
    /// with a low frequency.
    pub(crate) fn limit_to(&mut self, faults: &[Fault]) {
        self.injected_faults.retain(|fault| faults.contains(fault));
        let from_seed = self.injected_faults.clone();
        self.injected_faults
            .extend(faults.iter().filter(|fault| fault.is_injected() && !from_seed.contains(fault)));
        if !faults.contains(&Fault::Skew) {
            self.rates.fill(1_000);
            self.drifts.fill(0);
        } else if self.strength(Fault::Skew) == 0 {
            // The clocks run at 98 %, 99 %, 100 %, ... of the true rate.
            (980..).step_by(10).zip(&mut self.rates).for_each(|(rate, own)| *own = rate);
        }
        let Settings { network, disk, interrupted_recoveries, .. } = self;
        for (fault, strength) in [
            (Fault::Lose, &mut network.lost),
            (Fault::Duplicate, &mut network.duplicated),
            (Fault::Delay, &mut network.delayed),
            (Fault::Corrupt, &mut network.damaged),
            (Fault::OtherCluster, &mut network.other_cluster),
            (Fault::StallDisk, &mut disk.stalls),
            (Fault::InterruptRecovery, interrupted_recoveries),
        ] {
            if !faults.contains(&fault) {
                *strength = 0;
            } else if *strength == 0 {
                *strength = DEFAULT_RATE;
            }
        }
    }

    /// In some runs, and for bugs in the detection of a failed leader: makes network and disks fast, and
    /// selects only [`HARMLESS_FAULTS`].
    fn tune_for_failover(&mut self, options: &RunOptions) {
        match options.bug {
            None if Prng::new(options.seed ^ STABLE_LEADER_SEED).chance(60) => self.is_fast = true,
            Some(Bug::ForgetLeaderAtPreVote | Bug::NoHeartbeatsDuringScript) => {
                (self.is_fast, self.config.reads) = (true, ReadMode::ReadIndex);
            }
            // The leader must be cut off from all followers, so it may change.
            Some(Bug::ForgetLeaderWithLeases) => {
                self.config.reads = ReadMode::Lease;
                (self.clients.count, self.clients.reads, self.clients.gap) = (8, 600, Span(50_000));
                self.clients.timeout = ELECTION_TIMEOUT.divided(6);
            }
            _ => return,
        }
        self.limit_to(HARMLESS_FAULTS);
        (self.network.delay_min, self.network.delay) = (self.network.delay_min.min(Span(1_000)), Span(1_000));
        (self.disk.sync, self.turn_delay) = (self.disk.sync.min(Span(5_000)), self.turn_delay.min(Span(500)));
        (self.config.heartbeat, self.heal_weight) = (ELECTION_TIMEOUT.divided(10), 1);
        self.config.reply_timeout_min = self.config.reply_timeout_min.min(self.config.heartbeat);
    }

    /// Unlike a real log thread, the simulated one stands still during a long script. That must not count as
    /// a stalled disk if the leader must not change.
    fn tolerate_long_scripts(&mut self) {
        if self.expects_stable_leader() {
            self.config.write_timeout = ELECTION_TIMEOUT.times(20);
        }
    }

    /// Whether no fault of this run justifies an election (L10).
    pub(crate) fn expects_stable_leader(&self) -> bool {
        self.is_fast && self.nodes >= 3 && self.faults().iter().all(|fault| HARMLESS_FAULTS.contains(fault))
    }

    /// Removes all faults that are active throughout the run, and makes network and disks fast.
    pub(crate) fn stop_faults(&mut self) {
        let network = &mut self.network;
        (network.lost, network.duplicated, network.delayed, network.damaged, network.other_cluster) =
            (0, 0, 0, 0, 0);
        (network.delay, network.delay_min) =
            (network.delay.min(Span(5_000)), network.delay_min.min(Span(1_000)));
        // A connection that is not interrupted delivers its messages in order.
        network.is_in_order |= self.config.transport == Transport::Stream;
        (self.disk.sync, self.disk.stalls) = (self.disk.sync.min(Span(5_000)), 0);
        self.turn_delay = self.turn_delay.min(Span(1_000));
        self.interrupted_recoveries = 0;
        self.clients.timeout = ELECTION_TIMEOUT.times(2);
    }
}

fn random_config(prng: &mut Prng, nodes: u16) -> Config {
    // Frequent heartbeats make a run expensive.
    let heartbeat = ELECTION_TIMEOUT.divided(prng.pick(&[3, 3, 3, 3, 3, 4, 4, 10]));
    let reads = prng.pick(&[ReadMode::Lease, ReadMode::ReadIndex, ReadMode::ReadIndex]);
    Config {
        id: NodeId(0),
        voters: (0..nodes).map(NodeId).collect(),
        election_timeout: ELECTION_TIMEOUT,
        initial_election_timeout: Span(prng.pick(&[30_000, 100_000, 300_000])),
        heartbeat,
        reply_timeout_min: Span(prng.pick(&[2_000, 10_000, 30_000])).min(heartbeat),
        vote_retry_interval: Span(prng.pick(&[5_000, 40_000])),
        replication: prng.pick(&[
            Replication::Majority,
            Replication::All { batch_interval: Span(0) },
            Replication::All { batch_interval: Span(4_000) },
        ]),
        reads,
        next_leader_commit_delay: prng.pick(&[None, Some(Span(5_000))]),
        append_bytes_max: prng.pick(&[100, 1_000, 1 << 20]),
        inflight_max: prng.pick(&[1, 2, 16]),
        inflight_bytes_max: prng.pick(&[200, 2_000, 1 << 20]),
        transport: prng.pick(&[Transport::Datagram, Transport::Stream]),
        uncommitted_bytes_max: prng.pick(&[500, 1 << 20]),
        cached_log_bytes_max: prng.pick(&[0, 500, usize::MAX]),
        write_timeout: ELECTION_TIMEOUT.times(2),
    }
}

/// How long the cluster is idle at the end of a run. Real clusters are idle for a long time, so even rare
/// disk writes matter. But minutes of heartbeats cost more than all other phases, so few runs have them.
fn random_idle_phase(options: &RunOptions) -> Span {
    let is_chosen = Prng::new(options.seed ^ IDLE_SEED).chance(20);
    let is_long = options.bug.map_or(is_chosen, |bug| bug == Bug::WriteWhenIdle);
    ELECTION_TIMEOUT.times(if is_long { 310 } else { 10 })
}

/// The rate of each node's monotonic clock, in thousandths of the true rate. With leases, clock rates may
/// differ by up to a tenth (R20); without them by any factor.
fn random_rates(prng: &mut Prng, nodes: u16, reads: ReadMode) -> Vec<u64> {
    let spread = match reads {
        ReadMode::Lease => prng.pick(&[0, 40]),
        ReadMode::ReadIndex => prng.pick(&[0, 0, 40, 300]),
    };
    (0..nodes).map(|_| 1_000 - spread + prng.below(2 * spread + 1)).collect()
}

/// In some runs, one wall clock drifts.
fn random_drifts(prng: &mut Prng, nodes: u16) -> Vec<i64> {
    let mut drifts = vec![0; usize::from(nodes)];
    let drifting = prng.place(drifts.len());
    drifts[drifting] = prng.pick(&[0, 0, 0, -200, -1, 1, 200]);
    drifts
}

fn random_options(prng: &mut Prng) -> LogSizes {
    LogSizes {
        segment_bytes: prng.pick(&[1_024, 4_096, 65_536]),
        reserve_bytes: prng.pick(&[160, 400]),
        batch_bytes: prng.pick(&[200, 4_096]),
        index_interval_bytes: prng.pick(&[150, 2_000]),
    }
}

fn random_network(prng: &mut Prng) -> NetworkSettings {
    NetworkSettings {
        lost: prng.pick(&[0, 0, 10, 100, 300]),
        duplicated: prng.pick(&[0, 10, 200]),
        delayed: prng.pick(&[0, 0, 20, 200]),
        damaged: prng.pick(&[0, 0, 5]),
        other_cluster: prng.pick(&[0, 0, 5]),
        delay: Span(prng.pick(&[1, 1_000, 5_000, 20_000])),
        delay_min: Span(prng.pick(&[1, 200, 5_000])),
        is_in_order: prng.chance(300),
    }
}

fn random_clients(prng: &mut Prng) -> ClientSettings {
    ClientSettings {
        count: prng.pick(&[1, 3, 8]),
        keys: prng.pick(&[1, 3, 12]),
        gap: Span(prng.pick(&[5_000, 30_000, 150_000])),
        timeout: ELECTION_TIMEOUT.times(prng.pick(&[1, 3, 8])),
        reads: prng.pick(&[100, 400, 800]),
        with_token: prng.pick(&[300, 700, 1_000]),
        pipeline: prng.pick(&[1, 1, 4]),
        has_users: false,
        has_collections: false,
        has_streams: false,
        scripts: 0,
        random_scripts: None,
        has_generated: false,
        has_cache: false,
        has_blocking: false,
        has_large_values: false,
        use_etcd: false,
        after_pipeline: match prng.below(10) {
            0 => AfterPipeline::EndOutput,
            1 => AfterPipeline::SendInvalidInput,
            _ => AfterPipeline::KeepOpen,
        },
    }
}

/// Selects faults that are injected at random times, with their weights. Flipped bits are rare, since the
/// affected node is lost. [`Settings::random`] decides about changes of the release.
fn random_injected_faults(prng: &mut Prng) -> Vec<Fault> {
    let mut injected_faults = Vec::new();
    let is_candidate = |fault: &&Fault| **fault < Fault::ChangeRelease;
    for fault in Fault::ALL.iter().filter(is_candidate) {
        let weight = prng.pick(if *fault == Fault::FlipBit { &[0, 0, 0, 1] } else { &[0, 0, 1, 1, 3] });
        injected_faults.extend(std::iter::repeat_n(*fault, weight));
    }
    injected_faults
}

/// A random time below `span`.
pub(crate) fn up_to(prng: &mut Prng, span: Span) -> Span {
    Span(prng.below(span.0.max(1)))
}
