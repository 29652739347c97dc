//! Keyspace notifications, and clients that cache values, with the nodes of a real cluster.

use std::assert_matches;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply};
use crate::helpers::lines::{both_roles, cluster, run, send};
use crate::nodes::{Nodes, wait_until};

#[test]
fn notifications_are_configured_once_and_published_on_all_nodes() {
    let nodes = Nodes::new("notifications", 3).with_long_timeouts().started();
    let mut subscribers = [1, 2, 3].map(|id| nodes.client(id));
    for subscriber in &mut subscribers {
        subscriber.run(&["PSUBSCRIBE", "__keyevent@0__:*"]);
    }
    let mut client = nodes.client(nodes.followers()[0]);
    assert_eq!(client.run(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]), Reply::ok());
    assert_eq!(client.run(&["SET", "k", "v", "PX", "50"]), Reply::ok());
    for (id, subscriber) in (1..).zip(&mut subscribers) {
        for event in ["set", "expire", "expired"] {
            let pattern = Reply::bulk("__keyevent@0__:*");
            let message = [
                Reply::bulk("pmessage"),
                pattern,
                Reply::bulk(format!("__keyevent@0__:{event}")),
                Reply::bulk("k"),
            ];
            assert_eq!(subscriber.read_reply().expect("a message"), Reply::Array(message.to_vec()));
        }
        let setting = vec![Reply::bulk("notify-keyspace-events"), Reply::bulk("AKE")];
        assert_eq!(nodes.client(id).run(&["CONFIG", "GET", "notify*"]), Reply::Array(setting));
    }
}

/// A client of this node that is told of changed keys.
fn caching_client(nodes: &Nodes, id: u16) -> Client {
    let mut client = nodes.client(id);
    assert_matches!(client.run(&["HELLO", "3"]), Reply::Map(_));
    assert_eq!(client.run(&["CLIENT", "TRACKING", "ON"]), Reply::ok());
    client
}

fn invalidation(keys: Reply) -> Reply {
    Reply::Array(vec![Reply::bulk("invalidate"), keys])
}

#[test]
fn a_client_of_a_follower_is_told_at_once_that_its_value_is_outdated() {
    let nodes = Nodes::new("caches", 3).with(&["--heartbeat", "160"]).with_long_timeouts().started();
    let (mut client, mut writer) =
        (caching_client(&nodes, nodes.followers()[0]), nodes.client(nodes.leader()));
    let mut fastest = Duration::MAX;
    for number in 0..5 {
        let key = format!("k{number}");
        assert_eq!(writer.run(&["SET", &key, "old"]), Reply::ok());
        // The follower executes this write, too, and would report it after the read.
        let commit = |id| nodes.info(id, "commit");
        wait_until("all nodes have it", || commit(1) == commit(2) && commit(2) == commit(3));
        assert_eq!(client.run(&["GET", &key]), Reply::bulk("old"));
        let began = Instant::now();
        assert_eq!(writer.run(&["SET", &key, "new"]), Reply::ok());
        let keys = Reply::Array(vec![Reply::bulk(&key)]);
        assert_eq!(client.read_reply().expect("a message"), invalidation(keys));
        fastest = fastest.min(began.elapsed());
    }
    println!("told after {fastest:?}");
    assert!(fastest < Duration::from_millis(100), "{fastest:?}: it does not wait for a heartbeat");
}

#[test]
fn a_read_that_may_block_is_tracked() {
    let nodes = cluster("caches-blocking", &[]);
    let mut writer = nodes.client(nodes.leader());
    let outdated = invalidation(Reply::Array(vec![Reply::bulk("events")]));
    run(&mut writer, "XADD events * a 1");

    for id in both_roles(&nodes) {
        // The first read finds an entry, and the second one times out.
        for line in ["XREAD BLOCK 10 STREAMS events 0", "XREAD BLOCK 10 STREAMS events $"] {
            let mut client = caching_client(&nodes, id);
            assert!(!run(&mut client, line).is_error(""));

            run(&mut writer, "XADD events * a 1");
            assert_eq!(run(&mut client, "PING"), outdated, "{line}");
        }

        let mut client = caching_client(&nodes, id);
        send(&mut client, "XREAD BLOCK 0 STREAMS events $");
        wait_until("it waits", || nodes.info(id, "blocked_clients") == "1");
        run(&mut writer, "XADD events * a 1");
        assert_matches!(client.read_reply(), Ok(Reply::Map(_)));

        run(&mut writer, "XADD events * a 1");
        assert_eq!(run(&mut client, "PING"), outdated, "after a wait");
    }
}

#[test]
fn the_caller_of_a_script_is_told_when_its_key_changes() {
    let nodes = Nodes::new("caches-scripts", 3).with_long_timeouts().started();
    let mut writer = nodes.client(nodes.leader());
    for id in 1..=3 {
        let (mut client, key) = (caching_client(&nodes, id), format!("k{id}"));
        wait_until("scripts are active", || nodes.info(id, "cluster_version") != "3");
        // On the first node, the call needs a log entry. Later ones are reads.
        assert_eq!(client.run(&["EVAL", "return redis.call('get', KEYS[1])", "1", &key]), Reply::Nil);
        assert_eq!(writer.run(&["SET", &key, "new"]), Reply::ok());
        let keys = Reply::Array(vec![Reply::bulk(&key)]);
        assert_eq!(client.read_reply().expect("a message"), invalidation(keys));
    }
}

#[test]
fn the_caller_of_a_script_is_told_when_an_undeclared_key_changes() {
    let nodes = cluster("caches-undeclared", &[]);
    let mut writer = nodes.client(nodes.leader());
    let library = "#!lua name=l\nredis.register_function{function_name='f', flags={'no-writes'}, \
                   callback=function() return redis.call('get', 'k') end}";
    assert_eq!(writer.run(&["FUNCTION", "LOAD", library]), Reply::bulk("l"));
    let outdated = invalidation(Reply::Array(vec![Reply::bulk("k")]));
    for id in both_roles(&nodes) {
        let mut client = caching_client(&nodes, id);
        for call in [
            // The leader tries to execute the second call without a log entry.
            "EVAL return(redis.call('get','k')) 0",
            "EVAL return(redis.call('get','k')) 0",
            "GET other|EVAL_RO return(redis.call('mget','other','k')) 1 other",
            "EVAL return{redis.call('incr','n'),redis.call('get','k')} 0",
            "MULTI|EVAL return(redis.call('get','k')) 0|EXEC",
            "FCALL f 0",
            "FCALL_RO f 0",
            "ONCE token GET k",
        ] {
            let reply = run(&mut client, call);
            assert!(!reply.is_error("") && reply != outdated, "{call}: {reply:?}");
            assert_eq!(writer.run(&["SET", "k", call]), Reply::ok());
            assert_eq!(client.read_reply().expect(call), outdated, "{call}");
        }
        assert_eq!(
            run(&mut client, "EVAL redis.call('get','k')return(redis.call('del','k')) 0"),
            Reply::Integer(1)
        );
        assert_eq!(client.read_reply().expect("a message after the reply"), outdated);
    }
}

#[test]
fn a_node_that_is_cut_off_tells_its_clients_to_empty_their_caches() {
    let mut nodes = Nodes::new("caches-cut-off", 3).started();
    let id = nodes.followers()[0];
    let mut client = caching_client(&nodes, id);
    client.run(&["GET", "k"]);
    (1..=3).filter(|other| *other != id).for_each(|other| nodes.kill(other));
    let began = Instant::now();
    assert_eq!(client.read_reply().expect("a message"), invalidation(Reply::Nil));
    println!("told after {:?}", began.elapsed());
}
