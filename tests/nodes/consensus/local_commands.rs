//! The commands that a node answers by itself do not overtake confirmed writes.

use crate::client::{Client, Reply, command};
use crate::nodes::Nodes;

/// A follower learns of a commit a moment after the client of the leader, so each case is repeated.
const ROUNDS: usize = 10;

fn run(client: &mut Client, line: &str) -> String {
    text(&client.run(&line.split(' ').collect::<Vec<_>>()))
}

fn next(client: &mut Client) -> String {
    text(&client.read_reply().expect("the node answers"))
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => parts.iter().map(text).collect::<Vec<_>>().join(" "),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Status(status) => status.clone(),
        other => format!("{other:?}"),
    }
}

/// Calls `check` with a client that writes and one that observes, on all pairs of nodes.
fn on_all_nodes(name: &str, check: impl Fn(&mut Client, &mut Client, usize)) {
    let nodes = Nodes::new(name, 3).with_long_timeouts().started();
    for (writer, observer) in (1..=3).flat_map(|writer| (1..=3).map(move |observer| (writer, observer))) {
        let (mut writer, mut observer) = (nodes.client(writer), nodes.client(observer));
        assert_eq!(run(&mut writer, "FLUSHALL"), "OK");
        (1..=ROUNDS).for_each(|round| check(&mut writer, &mut observer, round));
    }
}

#[test]
fn a_subscriber_gets_exactly_the_messages_that_were_confirmed_while_it_was_subscribed() {
    on_all_nodes("subscription-order", |writer, subscriber, round| {
        run(writer, "PUBLISH news before");
        assert_eq!(run(subscriber, "SUBSCRIBE news"), "subscribe news 1");
        run(writer, "PUBLISH news first");
        assert_eq!([run(subscriber, "PING x"), next(subscriber)], ["message news first", "pong x"]);
        run(writer, "PUBLISH news last");
        let (end, reply) = [("UNSUBSCRIBE", "unsubscribe news 0"), ("RESET", "RESET")][round % 2];
        assert_eq!(run(subscriber, end), "message news last");
        assert_eq!(next(subscriber), reply);
    });
}

#[test]
fn info_counts_the_keys_of_confirmed_writes_and_of_its_own_pipeline() {
    on_all_nodes("info-order", |writer, observer, round| {
        run(writer, &format!("SET a{round} v"));
        let info = run(observer, "INFO keyspace");
        assert!(info.contains(&format!("keys={},", 2 * round - 1)), "round {round}: {info}");
        let lines = [
            command(&["SET", &format!("b{round}"), "v"]),
            command(&["MULTI"]),
            command(&["INFO", "keyspace"]),
            command(&["EXEC"]),
        ];
        observer.send(&lines.concat()).expect("the node reads");
        let [.., info] = lines.map(|_| next(observer));
        assert!(info.contains(&format!("keys={},", 2 * round)), "round {round}: {info}");
    });
}

#[test]
fn a_monitor_sees_the_commands_of_the_scripts_that_were_confirmed_while_it_was_on() {
    on_all_nodes("monitor-order", |writer, monitor, _| {
        run(writer, "EVAL redis.call('incr','before') 0");
        assert_eq!(run(monitor, "MONITOR"), "OK");
        run(writer, "EVAL redis.call('incr','during') 0");
        monitor.send(&command(&["RESET"])).expect("the node reads");
        let lines = std::iter::repeat_with(|| next(monitor)).take_while(|line| line != "RESET");
        let calls: Vec<String> =
            lines.filter_map(|line| Some(line.split_once("lua] ")?.1.to_owned())).collect();
        assert_eq!(calls, [r#""incr" "during""#]);
    });
}

#[test]
fn a_node_without_a_majority_still_answers_them() {
    let mut nodes = Nodes::new("local-alone", 3).with_election_timeout(500).started();
    let (leader, followers) = nodes.roles();
    assert_eq!(run(&mut nodes.client(followers[0]), "SET a v"), "OK");
    assert!(run(&mut nodes.client(followers[0]), "INFO keyspace").contains("keys=1,"));
    [leader, followers[1]].into_iter().for_each(|id| nodes.signal(id, "STOP"));
    let mut client = nodes.client(followers[0]);
    assert!(run(&mut client, "INFO").contains("keys=1,"));
    assert!(run(&mut client, "INFO keyspace").contains("keys=1,"));
    assert_eq!(run(&mut client, "SUBSCRIBE +switch-master"), "subscribe +switch-master 1");
}

#[test]
fn a_new_leader_is_announced_to_a_subscriber_that_sends_nothing() {
    let nodes = Nodes::new("switch-master", 3).for_shard().with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let mut subscriber = nodes.client(followers[0]);
    assert_eq!(run(&mut subscriber, "SUBSCRIBE +switch-master"), "subscribe +switch-master 1");

    assert_eq!(run(&mut nodes.client(leader), "RAFT.TRANSFER"), "OK");
    let message = next(&mut subscriber);
    assert!(message.starts_with("message +switch-master quorate "), "{message}");
}
