//! The cluster as a port sees it: where it submits requests, and what it may read of this node.

use std::sync::Arc;

use quorate_base::budget::Budget;
use quorate_base::identity::ClusterId;
use quorate_base::pool::Pool;
use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_commands::{Member, NodeProcess, Rejection};
use quorate_raft::{Index, NodeId, Status, Term};
use quorate_replica::RequestNumber;
use quorate_store::{ClusterTime, Rule, Store, Value};
use serde::Serialize;
use smallvec::SmallVec;

use crate::group::Group;
use crate::members::standing::{Duty, Obstacle};
use crate::notice::Notice;
use crate::peers::clock_check::FineClock;
use crate::peers::{ClientsMessage, ClusterKey, Mac, PeerMessage, Peers};
use crate::ports::buffers::{ConnectionId, ConnectionIds, ConnectionKind};
use crate::ports::info::{ClientsState, EtcdCounts};
use crate::ports::output::{Action, StorageRequests};
use crate::requests::jobs::Job;
use crate::requests::pending::End;
use crate::requests::request::{ClientBatch, Requester};
use crate::requests::shared_changes::SharedChange;

/// The shortest time between two checks of a timeout, whose clock may stand still just before it.
const TIMEOUT_CHECK_MIN: Span = Span::milliseconds(10);

/// The state of a node that its ports share.
#[derive(Debug)]
pub struct Shared {
    /// All members with their addresses, this node included.
    pub members: Arc<[Member]>,
    /// The same, with the addresses for clients that use TLS.
    pub members_for_tls: Arc<[Member]>,
    /// Whether clients on other machines are rejected while no password is set.
    pub is_protected: bool,
    /// Whether the settings have a password for a cluster without users.
    pub has_first_password: bool,
    /// Whether this node was removed from its cluster.
    pub is_removed: bool,
    /// Whether this node has yet to catch up, or to connect with the other members, after its start.
    pub is_starting: bool,
    /// Whether this node is shutting down.
    pub is_shutting_down: bool,
    /// Whether this process has just continued after a pause.
    pub is_resuming: bool,
    /// Since when this node has been without a leader for so long that clients should use another node.
    pub cut_off_since: Option<Instant>,
    /// When the last snapshot was completed, or this node was started.
    pub last_save: WallClock,
    /// The size of the log on the disk, in bytes.
    pub log_bytes: u64,
    /// Assigns the ids of all connections.
    pub connection_ids: ConnectionIds,
    /// Connections to open or close.
    pub actions: Vec<Action>,
    /// Connections with unsent output.
    pub unsent: Vec<ConnectionId>,
    /// Events for the operator.
    pub notices: Vec<Notice>,
    /// What the Redis port shows of its clients.
    pub clients: ClientsState,
    pub(crate) etcd_counts: Option<EtcdCounts>,
    /// The process in which the node runs.
    pub process: NodeProcess,
    pub(crate) fine_clock: FineClock,
    /// Requests that the port for shards takes over in this turn.
    pub(crate) changes: Vec<SharedChange>,
}

impl Shared {
    /// The shared state of a node that starts now. The node fills in the members and its settings afterwards.
    /// Until then, it is protected: clients on other machines are rejected while no password is set.
    /// `last_save` is the time of the start until a snapshot is completed.
    pub fn new(now: Now, process: NodeProcess, clients: ClientsState) -> Shared {
        Shared {
            members: Arc::default(),
            members_for_tls: Arc::default(),
            is_protected: true,
            has_first_password: false,
            is_removed: false,
            is_starting: true,
            is_shutting_down: false,
            is_resuming: false,
            cut_off_since: None,
            last_save: now.wall,
            log_bytes: 0,
            connection_ids: ConnectionIds::default(),
            actions: Vec::new(),
            unsent: Vec::new(),
            notices: Vec::new(),
            clients,
            etcd_counts: None,
            process,
            fine_clock: FineClock::default(),
            changes: Vec::new(),
        }
    }

