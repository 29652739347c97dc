//! Clients that follow `MOVED`. Each remembers a node for every hash tag, and keeps its connections open.
//!
//! A client sends a pipeline to the node of its first request, whatever tags the others have. It repeats
//! requests as described in docs/build/errors.md.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_store::{DEFAULT_USER, Value};

use super::bugs::confirms_by_bug;
use super::links::ShardWire;
use super::set::{SetEvent, ShardSet};
use super::workload::{self, Kind, Request};
use crate::checks::history::RequestOutcome;
use crate::environment::wires::{End, WireId, machine_for_clients};
use crate::oracle::{Checked, fail};
use crate::reports::feature::Feature;
use crate::reports::shard_counters::Situation;
use crate::runs::settings::up_to;
use crate::workload::clients::first_error;
use crate::workload::generated::GeneratedRequest;
use crate::workload::resp::{encode, parse};

/// The number of attempts after which a client gives up while faults are active.
const ATTEMPTS_MAX: u64 = 8;

/// A shard, and a machine in it.
type Place = (usize, usize);

/// A client or the operator.
#[derive(Default)]
pub(super) struct Client {
    /// The unfinished requests. Those that wait for a reply come first.
    requests: Vec<Unfinished>,
    /// The node for each tag.
    routes: BTreeMap<usize, Place>,
    connections: BTreeMap<Place, WireId>,
    /// The node from which replies are expected, and since when.
    awaited: Option<(Place, Instant)>,
    input: Vec<u8>,
    /// Increases with each attempt, so that the events of earlier ones are ignored.
    attempt: u64,
}

struct Unfinished {
    number: u64,
    request: Request,
    /// The number of the event at which it was created.
    invoked: u64,
    attempts: u64,
    /// The replies so far; `None` unless it waits for more.
    replies: Option<Vec<Value>>,
    /// Whether an earlier attempt may have taken effect.
    is_uncertain: bool,
    /// Whether a recovery may have lost writes to its slot before it was created.
    is_doubtful: bool,
}

impl Client {
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }

    /// The connection on which replies are expected.
    fn awaited_wire(&self) -> Option<ShardWire> {
        let (place, _) = self.awaited?;
        Some((place.0, *self.connections.get(&place)?))
    }
}

impl ShardSet {
    /// Lets a client send its requests within this time.
    pub(super) fn schedule_attempt(&mut self, client: usize, delay_max: Span) {
        self.clients[client].attempt += 1;
        let attempt = self.clients[client].attempt;
        self.enqueue_within(delay_max, SetEvent::ClientSend { client, attempt });
    }

    /// Gives a client a request, which it sends in its next attempt.
    pub(super) fn add_request(&mut self, client: usize, request: Request) {
        self.last_request += 1;
        let (number, invoked) = (self.last_request, self.events);
        self.trace_line(|| {
            let commands = request.commands.iter().map(|words| words.join(&b' '));
            let text = commands.collect::<Vec<_>>().join(&b'|');
            format!("client {client} creates request {number}: {:.160}", text.escape_ascii().to_string())
        });
        let is_doubtful = self.checker.is_doubtful(request.tag);
        let unfinished = Unfinished {
            number,
            request,
            invoked,
            attempts: 0,
            replies: None,
            is_uncertain: false,
            is_doubtful,
        };
        self.clients[client].requests.push(unfinished);
    }

    /// Lets an idle client send a request now, usually to this node.
    pub(super) fn send_at_once(&mut self, client: usize, place: Place, request: Request) {
        self.clients[client].routes.insert(request.tag, place);
        self.add_request(client, request);
        self.schedule_attempt(client, Span(0));
    }

