//! Strings as arrays of integers of any width.

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::portable::to_usize;
use quorate_store::{Bytes, ClusterVersion, Key, Keyspace, Value};
use quorate_wire::resp::number::parse_i64;

use super::bitmaps::check_offset;
use super::strings::bytes_of;
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::events;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "bitfield" -2 [WRITE DENYOOM UNKNOWN_GROWTH VERSION_4] [BITMAP] Keys::One(usage::RW_VARIABLE),
        "bitmap" "3.2.0" "O(N) with N operations"
        "Reads and changes integers of any width in a value."
        syntax "key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW \
                <WRAP | SAT | FAIL> ...]"
        => Run::Write(bitfield),
        padding: |args| written_length(&args[1..]),
        key_use: |args| if writes_value(args) { usage::RW_ACCESS_UPDATE } else { usage::RO_ACCESS };
    "bitfield_ro" -2 [READONLY FAST VERSION_4] [BITMAP] Keys::One(usage::RO_ACCESS),
        "bitmap" "6.0.0" "O(N) with N operations"
        "Reads integers of any width in a value."
        syntax "key [GET type offset ...]"
        => Run::Read(bitfield_ro);
};

const INVALID_TYPE: &str =
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

/// The position and the type of an integer in a string.
#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    /// The width in bits, up to 64.
    bits: usize,
    /// The position of its first bit in the string.
    offset: usize,
}

/// What SET and INCRBY do if the new number does not fit into the field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overflow {
    /// Store only the lower bits of the number.
    Wrap,
    /// Store the nearest number that fits.
    Saturate,
    /// Leave the field as it is, and return nil.
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64),
    Increment(i64),
}

/// An operation of BITFIELD, with the field that it concerns.
type Step = (Field, Operation, Overflow);

impl Field {
    /// Parses a type, such as `u8`, and an offset. `#3` is the offset of the fourth integer of this type.
    fn parse(kind: &[u8], offset: &[u8], version: ClusterVersion) -> Result<Field, CommandError> {
        let invalid_type = || CommandError::new(INVALID_TYPE);
        let (first, bits) = kind.split_first().ok_or_else(invalid_type)?;
        let bits_max = match first {
            b'i' => 64,
            b'u' => 63,
            _ => return Err(invalid_type()),
        };
        let bits = parse_i64(bits).and_then(to_usize);
        let bits = bits.filter(|bits| (1..=bits_max).contains(bits)).ok_or_else(invalid_type)?;
        let (factor, number) = offset.strip_prefix(b"#").map_or((1, offset), |number| (bits, number));
        let offset = parse_i64(number).and_then(|offset| to_usize(offset)?.checked_mul(factor));
        let offset = check_offset(offset, 8 * VALUE_BYTES_MAX - bits, version)?;
        Ok(Field { is_signed: *first == b'i', bits, offset })
    }

    /// The number of bytes from the start of the string to the end of the integer.
    fn end(self) -> usize {
        (self.offset + self.bits).div_ceil(8)
    }

    /// The integer in this field. Bits after the end of the string count as zeros.
    fn read(self, bytes: &[u8]) -> i128 {
        let bit = |at: usize| i128::from(bytes.get(at / 8).map_or(0, |byte| byte >> (7 - at % 8) & 1));
        let number = (self.offset..self.offset + self.bits).fold(0, |number, at| number << 1 | bit(at));
        self.wrapped(number)
    }

    /// The number that remains if the higher bits are lost: 257 becomes 1 in a `u8`.
    fn wrapped(self, number: i128) -> i128 {
        let number = number & ((1 << self.bits) - 1);
        if self.is_signed && number >> (self.bits - 1) == 1 { number - (1 << self.bits) } else { number }
    }

    /// Stores the lower bits of a number in this field. The string grows as necessary.
    fn write(self, value: &mut Bytes, number: i128) {
        let (first, start) = (self.offset / 8, self.offset % 8);
        value.write(first..self.end(), |bytes| {
            // The lowest bit of the number is the last bit of the field.
            for (number_bit, string_bit) in (start..start + self.bits).rev().enumerate() {
                let (byte, shift) = (&mut bytes[string_bit / 8], 7 - string_bit % 8);
                let bit = u8::from(number >> number_bit & 1 == 1);
                *byte = *byte & !(1 << shift) | bit << shift;
            }
        });
    }

    /// The number to write for a result that may be out of range. `None`: write nothing.
    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        let max = (1 << (self.bits - usize::from(self.is_signed))) - 1;
        let min = if self.is_signed { -max - 1 } else { 0 };
        match overflow {
            _ if (min..=max).contains(&number) => Some(number),
            Overflow::Wrap => Some(self.wrapped(number)),
            Overflow::Saturate => Some(number.clamp(min, max)),
            Overflow::Fail => None,
        }
    }
}

