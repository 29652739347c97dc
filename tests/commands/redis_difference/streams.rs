//! Random commands for streams and consumer groups, among commands for other types, in both versions of the
//! protocol.
//!
//! Times and ids that contain them are not compared, and neither are the nodes of Redis's radix tree.

use quorate_base::prng::Prng;
use quorate_store::{Restorer, Store, Value};

use super::collections::simplified;
use super::servers::{Server, with_each_server};
use super::{Ours, Redis, collections, setting};

/// The commands. A letter stands for a random argument; see `argument`. Words behind a question mark are left
/// out half of the time.
const COMMANDS: &[&str] = &[
    "xadd K A f V",
    "xadd K A f V",
    "xadd K A f V g V",
    "xadd K A f V g V",
    "xadd K A F V ?F_V ?F",
    "xadd K ?NOMKSTREAM ?MAXLEN_T_N ?LIMIT_N A F V",
    "xadd K ?MINID_T_I ?LIMIT_N A F V",
    "xadd now * F V",
    "xadd now MAXLEN 5 * F V",
    "xrevrange now + - COUNT 1",
    "xlen K",
    "xrange K I I ?COUNT_N",
    "xrange K - +",
    "xrevrange K I I ?COUNT_N",
    "xrevrange K + - ?COUNT_N",
    "xread ?COUNT_N ?BLOCK_1 STREAMS K I",
    "xread ?COUNT_N ?BLOCK_1 STREAMS K K I I",
    "xread STREAMS K $",
    "xread ?COUNT_N ?NOACK ?GROUP_G_C STREAMS K K I",
    "xdel K I ?I ?I",
    "xtrim K MAXLEN T N ?LIMIT_N",
    "xtrim K MINID T I ?LIMIT_N",
    "xtrim K MAXLEN ?MINID N",
    "xsetid K I ?ENTRIESADDED_N ?MAXDELETEDID_I",
    "xgroup create K G I ?MKSTREAM ?ENTRIESREAD_N",
    "xgroup create K G $ ?MKSTREAM",
    "xgroup create K G 0 MKSTREAM",
    "xgroup setid K G I ?ENTRIESREAD_N",
    "xgroup createconsumer K G C",
    "xgroup delconsumer K G C",
    "xgroup destroy K G",
    "xgroup foo K G",
    "xreadgroup GROUP G C ?COUNT_N ?BLOCK_1 ?NOACK STREAMS K >",
    "xreadgroup GROUP G C ?COUNT_N STREAMS K >",
    "xreadgroup GROUP G C ?COUNT_N STREAMS K K > >",
    "xreadgroup GROUP G C ?COUNT_N ?BLOCK_1 STREAMS K I",
    "xreadgroup GROUP G C STREAMS K K I",
    "xack K G I ?I ?I",
    "xpending K G",
    "xpending K G ?IDLE_E I I N ?C",
    "xpending K G - + 100 ?C",
    "xclaim K G C E I ?I ?I ?IDLE_E ?TIME_E ?RETRYCOUNT_N ?FORCE ?JUSTID ?LASTID_I",
    "xclaim K G C 0 I ?I ?I ?FORCE ?JUSTID",
    "xautoclaim K G C E I ?COUNT_N ?JUSTID",
    "xautoclaim K G C 0 - ?COUNT_N ?JUSTID",
    "xinfo stream K ?FULL ?COUNT_N",
    "xinfo stream K FULL ?COUNT_N",
    "xinfo groups K",
    "redis: xadd K R ?R MAXLEN T N ?LIMIT_N A F V",
    "redis: xtrim K MINID T I ?LIMIT_N R",
    "redis: xdelex K ?R IDS 2 I I",
    "redis: xdelex K IDS N I ?I ?R ?R",
    "redis: xackdel K G ?R IDS 3 I I I",
    "redis: xnack K G M IDS 2 I I ?RETRYCOUNT_N ?FORCE",
    "redis: xnack K G M ?FORCE IDS N I ?I",
    "redis: xreadgroup GROUP G C CLAIM 0 ?NOACK STREAMS K >",
    "redis: xreadgroup GROUP G C CLAIM E STREAMS K I",
    "redis: xadd once IDMP F V * F V",
    "redis: xadd once IDMPAUTO F * F V ?F_V",
    "redis: xcfgset once ?IDMP-MAXSIZE_N ?IDMP-DURATION_5000",
    "redis: xlen once",
    "xinfo consumers K G",
    "copy K K ?REPLACE",
    "rename K K",
    "del K",
    "type K",
    "object encoding K",
    "sort K",
];

/// A random argument: K key, A id of a new entry, I another id, F field, V value, N number, T how MAXLEN and
/// MINID are applied, G group, C consumer, E time in milliseconds, R policy for references, M mode of XNACK.
fn argument(prng: &mut Prng, kind: &str) -> Option<String> {
    let choices: &[&str] = match kind {
        "K" => &["s", "s", "s", "t", "u", "a"],
        "A" => &[
            "1-*", "3-*", "3-*", "3-*", "3-*", "3-*", "3-*", "4-*", "3-1", "2", "0-1", "0-*", "0-0", "x",
            "5-x",
        ],
        "I" => &[
            "0", "0-0", "1", "2", "3", "3-5", "(3-5", "3-50", "3-7", "3-1", "3-2", "3-3", "4", "4-1", "1-0",
            "3-99", "3-101", "-", "+", "(3", "(-", "x", "5", "1-", "3-0",
        ],
        "F" => &["f", "g", "h", ""],
        "V" => &["x", "", "7", "-3", "a value that does not fit into a few bytes of an entry"],
        "N" => &["0", "1", "2", "3", "5", "50", "120", "-1", "x", "10", "100"],
        "T" => &["~", "=", "~", "="],
        "R" => &["KEEPREF", "DELREF", "ACKED", "ACKED"],
        "M" => &["SILENT", "FAIL", "FATAL", "x"],
        "G" => &["g1", "g1", "g2"],
        "C" => &["c1", "c2", "c3"],
        "E" => &["0", "0", "100000000", "200000000", "-1", "x"],
        _ => return None,
    };
    Some(prng.pick(choices).to_string())
}

