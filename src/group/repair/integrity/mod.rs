//! Nodes compare their stores, and repair those that are wrong (R32, R33).
//!
//! Raft makes the logs equal, but a bug or bad memory can still make a store differ. For example, node 3
//! finds that a majority has another digest after entry 900. It halts, keeps a copy of its store, and gets
//! the leader's snapshot. Invariant: a node answers no request from a store that it knows to be wrong.
//!
//! Each node sends a [`StateReport`] to all others, and judges only itself. The leader acts on the reports:
//! it sends snapshots to halted followers. If it is halted itself, it hands over the leadership, or proposes
//! to skip the entry at which all voters have failed.

mod report;
mod verdict;

use quorate_base::limits::UNAPPLIED_BYTES_MAX;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Access, Condition, Flags, NodeHealth};
use quorate_raft::{Config, Index, NodeId};
use quorate_replica::{AdminRequest, Incident, Repair};
use quorate_store::{Rule, Value};
pub use report::StateReport;
use verdict::{NoSkip, Reports};

use crate::peers::records::Report;
use crate::peers::{PeerMessage, Peers};
use crate::requests::request::check_administration;
use crate::{Administration, ClientBatch, Group, Notice};

/// The time between two checks of the store, in heartbeat intervals.
const HEARTBEATS_PER_CHECK: u64 = 3;

/// The longest time between two checks under load. The checkpoints of a report cover more than twice as long.
const CHECK_INTERVAL_MAX: Span = Span::milliseconds(300);

/// The number of checkpoints in a report.
const REPORTED_CHECKPOINTS: usize = 16;

/// How long a report is valid, in election timeouts. Nodes repeat theirs after one.
const REPORT_LIFETIME: u64 = 4;

/// What a node knows about the stores of its cluster.
#[derive(Debug, Default)]
pub struct Integrity {
    pub(crate) heartbeat: Span,
    pub(crate) election_timeout: Span,
    /// The latest report of this node, and when it was sent.
    sent: (StateReport, Instant),
    next_check: Instant,
    /// Whether the next turn must check, and whether it must send a report.
    pub(crate) has_news: bool,
    pub(crate) must_report: bool,
    /// The last applied entry when an administrator chose the state of this node.
    trusted_at: Option<Index>,
    /// The entry that an administrator has decided to skip.
    may_skip: Option<Index>,
    /// Whether this halted node ignores the leader's entries, because too many wait in its memory.
    pub(crate) is_full: bool,
    /// When this node must restart, and for what purpose.
    restart: Option<(Instant, &'static str)>,
    /// How often the store of this node was replaced, entries were skipped, and commands have panicked.
    repairs: u64,
    skips: u64,
    panics: u64,
}

impl Integrity {
    /// A node that has no reports yet.
    pub fn new(config: &Config) -> Integrity {
        let Config { heartbeat, election_timeout, .. } = *config;
        Integrity { heartbeat, election_timeout, ..Integrity::default() }
    }

    /// Restarts this node as soon as its last messages had time to leave.
    pub(crate) fn restart_soon(&mut self, now: Instant, purpose: &'static str) {
        self.restart.get_or_insert((now + self.heartbeat, purpose));
    }

    /// Why this node must read its data from the disk again now, if it must.
    pub fn due_restart(&self, now: Instant) -> Option<&'static str> {
        self.restart.filter(|(at, _)| *at <= now).map(|(_, purpose)| purpose)
    }
}

impl Group {
    /// Handles the report of another node.
    pub(crate) fn receive_state(&mut self, now: Instant, from: NodeId, report: StateReport) {
        // A node that finds no majority needs the latest checkpoints of the others.
        let is_new = self.records.condition_of(from) != report.condition;
        self.integrity.must_report |= is_new && report.condition == Condition::Disputed;
        self.integrity.has_news = true;
        self.records.record(from, Report::State(now, report));
    }

    /// Like `receive_state`, if the node may have executed the entry at which it has failed.
    pub(crate) fn receive_doubt(&mut self, now: Instant, from: NodeId, report: StateReport) {
        self.receive_state(now, from, StateReport { may_have_executed: true, ..report });
    }

