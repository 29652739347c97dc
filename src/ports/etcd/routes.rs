//! Decides how each request is answered: immediately, with a stream, or when the cluster has executed it.

use quorate_base::limits::{ETCD_RESPONSE_BYTES_MAX, RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX};
use quorate_base::time::Now;
use quorate_commands as commands;
use quorate_commands::AuthenticatedUser;
use quorate_commands::etcd::{
    EtcdError, EtcdRequest, Operation, RangeRequest, check_duration, command, estimate_old_values,
    estimate_response,
};
use quorate_group::{AdminRequest, CatchUp, Duty};
use quorate_store::Database;
use quorate_store::etcd::{KeyRange, LeaseId};
use quorate_wire::http::{Request, Response, Status};
use serde_json::json;

use super::calls::Kind;
use super::failure::{FAILED_PRECONDITION, Failure, INVALID_ARGUMENT};
use super::large_lists::LARGE_BYTES;
use super::lists::List;
use super::locks::{
    Observation, {self},
};
use super::message::{Encoding, Fields, Object, Requests};
use super::outcomes::decode;
use super::{requests, status};
use crate::admission::{Admission, Check};
use crate::connections::Origin;
use crate::handler::Handler;

/// How a request is answered.
pub(super) enum Answer {
    /// That is decided again after this check.
    Check(Check),
    /// Immediately, with this response, which is not a message.
    Respond(Response),
    /// Immediately, with this message.
    Done(Object),
    /// When the cluster has executed these commands.
    Execute(commands::Batch, Kind),
    /// When the cluster has executed this read, whose response can be large.
    List(Box<List>),
    /// With a large list, from the present keys of this node.
    LargeList(Box<RangeRequest>),
    /// With a stream of changes. The body has the client's requests to create or cancel watches.
    Watch(Vec<u8>, Option<AuthenticatedUser>),
    /// When this request of an administrator was carried out.
    Administrate(AdminRequest, Option<AuthenticatedUser>),
    /// With a stream of the winners of an election.
    Observe(Observation, Option<AuthenticatedUser>),
    /// With a copy of all keys.
    Snapshot(Option<AuthenticatedUser>),
}

