//! Commands for strings.

use quorate_base::limits::{COMMAND_BYTES_MAX, KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX, VALUE_BYTES_MAX};
use quorate_base::prng::Prng;

use super::*;

const SYNTAX: &str = "-ERR syntax error";
const NOT_AN_INTEGER: &str = "-ERR value is not an integer or out of range";

#[test]
fn get_and_set() {
    Shell::check(&[
        ("get k", "nil"),
        ("set k v", "OK"),
        ("get k", "\"v\""),
        ("set k \"\"", "OK"),
        ("get k", "\"\""),
        ("set \"\" x", "OK"),
        ("get \"\"", "\"x\""),
    ]);
}

#[test]
fn set_with_nx_and_xx() {
    Shell::check(&[
        ("set k v XX", "nil"),
        ("set k v nx", "OK"),
        ("set k w NX", "nil"),
        ("set k w NX NX", "nil"),
        ("set k w XX GET", "\"v\""),
        ("set k x NX GET", "\"w\""),
        ("set l x NX GET", "nil"),
        ("get l", "\"x\""),
        ("get k", "\"w\""),
        ("set k x NX XX", SYNTAX),
        ("set k x IFEQ", SYNTAX),
        ("set k x NX IFEQ w", SYNTAX),
        ("set k x FOO", SYNTAX),
        ("set k x PERSIST", SYNTAX),
    ]);
}

#[test]
fn set_with_a_comparison_of_the_value() {
    Shell::check(&[
        ("set k test IFEQ old", "nil"),
        ("set k test IFDEQ b6acb9d84a38ff74", "nil"),
        ("exists k", "0"),
        ("set k old IFNE other", "OK"),
        ("set k test IFEQ other", "nil"),
        ("set k test IFEQ other GET", "\"old\""),
        ("set k test IFEQ old", "OK"),
        ("set k newer IFNE test", "nil"),
        ("get k", "\"test\""),
        ("digest k", "\"9ec9f7918d7dfc40\""),
        ("set k newer IFDNE 9ec9f7918d7dfc40", "nil"),
        ("set k newer IFDEQ 9EC9F7918D7DFC40", "OK"),
        ("set k newest IFDEQ 9ec9f7918d7dfc40", "nil"),
        ("set k newest IFDNE 9ec9f7918d7dfc40 GET", "\"newer\""),
        ("get k", "\"newest\""),
        ("set k v IFDEQ 123", "-ERR must be exactly 16 hexadecimal characters"),
        ("set k v IFDEQ 9ec9f7918d7dfc4x", "-ERR must be exactly 16 hexadecimal characters"),
        ("set l v IFDNE 9ec9f7918d7dfc40", "OK"),
        ("digest nothing", "nil"),
    ]);
}

/// The example of Redis' own documentation.
#[test]
fn the_digest_is_xxh3() {
    let mut shell = Shell::new();
    shell.apply(&Batch::one(&["set", "k", "Hello world"]));
    shell.run_script(&[("digest k", "\"b6acb9d84a38ff74\"")]);
}

#[test]
fn set_with_expiry_times() {
    Shell::check(&[
        ("set k v EX 10", "OK"),
        ("pttl k", "10000"),
        ("set k w KEEPTTL", "OK"),
        ("pttl k", "10000"),
        ("set k w", "OK"),
        ("pttl k", "-1"),
        ("set k v px 1500", "OK"),
        ("pexpiretime k", "1001500"),
        ("set k v EXAT 1002", "OK"),
        ("pttl k", "2000"),
        ("set k v PXAT 1000001", "OK"),
        ("pttl k", "1"),
        ("set k v PXAT 1000000", "OK"),
        ("get k", "nil"),
        ("set k v EX 1 EX 2", "OK"),
        ("pttl k", "2000"),
        ("set k v EX", SYNTAX),
        ("set k v EX 1 PX 1", SYNTAX),
        ("set k v EX 1 KEEPTTL", SYNTAX),
        ("set k v EX x FOO", SYNTAX),
        ("set k v EX x", NOT_AN_INTEGER),
        ("set k v EX 0", "-ERR invalid expire time in 'set' command"),
        ("set k v PX -1", "-ERR invalid expire time in 'set' command"),
        ("set k v EX 9223372036854775807", "-ERR invalid expire time in 'set' command"),
        ("set k v PX 9223372036854775807", "-ERR invalid expire time in 'set' command"),
        ("set k v PXAT 9223372036854775807", "OK"),
        ("pexpiretime k", "9223372036854775807"),
    ]);
}

