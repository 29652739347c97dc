//! Requests and replies of the etcd API.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use quorate_store::etcd::{KeyRange, KeyValue, KeyVersion, LeaseId};
use quorate_store::{Bytes, ClusterVersion, Rule};
use serde::{Deserialize, Serialize};

/// A request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EtcdRequest {
    /// Reads or changes keys.
    Keys(Operation),
    /// Deletes the history before this revision, which can be a negative number in two's complement.
    Compact(u64),
    /// Creates a lease with this id, or with a free one, which lasts for this number of seconds.
    Grant(Option<LeaseId>, u64),
    /// Renews a lease.
    KeepAlive(LeaseId),
    /// Ends a lease.
    Revoke(LeaseId),
    /// Returns the remaining time of a lease, and its keys if the flag is set.
    TimeToLive(LeaseId, bool),
    /// Returns the ids of all leases.
    Leases,
}

/// A request that reads or changes keys, alone or as a part of a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Returns keys.
    Range(RangeRequest),
    /// Sets the value of a key.
    Put(PutRequest),
    /// Deletes keys.
    Delete(DeleteRequest),
    /// Executes other operations.
    Txn(Txn),
}

/// Which keys to return, and how.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields have the names of etcd")]
pub struct RangeRequest {
    pub range: KeyRange,
    /// The maximum number of keys; 0: all.
    pub limit: u64,
    /// Return the keys as they were at this revision; 0: the present ones. In a transaction, it can be a
    /// negative number in two's complement, which etcd compares with the compacted revision.
    pub revision: u64,
    /// The order of the result, if it is not that of the keys. `true`: descending.
    pub order: Option<bool>,
    pub sort_target: SortTarget,
    pub keys_only: bool,
    pub count_only: bool,
    /// The lowest and highest revision of the last change; 0: any.
    pub mod_revisions: (u64, u64),
    /// The lowest and highest revision of the creation; 0: any.
    pub create_revisions: (u64, u64),
}

/// The part of a key by which a result is sorted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is a part of a key")]
pub enum SortTarget {
    Key,
    Version,
    Create,
    Mod,
    Value,
}

/// Sets the value of a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PutRequest {
    /// The key.
    pub key: Bytes,
    /// The new value. `None`: the key keeps its present value (`ignore_value`).
    pub value: Option<Bytes>,
    /// The lease to which the key will belong. `None`: no lease.
    pub lease: Option<LeaseId>,
    /// Whether the key keeps its present lease, and `lease` is not used (`ignore_lease`).
    pub keeps_lease: bool,
    /// Whether to return the key as it was before.
    pub prev_kv: bool,
}

/// Deletes keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteRequest {
    /// The keys.
    pub range: KeyRange,
    /// Whether to return the deleted keys with their values.
    pub prev_kv: bool,
}

/// Executes some operations if all comparisons are true, and others if not.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Txn {
    /// The conditions.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub compare: Vec<Comparison>,
    /// The operations if all conditions are true.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub success: Vec<Operation>,
    /// The operations if a condition is false.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub failure: Vec<Operation>,
}

/// A condition of a transaction, which must be true for every key in a range.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// The keys.
    pub range: KeyRange,
    /// Which results of comparing a key with the operand are allowed: less, equal, greater.
    pub allowed: [bool; 3],
    /// The part of each key that is compared, and the value for the comparison.
    pub operand: Operand,
}

/// The part of a key that is compared, with the value for the comparison.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is a part of a key")]
pub enum Operand {
    Version(u64),
    Create(u64),
    Mod(u64),
    Value(Bytes),
    Lease(Option<LeaseId>),
}

/// The reply to a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EtcdReply {
    /// The revision of the store after the request.
    pub revision: u64,
    /// The response, or why the request was not executed.
    pub result: Result<EtcdResponse, EtcdError>,
}

