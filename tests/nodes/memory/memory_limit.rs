//! The memory limit: it holds for the whole cluster, and all nodes evict the same keys.

use std::thread;

use crate::client::{Reply, command};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_until};

const VALUE_BYTES: usize = 1_000;

/// Writes values until there is an error, at most this number. Returns the number of written values.
fn fill(nodes: &Nodes, id: u16, prefix: &str, count_max: usize) -> (usize, Option<Reply>) {
    let (mut client, value) = (nodes.client(id), "x".repeat(VALUE_BYTES));
    for number in 0..count_max {
        let reply = client.run(&["SET", &format!("{prefix}:{number}"), &value]);
        if reply != Reply::ok() {
            return (number, Some(reply));
        }
    }
    (count_max, None)
}

fn number(nodes: &Nodes, id: u16, field: &str) -> usize {
    nodes.info(id, field).parse().unwrap_or_else(|_| panic!("{field} is a number"))
}

/// Waits until all nodes have the same keys, and returns the memory that they use.
fn equal_memory(nodes: &Nodes) -> usize {
    let memory = |id| (number(nodes, id, "used_memory"), nodes.info(id, "db0"));
    wait_until("all nodes have the same keys", || memory(1) == memory(2) && memory(2) == memory(3));
    memory(1).0
}

