//! The default of the setting `io-threads`.

use std::thread;

/// With more I/O threads than this, the node thread is the limit even with TLS.
const DEFAULT_THREADS_MAX: usize = 6;

/// The default number of I/O threads for the cores that this process may use.
pub(crate) fn default_threads() -> usize {
    threads_for(thread::available_parallelism().map_or(1, usize::from))
}

/// The other half of the cores is for the node, the log, snapshots, and the network stack. A single I/O
/// thread would be almost as busy as the node thread without it.
fn threads_for(cores: usize) -> usize {
    if cores < 4 { 0 } else { (cores / 2).min(DEFAULT_THREADS_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_number_of_threads_follows_the_cores() {
        assert_eq!([1, 2, 3, 4, 8, 16, 128].map(threads_for), [0, 0, 0, 2, 4, 6, 6]);
    }
}
