//! Strings and counters.

use std::ops::Range;

use quorate_base::limits::{LCS_BYTES_MAX, LCS_PAIRS_MAX_V3};
use quorate_base::portable::to_usize;
use quorate_store::{Bytes, Expiry, Key, Keyspace, Object, Rule, Value};
use quorate_wire::resp::number::{IntegerText, parse_i64, write_i64};

use super::decimal::Number;
use super::options::{Comparison, Condition, Permitted, StringOptions};
use crate::arguments::{Arguments, to_integer, to_option, to_pairs};
use crate::error::CommandError;
use crate::help::tips;
use crate::keyspace::collections::check_size;
use crate::keyspace::events;
use crate::keyspace::generic::expiry::{TimeBase, Unit, expiry_time};
use crate::properties::{ScriptWork, WhenFull};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "get" 2 [READONLY FAST] [STRING] Keys::One(usage::RO_ACCESS),
        "string" "1.0.0" "O(1)"
        "Returns the value of a key."
        syntax "key"
        => Run::Read(get);
    "set" -3 [WRITE DENYOOM SHORT_REPLY] [STRING] Keys::One(usage::RW_VARIABLE),
        "string" "1.0.0" "O(1)"
        "Sets the value of a key; options add a condition or an expiry time."
        syntax "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX \
                seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]"
        => Run::Write(set),
        unchanged: |store, args| needs_missing_key(store, args).then_some(Value::Nil),
        checks_first: |args| args.iter().skip(2).any(|option| option.eq_ignore_ascii_case(b"nx")),
        key_use: |args| if reads_value(args) { usage::RW_ACCESS_UPDATE } else { usage::OW_UPDATE },
        takes_lock: has_lock_options;
    "getex" -2 [WRITE FAST RETURNS_OLD_VALUE] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "6.2.0" "O(1)"
        "Returns the value of a key and may change its expiry time."
        syntax "key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]"
        => Run::Write(getex),
        when_full: WhenFull::Expiry;
    "getdel" 2 [WRITE FAST RETURNS_OLD_VALUE] [STRING] Keys::One(usage::RW_ACCESS_DELETE),
        "string" "6.2.0" "O(1)"
        "Returns the value of a key and deletes the key."
        syntax "key"
        => Run::Write(getdel);
    "getset" 3 [WRITE DENYOOM FAST RETURNS_OLD_VALUE] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "1.0.0" "O(1)"
        "Sets the value of a key and returns the old value."
        syntax "key value"
        => Run::Write(getset);
    "setnx" 3 [WRITE DENYOOM FAST SHORT_REPLY] [STRING] Keys::One(usage::OW_INSERT),
        "string" "1.0.0" "O(1)"
        "Sets the value of a key if the key does not exist."
        syntax "key value"
        => Run::Write(setnx),
        unchanged: |_, args| args.value(1).is_ok().then_some(Value::Integer(0));
    "setex" 4 [WRITE DENYOOM SHORT_REPLY] [STRING] Keys::One(usage::OW_UPDATE),
        "string" "2.0.0" "O(1)"
        "Sets the value of a key with an expiry time in seconds."
        syntax "key seconds value"
        => Run::Write(|store, args| set_with_expiry(store, args, Unit::Seconds));
    "psetex" 4 [WRITE DENYOOM SHORT_REPLY] [STRING] Keys::One(usage::OW_UPDATE),
        "string" "2.6.0" "O(1)"
        "Sets the value of a key with an expiry time in milliseconds."
        syntax "key milliseconds value"
        => Run::Write(|store, args| set_with_expiry(store, args, Unit::Milliseconds));
    "mget" -2 [READONLY FAST] [STRING] Keys::All(usage::RO_ACCESS),
        "string" "1.0.0" "O(N) with N keys"
        "Returns the values of several keys."
        syntax "key [key ...]"
        => Run::Read(mget),
        tips: &[tips::MULTI_SHARD];
    "mset" -3 [WRITE DENYOOM SHORT_REPLY] [STRING] Keys::Pairs(usage::OW_UPDATE),
        "string" "1.0.1" "O(N) with N keys"
        "Sets the values of several keys."
        syntax "key value [key value ...]"
        => Run::Write(mset),
        tips: &[tips::MULTI_SHARD, tips::ALL_SUCCEEDED];
    "msetnx" -3 [WRITE DENYOOM SHORT_REPLY] [STRING] Keys::Pairs(usage::OW_INSERT),
        "string" "1.0.1" "O(N) with N keys"
        "Sets the values of several keys if none of them exists."
        syntax "key value [key value ...]"
        => Run::Write(msetnx);
    "msetex" -4 [WRITE DENYOOM MOVABLEKEYS SHORT_REPLY] [STRING] Keys::Counted(usage::OW_UPDATE),
        "string" "8.4.0" "O(N) with N keys"
        "Sets the values of several keys; options add a condition or an expiry time."
        syntax "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT \
                unix-seconds | PXAT unix-milliseconds | KEEPTTL]"
        => Run::Write(msetex),
        tips: &[tips::MULTI_SHARD, tips::ALL_SUCCEEDED];
    "incr" 2 [WRITE DENYOOM FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "1.0.0" "O(1)"
        "Increments the integer value of a key by one."
        syntax "key"
        => Run::Write(|store, args| add(store, args, 1));
    "decr" 2 [WRITE DENYOOM FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "1.0.0" "O(1)"
        "Decrements the integer value of a key by one."
        syntax "key"
        => Run::Write(|store, args| add(store, args, -1));
    "incrby" 3 [WRITE DENYOOM FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "1.0.0" "O(1)"
        "Increments the integer value of a key."
        syntax "key increment"
        => Run::Write(incrby);
    "decrby" 3 [WRITE DENYOOM FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "1.0.0" "O(1)"
        "Decrements the integer value of a key."
        syntax "key decrement"
        => Run::Write(decrby);
    "incrbyfloat" 3 [WRITE DENYOOM FAST] [STRING] Keys::One(usage::RW_ACCESS_UPDATE),
        "string" "2.6.0" "O(1)"
        "Increments the floating-point value of a key."
        syntax "key increment"
        => Run::Write(incrbyfloat);
    "append" 3 [WRITE DENYOOM FAST] [STRING] Keys::One(usage::RW_INSERT),
        "string" "2.0.0" "O(N) with N bytes"
        "Appends bytes to the value of a key."
        syntax "key value"
        => Run::Write(append), appended: |args| args[1].len();
    "strlen" 2 [READONLY FAST SHORT_REPLY] [STRING] Keys::One(usage::RO),
        "string" "2.2.0" "O(1)"
        "Returns the length of a value."
        syntax "key"
        => Run::Read(strlen);
    "getrange" 4 [READONLY] [STRING] Keys::One(usage::RO_ACCESS),
        "string" "2.4.0" "O(N) with N bytes returned"
        "Returns a part of a value."
        syntax "key start end"
        => Run::Read(getrange);
    "substr" 4 [READONLY] [STRING] Keys::One(usage::RO_ACCESS),
        "string" "1.0.0" "O(N) with N bytes returned"
        "Returns a part of a value; the old name of GETRANGE."
        syntax "key start end"
        => Run::Read(getrange);
    "lcs" -3 [READONLY] [STRING] Keys::Two(usage::RO_ACCESS, usage::RO_ACCESS),
        "string" "7.0.0" "O(N*M) with N and M bytes"
        "Returns the longest common subsequence of two values."
        syntax "key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]"
        => Run::Read(lcs),
        script_work: ScriptWork::Pairs;
    "setrange" 4 [WRITE DENYOOM] [STRING] Keys::One(usage::RW_UPDATE),
        "string" "2.2.0" "O(N) with N bytes"
        "Overwrites a part of a value."
        syntax "key offset value"
        => Run::Write(setrange),
        padding: |args| usize::try_from(parse_i64(args[1])?).ok().filter(|_| !args[2].is_empty());
    "delex" -2 [WRITE FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_DELETE),
        "string" "8.4.0" "O(1)"
        "Deletes a key; options add a condition on its value."
        syntax "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]"
        => Run::Write(delex);
    "delifeq" 3 [WRITE FAST SHORT_REPLY] [STRING] Keys::One(usage::RW_ACCESS_DELETE),
        "string" "9.0.0" "O(1)"
        "Deletes a key if it has the given value."
        syntax "key value"
        => Run::Write(delifeq);
    "digest" 2 [READONLY FAST] [STRING] Keys::One(usage::RO_ACCESS),
        "string" "8.4.0" "O(N) with N bytes"
        "Returns the XXH3 hash of a value."
        syntax "key"
        => Run::Read(digest);
};

/// The string of a key as a reply; nil if the key does not exist.
fn value_of(store: &Keyspace, key: &Key) -> Outcome {
    Ok(store.string(key)?.map_or(Value::Nil, Value::bytes))
}

/// The string of a key. A key that does not exist counts as an empty string.
pub(in crate::keyspace) fn bytes_of<'a>(store: &'a Keyspace, key: &Key) -> Result<&'a [u8], CommandError> {
    Ok(store.string(key)?.unwrap_or_default())
}

fn get(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some(bytes) = store.string(&args.key(0)?)? else { return Ok(Value::Nil) };
    crate::limits::reply_room::check_string(bytes.len())?;
    Ok(Value::bytes(bytes))
}

/// Sets a key, with the events of SET.
#[inline]
fn put(store: &mut Keyspace, key: Key, value: Object, expiry: Expiry) {
    let names: &[&str] = if let Expiry::At(_) = expiry { &["set", events::EXPIRE] } else { &["set"] };
    events::put(store, key, value, expiry, names);
}

/// The options of SET.
const SET_OPTIONS: Permitted =
    Permitted { presence: true, comparison: true, get: true, keep_ttl: true, persist: false };

/// `SET key value [NX | XX | IFEQ v | IFNE v | IFDEQ digest | IFDNE digest] [GET]
/// [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn set(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    // Most requests have no options.
    if args.len() == 2 {
        put(store, args.key(0)?, args.value(1)?.into(), Expiry::Never);
        return Ok(Value::Okay);
    }
    set_with_options(store, args)
}

