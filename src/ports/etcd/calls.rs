//! Calls: requests in progress, and the form in which each of them is answered.
//!
//! A call arrives over HTTP/1.1 or HTTP/2, in JSON or with gRPC. [`Reply`] hides the difference from the code
//! that executes the call.

use quorate_base::time::Instant;
use quorate_commands::AuthenticatedUser;
use quorate_commands::etcd::RangeRequest;
use quorate_group::RequestNumber;
use quorate_wire::http::{
    Response, Status, {self},
};
use quorate_wire::http2::{Http2, StreamId};
use serde_json::{Value, json};

use super::failure::Failure;
use super::grpc;
use super::large_lists::LargeList;
use super::lists::List;
use super::locks::{Acquisition, Observation, Step};
use super::message::{Encoding, Object};
use super::outbox::{Message, Outbox};
use super::snapshot::Snapshot;
use super::watch_index::Place;
use super::watches::Watches;

/// Watches get no further output while the streams of their connection have more, in bytes.
const STREAMS_OUTPUT_BYTES: usize = 16 << 20;

/// A client that has more unread output than this is slow: it gets the next parts of a stream when it has
/// read them.
pub(super) const STREAM_OUTPUT_BYTES: usize = 256 << 10;

/// What a call waits for.
#[derive(Debug)]
pub(super) enum Call {
    /// The cluster executes a command.
    InProgress(RequestNumber, Kind),
    /// The response to a read was too large for the present use of memory. The read will be repeated.
    Postponed(Box<List>),
    /// The client gets the response to a large list.
    Listing(Box<LargeList>),
    /// The client gets changes.
    Watching(Watches, Option<AuthenticatedUser>),
    /// The client waits for a lock, or to win an election.
    Acquiring(Acquisition, Option<AuthenticatedUser>),
    /// The client is told who has won an election, and what this client announces.
    Observing(Observation, Option<AuthenticatedUser>),
    /// The client copies all keys. `None`: the copy has not begun.
    Copying(Option<Box<Snapshot>>, Option<AuthenticatedUser>),
}

/// How to answer a call after the cluster has executed its command.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Kind {
    /// With one message.
    Unary,
    /// With one message, which can be large. The commands only read, so they can be repeated.
    List(Box<List>),
    /// With one message. If the result is larger than this node has expected, with a large list.
    Range(Box<RangeRequest>),
    /// With a large list. The command only counts its keys.
    LargeList(Box<RangeRequest>),
    /// With a stream that has one message for each command.
    Stream,
    /// With a stream of changes, for the requests in this body.
    Watch(Vec<u8>, Option<AuthenticatedUser>),
    /// With a copy of all keys.
    Snapshot(Option<AuthenticatedUser>),
    /// With a message that has only a header, after the request of an administrator.
    Administration,
    /// As the Lock or Election service.
    Lock(Step, Option<AuthenticatedUser>),
}

/// The form of a response, and how far it is.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Exchange {
    /// Whether the client uses gRPC, and not JSON.
    pub(super) is_grpc: bool,
    /// Whether the response is a stream of messages.
    pub(super) is_stream: bool,
    /// Whether the method is `HEAD`: the response has no body.
    pub(super) is_head: bool,
    /// Whether the client wants to know if this node has no leader. With gRPC, other clients would not open
    /// their watches again after this error.
    pub(super) requires_leader: bool,
    /// Whether the connection stays open after the response. Only HTTP/1.1 needs this.
    pub(super) keeps_alive: bool,
    /// Whether the head of the response was written.
    pub(super) has_begun: bool,
    pub(super) has_ended: bool,
}

/// Where a response is written.
pub(super) enum Wire<'a> {
    /// The output of a connection with HTTP/1.1.
    Http1(&'a mut Vec<u8>),
    /// A stream of a connection with HTTP/2, and the output of that connection.
    Http2(&'a mut Http2, StreamId, &'a mut Vec<u8>),
}

