//! The state of the port, and what the node calls.

use quorate_base::time::{Instant, Now, Span};
use quorate_base::triggers::TriggeredStep;
use quorate_group::{
    Action, Caller, Changes, ClientPort, ClusterView, ConnectionId, ConnectionKind, EtcdCounts, Outcome,
    Port, Read, Received, RequestNumber,
};
use quorate_store::etcd::EtcdKeys;
use quorate_wire::http::{Request, Response};
use quorate_wire::http::{Status, last_response};

use crate::connections::{Connection, EtcdConnections};
use crate::handler::Handler;
use crate::lists::Lists;

/// Answers a request for the metrics, which etcd has at the same port as the keys. The `bool` says whether
/// the client is on this machine.
pub type Metrics = fn(Now, &Request<'_>, bool, &ClusterView<'_>) -> Response;

/// The shortest time between two counts of the watches, which visit every connection that has one.
const COUNT_INTERVAL: Span = Span::milliseconds(500);

/// The port for clients of etcd.
#[derive(Debug)]
pub struct EtcdPort {
    connections: EtcdConnections,
    connections_max: usize,
    lists: Lists,
    /// The latest revision in a response. This node may not have applied it yet.
    reported: u64,
    metrics: Metrics,
    /// When the counts for the dashboard may be published again.
    next_count: Instant,
    /// Whether a client has ever connected. Most nodes have no listener for this port.
    is_in_use: bool,
}

impl EtcdPort {
    /// A port without connections.
    pub fn new(connections_max: usize, metrics: Metrics) -> EtcdPort {
        let (connections, lists) = Default::default();
        EtcdPort {
            connections,
            connections_max,
            lists,
            reported: 0,
            metrics,
            next_count: Instant(0),
            is_in_use: false,
        }
    }

    /// Whether the steps of a turn run.
    fn is_due(&self) -> bool {
        TriggeredStep::EtcdClients.is_due(self.is_in_use)
    }

    fn split<'a>(&'a mut self, cluster: &'a mut ClusterView<'_>) -> (Handler<'a>, &'a mut EtcdConnections) {
        let EtcdPort { connections, lists, reported, metrics, .. } = self;
        let (index, events) = (connections.index.clone(), connections.events.clone());
        let (cluster, buffers_max) = (cluster.reborrow(), connections.bytes_max());
        (Handler { cluster, lists, index, events, reported, buffers_max, metrics: *metrics }, connections)
    }
}

impl Port for EtcdPort {
    fn accept(&mut self, _: Instant, id: ConnectionId, caller: Caller<'_>, cluster: &mut ClusterView<'_>) {
        self.is_in_use = true;
        self.connections.fit_into(cluster);

        if !self.connections.reserve_connection(cluster.pool()) {
            let text = "this node has no memory for another connection";
            return cluster.close(id, last_response(Status::Unavailable, text));
        }
        self.connections.accept(id, caller.is_local, self.connections_max, cluster.sockets().0);
    }

    fn remove(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        self.connections.remove(id).into_iter().flatten().for_each(|number| cluster.forget(number));
    }

    fn contains(&self, id: ConnectionId) -> bool {
        self.connections.contains(id)
    }

    fn mark_readable(&mut self, id: ConnectionId) {
        self.connections.mark_readable(id);
    }

    fn reads(&mut self, _: Instant, reads: &mut Vec<Read>) {
        self.connections.reads(reads);
    }

    fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received) {
        self.connections.receive(id, bytes, received);
    }

    fn output(&mut self, id: ConnectionId) -> Option<&[u8]> {
        self.connections.output(id)
    }

    fn mark_sent(&mut self, id: ConnectionId, count: usize, _: &mut Vec<Action>) {
        self.connections.mark_sent(id, count);
    }

    fn deadline(&self, _: Instant) -> Option<Instant> {
        self.connections.notify_at.into_iter().chain(self.lists.deadline()).min()
    }
}

impl ClientPort for EtcdPort {
    fn kind(&self) -> ConnectionKind {
        ConnectionKind::Etcd
    }

    fn set_certificate_name(&mut self, id: ConnectionId, name: Box<str>) {
        if let Some(connection) = self.connections.connections.get_mut(&id) {
            connection.origin.certificate_name = Some(name);
        }
    }

    fn has_work(&self, is_pending: &dyn Fn(RequestNumber) -> bool) -> bool {
        self.connections.has_work() || self.lists.has_work(&self.connections, is_pending)
    }

    fn handle_requests(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        if !self.is_due() {
            return;
        }

        self.connections.fit_into(cluster);
        self.lists.large.set_buffers_max(self.connections.bytes_max());
        if self.has_work(&|number| cluster.is_pending(number)) {
            let (mut handler, connections) = self.split(cluster);
            handler.handle_requests(now, connections);
        }
    }

    fn answer(&mut self, now: Now, client: ConnectionId, outcome: Outcome, cluster: &mut ClusterView<'_>) {
        let (mut handler, connections) = self.split(cluster);
        handler.answer(now, connections, client, &outcome);
    }

    fn end_answers(&mut self, _: Now, cluster: &mut ClusterView<'_>) {
        if !self.is_due() {
            return;
        }

        let (mut handler, connections) = self.split(cluster);
        handler.end_answers(connections);
    }

    fn deliver_changes(&mut self, now: Now, changes: &Changes, cluster: &mut ClusterView<'_>) {
        if !self.is_due() {
            return;
        }

        let (mut handler, connections) = self.split(cluster);
        handler.deliver_changes(now.monotonic, connections, changes.is_cut_off);
    }

    fn publish_counts(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        if now < self.next_count {
            return;
        }
        self.next_count = now + COUNT_INTERVAL;
        let has_url = !cluster.etcd_url(cluster.id()).is_empty();
        let (handler, EtcdConnections { connections, watching, .. }) = self.split(cluster);
        let keys = handler.etcd_keys();
        let counts = (has_url || keys.is_some() || !connections.is_empty()).then(|| EtcdCounts {
            connections: connections.len(),
            watches: watching.iter().filter_map(|id| connections.get(id)).map(Connection::watch_count).sum(),
            leases: keys.map_or(0, |keys| keys.leases().ids().len()),
            keys: keys.map_or(0, EtcdKeys::key_count),
            revision: keys.map(EtcdKeys::revision),
        });
        cluster.publish_etcd_counts(counts);
    }

    fn awaits_changes(&self) -> bool {
        self.connections.awaits_changes()
    }

    fn mark_closed(&mut self, id: ConnectionId, _: &mut ClusterView<'_>) {
        self.connections.mark_closed(id);
    }

    fn is_abandoned(&self, id: ConnectionId) -> bool {
        self.connections.is_closed(id)
    }

    fn abandoned(&self) -> Vec<ConnectionId> {
        self.connections.closed().collect()
    }

    fn discard(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        self.remove(id, cluster);
        cluster.close(id, Vec::new());
    }

    fn readable(&self) -> Vec<ConnectionId> {
        self.connections.readable().collect()
    }

    fn shut_down(&mut self, cluster: &mut ClusterView<'_>) {
        self.connections.shut_down(cluster.sockets().1);
    }

    fn is_flushed(&self) -> bool {
        self.connections.is_flushed()
    }
}
