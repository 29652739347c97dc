//! How much a connection reads in a turn, and how its requests become a batch.

use quorate_base::limits::{CLIENT_BATCH_BYTES, CLIENT_SHARE_BYTES_MIN, READ_BYTES_PER_TURN};
use quorate_base::lower_limits;
use quorate_commands::{NodeInfo, Rejection};
use quorate_group::{ClientBatch, Received};
use quorate_wire::resp::Bounds;

use super::Client;
use super::timing::FirstCommand;
use crate::login::PROTECTED;
use crate::reservations::ReplySize;
use crate::session::Handled;

/// How much input is received behind a command such as BLPOP, or before an error is sent, in bytes. It is
/// more than the socket buffers hold.
const BLOCKED_BACKLOG_BYTES_MAX: usize = 16 << 20;

/// The input of a batch with at least this size is freed before the batch is executed.
const LARGE_INPUT_BYTES: usize = 512 << 10;

/// What [`Client::collect`] has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Collected {
    /// The commands in the batch, if there are any, and the room that their reply is known to need.
    Commands(Option<ReplySize>),
    /// An HTTP request. The commands before it may have been sent by the same attacker, so none is executed.
    Http,
}

/// What the parser has found at the beginning of the input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parsed {
    Request,
    /// A request that is incomplete or malformed.
    Nothing,
    Http,
}

/// From the socket to the input buffer.
impl Client {
    /// The connection may be readable.
    pub(crate) fn mark_readable(&mut self) {
        if self.input.needs_more && !self.has_batch() && !self.input.can_read() {
            // The next command waits behind no other.
            self.own_log_end = None;
        }
        self.input.mark_readable();
    }

    /// Returns how many bytes to read from this client's socket in this turn.
    ///
    /// The *backlog* holds input that cannot be parsed yet: the client waits in a command such as BLPOP, an
    /// error is held back, or the connection is *stalled* (it waits for its client to read, or for the target
    /// of MIGRATE). A backlog either grows from the socket, or passes its oldest bytes to the input buffer;
    /// in that case, the result is 0.
    ///
    /// `room` is the number of bytes by which all backlogs may still grow, and is lowered by this backlog's
    /// part. Its last `reserve` bytes are for stalled connections, which cannot continue without them.
    pub(crate) fn prepare_read(&mut self, room: &mut usize, reserve: usize) -> usize {
        let budget = self.read_budget();
        if self.needs_backlog() {
            self.input.begin_backlog();
        }
        let Some(backlog) = self.input.backlog() else { return budget };

        let awaits_element = self.blocking_request().is_some();
        // The fence holds back an error until the requests that were sent before it have been received.
        let holds_back_error = self.session.fence.is_receiving();
        let may_grow = if awaits_element || holds_back_error {
            *room > reserve && backlog.len() < BLOCKED_BACKLOG_BYTES_MAX
        } else {
            // The backlog of a stalled connection grows until the stall or the room ends.
            backlog.is_growing && *room > 0 && self.is_stalled()
        };
        let is_growing = may_grow && !self.input.is_discarded();
        self.input.let_backlog_grow(is_growing);

        if is_growing {
            let budget = if self.input.fills_backlog() { self.room.share.turn_bytes.min(*room) } else { 0 };
            *room -= budget;
            return budget;
        }

        // The backlog is older than the bytes in the socket, so it is used up first.
        if budget > 0 {
            self.session.barrier.reset();
            self.input.take_from_backlog(budget, self.has_room_for_request());
        }
        if !awaits_element {
            self.input.end_empty_backlog();
        }
        0
    }

    /// Whether a command such as BLPOP has more input behind it, and no backlog yet. That input is received,
    /// because TCP reports a close only after all earlier bytes.
    pub(super) fn needs_backlog(&self) -> bool {
        self.input.has_more_requests() && self.blocking_request().is_some() && self.input.backlog().is_none()
    }

