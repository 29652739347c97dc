//! Nodes repair damaged files: from the other nodes when they start, and from their memory while they run.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde_json::json;

use crate::client::{Client, Reply};
use crate::connections::http;
use crate::etcd::api as etcd;
use crate::nodes::{Nodes, program, wait_until};

const KEYS: usize = 30;

fn value(number: usize) -> String {
    format!("value number {number:02}")
}

fn write_keys(nodes: &Nodes, id: u16) {
    let mut client = nodes.client(id);
    for number in 0..KEYS {
        assert_eq!(client.run(&["SET", &format!("k{number}"), &value(number)]), Reply::ok());
        // So each node has each key in a record of its own.
        assert_eq!(
            client.run(&["WAIT", &(nodes.size - 1).to_string(), "0"]),
            Reply::Integer((nodes.size - 1).into())
        );
    }
}

fn assert_keys(nodes: &Nodes, id: u16) {
    let mut client = nodes.client(id);
    wait_until("there is a leader", || matches!(client.run(&["DBSIZE"]), Reply::Integer(_)));
    for number in 0..KEYS {
        assert_eq!(client.run(&["GET", &format!("k{number}")]), Reply::bulk(value(number)), "k{number}");
    }
}

/// Flips a bit in the first place of a file that has this text.
fn flip(path: &Path, text: &str) {
    let bytes = fs::read(path).expect("a file of the node");
    let offset =
        bytes.windows(text.len()).position(|it| it == text.as_bytes()).expect("the file has the text");
    let file = fs::OpenOptions::new().write(true).open(path).expect("a file of the node");
    file.write_all_at(&[bytes[offset] ^ 4], offset as u64).and_then(|()| file.sync_all()).expect("space");
}

pub(crate) fn flip_in_log(nodes: &Nodes, id: u16, text: &str) {
    let has_text = |path: &Path| String::from_utf8_lossy(&fs::read(path).expect("a segment")).contains(text);
    let segments = nodes.files(id, "log", ".wal");
    flip(segments.iter().find(|path| has_text(path)).expect("the log has the text"), text);
}

fn await_intact(nodes: &Nodes, id: u16) {
    wait_until("the files are repaired", || nodes.info(id, "file_condition") == "ok");
}

fn take_snapshot(nodes: &Nodes, id: u16) {
    let count = || nodes.log(id).matches("took a snapshot").count();
    let before = count();
    nodes.client(id).run(&["BGSAVE"]);
    wait_until("the snapshot is complete", || count() > before);
}

/// Node 1 gets the keys, and then the other two join it. All are stopped in the end.
fn grown_cluster(name: &str) -> Nodes {
    let mut nodes = Nodes::new(name, 1).with_election_timeout(400);
    nodes.restart(1);
    write_keys(&nodes, 1);
    nodes.size = 3;
    (2..=3).for_each(|id| nodes.restart(id));
    wait_until("all are voters", || nodes.info(nodes.leader(), "tolerated_failures") == "1");
    assert_eq!(nodes.client(1).run(&["SET", "later", "value"]), Reply::ok());
    wait_until("all have the log", || {
        (2..=3).all(|id| nodes.info(id, "applied") == nodes.info(1, "applied"))
    });
    (1..=3).for_each(|id| nodes.kill(id));
    nodes
}

#[test]
fn nodes_that_have_lost_the_entries_that_added_them_find_each_other() {
    for damaged in [[1, 2], [2, 3]] {
        let mut nodes = grown_cluster("repair-grown");
        for id in damaged {
            flip_in_log(&nodes, id, &value(3));
        }
        (1..=3).for_each(|id| nodes.start(id, &[]));
        (1..=3).for_each(|id| nodes.await_ready(id));
        (1..=3).for_each(|id| assert_keys(&nodes, id));
    }
}

