//! Translates between a replica and the simulator's messages, and decides when a client is redirected.
//!
//! A redirected client repeats its request at once. It sends the request to the leader that the reply names.
//! If that leader is dead, or the reply names none, the client chooses a random replica. While there is no
//! working leader, immediate redirects would send the client from replica to replica, thousands of times. So
//! this replica delays a redirect until it knows a leader that it does not suspect, but for no longer than
//! [`REDIRECT_DELAY_MAX`]: another replica may already know the new leader.
//!
//! This replica suspects the leader of having failed if a client repeats a request that was redirected to the
//! leader, and the leader has sent no message since the redirect.

use std::collections::{BTreeSet, VecDeque};

use log::warn;
use quorate_base::limits::PENDING_REQUESTS_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::Batch;
use quorate_raft::NodeId;
use quorate_replica::{Event, Output, Reply, ReplyTo, Request, Response};
use quorate_store::ClientId;

use super::envelope::{
    DecodeError, Incoming, {self},
};
use super::losses::Losses;

/// The longest delay of a redirect. With this delay, a client is redirected about three times during an
/// election.
const REDIRECT_DELAY_MAX: Span = Span::milliseconds(500);

/// The adapter of one replica.
#[derive(Debug)]
pub struct Adapter {
    id: NodeId,
    /// The leader according to the replica's last turn.
    leader: Option<NodeId>,
    /// Requests that this replica has redirected to the leader since the last message of the leader.
    redirected: Vec<(ClientId, Batch)>,
    /// Whether the leader may have failed, because a client has repeated one of the redirected requests.
    is_leader_suspected: bool,
    /// Delayed redirects with the time at which each is sent at the latest, in this order.
    delayed: VecDeque<(Instant, Reply)>,
    /// Kinds of malformed messages that have been logged. Each kind is logged only once.
    reported: BTreeSet<DecodeError>,
    losses: Losses,
}

/// Whether a message may be dropped when the socket is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// A message to another replica. It may be dropped, because Raft sends it again.
    Peer,
    /// A reply to a client. It must not be dropped, because the client would wait for it forever.
    Response,
}

impl Adapter {
    /// The adapter of replica `id`.
    pub fn new(id: NodeId) -> Adapter {
        Adapter {
            id,
            leader: None,
            redirected: Vec::new(),
            is_leader_suspected: false,
            delayed: VecDeque::new(),
            reported: BTreeSet::new(),
            losses: Losses::default(),
        }
    }

    /// The leader according to the replica's last turn.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The first message over UDP, by which the simulator learns this replica's port.
    pub fn hello(&self) -> Vec<u8> {
        envelope::encode_hello(self.id)
    }

    /// Decodes a message. Malformed ones are dropped; the first of each kind is logged. The copy of a message
    /// that has arrived is dropped, too.
    pub fn read(&mut self, bytes: &[u8]) -> Option<Event> {
        match envelope::decode_with_sequence(self.id, bytes) {
            Ok((Incoming::Peer(envelope), sequence)) => {
                if Some(envelope.from) == self.leader {
                    self.trust_leader();
                }
                let is_new = sequence.is_none_or(|sequence| self.losses.receive(envelope.from, sequence));
                is_new.then_some(Event::Peer(envelope))
            }
            Ok((Incoming::Client(reply_to, request), _)) => {
                // A client that was redirected to the leader repeats its request only if it got no reply
                // there.
                self.is_leader_suspected |= self.was_redirected(&reply_to, &request);
                Some(Event::Request(reply_to, request))
            }
            Err(malformed_message) => {
                if self.reported.insert(malformed_message) {
                    warn!("dropped {malformed_message}; more messages of this kind are dropped silently");
                }
                None
            }
        }
    }

