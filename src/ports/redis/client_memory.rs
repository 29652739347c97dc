//! Memory limits of client connections, for each connection and in total.
//!
//! Each connection with work gets an equal share of a turn and of the free memory. So a connection with large
//! requests or replies hardly delays the others, and the node reads less from each connection when memory
//! runs out.
//!
//! A single request or reply can be larger than that share. Then the connection needs one of the
//! [`reservations`](crate::reservations). A write with a very large reply is repeated with a reservation,
//! too. If another reply to a write exceeds the share, the connection counts as one that does not read
//! (`clients::stalls`).
//!
//! A request waits behind all batches in progress, which can be those of many turns. So the connections with
//! pipelines also divide the work of [`FULL_PIPELINES`] full batches.

use quorate_base::limits::{
    CLIENT_BATCH_BYTES, CLIENT_BATCH_OPERATIONS_MAX, CLIENT_OPERATIONS_MIN, CLIENT_SHARE_BYTES_MIN,
    CLIENTS_BYTES_MAX, CLIENTS_BYTES_PER_TURN, CLIENTS_OPERATIONS_PER_TURN, LOCAL_REPLY_BYTES_MAX,
};
use quorate_base::pool::{Account, Pool, REPLY_COPIES, SINGLE_BYTES_MIN, UNLIMITED};

/// This many connections can have a full batch in progress. Smaller batches would leave a slow disk idle.
const FULL_PIPELINES: usize = 52;

/// A request is in memory up to this many times at once: as a command, as a log entry, and in the buffers for
/// the disk and for other nodes.
pub(super) const REQUEST_COPIES: usize = 4;

/// The input of a connection in one turn when the buffers have reached their limit, in bytes.
const TURN_BYTES_MIN: usize = 2 << 10;

/// A request of this size never needs a reservation, in bytes.
const REQUEST_BYTES_MIN: usize = 512;

/// A turn handles the requests of this many connections, however little memory is free.
const TURN_CONNECTIONS_MIN: usize = 16;

/// The limits of one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The limit for the input that is read and submitted in one turn without a reservation, in bytes.
    pub(super) turn_bytes: usize,
    /// The number of commands after which the others wait for the next turn.
    pub(super) turn_operations: usize,
    /// The limit for buffers and replies without a reservation, in bytes.
    pub(super) memory_bytes: usize,
    /// The limit for a request or a transaction without a reservation, in bytes. It is below `memory_bytes`
    /// only if the node cannot give every connection [`CLIENT_SHARE_BYTES_MIN`].
    pub(super) request_bytes: usize,
}

impl Default for Share {
    fn default() -> Share {
        Share {
            turn_bytes: CLIENT_SHARE_BYTES_MIN,
            turn_operations: CLIENT_OPERATIONS_MIN,
            memory_bytes: CLIENT_SHARE_BYTES_MIN,
            request_bytes: CLIENT_SHARE_BYTES_MIN,
        }
    }
}

/// What one connection uses outside of its reservation, or all of them.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Usage {
    /// Buffered requests and replies, and the room for replies that are awaited, in bytes.
    pub(super) held: usize,
    /// What is allocated, including the free part of buffers, in bytes.
    pub(super) allocated: usize,
    /// The number of batches in progress that are at least as large as the smallest share of a turn.
    pub(super) pipelines: usize,
}

/// The memory of all client connections of a node, except for those that are parked. Sizes are in bytes.
#[derive(Debug)]
pub(super) struct ClientMemory {
    pub(super) used: Usage,
    /// What the port may use at present. It can drop for a moment, so it only makes clients wait.
    pub(super) room: usize,
    /// What can become free. All limits that refuse a request or end a connection follow from it.
    pub(super) spare: usize,
    /// What reservations may add before the entries in the log are executed.
    pub(super) unpromised: usize,
    /// Whether buffers must drain before the smallest limit for a reply fits.
    pub(super) is_exhausted: bool,
    /// The size of a request that all connections can send at once.
    guaranteed: usize,
}

impl Default for ClientMemory {
    fn default() -> ClientMemory {
        ClientMemory {
            used: Usage::default(),
            room: UNLIMITED,
            spare: UNLIMITED,
            unpromised: UNLIMITED,
            is_exhausted: false,
            guaranteed: CLIENT_SHARE_BYTES_MIN,
        }
    }
}

impl ClientMemory {
    /// Changes the limits. Connections keep what they have.
    pub(super) fn set_pool(&mut self, pool: &Pool, connections: usize) {
        self.room = pool.limit(Account::RedisBuffers);
        let least = REPLY_COPIES * SINGLE_BYTES_MIN;
        self.spare = pool.spare().max(least);
        let for_each = self.spare / 2 / REQUEST_COPIES / connections.max(1);
        self.guaranteed = for_each.clamp(REQUEST_BYTES_MIN, CLIENT_SHARE_BYTES_MIN);
        self.is_exhausted =
            pool.free() < least && pool.held(Account::RedisBuffers) + pool.held(Account::Replication) > least;
    }

    /// The limit for one request or transaction.
    pub(super) fn request_max(&self) -> usize {
        (self.spare / REQUEST_COPIES).max(SINGLE_BYTES_MIN)
    }

    /// The limit for the reply to one read. With its encoding, it leaves a fifth of the spare memory.
    pub(super) fn reply_max(&self) -> usize {
        (self.spare / 5 * 2).clamp(SINGLE_BYTES_MIN, LOCAL_REPLY_BYTES_MAX)
    }

