//! Tests of which requests a leader appends, answers at once, or rejects.

use std::assert_matches;

use quorate_base::limits::STEPS_PER_TURN;
use quorate_base::time::Span;
use quorate_commands::etcd::{self, EtcdRequest};
use quorate_commands::large;
use quorate_raft::{Change, ChangeRejection};
use quorate_store::etcd::LeaseId;
use quorate_store::{ClientId, MemoryLimit, RequestId, SupportedVersions, Token, Value};

use super::*;
use crate::administration::done;

const CLIENT: ReplyTo = ReplyTo::Local(RequestNumber(1));

/// The only voter of a cluster, with a disk that stores every write at once.
struct Leader {
    replica: Replica,
    now: Now,
}

impl Leader {
    fn new() -> Leader {
        Leader::in_version(SupportedVersions::default().latest)
    }

    fn in_version(version: ClusterVersion) -> Leader {
        let config = Config::new(NodeId(1), vec![NodeId(1)]);
        let replica = Replica::new(config, Recovered::default(), Store::default(), Instant(0), 1);
        let mut leader = Leader { replica, now: Now { monotonic: Instant(0), wall: WallClock(0) } };
        leader.work(1_000);
        leader.replica.activate(leader.now, version);
        leader.work(10);
        leader
    }

    /// Runs a turn in each millisecond, and returns the responses.
    fn work(&mut self, milliseconds: u64) -> Vec<Response> {
        let mut output = Output::default();
        for _ in 0..milliseconds {
            let time = self.now.wall.0 + 1;
            self.now = Now { monotonic: Instant(time * 1_000), wall: WallClock(time) };
            self.replica.turn(self.now, &mut output);
            if let Some(write) = output.write.take() {
                self.replica.write_completed(WriteAck(write.sequence));
            }
        }
        output.replies.into_iter().map(|reply| reply.response).collect()
    }

    fn send(&mut self, words: &[&str]) {
        self.replica.on(self.now, Event::Request(CLIENT, Request::new(Batch::one(words))));
    }

    /// Returns the response to a command, and the number of log entries that it has needed.
    fn execute(&mut self, words: &[&str]) -> (Response, u64) {
        let before = self.replica.status().last.index.0;
        self.send(words);
        (self.work(5).pop().expect("a response"), self.replica.status().last.index.0 - before)
    }
}

#[test]
fn writes_wait_for_a_snapshot_that_keeps_too_many_old_values_and_reads_do_not() {
    let mut leader = Leader::new();
    let value = "x".repeat(100_000);
    // Returns whether the write was executed.
    let write = |leader: &mut Leader, number: usize| {
        leader.send(&["set", &number.to_string(), &value]);
        let responses = leader.work(3);
        leader.replica.limit_replication(quorate_base::budget::Budget::new(8 << 20));
        responses == [done()]
    };
    assert!((0..30).all(|number| write(&mut leader, number)));
    leader.replica.begin_snapshot();
    assert_eq!((0..30).position(|number| !write(&mut leader, number)), Some(12));
    assert_eq!(leader.execute(&["exists", "1"]), (Response::Done(vec![Value::Integer(1)]), 0));
    assert_eq!(leader.work(2_100), [Response::Busy], "there is no progress");
    assert!(!write(&mut leader, 12));
    while leader.replica.next_snapshot_block().is_some_and(|block| block.len() < 100_000) {}
    leader.replica.limit_replication(quorate_base::budget::Budget::new(8 << 20));
    assert!(leader.replica.deadline() <= leader.now.monotonic);
    assert_eq!(leader.work(3), [done()]);
}

#[test]
fn a_pause_delays_committed_entries_and_later_requests_without_a_timeout() {
    let mut leader = Leader::new();
    let pool = quorate_base::pool::Pool::default();
    leader.send(&["incr", "a"]);
    leader.replica.adapt_to(&pool, Pressure::PausesExecution);
    leader.send(&["incr", "a"]);
    assert_eq!((leader.work(3_000), leader.replica.delayed_requests().len()), (vec![], 2));
    leader.replica.adapt_to(&pool, Pressure::DelaysWrites);
    assert_eq!(leader.work(3_000), [Response::Done(vec![Value::Integer(1)])]);
    leader.replica.adapt_to(&pool, Pressure::None);
    assert_eq!(leader.work(3), [Response::Done(vec![Value::Integer(2)])]);
}

#[test]
fn an_idle_leader_frees_old_tokens() {
    let mut leader = Leader::new();
    leader.execute(&["set", "a", &"x".repeat(500_000)]);
    for token in 0..20 {
        let mut batch = Batch::default();
        let command = commands::find_name(b"getex").expect("it exists");
        let token = [token];
        let mark = commands::Mark::Token(&token, quorate_store::Fingerprint([0; 4]));
        batch.push_marked(Some(mark), command, &[b"a"]).expect("it is short");
        leader.replica.on(leader.now, Event::Request(CLIENT, Request::new(batch)));
    }
    leader.work(59_000);
    assert!(leader.replica.store().tokens().bytes() > 10_000_000);
    leader.work(7_000);
    assert!(leader.replica.store().tokens().bytes() <= quorate_base::limits::OLD_TOKENS_BYTES_MAX);
}

