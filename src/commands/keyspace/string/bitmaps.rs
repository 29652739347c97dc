//! Strings as arrays of bits. Bit 0 is the highest bit of the first byte.

use std::iter::once;

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::portable::to_usize;
use quorate_store::{ClusterVersion, Expiry, Keyspace, Rule, Value};

use super::strings::{bytes_of, nearest_positions, positions};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::{events, searches};
use crate::properties::ScriptWork;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "setbit" 4 [WRITE DENYOOM VERSION_4] [BITMAP] Keys::One(usage::RW_ACCESS_UPDATE),
        "bitmap" "2.2.0" "O(1)"
        "Sets or clears a bit of a value. Returns the old bit."
        syntax "key offset value"
        => Run::Write(setbit),
        padding: |args| Some(usize::try_from(to_integer(args.get(1)?).ok()?).ok()? / 8);
    "getbit" 3 [READONLY FAST VERSION_4] [BITMAP] Keys::One(usage::RO_ACCESS),
        "bitmap" "2.2.0" "O(1)"
        "Returns a bit of a value."
        syntax "key offset"
        => Run::Read(getbit);
    "bitcount" -2 [READONLY VERSION_4] [BITMAP] Keys::One(usage::RO_ACCESS),
        "bitmap" "2.6.0" "O(N) with N bytes"
        "Counts the bits of a value that are set."
        syntax "key [start end [BYTE | BIT]]"
        => Run::Read(bitcount),
        script_work: ScriptWork::Search;
    "bitpos" -3 [READONLY VERSION_4] [BITMAP] Keys::One(usage::RO_ACCESS),
        "bitmap" "2.8.7" "O(N) with N bytes"
        "Returns the position of the first bit that is set or clear."
        syntax "key bit [start [end [BYTE | BIT]]]"
        => Run::Read(bitpos),
        script_work: ScriptWork::Search;
    "bitop" -4 [WRITE DENYOOM COPIES_VALUES VERSION_4] [BITMAP]
        Keys::AfterOperation(usage::OW_UPDATE, usage::RO_ACCESS),
        "bitmap" "2.6.0" "O(N) with N bytes"
        "Combines the bits of several values, and stores the result."
        syntax "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destination key [key ...]"
        => Run::Write(bitop),
        script_work: ScriptWork::Passes(1);
};

/// Parses the offset of a bit, which is the second argument. Returns the position of the byte that holds the
/// bit, and the position of the bit in that byte, counted from the lowest bit.
fn byte_and_bit(args: &Arguments<'_>, version: ClusterVersion) -> Result<(usize, u8), CommandError> {
    let offset = check_offset(args.integer(1).ok().and_then(to_usize), 8 * VALUE_BYTES_MAX, version)?;
    Ok((offset / 8, 7 - u8::try_from(offset % 8).expect("below eight")))
}

/// Checks that the offset of a bit is a number below `end`. If Redis accepts it, the error names our limit.
pub(in crate::keyspace) fn check_offset(
    offset: Option<usize>,
    end: usize,
    version: ClusterVersion,
) -> Result<usize, CommandError> {
    const INVALID: &str = "bit offset is not an integer or out of range";
    match offset {
        Some(offset) if offset < end => Ok(offset),
        Some(offset) if u32::try_from(offset).is_ok() && version.has(Rule::WholeTransactions) => {
            Err(CommandError::new(&format!("{INVALID}: a string has at most {VALUE_BYTES_MAX} bytes")))
        }
        _ => Err(CommandError::new(INVALID)),
    }
}

/// `SETBIT key offset 0|1`: the value grows as necessary.
fn setbit(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (at, bit) = byte_and_bit(args, store.version())?;
    let is_set = match args[2] {
        b"0" => false,
        b"1" => true,
        _ => return Err(CommandError::new("bit is not an integer or out of range")),
    };
    let byte = at..at + 1;
    let (grows, old) = store.change_parts(args.key(0)?, std::slice::from_ref(&byte), |value| {
        let grows = value.len() <= at;
        value.write(byte.clone(), |bytes| {
            let old = bytes[0];
            bytes[0] = old & !(1 << bit) | u8::from(is_set) << bit;
            (grows, old >> bit & 1)
        })
    })?;
    if grows || old != u8::from(is_set) {
        events::emit(store, args, "setbit");
    }
    Ok(Value::Integer(i64::from(old)))
}

