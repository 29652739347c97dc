//! Batched replication to followers that the majority does not need.
//!
//! A write needs a majority, so the leader can send entries to the other followers (one of two followers, or
//! two of four) in batches. With a batch, such a follower needs one disk write instead of many. The delay
//! must be short: when a follower in the majority becomes slow, one of the others replaces it, and needs the
//! same entries. So a follower receives a batch as soon as the batch interval has passed since its last
//! message. With few writes this means that every follower receives each write immediately. A follower also
//! receives entries at once if reads of its clients wait for them.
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

/// When the leader may send entries to a follower, and ask it to confirm reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SendPolicy {
    /// At every flush: the majority needs this follower.
    EveryFlush,
    /// Not before this time.
    NotBefore(Instant),
    /// Together with the next heartbeat.
    WithHeartbeats,
}

impl Raft {
    /// When the follower with this priority may receive entries.
    fn send_policy(&self, priority: usize) -> SendPolicy {
        let Role::Leader(leader) = &self.role else { return SendPolicy::WithHeartbeats };
        let voters = self.memberships.voters();
        // If there are more followers than other voters, the cluster has learners, or a membership change is
        // in progress. Then the first followers are not always a majority, so there are no batches.
        if leader.followers.len() >= voters.count() {
            return SendPolicy::EveryFlush;
        }
        match self.config.replication {
            Replication::Majority if priority < voters.needed_others() => SendPolicy::EveryFlush,
            Replication::Majority => SendPolicy::WithHeartbeats,
            Replication::All { batch_interval }
                if batch_interval > Span(0) && self.can_batch(leader, priority) =>
            {
                let follower = &leader.followers[priority];
                let interval = if follower.reads_need_entries() { Span(0) } else { batch_interval };
                SendPolicy::NotBefore(follower.sent_at + interval)
            }
            Replication::All { .. } => SendPolicy::EveryFlush,
        }
    }

    /// Whether a majority exists without the follower with this priority, and no leadership transfer waits
    /// for it. Never during a change of the voters, when two majorities are needed.
    fn can_batch(&self, leader: &Leader, priority: usize) -> bool {
        let voters = self.memberships.voters();
        let is_successor =
            leader.transfer.is_some_and(|transfer| transfer.to == leader.followers[priority].id);
        let is_needed = replicating(&leader.followers[..priority]).count() < voters.needed_others();
        !is_needed && !is_successor && !voters.is_joint()
    }

    /// Whether new entries may be sent to the follower with this priority now, instead of in a later batch.
    pub(super) fn is_batch_due(&self, now: Instant, priority: usize) -> bool {
        match self.send_policy(priority) {
            SendPolicy::EveryFlush => true,
            SendPolicy::NotBefore(at) => at <= now,
            SendPolicy::WithHeartbeats => false,
        }
    }

    /// When the next batch must be sent.
    pub(super) fn next_batch_at(&self) -> Option<Instant> {
        let Role::Leader(leader) = &self.role else { return None };
        let last = self.log.last().index;
        let round = leader.reads.round_to_confirm();
        let needs_batch = |follower: &Progress| {
            let needs_entries = (follower.next <= last || follower.needs_first_append())
                && follower.next > self.log.start().index;
            let must_confirm_reads = round.is_some_and(|round| follower.reply_requested.round < round);
            must_confirm_reads || needs_entries && follower.can_send_append(&self.config)
        };
        let due = |(priority, follower)| match self.send_policy(priority) {
            SendPolicy::NotBefore(at) if needs_batch(follower) => Some(at),
            _ => None,
        };
        leader.followers.iter().enumerate().filter_map(due).min()
    }

    /// Called when a follower has stored entries. If this follower receives batches and is much faster than
    /// the slowest one of the majority, they exchange priorities.
    pub(super) fn promote_if_faster(&mut self, now: Instant, id: NodeId) {
        let needed = self.memberships.voters().needed_others();
        let Role::Leader(leader) = &self.role else { return };
        let Some(priority) = leader.priority_of(id) else { return };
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
