//! Lists: reads of many keys, which the leader executes. For the largest ones, see `large_lists`.
//!
//! When a cluster starts, all kube-apiservers list all objects at the same time. A client can also request a
//! thousand lists at once, and read none of them. So only a few lists are executed at a time, while the
//! others wait, and the connections take turns. If there is no room for the result of a list, it is dropped,
//! and the list is executed again when other clients have read their responses.

use std::collections::BTreeMap;

use quorate_base::limits::{ETCD_BUFFERS_BYTES_MAX, ETCD_READ_BYTES_MAX};
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::etcd::RangeRequest;
use quorate_group::{ClientBatch, ConnectionId, ConnectionKind, Outcome, RequestNumber};
use quorate_store::Value;

use super::calls::{Call, Kind};
use super::connections::{Connection, ConnectionState, EtcdConnections};
use super::list_queue::ListQueue;
use super::watch_index::Place;
use crate::handler::Handler;

/// How many lists are executed at the same time.
const RUNNING_MAX: usize = 4;

/// A read of more keys is a list, even if they are small.
const FEW_KEYS: usize = 16;

/// Results up to this size need no limit, in bytes.
const SMALL_BYTES: usize = 256 << 10;

/// If lists wait, clients that read nothing for this time are disconnected.
pub(super) const STALL_MAX: Span = Span::milliseconds(10_000);

const _: () = assert!(ETCD_READ_BYTES_MAX / 3 * 4 < ETCD_BUFFERS_BYTES_MAX, "every response fits");

/// A list: its request, and the command for it.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct List {
    pub(super) request: RangeRequest,
    pub(super) batch: quorate_commands::Batch,
}

/// All lists.
#[derive(Debug, Default)]
pub(crate) struct Lists {
    running: Vec<RequestNumber>,
    /// The lists that wait, each with the memory that its response needs, in bytes; 0 if that is unknown.
    waiting: BTreeMap<Place, usize>,
    /// The connection whose list was executed last.
    last: ConnectionId,
    /// When to look for clients that read nothing.
    deadline: Option<Instant>,
    /// The large lists in progress.
    pub(super) large: ListQueue,
    /// When the first large list fails that waits for this node to catch up.
    pub(super) large_deadline: Option<Instant>,
}

impl Lists {
    /// When the lists need a turn if no event occurs before.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline.into_iter().chain(self.large_deadline).chain(self.large.deadline()).min()
    }

    /// Queues a postponed list, and starts the timer for clients that read nothing. `bytes` is the memory
    /// that its response needs, or 0 if that is unknown.
    pub(super) fn wait(&mut self, now: Instant, place: Place, bytes: usize) {
        self.waiting.insert(place, bytes);
        self.deadline.get_or_insert(now + STALL_MAX);
    }

    /// Whether another list can be executed. `is_pending` says whether a request is in progress.
    fn has_room(&self, is_pending: &dyn Fn(RequestNumber) -> bool) -> bool {
        self.running.iter().filter(|number| is_pending(**number)).count() < RUNNING_MAX
    }

    /// Whether a list can continue now.
    pub(crate) fn has_work(
        &self,
        etcd: &EtcdConnections,
        is_pending: &dyn Fn(RequestNumber) -> bool,
    ) -> bool {
        let can_begin = !self.waiting.is_empty() && self.has_room(is_pending) && self.next(etcd).is_some();
        can_begin || self.large.has_work()
    }

    /// The next list for whose response there is room. The connections take turns.
    fn next(&self, etcd: &EtcdConnections) -> Option<Place> {
        let is_possible = |(_, bytes): &(&Place, &usize)| etcd.has_room_for(**bytes);
        let after_last = (ConnectionId(self.last.0 + 1), None);
        let mut in_turn = self.waiting.range(after_last..).chain(self.waiting.range(..after_last));
        in_turn.find(is_possible).map(|(place, _)| *place)
    }
}

/// The memory that the response to a list needs, in bytes.
fn response_bytes(outcome: &Outcome) -> usize {
    let Outcome::Done(values) = outcome else { return 0 };
    // In JSON, the response is a third longer than the result.
    if let Some(Value::Bytes(bytes)) = values.first() { bytes.len() / 3 * 4 } else { 0 }
}