/// Writes the response to a call.
pub(super) struct Reply<'a> {
    pub(super) exchange: &'a mut Exchange,
    pub(super) wire: Wire<'a>,
}

impl Kind {
    /// Whether the command is a step towards a lock, or towards winning an election.
    pub(super) fn wants_lock(&self) -> bool {
        matches!(self, Kind::Lock(Step::Grant(_) | Step::Create(_), _))
    }
}

impl Call {
    /// Whether its client wants a lock, or to win an election.
    pub(super) fn wants_lock(&self) -> bool {
        matches!(self, Call::Acquiring(..)) || matches!(self, Call::InProgress(_, kind) if kind.wants_lock())
    }

    /// The number of watches of this call.
    pub(super) fn watch_count(&self) -> usize {
        if let Call::Watching(watches, _) = self { watches.count() } else { 0 }
    }

    /// The memory that the call holds, in bytes. It counts toward the limit for all etcd connections.
    pub(super) fn size(&self) -> usize {
        match self {
            Call::Watching(watches, _) => watches.size(),
            Call::Acquiring(acquisition, _) => acquisition.size(),
            Call::Observing(observation, _) => observation.range.size(),
            Call::Copying(snapshot, _) => snapshot.as_ref().map_or(0, |snapshot| snapshot.size()),
            Call::Listing(list) => list.size(),
            Call::InProgress(_, Kind::Watch(body, _)) => body.len(),
            Call::InProgress(_, Kind::Lock(Step::Grant(wanted) | Step::Create(wanted), _)) => wanted.size(),
            Call::InProgress(..) | Call::Postponed(_) => 0,
        }
    }

    /// The size of the shared events that the call holds, in bytes.
    pub(super) fn shared_bytes(&self) -> usize {
        if let Call::Watching(watches, _) = self { watches.outbox.shared_bytes() } else { 0 }
    }

    /// Parks the call if it has nothing to do until a change concerns its watches. Returns whether it is
    /// parked.
    pub(super) fn park(&self, place: Place) -> bool {
        matches!(self, Call::Watching(watches, _) if watches.park(place))
    }

    /// Whether it writes more when its client has read the previous output.
    pub(super) fn awaits_room(&self) -> bool {
        matches!(self, Call::Listing(_) | Call::Watching(..))
    }

    /// When it fails, unless this node has caught up until then.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if let Call::Listing(list) = self { list.deadline() } else { None }
    }

    /// Whether it waits for a command, and not for changes.
    pub(super) fn is_in_progress(&self) -> bool {
        matches!(self, Call::InProgress(..) | Call::Postponed(_))
    }

    /// Whether its response ends without further changes of the keys. A client that has closed its side of
    /// the connection still gets such a response.
    pub(super) fn ends_by_itself(&self) -> bool {
        self.is_in_progress() || matches!(self, Call::Listing(_))
    }

    /// Whether it must be continued in the next turn, even if nothing happens until then.
    pub(super) fn has_work(&self) -> bool {
        match self {
            Call::Copying(snapshot, _) => snapshot.as_ref().is_some_and(|snapshot| snapshot.is_visiting()),
            Call::Listing(list) => list.is_visiting(),
            _ => false,
        }
    }
}

impl Exchange {
    /// A response that has not begun. With JSON, a leader is always required; with gRPC, only if the caller
    /// then sets `requires_leader`.
    pub(super) fn new(is_grpc: bool, is_stream: bool) -> Exchange {
        Exchange {
            is_grpc,
            is_stream,
            is_head: false,
            requires_leader: !is_grpc,
            keeps_alive: true,
            has_begun: false,
            has_ended: false,
        }
    }

    /// The form of the messages.
    pub(super) fn form(&self) -> Encoding {
        if self.is_grpc { Encoding::Protobuf } else { Encoding::Json }
    }
}

