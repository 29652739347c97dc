//! Keeps this node's disk out of the path of requests (R34, R36).
//!
//! A committed entry is on the disks of a majority, so this node can apply it before its own write has ended.
//! A leader whose disk stays behind those of its followers should still hand over: every write then needs one
//! more follower, and entries accumulate in memory.

use quorate_base::limits::{LOG_REQUESTS_MAX, UNSYNCED_BYTES_MAX};
use quorate_base::time::{Instant, Span};

use super::node::{Raft, Role};
use super::progress::Progress;
use super::types::{Entry, Index, NodeId, Position, WriteSequence};

/// A write that takes less time is never slow.
const SLOW_WRITE_MIN: Span = Span::milliseconds(10);

/// A slow write takes this many times as long as a follower needs, including the round trip.
const SLOW_WRITE_FACTOR: u64 = 4;

/// Time with a slow disk is forgotten after this many times as long with a fast one.
const RECOVERY_FACTOR: u64 = 4;

/// A log has a backlog if the writes that wait for the disk exceed this fraction of their limits.
const BACKLOG_DIVISOR: usize = 4;

/// A log write that shares the disk with a snapshot gets this many more election timeouts (R8, R36).
const SNAPSHOT_DELAY_TIMEOUTS: u64 = 4;

/// For how long the disk of a leader has been slow.
#[derive(Debug, Default)]
pub(super) struct SlowDisk {
    total: Span,
    /// The last flush, and whether the disk was slow then.
    checked_at: Instant,
    was_slow: bool,
}

/// Names the voters whose disks are slow for a while, because they write snapshots. A leader does not rely on
/// these disks for its majority (R10). If its own is among them, its log writes get more time (R8, R36).
pub fn set_busy_disks(raft: &mut Raft, voters: Vec<NodeId>) {
    raft.busy_disks = voters;
}

/// Whether far more waits for the disk of a node than a short stall leaves behind. Only a leader knows that
/// of other nodes.
pub fn has_log_backlog(raft: &Raft, node: NodeId) -> bool {
    if node != raft.config.id {
        return raft.progress(node).is_some_and(|follower| follower.has_backlog(&raft.config));
    }
    raft.log.pending_bytes() > UNSYNCED_BYTES_MAX / BACKLOG_DIVISOR
        || raft.log.pending_writes() > LOG_REQUESTS_MAX / BACKLOG_DIVISOR
}

impl Raft {
    /// Spends messages and memory to keep disks out of the path of requests. Reads are confirmed in
    /// overlapping rounds that wait for no log write, and no follower gets batches while a disk is late.
    ///
    /// [`Effects::committed`](super::Effects::committed) can then contain entries that are not on this node's
    /// disk yet. Store a snapshot only when [`Status::durable`](super::Status::durable) has reached its end.
    pub fn enable_low_latency(&mut self) {
        self.is_low_latency = true;
    }

    /// No earlier process of this node has applied an entry after this one, unless it was in the log at the
    /// start. `None` until this node leads, or a leader has sent an entry of its own term.
    pub fn committed_before_start(&self) -> Option<Index> {
        self.committed_before_start
    }

    /// Called for each append. Earlier leaders have only committed entries before those of this term.
    pub(super) fn note_first_append(&mut self, previous: Position, entries: &[Entry], commit: Index) {
        if self.committed_before_start.is_none() {
            let mut terms = std::iter::once(previous.term).chain(entries.iter().map(|entry| entry.term));
            let offset = terms.position(|term| term == self.hard_state.term);
            let earlier = offset.map(|offset| Index((previous.index.0 + offset as u64).saturating_sub(1)));
            self.committed_before_start = earlier.map(|earlier| earlier.max(commit));
        }
    }

    /// The last entry that can be applied. It never decreases.
    pub(super) fn applicable(&self) -> Index {
        let durable = self.log.durable();
        // An entry that has ended an earlier process must be on disk before the next attempt (R33).
        let is_past_start = self.committed_before_start.is_some_and(|index| index.max(Index(1)) <= durable);
        let may_run_ahead = self.is_low_latency
            && is_past_start
            && self.is_vote_stored()
            && self.log.pending_bytes() <= UNSYNCED_BYTES_MAX;
        if may_run_ahead { self.commit } else { self.commit.min(durable).max(self.last_applicable) }
    }

