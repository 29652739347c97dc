//! The course adapter: JSON from a simulator, which can contain a Raft message in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use quorate_base::codec;
use quorate_base::limits::{
    COURSE_KEY_BYTES_MAX, COURSE_RAFT_BYTES_MAX, COURSE_VALUE_BYTES_MAX, TOKEN_BYTES_MAX,
};
use quorate_course::{Adapter, Incoming, Lines, decode};
use quorate_raft::{Envelope, Instant, NodeId};
use quorate_replica::{Event, Output, ReplyTo, Request};

use super::history::History;
use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

/// The receiving replica, and the sender.
const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

/// Memory per byte of input: strings are copied, and base64 is decoded to bytes and then to a message. In
/// addition there is the initial capacity of lists.
const MEMORY_PER_BYTE: u64 = 12;
const MEMORY_MORE: u64 = 16 << 10;

/// All messages of a stream.
fn lines(pieces: Pieces<'_>) -> Vec<Vec<u8>> {
    let (mut lines, mut messages) = (Lines::default(), Vec::new());
    for piece in pieces {
        lines.take_in(piece, |message| messages.push(message.to_vec()));
    }
    messages
}

/// Decodes a packet, which can contain several messages on a stream.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let whole = lines(Pieces::whole(input));
    assert!(whole.iter().all(|message| !message.contains(&b'\n')), "two messages in one");
    assert_eq!(lines(Pieces::cut(input)), whole, "it makes a difference how the stream is cut");
    let (incoming, weight) = weigh(|| decode(ME, input));
    let event = Adapter::new(ME).read(input);
    let decoded = u64::from(incoming.is_ok());
    match (incoming, event) {
        (Ok(Incoming::Peer(envelope)), Some(Event::Peer(same))) => {
            assert_eq!(envelope, same);
            check_envelope(&envelope);
        }
        (Ok(Incoming::Client(reply_to, request)), Some(Event::Request(..))) => {
            check_request(&reply_to, &request);
        }
        (Err(_), None) => {}
        (incoming, event) => panic!("{incoming:?}, but the adapter returned {event:?}"),
    }
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

fn check_envelope(envelope: &Envelope) {
    assert_eq!(envelope.to, ME, "it is for another");
    assert!(codec::encode(envelope).len() <= COURSE_RAFT_BYTES_MAX + 2, "larger than any frame that is sent");
    let Ok(Incoming::Peer(again)) = decode(ME, &packed(envelope)) else { panic!("{envelope:?} is lost") };
    assert_eq!(again, *envelope);
}

fn check_request(reply_to: &ReplyTo, request: &Request) {
    let (ReplyTo::ByRequestId(id), Some(name)) = (reply_to, &request.once) else {
        panic!("a client without a name")
    };
    assert!(id == name && id.token.0.len() <= TOKEN_BYTES_MAX);
    let invocation = request.batch.commands().next().expect("a request has a command");
    let args = invocation.arguments();
    assert!(request.batch.len() == 1 && args[0].len() <= COURSE_KEY_BYTES_MAX);
    match (invocation.command.name, args.get(1)) {
        ("get", None) => {}
        ("set", Some(value)) => {
            assert!(value.len() <= COURSE_VALUE_BYTES_MAX);
            assert!(std::str::from_utf8(value).is_ok(), "the value of a put is text");
        }
        other => panic!("{other:?} out of a get or a put"),
    }
}

/// A Raft message, encoded by the adapter.
fn packed(envelope: &Envelope) -> Vec<u8> {
    let mut output = Output { peers: vec![envelope.clone()], ..Output::default() };
    let mut packets = Vec::new();
    Adapter::new(envelope.from).write(Instant(0), &mut output, |packet, _| packets.push(packet));
    packets.pop().expect("one message makes one packet")
}

/// Packs any bytes into a valid message.
pub(crate) fn sealed(body: &[u8]) -> Vec<u8> {
    let raft = STANDARD_NO_PAD.encode(body);
    let head = format!(r#""src":"{:04X}","dst":"{:04X}","leader":"FFFF","type":"append""#, OTHER.0, ME.0);
    format!(r#"{{{head},"raft":"{raft}"}}"#).into_bytes()
}

/// Valid packets, and the Raft messages in them.
pub(crate) struct Corpus {
    pub(crate) packets: Vec<Vec<u8>>,
    pub(crate) bodies: Vec<Vec<u8>>,
}

/// Packets that replicas and clients send.
pub(crate) fn corpus() -> Corpus {
    let mut history = History::recorded();
    let traffic = history.cluster.traffic.take().expect("it was recorded");
    let envelopes: Vec<Envelope> = traffic
        .into_iter()
        .step_by(11)
        .map(|envelope| Envelope { from: OTHER, to: ME, ..envelope })
        .filter(|envelope| codec::encode(envelope).len() <= COURSE_RAFT_BYTES_MAX)
        .collect();
    let bodies = envelopes.iter().map(codec::encode).collect();
    let clients = [
        r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"put","MID":"M","key":"k","value":"v"}"#,
        r#"{"src":"0015","dst":"0001","leader":"0002","type":"get","MID":"MID7","key":"k"}"#,
        r#"{"type" : "get", "x": [1, {"y": null}], "key":"\u00e9\n\"", "MID":"","dst":"FFFF",
            "src":"00ff","leader":"0001"}"#,
    ];
    let clients = clients.iter().map(|text| text.as_bytes().to_vec()).chain([longest()]);
    let packets: Vec<Vec<u8>> = clients.chain(envelopes.iter().map(packed)).collect();
    let streams: Vec<Vec<u8>> = packets.chunks(5).map(|packets| packets.join(&b'\n')).collect();
    Corpus { packets: packets.into_iter().chain(streams).collect(), bodies }
}

/// The longest valid put.
fn longest() -> Vec<u8> {
    let of = |text: &str, bytes: usize| text.repeat(bytes);
    let (mid, key) = (of("M", TOKEN_BYTES_MAX), of("k", COURSE_KEY_BYTES_MAX));
    let value = of("v", COURSE_VALUE_BYTES_MAX);
    let head = r#""src":"0015","dst":"0001","leader":"FFFF","type":"put""#;
    format!(r#"{{{head},"MID":"{mid}","key":"{key}","value":"{value}"}}"#).into_bytes()
}
