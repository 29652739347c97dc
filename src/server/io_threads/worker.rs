//! An I/O thread: an event loop that reads, writes and encrypts for some of the clients.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::time::Duration;
use std::{mem, thread};

use mio::event::Event;
use mio::{Events, Poll, Token};
use quorate_base::id_map::IdMap;
use quorate_base::time::Instant;
use quorate_net::{Socket, Stream};
use quorate_node::ConnectionId;
use quorate_runtime::{Clock, Mailbox, MailboxSender, Undelivered, await_events};

use super::link::{Batch, Flow, Link, Message};
use crate::allocator;
use crate::event_loop::{IDLE, RETRY, SCRATCH_BYTES, configure_accepted};
use crate::report::Report;
use crate::spin::SpinPolicy;

/// The token of the event that wakes an I/O thread. That of a connection is its id.
pub(super) const WAKE: Token = Token(usize::MAX);

/// A message of the node thread.
pub(super) struct Orders {
    pub(super) batch: Batch<Order>,
    /// Whether the node handles many requests at a time. Then no thread spins, however few of them it has.
    pub(super) is_node_busy: bool,
    /// See [`Link::shared_bytes_max`].
    pub(super) shared_bytes_max: usize,
}

/// What the node thread tells an I/O thread about a connection.
#[derive(Debug)]
pub(super) enum Order {
    /// Take over this connection, which has this window of its own.
    Add(Box<Stream>, usize),
    /// Close the write direction after all output.
    EndOutput,
    /// Close the connection after all output.
    Close,
    /// Close the connection after as much output as its socket takes at once.
    Abort,
    /// When the connection is closed, leave its socket open until the process ends.
    KeepOpenUntilExit,
}

/// What an I/O thread tells the node thread about a connection.
#[derive(Debug)]
pub(crate) enum Change {
    /// The TLS handshake is complete. Contains the common name in the certificate of the client.
    Established(Option<String>),
    /// The client has closed its side. More input may follow.
    Ending,
    /// No more input follows. There is an error if that was a violation of TLS.
    Ended(Option<io::Error>),
    /// The socket was closed, as ordered or because of this error. No other message follows.
    Closed(Option<io::Error>),
}

/// The connection of a client.
struct Client {
    socket: Socket,
    flow: Flow,
    /// Whether the connection is in [`Worker::busy`].
    is_busy: bool,
    /// Whether the node knows that the client has closed its side.
    is_ending: bool,
    /// Whether the node knows the end of the input.
    has_ended: bool,
    /// The order that waits for the end of the output.
    after_output: Option<Order>,
    /// See [`Order::KeepOpenUntilExit`].
    stays_open: bool,
}

/// An I/O thread.
pub(super) struct Worker {
    poll: Poll,
    /// `None` ends the thread.
    inbox: Mailbox<Option<Orders>>,
    node: MailboxSender<Report>,
    clock: Clock,
    link: Link<Change>,
    clients: IdMap<ConnectionId, Client>,
    /// The connections for which something has happened since the last round.
    busy: Vec<ConnectionId>,
    /// The connections whose handshake can continue. A round continues one, so that others wait only briefly.
    handshakes: VecDeque<ConnectionId>,
    spin: SpinPolicy,
    /// The latest value of [`Orders::is_node_busy`].
    is_node_busy: bool,
    /// When the thread returns its unused memory, if it has no work until then.
    idle_at: Option<Instant>,
}

impl Worker {
    pub(super) fn new(
        poll: Poll,
        inbox: Mailbox<Option<Orders>>,
        node: MailboxSender<Report>,
        clock: Clock,
    ) -> Worker {
        Worker {
            poll,
            inbox,
            node,
            clock,
            link: Link::default(),
            clients: IdMap::default(),
            busy: Vec::new(),
            handshakes: VecDeque::new(),
            spin: SpinPolicy::default(),
            is_node_busy: false,
            idle_at: None,
        }
    }

