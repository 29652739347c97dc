//! RESP clients. Each has one connection to a node, sends up to a few requests in a pipeline, and waits for
//! the replies.
//!
//! Clients follow docs/build/errors.md: they retry reads and requests with a token (`ONCE token
//! SET k v`, which takes effect only once) until there is a reply, and other requests only after an error
//! that says that nothing was done. If such an error is wrong, the retry takes effect a second time, which
//! the oracle detects.
//!
//! In some runs, the clients authenticate. Then the last client is an administrator, who repeatedly grants
//! the user of all other clients access to the keys, and revokes it.

use std::collections::VecDeque;

use quorate_base::limits::VALUE_BYTES_MAX_V3;
use quorate_base::time::Span;
use quorate_commands as commands;
use quorate_commands::Batch;
use quorate_store::{DEFAULT_USER, SupportedVersions, Value};

use super::generated::GeneratedRequest;
use super::read_context::{ExpiredValue, LearningLeader};
use super::requests::{EXPIRING, is_cut, lacks_room, reached_limit};
use super::resp::{encode, parse};
use super::subscriber::CHANNEL;
use super::{collections, random_scripts, scripts, streams};
use crate::bugs::bug::Bug;
use crate::checks::history::RequestOutcome;
use crate::environment::events::Event;
use crate::environment::wires::{End, WireId};
use crate::environment::world::World;
use crate::oracle::{Checked, fail, is_denial_text};
use crate::reports::trace_text;
use crate::runs::settings::{AfterPipeline, ClientSettings, up_to};

/// A client and its connection.
#[derive(Default)]
pub(crate) struct Client {
    /// The unfinished requests, in the order in which they are sent.
    requests: VecDeque<ClientRequest>,
    wire: Option<WireId>,
    is_connected: bool,
    /// Whether further requests need another connection, because the client has ended its output or sent
    /// invalid input.
    is_used_up: bool,
    /// Received bytes that are not a complete reply yet.
    input: Vec<u8>,
    login: Login,
    /// The node for the next connection.
    node: usize,
    /// Increases with each attempt, so that timeouts of earlier attempts are ignored.
    attempt: u64,
    /// Whether a blocking command has just timed out. A worker then usually sends the next one.
    has_timed_out: bool,
}

/// Whether the connection of a client is authenticated.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Login {
    #[default]
    Needed,
    /// AUTH was sent, and its reply is the next one.
    Sent,
    Done,
}

/// The user of all clients except the administrator.
pub(crate) const USER: &str = "worker";
const USER_PASSWORD: &str = "work";

/// The password of the administrator, who is the default user.
pub(crate) const ADMINISTRATOR_PASSWORD: &[u8] = b"administrate";

/// A request: one command or one transaction.
#[derive(Clone, Debug)]
struct ClientRequest {
    number: u64,
    /// The commands as the store executes them.
    batch: Batch,
    kind: RequestKind,
    /// The watched key, if any.
    watched: Option<String>,
    /// The replies received so far. A transaction has several.
    replies: Vec<Value>,
    is_sent: bool,
    /// Whether an earlier attempt may have taken effect.
    is_uncertain: bool,
    attempts: u64,
    /// The event number at which the request was created.
    invoked: u64,
    /// The leader that has to learn that this read uses a key.
    learning: Option<LearningLeader>,
    /// For a read of an expired key: the value that it must not return.
    expired: Option<ExpiredValue>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum RequestKind {
    /// A read, which can always be retried.
    Read,
    /// A write without a token.
    Write,
    /// A command that waits for an element.
    Blocking,
    /// A write with a token (`ONCE`).
    Once,
    /// `MULTI`, the commands, `EXEC`.
    Transaction,
    /// `WATCH` and `GET` of this key. The transaction follows when the value is known.
    Watch(String),
    /// A generated request, which consists of these commands.
    Generated(Vec<Vec<Vec<u8>>>),
}

/// The size from which a value counts as large, in bytes: the maximum before cluster version 4.
const LARGE_VALUE_BYTES: usize = VALUE_BYTES_MAX_V3;

/// The number of attempts after which a client gives up while faults are active.
const ATTEMPTS_MAX: u64 = 6;

/// A part of the error for a command that the cluster version lacks.
const TOO_NEW: &str = "a later cluster version";

impl Client {
    /// A client that first connects to this node.
    pub(crate) fn of_node(node: usize) -> Client {
        Client { node, ..Client::default() }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }
}

impl ClientRequest {
    /// The RESP commands of the request. Only a request of the kind `Once` contains `token`.
    fn commands(&self, token: &str) -> Vec<Vec<Vec<u8>>> {
        // `acl|setuser` becomes `ACL SETUSER`.
        let words = |invocation: &commands::Invocation<'_>| -> Vec<Vec<u8>> {
            let name = invocation.command.name.split('|').map(|word| word.as_bytes().to_vec());
            name.chain(invocation.arguments().iter().map(|word| word.to_vec())).collect()
        };
        let first = self.batch.commands().next().expect("every request has a command");
        match &self.kind {
            RequestKind::Read | RequestKind::Write | RequestKind::Blocking => vec![words(&first)],
            RequestKind::Generated(commands) => commands.clone(),
            RequestKind::Once => {
                let mut once = vec![b"ONCE".to_vec(), token.as_bytes().to_vec()];
                once.append(&mut words(&first));
                vec![once]
            }
            RequestKind::Watch(key) => [["WATCH", key], ["GET", key]]
                .map(|command| command.map(|word| word.as_bytes().to_vec()).to_vec())
                .to_vec(),
            RequestKind::Transaction => {
                let inner = first.transaction().expect("the request is a transaction");
                let mut all = vec![vec![b"MULTI".to_vec()]];
                all.extend(inner.map(|invocation| words(&invocation)));
                all.push(vec![b"EXEC".to_vec()]);
                all
            }
        }
    }

