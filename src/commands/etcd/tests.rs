//! Tests of the requests of the etcd API. `tests/nodes/etcd/difference.rs` compares them with etcd.

use std::assert_matches;

use quorate_base::limits::ETCD_HISTORY_CHANGES_MAX;
use quorate_base::prng::Prng;
use quorate_base::work;
use quorate_store::etcd::{Change, KeyRange, KeyValue, LeaseId, LoggedRenewals, RangeEnd, Renewals};
use quorate_store::{Bytes, ClusterTime, ClusterVersion, Keyspace, Restorer, Store};

use super::*;
use crate::{Batch, Update, apply, read as execute_read};

/// A store, and the timestamp for its next log entry.
struct Cluster {
    store: Store,
    time: u64,
}

impl Cluster {
    fn new() -> Cluster {
        Cluster { store: Store::latest(), time: 0 }
    }

    fn with_version(version: ClusterVersion) -> Cluster {
        Cluster { store: Store::with_version(version), time: 0 }
    }

    fn apply(&mut self, batch: &Batch) -> Vec<Value> {
        let entry = Update::encode(ClusterTime(self.time), None, batch);
        apply(&mut self.store, &Update::decode(&entry).expect("it was just encoded"))
    }

    fn request(&mut self, request: &EtcdRequest) -> Result<EtcdResponse, EtcdError> {
        let mut batch = Batch::default();
        command(request, false, &mut batch).expect("it is short");
        let value = match request {
            EtcdRequest::KeepAlive(_) | EtcdRequest::TimeToLive(..) => self.request_about_lease(&batch),
            _ => self.apply(&batch).remove(0),
        };
        if let EtcdRequest::KeepAlive(id) = request {
            self.apply(&renewals_command(&LoggedRenewals::Some(vec![(*id, ClusterTime(self.time))])));
        }
        decode_reply(&value).expect("a reply").result
    }

    /// Executes a request about a lease like the leader, which deletes leases that have ended.
    fn request_about_lease(&mut self, batch: &Batch) -> Value {
        self.apply(&Batch::one(&["_expire"]));
        let mut renewals = Renewals::default();
        renewals.set_logged(&LoggedRenewals::All(ClusterTime::default()));
        let invocation = batch.commands().next().expect("it has one command");
        execute_lease_request(&self.store, &invocation, &mut renewals).expect("no lease has ended")
    }

    fn put(&mut self, key: &str, value: &str, lease: Option<LeaseId>) -> Result<EtcdResponse, EtcdError> {
        let (key, value) = (key.into(), Some(value.into()));
        let request = PutRequest { key, value, lease, keeps_lease: false, prev_kv: false };
        self.request(&EtcdRequest::Keys(Operation::Put(request)))
    }

    /// Executes a request of the user `name`. Returns whether the user has the permission for it.
    fn allows(&mut self, name: &str, request: &EtcdRequest) -> bool {
        let created = self.store.users().get(name).expect("it was created").created;
        let mut batch = Batch::default();
        batch.set_user(Some(quorate_store::UserId { name, created }));
        command(request, true, &mut batch).expect("it is short");
        let reply = if let EtcdRequest::KeepAlive(_) | EtcdRequest::TimeToLive(..) = request {
            self.request_about_lease(&batch)
        } else if batch.is_read_only() {
            execute_read(&self.store, &batch.commands().next().expect("a command"))
        } else {
            self.apply(&batch).remove(0)
        };
        !matches!(reply, Value::Error(_))
    }

    /// Executes a command of a Redis client.
    fn redis(&mut self, words: &[&str]) -> Value {
        let mut batch = Batch::default();
        batch.select(Database::ETCD);
        batch.add(words);
        self.apply(&batch).remove(0)
    }

    fn space(&self) -> &Keyspace {
        self.store.databases().get(Database::ETCD)
    }

    /// The keys, each with its create revision, mod revision and version.
    fn keys(&self) -> Vec<(String, u64, u64, u64)> {
        let all = KeyRange { start: Bytes::default(), end: RangeEnd::Unbounded };
        let keys = self.space().etcd().expect("it was enabled").range(&all);
        let text = |key: &[u8]| String::from_utf8(key.to_vec()).expect("a text");
        keys.map(|(key, it)| (text(key), it.create_revision, it.mod_revision, it.version)).collect()
    }

