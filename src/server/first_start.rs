//! The first start with `auto-membership`: connects a [`Newcomer`] with sockets and threads until it knows
//! its cluster.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use log::warn;
use mio::{Events, Poll, Token};
use quorate_base::identity::ClusterId;
use quorate_base::limits::REPLICAS_MAX;
use quorate_base::time::Span;
use quorate_net::{Address, Socket, TlsConnector};
use quorate_node::auto_membership::message::{Answer, INQUIRIES, Inquiry, MESSAGE_BYTES_MAX, is_complete};
use quorate_node::auto_membership::{FirstStart, InquirySettings, Newcomer, Question, Reply};
use quorate_node::peers::handshake::{NotForUs, hello_of_caller, rejection};
use quorate_node::peers::{BETWEEN_SHARDS, ClusterKey};
use quorate_raft::NodeId;
use quorate_runtime::{Mailbox, MailboxSender, arbitrary_seed, await_events, mailbox};
use quorate_wire::frame::cluster_of;

use crate::joining::Waiter;
use crate::listeners::Listeners;

/// What the members log, and `quorate status` shows, about a node that has to wait.
const WAITING: &str = "it runs with an empty data directory, and waits to be added; its log says why";

/// Nodes that start together need three rounds of inquiries, which should not take seconds.
const FIRST_PAUSE: Span = Span::milliseconds(10);

/// How long [`inquire`] waits.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// An empty node that asks the others, and answers them.
pub(super) struct Inquiring<'a> {
    newcomer: Newcomer,
    id: NodeId,
    secret: &'a [u8],
    /// Whether the wait has taken so long that it was logged.
    is_overdue: bool,
    is_called_as_shard: bool,
    /// Each inquiry has a thread, which sends one reply and ends.
    replies: (MailboxSender<Reply>, Mailbox<Reply>),
}

impl Inquiring<'_> {
    /// `is_reachable`: the node listens for other nodes.
    pub(super) fn new(
        settings: InquirySettings,
        new_cluster: ClusterId,
        secret: &[u8],
        is_reachable: bool,
    ) -> Inquiring<'_> {
        let id = settings.id;
        let newcomer = Newcomer::new(settings, new_cluster, arbitrary_seed()).with_first_pause(FIRST_PAUSE);
        let is_test = cfg!(debug_assertions) && std::env::var_os("TEST_NO_CREATION_DELAY").is_some();
        let newcomer = if is_reachable && !is_test { newcomer } else { newcomer.without_creation_delay() };
        let replies = mailbox(REPLICAS_MAX, None);
        Inquiring { newcomer, id, secret, is_overdue: false, is_called_as_shard: false, replies }
    }
}

/// What an empty node has learned while it waited.
pub(super) struct Inquired {
    pub(super) first_start: FirstStart,
    pub(super) is_called_as_shard: bool,
}

impl Waiter for Inquiring<'_> {
    type Result = Inquired;

    fn read(&mut self, input: &[u8]) -> Result<Option<Vec<u8>>, NotForUs> {
        if cluster_of(input) == Some(INQUIRIES) {
            return Ok(is_complete(input).then(|| self.newcomer.answer(input)));
        }
        if cluster_of(input) == Some(BETWEEN_SHARDS) {
            self.is_called_as_shard = true;
            return Ok(Some(Vec::new()));
        }
        // A member connects again, and is accepted when this node has started.
        let Some((cluster, hello)) = hello_of_caller(input, self.id, self.secret)? else { return Ok(None) };
        self.newcomer.record_call(hello.from, &hello.address);
        Ok(Some(if self.is_overdue { rejection(cluster, WAITING) } else { Vec::new() }))
    }

    fn turn(
        &mut self,
        now: quorate_base::time::Instant,
        listeners: &Listeners,
    ) -> io::Result<Option<Inquired>> {
        self.replies.1.drain().for_each(|reply| self.newcomer.receive(reply));
        for Question { nonce, address, bytes, until } in self.newcomer.turn(now) {
            let tls = listeners.tls.as_ref().map(|tls| tls.connector.clone()).unwrap_or_default();
            let (replies, timeout) = (self.replies.0.clone(), Duration::from_micros((until - now).0));
            quorate_runtime::spawn("inquiry", move || {
                let answer = ask(address, &tls, &bytes, timeout).map_err(|error| error.to_string());
                // This fails if the node has stopped waiting.
                let _ = replies.send((nonce, answer));
                Ok(())
            })?;
        }
        if let Some(report) = self.newcomer.report.take() {
            warn!("{report}");
            self.is_overdue = true;
        }
        let is_called_as_shard = self.is_called_as_shard;
        Ok(self.newcomer.first_start.clone().map(|first_start| Inquired { first_start, is_called_as_shard }))
    }
}

/// Asks one node. Returns its answer, or why there is none.
pub(super) fn inquire(
    address: Address,
    inquiry: &Inquiry,
    key: &ClusterKey,
    tls: &TlsConnector,
) -> Result<Answer, String> {
    let bytes = ask(address, tls, &inquiry.encode(key), ANSWER_TIMEOUT).map_err(|error| error.to_string())?;
    Answer::decode(&bytes, inquiry.nonce, key)
}

/// Sends an inquiry on a new connection, and returns what comes back.
fn ask(
    mut address: Address,
    tls: &TlsConnector,
    mut inquiry: &[u8],
    timeout: Duration,
) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    address.resolve().map_err(io::Error::other)?;
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1));
    let mut socket = Socket::new(address.at_reachable(timeout / 4).connect(tls)?, poll.registry(), Token(0))?;
    let (mut answer, mut buffer) = (Vec::new(), [0; MESSAGE_BYTES_MAX]);
    loop {
        let left = deadline.checked_duration_since(Instant::now());
        await_events(&mut poll, &mut events, left.ok_or(io::Error::new(ErrorKind::TimedOut, "no answer"))?)?;
        for event in &events {
            socket.record_event(event);
        }
        if socket.is_handshaking() && !socket.handshake()? {
            continue;
        }
        while !inquiry.is_empty() && socket.is_writable() {
            socket.check()?;
            inquiry = &inquiry[socket.write(inquiry)?..];
        }
        while socket.is_readable() {
            let Some(count) = socket.read(&mut buffer)? else { return Ok(answer) };
            answer.extend_from_slice(&buffer[..count]);
            if is_complete(&answer) {
                return Ok(answer);
            }
        }
    }
}
