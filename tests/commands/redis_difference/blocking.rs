//! Several clients that wait for elements: both servers must serve the same client with the same element.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Update};
use quorate_store::{BlockedId, BlockingEvent, Database, Store, Value};

use super::servers::{Server, with_each_server};
use super::{Connection, Redis, now, setting, words};

/// The number of clients.
const CLIENTS: u64 = 6;

/// A capital letter stands for a random key, which has the type that its commands need most of the time.
const WAITING: &[&str] = &[
    "blpop K K 0",
    "blpop K 0",
    "blpop sorted K 0",
    "brpop K K K 0",
    "blmove K K LEFT RIGHT 0",
    "blmove K K right left 0",
    "brpoplpush K K 0",
    "blmpop 0 2 K K LEFT COUNT 2",
    "blmpop 0 1 K right",
    "bzpopmin K Z 0",
    "bzpopmax Z 0",
    "bzmpop 0 2 Z K MIN COUNT 2",
    "xread BLOCK 0 STREAMS S $",
    "xread COUNT 1 BLOCK 0 STREAMS S S $ 0-0",
    "xread BLOCK 0 STREAMS S S $ 2-0",
    "xreadgroup GROUP g1 c1 BLOCK 0 STREAMS S >",
    "xreadgroup GROUP g1 c2 COUNT 1 BLOCK 0 STREAMS S >",
    "xreadgroup GROUP g2 c1 NOACK BLOCK 0 STREAMS S >",
    "xreadgroup GROUP g1 c1 BLOCK 0 STREAMS s t > >",
    "xreadgroup GROUP g1 c3 BLOCK 0 STREAMS S 0",
];

const FILLING: &[&str] = &[
    "rpush K 1",
    "lpush K 1 2 3",
    "rpush K a b",
    "zadd Z 1 a 2 b 3 c",
    "zadd K 5 x",
    "rename K K",
    "copy K K",
    "lmove K K LEFT RIGHT",
    // Only lists are stored there (see the known differences).
    "sort K ALPHA STORE sorted",
    "set K text",
    "del K Z",
    "del K K sorted",
    "del K K K",
    "lpop K",
    "xadd S 1-* f v",
    "xadd S 1-* f v",
    "xadd S 1-* f v",
    "xadd S 2-* f v",
    "xadd K 1-* f v",
    "xgroup create S g1 $ MKSTREAM",
    "xgroup create S g1 0 MKSTREAM",
    "xgroup create S g2 $ MKSTREAM",
    "xgroup destroy S g1",
    "xgroup setid S g1 0",
    "xack S g1 1-0 1-1 1-2 1-3",
    "xpending S g1",
    "xlen S",
    "set S text",
    "del S",
    "rename S S",
    "copy S S REPLACE",
    "flushall",
];

fn command(prng: &mut Prng, choices: &[&str]) -> Vec<String> {
    let word = |word: &str, prng: &mut Prng| match word {
        "K" => prng.pick(&["a", "b", "c"]).to_owned(),
        "Z" => prng.pick(&["z", "y"]).to_owned(),
        "S" => prng.pick(&["s", "t"]).to_owned(),
        other => other.to_owned(),
    };
    prng.pick(choices).split(' ').map(|it| word(it, prng)).collect()
}

/// A batch of one command.
fn batch(text: &[String]) -> Batch {
    let words: Vec<&[u8]> = text.iter().map(String::as_bytes).collect();
    let command = quorate_commands::find(&words).expect("a valid command");
    let mut batch = Batch::default();
    batch.push(command, command.arguments(&words)).expect("it is short");
    batch
}

/// Our store. Client and request have the same number.
struct Ours(Store);

impl Ours {
    /// Executes a log entry. Returns its reply, and those of clients that were served; `None` if one waits.
    fn apply(&mut self, batch: &Batch) -> (Value, Vec<(u64, Option<Value>)>) {
        let entry = Update::encode(now(), None, batch);
        let mut replies =
            quorate_commands::apply(&mut self.0, &Update::decode(&entry).expect("it was just encoded"));
        let reply = replies.remove(0);
        let events = self.0.blocked_mut().take_events().into_iter().map(|(id, event)| match event {
            BlockingEvent::Executed => (id.request, Some(reply.clone())),
            BlockingEvent::Blocked => (id.request, None),
            BlockingEvent::Served(value) => (id.request, Some(value)),
            BlockingEvent::Removed(_) => (id.request, Some(Value::Nil)),
        });
        let events = events.collect();
        (reply, events)
    }
}

/// Waits until Redis has this number of blocked clients.
fn await_blocked(redis: &mut Redis, count: usize) -> bool {
    let line = format!("blocked_clients:{count}\r\n");
    (0..1_000).any(|_| {
        let Value::Bytes(info) = redis.ask(&words(&["info", "clients"])) else { return false };
        let is_reached = String::from_utf8_lossy(&info).contains(&line);
        if !is_reached {
            thread::sleep(Duration::from_millis(1));
        }
        is_reached
    })
}

