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

    /// Computes how much memory is available for large requests and replies (*reservations*), and whether
    /// further large replies are allowed. That depends on the replies that clients have not read yet. All
    /// sizes are in bytes.
    ///
    /// The result assumes that the node has freed all that it can (`spare`). `grant_claims` lowers `bytes`,
    /// `free` and `unpromised` to what is available at the moment.
    pub(super) fn supply(&self) -> Supply {
        let spare = self.memory.spare;
        let unread_max = self.memory.unread_max();

        // `parked` is the memory of connections with a large unsent reply. `stalled` adds the input that
        // stalled connections keep in backlogs. Both include the `shared` replies, which are in memory once
        // for all their readers. `largest` is the size of the largest shared reply.
        let (shared, largest) = self.shared_replies.parked_bytes();
        let mut parked = shared;
        let mut stalled = shared;
        for client in self.stalled() {
            parked += if client.stall.is_parked { client.held_bytes() } else { 0 };
            stalled += client.stall.accounted;
        }

        // Unread replies have two limits: `unread_max` from the node's memory, and one from its settings. The
        // largest shared reply is left out, so that it alone cannot stop all short replies.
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
            // Whether waiting is of use, because much memory becomes free when these clients read.
            awaits_readers: !allows_short || stalled > spare / 8,
        }
    }

    /// Grants the claims for which there is memory now, and lets their connections continue. A *claim* is the
    /// memory that a connection waits for, for a large request or reply.
    ///
    /// `supply` begins with all that the node could free. The three conditions below lower it to what is
    /// available at the moment. Each holds only for a limited time, so that no claim waits forever. `since`
    /// is the time of the oldest claim.
    pub(super) fn grant_claims(&mut self, now: Instant) {
        let Some((since, _)) = self.reservations.first_waiting() else { return };
        let mut supply = self.supply();
        self.close_overdue_request(now, &supply);

        // Requests get only free memory, unless a slow upload holds it.
        if self.request_slower_than(UPLOAD_TIME, now).is_none() {
            supply.free = self.memory.room.saturating_sub(self.unreserved_bytes());
        }
        // Unexecuted log entries keep the memory that they may need; `unpromised` is the rest. Without a
        // majority, they are never executed, so this wait ends.
        if now - since < EXECUTION_TIME {
            supply.unpromised = self.memory.unpromised;
        }
        // The node gets time to free memory before it is handed out. Caches make room only when the memory is
        // taken, so this wait ends, too.
        if now - since < FREEING_TIME {
            // The elements of a reply can use the memory that the pool keeps free for the execution.
            let free = (self.memory.room + supply.spare / 4).saturating_sub(self.unreserved_bytes());
            supply.bytes = supply.bytes.min(free);
            if self.memory.is_exhausted {
                supply.unpromised = 0;
            }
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
