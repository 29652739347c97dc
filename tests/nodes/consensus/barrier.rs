//! No port of a follower overtakes a confirmed change. Node 1 leads, and node 3 is behind.

mod other_history;

use std::thread;
use std::time::Duration;

use quorate_wire::protobuf::Value::Bytes;
use serde_json::{Value, json};

use crate::client::{Client, Reply};
use crate::connections::http;
use crate::disks::hanging_disk::{while_hanging, with_hanging};
use crate::etcd::api as etcd;
use crate::etcd::grpc_client::{GrpcConnection, encode, list, number};
use crate::helpers::lines::run;
use crate::helpers::relay::Relay;
use crate::nodes::{Nodes, wait_until};

fn with_all_ports(name: &str) -> Nodes {
    etcd::nodes(name, 3).with(&["--http", "tcp:127.0.0.1:0"]).with_long_timeouts()
}

/// Starts the nodes. Returns them with a client of the leader that keeps all permissions.
fn start(mut nodes: Nodes) -> (Nodes, Client) {
    nodes.start_all();
    wait_until("node 1 leads", || {
        nodes.client(nodes.leader()).run(&["RAFT.TRANSFER", "1"]);
        nodes.leader() == 1
    });
    etcd::connect(&nodes, 3).done("/v3/kv/put", &json!({"key": "YQ=="}));
    let mut admin = nodes.client(1);
    assert_eq!(run(&mut admin, "ACL SETUSER admin on >pw ~* &* +@all|AUTH admin pw"), Reply::ok());
    // Otherwise the etcd port says that authentication is not enabled.
    assert_eq!(run(&mut admin, "ACL SETUSER default -swapdb"), Reply::ok());
    (nodes, admin)
}

/// A cluster in which the messages for node 3 can be delayed.
struct Delayed {
    nodes: Nodes,
    relay: Relay,
    admin: Client,
}

impl Delayed {
    fn new(name: &str) -> Delayed {
        let (nodes, relay) = Relay::before(with_all_ports(name), 3, 1 << 30);
        let (nodes, admin) = start(nodes);
        Delayed { nodes, relay, admin }
    }

    /// Calls `request` when the leader has confirmed a change that node 3 has not received.
    fn after<T>(&mut self, change: &str, request: impl FnOnce(&Nodes) -> T) -> T {
        run(&mut self.nodes.client(3), "AUTH admin pw|INFO keyspace");
        thread::scope(|scope| {
            scope.spawn(|| self.relay.cut(Duration::from_millis(100)));
            thread::sleep(Duration::from_millis(10));
            assert!(!run(&mut self.admin, change).is_error(""), "{change}");
            request(&self.nodes)
        })
    }
}

fn log_in(nodes: &Nodes, id: u16, password: &str) -> (u16, Value) {
    etcd::connect(nodes, id).call("/v3/auth/authenticate", &json!({"name": "app", "password": password}))
}

/// Gives the user `app` the password `old`, and returns its token when node 3 knows it.
fn old_token(nodes: &Nodes, admin: &mut Client) -> Value {
    assert_eq!(run(admin, "ACL SETUSER app reset on >old ~* &* +@all"), Reply::ok());
    wait_until("node 3 has the password", || log_in(nodes, 3, "old").0 == 200);
    log_in(nodes, 3, "old").1
}

/// The HTTP status of a call at node 3.
fn status(nodes: &Nodes, login: &Value, path: &str, body: &str) -> u16 {
    let header = format!("Authorization: {}\r\n", login["token"].as_str().expect("a token"));
    etcd::connect(nodes, 3).exchange(path, &header, body.as_bytes()).0
}

const NEW_PASSWORD: &str = "ACL SETUSER app resetpass >new";
const KEY: &str = r#"{"key": "YQ=="}"#;
const SERIALIZABLE: &str = r#"{"key": "YQ==", "serializable": true}"#;

