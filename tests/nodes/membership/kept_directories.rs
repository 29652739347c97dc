//! Nodes that become members again with a directory that is not empty: without its log, or after a removal.

use std::fs;

use super::succession::{await_value, cluster, run, write};
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

fn await_voters(nodes: &Nodes, count: u16) {
    wait_until("all are voters", || {
        let list = run(nodes, "member list --connect unix:c1");
        [list.matches(" voter ").count(), list.lines().count() - 1] == [usize::from(count); 2]
    });
}

#[test]
fn a_node_without_its_log_is_replaced_once_there_is_a_leader() {
    let mut nodes = cluster();
    for is_whole_directory in [false, true] {
        (2..=3).for_each(|id| nodes.kill(id));
        wait_until("there is no leader", || nodes.info(1, "leader") == "none");
        match is_whole_directory {
            true => fs::remove_dir_all(nodes.data(3).join("log")).unwrap(),
            false => nodes.files(3, "log", ".wal").iter().for_each(|file| fs::remove_file(file).unwrap()),
        }
        let folder = nodes.data(3);
        let identity = || fs::read(folder.join("identity")).unwrap();
        let old = identity();
        assert_eq!(nodes.start_refused(3, &["--bootstrap"]).0, Some(65));
        nodes.start(3, &[]);
        nodes.await_log(3, "node 1: it knows no leader");
        nodes.signal(3, "TERM");
        assert_eq!((nodes.wait_for_exit(3).0, &identity()), (Some(0), &old));
        nodes.start(3, &[]);
        nodes.restart(2);
        nodes.await_ready(3);
        await_value(&nodes, 3, "old");
        await_voters(&nodes, 3);
        assert_ne!(identity(), old);
        let mut kept = nodes.files(3, "", "").into_iter().flat_map(|path| fs::read(path.join("identity")));
        assert!(kept.any(|it| it == old));
    }
}

/// In the order of the chart: its Job, then the pods that come or go, and then a restart of each other one.
fn scale(nodes: &mut Nodes, size: u16) {
    let peers: Vec<String> = (1..=size).map(|id| format!("{id}=unix:p{id}")).collect();
    // A Job can be repeated.
    for _ in 0..2 {
        run(nodes, &format!("member keep {} --connect unix:c1", peers.join(",")));
    }
    let before = std::mem::replace(&mut nodes.size, size);
    (size + 1..=before).for_each(|id| nodes.kill(id));
    (before + 1..=size).for_each(|id| nodes.start(id, &[]));
    (before + 1..=size).for_each(|id| nodes.await_ready(id));
    for id in (1..=before.min(size)).rev() {
        nodes.signal(id, "TERM");
        nodes.wait_for_exit(id);
        nodes.restart(id);
    }
    await_voters(nodes, size);
    for id in 1..=size {
        wait_until("the node serves", || nodes.client(id).run(&["GET", "k"]) == Reply::bulk("old"));
    }
}

#[test]
fn a_cluster_shrinks_and_grows_again_in_the_order_of_the_chart() {
    let mut nodes = Nodes::new("kept-volumes", 3).with_election_timeout(400).started();
    write(&nodes, 1, "old");
    [1, 3, 5, 3, 5].into_iter().for_each(|size| scale(&mut nodes, size));
}
