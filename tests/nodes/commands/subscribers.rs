//! Published messages: on all nodes, after a restart, and with a subscriber that does not read.

use std::io::ErrorKind;
use std::thread;

use crate::client::{Client, Reply, command};
use crate::helpers::lines::cluster;
use crate::nodes::{Nodes, wait_until};

/// A client that has subscribed to the channel `news` on this node.
fn subscriber(nodes: &Nodes, id: u16) -> Client {
    let mut client = nodes.client(id);
    let confirmation = vec![Reply::bulk("subscribe"), Reply::bulk("news"), Reply::Integer(1)];
    assert_eq!(client.run(&["SUBSCRIBE", "news"]), Reply::Array(confirmation));
    client
}

fn next_message(subscriber: &mut Client) -> Vec<u8> {
    match subscriber.read_reply().expect("a message") {
        Reply::Array(mut parts) if parts[..2] == [Reply::bulk("message"), Reply::bulk("news")] => {
            let Some(Reply::Bulk(payload)) = parts.pop() else { panic!("a message has a payload") };
            payload
        }
        other => panic!("{other:?} is not a message"),
    }
}

#[test]
fn all_subscribers_get_the_messages_of_all_nodes_in_the_same_order() {
    const MESSAGES: usize = 100;
    let nodes = Nodes::new("messages", 3).with_long_timeouts().started();
    let mut subscribers = [1, 2, 3].map(|id| subscriber(&nodes, id));
    thread::scope(|scope| {
        for id in [1, 2, 3] {
            let mut client = nodes.client(id);
            scope.spawn(move || {
                for number in 0..MESSAGES {
                    wait_until("the transaction is executed", || {
                        assert_eq!(client.run(&["MULTI"]), Reply::ok());
                        client.run(&["PUBLISH", "news", &format!("{id} {number}")]);
                        client.run(&["SET", &id.to_string(), &number.to_string()]);
                        // After an unknown outcome, the key shows whether it was executed.
                        matches!(client.run_once(&["EXEC"]), Reply::Array(_))
                            || client.run(&["GET", &id.to_string()]) == Reply::bulk(number.to_string())
                    });
                }
            });
        }
    });
    let received = subscribers
        .each_mut()
        .map(|subscriber| (0..3 * MESSAGES).map(|_| next_message(subscriber)).collect::<Vec<_>>());
    assert!(received.iter().all(|messages| *messages == received[0]));
    for id in [1, 2, 3] {
        let prefix = format!("{id} ").into_bytes();
        let own = received[0].iter().filter(|message| message.starts_with(&prefix));
        let wanted = (0..MESSAGES).map(|number| format!("{id} {number}").into_bytes());
        assert!(own.cloned().eq(wanted), "each client's messages are in order, and each comes once");
    }
}

#[test]
fn a_restarted_node_does_not_repeat_messages() {
    let mut nodes = Nodes::new("messages-restart", 3).with_long_timeouts().started();
    let follower = nodes.followers()[0];
    let mut publisher = nodes.client(nodes.leader());
    let mut earlier = subscriber(&nodes, follower);
    for number in 0..100 {
        publisher.run(&["PUBLISH", "news", &format!("old {number}")]);
        assert_eq!(next_message(&mut earlier), format!("old {number}").as_bytes());
    }
    nodes.kill(follower);
    nodes.restart(follower);
    // Until the node has caught up, it disconnects subscribers, because they would miss messages.
    wait_until("a subscriber gets the next message", || {
        let mut subscriber = subscriber(&nodes, follower);
        publisher.run(&["PUBLISH", "news", "new"]);
        let message = match subscriber.read_reply() {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return false,
            message => message.expect("a message"),
        };
        let parts = ["message", "news", "new"].map(Reply::bulk);
        assert_eq!(message, Reply::Array(parts.to_vec()));
        true
    });
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_and_others_miss_nothing() {
    let nodes = Nodes::for_clients("messages-slow").with(&["--subscriber-bytes-max", "1m"]).started();
    let (mut slow, mut reader) = (subscriber(&nodes, 1), subscriber(&nodes, 1));
    let (mut publisher, payload) = (nodes.client(1), "x".repeat(100_000));
    let mut receivers = Vec::new();
    for _ in 0..50 {
        receivers.push(publisher.run(&["PUBLISH", "news", &payload]));
        assert_eq!(next_message(&mut reader), payload.as_bytes());
    }
    assert_eq!((&receivers[0], receivers.last()), (&Reply::Integer(2), Some(&Reply::Integer(1))));
    assert!(slow.is_closed());
    nodes.await_log(1, "disconnected 1 subscribers: their unread messages exceeded the limit");
}

#[test]
fn a_short_message_behind_a_long_one_does_not_disconnect_the_subscriber() {
    let nodes = Nodes::for_clients("messages-long").with(&["--value-bytes-max", "16m"]).started();
    let (mut reader, mut publisher) = (subscriber(&nodes, 1), nodes.client(1));
    let messages = ["x".repeat(9_000_000), "y".repeat(9_000_000), "short".to_owned()];

    for message in &messages {
        assert_eq!(publisher.run(&["PUBLISH", "news", message]), Reply::Integer(1));
    }
    for message in &messages {
        assert!(next_message(&mut reader) == message.as_bytes());
    }
}

/// After a reconnect, libraries send all their channels together.
#[test]
fn one_command_subscribes_to_20_000_channels() {
    let nodes = cluster("messages-many-channels", &["--memory-budget", "64m"]);
    let (mut subscriber, mut publisher) = (nodes.client(nodes.followers()[0]), nodes.client(nodes.leader()));
    let channels: Vec<String> = (1..20_000).map(|it| format!("room:{it}")).chain(["news".into()]).collect();

    for (name, counts) in [("subscribe", [1, 20_000]), ("unsubscribe", [19_999, 0])] {
        subscriber.send(&command(&[&[name.to_owned()], &channels[..]].concat())).expect("the node reads");
        let confirmation = |at: usize, count| {
            Reply::Array(vec![Reply::bulk(name), Reply::bulk(&channels[at]), Reply::Integer(count)])
        };
        assert_eq!(subscriber.read_reply().expect("a reply"), confirmation(0, counts[0]));
        let last = (1..channels.len()).map(|_| subscriber.read_reply().expect("a reply")).last();
        assert_eq!(last, Some(confirmation(19_999, counts[1])));

        if name == "subscribe" {
            publisher.run(&["PUBLISH", "news", "hello"]);
            assert_eq!(next_message(&mut subscriber), b"hello");
        }
    }
}

/// The node may have been removed from its cluster, and would never learn it.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn long_without_a_leader_clients_do_not_wait_for_messages_and_elements() {
    let mut nodes = Nodes::new("messages-no-leader", 3).started();
    let id = nodes.followers()[0];
    let (mut subscriber, mut blocked) = (subscriber(&nodes, id), nodes.client(id));
    blocked.send(&command(&["BLPOP", "q", "0"])).expect("the node listens");
    wait_until("the client waits", || nodes.info(id, "blocked_clients") == "1");
    (1..=3).filter(|other| *other != id).for_each(|other| nodes.kill(other));
    assert!(subscriber.is_closed());
    nodes.await_log(id, "disconnected 1 subscribers: this node has known no leader for a long time");
    let reply = blocked.read_reply().expect("an error");
    assert!(reply.is_error("UNCERTAIN"), "{reply:?}");
}