fn set(nodes: &Nodes, id: u16, settings: &[&str]) {
    assert_eq!(nodes.client(id).run(&[&["CONFIG", "SET"], settings].concat()), Reply::ok());
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_full_memory_rejects_writes_and_then_evicts_keys_on_all_nodes() {
    let mut nodes = Nodes::new("memory-limit", 3).with(&["--snapshot-bytes", "256k"]);
    // A new leader does not know which keys were read.
    nodes = nodes.with_long_timeouts().started();
    let follower = nodes.followers()[0];
    assert_eq!(fill(&nodes, follower, "first", 10).0, 10);
    let limit = 300_000;
    set(&nodes, follower, &["maxmemory", &limit.to_string()]);
    for id in 1..=3 {
        let expected = Reply::Array(vec![Reply::bulk("maxmemory"), Reply::bulk(limit.to_string())]);
        let get = || nodes.client(id).run(&["CONFIG", "GET", "maxmemory"]) == expected;
        wait_until("every node has the new setting", get);
    }
    let (written, error) = fill(&nodes, follower, "second", 1_000);
    assert!((200..300).contains(&written), "{written} values fit");
    assert!(error.is_some_and(|error| error.is_error("OOM command not allowed when used memory")));
    let mut client = nodes.client(follower);
    assert_eq!(client.run(&["GET", "first:0"]), Reply::bulk("x".repeat(VALUE_BYTES)));
    assert_eq!(client.run(&["DEL", "first:0", "first:1"]), Reply::Integer(2), "it frees memory");
    assert_eq!(client.run(&["SET", "first:0", "1"]), Reply::ok());
    set(&nodes, follower, &["maxmemory-policy", "allkeys-lru"]);
    // Clients read this key all the time, so it is kept.
    assert_eq!(client.run(&["SET", "hot", "1"]), Reply::ok());
    for round in 0..20 {
        assert_eq!(client.run(&["GET", "hot"]), Reply::bulk("1"), "before round {round}");
        assert_eq!(fill(&nodes, follower, &format!("round{round}"), 50), (50, None));
    }
    wait_until("the memory is below its limit", || number(&nodes, follower, "used_memory") <= limit);
    let memory = equal_memory(&nodes);
    assert!(memory > limit * 8 / 10, "only as many keys are evicted as necessary: {memory} bytes are left");
    assert!((1..=3).all(|id| number(&nodes, id, "evicted_keys") > 900));
    // The settings and the keys are also those of the log and of snapshots.
    for id in 1..=3 {
        nodes.kill(id);
        nodes.restart(id);
    }
    assert_eq!(equal_memory(&nodes), memory);
    let settings = (1..=3).map(|id| (nodes.info(id, "maxmemory"), nodes.info(id, "maxmemory_policy")));
    assert!(settings.into_iter().all(|it| it == (limit.to_string(), "allkeys-lru".to_owned())));
}

#[test]
fn a_limit_in_the_configuration_applies_until_it_is_changed() {
    let options = ["--maxmemory", "100k", "--maxmemory-policy", "volatile-ttl"];
    let nodes = Nodes::for_clients("configured-memory").with(&options).started();
    let mut client = nodes.client(1);
    let value = "x".repeat(8_000);
    for (key, seconds) in [("a", "300"), ("b", "100"), ("c", "200")] {
        assert_eq!(client.run(&["SET", key, &value, "EX", seconds]), Reply::ok());
    }
    for number in 0..10 {
        assert_eq!(client.run(&["SET", &number.to_string(), &value]), Reply::ok());
    }
    wait_until("the key that expires next is evicted", || client.run(&["EXISTS", "b"]) == Reply::Integer(0));
    assert_eq!(client.run(&["EXISTS", "a", "c"]), Reply::Integer(2));
    set(&nodes, 1, &["maxmemory", "0"]);
    assert_eq!(fill(&nodes, 1, "more", 500), (500, None));
    assert_eq!((nodes.info(1, "evicted_keys"), nodes.info(1, "maxmemory")), ("1".to_owned(), "0".to_owned()));
}

/// Clients of a node send one pipeline each at the same time. `request` makes its commands for a key, and
/// returns their number. Returns the highest memory of the keys meanwhile, and all errors.
fn flood(
    nodes: &Nodes,
    id: u16,
    requests: usize,
    request: fn(&str) -> (Vec<u8>, usize),
) -> (usize, Vec<Reply>) {
    let send = |client: usize| {
        let pipeline: Vec<_> = (0..requests).map(|number| request(&format!("{client}:{number}"))).collect();
        let mut client = nodes.client(id);
        client
            .send(&pipeline.iter().flat_map(|(bytes, _)| bytes).copied().collect::<Vec<u8>>())
            .expect("it reads");
        let replies =
            (0..pipeline.iter().map(|(_, count)| count).sum()).map(|_| client.read_reply().expect("a reply"));
        replies.filter(|reply| reply.is_error("")).collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..20).map(|client| scope.spawn(move || send(client))).collect();
        let mut peak = 0;
        while !clients.iter().all(thread::ScopedJoinHandle::is_finished) {
            peak = peak.max(number(nodes, id, "used_memory"));
        }
        peak = peak.max(number(nodes, id, "used_memory"));
        (peak, clients.into_iter().flat_map(|client| client.join().expect("no panic")).collect())
    })
}

fn small_value(key: &str) -> (Vec<u8>, usize) {
    (command(&["SET", key, &"x".repeat(100), "EX", "9000"]), 1)
}

fn large_value(key: &str) -> (Vec<u8>, usize) {
    (command(&["SET", key, &"x".repeat(100_000), "EX", "9000"]), 1)
}

fn transaction(key: &str) -> (Vec<u8>, usize) {
    ([command(&["MULTI"]), command(&["SETRANGE", key, "50000", "x"]), command(&["EXEC"])].concat(), 3)
}

fn script(key: &str) -> (Vec<u8>, usize) {
    (command(&["EVAL", "return redis.call('SETRANGE', KEYS[1], 50000, 'x')", "1", key]), 1)
}

