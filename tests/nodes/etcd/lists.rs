//! Lists and concurrent requests that are larger than all buffers of the etcd port.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_wire::protobuf::Value::{Bytes, Number};
use serde_json::{Value, json};

use super::api::{connect, nodes, port};
use super::grpc_client::{GrpcConnection, encode, list, number};
use crate::client::Reply;
use crate::helpers::figures;
use crate::nodes::{Nodes, heavy_test};

const RANGE: &str = "/etcdserverpb.KV/Range";

/// The number of keys, and the length of their values in bytes.
const KEYS: usize = 70;
const VALUE_BYTES: usize = 1_000_000;

fn key(index: usize) -> String {
    format!("s/{index:03}")
}

/// Executes a command of a Redis client in the database of the etcd API.
fn run(nodes: &Nodes, id: u16, words: &[&str]) -> Reply {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["SELECT", "15"]), Reply::ok());
    client.run(words)
}

/// Creates a key whose value consists of zeros and ends with the key. The log entry for this is short.
fn create(nodes: &Nodes, key: &str, bytes: usize) {
    let reply = run(nodes, 1, &["SETRANGE", key, &(bytes - key.len()).to_string(), key]);
    assert_eq!(reply, Reply::Integer(bytes.try_into().expect("a short value")));
}

/// Checks that a response has the first `count` keys as they were created.
fn check_keys(response: &[u8], count: usize) {
    let found = list(response, 2);
    assert_eq!((found.len(), number(response, 4)), (count, KEYS as u64));
    assert_eq!(number(response, 3), u64::from(count < KEYS), "whether there are more");
    for (index, found) in found.into_iter().enumerate() {
        let (key, value) = (key(index), list(found, 5)[0]);
        assert_eq!((list(found, 1)[0], value.len(), number(found, 4)), (key.as_bytes(), VALUE_BYTES, 1));
        assert!(value.ends_with(key.as_bytes()), "{key}");
    }
}

#[test]
fn a_list_of_70_megabytes_shows_one_revision_and_needs_little_memory() {
    let _alone = heavy_test();
    let mut nodes = nodes("etcd-large-list", 3).with_long_timeouts().started();
    (0..KEYS).for_each(|index| create(&nodes, &key(index), VALUE_BYTES));
    let (leader, followers) = nodes.roles();
    let all = [(1, Bytes(b"s/")), (2, Bytes(b"s0")), (3, Number(10_000))];
    // The first request of the cluster. No node expects a large response to it.
    let mut connection = GrpcConnection::open(port(&nodes, followers[0]));
    check_keys(&connection.call(RANGE, &all), KEYS);
    // These clients read only the beginning, and the keys change in the meantime.
    let before = figures::resident(nodes.process(leader));
    let mut slow: Vec<_> = (0..20).map(|_| GrpcConnection::open(port(&nodes, leader))).collect();
    for slow in &mut slow {
        let stream = slow.begin(RANGE, &[encode(&all)]);
        slow.await_bytes(stream, 1);
    }
    let grown = figures::resident(nodes.process(leader)).saturating_sub(before);
    assert!(grown < (KEYS * VALUE_BYTES) as u64, "all lists need less than one response: {grown} bytes");
    assert_eq!(run(&nodes, leader, &["DEL", &key(KEYS - 1)]), Reply::Integer(1));
    assert_eq!(run(&nodes, leader, &["MSET", &key(KEYS - 2), "new", "s/0605", "new"]), Reply::ok());
    let response = slow[0].message(1);
    check_keys(&response, KEYS);
    // Like kube-apiserver: another page at the same revision, and a watch from there.
    let revision = number(list(&response, 1)[0], 3);
    let page = [&all[..2], &[(3, Number(KEYS as u64 - 1)), (4, Number(revision))]].concat();
    check_keys(&connection.call(RANGE, &page), KEYS - 1);
    let create = encode(&[&all[..2], &[(3, Number(revision + 1))]].concat());
    let watch = connection.begin("/etcdserverpb.Watch/Watch", &[encode(&[(1, Bytes(&create))])]);
    assert_eq!(number(&connection.message(watch), 3), 1, "it is created");
    let mut events = 0;
    while events < 3 {
        events += list(&connection.message(watch), 11).len();
    }
    assert_eq!(nodes.leader(), leader);
}

/// Sets 20,000 small keys, which follow the large ones.
fn set_small_keys(nodes: &Nodes) {
    for thousand in 0..20 {
        let keys: Vec<String> = (0..1_000).map(|index| format!("t/{thousand}/{index}")).collect();
        let pairs = keys.iter().flat_map(|key| [key, "v"]);
        assert_eq!(run(nodes, 1, &["MSET"].into_iter().chain(pairs).collect::<Vec<_>>()), Reply::ok());
    }
}

/// A node with eight large keys and many small ones, a connection to it, and its revision.
fn large_and_small_keys(name: &str) -> (Nodes, GrpcConnection, u64) {
    let nodes = nodes(name, 1).started();
    (0..8).for_each(|index| create(&nodes, &key(index), 750_000));
    set_small_keys(&nodes);
    let mut connection = GrpcConnection::open(port(&nodes, 1));
    let revision = number(list(&connection.call(RANGE, &[(1, Bytes(b"a"))]), 1)[0], 3);
    (nodes, connection, revision)
}

#[test]
fn many_large_lists_at_an_old_revision_are_all_answered() {
    let (nodes, mut connection, revision) = large_and_small_keys("etcd-old-lists");
    set_small_keys(&nodes);
    let request = encode(&[(1, Bytes(b"s/")), (2, Bytes(b"u")), (3, Number(3)), (4, Number(revision))]);
    for stream in connection.begin_together(RANGE, &request, 30) {
        let response = connection.message(stream);
        assert_eq!((list(&response, 2).len(), number(&response, 4)), (3, 20_008));
    }
}

