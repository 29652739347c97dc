//! When a node gives up a request.
//!
//! A request that is given up may still be executed, and a job that it has taken from a queue is then lost.
//! So there is one rule for all states: **a request times out when it has waited for the timeout, and nothing
//! shows that its outcome is on the way.** These things show it:
//!
//! * This node, the leader or a voter executes long commands, or a large message of the leader arrives. The
//!   clock for requests then stands still.
//! * The leader delays this request for a large command, for eviction or for a snapshot that frees disk
//!   space, or this process was paused. The timeout then begins again.
//! * The log of this node will contain the outcome, and the node is not cut off. A disk can hang for good, so
//!   this counts for at most [`TIMEOUTS_FOR_LOG`] timeouts.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_commands::STILL_MOVING;
use quorate_raft::NodeId;
use quorate_replica::{ReplyTo, RequestNumber};
use quorate_store::Rule;
use quorate_wire::resp::errors::NO_LEADER;

use super::outcome::{BEHIND, NO_ANSWER, UNCERTAIN};
use super::state::{End, Pending, RequestState};
use super::table::PendingRequests;
use crate::group::Group;
use crate::members::standing::Duty;
use crate::peers::{PeerMessage, Peers};
use crate::requests::request::{CatchUp, Requester};

/// How many timeouts a request waits at most for an outcome that the log will contain.
pub const TIMEOUTS_FOR_LOG: u64 = 15;

/// A sign of work on another node stops the clock for the timeout divided by this.
const STOPS_PER_TIMEOUT: u64 = 2;

/// How often in a timeout a leader repeats that requests are delayed.
const NOTICES_PER_TIMEOUT: u64 = 8;

/// What a node can expect of its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LogState {
    /// The node is cut off, its disk is full, or it has stopped using its store.
    Stuck,
    /// It has executed all entries that it knows to be committed, and will receive the next ones.
    Current,
    /// Committed entries wait for its disk.
    Behind,
}

/// What the timers of the requests leave to the group.
#[derive(Debug, Default)]
pub(super) struct Due {
    /// The blocked commands that the leader must be asked to remove.
    pub(super) removals: Vec<u64>,
    /// Whether a client gets the reply to a write that this node has not executed.
    pub(super) has_stale_caches: bool,
}

impl Pending {
    /// Whether the log of this node is going to end the request.
    fn awaits(&self, log: LogState) -> bool {
        // A leader does not respond to a command that blocks.
        let has_only_log =
            self.blocks_until.is_some() && self.is_sent() || self.is_blocked() || self.catch_up.is_some();
        log != LogState::Stuck && has_only_log || log == LogState::Behind && self.may_take_effect()
    }

    fn timeout_error(&self) -> &'static str {
        match self.state {
            _ if self.may_take_effect() => UNCERTAIN,
            RequestState::Unsent | RequestState::Queued(_) => NO_LEADER,
            RequestState::Sealed(_) => STILL_MOVING,
            RequestState::Held(..) => BEHIND,
            _ => NO_ANSWER,
        }
    }
}

impl PendingRequests {
    /// The time on the clock for requests.
    pub fn time(&self, now: Instant) -> Instant {
        self.clock.time(now)
    }

    /// When the clock for requests shows this time, unless it is stopped again.
    pub fn reaches(&self, time: Instant) -> Instant {
        self.clock.reaches(time)
    }

    /// Called at the beginning of each turn.
    pub fn begin_turn(&mut self, now: Instant) {
        if let Some(last_turn) = self.backlog_at.take() {
            self.clock.stop(last_turn, now);
        }
        self.not_leader.take_if(|(_, until)| *until <= now);
    }

    /// This node has executed commands for a long time in the turn that began at `began`.
    pub fn record_busy_time(&mut self, began: Instant, busy: Span) {
        self.clock.stop(began, began + busy);
    }

    /// This process was paused, so the requests have had no chance to end. Their timeouts begin again.
    pub fn restart_all_timeouts(&mut self, now: Instant) {
        self.find(|_| true).into_iter().for_each(|number| self.restart_timeout(now, number));
    }

    /// Lets the timeout of a request begin again.
    pub(crate) fn restart_timeout(&mut self, now: Instant, number: RequestNumber) {
        let time = self.time(now);
        let timeout = self.timeout;
        self.update(number, |pending| {
            pending.since = time;
            pending.deadline = pending.deadline.map(|it| it.max(time + timeout));
        });
    }