    fn changes(&self) -> Vec<&Change> {
        self.space().etcd().expect("it was enabled").history().since(0).collect()
    }

    /// The store after a snapshot was saved and loaded.
    fn reloaded(&mut self) -> Store {
        let mut restorer = Restorer::new();
        self.store.begin_snapshot(500);
        while let Some(block) = self.store.next_snapshot_block() {
            restorer.add_block(&block).expect("a valid block");
        }
        restorer.finish().expect("a complete snapshot")
    }
}

const LEASE: LeaseId = LeaseId(7);

fn put(key: &str, lease: Option<LeaseId>) -> EtcdRequest {
    let (key, value) = (key.into(), Some("x".into()));
    EtcdRequest::Keys(Operation::Put(PutRequest { key, value, lease, keeps_lease: false, prev_kv: false }))
}

fn range(start: &str, end: RangeEnd) -> RangeRequest {
    RangeRequest {
        range: KeyRange { start: start.into(), end },
        limit: 0,
        revision: 0,
        order: None,
        sort_target: SortTarget::Key,
        keys_only: false,
        count_only: false,
        mod_revisions: (0, 0),
        create_revisions: (0, 0),
    }
}

#[test]
fn a_lease_ends_exactly_after_its_duration_and_its_keys_are_deleted() {
    let mut cluster = Cluster { time: 1_000, ..Cluster::new() };
    assert_eq!(cluster.put("a", "1", Some(LEASE)), Err(EtcdError::LeaseNotFound));
    cluster.request(&EtcdRequest::Grant(Some(LEASE), 10)).expect("a lease");
    for key in ["b", "a", "c"] {
        cluster.put(key, "1", Some(LEASE)).expect("it exists");
    }
    cluster.put("c", "2", None).expect("a key without a lease");
    cluster.time = 6_000;
    cluster.request(&EtcdRequest::KeepAlive(LEASE)).expect("it exists");
    assert_eq!(cluster.store.next_expiry(), Some(ClusterTime(16_000)));
    cluster.time = 15_999;
    cluster.apply(&Batch::one(&["_expire"]));
    assert_eq!(cluster.keys().len(), 3);
    cluster.time = 16_000;
    assert_eq!(cluster.request(&EtcdRequest::KeepAlive(LEASE)), Ok(EtcdResponse::Lease(LEASE, None)));
    assert_eq!(cluster.keys(), [("c".to_owned(), 4, 5, 2)]);
    let ends: Vec<_> = cluster.changes().into_iter().filter(|change| change.new.is_none()).collect();
    assert_eq!(
        ends.iter().map(|change| (&*change.key, change.revision)).collect::<Vec<_>>(),
        [(&b"a"[..], 6), (&b"b"[..], 6)]
    );
    assert_eq!(cluster.space().len(), 1, "the keys do not exist for Redis clients either");
}

#[test]
fn redis_clients_change_the_same_keys() {
    let mut cluster = Cluster::new();
    cluster.redis(&["set", "old", "1"]);
    cluster.redis(&["rpush", "list", "1"]);
    assert!(cluster.space().etcd().is_none(), "nothing is recorded before the first request");
    cluster.request(&EtcdRequest::Leases).expect("a list");
    assert_eq!(cluster.keys(), [("old".to_owned(), 1, 1, 1)]);
    cluster.redis(&["mset", "a", "1", "b", "1", "a", "2"]);
    cluster.redis(&["incr", "a"]);
    cluster.redis(&["expire", "b", "10"]);
    cluster.redis(&["rename", "old", "new"]);
    cluster.redis(&["get", "a"]);
    let expected = [("a", 2, 3, 2), ("b", 2, 4, 2), ("new", 5, 5, 1)];
    assert_eq!(
        cluster.keys(),
        expected.map(|(key, create, last, count)| (key.to_owned(), create, last, count))
    );
    cluster.time += 10_000;
    cluster.redis(&["get", "a"]);
    assert_eq!(cluster.keys().len(), 2, "a key that has expired is deleted at once");
    assert_matches!(cluster.redis(&["swapdb", "15", "0"]), Value::Error(_));
    cluster.redis(&["flushdb"]);
    assert_eq!(cluster.keys(), []);
    let last = cluster.changes().into_iter().rev().take(2).map(|change| change.revision);
    assert_eq!(last.collect::<Vec<_>>(), [7, 7], "one command is one revision");
}