/// Parses operations: `GET type offset`, `SET type offset value`, `INCRBY type offset increment`. `OVERFLOW
/// WRAP | SAT | FAIL` applies to the operations after it.
/// The version only decides the text of an error.
fn parse(args: &[&[u8]], version: ClusterVersion) -> Result<Vec<Step>, CommandError> {
    let (mut steps, mut overflow, mut rest) = (Vec::new(), Overflow::Wrap, args);
    while let [name, arguments @ ..] = rest {
        rest = match (&*to_option(name), arguments) {
            ("get", [kind, offset, rest @ ..]) => {
                steps.push((Field::parse(kind, offset, version)?, Operation::Get, overflow));
                rest
            }
            ("set", [kind, offset, value, rest @ ..]) => {
                let field = Field::parse(kind, offset, version)?;
                steps.push((field, Operation::Set(to_integer(value)?), overflow));
                rest
            }
            ("incrby", [kind, offset, increment, rest @ ..]) => {
                let field = Field::parse(kind, offset, version)?;
                steps.push((field, Operation::Increment(to_integer(increment)?), overflow));
                rest
            }
            ("overflow", [kind, rest @ ..]) => {
                overflow = match &*to_option(kind) {
                    "wrap" => Overflow::Wrap,
                    "sat" => Overflow::Saturate,
                    "fail" => Overflow::Fail,
                    _ => return Err(CommandError::new("Invalid OVERFLOW type specified")),
                };
                rest
            }
            _ => return Err(CommandError::syntax()),
        };
    }
    Ok(steps)
}

/// Whether BITFIELD with these arguments needs the permission to write. As in Redis, invalid operations need
/// it, too.
fn writes_value(args: &[&[u8]]) -> bool {
    parse(&args[1..], ClusterVersion::default()).map_or(true, |steps| steps.iter().any(is_write))
}

/// The length that a string has at least after these operations, in bytes.
fn written_length(operations: &[&[u8]]) -> Option<usize> {
    parse(operations, ClusterVersion::default())
        .ok()?
        .into_iter()
        .filter(is_write)
        .map(|(field, ..)| field.end())
        .max()
}

fn is_write((_, operation, _): &Step) -> bool {
    !matches!(operation, Operation::Get)
}

/// Executes an operation on a string. Returns the new number for INCRBY, and the old one for SET and GET.
/// Tells `on_write` whether a written number differs from the old one.
fn execute((field, operation, overflow): Step, value: &mut Bytes, mut on_write: impl FnMut(bool)) -> Value {
    let old = field.read(value);
    let wanted = match operation {
        Operation::Get => return integer(old),
        Operation::Set(number) if field.is_signed => i128::from(number),
        // A negative number in an unsigned field is stored as two's complement.
        Operation::Set(number) => i128::from(number.cast_unsigned()),
        Operation::Increment(increment) => old + i128::from(increment),
    };
    let Some(new) = field.fit(wanted, overflow) else { return Value::Nil };
    field.write(value, new);
    on_write(new != old);
    integer(if let Operation::Set(_) = operation { old } else { new })
}

fn integer(number: i128) -> Value {
    Value::Integer(i64::try_from(number).expect("a field has at most 64 bits"))
}

/// `BITFIELD key [operation ...]`
fn bitfield(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, steps) = (args.key(0)?, parse(&args[1..], store.version())?);
    let Some(end) = steps.iter().filter(|step| is_write(step)).map(|(field, ..)| field.end()).max() else {
        return read_all(store, &key, steps);
    };
    let parts: Vec<_> = steps.iter().map(|(field, ..)| field.offset / 8..field.end()).collect();
    let mut has_event = false;
    let replies = store.change_parts(key, &parts, |value| {
        let grows = value.len() < end;
        // As in Redis, the string grows up to the last field, even if no new number fits into its field.
        value.write(end..end, |_| ());
        let mut on_write = |differs| has_event |= grows || differs;
        steps.into_iter().map(|step| execute(step, value, &mut on_write)).collect()
    })?;
    if has_event {
        events::emit(store, args, "setbit");
    }
    Ok(Value::Array(replies))
}

/// Executes operations that are all GET.
fn read_all(store: &Keyspace, key: &Key, steps: Vec<Step>) -> Outcome {
    let bytes = bytes_of(store, key)?;
    Ok(Value::Array(steps.into_iter().map(|(field, ..)| integer(field.read(bytes))).collect()))
}

/// `BITFIELD_RO key [GET type offset ...]`
fn bitfield_ro(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let steps = parse(&args[1..], store.version())?;
    if steps.iter().any(is_write) {
        return Err(CommandError::new("BITFIELD_RO only supports the GET subcommand"));
    }
    read_all(store, &args.key(0)?, steps)
}
