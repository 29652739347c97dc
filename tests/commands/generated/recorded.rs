//! Requests with their results, as lines of text.
//!
//! A line has the words of a request, `-->`, and a hash of the reply, the steps of scripts, the size of the
//! keys and the digest of the store. `RECORD_REQUESTS=FOLDER cargo test --test commands generated` writes
//! such files. That of a released version never changes. This module also compiles with the crates of that
//! release.

use quorate_commands::{Batch, Update, apply, find, read};
use quorate_store::{ClusterTime, ClusterVersion, Store, Value};
use xxhash_rust::xxh3::xxh3_64;

/// The time between two entries, in milliseconds.
const INTERVAL: u64 = 3;

pub(crate) fn new_store(version: ClusterVersion) -> Store {
    let mut store = Store::default();
    store.activate(version);
    store
}

/// Executes a request as the log entry with this number. Returns the reply, and the line for a file.
pub(crate) fn execute(store: &mut Store, entry: u64, words: &[Vec<u8>]) -> (Value, String) {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let (mut batch, steps_before) = (Batch::default(), store.interpreter().steps());
    let reply = match find(&words).and_then(|command| batch.push(command, command.arguments(&words))) {
        Ok(()) => {
            let bytes = Update::encode(ClusterTime(1_000_000 + INTERVAL * entry), None, &batch);
            let replies = apply(store, &Update::decode(&bytes).expect("it was just encoded"));
            // A read that is too large for a log entry is executed alone.
            let alone = || read(store, &batch.commands().next().expect("one command"));
            replies.into_iter().next().unwrap_or_else(alone)
        }
        Err(error) => error.into(),
    };
    let results =
        (&reply, store.interpreter().steps() - steps_before, store.databases().memory(), store.digest());
    let hash = xxh3_64(format!("{results:?}").as_bytes()) >> 40;
    let request: Vec<String> = words.into_iter().map(escape).collect();
    (reply, format!("{} --> {hash:06x}", request.join(" ")))
}

/// Executes the requests of a file, and compares the results.
pub(crate) fn check(version: ClusterVersion, lines: &str) {
    assert!(!lines.is_empty());
    let mut store = new_store(version);
    for (entry, expected) in (0..).zip(lines.lines()) {
        let (request, _) = expected.rsplit_once(" --> ").expect("a line has a result");
        let (reply, line) = execute(&mut store, entry, &request.split(' ').map(unescape).collect::<Vec<_>>());
        assert_eq!(line, expected, "line {} has the reply {reply:?}", entry + 1);
    }
}

/// Writes spaces and other special bytes as in a URL.
fn escape(word: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'%';
    word.iter()
        .map(|&byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02x}") })
        .collect()
}

fn unescape(word: &str) -> Vec<u8> {
    let mut parts = word.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for (digits, rest) in parts.map(|part| part.split_at(2)) {
        bytes.push(u8::from_str_radix(digits, 16).expect("two hexadecimal digits"));
        bytes.extend(rest.bytes());
    }
    bytes
}
