//! A node with little memory must be able to restart.

use crate::client::Reply;
use crate::helpers::control_group::ControlGroup;
use crate::helpers::figures;
use crate::helpers::load::Load;
use crate::nodes::{Nodes, wait_until};

const LIMIT: u64 = 64 << 20;
const KEYS: usize = 100_000;
const KEYS_PER_COMMAND: usize = 1_000;

/// The size of the log between two snapshots, which early builds held in memory after a restart.
const SNAPSHOT_BYTES: [&str; 2] = ["--snapshot-bytes", "64m"];

#[test]
fn a_restarted_node_needs_no_more_memory_than_before() {
    let mut nodes = Nodes::new("restart-memory", 1).with(&SNAPSHOT_BYTES).started();
    // The same keys four times, so most of the log is outdated.
    (0..4).for_each(|_| write_all(&nodes));
    let before = figures::peak_resident(nodes.process(1));
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(KEYS.try_into().expect("a small number")));
    let after = figures::peak_resident(nodes.process(1));
    assert!(after <= before + before / 10, "{before} bytes before, {after} after the restart");
}

#[test]
fn a_node_with_100000_keys_survives_kills_in_64_mib() {
    survives(4);
}

#[test]
#[ignore = "takes a minute; docs/internals/testing.md has the command"]
fn a_node_with_100000_keys_survives_20_kills_in_64_mib() {
    survives(20);
}

/// Kills a node in a control group of 64 MiB repeatedly while clients write.
fn survives(kills: usize) {
    let Some(group) = ControlGroup::new("small", LIMIT) else { return };
    let mut nodes =
        Nodes::new("small-memory", 1).with(&SNAPSHOT_BYTES).in_group(&group.processes()).started();
    write_all(&nodes);
    let load = Load::over(&[nodes.socket(1), nodes.socket(1), nodes.socket(1)], 20_000, 20);
    for _ in 0..kills {
        // A node that runs out of memory stops replying or does not start.
        load.await_more(150);
        nodes.kill(1);
        nodes.restart(1);
    }
    let mut client = nodes.client(1);
    for (key, acknowledged) in load.stop().acknowledged {
        let Reply::Bulk(found) = client.run(&["GET", &key]) else { panic!("{key} is gone") };
        let found = String::from_utf8(found).expect("a text");
        // A later write may have been executed without a reply.
        assert!(number(&found) >= number(&acknowledged), "{key} has an older value than before");
    }
    assert_eq!(client.run(&["GET", &format!("key:{}", KEYS - 1)]), Reply::bulk(value()));
}

/// The number of the write with this value.
fn number(value: &str) -> u64 {
    value.split(' ').next().and_then(|number| number.parse().ok()).expect("a value of the load")
}

/// Writes all keys, with many keys in each command.
fn write_all(nodes: &Nodes) {
    let (mut client, value) = (nodes.client(1), value());
    for first in (0..KEYS).step_by(KEYS_PER_COMMAND) {
        let keys: Vec<String> = (first..first + KEYS_PER_COMMAND).map(|key| format!("key:{key}")).collect();
        let pairs = keys.iter().flat_map(|key| [key, &value]);
        let words: Vec<&str> = ["MSET"].into_iter().chain(pairs.map(String::as_str)).collect();
        // The disk of the test machine may be slow.
        wait_until("the keys are written", || client.run(&words) == Reply::ok());
    }
}

fn value() -> String {
    "v".repeat(100)
}
