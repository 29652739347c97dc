//! PUBLISH and PUBSUB in scripts count the confirmed subscribers of all nodes.

use std::assert_matches;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::ShardSet;

/// Executes the command in its arguments.
const CALL: &str = "return redis.call(unpack(ARGV))";

/// Deletes the overdue entries of a cache, and announces them while there is a subscriber. The eviction
/// tasks of Redisson work like this.
const SWEEP: &str = "
    local entries, deadlines, channel = unpack(KEYS)
    local overdue, is_heard = redis.call('zrange', deadlines, '-inf', ARGV[2], 'byscore'), true
    for _, name in ipairs(overdue) do
        is_heard = is_heard and redis.call(ARGV[1], channel, redis.call('hget', entries, name)) > 0
        redis.call('hdel', entries, name)
    end
    return redis.call('zremrangebyscore', deadlines, '-inf', ARGV[2])";

pub(crate) fn subscriber(mut client: Client, words: &[&str]) -> Client {
    client.send(&command(words)).expect("the node reads");
    for name in &words[1..] {
        let reply = client.read_reply().expect("a confirmation");
        assert_matches!(&reply, Reply::Array(parts) if parts[1] == Reply::bulk(name));
    }
    client
}

pub(crate) fn in_script(client: &mut Client, words: &[&str]) -> Reply {
    client.run(&[&["EVAL", CALL, "0"], words].concat())
}

pub(crate) fn next_payload(subscriber: &mut Client) -> Reply {
    let Reply::Array(mut parts) = subscriber.read_reply().expect("a message") else { panic!("no message") };
    parts.pop().expect("a payload")
}

/// The reply to PUBLISH in a script.
fn receivers(nodes: &Nodes, id: u16, channel: &str) -> Reply {
    in_script(&mut nodes.client(id), &["publish", channel, "m"])
}

fn check_sweep(client: &mut Client, publish: &str, listener: &mut Client) {
    let names: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    let pairs: Vec<&str> = names.iter().flat_map(|name| [&**name; 2]).collect();
    for start in [["HSET", "{b}entries"], ["ZADD", "{b}deadlines"]] {
        assert_eq!(client.run(&[&start[..], &pairs].concat()), Reply::Integer(100));
    }
    let sweep = ["EVAL", SWEEP, "3", "{b}entries", "{b}deadlines", "{b}gone", publish, "100"];
    assert_eq!(client.run(&sweep), Reply::Integer(100));
    assert_matches!(client.run(&[publish, "{b}gone", "end"]), Reply::Integer(_));
    let messages = std::iter::repeat_with(|| next_payload(listener));
    assert_eq!(
        messages.take_while(|payload| *payload != Reply::bulk("end")).count(),
        100,
        "announced entries"
    );
}

#[test]
fn an_eviction_script_announces_all_entries() {
    let nodes = Nodes::new("counts-sweep", 3).with_long_timeouts().started();
    for (id, subscribe, publish) in [
        (1, ["SUBSCRIBE", "{b}gone"], "publish"),
        (2, ["SSUBSCRIBE", "{b}gone"], "spublish"),
        (3, ["PSUBSCRIBE", "*gone"], "publish"),
    ] {
        check_sweep(&mut nodes.client(id % 3 + 1), publish, &mut subscriber(nodes.client(id), &subscribe));
    }
}

#[test]
fn a_shard_counts_its_subscribers_also_after_a_move() {
    let nodes = || Nodes::new("counts-shards", 1).for_shard().with_long_timeouts().started();
    let set = ShardSet::of(vec![nodes(), nodes()]);
    let mut before = subscriber(set.client(0), &["SSUBSCRIBE", "{b}gone"]);
    check_sweep(&mut set.client(0), "spublish", &mut before);
    set.move_slots(0, 1, "3300");
    for (subscribe, publish) in [("SSUBSCRIBE", "spublish"), ("SUBSCRIBE", "publish")] {
        check_sweep(&mut set.client(1), publish, &mut subscriber(set.client(1), &[subscribe, "{b}gone"]));
    }
    wait_until("the former owner has no subscriber", || {
        in_script(&mut set.client(0), &["pubsub", "shardchannels"]) == Reply::Array(Vec::new())
    });
}

