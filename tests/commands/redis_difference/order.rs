//! Random commands for small hashes, sets and sorted sets, whose replies must have the same order as in
//! Redis.
//!
//! Known differences, which the test avoids:
//!
//! * Redis sorts the fields of a hash by their expiry times, if some have one.
//! * A set from which all members but integers were removed is ascending here, and keeps its order in Redis.
//!   The same holds for a reply to SINTER that has only integers.
//! * In Redis, the replies of SUNION, SDIFF and SPOP only have an order if the sets have nothing but
//!   integers.

use std::assert_matches;

use quorate_base::prng::Prng;
use quorate_store::{Restorer, Value};

use super::collections::{command_of, simplified};
use super::servers::{Server, with_server};
use super::{Ours, Redis, setting, words};

/// The commands; see `argument`.
const COMMANDS: &[&str] = &[
    "hset H M V M V M V M V",
    "hset H M V M V M V M V",
    "hsetnx H M V",
    "hincrby H M 1",
    "hdel H M M",
    "hgetdel H FIELDS 1 M",
    "hgetall H",
    "hkeys H",
    "hvals H",
    "hscan H 0 ?MATCH_*1* ?COUNT_2",
    "hrandfield H 1000",
    "copy H H REPLACE",
    "sadd S M M M",
    "sadd S I I I",
    "sadd S I I I",
    "srem S M I I",
    "smove S S M",
    "smembers S",
    "sscan S 0 ?COUNT_2",
    "srandmember S 1000",
    "sort S BY nosort",
    "sinter S S ?S",
    "sunion S S",
    "sdiff S S",
    "sinterstore S S S",
    "sunionstore S S S",
    "spop S 1000",
    "rename S S",
    "zadd Z I M I M I M",
    "zrem Z M",
    "zscan Z 0 ?COUNT_2",
];

const KEYS: [&str; 7] = ["h1", "h2", "s1", "s2", "s3", "s4", "z"];

/// A random argument: H, S and Z keys, I integer, M member or field, V value. There are too few different
/// members for a set to leave the compact encodings of Redis.
fn argument(prng: &mut Prng, kind: &str) -> Option<String> {
    Some(match kind {
        "H" => prng.pick(&KEYS[..2]).to_owned(),
        "S" => prng.pick(&KEYS[2..6]).to_owned(),
        "Z" => KEYS[6].to_owned(),
        "M" if prng.chance(800) => format!("name {}", prng.below(70)),
        "I" | "M" => (prng.below(50).cast_signed() - 9).pow(5).to_string(),
        "V" => "v".repeat(prng.place(30)),
        _ => return None,
    })
}

#[test]
fn small_collections_have_the_order_of_redis() {
    with_server(Server::Redis88, compare_with);
}

fn compare_with(server: Server) {
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    let (mut redis, mut store, mut prng) =
        (Redis::start(server, "order"), Ours::like(server), Prng::new(seed));
    for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) {
        let command = command_of(server, COMMANDS, argument, &mut prng);
        // Without their last word, these commands choose at random.
        if command.len() == 2 && command[0].contains("rand") {
            continue;
        }
        let sets = || command.iter().filter(|word| KEYS[2..6].contains(&word.as_str()));
        let encoding = |key: &str| words(&["object", "encoding", key]);
        let has_only_integers = sets().all(|key| store.ask(&encoding(key)) != Value::bytes(b"listpack"));
        let [mut theirs, mut ours] =
            [redis.ask(&words(&command)), store.ask(&words(&command))].map(|reply| simplified(reply, false));
        let is_number = |member: &Value| matches!(member, Value::Text(_));
        let has_any_order = match &*command[0] {
            "sunion" | "sdiff" | "spop" => !has_only_integers,
            "sinter" => !has_only_integers && ours.elements().is_some_and(|it| it.iter().all(is_number)),
            _ => false,
        };
        if has_any_order {
            [&mut theirs, &mut ours].into_iter().for_each(sort);
        }
        assert_eq!(ours, theirs, "seed {seed}, step {step}: {command:?}");
        for key in sets() {
            if redis.ask(&encoding(key)) != store.ask(&encoding(key)) {
                // Only integers are left. Redis notices that when it builds the set again.
                redis.ask(&words(&["sinterstore", key, key]));
            }
        }
        if step % 20 == 0 {
            reload(&mut redis, &mut store, &mut prng);
        }
    }
}

fn sort(reply: &mut Value) {
    if let Value::Array(members) = reply {
        members.sort_by_key(|member| format!("{member:?}"));
    }
}

/// Loads our store from a snapshot, or a key from a payload of either server, or undoes a script.
fn reload(redis: &mut Redis, ours: &mut Ours, prng: &mut Prng) {
    let key = prng.pick(&KEYS);
    let payload = match prng.below(4) {
        0 => redis.ask(&words(&["dump", key])),
        1 => ours.ask(&words(&["dump", key])),
        2 => {
            let script = "redis.call('del', KEYS[1]) return string.rep('x', 2e9)";
            assert_matches!(ours.ask(&words(&["eval", script, "1", key])), Value::Error(_));
            return;
        }
        _ => {
            let mut restorer = Restorer::new();
            ours.store.begin_snapshot(1_000);
            while let Some(block) = ours.store.next_snapshot_block() {
                restorer.add_block(&block).expect("a valid block");
            }
            ours.store = restorer.finish().expect("a valid snapshot");
            return;
        }
    };
    if let Value::Bytes(payload) = payload {
        let restore = [words(&["restore", key, "0"]), vec![payload.to_vec()], words(&["replace"])];
        assert_eq!(ours.ask(&restore.concat()), Value::Okay);
    }
}
