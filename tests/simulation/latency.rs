//! Latencies in virtual time, compared with what disks and network allow.

use quorate_base::time::Span;
use quorate_sim::latency::{Load, Profile, TimedCluster};

const CLOUD: Profile = Profile { sync: Span(1_000), round_trip: Span(500) };
const ZONES: Profile = Profile { sync: Span(3_000), round_trip: Span(1_000) };

const MIXED: Load = Load { node: 0, rate: 5_000, writes: 100, duration: Span::milliseconds(200) };
const LIGHT: Load = Load { rate: 300, duration: Span::milliseconds(1_000), ..MIXED };

/// Checks that a percentile of the times is at most a multiple of `unit`.
#[track_caller]
fn check(what: &str, times: &[Span], percent: usize, factor_max: f64, unit: Span) {
    let factor = percentile(times, percent).0 as f64 / unit.0 as f64;
    println!("{what}: p{percent} is {factor:.2} times {} us", unit.0);
    assert!(factor <= factor_max, "{what}: {factor} > {factor_max}");
}

fn percentile(times: &[Span], percent: usize) -> Span {
    times[(times.len() - 1) * percent / 100]
}

#[test]
fn a_lone_request_takes_one_round_trip_and_at_most_one_sync_on_every_node() {
    for (profile, node) in [CLOUD, ZONES].into_iter().flat_map(|it| [0, 1, 2].map(|node| (it, node))) {
        let times = TimedCluster::start(profile).run(Load { node, rate: 20, writes: 500, ..LIGHT });
        check("lone GET", &times.reads, 50, 1.01, profile.round_trip);
        check("lone SET", &times.writes, 50, 1.01, profile.sync + profile.round_trip);
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_mixed_load_stays_close_to_that() {
    for (profile, node) in [CLOUD, ZONES].into_iter().flat_map(|it| [0, 1, 2].map(|node| (it, node))) {
        let times =
            TimedCluster::start(profile).run(Load { node, duration: MIXED.duration.times(2), ..MIXED });
        check(&format!("GET at {node}"), &times.reads, 50, 1.25, profile.round_trip);
        check(&format!("GET at {node}"), &times.reads, 99, 1.3, profile.round_trip);
        check(&format!("SET at {node}"), &times.writes, 50, 1.4, profile.sync + profile.round_trip);
    }
}

/// With a stall every 2 s, the slowest 1 % of the requests are as many as 10 % of those in these 200 ms.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_stall_of_one_disk_delays_few_requests() {
    for (profile, node) in [(CLOUD, 0), (CLOUD, 1), (ZONES, 0), (ZONES, 2)] {
        let usual = TimedCluster::start(profile).run(Load { node, ..MIXED });
        for disk in 0..3 {
            let mut cluster = TimedCluster::start(profile);
            cluster.set_disk(disk, profile.sync, Span::milliseconds(100));
            let times = cluster.run(Load { node, ..MIXED });
            check(
                &format!("GET at {node}, disk {disk}"),
                &times.reads,
                90,
                2.0,
                percentile(&usual.reads, 99),
            );
            check(
                &format!("SET at {node}, disk {disk}"),
                &times.writes,
                90,
                2.0,
                percentile(&usual.writes, 99),
            );
            assert_eq!(cluster.term_and_leader(), Some((1, 0)));
        }
    }
}

#[test]
fn reads_do_not_wait_even_if_all_disks_stall() {
    for node in 0..3 {
        let (mut cluster, duration) = (TimedCluster::start(CLOUD), Span::milliseconds(200));
        (0..3).for_each(|disk| cluster.set_disk(disk, CLOUD.sync, duration));
        let times = cluster.run(Load { node, duration, ..LIGHT });
        assert!(percentile(&times.writes, 100) > duration.divided(2));
        check("GET", &times.reads, 100, 1.3, CLOUD.round_trip);
    }
}

#[test]
fn a_leader_hands_over_only_if_its_disk_alone_stays_slow() {
    for (slow, term) in [(&[0][..], 2), (&[1], 1), (&[0, 1], 1), (&[0, 1, 2], 1)] {
        let mut cluster = TimedCluster::start(CLOUD);
        slow.iter().for_each(|disk| cluster.set_disk(*disk, Span::milliseconds(40), Span(0)));
        cluster.run(Load { rate: 100, writes: 1_000, ..LIGHT });
        let found = cluster.term_and_leader().map(|(term, leader)| (term, leader == 0));
        assert_eq!(found, Some((term, term == 1)), "{slow:?}");
    }
}

#[test]
fn voters_take_turns_so_that_snapshots_delay_no_write_and_change_no_leader() {
    for node in [0, 1] {
        let mut cluster = TimedCluster::start_with_snapshots(CLOUD, 100_000, Span::milliseconds(400));
        let mut writes = Vec::new();
        while cluster.snapshots_taken() < 6 {
            writes.extend(cluster.run(Load { node, rate: 30, writes: 1_000, ..LIGHT }).writes);
        }

        writes.sort_unstable();
        check("SET", &writes, 100, 2.0, CLOUD.sync + CLOUD.round_trip.times(2));
        assert_eq!(cluster.term_and_leader(), Some((1, 0)));
    }
}

#[test]
fn a_read_needs_two_messages_and_a_write_four() {
    let times = TimedCluster::start(CLOUD).run(LIGHT);
    // Ten for each follower, with their replies, and the replies to copies.
    let heartbeats = 50;
    let expected = 2 * times.reads.len() + 4 * times.writes.len() + heartbeats;
    assert!(times.messages <= expected as u64, "{} > {expected}", times.messages);
}

#[test]
fn holders_read_at_once_and_do_not_delay_writes() {
    for (profile, node) in [(CLOUD, 0), (CLOUD, 1), (ZONES, 2)] {
        let times = TimedCluster::start_with_leases(profile).run(Load { node, rate: 100, ..LIGHT });
        check("GET", &times.reads, 80, 0.01, profile.round_trip);
        check("GET of a key that is being written", &times.reads, 100, 1.3, profile.round_trip);
        let round_trips = if node == 0 { 1 } else { 2 };
        check("SET", &times.writes, 50, 1.01, profile.sync + profile.round_trip.times(round_trips));
    }
}

#[test]
fn a_holder_whose_disk_hangs_delays_writes_only_once() {
    let mut cluster = TimedCluster::start_with_leases(CLOUD);
    cluster.set_disk(2, CLOUD.sync, LIGHT.duration.times(2));
    let times = cluster.run(Load { rate: 1_000, writes: 1_000, ..LIGHT });
    check("SET", &times.writes, 85, 2.0, CLOUD.sync + CLOUD.round_trip);
    check("SET, in heartbeat intervals", &times.writes, 100, 1.1, Span::milliseconds(100));
}

#[test]
fn long_batches_do_not_prolong_the_stall_of_a_disk() {
    for disk in [0, 1] {
        let mut cluster = TimedCluster::start(CLOUD);
        let heavy = Load { rate: 10_000, writes: 1_000, duration: Span::milliseconds(25), ..MIXED };
        cluster.run(heavy);
        cluster.set_disk(disk, CLOUD.sync, Span::milliseconds(100));
        // No further request wakes the leader when the disk becomes late.
        let times = cluster.run(Load { duration: Span::milliseconds(3), ..heavy });
        check("SET", &times.writes, 100, 1.1, Span::milliseconds(5) + CLOUD.sync + CLOUD.round_trip);
    }
}
