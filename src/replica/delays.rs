//! Measures on a leader for how long requests cannot be handled because of long commands (R30).
//!
//! Such a request may renew a lease, so each [`LeaderState`](quorate_commands::LeaderState) is told. It waits
//! in a socket of this node, in a socket of another node, or behind a backlog of entries and reads.

use quorate_base::time::{Instant, Span};
use quorate_commands::Update;
use quorate_raft::{Index, NodeId, Payload, ReadId};

use crate::Replica;

/// How often a backlog is reported. A shorter one does not count.
const BACKLOG_INTERVAL: Span = Span::milliseconds(100);

/// The entries and reads that were waiting at one moment.
#[derive(Debug)]
pub(crate) struct Backlog {
    since: Instant,
    last_entry: Index,
    last_read: ReadId,
    reported_at: Instant,
}

impl Replica {
    /// Reports that requests may have waited for `delay` until `now`. To be called before this replica
    /// proposes an entry at that time. Does nothing unless it leads.
    pub fn record_delay(&mut self, now: Instant, delay: Span) {
        if delay == Span(0) || !self.raft.is_leader() || !self.is_serving() {
            return;
        }
        let time = self.clock.time(now);
        let status = self.raft.status();
        for state in &mut self.leader_states {
            let indexes = status.applied.next().0..=status.last.index.0;
            let entries = indexes.filter_map(|index| match &self.raft.entry(Index(index))?.payload {
                Payload::Command(bytes) => Update::decode(bytes).ok(),
                _ => None,
            });
            let mut commands = entries.flat_map(|entry| std::iter::repeat(entry.stamp).zip(entry.commands));
            state.record_delay(&self.store, time, delay, &mut commands);
        }
    }

    /// Reports that a follower executes a long command. Its clients wait for as long as our messages do.
    pub fn record_busy_follower(&mut self, now: Instant, follower: NodeId) {
        if let Some(sent_at) = self.raft.last_acknowledged_at(follower) {
            self.record_delay(now, now - sent_at);
        }
    }

    /// On a leader, measures how long requests wait behind long commands, and reports that with
    /// [`Replica::record_delay`]. A waiting request may renew a lease of etcd, which should not expire
    /// because of the wait. Called at the beginning of each turn.
    ///
    /// The *backlog* is the committed entries and confirmed reads that earlier turns had no time for.
    pub fn measure_backlog(&mut self, now: Instant) {
        let earlier = self.expiry.backlog.take();
        if !self.raft.is_leader() || !self.has_backlog() {
            return;
        }

        // A backlog lasts until the work that was waiting at its start is done. Later work starts a new one,
        // so a node that is always busy but keeps up reports no delay.
        let status = self.raft.status();
        let remains = |backlog: &Backlog| {
            status.applied < backlog.last_entry
                || self.postponed_reads.front().is_some_and(|read| read.0 <= backlog.last_read.0)
        };
        let last_entry = status.last.index;
        let last_read = self.last_read;
        let mut backlog = earlier.filter(remains).unwrap_or(Backlog {
            since: now,
            last_entry,
            last_read,
            reported_at: now,
        });

        // A backlog that is shorter than the interval is never reported.
        if now - backlog.reported_at >= BACKLOG_INTERVAL {
            backlog.reported_at = now;
            self.record_delay(now, now - backlog.since);
        }
        self.expiry.backlog = Some(backlog);
    }
}
