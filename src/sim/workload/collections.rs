//! Requests for lists, hashes, sets and sorted sets.
//!
//! Lists are used as queues: each request appends its own number, and others take or move elements. Since the
//! oracle knows which request took which element, an element that two clients get is a violation.

use quorate_base::prng::Prng;
use quorate_commands::Batch;

use super::requests::NUMBER_DIGITS;

/// The first letters of the keys of each type.
const LIST: char = 'l';
const HASH: char = 'h';
const SET: char = 's';
const SORTED_SET: char = 'z';

/// The number of fields or members per key. It is small, so that many requests use the same ones.
const MEMBERS: u64 = 6;

/// A random command that waits for an element. The last digits of its timeout are the number of the request,
/// by which the oracle recognizes it: `BLPOP l0 l1 0.2000000017` is request 17.
pub(crate) fn random_blocking_request(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let timeout = format!("{}{number:0NUMBER_DIGITS$}", prng.pick(&["0.0", "0.2", "1.0", "9.0"]));
    let mut key = |letter: char| format!("{letter}{}", prng.below(keys));
    let (list, other, sorted_set) = (key(LIST), key(LIST), key(SORTED_SET));
    match prng.below(4) {
        0 | 1 => Batch::one(&["blpop", &list, &other, &timeout]),
        2 => Batch::one(&["blmove", &list, &other, "LEFT", "RIGHT", &timeout]),
        _ => Batch::one(&["bzpopmin", &sorted_set, &timeout]),
    }
}

/// The number of members of the large sorted set: more than the steps that B9 allows for a short command.
const LARGE: u32 = 600;

/// Fills a large sorted set, or removes all its members. This tests that a short command does not cause work
/// in proportion to the size of the value (B9).
pub(crate) fn random_large_request(prng: &mut Prng) -> Batch {
    if prng.chance(500) {
        return Batch::one(&["zremrangebyrank", "zl", "0", "-1"]);
    }
    let members: Vec<String> = (0..LARGE).map(|member| member.to_string()).collect();
    let pairs = members.iter().flat_map(|member| [member.as_str(); 2]);
    Batch::one(&["zadd", "zl"].into_iter().chain(pairs).collect::<Vec<_>>())
}

/// A random command for runs with a low `Settings::work_max`, in which commands on small collections count as
/// large and become jobs for another thread. It is such a command, or adds a member for one. They use few
/// keys, so that they often depend on each other.
pub(crate) fn random_for_jobs(prng: &mut Prng, keys: u64) -> Batch {
    let member = prng.below(MEMBERS).to_string();
    let mut key = |letter: char, count: u64| format!("{letter}{}", prng.below(keys.min(count)));
    let (destination, one, other, sorted_set) = (key(SET, 3), key(SET, 2), key(SET, 2), key(SORTED_SET, 1));
    match prng.below(10) {
        0 | 1 => Batch::one(&["sadd", &one, &member]),
        2 => Batch::one(&["sunionstore", &destination, &one, &other]),
        3 => Batch::one(&["sdiffstore", &destination, &one, &other]),
        4 | 5 => Batch::one(&["zincrby", &sorted_set, "1", &member]),
        6 => Batch::one(&["zpopmin", &sorted_set, "1"]),
        _ => Batch::one(&["zrange", &sorted_set, "0", "-1", "WITHSCORES"]),
    }
}

/// A random command for the request with this number. There are `keys` keys of each type.
pub(crate) fn random_request(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let number = number.to_string();
    let member = prng.below(MEMBERS).to_string();
    let mut key = |letter: char| format!("{letter}{}", prng.below(keys));
    let (list, other, hash) = (key(LIST), key(LIST), key(HASH));
    let (set, sorted_set) = (key(SET), key(SORTED_SET));
    match prng.below(13) {
        0 | 1 => Batch::one(&["rpush", &list, &number]),
        2 => Batch::one(&["lpop", &list]),
        3 => Batch::one(&["lmove", &list, &other, "LEFT", "RIGHT"]),
        4 => Batch::one(&["hincrby", &hash, &member, "1"]),
        5 => Batch::one(&["hdel", &hash, &member]),
        6 => Batch::one(&["sadd", &set, &member]),
        7 => Batch::one(&["srem", &set, &member]),
        8 => Batch::one(&["zincrby", &sorted_set, "1", &member]),
        9 => Batch::one(&["zpopmin", &sorted_set]),
        10 => Batch::one(&["lrange", &list, "0", "-1"]),
        11 => Batch::one(&["zrange", &sorted_set, "0", "-1", "WITHSCORES"]),
        _ => Batch::one(&["hget", &hash, &member]),
    }
}
