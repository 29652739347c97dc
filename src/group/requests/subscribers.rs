//! Keeps the numbers of subscribers in the store right while a node cannot report its own.
//!
//! A node confirms a subscription without a log entry if it cannot get one: before cluster version 8, with
//! full disks, or without a leader. It tells the other nodes that it has **uncounted** subscribers. When the
//! log takes entries again, scripts wait for its report, for at most half of the request timeout.
//!
//! The leader removes the subscribers of a node that stays silent, or is no member any more.

use quorate_base::time::{Instant, Now};
use quorate_commands::{Batch, subscriber_counts};
use quorate_raft::NodeId;
use quorate_store::Rule;

use crate::group::Group;
use crate::peers::Peers;
use crate::peers::records::Report;
use crate::{ClientBatch, ClusterView, Requester};

impl Group {
    /// Lets a batch wait for the reports of uncounted subscribers, if it has to. Returns whether it does.
    pub(crate) fn hold_for_subscribers(&mut self, now: Instant, batch: &Batch, peers: &Peers) -> bool {
        if self.records.with_uncounted().next().is_none()
            || !self.replica.version().has(Rule::SubscriberCounts)
            || !subscriber_counts::may_count(batch)
        {
            return false;
        }
        let is_log_full = if self.leads() {
            self.lacks_disk_space()
        } else {
            self.replica.membership().members().iter().any(|member| self.has_full_disk(member.id))
        };
        let own = self.id();
        let can_report = |node| !is_log_full && (node == own || peers.is_connected(node));
        self.records.await_uncounted(now, self.pending.timeout.divided(2), can_report)
    }

    /// Lets a leader remove the Pub/Sub subscribers of lost nodes from the replicated counts in the store. A
    /// node is lost if it is no member any more, or was silent in several consecutive checks. A check is due
    /// about once in an election timeout; in other turns, and on a follower, nothing happens.
    pub(crate) fn forget_lost_subscribers(&mut self, now: Now, peers: &mut Peers) {
        let own = self.id();
        let due = self.leadership.as_mut().filter(|it| it.is_check_due(now.monotonic, self.silence.timeout));
        let Some(leadership) = due else { return };

        // Silence is counted in checks, not in time, so that a pause of this leader removes nobody.
        let nodes = || self.replica.store().subscribers().nodes();
        let with_subscribers = nodes().filter(|(_, it)| !it.is_empty()).map(|(id, _)| NodeId(id));
        let silent = with_subscribers.filter(|node| self.silence.is_silent(now.monotonic, *node));
        leadership.record_check(now.monotonic, silent);

        // A node that is connected in either direction may only be paused, so it gets more time.
        let mut removals = Vec::new();
        for (id, subscribers) in nodes() {
            let node = NodeId(id);
            let is_connected = peers.is_connected(node) || peers.supported(node).is_some();
            let is_removed = node != own && self.replica.membership().get(node).is_none();
            if is_removed || leadership.has_lost_subscribers(node, is_connected) {
                // A node reports its subscribers in a series of updates, and begins a new series after a
                // restart. The removal names the series that the store has now.
                removals.push(subscriber_counts::forgetting(id, subscribers.series()));
            }
        }

        // The numbers are part of the store, so only a log entry can change them.
        for batch in removals {
            self.request(now, Requester::Nobody, ClientBatch::new(batch), peers);
        }
    }
}

impl ClusterView<'_> {
    /// Sets whether this node has confirmed subscriptions that the log lacks.
    pub fn set_uncounted_subscribers(&mut self, has_uncounted: bool) {
        let group = &mut *self.group;
        if group.records.with_uncounted().any(|node| node == group.id()) != has_uncounted {
            group.records.record(group.id(), Report::Uncounted(has_uncounted));
            // The scripts that have waited need a turn.
            group.has_new_requests = true;
            group.announce(self.peers);
        }
    }
}
