//! What the owner of a replica needs to detect a failed leader early.

use quorate_base::time::Instant;
use quorate_raft::Term;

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
}
