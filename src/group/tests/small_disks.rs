//! Nodes whose logs must wait until a snapshot has freed space.

use std::assert_matches;

use quorate_base::time::Span;
use quorate_commands::Batch;
use quorate_store::Value;

use super::cluster::{CLIENT, Cluster, FOLLOWER, LEADER};
use super::network::Network;
use crate::pending::UNCERTAIN;
use crate::{ClientBatch, DiskSpace, Outcome};

/// Four times the timeout of a request.
const LONG_WAIT: Span = Span::milliseconds(20_000);
const STEP: Span = Span::milliseconds(20);

const ROOM: u64 = 1 << 30;
/// With this many free bytes, a leader delays the requests that add data, and the log of a follower waits.
const LITTLE_SPACE: u64 = 80 << 20;

fn set_free_space(cluster: &mut Cluster, node: usize, free: u64) {
    cluster.groups[node].snapshots.disk.set_space(DiskSpace { free, used: ROOM - free }, 0);
    cluster.advance(STEP);
}

/// This node has begun a snapshot, and has little space.
fn cluster_with_snapshot(node: usize) -> Cluster {
    let mut cluster = Cluster::with_latest_version(Network::new());
    let group = &mut cluster.groups[node];
    group.snapshots.request(group.replica.status().applied);
    cluster.advance(STEP);
    set_free_space(&mut cluster, node, LITTLE_SPACE);
    cluster
}

fn send_write(cluster: &mut Cluster, node: usize) {
    let (now, write) = (cluster.now(), ClientBatch::new(Batch::one(&["set", "k", "v"])));
    cluster.groups[node].request(now, CLIENT, write, &mut cluster.network.nodes[node]);
    cluster.advance(STEP);
}

/// Lets a long time pass, and calls `in_each_step` throughout.
fn wait(cluster: &mut Cluster, in_each_step: impl Fn(&mut Cluster)) {
    for _ in 0..LONG_WAIT.0 / STEP.0 {
        in_each_step(cluster);
        cluster.advance(STEP);
    }
}

#[test]
fn a_write_waits_for_as_long_as_the_snapshot_of_a_follower_makes_progress() {
    for node in [LEADER, FOLLOWER] {
        let mut cluster = cluster_with_snapshot(FOLLOWER);
        send_write(&mut cluster, node);
        wait(&mut cluster, |it| it.groups[FOLLOWER].snapshots.progress_at = it.network.now);
        assert_matches!(cluster.groups[node].pending.outcomes[..], []);

        set_free_space(&mut cluster, FOLLOWER, ROOM);
        let outcomes = &cluster.groups[node].pending.outcomes[..];
        assert_matches!(outcomes, [(_, Outcome::Done(values))] if *values == [Value::Okay]);
    }
}

#[test]
fn a_write_times_out_if_that_snapshot_hangs() {
    for node in [LEADER, FOLLOWER] {
        let mut cluster = cluster_with_snapshot(FOLLOWER);
        send_write(&mut cluster, node);
        wait(&mut cluster, |_| ());
        let outcomes = &cluster.groups[node].pending.outcomes[..];
        assert_matches!(outcomes, [(_, Outcome::Failed(error))] if error == UNCERTAIN);
    }
}

#[test]
fn only_the_first_entry_of_a_new_leader_passes_the_snapshot_of_a_follower() {
    let (old, new) = (LEADER, FOLLOWER);
    let mut cluster = cluster_with_snapshot(old);
    let now = cluster.now();
    cluster.groups[old].replica.transfer_leadership(now);
    [old, new, old].into_iter().for_each(|node| cluster.turn(node));

    // The vote is stored. The first entry has to wait only if it would take the space of the snapshot.
    for (free, uncommitted) in [(0, 1), (LITTLE_SPACE, 0)] {
        set_free_space(&mut cluster, old, free);
        let status = cluster.groups[new].status();
        assert!(cluster.groups[new].leads());
        assert_eq!(status.last.index.0 - status.commit.0, uncommitted);
    }

    // A heartbeat tells the follower of that commit.
    (0..10).for_each(|_| cluster.advance(STEP));
    send_write(&mut cluster, new);
    assert!(cluster.groups[old].snapshots.last_held_write().is_some());
}
