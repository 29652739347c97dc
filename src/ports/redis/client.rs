//! One client connection: parses requests and writes the replies in the same order.
//!
//! Commands that were received together and need the store become one [`ClientBatch`], as far as possible.
//! Commands that this node answers by itself keep their place among the replies. A connection has one batch
//! in progress at a time. So replies are in order, a read sees the writes before it, and the longer a batch
//! takes, the more commands the next one has.

mod claims;

use std::rc::Rc;

use quorate_base::limits::{
    CLIENT_BATCH_BYTES, CLIENT_OPERATIONS_MIN, CLIENT_SHARE_BYTES_MIN, COMMAND_BYTES_MAX, KEY_BYTES_MAX,
    READ_BYTES_PER_TURN, READ_REPLY_BYTES, REQUEST_ROOM_BYTES, REQUEST_VALUES_MAX,
};
use quorate_base::lower_limits;
use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_commands::{
    ClientState, Command, DenialLog, Flags, NodeInfo, Rejection, SlowCommand, Special, Statistics, Words,
    leading_reads,
};
use quorate_group::{Buffers, ClientBatch, Outcome, Received, RequestNumber};
use quorate_raft::Index;
use quorate_store::Value;
use quorate_wire::resp::{Bounds, OwnedRequest, ReplyWriter, RequestParser, Step};

use super::backlog::Backlog;
use super::client_memory::{Share, Usage};
use super::login::PROTECTED;
use super::push_queue::{COMBINED_BYTES_MAX, Frame, PushQueue};
use super::rdb_transfer::{Next, RdbTransfer};
use super::replica_wait::ReplicaWait;
use super::reservations::{ReplySize, Reservation};
use super::session::{Handled, Session};
use super::shared_replies::{ReplyQueue, SharedReplies};

/// How much input is discarded after a protocol error, in bytes. Many clients read the error only after they
/// have sent the whole request, so this is the length of a long value.
const DISCARDED_BYTES_MAX: usize = 16 << 20;

/// How much input is received behind a command such as BLPOP, in bytes. It is more than the socket buffers
/// hold.
const BLOCKED_BACKLOG_BYTES_MAX: usize = 16 << 20;

/// The input of a batch with at least this size is freed before the batch is executed.
const LARGE_INPUT_BYTES: usize = 512 << 10;

/// The first counted command of the batch in progress, for the slow log.
#[derive(Debug)]
enum FirstCommand {
    Unknown,
    /// It starts at this position in the input.
    At(usize),
    /// Its shortened words, because the input was freed.
    Copied(Vec<Vec<u8>>),
}

/// The limits for requests of authenticated clients, with values of up to `value_bytes_max` bytes.
pub(super) fn bounds(value_bytes_max: usize) -> Bounds {
    // A key may be longer than the longest value.
    let bulk_bytes_max = value_bytes_max.max(KEY_BYTES_MAX);
    let request_bytes_max = (REQUEST_VALUES_MAX * bulk_bytes_max + REQUEST_ROOM_BYTES).min(COMMAND_BYTES_MAX);
    Bounds { bulk_bytes_max, request_bytes_max, authenticated: true }
}

/// A client connection. Fields that most connections do not need are boxed, so that the state of many busy
/// connections fits the processor cache.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) buffers: Buffers,
    /// The output that precedes the one in `buffers`. It only exists while a large reply is unsent.
    pub(super) large_replies: Option<Box<ReplyQueue>>,
    /// Whether the connection is in the queue of those with work; see [`Clients`](super::clients::Clients).
    pub(super) is_queued: bool,
    /// The number of the batch in progress: the client waits for its reply.
    pub(super) in_progress: Option<RequestNumber>,
    /// The WAIT in progress.
    pub(super) replica_wait: Option<Box<ReplicaWait>>,
    /// Whether the client waits for an element (BLPOP), or WAIT pauses before it asks the leader again.
    pub(super) is_blocked: bool,
    /// For how many things its output and its next commands wait; see `other_nodes` and `subscriber_reports`.
    pub(super) holds: u8,
    /// Whether the batch in progress is a command that may block.
    pub(super) may_block: bool,
    /// Where the log would end if only this client had written since it was last known to be connected.
    own_log_end: Option<Index>,
    pub(super) session: Session,
    parser: RequestParser,
    pub(super) connected_at: Instant,
    /// When its last command was handled.
    last_active: Instant,
    /// When the batch in progress began, and whether it writes.
    began: Option<(Instant, bool)>,
    first_command: FirstCommand,
    /// Whether the socket may have more to read.
    is_readable: bool,
    /// Whether the end of the input was read: the client sends nothing more.
    has_ended: bool,
    /// Whether the operating system has reported that the client closed its side of the connection. There may
    /// still be unread input.
    is_closed: bool,
    /// Whether the input contains no complete request. Only then is more input read.
    needs_input: bool,
    /// A request that has to wait until the batch before it was executed.
    deferred: Option<Box<OwnedRequest>>,
    /// The rest of a batch that was executed in part.
    remaining: Option<Box<ClientBatch>>,
    /// The rest of a batch whose first reads are executed alone.
    after_reads: Option<Box<ClientBatch>>,
    /// How much memory this connection may use, and how many bytes of its input are handled in one turn.
    pub(super) share: Share,
    pub(super) reservation: Reservation,
    /// When the reservation for the present request began.
    pub(super) reserved_at: Instant,
    /// When its latest claim was made.
    pub(super) claimed_at: Instant,
    /// How long its claims have waited.
    pub(super) waited: Span,
    /// The room that the next batch needs for its reply, or that the batch in progress has.
    reply_size: Option<ReplySize>,
    /// A copy of the reads in progress, if they can be repeated with more room.
    repeatable: Option<Box<ClientBatch>>,
    /// Whether the batch in progress counts in [`Usage::pipelines`].
    is_pipeline: bool,
    /// Whether it has sent a write since its output was last empty.
    has_written: bool,
    /// The size of the batch in progress and of the room for its reply, in bytes.
    reserved: usize,
    /// The memory of this connection as recorded in [`ClientMemory`](super::client_memory::ClientMemory).
    pub(super) accounted: Usage,
    /// Set after a protocol error: how many more bytes are read and discarded. If the connection were closed
    /// while the client is still sending, it would be reset, and the client would not get the error.
    bytes_to_discard: Option<usize>,
    /// Whether the client has sent an HTTP request. None of its commands are executed any more.
    pub(super) has_sent_http: bool,
    /// Messages for this client that are not in its buffer yet.
    pub(super) pushes: PushQueue,
    /// If this exists, all input that is received goes there.
    backlog: Option<Box<Backlog>>,
    pub(super) stall: Stall,
}

