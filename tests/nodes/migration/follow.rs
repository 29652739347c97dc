//! A cluster that follows a running Redis server, until the clients switch to it.
//!
//! `FOLLOW_SEED` chooses other random commands, and `REDIS_SERVER` another program than `redis-server`.
//! Valkey does not tell its replicas about consumers without entries, so there, streams can differ.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_base::prng::Prng;

use super::follower::{Follower, await_follower};
use super::import::{assert_same, content, fill};
use super::random_commands::{DATABASES, random_command};
use crate::backups::backup::program;
use crate::client::{Client, Reply};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, free_port, wait_until};

const CLIENTS: u64 = 50;

const CLUSTER: &str = "unix:c1,unix:c2,unix:c3";

/// Commands whose effect a server sends to its replicas, many in another form. A change that is lost or
/// doubled makes a difference. Commands between MULTI and EXEC are a transaction.
const COMMANDS: &[&str] = &[
    "SELECT D",
    "SWAPDB D D",
    "MULTI",
    "EXEC",
    "EXEC",
    "EVAL SCRIPT 3 count:? list:? set:?",
    "FCALL count 1 count:?",
    "PUBLISH channel V",
    "MOVE string:? D",
    "COPY list:? list:? DB D REPLACE",
    "RENAME list:? list:?",
    "RENAMENX hash:? hash:?",
    "DEL set:? stream:?",
    "UNLINK list:? hash:? zset:?",
    "INCR count:?",
    "DECRBY count:? N",
    "INCRBYFLOAT float:? 1.1",
    "SET string:? V",
    "SET string:? V KEEPTTL",
    "MSET string:? V string:? V",
    "GETDEL string:?",
    "GETSET string:? V",
    "APPEND string:? V",
    "SETRANGE string:? N V",
    "SETBIT string:? N 1",
    "BITFIELD string:? INCRBY u8 N 1",
    "BITOP XOR string:? string:? string:?",
    "PFADD log:? V V V",
    "PFMERGE log:? log:? log:?",
    // Some of these keys expire at the same time.
    "SET short:? V PX N",
    "PSETEX short:? N V",
    "GETEX short:? PX N",
    "PEXPIRE short:? N",
    "PEXPIRE short:? 1000000",
    "PEXPIRE short:? 1000000 XX",
    "PERSIST short:?",
    "SETEX string:? 1000 V",
    "EXPIREAT hash:? 4102444800",
    "EXPIRE set:? 1000",
    "PERSIST set:?",
    "RPUSH list:? V V V",
    "LPUSH list:? V V V",
    "LPUSHX list:? V",
    "LPOP list:? N",
    "RPOP list:?",
    "LTRIM list:? 0 N",
    "LSET list:? N V",
    "LREM list:? 1 V",
    "LINSERT list:? BEFORE V V",
    "LMOVE list:? list:? LEFT RIGHT",
    "RPOPLPUSH list:? list:?",
    "BLMOVE list:? list:? LEFT LEFT 0.01",
    "BLPOP list:? list:? 0.01",
    "BLMPOP 0.01 2 list:? list:? RIGHT COUNT 2",
    "SORT list:? ALPHA STORE list:?",
    "SADD set:? V V V",
    "SADD set:? N N N",
    "SREM set:? N",
    "SPOP set:?",
    "SPOP set:? N",
    "SMOVE set:? set:? N",
    "SINTERSTORE set:? set:? set:?",
    "SUNIONSTORE set:? set:? set:?",
    "SDIFFSTORE set:? set:? set:?",
    "HSET hash:? V V V V",
    "HSETNX hash:? N V",
    "HINCRBY hash:? count N",
    "HINCRBYFLOAT hash:? float 1.1",
    "HDEL hash:? N V",
    "ZADD zset:? S V S N",
    "ZADD zset:? GT CH 2 N",
    "ZADD zset:? INCR 1.1 N",
    "ZINCRBY zset:? 1.1 N",
    "ZREM zset:? N",
    "ZPOPMIN zset:? 2",
    "BZPOPMAX zset:? zset:? 0.01",
    "BZMPOP 0.01 1 zset:? MIN COUNT 2",
    "ZREMRANGEBYRANK zset:? N -1",
    "ZRANGESTORE zset:? zset:? 0 N",
    "ZUNIONSTORE zset:? 2 zset:? zset:? WEIGHTS 1 2",
    "ZINTERSTORE zset:? 2 zset:? zset:? AGGREGATE MAX",
    "GEOADD place:? 13.361389 38.115556 V",
    "GEOSEARCHSTORE place:? place:? FROMLONLAT 13 38 BYRADIUS 100 km",
    "XADD stream:? * V V",
    "XADD stream:? * name V other V",
    "XADD stream:? MAXLEN 20 * name V",
    "XADD stream:? MAXLEN ~ 20 * name V",
    "XADD stream:? NOMKSTREAM * name V",
    "XTRIM stream:? MAXLEN N",
    "XGROUP CREATE stream:? one 0 MKSTREAM",
    "XGROUP CREATE stream:? two $",
    "XGROUP CREATECONSUMER stream:? one b",
    "XGROUP DELCONSUMER stream:? one a",
    "XGROUP SETID stream:? two 0",
    "XGROUP DESTROY stream:? two",
    "XREADGROUP GROUP one a COUNT N STREAMS stream:? >",
    "XREADGROUP GROUP one b COUNT N STREAMS stream:? >",
    "XREADGROUP GROUP two c COUNT N NOACK STREAMS stream:? >",
    "XREADGROUP GROUP one d BLOCK 10 STREAMS stream:? >",
    "XAUTOCLAIM stream:? one b 0 0 COUNT N",
    "XAUTOCLAIM stream:? one a 0 0 JUSTID",
    "SET lock:? V NX PX 1000000",
    "SET lock:? V XX GET",
    "HMSET hash:? N V",
    "RESTORE restored:? 1000000 PAYLOAD REPLACE",
];

