//! Commands with bugs: replicas differ, or nodes cannot execute a request. `src/replica/test_faults.rs` has
//! the keys that cause this.

use std::assert_matches;
use std::time::Instant;

use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply};
use crate::helpers::load::Load;
use crate::nodes::{Nodes, wait_until};

fn cluster(name: &str) -> Nodes {
    let nodes = Nodes::new(name, 3).with_test_faults().started();
    wait_until("the nodes compare their data", || (1..=3).all(|id| nodes.info(id, "compared") != "0"));
    assert_eq!(nodes.client(1).run(&["SET", "kept", "1"]), Reply::ok());
    nodes
}

/// Sends a request to a node that may be restarting.
fn ask(nodes: &Nodes, id: u16, words: &[&str]) -> Option<Reply> {
    Client::connect(&nodes.socket(id)).ok()?.request(words).ok()
}

fn has_info(nodes: &Nodes, id: u16, line: &str) -> bool {
    let has_line = |text: &[u8]| String::from_utf8_lossy(text).lines().any(|found| found == line);
    matches!(ask(nodes, id, &["INFO", "raft"]), Some(Reply::Bulk(text)) if has_line(&text))
}

fn await_info(nodes: &Nodes, ids: &[u16], line: &str) {
    wait_until(line, || ids.iter().all(|id| has_info(nodes, *id, line)));
}

/// Waits until these nodes have found their present data at a majority, and returns the value of a key.
fn await_agreement(nodes: &Nodes, ids: &[u16], key: &str) -> Reply {
    for id in ids {
        wait_until("the node answers", || ask(nodes, *id, &["GET", "kept"]) == Some(Reply::bulk("1")));
        wait_until("the node agrees", || nodes.info(*id, "compared") == nodes.info(*id, "applied"));
        assert_eq!(nodes.info(*id, "data_condition"), "ok");
    }
    nodes.client(ids[0]).run(&["GET", key])
}

fn status(nodes: &Nodes, id: u16) -> (Option<i32>, String) {
    program(nodes, &["status", "--connect", &format!("unix:c{id}")])
}

#[test]
fn a_node_that_differs_keeps_a_copy_and_is_repaired_even_in_an_idle_cluster() {
    let mut nodes = cluster("differs");
    let (leader, followers) = nodes.roles();
    for id in [followers[0], leader] {
        let (key, start) = (format!("test:differ:{id}"), Instant::now());
        assert_eq!(nodes.client(followers[1]).run(&["SET", &key, "1"]), Reply::ok());
        nodes.await_log(id, "differs from the majority");
        println!("node {id} was detected after {:?}", start.elapsed());
        await_info(&nodes, &[id], "repairs:1");
        assert_eq!(await_agreement(&nodes, &[1, 2, 3], &key), Reply::bulk("1"));
        succeed(&nodes, &["export", "--backup", &format!("d{id}/snapshots/diverged"), &format!("{id}.rdb")]);
    }
    assert_ne!(nodes.leader(), leader);
    assert_eq!(nodes.info(followers[1], "repairs"), "0");
    nodes.kill(leader);
    nodes.restart(leader);
    await_agreement(&nodes, &[leader], "kept");
    assert_eq!(nodes.info(leader, "repairs"), "0", "the data on the disk is right, too");
}

#[test]
fn without_a_majority_the_cluster_stops_until_an_administrator_chooses() {
    let nodes = cluster("disputed");
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["ACL", "SETUSER", "admin", "on", ">secret", "+@all"]), Reply::ok());
    assert_eq!(client.run(&["ACL", "SETUSER", "guest", "on", ">secret", "+get"]), Reply::ok());
    assert!(client.run(&["RAFT.TRUST"]).is_error("ERR nothing was done"));
    client.run_once(&["SET", "test:differ:all", "1"]);
    await_info(&nodes, &[1, 2, 3], "data_condition:disputed");
    assert_matches!(client.run_once(&["GET", "kept"]), Reply::Error(_));
    let (code, text) = status(&nodes, 1);
    assert!(code == Some(1) && text.contains("RAFT.TRUST"), "{text}");
    let mut client = nodes.client(2);
    assert!(client.run(&["AUTH", "admin", "wrong"]).is_error("WRONGPASS"));
    assert_eq!(client.run(&["AUTH", "guest", "secret"]), Reply::ok());
    assert!(client.run(&["RAFT.TRUST"]).is_error("NOPERM"));
    assert_eq!(client.run(&["AUTH", "admin", "secret"]), Reply::ok());
    assert_eq!(client.run(&["RAFT.TRUST"]), Reply::ok());
    await_info(&nodes, &[1, 3], "repairs:1");
    await_agreement(&nodes, &[1, 2, 3], "kept");
    assert_eq!(nodes.info(2, "repairs"), "0");
}

