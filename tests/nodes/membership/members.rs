//! Membership changes under load (R12 to R14, R18).

use std::fs;

use crate::client::Reply;
use crate::helpers::load::Load;
use crate::nodes::{Nodes, wait_until};

/// A cluster of three nodes with some data.
fn three(name: &str) -> Nodes {
    let nodes = Nodes::new(name, 3).with_manual_membership().with_long_timeouts().started();
    assert_eq!(nodes.client(1).run(&["SET", "before", "it"]), Reply::ok());
    nodes
}

/// Repeats a command until it succeeds. Errors that mean that nothing was done are retried.
fn retry_command(nodes: &Nodes, of: u16, words: &[&str]) {
    let mut is_uncertain = false;
    wait_until(&format!("{words:?} is done"), || {
        let last = nodes.client(of).run(words);
        is_uncertain |= last.is_error("UNCERTAIN");
        // After an unknown outcome, these errors mean that the command was executed.
        let done = ["is already a member", "is not a member", "is not a learner"];
        let is_done = |text: &String| done.iter().any(|part| text.contains(part));
        last == Reply::ok() || is_uncertain && matches!(&last, Reply::Error(text) if is_done(text))
    });
}

/// The members and their roles, according to one node.
fn members(nodes: &Nodes, of: u16) -> Vec<(i64, String)> {
    let Reply::Array(rows) = nodes.client(of).run(&["RAFT.MEMBERS"]) else { panic!("a list of members") };
    let member = |row: Reply| match row {
        Reply::Array(fields) => match (&fields[1], &fields[3]) {
            (Reply::Integer(node), Reply::Bulk(role)) => (*node, String::from_utf8_lossy(role).into_owned()),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    };
    rows.into_iter().map(member).collect()
}

fn are_voters(nodes: &Nodes, of: u16, wanted: &[i64]) -> bool {
    let voters: Vec<(i64, String)> = wanted.iter().map(|id| (*id, "voter".to_owned())).collect();
    members(nodes, of) == voters
}

#[test]
fn a_dead_node_is_replaced_although_its_replacement_restarts() {
    let mut nodes = three("replaced");
    let dead = nodes.followers()[0];
    let left: Vec<u16> = (1..=3).filter(|id| *id != dead).collect();
    nodes.kill(dead);
    let load = Load::start(&left.iter().map(|id| nodes.socket(*id)).collect::<Vec<_>>(), 10);
    load.await_more(20);
    nodes.start_without_peers(4);
    nodes.await_log(4, "waiting to be added to a cluster");
    retry_command(&nodes, left[0], &["RAFT.ADD", "4", "unix:p4", "LEARNER"]);
    nodes.await_ready(4);
    for _ in 0..3 {
        nodes.kill(4);
        load.await_more(20);
        nodes.start_without_peers(4);
        load.await_more(20);
    }
    retry_command(&nodes, left[1], &["RAFT.PROMOTE", "4", "REPLACING", &dead.to_string()]);
    nodes.kill(4);
    load.await_more(20);
    nodes.start_without_peers(4);
    nodes.await_ready(4);
    load.await_more(20);
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "clients received {:?}", outcome.errors);
    let wanted = [i64::from(left[0]), i64::from(left[1]), 4];
    for id in [left[0], left[1], 4] {
        wait_until("all nodes know the new members", || are_voters(&nodes, id, &wanted));
        outcome.assert_kept(&mut nodes.client(id));
    }
    // The new node votes: without one of the initial nodes there is still a majority.
    nodes.kill(left[0]);
    wait_until("the other two go on", || nodes.client(4).run(&["SET", "after", "it"]) == Reply::ok());
    assert_eq!(nodes.client(left[1]).run(&["GET", "after"]), Reply::bulk("it"));
}

/// `RAFT.ADD` makes the new node a voter by itself. When `RAFT.PROMOTE` arrives, the node can have any role.
#[test]
fn a_dead_node_is_replaced_by_one_that_is_a_voter_already_or_becomes_one() {
    for waits in [false, true] {
        let mut nodes = three("replaced-later");
        let dead = nodes.followers()[0];
        let left: Vec<i64> = (1..=3).filter(|id| *id != i64::from(dead)).collect();
        let other = nodes.leader();
        nodes.kill(dead);
        nodes.start_without_peers(4);
        nodes.await_log(4, "waiting to be added to a cluster");
        retry_command(&nodes, other, &["RAFT.ADD", "4", "unix:p4"]);
        if waits {
            wait_until("node 4 is a voter", || are_voters(&nodes, other, &[1, 2, 3, 4]));
        }
        let promote = ["RAFT.PROMOTE", "4", "REPLACING", &dead.to_string()];
        assert_eq!(nodes.client(other).run(&promote), Reply::ok(), "at the first attempt");
        let wanted = [&left[..], &[4]].concat();
        wait_until("the dead node is removed", || are_voters(&nodes, other, &wanted));
        assert_eq!(nodes.client(other).run(&["RAFT.PROMOTE", "4"]), Reply::ok(), "it has no effect");
        assert!(are_voters(&nodes, other, &wanted));
    }
}

