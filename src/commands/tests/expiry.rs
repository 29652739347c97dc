//! Expiry times of keys.

use quorate_base::limits::EXPIRED_PER_COMMAND_MAX;

use super::*;

#[test]
fn ttl_and_its_variants_return_the_expiry_time() {
    Shell::check(&[
        ("ttl k", "-2"),
        ("pttl k", "-2"),
        ("expiretime k", "-2"),
        ("pexpiretime k", "-2"),
        ("set k v", "OK"),
        ("ttl k", "-1"),
        ("pexpiretime k", "-1"),
        ("set k v PX 1500", "OK"),
        ("ttl k", "2"),
        ("pttl k", "1500"),
        ("expiretime k", "1002"),
        ("pexpiretime k", "1001500"),
    ]);
}

#[test]
fn expire_and_its_variants_set_the_expiry_time() {
    Shell::check(&[
        ("expire k 10", "0"),
        ("set k v", "OK"),
        ("expire k 10", "1"),
        ("pttl k", "10000"),
        ("pexpire k 700", "1"),
        ("pttl k", "700"),
        ("expireat k 1003", "1"),
        ("pttl k", "3000"),
        ("pexpireat k 1000900", "1"),
        ("pttl k", "900"),
        ("persist k", "1"),
        ("persist k", "0"),
        ("ttl k", "-1"),
        ("persist x", "0"),
        ("expire k -1", "1"),
        ("exists k", "0"),
        ("set k v", "OK"),
        ("expireat k 1000", "1"),
        ("exists k", "0"),
        ("set k v", "OK"),
        ("pexpireat k -9223372036854775808", "1"),
        ("exists k", "0"),
        ("expire k x", "-ERR value is not an integer or out of range"),
        ("expire k 9223372036854775807", "-ERR invalid expire time in 'expire' command"),
        ("expire k -9223372036854775807", "-ERR invalid expire time in 'expire' command"),
        ("pexpire k 9223372036854775807", "-ERR invalid expire time in 'pexpire' command"),
        ("expireat k 9223372036854775807", "-ERR invalid expire time in 'expireat' command"),
    ]);
}

#[test]
fn expire_has_conditions() {
    Shell::check(&[
        ("set k v", "OK"),
        ("expire k 10 XX", "0"),
        ("expire k 10 GT", "0"),
        ("expire k 10 XX LT", "0"),
        ("expire k 10 NX", "1"),
        ("expire k 20 nx", "0"),
        ("expire k 5 GT", "0"),
        ("expire k 10 GT", "0"),
        ("expire k 20 GT XX", "1"),
        ("expire k 30 LT", "0"),
        ("expire k 5 LT", "1"),
        ("ttl k", "5"),
        ("persist k", "1"),
        ("expire k 5 LT", "1"),
        ("expire k 5 NX GT", "-ERR NX and XX, GT or LT options at the same time are not compatible"),
        ("expire k 5 GT LT", "-ERR GT and LT options at the same time are not compatible"),
        ("expire k 5 SOON", "-ERR Unsupported option SOON"),
    ]);
}

#[test]
fn an_expired_key_does_not_exist_for_any_command() {
    let mut shell = Shell::new();
    let script: &[(&str, &str)] = &[
        ("get k", "nil"),
        ("mget k", "[nil]"),
        ("exists k", "0"),
        ("touch k", "0"),
        ("strlen k", "0"),
        ("getrange k 0 -1", "\"\""),
        ("type k", "none"),
        ("ttl k", "-2"),
        ("digest k", "nil"),
        ("keys *", "[]"),
        ("scan 0", "[\"0\" []]"),
        ("randomkey", "nil"),
        ("dbsize", "0"),
        ("del k", "0"),
        ("getdel k", "nil"),
        ("getex k PERSIST", "nil"),
        ("persist k", "0"),
        ("expire k 10", "0"),
        ("delex k IFEQ v", "0"),
        ("rename k l", "-ERR no such key"),
        ("copy k l", "0"),
        ("set k w XX", "nil"),
        ("set k w IFEQ v", "nil"),
    ];
    for (command, expected) in script {
        // The key has expired, but is still in memory, because no command has accessed it since.
        let mut shell = Shell::new();
        shell.run_script(&[("set k v PX 10", "OK")]);
        shell.wait(10);
        let batch = parse(command).expect("a valid command");
        let value = if batch.is_read_only() {
            shell.apply(&Batch::one(&["persist", "another"]));
            shell.read(command)
        } else {
            shell.apply(&batch)
        };
        assert_eq!(format_reply(&value), *expected, "{command}");
    }
    shell.run_script(&[("set k v PX 10", "OK")]);
    shell.wait(10);
    shell.run_script(&[("append k x", "1"), ("ttl k", "-1"), ("setnx k y", "0")]);
}

#[test]
fn reads_use_the_time_of_the_last_log_entry() {
    let mut shell = Shell::new();
    shell.run_script(&[("set k v PX 10", "OK")]);
    assert_eq!(shell.store.clock(), ClusterTime(1_000_000));
    shell.wait(9);
    shell.run_script(&[("get k", "\"v\""), ("pttl k", "1")]);
    shell.wait(1);
    assert_eq!(format_reply(&shell.read("get k")), "\"v\"", "no log entry has advanced the clock yet");
    shell.run_script(&[("get k", "nil")]);
}

#[test]
fn cluster_time_never_goes_back() {
    let mut shell = Shell::new();
    shell.run_script(&[("set k v PX 10", "OK")]);
    shell.wait(10);
    shell.run_script(&[("get k", "nil"), ("set l v", "OK")]);
    // The clock of a new leader is 100 seconds slow.
    shell.clock -= 100_000;
    shell.run_script(&[("get k", "nil"), ("pexpire l 50", "1")]);
    assert_eq!(shell.store.clock(), ClusterTime(1_000_010));
    shell.run_script(&[("pexpiretime l", "1000060")]);
}

#[test]
fn one_log_entry_deletes_a_limited_number_of_expired_keys() {
    let mut shell = Shell::new();
    assert_eq!(shell.store.next_expiry(), None);
    for number in 0..EXPIRED_PER_COMMAND_MAX + 10 {
        shell.execute(&format!("set {number} v PX {}", 10 + number));
    }
    shell.execute("set stays v PX 100000");
    assert_eq!(shell.store.next_expiry(), Some(ClusterTime(1_000_010)));
    shell.wait(20_000);
    assert_eq!(shell.apply(&Batch::one(&["_expire"])), Value::count(EXPIRED_PER_COMMAND_MAX));
    let next = ClusterTime(1_000_010 + EXPIRED_PER_COMMAND_MAX as u64);
    assert_eq!(shell.store.next_expiry(), Some(next));
    assert_eq!(format_reply(&shell.read("dbsize")), "1");
    assert_eq!(shell.apply(&Batch::one(&["_expire"])), Value::Integer(10));
    assert_eq!(shell.apply(&Batch::one(&["_expire"])), Value::Integer(0));
    assert_eq!(shell.store.next_expiry(), Some(ClusterTime(1_100_000)));
}
