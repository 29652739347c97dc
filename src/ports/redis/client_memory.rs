//! Memory limits of client connections, for each connection and in total.
//!
//! Each connection with work gets an equal share of a turn and of the free memory. So a connection with large
//! requests or replies hardly delays the others, and the node reads less from each connection when memory
//! runs out.
//!
//! A single request or reply can be larger than that share. Then the connection needs one of the
//! [`Permits`]. There are up to [`CLIENT_PERMITS_MAX`], fewer if clients may send very large requests. The
//! size of a reply is unknown until the read is executed. So a read is tried with the share, then with a
//! medium permit, and then with a large one.
//!
//! A write with a very large reply is repeated with a large permit, too. If another reply to a write exceeds
//! the share, the connection counts as one that does not read (`clients::stalls`).

use quorate_base::limits::{
    CLIENT_BATCH_BYTES, CLIENT_BATCH_OPERATIONS_MAX, CLIENT_OPERATIONS_MIN, CLIENT_PERMITS_MAX,
    CLIENT_PERMITS_MIN, CLIENT_SHARE_BYTES_MIN, CLIENTS_BYTES_MAX, CLIENTS_BYTES_PER_TURN,
    CLIENTS_OPERATIONS_PER_TURN, LARGE_REQUESTS_BYTES_MAX, READ_REPLY_BYTES,
};
use quorate_base::lower_limits;
use quorate_group::ConnectionId;

use crate::memory_limits::MemoryLimits;
use crate::permits::{PermitSize, Permits};

/// The input of a connection in one turn when the buffers have reached their limit, in bytes.
const TURN_BYTES_MIN: usize = 2 << 10;

/// The limits of one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The limit for the input that is read and submitted in one turn without a permit, in bytes.
    pub(super) turn_bytes: usize,
    /// The number of commands after which the others wait for the next turn.
    pub(super) turn_operations: usize,
    /// The limit for buffers, queued requests and replies without a permit, in bytes.
    pub(super) memory_bytes: usize,
    /// The same with a medium permit. `usize::MAX` if the node needs no large permits.
    pub(super) medium_bytes: usize,
    /// The limit for a reply with any permit, in bytes.
    reply_bytes: usize,
}

impl Default for Share {
    fn default() -> Share {
        Share {
            turn_bytes: CLIENT_SHARE_BYTES_MIN,
            turn_operations: CLIENT_OPERATIONS_MIN,
            memory_bytes: CLIENT_SHARE_BYTES_MIN,
            medium_bytes: usize::MAX,
            reply_bytes: READ_REPLY_BYTES,
        }
    }
}

impl Share {
    /// The [`reply_bytes_max`](quorate_group::Request::reply_bytes_max) of a connection with this permit.
    pub(super) fn reply_bytes_max(&self, permit: Option<PermitSize>) -> usize {
        match permit {
            None => lower_limits::for_large(self.memory_bytes),
            Some(PermitSize::Medium) if self.medium_bytes < usize::MAX => {
                self.medium_bytes.min(READ_REPLY_BYTES - 1)
            }
            Some(_) => self.reply_bytes,
        }
    }
}

/// The memory of one connection, or of all, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Usage {
    /// Buffered requests and replies, and the room for replies that are awaited.
    pub(super) held: usize,
    /// What is allocated without a permit, including the free part of buffers.
    pub(super) unpermitted: usize,
    /// What is allocated with a permit.
    pub(super) permitted: usize,
}

/// The memory of all client connections of a node, except for those that are parked.
#[derive(Debug)]
pub(super) struct ClientMemory {
    pub(super) used: Usage,
    pub(super) limits: MemoryLimits,
    /// By [`PermitSize`].
    pub(super) permits: [Permits; 2],
}

impl ClientMemory {
    /// The memory of connections on which a request with the longest value has `request_bytes_max` bytes. The
    /// larger that is, the fewer permits there are.
    pub(super) fn new(request_bytes_max: usize) -> ClientMemory {
        let permits_max =
            (LARGE_REQUESTS_BYTES_MAX / request_bytes_max).clamp(CLIENT_PERMITS_MIN, CLIENT_PERMITS_MAX);
        let permits = PermitSize::ALL.map(|_| Permits::new(permits_max));
        ClientMemory { used: Usage::default(), limits: MemoryLimits::default(), permits }
    }

