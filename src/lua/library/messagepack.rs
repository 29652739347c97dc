//! `cmsgpack`: MessagePack, with the types that Redis uses.

use quorate_base::portable::to_usize;

use super::C_STACK_MAX;
use super::base::next_field;
use super::output::Output;
use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::table::{to_index, to_number};
use crate::value::{TableId, Value};

/// The steps for each encoded or decoded value.
const VALUE_STEPS: usize = 10;

/// Tables at this depth are encoded as `nil`.
const DEPTH_MAX: usize = 16;

/// The bits of the result of 0/0 on an x86 processor. Other processors have another result.
pub(super) const NAN_BITS: u64 = 0xFFF8_0000_0000_0000;

pub(super) fn add(machine: &mut Machine) {
    let library = machine.heap.table(0, 0);
    machine.add_functions(
        library,
        &[("pack", pack), ("unpack", unpack), ("unpack_one", unpack_one), ("unpack_limit", unpack_limit)],
    );
    for (name, text) in [
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ] {
        let text = machine.name(text);
        machine.set_field(library, name, text);
    }
    machine.set_field(machine.globals(), "cmsgpack", Value::Table(library));
}

/// `cmsgpack.pack(...)`
fn pack(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    if arguments.is_empty() {
        return Err(Error::Argument(0, "MessagePack pack needs input.".into()));
    }
    if 2 * arguments.len() > C_STACK_MAX {
        return Err(Error::Argument(0, "Too many arguments for MessagePack pack.".into()));
    }
    let mut output = Output::default();
    for index in 0..arguments.len() {
        encode(machine, &mut output, machine.argument(arguments, index), 0)?;
    }
    output.finish(machine)
}

/// Encodes a value. The recursion ends at [`DEPTH_MAX`].
fn encode(machine: &mut Machine, output: &mut Output, value: Value, depth: usize) -> Result<(), Error> {
    machine.charge(VALUE_STEPS)?;
    match value {
        Value::Boolean(value) => output.add(machine, &[0xC2 + u8::from(value)]),
        Value::Number(number) => encode_number(machine, output, number),
        Value::String(id) => {
            let text = machine.heap.strings.shared(id);
            match text.len() {
                0..32 => output.add(machine, &[0xA0 | low_byte(text.len())])?,
                32..0x100 => output.add(machine, &[0xD9, low_byte(text.len())])?,
                _ => encode_length(machine, output, 0xDA, text.len())?,
            }
            output.add(machine, &text)
        }
        Value::Table(table) if depth < DEPTH_MAX => encode_table(machine, output, table, depth),
        _ => output.add(machine, &[0xC0]),
    }
}

fn encode_number(machine: &mut Machine, output: &mut Output, number: f64) -> Result<(), Error> {
    #[expect(clippy::cast_possible_truncation, reason = "the result is compared")]
    let (integer, short) = (number as i64, number as f32);
    #[expect(clippy::cast_precision_loss, reason = "the result is compared")]
    let is_integer = integer as f64 == number && integer != i64::MAX;
    if is_integer {
        let bytes = integer.to_be_bytes();
        let (kind, length) = match integer {
            -32..=127 => return output.add(machine, &bytes[7..]),
            128..=0xFF => (0xCC, 1),
            0x100..=0xFFFF => (0xCD, 2),
            0x1_0000..=0xFFFF_FFFF => (0xCE, 4),
            0x1_0000_0000.. => (0xCF, 8),
            -0x80..-32 => (0xD0, 1),
            -0x8000..-0x80 => (0xD1, 2),
            -0x8000_0000..-0x8000 => (0xD2, 4),
            _ => (0xD3, 8),
        };
        output.add(machine, &[kind])?;
        output.add(machine, &bytes[8 - length..])
    } else if f64::from(short) == number {
        output.add(machine, &[0xCA])?;
        output.add(machine, &short.to_be_bytes())
    } else {
        let bits = if number.is_nan() { NAN_BITS } else { number.to_bits() };
        output.add(machine, &[0xCB])?;
        output.add(machine, &bits.to_be_bytes())
    }
}

/// Encodes a table: as an array if its keys are the integers from 1 on, without a gap.
fn encode_table(
    machine: &mut Machine,
    output: &mut Output,
    table: TableId,
    depth: usize,
) -> Result<(), Error> {
    let (mut count, mut highest, mut is_array, mut key) = (0, 0, true, Value::Nil);
    while let Some((next, _)) = next_field(machine, table, key)? {
        machine.charge(VALUE_STEPS)?;
        count += 1;
        match next {
            Value::Number(number) if to_index(number).is_some() => {
                highest = highest.max(to_index(number).unwrap_or_default());
            }
            _ => is_array = false,
        }
        key = next;
    }
    if is_array && highest == count {
        encode_count(machine, output, 0x90, 0xDC, count)?;
        for index in 1..=count {
            let value = machine.heap.get(table, to_number(index));
            encode(machine, output, value, depth + 1)?;
        }
        return Ok(());
    }
    encode_count(machine, output, 0x80, 0xDE, count)?;
    let mut last = Value::Nil;
    while let Some((key, value)) = next_field(machine, table, last)? {
        encode(machine, output, key, depth + 1)?;
        encode(machine, output, value, depth + 1)?;
        last = key;
    }
    Ok(())
}

