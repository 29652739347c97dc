//! I/O threads: they read, write and encrypt for the clients of the Redis and etcd ports.
//!
//! These system calls take most of the time of a small request. The node thread still accepts the connections
//! and makes all decisions, and it keeps the sockets of other nodes and of the monitor. It passes each new
//! client to the [`worker`] with the fewest, and then uses a [`Proxy`] like a socket whose buffers are the
//! windows of a [`link`]. So the node behaves as it does without I/O threads.
//!
//! Like the operating system, a worker sends the rest of the output after the node has closed a connection.
//!
//! Events on connections of different threads can reach the node in another order than they have happened, as
//! if the clients were connected to different nodes. [`departures`] restores the order where it matters.

mod departures;
mod link;
mod worker;

use std::collections::BTreeSet;
use std::{io, mem};

use departures::Departures;
pub(super) use link::Batch;
use link::{Flow, Link, Message};
use mio::{Poll, Waker};
use quorate_base::id_map::IdMap;
use quorate_base::limits::{
    IO_SHARE_DIVISOR, IO_SHARED_BYTES, IO_WINDOW_BYTES_MAX, IO_WINDOW_BYTES_MIN, MAILBOX_BATCHES_MAX,
};
use quorate_base::time::{Instant, Now, Span};
use quorate_net::Stream;
use quorate_node::{ConnectionId, Node, Received};
use quorate_runtime::{Clock, Gone, MailboxSender, Undelivered, mailbox};
pub(super) use worker::Change;
use worker::{Order, Orders, WAKE, Worker};

use super::event_loop::{EventLoop, RETRY};
use super::host::Host;
use super::report::Report;
use super::socket_buffers;

/// How long a client has to read the rest of its output after the node has closed its connection.
const LINGER_TIMEOUT: Span = Span::milliseconds(30_000);

/// How long a node that ends waits for I/O threads that only have to close their sockets.
const END_TIMEOUT: Span = Span::milliseconds(1_000);

/// The node thread's access to the I/O threads. They end when this is dropped.
pub(super) struct IoThreads {
    threads: Vec<IoThread>,
    /// The connections whose sockets are open, even if the node has closed them.
    proxies: IdMap<ConnectionId, Proxy>,
    /// The connections that still send output after the node has closed them, and until when.
    lingering: BTreeSet<(Instant, ConnectionId)>,
    /// The number of connections that the node has not closed.
    open_count: usize,
    /// The input that the node has not taken, in bytes.
    input_bytes: usize,
    /// The spare memory of the node after the last turn, in bytes.
    spare: usize,
    /// How many file descriptors there are for clients.
    sockets_max: usize,
    /// `None` without threads.
    departures: Option<Departures>,
}

struct IoThread {
    mailbox: MailboxSender<Option<Orders>>,
    link: Link<Order>,
    /// The number of its connections.
    connections: usize,
}

/// A connection whose socket belongs to an I/O thread.
struct Proxy {
    thread: usize,
    flow: Flow,
    /// Whether the node has more output than the window has taken.
    is_full: bool,
    /// Whether the end of the input follows the received bytes.
    has_ended: bool,
    /// Set when the node has closed the connection: until when it may send the rest of its output.
    closed_until: Option<Instant>,
    /// The machine of the client, for log messages.
    host: String,
}

impl IoThreads {
    /// Starts this number of threads, which may be 0.
    pub(super) fn start(
        host: &Host,
        count: usize,
        sockets_max: usize,
        node: &MailboxSender<Report>,
        clock: Clock,
    ) -> io::Result<IoThreads> {
        let mut all = IoThreads {
            threads: Vec::new(),
            proxies: IdMap::default(),
            lingering: BTreeSet::new(),
            open_count: 0,
            input_bytes: 0,
            spare: usize::MAX,
            sockets_max,
            departures: (count > 0).then(Departures::new).transpose()?,
        };
        for _ in 0..count {
            let poll = Poll::new()?;
            let (mailbox, inbox) = mailbox(MAILBOX_BATCHES_MAX, Some(Waker::new(poll.registry(), WAKE)?));
            let worker = Worker::new(poll, inbox, node.clone(), clock);
            host.spawn("io", move || worker.run())?;
            all.threads.push(IoThread { mailbox, link: Link::default(), connections: 0 });
        }
        Ok(all)
    }