/// Executes SET with at least one option.
fn set_with_options(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let options = StringOptions::parse(args, 2, SET_OPTIONS, store)?;
    let (key, value) = (args.key(0)?, args.value(1)?);
    let expiry = options.expiry.unwrap_or(Expiry::Never);
    let old = options.get.then(|| value_of(store, &key)).transpose()?;
    let is_met = options.condition.is_met(store, &key)?;
    if is_met {
        // Check the size of the old value before it is replaced: after that, the reply must not fail.
        old.iter().try_for_each(|old| check_size(old, args.reply_bytes_max))?;
        put(store, key, value.into(), expiry);
    }
    Ok(old.unwrap_or(if is_met { Value::Okay } else { Value::Nil }))
}

/// Whether the options of SET return the old value of the key (`GET`), or compare it (`IFEQ` and similar).
fn reads_value(arguments: &[&[u8]]) -> bool {
    let options = arguments.iter().skip(2);
    let is_read = |option: &[u8]| {
        option.eq_ignore_ascii_case(b"get")
            || option.get(..2).is_some_and(|start| start.eq_ignore_ascii_case(b"if"))
    };
    options.copied().any(is_read)
}

/// Whether this SET has the option NX, but not GET. If its key exists, it changes nothing and returns nil.
/// `execute::unchanged` can then reply without a log entry.
fn needs_missing_key(store: &Keyspace, args: &Arguments<'_>) -> bool {
    let options = StringOptions::parse(args, 2, SET_OPTIONS, store);
    options.is_ok_and(|options| options.condition == Condition::IfAbsent && !options.get)
        && args.value(1).is_ok()
}

