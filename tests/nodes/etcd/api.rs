//! The etcd port of real nodes.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::Reply;
use crate::helpers::figures;
use crate::http_client::{Connection, Messages};
use crate::nodes::{Nodes, wait_until};

/// Nodes with an etcd port each.
pub(crate) fn nodes(name: &str, size: u16) -> Nodes {
    Nodes::new(name, size).with(&["--etcd", "tcp:127.0.0.1:0"])
}

/// The etcd port of a node.
pub(crate) fn port(nodes: &Nodes, id: u16) -> u16 {
    let log = nodes.log(id);
    let address = log.split("the etcd API at tcp:127.0.0.1:").nth(1);
    let port = address.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    port.expect("the port is logged")
}

pub(crate) fn connect(nodes: &Nodes, id: u16) -> Connection {
    Connection::open(port(nodes, id), true)
}

fn key_exists(connection: &mut Connection, key: &str) -> bool {
    connection.done("/v3/kv/range", &json!({"key": key}))["count"] == "1"
}

/// The next two changes.
fn two_events(changes: &mut Messages) -> Vec<Value> {
    let mut events = Vec::new();
    while events.len() < 2 {
        let message = changes.next().expect("the stream continues");
        events.extend(message["result"]["events"].as_array().expect("a list").iter().cloned());
    }
    events
}

#[test]
fn every_node_serves_etcd_clients_and_shares_the_keys_with_redis_clients() {
    let nodes = nodes("etcd", 3).started();
    for id in 1..=3 {
        let mut connection = connect(&nodes, id);
        // a = id
        let put = connection.done("/v3/kv/put", &json!({"key": "YQ==", "value": "MQ=="}));
        assert_eq!(put["header"]["revision"], (1 + id).to_string());
        let found = connection.done("/v3/kv/range", &json!({"key": "YQ=="}));
        assert_eq!(found["kvs"][0]["version"], id.to_string());
        wait_until("the members know each other", || {
            let members = connection.done("/v3/cluster/member/list", &json!({}));
            let members = members["members"].as_array().expect("a list");
            members.len() == 3 && members.iter().all(|member| member["clientURLs"].is_array())
        });
    }
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SELECT", "15"]), Reply::ok());
    assert_eq!(client.run(&["GET", "a"]), Reply::Bulk(b"1".to_vec()));
    assert_eq!(client.run(&["SET", "a", "2"]), Reply::ok());
    let found = connect(&nodes, 2).done("/v3/kv/range", &json!({"key": "YQ=="}));
    assert_eq!((&found["kvs"][0]["value"], &found["kvs"][0]["version"]), (&json!("Mg=="), &json!("4")));
}

#[test]
fn leases_and_watches_survive_a_leader() {
    let mut nodes = nodes("etcd-leader", 3).started();
    let leader = nodes.leader();
    let others = nodes.followers();
    let mut connection = connect(&nodes, others[0]);
    let watch = json!({"create_request": {"key": "YQ=="}});
    let mut changes = connect(&nodes, others[1]).stream("/v3/watch", &watch);
    assert_eq!(changes.next().expect("an answer")["result"]["created"], true);
    let granted = Instant::now();
    connection.done("/v3/lease/grant", &json!({"ID": 7, "TTL": 5}));
    connection.done("/v3/kv/put", &json!({"key": "YQ==", "lease": 7}));
    nodes.kill(leader);
    let events = two_events(&mut changes);
    let duration = granted.elapsed();
    assert!(duration >= Duration::from_secs(5), "the lease ended early, after {duration:?}");
    assert!(duration < Duration::from_secs(19), "the lease ended late, after {duration:?}");
    assert_eq!((&events[0]["kv"]["lease"], &events[1]["type"]), (&json!("7"), &json!("DELETE")));
    // Another node has the same history, also after a restart.
    nodes.restart(leader);
    let watch = json!({"create_request": {"key": "YQ==", "start_revision": 2}});
    let mut changes = connect(&nodes, leader).stream("/v3/watch", &watch);
    changes.next().expect("an answer");
    assert_eq!(two_events(&mut changes), events);
}

