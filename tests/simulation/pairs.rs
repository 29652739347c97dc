//! Each fault and each feature meets all others in a run that passes.

use quorate_sim::{CoverageReport, Factor, Fault, Feature, RunOptions, planned_factors, run_and_diagnose};

/// Several times the number of runs that are usually needed.
const RUNS_MAX: u64 = 1_500;

/// A test takes minutes, so it only ends early after this many failures.
const FAILURES_MAX: usize = 5;

/// Of this many seeds in a row, the one that may cover most of the missing pairs is run.
const CANDIDATES: u64 = 200;

const SHARDS: Factor = Factor::Feature(Feature::Shards);

/// The pairs that no run can have.
const IMPOSSIBLE: &[(&str, &str)] = &[
    // A cluster begins in one way.
    ("restore", "import"),
    // A shard refuses the etcd API.
    ("shards", "etcd"),
];

/// Only one of 10,000 ordinary runs has both, so they get runs without other faults.
const RARE: [Fault; 2] = [Fault::PanicOnSome, Fault::DieAtRestart];

type Pair = (Factor, Factor);

/// Seeds that have covered the pairs. If they have lost some, the search only takes longer.
/// `tests/developer/pair_seeds.py` renews the files.
fn known_seeds(file: &str) -> impl Iterator<Item = u64> {
    file.lines().map(|line| line.parse().expect("each line is a seed"))
}

/// Runs seeds until all selected pairs have occurred. `choose` gets the number of the run, and the missing
/// pairs.
fn cover(is_selected: fn(&Pair) -> bool, mut choose: impl FnMut(u64, &[Pair]) -> RunOptions) {
    let names = |(first, second): &Pair| (first.name(), second.name());
    let (mut report, mut failed_seeds) = (CoverageReport::default(), Vec::new());
    for run in 0.. {
        let mut missing = report.missing_pairs();
        let all_missing: Vec<_> = missing.iter().map(names).collect();
        assert_eq!(IMPOSSIBLE.iter().find(|pair| !all_missing.contains(pair)), None, "this pair is possible");
        missing.retain(|pair| is_selected(pair) && !IMPOSSIBLE.contains(&names(pair)));
        if missing.is_empty() || failed_seeds.len() == FAILURES_MAX {
            break;
        }
        let named: Vec<_> = missing.iter().map(names).collect();
        assert!(run < RUNS_MAX, "these pairs never occurred: {named:?}");
        let options = choose(run, &missing);
        let examples = &named[..named.len().min(12)];
        println!("run {run}, seed {}: {} pairs are missing, such as {examples:?}", options.seed, named.len());
        let (result, coverage) = run_and_diagnose(&options);
        if let Some(violation) = result.violation {
            println!("seed {} fails: {violation:?}", options.seed);
            failed_seeds.push(options.seed);
        }
        report.add(options.seed, &coverage);
    }
    assert!(failed_seeds.is_empty(), "these seeds fail: {failed_seeds:?}");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn all_pairs_of_faults_and_features_occur() {
    let mut known = known_seeds(include_str!("pair_seeds/cluster.txt"));
    let choose = |run, missing: &[Pair]| {
        if missing.contains(&(RARE[0].into(), RARE[1].into())) {
            return RunOptions { seed: 3 + run, faults: Some(RARE.into()), ..RunOptions::default() };
        }
        let promise = |seed: &u64| {
            let planned = planned_factors(*seed);
            missing
                .iter()
                .filter(|(first, second)| planned.contains(first) && planned.contains(second))
                .count()
        };
        let seed = known.next().or_else(|| (run * CANDIDATES..(run + 1) * CANDIDATES).max_by_key(promise));
        RunOptions { seed: seed.expect("there are candidates"), ..RunOptions::default() }
    };
    cover(|pair| pair.0 != SHARDS && pair.1 != SHARDS, choose);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn shards_meet_all_faults_and_features() {
    let mut known = known_seeds(include_str!("pair_seeds/shards.txt"));
    let choose = |run: u64, _: &[Pair]| {
        let seed = known.next();
        // Other runs seldom cut or delete a file.
        let has_only_damage = seed.is_none() && run.is_multiple_of(2);
        let faults = has_only_damage.then(|| vec![Fault::DamageFiles, Fault::DamageTail]);
        RunOptions { seed: seed.unwrap_or(run), shards: Some((2, 5)), faults, ..RunOptions::default() }
    };
    cover(|pair| pair.0 == SHARDS || pair.1 == SHARDS, choose);
}
