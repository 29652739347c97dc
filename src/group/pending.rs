//! Requests of this node's clients that are in progress: which node executes each of them, the timeout, and
//! the error for the client if there is no reply.
//!
//! Every request ends with an outcome. An error says whether the request may have been executed: "nothing was
//! done" is certain, and `UNCERTAIN` means that it is unknown.
//!
//! # Replies that wait for this node
//!
//! The leader replies to a write before the other nodes have executed it. But a client may then use what its
//! own node knows: cached values, until the node tells the client that they are outdated, and replies to
//! commands such as CONFIG GET, which the node executes itself. So the reply to such a write is held back
//! until this node has executed the same log entries. See `PendingRequests::awaiting_changes`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::{CLIENT_BATCH_BYTES, QUEUED_BYTES_MAX, QUEUED_REQUESTS_MAX, REPLY_BYTES_MAX};
use quorate_base::time::{Instant, Span};
use quorate_raft::{Index, NodeId, Position};
use quorate_replica::{RequestNumber, Response};
use quorate_store::{ClusterVersion, Value};
use quorate_wire::resp::errors::NO_LEADER;

use crate::ClientBatch;
use crate::forwarded::{Attempt, Forwarded, Tracking};
use crate::request::Requester;

/// The reply to a change of the members whose log entry was replaced.
pub const OVERWRITTEN: &str = "TRYAGAIN nothing was done: the leader changed, send the request again";
/// The reply if a queue is full.
pub const BUSY: &str = "TRYAGAIN nothing was done: too many requests are waiting, try again later";
/// The reply to a read that the leader, or a majority, does not answer in time.
const NO_ANSWER: &str =
    "CLUSTERDOWN nothing was done: the leader is slow, or cannot reach a majority; send the request again";
pub(crate) const DISK_FULL: &str =
    "MISCONF nothing was done: the disk of the leader, or of too many other nodes, is full; free some space";
pub(super) const UNCERTAIN: &str =
    "UNCERTAIN the request may or may not be executed: the leader is slow, or the connection to it was lost";
const READ_LOST: &str = "TRYAGAIN nothing was done: the connection to the leader was lost, try again";

/// How long no further requests are forwarded to a node after it has replied that it is not the leader.
const NOT_LEADER_PAUSE: Span = Span::milliseconds(10);

/// How long a reply is held back at most. Then this node is so far behind that clients must empty their
/// caches.
const HOLD_MAX: Span = Span::milliseconds(500);

/// The lowest speed at which large requests should be replicated: 10 MB per second. So a client waits one
/// second longer for the reply to a request of 10 MB.
const BYTES_PER_MICROSECOND: usize = 10;

/// How much longer a client waits for the reply to a request of this size. Requests of usual size, such as a
/// full batch of short commands, get no additional time.
pub fn additional_timeout(bytes: usize) -> Span {
    Span(if bytes > 2 * CLIENT_BATCH_BYTES { (bytes / BYTES_PER_MICROSECOND) as u64 } else { 0 })
}

/// How a request ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// All commands were executed. These are their replies.
    Done(Vec<Value>),
    /// The first commands were executed. These are their replies, and the other commands.
    Partial(Vec<Value>, Box<ClientBatch>),
    /// The command of the request, such as BLPOP, waits for an element. The reply follows later.
    Blocked,
    /// The request has failed. Every command gets this error as its reply.
    Failed(Cow<'static, str>),
}

impl Outcome {
    /// The replies of the commands that were executed.
    pub fn values_mut(&mut self) -> Option<&mut Vec<Value>> {
        match self {
            Outcome::Done(values) | Outcome::Partial(values, _) => Some(values),
            Outcome::Blocked | Outcome::Failed(_) => None,
        }
    }
}

