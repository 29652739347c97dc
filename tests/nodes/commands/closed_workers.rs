//! Clients that leave during a blocking command or a request for a lock, before that can be committed.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use quorate_wire::protobuf::Value::{Bytes, Number};
use serde_json::json;

use crate::client::{Client, Reply, command};
use crate::disks::hanging_disk::{while_hanging, with_hanging};
use crate::etcd::api as etcd;
use crate::etcd::grpc_client::{GrpcConnection, encode};
use crate::helpers::lines::{both_roles, run, send};
use crate::nodes::{Nodes, wait_until};

const ALL: [u16; 3] = [1, 2, 3];

fn cluster(name: &str, io_threads: &str) -> Nodes {
    let nodes = etcd::nodes(name, 3).with(&["--io-threads", io_threads]).with_long_timeouts();
    with_hanging("fdatasync", nodes).started()
}

/// Does something, and waits until the log of the leader has grown.
fn append<T>(nodes: &Nodes, work: impl FnOnce() -> T) -> T {
    let leader = nodes.leader();
    let before = nodes.info(leader, "last");
    let result = work();
    wait_until("the leader has the entry", || nodes.info(leader, "last") != before);
    result
}

/// Waits until the leader has all that a node has sent so far.
fn round_trip(nodes: &Nodes, id: u16) {
    assert_eq!(run(&mut nodes.client(id), "GET missing"), Reply::Nil);
}

/// Before anything is committed, a worker at node `id` sends its commands, `leave` is called with it and its
/// id, and a producer adds a job. Returns whether the job is left.
fn keeps_job(nodes: &Nodes, id: u16, commands: &str, leave: impl FnOnce(&Client, i64)) -> bool {
    let (mut worker, mut producer) = (nodes.client(id), nodes.client(nodes.leader()));
    assert_eq!(run(&mut worker, "FLUSHALL|XGROUP CREATE s g $ MKSTREAM"), Reply::ok());
    let Reply::Integer(worker_id) = run(&mut worker, "INFO keyspace|CLIENT ID") else { panic!("an id") };
    while_hanging(nodes, &ALL, || {
        append(nodes, || send(&mut worker, commands));
        leave(&worker, worker_id);
        round_trip(nodes, id);
        append(nodes, || send(&mut producer, "RPUSH q job|ZADD z 1 job|XADD s * job 1"));
    });
    (0..3).for_each(|_| assert!(!producer.read_reply().unwrap().is_error("")));
    // The rest of the worker's pipeline precedes the second of these writes.
    let mut observer = nodes.client(id);
    (0..2).for_each(|_| assert!(!run(&mut observer, "INCR writes").is_error("")));
    run(&mut observer, "EXISTS q z") == Reply::Integer(2)
        && run(&mut observer, "XPENDING s g - + 1") == Reply::Array(Vec::new())
}

fn close(worker: &Client, _: i64) {
    worker.stream().shutdown(Shutdown::Both).unwrap();
}

#[test]
fn a_worker_that_has_closed_its_connection_takes_no_job() {
    for io_threads in ["0", "2"] {
        let nodes = cluster("closed-worker", io_threads);
        for id in both_roles(&nodes) {
            for commands in [
                "BRPOP q 0",
                "BLPOP other q 100",
                "BLMPOP 0 1 q LEFT",
                "BLMOVE q taken LEFT LEFT 0",
                "BRPOPLPUSH q taken 0",
                "BZPOPMIN z 0",
                "BZPOPMAX z 0",
                "BZMPOP 0 1 z MIN",
                "XREADGROUP GROUP g worker BLOCK 0 STREAMS s >",
                "INCR done|BRPOP q 0",
            ] {
                assert!(
                    keeps_job(&nodes, id, commands, close),
                    "{commands}, node {id}, {io_threads} threads"
                );
                assert!(!keeps_job(&nodes, id, commands, |_, _| {}), "{commands} of a worker that stays");
            }
        }
    }
}

/// Each follower has workers, and a producer for the workers of the other one. So either may win.
#[test]
fn a_worker_that_leaves_during_a_failover_takes_no_job() {
    for is_committed in [true, false] {
        let mut nodes = cluster("closed-in-failover", "0");
        let (leader, followers) = nodes.roles();
        let connect = || [0, 1].map(|at| nodes.client(followers[at]));
        let (mut leaving, mut staying, mut producers) = (connect(), connect(), connect());
        for client in leaving.iter_mut().chain(&mut staying).chain(&mut producers) {
            assert_eq!(run(client, "SET k v|INFO keyspace|GET missing"), Reply::Nil);
        }
        let hang = ALL.map(|id| nodes.folder.join(format!("hang{id}")));
        let hang_disks = || hang.iter().for_each(|file| std::fs::write(file, "").unwrap());
        if !is_committed {
            hang_disks();
        }
        for (at, id) in followers.iter().enumerate() {
            for worker in [&mut leaving[at], &mut staying[at]] {
                append(&nodes, || send(worker, &format!("BLMOVE q{at} taken LEFT LEFT 0")));
            }
            wait_until("the workers wait", || !is_committed || nodes.info(*id, "blocked_clients") == "2");
        }
        // No election ends while the disks hang.
        hang_disks();
        nodes.kill(leader);
        for id in &followers {
            wait_until("the leader is missed", || nodes.info(*id, "leader") != leader.to_string());
        }
        drop(leaving);
        // In the first round, each node sees the close. In the second, it has the report of the other.
        followers.repeat(2).into_iter().for_each(|id| drop(nodes.info(id, "leader")));
        for (at, producer) in producers.iter_mut().rev().enumerate() {
            send(producer, &format!("RPUSH q{at} first second"));
        }
        hang.iter().for_each(|file| std::fs::remove_file(file).unwrap());
        for worker in &mut staying {
            assert_eq!(worker.read_reply().unwrap(), Reply::bulk("first"), "committed: {is_committed}");
        }
        assert_eq!(run(&mut staying[0], "LLEN taken"), Reply::Integer(2));
    }
}

