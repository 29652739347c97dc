//! Transactions and WATCH.

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_store::Database;

use super::snapshots::{restore, snapshot};
use super::*;

/// The length of a long value.
const VALUE_BYTES: usize = 1 << 20;

fn revision(shell: &mut Shell, key: &str) -> Revision {
    let Value::Integer(number) = shell.execute_batch(&Batch::one(&revision_of(key.as_bytes()))) else {
        panic!("a revision is a number")
    };
    Revision(u64::try_from(number).expect("it counts up"))
}

fn transact(shell: &mut Shell, watched: &[(Key, Revision)], commands: &[&str]) -> String {
    let mut batch = Batch::default();
    commands.iter().for_each(|command| batch.append(&parse(command).expect("a valid command")));
    let watched: Vec<_> = watched.iter().cloned().map(WatchedKey::from).collect();
    format_reply(&shell.execute_batch(&transaction(&watched, &batch).expect("it is short")))
}

#[test]
fn a_failed_command_does_not_undo_the_others() {
    let mut shell = Shell::new();
    let replies = transact(&mut shell, &[], &["set k x", "incr k", "get k", "incr l"]);
    assert_eq!(replies, "[OK -ERR value is not an integer or out of range \"x\" 1]");
    assert_eq!(transact(&mut shell, &[], &[]), "[]");
    shell.run_script(&[("mget k l", "[\"x\" \"1\"]")]);
}

#[test]
fn transactions_cannot_be_nested() {
    let mut shell = Shell::new();
    let inner = transaction(&[], &Batch::default()).expect("it is short");
    assert_eq!(
        format_reply(&shell.execute_batch(&transaction(&[], &inner).expect("it is short"))),
        "-ERR MULTI calls can not be nested"
    );
}

#[test]
fn version_7_replaces_replies_that_are_too_long_by_errors() {
    let mut shell = Shell::with_version(ClusterVersion::V7);
    let value = "v".repeat(VALUE_BYTES);
    let swap = format!("getset k {value}");
    shell.execute(&swap);
    let too_much = "-ERR answer exceeds maximum allowed size";
    shell.run_script(&[(&format!("mget{}", " k".repeat(REPLY_BYTES_MAX / VALUE_BYTES)), too_much)]);
    let mut commands = vec!["getex k PERSIST"; REPLY_BYTES_MAX / VALUE_BYTES];
    commands.push("set l done");
    let replies = transact(&mut shell, &[], &commands);
    assert!(replies.ends_with(&format!("\" {too_much} OK]")), "{}", &replies[replies.len() - 80..]);
    shell.run_script(&[("get l", "\"done\"")]);
}

#[test]
fn a_value_is_not_removed_if_there_is_no_room_to_return_it() {
    let mut shell = Shell::with_version(ClusterVersion::V7);
    let value = "v".repeat(VALUE_BYTES);
    for command in ["set k", "set s", "rpush l", "rpush m", "sadd t", "zadd z 1"] {
        shell.execute(&format!("{command} {value}"));
    }
    // These replies leave a little less room than the value needs.
    let mut commands = vec!["get k"; REPLY_BYTES_MAX / VALUE_BYTES - 1];
    let removals = [
        "getdel s",
        "getset s new",
        "set s new GET",
        "lpop l",
        "rpop l 1",
        "lmpop 1 l LEFT",
        "blpop l 0",
        "lmove l m LEFT LEFT",
        "spop t",
        "zpopmin z",
        "zmpop 1 z MIN",
        "bzpopmax z 0",
    ];
    commands.extend(removals);
    let replies = transact(&mut shell, &[], &commands);
    let errors = " -ERR answer exceeds maximum allowed size".repeat(removals.len());
    assert!(replies.ends_with(&format!("v\"{errors}]")), "{}", &replies[replies.len() - 600..]);
    shell.run_script(&[("strlen s", "1048576"), ("llen l", "1"), ("llen m", "1"), ("scard t", "1")]);
    assert_eq!(transact(&mut shell, &[], &["zcard z", "getdel s"]), format!("[1 \"{value}\"]"));
}

