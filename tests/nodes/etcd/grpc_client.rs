//! A small gRPC client for the etcd port, and the frames of HTTP/2.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_wire::protobuf::{self, Message, Value};

// The kinds of frames, and their flags.
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;
pub(crate) const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const DEFAULT_WINDOW: i64 = 65_535;

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short frame").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The head of a call.
pub(crate) fn head(stream: u32, path: &str) -> Vec<u8> {
    let length = |text: &str| [u8::try_from(text.len()).expect("a short text")];
    // POST, http, and two fields whose names have numbers: the path, and the type of the content.
    let fields = [b"\x83\x86\x04", &length(path)[..], path.as_bytes(), b"\x0f\x10\x10application/grpc"];
    frame(HEADERS, END_HEADERS, stream, &fields.concat())
}

/// Encodes a message with these fields.
pub(crate) fn encode(fields: &[(u32, Value<'_>)]) -> Vec<u8> {
    let mut message = Vec::new();
    for (field, value) in fields {
        match value {
            Value::Number(number) => protobuf::write_number(*field, *number, &mut message),
            Value::Bytes(bytes) => protobuf::write_bytes(*field, bytes, &mut message),
        }
    }
    message
}

/// The number in a field of a message; 0 if it is missing.
pub(crate) fn number(message: &[u8], field: u32) -> u64 {
    match Message::parse(message).expect("a valid message").get(field) {
        None => 0,
        Some(Value::Number(number)) => number,
        Some(Value::Bytes(_)) => panic!("field {field} is a number"),
    }
}

/// All values of a field with bytes or messages.
pub(crate) fn list(message: &[u8], field: u32) -> Vec<&[u8]> {
    let found =
        Message::parse(message).expect("a valid message").fields().filter(|(other, _)| *other == field);
    found
        .map(|(_, value)| if let Value::Bytes(bytes) = value { bytes } else { panic!("{value:?}") })
        .collect()
}

/// A connection. It sends nothing but requests, so no other event wakes the node.
pub(crate) struct GrpcConnection {
    socket: BufReader<TcpStream>,
    next_stream: u32,
    /// The data of each stream that was not returned yet.
    received: BTreeMap<u32, Vec<u8>>,
    /// How much the node has allowed to send at the start of each stream, in bytes.
    initial_window: i64,
    /// How much more it allows on each stream now, and on the connection (0).
    credits: BTreeMap<u32, i64>,
}

impl GrpcConnection {
    /// Connects to a port of this machine, and allows responses of 1 GiB in all.
    pub(crate) fn open(port: u16) -> GrpcConnection {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
        socket.set_nodelay(true).expect("an open connection");
        socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a valid timeout");
        let windows = [frame(SETTINGS, 0, 0, b"\0\x04\x40\0\0\0"), frame(WINDOW_UPDATE, 0, 0, b"\x40\0\0\0")];
        socket.write_all(&[PREFACE, &windows.concat()].concat()).expect("the node reads");
        GrpcConnection {
            socket: BufReader::new(socket),
            next_stream: 1,
            received: BTreeMap::new(),
            initial_window: DEFAULT_WINDOW,
            credits: BTreeMap::new(),
        }
    }

    /// Begins a call, and sends short messages with one write. Returns the stream.
    pub(crate) fn begin(&mut self, path: &str, messages: &[Vec<u8>]) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let mut bytes = head(stream, path);
        for message in messages {
            let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
            bytes.extend(frame(DATA, 0, stream, &[&[0][..], &length, message].concat()));
        }
        self.socket.get_mut().write_all(&bytes).expect("the node reads");
        stream
    }

    /// Begins a call with a token, and returns its stream.
    pub(crate) fn begin_with_token(&mut self, path: &str, token: &str) -> u32 {
        self.begin_with_field(path, "token", token)
    }

    /// Begins a call with another header field, and returns its stream.
    pub(crate) fn begin_with_field(&mut self, path: &str, name: &str, value: &str) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let literal =
            |text: &str| [&[u8::try_from(text.len()).expect("a short text")], text.as_bytes()].concat();
        let fields = [&head(stream, path)[9..], &[0], &literal(name), &literal(value)].concat();
        self.socket
            .get_mut()
            .write_all(&frame(HEADERS, END_HEADERS, stream, &fields))
            .expect("the node reads");
        stream
    }

    /// Sends another short message on a stream.
    pub(crate) fn send(&mut self, stream: u32, message: &[u8]) {
        let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
        let bytes = frame(DATA, 0, stream, &[&[0][..], &length, message].concat());
        self.socket.get_mut().write_all(&bytes).expect("the node reads");
    }

    /// Cancels a call.
    pub(crate) fn cancel(&mut self, stream: u32) {
        self.socket
            .get_mut()
            .write_all(&frame(RST_STREAM, 0, stream, &[0, 0, 0, 8]))
            .expect("the node reads");
    }

    /// Begins `count` calls with the same long message. Like the client of Go, sends a frame of each in turn,
    /// as far as the node allows. Returns the streams.
    pub(crate) fn begin_together(&mut self, path: &str, message: &[u8], count: usize) -> Vec<u32> {
        let length = u32::try_from(message.len()).expect("it is shorter").to_be_bytes();
        let body = [&[0][..], &length, message].concat();
        let mut unsent: BTreeMap<u32, &[u8]> =
            (0..count).map(|_| (self.begin(path, &[]), &body[..])).collect();
        let streams = unsent.keys().copied().collect();
        while !unsent.is_empty() {
            let mut has_sent = false;
            for (stream, rest) in &mut unsent {
                let credit = |id| self.credits.get(&id).copied().unwrap_or(0);
                let room =
                    (self.initial_window + credit(*stream)).min(DEFAULT_WINDOW + credit(0)).min(1 << 14);
                let part =
                    rest.split_off(..rest.len().min(room.try_into().unwrap_or(0))).expect("it is shorter");
                if !part.is_empty() {
                    let flags = if rest.is_empty() { END_STREAM } else { 0 };
                    self.socket
                        .get_mut()
                        .write_all(&frame(DATA, flags, *stream, part))
                        .expect("the node reads");
                    let sent = i64::try_from(part.len()).expect("a short frame");
                    [0, *stream].into_iter().for_each(|id| *self.credits.entry(id).or_default() -= sent);
                    has_sent = true;
                }
            }
            unsent.retain(|_, rest| !rest.is_empty());
            if !has_sent {
                self.read_frame(None);
            }
        }
        streams
    }

    /// Waits for the next frame. If it ends the stream `awaited`, returns its trailers.
    fn read_frame(&mut self, awaited: Option<u32>) -> Option<String> {
        let mut head = [0; 9];
        self.socket.read_exact(&mut head).expect("a frame");
        let [a, b, c, kind, flags, id @ ..] = head;
        let (id, mut payload) = (u32::from_be_bytes(id), vec![0; u32::from_be_bytes([0, a, b, c]) as usize]);
        self.socket.read_exact(&mut payload).expect("a frame");
        let number = |bytes: &[u8]| i64::from(u32::from_be_bytes(bytes.try_into().expect("four bytes")));
        match kind {
            DATA => self.received.entry(id).or_default().extend_from_slice(&payload),
            HEADERS if Some(id) == awaited && flags & END_STREAM != 0 => {
                return Some(payload.escape_ascii().to_string());
            }
            WINDOW_UPDATE => *self.credits.entry(id).or_default() += number(&payload),
            SETTINGS => {
                let window = payload.chunks(6).find_map(|setting| setting.strip_prefix(b"\0\x04"));
                self.initial_window = window.map_or(self.initial_window, number);
            }
            _ => {}
        }
        None
    }

    /// Waits until a call ends, and returns its trailers.
    pub(crate) fn await_end(&mut self, stream: u32) -> String {
        std::iter::repeat_with(|| self.read_frame(Some(stream))).flatten().next().expect("it is endless")
    }

    /// Waits until at least `count` bytes of a stream have arrived. Panics if the call ends before.
    pub(crate) fn await_bytes(&mut self, stream: u32, count: usize) -> &mut Vec<u8> {
        while self.received.entry(stream).or_default().len() < count {
            assert_eq!(self.read_frame(Some(stream)), None, "the call has ended");
        }
        self.received.entry(stream).or_default()
    }

    /// Waits for the next message of a stream.
    pub(crate) fn message(&mut self, stream: u32) -> Vec<u8> {
        let length = u32::from_be_bytes(self.await_bytes(stream, 5)[1..5].try_into().expect("four bytes"));
        let received = self.await_bytes(stream, 5 + length as usize);
        let rest = received.split_off(5 + length as usize);
        std::mem::replace(received, rest).split_off(5)
    }

    /// The response to a call that succeeds.
    pub(crate) fn call(&mut self, path: &str, fields: &[(u32, Value<'_>)]) -> Vec<u8> {
        let stream = self.begin(path, &[encode(fields)]);
        self.message(stream)
    }
}
