//! What the memory of one node means for the writes of the cluster.

use std::assert_matches;
use std::fs;
use std::io::Write;
use std::process::Command;

use crate::client::{Reply, command};
use crate::nodes::{Nodes, program, wait_until};

fn status(nodes: &Nodes, id: u16) -> Option<i32> {
    let mut status = Command::new(program());
    status.args(["status", "--connect", &format!("unix:c{id}")]).current_dir(&nodes.folder);
    status.output().unwrap().status.code()
}

/// Simulates a machine with 128 MiB of memory for a node, of which `kilobytes` are available.
fn set_available(nodes: &Nodes, id: u16, kilobytes: u32) {
    let path = nodes.folder.join(format!("memory{id}"));
    let mut file = fs::File::options().write(true).create(true).truncate(false).open(path).unwrap();
    file.write_all(format!("MemTotal: 131072 kB\nMemAvailable: {kilobytes:9} kB\n").as_bytes()).unwrap();
}

/// Nodes that each see a `/proc/meminfo` of their own.
fn small_machines(name: &str, size: u16) -> Option<Nodes> {
    let probe =
        Command::new("unshare").args(["-m", "mount", "--bind", "/dev/null", "/proc/meminfo"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        eprintln!("skipped: no mount namespace can be created here");
        return None;
    }
    let mut nodes = Nodes::new(name, size);
    (1..=size).for_each(|id| set_available(&nodes, id, 100_000));
    nodes.set_prelude(
        r#"exec unshare -m sh -c 'mount --bind memory$5 /proc/meminfo && exec "$0" "$@"' "$0" "$@""#,
    );
    nodes.start_all();
    wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
    Some(nodes)
}

#[test]
fn other_programs_stop_writes_only_on_a_majority_that_is_alive() {
    let Some(mut nodes) = small_machines("dead-follower", 3) else { return };
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(leader);
    (0..30).for_each(|key| drop(client.run(&["SETRANGE", &key.to_string(), "1000000", "x"])));
    let script = "return redis.call('RPUSH', 'list', string.rep('x', 1000))";
    let mut write = || client.run(&["EVAL", script, "0"]);
    let refusal = "OOM command not allowed when other programs use the memory of node";
    followers.iter().for_each(|follower| set_available(&nodes, *follower, 1_000));
    for signal in ["STOP", "KILL"] {
        nodes.signal(followers[0], "CONT");
        wait_until("writes are refused", || write().is_error(refusal));
        nodes.signal(followers[0], signal);
        wait_until("writes work", || matches!(write(), Reply::Integer(_)));
    }
    set_available(&nodes, leader, 1_000);
    wait_until("writes are refused", || write().is_error(refusal));
    assert_eq!(status(&nodes, leader), Some(1));
}

#[test]
fn status_fails_while_writes_get_oom() {
    let nodes = Nodes::new("status-oom", 1).started();
    wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
    let mut client = nodes.client(1);
    for key in ["x", "y", "z"] {
        assert_eq!(client.run(&["SETRANGE", key, "999999", "x"]), Reply::Integer(1_000_000));
    }
    for (policy, code) in [("noeviction", 1), ("volatile-lru", 1), ("allkeys-lru", 0)] {
        assert_eq!(
            client.run(&["CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", policy]),
            Reply::ok()
        );
        assert_eq!(client.run(&["SET", "a", "1"]).is_error("OOM"), code == 1);
        assert_eq!(status(&nodes, 1), Some(code), "{policy}");
    }
}

#[test]
fn a_transaction_whose_strings_cannot_fit_is_refused_at_once() {
    let Some(nodes) = small_machines("padding", 1) else { return };
    let mut client = nodes.client(1);
    let mut transaction = |line: &str| {
        client.send(&command(&["MULTI"])).unwrap();
        (0..100)
            .for_each(|day| client.send((line.replace('#', &day.to_string()) + "\r\n").as_bytes()).unwrap());
        (0..=100).for_each(|_| drop(client.read_reply().unwrap()));
        client.run(&["EXEC"])
    };
    for line in ["SETBIT day# 8000000 1", "SETRANGE day# 1000000 x", "BITFIELD day# SET u8 8000000 1"] {
        assert!(transaction(line).is_error("EXECABORT Transaction discarded because of: OOM"), "{line}");
    }
    assert_matches!(transaction("SETBIT day 8000000 1"), Reply::Array(_), "a key counts once");
}
