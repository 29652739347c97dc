//! Turns the input of the busy connections into batches, and their outcomes into replies.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Flags, NodeInfo, Rejection};
use quorate_group::{ClientBatch, ConnectionId, DISCARD_TIMEOUT, Notice, Outcome, RequestNumber};
use quorate_raft::Index;
use quorate_store::Users;

use super::{Clients, enqueue};
use crate::client::{Client, Collected, NextStep, Pipeline};
use crate::session::Operation;

/// How often a SAVE checks whether its file is written.
const SAVE_PAUSE: Span = Span::milliseconds(5);

/// How often HTTP requests to the Redis port are reported at most.
const HTTP_NOTICE_INTERVAL: Span = Span::milliseconds(60_000);

/// After its close, a connection gets one batch like any other. For further ones, it takes turns, of which
/// each serves this many. Closed sockets can hold work for minutes, behind which others must not wait.
const DRAINING_PER_TURN: usize = 16;

/// Whether to close a connection instead of submitting its batch: its blocking command could take an element
/// for a client that has left, or this node has long had no leader (`cut_off_since`), and the client should
/// try another node. `log_end` is the last index of this node's log.
#[inline]
fn must_close_instead(
    client: &Client,
    batch: &ClientBatch,
    log_end: Index,
    cut_off_since: Option<Instant>,
) -> bool {
    let must_leave = |since| batch.catch_up.is_none() && client.must_leave(since);
    client.is_too_late(batch, log_end) || cut_off_since.is_some_and(must_leave)
}

/// Requests.
impl Clients {
    /// Handles the received requests of the connections in `busy`, the queue of those with work, as far as
    /// the memory allows in one turn. The commands that need the store go to `submit`, in one batch for each
    /// connection. `submit` returns the number of the request to the cluster.
    pub(crate) fn handle_requests(
        &mut self,
        now: Now,
        node: &NodeInfo,
        submit: &mut impl FnMut(ConnectionId, ClientBatch, &mut Pipeline) -> RequestNumber,
    ) {
        self.modes.memory_bytes_max.set(node.keyspace.memory_limit.bytes);
        // A copy of `node` with the TLS addresses, which is created for the first client with TLS.
        let mut node_for_tls = None;
        let mut asking = Vec::new();

        // The connections that this turn serves move to the end of the queue.
        let count = self.memory.connections_per_turn().min(self.busy.len());
        self.busy.rotate_left(count);

        // Counts the closed connections that this turn serves; `serve` limits their number.
        self.draining_served = 0;
        for position in self.busy.len() - count..self.busy.len() {
            let connection = self.busy[position];
            if self.serve(now, connection, node, &mut node_for_tls, submit) {
                asking.push(connection);
            }
        }

        // `asking` has the connections with a command such as CLIENT LIST, or with a question for other
        // nodes. These commands show or change other connections, so they follow the requests of all.
        for connection in asking {
            self.begin_request(now, connection, node);
        }
    }

    /// Handles the requests of one connection, and submits its batch. Returns whether a command remains that
    /// needs other connections or other nodes, such as CLIENT LIST. `node_for_tls` is `node` with the
    /// addresses for TLS, created on first use.
    ///
    /// A large batch is postponed until memory is reserved for its reply (`room`).
    #[inline]
    fn serve(
        &mut self,
        now: Now,
        connection: ConnectionId,
        node: &NodeInfo,
        node_for_tls: &mut Option<NodeInfo>,
        submit: &mut impl FnMut(ConnectionId, ClientBatch, &mut Pipeline) -> RequestNumber,
    ) -> bool {
        let Some(client) = self.connections.get_mut(&connection) else { return false };
        let node =
            if client.settings().is_tls { node_for_tls.get_or_insert_with(|| node.for_tls()) } else { node };
        if client.has_left() {
            self.killed.push(connection);
            return false;
        }

        // A closed connection with remaining commands gets only a limited part of a turn.
        if client.input.is_draining() && client.takes_requests() {
            if self.draining_served == DRAINING_PER_TURN {
                return false;
            }
            self.draining_served += 1;
        }

        let was_discarding = client.input.is_discarded();
        let mut batch = ClientBatch::default();
        let Collected::Commands(room) = client.collect(node, &self.bounds, &mut batch) else {
            self.refuse_http(now.monotonic, connection);
            return false;
        };
        if client.input.is_discarded() && !was_discarding {
            // After a protocol error, the input is discarded for a limited time; see `resume`.
            self.paused.insert((now.monotonic + DISCARD_TIMEOUT, connection));
        }

        if batch.is_empty() {
            client.record_local_commands(now, &self.bounds, &self.statistics);
        } else {
            if client.must_postpone(&batch) {
                client.postpone(batch, room);
                return false;
            }

            let log_end = node.status.last.index;
            if must_close_instead(client, &batch, log_end, self.cut_off_since) {
                self.killed.push(connection);
                return false;
            }

            // A catch-up has no commands: it only waits until this node has executed the confirmed writes.
            if batch.catch_up.is_some() {
                client.record_local_commands(now, &self.bounds, &self.statistics);
            } else {
                quorate_commands::record_cross_slot(node, &client.session.counts, &batch.request.batch);
            }
            client.submit(now.monotonic, log_end, batch, room, |batch, rest| submit(connection, batch, rest));
        }

        // The next request could not be handled. SAVE waits for its file, others for the end of CLIENT PAUSE.
        if client.may_pause() {
            if let Some(Operation::Save(_)) = client.session.operation {
                await_save(now.monotonic, connection, client, &mut self.paused);
            } else if self.modes.pause.get().is_some() {
                self.delayed.push(connection);
                client.pause();
            }
        }
        client.session.clients_request.is_some() || !client.session.questions.is_empty()
    }

