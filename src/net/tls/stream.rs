//! Encrypts and decrypts the data of a stream.
//!
//! Memory is bounded: rustls buffers at most 64 KiB of output, and decrypts the next record only after the
//! previous one was read.

use std::io::{
    ErrorKind, Read, Write, {self},
};
use std::mem;

use rustls::Connection;

use super::HANDSHAKE_RECORD;
use super::client_hello::PendingHello;
use super::error::explained;
use super::subject::Subject;

/// The reply to a client that does not use TLS. Redis clients show it as an error.
const PLAIN_TEXT_REPLY: &[u8] = b"-ERR this port requires TLS; with redis-cli, use --tls\r\n";

/// Maximum number of bytes to read and discard before a connection is closed. If there were unread input, the
/// operating system would reset the connection, and the other side might not receive the last output.
const DISCARDED_BYTES_MAX: usize = 64 << 10;

/// A stream with TLS. It works with streams that block and with those that do not.
///
/// If `write` returns `WouldBlock`, the next call must begin with the same bytes: they may be encrypted and
/// partly written already, but are only reported as written when the stream has accepted all of them. So the
/// caller knows which bytes remain to be sent, as without TLS.
#[derive(Debug)]
pub struct TlsStream<S: Read + Write> {
    stream: S,
    session: Connection,
    /// Set until a server has the first message of the client. Then `session` is replaced.
    hello: Option<Box<PendingHello>>,
    /// Number of bytes that were encrypted, but not reported as written to the caller.
    unreported: usize,
    /// Whether this is the server, and has received nothing from the client yet.
    awaits_client: bool,
    /// Whether there may be more to read although the last read did not fill its buffer.
    may_have_more: bool,
}

impl<S: Read + Write> TlsStream<S> {
    pub(super) fn new(stream: S, session: Connection, hello: Option<PendingHello>) -> TlsStream<S> {
        let awaits_client = matches!(session, Connection::Server(_));
        TlsStream {
            stream,
            session,
            hello: hello.map(Box::new),
            unreported: 0,
            awaits_client,
            may_have_more: true,
        }
    }

    /// The underlying stream.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    /// The underlying stream, to register it for events.
    pub fn stream_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Whether the handshake is not complete.
    pub fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// The common name in the certificate that the other side has proved to own. `None` during the handshake.
    pub fn certificate_name(&self) -> Option<String> {
        let chain = self.session.peer_certificates().filter(|_| !self.is_handshaking())?;
        Subject::of(chain.first()?)?.common_name
    }

