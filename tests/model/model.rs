//! Searches all states of small clusters that run the code of `src/raft`; see
//! `docs/internals/model-checker.md`.
//!
//! Read `scope` (the bounds), `cluster` (the steps), `node` and `properties`. `scopes` and `bugs` are tables.

#![allow(clippy::print_stdout, reason = "these are tests")]

#[expect(dead_code, reason = "only build.rs needs the wrong expressions")]
mod bugs;
mod cluster;
mod disk;
mod hashed;
mod history;
#[path = "../../src/raft/tests/mode/mod.rs"]
#[expect(dead_code, reason = "no scope has the mode of the library")]
mod mode;
mod network;
mod node;
mod prng;
mod properties;
mod scope;
mod scopes;
mod search;

#[allow(unused, unreachable_pub, clippy::all, clippy::pedantic, reason = "the original is checked")]
mod product {
    include!(concat!(env!("OUT_DIR"), "/modules.rs"));
}

use std::{env, fs};

use mode::Mode;
use product::raft;
use scope::Scope;
use search::{Search, Verdict};

/// A search that needs more steps fails.
const SMALL_STEPS_MAX: usize = 1_000_000;
const LARGE_STEPS_MAX: usize = 50_000_000;

#[test]
fn small_scopes_are_safe() {
    assert_safe(scopes::SMALL, SMALL_STEPS_MAX);
}

#[test]
#[ignore = "searches millions of states"]
fn large_scopes_are_safe() {
    assert_safe(scopes::LARGE, LARGE_STEPS_MAX);
}

/// `MODEL_SCOPE` selects the scopes with this text in their names.
fn assert_safe(scopes: &'static [Scope], steps_max: usize) {
    let filter = env::var("MODEL_SCOPE").unwrap_or_default();
    let chosen: Vec<&Scope> = scopes.iter().filter(|scope| scope.name.contains(&filter)).collect();
    assert!(!chosen.is_empty(), "no scope has {filter} in its name");
    let manual = fs::read_to_string("../../docs/internals/model-checker.md").expect("the page exists");
    let mut failures = Vec::new();
    for scope in chosen {
        let mut row = format!("| `{}` |", scope.name);
        for mode in [Mode::Server, Mode::Course] {
            if !scope.modes.contains(&mode) {
                row += " |";
                continue;
            }
            let search = Search::new(scope, mode, None);
            let name = search.to_string();
            match search.run(steps_max) {
                Verdict::Passed { states } => row += &format!(" {states} |"),
                verdict => failures.push(format!("{name}: {verdict:#?}")),
            }
        }
        println!("{row}");
        if !manual.contains(&row) {
            failures.push(format!("the manual has other numbers of states than {row}"));
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn every_planted_bug_is_found() {
    let mut missed = Vec::new();
    for bug in bugs::BUGS {
        let source = fs::read_to_string(format!("../../src/raft/{}", bug.file)).expect("the file exists");
        assert_eq!(source.matches(bug.correct).count(), 1, "update the expression of: {}", bug.name);
        let scope = scopes::SMALL.iter().find(|scope| scope.name == bug.scope).expect("the scope exists");
        let finds = |mode: &&Mode| {
            let verdict = Search::new(scope, **mode, Some(bug)).run(SMALL_STEPS_MAX);
            matches!(verdict, Verdict::Violated { .. })
        };
        match scope.modes.iter().find(finds) {
            Some(mode) => println!("{}: {} in {} ({mode:?})", bug.name, bug.violates, scope.name),
            None => missed.push(bug.name),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:#?}");
}

#[test]
fn a_truncated_search_does_not_pass() {
    assert_eq!(Search::new(&scopes::LARGE[0], Mode::Server, None).run(100), Verdict::Truncated);
}

#[test]
fn a_search_that_misses_a_goal_does_not_pass() {
    const IDLE: Scope = Scope { goals: &[properties::WRITE_COMMITTED], ..scopes::DEFAULT };
    let verdict = Search::new(&IDLE, Mode::Server, None).run(SMALL_STEPS_MAX);
    assert_eq!(verdict, Verdict::Unreached { goal: "a write is committed" });
}
