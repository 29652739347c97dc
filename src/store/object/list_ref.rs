//! A list for reading, in a tree or in a record of the table.
//!
//! A record has a head and the only leaf of a short list. The head is as long as that of a
//! [small](super::small) set, and differs from it in its last bit.

use std::ops::Range;

use super::list_value::{Buffer, decode, encode};
use super::name::Name;
use super::packed::{Elements, Layout, Packed};
use super::small::HEAD_BYTES;
use super::tree::{LEAF_ELEMENTS_MAX, Tree, TreeRange, tree_memory};
use crate::memory::sizes::Sizes;

/// Maximum size of the stored values of a list in a record, in bytes. Each change copies them.
const SHORT_BYTES_MAX: usize = 1 << 10;

/// This bit is set in the last byte of the head.
const LIST_MARK: u8 = 0x80;

/// The memory that a list allocates besides its tree, in bytes.
pub(super) const SUMMARY_BYTES: usize = 32;

/// A [`List`](super::List) for reading.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a> {
    pub(super) sums: Sums,
    form: Form<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Form<'a> {
    Leaf { bytes: &'a [u8], len: usize },
    Tree(&'a Tree),
}

/// What is known about all values of a list.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Sums {
    pub(super) digest: u64,
    /// The size that the values would have in a leaf as text, in bytes.
    pub(super) text_bytes: usize,
}

/// The bytes of a list in a record that precede its values.
pub(crate) type ListHead = [u8; HEAD_BYTES];

impl<'a> ListRef<'a> {
    #[inline]
    pub(super) fn of_tree(tree: &'a Tree, sums: Sums) -> ListRef<'a> {
        ListRef { sums, form: Form::Tree(tree) }
    }

    /// The list in the value of a record. `None` if that is a small set.
    #[inline]
    pub(crate) fn of_record(value: &'a [u8]) -> Option<ListRef<'a>> {
        let ([digest @ .., len, low, high], bytes) = value.split_first_chunk::<HEAD_BYTES>()?;
        let text_bytes = u16::from_le_bytes([*low, high.checked_sub(LIST_MARK)?]).into();
        let sums = Sums { digest: u64::from_le_bytes(*digest), text_bytes };
        Some(ListRef { sums, form: Form::Leaf { bytes, len: usize::from(*len) } })
    }

    /// The two parts of the value of a record. `None` if the list is too long, or still has several leaves.
    #[inline]
    pub(crate) fn to_record(self) -> Option<(ListHead, &'a [u8])> {
        self.record_bytes()?;
        let bytes = match self.form {
            Form::Leaf { bytes, .. } => bytes,
            Form::Tree(tree) => tree.only_leaf()?.as_bytes(),
        };
        let [low, high] = i16::try_from(self.sums.text_bytes).ok()?.to_le_bytes();
        let mut head = [0; HEAD_BYTES];
        head[..8].copy_from_slice(&self.sums.digest.to_le_bytes());
        head[8..].copy_from_slice(&[u8::try_from(self.len()).ok()?, low, high | LIST_MARK]);
        Some((head, bytes))
    }

    /// The size of the list in a record, in bytes. `None` if it is too long. Depends only on the values.
    #[inline]
    pub(crate) fn record_bytes(self) -> Option<usize> {
        let is_short = self.len() <= LEAF_ELEMENTS_MAX && self.stored_bytes() <= SHORT_BYTES_MAX;
        is_short.then(|| HEAD_BYTES + self.stored_bytes())
    }

    /// A tree with the stored values. It shares the memory of an existing one.
    pub(super) fn to_tree(self) -> Tree {
        match self.form {
            Form::Leaf { bytes, len } => Tree::of_leaf(Packed::of_bytes(Layout::OnlyValues, bytes), len),
            Form::Tree(tree) => tree.clone(),
        }
    }

    /// The number of values.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    #[inline]
    pub fn len(self) -> usize {
        match self.form {
            Form::Leaf { len, .. } => len,
            Form::Tree(tree) => tree.len(),
        }
    }

    /// The value at a position.
    pub fn get(self, at: usize) -> Option<Name<'a>> {
        self.range(at..at.saturating_add(1)).next()
    }

    /// The values at these positions.
    #[inline]
    pub fn range(self, positions: Range<usize>) -> impl ExactSizeIterator<Item = Name<'a>> {
        let elements = match self.form {
            Form::Leaf { bytes, len } => TreeRange::in_leaf(Elements::of_values(bytes), len, positions),
            Form::Tree(tree) => tree.range(positions),
        };
        elements.map(|element| decode(element.value))
    }

    /// The first `count` positions at which the list has this value. Compares at most `length` values. With
    /// `from_end`, the search starts at the last value, and returns the positions in descending order.
    pub fn positions_of(self, value: &[u8], length: usize, from_end: bool, count: usize) -> Vec<usize> {
        self.to_tree().positions_of(encode(value, &mut Buffer::new()), length, from_end, count)
    }

    /// The average size of a value in a snapshot, in bytes.
    pub fn average_bytes(self) -> usize {
        self.sizes().counted / self.len().max(1)
    }

    /// The sizes of a list that is not in a record. In a snapshot, each value has an empty key.
    #[inline]
    pub(crate) fn sizes(self) -> Sizes {
        let text_bytes = self.sums.text_bytes;
        let real = SUMMARY_BYTES + tree_memory(self.stored_bytes(), 5);
        Sizes { real, ..Sizes::new(text_bytes + self.len(), tree_memory(text_bytes, 5)) }
    }

    #[inline]
    pub(crate) fn digest(self) -> u64 {
        self.sums.digest
    }

    /// The size of the encoded values with their lengths, in bytes.
    #[inline]
    fn stored_bytes(self) -> usize {
        match self.form {
            Form::Leaf { bytes, .. } => bytes.len(),
            Form::Tree(tree) => tree.bytes(),
        }
    }
}
