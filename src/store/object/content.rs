//! Sums over the elements of a hash, set or sorted set, from which its best form and its sizes follow.
//!
//! A collection is [small](super::small), [medium](super::medium) or large. After it has outgrown a form, it
//! keeps the next one for some changes, even if it would fit again. So the form depends on the history of a
//! node, and no result may depend on it. Sizes are those of the best form.

use super::large_map::{HASH_BYTES, LISTED_MAX, counted_bytes, tree_bytes};
use super::medium::{self, MEDIUM_BYTES};
use super::name::to_integer;
use super::score::Score;
use super::small::{HEAD_BYTES, NAME_BYTES_MAX, TREE_BYTES_MAX, integer_bytes, item_bytes};
use super::tree::tree_memory;
use crate::memory::sizes::{Sizes, allocated};

/// Maximum size of the elements of a medium collection, in bytes. A change may move all of them.
const MEDIUM_BYTES_MAX: u16 = 16 << 10;

/// Maximum number of members of a medium sorted set. A scan or a snapshot sorts them by their hashes.
const MEDIUM_MEMBERS_MAX: usize = 128;

/// The memory of a large map without its tree, in bytes.
const LARGE_BYTES: usize = 64;

/// What the values of the elements are.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Kind {
    /// Those of a hash or a set.
    #[default]
    Map,
    /// The results of [`Score::to_bytes`].
    Scores,
}

/// The sums that a collection updates with each change.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Tally {
    pub(super) kind: Kind,
    /// The size of the elements in a small and in a medium collection, in bytes, modulo 2^16.
    small_bytes: u16,
    medium_bytes: u16,
    /// The number of names that only a large collection can have.
    long_names: u32,
    /// The number of values that a medium collection cannot have.
    long_values: u32,
}

impl Tally {
    /// That of a collection without elements.
    pub(super) fn new(kind: Kind) -> Tally {
        Tally { kind, ..Tally::default() }
    }

    #[expect(clippy::cast_possible_truncation, reason = "the sizes are only used if they are small")]
    fn of_element(kind: Kind, name: &[u8], value: &[u8]) -> Tally {
        let (small, medium) = if kind == Kind::Scores {
            let score = value.try_into().map_or(Score::default(), Score::of_bytes);
            let medium = medium::element_bytes(name, None, score.to_integer_bytes().1);
            (item_bytes(name.len(), score.to_short_bytes().1), medium)
        } else {
            let number = to_integer(name);
            let small = item_bytes(number.map_or(name.len(), integer_bytes), value.len());
            (small, medium::element_bytes(name, number, value.len()))
        };
        Tally {
            kind,
            small_bytes: small as u16,
            medium_bytes: medium as u16,
            long_names: (name.len() > NAME_BYTES_MAX).into(),
            long_values: (value.len() > medium::VALUE_BYTES_MAX).into(),
        }
    }

    pub(super) fn add(&mut self, name: &[u8], value: &[u8]) {
        let element = Tally::of_element(self.kind, name, value);
        self.small_bytes = self.small_bytes.wrapping_add(element.small_bytes);
        self.medium_bytes = self.medium_bytes.wrapping_add(element.medium_bytes);
        self.long_names += element.long_names;
        self.long_values += element.long_values;
    }

    pub(super) fn remove(&mut self, name: &[u8], value: &[u8]) {
        let element = Tally::of_element(self.kind, name, value);
        self.small_bytes = self.small_bytes.wrapping_sub(element.small_bytes);
        self.medium_bytes = self.medium_bytes.wrapping_sub(element.medium_bytes);
        self.long_names -= element.long_names;
        self.long_values -= element.long_values;
    }
}

/// What is known about all elements of a medium or large collection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    pub(super) tally: Tally,
    pub(super) len: usize,
    /// The size of the elements in the tree of a large map.
    pub(super) tree_bytes: usize,
}

impl Content {
    /// The content with another element.
    pub(super) fn with(mut self, name: &[u8], value: &[u8]) -> Content {
        self.tally.add(name, value);
        Content { len: self.len + 1, tree_bytes: self.tree_bytes + tree_bytes(name, value), ..self }
    }

    /// The content without one of its elements.
    pub(super) fn without(mut self, name: &[u8], value: &[u8]) -> Content {
        self.tally.remove(name, value);
        Content { len: self.len - 1, tree_bytes: self.tree_bytes - tree_bytes(name, value), ..self }
    }

    /// The size of a small collection with these elements, in bytes. `None` if they do not fit.
    pub(super) fn small_bytes(self) -> Option<usize> {
        let fits = self.tree_bytes <= TREE_BYTES_MAX && self.tally.long_names == 0;
        fits.then(|| HEAD_BYTES + usize::from(self.tally.small_bytes))
    }

    /// Whether the elements fit into a medium collection.
    pub(super) fn fits_medium(self) -> bool {
        let Tally { kind, medium_bytes, long_names, long_values, .. } = self.tally;
        self.len <= if kind == Kind::Map { LISTED_MAX } else { MEDIUM_MEMBERS_MAX }
            && self.tree_bytes <= u16::MAX.into()
            && medium_bytes <= MEDIUM_BYTES_MAX
            && long_names + long_values == 0
    }

    /// The size of the elements without their hashes, if no name is long.
    pub(super) fn bytes_without_hashes(self) -> usize {
        self.tree_bytes - HASH_BYTES * self.len
    }

    /// The sizes of the collection. `without_hashes` is the exact result of
    /// [`Content::bytes_without_hashes`]. `order` has the sizes of the second tree that a large sorted set
    /// has.
    pub(super) fn sizes(self, without_hashes: impl FnOnce() -> usize, order: Sizes) -> Sizes {
        let Content { len, tree_bytes, tally } = self;
        let counted = counted_bytes(tree_bytes, without_hashes) + order.counted;
        if let Some(bytes) = self.small_bytes() {
            return Sizes::new(counted, if len == 0 { 0 } else { allocated(bytes) });
        }
        let tree = if len <= LISTED_MAX {
            tree_memory(tree_bytes, 10) + 3 * len
        } else {
            tree_memory(tree_bytes, 20)
        };
        let real = if self.fits_medium() {
            MEDIUM_BYTES + allocated(tally.medium_bytes.into())
        } else {
            LARGE_BYTES + tree + order.real
        };
        Sizes { allocated: LARGE_BYTES + tree + order.allocated, ..Sizes::new(counted, real) }
    }
}

/// The number of changed elements until a collection may return to a form that it has outgrown. So a
/// collection that moves around a limit is not converted by each command.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Delay(u16);

impl Delay {
    const CHANGES_MIN: usize = 32;

    /// The time for converting a collection is spread over one change for this many of its elements.
    const ELEMENTS_PER_CHANGE: usize = 8;

    /// The delay after a collection with this number of elements was converted.
    pub(super) fn after_growth(len: usize) -> Delay {
        Delay(u16::try_from(Delay::CHANGES_MIN + len / Delay::ELEMENTS_PER_CHANGE).unwrap_or(u16::MAX))
    }

    /// Counts changed elements. Returns whether the delay is over.
    pub(super) fn is_over_after(&mut self, changes: usize) -> bool {
        self.0 = self.0.saturating_sub(u16::try_from(changes).unwrap_or(u16::MAX));
        self.0 == 0
    }
}
