//! Lets a follower commit entries without waiting for its acknowledgement to reach the leader (R35).
//!
//! A heartbeat only commits entries that the follower has acknowledged. [`LeaderProgress`] also commits those
//! that it is still writing: a log that ends with an entry of the leader's term is a prefix of the leader's.
//!
//! It can also say which entries are on the leader's disk. If the two nodes are a majority, such an entry of
//! the current term is committed as soon as the follower has it on disk, too. So a write that the follower
//! has forwarded takes one round trip instead of two. The leader has *delegated* the commit of these entries.
//!
//! A client can then have the reply before the leader knows of the commit. So a read at the leader must see
//! the delegated entries, unless the follower reports in the read's round that they are not on its disk yet.

use quorate_base::time::Instant;
use serde::{Deserialize, Serialize};

use super::message::{AppendOutcome, Message, MessageStamp};
use super::node::{Raft, Role};
use super::progress::ProgressState;
use super::types::{Index, NodeId, Round, Term};

/// How far a leader is. The caller carries it from [`Raft::take_progress`] to [`Raft::receive_progress`]. It
/// may be lost or late.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaderProgress {
    /// The leader's term.
    pub term: Term,
    /// Its commit index.
    pub commit: Index,
    /// The entries up to here are on its disk, and the receiver may commit them when they are on its own.
    pub delegated: Index,
}

/// What a leader knows about the entries that one follower may commit.
#[derive(Debug, Default)]
pub(super) struct Delegation {
    /// The last entry whose commit is to be delegated.
    pub(super) wanted: Index,
    /// The last entry whose commit was delegated.
    pub(super) granted: Index,
    /// The latest round in which the follower has reported the last entry on its disk, and that entry.
    pub(super) reported: (Round, Index),
    /// Until when the follower counts as one whose clients read.
    pub(super) reads_until: Instant,
}

impl Delegation {
    /// The last entry that the follower can have committed by itself before this round started.
    pub(super) fn committed_before(&self, round: Round) -> Index {
        let (reported_in, durable) = self.reported;
        if reported_in >= round { self.granted.min(durable) } else { self.granted }
    }
}

impl Raft {
    /// Whether this node and another one are a majority, and no change of the members is in progress.
    fn can_commit_with(&self, other: NodeId) -> bool {
        let voters = self.memberships.voters();
        !self.is_changing_members()
            && !voters.has_empty_set()
            && voters.has_quorum(|id| id == other || id == self.config.id)
    }

    /// Records that a client of this follower waits for the last entry, so that the follower should commit it
    /// by itself. That is not done with leases, or while another follower reads: these reads would need a
    /// round. After a restart, a follower must not name its term for [`Raft::read_for`] until it has applied
    /// the entries from its disk or one of a later term.
    pub fn delegate_commit(&mut self, now: Instant, follower: NodeId) {
        let is_possible = self.is_low_latency && !self.uses_leases() && self.can_commit_with(follower);
        let Role::Leader(leader) = &mut self.role else { return };
        if is_possible
            && leader.followers.iter().all(|it| it.id == follower || it.delegation.reads_until <= now)
            && let Some(follower) = leader.follower(follower)
        {
            follower.delegation.wanted = self.log.last().index;
        }
    }

    /// On a leader, after a flush: tells followers what they may commit, if their clients wait for that.
    /// `send` returns whether it has sent the message.
    ///
    /// A message is due if the follower needs the leader's `commit` index, or if `delegated` has advanced.
    /// That is the last entry that the follower may commit by itself as soon as its own disk has the entry,
    /// which saves a round trip for a write that the follower has forwarded (R35).
    pub fn take_progress(&mut self, now: Instant, mut send: impl FnMut(NodeId, LeaderProgress) -> bool) {
        let (term, commit, is_stable) = (self.hard_state.term, self.commit, !self.is_changing_members());
        let Role::Leader(leader) = &mut self.role else { return };
        for follower in &mut leader.followers {
            // The follower's log must be a prefix of the leader's. That is certain once the follower has the
            // leader's first entry (`term_start`), and that entry is committed.
            let is_streaming = follower.state == ProgressState::Replicate && follower.removal.is_none();
            if !is_stable || !is_streaming || commit.min(follower.matched) < leader.term_start {
                continue;
            }

            // The follower can only commit entries that were sent to it.
            let usable = commit.min(follower.next.previous());
            // The follower's clients wait for `read_index`, and for a commit that the leader has announced to
            // all followers. An announcement usually waits for the follower's acknowledgement, so that one
            // message covers many commits. It is only sent here if that acknowledgement is late.
            let announced =
                if follower.is_late(now, &self.config) { leader.announced_commit } else { Index(0) };
            let needs_commit = follower.commit_sent < usable.min(follower.read_index.max(announced));

            // Only entries on this disk are delegated: with the follower's disk, they are on a majority.
            // `wanted` is the follower's last forwarded write to delegate, and `granted` what was sent
            // before.
            let delegated = follower.delegation.wanted.min(self.log.durable());
            let is_due = needs_commit || delegated > follower.delegation.granted.max(commit);
            if is_due && send(follower.id, LeaderProgress { term, commit, delegated }) {
                follower.commit_sent = follower.commit_sent.max(usable);
                follower.delegation.granted = delegated;
                leader.delegated = leader.delegated.max(delegated);
            }
        }
    }

    /// Handles the progress of another node. It is ignored unless this node follows that node in that term.
    pub fn receive_progress(&mut self, from: NodeId, progress: LeaderProgress) {
        if progress.term == self.hard_state.term && self.leader() == Some(from) {
            self.leader_progress = progress;
        }
    }

    /// The leader and its progress, if the log of this follower is known to be a prefix of the leader's.
    fn usable_progress(&self) -> Option<(NodeId, LeaderProgress)> {
        let Role::Follower { leader: Some(leader), .. } = self.role else { return None };
        let is_current = [self.leader_progress.term, self.log.last().term] == [self.hard_state.term; 2];
        is_current.then_some((leader, self.leader_progress))
    }

    /// Commits what the progress of the leader allows.
    pub(super) fn commit_as_follower(&mut self) {
        let Some((leader, LeaderProgress { term, commit, delegated })) = self.usable_progress() else {
            return;
        };
        self.commit_to(commit.min(self.log.last().index));
        let on_both = delegated.min(self.log.durable());
        if on_both > self.commit
            && self.log.entry(on_both).is_some_and(|entry| entry.term == term)
            && self.can_commit_with(leader)
        {
            self.commit_to(on_both);
        }
    }

    /// Answers a heartbeat with the last entry on this node's disk, if the leader's reads may need that.
    pub(super) fn report_durable(&mut self, stamp: MessageStamp, leader_commit: Index) {
        if let Some((leader, progress)) = self.usable_progress()
            && progress.delegated > leader_commit
            // An earlier process may have committed entries that are lost (R38).
            && self.lost_end().is_none()
        {
            let stamp = MessageStamp { is_copy: true, ..stamp };
            self.send(
                leader,
                Message::AppendReply { stamp, outcome: AppendOutcome::Matched(self.log.durable()) },
            );
        }
    }
}
