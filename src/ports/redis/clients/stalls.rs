//! Clients that do not read their replies at present.
//!
//! A connection is *stalled* while too many of its replies are unsent, or while its MIGRATE waits for the
//! other server: its requests are not executed. Many libraries send a whole pipeline before they read. So if
//! a stall lasts, the node continues to receive requests, and keeps them in a
//! [`Backlog`](crate::backlog::Backlog). A connection with a large unsent reply is *parked*: its memory does
//! not lower the shares of the others.
//!
//! Backlogs and parked connections have a common limit: the lowest of the settings
//! `client-query-buffer-limit` and `maxmemory-clients`, and of what the memory of the node allows. If that
//! makes a client wait, the largest connection that has read nothing for a while is ended. The reply to a
//! write cannot be requested again, so it is kept for much longer.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Span};
use quorate_group::{ConnectionId, DISCARD_TIMEOUT, Notice};

use super::budget::TRANSFER_TIMEOUT;
use super::{Clients, enqueue};
use crate::client::Client;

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
    /// Updates the list of stalled connections and their memory total, after a change of one connection.
    ///
    /// A connection is *stalled* while its requests wait for its client to read replies, or for the target of
    /// its MIGRATE. It is *listed* for regular checks if it also has more input or a large unsent reply. With
    /// such a reply, it is *parked*: its memory counts in this total, and does not lower the shares of the
    /// other connections.
    pub(super) fn update(&mut self, connection: ConnectionId, client: &mut Client) {
        let needs_checks = client.needs_stall_checks();
        // The usual case: the connection is not listed, and has no bytes in the total (`accounted`).
        if !needs_checks && !client.stall.is_listed && client.stall.accounted == 0 {
            return;
        }

        let is_listed = needs_checks && client.is_stalled();
        // A connection stays parked until its stall ends.
        let has_large_reply = client.output.large_replies.is_some();
        client.stall.is_parked = is_listed && (client.stall.is_parked || has_large_reply);
        if let Some(queue) = &mut client.output.large_replies {
            queue.set_parked(client.stall.is_parked);
        }

        // The timers start again whenever the connection enters or leaves the list.
        if is_listed != client.stall.is_listed {
            client.stall.is_listed = is_listed;
            client.stall.since = None;
            client.stall.listed_at = None;
            if is_listed {
                self.connections.insert(connection);
            } else {
                self.connections.remove(&connection);
            }
        }

        let bytes = client.unread_bytes();
        self.bytes = self.bytes + bytes - client.stall.accounted;
        client.stall.accounted = bytes;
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

    /// How many bytes the memory of the node allows for them.
    fn unread_budget(&self) -> usize {
        let (_, largest) = self.shared_replies.parked_bytes();
        self.memory.unread_max().saturating_sub(self.waiting.get()) + largest.min(self.memory.spare / 4)
    }

    /// The lowest of their limits, and the setting that causes it.
    fn unread_limit(&self) -> (usize, &'static str) {
        self.modes.unread_limit().min((self.unread_budget(), "memory-budget"))
    }

    /// How many more bytes backlogs and parked connections may use.
    pub(super) fn unread_room(&self) -> usize {
        self.unread_limit().0.saturating_sub(self.unread_bytes())
    }

    /// How much of that room the backlogs of blocked clients must leave to stalled ones, in bytes.
    pub(super) fn stall_reserve(&self) -> usize {
        self.unread_limit().0 / 2
    }

    /// The stalled connections that have more input, or use more than their share.
    pub(super) fn stalled(&self) -> impl Iterator<Item = &Client> {
        self.stalls.connections.iter().filter_map(|connection| self.get(*connection))
    }

    /// When [`Clients::handle_stalls`] has work.
    pub(super) fn stall_deadline(&self, now: Instant) -> Option<Instant> {
        self.stalls.next_check(now)
    }

    /// Checks the *stalled* connections, which wait for their client to read or for the target of MIGRATE,
    /// once in [`CHECK_INTERVAL`]. If such a client still sends, its requests are received into a *backlog*.
    /// If memory is lacking for that, or for other clients, ends one connection.
    pub(super) fn handle_stalls(&mut self, now: Instant) {
        if self.stalls.next_check(now).is_none_or(|at| now < at) {
            return;
        }
        self.stalls.checked_at = Some(now);

        let has_room = self.unread_room() > 0;
        let supply = self.supply();
        // Whether another client's large request or reply waits for memory that stalled clients hold.
        let is_starving = supply.awaits_readers && self.reservations.is_starved(&supply);
        let mut is_room_needed = is_starving || self.unread_bytes() > self.unread_budget();
        let mut largest = None;

        for connection in &self.stalls.connections {
            let Some(client) = self.connections.get_mut(connection) else { continue };
            // `stalled_for` starts again whenever the client reads something; `listed_for` does not. So the
            // latter also catches a client that reads very slowly.
            let stalled_for = now - *client.stall.since.get_or_insert(now);
            let listed_for = now - *client.stall.listed_at.get_or_insert(now);

            // This client may send its whole pipeline before it reads, so its requests must be received.
            if stalled_for >= CHECK_INTERVAL && client.input.has_more_requests() {
                if has_room {
                    client.input.begin_backlog();
                    enqueue(&mut self.busy, *connection, client);
                } else {
                    is_room_needed = true;
                }
            }

            // The reply to a write cannot be requested again. So such a connection is ended later than
            // others, and only if there is no other candidate. Among equals, the largest is ended.
            let loses_result = client.output.has_unsent_result() && !client.input.has_more_requests();
            let may_be_ended = stalled_for >= STALL_TIMEOUT && !loses_result;
            let is_overdue = is_starving && listed_for >= TRANSFER_TIMEOUT;
            if may_be_ended || is_overdue {
                largest = largest.max(Some((!loses_result, client.own_bytes(), *connection)));
            }
        }

        if is_room_needed && let Some((.., connection)) = largest {
            self.end_stalled(now, connection);
        }
    }

    /// Ends a connection. If the client may still be sending, it gets its replies and an error first.
    fn end_stalled(&mut self, now: Instant, connection: ConnectionId) {
        let (bytes, setting) = self.unread_limit();
        let Some(client) = self.connections.get_mut(&connection) else { return };
        self.notices.push(Notice::SlowClient { address: client.settings().address.clone() });
        if !client.input.has_more_requests() {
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