    /// The reply as the store has returned it: the node adds its number of subscribers for `PUBLISH`.
    fn without_receivers(&self, mut reply: Value) -> Value {
        let first = self.batch.commands().next().expect("every request has a command");
        let commands = first.transaction();
        if let (Value::Array(values), Some(commands), RequestKind::Transaction) =
            (&mut reply, commands, &self.kind)
        {
            for (value, invocation) in values.iter_mut().zip(commands) {
                if invocation.command.name == "publish" && matches!(value, Value::Integer(_)) {
                    *value = Value::Integer(0);
                }
            }
        }
        reply
    }

    /// The number of replies that the request gets.
    fn reply_count(&self) -> usize {
        self.commands("").len()
    }

    /// Whether the request can be sent again without the risk that it takes effect twice.
    fn may_be_repeated(&self) -> bool {
        !self.is_uncertain
            || matches!(self.kind, RequestKind::Read | RequestKind::Once | RequestKind::Watch(_))
            || matches!(&self.kind, RequestKind::Generated(commands) if commands.len() == 1)
    }
}

impl World {
    /// Creates the next requests of a client, unless it still has unfinished ones.
    pub(crate) fn create_requests(&mut self, at: usize) {
        if !self.clients[at].is_idle() {
            return;
        }
        let count = 1 + self.prng.below(self.settings.clients.pipeline);
        for _ in 0..count {
            // A request with `WATCH` is the only one in a pipeline, because its transaction depends on the
            // reply.
            let is_watching = self.clients[at].requests.back().is_some_and(|last| last.watched.is_some());
            if is_watching || self.operations_max.is_some_and(|max| self.last_request >= max) {
                break;
            }
            self.create_request(at);
        }
        if !self.clients[at].is_idle() {
            self.schedule_attempt(at, Span(0));
        }
    }

    /// Adds a random request to the unfinished ones of a client, and informs the oracle.
    fn create_request(&mut self, at: usize) {
        self.last_request += 1;
        let number = self.last_request;
        let may_watch = self.clients[at].is_idle();
        let is_administrator = self.is_administrator(at);
        let (read, expired) = self.read_of_expired_key().filter(|_| !is_administrator).unzip();
        let permissions = is_administrator.then(|| self.random_permissions());
        let has_timed_out = std::mem::take(&mut self.clients[at].has_timed_out);
        let (batch, kind) = if let Some(mix) = &self.command_mix {
            let (replies, store) = self.oracle.generated();
            let GeneratedRequest { commands, batch } = match permissions {
                Some(batch) => GeneratedRequest::with_token(batch, number),
                None => mix.request(&mut self.prng, store, None, number),
            };
            let user = if self.settings.clients.has_users && !is_administrator { USER } else { DEFAULT_USER };
            replies.add(number, batch.clone(), user, store);
            (batch, RequestKind::Generated(commands))
        } else if let Some(batch) = permissions {
            (batch, RequestKind::Once)
        } else if let Some(read) = read {
            (read, RequestKind::Read)
        } else if has_timed_out && self.prng.chance(700) {
            self.random_blocking_request(number)
        } else if let Some(write) = self.random_field_request() {
            (write, RequestKind::Once)
        } else {
            self.random_commands(number, may_watch)
        };
        let watched = if let RequestKind::Watch(key) = &kind { Some(key.clone()) } else { None };
        let needs_permission =
            self.settings.clients.has_users && !is_administrator && scripts::needs_keys(&batch);
        self.oracle.add_request(number, batch.clone(), kind == RequestKind::Once, needs_permission);
        self.sometimes.requests += 1;
        self.trace_line(|| {
            let kind = if self.command_mix.is_some() { "Generated".into() } else { format!("{kind:?}") };
            format!("client {at} creates request {number}: {kind} {}", trace_text::batch(&batch))
        });
        let learning = if kind == RequestKind::Read { self.learning_leader() } else { None };
        self.clients[at].requests.push_back(ClientRequest {
            number,
            batch,
            kind,
            watched,
            replies: Vec::new(),
            is_sent: false,
            is_uncertain: false,
            attempts: 0,
            invoked: self.events,
            learning,
            expired,
        });
    }

