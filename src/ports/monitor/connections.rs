//! HTTP connections: what is read from them, when a request is answered, and when they are closed.
//!
//! HTTP connections cannot delay the work of the node: there are at most [`HTTP_CONNECTIONS_MAX`], each with
//! a small buffer, and a turn answers only a few requests. A connection on which no request is completed for
//! [`TIMEOUT`] is closed. If there are too many, a new connection replaces the one on which no request was
//! completed for the longest time. So a client that sends its request at once is always served.

use std::collections::BTreeMap;

use quorate_base::limits::HTTP_CONNECTIONS_MAX;
use quorate_base::time::{Instant, Span};
use quorate_group::{Action, Barrier, Buffers, ConnectionId, DISCARD_TIMEOUT, Outcome, Read, Received};
use quorate_wire::http::{
    Body, HEAD_BYTES_MAX, Invalid, Request, Response, Status, last_response, {self},
};

/// A connection is closed if no request was answered for this time.
const TIMEOUT: Span = Span::milliseconds(30_000);

/// Maximum number of requests that are answered in one turn.
const ANSWERS_PER_TURN: usize = 4;

/// All HTTP connections.
#[derive(Debug, Default)]
pub(super) struct HttpConnections(BTreeMap<ConnectionId, HttpConnection>);

#[derive(Debug)]
struct HttpConnection {
    buffers: Buffers,
    /// Whether the client is on this machine.
    is_local: bool,
    /// Whether it may only ask for `/livez` and `/readyz`.
    is_for_probes: bool,
    is_readable: bool,
    /// Whether the end of the input was read.
    has_ended: bool,
    /// Whether the input contains no complete request.
    needs_input: bool,
    /// Whether a request was answered.
    was_used: bool,
    /// The wait of the first request in the input.
    barrier: Barrier,
    state: ExchangeState,
    /// When the connection is closed, unless a request is answered before.
    deadline: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ExchangeState {
    /// Requests are answered.
    Open,
    /// The last response is being sent.
    Closing,
    /// This node sends nothing more, and discards what the client still sends.
    Discarding,
}

/// A request and its connection.
pub(super) struct Caller<'a> {
    pub(super) request: Request<'a>,
    pub(super) id: ConnectionId,
    /// Whether the client is on this machine.
    pub(super) is_local: bool,
    pub(super) barrier: &'a mut Barrier,
}

