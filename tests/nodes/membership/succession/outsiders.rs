//! The node that comes later yields: no outsider stops a cluster with a leader.

use std::fs;
use std::process::Command;

use quorate_storage::disk::Directory;
use quorate_storage::node_files::NodeFiles;

use super::{
    await_value, cluster, peer, reachable, refuse, run, serves_beside, serves_until_superseded, write,
};
use crate::client::Reply;
use crate::membership::auto_membership::{await_lists, await_voters, lose_disk};
use crate::membership::member_health::await_status;
use crate::nodes::{Nodes, wait_until};

const YIELDS: &str = "this node was restored, but node";

/// Three nodes, whose backup `copy` has the value `old`, and which have `new` since.
fn cluster_with_backup() -> Nodes {
    let nodes = cluster();
    run(&nodes, "backup --connect unix:c1 copy");

    write(&nodes, 1, "new");
    (1..=3).for_each(|id| await_value(&nodes, id, "new"));
    nodes
}

fn restore(nodes: &Nodes, file: &str, id: u16) {
    run(nodes, &format!("restore {file} --id {id} --data d{id}"));
}

fn copy_directory(nodes: &Nodes, from: &str, to: &str) {
    let status = Command::new("cp").args(["-r", from, to]).current_dir(&nodes.folder).status();
    assert!(status.unwrap().success());
}

/// Adds node 4 as a learner.
fn add_learner(nodes: &mut Nodes) {
    nodes.start_without_peers(4);
    run(nodes, &format!("member add 4 {} --learner --connect unix:c1", peer(nodes, 4)));
    nodes.await_ready(4);
    await_lists(nodes);
}

#[test]
fn a_backup_on_a_lost_disk_yields_until_it_is_emptied() {
    let mut nodes = cluster_with_backup();
    lose_disk(&mut nodes, 3);
    restore(&nodes, "copy", 3);
    nodes.start(3, &[]);

    assert!(!serves_until_superseded(&nodes, 3));
    nodes.await_log(3, "restore again with --replaces");
    await_status(&nodes, "unix:c3", 1, "empty its directory");
    await_status(&nodes, "unix:c1", 2, "the data of another cluster on node 3");
    await_value(&nodes, 1, "new");

    // The other order of the starts reverses nothing.
    (1..=3).for_each(|id| nodes.kill(id));
    refuse(&nodes, "recover --undo --data d3", 1, "has never served");
    nodes.start(3, &[]);
    assert!(!serves_until_superseded(&nodes, 3));
    (1..=2).for_each(|id| nodes.start(id, &[]));
    (1..=2).for_each(|id| await_value(&nodes, id, "new"));

    lose_disk(&mut nodes, 3);
    nodes.restart(3);
    await_value(&nodes, 3, "new");
}

#[test]
fn a_restore_yields_to_a_node_without_a_leader_unless_it_replaces_that() {
    let mut nodes = cluster_with_backup();
    nodes.kill(2);
    lose_disk(&mut nodes, 3);
    wait_until("there is no leader", || nodes.info(1, "leader") == "none");
    restore(&nodes, "copy", 3);
    nodes.start(3, &[]);
    assert!(!serves_until_superseded(&nodes, 3));
    assert!(run(&nodes, "recover --choose unix:c1,unix:c3").contains("recover node 1"));

    lose_disk(&mut nodes, 3);
    run(&nodes, &format!("restore copy --id 3 --data d3 --replaces {}", peer(&nodes, 1)));
    nodes.restart(3);
    assert!(!serves_until_superseded(&nodes, 1));
    await_value(&nodes, 3, "old");
}

#[test]
fn of_three_restored_nodes_exactly_one_serves() {
    let mut nodes = cluster_with_backup();
    run(&nodes, "export --backup copy --redis 7.4 copy.rdb");

    for (file, first) in [("copy", None), ("copy", Some(2)), ("copy.rdb", None)] {
        (1..=3).for_each(|id| lose_disk(&mut nodes, id));
        (1..=3).for_each(|id| restore(&nodes, file, id));
        first.into_iter().for_each(|id| nodes.restart(id));
        (1..=3).rev().filter(|id| Some(*id) != first).for_each(|id| nodes.start(id, &[]));

        let mut serving = Vec::new();
        wait_until("each node serves or has yielded", || {
            let replies = (1..=3).map(|id| (id, nodes.client(id).request(&["GET", "k"]).ok()));
            serving = replies.filter(|(_, it)| *it == Some(Reply::bulk("old"))).map(|(id, _)| id).collect();
            (1..=3).all(|id| serving.contains(&id) || nodes.log(id).contains(YIELDS))
        });
        assert!(serving.len() == 1 && first.is_none_or(|id| id == serving[0]), "{file}: {serving:?}");
    }
}

