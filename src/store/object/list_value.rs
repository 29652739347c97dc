//! How a list stores a value, so that integers need fewer bytes than their text.
//!
//! The first byte of an integer is one with which no UTF-8 text begins. It has the lowest six bits of the
//! number, and the others follow. A binary value that looks like this, after any number of escape bytes, gets
//! another escape byte in front. A value has only one encoding, so a search compares encoded values.

use smallvec::SmallVec;

use super::name::{Name, to_integer};
use super::small::{integer_bytes, to_number};

/// The range of the first byte of an integer.
const FIRST_MARK: u8 = 0x80;
const LAST_MARK: u8 = 0xBF;

const ESCAPE: u8 = 0xC0;

/// The number of bits of an integer in its first byte.
const LOW_BITS: u32 = 6;

/// A shorter integer stays a text, in bytes.
const DIGITS_MIN: usize = 3;

/// Room for an encoded value.
pub(super) type Buffer = SmallVec<[u8; 16]>;

/// The bytes that a list stores for a value. They may be in `buffer`.
#[inline]
pub(super) fn encode<'a>(value: &'a [u8], buffer: &'a mut Buffer) -> &'a [u8] {
    buffer.clear();
    if let Some(number) = to_integer(value).filter(|_| value.len() >= DIGITS_MIN) {
        let higher = number >> LOW_BITS;
        buffer.push(FIRST_MARK | number.to_le_bytes()[0] & (LAST_MARK - FIRST_MARK));
        buffer.extend_from_slice(&higher.to_le_bytes()[..integer_bytes(higher)]);
    } else if is_marked(value) {
        buffer.push(ESCAPE);
        buffer.extend_from_slice(value);
    } else {
        return value;
    }
    buffer
}

/// Decodes the result of [`encode`].
#[inline]
pub(super) fn decode(bytes: &[u8]) -> Name<'_> {
    match bytes {
        [ESCAPE, value @ ..] if is_marked(value) => value.into(),
        [first, higher @ ..] if is_marked(bytes) => {
            Name::from(to_number(higher) << LOW_BITS | i64::from(first - FIRST_MARK))
        }
        _ => bytes.into(),
    }
}

/// Whether the bytes have the form of an encoded integer, after any number of escape bytes.
#[inline]
pub(super) fn is_marked(mut bytes: &[u8]) -> bool {
    while let [ESCAPE, rest @ ..] = bytes {
        bytes = rest;
    }
    matches!(bytes, [FIRST_MARK..=LAST_MARK, higher @ ..] if (1..=size_of::<i64>()).contains(&higher.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_is_decoded_as_it_was() {
        let numbers = (0..64).flat_map(|bits| [i64::MAX >> bits, i64::MIN >> bits, 1 << bits]);
        let mut values: Vec<Vec<u8>> = numbers.map(|number| number.to_string().into_bytes()).collect();
        assert!(values.iter().all(|text| encode(text, &mut Buffer::new()).len() <= text.len().min(9)));
        for (escapes, length) in (0..12).flat_map(|escapes| (0..22).map(move |length| (escapes, length))) {
            values.extend((0..=255).map(|byte| [vec![ESCAPE; escapes], vec![byte; length]].concat()));
        }
        for value in values {
            assert_eq!(*decode(encode(&value, &mut Buffer::new())), *value);
        }
    }
}