    fn create_requests(&mut self, client: usize) {
        if client + 1 == self.clients.len() {
            return self.next_administration().into_iter().for_each(|it| self.add_request(client, it));
        }
        // Until the first move is near, requests would only use up events.
        if self.checker.shard(0).is_none() && self.prng.chance(700) {
            return;
        }
        for _ in 0..=self.prng.below(self.settings.pipeline) {
            let number = self.last_request + 1;
            let request = match (0..self.settings.tags).find(|tag| !self.checker.has_keys(*tag)) {
                _ if self.options.operations.is_some_and(|max| number > max) => return,
                Some(tag) if client == 0 && self.clients[client].is_idle() => {
                    workload::first_request(&mut self.prng, &self.settings, tag, number)
                }
                _ => self.random_request(number),
            };
            self.add_request(client, request);
        }
    }

    fn random_request(&mut self, number: u64) -> Request {
        let Some(mix) = self.command_mix.as_ref().filter(|_| self.prng.chance(800)) else {
            return workload::random_request(&mut self.prng, &self.settings, number);
        };
        let tag = self.prng.place(self.settings.tags);
        let ((replies, store), prefix) = (self.checker.generated_for(tag), workload::key(tag, ""));
        let GeneratedRequest { commands, batch } = mix.request(&mut self.prng, store, Some(&prefix), number);
        replies.add(number, batch, DEFAULT_USER, store);
        self.checker.coverage.note(Feature::AllCommands);
        Request { tag, commands, kind: Kind::Generated }
    }

    /// Sends the unfinished requests of a client, or new ones.
    pub(super) fn client_send(&mut self, at: usize, attempt: u64) -> Checked {
        if self.clients[at].attempt != attempt {
            return Ok(());
        }
        if self.clients[at].is_idle() && !self.faults_stopped {
            self.create_requests(at);
        }
        let Some(place) = self.destination(at) else {
            self.continue_client(at);
            return Ok(());
        };
        if let Some(reply) = self.premature_reply_by_bug(place, &self.clients[at].requests[0].request) {
            let first = Unfinished { replies: Some(vec![reply]), ..self.clients[at].requests.remove(0) };
            self.clients[at].awaited = Some((place, self.now));
            self.complete_request(at, first)?;
            self.continue_client(at);
            return Ok(());
        }
        if self.change_user_by_bug(place, &self.clients[at].requests[0].request.clone()) {
            self.clients[at].requests.remove(0);
            self.continue_client(at);
            return Ok(());
        }
        let (client, world) = (&mut self.clients[at], &mut self.worlds[place.0]);
        let mut bytes = Vec::new();
        for unfinished in &mut client.requests {
            (unfinished.attempts, unfinished.replies) = (unfinished.attempts + 1, Some(Vec::new()));
            unfinished.request.commands.iter().for_each(|command| encode(command, &mut bytes));
        }
        let wire = *client.connections.entry(place).or_insert_with(|| world.open(End::ShardClient, place.1));
        world.send_to_node(wire, &bytes);
        client.awaited = Some((place, self.now));
        self.enqueue(self.settings.client_timeout, SetEvent::ClientTimeout { client: at, attempt });
        Ok(())
    }

    /// The node for the first request of a client, if it has one. Sometimes it tries another one.
    fn destination(&mut self, at: usize) -> Option<Place> {
        let Request { tag, kind, .. } = &self.clients[at].requests.first()?.request;
        let (tag, route) = (*tag, self.clients[at].routes.get(tag).copied());
        let shard = match (kind, route) {
            (Kind::Administration(shard), _) => {
                return Some((*shard, self.prng.place(self.worlds[*shard].machines.len())));
            }
            (_, Some(place)) if !self.prng.chance(150) => return Some(place),
            (_, Some((shard, _))) => shard,
            (_, None) => self.prng.pick(&self.checker.open_clusters()),
        };
        let place = (shard, self.prng.place(self.worlds[shard].machines.len()));
        self.clients[at].routes.insert(tag, place);
        Some(place)
    }

