//! A complete node without sockets, threads, files and clocks: events and the time go in; bytes for
//! connections, work for the disks and the next deadline come out.
//!
//! `server` connects it with the operating system, and `sim` runs the same
//! node with a simulated network, simulated disks and virtual time. It has five parts:
//!
//! * `Clients`: the client connections. They parse requests and write the replies.
//! * [`Peers`]: the connections with other nodes, from the handshake on.
//! * `EtcdConnections`: the connections of clients that use the API of etcd.
//! * `HttpConnections`: the HTTP connections, for monitoring and the dashboard.
//! * [`Group`]: one Raft group with its replica, the requests in progress, and the snapshot schedule.
//!
//! The owner of a node (`server` or `sim`) repeats these steps:
//!
//! 1. report what has happened: new and lost connections, finished work of the disks;
//! 2. run a turn of the node with [`turn::run`];
//! 3. wait for the next event, or until [`Node::deadline`].

mod backup;
mod blocking;
mod buffers;
mod client;
mod client_commands;
mod client_memory;
mod clients;
mod clock_check;
mod connections;
mod encoding;
mod etcd;
mod first_password;
mod follower_reads;
mod group;
mod http;
mod info;
mod invalidation;
mod jobs;
mod leader_history;
mod login;
mod long_replies;
mod membership_commands;
mod metrics;
mod monitoring;
mod monitors;
mod notice;
mod output;
pub mod peers;
pub mod pending;
mod process_pause;
mod push_queue;
mod question_pacing;
pub mod recovery;
mod replica_wait;
mod report;
mod session;
#[cfg(test)]
mod session_tests;
mod shutdown;
mod silence;
mod snapshot_schedule;
mod subscribers;
pub mod turn;
pub mod up_to_date;
pub mod workers;

use std::sync::Arc;

pub use blocking::BlockedRequest;
pub use buffers::{Buffers, ConnectionId, Received};
pub use client::ClientBatch;
pub use encoding::write_value;
pub use follower_reads::FollowerReads;
pub use group::Group;
pub use jobs::{Job, JobResult};
pub use notice::{LeaderLoss, Notice};
pub use output::{Action, Read, StorageRequests};
use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_commands::{DenialLog, Member, NodeProcess, ProcessInfo};
use quorate_raft::{Config, NodeId, Recovered};
use quorate_replica::Replica;
use quorate_store::{MemoryLimit, NodeVersions, PasswordHash, Store, SupportedVersions};
pub use snapshot_schedule::SnapshotSchedule;

use crate::buffers::ConnectionIds;
use crate::clients::Clients;
use crate::clock_check::{ClockCheck, FineClock};
use crate::etcd::EtcdConnections;
use crate::first_password::FirstPassword;
use crate::http::HttpConnections;
use crate::leader_history::LeaderHistory;
use crate::long_replies::LongReplies;
use crate::peers::{PeerSettings, Peers};
use crate::process_pause::PauseDetector;
use crate::report::Reports;
use crate::shutdown::Shutdown;
use crate::silence::Silence;
use crate::up_to_date::UpToDateCheck;
use crate::workers::{LogReport, SnapshotReport};

/// Everything that a node needs to start.
pub struct Setup {
    /// The settings of the consensus core.
    pub config: Config,
    /// The state recovered from the data directory.
    pub recovered: Recovered,
    /// The store at [`Recovered::applied`].
    pub store: Store,
    /// When snapshots are taken.
    pub snapshots: SnapshotSchedule,
    /// The size of the log on the disk, in bytes.
    pub log_bytes: u64,
    /// The identities and addresses of this node and the others.
    pub peers: PeerSettings,
    /// The largest number of client connections.
    pub clients_max: usize,
    /// Longest value that clients may send, in bytes.
    pub value_bytes_max: usize,
    /// The memory limit in the configuration of this node.
    pub memory_limit: MemoryLimit,
    /// Limit for the messages that a subscriber has not read, in bytes.
    pub subscriber_bytes_max: usize,
    /// How long a client waits for the reply to a request before it gets an error.
    pub request_timeout: Span,
    /// Reads the id, memory usage and uptime of this process from the operating system, for INFO.
    pub process: fn() -> ProcessInfo,
    /// Fills a buffer with cryptographically secure random bytes, for passwords.
    pub random: fn(&mut [u8]),
    /// Whether clients on other machines are rejected while no password is set.
    pub is_protected: bool,
    /// The password that the user `default` gets if the cluster has no users yet.
    pub first_password: Option<PasswordHash>,
    /// Whether the user `default` gets this password, and all permissions, even if the cluster has users
    /// (setting `reset-password`).
    pub resets_password: bool,
    /// The versions that this node supports. Only tests run others than those of this build.
    pub versions: SupportedVersions,
    /// The seed for the random numbers of this node, such as election timeouts.
    pub seed: u64,
}

