//! Decimal numbers for INCRBYFLOAT, without floating point.
//!
//! Redis adds in the processor's 80-bit floating-point format and prints 17 decimal places. The last digits
//! can differ between processors, but all replicas must compute the same result. Also, 1234567.1 + 0.2 should
//! be exactly 1234567.3. So numbers here are integer multiples of 10^-17. Sums are exact, and equal to those
//! of Redis except for the rounding errors of Redis. The disadvantage is a smaller range: 128 bits hold
//! numbers below 1.7 * 10^21.

use std::fmt;

/// The number of decimal places, as many as Redis prints.
const PLACES: usize = 17;

/// The number 1 as a multiple of 10^-17.
const ONE: u128 = 100_000_000_000_000_000;

/// The largest number of digits of an i128. Leading zeros do not count.
const DIGITS_MAX: i64 = 39;

/// The longest text that is parsed as a number, in bytes. The limit keeps parsing fast.
const TEXT_BYTES_MAX: usize = 512;

/// A number, stored as an integer multiple of 10^-17.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) struct Decimal(pub(in crate::keyspace) i128);

/// A parsed number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::keyspace) enum Number {
    /// A number that can be added.
    Finite(Decimal),
    /// An infinity: it is a valid argument, but cannot be added.
    Infinite,
}

impl Number {
    /// The exact sum, if it is in range.
    pub(in crate::keyspace) fn checked_add(self, other: Number) -> Option<Decimal> {
        match (self, other) {
            (Number::Finite(Decimal(number)), Number::Finite(Decimal(other))) => {
                number.checked_add(other).map(Decimal)
            }
            _ => None,
        }
    }

    /// Parses a number such as `-12.5e3`. The sign, the point and the exponent are optional.
    pub(in crate::keyspace) fn parse(text: &[u8]) -> Option<Number> {
        let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        let (negative, unsigned) = match text.as_bytes().first()? {
            b'-' => (true, &text[1..]),
            b'+' => (false, &text[1..]),
            _ => (false, text),
        };
        if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
            return Some(Number::Infinite);
        }
        let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, parse_exponent(exponent)?),
            None => (unsigned, 0),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
        if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        // The position of the decimal point among the digits. All digits up to the 17th decimal place make up
        // the number as a multiple of 10^-17.
        let point = i64::try_from(whole.len()).expect("a short text") + exponent;
        let count = parse_rounded(&digits, point + i64::try_from(PLACES).expect("a small number"))?;
        Some(Number::Finite(Decimal(if negative { -count } else { count })))
    }
}

/// Parses the exponent and limits it to ±2^20. Beyond these limits, every number is zero or out of range.
fn parse_exponent(text: &str) -> Option<i64> {
    const EXPONENT_MAX: i64 = 1 << 20;
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let limit = if text.starts_with('-') { -EXPONENT_MAX } else { EXPONENT_MAX };
    Some(text.parse().map_or(limit, |exponent: i64| exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX)))
}

/// Parses the first `length` digits as an integer, which is rounded up if the next digit is at least 5.
/// Missing digits count as zeros. `None` if the integer does not fit into an i128.
fn parse_rounded(digits: &[u8], length: i64) -> Option<i128> {
    let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
    let digits = &digits[zeros..];
    let length = length - i64::try_from(zeros).expect("a short text");
    if digits.is_empty() || length < 0 {
        return Some(0);
    }
    if length > DIGITS_MAX {
        return None;
    }
    let length = usize::try_from(length).expect("between zero and a small number");
    let digit = |place: usize| digits.get(place).map_or(0, |digit| i128::from(digit - b'0'));
    let mut count: i128 = 0;
    for place in 0..length {
        count = count.checked_mul(10)?.checked_add(digit(place))?;
    }
    count.checked_add(i128::from(digit(length) >= 5))
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        let (whole, fraction) = (self.0.unsigned_abs() / ONE, self.0.unsigned_abs() % ONE);
        write!(formatter, "{sign}{whole}")?;
        let places = format!("{fraction:0PLACES$}");
        match places.trim_end_matches('0') {
            "" => Ok(()),
            places => write!(formatter, ".{places}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> Option<String> {
        match Number::parse(text.as_bytes())? {
            Number::Finite(decimal) => Some(decimal.to_string()),
            Number::Infinite => Some("inf".into()),
        }
    }

    #[test]
    fn numbers_are_read_as_redis_reads_them() {
        for (text, number) in [
            ("0", "0"),
            ("-0.0", "0"),
            ("+10.50", "10.5"),
            (".5", "0.5"),
            ("5.", "5"),
            ("3.0e3", "3000"),
            ("314e-2", "3.14"),
            ("-1E-17", "-0.00000000000000001"),
            ("1e-18", "0"),
            ("5e-18", "0.00000000000000001"),
            ("0000000000000000000000000000000000000000000000001", "1"),
            ("0.00000000000000000000000000001e20", "0.000000001"),
            ("999999999999999999999", "999999999999999999999"),
            ("0e99999999999999999999", "0"),
            ("1e-99999999999999999999", "0"),
            ("-Infinity", "inf"),
        ] {
            assert_eq!(shown(text).as_deref(), Some(number), "{text}");
        }
        for text in
            ["", "-", ".", "e3", "1e", "1e+", "1 ", " 1", "1.2.3", "abc", "nan", "0x10", "1e22", "1_0"]
        {
            assert_eq!(shown(text), None, "{text}");
        }
    }

    #[test]
    fn sums_are_exact_or_refused() {
        let decimal = |text: &str| Number::parse(text.as_bytes()).expect("a number");
        let sum = |one, other| decimal(one).checked_add(decimal(other)).map(|sum| sum.to_string());
        assert_eq!(sum("0.1", "0.2").as_deref(), Some("0.3"));
        assert_eq!(sum("1234567.1", "0.2").as_deref(), Some("1234567.3"));
        assert_eq!(sum("10.5", "-10.5").as_deref(), Some("0"));
        assert_eq!(sum("1.5e21", "1.5e21"), None);
    }
}