    /// Whether this node rejects all commands because the first password in its settings is not replicated
    /// yet. Any change of the users ends this state.
    pub fn awaits_password(&self, store: &Store) -> bool {
        self.has_first_password && store.users().revision() == 0
    }
}

/// The only way from a port to the rest of its node. A port can submit requests, and read the store; it can
/// change neither the store nor the state of the consensus core.
pub struct ClusterView<'a> {
    pub(crate) group: &'a mut Group,
    pub(crate) peers: &'a mut Peers,
    pub(crate) shared: &'a mut Shared,
    storage: &'a mut StorageRequests,
}

impl<'a> ClusterView<'a> {
    /// The view of these parts of a node.
    pub fn new(
        group: &'a mut Group,
        peers: &'a mut Peers,
        shared: &'a mut Shared,
        storage: &'a mut StorageRequests,
    ) -> ClusterView<'a> {
        ClusterView { group, peers, shared, storage }
    }

    /// The same view, for a shorter time.
    pub fn reborrow(&mut self) -> ClusterView<'_> {
        ClusterView::new(self.group, self.peers, self.shared, self.storage)
    }
}

/// Requests.
impl ClusterView<'_> {
    /// Submits a request. Its outcome goes to the port of the requester.
    pub fn submit(&mut self, now: Now, requester: Requester, batch: ClientBatch) -> RequestNumber {
        self.group.request(now, requester, batch, self.peers)
    }

    /// Like [`ClusterView::submit`], for a client whose command may block, or that may read what it has
    /// written from the state of this node. `reads_own_node`: whether the reply must wait until this node
    /// has executed the log entries that it takes into account.
    pub fn submit_for_session(
        &mut self,
        now: Now,
        client: ConnectionId,
        batch: ClientBatch,
        reads_own_node: bool,
    ) -> RequestNumber {
        if let Some(scope) = self.shared_scope(&batch) {
            return self.divert(SharedChange { client, batch, scope, arrived_at: now.monotonic });
        }
        let is_cancelled = batch.is_cancelled;
        let number = self.group.request_of_client(now, client, batch, reads_own_node, self.peers);
        if is_cancelled {
            // The removal must precede the commands of the next client.
            self.unblock(number, End::Shutdown);
            self.group.unblock(now, self.peers);
        }
        number
    }

    /// Whether a request has no outcome yet.
    pub fn is_pending(&self, number: RequestNumber) -> bool {
        self.group.is_pending(number)
    }

    /// The time on the clock for timeouts, which stands still during long commands.
    pub fn timeout_clock(&self, now: Instant) -> Instant {
        self.group.pending.time(now)
    }

    /// When to check whether that clock has reached `deadline`.
    pub fn timeout_check(&self, now: Instant, deadline: Instant) -> Instant {
        self.group.pending.reaches(deadline).max(now + TIMEOUT_CHECK_MIN)
    }

    /// The client of a request has disconnected.
    pub fn forget(&mut self, number: RequestNumber) {
        self.group.pending.forget(number);
    }

    /// Ends the wait of a command such as BLPOP.
    pub fn unblock(&mut self, number: RequestNumber, end: End) {
        self.group.pending.unblock(number, end);
    }

    /// Takes a snapshot for BGSAVE, unless the last one is up to date.
    pub fn request_snapshot(&mut self, now: Now) {
        let Status { applied, snapshot, .. } = self.group.replica.status();
        if applied > snapshot {
            self.request_despite_full_disk(applied);
        } else {
            self.shared.last_save = now.wall;
        }
    }

    /// Requests a snapshot up to `index`. If the last one has failed because the disk was full, the first
    /// request only clears that state, so it is repeated.
    fn request_despite_full_disk(&mut self, index: Index) {
        let is_accepted = self.group.snapshots.request(index);
        if !is_accepted {
            self.group.snapshots.request(index);
        }
    }

    /// Lets another thread prepare the replies to a client.
    pub fn start_job(
        &mut self,
        client: ConnectionId,
        work: impl FnOnce() -> Vec<Value> + Send + Sync + 'static,
    ) {
        self.storage.jobs.push(Job::for_replies(client, work));
    }
}

