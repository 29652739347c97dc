//! Sends the same requests to etcd and to a node of ours, and compares the responses and all watches.
//!
//! Requests are random, and some are invalid, so that errors are compared, too. The test needs `etcd` 3.4
//! (Debian package `etcd-server`) and passes without it, except in CI. `ETCD_DIFFERENCE_STEPS` sets the
//! number of requests, `ETCD_DIFFERENCE_SEED` the seed.
//!
//! Known differences, which the test avoids or ignores:
//!
//! * ids of cluster and members, the term, and the order in which leases and the keys of a lease are
//!   listed;
//! * after a compaction, a watch that begins too early ends the whole stream here;
//! * a watch that begins at the compacted revision gets the deletions at this revision here, as in later
//!   releases of etcd (etcd-io/etcd#18274);
//! * a watch may get changes of several revisions in one message here;
//! * if a transaction has several errors, another one may be reported;
//! * etcd crashes if a transaction deletes a key and then sets it with `ignore_value` or `ignore_lease`;
//! * the history is limited here (docs/etcd.md).

use std::env;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{Connection, Messages};
use quorate_base::prng::Prng;
use quorate_test_support::http;
use quorate_test_support::nodes::{Nodes, free_port, wait_until};
use serde_json::{Value, json};

/// etcd and our node, which are stopped at the end of the test.
struct Servers {
    etcd: Child,
    /// That of etcd comes first.
    ports: [u16; 2],
    nodes: Nodes,
}

impl Servers {
    /// `None`: etcd is not installed, so the test is skipped.
    fn start() -> Option<Servers> {
        let ports = [free_port(), free_port()];
        let nodes = Nodes::new("etcd-difference", 1).with(&["--etcd", &format!("127.0.0.1:{}", ports[1])]);
        let [client, peer] = [ports[0], free_port()].map(|port| format!("http://127.0.0.1:{port}"));

        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(nodes.folder.join("etcd"));
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}")]);
        let log = nodes.folder.join("etcd.log");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap());
        let Ok(etcd) = command.spawn() else {
            assert!(env::var_os("CI").is_none(), "CI needs etcd (apt-get install etcd-server)");
            eprintln!("skipped: etcd is not installed (apt-get install etcd-server)");
            return None;
        };

        let mut servers = Servers { etcd, ports, nodes };
        servers.nodes.start_all();
        wait_until("both servers are healthy", || {
            assert_eq!(servers.etcd.try_wait().unwrap(), None, "{:?}", fs::read_to_string(&log));
            ports.into_iter().all(is_healthy)
        });
        Some(servers)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        let _ = self.etcd.kill();
        let _ = self.etcd.wait();
    }
}

/// Whether a server has started and has a leader.
fn is_healthy(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else { return false };
    let mut response = String::new();
    let sent = stream.write_all(b"GET /health HTTP/1.0\r\nHost: localhost\r\n\r\n");
    sent.is_ok()
        && stream.read_to_string(&mut response).is_ok()
        && response.ends_with("{\"health\":\"true\"}")
}

/// The first line and the body of the response to a request without a body.
fn ask(port: u16, method: &str, path: &str) -> [String; 2] {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the server listens");
    let request = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the server reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a complete head");
    [head.lines().next().unwrap_or_default(), body].map(|text| text.trim_end().to_owned())
}

/// Compares the responses to other methods than `POST`.
fn compare_methods(ports: [u16; 2]) {
    for (method, path) in [
        ("HEAD", "/version"),
        ("HEAD", "/health"),
        ("HEAD", "/v3/kv/range"),
        ("HEAD", "/nothing"),
        ("POST", "/version"),
        ("PUT", "/health"),
        ("PUT", "/v3/kv/range"),
        ("GET", "/nothing"),
    ] {
        let [etcd, ours] = ports.map(|port| ask(port, method, path));
        assert_eq!(etcd, ours, "etcd and ours, {method} {path}");
    }
}

