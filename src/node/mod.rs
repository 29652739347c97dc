//! A complete node without sockets, threads, files and clocks: events and the time go in; bytes for
//! connections, work for the disks and the next deadline come out.
//!
//! [`server`](crate::server) connects it with the operating system, and [`sim`](crate::sim) runs the same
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
pub(crate) mod pending;
mod push_queue;
mod question_pacing;
mod replica_wait;
mod report;
mod session;
#[cfg(test)]
mod session_tests;
mod snapshot_schedule;
mod subscribers;
pub mod turn;
pub(crate) mod up_to_date;

use std::rc::Rc;
use std::sync::Arc;

use crate::commands::{DenialLog, Member, ProcessInfo, SharedStatistics};
use crate::node::blocking::End;
use crate::node::buffers::{ConnectionIds, ConnectionKind};
use crate::node::clients::Clients;
use crate::node::clock_check::{ClockCheck, FineClock};
use crate::node::etcd::EtcdConnections;
use crate::node::first_password::FirstPassword;
use crate::node::http::HttpConnections;
use crate::node::leader_history::LeaderHistory;
use crate::node::long_replies::LongReplies;
use crate::node::peers::{PeerMessage, PeerSettings, Peers};
use crate::node::pending::Outcome;
use crate::node::report::Reports;
use crate::node::up_to_date::UpToDateCheck;
use crate::raft::{Config, Instant, NodeId, Recovered, Span, Status};
use crate::replica::{Now, Replica};
use crate::storage::workers::{LogReport, SnapshotReport};
use crate::store::{
    MemoryLimit, NodeVersions, PasswordHash, Store, SupportedVersions, UnsupportedVersion, WallClock,
};
pub(crate) use blocking::BlockedRequest;
pub use buffers::{Buffers, ConnectionId, Received};
pub(crate) use client::ClientBatch;
pub(crate) use encoding::write_value;
pub(crate) use follower_reads::FollowerReads;
pub use group::Group;
pub use jobs::{Job, JobResult};
pub use notice::{LeaderLoss, Notice};
pub use output::{Action, Read, StorageRequests};
pub(crate) use pending::{NO_LEADER, REMOVED};
pub use snapshot_schedule::SnapshotSchedule;

/// How long a node that is shutting down waits for the end of requests and for its successor.
const SHUTDOWN_TIMEOUT: Span = Span::milliseconds(3_000);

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

/// After this time without a leader, a node may have been removed from the cluster without learning it. So it
/// disconnects its subscribers, and ends the waits of its blocked clients.
const CUT_OFF_AFTER: Span = Span::milliseconds(30_000);

/// A node, without sockets, threads, files and clocks.
pub struct Node {
    id: NodeId,
    clients: Clients,
    pub(crate) peers: Peers,
    http: HttpConnections,
    etcd: EtcdConnections,
    etcd_lists: etcd::Lists,
    /// The latest revision in a response to an etcd client. This node may not have applied it yet.
    etcd_reported: u64,
    /// The largest number of connections to the etcd port.
    etcd_connections_max: usize,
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
    process: fn() -> ProcessInfo,
    random: fn(&mut [u8]),
    is_protected: bool,
    /// The password in the settings.
    first_password: Option<FirstPassword>,
    /// The latest denied requests.
    denials: Arc<DenialLog>,
    /// Whether this node can tell clients in time which of their cached values are outdated.
    pub(crate) up_to_date: UpToDateCheck,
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
    /// Identifies this process, for INFO.
    run_id: [u8; 20],
    /// Counters and latencies since the start of this node, for INFO and monitoring.
    statistics: SharedStatistics,
    /// The size of the log on the disk, in bytes.
    log_bytes: u64,
    leaders: LeaderHistory,
    /// `None` until the node is told to shut down.
    shutdown: Option<Shutdown>,
    /// Whether this node was removed from its cluster.
    is_removed: bool,
    /// Since when this node has known no leader; `None` if it knows one.
    leaderless_since: Option<Instant>,
    /// Term and leader after the last turn.
    last_status: Status,
}