    /// Checks the store of this node against those of the others, if that is due, and sends them its report.
    /// A leader also starts the repair of other nodes. Called after the commands of a turn.
    ///
    /// Nodes compare checkpoints: digests of the store at certain log entries. A node that differs from the
    /// majority has diverged. It halts, and executes nothing until the leader's snapshot replaces its store.
    pub fn check_integrity(&mut self, now: Now, peers: &mut Peers, notices: &mut Vec<Notice>) {
        self.take_incidents(now.monotonic, notices);

        // `is_due`: this node has to send its report. `has_news`: a report of another node has arrived, which
        // causes a check, but a report only if the condition of this node changes.
        let Integrity { next_check, has_news, must_report, .. } = self.integrity;
        let (last_report, _) = &self.integrity.sent;
        let before = last_report.condition;
        let is_due = next_check <= now.monotonic || must_report || before != self.replica.condition();
        if !is_due && !has_news {
            return;
        }

        // `own` is the new report of this node, with the result of the comparison.
        let mut own = self.judge(now.monotonic);
        // The store has just turned out to be wrong. A copy of it is kept for the operator.
        if own.condition == Condition::Diverged && before != Condition::Diverged {
            self.snapshots.keep_copy();
            // The leader's snapshot must not replace the store before the copy is complete.
            own.wants_snapshot = false;
            // The next turn begins the copy.
            self.has_new_requests = true;
        }

        self.lead_repairs(now, &own);
        if own.condition != before {
            notices.extend(Notice::about_condition(before, own.condition, own.applied));
        }

        // The entries of a halted node collect in memory, so at some point it must stop taking more.
        self.integrity.is_full =
            own.condition.is_halted() && self.replica.unapplied_bytes() > UNAPPLIED_BYTES_MAX;

        // The comparison has needed all checkpoints. The other nodes get only the latest ones, and none from
        // a halted store.
        let kept = if own.condition.is_halted() { 0 } else { REPORTED_CHECKPOINTS };
        own.checkpoints.drain(..own.checkpoints.len().saturating_sub(kept));
        if is_due || own.condition != before {
            self.send_report(now.monotonic, own, peers);
        }
    }

    /// Handles the panics, skipped entries and repairs that the replica has recorded: counts them, and tells
    /// the operator. Restarts the node if an entry that is now skipped has left its store broken.
    fn take_incidents(&mut self, now: Instant, notices: &mut Vec<Notice>) {
        for incident in std::mem::take(&mut self.replica.health.incidents) {
            match incident {
                Incident::EntrySkipped { index, .. } => {
                    self.integrity.skips += 1;
                    // Until there is a snapshot, every start would execute the entry again.
                    self.snapshots.request(index);
                }
                Incident::Repaired { .. } => self.integrity.repairs += 1,
                Incident::EntryFailed { .. } | Incident::RequestFailed { .. } => self.integrity.panics += 1,
            }

            // An entry has caused a panic, but an earlier process of this node may have executed it and
            // answered the client. Such an entry is not skipped automatically: the operator has to decide.
            let is_in_doubt =
                matches!(incident, Incident::EntryFailed { .. }) && self.replica.has_failed_after_execution();
            notices.push(Notice::Incident(incident));
            if is_in_doubt {
                notices.push(Notice::MayBeAcknowledged(self.replica.status().applied.next()));
            }
        }
        if self.replica.health.needs_restart {
            self.integrity.restart_soon(now, "to undo the log entry that is skipped");
        }
    }

    /// The report of this node, with all its checkpoints.
    fn own_report(&self) -> StateReport {
        let condition = self.replica.condition();
        let applied = self.replica.status().applied;
        StateReport {
            condition,
            applied,
            checkpoints: self.replica.checkpoints(),
            confirmed: None,
            is_trusted: self.integrity.trusted_at.is_some(),
            may_skip: self.integrity.may_skip == Some(applied.next()),
            wants_snapshot: condition.is_halted() && !self.snapshots.is_copying(),
            capacity: self.resources.planned(),
            may_have_executed: self.replica.has_failed_after_execution(),
        }
    }