#[test]
fn the_history_is_limited_and_earlier_revisions_in_it_can_be_read() {
    let mut cluster = Cluster::with_version(ClusterVersion::V4);
    for number in 0..ETCD_HISTORY_CHANGES_MAX + 10 {
        cluster.put(&format!("k{}", number % 3), &number.to_string(), None).expect("a put");
    }
    let history = cluster.space().etcd().expect("it was enabled").history();
    assert_eq!((history.since(0).count(), history.compacted()), (ETCD_HISTORY_CHANGES_MAX, 12));
    let mut read = |revision| {
        let range = RangeRequest { revision, ..range("k", RangeEnd::Unbounded) };
        match cluster.request(&EtcdRequest::Keys(Operation::Range(range))) {
            Ok(EtcdResponse::Range { keys, .. }) => Ok(keys
                .iter()
                .map(|key| String::from_utf8_lossy(&key.value).into_owned())
                .collect::<Vec<_>>()),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error),
        }
    };
    // The first put has revision 2.
    assert_eq!(read(12), Ok(vec!["9".to_owned(), "10".to_owned(), "8".to_owned()]));
    assert_eq!(read(11), Err(EtcdError::Compacted));
    assert_eq!(read(1 << 40), Err(EtcdError::FutureRevision));
}

#[test]
fn a_snapshot_contains_revisions_leases_and_history() {
    let (mut cluster, mut prng) = (Cluster::new(), Prng::new(3));
    for step in 0..3_000 {
        cluster.time += prng.below(20);
        let (key, lease) = (format!("key-{}", prng.below(200)), LeaseId(1 + prng.below(5).cast_signed()));
        match prng.below(10) {
            0 => drop(cluster.request(&EtcdRequest::Grant(Some(lease), prng.below(4)))),
            1 => drop(cluster.request(&EtcdRequest::Revoke(lease))),
            2 => drop(cluster.redis(&["del", &key])),
            3 => drop(cluster.redis(&["lpush", &format!("list-{key}"), "x"])),
            4 | 5 => drop(cluster.put(&key, "leased", Some(lease))),
            _ => drop(cluster.put(&key, &step.to_string(), None)),
        }
        if step % 500 == 499 {
            let copy = cluster.reloaded();
            assert!(copy == cluster.store && copy.digest() == cluster.store.digest());
            cluster.store = copy;
        }
    }
    assert!(cluster.keys().len() > 50 && cluster.changes().len() > 1_000);
}

/// Changes that are made while a snapshot is taken do not affect it.
#[test]
fn a_snapshot_contains_the_state_at_its_beginning() {
    let mut cluster = Cluster::new();
    (0..100).for_each(|number| drop(cluster.put(&format!("k{number}"), "before", None)));
    let before = cluster.store.digest();
    let mut restorer = Restorer::new();
    cluster.store.begin_snapshot(200);
    while let Some(block) = cluster.store.next_snapshot_block() {
        restorer.add_block(&block).expect("a valid block");
        drop(cluster.put("k50", "after", None));
        drop(cluster.request(&EtcdRequest::Grant(None, 5)));
    }
    assert_eq!(restorer.finish().expect("a complete snapshot").digest(), before);
}