    /// Passes a connection to the thread with the fewest. Returns it if there are no threads, or if the
    /// system cannot watch another socket.
    pub(super) fn add(&mut self, id: ConnectionId, stream: Stream) -> Option<Stream> {
        let threads = self.threads.iter_mut().enumerate();
        let Some((number, thread)) = threads.min_by_key(|(_, thread)| thread.connections) else {
            return Some(stream);
        };
        if self.departures.as_ref().is_none_or(|departures| departures.watch(id, &stream).is_err()) {
            return Some(stream);
        }
        let window = socket_buffers::own_window(self.spare, self.open_count);
        let (flow, host) = (Flow::new(window), stream.remote_machine());
        let proxy =
            Proxy { thread: number, flow, is_full: false, has_ended: false, closed_until: None, host };
        self.proxies.insert(id, proxy);
        self.open_count += 1;
        thread.connections += 1;
        thread.link.control(id, Order::Add(Box::new(stream), window));
        None
    }

    /// The number of connections that the threads have.
    pub(super) fn open_count(&self) -> usize {
        self.open_count
    }

    /// A connection that the node has not closed, and the link to its thread.
    fn open(&mut self, id: ConnectionId) -> Option<(&mut Proxy, &mut Link<Order>)> {
        let proxy = self.proxies.get_mut(&id).filter(|proxy| proxy.closed_until.is_none())?;
        let link = &mut self.threads[proxy.thread].link;
        Some((proxy, link))
    }

    /// The machine of a client.
    pub(super) fn remote_host(&self, id: ConnectionId) -> Option<String> {
        self.proxies.get(&id).map(|proxy| proxy.host.clone())
    }

    /// Passes up to `budget` bytes of a connection's input to the node.
    pub(super) fn read(&mut self, id: ConnectionId, mut budget: usize, node: &mut Node) {
        let Some((proxy, link)) = self.open(id) else { return };
        let mut waiting = proxy.flow.unused_bytes();
        let taken = waiting.min(budget);
        loop {
            let input = proxy.flow.unused();
            let count = input.len().min(budget);
            (waiting, budget) = (waiting - count, budget - count);
            let has_more = waiting > 0 || proxy.has_ended;
            node.receive(id, &input[..count], if has_more { Received::More } else { Received::All });
            link.mark_used(id, &mut proxy.flow, count);
            if waiting == 0 || budget == 0 {
                break;
            }
        }
        if proxy.has_ended && budget > 0 {
            node.receive(id, &[], Received::End);
        }
        self.input_bytes -= taken;
    }

    /// Takes as much of the node's output for a connection as its window has room for.
    pub(super) fn write(&mut self, id: ConnectionId, node: &mut Node) {
        let Some((proxy, link)) = self.open(id) else { return };
        loop {
            let output = node.output(id);
            let count = link.send(id, &mut proxy.flow, output);
            proxy.is_full = count < output.len();
            if count == 0 {
                return;
            }
            node.mark_sent(id, count);
        }
    }

    /// Closes the write direction of a connection after its output.
    pub(super) fn end_output(&mut self, id: ConnectionId) {
        if let Some((_, link)) = self.open(id) {
            link.control(id, Order::EndOutput);
        }
    }

    /// Makes the socket of a connection outlast [`IoThreads::close`].
    pub(super) fn keep_open_until_exit(&mut self, id: ConnectionId) {
        if let Some((_, link)) = self.open(id) {
            link.control(id, Order::KeepOpenUntilExit);
        }
    }

    /// Closes a connection after its output and this last reply. If some output is lost anyway, because the
    /// client does not read it, the connection is closed at once.
    pub(super) fn close(&mut self, now: Instant, id: ConnectionId, last_reply: &[u8]) {
        let Some((proxy, link)) = self.open(id) else { return };
        proxy.closed_until = Some(now + LINGER_TIMEOUT);
        let discarded = proxy.flow.unused_bytes();
        proxy.flow.discard();
        if proxy.is_full || link.send(id, &mut proxy.flow, last_reply) < last_reply.len() {
            link.control(id, Order::Abort);
        } else {
            link.control(id, Order::Close);
            self.lingering.insert((now + LINGER_TIMEOUT, id));
        }
        self.open_count -= 1;
        self.input_bytes -= discarded;
    }

