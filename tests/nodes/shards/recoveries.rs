//! Shards that have lost their majority, and their old nodes.

use std::assert_matches;
use std::fs;
use std::os::unix::net::UnixStream;
use std::process::Command;

use super::backups::{assert_fails, file, restore};
use super::slots::run;
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::membership::auto_membership::lose_disk;
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id, state_at};

/// It has the key `b`, but not `a`.
const HALF: &str = "0-8191";

const STATUS: [&str; 3] = ["status", "--connect", "unix:c1"];

pub(crate) fn recover(nodes: &mut Nodes) {
    succeed(nodes, &["recover", "--data", "d1", "--yes"]);
    start(nodes);
}

/// A second shard of three nodes with the key `b`.
fn with_three_nodes(name: &str) -> ShardSet {
    let set = ShardSet::of([1, 3].map(|size| Nodes::new(name, size).for_shard().started()).into());
    set.move_slots(0, 1, HALF);
    assert_eq!(run(&mut set.client(1), "SET b old"), Reply::ok());
    set
}

/// Starts the old nodes 2 and 3 of the second shard, and checks that clients get to the new address.
fn assert_fenced(set: &mut ShardSet, new: &str) {
    let moved = Reply::Error(format!("MOVED 3300 {new}"));
    wait_until("the first shard knows the new node", || run(&mut set.client(0), "GET b") == moved);
    [2, 3].into_iter().for_each(|node| set.0[1].start(node, &[]));
    for node in [2, 3] {
        set.0[1].await_ready(node);
        wait_until("the old node refers to the new one", || {
            set.0[1].client(node).run_once(&["GET", "b"]) == moved
        });
        assert_eq!(run(&mut set.0[1].client(node), "SET b lost"), moved);
    }
    assert_eq!(run(&mut set.client(0), "GET b"), moved);
    assert_fails(&set.0[1], &["status", "--connect", "unix:c2"], 1, "were replaced in a recovery");
    assert_fails(&set.0[1], &["shard", "list", "--connect", "unix:c2"], 1, "have outdated data");
    assert!(run(&mut set.0[1].client(2), "ACL SETUSER late").is_error(""));
    assert!(
        succeed(&set.0[1], &["backup", "old", "--one-shard", "--connect", "unix:c2"]).contains("only the")
    );
}

#[test]
fn old_nodes_do_not_take_back_a_recovered_shard() {
    let mut set = with_three_nodes("recoveries-old");
    wait_until("node 1 has the key", || {
        set.0[1].info(1, "commit") == set.0[1].info(set.0[1].leader(), "commit")
    });
    (1..=3).for_each(|node| set.0[1].kill(node));
    recover(&mut set.0[1]);
    wait_until("it serves", || set.0[1].client(1).run_once(&["SET", "b", "new"]) == Reply::ok());
    let new = set.0[1].tcp_address(1).expect("it has one");
    let moved = Reply::Error(format!("MOVED 3300 {new}"));
    wait_until("the first shard knows the new node", || run(&mut set.client(0), "GET b") == moved);
    // The old nodes find their successor at the address of a member, before they elect a leader.
    [2, 3].into_iter().for_each(|node| set.0[1].start(node, &[]));
    for node in [2, 3] {
        wait_until("the old node is superseded", || {
            let reply = set.0[1].client(node).run_once(&["SET", "b", "lost"]);
            assert_ne!(reply, Reply::ok());
            matches!(reply, Reply::Error(text) if text.contains("superseded"))
        });
    }
    assert_eq!(run(&mut set.client(0), "GET b"), moved);
    assert_eq!(run(&mut set.0[1].client(1), "GET b"), Reply::bulk("new"));
}

#[test]
fn old_nodes_do_not_take_back_a_restored_shard() {
    let mut set = with_three_nodes("recoveries-restored");
    succeed(&set.0[0], &["backup", "all", "--connect", "unix:c1"]);
    (1..=3).for_each(|node| set.0[1].kill(node));
    let live = format!("unix:{}", set.0[0].socket(1).display());
    let (new, code, text) = restore(&file(&set, "all", 1), &["--rejoin", &live]);
    assert_eq!(code, Some(0), "{text}");
    assert_fenced(&mut set, &new.tcp_address(1).expect("it has one"));
    assert_eq!(run(&mut new.client(1), "GET b"), Reply::bulk("old"));
}

/// Recovers a copy of the second shard's stopped node, for other addresses. Does not start it.
fn recovered_copy(set: &ShardSet) -> Nodes {
    let copy = Nodes::new("recoveries-copy", 1).for_shard();
    let status = Command::new("cp").arg("-a").args([set.0[1].data(1), copy.data(1)]).status();
    assert!(status.expect("cp starts").success());
    succeed(&copy, &["recover", "--data", "d1", "--yes"]);
    copy
}