/// `GETBIT key offset`: bits after the end of the value are 0.
fn getbit(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (at, bit) = byte_and_bit(args, store.version())?;
    let byte = bytes_of(store, &args.key(0)?)?.get(at).copied().unwrap_or(0);
    Ok(Value::Integer(i64::from(byte >> bit & 1)))
}

/// `BITCOUNT key [start end [BYTE | BIT]]`: both positions are included; negative ones count from the end.
fn bitcount(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    // Before cluster version 6, the key is checked before the other arguments, as in Redis 7.0.
    if store.version().has(Rule::Redis8ArgumentChecks) {
        match args.len() {
            1 => {}
            3 | 4 => drop((args.integer(1)?, args.integer(2)?, is_in_bits(args.get(3))?)),
            _ => return Err(CommandError::syntax()),
        }
    }
    if store.get(&key).is_none() {
        return Ok(Value::Integer(0));
    }
    let in_bits = is_in_bits(args.get(3))?;
    let value = bytes_of(store, &key)?;
    let units = if in_bits { 8 * value.len() } else { value.len() };
    let range = match args.len() {
        1 => 0..units,
        3 | 4 => positions(units, args.integer(1)?, args.integer(2)?),
        _ => return Err(CommandError::syntax()),
    };
    if !in_bits || range.is_empty() {
        return Ok(Value::count(count_ones(value.get(range).unwrap_or_default())));
    }
    // Count the bits of all bytes that the range touches. Subtract those before and after the range.
    let (first, last) = (range.start / 8, (range.end - 1) / 8);
    let all = count_ones(&value[first..=last]);
    let before = value[first] & !(u8::MAX >> (range.start % 8));
    let after = value[last] & !(u8::MAX << (7 - (range.end - 1) % 8));
    Ok(Value::count(all - count_ones(&[before, after])))
}

/// Parses the optional unit of a range: `BYTE` or `BIT`.
fn is_in_bits(unit: Option<&&[u8]>) -> Result<bool, CommandError> {
    match unit.map(|unit| to_option(unit)).as_deref() {
        None | Some("byte") => Ok(false),
        Some("bit") => Ok(true),
        _ => Err(CommandError::syntax()),
    }
}

/// Parses the range of BITPOS: its start, its end, and whether they count bits.
fn to_search_range(args: &Arguments<'_>) -> Result<(i64, Option<i64>, bool), CommandError> {
    let (start, in_bits) = (args.get(2).map_or(Ok(0), |start| to_integer(start))?, is_in_bits(args.get(4))?);
    let end = args.get(3).map(|end| to_integer(end)).transpose()?;
    if args.len() > 5 { Err(CommandError::syntax()) } else { Ok((start, end, in_bits)) }
}