#[test]
fn every_way_to_ask_counts_a_subscriber_as_soon_as_it_is_confirmed() {
    let nodes = Nodes::new("counts-at-once", 3).with_long_timeouts().started();
    let mut clients = [1, 2, 3].map(|id| nodes.client(id));
    let library =
        "#!lua name=l\nredis.register_function('f', function(_, a) return redis.call(unpack(a)) end)";
    assert_eq!(clients[0].run(&["FUNCTION", "LOAD", library]), Reply::bulk("l"));
    let mut subscribers = Vec::new();
    for round in 0..36_u16 {
        subscribers.push(subscriber(nodes.client(round % 3 + 1), &["SUBSCRIBE", "c"]));
        let client = &mut clients[usize::from(round / 3 % 3)];
        let reply = match round / 9 {
            0 => in_script(client, &["publish", "c", "m"]),
            1 => client.run(&["FCALL", "f", "0", "publish", "c", "m"]),
            2 => client.run(&["ONCE", &round.to_string(), "PUBLISH", "c", "m"]),
            _ => client.run(&["EVAL_RO", "return redis.call('pubsub', 'numsub', 'c')[2]", "0"]),
        };
        assert_eq!(reply, Reply::Integer(i64::from(round) + 1));
    }
    subscribers.truncate(2);
    for (subscriber, end) in subscribers.iter_mut().zip(["UNSUBSCRIBE", "RESET"]) {
        subscriber.send(&command(&[end])).expect("the node reads");
    }
    wait_until("all have left", || receivers(&nodes, 1, "c") == Reply::Integer(0));
}

#[test]
fn a_script_counts_the_subscription_before_it_in_a_pipeline() {
    let nodes = Nodes::for_clients("counts-pipeline").started();
    let mut client = nodes.client(1);
    assert!(!client.run(&["HELLO", "3"]).is_error(""));
    let requests = [command(&["SUBSCRIBE", "c"]), command(&["EVAL", CALL, "0", "publish", "c", "m"])];
    client.send(&requests.concat()).expect("the node reads");
    let replies = [(); 3].map(|()| client.read_reply().expect("the confirmation, the count and the message"));
    assert!(replies.contains(&Reply::Integer(1)), "{replies:?}");
}

