//! Clients that announce long arguments, send incomplete commands, do not read replies, or send garbage.
//!
//! The node must not crash, must keep serving well-behaved clients, and must limit the memory for each
//! connection.

use std::assert_matches;
use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::{Nodes, wait_until};

/// A well-behaved client on another connection, which checks its replies during the test.
struct Witness {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<u64>,
}

impl Witness {
    fn start(nodes: &Nodes, id: u16) -> Witness {
        let (mut client, stop) = (nodes.client(id), Arc::new(AtomicBool::new(false)));
        let is_over = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let mut number = 0;
            while !is_over.load(Ordering::SeqCst) {
                number += 1;
                let value = number.to_string();
                assert_eq!(client.run(&["SET", "witness", &value]), Reply::ok());
                assert_eq!(client.run(&["GET", "witness"]), Reply::bulk(&value));
                thread::sleep(Duration::from_millis(1));
            }
            number
        });
        Witness { stop, thread }
    }

    fn end(self) {
        self.stop.store(true, Ordering::SeqCst);
        assert!(self.thread.join().expect("it received correct replies") > 0);
    }
}

#[test]
fn arguments_that_are_too_long_are_rejected_before_they_arrive() {
    let mut nodes = Nodes::new("too-long", 1).started();
    let witness = Witness::start(&nodes, 1);
    let process = nodes.process(1);
    let before = figures::resident(process);
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "k", &"x".repeat(1 << 20)]), Reply::ok());
    assert_matches!(client.run(&["SET", &"k".repeat((64 << 10) + 1), "v"]), Reply::Error(_));
    assert_eq!(client.run(&["STRLEN", "k"]), Reply::Integer(1 << 20), "a key too long is only an error");
    for header in [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2147483648\r\n".to_owned(),
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9223372036854775808\r\n".to_owned(),
        "*3\r\n$3\r\nSET\r\n$-5\r\n".to_owned(),
        "*1048577\r\n".to_owned(),
        "*2147483648\r\n".to_owned(),
        "*9223372036854775808\r\n".to_owned(),
        "*1\r\n:4\r\n".to_owned(),
        "x".repeat((64 << 10) + 1),
    ] {
        let mut client = nodes.client(1);
        // The node may close the connection before it has read everything.
        let _ = client.send(header.as_bytes());
        let answer = client.read_reply().expect("a reply");
        assert!(answer.is_error("ERR Protocol error"), "{header:.40}: {answer:?}");
        assert!(client.is_closed(), "{header:.40}");
    }
    witness.end();
    let grown = figures::resident(process).saturating_sub(before);
    assert!(grown < 24 << 20, "{grown} bytes");
}

#[test]
fn an_oversized_request_gets_an_error_with_the_limit_and_the_connection_stays_usable() {
    let mut nodes = Nodes::new("oversized", 1).started();
    let process = nodes.process(1);
    let before = figures::resident(process);
    let mut client = nodes.client(1);
    let value = "x".repeat(17_000_000);
    for _ in 0..3 {
        let answer = client.run(&["SET", "k", &value]);
        assert!(answer.is_error("ERR nothing was done: an argument of 17000000 bytes"), "{answer:?}");
        let Reply::Error(text) = answer else { panic!("an error") };
        assert!(text.contains("16777216") && text.contains("value-bytes-max"), "{text}");
        assert_eq!(client.run(&["GET", "k"]), Reply::Nil);
    }
    let grown = figures::resident(process).saturating_sub(before);
    // An I/O thread may use 16 MiB for its buffers, but that would hide a buffered value. One connection has
    // only a small part of it, and the allocator keeps a few MiB that the node's thread has freed.
    let bound = if figures::io_threads(process) == 0 { 3 << 20 } else { 8 << 20 };
    assert!(grown < bound, "the node buffers none of it: {grown} bytes");
    let million = "x".repeat(1_000_000);
    let pairs: Vec<&str> = std::iter::once("MSET").chain([million.as_str(); 80]).collect();
    let answer = client.run(&pairs);
    assert!(answer.is_error("ERR nothing was done: a request of"), "{answer:?}");
    // Replies keep their order in a pipeline and in a transaction.
    let commands = [&["MULTI"][..], &["SET", "k", &value], &["SET", "k", "v"], &["EXEC"], &["PING"]];
    let bytes: Vec<u8> = commands.iter().flat_map(|words| command(words)).collect();
    client.send(&bytes).expect("the node reads all of it");
    let answers: Vec<Reply> = commands.iter().map(|_| client.read_reply().expect("a reply")).collect();
    assert_eq!([&answers[0], &answers[4]], [&Reply::ok(), &Reply::Status("PONG".to_owned())]);
    assert!(answers[1].is_error("ERR nothing was done") && answers[3].is_error("EXECABORT"), "{answers:?}");
}

