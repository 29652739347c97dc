//! Log entries that end the process: by overflowing its stack, by using all memory, or with SIGKILL.

use std::assert_matches;
use std::fs;
use std::process::Command;

use crate::backups::archive::{Archiver, await_listing, restore};
use crate::backups::backup;
use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::{Nodes, program, wait_until};
use crate::releases::golden::unpack;

/// Enough memory for a node, but not for [`HUNGRY`]. The node does not know this limit.
const LITTLE_MEMORY: &str = "ulimit -c 0 && ulimit -d 100000";

/// A write that needs 110 MB for a moment.
const HUNGRY: [&str; 3] = [
    "EVAL",
    "redis.call('incr', 'runs') local t, s = {}, ('x'):rep(1e3):rep(1e3) \
     for i = 1, 110 do t[i] = i .. s end return 1",
    "0",
];

fn cluster(name: &str, size: u16, prelude: &str) -> Nodes {
    let mut nodes = Nodes::new(name, size).with(&["--io-threads", "0"]);
    nodes.set_prelude(prelude);
    nodes.start_all();
    assert_eq!(nodes.client(1).run(&["SET", "before", "yes"]), Reply::ok());
    nodes
}

fn ask(nodes: &Nodes, id: u16, words: &[&str]) -> Option<Reply> {
    Client::connect(&nodes.socket(id)).ok()?.request(words).ok()
}

/// Starts the nodes whenever they end, as a service manager does, until each has logged this text.
fn supervise(nodes: &mut Nodes, ids: &[u16], text: &str) {
    let mut starts = 0;
    wait_until(text, || {
        for id in ids {
            if nodes.exit_status(*id).is_some() {
                starts += 1;
                assert!(starts <= 4 * ids.len(), "node {id} ends at every start");
                nodes.start(*id, &[]);
            }
        }
        ids.iter().all(|id| nodes.log(*id).contains(text))
    });
}

fn restart_all(nodes: &mut Nodes, prelude: &str) {
    nodes.set_prelude(prelude);
    (1..=nodes.size).for_each(|id| nodes.kill(id));
    (1..=nodes.size).for_each(|id| nodes.start(id, &[]));
}

/// Waits until all nodes answer, and checks that they have the first write, and this value of `runs`.
fn assert_runs(nodes: &Nodes, runs: &Reply) {
    for id in 1..=nodes.size {
        wait_until("the node answers", || ask(nodes, id, &["GET", "before"]) == Some(Reply::bulk("yes")));
        assert_eq!(nodes.client(id).run(&["GET", "runs"]), *runs);
    }
}

/// Checks that failed nodes skip nothing while a request waits for them. Returns the entry.
fn assert_stuck(nodes: &Nodes) -> String {
    let leader = nodes.leader();
    assert_matches!(nodes.client(leader).run_once(&["GET", "runs"]), Reply::Error(_));
    assert_eq!(nodes.info(leader, "data_condition"), "failed");
    nodes.info(leader, "failed_entry")
}

#[test]
fn no_script_overflows_the_stack() {
    let nodes = cluster("deep-scripts", 1, "ulimit -c 0");
    let mut client = nodes.client(1);
    let mut run = |script: &str| client.run(&["EVAL", script, "0"]);
    let chain =
        |link: &str| format!("local s = 'a' for i = 1, 190 do s = '(' .. s .. ')' .. ('{link}'):rep(i) end");
    let object = "local n, a = 0, {} a.m = function() n = n + 1 return a end setmetatable(a, {__call = a.m})";
    for link in ["()", "\"\"", " and a", " or a", ":m()"] {
        let calls = if link.starts_with(' ') { 0 } else { 190 * 191 / 2 };
        for statement in ["'local b = ' .. s", "'if ' .. s .. ' then end'"] {
            let script =
                format!("{} return loadstring('{object} ' .. {statement} .. ' return n')()", chain(link));
            assert_eq!(run(&script), Reply::Integer(calls), "{link}");
        }
    }
    let functions =
        "local s = '1' for i = 1, 95 do s = 'function() return ' .. s .. ' end' .. ('+1'):rep(2 * i) end";
    for (source, expected) in [
        (functions.to_owned(), "function"),
        (chain(".a"), "nil"),
        (chain("+a"), "nil"),
        (chain("()") + " s = s .. ')'", "nil"),
        ("local s = 'function() function a' .. ('.a'):rep(3e5) .. '() end end'".to_owned(), "nil"),
    ] {
        assert_eq!(run(&format!("{source} return type(loadstring('return ' .. s))")), Reply::bulk(expected));
    }
}

#[test]
fn an_entry_that_ends_all_nodes_costs_only_its_request() {
    let mut nodes = cluster("fatal", 3, LITTLE_MEMORY);
    assert_eq!(ask(&nodes, nodes.leader(), &HUNGRY), None);
    supervise(&mut nodes, &[1, 2, 3], "skipped log entry");
    assert_runs(&nodes, &Reply::Nil);
    assert!(nodes.client(1).run(&HUNGRY).is_error("ERR nothing was done"));
    restart_all(&mut nodes, LITTLE_MEMORY);
    assert_runs(&nodes, &Reply::Nil);
}

