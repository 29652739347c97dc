//! One thread that reads from the socket, handles all messages, and sends the output.

use std::io;

use mio::{Events, Poll, Token};
use quorate_replica::{Output, Replica};
use quorate_runtime::{Clock, await_events, spawn};

use super::turn_in_memory;
use crate::{Adapter, Link, Received};

/// Runs the replica on a thread of its own until the simulator closes the connection.
pub(super) fn run(replica: Replica, adapter: Adapter, link: Link, clock: Clock) -> io::Result<()> {
    let thread = spawn("replica", move || serve(replica, adapter, link, clock))?;
    thread.join().map_err(|_| io::Error::other("the replica's thread panicked"))
}

/// The loop of the thread. Each turn handles all messages that have arrived, and sends the output.
fn serve(mut replica: Replica, mut adapter: Adapter, mut link: Link, clock: Clock) -> io::Result<()> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(16);
    let mut output = Output::default();
    link.register(poll.registry(), Token(0))?;
    loop {
        let deadline = adapter.deadline().map_or(replica.deadline(), |at| at.min(replica.deadline()));
        await_events(&mut poll, &mut events, clock.until(deadline))?;
        let now = clock.present();
        let received = link.receive(|bytes| {
            if let Some(event) = adapter.read(bytes) {
                replica.on(now, event);
            }
        })?;
        if received == Received::Closed {
            return Ok(());
        }
        turn_in_memory(&mut replica, now, &mut output);
        super::transmit(&mut adapter, &mut link, now.monotonic, &mut output)?;
    }
}
