//! Fields of hashes that expire.

use super::*;

#[test]
fn fields_expire_one_by_one_and_the_hash_with_the_last() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("hset h a 1 b 2 c 3", "3"),
        ("hpexpire h 10 FIELDS 2 a x", "[1 -2]"),
        ("hexpire h 2 FIELDS 1 b", "[1]"),
        ("hpttl h FIELDS 4 a b c x", "[10 2000 -1 -2]"),
        ("httl h FIELDS 2 a b", "[1 2]"),
        ("hpexpiretime h FIELDS 1 a", "[1000010]"),
        ("hexpiretime h FIELDS 1 b", "[1002]"),
    ]);
    assert_eq!(shell.store.next_expiry(), Some(ClusterTime(1_000_010)));
    shell.wait(9);
    shell.run_script(&[("hlen h", "3"), ("hget h a", "\"1\"")]);
    shell.wait(1);
    shell.run_script(&[("hlen h", "2"), ("hget h a", "nil"), ("hdel h c", "1")]);
    shell.wait(1_990);
    shell.run_script(&[("exists h", "0"), ("hpttl h FIELDS 1 b", "[-2]")]);
    assert_eq!(shell.store.next_expiry(), None);
}

#[test]
fn conditions_concern_the_expiry_time_of_each_field() {
    Shell::check(&[
        ("hset h a 1 b 2", "2"),
        ("hexpire h 10 XX FIELDS 1 a", "[0]"),
        ("hexpire h 10 GT FIELDS 1 a", "[0]"),
        ("hexpire h 10 NX FIELDS 1 a", "[1]"),
        ("hexpire h 20 nx FIELDS 2 a b", "[0 1]"),
        ("hexpire h 15 LT FIELDS 2 a b", "[0 1]"),
        ("hexpire h 12 GT FIELDS 2 a b", "[1 0]"),
        ("httl h FIELDS 2 a b", "[12 15]"),
        ("hexpire h 0 FIELDS 2 a a", "[2 -2]"),
        ("hexpireat h 1 FIELDS 1 b", "[2]"),
        ("exists h", "0"),
    ]);
}

#[test]
fn an_expiry_time_that_is_not_set_changes_nothing() {
    let mut shell = Shell::new();
    shell.run_script(&[("hset h a 1 b 2", "2")]);
    let revision = format_reply(&shell.execute("revision h"));
    shell.run_script(&[
        ("hexpire h 10 FIELDS 1 x", "[-2]"),
        ("hexpire h 10 XX FIELDS 2 a x", "[0 -2]"),
        ("revision h", &revision),
        ("hexpire h 10 FIELDS 1 a", "[1]"),
    ]);
    let revision = format_reply(&shell.execute("revision h"));
    shell.run_script(&[("hexpire h 10 NX FIELDS 2 a x", "[0 -2]"), ("revision h", &revision)]);
}

#[test]
fn writing_a_field_removes_its_expiry_time_and_changing_it_does_not() {
    Shell::check(&[
        ("hset h a 1 b 2 c 3", "3"),
        ("hexpire h 9 FIELDS 3 a b c", "[1 1 1]"),
        ("hincrby h a 1", "2"),
        ("hset h b 2", "0"),
        ("hdel h c", "1"),
        ("hset h c 4", "1"),
        ("httl h FIELDS 3 a b c", "[9 -1 -1]"),
        ("hpersist h FIELDS 3 a b x", "[1 -1 -2]"),
        ("httl h FIELDS 1 a", "[-1]"),
        ("type h", "hash"),
    ]);
}

#[test]
fn expiry_times_of_fields_stay_with_the_hash() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("hset h a 1 b 2", "2"),
        ("hpexpire h 100 FIELDS 1 a", "[1]"),
        ("expire h 50", "1"),
        ("rename h i", "OK"),
        ("copy i j", "1"),
        ("move j 3", "1"),
        ("ttl i", "50"),
    ]);
    shell.wait(100);
    shell.run_script(&[("hgetall i", "{\"b\" \"2\"}"), ("3> hgetall j", "{\"b\" \"2\"}")]);
}

#[test]
fn arguments_are_checked() {
    let fields = "-ERR Mandatory argument FIELDS is missing or not at the right position";
    let mismatch = "-ERR The `numfields` parameter must match the number of arguments";
    let count = "-ERR Parameter `numFields` should be greater than 0";
    Shell::with_version(ClusterVersion::V5).run_script(&[
        ("hexpire h 1 FIELDS 2 a b", "[-2 -2]"),
        ("hexpire h -1 FIELDS 1 a", "-ERR invalid expire time, must be >= 0"),
        ("hexpire h x FIELDS 1 a", "-ERR value is not an integer or out of range"),
        ("hexpire h 99999999999999 FIELDS 1 a", "-ERR invalid expire time in 'hexpire' command"),
        ("hexpire h 1 1 a b", fields),
        ("hexpire h 1 NX GT FIELDS 1 a", fields),
        ("hexpire h 1 FIELDS 0 a", count),
        ("hexpire h 1 FIELDS 2 a", mismatch),
        ("httl h FIELDS 1 a b", mismatch),
        ("set s 1", "OK"),
        ("httl s FIELDS 1 a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("hexpire s 1 FIELDS 1 a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
    ]);
}
