//! A list: values in the order of their positions.
//!
//! A short list is [small](super::small), and a long one has a tree. Both store integers as numbers; see
//! [`list_value`](super::list_value). A list that has just become long stays so for some changes.
//!
//! The digest is the sum of the hashes of all values, each multiplied by `BASE` to the power of its position.
//! So it depends on the order, and can be updated when a value is added or removed at either end.

use std::borrow::Cow;
use std::convert::Infallible;
use std::iter::Skip;
use std::ops::Range;
use std::sync::OnceLock;

use xxhash_rust::xxh3::xxh3_64;

use super::content::Delay;
use super::list_value::{Buffer, decode, encode, of_item, small_bytes, to_item};
use super::name::Name;
use super::packed::{Element, Layout, Packed};
use super::small::{HEAD_BYTES, Head, Items, Small, SmallRef};
use super::tree::{Removed, Tree, TreeBuilder, TreeRange, tree_memory};
use crate::sizes::{Sizes, allocated};

/// A sequence of values. [`List::view`] reads it.
#[derive(Clone, Debug)]
pub struct List(Box<Parts>);

/// A [`List`] for reading.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a>(Form<SmallRef<'a>, &'a LongList>);

#[derive(Clone, Debug)]
struct Parts {
    form: Form<Small, LongList>,
    /// All values as text, after [`List::get`] or [`List::range`] had to borrow an integer.
    texts: OnceLock<Box<Tree>>,
}

/// How a list is stored.
#[derive(Clone, Copy, Debug)]
enum Form<S, L> {
    Small(S),
    Long(L),
}

#[derive(Clone, Debug)]
struct LongList {
    /// The encoded values.
    tree: Tree,
    sums: Sums,
    delay: Delay,
}

/// What is known about all values.
#[derive(Clone, Copy, Default, Debug)]
struct Sums {
    digest: u64,
    /// The size of the values as text, with their lengths.
    text_bytes: usize,
    /// Their size in a small list.
    small_bytes: usize,
}

/// Maximum of [`Sums::text_bytes`] in a small list.
const SMALL_BYTES_MAX: usize = 1 << 10;

/// Maximum number of values in a small list, which are read one after the other.
const SMALL_LEN_MAX: usize = 128;

/// The memory for the [`Parts`] of a list, in bytes.
const PARTS_BYTES: usize = 80;

const _: () = assert!(size_of::<Parts>() <= PARTS_BYTES);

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

impl Sums {
    /// Those of a list with these values.
    fn of(values: impl Iterator<Item: AsRef<[u8]>>) -> Sums {
        let mut sums = Sums::default();
        let digest = digest(values.inspect(|value| sums = sums.with(value.as_ref())));
        Sums { digest, ..sums }
    }

    /// Adds the sizes of a value.
    fn with(self, value: &[u8]) -> Sums {
        let text_bytes = self.text_bytes + Layout::OnlyValues.bytes_of(Element { key: &[], value });
        Sums { text_bytes, small_bytes: self.small_bytes + small_bytes(value), ..self }
    }

    /// Subtracts the sizes of some values.
    fn without(self, values: Sums) -> Sums {
        let text_bytes = self.text_bytes - values.text_bytes;
        Sums { text_bytes, small_bytes: self.small_bytes - values.small_bytes, ..self }
    }

    /// Whether a list with this number of values fits into the small form.
    fn fit_small(self, len: usize) -> bool {
        self.text_bytes <= SMALL_BYTES_MAX && len <= SMALL_LEN_MAX
    }
}

impl LongList {
    /// The list with these encoded values.
    fn of_tree(tree: Tree) -> LongList {
        let sums = Sums::of(tree.range(0..tree.len()).map(|element| decode(element.value)));
        LongList { tree, sums, delay: Delay::default() }
    }
}

/// Adds a value to the tree of a long list.
fn push(tree: &mut TreeBuilder, value: &[u8]) {
    tree.push(Element { key: &[], value: encode(value, &mut Buffer::new()) });
}

