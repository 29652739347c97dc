//! The state of the port, and what the node calls.

use std::rc::Rc;
use std::sync::Arc;

use quorate_base::time::{Instant, Now};
use quorate_commands::{COMMANDS, ClientsInfo, DenialLog, ListenerRole, Rejection};
use quorate_group::{
    Action, Caller, Changes, ClientBatch, ClientPort, ClientsState, ClusterView, ConnectionId,
    ConnectionKind, End, Outcome, Port, Read, Received, RequestNumber,
};
use quorate_raft::{Index, NodeId};
use quorate_store::shards::Shard;
use quorate_store::{PasswordHash, Value};
use quorate_wire::resp::errors::{NO_FIRST_LEADER, NO_LEADER};

use crate::client::Client;
use crate::clients::Clients;
use crate::login::{LACKS_USERS, PROTECTED};
use crate::long_replies::LongReplies;
use crate::other_nodes::OtherNodes;
use crate::restriction::NO_MEMORY;
use crate::shard_logins::ShardLogins;
use crate::shard_subscribers::KnownShard;
use crate::subscriber_reports::SubscriberReports;
use crate::up_to_date::UpToDateCheck;

/// The reply to a client that connects when there are too many.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// The reply to a client that connects from another machine when this node does not know yet whether there is
/// a password.
const NO_LEADER_YET: &[u8] =
    b"-LOADING this node has no leader yet, and does not know whether there is a password; \
try again\r\n";

/// The reply to the first command that is discarded, for a client that has closed only its side.
const DISCARDED: &[u8] = b"-TRYAGAIN nothing was done: this node was paused, and the client has closed its \
side of the connection\r\n";

/// The limits in the settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The largest number of connections.
    pub clients_max: usize,
    /// The longest value that clients may send, in bytes.
    pub value_bytes_max: usize,
    /// The limit for the messages that a subscriber has not read, in bytes.
    pub subscriber_bytes_max: usize,
}

/// The port for clients of Redis.
#[derive(Debug)]
pub struct RedisPort {
    pub(crate) clients: Clients,
    pub(crate) long_replies: LongReplies,
    /// Whether this node can tell clients in time which of their cached values are outdated.
    pub up_to_date: UpToDateCheck,
    /// The outcomes of this turn for clients that may have to get invalidations or messages first.
    pub(crate) postponed: Vec<(ConnectionId, Outcome)>,
    /// The clients whose reads with EVAL_RO can follow the log entry that has stored their scripts.
    ready_readers: Vec<ConnectionId>,
    /// The latest denied requests.
    denials: Arc<DenialLog>,
    pub(crate) known_shard: KnownShard,
    pub(crate) shard_logins: ShardLogins,
    pub(crate) others: OtherNodes,
    pub(crate) reports: SubscriberReports,
    /// Whether a request of a client has succeeded since the start.
    has_served: bool,
    /// The password in the settings. Until it is replicated, it lets a client read the state of this node.
    pub first_password: Option<PasswordHash>,
}

impl RedisPort {
    /// A port without connections.
    pub fn new(limits: Limits, seed: u64) -> RedisPort {
        let Limits { clients_max, value_bytes_max, subscriber_bytes_max } = limits;
        RedisPort {
            clients: Clients::new(clients_max, value_bytes_max, subscriber_bytes_max, seed),
            long_replies: LongReplies::default(),
            up_to_date: UpToDateCheck::default(),
            postponed: Vec::new(),
            ready_readers: Vec::new(),
            denials: Arc::default(),
            known_shard: KnownShard::default(),
            shard_logins: ShardLogins::default(),
            others: OtherNodes::default(),
            reports: SubscriberReports::new(seed),
            has_served: false,
            first_password: None,
        }
    }

    /// What INFO and the monitor show of the clients.
    pub fn state(&self) -> ClientsState {
        ClientsState {
            counts: self.counts(),
            modes: Rc::clone(&self.clients.modes),
            statistics: Rc::clone(&self.clients.statistics),
            subscriptions: Rc::clone(&self.clients.subscriptions),
            tracking: Rc::clone(&self.clients.tracking),
            denials: Arc::clone(&self.denials),
        }
    }

