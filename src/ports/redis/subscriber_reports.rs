//! Reports the numbers of this node's subscribers through the log, where scripts count them.
//!
//! The reply to SUBSCRIBE waits for the report; that to UNSUBSCRIBE does not. One report is in progress at a
//! time, so the changes of many clients share a log entry. A report that has failed is repeated unchanged.
//! If very many clients subscribe at once, they take turns, because waiting replies need memory.
//!
//! While the log takes no reports, subscriptions are confirmed without them, and are **uncounted**. The group
//! lets scripts wait for them afterwards. If a script has published nevertheless, or the leader has removed
//! this node's numbers, the subscribers are disconnected: the script may have left out messages for them.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use quorate_base::limits::SUBSCRIBER_REPORT_BYTES;
use quorate_base::time::{Instant, Now, Span};
use quorate_base::triggers::TriggeredStep;
use quorate_commands::Batch;
use quorate_commands::subscriber_counts::{Receipt, reporting};
use quorate_group::{ClientBatch, ClusterView, ConnectionId, Duty, Outcome, Requester, SubscriberLoss};
use quorate_store::subscribers::{Count, Report, take_counts};
use quorate_store::{ClusterTime, Rule, Value};

use crate::port::RedisPort;
use crate::subscribers::connection;

/// The pause before a report is repeated.
const RETRY: Span = Span::milliseconds(50);

/// The reports of this node.
#[derive(Debug, Default)]
pub(crate) struct SubscriberReports {
    series: u64,
    next_number: u64,
    /// The time of the log entry with the latest report of this series.
    logged_at: Option<ClusterTime>,
    state: ReportState,
    /// The changes that did not fit into the report in progress.
    rest: VecDeque<Count<Rc<[u8]>>>,
    /// The clients whose subscriptions are in the report in progress, or in `rest`.
    current: NewSubscribers,
    /// The clients that have subscribed later.
    later: NewSubscribers,
    /// Whether a report could be sent in the last turn.
    is_possible: bool,
    /// Whether this process or an earlier one has had subscribers. Until then, there is nothing to report.
    is_in_use: bool,
}

#[derive(Debug, Default)]
enum ReportState {
    #[default]
    Idle,
    Sent(Batch),
    Failed {
        report: Batch,
        retry_at: Instant,
    },
    Repeated(Batch),
}

/// Clients with subscriptions that the log lacks.
#[derive(Debug, Default)]
struct NewSubscribers {
    /// Their output waits.
    held: Vec<ConnectionId>,
    /// They have got their confirmations at these times.
    uncounted: BTreeMap<ConnectionId, ClusterTime>,
}

impl SubscriberReports {
    /// `seed` must differ from those of the earlier processes of this node.
    pub(crate) fn new(seed: u64) -> SubscriberReports {
        SubscriberReports { series: seed, ..SubscriberReports::default() }
    }
}

