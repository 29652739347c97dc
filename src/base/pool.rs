//! The memory of a node, as one pool from which all its parts take bytes.
//!
//! Each part has an [`Account`], and states how much it holds. It may take whatever is free, except for what
//! the execution of the next log entry needs. What the accounts miss is measured; see [`Unaccounted`].
//!
//! The pool differs between nodes, so no result of a log entry may depend on it.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The least that a node needs for the heaps and stacks of its threads, in bytes.
pub const PROGRAM_BYTES: usize = 4 << 20;

/// The total of a node that knows no limit. Sums of a few such sizes do not overflow.
pub const UNLIMITED: usize = usize::MAX / 16;

/// A request or a reply of this size works even if the node has no memory left, in bytes.
pub const SINGLE_BYTES_MIN: usize = 2 << 20;

/// A reply needs up to this many times its size: for its elements, and for their encoding.
pub const REPLY_COPIES: usize = 2;

/// What a port can always use for its buffers, in bytes. The largest etcd request in JSON fits.
const PORT_BYTES_MIN: usize = 3 << 20;

/// What every other account can always use, in bytes.
const ACCOUNT_BYTES_MIN: usize = 1 << 20;

/// A size from a setting or a file, but at most [`UNLIMITED`].
pub fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).map_or(UNLIMITED, |bytes| bytes.min(UNLIMITED))
}

/// How many of these free bytes a log entry may use. Whatever it keeps, the next reply must fit.
pub fn for_entry(free: usize) -> usize {
    free - (REPLY_COPIES * SINGLE_BYTES_MIN).min(free / 4)
}

/// A part of a node that holds memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Account {
    /// Keys and values.
    Keys,
    /// The replicated state of clients: tokens of `ONCE`, blocked commands, scripts, functions, and the
    /// numbers of subscribers.
    Sessions,
    /// What open connections need while they are idle, also in the kernel.
    Connections,
    /// The channels and patterns of this node's subscribers.
    Subscriptions,
    /// The changes that are kept for watches of the etcd API.
    EtcdHistory,
    /// The names of keys that clients have cached.
    TrackedKeys,
    /// Requests, replies and messages of the Redis port.
    RedisBuffers,
    /// Requests, responses and events of the etcd port.
    EtcdBuffers,
    /// Log entries, the results that jobs have computed for them, and messages for other nodes.
    Replication,
    /// A reservation for large entries that will be read from the disk.
    LogReads,
    /// Replaced and deleted values that a snapshot still needs.
    OldValues,
}

impl Account {
    const COUNT: usize = Account::OldValues as usize + 1;

    /// Only clients can lower these. The node drops the contents of the others, or waits until they drain.
    const LASTING: [Account; 4] =
        [Account::Keys, Account::Sessions, Account::Connections, Account::Subscriptions];
}

/// Memory that is measured, and that no account explains, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unaccounted {
    /// What has remained after the node has freed all that it can.
    pub overhead: usize,
    /// What was added since, such as gaps between allocations.
    pub excess: usize,
    /// What other programs have taken of the total.
    pub foreign: usize,
}

impl Default for Unaccounted {
    fn default() -> Unaccounted {
        Unaccounted { overhead: PROGRAM_BYTES, excess: 0, foreign: 0 }
    }
}

/// The memory of a node. All sizes are in bytes. The default has no limit.
#[derive(Debug)]
pub struct Pool {
    total: usize,
    /// Only one thread uses them, but the released types that contain a pool are `Sync`.
    held: [AtomicUsize; Account::COUNT],
    /// The sum of `held`.
    accounted: AtomicUsize,
    /// The part of `held` that is only reserved, so that no measurement finds it yet.
    unfilled: AtomicUsize,
    unaccounted: Unaccounted,
}

impl Default for Pool {
    fn default() -> Pool {
        Pool::new(UNLIMITED)
    }
}

impl Pool {
    /// The pool of an empty node that may use `total` bytes.
    #[inline]
    pub fn new(total: usize) -> Pool {
        Pool {
            total: total.min(UNLIMITED),
            held: Default::default(),
            accounted: AtomicUsize::new(0),
            unfilled: AtomicUsize::new(0),
            unaccounted: Unaccounted::default(),
        }
    }

    /// Records the result of a measurement.
    pub fn set_measured(&mut self, total: usize, unaccounted: Unaccounted) {
        (self.total, self.unaccounted) = (total.min(UNLIMITED), unaccounted);
    }

    /// Takes bytes or gives them back, so that the account holds `bytes`. Its owner must keep that within
    /// [`Pool::limit`].
    #[inline]
    pub fn hold(&self, account: Account, bytes: usize) {
        let bytes = bytes.min(UNLIMITED);
        self.accounted.store(self.accounted() - self.held(account) + bytes, Ordering::Relaxed);
        self.held[account as usize].store(bytes, Ordering::Relaxed);
    }

    /// Records how much of what the accounts hold is only reserved.
    pub fn set_unfilled(&self, bytes: usize) {
        self.unfilled.store(bytes, Ordering::Relaxed);
    }

