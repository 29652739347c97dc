//! Lets a node find out what became of a write that it has forwarded, even if the leader fails (R31).
//!
//! The leader names the attempt in the log entry, and promises two things: it appends an attempt only in the
//! term that the node has named, and not after the node has withdrawn it. So the node knows up to which entry
//! it must look. Every node executes every entry, so the node also has the replies.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use quorate_base::time::Now;
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_store::Value;

use crate::Replica;
use crate::events::{ReplyTo, RequestNumber};

/// For how many processes of other nodes a leader remembers the withdrawn attempts. An attempt is appended or
/// lost within seconds, and a process would have to restart this often meanwhile.
const WITHDRAWALS_MAX: usize = 256;

/// An entry for a write that this node has forwarded.
#[derive(Debug)]
pub struct OwnEntry {
    /// The number of the attempt.
    pub attempt: RequestNumber,
    /// The replies to the commands that were executed: the first ones of the request, or all.
    pub values: Vec<Value>,
    /// Whether freeing the replies can take long.
    pub is_large: bool,
    /// Whether nothing was executed, because a slot of the request is sealed.
    pub is_sealed: bool,
}

/// What a replica knows about forwarded writes.
#[derive(Debug, Default)]
pub struct Attempts {
    /// The entries of this turn for writes of this node. The owner of the replica takes them.
    pub own_entries: Vec<OwnEntry>,
    /// Whether a snapshot has replaced entries, so that some may be missing in `own_entries`. The owner of
    /// the replica resets it.
    pub has_gap: bool,
    /// The attempts that other nodes have withdrawn, with one range for each of their processes.
    withdrawn: VecDeque<(NodeId, RangeInclusive<RequestNumber>)>,
    /// Until this entry is applied, followers get each new commit index at once, because they wait for it.
    pub(crate) awaited: Index,
    /// The latest term in which this replica has told the followers that it has committed an entry.
    announced: Term,
}

impl Replica {
    /// The last entry that was executed.
    pub fn applied_position(&self) -> Position {
        self.raft.applied_position()
    }

    /// On the leader of `term`, promises never to append certain writes that the follower `node` has
    /// forwarded (R31). `attempts` are the numbers that the follower has given these writes. The follower
    /// then looks for them in the log, and can safely repeat those that are missing.
    ///
    /// Returns the end of the log, up to which the follower must look. `None` if this replica does not lead
    /// in `term`.
    pub fn withdraw(
        &mut self,
        now: Now,
        node: NodeId,
        attempts: RangeInclusive<RequestNumber>,
        term: Term,
    ) -> Option<Index> {
        let status = self.raft.status();
        if !self.raft.is_leader() || status.term != term {
            return None;
        }

        let withdrawn = &mut self.attempts.withdrawn;
        // Each process of a follower has one range, which its start identifies. The range never shrinks,
        // because an earlier withdrawal can arrive late, on another connection.
        match withdrawn.iter_mut().find(|(other, range)| *other == node && range.start() == attempts.start())
        {
            Some((_, range)) => *range = *range.start()..=*range.end().max(attempts.end()),
            None => withdrawn.push_back((node, attempts)),
        }
        withdrawn.drain(..withdrawn.len().saturating_sub(WITHDRAWALS_MAX));

        // The follower waits until it has executed the log up to here, so it needs each commit index at once.
        self.attempts.awaited = status.last.index;
        self.raft.announce_commit(now.monotonic);
        Some(status.last.index)
    }

    /// If this replica has just committed its first entry as leader, tells the followers at once: with this
    /// entry, they learn which of their writes the previous leader has lost.
    pub fn announce_new_term(&mut self, now: Now) {
        let term = self.raft.status().term;
        if self.attempts.announced < term && self.raft.is_leader() && self.has_applied_term() {
            self.attempts.announced = term;
            self.raft.announce_commit(now.monotonic);
        }
    }

    /// Whether the request with this destination may be appended now.
    pub(crate) fn may_append(&self, reply_to: &ReplyTo) -> bool {
        let ReplyTo::Tracked(node, attempt, term) = reply_to else { return true };
        let is_withdrawn =
            |(other, range): &(NodeId, RangeInclusive<_>)| other == node && range.contains(attempt);
        *term == self.raft.status().term && !self.attempts.withdrawn.iter().any(is_withdrawn)
    }
}
