//! Translates requests.

use quorate_commands::etcd::{
    Comparison, DeleteRequest, EtcdError, EtcdRequest, Operand, Operation, PutRequest, RangeRequest,
    SortTarget, Txn, check_for_store,
};
use quorate_store::etcd::{KeyRange, LeaseId, RangeEnd};
use quorate_store::{Bytes, ClusterVersion, Rule, Store};

use super::failure::Failure;
use super::message::{Field, Fields};

/// Translates a request to this path below `/v3`. `None`: the path is not that of a request which the cluster
/// executes as one command.
pub(super) fn request(path: &str, fields: Fields<'_>, store: &Store) -> Option<Result<EtcdRequest, Failure>> {
    let cluster = store.version();
    let request = match path {
        "/kv/range" => range(fields).map(Operation::Range).map(EtcdRequest::Keys),
        "/kv/put" => put(fields).map(Operation::Put).map(EtcdRequest::Keys),
        "/kv/deleterange" => delete(fields).map(Operation::Delete).map(EtcdRequest::Keys),
        "/kv/txn" => txn(fields, cluster).map(Operation::Txn).map(EtcdRequest::Keys),
        "/kv/compaction" if cluster.has(Rule::SignedEtcdNumbers) => {
            fields.number(("revision", 1)).map(|revision| EtcdRequest::Compact(revision.cast_unsigned()))
        }
        "/kv/compaction" => fields.at_least_zero(("revision", 1)).map(EtcdRequest::Compact),
        "/lease/grant" => grant(fields),
        "/lease/keepalive" => existing_lease(fields).map(EtcdRequest::KeepAlive),
        "/lease/revoke" | "/kv/lease/revoke" => existing_lease(fields).map(EtcdRequest::Revoke),
        "/lease/timetolive" | "/kv/lease/timetolive" => time_to_live(fields),
        "/lease/leases" | "/kv/lease/leases" => Ok(EtcdRequest::Leases),
        _ => return None,
    };
    Some(request.and_then(|request| {
        check_for_store(&request, store)?;
        Ok(request)
    }))
}

/// The lease in a field, where 0 stands for no lease.
pub(super) fn lease(fields: Fields<'_>, field: Field) -> Result<Option<LeaseId>, Failure> {
    Ok(Some(LeaseId(fields.number(field)?)).filter(|lease| lease.0 != 0))
}

fn grant(fields: Fields<'_>) -> Result<EtcdRequest, Failure> {
    Ok(EtcdRequest::Grant(lease(fields, ("ID", 2))?, fields.at_least_zero(("TTL", 1))?))
}

fn time_to_live(fields: Fields<'_>) -> Result<EtcdRequest, Failure> {
    Ok(EtcdRequest::TimeToLive(existing_lease(fields)?, fields.flag(("keys", 2))?))
}

/// The id of a lease that has to exist. If the field is missing, the id is 0. No lease has this id, so the
/// request fails later.
fn existing_lease(fields: Fields<'_>) -> Result<LeaseId, Failure> {
    fields.number(("ID", 1)).map(LeaseId)
}

/// The keys that a request is about. `end`: the number of the field `range_end`.
pub(super) fn key_range(fields: Fields<'_>, key: u32, end: u32) -> Result<KeyRange, Failure> {
    let (start, end) = (fields.bytes(("key", key))?, fields.bytes(("range_end", end))?);
    let end = match &*end {
        [] => RangeEnd::Single,
        [0] => RangeEnd::Unbounded,
        _ => RangeEnd::Before(end),
    };
    Ok(KeyRange { start, end })
}

