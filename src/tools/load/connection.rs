//! A connection: its pipeline of pending requests, and its input and output buffers.
//!
//! A lost connection is reopened after a delay, which doubles with each consecutive failure. After too many
//! failures, the connection is abandoned.
//!
//! The connection registers for write events only while the socket's buffer is full. For Unix sockets, the
//! kernel reports a write event whenever the server reads, and each would cost a turn of the event loop.

use std::collections::VecDeque;
use std::fmt;
use std::io::{
    ErrorKind, Read, Write, {self},
};

use mio::event::Event;
use mio::{Interest, Registry, Token};
use quorate_base::limits::LOAD_REPLY_BYTES_MAX;
use quorate_net::{Address, Stream, TlsConnector};
use quorate_runtime::Clock;
use quorate_wire::resp::{ReplyError, ReplyView};

use super::plan::{Kind, Plan, Secret};
use super::wait::Wait;

/// Delay before the first attempt to reopen a connection, in nanoseconds.
const RETRY_DELAY_MIN: u64 = 10_000_000;

/// Maximum delay between attempts, in nanoseconds.
const RETRY_DELAY_MAX: u64 = 1_000_000_000;

/// Maximum number of consecutive failures before a connection is abandoned.
const FAILURES_MAX: u32 = 12;

/// A request without a reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    pub(super) kind: Kind,
    pub(super) key: u32,
    /// How often it has got `MOVED`.
    pub(super) redirections: u8,
    /// Whether the request is a part of the measurement.
    pub(super) is_measured: bool,
    /// When the request was sent, or its scheduled time, in nanoseconds.
    pub(super) since: u64,
    /// The number of the value to write, and the index of the request in the history, if there is one.
    pub(super) index: u64,
}

/// Why a connection was lost.
#[derive(Debug)]
pub(super) enum ConnectionError {
    Closed,
    Failed(io::Error),
    InvalidReply(ReplyError),
    /// A reply without a request.
    UnexpectedReply(String),
    ReplyTooLong,
    /// The server did not accept the user or the password.
    Rejected(String),
    Timeout,
}

impl fmt::Display for ConnectionError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectionError::Closed => write!(formatter, "the server closed the connection"),
            ConnectionError::Failed(error) => write!(formatter, "{error}"),
            ConnectionError::InvalidReply(error) => {
                write!(formatter, "the server sent {error}; is this a Redis port?")
            }
            ConnectionError::UnexpectedReply(text) => {
                write!(formatter, "the server sent a reply without a request: {text}")
            }
            ConnectionError::ReplyTooLong => {
                write!(formatter, "the server sent a reply of more than {LOAD_REPLY_BYTES_MAX} bytes")
            }
            ConnectionError::Rejected(text) => write!(formatter, "{text}"),
            ConnectionError::Timeout => write!(formatter, "the server did not reply in time"),
        }
    }
}

#[derive(Debug)]
enum ConnectionState {
    Closed {
        /// When to open the connection, in nanoseconds.
        retry_at: u64,
    },
    Connecting(Stream),
    Open {
        stream: Stream,
        /// Whether the connection is registered for write events.
        wants_write: bool,
    },
    /// The connection has failed too often, and is only opened again if a redirection names its server.
    Abandoned,
}

/// The result of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Readiness {
    /// The connection is open now.
    Connected,
    /// There may be replies to read.
    Readable,
    None,
}

#[derive(Debug)]
pub(super) struct Connection {
    address: Address,
    token: Token,
    state: ConnectionState,
    /// Failures since the last reply.
    failures: u32,
    pending: VecDeque<Pending>,
    /// The start of an incomplete reply.
    input: Vec<u8>,
    /// The encoded request that authenticates.
    login: Secret,
    /// Whether the reply to `login` has not arrived yet.
    awaits_login: bool,
    wait: Wait,
    /// Encoded requests that were not completely written yet.
    output: Vec<u8>,
    /// How many bytes of `output` were written.
    written: usize,
    /// Whether the server has closed its side. Then the socket must be read until its end, because there will
    /// be no further event.
    is_read_closed: bool,
    /// When the last bytes arrived, or the first pending request was sent, in nanoseconds.
    active_at: u64,
}

