//! Tells the node thread which clients have closed their connections, without waiting for their I/O threads.
//!
//! If a client that waits in BLPOP is stopped, and a producer then adds an element, the node must learn these
//! two events in this order. But they may reach it through different I/O threads, one of which is late. So
//! all sockets are also registered with a second event queue. Nobody waits for it. The node thread checks it
//! after it has taken the requests of the I/O threads, and only while the order matters.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use quorate_node::ConnectionId;
use quorate_runtime::await_events;

/// The number of events that one system call returns.
const EVENTS_MAX: usize = 1_024;

/// The sockets of the I/O threads, as the node thread sees them.
pub(super) struct Departures {
    poll: Poll,
    events: Events,
}

impl Departures {
    pub(super) fn new() -> io::Result<Departures> {
        Ok(Departures { poll: Poll::new()?, events: Events::with_capacity(EVENTS_MAX) })
    }

    /// Watches a socket until it is closed.
    pub(super) fn watch(&self, id: ConnectionId, socket: &impl AsFd) -> io::Result<()> {
        let descriptor = socket.as_fd().as_raw_fd();
        self.poll.registry().register(&mut SourceFd(&descriptor), Token(id.0), Interest::READABLE)
    }

    /// Calls `report` for each client that has closed its side since the last call. `sockets` is the number
    /// of open sockets, each of which can have an event.
    pub(super) fn take(&mut self, sockets: usize, mut report: impl FnMut(ConnectionId)) -> io::Result<()> {
        for _ in 0..sockets.div_ceil(EVENTS_MAX) {
            await_events(&mut self.poll, &mut self.events, Duration::ZERO)?;
            let closed = self.events.iter().filter(|event| event.is_read_closed());
            closed.for_each(|event| report(ConnectionId(event.token().0)));
            if self.events.iter().count() < EVENTS_MAX {
                break;
            }
        }
        Ok(())
    }
}
