//! The HTTP port of a node: health checks, metrics, and the dashboard.

mod connections;
mod metrics;
mod pages;
mod report;

use quorate_base::time::{Instant, Now};
use quorate_group::{Action, Caller, ClusterView, ConnectionId, Port, Read, Received};
use quorate_raft::NodeId;

use crate::connections::HttpConnections;
pub use crate::pages::metrics;
use crate::report::Reports;
pub use crate::report::send_report;

/// The port for operators and their tools.
#[derive(Debug, Default)]
pub struct Monitor {
    connections: HttpConnections,
    reports: Reports,
}

impl Monitor {
    /// Answers the requests of this turn.
    pub fn answer(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        if self.connections.is_empty() {
            return;
        }
        let (mut actions, mut unsent) = (Vec::new(), Vec::new());
        self.connections.turn(
            now.monotonic,
            &mut |caller| pages::respond(now, caller, &mut self.reports, cluster),
            &mut actions,
            &mut unsent,
        );
        cluster.sockets().0.append(&mut actions);
        cluster.sockets().1.append(&mut unsent);
    }

    /// Another node has sent its report.
    pub fn receive_report(&mut self, now: Now, from: NodeId, text: &str) {
        self.reports.receive(now, from, text);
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
        self.connections.deadline(now)
    }
}
