//! How cluster versions up to 7 divide the memory of a node. Later ones use the [pool](crate::pool).
//!
//! Keys and values can use up to [`Budget::keys_max`]. What they and the program leave is spare memory, and
//! every other [`Consumer`] has a fixed share of that. So an empty node accepts larger requests than a full
//! one, and the sum stays below the total in both cases.
//!
//! A share only lowers the [limits](crate::limits), so a large machine has exactly those.

pub use crate::memory_use::{ConsumerUse, MemoryUse};

/// What a busy node needs beside its keys and the consumers, in bytes: for its code, the heaps and stacks of
/// its threads, and the sockets and page tables in the kernel.
const PROGRAM_BYTES: u64 = 24 << 20;

/// Keys and values must leave a quarter of the total to the others, but at most this many bytes.
const RESERVED_BYTES_MAX: u64 = 64 << 20;

/// They leave at least this many bytes, or half of the total if that is less.
const RESERVED_BYTES_MIN: u64 = 32 << 20;

/// The share of the rest that keys and values may use, in percent.
const KEYS_PERCENT: u64 = 75;

/// Keys and values need their size divided by this in addition: for snapshots, growing tables and the gaps
/// between allocations.
const KEYS_OVERHEAD_DIVISOR: u64 = 8;

/// The spare memory is at least the total divided by this, also if `maxmemory` allows too many keys.
const SPARE_DIVISOR: u64 = 8;

/// The socket of the first client may hold the total divided by this, that of the second half as much, and so
/// on. So a thousand sockets together hold about a tenth of the total.
const SOCKET_DIVISOR: u64 = 64;

/// No socket is limited to fewer bytes than the first number. From the second on, it has the usual buffer.
const SOCKET_BYTES: std::ops::Range<u64> = 8 << 10..200 << 10;

/// A part of a node that needs memory beside the keys and values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consumer {
    /// Requests, replies and messages for the clients of all ports.
    Clients,
    /// Log entries in memory, and messages for other nodes and shards.
    Replication,
    /// The command that is being executed: the values of a script, the reply, and what undoes it.
    Execution,
    /// The changes that are kept for watches of the etcd API.
    EtcdHistory,
    /// Replicated state of clients: tokens of `ONCE`, blocked commands, scripts and functions.
    Sessions,
    /// Subscriptions, and the keys that clients have cached.
    Tracking,
}

impl Consumer {
    /// All consumers, in the order of reports.
    pub const ALL: [Consumer; 6] = [
        Consumer::Clients,
        Consumer::Replication,
        Consumer::Execution,
        Consumer::EtcdHistory,
        Consumer::Sessions,
        Consumer::Tracking,
    ];

    /// Its name in `INFO` and in the metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Consumer::Clients => "clients",
            Consumer::Replication => "replication",
            Consumer::Execution => "execution",
            Consumer::EtcdHistory => "etcd_history",
            Consumer::Sessions => "sessions",
            Consumer::Tracking => "tracking",
        }
    }

    /// Its share of the spare memory, in sixteenths.
    const fn sixteenths(self) -> u64 {
        match self {
            Consumer::Replication => 5,
            Consumer::Clients | Consumer::Execution => 4,
            Consumer::EtcdHistory | Consumer::Sessions | Consumer::Tracking => 1,
        }
    }
}

/// The memory that a process may use, and how much of it the keys and values use at present. The default has
/// no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Budget {
    /// In bytes; 0 if it is unknown.
    total: u64,
    keys: u64,
}

impl Budget {
    /// The smallest total in which a node is useful, in bytes.
    pub const TOTAL_MIN: u64 = 32 << 20;

    /// The budget of a process without data that may use `total` bytes. 0 stands for no limit.
    pub const fn new(total: u64) -> Budget {
        Budget { total, keys: 0 }
    }

    /// The smallest budget whose [`Budget::keys_max`] is at least this size. Nodes report only that size to
    /// each other.
    pub fn for_keys_max(bytes: u64) -> Budget {
        let rest = bytes.div_ceil(KEYS_PERCENT).saturating_mul(100);
        let reserved = rest.div_ceil(3).clamp(RESERVED_BYTES_MIN.min(rest), RESERVED_BYTES_MAX);
        Budget::new(rest.saturating_add(reserved))
    }