/// A request in progress.
#[derive(Clone, Debug)]
pub struct Pending {
    /// Who gets the outcome.
    pub client: Requester,
    /// When the request times out.
    pub deadline: Instant,
    /// The latest time to which `deadline` can be extended while a large reply arrives.
    deadline_max: Instant,
    /// Whether the request or its reply is large, or it waits for a large command. Then its deadline is later
    /// than that of a small request.
    pub is_large: bool,
    /// The node that executes the request; `None` while the request is in the queue.
    pub sent_to: Option<NodeId>,
    /// When the request was last sent there.
    sent_at: Instant,
    /// Whether the request may change something even if there is no reply: it is a write, and was sent.
    pub may_take_effect: bool,
    /// Whether this is XREAD with `BLOCK`.
    is_blocking_read: bool,
    /// For a command such as BLPOP: until when its client waits for an element. `None` for all others.
    pub blocks_until: Option<Instant>,
    /// The maximum size of the replies, in bytes.
    reply_bytes_max: usize,
    /// Whether the client may next read from the state of this node what the request has changed.
    pub(crate) reads_own_node: bool,
    /// The number of the present attempt, while the request is forwarded.
    pub attempt: Option<RequestNumber>,
}

impl Pending {
    fn record_sent(&mut self, now: Instant, to: NodeId, is_write: bool) {
        (self.sent_to, self.sent_at) = (Some(to), now);
        self.may_take_effect = is_write && !self.is_blocking_read;
    }
}

/// A reply that is held back.
#[derive(Debug)]
struct HeldReply {
    client: Requester,
    outcome: Outcome,
    /// The log entry that this node has to execute first.
    index: Index,
    until: Instant,
}

/// All requests in progress.
#[derive(Debug)]
pub struct PendingRequests {
    /// All requests in progress.
    pub requests: BTreeMap<RequestNumber, Pending>,
    /// The number of the latest request.
    last_number: RequestNumber,
    /// Requests that wait until there is a leader.
    pub queue: BTreeMap<RequestNumber, ClientBatch>,
    /// The size of their commands, in bytes.
    queued_bytes: usize,
    pub(crate) forwarded: Forwarded,
    /// The clients of the requests that were returned to the queue since they were last taken, and how long
    /// after they were sent.
    pub returned: Vec<(Requester, Span)>,
    /// The last node that has replied that it is not the leader, and the time until which no requests are
    /// forwarded to it.
    not_leader: Option<(NodeId, Instant)>,
    /// The clients of the requests that have ended in this turn. At its end, they get the replies.
    pub outcomes: Vec<(Requester, Outcome)>,
    /// The requests whose clients get the reply when this node has executed the same log entries as the
    /// leader.
    pub(super) awaiting_changes: BTreeSet<RequestNumber>,
    /// Replies to such requests.
    held: Vec<HeldReply>,
    /// The last log entry that the node had executed whose responses are being handled. `None` if that is
    /// unknown.
    pub(super) executed: Option<Index>,
    /// For reads that have ended in this turn: the last log entry that the reply takes into account.
    pub read_at: Vec<(Requester, Index)>,
    /// How long a client waits. This is shorter than the timeouts of client libraries, so that clients get an
    /// answer and do not retry blindly.
    timeout: Span,
}

impl Pending {
    /// Lets the request wait longer by this time.
    fn postpone(&mut self, span: Span) {
        (self.deadline, self.deadline_max) = (self.deadline + span, self.deadline_max + span);
        self.is_large = true;
    }
}

impl PendingRequests {
    /// The numbers of requests begin at a random place, which depends on `seed`. So the reply to a request of
    /// an earlier process is not taken for that to a new one.
    pub(crate) fn new(timeout: Span, seed: u64) -> PendingRequests {
        PendingRequests {
            requests: BTreeMap::new(),
            // At most half of the largest number, so that the numbers never overflow.
            last_number: RequestNumber(seed >> 1),
            queue: BTreeMap::new(),
            queued_bytes: 0,
            forwarded: Forwarded::new(RequestNumber(seed >> 1)),
            returned: Vec::new(),
            not_leader: None,
            outcomes: Vec::new(),
            awaiting_changes: BTreeSet::new(),
            held: Vec::new(),
            executed: None,
            read_at: Vec::new(),
            timeout,
        }
    }

