//! Keeps the connections within the memory that the pool of the node has for them.

use quorate_base::limits::CLIENTS_BYTES_MAX;
use quorate_base::pool::{Account, Pool, UNLIMITED, for_entry};
use quorate_base::time::{Instant, Span};
use quorate_group::{ConnectionId, Notice};

use super::stalls::CHECK_INTERVAL;
use super::{Clients, enqueue};
use crate::client::bounds;
use crate::reservations::Supply;

/// How long a client may take for a large request or reply while others wait for the memory.
pub(super) const TRANSFER_TIMEOUT: Span = Span::milliseconds(30_000);

/// How long a claim waits for memory that the node can free. Caches make room only when the memory is taken.
const FREEING_TIME: Span = Span::milliseconds(500);

/// How long a claim waits for entries in the log. Without a majority, they are not executed.
const EXECUTION_TIME: Span = Span::milliseconds(5_000);

/// How long other requests wait for an upload, if their memory is spare but not free.
const UPLOAD_TIME: Span = Span::milliseconds(5_000);

/// The missing bytes of further requests count as received, so that a turn stays short.
const EXAMINED_HOLDERS_MAX: usize = 64;

/// Closing a connection with fewer bytes is not worth it.
const CLOSED_BYTES_MIN: usize = 4 << 10;

impl Clients {
    /// The memory of the buffers outside of reservations, in bytes.
    fn unreserved_bytes(&self) -> usize {
        let connections = self.memory.used.allocated + self.stalls.bytes + self.io_bytes;
        connections + self.shared_replies.bytes() + self.waiting.get()
    }

    /// The memory of all buffers, in bytes. The room for replies is left out, because few replies fill it.
    pub(crate) fn used_bytes(&self) -> usize {
        self.unreserved_bytes() + self.reservations.request_bytes
    }

    /// Updates the accounts, and adapts all limits to the pool.
    pub(crate) fn fit_into(&mut self, pool: &Pool) {
        pool.hold(Account::RedisBuffers, self.used_bytes());
        self.modes.buffer_bytes[0].set(self.used_bytes());
        self.account_connections(pool);
        let mut subscriptions = self.subscriptions.borrow_mut();
        let mut tracking = self.tracking.borrow_mut();
        quorate_commands::share_pool(pool, &mut subscriptions, &mut tracking);
        self.memory.set_pool(pool, self.connections.len());
        let request_max = self.memory.request_max();
        self.bounds.request_bytes_max = bounds(self.bounds.bulk_bytes_max).request_bytes_max.min(request_max);
        self.modes.request_bytes_max.set(Some(request_max));
    }

    /// Lets claims wait for the memory that entries in the log may use, and keeps it from later entries. To
    /// be called after [`Clients::fit_into`].
    pub(crate) fn announce_claim(&mut self, pool: &Pool, promised: impl FnOnce() -> Option<usize>) {
        let promised = self.reservations.first_waiting().and_then(|_| promised());
        let unpromised = promised.map_or(UNLIMITED, |bytes| for_entry(pool.free()).saturating_sub(bytes));
        self.reservations.has_changed |=
            std::mem::replace(&mut self.memory.unpromised, unpromised) != unpromised;
        let claimed = self.reservations.first_claimed_bytes(self.memory.reply_max());
        pool.hold(Account::RedisBuffers, self.used_bytes() + claimed);
        let holders =
            self.reservations.holders().take(EXAMINED_HOLDERS_MAX).filter_map(|(_, id)| self.get(id));
        let receiving = holders.filter(|client| !client.waits_for_node());
        let missing = receiving.map(|client| client.room.request_bytes.saturating_sub(client.held_bytes()));
        pool.set_unfilled(claimed + missing.sum::<usize>());
    }

    /// The limit for the messages that wait for all subscribers, in bytes.
    pub(crate) fn messages_bytes_max(&self) -> usize {
        self.memory.spare / 4
    }

    /// What the reservations can have after the node has freed all that it can. Replies that clients have not
    /// read yet decide whether further large replies are allowed.
    pub(super) fn supply(&self) -> Supply {
        let spare = self.memory.spare;
        let unread_max = self.memory.unread_max();

        // `parked` is the memory of connections with a large unsent reply. `stalled` is that of all
        // connections that do not read.
        let (shared, largest) = self.shared_replies.parked_bytes();
        let mut parked = shared;
        let mut stalled = shared;
        for client in self.stalled() {
            parked += if client.stall.is_parked { client.held_bytes() } else { 0 };
            stalled += client.stall.accounted;
        }

        // The largest shared reply is left out, so that it alone cannot stop all short replies.
        let by_settings = self.modes.unread_limit().0.saturating_add(CLIENTS_BYTES_MAX);
        let allows_short = parked - largest < unread_max.min(by_settings);

        let bytes = spare.saturating_sub(self.unreserved_bytes());
        Supply {
            bytes,
            free: bytes,
            spare,
            unpromised: UNLIMITED,
            reply_max: self.memory.reply_max(),
            allows_short,
            allows_long: allows_short && parked < unread_max,
            awaits_readers: !allows_short || stalled > spare / 8,
        }
    }