#[test]
fn a_close_is_seen_behind_a_long_pipeline() {
    for io_threads in ["0", "2"] {
        let nodes =
            Nodes::new("closed-pipeline", 1).for_shard().with(&["--io-threads", io_threads]).started();
        let address = nodes.tcp_address(1).unwrap();
        let pipeline = command(&["APPEND", "k", &"x".repeat(10_000)]).repeat(100);
        let [leaving, mut staying] = ["1", "2"].map(|count| {
            let mut worker = TcpStream::connect(&address).unwrap();
            worker.set_write_timeout(Some(Duration::from_secs(60))).unwrap();
            worker.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            worker.write_all(&command(&["BRPOPLPUSH", "q", "taken", "0"])).unwrap();
            wait_until("the worker waits", || nodes.info(1, "blocked_clients") == count);
            worker.write_all(&pipeline).unwrap();
            worker
        });
        drop(leaving);
        wait_until("the close is seen", || nodes.info(1, "blocked_clients") == "1");
        assert_eq!(run(&mut nodes.client(1), "RPUSH q job"), Reply::Integer(1));
        staying.write_all(&command(&["QUIT"])).unwrap();
        let replies = std::io::read_to_string(staying).unwrap();
        assert!(
            replies.starts_with("$3\r\njob\r\n") && replies.ends_with(":1000000\r\n+OK\r\n"),
            "{replies}"
        );
    }
}

#[test]
fn a_worker_that_was_killed_or_unblocked_takes_no_job() {
    let nodes = cluster("killed-worker", "0");
    for id in both_roles(&nodes) {
        for order in ["CLIENT KILL ID", "CLIENT UNBLOCK"] {
            let end = |_: &Client, worker| {
                assert_eq!(run(&mut nodes.client(id), &format!("{order} {worker}")), Reply::Integer(1));
            };
            assert!(keeps_job(&nodes, id, "BRPOP q 0", end), "{order}, node {id}");
        }
    }
}

#[test]
fn a_client_that_has_closed_only_its_sending_side_gets_a_job_that_is_there() {
    let nodes = cluster("half-closed", "2");
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        run(&mut client, "RPUSH q 1|INFO keyspace");
        run(&mut nodes.client(id), "INCR other|INFO keyspace");
        send(&mut client, "BLMOVE q taken LEFT LEFT 0|RPUSH q 2|BLMOVE q taken LEFT LEFT 0|BLPOP q 0");
        client.stream().shutdown(Shutdown::Write).unwrap();
        for expected in [Reply::bulk("1"), Reply::Integer(1), Reply::bulk("2")] {
            assert_eq!(client.read_reply().unwrap(), expected, "node {id}");
        }
        assert!(client.is_closed());
    }
}

#[test]
fn a_client_that_has_left_gets_no_lock_and_wins_no_election() {
    for io_threads in ["0", "2"] {
        let nodes = cluster("closed-lock", io_threads);
        let mut observer = etcd::connect(&nodes, nodes.leader());
        observer.done("/v3/lease/grant", &json!({"ID": 7, "TTL": 6_000}));
        let request = |name: &str| [encode(&[(1, Bytes(name.as_bytes())), (2, Number(7))])];
        for id in both_roles(&nodes) {
            let mut json = etcd::connect(&nodes, id);
            let [mut closed, mut open] = [(); 2].map(|()| GrpcConnection::open(etcd::port(&nodes, id)));
            while_hanging(&nodes, &ALL, || {
                append(&nodes, || json.send("/v3/lock/lock", "", br#"{"name": "YQ==", "lease": 7}"#));
                append(&nodes, || closed.begin("/v3electionpb.Election/Campaign", &request("b")));
                let stream = append(&nodes, || open.begin("/v3lockpb.Lock/Lock", &request("c")));
                drop((json, closed));
                open.cancel(stream);
                // Each of the I/O threads has then reported its events.
                open.call("/etcdserverpb.Cluster/MemberList", &[]);
                for mut client in [(); 4].map(|()| nodes.client(id)) {
                    run(&mut client, "PING");
                }
            });
            assert!(!run(&mut nodes.client(id), "INCR writes").is_error(""));
            let all = json!({"key": "AA==", "range_end": "AA=="});
            wait_until("the locks are free", || observer.done("/v3/kv/range", &all)["kvs"].is_null());
        }
    }
}

#[test]
fn a_cancelled_attempt_does_not_release_the_lock_of_the_next_one() {
    let nodes = cluster("repeated-lock", "0");
    let mut observer = etcd::connect(&nodes, 1);
    observer.done("/v3/lease/grant", &json!({"ID": 7, "TTL": 6_000}));
    let mut client = GrpcConnection::open(etcd::port(&nodes, 1));
    let request = [encode(&[(1, Bytes(b"l")), (2, Number(7))])];
    let second = while_hanging(&nodes, &ALL, || {
        let first = append(&nodes, || client.begin("/v3lockpb.Lock/Lock", &request));
        client.cancel(first);
        append(&nodes, || client.begin("/v3lockpb.Lock/Lock", &request))
    });
    client.message(second);
    observer.done("/v3/kv/put", &json!({"key": "YQ=="}));
    assert_eq!(observer.done("/v3/kv/range", &json!({"key": "bC83"}))["count"], "1");
}
