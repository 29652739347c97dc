//! A non-blocking connection, and what the event loop has reported about it.

use std::io::{
    ErrorKind, Read, Write, {self},
};
use std::mem;
use std::os::fd::{AsFd, BorrowedFd};

use mio::event::Event;
use mio::{Registry, Token};

use super::address::Stream;
use super::tls::is_tls;

/// A connection, and whether it can be read and written without waiting.
#[derive(Debug)]
pub struct Socket {
    stream: Stream,
    is_readable: bool,
    is_writable: bool,
    /// Whether the event loop has reported that the other side will send nothing more. It reports this only
    /// once, so the socket remains readable until the end of the stream was read.
    is_ending: bool,
    /// Whether no bytes have arrived yet on a connection without TLS. The first bytes show whether the other
    /// side uses TLS.
    awaits_plain_text: bool,
    /// Whether received data is acknowledged at once.
    has_no_delayed_acks: bool,
    /// How many more bytes of output may be dropped; see [`Socket::drop_output_after_close`].
    droppable_bytes: usize,
    /// Whether a write has failed because the other side has closed the connection.
    is_output_closed: bool,
}

impl Socket {
    /// Takes over a stream and registers it.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn new(mut stream: Stream, registry: &Registry, token: Token) -> io::Result<Socket> {
        stream.register(registry, token)?;
        let awaits_plain_text = !stream.is_handshaking();
        Ok(Socket {
            stream,
            is_readable: false,
            is_writable: false,
            is_ending: false,
            awaits_plain_text,
            has_no_delayed_acks: false,
            droppable_bytes: 0,
            is_output_closed: false,
        })
    }

    /// From now on, acknowledges received data at once, and not together with the response or after 40 ms.
    /// Many HTTP clients send the head and the body of a request separately, and the second part only when
    /// the first is acknowledged (Nagle's algorithm).
    pub fn disable_delayed_acks(&mut self) {
        self.has_no_delayed_acks = true;
    }

    /// After the other side has closed the connection, writes of up to `bytes_max` in total succeed without
    /// an effect. So the caller continues with the requests that were sent before.
    pub fn drop_output_after_close(&mut self, bytes_max: usize) {
        self.droppable_bytes = bytes_max;
    }

    /// Records an event of the event loop. Returns whether there is room to write again.
    pub fn record_event(&mut self, event: &Event) -> bool {
        let was_writable = self.is_writable;
        self.is_readable |= event.is_readable() || event.is_read_closed();
        self.is_writable |= event.is_writable() || event.is_write_closed();
        self.is_ending |= event.is_read_closed();
        self.is_writable && !was_writable
    }

    /// Requests an event for the time when there is room to write, unless there is room now. Call this when
    /// [`Socket::is_writable`] has changed.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn await_room(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.stream.await_room(registry, token, !self.is_writable)
    }

    /// Whether the other side will send nothing more. Received data may still be unread.
    pub fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// Whether there may be something to read. If not, an event will report new data.
    pub fn is_readable(&self) -> bool {
        self.is_readable
    }

    /// Whether there may be room to write. If not, an event will report room.
    pub fn is_writable(&self) -> bool {
        self.is_writable
    }

    /// Checks whether the connection was opened. To be called when the socket becomes writable.
    ///
    /// # Errors
    ///
    /// Why the connection could not be opened.
    pub fn check(&self) -> io::Result<()> {
        self.stream.check()
    }

    /// Whether a TLS handshake has to be completed with [`Socket::handshake`] before anything else.
    pub fn is_handshaking(&self) -> bool {
        self.stream.is_handshaking()
    }

    /// Continues the TLS handshake after an event. Returns whether it is complete.
    ///
    /// # Errors
    ///
    /// Why the connection cannot be used.
    pub fn handshake(&mut self) -> io::Result<bool> {
        let is_complete = self.stream.handshake()?;
        // The handshake may have received the data that follows it. The event loop does not report that data
        // again, so the next step is to read.
        (self.is_readable, self.is_writable) = (is_complete, is_complete);
        Ok(is_complete)
    }

    /// The common name in the verified certificate of the other side, if it has one.
    pub fn certificate_name(&self) -> Option<String> {
        if let Stream::Tls(stream) = &self.stream { stream.certificate_name() } else { None }
    }

    /// The machine of the other side, for log messages.
    pub fn remote_host(&self) -> String {
        self.stream.remote_machine()
    }

    /// Reads once. Returns the number of bytes, 0 if nothing has arrived, or `None` at the end of the stream.
    ///
    /// # Errors
    ///
    /// The error of the operating system, or `InvalidData` if only one side uses TLS, or uses it wrongly.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        match self.stream.read(buffer) {
            Ok(0) => Ok(None),
            Ok(count) => {
                if mem::take(&mut self.awaits_plain_text) && is_tls(&buffer[..count]) {
                    let reason = "the other side uses TLS, but this port does not";
                    return Err(io::Error::new(ErrorKind::InvalidData, reason));
                }
                // If the read did not fill the buffer, the socket is empty.
                self.is_readable = self.is_ending || count == buffer.len() || self.stream.may_have_more();
                // Clients with HTTP/2 do not wait: they send everything at once (`TCP_NODELAY`).
                self.has_no_delayed_acks &= !buffer[..count].starts_with(b"PRI * HTTP/2");
                if self.has_no_delayed_acks {
                    self.stream.acknowledge();
                }
                Ok(Some(count))
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.is_readable = false;
                Ok(Some(0))
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Some(0)),
            Err(error) => Err(error),
        }
    }

    /// Writes once, and returns how many bytes the operating system has taken: 0 if the socket is full or the
    /// call was interrupted. `bytes` must not be empty. With TLS, a call after 0 must begin with the same
    /// bytes.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_output_closed {
            return self.drop_output(bytes.len(), ErrorKind::BrokenPipe.into());
        }
        match self.stream.write(bytes) {
            Ok(0) => Err(ErrorKind::WriteZero.into()),
            Ok(count) => Ok(count),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.is_writable = false;
                Ok(0)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(0),
            Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                self.drop_output(bytes.len(), error)
            }
            Err(error) => Err(error),
        }
    }

    /// Drops `count` bytes that cannot be written because of `error`, if the limit allows it.
    fn drop_output(&mut self, count: usize, error: io::Error) -> io::Result<usize> {
        self.droppable_bytes = self.droppable_bytes.checked_sub(count).ok_or(error)?;
        self.is_output_closed = true;
        Ok(count)
    }

    /// Closes the write direction. The socket can still be read.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn end_output(&mut self) -> io::Result<()> {
        self.stream.end_output()
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    use mio::{Events, Poll};

    use super::*;

    fn pair() -> (Poll, Socket, UnixStream) {
        let poll = Poll::new().unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let stream = Stream::Unix(mio::net::UnixStream::from_std(ours));
        let socket = Socket::new(stream, poll.registry(), Token(1)).unwrap();
        (poll, socket, theirs)
    }

    fn wait(poll: &mut Poll, socket: &mut Socket) {
        let mut events = Events::with_capacity(4);
        poll.poll(&mut events, Some(Duration::from_secs(5))).unwrap();
        for event in &events {
            socket.record_event(event);
        }
    }

    #[test]
    fn an_end_that_is_reported_together_with_the_last_bytes_is_not_missed() {
        let (mut poll, mut socket, mut theirs) = pair();
        theirs.write_all(b"bye").unwrap();
        drop(theirs);
        wait(&mut poll, &mut socket);
        let mut buffer = [0; 100];
        assert_eq!(socket.read(&mut buffer).unwrap(), Some(3));
        assert!(socket.is_readable());
        assert_eq!(socket.read(&mut buffer).unwrap(), None);
    }

    #[test]
    fn a_client_that_uses_tls_is_recognized() {
        for (first, second, is_error) in [("\x16\x03\x01\x02", "", true), ("PING", "\x16\x03\x01", false)] {
            let (mut poll, mut socket, mut theirs) = pair();
            let mut read = |bytes: &str| {
                theirs.write_all(bytes.as_bytes()).unwrap();
                wait(&mut poll, &mut socket);
                socket.read(&mut [0; 100])
            };
            assert_eq!(read(first).is_err(), is_error);
            assert!(is_error || read(second).is_ok(), "only the first bytes count");
        }
    }

    #[test]
    fn there_is_an_event_for_room_only_after_the_socket_was_full() {
        let (mut poll, mut socket, mut theirs) = pair();
        wait(&mut poll, &mut socket);
        socket.await_room(poll.registry(), Token(1)).unwrap();
        assert_eq!(socket.write(b"short").unwrap(), 5);
        theirs.read_exact(&mut [0; 5]).unwrap();
        let mut events = Events::with_capacity(4);
        poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
        assert!(events.is_empty(), "{events:?}");

        let mut written = 0;
        while socket.is_writable() {
            written += socket.write(&[5; 100_000]).unwrap();
        }
        socket.await_room(poll.registry(), Token(1)).unwrap();
        theirs.read_exact(&mut vec![0; written]).unwrap();
        wait(&mut poll, &mut socket);
        assert!(socket.is_writable());
    }
}