/// The response to a request that was executed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EtcdResponse {
    /// The request was successful, and has no other result.
    Done,
    /// Some keys.
    Range {
        /// The keys, up to the limit.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        keys: Vec<KeyValue>,
        /// Whether the limit has excluded keys.
        has_more: bool,
        /// The number of keys without the limit.
        count: u64,
        /// The revision of the store when the request was executed.
        revision: u64,
    },
    /// The revision at which a key was set, and the key as it was before, if requested.
    Put(u64, Option<KeyValue>),
    /// The revision at which keys were deleted, their number, and the keys as they were, if requested.
    Delete(u64, u64, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<KeyValue>),
    /// Whether the comparisons of a transaction were true, and the responses of its operations.
    Txn(bool, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<EtcdResponse>),
    /// A lease and its duration in seconds. `None`: it does not exist.
    Lease(LeaseId, Option<u64>),
    /// The remaining and the whole duration of a lease in seconds, and its keys. `None`: it does not exist.
    TimeToLive(
        LeaseId,
        Option<(u64, u64)>,
        #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Bytes>,
    ),
    /// All leases.
    Leases(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<LeaseId>),
}

/// Why a request is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the texts below explain them")]
pub enum EtcdError {
    KeyNotProvided,
    ValueProvided,
    LeaseProvided,
    KeyNotFound,
    DuplicateKey,
    TooManyOperations,
    RequestTooLarge,
    Compacted,
    FutureRevision,
    LeaseNotFound,
    LeaseExists,
    LeaseTtlTooLarge,
    TooManyLeases,
    ResponseTooLarge,
    NotEnabled,
}

impl EtcdError {
    /// The gRPC status code and the message, as in etcd.
    pub fn describe(self) -> (u8, &'static str) {
        match self {
            EtcdError::KeyNotProvided => (3, "etcdserver: key is not provided"),
            EtcdError::ValueProvided => (3, "etcdserver: value is provided"),
            EtcdError::LeaseProvided => (3, "etcdserver: lease is provided"),
            EtcdError::KeyNotFound => (3, "etcdserver: key not found"),
            EtcdError::DuplicateKey => (3, "etcdserver: duplicate key given in txn request"),
            EtcdError::TooManyOperations => (3, "etcdserver: too many operations in txn request"),
            EtcdError::RequestTooLarge => (3, "etcdserver: request is too large"),
            EtcdError::Compacted => (11, "etcdserver: mvcc: required revision has been compacted"),
            EtcdError::FutureRevision => (11, "etcdserver: mvcc: required revision is a future revision"),
            EtcdError::LeaseNotFound => (5, "etcdserver: requested lease not found"),
            EtcdError::LeaseExists => (9, "etcdserver: lease already exists"),
            EtcdError::LeaseTtlTooLarge => (11, "etcdserver: too large lease TTL"),
            EtcdError::TooManyLeases => (8, "etcdserver: too many leases"),
            EtcdError::ResponseTooLarge => (8, "etcdserver: response is too large; request fewer keys"),
            EtcdError::NotEnabled => (14, "etcdserver: not ready, try again"),
        }
    }
}

impl EtcdReply {
    /// Whether the request was rejected because of the size of its response.
    pub fn is_too_large(&self) -> bool {
        matches!(self.result, Err(EtcdError::ResponseTooLarge))
    }
}

impl EtcdRequest {
    /// Whether the request changes nothing.
    pub fn is_read_only(&self) -> bool {
        match self {
            EtcdRequest::Keys(operation) => operation.is_read_only(),
            EtcdRequest::Leases => true,
            _ => false,
        }
    }

    /// The keys that the request accesses.
    pub(super) fn accesses(&self) -> Accesses {
        let mut accesses = Accesses::default();
        match self {
            EtcdRequest::Keys(operation) => {
                operation.add_accesses(&mut accesses.ranges, &mut accesses.leases);
            }
            // Compaction removes the history of all keys.
            EtcdRequest::Compact(_) => accesses.ranges.push(("del", KeyRange::all())),
            EtcdRequest::Revoke(lease) => drop(accesses.leases.insert(("del", *lease))),
            EtcdRequest::TimeToLive(lease, true) => drop(accesses.leases.insert(("get", *lease))),
            _ => {}
        }
        accesses
    }
}

