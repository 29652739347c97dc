//! The loads of `soak`. They accept every reply and lost connections: only the nodes are under test.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_base::prng::Prng;
use quorate_commands::{Flags, generator};
use quorate_store::Store;

use crate::client::{Client, Reply, command};

/// The size of the values that fill the nodes, in bytes.
pub(crate) const VALUE_BYTES: usize = 10_000;

/// A kind of clients.
pub(crate) struct Load {
    pub(crate) name: &'static str,
    /// How many of them run at the same time.
    pub(crate) clients: u64,
    pub(crate) run: fn(&mut Worker),
}

pub(crate) const LOADS: [Load; 8] = [
    Load { name: "overwrite", clients: 3, run: overwrite },
    Load { name: "large-values", clients: 3, run: large_values },
    Load { name: "fill", clients: 1, run: fill },
    Load { name: "generated", clients: 2, run: generated },
    Load { name: "transactions", clients: 1, run: transactions },
    Load { name: "scripts", clients: 1, run: scripts },
    Load { name: "etcd", clients: 1, run: etcd },
    Load { name: "slow-readers", clients: 1, run: slow_readers },
];

/// One client of a load, for one round.
pub(crate) struct Worker {
    /// The sockets of its node for Redis and etcd clients.
    pub(crate) socket: PathBuf,
    pub(crate) etcd_socket: PathBuf,
    /// The memory of a node, in bytes.
    pub(crate) memory: usize,
    /// The number of keys that [`key`] names.
    pub(crate) keys: usize,
    /// About how many more bytes it writes.
    pub(crate) bytes_left: usize,
    pub(crate) prng: Prng,
    pub(crate) client: Option<Client>,
    /// The number of replies that were no errors.
    pub(crate) successes: usize,
}

/// The name of a key that exists all the time.
pub(crate) fn key(number: usize) -> String {
    format!("key:{number}")
}

impl Worker {
    /// Sends commands in a pipeline. Returns no replies if the connection has failed.
    fn send(&mut self, commands: &[Vec<u8>]) -> Vec<Reply> {
        let bytes = commands.concat();
        self.count(bytes.len());
        let client = self.client.take().or_else(|| Client::connect(&self.socket).ok());
        let result = client.and_then(|mut client| {
            client.send(&bytes).ok()?;
            let replies = commands.iter().map(|_| client.read_reply().ok()).collect::<Option<Vec<_>>>()?;
            Some((client, replies))
        });
        let Some((client, replies)) = result else { return Vec::new() };
        self.client = Some(client);
        self.successes += replies.iter().filter(|reply| !reply.is_error("")).count();
        replies
    }

    fn run(&mut self, words: &[&str]) {
        self.send(&[command(words)]);
    }

