//! Commands of this node's clients that wait for an element (BLPOP and similar ones).
//!
//! The queue of all clients that wait is part of the replicated state (`store::blocked`). One log entry puts
//! a command into the queue, and a later entry gives it an element. When this node executes the later entry,
//! it replies to its client. So clients continue to wait when the leader changes.
//!
//! When a wait ends without an element, the client must leave the queue before it gets its reply: otherwise
//! it could still be given an element. So this node sends the leader a request to remove the client when
//!
//! * the timeout of the command has passed,
//! * CLIENT UNBLOCK asks for it, or this node shuts down,
//! * the client has disconnected, or has been told that the outcome is unknown, or belonged to an earlier
//!   process of this node.
//!
//! The removal does not wait until the command is committed. It takes the same way to the log, so it precedes
//! all elements that are added later. An element that the command has taken is never put back. If the
//! client has left, the other nodes are told too, because the leader may have failed.
//!
//! When the leader loses the connection to a node, or the node is silent for an election timeout or not a
//! member any more, the leader removes all clients of that node, because they have probably lost their
//! connections too. If they have not, the node adds them again, at the end of the queue.

use std::collections::BTreeSet;

use quorate_base::limits::CLIENT_BATCH_OPERATIONS_MAX;
use quorate_base::time::{Instant, Now};
use quorate_raft::NodeId;
use quorate_replica::RequestNumber;
use quorate_store::{BlockingEvent, Rule, Value};

use super::outcome::{Outcome, UNCERTAIN};
use super::state::{End, Pending, RequestState};
use super::table::PendingRequests;
use crate::group::Group;
use crate::peers::{PeerMessage, Peers};
use crate::requests::request::{ClientBatch, Requester};

/// A timer that is due.
const AT_ONCE: Option<Instant> = Some(Instant(0));

impl PendingRequests {
    /// Ends the wait of a blocking command such as BLPOP. `end` is the reason, which decides the reply. If
    /// the wait is ending already, `end` is ignored.
    ///
    /// A command in the replicated queue of blocked clients can get an element until a log entry removes it,
    /// so its client gets the reply only after that. A timer that is due `AT_ONCE` makes `run_timers` request
    /// this removal.
    pub(crate) fn unblock(&mut self, number: RequestNumber, end: End) {
        self.update(number, |pending| match pending.state {
            RequestState::Blocked => {
                pending.state = RequestState::Unblocking(end);
                pending.timer = AT_ONCE;
            }
            RequestState::Unblocking(_) | RequestState::Held(..) => {}
            // The request cannot block, or was cancelled before.
            _ if pending.blocks_until.is_none() || pending.early_end.is_some() => {}
            // The command is not in the queue yet, so `early_end` keeps the reason. If a replica has the
            // command, the removal is requested at once, and follows it into the log.
            _ => {
                pending.early_end = Some(end);
                pending.timer = AT_ONCE.filter(|_| pending.is_sent());
            }
        });

        // Two cases need no removal, if no replica has the command yet: only then does `take_batch` succeed.
        // * `Shutdown` drops the command. The outcome `Blocked` lets the port close a client that has left.
        // * The client of an idle wait (see `idle`) already counts as blocked, and gets its reply now.
        if end == End::Shutdown && self.take_batch(number).is_some() {
            self.end(number, Outcome::Blocked);
        } else if self.is_idle_wait(number) && self.take_batch(number).is_some() {
            self.end_wait(number, end);
        }
    }