fn start(nodes: &mut Nodes) {
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
}

/// Two shards of one node. The second one owns the key `b`, and is stopped.
fn with_stopped_shard(name: &str) -> ShardSet {
    let mut set = ShardSet::started(name, 2, 1);
    set.move_slots(0, 1, HALF);
    set.0[1].kill(1);
    set
}

#[test]
fn old_nodes_ask_the_other_shards_before_they_serve() {
    let mut set = with_three_nodes("recoveries-asking");
    wait_until("node 1 has the slots", || {
        set.0[1].info(1, "commit") == set.0[1].info(set.0[1].leader(), "commit")
    });
    (1..=3).for_each(|node| set.0[1].kill(node));
    let mut new = recovered_copy(&set);
    start(&mut new);
    wait_until("it serves", || new.client(1).run_once(&["SET", "b", "new"]) == Reply::ok());
    let address = new.tcp_address(1).expect("it has one");
    [2, 3].into_iter().for_each(|node| set.0[1].start(node, &[]));
    let (old, moved) = (&set.0[1], &Reply::Error(format!("MOVED 3300 {address}")));
    // The writes wait for the election, on the next leader and on its follower.
    std::thread::scope(|scope| {
        for node in [2, 3] {
            scope.spawn(move || {
                wait_until("it listens", || UnixStream::connect(old.socket(node)).is_ok());
                wait_until("it refers to the new node", || {
                    let reply = old.client(node).run_once(&["SET", "b", "lost"]);
                    assert_ne!(reply, Reply::ok());
                    reply == *moved
                });
            });
        }
    });
    let nodes = succeed(old, &["cli", "--connect", &format!("unix:c{}", old.leader()), "CLUSTER", "NODES"]);
    assert!(nodes.contains(&address) && !nodes.contains("myself"), "{nodes}");
}

#[test]
fn a_shard_serves_after_its_start_while_the_others_hang() {
    let mut set = with_stopped_shard("recoveries-alone");
    set.0[0].signal(1, "STOP");
    set.0[1].restart(1);
    assert_eq!(set.client(1).run_once(&["SET", "b", "1"]), Reply::ok());
}

#[test]
fn a_rehearsal_does_not_replace_a_shard_that_works() {
    let mut set = with_stopped_shard("recoveries-rehearsal");
    let mut copy = recovered_copy(&set);
    set.0[1].restart(1);
    assert_eq!(run(&mut set.client(1), "SET b 1"), Reply::ok());
    start(&mut copy);
    copy.await_log(1, "its old nodes still work");
    let state = state_at(&copy, 1).expect("it is a shard");
    assert_eq!(state.directory.address(3300, false), None, "its generation must not refer to old nodes");
    assert_eq!(run(&mut copy.client(1), "SHARD.RESUME"), Reply::ok());
    assert_eq!(run(&mut copy.client(1), "SET b copy"), Reply::ok());
    set.0[1].kill(1);
    set.0[1].restart(1);
    assert_eq!(run(&mut set.client(1), "GET b"), Reply::bulk("1"));
    assert_eq!(set.state(0).directory.generation(id(1)), 0);

    set.0[1].kill(1);
    copy.kill(1);
    start(&mut copy);
    wait_until("it replaces stopped nodes", || set.state(0).directory.generation(id(1)) > 0);
}

#[test]
#[ignore = "slow"] // The change waits for the other shard.
fn a_rehearsal_changes_no_user_of_the_running_shards() {
    let mut set = with_stopped_shard("recoveries-rehearsed-user");
    let mut copy = recovered_copy(&set);
    set.0[1].restart(1);
    assert_eq!(run(&mut set.client(1), "SET b 1"), Reply::ok());
    start(&mut copy);
    copy.await_log(1, "its old nodes still work");
    let reply = copy.client(1).run_once(&["ACL", "SETUSER", "rehearsed"]);
    assert_matches!(&reply, Reply::Error(text) if text.contains("nothing was done"));
    assert_eq!(run(&mut set.client(0), "ACL DELUSER rehearsed"), Reply::Integer(0));
}

