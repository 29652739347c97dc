//! The connections of the etcd port: their buffers, and which of them have something to do.
//!
//! A connection with HTTP/1.1 has one request in progress at a time, one with HTTP/2 has many. Memory is
//! limited for all connections together: if they hold too much, the one that holds most is closed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::{ETCD_BUFFERS_BYTES_MAX, READ_BYTES_PER_TURN};
use quorate_base::pool::{Account, Pool};
use quorate_base::time::Instant;
use quorate_group::{
    Action, Buffers, ClusterView, ConnectionAccount, ConnectionId, ConnectionKind, Read, Received,
    RequestNumber,
};
use quorate_wire::http::{PartialBody, Status, last_response};
use quorate_wire::http2::{PREFACE, StreamId};

use super::admission::Admission;
use super::calls::{Call, Exchange, Kind, Reply, Wire};
use super::outbox::SharedEvents;
use super::session::Session;
use super::watch_index::WatchIndex;

/// Limits for the unsent output of a connection with HTTP/2, in bytes: responses are added up to the first
/// one. Beyond the second one, nothing more is read, because the client may cause further output.
const HTTP2_OUTPUT_BYTES: usize = 256 << 10;
const HTTP2_OUTPUT_BYTES_MAX: usize = 512 << 10;

/// What is read from a connection in one turn when the buffers are nearly full, in bytes.
const READ_BYTES_MIN: usize = 2 << 10;

/// The buffers can always have this size, in bytes. The largest request in JSON fits.
const CEILING_BYTES_MIN: usize = 3 << 20;

/// All connections of the etcd port.
#[derive(Debug, Default)]
pub(crate) struct EtcdConnections {
    pub(super) connections: BTreeMap<ConnectionId, Connection>,
    /// Connections with something to do now.
    pub(super) busy: BTreeSet<ConnectionId>,
    /// Connections with watches.
    pub(super) watching: BTreeSet<ConnectionId>,
    /// Those of them that are visited after every change, because not all their calls are parked.
    pub(super) active: BTreeSet<ConnectionId>,
    pub(super) index: WatchIndex,
    pub(super) events: SharedEvents,
    /// The connections and streams of the requests with HTTP/2 that the cluster executes. Each of them has an
    /// id like a connection, by which the group identifies its client.
    pub(super) calls: BTreeMap<ConnectionId, (ConnectionId, StreamId)>,
    /// The calls of clients that have disconnected while they waited for a lock.
    pub(super) abandoned: Vec<Call>,
    /// The commands in progress of clients that wanted a lock, and have disconnected.
    pub(super) orphans: BTreeMap<ConnectionId, Kind>,
    /// Connections with a response that was written since the last `Handler::end_answers`.
    pub(super) answered: BTreeSet<ConnectionId>,
    /// When to tell clients the latest revision although there are no changes for them.
    pub(crate) notify_at: Option<Instant>,
    /// The revisions at the last `Handler::deliver_changes`.
    pub(super) delivered: Revisions,
    /// The size of the buffers of all connections, in bytes.
    held: usize,
    /// How many bytes the pool has for them at present. Beyond that, clients wait.
    room: Option<usize>,
    /// The size beyond which connections are closed, in bytes. It does not follow short peaks of other parts.
    ceiling: Option<usize>,
    account: ConnectionAccount,
}

/// The revisions that decide whether clients with watches have to be sent something.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Revisions {
    /// The revision of the keys of the etcd API; 0 before its first command. After a change, the changes are
    /// sent.
    pub(super) store: u64,
    /// The revision of the users. After a change, the permissions of all watches are checked.
    pub(super) users: u64,
}

/// What a connection shows about its client.
#[derive(Debug)]
pub(crate) struct Origin {
    /// Whether the client is on this machine.
    pub(super) is_local: bool,
    /// The user that the certificate of the client names.
    pub(super) certificate_name: Option<Box<str>>,
}