    fn is_administrator(&self, at: usize) -> bool {
        self.settings.clients.has_users && at + 1 == self.clients.len()
    }

    /// A command that grants the user of the other clients access to all keys, or revokes it.
    fn random_permissions(&mut self) -> Batch {
        let password = format!(">{USER_PASSWORD}");
        let keys = self.prng.pick(&["allkeys", "resetkeys"]);
        let rules = ["acl|setuser", USER, "on", &password, "+@all", "allchannels", keys];
        Batch::one(&rules)
    }

    /// Returns the command with which a client must authenticate before its requests, if it has not done so
    /// on this connection. The caller must send it.
    fn log_in(&mut self, at: usize) -> Option<Vec<Vec<u8>>> {
        if !self.settings.clients.has_users || self.clients[at].login != Login::Needed {
            return None;
        }
        self.clients[at].login = Login::Sent;
        let words = if self.is_administrator(at) {
            administrator_login()
        } else {
            ["AUTH", USER, USER_PASSWORD].map(|word| word.as_bytes().to_vec()).to_vec()
        };
        Some(words)
    }

    /// The commands of a random request. Some of them contain its number. Only if `may_watch` is set, the
    /// request can be a transaction with a watched key.
    fn random_commands(&mut self, number: u64, may_watch: bool) -> (Batch, RequestKind) {
        if let Some(request) = self.random_collection_request(number) {
            return request;
        }
        if let Some(request) = self.random_script(number) {
            return request;
        }
        let (first, second, counter) = (self.random_key(b'v'), self.random_key(b'v'), self.random_key(b'c'));
        if self.prng.chance(self.settings.clients.reads) {
            let read = match self.prng.below(3) {
                0 => Batch::one(&["mget", &first, &counter]),
                1 => Batch::one(&["get", &counter]),
                _ => Batch::one(&["get", &first]),
            };
            return (read, RequestKind::Read);
        }
        let text = format!("{number};");
        // Some values are larger than a usual request, reply, append or segment of the log.
        let is_large = self.settings.clients.has_large_values && self.prng.chance(30);
        let length = if is_large { LARGE_VALUE_BYTES + self.prng.place(LARGE_VALUE_BYTES) } else { 0 };
        self.sometimes.large_values += u64::from(is_large);
        let padded = format!("{text}{}", "x".repeat(self.prng.place(120) + length));
        let has_token = self.prng.chance(self.settings.clients.with_token);
        let kind = if has_token { RequestKind::Once } else { RequestKind::Write };
        // Some requests take or release one of two locks.
        let (lock, step) = (format!("k{}", number / 3 % 2), number % 3);
        match self.prng.below(7) {
            // Increments need a token: without it, the oracle could not determine which of them were
            // executed.
            0 => (Batch::one(&["incrby", &counter, "1"]), RequestKind::Once),
            1 => (Batch::one(&["append", &second, &text]), kind),
            2 => {
                let mut inner = Batch::one(&["set", &first, &padded]);
                inner.add(&["incrby", &counter, "2"]);
                inner.add(&["get", &second]);
                inner.add(&["publish", CHANNEL, &text]);
                // The oracle does not know in which order a script uses permissions and stores its text.
                if self.settings.clients.scripts > 0 && !self.settings.clients.has_users {
                    scripts::add_call(&mut self.prng, &mut inner, number, self.settings.clients.keys);
                }
                (commands::transaction(&[], &inner).expect("few commands"), RequestKind::Transaction)
            }
            3 if may_watch => {
                let inner = Batch::one(&["set", &first, &padded]);
                (commands::transaction(&[], &inner).expect("few commands"), RequestKind::Watch(first))
            }
            4 => {
                let expiry = 1 + self.prng.below(900);
                (Batch::one(&["set", &self.random_key(EXPIRING), &text, "PX", &expiry.to_string()]), kind)
            }
            5 if step == 0 => (Batch::one(&["set", &lock, &text, "NX"]), kind),
            5 if step == 1 => (Batch::one(&["getdel", &lock]), RequestKind::Once),
            _ => (Batch::one(&["set", &first, &padded]), kind),
        }
    }