    /// Called for each new log write. A snapshot delays it, and so does the backlog that one has left.
    pub(super) fn note_log_write(&mut self, write: WriteSequence) {
        let own = self.config.id;
        if self.busy_disks.contains(&own) || self.is_behind_snapshot() && has_log_backlog(self, own) {
            self.write_behind_snapshot = write;
        }
    }

    fn is_behind_snapshot(&self) -> bool {
        !self.log.is_confirmed(self.write_behind_snapshot)
    }

    /// Until when a snapshot explains that the oldest pending log write has not ended.
    fn delay_explained_until(&self) -> Option<Instant> {
        let expected_by = self.log.oldest_write_expected_by().filter(|_| self.is_behind_snapshot())?;
        Some(expected_by + self.config.election_timeout.times(SNAPSHOT_DELAY_TIMEOUTS))
    }

    /// When the oldest pending log write has taken too long (R8). A snapshot postpones that as much as the
    /// handover (R36), so that the handover still comes first.
    pub(super) fn disk_stalls_at(&self) -> Option<Instant> {
        let late_from = self.delay_explained_until().or(self.log.oldest_write_expected_by())?;
        Some(late_from + self.config.write_timeout)
    }

    /// Whether the followers have committed entries that this leader is still writing, and this follower
    /// stores entries much faster. Large writes get more time, but not for a backlog that delays reads.
    fn is_much_faster(&self, now: Instant, follower: &Progress) -> bool {
        let times = self.log.oldest_write_expected_by().zip(follower.append_latency);
        let is_late =
            times.is_some_and(|(at, usual)| at + usual.times(SLOW_WRITE_FACTOR).max(SLOW_WRITE_MIN) < now);
        self.log.durable() < self.commit.min(follower.matched)
            && (is_late || self.log.pending_bytes() > UNSYNCED_BYTES_MAX)
    }

    /// Counts the time since the last flush of a leader as one with a slow or a fast disk. A disk is not slow
    /// if a snapshot explains its delay: the next leader would soon write one, too.
    pub(super) fn measure_disk(&mut self, now: Instant) {
        let Role::Leader(leader) = &self.role else { return };
        let SlowDisk { total, checked_at, was_slow } = leader.slow_disk;

        let is_explained = self.delay_explained_until().is_some_and(|until| now < until);
        let is_slow = !is_explained && leader.followers.iter().any(|it| self.is_much_faster(now, it));

        let elapsed = (now - checked_at).min(self.config.heartbeat);
        let total = match was_slow {
            true => (total + elapsed).min(self.config.election_timeout.times(2)),
            false => Span(total.0.saturating_sub(elapsed.0 / RECOVERY_FACTOR)),
        };
        if let Role::Leader(leader) = &mut self.role {
            leader.slow_disk = SlowDisk { total, checked_at: now, was_slow: is_slow };
        }
    }

    /// Transfers the leadership away from a slow disk: on a leader, starts a transfer to the fastest voter
    /// that stores entries much faster and that `is_suitable` accepts. Returns that voter.
    pub fn hand_over_if_slow(
        &mut self,
        now: Instant,
        is_suitable: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let leader = self.as_leader()?;

        // The disk has been slow for an election timeout in total, or the queue of log writes is half full.
        // With a full queue, the node would have to wait for the disk.
        let is_due = leader.slow_disk.total >= self.config.election_timeout
            || self.log.pending_writes() >= LOG_REQUESTS_MAX / 2;
        if !is_due || leader.transfer.is_some() {
            return None;
        }

        let is_better = |it: &&Progress| it.is_voter && self.is_much_faster(now, it) && is_suitable(it.id);
        // A voter that writes a snapshot would be slow to store its vote.
        let slowness = |it: &&Progress| (self.busy_disks.contains(&it.id), it.append_latency);
        let fastest = leader.followers.iter().filter(is_better).min_by_key(slowness)?.id;
        let successor = self.transfer_leadership(now, Some(fastest));

        // The transfer waits until all entries are committed. As a follower in the next term, this node would
        // need its slow disk to answer their requests.
        if let Role::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.awaits_commit = true;
        }
        successor
    }
}
