//! A list: values in the order of their positions.
//!
//! The tree stores [integers as numbers](super::list_value). The table keeps a short list in a record, so
//! commands read a [`ListRef`], and only a change needs a [`List`].

use std::borrow::Cow;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::OnceLock;

use xxhash_rust::xxh3::xxh3_64;

use super::list_ref::{ListRef, SUMMARY_BYTES, Sums};
use super::list_value::{Buffer, decode, encode, is_marked};
use super::packed::{Element, Layout, Packed};
use super::tree::{Removed, Tree, TreeBuilder};

/// A sequence of values.
///
/// The digest is the sum of the hashes of all values, each multiplied by `BASE` to the power of its
/// position. So it depends on the order, and can be updated when a value is added or removed at either end.
#[derive(Clone, Default, Debug)]
pub struct List {
    tree: Tree,
    summary: Box<Summary>,
}

/// The parts of a list for which an [`Object`](super::Object) has no room.
#[derive(Clone, Default, Debug)]
struct Summary {
    sums: Sums,
    /// All values as text, from the first time that [`List::range`] has lent an encoded one.
    texts: OnceLock<Box<Tree>>,
}

const _: () = assert!(size_of::<Summary>() <= SUMMARY_BYTES);

/// Removing one value takes about as long as hashing this number of values.
const VALUES_PER_REMOVAL: usize = 256;

/// Any odd number has an inverse modulo 2^64.
const BASE: u64 = 0x9E37_79B9_7F4A_7C15;

/// Multiplying the digest of some values by `BASE` or `INVERSE` moves them by one position.
const INVERSE: u64 = inverse();

/// The number whose product with `BASE` is 1 modulo 2^64.
const fn inverse() -> u64 {
    // Newton's method doubles the number of correct bits with each step, beginning with three.
    let (mut inverse, mut step) = (BASE, 0);
    while step < 5 {
        inverse = inverse.wrapping_mul(2u64.wrapping_sub(BASE.wrapping_mul(inverse)));
        step += 1;
    }
    inverse
}

const _: () = assert!(BASE.wrapping_mul(INVERSE) == 1);

/// The factor in the digest for the value at a position.
pub(super) fn power(position: usize) -> u64 {
    power_of(BASE, position)
}

fn power_of(base: u64, exponent: usize) -> u64 {
    base.wrapping_pow(u32::try_from(exponent).expect("a list has fewer than 2^32 values"))
}

/// The digest of a list with these values.
pub(super) fn digest(values: impl Iterator<Item: AsRef<[u8]>>) -> u64 {
    let mut factor = 1u64;
    values.fold(0, |sum: u64, value| {
        let part = xxh3_64(value.as_ref()).wrapping_mul(factor);
        factor = factor.wrapping_mul(BASE);
        sum.wrapping_add(part)
    })
}

fn element(value: &[u8]) -> Element<'_> {
    Element { key: &[], value }
}

/// What a value adds to [`Sums::text_bytes`].
fn text_bytes(value: &[u8]) -> usize {
    Layout::OnlyValues.bytes_of(element(value))
}

fn insert_into(tree: &mut Tree, at: usize, value: &[u8]) {
    if tree.len() == 0 { *tree = Tree::list_of(element(value)) } else { tree.insert(at, element(value)) }
}

impl List {
    /// A copy. That of a long list shares its memory with the original, except for what changes.
    pub(crate) fn of_view(list: ListRef<'_>) -> List {
        List { tree: list.to_tree(), summary: Box::new(Summary { sums: list.sums, texts: OnceLock::new() }) }
    }

