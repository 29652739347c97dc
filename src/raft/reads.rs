//! Linearizable reads without log entries (thesis 6.4; R9, R20).
//!
//! A read may use any state that includes the commit index at the time of its arrival, provided that this
//! node was still the leader then. A valid lease proves this immediately. Otherwise the leader starts a
//! confirmation round: a majority must reply to a message that was sent *after* the read arrived. Each
//! round has a new number; otherwise late replies to an earlier round with the same number would count (etcd
//! issue 20418). There is one round at a time. Reads that arrive during a round wait for the next one.

use std::collections::VecDeque;
use std::mem;

use super::types::{Index, ReadId, Round};

/// The pending reads of a leader.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Reads that arrived after the current round started.
    waiting: Vec<ReadId>,
    /// The current round.
    confirming: Option<ReadRound>,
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
    reads: Vec<ReadId>,
}

impl Reads {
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

    /// The number of the latest round, which is part of every message to followers.
    pub(super) fn round(&self) -> Round {
        self.last_round
    }

    /// The round that followers must confirm, if there is one.
    pub(super) fn round_to_confirm(&self) -> Option<Round> {
        self.confirming.as_ref().map(|round| round.round)
    }

    /// Confirms all reads, including those of the current round, because the leader has a lease.
    pub(super) fn confirm_all(&mut self, commit: Index) {
        if let Some(round) = self.confirming.take() {
            self.confirmed.push_back((round.index, round.reads));
        }
        if self.has_waiting() {
            self.confirmed.push_back((commit, mem::take(&mut self.waiting)));
        }
    }

    /// Confirms the current round, unless it is later than `confirmed`, the latest round to which a majority
    /// has replied.
    pub(super) fn confirm(&mut self, confirmed: Round) {
        if let Some(round) = self.confirming.take_if(|current| current.round <= confirmed) {
            self.confirmed.push_back((round.index, round.reads));
        }
    }

    /// Starts a round for the waiting reads unless another round is in progress.
    pub(super) fn start_round(&mut self, commit: Index) {
        if self.confirming.is_none() && self.has_waiting() {
            self.last_round = self.last_round.next();
            let reads = mem::take(&mut self.waiting);
            self.confirming = Some(ReadRound { round: self.last_round, index: commit, reads });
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
