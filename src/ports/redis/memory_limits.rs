//! What the Redis port may use of the memory of its node.
//!
//! The port has a part of the share for clients, which all connections divide. Beyond that, one request or
//! reply at a time can use the spare memory of the whole node, because applications rarely have large ones.

use quorate_base::limits::{LOCAL_REPLY_BYTES_MAX, REPLY_BYTES_MAX};

/// A request or a reply of this size works even if the node has no memory left, in bytes.
const SINGLE_BYTES_MIN: usize = 2 << 20;

/// A request is in memory up to this many times at once: as a command, as a log entry, and in the buffers for
/// the disk and for other nodes.
const REQUEST_COPIES: usize = 5;

/// A reply needs less than this many times its size: for its elements, and for their encoding.
const REPLY_COPIES: usize = 3;

/// The present limits, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemoryLimits {
    /// For the buffers of connections without a permit, and again for those with a medium permit.
    pub(super) buffers: usize,
    /// For clients that do not read at present, including the messages for subscribers.
    pub(super) unread: usize,
    /// For the messages that wait for subscribers.
    pub(super) messages: usize,
    /// Up to this size, the largest unread reply does not count for `unread`.
    pub(super) largest_unread: usize,
    /// If the connections without a permit use more, the largest ones are closed at once.
    pub(super) ceiling: usize,
    /// For one request or transaction.
    pub(super) request: usize,
    /// For the reply to one read.
    pub(super) reply: usize,
    /// How many connections can have a request or reply of any size at the same time.
    pub(super) large_permits: usize,
}

impl MemoryLimits {
    /// The limits of a port that may use `room` bytes and uses `used`, on a node with `spare` bytes beside
    /// its keys.
    pub(super) fn new(room: usize, used: usize, spare: usize) -> MemoryLimits {
        let reply = (spare.saturating_sub(used) / REPLY_COPIES).max(spare / 8);
        MemoryLimits {
            buffers: room / 8,
            unread: room - room / 4,
            messages: room / 4,
            largest_unread: spare / 4,
            ceiling: room.max(spare / 2),
            request: (spare / REQUEST_COPIES).max(SINGLE_BYTES_MIN),
            reply: reply.clamp(SINGLE_BYTES_MIN, LOCAL_REPLY_BYTES_MAX),
            large_permits: (room / (2 * REPLY_BYTES_MAX)).max(1),
        }
    }
}

/// The limits of a node without a budget.
impl Default for MemoryLimits {
    fn default() -> MemoryLimits {
        MemoryLimits::new(usize::MAX / 4, 0, usize::MAX)
    }
}