/// A connection of the etcd port.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) buffers: Buffers,
    pub(super) origin: Origin,
    is_readable: bool,
    /// Whether the end of the input was read.
    has_ended: bool,
    /// Whether the client has closed its side of the connection. There may still be unread input.
    is_closed: bool,
    /// Whether there was much output in the last [`EtcdConnections::close_stalled`], and the client has read
    /// nothing since.
    is_stalled: bool,
    /// With HTTP/2: whether the output had its full size since the client has last read everything. Then more
    /// responses or requests may wait.
    was_full: bool,
    /// Whether the input contains no complete request.
    pub(super) needs_input: bool,
    /// Whether the client was sent `100 Continue` for the body of the present request.
    pub(super) was_told_to_continue: bool,
    /// The part of the present request's body that was decoded, if the body arrives in chunks.
    pub(super) partial_body: PartialBody,
    /// With HTTP/1.1: the checks of the first request in the input.
    pub(super) admission: Admission,
    pub(super) state: ConnectionState,
    /// The part of `EtcdConnections::held` that belongs to this connection, in bytes.
    accounted: usize,
}

/// What a connection is used for at the moment.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "there are few connections")]
pub(super) enum ConnectionState {
    /// This node waits for the next request.
    Open,
    /// A request is in progress, or the client gets changes.
    Calling(Exchange, Call),
    /// The client uses HTTP/2.
    Http2(Box<Session>),
    /// The last response is being sent.
    Closing,
    /// This node sends nothing more, and discards what the client still sends. If the connection were closed
    /// while there is unread input, the client could lose the response.
    Discarding,
}

impl EtcdConnections {
    /// Adds a connection, unless there are too many.
    pub(crate) fn accept(
        &mut self,
        id: ConnectionId,
        is_local: bool,
        limit: usize,
        actions: &mut Vec<Action>,
    ) {
        if self.connections.len() >= limit {
            // Make room by closing a connection whose last response was sent.
            let done =
                self.connections.iter().find(|(_, other)| matches!(other.state, ConnectionState::Discarding));
            let Some(done) = done.map(|(id, _)| *id) else {
                let bytes = last_response(Status::Unavailable, "too many connections");
                return actions.push(Action::Close(id, bytes));
            };
            self.remove(done);
            actions.push(Action::Close(done, Vec::new()));
        }
        let connection = Connection {
            buffers: Buffers::default(),
            origin: Origin { is_local, certificate_name: None },
            is_readable: false,
            has_ended: false,
            is_closed: false,
            is_stalled: false,
            was_full: false,
            needs_input: true,
            was_told_to_continue: false,
            partial_body: PartialBody::default(),
            admission: Admission::default(),
            state: ConnectionState::Open,
            accounted: 0,
        };
        self.connections.insert(id, connection);
    }

    /// Whether this id belongs to a connection, or to a request with HTTP/2.
    pub(crate) fn contains(&self, id: ConnectionId) -> bool {
        self.connections.contains_key(&id) || self.calls.contains_key(&id)
    }

    /// The output that was not sent yet.
    pub(crate) fn output(&self, id: ConnectionId) -> Option<&[u8]> {
        self.connections.get(&id).map(|connection| connection.buffers.unsent())
    }

