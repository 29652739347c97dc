//! A complete node without sockets, threads, files and clocks: events and the time go in; bytes for
//! connections, work for the disks and the next deadline come out.
//!
//! The server and the simulator must run the same code, or the simulator would test a copy. So all decisions
//! are here or below, and only the input and output are outside. For example, the bytes of a SET arrive in
//! [`Node::receive`], a turn puts a log write into [`Node::storage`], and when a majority has stored the
//! entry, a later turn puts `+OK` into [`Node::output`].
//!
//! **Invariant:** the same setup, events and times give the same output. So a seed repeats a simulation.
//!
//! `server` connects the node with the operating system, and `sim` with a simulated network, simulated disks
//! and virtual time. The node itself only connects its parts:
//!
//! * [`Group`]: one Raft group with its replica, the requests in progress, and the snapshot schedule.
//! * [`Peers`]: the connections with other nodes, from the handshake on.
//! * [`Ports`]: the connections of Redis clients, of etcd clients, of the monitor, and of other shards.
//!
//! The owner of a node (`server` or `sim`) repeats these steps:
//!
//! 1. report what has happened: new and lost connections, finished work of the disks;
//! 2. run a turn of the node with [`turn::run`];
//! 3. wait for the next event, or until [`Node::deadline`].

mod connections;
mod declaration;
mod failover;
mod isolation;
mod leader_history;
mod ports;
mod process_pause;
mod restarts;
mod shutdown;
pub mod turn;

use quorate_base::time::{Instant, Now, Span};
pub use quorate_commands::ListenerRole;
use quorate_commands::{Batch, NodeInfo, NodeProcess, ProcessInfo};
use quorate_group::auto_membership::message::INQUIRIES;
use quorate_group::auto_membership::{AutoMembership, InquirySettings};
use quorate_group::peers::{ClientAddresses, PeerSettings, Peers};
use quorate_group::workers::{LogReport, SnapshotReport};
pub use quorate_group::{
    Action, Buffers, ConnectionId, ConnectionKind, DiskRecord, DiskRecordFile, DiskSpace, Group, Job,
    JobResult, LeaderLoss, Lineage, Measurement, Notice, Origin, Read, Received, Roster, SnapshotSchedule,
    StorageRequests, Successor, Task, auto_membership, expect_shard, hold_version, inviter, is_probe, peers,
    recovery, set_whole_room, take_no_turns, test_faults, workers,
};
use quorate_group::{
    Barrier, CatchUp, ClientBatch, ClientPort, ClockCheck, ClusterView, Duty, Freshness, Integrity, Port,
    Requester, Shared, Silence, Timer, Timers,
};
use quorate_raft::{Config, NodeId, Recovered};
use quorate_redis::Limits;
pub use quorate_redis::clients_awaiting_exit;
use quorate_replica::Replica;
use quorate_store::{MemoryLimit, NodeVersions, PasswordHash, Store, SupportedVersions};

use crate::declaration::Declaration;
use crate::isolation::Isolation;
use crate::leader_history::LeaderHistory;
pub use crate::ports::Ports;
use crate::process_pause::PauseDetector;
use crate::restarts::Start;
use crate::shutdown::Shutdown;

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
    /// Consensus, store and requests in progress.
    pub group: Group,
    /// The connections with the other nodes.
    pub peers: Peers,
    /// Adds, replaces and removes members, if it is enabled.
    pub auto_membership: AutoMembership,
    /// The connections with clients.
    pub ports: Ports,
    /// Work for the disks and for other threads.
    pub storage: StorageRequests,
    /// Whether this process has just continued after a pause.
    pub pause: PauseDetector,
    shared: Shared,
    clock_check: ClockCheck,
    leaders: LeaderHistory,
    isolation: Isolation,
    declaration: Declaration,
    save_barrier: Barrier,
    start: Start,
    /// `None` until the node is told to shut down.
    shutdown: Option<Shutdown>,
}

fn inquiry_settings(peers: &PeerSettings) -> InquirySettings {
    let mut key = peers.key.clone();
    key.cluster = INQUIRIES;
    InquirySettings {
        id: peers.id,
        incarnation: peers.identities.incarnation(),
        name: peers.cluster_name.clone(),
        peers: peers.addresses.clone(),
        key,
        election_timeout: peers.election_timeout,
    }
}

