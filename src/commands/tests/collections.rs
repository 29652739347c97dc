//! Lists, hashes, sets and sorted sets. The replies are those of Redis 7.0.15;
//! `tests/commands/redis_difference` compares random commands.

use super::*;

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

#[test]
fn a_key_has_one_type() {
    Shell::check(&[
        ("set s v", "OK"),
        ("rpush l a", "1"),
        ("hset h f v", "1"),
        ("sadd t a", "1"),
        ("zadd z 1 a", "1"),
        ("type l", "list"),
        ("type h", "hash"),
        ("type t", "set"),
        ("type z", "zset"),
        ("get l", WRONG_TYPE),
        ("incr h", WRONG_TYPE),
        ("set l v GET", WRONG_TYPE),
        ("mget s l", "[\"v\" nil]"),
        ("lpush s a", WRONG_TYPE),
        ("hget l f", WRONG_TYPE),
        ("sadd z a", WRONG_TYPE),
        ("zscore t a", WRONG_TYPE),
        ("scan 0 TYPE zset", "[\"0\" [\"z\"]]"),
        ("rename l m", "OK"),
        ("copy m n", "1"),
        ("rpush n b", "2"),
        ("lrange m 0 -1", "[\"a\"]"),
        ("set m v", "OK"),
        ("type m", "string"),
    ]);
}

#[test]
fn an_empty_collection_does_not_exist_and_a_changed_one_keeps_its_expiry_time() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("rpush l a b", "2"),
        ("pexpire l 100", "1"),
        ("lpop l", "\"a\""),
        ("pttl l", "100"),
        ("lpop l", "\"b\""),
        ("exists l", "0"),
        ("rpush l c", "1"),
        ("pttl l", "-1"),
        ("pexpire l 100", "1"),
    ]);
    shell.wait(100);
    shell.run_script(&[("rpush l d", "1"), ("lrange l 0 -1", "[\"d\"]"), ("pttl l", "-1")]);
}

#[test]
fn lists() {
    Shell::check(&[
        ("rpush l a b c d e", "5"),
        ("lrange l -3 -2", "[\"c\" \"d\"]"),
        ("lindex l -1", "\"e\""),
        ("lset l 9 x", "-ERR index out of range"),
        ("linsert l BEFORE c x", "6"),
        ("lmove l m LEFT RIGHT", "\"a\""),
        ("rpoplpush l l", "\"e\""),
        ("lrange l 0 -1", "[\"e\" \"b\" \"x\" \"c\" \"d\"]"),
        ("lpop none 2", "nil-array"),
        ("rpop l 2", "[\"d\" \"c\"]"),
        ("lmpop 2 none l LEFT COUNT 2", "[\"l\" [\"e\" \"b\"]]"),
        ("rpush l x y x z x", "6"),
        ("lpos l x RANK -1 COUNT 2", "[5 3]"),
        ("lrem l -2 x", "2"),
        ("ltrim l 1 -2", "OK"),
        ("lrange l 0 -1", "[\"x\" \"y\"]"),
    ]);
}

#[test]
fn hashes() {
    Shell::check(&[
        ("hset h a 1 b 2", "2"),
        ("hset h a 1 b", "-ERR wrong number of arguments for 'hset' command"),
        ("hsetnx h a 9", "0"),
        ("hmget h a none b", "[\"1\" nil \"2\"]"),
        ("hincrby h a 41", "42"),
        ("hincrbyfloat h a 0.5", "\"42.5\""),
        ("hincrby h a 1", "-ERR hash value is not an integer"),
        ("hdel h b none", "1"),
        ("hgetall h", "{\"a\" \"42.5\"}"),
        ("hrandfield h -2 WITHVALUES", "(\"a\" \"42.5\" \"a\" \"42.5\")"),
        ("hscan h 0 MATCH x", "[\"0\" []]"),
        ("hscan h 0", "[\"0\" [\"a\" \"42.5\"]]"),
        ("hlen h", "1"),
    ]);
}

#[test]
fn sets() {
    Shell::check(&[
        ("sadd s a b c a", "3"),
        ("sadd t b c d", "3"),
        ("smismember s a d", "[1 0]"),
        ("sintercard 2 s t LIMIT 1", "1"),
        ("sinterstore u s t", "2"),
        ("sdiff s t", "{\"a\"}"),
        ("smove s t a", "1"),
        ("scard t", "4"),
        ("sunionstore u none", "0"),
        ("exists u", "0"),
        ("srem s b", "1"),
        ("spop s", "\"c\""),
        ("exists s", "0"),
    ]);
}

