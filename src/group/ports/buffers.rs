//! The bytes of a connection: those that were received and not parsed yet, and those that were encoded and
//! not sent yet.
//!
//! The owner of the socket appends to the input, and sends the output. The node limits the size of both: it
//! decides how much is read, and encodes no further replies while the other side does not read them.

/// Identifies a connection of this node. An id is never used for another connection. Its two highest bits are
/// the kind of the connection.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub usize);

/// Who is at the other end of a connection, and thus which part of the node owns it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionKind {
    /// A Redis client. CLIENT ID returns the id of its connection.
    Client = 0,
    /// A client of the etcd API, or one of its calls.
    Etcd = 1,
    /// A client of the monitor.
    Http = 2,
    /// Another node, of this shard or of another one.
    Peer = 3,
}

/// The position of the kind in a [`ConnectionId`].
const KIND_SHIFT: u32 = usize::BITS - 2;

impl ConnectionId {
    /// Who is at the other end.
    pub fn kind(self) -> ConnectionKind {
        use ConnectionKind::{Client, Etcd, Http, Peer};
        [Client, Etcd, Http, Peer][self.0 >> KIND_SHIFT]
    }
}

/// Assigns the ids of connections. Contains the number of the newest one.
#[derive(Debug, Default)]
pub struct ConnectionIds(usize);

impl ConnectionIds {
    /// An id that was never used.
    pub fn next(&mut self, kind: ConnectionKind) -> ConnectionId {
        // The numbers can only wrap around on a processor with 32 bits.
        self.0 = (self.0 + 1) % (1 << KIND_SHIFT);
        ConnectionId((kind as usize) << KIND_SHIFT | self.0)
    }
}

/// The result of the last read from a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Received {
    /// There may be more to read.
    More,
    /// All available bytes were read. `Node::mark_readable` is called when more
    /// arrive.
    All,
    /// The other side has closed its side of the connection, or the connection has failed: no more bytes will
    /// arrive.
    End,
}

/// Largest capacity that an empty buffer keeps, in bytes.
const KEPT_BYTES: usize = 64 << 10;

/// The bytes that a connection has received.
#[derive(Debug, Default)]
pub struct InputBuffer {
    bytes: Vec<u8>,
    /// How many of them have been parsed.
    consumed: usize,
}

impl InputBuffer {
    /// Appends bytes that were received.
    pub fn receive(&mut self, bytes: &[u8]) {
        if self.consumed == self.bytes.len() {
            clear(&mut self.bytes);
        } else {
            self.bytes.drain(..self.consumed);
        }

        self.consumed = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Makes room for this many more bytes, and for a few short arguments after them.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes + KEPT_BYTES.min((self.unparsed().len() + bytes) / 2));
    }

    /// The bytes that are not parsed yet.
    #[inline]
    pub fn unparsed(&self) -> &[u8] {
        &self.bytes[self.consumed..]
    }

    /// The present position of the parser, for [`InputBuffer::parsed_since`].
    pub fn position(&self) -> usize {
        self.consumed
    }

    /// The bytes that were parsed since `position`. Only valid if nothing was received or freed meanwhile.
    pub fn parsed_since(&self, position: usize) -> &[u8] {
        self.bytes.get(position..self.consumed).unwrap_or_default()
    }

    /// The first `count` unparsed bytes have been parsed.
    #[inline]
    pub fn consume(&mut self, count: usize) {
        self.consumed += count;
        assert!(self.consumed <= self.bytes.len(), "only what was received can be parsed");
    }

    /// Frees the memory of a large request that was parsed.
    #[inline]
    pub fn free_parsed(&mut self) {
        // The unparsed rest has to be copied, so this is done only if it is a small part of the buffer.
        if self.capacity() > KEPT_BYTES.max(4 * self.unparsed().len()) {
            self.keep_only_unparsed();
        }
    }

    /// Frees its memory if that is mostly unused, even if it is little.
    pub fn shrink(&mut self) {
        if self.capacity() > 2 * self.unparsed().len() {
            self.keep_only_unparsed();
        }
    }

    fn keep_only_unparsed(&mut self) {
        *self = InputBuffer { bytes: self.unparsed().to_vec(), consumed: 0 };
    }

    /// Its memory, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}

/// The bytes that a connection sends.
#[derive(Debug, Default)]
pub struct OutputBuffer {
    bytes: Vec<u8>,
    /// How many of them have been sent.
    sent: usize,
}