/// The state of a node that is shutting down.
#[derive(Clone, Copy, Debug)]
struct Shutdown {
    deadline: Instant,
    /// The target of the leadership transfer, if this node was the leader.
    successor: Option<NodeId>,
}

impl Node {
    /// A node that has read its disks and has no connections yet.
    pub fn new(setup: Setup, now: Now) -> Node {
        let Setup { config, recovered, store, snapshots, peers, seed, .. } = setup;
        let id = config.id;
        let active = store.version_of_data();
        let mut replica = Replica::new(config, recovered, store, now.monotonic, seed);
        replica.configure_memory_limit(setup.memory_limit);
        let clients =
            Clients::new(setup.clients_max, setup.value_bytes_max, setup.subscriber_bytes_max, seed);
        let mut run_id = [0; 20];
        (setup.random)(&mut run_id);
        let mut node = Node {
            id,
            statistics: Rc::clone(&clients.statistics),
            clients,
            peers: Peers::new(peers, seed),
            http: HttpConnections::default(),
            etcd: EtcdConnections::default(),
            etcd_lists: etcd::Lists::default(),
            etcd_reported: 0,
            etcd_connections_max: setup.clients_max,
            reports: Reports::default(),
            group: Group::new(id, replica, snapshots, setup.request_timeout, seed),
            storage: StorageRequests::default(),
            long_replies: LongReplies::default(),
            members: Arc::default(),
            members_for_tls: Arc::default(),
            process: setup.process,
            random: setup.random,
            is_protected: setup.is_protected,
            first_password: setup
                .first_password
                .map(|password| FirstPassword::new(password, setup.resets_password)),
            denials: Arc::default(),
            up_to_date: UpToDateCheck::default(),
            connection_ids: ConnectionIds::default(),
            actions: Vec::new(),
            notices: Vec::new(),
            unsent: Vec::new(),
            clock_check: ClockCheck::default(),
            fine_clock: FineClock::default(),
            last_save: now.wall,
            run_id,
            log_bytes: setup.log_bytes,
            leaders: LeaderHistory::default(),
            shutdown: None,
            is_removed: false,
            leaderless_since: None,
            last_status: Status::default(),
        };
        node.peers.identities.versions = NodeVersions { supported: setup.versions, active };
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
            self.statistics.borrow_mut().log_written(now.wall, duration);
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

    /// The first part of a turn: handles the input from other nodes and from clients, and lets the consensus
    /// core produce its log write and its messages.
    fn process(&mut self, now: Now) {
        self.activate_version(now);
        self.peers.open_connections(now.monotonic, &mut || self.connection_ids.next(ConnectionKind::Peer));
        // Clients that have disconnected while they waited in BLPOP are removed before the requests of this
        // turn are handled: an LPUSH must not give its element to such a client.
        self.group.unblock(now, &mut self.peers);
        self.receive_from_peers(now);
        if self.shutdown.is_none() {
            self.group.transfer_leadership_if_disk_full(now, &mut self.notices);
            self.receive_from_clients(now);
            self.receive_from_etcd(now);
        }
        self.set_first_password(now);
        self.check_up_to_date(now);
        self.group.submit_queue(now, &mut self.peers);
        self.group.continue_reads(now, &mut self.peers);
        let has_caches = !self.clients.tracking.borrow().is_empty();
        self.group.set_caches(has_caches, &mut self.peers);
        // The store collects published messages and changed keys only while clients of this node need them.
        let has_subscribers = !self.clients.subscriptions.borrow().is_empty();
        self.group.replica.set_subscribers_and_caches(has_subscribers, has_caches);
        self.group.flush(now, &mut self.storage);
    }

    /// Sends the messages of the consensus core before this node executes commands, so that the other nodes
    /// can work at the same time. Returns whether messages were sent. If not, [`Node::deliver`] sends them
    /// later.
    fn send_messages(&mut self, now: Now) -> bool {
        // Messages must wait in two cases: the members have changed, and `peers` does not know the new
        // members yet; or new identities of other nodes are not stored yet.
        let is_possible = !self.group.output.members_changed && self.peers.storing.is_empty();
        let has_messages = is_possible && !self.group.output.peers.is_empty();
        if has_messages {
            self.group.send_messages(&mut self.peers);
            self.peers.end_turn(now.monotonic, &mut self.unsent);
        }
        has_messages
    }

    /// The second part of a turn: executes the commands that were committed.
    fn apply(&mut self, now: Now) {
        self.group.apply(now, &mut self.storage);
    }

    /// Activates the latest cluster version that all members support. A member that is not connected is
    /// assumed to support only the active version. In a new cluster, which has no version yet, such members
    /// do not count: they have no data.
    fn activate_version(&mut self, now: Now) {
        let NodeVersions { supported, active } = self.peers.identities.versions;
        if self.group.replica.version() >= supported.latest || !self.group.leads() {
            return;
        }
        let latest = |member: &Member| match self.peers.supported(member.id) {
            _ if member.id == self.id => supported.latest,
            Some(supported) => supported.latest,
            None => active.unwrap_or(supported.latest),
        };
        let common = self.members.iter().map(latest).min();
        self.group.replica.activate(now, common.unwrap_or_default());
    }

    /// Checks that this node supports the version of its cluster. If not, it must stop at once: it cannot
    /// execute the log.
    ///
    /// # Errors
    ///
    /// The text says which release the node needs.
    fn check_version(&self) -> Result<(), UnsupportedVersion> {
        let active = self.group.replica.store().version_of_data();
        self.peers.identities.versions.supported.check("this node", active)
    }

    /// Asks the leader to set the password in `password-file`. Repeats this until the password is set, or is
    /// ignored because the cluster already has users.
    fn set_first_password(&mut self, now: Now) {
        let Some(password) = &mut self.first_password else { return };
        if self.group.replica.status().leader.is_some() {
            let users = self.group.replica.store().users();
            self.notices.extend(password.check_users(now.monotonic, users));
        }
        if let Some((client, batch)) = password.request(now.monotonic) {
            self.group.request(now, client, batch, &mut self.peers);
        }
    }

    /// The last part of a turn: produces replies, messages and all other output.
    fn deliver(&mut self, now: Now) {
        let active = self.group.replica.store().version_of_data();
        let has_new_version = std::mem::replace(&mut self.peers.identities.versions.active, active) != active;
        // The connections change before the messages of this turn are sent: new members need a connection,
        // and nodes that do not support the new version must be disconnected.
        if std::mem::take(&mut self.group.output.members_changed) || has_new_version {
            self.configure(now.monotonic);
        }
        let is_cut_off = self.check_cut_off(now.monotonic);
        self.group.deliver(now, &mut self.peers);
        if is_cut_off {
            self.group.blocked.give_up_all(&mut self.group.pending.outcomes);
        }
        // Before the first change of the users, the store denies nothing.
        if self.group.replica.store().users().revision() > 0 {
            self.note_denials(now);
        }
        for (client, index) in self.group.pending.read_at.drain(..) {
            self.clients.tracking.borrow_mut().set_read_at(client.0 as u64, index);
        }
        let mut outcomes = std::mem::take(&mut self.group.pending.outcomes);
        for (client, outcome) in outcomes.drain(..) {
            // The first two ids do not belong to clients: this node itself has sent these requests.
            if client == up_to_date::ASKING_CLIENT {
                self.up_to_date.handle_answer(&outcome);
            } else if client == follower_reads::READING_CLIENT {
                self.group.reads.set_answer(outcome);
            } else if client == first_password::RESETTING_CLIENT {
                let password = self.first_password.as_mut();
                self.notices.extend(password.and_then(|password| password.finish_reset(&outcome)));
            } else if client.kind() == ConnectionKind::Etcd {
                self.answer_etcd(now, client, &outcome);
            } else {
                self.reply_to_client(now, client, outcome);
            }
        }
        self.group.pending.outcomes = outcomes;
        self.deliver_encoded(now);
        self.end_etcd_turn();
        // With a gap, some changed keys and published messages are unknown: this node has installed a
        // snapshot, or has restarted.
        let has_gap = std::mem::take(&mut self.group.output.has_message_gap);
        let has_stale_caches = std::mem::take(&mut self.group.has_stale_caches);
        self.deliver_invalidations(has_gap || has_stale_caches);
        self.deliver_messages(has_gap, is_cut_off);
        self.deliver_changes(now.monotonic, is_cut_off);
        self.measure_commit(now.monotonic);
        self.note_leader(now);
        self.notices.extend(self.clock_check.update(now.monotonic, self.wall_clocks(now)));
        self.answer_http(now);
        self.peers.end_turn(now.monotonic, &mut self.unsent);
        self.clients.end_turn(&mut self.actions, &mut self.unsent);
        // New identities of other nodes must be on disk before this turn's output is sent.
        if !self.peers.storing.is_empty() {
            self.storage.identities = Some(self.peers.identities.recorded().clone());
        }
    }

    /// Whether this node has known no leader for so long that it may have been removed without learning it.
    /// Its subscribers and watches would get nothing more, and its blocked clients no elements. Without a
    /// leader, returns `true` once every [`CUT_OFF_AFTER`].
    fn check_cut_off(&mut self, now: Instant) -> bool {
        if self.group.replica.status().leader.is_some() {
            self.leaderless_since = None;
            return false;
        }
        let since = self.leaderless_since.get_or_insert(now);
        let is_cut_off = *since + CUT_OFF_AFTER <= now;
        if is_cut_off {
            *since = now;
        }
        is_cut_off
    }

    /// Records the requests that were denied, for ACL LOG.
    fn note_denials(&mut self, now: Now) {
        let time = self.wall_clocks(now).time();
        for (client, outcome) in &self.group.pending.outcomes {
            if let Outcome::Done(replies) | Outcome::Partial(replies, _) = outcome
                && let Some(client) = self.clients.get_mut(*client)
            {
                client.note_denials(replies, &self.denials, time);
            }
        }
    }

    /// Handles the messages of other nodes, and the changes of the connections to them.
    fn receive_from_peers(&mut self, now: Now) {
        let mut others = Vec::new();
        // Most messages are for the replica and go there directly.
        self.peers.turn(now.monotonic, &mut |from, message| match message {
            PeerMessage::Raft(envelope, clocks) => {
                self.leaders.receive(&envelope);
                self.group.receive_raft(now, from, envelope, clocks);
            }
            message => others.push((from, message)),
        });
        // A large message may be the reply to a client's request, which must not time out while the message
        // arrives.
        for from in std::mem::take(&mut self.peers.sending_large) {
            self.group.pending.extend_timeouts(now.monotonic, from);
        }
        for (from, message) in others {
            match message {
                PeerMessage::ReportRequest => self.send_report(now, from),
                PeerMessage::Report(text) => self.receive_report(now, from, &text),
                PeerMessage::ClientAddress(address) => {
                    // `members` contains the address, so `configure` has to update it.
                    self.group.output.members_changed |= self.peers.set_client_address(from, address);
                }
                PeerMessage::ClientAddresses(addresses) => {
                    self.group.output.members_changed |= self.peers.set_client_addresses(from, addresses);
                }
                PeerMessage::EtcdUrl(url) => self.peers.set_etcd_url(from, url),
                message => self.group.receive(now, from, message, &mut self.peers),
            }
        }
        if std::mem::take(&mut self.peers.has_lost_data) {
            self.group.replica.data_lost();
        }
        for peer in std::mem::take(&mut self.peers.lost) {
            self.group.disconnected(now, peer);
            if self.shutdown.is_some_and(|shutdown| shutdown.successor == Some(peer)) {
                self.choose_successor(now);
            }
        }
        for peer in std::mem::take(&mut self.peers.connected) {
            self.group.connected(now, peer, &mut self.peers);
        }
    }

    /// Handles the requests of clients, and closes connections: those that have kept a permit for too long,
    /// and those that CLIENT KILL has selected.
    fn receive_from_clients(&mut self, now: Now) {
        while let Some(connection) = self.clients.find_expired_permit(now.monotonic) {
            let address = self.clients.get_mut(connection).map(|client| client.state().address.clone());
            self.notices.push(Notice::SlowClient { address: address.unwrap_or_default() });
            self.forget_client(connection);
            self.actions.push(Action::Close(connection, Vec::new()));
        }
        self.clients.resume(now.monotonic);
        self.clients.remove_idle(now.monotonic);
        if self.clients.has_work() {
            self.fine_clock.update(now.monotonic, self.wall_clocks(now).time());
            let info = self.info(now);
            let tracking = Rc::clone(&self.clients.tracking);
            self.clients.handle_requests(now, &info, &mut |client, batch| {
                let has_cache = tracking.borrow().contains(client.0 as u64);
                self.group.request_of_client(now, client, batch, has_cache, &mut self.peers)
            });
            self.deliver_monitored();
            if self.clients.modes.wants_snapshot.take() {
                self.request_snapshot(now);
            }
        }
        self.notices.append(&mut self.clients.notices);
        for (number, end) in std::mem::take(&mut self.clients.unblocked) {
            self.group.blocked.end(number, end);
        }
        for connection in std::mem::take(&mut self.clients.killed) {
            self.forget_client(connection);
            self.actions.push(Action::Close(connection, Vec::new()));
        }
    }

    /// Takes a snapshot for BGSAVE, unless the last one is up to date.
    fn request_snapshot(&mut self, now: Now) {
        let Status { applied, snapshot, .. } = self.group.replica.status();
        if applied > snapshot {
            // If the disk was full, the first request only clears this state.
            let _ = self.group.snapshots.request(applied) || self.group.snapshots.request(applied);
        } else {
            self.last_save = now.wall;
        }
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
        // A node that is shutting down handles no further requests.
        let serves = self.shutdown.is_none();
        if self.peers.has_work() || (serves && (self.clients.has_work() || self.has_etcd_work())) {
            return Some(now);
        }
        let clients = self.clients.deadline(now).filter(|_| serves);
        let shutdown = self.shutdown.map(|shutdown| shutdown.deadline);
        let group = self.group.deadline(now, &self.storage);
        let password = self.first_password.as_ref().and_then(|password| password.next_attempt);
        let http = self.http.deadline(now);
        let caches = self.up_to_date_deadline();
        let etcd = self.etcd.notify_at.into_iter().chain(self.etcd_lists.deadline).min().filter(|_| serves);
        let all = [group, self.peers.deadline(), clients, shutdown, password, http, caches, etcd];
        all.iter().flatten().min().copied()
    }

    /// A measure of how busy the node is: the requests in progress, and the replies and log entries since the
    /// last call. It decides whether the server spins before it sleeps.
    pub fn take_activity(&mut self) -> usize {
        std::mem::take(&mut self.group.activity) + self.group.pending.requests.len()
    }

    /// Begins to shut down: transfers the leadership and completes the requests in progress.
    pub fn shut_down(&mut self, now: Now) {
        if self.shutdown.is_none() {
            self.group.blocked.end_all(End::Shutdown);
            self.etcd.shut_down(&mut self.unsent);
            self.shutdown = Some(Shutdown { deadline: now.monotonic + SHUTDOWN_TIMEOUT, successor: None });
            self.choose_successor(now);
        }
    }

    /// If this node leads, transfers the leadership before the node ends. If the successor ends, too, this is
    /// called again.
    fn choose_successor(&mut self, now: Now) {
        let successor = self.group.replica.transfer_leadership(now);
        self.notices.push(Notice::ShuttingDown { successor });
        self.shutdown = self.shutdown.map(|shutdown| Shutdown { successor, ..shutdown });
    }

    /// Whether the shutdown is complete.
    pub fn is_shut_down(&self, now: Now) -> bool {
        let Some(Shutdown { deadline, successor }) = self.shutdown else { return false };
        // Until a heartbeat of the successor arrives, the successor may still need this node's vote.
        let leader = self.group.replica.status().leader;
        let is_replaced = successor.is_none() || leader.is_some_and(|leader| leader != self.id);
        let is_done = is_replaced
            && self.group.is_idle()
            && self.long_replies.is_empty()
            && self.peers.is_flushed()
            && self.clients.is_flushed()
            && self.etcd.is_flushed();
        is_done || deadline <= now.monotonic
    }
}