    /// Closes a connection that has sent an HTTP request.
    fn refuse_http(&mut self, now: Instant, connection: ConnectionId) {
        self.killed.push(connection);
        self.statistics.borrow_mut().reject(Rejection::Protocol);

        if self.next_http_notice <= now {
            self.next_http_notice = now + HTTP_NOTICE_INTERVAL;
            let address = self.connections[&connection].settings().address.clone();
            self.notices.push(Notice::HttpClient { address });
        }
    }
}

/// Outcomes.
impl Clients {
    /// The request in progress of a client has ended, or its command is blocked. Writes the replies, if there
    /// are any.
    pub(crate) fn reply(&mut self, now: Now, connection: ConnectionId, outcome: Outcome) {
        let Some(client) = self.connections.get_mut(&connection) else { return };
        enqueue(&mut self.busy, connection, client);

        // Only a member that sends false entries can cause a second outcome (R27).
        if client.request().is_none() || client.end_catch_up(&outcome) {
            return;
        }
        if client.session.operation.is_none() {
            return self.write_outcome(now, connection, outcome);
        }
        self.continue_operation(now, connection, outcome);
    }

    /// Continues a client's *operation*, a command that needs several steps, with the outcome of its last
    /// request. The operation is WAIT, SYNC, MIGRATE or SAVE. If the next step has to wait, its time is noted
    /// in `paused`.
    fn continue_operation(&mut self, now: Now, connection: ConnectionId, outcome: Outcome) {
        let client = self.connections.get_mut(&connection).expect("it is open");
        if let Some(migration) = client.session.migration_mut() {
            let next = migration.handle_outcome(outcome);
            return self.continue_migration(now, connection, next);
        }

        match client.session.operation.take() {
            // SYNC pauses while the snapshot that it sends is not complete yet.
            Some(Operation::Sync(transfer)) => {
                let pause = client.continue_transfer(transfer, &outcome, &mut self.notices);
                self.paused.extend(pause.map(|pause| (now.monotonic + pause, connection)));
            }
            Some(Operation::Wait(wait)) => match wait.handle_answer(now.monotonic, outcome) {
                Ok(reply) => self.write_outcome(now, connection, reply),
                // Too few nodes have the writes yet. Ask again after the pause, at the latest at the timeout.
                Err(wait) => {
                    self.paused.insert(((now.monotonic + wait.pause).min(wait.until), connection));
                    client.pause_wait(wait);
                }
            },
            save => {
                // SAVE has no request of its own, and still waits. The outcome is that of the commands before
                // it.
                client.session.operation = save;
                self.write_outcome(now, connection, outcome);
            }
        }
    }

    /// Handles the outcome of a client's batch: writes the replies, and keeps the unexecuted commands for
    /// another attempt. Also updates the statistics, and the state of CLIENT TRACKING and HOTKEYS.
    fn write_outcome(&mut self, now: Now, connection: ConnectionId, outcome: Outcome) {
        let client = self.connections.get_mut(&connection).expect("it is open");
        let began = client.timing.began();
        let step = client.end_attempt(outcome);

        // As in Redis, open connections keep their access when the first password is set. `no_password_at` is
        // the latest time at which certainly none was needed. A success without a login proves that for the
        // time at which the batch began.
        if let NextStep::Reply(values) = &step
            && client.session.needed_no_password(values)
        {
            self.no_password_at = self.no_password_at.max(began);
            // If this client has just set the password, it keeps its access at once, although this node may
            // not have executed that change yet.
            if client.session.last_command().is_some_and(|command| command.flags.has(Flags::SETS_USER)) {
                client.session.keep_default_user(&Users::default());
            }
        }

        // A batch is not complete if it has commands left, or waits for an element.
        let is_complete = matches!(step, NextStep::Reply(_) | NextStep::Refuse(_));
        if is_complete {
            let mut statistics = self.statistics.borrow_mut();
            client.record(now, &self.bounds, &mut statistics);
            if let NextStep::Refuse(error) = &step {
                statistics.reject(Rejection::of(error));
            }
        }
        if client.settings().is_tracking {
            // A key may have changed before this reply with its old value is sent. The client then gets
            // another invalidation message after the reply.
            self.tracking.borrow_mut().reply_written(client.settings().id, is_complete);
        }

        // Messages that are already queued must be sent before these replies.
        client.output.put_pushes_first();
        let output_before = client.output.unsent_bytes();
        client.take_step(step, &self.shared_replies);

        // For HOTKEYS, which needs the size of the replies.
        if is_complete && client.session.has_samples() {
            let latency = began.map_or(Span(0), |began| now.monotonic - began);
            let reply_bytes = client.output.unsent_bytes().saturating_sub(output_before);
            client.session.count_samples(&self.modes, latency, reply_bytes);
        }
    }
}

/// Blocks a client until its SAVE checks again whether the RDB file is written.
fn await_save(
    now: Instant,
    connection: ConnectionId,
    client: &mut Client,
    paused: &mut BTreeSet<(Instant, ConnectionId)>,
) {
    if !client.is_blocked() {
        paused.insert((now + SAVE_PAUSE, connection));
    }
    client.pause();
}