/// Compares the answers to requests for watches with an id, or with an empty range.
fn compare_created_watches(ports: [u16; 2]) {
    for fields in [
        json!({"key": "YQ==", "watch_id": "7"}),
        json!({"key": "YQ==", "watch_id": -5}),
        json!({"key": "YQ==", "watch_id": 0}),
        json!({"key": "YQ==", "range_end": "YQ=="}),
    ] {
        let request = json!({"create_request": fields});
        let [etcd, ours] = ports.map(|port| {
            let mut messages = Connection::open(port, false).stream("/v3/watch", &request);
            let mut answer = messages.next().expect("an answer");
            normalize(&mut answer);
            answer
        });
        assert_eq!(etcd, ours, "etcd and ours, {request}");
    }
}

/// Sends a request to both servers, and compares the responses. Returns that of etcd.
fn compare_call(connections: &mut [Connection; 2], path: &str, request: &Value) -> Value {
    let [etcd, ours] = connections.each_mut().map(|connection| {
        let (status, mut response) = connection.call(path, request);
        normalize(&mut response);
        (status, response)
    });
    assert_eq!(etcd, ours, "etcd and ours, {path} {request}");
    etcd.1
}

/// Compares the responses to requests with `number` in each field that has a sign.
fn compare_signed_fields(connections: &mut [Connection; 2], number: i64) {
    let mut compare = |path, request| compare_call(connections, path, &request);
    let targets = [("VERSION", "version"), ("CREATE", "create_revision"), ("MOD", "mod_revision")];
    for (target, field) in targets.into_iter().chain([("LEASE", "lease")]) {
        for result in ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"] {
            for key in ["a", "b", "c", "missing"] {
                let comparison =
                    json!({"key": encode(key), "target": target, "result": result, field: number});
                compare("/v3/kv/txn", json!({"compare": [comparison]}));
            }
        }
    }
    let filters = ["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"];
    for field in filters.into_iter().chain(["limit", "revision"]) {
        let mut range = json!({"key": "AA==", "range_end": "AA==", "sort_target": "MOD", "limit": 1});
        range[field] = number.into();
        compare("/v3/kv/range", range.clone());
        let operations = json!([{"request_range": range}, {"request_put": {"key": encode("z")}}]);
        compare("/v3/kv/txn", json!({"success": operations}));
        compare("/v3/kv/txn", json!({"failure": operations}));
    }
    compare("/v3/cluster/member/remove", json!({"ID": number.cast_unsigned().max(1_000).to_string()}));
    compare("/v3/lease/grant", json!({"ID": 77, "TTL": number}));
    compare("/v3/lease/revoke", json!({"ID": 77}));
    if number != 0 {
        let leader = json!({"name": encode("e"), "key": encode("e/1"), "rev": number});
        compare("/v3/election/proclaim", json!({"leader": leader, "value": encode("x")}));
        compare("/v3/election/resign", json!({"leader": leader}));
        compare("/v3/lease/grant", json!({"ID": number, "TTL": 1_000}));
        compare("/v3/lock/lock", json!({"name": encode("l"), "lease": number}));
        compare("/v3/lease/timetolive", json!({"ID": number, "keys": true}));
        compare("/v3/lease/keepalive", json!({"ID": number}));
        compare("/v3/lease/revoke", json!({"ID": number}));
    }
    if !(0..100).contains(&number) {
        compare("/v3/kv/compaction", json!({"revision": number}));
    }
}

#[test]
fn negative_and_extreme_numbers_get_the_responses_of_etcd() {
    let Some(servers) = Servers::start() else { return };
    let ports = servers.ports;
    let mut connections = ports.map(|port| Connection::open(port, false));
    // The order of the last changes differs from that of the keys.
    for (key, lease) in [("c", 0), ("b", -5), ("a", 5)] {
        if lease != 0 {
            compare_call(&mut connections, "/v3/lease/grant", &json!({"ID": lease, "TTL": 1_000}));
        }
        compare_call(&mut connections, "/v3/kv/put", &json!({"key": encode(key), "lease": lease}));
    }
    for compaction in [3, 4] {
        for number in [i64::MIN, -6, -2, -1, 0, 1, i64::MAX - 1, i64::MAX] {
            compare_signed_fields(&mut connections, number);
        }
        // Before the first compaction, etcd begins a watch from -1 at an arbitrary later revision.
        for start in [i64::MIN, if compaction == 3 { -2 } else { -1 }] {
            let request = json!({"create_request": {"key": encode("a"), "start_revision": start}});
            let mut streams = ports.map(|port| Connection::open(port, false).stream("/v3/watch", &request));
            streams.iter_mut().for_each(|stream| drop(stream.next().expect("it is created")));
            let put = compare_call(&mut connections, "/v3/kv/put", &json!({"key": encode("a"), "lease": 5}));
            let found = streams.each_mut().map(|stream| events(stream, revision(&put).expect("a revision")));
            compare_events(&found, &request.to_string());
        }
        compare_call(&mut connections, "/v3/kv/compaction", &json!({"revision": compaction}));
    }
}

