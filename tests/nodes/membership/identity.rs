//! Wrong, copied and empty data directories (R18).

use std::assert_matches;
use std::fs;

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

#[test]
fn a_data_directory_belongs_to_one_process_and_one_node() {
    let mut nodes = Nodes::new("owner", 1).started();
    nodes.client(1).run(&["SET", "k", "v"]);
    let second = nodes.size + 1;
    let mut others = Nodes::new("owner-second", 2);
    std::os::unix::fs::symlink(nodes.data(1), others.data(1)).expect("a link");
    let (code, said) = others.start_refused(1, &["--bootstrap"]);
    assert_eq!(code, Some(64), "{said}");
    assert!(said.contains("in use by another process") && said.lines().count() == 1, "{said}");
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("v"), "the owner continues");
    nodes.kill(1);
    // The same directory with another node id, and with another cluster.
    std::os::unix::fs::symlink(nodes.data(1), others.data(second)).expect("a link");
    for (id, more) in [(1, &["--cluster", "blue"][..]), (2, &[])] {
        let (code, said) = others.start_refused(id, more);
        assert_eq!(code, Some(64), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("v"));
}

#[test]
fn an_empty_directory_is_formatted_only_with_bootstrap() {
    let mut nodes = Nodes::new("empty", 1).with_manual_membership();
    let (code, said) = nodes.start_refused(1, &[]);
    assert_eq!(code, Some(64), "{said}");
    assert!(said.contains("use --bootstrap to create a cluster"), "{said}");
    assert!(!nodes.data(1).exists(), "no file was created");
}

#[test]
fn a_node_with_a_wiped_disk_is_rejected_and_does_not_vote() {
    let mut nodes = Nodes::new("wiped", 3).with_manual_membership().started();
    let (leader, followers) = nodes.roles();
    let (wiped, other) = (followers[0], followers[1]);
    assert_eq!(nodes.client(leader).run(&["SET", "k", "v"]), Reply::ok());
    wait_until("all nodes have recorded their peers", || {
        (1..=3).all(|id| {
            let peers = fs::read_to_string(nodes.data(id).join("peers")).unwrap_or_default();
            // The last line is a checksum.
            peers.lines().count() == 3
        })
    });
    nodes.kill(wiped);
    fs::remove_dir_all(nodes.data(wiped)).expect("created by this test");
    nodes.start(wiped, &["--bootstrap"]);
    let sentence = format!("node {wiped} has come back with an empty disk");
    [leader, other, wiped].iter().for_each(|id| nodes.await_log(*id, &sentence));
    // The other two nodes continue. A single one must not get a majority with the help of an empty disk.
    assert_eq!(nodes.client(leader).run(&["SET", "k", "w"]), Reply::ok());
    nodes.kill(other);
    let answer = nodes.client(leader).run_once(&["SET", "k", "x"]);
    assert_matches!(&answer, Reply::Error(_));
    nodes.kill(leader);
    nodes.start(other, &[]);
    let answer = nodes.client(other).run_once(&["GET", "k"]);
    assert!(answer.is_error("CLUSTERDOWN"), "{answer:?}");
    nodes.restart(leader);
    let answer = nodes.client(other).run(&["GET", "k"]);
    assert!([Reply::bulk("w"), Reply::bulk("x")].contains(&answer), "{answer:?}");
    let said = nodes.log(wiped);
    assert!(said.matches("empty disk").count() <= 6, "it is not logged every second: {said}");
}

#[test]
fn two_nodes_with_wiped_disks_do_not_elect_a_leader() {
    let mut nodes = Nodes::new("wiped-two", 3).with_manual_membership().started();
    let kept = nodes.leader();
    let wiped = nodes.followers();
    assert_eq!(nodes.client(kept).run(&["SET", "k", "v"]), Reply::ok());
    wait_until("it has met the others", || {
        fs::read_to_string(nodes.data(kept).join("peers")).is_ok_and(|peers| peers.lines().count() == 3)
    });
    for id in &wiped {
        nodes.kill(*id);
        fs::remove_dir_all(nodes.data(*id)).expect("created by this test");
    }
    for id in &wiped {
        nodes.start(*id, &["--bootstrap"]);
        nodes.await_log(*id, &format!("rejects this node: node {id} has come back with an empty disk"));
    }
    let answer = nodes.client(kept).run_once(&["GET", "k"]);
    assert_matches!(answer, Reply::Error(_), "the store must not be empty: {answer:?}");
    for id in wiped {
        let answer = nodes.client(id).run_once(&["GET", "k"]);
        assert!(answer.is_error("CLUSTERDOWN"), "there must not be a new, empty cluster: {answer:?}");
    }
}