#[test]
#[ignore = "slow"] // The restore waits for the reply of the frozen node.
fn a_node_that_was_only_frozen_learns_of_its_replacement() {
    let mut set = ShardSet::started("recoveries-frozen", 2, 1);
    set.move_slots(0, 1, HALF);
    succeed(&set.0[0], &["backup", "all", "--connect", "unix:c1"]);
    // The restore cannot reach it, but it keeps its term, and so has no reason to announce itself.
    set.0[1].signal(1, "STOP");
    let live = format!("unix:{}", set.0[0].socket(1).display());
    let (new, code, text) = restore(&file(&set, "all", 1), &["--rejoin", &live]);
    assert_eq!(code, Some(0), "{text}");
    wait_until("the new node serves", || new.client(1).run_once(&["GET", "b"]) == Reply::Nil);
    set.0[1].signal(1, "CONT");
    wait_until("the old node stops", || {
        let reply = set.0[1].client(1).run_once(&["SET", "b", "lost"]);
        assert_ne!(reply, Reply::ok());
        reply.is_error("MOVED 3300")
    });
}

/// Moves half of the slots to the second shard. Then the shard `behind` is down, with its data of before.
fn after_missed_move(name: &str, behind: usize) -> ShardSet {
    let mut set = ShardSet::started(name, 2, 1);
    ["SET a 1", "SET b 2"]
        .into_iter()
        .for_each(|line| assert_eq!(run(&mut set.client(0), line), Reply::ok()));
    wait_until("both have the users", || run(&mut set.client(behind), "ACL SETUSER someone") == Reply::ok());
    set.0.iter_mut().for_each(|nodes| nodes.kill(1));
    miss_move(&mut set, behind);
    set
}

/// Copies the directory of a stopped shard, starts both, moves the slots, and goes back to the copy.
fn miss_move(set: &mut ShardSet, behind: usize) {
    let (data, copy) = (set.0[behind].data(1), set.0[behind].folder.join("copy"));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp starts").success());
    set.0.iter_mut().for_each(|nodes| nodes.restart(1));
    wait_until("they know each other", || set.state(0).directory.contains(id(1)));
    set.move_slots(0, 1, HALF);
    set.0[behind].kill(1);
    fs::remove_dir_all(&data).and_then(|()| fs::rename(copy, data)).expect("directories of this test");
}

#[test]
fn a_shard_is_recovered_with_data_from_before_the_end_of_its_join() {
    let mut set = ShardSet::started("recoveries-joining", 1, 1);
    let first = quorate_base::codec::encode(&set.state(0));
    set.0[0].kill(1);
    set.0.push(Nodes::new("recoveries-joining", 1).for_shard().started());
    wait_until("the join begins", || {
        set.client(1).run(&[b"SHARD.JOIN", id(1).to_string().as_bytes(), &first]) == Reply::ok()
    });
    set.0[1].kill(1);
    miss_move(&mut set, 1);
    recover(&mut set.0[1]);
    wait_until("it reports the loss", || set.state(1).problem.contains("the keys of 8192 slots are lost"));
}

#[test]
fn a_removed_shard_finds_the_successor_of_old_nodes() {
    let mut set = ShardSet::started("recoveries-removed", 3, 1);
    succeed(&set.0[0], &["backup", "all", "--connect", "unix:c1"]);
    set.0[1].kill(1);
    assert_eq!(run(&mut set.client(2), "SHARD.LEAVE"), Reply::ok());
    wait_until("the first shard knows that", || !set.state(0).directory.contains(id(2)));
    let live = format!("unix:{}", set.0[0].socket(1).display());
    let (_new, code, text) = restore(&file(&set, "all", 1), &["--rejoin", &live]);
    assert_eq!(code, Some(0), "{text}");
    wait_until("the recovery is known", || set.state(0).directory.generation(id(1)) > 0);
    set.0[2].signal(1, "STOP");
    set.0[1].restart(1);
    wait_until("the old node stops", || set.client(1).run_once(&["SHARD.STATE"]).is_error("ERR these"));
    set.0[2].signal(1, "CONT");
    wait_until("the removed shard knows the new node", || set.state(2).directory.generation(id(1)) > 0);
}

