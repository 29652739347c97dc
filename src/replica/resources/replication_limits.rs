//! The windows of the flow control between nodes (R37).
//!
//! Every entry passes through every node, so they follow the voter with the least spare memory. Each is the
//! size from which nothing more is added, so one request can exceed it.

use quorate_base::budget::Budget;
use quorate_base::limits::ETCD_REQUEST_BYTES_MAX;
use quorate_base::pool::UNLIMITED;

/// The log can always have this many bytes in memory, so that a full node still works.
const LOG_BYTES_MIN: usize = 512 << 10;

/// A command is in memory up to this many times at once: as a request, as a log entry, in the buffers for the
/// disk and for other nodes, and in the store.
const COMMAND_COPIES: usize = 5;

/// A request of this size is never too large, in bytes: one of etcd, and its encoding.
const REQUEST_BYTES_MIN: usize = ETCD_REQUEST_BYTES_MAX + (512 << 10);

/// A full node must have room for this many copies of a value: it reads it from the log for a follower, which
/// takes two, while it writes it to a snapshot.
const COPIES_ON_FULL_NODE: usize = 3;

/// The entries in flight may have the capacity of a disk divided by this. A follower writes all of them, even
/// if they take the room of its next snapshot, so they must fit into the margin that it keeps free.
const DISK_DIVISOR: usize = 32;

/// The limits, in bytes. The default has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicationLimits {
    /// The largest command that may enter the log.
    pub command_bytes: usize,
    /// The entries in memory.
    pub log_bytes: usize,
    /// The entries that a follower has not acknowledged.
    pub inflight_bytes: usize,
    /// The large writes that a follower has forwarded.
    pub forwarded_bytes: usize,
    /// The writes of all followers that wait on a leader for room in its log.
    pub waiting_bytes: usize,
    /// The unsent messages for another node.
    pub output_bytes: usize,
}

impl ReplicationLimits {
    /// The limits of a node with this budget.
    pub fn of(budget: Budget) -> ReplicationLimits {
        ReplicationLimits::new(budget.spare(), UNLIMITED, budget.with_keys(budget.keys_max()).spare())
    }

    /// The limits for the spare memory of the voters, of this node, and of a voter that is full of keys.
    pub(super) fn new(spare: usize, own_spare: usize, on_full_node: usize) -> ReplicationLimits {
        // A longer log would be no faster, and would take the memory in which entries are executed.
        let log_bytes = (spare.min(own_spare) / 16).max(LOG_BYTES_MIN);
        let command_bytes = (spare / COMMAND_COPIES).min(on_full_node / COPIES_ON_FULL_NODE);
        ReplicationLimits {
            command_bytes: command_bytes.max(REQUEST_BYTES_MIN),
            log_bytes,
            inflight_bytes: log_bytes / 4,
            forwarded_bytes: log_bytes / 2,
            waiting_bytes: 4 * log_bytes,
            output_bytes: 2 * log_bytes,
        }
    }

    /// These limits, if the smallest disk can hold `capacity` bytes of keys.
    pub(super) fn for_disk(self, capacity: usize) -> ReplicationLimits {
        let for_disk = (capacity / DISK_DIVISOR).max(LOG_BYTES_MIN / 4);

        ReplicationLimits { inflight_bytes: self.inflight_bytes.min(for_disk), ..self }
    }
}

impl Default for ReplicationLimits {
    fn default() -> ReplicationLimits {
        ReplicationLimits::new(UNLIMITED, UNLIMITED, UNLIMITED)
    }
}