#[test]
fn a_protocol_error_reaches_a_client_that_still_sends() {
    let nodes = Nodes::for_clients("still-sending").started();
    for length in ["2147483648", "9223372036854775808"] {
        let mut client = nodes.client(1);
        client
            .send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${length}\r\n").as_bytes())
            .expect("the socket accepts the request");
        client.send(&[b'x'; 5_000_000]).expect("the node continues to read");
        let answer = client.read_reply().expect("a reply");
        assert!(answer.is_error("ERR Protocol error: invalid bulk length"), "{answer:?}");
        assert!(client.is_closed());
    }
}

#[test]
fn incomplete_and_fragmented_commands_do_not_affect_other_clients() {
    let nodes = Nodes::for_clients("half").started();
    let witness = Witness::start(&nodes, 1);
    let mut half = nodes.client(1);
    half.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\nabc").expect("the socket accepts the request");
    let mut slow = nodes.client(1);
    for byte in command(&["SET", "slow", "value"]) {
        slow.send(&[byte]).expect("the socket accepts the request");
        thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(slow.read_reply().expect("a reply"), Reply::ok());
    assert_eq!(slow.run(&["GET", "k"]), Reply::Nil);
    half.send(b"defghij\r\n").expect("the socket accepts the request");
    assert_eq!(half.read_reply().expect("a reply"), Reply::ok());
    assert_eq!(slow.run(&["GET", "k"]), Reply::bulk("abcdefghij"));
    witness.end();
}

#[test]
fn a_client_that_closes_its_sending_side_still_gets_its_replies() {
    let nodes = Nodes::for_clients("closing").started();
    for commands in ["SET k v\r\nGET k\r\n", "PING\r\n"] {
        let mut client = nodes.client(1);
        client.send(commands.as_bytes()).expect("the socket accepts the request");
        client.stream().shutdown(Shutdown::Write).expect("a socket");
        let answers: Vec<Reply> = commands.lines().map(|_| client.read_reply().expect("a reply")).collect();
        assert!(answers.iter().all(|answer| !matches!(answer, Reply::Error(_))), "{answers:?}");
        assert!(client.is_closed());
    }
}

#[test]
fn garbage_causes_an_error_and_closes_the_connection() {
    let nodes = Nodes::for_clients("garbage-client").started();
    let witness = Witness::start(&nodes, 1);
    let mut client = nodes.client(1);
    client
        .send(b"SET inline 'a b'\r\nGET inline\r\n\r\n*0\r\nPING\r\n")
        .expect("the socket accepts the request");
    let answers: Vec<Reply> = (0..3).map(|_| client.read_reply().expect("a reply")).collect();
    assert_eq!(answers, [Reply::ok(), Reply::bulk("a b"), Reply::Status("PONG".to_owned())]);
    let good = [command(&["SET", "before", "v"]), command(&["GET", "before"])].concat();
    client.send(&[good.as_slice(), b"*1\r\n?what\r\n"].concat()).expect("the socket accepts the request");
    assert_eq!(client.read_reply().expect("a reply"), Reply::ok());
    assert_eq!(client.read_reply().expect("a reply"), Reply::bulk("v"));
    assert!(client.read_reply().expect("a reply").is_error("ERR Protocol error"));
    assert!(client.is_closed());
    let mut client = nodes.client(1);
    client.send(b"SET parting v\r\nQUIT\r\nSET parting w\r\n").expect("the socket accepts the request");
    assert_eq!(
        [client.read_reply().expect("a reply"), client.read_reply().expect("a reply")],
        [Reply::ok(), Reply::ok()]
    );
    assert!(client.is_closed());
    assert_eq!(nodes.client(1).run(&["GET", "parting"]), Reply::bulk("v"));
    let mut seed = 1_u64;
    for round in 0..200 {
        let mut client = nodes.client(1);
        let bytes: Vec<u8> = (0..round * 7 + 1)
            .map(|_| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (seed >> 56).to_le_bytes()[0]
            })
            .collect();
        let _ = client.send(&bytes);
    }
    witness.end();
}

/// Sends bytes on another thread, because replies must be read at the same time.
fn send_beside(client: &Client, bytes: Vec<u8>) -> JoinHandle<()> {
    let mut writer = client.stream().try_clone().expect("a second handle");
    thread::spawn(move || writer.write_all(&bytes).expect("all is taken in the end"))
}

