//! All client connections: which of them are read from, the requests that they send, and the replies.
//!
//! Thousands of connections share one thread and a limited memory, and most of them are idle. So a turn
//! serves only those in the queue `busy`, and each gets a share of the memory. For example, a client sends a
//! value that is larger than its share. It claims a reservation, and is not read from until `budget` grants
//! that. The other clients continue meanwhile.
//!
//! Invariant: a connection is in `busy` at most once, and those that a turn has served move to its end. So no
//! client can keep the others from their turn.

mod batches;
mod budget;
mod output_limits;
mod requests;
mod restricted;
mod stalls;
mod targets;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_base::id_map::IdMap;
use quorate_base::limits::UNREAD_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::{
    AuthenticatedUser, Modes, Rejection, SharedModes, SharedStatistics, SharedSubscriptions, SharedTracking,
    Tracking, record_input, record_output,
};
use quorate_group::{
    Action, ConnectionAccount, ConnectionId, DISCARD_TIMEOUT, End, Notice, Read, Received, RequestNumber,
};
use quorate_store::Users;
use quorate_wire::resp::Bounds;

use self::stalls::Stalls;
use self::targets::Target;
use super::client::{Client, bounds};
use super::client_memory::{ClientMemory, Usage};
use super::other_nodes::{Need, Redirected};
use super::push_queue::{Frame, WaitingBytes};
use super::reservations::{Reservation, Reservations};
use super::shared_replies::SharedReplies;

/// How often idle clients are searched, if they have a timeout.
const IDLE_SEARCH_INTERVAL: Span = Span::milliseconds(1_000);

/// The client connections of a node.
#[derive(Debug)]
pub(super) struct Clients {
    connections: IdMap<ConnectionId, Box<Client>>,
    /// The largest number of connections.
    pub(super) limit: usize,
    account: ConnectionAccount,
    /// See [`restricted`].
    restricted: Vec<ConnectionId>,
    memory: ClientMemory,
    reservations: Reservations,
    /// When the present turn began.
    turn_began: Instant,
    /// What the I/O threads buffer, in bytes.
    pub(super) io_bytes: usize,
    stalls: Stalls,
    soft_deadlines: output_limits::SoftDeadlines,
    shared_replies: SharedReplies,
    /// Connections with requests to handle, or replies to send. Each is in the queue only once.
    busy: VecDeque<ConnectionId>,
    /// How many closed connections the present turn has given a further batch.
    draining_served: usize,
    bounds: Bounds,
    pub(super) statistics: SharedStatistics,
    /// Connections to close: because of CLIENT KILL, because a blocked client has disconnected, or because
    /// the client should use another node.
    pub(super) killed: Vec<ConnectionId>,
    /// Since when this node has been without a leader for so long that clients should use another node.
    pub(crate) cut_off_since: Option<Instant>,
    /// The clients that pause between two steps of WAIT, SYNC or SAVE, and those whose input is discarded
    /// after an error. The time is that of the next step, or of the end of the connection.
    pub(super) paused: BTreeSet<(Instant, ConnectionId)>,
    /// Events for the operator.
    pub(super) notices: Vec<Notice>,
    /// From when on the next HTTP request is reported.
    next_http_notice: Instant,
    /// The clients whose next command waits until the end of CLIENT PAUSE.
    pub(super) delayed: Vec<ConnectionId>,
    pub(super) modes: SharedModes,
    /// When the next search for idle clients is due, if the setting `timeout` is not 0.
    next_idle_search: Instant,
    /// Blocked requests that CLIENT UNBLOCK has ended since they were last taken.
    pub(super) unblocked: Vec<(RequestNumber, End)>,
    pub(super) subscriptions: SharedSubscriptions,
    pub(super) tracking: SharedTracking,
    /// The revision of the users for which the permissions of subscribers were checked.
    pub(super) checked_users: u64,
    /// The latest time at which the user `default` certainly needed no password; `None` if that is unknown.
    /// Connections that were open at this time keep their permissions when it gets a password. A node that is
    /// behind cannot know this from its own data, so only replies of the leader count.
    pub(super) no_password_at: Option<Instant>,
    /// The limit for the messages that wait for one subscriber, in bytes.
    pub(super) subscriber_bytes_max: usize,
    /// The size of all messages that wait for subscribers, in bytes.
    pub(super) waiting: WaitingBytes,
    /// The connections that MIGRATE has opened.
    targets: BTreeMap<ConnectionId, Target>,
    /// The clients whose MIGRATE has begun to wait for another server in this turn.
    exchanging: Vec<ConnectionId>,
    /// The clients that wait for other nodes, which were not asked yet.
    pub(super) needs: Vec<Need>,
    /// The blocked requests that the latest CLIENT KILL or CLIENT UNBLOCK has ended. Until the leader has
    /// removed them, they could get an element that a client of another node adds.
    pub(super) ending: Vec<RequestNumber>,
    /// The invalidations of this turn for connections at other nodes.
    pub(super) redirected: Redirected,
}

