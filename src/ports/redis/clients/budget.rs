//! Keeps the connections within the memory that the node has for them, and assigns the permits.

use quorate_base::budget::{Budget, Consumer};
use quorate_base::time::Instant;
use quorate_group::{ConnectionId, Notice};

use super::{Clients, enqueue};
use crate::client::{Permit, bounds};
use crate::memory_limits::MemoryLimits;
use crate::permits::{PERMIT_TIMEOUT, PermitSize};

/// Closing a connection with fewer bytes is not worth it.
const CLOSED_BYTES_MIN: usize = 4 << 10;

impl Clients {
    /// The memory of all connections, in bytes.
    pub(crate) fn used_bytes(&self) -> usize {
        let connections = self.memory.used.unpermitted + self.memory.used.permitted + self.stalls.bytes;
        connections + self.shared_replies.bytes() + self.waiting.get()
    }

    /// Adapts all limits to the budget of the node, of which the connections may use `room` bytes.
    pub(crate) fn set_budget(&mut self, budget: Budget, room: usize) {
        let limits = MemoryLimits::new(room, self.used_bytes(), budget.spare());
        self.memory.set_limits(limits);
        self.bounds.request_bytes_max =
            bounds(self.bounds.bulk_bytes_max).request_bytes_max.min(limits.request);
        self.modes.request_bytes_max.set(Some(limits.request));
        // Subscriptions cannot be taken back, so the tracked keys make room for them.
        let (share, mut subscriptions) = (budget.share(Consumer::Tracking), self.subscriptions.borrow_mut());
        subscriptions.set_memory_max(share - share / 8);
        self.tracking
            .borrow_mut()
            .set_memory_max(share.saturating_sub(subscriptions.memory()).max(share / 8));
    }

    /// The limit for the messages that wait for all subscribers, in bytes.
    pub(crate) fn messages_bytes_max(&self) -> usize {
        self.memory.limits.messages
    }

    /// Passes the free permits to the connections that wait for them.
    pub(super) fn assign_permits(&mut self, now: Instant) {
        for size in PermitSize::ALL {
            while let Some(connection) = self.memory.permits[size as usize].assign_next(now) {
                if let Some(client) = self.connections.get_mut(&connection) {
                    client.permits[size as usize] = Permit::Assigned;
                    enqueue(&mut self.busy, connection, client);
                }
            }
        }
    }

    /// A client to disconnect, because it has kept its permit for too long while others wait for one. The
    /// time does not count against a client that waits for this node.
    pub(crate) fn find_expired_permit(&mut self, now: Instant) -> Option<ConnectionId> {
        for permits in &mut self.memory.permits {
            while let Some((_, connection)) = permits.next_expiry().filter(|(at, _)| *at <= now) {
                let client = self.connections.get(&connection)?;
                let has_long_command = client.in_progress.is_some()
                    && client.began_at().is_some_and(|began| now - began >= PERMIT_TIMEOUT.divided(2));
                if !has_long_command && !client.permits.contains(&Permit::Awaited) {
                    return Some(connection);
                }
                permits.renew(now, connection);
            }
        }
        None
    }

    /// The last resort, for memory that no permit can hold back: replies to writes, and the minimum shares of
    /// very many connections. Above the ceiling, closes the connections that use most.
    pub(super) fn enforce_ceiling(&mut self) {
        let (parked, largest) = self.shared_replies.parked_bytes();
        let used = self.memory.used.unpermitted + self.stalls.bytes + parked - largest;
        let mut excess = used.saturating_sub(self.memory.limits.ceiling);
        if excess == 0 {
            return;
        }
        let closable = self.iter().filter(|(_, client)| client.permit().is_none());
        let mut sizes: Vec<_> =
            closable.map(|(connection, client)| (client.total_bytes(), connection)).collect();
        sizes.sort_unstable();
        while excess > 0
            && let Some((bytes @ CLOSED_BYTES_MIN.., connection)) = sizes.pop()
        {
            let address = self.connections[&connection].state().address.clone();
            self.notices.push(Notice::SlowClient { address });
            self.killed.push(connection);
            excess = excess.saturating_sub(bytes);
        }
    }
}
