//! The socket to the simulator, with the same interface for its three transports.
//!
//! Each call reads until the socket is empty, because events are edge-triggered, and because the simulator
//! blocks if it cannot write. Writes do not block. Messages that do not fit into the socket's buffer are
//! queued. When the queue is full, messages to replicas are dropped.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

use std::collections::VecDeque;
use std::io::{
    ErrorKind, Read, Write, {self},
};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use quorate_base::limits::{COURSE_OUTBOX_MAX, DATAGRAM_BYTES_MAX};
use quorate_system::socket::{allow_datagrams, connect_seqpacket};
use socket2::{Domain, SockAddr, Socket, Type};

use super::adapter::Urgency;
use super::arguments::SimulatorAddress;

/// A connection to the simulator.
pub struct Link {
    socket: Socket,
    framing: Framing,
    /// Receives the bytes of each read.
    buffer: Box<[u8]>,
    /// Messages that were not written yet, because the socket's buffer was full.
    outbox: VecDeque<Vec<u8>>,
    /// Whether a write failed because the simulator closed the connection. The next read reports it.
    closed: bool,
}

/// How messages are separated.
enum Framing {
    /// By the socket, of type SOCK_SEQPACKET. An empty packet can also be the end of the connection.
    Packets,
    /// By line feeds, on a socket of type SOCK_STREAM.
    Lines(Lines),
    /// By the socket, which is a UDP socket.
    Datagrams,
}

/// Splits a byte stream into messages that end with a line feed.
#[derive(Debug, Default)]
pub struct Lines {
    /// The start of an incomplete message.
    partial: Vec<u8>,
}

/// The state of the socket after reading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Received {
    /// The socket is empty.
    Drained,
    /// The simulator closed the connection, which ends the run of this replica.
    Closed,
}

impl Link {
    /// Connects to the simulator.
    pub fn open(simulator: &SimulatorAddress) -> io::Result<Link> {
        let (socket, framing) = match simulator {
            SimulatorAddress::File(path) => {
                let address = SockAddr::unix(path)?;
                match connect_seqpacket(&address)? {
                    Some(socket) => (socket, Framing::Packets),
                    None => {
                        (connect(Domain::UNIX, Type::STREAM, &address)?, Framing::Lines(Lines::default()))
                    }
                }
            }
            // The UDP socket is connected. So the kernel drops datagrams from other senders, and reports an
            // error when the simulator has exited.
            SimulatorAddress::Udp(port) => {
                let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port)).into();
                let socket = connect(Domain::IPV4, Type::DGRAM, &address)?;
                allow_datagrams(&socket, DATAGRAM_BYTES_MAX)?;
                (socket, Framing::Datagrams)
            }
        };
        socket.set_nonblocking(true)?;
        let buffer = vec![0; DATAGRAM_BYTES_MAX].into_boxed_slice();
        Ok(Link { socket, framing, buffer, outbox: VecDeque::new(), closed: false })
    }

    /// Whether the simulator needs a first message to learn this replica's address.
    pub fn needs_hello(&self) -> bool {
        matches!(self.framing, Framing::Datagrams)
    }

    /// Registers the socket for read and write events.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interests = Interest::READABLE | Interest::WRITABLE;
        registry.register(&mut SourceFd(&self.socket.as_raw_fd()), token, interests)
    }

    /// Reads all messages that have arrived, and passes each to `take`.
    pub fn receive(&mut self, mut take: impl FnMut(&[u8])) -> io::Result<Received> {
        let mut was_empty = false;
        while !self.closed {
            let bytes = match self.socket.read(&mut self.buffer) {
                Ok(count) => &self.buffer[..count],
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Received::Drained),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if is_closed(&error) => break,
                Err(error) => return Err(error),
            };
            let previous_was_empty = std::mem::replace(&mut was_empty, bytes.is_empty());
            match &mut self.framing {
                Framing::Lines(_) if was_empty => break,
                // An empty read can be a packet. After the end of the connection, all reads are empty.
                Framing::Packets if was_empty && previous_was_empty => break,
                Framing::Packets if was_empty => {}
                Framing::Packets | Framing::Datagrams => take(bytes),
                Framing::Lines(lines) => lines.take_in(bytes, &mut take),
            }
        }
        Ok(Received::Closed)
    }

    /// Sends or queues a message.
    pub fn send(&mut self, mut message: Vec<u8>, urgency: Urgency) -> io::Result<()> {
        if let Framing::Lines(_) = self.framing {
            message.push(b'\n');
        }
        if self.outbox.len() >= COURSE_OUTBOX_MAX && urgency == Urgency::Peer {
            return Ok(());
        }
        self.outbox.push_back(message);
        self.flush()
    }

    /// Writes queued messages until the socket's buffer is full.
    pub fn flush(&mut self) -> io::Result<()> {
        while let Some(message) = self.outbox.front_mut() {
            match self.socket.write(message) {
                Ok(count) if count < message.len() => {
                    message.drain(..count);
                }
                Ok(_) => {
                    self.outbox.pop_front();
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if is_closed(&error) => {
                    self.closed = true;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Lines {
    /// Adds received bytes, and passes each complete message to `take`, without its line feed.
    pub fn take_in(&mut self, bytes: &[u8], mut take: impl FnMut(&[u8])) {
        self.partial.extend_from_slice(bytes);
        let mut start = 0;
        while let Some(length) = self.partial[start..].iter().position(|byte| *byte == b'\n') {
            take(&self.partial[start..start + length]);
            start += length + 1;
        }
        self.partial.drain(..start);
        if self.partial.len() > DATAGRAM_BYTES_MAX {
            // Valid messages are shorter. When the rest of this message arrives, it is dropped as malformed.
            self.partial.clear();
        }
    }
}

fn connect(domain: Domain, kind: Type, address: &SockAddr) -> io::Result<Socket> {
    let socket = Socket::new(domain, kind, None)?;
    socket.connect(address)?;
    Ok(socket)
}

/// Whether an error means that the simulator has closed the connection.
fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::ConnectionRefused
            | ErrorKind::NotConnected
    )
}
