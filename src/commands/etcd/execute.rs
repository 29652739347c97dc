//! Executes requests of the etcd API on the keys of its database.
//!
//! A transaction is executed in three steps, as in etcd:
//!
//! 1. All comparisons, including those of nested transactions, are made with the state before the
//!    transaction. They determine which operations will be executed.
//! 2. These operations are checked.
//! 3. They are executed. This cannot fail, so a transaction that fails changes nothing.

use std::borrow::Cow;

use quorate_store::etcd::{EtcdKeys, KeyRange, KeyValue, KeyVersion, Lease, LeaseId, Leases, Renewals};
use quorate_store::{Bytes, Expiry, Key, Keyspace, Object, Rule};

use super::range::{
    Changes, Room, {self},
};
use super::requests::{
    DeleteRequest, EtcdError, EtcdReply, EtcdRequest, EtcdResponse, Operation, PutRequest, RangeRequest, Txn,
};
use crate::keyspace::events;

/// The shortest and the longest duration of a lease, in seconds, as in etcd. If a request asks for less, the
/// lease gets the shortest duration. If it asks for more, it is rejected.
pub(super) const LEASE_SECONDS_MIN: u64 = 2;
const LEASE_SECONDS_MAX: u64 = 9_000_000_000;

/// Executes a request that only reads. `room`: the limit for the response.
pub(super) fn read(space: &Keyspace, request: &EtcdRequest, mut room: Room) -> EtcdReply {
    let Some(etcd) = space.etcd() else {
        return EtcdReply { revision: 0, result: Err(EtcdError::NotEnabled) };
    };
    let result = match request {
        EtcdRequest::Keys(Operation::Range(request)) => range::read(space, etcd, request, &mut room),
        EtcdRequest::Leases => Ok(EtcdResponse::Leases(etcd.leases().ids().collect())),
        // No correct node sends another request as a read (rule R27 in docs/internals/raft.md).
        _ => Err(EtcdError::NotEnabled),
    };
    EtcdReply { revision: etcd.revision(), result }
}

/// Renews a lease or returns its remaining time, on the leader. `None`: the lease still exists, but has ended
/// or may have ended.
pub(super) fn lease_request(
    space: &Keyspace,
    request: &EtcdRequest,
    renewals: &mut Renewals,
) -> Option<EtcdReply> {
    // Before the first request that needs the metadata of the etcd API, there are no leases.
    let no_leases = Leases::default();
    let (revision, leases) = space.etcd().map_or((1, &no_leases), |etcd| (etcd.revision(), etcd.leases()));
    let (EtcdRequest::KeepAlive(id) | EtcdRequest::TimeToLive(id, _)) = request else {
        // No correct node sends another request with this command (rule R27 in docs/internals/raft.md).
        return Some(EtcdReply { revision, result: Err(EtcdError::NotEnabled) });
    };
    // A new leader does not know the renewals of its predecessor. So until it has renewed all leases, it does
    // not know whether this lease has ended.
    let lease = renewals.find(leases, *id, space.now()).filter(|_| !renewals.is_new_leader());
    if lease.is_none() && leases.get(*id).is_some() {
        // Do not reply that the lease has ended. The next leader may renew it, unless the log contains its
        // deletion.
        return None;
    }
    let result = match (request, lease) {
        (EtcdRequest::TimeToLive(_, wants_keys), Some(lease)) => time_to_live(space, *id, lease, *wants_keys),
        (EtcdRequest::TimeToLive(..), None) => Ok(EtcdResponse::TimeToLive(*id, None, Vec::new())),
        _ => Ok(EtcdResponse::Lease(*id, renewals.renew(leases, *id, space.now()))),
    };
    Some(EtcdReply { revision, result })
}

/// Executes any request. The metadata of the etcd API must exist.
pub(super) fn write(space: &mut Keyspace, request: &EtcdRequest, leases_max: usize) -> EtcdReply {
    if request.is_read_only() {
        return read(space, request, Room::default());
    }
    let result = match request {
        EtcdRequest::Keys(operation) => change_keys(space, operation),
        EtcdRequest::Compact(revision) => compact(space, *revision),
        EtcdRequest::Grant(id, seconds) => grant(space, *id, *seconds, leases_max),
        // Only logs of earlier builds contain this request and the next one.
        EtcdRequest::KeepAlive(id) => {
            let seconds = etcd(space).leases().get(*id).map(|lease| lease.seconds);
            if let Some(seconds) = seconds {
                create_or_renew(space, *id, seconds);
            }
            Ok(EtcdResponse::Lease(*id, seconds))
        }
        EtcdRequest::TimeToLive(..) => Err(EtcdError::NotEnabled),
        EtcdRequest::Revoke(id) if etcd(space).leases().get(*id).is_none() => Err(EtcdError::LeaseNotFound),
        EtcdRequest::Revoke(id) => {
            space.end_lease(*id);
            Ok(EtcdResponse::Done)
        }
        EtcdRequest::Leases => unreachable!("it only reads"),
    };
    EtcdReply { revision: etcd(space).revision(), result }
}

