//! Commands about clients and statistics, which need a whole node: the replies are compared with those of
//! Redis.

use std::io::Read;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, wait_until};

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

/// Everything that a client receives that sends these lines at once.
fn transcript(mut client: Client, lines: &[&str]) -> String {
    let text =
        lines.iter().map(|line| format!("{line}\r\n")).collect::<String>() + "CLIENT REPLY ON\r\nQUIT\r\n";
    client.send(text.as_bytes()).expect("the node reads");
    let mut received = String::new();
    client.stream().read_to_string(&mut received).expect("a text");
    received.replace("\r\n", " ")
}

const TRANSCRIPTS: &[&[&str]] = &[
    &[
        "PING a",
        "CLIENT REPLY OFF",
        "PING b",
        "SET x 1",
        "GET x",
        "CLIENT REPLY SKIP",
        "CLIENT REPLY ON",
        "PING c",
    ],
    &["CLIENT REPLY SKIP", "PING a", "PING b", "CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "PING c", "GET x"],
    &[
        "SET x 2",
        "CLIENT REPLY SKIP",
        "GET x",
        "GET x",
        "CLIENT REPLY SKIP",
        "FOO",
        "PING",
        "SET x 3",
        "GET x",
    ],
    &["CLIENT REPLY SKIP", "MULTI", "PING", "GET x", "EXEC"],
    &[
        "MULTI",
        "SET x 5",
        "DISCARD",
        "CLIENT REPLY OFF",
        "MULTI",
        "SET x 4",
        "EXEC",
        "CLIENT REPLY ON",
        "GET x",
    ],
    &["CLIENT REPLY OFF", "SUBSCRIBE a", "UNSUBSCRIBE a", "RESET", "PING"],
    &[
        "CLIENT REPLY SKIP",
        "CLIENT ID",
        "CLIENT REPLY SKIP",
        "CLIENT LIST",
        "PING",
        "CLIENT REPLY OFF",
        "CLIENT INFO",
    ],
    &["CLIENT REPLY x", "CLIENT REPLY OFF", "CLIENT REPLY x", "GET", "QUIT"],
    &[
        "CLIENT PAUSE",
        "CLIENT PAUSE x",
        "CLIENT PAUSE -1",
        "CLIENT PAUSE 1 x",
        "CLIENT PAUSE 0",
        "CLIENT UNPAUSE",
    ],
    &["CLIENT KILL LADDR 10.0.0.1:1", "CLIENT KILL LADDR", "MODULE LIST", "MEMORY PURGE", "BGSAVE x"],
];

#[test]
fn clients_get_the_replies_that_they_want() {
    let nodes = Nodes::for_clients("reply-mode").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    for lines in TRANSCRIPTS {
        assert_eq!(transcript(nodes.client(1), lines), transcript(redis.client(), lines), "{lines:?}");
    }
}

/// A pause delays writes, and those that are sent in a transaction, but not reads.
#[test]
fn commands_wait_until_a_pause_ends() {
    let nodes = Nodes::for_clients("pause").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    for connect in [&(|| nodes.client(1)) as &dyn Fn() -> Client, &|| redis.client()] {
        let (mut one, mut other) = (connect(), connect());
        assert_eq!(run(&mut one, "CLIENT PAUSE 100000 WRITE"), Reply::ok());
        other.send(b"GET a\r\nSET a 1\r\nGET a\r\n").expect("the node reads");
        assert_eq!(other.read_reply().expect("a reply"), Reply::Nil);
        wait_until("the write waits", || {
            let Reply::Bulk(text) = run(&mut one, "INFO clients") else { panic!("a text") };
            String::from_utf8_lossy(&text).contains("blocked_clients:1\r\n")
        });
        assert_eq!(run(&mut one, "GET a"), Reply::Nil);
        assert_eq!(run(&mut one, "CLIENT UNPAUSE"), Reply::ok());
        let replies = [other.read_reply().expect("a reply"), other.read_reply().expect("a reply")];
        assert_eq!(replies, [Reply::ok(), Reply::bulk("1")]);
        let start = Instant::now();
        assert_eq!(run(&mut one, "CLIENT PAUSE 300"), Reply::ok());
        assert_eq!(run(&mut other, "GET a"), Reply::bulk("1"));
        assert!(start.elapsed() >= Duration::from_millis(300), "it waits for the end of the pause");
    }
}

/// A line of MONITOR without the time and the address.
fn monitored(client: &mut Client) -> String {
    let Reply::Status(line) = client.read_reply().expect("a line") else { panic!("a line") };
    let (head, command) = line.split_once("] ").expect("an address in brackets");
    let (time, database) = head.split_once(" [").expect("a time");
    assert!(time.split_once('.').is_some_and(|(_, micros)| micros.len() == 6), "{time}");
    format!("{} {command}", database.split(' ').next().expect("a number"))
}

const MONITORED: &[&str] = &[
    "SET a 1",
    "get a",
    "SELECT 2",
    "GET a",
    "ECHO \"a\\\"b\\\\ \\x01\\x07\\xff\\n\"",
    "GET",
    "FOO secret",
    "ACL SETUSER bob >secret",
    "CONFIG GET maxmemory",
    "AUTH secret",
    "AUTH default secret",
    "HELLO 2 AUTH default secret",
    "MULTI",
    "SET a 2",
    "EXEC",
    "CLIENT SETNAME x",
    "PUBLISH a b",
    "ACL WHOAMI",
    "PING",
];

#[test]
fn monitor_shows_the_commands_of_other_clients_without_passwords() {
    let nodes = Nodes::for_clients("monitor").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let shown = [(nodes.client(1), nodes.client(1)), (redis.client(), redis.client())].map(
        |(mut monitor, mut client)| {
            assert_eq!(run(&mut monitor, "MONITOR"), Reply::ok());
            let mut lines = Vec::new();
            for line in MONITORED {
                client.send(format!("{line}\r\n").as_bytes()).expect("the node reads");
                client.read_reply().expect("a reply");
            }
            while lines.last().is_none_or(|line| line != "2 \"PING\"") {
                lines.push(monitored(&mut monitor));
            }
            assert_eq!(run(&mut monitor, "RESET"), Reply::Status("RESET".to_owned()));
            run(&mut client, "PING");
            assert_eq!(run(&mut monitor, "ECHO last"), Reply::bulk("last"), "there are no more lines");
            lines
        },
    );
    assert!(!shown[0].iter().any(|line| line.contains("secret")), "{shown:?}");
    assert_eq!(shown[0].len(), 15, "{shown:?}");
    assert_eq!(shown[0], shown[1]);
}

/// The values of these fields in the reply to INFO.
fn fields(client: &mut Client, section: &str, names: &[&str]) -> Vec<String> {
    let Reply::Bulk(text) = client.run(&["INFO", section]) else { panic!("a text") };
    let text = String::from_utf8_lossy(&text).into_owned();
    let value =
        |name: &&str| text.lines().find_map(|line| line.strip_prefix(&format!("{name}:"))).map(str::to_owned);
    names.iter().map(|name| value(name).unwrap_or_else(|| "missing".to_owned())).collect()
}

const READS: &[&str] = &[
    "GET a",
    "SET a 1",
    "GET a",
    "MGET a b a",
    "EXISTS a b",
    "TTL a",
    "TYPE b",
    "INCR a",
    "GETSET a 1",
    "GETEX a",
    "GETDEL a",
    "GETDEL a",
    "SETNX a 1",
    "STRLEN a",
    "HSET h f v",
    "HGET h f",
    "HGET h g",
    "HGET x y",
    "HGETALL h",
    "HMGET h a b",
    "SADD s a b",
    "SADD t a",
    "SINTER s t",
    "SUNION s t x",
    "SMEMBERS s",
    "ZADD z 1 a 2 b",
    "ZRANGE z 0 -1",
    "ZSCORE z a",
    "RPUSH l a",
    "LRANGE l 0 -1",
    "LLEN l",
    "OBJECT ENCODING l",
    "GETBIT a 1",
    "DBSIZE",
    "KEYS *",
    "SCAN 0",
    "HSCAN h 0",
    "GEOADD g 1 1 a",
    "GEOPOS g a",
    "GEODIST g a a",
    "GEOSEARCH g FROMMEMBER a BYRADIUS 1 m",
    "GEORADIUS g 1 1 1 m",
    "DEL a",
    "SET e 1 PX 1",
];

#[test]
fn hits_and_expired_keys_are_counted_as_in_redis() {
    // A follower does not count a write that changes nothing, because only the leader executes it.
    let nodes = Nodes::new("hits", 1).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let (mut theirs, mut ours) = (redis.client(), nodes.client(1));
    let names = ["keyspace_hits", "keyspace_misses"];
    run(&mut ours, "GET a");
    let _ = [&mut theirs, &mut ours].map(|client| run(client, "CONFIG RESETSTAT"));
    for line in READS {
        let _ = [&mut theirs, &mut ours].map(|client| run(client, line));
        let counts = [&mut theirs, &mut ours].map(|client| fields(client, "stats", &names));
        assert_eq!(counts[0], counts[1], "{line}: Redis has the first");
    }
    for client in [&mut theirs, &mut ours] {
        wait_until("the key expires", || fields(client, "stats", &["expired_keys"]) == ["1"]);
    }
}

const ERRORS: &[&str] = &[
    "SET a b",
    "GET",
    "FOO",
    "LPUSH a b",
    "INCR a",
    "INCR a",
    "SET a b XX YY",
    "SELECT 99",
    "MULTI",
    "INCR a",
    "EXEC",
    "MULTI",
    "FOO",
    "EXEC",
    "CLIENT KILL x",
    "CLIENT PAUSE",
    "WATCH",
    "CONFIG SET a b",
];

#[test]
fn errors_are_counted_as_in_redis() {
    let nodes = Nodes::for_clients("errors").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let counts = [redis.client(), nodes.client(1)].map(|mut client| {
        run(&mut client, "CONFIG RESETSTAT");
        ERRORS.iter().for_each(|line| drop(run(&mut client, line)));
        let commands =
            ["get", "lpush", "set", "select", "client|kill", "client|pause", "watch", "config|set", "exec"];
        let names = commands.map(|name| format!("cmdstat_{name}"));
        let rows = fields(&mut client, "commandstats", &names.each_ref().map(String::as_str));
        let errors = |row: &String| row.split_once(",rejected_calls=").map(|(_, rest)| rest.to_owned());
        let codes = ["errorstat_ERR", "errorstat_WRONGTYPE", "errorstat_EXECABORT"];
        let totals = [
            fields(&mut client, "stats", &["total_error_replies"]),
            fields(&mut client, "errorstats", &codes),
        ];
        (rows.iter().map(errors).collect::<Vec<_>>(), totals)
    });
    assert_eq!(counts[0], counts[1], "Redis has the first");
}

#[test]
fn a_snapshot_can_be_requested() {
    let nodes = Nodes::for_clients("bgsave").started();
    let mut client = nodes.client(1);
    let snapshots = || nodes.info(1, "rdb_changes_since_last_save").parse::<u64>().expect("a number");
    assert_eq!(run(&mut client, "SET a 1"), Reply::ok());
    assert!(snapshots() > 0);
    // The node itself can add log entries after the first snapshot.
    wait_until("there is a snapshot of everything", || {
        assert_eq!(run(&mut client, "BGSAVE"), Reply::Status("Background saving started".to_owned()));
        snapshots() == 0
    });
    let saved = nodes.info(1, "rdb_last_save_time").parse().expect("a number");
    assert_eq!(run(&mut client, "LASTSAVE"), Reply::Integer(saved));
}
