//! TLS handshakes of the event loop.
//!
//! A handshake takes up to a few milliseconds of CPU time, and many at once would delay heartbeats. So a turn
//! of the event loop continues only a few handshakes, those with other nodes first. A connection that does
//! not complete its handshake in time is closed; this also applies to the handshakes of I/O threads.
//!
//! The node may reject a connection as soon as it is accepted. With TLS, the reply that says why can only be
//! sent after the handshake, so a few of these connections stay open until then.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use log::warn;
use quorate_base::time::{Instant, Now, Span};
use quorate_node::ConnectionId;

use super::event_loop::EventLoop;
use super::repeated::RepeatedWarnings;

/// Maximum number of handshakes that are continued in one turn.
const HANDSHAKES_PER_TURN: usize = 4;

/// Maximum duration of a handshake on an accepted connection. For connections that this node opens, `Node`
/// has a timeout.
const TIMEOUT: Span = Span::milliseconds(5_000);

/// Maximum number of rejected connections that stay open for their reply.
const REJECTED_MAX: usize = 64;

/// Handshakes in progress.
#[derive(Debug, Default)]
pub(super) struct Handshakes {
    /// Connections with an event since the last step of their handshake. The flag is `false` for other nodes,
    /// so that they are sorted before clients.
    ready: BTreeSet<(bool, ConnectionId)>,
    /// The handshake deadlines of accepted connections. The oldest connection comes first.
    deadlines: BTreeMap<ConnectionId, Instant>,
    /// The last replies of the connections that the node has closed during their handshake.
    rejected: BTreeMap<ConnectionId, Vec<u8>>,
    /// Errors of accepted connections, so that the same error is not logged again and again.
    pub(super) warnings: RepeatedWarnings,
}

impl Handshakes {
    /// Starts the timeout for the handshake of an accepted connection.
    pub(super) fn begin(&mut self, now: Instant, id: ConnectionId) {
        self.deadlines.insert(id, now + TIMEOUT);
    }

    /// Schedules the next step of a handshake, after an event for its connection.
    pub(super) fn schedule_step(&mut self, is_client: bool, id: ConnectionId) {
        self.ready.insert((is_client || self.rejected.contains_key(&id), id));
    }

    /// Ends the timeout, because the handshake is complete or the connection is closed.
    pub(super) fn end(&mut self, id: ConnectionId) {
        self.deadlines.remove(&id);
        self.rejected.remove(&id);
    }

    /// Whether an accepted connection has not completed its handshake.
    pub(super) fn is_in_progress(&self, id: ConnectionId) -> bool {
        self.deadlines.contains_key(&id)
    }

    /// The next time at which [`EventLoop::continue_handshakes`] must be called.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        if !self.ready.is_empty() {
            return Some(now);
        }
        let timeout = self.deadlines.first_key_value().map(|(_, deadline)| *deadline);
        [timeout, self.warnings.deadline()].into_iter().flatten().min()
    }

    /// Removes a connection whose handshake has taken too long.
    fn take_expired(&mut self, now: Instant) -> Option<ConnectionId> {
        let oldest = self.deadlines.first_entry().filter(|entry| *entry.get() <= now)?;
        Some(oldest.remove_entry().0)
    }
}

impl EventLoop {
    /// Continues some handshakes, and closes connections whose handshake has taken too long.
    pub(super) fn continue_handshakes(&mut self, now: Now) {
        for _ in 0..HANDSHAKES_PER_TURN {
            let Some((_, id)) = self.state.handshakes.ready.pop_first() else { break };
            let Some(connection) = self.state.connections.get_mut(&id) else { continue };
            let outcome = connection.socket.handshake();
            if let Ok(true) = outcome
                && let Some(reply) = self.state.handshakes.rejected.remove(&id)
            {
                // The reply is lost if the client has left. The connection is closed anyway.
                let _ = connection.socket.write(&reply);
                self.close_rejected(id);
                continue;
            }
            let outcome = outcome.and_then(|is_complete| {
                if is_complete {
                    self.state.handshakes.end(id);
                    self.node.set_certificate_name(id, connection.socket.certificate_name());
                    // Output may have waited for the handshake.
                    self.state.unsent.push(id);
                    connection.report(now, id, &mut self.node)?;
                }
                Ok(())
            });
            if let Err(error) = outcome {
                self.fail_handshake(now, id, &error);
            }
        }
        while let Some(id) = self.state.handshakes.take_expired(now.monotonic) {
            let reason = format!("no TLS handshake within {} s", TIMEOUT.0 / 1_000_000);
            self.fail_handshake(now, id, &io::Error::new(ErrorKind::TimedOut, reason));
        }
        for repeated_error in self.state.handshakes.warnings.take_due(now.monotonic) {
            warn!("closed a connection: {repeated_error}");
        }
    }

    /// Keeps the last reply of a connection until its handshake is complete. Returns `false` if the
    /// connection can be closed now.
    pub(super) fn reject_after_handshake(&mut self, id: ConnectionId, reply: &[u8]) -> bool {
        let is_kept = !reply.is_empty()
            && self.state.handshakes.is_in_progress(id)
            && self.state.connections.contains_key(&id);
        if is_kept {
            self.state.handshakes.rejected.insert(id, reply.to_vec());
            self.limit_rejected();
        }
        is_kept
    }

    /// Closes the oldest rejected connections if there are too many, or if file descriptors are scarce.
    pub(super) fn limit_rejected(&mut self) {
        while let Some((&id, _)) = self.state.handshakes.rejected.first_key_value()
            && (self.state.handshakes.rejected.len() > REJECTED_MAX
                || self.state.connections.len() > self.io.spare_descriptors())
        {
            self.close_rejected(id);
        }
    }

    fn close_rejected(&mut self, id: ConnectionId) {
        self.state.handshakes.end(id);
        self.state.connections.remove(&id);
    }

    /// Logs the error of a handshake, and closes the connection.
    fn fail_handshake(&mut self, now: Now, id: ConnectionId, error: &io::Error) {
        self.warn_of_connection(now, id, error);
        self.fail(now, id, error);
    }

    /// Logs why an accepted connection has failed. `Node` reports those that it has opened.
    pub(super) fn warn_of_connection(&mut self, now: Now, id: ConnectionId, error: &io::Error) {
        let source = match self.state.connections.get(&id) {
            Some(connection) => (!connection.is_opening).then(|| connection.socket.remote_host()),
            None => self.io.remote_host(id),
        };
        let Some(source) = source else { return };
        let warnings = &mut self.state.handshakes.warnings;
        if let Some(error_and_source) = warnings.add(now.monotonic, &error.to_string(), &source) {
            warn!("closed a connection: {error_and_source}");
        }
    }
}
