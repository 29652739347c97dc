//! Random commands for strings and keys, with what the generator does not produce: options that contradict
//! each other, missing and additional arguments, odd numbers and patterns, and SELECT.

use quorate_base::prng::Prng;
use quorate_store::Value;

use super::collections::command_of;
use super::servers::{Server, with_each_server};
use super::{Ours, Redis, is_beyond_us, setting};

/// Maximum difference between two clocks that are read one after the other, in milliseconds.
const TOLERANCE: i64 = 10_000;

/// Short and long keys, few enough to be used repeatedly.
const KEYS: &[&str] = &["a", "b", "c", "d", "user:1", "user:22", "a-key-that-does-not-fit-a-node", ""];

/// The commands; see `argument`. Of several words with `|` between them, one is chosen.
const COMMANDS: &[&str] = &[
    "set K V ?O",
    "set K V ?O ?EX_S|PX_S|EXAT_A|PXAT_B ?O",
    "set K V ?EX_S|PX_S|EXAT_A|PXAT_B ?O ?ex_S|PX_S|EXAT_A|PXAT_B|EX",
    "getex K ?EX_S|PX_S|EXAT_A|PXAT_B|PERSIST ?ex_S|PX_S|EXAT_A|O",
    "get|getdel|strlen|type|persist|incr|decr K",
    "getset|setnx|append K V",
    "setex|psetex K S V",
    "mget|del|unlink|exists|touch K ?K ?K",
    "mset|msetnx K V ?K_V ?K_V",
    "incrby|decrby K N",
    "incrbyfloat K F",
    "getrange|substr K N N",
    "setrange K 0|1|5|20|-1|abc|600000000|9223372036854775807 V",
    "setbit K I 0|1|1|2|x",
    "getbit K I",
    "bitcount K ?0_1|1_-1|-20_2|5_9_BIT|0_-2_byte|-9_-3_bit",
    "lcs K K ?LEN|IDX ?IDX|WITHMATCHLEN|MINMATCHLEN_2|MINMATCHLEN_x",
    "expire_K_S|pexpire_K_S|expireat_K_A|pexpireat_K_B ?C ?C",
    "ttl|pttl|expiretime|pexpiretime K",
    "keys P",
    // One call for all keys, because the number of keys per call may differ.
    "scan 0|0|0|abc|18446744073709551616 COUNT 1000|1000|1000|0|-1|x ?MATCH_P|TYPE_T|FOO|TYPE",
    "rename|renamenx K K",
    "copy K K ?REPLACE|DB_0|replace_db_1|DB_2|DB|DB_x|FOO|DB_99",
    "move_K|select|swapdb_D D",
    // Most of these fail, so that some keys live longer.
    "flushdb|flushall bad|bad|bad|bad|async|SYNC",
    "randomkey|dbsize",
];

/// A random argument: K key, V value, N integer, F fraction, I offset of a bit, D database, P pattern,
/// T type, O option of SET, C condition of an expiry time, S duration, A and B Unix time in seconds and
/// milliseconds.
fn argument(prng: &mut Prng, kind: &str) -> Option<String> {
    let (max, min) = ("9223372036854775807", "-9223372036854775808");
    let choices: &[&str] = match kind {
        "K" => KEYS,
        "V" if prng.chance(333) => &["1.5", "-0.25", "2e2", "007", " 1", "text\r\nwith\0anything", "inf"],
        "V" => &["", "x", "hello world", "0", "7", "-3", max, min],
        "N" if prng.chance(250) => &[max, min, "9223372036854775808", "01", "+5", "abc", ""],
        "N" => &["0", "1", "2", "-1", "3", "10", "-5"],
        "F" => &["0.5", "-1.25", "3", "1e2", "abc", "", "inf", "nan", " 1", "-0"],
        "I" => &["0", "1", "7", "12", "40", "-1", "abc", "4294967296"],
        "D" if prng.chance(125) => &["15", "16", "-1", "x", "4294967296", "+1"],
        "D" => &["0", "1", "2"],
        "P" if prng.chance(333) => &["user:*", "[ab]", "[^a]", "[a-c]", "*2*2", "u*r:?", "[c-", "a-*"],
        "P" => return Some(pattern(prng)),
        "T" => &["string", "STRING", "hash", "nonsense"],
        "O" => &["GET", "GET", "NX", "XX", "KEEPTTL", "PERSIST", "FOO"],
        "C" => &["NX", "XX", "GT", "LT", "gt", "FOO"],
        "S" if prng.chance(125) => &["0", "-1", "abc", "", max, min, "1.5"],
        "S" => return Some((10_000_000 + prng.below(1 << 33)).to_string()),
        "A" | "B" if prng.chance(125) => &["0", "-1", "abc", "1", max, min],
        "A" => &["4000000000", "4100000000", "4200000000"],
        "B" => &["4000000000000", "4100000000000", "4200000000000"],
        _ => return None,
    };
    Some(prng.pick(choices).to_owned())
}

