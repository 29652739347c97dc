//! Configurations of Redis, for `quorate import-config` and for a node with the name `redis-server`.
//!
//! An input has up to three files. They are on a simulated machine, so `include` and `aclfile` read no real
//! file, and `bind` opens no socket. Patterns in `include` are therefore not expanded.

use std::path::{Path, PathBuf};

use quorate_base::escape::is_printable;
use quorate_commands::{Batch, Update};
use quorate_console::Failure;
use quorate_migrate::import_config::{Conversion, Machine, RedisServer, import};
use quorate_store::{ClusterTime, Store, Value};
use xxhash_rust::xxh3::xxh3_64;

use super::verdict::Verdict;
use super::weigh::weigh;

const NAMES: [&str; 3] = ["redis.conf", "other.conf", "users.acl"];
const SEPARATOR: u8 = 1;

/// A line end takes about 150 bytes, and a file that includes itself is read 33 times.
const MEMORY_PER_BYTE: u64 = 8 << 10;
const MEMORY_MORE: u64 = 1 << 20;

pub(crate) fn check(input: &[u8]) -> Verdict {
    let contents: Vec<&[u8]> = input.splitn(NAMES.len(), |byte| *byte == SEPARATOR).collect();
    let (decoded, weight) = weigh(|| check_files(&contents));
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// Checks the files in [`NAMES`]. Returns how many of the two programs accept them.
pub(crate) fn check_files(contents: &[&[u8]]) -> u64 {
    let files: Vec<_> =
        NAMES.iter().zip(contents).map(|(name, it)| (PathBuf::from(name), it.to_vec())).collect();
    let machine = Machine::Simulated(&files);
    let imported = import(machine, Path::new(NAMES[0]), None).map(|it| check_conversion(&it));
    let started = start(machine, contents[0]).map(|server| check_server(machine, &server));
    let results = [imported, started].map(|it| it.map_err(|failure| assert_printable(&failure.message)));
    results.iter().flatten().count() as u64
}

fn start(machine: Machine<'_>, text: &[u8]) -> Result<RedisServer, Failure> {
    RedisServer::on_machine(machine, text, Path::new(""))
}

/// A file must not be able to send control sequences to a terminal.
pub(crate) fn assert_printable(text: &str) {
    assert!(text.chars().all(|it| it == '\n' || is_printable(it)), "not printable: {text:?}");
}

/// No text of the input ends a comment or a value.
fn check_conversion(Conversion { text, problems }: &Conversion) {
    assert_printable(text);
    let table = toml::de::DeTable::parse(text).unwrap_or_else(|error| panic!("{error} in {text}"));
    let settings: Vec<&str> = text
        .lines()
        .skip_while(|line| line.is_empty() || line.starts_with('#'))
        .take_while(|line| !line.is_empty())
        .collect();
    assert_eq!(table.get_ref().len(), settings.len(), "{text}");
    assert_eq!(text.starts_with("# INCOMPLETE"), !problems.is_empty(), "{text}");
}

fn check_server(machine: Machine<'_>, server: &RedisServer) {
    server.notes.iter().chain(&server.warnings).for_each(|text| assert_printable(text));
    let again = start(machine, &server.text).expect("the node accepts the text that it is started with");
    assert_eq!(format!("{again:?}"), format!("{server:?}"), "the text has another meaning than the files");

    let mut store = Store::latest();
    for user in &server.users {
        let words = [b"ACL", &b"SETUSER"[..]].into_iter().chain(user.iter().map(Vec::as_slice));
        let (words, mut batch) = (words.collect::<Vec<_>>(), Batch::default());
        let command = quorate_commands::find(&words).expect("a valid command");
        batch.push(command, command.arguments(&words)).expect("the command fits into an entry");
        assert_eq!(apply(&mut store, &batch), Value::Okay);
    }
    assert_eq!(store.users().needs_no_password(), server.needs_no_password);

    // The input cannot contain its own hash.
    let password = format!("{:016x}", xxh3_64(&server.text));
    let text = [&server.text[..], b"requirepass ", password.as_bytes()].concat();
    let secured = start(machine, &text).expect("a password can be added");
    let is_ignored = secured.notes.iter().any(|note| note.contains("the user 'default' has rules"));
    assert!(is_ignored || !secured.needs_no_password, "an earlier line hides the password");
    assert!(
        !String::from_utf8_lossy(&secured.users.concat().concat()).contains(&password),
        "it is not hashed"
    );
}

/// Executes a log entry with one command.
pub(crate) fn apply(store: &mut Store, batch: &Batch) -> Value {
    let entry = Update::encode(ClusterTime(0), None, batch);
    let update = Update::decode(&entry).expect("it was just encoded");
    quorate_commands::apply(store, &update).pop().expect("a reply")
}

/// The text as programs on Windows save it.
pub(crate) fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let texts = [
        "# A comment\nbind 127.0.0.1 -::1 db.example\nport 6380\nprotected-mode no\ntcp-keepalive 300\n",
        "bind * -::*\nunixsocket run/s\nunixsocketperm 770\ndir /srv\nrequirepass \"a \\x41\\n\"\n",
        "port 0\ntls-port 6379\ntls-cert-file c\ntls-key-file 'k k'\ntls-ca-cert-file /ca\n\
         tls-auth-clients optional\ntls-protocols \"TLSv1.2 TLSv1.3\"\ntls-auth-clients-user CN\n",
        "maxmemory 100mb\nmaxmemory-policy allkeys-lru\nmaxclients 500\nproto-max-bulk-len 1g\n\
         stream-node-max-entries 7\nnotify-keyspace-events KEA\n",
        "client-output-buffer-limit pubsub 32mb 8mb 60 normal 0 0 0\ntimeout 5\nslowlog-max-len 9\n",
        "save 900 1 300 10\nappendonly yes\nappenddirname a\nappendfilename b\ndbfilename c\n\
         aof-load-truncated no\nshutdown-on-sigterm nosave now\noom-score-adj-values 0 200 800\n",
        "\u{feff}daemonize yes\r\nloglevel warning\r\nlogfile \"\"\r\npidfile p\r\ndatabases 32\r\nhz 10\r\n",
        "rename-command FLUSHALL \"\"\nrename-command SYNC ''\nreplicaof no one\ncluster-enabled no\n",
        "replicaof db 6379\nmasterauth a\nloadmodule m.so\nsearch.workers 1 2\nrename-command CONFIG c\n",
        "acl-pubsub-default allchannels\nuser a on >b ~c:* +@read -keys (+set %W~d)\nuser default off\n",
        "include other.conf\naclfile users.acl\nport 1\n\x01port 2\nrequirepass a\x01user b on nopass +get\n",
    ];
    texts.iter().map(|text| text.as_bytes().to_vec()).chain([utf16(texts[0])]).collect()
}

#[test]
fn real_files_are_not_read() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    std::fs::write(folder.path().join("a"), "user a on\n").expect("a file in this folder");
    let folder = folder.path().display();
    for line in ["include a", "include *", "aclfile a"] {
        let text = format!("dir {folder}\nbind 127.0.0.1\n{line}");
        assert_eq!(start(Machine::Local(&[]), text.as_bytes()).expect("it is valid").users.len(), 1);
        assert_eq!(check(text.as_bytes()).decoded, 0, "{line}");
    }
}