    /// Changes the limits. Connections keep what they have.
    pub(super) fn set_limits(&mut self, limits: MemoryLimits) {
        let [medium, large] = &mut self.permits;
        (self.limits, large.max) = (limits, limits.large_permits.min(medium.max));
    }

    /// The share of each connection when `busy` connections have work.
    pub(super) fn share(&self, busy: usize) -> Share {
        let (busy, buffers, [medium, large]) = (busy.max(1), self.limits.buffers, &self.permits);
        let share = |bytes: usize| (bytes / busy).clamp(CLIENT_SHARE_BYTES_MIN, CLIENT_BATCH_BYTES);
        let memory_bytes = share(CLIENTS_BYTES_MAX.min(buffers).saturating_sub(self.used.held));
        let unallocated = buffers.saturating_sub(self.used.unpermitted) / busy;
        let operations = CLIENTS_OPERATIONS_PER_TURN / busy;
        Share {
            turn_bytes: share(CLIENTS_BYTES_PER_TURN).min(unallocated.max(TURN_BYTES_MIN)),
            turn_operations: operations.clamp(CLIENT_OPERATIONS_MIN, CLIENT_BATCH_OPERATIONS_MAX),
            memory_bytes,
            medium_bytes: if large.max < medium.max {
                memory_bytes.max(buffers / medium.max)
            } else {
                usize::MAX
            },
            reply_bytes: self.limits.reply,
        }
    }

    /// Whether connections must free their empty buffers, instead of keeping them for the next request.
    pub(super) fn is_scarce(&self) -> bool {
        self.used.unpermitted > self.limits.buffers / 2
    }

    /// Updates the memory of all connections when one whose usage is recorded in `accounted` has changed.
    pub(super) fn account(&mut self, accounted: &mut Usage, after: Usage) {
        let (before, used) = (std::mem::replace(accounted, after), &mut self.used);
        used.held = used.held + after.held - before.held;
        used.unpermitted = used.unpermitted + after.unpermitted - before.unpermitted;
        used.permitted = used.permitted + after.permitted - before.permitted;
    }

    /// A connection with this usage was closed.
    pub(super) fn forget(&mut self, connection: ConnectionId, mut accounted: Usage) {
        self.account(&mut accounted, Usage::default());
        self.permits.iter_mut().for_each(|permits| permits.forget(connection));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_shrink_with_the_number_of_connections_and_the_memory_in_use() {
        let (mut memory, mut accounted) = (ClientMemory::new(1 << 20), Usage::default());
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
        let crowded = memory.share(CLIENTS_BYTES_MAX / (2 * CLIENT_SHARE_BYTES_MIN));
        assert_eq!(crowded.memory_bytes, 2 * CLIENT_SHARE_BYTES_MIN);
        assert_eq!(crowded.turn_bytes, CLIENT_SHARE_BYTES_MIN);
        memory.account(&mut accounted, Usage { held: CLIENTS_BYTES_MAX + 1, ..Usage::default() });
        assert_eq!(memory.share(1).memory_bytes, CLIENT_SHARE_BYTES_MIN, "small requests are always served");
        memory.forget(ConnectionId(1), accounted);
        assert_eq!(memory.share(1).memory_bytes, CLIENT_BATCH_BYTES);
    }

    #[test]
    fn a_small_node_reads_less_from_many_connections() {
        let mut memory = ClientMemory::new(1 << 20);
        memory.set_limits(MemoryLimits::new(8 << 20, 0, 40 << 20));
        assert_eq!(memory.share(1).turn_bytes, CLIENT_BATCH_BYTES);
        assert_eq!(memory.share(1_000).turn_bytes, TURN_BYTES_MIN);
        assert_eq!(memory.share(1_000).memory_bytes, CLIENT_SHARE_BYTES_MIN);
    }
}
