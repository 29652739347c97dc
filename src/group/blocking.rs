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
//! When the leader loses the connection to a node, or the node is silent for an election timeout or not a
//! member any more, the leader removes all clients of that node, because they have probably lost their
//! connections too. If they have not, the node adds them again, at the end of the queue.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::CLIENT_BATCH_OPERATIONS_MAX;
use quorate_base::time::{Instant, Now, Span};
use quorate_raft::NodeId;
use quorate_replica::{RequestNumber, Response};
use quorate_store::{BlockingEvent, Value};

use super::peers::Peers;
use super::pending::UNCERTAIN;
use crate::request::Requester;
use crate::{ClientBatch, Group, Outcome};

/// Why a blocked command ends without an element, and thus which reply its client gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The timeout has passed: the reply is nil.
    Timeout,
    /// `CLIENT UNBLOCK id ERROR`: the reply is the error of that command.
    Error,
    /// This node shuts down: there is no reply, as in Redis. The connection ends with the node, and the
    /// client sends its command to another one.
    Shutdown,
}

/// A command, such as BLPOP, that waits for an element.
#[derive(Debug)]
pub struct BlockedRequest {
    /// `None` if the client does not need the reply any more.
    pub client: Option<Requester>,
    /// Until when the client wants to wait; `u64::MAX` without a timeout.
    pub until: Instant,
    /// When this node asks the leader (again) to remove the command from the queue.
    next_attempt: Instant,
    /// Why the wait ends; `None` while the client still waits.
    end: Option<End>,
    /// Whether this node has asked the leader to remove the command.
    removal_requested: bool,
}

/// All commands of this node's clients that wait for an element.
#[derive(Debug)]
pub struct BlockedRequests {
    pub requests: BTreeMap<RequestNumber, BlockedRequest>,
    /// All commands, ordered by `next_attempt`.
    timers: BTreeSet<(Instant, RequestNumber)>,
    /// If the leader has not removed a command after this time, this node asks it again.
    retry: Span,
    /// The latest leader that this node knows.
    leader: Option<NodeId>,
}

impl BlockedRequests {
    pub(super) fn new(request_timeout: Span) -> BlockedRequests {
        BlockedRequests {
            requests: BTreeMap::new(),
            timers: BTreeSet::new(),
            retry: request_timeout,
            leader: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// The number of clients that wait for a reply.
    pub(super) fn len(&self) -> usize {
        self.requests.values().filter(|request| request.client.is_some()).count()
    }

    /// When this node next has to ask the leader to remove a command from the queue.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at).filter(|at| *at < Instant(u64::MAX))
    }

    /// A command has entered the queue. Its timeout ends at `until`.
    fn add(&mut self, number: RequestNumber, client: Option<Requester>, until: Instant) {
        let request =
            BlockedRequest { client, until, next_attempt: until, end: None, removal_requested: false };
        self.requests.insert(number, request);
        self.timers.insert((until, number));
    }

    /// Removes a command that has left the queue.
    fn take(&mut self, number: RequestNumber) -> Option<BlockedRequest> {
        let request = self.requests.remove(&number)?;
        self.timers.remove(&(request.next_attempt, number));
        Some(request)
    }

    /// Sets when this node next asks the leader to remove a command from the queue.
    fn set_timer(&mut self, number: RequestNumber, at: Instant) {
        if let Some(request) = self.requests.get_mut(&number) {
            self.timers.remove(&(request.next_attempt, number));
            self.timers.insert((at, number));
            request.next_attempt = at;
        }
    }

    /// Ends the wait of a command. Its client gets the reply when the command has been removed from the
    /// queue. If the wait is ending already, `end` is ignored.
    pub(super) fn end(&mut self, number: RequestNumber, end: End) {
        if let Some(request) = self.requests.get_mut(&number).filter(|request| request.end.is_none()) {
            request.end = Some(end);
            self.set_timer(number, Instant(0));
        }
    }

    /// Ends the waits of all commands.
    pub fn end_all(&mut self, end: End) {
        let numbers: Vec<RequestNumber> = self.requests.keys().copied().collect();
        numbers.into_iter().for_each(|number| self.end(number, end));
    }

    /// The client of a command has disconnected.
    pub(super) fn forget(&mut self, number: RequestNumber) {
        self.end(number, End::Timeout);
        if let Some(request) = self.requests.get_mut(&number) {
            request.client = None;
        }
    }

    /// Records the leader. The previous one may not have removed the commands whose clients have
    /// disconnected, so a new one is asked at once.
    fn set_leader(&mut self, leader: NodeId) {
        if self.leader.replace(leader) != Some(leader) {
            let abandoned = self.requests.iter().filter(|(_, request)| request.client.is_none());
            let numbers: Vec<RequestNumber> = abandoned.map(|(number, _)| *number).collect();
            numbers.into_iter().for_each(|number| self.set_timer(number, Instant(0)));
        }
    }

    /// This process was paused, so the leader has had no chance to remove commands. It gets the time again.
    pub fn restart_removals(&mut self, now: Instant) {
        let requested = self.requests.iter().filter(|(_, request)| request.removal_requested);
        let numbers: Vec<RequestNumber> = requested.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.set_timer(number, now + self.retry));
    }