/// Replaces the values at these positions of a small list by `new`. `sums` describe the result.
fn splice(small: &mut Small, positions: Range<usize>, new: Option<&[u8]>, sums: Sums) {
    let (mut items, old_len) = (small.view().items(), small.view().head().len);
    if positions.start == old_len {
        items.offset = small.view().0.len().max(HEAD_BYTES);
    } else {
        items.by_ref().take(positions.start).for_each(drop);
    }
    let start = items.offset;
    items.by_ref().take(positions.len()).for_each(drop);
    let (len, mut buffer) = (old_len - positions.len() + usize::from(new.is_some()), [0; 8]);
    let head = Head { digest: sums.digest, len, tree_bytes: sums.text_bytes };
    small.edit(start..items.offset, new.map(|new| to_item(new, &mut buffer)), head);
    small.mark_as_list();
}

impl Default for List {
    fn default() -> List {
        List::of_form(Form::Small(Small::default()))
    }
}

impl List {
    fn of_form(form: Form<Small, LongList>) -> List {
        List(Box::new(Parts { form, texts: OnceLock::new() }))
    }

    /// Restores a list from the leaves that `packed_at` has returned for a snapshot. `None` if an element has
    /// a key: only the elements of other collections, such as hashes, have one.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<List> {
        let mut tree = TreeBuilder::for_list();
        for leaf in leaves {
            leaf.elements().try_for_each(|it| it.key.is_empty().then(|| push(&mut tree, it.value)))?;
        }
        let mut list = List::of_form(Form::Long(LongList::of_tree(tree.finish())));
        list.shrink(0);
        Some(list)
    }

    /// The list, for reading.
    #[inline]
    pub fn view(&self) -> ListRef<'_> {
        ListRef(match &self.0.form {
            Form::Small(small) => Form::Small(small.view()),
            Form::Long(long) => Form::Long(long),
        })
    }

    /// The number of values.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    pub fn len(&self) -> usize {
        self.view().len()
    }

    /// Inserts a value before the value at this position, or at the end.
    pub fn insert(&mut self, at: usize, value: &[u8]) {
        let (list, len) = (self.view(), self.len());
        let before = list.digest_of_first(at);
        let after = list.digest().wrapping_sub(before);
        let new = xxh3_64(value).wrapping_mul(power(at));
        let digest = before.wrapping_add(new).wrapping_add(after.wrapping_mul(BASE));
        let sums = Sums { digest, ..list.sums().with(value) };
        match self.form_for(len + 1, sums) {
            Form::Small(small) => splice(small, at..at, Some(value), sums),
            Form::Long(long) => {
                let mut buffer = Buffer::new();
                let element = Element { key: &[], value: encode(value, &mut buffer) };
                if len == 0 { long.tree = Tree::list_of(element) } else { long.tree.insert(at, element) }
            }
        }
        self.shrink(1);
    }

    /// Replaces the value at a position, which must exist.
    pub fn replace(&mut self, at: usize, value: &[u8]) {
        let list = self.view();
        let old = list.get(at).expect("the position exists");
        let change = xxh3_64(value).wrapping_sub(xxh3_64(&old)).wrapping_mul(power(at));
        let sizes = list.sums().with(value).without(Sums::default().with(&old));
        let sums = Sums { digest: list.digest().wrapping_add(change), ..sizes };
        match self.form_for(list.len(), sums) {
            Form::Small(small) => splice(small, at..at + 1, Some(value), sums),
            Form::Long(long) => {
                long.tree.replace(at, Element { key: &[], value: encode(value, &mut Buffer::new()) });
            }
        }
        self.shrink(1);
    }

    /// Removes the value at a position, which must exist.
    pub fn remove(&mut self, at: usize) {
        let Ok(()) = self.take(at, |_| Ok::<(), Infallible>(()));
    }

    /// Calls `check` with the value at a position, which must exist. Then removes the value, unless `check`
    /// returns an error. Returns the result of `check`.
    pub fn take<T, E>(&mut self, at: usize, check: impl FnOnce(&[u8]) -> Result<T, E>) -> Result<T, E> {
        let list = self.view();
        let (place, value) = match list.tree().map(|tree| tree.locate(at)) {
            Some((place, element)) => (place, decode(element.value)),
            None => (at.into(), list.get(at).expect("the position exists")),
        };
        let result = check(&value)?;
        let others = list.digest().wrapping_sub(xxh3_64(&value).wrapping_mul(power(at)));
        let before = if at + 1 == list.len() { others } else { list.digest_of_first(at) };
        let digest = before.wrapping_add(others.wrapping_sub(before).wrapping_mul(INVERSE));
        let sums = Sums { digest, ..list.sums().without(Sums::default().with(&value)) };
        match self.form_for(list.len() - 1, sums) {
            Form::Small(small) => splice(small, at..at + 1, None, sums),
            Form::Long(long) => long.tree.remove(place),
        }
        self.shrink(1);
        Ok(result)
    }

    /// Removes the values at several positions, in ascending order.
    pub fn remove_all(&mut self, positions: &[usize]) {
        if positions.len() <= 1.max(self.len() / VALUES_PER_REMOVAL) {
            return positions.iter().rev().for_each(|at| self.remove(*at));
        }
        let (mut tree, delay) = match &mut self.0.form {
            Form::Small(_) => (self.view().to_tree(), Delay::default()),
            Form::Long(long) => (std::mem::take(&mut long.tree), long.delay),
        };
        // No subtree is cut off, so all memory is free at once.
        drop(tree.remove_ranges(positions.iter().map(|at| *at..at + 1)));
        *self = List::of_form(Form::Long(LongList { delay, ..LongList::of_tree(tree) }));
        self.shrink(positions.len());
    }

    /// Removes all values outside of these positions.
    pub fn keep(&mut self, positions: Range<usize>) -> Removed {
        let (list, len) = (self.view(), self.len());
        let end = positions.end.min(len);
        let start = positions.start.min(end);
        // The values are hashed either to calculate the digest of those that are kept, or to subtract the
        // others. Hash the fewer ones.
        let sums = if end - start < len / 2 {
            Sums::of(list.range(start..end))
        } else {
            let (first, last) = (Sums::of(list.range(0..start)), Sums::of(list.range(end..len)));
            let others = first.digest.wrapping_add(last.digest.wrapping_mul(power(end)));
            let digest = list.digest().wrapping_sub(others).wrapping_mul(power_of(INVERSE, start));
            Sums { digest, ..list.sums().without(first).without(last) }
        };
        let removed = match self.form_for(end - start, sums) {
            Form::Small(small) => {
                let parts = [end..len, 0..start].into_iter().filter(|part| !part.is_empty());
                parts.for_each(|part| splice(small, part, None, sums));
                Removed::of_count(len - (end - start))
            }
            Form::Long(long) => long.tree.remove_ranges([0..start, end..len].into_iter()),
        };
        self.shrink(removed.count);
        removed
    }

    /// The tree of a long list, to move it in memory.
    pub(super) fn tree_mut(&mut self) -> Option<&mut Tree> {
        if let Form::Long(long) = &mut self.0.form { Some(&mut long.tree) } else { None }
    }

    /// Prepares a change that results in this number of values and these sums. Returns a form that has room
    /// for them; a long one has the new sums already.
    #[inline]
    fn form_for(&mut self, len: usize, sums: Sums) -> &mut Form<Small, LongList> {
        self.0.texts.take();
        match &mut self.0.form {
            Form::Small(_) if sums.fit_small(len) => {}
            Form::Small(_) => {
                let tree = self.view().to_tree();
                self.0.form = Form::Long(LongList { tree, sums, delay: Delay::after_growth(len) });
            }
            Form::Long(long) => long.sums = sums,
        }
        &mut self.0.form
    }

    /// Counts changed values. Then makes the list small if it fits, unless it has become long recently.
    #[inline]
    fn shrink(&mut self, changes: usize) {
        if let Form::Long(long) = &mut self.0.form
            && long.delay.is_over_after(changes)
            && long.sums.fit_small(long.tree.len())
        {
            let mut small = Small::default();
            for (at, element) in long.tree.range(0..long.tree.len()).enumerate() {
                splice(&mut small, at..at, Some(&decode(element.value)), long.sums);
            }
            self.0.form = Form::Small(small);
        }
    }
}

