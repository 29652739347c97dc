//! What responses, and their loss, do to requests.
//!
//! The leader replies to a write before the other nodes have executed it. But a client may then use what its
//! own node knows: cached values, until the node tells the client that they are outdated, and the users and
//! settings. So the reply to such a write is held back until this node has executed the same log entries.
//! For a client that caches values, so is the reply to a read that the leader has executed.

use quorate_base::time::{Instant, Span};
use quorate_raft::{Index, NodeId, Position};
use quorate_replica::{RequestNumber, Response};
use quorate_store::{ClusterVersion, Value};

use super::attempts::{Attempt, Tracking};
use super::outcome::{BUSY, OVERWRITTEN, Outcome, READ_LOST, UNCERTAIN};
use super::state::{Pending, RequestState};
use super::table::{HOLD_MAX, PendingRequests};
use crate::requests::request::ClientBatch;

/// How long no further requests are forwarded to a node after it has replied that it is not the leader.
const NOT_LEADER_PAUSE: Span = Span::milliseconds(10);

impl PendingRequests {
    /// Queues a request again that was sent, and will never be executed.
    fn take_back(&mut self, now: Instant, number: RequestNumber, batch: ClientBatch) {
        if let Some(pending) = self.requests().get(&number) {
            self.returned.push((pending.client, now - pending.sent_at));
            self.put_in_queue(number, batch);
        }
    }

    /// Ends an attempt that will never be executed, and queues its request again.
    pub fn repeat(&mut self, now: Instant, attempt: RequestNumber) {
        if let Some(Attempt { request, batch, .. }) = self.forwarded.remove(attempt) {
            self.take_back(now, request, batch);
        }
    }

    /// Queues the requests again whose attempts are lost, if this node has executed all entries up to
    /// `applied`. Returns whether there are any.
    pub fn queue_lost(&mut self, now: Instant, applied: Position) -> bool {
        let lost = self.forwarded.lost(applied);
        lost.iter().for_each(|attempt| self.repeat(now, *attempt));
        !lost.is_empty()
    }

    /// The number for the next attempt to forward a request. Usually it is that of the request.
    pub(crate) fn next_attempt(&mut self, request: RequestNumber) -> RequestNumber {
        if request > self.forwarded.last { request } else { self.next_number() }
    }

    /// A request was forwarded to the leader.
    pub(crate) fn record_forwarded(&mut self, now: Instant, number: RequestNumber, attempt: Attempt) {
        let state = RequestState::Forwarded { leader: attempt.leader, attempt: number };
        let updated = self.update(attempt.request, |pending| {
            pending.state = state;
            pending.sent_at = now;
        });

        if updated.is_some() {
            self.forwarded.add(number, attempt);
        }
    }

    /// The request of an attempt, if that is still in progress at `node`.
    pub(crate) fn request_of(&self, attempt: RequestNumber, node: NodeId) -> Option<RequestNumber> {
        self.forwarded.get(attempt).filter(|attempt| attempt.leader == node).map(|attempt| attempt.request)
    }

    /// Handles the response to a request that this node has forwarded to `from`, which it took for the
    /// leader. `attempt` is the number under which the request was sent; the response to an attempt that has
    /// ended is ignored. `executed`: the last log entry that `from` had executed, if that is known.
    pub(crate) fn receive_response(
        &mut self,
        now: Instant,
        (from, attempt): (NodeId, RequestNumber),
        response: Response,
        executed: Option<Index>,
    ) {
        let Some(number) = self.request_of(attempt, from) else { return };

        // A request can safely be sent again if the receiver has returned it, or if another entry was
        // committed in place of its own.
        let had_no_effect = match response {
            Response::NotLeader(_) | Response::Overwritten => true,
            // The leader has dropped the reply, because too much output waits. A read can be repeated.
            Response::Dropped => self.requests().get(&number).is_some_and(|it| !it.may_take_effect()),
            _ => false,
        };

        if had_no_effect {
            // `from` gets no requests for a moment, so that a new leader can appear or the output can drain.
            self.record_denial(now, from);
            self.repeat(now, attempt);
        } else {
            self.respond_after(now, number, response, executed);
        }
    }

    /// Whether `node` has just replied that it does not lead.
    pub(crate) fn has_denied_leading(&self, now: Instant, node: NodeId) -> bool {
        self.not_leader.is_some_and(|(other, until)| other == node && now < until)
    }

    /// A node has replied that it does not lead. It gets no requests for a moment.
    pub(crate) fn record_denial(&mut self, now: Instant, node: NodeId) {
        self.not_leader = Some((node, now + NOT_LEADER_PAUSE));
    }

    /// Handles a response that depends on no log entry.
    pub fn respond(&mut self, now: Instant, number: RequestNumber, response: Response) {
        self.respond_after(now, number, response, None);
    }

