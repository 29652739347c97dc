//! Scenarios in which other Raft implementations have failed.
//!
//! A scenario runs several seeds with only the faults that caused the original bug. No invariant may be
//! violated, and the counters must show that the situation occurred. The table in
//! `docs/internals/simulator.md` assigns the scenarios to known bugs, and names the tests for other bugs.

use quorate_sim::{Fault, RunOptions, Sometimes, run};

/// The number of runs in which the situation of a scenario must occur.
const OCCURRENCES: usize = 2;

const SEEDS_MAX: u64 = 300;

/// Runs seeds until the situation has occurred often enough.
fn run_scenario(nodes: u16, faults: &[Fault], has_occurred: fn(&Sometimes) -> bool) {
    let runs = (0..SEEDS_MAX).map(|seed| {
        let (nodes, faults, events) = (Some(nodes), Some(faults.to_vec()), Some(6_000));
        let options = RunOptions { seed, nodes, faults, events, ..RunOptions::default() };
        println!("seed {seed}");
        let result = run(&options);
        assert_eq!(result.violation, None, "{options:?}");
        result.summary.sometimes
    });
    assert_eq!(runs.filter(has_occurred).take(OCCURRENCES).count(), OCCURRENCES);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn late_replies_to_an_earlier_round_confirm_no_read() {
    run_scenario(3, &[Fault::Isolate, Fault::Delay], |met| met.replies_received > 0 && met.stepped_down > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn messages_of_a_deposed_leader_are_ignored() {
    run_scenario(5, &[Fault::Isolate, Fault::Pause, Fault::Delay, Fault::TransferLeadership], |met| {
        met.stepped_down > 0 && met.logs_truncated > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_snapshot_over_a_conflicting_tail_is_installed_once() {
    run_scenario(3, &[Fault::Isolate, Fault::Crash], |met| met.logs_replaced_by_snapshot > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_commit_is_on_a_majority_of_disks() {
    run_scenario(5, &[Fault::Crash, Fault::CrashAll, Fault::StallDisk], |met| {
        met.commits_before_own_disk > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_leader_is_elected_if_the_longest_log_and_the_newest_term_are_on_different_nodes() {
    run_scenario(5, &[Fault::Partition, Fault::Isolate, Fault::Crash, Fault::TransferLeadership], |met| {
        met.pre_votes_refused > 0 && met.votes_refused > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_leader_that_reaches_only_a_bridge_node_steps_down() {
    run_scenario(5, &[Fault::Bridge, Fault::Flap], |met| met.stepped_down > 0 && met.paths_interrupted > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_follower_acknowledges_only_what_was_compared() {
    run_scenario(3, &[Fault::Isolate, Fault::Lose, Fault::Duplicate, Fault::Delay], |met| {
        met.appends_refused > 0 && met.messages_duplicated > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_late_heartbeat_commits_only_existing_entries() {
    run_scenario(3, &[Fault::Delay, Fault::Duplicate, Fault::Clog], |met| met.messages_duplicated > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_leader_with_a_stalled_disk_steps_down() {
    run_scenario(3, &[Fault::StallDisk, Fault::Slow], |met| met.stalls > 0 && met.stepped_down > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_recovering_follower_causes_no_election() {
    run_scenario(3, &[Fault::Crash, Fault::InterruptRecovery, Fault::Slow], |met| {
        met.interrupted_recoveries > 0 && met.entries_read_back > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn writes_continue_after_a_full_disk_has_space_again() {
    run_scenario(3, &[Fault::FillDisk, Fault::Crash], |met| met.full_disks > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_crash_during_truncation_leaves_no_gap_in_the_log() {
    run_scenario(
        5,
        &[Fault::Partition, Fault::Isolate, Fault::Crash, Fault::TransferLeadership, Fault::StallDisk],
        |met| met.logs_truncated > 0 && met.torn_steps > 0,
    );
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn nothing_is_acknowledged_before_it_is_synced() {
    run_scenario(3, &[Fault::CrashAll, Fault::Crash], |met| met.power_cuts > 0 && met.torn_steps > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_lone_voter_waits_for_its_own_disk() {
    run_scenario(1, &[Fault::Crash, Fault::CrashAll], |met| met.power_cuts > 0 && met.replies_received > 0);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn repeated_torn_writes_lose_no_data() {
    run_scenario(3, &[Fault::Crash, Fault::InterruptRecovery, Fault::FailDisk, Fault::FillDisk], |met| {
        met.torn_tails > 0 && met.interrupted_recoveries > 0
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_flipped_bit_is_detected() {
    run_scenario(5, &[Fault::FlipBit, Fault::Crash], |met| {
        met.flipped_bits_detected > 0 && met.logs_rebuilt > 0
    });
}

#[test]
#[ignore = "takes several seconds; many_seeds_violate_no_invariant has the same faults"]
fn nodes_with_damaged_logs_repair_each_other() {
    run_scenario(3, &[Fault::DamageFiles, Fault::Crash], |met| {
        met.fragments_read > 0 && met.clusters_repaired > 0
    });
}