/// The keys that a request accesses, each with the Redis command that needs the same permission.
#[derive(Default)]
pub(super) struct Accesses {
    pub(super) ranges: Vec<(&'static str, KeyRange)>,
    /// The request accesses all keys of these leases.
    pub(super) leases: BTreeSet<(&'static str, LeaseId)>,
}

impl Operation {
    fn is_read_only(&self) -> bool {
        match self {
            Operation::Range(_) => true,
            // A transaction that only reads could do without a log entry, but such transactions are rare.
            Operation::Put(_) | Operation::Delete(_) | Operation::Txn(_) => false,
        }
    }

    /// Adds the ranges of keys that the operation accesses to `accesses`, and the leases of which it accesses
    /// all keys to `leases`.
    fn add_accesses(
        &self,
        accesses: &mut Vec<(&'static str, KeyRange)>,
        leases: &mut BTreeSet<(&'static str, LeaseId)>,
    ) {
        match self {
            Operation::Range(request) => accesses.push(("get", request.range.clone())),
            Operation::Put(request) => {
                let range = KeyRange::single(request.key.clone());
                accesses.extend(request.prev_kv.then(|| ("get", range.clone())));
                accesses.push(("set", range));
                // As in etcd, a put with a lease needs access to all keys of the lease. Otherwise a user
                // could add a key to the lease of another user, who then could not revoke the lease any more.
                leases.extend(request.lease.map(|lease| ("set", lease)));
            }
            Operation::Delete(request) => {
                accesses.extend(request.prev_kv.then(|| ("get", request.range.clone())));
                accesses.push(("del", request.range.clone()));
            }
            Operation::Txn(txn) => {
                accesses.extend(txn.compare.iter().map(|comparison| ("get", comparison.range.clone())));
                let operations = txn.success.iter().chain(&txn.failure);
                operations.for_each(|inner| inner.add_accesses(accesses, leases));
            }
        }
    }
}

impl Comparison {
    /// Compares the version or a revision of the keys with a number, which can be negative. `operand` selects
    /// the part of the keys.
    pub fn with_number(
        range: KeyRange,
        allowed: [bool; 3],
        operand: fn(u64) -> Operand,
        number: i64,
    ) -> Comparison {
        let [_, _, allows_greater] = allowed;
        match u64::try_from(number) {
            Ok(number) => Comparison { range, allowed, operand: operand(number) },
            // Versions and revisions are greater than any negative number, so the result is the same for all
            // keys.
            Err(_) => Comparison { range, allowed: [allows_greater; 3], operand: operand(0) },
        }
    }

    /// Whether the comparison is true for a key. A key that does not exist has the default version.
    pub(super) fn is_true(&self, version: KeyVersion, value: Option<&[u8]>, cluster: ClusterVersion) -> bool {
        let id = |lease: Option<LeaseId>| lease.map_or(0, |lease| lease.0);
        let ordering = match &self.operand {
            Operand::Version(number) => version.version.cmp(number),
            Operand::Create(revision) => version.create_revision.cmp(revision),
            Operand::Mod(revision) => version.mod_revision.cmp(revision),
            Operand::Lease(lease) if cluster.has(Rule::SignedEtcdNumbers) => {
                id(version.lease).cmp(&id(*lease))
            }
            // In earlier versions, no lease is less than a lease with a negative id.
            Operand::Lease(lease) => version.lease.cmp(lease),
            // As in etcd, every comparison with the value of a missing key is false.
            Operand::Value(operand) => match value {
                Some(value) => value.cmp(operand),
                None => return false,
            },
        };
        self.allowed[match ordering {
            Ordering::Less => 0,
            Ordering::Equal => 1,
            Ordering::Greater => 2,
        }]
    }
}