/// The leader sends the replies to an entry, or to a read, in one message.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn replies_fit_into_one_message() {
    let mut shell = Shell::new();
    let value = "v".repeat(15 * VALUE_BYTES);
    // HSCAN returns these fields together, because their hashes are equal.
    for field in "SDDdvqma 2mUnYmsd 1ispKuHE ynJrf3Yj Lvh6SS1u lWccmIhh Ijf90Pf7".split(' ') {
        shell.execute(&format!("hset h {field} {value}"));
        shell.execute(&format!("rpush l {value}"));
    }
    let too_much = "-ERR answer exceeds maximum allowed size";
    assert_eq!(format_reply(&shell.read("hscan h 0")), too_much);
    let mut batch = parse("getex k PERSIST").expect("a valid command");
    batch.append(&parse("lpop l 5").expect("a valid command"));
    shell.execute(&format!("set k {}", "v".repeat(16 * VALUE_BYTES - 80)));
    let replies = apply_entry(&mut shell.store, &Update::encode(ClusterTime(shell.clock), None, &batch));
    assert_eq!(replies.len(), 1, "the second command needs an entry of its own");
    shell.run_script(&[("llen l", "7")]);
}

#[test]
fn any_change_of_a_watched_key_stops_the_transaction() {
    for (before, touch, stops) in [
        ("set k v", "set k v", true),
        ("set k v", "append k x", true),
        ("set k v", "append k \"\"", true),
        ("set k v", "del k", true),
        ("set k v", "expire k 10", true),
        ("set k v EX 10", "persist k", true),
        ("set k v", "rename k l", true),
        ("set k v", "flushall", true),
        ("set l v", "rename l k", true),
        ("set l v", "copy l k", true),
        ("set l v", "set k v", true),
        ("set k v", "getex k EX 10", true),
        ("set k v", "get k", false),
        ("set k v", "getex k PERSIST", false),
        ("set k v", "set k w NX", false),
        ("set k v", "incr k", false),
        ("set k v", "set l v", false),
        ("set k v", "copy k l", false),
        ("set k v", "persist k", false),
        ("set l v", "del k", false),
    ] {
        let mut shell = Shell::new();
        shell.execute(before);
        let seen = revision(&mut shell, "k");
        shell.execute(touch);
        let reply = transact(&mut shell, &[("k".into(), seen)], &["set done 1"]);
        assert_eq!(reply == "nil", stops, "{touch}");
        assert_eq!(format_reply(&shell.execute("exists done")) == "0", stops, "{touch}");
    }
}

#[test]
fn a_key_that_was_deleted_and_created_again_has_changed() {
    let mut shell = Shell::new();
    shell.run_script(&[("set k v", "OK")]);
    let seen = revision(&mut shell, "k");
    shell.run_script(&[("flushall", "OK"), ("set k v", "OK")]);
    assert_ne!(revision(&mut shell, "k"), seen);
}

#[test]
fn a_watched_missing_key_that_was_created_and_deleted_has_changed() {
    for (commands, is_executed) in [
        (&["set other v", "expire other 9", "del other"][..], true),
        (&["del k"], true),
        (&["set k v", "del k"], false),
        (&["set k v PX 10"], false),
        (&["set k v", "expire k 0"], false),
        (&["set k v", "flushall"], false),
        (&["swapdb 0 1", "swapdb 0 1"], false),
    ] {
        let mut shell = Shell::new();
        ["set k v", "del k"].iter().for_each(|command| drop(shell.execute(command)));
        let seen = revision(&mut shell, "k");
        commands.iter().for_each(|command| drop(shell.execute(command)));
        shell.wait(10);
        let blocks = snapshot(&mut shell.store, 100);
        let restored = Shell { store: restore(&blocks).expect("it is valid"), clock: shell.clock };
        for mut shell in [shell, restored] {
            let reply = transact(&mut shell, &[("k".into(), seen)], &["incr n"]);
            assert_eq!(reply, if is_executed { "[1]" } else { "nil" }, "{commands:?}");
        }
    }
}

/// Creates these keys, and deletes them.
fn create_and_delete(shell: &mut Shell, numbers: std::ops::Range<usize>) {
    for first in numbers.step_by(1_000) {
        let keys =
            |end: &str| (first..first + 1_000).map(|it| format!(" other:{it}{end}")).collect::<String>();
        shell.execute(&format!("mset{}", keys(" v")));
        shell.run_script(&[(&format!("del{}", keys("")), "1000")]);
    }
}

/// How many of 300 transactions are aborted, each of which watches a key with this prefix.
fn count_aborted(shell: &mut Shell, prefix: &str, seen: Revision) -> usize {
    let watched = (0..300).map(|number| (Key::from(&*format!("{prefix}{number}")), seen));
    watched.filter(|watched| transact(shell, std::slice::from_ref(watched), &[]) == "nil").count()
}

