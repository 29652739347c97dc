//! Random commands for lists, hashes, sets and sorted sets, in both versions of the protocol.

use quorate_base::prng::Prng;
use quorate_store::Value;

use super::files::exchange;
use super::servers::{Server, with_each_server};
use super::{Ours, Redis, delete_result, has_failed_to_sort, setting};

/// The commands. A letter stands for a random argument; see `argument`. Words behind a question mark are left
/// out half of the time.
const COMMANDS: &[&str] = &[
    "lpush K V ?V ?V",
    "rpush K V ?V ?V",
    "rpush K V V V V V V",
    "lpushx K V",
    "rpushx K V ?V",
    "lpop K ?N",
    "rpop K ?N",
    "lmpop 1 K LEFT",
    "lmpop 2 K K right ?COUNT_N",
    "llen K",
    "lindex K N",
    "lrange K N N",
    "lpos K V ?RANK_N ?COUNT_N ?MAXLEN_N",
    "lset K N V",
    "linsert K BEFORE V V",
    "linsert K after V V",
    "lrem K N V",
    "ltrim K N N",
    "ltrim K 0 -2",
    "lmove K K LEFT RIGHT",
    "lmove K K RIGHT left",
    "rpoplpush K K",
    "blpop K K ?K E",
    "brpop K E",
    "blmove K K LEFT RIGHT E",
    "blmove K K x LEFT E",
    "brpoplpush K K E",
    "blmpop E 2 K K LEFT ?COUNT_N",
    "blmpop E 1 K x",
    "bzpopmin K K E",
    "bzpopmax K E",
    "bzmpop E 2 K K MIN ?COUNT_N",
    "bzmpop E N K max",
    "hset K M V",
    "hset K M V M V",
    "hmset K M V ?M_V",
    "hsetnx K M V",
    "hget K M",
    "hmget K M M",
    "hgetall K",
    "hkeys K",
    "hvals K",
    "hlen K",
    "hexists K M",
    "hstrlen K M",
    "hdel K M ?M",
    "hincrby K M N",
    "hrandfield K 100 ?WITHVALUES",
    "hrandfield K -9223372036854775808 ?WITHVALUES",
    "hincrbyfloat K M I",
    "hincrbyfloat K M inf",
    "hscan K 0 ?COUNT_100",
    "new: hscan K 0 NOVALUES",
    "new: hsetex K ?FNX ?EXAT_A FIELDS 2 M V M V",
    "new: hsetex K ?FXX ?KEEPTTL FIELDS 1 M V",
    "new: hgetex K ?EXAT_A FIELDS 2 M M",
    "new: hgetex K PERSIST FIELDS 2 M M",
    "new: hgetdel K FIELDS 2 M M",
    "new: hexpireat K A ?C FIELDS 2 M M",
    "new: hpersist K FIELDS 2 M M",
    "new: hexpiretime K FIELDS 3 M M M",
    "valkey: hsetex K C FIELDS 1 M V",
    "valkey: geosearch G BYPOLYGON 4 -1 -4 16 2 14 39 X 37 ?ASC",
    "valkey: zscan K 0 NOSCORES",
    "redis: hsetex K ?FNX ?FXX ?KEEPTTL FIELDS N M V ?M_V ?EXAT_A",
    "redis: hgetex K ?PERSIST FIELDS N M ?M ?EXAT_A",
    "redis: hgetdel K FIELDS N M ?M",
    "redis: hexpireat K A ?C FIELDS N M ?M ?C",
    "redis: hexpiretime K FIELDS N M ?M",
    "redis: increx K ?BYINT_I ?LBOUND_I ?UBOUND_I ?SATURATE ?EXAT_A ?ENX",
    "redis: increx n ?BYINT_N ?LBOUND_N ?UBOUND_N ?SATURATE ?PERSIST ?EXAT_A",
    "redis: increx f BYFLOAT Q ?LBOUND_Q ?UBOUND_Q ?SATURATE",
    "redis: bitop J K K ?K ?K",
    "redis: zunion 3 K K K ?WEIGHTS_S_S_S AGGREGATE COUNT WITHSCORES",
    "redis: zinterstore K 2 K K ?WEIGHTS_S_S AGGREGATE COUNT",
    "sadd K M ?M ?M",
    "srem K M ?M",
    "smove K K M",
    "spop K 100",
    "scard K",
    "smembers K",
    "sismember K M",
    "smismember K M M",
    "srandmember K 100",
    "srandmember K -9223372036854775808",
    "sscan K 0 ?COUNT_100",
    "sort K ?ALPHA ?DESC ?LIMIT_N_N",
    "sort K BY P ?ALPHA ?GET_P ?GET_# ?DESC",
    "sort K ?BY_P ?GET_P ?LIMIT_N_N STORE K",
    "sort K ALPHA ?DESC ?GET_P STORE K",
    "sort K BY nosort STORE K",
    "pfadd H ?M ?M ?M ?V ?K",
    "pfadd H R",
    "pfadd H R R R R R R R R",
    "pfcount H ?H ?H",
    "pfmerge H ?H ?H ?K",
    "geoadd G X Y M X Y M",
    "geoadd G ?NX ?XX ?CH X Y M ?X_Y_M",
    "geodist G M M ?U",
    "geohash G M M",
    "geopos G M M",
    "geosearch G FROMMEMBER M BYRADIUS W U ?ASC ?COUNT_N ?WITHDIST ?WITHHASH",
    "geosearch G FROMLONLAT X Y BYBOX W W U ?WITHCOORD ?DESC ?WITHDIST",
    "geosearch G ?FROMLONLAT_X_Y ?BYRADIUS_W_U ?BYBOX_W_W_U ?COUNT_N ?ANY",
    "georadius G X Y W U ?WITHDIST ?ASC",
    "geosearchstore F G FROMLONLAT X Y BYRADIUS W U ?COUNT_N ?WITHDIST ?STOREDIST",
    "geosearchstore F G FROMMEMBER M BYBOX W W U ?ASC ?ANY",
    "georadius G X Y W U ?COUNT_N ?WITHHASH STORE F",
    "georadiusbymember G M 5000 km ?ASC STOREDIST F ?STORE_F",
    "zrange F 0 -1",
    "object encoding K",
    "object freq K",
    "memory usage nokey ?SAMPLES_N",
    "bitop AND K K K",
    "bitop or K K ?K ?K",
    "bitop XOR K K ?K",
    "bitop NOT K K ?K",
    "bitpos K 0 ?N ?N",
    "bitpos K 1 ?N ?N ?BIT",
    "bitpos K N N N byte",
    "bitfield K ?GET_T_O ?SET_T_O_N ?INCRBY_T_O_N ?GET_T_O",
    "bitfield K OVERFLOW SAT SET T O I INCRBY T O I OVERFLOW FAIL INCRBY T O I SET T O I",
    "bitfield K ?OVERFLOW_wrap SET T O I INCRBY T O I GET T O",
    "sinter K ?K",
    "sunion K ?K ?K",
    "sdiff K ?K",
    "sintercard 2 K K ?LIMIT_N",
    "sinterstore K K ?K",
    "sunionstore K K ?K",
    "sdiffstore K K ?K",
    "zadd K S M",
    "zadd K S M S M S M",
    "zadd K ?NX ?XX ?GT ?LT ?CH ?INCR S M ?S_M",
    "zincrby K S M",
    "zrem K M ?M",
    "zscore K M",
    "zmscore K M M",
    "zcard K",
    "zrank K M",
    "zrevrank K M",
    "zcount K B B",
    "zrange K N N ?REV ?WITHSCORES",
    "zrange K B B BYSCORE ?REV ?LIMIT_N_N ?WITHSCORES",
    "zadd names 0 M 0 M",
    "zrem names M",
    "zlexcount names L L",
    "zrange names L L BYLEX ?REV ?LIMIT_N_N",
    "zrangebylex names L L ?LIMIT_N_N",
    "zrevrangebylex names L L ?LIMIT_N_N",
    "zremrangebylex names L L",
    "zlexcount K L L",
    "zrange K L L BYLEX ?REV ?BYSCORE ?REV",
    "zrevrangebylex K L L",
    "zremrangebylex K L L",
    "zrangestore K K L L BYLEX ?REV",
    "zrange K N N ?LIMIT_N_N",
    "zrevrange K N N ?WITHSCORES",
    "zrangebyscore K B B ?WITHSCORES ?LIMIT_N_N",
    "zrevrangebyscore K B B ?WITHSCORES ?LIMIT_N_N",
    "zrangestore K K N N ?REV",
    "zrangestore K K B B BYSCORE ?REV ?LIMIT_N_N",
    "zremrangebyrank K N N",
    "zremrangebyscore K B B",
    "zpopmin K ?N",
    "zpopmax K ?N",
    "zmpop 2 K K MIN ?COUNT_N",
    "zmpop 1 K max",
    "zrandmember K 100 ?WITHSCORES",
    "zrandmember K 9223372036854775807 WITHSCORES",
    "zscan K 0 ?COUNT_100",
    "zunion 2 K K ?WEIGHTS_S_S ?AGGREGATE_MIN ?WITHSCORES",
    "zinter 2 K K ?WEIGHTS_S_S ?AGGREGATE_MAX ?WITHSCORES",
    "zdiff 2 K K ?WITHSCORES",
    "zintercard 2 K K ?LIMIT_N",
    "zunionstore K 2 K K ?WEIGHTS_S_S ?AGGREGATE_SUM",
    "zinterstore K 2 K K ?AGGREGATE_MIN",
    "zdiffstore K 2 K K",
    "del K",
    "del K K K",
    "type K",
    "exists K",
    "rename K K",
    "copy K K ?REPLACE",
    "copy K K DB D",
    "move K D",
    "select D",
    "set K V",
    "mset w:m1 7 w:m2 -3 w:x z w:m3 7 m1 m4",
    "get K",
    "append K V",
    "mget K K",
];

