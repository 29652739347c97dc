//! `struct`: values as the bytes of structures in C.
//!
//! The sizes are those of a 64-bit processor, and its order of bytes is from the lowest to the highest.

use super::messagepack::NAN_BITS;
use super::output::Output;
use super::{C_STACK_MAX, until_zero};
use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::number::to_unsigned;
use crate::value::Value;

/// The maximum size of an integer, in bytes.
const INTEGER_BYTES_MAX: usize = 32;

/// The alignment of `!` without a number, in bytes.
const DEFAULT_ALIGNMENT: usize = 8;

pub(super) fn add(machine: &mut Machine) {
    machine.add_library("struct", &[("pack", pack), ("unpack", unpack), ("size", size)]);
}

/// A format, and the options that it has set.
struct Format<'a> {
    text: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

/// A part of a format.
struct Item {
    option: u8,
    /// The size of the value in bytes; 0 if the format does not contain it.
    size: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Format<'a> {
        Format { text: until_zero(text), is_big_endian: false, alignment: 1 }
    }

    /// Reads the next option, and its size.
    fn next(&mut self) -> Result<Option<Item>, Error> {
        let Some((option, rest)) = self.text.split_first() else { return Ok(None) };
        self.text = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.number(1)?,
            b'i' | b'I' => {
                let size = self.number(4)?;
                if size > INTEGER_BYTES_MAX {
                    return Err(Error::Text(format!(
                        "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                    )));
                }
                size
            }
            _ => 0,
        };
        Ok(Some(Item { option: *option, size }))
    }

    /// Reads the number after an option, such as the 4 in `i4`. Returns `missing` if there are no digits.
    fn number(&mut self, missing: usize) -> Result<usize, Error> {
        let length = self.text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.text.split_at(length);
        self.text = rest;
        if digits.is_empty() {
            return Ok(missing);
        }
        let number = digits
            .iter()
            .try_fold(0_i32, |number, digit| number.checked_mul(10)?.checked_add(i32::from(*digit - b'0')));
        number
            .and_then(|number| usize::try_from(number).ok())
            .ok_or_else(|| Error::new("integral size overflow"))
    }

    /// The number of bytes before a value, so that it is aligned.
    fn padding(&self, at: u64, item: &Item) -> usize {
        if item.size == 0 || item.option == b'c' {
            return 0;
        }
        let size = item.size.min(self.alignment);
        let offset = usize::try_from(at & (size as u64 - 1)).expect("it is below the size");
        size.wrapping_sub(offset) & (size - 1)
    }

    /// Applies an option that stands for no value.
    fn apply(&mut self, option: u8) -> Result<(), Error> {
        match option {
            b' ' => {}
            b'<' => self.is_big_endian = false,
            b'>' => self.is_big_endian = true,
            b'!' => {
                let alignment = self.number(DEFAULT_ALIGNMENT)?;
                if !alignment.is_power_of_two() {
                    return Err(Error::Text(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment;
            }
            _ => {
                let option = String::from_utf8_lossy(&[option]).into_owned();
                return Err(Error::Argument(1, format!("invalid format option '{option}'")));
            }
        }
        Ok(())
    }

    /// Changes the order of bytes between this format and a number that begins with the lowest byte.
    fn order(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }
}

/// `struct.pack(format, ...)`
fn pack(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    machine.charge(text.len())?;
    let (mut format, mut output, mut index) = (Format::new(&text), Output::default(), 1);
    while let Some(item) = format.next()? {
        let padding = format.padding(output.len() as u64, &item);
        output.add(machine, &[0; INTEGER_BYTES_MAX][..padding])?;
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let number = to_unsigned(packed_number(machine, arguments, index)?);
                let mut bytes = [0; INTEGER_BYTES_MAX];
                bytes[..8].copy_from_slice(&number.to_le_bytes());
                format.order(&mut bytes[..item.size]);
                output.add(machine, &bytes[..item.size])?;
                index += 1;
            }
            b'x' => output.add(machine, &[0])?,
            b'f' | b'd' => {
                let number = packed_number(machine, arguments, index)?;
                let mut bytes = float_bytes(number, item.size);
                format.order(&mut bytes);
                output.add(machine, &bytes)?;
                index += 1;
            }
            b'c' | b's' => {
                pack_string(machine, &mut output, arguments, index, &item)?;
                index += 1;
            }
            option => format.apply(option)?,
        }
    }
    output.finish(machine)
}

/// An argument of `struct.pack` that must be a number. For the first missing argument, the error says `nil`
/// instead of `no value`, because Redis pushes a `nil` after the arguments.
fn packed_number(machine: &Machine, arguments: Arguments, index: usize) -> Result<f64, Error> {
    if index == arguments.len() {
        return Err(Error::Argument(index + 1, "number expected, got nil".into()));
    }
    machine.number_argument(arguments, index)
}

/// Adds a string argument for the option `c` or `s`. `cN` takes its first N bytes, `c0` all of them, and `s`
/// all of them followed by a zero byte.
fn pack_string(
    machine: &mut Machine,
    output: &mut Output,
    arguments: Arguments,
    index: usize,
    item: &Item,
) -> Result<(), Error> {
    if index == arguments.len() {
        return Err(Error::Argument(index + 1, "string expected, got nil".into()));
    }
    let text = machine.text_argument(arguments, index)?;
    let size = if item.size == 0 { text.len() } else { item.size };
    // Redis reports the number of the next argument.
    let text = text.get(..size).ok_or_else(|| Error::Argument(index + 2, "string too short".into()))?;
    output.add(machine, text)?;
    if item.option == b's' { output.add(machine, &[0]) } else { Ok(()) }
}

/// The bytes of a number with 32 or 64 bits, from the lowest one on.
fn float_bytes(number: f64, size: usize) -> Vec<u8> {
    let number = if number.is_nan() { f64::from_bits(NAN_BITS) } else { number };
    if size == 8 {
        return number.to_bits().to_le_bytes().to_vec();
    }
    #[expect(clippy::cast_possible_truncation, reason = "the format asks for a short number")]
    let short = number as f32;
    short.to_le_bytes().to_vec()
}

/// `struct.unpack(format, data [, position])`. The last result is the position after the values.
fn unpack(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let [text, data] = [machine.text_argument(arguments, 0)?, machine.text_argument(arguments, 1)?];
    machine.charge(text.len())?;
    // A negative position is one after the end, as in Redis.
    let position = machine.optional_integer(arguments, 2, 1)?.cast_unsigned();
    let Some(mut at) = position.checked_sub(1) else {
        return Err(Error::Argument(3, "offset must be 1 or greater".into()));
    };
    let first = machine.stack.len();
    let mut format = Format::new(&text);
    while let Some(item) = format.next()? {
        at = at.wrapping_add(format.padding(at, &item) as u64);
        let mut bytes = data_at(&data, at, item.size)?;
        let count = machine.stack.len() - first;
        if arguments.len() + count + 2 > C_STACK_MAX {
            return Err(Error::new("stack overflow (too many results)"));
        }
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let number = integer(&format, bytes, item.option.is_ascii_lowercase());
                machine.push(Value::Number(number));
            }
            b'x' => {}
            b'f' | b'd' => machine.push(Value::Number(float(&format, bytes))),
            b'c' => {
                if item.size == 0 {
                    let size = (count > 0).then(|| machine.stack.pop()).flatten();
                    let size = size.and_then(|size| machine.to_number(size));
                    let size = size.ok_or_else(|| Error::new("format 'c0' needs a previous size"))?;
                    bytes = data_at(&data, at, usize::try_from(to_unsigned(size)).unwrap_or(usize::MAX))?;
                }
                let text = machine.new_string(bytes)?;
                machine.push(text);
            }
            b's' => {
                let rest = data_from(&data, at).unwrap_or_default();
                let end = rest.iter().position(|byte| *byte == 0);
                let Some(end) = end else {
                    machine.charge_size(machine.argument(arguments, 1));
                    return Err(Error::new("unfinished string in data"));
                };
                bytes = &rest[..end];
                let text = machine.new_string(bytes)?;
                machine.push(text);
                at += 1;
            }
            option => format.apply(option)?,
        }
        at += bytes.len() as u64;
    }
    #[expect(clippy::cast_precision_loss, reason = "as in Redis")]
    let next = at.wrapping_add(1).cast_signed() as f64;
    machine.push(Value::Number(next));
    Ok(machine.stack.len() - first)
}

