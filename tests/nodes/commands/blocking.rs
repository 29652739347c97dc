//! Commands that wait for an element, on all nodes: order, disconnected clients, and a change of the leader.

use std::thread;
use std::time::Duration;

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_until};

/// A client of a node that waits for an element of these lists.
fn waiting(nodes: &Nodes, id: u16, words: &[&str]) -> Client {
    let before = blocked(nodes, id);
    let mut client = nodes.client(id);
    client.send(&command(words)).expect("the node listens");
    wait_until("the client waits", || blocked(nodes, id) > before);
    client
}

fn blocked(nodes: &Nodes, id: u16) -> usize {
    nodes.info(id, "blocked_clients").parse().expect("a number")
}

/// The reply of BLPOP.
fn element(key: &str, value: &str) -> Reply {
    Reply::Array(vec![Reply::bulk(key), Reply::bulk(value)])
}

#[test]
fn clients_of_all_nodes_are_served_in_the_order_of_their_arrival() {
    let nodes = Nodes::new("blocking-order", 3).with_long_timeouts().started();
    let mut clients: Vec<Client> =
        (0..9).map(|place| waiting(&nodes, 1 + place % 3, &["BLPOP", "q", "0"])).collect();
    let mut producer = nodes.client(2);
    assert_eq!(producer.run(&["RPUSH", "q", "0", "1", "2"]), Reply::Integer(3));
    assert_eq!(producer.run(&["LLEN", "q"]), Reply::Integer(0), "no other client sees the elements");
    (3..9).for_each(|number| drop(producer.run(&["RPUSH", "q", &number.to_string()])));
    for (number, client) in clients.iter_mut().enumerate() {
        let reply = client.read_reply().expect("an element");
        assert_eq!(reply, element("q", &number.to_string()));
    }
}