impl Clients {
    /// Creates the state for all client connections of a node, without any connection yet. `limit` is the
    /// largest number of connections, `value_bytes_max` the longest value that a client may send, and
    /// `subscriber_bytes_max` the limit for the unread messages of one subscriber. `seed` is a random number
    /// for the state of CLIENT TRACKING.
    pub(super) fn new(
        limit: usize,
        value_bytes_max: usize,
        subscriber_bytes_max: usize,
        seed: u64,
    ) -> Clients {
        let bounds = bounds(value_bytes_max);
        Clients {
            connections: IdMap::default(),
            limit,
            account: ConnectionAccount::default(),
            restricted: Vec::new(),
            memory: ClientMemory::default(),
            reservations: Reservations::default(),
            turn_began: Instant(0),
            io_bytes: 0,
            stalls: Stalls::default(),
            soft_deadlines: BTreeMap::new(),
            shared_replies: SharedReplies::default(),
            busy: VecDeque::new(),
            draining_served: 0,
            bounds,
            statistics: SharedStatistics::default(),
            killed: Vec::new(),
            cut_off_since: None,
            notices: Vec::new(),
            next_http_notice: Instant(0),
            unblocked: Vec::new(),
            paused: BTreeSet::new(),
            delayed: Vec::new(),
            next_idle_search: Instant(0),
            modes: Rc::new(Modes {
                bytes_max: subscriber_bytes_max,
                unread_bytes_max: UNREAD_BYTES_MAX.into(),
                ..Modes::default()
            }),
            subscriptions: SharedSubscriptions::default(),
            tracking: Rc::new(RefCell::new(Tracking::new(seed))),
            checked_users: 0,
            no_password_at: None,
            subscriber_bytes_max,
            waiting: WaitingBytes::default(),
            targets: BTreeMap::new(),
            exchanging: Vec::new(),
            needs: Vec::new(),
            ending: Vec::new(),
            redirected: Redirected::default(),
        }
    }

    /// Adds a connection, unless there are too many.
    pub(super) fn accept(&mut self, now: Instant, connection: ConnectionId, address: &str) -> bool {
        let has_room = self.connections.len() < self.limit;
        let mut statistics = self.statistics.borrow_mut();
        if has_room {
            statistics.connections += 1;
            let client = Client::new(now, connection.0 as u64, address);
            self.connections.insert(connection, Box::new(client));
        } else {
            statistics.reject(Rejection::ClientLimit);
        }
        has_room
    }

    /// The longest argument that clients may send, in bytes: the limit for values, or that for keys if it is
    /// larger.
    pub(super) fn value_bytes_max(&self) -> usize {
        self.bounds.bulk_bytes_max
    }

    pub(super) fn len(&self) -> usize {
        self.connections.len()
    }

    pub(super) fn get(&self, connection: ConnectionId) -> Option<&Client> {
        self.connections.get(&connection).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, connection: ConnectionId) -> Option<&mut Client> {
        self.connections.get_mut(&connection).map(Box::as_mut)
    }

