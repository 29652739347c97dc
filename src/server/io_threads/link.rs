//! Carries the bytes of many connections between two threads, in batches, and limits their memory.
//!
//! The node thread and an I/O thread each have one end of a link. For each connection, an end may only send
//! a *window* of bytes that the other end has not confirmed as used. So a link behaves like the buffers of a
//! socket: a side that does not read stops the other side. Every connection has a small window, and they
//! share more room for large requests and replies. Each gets only a part of the room that is left, so that
//! connections that do not read cannot keep all of it.
//!
//! This file has no I/O. `tests/threads` runs it with all possible interleavings of the two threads, and with
//! small windows.

use std::mem;

use quorate_node::ConnectionId;

use super::{IO_SHARE_DIVISOR, IO_SHARED_BYTES, IO_WINDOW_BYTES_MAX, IO_WINDOW_BYTES_MIN};

/// Used bytes are confirmed when there are this many, so that most requests and replies need no confirmation.
/// It is less than any window, so an end that waits for room gets a confirmation.
const CONFIRMED_BYTES_MIN: usize = IO_WINDOW_BYTES_MIN / 2;

/// What one end tells the other about a connection.
#[derive(Debug)]
pub(crate) enum Message<Control> {
    /// The next bytes of the connection.
    Data(Vec<u8>),
    /// This many more bytes were used.
    Used(usize),
    Control(Control),
}

/// The messages that an end has collected, oldest first.
pub(crate) type Batch<Control> = Vec<(ConnectionId, Message<Control>)>;

/// The state of one connection at one end.
#[derive(Debug, Default)]
pub(super) struct Flow {
    /// The number of bytes that were sent, and not confirmed yet.
    in_flight: usize,
    received: Vec<u8>,
    /// Where the unused bytes begin in `received`.
    start: usize,
    /// The number of bytes that were used, and not confirmed yet.
    used: usize,
}

impl Flow {
    /// Handles [`Message::Data`].
    pub(super) fn receive(&mut self, bytes: Vec<u8>) {
        if self.received.is_empty() {
            self.received = bytes;
        } else {
            self.received.extend_from_slice(&bytes);
        }
    }

    /// The bytes that were received, and not used yet.
    pub(super) fn unused(&self) -> &[u8] {
        &self.received[self.start..]
    }

    /// Frees the bytes that were received, because they will not be used.
    pub(super) fn discard(&mut self) {
        (self.received, self.start) = (Vec::new(), 0);
    }

    /// How much of the shared room this connection takes, in bytes.
    fn shared_bytes(&self) -> usize {
        self.in_flight.saturating_sub(IO_WINDOW_BYTES_MIN)
    }
}

/// One end of a link.
#[derive(Debug)]
pub(super) struct Link<Control> {
    batch: Batch<Control>,
    /// How much of the shared room the connections take, in bytes.
    shared_bytes: usize,
}

impl<Control> Default for Link<Control> {
    fn default() -> Self {
        Link { batch: Vec::new(), shared_bytes: 0 }
    }
}

impl<Control> Link<Control> {
    /// How many bytes of a connection can be sent now. If this is 0, [`Message::Used`] follows when the other
    /// end has used the earlier bytes.
    pub(super) fn room(&self, flow: &Flow) -> usize {
        let left_by_others = IO_SHARED_BYTES - self.shared_bytes + flow.shared_bytes();
        let window = IO_WINDOW_BYTES_MIN + left_by_others / IO_SHARE_DIVISOR;
        window.min(IO_WINDOW_BYTES_MAX).saturating_sub(flow.in_flight)
    }

    /// Adds as many of these bytes to the batch as there is room for, and returns their number.
    pub(super) fn send(&mut self, id: ConnectionId, flow: &mut Flow, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.room(flow));
        if count > 0 {
            self.batch.push((id, Message::Data(bytes[..count].to_vec())));
            self.set_in_flight(flow, flow.in_flight + count);
        }
        count
    }

    /// Adds a message that follows the bytes that were sent before.
    pub(super) fn control(&mut self, id: ConnectionId, control: Control) {
        self.batch.push((id, Message::Control(control)));
    }

    /// The first `count` bytes of [`Flow::unused`] were used.
    pub(super) fn mark_used(&mut self, id: ConnectionId, flow: &mut Flow, count: usize) {
        flow.start += count;
        // A connection keeps no memory that its window does not cover.
        if flow.start >= flow.unused().len() {
            (flow.received, flow.start) = (flow.unused().to_vec(), 0);
        }
        flow.used += count;
        if flow.used >= CONFIRMED_BYTES_MIN {
            self.batch.push((id, Message::Used(mem::take(&mut flow.used))));
        }
    }

    /// Handles [`Message::Used`].
    pub(super) fn confirm(&mut self, flow: &mut Flow, count: usize) {
        self.set_in_flight(flow, flow.in_flight - count);
    }

    /// A connection has ended.
    pub(super) fn forget(&mut self, flow: &mut Flow) {
        self.set_in_flight(flow, 0);
    }

    fn set_in_flight(&mut self, flow: &mut Flow, bytes: usize) {
        self.shared_bytes -= flow.shared_bytes();
        flow.in_flight = bytes;
        self.shared_bytes += flow.shared_bytes();
    }

    /// Whether there are messages for the other end.
    pub(super) fn has_batch(&self) -> bool {
        !self.batch.is_empty()
    }

    /// Passes the batch to `send`, unless it is empty. If the mailbox is full, `send` returns the batch, and
    /// later messages are added to it. Neither thread ever waits for the other.
    pub(super) fn flush(&mut self, send: impl FnOnce(Batch<Control>) -> Option<Batch<Control>>) {
        if self.has_batch() {
            self.batch = send(mem::take(&mut self.batch)).unwrap_or_default();
        }
    }
}