    /// This node may never learn how the commands end. Their clients get the error `UNCERTAIN`, and the
    /// commands are removed from the queue as if the clients had disconnected.
    pub fn give_up_all(&mut self, outcomes: &mut Vec<(Requester, Outcome)>) {
        let clients = self.requests.values_mut().filter_map(|request| request.client.take());
        outcomes.extend(clients.map(|client| (client, Outcome::Failed(UNCERTAIN.into()))));
        self.end_all(End::Timeout);
    }

    /// This node was removed from its cluster, and will not learn how the commands end. Their clients get the
    /// error `UNCERTAIN`. The leader removes the commands from the queue without being asked.
    pub fn fail_all(&mut self, outcomes: &mut Vec<(Requester, Outcome)>) {
        self.give_up_all(outcomes);
        self.requests.clear();
        self.timers.clear();
    }

    /// Returns the commands that the leader must be asked to remove from the queue now. If the leader was
    /// asked before and has not removed a command in time, the command's client gets the error `UNCERTAIN`.
    fn due(&mut self, now: Instant, outcomes: &mut Vec<(Requester, Outcome)>) -> Vec<RequestNumber> {
        let due = self.timers.iter().take_while(|(at, _)| *at <= now).take(CLIENT_BATCH_OPERATIONS_MAX);
        let due: Vec<RequestNumber> = due.map(|(_, number)| *number).collect();
        for number in &due {
            let request = self.requests.get_mut(number).expect("every timer has a request");
            request.end.get_or_insert(End::Timeout);
            // If the leader was asked before, it has not removed the command in time.
            if std::mem::replace(&mut request.removal_requested, true)
                && let Some(client) = request.client.take()
            {
                outcomes.push((client, Outcome::Failed(UNCERTAIN.into())));
            }
            self.set_timer(*number, now + self.retry);
        }
        due
    }
}

impl Group {
    /// Asks the leader to remove commands of this node from the queue if their clients do not wait any more.
    /// If this node leads, it also removes all commands of other nodes that have lost the connection to it
    /// or are silent, one node at a time.
    pub fn unblock(&mut self, now: Now, peers: &mut Peers) {
        if let Some(leader) = self.replica.status().leader {
            self.blocked.set_leader(leader);
        }
        let due = self.blocked.due(now.monotonic, &mut self.pending.outcomes);
        if !due.is_empty() {
            let numbers: Vec<u64> = due.into_iter().map(|number| number.0).collect();
            let batch = ClientBatch::new(quorate_commands::unblocking(self.id().0, &numbers));
            self.request(now, Requester::Nobody, batch, peers);
        }
        if self.replica.store().blocked().is_empty() || !self.leads() {
            return;
        }
        let membership = self.replica.membership();
        let is_lost = |node: &NodeId| {
            let is_cut_off = !peers.is_connected(*node) || self.silence.is_silent(now.monotonic, *node);
            *node != self.id() && (membership.get(*node).is_none() || is_cut_off)
        };
        let lost = self.replica.store().blocked().nodes().map(NodeId).find(is_lost);
        if let Some(node) = lost {
            self.replica.unblock_node(now, node);
        }
    }