    fn reports<'a>(&'a self, own: &'a StateReport) -> Reports<'a> {
        Reports {
            me: self.id(),
            own,
            others: &self.records,
            membership: self.replica.membership(),
            applied_membership: self.replica.applied_membership(),
        }
    }

    /// Compares this node's store with the others, unless it is halted. Returns its report.
    fn judge(&mut self, now: Instant) -> StateReport {
        self.records.expire_states(now, self.integrity.election_timeout.times(REPORT_LIFETIME));
        self.integrity.has_news = false;
        let mut own = self.own_report();
        if own.condition.is_halted() {
            return own;
        }
        own.confirmed = self.reports(&own).majority();
        own.condition = self.reports(&own).compare();
        self.replica.set_condition(own.condition);
        let is_settled = |at: &mut Index| own.confirmed.is_some_and(|confirmed| confirmed.index >= *at);
        self.integrity.trusted_at.take_if(|at| own.condition.is_halted() || is_settled(at));
        own
    }

    /// On a leader, starts the repair of halted nodes. A node halts if its store differs from that of the
    /// majority, or if a log entry has caused a panic. `own` is the report of this node about its store.
    /// `has_new_requests` asks for another turn, in which the replica acts on what is started here.
    fn lead_repairs(&mut self, now: Now, own: &StateReport) {
        if !self.leads() {
            return;
        }

        if own.condition == Condition::Serving {
            // The store of this leader is right, so each halted follower gets its snapshot. If the latest
            // snapshot is too old, `repair_follower` returns the entry that a new one must include.
            for (node, report) in self.records.states().filter(|(_, report)| report.wants_snapshot) {
                if let Some(index) = self.replica.repair_follower(now, node, report.applied) {
                    self.snapshots.request(index);
                }
                self.has_new_requests = true;
            }
        } else if own.condition.is_halted() {
            // This leader cannot repair itself. It hands the leadership to a voter with a working store,
            // which then sends it a snapshot. If all voters have panicked at the same entry, that entry is
            // skipped.
            let reports = self.reports(own);
            let successors = reports.successors().collect::<Vec<_>>();
            let entry = reports.entry_to_skip();
            self.replica.hand_over(now, &successors);
            if let Ok(index) = entry {
                self.replica.propose_skip(index);
            }
            self.has_new_requests = true;
        }
    }

    /// Sends this node's report, if it has changed or the last one is old.
    fn send_report(&mut self, now: Instant, report: StateReport, peers: &mut Peers) {
        let integrity = &mut self.integrity;
        integrity.next_check = now + integrity.heartbeat.times(HEARTBEATS_PER_CHECK).min(CHECK_INTERVAL_MAX);
        let (last, sent_at) = &integrity.sent;
        let is_old = now - *sent_at >= integrity.election_timeout;
        if std::mem::take(&mut integrity.must_report) || is_old || *last != report {
            for peer in self.replica.peers() {
                let message = message_for(peer, report.clone(), peers);
                peers.send_if_supported(peer, Rule::ComparableDigests, &message);
            }
            integrity.sent = (report, now);
        }
    }

    /// When the next check must have a turn. Heartbeats cause enough turns while all is well.
    pub(crate) fn integrity_deadline(&self) -> Option<Instant> {
        let check = (self.replica.condition() != Condition::Serving).then_some(self.integrity.next_check);
        check.into_iter().chain(self.integrity.restart.map(|(at, _)| at)).min()
    }

    /// Executes RAFT.TRUST or RAFT.SKIP.
    pub fn repair(&mut self, now: Instant, repair: Repair) -> Value {
        let outcome = match repair {
            Repair::Trust => self.trust(now),
            Repair::Skip(index) => self.allow_skip(index),
        };
        self.integrity.must_report = true;
        outcome
            .map_or_else(|why| Value::Error(format!("ERR nothing was done: {why}").into()), |()| Value::Okay)
    }