#[test]
fn an_idle_worker_keeps_waiting_when_the_leader_fails() {
    let mut nodes = Nodes::new("blocking-idle", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let [_lost, mut worker] = [leader, followers[0]].map(|id| {
        let mut worker = nodes.client(id);
        wait_until("a timeout needs no log entry", || {
            let before = nodes.info(leader, "commit");
            !worker.run(&["BLPOP", "q", "0.01"]).is_error("") && nodes.info(leader, "commit") == before
        });
        worker.send(&command(&["BLPOP", "q", "600"])).expect("the node listens");
        wait_until("the worker waits", || blocked(&nodes, id) == 1);
        worker
    });
    nodes.kill(leader);
    nodes.leader();
    wait_until("the new leader accepts writes", || {
        !nodes.client(followers[1]).run(&["SET", "k", "v"]).is_error("")
    });
    assert_eq!(nodes.client(followers[1]).run(&["RPUSH", "q", "a"]), Reply::Integer(1));
    assert_eq!(worker.read_reply().expect("an element"), element("q", "a"));
}

#[test]
fn a_change_of_the_leader_is_invisible_to_clients_that_wait() {
    let mut nodes = Nodes::new("blocking-leader", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let mut first = waiting(&nodes, followers[0], &["BLPOP", "q", "0"]);
    let mut lost = waiting(&nodes, leader, &["BLPOP", "q", "0"]);
    let mut second = waiting(&nodes, followers[1], &["BLMOVE", "q", "done", "LEFT", "RIGHT", "0"]);
    let mut third = waiting(&nodes, followers[0], &["BLPOP", "q", "0"]);
    nodes.kill(leader);
    assert!(lost.is_closed());
    let new = nodes.leader();
    // The client of the killed node has left the queue.
    let mut producer = nodes.client(new);
    for value in ["1", "2", "3"] {
        producer.run(&["RPUSH", "q", value]);
    }
    assert_eq!(first.read_reply().expect("an element"), element("q", "1"));
    assert_eq!(second.read_reply().expect("an element"), Reply::bulk("2"));
    assert_eq!(third.read_reply().expect("an element"), element("q", "3"));
    assert_eq!(producer.run(&["LRANGE", "done", "0", "-1"]), Reply::Array(vec![Reply::bulk("2")]));
}

#[test]
fn a_disconnected_client_takes_nothing() {
    let mut nodes = Nodes::new("blocking-gone", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    for id in [leader, followers[0]] {
        drop(waiting(&nodes, id, &["BLPOP", "q", "0"]));
        wait_until("the node notices it", || blocked(&nodes, id) == 0);
    }
    let _killed = waiting(&nodes, followers[0], &["BLPOP", "q", "0"]);
    nodes.kill(followers[0]);
    let mut last = waiting(&nodes, followers[1], &["BLPOP", "q", "0"]);
    nodes.client(leader).run(&["RPUSH", "q", "x", "y"]);
    assert_eq!(last.read_reply().expect("an element"), element("q", "x"));
    assert_eq!(nodes.client(leader).run(&["LPOP", "q"]), Reply::bulk("y"));
}

#[test]
fn a_node_that_shuts_down_disconnects_its_blocked_clients() {
    let mut nodes = Nodes::new("blocking-stop", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    for id in [followers[0], leader] {
        let mut client = waiting(&nodes, id, &["BLPOP", "q", "0"]);
        nodes.signal(id, "TERM");
        // Libraries reconnect after that, but not after an error reply.
        assert_eq!(client.read_reply().map_err(|error| error.kind()), Err(std::io::ErrorKind::UnexpectedEof));
        assert_eq!(nodes.wait_for_exit(id).0, Some(0));
        if id == followers[0] {
            nodes.restart(id);
        }
    }
    assert_eq!(nodes.client(followers[1]).run(&["RPUSH", "q", "x"]), Reply::Integer(1));
    assert_eq!(nodes.client(followers[1]).run(&["LPOP", "q"]), Reply::bulk("x"));
}

#[test]
fn wait_returns_the_number_of_nodes_that_have_the_writes() {
    let mut nodes = Nodes::new("wait", 3).with_long_timeouts().started();
    let is_active = || (1..=3).all(|id| nodes.has_latest_version(id));
    wait_until("the cluster version that WAIT needs is active", is_active);
    let followers = nodes.followers();
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
        assert_eq!(client.run(&["WAIT", "2", "0"]), Reply::Integer(2));
        assert_eq!(client.run(&["WAIT", "1", "0"]), Reply::Integer(1));
    }
    nodes.kill(followers[0]);
    let mut client = nodes.client(followers[1]);
    assert_eq!(client.run(&["SET", "k", "w"]), Reply::ok());
    assert_eq!(client.run(&["WAIT", "2", "50"]), Reply::Integer(1));
    client.send(&command(&["WAIT", "2", "0"])).expect("the node listens");
    thread::sleep(Duration::from_millis(100));
    nodes.restart(followers[0]);
    assert_eq!(client.read_reply().expect("a number"), Reply::Integer(2));
}

#[test]
fn many_clients_that_wait_use_no_processor_time_and_write_nothing() {
    const CLIENTS: usize = 900;
    let mut nodes = Nodes::new("blocking-many", 3).started();
    let follower = nodes.followers()[0];
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| nodes.client(follower)).collect();
    for client in &mut clients {
        client.send(&command(&["BLPOP", "q", "0"])).expect("the node listens");
    }
    wait_until("all clients wait", || blocked(&nodes, follower) == CLIENTS);
    let processes: Vec<u32> = (1..=3).map(|id| nodes.process(id)).collect();
    // An election, or work that the clients have caused before, can disturb a measurement.
    wait_until("for 2 s, no node writes or works much", || {
        let used = figures::used_during(Duration::from_secs(2), &processes);
        println!("{CLIENTS} clients wait for 2 s: bytes written and ms worked: {used:?}");
        used.iter().all(|(written, worked)| *written == 0 && *worked <= 60)
    });
}

/// Replies that clients see, as one text. `connect` returns a new connection to the server.
fn conversation(connect: &dyn Fn() -> Client) -> String {
    let (mut one, mut other) = (connect(), connect());
    let mut text = String::new();
    let mut note = |what: &str, reply: Reply| text += &format!("{what}: {reply:?}\n");
    let Reply::Integer(id) = other.run(&["CLIENT", "ID"]) else { panic!("an id") };
    let id = id.to_string();
    let await_blocked = |client: &mut Client, count: usize| {
        wait_until("a client waits", || {
            let Reply::Bulk(info) = client.run(&["INFO", "clients"]) else { return false };
            String::from_utf8_lossy(&info).contains(&format!("blocked_clients:{count}\r\n"))
        });
    };
    for end in [&["TIMEOUT"][..], &["ERROR"], &[]] {
        for words in [&["BLPOP", "a", "b", "0"][..], &["BLMOVE", "a", "b", "LEFT", "LEFT", "0"]] {
            other.send(&command(words)).expect("the server listens");
            await_blocked(&mut one, 1);
            let Reply::Bulk(list) = one.run(&["CLIENT", "LIST", "ID", &id]) else { panic!("a list") };
            assert!(String::from_utf8_lossy(&list).contains(" flags=b"), "{words:?}");
            note("unblock", one.run(&[&["CLIENT", "UNBLOCK", &id][..], end].concat()));
            note("unblocked", other.read_reply().expect("a reply"));
            note("again", one.run(&["CLIENT", "UNBLOCK", &id]));
        }
    }
    for words in [
        &["CLIENT", "UNBLOCK", "x"][..],
        &["CLIENT", "UNBLOCK", "1", "x"],
        &["CLIENT", "unblock", "1", "TIMEOUT", "x"],
        &["BLPOP", "a", "0.01"],
        &["BLMOVE", "a", "b", "LEFT", "LEFT", "0.01"],
        &["BLPOP", "a", "x"],
        &["BZMPOP", "0.01", "1", "a", "MIN"],
        &["MULTI"],
        &["BLPOP", "a", "0"],
        &["BLMOVE", "a", "b", "LEFT", "LEFT", "0"],
        &["RPUSH", "a", "1", "2"],
        &["BRPOP", "a", "0"],
        &["EXEC"],
    ] {
        note(&words.join(" "), one.run(words));
    }
    // Replies of a pipeline are in order, and commands after the one that waits are executed later.
    let pipeline = [&["SET", "k", "1"][..], &["BLPOP", "q", "0"], &["GET", "k"]].map(command);
    other.send(&pipeline.concat()).expect("the server listens");
    await_blocked(&mut one, 1);
    note("before", other.read_reply().expect("a reply"));
    one.run(&["SET", "k", "2"]);
    note("push", one.run(&["RPUSH", "q", "x"]));
    note("element", other.read_reply().expect("a reply"));
    note("after", other.read_reply().expect("a reply"));
    text
}

#[test]
fn clients_that_wait_get_the_replies_of_redis() {
    let nodes = Nodes::new("blocking-redis", 3).with_long_timeouts().started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let expected = conversation(&|| redis.client());
    for id in [nodes.leader(), nodes.followers()[0]] {
        nodes.client(id).run(&["FLUSHALL"]);
        assert_eq!(conversation(&|| nodes.client(id)), expected, "node {id}");
    }
}
