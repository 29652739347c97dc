//! Keeps the numbers of subscribers in the store right while a node cannot report its own.
//!
//! A node confirms a subscription without a log entry if it cannot get one: before cluster version 8, with
//! full disks, or without a leader. It tells the other nodes that it has **uncounted** subscribers. When the
//! log takes entries again, scripts wait for its report, for at most half of the request timeout.
//!
//! The leader removes the subscribers of a node that stays silent, or is no member any more.

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Batch, subscriber_counts};
use quorate_raft::NodeId;
use quorate_store::Rule;

use crate::group::{Group, send_if_supported};
use crate::peers::{PeerMessage, Peers};
use crate::{ClientBatch, ClusterView, Requester};

/// The leader checks for silent nodes once in an election timeout, or in this time if that is longer.
const CHECK_INTERVAL_MIN: Span = Span::milliseconds(1_000);

/// After this number of checks, a node that is cut off has disconnected its subscribers.
const CHECKS_WITHOUT_CONNECTION: u32 = 5;

/// A node whose connection is open may be paused, and still have its subscribers. So it gets more checks.
const CHECKS_WITH_CONNECTION: u32 = 30;

impl Group {
    /// Tells another node whether this one has uncounted subscribers.
    pub(crate) fn announce_uncounted(&self, to: NodeId, peers: &mut Peers) {
        let message = PeerMessage::UncountedSubscribers(self.late_reports.uncounted.contains_key(&self.id()));
        send_if_supported(to, Rule::SubscriberCounts, &message, peers);
    }

    /// Lets a batch wait for the reports of uncounted subscribers, if it has to. Returns whether it does.
    pub(crate) fn hold_for_subscribers(&mut self, now: Instant, batch: &Batch, peers: &Peers) -> bool {
        if self.late_reports.uncounted.is_empty()
            || !self.replica.version().has(Rule::SubscriberCounts)
            || !subscriber_counts::may_count(batch)
        {
            return false;
        }
        let is_log_full = match self.leads() {
            true => self.lacks_disk_space(),
            false => self.replica.membership().members().iter().any(|member| self.has_full_disk(member.id)),
        };
        let (own, patience, mut is_held) = (self.id(), self.pending.timeout.divided(2), false);
        for (node, since) in &mut self.late_reports.uncounted {
            let can_report = !is_log_full && (*node == own || peers.is_connected(*node));
            *since = can_report.then(|| since.unwrap_or(now));
            is_held |= since.is_some_and(|since| now < since + patience);
        }
        is_held
    }

    /// If this node leads, removes the subscribers of lost nodes from the store.
    pub(crate) fn forget_lost_subscribers(&mut self, now: Now, peers: &mut Peers) {
        if now.monotonic < self.late_reports.next_check {
            return;
        }
        let interval = self.silence.timeout.map_or(CHECK_INTERVAL_MIN, |it| it.max(CHECK_INTERVAL_MIN));
        self.late_reports.next_check = now.monotonic + interval;
        let (earlier, mut removals) = (std::mem::take(&mut self.late_reports.silent_checks), Vec::new());
        if !self.leads() {
            return;
        }
        for (id, subscribers) in self.replica.store().subscribers().nodes() {
            let node = NodeId(id);
            let is_silent = !subscribers.is_empty() && self.silence.is_silent(now.monotonic, node);
            let checks = if is_silent { earlier.get(&node).map_or(1, |it| it.saturating_add(1)) } else { 0 };
            self.late_reports.silent_checks.insert(node, checks);
            let is_connected = peers.is_connected(node) || peers.supported(node).is_some();
            let checks_max = if is_connected { CHECKS_WITH_CONNECTION } else { CHECKS_WITHOUT_CONNECTION };
            if checks >= checks_max || node != self.id() && self.replica.membership().get(node).is_none() {
                removals.push(subscriber_counts::forgetting(id, subscribers.series()));
            }
        }
        for batch in removals {
            self.request(now, Requester::Nobody, ClientBatch::new(batch), peers);
        }
    }
}

impl ClusterView<'_> {
    /// Sets whether this node has confirmed subscriptions that the log lacks.
    pub fn set_uncounted_subscribers(&mut self, has_uncounted: bool) {
        let group = &mut *self.group;
        if group.late_reports.uncounted.contains_key(&group.id()) != has_uncounted {
            group.late_reports.set_uncounted(group.id(), has_uncounted);
            // The scripts that have waited need a turn.
            group.has_new_requests = true;
            group.replica.peers().into_iter().for_each(|peer| group.announce_uncounted(peer, self.peers));
        }
    }
}