/// `GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]`
fn getex(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let options = StringOptions::parse(args, 1, Permitted { persist: true, ..Permitted::EXPIRY }, store)?;
    let key = args.key(0)?;
    let value = value_of(store, &key)?;
    // PERSIST does not change a key without an expiry time, so that transactions that watch it do not fail.
    let has_expiry = store.get(&key).is_some_and(|entry| entry.expires_at().is_some());
    if let Some(expiry) = options.expiry.filter(|expiry| *expiry != Expiry::Never || has_expiry) {
        // A time in the past deletes the key, so first check that the value can be returned.
        check_size(&value, args.reply_bytes_max)?;
        events::set_expiry(store, key, expiry);
    }
    Ok(value)
}

/// `GETDEL key`
fn getdel(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let value = value_of(store, &key)?;
    check_size(&value, args.reply_bytes_max)?;
    store.take(&key);
    Ok(value)
}

/// `GETSET key value`
fn getset(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, value) = (args.key(0)?, args.value(1)?);
    let old = value_of(store, &key)?;
    check_size(&old, args.reply_bytes_max)?;
    put(store, key, value.into(), Expiry::Never);
    Ok(old)
}

/// `SETNX key value`
fn setnx(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, value) = (args.key(0)?, args.value(1)?);
    let is_new = !store.contains(&key);
    if is_new {
        put(store, key, value.into(), Expiry::Never);
    }
    Ok(Value::flag(is_new))
}

