//! Expiry times of the fields of a hash, and commands that change fields together with them.

use std::collections::BTreeSet;

use quorate_base::portable::to_usize;
use quorate_store::{
    ClusterTime, Collection, EntryRef, ExpiringHash, Expiry, Hash, Key, Keyspace, Object, ObjectType, Rule,
    Value,
};

use super::field_options::{FieldOptions, to_condition_and_fields, to_time};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::collections::reply_within;
use crate::keyspace::generic::expiry::{Condition, NO_EXPIRY, NO_KEY, TimeBase, Unit, milliseconds_until};
use crate::properties::WhenFull;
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
    "hsetex" -6 [WRITE DENYOOM FAST VERSION_6 SHORT_REPLY] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "8.0.0" "O(N) with N fields"
        "Sets fields of a hash; options add a condition or an expiry time."
        syntax "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT \
                unix-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]"
        => Run::Write(hsetex);
    "hgetex" -5 [WRITE NEEDS_ROOM FAST VERSION_6] [HASH] Keys::One(usage::RW_ACCESS_UPDATE),
        "hash" "8.0.0" "O(N) with N fields"
        "Returns the values of fields and may change their expiry times."
        syntax "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST] \
                FIELDS numfields field [field ...]"
        => Run::Write(hgetex),
        when_full: WhenFull::Metadata;
    "hgetdel" -5 [WRITE NEEDS_ROOM FAST VERSION_6] [HASH] Keys::One(usage::RW_ACCESS_DELETE),
        "hash" "8.0.0" "O(N) with N fields"
        "Returns the values of fields and deletes the fields."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Write(hgetdel);
    "hpersist" -5 [WRITE FAST VERSION_4] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "7.4.0" "O(N) with N fields"
        "Removes the expiry times of fields."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Write(hpersist),
        when_full: WhenFull::Metadata;
    "httl" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the remaining time to live of fields in seconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Seconds, TimeBase::Now)),
        tips: &[tips::VARYING_OUTPUT];
    "hpttl" -5 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "7.4.0" "O(N) with N fields"
        "Returns the remaining time to live of fields in milliseconds."
        syntax "key FIELDS numfields field [field ...]"
        => Run::Read(|store, args| ttl(store, args, Unit::Milliseconds, TimeBase::Now)),
        tips: &[tips::VARYING_OUTPUT];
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
fn to_fields<'a>(store: &Keyspace, arguments: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], CommandError> {
    let [name, count, fields @ ..] = arguments else { return Err(CommandError::syntax()) };
    if to_option(name) != "fields" {
        let text = "Mandatory argument FIELDS is missing or not at the right position";
        return Err(CommandError::new(text));
    }
    let count = to_integer(count).ok().and_then(to_usize);
    let count = count.filter(|count| *count > 0);
    let invalid = match store.version().has(Rule::Redis8ArgumentChecks) {
        true => "Number of fields must be a positive integer",
        false => "Parameter `numFields` should be greater than 0",
    };
    let count = count.ok_or_else(|| CommandError::new(invalid))?;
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
    check_type(store, args)?;
    let time = to_time(store, args.command, args[1], unit, base)?;
    let (condition, fields) = if store.version().has(Rule::Redis8Options) {
        to_condition_and_fields(args.from(2))?
    } else {
        let has_condition = matches!(&*to_option(args[2]), "nx" | "xx" | "gt" | "lt");
        let (options, rest) = args[2..].split_at(usize::from(has_condition));
        (Condition::parse(options)?, to_fields(store, rest)?)
    };
    let key = args.key(0)?;
    if store.collection::<Hash>(&key)?.is_none() {
        return no_key(fields);
    }
    let replies = expire_fields(store, &key, fields, &condition, time)?;
    Ok(Value::Array(replies.into_iter().map(Value::Integer).collect()))
}

/// From cluster version 6 on, a wrong type is reported before invalid arguments, as in Redis.
fn check_type(store: &Keyspace, args: &Arguments<'_>) -> Result<(), CommandError> {
    if store.version().has(Rule::Redis8ArgumentChecks) {
        store.collection::<Hash>(&args.key(0)?)?;
    }
    Ok(())
}

/// Sets the expiry time of the fields that meet a condition. Returns the reply of HEXPIRE for each field.
fn expire_fields(
    store: &mut Keyspace,
    key: &Key,
    fields: &[&[u8]],
    condition: &Condition,
    time: ClusterTime,
) -> Result<Vec<i64>, CommandError> {
    let clock = store.clock();
    // First determine which fields will change, without changing them.
    let reply = |field: &&[u8]| match expiry_of(store, key, field) {
        Err(NO_KEY) => NO_KEY,
        expiry if condition.is_met(expiry.ok(), time) => SET,
        _ => NOT_MET,
    };
    let replies: Vec<i64> = fields.iter().map(reply).collect();
    // If no field changes, return before the hash is converted: WATCH would count the conversion as a change.
    if !replies.contains(&SET) {
        return Ok(replies);
    }
    make_expiring(store, key);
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
    let replies: Vec<i64> =
        store.change(key, |hash: &mut ExpiringHash| fields.iter().map(|field| set(hash, field)).collect())?;
    let changed = fields.iter().zip(&replies).filter(|(_, reply)| [SET, DELETED].contains(reply));
    store.notify_fields(key, if time <= clock { "hdel" } else { "hexpire" }, changed.map(|(field, _)| field));
    Ok(replies)
}