    /// Encodes the output of a turn: replies to clients first, so that no client waits for a replica.
    /// Redirects that must be delayed are stored, and sent by a later call.
    pub fn write(&mut self, now: Instant, output: &mut Output, mut send: impl FnMut(Vec<u8>, Urgency)) {
        if self.leader != output.leader {
            self.leader = output.leader;
            self.trust_leader();
        }
        for reply in output.replies.drain(..) {
            if self.must_be_delayed(&reply) {
                self.delayed.push_back((now + REDIRECT_DELAY_MAX, reply));
            } else {
                send(self.encode(&reply), Urgency::Response);
            }
        }
        for peer in output.peers.drain(..) {
            for sequence in self.losses.number(&peer) {
                send(envelope::encode_peer(self.trusted_leader(), &peer, sequence), Urgency::Peer);
            }
        }
        for reply in self.take_due(now) {
            send(self.encode(&reply), Urgency::Response);
        }
    }

    /// The time at which [`Adapter::write`] must be called even without an event.
    pub fn deadline(&self) -> Option<Instant> {
        self.delayed.front().map(|(send_at, _)| *send_at)
    }

    /// Ends the suspicion, because the leader has sent a message, or there is a new leader.
    fn trust_leader(&mut self) {
        self.redirected.clear();
        self.is_leader_suspected = false;
    }

    /// The leader, unless it may have failed.
    fn trusted_leader(&self) -> Option<NodeId> {
        self.leader.filter(|_| !self.is_leader_suspected)
    }

    /// Whether the same request of this client was redirected to the leader before.
    fn was_redirected(&self, reply_to: &ReplyTo, request: &Request) -> bool {
        let ReplyTo::ByRequestId(id) = reply_to else { unreachable!("course clients have no connection") };
        self.redirected.iter().any(|(client, batch)| *client == id.client && *batch == request.batch)
    }

    /// Whether a reply is a redirect that must be delayed, because no working leader is known, or because
    /// this replica has too many requests.
    fn must_be_delayed(&self, reply: &Reply) -> bool {
        match reply.response {
            Response::Done(_) => false,
            Response::Busy => true,
            _ => self.trusted_leader().is_none(),
        }
    }

    /// Removes the delayed redirects that must be sent now: those that can name a leader, those that have
    /// waited long enough, and the oldest ones if there are too many.
    fn take_due(&mut self, now: Instant) -> Vec<Reply> {
        let excess = self.delayed.len().saturating_sub(PENDING_REQUESTS_MAX);
        let mut due = Vec::new();
        for (index, (send_at, reply)) in std::mem::take(&mut self.delayed).into_iter().enumerate() {
            if index >= excess && send_at > now && self.must_be_delayed(&reply) {
                self.delayed.push_back((send_at, reply));
            } else {
                due.push(reply);
            }
        }
        due
    }

    /// Encodes a reply. Records a redirect to the leader, for [`Adapter::was_redirected`].
    fn encode(&mut self, reply: &Reply) -> Vec<u8> {
        let leader = self.trusted_leader();
        if let Response::NotLeader(Request { batch, .. }) = &reply.response
            && leader.is_some_and(|leader| leader != self.id)
            && self.redirected.len() < PENDING_REQUESTS_MAX
        {
            self.redirected.push((envelope::request_id(reply).client, batch.clone()));
        }
        envelope::encode_reply(self.id, leader, reply)
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Envelope, Message, MessageStamp, Term};
    use quorate_store::{RequestId, Token};

    use super::*;
    use crate::losses::Sequence;

    const LEADER: Option<NodeId> = Some(NodeId(2));

    /// The replica's reply to a request that only the leader can serve.
    fn not_leader((reply_to, request): (ReplyTo, Request), leader: Option<NodeId>) -> Output {
        let response = Response::NotLeader(request);
        Output { replies: vec![Reply { reply_to, response }], leader, ..Output::default() }
    }

    /// What is sent when a turn ends with this output.
    fn sent(adapter: &mut Adapter, now: Instant, mut output: Output) -> Vec<String> {
        let mut sent = Vec::new();
        adapter.write(now, &mut output, |bytes, _| sent.push(String::from_utf8(bytes).unwrap()));
        sent
    }

    fn request(adapter: &mut Adapter, mid: &str, key: &str) -> (ReplyTo, Request) {
        let get = format!(
            r#"{{"src":"0015","dst":"0001","leader":"FFFF","type":"get","MID":"{mid}","key":"{key}"}}"#
        );
        match adapter.read(get.as_bytes()) {
            Some(Event::Request(reply_to, request)) => (reply_to, request),
            other => panic!("a request, not {other:?}"),
        }
    }