/// The methods of release 0.4.0 that borrow values. For an integer, they keep a copy of all values as text
/// until the next change. New code uses [`List::view`].
#[doc(hidden)]
impl List {
    /// The value at a position.
    pub fn get(&self, at: usize) -> Option<&[u8]> {
        self.range(at..at.saturating_add(1)).next()
    }

    /// The values at these positions.
    pub fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = &[u8]> {
        let to_texts = || {
            let mut texts = TreeBuilder::for_list();
            self.view()
                .range(0..self.len())
                .for_each(|value| texts.push(Element { key: &[], value: &value }));
            Box::new(texts.finish())
        };
        let text_at = move |at| self.0.texts.get_or_init(to_texts).locate(at).1.value;
        let values = self.view().range(positions.clone()).enumerate();
        values.map(move |(at, value)| value.stored().unwrap_or_else(|| text_at(positions.start + at)))
    }
}

impl<'a> ListRef<'a> {
    #[inline]
    pub(crate) fn of_small(small: SmallRef<'a>) -> ListRef<'a> {
        ListRef(Form::Small(small))
    }

    #[inline]
    pub(crate) fn small(self) -> Option<SmallRef<'a>> {
        if let Form::Small(small) = self.0 { Some(small).filter(|small| small.is_list()) } else { None }
    }

