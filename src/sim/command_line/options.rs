//! The options of `quorate-sim`, and their reconstruction for the command that reproduces a run.

use clap::Command;
use quorate_console::arguments::{self, number, option, switch, value};
use quorate_runtime::arbitrary_seed;

use crate::{Bug, Fault, RunOptions};

const DESCRIPTION: &str = "\
Runs real nodes with a simulated network, disks, clocks and clients. The seed determines the faults. All \
invariants are checked after every event, and the cluster must recover when the faults end. The same \
arguments give the same run; one seed in a hundred is run twice to verify that.";

const NOTES: &str = "\
Exit codes: 0 no violation, 1 a violation, 64 invalid arguments, \
70 a failed assertion in a node, 74 the picture cannot be written";

pub(super) fn command() -> Command {
    let faults: Vec<&str> = Fault::ALL.iter().map(|fault| fault.name()).collect();
    let faults = format!("only these types of faults, or none: {}", faults.join(", "));
    let injections = "inject only the faults with these numbers in the trace of the run, or none";
    let bug = "inject a bug that the checks must find, such as forget-vote or lying-disk";
    arguments::command("quorate-sim", "test clusters in a simulator that injects faults")
        .before_help(DESCRIPTION)
        .args([
            number("seed", 0..=u64::MAX, "the first seed (default: random)"),
            number("seeds", 0..=u64::MAX, "number of seeds (default: 1 with --seed, else 100)"),
            number("lines", 0..=usize::MAX, "number of trace lines to print for a violation (default: 60)"),
            switch("json", "print the result as one line of JSON"),
            switch("pairs", "print which faults and features have occurred together").conflicts_with("json"),
            switch("keep-going", "print a line for each violation, and continue; not with --json")
                .conflicts_with_all(["json", "html", "shrink"]),
            option("html", "FILE", "write a picture of the seed that fails, or else of the first seed")
                .conflicts_with("shrink"),
            switch("shrink", "find and print a smaller run with the same violation"),
            number("attempts", 0..=u64::MAX, "maximum number of runs for --shrink (default: 600)"),
        ])
        .next_help_heading("Parameters (default: chosen by the seed)")
        .args([
            option(
                "shards",
                "N|A-B",
                "number of shards between which slots move, 2 to 9 (default: no shards)",
            )
            .value_parser(parse_shards),
            number("nodes", 1..=7_u16, "number of nodes, 1 to 7; with --shards, of each shard"),
            number("clients", 1..=100_u64, "number of clients, 1 to 100"),
            number("operations", 0..=u64::MAX, "maximum number of client operations"),
            number("events", 0..=u64::MAX, "number of events before the faults end"),
            option("faults", "A,B", faults).value_parser(parse_faults),
            option("injections", "A,B-C", injections).alias("strikes").value_parser(parse_injections),
            option("bug", "NAME", bug).alias("planted").value_parser(parse_bug),
            switch("defused", "use the same conditions as with --bug, but do not inject the bug"),
        ])
        .after_help(NOTES)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SimOptions {
    seed: Option<u64>,
    seeds: Option<u64>,
    /// The parameters of every run except the seed.
    run: RunOptions,
    /// Number of trace lines to print.
    pub(super) lines: Option<usize>,
    pub(super) is_json: bool,
    pub(super) shows_pairs: bool,
    pub(super) keeps_going: bool,
    /// The file for the picture of a run.
    pub(super) html: Option<String>,
    /// Whether to find a smaller run with the same failure.
    pub(super) shrinks: bool,
    /// Maximum number of runs to find it.
    pub(super) attempts: Option<u64>,
}

impl SimOptions {
    pub(super) fn parse(words: &[String]) -> Result<SimOptions, String> {
        let matches = &arguments::parse(command(), words)?;
        let run = RunOptions {
            shards: value(matches, "shards"),
            nodes: value(matches, "nodes"),
            clients: value(matches, "clients"),
            operations: value(matches, "operations"),
            events: value(matches, "events"),
            faults: value(matches, "faults"),
            injections: value(matches, "injections"),
            bug: value(matches, "bug"),
            is_bug_disabled: matches.get_flag("defused"),
            ..RunOptions::default()
        };
        Ok(SimOptions {
            seed: value(matches, "seed"),
            seeds: value(matches, "seeds"),
            run,
            lines: value(matches, "lines"),
            is_json: matches.get_flag("json"),
            shows_pairs: matches.get_flag("pairs"),
            keeps_going: matches.get_flag("keep-going"),
            html: value(matches, "html"),
            shrinks: matches.get_flag("shrink"),
            attempts: value(matches, "attempts"),
        })
    }

    /// The first seed and the number of seeds.
    pub(super) fn seeds(&self) -> (u64, u64) {
        match self.seed {
            Some(seed) => (seed, self.seeds.unwrap_or(1)),
            None => (arbitrary_seed() % 1_000_000_000, self.seeds.unwrap_or(100)),
        }
    }

    /// The parameters of the run with this seed.
    pub(super) fn run(&self, seed: u64) -> RunOptions {
        RunOptions { seed, ..self.run.clone() }
    }
}

/// Names of faults and bugs before release 0.2.0, with the current ones. The options `--bug` and
/// `--injections` were `--planted` and `--strikes`.
const OLD_NAMES: [(&str, &str); 31] = [
    ("split", "partition"),
    ("rot", "flip-bit"),
    ("hand-over", "transfer-leadership"),
    ("double", "duplicate"),
    ("late", "delay"),
    ("damage", "corrupt"),
    ("stray", "other-cluster"),
    ("stall", "stall-disk"),
    ("break-recovery", "interrupt-recovery"),
    ("receipt-before-sync", "durable-before-sync"),
    ("receipt-of-another-life", "accept-old-ack"),
    ("skip-mark", "skip-log-start"),
    ("keep-store", "keep-old-store"),
    ("read-at-once", "unconfirmed-read"),
    ("answer-before-commit", "reply-before-commit"),
    ("send-twice", "forward-twice"),
    ("drop-name", "drop-token"),
    ("take-refusal-for-success", "ignore-log-mismatch"),
    ("tickets-begin-anew", "reuse-request-numbers"),
    ("bless-later-writes", "acknowledge-newest-write"),
    ("retry-sync", "retry-failed-sync"),
    ("swallow-full", "ignore-full-disk"),
    ("confirm-with-any-answer", "confirm-with-any-reply"),
    ("deny-at-step-down", "reject-at-step-down"),
    ("rename-retry", "change-token-on-retry"),
    ("swap-answers", "misroute-response"),
    ("believe-deposed", "accept-stale-term"),
    ("count-late-votes", "count-stale-votes"),
    ("believe-other-cluster", "accept-other-cluster"),
    ("believe-damaged", "skip-checksum"),
    ("sleep-through", "ignore-timers"),
];

/// Translates an old name of a fault or bug, so that old command lines still work. Returns other names
/// unchanged.
fn current_name(name: &str) -> &str {
    OLD_NAMES.iter().find(|(old, _)| *old == name).map_or(name, |(_, current)| current)
}

fn parse_bug(name: &str) -> Result<Bug, String> {
    let known = || Bug::ALL.iter().map(|bug| bug.name());
    Bug::named(current_name(name)).ok_or_else(|| unknown_name("--bug", name, known()))
}

/// The error for an option whose value is not one of the `known` names.
fn unknown_name(option: &str, name: &str, known: impl Iterator<Item = &'static str>) -> String {
    format!("{option} is {name:?}, must be one of {}", known.collect::<Vec<_>>().join(", "))
}

/// Parses the value of `--faults`: names like `crash,lose`, or `none`.
fn parse_faults(text: &str) -> Result<Vec<Fault>, String> {
    let known = || Fault::ALL.iter().map(|fault| fault.name());
    let words = text.split(',').filter(|word| *word != "none");
    let parse =
        |word| Fault::named(current_name(word)).ok_or_else(|| unknown_name("--faults", word, known()));
    words.map(parse).collect()
}

/// Parses the value of `--shards`: a number, or a range like `2-5`.
fn parse_shards(text: &str) -> Result<(u16, u16), String> {
    let (fewest, most) = text.split_once('-').unwrap_or((text, text));
    match (fewest.parse(), most.parse()) {
        (Ok(fewest @ 2..), Ok(most @ ..=9)) if fewest <= most => Ok((fewest, most)),
        _ => Err(format!("--shards is {text:?}, must be a number from 2 to 9 or a range like 2-5")),
    }
}

/// Parses the value of `--injections`: numbers and ranges like `3,7-9`, or `none`.
fn parse_injections(text: &str) -> Result<Vec<u64>, String> {
    let mut numbers = Vec::new();
    for word in text.split(',').filter(|word| *word != "none") {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        match (first.parse::<u64>(), last.parse::<u64>()) {
            (Ok(first), Ok(last)) if first <= last && last < INJECTIONS_MAX => numbers.extend(first..=last),
            _ => {
                return Err(format!(
                    "--injections contains {word:?}, must be a number less than {INJECTIONS_MAX} or a \
                     range like 3-7"
                ));
            }
        }
    }
    Ok(numbers)
}

/// `--injections` accepts only lower numbers, because no run injects this many faults.
const INJECTIONS_MAX: u64 = 1_000_000;

/// The arguments that reproduce this run.
pub(super) fn arguments(run: &RunOptions) -> Vec<String> {
    let mut arguments = vec!["--seed".to_owned(), run.seed.to_string()];
    let mut add = |flag: &str, value: Option<String>| {
        if let Some(value) = value {
            arguments.extend([format!("--{flag}"), value]);
        }
    };
    add("shards", run.shards.map(|(fewest, most)| format!("{fewest}-{most}")));
    add("nodes", run.nodes.map(|number| number.to_string()));
    add("clients", run.clients.map(|number| number.to_string()));
    add("operations", run.operations.map(|number| number.to_string()));
    add("events", run.events.map(|number| number.to_string()));
    let names = |faults: &Vec<Fault>| faults.iter().map(|fault| fault.name().to_owned()).collect::<Vec<_>>();
    add("faults", run.faults.as_ref().map(|faults| list_or_none(&names(faults))));
    add("injections", run.injections.as_ref().map(|injections| list_or_none(&ranges(injections))));
    add("bug", run.bug.map(|bug| bug.name().to_owned()));
    if run.is_bug_disabled {
        arguments.push("--defused".to_owned());
    }
    arguments
}

/// The words separated by commas. `none` if there are no words.
fn list_or_none(words: &[String]) -> String {
    if words.is_empty() { "none".to_owned() } else { words.join(",") }
}

/// Formats ascending numbers. Consecutive numbers become a range: 3, 7, 8 and 9 become `3` and `7-9`.
fn ranges(numbers: &[u64]) -> Vec<String> {
    let mut ranges = Vec::new();
    for consecutive in numbers.chunk_by(|left, right| left + 1 == *right) {
        match consecutive {
            [] => {}
            [number] => ranges.push(number.to_string()),
            [first, .., last] => ranges.push(format!("{first}-{last}")),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn arguments_are_parsed() {
        let options = SimOptions::parse(&split("--seed 7 --nodes 5 --events 900 --faults crash,lose"))
            .expect("the arguments are valid");
        assert_eq!((options.seed, options.run.nodes, options.run.events), (Some(7), Some(5), Some(900)));
        assert_eq!(options.run.faults, Some(vec![Fault::Crash, Fault::Lose]));
        let options = SimOptions::parse(&split("--bug skip-log-start --injections 3,7-9"))
            .expect("the arguments are valid");
        assert_eq!(options.run.bug, Some(Bug::SkipLogStart));
        assert_eq!(options.run.injections, Some(vec![3, 7, 8, 9]));
        let old = SimOptions::parse(&split("--planted skip-mark --strikes 3 --faults split,crash"))
            .expect("the names of earlier releases are valid");
        assert_eq!((old.run.bug, old.run.injections), (Some(Bug::SkipLogStart), Some(vec![3])));
        assert_eq!(old.run.faults, Some(vec![Fault::Partition, Fault::Crash]));
        for (_, name) in OLD_NAMES {
            assert!(Bug::named(name).is_some() || Fault::named(name).is_some(), "{name}");
        }
        for nonsense in [
            "--bug nothing",
            "--shards 1",
            "--shards 5-2",
            "--nodes 8",
            "--seed x",
            "seven",
            "--faults x",
            "--injections 9-3",
        ] {
            assert!(SimOptions::parse(&split(nonsense)).is_err(), "{nonsense}");
        }
    }

    #[test]
    fn arguments_reproduce_a_run() {
        for text in [
            "--seed 7",
            "--seed 7 --shards 2-5",
            "--seed 7 --nodes 3 --clients 2 --operations 9 --events 800 --faults none --injections none",
            "--seed 1 --faults crash,lose --injections 0-3,5,7-8 --bug forget-vote --defused",
        ] {
            let options = SimOptions::parse(&split(text)).expect("the arguments are valid");
            let run = options.run(options.seed.expect("it is named"));
            assert_eq!(arguments(&run).join(" "), text);
        }
    }
}