    /// The first `count` bytes of the output were sent.
    pub(crate) fn mark_sent(&mut self, id: ConnectionId, count: usize) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.buffers.mark_sent(count);
        connection.is_stalled = false;
        if connection.buffers.unsent().is_empty() && connection.awaited_room() {
            // The client has read everything, so its next request or the next changes can be handled.
            self.busy.insert(id);
        }
        self.account(id);
    }

    /// The connection has ended. Returns its requests in progress. `None`: this is not a connection of the
    /// etcd port.
    pub(crate) fn remove(&mut self, id: ConnectionId) -> Option<Vec<RequestNumber>> {
        let connection = self.connections.remove(&id)?;
        self.held -= connection.accounted;
        self.busy.remove(&id);
        self.watching.remove(&id);
        self.active.remove(&id);
        let mut numbers = self.end_calls(id, connection.state);
        numbers.extend(connection.admission.in_progress);
        Some(numbers)
    }

    /// Ends the calls of a connection with this state. Returns the requests whose outcomes are not needed any
    /// more. Calls for a lock go to `abandoned` or `orphans`, so that their keys are deleted.
    pub(super) fn end_calls(&mut self, id: ConnectionId, state: ConnectionState) -> Vec<RequestNumber> {
        let (mut numbers, mut calls) = (Vec::new(), Vec::new());
        match state {
            ConnectionState::Calling(_, call) => calls.push((id, call)),
            ConnectionState::Http2(session) => {
                for stream in session.calls.into_values() {
                    self.calls.remove(&stream.client);
                    numbers.extend(stream.admission.in_progress);
                    calls.extend(stream.call.map(|call| (stream.client, call)));
                }
            }
            ConnectionState::Open | ConnectionState::Closing | ConnectionState::Discarding => {}
        }
        for (client, call) in calls {
            match call {
                Call::InProgress(_, kind) if kind.wants_lock() => _ = self.orphans.insert(client, kind),
                Call::InProgress(number, _) => numbers.push(number),
                Call::Acquiring(..) => self.abandoned.push(call),
                _ => {}
            }
        }
        numbers
    }

    /// The connection may be readable.
    pub(crate) fn mark_readable(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.is_readable = true;
        self.busy.insert(id);
    }

    /// The client has closed its side of the connection.
    pub(crate) fn mark_closed(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.is_closed = true;
            self.busy.insert(id);
        }
    }

    /// Whether this is a connection whose client has closed its side.
    pub(crate) fn is_closed(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| connection.is_closed || connection.has_ended)
    }

    /// All such connections.
    pub(crate) fn closed(&self) -> impl Iterator<Item = ConnectionId> {
        self.connections.keys().copied().filter(|id| self.is_closed(*id))
    }

    /// The connections from which further requests can be read, even if the input contains complete ones.
    pub(crate) fn readable(&self) -> impl Iterator<Item = ConnectionId> {
        let can_read = |connection: &Connection| {
            let has_requests = matches!(connection.state, ConnectionState::Open | ConnectionState::Http2(_));
            has_requests && connection.is_readable && !connection.has_ended
        };
        self.busy.iter().copied().filter(move |id| self.connections.get(id).is_some_and(can_read))
    }

    /// Decides how much is to be read from each connection.
    pub(crate) fn reads(&self, reads: &mut Vec<Read>) {
        let wanted =
            self.busy.iter().filter(|id| self.connections.get(id).is_some_and(Connection::wants_input));
        // Half of the memory is left for the responses.
        let free = (self.room.unwrap_or(usize::MAX) / 2).saturating_sub(self.used());
        let share = (free / self.busy.len().max(1)).clamp(READ_BYTES_MIN, READ_BYTES_PER_TURN);
        // If all large requests grew equally, the memory could run out before one of them is complete.
        let first = wanted.clone().max_by_key(|id| self.connections[id].accounted);
        let budget = |id| if Some(id) == first { READ_BYTES_PER_TURN } else { share };
        reads.extend(wanted.map(|id| Read { connection: *id, budget: budget(id) }));
    }

    /// Bytes were received.
    pub(crate) fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let is_needed = match &connection.state {
            ConnectionState::Open | ConnectionState::Http2(_) => true,
            // Further requests can follow that for a lock or a snapshot.
            ConnectionState::Calling(_, call) => !matches!(call, Call::Watching(..) | Call::Observing(..)),
            ConnectionState::Closing | ConnectionState::Discarding => false,
        };
        if is_needed {
            connection.buffers.receive(bytes);
            connection.needs_input = false;
        }
        connection.is_readable = received == Received::More;
        connection.has_ended |= received == Received::End;
        self.busy.insert(id);
        self.account(id);
    }

    /// The memory of all connections, in bytes.
    pub(super) fn used(&self) -> usize {
        self.held + self.events.size()
    }

    /// Updates the accounts, and adapts the limits to the pool.
    pub(super) fn fit_into(&mut self, cluster: &ClusterView<'_>) {
        let pool = cluster.pool();
        cluster.account_buffers(ConnectionKind::Etcd, self.used());
        self.account.update(pool, self.connections.len(), size_of::<Connection>());
        // A buffer can need twice the size of its content.
        let ceiling = (pool.spare() / 2).max(CEILING_BYTES_MIN);
        (self.room, self.ceiling) = (Some(pool.limit(Account::EtcdBuffers).min(ceiling)), Some(ceiling));
    }

    /// Takes the memory for another connection, and returns whether the pool has it.
    pub(super) fn reserve_connection(&mut self, pool: &Pool) -> bool {
        self.account.update(pool, self.connections.len() + 1, size_of::<Connection>());
        self.account.fits(pool)
    }

    /// The limit for [`EtcdConnections::used`], in bytes.
    pub(super) fn bytes_max(&self) -> usize {
        ETCD_BUFFERS_BYTES_MAX.min(self.ceiling.unwrap_or(usize::MAX))
    }

    /// Whether a response of this size can be added now. One that never fits must not wait forever.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        let bytes_max = self.bytes_max().min(self.room.unwrap_or(usize::MAX));
        self.used() + bytes.min(bytes_max - bytes_max / 4) <= bytes_max
    }

    /// Updates `held` after a change of this connection.
    pub(super) fn account(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let Connection { buffers, partial_body, .. } = connection;
            let calls = match &connection.state {
                ConnectionState::Calling(_, call) => call.size(),
                ConnectionState::Http2(session) => session.size(),
                _ => 0,
            };
            let bytes = buffers.input().len() + buffers.unsent().len() + partial_body.size() + calls;
            self.held = self.held + bytes - std::mem::replace(&mut connection.accounted, bytes);
        }
    }

    /// Ends a turn: closes connections that are finished, and those that hold too much memory. Appends the
    /// others that have output to `unsent`.
    pub(super) fn end_turn(
        &mut self,
        changed: impl IntoIterator<Item = ConnectionId>,
        (actions, unsent): (&mut Vec<Action>, &mut Vec<ConnectionId>),
    ) {
        for id in changed {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            connection.flush();
            if matches!(connection.state, ConnectionState::Closing) && connection.buffers.unsent().is_empty()
            {
                connection.state = ConnectionState::Discarding;
                actions.push(Action::EndOutput(id));
            }
            if connection.is_finished() {
                self.remove(id);
                actions.push(Action::Close(id, Vec::new()));
                continue;
            }
            if !connection.buffers.unsent().is_empty() {
                unsent.push(id);
            }
            let is_active = connection.park(id);
            if connection.has_request() || connection.wants_input() || connection.calls().any(Call::has_work)
            {
                self.busy.insert(id);
            }
            for (set, is_in) in
                [(&mut self.active, is_active), (&mut self.watching, connection.is_watching())]
            {
                if is_in {
                    set.insert(id);
                } else {
                    set.remove(&id);
                }
            }
            self.account(id);
        }
        while self.used() > self.bytes_max()
            && let Some((id, _)) =
                self.connections.iter().max_by_key(|(_, it)| it.accounted + it.shared_bytes())
        {
            let id = *id;
            self.remove(id);
            actions.push(Action::Close(id, Vec::new()));
        }
    }

    /// Closes the connections whose clients have read nothing since the last call, although there are more
    /// than `bytes_max` of output.
    pub(super) fn close_stalled(&mut self, bytes_max: usize, actions: &mut Vec<Action>) {
        let mut stalled = Vec::new();
        for (id, connection) in &mut self.connections {
            let buffered = if let ConnectionState::Http2(session) = &connection.state {
                session.http2.buffered()
            } else {
                0
            };
            let has_output =
                connection.buffers.unsent().len() + buffered + connection.shared_bytes() > bytes_max;
            if std::mem::replace(&mut connection.is_stalled, has_output) && has_output {
                stalled.push(*id);
            }
        }
        for id in stalled {
            self.remove(id);
            actions.push(Action::Close(id, Vec::new()));
        }
    }

    /// Whether there is work for a connection now, even if no event occurs.
    pub(crate) fn has_work(&self) -> bool {
        !self.busy.is_empty() || !self.abandoned.is_empty()
    }

    /// Whether a client waits for changes, so that this node needs every commit index at once.
    pub(crate) fn awaits_changes(&self) -> bool {
        !self.watching.is_empty()
    }

    /// Tells the clients with HTTP/2 to use another node from now on.
    pub(crate) fn shut_down(&mut self, unsent: &mut Vec<ConnectionId>) {
        for (id, connection) in &mut self.connections {
            if let ConnectionState::Http2(session) = &mut connection.state {
                session.http2.end_connection(connection.buffers.output());
                unsent.push(*id);
            }
        }
    }

    /// Whether every response was sent, except for streams of changes, which have no end.
    pub(crate) fn is_flushed(&self) -> bool {
        self.connections.values().all(|connection| {
            let is_in_progress =
                matches!(&connection.state, ConnectionState::Calling(_, call) if call.is_in_progress());
            let has_written = match &connection.state {
                ConnectionState::Http2(session) => session.http2.is_flushed(),
                _ => true,
            };
            let is_sent = connection.buffers.unsent().is_empty();
            has_written && (connection.is_watching() && !is_in_progress || is_sent)
        })
    }
}

