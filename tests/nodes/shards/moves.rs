//! What clients notice of a move: waits, revisions, expiry and FLUSHALL.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, thread};

use super::slots::{fill, integer, run, sizes, with_steps};
use crate::backups::backup::program;
use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id, stop_in};

const ALL: &str = "0-16383";

/// Writes 200 keys with 20 MB, which are enough for several batches.
fn fill_batches(client: &mut Client) {
    let value = "x".repeat(100_000);
    (0..200).for_each(|key| assert_eq!(client.run(&["SET", &key.to_string(), &value]), Reply::ok()));
}

#[test]
fn a_seal_covers_a_part_of_the_data_and_a_restart_repeats_only_that() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let mut set = with_steps("moves-batches", 1, folder.path());
    fill_batches(&mut set.client(0));
    let reached = stop_in("adopt", folder.path(), || set.plan(0, 1, ALL));
    let first = set.state(0).sealed().expect("it waits for the verdict").clone();
    assert!(first.len() < 16_384 / 4, "{first}");
    fs::rename(&reached, folder.path().join("begin")).expect("the leader has created it");
    wait_until("the next batch begins", || reached.exists());
    set.0[0].kill(1);
    fs::remove_file(reached).expect("the leader has created it");
    assert_eq!(set.state(1).slots(), first);
    set.0[0].restart(1);
    set.settle();
    assert_eq!(sizes(&set), [0, 200]);
    assert_eq!(set.0[0].log(1).matches("slots have moved").count(), 1);
}

#[test]
fn a_move_that_fills_its_receiver_after_some_batches_is_undone() {
    let full = Nodes::new("moves-full", 1).for_shard().with(&["--maxmemory", "14mb"]).started();
    let set = ShardSet::of(vec![Nodes::new("moves-full", 1).for_shard().started(), full]);
    fill_batches(&mut set.client(0));
    let (code, text) =
        program(&set.0[0], &["shard", "move", ALL, &id(1).to_string(), "--connect", "unix:c1"]);
    assert!(code == Some(1) && text.contains("16384 slots have not moved"), "{code:?}: {text}");
    assert!(text.contains(&format!("from shard {} to shard {}", id(1), id(0))), "{text}");
    assert_eq!((sizes(&set), set.state(0).slots().len()), (vec![200, 0], 16_384));
}

#[test]
fn the_holder_of_a_lock_notices_no_move_even_if_the_receiver_freezes() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let mut set = with_steps("moves-lock", 1, folder.path());
    let mut client = set.client(0);
    let long = [vec!["RPUSH".to_owned(), "long".to_owned()], vec!["x".repeat(1_000); 400]].concat();
    client.run(&long);
    for line in ["SET lock me PX 900000", "PEXPIRE long 800000", "HSETEX hash EX 900 FIELDS 1 f v"] {
        assert!(!run(&mut client, line).is_error(""), "{line}");
    }
    let reads = "REVISION lock|REVISION long|REVISION hash|PEXPIRETIME lock|PEXPIRETIME long|\
                 HPEXPIRETIME hash FIELDS 1 f";
    let read_all = |client: &mut Client| reads.split('|').map(|line| run(client, line)).collect::<Vec<_>>();
    let before = read_all(&mut client);
    let reached = stop_in("depart", folder.path(), || set.plan(0, 1, ALL));
    set.0[1].signal(1, "STOP");
    fs::remove_file(reached).expect("the leader has created it");
    thread::sleep(Duration::from_millis(500));
    set.0[1].signal(1, "CONT");
    set.settle();
    let mut client = set.client(1);
    assert_eq!(read_all(&mut client), before);
    for line in ["MULTI", &format!("EXPECT lock {}", integer(&before[0])), "DEL lock"] {
        assert!(!run(&mut client, line).is_error(""), "{line}");
    }
    assert!(
        matches!(run(&mut client, "EXEC"), Reply::Array(replies) if replies.contains(&Reply::Integer(1)))
    );
    run(&mut client, "SET lock another");
    assert!(integer(&run(&mut client, "REVISION lock")) > integer(&before[2]));
}

/// Counts the messages of a subscriber by their content, up to one that is published now.
fn count_events(subscriber: &mut Client, publisher: &mut Client, counts: &mut BTreeMap<String, usize>) {
    let end = format!("end {}", counts.len());
    publisher.run(&["PUBLISH", "__keyevent@0__:expired", &end]);
    loop {
        let Reply::Array(message) = subscriber.read_reply().expect("a message") else { panic!("no message") };
        match message[2].text() {
            text if text == end => return,
            text if text.starts_with("end") => {}
            key => *counts.entry(key).or_default() += 1,
        }
    }
}

#[test]
fn each_key_and_field_that_expires_in_a_move_has_one_event() {
    const KEYS: usize = 300;
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let set = with_steps("moves-events", 1, folder.path());
    let mut client = set.client(0);
    assert_eq!(run(&mut client, "CONFIG SET notify-keyspace-events Exh"), Reply::ok());
    let mut subscribers = [0, 1].map(|at| set.client(at));
    for subscriber in &mut subscribers {
        run(subscriber, "SUBSCRIBE __keyevent@0__:expired __keyevent@0__:hexpired");
        subscriber.read_reply().expect("the second confirmation");
    }
    let writes = (0..KEYS).flat_map(|at| {
        let time = (1 + 5 * at).to_string();
        let hash = command(&["HSETEX", &format!("hash{at}"), "PX", &time, "FIELDS", "1", "f", "v"]);
        [command(&["SET", &format!("string{at}"), "v", "PX", &time]), hash].concat()
    });
    client.send(&writes.collect::<Vec<u8>>()).expect("the node reads");
    (0..2 * KEYS).for_each(|_| assert!(!client.read_reply().expect("a reply").is_error("")));
    // First only the receiver runs, and then only the sender.
    let reached = stop_in("seal", folder.path(), || set.plan(0, 1, ALL));
    thread::sleep(Duration::from_millis(300));
    fs::rename(&reached, folder.path().join("adopt")).expect("the leader has created it");
    wait_until("the slots are adopted", || reached.exists());
    thread::sleep(Duration::from_millis(300));
    fs::remove_file(reached).expect("the leader has created it");
    set.settle();
    wait_until("all keys are deleted", || !run(&mut set.client(1), "INFO keyspace").text().contains("db0"));
    let mut counts = BTreeMap::new();
    (0..2).for_each(|at| count_events(&mut subscribers[at], &mut set.client(at), &mut counts));
    assert_eq!((counts.len(), counts.values().sum::<usize>()), (2 * KEYS, 2 * KEYS));
}

#[test]
fn flushall_on_the_receiver_and_then_on_the_sender_leaves_no_key() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let set = with_steps("moves-flush", 1, folder.path());
    fill(&mut set.client(0), 100);
    let reached = stop_in("seal", folder.path(), || set.plan(0, 1, "0-8191"));
    assert_eq!(set.client(1).run(&["FLUSHALL"]), Reply::ok());
    fs::remove_file(reached).expect("the leader has created it");
    // Without a pause, the next attempt would need a few entries.
    let commit = || set.0[1].info(1, "commit").parse::<u64>().expect("a number");
    let before = commit();
    wait_until("the sender has tried again", || commit() > before + 12 || !set.state(1).slots().is_empty());
    assert_eq!(set.client(0).run(&["FLUSHALL"]), Reply::ok());
    assert_eq!(sizes(&set), [0, 0]);
    set.settle();
    assert_eq!((sizes(&set), set.state(1).slots().len()), (vec![0, 0], 8_192));
}