#[test]
fn a_frozen_node_ends_leases_before_it_answers() {
    let mut nodes = nodes("etcd-frozen", 1).started();
    let mut connection = connect(&nodes, 1);
    connection.done("/v3/lease/grant", &json!({"ID": 7, "TTL": 5}));
    connection.done("/v3/kv/put", &json!({"key": "YQ==", "lease": 7}));
    assert!(key_exists(&mut connection, "YQ=="));
    nodes.signal(1, "STOP");
    thread::sleep(Duration::from_millis(5_500));
    nodes.signal(1, "CONT");
    assert!(!key_exists(&mut connection, "YQ=="), "the lock may already belong to another client");
    let renewed = connection.done("/v3/lease/keepalive", &json!({"ID": 7}));
    assert_eq!(renewed["result"]["TTL"], Value::Null);
}

/// The connection sends the head and the body of a request separately, with Nagle's algorithm.
#[test]
fn a_request_does_not_wait_for_a_delayed_acknowledgement() {
    let nodes = nodes("etcd-nagle", 1).started();
    let mut connection = connect(&nodes, 1);
    let mut durations: Vec<Duration> = (0..50)
        .map(|_| {
            let start = Instant::now();
            connection.done("/v3/kv/range", &json!({"key": "YQ=="}));
            start.elapsed()
        })
        .collect();
    // The first acknowledgements of a connection are not delayed.
    let fastest = durations.split_off(25).into_iter().min();
    assert!(fastest < Some(Duration::from_millis(30)), "{fastest:?}");
}

#[test]
fn with_users_a_token_is_required_and_their_permissions_apply() {
    let nodes = nodes("etcd-users", 1).with(&["--password-file", "password"]);
    fs::write(nodes.folder.join("password"), "secret\n").expect("a file that this test created");
    let nodes = nodes.started();
    let mut administrator = nodes.client(1);
    assert_eq!(administrator.run(&["AUTH", "secret"]), Reply::ok());
    let rules = ["ACL", "SETUSER", "patroni", "on", ">x", "~/service/*", "+get", "+set", "+del"];
    assert_eq!(administrator.run(&rules), Reply::ok());
    let mut connection = connect(&nodes, 1);
    let error = |response: &(u16, Value)| (response.0, response.1["error"].clone());
    let range = json!({"key": "YQ=="});
    let refused = connection.call("/v3/kv/range", &range);
    assert_eq!(error(&refused), (400, json!("etcdserver: user name is empty")));
    let members = connection.done("/v3/cluster/member/list", &json!({}));
    assert_eq!(members["members"][0]["name"], "node-1", "Patroni needs them before it authenticates");
    let wrong = connection.call("/v3/auth/authenticate", &json!({"name": "patroni", "password": "y"}));
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_eq!(error(&wrong), (400, json!(text)));
    let token = connection.done("/v3/auth/authenticate", &json!({"name": "patroni", "password": "x"}));
    let token = token["token"].as_str().expect("a token").to_owned();
    let mut call = |token: &str, path: &str, request: Value| {
        let headers = format!("Authorization: {token}\r\n");
        let (status, body) = connection.exchange(path, &headers, request.to_string().as_bytes());
        (status, serde_json::from_slice::<Value>(&body).expect("JSON"))
    };
    // /service/ up to /service0, and up to /service1.
    let service = json!({"key": "L3NlcnZpY2Uv", "range_end": "L3NlcnZpY2Uw"});
    assert_eq!(call(&token, "/v3/kv/range", service.clone()).0, 200);
    assert_eq!(call(&token, "/v3/kv/put", json!({"key": "L3NlcnZpY2UvYQ=="})).0, 200);
    assert_eq!(call(&token, "/v3/kv/deleterange", json!({"key": "L3NlcnZpY2UvYQ=="})).0, 200);
    assert_eq!(call(&token, "/v3/kv/deleterange", range.clone()).0, 403);
    let more = json!({"key": "L3NlcnZpY2Uv", "range_end": "L3NlcnZpY2Ux"});
    for request in [more, range] {
        let refused = call(&token, "/v3/kv/range", request);
        assert_eq!(error(&refused), (403, json!("etcdserver: permission denied")));
    }
    let forged = call(&format!("{token}x"), "/v3/kv/range", service.clone());
    assert_eq!(error(&forged), (401, json!("etcdserver: invalid auth token")));
    assert_eq!(administrator.run(&["ACL", "SETUSER", "patroni", "<x", ">z"]), Reply::ok());
    assert_eq!(call(&token, "/v3/kv/range", service).0, 401, "the password has changed");
}

/// Waits for the error at the end of a stream of changes.
fn last_error(changes: &mut Messages) -> Value {
    let last = changes.last().expect("a message");
    last["error"]["message"].clone()
}

