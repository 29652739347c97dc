//! Tests of a replica that is alone in its cluster.

use std::assert_matches;

use quorate_base::limits::{READ_REPLY_BYTES, REPLY_BYTES_PER_TURN};
use quorate_commands as commands;
use quorate_raft::{AppendOutcome, Change, ChangeRejection, Envelope, Message, Term};
use quorate_store::{ClusterTime, Value};

use super::*;
use crate::administration::done;
use crate::pending_writes::PendingWrite;

/// A replica that is the only member of its cluster.
fn replica() -> Replica {
    replica_with(Store::latest())
}

fn replica_with(store: Store) -> Replica {
    let config = Config::new(NodeId(1), vec![NodeId(1)]);
    Replica::new(config, Recovered::default(), store, Instant(0), 1)
}

#[test]
fn a_pending_write_is_found_although_a_later_term_begins_at_a_lower_index() {
    let mut replica = replica();
    let reply_to = |index, term| ReplyTo::Local(RequestNumber(index * 10 + term));
    for (index, term) in [(5, 1), (7, 1), (5, 3), (6, 3)] {
        let position = (Index(index), Term(term));
        let reply_to = reply_to(index, term);
        replica.pending_writes.insert(PendingWrite { position, reply_to, whole: None, content: None });
    }
    assert_eq!(replica.complete(Index(5), Term(3)).map(|write| write.reply_to), Some(reply_to(5, 3)));
    let replaced = Reply { reply_to: reply_to(5, 1), response: Response::Overwritten };
    assert_eq!(replica.replies, [replaced]);
    assert_eq!(replica.complete(Index(6), Term(3)).map(|write| write.reply_to), Some(reply_to(6, 3)));
    assert_eq!(replica.complete(Index(7), Term(3)).map(|write| write.reply_to), None);
    assert!(!replica.has_waiting_writes());
}

/// Runs a turn in each of these milliseconds, with a disk that stores every write at once. Returns the
/// responses.
fn work(replica: &mut Replica, milliseconds: std::ops::Range<u64>) -> Vec<Response> {
    let mut output = Output::default();
    for time in milliseconds {
        let now = Now { monotonic: Instant(time * 1_000), wall: WallClock(time) };
        replica.turn(now, &mut output);
        if let Some(write) = output.write.take() {
            replica.write_completed(WriteAck(write.sequence));
        }
    }
    output.replies.into_iter().map(|reply| reply.response).collect()
}

#[test]
fn a_command_that_is_too_new_for_the_cluster_is_rejected_until_its_version_is_active() {
    let mut replica = replica_with(Store::with_version(ClusterVersion::V3));
    work(&mut replica, 0..1_000);
    let set = commands::find_name(b"set").expect("a command");
    let mut newer = *set;
    newer.flags = set.flags.union(commands::Flags::VERSION_4);
    let mut batch = Batch::one(&["set", "a", "1"]);
    batch.push(&newer, &[b"b", b"2"]).expect("a short command");
    let now = Now { monotonic: Instant(1_000_000), wall: WallClock(1_000) };
    let reply_to = ReplyTo::Local(RequestNumber(1));
    let request = Request { once: None, batch, reply_bytes_max: 100 };
    replica.on(now, Event::Request(reply_to.clone(), request.clone()));
    assert_eq!(work(&mut replica, 1_001..1_010), [Response::TooNew(ClusterVersion::V3)]);
    assert_eq!(replica.store().databases().stored().collect::<Vec<_>>(), [(0, 0)]);
    replica.activate(now, ClusterVersion::V4);
    // In the log, the command follows the activation.
    replica.on(now, Event::Request(reply_to, request));
    let done = Response::Done(vec![Value::Okay, Value::Okay]);
    assert_eq!(work(&mut replica, 1_010..1_020), [done]);
    assert_eq!(replica.store().version(), ClusterVersion::V4);
}

