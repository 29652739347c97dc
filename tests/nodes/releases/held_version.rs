//! The setting `cluster-version-max` among nodes of this build.

use crate::backups::backup::{program, succeed};
use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::ShardSet;

const HOLD: [&str; 2] = ["--cluster-version-max", "9"];
const STATUS: [&str; 3] = ["status", "--connect", "unix:c1,unix:c2,unix:c3"];

fn restart(nodes: &mut Nodes, id: u16, options: &[&str]) {
    nodes.signal(id, "TERM");
    assert_eq!(nodes.wait_for_exit(id).0, Some(0));
    nodes.start(id, options);
    nodes.await_ready(id);
}

#[test]
fn one_member_holds_the_version_and_a_higher_one_stays() {
    let mut nodes = Nodes::new("hold", 3).with_long_timeouts();
    (1..=3).for_each(|id| nodes.start(id, &HOLD));
    (1..=3).for_each(|id| nodes.await_ready(id));
    wait_until("all are voters", || nodes.info(nodes.leader(), "tolerated_failures") == "1");

    restart(&mut nodes, 1, &[]);
    restart(&mut nodes, 2, &[]);
    assert_eq!(nodes.client(1).run(&["RAFT.TRANSFER", "1"]), Reply::ok());
    // The leader decides in each turn. After these writes, it has had turns with all nodes connected.
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["SET", "a", "1"]), Reply::ok());
    }
    wait_until("all are connected", || nodes.info(1, "tolerated_failures") == "1");
    assert_eq!(nodes.client(1).run(&["SET", "a", "2"]), Reply::ok());
    let text = succeed(&nodes, &STATUS);
    assert!(text.contains("version: 9\nthe version is held by cluster-version-max on node 3;"), "{text}");

    restart(&mut nodes, 3, &[]);
    wait_until("the new version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));

    // Neither a node with data nor an empty one is kept out.
    restart(&mut nodes, 2, &HOLD);
    nodes.kill(3);
    std::fs::remove_dir_all(nodes.data(3)).unwrap();
    nodes.start(3, &HOLD);
    nodes.await_ready(3);
    assert_eq!(nodes.client(3).run(&["GET", "a"]), Reply::bulk("2"));
    assert!(nodes.has_latest_version(2) && nodes.has_latest_version(3));
    wait_until("all are voters", || nodes.info(nodes.leader(), "tolerated_failures") == "1");
    let text = succeed(&nodes, &STATUS);
    assert!(text.contains("cluster-version-max is lower on nodes 2, 3, but version"), "{text}");
}

#[test]
fn a_new_node_starts_with_any_number() {
    for (held, active) in [("1", Some("3")), ("8", Some("8")), ("0", None), ("65535", None)] {
        let nodes = Nodes::new("any-hold", 1).with(&["--cluster-version-max", held]).started();
        assert_eq!(nodes.client(1).run(&["SET", "a", "1"]), Reply::ok());
        match active {
            Some(version) => assert_eq!(nodes.info(1, "cluster_version"), version),
            None => assert!(nodes.has_latest_version(1), "{held}"),
        }
    }
}

#[test]
fn a_command_of_the_next_version_is_not_listed_and_fails_alone() {
    let nodes = Nodes::new("held-commands", 1).with(&HOLD).started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "a", "0"]), Reply::ok());
    assert_eq!(client.run(&["COMMAND", "INFO", "json.set"]), Reply::Array(vec![Reply::Nil]));

    let lines = ["INCR a", "FT._LIST", "INCR a", "MULTI", "JSON.GET j", "EXEC", "INCR a"];
    let pipeline = lines.map(|line| command(&line.split(' ').collect::<Vec<_>>()));
    client.send(&pipeline.concat()).unwrap();

    let replies = lines.map(|_| client.read_reply().unwrap());
    assert_eq!([0, 2, 6].map(|at| replies[at].clone()), [1, 2, 3].map(Reply::Integer));
    assert!(replies[1].is_error("ERR") && replies[5].is_error("ERR"), "{replies:?}");
}

/// Release 0.7.0 could not read it there, and would execute the same log entry differently.
#[test]
fn the_move_of_a_document_waits_while_the_version_of_the_receiver_is_held() {
    // The long one moves in several pieces.
    for document in ["1".to_owned(), format!("\"{}\"", "x".repeat(3 << 20))] {
        let mut held = Nodes::new("held-shard", 1).for_shard();
        held.start(1, &HOLD);
        held.await_ready(1);
        let mut set = ShardSet::of(vec![Nodes::new("held-shard", 1).for_shard().started(), held]);
        assert_eq!(set.client(0).run(&["SET", "c", "1"]), Reply::ok());
        set.move_slots(0, 1, "7365");

        assert_eq!(set.client(0).run(&["JSON.SET", "a", "$", &document]), Reply::ok());
        set.plan(0, 1, "15495");
        wait_until("the move waits", || set.state(0).problem.contains("are upgraded"));
        assert_eq!(set.client(0).run(&["EXISTS", "a"]), Reply::Integer(1));
        assert_eq!(set.client(1).run(&["DBSIZE"]), Reply::Integer(1));

        restart(&mut set.0[1], 1, &[]);
        set.settle();
        assert_eq!(set.client(1).run(&["JSON.GET", "a"]), Reply::bulk(&document));
    }
}

#[test]
fn a_restore_of_an_append_only_file_names_what_the_held_version_lacks() {
    let nodes = Nodes::new("held-restore", 1);
    let commands = [command(&["SET", "a", "1"]), command(&["JSON.SET", "j", "$", "1"])];
    std::fs::write(nodes.folder.join("appendonly.aof"), commands.concat()).unwrap();

    let (code, text) = program(&nodes, &["restore", "appendonly.aof", "--data", "d1", HOLD[0], HOLD[1]]);
    assert!(code != Some(0) && text.contains("needs a later cluster version"), "{text}");
}
