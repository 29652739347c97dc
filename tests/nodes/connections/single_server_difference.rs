//! Compares three nodes as a single server with one Redis 8.8: random commands of several connections, each
//! at another node, with subscriptions, tracking, blocking, and the commands about clients.
//!
//! `SINGLE_SERVER_STEPS` sets the number of commands, and `SINGLE_SERVER_SEED` chooses others.

use std::collections::{BTreeSet, VecDeque};
use std::env;

use quorate_base::prng::Prng;

use super::single_server::{single, started};
use crate::client::{Client, Reply, command};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, wait_until};

/// The connections that only observe, one at each node. They come first.
const OBSERVERS: usize = 3;
const CONNECTIONS: usize = OBSERVERS + 6;

/// The fields of CLIENT LIST that do not describe sockets, buffers or times. `watch` is missing, because
/// Redis stops adding keys once one of them has changed.
const FIELDS: [&str; 11] =
    ["id", "name", "flags", "db", "sub", "psub", "ssub", "multi", "cmd", "redir", "resp"];

/// The commands that need no care. `K` becomes a key, `C` a channel, `P` a pattern, and `N` a number.
const PLAIN: [&str; 30] = [
    "GET K",
    "GET K",
    "MGET K K",
    "SET K N",
    "SET K N",
    "INCR K",
    "DEL K",
    "EXISTS K",
    "WATCH K",
    "UNWATCH",
    "SUBSCRIBE C",
    "UNSUBSCRIBE C",
    "PSUBSCRIBE P",
    "PUNSUBSCRIBE P",
    "SSUBSCRIBE C",
    "SUNSUBSCRIBE C",
    "PUBLISH C N",
    "PUBLISH C N",
    "PUBLISH C N",
    "SPUBLISH C N",
    "PUBSUB NUMSUB C C",
    "PUBSUB SHARDNUMSUB C",
    "PUBSUB NUMPAT",
    "PUBSUB CHANNELS",
    "PUBSUB CHANNELS P",
    "PUBSUB SHARDCHANNELS",
    "CLIENT SETNAME C",
    "CLIENT GETNAME",
    "LPOP queue",
    "SELECT 0",
];

/// One side of a connection.
struct End {
    client: Client,
    /// The published messages since the last comparison.
    messages: Vec<Reply>,
    /// The keys of the invalidations since then.
    outdated: BTreeSet<String>,
}

impl End {
    fn send(&mut self, line: &str) {
        self.client.send(&command(&line.split(' ').collect::<Vec<_>>())).expect("it is connected");
    }

    /// Reads the next reply, and collects the messages before it.
    fn reply(&mut self) -> Reply {
        loop {
            let is_push = self.client.is_push_next().expect("a reply");
            let reply = self.client.read_reply().expect("a reply");
            let (true, Reply::Array(parts)) = (is_push, &reply) else { return reply };
            match (&*parts[0].text(), &parts[1]) {
                ("message" | "pmessage" | "smessage", _) => self.messages.push(reply),
                ("invalidate", Reply::Array(keys)) => self.outdated.extend(keys.iter().map(Reply::text)),
                ("invalidate", _) => self.outdated.extend((0..8).map(|number| format!("key{number}"))),
                // It takes one more message between nodes, so its place among the replies is not fixed.
                ("tracking-redir-broken", _) => {}
                _ => return reply,
            }
        }
    }

    fn run(&mut self, line: &str) -> Reply {
        self.send(line);
        self.reply()
    }
}

/// A connection to quorate, and its counterpart to Redis.
struct Connection {
    ends: [End; 2],
    /// Its place in [`Comparison::ids`].
    number: usize,
    /// If it uses tracking: the number of the connection that gets its invalidations.
    target: Option<usize>,
    /// The keys that were read since the last comparison, by connections whose invalidations it gets.
    read: BTreeSet<String>,
    /// The keys that quorate may have reported after their last read, and Redis has not reported since then.
    /// A node that executes a change late does that. It costs the application one more read.
    reported_early: BTreeSet<String>,
}

struct Comparison {
    nodes: Nodes,
    redis: Redis,
    connections: Vec<Connection>,
    /// The ids of all connections so far, in both servers.
    ids: Vec<[String; 2]>,
    /// The connections that wait in BLPOP, in their order.
    blocked: VecDeque<usize>,
    prng: Prng,
    /// The invalidations that both have sent, and those that only quorate has sent.
    invalidations: (usize, usize),
    messages: usize,
    /// The commands so far, for the report of a failure.
    history: Vec<String>,
}

