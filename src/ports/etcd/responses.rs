//! Translates responses. Fields that are zero, empty or false are left out.

use quorate_commands::etcd::EtcdResponse;
use quorate_store::etcd::{Change, KeyValue, LeaseId};

use super::message::{Encoding, Object};

/// A key with its value and metadata.
pub(super) fn key_value(form: Encoding, found: &KeyValue) -> Object {
    let KeyValue { key, value, version } = found;
    form.object_for(key.len() + value.len())
        .bytes(("key", 1), key)
        .number(("create_revision", 2), version.create_revision)
        .number(("mod_revision", 3), version.mod_revision)
        .number(("version", 4), version.version)
        .bytes(("value", 5), value)
        .signed(("lease", 6), lease(version.lease))
}

/// The number of a lease in a response; 0 stands for no lease.
fn lease(id: Option<LeaseId>) -> i64 {
    id.map_or(0, |id| id.0)
}

/// A response: its header, then its fields.
pub(super) fn response(form: Encoding, header: Object, response: &EtcdResponse) -> Object {
    let object = form.object().message(("header", 1), header);
    match response {
        EtcdResponse::Done => object,
        EtcdResponse::Range { keys, has_more, count, revision: _ } => object
            .messages(("kvs", 2), keys.iter().map(|found| key_value(form, found)))
            .flag(("more", 3), *has_more)
            .number(("count", 4), *count),
        EtcdResponse::Put(_, old) => {
            object.optional(("prev_kv", 2), old.as_ref().map(|found| key_value(form, found)))
        }
        EtcdResponse::Delete(_, count, old) => object
            .number(("deleted", 2), *count)
            .messages(("prev_kvs", 3), old.iter().map(|found| key_value(form, found))),
        EtcdResponse::Txn(is_true, responses) => object
            .flag(("succeeded", 2), *is_true)
            .messages(("responses", 3), responses.iter().map(|inner| operation(form, inner))),
        EtcdResponse::Lease(id, seconds) => {
            object.signed(("ID", 2), id.0).number(("TTL", 3), seconds.unwrap_or(0))
        }
        EtcdResponse::TimeToLive(id, Some((remaining, granted)), keys) => object
            .signed(("ID", 2), id.0)
            .number(("TTL", 3), *remaining)
            .number(("grantedTTL", 4), *granted)
            .bytes_list(("keys", 5), keys.iter().map(|key| &**key)),
        EtcdResponse::TimeToLive(id, None, _) => object.signed(("ID", 2), id.0).signed(("TTL", 3), -1),
        EtcdResponse::Leases(ids) => {
            object.messages(("leases", 2), ids.iter().map(|id| form.object().signed(("ID", 1), id.0)))
        }
    }
}

/// The response to an operation of a transaction. Its header has only the revision.
fn operation(form: Encoding, inner: &EtcdResponse) -> Object {
    let (field, revision) = match inner {
        EtcdResponse::Range { revision, .. } => (("response_range", 1), *revision),
        EtcdResponse::Put(revision, _) => (("response_put", 2), *revision),
        EtcdResponse::Delete(revision, ..) => (("response_delete_range", 3), *revision),
        _ => (("response_txn", 4), 0),
    };
    let header = form.object().number(("revision", 3), revision);
    form.object().message(field, response(form, header, inner))
}

/// The approximate size of the result of [`event`], in bytes.
pub(super) fn event_bytes(form: Encoding, change: &Change, old: Option<&KeyValue>) -> usize {
    let values = change.new.iter().chain(old).map(|found| found.value.len());
    let keys = 1 + usize::from(old.is_some());
    let bytes = keys * change.key.len() + values.sum::<usize>();
    // JSON has the names of the fields, and base64.
    if form == Encoding::Json { keys * 128 + bytes / 3 * 4 } else { keys * 32 + bytes }
}

/// The event for a change of a key. `old`: the key before, if the watch wants it.
pub(super) fn event(form: Encoding, change: &Change, old: Option<&KeyValue>) -> Object {
    let event = form.object_for(change.size());
    let (event, key) = match &change.new {
        Some(new) => (event, key_value(form, new)),
        None => {
            let key =
                form.object().bytes(("key", 1), &change.key).number(("mod_revision", 3), change.revision);
            (event.choice(("type", 1), "DELETE", 1), key)
        }
    };
    event.message(("kv", 2), key).optional(("prev_kv", 3), old.map(|old| key_value(form, old)))
}
