//! The largest and most deeply nested valid input of each decoder, and the memory that it needs.

use std::sync::Arc;

use quorate_base::codec;
use quorate_base::limits::{
    FRAME_BYTES_MAX, KEYS_PER_COMMAND_MAX, LIST_DEPTH_MAX, READ_REPLY_BYTES, RESP_ARGUMENTS_MAX,
    RESP_REQUEST_BYTES_MAX, SNAPSHOT_BLOCK_BYTES_MAX,
};
use quorate_commands::Batch;
use quorate_node::peers::PeerMessage;
use quorate_raft::{Entry, Envelope, Index, LeaderHeader, Message, NodeId, Payload, Position, Term};
use quorate_replica::{ClockReading, Request, RequestNumber, Response};
use quorate_store::{Restorer, Value};
use quorate_wire::resp::{Bounds, RequestParser};

use super::peer;
use super::weigh::weigh;

/// Nested lists, deep enough to overflow any stack.
const DEEP: usize = 1_000_000;

/// Maximum memory for a connection between nodes, including the frame itself.
const LINE_BYTES_MAX: u64 = 5 * FRAME_BYTES_MAX as u64;

/// The encoding of a value that contains a nested one, without the nested one.
fn shell<T: serde::Serialize>(outer: &T, inner: &T) -> Vec<u8> {
    let (mut shell, inner) = (codec::encode(outer), codec::encode(inner));
    shell.truncate(shell.len() - inner.len());
    shell
}

#[test]
fn deeply_nested_lists_are_rejected() {
    let value = shell(&Value::Array(vec![Value::Nil]), &Value::Nil);
    for depth in [0, 1, LIST_DEPTH_MAX, LIST_DEPTH_MAX + 1, DEEP] {
        let of = |shell: &[u8], inner: Vec<u8>| [shell.repeat(depth), inner].concat();
        let value = codec::decode::<Value>(&of(&value, codec::encode(&Value::Nil)));
        assert_eq!(value.is_ok(), depth <= LIST_DEPTH_MAX);
    }
    // The decoder still works after an error.
    assert!(codec::decode::<Value>(&codec::encode(&Value::Array(vec![Value::Nil]))).is_ok());
}