impl Comparison {
    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.prng.next_u64() % limit as u64).expect("it is small")
    }

    fn connect(&mut self, at: usize) -> Connection {
        let node = u16::try_from(1 + at % 3).expect("it is small");
        let end = |client| End { client, messages: Vec::new(), outdated: BTreeSet::new() };
        let mut ends = [single(&self.nodes, node), self.redis.client()].map(end);
        self.ids.push(ends.each_mut().map(|end| {
            end.run("HELLO 3");
            format!("{:?}", end.run("CLIENT ID"))
        }));
        let (read, reported_early) = Default::default();
        Connection { ends, number: self.ids.len() - 1, target: None, read, reported_early }
    }

    fn fill(&mut self, pattern: &str) -> String {
        let word = |word: &str| match word {
            "K" => format!("key{}", self.below(8)),
            "C" => ["news", "nets", "sport"][self.below(3)].to_owned(),
            // They match different channels, because Redis visits patterns in any order.
            "P" => ["ne*", "*or*"][self.below(2)].to_owned(),
            "N" => self.below(1_000).to_string(),
            _ => word.to_owned(),
        };
        pattern.split(' ').map(word).collect::<Vec<_>>().join(" ")
    }

    /// Sends a command to both servers, and compares the replies. `#` becomes the id of the connection
    /// `other`.
    fn both(&mut self, at: usize, line: &str, other: usize) -> String {
        let number = self.connections[other].number;
        let [found, expected] = [0, 1].map(|side| {
            let reply = self.connections[at].ends[side].run(&line.replace('#', &self.ids[number][side]));
            self.comparable(line, &reply, side)
        });
        assert_eq!(found, expected, "{line} of connection {at}");
        if let Some(target) = self.target_of(at).filter(|_| line.contains("GET ") || line.contains("EXISTS"))
        {
            self.connections[target].read.extend(line.split(' ').skip(1).map(str::to_owned));
        }
        if at >= OBSERVERS {
            self.history.push(format!("{at}: {}", line.replace('#', &format!("#{other}"))));
        }
        found
    }

    /// The open connection that gets the invalidations for a connection.
    fn target_of(&self, at: usize) -> Option<usize> {
        self.connections.iter().position(|it| Some(it.number) == self.connections[at].target)
    }

    /// A reply without the ids, and without an order that Redis does not promise.
    fn comparable(&self, line: &str, reply: &Reply, side: usize) -> String {
        let label = |id: &str| {
            self.ids.iter().rposition(|ids| ids[side] == id).map_or(id.into(), |it| format!("#{it}"))
        };
        let field = |field: &str| match field.split_once('=')? {
            (name @ ("id" | "redir"), id) => Some(format!("{name}={}", label(id))),
            // The others say how tracking is set up, and that this is a Unix socket.
            ("flags", flags) => Some(format!("flags={}", flags.replace(|it| !"Pxbt".contains(it), ""))),
            (name, _) => FIELDS.contains(&name).then(|| field.to_owned()),
        };
        let mut parts: Vec<String> = match reply {
            Reply::Bulk(_) if line.starts_with("CLIENT LIST") || line == "CLIENT INFO" => {
                let text = reply.text();
                let describe = |line: &str| line.split(' ').filter_map(field).collect::<Vec<_>>().join(" ");
                text.trim_start_matches("txt:").lines().map(describe).collect()
            }
            Reply::Array(names) if line.contains("CHANNELS") => names.iter().map(Reply::text).collect(),
            Reply::Integer(id) if line == "CLIENT GETREDIR" => vec![label(&id.to_string())],
            _ => vec![format!("{reply:?}")],
        };
        parts.sort_unstable();
        parts.join("\n")
    }

    /// Waits until all nodes have passed on their messages.
    fn await_messages(&mut self) {
        for connection in &mut self.connections[..OBSERVERS] {
            connection.ends.iter_mut().for_each(|end| drop(end.run("INFO keyspace")));
        }
        (0..OBSERVERS).for_each(|at| drop(self.both(at, "CLIENT LIST", 0)));
    }

    /// Compares the messages since the last call.
    fn compare_messages(&mut self) {
        self.await_messages();
        for at in (OBSERVERS..CONNECTIONS).filter(|at| !self.blocked.contains(at)).collect::<Vec<_>>() {
            self.both(at, "PING", 0);
            let Connection { ends: [ours, theirs], read, reported_early, .. } = &mut self.connections[at];
            theirs.outdated.retain(|key| !reported_early.remove(key) || ours.outdated.contains(key));
            reported_early.extend(std::mem::take(read).intersection(&ours.outdated).cloned());
            self.messages += ours.messages.len();
            assert_eq!(
                std::mem::take(&mut ours.messages),
                std::mem::take(&mut theirs.messages),
                "connection {at}"
            );
            let (found, expected) =
                (std::mem::take(&mut ours.outdated), std::mem::take(&mut theirs.outdated));
            assert!(
                found.is_superset(&expected),
                "connection {at} was told of {found:?}, and not {expected:?}, after\n{}",
                self.history[self.history.len().saturating_sub(500)..].join("\n")
            );
            self.invalidations.0 += expected.len();
            self.invalidations.1 += found.len() - expected.len();
        }
    }

    /// Compares the replies of a connection that was blocked.
    fn end_wait(&mut self, at: usize) {
        self.blocked.retain(|other| *other != at);
        let [found, expected] = self.connections[at].ends.each_mut().map(End::reply);
        assert_eq!(found, expected, "BLPOP of connection {at}");
    }

    fn block(&mut self, at: usize) {
        if self.both(0, "LLEN queue", 0) != "0" || self.blocked.len() == 3 {
            return drop(self.both(at, "LPOP queue", 0));
        }
        for (side, id) in self.ids[self.connections[at].number].clone().iter().enumerate() {
            self.connections[at].ends[side].send("BLPOP queue 0");
            wait_until("the client is blocked", || {
                let line = self.connections[0].ends[side].run(&format!("CLIENT LIST ID {id}")).text();
                line.split(' ').any(|field| field.starts_with("flags=") && field.contains('b'))
            });
        }
        self.blocked.push_back(at);
    }

    fn step(&mut self) {
        let (at, other) = (OBSERVERS + self.below(6), OBSERVERS + self.below(6));
        let at = (OBSERVERS..CONNECTIONS)
            .cycle()
            .skip(at)
            .find(|at| !self.blocked.contains(at))
            .expect("three are free");
        match self.below(200) {
            0..=1 if other != at => {
                self.compare_messages();
                assert_eq!(self.both(at, "CLIENT KILL ID #", other), "1");
                self.blocked.retain(|blocked| *blocked != other);
                self.connections[other] = self.connect(other);
                self.compare_messages();
            }
            // After tracking was turned off, Redis would still report the keys that were read before.
            2..=5 if self.connections[at].target.is_none() => {
                self.compare_messages();
                let options =
                    ["", " REDIRECT #", " BCAST PREFIX key", " REDIRECT # BCAST PREFIX key1"][self.below(4)];
                self.both(at, &format!("CLIENT TRACKING ON{options}"), other);
                let target = if options.contains('#') { other } else { at };
                self.connections[at].target = Some(self.connections[target].number);
            }
            6..=8 => self.compare_messages(),
            9..=14 => self.block(at),
            15..=19 => {
                let line = self.fill("RPUSH queue N");
                self.both(at, &line, 0);
                self.blocked.front().copied().into_iter().for_each(|first| self.end_wait(first));
            }
            20..=23 => {
                let line = ["CLIENT UNBLOCK #", "CLIENT UNBLOCK # ERROR"][self.below(2)];
                if self.both(at, line, other) == "1" {
                    self.end_wait(other);
                }
            }
            24..=33 => {
                let lines = ["LIST", "LIST TYPE pubsub", "LIST TYPE normal", "LIST ID #", "INFO", "GETREDIR"];
                let line = format!("CLIENT {}", lines[self.below(lines.len())]);
                self.both(at, &line, other);
            }
            34..=39 => {
                for pattern in ["MULTI", "INCR K", "PUBLISH C N", "PUBSUB NUMSUB C", "GET K", "EXEC"] {
                    let line = self.fill(pattern);
                    self.both(at, &line, 0);
                }
            }
            _ => {
                let pattern = PLAIN[self.below(PLAIN.len())];
                let line = self.fill(pattern);
                self.both(at, &line, 0);
            }
        }
    }
}