/// The state of this node.
impl ClusterView<'_> {
    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.group.id()
    }

    /// The random id of the cluster. Until this node knows one, the id in its messages and files.
    pub fn cluster_id(&self) -> ClusterId {
        self.group.replica.store().unique_id().map_or(self.peers.cluster(), |unique| unique.id)
    }

    /// The leader, the term and the positions in the log.
    pub fn status(&self) -> Status {
        self.group.replica.status()
    }

    /// The term, if this node leads and has executed all entries of earlier leaders.
    pub fn term_as_current_leader(&self) -> Option<Term> {
        (self.group.leads() && self.group.replica.has_applied_term()).then(|| self.status().term)
    }

    /// The keys and users as this node knows them. It may lack the latest writes, so a request must pass the
    /// [`Barrier`](crate::Barrier) before its answer depends on them.
    pub fn store(&self) -> &Store {
        self.group.replica.store()
    }

    /// See [`Group::budget`].
    pub fn budget(&self) -> Budget {
        self.group.budget()
    }

    /// The memory of this node.
    pub fn pool(&self) -> &Pool {
        self.group.pool()
    }

    /// The present cluster time.
    pub fn time(&self, now: Instant) -> ClusterTime {
        self.group.replica.time(now)
    }

    /// A number that nobody can predict.
    pub fn random_number(&self) -> u64 {
        let mut bytes = [0; 8];
        (self.shared.process.random)(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// The key with which shards prove to each other that they have the secret of this cluster.
    pub fn key_for_shards(&self) -> ClusterKey {
        self.peers.key_for(crate::peers::BETWEEN_SHARDS)
    }

    /// All members with their addresses, this node included.
    pub fn members(&self) -> &[Member] {
        &self.shared.members
    }

    /// Whether the operator has named nodes that this recovered or restored cluster replaces.
    pub fn is_declared_successor(&self) -> bool {
        !self.peers.identities.roster().replaces().is_empty()
    }

    /// The URL of the etcd port of a member; empty if it has none, or if that is unknown.
    pub fn etcd_url(&self, member: NodeId) -> &str {
        self.peers.etcd_url(member)
    }

    /// Whether this node was removed from its cluster.
    pub fn is_removed(&self) -> bool {
        self.shared.is_removed
    }

    /// See [`Shared::cut_off_since`].
    pub fn cut_off_since(&self) -> Option<Instant> {
        self.shared.cut_off_since.filter(|_| !self.reaches_leader())
    }

    /// Whether this node knows the leader, and can send requests to it.
    pub fn reaches_leader(&self) -> bool {
        self.group.reachable_leader(self.peers).is_some()
    }

    /// Whether neither this node nor its leader has stopped using its store.
    pub fn has_usable_data(&self) -> bool {
        self.status().leader.into_iter().chain([self.id()]).all(|node| self.group.is_serving(node))
    }

    /// See [`Shared::is_starting`].
    pub fn is_starting(&self) -> bool {
        self.shared.is_starting
    }

    /// Whether this node is shutting down.
    pub fn is_shutting_down(&self) -> bool {
        self.shared.is_shutting_down
    }

    /// Whether this process has just continued after a pause.
    pub fn is_resuming(&self) -> bool {
        self.shared.is_resuming
    }

    /// Whether clients on other machines are rejected while no password is set.
    pub fn is_protected(&self) -> bool {
        self.shared.is_protected
    }

    /// See [`Shared::awaits_password`].
    pub fn awaits_password(&self) -> bool {
        self.shared.awaits_password(self.store())
    }

    /// Whether the users in the store may lack changes of any age, and so must not grant access: this node
    /// lacks old entries, or executes none until the leader has repaired it.
    pub fn lacks_users(&self) -> bool {
        self.group.has_obstacle(Obstacle::LacksUsers, self.peers)
    }

    /// Whether this node has yet to execute the entries that it has lost, or those from before it joined.
    pub fn lacks_old_entries(&self) -> bool {
        self.group.lacks_old_entries(self.peers)
    }

    /// Computes a code for a statement, which every node of this cluster can verify.
    pub fn sign(&self, statement: &impl Serialize) -> Mac {
        self.peers.sign(statement)
    }

    /// Whether a node of this cluster has computed this code for this statement.
    pub fn verify(&self, statement: &impl Serialize, mac: Mac) -> bool {
        self.peers.verify(statement, mac)
    }
}

/// Output.
impl ClusterView<'_> {
    /// An id for one of several calls on a connection, by which the group identifies its client.
    pub fn new_call_id(&mut self, kind: ConnectionKind) -> ConnectionId {
        self.shared.connection_ids.next(kind)
    }

    /// Sends as many of these bytes as the socket takes at once, and closes the connection.
    pub fn close(&mut self, connection: ConnectionId, last_output: Vec<u8>) {
        self.shared.actions.push(Action::Close(connection, last_output));
    }

    /// The actions for connections, and the connections with unsent output, to append to them.
    pub fn sockets(&mut self) -> (&mut Vec<Action>, &mut Vec<ConnectionId>) {
        (&mut self.shared.actions, &mut self.shared.unsent)
    }

    /// Tells the operator about an event.
    pub fn notify(&mut self, notice: Notice) {
        self.shared.notices.push(notice);
    }

    /// Counts a rejected connection or request.
    pub fn count_rejection(&self, rejection: Rejection) {
        self.shared.clients.statistics.borrow_mut().reject(rejection);
    }

    /// Records that a client uses the etcd API, which shards do not have.
    pub fn count_etcd_request(&self, now: Now) {
        self.shared.clients.statistics.borrow_mut().last_etcd_request = Some(now.monotonic);
    }

    /// Counts work for clients that is not a request. A busy node does not spin before it sleeps.
    pub fn count_activity(&mut self, amount: usize) {
        self.group.activity += amount;
    }

    /// Asks another node for its report for the dashboard, unless its release cannot send one.
    pub fn request_report(&mut self, from: NodeId) {
        self.peers.send_if_supported(from, Rule::DashboardReports, &PeerMessage::ReportRequest);
    }

    /// Sends the report of this node to a node that has requested it.
    pub fn send_report(&mut self, to: NodeId, report: String) {
        self.peers.send(to, &PeerMessage::Report(report.into()));
    }
}