/// Generates random requests.
struct Client {
    prng: Prng,
    /// The revision of both servers.
    revision: u64,
    /// The revision of the last compaction.
    compacted: u64,
}

const KEYS: &[&str] = &["a", "b", "aa", "ab", "abc", "b/1", "b/2", "c"];

fn encode(text: &str) -> Value {
    BASE64_STANDARD.encode(text).into()
}

impl Client {
    fn key(&mut self) -> Value {
        if self.prng.chance(10) { encode("") } else { encode(self.prng.pick(KEYS)) }
    }

    fn value(&mut self) -> Value {
        let values = ["", "1", "2", "a longer value that does not fit into a few bytes, and so on"];
        encode(self.prng.pick(&values))
    }

    fn lease(&mut self) -> i64 {
        i64::try_from(self.prng.below(4)).expect("small")
    }

    fn some_revision(&mut self) -> u64 {
        (self.revision + 2).saturating_sub(self.prng.below(12))
    }

    /// Adds the end of a range, or none.
    fn add_end(&mut self, request: &mut Value) {
        match self.prng.below(5) {
            0 | 1 => {}
            2 => request["range_end"] = "AA==".into(),
            _ => request["range_end"] = encode(self.prng.pick(&["b", "ac", "b0", "d", "a"])),
        }
    }

    fn range(&mut self) -> Value {
        let mut request = json!({"key": self.key()});
        self.add_end(&mut request);
        for (name, chance) in [("keys_only", 100), ("count_only", 50), ("serializable", 200)] {
            if self.prng.chance(chance) {
                request[name] = true.into();
            }
        }
        if self.prng.chance(200) {
            request["limit"] = self.prng.below(4).to_string().into();
        }
        if self.prng.chance(150) {
            request["revision"] = self.some_revision().into();
        }
        if self.prng.chance(200) {
            request["sort_order"] = self.prng.pick(&["NONE", "ASCEND", "DESCEND"]).into();
            request["sort_target"] = self.prng.pick(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"]).into();
        }
        for name in ["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"] {
            if self.prng.chance(40) {
                request[name] = self.some_revision().to_string().into();
            }
        }
        request
    }

    fn put(&mut self) -> Value {
        let mut request = json!({"key": self.key(), "value": self.value()});
        if self.prng.chance(300) {
            request["lease"] = self.lease().into();
        }
        if self.prng.chance(60) {
            request["ignore_lease"] = true.into();
        }
        if self.prng.chance(60) {
            request["ignore_value"] = true.into();
            request["value"] = self.prng.pick(&[Value::Null, encode("x")]);
        }
        if self.prng.chance(200) {
            request["prev_kv"] = true.into();
        }
        request
    }

    fn delete(&mut self) -> Value {
        let mut request = json!({"key": self.key(), "prev_kv": self.prng.chance(300)});
        self.add_end(&mut request);
        request
    }

    fn txn(&mut self, depth: u64) -> Value {
        let compare: Vec<Value> = (0..self.prng.below(3)).map(|_| self.comparison()).collect();
        let success: Vec<Value> = (0..self.prng.below(4)).map(|_| self.operation(depth)).collect();
        let failure: Vec<Value> = (0..self.prng.below(3)).map(|_| self.operation(depth)).collect();
        json!({"compare": compare, "success": success, "failure": failure})
    }

    fn comparison(&mut self) -> Value {
        let result = self.prng.pick(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]);
        let mut comparison = json!({"key": self.key(), "result": result});
        match self.prng.below(5) {
            0 => comparison["version"] = self.prng.below(4).into(),
            1 => {
                comparison["target"] = "CREATE".into();
                comparison["create_revision"] = self.prng.pick(&[0, self.revision]).to_string().into();
            }
            2 => {
                comparison["target"] = "MOD".into();
                comparison["mod_revision"] = self.some_revision().into();
            }
            3 => {
                comparison["target"] = "VALUE".into();
                comparison["value"] = self.value();
            }
            _ => {
                comparison["target"] = "LEASE".into();
                comparison["lease"] = self.lease().into();
            }
        }
        if self.prng.chance(200) {
            self.add_end(&mut comparison);
        }
        comparison
    }