#[test]
fn nodes_that_cannot_execute_an_entry_take_the_state_of_one_that_can() {
    let nodes = cluster("some-fail");
    let (leader, followers) = nodes.roles();
    let key = format!("test:panic:{leader},{}", followers[0]);
    assert_eq!(nodes.client(followers[1]).run_once(&["INCR", &key]), Reply::Integer(1));
    await_info(&nodes, &[leader, followers[0]], "repairs:1");
    assert_eq!(nodes.leader(), followers[1]);
    await_agreement(&nodes, &[1, 2, 3], "kept");
    assert_eq!(nodes.client(followers[1]).run(&["GET", &key]), Reply::bulk("1"));
    nodes.await_log(leader, "(INCR of the user \"default\"): an injected bug");
}

#[test]
fn an_entry_that_no_voter_can_execute_costs_only_its_request() {
    let mut nodes = cluster("all-fail");
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 100);
    let script = ["EVAL", "redis.call('incr', 'changed')", "1", "test:panic:all"];
    for (id, words) in [(nodes.leader(), &script[..]), (nodes.followers()[0], &["INCR", "test:panic:all"])] {
        load.await_more(50);
        let start = Instant::now();
        let reply = nodes.client(id).run_once(words);
        assert!(
            reply.is_error("ERR nothing was done: internal error: no node could execute log"),
            "{reply:?}"
        );
        let is_refused = |reply: Reply| format!("{reply:?}").contains("a short time ago");
        wait_until("the request is refused", || ask(&nodes, id, words).is_some_and(is_refused));
        println!("the cluster answered again after {:?}", start.elapsed());
        wait_until("all nodes serve", || {
            (1..=3).all(|id| ask(&nodes, id, &["GET", "changed"]) == Some(Reply::Nil))
        });
    }
    load.await_more(50);
    let outcome = load.stop();
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    assert_eq!(await_agreement(&nodes, &[1, 2, 3], "changed"), Reply::Nil);
    outcome.assert_kept(&mut nodes.client(1));
}

/// Stops a follower, and makes the others fail at an entry. Returns them, the stopped one, and the entry.
fn fail_while_a_voter_is_down(nodes: &mut Nodes) -> ([u16; 2], u16, String) {
    let (leader, followers) = nodes.roles();
    nodes.kill(followers[1]);
    let reply = nodes.client(leader).run_once(&["MSET", "test:panic:all", "1", "changed", "1"]);
    assert!(reply.is_error("UNCERTAIN"), "{reply:?}");
    let running = [leader, followers[0]];
    await_info(nodes, &running, "data_condition:failed");
    (running, followers[1], nodes.info(leader, "failed_entry"))
}

#[test]
fn if_a_voter_is_down_an_administrator_skips_the_entry() {
    let mut nodes = cluster("forced-skip");
    let (running, down, entry) = fail_while_a_voter_is_down(&mut nodes);
    let (code, text) = status(&nodes, running[0]);
    assert!(code == Some(1) && text.contains(&format!("RAFT.SKIP {entry} ")), "{text}");
    let mut client = nodes.client(running[1]);
    assert!(client.run(&["RAFT.SKIP", "1"]).is_error("ERR nothing was done: this node has not failed"));
    assert_eq!(client.run(&["RAFT.SKIP", &entry]), Reply::ok());
    assert_eq!(await_agreement(&nodes, &running, "changed"), Reply::Nil);
    nodes.start(down, &[]);
    assert_eq!(await_agreement(&nodes, &[down], "changed"), Reply::Nil);
}

#[test]
fn the_restart_after_a_skip_does_not_reset_the_password() {
    let mut nodes = Nodes::new("skip-single", 1).with_test_faults();
    std::fs::write(nodes.folder.join("password"), "old").expect("the folder exists");
    nodes.start(1, &["--password-file", "password", "--reset-password"]);
    nodes.await_log(1, "now has the password");
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["AUTH", "old"]), Reply::ok());
    assert_eq!(client.run(&["ACL", "SETUSER", "default", "resetpass", ">new"]), Reply::ok());
    assert!(client.run_once(&["INCR", "test:panic:all"]).is_error("ERR nothing was done: internal"));
    nodes.await_log(1, "ignored the configured password");
    assert_eq!(nodes.client(1).run(&["AUTH", "new"]), Reply::ok());
}

#[test]
fn recover_leaves_out_an_entry_that_cannot_be_executed() {
    let mut nodes = cluster("recover-panic");
    let (running, _, entry) = fail_while_a_voter_is_down(&mut nodes);
    running.iter().for_each(|id| nodes.kill(*id));
    let id = running[0];
    let mut recover = std::process::Command::new(crate::nodes::program());
    recover.args(["recover", "--yes", "--id", &id.to_string(), "--data"]).arg(nodes.data(id));
    let output = recover.env("TEST_FAULTS", "1").output().expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains(&format!("Log entry {entry} (MSET of the user")), "{text}");
    nodes.start_without_peers(id);
    assert_eq!(await_agreement(&nodes, &[id], "changed"), Reply::Nil);
}