#[test]
fn gt_and_lt_compare_the_score_after_an_increment() {
    Shell::check(&[
        ("zadd z 10 a", "1"),
        ("zadd z GT INCR 1 a", "11"),
        ("zadd z LT INCR 1 a", "nil"),
        ("zadd z GT INCR -1 a", "nil"),
        ("zadd z LT INCR -2 a", "9"),
    ]);
}

#[test]
fn sorted_sets() {
    Shell::check(&[
        ("zadd z 1 a 2 b 3 c -inf d", "4"),
        ("zrange z 0 -1 WITHSCORES", "(\"d\" -inf \"a\" 1 \"b\" 2 \"c\" 3)"),
        ("zrange z (1 +inf BYSCORE LIMIT 0 1", "[\"b\"]"),
        ("zrevrangebyscore z 3 1 LIMIT 1 5", "[\"b\" \"a\"]"),
        ("zadd z XX GT CH 0 a 5 b", "1"),
        ("zadd z INCR 0.5 a", "1.5"),
        ("zincrby z inf d", "-ERR resulting score is not a number (NaN)"),
        ("zrank z b", "3"),
        ("zrevrank z b", "0"),
        ("zrank z b WITHSCORE", "[3 5]"),
        ("zrevrank z d withscore", "[3 -inf]"),
        ("zrank z x", "nil"),
        ("zrank z x WITHSCORE", "nil-array"),
        ("zrank none x WITHSCORE", "nil-array"),
        ("zrank z b WITHSCORES", "-ERR syntax error"),
        ("zrank z b WITHSCORE x", "-ERR wrong number of arguments for 'zrank' command"),
        ("zcount z -inf (3", "2"),
        ("zpopmax z 2", "(\"b\" 5 \"c\" 3)"),
        ("zunion 2 z z WEIGHTS 1 2 AGGREGATE MAX WITHSCORES", "(\"d\" -inf \"a\" 3)"),
        ("zremrangebyscore z -inf -inf", "1"),
        ("zrangestore y z 0 -1", "1"),
        ("zadd n 0 a 0 b 0 c", "3"),
        ("zrange n [b + BYLEX", "[\"b\" \"c\"]"),
        ("zlexcount n - (c", "2"),
        ("zrange n + - BYLEX REV LIMIT 1 1", "[\"b\"]"),
    ]);
}

#[test]
fn scores_are_added_in_the_order_of_the_keys() {
    Shell::check(&[
        ("zadd a 0.1 m", "1"),
        ("zadd b 0.2 m", "1"),
        ("zadd c 0.3 m", "1"),
        ("zunion 3 a b c WITHSCORES", "(\"m\" 0.6000000000000001)"),
        ("zunion 3 c b a WITHSCORES", "(\"m\" 0.6)"),
        ("zinter 3 a b c WITHSCORES", "(\"m\" 0.6000000000000001)"),
        ("zinter 3 c b a WITHSCORES", "(\"m\" 0.6)"),
        ("zinter 3 a a b WEIGHTS 1 2 3 WITHSCORES", "(\"m\" 0.9000000000000001)"),
        // The sum of the first two is too large for a fraction, and the third sets it to 0 again.
        ("zunion 4 a b a b WEIGHTS 1e17 1 -1e17 1 WITHSCORES", "(\"m\" 0.2)"),
        ("zinter 4 a b a b WEIGHTS 1e17 1 -1e17 1 WITHSCORES", "(\"m\" 0.2)"),
    ]);
}

#[test]
fn lpos_and_geosearch_stop_at_their_limits() {
    Shell::check(&[
        (&format!("rpush l{}", " x".repeat(300)), "300"),
        ("lpos l x RANK 200 COUNT 2", "[199 200]"),
        ("lpos l x RANK -2 COUNT 3", "[298 297 296]"),
        ("lpos l x RANK -130 COUNT 0 MAXLEN 131", "[170 169]"),
        ("lpos l x RANK 301", "nil"),
        ("geoadd g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania", "2"),
        ("geosearch g FROMLONLAT 15 37 BYRADIUS 200 km COUNT 1", "[\"Catania\"]"),
        // The first one that is found, not the nearest.
        ("geosearch g FROMLONLAT 15 37 BYRADIUS 200 km ASC COUNT 1 ANY", "[\"Palermo\"]"),
    ]);
}

