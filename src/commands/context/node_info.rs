//! The state of a node and its cluster, for commands that the node executes without the store.

use std::sync::Arc;

use quorate_base::budget::MemoryUse;
use quorate_base::identity::ClusterId;
use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::time::{Instant, WallClock};
use quorate_raft::{Index, MemberRole, NodeId, Status};
use quorate_store::shards::Shard;
use quorate_store::{ClusterVersion, EventClasses, MemoryLimit, Settings, Users};
use smallvec::SmallVec;

use super::denials::DenialLog;
use super::health::{Condition, NodeHealth};
use super::modes::SharedModes;
use super::statistics::{KeyCounts, SharedStatistics};
use super::subscriptions::SharedSubscriptions;
use super::tracking::SharedTracking;

/// The state of the node when the present turn of the event loop began.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// This node.
    pub id: NodeId,
    /// The name of the cluster.
    pub cluster: Arc<str>,
    /// The random id of the cluster. Until this node knows one, it is `bootstrap_id`.
    pub cluster_id: ClusterId,
    /// The id in messages and files. Clusters that were bootstrapped with the same settings share it.
    pub bootstrap_id: ClusterId,
    /// All members, this node included.
    pub members: Arc<[Member]>,
    /// The same members, with their addresses for clients that use TLS.
    pub members_for_tls: Arc<[Member]>,
    /// The connections to the other members.
    pub links: SmallVec<[Link; 4]>,
    /// Whether this node was removed from its cluster.
    pub is_removed: bool,
    /// The state of the consensus core.
    pub status: Status,
    /// Whether this node can use its store.
    pub health: NodeHealth,
    /// The memory of the process, and its consumers.
    pub memory: MemoryUse,
    /// The client connections.
    pub clients: ClientsInfo,
    /// The monotonic clock.
    pub now: Instant,
    /// The wall clock.
    pub clock: ClockInfo,
    /// The log and the snapshots on the disk.
    pub persistence: PersistenceInfo,
    /// The number of keys and their memory.
    pub keyspace: KeyspaceInfo,
    /// The process in which the node runs.
    pub process: NodeProcess,
    /// What CLIENT PAUSE, MONITOR and CONFIG SET have set.
    pub modes: SharedModes,
    /// Counters and latencies of this node since its start.
    pub statistics: SharedStatistics,
    /// What the clients of this node have subscribed to.
    pub subscriptions: SharedSubscriptions,
    /// The keys that the clients of this node have cached, for CLIENT TRACKING.
    pub tracking: SharedTracking,
    /// The users, as of the last log entry that this node has applied.
    pub users: Arc<Users>,
    /// Whether this node rejects all commands because the first password in its settings is not replicated
    /// yet.
    pub awaits_password: bool,
    /// Whether `users` may lack changes of any age, because this node repairs its log or has just joined.
    pub lacks_users: bool,
    /// The latest requests that were denied because of a missing permission or a wrong password, for ACL LOG.
    pub denials: Arc<DenialLog>,
    /// The active version of the cluster.
    pub version: ClusterVersion,
    /// The keyspace notifications that are published.
    pub events: EventClasses,
    /// The limit for the steps of a script.
    pub script_steps_max: usize,
    /// The limit for the tokens and replies of `ONCE`, in bytes.
    pub once_bytes_max: usize,
    /// The most entries in a new block of a stream.
    pub stream_node_max_entries: u64,
    /// The state of this shard; `None` if the cluster has no shards.
    pub shard: Option<Arc<Shard>>,
}

/// The client connections.
#[derive(Clone, Copy, Debug)]
pub struct ClientsInfo {
    /// Connected clients.
    pub connected: usize,
    /// The limit for `connected`.
    pub connected_max: usize,
    /// Clients that wait in a command such as BLPOP.
    pub blocked: usize,
    /// The longest value that clients may send, in bytes.
    pub value_bytes_max: usize,
}

/// The wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockInfo {
    /// The wall-clock time: that of this machine, or, if its clock is wrong, that of the cluster.
    pub time: WallClock,
    /// The same time in microseconds.
    pub microseconds: u64,
    /// How many milliseconds the clock of this machine is ahead of the cluster's.
    pub ahead: i64,
    /// Whether `ahead` is so large that `time` is that of the cluster.
    pub is_ignored: bool,
}