    fn operation(&mut self, depth: u64) -> Value {
        match self.prng.below(10) {
            0..=3 => json!({"request_put": self.put()}),
            4 | 5 => json!({"request_range": self.range()}),
            6 | 7 => json!({"request_delete_range": self.delete()}),
            8 if self.prng.chance(100) => json!({}),
            _ if depth > 0 => json!({"request_txn": self.txn(depth - 1)}),
            _ => json!({"requestPut": self.put()}),
        }
    }

    /// A random call.
    fn call(&mut self) -> (&'static str, Value) {
        match self.prng.below(200) {
            0..50 => ("/v3/kv/range", self.range()),
            50..100 => ("/v3/kv/put", self.put()),
            100..120 => ("/v3/kv/deleterange", self.delete()),
            120..170 => ("/v3/kv/txn", without_crash(self.txn(2))),
            170..180 => {
                ("/v3/lease/grant", json!({"ID": self.lease().max(1), "TTL": 1_000 + self.prng.below(9)}))
            }
            180..185 => ("/v3/lease/keepalive", json!({"ID": self.lease().to_string()})),
            185..190 => ("/v3/lease/timetolive", json!({"ID": self.lease(), "keys": true})),
            190..193 => ("/v3/lease/revoke", json!({"ID": self.lease()})),
            193 => ("/v3/lease/leases", json!({})),
            194 => ("/v3/kv/compaction", json!({"revision": self.some_revision(), "physical": true})),
            195 => ("/v3/lease/grant", json!({"ID": 9, "TTL": "9000000001"})),
            196 => ("/v3/kv/put", json!({"key": 7})),
            197 => ("/v3/kv/range", json!({"key": "YQ=", "limit": 1})),
            198 => ("/v3/kv/txn", json!({"success": vec![json!({"request_range": {"key": "YQ=="}}); 129]})),
            _ => ("/v3/nothing", json!({})),
        }
    }
}

/// Removes what lets etcd crash if a transaction also deletes keys.
fn without_crash(mut txn: Value) -> Value {
    if txn.to_string().contains("request_delete_range") {
        remove_fields(&mut txn, &["ignore_value", "ignore_lease"]);
    }
    txn
}

/// Removes the fields with these names, also from nested objects.
fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|inner| remove_fields(inner, names));
        }
        Value::Array(values) => values.iter_mut().for_each(|inner| remove_fields(inner, names)),
        _ => {}
    }
}

/// Removes what is known to differ.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for name in ["cluster_id", "member_id", "raft_term"] {
                fields.remove(name);
            }
            if fields.contains_key("grantedTTL") {
                fields.remove("TTL");
            }
            for name in ["keys", "leases"] {
                if let Some(Value::Array(list)) = fields.get_mut(name) {
                    list.sort_by_key(Value::to_string);
                }
            }
            fields.values_mut().for_each(normalize);
        }
        Value::Array(values) => values.iter_mut().for_each(normalize),
        _ => {}
    }
}

fn revision(response: &Value) -> Option<u64> {
    response["header"]["revision"].as_str()?.parse().ok()
}

/// The events of a stream up to this revision, or the message that ends it.
fn events(messages: &mut Messages, until: u64) -> Vec<Value> {
    let mut events = Vec::new();
    for mut message in messages {
        normalize(&mut message);
        let result = &message["result"];
        if result["canceled"] == true {
            events.push(json!([result["canceled"], result["compact_revision"]]));
            return events;
        }
        events.extend(result["events"].as_array().into_iter().flatten().cloned());
        let last = events.last().and_then(|event| event["kv"]["mod_revision"].as_str()?.parse::<u64>().ok());
        if last.is_some_and(|last| last >= until) {
            return events;
        }
    }
    panic!("the stream ends before revision {until}: {events:?}");
}