fn range(fields: Fields<'_>) -> Result<RangeRequest, Failure> {
    const TARGETS: [SortTarget; 5] =
        [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
    let targets = ["KEY", "VERSION", "CREATE", "MOD", "VALUE"];
    Ok(RangeRequest {
        range: key_range(fields, 1, 2)?,
        limit: fields.at_least_zero(("limit", 3))?,
        revision: fields.at_least_zero(("revision", 4))?,
        order: match fields.choice(("sort_order", 5), &["NONE", "ASCEND", "DESCEND"])? {
            0 => None,
            // `true` stands for descending.
            order => Some(order == 2),
        },
        sort_target: TARGETS[fields.choice(("sort_target", 6), &targets)?],
        keys_only: fields.flag(("keys_only", 8))?,
        count_only: fields.flag(("count_only", 9))?,
        mod_revisions: revision_filter(fields, ("min_mod_revision", 10), ("max_mod_revision", 11))?,
        create_revisions: revision_filter(fields, ("min_create_revision", 12), ("max_create_revision", 13))?,
    })
}

/// The lowest and the highest revision that a key in the result may have; 0: any.
fn revision_filter(fields: Fields<'_>, lowest: Field, highest: Field) -> Result<(u64, u64), Failure> {
    // Every key passes a negative minimum, as it passes 1. But unlike 0, both make the limit apply after
    // sorting.
    let lowest = u64::try_from(fields.number(lowest)?).unwrap_or(1);
    // No key passes a negative maximum.
    Ok(u64::try_from(fields.number(highest)?).map_or((u64::MAX, 0), |highest| (lowest, highest)))
}

/// Whether the node that gets the request may answer it from its own state.
pub(super) fn is_serializable(fields: Fields<'_>) -> Result<bool, Failure> {
    fields.flag(("serializable", 7))
}

fn put(fields: Fields<'_>) -> Result<PutRequest, Failure> {
    let (key, value) = (fields.bytes(("key", 1))?, fields.bytes(("value", 2))?);
    let lease = lease(fields, ("lease", 3))?;
    let (keeps_value, keeps_lease) = (fields.flag(("ignore_value", 5))?, fields.flag(("ignore_lease", 6))?);
    if key.is_empty() {
        return Err(EtcdError::KeyNotProvided.into());
    }
    if keeps_value && !value.is_empty() {
        return Err(EtcdError::ValueProvided.into());
    }
    if keeps_lease && lease.is_some() {
        return Err(EtcdError::LeaseProvided.into());
    }
    let (value, prev_kv) = ((!keeps_value).then_some(value), fields.flag(("prev_kv", 4))?);
    Ok(PutRequest { key, value, lease, keeps_lease, prev_kv })
}

fn delete(fields: Fields<'_>) -> Result<DeleteRequest, Failure> {
    Ok(DeleteRequest { range: key_range(fields, 1, 2)?, prev_kv: fields.flag(("prev_kv", 3))? })
}

fn txn(fields: Fields<'_>, cluster: ClusterVersion) -> Result<Txn, Failure> {
    let operations = |field| -> Result<Vec<_>, Failure> {
        fields.messages(field)?.into_iter().map(|inner| operation(inner, cluster)).collect()
    };
    Ok(Txn {
        compare: fields.messages(("compare", 1))?.into_iter().map(comparison).collect::<Result<_, _>>()?,
        success: operations(("success", 2))?,
        failure: operations(("failure", 3))?,
    })
}

/// An operation of a transaction: a message with one field, which says which operation it is.
fn operation(fields: Fields<'_>, cluster: ClusterVersion) -> Result<Operation, Failure> {
    Ok(if let Some(inner) = fields.message(("request_range", 1))? {
        let mut request = range(inner)?;
        // Earlier versions would take a negative revision for a future one, so they get 0.
        if cluster.has(Rule::SignedEtcdNumbers) {
            request.revision = inner.number(("revision", 4))?.cast_unsigned();
        }
        Operation::Range(request)
    } else if let Some(inner) = fields.message(("request_put", 2))? {
        Operation::Put(put(inner)?)
    } else if let Some(inner) = fields.message(("request_delete_range", 3))? {
        Operation::Delete(delete(inner)?)
    } else if let Some(inner) = fields.message(("request_txn", 4))? {
        Operation::Txn(txn(inner, cluster)?)
    } else {
        // The reply of etcd to an empty operation.
        return Err(EtcdError::KeyNotFound.into());
    })
}

/// A comparison of a transaction, such as "the version of key `a` is greater than 3".
fn comparison(fields: Fields<'_>) -> Result<Comparison, Failure> {
    // For each `result`: whether the comparison is true if the value is less, equal or greater.
    const ALLOWED: [[bool; 3]; 4] =
        [[false, true, false], [false, false, true], [true, false, false], [true, false, true]];
    let targets = ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"];
    let allowed = ALLOWED[fields.choice(("result", 1), &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])?];
    let range = key_range(fields, 3, 64)?;
    Ok(match fields.choice(("target", 2), &targets)? {
        0 => Comparison::with_number(range, allowed, Operand::Version, fields.number(("version", 4))?),
        1 => Comparison::with_number(range, allowed, Operand::Create, fields.number(("create_revision", 5))?),
        2 => Comparison::with_number(range, allowed, Operand::Mod, fields.number(("mod_revision", 6))?),
        3 => Comparison { range, allowed, operand: Operand::Value(fields.bytes(("value", 7))?) },
        _ => Comparison { range, allowed, operand: Operand::Lease(lease(fields, ("lease", 8))?) },
    })
}

/// The range of a watch, in which a missing key means the first one.
pub(super) fn watched_range(fields: Fields<'_>) -> Result<KeyRange, Failure> {
    let range = key_range(fields, 1, 2)?;
    Ok(if range.start.is_empty() { KeyRange { start: Bytes::from(&[0][..]), ..range } } else { range })
}