#[test]
fn a_node_of_another_cluster_is_rejected() {
    let mut nodes = Nodes::new("stranger", 3).with_manual_membership();
    for id in [1, 2] {
        nodes.start(id, &["--bootstrap"]);
    }
    nodes.start(3, &["--bootstrap", "--cluster", "blue"]);
    nodes.await_ready(1);
    nodes.await_ready(2);
    for id in [1, 2, 3] {
        nodes.await_log(id, "belongs to another cluster");
    }
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    let count = || nodes.log(1).matches("belongs to another cluster").count();
    let before = count();
    // The other node connects again at least every second.
    std::thread::sleep(std::time::Duration::from_secs(4));
    assert!(count() < before + 3, "it is not logged repeatedly: {}", nodes.log(1));
    assert!(nodes.client(3).run_once(&["GET", "k"]).is_error("CLUSTERDOWN"));
    assert_eq!(nodes.client(2).run(&["GET", "k"]), Reply::bulk("v"));
}

#[test]
fn a_second_process_on_a_copied_directory_is_reported_and_ignored() {
    let mut nodes = Nodes::new("copied", 3).started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    let (leader, copied) = (nodes.leader(), nodes.followers()[0]);
    let other = nodes.followers()[1];
    nodes.kill(copied);
    nodes.copy_data(copied);
    // Whichever process connects first is accepted.
    nodes.restart(copied);
    nodes.start_copied(copied);
    let sentence = format!("node {copied} runs twice");
    let all_said = |nodes: &Nodes| {
        let copy = fs::read_to_string(nodes.folder.join("copy")).unwrap_or_default();
        [nodes.log(leader), nodes.log(other), nodes.log(copied), copy].join("")
    };
    nodes.await_log(leader, &sentence);
    nodes.await_log(other, &sentence);
    assert!(nodes.log(leader).contains("unix:copy-peer"), "{}", nodes.log(leader));
    std::thread::sleep(std::time::Duration::from_secs(1));
    let before = all_said(&nodes).matches(&sentence).count();
    std::thread::sleep(std::time::Duration::from_secs(3));
    let said = all_said(&nodes);
    assert!(said.matches(&sentence).count() <= before + 1, "it is not logged repeatedly: {said}");
    // Both other nodes and the rejected process log it. After an interruption, the copy may connect first.
    // Then the original process is rejected, which adds as many lines.
    assert!(said.matches(&sentence).count() <= 8, "once for each rejected process: {said}");
    assert_eq!(nodes.client(other).run(&["SET", "k", "w"]), Reply::ok());
}

#[test]
fn nodes_that_were_bootstrapped_alone_refuse_to_start_as_a_cluster() {
    let mut nodes = Nodes::new("alone", 3).with_manual_membership();
    for id in 1..=3 {
        nodes.start_with_options(id, &["--bootstrap"]);
        nodes.await_ready(id);
    }
    (1..=3).for_each(|id| nodes.kill(id));
    for id in 1..=3 {
        for more in [&[][..], &["--bootstrap"]] {
            let (code, said) = nodes.start_refused(id, more);
            assert_eq!(code, Some(64), "{said}");
            assert!(said.contains("--peers names") && said.contains("RAFT.ADD"), "{said}");
        }
    }
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
}

#[test]
fn a_first_start_that_cannot_listen_formats_nothing() {
    let mut nodes = Nodes::new("deaf", 3).with_manual_membership();
    // A directory at the path of the client socket.
    fs::create_dir(nodes.socket(1)).expect("a folder that this test created");
    let (code, said) = nodes.start_refused(1, &["--bootstrap"]);
    assert_eq!(code, Some(74), "{said}");
    assert!(said.contains("cannot listen on unix:c1"), "{said}");
    assert!(!nodes.data(1).exists(), "no disk was formatted");
    fs::remove_dir(nodes.socket(1)).expect("a folder that this test created");
    nodes.start_all();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
}

#[test]
fn bootstrap_with_other_peers_over_an_existing_directory_creates_no_second_cluster() {
    let mut nodes = Nodes::new("other-peers", 3).with_manual_membership().started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    // Nodes 4 and 5 alone have no majority of these peers.
    for peers in ["1=unix:p1,2=unix:p2", "1=unix:p1,2=unix:p2,3=unix:p3,4=unix:p4,5=unix:p5"] {
        nodes.kill(1);
        nodes.start_with_options(1, &["--bootstrap", "--peers", peers]);
        nodes.await_ready(1);
        assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("v"));
        let said = nodes.log(1);
        assert!(said.contains("belongs to a cluster of nodes 1, 2, 3, and --peers names"), "{said}");
    }
    // Nodes 4 and 5 could elect a leader without node 1.
    nodes.kill(1);
    nodes.start_with_options(1, &["--bootstrap", "--peers", "1=unix:p1,4=unix:p4,5=unix:p5"]);
    let (code, said) = nodes.wait_for_exit(1);
    assert_eq!(code, Some(64), "{said}");
    assert!(said.contains("a cluster of nodes 1, 2, 3, and --peers names nodes 1, 4, 5."), "{said}");
    // The same initial members are accepted, so a service file can keep the flag.
    nodes.start(1, &["--bootstrap"]);
    nodes.await_ready(1);
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("v"));
}
