//! How a list stores a value, so that integers need fewer bytes than their text.
//!
//! In a tree, the first byte of an integer is one with which no UTF-8 text begins. It has the lowest six bits
//! of the number, and the others follow. Binary values that look like this get an escape byte in front. A
//! value has only one encoding, so a search compares encoded values.

use smallvec::SmallVec;

use super::name::{Name, to_integer};
use super::small::{Item, NAME_BYTES_MAX, integer_bytes, item_bytes, to_number};

/// The range of the first byte of an integer.
const FIRST_MARK: u8 = 0x80;
const LAST_MARK: u8 = 0xBF;

/// The number of bits of an integer in its first byte.
const LOW_BITS: u32 = 6;

/// Maximum size of an encoded integer, in bytes.
const INTEGER_BYTES_MAX: usize = 9;

/// A shorter integer stays a text, in bytes.
const DIGITS_MIN: usize = 3;

/// The other bytes are the value.
const ESCAPE: u8 = 0xC0;

/// Room for an encoded value.
pub(super) type Buffer = SmallVec<[u8; 16]>;

/// The bytes of a value in a tree. They may be in `buffer`.
#[inline]
pub(super) fn encode<'a>(value: &'a [u8], buffer: &'a mut Buffer) -> &'a [u8] {
    buffer.clear();
    match (value, to_integer(value)) {
        (_, Some(number)) if value.len() >= DIGITS_MIN => {
            let higher = number >> LOW_BITS;
            buffer.push(FIRST_MARK | number.to_le_bytes()[0] & (LAST_MARK - FIRST_MARK));
            buffer.extend_from_slice(&higher.to_le_bytes()[..integer_bytes(higher)]);
        }
        ([first @ FIRST_MARK..=ESCAPE, ..], _) if *first == ESCAPE || value.len() <= INTEGER_BYTES_MAX => {
            buffer.push(ESCAPE);
            buffer.extend_from_slice(value);
        }
        _ => return value,
    }
    buffer
}

/// Decodes the result of [`encode`].
#[inline]
pub(super) fn decode(bytes: &[u8]) -> Name<'_> {
    match bytes {
        [first @ FIRST_MARK..=LAST_MARK, higher @ ..] if bytes.len() <= INTEGER_BYTES_MAX => {
            Name::from(to_number(higher) << LOW_BITS | i64::from(first - FIRST_MARK))
        }
        [ESCAPE, value @ ..] | value => value.into(),
    }
}

/// The element of a small list: a name, or a value if it is too long for that.
pub(super) fn to_item<'a>(value: &'a [u8], buffer: &'a mut [u8; 8]) -> Item<'a> {
    Item::new(value, &[], buffer).or(Item::of_text(&[], value)).expect("an empty name is short")
}

/// Decodes the result of [`to_item`].
#[inline]
pub(super) fn of_item(item: Item<'_>) -> Name<'_> {
    if item.value.is_empty() { item.name() } else { item.value.into() }
}

/// The size of the result of [`to_item`], in bytes.
#[inline]
pub(super) fn small_bytes(value: &[u8]) -> usize {
    if value.len() > NAME_BYTES_MAX {
        return item_bytes(0, value.len());
    }
    item_bytes(to_integer(value).map_or(value.len(), integer_bytes), 0)
}