/// The reply of a command for one member has these members in any order.
const UNORDERED: &[&str] = &[
    "hgetall",
    "hkeys",
    "hvals",
    "hrandfield",
    "hscan",
    "spop",
    "smembers",
    "srandmember",
    "sscan",
    "sinter",
    "sunion",
    "sdiff",
    "zrandmember",
    "zscan",
];

/// A random argument: K key, V value, M member or field, N number, S score, B bound of scores, L of names,
/// D database; H HyperLogLog, R one of many numbers; G key, F key of a result, X longitude, Y latitude, W
/// length and U unit of positions; E timeout, after which Redis replies as well;
/// P pattern of SORT; T type, O offset and I value of BITFIELD; A Unix time, C condition of an expiry
/// time; J operation of BITOP; Q number of INCREX.
fn argument(prng: &mut Prng, kind: &str) -> Option<String> {
    let choices: &[&str] = match kind {
        "K" => &["a", "b", "c", "d", "e"],
        "V" => &["x", "y", "z", "", "7", "-3", "a value that does not fit into a few bytes of an entry"],
        "M" => &["m1", "m2", "m3", "m4", "", "0", "a member that does not fit into a few bytes of an entry"],
        "N" => &["0", "1", "2", "-1", "-2", "3", "100", "-100", "x"],
        "S" => &[
            "0", "1", "-1", "2.5", "1e3", "-0.5", "0.1", "inf", "-inf", "1", "2", "x", "nan", "1e400",
            "1e-400",
        ],
        "B" => &["0", "(1", "-1", "2.5", "(2.5", "inf", "-inf", "+inf", "(0", "x", "("],
        "R" => return Some(prng.below(1 << 20).to_string()),
        "H" => &["hll1", "hll2", "hll3"],
        "G" => &["geo1", "geo2"],
        "F" => &["found1", "found2"],
        "X" => &["3", "13.361389", "-179.9", "179.95", "15.087269", "-0.5", "181", "x", "2"],
        "Y" => &["-3", "38.115556", "37.502669", "-84.9", "84.9", "1", "-0.1", "86"],
        "W" => &["100", "0", "200.5", "5000", "20000", "1e3", "-1", "x"],
        "U" => &["km", "km", "km", "mi", "m", "FT", "x"],
        "D" => &["0", "1"],
        "E" => &["0.001", "0.001", "0.0001", "1e-3", ".001", "x", "", "-1", "nan"],
        "P" => &["*", "#", "w:*", "*->m1", "a*", "b", "e->m*", "*->"],
        "T" => &["u8", "i8", "u1", "i1", "u5", "i13", "i64", "u63", "u64", "i65", "u0", "x", "i32", "u32"],
        "O" => &["0", "1", "7", "#1", "#0", "13", "100", "#-1", "-1", "x", "#3", "999999999999999"],
        "I" => &["0", "1", "-1", "100", "-100", "255", "70000", "9223372036854775807"],
        "A" => &["4000000000", "4000000000", "4100000000", "4200000000", "1", "-1", "x"],
        "Q" => &["0", "1", "-1", "2.5", "1e3", "-0.5", "inf", "-inf", "x", "nan"],
        "C" => &["NX", "XX", "GT", "LT"],
        "J" => &["DIFF", "DIFF1", "ANDOR", "ONE"],
        "L" => &["-", "+", "[m1", "(m2", "[m3", "(", "[", "m"],
        _ => return None,
    };
    Some(prng.pick(choices).to_string())
}