    /// Parses the replies that arrive on a connection.
    pub(super) fn client_receive(&mut self, wire: ShardWire, bytes: &[u8]) -> Checked {
        let Some(at) = self.clients.iter().position(|client| client.awaited_wire() == Some(wire)) else {
            return fail(
                "C8",
                format!("a client receives a reply without a request: {}", bytes.escape_ascii()),
            );
        };
        self.clients[at].input.extend_from_slice(bytes);
        while let Some((reply, used)) = parse(&self.clients[at].input) {
            let client = &mut self.clients[at];
            client.input.drain(..used);
            let Some(Unfinished { replies: Some(replies), request, .. }) = client.requests.first_mut() else {
                return fail("C8", format!("client {at} receives a reply without a request: {reply:?}"));
            };
            replies.push(reply);
            if replies.len() == request.commands.len() {
                let unfinished = client.requests.remove(0);
                self.complete_request(at, unfinished)?;
            }
        }
        if self.clients[at].requests.first().is_none_or(|first| first.replies.is_none()) {
            self.continue_client(at);
        }
        Ok(())
    }

    /// Handles a request that has all its replies.
    fn complete_request(&mut self, at: usize, mut unfinished: Unfinished) -> Checked {
        let replies = unfinished.replies.take().unwrap_or_default();
        let (Unfinished { number, request, .. }, client) = (&unfinished, &mut self.clients[at]);
        let ((shard, _), sent_at) = client.awaited.expect("it has waited for these replies");
        self.trace
            .trace_line(self.now, || format!("client {at}, request {number}, shard {shard}: {replies:?}"));
        let is_result = match request.kind {
            Kind::Watch => return self.checker.check_watch(&replies),
            Kind::ChangeUser if replies == [Value::Okay] || confirms_by_bug(self.bug, &replies) => {
                return self.checker.confirm_change(&request.commands[0][3]);
            }
            Kind::ChangeUser => return Ok(()),
            Kind::Generated if self.checker.has_recoveries() => return Ok(()),
            Kind::Generated => self.checker.generated.check_reply(*number, &replies[replies.len() - 1])?,
            _ => matches!(request.kind, Kind::Administration(_)),
        };
        let Some(error) = first_error(&replies).filter(|_| !is_result) else {
            if request.is_read() {
                self.checker.check_served(shard, request.tag, sent_at)?;
            } else if matches!(request.kind, Kind::Checked(_) | Kind::Push) && !unfinished.is_uncertain {
                self.check_acknowledged_write(shard, *number, sent_at)?;
            }
            if !request.is_read() && request.is_repeatable() && !self.faults_stopped && self.prng.chance(100)
            {
                // The client loses the reply, and repeats the request when the slot may have moved.
                (unfinished.is_uncertain, unfinished.attempts) =
                    (true, unfinished.attempts + ATTEMPTS_MAX / 2);
                return self.retry_or_give_up(at, unfinished);
            }
            self.worlds[shard].sometimes.replies_received += 1;
            self.record_outcome(at, &unfinished, RequestOutcome::Done(&replies[replies.len() - 1]));
            return Ok(());
        };
        if let Some(place) =
            error.strip_prefix("MOVED ").and_then(|it| machine_for_clients(it.split_once(' ')?.1))
        {
            self.checker.counters.count(Situation::Redirected, true);
            client.routes.insert(request.tag, place);
            if place.0 == shard && self.checker.is_old(shard) {
                return fail("M11", format!("the old nodes of shard {shard} refer to themselves: {error}"));
            }
        } else if workload::is_result(error) && !matches!(request.kind, Kind::Generated) {
            return Ok(());
        } else if error.contains("OOM ") {
            self.checker.coverage.note(Feature::FullMemory);
            // A shard must send the client to the owner, however full its own memory is. Any shard that has
            // the stored reply of `ONCE` may repeat it.
            let may_be_stored = request.is_repeatable() && unfinished.attempts > 1;
            if request.commands.len() == 1 && request.commands[0][0] != b"eval" && !may_be_stored {
                self.checker.check_owned(shard, request.tag, sent_at)?;
            }
            return self.give_up(at, &unfinished);
        } else if error.contains("needs a later cluster version") && matches!(request.kind, Kind::Generated) {
            return self.give_up(at, &unfinished);
        } else if error.starts_with("UNCERTAIN")
            || error.contains("nothing was done")
            || error.starts_with("CLUSTERDOWN Hash slot not served")
        {
            client.routes.remove(&request.tag);
            unfinished.is_uncertain |= error.starts_with("UNCERTAIN");
        } else {
            return fail(
                "C8",
                format!("client {at} receives an unexpected error for request {number}: {error}"),
            );
        }
        self.retry_or_give_up(at, unfinished)
    }

