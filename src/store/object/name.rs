//! The name of a field or member, which a small map may store as a number.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

/// The length of the longest integer, with its sign.
const DIGITS_MAX: usize = 20;

/// The bytes of a field or member.
#[derive(Clone, Copy)]
pub struct Name<'a>(Form<'a>);

#[derive(Clone, Copy)]
enum Form<'a> {
    Stored(&'a [u8]),
    /// The text of an integer is at the end of `digits`.
    Digits {
        start: u8,
        digits: [u8; DIGITS_MAX],
    },
}

/// The number whose shortest decimal text is `text`.
pub(super) fn to_integer(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = match text {
        b"0" => return Some(0),
        [b'1'..=b'9', ..] => (false, text),
        [b'-', b'1'..=b'9', ..] => (true, &text[1..]),
        _ => return None,
    };
    // Nineteen digits cannot overflow.
    let add = |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'));
    let number = (digits.len() < DIGITS_MAX).then(|| digits.iter().try_fold(0, add))??;
    if is_negative { 0i64.checked_sub_unsigned(number) } else { i64::try_from(number).ok() }
}

impl<'a> From<&'a [u8]> for Name<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Name<'a> {
        Name(Form::Stored(bytes))
    }
}

impl From<i64> for Name<'_> {
    fn from(number: i64) -> Self {
        let (mut digits, mut start, mut rest) = ([b'-'; DIGITS_MAX], 20u8, number.unsigned_abs());
        loop {
            start -= 1;
            digits[usize::from(start)] = b'0' + (rest % 10) as u8;
            rest /= 10;
            if rest == 0 {
                return Name(Form::Digits { start: start - u8::from(number < 0), digits });
            }
        }
    }
}

impl Deref for Name<'_> {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Form::Stored(bytes) => bytes,
            Form::Digits { start, digits } => &digits[usize::from(*start)..],
        }
    }
}

impl AsRef<[u8]> for Name<'_> {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Name<'_> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Name<'_> {}

impl PartialOrd for Name<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Name<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl fmt::Debug for Name<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shortest_text_of_a_number_is_an_integer() {
        for number in [0, 1, -1, 10, -90, i64::MAX, i64::MIN] {
            let text = number.to_string();
            assert_eq!((to_integer(text.as_bytes()), &*Name::from(number)), (Some(number), text.as_bytes()));
        }
        let too_large = ["9223372036854775808", "-9223372036854775809", "99999999999999999999"];
        for text in ["", "-", "-0", "00", "01", "+1", "1 ", "1.0", "1/"].iter().chain(&too_large) {
            assert_eq!(to_integer(text.as_bytes()), None, "{text}");
        }
    }
}