const SCRIPT: &str = "local number = redis.call('INCR', KEYS[1])
redis.call('RPUSH', KEYS[2], number, redis.call('LLEN', KEYS[2]))
if number % 2 == 0 then redis.call('SPOP', KEYS[3]) end";

const LIBRARY: &str = "#!lua name=counting
redis.register_function('count', function(keys) return redis.call('INCRBY', keys[1], 3) end)";

/// The string 10, as Redis 7.0 exports it.
const PAYLOAD: &[u8] = b"\x00\xc0\x0a\x0a\x00\x6e\x9f\x57\x45\x0e\xae\x63\xbb";

/// Executes a random command. Returns `false` if the server is down or a replica.
fn change(client: &mut Client, prng: &mut Prng) -> bool {
    let mut words = random_command(COMMANDS, 20, prng);
    for word in &mut words {
        match &word[..] {
            b"SCRIPT" => *word = SCRIPT.into(),
            b"PAYLOAD" => *word = PAYLOAD.into(),
            _ => {}
        }
    }
    client.request(&words).is_ok_and(|reply| !reply.is_error("READONLY"))
}

/// Runs `test` while 50 clients change what is in a server. They connect to the socket `redis` in one of
/// these folders. `test` ends them with its argument.
fn with_clients(folders: &[PathBuf], test: impl FnOnce(&AtomicBool)) {
    let is_over = AtomicBool::new(false);
    let first_seed = std::env::var("FOLLOW_SEED").map_or(0, |text| text.parse().expect("a number"));
    thread::scope(|scope| {
        for seed in 0..CLIENTS {
            let (mut prng, is_over) = (Prng::new(first_seed + seed), &is_over);
            scope.spawn(move || {
                let mut sockets = folders.iter().map(|folder| folder.join("redis")).cycle();
                let mut client = None;
                while !is_over.load(Ordering::Relaxed) {
                    thread::sleep(Duration::from_millis(50));
                    let mut connected = client.take().or_else(|| Client::connect(&sockets.next()?).ok());
                    // A replica refuses writes. After a failover, another server is the primary.
                    let is_primary = connected.as_mut().is_some_and(|client| change(client, &mut prng));
                    client = connected.filter(|_| is_primary);
                }
            });
        }
        let _end = End(&is_over);
        test(&is_over);
    });
}

