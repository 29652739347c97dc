//! The setting `auto-membership`: the same command line for the whole life of a node.

use std::fs;
use std::process::{Command, Output};

use quorate_test_support::client::Reply;
use quorate_test_support::nodes::{Nodes, program, wait_until};

pub(crate) fn cluster(name: &str) -> Nodes {
    let mut nodes = Nodes::new(name, 3).with_election_timeout(400);
    [3, 1, 2].into_iter().for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    wait_until("a write succeeds", || nodes.client(1).run(&["SET", "k", "v"]) == Reply::ok());
    nodes
}

fn tool(nodes: &Nodes, line: &str) -> Output {
    Command::new(program()).args(line.split(' ')).current_dir(&nodes.folder).output().unwrap()
}

/// Waits until each of these nodes has the key, and knows that exactly they are the voters.
pub(crate) fn await_voters(nodes: &mut Nodes, ids: &[u16]) {
    let expected: Vec<String> = ids.iter().map(|id| format!("{id} voter")).collect();
    for id in ids {
        nodes.await_ready(*id);
        wait_until("the nodes are the voters", || {
            let list = tool(nodes, &format!("member list --connect unix:c{id}")).stdout;
            let role = |line: &str| line.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
            String::from_utf8(list).unwrap().lines().skip(1).map(role).eq(expected.iter().cloned())
        });
        wait_until("the key can be read", || nodes.client(*id).run(&["GET", "k"]) == Reply::bulk("v"));
    }
}

pub(crate) fn lose_disk(nodes: &mut Nodes, id: u16) {
    nodes.kill(id);
    fs::remove_dir_all(nodes.data(id)).unwrap();
}

/// Writes a value through a node, and waits until all members have it.
pub(crate) fn replicate(nodes: &Nodes, id: u16, key: &str, value: &str) {
    let mut client = nodes.client(id);
    wait_until("a write succeeds", || client.run(&["SET", key, value]) == Reply::ok());
    wait_until("all members have the write", || {
        let others = nodes.info(id, "members").parse::<i64>().unwrap() - 1;
        client.run(&["WAIT", &others.to_string(), "1000"]) == Reply::Integer(others)
    });
}

/// Waits until the log has what the settings `peers` say. In the first round the leader gets the lists, in
/// the second an earlier change ends, and in the third the entry is replicated.
pub(crate) fn await_lists(nodes: &Nodes) {
    (0..3).for_each(|_| replicate(nodes, 1, "k", "v"));
}

/// Restarts these nodes one after the other, with the nodes up to `size` in `peers`.
pub(crate) fn change_peers(nodes: &mut Nodes, ids: &[u16], size: u16) {
    nodes.size = size;
    for id in ids {
        nodes.kill(*id);
        nodes.restart(*id);
    }
}

/// Runs `member keep`. A leader rejects changes while the replies of a slow machine are late.
pub(crate) fn keep(nodes: &Nodes, ids: &str) {
    wait_until("the other voters are removed", || {
        let kept = tool(nodes, &format!("member keep {ids} --connect unix:c1"));
        let is_late = String::from_utf8_lossy(&kept.stderr).contains("too few voters respond");
        assert!(kept.status.success() || is_late, "{kept:?}");
        !is_late
    });
}

#[test]
fn a_cluster_is_created_when_all_nodes_are_empty_also_after_restarts() {
    let mut nodes = Nodes::new("auto-create", 3).with_election_timeout(200);
    (1..=2).for_each(|id| nodes.start(id, &[]));
    nodes.await_log(1, "only if all nodes in peers are empty: cannot ask node 3");
    assert!(!nodes.data(1).join("identity").exists() && !nodes.data(2).join("identity").exists());
    let incarnation = fs::read(nodes.data(2).join("incarnation")).unwrap();
    nodes.kill(2);
    nodes.start(2, &[]);
    nodes.await_log(2, "asking the other nodes");
    assert_eq!(fs::read(nodes.data(2).join("incarnation")).unwrap(), incarnation);
    nodes.start(3, &[]);
    (1..=3).for_each(|id| nodes.await_ready(id));
    assert!((1..=3).all(|id| nodes.log(id).contains("creating a new cluster of nodes 1, 2, 3")));
    assert!(!nodes.data(2).join("incarnation").exists());
}

#[test]
fn each_lost_disk_is_replaced_without_a_command() {
    let mut nodes = cluster("auto-replace");
    for id in [1, 2, 1] {
        lose_disk(&mut nodes, id);
        nodes.start(id, &[]);
        await_voters(&mut nodes, &[1, 2, 3]);
    }
}