/// Writes the type and length of an array or map. `short` is the type byte that includes a count below 16,
/// and `long` the one that a 16-bit count follows.
fn encode_count(
    machine: &mut Machine,
    output: &mut Output,
    short: u8,
    long: u8,
    count: usize,
) -> Result<(), Error> {
    if count < 16 {
        return output.add(machine, &[short | low_byte(count)]);
    }
    encode_length(machine, output, long, count)
}

/// Writes the type with a length of 16 bits, or the next type with one of 32 bits.
fn encode_length(machine: &mut Machine, output: &mut Output, kind: u8, length: usize) -> Result<(), Error> {
    if let Ok(length) = u16::try_from(length) {
        output.add(machine, &[kind])?;
        return output.add(machine, &length.to_be_bytes());
    }
    output.add(machine, &[kind + 1])?;
    let length = u32::try_from(length).expect("the memory limit is lower");
    output.add(machine, &length.to_be_bytes())
}

fn low_byte(length: usize) -> u8 {
    length.to_le_bytes()[0]
}

/// `cmsgpack.unpack(text)`
fn unpack(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    unpack_values(machine, arguments, 0, 0)
}

/// `cmsgpack.unpack_one(text [, offset])`
fn unpack_one(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let offset = machine.optional_integer(arguments, 1, 0)?;
    unpack_values(machine, arguments, 1, offset)
}

/// `cmsgpack.unpack_limit(text, limit [, offset])`
fn unpack_limit(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let limit = machine.integer_argument(arguments, 1)?;
    let offset = machine.optional_integer(arguments, 2, 0)?;
    unpack_values(machine, arguments, limit, offset)
}

/// Returns up to `limit` values from this offset on. The first result is then the next offset, or -1 at the
/// end. With limit 0 and offset 0, returns only the values, and all of them.
fn unpack_values(
    machine: &mut Machine,
    arguments: Arguments,
    limit: i64,
    offset: i64,
) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    #[expect(clippy::cast_possible_truncation, reason = "Redis shows 32 bits")]
    let shown = offset as i32;
    let (Some(limit), Some(start)) = (to_usize(limit), to_usize(offset)) else {
        let length = text.len();
        return Err(Error::Text(format!(
            "Invalid request to unpack with offset of {shown} and limit of {length}."
        )));
    };
    if start > text.len() {
        let length = text.len();
        return Err(Error::Text(format!("Start offset {shown} greater than input length {length}.")));
    }
    let is_all = limit == 0 && start == 0;
    let first = machine.stack.len();
    if !is_all {
        machine.push(Value::Nil);
    }
    let mut decoder = Decoder { text: &text, at: start, open: Vec::new(), stack: 1 };
    let mut count = 0;
    while decoder.at < text.len() && (is_all || count < limit) {
        let value = decoder.value(machine)?;
        machine.push(value);
        count += 1;
        decoder.stack += 1;
    }
    if !is_all {
        machine.stack[first] =
            if decoder.at == text.len() { Value::Number(-1.0) } else { to_number(decoder.at) };
        count += 1;
    }
    Ok(count)
}

struct Decoder<'a> {
    text: &'a [u8],
    at: usize,
    /// The arrays and maps that have begun, the innermost last.
    open: Vec<Unfinished>,
    /// The number of values that Redis has in the stack of this function.
    stack: usize,
}

/// An array or map that was not read completely.
struct Unfinished {
    table: TableId,
    /// The number of elements or fields that are left.
    left: usize,
    next: Next,
}

/// What the next value in an array or map is.
enum Next {
    /// The element with this index.
    Element(usize),
    Key,
    /// The value of this key.
    Value(Value),
}

/// A value, or the beginning of an array or map with this number of elements or fields.
enum Item {
    Value(Value),
    Array(usize),
    Map(usize),
}

