//! The peer port: frames with a handshake and then messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_base::codec;
use quorate_base::identity::Incarnation;
use quorate_base::limits::{FRAME_BYTES_MAX, READ_REPLY_BYTES};
use quorate_base::time::WallClock;
use quorate_commands::{Batch, transaction};
use quorate_node::peers::handshake::{Greeting, PeerStream, Step, cluster_of_caller};
use quorate_node::peers::{ClusterKey, Hello, PeerMessage, Process};
use quorate_raft::{
    Change, ChangeRejection, Entry, Envelope, Index, LeaderHeader, Membership, Message, NodeId, Payload,
    Position, Term,
};
use quorate_replica::{AdminRequest, ClockReading, Request, RequestNumber, Response};
use quorate_storage::node_files::MemberIdentity;
use quorate_store::{
    ClientId, ClusterTime, ClusterVersion, Key, NodeVersions, RequestId, Revision, SupportedVersions, Token,
    Value,
};
use quorate_wire::frame::{FRAME_HEAD_BYTES, Frames, append_frame};

use super::cluster::CLUSTER;
use super::commands::every_command;
use super::history::History;
use super::pieces::Pieces;
use super::probes::every_kind;
use super::verdict::Verdict;
use super::weigh::weigh;

/// The receiving node, and the senders.
const ME: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// The number that a connecting node must sign.
const CHALLENGE: u64 = 77;

/// The secret of the cluster.
const SECRET: &[u8] = b"secret";

pub(super) fn key() -> ClusterKey {
    ClusterKey::new(CLUSTER, SECRET)
}

/// Maximum size of the first frame, with its header.
const FIRST_FRAME_BYTES_MAX: usize = (1 << 10) + FRAME_HEAD_BYTES;

/// Memory per byte of input: an operation of four bytes takes 88 bytes, and 1.5 times as much while a list
/// grows. In addition there is the initial capacity of nested lists.
const MEMORY_PER_BYTE: u64 = 34;
const MEMORY_MORE: u64 = 32 << 10;

/// The result of parsing a stream.
#[derive(Debug, Default, PartialEq)]
struct Received {
    messages: Vec<(NodeId, PeerMessage)>,
    refused: Option<String>,
    /// The number of unused bytes. Irrelevant after an error.
    left: usize,
}

/// Parses a stream.
fn receive(pieces: Pieces<'_>) -> Received {
    let (mut stream, mut buffer, mut received) = (PeerStream::default(), Vec::new(), Received::default());
    for piece in pieces {
        buffer.extend_from_slice(piece);
        if let Err(why) = receive_arrived(&mut stream, &mut buffer, &mut received.messages) {
            received.refused = Some(why);
            return received;
        }
        let held_max =
            if stream.is_accepted() { FRAME_HEAD_BYTES + FRAME_BYTES_MAX } else { FIRST_FRAME_BYTES_MAX };
        assert!(buffer.len() <= held_max, "{} bytes wait for their frame to be whole", buffer.len());
    }
    received.left = buffer.len();
    received
}

/// Parses the bytes that have arrived, and checks the handshake like a node.
fn receive_arrived(
    stream: &mut PeerStream,
    buffer: &mut Vec<u8>,
    messages: &mut Vec<(NodeId, PeerMessage)>,
) -> Result<(), String> {
    loop {
        let (used, step) =
            stream.parse(buffer, &key(), &mut |from, message| messages.push((from, message)))?;
        buffer.drain(..used);
        match (step, stream.hello()) {
            (Step::Hello, Some(hello)) if hello.to != ME || !OTHERS.contains(&hello.from) => {
                return Err("not a member, or not for this node".to_owned());
            }
            (Step::Proof(code), _)
                if !stream.greeting().is_some_and(|first| first.is_answered(&key(), CHALLENGE, code)) =>
            {
                return Err("a wrong proof".to_owned());
            }
            (Step::Proof(_), _) if stream.is_pending() => stream.accept(ClusterVersion::default()),
            (Step::Wait, _) => return Ok(()),
            _ => {}
        }
    }
}

/// Parses a stream in one piece. Returns the number of messages.
pub(crate) fn count_messages(input: &[u8]) -> usize {
    receive(Pieces::whole(input)).messages.len()
}

