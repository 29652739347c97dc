//! Keeps the memory that large writes have recently needed out of the rooms of new entries.
//!
//! A room follows from what the voters had free when its entry was written. Until a voter executes that
//! entry, it can receive and forward large writes, which cannot wait: acknowledgements are behind them on the
//! same connection. So a node expects its last peak to return, and reports less free memory.

use quorate_base::pool::{Pool, SINGLE_BYTES_MIN};
use quorate_base::time::{Instant, Span};

/// A peak counts until the end of the next period of this length.
const PERIOD: Span = Span::milliseconds(20_000);

/// The most memory that the log and the messages between nodes have needed recently. All sizes are in bytes.
#[derive(Debug, Default)]
pub(crate) struct ReplicationPeak {
    /// What they need now.
    held: usize,
    /// The peaks of the last two periods.
    previous: usize,
    current: usize,
    period_end: Instant,
}

impl ReplicationPeak {
    /// To be called in each turn, with what they need now.
    pub(crate) fn record(&mut self, now: Instant, held: usize) {
        if self.period_end <= now {
            self.previous = std::mem::take(&mut self.current);
            self.period_end = now + PERIOD;
        }

        self.held = held;
        self.current = self.current.max(held);
    }

    /// How much of the free memory the next rooms must leave.
    pub(crate) fn margin(&self, pool: &Pool) -> usize {
        // Each room leaves an eighth of the free memory anyway, and enough for the next reply.
        let covered = self.held + pool.free() / 8 + SINGLE_BYTES_MIN;
        let needed = self.previous.max(self.current).saturating_sub(covered);

        // The large writes need a room themselves. A third of the spare memory suffices for the largest.
        needed.min(pool.free().saturating_sub(pool.spare() / 3))
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::pool::Account;

    use super::*;

    const MIB: usize = 1 << 20;

    /// A node with 256 MiB. Sizes are in MiB.
    struct Node {
        pool: Pool,
        peak: ReplicationPeak,
    }

    impl Node {
        fn with_spare(spare: usize) -> Node {
            let pool = Pool::new(256 * MIB);
            pool.hold(Account::Keys, pool.spare() - spare * MIB);
            Node { pool, peak: ReplicationPeak::default() }
        }

        /// Returns the margin after a turn at this second.
        fn turn(&mut self, second: u64, replication: usize) -> usize {
            self.pool.hold(Account::Replication, replication * MIB);
            self.peak.record(Instant(0) + Span::milliseconds(second * 1_000), replication * MIB);
            self.peak.margin(&self.pool) / MIB
        }
    }

    #[test]
    fn rooms_leave_what_the_last_peak_would_add() {
        let mut node = Node::with_spare(80);
        assert_eq!([32, 8, 0].map(|held| node.turn(1, held)), [0, 13, 20]);
    }

    #[test]
    fn a_peak_is_forgotten_after_the_next_period() {
        let mut node = Node::with_spare(80);
        node.turn(1, 32);
        assert_eq!([21, 40, 41].map(|second| node.turn(second, 0)), [20, 20, 0]);
    }

    #[test]
    fn a_full_log_of_small_writes_needs_no_margin_and_neither_does_a_node_with_much_free_memory() {
        for (spare, peak) in [(80, 5), (240, 32)] {
            let mut node = Node::with_spare(spare);
            node.turn(1, peak);
            assert_eq!(node.turn(2, 0), 0, "{spare}");
        }
    }

    #[test]
    fn the_margin_leaves_the_room_of_a_large_write() {
        let mut node = Node::with_spare(60);
        node.turn(1, 36);

        let margins = [0, 35, 45].map(|buffers| {
            node.pool.hold(Account::RedisBuffers, buffers * MIB);
            node.turn(2, 0)
        });
        assert_eq!(margins, [26, 5, 0]);
    }
}
