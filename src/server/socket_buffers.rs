//! How many bytes the kernel and an I/O thread may buffer for a new client.
//!
//! The second client gets half as much as the first, and so on. So a thousand clients together get less than
//! eight times as much. The limits have to be set in advance: closing a Unix socket does not free what its
//! client has not read, and a control group of version 2 is charged for requests before the node reads them.

use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use quorate_base::limits::IO_WINDOW_BYTES_MIN;
use quorate_base::pool::Pool;
use quorate_net::{Stream, limit_received};
use quorate_system::process::kernel_file;

/// The first client gets the spare memory divided by this.
const DIVISOR: usize = 48;

/// No socket is limited to fewer bytes than the first number. From the second on, it has the usual buffer.
const SOCKET_BYTES: Range<u32> = 8 << 10..200 << 10;

/// The smallest window between the threads, in bytes.
const WINDOW_BYTES_MIN: usize = 1 << 10;

/// With a receive buffer of half this size, the large segments of a loopback interface wait for timers.
const RECEIVED_BYTES_MIN: usize = 64 << 10;

/// A limited buffer has its whole size from the start, while the kernel's own begins with half of this. With
/// more, a flood would leave more requests in the sockets than without a limit.
const RECEIVED_BYTES_MAX: usize = 256 << 10;

/// A node with more memory leaves its receive buffers to the kernel. A connection can upload only one buffer
/// per round trip, so a limit slows down distant clients.
const SMALL_NODE_BYTES_MAX: usize = 512 << 20;

/// Receive buffers keep their default while all of them fit into the spare memory divided by this.
const DEFAULTS_DIVISOR: usize = 8;

/// The size to which Linux lets the receive buffer of a TCP socket grow, in bytes.
static RECEIVED_BYTES_DEFAULT: LazyLock<usize> = LazyLock::new(|| {
    let sizes = kernel_file(Path::new("/proc/sys/net/ipv4/tcp_rmem"));
    sizes.split_whitespace().nth(2).and_then(|most| most.parse().ok()).unwrap_or(6 << 20)
});

/// Limits the buffers of a new client in the kernel, beside this number of other connections.
pub(super) fn limit(stream: &Stream, pool: &Pool, connections: usize) {
    if let Some(bytes) = unsent_bytes_max(pool.spare(), connections) {
        stream.limit_unsent(bytes);
    }
    if let Some(bytes) = received_bytes_max(pool, connections, *RECEIVED_BYTES_DEFAULT) {
        limit_received(stream, bytes);
    }
}

fn part(spare: usize, connections: usize) -> usize {
    spare / DIVISOR / (connections + 1)
}

/// The limit for the unsent bytes in the kernel, beside this number of other connections. `None` stands for
/// the kernel's default.
fn unsent_bytes_max(spare: usize, connections: usize) -> Option<u32> {
    let bytes = u32::try_from(part(spare, connections)).ok()?;
    (bytes < SOCKET_BYTES.end).then_some(bytes.max(SOCKET_BYTES.start))
}

/// The limit for the received bytes in the kernel, beside this number of other connections. `None` keeps the
/// kernel's limit, which is `default`.
fn received_bytes_max(pool: &Pool, connections: usize, default: usize) -> Option<usize> {
    if pool.total() > SMALL_NODE_BYTES_MAX {
        return None;
    }

    // The connection can still be open when the keys have filled the node.
    let spare = pool.spare().min(pool.total() - pool.planned_keys());
    let do_defaults_fit = default.saturating_mul(connections + 1) <= spare / DEFAULTS_DIVISOR;

    (!do_defaults_fit).then(|| part(spare, connections).clamp(RECEIVED_BYTES_MIN, RECEIVED_BYTES_MAX))
}

/// The window that the connection always has between the node and its I/O thread, in bytes.
pub(super) fn own_window(spare: usize, connections: usize) -> usize {
    part(spare, connections).clamp(WINDOW_BYTES_MIN, IO_WINDOW_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receive_buffers_are_limited_only_on_small_nodes_on_which_the_defaults_do_not_fit() {
        const DEFAULT: usize = 6 << 20;
        assert_eq!(received_bytes_max(&Pool::new(513 << 20), 10_000, DEFAULT), None);
        assert_eq!(received_bytes_max(&Pool::new(512 << 20), 1, DEFAULT), None);
        assert_eq!(received_bytes_max(&Pool::new(512 << 20), 2, DEFAULT), Some(RECEIVED_BYTES_MAX));

        for (total, clients) in [(64 << 20, 50), (128 << 20, 150), (512 << 20, 500)] {
            let pool = Pool::new(total);
            let received = |others| received_bytes_max(&pool, others, DEFAULT).unwrap_or(DEFAULT);
            assert!((0..clients).map(received).sum::<usize>() < (total - pool.planned_keys()) / 2, "{total}");
        }
    }

    #[test]
    fn many_connections_buffer_a_small_part_of_the_spare_memory() {
        let unsent = |others| unsent_bytes_max(200 << 20, others).unwrap_or(SOCKET_BYTES.end);
        assert!((0..1_000).map(unsent).sum::<u32>() < 26 << 20);
        assert!((0..2_000).map(|others| own_window(15 << 20, others)).sum::<usize>() < 3 << 20);
        assert_eq!((unsent_bytes_max(1 << 30, 50), own_window(1 << 30, 2_000)), (None, IO_WINDOW_BYTES_MIN));
    }
}