#[test]
fn clients_are_served_in_the_order_of_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let mut redis = Redis::start(server, "blocking");
    let seed = setting("REDIS_DIFFERENCE_SEED", 1);
    let (mut prng, mut store) = (Prng::new(seed), Ours(super::Ours::like(server).store));
    let mut connections: BTreeMap<u64, Connection> = (0..CLIENTS).map(|id| (id, redis.connect())).collect();
    let mut blocked: Vec<u64> = Vec::new();
    // The last command with which each client has waited.
    let mut waiting: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for step in 0..setting("REDIS_DIFFERENCE_STEPS", 8_000) / 10 {
        let free: Vec<u64> = (0..CLIENTS).filter(|id| !blocked.contains(id)).collect();
        let is_waiting = free.len() > 1 && prng.chance(500);
        let client = free[prng.place(free.len())];
        let mut log = format!("seed {seed}, step {step}, blocked {blocked:?}, client {client}: ");
        // No key of a client that waits for several streams gets another type (see the known differences).
        let keeps_types = blocked.iter().any(|id| reads_several_streams(&waiting[id]));
        let may_change_type =
            |text: &&str| ["set S", "rename S", "copy S"].iter().any(|it| text.starts_with(it));
        // In Redis, XGROUP SETID does not serve the consumers that wait.
        let has_consumers = blocked.iter().any(|id| waiting[id][0] == "xreadgroup");
        let differs = |text: &&str| {
            keeps_types && may_change_type(text) || has_consumers && text.starts_with("xgroup setid")
        };
        let filling: Vec<&str> = FILLING.iter().copied().filter(|text| !differs(text)).collect();
        let (reply, events) = if is_waiting {
            let text = command(&mut prng, WAITING);
            log += &text.join(" ");
            connections.get_mut(&client).expect("it exists").send(&words(&text));
            waiting.insert(client, text.clone());
            let id = BlockedId { node: 1, request: client };
            let (_, events) = store.apply(&quorate_commands::blocking(id, &batch(&text)));
            (None, events)
        } else if let all = [(); 3].map(|()| command(&mut prng, &filling))
            && prng.chance(500)
            && !blocked.iter().any(|id| has_several_keys_of(&waiting[id], &all))
        {
            log += &format!("{all:?}");
            let mut inner = Batch::default();
            all.iter().for_each(|text| inner.append(&batch(text)));
            redis.ask(&words(&["multi"]));
            all.iter().for_each(|text| drop(redis.ask(&words(text))));
            let theirs = redis.ask(&words(&["exec"]));
            let (ours, events) =
                store.apply(&quorate_commands::transaction(&[], &inner).expect("it is short"));
            (Some((theirs, ours)), events)
        } else {
            let text = command(&mut prng, &filling);
            log += &text.join(" ");
            let theirs = redis.ask(&words(&text));
            let (ours, events) = store.apply(&batch(&text));
            (Some((theirs, ours)), events)
        };
        // Shown if the test fails: a difference can have its cause in an earlier step.
        println!("{log}");
        if let Some((theirs, ours)) = reply {
            assert_eq!(simplified(theirs), simplified(ours), "{log}");
        }
        for (id, reply) in events {
            blocked.retain(|other| *other != id);
            match reply {
                None => blocked.push(id),
                Some(ours) => {
                    let theirs = connections.get_mut(&id).expect("it exists").answer();
                    assert_eq!(simplified(theirs), simplified(ours), "{log}: reply to client {id}");
                }
            }
        }
        assert!(await_blocked(&mut redis, blocked.len()), "{log}: now {blocked:?} wait here");
    }
    assert!(store.0.databases().get(Database::default()).len() < 12, "only the keys above exist");
}

/// Whether a transaction names several keys for which a client waits. The client can get the element of
/// another key than in Redis (see the known differences).
fn has_several_keys_of(waiting: &[String], transaction: &[Vec<String>]) -> bool {
    let is_key = |word: &&String| ["a", "b", "c", "y", "z", "s", "t", "sorted"].contains(&word.as_str());
    let awaited: BTreeSet<&String> = waiting.iter().filter(is_key).collect();
    awaited.iter().filter(|key| transaction.iter().flatten().any(|word| word == **key)).count() > 1
}

/// Whether a command is XREAD or XREADGROUP with more than one key.
fn reads_several_streams(command: &[String]) -> bool {
    command.iter().skip_while(|word| *word != "STREAMS").count() > 3
}

/// The form of the reply in RESP2.
fn simplified(value: Value) -> Value {
    super::collections::simplified(value, false)
}
