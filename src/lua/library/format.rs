//! `string.format`, with the results of `sprintf` in C.

use super::until_zero;
use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::number::{format_exponent, format_fixed, format_general, to_integer, to_unsigned};

/// The number of steps for which the conversion of a value counts.
const CONVERSION_STEPS: usize = 8;

/// The number of steps for which each digit of a number with a fraction counts, because it is computed
/// exactly.
const DIGIT_STEPS: usize = 8;

/// Strings of at least this size are not padded.
const PADDED_MAX: usize = 100;

/// What is between `%` and the letter of the conversion.
#[derive(Debug, Default)]
struct Layout {
    /// `-`
    is_left: bool,
    /// `+`
    has_plus: bool,
    /// ` `
    has_space: bool,
    /// `#`
    is_alternative: bool,
    /// `0`
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
}

pub(super) fn format(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let format = machine.text_argument(arguments, 0)?;
    let (mut rest, mut result, mut index) = (&format[..], Vec::new(), 0);
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        machine.append(&mut result, &rest[..at])?;
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix(b"%") {
            machine.append(&mut result, b"%")?;
            rest = after;
            continue;
        }
        index += 1;
        if index >= arguments.len() {
            return Err(Error::Argument(index + 1, "no value".into()));
        }
        machine.charge(CONVERSION_STEPS)?;
        let layout = Layout::parse(&mut rest)?;
        let conversion = rest.first().copied();
        rest = rest.get(1..).unwrap_or_default();
        let text = convert(machine, arguments, index, &layout, conversion)?;
        machine.append(&mut result, &text)?;
    }
    machine.append(&mut result, rest)?;
    machine.return_string(&result)
}

/// The text for one argument.
fn convert(
    machine: &mut Machine,
    arguments: Arguments,
    index: usize,
    layout: &Layout,
    conversion: Option<u8>,
) -> Result<Vec<u8>, Error> {
    match conversion {
        Some(b'c') => {
            let number = to_integer(machine.number_argument(arguments, index)?);
            let [byte, ..] = i32::try_from(number).unwrap_or(i32::MIN).to_le_bytes();
            Ok(until_zero(&layout.pad("", &[byte], false)).to_vec())
        }
        Some(b'd' | b'i') => Ok(layout.signed(to_integer(machine.number_argument(arguments, index)?))),
        Some(letter @ (b'o' | b'u' | b'x' | b'X')) => {
            Ok(layout.unsigned(to_unsigned(machine.number_argument(arguments, index)?), letter))
        }
        Some(letter @ (b'e' | b'E' | b'f' | b'g' | b'G')) => {
            let text = layout.float(machine.number_argument(arguments, index)?, letter);
            machine.charge(DIGIT_STEPS * text.len())?;
            Ok(text)
        }
        Some(b'q') => quote(machine, arguments, index),
        Some(b's') => {
            let text = machine.text_argument(arguments, index)?;
            if layout.precision.is_none() && text.len() >= PADDED_MAX {
                machine.check_room(text.len())?;
                return Ok(text.to_vec());
            }
            let text = until_zero(&text[..text.len().min(layout.precision.unwrap_or(usize::MAX))]);
            Ok(layout.pad("", text, false))
        }
        other => {
            let letter = other.filter(|letter| *letter != 0);
            let letter = String::from_utf8_lossy(letter.as_slice());
            Err(Error::Text(format!("invalid option '%{letter}' to 'format'")))
        }
    }
}

/// `%q`: a string as it can be written in a script.
fn quote(machine: &mut Machine, arguments: Arguments, index: usize) -> Result<Vec<u8>, Error> {
    let text = machine.text_argument(arguments, index)?;
    machine.check_room(4 * text.len())?;
    let mut quoted = vec![b'"'];
    for byte in text.iter() {
        match byte {
            b'"' | b'\\' | b'\n' => quoted.extend([b'\\', *byte]),
            b'\r' => quoted.extend(b"\\r"),
            0 => quoted.extend(b"\\000"),
            _ => quoted.push(*byte),
        }
    }
    quoted.push(b'"');
    Ok(quoted)
}

