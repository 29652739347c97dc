//! The etcd port at its limits, and the ids of members.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::api::{connect, nodes};
use crate::client::Reply;
use crate::http_client::Messages;
use crate::nodes::{Nodes, wait_until};

fn set(nodes: &Nodes, name: &str, value: &str) {
    assert_eq!(nodes.client(1).run(&["CONFIG", "SET", name, value]), Reply::ok());
}

fn key(name: &str) -> Value {
    json!({"key": BASE64_STANDARD.encode(name)})
}

/// A transaction that puts each of these keys.
fn puts(names: impl Iterator<Item = String>) -> Value {
    json!({"success": Vec::from_iter(names.map(|name| json!({"request_put": key(&name)})))})
}

fn watch(nodes: &Nodes, name: &str, start: u64) -> Messages {
    let request = json!({"create_request": {"key": key(name)["key"], "start_revision": start}});
    let mut changes = connect(nodes, 1).stream("/v3/watch", &request);
    assert_eq!(next(&mut changes)["created"], true);
    changes
}

fn next(changes: &mut Messages) -> Value {
    changes.next().expect("a message")["result"].take()
}

/// Kills node 1, and starts it from a snapshot.
fn restart_from_snapshot(nodes: &mut Nodes) {
    assert!(!nodes.client(1).run(&["BGSAVE"]).is_error(""));
    wait_until("there is a snapshot", || !nodes.files(1, "snapshots", ".snapshot").is_empty());
    nodes.kill(1);
    nodes.restart(1);
}

#[test]
fn a_watch_ends_only_if_its_keys_have_lost_a_change() {
    let mut nodes = nodes("etcd-lost", 1).started();
    set(&nodes, "etcd-history-bytes-max", "10kb");
    let (mut connection, mut waiting) = (connect(&nodes, 1), watch(&nodes, "m", 0));
    // Revisions 2 and 3 do not fit into the history, and have keys on both sides of the watched ones.
    for _ in 2..=3 {
        connection.done("/v3/kv/txn", &puts((0..50).flat_map(|at| [format!("a{at}"), format!("z{at}")])));
    }
    connection.done("/v3/kv/put", &key("m"));
    assert_eq!(next(&mut waiting)["events"][0]["kv"]["mod_revision"], "4");
    restart_from_snapshot(&mut nodes);
    assert_eq!(next(&mut watch(&nodes, "m", 2))["events"][0]["kv"]["mod_revision"], "4");
    assert_eq!(next(&mut watch(&nodes, "a7", 3))["compact_revision"], "4");
    // As in etcd, no watch begins before a compaction that a client has requested.
    connect(&nodes, 1).done("/v3/kv/compaction", &json!({"revision": 3}));
    assert_eq!(next(&mut watch(&nodes, "m", 2))["compact_revision"], "4");
    assert_eq!(next(&mut watch(&nodes, "m", 3))["events"][0]["kv"]["mod_revision"], "4");
}

#[test]
fn settings_raise_the_limits() {
    let nodes = nodes("etcd-settings", 1).started();
    let mut connection = connect(&nodes, 1);
    set(&nodes, "etcd-leases-max", "1");
    connection.done("/v3/lease/grant", &json!({"TTL": 1_000}));
    for (name, value, path, request, status) in [
        ("etcd-leases-max", "2", "/v3/lease/grant", json!({"TTL": 1_000}), 429),
        ("etcd-operations-max", "129", "/v3/kv/txn", puts((0..129).map(|at| at.to_string())), 400),
    ] {
        assert_eq!(connection.call(path, &request).0, status, "{name}");
        set(&nodes, name, value);
        connection.done(path, &request);
    }
    set(&nodes, "etcd-request-bytes-max", "5mb");
    let value = "YWJj".repeat(1_500_000);
    connection.done("/v3/kv/put", &json!({"key": "YQ==", "value": value}));
    let replaced = connection.done("/v3/kv/put", &json!({"key": "YQ==", "prev_kv": true}));
    assert!(replaced["prev_kv"]["value"] == value);
}

#[test]
fn every_node_shows_an_alarm_while_writes_are_refused() {
    let nodes = nodes("etcd-alarm", 3).started();
    let mut connection = connect(&nodes, 1);
    connection.done("/v3/kv/put", &key("a"));
    for (maxmemory, put, health, alarm) in [("1", 429, 503, json!("NOSPACE")), ("0", 200, 200, Value::Null)] {
        set(&nodes, "maxmemory", maxmemory);
        assert_eq!(connection.call("/v3/kv/put", &key("b")).0, put);
        for mut connection in (1..=3).map(|id| connect(&nodes, id)) {
            wait_until("/health follows", || connection.get("/health") == health);
            assert_eq!(connection.done("/v3/maintenance/alarm", &json!({}))["alarms"][0]["alarm"], alarm);
            let errors = connection.done("/v3/maintenance/status", &json!({}))["errors"].to_string();
            assert_eq!(errors.contains("alarm:NOSPACE"), !alarm.is_null(), "{errors}");
            for path in ["/livez", "/readyz", "/health?serializable=true&exclude=NOSPACE"] {
                assert_eq!(connection.get(path), 200, "{path}");
            }
        }
    }
}

#[test]
fn members_have_long_ids_unless_the_cluster_was_upgraded() {
    let id = |nodes: &Nodes| connect(nodes, 1).done("/v3/kv/put", &key("a"))["header"]["member_id"].take();
    let new = nodes("etcd-ids", 1).started();
    assert_eq!(id(&new), 0xe_7cd0_0001_u64.to_string());
    for short in [1, 2] {
        assert_eq!(connect(&new, 1).call("/v3/cluster/member/remove", &json!({"ID": short})).0, 404);
    }
    let mut old = nodes("etcd-old-ids", 1);
    old.set_release(1, 7);
    let mut old = old.started();
    assert_eq!(id(&old), "2");
    old.kill(1);
    old.set_release(1, 10);
    old.restart(1);
    wait_until("the latest version is active", || old.has_latest_version(1));
    restart_from_snapshot(&mut old);
    assert_eq!(id(&old), "2");
}
