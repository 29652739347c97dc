//! The HTTP port of a node: health checks, metrics, and the dashboard.

mod busiest;
mod connections;
mod dashboard;
mod history;
mod metrics;
mod pages;
mod report;
mod shards;
mod streams;

use quorate_base::time::{Instant, Now};
use quorate_group::{Action, Caller, ClusterView, ConnectionId, Outcome, Port, Read, Received};
use quorate_raft::NodeId;

use crate::connections::HttpConnections;
use crate::dashboard::Dashboard;
pub use crate::pages::metrics;

/// The port for operators and their tools.
#[derive(Debug, Default)]
pub struct Monitor {
    connections: HttpConnections,
    dashboard: Dashboard,
}

impl Monitor {
    /// Whether [`Monitor::answer`] may answer a request in this turn.
    #[inline]
    pub fn has_request(&self) -> bool {
        !self.connections.is_empty() && self.connections.has_request()
    }

    /// Lets a connection that was just accepted ask only for `/livez` and `/readyz`.
    pub fn limit_to_probes(&mut self, id: ConnectionId) {
        self.connections.limit_to_probes(id);
    }

    /// Records the history when a sample is due, and answers the requests of this turn.
    pub fn answer(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        self.dashboard.turn(now, cluster);
        if self.connections.is_empty() {
            return;
        }
        let (mut actions, mut unsent) = (Vec::new(), Vec::new());
        self.connections.turn(
            now.monotonic,
            &mut |caller| pages::respond(now, caller, &mut self.dashboard, cluster),
            &mut actions,
            &mut unsent,
        );
        cluster.sockets().0.append(&mut actions);
        cluster.sockets().1.append(&mut unsent);
    }

    /// The wait of a request at the barrier has ended.
    pub fn end_wait(&mut self, id: ConnectionId, outcome: &Outcome) {
        self.connections.end_wait(id, outcome);
    }

    /// Sets where browsers find the dashboard of this node.
    pub fn set_url(&mut self, url: Option<String>) {
        self.dashboard.url = url;
    }

    /// Another node has sent its report.
    pub fn receive_report(&mut self, now: Now, from: NodeId, text: &str) {
        self.dashboard.receive_report(now, from, text);
    }

    /// Sends a report about this node to another node that has requested it.
    pub fn send_report(&self, now: Now, to: NodeId, cluster: &mut ClusterView<'_>) {
        let report = self.dashboard.own_report(&cluster.info(now), cluster);
        cluster.send_report(to, report.into_message());
    }
}

impl Port for Monitor {
    fn accept(&mut self, now: Instant, id: ConnectionId, caller: Caller<'_>, cluster: &mut ClusterView<'_>) {
        self.connections.accept(now, id, caller.is_local, cluster.sockets().0);
    }

    fn remove(&mut self, id: ConnectionId, _: &mut ClusterView<'_>) {
        self.connections.remove(id);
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
        self.connections.buffers(id).map(|buffers| buffers.unsent())
    }

    fn mark_sent(&mut self, id: ConnectionId, count: usize, _: &mut Vec<Action>) {
        if let Some(buffers) = self.connections.buffers(id) {
            buffers.mark_sent(count);
        }
    }

    fn deadline(&self, now: Instant) -> Option<Instant> {
        self.connections.deadline(now).into_iter().chain(self.dashboard.deadline()).min()
    }
}
