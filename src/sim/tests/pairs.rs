//! Each fault and each feature meets all others in a run that passes.

#![allow(clippy::print_stdout, reason = "the output of a test")]

use quorate_sim::{CoverageReport, Factor, Fault, Feature, RunOptions, planned_factors, run_and_diagnose};

/// Several times the number of runs that are usually needed.
const RUNS_MAX: u64 = 1_500;

/// A test takes minutes, so it only ends early after this many failures.
const FAILURES_MAX: usize = 5;

/// Of this many seeds in a row, the one that may cover most of the missing pairs is run.
const CANDIDATES: u64 = 200;

/// The last pairs take more than half of the runs. These seeds have had them, and are tried when so few are
/// missing. If they have lost them, the search only takes longer.
const RARE_SEEDS: &[u64] = &[
    156, 12_073, 12_750, 13_030, 13_460, 13_652, 13_874, 14_542, 15_603, 15_969, 16_207, 16_470, 16_674,
    17_522, 17_776, 18_913, 19_076, 19_660, 19_995, 20_168, 20_516, 24_929, 25_953, 26_458, 26_792, 29_961,
    30_304, 32_410, 34_781, 39_681, 56_754, 58_883, 61_157,
];
const RARE_PAIRS: usize = 66;

/// The same with shards.
const RARE_SHARD_SEEDS: &[u64] = &[26, 35, 76, 82, 94, 99, 111, 213, 249];
const RARE_SHARD_PAIRS: usize = 10;

const SHARDS: Factor = Factor::Feature(Feature::Shards);

/// The pairs that no run can have.
const IMPOSSIBLE: &[(&str, &str)] = &[
    // A cluster begins in one way.
    ("restore", "import"),
    // A shard refuses the etcd API.
    ("shards", "etcd"),
];

type Pair = (Factor, Factor);

/// These seeds, and then some with damage only: other runs seldom cut or delete a file.
fn rare_runs(seeds: &[u64]) -> impl Iterator<Item = RunOptions> {
    let plain = |seed| RunOptions { seed, ..RunOptions::default() };
    let damage =
        move |seed| RunOptions { faults: Some(vec![Fault::DamageFiles, Fault::DamageTail]), ..plain(seed) };
    seeds.iter().copied().map(plain).chain((0..20).map(damage))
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
    let mut rare_runs = rare_runs(RARE_SEEDS);
    let choose = |run, missing: &[Pair]| {
        let promise = |seed: &u64| {
            let planned = planned_factors(*seed);
            missing
                .iter()
                .filter(|(first, second)| planned.contains(first) && planned.contains(second))
                .count()
        };
        let rare = if missing.len() <= RARE_PAIRS { rare_runs.next() } else { None };
        rare.unwrap_or_else(|| {
            let seed = (run * CANDIDATES..(run + 1) * CANDIDATES).max_by_key(promise);
            RunOptions { seed: seed.expect("there are candidates"), ..RunOptions::default() }
        })
    };
    cover(|pair| pair.0 != SHARDS && pair.1 != SHARDS, choose);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn shards_meet_all_faults_and_features() {
    let mut rare_runs = rare_runs(RARE_SHARD_SEEDS);
    let choose = |seed, missing: &[Pair]| {
        let rare = if missing.len() <= RARE_SHARD_PAIRS { rare_runs.next() } else { None };
        let plain = RunOptions { seed, ..RunOptions::default() };
        RunOptions { shards: Some((2, 5)), ..rare.unwrap_or(plain) }
    };
    cover(|pair| pair.0 == SHARDS || pair.1 == SHARDS, choose);
}