/// A message of a stream in JSON, as the gateway of etcd writes it.
fn in_result(message: Object) -> Value {
    json!({"result": Value::from(message)})
}

impl Reply<'_> {
    /// The form of the messages.
    pub(super) fn form(&self) -> Encoding {
        self.exchange.form()
    }

    /// Writes a complete response that does not depend on gRPC.
    pub(super) fn respond(&mut self, response: &Response) {
        let Exchange { is_head, keeps_alive, .. } = *self.exchange;
        match &mut self.wire {
            Wire::Http1(output) => response.write(output, !is_head, keeps_alive),
            Wire::Http2(http2, stream, output) => {
                let status = (response.status as u16).to_string();
                let mut fields = vec![(":status", &*status), ("content-type", response.content_type)];
                let more = response.headers.lines().filter_map(|line| line.split_once(": "));
                let more: Vec<_> = more.map(|(name, value)| (name.to_ascii_lowercase(), value)).collect();
                fields.extend(more.iter().map(|(name, value)| (&**name, *value)));
                let has_body = !is_head && !response.body.is_empty();
                http2.respond(*stream, &fields, !has_body, output);
                if has_body {
                    http2.write(*stream, |body| body.extend_from_slice(&response.body));
                    http2.end(*stream, &[]);
                }
            }
        }
        self.exchange.has_ended = true;
    }

    /// Answers a call that is not a stream.
    pub(super) fn answer(&mut self, result: Result<Object, Failure>) {
        match result {
            Err(failure) => self.fail(&failure),
            Ok(message) if self.exchange.is_grpc => {
                self.message(message);
                self.end();
            }
            Ok(message) => self.respond(&Response::json(Status::Ok, &Value::from(message))),
        }
    }

    /// Writes the head of a stream, if that was not done yet.
    pub(super) fn begin(&mut self) {
        if std::mem::replace(&mut self.exchange.has_begun, true) {
            return;
        }
        match &mut self.wire {
            Wire::Http1(output) => http::write_stream_head(output, Status::Ok, "application/json"),
            Wire::Http2(http2, stream, output) => {
                let content_type =
                    if self.exchange.is_grpc { "application/grpc" } else { "application/json" };
                http2.respond(*stream, &[(":status", "200"), ("content-type", content_type)], false, output);
            }
        }
    }

    /// Writes a message of a stream.
    pub(super) fn message(&mut self, message: Object) {
        self.begin();
        match (message, &mut self.wire) {
            (Object::Protobuf(message), Wire::Http2(http2, stream, _)) => {
                http2.write(*stream, |body| grpc::write_message(&message, body));
            }
            (message, _) => self.write_json(&in_result(message)),
        }
    }

    /// Writes a message of a stream as one line of JSON. The head of the response must have been written.
    fn write_json(&mut self, message: &Value) {
        let mut bytes = serde_json::to_vec(message).expect("a JSON value can be encoded");
        bytes.push(b'\n');
        match &mut self.wire {
            Wire::Http1(output) => http::write_chunk(output, &bytes),
            Wire::Http2(http2, stream, _) => {
                http2.write(*stream, |body| body.extend_from_slice(&bytes));
            }
        }
    }

    /// Ends a stream.
    pub(super) fn end(&mut self) {
        self.begin();
        self.exchange.has_ended = true;
        match &mut self.wire {
            Wire::Http1(output) => http::write_chunk(output, &[]),
            Wire::Http2(http2, stream, _) if self.exchange.is_grpc => {
                http2.end(*stream, &[("grpc-status", "0"), ("grpc-message", "")]);
            }
            Wire::Http2(http2, stream, _) => http2.end(*stream, &[]),
        }
    }

    /// Begins to answer a call that is not a stream with a message of `length` bytes, which is written in
    /// parts.
    pub(super) fn begin_body(&mut self, length: usize) {
        if let Wire::Http1(output) = &mut self.wire {
            Response::json(Status::Ok, &Value::Null).write_head(output, length, self.exchange.keeps_alive);
            self.exchange.has_begun = true;
        }
        self.begin();
        if let Wire::Http2(http2, stream, _) = &mut self.wire
            && self.exchange.is_grpc
        {
            http2.write(*stream, |body| grpc::write_head(length, body));
        }
    }

    /// Writes the next part of the message after [`Reply::begin_body`], or of an outbox.
    pub(super) fn write_body(&mut self, part: &[u8]) {
        match &mut self.wire {
            Wire::Http1(output) => output.extend_from_slice(part),
            Wire::Http2(http2, stream, _) => http2.write(*stream, |body| body.extend_from_slice(part)),
        }
    }

    /// Ends the response after the last part of its message.
    pub(super) fn end_body(&mut self) {
        match self.wire {
            Wire::Http1(_) => self.exchange.has_ended = true,
            Wire::Http2(..) => self.end(),
        }
    }

    /// Ends the response with an error.
    pub(super) fn fail(&mut self, failure: &Failure) {
        let Exchange { is_grpc, is_stream, has_begun, .. } = *self.exchange;
        match &mut self.wire {
            Wire::Http2(http2, stream, output) if is_grpc => {
                let (code, text) = (failure.code.to_string(), grpc::encode_text(&failure.text));
                let status = [("grpc-status", &*code), ("grpc-message", &*text)];
                if has_begun {
                    http2.end(*stream, &status);
                } else {
                    let head = [(":status", "200"), ("content-type", "application/grpc")];
                    http2.respond(*stream, &[&head[..], &status].concat(), true, output);
                }
                self.exchange.has_ended = true;
            }
            // The message is incomplete, which the client notices.
            _ if has_begun && !is_stream => {
                self.exchange.keeps_alive = false;
                self.end_body();
            }
            _ if has_begun => {
                self.write_json(&failure.message());
                self.exchange.keeps_alive = false;
                self.end();
            }
            _ => {
                let body = if is_stream { failure.message() } else { failure.body() };
                self.respond(&Response::json(failure.status(), &body));
            }
        }
    }

    /// The size of the output that the client has to read before the next part of this response, in bytes.
    pub(super) fn unsent(&self) -> usize {
        match &self.wire {
            Wire::Http1(output) => output.len(),
            Wire::Http2(http2, stream, output) => http2.unsent(*stream) + output.len(),
        }
    }

    /// How much can be written until the stream has `limit` bytes of unsent output.
    pub(super) fn room(&self, limit: usize) -> usize {
        match &self.wire {
            Wire::Http1(output) => limit.saturating_sub(output.len()),
            Wire::Http2(http2, ..) if http2.buffered() >= STREAMS_OUTPUT_BYTES => 0,
            Wire::Http2(http2, stream, _) => limit.saturating_sub(http2.unsent(*stream)),
        }
    }

    /// Adds messages of a stream to its outbox, in the form in which [`Reply::write_body`] can write them.
    pub(super) fn enqueue(&mut self, messages: Vec<Message>, outbox: &mut Outbox) {
        self.begin();
        for (start, rest) in messages.into_iter().map(Message::encode) {
            let (length, mut head, mut end) = (start.len() + rest.len(), Vec::new(), Vec::new());
            match self.wire {
                // Some clients expect exactly one message in a chunk.
                Wire::Http1(_) => (head, end) = (format!("{length:x}\r\n").into(), b"\r\n".into()),
                Wire::Http2(..) if self.exchange.is_grpc => grpc::write_head(length, &mut head),
                Wire::Http2(..) => {}
            }
            head.extend(start);
            [head, rest, end].into_iter().for_each(|bytes| outbox.push(bytes));
        }
    }

    /// Writes all that is in an outbox. Must be called before its stream ends.
    pub(super) fn write_all(&mut self, outbox: &mut Outbox) {
        outbox.write(usize::MAX, |bytes| self.write_body(bytes));
    }
}
