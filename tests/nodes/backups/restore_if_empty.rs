//! `quorate restore --if-empty`, which runs before every start of a node.

use std::fs;

use super::backup::{program, succeed};
use super::s3::Tools;
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// A folder with the backup `copy`, which has the key `k`.
fn with_backup(size: u16) -> Nodes {
    let (old, new) = (Nodes::new("if-empty-old", 1).started(), Nodes::new("if-empty", size));
    assert_eq!(old.client(1).run(&["SET", "k", "old"]), Reply::ok());
    succeed(&old, &["backup", "--connect", "unix:c1", new.folder.join("copy").to_str().unwrap()]);
    new
}

#[test]
fn a_snapshot_that_is_lost_before_the_first_start_is_reported() {
    let mut nodes = with_backup(1);
    succeed(&nodes, &["restore", "copy", "--if-empty", "--data", "d1"]);
    fs::remove_dir_all(nodes.data(1).join("snapshots")).unwrap();
    let (code, text) = nodes.start_refused(1, &[]);
    assert!(code == Some(65) && text.contains("no readable snapshot"), "{text}");
}

#[test]
fn no_node_starts_until_the_restore_has_succeeded_and_then_it_is_not_repeated() {
    let mut nodes = with_backup(1);
    let copy = fs::read(nodes.folder.join("copy")).unwrap();
    fs::write(nodes.folder.join("half"), &copy[..copy.len() / 2]).unwrap();
    for (source, expected) in [("missing", 74), ("half", 65)] {
        assert_eq!(program(&nodes, &["restore", source, "--if-empty", "--data", "d1"]).0, Some(expected));
        let (code, text) = nodes.start_refused(1, &["--bootstrap"]);
        assert!(code == Some(64) && text.contains("the restore to d1 is not complete"), "{text}");
    }
    // What a restore leaves if it is killed.
    fs::create_dir(nodes.data(1).join("snapshots")).unwrap();
    fs::write(nodes.data(1).join("identity"), "incomplete").unwrap();
    let restore = ["restore", "copy", "--if-empty", "--", "--data", "d1"];
    assert!(succeed(&nodes, &restore).contains("restored copy to d1"));
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["GETSET", "k", "new"]), Reply::bulk("old"));
    fs::remove_file(nodes.folder.join("copy")).unwrap();
    assert!(succeed(&nodes, &restore).contains("nothing was restored: d1 contains a node"));
    assert_eq!(client.run(&["GET", "k"]), Reply::bulk("new"));

    // Other files are no reason to start empty.
    fs::create_dir(nodes.data(2)).unwrap();
    fs::write(nodes.data(2).join("notes"), "").unwrap();
    assert_eq!(program(&nodes, &["restore", "half", "--if-empty", "--data", "d2"]).0, Some(64));
}

#[test]
fn only_the_first_node_restores_and_only_while_all_others_are_empty() {
    let mut nodes = with_backup(3).with_election_timeout(400).with(&["--auto-membership"]);
    let tools = Tools::new(&nodes, "").with("QUORATE_PEERS", "1=unix:p1,2=unix:p2,3=unix:p3");
    let restore = |id: u16, is_automatic: &str| {
        let tools = tools.with("QUORATE_ID", &id.to_string()).with("QUORATE_DATA", &format!("d{id}"));
        tools
            .with("QUORATE_AUTO_MEMBERSHIP", is_automatic)
            .spawn("restore", &["restore", "copy", "--if-empty"])
    };
    let expect = |(code, text): (Option<i32>, String), expected, part| {
        assert!(code == Some(expected) && text.contains(part), "{code:?}: {text}");
    };
    expect(restore(2, "false").end(), 64, "--if-empty needs auto-membership");
    expect(restore(2, "true").end(), 0, "only node 1 restores");
    nodes.start(2, &[]);
    let first = restore(1, "true");
    first.await_log("waiting until node 3 is empty or has a leader");
    assert!(!nodes.data(1).exists());
    nodes.start(3, &[]);
    expect(first.end(), 0, "restored copy to d1");
    nodes.start(1, &[]);
    (1..=3).for_each(|id| nodes.await_ready(id));
    wait_until("all are voters", || nodes.info(nodes.leader(), "tolerated_failures") == "1");
    assert_eq!(nodes.client(3).run(&["GETSET", "k", "new"]), Reply::bulk("old"));

    // The first node loses its disk while the others are down, too.
    wait_until("all have the write", || {
        (2..=3).all(|id| nodes.client(id).run(&["GET", "k"]) == Reply::bulk("new"))
    });
    (1..=3).for_each(|id| nodes.kill(id));
    fs::remove_dir_all(nodes.data(1)).unwrap();
    let first = restore(1, "true");
    first.await_log("waiting until node 2");
    nodes.start(2, &[]);
    first.await_log("it has data, but no leader");
    nodes.start(3, &[]);
    expect(first.end(), 0, "has data, and this node joins its cluster");
    nodes.start(1, &[]);
    nodes.await_ready(1);
    wait_until("it has joined", || nodes.client(1).run(&["GET", "k"]) == Reply::bulk("new"));
}
