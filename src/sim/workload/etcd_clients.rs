//! Clients of the etcd port: two that compete for a lock, and one that watches all keys.
//!
//! The lock is a key with a lease, as in Patroni. The client that holds it also counts, with transactions
//! that depend on the revision of the counter. The checks know nothing about the store:
//!
//! * E1: after a client has requested or renewed its lease, no other client gets the lock until the lease
//!   ends. Only in runs in which all clocks have the same rate and cluster time was never lost. In all runs,
//!   the lock belongs to a lease, so that it is free again after its holder has failed.
//! * E2: the versions of a key in the stream of changes have no gap, and nothing comes twice.
//! * E3: the counter is the number of confirmed transactions, plus at most those without a response.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_base::time::{Instant, Span};
use quorate_store::Database;
use quorate_store::etcd::{KeyRange, RangeEnd};
use serde_json::{Value, json};

use super::clients::ADMINISTRATOR_PASSWORD;
use crate::environment::events::Event;
use crate::environment::wires::{End, WireId};
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// The number of clients.
pub(crate) const ETCD_CLIENTS: usize = 3;

/// The client that watches, which is the last one. The others compete for the lock.
const WATCHER: usize = ETCD_CLIENTS - 1;

/// The duration of a lease in seconds. Nodes grant no shorter leases.
const LEASE_SECONDS: u64 = 2;

/// Clients count on a lease for this time less than its duration, since clock readings are rounded to
/// milliseconds.
const ROUNDING: Span = Span::milliseconds(5);

/// If long commands are the only fault, a renewal succeeds that is sent this long before its lease ends.
const IN_TIME: Span = Span::milliseconds(500);

const LOCK: &str = "lock";
const COUNTER: &str = "counter";

/// A client and its connection.
#[derive(Default)]
pub(crate) struct EtcdClient {
    wire: Option<WireId>,
    /// When the client began to open the connection.
    opened_at: Instant,
    is_connected: bool,
    node: usize,
    input: Vec<u8>,
    /// Increases with each step, so that the timeouts of earlier steps are ignored.
    step: u64,
    /// The request that has no response yet, and when it was sent.
    pending: Option<(Request, Instant)>,
    /// In a run with users, the client gets a token on each connection.
    token: Option<String>,
    lease: Option<Lease>,
    /// The counter and the revision of its last change, as the client has last read them.
    counter: (u64, u64),
    /// The number of transactions that have incremented the counter.
    counted: u64,
    /// The number of transactions that may have incremented the counter: their result is unknown.
    uncertain: u64,
    watch: WatchState,
}

impl EtcdClient {
    /// The number of transactions without a response, which may have incremented the counter.
    fn uncertain(&self) -> u64 {
        self.uncertain + u64::from(matches!(self.pending, Some((Request::Count, _))))
    }
}

/// A lease as its client sees it.
#[derive(Clone, Copy)]
struct Lease {
    id: u64,
    /// The lease lasts at least until this time.
    valid_until: Instant,
    has_lock: bool,
}

