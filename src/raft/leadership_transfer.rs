//! Leadership transfer (thesis 3.10, R14).
//!
//! The leader stops accepting proposals, waits until the target has its whole log and no follower has a
//! lease, and sends the target `TimeoutNow`. If the transfer does not complete within an election timeout,
//! the leader continues.

use quorate_base::time::Instant;

use super::leader::LeadershipTransfer;
use super::message::Message;
use super::node::{Raft, Role};
use super::types::{Index, NodeId};

impl Raft {
    /// Starts a leadership transfer to `to`, or to the most up-to-date follower if `to` is `None`. Returns
    /// the target, or `None` if this node is not the leader or no follower can take over.
    pub fn transfer_leadership(&mut self, now: Instant, to: Option<NodeId>) -> Option<NodeId> {
        let Role::Leader(leader) = &mut self.role else { return None };
        let membership = self.memberships.active();
        let candidates = leader.followers.iter().filter(|follower| {
            follower.is_connected()
                && follower.matched > Index(0)
                && !follower.is_receiving_snapshot()
                && membership.will_vote(follower.id)
                && to.is_none_or(|to| to == follower.id)
        });
        let successor = candidates.max_by_key(|follower| follower.matched)?.id;
        let until = now + self.config.election_timeout;
        leader.transfer =
            Some(LeadershipTransfer { to: successor, until, timeout_now_sent: false, awaits_commit: false });
        Some(successor)
    }

    /// Whether this leader has been removed from the cluster and has asked another node to take over. It must
    /// then step down by itself, because the new leader does not send it any messages.
    pub(super) fn has_left_cluster(&self) -> bool {
        let transfer = self.as_leader().and_then(|leader| leader.transfer);
        transfer.is_some_and(|transfer| transfer.timeout_now_sent) && self.is_removed()
    }

    /// Whether this node is a leader that transfers its leadership.
    pub fn is_transferring_leadership(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.transfer.is_some())
    }

    /// Whether this leader has sent `TimeoutNow` in this term, which is the only thing that disables its
    /// lease. The receiver may still become leader, even if the transfer has timed out.
    pub fn has_asked_successor(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.lease_disabled)
    }

    /// Sends `TimeoutNow` when the target has the whole log. Cancels the transfer at its deadline.
    pub(super) fn advance_leadership_transfer(&mut self, now: Instant) {
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(mut transfer) = leader.transfer else { return };
        if transfer.until <= now {
            leader.transfer = None;
            return;
        }
        let is_ready = leader.grants.is_empty()
            && leader.follower(transfer.to).is_some_and(|successor| successor.matched == last);
        if is_ready && !transfer.timeout_now_sent && (!transfer.awaits_commit || self.commit == last) {
            transfer.timeout_now_sent = true;
            leader.lease_disabled = true;
            leader.transfer = Some(transfer);
            self.send(transfer.to, Message::TimeoutNow);
        }
    }

    /// Handles the leader's request to take over: starts an election without a pre-vote.
    pub(super) fn on_timeout_now(&mut self, now: Instant, from: NodeId) {
        let is_from_leader = matches!(&self.role, Role::Follower { leader, .. } if *leader == Some(from));
        if is_from_leader && self.can_campaign() {
            self.become_candidate(now, self.commit, true);
        }
    }
}