#[test]
fn a_repaired_node_still_accepts_a_member_that_has_lost_the_entry_that_added_it() {
    let mut nodes = grown_cluster("repair-records");
    (2..=3).for_each(|id| flip_in_log(&nodes, id, &value(3)));
    (1..=2).for_each(|id| nodes.start(id, &[]));
    nodes.await_ready(2);
    await_intact(&nodes, 2);
    nodes.kill(1);
    nodes.restart(3);
    assert_keys(&nodes, 3);
}

/// Starts three nodes with all ports, whose log has the keys and then a password.
fn cluster_with_password(nodes: Nodes) -> Nodes {
    let ports = ["--http", "tcp:127.0.0.1:0", "--etcd", "tcp:127.0.0.1:0"];
    let nodes = nodes.with_election_timeout(400).with(&ports).started();
    write_keys(&nodes, nodes.leader());
    assert_eq!(nodes.client(1).run(&["ACL", "SETUSER", "default", ">secret"]), Reply::ok());
    for id in 1..=3 {
        wait_until("the node has the password", || nodes.client(id).run(&["PING"]).is_error("NOAUTH"));
    }
    fs::write(nodes.folder.join("password"), "secret").expect("space");
    nodes
}

/// Checks that node 3, which lacks the password, grants nothing but its state. Returns a connection to it.
fn assert_closed(nodes: &Nodes) -> Client {
    nodes.await_log(3, "the etcd API at");
    let mut client = nodes.client(3);
    let commands = "MONITOR,CLIENT LIST,CLIENT KILL ID 99,CLIENT PAUSE 1,CLIENT TRACKING ON BCAST,\
                    SUBSCRIBE news,CONFIG GET *,SLOWLOG GET,ACL LOG,BGSAVE,RAFT.BACKUP,SHUTDOWN";
    for line in commands.split(',') {
        let reply = client.run_once(&line.split(' ').collect::<Vec<_>>());
        assert!(reply.is_error("LOADING"), "{line}: {reply:?}");
    }
    for path in ["/v3/kv/range", "/v3/auth/authenticate", "/v3/auth/status", "/v3/maintenance/snapshot"] {
        let (status, body) =
            etcd::connect(nodes, 3).call(path, &json!({"key": "YQ==", "serializable": true}));
        assert_eq!(status, 503, "{path}: {body}");
    }
    assert!(http::get(nodes, 3, "/cluster.json").contains(r#""shows_commands":false"#));
    for (path, status) in [("/livez", "200"), ("/readyz", "503"), ("/metrics", "200")] {
        assert!(http::get(nodes, 3, path).starts_with(&format!("HTTP/1.1 {status}")), "{path}");
    }
    client
}

#[test]
fn a_node_that_has_lost_the_entry_with_the_password_is_not_open() {
    let mut nodes = cluster_with_password(Nodes::new("repair-password", 3));
    (1..=3).for_each(|id| nodes.kill(id));
    flip_in_log(&nodes, 3, &value(3));
    nodes.start(3, &[]);
    let (mut anonymous, mut client) = (assert_closed(&nodes), nodes.client(3));
    assert_matches!(client.run_once(&["AUTH", "default", "wrong"]), Reply::Error(_));
    assert_eq!(client.run_once(&["READONLY"]), Reply::ok());
    assert_matches!(client.run_once(&["GET", "k0"]), Reply::Error(_));
    let mut status = std::process::Command::new(program());
    status.args(["status", "--connect", "unix:c3", "--password-file", "password"]).current_dir(&nodes.folder);
    let shown = String::from_utf8(status.output().unwrap().stdout).unwrap();
    assert!(shown.contains("candidate"), "{shown}");

    (1..=2).for_each(|id| nodes.start(id, &[]));
    wait_until("the password is checked", || client.run(&["AUTH", "default", "secret"]) == Reply::ok());
    wait_until("the node has the users", || matches!(client.run(&["CLIENT", "LIST"]), Reply::Bulk(_)));
    assert_eq!(client.run(&["GET", "k7"]), Reply::bulk(value(7)));
    assert!(anonymous.run(&["CLIENT", "LIST"]).is_error("NOAUTH"));
}

#[test]
fn an_empty_node_is_not_open_before_it_has_the_log() {
    let mut nodes = cluster_with_password(Nodes::new("empty-password", 3).with_manual_membership());
    nodes.kill(3);
    fs::remove_dir_all(nodes.data(3)).unwrap();
    // The leader tells the node which cluster it belongs to, but does not accept it.
    nodes.start(3, &["--join"]);
    assert_closed(&nodes);
    nodes.kill(3);
    fs::remove_dir_all(nodes.data(3)).unwrap();
    nodes.start(3, &["--bootstrap"]);
    nodes.await_log(3, "has come back with an empty disk");
    wait_until("it knows its loss", || nodes.client(3).run_once(&["CLIENT", "LIST"]).is_error("LOADING"));
    assert_closed(&nodes);
}

#[test]
fn a_flipped_bit_in_each_log_loses_no_write() {
    let mut nodes = Nodes::new("repair-all", 3).started();
    write_keys(&nodes, nodes.leader());
    (1..=3).for_each(|id| nodes.kill(id));
    for (id, number) in [(1, 3), (2, 17), (3, KEYS - 1)] {
        flip_in_log(&nodes, id, &value(number));
    }
    // The loss is still known after a restart in the middle of the repair.
    for _ in 0..2 {
        nodes.start(1, &[]);
        nodes.await_log(1, "listening for clients");
        assert_eq!(nodes.info(1, "file_condition"), "incomplete");
        nodes.kill(1);
    }
    (1..=3).for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    for id in 1..=3 {
        assert_keys(&nodes, id);
        await_intact(&nodes, id);
        assert_eq!(nodes.info(id, "file_damages"), "1");
        assert_eq!(nodes.files(id, "log", ".wal").len(), 1, "the damaged segment is deleted");
    }
}

#[test]
#[ignore = "waits for several election timeouts"]
fn a_node_with_a_damaged_last_record_elects_no_node_that_lacks_it() {
    let mut nodes = Nodes::new("repair-last", 3).started();
    let (leader, followers) = nodes.roles();
    let (damaged, behind) = (followers[0], followers[1]);
    write_keys(&nodes, leader);
    nodes.kill(behind);
    assert_eq!(nodes.client(leader).run(&["SET", "last", "acknowledged"]), Reply::ok());
    [damaged, leader].into_iter().for_each(|id| nodes.kill(id));
    flip_in_log(&nodes, damaged, "acknowledged");
    [damaged, behind].into_iter().for_each(|id| nodes.start(id, &[]));
    nodes.await_log(damaged, "Start the members that are down");
    assert_eq!([damaged, behind].map(|id| nodes.info(id, "leader")), ["none", "none"]);
    nodes.restart(leader);
    assert_keys(&nodes, behind);
    assert_eq!(nodes.client(behind).run(&["GET", "last"]), Reply::bulk("acknowledged"));
    await_intact(&nodes, damaged);
}

#[test]
#[ignore = "waits for several election timeouts"]
fn nodes_without_snapshots_give_their_entries_to_the_node_that_has_one() {
    let mut nodes = Nodes::new("repair-snapshots", 3).started();
    let leader = nodes.leader();
    // After the second snapshot, the log starts at the first one.
    for round in ["first round", "second round"] {
        assert_eq!(nodes.client(leader).run(&["SET", "early", round]), Reply::ok());
        for id in 1..=3 {
            assert_eq!(nodes.client(id).run(&["GET", "early"]), Reply::bulk(round));
            take_snapshot(&nodes, id);
        }
    }
    write_keys(&nodes, leader);
    (1..=3).for_each(|id| nodes.kill(id));
    for id in [1, 2] {
        nodes.files(id, "snapshots", ".snapshot").iter().for_each(|path| flip(path, "round"));
        flip_in_log(&nodes, id, "first round");
    }
    flip_in_log(&nodes, 3, &value(9));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    for id in 1..=3 {
        assert_keys(&nodes, id);
        assert_eq!(nodes.client(id).run(&["GET", "early"]), Reply::bulk("second round"));
        await_intact(&nodes, id);
    }
}

#[test]
fn damage_that_a_snapshot_covers_does_not_stop_a_single_node() {
    let mut nodes = Nodes::new("repair-covered", 1).started();
    write_keys(&nodes, 1);
    take_snapshot(&nodes, 1);
    assert_eq!(nodes.client(1).run(&["SET", "later", "v"]), Reply::ok());
    nodes.kill(1);
    flip_in_log(&nodes, 1, &value(7));
    nodes.restart(1);
    assert!(nodes.log(1).contains("no entry is lost"), "{}", nodes.log(1));
    assert_keys(&nodes, 1);
    assert_eq!(nodes.client(1).run(&["GET", "later"]), Reply::bulk("v"));
}

#[test]
fn a_single_node_gives_up_a_damaged_last_record_only_on_request() {
    let mut nodes = Nodes::new("repair-alone", 1).started();
    write_keys(&nodes, 1);
    assert_eq!(nodes.client(1).run(&["SET", "last", "acknowledged"]), Reply::ok());
    let last = nodes.info(1, "last");
    nodes.kill(1);
    flip_in_log(&nodes, 1, "acknowledged");
    let (code, said) = nodes.start_refused(1, &[]);
    assert!(code == Some(65) && said.contains("the record was synced, but is invalid"), "{said}");
    let recover = |more: &[&str]| {
        let mut command = std::process::Command::new(program());
        command.args(["recover", "--id", "1", "--yes", "--data"]).arg(nodes.data(1)).args(more);
        let output = command.output().expect("the program exists");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, said) = recover(&[]);
    assert!(code == Some(65) && said.contains(&format!("--skip {last}")), "{said}");
    assert_eq!(recover(&["--skip", &last]).0, Some(0));
    nodes.restart(1);
    assert_keys(&nodes, 1);
    assert_eq!(nodes.client(1).run(&["GET", "last"]), Reply::Nil);
}

#[test]
#[ignore = "waits for the background check"]
fn a_running_node_finds_and_replaces_damaged_files() {
    let mut nodes = Nodes::new("repair-running", 1).with_election_timeout(100).started();
    write_keys(&nodes, 1);
    take_snapshot(&nodes, 1);
    flip_in_log(&nodes, 1, &value(7));
    flip(&nodes.files(1, "snapshots", ".snapshot")[0], &value(8));
    let damaged = nodes.files(1, "log", ".wal");
    wait_until("both files were checked", || nodes.info(1, "file_damages") == "2");
    await_intact(&nodes, 1);
    wait_until("the segment is deleted", || !damaged[0].exists());
    assert!(nodes.log(1).contains("a new snapshot has replaced the damaged data"), "{}", nodes.log(1));
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.info(1, "file_damages"), "0");
    assert_keys(&nodes, 1);
}

#[test]
#[ignore = "waits for the background check"]
fn a_running_node_continues_without_a_deleted_segment() {
    let mut nodes = Nodes::new("repair-deleted", 1).with_election_timeout(100).started();
    write_keys(&nodes, 1);
    fs::remove_file(&nodes.files(1, "log", ".wal")[0]).unwrap();
    wait_until("it is repaired", || nodes.log(1).contains("a new snapshot has replaced the damaged data"));
    write_keys(&nodes, 1);
    nodes.kill(1);
    nodes.restart(1);
    assert_keys(&nodes, 1);
}

#[test]
fn a_node_with_a_damaged_identity_is_recovered_with_its_data() {
    let mut nodes = Nodes::new("repair-identity", 1).started();
    write_keys(&nodes, 1);
    for content in ["", "7 8"] {
        nodes.kill(1);
        fs::write(nodes.data(1).join("identity"), content).unwrap();
        for (id, works) in [("2", false), ("1", true)] {
            let mut command = std::process::Command::new(program());
            let output = command.args(["recover", "--yes", "--id", id, "--data"]).arg(nodes.data(1)).output();
            assert_eq!(output.as_ref().unwrap().status.success(), works, "{output:?}");
        }
        nodes.restart(1);
        assert_keys(&nodes, 1);
    }
}
