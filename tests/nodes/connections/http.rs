//! The HTTP port of real nodes.

use std::assert_matches;
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::backups::backup::succeed;
use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};

/// Nodes with an HTTP port each.
fn nodes(name: &str, size: u16) -> Nodes {
    Nodes::new(name, size).with(&["--http", "tcp:127.0.0.1:0"]).with_long_timeouts()
}

/// A connection to the HTTP port of a node.
fn connect(nodes: &Nodes, id: u16) -> TcpStream {
    let log = nodes.log(id);
    let address =
        log.split("listening for HTTP at tcp:").nth(1).and_then(|rest| rest.split_whitespace().next());
    let stream = TcpStream::connect(address.expect("the port is logged")).expect("the node listens");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a valid timeout");
    stream
}

/// Sends these bytes and returns everything up to the end of the connection.
fn exchange(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<String> {
    stream.write_all(bytes)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

pub(crate) fn get(nodes: &Nodes, id: u16, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nConnection: close\r\n\r\n");
    exchange(&mut connect(nodes, id), request.as_bytes()).expect("the node responds")
}

#[test]
fn probes_and_metrics_show_the_state_of_a_node() {
    let mut nodes = nodes("http-metrics", 3).started();
    let leader = nodes.leader();
    for id in 1..=3 {
        assert!(get(&nodes, id, "/livez").starts_with("HTTP/1.1 200 OK\r\n"));
        wait_until("the node is ready", || get(&nodes, id, "/readyz").ends_with("\r\n\r\nok\n"));
        let metrics = get(&nodes, id, "/metrics");
        assert!(metrics.contains(&format!("\nquorate_is_leader {}\n", u8::from(id == leader))), "{metrics}");
    }
    let followers = nodes.followers();
    followers.iter().for_each(|id| nodes.kill(*id));
    wait_until("the leader steps down", || get(&nodes, leader, "/readyz").contains(" 503 "));
    assert!(get(&nodes, leader, "/readyz").ends_with("no leader is known\n"));
    assert!(get(&nodes, leader, "/livez").contains(" 200 "));
}

#[test]
fn a_superseded_node_is_not_ready_and_sends_its_clients_away() {
    let mut nodes = nodes("http-superseded", 3).started();
    let (old, survivor) = (nodes.leader(), nodes.followers()[0]);
    let (mut subscriber, mut blocked) = (nodes.client(old), nodes.client(old));
    subscriber.run(&["SUBSCRIBE", "news"]);
    blocked.send(&command(&["BLPOP", "jobs", "0"])).expect("it is open");
    wait_until("the survivor has caught up", || get(&nodes, survivor, "/readyz").contains(" 200 "));
    nodes.kill(survivor);
    succeed(&nodes, &["recover", "--id", &survivor.to_string(), "--data", &format!("d{survivor}"), "--yes"]);
    nodes.start(survivor, &[]);
    let reason = "has superseded that of this node";
    wait_until("the old node knows", || get(&nodes, old, "/readyz").contains(reason));
    assert_eq!(nodes.info(old, "blocked_clients"), "0");
    assert!(subscriber.is_closed());
    nodes.await_log(old, reason);
    for words in [&["GET", "a"][..], &["CLUSTER", "SLOTS"]] {
        let reply = nodes.client(old).run_once(words);
        assert_matches!(&reply, Reply::Error(text) if text.contains(reason), "{words:?}: {reply:?}");
    }
}

#[test]
fn bad_http_clients_get_one_error_and_do_not_affect_others() {
    let nodes = nodes("http-bad", 1).started();
    let mut client = nodes.client(1);
    for (request, status) in [
        ("*1\r\n$4\r\nPING\r\n", "400 Bad Request"),
        ("GET / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", "413 Content Too Large"),
        ("DELETE / HTTP/1.0\r\n\r\n", "405 Method Not Allowed"),
        ("GET /nothing HTTP/1.0\r\n\r\n", "404 Not Found"),
        ("GET /metrics HTTP/1.0\r\nHost: other.example\r\n\r\n", "403 Forbidden"),
    ] {
        let response = exchange(&mut connect(&nodes, 1), request.as_bytes()).expect("a response");
        assert!(response.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{request:?}: {response}");
        assert_eq!(response.matches("HTTP/1.1").count(), 1);
    }
    let mut idle: Vec<TcpStream> = (0..1_000).map(|_| connect(&nodes, 1)).collect();
    idle[999].write_all(b"GET /metrics HT").expect("it is open");
    for _ in 0..10 {
        assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
        assert!(get(&nodes, 1, "/metrics").contains("\nquorate_clients 1\n"), "others are served");
    }
    let mut response = String::new();
    idle[0].read_to_string(&mut response).expect("the node has closed the connection");
    assert!(response.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{response}");
}

#[test]
fn with_users_the_metrics_need_a_password_and_probes_do_not() {
    let nodes = nodes("http-users", 1).with(&["--password-file", "password"]);
    fs::write(nodes.folder.join("password"), "secret\n").expect("a file that this test created");
    let nodes = nodes.started();
    let mut administrator = nodes.client(1);
    assert_eq!(administrator.run(&["AUTH", "secret"]), Reply::ok());
    for (name, rule) in [("monitor", "+info"), ("reader", "+get")] {
        assert_eq!(administrator.run(&["ACL", "SETUSER", name, "on", ">x", rule]), Reply::ok());
    }
    let status = |credentials: &str| {
        let header = format!("GET /metrics HTTP/1.0\r\nAuthorization: Basic {credentials}\r\n\r\n");
        let response = exchange(&mut connect(&nodes, 1), header.as_bytes()).expect("a response");
        response[9..12].to_owned()
    };
    assert!(get(&nodes, 1, "/metrics").contains(" 401 Unauthorized\r\n"));
    assert!(get(&nodes, 1, "/readyz").contains(" 200 "));
    // default:secret, default:wrong, monitor:x, reader:x, and no Base64
    let found =
        ["ZGVmYXVsdDpzZWNyZXQ=", "ZGVmYXVsdDp3cm9uZw==", "bW9uaXRvcjp4", "cmVhZGVyOng=", "?"].map(status);
    assert_eq!(found, ["200", "401", "200", "403", "401"]);
}

#[test]
fn every_node_shows_the_cluster_and_why_the_leader_changed() {
    let mut nodes = nodes("http-cluster", 3).started();
    let first = nodes.leader();
    nodes.kill(first);
    let second = nodes.leader();
    for id in nodes.followers().into_iter().filter(|id| *id != first).chain([second]) {
        let cause = format!("\"leader\":{second},\"cause\":\"node {first} could not be reached");
        wait_until("the node knows the others", || {
            let cluster = get(&nodes, id, "/cluster.json");
            cluster.matches("\"version\":").count() == 2 && cluster.contains(&cause)
        });
    }
    nodes.restart(first);
    let (mut client, target) = (nodes.client(second), first.to_string());
    wait_until("the restarted node takes over", || client.run(&["RAFT.TRANSFER", &target]) == Reply::ok());
    let cause = format!("node {second} transferred the leadership");
    wait_until("INFO has the cause", || nodes.info(first, "last_leader_change_cause").starts_with(&cause));
}

#[test]
fn with_http_tls_only_an_address_without_tls_serves_only_probes() {
    let nodes = nodes("http-tls-only", 1).with(&["--http-tls-only"]).started();
    wait_until("the node is ready", || get(&nodes, 1, "/readyz").starts_with("HTTP/1.1 200"));
    for (path, status) in [("/livez", 200), ("/metrics", 403), ("/cluster.json", 403), ("/", 403)] {
        assert!(get(&nodes, 1, path).starts_with(&format!("HTTP/1.1 {status}")), "{path}");
    }
}

#[test]
fn a_restarted_node_is_not_ready_before_it_is_connected_with_all_that_run() {
    let mut nodes = nodes("http-linked", 3).started();
    let followers = nodes.followers();
    // This node accepts connections, but does not connect to the new process.
    nodes.signal(followers[0], "STOP");
    nodes.kill(followers[1]);
    nodes.restart(followers[1]);
    wait_until("it reaches the leader", || {
        get(&nodes, followers[1], "/readyz").contains("all running nodes")
    });
    nodes.signal(followers[0], "CONT");
    wait_until("it is ready", || get(&nodes, followers[1], "/readyz").starts_with("HTTP/1.1 200"));
}
