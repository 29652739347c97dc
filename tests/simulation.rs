//! Tests with the simulator: runs without violations, injected bugs that must be found, and reproducible
//! runs.
//!
//! ```text
//! cargo test --test simulation                                           an ordinary run
//! QUORATE_SEEDS=20000 cargo test --release --test simulation -- --ignored --nocapture    many seeds
//! QUORATE_BUG=forget-vote cargo test --test simulation injected_bug      only this bug
//! ```

use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use quorate_sim::{Bug, RunFailure, RunOptions, RunStatistics, run, shrink};

/// The number of seeds in an ordinary test run. `./run.py test` simulates more clusters in a separate step.
const SEEDS: u64 = 10;

/// The number of threads.
const THREADS: usize = 2;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("the variable holds a number"))
}

/// Prints the seed if an assertion in a node fails.
struct SeedReport(u64, Option<(u16, u16)>);

impl Drop for SeedReport {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let SeedReport(seed, shards) = self;
            let command = match shards {
                Some((fewest, most)) => format!("quorate-sim --seed {seed} --shards {fewest}-{most}"),
                None => format!("quorate-sim --seed {seed}"),
            };
            eprintln!("seed {seed} fails; {command}");
        }
    }
}

/// Runs one seed. Every hundredth one is run twice to compare the traces.
fn run_clean(seed: u64, shards: Option<(u16, u16)>) -> RunStatistics {
    let report = SeedReport(seed, shards);
    let options = RunOptions { seed, shards, ..RunOptions::default() };
    let outcome = run(&options);
    if let Some(violation) = outcome.violation {
        panic!("seed {seed}: {violation}");
    }
    if seed.is_multiple_of(100) {
        assert_eq!(run(&options).trace, outcome.trace, "two runs of seed {seed} have different traces");
    }
    drop(report);
    outcome.summary
}

fn run_all(seeds: u64, shards: Option<(u16, u16)>) -> RunStatistics {
    let next = AtomicU64::new(0);
    let run_seeds = || {
        let mut sum = RunStatistics::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds {
                return sum;
            }
            sum += run_clean(seed, shards);
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(run_seeds)).collect();
        let mut sum = RunStatistics::default();
        for thread in threads {
            sum += thread.join().expect("no seed fails");
        }
        sum
    })
}

#[test]
fn no_seed_violates_an_invariant() {
    let sum = run_all(number("QUORATE_SEEDS").unwrap_or(SEEDS), None);
    println!("{sum:#?}");
}

#[test]
#[ignore = "takes minutes, depending on QUORATE_SEEDS; see the head of the file"]
fn many_seeds_violate_no_invariant() {
    let sum = run_all(number("QUORATE_SEEDS").unwrap_or(5_000), None);
    println!("{sum:#?}");
    assert_eq!(sum.sometimes.missing(), [""; 0], "these situations never occurred");
}

#[test]
fn slots_move_between_shards_without_a_violation() {
    let situations = run_all(SEEDS, Some((2, 5))).shards.all();
    assert!(situations.iter().any(|(text, count)| text == "moves completed" && *count >= SEEDS));
}

/// In each attempt, the log of the receiver is full when one of the parts arrives.
#[test]
fn a_move_to_a_busy_shard_ends() {
    run_clean(4_187, Some((2, 5)));
}

#[test]
#[ignore = "takes minutes, depending on QUORATE_SEEDS; see the head of the file"]
fn many_seeds_reach_each_step_of_a_move_with_each_fault() {
    let mut situations = run_all(number("QUORATE_SEEDS").unwrap_or(10_000), Some((2, 5))).shards.all();
    situations.retain(|(_, count)| *count == 0);
    assert_eq!(situations, [], "these situations never occurred");
}

/// The number of seeds until a bug is found, and the violation; `None` if it is not found.
fn find(bug: Bug, seeds_max: u64) -> Option<(u64, String)> {
    (0..seeds_max).find_map(|seed| {
        let options = RunOptions { seed, bug: Some(bug), ..RunOptions::default() };
        match panic::catch_unwind(AssertUnwindSafe(|| run(&options))) {
            Ok(outcome) => outcome.violation.map(|violation| (seed + 1, violation.to_string())),
            Err(reason) => {
                let text = reason.downcast_ref::<String>().cloned();
                Some((seed + 1, text.unwrap_or_else(|| "an assertion in a node failed".to_owned())))
            }
        }
    })
}

/// The seed in which the bug was found must not fail without the bug.
fn is_clean_without(bug: Bug, seed: u64) {
    let options = RunOptions { seed, bug: Some(bug), is_bug_disabled: true, ..RunOptions::default() };
    let violation = run(&options).violation;
    assert_eq!(violation, None, "seed {seed} fails without {} as well", bug.name());
}

