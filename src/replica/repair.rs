//! A replica whose log has lost entries through damage (R38).

use quorate_base::time::Instant;
use quorate_raft::{LogFragment, LogOutline, Position};

use crate::Replica;

impl Replica {
    /// See [`quorate_raft::Raft::set_lost_end`]. An earlier process may have executed the lost entries.
    pub fn set_lost_end(&mut self, end: Option<Position>) {
        self.raft.set_lost_end(end);
        self.last_at_start = self.last_at_start.max(end.unwrap_or_default());
    }

    /// See [`quorate_raft::Raft::lost_end`].
    pub fn lost_end(&self) -> Option<Position> {
        self.raft.lost_end()
    }

    /// See [`quorate_raft::Raft::commit_position`].
    pub fn commit_position(&self) -> Position {
        self.raft.commit_position()
    }

    /// See [`quorate_raft::Raft::record_commit`].
    pub fn record_commit(&mut self, now: Instant, commit: Position) {
        self.raft.record_commit(now, commit);
    }

    /// See [`quorate_raft::Raft::replace_reported_commit`].
    pub fn replace_reported_commit(&mut self, now: Instant, commit: Position) {
        self.raft.replace_reported_commit(now, commit);
    }

    /// See [`quorate_raft::Raft::log_outline`].
    pub fn log_outline(&self) -> LogOutline {
        self.raft.log_outline()
    }

    /// See [`quorate_raft::Raft::add_fragment`].
    pub fn add_fragment(&mut self, now: Instant, fragment: LogFragment) -> bool {
        self.raft.add_fragment(now, fragment)
    }
}
