//! Followers that hold read leases (`local-reads`).

use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::client::Reply;
use crate::disks::hanging_disk::{while_hanging, with_hanging};
use crate::etcd::api as etcd;
use crate::helpers::lines::run;
use crate::helpers::relay::Relay;
use crate::nodes::{Nodes, wait_until};

/// Starts three holders, of which node 1 leads.
fn start(nodes: Nodes, election_timeout: u32) -> Nodes {
    let nodes = nodes.with(&["--local-reads"]).with_election_timeout(election_timeout).started();
    lead(&nodes, 1);
    nodes
}

/// Waits until this node leads, and all hold leases.
fn lead(nodes: &Nodes, leader: u16) {
    let mut attempts = 0;
    wait_until("all nodes hold leases", || {
        // A holder that was slow gets no lease for a long time, unless the term ends.
        attempts += 1;
        let next = if attempts % 150 == 0 { leader % 3 + 1 } else { leader };
        nodes.client(leader).run_once(&["RAFT.TRANSFER", &next.to_string()]);
        next == leader && nodes.leader() == leader && (1..=3).all(|id| nodes.info(id, "read_lease") == "1")
    });
}

fn local_reads(nodes: &Nodes, id: u16) -> u64 {
    nodes.info(id, "local_reads").parse().expect("a number")
}

#[test]
fn a_local_search_finds_every_confirmed_write() {
    let nodes = start(Nodes::new("local-search", 3), 10_000);
    let mut clients = [1, 2, 3].map(|id| nodes.client(id));
    assert_eq!(run(&mut clients[0], "FT.CREATE i SCHEMA n NUMERIC"), Reply::ok());

    let before = local_reads(&nodes, 3);
    let mut number = 0;
    wait_until("node 3 has answered searches by itself", || {
        for writer in [0, 1].repeat(10) {
            number += 1;
            run(&mut clients[writer], &format!("HSET k n {number}"));
            // The second search has no write in progress beside it.
            for _ in 0..2 {
                let found = run(&mut clients[2], &format!("FT.SEARCH i @n:[{number}] NOCONTENT"));
                assert_eq!(found, Reply::Array(vec![Reply::Integer(1), Reply::bulk("k")]));
            }
        }
        local_reads(&nodes, 3) >= before + number / 2
    });
}

/// The time of a write, in milliseconds.
fn time_of_write(nodes: &Nodes, id: u16) -> u128 {
    let start = Instant::now();
    assert_eq!(nodes.client(id).run(&["SET", "key", "value"]), Reply::ok());
    start.elapsed().as_millis()
}

#[test]
fn a_holder_answers_at_both_ports_without_the_others_and_reports_its_reads() {
    let options = ["--maxmemory=50m", "--maxmemory-policy=allkeys-lfu", "--heartbeat", "1000"];
    let mut nodes = start(etcd::nodes("local-reads", 3).with(&options), 10_000);
    assert_eq!(nodes.info(1, "read_lease_holders"), "1,2,3");
    let (mut redis, mut etcd) = (nodes.client(3), etcd::connect(&nodes, 3));
    etcd.done("/v3/kv/put", &json!({"key": "YQ==", "value": "Yg=="}));
    assert_eq!(redis.run(&["SET", "key", "value"]), Reply::ok());
    let frequency = |nodes: &Nodes| match nodes.client(3).run(&["OBJECT", "FREQ", "key"]) {
        Reply::Integer(frequency) => frequency,
        other => panic!("{other:?}"),
    };
    // Plain INFO waits until the node has executed the writes.
    redis.run(&["INFO"]);
    let (first_frequency, before) = (frequency(&nodes), local_reads(&nodes, 3));
    (1..=2).for_each(|id| nodes.signal(id, "STOP"));
    (0..300).for_each(|_| assert_eq!(redis.run_once(&["GET", "key"]), Reply::bulk("value")));
    assert_eq!(etcd.done("/v3/kv/range", &json!({"key": "YQ=="}))["kvs"][0]["value"], "Yg==");
    (1..=2).for_each(|id| nodes.signal(id, "CONT"));
    assert_eq!(local_reads(&nodes, 3), before + 301);
    // The time of a follower is behind.
    redis.run(&["EXPIRE", "key", "1000"]);
    redis.run(&["INFO"]);
    let remote_reads = || nodes.info(3, "remote_reads");
    for words in [&["PTTL", "key"][..], &["EVAL_RO", "return redis.call('time')", "0"]] {
        let before = remote_reads();
        assert!(!redis.run(words).is_error(""));
        assert_ne!(remote_reads(), before, "{words:?}");
    }
    assert!(frequency(&nodes) > first_frequency);
}

#[test]
fn a_reply_of_a_holder_follows_the_invalidations_of_earlier_writes() {
    let nodes = with_hanging("fdatasync", Nodes::new("tracking-holder", 3).with(&["--heartbeat", "1000"]));
    let (nodes, relay) = Relay::before(nodes, 3, u64::MAX);
    let nodes = start(nodes, 10_000);
    let (mut writer, mut reader) = (nodes.client(1), nodes.client(3));
    run(&mut reader, "HELLO 3|CLIENT TRACKING ON|GET cached");

    let last_index = |id| nodes.info(id, "last");
    let first = thread::scope(|scope| {
        // Node 3 receives the write, but learns only later that it is confirmed.
        while_hanging(&nodes, &[1, 2], || {
            let before = last_index(3);
            writer.send(b"SET cached new\r\n").expect("the node reads");
            wait_until("node 3 has the write", || last_index(3) != before);
            scope.spawn(|| relay.cut(Duration::from_millis(500)));
            thread::sleep(Duration::from_millis(50));
        });
        assert_eq!(writer.read_reply().expect("a reply"), Reply::ok());
        reader.run_once(&["EXISTS", "other"])
    });

    // On a busy machine, the node may give up the wait, and invalidate all keys.
    let invalidation = |keys| Reply::Array(vec![Reply::bulk("invalidate"), keys]);
    let expected = [Reply::Array(vec![Reply::bulk("cached")]), Reply::Nil].map(invalidation);
    assert!(expected.contains(&first), "{first:?}");

    let mut reader = nodes.client(3);
    run(&mut reader, "HELLO 3|CLIENT TRACKING ON");
    lead(&nodes, 1);
    wait_until("the client uses the lease between writes", || {
        let before = local_reads(&nodes, 3);
        assert_eq!(reader.run(&["EXISTS", "other"]), Reply::Integer(0));
        local_reads(&nodes, 3) > before
    });
}

