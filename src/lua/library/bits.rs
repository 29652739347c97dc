//! `bit`: operations with the bits of integers, which have 32 bits and a sign.

use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::value::Value;

pub(super) fn add(machine: &mut Machine) {
    machine.add_library(
        "bit",
        &[
            ("tobit", |machine, _, arguments| map(machine, arguments, |bits| bits)),
            ("bnot", |machine, _, arguments| map(machine, arguments, |bits| !bits)),
            ("bswap", |machine, _, arguments| map(machine, arguments, u32::swap_bytes)),
            ("band", |machine, _, arguments| combine(machine, arguments, |one, other| one & other)),
            ("bor", |machine, _, arguments| combine(machine, arguments, |one, other| one | other)),
            ("bxor", |machine, _, arguments| combine(machine, arguments, |one, other| one ^ other)),
            ("lshift", |machine, _, arguments| shift(machine, arguments, |bits, count| bits << count)),
            ("rshift", |machine, _, arguments| shift(machine, arguments, |bits, count| bits >> count)),
            ("arshift", |machine, _, arguments| {
                shift(machine, arguments, |bits, count| (bits.cast_signed() >> count).cast_unsigned())
            }),
            ("rol", |machine, _, arguments| shift(machine, arguments, u32::rotate_left)),
            ("ror", |machine, _, arguments| shift(machine, arguments, u32::rotate_right)),
            ("tohex", to_hexadecimal),
        ],
    );
}

/// The lower 32 bits of the nearest integer.
fn bits_argument(machine: &Machine, arguments: Arguments, index: usize) -> Result<u32, Error> {
    // After this addition, the integer is in the lower bits of the number in memory.
    const ALIGNMENT: f64 = 6_755_399_441_055_744.0;
    let number = machine.number_argument(arguments, index)?;
    // Processors differ in which bits of a NaN they pass on.
    let [low, _] =
        halves(if number.is_nan() && machine.rules.redis_8_scripts { 0.0 } else { number + ALIGNMENT });
    Ok(low)
}

fn halves(number: f64) -> [u32; 2] {
    let [a, b, c, d, e, f, g, h] = number.to_le_bytes();
    [u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes([e, f, g, h])]
}

fn return_bits(machine: &mut Machine, bits: u32) -> Result<usize, Error> {
    machine.return_one(Value::Number(bits.cast_signed().into()))
}

fn map(machine: &mut Machine, arguments: Arguments, function: fn(u32) -> u32) -> Result<usize, Error> {
    let bits = bits_argument(machine, arguments, 0)?;
    return_bits(machine, function(bits))
}

fn combine(machine: &mut Machine, arguments: Arguments, join: fn(u32, u32) -> u32) -> Result<usize, Error> {
    let mut bits = bits_argument(machine, arguments, 0)?;
    machine.charge(arguments.len())?;
    for index in (1..arguments.len()).rev() {
        bits = join(bits, bits_argument(machine, arguments, index)?);
    }
    return_bits(machine, bits)
}

fn shift(machine: &mut Machine, arguments: Arguments, function: fn(u32, u32) -> u32) -> Result<usize, Error> {
    let bits = bits_argument(machine, arguments, 0)?;
    let count = bits_argument(machine, arguments, 1)? & 31;
    return_bits(machine, function(bits, count))
}

/// `bit.tohex(number [, digits])`: a negative number of digits returns capital letters.
fn to_hexadecimal(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let bits = bits_argument(machine, arguments, 0)?;
    let count = if arguments.len() < 2 { 8 } else { bits_argument(machine, arguments, 1)?.cast_signed() };
    let text = if count < 0 { format!("{bits:08X}") } else { format!("{bits:08x}") };
    let skipped = 8_u32.saturating_sub(count.unsigned_abs()) as usize;
    machine.return_string(&text.as_bytes()[skipped..])
}