/// Compares what both servers send to a watch that begins at a random revision.
fn compare_watches(client: &mut Client, ports: [u16; 2], connections: &mut [Connection; 2]) {
    let mut request = json!({"key": encode("a"), "prev_kv": client.prng.chance(500)});
    client.add_end(&mut request);
    if request["range_end"] == encode("a") {
        request["range_end"] = Value::Null;
    }
    // A later one would not include the last changes.
    let start = client.some_revision().min(client.revision + 1);
    request["start_revision"] = (start + u64::from(start == client.compacted)).into();
    let filter = client.prng.pick(&["NOPUT", "NODELETE", ""]);
    if !filter.is_empty() {
        request["filters"] = json!([filter]);
    }
    let request = json!({"create_request": request});
    let mut streams = ports.map(|port| Connection::open(port, false).stream("/v3/watch", &request));
    let last = connections.each_mut().map(|connection| {
        let put = connection.done("/v3/kv/put", &json!({"key": encode("a"), "value": encode("last")}));
        let delete = connection.done("/v3/kv/deleterange", &json!({"key": encode("a")}));
        revision(if filter == "NODELETE" { &put } else { &delete }).expect("a revision")
    });
    client.revision = last[0].max(client.revision);
    assert_eq!(last[0], last[1]);
    let found = streams.each_mut().map(|stream| events(stream, last[0]));
    compare_events(&found, &request.to_string());
}

/// Compares the events that etcd and our node have sent.
fn compare_events([etcd, ours]: &[Vec<Value>; 2], what: &str) {
    let different = etcd.iter().zip(ours).find(|(one, other)| one != other);
    assert_eq!(different, None, "etcd and ours, {what}");
    assert_eq!(etcd.len(), ours.len(), "{what}: {:?} {:?}", etcd.last(), ours.last());
}

fn number(variable: &str, default: u64) -> u64 {
    env::var(variable).ok().map_or(default, |text| text.parse().expect("a number"))
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn random_requests_get_the_responses_of_etcd() {
    let Some(servers) = Servers::start() else { return };
    let ports = servers.ports;
    compare_methods(ports);
    compare_created_watches(ports);
    let mut connections = ports.map(|port| Connection::open(port, false));
    let seed = number("ETCD_DIFFERENCE_SEED", 1);
    let mut client = Client { prng: Prng::new(seed), revision: 1, compacted: 0 };
    let everything = json!({"create_request": {"key": "AA==", "range_end": "AA==", "prev_kv": true}});
    let mut live = ports.map(|port| Connection::open(port, false).stream("/v3/watch", &everything));
    let mut live_revision = 1;
    for step in 0..number("ETCD_DIFFERENCE_STEPS", 3_000) {
        let (path, request) = client.call();
        let responses = connections.each_mut().map(|connection| {
            let (status, mut response) = connection.call(path, &request);
            normalize(&mut response);
            (status, response)
        });
        // The texts for invalid JSON contain names of types in Go.
        let is_invalid = responses[0].1["error"].as_str().is_some_and(|text| text.starts_with("json: "));
        // If a transaction has several errors, each server may report another one.
        let codes = responses.each_ref().map(|(_, body)| body["code"].as_u64());
        // An invalid argument, a missing lease, and a revision that is compacted or in the future.
        let are_about_request = codes.iter().all(|code| matches!(code, Some(3 | 5 | 11)));
        let has_other_error = are_about_request && (codes[0] != codes[1] || codes[0] == Some(3));
        let is_refused = path == "/v3/kv/txn" && has_other_error;
        if !is_invalid && !is_refused {
            assert_eq!(
                responses[0], responses[1],
                "seed {seed}, step {step}, etcd and ours: {path} {request}"
            );
        }
        assert!(responses[0].0 == responses[1].0 || is_refused, "{path} {request}");
        client.revision = revision(&responses[0].1).unwrap_or(client.revision);
        if path == "/v3/kv/compaction" && responses[0].0 == 200 {
            client.compacted = request["revision"].as_u64().expect("a number");
        }
        if step % 25 == 0 {
            compare_watches(&mut client, ports, &mut connections);
        }
        if step % 100 == 99 && client.revision > live_revision {
            let found = live.each_mut().map(|stream| events(stream, client.revision));
            compare_events(&found, &format!("watching everything up to step {step}"));
            live_revision = client.revision;
        }
    }
}
