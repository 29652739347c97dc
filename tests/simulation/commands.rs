//! Every write command of the table must succeed in simulated clusters, with faults and checked replies.

use std::collections::BTreeSet;

use quorate_commands::{COMMANDS, Command, Flags, Keys};
use quorate_sim::{Fault, RunOptions, favored_commands, has_generated_requests, run_with_coverage};

/// Many times the number of runs that are usually needed.
const RUNS_MAX: usize = 500;

/// Among this many seeds, there is usually one for each family of commands.
const CANDIDATES: usize = 200;

/// Many writes hardly ever succeed outside the runs for their family, so other seeds are skipped. Some
/// belong to no family, such as those of an operator. Any seed can have them.
fn next_seed(seeds: &mut impl Iterator<Item = u64>, missing: &BTreeSet<&str>) -> u64 {
    let favors_missing = |seed: &u64| favored_commands(*seed).any(|name| missing.contains(name));
    let favoring = seeds.take(CANDIDATES).find(favors_missing);
    favoring.or_else(|| seeds.next()).expect("the seeds do not end")
}

/// Runs seeds with generated requests until all selected writes have succeeded.
fn check_writes(shards: Option<(u16, u16)>, is_selected: fn(&Command) -> bool) {
    let writes =
        COMMANDS.iter().filter(|it| it.is_write() && !it.flags.has(Flags::INTERNAL) && is_selected(it));
    let mut missing: BTreeSet<&str> = writes.map(|command| command.name).collect();
    // The name that GEORADIUS has in the log if it writes.
    missing.insert("_georadiusstore");

    let mut seeds = (0..).filter(|seed| has_generated_requests(*seed));
    for _ in 0..RUNS_MAX {
        let seed = next_seed(&mut seeds, &missing);
        println!("seed {seed}; missing: {missing:?}");
        let (faults, mut succeeded) = (Some(vec![Fault::Crash, Fault::Refuse]), BTreeSet::new());
        let options =
            RunOptions { seed, shards, faults, nodes: Some(3), events: Some(6_000), ..RunOptions::default() };
        assert_eq!(run_with_coverage(&options, &mut succeeded).violation, None, "{options:?}");
        missing.retain(|name| !succeeded.contains(name));
        if missing.is_empty() {
            return;
        }
    }
    panic!("these commands have never succeeded: {missing:?}");
}

fn is_about_shards(command: &Command) -> bool {
    command.name.starts_with("shard.")
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn every_write_succeeds_in_a_cluster() {
    check_writes(None, |command| !is_about_shards(command));
}

/// Shards have one database, and their clients load no functions.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn every_write_of_keys_succeeds_while_slots_move() {
    check_writes(Some((2, 2)), |it| {
        is_about_shards(it) || it.keys != Keys::None && !["move", "fcall"].contains(&it.name)
    });
}
