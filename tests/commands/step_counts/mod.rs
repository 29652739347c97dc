//! The exact step counts and replies of scripts, for each cluster version.
//!
//! Step counts decide whether a script takes effect. So they must be equal on all processors, and in all
//! builds that support a version. Each file in `tests/commands/step_counts` is the log of one store. A line
//! has a command, `-->`, the steps, the counted size of all keys, and the reply:
//!
//! | command | what is executed |
//! |---|---|
//! | `eval SCRIPT` | `EVAL SCRIPT 1 key argument` |
//! | `load CODE` | `FUNCTION LOAD REPLACE` with this code after the first line |
//! | `fcall NAME` | `FCALL NAME 1 key argument` |
//!
//! The results in `version-5.txt` are those of build 06f8c339, in `version-6.txt` of 4b2a43a5, in
//! `version-7.txt` of 3a6c1e92, in `version-8.txt` of 67f7793c, and in `version-9.txt` of 90c9d7b4. The file
//! of a released version never changes.
//! `UPDATE_STEP_COUNTS=10 cargo test --test commands step_counts` rewrites the results of version 10.

use std::fs;
use std::path::Path;

use quorate_commands::{Batch, Update, apply};
use quorate_store::{ClusterTime, ClusterVersion, Store, SupportedVersions, Value};
use quorate_wire::resp::number::format_f64;
use xxhash_rust::xxh3::xxh3_64;

/// Of a longer reply, a line has only the beginning and a hash.
const SHOWN_BYTES_MAX: usize = 160;

#[test]
fn scripts_have_the_step_counts_and_replies_of_their_cluster_version() {
    for version in ClusterVersion::V5.0..=SupportedVersions::default().latest.0 {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("tests/commands/step_counts/version-{version}.txt"));
        let expected = fs::read_to_string(&path).expect("every version has a file");
        let mut store = Store::default();
        store.activate(ClusterVersion(version));
        let actual: String =
            (1..).zip(expected.lines()).map(|(time, line)| run(&mut store, time, line) + "\n").collect();
        if std::env::var("UPDATE_STEP_COUNTS") == Ok(version.to_string()) {
            fs::write(&path, &actual).expect("the file can be written");
            continue;
        }
        for (actual, expected) in actual.lines().zip(expected.lines()) {
            assert_eq!(actual, expected, "version {version}");
        }
    }
}

/// Executes the command in a line, and returns the line with the actual results.
fn run(store: &mut Store, time: u64, line: &str) -> String {
    let command = line.split(" --> ").next().unwrap_or_default();
    let batch = match command.split_once(' ') {
        Some(("load", code)) => Batch::one(&["function|load", "replace", &format!("#!lua name=lib\n{code}")]),
        Some((name @ ("eval" | "fcall"), text)) => Batch::one(&[name, text, "1", "key", "argument"]),
        // A comment, or an empty line.
        _ => return line.to_owned(),
    };
    let steps_before = store.interpreter().steps();
    let entry = Update::encode(ClusterTime(1_000_000 + time), None, &batch);
    let mut reply = show(&apply(store, &Update::decode(&entry).expect("it was just encoded"))[0]);
    if reply.len() > SHOWN_BYTES_MAX {
        reply = format!("{}... {:016x}", &reply[..SHOWN_BYTES_MAX], xxh3_64(reply.as_bytes()));
    }
    let steps = store.interpreter().steps() - steps_before;
    format!("{command} --> {steps} {} {reply}", store.databases().counted_bytes())
}

/// A reply in ASCII.
fn show(reply: &Value) -> String {
    let all = |values: &[Value]| values.iter().map(show).collect::<Vec<_>>().join(" ");
    match reply {
        Value::Integer(number) => number.to_string(),
        Value::Double(number) => format!(",{}", format_f64(number.get())),
        Value::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Text(text) => format!("+{}", text.as_bytes().escape_ascii()),
        Value::Error(text) => format!("-{}", text.as_bytes().escape_ascii()),
        Value::Array(values) => format!("[{}]", all(values)),
        Value::Map(values) => format!("map[{}]", all(values)),
        Value::Set(values) => format!("set[{}]", all(values)),
        other => format!("{other:?}"),
    }
}
