//! Encodes and decodes the simulator's JSON messages.
//!
//! The simulator uses the fields `src`, `dst`, `leader` and `type` of every message, and `MID`, `key` and
//! `value` of requests and replies. Messages between replicas can have other fields: `raft` contains a Raft
//! message in bincode and base64, `type` its kind in readable form, and `sequence` and `copy` its place
//! among the messages to the same replica.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use quorate_base::codec;
use quorate_base::limits::{
    COURSE_KEY_BYTES_MAX, COURSE_RAFT_BYTES_MAX, COURSE_VALUE_BYTES_MAX, TOKEN_BYTES_MAX,
};
use quorate_commands::Batch;
use quorate_raft::{Envelope, NodeId};
use quorate_replica::{Reply, ReplyTo, Request, Response};
use quorate_store::{ClientId, RequestId, Token, Value};
use serde::{Deserialize, Serialize};

use super::losses::Sequence;

/// The id FFFF. As a destination, it means all replicas; as a leader, it means that no leader is known.
const BROADCAST: u16 = 0xFFFF;

/// An id in a message, written with four hexadecimal digits. `None` is FFFF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct HexId(Option<NodeId>);

/// A valid message.
#[derive(Debug)]
pub enum Incoming {
    /// A request of a client.
    Client(ReplyTo, Request),
    /// A message of another replica.
    Peer(Envelope),
}

/// What is wrong with a malformed message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DecodeError {
    /// No bytes.
    Empty,
    /// Not a JSON object with the required fields.
    Json,
    /// An invalid id, or the destination is another replica.
    Id,
    /// An unknown `type`.
    Type,
    /// A request with a missing or too long `MID`, `key` or `value`.
    Request,
    /// A Raft message with invalid base64 or bincode, or with another sender than the envelope.
    Raft,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            DecodeError::Empty => "an empty message",
            DecodeError::Json => "a message that is not a JSON object with src, dst, leader and type",
            DecodeError::Id => "a message with an invalid id or another destination",
            DecodeError::Type => "a message of an unknown type",
            DecodeError::Request => "a request with a missing or too long MID, key or value",
            DecodeError::Raft => "a Raft message that cannot be decoded or has a wrong sender",
        })
    }
}

/// The JSON fields of a received message.
#[derive(Deserialize)]
struct Fields<'a> {
    #[serde(borrow)]
    src: Cow<'a, str>,
    #[serde(borrow)]
    dst: Cow<'a, str>,
    #[serde(borrow)]
    leader: Cow<'a, str>,
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
    #[serde(borrow, rename = "MID")]
    mid: Option<Cow<'a, str>>,
    #[serde(borrow)]
    key: Option<Cow<'a, str>>,
    #[serde(borrow)]
    value: Option<Cow<'a, str>>,
    #[serde(borrow)]
    raft: Option<Cow<'a, str>>,
    sequence: Option<u64>,
    #[serde(default)]
    copy: bool,
}

/// The JSON fields of a message to send.
#[derive(Serialize)]
struct Outgoing<'a> {
    src: HexId,
    dst: HexId,
    leader: HexId,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(rename = "MID", skip_serializing_if = "Option::is_none")]
    mid: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    raft: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    copy: bool,
}

impl Outgoing<'_> {
    /// A message with only the fields that all have.
    fn new(src: NodeId, dst: Option<NodeId>, leader: Option<NodeId>, kind: &'static str) -> Self {
        Outgoing {
            src: HexId(Some(src)),
            dst: HexId(dst),
            leader: HexId(leader),
            kind,
            mid: None,
            value: None,
            raft: None,
            sequence: None,
            copy: false,
        }
    }
}

/// Parses four hexadecimal digits. Returns `Some(None)` for FFFF, and `None` for an invalid id.
pub(super) fn parse_id(word: &str) -> Option<Option<NodeId>> {
    if word.len() != 4 || !word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let number = u16::from_str_radix(word, 16).ok()?;
    Some((number != BROADCAST).then_some(NodeId(number)))
}

impl Serialize for HexId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:04X}", self.0.map_or(BROADCAST, |id| id.0)))
    }
}

/// Decodes a message for the replica `me`.
pub fn decode(me: NodeId, bytes: &[u8]) -> Result<Incoming, DecodeError> {
    decode_with_sequence(me, bytes).map(|(incoming, _)| incoming)
}