/// What `clients::stalls` knows about a connection.
#[derive(Debug, Default)]
pub(super) struct Stall {
    /// Whether it is checked regularly.
    pub(super) is_listed: bool,
    /// The first check since it was listed.
    pub(super) listed_at: Option<Instant>,
    /// The first check since the client has last read something.
    pub(super) since: Option<Instant>,
    /// Whether its unsent output is larger than its share.
    pub(super) is_parked: bool,
    /// The latest result of [`Client::unread_bytes`].
    pub(super) accounted: usize,
}

impl Client {
    /// A connection with this number, from this address.
    pub(super) fn new(now: Instant, number: u64, address: &str) -> Client {
        Client {
            buffers: Buffers::default(),
            large_replies: None,
            is_queued: false,
            in_progress: None,
            replica_wait: None,
            is_blocked: false,
            holds: 0,
            may_block: false,
            own_log_end: None,
            session: Session::new(number, address),
            parser: RequestParser::new(),
            connected_at: now,
            last_active: now,
            began: None,
            first_command: FirstCommand::Unknown,
            is_readable: false,
            has_ended: false,
            is_closed: false,
            needs_input: true,
            deferred: None,
            remaining: None,
            after_reads: None,
            share: Share::default(),
            reservation: Reservation::default(),
            reserved_at: now,
            claimed_at: now,
            waited: Span(0),
            reply_size: None,
            repeatable: None,
            is_pipeline: false,
            has_written: false,
            reserved: 0,
            accounted: Usage::default(),
            bytes_to_discard: None,
            has_sent_http: false,
            pushes: PushQueue::default(),
            backlog: None,
            stall: Stall::default(),
        }
    }

    /// The connection may be readable.
    pub(super) fn mark_readable(&mut self) {
        if self.needs_input && self.in_progress.is_none() && self.remaining.is_none() && !self.can_read() {
            // The next command waits behind no other.
            self.own_log_end = None;
        }
        self.is_readable = true;
    }

    /// The client has closed its side of the connection.
    pub(super) fn closed(&mut self) {
        self.is_closed = true;
    }

    pub(super) fn has_closed(&self) -> bool {
        self.is_closed || self.has_ended
    }

    /// Whether a batch could take an element that was added after its client had left, because it has waited
    /// behind earlier commands. A client that has closed only its sending side looks the same, and still
    /// wants its reply. So the batch counts as late only if others have written meanwhile.
    pub(super) fn is_too_late(&self, batch: &ClientBatch, log_end: Index) -> bool {
        let have_others_written = self.own_log_end.is_some_and(|own| own < log_end);
        batch.blocks_until.is_some() && batch.is_write() && self.has_closed() && have_others_written
    }

    /// Records the end of the log before a batch is submitted, for [`Client::is_too_late`].
    pub(super) fn note_log_end(&mut self, batch: &ClientBatch, log_end: Index) {
        let before = self.own_log_end.filter(|_| self.has_closed()).unwrap_or(log_end);
        // The second entry of a blocking command is its removal.
        let entries = if batch.blocks_until.is_some() { 2 } else { u64::from(batch.is_write()) };
        self.own_log_end = Some(Index(before.0 + entries));
    }

    /// Appends received bytes to the input.
    pub(super) fn receive(&mut self, bytes: &[u8], received: Received) {
        self.is_readable = received == Received::More;
        if let Some(backlog) = &mut self.backlog {
            backlog.push(bytes);
            backlog.has_ended |= received == Received::End;
            self.is_closed |= backlog.has_ended;
        } else {
            self.append_input(bytes);
            self.has_ended = received == Received::End;
        }
    }

    fn append_input(&mut self, bytes: &[u8]) {
        // Reserve all the space at once: each reallocation would copy the buffer while other clients wait.
        if self.awaits_long_argument() {
            self.buffers.reserve_input(self.missing_bytes());
        }
        self.session.barrier.reset();
        self.buffers.receive(bytes);
        self.needs_input = false;
    }

    /// Whether requests have to wait until the client has read more, or the target of its MIGRATE has
    /// replied.
    pub(super) fn is_stalled(&self) -> bool {
        self.session.migration.as_ref().is_some_and(|migration| migration.is_exchanging())
            || (self.is_output_full() || !self.pushes.is_empty())
                && self.in_progress.is_none()
                && !self.is_blocked
                && self.holds == 0
    }

    /// Whether the unsent replies have reached the share. A large one is in memory until its last byte is
    /// sent.
    fn is_output_full(&self) -> bool {
        self.large_replies.is_some() || self.buffers.unsent().len() >= self.share.memory_bytes
    }