#[test]
fn a_user_needs_a_pattern_for_the_whole_range() {
    let mut cluster = Cluster::new();
    cluster.request(&EtcdRequest::Leases).expect("a list");
    let rules = ["acl|setuser", "u", "on", ">x", "+get", "+set", "~a/*", "%R~b"];
    cluster.apply(&Batch::one(&rules));
    cluster.apply(&Batch::one(&["acl|setuser", "default", "resetkeys"]));
    let range = |start, end| {
        EtcdRequest::Keys(Operation::Range(RangeRequest { count_only: true, ..range(start, end) }))
    };
    let before = |end: &str| RangeEnd::Before(end.into());
    for (request, is_allowed) in [
        (range("a/1", RangeEnd::Single), true),
        (range("b", RangeEnd::Single), true),
        (range("c", RangeEnd::Single), false),
        (range("a/", before("a0")), true),
        (range("a/x", before("a/y")), true),
        (range("a/", before("a1")), false),
        (range("a", before("a0")), false),
        (range("a/", RangeEnd::Unbounded), false),
        (EtcdRequest::Compact(1), false),
    ] {
        assert_eq!(cluster.allows("u", &request), is_allowed, "{request:?}");
    }
    assert!(cluster.allows("u", &put("a/b", None)) && !cluster.allows("u", &put("b", None)));
}

#[test]
fn a_user_needs_the_permission_for_all_keys_of_a_lease() {
    let mut cluster = Cluster::new();
    cluster.request(&EtcdRequest::Grant(Some(LEASE), 10)).expect("a lease");
    for (name, pattern) in [("patroni", "~service/*"), ("other", "~other/*")] {
        let rules = ["acl|setuser", name, "on", ">x", "+get", "+set", "+del", pattern];
        cluster.apply(&Batch::one(&rules));
    }
    assert!(cluster.allows("patroni", &put("service/leader", Some(LEASE))));
    assert!(!cluster.allows("other", &EtcdRequest::TimeToLive(LEASE, true)));
    assert!(!cluster.allows("other", &EtcdRequest::Revoke(LEASE)));
    assert!(!cluster.allows("other", &put("other/key", Some(LEASE))), "patroni could not revoke its lease");
    assert_eq!(cluster.keys().len(), 1);
    assert!(cluster.allows("patroni", &EtcdRequest::Revoke(LEASE)));
    assert_eq!(cluster.keys(), []);
}

#[test]
fn the_size_of_a_transaction_and_of_the_keys_of_a_lease_is_limited() {
    let mut cluster = Cluster::new();
    let reads = |count| vec![Operation::Range(range("a", RangeEnd::Single)); count];
    let txn = |success| Operation::Txn(Txn { success, ..Txn::default() });
    let request = |inner| EtcdRequest::Keys(txn(vec![txn(reads(100)); inner]));
    assert_eq!(check(&request(5)), Ok(()));
    assert_eq!(check(&request(6)), Err(EtcdError::TooManyOperations), "600 reads in total");
    assert_eq!(check_for_version(&request(28), ClusterVersion::V6), Ok(()));
    let three_levels = EtcdRequest::Keys(txn(vec![txn(vec![txn(reads(40)); 40]); 40]));
    assert_eq!(check_for_version(&three_levels, ClusterVersion::V6), Err(EtcdError::TooManyOperations));
    let lease = LeaseId(7);
    cluster.request(&EtcdRequest::Grant(Some(lease), 60)).expect("it is free");
    for number in 0..100 {
        cluster.put(&format!("{number}{}", "k".repeat(60_000)), "", Some(lease)).expect("it is short");
    }
    let time_to_live = |wants_keys| EtcdRequest::TimeToLive(lease, wants_keys);
    assert!(cluster.request(&time_to_live(false)).is_ok());
    assert_eq!(cluster.request(&time_to_live(true)), Err(EtcdError::ResponseTooLarge));
}

