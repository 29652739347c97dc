//! One client connection: parses requests and writes the replies in the same order.
//!
//! Commands that were received together and need the store become one [`ClientBatch`], as far as possible.
//! Commands that this node answers by itself keep their place among the replies. A connection has one batch
//! in progress at a time. So replies are in order, a read sees the writes before it, and the longer a batch
//! takes, the more commands the next one has.
//!
//! For example, a client sends `SET a 1`, and then two `GET`s while that write waits for the log. The reads
//! stay in the input. After `+OK` is written, they become the next batch together.
//!
//! Invariant: the next batch is submitted only after the previous one has its outcome.
//!
//! A request passes `input`, `reading`, `batches`, `next_step` and `output`. One [`State`] says what the
//! connection waits for, and one [`Pipeline`] has the commands that wait with it.
//!
//! [`ClientBatch`]: quorate_group::ClientBatch

mod batches;
mod fencing;
mod input;
mod listing;
mod memory;
mod next_step;
mod operations;
mod output;
mod pipeline;
mod reading;
mod state;
mod timing;

use std::rc::Rc;

use quorate_base::limits::{COMMAND_BYTES_MAX, KEY_BYTES_MAX, REQUEST_ROOM_BYTES, REQUEST_VALUES_MAX};
use quorate_base::time::Instant;
use quorate_commands::ClientState;
use quorate_group::RequestNumber;
use quorate_raft::Index;
use quorate_wire::resp::Bounds;

use self::input::Input;
use self::listing::Totals;
use self::memory::Room;
pub(crate) use self::next_step::NextStep;
use self::output::Output;
pub(crate) use self::pipeline::Pipeline;
pub(crate) use self::reading::Collected;
use self::state::{BlockReason, State};
use self::timing::Timing;
use crate::client_memory::Usage;
use crate::push_queue::Frame;
use crate::session::{Operation, Session};

/// The limits for requests of authenticated clients, with values of up to `value_bytes_max` bytes.
pub(super) fn bounds(value_bytes_max: usize) -> Bounds {
    // A key may be longer than the longest value.
    let bulk_bytes_max = value_bytes_max.max(KEY_BYTES_MAX);
    let request_bytes_max = (REQUEST_VALUES_MAX * bulk_bytes_max + REQUEST_ROOM_BYTES).min(COMMAND_BYTES_MAX);
    Bounds { bulk_bytes_max, request_bytes_max, authenticated: true }
}

