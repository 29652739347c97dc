//! What `quorate backup --follow` has reported about its archive.
//!
//! It is part of the replicated state, so that every node shows a stopped archive, also after a restart.

use quorate_base::time::WallClock;

/// The latest reports; see [`Rule::ArchiveReports`](crate::Rule::ArchiveReports).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ArchiveState {
    /// All writes that were acknowledged before this time can be restored.
    pub complete_until: WallClock,
    /// When a file was last found damaged or missing. 0: never.
    pub damaged_at: WallClock,
}

impl ArchiveState {
    /// The age of the archive in seconds.
    pub fn age(self, now: WallClock) -> u64 {
        now.0.saturating_sub(self.complete_until.0) / 1_000
    }

    /// Both times in little-endian order, for snapshots.
    pub(crate) fn encode(self) -> Vec<u8> {
        [self.complete_until.0, self.damaged_at.0].map(u64::to_le_bytes).concat()
    }

    /// `None` if the length is wrong.
    pub(crate) fn decode(bytes: &[u8]) -> Option<ArchiveState> {
        let ([complete_until, damaged_at], []) = bytes.as_chunks() else { return None };
        let time = |bytes: &[u8; 8]| WallClock(u64::from_le_bytes(*bytes));
        Some(ArchiveState { complete_until: time(complete_until), damaged_at: time(damaged_at) })
    }
}