/// The metadata of the etcd API, which must exist.
fn etcd(space: &Keyspace) -> &EtcdKeys {
    space.etcd().expect("it was enabled")
}

/// Creates a lease, or renews it if it exists.
fn create_or_renew(space: &mut Keyspace, id: LeaseId, seconds: u64) {
    let clock = space.clock();
    space.etcd_mut().expect("it was enabled").renew_lease(id, seconds, clock);
}

/// Creates a lease. Without an id, it gets a random one that is free.
fn grant(
    space: &mut Keyspace,
    id: Option<LeaseId>,
    seconds: u64,
    leases_max: usize,
) -> Result<EtcdResponse, EtcdError> {
    if seconds > LEASE_SECONDS_MAX {
        return Err(EtcdError::LeaseTtlTooLarge);
    }
    let leases = etcd(space).leases();
    let is_free = |id: &LeaseId| id.0 != 0 && leases.get(*id).is_none();
    let mut prng = space.random();
    let id = match id {
        Some(id) => Some(id).filter(is_free).ok_or(EtcdError::LeaseExists)?,
        None => std::iter::repeat_with(|| LeaseId((prng.next_u64() >> 1).cast_signed()))
            .find(is_free)
            .expect("almost all numbers are free"),
    };
    if leases.ids().len() >= leases_max {
        return Err(EtcdError::TooManyLeases);
    }
    let seconds = seconds.max(LEASE_SECONDS_MIN);
    create_or_renew(space, id, seconds);
    Ok(EtcdResponse::Lease(id, Some(seconds)))
}

/// Returns the remaining and the whole duration of a lease, and its keys if `wants_keys`.
fn time_to_live(
    space: &Keyspace,
    id: LeaseId,
    lease: Lease,
    wants_keys: bool,
) -> Result<EtcdResponse, EtcdError> {
    let remaining_seconds = lease.expires_at.0.saturating_sub(space.now().0) / 1_000;
    let (mut room, mut keys) = (Room::default(), Vec::new());
    if wants_keys {
        for key in etcd(space).keys_of(id) {
            room.take(key.len() + Bytes::OWN_BYTES)?;
            keys.push(key.clone());
        }
    }
    Ok(EtcdResponse::TimeToLive(id, Some((remaining_seconds, lease.seconds)), keys))
}

/// Deletes the history before a revision, which can be a negative number in two's complement.
fn compact(space: &mut Keyspace, revision: u64) -> Result<EtcdResponse, EtcdError> {
    if space.version().has(Rule::SignedEtcdNumbers) && revision.cast_signed() <= 0 {
        // Before the first compaction, the compacted revision of etcd is -1.
        let is_first = revision == 0 && etcd(space).history().compacted() == 0;
        return if is_first { Ok(EtcdResponse::Done) } else { Err(EtcdError::Compacted) };
    }
    let etcd = space.etcd_mut().expect("it was enabled");
    if revision > etcd.revision() {
        return Err(EtcdError::FutureRevision);
    }
    if revision <= etcd.history().compacted_on_request() {
        return Err(EtcdError::Compacted);
    }
    etcd.compact(revision);
    Ok(EtcdResponse::Done)
}