#[test]
fn a_read_that_panics_ends_no_node() {
    let nodes = cluster("read-panic");
    let term = nodes.info(1, "term");
    for id in 1..=3 {
        let mut client = nodes.client(id);
        for words in [&["GET", "test:panic:all"][..], &["EVAL_RO", "return 1", "1", "test:panic:all"]] {
            let reply = client.run(words);
            assert!(reply.is_error("ERR nothing was done: internal error"), "{reply:?}");
        }
        assert_eq!(client.run(&["EVAL_RO", "return redis.call('get', 'kept')", "0"]), Reply::bulk("1"));
    }
    assert_eq!(nodes.info(1, "term"), term);
}

/// A single node that has skipped a write of `owner`, and has then confirmed another one. The entry is larger
/// than an append, and other nodes could execute it.
fn after_large_skip(name: &str) -> Nodes {
    let nodes =
        Nodes::new(name, 1).with_manual_membership().with_test_faults().with_long_timeouts().started();
    assert_eq!(nodes.client(1).run(&["SET", "kept", "1"]), Reply::ok());
    let script = "redis.call('set', 'owner', 'skipped')";
    let reply = ask(&nodes, 1, &["EVAL", script, "0", "test:panic:1", &"v".repeat(8 << 20)]);
    assert!(reply.as_ref().is_none_or(|it| it.is_error("ERR nothing was done")), "{reply:?}");
    wait_until("the node continues", || ask(&nodes, 1, &["GET", "owner"]) == Some(Reply::Nil));
    assert_eq!(nodes.client(1).run(&["SET", "owner", "x", "NX"]), Reply::ok());
    nodes
}

fn assert_new_nodes_skip(nodes: &mut Nodes) {
    for id in [2, 3] {
        nodes.start_without_peers(id);
        let add = ["RAFT.ADD", &id.to_string(), &format!("unix:p{id}")];
        wait_until("the node is added", || nodes.client(1).run(&add) == Reply::ok());
    }
    assert_eq!(await_agreement(nodes, &[3, 2, 1], "owner"), Reply::bulk("x"));
    assert_eq!([1, 2, 3].map(|id| nodes.info(id, "repairs")), ["0"; 3]);
}

#[test]
fn nodes_that_join_do_not_execute_a_skipped_entry() {
    assert_new_nodes_skip(&mut after_large_skip("skip-join"));
}

#[test]
fn a_restarted_leader_knows_a_skipped_entry_before_its_snapshot() {
    let mut nodes = after_large_skip("skip-restart");
    wait_until("there is a snapshot", || !nodes.files(1, "snapshots", ".snapshot").is_empty());
    nodes.kill(1);
    nodes.restart(1);
    assert_new_nodes_skip(&mut nodes);
}

#[test]
fn an_archive_does_not_get_the_commands_of_a_skipped_entry() {
    let nodes = after_large_skip("skip-archive");
    let mut entries = Vec::new();
    for first in 1..=nodes.info(1, "applied").parse::<u64>().unwrap() {
        let reply = nodes.client(1).run(&["RAFT.BACKUP", "ENTRIES", &first.to_string()]);
        let Reply::Array(parts) = reply else { panic!("{reply:?}") };
        let Some(Reply::Bulk(bytes)) = parts.last() else { panic!("{parts:?}") };
        entries.extend_from_slice(bytes);
    }
    let text = String::from_utf8_lossy(&entries);
    assert!(text.contains("kept") && text.contains("_skip") && !text.contains("test:panic"));
}

#[test]
fn a_learner_that_has_executed_a_skipped_entry_is_repaired_without_a_comparison() {
    let mut nodes = Nodes::new("skip-missed", 1).with_test_faults().started();
    assert_eq!(nodes.client(1).run(&["SET", "kept", "1"]), Reply::ok());
    nodes.start_without_peers(2);
    assert_eq!(nodes.client(1).run(&["RAFT.ADD", "2", "unix:p2", "LEARNER"]), Reply::ok());
    nodes.await_ready(2);
    // The entry that names the directory of the learner comes first, so that the failing entry is the last.
    (0..3).for_each(|_| crate::membership::auto_membership::replicate(&nodes, 1, "kept", "1"));
    let mut client = nodes.client(1);
    client.send(&crate::client::command(&["INCR", "test:panic:1"])).unwrap();
    await_info(&nodes, &[1], "data_condition:failed");
    let entry = nodes.info(1, "failed_entry");
    await_info(&nodes, &[2], &format!("applied:{entry}"));
    assert_eq!(nodes.client(1).run(&["RAFT.SKIP", &entry]), Reply::ok());
    await_info(&nodes, &[2], "repairs:1");
    // It has executed nothing more with the wrong data.
    assert!(nodes.log(2).contains(&format!("at log entry {entry} or before")), "{}", nodes.log(2));
    assert!(nodes.data(2).join("snapshots/diverged").exists());
    assert_eq!(await_agreement(&nodes, &[2, 1], "kept"), Reply::bulk("1"));
    assert_eq!(nodes.client(2).run(&["DBSIZE"]), Reply::Integer(1));
}
