//! What the connections of all ports take from the pool.

use quorate_base::pool::{Account, Pool};

use crate::{ClusterView, ConnectionKind, Group};

/// The I/O threads can use the spare memory divided by this, beside the minimum of each connection.
const IO_DIVISOR: usize = 32;

/// What the kernel charges to a control group for an accepted socket, in bytes. More is only measured.
const SOCKET_BYTES: usize = 1_536;

/// What a connection needs in the tables of the node and for a request in progress, in bytes.
const TABLE_BYTES: usize = 768;

/// The connections of a port can always have this many bytes, whatever those of the other port use.
const PORT_BYTES_MIN: usize = 512 << 10;

/// The part of [`Account::Connections`] that belongs to one port. The state of TLS is left to the
/// measurement.
#[derive(Debug, Default)]
pub struct ConnectionAccount {
    bytes: usize,
}

impl ConnectionAccount {
    /// Records that the port has `count` connections, with a state of `state_bytes` each.
    pub fn update(&mut self, pool: &Pool, count: usize, state_bytes: usize) {
        let others = pool.held(Account::Connections).saturating_sub(self.bytes);
        self.bytes = count * (SOCKET_BYTES + TABLE_BYTES + state_bytes);
        pool.hold(Account::Connections, others + self.bytes);
    }

    /// Whether the pool has memory for these connections. They may use half of the working memory, because
    /// the clients that drain a full node have to connect first.
    pub fn fits(&self, pool: &Pool) -> bool {
        pool.spare() >= pool.working_bytes() / 2
            || pool.held(Account::Connections) <= pool.limit(Account::Connections)
            || self.bytes <= PORT_BYTES_MIN
    }
}

impl Group {
    /// How many bytes the buffers of all I/O threads may use at present.
    pub fn io_bytes_max(&self) -> usize {
        self.pool().spare() / IO_DIVISOR
    }
}

impl ClusterView<'_> {
    /// How much of the free memory a port must leave until the entries in the log are executed, in bytes.
    /// `None` if it need not wait for them, or if later entries would not get less.
    pub fn promised_bytes(&self) -> Option<usize> {
        let group = &self.group;
        let counts = group.replica.membership().will_vote(group.id()) && group.reports_measured_memory();
        let promised = group.replica.promised_bytes().filter(|_| counts)?;
        promised.checked_sub(self.pool().unaccounted().foreign)
    }

    /// Records that the buffers of the Redis port or the etcd port use this many bytes. Returns how many they
    /// may use at present.
    pub fn account_buffers(&self, port: ConnectionKind, used: usize) -> usize {
        let [redis, etcd] = &self.shared.clients.modes.buffer_bytes;
        let (shown, account) = match port {
            ConnectionKind::Etcd => (etcd, Account::EtcdBuffers),
            _ => (redis, Account::RedisBuffers),
        };
        shown.set(used);
        self.pool().hold(account, used);
        self.pool().limit(account)
    }
}