#[test]
fn reads_after_a_deletion_visit_the_deleted_keys() {
    let mut cluster = Cluster::new();
    let keys: String = (0..3_000).map(|number| format!(" a{number} 1")).collect();
    cluster.redis(&format!("mset{keys}").split(' ').collect::<Vec<_>>());
    cluster.request(&EtcdRequest::Leases).expect("a list");
    let read = Operation::Range(RangeRequest { limit: 1, ..range("a", RangeEnd::Unbounded) });
    let all = KeyRange { start: "a".into(), end: RangeEnd::Unbounded };
    let delete = Operation::Delete(DeleteRequest { range: all, prev_kv: false });
    let txn = |success, failure| Operation::Txn(Txn { success, failure, ..Txn::default() });
    let check = |operation| {
        check_duration(cluster.space().etcd().expect("it was enabled"), &EtcdRequest::Keys(operation))
    };
    let (reads, deletion) = (vec![read; 480], vec![delete]);
    assert_eq!(check(txn([&reads[..], &deletion[..]].concat(), vec![])), Ok(()));
    assert_eq!(check(txn(deletion.clone(), reads.clone())), Ok(()), "only one of the lists is executed");
    // One of the lists of the inner transaction deletes all keys.
    for first in [deletion.clone(), vec![txn(deletion.clone(), vec![])], vec![txn(vec![], deletion)]] {
        assert_eq!(check(txn([first, reads.clone()].concat(), vec![])), Err(EtcdError::TooManyOperations));
    }
}

#[test]
fn a_request_whose_response_is_too_large_changes_nothing() {
    let mut cluster = Cluster::new();
    (0..9).for_each(|number| drop(cluster.put(&format!("a{number}"), "small", None)));
    (0..5).for_each(|number| drop(cluster.put(&format!("b{number}"), &"x".repeat(1 << 20), None)));
    let before = cluster.keys();
    let delete = |start: &str, end: &str, prev_kv| {
        let range = KeyRange { start: start.into(), end: RangeEnd::Before(end.into()) };
        Operation::Delete(DeleteRequest { range, prev_kv })
    };
    let read = |start, limit| Operation::Range(RangeRequest { limit, ..range(start, RangeEnd::Unbounded) });
    let put = |key: &str, length| {
        let (key, value) = (key.into(), Some("y".repeat(length).into()));
        Operation::Put(PutRequest { key, value, lease: None, keeps_lease: false, prev_kv: false })
    };
    let txn = |success| EtcdRequest::Keys(Operation::Txn(Txn { success, ..Txn::default() }));
    for request in [
        txn(vec![put("c", 1), read("b", 0)]),
        txn(vec![put("c", 1 << 20), read("c", 0), read("c", 0), read("c", 0), read("c", 0)]),
        // Before the deletion, the first five keys are small. After it, they are large.
        txn(vec![delete("a", "b", false), read("a", 5)]),
    ] {
        assert_eq!(cluster.request(&request), Err(EtcdError::ResponseTooLarge));
        assert_eq!(cluster.keys(), before);
    }
    let request = txn(vec![put("a", 1), delete("a0", "a3", true), read("a", 3), read("b", 3)]);
    assert!(cluster.request(&request).is_ok());
    assert_eq!(cluster.keys().len(), before.len() - 2);
}

#[test]
fn a_deletion_returns_more_old_values_from_version_7_on() {
    for (version, count, remaining) in
        [(ClusterVersion::V6, 5, 5), (ClusterVersion::V7, 5, 0), (ClusterVersion::V7, 32, 32)]
    {
        let mut cluster = Cluster::with_version(version);
        (0..count).for_each(|number| drop(cluster.put(&format!("k{number}"), &"x".repeat(1 << 20), None)));
        let delete = Operation::Delete(DeleteRequest { range: KeyRange::all(), prev_kv: true });
        match cluster.request(&EtcdRequest::Keys(delete)) {
            Ok(EtcdResponse::Delete(_, _, old)) => assert_eq!((old.len(), remaining), (count, 0)),
            other => assert_eq!((other, remaining), (Err(EtcdError::ResponseTooLarge), count)),
        }
        let space = cluster.store.databases().get(quorate_store::Database::ETCD);
        assert_eq!(space.len(), remaining);
    }
}

#[test]
fn no_lease_is_greater_than_a_negative_one_from_version_6_on() {
    for (version, is_greater) in [(ClusterVersion::V5, false), (ClusterVersion::V6, true)] {
        let mut cluster = Cluster::with_version(version);
        let (range, operand) = (KeyRange::single("a".into()), Operand::Lease(Some(LeaseId(-1))));
        let compare = vec![Comparison { range, allowed: [false, false, true], operand }];
        let response = cluster.request(&EtcdRequest::Keys(Operation::Txn(Txn { compare, ..Txn::default() })));
        assert_eq!(response, Ok(EtcdResponse::Txn(is_greater, Vec::new())), "{version}");
    }
}

