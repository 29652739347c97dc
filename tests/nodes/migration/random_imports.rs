//! Imports from Redis 7.0, Redis 8.8 and Valkey 9.1 after random commands from the list of each server. An
//! import must end with equal data, or fail and name what is missing.
//!
//! `IMPORT_RUNS` sets the number of runs of each test, and `IMPORT_SEED` the seed of the first one.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use quorate_base::prng::Prng;

use super::documented_commands::{Writer, elements, field, text};
use super::follower::{Follower, SOURCE_OPTIONS, await_copy, switch};
use super::random_commands::DATABASES;
use crate::backups::backup::program;
use crate::client::{Client, Reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::Nodes;

/// The number of commands between two restarts.
const COMMANDS_PER_ROUND: usize = 1_000;

/// Commands and options that quorate lacks and cannot translate. With `BY`, SORT can have another result.
const NOT_COPIED: [&str; 8] =
    ["ardel", "ardelrange", "arinsert", "armset", "arring", "arseek", "arset", "BY"];

/// A description of each key and library, by its database and name.
type Content = BTreeMap<(&'static str, String), String>;

/// An expiry time, in units that are much longer than the errors of clocks. The tests use no times near the
/// end of a unit.
fn rounded(expires_at: &Reply, start: i64) -> i64 {
    match expires_at {
        Reply::Integer(time @ 4_000_000_000_000..) => (time + 1_800_000) / 3_600_000,
        Reply::Integer(time @ 0..) => (time - start + 5_000_000) / 10_000_000,
        _ => -1,
    }
}

/// The entries and groups of a stream, as far as a replica knows them.
fn stream(client: &mut Client, key: &str) -> String {
    let last_id = field(&client.run(&["XINFO", "STREAM", key]), "last-generated-id").cloned();
    let mut description = format!("{last_id:?} {:?}", client.run(&["XRANGE", key, "-", "+"]));
    for group in elements(&client.run(&["XINFO", "GROUPS", key])) {
        let name = text(field(group, "name").expect("a name"));
        let pending = client.run(&["XPENDING", key, &name, "-", "+", "1000000"]);
        let pending: Vec<_> = elements(&pending).iter().map(|entry| &elements(entry)[..2]).collect();
        description += &format!(" {name} {:?} {pending:?}", field(group, "last-delivered-id"));
    }
    description
}

/// Describes the value of a key with ordinary commands, unlike `--switch`.
fn value(client: &mut Client, key: &str, start: i64) -> String {
    let mut list = |words: &[&str]| elements(&client.run(words)).iter().map(text).collect::<Vec<_>>();
    let (members, fields) = (list(&["SMEMBERS", key]), list(&["HGETALL", key]));
    let scores = list(&["ZRANGE", key, "0", "-1", "WITHSCORES"]);
    let mut parts: Vec<String> = match &*text(&client.run(&["TYPE", key])) {
        "string" => match (client.run(&["GET", key]), client.run(&["PFCOUNT", key, "nothing"])) {
            (Reply::Bulk(bytes), Reply::Integer(count)) if bytes.starts_with(b"HYLL") => {
                vec![format!("{count} counted")]
            }
            (bytes, _) => vec![format!("{bytes:?}")],
        },
        "list" => vec![format!("{:?}", client.run(&["LRANGE", key, "0", "-1"]))],
        "set" => members,
        "zset" => {
            // The last digits of distances differ.
            let score = |pair: &[String]| pair[1].parse::<f64>().expect("a score") + 0.0;
            scores.chunks(2).map(|pair| format!("{} {:.3}", pair[0], score(pair))).collect()
        }
        "hash" => {
            let describe = |pair: &[String]| {
                let times = client.run(&["HPEXPIRETIME", key, "FIELDS", "1", &pair[0]]);
                format!("{pair:?} {}", rounded(elements(&times).first().unwrap_or(&Reply::Nil), start))
            };
            fields.chunks(2).map(describe).collect()
        }
        "stream" => vec![stream(client, key)],
        other => vec![format!("the type {other}")],
    };
    parts.sort();
    format!("{parts:?} {}", rounded(&client.run(&["PEXPIRETIME", key]), start))
}

/// `start` is the Unix time in milliseconds at which the run began.
fn content(client: &mut Client, start: i64) -> Content {
    let mut content = Content::new();
    for database in DATABASES {
        client.run(&["SELECT", database]);
        for key in elements(&client.run(&["KEYS", "*"])).iter().map(text) {
            let value = value(client, &key, start);
            // All fields of a hash can have expired.
            if !value.starts_with("[] ") {
                content.insert((database, key), value);
            }
        }
    }
    for library in elements(&client.run(&["FUNCTION", "LIST", "WITHCODE"])) {
        let [name, code] =
            ["library_name", "library_code"].map(|name| text(field(library, name).expect("a field")));
        content.insert(("functions", name), code);
    }
    content
}

/// One source, one cluster, and the imports between them.
struct Run {
    nodes: Nodes,
    redis: Redis,
    name: String,
    start: i64,
    /// Whether the source only gets commands that can be copied.
    must_succeed: bool,
}

impl Run {
    /// Sends commands while the cluster follows. Restarts both sides, and interrupts their connection.
    fn follow(&mut self, seed: u64) -> Follower {
        let (mut source, mut prng) = (self.redis.client(), Prng::new(seed));
        let mut writer = Writer::new(&mut source, seed, if self.must_succeed { &NOT_COPIED } else { &[] });
        writer.write(&mut source, COMMANDS_PER_ROUND);
        let mut follower = Follower::start(&self.nodes, "unix:redis");
        let restart_at = prng.below(2);
        for round in 0..4 {
            writer.write(&mut source, COMMANDS_PER_ROUND);
            if round == restart_at {
                self.redis.restart();
                source = self.redis.loaded_client();
            }
            if round == 2 {
                // The remaining commands must not arrive in a snapshot.
                await_copy(&self.nodes, &mut source);
                writer.write(&mut source, COMMANDS_PER_ROUND);
                source.run(&["CLIENT", "KILL", "TYPE", "replica"]);
            }
            thread::sleep(Duration::from_millis(prng.below(100)));
            drop(follower);
            follower = Follower::start(&self.nodes, "unix:redis");
        }
        writer.write(&mut source, COMMANDS_PER_ROUND);
        let (accepted, choices) = (writer.accepted.len(), writer.choices());
        println!("{}: {} commands; {accepted} of {choices} kinds were accepted", self.name, writer.sent);
        assert!(accepted * 10 >= choices * 9, "only {:?} were accepted", writer.accepted);
        // Short times to live end.
        thread::sleep(Duration::from_millis(50));
        await_copy(&self.nodes, &mut source);
        follower
    }

    /// Checks the result of an import, and empties the cluster.
    fn check(&self, what: &str, (code, output): (Option<i32>, String)) {
        let mut cluster = self.nodes.client(1);
        let (expected, found) =
            (content(&mut self.redis.client(), self.start), content(&mut cluster, self.start));
        let name = format!("{}, {what}", self.name);
        println!("{name}: exit code {code:?}, {} keys and libraries", expected.len());
        assert!(code == Some(0) || output.contains("\nnot copied: "), "{name}: {output}");
        let differs = |key: &&(&str, String)| expected.get(key) != found.get(key);
        for key in expected.keys().chain(found.keys()).filter(differs) {
            // A key that is computed from a missing one differs, too. Only --switch sees that.
            let is_named = output.contains(&format!("{:?}", key.1)) || what == "appendonlydir";
            let (expected, found) = (expected.get(key), found.get(key));
            assert!(
                code == Some(1) && is_named && !self.must_succeed,
                "{name}: {key:?} is {found:?}, not {expected:?}: {output}"
            );
        }
        assert!(code == Some(0) || code == Some(1) && !self.must_succeed, "{name}: {code:?}: {output}");
        cluster.run(&["FLUSHALL"]);
        cluster.run(&["FUNCTION", "FLUSH"]);
    }
}

fn run(release: Release, seed: u64, must_succeed: bool) {
    let nodes = Nodes::for_clients("random-import").started();
    let options = [&SOURCE_OPTIONS[..], &["--appendonly", "yes", "--appendfsync", "no"]].concat();
    let Some(redis) = Redis::start_release(release, &nodes.folder, &options) else { return };
    let seconds = text(&elements(&redis.client().run(&["TIME"]))[0]);
    let start = seconds.parse::<i64>().expect("a time") * 1_000;
    let mut run = Run { nodes, redis, name: format!("{release:?}, seed {seed}"), start, must_succeed };
    let follower = run.follow(seed);
    let switched = switch(&run.nodes, "unix:redis", &[]);
    if switched.0 != Some(0) {
        // The comparison of this test needs the real expiry times.
        assert_eq!(switch(&run.nodes, "unix:redis", &["--force"]).0, Some(1), "{switched:?}");
    }
    let (code, log) = follower.finish(&run.nodes);
    run.redis.client().run(&["CLIENT", "UNPAUSE"]);
    run.check("--switch", switched.clone());
    assert_eq!(code, switched.0, "{log}");
    assert_eq!(run.redis.client().run(&["SAVE"]), Reply::ok());
    for source in [&["appendonlydir"][..], &["dump.rdb"], &["--from", "unix:redis"]] {
        run.check(source[0], program(&run.nodes, &[&["import", "--connect", "unix:c1"], source].concat()));
    }
}

/// Each seed has a run with the commands that can be copied, and one with all commands.
fn runs(release: Release) {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = setting("IMPORT_SEED", 1);
    for seed in first..first + setting("IMPORT_RUNS", 1) {
        run(release, seed, true);
        run(release, seed, false);
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn random_commands_of_redis_7_are_copied_or_reported() {
    runs(Release::Redis7);
}

#[test]
fn random_commands_of_redis_8_are_copied_or_reported() {
    runs(Release::Redis8);
}

#[test]
fn random_commands_of_valkey_9_are_copied_or_reported() {
    runs(Release::Valkey9);
}