    /// Lets the connections continue for which there is memory now. A young claim gets only memory that is
    /// really available. The longer the oldest claim has waited, the more of these cautions are dropped.
    ///
    /// A *claim* is the memory that a connection waits for, for a large request or reply. `since` is the time
    /// of the oldest one.
    pub(super) fn grant_claims(&mut self, now: Instant) {
        let Some((since, _)) = self.reservations.first_waiting() else { return };
        let mut supply = self.supply();
        self.close_overdue_request(now, &supply);

        // Requests get only free memory, unless a slow upload holds it.
        if self.request_slower_than(UPLOAD_TIME, now).is_none() {
            supply.free = self.memory.room.saturating_sub(self.unreserved_bytes());
        }
        // Entries in the log keep the memory that they may need.
        if now - since < EXECUTION_TIME {
            supply.unpromised = self.memory.unpromised;
        }
        // The node gets time to free memory before it is handed out.
        if now - since < FREEING_TIME {
            // The elements of a reply can use the memory that the pool keeps free for the execution.
            let free = (self.memory.room + supply.spare / 4).saturating_sub(self.unreserved_bytes());
            supply.bytes = supply.bytes.min(free);
            supply.unpromised = if self.memory.is_exhausted { 0 } else { supply.unpromised };
        }

        for ((_, connection), reservation) in self.reservations.grant(&supply) {
            let client = self.connections.get_mut(&connection).expect("a closed connection has no claim");
            client.grant(now, reservation);
            enqueue(&mut self.busy, connection, client);
        }
    }

    /// When [`Clients::grant_claims`] must be called. The pool changes without an event.
    pub(super) fn claim_deadline(&self, now: Instant) -> Option<Instant> {
        let pause = if self.reservations.has_changed { Span(0) } else { CHECK_INTERVAL };
        self.reservations.first_waiting().map(|_| now + pause)
    }

    /// A client that has not finished its request in this time. Its waits for this node do not count.
    fn request_slower_than(&self, time: Span, now: Instant) -> Option<ConnectionId> {
        let old = self.reservations.holders().take_while(|(since, _)| now - *since >= time);
        old.map(|(_, connection)| connection).find(|connection| {
            let client = &self.connections[connection];
            !client.waits_for_node() && client.room.has_lasted(time, now)
        })
    }

    /// Disconnects a client that has not finished its request in time, if others wait for the memory.
    fn close_overdue_request(&mut self, now: Instant, supply: &Supply) {
        if let Some(connection) = self.request_slower_than(TRANSFER_TIMEOUT, now)
            && !supply.awaits_readers
            && self.reservations.is_starved(supply)
        {
            self.close_slow(connection);
        }
    }

    /// The last resort, for memory that no reservation can hold back: replies to writes, and the minimum
    /// shares of very many connections. Closes the connections that use most before the kernel kills the
    /// node. Elements that have moved from the keys into replies raise the ceiling.
    pub(super) fn enforce_ceiling(&mut self) {
        let (parked, largest) = self.shared_replies.parked_bytes();
        let used = self.memory.used.allocated + self.stalls.bytes + parked - largest;
        let mut excess = used.saturating_sub(self.memory.spare - self.memory.spare / 8);
        if excess == 0 {
            return;
        }
        let sizes =
            self.iter().map(|(id, client)| (!client.output.has_unsent_result(), client.own_bytes(), id));
        let mut sizes: Vec<_> = sizes.filter(|(_, bytes, _)| *bytes >= CLOSED_BYTES_MIN).collect();
        sizes.sort_unstable();
        while excess > 0
            && let Some((_, bytes, connection)) = sizes.pop()
        {
            self.close_slow(connection);
            excess = excess.saturating_sub(bytes);
        }
    }

    fn close_slow(&mut self, connection: ConnectionId) {
        let address = self.connections[&connection].settings().address.clone();
        self.notices.push(Notice::SlowClient { address });
        self.killed.push(connection);
    }
}