/// `SETEX key seconds value`, `PSETEX key milliseconds value`
fn set_with_expiry(store: &mut Keyspace, args: &Arguments<'_>, unit: Unit) -> Outcome {
    let expiry = expiry_time(args.command, args.integer(1)?, unit, TimeBase::Now, store)?;
    put(store, args.key(0)?, args.value(2)?.into(), Expiry::At(expiry.if_positive()?));
    Ok(Value::Okay)
}

/// `MGET key ...`
fn mget(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (mut values, mut bytes) = (Vec::with_capacity(args.len()), 0);
    for key in args.many_keys(store.version())? {
        // As in Redis, the reply is nil for a key that is not a string.
        let string = store.string(&key).unwrap_or(None);
        crate::limits::reply_room::check_attempt(string.map_or(0, <[u8]>::len))?;
        let value = string.map_or(Value::Nil, Value::bytes);
        // MGET can name the same large key many times, so the size of the reply is limited.
        bytes += value.size();
        if crate::limits::allowance::exceeds(bytes, crate::limits::reply_room::bytes_max()) {
            return Err(CommandError::reply_too_long());
        }
        values.push(value);
    }
    Ok(Value::Array(values))
}

/// The arguments of MSET and MSETNX: `key value ...`.
fn pairs_of(store: &Keyspace, args: &Arguments<'_>) -> Result<Vec<(Key, Bytes)>, CommandError> {
    if !args.len().is_multiple_of(2) {
        return Err(CommandError::wrong_arity(args.command));
    }
    to_pairs(args, store.version())
}

/// Sets several keys, all with the same expiry time.
fn put_all(store: &mut Keyspace, pairs: Vec<(Key, Bytes)>, expiry: Expiry) {
    // In Redis, the order of these events differs from that of SET.
    let names: &[&str] = if let Expiry::At(_) = expiry { &[events::EXPIRE, "set"] } else { &["set"] };
    pairs.into_iter().for_each(|(key, value)| events::put(store, key, value.into(), expiry, names));
}

fn mset(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    put_all(store, pairs_of(store, args)?, Expiry::Never);
    Ok(Value::Okay)
}

fn msetnx(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let pairs = pairs_of(store, args)?;
    let are_new = !pairs.iter().any(|(key, _)| store.contains(key));
    if are_new {
        put_all(store, pairs, Expiry::Never);
    }
    Ok(Value::flag(are_new))
}

/// `MSETEX count key value ... [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn msetex(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let count = args.integer(0).ok().and_then(to_usize);
    let count = count.filter(|count| *count > 0 && *count <= usize::MAX / 2);
    let count = count.ok_or_else(|| CommandError::new("invalid numkeys value"))?;
    if args.len() - 1 < 2 * count {
        return Err(CommandError::new("wrong number of key-value pairs"));
    }
    let permitted = Permitted { presence: true, keep_ttl: true, ..Permitted::EXPIRY };
    let options = StringOptions::parse(args, 1 + 2 * count, permitted, store)?;
    let pairs = to_pairs(&args[1..=2 * count], store.version())?;
    let mut is_met = true;
    for (key, _) in &pairs {
        is_met &= options.condition.is_met(store, key)?;
    }
    if is_met {
        put_all(store, pairs, options.expiry.unwrap_or(Expiry::Never));
    }
    Ok(Value::flag(is_met))
}

