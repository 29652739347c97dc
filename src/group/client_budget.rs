//! Divides the share of [`Consumer::Clients`] among the I/O threads and the ports.
//!
//! Most nodes have clients on only one port. So each port may use what the other one leaves, but always at
//! least a quarter. If it takes that back, the other port has to free memory.

use quorate_base::budget::Consumer;

use crate::{ClusterView, ConnectionKind, Group};

/// The I/O threads get the share divided by this.
const IO_DIVISOR: usize = 8;

/// What a port may use even if the node has no memory left, in bytes. It is enough for the largest request of
/// the etcd API in JSON.
const PORT_BYTES_MIN: usize = 3 << 20;

impl Group {
    /// How many bytes the buffers of all I/O threads may use at present.
    pub fn io_bytes_max(&self) -> usize {
        self.budget().share(Consumer::Clients) / IO_DIVISOR
    }
}

impl ClusterView<'_> {
    /// Records that the buffers of the Redis port or the etcd port use this many bytes. Returns how many they
    /// may use at present.
    pub fn account_buffers(&self, port: ConnectionKind, used: usize) -> usize {
        let [redis, etcd] = &self.shared.clients.modes.buffer_bytes;
        let (own, other) = if port == ConnectionKind::Etcd { (etcd, redis) } else { (redis, etcd) };
        own.set(used);
        port_bytes_max(self.budget().share(Consumer::Clients), other.get())
    }
}

/// The part of `share` for one port, while the other one uses `other` bytes.
fn port_bytes_max(share: usize, other: usize) -> usize {
    let both = share - share / IO_DIVISOR;
    both.saturating_sub(other).max(both / 4).max(PORT_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_gets_what_the_other_one_leaves_but_at_least_a_quarter() {
        let rooms = [0, 6, 56, 500].map(|other| port_bytes_max(64 << 20, other << 20) >> 20);
        assert_eq!(rooms, [56, 50, 14, 14]);
        assert_eq!(port_bytes_max(0, 0), PORT_BYTES_MIN);
    }
}
