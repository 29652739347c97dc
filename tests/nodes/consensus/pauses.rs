//! A node that continues after a pause does not execute the commands of clients that have left meanwhile.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::client::{Client, Reply, command, read_reply};
use crate::etcd::api as etcd;
use crate::etcd::grpc_client::{DATA, END_STREAM, PREFACE, RST_STREAM, SETTINGS, frame, head};
use crate::nodes::{Nodes, TIMEOUT, wait_until};
use crate::security::tls;
use quorate_test_support::certificates::{Authority, Purpose};

const ELECTION_TIMEOUT_MS: u32 = 600;

/// Stops a node, and waits until it has stopped.
fn pause(nodes: &mut Nodes, id: u16) {
    nodes.signal(id, "STOP");
    let status = format!("/proc/{}/status", nodes.process(id));
    wait_until("the node stops", || fs::read_to_string(&status).is_ok_and(|text| text.contains("(stopped)")));
}

/// Lets a pause become longer than the election timeout.
fn exceed_election_timeout() {
    thread::sleep(Duration::from_millis(u64::from(ELECTION_TIMEOUT_MS) * 5 / 4));
}

/// The port of the first node for clients whose address begins with this text.
fn port(nodes: &Nodes, start: &str) -> u16 {
    let log = nodes.log(1);
    let line = log.lines().find(|line| line.contains("listening for clients at")).expect("it is logged");
    let port = line.split(start).nth(1).and_then(|rest| rest.split([',', ';']).next()?.parse().ok());
    port.expect("the port is logged")
}

fn tcp(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a valid timeout");
    stream.set_write_timeout(Some(TIMEOUT)).expect("a valid timeout");
    stream
}

/// Makes sure that the node has accepted a connection.
fn accepted<S: Read + Write + 'static>(mut stream: S) -> Box<dyn Write> {
    stream.write_all(&command(&["PING"])).expect("the node reads");
    read_reply(&mut BufReader::new(&mut stream)).expect("a reply");
    Box::new(stream)
}

/// A client that waits for an element of a list.
fn blocked(nodes: &Nodes, id: u16, key: &str) -> Client {
    let (mut client, before) = (nodes.client(id), nodes.info(id, "blocked_clients"));
    client.send(&command(&["BRPOP", key, "0"])).expect("the node reads");
    wait_until("the client waits", || nodes.info(id, "blocked_clients") != before);
    client
}

/// Sends a command, and closes the connection.
fn send_and_leave(mut client: Client, words: &[&str]) {
    client.send(&command(words)).expect("the socket has room");
}

/// Adds an element to an empty list, unless an earlier attempt has done so.
fn push(nodes: &Nodes, id: u16, key: &str) {
    let mut client = nodes.client(id);
    wait_until("the element is added", || {
        client.run(&["ONCE", key, "LPUSH", key, "job"]) == Reply::Integer(1)
    });
}

fn keys(nodes: &Nodes, id: u16, pattern: &str) -> Vec<Reply> {
    let Reply::Array(keys) = nodes.client(id).run(&["KEYS", pattern]) else { panic!("a list") };
    keys
}

#[test]
fn commands_of_closed_connections_of_all_kinds_are_discarded() {
    let nodes = Nodes::new("pause-single", 1).with_election_timeout(ELECTION_TIMEOUT_MS);
    let authority = Authority::new(&nodes.folder, "ca");
    authority.issue("node", &["localhost"], Purpose::Node);
    let mut nodes = nodes
        .with(&[
            "--client",
            "tcp:127.0.0.1:0",
            "--client",
            "tls:localhost:0",
            "--tls-client-certificates",
            "none",
        ])
        .with(&["--tls-cert", "node.crt", "--tls-key", "node.key", "--tls-ca", "ca.crt"])
        .started();
    let (plain, secure) = (port(&nodes, "tcp:127.0.0.1:"), port(&nodes, "tls:localhost:"));
    let with_tls = tls::connect("localhost", secure, None, &authority.certificate("ca")).expect("it listens");
    let unix = nodes.client(1).stream().try_clone().expect("an open socket");
    let open =
        [("tls", accepted(with_tls.into_inner())), ("tcp", accepted(tcp(plain))), ("unix", accepted(unix))];
    push(&nodes, 1, "kept:old");
    let (waiting, mut patient) = (blocked(&nodes, 1, "kept:new"), nodes.client(1));

    pause(&mut nodes, 1);
    drop(waiting);
    patient.send(&command(&["LPUSH", "kept:new", "job"])).expect("the socket has room");
    for (name, mut stream) in open {
        stream.write_all(&command(&["SET", &format!("late:{name}"), "1"])).expect("the socket has room");
    }
    // These are in the accept queue.
    (0..100)
        .for_each(|_| tcp(plain).write_all(&command(&["BRPOP", "kept:old", "0"])).expect("there is room"));
    // The end of these connections arrives only after the node has read from them.
    let pipeline = command(&["SET", "late:pipeline", &"x".repeat(100)]).repeat(3_000);
    for bytes in [pipeline, command(&["SET", "late:large", &"x".repeat(400_000)])] {
        tcp(plain).write_all(&bytes).expect("the socket has room");
    }
    exceed_election_timeout();
    nodes.signal(1, "CONT");

    assert_eq!(patient.read_reply().expect("a reply"), Reply::Integer(1));
    // Without a pause, a client that closes only its side gets all replies. A busy machine can cause a pause.
    wait_until("a half-closed pipeline works", || {
        let (mut stream, mut replies) = (tcp(plain), Vec::new());
        stream.write_all(&command(&["SET", "nc", "1"]).repeat(2_000)).expect("the node reads");
        stream.shutdown(Shutdown::Write).expect("an open socket");
        stream.read_to_end(&mut replies).is_ok() && replies == b"+OK\r\n".repeat(2_000)
    });
    assert_eq!((keys(&nodes, 1, "late:*"), keys(&nodes, 1, "kept:*").len()), (vec![], 2));
    nodes.await_log(1, "discarded the unexecuted commands of");
}