/// Ends the clients, also if the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Kills the connection and the leader several times, and once the process that copies changes.
fn disturb(nodes: &mut Nodes, from: &str, source: &mut Client, mut follower: Follower) -> Follower {
    for round in 0..3 {
        source.run(&["CLIENT", "KILL", "TYPE", "replica"]);
        let leader = nodes.leader();
        nodes.kill(leader);
        if round == 1 {
            drop(follower);
            follower = Follower::start(nodes, from);
        }
        // The source sends the effects of a script as one transaction, which is too large for the cluster.
        let script = "for i = 1, 20000 do redis.call('INCRBY', 'many:' .. i % 100, i) end";
        assert_eq!(source.run(&["EVAL", script, "0"]), Reply::Nil);
        nodes.restart(leader);
        thread::sleep(Duration::from_millis(500));
    }
    follower
}

/// Switches to the cluster, and compares everything. There must be some keys in each of the first databases.
fn switch_and_compare(
    nodes: &Nodes,
    from: &str,
    source: &mut Client,
    is_over: &AtomicBool,
    databases: usize,
) {
    let (code, text) = program(nodes, &["import", "--from", from, "--switch", "--connect", CLUSTER]);
    let mut target = nodes.client(nodes.leader());
    // Short times to live have ended. The source accepts no writes.
    thread::sleep(Duration::from_millis(100));
    let contents = DATABASES.map(|database| {
        [&mut *source, &mut target].map(|client| {
            assert_eq!(client.run(&["SELECT", database]), Reply::ok());
            content(client)
        })
    });
    is_over.store(true, Ordering::Relaxed);
    source.run(&["CLIENT", "UNPAUSE"]);
    assert_eq!(code, Some(0), "{text}");
    for (at, [expected, found]) in contents.iter().enumerate() {
        assert!(expected.len() > 10 || at >= databases, "{} keys", expected.len());
        assert_same(found, expected);
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn no_change_is_lost_or_doubled_while_a_cluster_follows_redis() {
    let mut nodes = Nodes::new("follow", 3).with_long_timeouts().started();
    // After a lost connection, the source sends only the later changes.
    let options = ["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "100mb"];
    let Some(redis) = Redis::start(&nodes, &options) else { return };
    let mut source = redis.client();
    fill(&mut source);
    source.run(&["FUNCTION", "LOAD", LIBRARY]);
    with_clients(&[nodes.folder.clone()], |is_over| {
        let follower = Follower::start(&nodes, "unix:redis");
        await_follower(&nodes, "; following unix:redis");
        let follower = disturb(&mut nodes, "unix:redis", &mut source, follower);
        switch_and_compare(&nodes, "unix:redis", &mut source, is_over, DATABASES.len());
        assert_eq!(follower.finish(&nodes).0, Some(0));
    });
    let log = std::fs::read_to_string(nodes.folder.join("follower")).expect("a follower has run");
    assert_eq!(log.matches("; following").count(), 1, "there was one snapshot");
}

/// Sentinel replaces the primary that the cluster follows. It must not choose the cluster.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_cluster_follows_redis_behind_sentinel() {
    let mut nodes = Nodes::new("follow-sentinel", 3).with_long_timeouts().started();
    let [first, second, sentinel] = [(); 3].map(|()| free_port().to_string());
    let start = |folder: &str, options: &[&str]| {
        let folder = nodes.folder.join(folder);
        std::fs::create_dir(&folder).expect("a new folder");
        let options = [&["--repl-diskless-sync-delay", "0", "--bind", "127.0.0.1"], options].concat();
        Some((Redis::start_in(&folder, &options)?, folder))
    };
    let Some((primary, one)) = start("one", &["--port", &first]) else { return };
    let mut source = primary.client();
    fill(&mut source);
    source.run(&["FUNCTION", "LOAD", LIBRARY]);
    let replica = start("two", &["--port", &second, "--replicaof", &format!("127.0.0.1 {first}")]);
    let (replica, two) = replica.expect("it is installed");
    let config = format!(
        "port {sentinel}\nbind 127.0.0.1\nunixsocket redis\nsentinel monitor main 127.0.0.1 {first} 1\n\
         sentinel down-after-milliseconds main 1000\nsentinel failover-timeout main 5000\n"
    );
    let watcher = nodes.folder.join("three");
    std::fs::create_dir(&watcher).expect("a new folder");
    std::fs::write(watcher.join("sentinel.conf"), config).expect("a new file");
    let watcher = Redis::start_sentinel(&watcher);
    let mut sentinel = watcher.client();
    with_clients(&[one, two], |is_over| {
        let from = format!("tcp:127.0.0.1:{first}");
        let follower = Follower::start(&nodes, &from);
        await_follower(&nodes, &format!("; following {from}"));
        wait_until(
            "Sentinel knows both replicas",
            || matches!(sentinel.run(&["SENTINEL", "REPLICAS", "main"]), Reply::Array(all) if all.len() == 2),
        );
        let follower = disturb(&mut nodes, &from, &mut source, follower);
        drop(primary);
        let name = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main"];
        let expected = Reply::Array(vec![Reply::bulk("127.0.0.1"), Reply::bulk(&second)]);
        wait_until("the replica is the primary", || sentinel.run(&name) == expected);
        drop(follower);
        let from = format!("tcp:127.0.0.1:{second}");
        let follower = Follower::start(&nodes, &from);
        thread::sleep(Duration::from_secs(2));
        // Sentinel has closed all earlier connections.
        let mut source = replica.client();
        let follower = disturb(&mut nodes, &from, &mut source, follower);
        let (code, text) = program(&nodes, &["import", "--from", &from, "--switch", "--connect", CLUSTER]);
        assert!(code == Some(64) && text.contains("SENTINEL REMOVE"), "{code:?}: {text}");
        assert_eq!(sentinel.run(&name), expected);
        assert_eq!(sentinel.run(&["SENTINEL", "REMOVE", "main"]), Reply::ok());
        switch_and_compare(&nodes, &from, &mut source, is_over, DATABASES.len());
        assert_eq!(follower.finish(&nodes).0, Some(0));
    });
}

/// An administrator starts the command again, although the first one still runs.
#[test]
fn only_one_of_two_processes_follows() {
    let nodes = Nodes::new("follow-twice", 3).with_long_timeouts().started();
    let Some(redis) = Redis::start(&nodes, &["--repl-diskless-sync-delay", "0"]) else { return };
    let mut source = redis.client();
    fill(&mut source);
    let mut followers = [(); 2].map(|()| Follower::start(&nodes, "unix:redis"));
    wait_until("one has ended", || followers.iter_mut().any(Follower::has_ended));
    switch_and_compare(&nodes, "unix:redis", &mut source, &AtomicBool::new(false), 1);
}

#[test]
fn a_cluster_with_other_keys_does_not_follow() {
    let nodes = Nodes::for_clients("follow-other").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    assert_eq!(redis.client().run(&["PING"]), Reply::Status("PONG".into()));
    nodes.client(1).run(&["SET", "a", "1"]);
    let words = ["import", "--from", "unix:redis", "--connect", "unix:c1"];
    let (code, text) = program(&nodes, &[&words[..], &["--follow"]].concat());
    assert!(code == Some(64) && text.contains("the cluster contains keys"), "{code:?}: {text}");
    let (code, text) = program(&nodes, &[&words[..], &["--switch"]].concat());
    assert!(code == Some(64) && text.contains("does not follow"), "{code:?}: {text}");
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::bulk("1"));
}

/// Keys have expiry times in the distant future until the end of the switch.
#[test]
fn an_interrupted_switch_can_be_repeated_without_the_source() {
    let nodes = Nodes::for_clients("follow-switch").started();
    let mut client = nodes.client(1);
    let (time, delayed) = (4_102_444_800_000, (4_102_444_800_000u64 + (1 << 45)).to_string());
    client.run(&["SET", "a", "1", "PXAT", &delayed]);
    client.run(&["SET", "quorate-import:follow", "switched"]);
    let words = ["import", "--from", "unix:redis", "--connect", "unix:c1"];
    let (code, text) = program(&nodes, &[&words[..], &["--follow"]].concat());
    assert!(code == Some(64) && text.contains("repeat it"), "{code:?}: {text}");
    let (code, text) = program(&nodes, &[&words[..], &["--switch"]].concat());
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(client.run(&["PEXPIRETIME", "a"]), Reply::Integer(time));
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(1));
}