#[test]
fn the_etcd_port_follows_a_changed_password() {
    let mut cluster = Delayed::new("barrier-password");
    for (path, body) in [
        ("/v3/kv/put", KEY),
        ("/v3/kv/range", KEY),
        ("/v3/kv/range", SERIALIZABLE),
        ("/v3/lease/keepalive", r#"{"ID": 7}"#),
        ("/v3/maintenance/snapshot", "{}"),
        ("/v3/maintenance/hashkv", "{}"),
        ("/v3/maintenance/status", "{}"),
        ("/v3/auth/user/list", "{}"),
    ] {
        let old = old_token(&cluster.nodes, &mut cluster.admin);
        assert_eq!(
            cluster.after(NEW_PASSWORD, |nodes| status(nodes, &old, path, body)),
            401,
            "{path} {body}"
        );
        let restored = cluster.after("ACL SETUSER app >old", |nodes| status(nodes, &old, path, body));
        assert_eq!(restored, 200, "{path} {body}");
    }
    let (mut grpc, old) =
        (GrpcConnection::open(etcd::port(&cluster.nodes, 3)), log_in(&cluster.nodes, 3, "old").1);
    let stream = grpc.begin_with_token("/etcdserverpb.Watch/Watch", old["token"].as_str().expect("a token"));
    let mut creates_watch = |_: &Nodes| {
        grpc.send(stream, &encode(&[(1, Bytes(&encode(&[(1, Bytes(b"b"))])))]));
        number(&grpc.message(stream), 4) == 0
    };
    assert!(creates_watch(&cluster.nodes) && creates_watch(&cluster.nodes));
    assert!(!cluster.after(NEW_PASSWORD, creates_watch));
    old_token(&cluster.nodes, &mut cluster.admin);
    assert_eq!(cluster.after(NEW_PASSWORD, |nodes| log_in(nodes, 3, "old").0), 400);
    assert_eq!(cluster.after("ACL SETUSER app >third", |nodes| log_in(nodes, 3, "third").0), 200);
}

#[test]
fn a_watch_begins_after_a_confirmed_put() {
    let mut cluster = Delayed::new("barrier-watch");
    let created = cluster.after("SELECT 15|SET a 3", |nodes| {
        etcd::connect(nodes, 3).stream("/v3/watch", &json!({"create_request": {"key": "YQ=="}})).next()
    });
    assert_eq!(created.unwrap()["result"]["header"]["revision"], "3");
    let mut grpc = GrpcConnection::open(etcd::port(&cluster.nodes, 3));
    let stream = grpc.begin("/etcdserverpb.Watch/Watch", &[]);
    let (create, progress) =
        (encode(&[(1, Bytes(&encode(&[(1, Bytes(b"b"))])))]), encode(&[(3, Bytes(b""))]));
    for (revision, request) in (4..).zip([&create, &create, &progress]) {
        let response = cluster.after("INCR a", |_| {
            grpc.send(stream, request);
            grpc.message(stream)
        });
        assert_eq!(number(list(&response, 1)[0], 3), revision);
    }
    assert_eq!(run(&mut cluster.admin, "SET e/1 0"), Reply::ok());
    let winner = cluster.after("SET e/1 1", |nodes| {
        etcd::connect(nodes, 3).stream("/v3/election/observe", &json!({"name": "ZQ=="})).next()
    });
    assert_eq!(winner.unwrap()["result"]["kv"]["value"], "MQ==");
}

#[test]
fn a_snapshot_contains_a_confirmed_put() {
    let mut cluster = Delayed::new("barrier-snapshot");
    let file = cluster.after("SELECT 15|SET a confirmed", |nodes| {
        let mut grpc = GrpcConnection::open(etcd::port(nodes, 3));
        let stream = grpc.begin("/etcdserverpb.Maintenance/Snapshot", &[Vec::new()]);
        grpc.await_end(stream);
        grpc.await_bytes(stream, 1).clone()
    });
    assert!(String::from_utf8_lossy(&file).contains("confirmed"));
}

#[test]
fn the_commands_of_a_node_follow_changed_permissions() {
    let mut cluster = Delayed::new("barrier-commands");
    old_token(&cluster.nodes, &mut cluster.admin);
    let mut client = cluster.nodes.client(3);
    assert_eq!(run(&mut client, "AUTH app old"), Reply::ok());
    for line in ["CLIENT LIST", "CONFIG SET timeout 0", "SLOWLOG GET", "ACL LOG", "PUBSUB CHANNELS", "TIME"] {
        let reply = cluster.after("ACL SETUSER app -@all", |_| run(&mut client, line));
        assert!(reply.is_error("NOPERM"), "{line}: {reply:?}");
        let reply = cluster.after("ACL SETUSER app +@all", |_| run(&mut client, line));
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

#[test]
fn all_ports_follow_the_password_of_the_default_user() {
    let mut cluster = Delayed::new("barrier-default");
    let requests: [fn(&Nodes) -> bool; 5] = [
        |nodes| http::get(nodes, 3, "/cluster.json").starts_with("HTTP/1.1 200"),
        |nodes| etcd::connect(nodes, 3).exchange("/v3/kv/range", "", SERIALIZABLE.as_bytes()).0 == 200,
        |nodes| !run(&mut nodes.client(3), "AUTH default wrong").is_error(""),
        |nodes| !run(&mut nodes.client(3), "CLIENT LIST").is_error(""),
        |nodes| !run(&mut nodes.client(3), "GET k").is_error(""),
    ];
    for (place, succeeds) in requests.into_iter().enumerate() {
        assert!(!cluster.after("ACL SETUSER default >pw", succeeds), "request {place} with a password");
        assert!(cluster.after("ACL SETUSER default nopass", succeeds), "request {place} without one");
    }
}

#[test]
fn a_reply_follows_the_invalidations_of_earlier_writes() {
    let mut cluster = Delayed::new("barrier-caches");
    let outdated = |keys| Reply::Array(vec![Reply::bulk("invalidate"), keys]);
    let key = outdated(Reply::Array(vec![Reply::bulk("k")]));
    // With the second policy, the leader executes the reads.
    for policy in ["noeviction", "allkeys-lru"] {
        assert_eq!(run(&mut cluster.admin, &format!("CONFIG SET maxmemory-policy {policy}")), Reply::ok());
        for (line, id) in
            ["GET other", "INCR n", "BLPOP q 0", "PING"].into_iter().flat_map(|it| [(it, 3), (it, 1)])
        {
            let mut client = cluster.nodes.client(id);
            run(&mut client, "HELLO 3|CLIENT TRACKING ON|GET k");
            let first = cluster.after("INCR k|RPUSH q job", |_| run(&mut client, line));
            // On a busy machine, the node may give up the wait.
            assert!(first == key || first == outdated(Reply::Nil), "{line}, {policy}: {first:?}");
        }
    }
    let mut client = cluster.nodes.client(1);
    run(&mut client, "HELLO 3|CLIENT TRACKING ON");
    for (own_write, message) in [("SET k 0", key), ("FLUSHALL", outdated(Reply::Nil))] {
        run(&mut client, "GET k");
        assert_eq!([run(&mut client, own_write), client.read_reply().unwrap()], [Reply::ok(), message]);
    }
}

#[test]
fn a_follower_whose_disk_hangs_forwards_calls_until_their_password_is_revoked() {
    let (nodes, mut admin) = start(with_hanging("fdatasync", with_all_ports("barrier-disk")));
    let old = old_token(&nodes, &mut admin);
    let calls = [("/v3/kv/put", KEY), ("/v3/lease/keepalive", "{}"), ("/v3/kv/range", SERIALIZABLE)];
    while_hanging(&nodes, &[3], || {
        assert_eq!(calls.map(|(path, body)| status(&nodes, &old, path, body)), [200; 3]);
        assert_eq!(run(&mut admin, NEW_PASSWORD), Reply::ok());
        assert_eq!(calls.map(|(path, body)| status(&nodes, &old, path, body)), [401; 3]);
        assert_eq!(log_in(&nodes, 3, "old").0, 400);
    });
}

#[test]
fn a_node_that_is_being_repaired_grants_nothing_by_its_old_users() {
    let (nodes, mut admin) = start(with_hanging("fsync", with_all_ports("barrier-repair")));
    let (old, mut client) = (old_token(&nodes, &mut admin), nodes.client(3));
    assert_eq!(run(&mut client, "AUTH app old"), Reply::ok());
    // The node cannot store the snapshot that repairs it.
    while_hanging(&nodes, &[3], || {
        assert_eq!(run(&mut admin, "SET test:differ:3 1"), Reply::ok());
        nodes.await_log(3, "differs from the majority");
        assert_eq!(status(&nodes, &old, "/v3/kv/put", KEY), 200);
        assert_eq!(run(&mut admin, "ACL SETUSER app resetpass -@all"), Reply::ok());
        for line in ["CLIENT LIST", "CONFIG GET *", "MONITOR", "SHUTDOWN"] {
            let reply = run(&mut client, line);
            assert!(reply.is_error("LOADING"), "{line}: {reply:?}");
        }
        assert_eq!(log_in(&nodes, 3, "old").0, 400);
        assert_eq!(status(&nodes, &old, "/v3/kv/put", KEY), 401);
        assert_eq!(status(&nodes, &old, "/v3/kv/range", SERIALIZABLE), 401);
        assert_eq!(status(&nodes, &old, "/v3/maintenance/snapshot", "{}"), 503);
        assert_eq!(nodes.info(3, "data_condition"), "diverged");
    });
}

#[test]
fn probes_logins_and_snapshots_work_without_a_majority() {
    let (mut nodes, mut admin) = start(with_all_ports("barrier-alone").with_election_timeout(1_000));
    let old = old_token(&nodes, &mut admin);
    [1, 2].into_iter().for_each(|id| nodes.signal(id, "STOP"));
    // The node is cut off when the first snapshot begins.
    for _ in 0..2 {
        assert_eq!(log_in(&nodes, 3, "old").0, 200);
        assert_eq!(status(&nodes, &old, "/v3/kv/range", SERIALIZABLE), 200);
        for path in ["/livez", "/metrics", "/cluster.json"] {
            assert!(http::get(&nodes, 3, path).starts_with("HTTP/1.1 200"), "{path}");
        }
        for path in ["/v3/maintenance/status", "/v3/cluster/member/list", "/v3/maintenance/snapshot"] {
            assert_eq!(status(&nodes, &old, path, "{}"), 200, "{path}");
        }
        for line in ["PING", "INFO", "ROLE", "CLIENT LIST"] {
            assert!(!run(&mut nodes.client(3), line).is_error(""), "{line}");
        }
    }
}