    /// Restores a list from the leaves of its tree, as a snapshot contains them. `None` if an element has a
    /// key: only the elements of other collections, such as hashes, have one.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<List> {
        let (mut tree, mut buffer) = (TreeBuilder::for_list(), Buffer::new());
        for leaf in leaves {
            for Element { key, value } in leaf.elements() {
                key.is_empty().then(|| tree.push(element(encode(value, &mut buffer))))?;
            }
        }
        let mut list = List { tree: tree.finish(), summary: Box::default() };
        list.summary.sums = list.sums_of(0..list.len());
        Some(list)
    }

    /// The list, for reading.
    #[inline]
    pub fn view(&self) -> ListRef<'_> {
        ListRef::of_tree(&self.tree, self.summary.sums)
    }

    /// The number of values.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// The value at a position. It may need more memory than [`ListRef::get`]; see [`List::range`].
    pub fn get(&self, at: usize) -> Option<&[u8]> {
        self.tree.get(at).map(|stored| self.lend(at, stored.value))
    }

    /// The values at these positions. To lend an integer, the list keeps a copy of all values as text from
    /// then on. [`ListRef::range`] needs no copy.
    pub fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = &[u8]> {
        positions.clone().zip(self.tree.range(positions)).map(|(at, stored)| self.lend(at, stored.value))
    }

    /// Inserts a value before the value at this position, or at the end.
    pub fn insert(&mut self, at: usize, value: &[u8]) {
        let before = self.digest_of_first(at);
        let Summary { sums, texts } = &mut *self.summary;
        let after = sums.digest.wrapping_sub(before);
        let new = xxh3_64(value).wrapping_mul(power(at));
        sums.digest = before.wrapping_add(new).wrapping_add(after.wrapping_mul(BASE));
        sums.text_bytes += text_bytes(value);
        insert_into(&mut self.tree, at, encode(value, &mut Buffer::new()));
        if let Some(texts) = texts.get_mut() {
            insert_into(texts, at, value);
        }
    }

    /// Replaces the value at a position, which must exist.
    pub fn replace(&mut self, at: usize, value: &[u8]) {
        let Summary { sums, texts } = &mut *self.summary;
        let (place, stored) = self.tree.locate(at);
        let old = decode(stored.value);
        let change = xxh3_64(value).wrapping_sub(xxh3_64(&old)).wrapping_mul(power(at));
        sums.digest = sums.digest.wrapping_add(change);
        sums.text_bytes = sums.text_bytes - text_bytes(&old) + text_bytes(value);
        self.tree.replace(place, element(encode(value, &mut Buffer::new())));
        if let Some(texts) = texts.get_mut() {
            texts.replace(at, element(value));
        }
    }

    /// Removes the value at a position, which must exist.
    pub fn remove(&mut self, at: usize) {
        let Ok(()) = self.take(at, |_| Ok::<(), Infallible>(()));
    }

    /// Calls `check` with the value at a position, which must exist. Then removes the value, unless `check`
    /// returns an error. Returns the result of `check`.
    pub fn take<T, E>(&mut self, at: usize, check: impl FnOnce(&[u8]) -> Result<T, E>) -> Result<T, E> {
        let (place, stored) = self.tree.locate(at);
        let value = decode(stored.value);
        let result = check(&value)?;
        let others = self.digest().wrapping_sub(xxh3_64(&value).wrapping_mul(power(at)));
        let before = if at + 1 == self.len() { others } else { self.digest_of_first(at) };
        let Summary { sums, texts } = &mut *self.summary;
        sums.digest = before.wrapping_add(others.wrapping_sub(before).wrapping_mul(INVERSE));
        sums.text_bytes -= text_bytes(&value);
        self.tree.remove(place);
        if let Some(texts) = texts.get_mut() {
            texts.remove(at);
        }
        Ok(result)
    }

    /// Removes the values at several positions, in ascending order.
    pub fn remove_all(&mut self, positions: &[usize]) {
        match positions {
            [] => {}
            [one] => self.remove(*one),
            few if few.len() <= self.len() / VALUES_PER_REMOVAL => {
                few.iter().rev().for_each(|at| self.remove(*at));
            }
            many => {
                // No subtree is cut off, so all memory is free at once.
                drop(self.remove_ranges(many.iter().map(|at| *at..at + 1)));
                self.summary.sums = self.sums_of(0..self.len());
            }
        }
    }

    /// Removes all values outside of these positions.
    pub fn keep(&mut self, positions: Range<usize>) -> Removed {
        let end = positions.end.min(self.len());
        let start = positions.start.min(end);
        // The values are hashed either to calculate the digest of those that are kept, or to subtract the
        // others. Hash the fewer ones.
        self.summary.sums = if end - start < self.len() / 2 {
            self.sums_of(start..end)
        } else {
            let (first, last) = (self.sums_of(0..start), self.sums_of(end..self.len()));
            let others = first.digest.wrapping_add(last.digest.wrapping_mul(power(end)));
            Sums {
                digest: self.digest().wrapping_sub(others).wrapping_mul(power_of(INVERSE, start)),
                text_bytes: self.summary.sums.text_bytes - first.text_bytes - last.text_bytes,
            }
        };
        self.remove_ranges([0..start, end..self.len()].into_iter())
    }

    pub(super) fn digest(&self) -> u64 {
        self.summary.sums.digest
    }

    /// The tree with the encoded values.
    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    pub(super) fn tree_mut(&mut self) -> &mut Tree {
        &mut self.tree
    }

    /// The leaf that contains position `at` as a snapshot has it, and the position after the leaf.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        let (leaf, before) = self.tree.leaf_at(at);
        let count = leaf.elements().count();
        let mut bytes = Vec::with_capacity(leaf.as_bytes().len() + count);
        leaf.elements().for_each(|stored| element(&decode(stored.value)).append_to(&mut bytes));
        (Cow::Owned(bytes), before + count)
    }

    /// The digest of a list with the first `count` values.
    fn digest_of_first(&self, count: usize) -> u64 {
        match count {
            0 => 0,
            _ if count == self.len() => self.digest(),
            _ => self.tree.digest_of_first(count),
        }
    }

    /// The sums of a list with the values at these positions.
    fn sums_of(&self, positions: Range<usize>) -> Sums {
        let mut bytes = 0;
        let digest = digest(self.view().range(positions).inspect(|value| bytes += text_bytes(value)));
        Sums { digest, text_bytes: bytes }
    }

    /// Removes values, without updating the sums.
    fn remove_ranges(&mut self, positions: impl Iterator<Item = Range<usize>> + Clone) -> Removed {
        if let Some(texts) = self.summary.texts.get_mut() {
            drop(texts.remove_ranges(positions.clone()));
        }
        self.tree.remove_ranges(positions)
    }

    /// The value at a position, at which the tree has the bytes `stored`.
    fn lend<'a>(&'a self, at: usize, stored: &'a [u8]) -> &'a [u8] {
        let to_texts = || {
            let mut texts = TreeBuilder::for_list();
            self.view().range(0..self.len()).for_each(|value| texts.push(element(&value)));
            Box::new(texts.finish())
        };
        if is_marked(stored) { self.summary.texts.get_or_init(to_texts).locate(at).1.value } else { stored }
    }
}