pub(super) fn command(server: Server, prng: &mut Prng) -> Vec<String> {
    command_of(server, COMMANDS, argument, prng)
}

/// One of `commands`, with random arguments.
pub(super) fn command_of(
    server: Server,
    commands: &[&str],
    argument: fn(&mut Prng, &str) -> Option<String>,
    prng: &mut Prng,
) -> Vec<String> {
    let mut words = Vec::new();
    let template = std::iter::repeat_with(|| prng.pick(commands)).find_map(|it| server.supported(it));
    for word in template.expect("there are enough attempts").split(' ') {
        let word = match word.strip_prefix('?') {
            Some(_) if prng.below(2) == 0 => continue,
            Some(word) => word,
            None => word,
        };
        let word = if word.contains('|') { prng.pick(&word.split('|').collect::<Vec<_>>()) } else { word };
        words.extend(word.split('_').map(|part| argument(prng, part).unwrap_or_else(|| part.to_string())));
    }
    // Without a count, SPOP removes a random member.
    if prng.below(80) == 0 && words.len() > 1 && words[0] != "spop" {
        words.pop();
    }
    words
}

/// Doubles are equal if they are the same number: Redis 7.0 prints more digits than necessary.
pub(super) fn simplified(value: Value, is_resp3: bool) -> Value {
    let all = |values: Vec<Value>| values.into_iter().map(|value| simplified(value, is_resp3)).collect();
    match value {
        Value::Bytes(bytes) => {
            let number = std::str::from_utf8(&bytes).ok().and_then(|text| text.parse::<f64>().ok());
            match number {
                // Zero has no sign in our sorted sets.
                Some(number) if !bytes.is_empty() => Value::Text(format!("{:?}", number + 0.0).into()),
                _ => Value::Bytes(bytes),
            }
        }
        Value::Double(number) => Value::Text(format!("{:?}", number.get() + 0.0).into()),
        Value::NilArray => Value::Nil,
        Value::Pairs(values) if is_resp3 => {
            let pairs = values.chunks(2).map(|pair| Value::Array(pair.to_vec()));
            simplified(Value::Array(pairs.collect()), is_resp3)
        }
        Value::PairedMap(values) if !is_resp3 => {
            let pairs = values.chunks(2).map(|pair| Value::Array(pair.to_vec()));
            simplified(Value::Array(pairs.collect()), is_resp3)
        }
        Value::Map(values) | Value::PairedMap(values) if is_resp3 => Value::Map(all(values)),
        Value::Set(values) if is_resp3 => Value::Set(all(values)),
        Value::Map(values) | Value::Set(values) | Value::Pairs(values) | Value::Array(values) => {
            Value::Array(all(values))
        }
        other => other,
    }
}