/// The number of bits that are set.
fn count_ones(bytes: &[u8]) -> usize {
    searches::count_bitmap(bytes.len());
    let (words, rest) = bytes.as_chunks();
    let in_words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones() as usize);
    in_words.chain(rest.iter().map(|byte| byte.count_ones() as usize)).sum()
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`: returns the position of the first bit with this value, or -1.
fn bitpos(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let bit = match args.integer(1)? {
        0 => 0,
        1 => 1,
        _ => return Err(CommandError::new("The bit argument must be 1 or 0.")),
    };
    let key = args.key(0)?;
    if store.version().has(Rule::Redis8ArgumentChecks) {
        to_search_range(args)?;
    }
    // As in Redis, a missing key has no set bit, so the reply is -1. Its first clear bit is at position 0.
    let Some(value) = store.string(&key)? else { return Ok(Value::Integer(-i64::from(bit))) };
    let (start, end, in_bits) = to_search_range(args)?;
    let unit = if in_bits { 1 } else { 8 };
    let range = nearest_positions(value.len() * 8 / unit, start, end.unwrap_or(-1));
    let bits = range.start * unit..range.end * unit;
    // A byte that does not contain the bit is skipped as a whole.
    let skipped_byte = if bit == 1 { 0 } else { u8::MAX };
    let mut at = bits.start;
    while at < bits.end {
        if at.is_multiple_of(8) && value[at / 8] == skipped_byte {
            at += 8;
        } else if value[at / 8] >> (7 - at % 8) & 1 == bit {
            break;
        } else {
            at += 1;
        }
    }
    searches::count_bitmap((at - bits.start) / 8);
    if at < bits.end {
        return Ok(Value::count(at));
    }
    // As in Redis, the value counts as followed by zeros if the request has no end. So the first clear bit of
    // `\xFF` is at 8.
    let has_no_match = bit == 1 || end.is_some() || bits.is_empty();
    Ok(if has_no_match { Value::Integer(-1) } else { Value::count(bits.end) })
}

/// Combines `result` with each value in turn. A shorter value does not change the rest of `result`. Generic,
/// so that the compiler creates a loop with vector instructions for each operation.
fn combine<'a>(result: &mut [u8], values: impl Iterator<Item = &'a [u8]>, operation: impl Fn(u8, u8) -> u8) {
    for value in values {
        result.iter_mut().zip(value).for_each(|(one, other)| *one = operation(*one, *other));
    }
}

/// `BITOP operation destination key ...`: shorter values count as followed by zeros. `DIFF`, `DIFF1` and
/// `ANDOR` combine the first value with the bits that any other value has.
fn bitop(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let operation = to_option(args[0]);
    match &*operation {
        "and" | "or" | "xor" => {}
        "not" if args.len() == 3 => {}
        "not" => return Err(CommandError::new("BITOP NOT must be called with a single source key.")),
        _ if !store.version().has(Rule::Redis8Options) => return Err(CommandError::syntax()),
        "diff" | "diff1" | "andor" if args.len() == 3 => {
            let text =
                format!("BITOP {} must be called with at least two source keys.", operation.to_uppercase());
            return Err(CommandError::new(&text));
        }
        "diff" | "diff1" | "andor" | "one" => {}
        _ => return Err(CommandError::syntax()),
    }
    let (destination, mut keys) = (args.key(1)?, args.keys(2)?);
    let has_first = matches!(&*operation, "diff" | "diff1" | "andor");
    let first = if has_first { bytes_of(store, &keys.swap_remove(0))? } else { &[] };
    // The value of each key, and how often the key is repeated. The order of the keys does not matter.
    keys.sort_unstable();
    let repetitions = keys.chunk_by(|one, other| one == other);
    let values = repetitions.map(|keys| Ok((bytes_of(store, &keys[0])?, keys.len())));
    let values = values.collect::<Result<Vec<_>, CommandError>>()?;
    let lengths = || values.iter().map(|(value, _)| value.len());
    let length = lengths().max().unwrap_or(0).max(first.len());
    let mut result = vec![0; length];
    let all = values.iter().map(|(value, _)| *value);
    match &*operation {
        "and" => {
            // After the end of the shortest value, all bits are 0.
            let common = &mut result[..lengths().min().unwrap_or(0)];
            common.fill(u8::MAX);
            combine(common, all, |one, other| one & other);
        }
        "or" => combine(&mut result, all, |one, other| one | other),
        "xor" => {
            // The same value twice has no effect.
            let odd = values.iter().filter(|(_, count)| !count.is_multiple_of(2)).map(|(value, _)| *value);
            combine(&mut result, odd, |one, other| one ^ other);
        }
        "not" => combine(&mut result, all, |_, other| !other),
        "one" => {
            // The bits that several values have.
            let mut several = vec![0; length];
            for (value, count) in &values {
                for ((any, several), byte) in result.iter_mut().zip(&mut several).zip(*value) {
                    *several |= if *count > 1 { *byte } else { *any & byte };
                    *any |= byte;
                }
            }
            combine(&mut result, once(&*several), |any, several| any & !several);
        }
        operation => {
            combine(&mut result, all, |one, other| one | other);
            match operation {
                "diff" => combine(&mut result, once(first), |others, first| first & !others),
                "diff1" => combine(&mut result, once(first), |others, first| !first & others),
                _ => combine(&mut result, once(first), |others, first| first & others),
            }
            if operation != "diff1" {
                result[first.len()..].fill(0);
            }
        }
    }
    if length == 0 {
        store.take(&destination);
    } else {
        events::put(store, destination, result.into(), Expiry::Never, &["set"]);
    }
    Ok(Value::count(length))
}