fn data_from(data: &[u8], at: u64) -> Option<&[u8]> {
    data.get(usize::try_from(at).ok()?..)
}

fn data_at(data: &[u8], at: u64, size: usize) -> Result<&[u8], Error> {
    let bytes = data_from(data, at).and_then(|rest| rest.get(..size));
    bytes.ok_or_else(|| Error::Argument(2, "data string too short".into()))
}

/// Reads an integer. Only its lowest 64 bits matter.
#[expect(clippy::cast_precision_loss, reason = "as in Redis")]
fn integer(format: &Format, bytes: &[u8], is_signed: bool) -> f64 {
    let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    let number =
        if format.is_big_endian { bytes.iter().fold(0, append) } else { bytes.iter().rev().fold(0, append) };
    if !is_signed {
        return number as f64;
    }
    // The position of the sign in an integer with more than 8 bytes is that of Redis on an x86 processor.
    let sign_bits = u64::MAX << ((8 * bytes.len()).wrapping_sub(1) % 64);
    let number = if number & sign_bits == 0 { number } else { number | sign_bits };
    number.cast_signed() as f64
}

fn float(format: &Format, bytes: &[u8]) -> f64 {
    let mut bytes = bytes.to_vec();
    format.order(&mut bytes);
    match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(short) => f32::from_le_bytes(short).into(),
        Err(_) => f64::from_le_bytes(bytes.try_into().expect("the size is 4 or 8 bytes")),
    }
}

/// `struct.size(format)`
fn size(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    machine.charge(text.len())?;
    let (mut format, mut size) = (Format::new(&text), 0_u64);
    while let Some(item) = format.next()? {
        size += format.padding(size, &item) as u64;
        match item.option {
            b's' => return Err(Error::Argument(1, "option 's' has no fixed size".into())),
            b'c' if item.size == 0 => {
                return Err(Error::Argument(1, "option 'c0' has no fixed size".into()));
            }
            // Redis ignores letters and digits that are no options.
            option if !option.is_ascii_alphanumeric() => format.apply(option)?,
            _ => {}
        }
        size += item.size as u64;
    }
    #[expect(clippy::cast_precision_loss, reason = "as in Redis")]
    machine.return_one(Value::Number(size as f64))
}