#[test]
fn setnx_getset_setex_and_psetex() {
    Shell::check(&[
        ("setnx k v", "1"),
        ("setnx k w", "0"),
        ("getset k w", "\"v\""),
        ("getset l x", "nil"),
        ("setex k 5 v", "OK"),
        ("ttl k", "5"),
        ("psetex k 700 v", "OK"),
        ("pttl k", "700"),
        ("getset k w", "\"v\""),
        ("ttl k", "-1"),
        ("setex k 0 v", "-ERR invalid expire time in 'setex' command"),
        ("psetex k -1 v", "-ERR invalid expire time in 'psetex' command"),
        ("setex k x v", NOT_AN_INTEGER),
    ]);
}

#[test]
fn getex_and_getdel() {
    Shell::check(&[
        ("getex k EX 10", "nil"),
        ("set k v", "OK"),
        ("getex k", "\"v\""),
        ("ttl k", "-1"),
        ("getex k EX 10", "\"v\""),
        ("ttl k", "10"),
        ("getex k PERSIST", "\"v\""),
        ("ttl k", "-1"),
        ("getex k EX 10 PERSIST", SYNTAX),
        ("getex k KEEPTTL", SYNTAX),
        ("getex k NX", SYNTAX),
        ("getex k EX 0", "-ERR invalid expire time in 'getex' command"),
        ("getex k PXAT 1", "\"v\""),
        ("get k", "nil"),
        ("set k v", "OK"),
        ("getdel k", "\"v\""),
        ("getdel k", "nil"),
    ]);
}

#[test]
fn commands_for_several_keys() {
    Shell::check(&[
        ("mset a 1 b 2", "OK"),
        ("mget a x b", "[\"1\" nil \"2\"]"),
        ("mset a 1 b", "-ERR wrong number of arguments for 'mset' command"),
        ("msetnx c 3 a 4", "0"),
        ("exists c", "0"),
        ("msetnx c 3 d 4 c 5", "1"),
        ("get c", "\"5\""),
        ("msetnx a 1 b", "-ERR wrong number of arguments for 'msetnx' command"),
        ("msetex 2 a 1 e 2 XX EX 10", "0"),
        ("msetex 2 a 1 b 2 XX EX 10", "1"),
        ("ttl b", "10"),
        ("msetex 1 b 3 KEEPTTL", "1"),
        ("ttl b", "10"),
        ("msetex 1 b 3", "1"),
        ("ttl b", "-1"),
        ("msetex 2 a 1 e 2 NX", "0"),
        ("msetex 0 a 1", "-ERR invalid numkeys value"),
        ("msetex x a 1", "-ERR invalid numkeys value"),
        ("msetex 9223372036854775807 a 1", "-ERR wrong number of key-value pairs"),
        ("msetex 2 a 1 b", "-ERR wrong number of key-value pairs"),
        ("msetex 1 a 1 GET", SYNTAX),
        ("msetex 1 a 1 EX 0", "-ERR invalid expire time in 'msetex' command"),
    ]);
}

#[test]
fn append_getrange_and_setrange() {
    Shell::check(&[
        ("append k hello", "5"),
        ("append k -world", "11"),
        ("strlen k", "11"),
        ("strlen x", "0"),
        ("getrange k 0 4", "\"hello\""),
        ("getrange k 0 -1", "\"hello-world\""),
        ("getrange k -100 100", "\"hello-world\""),
        ("getrange k 5 2", "\"\""),
        ("getrange k -1 -5", "\"\""),
        ("getrange k 100 200", "\"\""),
        ("getrange k -9223372036854775808 9223372036854775807", "\"hello-world\""),
        ("getrange x 0 -1", "\"\""),
        ("getrange k a 1", NOT_AN_INTEGER),
        ("setrange k 6 W", "11"),
        ("get k", "\"hello-World\""),
        ("setrange l 2 x", "3"),
        ("get l", "\"\\x00\\x00x\""),
        ("setrange l 5 \"\"", "3"),
        ("setrange x 5 \"\"", "0"),
        ("exists x", "0"),
        ("append x \"\"", "0"),
        ("exists x", "1"),
        ("setrange k -1 x", "-ERR offset is out of range"),
        ("setrange k x x", NOT_AN_INTEGER),
    ]);
}

#[test]
fn changing_a_value_keeps_its_expiry_time() {
    Shell::check(&[
        ("set k 1 EX 10", "OK"),
        ("append k 2", "2"),
        ("setrange k 0 3", "2"),
        ("incr k", "33"),
        ("incrbyfloat k 0.5", "\"33.5\""),
        ("ttl k", "10"),
    ]);
}

