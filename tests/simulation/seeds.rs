//! Tests with the simulator: runs without violations, injected bugs that must be found, and reproducible
//! runs.
//!
//! ```text
//! cargo test --release --test simulation injected_bug -- --ignored       QUORATE_BUG=NAME selects one bug
//! cargo test --release --test simulation many_seeds -- --ignored         QUORATE_SEEDS=N sets their number
//! ```

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_base::triggers::{TriggeredStep, Triggers};
use quorate_sim::{Bug, Fault, RunFailure, RunOptions, RunStatistics, run, shrink};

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

/// Whether a seed has another trace in this mode than if every step runs in every turn.
fn differs_from_all_steps(seed: u64, mode: Triggers) -> bool {
    let trace = |mode: Triggers| mode.during(|| run(&RunOptions { seed, ..RunOptions::default() }).trace);
    trace(mode) != trace(Triggers::AllFire)
}

#[test]
fn skipped_steps_would_change_nothing() {
    for seed in 5_000..5_010 {
        assert!(!differs_from_all_steps(seed, Triggers::Decide), "seed {seed}");
    }
}

#[test]
fn a_forgotten_trigger_is_found() {
    for step in TriggeredStep::ALL {
        assert!((5_000..5_040).any(|seed| differs_from_all_steps(seed, Triggers::Forget(step))), "{step:?}");
    }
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

/// A run that is short enough for an unoptimized build. `./run.py sim` runs many long ones.
fn short_run(seed: u64) -> RunOptions {
    RunOptions { seed, nodes: Some(3), events: Some(2_000), ..RunOptions::default() }
}

fn check_short_run(options: &RunOptions) {
    let result = run(options);
    assert_eq!(result.violation, None);
    assert!(result.summary.sometimes.replies_received > 0);
}

#[test]
fn a_cluster_recovers_from_crashes() {
    check_short_run(&RunOptions { faults: Some(vec![Fault::Crash, Fault::CrashAll]), ..short_run(0) });
}

#[test]
fn a_cluster_recovers_from_partitions() {
    check_short_run(&RunOptions { faults: Some(vec![Fault::Partition, Fault::Lose]), ..short_run(1) });
}

#[test]
fn shards_recover_from_crashes() {
    check_short_run(&RunOptions { shards: Some((2, 2)), faults: Some(vec![Fault::Crash]), ..short_run(3) });
}

#[test]
#[ignore = "takes minutes, depending on QUORATE_SEEDS; see the head of the file"]
fn many_seeds_violate_no_invariant() {
    let sum = run_all(number("QUORATE_SEEDS").unwrap_or(5_000), None);
    println!("{sum:#?}");
    let only_in_violations = ["client histories too complex to check"];
    assert_eq!(sum.sometimes.missing(), only_in_violations, "these situations never occurred");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn slots_move_between_shards_without_a_violation() {
    let situations = run_all(20, Some((2, 5))).shards.all();
    assert!(situations.iter().any(|(text, count)| text == "moves completed" && *count >= 10));
}

/// In each attempt, the log of the receiver is full when one of the parts arrives.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_move_to_a_busy_shard_ends() {
    run_clean(4_187, Some((2, 5)));
}

/// Each of these occurs in fewer than one of a thousand seeds.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn rare_orders_of_events_violate_no_invariant() {
    // A pause between the two steps of an EVAL_RO.
    run_clean(1_372, None);
    // All nodes crash before a leader whose time is behind has committed its first entry.
    run_clean(11_211, None);
    // The only snapshot is from before the damaged nodes were added.
    run_clean(11_975, None);
    // A halted leader is the only voter of its successor that knows cluster time.
    run_clean(21_418, None);
    // A job delays a write beyond its timeout, in a cluster that was recovered.
    run_clean(20_810, None);
    // No member calls a restored node before its first election is due.
    run_clean(848, None);
    // Damage leaves only a snapshot from before the start of the log.
    run_clean(500_635, None);
    // A majority needs a voter that has returned to a copy from before it was added.
    run_clean(501_432, None);
    run_clean(501_776, None);
    // The report that a subscriber has left gets no reply, and is repeated in the idle phase.
    run_clean(4_001_344, None);
    // A node that does not know the cluster version yet gets `ONCE` with an index that needs several entries.
    run_clean(10_097, None);
    // The only voter loses the beginning of its log, and only a new learner has a copy.
    run_clean(10_981, None);
    // All nodes crash after the leader has read messages that have waited for a long script.
    run_clean(2_545, None);
    // A node is elected after a hang, with the cluster time of a message that has waited for it.
    run_clean(11_000_278, None);
    // The same, but that node gives the time to a restarted one with its vote.
    run_clean(12_001_911, None);
    // A repair takes a skipped entry from the damaged segments of another node.
    run_clean(11_021, None);
    // In a run without faults, several replies to heartbeats in a row wait behind other frames.
    run_clean(5_002_498, None);
    // The same, but those frames arrive in the same microsecond as the replies.
    run_clean(135_000_848, None);
    // A node extends the timeout of a write, and finds in the same turn that the write was lost.
    run_clean(8_002_454, None);
    // SCRIPT FLUSH makes a changed store right again before its node compares an earlier checkpoint.
    run_clean(8_002_578, None);
    // The leader reads the hello of a new member, its acknowledgement and the end of its connection at once.
    run_clean(134_000_289, None);
    // A reset discards the hello of a new member, which sends its acknowledgement before it notices.
    run_clean(134_000_595, None);
    // The recovery ends while a node that has restarted after its repair knows no leader.
    run_clean(135_002_012, None);
    // The only voter loses its snapshots and an entry that its learner has compacted.
    run_clean(135_002_260, None);
    // A node becomes the second voter just after it was cut off for the rest of the run.
    run_clean(2_180, None);
    let seeds = [
        377,   // The only voter is replaced after the last fault.
        3_538, // Documents move to a shard that holds its version.
        3_923, // A key with the latest possible expiry time moves.
        7_846, // A shard is recovered from a copy without users, and knows only a node that is down.
        7_868, // The leader's disk still stalls after the last fault.
        2_156, // A new shard knows only replaced nodes.
        2_180, // A removed shard calls replaced nodes.
        2_993, // Replaced nodes publish with later times than the new ones.
        3_041, // A removed shard knows only a node that is cut off.
        4_321, // A recovered shard is to leave before its confirmation.
        2_960, // A recovered shard is to leave while the sender commits a verdict of its old nodes.
        261,   // A node replies to a publisher that has noticed a reset.
        5_695, // A reset discards the hello of a new member, while its acknowledgement waits as a datagram.
        9_558, // A path between two shards stays cut for two seconds after the last fault.
    ];
    for seed in seeds {
        run_clean(seed, Some((2, 5)));
    }
}