#[test]
fn deletions_of_other_keys_do_not_stop_a_transaction() {
    let mut shell = Shell::new();
    // The table is full before WATCH.
    create_and_delete(&mut shell, 100_000..350_000);
    for number in 0..300 {
        shell.run_script(&[
            (&format!("set earlier:{number} v"), "OK"),
            (&format!("del earlier:{number}"), "1"),
        ]);
    }
    let seen = revision(&mut shell, "missing");
    for others in [0..1_000, 1_000..100_000] {
        create_and_delete(&mut shell, others);
        let blocks = snapshot(&mut shell.store, 1 << 20);
        assert!(blocks.concat().len() < 5 << 19, "the table is bounded");
        let mut restored = Shell { store: restore(&blocks).expect("it is valid"), clock: shell.clock };
        assert!(restored.store == shell.store);
        for shell in [&mut restored, &mut shell] {
            assert_eq!(["missing:", "other:"].map(|prefix| count_aborted(shell, prefix, seen)), [0, 300]);
            assert_eq!(count_aborted(shell, "earlier:", seen), 0, "these were deleted before WATCH");
        }
    }
    create_and_delete(&mut shell, 100_000..300_000);
    assert_eq!(count_aborted(&mut shell, "other:", seen), 300, "a forgotten deletion still counts");
}

#[test]
fn deletions_before_version_7_stop_transactions_as_they_did() {
    let mut shell = Shell::with_version(ClusterVersion::V6);
    let before = revision(&mut shell, "missing");
    create_and_delete(&mut shell, 0..2_000);
    let aborted = count_aborted(&mut shell, "missing:", before);
    assert!(aborted > 100, "{aborted}");
    shell.apply(&new_version(ClusterVersion::V7));
    shell.store = restore(&snapshot(&mut shell.store, 100)).expect("it is valid");
    assert_eq!(
        ["missing:", "other:"].map(|prefix| count_aborted(&mut shell, prefix, before)),
        [aborted, 300]
    );
    let after = revision(&mut shell, "missing");
    create_and_delete(&mut shell, 2_000..4_000);
    assert_eq!(count_aborted(&mut shell, "missing:", after), 0);
}

#[test]
fn a_missing_key_is_watched_in_a_database_that_was_never_used() {
    let mut shell = Shell::new();
    let database = Database::new(5).expect("it exists");
    let mut batch = Batch::default();
    batch.select(database);
    batch.add(&revision_of(b"k"));
    let Value::Integer(seen) = shell.execute_batch(&batch) else { panic!("a revision is a number") };
    let revision = Revision(seen.unsigned_abs());
    shell.run_script(&[("5> set k v", "OK"), ("5> del k", "1")]);
    let watched = WatchedKey { database, key: "k".into(), revision };
    let batch = transaction(&[watched], &parse("incr n").expect("a valid command")).expect("it is short");
    assert_eq!(format_reply(&shell.execute_batch(&batch)), "nil");
}

#[test]
fn before_version_4_a_missing_key_has_no_revision() {
    let mut shell = Shell::with_version(ClusterVersion::V3);
    assert_eq!(revision(&mut shell, "k"), Revision(0));
    shell.run_script(&[("set k v", "OK"), ("del k", "1")]);
    assert_eq!(transact(&mut shell, &[("k".into(), Revision(0))], &["incr n"]), "[1]");
}

#[test]
fn a_watched_key_that_expires_has_changed() {
    let mut shell = Shell::new();
    shell.run_script(&[("set k v PX 10", "OK")]);
    let seen = revision(&mut shell, "k");
    shell.wait(10);
    assert_eq!(transact(&mut shell, &[("k".into(), seen)], &["incr n"]), "nil");
}

#[test]
fn in_version_7_the_replies_to_a_long_transaction_fit_into_a_snapshot_with_all_errors() {
    let mut shell = Shell::with_version(ClusterVersion::V7);
    shell.log(&["set", "k", &"x".repeat(1 << 20)]);
    let (mut commands, [get, increment]) =
        (Batch::default(), [["get", "k"], ["incr", "n"]].map(|it| Batch::one(&it)));
    (0..90).for_each(|_| commands.append(&get));
    (0..300_000).for_each(|_| commands.append(&increment));
    let batch = transaction(&[], &commands).expect("it is short");
    assert_eq!(batch.version(), ClusterVersion::V6);
    let reply = shell.apply(&batch);
    assert_eq!(reply.elements().map(<[Value]>::len), Some(300_090));
    assert!(reply.size() < quorate_base::limits::REPLY_BYTES_MAX + (2 << 20), "{}", reply.size());
    shell.run_script(&[("get n", "\"300000\"")]);
}