impl HttpConnections {
    /// Adds a connection. If there are too many, closes the one whose last request is the oldest.
    pub(super) fn accept(
        &mut self,
        now: Instant,
        id: ConnectionId,
        is_local: bool,
        actions: &mut Vec<Action>,
    ) {
        if self.0.len() >= HTTP_CONNECTIONS_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, connection)| connection.deadline)
        {
            let oldest_id = *oldest.0;
            let reason = format!("there are more than {HTTP_CONNECTIONS_MAX} HTTP connections");
            actions.push(Action::Close(oldest_id, last_response(Status::Unavailable, &reason)));
            self.0.remove(&oldest_id);
        }
        let connection = HttpConnection {
            buffers: Buffers::default(),
            is_local,
            is_for_probes: false,
            is_readable: false,
            has_ended: false,
            needs_input: true,
            was_used: false,
            barrier: Barrier::default(),
            state: ExchangeState::Open,
            deadline: now + TIMEOUT,
        };
        self.0.insert(id, connection);
    }

    pub(super) fn limit_to_probes(&mut self, id: ConnectionId) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.is_for_probes = true;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the next turn may answer a request.
    pub(super) fn has_request(&self) -> bool {
        self.0.values().any(HttpConnection::has_request)
    }

    pub(super) fn contains(&self, id: ConnectionId) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn buffers(&mut self, id: ConnectionId) -> Option<&mut Buffers> {
        self.0.get_mut(&id).map(|connection| &mut connection.buffers)
    }

    /// The connection has ended.
    pub(super) fn remove(&mut self, id: ConnectionId) {
        self.0.remove(&id);
    }

    /// The connection may be readable.
    pub(super) fn mark_readable(&mut self, id: ConnectionId) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.is_readable = true;
        }
    }

    /// Decides how much is to be read from each connection.
    pub(super) fn reads(&self, reads: &mut Vec<Read>) {
        for (id, connection) in &self.0 {
            let budget = connection.read_budget();
            if budget > 0 {
                reads.push(Read { connection: *id, budget });
            }
        }
    }

    /// Appends received bytes to the input.
    pub(super) fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received) {
        let Some(connection) = self.0.get_mut(&id) else { return };
        if connection.state == ExchangeState::Open {
            connection.buffers.receive(bytes);
            connection.needs_input = false;
        }
        connection.is_readable = received == Received::More;
        connection.has_ended |= received == Received::End;
    }

    /// The wait of a request at the barrier has ended.
    pub(super) fn end_wait(&mut self, id: ConnectionId, outcome: &Outcome) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.barrier.end(outcome);
        }
    }

    /// Answers requests and closes connections. `respond` returns `None` if the request waits at the barrier.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        respond: &mut impl FnMut(Caller<'_>) -> Option<Response>,
        actions: &mut Vec<Action>,
        unsent: &mut Vec<ConnectionId>,
    ) {
        // Connections that have waited longest come first, so clients with many requests delay no others.
        let waiting = self.0.iter().filter(|(_, connection)| connection.has_request());
        let mut waiting: Vec<(Instant, ConnectionId)> =
            waiting.map(|(id, connection)| (connection.deadline, *id)).collect();
        waiting.sort_unstable();
        let mut answers_left = ANSWERS_PER_TURN;
        for (_, id) in waiting {
            if answers_left > 0
                && let Some(connection) = self.0.get_mut(&id)
            {
                answers_left -= usize::from(connection.answer(now, id, respond));
            }
        }
        self.0.retain(|id, connection| {
            let is_sent = connection.buffers.unsent().is_empty();
            if connection.state == ExchangeState::Closing && is_sent {
                connection.state = ExchangeState::Discarding;
                connection.deadline = now + DISCARD_TIMEOUT;
                actions.push(Action::EndOutput(*id));
            }
            if !is_sent {
                unsent.push(*id);
            }
            let close = connection.last_output(now).map(|output| Action::Close(*id, output));
            let is_open = close.is_none();
            actions.extend(close);
            is_open
        });
    }

    /// The next time at which [`HttpConnections::turn`] must be called.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.0.values().map(|connection| if connection.has_work() { now } else { connection.deadline }).min()
    }
}

impl HttpConnection {
    /// How many bytes to read now.
    fn read_budget(&self) -> usize {
        let is_wanted = match self.state {
            ExchangeState::Open => self.needs_input && self.buffers.unsent().is_empty(),
            ExchangeState::Closing => false,
            ExchangeState::Discarding => true,
        };
        if is_wanted && self.is_readable && !self.has_ended {
            // If the head of a request has not ended after `HEAD_BYTES_MAX`, the request is rejected, so
            // there is always room for more input. Input that is discarded needs no room, so at least one
            // byte is read.
            HEAD_BYTES_MAX.saturating_sub(self.buffers.input().len()).max(1)
        } else {
            0
        }
    }

    /// Whether the input may contain a complete request that can be answered now.
    fn has_request(&self) -> bool {
        self.state == ExchangeState::Open
            && !self.barrier.is_waiting()
            && !self.needs_input
            && self.buffers.unsent().is_empty()
    }

    /// Whether the next turn has to answer a request, to read, or to close the connection.
    fn has_work(&self) -> bool {
        self.has_request()
            || self.read_budget() > 0
            || self.state == ExchangeState::Closing && self.buffers.unsent().is_empty()
            || self.is_finished()
    }

