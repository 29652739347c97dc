//! Hashes: fields with values.

use std::collections::BTreeSet;

use quorate_store::{EntryRef, Hash, Key, Keyspace, LISTED_MAX, Name, Rule, Value};
use quorate_wire::resp::number::{IntegerText, parse_i64, write_i64};

use super::field_expiry;
use super::live_fields::LiveFields;
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::collections::{Scan, Shape, random_positions, reply, reply_strings, to_random_options};
use crate::keyspace::string::decimal::Number;
use crate::keyspace::{events, work};
use crate::properties::ScriptWork;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "hset" -4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "2.0.0" "O(N) with N fields"
        "Sets fields of a hash. Returns the number of new fields."
        syntax "key field value [field value ...]"
        => Run::Write(|store, args| set(store, args).map(Value::count));
    "hmset" -4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RW_UPDATE),
        "hash" "2.0.0" "O(N) with N fields"
        "Sets fields of a hash."
        syntax "key field value [field value ...]"
        => Run::Write(|store, args| set(store, args).map(|_| Value::Okay));
    "hsetnx" 4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RW_INSERT),
        "hash" "2.0.0" "O(1)"
        "Sets a field of a hash if the field does not exist."
        syntax "key field value"
        => Run::Write(setnx);
    "hget" 3 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.0.0" "O(1)"
        "Returns the value of a field."
        syntax "key field"
        => Run::Read(get);
    "hmget" -3 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.0.0" "O(N) with N fields requested"
        "Returns the values of several fields."
        syntax "key field [field ...]"
        => Run::Read(mget);
    "hgetall" 2 [READONLY VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.0.0" "O(N) with N fields"
        "Returns all fields and values of a hash."
        syntax "key"
        => Run::Read(|store, args| all(store, args, Shape::Map, |field, value| [field, value.into()])),
        work: |store, args| work::of_all(store, args, 2 * work::COPY),
        tips: &[tips::VARYING_ORDER];
    "hkeys" 2 [READONLY VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.0.0" "O(N) with N fields"
        "Returns all fields of a hash."
        syntax "key"
        => Run::Read(|store, args| all(store, args, Shape::Array, |field, _| [field])),
        work: |store, args| work::of_all(store, args, work::COPY),
        tips: &[tips::VARYING_ORDER];
    "hvals" 2 [READONLY VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.0.0" "O(N) with N fields"
        "Returns all values of a hash."
        syntax "key"
        => Run::Read(|store, args| all(store, args, Shape::Array, |_, value| [value.into()])),
        work: |store, args| work::of_all(store, args, work::COPY),
        tips: &[tips::VARYING_ORDER];
    "hlen" 2 [READONLY FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RO),
        "hash" "2.0.0" "O(1)"
        "Returns the number of fields of a hash."
        syntax "key"
        => Run::Read(length);
    "hexists" 3 [READONLY FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RO),
        "hash" "2.0.0" "O(1)"
        "Returns whether a field exists."
        syntax "key field"
        => Run::Read(|store, args| Ok(Value::flag(value_of(store, args)?.is_some())));
    "hstrlen" 3 [READONLY FAST VERSION_4] [HASH] Keys::One(usage::RO),
        "hash" "3.2.0" "O(1)"
        "Returns the length of the value of a field."
        syntax "key field"
        => Run::Read(|store, args| Ok(Value::count(value_of(store, args)?.map_or(0, <[u8]>::len))));
    "hdel" -3 [WRITE FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RW_DELETE),
        "hash" "2.0.0" "O(N) with N fields to delete"
        "Deletes fields of a hash."
        syntax "key field [field ...]"
        => Run::Write(delete);
    "hincrby" 4 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [HASH] Keys::One(usage::RW_ACCESS_UPDATE),
        "hash" "2.0.0" "O(1)"
        "Increments the integer value of a field."
        syntax "key field increment"
        => Run::Write(incrby);
    "hincrbyfloat" 4 [WRITE DENYOOM FAST VERSION_4] [HASH] Keys::One(usage::RW_ACCESS_UPDATE),
        "hash" "2.6.0" "O(1)"
        "Increments the floating-point value of a field."
        syntax "key field increment"
        => Run::Write(incrbyfloat);
    "hrandfield" -2 [READONLY NEEDS_ENTRY VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "6.2.0" "O(N) with N fields returned"
        "Returns random fields of a hash."
        syntax "key [count [WITHVALUES]]"
        => Run::Read(random_field),
        work: work::of_field_sample,
        tips: &[tips::VARYING_OUTPUT];
    "hscan" -3 [READONLY VERSION_4] [HASH] Keys::One(usage::RO_ACCESS),
        "hash" "2.8.0" "O(1) for a call, O(N) for all N fields"
        "Iterates over the fields of a hash, some with each call."
        syntax "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
        => Run::Read(scan),
        script_work: ScriptWork::Scan,
        tips: &[tips::VARYING_OUTPUT];
};

/// The value of the field that the second argument names.
fn value_of<'a>(store: &'a Keyspace, args: &Arguments<'_>) -> Result<Option<&'a [u8]>, CommandError> {
    Ok(LiveFields::of(store, &args.key(0)?)?.and_then(|hash| hash.get(args[1])))
}

/// `HSET key field value ...`. Returns the number of new fields.
fn set(store: &mut Keyspace, args: &Arguments<'_>) -> Result<usize, CommandError> {
    if args.len().is_multiple_of(2) {
        return Err(CommandError::wrong_arity(args.command));
    }
    args.check_values(1)?;
    let (pairs, _) = args[1..].as_chunks::<2>();
    let version = store.version();
    let insert = |hash: &mut Hash| {
        pairs.iter().filter(|[field, value]| Hash::insert(hash, field, value, version)).count()
    };
    let key = args.key(0)?;
    // As in Redis, a field that is set does not expire any more.
    field_expiry::persist(store, &key, pairs.iter().map(|[field, _]| *field))?;
    let count = store.change(&key, insert)?;
    store.notify_fields(&key, "hset", pairs.iter().map(|[field, _]| field));
    Ok(count)
}

/// `HSETNX key field value`
fn setnx(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (field, value, version) = (args.value(1)?, args.value(2)?, store.version());
    let insert_new =
        |hash: &mut Hash| !hash.view().contains(field) && Hash::insert(hash, field, value, version);
    let is_new = store.change(&args.key(0)?, insert_new)?;
    if is_new {
        events::emit_field(store, args, "hset");
    }
    Ok(Value::flag(is_new))
}

/// `HGET key field`
fn get(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(value_of(store, args)?.map_or(Value::Nil, Value::bytes))
}

/// `HLEN key`
fn length(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::count(LiveFields::of(store, &args.key(0)?)?.map_or(0, LiveFields::len)))
}

/// `HMGET key field ...`
fn mget(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let hash = LiveFields::of(store, &args.key(0)?)?;
    let value = |field: &&[u8]| hash.and_then(|hash| hash.get(field)).map_or(Value::Nil, Value::bytes);
    reply(args[1..].iter().map(value)).map(Value::Array)
}

/// For HGETALL, HKEYS and HVALS: visits all fields of a hash. `choose` receives the name and the value of a
/// field, and returns what the reply contains: one of them, or both.
fn all<'a, const N: usize>(
    store: &'a Keyspace,
    args: &Arguments<'_>,
    shape: Shape,
    choose: impl Fn(Name<'a>, &'a [u8]) -> [Name<'a>; N],
) -> Outcome {
    let Some(hash) = LiveFields::of(store, &args.key(0)?)? else { return Ok(shape.of(Vec::new())) };
    reply_strings(shape, || N * hash.len(), hash.iter().flat_map(|(field, value)| choose(field, value)))
}

/// `HDEL key field ...`
fn delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    delete_fields(store, &args.key(0)?, &args[1..]).map(Value::count)
}

/// Deletes fields, with their event. Returns the number of those that existed.
pub(in crate::keyspace) fn delete_fields(
    store: &mut Keyspace,
    key: &Key,
    fields: &[&[u8]],
) -> Result<usize, CommandError> {
    let mut deleted = Vec::new();
    if store.records_fields()
        && let Some(hash) = store.peek(key).and_then(EntryRef::collection::<Hash>)
    {
        let mut seen = BTreeSet::new();
        deleted.extend(fields.iter().filter(|field| hash.contains(field) && seen.insert(**field)));
    }
    field_expiry::persist(store, key, fields.iter().copied())?;
    let count = store.change(key, |hash: &mut Hash| hash.remove_all(fields))?;
    if count > 0 {
        store.notify_fields::<&[u8]>(key, "hdel", deleted);
    }
    Ok(count)
}

/// `HINCRBY key field increment`
fn incrby(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (field, increment, version) = (args.value(1)?, args.integer(2)?, store.version());
    let number = value_of(store, args)?.map_or(Some(0), parse_i64);
    let number = number.ok_or_else(|| CommandError::new("hash value is not an integer"))?;
    let sum = number.checked_add(increment);
    let sum = sum.ok_or_else(|| CommandError::new("increment or decrement would overflow"))?;
    store.change(&args.key(0)?, |hash: &mut Hash| {
        Hash::insert(hash, field, write_i64(sum, &mut IntegerText::default()), version)
    })?;
    events::emit_field(store, args, "hincrby");
    Ok(Value::Integer(sum))
}

/// `HINCRBYFLOAT key field increment`
fn incrbyfloat(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (field, version) = (args.value(1)?, store.version());
    let increment = Number::parse(args[2]).ok_or_else(|| CommandError::new("value is not a valid float"))?;
    // Release 0.2.0 replies with one of the errors below. All nodes must compute the same reply, so Redis'
    // error is only used when all of them are upgraded.
    if increment == Number::Infinite && version.has(Rule::Redis7ArgumentChecks) {
        return Err(CommandError::new("value is NaN or Infinity"));
    }
    let number = Number::parse(value_of(store, args)?.unwrap_or(b"0"));
    let number = number.ok_or_else(|| CommandError::new("hash value is not a float"))?;
    let sum = number.checked_add(increment);
    let sum = sum.ok_or_else(|| CommandError::new("increment would produce NaN or Infinity"))?.to_string();
    store.change(&args.key(0)?, |hash: &mut Hash| Hash::insert(hash, field, sum.as_bytes(), version))?;
    events::emit_field(store, args, "hincrbyfloat");
    Ok(Value::Bytes(sum.into()))
}

/// `HRANDFIELD key [count [WITHVALUES]]`
fn random_field(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (count, with_values) = to_random_options(store, args, "withvalues")?;
    let hash = LiveFields::of(store, &args.key(0)?)?;
    let Some(hash) = hash else { return Ok(count.map_or(Value::Nil, |_| Value::Array(vec![]))) };
    let live = hash.positions();
    let field_at = |at: usize| {
        let at = live.as_ref().map_or(at, |live| live[at]);
        hash.stored.range(at..at + 1).next().expect("the position exists")
    };
    let mut positions = random_positions(store.random(), hash.len(), count.unwrap_or(1));
    if count.is_none() {
        return Ok(positions.next().map_or(Value::Nil, |at| Value::bytes(&field_at(at).0)));
    }
    if !with_values {
        return reply(positions.map(|at| Value::bytes(&field_at(at).0))).map(Value::Array);
    }
    reply(positions.map(field_at).flat_map(|(field, value)| [&*field, value].map(Value::bytes)))
        .map(Value::Pairs)
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
fn scan(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some((scan, hash)) = Scan::begin::<Hash>(store, args, Some("novalues"))? else {
        return Scan::nothing();
    };
    let live = LiveFields::of(store, &args.key(0)?)?.expect("it was found above");
    let value = |value: &[u8]| scan.has_values.then(|| Value::bytes(value));
    if scan.takes_all(hash.len(), LISTED_MAX, hash.bytes()) {
        return scan.run_all(live.iter().map(|(name, bytes)| (name, value(bytes))));
    }
    let iterate = |from| hash.iter_from(from).map(|(hash, name, bytes)| (hash, name, value(bytes)));
    scan.run_without(hash.len(), iterate, |name| live.has_expired(name))
}