#[test]
fn a_negative_revision_in_a_transaction_is_compacted_from_version_6_on() {
    let errors =
        [(ClusterVersion::V5, EtcdError::FutureRevision), (ClusterVersion::V6, EtcdError::Compacted)];
    for (version, error) in errors {
        let mut cluster = Cluster::with_version(version);
        let read = RangeRequest { revision: (-2_i64).cast_unsigned(), ..range("a", RangeEnd::Single) };
        let txn = Txn { success: vec![Operation::Range(read)], ..Txn::default() };
        assert_eq!(cluster.request(&EtcdRequest::Keys(Operation::Txn(txn))), Err(error), "{version}");
    }
}

/// The response to a request, from a selection that is made while `change` is called again and again.
fn select(
    cluster: &mut Cluster,
    request: RangeRequest,
    mut change: impl FnMut(&mut Cluster),
) -> EtcdResponse {
    let etcd = cluster.space().etcd().expect("it was enabled");
    let (revision, mut selection) =
        (etcd.revision(), Selection::new(etcd, request).expect("a known revision"));
    loop {
        change(cluster);
        assert!(selection.follow(cluster.space().etcd().expect("it was enabled")));
        if selection.advance(cluster.space(), 3).expect("few keys") {
            break;
        }
    }
    for _ in 0..8 {
        change(cluster);
        assert!(selection.follow(cluster.space().etcd().expect("it was enabled")));
    }
    let found = (0..).map_while(|place| selection.get(cluster.space(), place));
    let keys = found.map(|(key, version, value)| KeyValue { key: key.into(), value: value.into(), version });
    let (has_more, count) = (selection.has_more(), selection.count());
    EtcdResponse::Range { keys: keys.collect(), has_more, count, revision }
}

#[test]
fn a_complete_selection_holds_only_the_old_values_of_its_own_keys() {
    let (mut cluster, value) = (Cluster::new(), "v".repeat(10_000));
    let rewrite = |cluster: &mut Cluster| {
        (10..60).for_each(|key| drop(cluster.put(&key.to_string(), &value, None).expect("no lease")));
        cluster.space().etcd().expect("it was enabled").revision()
    };
    rewrite(&mut cluster);
    let request = RangeRequest { limit: 2, ..range("1", RangeEnd::Unbounded) };
    let mut selection =
        Selection::new(cluster.space().etcd().expect("it was enabled"), request).expect("now");
    assert_eq!(selection.advance(cluster.space(), 100), Ok(true));
    let revision = rewrite(&mut cluster);
    assert!(selection.follow(cluster.space().etcd().expect("it was enabled")));
    assert!(selection.size() < 1_000, "the history has the values: {}", selection.size());
    cluster.request(&EtcdRequest::Compact(revision)).expect("a known revision");
    assert!(selection.follow(cluster.space().etcd().expect("it was enabled")));
    assert_eq!(selection.size() / value.len(), 4, "two changes, each with two values");
}

#[test]
fn a_selection_in_steps_has_the_result_of_a_read_although_the_keys_change() {
    let (mut cluster, mut prng, mut changes) = (Cluster::new(), Prng::new(1), Prng::new(2));
    cluster.put("a", "", None).expect("no lease");
    let mut change = |cluster: &mut Cluster| {
        let (key, value) = (changes.below(20).to_string(), changes.below(5).to_string());
        let (set, delete) = (["set", &*key, &*value], ["del", &*key]);
        cluster.redis(if changes.chance(300) { &delete } else { &set });
    };
    for _ in 0..500 {
        let present = cluster.space().etcd().expect("it was enabled").revision();
        let mut revision = || if prng.chance(250) { present.saturating_sub(prng.below(30)) } else { 0 };
        let (revision, mod_revisions, create_revisions) = (revision(), (revision(), 0), (0, revision()));
        let targets = [SortTarget::Key, SortTarget::Version, SortTarget::Mod, SortTarget::Value];
        let request = RangeRequest {
            limit: prng.below(8),
            revision,
            order: prng.pick(&[None, Some(false), Some(true)]),
            sort_target: prng.pick(&targets),
            keys_only: prng.chance(200),
            count_only: prng.chance(50),
            mod_revisions,
            create_revisions,
            ..range("1", RangeEnd::Before("7".into()))
        };
        let expected = cluster.request(&EtcdRequest::Keys(Operation::Range(request.clone())));
        assert_eq!(Ok(select(&mut cluster, request.clone(), &mut change)), expected, "{request:?}");
    }
}