    /// Whether the client has closed its side of the connection, and was sent all responses.
    fn is_finished(&self) -> bool {
        self.has_ended
            && match self.state {
                ExchangeState::Open => self.needs_input && self.buffers.unsent().is_empty(),
                // The last response is still being sent.
                ExchangeState::Closing => false,
                ExchangeState::Discarding => true,
            }
    }

    /// Answers the next request, if it is complete. Returns whether it was.
    fn answer(
        &mut self,
        now: Instant,
        id: ConnectionId,
        respond: &mut impl FnMut(Caller<'_>) -> Option<Response>,
    ) -> bool {
        let (input, output) = self.buffers.both();
        let (used, keeps_alive) = match http::parse(input) {
            Ok(None) => {
                self.needs_input = true;
                return false;
            }
            Ok(Some((request, length))) => {
                let has_body = request.body != Body::Length(0);
                let response = if has_body {
                    Response::text(Status::BodyTooLarge, "requests to this port must not have a body")
                } else if self.is_for_probes && !["/livez", "/readyz"].contains(&request.path) {
                    Response::text(Status::Forbidden, "use the address with TLS (setting http-tls-only)")
                } else {
                    let caller = Caller { request, id, is_local: self.is_local, barrier: &mut self.barrier };
                    let Some(response) = respond(caller) else { return false };
                    response
                };
                let keeps_alive = request.keeps_alive && !has_body;
                response.write(output, request.method != "HEAD", keeps_alive);
                (length, keeps_alive)
            }
            Err(Invalid { status, reason }) => {
                Response::text(status, reason).write(output, true, false);
                (input.len(), false)
            }
        };
        self.buffers.consume(used);
        self.barrier.reset();
        self.was_used = true;
        self.deadline = now + TIMEOUT;
        if !keeps_alive {
            self.state = ExchangeState::Closing;
        }
        true
    }

    /// `None` if the connection stays open. If it has to be closed now, returns what to send before, which
    /// may be nothing.
    fn last_output(&self, now: Instant) -> Option<Vec<u8>> {
        if self.is_finished() {
            return Some(Vec::new());
        }
        // After a response, an idle connection is closed without an error, as clients expect.
        let is_waiting = !self.was_used || !self.buffers.input().is_empty();
        (self.deadline <= now).then(|| match self.state {
            ExchangeState::Open if self.buffers.unsent().is_empty() && is_waiting => {
                let reason = format!("no complete request within {} s", TIMEOUT.0 / 1_000_000);
                last_response(Status::RequestTimeout, &reason)
            }
            _ => Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const ONE: ConnectionId = ConnectionId(1);

    fn at(milliseconds: u64) -> Instant {
        Instant(0) + Span::milliseconds(milliseconds)
    }

    /// Runs turns until there is no work left. Returns what was sent, and how the connections ended.
    fn run(http: &mut HttpConnections, now: Instant) -> (String, Vec<Action>) {
        let (mut sent, mut actions) = (String::new(), Vec::new());
        for _ in 0..100 {
            let mut unsent = Vec::new();
            let mut respond = |caller: Caller<'_>| Some(Response::text(Status::Ok, caller.request.path));
            http.turn(now, &mut respond, &mut actions, &mut unsent);
            for id in unsent {
                let buffers = http.buffers(id).expect("it is open");
                sent += std::str::from_utf8(buffers.unsent()).expect("a text");
                buffers.mark_sent(buffers.unsent().len());
            }
            if http.deadline(now) != Some(now) {
                return (sent, actions);
            }
        }
        panic!("a busy loop: {http:?}");
    }

    fn opened() -> HttpConnections {
        let mut http = HttpConnections::default();
        http.accept(at(0), ONE, true, &mut Vec::new());
        http
    }

    #[test]
    fn requests_are_answered_in_order_and_the_last_one_closes_the_connection() {
        let mut http = opened();
        http.receive(ONE, b"GET /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\n\r\nGET /c", Received::All);
        let (sent, actions) = run(&mut http, at(1));
        assert!(sent.contains("/a\nHTTP/1.1 200 OK") && sent.ends_with("\r\n\r\n/b\n"), "{sent}");
        assert_eq!(actions, []);
        http.receive(ONE, b" HTTP/1.0\r\n\r\n", Received::All);
        let (sent, actions) = run(&mut http, at(1));
        assert!(sent.contains("Connection: close") && sent.ends_with("/c\n"), "{sent}");
        assert_eq!(actions, [Action::EndOutput(ONE)]);
        http.receive(ONE, b"", Received::End);
        assert_eq!(run(&mut http, at(1)).1, [Action::Close(ONE, Vec::new())]);
    }

    #[test]
    fn clients_with_many_requests_do_not_delay_others() {
        let mut http = HttpConnections::default();
        let mut add = |id, time, requests: &str| {
            http.accept(time, ConnectionId(id), true, &mut Vec::new());
            http.receive(ConnectionId(id), requests.as_bytes(), Received::All);
        };
        (1..=8).for_each(|id| add(id, at(0), &"GET /x HTTP/1.1\r\n\r\n".repeat(100)));
        add(9, at(1), "GET /late HTTP/1.1\r\n\r\n");
        let mut answered = Vec::new();
        for turn in 1..=3 {
            let mut respond = |caller: Caller<'_>| {
                answered.push(caller.request.path.to_owned());
                Some(Response::text(Status::Ok, ""))
            };
            http.turn(at(turn), &mut respond, &mut Vec::new(), &mut Vec::new());
        }
        assert!(answered.contains(&"/late".to_owned()), "{answered:?}");
    }

    #[test]
    fn a_malformed_request_gets_one_error_and_the_rest_is_discarded() {
        for (bytes, status) in [
            ("hello\r\n\r\n", "400 Bad Request"),
            ("POST / HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello", "413 Content Too Large"),
            (&format!("GET /{}", "x".repeat(HEAD_BYTES_MAX)), "431 Request Header Fields Too Large"),
        ] {
            let mut http = opened();
            http.receive(ONE, bytes.as_bytes(), Received::All);
            let (sent, actions) = run(&mut http, at(1));
            assert!(sent.starts_with(&format!("HTTP/1.1 {status}")), "{sent}");
            assert_eq!((sent.matches("HTTP/1.1").count(), actions), (1, vec![Action::EndOutput(ONE)]));
            http.receive(ONE, b"GET / HTTP/1.1\r\n\r\n", Received::All);
            assert_eq!(run(&mut http, at(2)), (String::new(), Vec::new()));
            assert_eq!(run(&mut http, at(2_001)).1, [Action::Close(ONE, Vec::new())]);
        }
    }

    #[test]
    fn a_slow_request_gets_an_error_and_an_idle_connection_is_closed() {
        let mut http = opened();
        http.receive(ONE, b"GET / HT", Received::All);
        assert_eq!(run(&mut http, at(29_999)).1, []);
        let closed = run(&mut http, at(30_000)).1;
        assert_matches!(&closed[..], [Action::Close(_, bytes)] if bytes.starts_with(b"HTTP/1.1 408"));
        let mut http = opened();
        http.receive(ONE, b"GET / HTTP/1.1\r\n\r\n", Received::All);
        run(&mut http, at(20_000));
        assert_eq!(run(&mut http, at(49_999)).1, []);
        assert_eq!(run(&mut http, at(50_000)).1, [Action::Close(ONE, Vec::new())]);
    }

    #[test]
    fn a_new_connection_replaces_the_one_that_has_waited_for_longest() {
        let (mut http, mut actions) = (HttpConnections::default(), Vec::new());
        for number in 0..=HTTP_CONNECTIONS_MAX {
            http.accept(at(number as u64), ConnectionId(number), true, &mut actions);
        }
        let [Action::Close(ConnectionId(0), bytes)] = &actions[..] else { panic!("{actions:?}") };
        assert!(bytes.starts_with(b"HTTP/1.1 503"));
        assert_eq!(http.0.len(), HTTP_CONNECTIONS_MAX);
    }
}
