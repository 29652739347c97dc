//! XDELEX, XACKDEL and XNACK: commands about entries that can be pending in consumer groups.

use quorate_base::portable::to_usize;
use quorate_store::stream::{References, Stream, StreamId};
use quorate_store::{Keyspace, Value};

use super::ids::to_id;
use super::{no_group, stream_of};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::{CommandError, quote};
use crate::keyspace::searches;
use crate::spec::Outcome;

/// The reply for an entry that does not exist, or for XACKDEL, that is not pending.
const NOT_FOUND: i64 = -1;

/// The reply for an entry that was deleted.
const DELETED: i64 = 1;

/// The reply for an entry that remains, because a group has not acknowledged it.
const KEPT: i64 = 2;

/// The highest number of deliveries. `XNACK FATAL` sets it.
pub(super) const DELIVERIES_MAX: u64 = i64::MAX.unsigned_abs();

/// The policy that an option names, in lower case.
pub(super) fn to_references(option: &str) -> Option<References> {
    match option {
        "keepref" => Some(References::Keep),
        "delref" => Some(References::Delete),
        "acked" => Some(References::Respect),
        _ => None,
    }
}

/// Removes `number id ...` from the start of `rest`, and returns the ids. `errors` has the texts for an
/// invalid number, and for too few ids.
fn take_ids<'a>(rest: &mut &'a [&'a [u8]], errors: [&str; 2]) -> Result<&'a [&'a [u8]], CommandError> {
    let count = rest.split_off_first().and_then(|count| to_usize(to_integer(count).ok()?));
    let count = count.filter(|count| *count > 0).ok_or_else(|| CommandError::new(errors[0]))?;
    rest.split_off(..count).ok_or_else(|| CommandError::new(errors[1]))
}

fn to_ids(words: &[&[u8]]) -> Result<Vec<StreamId>, CommandError> {
    words.iter().map(|word| to_id(word, 0)).collect()
}

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS number id ...`
pub(super) fn delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    delete_entries(store, args, None)
}

/// `XACKDEL key group [KEEPREF | DELREF | ACKED] IDS number id ...`
pub(super) fn acknowledge_and_delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    delete_entries(store, args, Some(args[1]))
}

/// Deletes entries. With a `group`, only those that are pending in it, after acknowledging them.
fn delete_entries(store: &mut Keyspace, args: &Arguments<'_>, group: Option<&[u8]>) -> Outcome {
    let stream = stream_of(store, args)?;
    let (mut references, mut ids, mut rest) = (None, None, args.from(1 + usize::from(group.is_some())));
    while let Some(option) = rest.split_off_first() {
        let option = to_option(option);
        match to_references(&option) {
            Some(policy) if references.is_none() => references = Some(policy),
            _ if option == "ids" && !rest.is_empty() => {
                let errors = [
                    "Number of IDs must be a positive integer",
                    "The `numids` parameter must match the number of arguments",
                ];
                ids = Some(take_ids(&mut rest, errors)?);
            }
            _ => return Err(CommandError::syntax()),
        }
    }
    let ids = ids.ok_or_else(|| CommandError::new("IDS option is required"))?;
    let exists = |stream: &&Stream| group.is_none_or(|group| stream.groups().get(group).is_some());
    let Some(len_before) = stream.filter(exists).map(Stream::len) else {
        return Ok(Value::Array(vec![Value::Integer(NOT_FOUND); ids.len()]));
    };
    let (key, ids) = (args.key(0)?, to_ids(ids)?);
    let delete = |stream: &mut Stream, id: StreamId| {
        if group.is_some_and(|group| stream.change_group(group, |it| it.acknowledge(id)) != Some(true)) {
            NOT_FOUND
        } else if !stream.release_references(id, references.unwrap_or_default()) {
            KEPT
        } else if stream.remove(id) || group.is_some() {
            DELETED
        } else {
            NOT_FOUND
        }
    };
    let (replies, len) = store.change(&key, |stream: &mut Stream| {
        let is_kept = references.unwrap_or_default() == References::Keep;
        searches::count_references(ids.len(), if is_kept { 0 } else { stream.groups().len() });
        (ids.iter().map(|id| Value::Integer(delete(stream, *id))).collect(), stream.len())
    })?;
    if len < len_before {
        store.notify(&key, "xdel");
    }
    Ok(Value::Array(replies))
}

/// `XNACK key group SILENT|FAIL|FATAL IDS number id ... [RETRYCOUNT count] [FORCE]`
pub(super) fn release(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    if stream_of(store, args)?.and_then(|stream| stream.groups().get(args[1])).is_none() {
        return Err(no_group(args[0], args[1], ""));
    }
    let of_mode: fn(u64) -> u64 = match &*to_option(args[2]) {
        "silent" => |deliveries| deliveries.saturating_sub(1),
        "fail" => |deliveries| deliveries,
        "fatal" => |_| DELIVERIES_MAX,
        _ => return Err(CommandError::new("mode must be SILENT, FAIL, or FATAL")),
    };
    let (mut ids, mut retries, mut is_forced, mut rest) = (None, None, false, args.from(3));
    while let Some(option) = rest.split_off_first() {
        match (&*to_option(option), rest) {
            ("ids", [_, ..]) => {
                let errors = ["numids must be a positive integer", "number of IDs doesn't match numids"];
                ids = Some(take_ids(&mut rest, errors)?);
            }
            ("force", _) => is_forced = true,
            ("retrycount", [count, after @ ..]) => {
                let invalid = |_| CommandError::new("Invalid RETRYCOUNT value, must be >= 0");
                (retries, rest) = (Some(u64::try_from(to_integer(count)?).map_err(invalid)?), after);
            }
            _ => return Err(CommandError::new(&format!("Unrecognized XNACK option '{}'", quote(option)))),
        }
    }
    let ids = to_ids(ids.ok_or_else(|| CommandError::new("syntax error, expected IDS keyword"))?)?;
    searches::count_deliveries(ids.len());
    let version = store.version();
    let release = |stream: &mut Stream, id: StreamId| {
        let is_added = is_forced && stream.get(id).is_some();
        let released = stream.change_group(args[1], |group| {
            group.keep_order(version);
            let deliveries = group.pending(id).map(|pending| pending.deliveries).or(is_added.then_some(0));
            deliveries.map(|before| group.release(id, retries.unwrap_or_else(|| of_mode(before))))
        });
        released.flatten().is_some()
    };
    let count = store
        .change(&args.key(0)?, |stream: &mut Stream| ids.iter().filter(|id| release(stream, **id)).count())?;
    Ok(Value::count(count))
}
