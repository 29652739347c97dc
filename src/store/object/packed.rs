//! Several elements in one allocation without pointers, like a Redis listpack.
//!
//! An element has a key and a value. Each length takes one byte, or five if it exceeds 254. The lengths come
//! first, then the key, then the value. The bytes never change: an update creates new ones, and a snapshot
//! that still has the old ones is not affected.

use std::sync::Arc;

/// Comes before a length of 255 or more, which takes four bytes. A shorter one takes a single byte.
const LONG: u8 = u8::MAX;

/// An element of a list (which has no key), hash, set or sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

impl Element<'_> {
    /// The size of the element in a packed list, in bytes.
    pub(super) fn packed_bytes(&self) -> usize {
        packed_bytes(self.key.len(), self.value.len())
    }

    pub(super) fn append_to(&self, bytes: &mut Vec<u8>) {
        append_length(self.key.len(), bytes);
        append_length(self.value.len(), bytes);
        bytes.extend_from_slice(self.key);
        bytes.extend_from_slice(self.value);
    }
}

/// The size of a packed element whose key and value have these lengths, in bytes.
pub(super) fn packed_bytes(key: usize, value: usize) -> usize {
    length_bytes(key) + length_bytes(value) + key + value
}

fn length_bytes(length: usize) -> usize {
    if length < usize::from(LONG) { 1 } else { 5 }
}

fn append_length(length: usize, bytes: &mut Vec<u8>) {
    match u8::try_from(length) {
        Ok(short) if short < LONG => bytes.push(short),
        _ => {
            bytes.push(LONG);
            bytes.extend(u32::try_from(length).expect("keys and values are limited").to_le_bytes());
        }
    }
}

/// Reads a length. Returns it with the remaining bytes.
fn read_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (&first, rest) = bytes.split_first()?;
    if first < LONG {
        return Some((usize::from(first), rest));
    }
    let (length, rest) = rest.split_first_chunk()?;
    Some((usize::try_from(u32::from_le_bytes(*length)).ok()?, rest))
}

/// Packed elements.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Packed(Arc<[u8]>);

/// The bytes must be packed elements.
impl From<Vec<u8>> for Packed {
    fn from(bytes: Vec<u8>) -> Packed {
        Packed(bytes.into())
    }
}

impl Packed {
    /// Packs some elements.
    pub(super) fn new<'a>(elements: impl Iterator<Item = Element<'a>>) -> Packed {
        let mut bytes = Vec::new();
        elements.for_each(|element| element.append_to(&mut bytes));
        Packed(bytes.into())
    }

    /// Checks bytes from a file or another node. `None` if they are not a list of complete elements.
    pub(super) fn decode(bytes: &[u8]) -> Option<Packed> {
        let mut elements = Elements(bytes);
        while !elements.0.is_empty() {
            elements.read()?;
        }
        Some(Packed(bytes.into()))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn elements(&self) -> Elements<'_> {
        Elements(&self.0)
    }

    /// These elements after a change of one of them (see [`Elements::edit`]).
    pub(super) fn edit(&self, offset: usize, is_replaced: bool, new: Option<Element<'_>>) -> Packed {
        Packed(self.elements().edit(offset, is_replaced, new).into())
    }

    /// Cuts the elements into pieces. A piece ends when it has `bytes_min` bytes, or before it has more than
    /// `bytes_max`, unless a single element is larger.
    pub(super) fn cut(&self, bytes_min: usize, bytes_max: usize) -> Vec<Packed> {
        let (mut pieces, mut start, mut end) = (Vec::new(), 0, 0);
        for element in self.elements() {
            let size = element.packed_bytes();
            if end > start && (end - start >= bytes_min || end - start + size > bytes_max) {
                pieces.push(Packed(self.0[start..end].into()));
                start = end;
            }
            end += size;
        }
        pieces.push(Packed(self.0[start..].into()));
        pieces
    }

    /// Removes the elements for which `is_removed` is true. Returns their number.
    pub(super) fn remove_where(&mut self, is_removed: impl FnMut(Element<'_>) -> bool) -> usize {
        let (kept, removed) = self.elements().without(is_removed);
        if removed > 0 {
            *self = kept.into();
        }
        removed
    }

    /// The elements of this list, followed by those of `next`.
    pub(super) fn join(&self, next: &Packed) -> Packed {
        Packed([&*self.0, &*next.0].concat().into())
    }
}

