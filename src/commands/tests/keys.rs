//! Commands for keys of any type.

use super::*;

const SYNTAX: &str = "-ERR syntax error";

#[test]
fn keys_exist_until_they_are_deleted() {
    Shell::check(&[
        ("mset a 1 b 2 c 3", "OK"),
        ("exists a b a x", "3"),
        ("touch a x", "1"),
        ("type a", "string"),
        ("type x", "none"),
        ("dbsize", "3"),
        ("del a a x", "1"),
        ("unlink b", "1"),
        ("dbsize", "1"),
        ("flushdb", "OK"),
        ("dbsize", "0"),
        ("set a 1", "OK"),
        ("flushall async", "OK"),
        ("flushall SYNC", "OK"),
        ("flushall now", SYNTAX),
        ("flushall sync async", SYNTAX),
        ("exists a", "0"),
    ]);
}

#[test]
fn conditional_deletion() {
    Shell::check(&[
        ("set k v", "OK"),
        ("delex k IFEQ w", "0"),
        ("delex k IFNE v", "0"),
        ("delex k ifeq v", "1"),
        ("delex k IFNE v", "0"),
        ("set k test", "OK"),
        ("delex k IFDNE 9ec9f7918d7dfc40", "0"),
        ("delex k IFDEQ 9ec9f7918d7dfc40", "1"),
        ("set k v", "OK"),
        ("delex k", "1"),
        ("delex k IFDEQ 1", "-ERR must be exactly 16 hexadecimal characters"),
        ("delex k IFEQ", "-ERR wrong number of arguments for 'delex' command"),
        ("delex k FOO x", "-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"),
        ("set k v", "OK"),
        ("delifeq k w", "0"),
        ("delifeq k v", "1"),
        ("delifeq k v", "0"),
    ]);
}

#[test]
fn renaming_and_copying() {
    Shell::check(&[
        ("rename a b", "-ERR no such key"),
        ("renamenx a b", "-ERR no such key"),
        ("set a 1 EX 10", "OK"),
        ("rename a a", "OK"),
        ("renamenx a a", "0"),
        ("rename a b", "OK"),
        ("mget a b", "[nil \"1\"]"),
        ("ttl b", "10"),
        ("set a 2", "OK"),
        ("renamenx a b", "0"),
        ("rename a b", "OK"),
        ("ttl b", "-1"),
        ("renamenx b c", "1"),
        ("copy x y", "0"),
        ("expire c 10", "1"),
        ("copy c d", "1"),
        ("ttl d", "10"),
        ("set d 3", "OK"),
        ("copy c d", "0"),
        ("copy c d DB 0", "0"),
        ("copy c d DB 0 REPLACE", "1"),
        ("mget c d", "[\"2\" \"2\"]"),
        ("copy c c", "-ERR source and destination objects are the same"),
        ("copy c d DB x", "-ERR value is not an integer or out of range"),
        ("copy c d DB", SYNTAX),
        ("copy c d FOO", SYNTAX),
    ]);
}

#[test]
fn keys_scan_and_randomkey() {
    Shell::check(&[
        ("keys *", "[]"),
        ("scan 0", "[\"0\" []]"),
        ("randomkey", "nil"),
        ("set user:1 x", "OK"),
        ("keys *", "[\"user:1\"]"),
        ("keys user:?", "[\"user:1\"]"),
        ("keys user", "[]"),
        ("randomkey", "\"user:1\""),
        ("scan 0 COUNT 1", "[\"0\" [\"user:1\"]]"),
        ("scan 0 match u* type STRING count 100", "[\"0\" [\"user:1\"]]"),
        ("scan 0 MATCH x*", "[\"0\" []]"),
        ("scan 0 TYPE hash", "[\"0\" []]"),
        ("scan 99999999999", "[\"0\" []]"),
        ("scan x", "-ERR invalid cursor"),
        ("scan -1", "-ERR invalid cursor"),
        ("scan 0 COUNT 0", SYNTAX),
        ("scan 0 COUNT x", "-ERR value is not an integer or out of range"),
        ("scan 0 COUNT", SYNTAX),
        ("scan 0 FOO 1", SYNTAX),
        (&format!("keys {}", "x".repeat(2_000)), "-ERR pattern exceeds maximum allowed size"),
    ]);
}