    /// The same budget while the keys and values use this many bytes.
    #[must_use]
    pub const fn with_keys(self, keys: u64) -> Budget {
        Budget { keys, ..self }
    }

    /// How many bytes the process may use; 0 if there is no limit.
    pub const fn total(self) -> u64 {
        self.total
    }

    /// How many bytes the keys and values may use; 0 if there is no limit.
    pub fn keys_max(self) -> u64 {
        let reserved = (self.total / 4).clamp(RESERVED_BYTES_MIN.min(self.total / 2), RESERVED_BYTES_MAX);
        (self.total - reserved) / 100 * KEYS_PERCENT
    }

    /// [`Budget::keys_max`] before cluster version 7. It is higher if the total is below 128 MiB.
    pub fn earlier_keys_max(self) -> u64 {
        (self.total - RESERVED_BYTES_MAX.min(self.total / 4)) / 100 * KEYS_PERCENT
    }

    /// The smallest budget whose [`Budget::earlier_keys_max`] is at least this size.
    pub fn for_earlier_keys_max(bytes: u64) -> Budget {
        let rest = bytes.div_ceil(KEYS_PERCENT).saturating_mul(100);
        Budget::new(rest.saturating_add(RESERVED_BYTES_MAX.min(rest.div_ceil(3))))
    }

    /// How many unsent bytes the kernel may hold for a new client, beside this number of other connections.
    /// `None` stands for its default. This memory counts for the control group, and a limit has to be set in
    /// advance: closing a Unix socket does not free what its client has not read.
    pub fn socket_bytes_max(self, connections: usize) -> Option<u32> {
        let bytes = self.total / SOCKET_DIVISOR / (connections as u64 + 1);
        let is_limited = self.total > 0 && bytes < SOCKET_BYTES.end;
        u32::try_from(bytes.max(SOCKET_BYTES.start)).ok().filter(|_| is_limited)
    }

    /// How many bytes all consumers together may use at present.
    pub fn spare(self) -> usize {
        if self.total == 0 {
            return usize::MAX;
        }
        let used = self.keys.saturating_add(PROGRAM_BYTES + self.keys / KEYS_OVERHEAD_DIVISOR);
        let spare = self.total.saturating_sub(used).max(self.total / SPARE_DIVISOR);
        usize::try_from(spare).unwrap_or(usize::MAX)
    }

    /// How many bytes this consumer may use at present.
    pub fn share(self, consumer: Consumer) -> usize {
        usize::try_from(self.spare() as u64 / 16 * consumer.sixteenths()).unwrap_or(usize::MAX)
    }

    /// The size to which one log entry can raise the keys, if there is a limit.
    pub fn survivable_keys(self, maxmemory: u64) -> Option<u64> {
        // The keys leave half of the spare memory or this much, because the shares only shrink afterwards.
        const LEFT_BYTES: u64 = 768 << 20;
        // A higher `maxmemory` counts as far as the machine can have room for it.
        let (limit, spare) = (maxmemory.min(self.total / 5 * 4).max(self.keys_max()), self.spare() as u64);
        (self.total > 0).then(|| (limit + limit / 8).min(self.keys + spare - LEFT_BYTES.min(spare / 2)))
    }
}

/// The shares in a log entry of cluster version 7, and the limits that follow from them, in bytes. They
/// decide results, so they never change. The upper and lower bounds of each limit apply in addition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shares {
    /// That of [`Consumer::Execution`].
    pub execution: u64,
    /// That of [`Consumer::Sessions`].
    pub sessions: u64,
}

impl Shares {
    /// What counts for each element that SORT orders.
    pub const SORTED_ELEMENT_BYTES: usize = 80;

    /// What counts for each member while sorted sets are combined, without the member itself.
    pub const SCORED_MEMBER_BYTES: usize = 96;

    /// What counts for each member of a union of sets, without the member itself.
    pub const UNION_MEMBER_BYTES: usize = 48;

    /// In one of its estimated steps, a command creates at most about this many bytes.
    pub const BYTES_PER_STEP: usize = 16;

