//! A hash, set or sorted set with up to a few hundred short elements, in one allocation.
//!
//! The names and values come first, without anything between them. Up to three columns follow, each with one
//! byte for each element:
//!
//! * Tags, which depend on the whole name. A search compares many of them at once.
//! * Codes, with the length of the name. The column is missing while all names are integers of two bytes.
//! * The lengths of the values. The column is missing while all values are empty.
//!
//! The offset of an element is the sum of the lengths before it, which the processor also adds many at once.
//! The tag of an integer replaces its lowest byte, so it needs no further memory.

use std::ops::Range;

use super::content::{Content, Delay, Kind, Tally};
use super::large_map::{digest, to_tree_key};
use super::name::{Name, to_integer};
use super::score::Score;
use super::small::{integer_bytes, to_number};
use crate::keys::key::Key;
use crate::memory::sizes::allocated;

/// The memory of a [`Medium`] without its elements, in bytes.
pub(super) const MEDIUM_BYTES: usize = 64;

/// Maximum length of a value, in bytes.
pub(super) const VALUE_BYTES_MAX: usize = u8::MAX as usize;

/// This bit is set in the code of an integer.
const INTEGER: u8 = 0x80;

/// The code of an integer of up to two bytes.
const SHORT_INTEGER: u8 = INTEGER | 1;

/// The processor compares this many tags at once.
const GROUP: usize = 32;

/// The elements of a medium collection.
#[derive(Clone, Debug)]
pub(super) struct Medium {
    /// That of a large collection with the same elements.
    pub(super) digest: u64,
    bytes: Vec<u8>,
    tally: Tally,
    len: u16,
    tree_bytes: u16,
    has_codes: bool,
    has_values: bool,
    /// Whether a map is known to be in the order of its hashes.
    pub(super) is_sorted: bool,
    pub(super) delay: Delay,
}

const _: () = assert!(size_of::<Medium>() <= MEDIUM_BYTES);

/// An element as it is stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct MediumItem<'a> {
    tag: u8,
    code: u8,
    /// The name, or an integer without its lowest byte.
    pub(super) stored_name: &'a [u8],
    /// The value, or the result of [`Score::to_integer_bytes`].
    pub(super) value: &'a [u8],
}

/// The size of an element whose name may be this number, in bytes.
pub(super) fn element_bytes(name: &[u8], number: Option<i64>, value_bytes: usize) -> usize {
    let name_bytes = match number.map(integer_bytes) {
        None => 2 + name.len(),
        Some(..=2) => 2,
        Some(bytes) => 1 + bytes,
    };
    name_bytes + value_bytes + usize::from(value_bytes > 0)
}

/// What the higher bytes of an integer add to its tag. Otherwise round numbers would have equal tags.
fn scramble(higher: i64) -> u8 {
    higher.cast_unsigned().wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes()[0]
}

impl<'a> MediumItem<'a> {
    /// An element with a value as a tree has it. `None` if the name is too long.
    fn new(kind: Kind, name: &'a [u8], value: &'a [u8], buffer: &'a mut [u8; 8]) -> Option<MediumItem<'a>> {
        if kind == Kind::Map
            && let Some(number) = to_integer(name)
        {
            *buffer = number.to_le_bytes();
            let stored_name = &buffer[1..integer_bytes(number).max(2)];
            let code = INTEGER | u8::try_from(stored_name.len()).ok()?;
            return Some(MediumItem { tag: buffer[0] ^ scramble(number >> 8), code, stored_name, value });
        }
        let value = match value.try_into() {
            Ok(score) if kind == Kind::Scores => {
                let (bytes, count) = Score::of_bytes(score).to_integer_bytes();
                *buffer = bytes;
                &buffer[..count]
            }
            _ => value,
        };
        let code = u8::try_from(name.len()).ok().filter(|code| *code < INTEGER)?;
        Some(MediumItem { tag: Key::hash_of(name).to_le_bytes()[0], code, stored_name: name, value })
    }

    /// The name, if it is stored as an integer.
    #[inline]
    pub(super) fn integer(self) -> Option<i64> {
        let higher = (self.code >= INTEGER).then(|| to_number(self.stored_name))?;
        Some(higher << 8 | i64::from(self.tag ^ scramble(higher)))
    }

    #[inline]
    pub(super) fn name(self) -> Name<'a> {
        self.integer().map_or(self.stored_name.into(), Name::from)
    }

    /// The member and the score in an element of a sorted set.
    #[inline]
    pub(super) fn member(self) -> (&'a [u8], Score) {
        (self.stored_name, Score::of_integer_bytes(self.value))
    }

    /// Its bytes in the three columns.
    fn cells(self) -> [u8; 3] {
        [self.tag, self.code, u8::try_from(self.value.len()).expect("the value is short")]
    }
}

/// Iterates over the elements from a position on.
#[derive(Clone, Copy, Debug)]
pub(super) struct MediumItems<'a> {
    /// The names and values that remain.
    data: &'a [u8],
    /// The whole columns. One that is missing is empty.
    tags: &'a [u8],
    codes: &'a [u8],
    lengths: &'a [u8],
    /// The position of the next element.
    pub(super) at: usize,
}

