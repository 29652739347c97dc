//! Backups, archives, exports and restores of shards.

use std::assert_matches;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::backups::archive::{Archiver, log_of_archiver};
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::helpers::redis::Redis;
use crate::migration::import::{Content, assert_same, content, fill};
use crate::migration::switch::execute;
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id};

pub(crate) const LIBRARY: &str =
    "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";

/// Three shards of one node, each with a third of the slots. `write` is called before they are divided.
pub(crate) fn thirds(name: &str, write: impl FnOnce(&ShardSet)) -> ShardSet {
    let set = ShardSet::started(name, 3, 1);
    write(&set);
    set.plan(0, 1, "5000-9999");
    set.move_slots(0, 2, "10000-16383");
    set
}

/// Writes values of all types, and the keys `key:0` to `key:99`.
fn write_keys(set: &ShardSet) {
    let mut client = set.client(0);
    fill(&mut client);
    (0..100).for_each(|number| execute(&mut client, &[&format!("SET key:{number} {number}")]));
}

/// The keys of all shards. No slots may be moving.
pub(crate) fn content_of(set: &ShardSet) -> Content {
    (0..set.0.len()).flat_map(|at| content(&mut set.client(at))).collect()
}

/// Calls `work` while the slots of the second shard of [`thirds`] move to the first one and back.
pub(crate) fn while_slots_move<T>(set: &ShardSet, work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                set.move_slots(1, 0, "5000-9999");
                set.move_slots(0, 1, "5000-9999");
            }
        });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        is_over.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The file of a shard in a backup in the folder of the first one.
pub(crate) fn file(set: &ShardSet, backup: &str, at: usize) -> String {
    format!("{}/{backup}/shard-{}.backup", set.0[0].folder.display(), id(at))
}

/// Restores a file to a node at a new address. Returns it with the exit code and the output.
pub(crate) fn restore(file: &str, options: &[&str]) -> (Nodes, Option<i32>, String) {
    let mut nodes = Nodes::new("restored-shard", 1).for_shard();
    let (code, text) = program(&nodes, &[&["restore", file, "--data", "d1"], options].concat());
    assert_matches!(code, Some(0 | 1), "{text}");
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
    (nodes, code, text)
}

pub(crate) fn assert_fails(nodes: &Nodes, words: &[&str], expected: i32, part: &str) {
    let (code, text) = program(nodes, words);
    assert!(code == Some(expected) && text.contains(part), "{words:?}: {code:?}: {text}");
}

#[test]
fn a_backup_of_moving_slots_is_restored_beside_the_live_shards() {
    let live = thirds("shards-backup", write_keys);
    let (expected, first) = (content_of(&live), &live.0[0]);
    (0..3).for_each(|at| execute(&mut live.client(at), &["ACL SETUSER operator on >sesame +raft.backup"]));
    while_slots_move(&live, || {
        for _ in 0..3 {
            succeed(first, &["backup", "all", "--connect", "unix:c1", "--user", "operator"]);
            assert!(succeed(first, &["archive", "verify", "all"]).contains("in exactly one file"));
            let text = succeed(first, &["export", "--backup", "all", "keys.rdb"]);
            assert_eq!(text, format!("copied: {} keys\n", expected.len()));
        }
    });
    let states = [0, 1, 2].map(|at| live.state(at));
    let copy = ShardSet((0..3).map(|at| restore(&file(&live, "all", at), &[]).0).collect());
    assert!(
        copy.client(0).run_once(&["GET", "foo"]).is_error("CLUSTERDOWN"),
        "no client goes to a live shard"
    );
    let [one, two, three] = [0, 1, 2].map(|at| format!("unix:{}", copy.0[at].socket(1).display()));
    succeed(first, &["shard", "add", "--no-balance", "--connect", &one, &two, &three]);
    copy.settle();
    copy.move_slots(2, 0, "10000-12999");
    assert_same(&content_of(&copy), &expected);
    assert_eq!([0, 1, 2].map(|at| live.state(at)), states, "the live shards have noticed nothing");
    // The second shard may have no slots, and would then be refused with another reason.
    assert_fails(first, &["shard", "add", "--connect", "unix:c1", &one], 1, "of other clusters");
}

#[test]
fn no_tool_takes_some_shards_for_all() {
    let mut set = thirds("shards-incomplete", write_keys);
    let first = &set.0[0];
    let backup = |name| ["backup", name, "--connect", "unix:c1"];
    std::os::unix::fs::symlink("old", first.folder.join("link")).expect("a link of this test");
    for name in ["link", "link/"] {
        succeed(first, &backup(name));
        assert!(first.folder.join("link").is_symlink() && first.folder.join("old").is_dir());
    }
    assert_fails(first, &backup("-"), 64, "the backup is a directory");
    assert_fails(first, &backup("d1"), 64, "is no such directory");
    assert_fails(first, &["restore", "old", "--data", "new"], 64, "shard-00000002.backup");
    let export = ["export", "keys.rdb", "--backup", &file(&set, "old", 1)];
    assert_fails(first, &export, 1, "not copied: the keys of the other shards");
    assert!(succeed(first, &[&export[..], &["--one-shard"]].concat()).contains("with 5000 of the 16384"));
    set.move_slots(1, 2, "5000");
    succeed(first, &backup("new"));
    fs::rename(file(&set, "new", 2), file(&set, "old", 2)).expect("a file of this test");
    for (name, part) in [("old", "00000002.backup does not fit"), ("new", "00000003.backup is missing")] {
        assert_fails(first, &["archive", "verify", name], 65, part);
        assert_fails(first, &["export", "keys.rdb", "--backup", name], 65, part);
    }
    set.0[2].kill(1);
    let first = &set.0[0];
    assert_fails(first, &backup("new"), 74, "cannot reach the shard 00000003");
    assert_eq!(fs::read_dir(first.folder.join("new")).expect("the last backup").count(), 2);
    assert_fails(first, &["export", "keys.rdb", "--connect", "unix:c1"], 74, "cannot reach the shard");
    assert!(succeed(first, &[&backup("one")[..], &["--one-shard"]].concat()).contains("only the shard"));
}