#[test]
fn a_lease_that_ends_while_its_renewal_waits_is_reported_as_ended() {
    let mut leader = Leader::new();
    let send = |leader: &mut Leader, request| {
        let mut batch = Batch::default();
        etcd::command(&request, true, &mut batch).expect("it is short");
        leader.replica.on(leader.now, Event::Request(CLIENT, Request::new(batch)));
    };
    send(&mut leader, EtcdRequest::Grant(Some(LeaseId(7)), 5));
    leader.work(10);
    send(&mut leader, EtcdRequest::KeepAlive(LeaseId(7)));
    leader.now.wall.0 += 10_000;
    let first = leader.work(10);
    send(&mut leader, EtcdRequest::KeepAlive(LeaseId(7)));
    assert_matches!(first[..], [Response::Done(_)]);
    assert_eq!(first, leader.work(10));
}

#[test]
fn a_version_with_a_lower_capacity_waits_until_the_data_fits() {
    let previous = Rule::DiskCapacities.since().previous();
    let latest = Rule::DiskCapacities.since();
    // The capacities of the memory and the disks before the upgrade, and `maxmemory`, in KiB.
    let cases = [(900, 0, 0, true), (0, 600, 0, true), (0, 600, 2_000, true)];
    let others = [(900, 0, 1_000, false), (0, 600, 550, false), (1 << 20, 1 << 20, 0, false)];
    for (memory, disks, maxmemory, waits) in cases.into_iter().chain(others) {
        let mut leader = Leader::in_version(previous.previous());
        leader.execute(&["set", "a", &"x".repeat(520_000)]);
        let bytes = maxmemory << 10;
        leader.replica.configure_memory_limit(MemoryLimit { bytes, ..MemoryLimit::default() });
        leader.replica.set_memory_capacity(memory << 10);
        leader.replica.set_disk_capacity(disks << 10);
        let upgrade = |leader: &mut Leader| {
            let note = leader.replica.upgrade(leader.now, latest);
            leader.work(5);
            (matches!(note, Some(UpgradeNote::Waits { .. })), leader.replica.version())
        };
        let version = if waits { previous } else { latest };
        let steps = [(); 3].map(|()| upgrade(&mut leader));
        assert_eq!(steps, [(false, version), (waits, version), (false, version)], "{memory} {disks} {bytes}");
        leader.execute(&["del", "a"]);
        assert_eq!(upgrade(&mut leader), (false, latest));
    }
}

#[test]
fn only_maxmemory_evicts_whatever_the_capacities_are() {
    use quorate_store::EvictionPolicy::{AllKeysLru, AllKeysRandom, VolatileLru, VolatileTtl};
    // The capacities of the memory and the disks, `maxmemory`, and the keys that remain.
    for (memory, disks, maxmemory, kept) in
        [(1, 0, 0, 4), (1, 0, 1 << 30, 4), (0, 1, 1 << 30, 4), (1, 1, 380_000, 3)]
    {
        for policy in [AllKeysLru, AllKeysRandom, VolatileTtl, VolatileLru] {
            let mut leader = Leader::new();
            for key in ["a", "b", "c", "d"] {
                leader.execute(&["set", key, &"x".repeat(100_000), "ex", "1000"]);
            }
            leader.replica.set_memory_capacity(memory);
            leader.replica.set_disk_capacity(disks);
            leader.replica.configure_memory_limit(MemoryLimit { bytes: maxmemory, policy });
            leader.work(20);
            let expected = Response::Done(vec![Value::Integer(kept)]);
            assert_eq!(leader.execute(&["dbsize"]).0, expected, "{memory} {disks} {maxmemory} {policy:?}");
        }
    }
}

#[test]
fn the_etcd_history_leaves_small_disks_to_the_keys() {
    let mut leader = Leader::new();
    leader.replica.update_room(1 << 30);
    leader.execute(&["set", "a", &"x".repeat(7_500_000)]);
    let mebibytes = [0, 8, 32, 1_024].map(|disks| {
        leader.replica.set_disk_capacity(disks << 20);
        leader.replica.store().room().history_bytes_max() >> 20
    });
    assert_eq!(mebibytes, [128, 4, 28, 128]);
}

#[test]
fn one_entry_of_version_7_leaves_spare_memory_to_the_other_consumers() {
    let mut leader = Leader::in_version(Rule::EntryRooms.since());
    let mebibytes = [1 << 30, 16 << 30].map(|total| {
        leader.replica.update_room(quorate_base::budget::Budget::new(total).keys_max());
        leader.replica.store().room().keys_max() >> 20
    });
    assert_eq!(mebibytes, [500, 13_770]);
}

#[test]
fn a_write_that_changes_nothing_needs_no_log_entry() {
    let mut leader = Leader::new();
    assert_eq!(leader.execute(&["set", "lock", "a", "nx"]), (Response::Done(vec![Value::Okay]), 1));
    assert_eq!(leader.execute(&["set", "lock", "b", "nx"]), (Response::Done(vec![Value::Nil]), 0));
}

