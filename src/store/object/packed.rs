//! Several elements in one allocation without pointers, like a Redis listpack.
//!
//! An element has a key and a value. Each length takes one byte, or five if it exceeds 254. The lengths come
//! first, then the key, then the value. The elements of a list have no keys, and in memory no lengths of
//! keys.
//!
//! Copies share their bytes. So elements are only changed in place if there is no copy, and a snapshot that
//! still has the old ones is not affected.

use std::iter;
use std::sync::Arc;

use crate::memory::sizes::{MOVED_BYTES_MAX, allocated};

/// Comes before a length of 255 or more, which takes four bytes. A shorter one takes a single byte.
const LONG: u8 = u8::MAX;

/// The size of the number in front of the elements: twice their size, plus one if they have no keys.
const HEAD_BYTES: usize = 4;

/// The memory that packed elements need besides their own: the head, and the counters of an `Arc`.
pub(super) const OVERHEAD_BYTES: usize = HEAD_BYTES + 16;

/// Larger allocations have no room for more elements, in bytes.
const ROOMY_BYTES_MAX: usize = 4 << 10;

/// A larger leaf has only a few elements, so a search does not read all its bytes.
const PREFETCHED_BYTES_MAX: usize = 1 << 10;

/// An element of a list (which has no key), hash, set or sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

impl Element<'_> {
    /// The size of the element in a snapshot, in bytes.
    #[inline]
    pub(super) fn packed_bytes(&self) -> usize {
        packed_bytes(self.key.len(), self.value.len())
    }

    /// Appends the element as a snapshot contains it.
    pub(super) fn append_to(&self, bytes: &mut Vec<u8>) {
        self.append_as(Layout::WithKeys, bytes);
    }

    pub(super) fn append_as(&self, layout: Layout, bytes: &mut Vec<u8>) {
        let start = bytes.len();
        bytes.resize(start + layout.bytes_of(*self), 0);
        self.write(layout, &mut bytes[start..]);
    }

    /// Overwrites `bytes`, which have the size of the element.
    fn write(&self, layout: Layout, mut bytes: &mut [u8]) {
        if layout == Layout::WithKeys {
            bytes = write_length(self.key.len(), bytes);
        }
        let (key, value) = write_length(self.value.len(), bytes).split_at_mut(self.key.len());
        key.copy_from_slice(self.key);
        value.copy_from_slice(self.value);
    }
}

/// Whether packed elements have keys.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Layout {
    #[default]
    WithKeys = 0,
    OnlyValues = 1,
}

impl Layout {
    /// The size of an element, in bytes.
    pub(super) fn bytes_of(self, element: Element<'_>) -> usize {
        element.packed_bytes() - self as usize
    }
}

/// The size of a packed element whose key and value have these lengths, in bytes.
#[inline]
pub(super) fn packed_bytes(key: usize, value: usize) -> usize {
    length_bytes(key) + length_bytes(value) + key + value
}

fn length_bytes(length: usize) -> usize {
    if length < usize::from(LONG) { 1 } else { 5 }
}

/// Writes a length. Returns the remaining bytes.
fn write_length(length: usize, bytes: &mut [u8]) -> &mut [u8] {
    bytes[0] = u8::try_from(length).unwrap_or(LONG);
    if bytes[0] == LONG {
        let long = u32::try_from(length).expect("keys and values are limited");
        bytes[1..5].copy_from_slice(&long.to_le_bytes());
    }
    &mut bytes[length_bytes(length)..]
}

/// Reads a length. Returns it with the remaining bytes.
#[inline]
fn read_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (&first, rest) = bytes.split_first()?;
    if first < LONG {
        return Some((usize::from(first), rest));
    }
    let (length, rest) = rest.split_first_chunk()?;
    Some((usize::try_from(u32::from_le_bytes(*length)).ok()?, rest))
}

/// Packed elements: a head, the elements, and as much room as the allocator would waste otherwise.
#[derive(Clone, Default, Debug)]
pub(super) struct Packed(Arc<[u8]>);

/// The head for elements of this size.
fn head(layout: Layout, bytes: usize) -> [u8; HEAD_BYTES] {
    u32::try_from(2 * bytes + layout as usize).expect("keys and values are limited").to_le_bytes()
}

impl Packed {
    /// Elements of this size, which `fill` writes.
    fn filled(layout: Layout, bytes: usize, fill: impl FnOnce(&mut [u8])) -> Packed {
        let needed = OVERHEAD_BYTES + bytes;
        let room = if needed <= ROOMY_BYTES_MAX { allocated(needed) - needed } else { 0 };
        let mut all: Arc<[u8]> = iter::repeat_n(0, HEAD_BYTES + bytes + room).collect();
        let (first, rest) = Arc::get_mut(&mut all).expect("it is new").split_at_mut(HEAD_BYTES);
        first.copy_from_slice(&head(layout, bytes));
        fill(&mut rest[..bytes]);
        Packed(all)
    }