    /// Handles the changes of the queue by the log entries that were just executed, as far as they are about
    /// clients of this node: a command has entered the queue, has got an element, or was removed.
    pub(super) fn handle_blocking_events(&mut self, now: Instant) {
        for (number, event) in std::mem::take(&mut self.output.blocking) {
            match event {
                BlockingEvent::Blocked => self.begin_to_wait(now, number),
                BlockingEvent::Executed => unreachable!("the replica turns it into `Served`"),
                BlockingEvent::Served(value) => match self.blocked.take(number) {
                    Some(request) => self.finish(request.client, Outcome::Done(vec![value])),
                    // The command did not have to wait, and its log entry was applied here before the reply
                    // of the leader arrived.
                    None => self.pending.respond(now, number, Response::Done(vec![value])),
                },
                BlockingEvent::Removed(command) => {
                    if let Some(request) = self.blocked.take(number) {
                        let outcome = outcome_of_removal(request.end, request.until, &command);
                        self.pending.outcomes.extend(request.client.zip(outcome));
                    }
                }
            }
        }
        if std::mem::take(&mut self.output.has_blocking_gap) {
            self.compare_with_queue(now);
        }
    }

    /// Passes the outcome of a blocked command to its client, unless the client has disconnected.
    fn finish(&mut self, client: Option<Requester>, outcome: Outcome) {
        self.pending.outcomes.extend(client.map(|client| (client, outcome)));
    }

    /// A command of this node has entered the queue. If its client does not wait any more, the wait ends at
    /// once, which removes the command.
    fn begin_to_wait(&mut self, now: Instant, number: RequestNumber) {
        let pending = self.pending.remove(number);
        let until = pending.as_ref().and_then(|pending| pending.blocks_until).unwrap_or(now);
        let client = pending.map(|pending| pending.client);
        self.blocked.add(number, client, until);
        self.finish(client, Outcome::Blocked);
    }

    /// Called when this node may have missed events, for example because it has installed a snapshot.
    /// Compares its blocked commands with the queue in the store. Commands that are not in the queue may have
    /// been served, so their clients get the error `UNCERTAIN`.
    fn compare_with_queue(&mut self, now: Instant) {
        let queue = self.replica.store().blocked();
        let queued: BTreeSet<RequestNumber> = queue.of_node(self.id().0).map(RequestNumber).collect();
        let known: BTreeSet<RequestNumber> = self.blocked.requests.keys().copied().collect();
        for number in known.difference(&queued) {
            let client = self.blocked.take(*number).and_then(|request| request.client);
            self.finish(client, Outcome::Failed(UNCERTAIN.into()));
        }
        queued.difference(&known).for_each(|number| self.begin_to_wait(now, *number));
    }
}