    /// Continues the handshake with what has arrived. Returns whether it is complete.
    ///
    /// # Errors
    ///
    /// Why the connection cannot be used.
    pub fn handshake(&mut self) -> io::Result<bool> {
        let outcome = self.continue_handshake();
        match outcome {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// Exchanges messages until the handshake is complete. Returns `WouldBlock` if the other side has to send
    /// more before that.
    fn continue_handshake(&mut self) -> io::Result<()> {
        loop {
            match self.send() {
                // `WouldBlock` is not an error here: the other side may have to write before it reads. The
                // rest is sent with the next output.
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
            if !self.session.is_handshaking() {
                return Ok(());
            }
            if !self.receive()? {
                let reason = "the other side has closed the connection during the TLS handshake";
                return Err(io::Error::new(ErrorKind::UnexpectedEof, reason));
            }
        }
    }

    /// Whether there may be more to read although the last read did not fill its buffer. Such data can be
    /// buffered here, where no socket event reports it, so the caller must read again.
    pub fn may_have_more(&self) -> bool {
        self.may_have_more
    }

    /// Tells the other side that nothing more will be written.
    pub fn end_output(&mut self) {
        self.session.send_close_notify();
        // If this fails, the other side still detects the end of the TCP connection.
        let _ = self.send();
    }

    /// Writes the encrypted bytes to the underlying stream.
    fn send(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut self.stream) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads once from the underlying stream, and decrypts the records that are complete. Returns `false` at
    /// the end of the stream.
    fn receive(&mut self) -> io::Result<bool> {
        let mut input = Input { stream: &mut self.stream, is_drained: false, is_plain_text: false };
        let count = match &mut self.hello {
            Some(hello) => hello.read(&mut input)?,
            None => self.session.read_tls(&mut input)?,
        };
        self.may_have_more = !input.is_drained;
        if mem::take(&mut self.awaits_client) && input.is_plain_text {
            self.reject_plain_text();
            return Err(io::Error::new(ErrorKind::InvalidData, "the other side does not use TLS"));
        }
        let processed = self.process_hello().and_then(|()| self.session.process_new_packets());
        // Sends messages of the TLS protocol itself, such as alerts. What cannot be written now is sent with
        // the next output.
        let _ = self.send();
        match processed {
            Ok(state) => {
                // The caller must read once more to find the end of the stream.
                self.may_have_more |= state.peer_has_closed();
                Ok(count > 0)
            }
            Err(error) => {
                self.discard_input();
                Err(explained(&error))
            }
        }
    }

    /// Begins the session of a server, if the first message of the client has just become complete.
    fn process_hello(&mut self) -> Result<(), rustls::Error> {
        let Some(hello) = &mut self.hello else { return Ok(()) };
        let session = hello.session(&mut self.stream).inspect_err(|_| self.hello = None)?;
        if let Some(session) = session {
            (self.session, self.hello) = (session.into(), None);
        }
        Ok(())
    }

    /// The curve of the key exchange.
    #[cfg(test)]
    pub(super) fn group(&self) -> Option<rustls::NamedGroup> {
        self.session.negotiated_key_exchange_group().map(rustls::crypto::SupportedKxGroup::name)
    }

    /// Replies to a client that does not use TLS.
    fn reject_plain_text(&mut self) {
        // Without this, `drop` would send a TLS alert.
        self.awaits_client = true;
        // Errors are ignored, because the connection is closed next.
        let _ = self.stream.write(PLAIN_TEXT_REPLY);
        self.discard_input();
    }

    /// Reads the remaining input before a server closes the connection; see [`DISCARDED_BYTES_MAX`].
    fn discard_input(&mut self) {
        if matches!(self.session, Connection::Client(_)) {
            return;
        }
        let mut buffer = [0; 4 << 10];
        for _ in 0..DISCARDED_BYTES_MAX / buffer.len() {
            if !matches!(self.stream.read(&mut buffer), Ok(1..)) {
                return;
            }
        }
    }
}

impl<S: Read + Write> Read for TlsStream<S> {
    /// Returns bytes that are already decrypted, or else the content of the next records. 0 means the end of
    /// the stream, even without a `close_notify` alert: a truncated request or reply is detected by its
    /// parser.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.may_have_more = true;
        loop {
            match self.session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.receive()?,
                outcome => return outcome,
            };
        }
    }
}

impl<S: Read + Write> Write for TlsStream<S> {
    /// After `WouldBlock`, sends the rest of the same bytes, without encrypting them again.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send()?;
        if self.unreported == 0 {
            self.unreported = self.session.writer().write(bytes)?;
            self.send()?;
        }
        Ok(mem::take(&mut self.unreported))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send()
    }
}

impl<S: Read + Write> Drop for TlsStream<S> {
    fn drop(&mut self) {
        // Do not send a TLS alert to a client that has sent nothing, or does not use TLS.
        if !self.awaits_client {
            self.end_output();
        }
    }
}

/// The underlying stream, with the results of the last read by rustls.
struct Input<'a, S> {
    stream: &'a mut S,
    /// Whether the last read did not fill its buffer.
    is_drained: bool,
    /// Whether the bytes of the last read do not begin like a TLS connection.
    is_plain_text: bool,
}

impl<S: Read> Read for Input<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = loop {
            match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                outcome => break outcome?,
            }
        };
        self.is_drained = count < buffer.len();
        self.is_plain_text = count > 0 && buffer[0] != HANDSHAKE_RECORD;
        Ok(count)
    }
}
