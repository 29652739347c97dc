//! The handshake between two nodes, and the stream of messages after it.
//!
//! ```text
//! caller                        this node
//! Hello        ->                            which node it is, see `identities`
//!              <-               Challenge    a number
//! Proof        ->                            a MAC for this number. It proves that the caller is running,
//!                                            and that the hello was not a delayed packet
//! messages     ->
//! ```
//!
//! Instead of `Challenge` the answer can be `Rejected` with a reason, and the connection is closed. A
//! challenge may also be sent later, when a second process claims the same identity. A caller sends another
//! hello when it has received the log entry that added it to the cluster.
//!
//! `Hello` and `Challenge` say which versions the two nodes support. The caller then uses the latest one that
//! both have; see [`version`](quorate_store::version). The three messages have the same form in all releases.
//!
//! All three messages contain a [`Mac`], so each node knows that the other node has the secret of the
//! cluster. Each MAC covers a random number of the receiver, so a recorded MAC cannot be reused. The
//! exception is the MAC of the hello, but a repeated hello only causes a challenge.
//!
//! All functions here depend only on the received bytes, so that tests can try any input.

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_raft::{Envelope, NodeId};
use quorate_replica::ClockReading;
use quorate_store::ClusterVersion;
use quorate_wire::frame::{Frames, append_frame, cluster_of};
use serde::{Deserialize, Serialize};

use super::cluster_key::{ClusterKey, Mac};
use super::identities::Hello;
use super::message::PeerMessage;

/// Longest frame during the handshake, in bytes.
const HANDSHAKE_FRAME_BYTES: usize = 1 << 10;

/// Why a caller without the secret is rejected.
const OTHER_SECRET: &str = "the two nodes have different secrets (setting peer-secret-file)";

/// The first message on a connection: which node the caller is, and the proof that it has the secret. Sent
/// again when `hello` changes.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// The caller.
    pub hello: Hello,
    /// A random number, which the MACs of both sides cover.
    nonce: u64,
    mac: Mac,
}

/// Which of the two nodes has computed a MAC. Each MAC covers this: otherwise a node without the secret
/// could send back the MAC that it has received.
#[derive(Clone, Copy, Serialize)]
enum Side {
    Caller,
    Receiver,
}

impl Greeting {
    /// The greeting of a node that connects to another node.
    pub fn new(hello: Hello, nonce: u64, key: &ClusterKey) -> Greeting {
        let mac = key.sign(&(&hello, nonce));
        Greeting { hello, nonce, mac }
    }

    /// The greeting that is sent on the same connection when the hello has changed.
    pub(super) fn with_hello(&self, hello: Hello, key: &ClusterKey) -> Greeting {
        Greeting::new(hello, self.nonce, key)
    }

    /// Whether this is a later greeting of the same process on the same connection.
    fn repeats(&self, earlier: &Greeting) -> bool {
        self.nonce == earlier.nonce && self.hello.repeats(&earlier.hello)
    }

    /// Whether the sender has the secret, or has recorded a greeting of a node that has it.
    fn is_genuine(&self, key: &ClusterKey) -> bool {
        key.verify(&(&self.hello, self.nonce), self.mac)
    }

    /// What the MACs of a challenge and its answer cover. It only contains the parts of the hello that
    /// cannot change, so an answer is also valid after a repeated hello.
    fn statement(&self, side: Side, number: u64) -> impl Serialize {
        (side, number, self.hello.from, self.hello.to, self.nonce)
    }

    /// The message that challenges the caller to sign `number`. `latest` is the latest version that this node
    /// supports.
    pub fn challenge(&self, key: &ClusterKey, number: u64, latest: ClusterVersion) -> PeerMessage {
        let mac = key.sign(&(self.statement(Side::Receiver, number), latest));
        PeerMessage::Challenge(number, latest, mac)
    }

    /// The answer to a challenge; `None` if the challenge does not come from a node with the secret.
    pub fn answer(
        &self,
        key: &ClusterKey,
        (number, latest, mac): (u64, ClusterVersion, Mac),
    ) -> Option<PeerMessage> {
        let is_genuine = key.verify(&(self.statement(Side::Receiver, number), latest), mac);
        is_genuine.then(|| PeerMessage::Proof(key.sign(&self.statement(Side::Caller, number))))
    }