    /// All connections, in any order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (ConnectionId, &Client)> {
        self.connections.iter().map(|(connection, client)| (*connection, &**client))
    }

    /// The connection may be readable.
    pub(super) fn mark_readable(&mut self, connection: ConnectionId) {
        let Some(client) = self.connections.get_mut(&connection) else {
            if let Some(target) = self.target(connection) {
                target.mark_readable();
            }
            return;
        };
        client.mark_readable();
        enqueue(&mut self.busy, connection, client);
    }

    /// A client has closed its side of the connection. This is reported separately because the end of the
    /// input is not read while the input is full. A client that has disconnected while it waited in BLPOP
    /// must not get an element.
    pub(super) fn closed(&mut self, connection: ConnectionId) {
        if let Some(client) = self.connections.get_mut(&connection) {
            client.input.mark_closed();
            enqueue(&mut self.busy, connection, client);
        }
    }

    /// Appends received bytes to the input.
    pub(super) fn receive(&mut self, connection: ConnectionId, bytes: &[u8], received: Received) {
        let Some(client) = self.connections.get_mut(&connection) else {
            if let Some(target) = self.target(connection) {
                target.receive(bytes, received);
            }
            return;
        };
        client.receive(bytes, received);
        client.totals.input_bytes += bytes.len() as u64;
        record_input(&mut self.statistics.borrow_mut(), bytes.len(), client.input.buffer.unparsed().len());
    }

    /// Removes a connection that has ended from all lists, and frees its memory. Returns its request in
    /// progress, if there is one.
    pub(super) fn remove(&mut self, connection: ConnectionId) -> Option<RequestNumber> {
        let mut client = self.connections.remove(&connection)?;

        if client.settings().is_subscriber() {
            self.subscriptions.borrow_mut().remove_client(client.settings().id);
        }
        if client.settings().is_tracking {
            self.tracking.borrow_mut().remove(client.settings().id);
        }
        if client.settings().is_monitor {
            self.modes.monitors.borrow_mut().remove(&client.settings().id);
        }

        // `delayed` has the clients that wait for the end of CLIENT PAUSE, and `restricted` those that were
        // accepted for administration only, because memory was short.
        self.delayed.retain(|delayed| *delayed != connection);
        self.restricted.retain(|restricted| *restricted != connection);

        // Default values remove the connection from the memory totals.
        self.memory.account(&mut client.accounted, Usage::default());
        self.reservations.set((client.room.reserved_at, connection), Reservation::default());
        self.stalls.forget(connection, &client);

        // `is_queued` says whether the connection is in `busy`, the queue of those with work.
        if client.is_queued {
            self.busy.retain(|busy| *busy != connection);
        }

        client.request()
    }

    /// Begins a turn of the event loop: grants memory to the connections that wait for it, and appends to
    /// `reads` how many bytes to read from each connection in `busy`, the queue of those with work.
    pub(super) fn reads(&mut self, now: Instant, reads: &mut Vec<Read>) {
        self.turn_began = now;
        // First, because these steps add connections to `busy`, and decide which ones to close.
        self.handle_stalls(now);
        self.enforce_ceiling();
        self.target_reads(reads);
        self.grant_claims(now);
        if self.busy.is_empty() {
            return;
        }

        // Each busy connection gets an equal share of the turn and of the free memory.
        let share = self.memory.share(self.busy.len());
        let mut room = self.unread_room();

        // `room` is for backlogs: input that is received although it cannot be handled yet. `reserve` is the
        // part for *stalled* connections only, which wait for their client to read or for the target of
        // MIGRATE. `lacking` is the part that the node does not have at present; it is taken from the reserve
        // first.
        let lacking = (self.used_bytes() + room).saturating_sub(self.memory.room).min(room);
        room -= lacking;
        let reserve = self.stall_reserve().saturating_sub(lacking);

        for connection in self.busy.iter().take(self.memory.connections_per_turn()) {
            let Some(client) = self.connections.get_mut(connection) else { continue };
            // The remaining commands of a closed connection are still executed, but with a smaller share.
            client.room.share = if client.input.has_closed() {
                self.memory.share_after_close(self.busy.len())
            } else {
                share
            };
            let budget = client.prepare_read(&mut room, reserve);
            if budget > 0 {
                reads.push(Read { connection: *connection, budget });
            }
        }
    }

    /// The connections from which more can be read, whatever their shares are.
    pub(super) fn readable(&self) -> impl Iterator<Item = ConnectionId> {
        let can_read = |id: &ConnectionId| self.connections.get(id).is_some_and(|it| it.can_read_ahead());
        self.busy.iter().copied().filter(can_read)
    }

    /// The clients that wait for nothing.
    pub(super) fn idle(&self) -> Vec<ConnectionId> {
        let is_idle = |client: &Client| client.may_be_idle() && client.output.unsent_bytes() == 0;
        self.connections.iter().filter(|(_, client)| is_idle(client)).map(|(id, _)| *id).collect()
    }

    /// The clients that have sent SHUTDOWN.
    pub(super) fn awaiting_exit(&self) -> Vec<ConnectionId> {
        self.connections.iter().filter(|(_, client)| client.session.awaits_exit).map(|(id, _)| *id).collect()
    }

    /// Disconnects the clients that were idle for longer than the setting `timeout`.
    pub(super) fn remove_idle(&mut self, now: Instant) {
        let timeout = self.modes.timeout.get();
        if timeout > Span(0) && self.next_idle_search <= now {
            self.next_idle_search = now + IDLE_SEARCH_INTERVAL;
            let is_idle =
                |client: &Client| now - client.timing.last_active >= timeout && client.may_be_idle();
            self.killed.extend(self.connections.iter().filter(|(_, it)| is_idle(it)).map(|(id, _)| *id));
        }
    }

    /// Wakes the connections that wait for a time. At the end of CLIENT PAUSE, these are all in `delayed`.
    /// `paused` has the others: a WAIT, SYNC or SAVE before its next step, and a connection whose input is
    /// discarded after an error, until it is closed.
    pub(super) fn resume(&mut self, now: Instant) {
        if self.modes.pause.get().is_some_and(|pause| pause.until <= now) {
            self.modes.pause.set(None);
        }

        if self.modes.pause.get().is_none() {
            for connection in std::mem::take(&mut self.delayed) {
                if let Some(client) = self.connections.get_mut(&connection) {
                    client.resume();
                    enqueue(&mut self.busy, connection, client);
                }
            }
        }

        // `paused` is ordered by time.
        while let Some((until, connection)) = self.paused.first().copied()
            && until <= now
        {
            self.paused.pop_first();
            if let Some(client) = self.connections.get_mut(&connection) {
                if client.has_ended_output() {
                    // The error was sent, and the client has had time to read it.
                    client.input.stop_discarding();
                } else if client.input.is_discarded() {
                    // The client is still reading earlier replies.
                    self.paused.insert((now + DISCARD_TIMEOUT, connection));
                }
                client.resume();
                enqueue(&mut self.busy, connection, client);
            }
        }
    }

    /// The users have changed. If the user `default` needs a password now, the open connections keep its
    /// permissions, as in Redis.
    pub(super) fn keep_default_user(&mut self, users: &Users) {
        if !users.needs_no_password()
            && let Some(time) = self.no_password_at.take()
        {
            let open = self.connections.values_mut().filter(|client| client.timing.connected_at <= time);
            open.for_each(|client| client.session.keep_default_user(users));
        }
    }

    /// Closes the connections whose user was deleted, after their replies in progress. Called when `users`
    /// has changed.
    pub(super) fn close_for_deleted_users(&mut self, users: &Users) {
        // `created` is the revision at which the client's user was created. If `users` is older, the user is
        // only missing because this node is behind. Another `created` means a new user with the same name.
        let is_deleted = |user: &AuthenticatedUser| {
            user.created <= users.revision()
                && users.get(&user.name).is_none_or(|it| it.created != user.created)
        };

        // Sorted, so that the order does not depend on the hash map.
        let mut deleted: Vec<_> = self
            .connections
            .iter_mut()
            .filter(|(_, client)| client.settings().user.as_ref().is_some_and(is_deleted))
            .collect();
        deleted.sort_unstable_by_key(|(connection, _)| **connection);

        for (connection, client) in deleted {
            client.session.close();
            // A blocked client would wait for its reply, perhaps forever, so it is closed at once.
            if client.is_blocked() {
                self.killed.push(*connection);
            }
            enqueue(&mut self.busy, *connection, client);
        }
    }

    /// Queues a message that is not a reply for a client: a published one, an invalidation, or lines for
    /// MONITOR.
    pub(super) fn push(&mut self, connection: ConnectionId, message: &Rc<Frame>) {
        if let Some(client) = self.connections.get_mut(&connection) {
            client.push(message);
            enqueue(&mut self.busy, connection, client);
        }
    }

    /// Adds the connections of this turn that have output to send to `unsent`.
    pub(super) fn prepare_output(&mut self, unsent: &mut Vec<ConnectionId>) {
        for connection in &self.busy {
            let Some(client) = self.connections.get_mut(connection) else { continue };

            client.advance_fence();
            if client.output.is_ready() {
                unsent.push(*connection);
            }
        }
    }

    /// Ends a turn after its output was sent. So a reply and its sending are accounted for together.
    pub(super) fn end_turn(&mut self, actions: &mut Vec<Action>) {
        // `update` appends connections that still have work: they are for the next turn.
        for _ in 0..self.busy.len() {
            let Some(connection) = self.busy.pop_front() else { break };
            self.update(connection, actions);
        }
    }

    /// Does the bookkeeping after a change of a connection that is not in `busy`, the queue of those with
    /// work. Counts its error replies, updates its memory usage, and queues it again if it has work. If the
    /// connection is finished, or has sent its last output, tells the event loop through `actions`.
    fn update(&mut self, connection: ConnectionId, actions: &mut Vec<Action>) {
        let Some(client) = self.connections.get_mut(&connection) else { return };
        client.is_queued = false;

        if !client.session.errors.replies.is_empty() {
            for (command, error) in std::mem::take(&mut client.session.errors.replies) {
                self.statistics.borrow_mut().record_error(command, &error);
            }
        }

        client.update_reservation(self.turn_began, connection, &mut self.reservations);
        // A *parked* connection had a large unsent reply. If the client has read it now, that memory is free,
        // so the connections that wait for memory are checked again.
        if client.stall.is_parked && !client.is_stalled() {
            self.reservations.has_changed = true;
        }

        client.free_unused(self.memory.is_scarce());
        self.stalls.update(connection, client);
        let usage = client.usage();
        self.memory.account(&mut client.accounted, usage);

        if client.has_work() {
            enqueue(&mut self.busy, connection, client);
        }
        // After an error that ends the connection, only the sending side is closed at first, so that the
        // client gets the error.
        if client.has_ended_output() {
            actions.push(Action::EndOutput(connection));
        }
        if client.is_finished() {
            self.remove(connection);
            actions.push(Action::Close(connection, Vec::new()));
        }
    }

    /// The first `count` bytes of a connection's output were sent.
    pub(super) fn mark_sent(&mut self, connection: ConnectionId, count: usize, actions: &mut Vec<Action>) {
        let Some(client) = self.connections.get_mut(&connection) else {
            return self.mark_target_sent(connection, count);
        };
        record_output(&mut self.statistics.borrow_mut(), count, client.output.bytes());
        client.totals.output_bytes += count as u64;
        client.mark_sent(count);
        if count > 0 {
            client.stall.since = None;
        }
        let is_updated_later = client.is_queued;

        self.check_soft_limit(connection);
        if !is_updated_later {
            self.update(connection, actions);
        }
    }

    /// Whether there is work for a connection now, even if no event occurs.
    pub(super) fn has_work(&self) -> bool {
        !self.busy.is_empty()
    }

    /// The next time at which a claim may fit, a pause is over, or the search for idle clients is due.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let paused = self.paused.first().map(|(until, _)| *until);
        let pause_end = self.modes.pause.get().map_or(now, |pause| pause.until);
        let delayed = self.delayed.first().map(|_| pause_end);
        let idle = (self.modes.timeout.get() > Span(0)).then_some(self.next_idle_search);
        self.claim_deadline(now)
            .into_iter()
            .chain(paused)
            .chain(delayed)
            .chain(idle)
            .chain(self.stall_deadline(now))
            .chain(self.soft_deadlines.values().copied())
            .chain(self.target_deadline(now))
            .min()
    }

    /// Whether every reply was sent.
    pub(super) fn is_flushed(&self) -> bool {
        self.connections.values().all(|client| client.is_flushed())
    }
}

/// Adds a connection to `busy`, unless it is there already.
fn enqueue(busy: &mut VecDeque<ConnectionId>, connection: ConnectionId, client: &mut Client) {
    if !std::mem::replace(&mut client.is_queued, true) {
        busy.push_back(connection);
    }
}

#[cfg(test)]
mod tests;
