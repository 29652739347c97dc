//! Values from random commands, exchanged with Redis as files and as payloads.
//!
//! `RANDOM_COMMANDS` sets the number of commands in each direction.

use quorate_base::prng::Prng;

use super::random_commands::{DATABASES, random_command};
use crate::backups::backup::succeed;
use crate::client::{Client, Reply, command};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_until};

/// Number of commands that are sent together.
const GROUP: usize = 500;

/// Commands for every form in which Redis stores values. See [`random_command`].
const COMMANDS: [&str; 38] = [
    "SELECT D",
    "SET string:? V",
    "APPEND string:? V",
    "SETBIT string:? N 1",
    "PFADD string:? V V V",
    "RPUSH list:? V V V V V",
    "LPUSH list:? V",
    "LTRIM list:? N -1",
    "LSET list:? N V",
    "SADD set:? V V V V",
    "SADD set:? N N",
    "SREM set:? V",
    "SPOP set:? N",
    "HSET hash:? V V V V",
    "HSET hash:? N N",
    "HDEL hash:? V",
    "ZADD zset:? S V S V",
    "ZADD zset:? S N",
    "ZINCRBY zset:? S V",
    "ZREMRANGEBYRANK zset:? 0 N",
    "XADD stream:? * V V",
    "XADD stream:? * name V other V",
    "XADD stream:? * name V other V",
    "XTRIM stream:? MAXLEN = N",
    "XTRIM stream:? MAXLEN ~ 150",
    "XSETID stream:? 9223372036854775808-1 ENTRIESADDED 9999999",
    "XGROUP CREATE stream:? one 0",
    "XGROUP CREATE stream:? two $ MKSTREAM",
    "XREADGROUP GROUP one a COUNT N STREAMS stream:? >",
    "XREADGROUP GROUP one b COUNT N STREAMS stream:? >",
    "XREADGROUP GROUP two c COUNT N STREAMS stream:? >",
    "XAUTOCLAIM stream:? one b 0 0 COUNT N",
    "XGROUP DELCONSUMER stream:? one a",
    "PEXPIREAT zset:? 4102444800001",
    "PEXPIREAT stream:? 4102444800002",
    "PERSIST zset:?",
    "RENAME list:? list:?",
    "DEL stream:?",
];

/// Executes random commands. Many of them fail, because a key is missing or too large.
fn fill(client: &mut Client, prng: &mut Prng) {
    let count = std::env::var("RANDOM_COMMANDS").map_or(20_000, |text| text.parse().expect("a number"));
    // More commands also change more keys.
    let keys = 30 + count as u64 / 1_000;
    for _ in 0..count / GROUP {
        let commands: Vec<u8> =
            (0..GROUP).flat_map(|_| command(&random_command(&COMMANDS, keys, prng))).collect();
        client.send(&commands).expect("a connection");
        (0..GROUP).for_each(|_| drop(client.read_reply().expect("a connection")));
    }
}

/// The payload of a key, or the sorted elements of a hash or set: Redis only keeps the order of short ones.
fn value_of(cluster: &mut Client, key: &str) -> Vec<String> {
    let (command, width) = match cluster.run(&["TYPE", key]) {
        Reply::Status(kind) if kind == "hash" => ("HGETALL", 2),
        Reply::Status(kind) if kind == "set" => ("SMEMBERS", 1),
        _ => return vec![format!("{:?}", cluster.run(&["DUMP", key]))],
    };
    let Reply::Array(elements) = cluster.run(&[command, key]) else { panic!("{key} has elements") };
    let mut elements: Vec<String> = elements.chunks(width).map(|element| format!("{element:?}")).collect();
    elements.sort();
    elements
}

/// Compares all keys. The payloads of Redis are restored in the cluster, because Redis chooses other forms.
fn assert_same(cluster: &mut Client, redis: &mut Client) {
    let mut count = 0;
    for database in DATABASES {
        for client in [&mut *cluster, &mut *redis] {
            assert_eq!(client.run(&["SELECT", database]), Reply::ok());
        }
        assert_eq!(cluster.run(&["DBSIZE"]), redis.run(&["DBSIZE"]));
        let Reply::Array(keys) = redis.run(&["KEYS", "*"]) else { panic!("a list of keys") };
        for key in keys {
            let Reply::Bulk(key) = key else { panic!("{key:?}") };
            let name = String::from_utf8_lossy(&key).into_owned();
            let expiry = ["PEXPIRETIME", &name];
            assert_eq!(cluster.run(&expiry), redis.run(&expiry), "{name}");
            let ours = value_of(cluster, &name);
            let Reply::Bulk(theirs) = redis.run(&["DUMP", &name]) else { panic!("{name}") };
            assert_eq!(cluster.run(&[b"RESTORE", &b"copy"[..], b"0", &theirs, b"REPLACE"]), Reply::ok());
            assert!(value_of(cluster, "copy") == ours, "{name} has another value in database {database}");
            count += 1;
        }
        cluster.run(&["DEL", "copy"]);
    }
    println!("{count} keys are the same");
    assert!(count > 50, "only {count} keys");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn random_values_are_the_same_in_redis_and_back() {
    let nodes = Nodes::for_clients("random-values").started();
    let (mut prng, mut client) = (Prng::new(1), nodes.client(1));
    fill(&mut client, &mut prng);
    succeed(&nodes, &["export", "dump.rdb", "--connect", "unix:c1"]);
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    wait_until("Redis has loaded the file", || matches!(source.run(&["DBSIZE"]), Reply::Integer(_)));
    assert_same(&mut client, &mut source);
    fill(&mut source, &mut prng);
    assert_eq!(source.run(&["SAVE"]), Reply::ok());
    client.run(&["FLUSHALL"]);
    succeed(&nodes, &["import", "dump.rdb", "--connect", "unix:c1"]);
    assert_same(&mut client, &mut source);
}