    /// Whether this is the answer to the challenge with this number.
    pub fn is_answered(&self, key: &ClusterKey, number: u64, mac: Mac) -> bool {
        key.verify(&self.statement(Side::Caller, number), mac)
    }
}

/// The state of a connection that another node has opened.
#[derive(Debug, Default)]
pub struct PeerStream {
    greeting: Option<Greeting>,
    /// Whether the caller has answered a challenge.
    is_proven: bool,
    /// The latest version that the caller's messages may have; `None` until the caller is accepted.
    accepted: Option<ClusterVersion>,
}

/// Why [`PeerStream::parse`] has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The next frame is not complete, or the caller has to be accepted first.
    Wait,
    /// The caller has sent a hello: see [`PeerStream::hello`].
    Hello,
    /// The caller answers a challenge with this MAC: see [`Greeting::is_answered`].
    Proof(Mac),
}

impl PeerStream {
    /// The caller's last hello.
    pub fn hello(&self) -> Option<&Hello> {
        self.greeting.as_ref().map(|greeting| &greeting.hello)
    }

    /// The caller's last greeting.
    pub fn greeting(&self) -> Option<&Greeting> {
        self.greeting.as_ref()
    }

    /// Whether the caller has answered a challenge and was neither accepted nor rejected yet.
    pub fn is_pending(&self) -> bool {
        self.is_proven && !self.is_accepted()
    }

    /// Whether the caller's messages are processed.
    pub fn is_accepted(&self) -> bool {
        self.accepted.is_some()
    }

    /// Accepts the caller. Its messages are processed from now on. `latest` is the latest version that this
    /// node supports.
    pub fn accept(&mut self, latest: ClusterVersion) {
        assert!(self.is_proven, "a caller is accepted after it has answered a challenge");
        self.accepted = Some(latest);
    }

    /// Parses the input of a connection that another node, the caller, has opened. Passes ordinary messages
    /// to `take`, and stops at the next message of the handshake. Returns how many bytes were parsed, and why
    /// parsing has stopped. Handle that [`Step`], and call this function again until the step is
    /// [`Step::Wait`].
    ///
    /// # Errors
    ///
    /// Why the connection has to be closed. Messages that were passed on before remain valid.
    pub fn parse(
        &mut self,
        input: &[u8],
        key: &ClusterKey,
        take: &mut impl FnMut(NodeId, PeerMessage),
    ) -> Result<(usize, Step), String> {
        // The caller has answered the challenge. Its further input waits until it is accepted or rejected.
        if self.is_pending() {
            return Ok((0, Step::Wait));
        }

        // Before a caller is accepted, it can only send short frames, which need little memory.
        let is_accepted = self.is_accepted();
        let body_bytes_max = if is_accepted { FRAME_BYTES_MAX } else { HANDSHAKE_FRAME_BYTES };
        let mut frames = Frames::new(input, key.cluster, body_bytes_max);
        // `accepted` is the latest format that the frames may have. The handshake uses the first format.
        frames.version_max = self.accepted.unwrap_or_default().0;

        // Messages are passed on only after the caller was accepted. A step of the handshake ends the call,
        // because it decides how the next frames are read.
        while let Some(body) = frames.next() {
            let message = decode(body.map_err(|error| error.to_string())?)?;
            // The first three arms take the valid Raft messages, hellos and proofs. The fourth rejects what
            // no caller may send, so that the fifth sees only ordinary messages.
            match (self.hello(), message) {
                // A node may only send the Raft messages that name it as their sender.
                (Some(hello), PeerMessage::Raft(envelope, clocks))
                    if is_accepted && envelope.from == hello.from =>
                {
                    take(envelope.from, PeerMessage::Raft(envelope, clocks));
                }
                // The first hello, or a later one of the same process.
                (_, PeerMessage::Hello(greeting))
                    if self.greeting.as_ref().is_none_or(|earlier| greeting.repeats(earlier)) =>
                {
                    if !greeting.is_genuine(key) {
                        return Err(OTHER_SECRET.into());
                    }
                    self.greeting = Some(greeting);
                    return Ok((frames.used, Step::Hello));
                }
                // The answer to a challenge. The code that handles the step verifies the MAC.
                (Some(_), PeerMessage::Proof(mac)) => {
                    self.is_proven = true;
                    return Ok((frames.used, Step::Proof(mac)));
                }
                // A hello of another process, a forged sender, or a message that only the receiver of a
                // connection sends.
                (
                    _,
                    PeerMessage::Hello(_)
                    | PeerMessage::Rejected(_)
                    | PeerMessage::Challenge(..)
                    | PeerMessage::Raft(..),
                ) => return Err(UNEXPECTED.to_owned()),
                (Some(hello), message) if is_accepted => take(hello.from, message),
                _ => return Err(UNEXPECTED.to_owned()),
            }
        }
        Ok((frames.used, Step::Wait))
    }
}

