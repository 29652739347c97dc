//! MIGRATE, to a real Redis and to a server that the test plays.

use std::assert_matches;
use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};

use crate::client::{Client, Reply, command, read_reply};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_until};

fn cluster(name: &str) -> Nodes {
    let nodes = Nodes::new(name, 3).with_long_timeouts().started();
    wait_until("MIGRATE is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    nodes
}

fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it listens").port().to_string();
    (listener, port)
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn keys_of_all_sizes_arrive_in_redis() {
    let nodes = cluster("migrate");
    let port = listener().1;
    let Some(redis) =
        Redis::start(&nodes, &["--port", &port, "--bind", "127.0.0.1", "--requirepass", "secret"])
    else {
        return;
    };
    let (mut client, mut target) = (nodes.client(nodes.followers()[0]), redis.client());
    for line in ["AUTH secret", "SELECT 5"] {
        assert_eq!(run(&mut target, line), Reply::ok());
    }
    let large = "v".repeat(900_000);
    let mut keys: Vec<String> = (0..600).map(|number| format!("k{number}")).collect();
    let pairs = keys.iter().zip(0..).flat_map(|(key, at)| [&**key, if at % 100 == 0 { &large } else { "v" }]);
    assert_eq!(run(&mut client, "SELECT 2"), Reply::ok());
    assert_eq!(client.run(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>()), Reply::ok());
    assert_eq!(run(&mut client, "HSET h a b"), Reply::Integer(1));
    assert_eq!(run(&mut client, "EXPIRE h 10000"), Reply::Integer(1));

    let mut migrate = |rest: &str| run(&mut client, &format!("MIGRATE 127.0.0.1 {port} {rest}"));
    assert_eq!(migrate("missing 5 60000"), Reply::Status("NOKEY".into()));
    assert!(migrate("h 5 60000").is_error("ERR Target instance replied with error: NOAUTH"));
    assert!(migrate("h 99 60000 AUTH secret").is_error("ERR Target instance replied with error: ERR DB"));
    assert_eq!(migrate("h 5 60000 COPY AUTH2 default secret"), Reply::ok());
    assert!(migrate("h 5 60000 AUTH secret").is_error("ERR Target instance replied with error: BUSYKEY"));
    keys.extend(["h", "missing", "h"].map(String::from));
    assert_eq!(migrate(&format!(" 5 60000 REPLACE AUTH secret KEYS {}", keys.join(" "))), Reply::ok());

    assert_eq!(run(&mut client, "DBSIZE"), Reply::Integer(0));
    assert_eq!(run(&mut target, "DBSIZE"), Reply::Integer(601));
    assert_eq!(run(&mut target, "GET k500"), Reply::bulk(&large));
    assert_matches!(run(&mut target, "TTL h"), Reply::Integer(1..=10_000));
    assert_eq!(run(&mut target, "TTL k1"), Reply::Integer(-1));
    assert_eq!((run(&mut target, "SELECT 0"), run(&mut target, "DBSIZE")), (Reply::ok(), Reply::Integer(0)));
}

#[test]
fn no_key_is_lost_if_it_changes_or_the_target_fails() {
    let nodes = cluster("migrate-faults");
    let (listener, port) = listener();
    let (mut client, mut other) = (nodes.client(1), nodes.client(2));
    // Returns the connection to the node, which has sent RESTORE for both keys.
    let begin = |client: &mut Client| -> TcpStream {
        assert_eq!(run(client, "MSET a 1 b 2"), Reply::ok());
        let request = command(&["MIGRATE", "127.0.0.1", &port, "", "0", "60000", "KEYS", "a", "b"]);
        client.send(&[request, command(&["MGET", "a", "b"])].concat()).expect("the node runs");
        let mut target = BufReader::new(listener.accept().expect("the node connects").0);
        read_reply(&mut target).expect("SELECT");
        target.get_mut().write_all(b"+OK\r\n").expect("the node waits");
        (0..2).for_each(|_| drop(read_reply(&mut target).expect("RESTORE")));
        target.into_inner()
    };
    let end = |client: &mut Client, error: &str, values: [Reply; 2]| {
        let reply = client.read_reply().expect("the node runs");
        assert!(reply.is_error(error), "{reply:?}");
        assert_eq!(client.read_reply().expect("the node runs"), Reply::Array(values.into()));
    };

    let mut target = begin(&mut client);
    assert_eq!(run(&mut other, "SET a new"), Reply::ok());
    target.write_all(b"+OK\r\n+OK\r\n").expect("the node waits");
    end(&mut client, "ERR the target has a copy of the key 'a'", [Reply::bulk("new"), Reply::Nil]);

    begin(&mut client).write_all(b"+OK\r\n").expect("the node waits");
    end(&mut client, "IOERR", [Reply::Nil, Reply::bulk("2")]);

    let mut target = begin(&mut client);
    target.write_all(b"HTTP/1.1 400 Bad Request\r\n").expect("the node waits");
    end(&mut client, "IOERR", [Reply::bulk("1"), Reply::bulk("2")]);

    // First a target that accepts the connection and never replies, then one that refuses the connection.
    let silent = format!("MIGRATE 127.0.0.1 {port} a 0 50");
    assert!(run(&mut client, &silent).is_error("IOERR"));
    drop(listener);
    assert!(run(&mut client, &silent).is_error("IOERR"));
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("1"));
}

#[test]
fn targets_that_do_not_answer_delay_no_other_client_and_no_shutdown() {
    let mut nodes = cluster("migrate-silent");
    let ((listener, port), value) = (listener(), "v".repeat(1_000_000));
    let mut other = nodes.client(1);
    assert_eq!(other.run(&["SET", "large", &value]), Reply::ok());
    // Each of them needs a permit for a large reply, and there are fewer permits.
    let migrate = |_| {
        let mut client = nodes.client(1);
        client
            .send(&command(&["MIGRATE", "127.0.0.1", &port, "large", "0", "600000"]))
            .expect("the node runs");
        (client, listener.accept().expect("the node connects"))
    };
    let waiting: Vec<_> = (0..20).map(migrate).collect();
    assert_eq!(other.run(&["GET", "large"]), Reply::bulk(&value));
    nodes.signal(1, "TERM");
    for (mut client, _target) in waiting {
        assert!(client.read_reply().expect("the node replies before it ends").is_error("UNCERTAIN"));
    }
}