    /// A copy of bytes, which must be packed elements.
    pub(super) fn of_bytes(layout: Layout, bytes: &[u8]) -> Packed {
        Packed::filled(layout, bytes.len(), |new| new.copy_from_slice(bytes))
    }

    /// A single element.
    pub(super) fn of_element(layout: Layout, element: Element<'_>) -> Packed {
        Packed::filled(layout, layout.bytes_of(element), |new| element.write(layout, new))
    }

    /// Checks bytes from a file or another node. `None` if they are not a list of complete elements.
    pub(super) fn decode(bytes: &[u8]) -> Option<Packed> {
        let mut elements = Elements { bytes, layout: Layout::WithKeys };
        while !elements.bytes.is_empty() {
            elements.read()?;
        }
        Some(Packed::of_bytes(Layout::WithKeys, bytes))
    }

    #[inline]
    pub(super) fn as_bytes(&self) -> &[u8] {
        self.elements().bytes
    }

    #[inline]
    pub(super) fn layout(&self) -> Layout {
        self.elements().layout
    }

    #[inline]
    pub(super) fn elements(&self) -> Elements<'_> {
        let Some((head, rest)) = self.0.split_first_chunk() else { return Elements::default() };
        let head = u32::from_le_bytes(*head) as usize;
        let layout = if head.is_multiple_of(2) { Layout::WithKeys } else { Layout::OnlyValues };
        Elements { bytes: &rest[..head / 2], layout }
    }

    /// Loads the bytes into the CPU caches. A search reads one element after the other, and would wait for
    /// each cache line in turn. Here the CPU waits for all at the same time.
    pub(super) fn prefetch(&self) {
        let (lines, _) = self.0[..self.0.len().min(PREFETCHED_BYTES_MAX)].as_chunks::<64>();
        for line in lines {
            std::hint::black_box(line[63]);
        }
    }

    /// Replaces the element at this offset by `new`, or removes it if `new` is `None`. If `is_replaced` is
    /// false, keeps the element and inserts `new` before it.
    pub(super) fn edit(&mut self, offset: usize, is_replaced: bool, new: Option<Element<'_>>) {
        let Elements { bytes: old, layout } = self.elements();
        let mut rest = self.elements().from(offset);
        if is_replaced {
            rest.next().expect("the position exists");
        }
        // The elements after the change move from `kept` to `end`.
        let kept = old.len() - rest.bytes.len()..old.len();
        let end = offset + new.map_or(0, |new| layout.bytes_of(new));
        let (bytes, capacity) = (end + kept.len(), self.0.len().saturating_sub(HEAD_BYTES));
        let write = |bytes: &mut [u8]| new.iter().for_each(|new| new.write(layout, &mut bytes[offset..end]));
        if (bytes..bytes + bytes / 2 + 64).contains(&capacity)
            && let Some((first, elements)) = Arc::get_mut(&mut self.0).and_then(<[u8]>::split_first_chunk_mut)
        {
            *first = head(layout, bytes);
            if kept.start != end {
                elements.copy_within(kept, end);
            }
            return write(elements);
        }
        let old = self.as_bytes();
        *self = Packed::filled(layout, bytes, |elements| {
            elements[..offset].copy_from_slice(&old[..offset]);
            write(elements);
            elements[end..].copy_from_slice(&old[kept]);
        });
    }

    /// Moves the elements to a new allocation, unless they are very long or in use by a copy. Returns the
    /// number of copied bytes.
    pub(super) fn reallocate(&mut self) -> usize {
        let bytes = self.as_bytes().len();
        if bytes == 0 || bytes > MOVED_BYTES_MAX || Arc::strong_count(&self.0) > 1 {
            return 0;
        }
        *self = Packed::of_bytes(self.layout(), self.as_bytes());
        bytes
    }

    /// Cuts the elements into pieces. A piece ends when it has `bytes_min` bytes, or before it has more than
    /// `bytes_max`, unless a single element is larger.
    pub(super) fn cut(&self, bytes_min: usize, bytes_max: usize) -> Vec<Packed> {
        let Elements { bytes, layout } = self.elements();
        let (mut pieces, mut start, mut end) = (Vec::new(), 0, 0);
        for element in self.elements() {
            let size = layout.bytes_of(element);
            if end > start && (end - start >= bytes_min || end - start + size > bytes_max) {
                pieces.push(Packed::of_bytes(layout, &bytes[start..end]));
                start = end;
            }
            end += size;
        }
        pieces.push(Packed::of_bytes(layout, &bytes[start..]));
        pieces
    }

    /// Removes the elements for which `is_removed` is true. Returns their number.
    pub(super) fn remove_where(&mut self, mut is_removed: impl FnMut(Element<'_>) -> bool) -> usize {
        let Elements { bytes, layout } = self.elements();
        let (mut kept, mut removed) = (Vec::new(), 0);
        // Adjacent elements are copied together. `start` is the offset of the first one.
        let (mut start, mut offset) = (0, 0);
        for element in self.elements() {
            let end = offset + layout.bytes_of(element);
            if is_removed(element) {
                if removed == 0 {
                    kept.reserve_exact(bytes.len());
                }
                kept.extend_from_slice(&bytes[start..offset]);
                start = end;
                removed += 1;
            }
            offset = end;
        }
        if removed > 0 {
            kept.extend_from_slice(&bytes[start..]);
            *self = Packed::of_bytes(layout, &kept);
        }
        removed
    }

    /// The elements of this list, followed by those of `next`.
    pub(super) fn join(&self, next: &Packed) -> Packed {
        Packed::of_bytes(self.layout(), &[self.as_bytes(), next.as_bytes()].concat())
    }
}