/// Parses input of the peer port.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let (whole, weight) = weigh(|| receive(Pieces::whole(input)));
    assert_eq!(receive(Pieces::cut(input)), whole, "the result depends on how the stream is split");
    assert!(whole.messages.len() <= input.len() / FRAME_HEAD_BYTES, "more messages than headers");
    for (from, message) in &whole.messages {
        assert!(OTHERS.contains(from), "a message from a node that is no member");
        let sender = if let PeerMessage::Raft(envelope, _) = message { envelope.from } else { *from };
        assert_eq!(sender, *from, "a message with the id of another node");
    }
    for body in accepted(input) {
        check_body(body);
    }
    check_greeting(input);
    let decoded = whole.messages.len() as u64;
    // The test itself needs the copy of the input.
    let peak = weight.peak.saturating_sub(2 * input.len() as u64);
    Verdict { decoded, peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// A node without a cluster accepts a complete cluster description, and only once.
fn check_greeting(input: &[u8]) {
    let (greeted, weight) = weigh(|| cluster_of_caller(input, ME, SECRET));
    assert!(weight.peak <= MEMORY_MORE, "{} bytes were held for a greeting", weight.peak);
    let mut arrived = 0;
    for piece in Pieces::cut(input) {
        arrived += piece.len();
        let so_far = cluster_of_caller(&input[..arrived], ME, SECRET);
        assert!(so_far == greeted || so_far == Ok(None), "{so_far:?}, and later {greeted:?}");
    }
}

/// A body has only one valid encoding.
fn check_body(body: &[u8]) {
    if let Ok(message) = codec::decode::<PeerMessage>(body) {
        let again = codec::encode(&message);
        assert!(again == body, "{message:?} has two encodings");
        assert_eq!(codec::decode(&again), Ok(message));
    }
}

/// The bodies of all valid frames at the start of the input.
pub(crate) fn accepted(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    Frames::new(input, CLUSTER, FRAME_BYTES_MAX).map_while(Result::ok)
}

/// A stream with a handshake and a frame with this body, with valid checksums.
pub(crate) fn sealed(body: &[u8]) -> Vec<u8> {
    let mut stream = stream(&handshake());
    append_frame(&mut stream, CLUSTER, |buffer| buffer.extend_from_slice(body));
    stream
}

pub(super) fn stream(messages: &[PeerMessage]) -> Vec<u8> {
    let mut stream = Vec::new();
    for message in messages {
        append_frame(&mut stream, CLUSTER, |buffer| codec::encode_into(message, buffer));
    }
    stream
}

fn handshake() -> [PeerMessage; 2] {
    let hello = Hello {
        from: OTHERS[0],
        to: ME,
        incarnation: Incarnation(11),
        added_by: Some(Index(9)),
        known: Some(MemberIdentity { added_by: Index(0), incarnation: Incarnation(10) }),
        process: Process { number: 12, pid: 13 },
        address: "tcp:127.0.0.1:7002".into(),
        // Those of release 0.2.0, whose messages `golden` compares with these.
        versions: NodeVersions {
            supported: SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V4 },
            active: None,
        },
    };
    let greeting = Greeting::new(hello, 14, &key());
    let challenge = greeting.challenge(&key(), CHALLENGE, ClusterVersion::default());
    let PeerMessage::Challenge(number, latest, code) = challenge else { unreachable!() };
    let answer = greeting.answer(&key(), (number, latest, code)).expect("the challenge is genuine");
    [PeerMessage::Hello(greeting), answer]
}

/// Valid streams, and the bodies of their frames.
pub(crate) struct Corpus {
    pub(crate) streams: Vec<Vec<u8>>,
    pub(crate) bodies: Vec<Vec<u8>>,
}

/// Streams that nodes send, with every type of message.
pub(crate) fn corpus() -> Corpus {
    let messages: Vec<PeerMessage> = cluster_messages().into_iter().chain(every_message()).collect();
    let streams: Vec<Vec<u8>> = messages
        .chunks(3)
        .map(|chunk| {
            let whole: Vec<PeerMessage> = handshake().into_iter().chain(chunk.iter().cloned()).collect();
            stream(&whole)
        })
        .collect();
    let bodies: BTreeSet<Vec<u8>> =
        streams.iter().flat_map(|stream| accepted(stream)).map(<[u8]>::to_vec).collect();
    Corpus { streams, bodies: bodies.into_iter().collect() }
}