/// Iterates over packed elements.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Elements<'a>(&'a [u8]);

impl<'a> Elements<'a> {
    /// Iterates over packed elements, which must be complete.
    pub(super) fn new(packed: &'a [u8]) -> Elements<'a> {
        Elements(packed)
    }

    /// The offset of the element at a position, which may be the end, in bytes.
    pub(super) fn offset(self, at: usize) -> usize {
        let mut rest = self;
        (0..at).for_each(|_| rest.skip_one());
        self.0.len() - rest.0.len()
    }

    /// Replaces the element at this offset by `new`, or removes it if `new` is `None`. If `is_replaced` is
    /// false, keeps the element and inserts `new` before it. Returns the packed result.
    pub(super) fn edit(self, offset: usize, is_replaced: bool, new: Option<Element<'_>>) -> Vec<u8> {
        let mut rest = Elements(&self.0[offset..]);
        if is_replaced {
            rest.next().expect("the position exists");
        }
        let size = offset + new.map_or(0, |new| new.packed_bytes()) + rest.0.len();
        let mut bytes = Vec::with_capacity(size);
        bytes.extend_from_slice(&self.0[..offset]);
        if let Some(new) = new {
            new.append_to(&mut bytes);
        }
        bytes.extend_from_slice(rest.0);
        bytes
    }

    /// Packs the elements for which `is_removed` is false. Also returns the number of the others. If there
    /// are none, nothing is packed.
    pub(super) fn without(self, mut is_removed: impl FnMut(Element<'a>) -> bool) -> (Vec<u8>, usize) {
        let (mut kept, mut removed) = (Vec::new(), 0);
        // Adjacent elements are copied together. `start` is the offset of the first one.
        let (mut start, mut offset) = (0, 0);
        for element in self {
            let end = offset + element.packed_bytes();
            if is_removed(element) {
                if removed == 0 {
                    kept.reserve_exact(self.0.len());
                }
                kept.extend_from_slice(&self.0[start..offset]);
                start = end;
                removed += 1;
            }
            offset = end;
        }
        if removed > 0 {
            kept.extend_from_slice(&self.0[start..]);
        }
        (kept, removed)
    }

    /// Calls `found` with the position of each element that has this value. Returns the number of all
    /// elements. Much faster than comparing those of [`Elements::next`].
    pub(super) fn find_values(mut self, value: &[u8], mut found: impl FnMut(usize)) -> usize {
        let (mut at, last) = (0, value.last().copied().unwrap_or(0));
        let short_length = u8::try_from(value.len()).ok().filter(|length| *length < LONG);
        while !self.0.is_empty() {
            // Neighbours often have the length of the value, and differ in their last byte. The position of
            // the next one then does not depend on a byte that the processor has to load first.
            if let Some(length) = short_length {
                while let Some((element, rest)) = self.0.split_at_checked(2 + value.len())
                    && element[..2] == [0, length]
                    && element[1 + value.len()] != last
                {
                    (self.0, at) = (rest, at + 1);
                }
            }
            let Some(element) = self.next() else { break };
            if element.value.first() == value.first() && element.value == value {
                found(at);
            }
            at += 1;
        }
        at
    }

    /// Skips the next element, if there is one. Faster than [`Elements::next`].
    fn skip_one(&mut self) {
        match self.0 {
            [key, value, rest @ ..] if *key < LONG && *value < LONG => {
                self.0 = &rest[usize::from(*key) + usize::from(*value)..];
            }
            _ => drop(self.next()),
        }
    }

    /// Reads the next element. `None` if the bytes end too early.
    fn read(&mut self) -> Option<Element<'a>> {
        let (key, rest) = read_length(self.0)?;
        let (value, rest) = read_length(rest)?;
        let (key, rest) = rest.split_at_checked(key)?;
        let (value, rest) = rest.split_at_checked(value)?;
        self.0 = rest;
        Some(Element { key, value })
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;
    fn next(&mut self) -> Option<Element<'a>> {
        if self.0.is_empty() { None } else { Some(self.read().expect("packed elements are complete")) }
    }

    fn nth(&mut self, at: usize) -> Option<Element<'a>> {
        (0..at).for_each(|_| self.skip_one());
        self.next()
    }
}