    /// The number for a new request.
    pub(super) fn next_number(&mut self) -> RequestNumber {
        self.last_number.0 += 1;
        self.last_number
    }

    /// Adds a request that a client has sent.
    pub(super) fn add(
        &mut self,
        now: Instant,
        number: RequestNumber,
        client: Requester,
        batch: &ClientBatch,
    ) -> &mut Pending {
        let blocks_until = batch.blocks_until;
        let additional = additional_timeout(batch.bytes());
        let deadline = now + self.timeout + additional;
        let pending = Pending {
            client,
            deadline,
            deadline_max: deadline + additional_timeout(REPLY_BYTES_MAX),
            is_large: additional > Span(0),
            sent_to: None,
            sent_at: now,
            may_take_effect: false,
            is_blocking_read: blocks_until.is_some() && batch.request.batch.is_blocking_read(),
            blocks_until,
            reply_bytes_max: batch.request.reply_bytes_max,
            reads_own_node: false,
            attempt: None,
        };
        self.requests.entry(number).or_insert(pending)
    }

    /// Keeps a request until there is a leader, unless too many are waiting.
    pub(crate) fn enqueue(&mut self, number: RequestNumber, batch: ClientBatch) {
        if self.queue.len() >= QUEUED_REQUESTS_MAX || self.queued_bytes >= QUEUED_BYTES_MAX {
            return self.fail(number, BUSY);
        }
        self.put_in_queue(number, batch);
    }

    /// Records that no node executes a request at the moment. Returns it, unless it has ended.
    pub(crate) fn record_unsent(&mut self, number: RequestNumber) -> Option<&Pending> {
        let pending = self.requests.get_mut(&number)?;
        (pending.sent_to, pending.may_take_effect, pending.attempt) = (None, false, None);
        Some(pending)
    }

    pub(crate) fn put_in_queue(&mut self, number: RequestNumber, mut batch: ClientBatch) {
        if let Some(pending) = self.record_unsent(number) {
            // A request that the replica has returned no longer has its own limit.
            batch.request.reply_bytes_max = pending.reply_bytes_max;
            self.queued_bytes += batch.bytes();
            self.queue.insert(number, batch);
        }
    }