    /// Divides the memory that the node has for the threads among both directions of their links, and tells
    /// the node what they use. Output in a connection's own window is left out: usually it was sent long ago.
    pub(super) fn set_budget(&mut self, node: &mut Node) {
        if !self.threads.is_empty() {
            let output_bytes: usize = self.threads.iter().map(|thread| thread.link.shared_bytes).sum();
            node.ports.redis.set_io_bytes(self.input_bytes + output_bytes);
            self.spare = node.group.pool().spare();
            let bytes = IO_SHARED_BYTES.min(node.group.io_bytes_max() / (2 * self.threads.len()));
            self.threads.iter_mut().for_each(|thread| thread.link.shared_bytes_max = bytes);
        }
    }

    /// Whether closed connections still use file descriptors that a new connection needs. The threads report
    /// when these are free.
    pub(super) fn lacks_descriptors(&self) -> bool {
        self.proxies.len() > self.sockets_max
    }

    /// How many of the file descriptors for clients the threads do not use.
    pub(super) fn spare_descriptors(&self) -> usize {
        self.sockets_max.saturating_sub(self.proxies.len())
    }

    /// Closes the connections that linger for too long, or whose file descriptors are needed. Then passes the
    /// batches to the threads.
    pub(super) fn flush(&mut self, now: Instant, is_node_busy: bool) {
        while let Some((until, id)) = self.lingering.first().copied()
            && (until <= now || self.open_count + self.lingering.len() > self.sockets_max)
        {
            self.lingering.pop_first();
            self.threads[self.proxies[&id].thread].link.control(id, Order::Abort);
        }
        for IoThread { mailbox, link, .. } in &mut self.threads {
            let shared_bytes_max = link.shared_bytes_max;
            link.flush(|batch| {
                match mailbox.try_send(Some(Orders { batch, is_node_busy, shared_bytes_max })) {
                    Err(Undelivered::Full(orders)) => orders.map(|orders| orders.batch),
                    // A thread that fails ends the node.
                    Ok(()) | Err(Undelivered::Gone(_)) => None,
                }
            });
        }
    }

    /// When [`IoThreads::flush`] must be called next.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let has_batch = self.threads.iter().any(|thread| thread.link.has_batch());
        if has_batch { Some(now + RETRY) } else { self.lingering.first().map(|(until, _)| *until) }
    }

    /// Forgets a connection whose socket was closed.
    fn remove(&mut self, id: ConnectionId) {
        let Some(mut proxy) = self.proxies.remove(&id) else { return };
        match proxy.closed_until {
            Some(until) => drop(self.lingering.remove(&(until, id))),
            None => self.open_count -= 1,
        }
        let thread = &mut self.threads[proxy.thread];
        self.input_bytes -= proxy.flow.unused_bytes();
        thread.link.forget(&mut proxy.flow);
        thread.connections -= 1;
    }
}

impl Drop for IoThreads {
    fn drop(&mut self) {
        // An I/O thread never waits for this thread, so its mailbox gets room, unless it has ended.
        self.threads.iter().for_each(|thread| drop(thread.mailbox.send(None)));
    }
}

impl EventLoop {
    /// Handles the messages of an I/O thread.
    pub(super) fn take_io_batch(&mut self, now: Now, batch: Batch<Change>) {
        batch.into_iter().for_each(|(id, message)| self.take_io_message(now, id, message));
    }

    /// Tells the node which clients have disconnected before the requests were sent that it has just
    /// received. That matters for blocked clients, and after a pause of the process.
    pub(super) fn take_departures(&mut self) -> io::Result<()> {
        let is_needed = self.node.group.pending.has_blocking_commands() || self.node.is_resuming();
        let Some(departures) = self.io.departures.as_mut().filter(|_| is_needed) else { return Ok(()) };
        departures.take(self.io.proxies.len(), |id| self.node.closed(id))
    }

