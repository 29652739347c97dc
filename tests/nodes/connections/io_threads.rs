//! Nodes with four I/O threads. `QUORATE_IO_THREADS=4` runs all other tests with them, too.

use std::assert_matches;
use std::io::Read;
use std::net::Shutdown;
use std::thread;
use std::time::Duration;

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::{Nodes, wait_until};

fn nodes(name: &str, size: u16) -> Nodes {
    Nodes::new(name, size).with(&["--io-threads", "4"]).with_long_timeouts()
}

/// A client that has sent ECHO and QUIT and has not read the replies. The node has closed the connection, but
/// usually the rest of the replies is still in an I/O thread, because a Unix socket takes only about 200 kB.
fn client_with_unread_rest(nodes: &Nodes, value: &str) -> Client {
    let mut client = nodes.client(1);
    client.send(&[command(&["ECHO", value]), command(&["QUIT"])].concat()).expect("the node reads");
    wait_until("the node has closed the connection", || nodes.info(1, "connected_clients") == "1");
    client
}

#[test]
fn each_client_gets_its_replies_in_order_and_idle_threads_sleep() {
    let mut nodes = nodes("io-order", 3).started();
    thread::scope(|scope| {
        for number in 0..12 {
            let mut client = nodes.client(1 + number % 3);
            scope.spawn(move || {
                // Lengths on both sides of the limits of a window.
                let lengths = [1, 5_000, 9_000, 20, 300_000, 0].into_iter().cycle().take(30);
                let values: Vec<String> =
                    lengths.zip('A'..).map(|(length, letter)| letter.to_string().repeat(length)).collect();
                let key = format!("key{number}");
                for value in &values {
                    let both = [command(&["SET", &key, value]), command(&["GET", &key])];
                    client.send(&both.concat()).expect("the node reads");
                }
                for value in &values {
                    assert_eq!(client.read_reply().expect("a reply"), Reply::ok());
                    assert_eq!(client.read_reply().expect("a reply"), Reply::bulk(value));
                }
            });
        }
    });
    let process = nodes.process(1);
    assert_eq!(figures::io_threads(process), 4);
    wait_until("no thread is in a busy loop", || {
        figures::used_during(Duration::from_millis(500), &[process])[0].1 < 50
    });
}

#[test]
fn a_client_that_does_not_read_delays_no_other_and_can_be_killed() {
    let mut nodes = nodes("io-kill", 1).started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "large", &"x".repeat(100_000)]), Reply::ok());
    let before = figures::resident(nodes.process(1));
    // Each thread has some of them.
    let mut greedy: Vec<Client> = (0..40).map(|_| nodes.client(1)).collect();
    for client in &mut greedy {
        client.send(&command(&["GET", "large"]).repeat(1_000)).expect("the node reads");
    }
    for _ in 0..8 {
        assert_eq!(nodes.client(1).run(&["GET", "large"]), Reply::bulk("x".repeat(100_000)));
    }
    let growth = figures::resident(nodes.process(1)).saturating_sub(before);
    assert!(growth < 100 << 20, "{growth} bytes, for 4 GB of replies");
    assert_matches!(client.run(&["CLIENT", "KILL", "TYPE", "normal"]), Reply::Integer(40..));
    for client in &mut greedy {
        let mut replies = Vec::new();
        // The connection may be reset, too.
        let _ = client.stream().read_to_end(&mut replies);
        assert!(replies.len() < 1 << 20, "{} bytes", replies.len());
        assert!(client.is_closed());
    }
}

#[test]
fn a_blocked_client_that_has_disconnected_gets_no_element() {
    let nodes = nodes("io-blocked", 1).started();
    let mut blocked = nodes.client(1);
    blocked.send(&command(&["BLPOP", "list", "0"])).expect("the node reads");
    wait_until("it is blocked", || nodes.info(1, "blocked_clients") == "1");
    // The node reads none of this, so only an event shows the end of the connection.
    blocked.send(&command(&["PING"]).repeat(5_000)).expect("the socket has room");
    drop(blocked);
    wait_until("it has left", || nodes.info(1, "blocked_clients") == "0");
    let mut client = nodes.client(1);
    client.run(&["RPUSH", "list", "element"]);
    assert_eq!(client.run(&["LPOP", "list"]), Reply::bulk("element"));
}

#[test]
fn a_disconnect_counts_before_a_later_push_through_another_thread() {
    let nodes = nodes("io-departure", 1).started();
    let mut producer = nodes.client(1);
    // It is a race, so each round has blocked clients on all threads.
    for round in 0..60 {
        let mut blocked = [(); 16].map(|()| nodes.client(1));
        for client in &mut blocked {
            client.send(&command(&["BLPOP", "list", "0"])).expect("the node reads");
        }
        wait_until("they are blocked", || nodes.info(1, "blocked_clients") == "16");
        drop(blocked);
        producer.run(&["RPUSH", "list", "element"]);
        assert_eq!(producer.run(&["LPOP", "list"]), Reply::bulk("element"), "round {round}");
    }
}

#[test]
fn a_client_that_has_closed_its_side_gets_all_replies_while_another_is_blocked() {
    let (nodes, value) = (nodes("io-half-closed", 1).started(), "x".repeat(100_000));
    let (mut blocked, mut client) = (nodes.client(1), nodes.client(1));
    blocked.send(&command(&["BLPOP", "list", "0"])).expect("the node reads");
    wait_until("it is blocked", || nodes.info(1, "blocked_clients") == "1");
    assert_eq!(client.run(&["SET", "large", &value]), Reply::ok());
    let requests = [command(&["GET", "large"]).repeat(50), command(&["RPUSH", "list", "element"])];
    client.send(&requests.concat()).expect("the node reads");
    client.stream().shutdown(Shutdown::Write).expect("it is connected");
    (0..50).for_each(|_| assert!(client.read_reply().expect("a reply") == Reply::bulk(&value)));
    assert_eq!(client.read_reply().expect("a reply"), Reply::Integer(1));
    assert!(client.is_closed());
    assert_matches!(blocked.read_reply().expect("a reply"), Reply::Array(_));
}

#[test]
fn the_last_replies_arrive_after_quit_and_during_a_shutdown() {
    let (mut nodes, value) = (nodes("io-last", 1).started(), "x".repeat(255_000));
    let mut clients = [(); 2].map(|()| client_with_unread_rest(&nodes, &value));
    for (number, client) in clients.iter_mut().enumerate() {
        if number == 1 {
            nodes.signal(1, "TERM");
            nodes.await_log(1, "shutting down");
        }
        assert_eq!(client.read_reply().expect("a reply"), Reply::bulk(&value));
        assert_eq!(client.read_reply().expect("a reply"), Reply::ok());
        assert!(client.is_closed());
    }
    assert_eq!(nodes.wait_for_exit(1).0, Some(0));
}

#[test]
fn closed_connections_with_unread_replies_do_not_use_up_the_file_descriptors() {
    let (nodes, value) = (nodes("io-descriptors", 1).with_descriptors(170).started(), "x".repeat(255_000));
    let _clients: Vec<Client> = (0..200).map(|_| client_with_unread_rest(&nodes, &value)).collect();
    assert!(!nodes.log(1).contains("cannot accept"), "{}", nodes.log(1));
}