    /// Queues a request again that was sent, and will never be executed.
    fn take_back(&mut self, now: Instant, number: RequestNumber, batch: ClientBatch) {
        if let Some(pending) = self.requests.get(&number) {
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

    /// Takes the queued requests, the oldest first.
    pub(crate) fn take_queue(&mut self) -> BTreeMap<RequestNumber, ClientBatch> {
        self.queued_bytes = 0;
        std::mem::take(&mut self.queue)
    }

    /// The number for the next attempt to forward a request. Usually it is that of the request.
    pub(crate) fn next_attempt(&mut self, request: RequestNumber) -> RequestNumber {
        if request > self.forwarded.last { request } else { self.next_number() }
    }

    /// A request was forwarded to the leader.
    pub(crate) fn record_forwarded(&mut self, now: Instant, number: RequestNumber, attempt: Attempt) {
        let Some(pending) = self.requests.get_mut(&attempt.request) else { return };
        pending.record_sent(now, attempt.leader, attempt.tracking != Tracking::Read);
        pending.attempt = Some(number);
        if pending.reads_own_node {
            self.awaiting_changes.insert(attempt.request);
        }
        self.forwarded.add(number, attempt);
    }

    /// A request was passed to the replica of this node, whose id is `to`.
    pub(crate) fn record_sent(&mut self, now: Instant, number: RequestNumber, to: NodeId, is_write: bool) {
        if let Some(pending) = self.requests.get_mut(&number) {
            pending.record_sent(now, to, is_write);
        }
    }

    /// The request of an attempt, if that is still in progress at `node`.
    pub(crate) fn request_of(&self, attempt: RequestNumber, node: NodeId) -> Option<RequestNumber> {
        self.forwarded.get(attempt).filter(|attempt| attempt.leader == node).map(|attempt| attempt.request)
    }

    /// The leader, or the node that was taken for the leader, has responded to an attempt.
    pub(crate) fn receive_response(
        &mut self,
        now: Instant,
        from: NodeId,
        attempt: RequestNumber,
        response: Response,
    ) {
        let Some(number) = self.request_of(attempt, from) else { return };
        if let Response::NotLeader(_) | Response::Overwritten = response {
            self.not_leader = Some((from, now + NOT_LEADER_PAUSE));
            self.repeat(now, attempt);
        } else {
            self.respond(now, number, response);
        }
    }

    /// Whether `node` has just replied that it does not lead.
    pub(crate) fn has_denied_leading(&self, now: Instant, node: NodeId) -> bool {
        self.not_leader.is_some_and(|(other, until)| other == node && now < until)
    }

    /// Ends the pause after a node has replied that it does not lead, if it is over. Then the queue waits
    /// only for a leader or a connection. Both are reported as events, so it needs no deadline.
    pub fn end_pause(&mut self, now: Instant) {
        self.not_leader.take_if(|(_, until)| *until <= now);
    }

    /// Handles the response to a request.
    pub(crate) fn respond(&mut self, now: Instant, number: RequestNumber, response: Response) {
        match response {
            Response::Done(values) => self.end_executed(now, number, Outcome::Done(values)),
            // A correct leader replies `Done` if no command is left (R27). The client gets errors for missing
            // replies.
            Response::Partial(values, rest) if rest.batch.is_empty() => {
                self.end_executed(now, number, Outcome::Done(values));
            }
            Response::Partial(values, rest) => {
                let outcome = Outcome::Partial(values, Box::new(rest.into()));
                self.end_executed(now, number, outcome);
            }
            Response::NotLeader(request) => {
                if let Some(node) = self.requests.get(&number).and_then(|pending| pending.sent_to) {
                    self.not_leader = Some((node, now + NOT_LEADER_PAUSE));
                }
                self.take_back(now, number, request.into());
            }
            Response::Overwritten => self.fail(number, OVERWRITTEN),
            Response::Rejected(refusal) => {
                self.end(number, Outcome::Failed(format!("ERR nothing was done: {refusal}").into()));
            }
            Response::Busy => self.fail(number, BUSY),
            Response::TooNew(active) => self.fail_too_new(number, active),
            // A read without a reply had no effect, so nothing was done.
            Response::Dropped => {
                let pending = self.requests.get(&number);
                let may_take_effect = pending.is_some_and(|pending| pending.may_take_effect);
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

    /// Ends a request with an error for its client.
    pub fn fail(&mut self, number: RequestNumber, error: &'static str) {
        self.end(number, Outcome::Failed(error.into()));
    }

    /// Ends a request that was executed. For a read, records which log entry the reply takes into account,
    /// for CLIENT TRACKING. The reply to a write in `awaiting_changes` is held back until `release`.
    fn end_executed(&mut self, now: Instant, number: RequestNumber, outcome: Outcome) {
        let Some(index) = self.executed else { return self.end(number, outcome) };
        let Some(pending) = self.requests.get(&number) else { return };
        if !pending.may_take_effect {
            self.read_at.push((pending.client, index));
        } else if self.awaiting_changes.contains(&number) {
            self.held.push(HeldReply { client: pending.client, outcome, index, until: now + HOLD_MAX });
            self.remove(number);
            return;
        }
        self.end(number, outcome);
    }

    /// Moves held replies to `outcomes` if this node has executed their log entries (up to `executed`), or
    /// after `HOLD_MAX`. Returns whether one was released early; clients must then empty their caches.
    pub(super) fn release(&mut self, now: Instant, executed: Index) -> bool {
        let due = self.held.extract_if(.., |reply| reply.index <= executed || reply.until <= now);
        let mut is_early = false;
        for HeldReply { client, outcome, index, .. } in due {
            is_early |= index > executed;
            self.outcomes.push((client, outcome));
        }
        is_early
    }

    /// Whether a client waits until this node has executed its request.
    pub(super) fn awaits_changes(&self) -> bool {
        !self.awaiting_changes.is_empty() || !self.held.is_empty()
    }

    /// Ends a request. Its outcome is passed to the client at the end of the turn.
    fn end(&mut self, number: RequestNumber, outcome: Outcome) {
        if let Some(pending) = self.remove(number) {
            self.outcomes.push((pending.client, outcome));
        }
    }

    /// The connection to a node was lost, and perhaps requests on it. Those whose outcome this node cannot
    /// learn fail. Commands that take an element continue to wait, because every cluster version names them
    /// in the log.
    pub(crate) fn connection_lost(&mut self, now: Instant, node: NodeId) {
        for number in self.replies_lost(now, node) {
            let Some(pending) = self.requests.get(&number) else { continue };
            if pending.blocks_until.is_none() || pending.is_blocking_read {
                self.fail(number, if pending.may_take_effect { UNCERTAIN } else { READ_LOST });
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

    /// Removes a request without an outcome, for example because its client has disconnected.
    pub(crate) fn remove(&mut self, number: RequestNumber) -> Option<Pending> {
        let pending = self.requests.remove(&number)?;
        self.awaiting_changes.remove(&number);
        if let Some(attempt) = pending.attempt {
            self.forwarded.remove(attempt);
        } else if let Some(batch) = self.queue.remove(&number) {
            self.queued_bytes = self.queued_bytes.saturating_sub(batch.bytes());
        }
        Some(pending)
    }

    /// This process was paused, so the requests have had no chance to end. Their timeouts begin again.
    pub fn restart_all_timeouts(&mut self, now: Instant) {
        self.requests
            .values_mut()
            .for_each(|pending| pending.deadline = pending.deadline.max(now + self.timeout));
    }

    /// Another part of a large message has arrived from `node`. The message may be the reply to any request
    /// that was sent there, so all of these requests get more time, up to `deadline_max`.
    pub fn extend_timeouts(&mut self, now: Instant, node: NodeId) {
        for pending in self.requests.values_mut().filter(|pending| pending.sent_to == Some(node)) {
            pending.deadline = pending.deadline.max((now + self.timeout).min(pending.deadline_max));
            pending.is_large = true;
        }
    }

    /// A request that was sent to `node` waits there for a large command. Its timeout begins again.
    pub(super) fn restart_timeout(&mut self, now: Instant, number: RequestNumber, node: NodeId) {
        if let Some(pending) = self.requests.get_mut(&number).filter(|it| it.sent_to == Some(node)) {
            pending.deadline = pending.deadline.max(now + self.timeout);
            pending.deadline_max = pending.deadline + additional_timeout(REPLY_BYTES_MAX);
            pending.is_large = true;
        }
    }

    /// The node `busy` executes a long script (R30). The timeouts of the requests there begin again. So do
    /// those at this node, `own`: followers execute a script after their leader, which then waits for them.
    pub(super) fn wait_for_busy_node(&mut self, now: Instant, busy: NodeId, own: NodeId) {
        for pending in self.requests.values_mut().filter(|pending| pending.sent_to == Some(busy)) {
            pending.postpone(pending.deadline.max(now + self.timeout) - pending.deadline);
        }
        self.extend_timeouts(now, own);
    }

    /// This node has executed commands for this time. If that was long, it does not count for timeouts.
    pub fn record_busy_time(&mut self, busy: Span) {
        if busy >= self.restart_interval() {
            self.requests.values_mut().for_each(|pending| pending.postpone(busy));
        }
    }

    /// How often [`PendingRequests::restart_timeout`] has to be called for a request that waits.
    pub(super) fn restart_interval(&self) -> Span {
        Span(self.timeout.0 / 4)
    }

    /// The requests that can time out next: all requests up to the oldest small one. Later requests time out
    /// after that small request, because only large requests have a longer timeout.
    fn next_to_time_out(&self) -> impl Iterator<Item = (&RequestNumber, &Pending)> {
        let first_small = self.requests.values().position(|pending| !pending.is_large);
        let count = first_small.map_or(self.requests.len(), |position| position + 1);
        self.requests.iter().take(count)
    }

    /// Returns a request that has timed out, and the error for its client.
    fn find_expired(&self, now: Instant) -> Option<(RequestNumber, &'static str)> {
        let (number, pending) = self.next_to_time_out().find(|(_, pending)| pending.deadline <= now)?;
        let unexecuted_error = if pending.sent_to.is_some() { NO_ANSWER } else { NO_LEADER };
        Some((*number, if pending.may_take_effect { UNCERTAIN } else { unexecuted_error }))
    }

    /// Ends the requests that have timed out.
    pub(crate) fn enforce_timeouts(&mut self, now: Instant) {
        while let Some((number, error)) = self.find_expired(now) {
            self.fail(number, error);
        }
    }

    /// When the next request times out, or when requests can again be forwarded to a node that has replied
    /// that it is not the leader.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let pause_end = self.not_leader.filter(|_| !self.queue.is_empty()).map(|(_, until)| until);
        let timeout = self.next_to_time_out().map(|(_, pending)| pending.deadline).min();
        let held = self.held.iter().map(|reply| reply.until);
        pause_end.map(|until| until.max(now)).into_iter().chain(timeout).chain(held).min()
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Term;
    use quorate_store::BlockedId;

    use super::*;
    use crate::ConnectionId;

    const LEADER: NodeId = NodeId(2);

    /// Forwards a blocking command to the leader.
    fn forward(pending: &mut PendingRequests, number: u64, command: &[&str]) {
        let id = BlockedId { node: 1, request: number };
        let commands = quorate_commands::blocking(id, &quorate_commands::Batch::one(command));
        let batch = ClientBatch { blocks_until: Some(Instant(u64::MAX)), ..ClientBatch::new(commands) };
        let (number, client) = (RequestNumber(number), ConnectionId(1));
        pending.add(Instant(0), number, Requester::Client(client), &batch);
        let attempt =
            Attempt { request: number, batch, leader: LEADER, term: Term(1), tracking: Tracking::None };
        pending.record_forwarded(Instant(0), number, attempt);
    }

    #[test]
    fn a_pause_that_ends_between_two_turns_causes_another_turn() {
        let mut pending = PendingRequests::new(Span::milliseconds(8_000), 0);
        forward(&mut pending, 1, &["blpop", "l", "0"]);
        let request = ClientBatch::new(quorate_commands::Batch::one(&["blpop", "l", "0"])).request;
        pending.receive_response(Instant(0), LEADER, RequestNumber(1), Response::NotLeader(request));
        let later = Instant(NOT_LEADER_PAUSE.0 + 1);
        assert_eq!(pending.deadline(later), Some(later));
        pending.end_pause(later);
        assert_eq!(pending.deadline(later), Some(Instant(0) + pending.timeout));
    }

    #[test]
    fn before_version_6_a_lost_xread_fails_at_once_because_it_changes_nothing() {
        let mut pending = PendingRequests::new(Span(100), 0);
        forward(&mut pending, 1, &["xread", "block", "0", "streams", "s", "0"]);
        forward(&mut pending, 2, &["xreadgroup", "group", "g", "c", "block", "0", "streams", "s", ">"]);
        forward(&mut pending, 3, &["blpop", "l", "0"]);
        pending.connection_lost(Instant(0), LEADER);
        let errors = |pending: &mut PendingRequests| -> Vec<String> {
            let outcomes = std::mem::take(&mut pending.outcomes).into_iter();
            outcomes.map(|(_, outcome)| format!("{outcome:?}")).collect()
        };
        assert_eq!(errors(&mut pending), [format!("Failed({READ_LOST:?})")]);
        pending.enforce_timeouts(Instant(100));
        assert_eq!(errors(&mut pending), [UNCERTAIN; 2].map(|error| format!("Failed({error:?})")));
    }
}
