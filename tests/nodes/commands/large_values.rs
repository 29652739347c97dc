//! Values of up to 64 MiB. While they are written, small requests continue and the leader remains.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Reply};
use crate::helpers::relay::Relay;
use crate::nodes::{Nodes, heavy_test, wait_until};

const MIB: usize = 1 << 20;

/// A value with this length that has no repeated parts.
fn value(bytes: usize, seed: u64) -> Vec<u8> {
    let (mut state, mut value) = (seed, Vec::with_capacity(bytes));
    while value.len() < bytes {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        value.extend_from_slice(&state.to_le_bytes());
    }
    value
}

fn set(client: &mut Client, key: &str, value: &[u8]) -> Reply {
    client.run(&[b"SET", key.as_bytes(), value])
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_value_of_64_mib_reaches_all_nodes_and_survives_restarts() {
    let _lock = heavy_test();
    let options = ["--value-bytes-max", "64m", "--snapshot-bytes", "64m"];
    let mut nodes = Nodes::new("64-mib", 3).with(&options).with_election_timeout(10_000).started();
    let (leader, follower) = (nodes.leader(), nodes.followers()[0]);
    let mut client = nodes.client(follower);
    let (first, second) = (value(64 * MIB, 1), value(64 * MIB, 2));
    assert_eq!(set(&mut client, "a", &first), Reply::ok(), "through a follower");
    assert_eq!(set(&mut nodes.client(leader), "a", &second), Reply::ok());
    let append = client.run(&["APPEND", "a", "x"]);
    assert!(append.is_error("ERR string exceeds maximum allowed size (proto-max-bulk-len)"), "{append:?}");
    assert_eq!(nodes.leader(), leader);
    for id in 1..=3 {
        nodes.kill(id);
        nodes.restart(id);
        let restored = nodes.client(id).run(&["GET", "a"]);
        let error = matches!(restored, Reply::Error(_)).then_some(&restored);
        assert!(restored == Reply::Bulk(second.clone()), "node {id}: {error:?}");
    }
}

/// Writes one small value after the other until the end. Returns the durations of those that were confirmed.
/// On a slow machine, the node may stop waiting for the confirmation.
fn measure(mut client: Client, is_over: &AtomicBool) -> Vec<Duration> {
    let mut durations = Vec::new();
    while !is_over.load(Ordering::SeqCst) {
        let began = Instant::now();
        let number = durations.len().to_string();
        let reply = client.run_once(&["SET", "small", &number]);
        assert!(reply == Reply::ok() || reply.is_error("UNCERTAIN"), "{reply:?}");
        if reply == Reply::ok() {
            durations.push(began.elapsed());
        }
        thread::sleep(Duration::from_millis(1));
    }
    durations.sort();
    durations
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn small_requests_continue_while_a_client_writes_values_of_16_mib() {
    let _lock = heavy_test();
    let nodes = Nodes::new("large-and-small", 3).with_election_timeout(10_000).started();
    let (leader, follower) = (nodes.leader(), nodes.followers()[0]);
    let term = nodes.info(leader, "term");
    for at in [leader, follower] {
        let is_over = Arc::new(AtomicBool::new(false));
        let small = [leader, follower].map(|id| {
            let (client, is_over) = (nodes.client(id), Arc::clone(&is_over));
            thread::spawn(move || measure(client, &is_over))
        });
        let (mut client, large) = (nodes.client(at), value(16 * MIB, 3));
        let began = Instant::now();
        for _ in 0..15 {
            assert_eq!(set(&mut client, "large", &large), Reply::ok());
        }
        let rate = 15.0 * 16.0 / began.elapsed().as_secs_f64();
        is_over.store(true, Ordering::SeqCst);
        for (id, thread) in [leader, follower].iter().zip(small) {
            let durations = thread.join().expect("all of its requests succeed");
            let at_share = |share: usize| durations[(durations.len() - 1) * share / 100];
            println!(
                "values of 16 MiB at node {at}, {rate:.0} MiB/s; small SETs at node {id}: {}, median {:?}, \
                 p99 {:?}, longest {:?}",
                durations.len(),
                at_share(50),
                at_share(99),
                at_share(100)
            );
            // They do not wait behind each other for several large ones.
            assert!(durations.len() >= 15, "{} small requests during 15 large ones", durations.len());
        }
    }
    assert_eq!((nodes.leader(), nodes.info(leader, "term")), (leader, term), "no election");
}

#[test]
fn large_values_need_the_new_release_on_all_nodes() {
    let mut nodes = Nodes::new("large-upgrade", 3).with_election_timeout(10_000);
    (1..=3).for_each(|id| nodes.set_release(id, 3));
    nodes.start_all();
    let large = value(5 * MIB, 4);
    let error = "ERR nothing was done: a command needs a later cluster version than 3";
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert_eq!(set(&mut client, "a", &large[..MIB]), Reply::ok());
        assert!(client.run(&["APPEND", "a", "x"]).is_error("ERR string exceeds maximum allowed size"));
        assert!(set(&mut client, "a", &large).is_error(error), "node {id}");
        nodes.signal(id, "TERM");
        assert_eq!(nodes.wait_for_exit(id).0, Some(0));
        nodes.set_release(id, 10);
        nodes.restart(id);
    }
    wait_until("the new version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    for id in 1..=3 {
        assert_eq!(set(&mut nodes.client(id), "a", &large), Reply::ok());
    }
}

#[test]
fn a_client_of_a_follower_waits_while_a_large_value_arrives() {
    let (nodes, _relay) = Relay::before(Nodes::new("large-read", 3), 3, 2 * MIB as u64);
    let nodes = nodes.started();
    let mut leader = nodes.leader();
    if leader == 3 {
        wait_until("node 1 leads", || nodes.client(3).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
        leader = 1;
    }
    let large = value(8 * MIB, 5);
    assert_eq!(set(&mut nodes.client(leader), "a", &large), Reply::ok());
    let mut client = nodes.client(3);
    assert_eq!(client.run(&["EXISTS", "a"]), Reply::Integer(1), "its copy has arrived");
    // The reply takes 4 s, longer than the request timeout. On a busy machine, there may be pauses.
    let large = Reply::Bulk(large);
    assert!((0..5).any(|_| client.run_once(&["GET", "a"]) == large));
}