    fn random_blocking_request(&mut self, number: u64) -> (Batch, RequestKind) {
        let ClientSettings { keys, has_streams, has_collections, .. } = self.settings.clients;
        let random = match has_streams && (!has_collections || self.prng.chance(500)) {
            true => streams::random_blocking_request,
            false => collections::random_blocking_request,
        };
        (random(&mut self.prng, number, keys), RequestKind::Blocking)
    }

    /// Counts and checks the reply nil to a blocking command or a transaction.
    fn check_nil(&mut self, at: usize, request: &ClientRequest) -> Checked {
        self.oracle.reject_request(request.number)?;
        if request.kind == RequestKind::Blocking {
            self.clients[at].has_timed_out = true;
            self.sometimes.blocked_timeouts += 1;
            self.sometimes.idle_waits += u64::from(self.oracle.check_timeout(request.number)?);
        } else {
            self.sometimes.transactions_aborted += 1;
        }
        Ok(())
    }

    /// A random request for a collection or a stream. `None` if the run uses neither, or if the random choice
    /// is another kind of request.
    fn random_collection_request(&mut self, number: u64) -> Option<(Batch, RequestKind)> {
        let has_jobs = self.settings.work_max.is_some() && self.settings.clients.has_collections;
        if has_jobs && self.prng.chance(600) {
            let request = collections::random_for_jobs(&mut self.prng, self.settings.clients.keys);
            let kind = if request.is_read_only() { RequestKind::Read } else { RequestKind::Once };
            return Some((request, kind));
        }
        if self.settings.clients.has_blocking && self.prng.chance(250) {
            return Some(self.random_blocking_request(number));
        }
        if self.settings.clients.has_streams && self.prng.chance(500) {
            self.sometimes.streams += 1;
            let needs_deletions =
                matches!(self.settings.tested_bug, Some(Bug::ReuseIds | Bug::RestoreLastIdFromEntries));
            if needs_deletions && self.prng.chance(300) {
                return Some((Batch::one(&["xtrim", "t0", "MAXLEN", "0"]), RequestKind::Once));
            }
            if self.prng.chance(100) {
                let keys = self.settings.clients.keys;
                let transaction = streams::random_transaction(&mut self.prng, number, keys);
                return Some((transaction, RequestKind::Transaction));
            }
            let request = streams::random_request(&mut self.prng, number, self.settings.clients.keys);
            let kind = if request.is_read_only() { RequestKind::Read } else { RequestKind::Once };
            return Some((request, kind));
        }
        if self.settings.clients.has_collections && self.prng.chance(500) {
            let keys = self.settings.clients.keys;
            let request = if self.prng.chance(20) {
                collections::random_large_request(&mut self.prng)
            } else {
                collections::random_request(&mut self.prng, number, keys)
            };
            // These writes contain no unique number by which the checks could detect that one was executed
            // twice. A token prevents that.
            let kind = if request.is_read_only() { RequestKind::Read } else { RequestKind::Once };
            return Some((request, kind));
        }
        None
    }

    /// A random request that calls, loads or removes scripts. `None` if the run uses no scripts, or if the
    /// random choice is another kind of request.
    fn random_script(&mut self, number: u64) -> Option<(Batch, RequestKind)> {
        let clients = &self.settings.clients;
        // The upgrade allows scripts, or changes their rules.
        let is_upgraded = self.settings.versions != SupportedVersions::default();
        let share = if is_upgraded { clients.scripts.max(100) } else { clients.scripts };
        if share == 0 || !self.prng.chance(share) {
            return None;
        }
        self.sometimes.scripts += 1;
        if let Some(seed) = clients.random_scripts.filter(|_| self.prng.chance(700)) {
            self.sometimes.random_scripts += 1;
            let request = random_scripts::random_request(&mut self.prng, seed, number);
            let kind = if request.is_read_only() { RequestKind::Read } else { RequestKind::Once };
            return Some((request, kind));
        }
        if self.prng.chance(clients.reads) {
            let read = scripts::random_read(&mut self.prng, number, clients.keys);
            let kind = if read.is_read_only() { RequestKind::Read } else { RequestKind::Write };
            return Some((read, kind));
        }
        let request = scripts::random_request(&mut self.prng, number, clients.keys);
        let kind = if request.is_read_only() {
            RequestKind::Read
        } else if scripts::needs_keys(&request) && !self.prng.chance(clients.with_token) {
            RequestKind::Write
        } else {
            RequestKind::Once
        };
        Some((request, kind))
    }

