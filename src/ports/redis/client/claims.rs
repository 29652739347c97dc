//! When a connection needs a [`Reservation`], and when it gives that back.

use quorate_base::limits::{CLIENT_SHARE_BYTES_MIN, READ_REPLY_BYTES};
use quorate_base::lower_limits;
use quorate_base::time::{Instant, Span};
use quorate_group::{ClientBatch, ConnectionId, Outcome};
use quorate_store::Value;
use quorate_wire::resp::errors::ErrorKind;

use super::Client;
use crate::reservations::{Claim, ReplySize, Reservation, Reservations};

impl Client {
    pub(super) fn has_large_request(&self) -> bool {
        self.reservation.request_bytes > 0
    }

    /// Whether the client cannot end its reservation by sending more.
    pub(crate) fn waits_for_node(&self) -> bool {
        self.reservation.claim.is_some() || self.in_progress.is_some() || self.is_blocked
    }

    /// Gives back what the connection no longer needs, and claims what it needs next.
    #[inline]
    pub(crate) fn update_reservation(&mut self, now: Instant, id: ConnectionId, all: &mut Reservations) {
        if self.in_progress.is_some() && !self.is_blocked || self.reservation.claim.is_some() {
            return;
        }
        let (old, new) = (self.reservation, self.needed_reservation());
        if old == new {
            return;
        }
        // A command that is repeated with more room keeps its place.
        let is_repeated = matches!(new.claim, Some(Claim::Reply(ReplySize::Long | ReplySize::Longest)));
        let has_ended = old.reply_bytes.is_some() || new.request_bytes < old.request_bytes;
        if old == Reservation::default() || has_ended && !is_repeated {
            all.set((self.reserved_at, id), Reservation::default());
            (self.reserved_at, self.waited) = (now, Span(0));
        }
        self.stall.is_parked |= has_ended;
        (self.reservation, self.claimed_at) = (new, now);
        all.set((self.reserved_at, id), new);
    }

    #[inline]
    fn needed_reservation(&self) -> Reservation {
        let input = if self.needs_input { self.buffers.input().len() + self.missing_bytes() } else { 0 };
        let (announced, share) = (input + self.session.held_bytes(), self.share.request_bytes);
        // With smaller reservations, many requests would begin, and few would have the memory to end.
        let rounded = |bytes: usize| bytes.max(CLIENT_SHARE_BYTES_MIN);
        let mut request_bytes = self.reservation.request_bytes;
        if request_bytes > 0 {
            let needed = announced + self.deferred_bytes();
            request_bytes = match &self.remaining {
                Some(batch) if batch.bytes() > share || self.reply_size.is_some() => request_bytes,
                _ if needed > share => request_bytes.min(rounded(needed)),
                _ => 0,
            };
        }
        let claim = match self.remaining {
            Some(_) => self.reply_size.map(Claim::Reply),
            None => (announced > share.max(request_bytes)).then_some(Claim::Request(rounded(announced))),
        };
        Reservation { request_bytes, reply_bytes: None, claim: claim.filter(|_| self.takes_requests()) }
    }

    /// Whether a batch must wait for the room for its reply. That limits the number of large requests in
    /// progress, behind which all others have to wait.
    pub(crate) fn must_postpone(&self, batch: &ClientBatch) -> bool {
        self.has_large_request()
            && self.reservation.reply_bytes.is_none()
            && batch.bytes() > self.share.memory_bytes
            && batch.blocks_until.is_none()
            && self.session.questions.is_empty()
    }

    /// Submits a batch when there is room for its reply.
    pub(crate) fn postpone(&mut self, batch: ClientBatch) {
        self.remaining = Some(Box::new(batch));
        self.reply_size.get_or_insert(ReplySize::Short);
    }

    /// Sets the limit for the reply to a batch that is submitted.
    pub(super) fn limit_reply(&mut self, batch: &mut ClientBatch) {
        let Some(bytes) = self.reservation.reply_bytes else {
            (batch.request.reply_bytes_max, self.reply_size) =
                (lower_limits::for_large(self.share.memory_bytes), None);
            return;
        };
        batch.request.reply_bytes_max = bytes;
        // With a lower limit, the replica returns the commands that do not fit.
        let is_repeatable = bytes > READ_REPLY_BYTES
            && self.reply_size != Some(ReplySize::Longest)
            && self.session.migration.is_none()
            && !batch.is_write();
        self.repeatable = is_repeatable.then(|| Box::new(batch.clone()));
    }

    /// If a read has exceeded a limit that can be higher, treats it and the later ones as not executed.
    pub(super) fn repeat_refused_read(&mut self, mut outcome: Outcome) -> Outcome {
        let is_refusal = |value: &Value| {
            let Value::Error(error) = value else { return false };
            // The node may have added the cause.
            ErrorKind::OutOfMemory.matches(&**error) || error.starts_with(ErrorKind::ReplyTooLong.text())
        };
        if let Some(reads) = self.repeatable.take()
            && let Some(values) = outcome.values_mut()
            && let Some(count) = values.iter().take(reads.request.batch.len()).position(is_refusal)
        {
            values.truncate(count);
            let rest = ClientBatch::new(reads.request.batch.without_first(count));
            return Outcome::Partial(std::mem::take(values), Box::new(rest));
        }
        outcome
    }
}