#[test]
fn counts_survive_a_failover_a_snapshot_and_a_replay() {
    let mut nodes = Nodes::new("counts-failover", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let _listeners = [(leader, "SUBSCRIBE"), (followers[0], "SUBSCRIBE"), (followers[1], "PSUBSCRIBE")]
        .map(|(id, subscribe)| subscriber(nodes.client(id), &[subscribe, "c"]));
    let (mut client, index) = (nodes.client(leader), nodes.info(leader, "commit"));
    wait_until("there is a snapshot", || matches!(client.run(&["RAFT.BACKUP", &index]), Reply::Array(_)));
    let add = ["EVAL", "return redis.call('incrby', 'sum', redis.call('publish', 'c', 'm'))", "0"];
    assert_eq!(client.run(&add), Reply::Integer(3));
    nodes.kill(leader);
    assert_matches!(receivers(&nodes, nodes.leader(), "c"), Reply::Integer(2 | 3));
    nodes.restart(leader);
    wait_until("the restart has ended a subscription", || {
        receivers(&nodes, leader, "c") == Reply::Integer(2)
    });
    assert_eq!(nodes.client(leader).run(&["GET", "sum"]), Reply::bulk("3"));
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    wait_until("no subscriber is left", || receivers(&nodes, nodes.leader(), "c") == Reply::Integer(0));
    (1..=3).for_each(|id| assert_eq!(nodes.client(id).run(&["GET", "sum"]), Reply::bulk("3")));
}

#[test]
#[ignore = "slow"] // It waits for more than 30 election timeouts.
fn the_subscribers_of_dead_and_frozen_nodes_stop_counting() {
    let mut nodes = Nodes::new("counts-lost", 5).with_election_timeout(1_000).started();
    let (leader, followers) = nodes.roles();
    let [_dead, mut frozen, _alive] =
        [0, 1, 2].map(|at| subscriber(nodes.client(followers[at]), &["SUBSCRIBE", "c"]));
    assert_eq!(receivers(&nodes, leader, "c"), Reply::Integer(3));
    nodes.kill(followers[0]);
    nodes.signal(followers[1], "STOP");
    for left in [2, 1] {
        crate::nodes::wait_for(std::time::Duration::from_secs(300), "another node is given up", || {
            let expected = Reply::Array(vec![Reply::bulk("c"), Reply::Integer(left)]);
            in_script(&mut nodes.client(leader), &["pubsub", "numsub", "c"]) == expected
        });
    }
    nodes.signal(followers[1], "CONT");
    assert!(frozen.is_closed(), "scripts have not counted this subscriber");
    let _again = subscriber(nodes.client(followers[1]), &["SUBSCRIBE", "c"]);
    assert_eq!(receivers(&nodes, leader, "c"), Reply::Integer(2));
}

#[test]
fn the_first_script_after_an_upgrade_counts_the_earlier_subscribers() {
    let mut nodes = Nodes::new("counts-upgrade", 3).with_long_timeouts();
    nodes.set_release(3, 7);
    // Without node 3 in its first majority, the cluster would begin with the latest version.
    nodes.set_release(2, 7);
    nodes.start_all();
    assert_eq!(receivers(&nodes, 1, "c"), Reply::Integer(0));
    let upgrade = |nodes: &mut Nodes, id| {
        nodes.signal(id, "TERM");
        assert_eq!(nodes.wait_for_exit(id).0, Some(0));
        nodes.set_release(id, 8);
        nodes.restart(id);
    };
    upgrade(&mut nodes, 2);
    assert_eq!(nodes.client(2).run(&["GET", "k"]), Reply::Nil);
    let mut listeners = [1, 2].map(|id| subscriber(nodes.client(id), &["SUBSCRIBE", "c"]));
    let script = ["EVAL", "redis.call('pubsub', 'numpat') return redis.call('publish', 'c', 'm')", "0"];
    let is_refused = |reply: &Reply| reply.is_error("ERR This Redis command is not allowed from script");
    let clients = [1, 2].map(|id| nodes.client(id));
    assert!(is_refused(&nodes.client(1).run(&script)));
    let callers = clients.map(|mut client| {
        std::thread::spawn(move || std::iter::repeat_with(|| client.run(&script)).find(|it| !is_refused(it)))
    });
    upgrade(&mut nodes, 3);
    wait_until("scripts may call PUBSUB", || callers.iter().all(std::thread::JoinHandle::is_finished));
    for (caller, listener) in callers.into_iter().zip(&mut listeners) {
        assert_eq!(caller.join().expect("it has got replies"), Some(Reply::Integer(2)));
        assert_eq!(next_payload(listener), Reply::bulk("m"));
    }
}

#[test]
fn channels_for_which_the_smallest_voter_has_no_room_count_too() {
    let mut nodes = Nodes::new("counts-small-voter", 2).with_long_timeouts();
    nodes.start(1, &[]);
    nodes.start(2, &["--memory-budget", "32m"]);
    (1..=2).for_each(|id| nodes.await_ready(id));
    assert_eq!(receivers(&nodes, 1, "unused"), Reply::Integer(0));
    let _kept = subscriber(nodes.client(1), &["SUBSCRIBE", "c"]);
    let names: Vec<String> = (100..600).map(|number| number.to_string().repeat(20_000)).collect();
    let listener =
        names.iter().fold(nodes.client(1), |client, name| subscriber(client, &["SUBSCRIBE", name]));
    for channel in [&*names[499], "unused"] {
        assert_eq!(receivers(&nodes, 2, channel), Reply::Integer(1));
    }
    drop(listener);
    wait_until("the numbers are exact again", || {
        assert_eq!(receivers(&nodes, 2, "c"), Reply::Integer(1));
        receivers(&nodes, 2, "unused") == Reply::Integer(0)
    });
}

#[test]
fn many_thousands_of_subscriptions_count_while_the_memory_is_full() {
    let nodes = Nodes::new("counts-many", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(leader);
    assert_eq!(client.run(&["SET", "k", &"v".repeat(2 << 20)]), Reply::ok());
    assert_eq!(client.run(&["CONFIG", "SET", "maxmemory", "1mb"]), Reply::ok());
    assert!(client.run(&["SET", "more", "v"]).is_error("OOM"));
    let names: Vec<String> = (0..16_000).map(|number| format!("channel:{number}")).collect();
    let words: Vec<&str> = std::iter::once("SUBSCRIBE").chain(names.iter().map(String::as_str)).collect();
    let listener = subscriber(nodes.client(followers[0]), &words);
    assert_eq!(receivers(&nodes, leader, "channel:9999"), Reply::Integer(1));
    let count = ["EVAL", "return #redis.call('pubsub', 'channels')", "0"];
    assert_eq!(client.run(&count), Reply::Integer(16_000));
    drop(listener);
    wait_until("all have ended", || client.run(&count) == Reply::Integer(0));
}

#[test]
#[ignore = "slow"] // It waits until a node is cut off.
fn a_subscriber_of_a_node_without_a_leader_is_disconnected_if_a_script_has_missed_it() {
    let mut nodes = Nodes::new("counts-cut-off", 3).with_election_timeout(3_000).started();
    let (leader, followers) = nodes.roles();
    let (alone, others) = (followers[0], [leader, followers[1]]);
    let mut earlier = subscriber(nodes.client(alone), &["SUBSCRIBE", "other"]);
    others.into_iter().for_each(|id| nodes.kill(id));
    assert!(earlier.is_closed());
    let mut missed = subscriber(nodes.client(alone), &["SUBSCRIBE", "c"]);
    nodes.signal(alone, "STOP");
    others.into_iter().for_each(|id| nodes.start(id, &[]));
    others.into_iter().for_each(|id| nodes.await_ready(id));
    wait_until("a script has published", || receivers(&nodes, leader, "c") == Reply::Integer(0));
    nodes.signal(alone, "CONT");
    assert!(missed.is_closed());
}