#[test]
fn long_pipelines_are_answered_in_order() {
    let mut nodes = Nodes::new("pipeline", 1).with_long_timeouts().started();
    let witness = Witness::start(&nodes, 1);
    let process = nodes.process(1);
    let mut client = nodes.client(1);
    let count = 100_000;
    let thread = send_beside(&client, command(&["INCR", "n"]).repeat(count));
    for number in 1..=count {
        assert_eq!(
            client.read_reply().expect("a reply"),
            Reply::Integer(number.try_into().expect("a small number"))
        );
    }
    thread.join().expect("the socket accepts everything");
    // Fifty megabytes, most of which the node must not buffer.
    let (before, mut highest) = (figures::resident(process), 0);
    let thread = send_beside(&client, command(&["SET", "k", &"v".repeat(1_000)]).repeat(count / 2));
    for number in 0..count / 2 {
        assert_eq!(client.read_reply().expect("a reply"), Reply::ok());
        if number % 1_000 == 0 {
            highest = highest.max(figures::resident(process));
        }
    }
    thread.join().expect("the socket accepts everything");
    witness.end();
    let grown = highest.saturating_sub(before);
    println!("a pipeline of 50 MB: grown by {} KiB at most", grown >> 10);
    assert!(grown < 24 << 20, "{grown} bytes");
}

#[test]
fn replies_to_a_client_that_does_not_read_are_limited_and_not_lost() {
    let mut nodes = Nodes::new("deaf", 1).started();
    let witness = Witness::start(&nodes, 1);
    let process = nodes.process(1);
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "large", &"x".repeat(10_000)]), Reply::ok());
    let before = figures::resident(process);
    let count = 20_000;
    let thread = send_beside(&client, command(&["GET", "large"]).repeat(count));
    thread::sleep(Duration::from_millis(700));
    let grown = figures::resident(process).saturating_sub(before);
    println!("20,000 answers of 10 kB, none read: grown by {} KiB", grown >> 10);
    assert!(grown < 8 << 20, "{grown} bytes");
    // The last commands were received long ago, and nothing follows. They must still be executed.
    for _ in 0..count {
        let Reply::Bulk(bytes) = client.read_reply().expect("a reply") else { panic!("a text") };
        assert_eq!(bytes.len(), 10_000);
    }
    thread.join().expect("the socket accepts everything");
    // A short pipeline that requests 500 MB of replies, which must not be created at once.
    assert_eq!(client.run(&["SET", "large", &"x".repeat(1 << 20)]), Reply::ok());
    let before = figures::resident(process);
    client.send(&command(&["GET", "large"]).repeat(500)).expect("the socket accepts the request");
    thread::sleep(Duration::from_millis(500));
    let grown = figures::resident(process).saturating_sub(before);
    println!("500 answers of 1 MiB, none read: grown by {} KiB", grown >> 10);
    assert!(grown < 8 << 20, "{grown} bytes");
    witness.end();
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn large_transactions_are_executed_up_to_a_limit() {
    let nodes = Nodes::new("large-multi", 3).with_long_timeouts().started();
    let follower = nodes.followers()[0];
    let witness = Witness::start(&nodes, follower);
    let mut client = nodes.client(follower);
    let transaction = |count: usize, inner: &[&str]| {
        [command(&["MULTI"]), command(inner).repeat(count), command(&["EXEC"])].concat()
    };
    let last_reply = |client: &mut Client, count: usize| {
        let replies: Vec<Reply> = (0..count).map(|_| client.read_reply().expect("a reply")).collect();
        replies.into_iter().last().expect("not empty")
    };
    // Like redis-py, this sends everything before it reads.
    client.send(&transaction(200_000, &["INCR", "n"])).expect("the socket accepts the request");
    let Reply::Array(values) = last_reply(&mut client, 200_002) else { panic!("a list") };
    assert_eq!(values.last(), Some(&Reply::Integer(200_000)));
    for (count, value) in [(500_001, "v".to_owned()), (80, "v".repeat(1 << 20))] {
        let thread = send_beside(&client, transaction(count, &["SET", "k", &value]));
        let last = last_reply(&mut client, count + 2);
        thread.join().expect("the socket accepts everything");
        assert!(last.is_error("EXECABORT"), "{last:?}");
    }
    assert_eq!(client.run(&["GET", "k"]), Reply::Nil, "nothing of it was done");
    let keys: Vec<String> = (0..100_000).map(|number| format!("key:{number}")).collect();
    let watch: Vec<&str> = std::iter::once("WATCH").chain(keys.iter().map(String::as_str)).collect();
    assert_matches!(client.run(&watch), Reply::Error(_));
    witness.end();
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_command_can_have_a_million_arguments() {
    let nodes = Nodes::new("many-arguments", 3).with_long_timeouts().started();
    let mut client = nodes.client(nodes.followers()[0]);
    let keys: Vec<String> = (0..1_000_000).map(|number| format!("cache::products::{number:012}")).collect();
    assert_eq!(client.run(&["SET", &keys[999_999], "v"]), Reply::ok());
    let mut run = |name: &str| client.run(&[vec![name], keys.iter().map(String::as_str).collect()].concat());
    let Reply::Array(values) = run("MGET") else { panic!("a list") };
    assert_eq!((values.len(), values.last()), (1_000_000, Some(&Reply::bulk("v"))));
    assert_eq!(run("DEL"), Reply::Integer(1));
}

#[test]
fn followers_forward_large_replies() {
    let nodes = Nodes::new("long-answers", 3).with_long_timeouts().started();
    let (leader, follower) = (nodes.leader(), nodes.followers()[0]);
    let witness = Witness::start(&nodes, leader);
    let (mut client, value) = (nodes.client(follower), "x".repeat(1 << 20));
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());
    let twelve: Vec<&str> = std::iter::once("MGET").chain([("k"); 12]).collect();
    let Reply::Array(values) = client.run(&twelve) else { panic!("a list") };
    assert!(values.len() == 12 && values.iter().all(|found| *found == Reply::bulk(&value)));
    // Forty megabytes in one pipeline, which do not fit into a frame.
    client.send(&command(&["GET", "k"]).repeat(40)).expect("the socket accepts the request");
    for _ in 0..40 {
        let answer = client.read_reply().expect("a reply");
        assert!(answer == Reply::bulk(&value) || answer.is_error("ERR the answer is too long"));
    }
    assert_eq!(client.run(&["GET", "k"]), Reply::bulk(&value));
    witness.end();
}