    /// Counts work that is like writing this many bytes.
    fn count(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    /// A value whose size is the memory of a node divided by one of these numbers, but at most 64 MiB.
    fn value(&mut self, divisors: &[usize]) -> String {
        "v".repeat((self.memory / self.prng.pick(divisors)).min(64 << 20))
    }
}

/// Replaces the values of random keys, also while snapshots are written.
fn overwrite(worker: &mut Worker) {
    let value = "w".repeat(VALUE_BYTES);
    while worker.bytes_left > 0 {
        let set = |_| command(&["SET", &key(worker.prng.place(worker.keys)), &value]);
        let commands: Vec<_> = (0..50).map(set).collect();
        worker.send(&commands);
    }
}

/// Writes values up to the largest that a node accepts, and beyond.
fn large_values(worker: &mut Worker) {
    while worker.bytes_left > 0 {
        let value = worker.value(&[200, 64, 64, 32, 32, 20, 8]);
        worker.run(&["SET", "large", &value]);
    }
}

/// Adds keys until the nodes refuse them, and deletes them again.
fn fill(worker: &mut Worker) {
    let (value, mut names) = ("f".repeat(10 * VALUE_BYTES), vec!["DEL".to_owned()]);
    for number in 0..(4 * worker.bytes_left).min(worker.memory) / value.len() {
        names.push(format!("fill:{number}"));
        if worker.send(&[command(&["SET", &names[number + 1], &value])]).iter().any(|it| it.is_error("OOM")) {
            break;
        }
    }
    worker.send(&[command(&names)]);
}

/// Random commands of all types, in which some arguments are large.
fn generated(worker: &mut Worker) {
    let store = Store::latest();
    let mut commands = generator::commands_without_shards(store.version());
    commands.retain(|it| {
        !["flushall", "flushdb", "swapdb"].contains(&it.name)
            && !it.flags.has(Flags::BLOCKING)
            && !it.flags.has(Flags::ADMIN)
    });
    while worker.bytes_left > 0 {
        let mut words = generator::accepted(&commands, &store, "", &mut worker.prng).words;
        for word in words.iter_mut().skip(2).filter(|word| [&b"text"[..], b"a", b"c"].contains(&&word[..])) {
            if worker.prng.chance(300) {
                *word = worker.value(&[100_000, 10_000, 1_000, 100]).into_bytes();
            }
        }
        worker.send(&[command(&words)]);
        worker.count(VALUE_BYTES);
    }
    let groups = ["string", "list", "hash", "set", "sorted-set", "stream"];
    let deletions =
        groups.map(|group| (0..3).map(move |number| command(&["DEL", &format!("{group}{number}")])));
    worker.send(&deletions.into_iter().flatten().collect::<Vec<_>>());
}

/// Short commands that need much memory, in transactions and pipelines.
fn transactions(worker: &mut Worker) {
    let copies: Vec<String> = (0..30).map(|number| format!("copy:{number}")).collect();
    while worker.bytes_left > 0 {
        let value = worker.value(&[500, 100, 32]);
        let mut commands = vec![command(&["SET", "original", &value])];
        commands.extend(copies.iter().map(|copy| command(&["COPY", "original", copy, "REPLACE"])));
        if worker.prng.chance(500) {
            commands = [vec![command(&["MULTI"])], commands, vec![command(&["EXEC"])]].concat();
        }
        commands.push(command(&[&["DEL".to_owned(), "original".to_owned()], &copies[..]].concat()));
        worker.send(&commands);
        worker.count(4 * value.len());
    }
}

/// Scripts that write or allocate without end, and one with a large argument.
fn scripts(worker: &mut Worker) {
    const SCRIPTS: [&str; 4] = [
        "local s = ('x'):rep(1000) while true do redis.call('rpush', KEYS[1], s) end",
        "local s = ('x'):rep(1e5) while true do redis.call('del', 'x') redis.call('rpush', KEYS[1], s) end",
        "redis.call('del', KEYS[1]) local t, s = {}, ('x'):rep(1e5) for i = 1, 1e9 do t[i] = i .. s end",
        "return redis.call('set', KEYS[1], ARGV[1] .. ARGV[1])",
    ];
    worker.run(&["EVAL", "return redis.call('set', KEYS[1], 1)", "1", "script"]);
    while worker.bytes_left > 0 {
        let (script, value) = (worker.prng.pick(&SCRIPTS), worker.value(&[1_000, 64]));
        worker.send(&[command(&["DEL", "script"]), command(&["EVAL", script, "1", "script", &value])]);
        worker.run(&["DEL", "script"]);
        worker.count(worker.memory / 16);
    }
}

/// Replaces a few keys of the etcd API, whose history keeps the old values.
fn etcd(worker: &mut Worker) {
    let value = BASE64_STANDARD.encode("e".repeat(60_000));
    while worker.bytes_left > 0 {
        let key = BASE64_STANDARD.encode(format!("etcd:{}", worker.prng.below(10)));
        let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
        let head = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length";
        let request = format!("{head}: {}\r\n\r\n{body}", body.len());
        if let Ok(mut client) = Client::connect(&worker.etcd_socket)
            && client.send(request.as_bytes()).is_ok()
        {
            let mut status = [0; 12];
            let is_read = std::io::Read::read_exact(&mut client.stream(), &mut status).is_ok();
            worker.successes += usize::from(is_read && status.ends_with(b"200"));
        }
        worker.count(body.len());
    }
}

/// Many clients ask for a large value and a long list, and do not read the replies.
fn slow_readers(worker: &mut Worker) {
    let (value, element) = (worker.value(&[32]), "l".repeat(1_000));
    worker.run(&["SET", "read", &value]);
    let push = command(&[&["RPUSH", "read-list"], &[&element[..]; 100][..]].concat());
    worker.send(&vec![push; value.len() / 100_000]);
    let requests = [command(&["GET", "read"]), command(&["LRANGE", "read-list", "0", "-1"])];
    let mut readers = Vec::new();
    for number in 0..100 {
        let reader = UnixStream::connect(&worker.socket).and_then(|mut reader| {
            reader.write_all(&requests[usize::from(number % 10 == 0)].repeat(3)).map(|()| reader)
        });
        readers.extend(reader.ok());
        worker.run(&["STRLEN", "read"]);
    }
    std::thread::sleep(Duration::from_millis(500));
    worker.run(&["DEL", "read", "read-list"]);
}