impl Layout {
    /// Removes the layout from the start of the text.
    fn parse(text: &mut &[u8]) -> Result<Layout, Error> {
        let mut layout = Layout::default();
        let flags = text.iter().take_while(|byte| b"-+ #0".contains(byte)).count();
        if flags > 5 {
            return Err(Error::new("invalid format (repeated flags)"));
        }
        for flag in &text[..flags] {
            *match flag {
                b'-' => &mut layout.is_left,
                b'+' => &mut layout.has_plus,
                b' ' => &mut layout.has_space,
                b'#' => &mut layout.is_alternative,
                _ => &mut layout.has_zeros,
            } = true;
        }
        *text = &text[flags..];
        layout.width = take_number(text);
        if let Some(rest) = text.strip_prefix(b".") {
            *text = rest;
            layout.precision = Some(take_number(text));
        }
        if text.first().is_some_and(u8::is_ascii_digit) {
            return Err(Error::new("invalid format (width or precision too long)"));
        }
        Ok(layout)
    }

    /// Adds spaces, or zeros between the sign and the digits.
    fn pad(&self, sign: &str, digits: &[u8], can_have_zeros: bool) -> Vec<u8> {
        let missing = self.width.saturating_sub(sign.len() + digits.len());
        let fill = |byte: u8, is_used: bool| vec![byte; if is_used { missing } else { 0 }];
        let has_zeros = self.has_zeros && can_have_zeros && !self.is_left;
        [
            &fill(b' ', !self.is_left && !has_zeros)[..],
            sign.as_bytes(),
            &fill(b'0', has_zeros),
            digits,
            &fill(b' ', self.is_left),
        ]
        .concat()
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match () {
            () if is_negative => "-",
            () if self.has_plus => "+",
            () if self.has_space => " ",
            () => "",
        }
    }

    /// The digits of an integer, of which the precision is the least number.
    fn integer(&self, sign: &str, digits: &str) -> Vec<u8> {
        let digits = if digits == "0" && self.precision == Some(0) { "" } else { digits };
        let zeros = "0".repeat(self.precision.unwrap_or(0).saturating_sub(digits.len()));
        self.pad(sign, (zeros + digits).as_bytes(), self.precision.is_none())
    }

    fn signed(&self, number: i64) -> Vec<u8> {
        self.integer(self.sign(number < 0), &number.unsigned_abs().to_string())
    }

    fn unsigned(&self, number: u64, letter: u8) -> Vec<u8> {
        let has_prefix = self.is_alternative && number != 0;
        match letter {
            b'x' => self.integer(if has_prefix { "0x" } else { "" }, &format!("{number:x}")),
            b'X' => self.integer(if has_prefix { "0X" } else { "" }, &format!("{number:X}")),
            b'o' => {
                let digits = format!("{number:o}");
                if self.is_alternative && self.precision.unwrap_or(0) <= digits.len() {
                    let digits = if number == 0 { digits } else { format!("0{digits}") };
                    return self.pad("", digits.as_bytes(), self.precision.is_none());
                }
                self.integer("", &digits)
            }
            _ => self.integer("", &number.to_string()),
        }
    }

    fn float(&self, number: f64, letter: u8) -> Vec<u8> {
        let precision = self.precision.unwrap_or(6);
        let text = match letter.to_ascii_lowercase() {
            b'e' => format_exponent(number, precision),
            b'f' => format_fixed(number, precision),
            _ => format_general(number, precision, self.is_alternative),
        };
        let (is_negative, mut digits) =
            text.strip_prefix('-').map_or((false, text.clone()), |digits| (true, digits.to_owned()));
        if self.is_alternative && number.is_finite() && !digits.contains('.') {
            digits.insert(digits.find('e').unwrap_or(digits.len()), '.');
        }
        if letter.is_ascii_uppercase() {
            digits.make_ascii_uppercase();
        }
        self.pad(self.sign(is_negative), digits.as_bytes(), number.is_finite())
    }
}

/// Removes up to two digits from the start of the text.
fn take_number(text: &mut &[u8]) -> usize {
    let count = text.iter().take(2).take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, rest) = text.split_at(count);
    *text = rest;
    digits.iter().fold(0, |number, digit| 10 * number + usize::from(digit - b'0'))
}