/// One message of every type, without commands.
pub(super) fn simple_messages() -> Vec<PeerMessage> {
    let [hello, proof] = handshake();
    let PeerMessage::Hello(greeting) = &hello else { unreachable!("it is one") };
    let challenge = greeting.challenge(&key(), CHALLENGE, ClusterVersion::default());
    let said = every_kind::<Message>().into_iter().map(spoken);
    let answers = every_kind::<Response>().into_iter();
    let answers = answers.map(|answer| PeerMessage::Response(RequestNumber(9), answer));
    [hello, proof, challenge]
        .into_iter()
        .chain(said)
        .chain(answers)
        .chain(every_kind::<PeerMessage>())
        .collect()
}

/// Messages to `ME` in a cluster with a typical history, as if one node had sent all of them.
fn cluster_messages() -> Vec<PeerMessage> {
    let mut history = History::recorded();
    let traffic = history.cluster.traffic.take().expect("it was recorded");
    let to_me = traffic.into_iter().map(|envelope| Envelope { from: OTHERS[0], to: ME, ..envelope });
    // A few examples of frequent messages are sufficient.
    let mut counts = std::collections::BTreeMap::new();
    to_me
        .filter(|envelope| {
            let count = counts.entry(envelope.message.kind()).or_insert(0);
            *count += 1;
            *count <= 20
        })
        .map(|envelope| PeerMessage::Raft(envelope, ClockReading::default()))
        .collect()
}

/// One message of every type, with every type of command, reply, value and log entry.
fn every_message() -> impl Iterator<Item = PeerMessage> {
    let id = || Some(RequestId { client: ClientId(7), token: Token("token".into()) });
    let number = RequestNumber(9);
    let batches = every_command().into_iter().chain([
        transaction(&[(Key::new(b"watched"), Revision(3)).into()], &Batch::one(&["get", "a"])).unwrap(),
        Batch::one(&["mget", "one", "a key that is not short any more"]),
    ]);
    let asks = batches.map(move |batch| {
        PeerMessage::Request(number, Request { once: id(), batch, reply_bytes_max: READ_REPLY_BYTES })
    });
    let values = every_kind::<Value>().into_iter().chain([
        Value::Bytes("some bytes".into()),
        Value::Error("ERR no".into()),
        Value::Array(vec![Value::Nil, Value::Array(vec![Value::Integer(-7), Value::Text("x".into())])]),
    ]);
    let returned = Request { once: id(), ..Request::new(Batch::one(&["dbsize"])) };
    let answers = every_kind::<Response>().into_iter().chain([
        Response::Done(values.collect()),
        Response::Partial(vec![Value::Okay], returned.clone()),
        Response::NotLeader(returned),
    ]);
    let answers = answers.chain(every_kind::<ChangeRejection>().into_iter().map(Response::Rejected));
    let answers = answers.map(move |answer| PeerMessage::Response(number, answer));
    let changes = every_kind::<Change>().into_iter().map(AdminRequest::Change);
    let orders =
        changes.chain(every_kind::<AdminRequest>()).map(move |order| PeerMessage::Admin(number, order, None));
    let said = every_kind::<Message>().into_iter().map(spoken);
    let payloads = every_kind::<Payload>().into_iter().chain([
        Payload::Command(Arc::from(*b"a command")),
        Payload::Membership(Arc::new(Membership::of_voters(&OTHERS))),
    ]);
    let appends = payloads.map(|payload| {
        let previous = Position { term: Term(2), index: Index(40) };
        let entries = vec![Entry { term: Term(3), payload }];
        let commit = Index(39);
        spoken(Message::Append {
            header: LeaderHeader { stamp: Default::default(), priority: 1 },
            previous,
            entries,
            commit,
        })
    });
    // The message that ends a connection comes last.
    let others = [PeerMessage::NoSpace(number), PeerMessage::DiskFull(true)].into_iter();
    let ends = every_kind::<PeerMessage>().into_iter().chain([PeerMessage::Rejected("no".into())]);
    asks.chain(answers).chain(orders).chain(said).chain(appends).chain(others).chain(ends)
}

fn spoken(message: Message) -> PeerMessage {
    let envelope = Envelope { from: OTHERS[0], to: ME, term: Term(3), message };
    PeerMessage::Raft(envelope, ClockReading { time: Some((Term(3), ClusterTime(7))), wall: WallClock(8) })
}
