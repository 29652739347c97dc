//! Requests whose replies are large together, and transactions that depend on many keys.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, TIMEOUT, heavy_test, wait_until};

const VALUE_BYTES: usize = (1 << 20) - 64;

fn one_node(name: &str) -> (Nodes, Client) {
    let nodes = Nodes::for_clients(name).started();
    let client = nodes.client(1);
    (nodes, client)
}

fn send_all(client: &mut Client, commands: &[Vec<String>]) -> Vec<Reply> {
    let bytes: Vec<u8> = commands.iter().flat_map(|words| command(words)).collect();
    client.send(&bytes).expect("the node reads");
    commands.iter().map(|_| client.read_reply().expect("the node answers")).collect()
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

#[test]
fn a_pipeline_gets_all_replies_regardless_of_their_total_size() {
    let (_nodes, mut client) = one_node("large-replies");
    let value = "x".repeat(VALUE_BYTES);
    let keys: Vec<String> = (0..24).map(|number| format!("k{number}")).collect();
    for key in &keys {
        assert_eq!(client.run(&["SET", key, &value]), Reply::ok());
    }
    let mut reads = vec![words("SET x 1")];
    reads.extend(keys.iter().map(|key| vec!["GET".to_owned(), key.clone()]));
    let replies = send_all(&mut client, &reads);
    assert!(replies[1..].iter().all(|reply| *reply == Reply::bulk(&value)), "every GET has its value");
    let deletions: Vec<_> = keys.iter().map(|key| vec!["GETDEL".to_owned(), key.clone()]).collect();
    let replies = send_all(&mut client, &deletions);
    assert!(
        replies.iter().all(|reply| *reply == Reply::bulk(&value)),
        "the reply contains each deleted value"
    );
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(1));
}

/// Connections between nodes are closed after 5 s without an acknowledgement, those of clients are not.
#[test]
fn a_tcp_client_can_pause_while_it_receives_a_large_reply() {
    let nodes = Nodes::for_clients("paused-client").with(&["--client", "tcp:127.0.0.1:0"]).started();
    // Larger than the socket buffers.
    let value = "x".repeat(12 << 20);
    assert_eq!(nodes.client(1).run(&["SET", "k", &value]), Reply::ok());
    let log = nodes.log(1);
    let port = log.split("tcp:127.0.0.1:").nth(1).and_then(|rest| rest.split(';').next());
    let port: u16 = port.and_then(|port| port.parse().ok()).expect("the port is logged");
    let mut client = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    client.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    client.write_all(&command(&["GET", "k"])).expect("the node reads");
    thread::sleep(Duration::from_secs(7));
    let expected = format!("${}\r\n{value}\r\n", value.len());
    let mut reply = vec![0; expected.len()];
    client.read_exact(&mut reply).expect("the connection is open");
    assert!(reply == expected.as_bytes(), "the reply is complete");
}

/// The leader sends all replies to a log entry in one message, whose size is limited.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_transaction_with_large_replies_can_follow_another_large_reply() {
    let _lock = heavy_test();
    let nodes = Nodes::new("large-forwarded", 3).with(&["--value-bytes-max", "64m"]);
    let nodes = nodes.with_election_timeout(10_000).started();
    let mut client = nodes.client(nodes.followers()[0]);
    let value = "x".repeat(60 << 20);
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());
    let commands = ["GETEX k PERSIST", "MULTI", "SET done 1", "GET k", "EXEC"].map(words);
    let mut replies = Vec::new();
    // On a busy machine, the replies may arrive too late.
    wait_until("no command fails", || {
        replies = send_all(&mut client, &commands);
        !replies.iter().any(|reply| matches!(reply, Reply::Error(_)))
    });
    assert!(replies[0] == Reply::bulk(&value));
    assert!(replies[4] == Reply::Array(vec![Reply::ok(), Reply::bulk(&value)]));
}

#[test]
fn a_transaction_with_too_large_replies_reports_that_it_was_executed() {
    let (_nodes, mut client) = one_node("large-transaction");
    assert_eq!(client.run(&["SET", "k", &"x".repeat(VALUE_BYTES)]), Reply::ok());
    let mut commands = vec![words("MULTI"), words("SET done 1")];
    commands.extend((0..40).map(|_| words("GET k")));
    commands.push(words("EXEC"));
    let replies = send_all(&mut client, &commands);
    let Some(Reply::Array(replies)) = replies.last() else { panic!("EXEC has an array") };
    assert_eq!((replies.len(), &replies[0]), (41, &Reply::ok()));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_number_of_watched_keys_is_limited() {
    let (_nodes, mut client) = one_node("many-watched-keys");
    let keys = |count: usize| (0..count).map(|number| format!("{number}"));
    let watch = |count| [vec!["WATCH".to_owned()], keys(count).collect()].concat();
    assert!(client.run(&watch(32_000)).is_error("ERR too many watched keys"));
    let long = "k".repeat(70_000);
    assert!(client.run(&["WATCH", "a", &long]).is_error("ERR key exceeds"));
    for is_changed in [false, true] {
        assert_eq!(client.run(&watch(16_000)), Reply::ok());
        if is_changed {
            assert_eq!(client.run(&["SET", "15999", "new"]), Reply::ok());
        }
        assert_eq!(client.run(&["MULTI"]), Reply::ok());
        assert_eq!(client.run(&["SET", "a", "1"]), Reply::Status("QUEUED".to_owned()));
        let done = if is_changed { Reply::Nil } else { Reply::Array(vec![Reply::ok()]) };
        assert_eq!(client.run(&["EXEC"]), done);
    }
    assert_eq!(client.run(&["MULTI"]), Reply::ok());
    let delete = [vec!["DEL".to_owned()], vec![String::new(); 16_000]].concat();
    let replies: Vec<Reply> = (0..300).map(|_| client.run(&delete)).collect();
    assert!(replies.iter().any(|reply| reply.is_error("ERR the transaction is too large")));
    assert!(client.run(&["EXEC"]).is_error("EXECABORT"));
    assert_eq!(client.run(&["PING"]), Reply::Status("PONG".to_owned()));
}