/// A node, without sockets, threads, files and clocks.
pub struct Node {
    id: NodeId,
    clients: Clients,
    /// The connections with the other nodes.
    pub peers: Peers,
    http: HttpConnections,
    etcd: EtcdConnections,
    etcd_lists: etcd::Lists,
    /// The latest revision in a response to an etcd client. This node may not have applied it yet.
    etcd_reported: u64,
    /// The latest reports of the other nodes, for the dashboard.
    reports: Reports,
    /// Consensus, store and requests in progress.
    pub group: Group,
    /// Work for the disks and for other threads.
    pub storage: StorageRequests,
    long_replies: LongReplies,
    /// All members with their addresses, this node included.
    members: Arc<[Member]>,
    /// The same, with the addresses for clients that use TLS.
    members_for_tls: Arc<[Member]>,
    process: NodeProcess,
    is_protected: bool,
    /// The password in the settings.
    first_password: Option<FirstPassword>,
    /// The latest denied requests.
    denials: Arc<DenialLog>,
    /// Whether this node can tell clients in time which of their cached values are outdated.
    pub up_to_date: UpToDateCheck,
    /// Whether this process has just continued after a pause.
    pub pause: PauseDetector,
    connection_ids: ConnectionIds,
    /// Connections to open or close; see [`Node::take_actions`].
    actions: Vec<Action>,
    /// Events for the operator; see [`Node::take_notices`].
    notices: Vec<Notice>,
    /// Connections with unsent output.
    unsent: Vec<ConnectionId>,
    clock_check: ClockCheck,
    fine_clock: FineClock,
    /// When the last snapshot was completed, or this node was started.
    last_save: WallClock,
    /// The size of the log on the disk, in bytes.
    log_bytes: u64,
    leaders: LeaderHistory,
    /// `None` until the node is told to shut down.
    shutdown: Option<Shutdown>,
    /// Whether this node was removed from its cluster.
    is_removed: bool,
}

