//! Requests that are generated from the table of commands, with the replies of Redis 8.8 in RESP3.
//!
//! One test asks a running Redis. The other reads `redis-8.8.txt`, and needs no server. The first line of
//! that file is the time; each other line has a request in JSON, `-->` and the reply. To record it again:
//!
//! ```text
//! RECORD_REPLIES=1 cargo test --test commands generated_requests
//! ```
//!
//! Redis executes all requests in one transaction, during which its clock stands still. Our store gets the
//! same time, so times to live and the ids in streams are compared exactly. No key expires.

use std::collections::BTreeSet;
use std::{env, fs};

use quorate_base::prng::Prng;
use quorate_commands::{Flags, generator};
use quorate_store::{ClusterTime, Value};

use super::known_differences::{comparable, is_avoided};
use super::servers::{Server, with_server};
use super::{Ours, Redis, setting, words};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/commands/redis_difference/redis-8.8.txt");
const RECORDED_REQUESTS: usize = 5_000;

/// The absolute times in requests are close to this one, in the year 2096.
const FUTURE: ClusterTime = ClusterTime(4_000_000_000_000);

type Request = Vec<Vec<u8>>;

#[test]
fn replies_equal_those_recorded_from_redis() {
    let text = fs::read_to_string(FILE).unwrap();
    let succeeded = compare(&text.lines().collect::<Vec<_>>());
    assert!(succeeded > 180, "only {succeeded} commands have succeeded");
}

#[test]
fn generated_requests_get_the_replies_of_redis() {
    with_server(Server::Redis88, |server| {
        let mut redis = Redis::start(server, "generated");
        let requests = generate(&mut redis);
        let lines = record(&mut redis, &requests);
        if env::var_os("RECORD_REPLIES").is_some() {
            fs::write(FILE, lines[..=RECORDED_REQUESTS].join("\n") + "\n").unwrap();
        }
        compare(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    });
}

/// Requests for all commands of the store that Redis has, too.
fn generate(redis: &mut Redis) -> Vec<Request> {
    let (mut ours, mut prng) = (Ours::like(Server::Redis88), Prng::new(setting("REDIS_DIFFERENCE_SEED", 1)));
    let mut commands = generator::store_commands(ours.store.version());
    commands.retain(|it| redis.ask(&words(&["command", "info", it.name])) != Value::Array(vec![Value::Nil]));
    ours.ask_at(FUTURE, &words(&["flushall"]));
    let (mut requests, count) = (Vec::new(), setting("REDIS_DIFFERENCE_STEPS", 20_000));
    while (requests.len() as u64) < count {
        let command = prng.pick(&commands);
        let per_mille = match command.name {
            "flushall" | "flushdb" | "swapdb" => 30,
            _ if command.flags.has(Flags::DENYOOM) => 1_000,
            _ => 400,
        };
        if !prng.chance(per_mille) {
            continue;
        }
        let request = generator::request(command, &ours.store, &mut prng);
        let text = as_text(&request);
        // With this time, a key would expire in this store, but not in those that are compared.
        let expires = [FUTURE.0, FUTURE.0 / 1_000].iter().any(|time| text.contains(&time.to_string()));
        if expires || is_avoided(&text, &mut |read| ours.ask_at(FUTURE, &words(read))) {
            continue;
        }
        ours.ask_at(FUTURE, &request);
        requests.push(request);
    }
    requests
}

/// Executes the requests in Redis, and returns the lines for the file.
fn record(redis: &mut Redis, requests: &[Request]) -> Vec<String> {
    for line in ["hello 3", "multi", "psetex clock 1 x", "pexpiretime clock", "del clock"] {
        redis.ask(&words(&line.split(' ').collect::<Vec<_>>()));
    }
    for part in requests.chunks(100) {
        part.iter().for_each(|request| redis.connection.send(request));
        for request in part {
            assert_eq!(redis.connection.answer(), Value::Text("QUEUED".into()), "{:?}", as_text(request));
        }
    }
    let all = redis.ask(&words(&["exec"]));
    let Some([_, Value::Integer(expiry), _, replies @ ..]) = all.elements() else { panic!("{all:?}") };
    assert_eq!(replies.len(), requests.len());
    let lines = requests.iter().zip(replies).map(|(request, reply)| line(request, reply.clone()));
    [(expiry - 1).to_string()].into_iter().chain(lines).collect()
}

/// Executes the requests of these lines in our store. Returns how many different commands have succeeded.
fn compare(lines: &[&str]) -> usize {
    let (mut ours, time) = (Ours::like(Server::Redis88), ClusterTime(lines[0].parse().unwrap()));
    let (mut succeeded, mut differences) = (BTreeSet::new(), Vec::new());
    for (number, expected) in (2..).zip(&lines[1..]) {
        let text: Vec<String> = serde_json::from_str(expected.split_once(" --> ").unwrap().0).unwrap();
        let request: Request =
            text.iter().map(|word| word.chars().map(|it| u8::try_from(it).unwrap()).collect()).collect();
        let reply = ours.ask_at(time, &request);
        if !matches!(reply, Value::Error(_)) {
            succeeded.insert(text[0].clone());
        }
        let actual = line(&request, reply);
        if actual != *expected && differences.len() < 20 {
            differences.push(format!("line {number}\n   redis {expected}\n   store {actual}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    succeeded.len()
}

/// The words of a request, with a character for each byte.
fn as_text(request: &Request) -> Vec<String> {
    request.iter().map(|word| word.iter().copied().map(char::from).collect()).collect()
}

fn line(request: &Request, reply: Value) -> String {
    let text = as_text(request);
    format!("{} --> {}", serde_json::to_string(&text).unwrap(), shown(&comparable(&text, reply)))
}

/// A reply with the types that it has in RESP3.
fn shown(reply: &Value) -> String {
    let list = |values: &[Value]| values.iter().map(shown).collect::<Vec<_>>().join(" ");
    match reply {
        Value::Okay => "+OK".into(),
        Value::Nil | Value::NilArray => "nil".into(),
        Value::Integer(number) => number.to_string(),
        // Zero has no sign in our sorted sets.
        Value::Double(number) => format!("{:?}", number.get() + 0.0),
        Value::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Text(text) => format!("+{text}"),
        Value::Error(text) => format!("-{text:?}"),
        Value::Array(values) => format!("[{}]", list(values)),
        Value::Set(values) => format!("~[{}]", list(values)),
        Value::Map(values) | Value::PairedMap(values) => format!("{{{}}}", list(values)),
        Value::Pairs(values) => {
            shown(&Value::Array(values.chunks(2).map(|it| Value::Array(it.into())).collect()))
        }
        Value::Boolean(value) => value.to_string(),
        Value::ByProtocol(forms) => shown(Value::for_protocol(forms, true)),
        Value::Encoded(_) | Value::Shared(_) => unreachable!("no command returns such a reply"),
    }
}