    /// The size of the small form, in bytes. `None` if the values do not fit.
    #[inline]
    pub(crate) fn small_bytes(self) -> Option<usize> {
        let sums = self.sums();
        sums.fit_small(self.len()).then(|| HEAD_BYTES + sums.small_bytes)
    }

    /// A copy. That of a long list shares its memory with the original, except for what changes.
    pub fn to_list(self) -> List {
        List::of_form(match self.0 {
            Form::Small(small) => Form::Small(small.to_small()),
            Form::Long(long) => Form::Long(long.clone()),
        })
    }

    /// The number of values.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Form::Small(small) => small.head().len,
            Form::Long(long) => long.tree.len(),
        }
    }

    /// The value at a position.
    pub fn get(self, at: usize) -> Option<Name<'a>> {
        self.range(at..at.saturating_add(1)).next()
    }

    /// The values at these positions.
    pub fn range(self, positions: Range<usize>) -> impl ExactSizeIterator<Item = Name<'a>> {
        let len = positions.end.min(self.len()).saturating_sub(positions.start);
        let elements = match self.0 {
            Form::Small(small) => Form::Small(small.items().skip(positions.start)),
            Form::Long(long) => Form::Long(long.tree.range(positions)),
        };
        Values { elements, len }
    }

    /// The first `count` positions at which the list has this value. Compares at most `length` values. With
    /// `from_end`, the search starts at the last value, and returns the positions in descending order.
    pub fn positions_of(self, value: &[u8], length: usize, from_end: bool, count: usize) -> Vec<usize> {
        let small = match self.0 {
            Form::Small(small) => small,
            Form::Long(long) => {
                return long.tree.positions_of(encode(value, &mut Buffer::new()), length, from_end, count);
            }
        };
        let mut buffer = [0; 8];
        let wanted = to_item(value, &mut buffer);
        let compared = if from_end { self.len().saturating_sub(length)..self.len() } else { 0..length };
        let equal =
            small.items().enumerate().filter(|(_, it)| it.has_name_of(wanted) && it.value == wanted.value);
        let mut found: Vec<usize> = equal.map(|(at, _)| at).filter(|at| compared.contains(at)).collect();
        if from_end {
            found.reverse();
        }
        found.truncate(count);
        found
    }

    /// The average size of a value in a snapshot, in bytes.
    pub fn average_bytes(self) -> usize {
        self.sizes().counted / self.len().max(1)
    }

    /// The sizes of the values. In a snapshot, each has an empty key.
    pub(super) fn sizes(self) -> Sizes {
        let text_bytes = self.sums().text_bytes;
        let tree = || tree_memory(self.tree().map_or(0, Tree::bytes), 5);
        let real = PARTS_BYTES + self.small_bytes().map_or_else(tree, allocated);
        Sizes { counted: text_bytes + self.len(), allocated: tree_memory(text_bytes, 5), real }
    }

    #[inline]
    pub(super) fn digest(self) -> u64 {
        self.sums().digest
    }

    #[inline]
    fn sums(self) -> Sums {
        match self.0 {
            Form::Small(small) => {
                let Head { digest, tree_bytes, .. } = small.head();
                Sums { digest, text_bytes: tree_bytes, small_bytes: small.0.len().saturating_sub(HEAD_BYTES) }
            }
            Form::Long(long) => long.sums,
        }
    }

    /// The digest of a list with the first `count` values.
    fn digest_of_first(self, count: usize) -> u64 {
        match self.0 {
            _ if count == 0 => 0,
            _ if count == self.len() => self.digest(),
            Form::Small(_) => digest(self.range(0..count)),
            Form::Long(long) => long.tree.digest_of_first(count),
        }
    }

    /// A new tree with the values.
    fn to_tree(self) -> Tree {
        let mut tree = TreeBuilder::for_list();
        self.range(0..self.len()).for_each(|value| push(&mut tree, &value));
        tree.finish()
    }

    /// The tree of a long list.
    pub(super) fn tree(self) -> Option<&'a Tree> {
        if let Form::Long(long) = self.0 { Some(&long.tree) } else { None }
    }

    /// For a snapshot: the values from position `at` to the end of their leaf, and the position after them. A
    /// small list counts as one leaf.
    pub(super) fn packed_at(self, at: usize) -> (Cow<'a, [u8]>, usize) {
        let end = self.tree().map_or(self.len(), |tree| tree.end_of_leaf(at));
        let mut bytes = Vec::with_capacity((end - at) * (self.average_bytes() + 1).min(SMALL_BYTES_MAX));
        self.range(at..end).for_each(|value| Element { key: &[], value: &value }.append_to(&mut bytes));
        (Cow::Owned(bytes), end)
    }
}

