//! Clients that do not read their replies at present.
//!
//! A connection is *stalled* while too many of its replies are unsent: its requests are not executed. Many
//! libraries send a whole pipeline before they read. So if a stall lasts, the node continues to receive
//! requests, and keeps them in a [`Backlog`](crate::backlog::Backlog). A stalled connection must not delay
//! others either: if they wait for a permit, it gives up its own, and is *parked*. So is a connection that
//! has got a large reply to a write without a permit.
//!
//! Backlogs and parked connections have a common limit: the lowest of the settings
//! `client-query-buffer-limit` and `maxmemory-clients`, and of what the memory of the node allows. If that
//! makes a client wait, the largest connection that has read nothing for a while is ended.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Span};
use quorate_group::{ConnectionId, DISCARD_TIMEOUT, Notice};

use super::{Clients, enqueue};
use crate::client::{Client, Permit};
use crate::client_memory::Usage;
use crate::permits::{PermitSize, Permits};

/// A backlog begins when a client has read nothing for this time. A client that only reads more slowly than
/// it sends has to wait instead.
pub(super) const CHECK_INTERVAL: Span = Span::milliseconds(50);

/// A client that has read nothing for this time can be disconnected if the memory is needed.
pub(super) const STALL_TIMEOUT: Span = Span::milliseconds(2_000);

/// The stalled connections of a node.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// The memory of all backlogs and parked connections, without shared replies, in bytes.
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
        client.stall.is_parked |= client.large_replies.is_some() && client.permit().is_none();
        client.stall.is_parked &= is_listed;
        if let Some(queue) = &mut client.large_replies {
            queue.set_parked(client.stall.is_parked);
        }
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
    /// The memory of backlogs and parked connections, in bytes.
    fn unread_bytes(&self) -> usize {
        self.stalls.bytes + self.shared_replies.parked_bytes().0
    }

    /// How many bytes the memory of the node allows for them, after a reply of `added` bytes was parked.
    fn unread_budget(&self, added: usize) -> usize {
        let (limits, (_, largest)) = (&self.memory.limits, self.shared_replies.parked_bytes());
        limits.unread.saturating_sub(self.waiting.get()) + largest.max(added).min(limits.largest_unread)
    }

    /// The lowest of their limits then, and the setting that causes it.
    fn unread_limit(&self, added: usize) -> (usize, &'static str) {
        self.modes.unread_limit().min((self.unread_budget(added), "memory-budget"))
    }

    /// How many more bytes backlogs and parked connections may use.
    pub(super) fn unread_room(&self) -> usize {
        self.unread_limit(0).0.saturating_sub(self.unread_bytes())
    }

    /// How much of that room the backlogs of blocked clients must leave to stalled ones, in bytes.
    pub(super) fn stall_reserve(&self) -> usize {
        self.unread_limit(0).0 / 2
    }

    /// The connections with a permit for which another one waits.
    fn awaited_permits(&self) -> impl Iterator<Item = ConnectionId> {
        self.memory.permits.iter().flat_map(Permits::awaited)
    }

    /// A stalled connection with a permit for which another one waits, if there is room to park it.
    fn find_parkable(&self) -> Option<ConnectionId> {
        let fits = |client: &Client| {
            let (shared, largest) = client.large_replies.as_ref().map_or((0, 0), |it| it.bytes_to_park());
            self.unread_bytes() + client.held_bytes() + shared <= self.unread_limit(largest).0
        };
        let is_parkable = |client: &Client| client.is_stalled() && fits(client);
        self.awaited_permits().find(|connection| self.get(*connection).is_some_and(is_parkable))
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
            for size in PermitSize::ALL {
                if client.permits[size as usize] == Permit::Assigned {
                    client.permits[size as usize] = Permit::None;
                    self.memory.permits[size as usize].release(connection);
                }
            }
            client.stall.is_parked = true;
            self.memory.account(&mut client.accounted, Usage::default());
            self.stalls.update(connection, client);
        }
        if self.stalls.next_check(now).is_none_or(|at| now < at) {
            return;
        }
        self.stalls.checked_at = Some(now);
        let (has_room, awaited) = (self.unread_room() > 0, self.awaited_permits().collect::<Vec<_>>());
        let (mut is_room_needed, mut largest) = (self.unread_bytes() > self.unread_budget(0), None);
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
            is_room_needed |= !has_room && client.has_more_input() || awaited.contains(connection);
            if stalled_for >= STALL_TIMEOUT {
                // Closing a connection does not free the replies that it shares with others.
                let shared = client.large_replies.as_ref().map_or(0, |queue| queue.bytes_of_others());
                largest = largest.max(Some((client.total_bytes() - shared, *connection)));
            }
        }
        if let Some((_, connection)) = largest.filter(|_| is_room_needed) {
            self.end_stalled(now, connection);
        }
    }

    /// Ends a connection. If the client may still be sending, it gets its replies and an error first.
    fn end_stalled(&mut self, now: Instant, connection: ConnectionId) {
        let (bytes, setting) = self.unread_limit(0);
        let Some(client) = self.connections.get_mut(&connection) else { return };
        self.notices.push(Notice::SlowClient { address: client.state().address.clone() });
        if !client.has_more_input() {
            return self.killed.push(connection);
        }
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