    /// How many bytes may be added to this client's input buffer now. The buffer holds at most one read, or
    /// one large request, however much the client sends.
    pub(super) fn read_budget(&self) -> usize {
        if !self.input.can_read() {
            return 0;
        }
        if self.input.is_discarded() {
            // The connection ends with an error. Its input is dropped at once, so it needs no memory.
            return READ_BYTES_PER_TURN;
        }
        if self.is_blocked() && self.blocking_request().is_none() {
            // The client waits for a time or for the target of MIGRATE. Read a little, because not every
            // event loop reports when a client disconnects.
            return CLIENT_SHARE_BYTES_MIN.saturating_sub(self.input.buffer.unparsed().len());
        }
        // Nothing is read while the buffer has a complete request, or while requests are not handled. While a
        // batch is executed in parts, the slow log may still need its commands in the buffer.
        if !self.input.needs_more || !self.takes_requests() || self.pipeline.has_next_batch() {
            return 0;
        }

        // Usually the limit is the connection's share of a turn. The rest of a request with reserved memory
        // is read at once; reading much more would exceed that reservation.
        let missing = if self.room.has_large_request() { self.input.missing_bytes() } else { 0 };
        self.room.share.turn_bytes.max(missing).min(READ_BYTES_PER_TURN)
    }

    /// Whether more input can be read now, even if the buffer contains complete requests.
    pub(crate) fn can_read_ahead(&self) -> bool {
        self.input.can_read_ahead() && self.takes_requests() && !self.pipeline.has_next_batch()
    }

    /// Takes bytes from the socket.
    pub(crate) fn receive(&mut self, bytes: &[u8], received: Received) {
        if self.input.backlog().is_none() {
            self.session.barrier.reset();
        }
        self.input.receive(bytes, received, self.has_room_for_request());
    }
}

/// From the input buffer to a batch.
impl Client {
    /// Handles the received requests: answers those that need no store, and adds the others to `batch`, which
    /// is empty. If commands of an earlier batch remain to be submitted, `batch` gets those instead.
    ///
    /// `bounds` has the size limits for requests. `Collected::Commands` contains the room that the reply
    /// needs, if it is known to be large. `Collected::Http` means that the client has sent an HTTP request.
    pub(crate) fn collect(&mut self, node: &NodeInfo, bounds: &Bounds, batch: &mut ClientBatch) -> Collected {
        // This drops the input only after a protocol error or `refuse_rest`.
        self.input.discard();
        if !self.takes_requests() {
            return Collected::Commands(None);
        }
        if let Some((next, room)) = self.pipeline.take_next_batch() {
            *batch = *next;
            return Collected::Commands(room);
        }
        // `protected-mode` forbids the connection if the cluster has turned out to have no password.
        if !self.session.admit(node) {
            self.close_as_protected(node);
            return Collected::Commands(None);
        }

        let bounds = &Bounds { authenticated: self.session.is_authenticated(node), ..*bounds };
        if self.retry_deferred(node, batch) == Handled::Deferred {
            return Collected::Commands(None);
        }

        let last = self.handle_requests(node, bounds, batch);
        if last == Parsed::Http {
            return Collected::Http;
        }
        self.input.needs_more = last == Parsed::Nothing;

        self.finish_collecting(bounds, batch);
        Collected::Commands(None)
    }

    /// Closes the connection with the error of `protected-mode`.
    #[cold]
    fn close_as_protected(&mut self, node: &NodeInfo) {
        self.output.buffer.writer().extend_from_slice(PROTECTED);
        node.statistics.borrow_mut().reject(Rejection::ProtectedMode);
        self.session.close();
    }

    /// Passes the *deferred* request to the session again, if there is one. That request was parsed in an
    /// earlier turn, but had to wait. Returns `Handled::Deferred` if it still has to, for example for the end
    /// of CLIENT PAUSE, or until this node has caught up.
    #[inline]
    fn retry_deferred(&mut self, node: &NodeInfo, batch: &mut ClientBatch) -> Handled {
        // The slow log cannot find the words of a deferred request in the input any more.
        self.timing.first_command = FirstCommand::Unknown;
        let Some(request) = self.pipeline.take_deferred() else { return Handled::Done };

        let handled = self.session.receive(request.view(), node, batch, self.output.buffer.writer());
        if handled == Handled::Deferred {
            self.pipeline.defer(request);
        }
        handled
    }