impl Handler<'_> {
    /// Whether the response to a read can be large, according to the present keys. `bytes`: its estimated
    /// size.
    pub(super) fn is_list(&self, request: &RangeRequest, bytes: usize) -> bool {
        let Some(etcd) = self.etcd_keys() else { return false };
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        bytes > SMALL_BYTES || etcd.range(&request.range).len().min(limit) > FEW_KEYS
    }

    /// Begins to execute a list, unless others are in progress or wait.
    pub(super) fn begin_list(&mut self, now: Now, client: ConnectionId, list: Box<List>) -> Call {
        if self.lists.waiting.is_empty() && self.lists.has_room(&|number| self.cluster.is_pending(number)) {
            self.execute_list(now, client, list)
        } else {
            Call::Postponed(list)
        }
    }

    /// Submits a list, which counts as running until it ends. The call keeps the commands, to repeat them if
    /// there is no room for the result.
    fn execute_list(&mut self, now: Now, client: ConnectionId, list: Box<List>) -> Call {
        let number = self.execute(now, client, ClientBatch::new(list.batch.clone()));
        self.lists.running.retain(|running| self.cluster.is_pending(*running));
        self.lists.running.push(number);
        Call::InProgress(number, Kind::List(list))
    }

    /// Executes the next lists that wait.
    pub(super) fn continue_lists(&mut self, now: Now, etcd: &mut EtcdConnections) {
        while self.lists.has_room(&|number| self.cluster.is_pending(number))
            && let Some(place) = self.lists.next(etcd)
        {
            self.lists.waiting.remove(&place);
            self.lists.last = place.0;
            // The client may have given up.
            let Some(Call::Postponed(list)) = etcd.call_mut(place) else { continue };
            let (list, (id, stream)) = (list.clone(), place);
            let client = stream.map_or(id, |_| self.cluster.new_call_id(ConnectionKind::Etcd));
            let call = self.execute_list(now, client, list);
            etcd.set_call(place, client, call);
        }
        if self.lists.waiting.is_empty() {
            self.lists.deadline = None;
        }
    }

    /// If there is no room for the result of a list, the list waits. Returns whether that is the case.
    pub(super) fn postpone_list(
        &mut self,
        now: Instant,
        etcd: &mut EtcdConnections,
        client: ConnectionId,
        outcome: &Outcome,
    ) -> bool {
        let bytes = response_bytes(outcome);
        if bytes <= SMALL_BYTES || etcd.has_room_for(bytes) {
            return false;
        }
        let stream = etcd.calls.get(&client).copied();
        let place = stream.map_or((client, None), |(id, stream)| (id, Some(stream)));
        let Some(call) = etcd.call_mut(place) else { return false };
        let Call::InProgress(_, Kind::List(list)) = call else { return false };
        *call = Call::Postponed(list.clone());
        etcd.calls.remove(&client);
        self.lists.wait(now, place, bytes);
        true
    }

    /// Disconnects clients that have not read their responses for a long time, if others wait.
    pub(super) fn close_stalled(&mut self, now: Instant, etcd: &mut EtcdConnections) {
        if self.lists.deadline.take_if(|deadline| *deadline <= now).is_some() {
            self.lists.deadline = Some(now + STALL_MAX);
            etcd.close_stalled(SMALL_BYTES, self.cluster.sockets().0);
        }
    }
}

impl EtcdConnections {
    /// The call on this connection and stream. `None` if it has ended, for example because the client has
    /// disconnected.
    fn call_mut(&mut self, (id, stream): Place) -> Option<&mut Call> {
        match (&mut self.connections.get_mut(&id)?.state, stream) {
            (ConnectionState::Calling(_, call), None) => Some(call),
            (ConnectionState::Http2(session), Some(stream)) => session.calls.get_mut(&stream)?.call.as_mut(),
            _ => None,
        }
    }

    /// Replaces a postponed call by the one that now executes it. With HTTP/2, records `client` as the id of
    /// the stream, so that the outcome is passed to that stream.
    fn set_call(&mut self, place: Place, client: ConnectionId, new: Call) {
        if let Some(call) = self.call_mut(place) {
            *call = new;
        }
        if let (id, Some(stream)) = place
            && let Some(Connection { state: ConnectionState::Http2(session), .. }) =
                self.connections.get_mut(&id)
        {
            session.calls.entry(stream).and_modify(|call| call.client = client);
            self.calls.insert(client, (id, stream));
        }
    }

    /// Updates the use of memory after a large response, because further ones can follow in the same turn.
    pub(super) fn account_large(&mut self, id: ConnectionId, outcome: &Outcome) {
        if response_bytes(outcome) > SMALL_BYTES {
            self.account(id);
        }
    }
}
