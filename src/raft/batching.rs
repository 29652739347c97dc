//! Batched replication to followers that the majority does not need.
//!
//! A write needs a majority, so the leader can send entries to the other followers (one of two followers, or
//! two of four) in batches. With a batch, such a follower needs one disk write instead of many. The delay
//! must be short: when a follower in the majority becomes slow, one of the others replaces it, and needs the
//! same entries. So a follower receives a batch as soon as the batch interval has passed since its last
//! message. With few writes this means that every follower receives each write immediately. A follower also
//! receives entries at once if its clients wait for them or, with low latency, while a disk of the majority
//! is late. Under a heavy load, batches are less frequent as long as nothing waits for them.
//!
//! Only followers in the `Replicate` state count towards the majority here, in order of their priority. A
//! follower that stores entries much faster than the slowest one in the majority exchanges priorities with
//! it. This happens at most once per heartbeat interval, so that all followers learn their new priorities
//! before the next exchange; otherwise two of them could start an election at the same time.

use quorate_base::time::{Instant, Span};

use super::config::Replication;
use super::leader::Leader;
use super::node::{Raft, Role};
use super::progress::{Progress, ProgressState};
use super::types::NodeId;

/// A follower must store entries this many times faster than another follower to take its priority. So the
/// usual variations of the latency do not change the priorities.
const PROMOTION_FACTOR: u64 = 4;

/// A follower also confirms reads if it replies this much sooner than one of the majority.
const NEARER_BY: Span = Span(500);

/// With low latency, a batch with this many entries grows for [`LONG_BATCH_INTERVALS`] instead of one.
const LONG_BATCH_ENTRIES_MIN: u64 = 24;
const LONG_BATCH_INTERVALS: u64 = 4;

/// When the leader may send entries to a follower, and ask it to confirm reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SendPolicy {
    /// At every flush: the majority needs this follower, or it holds a lease.
    EveryFlush,
    /// Not before this time.
    NotBefore(Instant),
    /// Together with the next heartbeat.
    WithHeartbeats,
}

impl Raft {
    /// When the leader may send new entries to a follower. The default is every flush. Only a follower that
    /// no commit waits for may get them later. `priority` is the follower's place in the leader's list; the
    /// first followers form a majority with the leader.
    fn send_policy(&self, priority: usize) -> SendPolicy {
        let Role::Leader(leader) = &self.role else { return SendPolicy::WithHeartbeats };
        let voters = self.memberships.voters();
        // If there are more followers than other voters, the cluster has learners, or a membership change is
        // in progress. Then the first followers are not always a majority, so there are no batches.
        if leader.followers.len() >= voters.count() {
            return SendPolicy::EveryFlush;
        }

        match self.config.replication {
            // In every mode, commits wait for the followers that hold a read lease (R20).
            _ if leader.grants.holders().any(|id| id == leader.followers[priority].id) => {
                SendPolicy::EveryFlush
            }
            // In this mode, only the followers that the majority needs get entries at once.
            Replication::Majority if priority < voters.needed_others() => SendPolicy::EveryFlush,
            Replication::Majority => SendPolicy::WithHeartbeats,
            // In this mode, the other followers get batches, unless the interval is zero.
            Replication::All { batch_interval }
                if batch_interval > Span(0) && self.can_batch(leader, priority) =>
            {
                SendPolicy::NotBefore(self.batch_due_at(leader, priority, batch_interval))
            }
            Replication::All { .. } => SendPolicy::EveryFlush,
        }
    }

    /// When the leader sends the next batch of entries to a follower that the majority does not need. That is
    /// usually after one `interval`. `priority` is the follower's place in the leader's list.
    ///
    /// `is_low_latency` is the mode of [`Raft::enable_low_latency`]. Only that mode has long batches, which
    /// save the follower disk writes under a heavy load.
    fn batch_due_at(&self, leader: &Leader, priority: usize, interval: Span) -> Instant {
        let follower = &leader.followers[priority];
        // The interval counts from the last append with low latency, and otherwise from the last message.
        let began = if self.is_low_latency { follower.batch_at } else { follower.sent_at };
        // Clients of the follower wait for these entries, so the batch is due already.
        if follower.clients_need_entries() {
            return began;
        }

        // A batch is long if many entries are unsent. But it must not hold back entries whose commit the
        // leader has announced, because clients of the followers wait for those.
        let is_long = self.is_low_latency
            && follower.state == ProgressState::Replicate
            && follower.next.0 + LONG_BATCH_ENTRIES_MIN <= self.log.last().index.next().0
            && leader.announced_commit < follower.next;
        if !is_long {
            return began + interval;
        }

        // If a disk of the majority is late, this follower may be needed, so the long batch ends early.
        let latest = began + interval.times(LONG_BATCH_INTERVALS);
        self.disk_late_at(priority).map_or(latest, |at| at.clamp(began + interval, latest))
    }

    /// Whether a majority exists without the follower with this priority and the nodes that write snapshots,
    /// and no leadership transfer waits for it. Never during a change of the voters, when two majorities are
    /// needed.
    fn can_batch(&self, leader: &Leader, priority: usize) -> bool {
        let voters = self.memberships.voters();
        let is_successor =
            leader.transfer.is_some_and(|transfer| transfer.to == leader.followers[priority].id);

        let earlier = replicating(&leader.followers[..priority]).map(|(_, follower)| follower.id);
        let free = earlier.chain([self.config.id]).filter(|id| !self.busy_disks.contains(id)).count();
        let is_needed = free <= voters.needed_others();

        !is_needed && !is_successor && !voters.is_joint()
    }