#[test]
fn a_restore_that_has_served_stops_no_cluster_with_a_leader() {
    let mut nodes = reachable(4).with_election_timeout(1_000).started();
    write(&nodes, 1, "old");
    run(&nodes, "backup --connect unix:c1 copy");
    run(&nodes, "member keep 1,2,3 --connect unix:c1");
    lose_disk(&mut nodes, 4);
    add_learner(&mut nodes);

    // It serves at first without the secret, and so without an answer.
    lose_disk(&mut nodes, 4);
    restore(&nodes, "copy", 4);
    fs::write(nodes.folder.join("secret"), "the secret of a rehearsal").unwrap();
    nodes.start_with_options(4, &["--peer-secret-file", "secret"]);
    nodes.await_ready(4);
    nodes.kill(4);
    nodes.start_with_options(4, &[]);
    serves_beside(&nodes, 1, 4);

    // A node that starts finds the leader.
    nodes.size = 3;
    let follower = nodes.followers()[0];
    nodes.kill(follower);
    nodes.restart(follower);
    serves_beside(&nodes, follower, 4);
    await_value(&nodes, 4, "old");
}

#[test]
fn the_recovery_of_a_learner_or_of_a_replaced_disk_stops_no_cluster_with_a_leader() {
    let mut nodes = cluster();
    add_learner(&mut nodes);
    nodes.kill(4);
    run(&nodes, "recover --id 4 --data d4 --yes");
    nodes.start_with_options(4, &[]);
    serves_beside(&nodes, 1, 4);
    nodes.kill(4);

    nodes.kill(3);
    fs::rename(nodes.data(3), nodes.folder.join("replaced")).unwrap();
    nodes.restart(3);
    wait_until("it votes again", || nodes.info(nodes.leader(), "tolerated_failures") == "1");
    lose_disk(&mut nodes, 3);
    fs::rename(nodes.folder.join("replaced"), nodes.data(3)).unwrap();
    run(&nodes, "recover --id 3 --data d3 --yes");
    nodes.restart(3);
    (1..=2).for_each(|id| serves_beside(&nodes, id, 3));
}

#[test]
fn a_forgotten_learner_does_not_stop_voters_that_were_rolled_back() {
    let mut nodes = cluster();
    await_lists(&nodes);
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| copy_directory(&nodes, &format!("d{id}"), &format!("earlier{id}")));

    // The learner gets a higher term than the copies will have.
    for _ in 0..3 {
        nodes.start_all();
        (1..=3).for_each(|id| nodes.kill(id));
    }
    nodes.start_all();
    add_learner(&mut nodes);
    write(&nodes, 1, "rolled back");
    await_value(&nodes, 4, "rolled back");
    nodes.kill(4);

    for id in 1..=3 {
        lose_disk(&mut nodes, id);
        fs::rename(nodes.folder.join(format!("earlier{id}")), nodes.data(id)).unwrap();
    }
    nodes.start_all();
    (0..20).for_each(|count| write(&nodes, 1, &count.to_string()));
    nodes.start_with_options(4, &[]);
    // Only the leader can tell that the learner's entries belong to another history.
    let (leader, followers) = nodes.roles();
    await_status(&nodes, &format!("unix:c{leader}"), 2, "the data of another cluster on node 4");

    // They can still elect a leader.
    nodes.kill(leader);
    await_value(&nodes, followers[0], "19");
}

#[test]
fn clones_with_another_secret_are_rejected_by_the_original() {
    // Only the members that have joined later have their addresses in the entries that added them.
    let with_secret = |nodes: Nodes, secret: &str| {
        fs::write(nodes.folder.join("secret"), secret.repeat(32)).unwrap();
        nodes.with(&["--peer-secret-file", "secret"])
    };
    let mut original = with_secret(reachable(1), "o").started();
    write(&original, 1, "v");
    original.size = 3;
    (2..=3).for_each(|id| original.start(id, &[]));
    await_voters(&mut original, &[1, 2, 3]);
    await_lists(&original);

    let mut clones = with_secret(reachable(3), "c");
    for id in 1..=3 {
        original.kill(id);
        copy_directory(&original, &format!("d{id}"), clones.data(id).to_str().unwrap());
    }
    original.start_all();
    (1..=2).for_each(|id| clones.start(id, &[]));
    write(&clones, 1, "staged");
    original.await_log(3, "secret");
    clones.restart(3);

    await_value(&clones, 3, "staged");
    await_voters(&mut original, &[1, 2, 3]);
    assert!((1..=3).all(|id| !original.log(id).contains("runs twice")));
}