    /// Ends a command that has waited, and can no longer get an element.
    pub(super) fn end_wait(&mut self, number: RequestNumber, end: End) {
        let Some(Pending { client, .. }) = self.remove(number) else { return };
        let reply = match end {
            End::Timeout => {
                self.idle.record_timeout(client);
                Value::NilArray
            }
            End::Error => Value::Error("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
            End::Shutdown => return,
        };
        self.outcomes.push((client, Outcome::Done(vec![reply])));
    }

    /// Ends the waits of all commands.
    pub fn unblock_all(&mut self, end: End) {
        (&self.indexes.blocked | &self.indexes.idle).into_iter().for_each(|number| self.unblock(number, end));
    }

    /// The client of a request has disconnected.
    pub(crate) fn forget(&mut self, number: RequestNumber) {
        if self.requests().get(&number).is_some_and(|it| it.blocks_until.is_some() && it.is_sent()) {
            self.unblock(number, End::Shutdown);
            self.update(number, |it| {
                it.client = Requester::Nobody;
                it.early_end = Some(End::Shutdown);
            });
        } else {
            self.update(number, |pending| {
                // So far, only the leader was asked for the removal.
                if pending.is_blocked() && !pending.is_cancelled() {
                    pending.timer = AT_ONCE;
                }
            });
            self.give_up(number);
        }
    }

    /// The client of a request needs no outcome. A blocked command remains until it has left the queue.
    pub(super) fn give_up(&mut self, number: RequestNumber) {
        if self.indexes.blocked.contains(&number) {
            self.unblock(number, End::Timeout);
            self.update(number, |pending| {
                pending.client = Requester::Nobody;
                pending.deadline = None;
            });
        } else {
            self.remove(number);
        }
    }

    /// This node may never learn how the blocked commands end. Their clients get the error `UNCERTAIN`, and
    /// the commands are removed from the queue as if the clients had disconnected.
    pub fn give_up_blocked(&mut self) {
        self.indexes.blocked.clone().into_iter().for_each(|number| self.fail(number, UNCERTAIN));
        self.give_up_idle_waits(self.indexes.idle.clone());
    }

    /// The queue has only these commands of this node, and it is unknown how the others have ended.
    pub fn retain_blocked(&mut self, queued: &BTreeSet<RequestNumber>) {
        for number in &self.indexes.blocked - queued {
            self.end(number, Outcome::Failed(UNCERTAIN.into()));
        }
        self.give_up_idle_waits(&self.indexes.idle - queued);
    }

    /// Records the leader. The previous one may not have removed the commands whose clients have
    /// disconnected, so a new one is asked at once.
    fn set_leader(&mut self, leader: NodeId) {
        if self.leader.replace(leader) != Some(leader) {
            for number in self.indexes.abandoned.clone() {
                self.update(number, |pending| pending.timer = AT_ONCE);
            }
        }
    }

    /// Handles what a log entry has done with a blocking command of this node, such as BLPOP: the command has
    /// entered the replicated queue of blocked clients, has got an element, or was removed from the queue.
    pub(super) fn handle_blocking_event(
        &mut self,
        now: Instant,
        number: RequestNumber,
        event: BlockingEvent,
    ) {
        match event {
            BlockingEvent::Blocked => self.begin_to_wait(now, number),
            BlockingEvent::Executed => unreachable!("the replica turns it into `Served`"),
            // This includes a command that did not have to wait, if the leader's response has not arrived.
            BlockingEvent::Served(value) => self.end(number, Outcome::Done(vec![value])),
            BlockingEvent::Removed(command) => match self.requests().get(&number) {
                // This node has asked for the removal, and `end` says which reply the client gets.
                Some(&Pending { state: RequestState::Unblocking(end), .. }) => self.end_wait(number, end),
                // The client still waits: the leader has removed the command because it had lost the
                // connection to this node. `Partial` without replies makes the port submit it again.
                Some(&Pending { state: RequestState::Blocked, blocks_until, .. }) => {
                    let commands = quorate_commands::Batch::try_from(command.to_vec()).unwrap_or_default();
                    let batch = ClientBatch { blocks_until, ..ClientBatch::new(commands) };
                    self.end(number, Outcome::Partial(Vec::new(), Box::new(batch)));
                }
                _ => {}
            },
        }
    }

    /// A command of this node has entered the queue. If its client does not wait any more, the wait ends at
    /// once, which removes the command.
    fn begin_to_wait(&mut self, now: Instant, number: RequestNumber) {
        if !self.requests().contains_key(&number) {
            self.add(now, number, Requester::Nobody, &ClientBatch::default());
        }
        let client = self.update(number, |pending| {
            pending.state = RequestState::Blocked;
            pending.deadline = None;
            pending.is_idle = false;
            pending.timer = pending.blocks_until.or(AT_ONCE).filter(|until| *until < Instant(u64::MAX));
            if let Some(end) = pending.early_end {
                // The first removal may have been lost.
                pending.state = RequestState::Unblocking(end);
                pending.timer = AT_ONCE;
            }
            pending.client
        });
        self.outcomes.extend(client.map(|client| (client, Outcome::Blocked)));
    }
}

impl Group {
    /// Removes commands such as BLPOP from the replicated queue of blocked clients when their clients no
    /// longer wait. Runs the timers of all requests for that, and asks the leader to remove the commands of
    /// this node that are due.
    ///
    /// A leader also removes all commands of other nodes that are disconnected, silent or no longer members,
    /// one node at a time.
    pub fn unblock(&mut self, now: Now, peers: &mut Peers) {
        if let Some(leader) = self.replica.status().leader {
            self.pending.set_leader(leader);
        }

        // `due.removals` are the numbers of the commands to remove. `has_stale_caches` is set if a timer has
        // released the reply to a write that this node has not executed yet.
        let due = self.pending.run_timers(now.monotonic);
        self.has_stale_caches |= due.has_stale_caches;
        for numbers in due.removals.chunks(CLIENT_BATCH_OPERATIONS_MAX) {
            self.report_cancellations(now.monotonic, numbers, peers);
            let batch = ClientBatch::new(quorate_commands::unblocking(self.id().0, numbers));
            self.request(now, Requester::Nobody, batch, peers);
        }

        // The rest is the work of a leader with blocked commands. Those are in the store, or `deferred`: the
        // leader keeps them in its memory, without a log entry so far.
        if self.replica.store().blocked().is_empty() && self.pending.deferred.is_empty() || !self.leads() {
            return;
        }

        // An element must not go to a client that has probably left with its node.
        let membership = self.replica.membership();
        let is_lost = |node: &NodeId| {
            let is_cut_off = !peers.is_connected(*node) || self.silence.is_silent(now.monotonic, *node);
            *node != self.id() && (membership.get(*node).is_none() || is_cut_off)
        };
        let lost = self.replica.store().blocked().nodes().map(NodeId).find(is_lost);
        let with_deferred: Vec<NodeId> = self.pending.deferred.nodes().filter(is_lost).collect();
        with_deferred.into_iter().for_each(|node| self.return_deferred(node));
        if let Some(node) = lost {
            self.replica.unblock_node(now, node);
        }
    }

