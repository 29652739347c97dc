//! Executes the same commands in Redis and in our store, and compares the replies.
//!
//! Commands are random, and many arguments are invalid, so that error texts are compared, too. The test
//! compares with each server in `servers` that is installed. `REDIS_DIFFERENCE_STEPS` sets the number of
//! commands for each, `REDIS_DIFFERENCE_SEED` the seed.
//!
//! `generated` covers every command of the store, also without a server. The other modules have templates for
//! what it lacks: invalid syntax, deeper states, RESP2, Redis 7.0 and Valkey. They avoid or ignore these
//! known differences:
//!
//! * limits: values of 1 MiB instead of 512 MiB, keys per command, large offsets of SETRANGE;
//! * INCRBYFLOAT is exact here. Redis uses 64-bit floating-point numbers. Numbers above 10^21 and hexadecimal
//!   numbers are rejected here;
//! * for a missing key, Redis replies nil to GETEX even if an option is not a number;
//! * expiry times in more than 292 million years are rejected a few centuries earlier here;
//! * with OVERFLOW SAT, BITFIELD in Redis replaces numbers close to -2^63 by the maximum, not by the minimum;
//! * in Redis, a client that waits for a list gets nothing if SORT replaces a value of another type by that
//!   list;
//! * in a sorted set with different scores, LIMIT for a range of names (BYLEX) can also skip members outside
//!   of the range in Redis;
//! * a client that waits for several keys gets an element of the first one that a transaction names, even if
//!   the transaction adds elements to another one earlier;
//! * a client that waits for several streams gets the error about the type of one of them at another time;
//! * the last digits of the distances that STOREDIST stores;
//! * GEORADIUSBYMEMBER in Redis ignores an invalid radius if the key does not exist;
//! * SORT in Redis can reject valid numbers (see `has_failed_to_sort`);
//! * unknown types in SCAN, the order of SCAN and KEYS, and the choice of RANDOMKEY.

mod blocking;
mod collections;
mod connections;
mod files;
mod generated;
mod known_differences;
mod notifications;
mod order;
mod redis_8;
mod scripts;
mod servers;
mod settings;
mod streams;
mod strings;

use std::env;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_base::prng::Prng;
use quorate_commands::{Batch, CommandError, Update};
use quorate_store::{ClusterTime, Database, Score, Store, Value};
use quorate_test_support::client;

use client::Reply;
use servers::{Server, with_each_server};

/// A Redis server, which is stopped at the end of the test.
struct Redis {
    child: Child,
    folder: PathBuf,
    connection: Connection,
}

/// The words of a command.
fn words(text: &[impl AsRef<str>]) -> Vec<Vec<u8>> {
    text.iter().map(|word| word.as_ref().as_bytes().to_vec()).collect()
}

/// A connection to Redis.
struct Connection(client::Client);

impl Redis {
    /// Starts Redis. `test` names its folder.
    fn start(server: Server, test: &str) -> Redis {
        Redis::start_with(test, |folder| {
            let mut process = Process::new(server.program());
            process.args(["--port", "0", "--save", "", "--appendonly", "no", "--unixsocket", "s"]);
            process.arg("--dir").arg(folder);
            process
        })
    }

    /// Starts a server with this command, which has to create the socket `s` in its folder.
    fn start_with(test: &str, command: impl FnOnce(&Path) -> Process) -> Redis {
        let name = format!("redis-{test}-{}", std::process::id());
        let folder = env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).expect("a folder for the socket");
        let mut process = command(&folder);
        process.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = process.spawn().expect("the server is installed");
        let connection = Connection::new(&folder.join("s"));
        Redis { child, folder, connection }
    }

    /// Another connection.
    fn connect(&self) -> Connection {
        Connection::new(&self.folder.join("s"))
    }

    fn ask(&mut self, words: &[Vec<u8>]) -> Value {
        self.connection.ask(words)
    }
}