impl RedisPort {
    /// Reports the numbers of this node's subscribers through the log, so that a script that publishes counts
    /// the same receivers on every node. The reply to SUBSCRIBE is `held` until its report is in the log. One
    /// report is in progress at a time, and a failed one is repeated.
    ///
    /// `current` has the new subscribers in the report in progress, and `later` those for the next one. While
    /// the log takes no reports, these clients get their replies anyway, and are *uncounted*.
    pub(crate) fn report_subscribers(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        let added = self.clients.subscriptions.borrow_mut().take_new_subscribers();
        // There is nothing to report until this node has had a subscriber, now or before a restart.
        if !added.is_empty() || cluster.store().subscribers().of_node(cluster.id().0).is_some() {
            self.reports.is_in_use = true;
        }
        if !TriggeredStep::SubscriberReports.is_due(self.reports.is_in_use) {
            return;
        }

        for id in added.into_iter().map(connection) {
            self.clients.hold(id);
            self.reports.later.held.push(id);
        }

        // A report for which a client waits is sent even if no leader is reachable at present.
        let is_awaited = !self.reports.later.held.is_empty() || !self.reports.current.held.is_empty();
        self.reports.is_possible = cluster.store().version().has(Rule::SubscriberCounts)
            && cluster.may(Duty::Serve)
            && cluster.cut_off_since().is_none()
            && (is_awaited || (cluster.reaches_leader() && !cluster.is_shutting_down()));
        if self.reports.is_possible {
            self.send_due_report(now, cluster);
        }

        // Clients do not wait for a log that takes no reports.
        let has_failed = matches!(self.reports.state, ReportState::Failed { .. } | ReportState::Repeated(_));
        if is_awaited && (has_failed || !self.reports.is_possible) {
            self.confirm_uncounted(cluster.time(now.monotonic));
        }

        // If no client waits for the next report, its size is counted from zero again. The cluster is told of
        // uncounted subscribers, so that scripts wait for them.
        let SubscriberReports { current, later, .. } = &self.reports;
        if later.held.is_empty() {
            self.clients.subscriptions.borrow_mut().begin_report();
        }
        cluster.set_uncounted_subscribers(!current.uncounted.is_empty() || !later.uncounted.is_empty());
    }

    /// Submits the next report if none is in progress, or repeats a failed one when its pause has ended.
    fn send_due_report(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        match std::mem::take(&mut self.reports.state) {
            ReportState::Idle => self.send_next_report(now, cluster),
            ReportState::Failed { report, retry_at } if retry_at <= now.monotonic => {
                cluster.submit(now, Requester::SubscriberReport, ClientBatch::new(report.clone()));
                self.reports.state = ReportState::Repeated(report);
            }
            // A report is in progress, or its repetition is not due yet.
            state => self.reports.state = state,
        }
    }

    /// Handles the outcome of a report.
    pub fn end_subscriber_report(&mut self, now: Instant, outcome: &Outcome, cluster: &mut ClusterView<'_>) {
        let (ReportState::Sent(report) | ReportState::Repeated(report)) =
            std::mem::take(&mut self.reports.state)
        else {
            unreachable!("each report has one outcome");
        };
        let reply = if let Outcome::Done(replies) = outcome { replies.first() } else { None };
        if let Some(Receipt { logged_at, counted_at }) = reply.and_then(Receipt::of) {
            self.reports.logged_at = Some(logged_at);
            if self.reports.rest.is_empty() {
                self.confirm_counted(counted_at, cluster);
            }
        } else if reply == Some(&Value::Nil) {
            self.end_forgotten_series(cluster);
        } else {
            self.reports.state = ReportState::Failed { report, retry_at: now + RETRY };
        }
    }

    /// When [`RedisPort::report_subscribers`] has work.
    pub(crate) fn deadline_for_reports(&self, now: Instant) -> Option<Instant> {
        match self.reports.state {
            _ if !self.reports.is_possible => None,
            // A connection can end after the report of its turn.
            ReportState::Idle => self.clients.subscriptions.borrow().has_unreported().then_some(now),
            ReportState::Failed { retry_at, .. } => Some(retry_at),
            ReportState::Sent(_) | ReportState::Repeated(_) => None,
        }
    }

