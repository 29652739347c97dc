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

/// The follower has begun a snapshot for which its log must wait, and a client of `node` has sent a write.
fn cluster_with_waiting_write(node: usize) -> Cluster {
    let mut cluster = Cluster::with_latest_version(Network::new());
    let follower = &mut cluster.groups[FOLLOWER];
    follower.snapshots.request(follower.replica.status().applied);
    cluster.advance(STEP);

    let snapshots = &mut cluster.groups[FOLLOWER].snapshots;
    snapshots.disk.set_space(DiskSpace { free: 1 << 20, used: 1 << 30 }, 0);
    cluster.advance(STEP);

    let (now, write) = (cluster.now(), ClientBatch::new(Batch::one(&["set", "k", "v"])));
    cluster.groups[node].request(now, CLIENT, write, &mut cluster.network.nodes[node]);
    cluster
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
        let mut cluster = cluster_with_waiting_write(node);
        wait(&mut cluster, |it| it.groups[FOLLOWER].snapshots.progress_at = it.network.now);
        assert_matches!(cluster.groups[node].pending.outcomes[..], []);

        let snapshots = &mut cluster.groups[FOLLOWER].snapshots;
        snapshots.disk.set_space(DiskSpace { free: 1 << 30, used: 1 << 20 }, 0);
        cluster.advance(STEP);
        let outcomes = &cluster.groups[node].pending.outcomes[..];
        assert_matches!(outcomes, [(_, Outcome::Done(values))] if *values == [Value::Okay]);
    }
}

#[test]
fn a_write_times_out_if_that_snapshot_hangs() {
    for node in [LEADER, FOLLOWER] {
        let mut cluster = cluster_with_waiting_write(node);
        wait(&mut cluster, |_| ());
        let outcomes = &cluster.groups[node].pending.outcomes[..];
        assert_matches!(outcomes, [(_, Outcome::Failed(error))] if error == UNCERTAIN);
    }
}