#[test]
fn a_transaction_cannot_put_a_key_in_one_of_its_deleted_ranges() {
    let mut prng = Prng::new(1);
    for _ in 0..2_000 {
        let mut key = || Bytes::from(prng.below(30).to_string());
        let mut ranges: Vec<_> =
            (0..4).map(|_| KeyRange { start: key(), end: RangeEnd::Before(key()) }).collect();
        ranges.push(KeyRange::single(key()));
        let put = PutRequest { key: key(), value: None, lease: None, keeps_lease: false, prev_kv: false };
        let is_deleted = ranges.iter().any(|range| range.contains(&put.key));
        let deletes =
            ranges.into_iter().map(|range| Operation::Delete(DeleteRequest { range, prev_kv: false }));
        let txn = Txn { success: deletes.chain([Operation::Put(put)]).collect(), ..Txn::default() };
        let request = EtcdRequest::Keys(Operation::Txn(txn));
        assert_eq!(check(&request), if is_deleted { Err(EtcdError::DuplicateKey) } else { Ok(()) });
    }
}

#[test]
fn revision_0_can_be_compacted_from_version_6_on() {
    for (version, result) in
        [(ClusterVersion::V5, Err(EtcdError::Compacted)), (ClusterVersion::V6, Ok(EtcdResponse::Done))]
    {
        let mut cluster = Cluster::with_version(version);
        assert_eq!(cluster.request(&EtcdRequest::Compact(0)), result);
        assert_eq!(cluster.request(&EtcdRequest::Compact(1)), Ok(EtcdResponse::Done));
        assert_eq!(cluster.request(&EtcdRequest::Compact(0)), Err(EtcdError::Compacted));
    }
}

#[test]
fn a_put_on_a_lease_does_not_check_each_of_its_keys() {
    let mut cluster = Cluster::new();
    cluster.request(&EtcdRequest::Grant(Some(LEASE), 10)).expect("a lease");
    cluster.apply(&Batch::one(&["acl|setuser", "u", "on", ">x", "+set", "~a/*", "~c/*", "~?", "%R~*"]));
    let mut visits = Vec::new();
    for number in 0..1_000 {
        work::take_visits();
        assert!(cluster.allows("u", &put(&format!("{}/{number}", ["a", "c"][number % 2]), Some(LEASE))));
        visits.push(work::take_visits());
    }
    assert_eq!(visits[999], visits[9]);
    // These keys follow directly after the prefix.
    for (key, is_allowed) in [("b", true), ("a0", false)] {
        cluster.put(key, "", Some(LEASE)).expect("it exists");
        assert_eq!(cluster.allows("u", &put("a/1", Some(LEASE))), is_allowed, "{key}");
    }
}

#[test]
fn the_history_shares_values_with_the_store_and_counts_for_its_size() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|digit| drop(cluster.put("a", &digit.to_string().repeat(10_000), None)));
    let address = |found: &Option<KeyValue>| found.as_ref().map(|found| found.value.as_ptr());
    let changes = cluster.changes();
    assert_eq!(address(&changes[1].old), address(&changes[0].new));
    assert_eq!(address(&changes[2].new), Some(range::value(cluster.space(), b"a").as_ptr()));
    assert_eq!(cluster.space().etcd_size() / 10_000, 3);
    cluster.redis(&["setrange", "a", "0", "x"]);
    assert_eq!(cluster.changes()[2].new.as_ref().map(|new| new.value[0]), Some(b'2'));
    cluster.put("b", "", None).expect("no lease");
    cluster.request(&EtcdRequest::Compact(6)).expect("a known revision");
    assert_eq!(cluster.space().etcd_size() / 10_000, 1);
}