    /// The size of the replies that were not sent, in bytes.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.buffers.unsent().len() + self.large_replies.as_ref().map_or(0, |queue| queue.unsent_bytes())
    }

    /// Whether it matters how long a stall lasts.
    pub(super) fn needs_stall_checks(&self) -> bool {
        self.has_more_input()
            || self.large_replies.is_some()
            || self.stall.is_parked
            || self.backlog.is_some()
    }

    /// Whether the socket may have more requests.
    pub(super) fn has_more_input(&self) -> bool {
        self.is_readable && !self.has_ended && !self.discards_input()
    }

    /// Whether a command such as BLPOP is in progress. The input is received meanwhile, because TCP reports a
    /// close only after all earlier bytes.
    fn awaits_element(&self) -> bool {
        self.may_block && self.in_progress.is_some()
    }

    /// Whether such a command has more input behind it, and no backlog yet.
    fn needs_backlog(&self) -> bool {
        self.awaits_element() && self.has_more_input() && self.backlog.is_none()
    }

    /// Receives further requests while the connection is stalled, or waits for an element.
    pub(super) fn begin_backlog(&mut self) {
        self.backlog.get_or_insert_default().is_growing = true;
    }

    /// The memory that counts for the setting `client-query-buffer-limit`, without shared replies, in bytes.
    pub(super) fn unread_bytes(&self) -> usize {
        let parked = if self.stall.is_parked { self.held_bytes() } else { 0 };
        parked + self.backlog.as_ref().map_or(0, |backlog| backlog.len())
    }

    /// Discards all requests that were not handled yet. The connection ends with this error.
    pub(super) fn refuse_rest(&mut self, error: &str) {
        (self.backlog, self.deferred) = (None, None);
        self.session.reply(self.buffers.output(), |writer| writer.error(error));
        self.session.close();
        self.bytes_to_discard = Some(DISCARDED_BYTES_MAX);
    }

    /// Returns how many bytes to read from the socket now. If there is a backlog, takes the next input from
    /// there instead, or lets it grow by up to `room` bytes, and subtracts these. The last `reserve` bytes
    /// of the room are for stalled connections, which cannot continue without them.
    pub(super) fn prepare_read(&mut self, room: &mut usize, reserve: usize) -> usize {
        let budget = self.read_budget();
        if self.needs_backlog() {
            self.begin_backlog();
        }
        let Some(mut backlog) = self.backlog.take() else { return budget };
        backlog.is_growing = !self.discards_input()
            && match self.awaits_element() {
                true => *room > reserve && backlog.len() < BLOCKED_BACKLOG_BYTES_MAX,
                false => backlog.is_growing && *room > 0 && self.is_stalled(),
            };
        if backlog.is_growing {
            let budget = if self.is_readable { self.share.turn_bytes.min(*room) } else { 0 };
            *room -= budget;
            self.backlog = Some(backlog);
            return budget;
        }
        if budget > 0 {
            self.append_input(&backlog.take(budget));
        }
        if backlog.len() > 0 || self.awaits_element() {
            self.backlog = Some(backlog);
        } else if backlog.has_ended {
            (self.has_ended, self.needs_input) = (true, false);
        }
        0
    }

    /// Whether the socket or the backlog may have more input.
    fn can_read(&self) -> bool {
        self.is_readable && !self.has_ended || self.backlog.is_some()
    }

    /// Whether to close the connection now. The replies to requests in progress are sent first: without them,
    /// the client would not know whether its writes were executed.
    pub(super) fn is_finished(&self) -> bool {
        self.session.is_closing()
            && self.holds == 0
            && self.in_progress.is_none()
            && self.remaining.is_none()
            && self.session.migration.is_none()
            && self.unsent_bytes() == 0
            && (self.has_ended || self.bytes_to_discard.is_none_or(|bytes| bytes == 0))
    }

    /// Whether this node will send nothing more: the protocol error has been sent, and only the rest of the
    /// input is still read and discarded.
    pub(super) fn has_ended_output(&self) -> bool {
        self.bytes_to_discard.is_some()
            && self.unsent_bytes() == 0
            && self.in_progress.is_none()
            && self.remaining.is_none()
    }

    /// Whether this node discards the input after a protocol error.
    pub(super) fn discards_input(&self) -> bool {
        self.bytes_to_discard.is_some()
    }

    /// Ends the discarding of input, so that the connection is closed.
    pub(super) fn stop_discarding(&mut self) {
        self.bytes_to_discard = Some(0);
    }

    /// Whether requests are handled now. They must wait while a batch is in progress, while the client does
    /// not read its replies, and while messages for a subscriber wait. After the reply to UNSUBSCRIBE, for
    /// example, the client expects no messages. After QUIT or a protocol error, only the rest of a batch that
    /// was executed in part is handled.
    pub(super) fn takes_requests(&self) -> bool {
        self.in_progress.is_none()
            && !self.is_blocked
            && self.holds == 0
            && self.pushes.is_empty()
            && self.reservation.claim.is_none()
            && (self.remaining.is_some() || self.bytes_to_discard.is_none() && !self.session.is_closing())
            && !self.is_output_full()
    }

    /// Whether there is work for this connection now, even if no event occurs.
    pub(super) fn has_work(&self) -> bool {
        if self.needs_backlog() || self.is_readable && self.backlog.as_ref().is_some_and(|it| it.is_growing) {
            return true;
        }
        if self.is_blocked {
            // Until the wait ends, only a disconnect of the client matters.
            return self.has_left() || self.read_budget() > 0;
        }
        let is_readable = self.can_read();
        let has_request = self.remaining.is_some() || !self.needs_input || is_readable;
        self.takes_requests() && has_request || self.bytes_to_discard.is_some() && is_readable
    }

    /// How many bytes are to be added to the input buffer now. It holds at most one read, or one large
    /// request, however much the client sends.
    fn read_budget(&self) -> usize {
        if !self.can_read() {
            return 0;
        }
        if self.bytes_to_discard.is_some() {
            return READ_BYTES_PER_TURN;
        }
        if self.is_blocked && !self.awaits_element() {
            // Read a little, because not every event loop reports when a client disconnects.
            return CLIENT_SHARE_BYTES_MIN.saturating_sub(self.buffers.input().len());
        }
        // While a batch is executed in parts, the slow log may still need its commands in the input.
        if !self.needs_input || !self.takes_requests() || self.remaining.is_some() {
            return 0;
        }
        // The rest of a large request is read at once. Reading much more would exceed its reservation.
        let missing = if self.has_large_request() { self.missing_bytes() } else { 0 };
        self.share.turn_bytes.max(missing).min(READ_BYTES_PER_TURN)
    }

    /// If a request was received in part: how many bytes of its current argument are missing.
    fn missing_bytes(&self) -> usize {
        self.parser.lacking(self.buffers.input().len())
    }

    /// Whether a part of an argument has arrived, and the input buffer keeps room for the rest.
    pub(super) fn awaits_long_argument(&self) -> bool {
        self.has_large_request() && self.reservation.claim.is_none() && self.missing_bytes() > 0
    }

    /// The size of buffers, queued requests and replies in bytes. Messages for subscribers do not count, so
    /// that slow subscribers take no memory from others.
    #[inline]
    pub(super) fn held_bytes(&self) -> usize {
        // Besides replies, the output buffer can contain messages, up to this size; see
        // `PushQueue::move_short`.
        let has_messages =
            self.state().is_subscriber() || self.state().is_tracking || self.state().is_monitor;
        let message_bytes_max = if has_messages { COMBINED_BYTES_MAX } else { 0 };
        let reply_bytes = self.buffers.unsent().len().saturating_sub(message_bytes_max);
        self.buffers.input().len() + reply_bytes + self.queued_bytes() + self.reserved
    }

    /// The size of the deferred request, in bytes. During CLIENT PAUSE, it can wait for long.
    fn deferred_bytes(&self) -> usize {
        let with_position = |word: &[u8]| word.len() + size_of::<usize>();
        self.deferred.as_ref().map_or(0, |request| request.view().iter().map(with_position).sum())
    }

    /// The memory outside of the buffers, without shared replies, in bytes.
    fn queued_bytes(&self) -> usize {
        let after_reads = self.after_reads.as_ref().map_or(0, |batch| batch.bytes());
        after_reads
            + self.deferred_bytes()
            + self.session.held_bytes()
            + self.large_replies.as_ref().map_or(0, |queue| queue.own_bytes())
    }

    /// What counts in [`ClientMemory`](super::client_memory::ClientMemory).
    pub(super) fn usage(&self) -> Usage {
        if self.stall.is_parked {
            return Usage::default();
        }
        let held = self.held_bytes().saturating_sub(self.reservation.request_bytes);
        let allocated = match self.has_large_request() {
            // The pages of a large buffer need no memory before they are written.
            true => held.saturating_sub(self.reserved),
            false => self.buffers.capacity() + self.pushes.capacity_bytes() + self.queued_bytes(),
        };
        Usage { held, allocated: allocated + self.parser.memory(), pipelines: usize::from(self.is_pipeline) }
    }

    /// The memory outside of its reservation, in bytes. A shared reply is divided among its readers.
    pub(super) fn own_bytes(&self) -> usize {
        let shared = self.large_replies.as_ref().map_or(0, |it| it.shared_bytes() - it.bytes_of_others());
        self.accounted.allocated + self.stall.accounted + shared
    }

    /// Whether the output may contain the reply to a write, which the client cannot request again.
    pub(super) fn has_unsent_result(&self) -> bool {
        self.has_written && self.unsent_bytes() > 0
    }

    /// Frees the input of a large request that was executed. If memory `is_scarce`, also frees the buffers
    /// that the next request could use again.
    pub(super) fn free_unused(&mut self, is_scarce: bool) {
        if self.in_progress.is_none() && !self.awaits_long_argument() {
            self.buffers.free_parsed();
            if is_scarce && self.remaining.is_none() {
                self.buffers.shrink();
                self.parser.shrink();
                self.pushes.free_empty();
            }
        }
    }

    /// Queues a message that is not a reply: a published one, an invalidation, or lines for MONITOR. Drops it
    /// if the connection is closing.
    pub(super) fn push(&mut self, message: &Rc<Frame>) {
        if !self.session.is_closing() {
            self.pushes.push(message);
        }
    }

    pub(super) fn has_output(&self) -> bool {
        self.holds == 0 && (self.unsent_bytes() > 0 || !self.pushes.is_empty())
    }

    /// What is sent next: replies together with short messages, then longer messages. A longer message that
    /// was passed to the socket, or is older than the replies, comes first.
    pub(super) fn output(&mut self) -> &[u8] {
        if self.holds > 0 {
            return &[];
        }
        let room = self.pushes.room_for_replies();
        if self.large_replies.is_none() {
            self.pushes.move_short(self.buffers.output());
        }
        let replies = self.large_replies.as_ref().map_or(self.buffers.unsent(), |queue| queue.next());
        match &replies[..replies.len().min(room)] {
            [] => self.pushes.next(),
            replies => replies,
        }
    }

    /// Keeps the messages that wait ahead of the replies that are written next.
    pub(super) fn put_pushes_first(&mut self) {
        if !self.pushes.is_empty() {
            self.pushes.move_short(self.buffers.output());
            self.pushes.precede_replies(self.unsent_bytes());
        }
    }

    /// Whether its replies have to wait for the invalidations and messages of their turn.
    pub(super) fn gets_pushes_first(&self) -> bool {
        let gets_pushes = self.state().is_tracking || self.state().is_subscriber();
        gets_pushes && (self.began.is_some() || self.is_blocked) && self.session.migration.is_none()
    }

    /// Whether the batch in progress writes, and has not blocked.
    pub(super) fn is_writing(&self) -> bool {
        self.began.is_some_and(|(_, is_write)| is_write)
    }

    /// The first `count` bytes of [`Client::output`] were sent.
    pub(super) fn mark_sent(&mut self, count: usize) {
        if count > 0 {
            self.stall.since = None;
        }
        if self.pushes.is_begun() || self.unsent_bytes() == 0 {
            return self.pushes.mark_sent(count);
        }
        self.pushes.mark_replies_sent(count);
        if let Some(queue) = &mut self.large_replies {
            queue.mark_sent(count);
            self.large_replies.take_if(|queue| queue.is_empty());
        } else {
            self.buffers.mark_sent(count);
        }
    }

    /// Called before a batch is submitted. Sets the limit for its reply, reserves memory for the batch and
    /// for the reply to a read, and starts to measure the latency.
    pub(super) fn begin(&mut self, now: Instant, batch: &mut ClientBatch) {
        self.session.barrier.reset();
        let is_write = batch.is_write();
        self.began.get_or_insert((now, is_write));
        self.has_written = is_write || self.has_unsent_result();
        self.is_pipeline =
            batch.request.batch.len() >= CLIENT_OPERATIONS_MIN || batch.bytes() >= CLIENT_SHARE_BYTES_MIN / 2;
        self.replica_wait = self.session.next_wait.take();
        self.may_block = batch.blocks_until.is_some();
        batch.is_cancelled = self.may_block && self.has_closed();
        self.backlog.iter_mut().for_each(|backlog| backlog.is_growing |= self.may_block);
        self.session.expects_equal_replies = self.may_block;
        self.limit_reply(batch);
        let reply_bytes = batch.request.reply_bytes_max.min(READ_REPLY_BYTES);
        self.reserved = batch.bytes() + if is_write { 0 } else { reply_bytes };
    }

    /// Whether the connection is closed instead of submitting its next batch, on a node that has been
    /// cut off `since` this time. Libraries look for another node only after that, and then repeat
    /// the commands that have no reply. So all earlier replies must have been sent. A client that has
    /// connected later has found no other node, or is an administrator, and gets errors that say what is
    /// wrong.
    pub(super) fn must_leave(&self, since: Instant) -> bool {
        self.connected_at < since && self.began.is_none() && self.unsent_bytes() == 0
    }

    /// When the batch in progress began.
    pub(super) fn began_at(&self) -> Option<Instant> {
        self.began.map(|(began, _)| began)
    }

    /// The command in progress waits for an element. The wait does not count as its latency.
    pub(super) fn block(&mut self) {
        (self.is_blocked, self.began, self.first_command) = (true, None, FirstCommand::Unknown);
        (self.reserved, self.is_pipeline) = (0, false);
    }

    /// Pauses a WAIT before it asks the leader again how many nodes have the writes.
    pub(super) fn pause(&mut self, wait: ReplicaWait) {
        self.end();
        self.block();
        self.remaining = Some(Box::new(wait.batch()));
        self.session.next_wait = Some(Box::new(wait));
    }

    /// Handles the outcome of a request of SYNC. Returns the pause before the next one, if there is a pause.
    pub(super) fn continue_transfer(
        &mut self,
        transfer: Box<RdbTransfer>,
        outcome: &Outcome,
    ) -> Option<Span> {
        self.end();
        (self.began, self.first_command) = (None, FirstCommand::Unknown);
        match transfer.handle(outcome, self.buffers.output()) {
            Next::Request(transfer, pause) => {
                self.remaining = Some(Box::new(transfer.batch()));
                self.session.transfer = Some(transfer);
                self.is_blocked = pause > Span(0);
                return self.is_blocked.then_some(pause);
            }
            Next::Error(error) => self.write(|reply| reply.error(&error)),
            Next::Close => self.session.close(),
        }
        None
    }

    /// The next batch of a MIGRATE is submitted in the next turn.
    pub(super) fn submit_next(&mut self, batch: ClientBatch, is_reply_large: bool) {
        let size = self.reply_size.map_or(ReplySize::Short, |_| ReplySize::Longest);
        self.end();
        (self.remaining, self.reply_size) = (Some(Box::new(batch)), is_reply_large.then_some(size));
    }

    /// A MIGRATE begins to wait for the other server.
    pub(super) fn await_target(&mut self, now: Instant) {
        self.end();
        self.is_blocked = true;
        self.session.migration.iter_mut().for_each(|migration| migration.restart_timeout(now));
    }

    /// When the last command of the client was handled.
    pub(super) fn last_active(&self) -> Instant {
        self.last_active
    }

    /// Whether the setting `timeout` applies to this client. It does not while the client waits for a reply
    /// or for messages.
    pub(super) fn may_be_idle(&self) -> bool {
        let waits = self.state().is_subscriber()
            || self.state().is_monitor
            || self.is_blocked
            || self.holds > 0
            || self.session.transfer.is_some()
            || self.session.migration.is_some();
        self.in_progress.is_none() && !waits
    }

    /// Whether the next command waits until the end of CLIENT PAUSE.
    pub(super) fn is_paused(&self) -> bool {
        self.deferred.is_some() && self.in_progress.is_none()
    }

    /// The pause of WAIT, or that of CLIENT PAUSE, is over. A client with a command in progress (BLPOP)
    /// remains blocked.
    pub(super) fn resume(&mut self) {
        self.is_blocked &= self.in_progress.is_some() || self.session.migration.is_some();
    }

    /// Lets a WAIT end with the next answer of the leader. Returns whether the client has a WAIT.
    pub(super) fn end_wait(&mut self) -> bool {
        let wait = self.session.next_wait.as_mut();
        wait.map(|wait| wait.until = Instant(0)).is_some()
    }

    /// Whether the client has disconnected while it was blocked. MIGRATE, SAVE, and a WAIT with a timeout,
    /// continue: the client may have closed only its side, and the commands after them have to be executed.
    pub(super) fn has_left(&self) -> bool {
        let wait = self.session.next_wait.as_ref();
        let will_end = wait.is_some_and(|wait| wait.until < Instant(u64::MAX))
            || self.session.migration.is_some()
            || self.session.awaited_save.is_some();
        self.is_blocked && !will_end && (self.has_ended || self.is_closed)
    }

    /// Whether the client has closed its side of the connection, and may have sent commands that were not
    /// executed yet.
    pub(super) fn has_closed_with_requests(&self) -> bool {
        let has_input = !self.has_ended || !self.buffers.input().is_empty() || self.deferred.is_some();
        (self.is_closed || self.has_ended)
            && (has_input || self.in_progress.is_some() || self.remaining.is_some())
    }

    /// Whether all replies were sent, and the input begins with the next request.
    pub(super) fn is_between_batches(&self) -> bool {
        self.takes_requests()
            && self.remaining.is_none()
            && self.deferred.is_none()
            && !self.has_output()
            && !self.buffers.input().is_empty()
    }

    /// Whether more input can be read now, even if the input contains complete requests.
    pub(super) fn can_read_ahead(&self) -> bool {
        // Of a closed connection, only the first request gets a reply.
        let is_useful = !self.is_closed || self.buffers.input().is_empty();
        is_useful
            && self.backlog.is_none()
            && self.is_readable
            && !self.has_ended
            && self.takes_requests()
            && self.remaining.is_none()
    }

    /// The batch in progress has ended.
    fn end(&mut self) {
        self.in_progress = None;
        self.is_blocked = false;
        (self.reserved, self.is_pipeline, self.reply_size) = (0, false, None);
    }

    /// Handles the received requests: answers those that need no store, and returns the others as a batch.
    /// If the previous batch was only executed in part, returns the rest of it instead.
    pub(super) fn collect(&mut self, node: &NodeInfo, bounds: &Bounds) -> ClientBatch {
        if self.bytes_to_discard.is_some() {
            self.discard_input();
        }
        if !self.takes_requests() {
            return ClientBatch::default();
        }
        if let Some(remaining) = self.remaining.take() {
            return *remaining;
        }
        if !self.session.admit(node) {
            self.buffers.output().extend_from_slice(PROTECTED);
            node.statistics.borrow_mut().reject(quorate_commands::Rejection::ProtectedMode);
            self.session.close();
            return ClientBatch::default();
        }
        let bounds = &Bounds { authenticated: self.session.is_authenticated(node), ..*bounds };
        let (mut batch, mut needs_input) = (ClientBatch::default(), false);
        // The slow log reads the command from the input, which does not contain a deferred request any more.
        self.first_command = FirstCommand::Unknown;
        // This request had to wait for the previous batch.
        if let Some(request) = self.deferred.take() {
            let handled = self.session.receive(request.view(), node, &mut batch, self.buffers.output());
            if handled == Handled::Deferred {
                // CLIENT PAUSE continues, or this node has to catch up first.
                self.deferred = Some(request);
                return batch;
            }
        }
        // Encoded commands are a little shorter than the requests, so this is enough memory for them.
        batch.request.batch.reserve(self.buffers.input().len().min(self.share.turn_bytes));
        while self.takes_requests() && !self.has_handled_enough(&batch) {
            // The slow log must not show unknown commands, because they may contain a password, as in
            // `ACL SETUSR bob >secret`. They are not counted, so this moves on until the first known command.
            if self.session.counts.first().is_none() {
                self.first_command = FirstCommand::At(self.buffers.position());
            }
            let used = self.handle_next(node, bounds, &mut batch);
            if self.has_sent_http {
                // The commands before the HTTP request may have been sent by the same attacker.
                return ClientBatch::default();
            }
            match used {
                Some(used) => self.buffers.consume(used),
                None => {
                    needs_input = true;
                    break;
                }
            }
        }
        self.needs_input = needs_input;
        if batch.bytes() >= lower_limits::for_large(LARGE_INPUT_BYTES) {
            // The log entry can then reuse this memory, which is much faster than getting new pages.
            self.first_command = FirstCommand::Copied(self.first_words(bounds));
            self.buffers.free_parsed();
        }
        if batch.is_empty() {
            // No command needs the store, so no queued reply has to wait for a value from it.
            self.session.write_all(Vec::new(), self.buffers.output());
        }
        if self.has_ended && needs_input {
            // The client has closed its side. It still gets the replies.
            self.session.close();
        }
        batch
    }

    /// After a protocol error: discards the received bytes.
    fn discard_input(&mut self) {
        let count = self.buffers.input().len();
        self.buffers.consume(count);
        self.bytes_to_discard = self.bytes_to_discard.map(|left| left.saturating_sub(count));
    }

    /// Whether to handle no further requests in this turn: the batch is complete, or other clients would have
    /// to wait for too long.
    fn has_handled_enough(&self, batch: &ClientBatch) -> bool {
        let bytes_max = if self.has_large_request() { CLIENT_BATCH_BYTES } else { self.share.turn_bytes };
        batch.is_full(bytes_max)
            || self.deferred.is_some()
            || self.session.clients_request.is_some()
            || self.session.queued_bytes() >= self.share.memory_bytes
            // Commands that need no store take time, too.
            || self.session.counts.total() >= self.share.turn_operations as u64
    }

    /// Handles the next request. Returns its length in bytes, or `None` if it is incomplete or malformed.
    fn handle_next(&mut self, node: &NodeInfo, bounds: &Bounds, batch: &mut ClientBatch) -> Option<usize> {
        let (input, output) = self.buffers.both();
        let step = match self.parser.parse(input, bounds) {
            Ok(step) => step,
            Err(error) => {
                node.statistics.borrow_mut().reject(Rejection::Protocol);
                self.session.refuse(&error, output);
                self.bytes_to_discard = Some(DISCARDED_BYTES_MAX);
                return None;
            }
        };
        let used = step.used;
        if let Some(oversized) = step.oversized {
            self.session.reject_oversized(oversized, bounds, output);
            return Some(used);
        }
        let Some(request) = step.request else {
            // The request is incomplete. The parser does not need the first `used` bytes again.
            self.buffers.consume(used);
            return None;
        };
        match self.session.receive(request, node, batch, output) {
            Handled::Done => {}
            Handled::Deferred => self.deferred = Some(Box::new(request.to_owned())),
            Handled::Http => self.has_sent_http = true,
        }
        Some(used)
    }

    /// Adds the commands that were handled since the last call of this function to the statistics. If they
    /// were slow, also adds them to the slow log.
    pub(super) fn record(&mut self, now: Now, bounds: &Bounds, statistics: &mut Statistics) {
        self.last_active = now.monotonic;
        let Some((began, is_write)) = self.began.take() else {
            return statistics.record(now.monotonic, &mut self.session.counts, Span(0));
        };
        let latency = now.monotonic - began;
        statistics.record_latency(is_write, latency);
        if statistics.slow_log.is_slow(latency) {
            statistics.slow_log.add(self.describe_batch(now, latency, bounds));
        }
        statistics.latency_events.record("command", now.wall, latency);
        statistics.record(now.monotonic, &mut self.session.counts, latency);
    }

    /// The first command of the batch in progress, as the slow log shows it. Only its name if it has a
    /// password, or if the input does not contain it any more: nothing is read before all parts of a batch
    /// were executed, but a long input is freed after the first part.
    fn first_words(&self, bounds: &Bounds) -> Vec<Vec<u8>> {
        let start = match &self.first_command {
            FirstCommand::Copied(words) => return words.clone(),
            FirstCommand::At(start) => Some(*start),
            FirstCommand::Unknown => None,
        };
        let first = self.session.counts.first();
        let mut words: Vec<Vec<u8>> =
            first.iter().flat_map(|command| command.name.split('|')).map(Into::into).collect();
        // Passwords are arguments of these commands.
        let has_password =
            |command: &Command| command.flags.has(Flags::NO_AUTH) || command.flags.has(Flags::HAS_SECRETS);
        let is_secret = first.is_none_or(has_password);
        let input = start.filter(|_| !is_secret && self.bytes_to_discard.is_none());
        let input = input.map(|start| self.buffers.parsed_since(start)).unwrap_or_default();
        let mut parser = RequestParser::new();
        if let Ok(Step { request: Some(request), .. }) = parser.parse(input, bounds) {
            // `ONCE token command ...` contains another command, which may have a password or be unknown.
            let is_inner_secret =
                || quorate_commands::find(&Words::new(request.iter().skip(2))).ok().is_none_or(has_password);
            let is_once = first.is_some_and(|command| command.is(Special::Once));
            if !(is_once && is_inner_secret()) {
                words = SlowCommand::shorten(request.iter());
            }
        }
        words
    }

    /// The entry of the slow log for the batch that has just ended.
    fn describe_batch(&self, now: Now, duration: Span, bounds: &Bounds) -> SlowCommand {
        let mut words = self.first_words(bounds);
        let other_commands = self.session.counts.total().saturating_sub(1);
        if other_commands > 0 {
            words.push(format!("... ({other_commands} more commands)").into_bytes());
        }
        let ClientState { address, name, .. } = self.state();
        SlowCommand { at: now.wall, duration, words, address: address.to_string(), name: name.clone() }
    }

    /// What the client has set for its connection.
    pub(super) fn state(&self) -> &ClientState {
        self.session.state()
    }

    /// The line of this client in CLIENT LIST, with the fields of Redis in their order. `fd` is its number,
    /// and the fields about buffers that do not exist here are 0. `redirect` is that of CLIENT TRACKING.
    pub(super) fn describe(&self, now: Instant, id: u64, redirect: Option<Option<u64>>) -> String {
        let seconds = |since: Instant| (now - since).0 / 1_000_000;
        let ClientState { id: number, address, local_address, library: (library, version), .. } =
            self.state();
        let [channels, patterns, shards] = self.state().subscriptions;
        let (name, user) = (String::from_utf8_lossy(&self.state().name), self.state().user_name());
        let (database, protocol) = (self.state().database.number(), self.state().protocol.version());
        let (queued, watched) = self.session.transaction_size();
        let queued = queued.map_or("-1".into(), |count| count.to_string());
        let redirect = redirect.map_or("-1".into(), |id| id.unwrap_or(0).to_string());
        let events = if self.has_output() { "rw" } else { "r" };
        format!(
            "id={id} addr={address} laddr={local_address} fd={number} name={name} age={} idle={} flags={} \
             db={database} sub={channels} psub={patterns} ssub={shards} multi={queued} watch={watched} \
             qbuf={} qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem={} tot-mem={} \
             events={events} cmd={} user={user} redir={redirect} resp={protocol} lib-name={library} \
             lib-ver={version}\n",
            seconds(self.connected_at),
            seconds(self.last_active),
            self.flags(),
            self.buffers.input().len() + self.backlog.as_ref().map_or(0, |backlog| backlog.len()),
            self.unsent_bytes() + self.pushes.bytes(),
            self.held_bytes() + self.large_replies.as_ref().map_or(0, |queue| queue.shared_bytes()),
            self.session.last_command().map_or("NULL", |command| command.name),
        )
    }

    /// The field `flags` in CLIENT LIST.
    fn flags(&self) -> String {
        let (state, is_in_transaction) = (self.state(), self.session.is_in_transaction());
        let conditions =
            [state.is_monitor, state.is_subscriber(), is_in_transaction, self.is_blocked, state.is_tracking];
        let flags: String =
            "OPxbt".chars().zip(conditions).filter(|(_, is_set)| *is_set).map(|it| it.0).collect();
        if flags.is_empty() { "N".into() } else { flags }
    }

    /// Writes the reply to a command about client connections, such as CLIENT LIST, which
    /// [`Clients`](super::clients::Clients) answers.
    pub(super) fn write(&mut self, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let reply = |session: &mut Session, output: &mut Vec<u8>| session.reply(output, write);
        self.session.write_wanted(self.buffers.output(), reply);
    }

    /// Records the replies that report a missing permission or a wrong password, for ACL LOG.
    pub(super) fn note_denials(&self, replies: &[Value], denials: &DenialLog, now: WallClock) {
        self.session.note_denials(replies, denials, now);
    }

    /// The batch in progress was executed. Writes the replies.
    pub(super) fn reply(&mut self, values: Vec<Value>) {
        self.end();
        let write = |session: &mut Session, output: &mut Vec<u8>| session.write_all(values, output);
        self.session.write_wanted(self.buffers.output(), write);
    }

    /// Only the first commands of the batch were executed, or none. Either the reply would have become too
    /// large, or the others need a log entry. They are submitted again when the client has read this part. If
    /// not even the first value of a read fits the share, the connection needs a reservation.
    pub(super) fn reply_in_part(&mut self, values: Vec<Value>, mut remaining: Box<ClientBatch>) {
        let (tried, limit) = (self.reply_size, self.reservation.reply_bytes);
        self.end();
        let needs_room = remaining.has_large_reply && limit.is_none_or(|bytes| bytes < READ_REPLY_BYTES);
        let batch = &remaining.request.batch;
        if values.is_empty()
            && !needs_room
            && remaining.is_write()
            && let count @ 1.. = leading_reads(batch)
        {
            // The reply was too large for a log entry.
            self.after_reads = Some(Box::new(ClientBatch::new(batch.without_first(count))));
            *remaining = ClientBatch::new(batch.first(count));
        }
        self.reply_size = match tried {
            _ if needs_room => Some(ReplySize::Long),
            // Any other write only has to be sent again.
            _ if remaining.is_write() => None,
            // The next replies of a pipeline are probably large, too.
            _ if !values.is_empty() => tried.map(|_| ReplySize::Short),
            None => Some(ReplySize::Short),
            Some(ReplySize::Short) => Some(ReplySize::Long),
            Some(_) => Some(ReplySize::Longest),
        };
        let write = |session: &mut Session, output: &mut Vec<u8>| session.write_some(values, output);
        self.session.write_wanted(self.buffers.output(), write);
        self.remaining = Some(remaining);
    }

    /// Converts the outcome of reads that were executed alone into that of their whole batch.
    pub(super) fn outcome_of_batch(&mut self, outcome: Outcome) -> Outcome {
        let outcome = self.repeat_refused_read(outcome);
        match (self.after_reads.take_if(|_| !matches!(outcome, Outcome::Partial(..))), outcome) {
            (Some(rest), Outcome::Done(values)) => Outcome::Partial(values, rest),
            // If the reads have failed, the commands after them get the same error.
            (_, outcome) => outcome,
        }
    }

    /// Moves the large replies that were just written into the queue, with the output before them.
    pub(super) fn share_large_replies(&mut self, table: &SharedReplies) {
        if self.session.large_replies.is_empty() {
            return;
        }
        let queue = self.large_replies.get_or_insert_with(|| Box::new(ReplyQueue::new(table)));
        let first = self.buffers.output().len() - self.buffers.unsent().len();
        let mut start = first;
        for (position, reply) in std::mem::take(&mut self.session.large_replies) {
            queue.push(&self.buffers.output()[start..position], reply);
            start = position;
        }
        self.buffers.mark_sent(start - first);
    }

    /// The batch in progress has failed, or its outcome is unknown. Replies to each of its commands with this
    /// error.
    pub(super) fn fail(&mut self, error: &str) {
        self.end();
        let write = |session: &mut Session, output: &mut Vec<u8>| session.write_errors(error, output);
        self.session.write_wanted(self.buffers.output(), write);
    }
}