#[test]
fn a_watch_that_cannot_continue_ends_with_an_error() {
    let mut nodes = nodes("etcd-watch-errors", 3).started();
    let request = json!({"create_request": {"key": "YQ=="}});
    let begin = |nodes: &Nodes| {
        let mut changes = connect(nodes, 1).stream("/v3/watch", &request);
        assert_eq!(changes.next().expect("an answer")["result"]["created"], true);
        changes
    };
    let mut changes = begin(&nodes);
    [2, 3].into_iter().for_each(|id| nodes.kill(id));
    assert_eq!(last_error(&mut changes), "etcdserver: no leader");
    [2, 3].into_iter().for_each(|id| nodes.restart(id));
    nodes.await_ready(1);
    let mut changes = begin(&nodes);
    assert_eq!(nodes.client(1).run(&["ACL", "SETUSER", "default", ">secret"]), Reply::ok());
    assert_eq!(last_error(&mut changes), "etcdserver: permission denied");
}

#[test]
fn a_body_of_only_white_space_is_an_empty_request() {
    let nodes = nodes("etcd-blank", 1).started();
    let mut connection = connect(&nodes, 1);
    for path in ["/v3/kv/range", "/v3/lease/leases", "/v3/lease/keepalive", "/v3/maintenance/status"] {
        assert_eq!(
            connection.exchange(path, "", b" \r\n").0,
            connection.exchange(path, "", b"{}").0,
            "{path}"
        );
    }
}

#[test]
fn without_a_password_websites_are_rejected() {
    let nodes = nodes("etcd-websites", 1).started();
    let mut connection = connect(&nodes, 1);
    for path in ["/v3/cluster/member/list", "/v3/lease/leases"] {
        assert_eq!(connection.exchange(path, "", b"{}").0, 200, "{path}");
        assert_eq!(connection.exchange(path, "Origin: http://example.com\r\n", b"{}").0, 403, "{path}");
    }
}

/// When a cluster starts, all kube-apiservers list all objects. Together, the lists need more memory than all
/// connections may use, and one client reads nothing.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn large_lists_are_answered_in_turn() {
    const CLIENTS: usize = 40;
    let mut nodes = nodes("etcd-lists", 1).started();
    let mut writer = connect(&nodes, 1);
    let value = "YWJj".repeat(250_000);
    for number in 0..12_u8 {
        writer
            .done("/v3/kv/put", &json!({"key": format!("YWF{}", char::from(b'A' + number)), "value": value}));
    }
    let process = nodes.process(1);
    let before = figures::resident(process);
    let all = json!({"key": "YQ==", "range_end": "Yg=="});
    let mut silent = connect(&nodes, 1);
    silent.send("/v3/kv/range", "", all.to_string().as_bytes());
    let lists: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let (mut connection, all) = (connect(&nodes, 1), all.clone());
            thread::spawn(move || connection.done("/v3/kv/range", &all)["count"].clone())
        })
        .collect();
    let mut highest = 0;
    while lists.iter().any(|list| !list.is_finished()) {
        assert!(key_exists(&mut writer, "YWFB"), "small requests do not wait");
        highest = highest.max(figures::resident(process));
    }
    lists.into_iter().for_each(|list| assert_eq!(list.join().expect("a response"), "12"));
    let grown = highest.saturating_sub(before);
    println!("{CLIENTS} lists of 12 MB in JSON: grown by {} KiB", grown >> 10);
    // All responses together have 480 MB. Up to 200 MiB are normal with any number of clients, because the
    // allocator keeps freed memory for some seconds.
    assert!(grown < 300 << 20, "{grown} bytes");
}

#[test]
fn no_user_gets_an_empty_password() {
    let nodes = nodes("etcd-empty-password", 1).started();
    wait_until("the latest version is active", || nodes.has_latest_version(1));
    let mut connection = connect(&nodes, 1);
    connection.done("/v3/auth/user/add", &json!({"name": "app", "password": "x"}));

    for (path, request) in [
        ("/v3/auth/user/changepw", json!({"name": "app", "password": ""})),
        ("/v3/auth/user/changepw", json!({"name": "app"})),
        ("/v3/auth/user/add", json!({"name": "new", "password": ""})),
        ("/v3/auth/user/add", json!({"name": "new", "options": {"no_password": false}})),
    ] {
        let (status, response) = connection.call(path, &request);
        assert_eq!(
            (status, &response["message"]),
            (400, &json!("etcdserver: password is empty")),
            "{request}"
        );
    }

    let mut client = nodes.client(1);
    assert!(client.run(&["AUTH", "app", ""]).is_error("WRONGPASS"));
    assert!(client.run(&["AUTH", "new", ""]).is_error("WRONGPASS"));
    assert_eq!(client.run(&["AUTH", "app", "x"]), Reply::ok());
}