#[test]
fn scores_that_a_log_entry_can_store_have_the_text_of_their_cluster_version() {
    for (version, large, small) in [
        (ClusterVersion::V8, "\"1.798968599044502e+18\"", "\"1e-05\""),
        (ClusterVersion::V9, "\"1798968599044502016\"", "\"0.00001\""),
    ] {
        Shell::with_version(version).run_script(&[
            ("zadd z 1798968599044502016 large 0.00001 small", "2"),
            ("eval redis.call('set','copy',redis.call('zscore','z','large')) 0", "nil"),
            ("get copy", large),
            ("eval return(redis.call('zrange','z',0,0,'withscores')[2]) 0", small),
            ("zscan z 0 MATCH large", &format!("[\"0\" [\"large\" {large}]]")),
        ]);
    }
}

#[test]
fn a_position_from_redis_at_the_northern_limit_stays_there() {
    for (version, nearest) in [(ClusterVersion::V7, "south"), (ClusterVersion::V8, "north")] {
        Shell::with_version(version).run_script(&[
            ("geoadd g 0 85 north 0 -85 south", "2"),
            // The score that Redis gives to `0 85.05112878`.
            ("zadd g 6755399441055744 limit", "1"),
            ("geosearch g FROMMEMBER limit BYRADIUS 10 km", &format!("[\"{nearest}\"]")),
        ]);
    }
}

#[test]
fn the_result_of_a_search_by_position_is_stored() {
    let mut shell = Shell::new();
    let no_details =
        "-ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options";
    shell.run_script(&[
        ("geoadd g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania 2 48 Paris", "3"),
        ("geosearchstore d g FROMLONLAT 15 37 BYRADIUS 200 km", "2"),
        ("zrange d 0 -1", "[\"Palermo\" \"Catania\"]"),
        ("zscore d Palermo", "3479099956230698"),
        ("georadius g 15 37 200 km COUNT 1 STORE other STOREDIST d ASC", "1"),
        ("exists other", "0"),
        ("zrangebyscore d 56.44125787 56.44125788", "[\"Catania\"]"),
        ("georadiusbymember g Palermo 200 km STORE d", "2"),
        ("georadius g 15 37 200 km WITHDIST STORE d", no_details),
        ("georadius_ro g 15 37 200 km STORE d", "-ERR syntax error"),
        ("georadiusbymember missing x 1 m STORE d", "0"),
        ("exists d", "0"),
    ]);
    let reads = parse("georadius g 15 37 200 km").expect("a valid command");
    let writes = parse("georadius g 15 37 200 km STORE d").expect("a valid command");
    assert!(reads.is_read_only() && reads.version() == ClusterVersion::V4);
    assert!(!writes.is_read_only() && writes.version() == ClusterVersion::V5);
}

#[test]
fn repeated_keys_count_in_the_result() {
    Shell::check(&[
        ("zadd z 1 m", "1"),
        ("zadd y 2 m", "1"),
        ("zunionstore d 4 z y z y", "1"),
        ("zscore d m", "6"),
        ("zinterstore d 4 z y z y AGGREGATE MAX", "1"),
        ("zscore d m", "2"),
        ("zdiffstore d 2 z z", "0"),
        ("setbit b 9 1", "0"),
        ("bitop xor d b b none", "2"),
        ("bitcount d", "0"),
        ("bitop xor d b b b", "2"),
        ("bitcount d", "1"),
    ]);
}

#[test]
fn a_repeated_set_is_not_read_again() {
    let mut shell = Shell::new();
    shell.execute("sadd s a b");
    let hits = |shell: &Shell| shell.store.databases().get(quorate_store::Database::default()).lookups().0;
    for command in ["sinter", "sunion", "sdiff", "zintercard 100", "zdiff 100"] {
        let before = hits(&shell);
        shell.read(&format!("{command}{}", " s".repeat(100)));
        assert_eq!(hits(&shell) - before, 2, "{command}");
    }
}
