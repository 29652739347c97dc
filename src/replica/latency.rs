//! What the owner of a replica needs to keep disks and round trips out of the path of requests (R34 to R36).

use quorate_base::time::Instant;
use quorate_commands::{Batch, Run};
use quorate_raft::{Index, LeaderProgress, NodeId, Term};
use quorate_store::{Database, Rule};

use crate::Replica;
use crate::leadership::Proposal;

/// See [`quorate_raft::set_busy_disks`].
pub fn set_busy_disks(replica: &mut Replica, voters: Vec<NodeId>) {
    quorate_raft::set_busy_disks(&mut replica.raft, voters);
}

/// Sets whether commits may have to wait until a voter has completed its snapshot. The requests that need
/// them then count as [delayed](Replica::delayed_requests).
pub fn set_commits_delayed(replica: &mut Replica, are_delayed: bool) {
    replica.are_commits_delayed = are_delayed;
}

/// See [`quorate_raft::has_log_backlog`].
pub fn has_log_backlog(replica: &Replica, node: NodeId) -> bool {
    quorate_raft::has_log_backlog(&replica.raft, node)
}

impl Replica {
    /// See [`Raft::enable_low_latency`](quorate_raft::Raft::enable_low_latency).
    pub fn enable_low_latency(&mut self) {
        self.raft.enable_low_latency();
    }

    /// See [`Raft::hand_over_if_slow`](quorate_raft::Raft::hand_over_if_slow).
    pub fn hand_over_if_slow(
        &mut self,
        now: Instant,
        is_suitable: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        self.raft.hand_over_if_slow(now, is_suitable)
    }

    /// See [`Raft::take_progress`](quorate_raft::Raft::take_progress).
    pub fn take_progress(&mut self, now: Instant, mut send: impl FnMut(NodeId, LeaderProgress) -> bool) {
        if self.health.skips.after(Index(0)).next().is_none() {
            return self.raft.take_progress(now, send);
        }

        // The progress commits all that a follower has received, which may end before a `_skip`.
        let lacks_skip = |matched| self.health.skips.after(matched).next().is_some();
        let members = self.membership().members().iter().map(|member| member.id);
        let behind: Vec<NodeId> =
            members.filter(|id| self.raft.matched(*id).is_some_and(lacks_skip)).collect();
        self.raft.take_progress(now, |to, progress| !behind.contains(&to) && send(to, progress));
    }

    /// See [`Raft::receive_progress`](quorate_raft::Raft::receive_progress).
    pub fn receive_progress(&mut self, from: NodeId, progress: LeaderProgress) {
        self.raft.receive_progress(from, progress);
    }

    /// The term for a question about the read index. It is 0, which asks for a round, while the store may
    /// lack entries that an earlier process has committed without the leader.
    pub fn term_for_question(&self) -> Term {
        if self.raft.applied_position() >= self.last_at_start { self.raft.status().term } else { Term(0) }
    }

    /// Called when a write of this follower was appended at `index`. Lets the follower commit it, unless this
    /// leader must execute it before the client's next request arrives: it checks permissions, settings,
    /// leases and free memory when a request arrives.
    pub(crate) fn delegate_commit(&mut self, now: Instant, follower: NodeId, index: Index, batch: &Batch) {
        let is_about_keys = |run| matches!(run, Run::Read(_) | Run::Write(_) | Run::Script { .. });
        let is_plain =
            batch.commands().all(|it| is_about_keys(it.command.run) && it.database != Database::ETCD);
        if !is_plain || self.may_run_out_of_memory() {
            if let Some(leadership) = &mut self.leadership {
                leadership.record(Proposal::Undelegated, index);
            }
        } else if !self.is_pending(Proposal::Undelegated) && self.store.version().has(Rule::FollowerCommits) {
            self.raft.delegate_commit(now, follower);
        }
    }
}