#[test]
fn restarted_nodes_use_the_stored_members_instead_of_the_initial_ones() {
    let mut nodes =
        Nodes::new("remembered", 3).with_manual_membership().with(&["--snapshot-bytes", "64k"]).started();
    for number in 0..60 {
        let value = "x".repeat(8_000);
        assert_eq!(nodes.client(1).run(&["SET", &format!("k{number}"), &value]), Reply::ok());
    }
    nodes.start_without_peers(4);
    nodes.await_log(4, "waiting to be added to a cluster");
    retry_command(&nodes, 2, &["RAFT.ADD", "4", "unix:p4", "LEARNER"]);
    nodes.await_ready(4);
    wait_until("node 4 knows its role", || nodes.info(4, "state") == "learner");
    retry_command(&nodes, 3, &["RAFT.PROMOTE", "4"]);
    retry_command(&nodes, 2, &["RAFT.REMOVE", "1"]);
    wait_until("node 1 is removed", || are_voters(&nodes, 2, &[2, 3, 4]));
    for number in 60..120 {
        let value = "x".repeat(8_000);
        assert_eq!(nodes.client(4).run(&["SET", &format!("k{number}"), &value]), Reply::ok());
    }
    for id in 1..=4 {
        nodes.kill(id);
    }
    // Node 1 does not return. The others start with their usual options.
    for id in [2, 3] {
        nodes.start(id, &[]);
    }
    nodes.start_without_peers(4);
    for id in 2..=4 {
        nodes.await_ready(id);
        wait_until("the members are the last ones", || are_voters(&nodes, id, &[2, 3, 4]));
        assert_eq!(nodes.client(id).run(&["DBSIZE"]), Reply::Integer(120));
    }
}

#[test]
fn a_node_with_a_wiped_disk_can_be_removed_and_added_again() {
    let mut nodes = three("back");
    let wiped = nodes.followers()[0];
    let other = (1..=3).find(|id| *id != wiped).expect("there are three nodes");
    let name = wiped.to_string();
    nodes.kill(wiped);
    fs::remove_dir_all(nodes.data(wiped)).expect("created by this test");
    retry_command(&nodes, other, &["RAFT.REMOVE", &name]);
    nodes.start_without_peers(wiped);
    nodes.await_log(wiped, "waiting to be added to a cluster");
    retry_command(&nodes, other, &["RAFT.ADD", &name, &format!("unix:p{wiped}")]);
    nodes.await_ready(wiped);
    assert_eq!(nodes.client(wiped).run(&["GET", "before"]), Reply::bulk("it"));
    (1..=3).for_each(|id| wait_until("all three vote", || are_voters(&nodes, id, &[1, 2, 3])));
    // The other two nodes accept each other.
    nodes.kill(other);
    wait_until("the other two go on", || nodes.client(wiped).run(&["SET", "after", "it"]) == Reply::ok());
}

/// The settings of the other nodes still have the old address.
#[test]
fn a_node_can_be_replaced_by_one_with_the_same_id_at_another_address() {
    let mut nodes = three("moved");
    let moved = nodes.followers()[0];
    let other = (1..=3).find(|id| *id != moved).expect("there are three nodes");
    let name = moved.to_string();
    nodes.kill(moved);
    fs::remove_dir_all(nodes.data(moved)).expect("created by this test");
    retry_command(&nodes, other, &["RAFT.REMOVE", &name]);
    nodes =
        nodes.with_peer_addresses(move |id| format!("unix:{}{id}", if id == moved { "new" } else { "p" }));
    nodes.start_without_peers(moved);
    nodes.await_log(moved, "waiting to be added to a cluster");
    retry_command(&nodes, other, &["RAFT.ADD", &name, &format!("unix:new{moved}")]);
    nodes.await_ready(moved);
    assert_eq!(nodes.client(moved).run(&["GET", "before"]), Reply::bulk("it"));
    (1..=3).for_each(|id| wait_until("all three vote", || are_voters(&nodes, id, &[1, 2, 3])));
    // Also after a restart, and as the leader.
    nodes.kill(moved);
    nodes.start_without_peers(moved);
    nodes.await_ready(moved);
    nodes.kill(other);
    wait_until("the other two go on", || nodes.client(moved).run(&["SET", "after", "it"]) == Reply::ok());
}