impl Connection {
    pub(super) fn new(address: Address, token: Token, plan: &Plan, wait: Wait) -> Connection {
        Connection {
            address,
            token,
            state: ConnectionState::Closed { retry_at: 0 },
            failures: 0,
            pending: VecDeque::with_capacity(plan.pipeline),
            input: Vec::new(),
            login: plan.login.clone(),
            awaits_login: false,
            wait,
            output: Vec::new(),
            written: 0,
            is_read_closed: false,
            active_at: 0,
        }
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, ConnectionState::Open { .. })
    }

    pub(super) fn is_abandoned(&self) -> bool {
        matches!(self.state, ConnectionState::Abandoned)
    }

    /// When to open the connection, in nanoseconds. `None` if it is not closed, or not opened again.
    pub(super) fn retry_at(&self) -> Option<u64> {
        match self.state {
            ConnectionState::Closed { retry_at } => Some(retry_at),
            _ => None,
        }
    }

    /// The number of requests without a reply.
    pub(super) fn in_flight(&self) -> usize {
        self.pending.len()
    }

    /// Since when the connection has been waiting for bytes from the server.
    pub(super) fn waiting_since(&self) -> Option<u64> {
        (!self.pending.is_empty()).then_some(self.active_at)
    }

    /// Begins to open the connection. [`Connection::handle`] reports when it is open.
    pub(super) fn open(&mut self, registry: &Registry, tls: &TlsConnector) -> Result<(), ConnectionError> {
        let mut stream = self.address.connect(tls).map_err(ConnectionError::Failed)?;
        stream.set_user_timeout().map_err(ConnectionError::Failed)?;
        let interests = Interest::READABLE | Interest::WRITABLE;
        registry.register(stream.source(), self.token, interests).map_err(ConnectionError::Failed)?;
        self.state = ConnectionState::Connecting(stream);
        self.output.splice(..0, self.login.0.iter().copied());
        self.awaits_login = !self.login.0.is_empty();
        Ok(())
    }

    /// Closes the connection, schedules the next attempt, and returns the pending requests.
    pub(super) fn close(&mut self, now: u64, registry: &Registry) -> impl Iterator<Item = Pending> {
        if let ConnectionState::Connecting(stream) | ConnectionState::Open { stream, .. } = &mut self.state {
            // If this fails, closing the socket deregisters it.
            let _ = registry.deregister(stream.source());
        }
        let delay = (RETRY_DELAY_MIN << self.failures.min(10)).min(RETRY_DELAY_MAX);
        self.failures += 1;
        self.state = if self.failures > FAILURES_MAX {
            ConnectionState::Abandoned
        } else {
            ConnectionState::Closed { retry_at: now + delay }
        };
        self.input.clear();
        self.output.clear();
        self.written = 0;
        self.is_read_closed = false;
        self.pending.drain(..)
    }

    /// Handles an event: completes the connection or writes pending output.
    pub(super) fn handle(
        &mut self,
        event: &Event,
        registry: &Registry,
    ) -> Result<Readiness, ConnectionError> {
        self.is_read_closed |= event.is_read_closed();
        // This takes the stream out of the state. Every branch sets the state again.
        match std::mem::replace(&mut self.state, ConnectionState::Abandoned) {
            ConnectionState::Connecting(mut stream) if event.is_writable() || event.is_write_closed() => {
                let is_connected = stream.check().and_then(|()| stream.handshake());
                if !matches!(is_connected, Ok(true)) {
                    self.state = ConnectionState::Connecting(stream);
                    return is_connected.map(|_| Readiness::None).map_err(ConnectionError::Failed);
                }
                let registered = registry.reregister(stream.source(), self.token, Interest::READABLE);
                self.state = ConnectionState::Open { stream, wants_write: false };
                registered.map_err(ConnectionError::Failed)?;
                return Ok(Readiness::Connected);
            }
            state => self.state = state,
        }
        if event.is_writable() {
            self.write(registry)?;
        }
        let is_readable = event.is_readable() || event.is_read_closed();
        Ok(if self.is_open() && is_readable { Readiness::Readable } else { Readiness::None })
    }

    /// Adds a request, which `encode` appends to the output. If the connection is not open, it is sent later.
    pub(super) fn add(&mut self, pending: Pending, now: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.is_abandoned() {
            self.state = ConnectionState::Closed { retry_at: now + RETRY_DELAY_MAX };
        }
        encode(&mut self.output);
        for command in self.wait.after(pending.kind) {
            self.output.extend_from_slice(command.as_bytes());
        }
        if self.pending.is_empty() {
            self.active_at = now;
        }
        self.pending.push_back(pending);
    }

    /// Writes the output until the socket's buffer is full.
    pub(super) fn write(&mut self, registry: &Registry) -> Result<(), ConnectionError> {
        let ConnectionState::Open { stream, wants_write } = &mut self.state else { return Ok(()) };
        let mut is_full = false;
        while self.written < self.output.len() && !is_full {
            match stream.write(&self.output[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => is_full = true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(ConnectionError::Failed(error)),
            }
        }
        if !is_full {
            self.output.clear();
            self.written = 0;
        }
        if is_full != *wants_write {
            *wants_write = is_full;
            let interests =
                if is_full { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
            registry.reregister(stream.source(), self.token, interests).map_err(ConnectionError::Failed)?;
        }
        Ok(())
    }

    /// Reads all replies that have arrived. `handle` gets each with its request and the time of its arrival.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        clock: &Clock,
        mut handle: impl FnMut(Pending, ReplyView<'_>, u64),
    ) -> Result<(), ConnectionError> {
        loop {
            let ConnectionState::Open { stream, .. } = &mut self.state else { return Ok(()) };
            match stream.read(buffer) {
                Ok(0) => return Err(ConnectionError::Closed),
                Ok(count) => {
                    // After a short read the socket is empty, and new data causes an event.
                    let is_drained = count < buffer.len() && !self.is_read_closed && !stream.may_have_more();
                    let now = clock.nanoseconds();
                    self.active_at = now;
                    self.parse(&buffer[..count], |pending, view| handle(pending, view, now))?;
                    if is_drained {
                        return Ok(());
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(ConnectionError::Failed(error)),
            }
        }
    }

    /// Parses received bytes: the reply to the login, and then those to pending requests.
    fn parse(
        &mut self,
        bytes: &[u8],
        handle: impl FnMut(Pending, ReplyView<'_>),
    ) -> Result<(), ConnectionError> {
        if self.awaits_login {
            self.input.extend_from_slice(bytes);
            match ReplyView::parse(&self.input).map_err(ConnectionError::InvalidReply)? {
                None => return Ok(()),
                Some((ReplyView::Error(_), length)) => {
                    return Err(ConnectionError::Rejected(printable(&self.input[1..length])));
                }
                Some((_, length)) => drop(self.input.drain(..length)),
            }
            self.awaits_login = false;
            let used = parse_replies(&self.input, &mut self.pending, &self.wait, handle)?;
            self.input.drain(..used);
        } else if self.input.is_empty() {
            // Complete replies are not copied.
            let used = parse_replies(bytes, &mut self.pending, &self.wait, handle)?;
            self.input.extend_from_slice(&bytes[used..]);
        } else {
            self.input.extend_from_slice(bytes);
            let used = parse_replies(&self.input, &mut self.pending, &self.wait, handle)?;
            self.input.drain(..used);
        }
        self.failures = 0;
        if self.input.len() > LOAD_REPLY_BYTES_MAX { Err(ConnectionError::ReplyTooLong) } else { Ok(()) }
    }
}

/// Passes each complete reply with its request to `handle`. Returns the number of parsed bytes.
fn parse_replies(
    bytes: &[u8],
    pending: &mut VecDeque<Pending>,
    wait: &Wait,
    mut handle: impl FnMut(Pending, ReplyView<'_>),
) -> Result<usize, ConnectionError> {
    let mut used = 0;
    while let Some((mut view, length)) =
        ReplyView::parse(&bytes[used..]).map_err(ConnectionError::InvalidReply)?
    {
        let mut end = used + length;
        for _ in 0..pending.front().map_or(0, |request| wait.after(request.kind).len()) {
            let wait = ReplyView::parse(&bytes[end..]).map_err(ConnectionError::InvalidReply)?;
            let Some((wait, length)) = wait else { return Ok(used) };
            if let ReplyView::Error(_) = wait {
                view = wait;
            }
            end += length;
        }
        let unexpected = || ConnectionError::UnexpectedReply(printable(&bytes[used..end]));
        handle(pending.pop_front().ok_or_else(unexpected)?, view);
        used = end;
    }
    Ok(used)
}

/// The start of a reply, escaped for an error message.
fn printable(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 100;
    bytes.trim_ascii().iter().take(BYTES_MAX).map(|byte| byte.escape_ascii().to_string()).collect()
}