/// The outcome of a command that was removed from the queue. If `end` is `None`, this node did not ask for
/// the removal: the leader had lost the connection to this node. Then the command is sent again.
fn outcome_of_removal(end: Option<End>, until: Instant, command: &[u8]) -> Option<Outcome> {
    let reply = match end {
        Some(End::Timeout) => Value::NilArray,
        Some(End::Error) => Value::Error("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
        Some(End::Shutdown) => return None,
        None => {
            let commands = quorate_commands::Batch::try_from(command.to_vec()).unwrap_or_default();
            let batch = ClientBatch { blocks_until: Some(until), ..ClientBatch::new(commands) };
            return Some(Outcome::Partial(Vec::new(), Box::new(batch)));
        }
    };
    Some(Outcome::Done(vec![reply]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectionId;

    const CLIENT: Requester = Requester::Client(ConnectionId(7));
    const RETRY: Span = Span(100);

    /// The requests that are due, and the errors for clients.
    fn due(blocked: &mut BlockedRequests, now: u64) -> (Vec<u64>, usize) {
        let mut outcomes = Vec::new();
        let numbers = blocked.due(Instant(now), &mut outcomes);
        (numbers.into_iter().map(|number| number.0).collect(), outcomes.len())
    }

    #[test]
    fn a_pause_of_this_process_does_not_count_as_a_slow_leader() {
        let mut blocked = BlockedRequests::new(RETRY);
        blocked.add(RequestNumber(1), Some(CLIENT), Instant(50));
        assert_eq!(due(&mut blocked, 50), (vec![1], 0));
        blocked.restart_removals(Instant(900));
        assert_eq!([999, 1_000].map(|now| due(&mut blocked, now)), [(vec![], 0), (vec![1], 1)]);
    }

    #[test]
    fn a_client_gets_no_reply_before_it_has_left_the_queue() {
        let mut blocked = BlockedRequests::new(RETRY);
        blocked.add(RequestNumber(1), Some(CLIENT), Instant(50));
        blocked.add(RequestNumber(2), Some(CLIENT), Instant(u64::MAX));
        assert_eq!((due(&mut blocked, 49), blocked.deadline()), ((vec![], 0), Some(Instant(50))));
        assert_eq!(due(&mut blocked, 50), (vec![1], 0));
        assert_eq!(due(&mut blocked, 149), (vec![], 0));
        assert_eq!(
            due(&mut blocked, 150),
            (vec![1], 1),
            "the outcome is unknown, and the leader is asked again"
        );
        assert_eq!((due(&mut blocked, 250), blocked.len()), ((vec![1], 0), 1));
        let request = blocked.take(RequestNumber(1)).expect("it waits");
        let outcome = outcome_of_removal(request.end, request.until, b"");
        assert!(matches!(outcome, Some(Outcome::Done(values)) if values == [Value::NilArray]));
        assert_eq!(blocked.deadline(), None, "without a timeout there is nothing to do");
    }

    #[test]
    fn a_client_that_is_gone_is_removed_at_once() {
        let mut blocked = BlockedRequests::new(RETRY);
        blocked.add(RequestNumber(1), Some(CLIENT), Instant(u64::MAX));
        blocked.add(RequestNumber(2), Some(CLIENT), Instant(u64::MAX));
        blocked.forget(RequestNumber(1));
        blocked.end(RequestNumber(2), End::Error);
        blocked.end(RequestNumber(2), End::Timeout);
        assert_eq!((due(&mut blocked, 9), blocked.len()), ((vec![1, 2], 0), 1));
        let end = blocked.take(RequestNumber(2)).and_then(|request| request.end);
        assert_eq!(end, Some(End::Error), "the first reason counts");
    }

    #[test]
    fn a_client_that_is_given_up_gets_an_error_and_is_removed() {
        let (mut blocked, mut outcomes) = (BlockedRequests::new(RETRY), Vec::new());
        blocked.add(RequestNumber(1), Some(CLIENT), Instant(u64::MAX));
        blocked.give_up_all(&mut outcomes);
        let [(client, Outcome::Failed(error))] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert_eq!((*client, &**error), (CLIENT, UNCERTAIN));
        assert_eq!((due(&mut blocked, 9), blocked.len()), ((vec![1], 0), 0));
    }

    #[test]
    fn a_client_that_was_removed_without_a_reason_waits_again() {
        let command = quorate_commands::Batch::one(&["blpop", "a", "0"]);
        let Some(Outcome::Partial(values, batch)) = outcome_of_removal(None, Instant(5), command.as_bytes())
        else {
            panic!("the command is sent again")
        };
        assert!(
            values.is_empty() && batch.request.batch == command && batch.blocks_until == Some(Instant(5))
        );
    }
}