    /// How much of a measurement the accounts explain.
    pub fn explained(&self) -> usize {
        self.accounted().saturating_sub(self.unfilled.load(Ordering::Relaxed) + self.held(Account::LogReads))
    }

    /// What an account holds.
    #[inline]
    pub fn held(&self, account: Account) -> usize {
        self.held[account as usize].load(Ordering::Relaxed)
    }

    /// What an account may hold at present. Below [`Pool::held`], its owner must give bytes back.
    pub fn limit(&self, account: Account) -> usize {
        let (used, left) = match account {
            // Very many can arrive before a buffer drains. They also leave the keys a little room to grow.
            Account::Subscriptions => {
                let of_buffers = (self.used() - self.lasting()).max(self.working_bytes());
                (self.lasting(), of_buffers + self.working_bytes() / 2)
            }
            _ if Account::LASTING.contains(&account) => (self.lasting(), self.working_bytes()),
            // They make room for everything else.
            Account::EtcdHistory | Account::TrackedKeys => (self.used(), self.spare() / 2),
            _ => (self.used(), self.execution_bytes_min()),
        };
        let is_port = matches!(account, Account::RedisBuffers | Account::EtcdBuffers);
        let minimum = if is_port { PORT_BYTES_MIN } else { ACCOUNT_BYTES_MIN };
        let others = used - self.held(account) + self.unaccounted.foreign;
        self.usable().saturating_sub(others + left).max(minimum)
    }

    /// What the node may use; [`UNLIMITED`] if it knows no limit.
    #[inline]
    pub fn total(&self) -> usize {
        self.total
    }

    /// What is never handed out: for the code, the cache of files, and growth between two measurements.
    #[inline]
    pub fn reserve(&self) -> usize {
        ((3 << 20) + self.total / 32).min(64 << 20)
    }

    /// The total without the reserve.
    #[inline]
    pub fn usable(&self) -> usize {
        self.total.saturating_sub(self.reserve())
    }

    /// What the keys may use unless `maxmemory` says otherwise. Beside them, the largest value can still be
    /// read, written to a snapshot and sent to a follower.
    #[inline]
    pub fn planned_keys(&self) -> usize {
        self.total / 4 * 3 - (self.total / 16 * 3).min(10 << 20)
    }

    /// What the lasting accounts leave free, so that requests can drain a full node.
    #[inline]
    pub fn working_bytes(&self) -> usize {
        (self.total / 16).min(64 << 20)
    }

    /// What buffers and the log leave free for the execution of commands.
    pub fn execution_bytes_min(&self) -> usize {
        self.spare() / 4
    }

    /// What the accounts miss.
    pub fn unaccounted(&self) -> Unaccounted {
        self.unaccounted
    }

    /// What all accounts hold.
    #[inline]
    pub fn accounted(&self) -> usize {
        self.accounted.load(Ordering::Relaxed)
    }

    /// What the node uses.
    #[inline]
    pub fn used(&self) -> usize {
        self.accounted() + self.unaccounted.overhead + self.unaccounted.excess
    }

    /// What it would still use after it has dropped or drained all that it can.
    #[inline]
    pub fn lasting(&self) -> usize {
        Account::LASTING.iter().map(|account| self.held(*account)).sum::<usize>() + self.unaccounted.overhead
    }

    /// What is free above the reserve.
    #[inline]
    pub fn free(&self) -> usize {
        self.usable().saturating_sub(self.used() + self.unaccounted.foreign)
    }

    /// What can become free above the reserve. A request that needs less can wait; one that needs more is
    /// refused.
    #[inline]
    pub fn spare(&self) -> usize {
        self.usable().saturating_sub(self.lasting() + self.unaccounted.foreign)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// 141 MiB are spare.
    fn pool() -> Pool {
        let pool = Pool::new(256 * MIB);
        pool.hold(Account::Keys, 100 * MIB);
        pool
    }

    #[test]
    fn one_account_can_take_what_the_others_leave() {
        let pool = pool();
        let limits = |pool: &Pool| {
            [Account::Subscriptions, Account::RedisBuffers, Account::EtcdBuffers, Account::TrackedKeys]
                .map(|account| pool.limit(account) / MIB)
        };
        assert_eq!(limits(&pool), [117, 105, 105, 70]);
        pool.hold(Account::RedisBuffers, 105 * MIB);
        assert_eq!(limits(&pool), [28, 105, 3, 1]);
        assert_eq!((pool.free() / MIB, pool.spare() / MIB), (36, 141));
        pool.hold(Account::RedisBuffers, 0);
        pool.hold(Account::Subscriptions, 117 * MIB);
        assert_eq!(limits(&pool), [117, 18, 18, 12]);
    }

    #[test]
    fn measured_memory_is_not_handed_out() {
        let mut pool = pool();
        pool.set_measured(256 * MIB, Unaccounted { overhead: 14 * MIB, excess: 20 * MIB, foreign: 30 * MIB });
        assert_eq!((pool.free() / MIB, pool.spare() / MIB), (81, 101));
        pool.set_measured(MIB, Unaccounted::default());
        assert_eq!((pool.free(), pool.limit(Account::RedisBuffers)), (0, PORT_BYTES_MIN));
    }
}