/// Sorts the elements of an unordered reply; pairs stay together.
fn sorted(words: &[String], value: Value, is_resp3: bool) -> Value {
    // Redis does not go back to a smaller encoding.
    if let (Value::Bytes(_), "object") = (&value, &*words[0]) {
        return Value::Text("an encoding".into());
    }
    // Elements with the same weight are in any order if they are compared as text, and so are those of a set.
    let is_unsorted = words[0].starts_with("sort") && words.iter().any(|word| word == "BY")
        || words[0].starts_with("geosearch")
        || words[0].starts_with("georadius");
    if !UNORDERED.contains(&&*words[0]) && !is_unsorted {
        return value;
    }
    if let (Value::Bytes(_) | Value::Text(_), [_, _]) = (&value, words) {
        return Value::Text("a random element".into());
    }
    if let (Value::Array(members), true) = (&value, words.iter().any(|word| word == "ANY")) {
        return Value::Text(format!("any {} members", members.len()).into());
    }
    let with_values = words.iter().any(|word| word.starts_with("WITH"));
    let width = match &*words[0] {
        _ if words.iter().any(|word| word == "NOVALUES" || word == "NOSCORES") => 1,
        "hgetall" | "hscan" | "zscan" => 2,
        "hrandfield" | "zrandmember" if with_values && !is_resp3 => 2,
        _ => 1,
    };
    let sort = |values: Vec<Value>| {
        let mut groups: Vec<Vec<Value>> = values.chunks(width).map(<[Value]>::to_vec).collect();
        groups.sort_by_key(|group| format!("{group:?}"));
        groups.concat()
    };
    match value {
        Value::Array(mut parts) if words[0].ends_with("scan") => {
            if let Some(Value::Array(elements)) = parts.pop() {
                parts.push(Value::Array(sort(elements)));
            }
            Value::Array(parts)
        }
        Value::Array(values) => Value::Array(sort(values)),
        Value::Map(values) => Value::Map(sort(values)),
        Value::Set(values) => Value::Set(sort(values)),
        other => other,
    }
}

