//! How soon a failed leader is replaced, and a restarted node is served.

use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// A cluster whose leader has announced whether it uses leases.
fn cluster(nodes: Nodes, election_timeout: u32) -> Nodes {
    let nodes = nodes.with_election_timeout(election_timeout).started();
    await_writes(&nodes, &nodes.followers());
    nodes
}

/// Waits until each of these nodes has acknowledged a write.
fn await_writes(nodes: &Nodes, ids: &[u16]) {
    for id in ids {
        wait_until("a write succeeds", || {
            nodes.client(*id).run_once(&["SET", "key", "value"]) == Reply::ok()
        });
    }
}

/// Kills the leader. Returns it, and the time until all followers have acknowledged a write, in election
/// timeouts.
pub(crate) fn pause_after_crash(nodes: &mut Nodes, election_timeout: u32) -> (u16, f64) {
    let (leader, followers) = nodes.roles();
    await_writes(nodes, &followers);
    let start = Instant::now();
    nodes.kill(leader);
    await_writes(nodes, &followers);
    (leader, in_timeouts(start.elapsed(), election_timeout))
}

fn in_timeouts(duration: Duration, election_timeout: u32) -> f64 {
    duration.as_secs_f64() * 1_000.0 / f64::from(election_timeout)
}

#[test]
fn a_crashed_leader_is_replaced_at_once() {
    for size in [3, 5] {
        let mut nodes = cluster(Nodes::new("crashed-leader", size), 10_000);
        let mut pauses = [(); 3].map(|()| {
            let (leader, pause) = pause_after_crash(&mut nodes, 10_000);
            nodes.restart(leader);
            pause
        });
        pauses.sort_by(f64::total_cmp);
        assert!(pauses[1] <= 0.1, "{size} nodes: {pauses:?}");
    }
}

#[test]
fn a_frozen_leader_is_replaced_after_one_election_timeout() {
    let mut nodes = cluster(Nodes::new("frozen-leader", 3), 5_000);
    let (leader, followers) = nodes.roles();
    nodes.signal(leader, "STOP");
    let start = Instant::now();
    let has_new_leader = |id: &u16| nodes.info(*id, "leader").parse().is_ok_and(|id| followers.contains(&id));
    wait_until("there is a new leader", || followers.iter().all(has_new_leader));
    await_writes(&nodes, &followers);
    let pause = in_timeouts(start.elapsed(), 5_000);
    // A second election would end after two timeouts. The simulator checks the exact times.
    assert!((0.7..=1.5).contains(&pause), "{pause}");
}

#[test]
fn followers_wait_for_the_lease_of_a_crashed_leader_whatever_their_own_settings_are() {
    // Node 1 is the first leader. A release with cluster version 5 does not announce its setting.
    for (options, version) in [(&["--bootstrap", "--leases"][..], None), (&["--bootstrap"], Some(5))] {
        let mut nodes = Nodes::new("crashed-lease", 3).with_election_timeout(3_000);
        version.into_iter().for_each(|version| nodes.set_release(1, version));
        nodes.start(1, options);
        nodes.client(1);
        (2..=3).for_each(|id| nodes.start(id, &["--bootstrap"]));
        wait_until("node 1 leads", || {
            nodes.client(1).run_once(&["RAFT.TRANSFER", "1"]);
            nodes.leader() == 1
        });
        let (_, pause) = pause_after_crash(&mut nodes, 3_000);
        assert!(pause >= 0.8, "{options:?}: {pause}");
    }
}

#[test]
fn a_restarted_node_does_not_wait_for_the_next_attempt_of_the_leader_to_connect() {
    let mut nodes = cluster(Nodes::new("restarted-follower", 3), 3_000);
    let follower = nodes.followers()[0];
    let mut waits = [(); 3].map(|()| {
        nodes.kill(follower);
        // By then, the pause between two attempts is one to two election timeouts.
        std::thread::sleep(Duration::from_millis(9_600));
        nodes.start(follower, &[]);
        nodes.client(follower);
        let start = Instant::now();
        await_writes(&nodes, &[follower]);
        in_timeouts(start.elapsed(), 3_000)
    });
    waits.sort_by(f64::total_cmp);
    assert!(waits[1] <= 0.25, "{waits:?}");
}
