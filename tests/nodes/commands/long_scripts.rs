//! Scripts that take longer than the election timeout.

use std::assert_matches;
use std::time::{Duration, Instant};

use crate::client::{Reply, command};
use crate::nodes::{Nodes, heavy_test, wait_until};

/// Runs until it has reached the limit for steps.
const ENDLESS: &str = "redis.call('incr', 'runs') while true do end";

/// The election timeout in milliseconds.
const TIMEOUT: u32 = 500;

fn cluster(name: &str, size: u16) -> Nodes {
    let nodes = Nodes::new(name, size).with_election_timeout(TIMEOUT).started();
    wait_until("scripts are active", || (1..=size).all(|id| nodes.info(id, "cluster_version") != "3"));
    assert_eq!(nodes.client(1).run(&["CONFIG", "SET", "script-steps-max", "20000000"]), Reply::ok());
    nodes
}

/// Waits until all nodes have executed the log.
fn await_execution(nodes: &Nodes) {
    for id in 1..=nodes.size {
        wait_until("the node answers", || nodes.client(id).run_once(&["GET", "nothing"]) == Reply::Nil);
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn long_scripts_in_a_row_cause_no_election() {
    let _alone = heavy_test();
    let nodes = cluster("long-scripts", 3);
    let leader = nodes.leader();
    let term = nodes.info(leader, "term");
    let start = Instant::now();
    // Enough scripts for several election timeouts without a break, however fast the machine is.
    let mut count = 2;
    while start.elapsed() < Duration::from_millis(TIMEOUT.into()) * 6 {
        let mut clients: Vec<_> = (0..count).map(|_| nodes.client(leader)).collect();
        clients
            .iter_mut()
            .for_each(|client| client.send(&command(&["EVAL", ENDLESS, "0"])).expect("the node is running"));
        clients.iter_mut().for_each(|client| drop(client.read_reply().expect("the node is running")));
        count *= 2;
    }
    await_execution(&nodes);
    (1..=3).for_each(|id| assert_eq!(nodes.info(id, "term"), term));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_script_that_takes_longer_than_a_request_may_wait_gets_its_reply() {
    let _alone = heavy_test();
    let nodes = cluster("slow-script", 3);
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(followers[0]);
    // Requests wait for 2 s. Steps are added until a script takes longer, however fast the machine is.
    for steps in (0..6).map(|doublings| (50_000_000_u64 << doublings).to_string()) {
        assert_eq!(client.run(&["CONFIG", "SET", "script-steps-max", &steps]), Reply::ok());
        await_execution(&nodes);
        let start = Instant::now();
        let reply = client.run_once(&["EVAL", ENDLESS, "0"]);
        assert!(reply.is_error("ERR nothing was done: the script was stopped"), "{reply:?}");
        let took = start.elapsed();
        // The followers execute the script now, so the leader has to wait for them.
        assert_matches!(nodes.client(leader).run_once(&["INCR", "after"]), Reply::Integer(_));
        if took > Duration::from_millis(2_200) {
            break;
        }
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_leader_that_is_frozen_during_a_script_is_replaced() {
    let _alone = heavy_test();
    let mut nodes = cluster("frozen-script", 3);
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(leader);
    client.send(&command(&["EVAL_RO", "while true do end", "0"]).repeat(20)).expect("the node is running");
    client.read_reply().expect("the node is running");
    nodes.signal(leader, "STOP");
    let is_follower = |id: u16| followers.contains(&id);
    wait_until("there is a new leader", || nodes.info(followers[0], "leader").parse().is_ok_and(is_follower));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn scripts_with_many_steps_trigger_a_snapshot_although_the_log_is_short() {
    let _alone = heavy_test();
    let nodes = cluster("script-snapshot", 1);
    let has_snapshot = || !nodes.files(1, "snapshots", ".snapshot").is_empty();
    let mut client = nodes.client(1);
    client.run_once(&["EVAL", ENDLESS, "0"]);
    assert!(!has_snapshot());
    (0..2).for_each(|_| drop(client.run_once(&["EVAL", ENDLESS, "0"])));
    wait_until("there is a snapshot", has_snapshot);
}