    pub(crate) fn counts(&self) -> ClientsInfo {
        ClientsInfo {
            connected: self.clients.len(),
            connected_max: self.clients.limit,
            blocked: self.clients.paused.len() + self.clients.delayed.len(),
            value_bytes_max: self.clients.value_bytes_max(),
        }
    }

    /// Records that a client uses TLS. Replies with the addresses of nodes then contain those for TLS.
    pub fn set_tls(&mut self, connection: ConnectionId) {
        if let Some(client) = self.clients.get_mut(connection) {
            client.session.set_tls();
        }
    }

    /// Sets the role of the listener to which a client has connected. `node` is this node.
    pub fn set_role(&mut self, connection: ConnectionId, role: ListenerRole, node: NodeId) {
        if let Some(client) = self.clients.get_mut(connection) {
            client.session.set_role(role, node);
        }
    }

    /// Makes all listeners report this version of Redis.
    pub fn report_version(&mut self, version: &str) {
        self.clients.modes.redis_version.get_or_init(|| version.to_owned());
    }

    /// Sets the address of this node to which a client has connected, for CLIENT LIST.
    pub fn set_local_address(&mut self, connection: ConnectionId, address: &str) {
        if let Some(client) = self.clients.get_mut(connection) {
            client.session.set_local_address(address);
        }
    }

    /// Whether a client has subscribed to a channel.
    pub fn has_subscribers(&self) -> bool {
        !self.clients.subscriptions.borrow().is_empty()
    }

    /// Records the last log entry that the reply to a read takes into account, for CLIENT TRACKING.
    pub fn set_read_at(&mut self, client: ConnectionId, index: Index) {
        self.clients.tracking.borrow_mut().set_read_at(client.0 as u64, index);
    }

    /// A job has encoded the replies to a client.
    pub fn job_done(&mut self, client: ConnectionId, values: Vec<Value>) {
        self.long_replies.encoded(client, values);
    }

    /// Ends a turn after its output was sent: accounts for the memory, and closes finished connections.
    pub fn end_turn(&mut self, cluster: &mut ClusterView<'_>) {
        // Their next commands would not be read. Libraries replace a closed connection before they use it.
        if cluster.is_shutting_down() && self.long_replies.is_empty() {
            self.clients.idle().into_iter().for_each(|id| self.close(id, &[], cluster));
        }

        self.clients.end_turn(cluster.sockets().0);
        self.clients.fit_into(cluster.pool());
        self.clients.announce_claim(cluster.pool(), || cluster.promised_bytes());
    }

    /// Records how many bytes the I/O threads buffer.
    pub fn set_io_bytes(&mut self, bytes: usize) {
        self.clients.io_bytes = bytes;
    }

    /// Closes a connection after this output.
    pub(crate) fn close(&mut self, id: ConnectionId, last_output: &[u8], cluster: &mut ClusterView<'_>) {
        self.remove(id, cluster);
        cluster.close(id, last_output.to_vec());
    }

    pub(crate) fn close_killed(&mut self, cluster: &mut ClusterView<'_>) {
        for id in std::mem::take(&mut self.clients.killed) {
            self.close(id, &[], cluster);
        }
    }

    /// Adds the commands that scripts have called to the statistics.
    fn count_script_calls(&self, cluster: &ClusterView<'_>) {
        for (row, count) in cluster.store().interpreter().calls.take_counts() {
            self.clients.statistics.borrow_mut().record_script_calls(&COMMANDS[row], count);
        }
    }

    /// After a pause of the process, they wait like new requests: their clients may have given up.
    fn submit_reads_after_scripts(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        if self.ready_readers.is_empty() || cluster.is_resuming() {
            return;
        }
        for client in self.ready_readers.drain(..) {
            if let Some(reader) = self.clients.get_mut(client) {
                let reads_own_node = reader.settings().is_tracking;
                reader.submit_after_scripts(|reads| {
                    cluster.submit_for_session(now, client, reads, reads_own_node)
                });
            }
        }
    }

