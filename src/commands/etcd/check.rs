//! Checks requests before they are executed, with the rules and limits of etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use quorate_base::limits::{KEY_BYTES_MAX, LIST_DEPTH_MAX, VALUE_BYTES_MAX};
use quorate_store::etcd::{EtcdKeys, KeyRange, RangeEnd};
use quorate_store::{Bytes, ClusterVersion, Rule, Settings, Store};

use super::requests::{EtcdError, EtcdRequest, Operation, Txn};

/// Maximum number of operations and comparisons in a transaction, counting both branches at every level. The
/// limit for each path is not enough: nested transactions can have very many paths.
const TOTAL_OPERATIONS_MAX: usize = 16_384;

/// The same limit before cluster version 6, whose nodes need quadratic time for a transaction.
const TOTAL_OPERATIONS_MAX_V5: usize = 512;

/// Maximum number of keys that a transaction visits. More would block the cluster for seconds.
const VISITED_KEYS_MAX: usize = 1_000_000;

/// Maximum depth of nested transactions. The response has one more level of nested lists, and a node must be
/// able to decode it.
const DEPTH_MAX: usize = LIST_DEPTH_MAX - 1;

/// Like [`check_for_version`], with the limits that hold in every cluster version.
///
/// # Errors
///
/// Why the request is rejected.
pub fn check(request: &EtcdRequest) -> Result<(), EtcdError> {
    check_for_version(request, ClusterVersion::V5)
}

/// Checks the number of operations in a request, and the keys and values in it.
///
/// # Errors
///
/// Why the request is rejected.
pub fn check_for_version(request: &EtcdRequest, version: ClusterVersion) -> Result<(), EtcdError> {
    check_within(request, version, Settings::default().etcd_operations_max())
}

/// Like [`check_for_version`], with the version and the settings of a store.
///
/// # Errors
///
/// Why the request is rejected.
pub fn check_for_store(request: &EtcdRequest, store: &Store) -> Result<(), EtcdError> {
    check_within(request, store.version(), store.databases().settings().etcd_operations_max())
}

/// `path_max`: the limit for the operations on any path through nested transactions.
fn check_within(request: &EtcdRequest, version: ClusterVersion, path_max: usize) -> Result<(), EtcdError> {
    let count_max = match version.has(Rule::LongEtcdTransactions) {
        // A transaction with three full lists must fit.
        true => TOTAL_OPERATIONS_MAX.max(1 + 3 * path_max),
        false => TOTAL_OPERATIONS_MAX_V5,
    };
    match request {
        EtcdRequest::Keys(operation)
            if count(operation) > count_max || count_past_ranges(operation) > TOTAL_OPERATIONS_MAX_V5 =>
        {
            Err(EtcdError::TooManyOperations)
        }
        EtcdRequest::Keys(operation) => check_operation(operation, path_max, DEPTH_MAX),
        _ => Ok(()),
    }
}

/// The number of operations and comparisons in an operation, including nested ones.
fn count(operation: &Operation) -> usize {
    let Operation::Txn(txn) = operation else { return 1 };
    1 + txn.compare.len() + txn.success.iter().chain(&txn.failure).map(count).sum::<usize>()
}

/// The number of reads of several keys at an old revision. Each can visit many keys that no longer exist.
fn count_past_ranges(operation: &Operation) -> usize {
    match operation {
        Operation::Range(request) => {
            usize::from(request.revision > 0 && request.range.end != RangeEnd::Single)
        }
        Operation::Txn(txn) => txn.success.iter().chain(&txn.failure).map(count_past_ranges).sum(),
        Operation::Put(_) | Operation::Delete(_) => 0,
    }
}

/// Checks that a transaction would not visit too many of the present keys, which would take too long.
///
/// # Errors
///
/// If the transaction would visit too many keys.
pub fn check_duration(keys: &EtcdKeys, request: &EtcdRequest) -> Result<(), EtcdError> {
    match request {
        EtcdRequest::Keys(operation @ Operation::Txn(_))
            if visited(keys, operation, &mut 0) > VISITED_KEYS_MAX =>
        {
            Err(EtcdError::TooManyOperations)
        }
        _ => Ok(()),
    }
}

/// The maximum number of keys in a range.
fn count_in(keys: &EtcdKeys, range: &KeyRange) -> usize {
    // Most ranges have one key, which need not be looked up.
    if range.end == RangeEnd::Single { 1 } else { keys.range(range).len() }
}

/// The maximum number of keys that an operation visits. `deleted` is the maximum number of keys that earlier
/// operations of the transaction delete. This function adds those of this operation.
fn visited(keys: &EtcdKeys, operation: &Operation, deleted: &mut usize) -> usize {
    match operation {
        // Not counted: a put visits only one key, and each key can be deleted only once.
        Operation::Put(_) => 0,
        Operation::Delete(request) => {
            *deleted += count_in(keys, &request.range);
            0
        }
        Operation::Range(request) => {
            let count = count_in(keys, &request.range);
            // For a past revision, the keys that were created later are visited, too.
            if request.revision > 0 || request.needs_all() {
                count
            } else if request.count_only {
                0
            } else {
                // The size of the response is checked before keys are deleted, so this visits more keys than
                // the limit: see `Room::reserve`.
                count.min(request.limit().saturating_add(*deleted))
            }
        }
        Operation::Txn(txn) => {
            let compared: usize = txn.compare.iter().map(|it| count_in(keys, &it.range)).sum();
            // Only one of the two lists is executed.
            let [success, failure] = [&txn.success, &txn.failure].map(|operations| {
                let mut deleted = *deleted;
                let count: usize = operations.iter().map(|inner| visited(keys, inner, &mut deleted)).sum();
                (count, deleted)
            });
            *deleted = success.1.max(failure.1);
            compared + success.0.max(failure.0)
        }
    }
}