#[test]
fn replies_for_collections_equal_those_of_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    for is_resp3 in [false, true] {
        let mut redis = Redis::start(server, if is_resp3 { "collections3" } else { "collections2" });
        if is_resp3 {
            redis.ask(&[b"hello".to_vec(), b"3".to_vec()]);
        }
        let (mut store, mut prng, mut differences) = (Ours::like(server), Prng::new(seed), Vec::new());
        for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) {
            let words = command(server, &mut prng);
            let difference = compare(server, (&mut redis, &mut store), &words, is_resp3);
            differences.extend(difference.map(|text| format!("step {step}: {text}")));
            if step % 20 == 0 {
                exchange(
                    server,
                    &mut redis,
                    &mut store,
                    prng.pick(&["a", "b", "c", "d", "e", "hll1", "geo1"]),
                );
            }
            if differences.len() >= 50 {
                break;
            }
        }
        assert!(differences.is_empty(), "seed {seed}, RESP3: {is_resp3}\n{}", differences.join("\n"));
    }
}

/// Executes a command in both, and describes the difference of the replies, unless it is a known one.
pub(super) fn compare(
    server: Server,
    (redis, store): (&mut Redis, &mut Ours),
    words: &[String],
    is_resp3: bool,
) -> Option<String> {
    let bytes: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
    let reply = |value| sorted(words, simplified(value, is_resp3), is_resp3);
    let (theirs, ours) = (reply(redis.ask(&bytes)), reply(store.ask(&bytes)));
    if has_failed_to_sort(&theirs, &ours) {
        let delete = delete_result(words);
        redis.ask(&delete);
        store.ask(&delete);
        return None;
    }
    let has_equal_length =
        theirs.elements().is_some_and(|it| Some(it.len()) == ours.elements().map(<[_]>::len));
    let is_known = server.agrees(&theirs, &ours)
        || has_negative_offset(server, words)
        || has_equal_length && may_choose_among_ties(store, words);
    (!is_known).then(|| format!("{words:?}\n   redis {theirs:?}\n   store {ours:?}"))
}

/// Whether this is a search with COUNT in a key that has two members at the same position.
fn may_choose_among_ties(store: &mut Ours, words: &[String]) -> bool {
    if !words[0].starts_with("geo") || !words.iter().any(|word| word == "COUNT") {
        return false;
    }
    let all = store.ask(&["zrange", &words[1], "0", "-1", "withscores"].map(|word| word.as_bytes().to_vec()));
    let scores: Vec<&Value> = all.elements().unwrap_or_default().iter().skip(1).step_by(2).collect();
    scores.windows(2).any(|pair| pair[0] == pair[1])
}

/// Whether a read has a negative offset after LIMIT, for which Valkey can return members. Redis returns none.
fn has_negative_offset(server: Server, words: &[String]) -> bool {
    server == Server::Valkey91
        && words[0].contains("range")
        && words[0] != "zrangestore"
        && words.windows(2).any(|pair| pair[0] == "LIMIT" && pair[1].starts_with('-'))
}
