//! Flow control for writes under a memory limit: how many of them may be in the log before they are executed.
//!
//! The writes in the log that are not executed yet may need a *window* of 5 % of the limit, by estimate. No
//! further write is appended while they need more, or while they would raise the memory above the *ceiling*,
//! which is one window above the limit. Eviction then lowers the memory, and writes continue.
//!
//! If the memory is far above a new limit, writes must not wait until all of the excess is evicted. So the
//! ceiling begins at the present memory, and falls by half of the memory that is freed.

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
    /// The ceiling, if it is above its usual value.
    raised_ceiling: usize,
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
            raised_ceiling: 0,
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
        if std::mem::replace(&mut self.limit, bytes) != bytes {
            self.raised_ceiling = memory;
        }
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

    /// Whether another write may be appended while the keys use this memory.
    pub(super) fn has_room(&self, memory: usize) -> bool {
        let ceiling = self.limit.saturating_add(self.size).max(self.raised_ceiling);
        !self.is_filled() && memory.saturating_add(self.bytes(self.total)) < ceiling
    }

    /// How many of these commands belong into the next log entry, and their estimate. The first one always
    /// does, even if it needs more than the window.
    pub(super) fn first_part(&self, commands: impl Iterator<Item = Growth>) -> (usize, Growth) {
        let (mut count, mut total) = (0, Growth::default());
        for growth in commands {
            let is_growing = total != Growth::default() && growth != Growth::default();
            if is_growing && self.bytes(total + growth) > self.size {
                break;
            }
            (count, total) = (count + 1, total + growth);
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

    /// Records that a log entry was executed, with the memory before and after it.
    pub(crate) fn record_applied(&mut self, index: Index, before: usize, after: usize) {
        let lowered = self.raised_ceiling.saturating_sub(before.saturating_sub(after) / 2);
        self.raised_ceiling = lowered.min(after.saturating_add(self.size));
        while let Some(AppendedWrite { growth, .. }) =
            self.appended.pop_front_if(|first| first.index <= index)
        {
            self.total.bytes = self.total.bytes.saturating_sub(growth.bytes);
            self.total.unpredictable -= growth.unpredictable;
            let unexpected = after.saturating_sub(before).saturating_sub(growth.bytes);
            if let Some(measured) = unexpected.checked_div(growth.unpredictable) {
                // The estimate rises at once and falls slowly, because cheap and costly scripts can
                // alternate.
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
    const SCRIPT: Growth = Growth { bytes: 0, unpredictable: 1 };

    fn window(memory: usize) -> WriteWindow {
        let mut window = WriteWindow::default();
        window
            .set_limit(Some(KeysLimit { bytes: LIMIT, resource: Resource::Maxmemory, evicts: true }), memory);
        window
    }

    fn bytes(bytes: usize) -> Growth {
        Growth { bytes, unpredictable: 0 }
    }

    #[test]
    fn writes_wait_for_earlier_writes_and_for_eviction() {
        let mut window = window(0);
        let commands = [bytes(600_000), bytes(400_000), bytes(0), bytes(1)];
        assert_eq!(window.first_part(commands.into_iter()), (3, bytes(WINDOW)));
        assert_eq!(window.first_part([bytes(LIMIT); 2].into_iter()), (1, bytes(LIMIT)));
        window.record_appended(Index(1), bytes(400_000));
        assert!(window.has_room(LIMIT + 599_999) && !window.has_room(LIMIT + 600_000));
        window.record_appended(Index(2), bytes(600_000));
        assert!(!window.has_room(0));
        window.record_applied(Index(2), 0, WINDOW);
        assert!(window.has_room(LIMIT + WINDOW - 1) && !window.has_room(LIMIT + WINDOW));
    }

    #[test]
    fn far_above_a_new_limit_writes_get_half_of_the_freed_memory() {
        let mut window = window(5 * LIMIT);
        assert!(!window.has_room(5 * LIMIT));
        window.record_applied(Index(1), 5 * LIMIT, 5 * LIMIT - 1_000);
        assert!(window.has_room(5 * LIMIT - 501) && !window.has_room(5 * LIMIT - 500));
        window.record_applied(Index(2), 5 * LIMIT - 1_000, 0);
        assert!(!window.has_room(LIMIT + WINDOW));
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