impl Node {
    /// Builds a node from its settings and the state that was recovered from its disk. It has no connections
    /// yet.
    pub fn new(setup: Setup, now: Now) -> Node {
        let Setup { config, recovered, store, snapshots, peers, seed, .. } = setup;
        let id = config.id;
        let election_timeout = config.election_timeout;

        // The cluster version that the stored data needs.
        let active = store.version_of_data();

        // These parts come first, because the replica and the connections take over `config` and `peers`.
        let pause = PauseDetector::new(now.monotonic, config.election_timeout);
        let silence = Silence::new(&config);
        let isolation = Isolation::new(config.election_timeout);
        let integrity = Integrity::new(&config);
        let auto_membership = AutoMembership::new(inquiry_settings(&peers), config.voters.clone(), !seed);

        let mut replica = Replica::new(config, recovered, store, now.monotonic, seed);
        replica.enable_fast_failover();
        replica.enable_low_latency();
        replica.configure_memory_limit(setup.memory_limit);

        let Setup { clients_max, value_bytes_max, subscriber_bytes_max, .. } = setup;
        let mut ports = Ports::new(Limits { clients_max, value_bytes_max, subscriber_bytes_max }, seed);
        ports.redis.set_patience(election_timeout);

        // `run_id` identifies this process. `shared` is the state that the ports and the group both use.
        let mut run_id = [0; 20];
        (setup.random)(&mut run_id);
        let process = NodeProcess { run_id, secret_tag: 0, info: setup.process, random: setup.random };
        let mut shared = Shared::new(now, process, ports.redis.state());
        shared.is_protected = setup.is_protected;
        shared.log_bytes = setup.log_bytes;
        shared.has_first_password = setup.first_password.is_some();

        let mut node = Node {
            id,
            group: Group::new(id, replica, snapshots, setup.request_timeout, seed),
            peers: Peers::new(peers, seed),
            auto_membership,
            ports,
            storage: StorageRequests::default(),
            pause,
            shared,
            clock_check: ClockCheck::default(),
            leaders: LeaderHistory::default(),
            isolation,
            save_barrier: Barrier::default(),
            declaration: Declaration::new(setup.first_password, setup.resets_password),
            start: Start::default(),
            shutdown: None,
        };

        // The constructors of the parts have set defaults for these. `secret_tag` shows whether two nodes
        // have the same secret.
        node.peers.identities.versions = NodeVersions { supported: setup.versions, active };
        node.group.silence = silence;
        node.group.integrity = integrity;
        node.shared.process.secret_tag = node.parts().1.key_for_shards().tag();
        node.ports.redis.first_password = setup.first_password;

        // No member's identity is forgotten until the first turn knows that the log has lost no entries
        // (R38).
        node.peers.identities.keeps_records = true;

        // Tell the connections about the recovered members.
        node.group.output.members_changed = true;
        node.group.apply_membership(now.monotonic, &mut node.peers, &mut node.shared);
        node
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Announces where clients in Sentinel mode reach the keys of this node, and its Sentinel. That is needed
    /// if its listeners have roles.
    pub fn announce_for_sentinel(&mut self, now: Instant, addresses: [ClientAddresses; 2]) {
        self.peers.set_sentinel_addresses(self.id, addresses);
        self.group.apply_membership(now, &mut self.peers, &mut self.shared);
    }

    fn may(&self, duty: Duty) -> bool {
        self.group.may(duty, &self.peers)
    }

    /// The ports, and the rest of the node as they see it.
    fn parts(&mut self) -> (&mut Ports, ClusterView<'_>) {
        (
            &mut self.ports,
            ClusterView::new(&mut self.group, &mut self.peers, &mut self.shared, &mut self.storage),
        )
    }

    /// Calls `step` with each port whose clients read and write keys.
    fn for_each_port(&mut self, mut step: impl FnMut(&mut dyn ClientPort, &mut ClusterView<'_>)) {
        let (ports, mut cluster) = self.parts();
        ports.for_clients_mut().for_each(|port| step(port, &mut cluster));
    }

    /// The state of this node, as commands such as CONFIG SET see it.
    pub fn info(&mut self, now: Now) -> NodeInfo {
        self.parts().1.info(now)
    }

    /// Submits commands that no client has sent. Their replies are dropped.
    pub fn submit(&mut self, now: Now, batch: Batch) {
        self.group.request(now, Requester::Nobody, ClientBatch::new(batch), &mut self.peers);
    }

    /// Begins or continues a wait until this node has executed all confirmed writes. Returns whether it has
    /// done so when the wait ends, and `None` before.
    pub fn catch_up_for_save(&mut self, now: Now) -> Option<bool> {
        let result = self.save_barrier.passed(CatchUp::Complete);
        if result.is_some() {
            self.save_barrier.reset();
        } else if !self.save_barrier.is_waiting() {
            let batch = self.save_barrier.begin(CatchUp::Complete);
            self.parts().1.submit(now, Requester::Save, batch);
        }
        result.map(|freshness| freshness == Freshness::Current)
    }

    /// Takes a snapshot, unless the last one is up to date.
    pub fn request_snapshot(&mut self, now: Now) {
        self.parts().1.request_snapshot(now);
    }

    /// Handles the result of a job.
    pub fn job_done(&mut self, result: JobResult) {
        if let Some((client, values)) = self.group.job_done(result) {
            self.ports.redis.job_done(client, values);
        }
    }

    /// Handles a report of the log worker.
    pub fn log_report(&mut self, now: Now, report: LogReport) {
        if let LogReport::Written { duration, stored_bytes, .. } = report {
            self.shared.log_bytes = stored_bytes;
            self.shared.clients.statistics.borrow_mut().log_written(now.wall, duration);
        }
        self.group.log_report(now, report);
    }

    /// Handles a report of the snapshot worker.
    pub fn snapshot_report(&mut self, now: Now, report: SnapshotReport) {
        if let SnapshotReport::Taken(..) | SnapshotReport::Received(..) = report {
            self.shared.last_save = now.wall;
        }
        self.group.snapshot_report(now, report, &mut self.storage);
    }

    /// The identities in [`StorageRequests::identities`] have been stored, or could not be.
    pub fn identities_stored(&mut self, result: &Result<(), String>) {
        self.peers.identities_stored(result);
    }

    /// Connections to open or close, in this order.
    pub fn take_actions(&mut self) -> Vec<Action> {
        self.shared.actions.append(&mut self.peers.actions);
        std::mem::take(&mut self.shared.actions)
    }

    /// Events that the caller has to log for the operator.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.record_link_failures();
        self.shared.notices.append(&mut self.peers.notices);
        std::mem::take(&mut self.shared.notices)
    }

    /// When the next turn is due if no event occurs before: `now` if there is work already, and otherwise the
    /// earliest timer of the node's parts.
    ///
    /// The result does not cover a log write that is still in [`Node::storage`] because the log thread's
    /// queue was full. The caller must pass that write to the thread again.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        // While the node takes no requests, as after a pause, the ports for clients are ignored. Their
        // waiting requests would otherwise ask for turns without end.
        let serves = self.may(Duty::TakeRequests);
        let ports = || self.ports.for_clients().filter(|_| serves);

        // With this, a port can ask whether the request with a number is still in progress.
        let is_pending = |number| self.group.is_pending(number);
        if self.peers.has_work() || ports().any(|port| port.has_work(&is_pending)) {
            return Some(now);
        }

        let mut timers = Timers::of(&self.group, now, &self.storage);
        timers.set(Timer::Connections, self.peers.deadline());
        timers.set(Timer::AutoMembership, self.auto_membership.deadline());
        timers.set(Timer::Clients, ports().filter_map(|port| port.deadline(now)).min());
        timers.set(Timer::CacheCheck, self.ports.redis.up_to_date_deadline());
        timers.set(Timer::Monitor, self.ports.monitor.deadline(now));
        timers.set(Timer::Shards, self.ports.shards.deadline(now));
        timers.set(Timer::Declaration, self.declaration.deadline());
        timers.set(Timer::Pause, Some(self.pause.deadline(now)));
        timers.set(Timer::Shutdown, self.shutdown_deadline());
        timers.next_deadline()
    }

    /// A measure of how busy the node is: the requests in progress, and the replies and log entries since the
    /// last call. It decides whether the server spins before it sleeps.
    pub fn take_activity(&mut self) -> usize {
        std::mem::take(&mut self.group.activity) + self.group.pending.active_count()
    }
}
