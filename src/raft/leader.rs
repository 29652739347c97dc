//! State that only a leader has: its followers in order of election priority, pending reads and timers.
//!
//! Followers are sorted by the number of replies that they missed in a row; otherwise their order does not
//! change. So a follower that stops replying moves behind those that reply, and stays there when it recovers.
//! A follower that is much faster than an earlier follower can exchange places with it (`batching`). The
//! order decides which followers receive entries immediately, which one first receives a new commit index,
//! and which one starts the next election.

use quorate_base::time::{Instant, Span};

use super::config::Config;
use super::lease_grants::Grants;
use super::message::{LeaderHeader, MessageStamp};
use super::node::{Raft, Role};
use super::progress::Progress;
use super::quorum::Voters;
use super::reads::Reads;
use super::slow_disks::SlowDisk;
use super::types::{Entry, Index, NodeId, Payload};

/// The state of a leader. Discarded when its term ends.
#[derive(Debug)]
pub(super) struct Leader {
    /// All followers, by descending election priority.
    pub(super) followers: Vec<Progress>,
    pub(super) reads: Reads,
    pub(super) grants: Grants,
    /// The index of this leader's first entry. Until it is committed, the leader cannot commit earlier
    /// entries (5.4.2) or answer reads (section 8).
    pub(super) term_start: Index,
    /// The commit index when this leader was elected.
    pub(super) commit_at_election: Index,
    /// When to send the commit index to the preferred next leader; see `Config::next_leader_commit_delay`.
    pub(super) next_leader_commit_at: Option<Instant>,
    /// The commit index that all followers should know soon; see [`Raft::announce_commit`].
    pub(super) announced_commit: Index,
    /// When to send `announced_commit` to the followers that do not know it. `None`: there is nothing to
    /// announce.
    pub(super) commit_announcement_at: Option<Instant>,
    /// When two followers last exchanged priorities, or the start of the term.
    pub(super) last_promotion_at: Instant,
    /// The leadership transfer in progress (R14).
    pub(super) transfer: Option<LeadershipTransfer>,
    /// Set when `TimeoutNow` was sent. Voters then accept the new candidate although they still have a
    /// leader. Its election can start late, so leases are not safe for the rest of the term.
    pub(super) lease_disabled: bool,
    /// The last entry whose commit was delegated to any follower, even a removed one (R35).
    pub(super) delegated: Index,
    pub(super) slow_disk: SlowDisk,
    /// Size of the entries of this term that are not committed.
    uncommitted_bytes: usize,
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeadershipTransfer {
    pub(super) to: NodeId,
    /// When to cancel it.
    pub(super) until: Instant,
    /// Whether the target was asked to start its election.
    pub(super) timeout_now_sent: bool,
    /// Whether all entries must be committed first. In the next term, a node with a slow disk would need long
    /// to answer their requests.
    pub(super) awaits_commit: bool,
}

impl Leader {
    /// Adds the size of a new entry to the uncommitted bytes, even if they then exceed the limit (R11). For
    /// membership entries, which the limit does not reject.
    pub(super) fn increase_uncommitted(&mut self, bytes: usize) {
        self.uncommitted_bytes += bytes;
    }

    /// Adds the size of a proposal to the uncommitted bytes, unless they would exceed the limit (R11).
    /// Returns whether the proposal is accepted. If nothing is uncommitted, every proposal is accepted;
    /// otherwise one that is larger than the limit would never be.
    pub(super) fn try_increase_uncommitted(&mut self, bytes: usize, bytes_max: usize) -> bool {
        let fits = self.uncommitted_bytes == 0 || self.uncommitted_bytes + bytes <= bytes_max;
        if fits {
            self.uncommitted_bytes += bytes;
        }
        fits
    }

    /// Subtracts the size of entries that are now committed from the uncommitted bytes.
    pub(super) fn reduce_uncommitted(&mut self, bytes: usize) {
        assert!(bytes <= self.uncommitted_bytes, "more bytes were committed than appended (B2)");
        self.uncommitted_bytes -= bytes;
    }

    /// The state of a follower, including one that was removed recently.
    pub(super) fn follower(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.followers.iter_mut().find(|follower| follower.id == id)
    }

    /// Like [`Leader::follower`], for reading.
    pub(super) fn progress(&self, id: NodeId) -> Option<&Progress> {
        self.followers.iter().find(|follower| follower.id == id)
    }

    /// The highest value that a majority of `voters` has reached. This node has the id `me` and the value
    /// `own`; `value` returns that of a follower.
    pub(super) fn quorum_value<T: Ord + Copy>(
        &self,
        voters: &Voters,
        (me, own): (NodeId, T),
        value: impl Fn(&Progress) -> T,
    ) -> T {
        voters.quorum_value(|id| {
            if id == me { own } else { value(self.progress(id).expect("every other voter is a follower")) }
        })
    }

    /// The election priority of a follower.
    pub(super) fn priority_of(&self, id: NodeId) -> Option<usize> {
        self.followers.iter().position(|follower| follower.id == id)
    }

    /// The common fields of a message to the follower with this priority.
    pub(super) fn header(&self, priority: usize, now: Instant) -> LeaderHeader {
        let priority = u16::try_from(priority).expect("there are fewer followers than node ids");
        LeaderHeader {
            stamp: MessageStamp { round: self.reads.round(), sent: now, is_copy: false },
            priority,
        }
    }

