//! Commands that use several of the 16 databases.

use quorate_store::Database;

use super::*;

#[test]
fn databases_have_separate_keys() {
    Shell::check(&[
        ("set a zero", "OK"),
        ("1> set a one", "OK"),
        ("15> rpush l x y", "2"),
        ("get a", "\"zero\""),
        ("1> get a", "\"one\""),
        ("2> get a", "nil"),
        ("15> dbsize", "1"),
        ("3> dbsize", "0"),
        ("1> keys *", "[\"a\"]"),
        ("1> scan 0", "[\"0\" [\"a\"]]"),
        ("1> randomkey", "\"a\""),
        ("4> randomkey", "nil"),
        ("1> flushdb", "OK"),
        ("1> dbsize", "0"),
        ("dbsize", "1"),
        ("1> flushall", "OK"),
        ("dbsize", "0"),
        ("15> dbsize", "0"),
    ]);
}

/// After a node has loaded a snapshot, databases without keys do not exist there. On other nodes they may
/// exist.
#[test]
fn a_random_choice_does_not_depend_on_whether_an_empty_database_exists() {
    let [mut one, mut other] = [Shell::new(), Shell::new()];
    one.run_script(&[("3> del a", "0")]);
    let mut batch = Batch::default();
    for command in ["3> randomkey", "3> sadd s a b c d e f g h i j", "3> spop s 5"] {
        batch.append(&parse(command).expect("a valid command"));
    }
    let entry = Update::encode(ClusterTime(1_000_000), None, &batch);
    assert_eq!(apply_entry(&mut one.store, &entry), apply_entry(&mut other.store, &entry));
}

#[test]
fn move_takes_value_and_expiry_time_to_another_database() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("set a 1 EX 100", "OK"),
        ("move a 1", "1"),
        ("move a 1", "0"),
        ("get a", "nil"),
        ("1> ttl a", "100"),
        ("set a 2", "OK"),
        ("move a 1", "0"),
        ("move a 0", "-ERR source and destination objects are the same"),
        ("move a 16", "-ERR DB index is out of range"),
        ("move a x", "-ERR value is not an integer or out of range"),
    ]);
    shell.wait(100_000);
    shell.run_script(&[("1> get a", "nil"), ("move a 1", "1"), ("1> get a", "\"2\"")]);
}

#[test]
fn copy_can_have_another_database_as_its_destination() {
    Shell::check(&[
        ("set a 1", "OK"),
        ("copy a a DB 3", "1"),
        ("copy a a DB 3", "0"),
        ("3> append a 2", "2"),
        ("3> copy a a DB 0 REPLACE", "1"),
        ("get a", "\"12\""),
        ("copy a a DB 0", "-ERR source and destination objects are the same"),
        ("copy a b DB 16", "-ERR DB index is out of range"),
        ("copy a b DB", "-ERR syntax error"),
    ]);
}

#[test]
fn swapdb_exchanges_all_keys() {
    Shell::check(&[
        ("mset a 1 b 2", "OK"),
        ("7> set a 3", "OK"),
        ("swapdb 0 7", "OK"),
        ("get a", "\"3\""),
        ("7> mget a b", "[\"1\" \"2\"]"),
        ("swapdb 7 7", "OK"),
        ("7> dbsize", "2"),
        ("swapdb x 1", "-ERR invalid first DB index"),
        ("swapdb 1 x", "-ERR invalid second DB index"),
        ("swapdb 1 16", "-ERR DB index is out of range"),
    ]);
}

#[test]
fn keys_expire_in_all_databases() {
    let mut shell = Shell::new();
    shell.run_script(&[("set a 1 PX 30", "OK"), ("5> set b 1 PX 10", "OK"), ("5> set c 1 PX 20", "OK")]);
    assert_eq!(shell.store.next_expiry(), Some(ClusterTime(1_000_010)));
    shell.wait(25);
    assert_eq!(shell.execute_batch(&Batch::one(&["_expire"])), Value::Integer(2));
    assert_eq!(shell.store.next_expiry(), Some(ClusterTime(1_000_030)));
}

/// WATCH needs this: it must notice that SWAPDB has replaced a key by that of another database.
#[test]
fn revisions_are_unique_in_the_whole_store() {
    let mut shell = Shell::new();
    shell.run_script(&[("set a 1", "OK"), ("1> set a 1", "OK"), ("2> sadd a 1", "1"), ("set b 1", "OK")]);
    let revisions = ["_revision a", "1> _revision a", "2> _revision a", "_revision b"].map(|line| {
        let (database, key) = line.split_once("_revision ").expect("it is there");
        let mut batch = Batch::default();
        batch.select(to_database(database.trim_end_matches("> ").as_bytes()).unwrap_or_default());
        batch.add(&revision_of(key.as_bytes()));
        shell.execute_batch(&batch)
    });
    assert_eq!(revisions, [1, 2, 3, 4].map(Value::Integer));
}

#[test]
fn only_commands_for_several_databases_need_version_4() {
    let version = |line: &str| parse(line).expect("a valid command").version();
    for line in ["get a", "flushall", "copy a b", "copy a b REPLACE"] {
        assert_eq!(version(line), ClusterVersion::V3, "{line}");
        assert_eq!(version(&format!("1> {line}")), ClusterVersion::V4, "{line}");
    }
    for line in ["swapdb 0 1", "move a 1", "copy a b db 0"] {
        assert_eq!(version(line), ClusterVersion::V4, "{line}");
    }
    let watched = |number| WatchedKey {
        database: Database::new(number).expect("it exists"),
        key: "k".into(),
        revision: Revision(1),
    };
    for (line, number, wanted) in [
        ("get a", 0, ClusterVersion::V3),
        ("1> get a", 0, ClusterVersion::V4),
        ("copy a b db 0", 0, ClusterVersion::V4),
        ("get a", 2, ClusterVersion::V4),
    ] {
        let commands = parse(line).expect("a valid command");
        assert_eq!(transaction(&[watched(number)], &commands).expect("short").version(), wanted, "{line}");
    }
}

/// If the first commands of a batch are removed, the other commands still use the same databases.
#[test]
fn a_batch_selects_a_database_where_it_changes() {
    let mut batch = Batch::default();
    for (database, key) in [(0, "a"), (1, "b"), (1, "c"), (0, "d"), (0, "e")] {
        batch.select(Database::new(database).expect("it exists"));
        batch.add(&["get", key]);
    }
    assert_eq!(batch.size(), 5 * 7 + 2 * 3);
    for skipped in 0..=5 {
        let rest = batch.without_first(skipped);
        let found = rest.commands().map(|it| (it.database.number(), it.arguments()[0].to_vec()));
        let all = [
            (0, b"a".to_vec()),
            (1, b"b".to_vec()),
            (1, b"c".to_vec()),
            (0, b"d".to_vec()),
            (0, b"e".to_vec()),
        ];
        assert!(found.eq(all.into_iter().skip(skipped)));
        assert_eq!(Batch::try_from(rest.as_bytes().to_vec()), Ok(rest));
    }
}
