//! A small hash, set or sorted set: bytes without pointers, which the table stores next to the key.
//!
//! A head with the digest, the number of elements and their size in a tree is followed by the elements. The
//! first byte of an element has the length of its name, and says whether it has a value, and whether the name
//! is stored as an integer. Then come the length of the value, in one or two bytes, the name, and the value.

use std::ops::Range;

use super::name::{Name, to_integer};

/// A collection whose elements would need more bytes in a tree is not small.
pub(super) const TREE_BYTES_MAX: usize = 1_000;

/// A collection with a longer name is stored in a tree. The next eight lengths stand for integers of one to
/// eight bytes.
pub(super) const NAME_BYTES_MAX: usize = 119;

/// In the first byte of an element: it has a value. In the length of the value: a second byte follows.
const MORE: u8 = 0x80;

pub(super) const HEAD_BYTES: usize = 11;

/// The room for new elements in a copy, in bytes.
const ROOM_BYTES: usize = 64;

/// The fewest bytes that can store a number with its sign.
pub(super) fn integer_bytes(number: i64) -> usize {
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    (65 - sign_bits as usize).div_ceil(8)
}

/// The number with these bytes, the lowest first.
#[inline]
pub(super) fn to_number(bytes: &[u8]) -> i64 {
    let Some((last, rest)) = bytes.split_last() else { return 0 };
    rest.iter().rfold(i64::from(last.cast_signed()), |number, byte| number << 8 | i64::from(*byte))
}

/// The size of an element whose stored name and value have these lengths, in bytes.
pub(super) fn item_bytes(name: usize, value: usize) -> usize {
    1 + usize::from(value > 0) + usize::from(value >= MORE.into()) + name + value
}

/// What is known about all elements.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Head {
    pub(super) digest: u64,
    pub(super) len: usize,
    /// The size that the elements would have in a map that is not small.
    pub(super) tree_bytes: usize,
}

/// An element as it is stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item<'a> {
    /// The length of the name, or that of an integer plus [`NAME_BYTES_MAX`].
    code: u8,
    pub(super) stored_name: &'a [u8],
    pub(super) value: &'a [u8],
}

impl<'a> Item<'a> {
    /// An element whose name is stored as it is. `None` if the name is too long.
    #[inline]
    pub(super) fn of_text(name: &'a [u8], value: &'a [u8]) -> Option<Item<'a>> {
        let code = u8::try_from(name.len()).ok().filter(|_| name.len() <= NAME_BYTES_MAX)?;
        Some(Item { code, stored_name: name, value })
    }

    /// Like [`Item::of_text`], but an integer is stored in `buffer`, in as few bytes as possible.
    pub(super) fn new(name: &'a [u8], value: &'a [u8], buffer: &'a mut [u8; 8]) -> Option<Item<'a>> {
        let Some(number) = to_integer(name) else { return Item::of_text(name, value) };
        *buffer = number.to_le_bytes();
        let bytes = integer_bytes(number);
        Some(Item { code: u8::try_from(NAME_BYTES_MAX + bytes).ok()?, stored_name: &buffer[..bytes], value })
    }

    /// The name, if it is stored as an integer.
    #[inline]
    pub(super) fn integer(self) -> Option<i64> {
        (usize::from(self.code) > NAME_BYTES_MAX).then(|| to_number(self.stored_name))
    }

    #[inline]
    pub(super) fn name(self) -> Name<'a> {
        self.integer().map_or(self.stored_name.into(), Name::from)
    }

    #[inline]
    pub(super) fn has_name_of(self, other: Item<'_>) -> bool {
        // Names of equal length often differ in their last byte, which saves a call of `memcmp`.
        self.code == other.code
            && self.stored_name.last() == other.stored_name.last()
            && self.stored_name == other.stored_name
    }

    /// The bytes in front of the name, and their number.
    #[inline]
    fn lengths(self) -> ([u8; 3], usize) {
        let [low, high, ..] = self.value.len().to_le_bytes();
        match self.value.len() {
            0 => ([self.code, 0, 0], 1),
            1..128 => ([self.code | MORE, low, 0], 2),
            _ => ([self.code | MORE, high | MORE, low], 3),
        }
    }
}

/// Iterates over the elements.
#[derive(Clone, Copy, Debug)]
pub(super) struct Items<'a> {
    bytes: &'a [u8],
    /// Where the next element begins.
    pub(super) offset: usize,
}