/// A member is replaced by a new node with the same id while another node is disconnected and still has
/// connections of the old process. These must not be attributed to the new member.
#[test]
fn a_node_that_was_added_again_and_one_that_was_cut_off_meanwhile_accept_each_other() {
    let mut nodes = Nodes::new("added-again", 5).with_manual_membership().started();
    assert_eq!(nodes.client(1).run(&["SET", "before", "it"]), Reply::ok());
    let followers = nodes.followers();
    let (cut_off, replaced, other) = (followers[0], followers[1], followers[2]);
    let leader = nodes.leader();
    nodes.signal(cut_off, "STOP");
    nodes.hang_and_replace(replaced);
    let name = replaced.to_string();
    retry_command(&nodes, other, &["RAFT.REMOVE", &name]);
    nodes.start_without_peers(replaced);
    nodes.await_log(replaced, "waiting to be added to a cluster");
    retry_command(&nodes, other, &["RAFT.ADD", &name, &format!("unix:p{replaced}")]);
    nodes.signal(cut_off, "CONT");
    for id in [cut_off, replaced] {
        wait_until("it knows the new member", || are_voters(&nodes, id, &[1, 2, 3, 4, 5]));
    }
    // Now a majority needs both of them and one of the others.
    nodes.kill(leader);
    nodes.kill(followers[3]);
    wait_until("the other three go on", || nodes.client(other).run(&["SET", "after", "it"]) == Reply::ok());
    // Every leader needs the votes and acknowledgements of both, so they must accept each other.
    for successor in [cut_off, replaced] {
        // Another node can win the election, so the transfer is repeated.
        wait_until("it leads, and commits", || {
            nodes.client(other).run(&["RAFT.TRANSFER", &successor.to_string()]) == Reply::ok()
                && nodes.info(successor, "leader") == successor.to_string()
                && nodes.client(successor).run(&["SET", "after", "it"]) == Reply::ok()
        });
    }
}

#[test]
fn a_leader_and_a_follower_learn_of_their_removal() {
    for is_leader in [true, false] {
        let mut nodes = three("removed");
        let (leader, followers) = nodes.roles();
        let (removed, other) = (if is_leader { leader } else { followers[0] }, followers[1]);
        retry_command(&nodes, other, &["RAFT.REMOVE", &removed.to_string()]);
        nodes.await_log(removed, "this node was removed from its cluster");
        let answer = nodes.client(removed).run_once(&["GET", "before"]);
        assert!(answer.is_error("CLUSTERDOWN nothing was done: this node was removed"), "{answer:?}");
        assert_eq!(nodes.client(other).run(&["GET", "before"]), Reply::bulk("it"));
        nodes.signal(removed, "TERM");
        assert_eq!(nodes.wait_for_exit(removed).0, Some(0));
    }
}

#[test]
fn the_leadership_can_be_transferred_to_a_chosen_node() {
    let nodes = three("transfer");
    for _ in 0..3 {
        let leader = nodes.leader();
        let successor = if leader == 1 { 2 } else { 1 };
        // Another node can win the election, so the transfer is repeated.
        let transfer = || nodes.client(leader).run(&["RAFT.TRANSFER", &successor.to_string()]) == Reply::ok();
        wait_until("the successor leads", || transfer() && nodes.leader() == successor);
        wait_until("a transfer to the leader has no effect", transfer);
    }
    retry_command(&nodes, 1, &["RAFT.TRANSFER"]);
    let error = "ERR nothing was done: node 9 is not a voter";
    wait_until(error, || nodes.client(1).run(&["RAFT.TRANSFER", "9"]).is_error(error));
}