/// `INCRBY key increment`
fn incrby(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    add(store, args, args.integer(1)?)
}

/// `DECRBY key decrement`
fn decrby(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let increment = args.integer(1)?.checked_neg();
    add(store, args, increment.ok_or_else(|| CommandError::new("decrement would overflow"))?)
}

/// Adds a number to the integer in a key, and returns the sum. A key that does not exist counts as 0.
fn add(store: &mut Keyspace, args: &Arguments<'_>, increment: i64) -> Outcome {
    let key = args.key(0)?;
    let number = store.string(&key)?.map_or(Some(0), parse_i64);
    let sum = number.ok_or_else(CommandError::not_an_integer)?.checked_add(increment);
    let sum = sum.ok_or_else(|| CommandError::new("increment or decrement would overflow"))?;
    store.change_string(key, |value| *value = write_i64(sum, &mut IntegerText::default()).into())?;
    events::emit(store, args, "incrby");
    Ok(Value::Integer(sum))
}

/// `INCRBYFLOAT key increment`
fn incrbyfloat(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let number = Number::parse(store.string(&key)?.unwrap_or(b"0"));
    let (Some(number), Some(increment)) = (number, Number::parse(args[1])) else {
        return Err(CommandError::new("value is not a valid float"));
    };
    let sum = number
        .checked_add(increment)
        .ok_or_else(|| CommandError::new("increment would produce NaN or Infinity"))?;
    let text = Bytes::from(sum.to_string());
    events::update(store, &key, text.clone().into(), "incrbyfloat");
    Ok(Value::Bytes(text))
}

/// Whether SET only creates a key, and gives it a time to live.
fn has_lock_options(args: &[&[u8]]) -> bool {
    let has = |option: &[u8]| args[2..].iter().any(|word| word.eq_ignore_ascii_case(option));
    has(b"nx") && (has(b"ex") || has(b"px"))
}

/// `APPEND key value`
fn append(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let old_length = bytes_of(store, &key)?.len();
    let length = old_length + args[1].len();
    if length > store.value_bytes_max() {
        return Err(CommandError::value_too_long());
    }
    store.change_parts(key, &[], |value| {
        value.write(old_length..length, |bytes| bytes.copy_from_slice(args[1]));
    })?;
    events::emit(store, args, "append");
    Ok(Value::count(length))
}

/// `STRLEN key`
fn strlen(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::count(bytes_of(store, &args.key(0)?)?.len()))
}

/// `GETRANGE key start end`: the bytes from `start` to `end`, both included. Negative positions count from
/// the end.
fn getrange(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (start, end) = (args.integer(1)?, args.integer(2)?);
    let key = args.key(0)?;
    let value = bytes_of(store, &key)?;
    let part = &value[positions(value.len(), start, end)];
    crate::limits::reply_room::check_attempt(part.len())?;
    Ok(Value::bytes(part))
}

/// The positions from `start` to `end`, both included, in a value of this length. Negative positions count
/// from the end: -1 is the last byte. A position before the start of the value counts as its first byte;
/// positions after its end are left out. The result is empty if `end` is before `start`.
pub(in crate::keyspace) fn positions(length: usize, start: i64, end: i64) -> Range<usize> {
    let is_reversed = start < 0 && end < 0 && start > end;
    if is_reversed { 0..0 } else { nearest_positions(length, start, end) }
}

