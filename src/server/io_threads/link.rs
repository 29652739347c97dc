//! Carries the bytes of many connections between two threads, in batches, and limits their memory.
//!
//! The node thread and an I/O thread each have one end of a link. For each connection, an end may only send
//! a *window* of bytes that the other end has not confirmed as used. So a link behaves like the buffers of a
//! socket: a side that does not read stops the other side. Every connection has a small window, and they
//! share more room for large requests and replies. Each gets only a part of the room that is left, so that
//! connections that do not read cannot keep all of it.
//!
//! This file has no I/O. `tests/simulation/threads` runs it with all possible interleavings of the two
//! threads, and with small windows.

use std::collections::VecDeque;
use std::mem;

use quorate_node::ConnectionId;

use super::{IO_SHARE_DIVISOR, IO_SHARED_BYTES, IO_WINDOW_BYTES_MAX, IO_WINDOW_BYTES_MIN};

/// The maximum size of a [`Message::Data`]. The receiver does not join large pieces: a buffer that grows
/// needs several times the memory of its window.
const PIECE_BYTES_MAX: usize = IO_WINDOW_BYTES_MAX.div_ceil(4);

/// What one end tells the other about a connection.
#[derive(Debug)]
pub(crate) enum Message<Control> {
    /// The next bytes of the connection.
    Data(Vec<u8>),
    /// This many more bytes were used and freed.
    Used(usize),
    Control(Control),
}

/// The messages that an end has collected, oldest first.
pub(crate) type Batch<Control> = Vec<(ConnectionId, Message<Control>)>;

/// The state of one connection at one end.
#[derive(Debug)]
pub(super) struct Flow {
    /// The window without the shared room, in bytes. It is equal at both ends.
    own_window: usize,
    /// The number of bytes that were sent, and not confirmed yet.
    in_flight: usize,
    /// The oldest piece that was received. It is only empty if there is no other one.
    piece: Vec<u8>,
    /// Where the unused bytes begin in `piece`.
    start: usize,
    later_pieces: VecDeque<Vec<u8>>,
    /// The number of bytes that were used and freed, and not confirmed yet.
    used: usize,
}

impl Default for Flow {
    fn default() -> Flow {
        Flow::new(IO_WINDOW_BYTES_MIN)
    }
}

impl Flow {
    pub(super) fn new(own_window: usize) -> Flow {
        Flow { own_window, in_flight: 0, piece: Vec::new(), start: 0, later_pieces: VecDeque::new(), used: 0 }
    }

    /// Handles [`Message::Data`].
    pub(super) fn receive(&mut self, bytes: Vec<u8>) {
        let last = self.later_pieces.back_mut().unwrap_or(&mut self.piece);
        if last.is_empty() {
            *last = bytes;
        } else if last.len() + bytes.len() <= IO_WINDOW_BYTES_MIN {
            last.reserve_exact(bytes.len());
            last.extend_from_slice(&bytes);
        } else {
            self.later_pieces.push_back(bytes);
        }
    }

    /// The next bytes that were received, and not used yet. More can follow when these are used.
    pub(super) fn unused(&self) -> &[u8] {
        &self.piece[self.start..]
    }

    /// The number of all bytes that were received, and not used yet.
    pub(super) fn unused_bytes(&self) -> usize {
        self.unused().len() + self.later_pieces.iter().map(Vec::len).sum::<usize>()
    }

    /// The memory for the received bytes.
    #[cfg(test)]
    pub(super) fn memory(&self) -> usize {
        self.piece.capacity() + self.later_pieces.iter().map(Vec::capacity).sum::<usize>()
    }

    /// Frees the bytes that were received, because they will not be used.
    pub(super) fn discard(&mut self) {
        (self.piece, self.start, self.later_pieces) = Default::default();
    }

    /// How much of the shared room this connection takes, in bytes.
    fn shared_bytes(&self) -> usize {
        self.in_flight.saturating_sub(self.own_window)
    }
}

/// One end of a link.
#[derive(Debug)]
pub(super) struct Link<Control> {
    batch: Batch<Control>,
    /// How much of the shared room the connections take, in bytes.
    pub(super) shared_bytes: usize,
    /// The size of the shared room, in bytes. It follows the memory of the node.
    pub(super) shared_bytes_max: usize,
}

impl<Control> Default for Link<Control> {
    fn default() -> Self {
        Link { batch: Vec::new(), shared_bytes: 0, shared_bytes_max: IO_SHARED_BYTES }
    }
}

impl<Control> Link<Control> {
    /// How many bytes of a connection can be sent now. If this is 0, [`Message::Used`] follows when the other
    /// end has used the earlier bytes.
    pub(super) fn room(&self, flow: &Flow) -> usize {
        let left_by_others = self.shared_bytes_max.saturating_sub(self.shared_bytes - flow.shared_bytes());
        // On a small node, the usual part would make a single large transfer slow.
        let least = (left_by_others / 4).min(IO_WINDOW_BYTES_MAX.div_ceil(8));
        let window = flow.own_window + least.max(left_by_others / IO_SHARE_DIVISOR);
        window.min(IO_WINDOW_BYTES_MAX).saturating_sub(flow.in_flight)
    }

    /// Adds as many of these bytes to the batch as there is room for, and returns their number.
    pub(super) fn send(&mut self, id: ConnectionId, flow: &mut Flow, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.room(flow));
        for piece in bytes[..count].chunks(PIECE_BYTES_MAX) {
            self.batch.push((id, Message::Data(piece.to_vec())));
        }
        self.set_in_flight(flow, flow.in_flight + count);
        count
    }

    /// Adds a message that follows the bytes that were sent before.
    pub(super) fn control(&mut self, id: ConnectionId, control: Control) {
        self.batch.push((id, Message::Control(control)));
    }

    /// The first `count` bytes of [`Flow::unused`] were used.
    pub(super) fn mark_used(&mut self, id: ConnectionId, flow: &mut Flow, count: usize) {
        flow.start += count;
        // Bytes are only confirmed when they are freed, so the window covers all memory of a connection.
        if flow.start >= flow.unused().len() {
            flow.piece = match flow.unused() {
                [] => flow.later_pieces.pop_front().unwrap_or_default(),
                rest => rest.to_vec(),
            };
            flow.used += mem::take(&mut flow.start);
        }
        // Most requests and replies need no confirmation, but an end that waits for room gets one.
        if flow.used >= flow.own_window / 2 {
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