#[test]
fn a_disk_that_was_not_mounted_can_return() {
    let mut nodes = cluster("auto-unmounted");
    nodes.kill(3);
    fs::rename(nodes.data(3), nodes.folder.join("disk")).unwrap();
    nodes.start(3, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
    lose_disk(&mut nodes, 3);
    fs::rename(nodes.folder.join("disk"), nodes.data(3)).unwrap();
    // It learns that it was replaced before it reaches a leader.
    nodes.kill(2);
    nodes.start(3, &[]);
    nodes.await_log(3, "another node knows an earlier data directory");
    nodes.start(2, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
}

#[test]
fn without_a_majority_nodes_wait_until_the_survivor_is_recovered() {
    let mut nodes = cluster("auto-majority");
    await_voters(&mut nodes, &[1, 2, 3]);
    wait_until("node 3 has the write", || nodes.info(3, "applied") == nodes.info(nodes.leader(), "applied"));
    (1..=2).for_each(|id| lose_disk(&mut nodes, id));
    (1..=2).for_each(|id| nodes.start(id, &[]));
    nodes.await_log(1, "the cluster of node 3 has no leader");
    nodes.await_log(3, "no data on nodes 1, 2");
    wait_until("status names the empty nodes", || {
        let shown = String::from_utf8(tool(&nodes, "status --connect unix:c3").stdout).unwrap();
        shown.matches("it runs with an empty data directory").count() == 2
    });
    assert!(nodes.log(1).contains("'The majority is lost'"));
    assert!(!nodes.data(1).join("identity").exists() && !nodes.data(2).join("identity").exists());
    nodes.kill(3);
    let recovered = tool(&nodes, "recover --id 3 --data d3 --yes");
    assert!(recovered.status.success(), "{recovered:?}");
    nodes.start(3, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
}

#[test]
fn the_members_follow_the_setting_peers() {
    let mut nodes = cluster("auto-resize");
    nodes.size = 5;
    (4..=5).for_each(|id| nodes.start(id, &[]));
    await_voters(&mut nodes, &[1, 2, 3, 4, 5]);
    change_peers(&mut nodes, &[1, 2, 3], 5);
    await_lists(&nodes);
    change_peers(&mut nodes, &[1, 2, 3], 3);
    (4..=5).for_each(|id| nodes.kill(id));
    await_voters(&mut nodes, &[1, 2, 3]);
    // They return with their data.
    nodes.size = 5;
    (4..=5).for_each(|id| nodes.start(id, &[]));
    change_peers(&mut nodes, &[1, 2, 3], 5);
    await_voters(&mut nodes, &[1, 2, 3, 4, 5]);
    let refused = tool(&nodes, "member keep 7,8 --connect unix:c1");
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    (0..2).for_each(|_| keep(&nodes, "1,2,3,9"));
    await_voters(&mut nodes, &[1, 2, 3]);
    // A removed node does not return, even if it restarts.
    nodes.kill(4);
    nodes.start(4, &[]);
    nodes.await_log(4, "it was removed");
    (2..=3).for_each(|id| nodes.kill(id));
    assert!(!tool(&nodes, "member keep 1,2,3 --connect unix:c1").status.success(), "its list may be old");
}

#[test]
fn an_empty_node_does_not_replace_a_running_member_or_join_a_strange_cluster() {
    let mut nodes = cluster("auto-refused");
    fs::write(nodes.folder.join("secret"), "another secret of enough length").unwrap();
    nodes.size = 4;
    for (options, reason) in [
        (["--cluster", "other"], "it belongs to the cluster \"quorate\", not to \"other\""),
        (["--peer-secret-file", "secret"], "different secrets"),
    ] {
        nodes.start(4, &options);
        nodes.await_log(4, reason);
        nodes.kill(4);
    }
    let id = if nodes.leader() == 3 { 2 } else { 3 };
    let folder = nodes.folder.display().to_string();
    let address = move |it| if it == id { "unix:own".to_owned() } else { format!("unix:{folder}/p{it}") };
    let mut double = Nodes::new("auto-double", 3).with_election_timeout(200).with_peer_addresses(address);
    double.start(id, &["--auto-membership"]);
    double.await_log(id, "a member with its id is running");
    await_voters(&mut nodes, &[1, 2, 3]);
}

#[test]
fn the_data_of_an_earlier_cluster_is_neither_added_nor_deleted() {
    let mut nodes = cluster("auto-earlier");
    // The other two nodes are a majority, so the log of node 3 could still be empty.
    wait_until("all nodes have the write", || {
        nodes.client(1).run(&["WAIT", "2", "1000"]) == Reply::Integer(2)
    });
    (1..=2).for_each(|id| lose_disk(&mut nodes, id));
    nodes.kill(3);
    fs::rename(nodes.data(3), nodes.folder.join("old")).unwrap();
    (1..=3).for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    lose_disk(&mut nodes, 3);
    fs::rename(nodes.folder.join("old"), nodes.data(3)).unwrap();
    nodes.start(3, &[]);
    nodes.await_log(3, "the data of different clusters");
    wait_until("the new cluster works", || nodes.client(1).run(&["GET", "k"]) == Reply::Nil);
    // A directory with a log is not empty.
    nodes.kill(3);
    fs::remove_file(nodes.data(3).join("identity")).unwrap();
    assert_eq!(nodes.start_refused(3, &[]).0, Some(64));
}

#[test]
fn a_cluster_that_was_bootstrapped_can_change_to_the_setting() {
    let mut nodes =
        Nodes::new("auto-switch", 3).with_manual_membership().with_election_timeout(400).started();
    wait_until("a write succeeds", || nodes.client(1).run(&["SET", "k", "v"]) == Reply::ok());
    lose_disk(&mut nodes, 3);
    nodes.start(3, &["--auto-membership"]);
    nodes.await_log(3, "lacks the setting auto-membership");
    for id in 1..=2 {
        nodes.kill(id);
        nodes.start(id, &["--auto-membership"]);
    }
    await_voters(&mut nodes, &[1, 2, 3]);
}