/// Checks an operation and those nested in it. `count_max` and `depth_max`: how many further operations and
/// levels are allowed.
fn check_operation(operation: &Operation, count_max: usize, depth_max: usize) -> Result<(), EtcdError> {
    match operation {
        Operation::Range(request) => check_key(&request.range.start),
        Operation::Delete(request) => check_key(&request.range.start),
        Operation::Put(request) => {
            let is_long = request.value.as_ref().is_some_and(|value| value.len() > VALUE_BYTES_MAX);
            check_key(&request.key)?;
            if is_long { Err(EtcdError::RequestTooLarge) } else { Ok(()) }
        }
        Operation::Txn(txn) => {
            // As in etcd, only the longest of the three lists counts.
            let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
            let (Some(count_left), Some(depth_left)) =
                (count_max.checked_sub(count), depth_max.checked_sub(1))
            else {
                return Err(EtcdError::TooManyOperations);
            };
            txn.compare.iter().try_for_each(|comparison| check_key(&comparison.range.start))?;
            let mut operations = txn.success.iter().chain(&txn.failure);
            operations.try_for_each(|inner| check_operation(inner, count_left, depth_left))?;
            // Call `changes` only for the outermost transaction, because it also checks the nested ones.
            if depth_max == DEPTH_MAX {
                changes(&txn.success)?;
                changes(&txn.failure)?;
            }
            Ok(())
        }
    }
}

/// Checks that a key is neither empty nor too long.
fn check_key(key: &Bytes) -> Result<(), EtcdError> {
    if key.is_empty() {
        Err(EtcdError::KeyNotProvided)
    } else if key.len() > KEY_BYTES_MAX {
        Err(EtcdError::RequestTooLarge)
    } else {
        Ok(())
    }
}

/// The keys that the operations of a transaction change.
#[derive(Default)]
struct Changes<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// The start and the end of the deleted ranges, which do not overlap.
    deletes: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl<'a> Changes<'a> {
    /// Adds a put. Fails if another operation puts or deletes the same key.
    fn put(&mut self, key: &'a [u8]) -> Result<(), EtcdError> {
        let before = self.deletes.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        if before.is_some_and(|(_, end)| *key < **end) || !self.puts.insert(key) {
            return Err(EtcdError::DuplicateKey);
        }
        Ok(())
    }

    /// Adds a deleted range, and joins it with those that it overlaps.
    fn delete(&mut self, (mut start, mut end): (Vec<u8>, Vec<u8>)) {
        while let Some((other, other_end)) = self.deletes.range::<Vec<u8>, _>(..&end).next_back()
            && start < *other_end
        {
            let other = other.clone();
            end = end.max(other_end.clone());
            self.deletes.remove(&other);
            start = start.min(other);
        }
        self.deletes.insert(start, end);
    }
}

/// The start and the end of a deleted range. As in etcd, ranges without an end are not checked.
fn checked_bounds(range: &KeyRange) -> Option<(Vec<u8>, Vec<u8>)> {
    let end = match &range.end {
        RangeEnd::Single => [&range.start, &[0][..]].concat(),
        RangeEnd::Before(end) if *end > range.start => end.to_vec(),
        RangeEnd::Before(_) | RangeEnd::Unbounded => return None,
    };
    Some((range.start.to_vec(), end))
}

/// Checks that the operations of a transaction put no key twice, and delete no key that they put. Returns the
/// keys that they change.
fn changes(operations: &[Operation]) -> Result<Changes<'_>, EtcdError> {
    let mut all = Changes::default();
    // Collect the deletions first, because `Changes::put` compares each key with them.
    for operation in operations {
        if let Operation::Delete(request) = operation {
            checked_bounds(&request.range).into_iter().for_each(|range| all.delete(range));
        }
    }
    for operation in operations {
        if let Operation::Txn(Txn { success, failure, .. }) = operation {
            let (success, failure) = (changes(success)?, changes(failure)?);
            success.puts.iter().try_for_each(|key| all.put(key))?;
            for key in failure.puts {
                // Only one of the lists `success` and `failure` is executed, so both may put the same key.
                if success.puts.contains(key) {
                    all.puts.remove(key);
                }
                all.put(key)?;
            }
            success.deletes.into_iter().chain(failure.deletes).for_each(|range| all.delete(range));
        }
    }
    for operation in operations {
        if let Operation::Put(request) = operation {
            all.put(&request.key)?;
        }
    }
    Ok(all)
}