impl Node {
    /// A node that has read its disks and has no connections yet.
    pub fn new(setup: Setup, now: Now) -> Node {
        let Setup { config, recovered, store, snapshots, peers, seed, .. } = setup;
        let id = config.id;
        let active = store.version_of_data();
        let (pause, silence) =
            (PauseDetector::new(now.monotonic, config.election_timeout), Silence::new(&config));
        let mut replica = Replica::new(config, recovered, store, now.monotonic, seed);
        replica.configure_memory_limit(setup.memory_limit);
        let clients =
            Clients::new(setup.clients_max, setup.value_bytes_max, setup.subscriber_bytes_max, seed);
        let mut run_id = [0; 20];
        (setup.random)(&mut run_id);
        let mut node = Node {
            id,
            clients,
            peers: Peers::new(peers, seed),
            http: HttpConnections::default(),
            etcd: EtcdConnections::default(),
            etcd_lists: etcd::Lists::default(),
            etcd_reported: 0,
            reports: Reports::default(),
            group: Group::new(id, replica, snapshots, setup.request_timeout, seed),
            storage: StorageRequests::default(),
            long_replies: LongReplies::default(),
            members: Arc::default(),
            members_for_tls: Arc::default(),
            process: NodeProcess { run_id, info: setup.process, random: setup.random },
            is_protected: setup.is_protected,
            first_password: setup
                .first_password
                .map(|password| FirstPassword::new(password, setup.resets_password)),
            denials: Arc::default(),
            up_to_date: UpToDateCheck::default(),
            pause,
            connection_ids: ConnectionIds::default(),
            actions: Vec::new(),
            notices: Vec::new(),
            unsent: Vec::new(),
            clock_check: ClockCheck::default(),
            fine_clock: FineClock::default(),
            last_save: now.wall,
            log_bytes: setup.log_bytes,
            leaders: LeaderHistory::default(),
            shutdown: None,
            is_removed: false,
        };
        node.peers.identities.versions = NodeVersions { supported: setup.versions, active };
        node.group.silence = silence;
        node.configure(now.monotonic);
        node
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Handles a report of the log worker.
    pub fn log_report(&mut self, now: Now, report: LogReport) {
        if let LogReport::Written { duration, stored_bytes, .. } = report {
            self.log_bytes = stored_bytes;
            self.clients.statistics.borrow_mut().log_written(now.wall, duration);
        }
        self.group.log_report(now, report);
    }

    /// Handles a report of the snapshot worker.
    pub fn snapshot_report(&mut self, now: Now, report: SnapshotReport) {
        if let SnapshotReport::Taken(..) | SnapshotReport::Received(..) = report {
            self.last_save = now.wall;
        }
        self.group.snapshot_report(now, report, &mut self.storage);
    }

    /// The identities in [`StorageRequests::identities`] have been stored, or could not be.
    pub fn identities_stored(&mut self, result: &Result<(), String>) {
        self.peers.identities_stored(result);
    }

    /// Applies the latest membership and the known addresses to the connections and the group.
    fn configure(&mut self, now: Instant) {
        let (membership, peers) = (self.group.replica.membership(), self.group.replica.peers());
        self.peers.configure(now, &peers, membership);
        let members = |uses_tls| {
            let members = membership.members().iter().map(|member| Member {
                id: member.id,
                role: member.role,
                address: self.peers.address(member.id).unwrap_or_default(),
                client_address: self.peers.client_address(member.id, uses_tls),
            });
            members.collect()
        };
        (self.members, self.members_for_tls) = (members(false), members(true));
        self.group.configure(&peers);
        let was_removed = std::mem::replace(&mut self.is_removed, self.group.replica.is_removed());
        // A new member is not in its own configuration at first: the leader sends it a snapshot from before
        // it was added.
        let is_new =
            self.peers.identities.own_added_by().is_none() && self.group.replica.status().leader.is_some();
        if self.is_removed && !was_removed && !is_new {
            self.group.blocked.fail_all(&mut self.group.pending.outcomes);
            self.notices.push(Notice::Removed);
        }
        if was_removed && !self.is_removed {
            self.notices.push(Notice::AddedAgain);
            // The log entry that removed this node was replaced, or a later entry has added the node again.
            // When the node was removed, its blocked clients got an error. Their commands may still be in the
            // replicated queue, and `has_blocking_gap` makes this node remove them.
            self.group.output.has_blocking_gap = true;
        }
    }

    /// Connections to open or close, in this order.
    pub fn take_actions(&mut self) -> Vec<Action> {
        self.actions.append(&mut self.peers.actions);
        std::mem::take(&mut self.actions)
    }

    /// Events that the caller has to log for the operator.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.notices.append(&mut self.peers.notices);
        std::mem::take(&mut self.notices)
    }

    /// The time of the next turn if no event occurs before; `now` if there is work already. It does not cover
    /// a write that is still in [`Node::storage`] because the log worker had no room: the owner must pass it
    /// again.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        // A node that is shutting down handles no further requests. After a pause, they have to wait.
        let serves = self.shutdown.is_none() && !self.is_resuming();
        if self.peers.has_work() || (serves && (self.clients.has_work() || self.has_etcd_work())) {
            return Some(now);
        }
        let clients = self.clients.deadline(now).filter(|_| serves);
        let shutdown = self.shutdown.map(|shutdown| shutdown.deadline);
        let group = self.group.deadline(now, &self.storage);
        let password = self.first_password.as_ref().and_then(|password| password.next_attempt);
        let http = self.http.deadline(now);
        let caches = self.up_to_date_deadline();
        let etcd = self.etcd.notify_at.into_iter().chain(self.etcd_lists.deadline()).min().filter(|_| serves);
        let pause = Some(self.pause.deadline(now));
        let all = [group, self.peers.deadline(), clients, shutdown, password, http, caches, etcd, pause];
        all.iter().flatten().min().copied()
    }

    /// A measure of how busy the node is: the requests in progress, and the replies and log entries since the
    /// last call. It decides whether the server spins before it sleeps.
    pub fn take_activity(&mut self) -> usize {
        std::mem::take(&mut self.group.activity) + self.group.pending.requests.len()
    }
}