/// A client connection. What most connections do not need is boxed, so that the state of many busy
/// connections fits the processor cache.
#[derive(Debug)]
pub(super) struct Client {
    state: State,
    pub(super) session: Session,
    pub(super) input: Input,
    pub(super) pipeline: Pipeline,
    pub(super) output: Output,
    pub(super) room: Room,
    pub(super) timing: Timing,
    pub(super) totals: Totals,
    /// Where the log would end if only this client had written since it was last known to be connected.
    own_log_end: Option<Index>,
    /// Whether the connection is in the queue of those with work; see [`Clients`](super::clients::Clients).
    pub(super) is_queued: bool,
    /// The memory of this connection as recorded in [`ClientMemory`](super::client_memory::ClientMemory).
    pub(super) accounted: Usage,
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
            state: State::Reading,
            session: Session::new(number, address),
            input: Input::new(),
            pipeline: Pipeline::default(),
            output: Output::default(),
            room: Room::new(now),
            timing: Timing::new(now),
            totals: Totals::default(),
            own_log_end: None,
            is_queued: false,
            accounted: Usage::default(),
            stall: Stall::default(),
        }
    }

    /// What the client has set for its connection.
    pub(super) fn settings(&self) -> &ClientState {
        self.session.settings()
    }

    /// The request whose outcome the connection waits for.
    pub(super) fn request(&self) -> Option<RequestNumber> {
        self.state.request()
    }

    /// That request, if it is a command such as BLPOP.
    pub(super) fn blocking_request(&self) -> Option<RequestNumber> {
        self.state.blocking_request()
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.state.is_blocked()
    }

    /// Whether the connection waits for this node, and not for its client.
    pub(super) fn waits_for_node(&self) -> bool {
        !self.state.is_reading()
    }

    /// Whether a batch is in progress, or is submitted next.
    fn has_batch(&self) -> bool {
        self.request().is_some() || self.pipeline.has_next_batch()
    }

    /// Whether requests are handled now. After QUIT or a protocol error, only the rest of a batch that was
    /// executed in part is handled.
    #[inline]
    pub(super) fn takes_requests(&self) -> bool {
        self.state.is_reading()
            && !self.output.is_held()
            && !self.output.is_full(self.room.share.memory_bytes)
            && (!self.session.is_closing() || self.pipeline.has_next_batch())
    }

    /// Whether there is work for this connection now, even if no event occurs.
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        if self.needs_backlog() || self.input.fills_backlog() {
            return true;
        }
        if self.is_blocked() {
            // Until the wait ends, only a disconnect of the client matters.
            return self.has_left() || self.read_budget() > 0;
        }

        let can_read = self.input.can_read();
        let has_request = can_read || !self.input.needs_more || self.pipeline.has_next_batch();
        has_request && self.takes_requests() || can_read && self.input.is_discarded()
    }

    /// Whether requests have to wait until the client has read more, or the target of its MIGRATE has
    /// replied.
    pub(super) fn is_stalled(&self) -> bool {
        match self.state {
            State::Reading | State::AwaitingRoom { .. } => {
                self.output.is_full(self.room.share.memory_bytes) && !self.output.is_held()
            }
            State::Blocked(reason) => reason == BlockReason::Target,
            State::CatchingUp(_) | State::Submitted(..) => false,
        }
    }

    /// Whether it matters how long a stall lasts.
    pub(super) fn needs_stall_checks(&self) -> bool {
        self.input.has_more_requests()
            || self.input.backlog().is_some()
            || self.output.large_replies.is_some()
            || self.stall.is_parked
    }

    /// Whether the setting `timeout` applies to this client. It does not while the client waits for a reply
    /// or for messages.
    pub(super) fn may_be_idle(&self) -> bool {
        matches!(self.state, State::Reading | State::AwaitingRoom { .. })
            && !matches!(self.session.operation, Some(Operation::Sync(_) | Operation::Migrate(_)))
            && !self.settings().is_subscriber()
            && !self.settings().is_monitor
            && !self.output.is_held()
            && !self.session.awaits_exit
    }

    /// Whether all replies were sent, and the input begins with the next request.
    pub(super) fn is_between_batches(&self) -> bool {
        self.takes_requests()
            && !self.pipeline.has_next_batch()
            && !self.pipeline.has_deferred()
            && !self.output.is_ready()
            && !self.input.buffer.unparsed().is_empty()
    }

    /// Queues a message that is not a reply: a published one, an invalidation, or lines for MONITOR. Drops it
    /// if the connection is closing.
    pub(super) fn push(&mut self, message: &Rc<Frame>) {
        if !self.session.is_closing() {
            self.output.pushes.push(message);
        }
    }

    /// Whether its replies have to wait for the invalidations and messages of their turn.
    pub(super) fn gets_pushes_first(&self) -> bool {
        (self.settings().is_tracking || self.settings().is_subscriber())
            && (self.timing.began().is_some() || self.is_blocked())
            && self.session.migration().is_none()
    }
}

/// The end of a connection.
impl Client {
    /// Discards all requests that were not handled yet. The connection ends with this error.
    pub(super) fn refuse_rest(&mut self, error: &str) {
        self.session.reply(self.output.buffer.writer(), |writer| writer.error(error));
        self.discard_rest();
    }

    /// Discards all requests that were not handled yet. The connection ends after the earlier replies.
    fn discard_rest(&mut self) {
        self.pipeline.take_deferred();
        self.input.drop_backlog();
        self.input.begin_discarding();
        self.session.close();
    }

    /// Whether the client has closed its side of the connection, and may have sent commands that were not
    /// executed yet.
    pub(super) fn has_closed_with_requests(&self) -> bool {
        let has_input = !self.input.has_ended() || !self.input.buffer.unparsed().is_empty();
        self.input.has_closed() && (has_input || self.pipeline.has_deferred() || self.has_batch())
    }

    /// Whether this node will send nothing more: the error that ends the connection has been sent, and only
    /// the rest of the input is still read and discarded.
    pub(super) fn has_ended_output(&self) -> bool {
        self.input.is_discarded() && self.output.unsent_bytes() == 0 && !self.has_batch()
    }

    /// Whether to close the connection now. The replies to requests in progress are sent first: without them,
    /// the client would not know whether its writes were executed.
    pub(super) fn is_finished(&self) -> bool {
        self.session.is_closing()
            && !self.session.awaits_exit
            && self.is_flushed()
            && !self.has_batch()
            && !self.input.awaits_end()
    }

    /// Whether all replies were sent, and no MIGRATE is in progress.
    pub(super) fn is_flushed(&self) -> bool {
        self.output.is_flushed() && self.session.migration().is_none()
    }
}