    /// Serves until the node thread ends.
    ///
    /// # Errors
    ///
    /// An error of the event loop.
    pub(super) fn run(mut self) -> io::Result<()> {
        let (mut events, mut scratch) = (Events::with_capacity(256), [0; SCRATCH_BYTES]);
        let mut received = Vec::new();
        loop {
            let began = self.clock.now();
            self.wait(&mut events)?;
            self.spin.record_wait(self.clock.now() - began);
            events.iter().for_each(|event| self.handle(event));
            received.extend(self.inbox.drain());
            for orders in received.drain(..) {
                let Some(Orders { batch, is_node_busy, shared_bytes_max }) = orders else { return Ok(()) };
                (self.is_node_busy, self.link.shared_bytes_max) = (is_node_busy, shared_bytes_max);
                batch.into_iter().for_each(|(id, message)| self.receive(id, message));
            }
            self.continue_handshake();
            self.serve(&mut scratch);
        }
    }

    /// Waits until there is something to do.
    fn wait(&mut self, events: &mut Events) -> io::Result<()> {
        let has_work = !self.busy.is_empty() || !self.handshakes.is_empty();
        let rounds = self.spin.rounds();
        for _ in 0..if has_work || self.is_node_busy { 0 } else { rounds } {
            await_events(&mut self.poll, events, Duration::ZERO)?;
            if !events.is_empty() || !self.inbox.is_empty() {
                return Ok(());
            }
            thread::yield_now();
        }
        let now = self.clock.now();
        if self.idle_at.take_if(|idle_at| *idle_at <= now).is_some() {
            allocator::return_own_memory();
        }
        let until = match self.idle_at {
            _ if has_work || !self.inbox.may_sleep() => now,
            _ if self.link.has_batch() => now + RETRY,
            Some(idle_at) => idle_at,
            None => now + IDLE,
        };
        await_events(&mut self.poll, events, Duration::from_micros((until - now).0))
    }

    /// Handles an event of a socket.
    fn handle(&mut self, event: &Event) {
        let id = ConnectionId(event.token().0);
        let Some(client) = self.clients.get_mut(&id) else { return };
        let has_room_again = client.socket.record_event(event);
        if client.socket.is_handshaking() {
            if !mem::replace(&mut client.is_busy, true) {
                self.handshakes.push_back(id);
            }
        } else if has_room_again
            && let Err(error) = client.socket.await_room(self.poll.registry(), Token(id.0))
        {
            self.close(id, Some(error));
        } else {
            client.enqueue(id, &mut self.busy);
        }
    }

    /// Handles a message of the node thread.
    fn receive(&mut self, id: ConnectionId, message: Message<Order>) {
        if let Message::Control(Order::Add(stream, window)) = message {
            return self.add(id, *stream, Flow::new(window));
        }
        // The connection may have failed meanwhile.
        let Some(client) = self.clients.get_mut(&id) else { return };
        match message {
            Message::Data(bytes) => client.flow.receive(bytes),
            Message::Used(count) => self.link.confirm(&mut client.flow, count),
            Message::Control(Order::KeepOpenUntilExit) => client.stays_open = true,
            Message::Control(order) => client.after_output = Some(order),
        }
        if !client.socket.is_handshaking() {
            client.enqueue(id, &mut self.busy);
        } else if client.is_closing() {
            self.close(id, None);
        }
    }

    fn add(&mut self, id: ConnectionId, stream: Stream, flow: Flow) {
        let mut socket = match Socket::new(stream, self.poll.registry(), Token(id.0)) {
            Ok(socket) => socket,
            Err(error) => return self.link.control(id, Change::Closed(Some(error))),
        };
        configure_accepted(&mut socket, id.kind());
        let client = Client {
            socket,
            flow,
            is_busy: false,
            is_ending: false,
            has_ended: false,
            after_output: None,
            stays_open: false,
        };
        self.clients.insert(id, client);
    }

    fn close(&mut self, id: ConnectionId, error: Option<io::Error>) {
        if let Some(mut client) = self.clients.remove(&id) {
            self.link.forget(&mut client.flow);
            self.link.control(id, Change::Closed(error));
            if client.stays_open {
                mem::forget(client.socket);
            }
        }
    }