#[test]
fn three_nodes_give_the_replies_and_messages_of_one_redis() {
    let number =
        |name, default| env::var(name).map_or(default, |text| text.parse::<u64>().expect("a number"));
    let nodes = Nodes::new("single-difference", 3).with_election_timeout(10_000);
    let Some(redis) = Redis::start_release(Release::Redis8, &nodes.folder, &[]) else { return };
    let mut comparison = Comparison {
        nodes: started(nodes),
        redis,
        connections: Vec::new(),
        ids: Vec::new(),
        blocked: VecDeque::new(),
        prng: Prng::new(number("SINGLE_SERVER_SEED", 0)),
        invalidations: (0, 0),
        messages: 0,
        history: Vec::new(),
    };
    comparison.connections = (0..CONNECTIONS).map(|at| comparison.connect(at)).collect();
    // The connections that have waited for the start must be gone.
    let count = |end: &mut End| end.run("CLIENT LIST").text().lines().count();
    wait_until("no other client is connected", || {
        comparison.connections[0].ends.each_mut().map(count) == [CONNECTIONS; 2]
    });
    (0..number("SINGLE_SERVER_STEPS", 3_000)).for_each(|_| comparison.step());
    comparison.compare_messages();
    let Comparison { messages, invalidations: (common, further), .. } = comparison;
    eprintln!("{messages} messages, {common} invalidations, and {further} that only quorate has sent");
    assert!(messages > 100 && common > 50 && further <= common / 10);
}
