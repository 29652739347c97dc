//! Memory limits of client connections, for each connection and in total.
//!
//! Each connection with work gets an equal share of a turn and of the free memory. So a connection with large
//! requests or replies hardly delays the others, and the node reads less from each connection when memory
//! runs out.
//!
//! A single request or reply can be larger than that share. Then the connection needs a *permit*. There are
//! up to [`CLIENT_PERMITS_MAX`], fewer if clients may send very large requests. They are assigned in the
//! order of the requests for them, and nothing is read from a connection that waits for one. A client that
//! keeps a permit for long while others wait, because it does not finish its request or reads its reply very
//! slowly, is disconnected. Usually a client that does not read loses only its permit (`clients::stalls`).
//!
//! Known limitation: the reply to a write is made when the write is applied, whatever its size. A transaction
//! that reads large values can exceed the connection's share by up to `REPLY_BYTES_MAX`.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::limits::{
    CLIENT_BATCH_BYTES, CLIENT_BATCH_OPERATIONS_MAX, CLIENT_OPERATIONS_MIN, CLIENT_PERMITS_MAX,
    CLIENT_PERMITS_MIN, CLIENT_SHARE_BYTES_MIN, CLIENTS_BYTES_MAX, CLIENTS_BYTES_PER_TURN,
    CLIENTS_OPERATIONS_PER_TURN, LARGE_REQUESTS_BYTES_MAX,
};
use quorate_base::time::{Instant, Span};
use quorate_group::ConnectionId;

/// How long a client may keep a permit while others wait for one.
const PERMIT_TIMEOUT: Span = Span::milliseconds(30_000);

/// The limits of one connection without a permit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The limit for the input that is read and submitted in one turn, in bytes.
    pub(super) turn_bytes: usize,
    /// The number of commands after which the others wait for the next turn.
    pub(super) turn_operations: usize,
    /// The limit for buffers, queued requests and replies, in bytes.
    pub(super) memory_bytes: usize,
}

impl Default for Share {
    fn default() -> Share {
        Share {
            turn_bytes: CLIENT_SHARE_BYTES_MIN,
            turn_operations: CLIENT_OPERATIONS_MIN,
            memory_bytes: CLIENT_SHARE_BYTES_MIN,
        }
    }
}

/// The memory of all client connections of a node.
#[derive(Debug)]
pub(super) struct ClientMemory {
    /// Bytes that all connections use.
    used: usize,
    /// The maximum number of connections that can have a permit at the same time.
    permits_max: usize,
    /// Connections with a permit, and since when.
    permits: BTreeMap<ConnectionId, Instant>,
    /// Connections that wait for a permit, in the order in which they get one.
    waiting: VecDeque<ConnectionId>,
}

impl ClientMemory {
    /// The memory of connections on which a request with the longest value has `request_bytes_max` bytes. The
    /// larger that is, the fewer permits there are.
    pub(super) fn new(request_bytes_max: usize) -> ClientMemory {
        let permits_max =
            (LARGE_REQUESTS_BYTES_MAX / request_bytes_max).clamp(CLIENT_PERMITS_MIN, CLIENT_PERMITS_MAX);
        ClientMemory { used: 0, permits_max, permits: BTreeMap::new(), waiting: VecDeque::new() }
    }

    /// The share of each connection when `busy` connections have work.
    pub(super) fn share(&self, busy: usize) -> Share {
        let free = CLIENTS_BYTES_MAX.saturating_sub(self.used);
        let busy = busy.max(1);
        let share = |bytes: usize| (bytes / busy).clamp(CLIENT_SHARE_BYTES_MIN, CLIENT_BATCH_BYTES);
        let operations = CLIENTS_OPERATIONS_PER_TURN / busy;
        Share {
            turn_bytes: share(CLIENTS_BYTES_PER_TURN),
            turn_operations: operations.clamp(CLIENT_OPERATIONS_MIN, CLIENT_BATCH_OPERATIONS_MAX),
            memory_bytes: share(free),
        }
    }

    /// Updates the memory of all connections when one that used `before` bytes uses `after` bytes.
    pub(super) fn account(&mut self, before: usize, after: usize) {
        self.used = self.used + after - before;
    }

    /// Assigns a permit to a connection if one is free, and otherwise puts the connection into the queue.
    /// Returns whether the connection has a permit now.
    pub(super) fn ask_for_permit(&mut self, now: Instant, connection: ConnectionId) -> bool {
        let is_free = self.waiting.is_empty() && self.permits.len() < self.permits_max;
        if is_free {
            self.permits.insert(connection, now);
        } else {
            self.waiting.push_back(connection);
        }
        is_free
    }