    /// Tells all replicas but the leader, which gets a request, which of these commands have no client.
    fn report_cancellations(&mut self, now: Instant, numbers: &[u64], peers: &mut Peers) {
        let requests = self.pending.requests();
        let is_cancelled = |it: &u64| requests.get(&RequestNumber(*it)).is_some_and(Pending::is_cancelled);
        let cancelled: Vec<u64> = numbers.iter().copied().filter(is_cancelled).collect();
        if cancelled.is_empty() {
            return;
        }
        if !self.leads() {
            self.replica.record_cancellations(now, self.id(), &cancelled);
        }
        let message = PeerMessage::Cancelled(cancelled);
        let leader = self.replica.status().leader;
        for node in self.replica.peers().into_iter().filter(|node| Some(*node) != leader) {
            peers.send_if_supported(node, Rule::CancellationReports, &message);
        }
    }

    /// Handles the changes of the queue by the log entries that were just executed. If this node may have
    /// missed some, for example because of a snapshot, compares its commands with the queue in the store.
    pub(crate) fn handle_blocking_events(&mut self, now: Instant) {
        for (number, event) in self.output.blocking.drain(..) {
            self.pending.handle_blocking_event(now, number, event);
        }
        if std::mem::take(&mut self.output.has_blocking_gap) {
            let queued: BTreeSet<RequestNumber> =
                self.replica.store().blocked().of_node(self.id().0).map(RequestNumber).collect();
            self.pending.retain_blocked(&queued);
            for number in &queued - &self.pending.indexes.blocked {
                self.pending.begin_to_wait(now, number);
            }
        }
    }
}