/// Why a connection is closed on which a message arrives that must not be sent at this point.
const UNEXPECTED: &str = "unexpected message; check that both nodes run compatible releases";

/// What another node has answered on a connection that this node has opened.
#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The challenges of the other node.
    pub(super) challenges: Vec<(u64, ClusterVersion, Mac)>,
    /// Heartbeats and replies to them; see [`Peers`](super::Peers).
    pub(super) heartbeats: Vec<(Envelope, ClockReading)>,
    /// Why the other node rejects this node, if it does.
    pub(super) rejection: Option<Box<str>>,
    /// How many bytes were parsed.
    pub(super) used: usize,
}

impl Responses {
    /// Parses the responses on a connection that this node has opened.
    ///
    /// # Errors
    ///
    /// Why an answer is invalid.
    pub(super) fn parse(input: &[u8], cluster: ClusterId) -> Result<Responses, String> {
        let mut frames = Frames::new(input, cluster, HANDSHAKE_FRAME_BYTES);
        let mut challenges = Vec::new();
        let mut heartbeats = Vec::new();
        let mut rejection = None;
        for body in frames.by_ref() {
            match decode(body.map_err(|error| error.to_string())?) {
                Ok(PeerMessage::Challenge(number, latest, mac)) => challenges.push((number, latest, mac)),
                Ok(PeerMessage::Rejected(reason)) => rejection = Some(reason),
                Ok(PeerMessage::Raft(envelope, clocks)) if envelope.message.is_heartbeat() => {
                    heartbeats.push((envelope, clocks));
                }
                _ => return Err(UNEXPECTED.to_owned()),
            }
        }
        Ok(Responses { challenges, heartbeats, rejection, used: frames.used })
    }
}

fn decode(body: &[u8]) -> Result<PeerMessage, String> {
    codec::decode(body).map_err(|garbage| garbage.to_string())
}

/// A caller whose first bytes are not a hello for this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotForUs {
    /// Why the caller is rejected.
    pub reason: String,
    /// If the caller is a node: the message that tells it the reason. Otherwise empty.
    pub reply: Vec<u8>,
}

/// Returns the cluster of a caller that has sent a hello to the node `id`, which waits to be added and does
/// not know its cluster yet. `None` if the hello is not complete.
///
/// # Errors
///
/// When the bytes are invalid, the hello is meant for another node, or the caller has another secret.
pub fn cluster_of_caller(input: &[u8], id: NodeId, secret: &[u8]) -> Result<Option<ClusterId>, NotForUs> {
    Ok(hello_of_caller(input, id, secret)?.map(|(cluster, _)| cluster))
}

/// Reads the first message of a connection on a new node, which has the id `id`, waits to be added, and does
/// not know its cluster yet. Returns the cluster and the hello of the caller, or `None` if `input` does not
/// contain the whole hello yet.
///
/// Fails if the bytes are no hello, if the hello is not signed with `secret`, or if the node ids do not fit.
/// The error has the reason for the operator, and the reply for the caller.
pub fn hello_of_caller(
    input: &[u8],
    id: NodeId,
    secret: &[u8],
) -> Result<Option<(ClusterId, Hello)>, NotForUs> {
    let Some(cluster) = cluster_of(input) else { return Ok(None) };
    let Some(frame) = Frames::new(input, cluster, HANDSHAKE_FRAME_BYTES).next() else { return Ok(None) };
    let message = frame.ok().and_then(|body| codec::decode(body).ok());
    let Some(PeerMessage::Hello(greeting)) = message else {
        let reason = "the caller is not a node, or runs another release".to_owned();
        return Err(NotForUs { reason, reply: Vec::new() });
    };

    // The secret is checked first, so that a stranger does not learn the id of this node.
    let NodeId(from) = greeting.hello.from;
    let NodeId(to) = greeting.hello.to;
    let NodeId(id) = id;
    let reason = if !greeting.is_genuine(&ClusterKey::from_lines(cluster, secret)) {
        OTHER_SECRET.to_owned()
    } else if to != id {
        format!("node {from} expects node {to} at this address, and this is node {id} (setting id)")
    } else if from == id {
        format!("the two nodes have the same id, {id} (setting id)")
    } else {
        return Ok(Some((cluster, greeting.hello)));
    };
    Err(NotForUs { reply: rejection(cluster, &reason), reason })
}

