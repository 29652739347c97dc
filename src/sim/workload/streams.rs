//! Requests for streams, which a consumer group reads.
//!
//! Each entry contains the number of the request that has added it. The oracle knows which consumer got which
//! entry, so an entry that a group delivers twice, or never, is a violation.

use quorate_base::prng::Prng;
use quorate_commands::Batch;

use super::requests::NUMBER_DIGITS;

/// The first letter of the keys.
const STREAM: char = 't';

/// The name of the only group of each stream.
const GROUP: &str = "g";

/// Most ids in the arguments are not higher than this, so that they often exist.
const IDS: u64 = 12;

/// Readers that wait have this `COUNT` plus the number of their request.
pub(crate) const WAITING_COUNT: u64 = 1_000_000_000;

/// A random command that waits for an entry. The oracle recognizes the request by its number, which is in the
/// name of the consumer or in `COUNT`.
pub(crate) fn random_blocking_request(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let key = format!("{STREAM}{}", prng.below(keys));
    let timeout = prng.pick(&["1", "200", "1000", "9000"]);
    if prng.below(3) == 0 {
        let (count, start) = ((WAITING_COUNT + number).to_string(), prng.pick(&["$", "0-5"]));
        return Batch::one(&["xread", "COUNT", &count, "BLOCK", timeout, "STREAMS", &key, start]);
    }
    let consumer = format!("waiting{number:0NUMBER_DIGITS$}");
    let group = ["xreadgroup", "GROUP", GROUP, &consumer, "COUNT", "1"];
    Batch::one(&[&group[..], &["BLOCK", timeout, "STREAMS", &key, ">"]].concat())
}

/// A random command for the request with this number. There are `keys` streams. With `ONCE` and its token, it
/// has at most ten words: the limit for clients whose AUTH has failed.
pub(crate) fn random_request(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let (number, key) = (number.to_string(), format!("{STREAM}{}", prng.below(keys)));
    let (id, consumer) = (format!("0-{}", 1 + prng.below(IDS)), prng.pick(&["c1", "c2"]));
    match prng.below(20) {
        0..6 => Batch::one(&["xadd", &key, "0-*", "n", &number]),
        6 => Batch::one(&["xadd", &key, "MAXLEN", "4", "0-*", "n", &number]),
        7 | 8 => Batch::one(&["xgroup|create", &key, GROUP, "0", "MKSTREAM"]),
        9..12 => Batch::one(&["xreadgroup", "GROUP", GROUP, consumer, "STREAMS", &key, ">"]),
        12 => Batch::one(&["xreadgroup", "GROUP", GROUP, consumer, "STREAMS", &key, "0"]),
        13 => Batch::one(&["xack", &key, GROUP, &id]),
        14 => Batch::one(&["xautoclaim", &key, GROUP, consumer, "0", "-", "JUSTID"]),
        15 => Batch::one(&["xdel", &key, &id]),
        16 if number.ends_with('7') => Batch::one(&["xgroup|destroy", &key, GROUP]),
        16 => Batch::one(&["xtrim", &key, "MAXLEN", "3"]),
        17 => Batch::one(&["xread", "STREAMS", &key, &id]),
        18 => Batch::one(&["xpending", &key, GROUP]),
        _ => Batch::one(&["xrange", &key, "-", "+"]),
    }
}

/// A transaction that adds an entry to two streams, and reads the new entries of both at once. In some runs,
/// they do not fit into one reply.
pub(crate) fn random_transaction(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let first = prng.below(keys);
    let mut streams = vec![first, (first + 1) % keys];
    streams.dedup();
    let (number, names) = (number.to_string(), streams.iter().map(|key| format!("{STREAM}{key}")));
    let names: Vec<String> = names.collect();
    let mut inner = Batch::default();
    names.iter().for_each(|name| inner.add(&["xadd", name, "0-*", "n", &number]));
    let mut read = vec!["xreadgroup", "GROUP", GROUP, prng.pick(&["c1", "c2"]), "STREAMS"];
    read.extend(names.iter().map(String::as_str));
    read.extend(names.iter().map(|_| ">"));
    inner.add(&read);
    quorate_commands::transaction(&[], &inner).expect("few commands")
}

/// Whether an error is the result of a command for streams, and not of the cluster. A client passes such an
/// error to the oracle like any other reply, and does not retry.
pub(crate) fn is_result(error: &str) -> bool {
    ["NOGROUP", "BUSYGROUP", "ERR The XGROUP", "UNBLOCKED the stream key"]
        .iter()
        .any(|code| error.starts_with(code))
}
