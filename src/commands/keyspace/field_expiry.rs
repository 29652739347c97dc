//! Expiry times of the fields of a hash, as in Redis 7.4.

use quorate_base::portable::to_usize;
use quorate_store::{
    ClusterTime, Collection, Entry, ExpiringHash, Expiry, Hash, Key, Keyspace, Object, Value,
};

use super::expiry::{
    Condition, NO_EXPIRY, NO_KEY, TimeBase, Unit, expiry_time, invalid_time, milliseconds_until,
};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "hexpire" -6 [WRITE DENYOOM FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Sets the expiry time of fields in seconds from now."
        syntax "key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        => Run::Write(|store, args| expire(store, args, Unit::Seconds, TimeBase::Now));
    "hpexpire" -6 [WRITE DENYOOM FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Sets the expiry time of fields in milliseconds from now."
        syntax "key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        => Run::Write(|store, args| expire(store, args, Unit::Milliseconds, TimeBase::Now));
    "hexpireat" -6 [WRITE DENYOOM FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Sets the expiry time of fields as Unix time in seconds."
        syntax "key unix-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        => Run::Write(|store, args| expire(store, args, Unit::Seconds, TimeBase::Epoch));
    "hpexpireat" -6 [WRITE DENYOOM FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Sets the expiry time of fields as Unix time in milliseconds."
        syntax "key unix-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]"
        => Run::Write(|store, args| expire(store, args, Unit::Milliseconds, TimeBase::Epoch));
    "hpersist" -5 [WRITE FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Removes the expiry times of fields."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Write(hpersist);
    "httl" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the remaining time to live of fields in seconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Seconds, TimeBase::Now));
    "hpttl" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the remaining time to live of fields in milliseconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Milliseconds, TimeBase::Now));
    "hexpiretime" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the expiry times of fields as Unix time in seconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Seconds, TimeBase::Epoch));
    "hpexpiretime" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the expiry times of fields as Unix time in milliseconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Milliseconds, TimeBase::Epoch));
};

/// The reply of HEXPIRE for a field whose expiry time does not meet the condition, such as NX.
const NOT_MET: i64 = 0;

/// The reply of HEXPIRE for a field whose expiry time was set. HPERSIST returns it after removing the time.
const SET: i64 = 1;

/// The reply of HEXPIRE for a field that was deleted, because the new expiry time has passed already.
const DELETED: i64 = 2;

/// Parses `FIELDS number field ...`, and returns the names of the fields.
fn to_fields<'a>(arguments: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], CommandError> {
    let [name, count, fields @ ..] = arguments else { return Err(CommandError::syntax()) };
    if to_option(name) != "fields" {
        let text = "Mandatory argument FIELDS is missing or not at the right position";
        return Err(CommandError::new(text));
    }
    let count = to_integer(count).ok().and_then(to_usize);
    let count = count.filter(|count| *count > 0);
    let count = count.ok_or_else(|| CommandError::new("Parameter `numFields` should be greater than 0"))?;
    if count != fields.len() {
        let text = "The `numfields` parameter must match the number of arguments";
        return Err(CommandError::new(text));
    }
    Ok(fields)
}

/// The replies for all fields if the key does not exist.
fn no_key(fields: &[&[u8]]) -> Outcome {
    Ok(Value::Array(vec![Value::Integer(NO_KEY); fields.len()]))
}