#[test]
fn a_node_that_dies_at_an_entry_takes_the_data_of_the_others() {
    let mut nodes = cluster("fatal-one", 3, "true");
    let (leader, followers) = nodes.roles();
    nodes.kill(followers[0]);
    assert_eq!(nodes.client(leader).run(&HUNGRY), Reply::Integer(1));
    nodes.set_prelude(LITTLE_MEMORY);
    nodes.start(followers[0], &[]);
    supervise(&mut nodes, &followers[..1], "repaired the data");
    assert_runs(&nodes, &Reply::bulk("1"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn an_acknowledged_entry_is_not_skipped_when_all_nodes_die_at_it_later() {
    for loses_journal in [false, true] {
        let mut nodes = cluster("fatal-later", 1 + u16::from(!loses_journal), "true");
        let journal = nodes.data(1).join("journal");
        let outdated = fs::read(&journal).unwrap_or_default();
        assert_eq!(nodes.client(nodes.leader()).run(&HUNGRY), Reply::Integer(1));
        let ids: Vec<u16> = (1..=nodes.size).collect();
        for id in &ids {
            nodes.kill(*id);
            // A slow machine takes a snapshot after the entry.
            nodes.files(*id, "snapshots", ".snapshot").iter().for_each(|file| fs::remove_file(file).unwrap());
        }
        if loses_journal {
            fs::write(nodes.folder.join("copy"), outdated).unwrap();
            fs::rename(nodes.folder.join("copy"), journal).unwrap();
        }
        nodes.set_prelude(LITTLE_MEMORY);
        ids.iter().for_each(|id| nodes.start(*id, &[]));
        supervise(&mut nodes, &ids, "cannot execute log entry");
        assert_stuck(&nodes);
        restart_all(&mut nodes, "true");
        assert_runs(&nodes, &Reply::bulk("1"));
    }
}

#[test]
fn an_entry_that_a_learner_has_executed_is_not_skipped() {
    let mut nodes = Nodes::new("fatal-learner", 1).with_test_faults().started();
    nodes.start_without_peers(2);
    assert_eq!(nodes.client(1).run(&["RAFT.ADD", "2", "unix:p2", "LEARNER"]), Reply::ok());
    nodes.await_ready(2);
    // The entry that names the directory of the learner comes first, so that the failing entry is the last.
    (0..3).for_each(|_| crate::membership::auto_membership::replicate(&nodes, 1, "k", "v"));
    let mut client = nodes.client(2);
    client.send(&command(&["INCR", "test:panic:1"])).unwrap();
    nodes.await_log(1, "cannot execute log entry");
    let entry = assert_stuck(&nodes);
    wait_until("the learner has executed it", || nodes.info(2, "applied") == entry);
}

#[test]
fn an_entry_at_which_a_node_is_killed_again_and_again_is_skipped() {
    let mut nodes = cluster("fatal-kills", 1, "true");
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["CONFIG", "SET", "script-steps-max", "2000000000"]), Reply::ok());
    client.send(&command(&["EVAL", "redis.call('incr', 'runs') while true do end", "0"])).unwrap();
    for _ in 0..3 {
        let process = nodes.process(1);
        wait_until("the script runs", || figures::processor_of_main_thread(process) > 400);
        restart_all(&mut nodes, "true");
    }
    nodes.await_log(1, "skipped log entry");
    assert_runs(&nodes, &Reply::Nil);
}

#[test]
fn data_with_a_script_that_ends_build_4b2a43a5_opens() {
    let mut nodes = Nodes::new("golden-deep", 1);
    unpack("4b2a43a5-deep-script.tar.gz", &nodes);
    nodes.restart(1);
    assert_runs(&nodes, &Reply::bulk("1"));
}

/// A node with the data that build 4b2a43a5 has left when a transaction used all its memory.
fn with_large_transaction(name: &str) -> Nodes {
    let mut nodes = Nodes::new(name, 1).with(&["--io-threads", "0"]);
    unpack("4b2a43a5-large-transaction.tar.gz", &nodes);
    nodes.set_prelude(LITTLE_MEMORY);
    nodes
}

#[test]
fn data_with_a_transaction_that_ends_build_4b2a43a5_opens() {
    let mut nodes = with_large_transaction("golden-transaction");
    nodes.start(1, &[]);
    supervise(&mut nodes, &[1], "it is not skipped automatically");
    assert_eq!(nodes.client(1).run(&["RAFT.SKIP", &assert_stuck(&nodes)]), Reply::ok());
    assert_runs(&nodes, &Reply::bulk("1"));
}

#[test]
fn recover_names_the_entry_that_ends_it_and_can_leave_it_out() {
    let mut nodes = with_large_transaction("fatal-recover");
    let recover = |options: &str| {
        let line = format!("{LITTLE_MEMORY} && exec \"$0\" recover --yes --data d1 {options}");
        let output =
            Command::new("sh").args(["-c", &line, &program()]).current_dir(&nodes.folder).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let [(None, _), (None, _), (Some(1), text)] = [""; 3].map(recover) else { panic!("it dies twice") };
    let advice = text.lines().find_map(|line| line.split_once("that write with ")).expect(&text).1;
    assert_eq!(recover("--skip 999").0, Some(64));
    assert_eq!(recover(advice).0, Some(0));
    nodes.start_without_peers(1);
    assert_runs(&nodes, &Reply::bulk("1"));
}

#[test]
fn restore_can_leave_out_an_entry() {
    let mut nodes = cluster("fatal-restore", 1, "true");
    let _archiver = Archiver::start(&nodes, &[1], "1h");
    assert_eq!(nodes.client(1).run(&["FLUSHALL"]), Reply::ok());
    assert_eq!(nodes.client(1).run(&["INCR", "runs"]), Reply::Integer(1));
    await_listing(&nodes, &["--command", "incr"]);
    let position = await_listing(&nodes, &["--command", "flushall"]).remove(0).remove(0);
    for missing in ["1", "999"] {
        assert_eq!(
            backup::program(&nodes, &["restore", "archive", "--data", "d2", "--skip", missing]).0,
            Some(1)
        );
    }
    let values = restore(&mut nodes, 2, &["--skip", &position]).run(&["MGET", "before", "runs"]);
    assert_eq!(values, Reply::Array(vec![Reply::bulk("yes"), Reply::bulk("1")]));
}