impl OutputBuffer {
    /// The vector to which output is appended.
    pub fn writer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// The bytes that were not sent yet.
    #[inline]
    pub fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    /// The first `count` unsent bytes have been sent.
    ///
    /// The memory of sent bytes is reused when there are more sent than unsent bytes. Waiting until the
    /// buffer is empty is not enough: replies can be added as fast as the other side reads them.
    pub fn mark_sent(&mut self, count: usize) {
        self.sent += count;
        let unsent = self.bytes.len() - self.sent;

        if unsent == 0 {
            clear(&mut self.bytes);
            self.sent = 0;
        } else if self.sent > unsent {
            self.bytes.drain(..self.sent);
            self.sent = 0;
            self.bytes.shrink_to(KEPT_BYTES.max(2 * unsent));
        }
    }

    /// Frees its memory if that is mostly unused, even if it is little.
    pub fn shrink(&mut self) {
        if self.capacity() > 2 * self.unsent().len() {
            *self = OutputBuffer { bytes: self.unsent().to_vec(), sent: 0 };
        }
    }

    /// Its memory, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}

/// Input and output of a connection.
#[derive(Debug, Default)]
pub struct Buffers {
    input: InputBuffer,
    output: OutputBuffer,
}

impl Buffers {
    /// See [`InputBuffer::receive`].
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.receive(bytes);
    }

    /// See [`InputBuffer::reserve`].
    pub fn reserve_input(&mut self, bytes: usize) {
        self.input.reserve(bytes);
    }

    /// Input that is not parsed yet.
    pub fn input(&self) -> &[u8] {
        self.input.unparsed()
    }

    /// See [`InputBuffer::position`].
    pub fn position(&self) -> usize {
        self.input.position()
    }

    /// See [`InputBuffer::parsed_since`].
    pub fn parsed_since(&self, position: usize) -> &[u8] {
        self.input.parsed_since(position)
    }

    /// The first `count` bytes of the input have been parsed.
    pub fn consume(&mut self, count: usize) {
        self.input.consume(count);
    }

    /// See [`InputBuffer::free_parsed`].
    pub fn free_parsed(&mut self) {
        self.input.free_parsed();
    }

    /// The memory of both buffers, in bytes.
    pub fn capacity(&self) -> usize {
        self.input.capacity() + self.output.capacity()
    }

    /// Frees the memory of a buffer that is mostly unused, even if it is small.
    pub fn shrink(&mut self) {
        self.input.shrink();
        self.output.shrink();
    }

    /// Frees all memory if there is neither input nor output.
    pub fn free_empty(&mut self) {
        if self.input().is_empty() && self.unsent().is_empty() {
            *self = Buffers::default();
        }
    }

    /// The buffer to which output is appended.
    pub fn output(&mut self) -> &mut Vec<u8> {
        self.output.writer()
    }

    /// Input and output at once, to encode replies while a request is parsed.
    pub fn both(&mut self) -> (&[u8], &mut Vec<u8>) {
        (self.input.unparsed(), self.output.writer())
    }

    /// Output that was not sent yet.
    pub fn unsent(&self) -> &[u8] {
        self.output.unsent()
    }

    /// See [`OutputBuffer::mark_sent`].
    pub fn mark_sent(&mut self, count: usize) {
        self.output.mark_sent(count);
    }
}

/// Empties a buffer, and frees its memory if the capacity exceeds [`KEPT_BYTES`].
fn clear(buffer: &mut Vec<u8>) {
    buffer.clear();
    if buffer.capacity() > KEPT_BYTES {
        *buffer = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_kept_until_it_is_parsed() {
        let mut buffers = Buffers::default();
        buffers.receive(b"GET a");
        buffers.consume(4);
        buffers.receive(b"bc");
        assert_eq!(buffers.input(), b"abc");
        buffers.consume(3);
        buffers.receive(b"x");
        assert_eq!(buffers.input(), b"x");
        buffers.receive(&[b'x'; 2 * KEPT_BYTES]);
        buffers.consume(2 * KEPT_BYTES);
        buffers.free_parsed();
        assert_eq!(buffers.input(), b"x", "the rest is kept");
        buffers.consume(1);
        buffers.free_parsed();
        assert!(buffers.input.capacity() <= 1, "{}", buffers.input.capacity());
    }

    #[test]
    fn output_is_kept_until_it_is_sent() {
        let mut buffers = Buffers::default();
        buffers.output().extend(0..200);
        buffers.mark_sent(50);
        buffers.output().push(200);
        assert_eq!((buffers.unsent().len(), buffers.unsent()[0]), (151, 50));
        buffers.mark_sent(100);
        assert_eq!(buffers.unsent().first(), Some(&150));
        buffers.mark_sent(51);
        assert!(buffers.unsent().is_empty() && buffers.output.bytes.is_empty());
    }
}