fn pattern(prng: &mut Prng) -> String {
    let parts = (0..prng.below(5)).map(|_| prng.pick(&["*", "?", "[", "]", "a", "-", "^", "\\", "b", "c"]));
    // In Redis, two stars do not match the empty key, although one does.
    parts.collect::<String>().replace("**", "*").replace("**", "*")
}

pub(super) fn command(server: Server, prng: &mut Prng) -> Vec<String> {
    let mut words = command_of(server, COMMANDS, argument, prng);
    if prng.chance(15) {
        words.push(prng.pick(&["", "x", "0"]).into());
    }
    words
}

/// Removes differences that are allowed: the order of unordered replies, and random choices.
fn comparable(name: &str, mut value: Value) -> Value {
    let sorted = |values: &mut Vec<Value>| values.sort_by_key(|value| format!("{value:?}"));
    match (name, &mut value) {
        ("keys", Value::Array(keys)) => sorted(keys),
        ("scan", Value::Array(parts)) => {
            if let Some(Value::Array(keys)) = parts.last_mut() {
                sorted(keys);
            }
        }
        ("lcs", Value::Map(fields)) => return Value::Array(std::mem::take(fields)),
        ("randomkey", Value::Bytes(_)) => return Value::Text("some key".into()),
        _ => {}
    }
    value
}

fn agree(server: Server, name: &str, words: &[String], theirs: &Value, ours: &Value) -> bool {
    match (name, theirs, ours) {
        ("ttl" | "pttl" | "expiretime" | "pexpiretime", Value::Integer(theirs), Value::Integer(ours)) => {
            let tolerance = if name.starts_with('p') { TOLERANCE } else { TOLERANCE / 1_000 };
            (*theirs < 0) == (*ours < 0) && theirs.abs_diff(*ours) <= tolerance.unsigned_abs()
        }
        ("getex", Value::Nil, Value::Error(_)) => words.len() > 2,
        // Valkey accepts a start without an end, and rejects unknown types.
        ("bitcount", Value::Integer(_), Value::Error(_)) => server == Server::Valkey91 && words.len() == 3,
        ("scan", Value::Error(text), _) if server == Server::Valkey91 => text.contains("unknown type name"),
        // The reply is infinity, and the key has a number beyond our range.
        ("incrbyfloat", Value::Error(_), Value::Error(_)) => true,
        _ => theirs == ours,
    }
}

#[test]
fn replies_equal_those_of_redis() {
    with_each_server(compare_replies);
}

fn compare_replies(server: Server) {
    let mut redis = Redis::start(server, "replies");
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    let mut store = Ours::like(server);
    let mut prng = Prng::new(seed);
    let mut differences = Vec::new();
    let words_of = |text: &[String]| text.iter().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
    for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) {
        let text = command(server, &mut prng);
        let words = words_of(&text);
        if text[0] == "dbsize" {
            // Redis counts expired keys until they are accessed.
            KEYS.iter().for_each(|key| drop(redis.ask(&words_of(&["get".into(), key.to_string()]))));
        }
        let theirs = comparable(&text[0], redis.ask(&words));
        let ours = comparable(&text[0], store.ask(&words));
        if is_beyond_us(&text[0], &theirs, &ours) {
            let reset = words_of(&["set".into(), text[1].clone(), "0".into()]);
            assert_eq!(redis.ask(&reset), store.ask(&reset));
        } else if !server.agrees(&theirs, &ours) && !agree(server, &text[0], &text, &theirs, &ours) {
            differences.push(format!("step {step}: {text:?}\n   redis {theirs:?}\n   store {ours:?}"));
        }
        if differences.len() >= 20 {
            break;
        }
    }
    assert!(differences.is_empty(), "seed {seed}\n{}", differences.join("\n"));
}