#[test]
fn a_request_with_an_id_in_a_pipeline_is_executed_separately() {
    let nodes = Nodes::for_clients("once").started();
    let mut client = nodes.client(1);
    let pipeline =
        [command(&["ONCE", "token", "INCR", "n"]), command(&["INCR", "m"]), command(&["GET", "n"])].concat();
    for round in 1..=3 {
        client.send(&pipeline).expect("the socket accepts the request");
        let replies: Vec<Reply> = (0..3).map(|_| client.read_reply().expect("a reply")).collect();
        assert_eq!(replies, [Reply::Integer(1), Reply::Integer(round), Reply::bulk("1")]);
    }
}

#[test]
fn garbage_on_the_peer_port_does_not_keep_peers_from_connecting() {
    let mut nodes = Nodes::new("garbage-peer", 3).with_long_timeouts().started();
    let leader = nodes.leader();
    let follower = nodes.followers()[0];
    nodes.kill(follower);
    let port = nodes.folder.join(format!("p{leader}"));
    let strangers: Vec<UnixStream> = (0..600)
        .map(|number: usize| {
            let mut stream = UnixStream::connect(&port).expect("the node listens");
            // Some connections send nothing, some garbage, and some only the start of a frame.
            let words: [&[u8]; 3] = [b"GET / HTTP/1.1\r\n\r\n01234567890123456789", b"", &[9; 3]];
            let _ = stream.write_all(words[number.div_ceil(100).min(2)]);
            stream
        })
        .collect();
    nodes.restart(follower);
    let mut client = nodes.client(follower);
    wait_until("the follower takes writes", || client.run(&["SET", "k", "v"]) == Reply::ok());
    wait_until("the follower follows", || nodes.info(follower, "commit") == nodes.info(leader, "commit"));
    assert_eq!(nodes.leader(), leader, "the leader is the same");
    drop(strangers);
}

#[test]
fn the_slow_log_describes_batches_that_begin_with_too_few_arguments() {
    let nodes = Nodes::for_clients("slow-log-arity").started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]), Reply::ok());
    for row in &quorate_commands::COMMANDS {
        let mut words: Vec<&str> = row.name.split('|').collect();
        while !row.accepts(words.len()) {
            client.send(&[command(&words), command(&["SET", "a", "1"])].concat()).expect("the node runs");
            assert!(client.read_reply().expect("the node runs").is_error("ERR "), "{words:?}");
            assert_eq!(client.read_reply().expect("the node runs"), Reply::ok(), "{words:?}");
            words.push("x");
        }
    }
}