    /// Temporary memory must leave half of the spare memory, or this many bytes if that is less.
    const BESIDE_TEMPORARY_BYTES: u64 = 512 << 20;

    /// For the values of a script.
    pub const fn script(self) -> u64 {
        self.execution / 2
    }

    /// For the replies to a log entry, and for the results of a job.
    #[inline]
    pub const fn replies(self) -> u64 {
        self.execution / 2
    }

    /// For a reply without a permit.
    pub const fn unpermitted(self) -> u64 {
        self.execution / 16
    }

    /// For the undo and the messages of a script, beyond the limit for all keys.
    pub const fn undo(self) -> u64 {
        self.execution / 4
    }

    /// For sorting or combining values.
    pub fn temporary(self) -> u64 {
        // The share for the execution is a quarter of the spare memory.
        let spare = 4 * self.execution;
        spare - Shares::BESIDE_TEMPORARY_BYTES.min(spare / 2)
    }

    /// For the elements of a RESTORE payload, which are collected before the value is built. The keys may
    /// grow by `growth`, and `reply` is the limit for replies.
    pub fn payload(growth: u64, reply: u64) -> u64 {
        growth.max(reply) / 2
    }

    /// For the tokens of `ONCE`.
    pub const fn tokens(self) -> u64 {
        self.sessions / 2
    }

    /// For the queue of blocked clients.
    pub const fn blocked(self) -> u64 {
        self.sessions / 4
    }

    /// For the channels and patterns of one node's subscribers.
    pub const fn subscribers(self) -> u64 {
        self.sessions / 2
    }

    /// For the texts of the stored scripts, and again for those of the functions.
    pub const fn texts(self) -> u64 {
        self.sessions / 8
    }

    /// For the libraries that are ready for calls.
    pub const fn loaded(self) -> u64 {
        self.sessions / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_all_shares_fit_into_the_total() {
        for total in [64, 100, 256, 1_024, 65_536].map(|mebibytes: u64| mebibytes << 20) {
            let keys_max = Budget::new(total).keys_max();
            assert!(keys_max >= total / if total < 128 << 20 { 3 } else { 2 }, "{keys_max} of {total}");
            for keys in [0, keys_max / 2, keys_max] {
                let budget = Budget::new(total).with_keys(keys);
                let shares: usize = Consumer::ALL.map(|consumer| budget.share(consumer)).iter().sum();
                assert!(PROGRAM_BYTES + keys + shares as u64 <= total, "{shares} beside {keys} of {total}");
            }
        }
    }

    #[test]
    fn the_budget_follows_from_its_limit_for_keys() {
        for total in [0, 1, 48, 64, 100, 128, 200, 256, 1 << 20].map(|mebibytes: u64| mebibytes << 20) {
            let earlier = Budget::new(total).earlier_keys_max();
            assert!(Budget::for_earlier_keys_max(earlier).total.abs_diff(total) < 200, "{total}");
            let keys_max = Budget::new(total).keys_max();
            assert_eq!(keys_max < earlier, (1..128 << 20).contains(&total));
            let found = Budget::for_keys_max(keys_max);
            assert!(
                found.keys_max() == keys_max && found.total.abs_diff(total) < 200,
                "{found:?} for {total}"
            );
        }
    }

    #[test]
    fn the_sockets_of_a_small_node_hold_a_small_part_of_its_memory() {
        let bytes = |total, others| Budget::new(total).socket_bytes_max(others).map(u64::from);
        let held: u64 = (0..1_000).map(|others| bytes(256 << 20, others).unwrap_or(SOCKET_BYTES.end)).sum();
        assert!(held < 26 << 20, "{held}");
        assert_eq!([bytes(256 << 20, 10), bytes(16 << 30, 1_000), bytes(0, 10_000)], [None; 3]);
    }

    #[test]
    fn no_share_is_empty_or_limits_a_process_without_a_budget() {
        for consumer in Consumer::ALL {
            assert!(Budget::new(64 << 20).with_keys(u64::MAX).share(consumer) >= 512 << 10);
            assert!(Budget::default().with_keys(1 << 40).share(consumer) >= usize::MAX / 16);
        }
    }
}