    /// A random key that begins with this letter: `v` for strings, `c` for counters, and [`EXPIRING`] for
    /// keys with an expiry time.
    fn random_key(&mut self, letter: u8) -> String {
        let number = self.prng.below(self.settings.clients.keys);
        format!("{}{number}", char::from(letter))
    }

    /// Schedules the next attempt to send the unfinished requests, and its timeout.
    fn schedule_attempt(&mut self, at: usize, wait: Span) {
        self.clients[at].attempt += 1;
        let attempt = self.clients[at].attempt;
        self.enqueue(wait, Event::ClientSend(at, attempt));
        self.enqueue(wait + self.settings.clients.timeout, Event::ClientTimeout(at, attempt));
    }

    /// Sends the unfinished requests of a client. If it has no connection, this opens one, and
    /// `client_connected` sends the requests.
    pub(crate) fn client_send(&mut self, at: usize, attempt: u64) {
        let Client { wire, is_connected, node, .. } = self.clients[at];
        if self.clients[at].attempt != attempt {
            return;
        }
        match wire {
            None => {
                let wire = self.open(End::Client(at), node);
                self.clients[at].wire = Some(wire);
            }
            Some(wire) if is_connected => self.send_requests(at, wire),
            Some(_) => {}
        }
    }

    pub(crate) fn client_connected(&mut self, at: usize, wire: WireId) {
        if self.clients[at].wire == Some(wire) {
            self.clients[at].is_connected = true;
            self.send_requests(at, wire);
        }
    }

    /// Sends the requests that were not sent yet. In runs with users, the client authenticates first.
    fn send_requests(&mut self, at: usize, wire: WireId) {
        let changes_tokens = self.changes_tokens();
        let mut bytes = Vec::new();
        for request in self.clients[at].requests.iter_mut().filter(|request| !request.is_sent) {
            (request.is_sent, request.attempts) = (true, request.attempts + 1);
            request.replies.clear();
            // For an injected bug, each attempt has another token.
            let suffix = if changes_tokens { format!(".{}", request.attempts) } else { String::new() };
            for command in request.commands(&format!("{}{suffix}", request.number)) {
                encode(&command, &mut bytes);
            }
        }
        if !bytes.is_empty() {
            if let Some(command) = self.log_in(at) {
                let mut login = Vec::new();
                encode(&command, &mut login);
                self.send_to_node(wire, &login);
            }
            self.send_to_node(wire, &bytes);
            self.end_pipeline(at, wire);
        }
    }

    /// After a pipeline was sent, ends the output of the client, or sends an invalid request, or does
    /// nothing.
    fn end_pipeline(&mut self, at: usize, wire: WireId) {
        // The transaction after a `WATCH` needs the same connection.
        let is_watching =
            self.clients[at].requests.iter().any(|request| matches!(request.kind, RequestKind::Watch(_)));
        let action = self.settings.clients.after_pipeline;
        // A node drops a command that waits on an ended connection, so its client would repeat it for ever.
        let must_complete = self.faults_stopped && self.settings.clients.has_generated;
        if is_watching || must_complete || action == AfterPipeline::KeepOpen {
            return;
        }
        self.clients[at].is_used_up = true;
        if action == AfterPipeline::EndOutput {
            self.sometimes.outputs_ended += 1;
            self.end_client_output(wire);
        } else {
            self.sometimes.invalid_inputs += 1;
            self.send_to_node(wire, b"*1\r\n$none\r\n");
        }
    }