    fn continue_handshake(&mut self) {
        let Some(id) = self.handshakes.pop_front() else { return };
        let Some(client) = self.clients.get_mut(&id) else { return };
        client.is_busy = false;
        match client.socket.handshake() {
            Ok(false) => {}
            Ok(true) => {
                self.link.control(id, Change::Established(client.socket.certificate_name()));
                client.enqueue(id, &mut self.busy);
            }
            Err(error) => self.close(id, Some(error)),
        }
    }

    /// Reads from the busy connections, and then writes to them. The node thread gets the input in between,
    /// so that both threads work at the same time.
    fn serve(&mut self, scratch: &mut [u8]) {
        let (mut requests, mut replies, mut busy) = (0, 0, mem::take(&mut self.busy));
        for id in &busy {
            if let Some(client) = self.clients.get_mut(id) {
                client.is_busy = false;
                requests += usize::from(client.read(*id, &mut self.link, scratch));
            }
        }
        self.flush();
        for id in busy.drain(..) {
            let Some(client) = self.clients.get_mut(&id) else { continue };
            replies += usize::from(!client.flow.unused().is_empty());
            match client.write(id, &mut self.link, &self.poll) {
                Ok(false) => {}
                Ok(true) => self.close(id, None),
                Err(error) => self.close(id, Some(error)),
            }
        }
        self.busy = busy;
        self.flush();
        self.spin.record_activity(requests + replies);
        if requests + replies > 0 {
            self.idle_at = Some(self.clock.now() + allocator::IDLE_AFTER);
        }
    }

    fn flush(&mut self) {
        self.link.flush(|batch| match self.node.try_send(Report::Io(batch)) {
            Err(Undelivered::Full(Report::Io(batch))) => Some(batch),
            // If the node thread has ended, its last message ends this thread.
            _ => None,
        });
    }
}

impl Client {
    fn enqueue(&mut self, id: ConnectionId, busy: &mut Vec<ConnectionId>) {
        if !mem::replace(&mut self.is_busy, true) {
            busy.push(id);
        }
    }

    fn is_closing(&self) -> bool {
        matches!(self.after_output, Some(Order::Close | Order::Abort))
    }

    /// Reads until the socket is empty or the window is full. Returns whether there was input.
    fn read(&mut self, id: ConnectionId, link: &mut Link<Change>, scratch: &mut [u8]) -> bool {
        let mut has_input = false;
        while self.socket.is_readable() && !self.has_ended && !self.is_closing() && link.room(&self.flow) > 0
        {
            let room = link.room(&self.flow).min(scratch.len());
            match self.socket.read(&mut scratch[..room]) {
                Ok(Some(count)) => has_input |= link.send(id, &mut self.flow, &scratch[..count]) > 0,
                end => {
                    self.has_ended = true;
                    let violation = end.err().filter(|error| error.kind() == ErrorKind::InvalidData);
                    link.control(id, Change::Ended(violation));
                }
            }
        }
        // The node must know this even if it takes no more input: a blocked client must not get an element.
        if self.socket.is_ending() && !mem::replace(&mut self.is_ending, true) {
            link.control(id, Change::Ending);
        }
        has_input
    }

    /// Writes until the socket is full or there is no more output. Returns whether to close the connection.
    fn write(&mut self, id: ConnectionId, link: &mut Link<Change>, poll: &Poll) -> io::Result<bool> {
        let is_aborted = matches!(self.after_output, Some(Order::Abort));
        // A new socket has room before an event has reported that.
        let mut may_write = self.socket.is_writable() || is_aborted;
        while may_write && !self.flow.unused().is_empty() {
            let count = self.socket.write(self.flow.unused())?;
            link.mark_used(id, &mut self.flow, count);
            may_write = self.socket.is_writable();
            if !may_write {
                self.socket.await_room(poll.registry(), Token(id.0))?;
            }
        }
        if !self.flow.unused().is_empty() {
            return Ok(is_aborted);
        }
        if self.after_output.take_if(|order| matches!(order, Order::EndOutput)).is_some() {
            // This fails if the client has closed the connection. Then the next read reports it.
            let _ = self.socket.end_output();
        }
        Ok(self.is_closing())
    }
}