    /// The limit for clients that do not read at present.
    pub(super) fn unread_max(&self) -> usize {
        (self.spare / 8 * 3).max(SINGLE_BYTES_MIN)
    }

    /// What the shares of all connections divide.
    fn buffers_max(&self) -> usize {
        (self.room / 16).max(CLIENT_BATCH_BYTES)
    }

    /// For how many connections a turn has memory, if each gets a reply that fills the smallest share.
    pub(super) fn connections_per_turn(&self) -> usize {
        let unused = self.room.saturating_sub(self.used.held.max(self.used.allocated));
        (unused / (2 * REPLY_COPIES * CLIENT_SHARE_BYTES_MIN)).max(TURN_CONNECTIONS_MIN)
    }

    /// The share of each connection when `busy` connections have work.
    pub(super) fn share(&self, busy: usize) -> Share {
        let busy = busy.max(1);
        let buffers = self.buffers_max();
        let of_batch = |full: usize| full * FULL_PIPELINES / (self.used.pipelines + 1);
        let bounded = |bytes: usize| bytes.clamp(CLIENT_SHARE_BYTES_MIN, CLIENT_BATCH_BYTES);
        let turn_bytes = bounded((CLIENTS_BYTES_PER_TURN / busy).min(of_batch(CLIENT_BATCH_BYTES)));
        let unallocated = buffers.saturating_sub(self.used.allocated) / busy;
        let operations = (CLIENTS_OPERATIONS_PER_TURN / busy).min(of_batch(CLIENT_BATCH_OPERATIONS_MAX));
        let unused = CLIENTS_BYTES_MAX.min(buffers).saturating_sub(self.used.held) / busy;
        Share {
            turn_bytes: turn_bytes.min(unallocated.max(TURN_BYTES_MIN.min(self.guaranteed))),
            turn_operations: operations.clamp(CLIENT_OPERATIONS_MIN, CLIENT_BATCH_OPERATIONS_MAX),
            memory_bytes: bounded(unused),
            request_bytes: unused.clamp(self.guaranteed, CLIENT_BATCH_BYTES),
        }
    }

    /// The share of a connection whose client has closed it. Its remaining commands are still executed, but
    /// all such connections together get about one batch.
    pub(super) fn share_after_close(&self, busy: usize) -> Share {
        let share = self.share(busy);
        let count = self.used.pipelines + busy.max(1);
        Share {
            turn_bytes: share.turn_bytes.min((CLIENT_BATCH_BYTES / count).max(CLIENT_SHARE_BYTES_MIN)),
            turn_operations: (CLIENT_BATCH_OPERATIONS_MAX / count).max(CLIENT_OPERATIONS_MIN),
            ..share
        }
    }

    /// Whether connections must free their empty buffers, instead of keeping them for the next request.
    pub(super) fn is_scarce(&self) -> bool {
        self.used.allocated > self.buffers_max() / 2
    }

    /// Updates the memory of all connections when one whose usage is recorded in `accounted` has changed.
    pub(super) fn account(&mut self, accounted: &mut Usage, after: Usage) {
        let before = std::mem::replace(accounted, after);
        let used = &mut self.used;
        used.held = used.held + after.held - before.held;
        used.allocated = used.allocated + after.allocated - before.allocated;
        used.pipelines = used.pipelines + after.pipelines - before.pipelines;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_shrink_with_the_number_of_connections_and_the_memory_in_use() {
        let mut memory = ClientMemory::default();
        let mut accounted = Usage::default();
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
        let crowded = memory.share(CLIENTS_BYTES_MAX / (2 * CLIENT_SHARE_BYTES_MIN));
        assert_eq!(crowded.memory_bytes, 2 * CLIENT_SHARE_BYTES_MIN);
        assert_eq!(crowded.turn_bytes, CLIENT_SHARE_BYTES_MIN);
        memory.account(&mut accounted, Usage { held: CLIENTS_BYTES_MAX + 1, ..Usage::default() });
        assert_eq!(memory.share(1).memory_bytes, CLIENT_SHARE_BYTES_MIN, "small requests are always served");
        memory.account(&mut accounted, Usage::default());
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
    }

    #[test]
    fn a_small_node_reads_less_from_many_connections() {
        let mut memory = ClientMemory::default();
        memory.set_pool(&Pool::new(40 << 20), 1_000);
        assert_eq!(memory.share(1).turn_bytes, CLIENT_BATCH_BYTES);
        assert_eq!(memory.share(1_000).turn_bytes, TURN_BYTES_MIN);
        assert_eq!(memory.share(1_000).memory_bytes, CLIENT_SHARE_BYTES_MIN);
    }

    #[test]
    fn the_unreserved_requests_of_all_connections_fit_the_spare_memory() {
        for (total, connections) in [(40 << 20, 100), (40 << 20, 3_000), (256 << 20, 10_000)] {
            let mut memory = ClientMemory::default();
            let pool = Pool::new(total);
            memory.set_pool(&pool, connections);
            assert!(REQUEST_COPIES * connections * memory.share(connections).request_bytes < pool.spare());
            assert_eq!(memory.share(1).request_bytes, CLIENT_BATCH_BYTES, "idle connections take nothing");
        }
    }
}
