//! Calls at the etcd port continue by themselves, and do not wait for a heartbeat or for another client.
//!
//! The nodes have no other clients, and their heartbeats are rare. So a call that waits for one of them takes
//! much longer than on the slowest machine.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use quorate_wire::protobuf::Value::{Bytes, Number};
use serde_json::json;

use super::api::{connect, nodes, port};
use super::grpc_client::{GrpcConnection, encode, list, number};
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

const HEARTBEAT: Duration = Duration::from_secs(3);

/// How often a test repeats its call.
const ROUNDS: u32 = 10;

/// The time for all rounds. It is over before half of them have waited for a heartbeat.
const PATIENCE: Duration = HEARTBEAT.saturating_mul(ROUNDS / 2 - 1);

fn quiet_nodes(name: &str, size: u16) -> Nodes {
    let heartbeat = HEARTBEAT.as_millis().to_string();
    let nodes = nodes(name, size);
    // A single node sends no heartbeats.
    if size == 1 { nodes } else { nodes.with_election_timeout(9_000).with(&["--heartbeat", &heartbeat]) }
        .started()
}

/// Repeats a call, and checks that it has not waited for timers.
fn without_delay(what: &str, mut call: impl FnMut(u32)) {
    let start = Instant::now();
    for round in 0..ROUNDS {
        call(round);
        assert!(start.elapsed() < PATIENCE, "{what}: {:?} until round {round}", start.elapsed());
    }
}

#[test]
fn renewals_in_one_write_are_answered_at_once() {
    for size in [1, 3] {
        let nodes = quiet_nodes("etcd-renewals", size);
        connect(&nodes, 1).done("/v3/lease/grant", &json!({"ID": 7, "TTL": 600}));
        for id in 1..=size {
            let mut connection = GrpcConnection::open(port(&nodes, id));
            without_delay("renewals", |_| {
                let renewals = vec![encode(&[(1, Number(7))]); 3];
                let stream = connection.begin("/etcdserverpb.Lease/LeaseKeepAlive", &renewals);
                renewals.iter().for_each(|_| assert_eq!(number(&connection.message(stream), 3), 600));
            });
        }
    }
}

/// Without a lease, a lock needs two commands. A follower must also apply the second one.
#[test]
fn a_free_lock_is_acquired_at_once() {
    for size in [1, 3] {
        let nodes = quiet_nodes("etcd-free-lock", size);
        for id in 1..=size {
            let mut connection = GrpcConnection::open(port(&nodes, id));
            without_delay("locks", |round| {
                let name = format!("{id}-{round}");
                let locked = connection.call("/v3lockpb.Lock/Lock", &[(1, Bytes(name.as_bytes()))]);
                assert!(list(&locked, 2)[0].starts_with(name.as_bytes()));
            });
        }
    }
}

#[test]
fn a_watch_that_requires_a_leader_waits_for_an_election() {
    let mut nodes = quiet_nodes("etcd-watch-election", 3);
    let (leader, followers) = nodes.roles();
    connect(&nodes, followers[0]).done("/v3/kv/put", &json!({"key": "YQ=="}));
    nodes.signal(followers[1], "STOP");
    nodes.kill(leader);
    wait_until("it has no leader", || nodes.info(followers[0], "leader") == "none");
    let mut watcher = GrpcConnection::open(port(&nodes, followers[0]));
    let stream = watcher.begin_with_field("/etcdserverpb.Watch/Watch", "hasleader", "true");
    watcher.send(stream, &encode(&[(1, Bytes(&encode(&[(1, Bytes(b"a"))])))]));
    watcher.call("/etcdserverpb.Maintenance/Status", &[]);
    nodes.signal(followers[1], "CONT");
    assert_eq!(number(&watcher.message(stream), 3), 1, "it is created");
}

#[test]
fn a_watch_on_a_follower_gets_changes_at_once() {
    let nodes = quiet_nodes("etcd-follower-watch", 3);
    let (leader, followers) = nodes.roles();
    let mut watcher = GrpcConnection::open(port(&nodes, followers[0]));
    // The first request of the cluster creates the history. The progress request has to wait for that.
    let requests = [encode(&[(1, Bytes(&encode(&[(1, Bytes(b"a"))])))]), encode(&[(3, Bytes(b""))])];
    let stream = watcher.begin("/etcdserverpb.Watch/Watch", &requests);
    let mut writer = connect(&nodes, leader);
    without_delay("changes", |round| {
        if round == 0 {
            assert_eq!(number(&watcher.message(stream), 3), 1, "it is created");
            assert_eq!(number(&watcher.message(stream), 2).cast_signed(), -1, "the progress");
        }
        writer.done("/v3/kv/put", &json!({"key": "YQ=="}));
        assert_eq!(list(&watcher.message(stream), 11).len(), 1);
    });
}

#[test]
fn progress_on_a_follower_includes_the_put_of_the_client() {
    let nodes = quiet_nodes("etcd-follower-progress", 3);
    let mut connection = GrpcConnection::open(port(&nodes, nodes.roles().1[0]));
    without_delay("progress", |_| {
        let create = encode(&[(1, Bytes(&encode(&[(1, Bytes(b"b"))])))]);
        let stream = connection.begin("/etcdserverpb.Watch/Watch", &[create]);
        assert_eq!(number(&connection.message(stream), 3), 1, "it is created");
        let put = connection.call("/etcdserverpb.KV/Put", &[(1, Bytes(b"a"))]);
        connection.send(stream, &encode(&[(3, Bytes(b""))]));
        assert_eq!(number(list(&connection.message(stream), 1)[0], 3), number(list(&put, 1)[0], 3));
    });
}

#[test]
fn a_snapshot_is_sent_when_all_keys_were_visited() {
    let nodes = quiet_nodes("etcd-visited", 1);
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SELECT", "15"]), Reply::ok());
    // Visiting these keys takes several turns.
    for key in 0..16 {
        assert_eq!(client.run(&["SETRANGE", &key.to_string(), "400000", "x"]), Reply::Integer(400_001));
    }
    without_delay("snapshots", |_| {
        let first = GrpcConnection::open(port(&nodes, 1)).call("/etcdserverpb.Maintenance/Snapshot", &[]);
        assert!(number(&first, 2) > 6_000_000, "the remaining bytes");
    });
}

#[test]
fn a_request_that_arrives_during_the_wait_for_a_lock_is_answered_afterwards() {
    let nodes = quiet_nodes("etcd-after-lock", 1);
    let mut owner = connect(&nodes, 1);
    for lease in [7, 8] {
        owner.done("/v3/lease/grant", &json!({"ID": lease, "TTL": 600}));
    }
    owner.done("/v3/lock/lock", &json!({"name": "bA==", "lease": 7}));
    let mut waiting = TcpStream::connect(("127.0.0.1", port(&nodes, 1))).expect("the port is open");
    waiting.set_nodelay(true).and_then(|()| waiting.set_read_timeout(Some(PATIENCE))).expect("it is open");
    let body = json!({"name": "bA==", "lease": 8}).to_string();
    let head = format!("POST /v3/lock/lock HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", body.len());
    waiting.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("the node reads");
    let keys = json!({"key": "bA==", "range_end": "bQ=="});
    wait_until("the second client waits", || owner.done("/v3/kv/range", &keys)["count"] == "2");
    let next = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    waiting.write_all(next).expect("the node reads");
    owner.done("/v3/lease/revoke", &json!({"ID": 7}));
    let mut responses = String::new();
    waiting.read_to_string(&mut responses).expect("both responses");
    assert!(responses.contains("\"key\":\"bC84\"") && responses.ends_with("\"true\"}"), "{responses}");
}
