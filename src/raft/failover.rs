//! Fast failover: short waits in the first election after a leader has failed (R28, R29).
//!
//! It is off unless the caller enables it, because it needs round trips far below the election timeout. Its
//! unit of time is the *slot*, a fortieth of the election timeout.
//!
//! * A follower starts a pre-vote one election timeout after the last message of its leader, plus one slot
//!   for each step of its priority.
//! * If the caller reports that the leader is down, the follower *forgets* it (as `ForgetLeader` in etcd): it
//!   waits only for the slots, and grants votes at once. The other voters still reject the pre-vote while
//!   they have a leader, so one broken link deposes no leader.
//! * Voters lose the leader at slightly different times, so rejected pre-votes are repeated soon.
//! * Of two nodes that ask for pre-votes at the same time, one waits. A split vote is retried after a few
//!   slots. Both happen at most [`RETRIES_MAX`] times in a row. Then the timeouts of `election` apply, which
//!   also work on a slow network.

use quorate_base::time::{Instant, Span};

use super::message::MessageStamp;
use super::node::{Raft, Role};
use super::types::{NodeId, Position, Term};

/// Number of slots in an election timeout.
const SLOTS_PER_TIMEOUT: u64 = 40;

/// Number of short waits after the loss of a leader.
const RETRIES_MAX: u8 = 4;

/// The state of a node that uses fast failover.
#[derive(Debug, Default)]
pub(super) struct Failover {
    /// The last leader that this node has followed.
    pub(super) last_leader: Option<NodeId>,
    /// The stamp of its last message.
    pub(super) last_stamp: MessageStamp,
    /// The latest term whose leader has announced that it uses no leases.
    term_without_leases: Option<Term>,
    /// Number of short waits that are left until this node follows a leader again.
    retries: u8,
}

impl Raft {
    /// Shortens the waits in the first election after the loss of a leader, and enables
    /// [`Raft::forget_leader`]. For networks whose round trips are far below the election timeout.
    pub fn enable_fast_failover(&mut self) {
        self.failover.get_or_insert_default();
    }

    /// Reports that the leader of `term` has announced that it uses no leases ([`Raft::uses_leases`]).
    pub fn record_term_without_leases(&mut self, term: Term) {
        if let Some(failover) = &mut self.failover {
            failover.term_without_leases = failover.term_without_leases.max(Some(term));
        }
    }

    /// Reports that the leader seems to be down, for example because it refuses connections. This follower
    /// then starts an election and grants votes without waiting for the election timeout. A wrong report is
    /// safe. Returns whether the leader was forgotten.
    ///
    /// Does nothing without [`Raft::record_term_without_leases`] for the current term: the leader may still
    /// run, and its lease depends on this node not voting (R20).
    pub fn forget_leader(&mut self, now: Instant) -> bool {
        let term = self.failover.as_ref().and_then(|failover| failover.term_without_leases);
        let has_leader = matches!(self.role, Role::Follower { leader: Some(_), .. });
        if !has_leader || term != Some(self.hard_state.term) {
            return false;
        }
        self.last_contact = None;
        self.role = Role::Follower { leader: None, deadline: now + self.priority_delay() };
        true
    }

    /// Records a message of the leader.
    pub(super) fn reset_failover(&mut self, leader: NodeId, stamp: MessageStamp) {
        if let Some(failover) = &mut self.failover {
            (failover.last_leader, failover.last_stamp, failover.retries) =
                (Some(leader), stamp, RETRIES_MAX);
        }
    }

    fn slot(&self) -> Span {
        self.config.election_timeout.divided(SLOTS_PER_TIMEOUT).max(Span(1))
    }

    /// How long this follower lets those with a higher priority go first. The random part is for followers
    /// with equal priorities: they learn of a new order at different times.
    pub(super) fn priority_delay(&mut self) -> Span {
        let priority = self.priority.min(self.memberships.voters().count()) as u64;
        let slot = self.slot();
        slot.times(priority) + Span(self.prng.below(slot.0.div_ceil(8)))
    }

    /// The time until a new pre-vote is first repeated.
    pub(super) fn first_pre_vote_interval(&self) -> Span {
        let usual = self.config.vote_retry_interval;
        let is_fast = self.failover.as_ref().is_some_and(|failover| failover.retries == RETRIES_MAX);
        if is_fast { usual.min(Span(self.slot().0.div_ceil(8))) } else { usual }
    }

    /// The end of a short random wait of two to six slots. `None` if no such wait is left.
    pub(super) fn take_short_wait(&mut self, now: Instant) -> Option<Instant> {
        let failover = self.failover.as_mut()?;
        failover.retries = failover.retries.checked_sub(1)?;
        let slot = self.slot();
        Some(now + slot.times(2) + Span(self.prng.below(slot.times(4).0)))
    }

    /// Called after this node has granted a pre-vote to `candidate`, whose log ends at `last`. Postpones this
    /// node's own pre-vote, which could split the votes. If both have begun, the node with the longer log
    /// continues, or else the one with the lower id.
    pub(super) fn defer_to(&mut self, now: Instant, candidate: NodeId, last: Position) {
        let must_wait = match self.role {
            Role::Follower { deadline, .. } => deadline < now + self.slot().times(2),
            Role::PreCandidate(_) => last > self.log.last() || candidate < self.config.id,
            Role::Candidate(_) | Role::Leader(_) => false,
        };
        if must_wait && let Some(deadline) = self.take_short_wait(now) {
            self.role = Role::Follower { leader: None, deadline };
        }
    }
}