/// `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS number field ...` and its variants.
fn expire(store: &mut Keyspace, args: &Arguments<'_>, unit: Unit, base: TimeBase) -> Outcome {
    let number = args.integer(1)?;
    if number < 0 {
        return Err(CommandError::new("invalid expire time, must be >= 0"));
    }
    let time = expiry_time(args.command, number, unit, base, store)?.time;
    if time >= ExpiringHash::TIME_MAX {
        return Err(invalid_time(args.command));
    }
    let has_condition = matches!(&*to_option(args[2]), "nx" | "xx" | "gt" | "lt");
    let (options, rest) = args[2..].split_at(usize::from(has_condition));
    let (condition, fields) = (Condition::parse(options)?, to_fields(rest)?);
    let (key, clock) = (args.key(0)?, store.clock());
    if store.collection::<Hash>(&key)?.is_none() {
        return no_key(fields);
    }
    // First determine which fields will change, without changing them.
    let reply = |field: &&[u8]| match expiry_of(store, &key, field) {
        Err(NO_KEY) => NO_KEY,
        expiry if condition.is_met(expiry.ok(), time) => SET,
        _ => NOT_MET,
    };
    let replies: Vec<i64> = fields.iter().map(reply).collect();
    // If no field changes, return before the hash is converted: WATCH would count the conversion as a change.
    if !replies.contains(&SET) {
        return Ok(Value::Array(replies.into_iter().map(Value::Integer).collect()));
    }
    make_expiring(store, &key);
    let set = |hash: &mut ExpiringHash, field: &[u8]| {
        if !hash.fields().contains(field) {
            NO_KEY
        } else if !condition.is_met(hash.expires_at(field), time) {
            NOT_MET
        } else if time <= clock {
            hash.remove(field);
            DELETED
        } else {
            hash.expire(field, time);
            SET
        }
    };
    let set_all = |hash: &mut ExpiringHash| {
        fields.iter().map(|field| Value::Integer(set(hash, field))).collect::<Vec<_>>()
    };
    Ok(Value::Array(store.change(&key, set_all)?))
}

/// Converts a plain hash to one whose fields can expire.
fn make_expiring(store: &mut Keyspace, key: &Key) {
    let is_plain = |entry: &Entry| matches!(entry.value(), Object::Hash(_));
    if store.get(key).is_some_and(is_plain)
        && let Some(entry) = store.take(key)
    {
        let expiry = entry.expires_at().map_or(Expiry::Never, Expiry::At);
        if let Object::Hash(hash) = entry.into_value() {
            store.put(key.clone(), ExpiringHash::from(hash).into_object(), expiry);
        }
    }
}

/// Removes the expiry times of fields. HSET and HDEL call this first: they only change the [`Hash`] inside of
/// an [`ExpiringHash`], which does not contain the expiry times.
pub(super) fn persist<'a>(
    store: &mut Keyspace,
    key: &Key,
    fields: impl Iterator<Item = &'a [u8]>,
) -> Result<(), CommandError> {
    if store.get(key).is_some_and(|entry| matches!(entry.value(), Object::ExpiringHash(_))) {
        store.change(key, |hash: &mut ExpiringHash| {
            fields.for_each(|field| {
                hash.persist(field);
            });
        })?;
    }
    Ok(())
}

/// The expiry time of a field. If there is none, the error is the reply of HTTL: `NO_KEY` if the field does
/// not exist, or `NO_EXPIRY`.
fn expiry_of(store: &Keyspace, key: &Key, field: &[u8]) -> Result<ClusterTime, i64> {
    let value = store.get(key).map(Entry::value);
    if !value.and_then(Hash::of).is_some_and(|hash| hash.contains(field)) {
        return Err(NO_KEY);
    }
    value.and_then(ExpiringHash::of).and_then(|hash| hash.expires_at(field)).ok_or(NO_EXPIRY)
}

/// `HPERSIST key FIELDS number field ...`
fn hpersist(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, fields) = (args.key(0)?, to_fields(&args[1..])?);
    if store.collection::<Hash>(&key)?.is_none() {
        return no_key(fields);
    }
    let mut replies = Vec::with_capacity(fields.len());
    for field in fields {
        let expiry = expiry_of(store, &key, field);
        persist(store, &key, std::iter::once(*field))?;
        replies.push(Value::Integer(expiry.err().unwrap_or(SET)));
    }
    Ok(Value::Array(replies))
}

/// `HTTL key FIELDS number field ...` and its variants.
fn ttl(store: &Keyspace, args: &Arguments<'_>, unit: Unit, base: TimeBase) -> Outcome {
    let (key, fields) = (args.key(0)?, to_fields(&args[1..])?);
    if store.collection::<Hash>(&key)?.is_none() {
        return no_key(fields);
    }
    let number = |time| {
        let milliseconds = milliseconds_until(store, time, base);
        // As in Redis, HTTL rounds up, but TTL rounds to the nearest second.
        let number = if unit == Unit::Seconds { milliseconds.div_ceil(1000) } else { milliseconds };
        i64::try_from(number).unwrap_or(i64::MAX)
    };
    let reply = |field: &&[u8]| expiry_of(store, &key, field).map_or_else(|reply| reply, number);
    Ok(Value::Array(fields.iter().map(|field| Value::Integer(reply(field))).collect()))
}
