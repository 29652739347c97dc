//! The calls of a connection with HTTP/2.

use std::collections::BTreeMap;

use quorate_group::ConnectionId;
use quorate_wire::http::{Body, Request};
use quorate_wire::http2::{Fields, Http2, StreamId};

use super::admission::Admission;
use super::calls::{Call, Exchange, Reply, Wire};
use super::failure::{Failure, INVALID_ARGUMENT};
use super::grpc;
use super::handler::body_bytes_max;
use super::routes::{api_path, is_stream};

/// A connection with HTTP/2.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) http2: Http2,
    /// The streams that are not parked.
    pub(super) calls: BTreeMap<StreamId, StreamCall>,
    /// The streams whose watches all wait for a change. Other requests on the connection do not visit them.
    parked: BTreeMap<StreamId, StreamCall>,
    /// The memory that their calls hold, in bytes.
    parked_bytes: usize,
    /// The streams that have got an outcome while the node was resuming after a pause.
    pub(super) interrupted: Vec<StreamId>,
}

/// A stream of the connection.
#[derive(Debug)]
pub(super) struct StreamCall {
    pub(super) head: Fields,
    pub(super) exchange: Exchange,
    /// `None`: the next message of the client is awaited.
    pub(super) call: Option<Call>,
    /// The id in `EtcdConnections::calls`, while the cluster executes a command or a check.
    pub(super) client: ConnectionId,
    pub(super) admission: Admission,
    /// The message that waits for a check.
    deferred: Option<Vec<u8>>,
    /// How many bytes of further messages had arrived before the first check, which counts for them, too.
    admitted_bytes: usize,
}

impl Session {
    pub(super) fn new(output: &mut Vec<u8>) -> Session {
        Session {
            http2: Http2::new(output),
            calls: BTreeMap::new(),
            parked: BTreeMap::new(),
            parked_bytes: 0,
            interrupted: Vec::new(),
        }
    }

    /// The size of its buffers, in bytes.
    pub(super) fn size(&self) -> usize {
        let deferred: usize = self.calls.values().flat_map(|stream| &stream.deferred).map(Vec::len).sum();
        self.http2.size() + deferred + self.parked_bytes + self.active_calls().map(Call::size).sum::<usize>()
    }

    /// Parks the streams that have nothing to do until a change concerns them. `id`: that of the connection.
    pub(super) fn park(&mut self, id: ConnectionId) {
        let parks = |stream: &StreamId, it: &mut StreamCall| {
            it.deferred.is_none() && it.call.as_ref().is_some_and(|call| call.park((id, Some(*stream))))
        };
        for (stream, call) in self.calls.extract_if(.., parks) {
            self.parked_bytes += call.call.as_ref().map_or(0, Call::size);
            self.parked.insert(stream, call);
        }
    }

    /// Moves a stream back to `calls`, if it is parked.
    pub(super) fn unpark(&mut self, id: StreamId) {
        if let Some(stream) = self.parked.remove(&id) {
            self.parked_bytes -= stream.call.as_ref().map_or(0, Call::size);
            self.calls.insert(id, stream);
        }
    }

    /// Moves all streams back to `calls`.
    pub(super) fn unpark_all(&mut self) {
        self.calls.append(&mut self.parked);
        self.parked_bytes = 0;
    }

    /// The calls that are not parked.
    pub(super) fn active_calls(&self) -> impl Iterator<Item = &Call> {
        self.calls.values().filter_map(|stream| stream.call.as_ref())
    }

    /// The client has cancelled a stream. Removes it and returns its call, for the caller to clean up. While
    /// the cluster executes its command, the stream stays open; this is called again after the outcome.
    pub(super) fn reset(&mut self, id: StreamId) -> Option<Call> {
        self.unpark(id);
        let is_in_progress = |stream: &StreamCall| matches!(stream.call, Some(Call::InProgress(..)));
        if self.calls.get(&id).is_some_and(is_in_progress) {
            return None;
        }
        self.http2.remove(id);
        self.calls.remove(&id)?.call
    }

    /// Takes the next message of a stream. If there can be none, ends the stream.
    pub(super) fn next_message(
        &mut self,
        id: StreamId,
        request_bytes_max: usize,
        output: &mut Vec<u8>,
    ) -> Option<Vec<u8>> {
        let stream = self.calls.get_mut(&id)?;
        if !stream.exchange.has_ended {
            if !stream.awaits_message() {
                return None;
            }
            if stream.deferred.is_some() {
                return stream.deferred.take();
            }
            let (body, is_complete) = self.http2.body(id);
            let next = if stream.exchange.is_grpc {
                grpc::read_message(body, request_bytes_max)
            } else if body.len() > body_bytes_max(request_bytes_max) {
                Err(Failure::new(INVALID_ARGUMENT, "etcdserver: request is too large"))
            } else {
                Ok(is_complete.then_some((body, body.len())))
            };
            match next {
                Ok(Some((message, length))) => {
                    if length > stream.admitted_bytes {
                        (stream.admission, stream.admitted_bytes) = (Admission::default(), body.len());
                    }
                    stream.admitted_bytes -= length;
                    let message = message.to_vec();
                    self.http2.consume(id, length, output);
                    return Some(message);
                }
                Ok(None) if !is_complete => return None,
                // Like in etcd, watches continue when the client has sent its last request.
                Ok(None) if body.is_empty() && stream.call.is_some() => return None,
                end => {
                    let is_last = stream.exchange.is_stream && end.is_ok();
                    let failure = end.err().unwrap_or_else(grpc::incomplete);
                    let wire = Wire::Http2(&mut self.http2, id, output);
                    let mut reply = Reply { exchange: &mut stream.exchange, wire };
                    if is_last { reply.end() } else { reply.fail(&failure) }
                }
            }
        }
        self.calls.remove(&id);
        None
    }