#[test]
fn a_turn_ends_after_long_work_of_the_search_indexes() {
    let mut replica = replica();
    work(&mut replica, 0..1_000);
    let now = Now { monotonic: Instant(1_000_000), wall: WallClock(1_000) };
    let text = "a ".repeat(50_000);
    let create = Batch::one(&["ft.create", "i", "schema", "t", "text"]);
    let writes = ["x", "y", "z"].map(|key| Batch::one(&["hset", key, "t", &text]));
    for (number, batch) in (1..).zip([create].into_iter().chain(writes)) {
        let request = Request { once: None, batch, reply_bytes_max: 100 };
        replica.on(now, Event::Request(ReplyTo::Local(RequestNumber(number)), request));
    }

    let mut keys = vec![0];
    for time in 1_001..1_020 {
        work(&mut replica, time..time + 1);
        keys.push(replica.store().databases().get(quorate_store::Database::default()).len());
    }
    keys.dedup();
    assert_eq!(keys, [0, 1, 2, 3]);
}

#[test]
fn a_failed_transfer_of_the_leadership_is_explained() {
    let mut replica = replica();
    work(&mut replica, 0..1_000);
    let reply_to = || ReplyTo::Local(RequestNumber(1));
    let mut execute = |request: AdminRequest, at: u64| {
        let now = Now { monotonic: Instant(at * 1_000), wall: WallClock(at) };
        replica.on(now, Event::Admin(reply_to(), request));
        work(&mut replica, at..at + 10)
    };
    let add = Change::Add { id: NodeId(4), note: "".into() };
    assert_eq!(execute(AdminRequest::Change(add), 1_000), [done()]);
    // Node 4 is a learner, and node 9 is not a member.
    for (id, at) in [(4, 1_010), (9, 1_020)] {
        let error = format!("ERR nothing was done: node {id} is not a voter of this cluster");
        let reply = Response::Done(vec![Value::Error(error.into())]);
        assert_eq!(execute(AdminRequest::TransferLeadership(Some(NodeId(id))), at), [reply]);
    }
    // A transfer has ended at its deadline, before node 2 had the whole log.
    replica.admin_requests.transfer = Some((reply_to(), NodeId(2)));
    let reply = Response::Rejected(ChangeRejection::NotCaughtUp(NodeId(2)));
    assert_eq!(work(&mut replica, 1_030..1_040), [reply]);
}

#[test]
fn a_follower_that_asks_for_the_read_index_learns_at_once_that_it_is_committed() {
    let mut replica = replica();
    let learner = NodeId(4);
    work(&mut replica, 0..1_000);
    let now = Now { monotonic: Instant(1_000_000), wall: WallClock(1_000) };
    // Runs some turns at the same time. Returns the highest commit index that the learner has got in them.
    let handle = |replica: &mut Replica, event| {
        replica.on(now, event);
        let mut known = None;
        for _ in 0..5 {
            let mut output = Output::default();
            replica.turn(now, &mut output);
            if let Some(write) = output.write {
                replica.write_completed(WriteAck(write.sequence));
            }
            for Envelope { from, to, term, message } in output.peers {
                if let Message::Append { header, previous, entries, commit } = message {
                    let outcome = AppendOutcome::Matched(Index(previous.index.0 + entries.len() as u64));
                    let message = Message::AppendReply { stamp: header.stamp, outcome };
                    replica.on(now, Event::Peer(Envelope { from: to, to: from, term, message }));
                    known = Some(commit);
                } else if let Message::Heartbeat { commit, .. } = message {
                    known = Some(commit);
                }
            }
        }
        known
    };
    let reply_to = || ReplyTo::Local(RequestNumber(1));
    let add = AdminRequest::Change(Change::Add { id: learner, note: "".into() });
    handle(&mut replica, Event::Admin(reply_to(), add));
    let known = handle(&mut replica, Event::Request(reply_to(), Request::new(Batch::one(&["incr", "a"]))));
    let Status { applied, term, .. } = replica.status();
    assert_eq!(known, Some(Index(applied.0 - 1)));
    assert_eq!(handle(&mut replica, Event::ReadIndex(learner, RequestNumber(1), term)), Some(applied));
}

#[test]
fn the_remaining_time_decreases_without_writes() {
    let mut replica = replica();
    work(&mut replica, 0..1_000);
    let mut execute = |words: &[&str], at: u64| {
        let now = Now { monotonic: Instant(at * 1_000), wall: WallClock(at) };
        let reply_to = ReplyTo::Local(RequestNumber(at));
        let batch = Batch::one(words);
        let request = Request { once: None, batch, reply_bytes_max: 100 };
        replica.on(now, Event::Request(reply_to, request));
        work(&mut replica, at..at + 10)
    };
    execute(&["set", "a", "1", "px", "9000"], 1_000);
    let replies = execute(&["pttl", "a"], 6_000);
    let [Response::Done(values)] = &replies[..] else { panic!("{replies:?}") };
    assert_matches!(values[..], [Value::Integer(3_980..=4_020)]);
}