    /// Whether no majority has replied within the election timeout. Another node may be leader then (R7).
    pub(super) fn has_lost_quorum(&self, now: Instant, config: &Config, voters: &Voters) -> bool {
        self.quorum_expires_before(now + Span(1), config, voters).is_some()
    }

    /// When this leader must step down if no follower replies until then (R7), if that is before `limit`.
    fn quorum_expires_before(&self, limit: Instant, config: &Config, voters: &Voters) -> Option<Instant> {
        let expiry = |follower: &Progress| follower.last_reply_at + config.election_timeout;
        if self.followers.iter().all(|follower| expiry(follower) >= limit) {
            return None;
        }

        // This node counts as a follower that always replies.
        let own = (config.id, Instant(u64::MAX));
        Some(self.quorum_value(voters, own, expiry)).filter(|expires_at| *expires_at < limit)
    }

    /// Until when no other node can become leader (R20). A follower rejects other candidates for an election
    /// timeout after it has received a message. The leader counts from the time when it sent the message,
    /// which is earlier. `None`: no majority has replied yet.
    pub(super) fn lease_expires(&self, config: &Config, voters: &Voters) -> Option<Instant> {
        let own = (config.id, Some(Instant(u64::MAX)));
        let sent = self.quorum_value(voters, own, |follower| follower.last_acked.map(|stamp| stamp.sent));
        sent.map(|sent| sent + config.lease_duration())
    }

    /// When [`Raft::flush`] must be called next.
    pub(super) fn next_event(&self, config: &Config, voters: &Voters) -> Instant {
        let heartbeat_or_retry_at = |follower: &Progress| {
            let interval = if follower.reads_need_commit() { Span(0) } else { config.heartbeat };
            let heartbeat_at = follower.sent_at + interval;
            follower.reply_deadline.map_or(heartbeat_at, |deadline| deadline.min(heartbeat_at))
        };
        let next_message_at = self.followers.iter().map(heartbeat_or_retry_at).min();
        let transfer_ends_at = self.transfer.map(|transfer| transfer.until);
        let events =
            [next_message_at, self.next_leader_commit_at, self.commit_announcement_at, transfer_ends_at];
        let first = events.into_iter().flatten().min().unwrap_or(Instant(u64::MAX));

        self.quorum_expires_before(first, config, voters).unwrap_or(first)
    }

    /// Lowers the priority of followers that did not reply in time. Their messages are sent again, except
    /// those that may still arrive.
    pub(super) fn check_reply_timeouts(&mut self, now: Instant, config: &Config) {
        let mut missed = false;
        for follower in &mut self.followers {
            if follower.reply_deadline.is_some_and(|deadline| deadline <= now) {
                follower.resend_after_timeout(now, config);
                missed = true;
            }
        }
        if missed {
            sort_by_priority(&mut self.followers);
        }
    }
}

/// Sorts voters before learners, and followers that reply before those that do not. Otherwise keeps the
/// order.
pub(super) fn sort_by_priority(followers: &mut [Progress]) {
    followers.sort_by_key(|follower| (!follower.is_voter, follower.missed_replies));
}

impl Raft {
    /// The state of this node as a leader.
    pub(super) fn as_leader(&self) -> Option<&Leader> {
        if let Role::Leader(leader) = &self.role { Some(leader) } else { None }
    }

    /// What this node knows about a follower, if it leads.
    pub(super) fn progress(&self, follower: NodeId) -> Option<&Progress> {
        self.as_leader()?.progress(follower)
    }

    /// Starts a term as leader with an empty entry, at `term_start`. When that entry is committed, so are all
    /// earlier entries (sections 5.4.2 and 8). `commit` is the highest commit index that the voters have
    /// reported in the election.
    pub(super) fn become_leader(&mut self, now: Instant, commit: Index) {
        // The winner has every committed entry (5.4.3). A voter that reports a higher commit index is faulty.
        self.commit_to(commit.min(self.log.last().index));
        let term_start = self.log.push(Entry { term: self.hard_state.term, payload: Payload::Noop }).index;

        // Before this process started, at most the entries of earlier terms can have been committed. The
        // caller uses this bound to know which entries an earlier process may have executed.
        self.committed_before_start.get_or_insert(term_start.previous());

        let others = self.memberships.active().members().iter().filter(|member| member.id != self.config.id);
        let mut followers: Vec<Progress> =
            others.map(|other| Progress::new(other, term_start, now)).collect();
        // The first followers in the list get entries first. The previous leader has probably failed, so it
        // goes to the end.
        let previous = self.failover.as_ref().and_then(|failover| failover.last_leader);
        followers.sort_by_key(|follower| Some(follower.id) == previous);
        sort_by_priority(&mut followers);

        let leader = Leader {
            followers,
            reads: Reads::new(self.is_low_latency),
            grants: Grants::default(),
            delegated: Index(0),
            slow_disk: SlowDisk::default(),
            term_start,
            commit_at_election: self.commit,
            next_leader_commit_at: None,
            announced_commit: Index(0),
            commit_announcement_at: None,
            last_promotion_at: now,
            transfer: None,
            lease_disabled: false,
            uncommitted_bytes: 0,
        };
        self.role = Role::Leader(Box::new(leader));
    }
}