#[test]
fn a_read_of_an_old_revision_returns_what_a_read_returned_then() {
    let (mut cluster, mut prng, mut earlier) = (Cluster::new(), Prng::new(1), Vec::new());
    let read = |cluster: &mut Cluster, request: RangeRequest| match cluster
        .request(&EtcdRequest::Keys(Operation::Range(request)))
    {
        Ok(EtcdResponse::Range { keys, has_more, count, .. }) => (keys, has_more, count),
        other => panic!("{other:?}"),
    };
    cluster.put("a", "", None).expect("no lease");
    for step in 0..9_000 {
        let [key, start, end] = [(); 3].map(|()| prng.below(300).to_string());
        let (set, delete) = (["set", &*key, &*start], ["del", &*key]);
        cluster.redis(if prng.chance(400) { &delete } else { &set });
        let revision = cluster.space().etcd().expect("it was enabled").revision();
        if step % 20 == 0 {
            let ends = [RangeEnd::Single, RangeEnd::Unbounded, RangeEnd::Before(end.into())];
            let request = RangeRequest { limit: prng.below(9), ..range(&start, ends[step / 20 % 3].clone()) };
            earlier.push((RangeRequest { revision, ..request.clone() }, read(&mut cluster, request)));
        }
        if step % 1_500 == 1_499 {
            let compacted = earlier[earlier.len() / 5].0.revision;
            cluster.request(&EtcdRequest::Compact(compacted)).expect("a known revision");
            earlier.retain(|(request, _)| request.revision >= compacted);
            for (request, expected) in &earlier {
                assert_eq!(read(&mut cluster, request.clone()), *expected, "{request:?}");
            }
        }
    }
}

#[test]
fn a_page_at_an_old_revision_does_not_visit_all_keys_or_later_changes() {
    let visits = [4, 40].map(|thousands| {
        let mut cluster = Cluster::new();
        cluster.request(&EtcdRequest::Leases).expect("a list");
        let mut set = |suffix: &str| {
            for thousand in 0..thousands {
                let keys: String =
                    (0..1_024).map(|key| format!(" {thousand:02}/{key:04}{suffix} 1")).collect();
                cluster.redis(&format!("mset{keys}").split(' ').collect::<Vec<_>>());
            }
        };
        // All keys change afterwards, and as many are created between them.
        ["", "", "+"].into_iter().for_each(&mut set);
        let request =
            RangeRequest { limit: 500, revision: 1 + thousands, ..range("01", RangeEnd::Unbounded) };
        work::take_visits();
        let response = cluster.request(&EtcdRequest::Keys(Operation::Range(request.clone())));
        assert!(
            matches!(response, Ok(EtcdResponse::Range { count, .. }) if count == (thousands - 1) * 1_024)
        );
        let visits = work::take_visits();
        assert_eq!(Ok(select(&mut cluster, request, |_| {})), response);
        [visits, work::take_visits()]
    });
    assert!((0..2).all(|kind| visits[1][kind] * 2 <= visits[0][kind] * 3), "{visits:?}");
}

#[test]
fn flushall_in_another_database_leaves_the_keys() {
    let script = Batch::one(&["eval", "redis.call('flushall')", "0"]);
    for (version, left) in [(ClusterVersion::V7, 0), (ClusterVersion::V8, 1)] {
        for flush in [&Batch::one(&["flushall"]), &script] {
            let mut cluster = Cluster::with_version(version);
            cluster.redis(&["set", "before the first request", "1"]);
            cluster.apply(flush);
            cluster.put("a", "1", None).expect("it has no lease");
            cluster.apply(flush);
            assert_eq!(cluster.keys().len(), left);
            cluster.redis(&["flushall"]);
            assert_eq!(cluster.keys(), []);
        }
    }
}