/// `./run.py clients etcd-administration` compares these calls with etcd.
#[test]
fn roles_apply_to_their_users_at_both_ports() {
    let nodes = nodes("etcd-roles", 1).started();
    wait_until("the latest version is active", || nodes.has_latest_version(1));
    let call = |user: &str, path: &str, request: Value| {
        let mut connection = connect(&nodes, 1);
        let (_, login) = connection.call("/v3/auth/authenticate", &json!({"name": user, "password": "x"}));
        let header = login["token"].as_str().map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
        connection.exchange(&format!("/v3/{path}"), &header, request.to_string().as_bytes()).0
    };
    // From key `a` on.
    let grant = |end| json!({"name": "r", "perm": {"permType": "READ", "key": "YQ==", "range_end": end}});
    for (user, path, request, status) in [
        ("", "auth/user/add", json!({"name": "root", "password": "x"}), 200),
        ("", "auth/enable", json!({}), 412),
        ("", "auth/user/grant", json!({"user": "root", "role": "root"}), 200),
        ("", "auth/enable", json!({}), 200),
        ("", "auth/disable", json!({}), 400),
        ("root", "auth/user/add", json!({"name": "app", "password": "x"}), 200),
        ("root", "auth/user/add", json!({"name": "role:r", "password": "x"}), 412),
        ("root", "auth/user/add", json!({"name": "pod", "options": {"no_password": true}}), 200),
        ("root", "auth/user/changepw", json!({"name": "pod", "password": "x"}), 412),
        ("root", "auth/user/changepw", json!({"name": "app", "password": "x"}), 200),
        ("root", "auth/user/add", json!({"name": "a b", "password": "x"}), 412),
        ("root", "auth/user/delete", json!({"name": "default"}), 400),
        ("root", "auth/role/add", json!({"name": "r"}), 200),
        ("root", "auth/user/grant", json!({"user": "app", "role": "r"}), 200),
        ("root", "auth/role/grant", grant("Yw=="), 412),
        ("app", "kv/range", json!({"key": "YWE="}), 403),
        ("root", "auth/role/grant", grant("Yg=="), 200),
        ("app", "kv/range", json!({"key": "YWE="}), 200),
        ("app", "kv/put", json!({"key": "YWE="}), 403),
        ("app", "auth/user/grant", json!({"user": "app", "role": "root"}), 403),
    ] {
        assert_eq!(call(user, path, request.clone()), status, "{user}: {path} {request}");
    }
    let mut client = nodes.client(1);
    assert!(client.run(&["GET", "a"]).is_error("NOAUTH"));
    assert_eq!(client.run(&["AUTH", "app", "x"]), Reply::ok());
    assert!(client.run(&["GET", "a"]).is_error("NOPERM"), "a role is only for database 15");
    assert_eq!(call("root", "auth/role/delete", json!({"role": "r"})), 200);
    assert_eq!(call("app", "kv/range", json!({"key": "YWE="})), 403);
    assert_eq!(client.run(&["AUTH", "root", "x"]), Reply::ok());
    assert_eq!(call("root", "auth/role/add", json!({"name": "r"})), 200);
    assert_eq!(call("root", "auth/user/grant", json!({"user": "app", "role": "r"})), 200);
    for revocation in [&["ACL", "SETUSER", "role:r", "resetkeys"][..], &["ACL", "DELUSER", "role:r"]] {
        assert_eq!(client.run(&["ACL", "SETUSER", "role:r", "~a*"]), Reply::ok());
        assert!(client.run(&["ACL", "SETUSER", "role:r", "-get"]).is_error("ERR nothing was done"));
        assert_eq!(call("app", "kv/range", json!({"key": "YWE="})), 200);
        assert!(!client.run(revocation).is_error(""));
        assert_eq!(call("app", "kv/range", json!({"key": "YWE="})), 403, "{revocation:?}");
    }
    assert_eq!(client.run(&["ACL", "SETUSER", "default", "on", ">x"]), Reply::ok());
    assert_eq!(call("root", "auth/disable", json!({})), 412, "it would open the Redis port");
}
