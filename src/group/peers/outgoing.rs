//! A connection that this node opens to another node, and on which it sends.

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_net::Address;
use quorate_raft::{Envelope, Index, Message, Term};
use quorate_replica::ClockReading;
use quorate_store::ClusterVersion;

use super::cluster_key::ClusterKey;
use super::handshake::{Greeting, Responses};
use super::identities::Hello;
use super::message::PeerMessage;
use super::outbox::Outbox;
use crate::{ConnectionId, Received};

/// How long this node waits for others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// The first pause before a connection is opened again. Each attempt doubles the pause, and a random time
    /// of up to 100 % is added.
    retry_min: Span,
    /// The longest pause, without the random time.
    retry_max: Span,
    /// The shortest time between two attempts if the pause is skipped; see [`Outgoing::skip_pause`].
    attempt_interval_min: Span,
    /// How long it may take until a connection is open, and then until the other node answers the hello.
    connect: Span,
    /// How long a process has to answer a challenge.
    pub(super) answer: Span,
}

impl Timeouts {
    /// Timeouts that are short enough for an election timeout: the connection to a restarted node should be
    /// open before the other nodes would elect a new leader.
    pub(super) fn new(election_timeout: Span) -> Timeouts {
        let retry_max = election_timeout.min(Span::milliseconds(1_000));
        Timeouts {
            retry_min: retry_max.divided(20),
            retry_max,
            attempt_interval_min: retry_max.divided(100),
            connect: election_timeout.times(2).min(Span::milliseconds(5_000)),
            answer: retry_max,
        }
    }
}

/// Within this time after its start, a node is called by the members that can reach it: the longest pause,
/// and the rest of an attempt whose packet was lost.
pub(crate) fn call_interval_max(election_timeout: Span) -> Span {
    Timeouts::new(election_timeout).retry_max.times(3)
}

/// Maximum number of different failures (address and cause) that are reported until the connection is open.
const REPORTED_MAX: usize = 16;

/// Why this node closes a connection whose other side cannot prove that it belongs to the cluster.
const UNTRUSTED: &str = "the other side does not have the secret of this cluster (setting peer-secret-file)";

/// A connection to another node. It is reopened after each failure.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) address: Address,
    /// The log entry that added the other node to the cluster. It is another entry if the node was removed
    /// and added again.
    pub(super) added_by: Option<Index>,
    pub(super) state: OutgoingState,
    /// The latest version that both nodes support, after the handshake.
    pub(super) version: ClusterVersion,
    pub(super) outbox: Outbox,
    /// The first message on this connection.
    greeting: Option<Greeting>,
    is_readable: bool,
    has_ended: bool,
    /// The pause before the next attempt to connect.
    pause: Span,
    /// When the last attempt to connect began.
    attempted_at: Instant,
    /// Whether the last attempt that has ended was refused, or closed before the other node had answered.
    pub(super) was_refused: bool,
    /// The last term for which `PeerMessage::NoLeases` was sent on this connection.
    pub(super) announced_term: Option<Term>,
    /// When the last append, snapshot chunk or heartbeat was sent; `None` after a reply to it or to a later
    /// message.
    pub(super) unanswered: Option<Instant>,
    /// The last heartbeat of this turn, which can also be sent on the connection that the other node has
    /// opened.
    pub(super) heartbeat: Option<(Envelope, ClockReading)>,
    /// The number of attempts to connect since the connection was lost.
    pub(super) attempts: u64,
    /// The addresses and causes of the failed attempts that were reported since the connection was lost.
    reported: Vec<(Address, String)>,
    /// Why one of the two nodes has last rejected the other. Cleared when the other node has accepted a later
    /// connection, and when a connection could not be opened for another reason.
    pub(super) rejection: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OutgoingState {
    /// Not connected. The next attempt begins at this time.
    Closed(Instant),
    /// Being opened. The attempt is given up at this time.
    Opening(ConnectionId, Instant),
    /// Open. The other node has to answer the hello until this time.
    Greeting(ConnectionId, Instant),
    /// This node has answered a challenge, and sends messages. The other node can still reject it. If that
    /// does not happen until this time, the other node has accepted it.
    Connected(ConnectionId, Instant),
}

/// The input of a connection since the last turn.
pub(super) enum Response {
    /// Heartbeats, or nothing.
    Heartbeats(Vec<(Envelope, ClockReading)>),
    /// The connection has ended.
    Closed,
    /// The other node rejects this node, for this reason.
    Rejected(String),
    /// This node rejects the other node, for this reason: the other node's answer is invalid, or it does not
    /// have the secret of the cluster.
    Invalid(String),
}

