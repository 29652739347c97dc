//! Takes the requests from the connections, and begins to answer them.

use std::collections::BTreeMap;

use quorate_base::time::Now;
use quorate_group::{
    Administration, ClientBatch, ClusterView, ConnectionId, ConnectionKind, Duty, RequestNumber, Requester,
};
use quorate_store::Database;
use quorate_store::etcd::EtcdKeys;
use quorate_wire::http::{
    Invalid, Response, {self},
};
use quorate_wire::http2::{
    ErrorCode, Event, StreamId, {self},
};
use quorate_wire::resp::errors::NO_LEADER;

use crate::admission::Admission;
use crate::calls::{Call, Exchange, Kind, Reply, Wire};
use crate::connections::{Connection, ConnectionState, EtcdConnections, Origin};
use crate::failure::Failure;
use crate::grpc;
use crate::lists::Lists;
use crate::message::{Encoding, Object};
use crate::outbox::SharedEvents;
use crate::port::Metrics;
use crate::routes::{Answer, api_path, is_stream};
use crate::session::{Session, StreamCall};
use crate::watch_index::WatchIndex;

/// Maximum length of a request in JSON, in bytes. JSON contains binary data in base64, which is a third
/// longer.
pub(crate) fn body_bytes_max(request_bytes_max: usize) -> usize {
    request_bytes_max / 3 * 4 + (64 << 10)
}

/// Does the work of the port during one step of a turn. Its functions are in the modules that they are about.
/// The connections are passed separately, so that they can change while it answers one of them.
pub(crate) struct Handler<'a> {
    pub(crate) cluster: ClusterView<'a>,
    pub(crate) lists: &'a mut Lists,
    pub(crate) index: WatchIndex,
    pub(crate) events: SharedEvents,
    /// The latest revision in a response. This node may not have applied it yet.
    pub(crate) reported: &'a mut u64,
    pub(crate) metrics: Metrics,
    /// The limit for the buffers of all connections, in bytes.
    pub(crate) buffers_max: usize,
}