    /// Calls `work` for every call that waits for changes and is not parked: watches, locks, elections and
    /// snapshots. Then removes the streams whose response has ended.
    pub(super) fn for_each_watch(
        &mut self,
        output: &mut Vec<u8>,
        mut work: impl FnMut(&mut Call, &mut Reply<'_>),
    ) {
        for (id, StreamCall { exchange, call, .. }) in &mut self.calls {
            match call {
                None => {}
                Some(call) if call.is_in_progress() => {}
                Some(call) => {
                    let wire = Wire::Http2(&mut self.http2, *id, output);
                    work(call, &mut Reply { exchange, wire });
                }
            }
        }
        self.calls.retain(|_, stream| !stream.exchange.has_ended);
    }

    /// The number of watches on all streams.
    pub(super) fn watch_count(&self) -> usize {
        let streams = self.calls.values().chain(self.parked.values());
        streams.filter_map(|stream| stream.call.as_ref()).map(Call::watch_count).sum()
    }

    /// Whether a call waits for changes: a watch, a lock, an election or a snapshot.
    pub(super) fn is_watching(&self) -> bool {
        !self.parked.is_empty() || self.active_calls().any(|call| !call.is_in_progress())
    }
}

impl StreamCall {
    /// A stream whose request has these header fields. With `hasleader`, a gRPC client asks for an error if
    /// this node has no leader (`WithRequireLeader` in etcd's client).
    pub(super) fn new(head: Fields) -> StreamCall {
        let is_grpc = head.get("content-type").is_some_and(|value| value.starts_with("application/grpc"));
        let path = head.get(":path").unwrap_or_default();
        let path = if is_grpc { grpc::json_path(path).ok() } else { api_path(path) };
        let mut exchange = Exchange::new(is_grpc, path.is_some_and(is_stream));
        exchange.requires_leader |= head.get("hasleader") == Some("true");
        exchange.is_head = head.get(":method") == Some("HEAD");
        StreamCall {
            head,
            exchange,
            call: None,
            client: ConnectionId(0),
            admission: Admission::default(),
            deferred: None,
            admitted_bytes: 0,
        }
    }

    /// Keeps a message until `client` gets the outcome of its check.
    pub(super) fn defer(&mut self, client: ConnectionId, message: Vec<u8>) {
        (self.client, self.deferred) = (client, Some(message));
    }

    /// Whether the next message of the client can be handled.
    pub(super) fn awaits_message(&self) -> bool {
        match self.call {
            _ if self.admission.in_progress.is_some() => false,
            None => true,
            // With JSON, all requests of a stream are in its first body.
            Some(Call::Watching(..)) => self.exchange.is_grpc,
            Some(_) => false,
        }
    }

    /// The head of the request in the form of HTTP/1.1.
    pub(super) fn request(&self) -> Request<'_> {
        let path = self.head.get(":path").unwrap_or_default();
        Request {
            method: self.head.get(":method").unwrap_or_default(),
            path: path.split('?').next().unwrap_or_default(),
            // Browsers cannot send requests with gRPC, and some clients do not send the name of the host.
            host: self.head.get(":authority").or(self.head.get("host")).filter(|_| !self.exchange.is_grpc),
            authorization: self.head.get("token").or(self.head.get("authorization")),
            keeps_alive: true,
            body: Body::Length(0),
            expects_continue: false,
            is_from_website: self.head.get("origin").is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::http2::PREFACE;

    use super::*;
    use crate::message::Encoding;
    use crate::watches::tests::new_watches;

    const ONE: StreamId = StreamId(1);

    /// A session with one stream for this path, on which the client has sent everything: nothing.
    fn half_closed(path: &str) -> Session {
        let (mut output, mut events) = (Vec::new(), Vec::new());
        let mut session = Session::new(&mut output);
        // Settings, and the head of a request with the flags END_HEADERS and END_STREAM.
        let frames = [PREFACE, b"\0\0\0\x04\0\0\0\0\0\0\0\x01\x01\x05\0\0\0\x01\x83"].concat();
        assert_eq!(session.http2.receive(&frames, &mut output, &mut events), Ok(frames.len()));
        let fields = [(":path", path), ("content-type", "application/grpc")];
        let fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned()));
        session.calls.insert(ONE, StreamCall::new(Fields(fields.into())));
        session
    }

    #[test]
    fn watches_continue_after_the_last_request_and_other_calls_end() {
        let mut session = half_closed("/etcdserverpb.Watch/Watch");
        let watches = new_watches(Encoding::Protobuf);
        session.calls.get_mut(&ONE).expect("it is open").call = Some(Call::Watching(watches, None));
        assert_eq!(session.next_message(ONE, 1 << 20, &mut Vec::new()), None);
        assert!(session.is_watching());
        for (path, status) in [("/etcdserverpb.KV/Range", "13"), ("/etcdserverpb.Lease/LeaseKeepAlive", "0")]
        {
            let (mut session, mut output) = (half_closed(path), Vec::new());
            assert_eq!(session.next_message(ONE, 1 << 20, &mut output), None);
            session.http2.flush(&mut output, usize::MAX);
            assert!(session.calls.is_empty());
            let expected = format!("grpc-status{}{status}", char::from(u8::try_from(status.len()).unwrap()));
            assert!(String::from_utf8_lossy(&output).contains(&expected), "{path}");
        }
    }
}