#[test]
fn a_client_without_a_connection_gets_the_reply_to_its_write() {
    let mut leader = Leader::new();
    let id = RequestId { client: ClientId(7), token: Token("first".into()) };
    let request = Request { once: Some(id.clone()), ..Request::new(Batch::one(&["set", "a", "1"])) };
    leader.replica.on(leader.now, Event::Request(ReplyTo::ByRequestId(id), request));
    assert_eq!(leader.work(5), [done()]);
}

#[test]
fn followers_get_the_time_of_the_leader_only_while_a_key_is_overdue() {
    let mut leader = Leader::new();
    leader.execute(&["set", "a", "1", "px", "50"]);
    let expiry = leader.replica.store().next_expiry().expect("the key expires");
    let now = leader.now.monotonic;
    assert_eq!(leader.replica.overdue_time(now), None);
    assert!(leader.replica.overdue_time(now + Span::milliseconds(50)) >= Some(expiry));
}

#[test]
fn a_limited_number_of_membership_changes_wait_for_the_current_one() {
    let mut leader = Leader::new();
    // One change begins, 16 wait, and three are too many.
    for id in (2..22).map(NodeId) {
        let add = AdminRequest::Change(Change::Add { id, note: "".into() });
        leader.replica.on(leader.now, Event::Admin(CLIENT, add));
    }
    let responses = leader.work(100);
    let busy = responses.iter().filter(|it| **it == Response::Rejected(ChangeRejection::Busy));
    assert_eq!((responses.len(), busy.count()), (20, 3));
}

#[test]
fn writes_wait_for_each_other_only_if_the_data_is_not_far_below_the_capacity() {
    for (stored, entries) in [(10, 2), (300_000, 1)] {
        let mut leader = Leader::new();
        leader.replica.set_memory_capacity(1 << 20);
        leader.execute(&["set", "a", &"x".repeat(stored)]);
        let before = leader.replica.status().last.index.0;
        leader.send(&["set", "b", &"x".repeat(200_000)]);
        leader.send(&["set", "c", "1"]);
        assert_eq!(leader.replica.status().last.index.0 - before, entries);
        assert_eq!(leader.work(10), [done(), done()]);
    }
}

#[test]
fn a_waiting_read_counts_as_work_that_may_take_long() {
    let mut leader = Leader::new();
    assert!(!leader.replica.may_execute());
    leader.send(&["get", "a"]);
    leader.replica.flush(leader.now, &mut Output::default());
    assert!(leader.replica.may_execute());
}

#[test]
fn a_pipeline_of_reads_is_interrupted_when_the_turn_has_exceeded_its_steps() {
    let mut leader = Leader::new();
    leader.execute(&["rpush", "list", "a", "b"]);
    let replica = &mut leader.replica;
    let mut batch = Batch::one(&["lrange", "list", "0", "-1"]);
    batch.append(&batch.clone());
    let steps = large::steps(replica.store(), &batch.commands().next().expect("a command"));
    for (remaining, is_interrupted) in [(steps, false), (steps - 1, true)] {
        replica.large.turn_steps = STEPS_PER_TURN - remaining;
        let read = replica.add_read(CLIENT, Request::new(batch.clone()));
        replica.execute_read(leader.now.monotonic, read);
        let response = replica.replies.pop().expect("a reply").response;
        assert_eq!(matches!(response, Response::Partial(..)), is_interrupted, "{response:?}");
    }
}

#[test]
fn a_write_that_changed_nothing_on_arrival_is_checked_again_after_an_entry_or_an_expiry() {
    let mut leader = Leader::new();
    let lock = ["set", "lock", "mine", "nx"];
    // Returns the response to `lock`, if `meanwhile` happens between its arrival and its execution.
    let mut take_lock = |meanwhile: fn(&mut Leader)| {
        leader.execute(&["set", "lock", "other", "px", "100"]);
        leader.send(&lock);
        let waiting = leader.replica.pending_reads.pop_back().expect("it needs no entry");
        assert!(waiting.known.is_some());

        // The consensus core confirms this one instead.
        let id = waiting.id;
        leader.replica.pending_reads.push_back(PendingRead {
            id,
            known: None,
            request: Request::default(),
            reply_to: CLIENT,
            time: None,
            is_local: false,
        });
        leader.work(1);
        meanwhile(&mut leader);

        leader.replica.pending_reads.push_back(waiting);
        leader.replica.execute_read(leader.now.monotonic, id);
        leader.work(5).pop().expect("a response")
    };

    assert_eq!(take_lock(|_| ()), Response::Done(vec![Value::Nil]));
    let is_sent_again = |response| matches!(response, Response::Partial(values, _) if values.is_empty());
    assert!(is_sent_again(take_lock(|leader| _ = leader.execute(&["del", "lock"]))));
    assert!(is_sent_again(take_lock(|leader| leader.now = Now {
        monotonic: leader.now.monotonic + Span::milliseconds(200),
        wall: WallClock(leader.now.wall.0 + 200)
    })));
}
