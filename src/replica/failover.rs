//! What the owner of a replica needs to detect a failed leader early, and to keep a busy one.

use quorate_base::time::{Instant, Span};
use quorate_raft::{Envelope, Term};

use crate::Replica;

impl Replica {
    /// See [`Raft::enable_fast_failover`](quorate_raft::Raft::enable_fast_failover).
    pub fn enable_fast_failover(&mut self) {
        self.raft.enable_fast_failover();
    }

    /// The current term, if this replica leads and uses no leases.
    pub fn term_led_without_leases(&self) -> Option<Term> {
        (self.raft.is_leader() && !self.raft.uses_leases()).then(|| self.raft.status().term)
    }

    /// Reports that the leader of `term` has announced that it uses no leases.
    pub fn record_term_without_leases(&mut self, term: Term) {
        self.raft.record_term_without_leases(term);
    }

    /// See [`Raft::forget_leader`](quorate_raft::Raft::forget_leader).
    pub fn forget_leader(&mut self, now: Instant) -> bool {
        self.raft.forget_leader(now)
    }

    /// See [`Raft::is_disk_stalled`](quorate_raft::Raft::is_disk_stalled).
    pub fn is_disk_stalled(&self, now: Instant) -> bool {
        self.raft.is_disk_stalled(now)
    }

    /// Whether the next [`Replica::apply`] may execute commands.
    pub fn may_execute(&self) -> bool {
        !self.effects.committed.is_empty() || !self.pending_reads.is_empty()
    }

    /// Whether committed entries or confirmed reads wait only because other commands take long.
    pub fn has_backlog(&self) -> bool {
        self.is_serving()
            && (self.raft.has_unapplied() && !self.is_paused() || !self.postponed_reads.is_empty())
    }

    /// See [`Raft::heartbeats_while_busy`](quorate_raft::Raft::heartbeats_while_busy).
    pub fn heartbeats_while_busy(&self, now: Instant, send: impl FnMut(Envelope)) {
        self.raft.heartbeats_while_busy(now, send);
    }

    /// See [`Raft::record_busy_time`](quorate_raft::Raft::record_busy_time).
    pub fn record_busy_time(&mut self, busy: Span) {
        self.raft.record_busy_time(busy);
    }
}