/// Like [`decode`], with the number that another replica has given to the message.
pub(super) fn decode_with_sequence(
    me: NodeId,
    bytes: &[u8],
) -> Result<(Incoming, Option<Sequence>), DecodeError> {
    if bytes.is_empty() {
        return Err(DecodeError::Empty);
    }
    let fields: Fields<'_> = serde_json::from_slice(bytes).map_err(|_| DecodeError::Json)?;
    let id = |word: &str| parse_id(word).ok_or(DecodeError::Id);
    let src = id(&fields.src)?.ok_or(DecodeError::Id)?;
    // The field `leader` must be valid, but has no information for this replica.
    id(&fields.leader)?;
    if id(&fields.dst)?.is_some_and(|dst| dst != me) || src == me {
        return Err(DecodeError::Id);
    }
    if let Some(raft) = &fields.raft {
        let envelope = decode_raft(me, src, raft).ok_or(DecodeError::Raft)?;
        let sequence = fields.sequence.map(|number| Sequence { number, is_copy: fields.copy });
        return Ok((Incoming::Peer(envelope), sequence));
    }
    let batch = decode_batch(&fields)?;
    let token = limited(fields.mid, TOKEN_BYTES_MAX).ok_or(DecodeError::Request)?;
    let id = RequestId { client: ClientId(u64::from(src.0)), token: Token(token) };
    let reply_to = ReplyTo::ByRequestId(id.clone());
    Ok((Incoming::Client(reply_to, Request { once: Some(id), ..Request::new(batch) }), None))
}

/// Converts a request of a client to a command of the store.
fn decode_batch(fields: &Fields<'_>) -> Result<Batch, DecodeError> {
    let key = || limited(fields.key.clone(), COURSE_KEY_BYTES_MAX).ok_or(DecodeError::Request);
    let value = || limited(fields.value.clone(), COURSE_VALUE_BYTES_MAX).ok_or(DecodeError::Request);
    match &*fields.kind {
        "get" => Ok(Batch::one(&["get", &key()?])),
        "put" => Ok(Batch::one(&["set", &key()?, &value()?])),
        _ => Err(DecodeError::Type),
    }
}

/// The text of a field; `None` if it is missing or too long.
fn limited(field: Option<Cow<'_, str>>, bytes_max: usize) -> Option<Box<str>> {
    field.filter(|text| text.len() <= bytes_max).map(|text| text.into_owned().into_boxed_str())
}

/// Decodes a Raft message from replica `src`. `None` if it is not valid.
fn decode_raft(me: NodeId, src: NodeId, text: &str) -> Option<Envelope> {
    // In base64, 3 bytes become 4 characters.
    if text.len() > COURSE_RAFT_BYTES_MAX.div_ceil(3) * 4 {
        return None;
    }
    let bytes = STANDARD_NO_PAD.decode(text).ok()?;
    let envelope: Envelope = codec::decode(&bytes).ok()?;
    (envelope.from == src && envelope.to == me).then_some(envelope)
}

/// Encodes a Raft message.
pub(super) fn encode_peer(leader: Option<NodeId>, envelope: &Envelope, sequence: Sequence) -> Vec<u8> {
    let raft = STANDARD_NO_PAD.encode(codec::encode(envelope));
    let head = Outgoing::new(envelope.from, Some(envelope.to), leader, envelope.message.kind());
    json(&Outgoing { raft: Some(&raft), sequence: Some(sequence.number), copy: sequence.is_copy, ..head })
}

/// Encodes a reply to a client: the result of the request or, if there is none, a redirect to `leader`.
pub(super) fn encode_reply(me: NodeId, leader: Option<NodeId>, reply: &Reply) -> Vec<u8> {
    let id = request_id(reply);
    let client = u16::try_from(id.client.0).expect("a course client has an id of 16 bits");
    let (kind, value) = match &reply.response {
        Response::Done(values) => ("ok", values.first().and_then(text_of)),
        _ => ("redirect", None),
    };
    json(&Outgoing { mid: Some(&id.token.0), value, ..Outgoing::new(me, Some(NodeId(client)), leader, kind) })
}