#[test]
fn an_iteration_in_small_steps_returns_all_keys() {
    let mut shell = Shell::new();
    for number in 0..100 {
        shell.execute(&format!("set key:{number} v"));
    }
    let (mut cursor, mut found) = (String::from("0"), Vec::new());
    loop {
        let Value::Array(parts) = shell.execute(&format!("scan {cursor} COUNT 7")) else {
            panic!("two parts")
        };
        let [Value::Bytes(next), Value::Array(keys)] = &parts[..] else { panic!("{parts:?}") };
        found.extend(keys.iter().map(format_reply));
        cursor = String::from_utf8(next.to_vec()).expect("digits");
        if cursor == "0" {
            break;
        }
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 100);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn keys_works_with_more_than_a_million_keys_from_version_7_on() {
    let mut shell = Shell::with_version(ClusterVersion::V6);
    for first in (0..=quorate_base::limits::KEYS_VISITED_MAX).step_by(10_000) {
        let pairs: String = (first..first + 10_000).map(|key| format!(" {key} v")).collect();
        assert_eq!(shell.execute(&format!("mset{pairs}")), Value::Okay);
    }
    shell.run_script(&[("keys 77", "-ERR too many keys for KEYS, use SCAN")]);
    shell.apply(&new_version(ClusterVersion::V7));
    let (batch, found) = (Batch::one(&["keys", "77"]), Value::Array(vec![Value::bytes(b"77")]));
    let invocation = batch.commands().next().expect("one command");
    assert!(crate::large::is_large(crate::large::steps(&shell.store, &invocation)));
    let mut listing = KeyListing::of(&invocation).expect("it is KEYS");
    assert_eq!(
        std::iter::repeat_with(|| listing.step(&shell.store, &invocation)).flatten().next(),
        Some(found.clone())
    );
    assert_eq!(shell.apply(&batch), found);
}

#[test]
fn the_idle_time_counts_from_the_last_access_if_all_accesses_are_known() {
    use quorate_store::Usage;
    let mut shell = Shell::new();
    let start = ClusterTime(shell.clock);
    shell.store.databases_mut().track_usage(Some(Usage::Recency));
    shell.execute("set k v");
    // No log entry advances the clock.
    let read_at = |shell: &mut Shell, second: u64, command: &str| {
        shell.store.set_now(ClusterTime(start.0 + second * 1_000 + 500));
        format_reply(&shell.read(command))
    };
    assert_eq!(read_at(&mut shell, 5, "object idletime k"), "0", "other nodes may execute reads");
    shell.store.databases_mut().see_all_reads(Some(start));
    for command in ["exists k", "type k", "ttl k", "object encoding k", "memory usage k", "object idletime k"]
    {
        read_at(&mut shell, 6, command);
    }
    assert_eq!(read_at(&mut shell, 7, "object idletime k"), "7");
    read_at(&mut shell, 8, "touch k");
    assert_eq!(read_at(&mut shell, 8, "object idletime k"), "0");
    assert_eq!(read_at(&mut shell, 9, "object idletime missing"), "nil");
    shell.wait(20_000);
    assert_eq!(shell.apply(&Batch::one(&["object|idletime", "k"])), Value::Integer(0), "a log entry");
    shell.run_script(&[("object idletime k", "11")]);
    shell.store.databases_mut().track_usage(Some(Usage::Frequency));
    assert!(
        format_reply(&shell.read("object idletime k")).starts_with("-ERR An LFU maxmemory policy is sel")
    );
}
