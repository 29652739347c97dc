//! Linearizable reads without log entries (thesis 6.4; R9, R20).
//!
//! A read may use any state that includes the commit index at the time of its arrival, provided that this
//! node was still the leader then. A valid lease proves this immediately. Otherwise the leader starts a
//! confirmation round: a majority must reply to a message that was sent *after* the read arrived. Each
//! round has a new number; otherwise late replies to an earlier round with the same number would count (etcd
//! issue 20418). Reads that arrive during a round wait for the next one. It starts when that round has ended
//! or, with low latency, a moment after that round has started.

use std::collections::VecDeque;
use std::mem;

use quorate_base::time::{Instant, Span};

use super::types::{Index, ReadId, Round};

/// The least time between the starts of overlapping rounds. It limits the processor time for their messages.
const ROUND_GAP_MIN: Span = Span(125);

/// When another round may start, if the oldest and the newest round without a reply have started at these
/// times. The gaps grow by an eighth, so there are few rounds even if no reply arrives: 70 in a second.
pub fn next_round_at(oldest: Instant, newest: Instant) -> Instant {
    newest + (newest - oldest).divided(8).max(ROUND_GAP_MIN)
}

/// The pending reads of a leader.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Reads that arrived after the latest round started.
    waiting: Vec<ReadId>,
    /// The rounds in progress, oldest first.
    confirming: VecDeque<ReadRound>,
    may_overlap: bool,
    /// Confirmed reads. They wait until the state machine has applied the entry at the index.
    confirmed: VecDeque<(Index, Vec<ReadId>)>,
    last_round: Round,
}

/// A confirmation round and the reads that wait for it.
#[derive(Debug)]
struct ReadRound {
    round: Round,
    /// The commit index when the round started. The reads must see all entries up to it.
    index: Index,
    /// The last entry that a follower may have committed by then (R35).
    delegated: Index,
    started: Instant,
    reads: Vec<ReadId>,
}

impl Reads {
    pub(super) fn new(may_overlap: bool) -> Reads {
        Reads { may_overlap, ..Reads::default() }
    }

    /// Adds a read that has just arrived. It waits for the next round, or is confirmed by the lease.
    pub(super) fn push(&mut self, read: ReadId) {
        self.waiting.push(read);
    }

    /// Adds a read that needs no round, because a follower's request has already proved the leadership (see
    /// `Raft::read_for`). The read only waits until the entry at `commit` is applied.
    pub(super) fn push_confirmed(&mut self, read: ReadId, commit: Index) {
        self.confirmed.push_back((commit, vec![read]));
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a round is in progress.
    pub(super) fn is_confirming(&self) -> bool {
        !self.confirming.is_empty()
    }

    /// The number of the latest round, which is part of every message to followers.
    pub(super) fn round(&self) -> Round {
        self.last_round
    }

    /// When the first round after this one has started, if it is still in progress.
    pub(super) fn started_after(&self, round: Round) -> Option<Instant> {
        self.confirming.iter().find(|later| later.round > round).map(|later| later.started)
    }

    /// When the waiting reads get a round, if those in progress have not ended by then.
    pub(super) fn next_round_at(&self) -> Option<Instant> {
        let (oldest, newest) = self.confirming.front().zip(self.confirming.back())?;
        (self.may_overlap && self.has_waiting()).then(|| next_round_at(oldest.started, newest.started))
    }

    /// Confirms all reads, including those of rounds in progress, because the leader has a lease.
    pub(super) fn confirm_all(&mut self, commit: Index) {
        for round in self.confirming.drain(..) {
            self.confirmed.push_back((round.index, round.reads));
        }
        if self.has_waiting() {
            self.confirmed.push_back((commit, mem::take(&mut self.waiting)));
        }
    }

    /// Confirms the rounds up to `confirmed`, the latest one to which a majority has replied. A round also
    /// waits until `commit` includes what followers can have committed before it, which `by_followers`
    /// returns.
    pub(super) fn confirm(&mut self, confirmed: Round, commit: Index, by_followers: impl Fn(Round) -> Index) {
        let is_confirmed =
            |it: &mut ReadRound| it.round <= confirmed && it.delegated.min(by_followers(it.round)) <= commit;
        while let Some(round) = self.confirming.pop_front_if(is_confirmed) {
            self.confirmed.push_back((round.index.max(round.delegated.min(commit)), round.reads));
        }
    }

    /// Starts a round for the waiting reads, if it is due.
    pub(super) fn start_round(&mut self, now: Instant, commit: Index, delegated: Index) {
        if self.confirming.is_empty() && self.has_waiting()
            || self.next_round_at().is_some_and(|at| at <= now)
        {
            self.last_round = self.last_round.next();
            let (round, reads) = (self.last_round, mem::take(&mut self.waiting));
            self.confirming.push_back(ReadRound { round, index: commit, delegated, started: now, reads });
        }
    }

    /// Moves confirmed reads to `ready` if the state machine has applied enough entries.
    pub(super) fn take_ready(&mut self, applied: Index, ready: &mut Vec<ReadId>) {
        while let Some((_, mut reads)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            ready.append(&mut reads);
        }
    }

    /// Fails all reads, in the order of their arrival, because this node is no longer the leader.
    pub(super) fn fail_all(self, failed: &mut Vec<ReadId>) {
        failed.extend(self.confirmed.into_iter().flat_map(|(_, reads)| reads));
        failed.extend(self.confirming.into_iter().flat_map(|round| round.reads));
        failed.extend(self.waiting);
    }
}