#[test]
fn writes_wait_for_eviction() {
    const LIMIT: usize = 1_000_000;
    let nodes = Nodes::new("eviction-wait", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let mut too_high = Vec::new();
    for (policy, id, requests, request) in [
        ("allkeys-lru", leader, 1_000, small_value as fn(&str) -> _),
        ("volatile-ttl", followers[0], 3, large_value),
        ("allkeys-random", followers[1], 5, transaction),
        ("allkeys-lru", followers[0], 5, script),
        ("noeviction", leader, 5, transaction),
    ] {
        assert_eq!(nodes.client(id).run(&["FLUSHALL"]), Reply::ok());
        set(&nodes, id, &["maxmemory", &LIMIT.to_string(), "maxmemory-policy", policy]);
        let (peak, errors) = flood(&nodes, id, requests, request);
        // The limit can be exceeded by a tenth, and by one command.
        too_high.extend((peak > LIMIT * 5 / 4).then_some((policy, requests, peak)));
        let is_expected = |error: &Reply| policy == "noeviction" && format!("{error:?}").contains("OOM");
        assert_eq!(errors.iter().find(|error| !is_expected(error)), None, "{policy}");
        assert!(number(&nodes, id, "used_memory") > LIMIT / 2, "{policy}");
    }
    assert_eq!(too_high, []);
}

#[test]
fn writes_stop_waiting_when_nothing_is_left_to_evict() {
    let options = ["--maxmemory", "1000000", "--maxmemory-policy", "volatile-ttl"];
    let nodes = Nodes::for_clients("eviction-end").with_long_timeouts().with(&options).started();
    assert_eq!(flood(&nodes, 1, 1, large_value).1, []);
    // A new cluster only evicts when it has activated its version, so all of these may have been stored.
    wait_until("the keys fit", || number(&nodes, 1, "used_memory") <= 1_000_000);
    // These keys have no expiry time.
    let (peak, errors) = flood(&nodes, 1, 10, transaction);
    assert!(peak < 1_250_000, "{peak} bytes");
    assert!(
        errors.len() > 170 && errors.iter().all(|error| format!("{error:?}").contains("OOM")),
        "{errors:?}"
    );
    assert_eq!(nodes.client(1).run(&["FLUSHALL"]), Reply::ok());
    assert_eq!(fill(&nodes, 1, "new", 1), (1, None));
}

/// Loads a cache, and starts it again with a tenth too little memory for its keys. `version`: the cluster
/// version before that.
fn cache_above_its_capacity(name: &str, version: u16) -> Nodes {
    let mut nodes = Nodes::new(name, 1).with(&["--maxmemory", "40mb", "--maxmemory-policy", "allkeys-lru"]);
    nodes.set_release(1, version);
    nodes.start_all();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SET", "first", "v"]), Reply::ok());
    for key in 0..300 {
        assert_eq!(client.run(&["SETRANGE", &key.to_string(), "99999", "x"]), Reply::Integer(100_000));
    }

    nodes.kill(1);
    nodes.set_release(1, 10);
    nodes.start(1, &["--memory-budget", "40m"]);
    nodes.await_ready(1);
    wait_until("the version is active", || nodes.has_latest_version(1));
    let is_above = || (1..number(&nodes, 1, "used_memory")).contains(&number(&nodes, 1, "memory_capacity"));
    wait_until("the keys exceed the capacity", || is_above() || number(&nodes, 1, "evicted_keys") > 0);
    nodes
}

/// The number of evicted keys, after some log entries that add nothing. A due eviction is among them.
fn evicted_keys(nodes: &Nodes) -> usize {
    for _ in 0..10 {
        assert_eq!(nodes.client(1).run(&["CONFIG", "SET", "maxmemory", "40mb"]), Reply::ok());
    }
    number(nodes, 1, "evicted_keys")
}

#[test]
fn neither_a_start_nor_an_upgrade_evicts_below_maxmemory() {
    for version in [7, 8] {
        let nodes = cache_above_its_capacity(&format!("idle-cache-{version}"), version);
        assert_eq!(evicted_keys(&nodes), 0, "from version {version}");
        assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(301));
    }
}