    /// Whether new entries may be sent to the follower with this priority now, instead of in a later batch.
    pub(super) fn is_batch_due(&self, now: Instant, priority: usize) -> bool {
        match self.send_policy(priority) {
            SendPolicy::EveryFlush => true,
            SendPolicy::NotBefore(at) => {
                at <= now || self.is_low_latency && self.disk_late_at(priority).is_some_and(|at| at <= now)
            }
            SendPolicy::WithHeartbeats => false,
        }
    }

    /// When a write of the leader, or of a follower before this priority, has taken a batch interval.
    fn disk_late_at(&self, priority: usize) -> Option<Instant> {
        let leader = self.as_leader()?;
        let appends = leader.followers[..priority].iter().filter_map(Progress::oldest_append_at);
        Some(appends.chain(self.log.oldest_write_expected_by()).min()? + self.config.batch_interval())
    }

    /// When the leader asks a follower for a reply that confirms pending reads. `None`: the follower needs no
    /// extra message. `priority` is the follower's place in the leader's list; the first followers form a
    /// majority with the leader.
    ///
    /// Reads are confirmed in numbered *rounds*: a majority must reply to a message that was sent after the
    /// round started (R9). A follower that gets entries at every flush is asked at once. The others are
    /// usually asked later, in case one of the majority fails; the `match` has the two exceptions.
    pub(super) fn confirmation_at(&self, priority: usize) -> Option<Instant> {
        let leader = self.as_leader()?;
        let follower = &leader.followers[priority];
        // Nothing is due unless a round has started after the last one that the follower was asked for. With
        // low latency, only heartbeats count as asking, because the reply to an append waits for a disk.
        let asked =
            if self.is_low_latency { follower.round_requested } else { follower.reply_requested.round };
        let started = leader.reads.started_after(asked)?;

        // Whether `other` has a clearly longer round trip than this follower.
        let is_further = |other: &Progress| {
            follower.last_acked.is_some() && follower.heartbeat_latency + NEARER_BY < other.heartbeat_latency
        };

        match self.send_policy(priority) {
            SendPolicy::EveryFlush => Some(started),
            // This follower may have committed entries by itself, so reads need its report (R35).
            _ if follower.delegation.granted > self.commit => Some(started),
            SendPolicy::WithHeartbeats => None,
            // The next batch also serves as the question.
            SendPolicy::NotBefore(at) if !self.is_low_latency => Some(at),
            // With low latency, a follower that is nearer than one of the majority is asked at once. Any
            // other is asked if the round is still open after a batch interval.
            SendPolicy::NotBefore(_) if leader.followers[..priority].iter().any(is_further) => Some(started),
            SendPolicy::NotBefore(_) => Some(started + self.config.batch_interval()),
        }
    }

    /// When the next batch must be sent.
    pub(super) fn next_batch_at(&self) -> Option<Instant> {
        let leader = self.as_leader()?;
        let last = self.log.last().index;
        let needs_batch = |follower: &Progress| {
            let needs_entries = (follower.next <= last || follower.needs_first_append())
                && follower.next > self.log.start().index;
            needs_entries && follower.can_send_append(&self.config)
        };
        let due = |(priority, follower)| match self.send_policy(priority) {
            SendPolicy::NotBefore(at) => {
                needs_batch(follower).then_some(at).into_iter().chain(self.confirmation_at(priority)).min()
            }
            _ => None,
        };
        let may_get_something =
            |(_, follower): &(usize, &Progress)| leader.reads.is_confirming() || needs_batch(follower);
        leader.followers.iter().enumerate().filter(may_get_something).filter_map(due).min()
    }

    /// Called on a leader when the follower `id` has stored entries. The first followers in the leader's list
    /// form the majority and get entries at once; the others get batches. If `id` gets batches and is much
    /// faster than the slowest follower of the majority, the two exchange their places (*priorities*).
    pub(super) fn promote_if_faster(&mut self, now: Instant, id: NodeId) {
        let needed = self.memberships.voters().needed_others();
        let Role::Leader(leader) = &self.role else { return };
        let Some(priority) = leader.priority_of(id) else { return };

        // Priorities also decide who starts the next election. So there is at most one exchange per heartbeat
        // interval, in which all followers learn their new priorities.
        if !matches!(self.send_policy(priority), SendPolicy::NotBefore(_))
            || now < leader.last_promotion_at + self.config.heartbeat
        {
            return;
        }

        let slowest_needed = replicating(&leader.followers)
            .take(needed)
            .filter_map(|(priority, follower)| follower.append_latency.map(|latency| (latency.0, priority)))
            .max();
        let latency = leader.followers[priority].append_latency;

        // The factor keeps the usual variations of the latency from changing the order.
        if let (Some(latency), Some((latency_of_slowest, slowest))) = (latency, slowest_needed)
            && latency.times(PROMOTION_FACTOR).0 < latency_of_slowest
            && let Role::Leader(leader) = &mut self.role
        {
            leader.followers.swap(slowest, priority);
            leader.last_promotion_at = now;
        }
    }
}

/// The followers in the `Replicate` state, with their priorities.
fn replicating(followers: &[Progress]) -> impl Iterator<Item = (usize, &Progress)> {
    followers.iter().enumerate().filter(|(_, follower)| follower.state == ProgressState::Replicate)
}