    /// Parses the replies that arrive at a client.
    pub(crate) fn client_receive(&mut self, at: usize, wire: WireId, bytes: &[u8]) -> Checked {
        if self.clients[at].wire != Some(wire) {
            return Ok(());
        }
        self.clients[at].input.extend_from_slice(bytes);
        while let Some((reply, used)) = parse(&self.clients[at].input) {
            self.clients[at].input.drain(..used);
            let reply = crate::workload::requests::without_cause(reply);
            if self.clients[at].login == Login::Sent {
                // If AUTH has failed, the requests after it fail as well.
                self.clients[at].login = if reply == Value::Okay { Login::Done } else { Login::Needed };
                continue;
            }
            if self.settings.clients.has_users
                && self.clients[at].login == Login::Needed
                && is_too_long(&reply)
            {
                return self.client_timeout(at, self.clients[at].attempt);
            }
            let Some(request) = self.clients[at].requests.front_mut().filter(|request| request.is_sent)
            else {
                return fail("C8", format!("client {at} receives a reply without a request: {reply:?}"));
            };
            request.replies.push(reply);
            if request.replies.len() == request.reply_count() {
                match request.kind {
                    RequestKind::Generated(_) => self.complete_generated_request(at)?,
                    _ => self.complete_request(at)?,
                }
            }
        }
        Ok(())
    }

    /// Handles the replies to the oldest request of a client, when it has received all of them.
    fn complete_request(&mut self, at: usize) -> Checked {
        let mut request = self.clients[at].requests.pop_front().expect("it has replies");
        let replies = std::mem::take(&mut request.replies);
        let error = first_error(&replies).map(str::to_owned);
        // For a transaction, this is the reply to `EXEC`. For a watched key, it is the reply to `GET`.
        let reply = request.without_receivers(replies.last().expect("every command has a reply").clone());
        let is_denied = error.as_ref().is_some_and(|error| is_denial_text(error));
        self.sometimes.permissions_denied += u64::from(is_denied);
        let is_too_new = error.as_ref().is_some_and(|error| error.contains(TOO_NEW));
        self.sometimes.requests_too_new += u64::from(is_too_new);
        let is_out_of_memory = error.as_ref().is_some_and(|error| error.contains("OOM "));
        self.sometimes.out_of_memory += u64::from(is_out_of_memory);
        self.count_error(error.as_deref().unwrap_or_default());
        let would_fail_again = is_too_new || is_out_of_memory || is_denied && is_discarded(&reply);
        let has_no_effect = is_denied || reached_limit(&reply).is_some();
        match (error, request.kind.clone()) {
            // A retry would fail, too: the memory is full, a command needs a later version of the cluster, or
            // the client may not read the watched key.
            (Some(_), kind) if would_fail_again || is_denied && matches!(kind, RequestKind::Watch(_)) => {
                self.give_up(at, &request)?;
                if matches!(kind, RequestKind::Watch(_)) {
                    // The connection possibly still watches the key.
                    self.disconnect_client(at);
                }
            }
            (Some(error), _)
                if !has_no_effect && !scripts::is_result(&error) && !streams::is_result(&error) =>
            {
                self.handle_error_reply(at, request, &error)?;
            }
            // The client knows the value of the watched key, so it can send the transaction.
            (_, RequestKind::Watch(key)) => {
                self.oracle.set_watched_value(request.number, &key, &reply);
                request.kind = RequestKind::Transaction;
                request.is_sent = false;
                self.clients[at].requests.push_front(request);
                if let Some(wire) = self.clients[at].wire {
                    self.send_requests(at, wire);
                }
                return Ok(());
            }
            // The timeout has passed, or the watched key has changed.
            (_, RequestKind::Blocking | RequestKind::Transaction) if reply == Value::Nil => {
                self.check_nil(at, &request)?;
                self.record_outcome(at, &request, RequestOutcome::Nothing);
            }
            // The request was executed, or denied. The oracle knows whether the user had the permission.
            (_, _) => {
                self.oracle.check_reply(at, request.number, &reply)?;
                request.expired.iter().try_for_each(|expired| self.check_expired_value(expired, &reply))?;
                if let Some(leader) = &request.learning {
                    self.check_used_keys(leader, &request.batch, &reply)?;
                }
                self.sometimes.replies_cut += u64::from(has_cut_reply(&reply));
                self.sometimes.unnecessary_writes += u64::from(self.oracle.is_rejected(request.number));
                self.sometimes.replies_received += 1;
                self.sometimes.elements_taken += u64::from(request.kind == RequestKind::Blocking);
                self.trace_line(|| {
                    format!("client {at} receives the reply to request {}: {reply:?}", request.number)
                });
                let outcome =
                    if has_no_effect { RequestOutcome::Nothing } else { RequestOutcome::Done(&reply) };
                self.record_outcome(at, &request, outcome);
            }
        }
        self.continue_client(at);
        Ok(())
    }

