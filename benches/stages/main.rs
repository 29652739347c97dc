//! Measures the cost of each stage of a request. Each line also contains the minimum that this machine needs
//! for the same bytes.
//!
//! `cargo bench` runs all of them, `cargo bench --bench stages -- wal resp` only some. Compare only results
//! of the same run, for example by their ratio to the minimum. Both are measured alternately, so that other
//! load affects both; each result is a median.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

mod apply;
mod codec;
mod core;
mod frames;
mod harness;
mod large;
mod mailbox;
mod peers;
mod resp;
mod samples;
mod wal;

/// The stages in the order in which a write passes them.
const STAGES: [(&str, fn()); 9] = [
    ("resp", resp::run),
    ("codec", codec::run),
    ("core", core::run),
    ("mailbox", mailbox::run),
    ("wal", wal::run),
    ("frames", frames::run),
    ("peers", peers::run),
    ("apply", apply::run),
    ("large", large::run),
];

fn main() {
    // cargo adds a flag of its own.
    let asked: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with("--")).collect();
    if let Some(word) = asked.iter().find(|word| !STAGES.iter().any(|(name, _)| name == word)) {
        let names = STAGES.map(|(name, _)| name).join(", ");
        eprintln!("there is no stage {word:?}; there are {names}");
        std::process::exit(64);
    }
    harness::head();
    for (name, run) in STAGES {
        if asked.is_empty() || asked.iter().any(|word| word == name) {
            run();
        }
    }
}