/// The reply with which a node that has no cluster yet rejects a hello.
pub fn rejection(cluster: ClusterId, reason: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    let message = PeerMessage::Rejected(reason.into());
    append_frame(&mut reply, cluster, |buffer| codec::encode_into(&message, buffer));
    reply
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_base::identity::Incarnation;
    use quorate_raft::Index;
    use quorate_store::NodeVersions;

    use super::*;
    use crate::peers::Process;

    const CLUSTER: ClusterId = ClusterId(7);
    const LATEST: ClusterVersion = ClusterVersion::V3;

    fn key(secret: &str) -> ClusterKey {
        ClusterKey::from_lines(CLUSTER, secret.as_bytes())
    }

    fn greeting(nonce: u64, key: &ClusterKey) -> Greeting {
        let hello = Hello {
            from: NodeId(2),
            to: NodeId(1),
            incarnation: Incarnation(3),
            added_by: None,
            known: None,
            process: Process { number: 4, pid: 5 },
            address: "unix:p2".into(),
            versions: NodeVersions::default(),
        };
        Greeting::new(hello, nonce, key)
    }

    fn challenge(greeting: &Greeting, key: &ClusterKey, number: u64) -> (u64, ClusterVersion, Mac) {
        let PeerMessage::Challenge(number, latest, mac) = greeting.challenge(key, number, LATEST) else {
            unreachable!("it is a challenge")
        };
        (number, latest, mac)
    }

    fn receive(message: &PeerMessage, stream: &mut PeerStream, key: &ClusterKey) -> Result<Step, String> {
        let mut bytes = Vec::new();
        append_frame(&mut bytes, CLUSTER, |buffer| codec::encode_into(message, buffer));
        let taken = stream.parse(&bytes, key, &mut |_, message| panic!("{message:?}"));
        taken.map(|(_, step)| step)
    }

    #[test]
    fn a_caller_without_the_secret_is_rejected_at_its_first_message() {
        let ours = key("ours");
        let other = key("other");
        let mut stream = PeerStream::default();
        let hello = PeerMessage::Hello(greeting(9, &other));
        assert_eq!(receive(&hello, &mut stream, &ours), Err(OTHER_SECRET.to_owned()));
        assert_eq!(receive(&hello, &mut PeerStream::default(), &other), Ok(Step::Hello));
    }

    #[test]
    fn a_process_may_repeat_its_hello_and_another_one_may_not_take_its_place() {
        let key = key("ours");
        let first = greeting(9, &key);
        let mut stream = PeerStream::default();
        assert_eq!(receive(&PeerMessage::Hello(first.clone()), &mut stream, &key), Ok(Step::Hello));
        let answer = first.answer(&key, challenge(&first, &key, 5)).expect("the challenge is genuine");
        assert_matches!(receive(&answer, &mut stream, &key), Ok(Step::Proof(_)));
        stream.accept(LATEST);
        let later = first.with_hello(Hello { added_by: Some(Index(9)), ..first.hello.clone() }, &key);
        assert_eq!(receive(&PeerMessage::Hello(later.clone()), &mut stream, &key), Ok(Step::Hello));
        assert_eq!((stream.hello(), stream.is_accepted()), (Some(&later.hello), true));
        let other = first.with_hello(Hello { incarnation: Incarnation(31), ..first.hello.clone() }, &key);
        assert!(receive(&PeerMessage::Hello(other), &mut stream, &key).is_err());
    }

    #[test]
    fn recorded_messages_prove_nothing() {
        let key = key("ours");
        let recorded = greeting(9, &key);
        let first = challenge(&recorded, &key, 1);
        let Some(PeerMessage::Proof(mac)) = recorded.answer(&key, first) else { panic!("it is genuine") };
        assert!(recorded.is_answered(&key, 1, mac));
        assert!(!recorded.is_answered(&key, 2, mac), "the next challenge has another number");
        assert_eq!(greeting(10, &key).answer(&key, first), None, "the next hello has another nonce");
    }
}