#[test]
fn a_lease_can_be_renewed_without_a_log_entry() {
    use quorate_commands::etcd::{EtcdRequest, EtcdResponse, command, decode_reply};
    use quorate_store::etcd::LeaseId;
    let mut replica = replica();
    work(&mut replica, 0..1_000);
    let now = |at| Now { monotonic: Instant(at * 1_000), wall: WallClock(at) };
    let id = LeaseId(7);
    let mut end = 1_000;
    // Returns the response, and the number of log entries that the request needed.
    let mut execute = |request: &EtcdRequest, at: u64| {
        work(&mut replica, end..at);
        end = at + 10;
        let entries_before = replica.status().last.index.0;
        let mut batch = Batch::default();
        command(request, at > 1_010, &mut batch).expect("it is short");
        let reply_to = ReplyTo::Local(RequestNumber(at));
        let request = Request::new(batch);
        replica.on(now(at), Event::Request(reply_to, request));
        let replies = work(&mut replica, at..end);
        let [Response::Done(values)] = &replies[..] else { panic!("{replies:?}") };
        let response = decode_reply(&values[0]).expect("a reply").result;
        (response, replica.status().last.index.0 - entries_before)
    };
    let lease = |seconds| Ok(EtcdResponse::Lease(id, seconds));
    // When there is a lease, the new leader renews all leases once, which takes two more entries.
    assert_eq!(execute(&EtcdRequest::Grant(Some(id), 5), 1_010), (lease(Some(5)), 3));
    for at in [3_000, 5_000, 9_000, 13_000] {
        assert_eq!(execute(&EtcdRequest::KeepAlive(id), at), (lease(Some(5)), 0));
    }
    let remaining = |seconds| Ok(EtcdResponse::TimeToLive(id, seconds, Vec::new()));
    assert_eq!(execute(&EtcdRequest::TimeToLive(id, true), 17_000), (remaining(Some((1, 5))), 0));
    assert_eq!(execute(&EtcdRequest::KeepAlive(id), 18_100), (lease(None), 0));
    // The log contains the grant, three renewals (each when the lease would have ended), and the end.
    assert!(replica.status().last.index.0 < 15, "{:?}", replica.status());
}

#[test]
fn the_memory_of_deleted_keys_is_freed_without_further_requests() {
    let mut replica = replica();
    let mut execute = |words: &[&str]| {
        let entry = Update::encode(ClusterTime(0), None, &Batch::one(words));
        commands::apply(&mut replica.store, &Update::decode(&entry).expect("it was just encoded"));
    };
    (0..10_000).for_each(|number| execute(&["set", &number.to_string(), "v"]));
    execute(&["flushall"]);
    let now = Now { monotonic: Instant(0), wall: WallClock(0) };
    let turns = (0..).take_while(|_| {
        replica.apply(now, &mut Output::default());
        replica.deadline() == now.monotonic
    });
    assert!((3..20).contains(&turns.count()));
}

#[test]
fn a_write_that_needs_a_log_entry_after_all_is_sent_again() {
    let mut replica = replica();
    let entry = Update::encode(ClusterTime(0), None, &Batch::one(&["set", "held", "a"]));
    commands::apply(&mut replica.store, &Update::decode(&entry).expect("it was just encoded"));
    // When the request arrived, all locks were held.
    let mut batch = Batch::one(&["set", "held", "b", "nx"]);
    batch.append(&Batch::one(&["set", "free", "b", "nx"]));
    batch.append(&Batch::one(&["set", "held", "b", "nx"]));
    let reply_to = ReplyTo::Local(RequestNumber(1));
    let request = PendingRead {
        is_local: false,
        known: None,
        id: ReadId(1),
        reply_to,
        request: Request::new(batch),
        time: None,
    };
    replica.pending_reads.push_back(request);
    replica.execute_read(Instant(0), ReadId(1));
    let response = replica.replies.pop().expect("a reply").response;
    let Response::Partial(values, rest) = response else { panic!("{response:?}") };
    assert_eq!((&values[..], rest.batch.len()), (&[Value::Nil][..], 2));
}

