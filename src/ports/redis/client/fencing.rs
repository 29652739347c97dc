//! Finds the requests that have arrived before an error is sent; see [`crate::write_fence`].

use super::Client;
use crate::write_fence::FencePhase;

/// A client that has sent more bytes than this may still be sending its pipeline when it gets an error.
const SHORT_PIPELINE_BYTES_MAX: u64 = 16 << 10;

impl Client {
    /// Whether the connection must end, because later requests may belong to a pipeline that has got
    /// `LOADING`. Libraries repeat all of it, so they would run twice.
    #[inline]
    pub(super) fn closes_after_loading(&self) -> bool {
        self.session.fence.has_refused_all() && self.totals.input_bytes > SHORT_PIPELINE_BYTES_MAX
    }

    /// To be called once in a turn, after the replies are written and before they are sent.
    #[inline]
    pub(crate) fn advance_fence(&mut self) {
        match self.session.fence.phase {
            FencePhase::Raised if !self.session.awaits_reply() => self.begin_receiving(),
            FencePhase::Receiving { backlog_bytes } => self.continue_receiving(backlog_bytes),
            _ => {}
        }
    }

    /// The first `count` bytes of the output were sent.
    #[inline]
    pub(crate) fn mark_sent(&mut self, count: usize) {
        self.output.mark_sent(count);
        self.session.fence.note_sent(count, || self.input.unparsed_bytes());
    }

    #[cold]
    fn begin_receiving(&mut self) {
        // Requests may have arrived during this turn, which can have been long.
        self.input.mark_readable();
        if !self.input.has_more_requests() {
            return self.begin_sending();
        }

        self.output.hold();
        self.input.begin_backlog();
        self.session.fence.phase = FencePhase::Receiving { backlog_bytes: self.input.backlog_bytes() };
    }

    /// Releases the output when the socket is empty, or the last turn had no room for its requests.
    #[cold]
    fn continue_receiving(&mut self, bytes_before: usize) {
        let backlog_bytes = self.input.backlog_bytes();
        if backlog_bytes > bytes_before && self.input.fills_backlog() {
            self.session.fence.phase = FencePhase::Receiving { backlog_bytes };
            return;
        }

        self.input.let_backlog_grow(false);
        self.output.release();
        self.begin_sending();
    }

    fn begin_sending(&mut self) {
        // After CLIENT REPLY OFF, there is nothing to send.
        self.session.fence.phase = match self.output.unsent_bytes() {
            0 => FencePhase::Sent { input_bytes: self.input.unparsed_bytes() },
            output_bytes => FencePhase::Sending { output_bytes },
        };
    }
}