    fn take_io_message(&mut self, now: Now, id: ConnectionId, message: Message<Change>) {
        let Some((proxy, link)) = self.io.open(id) else {
            if let Message::Control(Change::Closed(_)) = message {
                self.io.remove(id);
            }
            return;
        };
        match message {
            Message::Data(bytes) => {
                let count = bytes.len();
                proxy.flow.receive(bytes);
                self.io.input_bytes += count;
                self.node.mark_readable(id);
            }
            Message::Used(count) => {
                link.confirm(&mut proxy.flow, count);
                if mem::take(&mut proxy.is_full) {
                    self.state.unsent.push(id);
                }
            }
            Message::Control(Change::Established(name)) => {
                self.state.handshakes.end(id);
                self.node.set_certificate_name(id, name);
            }
            Message::Control(Change::Ending) => self.node.closed(id),
            Message::Control(Change::Ended(violation)) => {
                proxy.has_ended = true;
                self.node.mark_readable(id);
                violation.iter().for_each(|error| self.warn_of_connection(now, id, error));
            }
            Message::Control(Change::Closed(error)) => {
                let error = error.unwrap_or_else(|| io::ErrorKind::NotConnected.into());
                if self.state.handshakes.is_in_progress(id) {
                    self.warn_of_connection(now, id, &error);
                }
                self.io.remove(id);
                self.fail(now, id, &error);
            }
        }
    }

    /// Closes the connections of the I/O threads before the node ends. Until `deadline`, clients can read the
    /// rest of their output.
    pub(super) fn close_io_connections(&mut self, deadline: Instant) {
        let (now, open) = (self.clock.now(), self.io.proxies.keys().copied().collect::<Vec<_>>());
        open.into_iter().for_each(|id| self.io.close(now, id, &[]));
        let end = deadline.max(now) + END_TIMEOUT;
        while !self.io.proxies.is_empty() && self.clock.now() < end {
            let now = self.clock.now();
            self.io.flush(if now < deadline { now } else { now + LINGER_TIMEOUT }, false);
            match self.reports.receive(self.clock.real(now + RETRY)) {
                Ok(Some(Report::Io(batch))) => self.take_io_batch(self.clock.present(), batch),
                Ok(Some(Report::Halt)) | Err(Gone) => return,
                Ok(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_do_not_read_leave_room_for_others_and_stay_within_the_limit() {
        let (mut link, bytes) = (Link::<Order>::default(), vec![0; IO_WINDOW_BYTES_MAX]);
        let mut fill = || link.send(ConnectionId(0), &mut Flow::default(), &bytes);
        let windows: Vec<usize> = (0..1_000).map(|_| fill()).collect();
        assert_eq!(windows[0], IO_WINDOW_BYTES_MAX);
        assert!(windows[100] >= 60 << 10, "{}", windows[100]);
        assert!(windows.iter().sum::<usize>() <= IO_SHARED_BYTES + 1_000 * IO_WINDOW_BYTES_MIN);
    }

    #[test]
    fn a_slow_reader_gets_all_bytes_in_order_and_keeps_no_more_than_its_window() {
        let (id, bytes) = (ConnectionId(0), (0..=250).cycle().take(2_000_000).collect::<Vec<u8>>());
        let [(mut writer, mut output), (mut reader, mut input)] =
            [(); 2].map(|()| (Link::<Order>::default(), Flow::default()));
        let (mut sent, mut read) = (0, Vec::with_capacity(bytes.len()));
        let deliver = |from: &mut Link<Order>, link: &mut Link<Order>, flow: &mut Flow| {
            from.flush(|batch| {
                batch.into_iter().for_each(|(_, message)| match message {
                    Message::Data(bytes) => flow.receive(bytes),
                    Message::Used(count) => link.confirm(flow, count),
                    Message::Control(_) => {}
                });
                None
            });
        };
        for length in [1, 100, 5_000, 300_000].into_iter().cycle().take(3_000) {
            sent += writer.send(id, &mut output, &bytes[sent..bytes.len().min(sent + length)]);
            deliver(&mut writer, &mut reader, &mut input);
            assert_eq!(input.unused_bytes(), sent - read.len());
            assert!(input.memory() <= IO_WINDOW_BYTES_MAX, "{}", input.memory());
            let count = input.unused().len().min(3_000);
            read.extend_from_slice(&input.unused()[..count]);
            reader.mark_used(id, &mut input, count);
            deliver(&mut reader, &mut writer, &mut output);
        }
        assert!(read == bytes && input.memory() == 0);
    }
}
