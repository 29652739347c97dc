//! A cluster that was recovered or restored succeeds the old one (R42).

mod outsiders;

use std::fs;

use super::auto_membership::{await_lists, await_voters, keep, lose_disk};
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// Nodes that other clusters can reach.
fn reachable(size: u16) -> Nodes {
    let nodes = Nodes::new("succession", size).with_election_timeout(500);
    let folder = nodes.folder.display().to_string();
    nodes.with_peer_addresses(move |id| format!("unix:{folder}/p{id}"))
}

fn peer(nodes: &Nodes, id: u16) -> String {
    format!("unix:{}/p{id}", nodes.folder.display())
}

/// Three nodes that all have `k` with the value `old`.
pub(crate) fn cluster() -> Nodes {
    let nodes = reachable(3).started();
    write(&nodes, 1, "old");
    (1..=3).for_each(|id| await_value(&nodes, id, "old"));
    nodes
}

pub(crate) fn run(nodes: &Nodes, line: &str) -> String {
    succeed(nodes, &line.split(' ').collect::<Vec<_>>())
}

pub(crate) fn refuse(nodes: &Nodes, line: &str, expected: i32, part: &str) {
    let (code, text) = program(nodes, &line.split(' ').collect::<Vec<_>>());
    assert!(code == Some(expected) && text.contains(part), "{line}: {code:?}: {text}");
}

pub(crate) fn write(nodes: &Nodes, id: u16, value: &str) {
    wait_until("a write succeeds", || nodes.client(id).run(&["SET", "k", value]) == Reply::ok());
}

/// Waits until the node has the value on its own disk.
pub(crate) fn await_value(nodes: &Nodes, id: u16, value: &str) {
    wait_until("the node has the value", || nodes.client(id).run(&["GET", "k"]) == Reply::bulk(value));
    let is_in = |path| fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(value));
    wait_until("it is stored", || {
        ["log", "snapshots"].iter().flat_map(|it| nodes.files(id, it, "")).any(is_in)
    });
}

/// Writes until the node says that it is superseded. Returns whether it has acknowledged a write before.
fn serves_until_superseded(nodes: &Nodes, id: u16) -> bool {
    let mut has_served = false;
    wait_until("the node is superseded", || {
        let reply = nodes.client(id).request(&["SET", "other", "lost"]).ok();
        has_served |= reply == Some(Reply::ok());
        matches!(reply, Some(Reply::Error(text)) if text.contains("superseded"))
    });
    wait_until("it has stored that", || nodes.data(id).join("successor").exists());
    has_served
}

#[test]
fn old_nodes_that_return_acknowledge_nothing_until_the_succession_is_undone() {
    let mut nodes = cluster();
    (1..=3).for_each(|id| nodes.kill(id));
    run(&nodes, "recover --id 3 --data d3 --yes");
    nodes.restart(3);
    write(&nodes, 3, "new");
    (1..=2).for_each(|id| nodes.start(id, &[]));
    (1..=2).for_each(|id| assert!(!serves_until_superseded(&nodes, id)));
    await_value(&nodes, 3, "new");
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=2).for_each(|id| nodes.start(id, &[]));
    (1..=2).for_each(|id| assert!(!serves_until_superseded(&nodes, id)));
    refuse(&nodes, "recover --choose unix:c1,unix:c2", 1, "was superseded");
    assert!(run(&nodes, "recover --choose unix:c1,3=d3").contains("recover node 3"));

    refuse(&nodes, "recover --undo --data d4", 64, "not the data directory");
    fs::remove_dir_all(nodes.data(3)).unwrap();
    for id in 1..=2 {
        assert!(run(&nodes, &format!("recover --undo --data d{id}")).contains("no longer"));
        nodes.kill(id);
    }
    nodes.start_all();
    (1..=3).for_each(|id| await_value(&nodes, id, "old"));
}

#[test]
fn a_running_cluster_stops_and_the_latest_recovery_counts() {
    let mut nodes = cluster();
    nodes.kill(3);
    run(&nodes, "recover --id 3 --data d3 --yes");
    write(&nodes, 1, "later");
    await_value(&nodes, 1, "later");
    nodes.restart(3);
    for id in 1..=2 {
        serves_until_superseded(&nodes, id);
    }
    nodes.kill(1);
    let text = run(&nodes, &format!("recover --id 1 --data d1 --yes --replaces {}", peer(&nodes, 3)));
    assert!(text.contains("has superseded this node"), "{text}");
    nodes.restart(1);
    serves_until_superseded(&nodes, 3);
    // The new members at a declared address are not stopped.
    nodes.kill(3);
    fs::remove_dir_all(nodes.data(3)).unwrap();
    nodes.restart(3);
    await_value(&nodes, 3, "later");
}

#[test]
fn a_restore_at_the_address_of_a_member_stops_the_old_nodes() {
    let mut nodes = cluster();
    run(&nodes, "backup --connect unix:c1 copy");
    (1..=3).for_each(|id| nodes.kill(id));
    // The second backup is one of a successor.
    for name in ["copy", "second"] {
        fs::remove_dir_all(nodes.data(1)).unwrap();
        run(&nodes, &format!("restore {name} --data d1"));
        nodes.restart(1);
        if name == "copy" {
            run(&nodes, "backup --connect unix:c1 second");
            nodes.kill(1);
        }
    }
    (2..=3).for_each(|id| nodes.start(id, &[]));
    (2..=3).for_each(|id| assert!(!serves_until_superseded(&nodes, id)));
    await_value(&nodes, 1, "old");
}