    /// Replaces the error for a missing leader by `LOADING`, until this node has served for the first time.
    /// Applications wait for a Redis that is loading, but exit after `CLUSTERDOWN`, which a single server
    /// never sends.
    #[cold]
    fn report_loading(&mut self, client: ConnectionId, outcome: &mut Outcome, cluster: &ClusterView<'_>) {
        let Some(connection) = self.clients.get_mut(client).filter(|it| !it.is_catching_up()) else { return };
        let Outcome::Failed(error) = outcome else {
            // BLPOP can also time out without a leader.
            self.has_served = cluster.reaches_leader();
            return;
        };

        let is_single =
            connection.settings().role == ListenerRole::Single && cluster.store().shard().is_none();
        if is_single && *error == NO_LEADER && cluster.is_loading() {
            *error = NO_FIRST_LEADER.into();
            // Libraries repeat the whole pipeline after `LOADING`, so its later commands must not run.
            connection.session.fence.stop_all_commands();
        }
    }

    /// Handles the received requests of the clients, and submits each client's commands for the store as one
    /// batch. Then delivers the lines for MONITOR, and requests a snapshot if a command has asked for one.
    fn submit_batches(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        cluster.update_clock(now);
        cluster.count_clients(self.counts());
        self.clients.cut_off_since = cluster.cut_off_since();
        let info = cluster.info(now);

        self.clients.handle_requests(now, &info, &mut |client, batch, pipeline| {
            // A read such as EVAL_RO does not reach the log, but its script must, so that EVALSHA finds it on
            // every node. So a `write` that stores the script is submitted first, and the batch waits for it.
            if let Some(write) = quorate_commands::keeping_scripts(cluster.store(), &batch.request.batch)
                && cluster.reaches_leader()
            {
                pipeline.put_after_scripts(batch);
                return cluster.submit_for_session(now, client, ClientBatch::new(write), true);
            }

            // Whether the reply must wait until this node has executed the log entries before it. CLIENT
            // TRACKING needs that for its invalidations. MONITOR shows the commands of a script when this
            // node executes it, and must show the client's next commands after them.
            let reads_own_node = info.tracking.borrow().contains(client.0 as u64)
                || batch.is_write() && !info.modes.monitors.borrow().is_empty();
            cluster.submit_for_session(now, client, batch, reads_own_node)
        });

        self.deliver_monitored(now, cluster);
        if self.clients.modes.wants_snapshot.take() {
            cluster.request_snapshot(now);
        }
    }
}

/// Reports which connections of the port have output to send. Nothing may add output after this in a turn.
pub fn prepare_output(port: &mut RedisPort, cluster: &mut ClusterView<'_>) {
    port.clients.prepare_output(cluster.sockets().1);
}

/// The clients that have sent SHUTDOWN. The port leaves their connections open.
pub fn clients_awaiting_exit(port: &RedisPort) -> Vec<ConnectionId> {
    port.clients.awaiting_exit()
}

/// Replaces the address in `MOVED` by that for clients with TLS.
fn redirect_to_tls(shard: &Shard, reply: &mut Value) {
    if let Value::Error(error) = reply
        && let Some((slot, _)) = error.strip_prefix("MOVED ").and_then(|rest| rest.split_once(' '))
        && let Ok(slot) = slot.parse()
    {
        *reply = quorate_commands::redirection(shard, slot, true).into();
    }
}

