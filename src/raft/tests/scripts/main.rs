//! Golden scripts: commands, each followed by everything that happened. Each file describes one situation.
//!
//! A file in `scripts/raft` contains lines `> command`, each followed by the actions of the cluster,
//! and comments that start with `#`. The test executes the commands and compares the output. After an
//! intended change, `UPDATE_SCRIPTS=1 cargo test --test scripts` rewrites all files. Read every changed line
//! before you commit it, because each is a decision of the consensus core, and check that the comments are
//! still true.
//!
//! ```text
//! > cluster nodes=5 reads=leased replication=majority   and more, see `Cluster::new`
//! > tick 100ms            100 ms pass, and nodes handle their timeouts
//! > wait 0                time passes until the next timeout of node 0
//! > run 100ms             the same, and messages are delivered at once
//! > deliver 0->1          delivers the messages from node 0 to node 1 that were sent so far
//! > deliver *->1 newest   delivers only the newest of them, before the others; or only the `oldest`
//! > settle                delivers messages until there are none
//! > drop 0->*             loses these messages
//! > duplicate 0->1        these messages will be delivered twice
//! > cut 0 1 | 2 3 4       partitions the network; `heal` ends the partition
//! > propose 0 x           a client of node 0 writes `x`
//! > read 0                a client of node 0 reads
//! > add 0 3               node 0 adds node 3 as a learner
//! > swap 0 +3 -2          node 0 makes node 3 a voter, and removes node 2
//! > durable 0 1           completes all pending disk writes of these nodes; `durable 0 one`: only the oldest
//! > crash 0               only durable data remains for `restart 0`
//! > stored 0 t3 1 2 2     restarts node 0 with term 3 and a log of entries of terms 1, 2 and 2
//! > status                prints the state of all nodes
//! > quietly ...           executes any of these commands without output
//! > course server: ...    executes it only in these modes
//! ```
//!
//! Each script runs in the modes of the library, the course and the server. Where their outputs differ, each
//! follows the names of its modes.
//!
//! In the output, `0->1` is a message that is sent, and `0=>1` one that arrives. `t2:x` is an entry of term 2
//! with the text `x`. The first entry of each term has the text `-`. `3@t2` is the position of entry 3, of
//! term 2.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "these are tests, which read files")]

mod cluster;
#[path = "../mode/mod.rs"]
mod mode;
mod words;

use std::fs;
use std::path::{Path, PathBuf};

use cluster::Cluster;
use mode::Mode;
use quorate_raft as raft;

#[test]
fn scripts_have_the_recorded_results() {
    let mut stale = Vec::new();
    for path in scripts() {
        let expected = fs::read_to_string(&path).expect("a script is text");
        let actual = play(&expected);
        if std::env::var_os("UPDATE_SCRIPTS").is_some() {
            fs::write(&path, &actual).expect("a script can be written");
        } else if actual != expected {
            let name = path.file_name().unwrap_or_default().display().to_string();
            stale.push(format!("{name}: {}", first_difference(&expected, &actual)));
        }
    }
    assert!(
        stale.is_empty(),
        "if it was meant, UPDATE_SCRIPTS=1 accepts it; then read the difference:\n{}",
        stale.join("\n")
    );
}

fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts/raft");
    let entries = fs::read_dir(folder).expect("there are scripts");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a readable folder").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    paths.sort();
    assert!(!paths.is_empty(), "there are scripts");
    paths
}

/// Executes the commands of a script. Returns the script with the current output.
fn play(script: &str) -> String {
    let mut clusters = Mode::ALL.map(|mode| (mode, None));
    let mut told = String::new();
    for line in script.lines().filter(|line| line.is_empty() || line.starts_with(['#', '>'])) {
        told.push_str(&format!("{line}\n"));
        let Some(command) = line.strip_prefix("> ") else { continue };
        let (modes, command) = command.split_once(": ").unwrap_or(("library course server", command));
        let outputs = modes.split(' ').map(|name| {
            let named = clusters.iter_mut().find(|(mode, _)| format!("{mode:?}").to_lowercase() == name);
            let (mode, cluster) = named.expect("the name of a mode");
            (name, execute(*mode, cluster, command))
        });
        told.push_str(&merge(outputs));
    }
    told
}

/// Returns the lines of output.
fn execute(mode: Mode, cluster: &mut Option<Cluster>, command: &str) -> Vec<String> {
    let quiet = command.strip_prefix("quietly ");
    let words: Vec<&str> = quiet.unwrap_or(command).split_whitespace().collect();
    match &words[..] {
        ["cluster", options @ ..] => *cluster = Some(Cluster::new(mode, options)),
        words => cluster.as_mut().expect("a script starts with a cluster").command(words),
    }
    cluster.as_mut().map(Cluster::take_trace).filter(|_| quiet.is_none()).unwrap_or_default()
}

/// Formats the outputs of the modes. Equal ones appear once.
fn merge<'a>(outputs: impl Iterator<Item = (&'a str, Vec<String>)>) -> String {
    let mut groups: Vec<(Vec<&str>, Vec<String>)> = Vec::new();
    for (mode, output) in outputs {
        match groups.iter_mut().find(|(_, known)| *known == output) {
            Some((modes, _)) => modes.push(mode),
            None => groups.push((vec![mode], output)),
        }
    }
    let mut text = String::new();
    for (modes, output) in &groups {
        if groups.len() > 1 {
            let nothing = if output.is_empty() { " nothing" } else { "" };
            text.push_str(&format!(" {}:{nothing}\n", modes.join(" ")));
        }
        text.extend(output.iter().map(|line| format!("  {line}\n")));
    }
    text
}

fn first_difference(expected: &str, actual: &str) -> String {
    let mut lines = expected.lines().zip(actual.lines()).enumerate();
    let differing = lines.find(|(_, (then, now))| then != now);
    differing.map_or("one is longer".to_owned(), |(at, (then, now))| {
        format!("line {}\n  then: {then}\n  now:  {now}", at + 1)
    })
}
