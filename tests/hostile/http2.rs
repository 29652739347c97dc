//! HTTP/2 connections of etcd clients, and the messages in them.

use quorate_wire::http2::{Event, Http2, Invalid, PREFACE, StreamId};
use quorate_wire::protobuf::{self, Message, Value};

use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

/// Memory per byte of input: a known header field takes one byte in a request, and two strings in memory. The
/// fields of all requests together have a limit.
const MEMORY_PER_BYTE: u64 = 400;
const MEMORY_MORE: u64 = 4 << 20;

/// Everything that the client has done, what it gets, and why the connection has ended.
type Outcome = (Vec<Event>, Vec<u8>, Option<Invalid>);

/// Answers every complete request with its body.
fn serve(pieces: Pieces<'_>) -> Outcome {
    let (mut output, mut all, mut input) = (Vec::new(), Vec::new(), Vec::new());
    let mut connection = Http2::new(&mut output);
    for piece in pieces {
        input.extend_from_slice(piece);
        let mut events = Vec::new();
        match connection.receive(&input, &mut output, &mut events) {
            Ok(consumed) => drop(input.drain(..consumed)),
            Err(invalid) => {
                connection.fail(invalid, &mut output);
                all.append(&mut events);
                return (all, Vec::new(), Some(invalid));
            }
        }
        all.append(&mut events);
    }
    let streams = all.iter().filter_map(|event| match event {
        Event::Request(stream, _) => Some(*stream),
        Event::Data(_) | Event::Reset(_) => None,
    });
    streams.for_each(|stream| answer(&mut connection, stream, &mut output));
    connection.flush(&mut output, usize::MAX);
    (all, output, None)
}

fn answer(connection: &mut Http2, stream: StreamId, output: &mut Vec<u8>) {
    let (body, is_complete) = connection.body(stream);
    let body = body.to_vec();
    if is_complete {
        connection.consume(stream, body.len(), output);
        connection.respond(stream, &[(":status", "200")], false, output);
        connection.write(stream, |output| output.extend_from_slice(&body));
        connection.end(stream, &[("grpc-status", "0")]);
    }
}

/// Handles the input as a server.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let (whole, weight) = weigh(|| serve(Pieces::whole(input)));
    assert_eq!(serve(Pieces::cut(input)), whole, "it makes a difference how the stream is cut");
    let decoded = whole.0.len() as u64;
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// Reads the input as a message. If it is valid, its fields can be written and read again.
pub(crate) fn check_message(input: &[u8]) -> Verdict {
    let Some(message) = Message::parse(input) else { return Verdict::default() };
    let fields: Vec<(u32, Value<'_>)> = message.fields().collect();
    let mut again = Vec::new();
    for (number, value) in &fields {
        match value {
            Value::Number(value) => protobuf::write_number(*number, *value, &mut again),
            Value::Bytes(bytes) => protobuf::write_bytes(*number, bytes, &mut again),
        }
        let last = fields.iter().rfind(|(other, _)| other == number);
        assert_eq!(message.get(*number), last.map(|(_, value)| *value));
    }
    let reread = Message::parse(&again).expect("it was just written");
    assert_eq!(reread.fields().collect::<Vec<_>>(), fields);
    Verdict { decoded: fields.len() as u64, peak: 0 }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short frame").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Connections of clients.
pub(crate) fn corpus() -> Vec<Vec<u8>> {
    // POST, https, a path as text, and fields that the decoder remembers, with Huffman codes.
    let first =
        b"\x83\x87\x04\x06/a.B/C\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff\x40\x88\x25\xa8\
                  \x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
    let again = b"\x83\x87\x04\x06/a.B/C\xbf\xbe";
    let settings = frame(4, 0, 0, b"\0\x04\0\x01\0\0\0\x05\0\0\x40\0");
    let begin = [PREFACE, &settings].concat();
    let body = frame(0, 1, 1, b"\0\0\0\0\x03abc");
    let request = [frame(1, 4, 1, first), body.clone()].concat();
    let second =
        [frame(1, 4, 3, again), frame(0, 0, 3, b"\0\0\0\0\x03a"), frame(0, 9, 3, b"\x01bc\0")].concat();
    let divided = [frame(1, 0, 1, &first[..9]), frame(9, 4, 1, &first[9..]), body].concat();
    let control = [frame(6, 0, 0, &[7; 8]), frame(8, 0, 0, &[0, 1, 0, 0]), frame(2, 0, 5, &[0; 5])].concat();
    let reset = [frame(1, 0x24, 5, &[&[0; 5][..], again].concat()), frame(3, 0, 5, &[0, 0, 0, 8])].concat();
    let long = frame(0, 0, 1, &[5; 16 << 10]).repeat(20);
    [
        [&begin[..], &request].concat(),
        [&begin[..], &request, &control, &second].concat(),
        [&begin[..], &divided, &control].concat(),
        [&begin[..], &request, &reset, &control, &frame(7, 0, 0, &[0; 8])].concat(),
        [&begin[..], &frame(1, 4, 1, first), &long].concat(),
    ]
    .to_vec()
}

/// Messages of the etcd API.
pub(crate) fn messages() -> Vec<Vec<u8>> {
    let mut put = Vec::new();
    protobuf::write_bytes(1, b"key", &mut put);
    protobuf::write_bytes(2, &[0xff; 300], &mut put);
    protobuf::write_number(3, 7, &mut put);
    let mut operation = Vec::new();
    protobuf::write_bytes(2, &put, &mut operation);
    let mut transaction = Vec::new();
    protobuf::write_bytes(1, b"\x08\x01\x10\x02\x1a\x01k\x30\x05", &mut transaction);
    (2..4).for_each(|field| protobuf::write_bytes(field, &operation, &mut transaction));
    vec![put, transaction]
}