/// What the watcher has received.
#[derive(Default)]
struct WatchState {
    /// The revision of the last event.
    last: u64,
    /// The keys that exist: the revision of their creation, and their version.
    keys: BTreeMap<String, (u64, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Request {
    Authenticate,
    Grant(u64),
    Renew(u64),
    Lock,
    Unlock,
    ReadCounter,
    Count,
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

impl World {
    /// The next step of a client: opens a connection or sends a request. If the previous request still has no
    /// response, it has timed out, and the client first closes its connection. After the faults have stopped,
    /// only the watcher continues.
    pub(crate) fn etcd_step(&mut self, at: usize, step: u64) {
        if self.etcd[at].step != step || self.faults_stopped && at != WATCHER {
            return;
        }
        if self.etcd[at].pending.is_some() {
            self.disconnect_etcd(at);
        }
        match self.etcd[at].wire {
            None => {
                let node = self.prng.place(self.machines.len());
                let wire = self.open(End::Etcd(at), node);
                let client = &mut self.etcd[at];
                (client.wire, client.node, client.opened_at) = (Some(wire), node, self.now);
                self.schedule_etcd_step(at, self.settings.clients.timeout);
            }
            // The connection was not accepted in time.
            Some(wire) if !self.etcd[at].is_connected => self.etcd_disconnected(at, wire),
            Some(wire) if at != WATCHER => self.send_next_request(at, wire),
            Some(_) => {}
        }
    }

    /// Schedules the next step of a client, and cancels the one that was scheduled before, such as a timeout.
    fn schedule_etcd_step(&mut self, at: usize, wait: Span) {
        self.etcd[at].step += 1;
        let step = self.etcd[at].step;
        self.enqueue(wait, Event::EtcdStep(at, step));
    }

    /// Sends the first request on a new connection. The watcher continues after the last change that it has
    /// received.
    pub(crate) fn etcd_connected(&mut self, at: usize, wire: WireId) {
        if self.etcd[at].wire != Some(wire) {
            return;
        }
        self.etcd[at].is_connected = true;
        if at == WATCHER && !self.needs_token(at) {
            // In base64, "AA==" is a zero byte. As the key and the end of the range, it stands for all keys.
            let start = self.inject_bugs_into_watch_start(self.etcd[at].watch.last + 1);
            let request = json!({"key": "AA==", "range_end": "AA==", "start_revision": start});
            self.post(at, wire, "/v3/watch", &json!({"create_request": request}));
        } else {
            self.send_next_request(at, wire);
        }
    }

    /// Closes a connection that has ended or is given up, and schedules the next one.
    pub(crate) fn etcd_disconnected(&mut self, at: usize, wire: WireId) {
        if self.etcd[at].wire == Some(wire) {
            self.disconnect_etcd(at);
            let wait = up_to(&mut self.prng, Span(200_000));
            self.schedule_etcd_step(at, wait);
        }
    }

    /// Closes the connection of a client. If a request has no response yet, its result remains unknown.
    fn disconnect_etcd(&mut self, at: usize) {
        let client = &mut self.etcd[at];
        client.input.clear();
        (client.is_connected, client.token) = (false, None);
        match client.pending.take() {
            Some((Request::Count, _)) => client.uncertain += 1,
            // The client may or may not have the lease or the lock, so it starts again with a new lease.
            Some((Request::Unlock | Request::Lock | Request::Grant(_), _)) => client.lease = None,
            _ => {}
        }
        if let Some(wire) = client.wire.take() {
            self.close_end(wire, 0, End::Closed);
        }
    }

    /// Sends the next request of a client that competes for the lock. It first needs a lease, and then the
    /// lock. While it has the lock, it renews the lease, reads or increments the counter, or releases the
    /// lock.
    fn send_next_request(&mut self, at: usize, wire: WireId) {
        let now = self.now;
        let request = match self.etcd[at].lease.filter(|lease| lease.valid_until > now) {
            _ if self.needs_token(at) => Request::Authenticate,
            None => {
                self.last_lease += 1;
                self.etcd[at].lease = None;
                Request::Grant(self.last_lease)
            }
            Some(lease) if !lease.has_lock => Request::Lock,
            Some(lease) => match self.prng.below(8) {
                0 => Request::Unlock,
                1 | 2 => Request::ReadCounter,
                3 | 4 => Request::Count,
                _ => Request::Renew(lease.id),
            },
        };
        let (client, lock) = (&self.etcd[at], encode(LOCK));
        let lease = client.lease.map_or(0, |lease| lease.id);
        let (value, revision) = client.counter;
        let (path, body) = match request {
            Request::Authenticate => {
                let password = String::from_utf8_lossy(ADMINISTRATOR_PASSWORD);
                ("/v3/auth/authenticate", json!({"name": "default", "password": password}))
            }
            Request::Grant(id) => ("/v3/lease/grant", json!({"ID": id, "TTL": LEASE_SECONDS})),
            Request::Renew(id) => ("/v3/lease/keepalive", json!({"ID": id})),
            Request::Lock => {
                let compare = json!([{"target": "CREATE", "create_revision": "0", "key": lock}]);
                let put = json!({"key": lock, "value": encode(&lease.to_string()), "lease": lease});
                ("/v3/kv/txn", json!({"compare": compare, "success": [{"request_put": put}]}))
            }
            Request::Unlock => {
                let owner = encode(&lease.to_string());
                let compare = json!([{"target": "VALUE", "value": owner, "key": lock}]);
                let delete = json!([{"request_delete_range": {"key": lock}}]);
                ("/v3/kv/txn", json!({"compare": compare, "success": delete}))
            }
            Request::ReadCounter => ("/v3/kv/range", json!({"key": encode(COUNTER)})),
            Request::Count => {
                let key = encode(COUNTER);
                let compare = json!([{"target": "MOD", "mod_revision": revision, "key": key}]);
                let put = json!({"key": key, "value": encode(&(value + 1).to_string())});
                ("/v3/kv/txn", json!({"compare": compare, "success": [{"request_put": put}]}))
            }
        };
        if let (Request::Unlock, Some(lease)) = (request, &mut self.etcd[at].lease) {
            // The other client may get the lock before the response arrives.
            lease.has_lock = false;
        }
        self.etcd[at].pending = Some((request, now));
        self.post(at, wire, path, &body);
        self.schedule_etcd_step(at, self.settings.clients.timeout);
    }

    fn needs_token(&self, at: usize) -> bool {
        self.settings.clients.has_users && self.etcd[at].token.is_none()
    }

    /// Sends an HTTP request to the etcd port.
    fn post(&mut self, at: usize, wire: WireId, path: &str, body: &Value) {
        let body = body.to_string();
        let length = body.len();
        let token =
            self.etcd[at].token.as_ref().map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
        let head =
            format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{token}Content-Length: {length}\r\n\r\n");
        self.send_to_node(wire, (head + &body).as_bytes());
    }

    /// Parses the responses that arrive at a client. Those for the watcher contain the changes of keys.
    pub(crate) fn etcd_receive(&mut self, at: usize, wire: WireId, bytes: &[u8]) -> Checked {
        if self.etcd[at].wire != Some(wire) {
            return Ok(());
        }
        self.etcd[at].input.extend_from_slice(bytes);
        while let Some((body, used)) = next_body(&self.etcd[at].input) {
            self.etcd[at].input.drain(..used);
            let Ok(body) = serde_json::from_slice::<Value>(&body) else { continue };
            if self.etcd[at].pending.take_if(|(request, _)| *request == Request::Authenticate).is_some() {
                self.etcd[at].token = body["token"].as_str().map(str::to_owned);
                if self.needs_token(at) {
                    self.etcd_disconnected(at, wire);
                } else {
                    self.etcd_connected(at, wire);
                }
                return Ok(());
            }
            if at == WATCHER && body["result"] == Value::Null {
                // The node has no leader, or its version does not support watches yet.
                self.etcd_disconnected(at, wire);
                return Ok(());
            }
            // The revisions of a restored cluster begin above all earlier ones.
            let compacted = body["result"]["compact_revision"].as_str().and_then(|text| text.parse().ok());
            let is_restored = self.settings.origin != crate::runs::settings::Origin::Empty;
            if let Some(first) = compacted.filter(|_| is_restored && self.etcd[at].watch.last == 0) {
                self.etcd[at].watch.last = first;
                self.etcd_disconnected(at, wire);
                return Ok(());
            }
            if at == WATCHER {
                self.check_events(&body["result"])?;
            } else {
                self.complete_etcd_request(at, &body)?;
            }
        }
        Ok(())
    }

    /// Handles the response to the pending request, and schedules the next one.
    fn complete_etcd_request(&mut self, at: usize, body: &Value) -> Checked {
        let Some((request, sent)) = self.etcd[at].pending.take() else {
            return fail("C8", format!("client {at} of the etcd port receives {body} without a request"));
        };
        self.sometimes.etcd_requests += 1;
        let duration = Span::milliseconds(LEASE_SECONDS * 1_000);
        let valid_until = sent + Span(duration.0 - ROUNDING.0);
        let client = &mut self.etcd[at];
        let has_succeeded = body["succeeded"] == true;
        match request {
            _ if body["error"] != Value::Null => {
                client.uncertain += u64::from(request == Request::Count);
                if request == Request::Unlock || request == Request::Lock {
                    client.lease = None;
                }
            }
            Request::Grant(id) => client.lease = Some(Lease { id, valid_until, has_lock: false }),
            Request::Renew(_) => {
                let is_renewed = body["result"]["TTL"] != Value::Null;
                if let Some(lease) = &mut client.lease {
                    if is_renewed {
                        lease.valid_until = valid_until;
                    } else if lease.valid_until > self.now && self.oracle.is_cluster_time_exact() {
                        return fail("E1", format!("the lease of client {at} has ended early"));
                    } else if self.settings.has_long_commands && sent + IN_TIME < lease.valid_until {
                        return fail("E1", format!("a long command has ended the lease of client {at}"));
                    } else {
                        client.lease = None;
                    }
                }
            }
            Request::Lock if has_succeeded => {
                client.lease.as_mut().expect("a client needs a lease for the lock").has_lock = true;
                self.check_lock(at)?;
            }
            Request::Unlock => client.lease = None,
            Request::ReadCounter => {
                let found = &body["kvs"][0];
                let value = BASE64_STANDARD.decode(found["value"].as_str().unwrap_or_default());
                let value = value.ok().and_then(|value| String::from_utf8(value).ok()?.parse().ok());
                let revision = found["mod_revision"].as_str().and_then(|text| text.parse().ok());
                client.counter = (value.unwrap_or(0), revision.unwrap_or(0));
            }
            Request::Count => client.counted += u64::from(has_succeeded),
            Request::Lock | Request::Authenticate => {}
        }
        let wait = up_to(&mut self.prng, Span(300_000));
        self.schedule_etcd_step(at, wait);
        Ok(())
    }

    /// E1: checks that no other client has the lock that this client has just got.
    fn check_lock(&mut self, at: usize) -> Checked {
        self.sometimes.etcd_locks += 1;
        let holds = |client: &EtcdClient| {
            client.lease.is_some_and(|lease| lease.has_lock && lease.valid_until > self.now)
        };
        let other = (0..WATCHER).find(|other| *other != at && holds(&self.etcd[*other]));
        match other.filter(|_| holds(&self.etcd[at]) && self.oracle.is_cluster_time_exact()) {
            Some(other) => fail("E1", format!("clients {at} and {other} hold the lock at the same time")),
            None => Ok(()),
        }
    }

    /// E2: checks that each change of a key is reported once, in the order of the revisions.
    fn check_events(&mut self, message: &Value) -> Checked {
        if message["canceled"] == true {
            return fail("E2", format!("a watch was canceled: {message}"));
        }
        for event in message["events"].as_array().into_iter().flatten() {
            let number = |name: &str| {
                event["kv"][name].as_str().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0)
            };
            let key = event["kv"]["key"].as_str().unwrap_or_default().to_owned();
            let (revision, watch) = (number("mod_revision"), &mut self.etcd[WATCHER].watch);
            let known = watch.keys.get(&key).copied();
            let reported = (number("create_revision"), number("version"));
            let is_expected = match known {
                _ if revision <= watch.last => false,
                Some((created, version)) if event["type"] != "DELETE" => reported == (created, version + 1),
                Some(_) => true,
                None => reported == (revision, 1),
            };
            if !is_expected {
                let text = format!("unexpected event {event}: last revision {}, key {known:?}", watch.last);
                return fail("E2", text);
            }
            watch.last = revision;
            if event["type"] == "DELETE" {
                watch.keys.remove(&key);
            } else {
                watch.keys.insert(key, reported);
            }
            self.sometimes.etcd_events += 1;
        }
        Ok(())
    }

    /// E2, E3: when the cluster is idle, compares the counter with the transactions of the clients, and the
    /// keys with those that the watcher has received.
    pub(crate) fn check_etcd_clients(&self, healthy: &[usize]) -> Checked {
        if self.etcd.is_empty() {
            return Ok(());
        }
        for at in healthy {
            let Some(process) = &self.machines[*at].process else { continue };
            let space = process.replica().store().databases().get(Database::ETCD);
            let Some(etcd) = space.etcd() else { continue };
            let counter = space.string(&COUNTER.into()).ok().flatten().unwrap_or_default();
            let counter: u64 = String::from_utf8_lossy(counter).parse().unwrap_or(0);
            let sum = |count: fn(&EtcdClient) -> u64| self.etcd.iter().map(count).sum::<u64>();
            let (confirmed, uncertain) = (sum(|client| client.counted), sum(EtcdClient::uncertain));
            if !(confirmed..=confirmed + uncertain).contains(&counter) {
                let text = format!("the counter is {counter} after {confirmed} confirmed transactions");
                return fail("E3", format!("{text} and {uncertain} uncertain ones"));
            }
            if etcd.version(LOCK.as_bytes()).is_some_and(|version| version.lease.is_none()) {
                return fail("E1", "the lock belongs to no lease".to_owned());
            }
            let watcher = &self.etcd[WATCHER];
            // A new watch needs some time to get the changes that the watcher has missed.
            let is_new = self.now - watcher.opened_at < ELECTION_TIMEOUT;
            if watcher.wire.is_none() || is_new || !healthy.contains(&watcher.node) {
                continue;
            }
            let all = KeyRange { start: Default::default(), end: RangeEnd::Unbounded };
            let keys = etcd.range(&all).map(|(key, version)| {
                (BASE64_STANDARD.encode(key), (version.create_revision, version.version))
            });
            if !keys.eq(watcher.watch.keys.clone()) {
                let known = &watcher.watch.keys;
                return fail("E2", format!("node {at} has other keys than the watcher: {known:?}"));
            }
        }
        Ok(())
    }
}

/// Parses the next complete HTTP response body, or the next chunk of one. Returns it and the length of the
/// input up to its end. The head of a chunked response and its last chunk count as empty bodies.
fn next_body(input: &[u8]) -> Option<(Vec<u8>, usize)> {
    let end_of_first = |mark: &[u8]| {
        input.windows(mark.len()).position(|part| part == mark).map(|position| position + mark.len())
    };
    if !input.starts_with(b"HTTP/") {
        // A chunk begins with a line that contains its length as a hexadecimal number.
        let start = end_of_first(b"\r\n")?;
        let length = std::str::from_utf8(&input[..start - 2]).ok();
        let length = length.and_then(|length| usize::from_str_radix(length, 16).ok()).unwrap_or(0);
        return Some((input.get(start..start + length)?.to_vec(), start + length + 2))
            .filter(|(_, used)| *used <= input.len());
    }
    let head = end_of_first(b"\r\n\r\n")?;
    let text = String::from_utf8_lossy(&input[..head]);
    let length = text.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse::<usize>().ok());
    let length = length.unwrap_or(0);
    Some((input.get(head..head + length)?.to_vec(), head + length))
}