/// Like `positions`, but compares `start` and `end` only after positions before the start of the value were
/// replaced by the first byte. So in a value of 5 bytes, the range from -7 to -8 contains the first byte; for
/// `positions` it is empty. In Redis, BITPOS differs from GETRANGE and BITCOUNT in this way.
pub(in crate::keyspace) fn nearest_positions(length: usize, start: i64, end: i64) -> Range<usize> {
    let length = i64::try_from(length).expect("a value is far shorter");
    let from_start = |at: i64| if at < 0 { length.saturating_add(at).max(0) } else { at };
    let (start, end) = (from_start(start), from_start(end).min(length - 1));
    if start > end {
        return 0..0;
    }
    let position = |at: i64| usize::try_from(at).expect("it is between zero and the length");
    position(start)..position(end) + 1
}

/// Number of positions that LCS processes at once: one for each bit of a word.
const WORD_BITS: usize = 64;

/// `LCS key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]`
fn lcs(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (mut wants_length, mut wants_matches, mut with_lengths, mut length_min) = (false, false, false, 0);
    let mut options = args[2..].iter();
    while let Some(option) = options.next() {
        match &*to_option(option) {
            "len" => wants_length = true,
            "idx" => wants_matches = true,
            "withmatchlen" => with_lengths = true,
            "minmatchlen" => {
                let length = to_integer(options.next().ok_or_else(CommandError::syntax)?)?;
                length_min = to_usize(length).unwrap_or(0);
            }
            _ => return Err(CommandError::syntax()),
        }
    }
    if wants_length && wants_matches {
        let text = "If you want both the length and indexes, please just use IDX.";
        return Err(CommandError::new(text));
    }
    let keys = [args.key(0)?, args.key(1)?];
    let not_strings = || CommandError::new("The specified keys must contain string values");
    let [one, other] = keys.each_ref().map(|key| bytes_of(store, key).map_err(|_| not_strings()));
    let (one, other) = (one?, other?);
    // All nodes must apply the same limit to LCS in a transaction, also nodes of the previous release.
    let is_too_long = if store.version().has(Rule::LongValues) {
        one.len().saturating_mul(other.len().div_ceil(WORD_BITS) * WORD_BITS / 8) > LCS_BYTES_MAX
    } else {
        (one.len() + 1) * (other.len() + 1) > LCS_PAIRS_MAX_V3
    };
    if is_too_long {
        let text = "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len";
        return Err(CommandError::new(text));
    }
    let matches = common_subsequence(one, other);
    let length = matches.iter().map(|found| found.length).sum();
    if wants_length {
        return Ok(Value::count(length));
    }
    if !wants_matches {
        let parts = matches.iter().rev().map(|found| &one[found.first..found.first + found.length]);
        return Ok(Value::bytes(&parts.collect::<Vec<_>>().concat()));
    }
    let long = matches.into_iter().filter(|found| found.length >= length_min);
    let matches = Value::Array(long.map(|found| found.reply(with_lengths)).collect());
    let fields = vec![Value::bytes(b"matches"), matches, Value::bytes(b"len"), Value::count(length)];
    Ok(if store.version().has(Rule::Redis8Replies) { Value::Map(fields) } else { Value::Array(fields) })
}

/// A sequence of bytes that occurs in both values: where it starts in the first and in the second one.
struct Match {
    first: usize,
    second: usize,
    length: usize,
}

impl Match {
    /// The element of the reply to `LCS ... IDX`: the first and last position in each value.
    fn reply(&self, with_length: bool) -> Value {
        let range =
            |start: usize| Value::Array(vec![Value::count(start), Value::count(start + self.length - 1)]);
        let mut parts = vec![range(self.first), range(self.second)];
        parts.extend(with_length.then(|| Value::count(self.length)));
        Value::Array(parts)
    }
}