    /// Follows the last request of this turn: frees a large input, writes the queued replies if `batch` is
    /// empty, and begins to close the connection if no further request can arrive.
    #[inline]
    fn finish_collecting(&mut self, bounds: &Bounds, batch: &ClientBatch) {
        if batch.bytes() >= lower_limits::for_large(LARGE_INPUT_BYTES) {
            // Free a large input now: the log entry can then reuse this memory, which is much faster than
            // getting new pages. The slow log keeps a copy of the first words.
            self.timing.first_command = FirstCommand::Copied(self.first_words(bounds));
            self.input.buffer.free_parsed();
        }

        if batch.is_empty() {
            // No command needs the store, so no queued reply has to wait for a value from it.
            self.session.write_all(Vec::new(), self.output.buffer.writer());
        }

        if self.input.has_ended() && self.input.needs_more {
            // The client has closed its side. It still gets the replies.
            self.session.close();
        }
    }

    /// Handles the requests in the input that belong to this turn. Returns what was parsed last.
    fn handle_requests(&mut self, node: &NodeInfo, bounds: &Bounds, batch: &mut ClientBatch) -> Parsed {
        // Encoded commands are a little shorter than the requests, so this is enough memory for them.
        batch.request.batch.reserve(self.input.buffer.unparsed().len().min(self.room.share.turn_bytes));

        while self.takes_requests() && !self.has_handled_enough(batch) {
            // The slow log must not show unknown commands, because they may contain a password, as in
            // `ACL SETUSR bob >secret`. They are not counted, so this moves on until the first known command.
            if self.session.counts.first().is_none() {
                self.timing.first_command = FirstCommand::At(self.input.buffer.position());
            }

            let parsed = self.handle_request(node, bounds, batch);
            if parsed != Parsed::Request {
                return parsed;
            }
        }
        Parsed::Request
    }

    /// Whether to handle no further requests in this turn: the batch is complete, or other clients would have
    /// to wait for too long.
    fn has_handled_enough(&self, batch: &ClientBatch) -> bool {
        let share = &self.room.share;
        let bytes_max = if self.room.has_large_request() { CLIENT_BATCH_BYTES } else { share.turn_bytes };

        batch.is_full(bytes_max)
            || self.pipeline.has_deferred()
            || self.session.clients_request.is_some()
            || self.session.queued_bytes() >= share.memory_bytes
            // Commands that need no store take time, too.
            || self.session.counts.total() >= share.turn_operations as u64
    }

    /// Parses the next request in the input, and passes it to the session, which replies or adds the command
    /// to `batch`. A request that has to wait is kept for a later turn. A request above the size limits in
    /// `bounds` gets an error. After a malformed one, the rest of the input is discarded.
    ///
    /// Returns `Parsed::Nothing` if the request is incomplete or malformed.
    fn handle_request(&mut self, node: &NodeInfo, bounds: &Bounds, batch: &mut ClientBatch) -> Parsed {
        if self.closes_after_loading() {
            self.discard_rest();
            return Parsed::Nothing;
        }

        let output = self.output.buffer.writer();
        let step = match self.input.parser.parse(self.input.buffer.unparsed(), bounds) {
            Ok(step) => step,
            Err(error) => {
                node.statistics.borrow_mut().reject(Rejection::Protocol);
                self.session.refuse(&error, output);
                self.input.begin_discarding();
                return Parsed::Nothing;
            }
        };

        // The parser does not need these bytes again, even if the request is incomplete.
        let used = step.used;
        // After some errors, the fence refuses the requests that had arrived before the error was sent. It
        // counts bytes to find the last of these requests.
        self.session.fence.note_parsed(used);

        let mut parsed = Parsed::Request;
        if let Some(oversized) = step.oversized {
            self.session.reject_oversized(oversized, bounds, output);
        } else if let Some(request) = step.request {
            match self.session.receive(request, node, batch, output) {
                Handled::Done => {}
                Handled::Deferred => self.pipeline.defer(request.to_owned()),
                Handled::Http => return Parsed::Http,
            }
        } else {
            parsed = Parsed::Nothing;
        }

        self.input.buffer.consume(used);
        parsed
    }
}