    fn trust(&mut self, now: Instant) -> Result<(), String> {
        match self.replica.condition() {
            Condition::Serving => return Err("this node knows of no other state than its own".to_owned()),
            Condition::Failed => return Err("this node has failed at a log entry; see RAFT.SKIP".to_owned()),
            Condition::Disputed | Condition::Diverged => {}
        }
        self.integrity.trusted_at = Some(self.replica.status().applied);
        self.replica.set_condition(Condition::Disputed);
        match self.judge(now).condition {
            Condition::Serving => Ok(()),
            Condition::Diverged => Err("a majority has another state".to_owned()),
            _ => {
                self.integrity.trusted_at = None;
                Err("another node was chosen already".to_owned())
            }
        }
    }

    /// Executes `RAFT.SKIP`: lets the entry at `index` be skipped although a node may have executed it. The
    /// error says which other condition is not met.
    fn allow_skip(&mut self, index: Index) -> Result<(), String> {
        let own = StateReport { may_skip: true, ..self.own_report() };
        if own.condition != Condition::Failed || own.applied.next() != index {
            return Err(format!("this node has not failed at entry {}", index.0));
        }
        match self.reports(&own).entry_to_skip() {
            Ok(found) if found == index => {
                self.integrity.may_skip = Some(index);
                Ok(())
            }
            Ok(later) => Err(format!("another node has executed it, and has failed at entry {}", later.0)),
            Err(NoSkip::MayExecute(node)) => Err(format!("node {} has not failed at it", node.0)),
            Err(NoSkip::Unknown(_)) => Err("another node has executed it".to_owned()),
            Err(_) => Err("no majority of the voters is running".to_owned()),
        }
    }

    /// The replies to a request that works while the cluster does not: RAFT.TRUST, RAFT.SKIP, and the AUTH
    /// that an administrator needs before them.
    pub(crate) fn answer_without_leader(&mut self, now: Instant, batch: &ClientBatch) -> Option<Vec<Value>> {
        if let Some(Administration { request: request @ AdminRequest::Repair(repair), user }) =
            batch.admin.as_deref()
        {
            let access =
                Access { users: self.replica.store().users(), user: user.as_ref().map(|user| user.id()) };
            let permission = check_administration(access, request);
            return Some(vec![permission.map_or_else(Value::from, |()| self.repair(now, *repair))]);
        }
        let is_stuck = self.replica.condition() != Condition::Serving
            && self.replica.status().leader.is_some_and(|leader| !self.is_serving(leader));
        let commands = || batch.request.batch.commands();
        let is_login = || {
            !batch.request.batch.is_empty()
                && commands().all(|it| it.command.flags.has(Flags::CHECKS_PASSWORD))
        };
        let read = |invocation| quorate_commands::read(self.replica.store(), &invocation);
        (is_stuck && is_login()).then(|| commands().map(read).collect())
    }

    /// Whether a node answers requests, as far as this one knows.
    pub fn is_serving(&self, node: NodeId) -> bool {
        let condition =
            if node == self.id() { self.replica.condition() } else { self.records.condition_of(node) };
        condition == Condition::Serving
    }

    /// The state of this node's store, for INFO and the monitor.
    pub(crate) fn health(&self) -> NodeHealth {
        let Integrity { repairs, skips, panics, ref sent, .. } = self.integrity;
        let compared = sent.0.confirmed.map_or(Index(0), |checkpoint| checkpoint.index);
        NodeHealth { condition: self.replica.condition(), compared, repairs, skips, panics }
    }
}

/// The message with a report for another node.
fn message_for(peer: NodeId, mut report: StateReport, peers: &Peers) -> PeerMessage {
    if report.may_have_executed && !report.may_skip {
        if peers.supports(peer, Rule::ExecutionJournal) {
            return PeerMessage::StateAfterExecution(report);
        }
        // An earlier release repairs such a node, too, but does not count it for skipping an entry.
        report.condition = Condition::Diverged;
    }
    PeerMessage::State(report)
}