    /// Handles the response of this node's replica or of the leader to a request: ends the request with the
    /// replies or an error, or queues it again if it was returned. `executed`: the last log entry that the
    /// response takes into account. Some replies are held back until this node has executed that entry.
    pub(crate) fn respond_after(
        &mut self,
        now: Instant,
        number: RequestNumber,
        response: Response,
        executed: Option<Index>,
    ) {
        match response {
            Response::Done(values) => self.end_executed(now, number, Outcome::Done(values), executed),
            // `Partial` has the replies to the first commands, and the `rest`, which the port submits again.
            // Only a faulty leader sends an empty rest (R27). The client gets errors for missing replies.
            Response::Partial(values, rest) if rest.batch.is_empty() => {
                self.end_executed(now, number, Outcome::Done(values), executed);
            }
            Response::Partial(values, rest) => {
                let outcome = Outcome::Partial(values, Box::new(rest.into()));
                self.end_executed(now, number, outcome, executed);
            }
            // Nothing was executed, because the reply to the first command would have been too large. The
            // port submits the commands again, unless the response contains none.
            Response::LargeReply(request) if request.batch.is_empty() => self.fail(number, BUSY),
            Response::LargeReply(request) => {
                let rest = Box::new(ClientBatch { has_large_reply: true, ..request.into() });
                self.end_executed(now, number, Outcome::Partial(Vec::new(), rest), executed);
            }
            Response::NotLeader(request) => self.take_back(now, number, request.into()),
            // Another entry was committed in place of the request's entry.
            Response::Overwritten => self.fail(number, OVERWRITTEN),
            Response::Rejected(refusal) => {
                self.end(number, Outcome::Failed(format!("ERR nothing was done: {refusal}").into()));
            }
            Response::Busy => self.fail(number, BUSY),
            Response::TooNew(active) => self.fail_too_new(number, active),
            // The reply is lost. A write may have been executed, but a read has certainly changed nothing.
            Response::Dropped => {
                let pending = self.requests().get(&number);
                let may_take_effect = pending.is_some_and(Pending::may_take_effect);
                self.fail(number, if may_take_effect { UNCERTAIN } else { BUSY });
            }
        }
    }

    /// Fails a request because one of its commands needs a later cluster version. `version` is the active
    /// version, or the latest that the leader supports.
    pub(crate) fn fail_too_new(&mut self, number: RequestNumber, version: ClusterVersion) {
        let error = format!(
            "ERR nothing was done: a command needs a later cluster version than {version}; upgrade all \
             nodes to activate it"
        );
        self.end(number, Outcome::Failed(error.into()));
    }

    /// Gives the client of a request an error.
    pub fn fail(&mut self, number: RequestNumber, error: &'static str) {
        let client = self.requests().get(&number).map(|pending| pending.client);
        self.outcomes.extend(client.map(|client| (client, Outcome::Failed(error.into()))));
        self.give_up(number);
    }

    /// Ends a request that was executed, or puts it into the state `Held`, in which its outcome waits until
    /// this node has executed a certain log entry. `executed` is the last entry that the outcome takes into
    /// account, if that is known. For a read, that index is recorded in `read_at`, for CLIENT TRACKING.
    fn end_executed(
        &mut self,
        now: Instant,
        number: RequestNumber,
        outcome: Outcome,
        executed: Option<Index>,
    ) {
        let Some(pending) = self.requests().get(&number) else { return };

        // A `catch_up` request has no commands, and waits until this node has executed all confirmed writes.
        // Its outcome is the leader's read index, which this node has yet to reach.
        if let Some(index) = pending.catch_up.and_then(|_| outcome.read_index()) {
            self.update(number, |pending| pending.state = RequestState::Held(index, Box::new(outcome)));
            return;
        }

        // An idle wait is a blocking command whose log entry the leader has deferred. If this node has
        // cancelled it, nil confirms that the leader has dropped it, and `early_end` decides the reply.
        if let Some(end) = pending.early_end.filter(|_| pending.is_idle)
            && matches!(&outcome, Outcome::Done(values) if values[..] == [Value::NilArray])
        {
            return self.end_wait(number, end);
        }

        // With `reads_own_node`, the client may next use the state of this node, such as its users. If the
        // request was forwarded, this node must therefore catch up first. The outcome is certain, so the
        // request cannot time out any more: after `HOLD_MAX`, the outcome is delivered anyway.
        let is_held = pending.reads_own_node && pending.attempt().is_some();
        if let Some(index) = executed
            && !pending.is_write
        {
            self.read_at.push((pending.client, index));
        }

        match executed {
            Some(index) if is_held => {
                self.update(number, |pending| {
                    pending.state = RequestState::Held(index, Box::new(outcome));
                    pending.is_idle = false;
                    pending.deadline = None;
                    pending.timer = Some(now + HOLD_MAX);
                });
            }
            _ => self.end(number, outcome),
        }
    }

    /// Ends the held requests that wait for the log entries up to `executed`.
    pub fn release(&mut self, executed: Index) {
        while let Some(&(_, number)) = self.indexes.held.first().filter(|(index, _)| *index <= executed) {
            self.end_held(number);
        }
    }

    pub(super) fn end_held(&mut self, number: RequestNumber) {
        if let Some(Pending { client, state: RequestState::Held(_, outcome), catch_up, .. }) =
            self.remove(number)
        {
            self.idle.caught_up = self.idle.caught_up.max(catch_up.map(|_| number));
            self.outcomes.push((client, *outcome));
        }
    }

    /// The connection to a node was lost, and perhaps requests on it. Those whose outcome this node cannot
    /// learn fail. Commands that take an element continue to wait, because every cluster version names them
    /// in the log.
    pub(crate) fn connection_lost(&mut self, now: Instant, node: NodeId) {
        for number in self.replies_lost(now, node) {
            let Some(pending) = self.requests().get(&number) else { continue };
            if pending.blocks_until.is_none() || !pending.is_write {
                self.fail(number, if pending.is_write { UNCERTAIN } else { READ_LOST });
            }
        }
    }

    /// Responses of a node may have been lost. Repeats the reads there. Returns the requests whose outcome
    /// only a response can tell.
    pub fn replies_lost(&mut self, now: Instant, node: NodeId) -> Vec<RequestNumber> {
        let mut unknown = Vec::new();
        for number in self.forwarded.messages_lost(node) {
            match self.forwarded.get(number) {
                Some(Attempt { tracking: Tracking::None, request, .. }) => unknown.push(*request),
                _ => self.repeat(now, number),
            }
        }
        unknown
    }
}