impl Connection {
    /// Whether to read from the connection. While the client gets changes, this is only done to notice when
    /// the client disconnects.
    pub(super) fn wants_input(&self) -> bool {
        let unsent = self.buffers.unsent().len();
        let is_needed = match &self.state {
            ConnectionState::Open => self.needs_input && unsent == 0,
            ConnectionState::Http2(_) => unsent < HTTP2_OUTPUT_BYTES_MAX,
            ConnectionState::Calling(_, call) => !call.ends_by_itself(),
            ConnectionState::Closing => false,
            ConnectionState::Discarding => true,
        };
        is_needed && self.is_readable && !self.has_ended
    }

    /// Whether the input may contain a complete request that can be answered now.
    pub(super) fn has_request(&self) -> bool {
        matches!(self.state, ConnectionState::Open)
            && self.admission.in_progress.is_none()
            && !self.needs_input
            && self.buffers.unsent().is_empty()
    }

    /// Its calls, except for parked streams of HTTP/2.
    fn calls(&self) -> impl Iterator<Item = &Call> {
        let (single, session) = match &self.state {
            ConnectionState::Calling(_, call) => (Some(call), None),
            ConnectionState::Http2(session) => (None, Some(session)),
            _ => (None, None),
        };
        single.into_iter().chain(session.into_iter().flat_map(|session| session.active_calls()))
    }

