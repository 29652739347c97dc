//! How a node divides its share of the memory for [`Consumer::Replication`].
//!
//! Every entry passes through every node, so the limits follow the smallest voter. Each of them is the size
//! from which nothing more is added, so one request can exceed it.

use quorate_base::budget::{Budget, Consumer};
use quorate_base::limits::ETCD_REQUEST_BYTES_MAX;

/// The share is never smaller than this, in bytes, so that a node with a very small budget still works.
const SHARE_BYTES_MIN: usize = 2 << 20;

/// A request of this size is never too large, in bytes: one of etcd, and its encoding.
const REQUEST_BYTES_MIN: usize = ETCD_REQUEST_BYTES_MAX + (512 << 10);

/// A full node must have room for this many copies of a value: it reads it from the log for a follower, which
/// takes two, while it writes it to a snapshot.
const COPIES_ON_FULL_NODE: usize = 3;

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
        let share = budget.share(Consumer::Replication).max(SHARE_BYTES_MIN);
        let on_full_node = budget.with_keys(budget.keys_max()).spare() / COPIES_ON_FULL_NODE;
        ReplicationLimits {
            // A node that receives a command has it twice for a moment: in the message, and in the entry.
            command_bytes: (share / 2).min(on_full_node).max(REQUEST_BYTES_MIN),
            log_bytes: share / 4,
            inflight_bytes: share / 16,
            forwarded_bytes: share / 8,
            waiting_bytes: share,
            output_bytes: share / 2,
        }
    }
}

impl Default for ReplicationLimits {
    fn default() -> ReplicationLimits {
        ReplicationLimits::of(Budget::default())
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::limits::{COMMAND_BYTES_MAX, FOLLOWER_INFLIGHT_BYTES_MAX, UNCOMMITTED_BYTES_MAX};

    use super::*;

    fn limits(total_mebibytes: u64, keys_mebibytes: u64) -> ReplicationLimits {
        ReplicationLimits::of(Budget::new(total_mebibytes << 20).with_keys(keys_mebibytes << 20))
    }

    #[test]
    fn the_largest_command_follows_the_memory() {
        let mebibytes = |total, keys| limits(total, keys).command_bytes >> 20;
        assert_eq!([mebibytes(64, 0), mebibytes(64, 24)], [4, 2]);
        assert_eq!([mebibytes(256, 0), mebibytes(256, 72), mebibytes(256, 144)], [23, 23, 10]);
        assert_eq!([mebibytes(1_024, 0), mebibytes(1_024, 720)], [63, 29]);
    }

    #[test]
    fn a_large_machine_keeps_the_fixed_limits() {
        for limits in [limits(16_384, 8_192), ReplicationLimits::default()] {
            assert!(limits.command_bytes > COMMAND_BYTES_MAX && limits.log_bytes > UNCOMMITTED_BYTES_MAX);
            assert!(limits.inflight_bytes > FOLLOWER_INFLIGHT_BYTES_MAX);
        }
    }
}