#[test]
fn a_removed_shard_that_knows_only_old_nodes_is_referred_to_their_successor() {
    let removed = 0;
    let replaced = 1;
    let witness = 2;
    let mut set = ShardSet::started("recoveries-referred", 2, 1);
    set.move_slots(removed, replaced, "0-16383");
    assert_eq!(run(&mut set.client(removed), "SHARD.LEAVE"), Reply::ok());
    wait_until("the removal is known", || !set.state(replaced).directory.contains(id(removed)));
    set.0[removed].kill(1);

    // The removed shard never learns of this one.
    let known = quorate_base::codec::encode(&set.state(replaced));
    set.0.push(Nodes::new("recoveries-referred", 1).for_shard().started());
    wait_until("the join begins", || {
        set.client(witness).run(&[b"SHARD.JOIN", id(witness).to_string().as_bytes(), &known]) == Reply::ok()
    });
    wait_until("it ends", || set.client(witness).run_once(&["ACL", "DELUSER", "none"]) == Reply::Integer(0));

    set.0[replaced].kill(1);
    let mut new = recovered_copy(&set);
    start(&mut new);
    wait_until("the recovery is known", || set.state(witness).directory.generation(id(replaced)) > 0);
    set.0[replaced].restart(1);
    wait_until("the old node stops", || {
        set.client(replaced).run_once(&["SHARD.STATE"]).is_error("ERR these")
    });

    set.0[removed].restart(1);
    wait_until("the removed shard has reached the new node", || {
        let state = set.state(removed);
        state.directory.generation(id(replaced)) > 0
            && state.directory.contains(id(witness))
            && state.problem.is_empty()
    });
}

#[test]
fn a_recovered_sender_serves_no_slots_that_it_has_given_away() {
    let mut set = after_missed_move("recoveries-sender", 0);
    set.0[1].kill(1);
    recover(&mut set.0[0]);
    for line in [&["GET", "b"][..], &["ONCE", "token", "SET", "a", "3"]] {
        let reply = set.client(0).run_once(line);
        assert!(reply.is_error("CLUSTERDOWN nothing was done: the shard was recovered"), "{reply:?}");
    }
    assert_fails(&set.0[0], &STATUS, 1, "until it has reached all others");
    set.0[1].restart(1);
    wait_until("it serves", || set.client(0).run_once(&["ONCE", "token", "SET", "a", "3"]) == Reply::ok());
    assert!(run(&mut set.client(0), "GET b").is_error("MOVED 3300"));
    set.settle();
    assert_eq!(set.router().run(&["GET", "b"]), Reply::bulk("2"));
    wait_until("it has no problem", || {
        program(&set.0[0], &["shard", "list", "--connect", "unix:c1"]).0 == Some(0)
    });
}

#[test]
fn a_recovered_receiver_serves_slots_without_their_keys_only_on_request() {
    let mut set = after_missed_move("recoveries-receiver", 1);
    recover(&mut set.0[1]);
    wait_until("it reports the loss", || set.state(1).problem.contains("the keys of 8192 slots are lost"));
    // The state is in the snapshot, too.
    succeed(&set.0[1], &["cli", "--connect", "unix:c1", "SAVE"]);
    set.0[1].kill(1);
    set.0[1].start_with_options(1, &[]);
    set.0[1].await_ready(1);
    assert!(set.client(1).run_once(&["GET", "b"]).is_error("CLUSTERDOWN"));
    assert_fails(&set.0[1], &STATUS, 2, "slots whose keys are lost");
    assert_fails(
        &set.0[0],
        &["shard", "list", "--connect", "unix:c1"],
        1,
        "serves these slots empty: 0-8191",
    );
    succeed(&set.0[0], &["shard", "resume", &id(1).to_string(), "--connect", "unix:c1"]);
    assert_eq!(run(&mut set.client(1), "GET b"), Reply::Nil);
    succeed(&set.0[1], &STATUS);
}

/// Two shards, of which the first holds the lock `a`. The second one is stopped, and has lost all its disks.
fn with_lost_disks(name: &str, size: u16, before: impl FnOnce(&ShardSet)) -> ShardSet {
    let mut set = ShardSet::of([1, size].map(|size| Nodes::new(name, size).for_shard().started()).into());
    set.move_slots(0, 1, HALF);
    assert_eq!(run(&mut set.client(0), "SET a first NX"), Reply::ok());
    assert_eq!(run(&mut set.client(1), "SET b old"), Reply::ok());
    before(&set);
    (1..=size).for_each(|node| lose_disk(&mut set.0[1], node));
    set
}

fn assert_serves_no_keys(nodes: &Nodes, node: u16) {
    let mut client = nodes.client(node);
    for words in [
        &["SET", "a", "second", "NX"][..],
        &["GET", "b"],
        &["BLPOP", "b", "1"],
        &["EVAL", "return redis.call('set', 'a', 'second')", "0"],
        &["SCAN", "0"],
        &["FLUSHALL"],
    ] {
        let reply = client.run_once(words);
        assert!(reply.is_error("CLUSTERDOWN nothing was done"), "{words:?}: {reply:?}");
    }

    assert_eq!(run(&mut client, "CLUSTER SLOTS"), Reply::Array(Vec::new()));
    assert!(run(&mut client, "CLUSTER INFO").text().contains("cluster_state:fail"));
}