/// Iterates over packed elements.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Elements<'a> {
    bytes: &'a [u8],
    layout: Layout,
}

impl<'a> Elements<'a> {
    /// The elements in the bytes of a leaf without keys.
    pub(super) fn of_values(bytes: &'a [u8]) -> Elements<'a> {
        Elements { bytes, layout: Layout::OnlyValues }
    }

    /// The elements from this offset on.
    pub(super) fn from(self, offset: usize) -> Elements<'a> {
        Elements { bytes: &self.bytes[offset..], ..self }
    }

    /// The offset of the element at a position, which may be the end, in bytes.
    pub(super) fn offset(self, at: usize) -> usize {
        let mut rest = self;
        (0..at).for_each(|_| rest.skip_one());
        self.bytes.len() - rest.bytes.len()
    }

    /// Skips elements whose keys begin with a lower number than `prefix`. Returns how many, and their size in
    /// bytes. Stops early at a key of less than eight bytes, and at a long length.
    #[inline]
    pub(super) fn skip_lower(self, prefix: u64) -> (usize, usize) {
        let mut count = 0;
        let mut offset = 0;
        while self.layout == Layout::WithKeys
            && let Some(&[key, value, ref first @ ..]) = self.bytes[offset..].first_chunk::<10>()
            && (8..LONG).contains(&key)
            && value < LONG
            && u64::from_be_bytes(*first) < prefix
        {
            count += 1;
            offset += 2 + usize::from(key) + usize::from(value);
        }
        (count, offset)
    }

    /// Calls `found` with the position of each element that has this value. Returns the number of all
    /// elements. Much faster than comparing those of [`Elements::next`].
    pub(super) fn find_values(mut self, value: &[u8], mut found: impl FnMut(usize)) -> usize {
        let (mut at, last) = (0, value.last().copied().unwrap_or(0));
        let is_list = self.layout == Layout::OnlyValues;
        let short_length = u8::try_from(value.len()).ok().filter(|length| is_list && *length < LONG);
        while !self.bytes.is_empty() {
            // Neighbours often have the length of the value, and differ in their last byte. The position of
            // the next one then does not depend on a byte that the processor has to load first.
            if let Some(length) = short_length {
                while let Some((element, rest)) = self.bytes.split_at_checked(1 + value.len())
                    && element[0] == length
                    && element[value.len()] != last
                {
                    (self.bytes, at) = (rest, at + 1);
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
    #[inline]
    fn skip_one(&mut self) {
        match (self.layout, self.bytes) {
            (Layout::WithKeys, [key, value, rest @ ..]) if *key < LONG && *value < LONG => {
                self.bytes = &rest[usize::from(*key) + usize::from(*value)..];
            }
            (Layout::OnlyValues, [value, rest @ ..]) if *value < LONG => {
                self.bytes = &rest[usize::from(*value)..];
            }
            _ => drop(self.next()),
        }
    }

    /// Reads the next element. `None` if the bytes end too early.
    #[inline]
    fn read(&mut self) -> Option<Element<'a>> {
        let (key, rest) =
            if self.layout == Layout::WithKeys { read_length(self.bytes)? } else { (0, self.bytes) };
        let (value, rest) = read_length(rest)?;
        let (key, rest) = rest.split_at_checked(key)?;
        let (value, rest) = rest.split_at_checked(value)?;
        self.bytes = rest;
        Some(Element { key, value })
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;
    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        if self.bytes.is_empty() { None } else { Some(self.read().expect("packed elements are complete")) }
    }

    fn nth(&mut self, at: usize) -> Option<Element<'a>> {
        (0..at).for_each(|_| self.skip_one());
        self.next()
    }
}