#[test]
fn requests_of_etcd_clients_that_have_left_are_discarded() {
    let mut nodes = etcd::nodes("pause-etcd", 1).with_election_timeout(ELECTION_TIMEOUT_MS).started();
    let (mut open, mut patient) = (etcd::connect(&nodes, 1), etcd::connect(&nodes, 1));
    open.done("/v3/kv/put", &json!({"key": "YQ=="}));
    // A call of gRPC that puts a key with one letter.
    let put = |key: u8| {
        let start = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
        let message = frame(DATA, END_STREAM, 1, &[0, 0, 0, 0, 3, 0x0a, 1, key]);
        [start, head(1, "/etcdserverpb.KV/Put"), message].concat()
    };
    let port = etcd::port(&nodes, 1);

    pause(&mut nodes, 1);
    open.send("/v3/kv/put", "", br#"{"key": "Yg=="}"#);
    drop(open);
    etcd::connect(&nodes, 1).send("/v3/kv/put", "", br#"{"key": "Yw=="}"#);
    tcp(port).write_all(&put(b'd')).expect("the socket has room");
    let (mut cancelling, mut waiting) = (tcp(port), tcp(port));
    cancelling
        .write_all(&[put(b'e'), frame(RST_STREAM, 0, 1, &[0, 0, 0, 8])].concat())
        .expect("there is room");
    waiting.write_all(&put(b'f')).expect("the socket has room");
    exceed_election_timeout();
    nodes.signal(1, "CONT");

    let mut keys = || {
        let all = patient.done("/v3/kv/range", &json!({"key": "AA==", "range_end": "AA=="}));
        all["kvs"].as_array().expect("a list").iter().map(|pair| pair["key"].clone()).collect::<Vec<_>>()
    };
    wait_until("the put of the client that waits is executed", || keys().contains(&json!("Zg==")));
    assert_eq!(keys(), ["YQ==", "Zg=="]);
}

#[test]
fn clients_that_have_left_a_paused_follower_or_leader_change_nothing() {
    let mut nodes = Nodes::new("pause-cluster", 3).with_election_timeout(ELECTION_TIMEOUT_MS).started();
    for role in ["follower", "leader"] {
        let (leader, followers) = nodes.roles();
        let (paused, other) = if role == "leader" { (leader, followers[0]) } else { (followers[0], leader) };
        let [value, early, late, elsewhere, served] =
            ["value", "early", "late", "elsewhere", "served"].map(|key| format!("{role}:{key}"));
        let mut patient = blocked(&nodes, paused, &served);
        let waiting = [blocked(&nodes, paused, &early), blocked(&nodes, other, &elsewhere)];

        pause(&mut nodes, paused);
        drop(waiting);
        send_and_leave(nodes.client(paused), &["SET", &value, "old"]);
        send_and_leave(nodes.client(paused), &["BRPOP", &late, "0"]);
        exceed_election_timeout();
        wait_until("another node leads", || {
            !["none", &paused.to_string()].contains(&&*nodes.info(other, "leader"))
        });
        [&elsewhere, &early, &late, &served].into_iter().for_each(|key| push(&nodes, other, key));
        assert_eq!(nodes.client(other).run(&["SET", &value, "new"]), Reply::ok());
        nodes.signal(paused, "CONT");

        assert_eq!(
            patient.read_reply().expect("a reply"),
            Reply::Array(vec![Reply::bulk(&served), Reply::bulk("job")])
        );
        // This write follows all that the node has read after its pause.
        let mut client = nodes.client(paused);
        assert_eq!(client.run(&["SET", "last", role]), Reply::ok());
        let lengths = [&early, &late, &elsewhere].map(|key| client.run(&["LLEN", key]));
        assert_eq!(
            (client.run(&["GET", &value]), lengths),
            (Reply::bulk("new"), [1, 1, 1].map(Reply::Integer)),
            "{role}"
        );
    }
}

/// With two nodes, no other leader can be elected during the pause.
#[test]
fn a_paused_leader_does_not_execute_forwarded_writes_of_clients_that_have_left() {
    let mut nodes = Nodes::new("pause-forwarded", 2).with_election_timeout(ELECTION_TIMEOUT_MS).started();
    let (leader, followers) = nodes.roles();
    assert_eq!(nodes.client(followers[0]).run(&["SET", "first", "1"]), Reply::ok());
    pause(&mut nodes, leader);
    send_and_leave(nodes.client(followers[0]), &["SET", "late", "1"]);
    exceed_election_timeout();
    nodes.signal(leader, "CONT");
    assert_eq!(nodes.client(followers[0]).run(&["SET", "last", "1"]), Reply::ok());
    assert_eq!(keys(&nodes, leader, "late"), []);
}
