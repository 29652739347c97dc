//! Short log entries that take much time, or leave much garbage.

use std::assert_matches;
use std::fs;
use std::process::{Command, Stdio};

use crate::backups::archive::{Archiver, await_listing};
use crate::client::Reply;
use crate::helpers::figures;
use crate::nodes::{Nodes, program, wait_until};
use crate::releases::golden::unpack;

/// Enough memory for a node with some megabytes of data.
const MEMORY_BYTES_MAX: u64 = 80 << 20;

/// Leaves two megabytes of garbage.
const UNION: [&str; 5] = ["ZUNIONSTORE", "board", "2", "a", "b"];

fn run_with_little_memory(nodes: &Nodes, arguments: &str) {
    let mut command = Command::new(program());
    command.args(arguments.split(' ')).current_dir(&nodes.folder).stderr(Stdio::null());
    let (mut child, mut peak) = (command.spawn().unwrap(), 0);
    wait_until("the program ends", || {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        let field = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
        peak = field.map_or(peak, |kibibytes| kibibytes.parse::<u64>().unwrap() << 10);
        child.try_wait().unwrap().is_some()
    });
    assert!(child.wait().unwrap().success() && peak < MEMORY_BYTES_MAX, "{arguments}: {peak} bytes");
}

#[test]
fn data_for_which_build_4b2a43a5_has_too_little_memory_opens_and_can_be_recovered() {
    for is_recovered in [false, true] {
        let mut nodes = Nodes::new("golden-unions", 1).with(&["--io-threads", "0"]);
        unpack("4b2a43a5-unions.tar.gz", &nodes);
        if is_recovered {
            run_with_little_memory(&nodes, "recover --yes --data d1");
        }
        nodes.restart(1);
        let peak = figures::peak_resident(nodes.process(1));
        assert!(peak < MEMORY_BYTES_MAX, "{peak} bytes");
        assert_eq!(nodes.client(1).run(&["ZCARD", "board"]), Reply::Integer(1_000));
        assert_eq!(nodes.client(1).run(&["GET", "after"]), Reply::bulk("yes"));
    }
}

#[test]
fn garbage_stays_small_in_a_script_a_follower_that_catches_up_and_a_restore() {
    let mut nodes =
        Nodes::new("garbage", 3).with(&["--io-threads", "0"]).with_election_timeout(10_000).started();
    let (leader, followers) = nodes.roles();
    let _archiver = Archiver::start(&nodes, &[leader], "1h");
    nodes.kill(followers[0]);
    let mut client = nodes.client(leader);
    client.run(&["EVAL", "for i = 1, 1000 do redis.call('zadd', 'a', i, i .. ('x'):rep(1000)) end", "0"]);
    let script = format!("for i = 1, 40 do redis.call('{}') end return 1", UNION.join("', '"));
    let before = figures::peak_resident(nodes.process(leader));
    assert_eq!(client.run(&["EVAL", &script, "0"]), Reply::Integer(1));
    assert_eq!(client.run(&["INCR", "after"]), Reply::Integer(1));
    nodes.restart(followers[0]);
    wait_until("it has caught up", || nodes.info(followers[0], "applied") == nodes.info(leader, "applied"));
    for id in [leader, followers[0]] {
        let peak = figures::peak_resident(nodes.process(id));
        assert!(peak < before + (40 << 20), "node {id}: {peak} bytes, and {before} before");
    }
    await_listing(&nodes, &["--command", "incr"]);
    run_with_little_memory(&nodes, "restore archive --data restored");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn short_entries_that_take_long_trigger_a_snapshot() {
    for words in [&UNION[..], &["BITOP", "NOT", "bits", "bits"]] {
        let mut nodes = Nodes::new("slow-entries", 1).with_long_timeouts().started();
        wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
        let mut client = nodes.client(1);
        client.run(&["EVAL", "for i = 1, 20000 do redis.call('zadd', 'a', i, i) end", "0"]);
        client.run(&["SETBIT", "bits", "32000000", "1"]);
        while nodes.files(1, "snapshots", ".snapshot").is_empty() {
            assert_matches!(client.run(words), Reply::Integer(_));
            assert!(figures::processor(nodes.process(1)) < 30_000, "no snapshot after {words:?}");
        }
    }
}