/// Starts a node at another address. Its setting `peers` has the first addresses of the others.
fn start_elsewhere(nodes: Nodes, moved: u16) -> Nodes {
    let folder = nodes.folder.display().to_string();
    let address = move |id| format!("unix:{folder}/p{}", if id == moved { id + 10 } else { id });
    let mut nodes = nodes.with_peer_addresses(address);
    nodes.start(moved, &[]);
    nodes
}

#[test]
fn nodes_that_were_replaced_at_other_addresses_find_each_other_despite_outdated_peers() {
    let mut nodes = cluster();
    for id in [2, 3] {
        await_lists(&nodes);
        lose_disk(&mut nodes, id);
        nodes = start_elsewhere(nodes, id);
        await_voters(&mut nodes, &[1, 2, 3]);
    }
    await_lists(&nodes);

    // A node that has no leader for some seconds closes its connections.
    let serves =
        |nodes: &Nodes| nodes.client(2).request(&["SET", "k", "v"]).is_ok_and(|it| it == Reply::ok());
    nodes.kill(1);
    wait_until("the others elect a leader", || serves(&nodes));

    // Now only their logs have the addresses.
    (2..=3).for_each(|id| nodes.kill(id));
    nodes = (2..=3).fold(nodes, start_elsewhere);
    nodes.await_ready(2);
    wait_until("they elect one after a restart", || serves(&nodes));
}

#[test]
fn a_replaced_machine_that_returns_is_told_to_stay_off() {
    let mut nodes = cluster();
    await_lists(&nodes);
    nodes.kill(3);
    fs::rename(nodes.data(3), nodes.folder.join("replaced")).unwrap();
    nodes = start_elsewhere(nodes, 3);
    await_voters(&mut nodes, &[1, 2, 3]);

    lose_disk(&mut nodes, 3);
    fs::rename(nodes.folder.join("replaced"), nodes.data(3)).unwrap();
    let folder = nodes.folder.display().to_string();
    nodes = nodes.with_peer_addresses(move |id| format!("unix:{folder}/p{id}"));
    nodes.start(3, &[]);

    nodes.await_log(3, "it was replaced by a node at another address");
    let log = nodes.log(3);
    assert!(log.contains("keep it off") && !log.contains("empty its"), "{log}");
}

#[test]
fn a_node_that_release_0_6_0_has_stopped_as_an_older_copy_stays_superseded_until_that_is_undone() {
    let mut nodes = reachable(1).started();
    write(&nodes, 1, "old");
    nodes.kill(1);
    NodeFiles::new(Directory::open(&nodes.data(1)).unwrap()).write_successor(Some("node 4")).unwrap();
    nodes.start(1, &[]);
    assert!(!serves_until_superseded(&nodes, 1));

    run(&nodes, "recover --undo --data d1");
    nodes.kill(1);
    nodes.restart(1);
    await_value(&nodes, 1, "old");
}

#[test]
fn a_voter_with_later_writes_holds_up_the_election_of_copies_only_while_it_is_connected() {
    let mut nodes = cluster();
    await_lists(&nodes);
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=2).for_each(|id| copy_directory(&nodes, &format!("d{id}"), &format!("earlier{id}")));
    nodes.start_all();
    write(&nodes, 1, "new");
    await_value(&nodes, 3, "new");

    (1..=3).for_each(|id| nodes.kill(id));
    for id in 1..=2 {
        fs::remove_dir_all(nodes.data(id)).unwrap();
        fs::rename(nodes.folder.join(format!("earlier{id}")), nodes.data(id)).unwrap();
    }

    // Node 3 is reachable, but does not campaign.
    nodes = nodes.with_election_timeout(60_000);
    nodes.start(3, &[]);
    nodes = nodes.with_election_timeout(500);
    for id in 1..=2 {
        nodes.start(id, &[]);
        await_status(
            &nodes,
            &format!("unix:c{id}"),
            1,
            &format!("node {id} lacks committed entries of node 3"),
        );
    }

    nodes.kill(3);
    wait_until("the copies serve", || nodes.client(1).request(&["GET", "k"]).ok() == Some(Reply::bulk("v")));
}