impl Port for RedisPort {
    /// Admits a new client, or closes its connection with an error: because of `protected-mode`, or because
    /// there are too many clients or too little memory.
    fn accept(&mut self, now: Instant, id: ConnectionId, caller: Caller<'_>, cluster: &mut ClusterView<'_>) {
        // `awaits_password`: the settings have a first password, but it is not replicated yet.
        // `needs_protection`: `protected-mode` admits this remote client only if there is a password.
        let awaits_password = cluster.awaits_password();
        let needs_protection = !caller.is_local && cluster.is_protected();

        if needs_protection && !awaits_password && cluster.store().users().needs_no_password() {
            // A node without a leader, or one that still has to get the users from the others, may not know
            // of the password yet. It tells the client to try again.
            let is_early = cluster.status().leader.is_none();
            cluster.count_rejection(Rejection::ProtectedMode);
            let reply = if is_early {
                NO_LEADER_YET.to_vec()
            } else if cluster.lacks_users() {
                format!("-{LACKS_USERS}\r\n").into_bytes()
            } else {
                PROTECTED.to_vec()
            };
            cluster.close(id, reply);
        } else if !self.clients.accept(now, id, caller.address) {
            cluster.close(id, TOO_MANY_CLIENTS.to_vec());
        } else {
            // Whether this connection may stay is decided when the first password is replicated.
            if awaits_password && let Some(client) = self.clients.get_mut(id) {
                client.session.await_password(self.first_password, needs_protection);
            }
            // If memory is short, only a few connections are admitted, for administration. One may have to
            // go.
            if let Some(replaced) = self.clients.restrict_if_full(id, cluster.pool()) {
                self.close(replaced, format!("-{NO_MEMORY}\r\n").as_bytes(), cluster);
            }
        }
    }

    fn remove(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        if let Some(number) = self.clients.remove(id) {
            cluster.forget(number);
        }
    }

    fn opened(&mut self, id: ConnectionId) {
        if let Some(target) = self.clients.target(id) {
            target.mark_open();
        }
    }

    fn fail(&mut self, id: ConnectionId, cause: &str, cluster: &mut ClusterView<'_>) {
        match self.clients.target(id) {
            Some(target) => target.fail(cause),
            None => self.remove(id, cluster),
        }
    }

    fn contains(&self, id: ConnectionId) -> bool {
        self.clients.get(id).is_some()
    }

    fn mark_readable(&mut self, id: ConnectionId) {
        self.clients.mark_readable(id);
    }

    fn reads(&mut self, now: Instant, reads: &mut Vec<Read>) {
        self.clients.reads(now, reads);
    }

    fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received) {
        self.clients.receive(id, bytes, received);
    }

    fn output(&mut self, id: ConnectionId) -> Option<&[u8]> {
        if self.clients.target(id).is_some() {
            return self.clients.target_output(id);
        }
        self.clients.get_mut(id).map(|client| client.output.next())
    }

    fn mark_sent(&mut self, id: ConnectionId, count: usize, actions: &mut Vec<Action>) {
        self.clients.mark_sent(id, count, actions);
    }

    fn deadline(&self, now: Instant) -> Option<Instant> {
        let moved = self.known_shard.deadline();
        [
            self.clients.deadline(now),
            self.deadline_for_other_nodes(now),
            self.deadline_for_reports(now),
            moved,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

impl ClientPort for RedisPort {
    fn kind(&self) -> ConnectionKind {
        ConnectionKind::Client
    }

    fn set_certificate_name(&mut self, id: ConnectionId, name: Box<str>) {
        if let Some(client) = self.clients.get_mut(id) {
            client.session.set_certificate_name(name);
        }
    }

    fn has_work(&self, _: &dyn Fn(RequestNumber) -> bool) -> bool {
        self.clients.has_work()
    }

    fn handle_requests(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        self.clients.resume(now.monotonic);
        self.clients.remove_idle(now.monotonic);
        if self.clients.has_work() {
            self.submit_batches(now, cluster);
        }
        self.clients.notices.drain(..).for_each(|notice| cluster.notify(notice));
        self.clients.unblocked.drain(..).for_each(|(number, end)| cluster.unblock(number, end));
        self.close_killed(cluster);
        self.report_subscribers(now, cluster);
    }

    /// Passes the outcome of a request to its client, after adapting errors to the client and noting denials
    /// for ACL LOG. For a subscriber or a client with CLIENT TRACKING, the reply is `postponed` until the
    /// messages and invalidations of this turn are queued.
    fn answer(
        &mut self,
        now: Now,
        client: ConnectionId,
        mut outcome: Outcome,
        cluster: &mut ClusterView<'_>,
    ) {
        if self.clients.get(client).is_some_and(|connection| connection.pipeline.awaits_scripts()) {
            // This request has only stored the script of a read such as EVAL_RO, which can be submitted now.
            // The outcome is ignored, so that EVAL_RO also works while writes are refused.
            self.ready_readers.push(client);
            return self.submit_reads_after_scripts(now, cluster);
        }

        // Until the first success after the start, a missing leader can be reported as `LOADING`, for which
        // applications wait.
        if !self.has_served {
            self.report_loading(client, &mut outcome, cluster);
        }

        // For a client with TLS, `MOVED` must name the TLS address of the other shard.
        let Some(connection) = self.clients.get(client) else { return };
        if let Some(shard) = cluster.store().shard().filter(|_| connection.settings().is_tls) {
            outcome.values_mut().into_iter().flatten().for_each(|reply| redirect_to_tls(shard, reply));
        }

        // Before the first change of the users, the store denies nothing.
        if cluster.store().users().revision() > 0
            && let Outcome::Done(replies) | Outcome::Partial(replies, _) = &outcome
        {
            connection.session.note_denials(replies, &self.denials, cluster.wall_clocks(now).time());
        }

        // A reply must not overtake the invalidations and messages of earlier log entries.
        if connection.gets_pushes_first() && !matches!(outcome, Outcome::Blocked) {
            self.postponed.push((client, outcome));
        } else {
            self.reply_to_client(now, client, outcome, cluster);
        }
    }

    fn end_answers(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        self.deliver_encoded(now);
        self.clients.serve_targets(now, cluster);
    }

    fn deliver_changes(&mut self, now: Now, changes: &Changes, cluster: &mut ClusterView<'_>) {
        self.submit_reads_after_scripts(now, cluster);
        self.check_shard_logins(now.monotonic, cluster);
        self.deliver_monitored(now, cluster);
        self.count_script_calls(cluster);
        self.deliver_invalidations(now, changes, cluster);
        self.check_other_shards(now.monotonic, cluster);
        self.deliver_messages(changes, cluster);
        self.deliver_postponed(now, cluster);
        self.end_moved_subscriptions(now.monotonic, changes);
        self.clients
            .exceed_output_limits(now.monotonic)
            .into_iter()
            .for_each(|id| self.close(id, &[], cluster));
        self.report_subscribers(now, cluster);
        self.inform_other_nodes(now, cluster);
        cluster.count_clients(self.counts());
    }

    fn awaits_changes(&self) -> bool {
        !self.clients.tracking.borrow().is_empty()
    }

    fn mark_closed(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        self.clients.closed(id);
        // A blocked client must leave the queue before the next turn handles a command that adds an element.
        if self.clients.get(id).is_some_and(Client::has_left) {
            self.close(id, &[], cluster);
        } else if let Some(number) = self.clients.get(id).and_then(Client::blocking_request) {
            // If the command need not wait, a client that has closed only its side still gets the reply.
            cluster.unblock(number, End::Shutdown);
        }
    }

    fn is_abandoned(&self, id: ConnectionId) -> bool {
        self.clients.get(id).is_some_and(Client::has_closed_with_requests)
    }

    fn abandoned(&self) -> Vec<ConnectionId> {
        let closed = self.clients.iter().filter(|(_, client)| client.has_closed_with_requests());
        closed.map(|(id, _)| id).collect()
    }

    fn discard(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        let may_reply = self.clients.get(id).is_some_and(Client::is_between_batches);
        self.close(id, if may_reply { DISCARDED } else { &[] }, cluster);
    }

    fn readable(&self) -> Vec<ConnectionId> {
        self.clients.readable().collect()
    }

    fn shut_down(&mut self, _: &mut ClusterView<'_>) {}

    fn is_flushed(&self) -> bool {
        self.long_replies.is_empty() && self.clients.is_flushed()
    }
}