#[test]
fn below_maxmemory_a_write_evicts_at_most_twice_what_it_adds() {
    let nodes = cache_above_its_capacity("small-memory", 8);
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["DEL", "first"]), Reply::Integer(1));
    assert_eq!(client.run(&["SET", "short", "v"]), Reply::ok());
    assert_eq!(evicted_keys(&nodes), 0, "all other keys are much larger");

    // A script needs room for what it adds, although the memory has none.
    let script = "return redis.call('SETRANGE', KEYS[1], 99999, 'x')";
    for count in 1..=60 {
        assert_eq!(client.run(&["EVAL", script, "1", &format!("new{count}")]), Reply::Integer(100_000));
        assert!(number(&nodes, 1, "evicted_keys") <= 2 * count + 1, "the short key may be among them");
    }
    let fits = || number(&nodes, 1, "used_memory") < number(&nodes, 1, "memory_capacity") + 100_000;
    wait_until("the keys fit", fits);

    set(&nodes, 1, &["maxmemory", "5mb"]);
    wait_until("a lower maxmemory needs no write", || number(&nodes, 1, "used_memory") <= 5 << 20);
}

/// Commands that need a key of their type, so that they do something.
const PREPARATION: &[&str] = &[
    "SET text 1",
    "SET other 2",
    "RPUSH list 1 2 3",
    "SADD set 1 2 3",
    "HSET hash a 1 b 2",
    "ZADD sorted 1 a 2 b",
    "PFADD loglog a",
];

const COMMANDS: &[&str] = &[
    "GET text",
    "SET text 1",
    "SETNX text 1",
    "SETEX text 100 1",
    "GETSET text 1",
    "MSET text 1 other 2",
    "APPEND text 0",
    "INCR text",
    "DECRBY text 2",
    "INCRBYFLOAT text 1",
    "SETRANGE text 0 7",
    "SETBIT text 7 1",
    "BITOP NOT other text",
    "BITFIELD other SET u8 0 7",
    "GETEX text PERSIST",
    "EXPIRE text 100",
    "PERSIST text",
    "RENAME text text2",
    "RENAME text2 text",
    "COPY text text3",
    "LPUSH list 0",
    "LINSERT list BEFORE 1 7",
    "LSET list 0 7",
    "LPOP list",
    "LREM list 0 9",
    "LTRIM list 0 5",
    "RPOPLPUSH list list",
    "LMOVE list list LEFT RIGHT",
    "SADD set 9",
    "SREM set 9",
    "SMOVE set set 1",
    "SUNIONSTORE set2 set",
    "HSET hash c 3",
    "HINCRBY hash a 1",
    "HDEL hash c",
    "ZADD sorted 3 c",
    "ZINCRBY sorted 1 a",
    "ZREM sorted c",
    "ZPOPMIN sorted",
    "ZUNIONSTORE sorted2 1 sorted",
    "PFADD loglog b",
    "PFMERGE loglog2 loglog",
    "SORT list STORE sorted3",
    "GEOADD geo 1 2 a",
    "PUBLISH channel message",
    "MOVE other 3",
    "GETDEL text",
    "DEL list",
    "FLUSHDB",
    "SET text 1",
];

#[test]
fn a_full_memory_rejects_the_same_commands_as_redis() {
    let nodes = Nodes::for_clients("full-like-redis").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let (mut theirs, mut ours) = (redis.client(), nodes.client(1));
    let mut ask = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        [theirs.run(&words), ours.run(&words)]
    };
    for line in PREPARATION.iter().chain(&["CONFIG SET maxmemory 1"]) {
        let [theirs, ours] = ask(line);
        assert_eq!(theirs, ours, "{line}");
    }
    let mut rejected = 0;
    for line in COMMANDS {
        let [theirs, ours] = ask(line);
        // Redis needs memory also without keys.
        assert!(
            theirs == ours || *line == "SET text 1" && ours == Reply::ok(),
            "{line}: {theirs:?}, {ours:?}"
        );
        rejected += usize::from(theirs.is_error("OOM"));
    }
    assert!(rejected > 25, "{rejected} commands are rejected");
}