#[test]
fn invalid_and_unsafe_membership_changes_are_rejected() {
    let mut nodes = three("refused-orders");
    let mut client = nodes.client(1);
    for (words, error) in [
        (&["RAFT.ADD", "4"][..], "ERR wrong number of arguments"),
        (&["RAFT.ADD", "four", "unix:p4"], "ERR \"four\" is not a node id"),
        (&["RAFT.ADD", "65535", "unix:p4"], "ERR \"65535\" is not a node id"),
        (&["RAFT.ADD", "4", "nowhere"], "ERR invalid address \"nowhere\""),
        (&["RAFT.ADD", "3", "unix:p3"], "ERR nothing was done: node 3 is already a member"),
        (&["RAFT.ADD", "4", "unix:p4", "NOW"], "ERR syntax error"),
        (&["RAFT.ADD", "4", "unix:p4", "REPLACING", "7"], "ERR nothing was done: node 7 is not a member"),
        (&["RAFT.PROMOTE", "3", "REPLACING", "3"], "ERR nothing was done: node 3 is not a learner"),
        (&["RAFT.PROMOTE", "3", "INSTEAD", "2"], "ERR syntax error"),
        (&["RAFT.PROMOTE", "7"], "ERR nothing was done: node 7 is not a member"),
        (&["RAFT.REMOVE", "7"], "ERR nothing was done: node 7 is not a member"),
        (&["RAFT.REMOVE", "65535"], "ERR nothing was done: node 65535 is not a member"),
    ] {
        // After an election, changes are rejected until the leader has committed its first entry.
        wait_until(&format!("{words:?}: {error}"), || client.run(words).is_error(error));
    }
    assert_eq!(client.run(&["MULTI"]), Reply::ok());
    assert!(client.run(&["RAFT.REMOVE", "3"]).is_error("ERR Command not allowed inside a transaction"));
    assert_eq!(client.run(&["DISCARD"]), Reply::ok());
    let followers = nodes.followers();
    nodes.kill(followers[0]);
    let leader = nodes.leader();
    wait_until("the leader has missed it", || {
        let answer = nodes.client(leader).run(&["RAFT.TRANSFER", &followers[0].to_string()]);
        answer.is_error("ERR nothing was done: node")
    });
    wait_until("it is refused", || {
        let answer = nodes.client(leader).run(&["RAFT.REMOVE", &followers[1].to_string()]);
        answer.is_error("ERR nothing was done: too few voters respond")
    });
    // The dead node can be removed: the others are a majority before and after.
    retry_command(&nodes, leader, &["RAFT.REMOVE", &followers[0].to_string()]);
    assert_eq!(nodes.client(leader).run(&["SET", "after", "it"]), Reply::ok());
}

#[test]
fn a_node_that_was_removed_while_it_was_down_learns_it() {
    let mut nodes = Nodes::new("removed-while-down", 3).with_manual_membership().started();
    assert_eq!(nodes.client(1).run(&["SET", "before", "it"]), Reply::ok());
    let (leader, followers) = nodes.roles();
    let removed = followers[0];
    nodes.kill(removed);
    retry_command(&nodes, leader, &["RAFT.REMOVE", &removed.to_string()]);
    nodes.start(removed, &[]);
    nodes.await_log(removed, "this node was removed from its cluster");
    assert_eq!(nodes.info(removed, "state"), "removed");
    assert_eq!(nodes.info(removed, "loading"), "0", "libraries must not wait for it");
    let error = "CLUSTERDOWN nothing was done: this node was removed from its cluster";
    assert!(nodes.client(removed).run_once(&["GET", "before"]).is_error(error));
    assert_eq!(nodes.client(removed).run_once(&["SENTINEL", "MASTERS"]), Reply::Array(Vec::new()));
    // It can be added again, with its data.
    let address = format!("unix:p{removed}");
    retry_command(&nodes, leader, &["RAFT.ADD", &removed.to_string(), &address]);
    wait_until("all three vote", || are_voters(&nodes, leader, &[1, 2, 3]));
    wait_until("it answers again", || nodes.client(removed).run(&["GET", "before"]) == Reply::bulk("it"));
}

/// The connections of a process that hangs stay open, so only the leader notices that it does not reply.
#[test]
fn every_node_tells_clients_that_a_follower_hangs() {
    let mut nodes = Nodes::new("hanging-follower", 3).started();
    let (leader, followers) = nodes.roles();
    let failed = |nodes: &Nodes, of: u16| match nodes.client(of).run(&["CLUSTER", "NODES"]) {
        Reply::Bulk(lines) => String::from_utf8_lossy(&lines).matches("slave,fail ").count(),
        other => panic!("{other:?}"),
    };
    nodes.signal(followers[0], "STOP");
    for id in [leader, followers[1]] {
        wait_until("the follower is reported", || failed(&nodes, id) == 1);
    }
    nodes.signal(followers[0], "CONT");
    for id in [leader, followers[0], followers[1]] {
        wait_until("all nodes are healthy", || failed(&nodes, id) == 0);
    }
}

/// CONFIG GET and RAFT.MEMBERS are answered by the node that receives them.
#[test]
fn a_client_of_a_follower_sees_its_own_changes_of_the_cluster() {
    let nodes = Nodes::new("own-changes", 3).started();
    for id in nodes.followers() {
        let mut client = nodes.client(id);
        for number in 1..=30 {
            let limit = (1_000_000_000 * i64::from(number)).to_string();
            assert_eq!(client.run(&["CONFIG", "SET", "maxmemory", &limit]), Reply::ok());
            let wanted = Reply::Array(vec![Reply::bulk("maxmemory"), Reply::bulk(&limit)]);
            assert_eq!(client.run(&["CONFIG", "GET", "maxmemory"]), wanted);
        }
        assert_eq!(client.run(&["RAFT.ADD", "9", "unix:p9", "LEARNER"]), Reply::ok());
        assert_eq!(members(&nodes, id).len(), 4);
        assert_eq!(client.run(&["RAFT.REMOVE", "9"]), Reply::ok());
        assert_eq!(members(&nodes, id).len(), 3);
    }
}
