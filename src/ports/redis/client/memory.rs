//! The memory of a connection: what it uses, when it needs a [`Reservation`], and when it gives that back.

use quorate_base::limits::CLIENT_SHARE_BYTES_MIN;
use quorate_base::time::{Instant, Span};
use quorate_group::ConnectionId;

use super::Client;
use super::state::State;
use crate::client_memory::{Share, Usage};
use crate::push_queue::COMBINED_BYTES_MAX;
use crate::reservations::{Claim, ReplySize, Reservation, Reservations};

/// The memory that a connection may use.
#[derive(Debug)]
pub(crate) struct Room {
    /// What it may use without a reservation, and how much of its input is handled in one turn.
    pub(crate) share: Share,
    /// What is reserved for a request or a transaction that exceeds the share, in bytes.
    pub(crate) request_bytes: usize,
    /// What is reserved for the reply to the next batch, or to that in progress, in bytes.
    pub(super) reply_bytes: Option<usize>,
    /// When the reservation began. Claims are granted in this order.
    pub(crate) reserved_at: Instant,
    /// How long the claims of this reservation have waited.
    waited: Span,
}

impl Room {
    pub(super) fn new(now: Instant) -> Room {
        Room {
            share: Share::default(),
            request_bytes: 0,
            reply_bytes: None,
            reserved_at: now,
            waited: Span(0),
        }
    }

    pub(super) fn has_large_request(&self) -> bool {
        self.request_bytes > 0
    }

    /// Whether the client has had this much time for its request. Its waits for memory do not count.
    pub(crate) fn has_lasted(&self, time: Span, now: Instant) -> bool {
        self.reserved_at + self.waited + time <= now
    }
}

/// Reservations.
impl Client {
    /// Updates the reservation of the connection `id` in the node's table `all`: gives back the memory that
    /// the connection no longer needs, and claims what it needs next.
    ///
    /// A *reservation* is memory for a request or reply that exceeds the connection's share; see
    /// [`crate::reservations`]. A *claim* asks for such memory, and the connection waits until it is granted.
    #[inline]
    pub(crate) fn update_reservation(&mut self, now: Instant, id: ConnectionId, all: &mut Reservations) {
        // The reservation stays as it is while a batch is in progress or a claim waits.
        if !self.state.is_reading() && !self.state.is_blocked() {
            return;
        }

        let Room { request_bytes, reply_bytes, .. } = self.room;
        let old = Reservation { request_bytes, reply_bytes, claim: None };
        let new = self.needed_reservation();
        if old == new {
            return;
        }

        // Claims are granted in the order of `reserved_at`. A new request goes to the end of that queue. A
        // command that is repeated with more room for its reply keeps its place.
        let is_repeated = matches!(new.claim, Some(Claim::Reply(ReplySize::Long | ReplySize::Longest)));
        let gives_back = old.reply_bytes.is_some() || new.request_bytes < old.request_bytes;
        let is_new_request = old == Reservation::default() || (gives_back && !is_repeated);
        if is_new_request {
            all.set((self.room.reserved_at, id), Reservation::default());
            self.room.reserved_at = now;
            self.room.waited = Span(0);
        }

        // The reply may still be unsent when its reservation ends. The connection is then *parked*: its
        // memory counts toward the limit for clients that do not read; see `clients::stalls`.
        if gives_back {
            self.stall.is_parked = true;
        }

        self.room.request_bytes = new.request_bytes;
        self.room.reply_bytes = None;
        if new.claim.is_some() {
            self.state = State::AwaitingRoom { since: now };
        }
        all.set((self.room.reserved_at, id), new);
    }

    /// The reservation that this connection needs now, that is, memory beyond its `share`. The result has the
    /// bytes that the connection keeps for its request, and a *claim* if it has to wait for more memory.
    #[inline]
    fn needed_reservation(&self) -> Reservation {
        // The size that the partly received request is known to reach, plus the session's memory, such as the
        // commands since MULTI.
        let announced = self.input.announced_bytes() + self.session.held_bytes();
        let share = self.room.share.request_bytes;
        let next = self.pipeline.next_batch();
        // With smaller reservations, many requests would begin, and few would have the memory to end.
        let rounded = |bytes: usize| bytes.max(CLIENT_SHARE_BYTES_MIN);

        // The reserved bytes only shrink here. They are kept while the next batch is large or needs `room`
        // for a large reply, and given back when the share is enough.
        let mut request_bytes = self.room.request_bytes;
        if request_bytes > 0 {
            let needed = announced + self.pipeline.deferred_bytes();
            request_bytes = match next {
                Some((batch, room)) if batch.bytes() > share || room.is_some() => request_bytes,
                _ if needed > share => request_bytes.min(rounded(needed)),
                _ => 0,
            };
        }

        // A batch that is ready to be submitted may need room for its reply. Without such a batch, the
        // arriving request may have outgrown both the share and the reservation.
        let claim = match next {
            Some((_, room)) => room.map(Claim::Reply),
            None => (announced > share.max(request_bytes)).then_some(Claim::Request(rounded(announced))),
        };
        Reservation { request_bytes, reply_bytes: None, claim: claim.filter(|_| self.takes_requests()) }
    }

