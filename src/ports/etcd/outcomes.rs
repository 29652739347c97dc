//! Answers the calls that the cluster has executed.

use quorate_base::time::Now;
use quorate_commands::etcd::{EtcdReply, RangeRequest, decode_reply};
use quorate_group::{ClientBatch, ConnectionId, ConnectionKind, Outcome};
use quorate_wire::http2::StreamId;

use super::calls::{Call, Kind, Reply, Wire};
use super::connections::{Connection, ConnectionState};
use super::failure::{Failure, UNAVAILABLE};
use super::large_lists::LargeList;
use super::locks::{Next, Step};
use super::message::{Encoding, Object};
use super::responses;
use super::routes::Answer;
use crate::connections::EtcdConnections;
use crate::handler::Handler;

/// The error if this node cannot decode the result of a request. The request may have been executed.
const INVALID_RESULT: &str = "etcdserver: internal error: the result of the request cannot be decoded";

impl Handler<'_> {
    /// The cluster has executed a request, or it has failed. Writes the response. Afterwards,
    /// [`Handler::end_answers`] must be called.
    pub(crate) fn answer(
        &mut self,
        now: Now,
        etcd: &mut EtcdConnections,
        client: ConnectionId,
        outcome: &Outcome,
    ) {
        if self.postpone_list(now.monotonic, etcd, client, outcome) {
            return;
        }
        if let Some(kind) = etcd.orphans.remove(&client) {
            return self.finish_orphan(now, kind, outcome);
        }
        let stream = etcd.calls.remove(&client);
        let id = stream.map_or(client, |(id, _)| id);
        if let Some(connection) = etcd.connections.get_mut(&id) {
            match stream {
                Some((_, stream)) => {
                    if self.finish_stream(now, client, connection, stream, outcome) {
                        etcd.calls.insert(client, (id, stream));
                    }
                    match &mut connection.state {
                        // The client may have left during the pause.
                        ConnectionState::Http2(session) if self.cluster.is_resuming() => {
                            session.interrupted.push(stream);
                            etcd.busy.insert(id);
                        }
                        _ => self.serve_stream(now, (id, stream), connection, &mut etcd.calls),
                    }
                }
                None if connection.admission.in_progress.is_some() => {
                    connection.admission.finish(outcome);
                    if !self.cluster.is_resuming() {
                        self.serve_http1(now, id, connection);
                    }
                }
                None => self.finish_request(now, id, connection, outcome),
            }
            if connection.is_watching() {
                etcd.watching.insert(id);
            }
            etcd.account_large(id, outcome);
            etcd.answered.insert(id);
        }
    }

    /// Ends a turn in which [`Handler::answer`] was called.
    pub(crate) fn end_answers(&mut self, etcd: &mut EtcdConnections) {
        if etcd.answered.is_empty() {
            return;
        }
        let answered = std::mem::take(&mut etcd.answered);
        // An outcome may have opened watches, for which the history has changes already.
        for id in answered.intersection(&etcd.watching) {
            if let Some(connection) = etcd.connections.get_mut(id) {
                self.continue_calls(connection);
            }
        }
        etcd.end_turn(answered, self.cluster.sockets());
    }

    /// Deletes the key that a command has created for a client that no longer wants its lock. If the key
    /// existed before, an earlier call may have the lock, so it stays.
    fn finish_orphan(&mut self, now: Now, kind: Kind, outcome: &Outcome) {
        if let (Kind::Lock(step, user), Outcome::Done(values)) = (kind, outcome)
            && let Ok(Next::Wait(acquisition)) = self.next_step(step, values, Encoding::Protobuf)
            && acquisition.has_created_key()
        {
            self.abandon(now, Call::Acquiring(acquisition, user));
        }
    }

    /// Answers the request in progress on a connection with HTTP/1.1.
    fn finish_request(&mut self, now: Now, id: ConnectionId, connection: &mut Connection, outcome: &Outcome) {
        match std::mem::replace(&mut connection.state, ConnectionState::Open) {
            ConnectionState::Calling(mut exchange, Call::InProgress(_, kind)) => {
                let wire = Wire::Http1(connection.buffers.output());
                let mut reply = Reply { exchange: &mut exchange, wire };
                let call = self.finish_call(now, id, kind, outcome, &mut reply);
                connection.state = ConnectionState::after(exchange, call);
            }
            other => connection.state = other,
        }
    }

    /// Answers the request in progress on a stream of a connection with HTTP/2. Returns whether the cluster
    /// executes another command for it.
    fn finish_stream(
        &mut self,
        now: Now,
        client: ConnectionId,
        connection: &mut Connection,
        id: StreamId,
        outcome: &Outcome,
    ) -> bool {
        let ConnectionState::Http2(session) = &mut connection.state else { return false };
        let Some(stream) = session.calls.get_mut(&id) else { return false };
        if stream.admission.in_progress.is_some() {
            stream.admission.finish(outcome);
        } else if let Some(Call::InProgress(_, kind)) = stream.call.take() {
            if kind.wants_lock() && session.http2.is_reset(id) {
                self.finish_orphan(now, kind, outcome);
            } else {
                let wire = Wire::Http2(&mut session.http2, id, connection.buffers.output());
                let mut reply = Reply { exchange: &mut stream.exchange, wire };
                stream.call = self.finish_call(now, client, kind, outcome, &mut reply);
            }
        }
        let is_in_progress = matches!(stream.call, Some(Call::InProgress(..)));
        if session.http2.is_reset(id) {
            session.reset(id).into_iter().for_each(|call| self.abandon(now, call));
        }
        is_in_progress
    }

    /// Writes the response to a call with this outcome. Returns the call if the response continues.
    fn finish_call(
        &mut self,
        now: Now,
        client: ConnectionId,
        kind: Kind,
        outcome: &Outcome,
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        let values = match outcome {
            Outcome::Done(values) => Ok(values),
            Outcome::Failed(error) => Err(Failure::of_reply(error)),
            // A correct leader never replies like this to an etcd request. It is not known whether the
            // request was executed, so the error is the same as for `UNCERTAIN`.
            Outcome::Partial(..) | Outcome::Blocked => {
                Err(Failure::new(UNAVAILABLE, "etcdserver: request timed out"))
            }
        };
        let form = reply.form();
        match (kind, values) {
            (_, Err(failure)) => reply.fail(&failure),
            (Kind::List(list), Ok(values)) => return self.finish_range(now, list.request, values, reply),
            (Kind::Range(request), Ok(values)) => return self.finish_range(now, *request, values, reply),
            (Kind::LargeList(request), Ok(values)) => return self.finish_count(now, *request, values, reply),
            (Kind::Unary, Ok(values)) => {
                reply
                    .answer(self.decode_latest(values.first()).and_then(|found| self.translate(form, found)));
            }
            (Kind::Administration, Ok(values)) => reply.answer(match values.first() {
                Some(quorate_store::Value::Error(error)) => Err(Failure::of_reply(error)),
                _ => Ok(form.object().message(("header", 1), self.header(form, self.etcd_revision()))),
            }),
            (Kind::Stream, Ok(values)) => {
                for value in values {
                    match self.decode_latest(Some(value)).and_then(|found| self.translate(form, found)) {
                        Ok(message) => reply.message(message),
                        Err(failure) => {
                            reply.fail(&failure);
                            return None;
                        }
                    }
                }
                // With gRPC, more requests can follow.
                if form == Encoding::Json {
                    reply.end();
                }
            }
            (Kind::Watch(body, user), Ok(values)) => {
                // If the request has failed, the watch begins with what this node knows.
                let _ = self.decode_latest(values.first());
                self.catch_up(now);
                return self.begin_watches(&body, user, reply);
            }
            (Kind::Snapshot(user), Ok(_)) => {
                return self.begin_waiting(now, Call::Copying(None, user), reply);
            }
            (Kind::Lock(step, user), Ok(values)) => match self.next_step(step, values, form) {
                Err(failure) => reply.fail(&failure),
                Ok(Next::Answer(message)) => reply.answer(Ok(message)),
                Ok(Next::Execute(request, step)) => {
                    let batch = self.etcd_batch(&[request], user.as_ref());
                    let answer = batch.map(|batch| Answer::Execute(batch, Kind::Lock(step, user)));
                    return self.perform(now, client, answer, reply);
                }
                Ok(Next::Wait(acquisition)) => {
                    return self.begin_waiting(now, Call::Acquiring(acquisition, user), reply);
                }
            },
        }
        None
    }

    /// Writes the response to a Range request. If it is too large for a reply of the leader, begins a large
    /// list, and returns its call.
    fn finish_range(
        &mut self,
        now: Now,
        request: RangeRequest,
        values: &[quorate_store::Value],
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        match self.decode_latest(values.first()) {
            Ok(found) if found.is_too_large() => self.begin_large_list(now, request, found.revision, reply),
            found => {
                reply.answer(found.and_then(|found| self.translate(reply.form(), found)));
                None
            }
        }
    }

    /// Begins a large list after the leader has counted its keys, and returns its call.
    fn finish_count(
        &mut self,
        now: Now,
        request: RangeRequest,
        values: &[quorate_store::Value],
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        let counted = self.decode_latest(values.first());
        match counted.and_then(|counted| Ok(counted.result.map(|_| counted.revision)?)) {
            Ok(revision) => self.begin_large_list(now, request, revision, reply),
            Err(failure) => {
                reply.fail(&failure);
                None
            }
        }
    }

    /// Begins a large list, which first waits until this node has applied `revision`. Returns its call,
    /// unless it has failed.
    pub(super) fn begin_large_list(
        &mut self,
        now: Now,
        request: RangeRequest,
        revision: u64,
        reply: &mut Reply<'_>,
    ) -> Option<Call> {
        let list =
            LargeList::new(self.cluster.timeout_clock(now.monotonic), request, revision, &self.lists.large);
        if self.etcd_keys().is_none_or(|keys| keys.revision() < revision) {
            let check = list.deadline().map(|deadline| self.cluster.timeout_check(now.monotonic, deadline));
            self.lists.large_deadline = self.lists.large_deadline.or(check);
        }
        self.begin_waiting(now, Call::Listing(Box::new(list)), reply)
    }

    /// Begins a call that waits until this node has applied the changes that its clients know of. Returns it,
    /// unless it is complete.
    pub(super) fn begin_waiting(&mut self, now: Now, call: Call, reply: &mut Reply<'_>) -> Option<Call> {
        self.catch_up(now);
        self.begin_call(call, reply)
    }

    /// If clients know a revision that this node has not applied, asks for the read index. Then the leader
    /// sends the commit index at once, and not with its next heartbeat.
    fn catch_up(&mut self, now: Now) {
        if self.etcd_keys().is_none_or(|keys| keys.revision() < *self.reported) {
            // No call has this id, so the answer is dropped.
            let client = self.cluster.new_call_id(ConnectionKind::Etcd);
            self.execute(now, client, ClientBatch::default());
        }
    }

    /// Handles the reply to a command for the Lock or Election service.
    fn next_step(
        &mut self,
        step: Step,
        values: &[quorate_store::Value],
        form: Encoding,
    ) -> Result<Next, Failure> {
        let reply = self.decode_latest(values.first())?;
        let header = self.header(form, reply.revision);
        step.finish(form, reply, header)
    }

    /// Decodes the reply of the cluster to a command, and raises `reported` to its revision. So later
    /// serializable reads and new watches do not return an older state than clients have seen.
    fn decode_latest(&mut self, value: Option<&quorate_store::Value>) -> Result<EtcdReply, Failure> {
        let reply = decode(value)?;
        *self.reported = reply.revision.max(*self.reported);
        Ok(reply)
    }

    /// Translates the reply to a command into a response.
    pub(super) fn translate(&self, form: Encoding, reply: EtcdReply) -> Result<Object, Failure> {
        Ok(responses::response(form, self.header(form, reply.revision), &reply.result?))
    }
}

/// Decodes the reply to a command.
pub(super) fn decode(value: Option<&quorate_store::Value>) -> Result<EtcdReply, Failure> {
    if let Some(quorate_store::Value::Error(error)) = value {
        return Err(Failure::of_reply(error));
    }
    value.and_then(decode_reply).ok_or_else(|| Failure::new(UNAVAILABLE, INVALID_RESULT))
}