/// A body with the maximum size: `head`, whose last eight bytes are the number of elements, followed by
/// copies of `element`.
fn filled(head: &[u8], element: &[u8]) -> Vec<u8> {
    let count = (FRAME_BYTES_MAX - head.len()) / element.len();
    let mut body = head[..head.len() - 8].to_vec();
    body.extend((count as u64).to_le_bytes());
    body.extend(element.repeat(count));
    body
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_memory_for_the_largest_frame_is_limited() {
    let ask = |batch| {
        let reply_bytes_max = READ_REPLY_BYTES;
        PeerMessage::Request(RequestNumber(1), Request { once: None, batch, reply_bytes_max })
    };
    let answer = |values| PeerMessage::Response(RequestNumber(1), Response::Done(values));
    let append = |entries| {
        let (previous, header) =
            (Position::default(), LeaderHeader { stamp: Default::default(), priority: 0 });
        let message = Message::Append { header, previous, entries, commit: Index(0) };
        let envelope = Envelope { from: NodeId(2), to: NodeId(1), term: Term(1), message };
        PeerMessage::Raft(envelope, ClockReading::default())
    };
    let of = |empty: &PeerMessage| codec::encode(empty);
    let append_head = {
        let mut head = of(&append(Vec::new()));
        // The commit index comes last. Here it is one of the entries.
        head.truncate(head.len() - 8);
        head
    };
    let entry = |payload| codec::encode(&Entry { term: Term(1), payload });
    let many_commands = {
        let dbsize = Batch::one(&["dbsize"]);
        let mut batch = Batch::default();
        (0..(FRAME_BYTES_MAX - 200) / dbsize.size()).for_each(|_| batch.append(&dbsize));
        batch
    };
    let many_keys = {
        let mget = Batch::one(&[vec!["mget"], vec![""; KEYS_PER_COMMAND_MAX]].concat());
        let mut batch = Batch::default();
        (0..(FRAME_BYTES_MAX - 200) / mget.size()).for_each(|_| batch.append(&mget));
        batch
    };
    let bytes = Value::Bytes(vec![7; FRAME_BYTES_MAX - 100].into());
    let bodies = [
        ("commands of a client", codec::encode(&ask(many_commands))),
        ("values", filled(&of(&answer(Vec::new())), &codec::encode(&Value::Nil))),
        ("lists", filled(&of(&answer(Vec::new())), &codec::encode(&Value::Array(Vec::new())))),
        ("entries", filled(&append_head, &entry(Payload::Noop))),
        ("commands", filled(&append_head, &entry(Payload::Command(Arc::from(*b""))))),
        ("keys", codec::encode(&ask(many_keys))),
        ("a value", codec::encode(&answer(vec![bytes]))),
    ];
    for (what, body) in bodies {
        assert!(body.len() <= FRAME_BYTES_MAX && body.len() > FRAME_BYTES_MAX - 20_000, "{what}");
        let stream = peer::sealed(&body);
        let (_, weight) = weigh(|| peer::count_messages(&stream));
        println!("a frame full of {what}: {} MB at the worst moment", weight.peak / 1_000_000);
        assert!(weight.peak <= LINE_BYTES_MAX, "{what}: {} bytes", weight.peak);
    }
}

#[test]
fn the_memory_for_the_largest_request_is_limited() {
    let arguments = RESP_ARGUMENTS_MAX;
    let request = [format!("*{arguments}\r\n").into_bytes(), b"$1\r\nx\r\n".repeat(arguments)].concat();
    assert!(request.len() <= RESP_REQUEST_BYTES_MAX);
    let mut parser = RequestParser::new();
    let (words, weight) = weigh(|| {
        let step = parser.parse(&request, &Bounds::default()).expect("it is a request");
        step.request.map_or(0, |request| request.len())
    });
    println!("a request of {words} words: {} MB at the worst moment", weight.peak / 1_000_000);
    assert_eq!(words, arguments);
    assert!(weight.peak <= 4 * RESP_REQUEST_BYTES_MAX as u64, "{} bytes", weight.peak);
}

/// A snapshot block with a stored reply of this number of values.
fn answer_block(count: usize, values: &[u8]) -> Vec<u8> {
    let mut block = vec![3];
    block.extend([1u64, 1].map(u64::to_le_bytes).as_flattened());
    block.extend(0u32.to_le_bytes());
    block.extend(u32::try_from(count).expect("fewer than bytes in a block").to_le_bytes());
    block.extend(values);
    block
}

/// A restorer that has received the first block.
fn begun() -> Restorer {
    let mut restorer = Restorer::new();
    assert_eq!(restorer.add_block(&[&[1u8][..], &[0; 40]].concat()), Ok(()));
    restorer
}

#[test]
fn the_memory_for_the_largest_snapshot_block_is_limited() {
    let count = SNAPSHOT_BLOCK_BYTES_MAX - answer_block(0, &[]).len();
    let block = answer_block(count, &vec![0; count]);
    let mut restorer = begun();
    let (taken, weight) = weigh(|| restorer.add_block(&block));
    println!("a block full of values: {} MB at the worst moment", weight.peak / 1_000_000);
    assert!(taken.is_err() && weight.peak <= 4 * FRAME_BYTES_MAX as u64, "{} bytes", weight.peak);
}

#[test]
fn deeply_nested_values_in_a_snapshot_block_are_rejected() {
    for depth in [0, 1, LIST_DEPTH_MAX, LIST_DEPTH_MAX + 1, DEEP] {
        let values = [[6, 1, 0, 0, 0].repeat(depth), vec![1]].concat();
        assert_eq!(begun().add_block(&answer_block(1, &values)).is_ok(), depth <= LIST_DEPTH_MAX, "{depth}");
    }
}
