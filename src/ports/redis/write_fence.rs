//! Refuses the writes that a client has sent before it could know that an earlier command has failed.
//!
//! Applications send `LRANGE` and `LTRIM` together, because the read cannot fail in Redis. So after an error
//! at a limit that Redis lacks, the writes that arrive before the error is sent get an error, too. The
//! connection stays open: after a close, libraries would repeat the whole pipeline.
//!
//! This file covers the requests that were not parsed yet, and `client::next_step` the rest of the batch.
//!
//! # Known limitations
//!
//! * Before cluster version 9, a write in the same log entry as the refused command is executed.
//! * The protocol does not mark the end of a pipeline, so its later writes run if they arrive later.

use quorate_commands::Refusal;

/// Whether an error makes the writes behind its command fail.
pub(crate) fn stops_writes(error: &str) -> bool {
    Refusal::of(error).is_some_and(Refusal::is_at_own_limit)
}

/// Whether the writes of a connection are refused, and until when. The states follow each other.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum WriteFence {
    /// Writes are executed.
    #[default]
    Down,
    /// The error may still wait for other replies of its batch.
    Raised,
    /// The output is held while the requests in the socket are received. The backlog had this size in the
    /// last turn, in bytes.
    Receiving { backlog_bytes: usize },
    /// The error is sent with this many bytes of output.
    Sending { output_bytes: usize },
    /// The requests that begin within this many bytes of input have arrived before the error was sent.
    Sent { input_bytes: usize },
}

impl WriteFence {
    #[inline]
    pub(crate) fn is_up(&self) -> bool {
        !matches!(self, WriteFence::Down)
    }

    pub(crate) fn is_receiving(&self) -> bool {
        matches!(self, WriteFence::Receiving { .. })
    }

    /// Records an error reply.
    pub(crate) fn note_error(&mut self, error: &str) {
        if stops_writes(error) && !self.is_receiving() {
            *self = WriteFence::Raised;
        }
    }

    /// Records that `count` bytes of output were sent. `unparsed` returns the size of the received input.
    #[inline]
    pub(crate) fn note_sent(&mut self, count: usize, unparsed: impl FnOnce() -> usize) {
        let WriteFence::Sending { output_bytes } = *self else { return };

        *self = match output_bytes.saturating_sub(count) {
            0 => WriteFence::Sent { input_bytes: unparsed() },
            output_bytes => WriteFence::Sending { output_bytes },
        };
    }

    /// Records that `count` bytes of input were parsed. To be called before their request is handled.
    #[inline]
    pub(crate) fn note_parsed(&mut self, count: usize) {
        let WriteFence::Sent { input_bytes } = *self else { return };

        *self = match input_bytes {
            0 => WriteFence::Down,
            _ => WriteFence::Sent { input_bytes: input_bytes.saturating_sub(count) },
        };
    }
}