/// An operation that will be executed, after all comparisons were made.
enum Step<'a> {
    Range(Cow<'a, RangeRequest>),
    /// An operation that makes the transaction fail.
    Invalid(EtcdError),
    Put(&'a PutRequest),
    Delete(&'a DeleteRequest),
    /// A transaction: whether its comparisons are true, and the operations that will therefore be executed.
    Txn(bool, Vec<Step<'a>>),
}

/// Executes a request that changes keys: makes all comparisons, checks the operations, and executes them.
fn change_keys(space: &mut Keyspace, operation: &Operation) -> Result<EtcdResponse, EtcdError> {
    let step = Step::plan(space, operation);
    // As in etcd, a put outside of a transaction reports a missing lease before a missing key.
    if let Step::Put(request) = &step {
        check_lease(space, request)?;
    }
    step.check(space, &mut Changes::default(), &mut Room::of_write(space))?;
    step.execute(space)
}

impl<'a> Step<'a> {
    /// Makes the comparisons, which determine the operations that will be executed.
    fn plan(space: &Keyspace, operation: &'a Operation) -> Step<'a> {
        match operation {
            Operation::Range(request) => Step::plan_range(space, request),
            Operation::Put(request) => Step::Put(request),
            Operation::Delete(request) => Step::Delete(request),
            Operation::Txn(txn) => {
                let is_true = is_true(space, txn);
                let operations = if is_true { &txn.success } else { &txn.failure };
                Step::Txn(is_true, operations.iter().map(|inner| Step::plan(space, inner)).collect())
            }
        }
    }

    /// Plans a read. As in etcd, a negative revision counts as compacted. The exception is -1 before the
    /// first compaction, which stands for the present revision.
    fn plan_range(space: &Keyspace, request: &'a RangeRequest) -> Step<'a> {
        let revision = request.revision.cast_signed();
        if revision >= 0 || !space.version().has(Rule::SignedEtcdNumbers) {
            Step::Range(Cow::Borrowed(request))
        } else if revision == -1 && etcd(space).history().compacted() == 0 {
            Step::Range(Cow::Owned(RangeRequest { revision: 0, ..request.clone() }))
        } else {
            Step::Invalid(EtcdError::Compacted)
        }
    }

    /// Checks whether the step can be executed, and whether there is room for its response. `changes`
    /// contains the changes of the earlier steps, which are not executed yet. This function adds those of
    /// this step.
    fn check(&self, space: &Keyspace, changes: &mut Changes<'a>, room: &mut Room) -> Result<(), EtcdError> {
        match self {
            Step::Range(request) => room.reserve(space, etcd(space), request, changes)?,
            Step::Invalid(error) => return Err(*error),
            Step::Delete(request) => {
                if request.prev_kv && space.version().has(Rule::LargeEtcdDeletions) {
                    let mut old_values = changes.old_values.take().unwrap_or_else(Room::of_read);
                    old_values.reserve_all(space, etcd(space), &request.range, changes)?;
                    changes.old_values = Some(old_values);
                } else if request.prev_kv {
                    room.reserve_all(space, etcd(space), &request.range, changes)?;
                }
                changes.deleted += etcd(space).range(&request.range).len();
            }
            Step::Put(request) => {
                let needs_key = request.value.is_none() || request.keeps_lease;
                if needs_key && etcd(space).version(&request.key).is_none() {
                    return Err(EtcdError::KeyNotFound);
                }
                check_lease(space, request)?;
                if request.prev_kv {
                    room.reserve_all(space, etcd(space), &KeyRange::single(request.key.clone()), changes)?;
                }
                changes.puts.insert(&request.key, request);
            }
            Step::Txn(_, steps) => steps.iter().try_for_each(|step| step.check(space, changes, room))?,
        }
        Ok(())
    }

    /// Executes the step. Cannot fail after [`Step::check`].
    fn execute(&self, space: &mut Keyspace) -> Result<EtcdResponse, EtcdError> {
        match self {
            Step::Range(request) => range::read(space, etcd(space), request, &mut Room::unlimited()),
            Step::Invalid(error) => Err(*error),
            Step::Put(request) => Ok(put(space, request)),
            Step::Delete(request) => Ok(delete(space, request)),
            Step::Txn(is_true, steps) => {
                let responses = steps.iter().map(|step| step.execute(space)).collect::<Result<_, _>>()?;
                Ok(EtcdResponse::Txn(*is_true, responses))
            }
        }
    }
}

/// Checks that the lease to which the key should belong exists.
fn check_lease(space: &Keyspace, request: &PutRequest) -> Result<(), EtcdError> {
    let exists = |id: &LeaseId| etcd(space).leases().get(*id).is_some();
    if request.lease.as_ref().is_none_or(exists) { Ok(()) } else { Err(EtcdError::LeaseNotFound) }
}

/// Whether all comparisons of a transaction are true.
fn is_true(space: &Keyspace, txn: &Txn) -> bool {
    txn.compare.iter().all(|comparison| {
        let mut keys = etcd(space).range(&comparison.range).peekable();
        // As in etcd, a range without keys is compared like a key that does not exist.
        if keys.peek().is_none() {
            return comparison.is_true(KeyVersion::default(), None, space.version());
        }
        keys.all(|(key, version)| {
            comparison.is_true(version, Some(range::value(space, key)), space.version())
        })
    })
}

/// Copies the keys in a range before they change, for a response that must contain their old values
/// (`prev_kv`). Returns nothing unless `is_wanted`.
fn previous(space: &Keyspace, range: &KeyRange, is_wanted: bool) -> Vec<KeyValue> {
    if is_wanted { range::copy_all(space, etcd(space), range) } else { Vec::new() }
}

/// Executes a put that was checked before.
fn put(space: &mut Keyspace, request: &PutRequest) -> EtcdResponse {
    let PutRequest { key, lease, keeps_lease, prev_kv, .. } = request;
    let mut old = previous(space, &KeyRange::single(key.clone()), *prev_kv);
    let lease =
        if *keeps_lease { etcd(space).version(key).and_then(|version| version.lease) } else { *lease };
    let value = Object::String(Bytes::shared(range::new_value(space, request)));
    events::put(space, Key::new(key), value, Expiry::Never, &["set"]);
    space.record_etcd_changes(lease);
    EtcdResponse::Put(etcd(space).revision(), old.pop())
}

/// Deletes the keys in a range.
fn delete(space: &mut Keyspace, request: &DeleteRequest) -> EtcdResponse {
    let old = previous(space, &request.range, request.prev_kv);
    let keys: Vec<Key> = etcd(space).range(&request.range).map(|(key, _)| Key::new(key)).collect();
    keys.iter().for_each(|key| drop(space.take(key)));
    space.record_etcd_changes(None);
    let count = u64::try_from(keys.len()).expect("a count fits in 64 bits");
    EtcdResponse::Delete(etcd(space).revision(), count, old)
}
