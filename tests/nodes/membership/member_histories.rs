//! Histories in which the settings, the files and the logs of the nodes disagree about the members.

use std::time::Duration;
use std::{fs, thread};

use quorate_base::limits::WAL_BATCH_BYTES;
use serde_json::json;

use super::auto_membership::{await_lists, await_voters, cluster, keep, lose_disk, replicate};
use super::member_health::{HTTP, await_monitoring, await_status};
use super::succession::run;
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};
use crate::repairs::repair::flip_in_log;

#[test]
fn a_founder_that_lists_only_itself_joins_the_others_after_the_loss_of_its_disk() {
    // With a size of 3, the harness does not shorten the wait for calls.
    let mut nodes = Nodes::new("lone-founder", 3).with_election_timeout(500);
    let alone = ["--auto-membership", "--peers", "1=unix:p1"];
    nodes.start_with_options(1, &alone);
    nodes.await_ready(1);
    replicate(&nodes, 1, "k", "v");
    (2..=3).for_each(|id| nodes.start(id, &[]));
    await_voters(&mut nodes, &[1, 2, 3]);
    lose_disk(&mut nodes, 1);
    let restore = format!("restore absent --if-empty -- --id 1 --data d1 --peer unix:p1 {}", alone.join(" "));
    assert!(run(&nodes, &restore).contains("has data, and this node joins"));
    nodes.start_with_options(1, &alone);
    nodes.await_ready(1);
    // Until it is added, the node refuses requests, and closes its connections after a while.
    wait_until("the node answers", || {
        let reply = nodes.client(1).request(&["GET", "k"]).ok().filter(|reply| !reply.is_error(""));
        reply.inspect(|it| assert_eq!(*it, Reply::bulk("v"), "it has created an empty cluster")).is_some()
    });
    await_voters(&mut nodes, &[1, 2, 3]);
}

#[test]
fn an_outdated_list_removes_no_member() {
    let mut nodes = cluster("outdated-list");
    let new_list = ["--auto-membership", "--peers", "1=unix:p1,2=unix:p2,4=unix:p4"];
    lose_disk(&mut nodes, 3);
    nodes.start_with_options(4, &new_list);
    wait_until("node 4 is a member", || nodes.info(1, "members") == "4");
    keep(&nodes, "1,2,4");
    await_voters(&mut nodes, &[1, 2, 4]);
    await_lists(&nodes);
    nodes.kill(4);
    // Five election timeouts. A leader removes an unwanted member after two.
    thread::sleep(Duration::from_secs(2));
    assert_eq!(nodes.info(nodes.leader(), "members"), "3", "node 4 was removed");
    lose_disk(&mut nodes, 2);
    nodes.start_with_options(4, &new_list);
    nodes.start(2, &[]);
    await_voters(&mut nodes, &[1, 2, 4]);
}

#[test]
fn a_removal_outlasts_a_restart_of_the_leader() {
    let mut nodes = cluster("lasting-removal");
    await_voters(&mut nodes, &[1, 2, 3]);
    keep(&nodes, "1");
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    nodes.await_ready(1);
    wait_until("both are refused", || {
        assert_eq!(nodes.info(1, "members"), "1", "a removed node was added again");
        (2..=3).all(|id| nodes.log(id).contains("it was removed"))
    });
    (2..=3).for_each(|id| nodes.kill(id));
    assert_eq!(nodes.client(1).run(&["SET", "k", "w"]), Reply::ok());
    await_status(&nodes, "unix:c1", 0, "");
}

#[test]
fn nodes_whose_damaged_logs_end_before_two_replacements_accept_each_other() {
    let mut nodes = cluster("replaced-damaged");
    // These entries name the founders. A node that knows no members would accept all.
    for change in [&["RAFT.ADD", "9", "unix:p9", "LEARNER"][..], &["RAFT.REMOVE", "9"]] {
        wait_until("the change is made", || nodes.client(1).run(change) == Reply::ok());
    }
    let keys = ["first-key", "second-key", "third-key"];
    for key in keys {
        replicate(&nodes, 1, key, "v");
        // So a node that catches up stores each key in another record, and each has two good copies.
        replicate(&nodes, 1, "filler", &"x".repeat(WAL_BATCH_BYTES));
    }
    for id in 2..=3 {
        lose_disk(&mut nodes, id);
        nodes.start(id, &[]);
        await_voters(&mut nodes, &[1, 2, 3]);
    }
    await_lists(&nodes);
    (1..=3).for_each(|id| nodes.kill(id));
    (1..).zip(keys).for_each(|(id, key)| flip_in_log(&nodes, id, key));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    await_voters(&mut nodes, &[1, 2, 3]);
    for id in 1..=3 {
        wait_until("the files are repaired", || nodes.info(id, "file_condition") == "ok");
        assert_eq!(nodes.info(id, "file_damages"), "1");
        assert_eq!(nodes.client(id).run(&["DBSIZE"]), Reply::Integer(5));
    }
}

/// Copies the directory of a node that runs.
fn save_copy(nodes: &mut Nodes, id: u16) {
    await_lists(nodes);
    nodes.kill(id);
    nodes.copy_data(id);
    nodes.restart(id);
}

/// Stops a node, and replaces its directory by the copy.
fn roll_back(nodes: &mut Nodes, id: u16) {
    lose_disk(nodes, id);
    fs::rename(nodes.folder.join("copy-data"), nodes.data(id)).unwrap();
}