#[test]
fn redis_loads_the_export_of_all_shards() {
    let set = thirds("shards-export", write_keys);
    (0..3)
        .for_each(|at| assert!(!set.client(at).run(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).is_error("")));
    while_slots_move(&set, || succeed(&set.0[2], &["export", "dump.rdb", "--connect", "unix:c1"]));
    let Some(redis) = Redis::start(&set.0[2], &[]) else { return };
    assert_same(&content(&mut redis.loaded_client()), &content_of(&set));
    assert_eq!(redis.client().run(&["FCALL", "answer", "0"]), Reply::Integer(42));
}

#[test]
fn a_lost_shard_rejoins_after_slots_have_moved() {
    let mut set = thirds("shards-rejoin", write_keys);
    let mut expected = content_of(&set);
    succeed(&set.0[0], &["backup", "all", "--connect", "unix:c1"]);
    let (backup, live) = (file(&set, "all", 1), format!("unix:{}", set.0[0].socket(1).display()));
    let words = ["restore", &backup, "--data", "new", "--rejoin", &live];
    assert_fails(&set.0[0], &words, 64, "a node of the shard 00000002 still runs");
    set.move_slots(1, 2, "5000-6999");
    set.0[1].kill(1);
    let (nodes, code, text) = restore(&backup, &["--rejoin", &live]);
    assert!(code == Some(0) && text.contains("with 3000 of the 16384"), "{code:?}: {text}");
    set.0[1] = nodes;
    set.settle();
    assert_same(&content_of(&set), &expected);
    // The keys of slots that it gets now are lost with it.
    let lost = content(&mut set.client(0));
    set.move_slots(0, 1, "0-4999");
    set.0[1].kill(1);
    let (nodes, code, text) = restore(&backup, &["--rejoin", &live]);
    assert!(
        code == Some(1) && text.contains("not restored: the keys of the slots 0-4999"),
        "{code:?}: {text}"
    );
    set.0[1] = nodes;
    // SHARD.STATE does not show a recovery. This key is in slot 7365.
    wait_until("the others have confirmed its slots", || {
        !set.client(1).run_once(&["EXISTS", "c"]).is_error("")
    });
    set.move_slots(1, 0, "0-4999,7000-9999");
    expected.retain(|key, _| !lost.contains_key(key));
    assert_same(&content_of(&set), &expected);
}

#[test]
fn one_shard_is_recovered_and_goes_back_in_time() {
    let mut set = thirds("shards-archive", write_keys);
    let (expected, live) = (content_of(&set), format!("unix:{}", set.0[0].socket(1).display()));
    set.0[1].kill(1);
    succeed(&set.0[1], &["recover", "--data", "d1", "--yes"]);
    set.0[1].start_with_options(1, &[]);
    set.0[1].await_ready(1);
    let archiver = Archiver::start(&set.0[1], &[1], "1h");
    wait_until("it warns", || log_of_archiver(&set.0[1]).contains("covers only the shard 00000002"));
    set.move_slots(2, 1, "10000-11999");
    execute(&mut set.client(1), &["FLUSHALL"]);
    let mut listing = String::new();
    wait_until("the archive has it", || {
        listing = succeed(&set.0[1], &["archive", "list", "archive", "--command", "flushall"]);
        listing.contains("FLUSHALL")
    });
    assert!(succeed(&set.0[1], &["archive", "verify", "archive"]).contains("covers only the shard"));
    drop(archiver);
    set.0[1].kill(1);
    let position = listing.lines().nth(1).and_then(|line| line.split(' ').next()).expect("a position");
    let archive = set.0[1].folder.join("archive").display().to_string();
    assert_fails(&set.0[1], &["export", "keys.rdb", "--backup", &archive], 1, "this is only the shard");
    let (nodes, code, text) = restore(&archive, &["--before", position, "--rejoin", &live]);
    assert!(code == Some(0) && text.contains("with 7000 of the 16384"), "{code:?}: {text}");
    set.0[1] = nodes;
    set.settle();
    assert_same(&content_of(&set), &expected);
}

#[test]
fn backups_from_both_sides_of_a_move_are_not_connected_silently() {
    let set = thirds("shards-mixed", write_keys);
    succeed(&set.0[0], &["backup", "old", "--connect", "unix:c1"]);
    set.move_slots(0, 1, "0-99");
    succeed(&set.0[0], &["backup", "new", "--connect", "unix:c1"]);
    let copies = [file(&set, "new", 0), file(&set, "old", 1)].map(|file| restore(&file, &[]).0);
    let [one, two] = [0, 1].map(|at| format!("unix:{}", copies[at].socket(1).display()));
    let words = ["shard", "add", "--no-balance", "--connect", &one, &two];
    assert_fails(&set.0[0], &words, 1, "the keys of the slots 0-99 would be lost");
}