/// The conditions of this bug have frequent recoveries.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn shards_are_recovered_and_their_old_nodes_stop() {
    let mut sum = RunStatistics::default();
    for seed in 0..6 {
        let bug = Some(Bug::KeepGeneration);
        let result = run(&RunOptions { seed, bug, is_bug_disabled: true, ..RunOptions::default() });
        assert_eq!(result.violation, None, "seed {seed}");
        sum += result.summary;
    }
    assert!(sum.shards.all().iter().any(|(text, count)| text.starts_with("old clusters") && *count > 0));
}

#[test]
#[ignore = "takes minutes, depending on QUORATE_SEEDS; see the head of the file"]
fn many_seeds_reach_each_step_of_a_move_with_each_fault() {
    let mut situations = run_all(number("QUORATE_SEEDS").unwrap_or(10_000), Some((2, 5))).shards.all();
    situations.retain(|(_, count)| *count == 0);
    assert_eq!(situations, [], "these situations never occurred");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_failing_run_is_shrunk() {
    let faults = Some(vec![Fault::Crash, Fault::Clog, Fault::Duplicate]);
    let mut options = RunOptions { bug: Some(Bug::ReadAtFollower), faults, ..RunOptions::default() };
    let fails = |options: &RunOptions| {
        let outcome = run(options);
        outcome.violation.map(|violation| RunFailure { id: violation.id.to_owned(), size: outcome.size })
    };
    let failure = (0..60).find_map(|seed| {
        options.seed = seed;
        fails(&options).filter(|failure| failure.size.events > 400)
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
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn explicit_options_give_the_same_run() {
    for seed in 10..20 {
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
