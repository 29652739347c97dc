//! A majority of the nodes loses its disks, and is started with `--bootstrap` again (R18).

use std::fs;

use crate::backups::backup::succeed;
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// Three nodes with the key `k`. Node 1 has met the others.
fn cluster() -> Nodes {
    let nodes = Nodes::new("lost-disks", 3).with_manual_membership().with_election_timeout(500).started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    wait_until("it has met the others", || {
        fs::read_to_string(nodes.data(1).join("peers")).is_ok_and(|peers| peers.lines().count() == 3)
    });
    nodes
}

fn wipe(nodes: &mut Nodes, id: u16) {
    nodes.kill(id);
    fs::remove_dir_all(nodes.data(id)).expect("created by this test");
}

fn await_rejection(nodes: &Nodes, id: u16) {
    nodes.await_log(id, &format!("node {id} has come back with an empty disk"));
}

/// A read waits for several election timeouts before it fails.
fn assert_no_cluster(nodes: &Nodes, id: u16) {
    let reply = nodes.client(id).run_once(&["GET", "k"]);
    assert!(reply.is_error("CLUSTERDOWN"), "node {id}: {reply:?}");
}

#[test]
fn a_rejection_ends_a_campaign_and_outlasts_a_restart() {
    let mut nodes = cluster();
    nodes.kill(1);
    [2, 3].into_iter().for_each(|id| wipe(&mut nodes, id));
    nodes.start(2, &["--bootstrap"]);
    assert_no_cluster(&nodes, 2);
    nodes.start(1, &["--bootstrap"]);
    await_rejection(&nodes, 2);
    nodes.kill(1);
    nodes.start(3, &["--bootstrap"]);
    assert_no_cluster(&nodes, 2);
    nodes.kill(2);
    nodes.start(2, &["--bootstrap"]);
    assert_no_cluster(&nodes, 2);
    assert_no_cluster(&nodes, 3);
}

#[test]
fn a_new_cluster_stops_when_the_node_with_the_data_returns() {
    let mut nodes = cluster();
    nodes.kill(1);
    [2, 3].into_iter().for_each(|id| wipe(&mut nodes, id));
    [2, 3].into_iter().for_each(|id| nodes.start(id, &["--bootstrap"]));
    assert_eq!(nodes.client(2).run(&["SET", "meanwhile", "1"]), Reply::ok());
    nodes.start(1, &["--bootstrap"]);
    for id in [2, 3] {
        await_rejection(&nodes, id);
        assert_no_cluster(&nodes, id);
    }
    // The manual's way to get at the writes of the new cluster.
    (1..=3).for_each(|id| nodes.kill(id));
    for id in [2, 3] {
        fs::remove_file(nodes.data(id).join("peers")).expect("a file of the node");
        nodes.start(id, &[]);
    }
    assert_eq!(nodes.client(2).run(&["GET", "meanwhile"]), Reply::bulk("1"));
}

#[test]
fn the_only_founder_of_a_grown_cluster_stops_leading() {
    let mut nodes = Nodes::new("lost-founder", 1).with_manual_membership().started();
    nodes.start_without_peers(2);
    succeed(&nodes, &["member", "add", "2", "unix:p2", "--connect", "unix:c1"]);
    wipe(&mut nodes, 1);
    nodes.start(1, &["--bootstrap"]);
    await_rejection(&nodes, 1);
    assert_no_cluster(&nodes, 1);
}

#[test]
fn a_rejected_node_votes_after_it_was_added_again() {
    let mut nodes = cluster();
    wipe(&mut nodes, 3);
    nodes.start(3, &["--bootstrap"]);
    await_rejection(&nodes, 3);
    assert_eq!(nodes.client(1).run(&["SET", "k", "w"]), Reply::ok());
    succeed(&nodes, &["member", "replace", "3", "3", "unix:p3", "--connect", "unix:c1"]);
    (1..=3).for_each(|id| nodes.kill(id));
    [1, 3].into_iter().for_each(|id| nodes.start(id, &[]));
    assert_eq!(nodes.client(3).run(&["GET", "k"]), Reply::bulk("w"));
}