    /// Like [`World::complete_request`]. Only the oracle knows which errors are results of the command.
    fn complete_generated_request(&mut self, at: usize) -> Checked {
        let mut request = self.clients[at].requests.pop_front().expect("it has replies");
        let (number, replies) = (request.number, std::mem::take(&mut request.replies));
        let (expected, _) = self.oracle.generated();
        let is_result = expected.check_reply(number, &replies[replies.len() - 1])?;
        match first_error(&replies).filter(|_| !is_result) {
            Some(error)
                if error.contains(TOO_NEW)
                    || error.contains("OOM ")
                    || self.settings.clients.has_users && is_denial_text(error) =>
            {
                self.sometimes.out_of_memory += u64::from(error.contains("OOM "));
                self.give_up(at, &request)?;
            }
            Some(error) => self.handle_error_reply(at, request, error)?,
            None => {
                expected.complete(number, false)?;
                self.sometimes.replies_received += 1;
                self.trace_line(|| {
                    format!("client {at} receives the reply to request {number}: {replies:?}")
                });
            }
        }
        self.continue_client(at);
        Ok(())
    }

    fn count_error(&mut self, error: &str) {
        self.sometimes.scripts_stopped += u64::from(error.contains("the script was stopped"));
        self.sometimes.rooms_exceeded += u64::from(lacks_room(error));
        self.sometimes.disks_too_small += u64::from(error.contains("too large for the disks"));
        self.sometimes.scripts_missing += u64::from(error.starts_with("NOSCRIPT"));
    }

    /// Handles an error reply, which says whether the request may have taken effect.
    fn handle_error_reply(&mut self, at: usize, mut request: ClientRequest, error: &str) -> Checked {
        self.trace_line(|| format!("client {at} receives an error for request {}: {error}", request.number));
        if error.starts_with("UNCERTAIN") {
            request.is_uncertain = true;
        } else if error.starts_with("NOAUTH") && self.settings.clients.has_users {
            self.clients[at].login = Login::Needed;
        } else if !error.contains("nothing was done") && !error.starts_with("EXECABORT") {
            let text = format!("client {at} receives an unexpected error for request {}", request.number);
            return fail("C8", format!("{text}: {error}"));
        }
        self.retry_or_give_up(at, request)
    }

    /// Repeats a request that has failed, if that is safe and there were not too many attempts.
    fn retry_or_give_up(&mut self, at: usize, mut request: ClientRequest) -> Checked {
        if request.watched.is_some() {
            // The connection may still watch the key. That would abort the next transaction, so a new
            // connection is needed.
            self.disconnect_client(at);
        }
        if request.may_be_repeated() && (self.faults_stopped || request.attempts < ATTEMPTS_MAX) {
            self.sometimes.retried += 1;
            request.is_sent = false;
            if let Some(key) = &request.watched {
                request.kind = RequestKind::Watch(key.clone());
            }
            self.clients[at].requests.push_back(request);
        } else {
            self.give_up(at, &request)?;
        }
        Ok(())
    }

    /// Completes a request that has failed and is not repeated.
    fn give_up(&mut self, at: usize, request: &ClientRequest) -> Checked {
        if let RequestKind::Generated(_) = request.kind {
            return self.oracle.generated().0.complete(request.number, !request.is_uncertain);
        }
        if request.is_uncertain {
            self.sometimes.uncertain += 1;
            self.record_outcome(at, request, RequestOutcome::Unknown);
            return Ok(());
        }
        self.sometimes.rejected += 1;
        self.oracle.reject_request(request.number)?;
        self.record_outcome(at, request, RequestOutcome::Nothing);
        Ok(())
    }

    /// Adds a completed request to the history for the linearizability checker.
    fn record_outcome(&mut self, at: usize, request: &ClientRequest, outcome: RequestOutcome<'_>) {
        self.history.add(at, &request.batch, (request.invoked, self.events), outcome);
    }

    /// C1: checks the history at the end of a run. The requests in progress may have taken effect.
    pub(crate) fn check_history(&mut self) -> Checked {
        for (at, client) in self.clients.iter().enumerate() {
            for request in &client.requests {
                self.history.add(at, &request.batch, (request.invoked, self.events), RequestOutcome::Unknown);
            }
        }
        self.history.check(&mut self.sometimes)
    }