impl PartialEq for List {
    fn eq(&self, other: &List) -> bool {
        self.digest() == other.digest() && self.tree.range(0..self.len()).eq(other.tree.range(0..other.len()))
    }
}

impl Eq for List {}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    /// A list of numbers, with several levels of branches.
    fn numbers(length: usize) -> List {
        let mut list = List::default();
        (0..length).for_each(|at| list.insert(at, at.to_string().as_bytes()));
        list
    }

    #[test]
    fn remembered_digests_follow_all_changes() {
        let (mut list, mut prng) = (numbers(9_000), Prng::new(2));
        for step in 0..1_500 {
            let at = prng.place(list.len() - 700);
            // A copy shares the nodes, with their digests.
            let copy = (step % 3 == 0).then(|| list.clone());
            match prng.below(50) {
                0 => drop(list.keep(prng.place(40)..list.len() - prng.place(40))),
                1 => list.remove_all(&(at..at + 60).collect::<Vec<_>>()),
                2 => list.remove_all(&[at, at + 1, at + 600]),
                3..10 => list.replace(at, b"other"),
                10..25 => list.remove(at),
                _ => list.insert(at, &vec![b'x'; prng.place(400)]),
            }
            for list in copy.iter().chain([&list]).filter(|_| step % 25 == 0) {
                assert_eq!(list.digest(), digest(list.view().range(0..list.len())), "step {step}");
                assert_eq!(list.digest_of_first(at), digest(list.view().range(0..at)), "step {step}");
            }
        }
    }

    #[test]
    fn a_removal_in_the_middle_hashes_few_leaves() {
        let mut list = numbers(100_000);
        list.remove(99_000);
        quorate_base::work::take_steps();
        (0..100).for_each(|number| list.remove(50_000 + 400 * number));
        assert!(quorate_base::work::take_steps() < 400);
    }

    #[test]
    fn a_search_finds_the_same_as_comparing_each_value() {
        let (mut list, mut prng) = (List::default(), Prng::new(3));
        let values = [
            &b""[..],
            b"\0",
            b"a",
            b"ab",
            b"bb",
            b"1234",
            b"\x92\x13",
            b"ac",
            &[7; 254],
            &[7; 255],
            &[7; 2_000],
        ];
        for _ in 0..3_000 {
            let kinds = if prng.chance(900) { 8 } else { values.len() };
            list.insert(list.len(), values[prng.place(kinds)]);
        }
        for _ in 0..300 {
            let (value, from_end) = (values[prng.place(values.len())], prng.chance(500));
            let (length, count) = (prng.place(4_000), prng.place(300));
            let mut all: Vec<(usize, &[u8])> = list.range(0..list.len()).enumerate().collect();
            if from_end {
                all.reverse();
            }
            let equal = all.iter().take(length).filter(|(_, other)| *other == value);
            let expected: Vec<usize> = equal.map(|(at, _)| *at).take(count).collect();
            assert_eq!(list.positions_of(value, length, from_end, count), expected);
        }
    }

    #[test]
    fn the_digest_depends_only_on_the_values() {
        let (mut list, mut values, mut prng) = (List::default(), Vec::new(), Prng::new(1));
        for step in 0..600u64 {
            let value = step.to_string().into_bytes();
            let at = prng.place(values.len() + 1);
            if prng.below(3) > 0 {
                list.insert(at, &value);
                values.insert(at, value);
            } else if at < values.len() {
                list.remove(at);
                values.remove(at);
            }
            assert_eq!(list.digest(), digest(values.iter().map(Vec::as_slice)));
        }
        while !values.is_empty() {
            let (start, end) = (prng.place(values.len()), values.len() - prng.place(values.len()));
            let kept = start.min(end)..end;
            let removed = list.keep(kept.clone());
            assert_eq!(removed.count, values.len() - kept.len());
            values = values[kept].to_vec();
            assert!(list.range(0..values.len()).eq(values.iter().map(Vec::as_slice)));
            assert_eq!(list.digest(), digest(values.iter().map(Vec::as_slice)));
            // The list becomes at least a little shorter.
            let _ = list.keep(1..values.len());
            values.drain(..values.len().min(1));
        }
    }
}
