//! The input side of a connection: the bytes that were received, and whether more can follow.

use quorate_group::{InputBuffer, Received};
use quorate_wire::resp::RequestParser;

use crate::backlog::Backlog;

/// How much input is discarded after an error that ends the connection, in bytes. Many clients read the error
/// only after they have sent the whole request, so this is the length of a long value.
const DISCARDED_BYTES_MAX: usize = 16 << 20;

/// The input side of a connection. Bytes go from the socket to the buffer, through the backlog if one exists.
#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) buffer: InputBuffer,
    pub(super) parser: RequestParser,
    /// Whether the buffer contains no complete request. Only then does it get more.
    pub(super) needs_more: bool,
    /// What the next read from the socket finds. The end is recorded here only after the backlog is empty.
    socket: Received,
    /// Whether the operating system has reported that the client closed its side of the connection. There may
    /// still be unread input.
    is_closed: bool,
    /// Whether a batch was submitted after the close.
    is_draining: bool,
    backlog: Option<Box<Backlog>>,
    /// Set after a protocol error or `refuse_rest`: how many more bytes are read and discarded. If the
    /// connection were closed while the client is still sending, it would be reset, and the client would not
    /// get the error.
    bytes_to_discard: Option<usize>,
}

/// The socket.
impl Input {
    pub(super) fn new() -> Input {
        Input {
            buffer: InputBuffer::default(),
            parser: RequestParser::new(),
            needs_more: true,
            socket: Received::All,
            is_closed: false,
            is_draining: false,
            backlog: None,
            bytes_to_discard: None,
        }
    }

    pub(super) fn mark_readable(&mut self) {
        if !self.has_ended() {
            self.socket = Received::More;
        }
    }

    pub(crate) fn mark_closed(&mut self) {
        self.is_closed = true;
    }

    /// Whether the last byte of the client is in the buffer.
    pub(super) fn has_ended(&self) -> bool {
        self.socket == Received::End
    }

    /// Whether the client has closed its side of the connection.
    pub(crate) fn has_closed(&self) -> bool {
        self.is_closed || self.has_ended()
    }

    /// Some of the input is submitted as a batch.
    pub(super) fn note_batch(&mut self) {
        self.is_draining = self.has_closed();
    }

    /// Whether the client has closed its side, and has had a batch since.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining
    }

    fn is_readable(&self) -> bool {
        self.socket == Received::More
    }

    /// Whether the socket may have more requests.
    pub(crate) fn has_more_requests(&self) -> bool {
        self.is_readable() && !self.is_discarded()
    }

    /// Whether the socket or the backlog may have more bytes.
    pub(super) fn can_read(&self) -> bool {
        self.is_readable() || self.backlog.is_some()
    }

    /// Whether a read from the socket is of use although the buffer may contain complete requests.
    pub(super) fn can_read_ahead(&self) -> bool {
        // Of a closed connection, only the first request gets a reply.
        let is_useful = !self.is_closed || self.buffer.unparsed().is_empty();
        is_useful && self.is_readable() && self.backlog.is_none()
    }

    /// Takes bytes from the socket. `has_room`: whether memory is reserved for the present request.
    pub(super) fn receive(&mut self, bytes: &[u8], received: Received, has_room: bool) {
        let Some(backlog) = &mut self.backlog else {
            self.socket = received;
            return self.append(bytes, has_room);
        };

        backlog.push(bytes);
        backlog.has_ended |= received == Received::End;
        self.is_closed |= backlog.has_ended;
        self.socket = if received == Received::End { Received::All } else { received };
    }

    fn append(&mut self, bytes: &[u8], has_room: bool) {
        // Allocate all the space at once: each reallocation would copy the buffer while other clients wait.
        if has_room && self.missing_bytes() > 0 {
            self.buffer.reserve(self.missing_bytes());
        }

        self.buffer.receive(bytes);
        self.needs_more = false;
    }

    /// If a request was received in part: how many bytes of its current argument are missing.
    pub(super) fn missing_bytes(&self) -> usize {
        self.parser.lacking(self.buffer.unparsed().len())
    }

    /// The size that a request which was received in part is known to reach, in bytes.
    pub(super) fn announced_bytes(&self) -> usize {
        if self.needs_more { self.buffer.unparsed().len() + self.missing_bytes() } else { 0 }
    }
}

/// The backlog.
impl Input {
    pub(super) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_deref()
    }

    pub(super) fn backlog_bytes(&self) -> usize {
        self.backlog().map_or(0, Backlog::len)
    }

    /// The size of the requests that were received and not parsed, in bytes.
    pub(super) fn unparsed_bytes(&self) -> usize {
        self.buffer.unparsed().len() + self.backlog_bytes()
    }

    /// Receives further requests although the buffer takes none.
    pub(crate) fn begin_backlog(&mut self) {
        self.backlog.get_or_insert_default().is_growing = true;
    }

    /// Whether the backlog takes bytes from the socket now.
    pub(super) fn fills_backlog(&self) -> bool {
        self.is_readable() && self.backlog().is_some_and(|backlog| backlog.is_growing)
    }

    /// Sets whether the backlog grows, if there is one.
    pub(super) fn let_backlog_grow(&mut self, is_growing: bool) {
        if let Some(backlog) = &mut self.backlog {
            backlog.is_growing = is_growing;
        }
    }

    /// Moves up to `count` bytes from the backlog to the buffer.
    pub(super) fn take_from_backlog(&mut self, count: usize, has_room: bool) {
        let bytes = self.backlog.as_mut().expect("there is a backlog").take(count);
        self.append(&bytes, has_room);
    }

    /// Lets the bytes go directly to the buffer again, if the backlog is empty.
    pub(super) fn end_empty_backlog(&mut self) {
        let ended = self.backlog.take_if(|backlog| backlog.len() == 0);

        if ended.is_some_and(|backlog| backlog.has_ended) {
            self.socket = Received::End;
            self.needs_more = false;
        }
    }
}

/// After an error that ends the connection.
impl Input {
    /// Discards all further input.
    pub(super) fn begin_discarding(&mut self) {
        self.bytes_to_discard = Some(DISCARDED_BYTES_MAX);
    }

    pub(super) fn drop_backlog(&mut self) {
        self.backlog = None;
    }

    pub(crate) fn is_discarded(&self) -> bool {
        self.bytes_to_discard.is_some()
    }

    /// Empties the buffer if the input is discarded.
    pub(super) fn discard(&mut self) {
        let Some(left) = &mut self.bytes_to_discard else { return };

        let count = self.buffer.unparsed().len();
        self.buffer.consume(count);
        *left = left.saturating_sub(count);
    }

    /// Stops to wait for the end of the input, so that the connection is closed.
    pub(crate) fn stop_discarding(&mut self) {
        self.bytes_to_discard = Some(0);
    }

    /// Whether the connection must stay open, so that the client can finish sending.
    pub(super) fn awaits_end(&self) -> bool {
        !self.has_ended() && self.bytes_to_discard.is_some_and(|bytes| bytes > 0)
    }
}