    /// The size of the shared events that its calls hold, in bytes.
    fn shared_bytes(&self) -> usize {
        self.calls().map(Call::shared_bytes).sum()
    }

    /// Parks the calls that have nothing to do until a change concerns their watches. Returns whether other
    /// calls wait for changes.
    fn park(&mut self, id: ConnectionId) -> bool {
        match &mut self.state {
            ConnectionState::Calling(_, call) if call.park((id, None)) => return false,
            ConnectionState::Http2(session) => session.park(id),
            _ => {}
        }
        self.calls().any(|call| !call.is_in_progress())
    }

    /// Whether the next bytes of the client are the beginning of HTTP/2. `None`: there are too few to tell.
    pub(super) fn begins_http2(&self) -> Option<bool> {
        let input = self.buffers.input();
        if !matches!(self.state, ConnectionState::Open) || input.is_empty() {
            Some(false)
        } else if input.len() < PREFACE.len() && PREFACE.starts_with(input) {
            None
        } else {
            Some(input.starts_with(PREFACE))
        }
    }

    /// Calls `work` for every call that waits for changes: watches, locks, elections, snapshots and large
    /// lists. Removes the calls whose response has ended.
    pub(super) fn for_each_watch(&mut self, mut work: impl FnMut(&mut Call, &mut Reply<'_>)) {
        match &mut self.state {
            ConnectionState::Calling(_, call) if call.is_in_progress() => {}
            ConnectionState::Calling(exchange, call) => {
                work(call, &mut Reply { exchange, wire: Wire::Http1(self.buffers.output()) });
                if exchange.has_ended {
                    self.state = ConnectionState::after(*exchange, None);
                }
            }
            ConnectionState::Http2(session) => session.for_each_watch(self.buffers.output(), work),
            ConnectionState::Open | ConnectionState::Closing | ConnectionState::Discarding => {}
        }
    }

    /// Whether a call waits for changes: a watch, a lock, an election or a snapshot. Such connections belong
    /// in `EtcdConnections::watching`.
    pub(super) fn is_watching(&self) -> bool {
        match &self.state {
            ConnectionState::Calling(_, call) => !call.is_in_progress(),
            ConnectionState::Http2(session) => session.is_watching(),
            _ => false,
        }
    }

    /// The number of watches on this connection.
    pub(super) fn watch_count(&self) -> usize {
        match &self.state {
            ConnectionState::Calling(_, call) => call.watch_count(),
            ConnectionState::Http2(session) => session.watch_count(),
            _ => 0,
        }
    }

    /// With HTTP/2, adds responses to the output.
    fn flush(&mut self) {
        if let ConnectionState::Http2(session) = &mut self.state {
            let room = HTTP2_OUTPUT_BYTES.saturating_sub(self.buffers.unsent().len());
            session.http2.flush(self.buffers.output(), room);
            self.was_full |= self.buffers.unsent().len() >= HTTP2_OUTPUT_BYTES;
            // kube-apiserver has about a hundred connections to each node, and most are idle.
            self.buffers.free_empty();
        }
    }

    /// Called when all output was sent. Returns whether requests or responses may have waited for room in the
    /// output, so that the connection needs a turn. With HTTP/2, also frees empty buffers.
    fn awaited_room(&mut self) -> bool {
        let ConnectionState::Http2(session) = &self.state else { return true };
        self.buffers.free_empty();
        let has_more = session.http2.buffered() > 0 || session.active_calls().any(Call::awaits_room);
        std::mem::take(&mut self.was_full) || has_more
    }

    /// Whether to close the connection: the client has closed its side, and no request is left to answer.
    /// `Closing` is not finished: it becomes `Discarding` when the last response has been sent.
    fn is_finished(&self) -> bool {
        let is_sent = self.buffers.unsent().is_empty();
        match &self.state {
            ConnectionState::Open => self.has_ended && self.needs_input && is_sent,
            ConnectionState::Calling(_, call) if call.wants_lock() => self.has_ended || self.is_closed,
            ConnectionState::Calling(_, call) => self.has_ended && !call.ends_by_itself(),
            ConnectionState::Closing => false,
            ConnectionState::Http2(_) | ConnectionState::Discarding => self.has_ended,
        }
    }
}

impl ConnectionState {
    /// The state of a connection with HTTP/1.1 after a request was handled. `call` is `Some` if the response
    /// is not complete yet.
    pub(super) fn after(exchange: Exchange, call: Option<Call>) -> ConnectionState {
        match call {
            Some(call) => ConnectionState::Calling(exchange, call),
            None if exchange.keeps_alive => ConnectionState::Open,
            None => ConnectionState::Closing,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_wire::http::Response;

    use super::*;

    const ONE: ConnectionId = ConnectionId(1);
    const TWO: ConnectionId = ConnectionId(2);

    fn opened() -> EtcdConnections {
        let (mut etcd, mut actions) = (EtcdConnections::default(), Vec::new());
        [ONE, TWO].into_iter().for_each(|id| etcd.accept(id, true, 2, &mut actions));
        assert_eq!(actions, []);
        etcd
    }

    /// Ends a turn in which all busy connections were handled. Returns the actions.
    fn end_turn(etcd: &mut EtcdConnections) -> Vec<Action> {
        let (mut actions, changed) = (Vec::new(), std::mem::take(&mut etcd.busy));
        etcd.end_turn(changed, (&mut actions, &mut Vec::new()));
        actions
    }

    #[test]
    fn there_is_a_limit_for_connections() {
        let (mut etcd, mut actions) = (opened(), Vec::new());
        etcd.accept(ConnectionId(3), true, 2, &mut actions);
        assert_matches!(&actions[..], [Action::Close(ConnectionId(3), bytes)] if !bytes.is_empty());
        assert!(etcd.contains(TWO) && !etcd.contains(ConnectionId(3)));
    }

    #[test]
    fn the_connection_that_holds_most_is_closed_when_all_hold_too_much() {
        let mut etcd = opened();
        etcd.receive(ONE, &vec![0; ETCD_BUFFERS_BYTES_MAX / 2], Received::All);
        etcd.receive(TWO, &[0; 100], Received::All);
        assert_eq!(end_turn(&mut etcd), []);
        etcd.receive(ONE, &vec![0; ETCD_BUFFERS_BYTES_MAX / 2], Received::All);
        assert_eq!(end_turn(&mut etcd), [Action::Close(ONE, Vec::new())]);
        assert_eq!((etcd.contains(TWO), etcd.held), (true, 100));
    }

    #[test]
    fn a_connection_without_work_is_not_busy_and_ends_with_its_client() {
        let mut etcd = opened();
        etcd.mark_readable(ONE);
        let mut reads = Vec::new();
        etcd.reads(&mut reads);
        assert_eq!(reads, [Read { connection: ONE, budget: READ_BYTES_PER_TURN }]);
        etcd.receive(ONE, b"POST", Received::All);
        etcd.connections.get_mut(&ONE).expect("it is open").needs_input = true;
        assert_eq!(end_turn(&mut etcd), []);
        assert!(!etcd.has_work());
        etcd.receive(ONE, b"", Received::End);
        etcd.connections.get_mut(&ONE).expect("it is open").needs_input = true;
        assert_eq!(end_turn(&mut etcd), [Action::Close(ONE, Vec::new())]);
    }

    /// A client may end its side before it has the response, and may still send when it has it.
    #[test]
    fn a_connection_is_closed_when_the_client_has_the_last_response_and_has_ended_its_side() {
        for ends_early in [true, false] {
            let mut etcd = opened();
            if ends_early {
                etcd.receive(ONE, b"", Received::End);
            }
            let connection = etcd.connections.get_mut(&ONE).expect("it is open");
            let mut exchange = Exchange { keeps_alive: false, ..Exchange::new(false, false) };
            let wire = Wire::Http1(connection.buffers.output());
            Reply { exchange: &mut exchange, wire }.respond(&Response::text(Status::BadRequest, "why"));
            connection.state = ConnectionState::after(exchange, None);
            etcd.busy.insert(ONE);
            assert_eq!(end_turn(&mut etcd), [], "the response is not sent yet");
            let count = etcd.output(ONE).expect("it is open").len();
            etcd.mark_sent(ONE, count);
            if ends_early {
                assert_eq!(end_turn(&mut etcd), [Action::EndOutput(ONE), Action::Close(ONE, Vec::new())]);
                continue;
            }
            assert_eq!(end_turn(&mut etcd), [Action::EndOutput(ONE)]);
            etcd.receive(ONE, &[0; 1_000], Received::All);
            assert_eq!((end_turn(&mut etcd), etcd.held), (vec![], 0));
            etcd.receive(ONE, b"", Received::End);
            assert_eq!(end_turn(&mut etcd), [Action::Close(ONE, Vec::new())]);
        }
    }

    #[test]
    fn with_http2_a_client_that_has_read_everything_causes_work_only_if_the_output_was_full() {
        let mut etcd = opened();
        for (bytes, has_work) in [(100, false), (HTTP2_OUTPUT_BYTES, true), (100, false)] {
            let connection = etcd.connections.get_mut(&ONE).expect("it is open");
            connection.state = ConnectionState::Http2(Box::new(Session::new(&mut Vec::new())));
            connection.buffers.output().extend(std::iter::repeat_n(0, bytes));
            etcd.busy.insert(ONE);
            assert_eq!((end_turn(&mut etcd), etcd.has_work()), (vec![], false));
            etcd.mark_sent(ONE, bytes);
            assert_eq!(etcd.has_work(), has_work, "{bytes}");
        }
    }

    #[test]
    fn http2_is_recognized_by_its_first_bytes() {
        let mut etcd = opened();
        for (input, expected) in [("P", None), ("OST / HTTP/1.1", Some(false))] {
            etcd.receive(ONE, input.as_bytes(), Received::All);
            assert_eq!(etcd.connections[&ONE].begins_http2(), expected);
        }
        etcd.receive(TWO, &PREFACE[..20], Received::All);
        assert_eq!(etcd.connections[&TWO].begins_http2(), None);
        etcd.receive(TWO, &PREFACE[20..], Received::All);
        assert_eq!(etcd.connections[&TWO].begins_http2(), Some(true));
    }
}