impl<'a> Iterator for Items<'a> {
    type Item = Item<'a>;
    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        let (code, value_bytes, rest) = match self.bytes.get(self.offset..)? {
            [code, rest @ ..] if *code < MORE => (*code, 0, rest),
            [code, length, rest @ ..] if *length < MORE => (code - MORE, usize::from(*length), rest),
            [code, high, low, rest @ ..] => {
                (code - MORE, u16::from_be_bytes([high - MORE, *low]).into(), rest)
            }
            _ => return None,
        };
        let length = usize::from(code);
        let (stored_name, rest) =
            rest.split_at(if length > NAME_BYTES_MAX { length - NAME_BYTES_MAX } else { length });
        let (value, rest) = rest.split_at(value_bytes);
        self.offset = self.bytes.len() - rest.len();
        Some(Item { code, stored_name, value })
    }
}

/// A place between two elements, or at either end.
pub(super) struct Gap<'a> {
    pub(super) previous: Option<Item<'a>>,
    /// The number of elements before the gap.
    pub(super) at: usize,
    /// The element after the gap, and its bytes. They are empty at the end.
    pub(super) next: Option<Item<'a>>,
    pub(super) next_bytes: Range<usize>,
    /// The elements after `next`.
    pub(super) rest: Items<'a>,
}

impl Gap<'_> {
    /// The empty range of bytes at the gap, to insert an element there.
    pub(super) fn no_bytes(&self) -> Range<usize> {
        self.next_bytes.start..self.next_bytes.start
    }
}

/// The bytes of a [`Small`], which may be in the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallRef<'a>(pub(crate) &'a [u8]);

impl<'a> SmallRef<'a> {
    #[inline]
    pub(super) fn head(self) -> Head {
        let Some([digest @ .., len, low, high]) = self.0.first_chunk::<HEAD_BYTES>() else {
            return Head::default();
        };
        let tree_bytes = u16::from_le_bytes([*low, *high]).into();
        Head { digest: u64::from_le_bytes(*digest), len: usize::from(*len), tree_bytes }
    }

    #[inline]
    pub(super) fn items(self) -> Items<'a> {
        Items { bytes: self.0, offset: HEAD_BYTES }
    }

    /// The gap before the first element for which `is_next` is true; otherwise the end.
    #[inline]
    pub(super) fn gap_before(self, mut is_next: impl FnMut(Item<'a>) -> bool) -> Gap<'a> {
        let (mut rest, mut previous, mut at) = (self.items(), None, 0);
        loop {
            let (start, next) = (rest.offset, rest.next());
            if next.is_none_or(&mut is_next) {
                return Gap { previous, at, next, next_bytes: start..rest.offset, rest };
            }
            (previous, at) = (next, at + 1);
        }
    }

    /// A copy, which can be changed.
    pub(super) fn to_small(self) -> Small {
        let mut bytes = Vec::with_capacity(self.0.len() + ROOM_BYTES);
        bytes.extend_from_slice(self.0);
        Small(bytes)
    }
}

/// A small collection. An empty one may have no bytes at all.
#[derive(Clone, Default, Debug)]
pub(super) struct Small(Vec<u8>);

impl Small {
    #[inline]
    pub(super) fn view(&self) -> SmallRef<'_> {
        SmallRef(&self.0)
    }

    /// Replaces the bytes of some elements, or of none, by `new`. `head` describes the result.
    pub(super) fn edit(&mut self, old: Range<usize>, new: Option<Item<'_>>, head: Head) {
        let (lengths, count) = new.map_or(([0; 3], 0), Item::lengths);
        let (name, value) = new.map_or((&[][..], &[][..]), |new| (new.stored_name, new.value));
        let (end, old_length) = (old.start + count + name.len() + value.len(), self.0.len().max(HEAD_BYTES));
        let length = old_length - old.end + end;
        if length > self.0.capacity() {
            self.0.reserve_exact(length + length / 2 + ROOM_BYTES - self.0.len());
        }
        if end != old.end || self.0.is_empty() {
            self.0.resize(length.max(old_length), 0);
            self.0.copy_within(old.end..old_length, end);
            self.0.truncate(length);
        }
        let (first, rest) = self.0[old.start..end].split_at_mut(count);
        first.iter_mut().zip(lengths).for_each(|(byte, length)| *byte = length);
        rest[..name.len()].copy_from_slice(name);
        rest[name.len()..].copy_from_slice(value);
        self.0[..8].copy_from_slice(&head.digest.to_le_bytes());
        self.0[8] = u8::try_from(head.len).expect("an element has at least six bytes in a tree");
        let tree_bytes = u16::try_from(head.tree_bytes).expect("the collection is small");
        self.0[9..HEAD_BYTES].copy_from_slice(&tree_bytes.to_le_bytes());
    }

    /// Adds an element at the end. `head` describes the result.
    pub(super) fn push(&mut self, new: Item<'_>, head: Head) {
        let end = self.0.len().max(HEAD_BYTES);
        self.edit(end..end, Some(new), head);
    }
}