#[test]
fn a_holder_that_fails_delays_writes_once() {
    for signal in ["STOP", "KILL"] {
        let mut nodes = start(Nodes::new("failed-holder", 3).with(&["--heartbeat", "300"]), 3_000);
        nodes.signal(3, signal);
        let times = [(); 3].map(|()| time_of_write(&nodes, 2));
        assert!((1_000..4_500).contains(&times[0]) && times[1] + times[2] < times[0], "{times:?}");
        nodes.await_log(1, "node 3 delays writes; it gets no read lease for 30000 ms");
        if signal == "STOP" {
            nodes.signal(3, "CONT");
        } else {
            nodes.restart(3);
        }
        assert_eq!(nodes.client(3).run(&["GET", "key"]), Reply::bulk("value"));
        assert_eq!((nodes.info(3, "read_lease"), local_reads(&nodes, 3)), ("0".to_owned(), 0));
    }
}

#[test]
fn a_clean_stop_waits_for_no_lease() {
    for (id, by_command) in [(3, false), (3, true), (1, false)] {
        let mut nodes = start(Nodes::new("stopped-holder", 3), 10_000);
        if by_command {
            nodes.client(id).send(b"SHUTDOWN\r\n").expect("the node reads");
        } else {
            nodes.signal(id, "TERM");
        }
        assert_eq!(nodes.wait_for_exit(id).0, Some(0));
        let time = time_of_write(&nodes, 2);
        assert!(time < 10_000 / 3, "node {id}: {time} ms");
    }
}

/// Increments and reads a counter at all nodes during `faults`. Returns the number of replies that lack an
/// increment which a client had seen before their requests were sent.
fn stale_replies(nodes: &mut Nodes, faults: impl FnOnce(&mut Nodes) + Send) -> usize {
    // A holder that does not know of this commit would ask the leader for the counter.
    nodes.client(1).run(&["INCR", "counter"]);
    nodes.client(3).run(&["INFO"]);
    let clients: Vec<_> = (1..=3).flat_map(|id| ["GET", "INCR"].map(|it| (it, nodes.client(id)))).collect();
    let seen = &AtomicI64::new(0);
    thread::scope(|outer| {
        let faults = &outer.spawn(|| faults(nodes));
        thread::scope(|scope| {
            let spawn = |(command, mut client): (&'static str, crate::client::Client)| {
                scope.spawn(move || {
                    let mut stale = 0;
                    while !faults.is_finished() {
                        thread::sleep(Duration::from_millis(if command == "GET" { 1 } else { 10 }));
                        let known = seen.load(Ordering::SeqCst);
                        let value = match client.request(&[command, "counter"]) {
                            Ok(Reply::Integer(value)) => value,
                            Ok(reply @ Reply::Bulk(_)) => reply.text().parse().expect("a number"),
                            _ => continue,
                        };
                        stale += usize::from(value < known + i64::from(command == "INCR"));
                        seen.fetch_max(value, Ordering::SeqCst);
                    }
                    stale
                })
            };
            let threads: Vec<_> = clients.into_iter().map(spawn).collect();
            threads.into_iter().map(|thread| thread.join().expect("the client ends")).sum()
        })
    })
}

/// Longer than an election timeout, and shorter than the time after which a node closes its clients.
const FAULT: Duration = Duration::from_millis(2_000);

#[test]
fn no_reply_is_stale_despite_partitions_and_pauses() {
    let (nodes, relay) = Relay::before(Nodes::new("partitioned-holder", 3), 3, u64::MAX);
    let mut nodes = start(nodes, 1_000);
    let stale = stale_replies(&mut nodes, |nodes| {
        for (leader, is_paused) in [(1, false), (3, false), (2, true), (3, true)] {
            lead(nodes, leader);
            if is_paused {
                nodes.signal(3, "STOP");
                thread::sleep(FAULT);
                nodes.signal(3, "CONT");
            } else {
                relay.cut(FAULT);
            }
        }
        lead(nodes, 1);
    });
    assert_eq!(stale, 0);
    assert!((1..=3).all(|id| local_reads(&nodes, id) > 0));
}

/// The control for the test above. Only a build with debug assertions can slow its clock.
#[cfg(debug_assertions)]
#[test]
fn a_clock_beyond_the_permitted_rate_gives_stale_replies() {
    let (mut nodes, relay) = Relay::before(Nodes::new("slow-holder-clock", 3), 3, u64::MAX);
    nodes.set_prelude("export TEST_SLOW_CLOCK=$(($5 == 3 ? 4 : 1))");
    let mut nodes = start(nodes, 1_000);
    wait_until("a reply is stale", || {
        lead(&nodes, 1);
        stale_replies(&mut nodes, |_| relay.cut(FAULT)) > 0
    });
}