    /// The claim of the connection was granted, with this result.
    pub(crate) fn grant(&mut self, now: Instant, reservation: Reservation) {
        let State::AwaitingRoom { since } = std::mem::take(&mut self.state) else {
            unreachable!("only a connection that waits for room has a claim");
        };

        self.room.waited = self.room.waited + (now - since);
        self.room.request_bytes = reservation.request_bytes;
        self.room.reply_bytes = reservation.reply_bytes;
    }

    /// Whether the rest of the present request has its memory.
    pub(super) fn has_room_for_request(&self) -> bool {
        self.room.has_large_request() && !matches!(self.state, State::AwaitingRoom { .. })
    }
}

/// Accounting. All sizes are in bytes.
impl Client {
    /// The size of buffers, queued requests and replies. Messages for subscribers do not count, so that slow
    /// subscribers take no memory from others.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        // Besides replies, the output buffer can contain messages; see `PushQueue::move_short`.
        let has_messages =
            self.settings().is_subscriber() || self.settings().is_tracking || self.settings().is_monitor;
        let message_bytes_max = if has_messages { COMBINED_BYTES_MAX } else { 0 };
        let reply_bytes = self.output.buffer.unsent().len().saturating_sub(message_bytes_max);

        self.input.buffer.unparsed().len() + reply_bytes + self.queued_bytes() + self.attempt_bytes()
    }

    fn attempt_bytes(&self) -> usize {
        self.state.attempt().map_or(0, |attempt| attempt.bytes)
    }

    /// The memory outside of the buffers, without shared replies.
    #[inline]
    fn queued_bytes(&self) -> usize {
        let large_replies = self.output.large_replies.as_ref().map_or(0, |queue| queue.own_bytes());
        self.pipeline.bytes() + self.session.held_bytes() + self.session.fence.sources.bytes() + large_replies
    }

    /// What counts in [`ClientMemory`](crate::client_memory::ClientMemory).
    #[inline]
    pub(crate) fn usage(&self) -> Usage {
        if self.stall.is_parked {
            return Usage::default();
        }

        let held = self.held_bytes().saturating_sub(self.room.request_bytes);
        let allocated = if self.room.has_large_request() {
            // The pages of a large buffer need no memory before they are written.
            held.saturating_sub(self.attempt_bytes())
        } else {
            let buffers = self.input.buffer.capacity() + self.output.buffer.capacity();
            buffers + self.output.pushes.capacity_bytes() + self.queued_bytes()
        };

        let is_pipeline = self.state.attempt().is_some_and(|attempt| attempt.is_pipeline);
        Usage { held, allocated: allocated + self.input.parser.memory(), pipelines: usize::from(is_pipeline) }
    }

    /// The memory that counts for the setting `client-query-buffer-limit`, without shared replies.
    pub(crate) fn unread_bytes(&self) -> usize {
        let parked = if self.stall.is_parked { self.held_bytes() } else { 0 };
        parked + self.input.backlog_bytes()
    }

    /// The memory outside of its reservation. A shared reply is divided among its readers.
    pub(crate) fn own_bytes(&self) -> usize {
        let large_replies = self.output.large_replies.as_ref();
        let shared = large_replies.map_or(0, |queue| queue.shared_bytes() - queue.bytes_of_others());
        self.accounted.allocated + self.stall.accounted + shared
    }

    /// Frees the input of a large request that was executed. If memory `is_scarce`, also frees the buffers
    /// that the next request could use again.
    #[inline]
    pub(crate) fn free_unused(&mut self, is_scarce: bool) {
        let awaits_long_argument = self.has_room_for_request() && self.input.missing_bytes() > 0;
        if self.state.request().is_some() || awaits_long_argument {
            return;
        }

        self.input.buffer.free_parsed();
        self.pipeline.free_if_empty();
        if is_scarce && !self.pipeline.has_next_batch() {
            self.input.buffer.shrink();
            self.input.parser.shrink();
            self.output.buffer.shrink();
            self.output.pushes.free_empty();
        }
    }
}