#[test]
fn reads_that_exceed_the_limit_of_the_reply_are_returned() {
    let mut replica = replica();
    let value = "x".repeat(1_000);
    let entry = Update::encode(ClusterTime(0), None, &Batch::one(&["mset", "a", &value, "b", &value]));
    commands::apply(&mut replica.store, &Update::decode(&entry).expect("it was just encoded"));
    let mut batch = Batch::one(&["get", "a"]);
    batch.append(&Batch::one(&["get", "b"]));
    for (reply_bytes_max, answered) in [(500, 0), (1_500, 1), (5_000, 2), (READ_REPLY_BYTES, 2)] {
        let reply_to = ReplyTo::Local(RequestNumber(1));
        let read = PendingRead {
            known: None,
            id: ReadId(1),
            reply_to,
            request: Request { reply_bytes_max, ..Request::new(batch.clone()) },
            time: None,
            is_local: false,
        };
        replica.pending_reads.push_back(read);
        replica.execute_read(Instant(0), ReadId(1));
        let (values, rest) = match replica.replies.pop().expect("a reply").response {
            Response::Done(values) => (values, Batch::default()),
            Response::Partial(values, rest) => (values, rest.batch),
            other => panic!("{other:?}"),
        };
        assert_eq!(values.len(), answered, "{reply_bytes_max}");
        assert_eq!(rest.len(), 2 - answered);
    }
}
#[test]
fn reads_with_large_replies_are_spread_over_several_turns() {
    assert_spread_over_turns(&["get", "a"]);
}

#[test]
fn scripts_that_only_read_are_spread_over_several_turns_too() {
    assert_spread_over_turns(&["eval", "return redis.call('get', KEYS[1])", "1", "a"]);
}

/// Five of these commands, each of which returns the key `a`, need three turns.
fn assert_spread_over_turns(words: &[&str]) {
    let mut replica = replica();
    let value = "x".repeat(REPLY_BYTES_PER_TURN / 2);
    for words in [words, &["set", "a", &value]] {
        let entry = Update::encode(ClusterTime(0), None, &Batch::one(words));
        commands::apply(&mut replica.store, &Update::decode(&entry).expect("it was just encoded"));
    }
    for id in (1..6).map(ReadId) {
        let reply_to = ReplyTo::Local(RequestNumber(id.0));
        let batch = Batch::one(words);
        let read = PendingRead {
            is_local: false,
            known: None,
            id,
            reply_to,
            request: Request::new(batch),
            time: None,
        };
        replica.pending_reads.push_back(read);
        replica.postponed_reads.push_back(id);
    }
    let now = Now { monotonic: Instant(1_000_000), wall: WallClock(0) };
    for expected in [2, 2, 1] {
        let mut output = Output::default();
        replica.apply(now, &mut output);
        assert_eq!(output.replies.len(), expected);
    }
}

#[test]
fn a_read_of_an_overdue_key_is_not_repeated_while_it_waits() {
    let mut replica = replica();
    let at = |time: u64| Now { monotonic: Instant(time * 1_000), wall: WallClock(time) };
    let reply_to = ReplyTo::Local(RequestNumber(1));
    let request = |words| Request::new(Batch::one(words));
    work(&mut replica, 0..1_000);
    replica.on(at(1_000), Event::Request(reply_to.clone(), request(&["set", "k", "v", "px", "50"])));
    assert_eq!(work(&mut replica, 1_000..1_010), [Response::Done(vec![Value::Okay])]);
    let read = replica.add_read(reply_to, request(&["get", "k"]));
    replica.execute_read(at(1_100).monotonic, read);
    let lookups =
        |replica: &Replica| replica.store.databases().get(quorate_store::Database::default()).lookups();
    let before = lookups(&replica);
    // No entry is written in these turns.
    [1_200, 1_300].into_iter().for_each(|time| replica.apply(at(time), &mut Output::default()));
    assert_eq!(lookups(&replica), before);
    assert_eq!(work(&mut replica, 1_300..1_310), [Response::Done(vec![Value::Nil])]);
}