impl Decoder<'_> {
    /// Reads a value with all that it contains.
    fn value(&mut self, machine: &mut Machine) -> Result<Value, Error> {
        loop {
            machine.charge(VALUE_STEPS)?;
            machine.check_growth()?;
            let mut complete = match self.item(machine)? {
                Item::Value(value) => Some(value),
                Item::Array(count) => self.begin(machine, count, Next::Element(1))?,
                Item::Map(count) => self.begin(machine, count, Next::Key)?,
            };
            while let Some(value) = complete {
                let Some(open) = self.open.pop() else { return Ok(value) };
                complete = self.add_to(machine, open, value)?;
            }
        }
    }

    /// Begins an array or map. Returns it if it is empty.
    fn begin(&mut self, machine: &mut Machine, left: usize, next: Next) -> Result<Option<Value>, Error> {
        machine.check_room(0)?;
        let table = machine.heap.table(0, 0);
        if let Next::Element(_) = next {
            check_stack(self.stack + 2, "in function mp_decode_to_lua_array")?;
        }
        if left == 0 {
            return Ok(Some(Value::Table(table)));
        }
        self.stack += next.stack();
        self.open.push(Unfinished { table, left, next });
        Ok(None)
    }

    /// Adds a value to its array or map. Returns the latter if it is complete.
    fn add_to(
        &mut self,
        machine: &mut Machine,
        mut open: Unfinished,
        value: Value,
    ) -> Result<Option<Value>, Error> {
        self.stack -= open.next.stack();
        let (key, next) = match open.next {
            Next::Element(index) => (to_number(index), Next::Element(index + 1)),
            Next::Value(key) => (key, Next::Key),
            Next::Key => {
                open.next = Next::Value(value);
                self.stack += open.next.stack();
                self.open.push(open);
                return Ok(None);
            }
        };
        machine.set_element(open.table, key, value)?;
        open.left -= 1;
        if open.left == 0 {
            return Ok(Some(Value::Table(open.table)));
        }
        open.next = next;
        self.stack += open.next.stack();
        self.open.push(open);
        Ok(None)
    }

    /// Reads the next value, or the beginning of an array or map.
    fn item(&mut self, machine: &mut Machine) -> Result<Item, Error> {
        let kind = self.take(1)?[0];
        check_stack(
            self.stack + 1,
            "too many return values at once; use unpack_one or unpack_limit instead.",
        )?;
        let number = |number: f64| Item::Value(Value::Number(number));
        Ok(match kind {
            0x00..=0x7F => number(kind.into()),
            0x80..=0x8F => Item::Map(usize::from(kind & 0x0F)),
            0x90..=0x9F => Item::Array(usize::from(kind & 0x0F)),
            0xA0..=0xBF => self.string(machine, usize::from(kind & 0x1F))?,
            0xC0 => Item::Value(Value::Nil),
            0xC2 | 0xC3 => Item::Value(Value::Boolean(kind == 0xC3)),
            0xCA => number(f32::from_be_bytes(self.array()?).into()),
            0xCB => number(f64::from_be_bytes(self.array()?)),
            0xCC => number(self.take(1)?[0].into()),
            0xCD => number(u16::from_be_bytes(self.array()?).into()),
            0xCE => number(u32::from_be_bytes(self.array()?).into()),
            0xD0 => number(i8::from_be_bytes(self.array()?).into()),
            0xD1 => number(i16::from_be_bytes(self.array()?).into()),
            0xD2 => number(i32::from_be_bytes(self.array()?).into()),
            // Redis reads both as signed integers.
            #[expect(clippy::cast_precision_loss, reason = "as in Redis")]
            0xCF | 0xD3 => number(i64::from_be_bytes(self.array()?) as f64),
            0xD9..=0xDB => {
                let length = self.length(1 << (kind - 0xD9))?;
                self.string(machine, length)?
            }
            0xDC | 0xDD => Item::Array(self.length(2 << (kind - 0xDC))?),
            0xDE | 0xDF => Item::Map(self.length(2 << (kind - 0xDE))?),
            0xE0..=0xFF => number(i8::from_be_bytes([kind]).into()),
            _ => return Err(Error::new("Bad data format in input.")),
        })
    }

    fn string(&mut self, machine: &mut Machine, length: usize) -> Result<Item, Error> {
        let text = self.take(length)?;
        Ok(Item::Value(machine.new_string(text)?))
    }

    /// Reads a length that has this many bytes.
    fn length(&mut self, size: usize) -> Result<usize, Error> {
        let bytes = self.take(size)?;
        Ok(bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    fn take(&mut self, count: usize) -> Result<&[u8], Error> {
        let taken = self.text[self.at..].get(..count).ok_or_else(|| Error::new("Missing bytes in input."))?;
        self.at += count;
        Ok(taken)
    }
}

impl Next {
    /// The number of values that Redis has in the stack for an array or map while it reads this.
    fn stack(&self) -> usize {
        if let Next::Key = self { 1 } else { 2 }
    }
}

/// Fails where Redis would exceed the Lua stack of a C function with `size` values. This decoder needs no
/// such stack, but scripts must get the same error.
fn check_stack(size: usize, reason: &str) -> Result<(), Error> {
    if size > C_STACK_MAX { Err(Error::Text(format!("stack overflow ({reason})"))) } else { Ok(()) }
}