impl Handler<'_> {
    /// Decides how to answer a request that does not use gRPC. `target`: its path with the query.
    pub(super) fn answer_request(
        &self,
        now: Now,
        (request, target): (&Request<'_>, &[u8]),
        body: &[u8],
        origin: &Origin,
        admission: &Admission,
    ) -> Result<Answer, Failure> {
        match (request.method, request.path, api_path(request.path)) {
            // As in etcd, which answers every OPTIONS request like this.
            ("OPTIONS", ..) => Ok(Answer::Respond(Response::text(Status::Ok, ""))),
            ("GET", "/version", _) => Ok(Answer::Respond(Response::json(Status::Ok, &status::version()))),
            ("GET", "/health", _) => {
                let ignores_space =
                    target.split(|byte| b"?&".contains(byte)).any(|it| it == b"exclude=NOSPACE");
                let (status, body) = if !ignores_space && self.cluster.node_without_space().is_some() {
                    (Status::Unavailable, json!({"health": "false", "reason": "ALARM NOSPACE"}))
                } else if self.is_healthy() {
                    (Status::Ok, json!({"health": "true"}))
                } else {
                    (Status::Unavailable, json!({"health": "false"}))
                };
                Ok(Answer::Respond(Response::json(status, &body)))
            }
            ("GET", "/readyz", _) if !self.is_healthy() => {
                Ok(Answer::Respond(Response::text(Status::Unavailable, "etcdserver: no leader")))
            }
            ("GET", "/livez" | "/readyz", _) => Ok(Answer::Respond(Response::text(Status::Ok, "ok"))),
            ("GET", "/metrics", _) if admission.barrier.passed(CatchUp::Brief).is_none() => {
                Ok(Answer::Check(Check::Barrier(CatchUp::Brief)))
            }
            ("GET", "/metrics", _) => {
                Ok(Answer::Respond((self.metrics)(now, request, origin.is_local, &self.cluster)))
            }
            (_, "/version" | "/health" | "/livez" | "/readyz" | "/metrics", _) => {
                Ok(method_not_allowed("Allow: GET\r\n"))
            }
            (method, _, Some(_)) if method != "POST" => Ok(method_not_allowed("")),
            (_, _, Some(path)) => self.admit_call((request, path), (Encoding::Json, body), origin, admission),
            (_, _, None) => Ok(Answer::Respond(Response::text(Status::NotFound, "404 page not found"))),
        }
    }

    fn is_healthy(&self) -> bool {
        self.cluster.may(Duty::BeHealthy)
    }

    /// Returns a token for a name and a password.
    pub(super) fn log_in(&self, form: Encoding, body: &[u8]) -> Result<String, Failure> {
        // Parsing needs much more memory than the text, so clients without a token can only send short ones.
        if body.len() > RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX {
            return Err(Failure::new(INVALID_ARGUMENT, "etcdserver: request is too large"));
        }
        let requests = Requests::parse(form, body)?;
        let fields = requests.fields()?.first().copied();
        let text = |field| fields.map_or(Ok(""), |fields| fields.text(field));
        self.new_token(text(("name", 1))?, text(("password", 2))?)
    }

    /// Refuses calls in a shard, with a code for which clients do not try again, and without the users.
    pub(super) fn check_serving(&self) -> Result<(), Failure> {
        let text = "etcdserver: this cluster is a shard; the etcd API needs a cluster without shards";
        match self.cluster.store().shard() {
            Some(_) => Err(Failure::new(FAILED_PRECONDITION, text)),
            None => self.check_users_known(),
        }
    }

    /// Decides how to answer a call by the present state of this node, for [`Handler::admit_call`].
    /// `is_behind`: whether that state is known to be outdated.
    pub(super) fn answer_call(
        &self,
        request: &Request<'_>,
        path: &str,
        (form, body): (Encoding, &[u8]),
        origin: &Origin,
        is_behind: bool,
    ) -> Result<Answer, Failure> {
        if path == "/auth/authenticate" {
            let response = form.object().message(("header", 1), self.header(form, self.etcd_revision()));
            return Ok(Answer::Done(response.text(("token", 2), &self.log_in(form, body)?)));
        }
        self.check_protected_mode(request, origin.is_local)?;
        if path == "/cluster/member/list" {
            // Like in etcd, this needs no token: Patroni up to 4.1.0 sends it before it authenticates.
            return Ok(Answer::Done(self.member_list(form)));
        }
        let user = self.user_of_request(request, origin)?;
        if let Some(obstacle) = self.cluster.obstacle(Duty::Serve) {
            return Err(Failure::of_reply(obstacle.error()));
        }
        if path == "/watch" {
            // The history of changes exists only after the first etcd command. So the cluster first executes
            // one that changes no keys.
            return if self.etcd_keys().is_some() {
                Ok(Answer::Watch(body.to_vec(), user))
            } else {
                let batch = self.etcd_batch(&[EtcdRequest::Leases], user.as_ref())?;
                Ok(Answer::Execute(batch, Kind::Watch(body.to_vec(), user)))
            };
        }
        if path == "/maintenance/snapshot" {
            // The copy contains what a watch for all keys would return.
            if !self.may_watch(user.as_ref(), &KeyRange::all()) {
                return Err(Failure::permission_denied());
            }
            return if self.etcd_keys().is_some() {
                Ok(Answer::Snapshot(user))
            } else {
                let batch = self.etcd_batch(&[EtcdRequest::Leases], user.as_ref())?;
                Ok(Answer::Execute(batch, Kind::Snapshot(user)))
            };
        }
        let is_blank = form == Encoding::Json && body.trim_ascii().is_empty();
        let requests = Requests::parse(form, if is_blank { b"{}" } else { body })?;
        let requests = requests.fields()?;
        let first = requests[0];
        if let Some(answer) = self.answer_other_service(path, first, form, &user) {
            return answer;
        }
        let store = self.cluster.store();
        let Some(translated) = requests::request(path, first, store) else { return Ok(not_found()) };
        if path == "/lease/keepalive" {
            let all = requests.iter().filter_map(|fields| requests::request(path, *fields, store));
            let batch = self.etcd_batch(&all.collect::<Result<Vec<_>, _>>()?, user.as_ref())?;
            return Ok(Answer::Execute(batch, Kind::Stream));
        }
        match translated? {
            EtcdRequest::Keys(Operation::Range(range)) => {
                self.answer_range(range, requests::is_serializable(first)? && !is_behind, form, user.as_ref())
            }
            request => {
                // A transaction that visits very many keys would delay all other clients.
                if let Some(keys) = self.etcd_keys() {
                    check_duration(keys, &request)?;
                }
                self.check_old_values(&request)?;
                Ok(Answer::Execute(self.etcd_batch(&[request], user.as_ref())?, Kind::Unary))
            }
        }
    }

    /// Refuses a deletion if this node has no memory to return the values. Once the request is in the log,
    /// every node has to copy them.
    fn check_old_values(&self, request: &EtcdRequest) -> Result<(), EtcdError> {
        let EtcdRequest::Keys(operation) = request else { return Ok(()) };
        let (space, bytes_max) = (
            self.cluster.store().databases().get(Database::ETCD),
            // The values are in memory about four times until they are sent.
            ETCD_RESPONSE_BYTES_MAX.max((self.buffers_max / 2).min(self.cluster.pool().spare() / 8)),
        );
        if estimate_old_values(space, operation, bytes_max) > bytes_max {
            Err(EtcdError::ResponseTooLarge)
        } else {
            Ok(())
        }
    }

    /// Decides how to answer a Range request. `is_serializable`: the client accepts an answer from the state
    /// of this node.
    fn answer_range(
        &self,
        request: RangeRequest,
        is_serializable: bool,
        form: Encoding,
        user: Option<&AuthenticatedUser>,
    ) -> Result<Answer, Failure> {
        let store = self.cluster.store();
        let bytes = estimate_response(store.databases().get(Database::ETCD), &request, LARGE_BYTES);
        let is_large = bytes > LARGE_BYTES;
        let is_list = !is_large && self.is_list(&request, bytes);
        // For a large list, the command only checks the permission and returns the revision.
        let mut executed = request.clone();
        if is_large {
            (executed.count_only, executed.revision) = (true, 0);
        }
        let batch = self.etcd_batch(&[EtcdRequest::Keys(Operation::Range(executed))], user)?;
        let has_leader = self.cluster.status().leader.is_some();
        // The first etcd command is never read-only, because it creates the history.
        if batch.is_read_only() && is_serializable && self.knows_all_reported() && !(is_list && has_leader) {
            let invocation = batch.commands().next().expect("the batch has one command");
            let reply = decode(Some(&commands::read(store, &invocation)))?;
            if is_large || reply.is_too_large() {
                return Ok(Answer::LargeList(Box::new(request)));
            }
            return self.translate(form, reply).map(Answer::Done);
        }
        Ok(if is_large {
            Answer::Execute(batch, Kind::LargeList(Box::new(request)))
        } else if is_list {
            Answer::List(Box::new(List { request, batch }))
        } else {
            Answer::Execute(batch, Kind::Range(Box::new(request)))
        })
    }

    /// Whether this node may answer from its own state: it has applied all changes that its clients know of,
    /// or there is no leader to ask.
    pub(super) fn knows_all_reported(&self) -> bool {
        self.etcd_revision() >= *self.reported || self.cluster.status().leader.is_none()
    }

    /// Decides how to answer a call of a service other than KV, Watch and Lease. `None`: it belongs to one of
    /// these.
    fn answer_other_service(
        &self,
        path: &str,
        fields: Fields<'_>,
        form: Encoding,
        user: &Option<AuthenticatedUser>,
    ) -> Option<Result<Answer, Failure>> {
        // A hash shows when keys change, and can confirm a guessed value.
        let is_about_all_keys = path.starts_with("/maintenance/hash") || path == "/maintenance/defragment";
        if is_about_all_keys && !self.may_watch(user.as_ref(), &KeyRange::all()) {
            return Some(Err(Failure::permission_denied()));
        }
        if path == "/maintenance/alarm" {
            return Some(self.alarms(fields, form).map(Answer::Done));
        }
        if let Some(batch) = self.change_of_users(path, fields, user.as_ref()).transpose() {
            return Some(batch.map(|batch| Answer::Execute(batch, Kind::Administration)));
        }
        if let Some(answer) = self.answer_about_node(path, form) {
            return Some(Ok(Answer::Done(answer)));
        }
        if let Some(answer) = self.answer_about_users(path, fields, form, user.as_ref()) {
            return Some(answer.map(Answer::Done));
        }
        if let Some(request) = self.administration(path, fields) {
            return Some(request.map(|request| Answer::Administrate(request, user.clone())));
        }
        if path == "/election/observe" {
            return Some(Observation::new(fields).and_then(|observation| {
                let is_allowed = self.may_watch(user.as_ref(), &observation.range);
                if !is_allowed {
                    return Err(Failure::permission_denied());
                }
                Ok(Answer::Observe(observation, user.clone()))
            }));
        }
        let translated = locks::request(path, fields)?;
        Some(translated.and_then(|(request, step)| {
            let batch = self.etcd_batch(&[request], user.as_ref())?;
            Ok(Answer::Execute(batch, Kind::Lock(step, user.clone())))
        }))
    }

    /// Translates requests into a batch of commands, which are executed with the permissions of `user`.
    pub(super) fn etcd_batch(
        &self,
        requests: &[EtcdRequest],
        user: Option<&AuthenticatedUser>,
    ) -> Result<commands::Batch, Failure> {
        // Until a log entry has created the metadata of the etcd API, reads are log entries, too.
        let has_metadata = self.etcd_keys().is_some();
        let mut batch = commands::Batch::default();
        batch.set_user(user.map(AuthenticatedUser::id));
        for request in requests {
            // With an id, the leader can keep a lease from ending while its grant waits in the log.
            let with_id = match *request {
                EtcdRequest::Grant(None, seconds) => {
                    let id = LeaseId((self.cluster.random_number() >> 1).cast_signed());
                    Some(EtcdRequest::Grant((id.0 != 0).then_some(id), seconds))
                }
                _ => None,
            };
            command(with_id.as_ref().unwrap_or(request), has_metadata, &mut batch)
                .map_err(|_| Failure::new(INVALID_ARGUMENT, "etcdserver: request is too large"))?;
        }
        Ok(batch)
    }
}

/// The part of a path below the prefix of the JSON API.
pub(super) fn api_path(path: &str) -> Option<&str> {
    ["/v3beta", "/v3"].into_iter().find_map(|prefix| path.strip_prefix(prefix))
}

/// Whether the response to a request with this path below `/v3` is a stream.
pub(super) fn is_stream(path: &str) -> bool {
    ["/watch", "/lease/keepalive", "/election/observe", "/maintenance/snapshot"].contains(&path)
}

fn method_not_allowed(headers: &'static str) -> Answer {
    let response = Response::text(Status::MethodNotAllowed, "Method Not Allowed");
    Answer::Respond(Response { headers, ..response })
}

fn not_found() -> Answer {
    Answer::Respond(Response::text(Status::NotFound, "Not Found"))
}
