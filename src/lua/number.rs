//! Numbers as text, as the C library reads and writes them.

/// Longer texts are no numbers. Lua has no such limit, but reading them would take much time in one step.
const PARSED_BYTES_MAX: usize = 512;

/// Reads a number with spaces around it: decimal or hexadecimal.
pub fn parse_number(text: &[u8]) -> Option<f64> {
    if text.len() > PARSED_BYTES_MAX {
        return None;
    }
    let text = std::str::from_utf8(text).ok()?.trim_matches([' ', '\t', '\n', '\r', '\x0B', '\x0C']);
    let (is_negative, digits) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    let number = match digits.get(..2) {
        Some("0x" | "0X") => parse_hexadecimal(&digits[2..])?,
        // Reject two signs, and names that only Rust accepts.
        _ if digits.starts_with(['+', '-']) => return None,
        _ => digits.parse().ok()?,
    };
    Some(if is_negative { -number } else { number })
}

/// Reads the number at the beginning of a text, as `strtod` does. Returns it with its length.
pub(super) fn parse_number_prefix(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let digits = &text[sign..];
    let starts_with =
        |name: &[u8]| digits.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
    let length = if starts_with(b"nan") {
        return Some((f64::NAN, sign + 3 + nan_payload_length(&digits[3..])));
    } else if starts_with(b"infinity") {
        8
    } else if starts_with(b"inf") {
        3
    } else if let Some(length) = digits.get(2..).and_then(|hexadecimal| {
        starts_with(b"0x").then(|| digits_length(hexadecimal, u8::is_ascii_hexdigit, b'p')).flatten()
    }) {
        2 + length
    } else {
        digits_length(digits, u8::is_ascii_digit, b'e')?
    };
    let length = sign + length;
    Some((parse_number(&text[..length])?, length))
}

/// The length of the parentheses after `nan`.
fn nan_payload_length(text: &[u8]) -> usize {
    let Some(payload) = text.strip_prefix(b"(") else { return 0 };
    let length = payload.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_').count();
    if payload.get(length) == Some(&b')') { length + 2 } else { 0 }
}

/// The length of digits with an optional fraction and exponent.
fn digits_length(text: &[u8], is_digit: fn(&u8) -> bool, exponent: u8) -> Option<usize> {
    let count = |from: usize, is_digit: fn(&u8) -> bool| {
        text[from..].iter().take_while(|byte| is_digit(byte)).count()
    };
    let mut length = count(0, is_digit);
    let mut digits = length;
    if text.get(length) == Some(&b'.') {
        let fraction = count(length + 1, is_digit);
        digits += fraction;
        if digits > 0 {
            length += 1 + fraction;
        }
    }
    if digits == 0 {
        return None;
    }
    if text.get(length).is_some_and(|byte| byte.eq_ignore_ascii_case(&exponent)) {
        let sign = usize::from(matches!(text.get(length + 1), Some(b'+' | b'-')));
        let exponent = count(length + 1 + sign, u8::is_ascii_digit);
        if exponent > 0 {
            length += 1 + sign + exponent;
        }
    }
    Some(length)
}

/// `1F`, `1.8` or `1p4`.
fn parse_hexadecimal(text: &str) -> Option<f64> {
    let (digits, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let mut exponent: i64 = exponent.parse().ok()?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    exponent = exponent.saturating_sub(4 * i64::try_from(fraction.len()).ok()?);
    let mut number = 0_u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if number >> 60 == 0 {
            number = number << 4 | digit;
        } else {
            // Further digits only matter for the direction in which the number is rounded.
            number |= u64::from(digit != 0);
            exponent = exponent.saturating_add(4);
        }
    }
    let exponent = i32::try_from(exponent).unwrap_or(if exponent < 0 { i32::MIN } else { i32::MAX });
    #[expect(clippy::cast_precision_loss, reason = "the number is rounded")]
    Some(libm::ldexp(number as f64, exponent))
}

/// The number of steps for which the conversion of a number to a string counts.
pub fn conversion_steps(number: f64) -> usize {
    if number.abs() < 1e14 && number == number.trunc() { 12 } else { 100 }
}

/// `%.14g`: how Lua converts a number to a string.
pub fn format_number(number: f64) -> String {
    format_general(number, 14, false)
}