impl MediumItems<'_> {
    /// Skips the elements before this position, which may be the end.
    #[inline]
    fn skip_to(&mut self, at: usize) {
        let sum = |cells: &[u8], mask: u8| {
            usize::from(cells.iter().fold(0u16, |sum, cell| sum.wrapping_add((cell & mask).into())))
        };
        let names = self.codes.get(self.at..at).map_or(at - self.at, |codes| sum(codes, !INTEGER));
        let values = self.lengths.get(self.at..at).map_or(0, |lengths| sum(lengths, u8::MAX));
        (self.data, self.at) = (&self.data[names + values..], at);
    }
}

impl<'a> Iterator for MediumItems<'a> {
    type Item = MediumItem<'a>;
    #[inline]
    fn next(&mut self) -> Option<MediumItem<'a>> {
        let tag = *self.tags.get(self.at)?;
        let code = self.codes.get(self.at).copied().unwrap_or(SHORT_INTEGER);
        let (stored_name, rest) = self.data.split_at((code & !INTEGER).into());
        let (value, rest) = rest.split_at(self.lengths.get(self.at).copied().unwrap_or(0).into());
        (self.data, self.at) = (rest, self.at + 1);
        Some(MediumItem { tag, code, stored_name, value })
    }
}

impl Medium {
    /// A collection with these elements, which must fit. The values are those of a tree.
    pub(super) fn new(
        content: Content,
        digest: u64,
        elements: impl Iterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
    ) -> Medium {
        let mut data = Vec::with_capacity(content.tree_bytes);
        let mut columns = [(); 3].map(|()| Vec::with_capacity(content.len));
        for (name, value) in elements {
            let mut buffer = [0; 8];
            let item = MediumItem::new(content.tally.kind, name.as_ref(), value.as_ref(), &mut buffer);
            let item = item.expect("the name is short");
            data.extend_from_slice(item.stored_name);
            data.extend_from_slice(item.value);
            columns.iter_mut().zip(item.cells()).for_each(|(column, cell)| column.push(cell));
        }
        let [tags, codes, lengths] = &columns;
        let has_codes = codes.iter().any(|code| *code != SHORT_INTEGER);
        let has_values = lengths.iter().any(|length| *length > 0);
        let parts: [&[u8]; 4] =
            [&data, tags, if has_codes { codes } else { &[] }, if has_values { lengths } else { &[] }];
        let mut medium = Medium {
            digest,
            bytes: parts.concat(),
            tally: content.tally,
            len: 0,
            tree_bytes: 0,
            has_codes,
            has_values,
            is_sorted: false,
            delay: Delay::default(),
        };
        medium.set_content(content);
        medium
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len.into()
    }

    #[inline]
    pub(super) fn content(&self) -> Content {
        Content { tally: self.tally, len: self.len(), tree_bytes: self.tree_bytes.into() }
    }

