//! How many bytes the kernel and an I/O thread may buffer for a new client.
//!
//! The second client gets half as much as the first, and so on. So a thousand clients together get less than
//! eight times as much. The limits have to be set in advance: closing a Unix socket does not free what its
//! client has not read.

use std::ops::Range;

use quorate_base::limits::IO_WINDOW_BYTES_MIN;

/// The first client gets the spare memory divided by this.
const DIVISOR: usize = 48;

/// No socket is limited to fewer bytes than the first number. From the second on, it has the usual buffer.
const SOCKET_BYTES: Range<u32> = 8 << 10..200 << 10;

/// The smallest window between the threads, in bytes.
const WINDOW_BYTES_MIN: usize = 1 << 10;

fn part(spare: usize, connections: usize) -> usize {
    spare / DIVISOR / (connections + 1)
}

/// The limit for the unsent bytes in the kernel, beside this number of other connections. `None` stands for
/// the kernel's default.
pub(super) fn unsent_bytes_max(spare: usize, connections: usize) -> Option<u32> {
    let bytes = u32::try_from(part(spare, connections)).ok()?;
    (bytes < SOCKET_BYTES.end).then_some(bytes.max(SOCKET_BYTES.start))
}

/// The window that the connection always has between the node and its I/O thread, in bytes.
pub(super) fn own_window(spare: usize, connections: usize) -> usize {
    part(spare, connections).clamp(WINDOW_BYTES_MIN, IO_WINDOW_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_connections_buffer_a_small_part_of_the_spare_memory() {
        let unsent = |others| unsent_bytes_max(200 << 20, others).unwrap_or(SOCKET_BYTES.end);
        assert!((0..1_000).map(unsent).sum::<u32>() < 26 << 20);
        assert!((0..2_000).map(|others| own_window(15 << 20, others)).sum::<usize>() < 3 << 20);
        assert_eq!((unsent_bytes_max(1 << 30, 50), own_window(1 << 30, 2_000)), (None, IO_WINDOW_BYTES_MIN));
    }
}