/// The longest common subsequence (LCS) of two values, as a list of matches, the last one first.
///
/// The table has a row for each byte of `one`, and each row has a bit for each byte of `other`. Bit `j` of
/// row `i` is 0 if the LCS of `one[..=i]` and `other[..=j]` is longer than that of `one[..=i]` and
/// `other[..j]`, and otherwise 1. Each row is calculated from the previous one with additions of 64-bit words
/// (Crochemore et al., "A fast and practical bit-vector algorithm for the longest common subsequence
/// problem", 2001).
fn common_subsequence(one: &[u8], other: &[u8]) -> Vec<Match> {
    let width = other.len().div_ceil(WORD_BITS);
    // For each byte value that occurs in `one`: its positions in `other`, as a set of bits.
    let mut positions = vec![vec![]; 256];
    one.iter().for_each(|byte| positions[usize::from(*byte)].resize(width, 0u64));
    for (j, byte) in other.iter().enumerate() {
        if let Some(word) = positions[usize::from(*byte)].get_mut(j / WORD_BITS) {
            *word |= 1 << (j % WORD_BITS);
        }
    }
    let mut row = vec![u64::MAX; width];
    let mut table = Vec::with_capacity(one.len() * width);
    for byte in one {
        let mut carry = false;
        for (word, equal) in row.iter_mut().zip(&positions[usize::from(*byte)]) {
            let (sum, overflows) = word.overflowing_add(*word & equal);
            let (sum, overflows_with_carry) = sum.overflowing_add(u64::from(carry));
            carry = overflows || overflows_with_carry;
            *word = sum | *word & !equal;
        }
        table.extend_from_slice(&row);
    }
    // Follow the subsequence through the table, from the ends of both values to their starts.
    let (mut matches, mut i, mut j) = (Vec::<Match>::new(), one.len(), other.len());
    while i > 0 && j > 0 {
        let word = table[(i - 1) * width + (j - 1) / WORD_BITS];
        if one[i - 1] == other[j - 1] {
            (i, j) = (i - 1, j - 1);
            match matches.last_mut() {
                Some(last) if last.first == i + 1 && last.second == j + 1 => {
                    *last = Match { first: i, second: j, length: last.length + 1 };
                }
                _ => matches.push(Match { first: i, second: j, length: 1 }),
            }
        } else if word >> ((j - 1) % WORD_BITS) & 1 == 0 {
            // The subsequence needs this byte of `other`, so skip that of `one`.
            i -= 1;
        } else {
            j -= 1;
        }
    }
    matches
}

/// `SETRANGE key offset value`
fn setrange(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let offset = u64::try_from(args.integer(1)?);
    let offset = offset.map_err(|_| CommandError::new("offset is out of range"))?;
    let (key, part) = (args.key(0)?, args.value(2)?);
    let old_length = bytes_of(store, &key)?.len();
    if part.is_empty() {
        return Ok(Value::count(old_length));
    }
    let offset_max = store.value_bytes_max().checked_sub(part.len());
    let offset = usize::try_from(offset).ok().filter(|offset| offset_max.is_some_and(|max| *offset <= max));
    let offset = offset.ok_or_else(CommandError::value_too_long)?;
    let end = offset + part.len();
    let range = offset..end;
    store.change_parts(key, std::slice::from_ref(&range), |value| {
        value.write(offset..end, |bytes| bytes.copy_from_slice(part));
    })?;
    events::emit(store, args, "setrange");
    Ok(Value::count(old_length.max(end)))
}

/// `DELEX key [IFEQ v | IFNE v | IFDEQ digest | IFDNE digest]`
fn delex(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    match args[..] {
        [_] => Ok(Value::flag(store.take(&args.key(0)?).is_some())),
        [_, option, _] => {
            let invalid = || CommandError::new("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
            let comparison = Comparison::parse(option, args.value(2)?)?.ok_or_else(invalid)?;
            delete_if(store, &args.key(0)?, comparison)
        }
        _ => Err(CommandError::wrong_arity(args.command)),
    }
}

/// `DELIFEQ key value`
fn delifeq(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    delete_if(store, &args.key(0)?, Comparison::Equal(args.value(1)?))
}

/// Deletes a key if its value meets a condition. Returns whether the key was deleted.
fn delete_if(store: &mut Keyspace, key: &Key, comparison: Comparison<'_>) -> Outcome {
    let is_met = store.string(key)?.is_some_and(|value| comparison.is_met(Some(value)));
    Ok(Value::flag(is_met && store.take(key).is_some()))
}

/// `DIGEST key`
fn digest(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let digest = |value| Value::Bytes(format!("{:016x}", super::options::digest(value)).into());
    Ok(store.string(&args.key(0)?)?.map_or(Value::Nil, digest))
}