/// Returns the bugs that were not found.
fn find_all(faults: &[Bug], seeds_max: u64) -> Vec<&'static str> {
    let next = AtomicUsize::new(0);
    let find_bugs = || {
        let mut missed = Vec::new();
        while let Some(bug) = faults.get(next.fetch_add(1, Ordering::Relaxed)) {
            let found = find(*bug, seeds_max);
            println!("{:26} {}", bug.name(), describe(found.as_ref()));
            match found {
                Some((seeds, _)) => is_clean_without(*bug, seeds - 1),
                None => missed.push(bug.name()),
            }
        }
        missed
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(find_bugs)).collect();
        let threads = threads.into_iter();
        threads.flat_map(|thread| thread.join().expect("no seed fails without the bug")).collect()
    })
}

fn describe(found: Option<&(u64, String)>) -> String {
    found.map_or("not found".to_owned(), |(seeds, how)| {
        format!("{seeds:>4} {}", how.chars().take(120).collect::<String>())
    })
}

/// Bugs that need too many seeds for an ordinary test run.
const RARE: [Bug; 7] = [
    Bug::AnswerScriptsUnconfirmed,
    Bug::ConfirmWithAnyReply,
    Bug::CountStaleVotes,
    Bug::ClockStopsInPause,
    Bug::ReuseRequestNumbers,
    Bug::JoinReadQuestion,
    Bug::RestoreLastIdFromEntries,
];

#[test]
fn every_injected_bug_is_found() {
    let selected = std::env::var("QUORATE_BUG").ok();
    let is_selected = |bug: &&Bug| match &selected {
        Some(name) => name == bug.name(),
        None => !RARE.contains(bug),
    };
    let faults: Vec<Bug> = Bug::ALL.iter().filter(is_selected).copied().collect();
    let missed = find_all(&faults, number("QUORATE_SEEDS").unwrap_or(300));
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// The invariants about expiry can be violated, and detect wrong clocks.
#[test]
fn wrong_cluster_time_violates_the_expiry_invariants() {
    for (bug, id) in [(Bug::OmitClusterTime, "C10"), (Bug::SlowClocks, "C11"), (Bug::ReadExpiredKeys, "C30")]
    {
        let (_, violation) = find(bug, 200).expect("the bug is found");
        assert!(violation.starts_with(id), "{} is found by {violation}", bug.name());
    }
}

/// All nodes and the store of the oracle have these bugs, so a comparison of digests cannot find them.
#[test]
fn the_model_finds_bugs_that_all_nodes_have() {
    for (bug, id) in [
        (Bug::KeepChangesAfterLimit, "C17"),
        (Bug::IgnoreWaitingClients, "C15"),
        (Bug::ForgetFullMemory, "C2"),
        (Bug::LoseTakenElement, "C2"),
        (Bug::SearchLengthForever, "C2"),
        (Bug::ShowExpiredFields, "C30"),
    ] {
        let (_, violation) = find(bug, 200).expect("the bug is found");
        assert!(violation.starts_with(id), "{} is found by {violation}", bug.name());
    }
}

#[test]
#[ignore = "takes minutes; see the head of the file"]
fn every_injected_bug_is_found_within_two_thousand_seeds() {
    assert!(Bug::ALL.len() >= 30);
    let missed = find_all(Bug::ALL, 2_000);
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn a_failing_run_is_shrunk() {
    let mut options = RunOptions { bug: Some(Bug::ReadAtFollower), ..RunOptions::default() };
    let fails = |options: &RunOptions| {
        let outcome = run(options);
        outcome.violation.map(|violation| RunFailure { id: violation.id.to_owned(), size: outcome.size })
    };
    let failure = (0..60).find_map(|seed| {
        options.seed = seed;
        fails(&options).filter(|failure| failure.size.events > 500)
    });
    let failure = failure.expect("a long run that finds it");
    let (small, smallest) = shrink((options, failure.clone()), 150, &mut |options| fails(options));
    println!("{failure:?}, then {smallest:?}: {small:?}");
    assert_eq!(smallest.id, failure.id);
    assert!(smallest.size.events < failure.size.events, "{smallest:?}");
    assert!(smallest.size.faults.len() < failure.size.faults.len(), "{smallest:?}");
    assert_eq!(fails(&small), Some(smallest), "the smallest run can be reproduced");
}

/// Explicit options that are equal to those chosen by the seed do not change the run.
#[test]
fn explicit_options_give_the_same_run() {
    for seed in [3, 14, 15] {
        let drawn = run(&RunOptions { seed, ..RunOptions::default() });
        let named = RunOptions {
            seed,
            faults: Some(drawn.size.faults.clone()),
            injections: Some((0..drawn.size.injections).collect()),
            clients: Some(drawn.size.clients),
            operations: Some(drawn.size.operations),
            ..RunOptions::default()
        };
        assert_eq!(run(&named).trace, drawn.trace, "seed {seed}");
    }
}