    /// A client asks for `key`, and the replica does not lead.
    fn ask(adapter: &mut Adapter, now: Instant, key: &str, leader: Option<NodeId>) -> Vec<String> {
        let request = request(adapter, "M", key);
        sent(adapter, now, not_leader(request, leader))
    }

    #[test]
    fn a_redirect_to_a_known_leader_is_sent_at_once() {
        let mut adapter = Adapter::new(NodeId(1));
        let replies = ask(&mut adapter, Instant(0), "k", LEADER);
        assert!(replies[0].contains(r#""leader":"0002","type":"redirect""#), "{replies:?}");
    }

    #[test]
    fn without_a_leader_a_redirect_is_delayed_up_to_the_limit() {
        let mut adapter = Adapter::new(NodeId(1));
        assert!(ask(&mut adapter, Instant(0), "k", None).is_empty());
        let due = adapter.deadline().unwrap();
        assert!(sent(&mut adapter, Instant(due.0 - 1), Output::default()).is_empty());
        let replies = sent(&mut adapter, due, Output::default());
        assert!(replies[0].contains(r#""leader":"FFFF","type":"redirect""#), "{replies:?}");
        assert_eq!(adapter.deadline(), None);
    }

    #[test]
    fn a_delayed_redirect_is_sent_as_soon_as_there_is_a_leader() {
        let mut adapter = Adapter::new(NodeId(1));
        assert!(ask(&mut adapter, Instant(0), "k", None).is_empty());
        let elected = Output { leader: LEADER, ..Output::default() };
        assert_eq!(sent(&mut adapter, Instant(1), elected).len(), 1);
    }

    #[test]
    fn a_leader_that_a_client_did_not_find_is_not_named_until_it_sends_something() {
        let mut adapter = Adapter::new(NodeId(1));
        assert_eq!(ask(&mut adapter, Instant(0), "k", LEADER).len(), 1);
        assert_eq!(
            ask(&mut adapter, Instant(0), "another", LEADER).len(),
            1,
            "a different request proves nothing"
        );
        assert!(ask(&mut adapter, Instant(1), "k", LEADER).is_empty());
        assert!(ask(&mut adapter, Instant(1), "a third", LEADER).is_empty());
        let message = Message::HeartbeatReply { stamp: MessageStamp::default() };
        let envelope = Envelope { from: NodeId(2), to: NodeId(1), term: Term(1), message };
        let first = Sequence { number: 1, is_copy: false };
        adapter.read(&envelope::encode_peer(None, &envelope, first)).expect("a message of the leader");
        let nothing_new = Output { leader: LEADER, ..Output::default() };
        assert_eq!(sent(&mut adapter, Instant(2), nothing_new).len(), 2);
    }

    #[test]
    fn a_new_leader_does_not_suspect_itself() {
        let mut adapter = Adapter::new(NodeId(1));
        assert!(ask(&mut adapter, Instant(0), "k", None).is_empty());
        let elected = Output { leader: Some(NodeId(1)), ..Output::default() };
        assert_eq!(sent(&mut adapter, Instant(1), elected).len(), 1);
        let (reply_to, _) = request(&mut adapter, "N", "k");
        let done = Reply { reply_to, response: Response::Done(Vec::new()) };
        let output = Output { replies: vec![done], leader: Some(NodeId(1)), ..Output::default() };
        let replies = sent(&mut adapter, Instant(2), output);
        assert!(replies[0].contains(r#""leader":"0001","type":"ok""#), "{replies:?}");
    }

    #[test]
    fn delayed_redirects_are_bounded() {
        let mut adapter = Adapter::new(NodeId(1));
        let id = RequestId { client: ClientId(0x15), token: Token("M".into()) };
        let reply = Reply { reply_to: ReplyTo::ByRequestId(id), response: Response::Overwritten };
        let output = Output { replies: vec![reply; PENDING_REQUESTS_MAX + 3], ..Output::default() };
        assert_eq!(sent(&mut adapter, Instant(0), output).len(), 3);
    }
}
