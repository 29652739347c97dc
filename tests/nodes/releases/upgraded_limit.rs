//! An upgrade deletes no key and stops no write, although it counts more memory for the same keys.

use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};

const KEYS: usize = 500;

fn number(nodes: &Nodes, id: u16, field: &str) -> usize {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["AUTH", "secret"]), Reply::ok());
    let Reply::Bulk(text) = client.run(&["INFO"]) else { panic!("INFO is a text") };
    let text = String::from_utf8(text).unwrap();
    text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).expect(field)
}

fn run(nodes: &Nodes, id: u16, words: &[&str]) -> Reply {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["AUTH", "secret"]), Reply::ok());
    client.run(words)
}

/// Upgrades nodes whose memory is nearly full, and restarts them.
fn upgrade(policy: &str, size: u16) {
    let options = ["--maxmemory", "2120000", "--maxmemory-policy", policy];
    let mut nodes = Nodes::new("upgraded-limit", size).with(&options);
    (1..=size).for_each(|id| nodes.set_release(id, 5));
    nodes.start_all();
    // The allocator rounds these values up to 5 KiB.
    let (mut client, value) = (nodes.client(1), "v".repeat(4_097));
    for key in 0..KEYS {
        assert_eq!(client.run(&["SET", &key.to_string(), &value]), Reply::ok());
    }
    // The leader needs no permission to raise the limit.
    client.send(&command(&["ACL", "SETUSER", "default", ">secret"])).unwrap();
    assert_eq!(client.read_reply().unwrap(), Reply::ok());
    for round in 1..=2 {
        (1..=size).for_each(|id| nodes.kill(id));
        (1..=size).for_each(|id| nodes.set_release(id, 7));
        (1..=size).for_each(|id| nodes.start(id, &[]));
        for id in 1..=size {
            nodes.await_ready(id);
        }
        wait_until("the new version is active", || number(&nodes, 1, "cluster_version") == 7);
        assert_eq!(run(&nodes, 1, &["SET", &format!("after:{round}"), &value]), Reply::ok());
        for id in 1..=size {
            assert_eq!(run(&nodes, id, &["DBSIZE"]), Reply::Integer(i64::try_from(KEYS + round).unwrap()));
            let (used, limit) = (number(&nodes, id, "used_memory"), number(&nodes, id, "maxmemory"));
            assert!((used..used + 20_000).contains(&limit), "node {id} uses {used} of {limit} bytes");
            assert_eq!(run(&nodes, id, &["SAVE"]), Reply::ok());
        }
    }
}

#[test]
fn an_upgrade_evicts_no_key() {
    upgrade("allkeys-lru", 3);
}

#[test]
fn an_upgrade_stops_no_write() {
    upgrade("noeviction", 1);
}