    /// Handles the requests whose `timer` has expired. A timer ends a wait that is limited on purpose: that
    /// of a blocking command such as BLPOP, or a short wait until this node has executed a log entry. The
    /// `deadline` of a request is something else: the timeout, which runs on a clock that can stand still.
    ///
    /// Returns the blocking commands that the leader must be asked to remove from the replicated queue of
    /// blocked clients, and whether the caches of clients may have become stale.
    pub(super) fn run_timers(&mut self, now: Instant) -> Due {
        let mut due = Due::default();
        let time = self.time(now);
        let timeout = self.timeout;

        while let Some(&(_, number)) = self.indexes.timers.first().filter(|(at, _)| *at <= now) {
            let pending = &self.requests()[&number];
            if pending.is_blocked() || pending.is_idle {
                // The client is blocked; an idle command only lacks its log entry. The client gets its reply
                // after the removal, so that step gets a deadline. The timer repeats the request for it.
                self.unblock(number, End::Timeout);
                self.update(number, |pending| {
                    due.removals.push(number.0);
                    pending.timer = Some(now + timeout);
                    if pending.deadline.is_none() && (pending.client != Requester::Nobody || pending.is_idle)
                    {
                        pending.since = time;
                        pending.deadline = Some(time + timeout);
                    }
                });
            } else if pending.early_end.is_some() && !matches!(pending.state, RequestState::Held(..)) {
                // A blocking command was cancelled on its way to the queue. The removal follows it there.
                due.removals.push(number.0);
                self.update(number, |pending| pending.timer = None);
            } else if pending.catch_up.is_some() {
                // The request has waited briefly for this node to execute all confirmed writes, in vain.
                self.fail(number, pending.timeout_error());
            } else {
                // A reply was held back until this node has executed its entry. It is delivered although this
                // node is still behind, so values that clients have cached may be outdated.
                due.has_stale_caches = true;
                self.end_held(number);
            }
        }
        due
    }

    /// Ends the requests that have timed out.
    pub(super) fn enforce_timeouts(&mut self, now: Instant, log: LogState) {
        let time = self.time(now);
        if self.indexes.first_deadline.is_none_or(|first| time < first) {
            return;
        }
        let next_check = time + self.timeout.divided(NOTICES_PER_TIMEOUT);
        for number in self.find(|pending| pending.deadline.is_some_and(|deadline| deadline <= time)) {
            let pending = &self.requests()[&number];
            let last = pending.since + self.timeout.times(TIMEOUTS_FOR_LOG);
            if time < last && pending.awaits(log) {
                self.update(number, |pending| pending.deadline = Some(next_check.min(last)));
            } else {
                self.fail(number, pending.timeout_error());
            }
        }
        self.indexes.first_deadline = self.requests().values().filter_map(|pending| pending.deadline).min();
    }

    /// When the requests need a turn if no event occurs before.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let pause_end =
            self.not_leader.filter(|_| !self.queued().is_empty()).map(|(_, until)| until.max(now));
        let timeout = self.indexes.first_deadline.filter(|_| self.backlog_at.is_none());
        let timer = self.indexes.timers.first().map(|(at, _)| *at);
        let notice = self.has_waited.then_some(self.next_notice);
        let timeout = timeout.map(|time| self.clock.reaches(time));
        [pause_end, timeout, timer, notice, self.seal_deadline()].into_iter().flatten().min()
    }
}

impl Group {
    /// Another node executes long commands (R30). That delays requests if it is the leader, or if this node
    /// leads and needs its acknowledgements.
    pub(crate) fn wait_for_busy_node(&mut self, now: Instant, node: NodeId, peers: &Peers) {
        self.replica.record_busy_follower(now, node);
        let is_voter = self.replica.membership().get(node).is_some_and(|member| !member.role.is_learner());
        if self.leads() && is_voter {
            self.pending.has_waited = true;
            self.stop_clock(now);
        }
        self.wait_for_leader(now, node, peers);
    }

    /// Lets the requests wait, if `node` is the leader. It is busy, or sends a large message that may be a
    /// reply.
    pub fn wait_for_leader(&mut self, now: Instant, node: NodeId, peers: &Peers) {
        if self.reachable_leader(peers) == Some(node) {
            self.stop_clock(now);
        }
    }