pub(super) fn command(server: Server, prng: &mut Prng) -> Vec<String> {
    collections::command_of(server, COMMANDS, argument, prng)
}

/// Replaces what differs between two servers: times, and the nodes of a radix tree.
fn without_times(words: &[String], mut value: Value) -> Value {
    let has_time = |name: &Value| {
        let Value::Bytes(name) = name else { return false };
        matches!(&**name, b"idle" | b"inactive" | b"seen-time" | b"active-time")
            || name.starts_with(b"radix-tree-")
    };
    let name = words.first().map_or("", |name| name);
    match &mut value {
        // Only this key has ids with times.
        _ if words.iter().any(|word| word == "now") => return Value::Okay,
        Value::Bytes(_) if words.iter().any(|word| word == "once") => return Value::Okay,
        Value::Array(parts) | Value::Map(parts) => {
            // An entry of XREADGROUP CLAIM: its id, its fields, a time and the number of deliveries.
            if let ("xreadgroup", [_, Value::Array(_), time @ Value::Integer(_), _]) = (name, &mut parts[..])
            {
                *time = Value::Okay;
            }
            // Entries that were delivered in the same millisecond can be claimed in another order.
            if words.iter().any(|word| word == "CLAIM") && parts.iter().all(|part| part.elements().is_some())
            {
                parts.sort_by_key(|part| format!("{:?}", part.elements().and_then(<[Value]>::first)));
            }
            // A pending entry: its id, the consumer, a time and the number of deliveries.
            if let ("xpending" | "xinfo", [Value::Bytes(_), Value::Bytes(_), time @ Value::Integer(_), _]) =
                (name, &mut parts[..])
            {
                *time = Value::Okay;
            }
            if let ("xinfo", [Value::Bytes(_), time @ Value::Integer(_), Value::Integer(_)]) =
                (name, &mut parts[..])
            {
                *time = Value::Okay;
            }
            for at in 1..parts.len() {
                if name == "xinfo" && has_time(&parts[at - 1]) && parts[at] != Value::Integer(-1) {
                    parts[at] = Value::Okay;
                }
            }
            for part in parts {
                *part = without_times(words, std::mem::replace(part, Value::Nil));
            }
        }
        _ => {}
    }
    value
}

/// Removes the fields from a reply to XINFO that Valkey lacks, or counts in another way than Redis 8.
fn remove_fields_of_redis(value: &mut Value) {
    if let Value::Array(parts) | Value::Map(parts) = value {
        let starts: [&[u8]; 6] = [b"entries-read", b"lag", b"idmp-", b"iids-", b"pids-", b"nacked-"];
        let is_new =
            |name: &Value| matches!(name, Value::Bytes(name) if starts.iter().any(|it| name.starts_with(it)));
        while let Some(at) = parts.iter().position(is_new) {
            parts.drain(at..at + 2);
        }
        parts.iter_mut().for_each(remove_fields_of_redis);
    }
}

/// A snapshot contains the whole store.
fn check_snapshot(store: &mut Store) {
    store.begin_snapshot(2_000);
    let mut restorer = Restorer::new();
    while let Some(block) = store.next_snapshot_block() {
        restorer.add_block(&block).expect("it was just encoded");
    }
    assert_eq!(restorer.finish().as_ref(), Ok(&*store));
}

#[test]
fn replies_for_streams_equal_those_of_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    for is_resp3 in [false, true] {
        let mut redis = Redis::start(server, if is_resp3 { "streams3" } else { "streams2" });
        if is_resp3 {
            redis.ask(&[b"hello".to_vec(), b"3".to_vec()]);
        }
        let (mut store, mut prng, mut differences) = (Ours::like(server), Prng::new(seed), Vec::new());
        for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) {
            if step % 1_000 == 0 {
                check_snapshot(&mut store.store);
            }
            if prng.below(8) == 0 {
                let words = collections::command(server, &mut prng);
                let difference = collections::compare(server, (&mut redis, &mut store), &words, is_resp3);
                differences.extend(difference.map(|text| format!("step {step}: {text}")));
                continue;
            }
            let words = command(server, &mut prng);
            let bytes: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
            let replies = [redis.ask(&bytes), store.ask(&bytes)];
            if !words[0].starts_with('x') {
                // The test of collections compares them.
                continue;
            }
            let [mut theirs, mut ours] =
                replies.map(|reply| without_times(&words, simplified(reply, is_resp3)));
            if server == Server::Valkey91 {
                [&mut theirs, &mut ours].into_iter().for_each(remove_fields_of_redis);
                // Valkey finds no entry for `+` if the last one was deleted. Redis returns the one before.
                if words[0] == "xread" && words.iter().any(|word| word == "+") {
                    continue;
                }
            }
            if !server.agrees(&theirs, &ours) {
                differences.push(format!("step {step}: {words:?}\n   redis {theirs:?}\n   store {ours:?}"));
            }
            if differences.len() >= 20 {
                break;
            }
        }
        assert!(differences.is_empty(), "seed {seed}, RESP3: {is_resp3}\n{}", differences.join("\n"));
    }
}
