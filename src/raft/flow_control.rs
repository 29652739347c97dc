//! Keeps the log in memory small on a node with little memory (R37).
//!
//! An entry stays in memory until it is applied and on disk. The caller of a leader proposes no commands
//! while [`Raft::is_log_full`]. A follower cannot refuse entries, so it delays its acknowledgements while too
//! many committed entries are not applied. To the leader, it then looks like a follower with a slow disk.

use super::message::{AppendOutcome, Envelope, Message};
use super::node::{Raft, Role};
use super::types::{Entry, Index};

/// Limits that follow the free memory, and so change while a node runs. They only lower those in
/// [`Config`](super::Config). The default has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimits {
    /// The size from which the log in memory is full, in bytes. Applied entries may use half of it. With 0,
    /// the log is always full.
    pub log_bytes_max: usize,
    /// Maximum size of an append, and of the unacknowledged appends before it, in bytes. Must not be 0.
    pub inflight_bytes_max: usize,
}

impl Default for MemoryLimits {
    fn default() -> MemoryLimits {
        MemoryLimits { log_bytes_max: usize::MAX, inflight_bytes_max: usize::MAX }
    }
}

impl Raft {
    /// Sets the limits that follow the free memory.
    pub fn limit_memory(&mut self, limits: MemoryLimits) {
        assert!(limits.inflight_bytes_max > 0, "a leader must be able to send entries");
        self.memory_limits = limits;
    }

    /// The size of the entries in memory, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.log.size()
    }

    /// Whether the entries in memory have reached [`MemoryLimits::log_bytes_max`].
    pub fn is_log_full(&self) -> bool {
        self.log.size() >= self.memory_limits.log_bytes_max
    }

    /// If the log is full, discards entries that are applied and on disk, without waiting for the next flush.
    /// These can no longer be passed to [`Raft::return_unapplied`].
    pub fn discard_applied(&mut self) {
        let last = self.applied.min(self.log.durable());
        while self.is_log_full() && self.log.start().index < last {
            self.log.compact(last, self.memory_limits.log_bytes_max / 2);
        }
    }

    /// The size up to which applied entries stay in memory, in bytes.
    pub(super) fn cached_bytes_max(&self) -> usize {
        self.config.cached_log_bytes_max.min(self.memory_limits.log_bytes_max / 2)
    }

    /// Whether this follower must delay its acknowledgements. That ends without further entries: the state
    /// machine only has to apply those that are committed.
    pub(super) fn must_delay_acknowledgements(&self) -> bool {
        if !self.is_log_full() || self.is_paused || !matches!(self.role, Role::Follower { .. }) {
            return false;
        }
        let unapplied = (self.applied.0 + 1..=self.commit.0).filter_map(|index| self.log.entry(Index(index)));
        let sums = unapplied.map(Entry::size).scan(0, |sum, bytes| {
            *sum += bytes;
            Some(*sum)
        });
        std::iter::once(0).chain(sums).any(|sum| sum >= self.memory_limits.log_bytes_max)
    }

    /// Removes the acknowledgements from the unsent replies, and returns them.
    pub(super) fn take_acknowledgements(&mut self) -> Vec<Envelope> {
        let is_acknowledgement = |envelope: &mut Envelope| {
            matches!(envelope.message, Message::AppendReply { outcome: AppendOutcome::Matched(_), .. })
        };
        self.send_after_write.extract_if(.., is_acknowledgement).collect()
    }
}