#[test]
fn a_shard_that_has_lost_its_only_disk_serves_no_keys_until_it_is_restored() {
    let back_up = |set: &ShardSet| drop(succeed(&set.0[0], &["backup", "all", "--connect", "unix:c1"]));
    let mut set = with_lost_disks("recoveries-only-disk", 1, back_up);
    // The first shard calls while the node waits for the calls of members.
    set.0[1].set_prelude("unset TEST_NO_CREATION_DELAY");
    set.0[1].restart(1);
    assert_serves_no_keys(&set.0[1], 1);
    set.0[1].await_log(1, "is meant to be a shard");
    assert_fails(&set.0[1], &STATUS, 1, "this shard has no data");

    lose_disk(&mut set.0[1], 1);
    let (backup, live) = (file(&set, "all", 1), format!("unix:{}", set.0[0].socket(1).display()));
    succeed(&set.0[1], &["restore", &backup, "--data", "d1", "--rejoin", &live]);
    start(&mut set.0[1]);
    wait_until("it serves", || set.client(1).run_once(&["GET", "b"]) == Reply::bulk("old"));
}

#[test]
fn a_shard_that_has_lost_all_disks_serves_no_keys_until_it_is_added_again() {
    let mut set = with_lost_disks("recoveries-all-disks", 3, |_| {});
    set.0[1].start_all();
    for node in 1..=3 {
        wait_until("the node is called", || set.0[1].client(node).run_once(&["GET", "b"]) != Reply::Nil);
        set.0[1].await_log(node, "is meant to be a shard");
        assert_serves_no_keys(&set.0[1], node);
    }

    let empty = format!("tcp:{}", set.0[1].tcp_address(1).expect("it has one"));
    succeed(&set.0[0], &["shard", "forget", &id(1).to_string(), "--force", "--connect", "unix:c1"]);
    succeed(&set.0[0], &["shard", "add", &empty, "--connect", "unix:c1"]);
    assert_eq!(set.state(1).slots().len(), 8192);
    assert_eq!(set.router().run(&["SET", "a", "second", "NX"]), Reply::Nil);
    assert_eq!(set.router().run(&["SET", "b", "new"]), Reply::ok());
}

#[test]
fn the_call_of_a_shard_does_not_stop_a_cluster_that_has_had_keys() {
    let mut set = with_lost_disks("recoveries-other-cluster", 1, |_| {});
    set.0[0].kill(1);
    set.0[1].restart(1);
    assert_eq!(run(&mut set.client(1), "SET lock 1"), Reply::ok());
    assert_eq!(run(&mut set.client(1), "DEL lock"), Reply::Integer(1));

    set.0[0].restart(1);
    set.0[0].await_log(1, "it is not a node of the shard");
    assert_eq!(set.client(1).run_once(&["SET", "lock", "2"]), Reply::ok());
}

#[test]
fn the_call_of_a_removed_shard_does_not_stop_the_last_one() {
    let mut set = ShardSet::started("recoveries-last", 2, 1);
    succeed(&set.0[0], &["shard", "keep", "--connect", "unix:c1"]);
    set.0[1].kill(1);
    set.0[1].restart(1);
    set.0[1].await_log(1, "it is not a node of the shard");
    assert_eq!(set.client(0).run_once(&["SET", "a", "1"]), Reply::ok());
}

#[test]
fn with_the_setting_sharded_an_empty_cluster_needs_no_call_and_can_be_added() {
    let nodes = |size| Nodes::new("recoveries-setting", size).for_shard().with(&["--sharded"]).started();
    let mut set = ShardSet([1, 3].map(nodes).into());
    assert_serves_no_keys(&set.0[0], 1);
    (1..=3).for_each(|node| assert_serves_no_keys(&set.0[1], node));

    // The chart does this before it adds a shard.
    for node in 1..=3 {
        succeed(&set.0[1], &["member", "keep", "1,2,3", "--connect", &format!("unix:c{node}")]);
    }

    let second = format!("tcp:{}", set.0[1].tcp_address(1).expect("it has one"));
    succeed(&set.0[0], &["shard", "add", &second, "--connect", "unix:c1"]);
    assert_eq!(set.router().run(&["SET", "a", "1"]), Reply::ok());
    assert_eq!(set.router().run(&["SET", "b", "1"]), Reply::ok());

    // The store of a node that replaces a lost disk is empty, too.
    lose_disk(&mut set.0[1], 3);
    set.0[1].restart(3);
    assert!(!set.0[1].log(3).contains("is meant to be a shard"));

    (1..=3).for_each(|node| set.0[1].kill(node));
    lose_disk(&mut set.0[0], 1);
    set.0[0].restart(1);
    assert_serves_no_keys(&set.0[0], 1);
}