#[test]
fn changes_of_other_keys_do_not_end_large_lists() {
    let (nodes, mut connection, _) = large_and_small_keys("etcd-other-keys");
    let mut slow: Vec<_> = (0..30).map(|_| GrpcConnection::open(port(&nodes, 1))).collect();
    for slow in &mut slow {
        let stream = slow.begin(RANGE, &[encode(&[(1, Bytes(b"s/")), (2, Bytes(b"s0"))])]);
        slow.await_bytes(stream, 1);
    }
    let deleted = connection.call("/etcdserverpb.KV/DeleteRange", &[(1, Bytes(b"t/")), (2, Bytes(b"t0"))]);
    assert_eq!(number(&deleted, 2), 20_000);
    for mut slow in slow {
        assert_eq!(list(&slow.message(1), 2).len(), 8);
    }
}

#[test]
fn a_transaction_reads_the_present_keys_at_revision_minus_one_in_every_cluster_version() {
    for version in [5, 6] {
        let mut nodes = nodes(&format!("etcd-minus-one-{version}"), 1);
        nodes.set_release(1, version);
        let nodes = nodes.started();
        let mut connection = connect(&nodes, 1);
        connection.done("/v3/kv/put", &json!({"key": "YQ=="}));
        let read = json!({"request_range": {"key": "YQ==", "revision": -1}});
        let txn = json!({"success": [read, {"request_txn": {"success": [read]}}]});
        assert_eq!(connection.done("/v3/kv/txn", &txn)["responses"][0]["response_range"]["count"], "1");
    }
}

#[test]
fn a_large_list_in_json_has_the_keys_of_small_ones() {
    let nodes = nodes("etcd-large-json", 1).started();
    let mut connection = connect(&nodes, 1);
    // In base64, these lengths need different padding.
    for (index, bytes) in [800_000, 800_001, 800_002, 10].into_iter().enumerate() {
        create(&nodes, &key(index), bytes);
    }
    let encoded = |index| BASE64_STANDARD.encode(key(index));
    connection.done("/v3/lease/grant", &json!({"ID": -7, "TTL": 600}));
    connection.done("/v3/kv/put", &json!({"key": encoded(4), "lease": -7}));
    let read = |index| connection.done("/v3/kv/range", &json!({"key": encoded(index)}))["kvs"][0].take();
    let keys: Vec<Value> = (0..5).map(read).collect();
    for (field, value, expected) in [
        ("serializable", json!(true), &[0, 1, 2, 3, 4][..]),
        ("sort_order", json!("DESCEND"), &[4, 3, 2, 1, 0]),
        ("limit", json!(3), &[0, 1, 2]),
        ("min_mod_revision", json!(100), &[]),
    ] {
        let response =
            connection.done("/v3/kv/range", &json!({"key": "AA==", "range_end": "AA==", field: value}));
        let found = response["kvs"].as_array().into_iter().flatten();
        assert!(found.eq(expected.iter().map(|index| &keys[*index])), "{field}");
        assert_eq!((&response["count"], response["more"] == true), (&json!("5"), field == "limit"));
    }
    let future = json!({"key": "AA==", "range_end": "AA==", "revision": 100});
    assert_eq!(connection.call("/v3/kv/range", &future).1["code"], 11);
    // Users need the permission for the whole range.
    assert_eq!(run(&nodes, 1, &["ACL", "SETUSER", "default", "resetkeys", "~s/*"]), Reply::ok());
    for serializable in [false, true] {
        let request = json!({"key": "AA==", "range_end": "AA==", "serializable": serializable});
        assert_eq!(connection.call("/v3/kv/range", &request).0, 403);
    }
}

/// kube-apiserver sends up to 200 writes at a time.
#[test]
fn many_large_requests_on_one_connection_are_all_answered() {
    let nodes = nodes("etcd-large-requests", 1).started();
    let mut connection = GrpcConnection::open(port(&nodes, 1));
    // The node ignores unknown fields, so these requests are long without filling its disk.
    let request = encode(&[(1, Bytes(b"a")), (100, Bytes(&vec![0; VALUE_BYTES]))]);
    let streams = connection.begin_together("/etcdserverpb.KV/Put", &request, 100);
    let revisions = streams.into_iter().map(|stream| number(list(&connection.message(stream), 1)[0], 3));
    assert_eq!(revisions.max(), Some(101));
}

#[test]
fn a_large_change_reaches_100_clients_that_read_one_after_the_other() {
    let nodes = nodes("etcd-large-change", 1).started();
    let request = encode(&[(1, Bytes(&encode(&[(1, Bytes(b"a"))])))]);
    let mut watchers: Vec<_> = (0..100).map(|_| GrpcConnection::open(port(&nodes, 1))).collect();
    for watcher in &mut watchers {
        let stream = watcher.begin("/etcdserverpb.Watch/Watch", std::slice::from_ref(&request));
        assert_eq!(number(&watcher.message(stream), 3), 1, "it is created");
    }
    let mut in_json = connect(&nodes, 1).stream("/v3/watch", &json!({"create_request": {"key": "YQ=="}}));
    in_json.next().expect("it is created");
    (0..3).for_each(|_| create(&nodes, "a", VALUE_BYTES));
    for revision in 2..5 {
        for watcher in watchers.iter_mut().rev() {
            let message = watcher.message(1);
            let key = list(list(&message, 11)[0], 2)[0];
            assert_eq!((number(key, 3), list(key, 5)[0].len()), (revision, VALUE_BYTES));
        }
        let message = in_json.next().expect("a change");
        assert_eq!(message["result"]["events"][0]["kv"]["mod_revision"], revision.to_string());
    }
}
