//! Scenarios in which other Raft implementations have failed.
//!
//! A scenario runs several seeds with only the faults that caused the original bug. No invariant may be
//! violated, and the counters must show that the situation occurred. If an injected bug is similar to the
//! original one, it must be found. The table in `docs/internals/simulator.md` assigns the scenarios to known
//! bugs, and names the tests for other bugs.

use std::panic::{self, AssertUnwindSafe};

use quorate_sim::{Bug, Fault, RunOptions, Sometimes, run};

/// The number of seeds in each scenario.
const SEEDS: u64 = 16;

/// Runs a scenario and returns its counters.
fn run_scenario(nodes: u16, faults: &[Fault]) -> Sometimes {
    run_until(nodes, faults, |_| true)
}

/// The same for a rare situation: runs up to ten times as many seeds, until the situation has occurred.
fn run_until(nodes: u16, faults: &[Fault], has_occurred: fn(&Sometimes) -> bool) -> Sometimes {
    let mut met = Sometimes::default();
    for seed in 0..10 * SEEDS {
        if seed >= SEEDS && has_occurred(&met) {
            break;
        }
        let options =
            RunOptions { seed, nodes: Some(nodes), faults: Some(faults.to_vec()), ..RunOptions::default() };
        let outcome = run(&options);
        assert_eq!(outcome.violation, None, "seed {seed}, {nodes} nodes, {faults:?}");
        met += outcome.summary.sometimes;
    }
    met
}

/// An injected bug must be found within this number of seeds.
fn is_found(bug: Bug, seeds: u64) {
    let found = (0..seeds).any(|seed| {
        let options = RunOptions { seed, bug: Some(bug), ..RunOptions::default() };
        panic::catch_unwind(AssertUnwindSafe(|| run(&options))).map_or(true, |it| it.violation.is_some())
    });
    assert!(found, "{} is not found in {seeds} seeds", bug.name());
}

#[test]
fn late_replies_to_an_earlier_round_confirm_no_read() {
    let met = run_scenario(3, &[Fault::Isolate, Fault::Delay]);
    assert!(met.replies_received > 0 && met.stepped_down > 0);
    is_found(Bug::UnconfirmedRead, 300);
}

#[test]
fn messages_of_a_deposed_leader_are_ignored() {
    let met = run_scenario(5, &[Fault::Isolate, Fault::Pause, Fault::Delay, Fault::TransferLeadership]);
    assert!(met.stepped_down > 0 && met.logs_truncated > 0);
    is_found(Bug::AcceptStaleTerm, 300);
}

#[test]
fn a_snapshot_over_a_conflicting_tail_is_installed_once() {
    let has_occurred = |met: &Sometimes| met.snapshots_received > 0 && met.logs_replaced_by_snapshot > 0;
    let met = run_until(3, &[Fault::Isolate, Fault::Crash], has_occurred);
    assert!(has_occurred(&met), "{met:?}");
    is_found(Bug::SkipLogStart, 60);
}

#[test]
fn a_commit_is_on_a_majority_of_disks() {
    let met = run_scenario(5, &[Fault::Crash, Fault::CrashAll, Fault::StallDisk]);
    assert!(met.commits_before_own_disk > 0);
    is_found(Bug::AcknowledgeNewestWrite, 60);
}

#[test]
fn a_leader_is_elected_if_the_longest_log_and_the_newest_term_are_on_different_nodes() {
    let met = run_scenario(5, &[Fault::Partition, Fault::Isolate, Fault::Crash, Fault::TransferLeadership]);
    assert!(met.pre_votes_refused > 0 && met.votes_refused > 0);
}

#[test]
fn a_leader_that_reaches_only_a_bridge_node_steps_down() {
    let met = run_scenario(5, &[Fault::Bridge, Fault::Flap]);
    assert!(met.stepped_down > 0 && met.paths_interrupted > 0);
}

#[test]
fn a_follower_acknowledges_only_what_was_compared() {
    let met = run_scenario(3, &[Fault::Isolate, Fault::Lose, Fault::Duplicate, Fault::Delay]);
    assert!(met.appends_refused > 0 && met.messages_duplicated > 0);
    is_found(Bug::MatchOwnTail, 60);
}

#[test]
fn a_late_heartbeat_commits_only_existing_entries() {
    let met = run_scenario(3, &[Fault::Delay, Fault::Duplicate, Fault::Clog]);
    assert!(met.messages_duplicated > 0);
    is_found(Bug::CommitBeyondMatch, 60);
}

#[test]
fn a_leader_with_a_stalled_disk_steps_down() {
    let met = run_scenario(3, &[Fault::StallDisk, Fault::Slow]);
    assert!(met.stalls > 0 && met.stepped_down > 0);
}

#[test]
fn a_recovering_follower_causes_no_election() {
    let met = run_scenario(3, &[Fault::Crash, Fault::InterruptRecovery, Fault::Slow]);
    assert!(met.interrupted_recoveries > 0 && met.entries_read_back > 0);
}

#[test]
fn writes_continue_after_a_full_disk_has_space_again() {
    let met = run_scenario(3, &[Fault::FillDisk, Fault::Crash]);
    assert!(met.full_disks > 0);
    is_found(Bug::IgnoreFullDisk, 60);
}

#[test]
fn a_crash_during_truncation_leaves_no_gap_in_the_log() {
    let met = run_scenario(
        5,
        &[Fault::Partition, Fault::Isolate, Fault::Crash, Fault::TransferLeadership, Fault::StallDisk],
    );
    assert!(met.logs_truncated > 0 && met.torn_steps > 0);
    is_found(Bug::LoseWrite, 60);
}

#[test]
fn nothing_is_acknowledged_before_it_is_synced() {
    let met = run_scenario(3, &[Fault::CrashAll, Fault::Crash]);
    assert!(met.power_cuts > 0 && met.torn_steps > 0);
    is_found(Bug::AcknowledgeBeforeSync, 60);
}

#[test]
fn a_lone_voter_waits_for_its_own_disk() {
    let met = run_scenario(1, &[Fault::Crash, Fault::CrashAll]);
    assert!(met.power_cuts > 0 && met.replies_received > 0);
    is_found(Bug::DurableBeforeSync, 60);
}

#[test]
fn repeated_torn_writes_lose_no_data() {
    let met = run_scenario(3, &[Fault::Crash, Fault::InterruptRecovery, Fault::FailDisk, Fault::FillDisk]);
    assert!(met.torn_tails > 0 && met.interrupted_recoveries > 0);
    is_found(Bug::SkipSyncInRecovery, 60);
}

#[test]
fn a_wiped_disk_with_the_old_id_is_detected() {
    is_found(Bug::WipeDisk, 60);
}

#[test]
fn a_flipped_bit_is_detected_and_the_node_stays_down() {
    let met = run_scenario(5, &[Fault::FlipBit, Fault::Crash]);
    assert!(met.flipped_bits_detected > 0 && met.nodes_down_after_flipped_bit > 0);
}