    /// Submits the next report to the log, if there is anything to report. A *report* has the changed numbers
    /// of this node's subscribers, which scripts need. Changes that do not fit into one report wait in
    /// `rest`, and are sent before any newer ones.
    ///
    /// Reports are numbered from 0 within a *series*. A new series begins after a restart, or if the store
    /// has lost this node's numbers, and replaces all earlier numbers.
    ///
    /// `later` has the clients whose subscriptions are in no report yet, and `current` those in this report.
    /// The reply to such a client is either `held` until the report is in the log, or was sent without one
    /// (`uncounted`).
    fn send_next_report(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        let node = cluster.id().0;
        if self.reports.rest.is_empty() {
            self.check_series(cluster);
            let reports = &mut self.reports;
            // The first report of a series also removes the numbers of an earlier process or series.
            let has_old_series = reports.next_number == 0
                && cluster.store().subscribers().of_node(node).is_some_and(|it| !it.is_empty());
            let has_news = has_old_series || self.clients.subscriptions.borrow().has_unreported();
            if !has_news && reports.later.held.is_empty() && reports.later.uncounted.is_empty() {
                return;
            }

            // The clients that have subscribed so far wait for this report.
            reports.rest = self.clients.subscriptions.borrow_mut().take_unreported();
            reports.current = std::mem::take(&mut reports.later);
            if !has_news {
                // Any new subscribers have replaced others, so the log has the right numbers, and the clients
                // get their replies at once.
                return self.confirm_counted(None, cluster);
            }
        }

        let reports = &mut self.reports;
        let counts = take_counts(&mut reports.rest, SUBSCRIBER_REPORT_BYTES);
        let report = reporting(&Report { node, series: reports.series, number: reports.next_number, counts });
        cluster.submit(now, Requester::SubscriberReport, ClientBatch::new(report.clone()));
        reports.state = ReportState::Sent(report);
        reports.next_number += 1;
    }

    /// Begins another series if the store has lost the present one, or can list all names again.
    fn check_series(&mut self, cluster: &mut ClusterView<'_>) {
        let store = cluster.store();
        let SubscriberReports { series, logged_at, .. } = &self.reports;
        // A series replaces the previous one at once, so its first report must have all names.
        let fits_one_report = self.clients.subscriptions.borrow().size() <= SUBSCRIBER_REPORT_BYTES;
        match store.subscribers().of_node(cluster.id().0).filter(|it| it.series() == *series) {
            Some(stored) if stored.has_unlisted() && fits_one_report => self.begin_series(),
            // Until that time, this node may not have executed its own report.
            None if logged_at.is_some_and(|time| time < store.clock()) => self.end_forgotten_series(cluster),
            _ => {}
        }
    }

    fn end_forgotten_series(&mut self, cluster: &mut ClusterView<'_>) {
        self.disconnect_subscribers(&self.clients.subscribers(), SubscriberLoss::Gap, cluster);
        self.confirm_counted(None, cluster);
        self.begin_series();
    }

    fn begin_series(&mut self) {
        let reports = &mut self.reports;
        reports.series = reports.series.wrapping_add(1);
        reports.next_number = 0;
        reports.logged_at = None;
        reports.rest.clear();
        self.clients.subscriptions.borrow_mut().mark_all_unreported();
    }

    /// Ends the wait of the current clients. `counted_at`: when a script has last published without them.
    fn confirm_counted(&mut self, counted_at: Option<ClusterTime>, cluster: &mut ClusterView<'_>) {
        let NewSubscribers { held, uncounted } = std::mem::take(&mut self.reports.current);
        held.into_iter().for_each(|id| self.clients.release(id));
        let missed = uncounted.into_iter().filter(|(_, since)| Some(*since) < counted_at).map(|(id, _)| id);
        let missed: Vec<ConnectionId> = missed
            .filter(|id| self.clients.get(*id).is_some_and(|it| it.settings().is_subscriber()))
            .collect();
        self.disconnect_subscribers(&missed, SubscriberLoss::Gap, cluster);
    }

    /// Ends the wait of all clients, although the log lacks their subscriptions.
    fn confirm_uncounted(&mut self, time: ClusterTime) {
        for NewSubscribers { held, uncounted } in [&mut self.reports.current, &mut self.reports.later] {
            for id in held.drain(..) {
                self.clients.release(id);
                uncounted.entry(id).or_insert(time);
            }
            if uncounted.len() > 2 * self.clients.len() {
                uncounted.retain(|id, _| self.clients.get(*id).is_some());
            }
        }
    }
}
