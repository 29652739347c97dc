//! Clients that do not read their replies at present.
//!
//! A connection is *stalled* while too many of its replies are unsent: its requests are not executed. Many
//! libraries send a whole pipeline before they read. So if a stall lasts, the node continues to receive
//! requests, and keeps them in a [`Backlog`](crate::backlog::Backlog). A stalled connection must not delay
//! others either: if they wait for a permit, it gives up its own, and is *parked*.
//!
//! Backlogs and parked connections have a common limit, the lower one of the settings
//! `client-query-buffer-limit` and `maxmemory-clients`. If that makes a client wait, the largest connection
//! that has read nothing for a while is ended.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Span};
use quorate_group::{ConnectionId, DISCARD_TIMEOUT, Notice};

use super::{Clients, enqueue};
use crate::client::{Client, Permit};

/// A backlog begins when a client has read nothing for this time. A client that only reads more slowly than
/// it sends has to wait instead.
pub(super) const CHECK_INTERVAL: Span = Span::milliseconds(50);

/// A client that has read nothing for this time can be disconnected if the memory is needed.
pub(super) const STALL_TIMEOUT: Span = Span::milliseconds(2_000);

/// The stalled connections of a node.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// The memory of all backlogs and parked connections, in bytes.
    pub(super) bytes: usize,
    /// The stalled connections that have more input, or use more than their share.
    connections: BTreeSet<ConnectionId>,
    /// `None` before the first check.
    checked_at: Option<Instant>,
}

impl Stalls {
    /// Called after a change of a connection.
    pub(super) fn update(&mut self, connection: ConnectionId, client: &mut Client) {
        let is_listed = client.is_stalled() && client.needs_stall_checks();
        client.stall.is_parked &= is_listed;
        if is_listed != std::mem::replace(&mut client.stall.is_listed, is_listed) {
            client.stall.since = None;
            if is_listed {
                self.connections.insert(connection);
            } else {
                self.connections.remove(&connection);
            }
        }
        let bytes = client.unread_bytes();
        self.bytes = self.bytes + bytes - std::mem::replace(&mut client.stall.accounted, bytes);
    }

    /// A connection was closed.
    pub(super) fn forget(&mut self, connection: ConnectionId, client: &Client) {
        self.connections.remove(&connection);
        self.bytes -= client.stall.accounted;
    }

    /// When the connections are checked next.
    fn next_check(&self, now: Instant) -> Option<Instant> {
        self.connections.first().map(|_| self.checked_at.map_or(now, |at| at + CHECK_INTERVAL))
    }
}

impl Clients {
    /// How many more bytes backlogs and parked connections may use.
    pub(super) fn unread_room(&self) -> usize {
        self.modes.unread_limit().0.saturating_sub(self.stalls.bytes)
    }

    /// A stalled connection with a permit for which another one waits, if there is room to park it.
    fn find_parkable(&self) -> Option<ConnectionId> {
        let fits = |client: &Client| client.is_stalled() && client.held_bytes() <= self.unread_room();
        self.memory.awaited_permits().find(|connection| self.get(*connection).is_some_and(fits))
    }

    /// When [`Clients::handle_stalls`] has work.
    pub(super) fn stall_deadline(&self, now: Instant) -> Option<Instant> {
        if self.find_parkable().is_some() { Some(now) } else { self.stalls.next_check(now) }
    }

    /// Parks connections, begins backlogs, and ends a connection if there is no room for that.
    pub(super) fn handle_stalls(&mut self, now: Instant) {
        while let Some(connection) = self.find_parkable()
            && let Some(client) = self.connections.get_mut(&connection)
        {
            (client.permit, client.stall.is_parked) = (Permit::None, true);
            self.memory.release_permit(connection);
            self.memory.account(std::mem::take(&mut client.accounted), 0);
            self.stalls.update(connection, client);
        }
        if self.stalls.next_check(now).is_none_or(|at| now < at) {
            return;
        }
        self.stalls.checked_at = Some(now);
        let (has_room, is_permit_awaited) =
            (self.unread_room() > 0, self.memory.awaited_permits().count() > 0);
        let (mut is_room_needed, mut largest) = (false, None);
        for connection in &self.stalls.connections {
            let Some(client) = self.connections.get_mut(connection) else { continue };
            let stalled_for = now - *client.stall.since.get_or_insert(now);
            if stalled_for < CHECK_INTERVAL {
                continue;
            }
            if has_room && client.has_more_input() {
                client.begin_backlog();
                enqueue(&mut self.busy, *connection, client);
            }
            let has_permit = client.permit == Permit::Assigned;
            is_room_needed |= !has_room && client.has_more_input() || has_permit && is_permit_awaited;
            if stalled_for >= STALL_TIMEOUT {
                let bytes = client.stall.accounted + if has_permit { client.accounted } else { 0 };
                largest = largest.max(Some((bytes, *connection)));
            }
        }
        if let Some((_, connection)) = largest.filter(|_| is_room_needed) {
            self.end_stalled(now, connection);
        }
    }

    /// Ends a connection. If the client may still be sending, it gets its replies and an error first.
    fn end_stalled(&mut self, now: Instant, connection: ConnectionId) {
        let Some(client) = self.connections.get_mut(&connection) else { return };
        self.notices.push(Notice::SlowClient { address: client.state().address.clone() });
        if !client.has_more_input() {
            return self.killed.push(connection);
        }
        let (bytes, setting) = self.modes.unread_limit();
        client.refuse_rest(&format!(
            "ERR this command and all later ones were not executed: clients that do not read their replies \
             have exceeded the limit of {bytes} bytes (setting {setting})"
        ));
        // It needs some time to send the rest.
        client.stall.since = None;
        self.paused.insert((now + DISCARD_TIMEOUT, connection));
        enqueue(&mut self.busy, connection, client);
    }
}
