//! Tests of a leader whose requests wait: for long commands, or for a snapshot that hangs.

use quorate_base::budget::Budget;
use quorate_base::time::Span;
use quorate_commands::etcd::{self, EtcdRequest, EtcdResponse};
use quorate_store::Value;
use quorate_store::etcd::LeaseId;

use super::*;
use crate::administration::done;

const LEASE: LeaseId = LeaseId(7);

/// Replicas with instant disks and networks. The first one is the first leader.
struct Replicas {
    all: Vec<Replica>,
    now: Now,
    jobs: Vec<Job>,
}

impl Replicas {
    fn new(count: u16) -> Replicas {
        let ids: Vec<NodeId> = (0..count).map(NodeId).collect();
        let replica = |id: &NodeId| {
            Replica::new(Config::new(*id, ids.clone()), Recovered::default(), Store::latest(), Instant(0), 1)
        };
        let now = Now { monotonic: Instant(0), wall: WallClock(0) };
        let mut replicas = Replicas { all: ids.iter().map(replica).collect(), now, jobs: Vec::new() };
        replicas.work(3_000);
        assert!(replicas.all[0].raft.is_leader());
        replicas
    }

    fn skip(&mut self, milliseconds: u64) {
        let time = self.now.wall.0 + milliseconds;
        self.now = Now { monotonic: Instant(time * 1_000), wall: WallClock(time) };
    }

    /// Runs a turn in each millisecond, and returns the responses.
    fn work(&mut self, milliseconds: u64) -> Vec<Response> {
        let mut output = Output::default();
        for _ in 0..milliseconds {
            self.skip(1);
            for replica in &mut self.all {
                replica.measure_backlog(self.now.monotonic);
                replica.turn(self.now, &mut output);
                if let Some(write) = output.write.take() {
                    replica.write_completed(WriteAck(write.sequence));
                    output.peers.extend(write.then_send);
                }
            }
            for envelope in output.peers.drain(..) {
                let from = envelope.from;
                let to = usize::from(envelope.to.0);
                let clocks = self.all[usize::from(from.0)].clock_reading(self.now);
                self.all[to].on(self.now, Event::Peer(envelope));
                self.all[to].receive_clocks(self.now, from, clocks);
            }
        }
        self.jobs.append(&mut output.jobs);
        output.replies.into_iter().map(|reply| reply.response).collect()
    }

    fn send(&mut self, batch: Batch) {
        self.all[0].on(self.now, Event::Request(ReplyTo::Local(RequestNumber(1)), Request::new(batch)));
    }

    fn send_etcd(&mut self, request: &EtcdRequest) {
        let mut batch = Batch::default();
        etcd::command(request, true, &mut batch).unwrap();
        self.send(batch);
    }

    /// Whether the last response says that the lease was renewed.
    fn is_renewed(&mut self) -> bool {
        let Some(Response::Done(values)) = self.work(50).pop() else { panic!("there is no response") };
        etcd::decode_reply(&values[0]).unwrap().result == Ok(EtcdResponse::Lease(LEASE, Some(2)))
    }
}

#[test]
fn a_renewal_that_waits_for_the_job_of_an_entry_keeps_its_lease() {
    let mut replicas = Replicas::new(1);
    replicas.send_etcd(&EtcdRequest::Grant(Some(LEASE), 2));
    replicas.work(50);
    // The union is appended while its source is still empty, so it has no job before that.
    let members: Vec<String> = (0..12_000).map(|number| number.to_string()).collect();
    let words: Vec<&str> = ["zadd", "z"].into_iter().chain(members.iter().map(String::as_str)).collect();
    replicas.send(Batch::one(&words));
    replicas.send(Batch::one(&["zunionstore", "sum", "2", "z", "z"]));
    replicas.work(50);
    replicas.send_etcd(&EtcdRequest::KeepAlive(LEASE));
    assert_eq!(replicas.work(5_000), []);
    let Some(Job::Execute(purpose, job)) = replicas.jobs.pop() else { panic!("there is no job") };
    replicas.all[0].job_done(purpose, job.run());
    assert!(replicas.is_renewed());
    replicas.work(2_000);
    replicas.send_etcd(&EtcdRequest::KeepAlive(LEASE));
    assert!(!replicas.is_renewed());
}

#[test]
fn a_lease_does_not_end_while_its_grant_waits_in_the_log() {
    let mut replicas = Replicas::new(1);
    replicas.send_etcd(&EtcdRequest::Grant(Some(LeaseId(1)), 100));
    replicas.work(50);
    replicas.send_etcd(&EtcdRequest::Grant(Some(LEASE), 2));
    replicas.skip(5_000);
    replicas.all[0].record_delay(replicas.now.monotonic, Span::milliseconds(5_000));
    replicas.send(Batch::one(&["set", "k", "v"]));
    replicas.work(1_000);
    replicas.send_etcd(&EtcdRequest::KeepAlive(LEASE));
    assert!(replicas.is_renewed());
}

#[test]
fn a_read_is_answered_although_every_turn_has_a_long_script() {
    let mut replicas = Replicas::new(1);
    let steps = quorate_base::limits::SCRIPT_STEPS_PER_ENTRY;
    let script = format!("redis.call('incr', 'runs') for i = 1, {steps} do end return 1");
    let turn = |replicas: &mut Replicas| {
        replicas.send(Batch::one(&["eval", &script, "0"]));
        replicas.work(1)
    };
    (0..2).for_each(|_| drop(turn(&mut replicas)));
    replicas.send(Batch::one(&["get", "missing"]));
    let responses: Vec<Response> = (0..4).flat_map(|_| turn(&mut replicas)).collect();
    assert!(responses.contains(&Response::Done(vec![Value::Integer(1)])), "{responses:?}");
    assert!(responses.contains(&Response::Done(vec![Value::Nil])), "{responses:?}");
}

#[test]
fn a_leader_hands_over_if_writes_wait_for_a_snapshot_that_hangs() {
    let mut replicas = Replicas::new(3);
    let value = "x".repeat(100_000);
    let write = |replicas: &mut Replicas, number: usize| {
        replicas.send(Batch::one(&["set", &number.to_string(), &value]));
        let responses = replicas.work(20);
        replicas.all[0].limit_replication(Budget::new(8 << 20));
        responses == [done()]
    };
    assert!((0..30).all(|number| write(&mut replicas, number)));
    replicas.all[0].begin_snapshot();
    assert!(!(0..30).all(|number| write(&mut replicas, number)));
    assert!(replicas.all[0].raft.is_leader());
    assert_eq!(replicas.work(3_000), [Response::Busy]);
    assert!(replicas.all[1..].iter().any(|replica| replica.raft.is_leader()));
}
