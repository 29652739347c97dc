//! Flow control for writes under a memory limit: how many of them may be in the log before they are executed.
//!
//! Above the limit, writes must make room: two freed bytes pay for each byte that they add. What is unpaid,
//! and what the writes in the log will need by estimate, must fit into a *window* of 5 % of the limit. So
//! writes wait for their own eviction, but not until the memory has fallen to a much lower limit.

use std::collections::VecDeque;

use quorate_commands::Growth;
use quorate_raft::Index;

use super::limits::{KeysLimit, Resource};

/// The limit is this many times the window.
const WINDOWS_PER_LIMIT: usize = 20;

/// Close to a limit other than `maxmemory`, the window shrinks to the limit divided by this. There is little
/// memory above such a limit.
const SMALL_WINDOWS_PER_LIMIT: usize = 80;

/// The estimate for a command of unpredictable size, such as a script, before one was executed, in bytes.
const UNPREDICTABLE_BYTES_AT_FIRST: usize = 16 << 20;

/// The lowest estimate for such a command, in bytes.
const UNPREDICTABLE_BYTES_MIN: usize = 16 << 10;

/// A log entry that may need more memory, and was not executed yet.
#[derive(Debug)]
struct AppendedWrite {
    index: Index,
    growth: Growth,
}

/// The memory that the writes in the log of a leader will need.
#[derive(Debug)]
pub(crate) struct WriteWindow {
    /// The memory limit in bytes; 0 if there is none.
    limit: usize,
    /// The size of the window, in bytes.
    size: usize,
    /// The bytes that this leader's writes have added above the limit, less half of those freed since.
    unpaid: usize,
    /// How much must be unpaid before the next eviction, because its keys are large, in bytes.
    awaited: usize,
    appended: VecDeque<AppendedWrite>,
    /// The sum of the estimates in `appended`.
    total: Growth,
    /// The estimate for a command of unpredictable size, in bytes: what recent ones have needed.
    unpredictable_bytes: usize,
}

/// Without a limit, writes are not watched.
impl Default for WriteWindow {
    fn default() -> WriteWindow {
        WriteWindow {
            limit: 0,
            size: 0,
            unpaid: 0,
            awaited: 0,
            appended: VecDeque::new(),
            total: Growth::default(),
            unpredictable_bytes: UNPREDICTABLE_BYTES_AT_FIRST,
        }
    }
}

impl WriteWindow {
    /// Sets the limit, while the keys use this many bytes.
    pub(super) fn set_limit(&mut self, limit: Option<KeysLimit>, memory: usize) {
        let Some(KeysLimit { bytes, resource, .. }) = limit else {
            *self = WriteWindow::default();
            return;
        };
        self.limit = bytes;
        self.unpaid = self.unpaid.min(memory.saturating_sub(bytes));
        let [usual, small] = [WINDOWS_PER_LIMIT, SMALL_WINDOWS_PER_LIMIT].map(|count| bytes.div_ceil(count));
        self.size = match resource {
            Resource::Maxmemory => usual,
            _ => (bytes.saturating_sub(memory) / 2).clamp(small, usual),
        };
    }

    /// Whether there is a limit.
    pub(crate) fn is_active(&self) -> bool {
        self.limit > 0
    }

    /// Whether the writes in the log need the whole window.
    pub(super) fn is_filled(&self) -> bool {
        self.bytes(self.total) >= self.size
    }

    fn bytes(&self, growth: Growth) -> usize {
        growth.bytes.saturating_add(growth.unpredictable.saturating_mul(self.unpredictable_bytes))
    }

    /// Whether another write may be appended.
    pub(super) fn has_room(&self) -> bool {
        self.unpaid.saturating_add(self.bytes(self.total)) < self.size
    }

    /// How many bytes of keys to choose for the writes so far.
    pub(super) fn due_bytes(&self) -> usize {
        if self.unpaid >= self.awaited.min(self.size) { self.unpaid } else { 0 }
    }

    /// Returns whether the writes so far may evict keys of this size: they have added half as much, or they
    /// fill the window and would wait for ever. Otherwise nothing is due until then.
    pub(crate) fn claim(&mut self, bytes: usize) -> bool {
        self.awaited = if bytes > 2 * self.unpaid { bytes.div_ceil(2) } else { 0 };
        self.due_bytes() > 0
    }

    /// How many of these commands belong into the next log entry, and their estimate. The first one always
    /// does, even if it needs more than the window.
    pub(super) fn first_part(&self, commands: impl Iterator<Item = Growth>) -> (usize, Growth) {
        let mut count = 0;
        let mut total = Growth::default();
        for growth in commands {
            let is_growing = total != Growth::default() && growth != Growth::default();
            if is_growing && self.bytes(total + growth) > self.size {
                break;
            }
            count += 1;
            total = total + growth;
        }
        (count, total)
    }

    /// Records a log entry with commands that have this estimate.
    pub(crate) fn record_appended(&mut self, index: Index, growth: Growth) {
        if growth != Growth::default() {
            self.appended.push_back(AppendedWrite { index, growth });
            self.total = self.total + growth;
        }
    }

