//! Two threads: an event loop for the socket, and a worker for the replica.
//!
//! The threads exchange batches: all events of one poll, and all the output of one turn. The worker's mailbox
//! is bounded. When it is full, the event loop keeps one batch and stops reading from the socket. The worker
//! may wait for the event loop, but the event loop never waits for the worker, so there is no deadlock.

use std::time::Duration;
use std::{io, mem};

use mio::{Events, Poll, Token, Waker};
use quorate_base::limits::MAILBOX_BATCHES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_replica::{Event, Output, Replica};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender, Undelivered, await_events, mailbox, spawn};

use super::turn_in_memory;
use crate::{Adapter, Link, Received};

/// The token of events on the socket.
const LINK: Token = Token(0);

/// The token of the event that the worker has sent output.
const WAKE: Token = Token(1);

/// How long the event loop waits if it has no deadline. Every event ends the wait, so the length does not
/// matter.
const IDLE: Span = Span::milliseconds(3_600_000);

/// How long the event loop waits before it sends a batch again that did not fit into the worker's mailbox.
const RETRY: Span = Span::milliseconds(1);

/// Runs the replica on two threads until the simulator closes the connection.
pub(super) fn run(replica: Replica, adapter: Adapter, link: Link, clock: Clock) -> io::Result<()> {
    let poll = Poll::new()?;
    let waker = Waker::new(poll.registry(), WAKE)?;
    let (replica_sender, replica_inbox) = mailbox(MAILBOX_BATCHES_MAX, None);
    let (net_sender, net_inbox) = mailbox(MAILBOX_BATCHES_MAX, Some(waker));
    spawn("replica", move || {
        work(replica, &replica_inbox, &net_sender, clock);
        Ok(())
    })?;
    let net = Net { poll, adapter, link, inbox: net_inbox, replica: replica_sender, batch: Vec::new() };
    let thread = spawn("net", move || net.serve(clock))?;
    thread.join().map_err(|_| io::Error::other("the network thread panicked"))
}

/// The worker thread: handles all events in its mailbox, sends the output to the event loop, and waits for
/// the next events.
fn work(mut replica: Replica, inbox: &Mailbox<Vec<Event>>, net: &MailboxSender<Output>, clock: Clock) {
    loop {
        let first = match inbox.receive(clock.real(replica.deadline())) {
            Ok(first) => first,
            Err(Gone) => return,
        };
        let now = clock.present();
        for event in first.into_iter().chain(inbox.drain()).flatten() {
            replica.on(now, event);
        }
        let mut output = Output::default();
        turn_in_memory(&mut replica, now, &mut output);
        if net.send(output).is_err() {
            return;
        }
    }
}

/// The event loop.
struct Net {
    poll: Poll,
    adapter: Adapter,
    link: Link,
    /// The output of the worker.
    inbox: Mailbox<Output>,
    /// The worker's mailbox.
    replica: MailboxSender<Vec<Event>>,
    /// Events for the worker. Not empty between turns only if the worker's mailbox was full.
    batch: Vec<Event>,
}

impl Net {
    /// The loop of the thread. Each turn passes the received messages to the worker, and sends the worker's
    /// output.
    fn serve(mut self, clock: Clock) -> io::Result<()> {
        let mut events = Events::with_capacity(16);
        self.link.register(self.poll.registry(), LINK)?;
        loop {
            let deadline = self.deadline(clock.now());
            let timeout = if self.inbox.may_sleep() { clock.until(deadline) } else { Duration::ZERO };
            await_events(&mut self.poll, &mut events, timeout)?;
            let now = clock.now();
            if self.batch.is_empty() && self.read()? == Received::Closed {
                return Ok(());
            }
            if !self.send_batch() {
                return Ok(());
            }
            // Even without new output, delayed replies may be due, or the socket may have room again.
            let mut output = self.inbox.drain().reduce(merge).unwrap_or_else(|| self.empty_output());
            super::transmit(&mut self.adapter, &mut self.link, now, &mut output)?;
        }
    }

    /// The output to transmit if the worker has sent none. It repeats the known leader, because the adapter
    /// would take `None` for a change of the leader.
    fn empty_output(&self) -> Output {
        Output { leader: self.adapter.leader(), ..Output::default() }
    }

    /// When the event loop must continue even if there is no event.
    fn deadline(&self, now: Instant) -> Instant {
        let latest = if self.batch.is_empty() { now + IDLE } else { now + RETRY };
        self.adapter.deadline().map_or(latest, |at| at.min(latest))
    }

    /// Adds all messages that have arrived to the batch for the worker.
    fn read(&mut self) -> io::Result<Received> {
        let (adapter, batch) = (&mut self.adapter, &mut self.batch);
        self.link.receive(|bytes| batch.extend(adapter.read(bytes)))
    }

    /// Sends the batch to the worker, unless its mailbox is full. Returns whether the worker is still
    /// running.
    fn send_batch(&mut self) -> bool {
        if self.batch.is_empty() {
            return true;
        }
        match self.replica.try_send(mem::take(&mut self.batch)) {
            Ok(()) => true,
            Err(Undelivered::Full(batch)) => {
                self.batch = batch;
                true
            }
            Err(Undelivered::Gone(_)) => false,
        }
    }
}

/// Combines the output of two turns.
fn merge(mut all: Output, mut next: Output) -> Output {
    all.replies.append(&mut next.replies);
    all.peers.append(&mut next.peers);
    all.leader = next.leader;
    all
}