    fn retry_or_give_up(&mut self, at: usize, unfinished: Unfinished) -> Checked {
        let Unfinished { request, attempts, is_uncertain, .. } = &unfinished;
        if (!is_uncertain || request.is_repeatable()) && (self.faults_stopped || *attempts < ATTEMPTS_MAX) {
            self.clients[at].requests.push(unfinished);
            return Ok(());
        }
        self.give_up(at, &unfinished)
    }

    fn give_up(&mut self, at: usize, unfinished: &Unfinished) -> Checked {
        let outcome = if unfinished.is_uncertain { RequestOutcome::Unknown } else { RequestOutcome::Nothing };
        self.record_outcome(at, unfinished, outcome);
        self.checker.generated.complete(unfinished.number, !unfinished.is_uncertain)
    }

    /// If the run ends early, adds the unfinished requests to the history: they may have taken effect.
    pub(super) fn abandon_requests(&mut self) {
        for at in 0..self.clients.len() {
            for unfinished in std::mem::take(&mut self.clients[at].requests) {
                self.record_outcome(at, &unfinished, RequestOutcome::Unknown);
            }
        }
    }

    fn record_outcome(&mut self, at: usize, unfinished: &Unfinished, outcome: RequestOutcome<'_>) {
        let outcome =
            if self.checker.is_doubtful(unfinished.request.tag) { RequestOutcome::Unknown } else { outcome };
        match &unfinished.request.kind {
            _ if unfinished.is_doubtful => {}
            Kind::Checked(batch) => self.history.add(at, batch, (unfinished.invoked, self.events), outcome),
            Kind::Push | Kind::Pop => self.queues.add(unfinished.number, &unfinished.request, outcome),
            _ => {}
        }
    }

    /// Schedules the next attempt of a client that waits for no reply.
    fn continue_client(&mut self, at: usize) {
        let is_operator = at + 1 == self.clients.len();
        let client = &mut self.clients[at];
        (client.awaited, client.attempt) = (None, client.attempt + 1);
        client.input.clear();
        match client.requests.first() {
            Some(first) => {
                let pause = Span(4_000 << first.attempts.min(6));
                self.schedule_attempt(at, pause);
            }
            None if self.faults_stopped => {}
            None if is_operator => self.schedule_attempt(at, self.settings.operator_gap),
            None => self.schedule_attempt(at, self.settings.client_gap),
        }
    }

    /// Handles the end of a connection, if it is that of a client.
    pub(super) fn client_disconnected(&mut self, wire: ShardWire) {
        for client in 0..self.clients.len() {
            if self.clients[client].awaited_wire() == Some(wire) {
                let (attempt, wait) = (self.clients[client].attempt, up_to(&mut self.prng, Span(50_000)));
                self.enqueue(wait, SetEvent::ClientTimeout { client, attempt });
            } else {
                self.clients[client].connections.retain(|place, it| (place.0, *it) != wire);
            }
        }
    }

    /// After a timeout or a lost connection, repeats the requests of a client or gives them up.
    pub(super) fn client_timeout(&mut self, at: usize, attempt: u64) -> Checked {
        let client = &mut self.clients[at];
        let Some((place, _)) = client.awaited.filter(|_| client.attempt == attempt) else { return Ok(()) };
        client.routes.retain(|_, route| *route != place);
        if let Some(wire) = client.connections.remove(&place) {
            self.worlds[place.0].close_end(wire, 0, End::Closed);
        }
        for mut unfinished in std::mem::take(&mut client.requests) {
            unfinished.is_uncertain |= unfinished.replies.take().is_some();
            self.retry_or_give_up(at, unfinished)?;
        }
        self.continue_client(at);
        Ok(())
    }
}