    fn stop_clock(&mut self, now: Instant) {
        self.pending.clock.stop(now, now + self.pending.timeout.divided(STOPS_PER_TIMEOUT));
    }

    /// At the end of a turn, gives up the requests that have waited for the timeout, unless this node is
    /// still executing committed entries. Also tells other nodes why their requests are delayed here.
    pub(crate) fn check_timeouts(&mut self, now: Instant, peers: &mut Peers) {
        // A backlog consists of committed entries that are not executed yet. It excuses a delay only if the
        // replica had its turn (`has_flushed`): otherwise the replica waits for its disk, which may hang.
        // `has_waited` makes `report_delays` tell the followers, so that their requests do not time out
        // either.
        let has_backlog = self.has_flushed && self.replica.has_backlog();
        self.pending.has_waited |= has_backlog && self.leads();
        self.report_delays(now, peers);

        if self.is_disk_full && !self.pending.indexes.held.is_empty() {
            // These requests wait until this node has executed an entry, which its full disk cannot store.
            let is_stuck = |it: &Pending| it.catch_up.is_some() && matches!(it.state, RequestState::Held(..));
            self.pending.find(is_stuck).into_iter().for_each(|number| self.pending.fail(number, BEHIND));
        }

        if has_backlog {
            // This node still executes committed entries. The clock for requests stands still until the next
            // turn.
            self.pending.backlog_at = Some(now);
        } else {
            self.pending.enforce_timeouts(now, self.log_state(peers));
        }
    }

    /// Checks whether it is worth waiting until this node has executed the confirmed writes.
    pub(crate) fn check_catch_up(&self, catch_up: CatchUp, peers: &Peers) -> Result<(), &'static str> {
        if self.has_working_leader(peers) {
            return if self.is_serving(self.id()) { Ok(()) } else { Err(BEHIND) };
        }

        let can_await_leader = catch_up == CatchUp::Complete && self.log_state(peers) != LogState::Stuck;
        if can_await_leader { Ok(()) } else { Err(NO_LEADER) }
    }

    /// Whether this node can send requests to a leader that answers them.
    pub(crate) fn has_working_leader(&self, peers: &Peers) -> bool {
        self.reachable_leader(peers).is_some_and(|leader| self.is_serving(leader))
    }

    fn log_state(&self, peers: &Peers) -> LogState {
        let status = self.replica.status();
        if !self.may(Duty::AwaitLog, peers) {
            LogState::Stuck
        } else if status.applied < status.commit {
            LogState::Behind
        } else {
            LogState::Current
        }
    }

    /// Keeps requests from timing out while this node is still working on them. Tells the other nodes what
    /// delays the requests that they have forwarded, and restarts the timeouts of the delayed requests of
    /// this node's own clients. Does so several times in each timeout, but not before `next_notice`.
    fn report_delays(&mut self, now: Instant, peers: &mut Peers) {
        if now < self.pending.next_notice || !self.pending.has_waited && !self.replica.has_delayed_requests()
        {
            return;
        }
        self.pending.next_notice = now + self.pending.timeout.divided(NOTICES_PER_TIMEOUT);

        // `has_waited`: this leader has waited for long commands since the last notice. These delay all
        // requests, so `Executing` makes all nodes stop the clocks of their timeouts.
        if std::mem::take(&mut self.pending.has_waited) && self.leads() {
            for node in self.replica.peers() {
                peers.send_if_supported(node, Rule::ExecutingNotices, &PeerMessage::Executing);
            }
        }

        // Large commands, eviction and snapshots delay only some requests. Each node gets one message that
        // lists those which it has forwarded.
        let mut forwarded: BTreeMap<NodeId, Vec<RequestNumber>> = BTreeMap::new();
        for reply_to in self.replica.delayed_requests() {
            match *reply_to {
                ReplyTo::Local(number) => self.pending.restart_timeout(now, number),
                ReplyTo::Peer(node, number) | ReplyTo::Tracked(node, number, _) => {
                    forwarded.entry(node).or_default().push(number);
                }
                ReplyTo::ByRequestId(_) => {}
            }
        }
        for (node, numbers) in forwarded {
            peers.send_if_supported(node, Rule::ForwardingProgress, &PeerMessage::InProgress(numbers));
        }
    }
}