/// `HSETEX key [option ...] FIELDS number field value ...`: sets all fields, or none.
fn hsetex(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let FieldOptions { fields, expiry, fields_exist, key_exists } = FieldOptions::parse(store, args, true)?;
    args.check_values(1)?;
    let (key, (pairs, _)) = (args.key(0)?, fields.as_chunks::<2>());
    let (hash, names): (_, Vec<&[u8]>) =
        (store.collection::<Hash>(&key)?, fields.iter().copied().step_by(2).collect());
    let exists = |field: &[u8]| hash.is_some_and(|hash| hash.contains(field));
    if key_exists.is_some_and(|wanted| wanted != hash.is_some())
        || fields_exist.is_some_and(|wanted| names.iter().any(|field| exists(field) != wanted))
    {
        return Ok(Value::flag(false));
    }
    if expiry.is_none() {
        persist(store, &key, names.iter().copied())?;
    }
    let version = store.version();
    store.change(&key, |hash: &mut Hash| {
        for [field, value] in pairs {
            Hash::insert(hash, field, value, version);
        }
    })?;
    store.notify_fields(&key, "hset", &names);
    if let Some(Expiry::At(time)) = expiry {
        expire_fields(store, &key, &names, &Condition::default(), time)?;
    }
    Ok(Value::flag(true))
}

/// `HGETEX key [option] FIELDS number field ...`
fn hgetex(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_type(store, args)?;
    let (key, FieldOptions { fields, expiry, .. }) = (args.key(0)?, FieldOptions::parse(store, args, false)?);
    let deletes = matches!(expiry, Some(Expiry::At(time)) if time <= store.clock());
    let values = values_of(store, args, fields, deletes)?;
    match expiry {
        Some(Expiry::At(time)) => drop(expire_fields(store, &key, fields, &Condition::default(), time)?),
        Some(_) => drop(persist_fields(store, &key, fields)?),
        None => {}
    }
    Ok(Value::Array(values))
}

/// `HGETDEL key FIELDS number field ...`
fn hgetdel(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_type(store, args)?;
    let (key, fields) = (args.key(0)?, to_fields(store, &args[1..])?);
    let values = values_of(store, args, fields, true)?;
    if values.iter().any(|value| *value != Value::Nil) {
        super::hashes::delete_fields(store, &key, fields)?;
    }
    Ok(Value::Array(values))
}

/// The values of fields before a command changes them. If it `deletes` them, a repeated field is missing.
fn values_of(
    store: &Keyspace,
    args: &Arguments<'_>,
    fields: &[&[u8]],
    deletes: bool,
) -> Result<Vec<Value>, CommandError> {
    let (hash, mut returned) = (store.collection::<Hash>(&args.key(0)?)?, BTreeSet::new());
    let values = fields.iter().map(|field| {
        let value = hash.and_then(|hash| hash.get(field)).filter(|_| !deletes || returned.insert(*field));
        value.map_or(Value::Nil, Value::bytes)
    });
    reply_within(args.reply_bytes_max, values)
}

/// Converts a plain hash to one whose fields can expire.
fn make_expiring(store: &mut Keyspace, key: &Key) {
    let is_plain = |entry: EntryRef<'_>| entry.object_type() == ObjectType::Hash;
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
pub(in crate::keyspace) fn persist<'a>(
    store: &mut Keyspace,
    key: &Key,
    fields: impl Iterator<Item = &'a [u8]>,
) -> Result<(), CommandError> {
    if store.get(key).is_some_and(|entry| entry.object_type() == ObjectType::ExpiringHash) {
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
    let entry = store.get(key).ok_or(NO_KEY)?;
    let has_expired = store.with_hidden_fields(entry).is_some_and(|it| it.has_expired(field, store.clock()));
    if has_expired || !entry.collection::<Hash>().is_some_and(|hash| hash.contains(field)) {
        return Err(NO_KEY);
    }
    entry.collection::<ExpiringHash>().and_then(|hash| hash.expires_at(field)).ok_or(NO_EXPIRY)
}

/// `HPERSIST key FIELDS number field ...`
fn hpersist(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_type(store, args)?;
    let (key, fields) = (args.key(0)?, to_fields(store, &args[1..])?);
    if store.collection::<Hash>(&key)?.is_none() {
        return no_key(fields);
    }
    persist_fields(store, &key, fields).map(Value::Array)
}

/// Removes the expiry times of fields. Returns the reply of HPERSIST for each field.
fn persist_fields(store: &mut Keyspace, key: &Key, fields: &[&[u8]]) -> Result<Vec<Value>, CommandError> {
    let mut replies = Vec::with_capacity(fields.len());
    for field in fields {
        let expiry = expiry_of(store, key, field);
        persist(store, key, std::iter::once(*field))?;
        replies.push(Value::Integer(expiry.err().unwrap_or(SET)));
    }
    if replies.contains(&Value::Integer(SET)) {
        let changed = fields.iter().zip(&replies).filter(|(_, reply)| **reply == Value::Integer(SET));
        store.notify_fields(key, "hpersist", changed.map(|(field, _)| field));
    }
    Ok(replies)
}

/// `HTTL key FIELDS number field ...` and its variants.
fn ttl(store: &Keyspace, args: &Arguments<'_>, unit: Unit, base: TimeBase) -> Outcome {
    check_type(store, args)?;
    let (key, fields) = (args.key(0)?, to_fields(store, &args[1..])?);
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