/// The clients of other nodes.
impl ClusterView<'_> {
    /// The other members that are connected, and that understand messages about clients.
    pub fn nodes_with_clients(&self) -> SmallVec<[NodeId; 8]> {
        let members = self.shared.members.iter().map(|member| member.id);
        let serves = self.may(Duty::Serve);
        members.filter(|node| serves && self.peers.supports(*node, Rule::ListenerRoles)).collect()
    }

    /// Whether the leader still gets replies from a node, as far as this node knows.
    pub fn responds(&self, now: Instant, node: NodeId) -> bool {
        !self.group.has_stopped_replying(now, node)
    }

    /// Whether a node is a member.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.shared.members.iter().any(|member| member.id == node)
    }

    /// Whether a node has opened a connection to this one.
    pub fn is_connected_from(&self, node: NodeId) -> bool {
        self.peers.supported(node).is_some()
    }

    /// Whether the send queue for a node is so long that only short messages should be added.
    pub fn is_congested(&self, node: NodeId) -> bool {
        self.peers.is_congested(node)
    }

    /// Sends a message, and returns whether that was possible.
    pub fn send_about_clients(&mut self, to: NodeId, message: ClientsMessage) -> bool {
        self.peers.send_if_supported(to, Rule::ListenerRoles, &PeerMessage::Clients(message))
    }

    /// The number of this node's clients that wait for an element.
    pub fn blocked_count(&self) -> usize {
        self.group.pending.blocked_count()
    }
}
