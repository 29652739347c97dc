//! Nodes with little memory (R37).

use std::assert_matches;

use quorate_base::budget::Budget;
use quorate_base::time::Span;
use quorate_commands::{Batch, ProcessInfo};
use quorate_store::{SupportedVersions, Value};

use super::cluster::{CLIENT, Cluster, FOLLOWER, LEADER};
use super::network::{IDS, Network};
use crate::{ClientBatch, Outcome, StateReport};

const SMALL: u64 = 52 << 20;

/// Two large nodes, each of which believes that the other one has 52 MiB.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(Network::new());
    let now = cluster.now();
    cluster.groups[LEADER].replica.activate(now, SupportedVersions::default().latest);
    for (group, other) in cluster.groups.iter_mut().zip([IDS[FOLLOWER], IDS[LEADER]]) {
        let report = StateReport { capacity: Budget::new(SMALL).keys_max(), ..StateReport::default() };
        group.receive_state(now.monotonic, other, report);
        let process = || ProcessInfo { memory_max: 1 << 40, memory_available: 1 << 40, ..Default::default() };
        group.check_capacity(now.monotonic, process, &mut Vec::new());
    }
    cluster.advance(Span::milliseconds(200));
    cluster
}

fn set(bytes: usize) -> Batch {
    Batch::one(&["set", "a", &"x".repeat(bytes)])
}

/// Submits 20 writes of 1 MiB at once.
fn submit_many(cluster: &mut Cluster, node: usize) {
    let now = cluster.now();
    for _ in 0..20 {
        cluster.groups[node].request(
            now,
            CLIENT,
            ClientBatch::new(set(1 << 20)),
            &mut cluster.network.nodes[node],
        );
    }
}

fn assert_all_succeed(cluster: &mut Cluster, node: usize) {
    for _ in 0..30 {
        let now = cluster.now();
        cluster.groups[node].submit_queue(now, &mut cluster.network.nodes[node]);
        cluster.advance(Span::milliseconds(1));
    }
    let outcomes = cluster.groups[node].pending.outcomes.iter();
    assert_eq!(outcomes.filter(|it| matches!(&it.1, Outcome::Done(it) if *it == [Value::Okay])).count(), 20);
}

#[test]
fn writes_wait_on_the_leader_until_its_log_has_room() {
    let mut cluster = cluster();
    submit_many(&mut cluster, LEADER);
    assert_eq!(cluster.groups[LEADER].replica.replication_bytes() >> 20, 3);
    assert_eq!(cluster.groups[LEADER].replica.delayed_requests().len(), 17);
    assert_all_succeed(&mut cluster, LEADER);
}

#[test]
fn large_writes_wait_on_a_follower_until_the_leader_has_room() {
    let mut cluster = cluster();
    submit_many(&mut cluster, FOLLOWER);
    assert_eq!(cluster.groups[FOLLOWER].replication_bytes(&cluster.network.nodes[FOLLOWER]) >> 20, 2);
    assert_all_succeed(&mut cluster, FOLLOWER);
}

#[test]
fn a_command_that_is_too_large_for_the_smallest_voter_is_refused_alone() {
    let mut cluster = cluster();
    for node in [LEADER, FOLLOWER] {
        let mut batch = Batch::one(&["set", "b", "1"]);
        batch.append(&set(9 << 20));
        batch.add(&["exists", "a", "b"]);
        let Outcome::Partial(values, rest) = cluster.execute(node, batch) else { panic!("it has failed") };
        let [Value::Okay, Value::Error(error)] = &values[..] else { panic!("{values:?}") };
        assert!(error.starts_with("OOM "), "{error}");

        // The port decides which of the later commands still run. In this cluster, only the leader reads.
        let outcome = cluster.execute(LEADER, rest.request.batch);
        assert_matches!(&outcome, Outcome::Done(values) if *values == [Value::Integer(1)]);
    }
}