#[test]
fn a_rehearsal_stops_nothing_and_a_declared_successor_does() {
    let (mut old, mut new) = (cluster(), reachable(1));
    let backup = new.folder.join("copy");
    run(&old, &format!("backup --connect unix:c1 {}", backup.display()));
    old.kill(1);
    old.copy_data(1);
    fs::rename(old.folder.join("copy-data"), new.data(1)).unwrap();
    old.restart(1);
    let [one, two, three] = [1, 2, 3].map(|id| peer(&old, id));
    // Even with the settings of the old cluster, to which a restored node would yield at its first start.
    let peers = format!("1={},2={two},3={three}", peer(&new, 1));
    for command in ["recover --data d1 --yes", "restore copy --data d1"] {
        run(&new, command);
        if command.starts_with("restore") {
            new.restart(1);
            new.kill(1);
        }
        new.start_with_options(1, &["--auto-membership", "--peers", &peers]);
        write(&new, 1, "rehearsed");
        wait_until("the clusters have met", || {
            let info = new.client(1).run(&["INFO", "raft"]);
            matches!(info, Reply::Bulk(text) if String::from_utf8_lossy(&text).contains("foreign_nodes:2,3"))
        });
        // Nor does the mistake of adding its machine.
        wait_until("it is added", || old.client(2).run(&["RAFT.ADD", "4", &peer(&new, 1)]) == Reply::ok());
        wait_until("it is found", || {
            let info = old.client(2).run(&["INFO", "raft"]);
            matches!(info, Reply::Bulk(text) if String::from_utf8_lossy(&text).contains("foreign_nodes:4"))
        });
        run(&old, "member remove 4 --connect unix:c2");
        (1..=3).for_each(|id| write(&old, id, "old"));
        new.kill(1);
        fs::remove_dir_all(new.data(1)).unwrap();
    }
    refuse(&new, "restore copy --data d1 --replaces tcp:nowhere", 64, "invalid address");
    refuse(&new, &format!("restore copy --data d1 --replaces {}", ["unix:p"; 99].join(",")), 64, "at most");
    run(&new, &format!("restore copy --data d1 --replaces {one},{two},{three}"));
    new.restart(1);
    for id in 1..=3 {
        serves_until_superseded(&old, id);
    }
    await_value(&new, 1, "old");
}

#[test]
fn the_survivor_with_the_latest_log_is_chosen() {
    let mut nodes = cluster();
    assert_eq!(nodes.client(1).run(&["ACL", "SETUSER", "default", ">sesame"]), Reply::ok());
    refuse(&nodes, "recover --choose unix:c1,unix:c2", 1, "there is a leader");
    nodes.kill(1);
    let set = ["cli", "--connect", "unix:c2", "set", "k", "new"];
    wait_until("a write succeeds", || program(&nodes, &set).1.trim() == "OK");
    (2..=3).for_each(|id| nodes.kill(id));
    let stopped = run(&nodes, "recover --choose 1=d1,2=d2");
    assert!(stopped.contains("not compared: 3.") && stopped.ends_with("recover node 2 (d2)\n"), "{stopped}");
    nodes.start(2, &[]);
    nodes.await_log(2, "listening for clients");
    let running = run(&nodes, "recover --choose 1=d1,unix:c2");
    assert_eq!(running, stopped.replace("\nd2:", "\nunix:c2:").replace("(d2)", "(unix:c2)"));
    refuse(&nodes, "recover --choose 1=d1,unix:c3", 1, "unix:c3 may have the latest writes");
}

/// Waits until a node has got the answer of another cluster at the address of `other`, and still serves.
pub(crate) fn serves_beside(nodes: &Nodes, id: u16, other: u16) {
    wait_until("the other cluster is found", || {
        let info = nodes.client(id).run(&["INFO", "raft"]);
        let line = format!("foreign_nodes:{other}");
        matches!(info, Reply::Bulk(text) if String::from_utf8_lossy(&text).contains(&line))
    });
    write(nodes, id, "v");
}

#[test]
fn an_unattended_restore_and_an_abandoned_recovery_stop_no_majority() {
    let mut nodes = cluster();
    run(&nodes, "backup --connect unix:c1 copy");
    nodes.kill(3);
    run(&nodes, "recover --id 3 --data d3 --yes");
    fs::rename(nodes.data(3), nodes.folder.join("abandoned")).unwrap();
    run(&nodes, "restore copy --if-empty --id 3 --data d3");
    nodes.start(3, &[]);
    serves_beside(&nodes, 1, 3);
    lose_disk(&mut nodes, 3);
    nodes.restart(3);
    await_voters(&mut nodes, &[1, 2, 3]);
    await_lists(&nodes);
    lose_disk(&mut nodes, 3);
    fs::rename(nodes.folder.join("abandoned"), nodes.data(3)).unwrap();
    nodes.restart(3);
    serves_beside(&nodes, 1, 3);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_node_that_has_missed_a_removal_resumes_beside_a_rehearsal_at_that_address() {
    let mut nodes = reachable(4).started();
    await_lists(&nodes);
    run(&nodes, "backup --connect unix:c1 copy");
    nodes.kill(3);
    keep(&nodes, "1,2,3");
    ["first", "second"].into_iter().for_each(|value| write(&nodes, 1, value));
    (1..=2).for_each(|id| nodes.kill(id));
    lose_disk(&mut nodes, 4);
    run(&nodes, "restore copy --id 4 --data d4");
    nodes.restart(4);
    nodes.start(3, &[]);
    assert!(!serves_until_superseded(&nodes, 3));
    (1..=2).for_each(|id| nodes.start(id, &[]));
    wait_until("it resumes", || !nodes.data(3).join("successor").exists());
    wait_until("it serves", || nodes.client(3).request(&["GET", "k"]).ok() == Some(Reply::bulk("second")));
}