/// The number of keys and their memory.
#[derive(Clone, Debug, Default)]
pub struct KeyspaceInfo {
    /// For each database up to the last one in use: the number of keys, and how many of them expire.
    pub databases: SmallVec<[(usize, usize); 1]>,
    /// For the same databases: the average time until their keys expire, in milliseconds.
    pub times_to_live: SmallVec<[u64; 1]>,
    /// For the same databases: the number of hashes with fields that expire.
    pub expiring_hashes: SmallVec<[usize; 1]>,
    /// How many fields of hashes have expired since the start.
    pub expired_fields: u64,
    /// The number of stored scripts.
    pub scripts: usize,
    /// The memory that all keys use, in bytes.
    pub memory: usize,
    /// The limit for `memory`.
    pub memory_limit: MemoryLimit,
    /// The limit in the configuration of this node.
    pub configured_limit: MemoryLimit,
    /// The settings that were changed for the whole cluster.
    pub settings: Settings,
    /// How much of `memory` the smallest voter can hold; 0 if that is unknown.
    pub capacity: u64,
    /// The same for the disks of a majority.
    pub disk_capacity: u64,
    /// How many keys were deleted and read since the start, or since the last CONFIG RESETSTAT.
    pub key_counts: KeyCounts,
}

/// The log and the snapshots on the disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct PersistenceInfo {
    /// Whether the disk of the log is full.
    pub is_disk_full: bool,
    /// The size of the log on the disk, in bytes.
    pub log_bytes: u64,
    /// The size of the last snapshot, in bytes.
    pub snapshot_bytes: u64,
    /// Whether a snapshot is being taken.
    pub is_taking_snapshot: bool,
    /// When the last snapshot was completed, or this node was started.
    pub last_save: WallClock,
    /// Whether the last snapshot was cancelled because the disk was full.
    pub has_failed_to_save: bool,
    /// Whether a client has recently copied log entries from this node.
    pub is_archived: bool,
}

/// The process in which the node runs.
#[derive(Clone, Copy, Debug)]
pub struct NodeProcess {
    /// Identifies this process.
    pub run_id: [u8; 20],
    /// Equal on nodes with the same secret. It is too short to identify the secret.
    pub secret_tag: u16,
    /// Reads the id, memory usage and uptime of the process from the operating system. Called only for
    /// commands such as INFO.
    pub info: fn() -> ProcessInfo,
    /// Fills a buffer with cryptographically secure random bytes.
    pub random: fn(&mut [u8]),
}

/// A node without a cluster, for tests.
impl Default for NodeInfo {
    fn default() -> NodeInfo {
        NodeInfo {
            id: NodeId(1),
            cluster: "quorate".into(),
            cluster_id: ClusterId(1),
            bootstrap_id: ClusterId(1),
            members: Arc::default(),
            members_for_tls: Arc::default(),
            links: SmallVec::new(),
            is_removed: false,
            status: Status::default(),
            health: NodeHealth::default(),
            clients: ClientsInfo {
                connected: 0,
                connected_max: 1,
                blocked: 0,
                value_bytes_max: VALUE_BYTES_MAX,
            },
            now: Instant(0),
            clock: ClockInfo::default(),
            process: NodeProcess {
                run_id: [0; 20],
                secret_tag: 0,
                info: ProcessInfo::default,
                random: |bytes| bytes.fill(7),
            },
            modes: SharedModes::default(),
            persistence: PersistenceInfo::default(),
            keyspace: KeyspaceInfo::default(),
            memory: MemoryUse::default(),
            statistics: SharedStatistics::default(),
            subscriptions: SharedSubscriptions::default(),
            tracking: SharedTracking::default(),
            users: Arc::default(),
            awaits_password: false,
            lacks_users: false,
            denials: Arc::default(),
            version: ClusterVersion::default(),
            events: EventClasses::default(),
            script_steps_max: quorate_base::limits::SCRIPT_STEPS_MAX,
            once_bytes_max: quorate_base::limits::ONCE_BYTES_MAX,
            stream_node_max_entries: quorate_store::stream::BLOCK_ENTRIES,
            shard: None,
        }
    }
}

/// A member and its address.
#[derive(Clone, Debug)]
pub struct Member {
    /// The id.
    pub id: NodeId,
    /// Whether it votes.
    pub role: MemberRole,
    /// Where other nodes reach it; empty if that is unknown.
    pub address: String,
    /// Where clients reach it, as `HOST:PORT`; empty if that is unknown, or if it has only Unix sockets.
    pub client_address: Box<str>,
    /// The addresses for clients in Sentinel mode, if its listeners have roles.
    pub sentinel_addresses: Option<SentinelAddresses>,
}

/// Where clients in Sentinel mode reach a member, in the form of [`Member::client_address`].
#[derive(Clone, Debug)]
pub struct SentinelAddresses {
    /// For its keys.
    pub server: Box<str>,
    /// For the commands of a Sentinel.
    pub sentinel: Box<str>,
}