impl Handler<'_> {
    /// Handles the requests that were received.
    pub(crate) fn handle_requests(&mut self, now: Now, etcd: &mut EtcdConnections) {
        etcd.abandoned.drain(..).for_each(|call| self.abandon(now, call));
        self.continue_lists(now, etcd);
        let changed = std::mem::take(&mut etcd.busy);
        for &id in &changed {
            let Some(connection) = etcd.connections.get_mut(&id) else { continue };
            match connection.begins_http2() {
                None => {
                    connection.needs_input = true;
                    continue;
                }
                Some(true) => {
                    let session = Session::new(connection.buffers.output());
                    connection.state = ConnectionState::Http2(Box::new(session));
                }
                Some(false) => {}
            }
            if matches!(connection.state, ConnectionState::Http2(_)) {
                if let Err(invalid) = self.serve_http2(now, id, connection, &mut etcd.calls) {
                    let state = std::mem::replace(&mut connection.state, ConnectionState::Closing);
                    if let ConnectionState::Http2(session) = &state {
                        session.http2.fail(invalid, connection.buffers.output());
                    }
                    let in_progress = etcd.end_calls(id, state);
                    in_progress.into_iter().for_each(|number| self.cluster.forget(number));
                    continue;
                }
            } else {
                self.serve_http1(now, id, connection);
            }
            self.continue_calls(connection);
        }
        etcd.end_turn(changed, self.cluster.sockets());
    }

    /// Handles the next requests of a connection with HTTP/1.1.
    pub(crate) fn serve_http1(&mut self, now: Now, id: ConnectionId, connection: &mut Connection) {
        while connection.has_request()
            && let Some((answer, mut exchange)) = self.next_answer(now, id, connection)
        {
            let wire = Wire::Http1(connection.buffers.output());
            let call = self.perform(now, id, answer, &mut Reply { exchange: &mut exchange, wire });
            if let Some(Call::Postponed(_)) = call {
                self.lists.wait(now.monotonic, (id, None), 0);
            }
            connection.state = ConnectionState::after(exchange, call);
        }
    }

    /// Parses the next request of a connection with HTTP/1.1, and decides how to answer it. `None` if the
    /// request is not complete, or waits for a check. It then stays in the input.
    fn next_answer(
        &mut self,
        now: Now,
        id: ConnectionId,
        connection: &mut Connection,
    ) -> Option<(Result<Answer, Failure>, Exchange)> {
        let (input, bytes_max) = (connection.buffers.input(), body_bytes_max(self.request_bytes_max()));
        let parsed = http::parse(input).and_then(|parsed| {
            let Some((request, head)) = parsed else { return Ok(None) };
            let partial = &mut connection.partial_body;
            let body = http::read_body(request.body, &input[head..], bytes_max, partial)?;
            Ok(Some((request, head, body)))
        });
        let (answer, length, exchange) = match parsed {
            Ok(Some((request, head, Some((body, length))))) => {
                let mut exchange = Exchange::new(false, api_path(request.path).is_some_and(is_stream));
                (exchange.is_head, exchange.keeps_alive) = (request.method == "HEAD", request.keeps_alive);
                let target = input.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
                let answer = self.run_checks(now, id, &mut connection.admission, |handler, admission| {
                    handler.answer_request(now, (&request, target), &body, &connection.origin, admission)
                })?;
                (answer, head + length, exchange)
            }
            Ok(incomplete) => {
                let waits_for_continue = incomplete.is_some_and(|(request, ..)| request.expects_continue);
                connection.needs_input = true;
                if waits_for_continue && !std::mem::replace(&mut connection.was_told_to_continue, true) {
                    connection.buffers.output().extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
                }
                return None;
            }
            Err(Invalid { status, reason }) => {
                let exchange = Exchange { keeps_alive: false, ..Exchange::new(false, false) };
                (Ok(Answer::Respond(Response::text(status, reason))), input.len(), exchange)
            }
        };
        connection.buffers.consume(length);
        connection.buffers.free_parsed();
        connection.was_told_to_continue = false;
        connection.admission = Admission::default();
        Some((answer, exchange))
    }

    /// Handles the frames of a connection with HTTP/2. `clients` maps the id of each request that the cluster
    /// executes to its connection and stream. After an error, the connection must be closed.
    fn serve_http2(
        &mut self,
        now: Now,
        id: ConnectionId,
        connection: &mut Connection,
        clients: &mut BTreeMap<ConnectionId, (ConnectionId, StreamId)>,
    ) -> Result<(), http2::Invalid> {
        let ConnectionState::Http2(session) = &mut connection.state else { return Ok(()) };
        let ((input, output), mut events) = (connection.buffers.both(), Vec::new());
        events.extend(session.interrupted.drain(..).map(Event::Data));
        session.http2.allow_requests(body_bytes_max(self.request_bytes_max()));
        let length = session.http2.receive(input, output, &mut events)?;
        connection.buffers.consume(length);
        connection.buffers.free_parsed();
        for event in events {
            let ConnectionState::Http2(session) = &mut connection.state else { break };
            let stream = match event {
                Event::Request(stream, fields) => {
                    session.calls.insert(stream, StreamCall::new(fields));
                    stream
                }
                Event::Data(stream) => {
                    session.unpark(stream);
                    stream
                }
                Event::Reset(stream) => {
                    if let Some(call) = session.calls.get(&stream)
                        && let Some(number) = call.admission.in_progress
                    {
                        self.cluster.forget(number);
                        clients.remove(&call.client);
                    }
                    session.reset(stream).into_iter().for_each(|call| self.abandon(now, call));
                    continue;
                }
            };
            self.serve_stream(now, (id, stream), connection, clients);
            let ConnectionState::Http2(session) = &connection.state else { break };
            if session.http2.buffered() > self.buffers_max {
                return Err(http2::Invalid(ErrorCode::EnhanceYourCalm, "too many responses are unread"));
            }
        }
        Ok(())
    }

    /// Cleans up after a call whose client has disconnected or cancelled it. If the call waited for a lock or
    /// an election, deletes its key, which would block later clients.
    pub(crate) fn abandon(&mut self, now: Now, call: Call) {
        if let Call::Acquiring(acquisition, user) = call
            && let Ok(batch) = self.etcd_batch(&[acquisition.give_up()], user.as_ref())
        {
            // The client has gone, so the response is dropped.
            let client = self.cluster.new_call_id(ConnectionKind::Etcd);
            self.execute(now, client, ClientBatch::new(batch));
        }
    }

    /// Begins to execute a command.
    pub(crate) fn execute(&mut self, now: Now, client: ConnectionId, batch: ClientBatch) -> RequestNumber {
        self.cluster.count_etcd_request(now);
        self.cluster.submit(now, Requester::Client(client), batch)
    }

    /// Handles the next messages of a stream.
    pub(crate) fn serve_stream(
        &mut self,
        now: Now,
        (id, stream): (ConnectionId, StreamId),
        connection: &mut Connection,
        clients: &mut BTreeMap<ConnectionId, (ConnectionId, StreamId)>,
    ) {
        let ConnectionState::Http2(session) = &mut connection.state else { return };
        let output = connection.buffers.output();
        while let Some(message) = session.next_message(stream, self.request_bytes_max(), output) {
            let client = self.cluster.new_call_id(ConnectionKind::Etcd);
            let Some(call) = session.calls.get_mut(&stream) else { return };
            let mut admission = std::mem::take(&mut call.admission);
            let answer = self.run_checks(now, client, &mut admission, |handler, admission| {
                handler.answer_message(now, call, &message, &connection.origin, admission)
            });
            call.admission = admission;
            let Some(answer) = answer else {
                call.defer(client, message);
                clients.insert(client, (id, stream));
                return;
            };
            // As in etcd, the watches of a revoked token continue, but it creates no further ones.
            let is_revoked =
                call.call.is_some() && self.user_of_request(&call.request(), &connection.origin).is_err();
            let wire = Wire::Http2(&mut session.http2, stream, output);
            let mut reply = Reply { exchange: &mut call.exchange, wire };
            match (&mut call.call, answer) {
                (Some(Call::Watching(watches, user)), Ok(_)) => {
                    let may_watch = |range: &_| !is_revoked && self.may_watch(user.as_ref(), range);
                    self.change_watches(watches, &message, may_watch, &mut reply);
                }
                (Some(Call::Watching(watches, _)), Err(failure)) => {
                    reply.write_all(&mut watches.outbox);
                    reply.fail(&failure);
                }
                (_, answer) => call.call = self.perform(now, client, answer, &mut reply),
            }
            match call.call {
                Some(Call::InProgress(..)) => {
                    call.client = client;
                    clients.insert(client, (id, stream));
                }
                Some(Call::Postponed(_)) => self.lists.wait(now.monotonic, (id, Some(stream)), 0),
                _ => {}
            }
        }
    }

    /// Decides how to answer a message of a stream: a request, or a change of its watches.
    fn answer_message(
        &self,
        now: Now,
        stream: &StreamCall,
        message: &[u8],
        origin: &Origin,
        admission: &Admission,
    ) -> Result<Answer, Failure> {
        let request = stream.request();
        // A client gives up its watches at this error, so a stream that opens during an election waits.
        let is_cut_off = || self.cluster.status().leader.is_none() && !self.cluster.may(Duty::AwaitLog);
        let Exchange { is_grpc, is_stream, requires_leader, .. } = stream.exchange;
        if let Some(Call::Watching(_, user)) = &stream.call {
            let check = admission.check_watch(requires_leader)?;
            Ok(check.map_or_else(|| Answer::Watch(message.to_vec(), user.clone()), Answer::Check))
        } else if is_grpc && is_stream && requires_leader && is_cut_off() {
            // The client continues with another node.
            Err(Failure::of_reply(NO_LEADER))
        } else if is_grpc {
            let path = grpc::json_path(request.path)?;
            self.admit_call((&request, path), (Encoding::Protobuf, message), origin, admission)
        } else {
            let target = stream.head.get(":path").unwrap_or_default().as_bytes();
            self.answer_request(now, (&request, target), message, origin, admission)
        }
    }

    /// Writes the answer to a request, or begins to execute it. Returns the call if it is not complete.
    /// `client` is the id with which `answer` later gets the outcome.
    pub(crate) fn perform(
        &mut self,
        now: Now,
        client: ConnectionId,
        answer: Result<Answer, Failure>,
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        match answer {
            Err(failure) => reply.fail(&failure),
            Ok(Answer::Check(_)) => unreachable!("`run_checks` does not return it"),
            Ok(Answer::Respond(response)) => reply.respond(&response),
            Ok(Answer::Done(message)) => reply.answer(Ok(message)),
            Ok(Answer::Watch(body, user)) => {
                return self.begin_watches(&body, user, reply);
            }
            Ok(Answer::Administrate(request, user)) => {
                let admin = Some(Box::new(Administration { request, user }));
                let number = self.execute(now, client, ClientBatch { admin, ..ClientBatch::default() });
                return Some(Call::InProgress(number, Kind::Administration));
            }
            Ok(Answer::Observe(observation, user)) => {
                return self.begin_call(Call::Observing(observation, user), reply);
            }
            Ok(Answer::Snapshot(user)) => return self.begin_waiting(now, Call::Copying(None, user), reply),
            Ok(Answer::List(list)) => return Some(self.begin_list(now, client, list)),
            Ok(Answer::LargeList(request)) => return self.begin_large_list(now, *request, 0, reply),
            Ok(Answer::Execute(batch, kind)) => {
                let number = self.execute(now, client, ClientBatch::new(batch));
                return Some(Call::InProgress(number, kind));
            }
        }
        None
    }

    /// The limit for a request, in bytes.
    fn request_bytes_max(&self) -> usize {
        self.cluster.store().databases().settings().etcd_request_bytes_max()
    }

    /// The keys, leases and history of the etcd API; `None` before its first command.
    pub(crate) fn etcd_keys(&self) -> Option<&EtcdKeys> {
        self.cluster.store().databases().get(Database::ETCD).etcd()
    }

    /// The latest revision of the etcd API that this node has applied.
    pub(crate) fn etcd_revision(&self) -> u64 {
        self.etcd_keys().map_or(1, EtcdKeys::revision)
    }

    /// The header of a response, with this revision of the store.
    pub(crate) fn header(&self, form: Encoding, revision: u64) -> Object {
        form.object()
            .number(("cluster_id", 1), self.cluster.cluster_id().0)
            .number(("member_id", 2), self.member_id(self.cluster.id()))
            .number(("revision", 3), revision)
            .number(("raft_term", 4), self.cluster.status().term.0)
    }
}