/// Iterates over values.
struct Values<'a> {
    elements: Form<Skip<Items<'a>>, TreeRange<'a>>,
    len: usize,
}

impl<'a> Iterator for Values<'a> {
    type Item = Name<'a>;
    #[inline]
    fn next(&mut self) -> Option<Name<'a>> {
        self.len = self.len.checked_sub(1)?;
        match &mut self.elements {
            Form::Small(items) => items.next().map(of_item),
            Form::Long(tree) => tree.next().map(|element| decode(element.value)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl ExactSizeIterator for Values<'_> {}

impl PartialEq for List {
    fn eq(&self, other: &List) -> bool {
        let (one, other) = (self.view(), other.view());
        one.digest() == other.digest() && one.range(0..one.len()).eq(other.range(0..other.len()))
    }
}

impl Eq for List {}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::super::packed::packed_bytes;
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
                assert_eq!(list.view().digest(), digest(list.view().range(0..list.len())), "step {step}");
                assert_eq!(list.view().digest_of_first(at), digest(list.view().range(0..at)), "step {step}");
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
        let values =
            [&b""[..], b"\0", b"a", b"ab", b"bb", b"ac", &[7; 254], &[7; 255], &[7; 2_000], b"1234", b"\x80"];
        for _ in 0..3_000 {
            let kinds = if prng.chance(900) { 6 } else { values.len() };
            list.insert(list.len(), values[prng.place(kinds)]);
        }
        for _ in 0..300 {
            let (value, from_end) = (values[prng.place(values.len())], prng.chance(500));
            let (length, count) = (prng.place(4_000), prng.place(300));
            let mut all: Vec<(usize, Name<'_>)> = list.view().range(0..list.len()).enumerate().collect();
            if from_end {
                all.reverse();
            }
            let equal = all.iter().take(length).filter(|(_, other)| **other == *value);
            let expected: Vec<usize> = equal.map(|(at, _)| *at).take(count).collect();
            assert_eq!(list.view().positions_of(value, length, from_end, count), expected);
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
            assert_eq!(list.view().digest(), digest(values.iter().map(Vec::as_slice)));
        }
        while !values.is_empty() {
            let (start, end) = (prng.place(values.len()), values.len() - prng.place(values.len()));
            let kept = start.min(end)..end;
            let removed = list.keep(kept.clone());
            assert_eq!(removed.count, values.len() - kept.len());
            values = values[kept].to_vec();
            assert!(list.view().range(0..values.len()).eq(values.iter().map(|value| Name::from(&value[..]))));
            assert_eq!(list.view().digest(), digest(values.iter().map(Vec::as_slice)));
            // The list becomes at least a little shorter.
            let _ = list.keep(1..values.len());
            values.drain(..values.len().min(1));
        }
    }

    /// The list that a node loads from a snapshot.
    fn restored(list: ListRef<'_>) -> List {
        let (mut leaves, mut next) = (Vec::new(), 0);
        while next < list.len() {
            let (packed, after) = list.packed_at(next);
            leaves.push(Packed::decode(&packed).unwrap());
            next = after;
        }
        List::of_leaves(leaves).unwrap()
    }

    #[test]
    fn values_and_sizes_do_not_depend_on_the_form() {
        let (mut list, mut model, mut prng) = (List::default(), Vec::<Vec<u8>>::new(), Prng::new(4));
        let mut forms = [0; 3];
        for step in 0..4_000 {
            let value = match prng.below(20) {
                0 => vec![0xC0; prng.place(300)],
                1..8 => vec![[0x80, 0xBF, 0xC0, b'0'][prng.place(4)]; prng.place(12)],
                _ => (prng.below(u64::MAX).cast_signed() >> prng.below(64)).to_string().into_bytes(),
            };
            let at = prng.place(model.len() + 1);
            match prng.below(40) {
                _ if at == model.len() || prng.chance(if step % 600 < 250 { 700 } else { 200 }) => {
                    list.insert(at, &value);
                    model.insert(at, value);
                }
                0 => {
                    assert_eq!(list.keep(at / 9..at).count, model.len() - (at - at / 9));
                    model = model[at / 9..at].to_vec();
                }
                1..9 => {
                    list.replace(at, &value);
                    model[at] = value;
                }
                _ => assert_eq!(list.take(at, |value| Ok::<_, ()>(value.to_vec())), Ok(model.remove(at))),
            }
            assert_eq!(list.get(at), model.get(at).map(Vec::as_slice));
            let view = list.view();
            forms[usize::from(view.tree().is_some()) + usize::from(view.small_bytes().is_none())] += 1;
            if step % 10 == 0 && !model.is_empty() {
                let copy = restored(view);
                assert!(copy.range(0..model.len()).eq(model.iter().map(Vec::as_slice)));
                assert_eq!((&copy, copy.view().sizes()), (&list, view.sizes()));
                assert_eq!(copy.view().small_bytes(), view.small_bytes());
                let counted: usize = model.iter().map(|value| packed_bytes(0, value.len())).sum();
                assert_eq!((view.sizes().counted, view.digest()), (counted, digest(model.iter())));
            }
        }
        assert!(forms.iter().all(|count| *count > 20), "small, not yet small, large: {forms:?}");
    }
}