    /// Schedules the next attempt for the unfinished requests of a client, or new requests if there are none.
    /// Does nothing while a request still waits for a reply.
    fn continue_client(&mut self, at: usize) {
        let client = &self.clients[at];
        if client.requests.iter().any(|request| request.is_sent) {
            return;
        }
        if client.is_used_up {
            self.disconnect_client(at);
        }
        let client = &self.clients[at];
        if !client.is_idle() {
            // Another node may know the leader.
            if self.prng.chance(300) {
                self.disconnect_client(at);
            }
            let wait = Span(self.prng.below(20_000));
            self.schedule_attempt(at, wait);
        } else if !self.faults_stopped {
            self.clients[at].attempt += 1;
            let gap = Span(self.prng.below(self.settings.clients.gap.0 * 2));
            self.enqueue(gap, Event::CreateRequests(at));
        }
    }

    /// Closes the connection of a client, and selects a random node for its next one.
    fn disconnect_client(&mut self, at: usize) {
        let next_node = self.prng.place(self.machines.len());
        let client = &mut self.clients[at];
        (client.is_connected, client.is_used_up, client.node) = (false, false, next_node);
        client.input.clear();
        client.login = Login::Needed;
        if let Some(wire) = client.wire.take() {
            self.close_end(wire, 0, End::Closed);
        }
    }

    /// Handles the end of a client's connection.
    pub(crate) fn client_disconnected(&mut self, at: usize, wire: WireId) {
        if self.clients[at].wire == Some(wire) {
            // The client notices the lost connection after a while.
            let (attempt, wait) = (self.clients[at].attempt, up_to(&mut self.prng, Span(50_000)));
            self.enqueue(wait, Event::ClientTimeout(at, attempt));
        }
    }

    /// After a timeout or a lost connection, retries the requests of a client or gives them up.
    pub(crate) fn client_timeout(&mut self, at: usize, attempt: u64) -> Checked {
        if self.clients[at].attempt != attempt || self.clients[at].is_idle() {
            return Ok(());
        }
        self.disconnect_client(at);
        for mut request in std::mem::take(&mut self.clients[at].requests) {
            request.is_uncertain |= request.is_sent && !matches!(request.kind, RequestKind::Watch(_));
            // A request that was not sent because there was no connection also counts as an attempt.
            request.attempts += u64::from(!request.is_sent);
            self.retry_or_give_up(at, request)?;
        }
        self.continue_client(at);
        Ok(())
    }
}

/// The text of the first error among the replies to a request.
pub(crate) fn first_error(replies: &[Value]) -> Option<&str> {
    replies.iter().find_map(|reply| if let Value::Error(text) = reply { Some(&**text) } else { None })
}

/// Whether a node ends the connection, because a client that is not authenticated has sent a long request.
fn is_too_long(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if text.contains("Protocol error: unauthenticated"))
}

/// Whether a node has rejected a queued command, so that the store has not seen the transaction.
fn is_discarded(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if text.ends_with("because of previous errors."))
}

/// Whether a command in a transaction had a reply beyond the limit.
fn has_cut_reply(reply: &Value) -> bool {
    matches!(reply, Value::Array(replies) if replies.iter().any(is_cut))
        || reached_limit(reply).is_some_and(|error| is_cut(&error))
}

/// The command with which an administrator authenticates.
pub(crate) fn administrator_login() -> Vec<Vec<u8>> {
    vec![b"AUTH".to_vec(), ADMINISTRATOR_PASSWORD.to_vec()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::trace::Trace;
    use crate::runs::options::RunOptions;

    /// Otherwise the next transaction of this client would be aborted when the watched key changes.
    #[test]
    fn after_giving_up_a_transaction_with_a_watched_key_a_client_uses_another_connection() {
        let mut world =
            World::new(&RunOptions { clients: Some(1), ..RunOptions::default() }, Trace::new(None));
        world.clients[0].wire = Some(world.open(End::Client(0), 0));
        let batch = commands::transaction(&[], &Batch::one(&["set", "v0", "1;"])).expect("one command");
        world.oracle.add_request(1, batch.clone(), false, false);
        let request = ClientRequest {
            number: 1,
            batch,
            kind: RequestKind::Transaction,
            watched: Some("v0".to_owned()),
            replies: Vec::new(),
            is_sent: true,
            is_uncertain: false,
            attempts: ATTEMPTS_MAX,
            invoked: 0,
            learning: None,
            expired: None,
        };
        assert!(world.retry_or_give_up(0, request).is_ok());
        assert!(world.clients[0].is_idle() && world.clients[0].wire.is_none());
    }
}