/// The connection to another member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Link {
    /// The other node.
    pub to: NodeId,
    /// Whether this node can send to it, and it has recently replied to the leader.
    pub is_connected: bool,
    /// Whether its disk is full, as far as this node knows.
    pub has_full_disk: bool,
    /// Whether it uses its store, as far as this node knows.
    pub condition: Condition,
    /// The last log entry that the other node is known to have on disk. `None` unless this node is the
    /// leader.
    pub matched: Option<Index>,
}

/// Maximum number of log entries that a healthy voter can lack. A voter that lacks more cannot replace a
/// failed one at once: writes would have to wait until it has caught up.
const LAG_MAX: u64 = 10_000;

/// Data about a process, mostly from the operating system.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ProcessInfo {
    /// The name of the operating system.
    pub system: &'static str,
    /// The process id.
    pub id: u32,
    /// Resident memory in bytes.
    pub resident: u64,
    /// The part of it that is mapped from files, such as the code. The system can take it back.
    pub resident_files: u64,
    /// The highest resident memory so far, in bytes.
    pub peak: u64,
    /// The memory of the machine, in bytes.
    pub system_memory: u64,
    /// The same, or the limit of the control group or of the setting `memory-budget` if that is lower.
    pub memory_max: u64,
    /// How much memory the machine can still provide, in bytes.
    pub memory_available: u64,
    /// Seconds since the start.
    pub uptime: u64,
    /// The time of the start, in seconds since 1970. Always the same.
    pub started_at: u64,
    /// Processor time in its own code and in the operating system, in milliseconds.
    pub cpu: (u64, u64),
    /// The size of the file system with the data, and the free part of it, in bytes.
    pub disk: (u64, u64),
    /// When its TLS certificate expires, in seconds since 1970; 0 without one.
    pub certificate_expires_at: u64,
}

impl NodeInfo {
    /// The number of keys in all databases.
    pub fn keys(&self) -> usize {
        self.keyspace.databases.iter().map(|(keys, _)| keys).sum()
    }

    /// Whether the cluster is meant to be a shard, but has no data, and so no slots.
    pub(crate) fn is_empty_shard(&self) -> bool {
        self.statistics.borrow().is_empty_shard.get()
    }

    /// The state for clients that use TLS: with the addresses that such clients need.
    pub fn for_tls(&self) -> NodeInfo {
        NodeInfo { members: Arc::clone(&self.members_for_tls), ..self.clone() }
    }

    /// Whether a member responds, as far as this node knows.
    pub fn is_responsive(&self, id: NodeId) -> bool {
        id == self.id || self.links.iter().any(|link| link.to == id && link.is_connected)
    }

    /// Whether this node is the leader.
    pub fn is_leader(&self) -> bool {
        self.status.leader == Some(self.id)
    }

    /// Whether clients that have not authenticated may do everything.
    pub fn is_open(&self) -> bool {
        self.users.is_open() && !self.awaits_password && !self.lacks_users
    }

    /// Whether clients can send commands without authenticating.
    pub fn needs_no_password(&self) -> bool {
        self.users.needs_no_password() && !self.awaits_password
    }