    /// Records that the log entry at `index` was executed. `before` and `after` are the memory of the keys,
    /// in bytes.
    ///
    /// Near the memory limit, the leader tracks the estimated growth of each unapplied write (`appended`),
    /// and their sum (`total`). The entry's estimate is now replaced by what it has really added. That is
    /// `unpaid`: a debt that eviction or deletion must pay off, and that holds back further writes.
    pub(crate) fn record_applied(&mut self, index: Index, before: usize, after: usize) {
        let added = after.saturating_sub(before);

        // Two freed bytes pay for one added byte, so that the keys shrink while they are above the limit.
        self.unpaid = self.unpaid.saturating_sub(before.saturating_sub(after).div_ceil(2));

        while let Some(AppendedWrite { growth, .. }) =
            self.appended.pop_front_if(|first| first.index <= index)
        {
            self.total.bytes = self.total.bytes.saturating_sub(growth.bytes);
            self.total.unpredictable -= growth.unpredictable;
            self.unpaid += added;

            // `growth.unpredictable` counts the commands of unknown size, such as scripts. Growth beyond the
            // known `growth.bytes` is attributed to them, and corrects the estimate for the next such
            // command.
            if let Some(measured) = added.saturating_sub(growth.bytes).checked_div(growth.unpredictable) {
                // The estimate rises at once but falls by at most an eighth, because cheap and costly scripts
                // can alternate.
                let decayed = self.unpredictable_bytes - self.unpredictable_bytes / 8;
                self.unpredictable_bytes = measured.max(decayed).max(UNPREDICTABLE_BYTES_MIN);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 20_000_000;
    const WINDOW: usize = 1_000_000;
    const KEYS: KeysLimit = KeysLimit { bytes: LIMIT, resource: Resource::Maxmemory, evicts: true };
    const SCRIPT: Growth = Growth { bytes: 0, unpredictable: 1 };

    fn window(memory: usize) -> WriteWindow {
        let mut window = WriteWindow::default();
        window.set_limit(Some(KEYS), memory);
        window
    }

    fn bytes(bytes: usize) -> Growth {
        Growth { bytes, unpredictable: 0 }
    }

    /// Executes a write, or an eviction if the memory falls.
    fn apply(window: &mut WriteWindow, before: usize, after: usize) {
        window.record_appended(Index(9), bytes(after.saturating_sub(before)));
        window.record_applied(Index(9), before, after);
        window.set_limit(Some(KEYS), after);
    }

    #[test]
    fn writes_wait_for_earlier_writes_and_for_eviction() {
        let mut window = window(0);
        let commands = [bytes(600_000), bytes(400_000), bytes(0), bytes(1)];
        assert_eq!(window.first_part(commands.into_iter()), (3, bytes(WINDOW)));
        assert_eq!(window.first_part([bytes(LIMIT); 2].into_iter()), (1, bytes(LIMIT)));
        for (memory, has_room) in [(LIMIT + 599_999, true), (LIMIT + 600_000, false)] {
            let mut window = self::window(0);
            apply(&mut window, 0, memory);
            window.record_appended(Index(10), bytes(400_000));
            assert_eq!(window.has_room(), has_room);
        }
        window.record_appended(Index(1), bytes(WINDOW));
        assert!(!window.has_room());
        window.record_applied(Index(1), 0, WINDOW);
        apply(&mut window, WINDOW, LIMIT + WINDOW);
        assert!(!window.has_room());
        apply(&mut window, LIMIT + WINDOW, LIMIT + WINDOW - 1);
        assert!(window.has_room());
    }

    #[test]
    fn far_above_a_new_limit_writes_get_half_of_the_freed_memory() {
        let mut window = window(5 * LIMIT);
        apply(&mut window, 5 * LIMIT, 5 * LIMIT + WINDOW + 500);
        apply(&mut window, 5 * LIMIT + WINDOW + 500, 5 * LIMIT + WINDOW - 500);
        assert!(!window.has_room());
        apply(&mut window, 5 * LIMIT + WINDOW - 500, 5 * LIMIT + WINDOW - 502);
        assert!(window.has_room());
    }

    #[test]
    fn a_large_key_is_evicted_when_writes_have_added_half_of_it_or_fill_the_window() {
        for (key, needed) in [(9_000, 4_500), (5 * WINDOW, WINDOW)] {
            let mut window = window(2 * LIMIT);
            window.record_applied(Index(1), LIMIT, 2 * LIMIT);
            assert_eq!(window.due_bytes(), 0, "that was no write of this leader");

            apply(&mut window, 2 * LIMIT, 2 * LIMIT + needed - 1);
            assert!(window.due_bytes() > 0 && !window.claim(key) && window.due_bytes() == 0);
            apply(&mut window, 2 * LIMIT + needed - 1, 2 * LIMIT + needed);
            assert!(window.due_bytes() == needed && window.claim(key));
        }
    }

    #[test]
    fn the_estimate_for_scripts_follows_their_real_memory() {
        let mut window = window(0);
        let fitting = |window: &WriteWindow| window.first_part([SCRIPT; 100].into_iter()).0;
        assert_eq!(fitting(&window), 1);
        for index in (1..100).map(Index) {
            window.record_appended(index, SCRIPT);
            window.record_applied(index, 0, 10);
        }
        assert_eq!(fitting(&window), WINDOW / UNPREDICTABLE_BYTES_MIN);
        window.record_appended(Index(100), SCRIPT + SCRIPT);
        window.record_applied(Index(100), 0, WINDOW / 2);
        assert_eq!(fitting(&window), 4);
    }
}