#[test]
fn sizes_are_limited() {
    let too_long = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    for version in [ClusterVersion::V3, ClusterVersion::V4] {
        let (mut shell, max) = (Shell::with_version(version), version.value_bytes_max());
        shell.run_script(&[
            (&format!("setrange k {} x", max - 1), &max.to_string()),
            ("append k x", too_long),
            ("append k \"\"", &max.to_string()),
            (&format!("setrange k {max} x"), too_long),
            ("setrange k 9223372036854775807 x", too_long),
            ("strlen k", &max.to_string()),
        ]);
    }
    let longest = vec![b'v'; VALUE_BYTES_MAX + 1];
    let reply = Shell::new().execute_batch(&Batch::one(&[&b"set"[..], b"k", &longest]));
    assert_eq!(format_reply(&reply), too_long);
    let key = "k".repeat(KEY_BYTES_MAX);
    Shell::check(&[
        (&format!("set {key} v"), "OK"),
        (&format!("get {key}"), "\"v\""),
        (&format!("get {key}k"), "-ERR key exceeds maximum allowed size"),
    ]);
    let keys = " k".repeat(KEYS_PER_COMMAND_MAX);
    Shell::with_version(ClusterVersion::V5).run_script(&[
        (&format!("del{keys}"), "0"),
        (&format!("del{keys} k"), "-ERR too many keys in one command"),
    ]);
    Shell::with_scripts().run_script(&[
        (&format!("mset{keys}{keys} k v"), "OK"),
        (&format!("exists{keys} k"), "16385"),
        (&format!("del{keys} k"), "1"),
        (
            &format!("sunion{keys} k"),
            "-ERR too many keys in one command: the limit for this command is 16384",
        ),
    ]);
    let version = |command: String| parse(&command).expect("a valid command").version();
    assert_eq!(version(format!("sadd{}", keys.repeat(4))), ClusterVersion::V4);
    assert_eq!(version(format!("sadd{}", keys.repeat(5))), ClusterVersion::V6);
    let (mset, value) = (find_name(b"mset").expect("a command"), vec![b'v'; COMMAND_BYTES_MAX / 4]);
    let is_short = |pairs| Batch::default().push(mset, &[&b"k"[..], &value].repeat(pairs)).is_ok();
    assert!(is_short(3) && !is_short(4));
}

#[test]
fn the_longest_common_subsequence() {
    Shell::check(&[
        ("mset a ohmytext b mynewtext", "OK"),
        ("lcs a b", "\"mytext\""),
        ("lcs a b LEN", "6"),
        ("lcs a b IDX", "{\"matches\" [[[4 7] [5 8]] [[2 3] [0 1]]] \"len\" 6}"),
        ("lcs a b IDX MINMATCHLEN 4 WITHMATCHLEN", "{\"matches\" [[[4 7] [5 8] 4]] \"len\" 6}"),
        ("lcs a none", "\"\""),
        ("lcs a none IDX", "{\"matches\" [] \"len\" 0}"),
        ("lcs a b IDX LEN", "-ERR If you want both the length and indexes, please just use IDX."),
        ("lcs a b FOO", SYNTAX),
    ]);
    let too_long = "-ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len";
    for (version, length_max) in [(ClusterVersion::V3, 511), (ClusterVersion::V4, 11_584)] {
        let mut shell = Shell::with_version(version);
        let longest = "x".repeat(length_max);
        shell.run_script(&[
            (&format!("mset a {longest} b {longest}"), "OK"),
            ("lcs a b LEN", &length_max.to_string()),
            (&format!("mset a {longest}x b {longest}x"), "OK"),
            ("lcs a b LEN", too_long),
        ]);
    }
}

/// The longest common subsequence, from a table of its lengths for all beginnings of both values.
fn common_subsequence(one: &[u8], other: &[u8]) -> String {
    let mut lengths = vec![vec![0; other.len() + 1]; one.len() + 1];
    for (i, j) in (0..one.len()).flat_map(|i| (0..other.len()).map(move |j| (i, j))) {
        let longer = lengths[i][j + 1].max(lengths[i + 1][j]);
        lengths[i + 1][j + 1] = if one[i] == other[j] { lengths[i][j] + 1 } else { longer };
    }
    let (mut reversed, mut i, mut j) = (Vec::new(), one.len(), other.len());
    while i > 0 && j > 0 {
        if one[i - 1] == other[j - 1] {
            reversed.push(one[i - 1]);
            (i, j) = (i - 1, j - 1);
        } else if lengths[i - 1][j] > lengths[i][j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    reversed.iter().rev().map(|byte| char::from(*byte)).collect()
}

#[test]
fn the_longest_common_subsequence_of_random_values() {
    let mut prng = Prng::new(1);
    for _ in 0..300 {
        let mut value = || (0..1 + prng.below(200)).map(|_| b"abcd"[prng.place(4)]).collect::<Vec<u8>>();
        let (one, other) = (value(), value());
        let mut shell = Shell::new();
        shell.execute_batch(&Batch::one(&[&b"mset"[..], b"a", &one, b"b", &other]));
        assert_eq!(
            format_reply(&shell.execute("lcs a b")),
            format!("{:?}", common_subsequence(&one, &other))
        );
    }
}