    /// The role in one word: `candidate` if this node knows no leader.
    pub fn role(&self) -> &'static str {
        match self.status.leader {
            _ if self.is_removed => "removed",
            Some(leader) if leader == self.id => "leader",
            Some(_) if self.is_learner() => "learner",
            Some(_) => "follower",
            None => "candidate",
        }
    }

    fn is_learner(&self) -> bool {
        self.members.iter().any(|member| member.id == self.id && member.role.is_learner())
    }

    /// How many log entries each of the other nodes lacks. Empty unless this node is the leader.
    pub fn lags(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let last = self.status.last.index.0;
        let matched = self.links.iter().filter_map(|link| Some((link.to, link.matched?)));
        matched.map(move |(to, matched)| (to, last.saturating_sub(matched.0)))
    }

    /// How many more voters can fail without making writes impossible, as far as this node knows. Voters that
    /// are disconnected, lag behind, have a full or stalled disk or cannot use their store count as failed.
    /// `None`: writes are impossible already.
    pub fn tolerated_failures(&self) -> Option<usize> {
        let leader = self.status.leader?;
        if self.has_full_disk(leader) || self.condition_of(leader) != Condition::Serving {
            // The leader rejects all writes.
            return None;
        }
        let last = self.status.last.index.0;
        // Only the leader knows which entries the others lack. Elsewhere, connected voters count as caught
        // up.
        let is_caught_up = |link: &Link| link.matched.is_none_or(|matched| matched.0 + LAG_MAX >= last);
        let is_healthy = |id: NodeId| {
            let is_reachable = id == self.id
                || self.links.iter().any(|link| link.to == id && link.is_connected && is_caught_up(link));
            let can_store = !self.has_full_disk(id) && !self.statistics.borrow().stalled_disks.contains(&id);
            is_reachable && can_store && self.condition_of(id) == Condition::Serving
        };
        // How many healthy voters there are beyond a majority. During a membership change, writes need a
        // majority of the new voters (`Joining`) and one of the old voters (`Leaving`).
        let spare_voters = |configuration: MemberRole| {
            let healthy = self.voters(configuration).filter(|member| is_healthy(member.id)).count();
            healthy.checked_sub(self.voters(configuration).count() / 2 + 1)
        };
        Some(spare_voters(MemberRole::Joining)?.min(spare_voters(MemberRole::Leaving)?))
    }

    /// The size of a majority: every committed entry is stored on at least this number of voters.
    pub fn quorum(&self) -> usize {
        let majority = |configuration| self.voters(configuration).count() / 2 + 1;
        majority(MemberRole::Joining).max(majority(MemberRole::Leaving))
    }

    /// The voters of a configuration. During a membership change there are two: `Joining` selects the new
    /// one, `Leaving` the old one.
    fn voters(&self, configuration: MemberRole) -> impl Iterator<Item = &Member> {
        let is_voter = move |role: MemberRole| role == MemberRole::Voter || role == configuration;
        self.members.iter().filter(move |member| is_voter(member.role))
    }

    /// Whether a member uses its store, as far as this node knows.
    pub fn condition_of(&self, id: NodeId) -> Condition {
        let link = self.links.iter().find(|link| link.to == id);
        link.map_or(self.health.condition, |link| link.condition)
    }

    fn has_full_disk(&self, id: NodeId) -> bool {
        if id == self.id {
            return self.persistence.is_disk_full;
        }
        self.links.iter().any(|link| link.to == id && link.has_full_disk)
    }

    /// The port of this node for clients; 0 if it has only Unix sockets.
    pub(crate) fn port(&self) -> u16 {
        let own = self.members.iter().find(|member| member.id == self.id);
        own.map_or(0, |member| member.host_and_port().1)
    }

    /// The leader, if this node knows one.
    pub fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| Some(member.id) == self.status.leader)
    }
}

impl Member {
    /// The role in the configuration in one word.
    pub fn role(&self) -> &'static str {
        match self.role {
            MemberRole::Learner => "learner",
            // A learner that becomes a voter when it has caught up.
            MemberRole::Staging { .. } => "staging",
            MemberRole::Voter => "voter",
            MemberRole::Joining => "joining",
            MemberRole::Leaving => "leaving",
        }
    }

    /// Whether its address for clients is known.
    pub(crate) fn is_reachable(&self) -> bool {
        !self.client_address.is_empty()
    }

    /// The host and the port at which clients reach it.
    pub(crate) fn host_and_port(&self) -> (String, u16) {
        host_and_port(&self.client_address)
    }
}

/// Splits an address for clients. An IPv6 address has no brackets. If the address is unknown, returns
/// 127.0.0.1 and port 0, so that replies have the form that client libraries expect.
pub(crate) fn host_and_port(address: &str) -> (String, u16) {
    let parts = address.rsplit_once(':');
    let found = parts.and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    found.map_or(("127.0.0.1".to_owned(), 0), |(host, port)| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many more failures a cluster tolerates whose leader is node 1 of `voters` nodes, if the disks of
    /// some nodes are full.
    fn tolerated(voters: u16, full_disks: &[u16]) -> Option<usize> {
        let member = |id| Member {
            id: NodeId(id),
            role: MemberRole::Voter,
            address: String::new(),
            client_address: Box::default(),
            sentinel_addresses: None,
        };
        let link = |id| Link {
            to: NodeId(id),
            is_connected: true,
            has_full_disk: full_disks.contains(&id),
            condition: Condition::Serving,
            matched: None,
        };
        let node = NodeInfo {
            members: (1..=voters).map(member).collect(),
            links: (2..=voters).map(link).collect(),
            status: Status { leader: Some(NodeId(1)), ..Status::default() },
            persistence: PersistenceInfo {
                is_disk_full: full_disks.contains(&1),
                ..PersistenceInfo::default()
            },
            ..NodeInfo::default()
        };
        node.tolerated_failures()
    }

    #[test]
    fn a_full_disk_counts_as_a_failure() {
        assert_eq!((tolerated(3, &[]), tolerated(5, &[])), (Some(1), Some(2)));
        assert_eq!((tolerated(3, &[2]), tolerated(3, &[2, 3])), (Some(0), None));
        assert_eq!(tolerated(5, &[1]), None, "a leader with a full disk rejects all writes");
    }
}