#[test]
fn an_older_copy_does_not_elect_a_node_that_lacks_committed_writes() {
    let mut nodes = cluster("older-copy-vote");
    save_copy(&mut nodes, 3);
    nodes.kill(2);
    let mut client = nodes.client(1);
    (0..100).for_each(|key| assert_eq!(client.run(&["SET", &key.to_string(), "v"]), Reply::ok()));
    nodes.kill(1);
    roll_back(&mut nodes, 3);
    // Only node 1 has the writes now. It is reachable, but does not campaign.
    nodes = nodes.with_election_timeout(60_000);
    nodes.start(1, &[]);
    nodes = nodes.with_election_timeout(400);
    nodes.start(3, &[]);
    nodes.await_log(1, "connected to node 3");
    nodes.start(2, &[]);
    // A read waits for several election timeouts before it fails.
    let reply = nodes.client(2).run_once(&["DBSIZE"]);
    assert!(reply.is_error("CLUSTERDOWN") || reply == Reply::Integer(101), "writes are lost: {reply:?}");

    // The report of node 1 counts only while it is connected, so no majority may run while it restarts.
    nodes.kill(2);
    nodes.kill(1);
    nodes.restart(1);
    nodes.restart(2);
    (1..=3).for_each(|id| assert_eq!(nodes.client(id).run(&["DBSIZE"]), Reply::Integer(101)));
}

#[test]
fn an_older_copy_counts_as_damaged_and_catches_up() {
    // Only the leader knows what was acknowledged, so it must not change.
    let mut nodes = Nodes::new("older-copy", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let id = followers[0];
    save_copy(&mut nodes, id);
    replicate(&nodes, leader, "k", "new");
    roll_back(&mut nodes, id);
    nodes.restart(id);
    assert!(nodes.log(id).contains("its directory is an older copy"));
    await_status(&nodes, &format!("unix:c{id}"), 0, "has found damaged files");
    wait_until("it is repaired", || nodes.info(id, "file_condition") == "ok");
    assert_eq!(nodes.client(id).run(&["GET", "k"]), Reply::bulk("new"));
}

#[test]
fn a_volume_that_returns_to_a_new_cluster_is_reported() {
    let mut nodes = cluster("returned-volume").with(&HTTP);
    save_copy(&mut nodes, 3);
    (1..=3).for_each(|id| lose_disk(&mut nodes, id));
    nodes.start_all();
    roll_back(&mut nodes, 3);
    nodes.start(3, &[]);
    let status = await_status(&nodes, "unix:c1", 2, "the data of another cluster on node 3");
    assert_eq!(status["foreign_nodes"], json!([3]));
    await_status(&nodes, "unix:c3", 1, "the data of another cluster on nodes 1, 2");
    await_monitoring(&nodes, "quorate_foreign_nodes 1", r#""foreign_nodes":[3]"#);
    lose_disk(&mut nodes, 3);
    nodes.restart(3);
    assert_eq!(await_status(&nodes, "unix:c1", 0, "")["foreign_nodes"], json!([]));
}

#[test]
fn a_copy_that_has_continued_alone_serves_beside_the_later_members() {
    continue_alone("lone-copy", 3, 4, 0);
}

#[test]
fn a_copy_that_has_continued_alone_serves_beside_members_with_a_higher_term() {
    continue_alone("lone-copy-behind", 1, 2, 3);
}

/// Node 1 has some terms on a copy from before the others joined. Then these have some without it. With
/// several founders, the copy has had other members with the same ids.
fn continue_alone(name: &str, founders: u16, terms_of_copy: usize, terms_of_others: usize) {
    let mut nodes = Nodes::new(name, founders).with_election_timeout(400).started();
    replicate(&nodes, 1, "k", "v");
    if founders > 1 {
        await_lists(&nodes);
        keep(&nodes, "1");
        (2..=founders).for_each(|id| lose_disk(&mut nodes, id));
    }
    nodes.kill(1);
    nodes.copy_data(1);
    nodes.size = 3;
    nodes.start_all();
    await_voters(&mut nodes, &[1, 2, 3]);
    await_lists(&nodes);
    replicate(&nodes, 1, "k", "of three");
    (2..=3).for_each(|id| nodes.kill(id));
    roll_back(&mut nodes, 1);
    for _ in 0..terms_of_copy {
        nodes.restart(1);
        replicate(&nodes, 1, "k", "of one");
        nodes.kill(1);
    }
    for _ in 0..terms_of_others {
        (2..=3).for_each(|id| nodes.start(id, &[]));
        wait_until("a write works", || nodes.client(2).run(&["SET", "k", "of three"]) == Reply::ok());
        (2..=3).for_each(|id| nodes.kill(id));
    }
    nodes.restart(1);
    (2..=3).for_each(|id| nodes.start(id, &[]));
    await_status(&nodes, "unix:c1", 2, "node 1 found the data of another cluster on nodes 2, 3");
    nodes.await_log(1, "has log entries that this cluster lacks");
    wait_until("the others serve", || nodes.client(2).run(&["GET", "k"]) == Reply::bulk("of three"));

    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("of one"));
    assert_eq!(nodes.info(1, "members"), "1", "the copy has added a member of the others");
    assert_eq!(nodes.info(1, "file_damages"), "0");
    assert!(!nodes.log(1).contains("stepped down"), "{}", nodes.log(1));
}