    /// The next time at which a permit must be assigned or withdrawn.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        if self.has_free_permit() { Some(now) } else { self.permit_deadline().map(|(at, _)| at) }
    }

    /// Whether a permit is free and a connection waits for it.
    fn has_free_permit(&self) -> bool {
        self.permits.len() < self.permits_max && !self.waiting.is_empty()
    }

    /// Assigns a free permit to the first connection in the queue.
    pub(super) fn assign_next_permit(&mut self, now: Instant) -> Option<ConnectionId> {
        let connection = if self.has_free_permit() { self.waiting.pop_front()? } else { return None };
        self.permits.insert(connection, now);
        Some(connection)
    }

    /// The connections with a permit, if others wait because none is free.
    pub(super) fn awaited_permits(&self) -> impl Iterator<Item = ConnectionId> {
        let are_awaited = self.permits.len() + self.waiting.len() > self.permits_max;
        self.permits.keys().copied().take_while(move |_| are_awaited)
    }

    /// A connection does not need its permit any more.
    pub(super) fn release_permit(&mut self, connection: ConnectionId) {
        self.permits.remove(&connection);
    }

    /// A connection that used this many bytes was closed.
    pub(super) fn forget(&mut self, connection: ConnectionId, bytes: usize) {
        self.account(bytes, 0);
        self.release_permit(connection);
        self.waiting.retain(|waiting| *waiting != connection);
    }

    /// If a connection waits and no permit is free: the connection that has had its permit for the longest
    /// time, and when that permit expires.
    pub(super) fn permit_deadline(&self) -> Option<(Instant, ConnectionId)> {
        let oldest =
            self.permits.iter().map(|(connection, since)| (*since + PERMIT_TIMEOUT, *connection)).min();
        oldest.filter(|_| !self.waiting.is_empty() && !self.has_free_permit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_shrink_with_the_number_of_connections_and_the_memory_in_use() {
        let mut memory = ClientMemory::new(1 << 20);
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
        let crowded = memory.share(CLIENTS_BYTES_MAX / (2 * CLIENT_SHARE_BYTES_MIN));
        assert_eq!(crowded.memory_bytes, 2 * CLIENT_SHARE_BYTES_MIN);
        assert_eq!(crowded.turn_bytes, CLIENT_SHARE_BYTES_MIN);
        memory.account(0, CLIENTS_BYTES_MAX + 1);
        assert_eq!(memory.share(1).memory_bytes, CLIENT_SHARE_BYTES_MIN, "small requests are always served");
        memory.forget(ConnectionId(1), CLIENTS_BYTES_MAX + 1);
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
    }

    #[test]
    fn permits_are_assigned_in_the_order_of_asking() {
        let (mut memory, now) = (ClientMemory::new(1 << 20), Instant(0));
        for number in 0..CLIENT_PERMITS_MAX {
            assert!(memory.ask_for_permit(now + Span(number as u64), ConnectionId(number)));
        }
        assert_eq!(memory.permit_deadline(), None, "no connection waits");
        let [first, gone, second] = [100, 101, 102].map(ConnectionId);
        assert!([first, gone, second].into_iter().all(|connection| !memory.ask_for_permit(now, connection)));
        assert_eq!(memory.permit_deadline(), Some((now + PERMIT_TIMEOUT, ConnectionId(0))));
        assert_eq!(memory.assign_next_permit(now), None);
        memory.forget(gone, 0);
        memory.release_permit(ConnectionId(3));
        memory.release_permit(ConnectionId(4));
        assert!(!memory.ask_for_permit(now, ConnectionId(4)), "others asked before");
        let assigned = std::iter::from_fn(|| memory.assign_next_permit(now)).collect::<Vec<_>>();
        assert_eq!(assigned, [first, second]);
    }

    #[test]
    fn only_one_client_is_disconnected_for_each_that_waits() {
        let (mut memory, later) = (ClientMemory::new(1 << 20), Instant(0) + PERMIT_TIMEOUT);
        for number in 0..CLIENT_PERMITS_MAX {
            assert!(memory.ask_for_permit(Instant(0), ConnectionId(number)));
        }
        assert!(!memory.ask_for_permit(later, ConnectionId(100)));
        let (deadline, connection) = memory.permit_deadline().expect("a client waits");
        assert_eq!(deadline, later);
        memory.forget(connection, 0);
        assert_eq!(memory.permit_deadline(), None);
        assert_eq!(memory.assign_next_permit(later), Some(ConnectionId(100)));
    }
}
