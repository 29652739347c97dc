//! Each injected bug must be found within a few seeds, by a check that is meant for it.

use std::thread;

use quorate_sim::{Bug, Factor, Fault, Feature, RunOptions, planned_factors, run};

/// Most seeds find a bug. This many leave room for bad luck after a change of the timing.
const SEEDS_MAX: u64 = 200;

/// The same for a bug that gets no conditions of its own.
const PLAIN_SEEDS_MAX: u64 = 3_000;

/// The number of events after which the faults of a run stop.
const EVENTS: u64 = 10_000;

/// The invariants and assertions that find each bug.
const CHECKS: &str = include_str!("checks.txt");

/// How a run has failed.
#[derive(Debug)]
enum Failure {
    Violation { id: &'static str, events: u64 },
    Panic(String),
}

impl Failure {
    /// Whether [`CHECKS`] names this failure for the bug. Without a line, only invariants count.
    fn is_expected_for(&self, bug: Bug) -> bool {
        let line = CHECKS.lines().find_map(|line| line.strip_prefix(bug.name())?.strip_prefix(": "));
        let mut checks = line.iter().flat_map(|line| line.split(" | "));
        match self {
            Failure::Violation { id, .. } => line.is_none() || checks.any(|check| check == *id),
            Failure::Panic(text) => {
                checks.filter_map(|it| it.strip_prefix("panic ")).any(|it| text.contains(it))
            }
        }
    }
}

/// A run has a thread of its own, because a panic leaves the lowered limits of its thread in place.
fn failure_of(options: RunOptions) -> Option<Failure> {
    match thread::spawn(move || run(&options)).join() {
        Ok(result) => result.violation.map(|it| Failure::Violation { id: it.id, events: result.size.events }),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
            Some(Failure::Panic(text.unwrap_or_default().to_owned()))
        }
    }
}

/// Whether the bug is found. Each seed that fails is repeated without the bug, and must then pass.
fn is_found(bug: Bug) -> bool {
    if bug.is_untuned() {
        return is_found_by_plain_seeds(bug);
    }
    (0..SEEDS_MAX).any(|seed| {
        let options = RunOptions { seed, bug: Some(bug), events: Some(EVENTS), ..RunOptions::default() };
        let Some(failure) = failure_of(options.clone()) else { return false };
        println!("--bug {} --events {EVENTS} --seed {seed}: {failure:?}", bug.name());
        // Both runs are equal until the bug has an effect, so the faults can stop after the same event.
        let events =
            if let Failure::Violation { events, .. } = failure { events.min(EVENTS) } else { EVENTS };
        let defused = run(&RunOptions { is_bug_disabled: true, events: Some(events), ..options });
        assert_eq!(defused.violation, None, "--bug {} --defused --events {events} --seed {seed}", bug.name());
        failure.is_expected_for(bug)
    })
}

/// Whether a whole run fails only with the bug.
fn is_found_by_plain_seeds(bug: Bug) -> bool {
    // Seeds without these cannot show the bug, and would only take time.
    let needed: &[Factor] = match bug {
        Bug::EvictForDisk => &[Feature::SmallDisks.into(), Feature::FullMemory.into()],
        Bug::CommitBeforeSkip => &[Fault::PanicOnAll.into()],
        _ => &[],
    };
    (0..PLAIN_SEEDS_MAX).filter(|seed| needed.iter().all(|it| planned_factors(*seed).contains(it))).any(
        |seed| {
            let plain = RunOptions { seed, ..RunOptions::default() };
            let Some(failure) = failure_of(RunOptions { bug: Some(bug), ..plain.clone() }) else {
                return false;
            };
            println!("--bug {} --seed {seed}: {failure:?}", bug.name());
            failure.is_expected_for(bug) && failure_of(plain).is_none()
        },
    )
}

/// With `QUORATE_BUG`, tests only that bug. tests/developer/injected_bugs.py makes a job of each.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn every_injected_bug_is_found() {
    let selected = std::env::var("QUORATE_BUG").ok().map(|name| Bug::named(&name).expect("the bug exists"));
    let bugs = Bug::ALL.iter().filter(|bug| selected.is_none_or(|it| it == **bug));
    let missed: Vec<&str> = bugs.filter(|bug| !is_found(**bug)).map(|bug| bug.name()).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
#[ignore = "is no test: lists the bugs for tests/developer/injected_bugs.py"]
fn print_the_bugs() {
    Bug::ALL.iter().for_each(|bug| println!("bug: {}", bug.name()));
}

#[test]
fn an_early_acknowledgement_is_found() {
    assert!(is_found(Bug::AcknowledgeBeforeSync));
}

#[test]
fn a_wrong_reply_to_a_generated_request_is_found() {
    assert!(is_found(Bug::ReverseForwardedArrays));
}

#[test]
fn the_checks_belong_to_existing_bugs() {
    for line in CHECKS.lines().filter(|line| !line.starts_with('#')) {
        assert!(line.split_once(": ").is_some_and(|(name, _)| Bug::named(name).is_some()), "{line}");
    }
}