/// The id of the request. Course clients have no connections, so all their requests have ids.
pub(super) fn request_id(reply: &Reply) -> &RequestId {
    match &reply.reply_to {
        ReplyTo::ByRequestId(id) => id,
        other => unreachable!("a course client is not {other:?}"),
    }
}

/// The value in a reply. A missing key has an empty value, and the reply to a put has none.
fn text_of(value: &Value) -> Option<&str> {
    match value {
        Value::Bytes(bytes) => Some(std::str::from_utf8(bytes).expect("clients put only texts")),
        Value::Nil => Some(""),
        _ => None,
    }
}

/// Encodes the first message over UDP, from which the simulator learns this replica's port.
pub(super) fn encode_hello(me: NodeId) -> Vec<u8> {
    json(&Outgoing::new(me, None, None, "hello"))
}

fn json(message: &Outgoing<'_>) -> Vec<u8> {
    serde_json::to_vec(message).expect("all fields can be encoded")
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Message, MessageStamp, Term};

    use super::*;

    const ME: NodeId = NodeId(1);
    const COPY: Sequence = Sequence { number: 7, is_copy: true };

    fn error_of(text: &str) -> DecodeError {
        decode(ME, text.as_bytes()).unwrap_err()
    }

    fn heartbeat(from: NodeId) -> Envelope {
        let message = Message::HeartbeatReply { stamp: MessageStamp::default() };
        Envelope { from, to: ME, term: Term(3), message }
    }

    #[test]
    fn a_put_is_decoded_and_the_reply_encoded() {
        let text =
            r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"put","MID":"M","key":"k","value":"v"}"#;
        let Ok(Incoming::Client(reply_to, _)) = decode(ME, text.as_bytes()) else { panic!("a put") };
        let reply = Reply { reply_to, response: Response::Done(vec![Value::Okay]) };
        let json = String::from_utf8(encode_reply(ME, Some(NodeId(2)), &reply)).unwrap();
        assert_eq!(json, r#"{"src":"0001","dst":"0015","leader":"0002","type":"ok","MID":"M"}"#);
    }

    #[test]
    fn a_raft_message_is_unchanged_after_decoding() {
        let sent = heartbeat(NodeId(2));
        let json = encode_peer(None, &sent, COPY);
        let Ok((Incoming::Peer(received), sequence)) = decode_with_sequence(ME, &json) else {
            panic!("a peer's message")
        };
        assert_eq!((received, sequence), (sent, Some(COPY)));
    }

    #[test]
    fn malformed_messages_are_distinguished() {
        assert_eq!(error_of(""), DecodeError::Empty);
        assert_eq!(error_of("{"), DecodeError::Json);
        assert_eq!(error_of("[1]"), DecodeError::Json);
        assert_eq!(error_of(r#"{"src":7,"dst":"0001","leader":"FFFF","type":"get"}"#), DecodeError::Json);
        assert_eq!(error_of(r#"{"src":"15","dst":"0001","leader":"FFFF","type":"get"}"#), DecodeError::Id);
        assert_eq!(error_of(r#"{"src":"0015","dst":"0002","leader":"FFFF","type":"get"}"#), DecodeError::Id);
        assert_eq!(error_of(r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"x"}"#), DecodeError::Type);
        assert_eq!(
            error_of(r#"{"src":"0015","dst":"0001","leader":"FFFF","type":"get"}"#),
            DecodeError::Request
        );
        let long = "k".repeat(COURSE_KEY_BYTES_MAX + 1);
        let get =
            format!(r#"{{"src":"0015","dst":"0001","leader":"FFFF","type":"get","MID":"M","key":"{long}"}}"#);
        assert_eq!(error_of(&get), DecodeError::Request);
        let raft = |text: &str| {
            format!(r#"{{"src":"0002","dst":"0001","leader":"FFFF","type":"append","raft":"{text}"}}"#)
        };
        assert_eq!(error_of(&raft("!!")), DecodeError::Raft);
        assert_eq!(error_of(&raft("AAAA")), DecodeError::Raft);
        assert_eq!(error_of(&raft(&"A".repeat(10_000))), DecodeError::Raft);
        let stolen = String::from_utf8(encode_peer(None, &heartbeat(NodeId(3)), COPY)).unwrap();
        assert_eq!(error_of(&stolen.replacen("0003", "0002", 1)), DecodeError::Raft);
    }
}