    /// The elements from this position on.
    #[inline]
    pub(super) fn items_from(&self, at: usize) -> MediumItems<'_> {
        let (data, columns) = self.bytes.split_at(self.data_bytes());
        let (tags, rest) = columns.split_at(self.len());
        let (codes, lengths) = rest.split_at(if self.has_codes { self.len() } else { 0 });
        let mut items = MediumItems { data, tags, codes, lengths, at: 0 };
        items.skip_to(at.min(self.len()));
        items
    }

    /// The element at a position.
    pub(super) fn get(&self, at: usize) -> Option<MediumItem<'_>> {
        self.items_from(at).next()
    }

    /// The element with this name, and its position.
    pub(super) fn find(&self, name: &[u8]) -> Option<(usize, MediumItem<'_>)> {
        let (mut buffer, mut items) = ([0; 8], self.items_from(0));
        let wanted = MediumItem::new(self.tally.kind, name, &[], &mut buffer)?;
        let has_tag = |tags: &[u8]| tags.iter().fold(false, |found, tag| found | (*tag == wanted.tag));
        for (group, tags) in items.tags.chunks(GROUP).enumerate().filter(|(_, tags)| has_tag(tags)) {
            for at in (0..tags.len()).filter(|at| tags[*at] == wanted.tag).map(|at| group * GROUP + at) {
                items.skip_to(at);
                let item = items.next()?;
                if item.code == wanted.code && item.stored_name == wanted.stored_name {
                    return Some((at, item));
                }
            }
        }
        None
    }

    /// The number of elements for which `is_before` is true. They must precede all others.
    pub(super) fn partition_point(&self, is_before: impl Fn(MediumItem<'_>) -> bool) -> usize {
        let (mut first, mut end) = (self.items_from(0), self.len());
        while first.at < end {
            let (mut rest, middle) = (first, first.at.midpoint(end));
            rest.skip_to(middle);
            if rest.next().is_some_and(&is_before) {
                first = rest;
            } else {
                end = middle;
            }
        }
        end
    }

    /// Inserts an element, which must fit. Adds its digest, but not that of its place.
    pub(super) fn insert(&mut self, at: usize, name: &[u8], value: &[u8]) {
        let (mut buffer, len) = ([0; 8], self.len());
        let item = MediumItem::new(self.tally.kind, name, value, &mut buffer).expect("the name is short");
        let (offset, columns) = (self.offset(at), self.data_bytes());
        if !self.has_codes && item.code != SHORT_INTEGER {
            self.resize(columns + len..columns + len, len).fill(SHORT_INTEGER);
            self.has_codes = true;
        }
        self.make_room_for_value(item.value);
        let cells = item.cells().into_iter().zip([true, self.has_codes, self.has_values]);
        for (column, (cell, _)) in cells.filter(|(_, exists)| *exists).enumerate() {
            let start = columns + column * (len + 1) + at;
            self.resize(start..start, 1)[0] = cell;
        }
        let name_bytes = item.stored_name.len();
        let bytes = self.resize(offset..offset, name_bytes + item.value.len());
        bytes[..name_bytes].copy_from_slice(item.stored_name);
        bytes[name_bytes..].copy_from_slice(item.value);
        self.digest = self.digest.wrapping_add(digest(&to_tree_key(name), value));
        self.set_content(self.content().with(name, value));
    }

    /// Replaces the value of the element of a map with this position and name. `content` describes the
    /// result.
    pub(super) fn replace(&mut self, at: usize, name: &[u8], value: &[u8], content: Content) {
        let (mut items, key) = (self.items_from(at), to_tree_key(name));
        let old = items.next().expect("the position exists").value;
        let end = self.data_bytes() - items.data.len();
        let replaced = end - old.len()..end;
        self.digest = self.digest.wrapping_sub(digest(&key, old)).wrapping_add(digest(&key, value));
        if replaced.len() != value.len() {
            self.make_room_for_value(value);
            let cell = self.bytes.len() - self.len() + at;
            self.bytes[cell] = u8::try_from(value.len()).expect("the value is short");
        }
        self.resize(replaced, value.len()).copy_from_slice(value);
        self.set_content(content);
    }

    /// Removes the elements at these positions. Subtracts their digests, but not those of their places.
    pub(super) fn remove(&mut self, positions: Range<usize>) {
        let (mut items, mut content, mut sum) =
            (self.items_from(positions.start), self.content(), self.digest);
        let columns = self.data_bytes();
        let start = columns - items.data.len();
        for item in items.by_ref().take(positions.len()) {
            let score = (self.tally.kind == Kind::Scores).then(|| item.member().1.to_bytes());
            let (name, value) = (item.name(), score.as_ref().map_or(item.value, |score| score));
            (content, sum) =
                (content.without(&name, value), sum.wrapping_sub(digest(&to_tree_key(&name), value)));
        }
        let removed = start..columns - items.data.len();
        for column in (0..self.columns()).rev() {
            let first = columns + column * self.len();
            self.resize(first + positions.start..first + positions.end, 0);
        }
        self.resize(removed, 0);
        self.digest = sum;
        self.set_content(content);
    }

    fn set_content(&mut self, content: Content) {
        let short = |number| u16::try_from(number).expect("the elements fit");
        (self.tally, self.len, self.tree_bytes) =
            (content.tally, short(content.len), short(content.tree_bytes));
        if self.bytes.capacity() > self.bytes.len() + self.bytes.len() / 2 + MEDIUM_BYTES {
            // A copy, because the allocator does not shrink a block to more than half of its size.
            self.bytes = self.bytes.clone();
        }
    }

    /// Adds the column with the lengths of the values if this value needs it.
    fn make_room_for_value(&mut self, value: &[u8]) {
        if !self.has_values && !value.is_empty() {
            self.resize(self.bytes.len()..self.bytes.len(), self.len()).fill(0);
            self.has_values = true;
        }
    }

    #[inline]
    fn columns(&self) -> usize {
        1 + usize::from(self.has_codes) + usize::from(self.has_values)
    }

    /// The size of the names and values, in bytes.
    #[inline]
    fn data_bytes(&self) -> usize {
        self.bytes.len() - self.columns() * self.len()
    }

    /// The offset of the name at a position, which may be the end.
    fn offset(&self, at: usize) -> usize {
        self.data_bytes() - if at == self.len() { 0 } else { self.items_from(at).data.len() }
    }

    /// Replaces some bytes by this number of others, which the caller must overwrite.
    fn resize(&mut self, old: Range<usize>, length: usize) -> &mut [u8] {
        let (old_total, end) = (self.bytes.len(), old.start + length);
        if end != old.end {
            let total = old_total - old.len() + length;
            if total > self.bytes.capacity() {
                self.bytes.reserve_exact(allocated(total) - old_total);
            }
            self.bytes.resize(total.max(old_total), 0);
            self.bytes.copy_within(old.end..old_total, end);
            self.bytes.truncate(total);
        }
        &mut self.bytes[old.start..end]
    }
}