impl Outgoing {
    /// The state of a connection to the node at `address`, before it is opened. The first attempt is due at
    /// once. `added_by` is the log entry that added that node to the cluster; it tells the node from an
    /// earlier member with the same id.
    pub(super) fn new(address: Address, added_by: Option<Index>, timeouts: &Timeouts) -> Outgoing {
        Outgoing {
            address,
            added_by,
            state: OutgoingState::Closed(Instant(0)),
            version: ClusterVersion::default(),
            outbox: Outbox::default(),
            greeting: None,
            is_readable: false,
            has_ended: false,
            pause: timeouts.retry_min,
            attempted_at: Instant(0),
            was_refused: false,
            announced_term: None,
            unanswered: None,
            heartbeat: None,
            attempts: 0,
            reported: Vec::new(),
            rejection: String::new(),
        }
    }

    /// The id of the connection, if it is open or being opened.
    pub(super) fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            OutgoingState::Closed(_) => None,
            OutgoingState::Opening(connection, _)
            | OutgoingState::Greeting(connection, _)
            | OutgoingState::Connected(connection, _) => Some(connection),
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(self.state, OutgoingState::Connected(..))
    }

    /// Whether this node is connected and has reported that. After a rejection, the next connection is not
    /// reported at once, because the other node will probably reject it, too.
    pub(super) fn is_connection_reported(&self) -> bool {
        self.is_connected() && self.rejection.is_empty()
    }

    /// Sends the hello again, because it has changed.
    pub(super) fn repeat_hello(&mut self, key: &ClusterKey, hello: Hello) {
        if let Some(greeting) = &mut self.greeting {
            *greeting = greeting.with_hello(hello, key);
            self.outbox.push(ClusterVersion::default(), key.cluster, &PeerMessage::Hello(greeting.clone()));
        }
    }

    pub(super) fn has_sent_hello(&self) -> bool {
        matches!(self.state, OutgoingState::Greeting(..) | OutgoingState::Connected(..))
    }

    /// When the next attempt to connect begins, or the present one is given up or was successful.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.state {
            OutgoingState::Closed(at) => Some(at),
            OutgoingState::Opening(_, until) | OutgoingState::Greeting(_, until) => Some(until),
            OutgoingState::Connected(_, until) => (!self.is_connection_reported()).then_some(until),
        }
    }

    /// Starts to connect.
    pub(super) fn open(&mut self, now: Instant, connection: ConnectionId, timeouts: &Timeouts) {
        self.outbox = Outbox::default();
        self.is_readable = false;
        self.has_ended = false;
        if self.attempts == 0 {
            self.reported.clear();
        }
        self.attempts += 1;
        self.attempted_at = now;
        self.announced_term = None;
        self.state = OutgoingState::Opening(connection, now + timeouts.connect);
    }

    /// The connection is open. Sends the first message.
    pub(super) fn opened(&mut self, now: Instant, key: &ClusterKey, greeting: Greeting, timeouts: &Timeouts) {
        if let OutgoingState::Opening(connection, _) = self.state {
            self.outbox.push(ClusterVersion::default(), key.cluster, &PeerMessage::Hello(greeting.clone()));
            self.greeting = Some(greeting);
            self.state = OutgoingState::Greeting(connection, now + timeouts.connect);
            self.pause = timeouts.retry_min;
        }
    }

    /// An attempt to connect has failed. Returns whether to report it: only the first failure with the same
    /// address and cause is reported until the connection is open.
    pub(super) fn record_failure(&mut self, cause: &str) -> bool {
        let is_known =
            self.reported.iter().any(|(address, other)| *address == self.address && other == cause);
        let is_new = !is_known && self.reported.len() < REPORTED_MAX;
        if is_new {
            self.reported.push((self.address.clone(), cause.to_owned()));
            // If the other node then rejects this node for the same reason as before, report that again.
            if !self.is_connected() {
                self.rejection.clear();
            }
        }
        is_new
    }

    /// Called for each message of the consensus core to the other node. Keeps a heartbeat with the same
    /// header for `Peers::end_turn`, which can send it on the connection that the other node has opened (see
    /// [`Envelope::heartbeat_copy`]).
    pub(super) fn keep_heartbeat(&mut self, envelope: &Envelope, clocks: ClockReading) {
        let is_reply = matches!(envelope.message, Message::HeartbeatReply { .. });
        let is_reply_to_copy = matches!(envelope.message, Message::HeartbeatReply { stamp } if stamp.is_copy);
        if let Message::Append { header, .. } | Message::Snapshot { header, .. } = &envelope.message
            && self.unanswered.replace(header.stamp.sent).is_none()
        {
            // Nothing delays this message. If it is large, the next heartbeat is copied.
            return;
        }
        // The reply to a usual heartbeat is sent only on this connection.
        if (is_reply_to_copy || !is_reply)
            && let Some(heartbeat) = envelope.heartbeat_copy()
        {
            self.heartbeat = Some((heartbeat, clocks));
        }
    }

    /// The connection is closed. The next attempt begins after a pause.
    pub(super) fn close(&mut self, now: Instant, timeouts: &Timeouts, prng: &mut Prng) {
        self.outbox = Outbox::default();
        self.was_refused = false;
        self.state = OutgoingState::Closed(now + self.pause + Span(prng.below(self.pause.0)));
        self.pause = self.pause.times(2).min(timeouts.retry_max);
    }

    /// Like [`Outgoing::close`], if the other side or the network has ended the connection without a reason.
    /// A connection that has worked is opened again at once: that attempt shows whether the other process
    /// has ended.
    pub(super) fn fail(&mut self, now: Instant, timeouts: &Timeouts, prng: &mut Prng) {
        let has_worked = self.is_connection_reported();
        let was_refused = !self.is_connected();
        self.close(now, timeouts, prng);
        self.was_refused = was_refused;
        if has_worked {
            self.skip_pause(now, timeouts);
        }
    }

    /// If the connection is closed, begins the next attempt as soon as possible.
    pub(super) fn skip_pause(&mut self, now: Instant, timeouts: &Timeouts) {
        if let OutgoingState::Closed(at) = &mut self.state {
            *at = now.max(self.attempted_at + timeouts.attempt_interval_min).min(*at);
        }
    }

    /// The other node has restarted. If the next attempt fails, its address may lead to it a moment later.
    pub(super) fn reset_pause(&mut self, timeouts: &Timeouts) {
        self.pause = timeouts.retry_min;
    }

    /// Whether an attempt has got no answer for so long that its first packet was probably lost. TCP repeats
    /// that packet only after a second or more.
    pub(super) fn is_opening_slowly(&self, now: Instant, timeouts: &Timeouts) -> bool {
        matches!(self.state, OutgoingState::Opening(..)) && now - self.attempted_at > timeouts.retry_min
    }

    /// One of the two nodes has rejected the other. Returns whether the reason differs from that of the last
    /// rejection. The next attempt begins after the longest pause.
    pub(super) fn record_rejection(&mut self, reason: &str, timeouts: &Timeouts) -> bool {
        self.pause = timeouts.retry_max;
        let is_new = self.rejection != reason;
        reason.clone_into(&mut self.rejection);
        is_new
    }

    pub(super) fn mark_readable(&mut self) {
        self.is_readable = true;
    }

    /// Whether to read from the connection.
    pub(super) fn wants_input(&self) -> bool {
        self.is_readable && !self.has_ended && self.has_sent_hello()
    }

    pub(super) fn receive(&mut self, bytes: &[u8], received: Received) {
        self.outbox.buffers().receive(bytes);
        self.is_readable = received == Received::More;
        self.has_ended = received == Received::End;
    }

    /// Whether [`Outgoing::process`] has work.
    pub(super) fn has_input(&self) -> bool {
        self.has_sent_hello() && (self.has_ended || !self.outbox.input().is_empty())
    }

    /// Processes what the other node has sent back on this connection, which this node has opened. Answers
    /// its challenges; after the first answer, this node can send messages. Returns the heartbeats that have
    /// arrived, or why the connection has to be closed.
    pub(super) fn process(&mut self, key: &ClusterKey) -> Response {
        let responses = match Responses::parse(self.outbox.input(), key.cluster) {
            Ok(responses) => responses,
            Err(reason) => return Response::Invalid(reason),
        };
        if let Some(reason) = responses.rejection {
            return Response::Rejected(reason.into());
        }
        self.outbox.buffers().consume(responses.used);

        // Each challenge gets its answer: the first one completes the handshake, and a later one asks whether
        // this process is still running. There is no answer if the MAC of the challenge is wrong: then the
        // other node lacks the secret of the cluster.
        let untrusted = || Response::Invalid(UNTRUSTED.to_owned());
        for challenge @ (_, latest_of_other, _) in responses.challenges {
            let Some(greeting) = &self.greeting else { return untrusted() };
            let Some(answer) = greeting.answer(key, challenge) else { return untrusted() };
            // The handshake uses the first format. Later messages use the latest that both nodes support.
            self.outbox.push(ClusterVersion::default(), key.cluster, &answer);
            self.version = greeting.hello.versions.supported.latest.min(latest_of_other);
            if let OutgoingState::Greeting(connection, until) = self.state {
                self.state = OutgoingState::Connected(connection, until);
                self.was_refused = false;
            }
        }

        if self.has_ended { Response::Closed } else { Response::Heartbeats(responses.heartbeats) }
    }
}