/// `%.*g` with this precision. With `is_alternative` (`#`), zeros at the end remain.
#[allow(clippy::disallowed_methods, reason = "the powers of ten up to 1e15 are exact")]
pub fn format_general(number: f64, precision: usize, is_alternative: bool) -> String {
    let precision = precision.max(1);
    let is_short =
        number.abs() < 1e15 && number.abs() < 10_f64.powi(i32::try_from(precision).unwrap_or(i32::MAX));
    if is_short && number == number.trunc() && !is_alternative && (number != 0.0 || number.is_sign_positive())
    {
        // Most numbers are small integers.
        return to_integer(number).to_string();
    }
    if let Some(name) = name_of(number) {
        return name.to_owned();
    }
    let scientific = format!("{number:.*e}", precision - 1);
    let exponent = scientific.split_once('e').and_then(|(_, exponent)| exponent.parse::<i64>().ok());
    let exponent = exponent.expect("the format has an exponent");
    let precision_max = i64::try_from(precision).unwrap_or(i64::MAX);
    if exponent < -4 || exponent >= precision_max {
        let (mantissa, _) = scientific.split_once('e').expect("the format has an exponent");
        return with_exponent(without_zeros(mantissa, is_alternative), exponent);
    }
    // The digits are the same without an exponent.
    let (sign, digits) =
        if number.is_sign_negative() { ("-", &scientific[1..]) } else { ("", &scientific[..]) };
    let digits: String =
        digits.chars().take_while(|digit| *digit != 'e').filter(|digit| *digit != '.').collect();
    let text = match usize::try_from(exponent) {
        Ok(exponent) if exponent + 1 == digits.len() => return format!("{sign}{digits}"),
        Ok(exponent) => format!("{sign}{}.{}", &digits[..=exponent], &digits[exponent + 1..]),
        Err(_) => {
            let zeros = usize::try_from(-1 - exponent).unwrap_or_default();
            format!("{sign}0.{}{digits}", "0".repeat(zeros))
        }
    };
    without_zeros(&text, is_alternative).to_owned()
}

/// `%.*e`.
pub(super) fn format_exponent(number: f64, precision: usize) -> String {
    if let Some(name) = name_of(number) {
        return name.to_owned();
    }
    let text = format!("{number:.precision$e}");
    let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
    with_exponent(mantissa, exponent.parse().expect("the exponent is a number"))
}

/// `%.*f`.
pub(super) fn format_fixed(number: f64, precision: usize) -> String {
    name_of(number).map_or_else(|| format!("{number:.precision$}"), str::to_owned)
}

/// The text for infinity and for results that are not a number. The sign of the latter differs between
/// processors, so it is always that of an x86 processor for 0/0.
fn name_of(number: f64) -> Option<&'static str> {
    match number {
        _ if number.is_nan() => Some("-nan"),
        f64::INFINITY => Some("inf"),
        f64::NEG_INFINITY => Some("-inf"),
        _ => None,
    }
}

fn without_zeros(digits: &str, keeps_zeros: bool) -> &str {
    if keeps_zeros || !digits.contains('.') {
        return digits;
    }
    digits.trim_end_matches('0').trim_end_matches('.')
}

/// In C, an exponent has a sign and at least two digits.
fn with_exponent(mantissa: &str, exponent: i64) -> String {
    format!("{mantissa}e{exponent:+03}")
}

/// The number without its fraction, as an integer. The lowest one if it is out of range or not a number, as
/// on an x86-64 processor.
#[expect(clippy::cast_possible_truncation, reason = "the number is in the range")]
pub fn to_integer(number: f64) -> i64 {
    const END: f64 = 9_223_372_036_854_775_808.0;
    if (-END..END).contains(&number) { number as i64 } else { i64::MIN }
}

/// Like [`to_integer`], for an unsigned integer. Negative numbers are counted from 2^64 down.
pub(super) fn to_unsigned(number: f64) -> u64 {
    const HALF: f64 = 9_223_372_036_854_775_808.0;
    if number >= HALF {
        return to_integer(number - HALF).cast_unsigned() ^ (1 << 63);
    }
    to_integer(number).cast_unsigned()
}