impl Connection {
    /// Connects to a server that may still be starting.
    fn new(socket: &Path) -> Connection {
        for _ in 0..500 {
            if let Ok(client) = client::Client::connect_with_timeout(socket, Duration::from_secs(20)) {
                return Connection(client);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("redis-server does not listen");
    }

    fn ask(&mut self, words: &[Vec<u8>]) -> Value {
        self.send(words);
        self.answer()
    }

    fn send(&mut self, words: &[Vec<u8>]) {
        self.0.send(&client::command(words)).expect("Redis listens");
    }

    fn send_text(&mut self, text: &str) {
        self.0.send(text.as_bytes()).expect("Redis listens");
    }

    fn answer(&mut self) -> Value {
        to_value(self.0.read_reply())
    }
}

/// A reply as the store would return it.
fn to_value(reply: io::Result<Reply>) -> Value {
    let all = |elements: Vec<Reply>| elements.into_iter().map(Ok).map(to_value).collect();
    match reply {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            Value::Text("the connection is closed".into())
        }
        Err(error) => panic!("no reply: {error}"),
        Ok(Reply::Status(text)) if text == "OK" => Value::Okay,
        Ok(Reply::Status(text)) => Value::Text(text.into()),
        Ok(Reply::Error(text)) => Value::Error(text.into()),
        Ok(Reply::Integer(number)) => Value::Integer(number),
        Ok(Reply::Double(text)) => Value::Double(text.parse().ok().and_then(Score::new).expect("a number")),
        Ok(Reply::Bulk(bytes)) => Value::Bytes(bytes.into()),
        Ok(Reply::Nil) => Value::Nil,
        Ok(Reply::Array(elements)) => Value::Array(all(elements)),
        Ok(Reply::Set(elements)) => Value::Set(all(elements)),
        Ok(Reply::Map(elements)) => Value::Map(all(elements)),
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

fn now() -> ClusterTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970");
    ClusterTime(u64::try_from(since.as_millis()).expect("before the end of time"))
}

/// Our store, and the database that was selected.
struct Ours {
    store: Store,
    database: Database,
}

impl Ours {
    /// An empty store with the cluster version that behaves like a server.
    fn like(server: Server) -> Ours {
        let mut store = Store::default();
        store.activate(server.cluster_version());
        Ours { store, database: Database::default() }
    }

    /// The reply to a command, which is encoded and decoded as for the log.
    fn ask(&mut self, words: &[Vec<u8>]) -> Value {
        self.ask_at(now(), words)
    }

    /// Like `ask`, at a certain time.
    fn ask_at(&mut self, now: ClusterTime, words: &[Vec<u8>]) -> Value {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let command = match quorate_commands::find(&words) {
            Ok(command) => command,
            Err(CommandError(error)) => return Value::Error(error),
        };
        if command.name == "select" {
            return match quorate_commands::to_database(words[1]) {
                Ok(database) => {
                    self.database = database;
                    Value::Okay
                }
                Err(CommandError(error)) => Value::Error(error),
            };
        }
        if command.name == "acl|setuser"
            && let Err(error) =
                quorate_commands::check_rules(self.store.users(), self.store.version(), &words[2..])
        {
            return error.into();
        }
        let mut batch = Batch::default();
        batch.select(self.database);
        batch.push(command, command.arguments(&words)).expect("it is short");
        self.apply(now, &Batch::one(&["_expire"]));
        if batch.is_read_only() {
            return quorate_commands::read(&self.store, &batch.commands().next().expect("one command"));
        }
        let unlogged = quorate_commands::replies_without_change(&self.store, &batch).pop();
        let reply = self.apply(now, &batch);
        assert!(unlogged.is_none_or(|unlogged| unlogged == reply), "without a log entry, {batch:?} differs");
        reply
    }

    /// Applies a log entry with one command, and returns the reply.
    fn apply(&mut self, now: ClusterTime, batch: &Batch) -> Value {
        let entry = Update::encode(now, None, batch);
        quorate_commands::apply(&mut self.store, &Update::decode(&entry).expect("it was just encoded"))
            .remove(0)
    }
}

/// Whether our result may differ, because it has more digits than Redis keeps, or the argument was
/// hexadecimal.
fn is_beyond_us(name: &str, theirs: &Value, ours: &Value) -> bool {
    const DIGITS_KEPT: usize = 18;
    let long = matches!(theirs, Value::Bytes(digits) if digits.len() > DIGITS_KEPT);
    name == "incrbyfloat" && (long || matches!((theirs, ours), (Value::Bytes(_), Value::Error(_))))
}

/// Whether only Redis rejects the numbers of SORT. It does not reset `errno`, so it can reject valid numbers
/// after a command with a number that is too large.
fn has_failed_to_sort(theirs: &Value, ours: &Value) -> bool {
    matches!(theirs, Value::Error(text) if text.contains("scores can't be converted"))
        && !matches!(ours, Value::Error(_))
}

/// A command that deletes the key in which SORT has stored its result.
fn delete_result(sort: &[String]) -> Vec<Vec<u8>> {
    let destination = sort.iter().skip_while(|word| *word != "STORE").nth(1);
    words(&["del", destination.map_or("", |key| key)])
}

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Rules for a user: valid ones, and some that are refused.
const RULES: &[&str] = &[
    "(+get ~a*)",
    "(+@read %R~b*)",
    "(+@write ~b1 -flushall)",
    "(+mget ~a1 ~b1)",
    "(allkeys allcommands -@dangerous)",
    "(+@all -get)",
    "(on)",
    ")",
    "()",
    "clearselectors",
    "reset",
    "-debug",
    "+eval",
    "+@all",
    "-@all",
    "+@read",
    "-@read",
    "+@write",
    "-@write",
    "+@dangerous",
    "-@dangerous",
    "+@keyspace",
    "-@keyspace",
    "+@string",
    "+@fast",
    "-@fast",
    "+@slow",
    "+@connection",
    "-@connection",
    "+@transaction",
    "+@admin",
    "-@admin",
    "+@bitmap",
    "+@hash",
    "+get",
    "-get",
    "+set",
    "-set",
    "+config|get",
    "+config",
    "-config",
    "+client|id",
    "-client",
    "+@nosuch",
    "+nosuch",
    "+config|nosuch",
    "+",
    "allcommands",
    "nocommands",
    "allkeys",
    "resetkeys",
    "~*",
    "~a*",
    "%R~b*",
    "%W~b*",
    "%RW~b1",
    "%r~*",
    "%~x",
    "%X~x",
    "~",
    "&x",
    "&*",
    "allchannels",
    "resetchannels",
    "on",
    "off",
    "nopass",
    "resetpass",
    "reset",
    "foo",
    "ON",
    "+GET",
    "-@ALL",
];

/// Commands that the user might execute.
const ATTEMPTS: &[&str] = &[
    "get a1",
    "get b1",
    "set a1 x",
    "set b1 x",
    "set b1 x GET",
    "set b1 x EX 9",
    "getdel b1",
    "getset b1 x",
    "getex b1",
    "mget a1 b1",
    "mset a1 x b1 x",
    "msetnx b1 x",
    "copy a1 b1",
    "copy b1 a1",
    "rename b1 a1",
    "del a1 b1",
    "unlink b1",
    "exists b1",
    "strlen b1",
    "append b1 x",
    "incr b1",
    "incrby b1 2",
    "setrange b1 0 x",
    "getrange b1 0 1",
    "setbit b1 0 1",
    "getbit b1 0",
    "bitcount b1",
    "lcs a1 b1",
    "sort a1 store a1 store b1",
    "sort a1 by store store b1",
    "expire b1 9",
    "persist b1",
    "ttl b1",
    "type b1",
    "touch b1",
    "keys *",
    "scan 0",
    "randomkey",
    "dbsize",
    "flushall",
    "flushdb",
    "info",
    "config get x",
    "config set x y",
    "config help",
    "client id",
    "client list",
    "client kill x",
    "ping",
    "echo x",
    "time",
    "role",
    "wait 0 0",
    "multi",
    "exec",
    "discard",
    "watch b1",
    "unwatch",
    "acl whoami",
    "acl list",
    "acl cat",
    "acl setuser x",
    "auth x",
    "hello",
    "quit",
    "reset",
    "select 0",
    "swapdb 0 1",
    "move b1 1",
    "command",
    "command count",
    "slowlog get",
    "latency latest",
    "shutdown",
    "cluster info",
    "readonly",
    "asking",
    "nosuch",
    "get",
];

/// Removes the flags from the reply to ACL LIST that only some servers show by default.
fn without_default_flags(reply: Value) -> Value {
    match reply {
        Value::Array(lines) => Value::Array(lines.into_iter().map(without_default_flags).collect()),
        Value::Bytes(line) => {
            let line = String::from_utf8_lossy(&line).replace(" sanitize-payload", "").replace(" alldbs", "");
            Value::bytes(line.as_bytes())
        }
        other => other,
    }
}

#[test]
fn permissions_equal_those_of_redis() {
    with_each_server(compare_permissions);
}

fn compare_permissions(server: Server) {
    let mut redis = Redis::start(server, "users");
    let (mut store, seed) = (Ours::like(server), setting("REDIS_DIFFERENCE_SEED", 1));
    let mut prng = Prng::new(seed);
    let mut differences = std::collections::BTreeSet::new();
    let mut compare = |line: &str| {
        let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let (theirs, ours) =
            (without_default_flags(redis.ask(&words)), without_default_flags(store.ask(&words)));
        if !server.agrees(&theirs, &ours) {
            differences.insert(format!("{line}\n   redis {theirs:?}\n   store {ours:?}"));
        }
    };
    for _ in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) / 20 {
        let rules: Vec<&str> = (0..1 + prng.place(3)).map(|_| RULES[prng.place(RULES.len())]).collect();
        compare(&format!("acl setuser alice {}", rules.join(" ")));
        for _ in 0..10 {
            compare(&format!("acl dryrun alice {}", ATTEMPTS[prng.place(ATTEMPTS.len())]));
        }
    }
    for line in [
        "acl users",
        "acl deluser default",
        "acl setuser >bob",
        "acl deluser alice bob >bob",
        "acl list",
        "acl getuser alice",
    ] {
        compare(line);
    }
    let shown: Vec<String> = differences.iter().take(40).cloned().collect();
    assert!(differences.is_empty(), "seed {seed}, {} differences\n{}", differences.len(), shown.join("\n"));
}
