//! A sequence of elements that costs little memory and is changed in place: a B+ tree whose leaves are
//! packed.
//!
//! Every element has a position, which a lookup finds in logarithmic time, so the same tree serves lists
//! (ordered by position), and hashes, sets and sorted sets (ordered by key). A small object is a single leaf:
//! one allocation.
//!
//! Copies share all nodes. A change then copies only the nodes between the root and the element. This is how
//! a snapshot keeps an object as it was, at a cost that depends on the changes and not on the size.
//!
//! A branch holds the first eight bytes of the first key below each child. Most searches compare only these,
//! without reading the child. A search for a change remembers its [`Path`], which the change then follows.

use std::borrow::Cow;
use std::ops::{Deref, Range};
use std::sync::Arc;

use quorate_base::work;

use super::packed::{Element, Elements, Layout, OVERHEAD_BYTES, Packed};
use crate::memory::sizes::allocated;
use digests::CachedDigest;
use path::Path;

mod comparison;
mod digests;
mod path;
mod prefetch;
mod reallocation;
mod removal;
mod search;

pub(super) use comparison::{Difference, Replacement};
pub use removal::Removed;

/// Maximum size of a leaf with more than [`FEW_ELEMENTS_MAX`] elements, in bytes. A larger one is split,
/// because a search in a leaf reads half of it on average.
pub(super) const LEAF_BYTES_MAX: usize = (1 << 10) - OVERHEAD_BYTES;

/// The same for lists, which are rarely searched. Both limits fill a block of the allocator.
const LIST_LEAF_BYTES_MAX: usize = 1280 - OVERHEAD_BYTES;

/// A leaf with up to this many elements can be larger. Otherwise each long element would have an allocation,
/// which the allocator rounds up by as much as a quarter.
const FEW_ELEMENTS_MAX: usize = 4;

/// Maximum size of such a leaf, unless it has a single element, in bytes.
const FEW_BYTES_MAX: usize = (4 << 10) - OVERHEAD_BYTES;

/// When elements are added at the start or end of a leaf that already has this number, a new leaf begins. A
/// search in a leaf reads one element after the other, so it would be slow with hundreds of short elements.
pub(super) const LEAF_ELEMENTS_MAX: usize = 128;

/// A branch with more children is split.
const CHILDREN_MAX: usize = 32;

/// The memory of a root with two children, in bytes.
const ROOT_BYTES: usize = 128;

/// A sequence of elements.
#[derive(Clone, Default, Debug)]
pub(super) struct Tree {
    root: Node,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Packed),
    Branch(Arc<Branch>),
}

/// An inner node: some adjacent nodes of the next lower level.
#[derive(Clone, Debug)]
struct Branch {
    /// The size of all elements below this branch, in bytes.
    bytes: usize,
    children: Vec<Child>,
}

/// A node below a branch.
#[derive(Clone, Debug)]
struct Child {
    /// The first eight bytes of the first key in the node.
    prefix: u64,
    /// The number of elements.
    len: usize,
    node: Node,
    /// Must be reset when the elements change.
    digest: CachedDigest,
}

/// Where an element is, or where a new one can be inserted. Every change of the tree invalidates it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// Leads from the root to a node that contains the place. Only [`Tree::seek`] goes below the root.
    path: Path,
    /// The position in that node.
    pub(super) at: usize,
    /// The offset in its leaf, in bytes. `None`: not known yet.
    offset: Option<usize>,
}

impl From<usize> for Place {
    fn from(at: usize) -> Place {
        Place { path: Path::ROOT, at, offset: None }
    }
}

/// A change of one element.
#[derive(Clone, Copy)]
enum Edit<'a> {
    Insert(Element<'a>),
    Replace(Element<'a>),
    Remove,
}

/// What the edit of a node means for the branch above it.
#[derive(Default)]
struct EditResult {
    /// By how many bytes the elements have grown, including those in `new_siblings`.
    growth: isize,
    side: Side,
    /// The nodes that were split off. They follow the edited node.
    new_siblings: Vec<Child>,
}

/// Where in a node an edit was.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Side {
    /// At the first element.
    Start,
    #[default]
    Middle,
    /// After the last element.
    End,
}

/// Builds a tree from elements in the order of their keys. Much faster than inserting one after the other.
#[derive(Default)]
pub(super) struct TreeBuilder {
    /// All leaves except the last one.
    leaves: Vec<Packed>,
    /// The packed elements of the last leaf.
    last: Vec<u8>,
    /// The number of elements in the last leaf.
    count: usize,
    layout: Layout,
}

impl TreeBuilder {
    /// A builder for elements without keys.
    pub(super) fn for_list() -> TreeBuilder {
        TreeBuilder { layout: Layout::OnlyValues, ..TreeBuilder::default() }
    }

    pub(super) fn push(&mut self, element: Element<'_>) {
        let bytes = self.last.len() + self.layout.bytes_of(element);
        if self.count > 0 && (!fits(self.layout, bytes, self.count + 1) || self.count >= LEAF_ELEMENTS_MAX) {
            self.end_leaf();
        }
        element.append_as(self.layout, &mut self.last);
        self.count += 1;
    }

    fn end_leaf(&mut self) {
        self.leaves.push(Packed::of_bytes(self.layout, &self.last));
        self.last.clear();
        self.count = 0;
    }

    pub(super) fn finish(mut self) -> Tree {
        if self.count > 0 {
            self.end_leaf();
        }
        Tree::of_leaves(self.leaves)
    }
}

/// About the memory of a tree whose elements have this size, if its nodes need this many percent more. It
/// does not depend on the shape of the tree, so it is equal on all nodes of a cluster.
pub(super) fn tree_memory(bytes: usize, percent: usize) -> usize {
    match bytes {
        0 => 0,
        1..=LEAF_BYTES_MAX => allocated(OVERHEAD_BYTES + bytes),
        _ => bytes + bytes / 100 * percent + ROOT_BYTES,
    }
}

fn leaf_bytes_max(layout: Layout) -> usize {
    if layout == Layout::WithKeys { LEAF_BYTES_MAX } else { LIST_LEAF_BYTES_MAX }
}

/// Whether a leaf has room for this number of elements with this size.
fn fits(layout: Layout, bytes: usize, count: usize) -> bool {
    bytes <= leaf_bytes_max(layout) || count <= FEW_ELEMENTS_MAX && bytes <= FEW_BYTES_MAX || count == 1
}

/// The first bytes of a key, as a number with the same order. Shorter keys are filled with zeros.
#[inline]
fn prefix(key: &[u8]) -> u64 {
    let short = || (0..).zip(key).fold(0, |prefix, (at, byte)| prefix | u64::from(*byte) << (56 - 8 * at));
    key.first_chunk().map_or_else(short, |bytes| u64::from_be_bytes(*bytes))
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Packed::default())
    }
}

impl Tree {
    /// A tree with these leaves, for example of a snapshot.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Tree {
        let mut level: Vec<Child> = leaves.into_iter().map(Child::of_leaf).collect();
        while level.len() > 1 {
            let mut rest = level.into_iter().peekable();
            level = Vec::new();
            while rest.peek().is_some() {
                level.push(Child::of_branch(rest.by_ref().take(CHILDREN_MAX).collect()));
            }
        }
        level.pop().map_or_else(Tree::default, |root| Tree { root: root.node, len: root.len })
    }

    /// A tree for elements without keys, with its first element.
    pub(super) fn list_of(first: Element<'_>) -> Tree {
        Tree::of_leaf(Packed::of_element(Layout::OnlyValues, first), 1)
    }

    /// A tree whose only leaf has `len` elements.
    pub(super) fn of_leaf(leaf: Packed, len: usize) -> Tree {
        Tree { root: Node::Leaf(leaf), len }
    }

    /// The root, if it is a leaf.
    pub(super) fn only_leaf(&self) -> Option<&Packed> {
        if let Node::Leaf(leaf) = &self.root { Some(leaf) } else { None }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The size of all elements, in bytes. Takes constant time.
    pub(super) fn bytes(&self) -> usize {
        self.root.bytes()
    }

    /// The element at a position.
    pub(super) fn get(&self, at: usize) -> Option<Element<'_>> {
        self.range(at..at.saturating_add(1)).next()
    }

    /// The place of a position, which must exist, and the element there.
    pub(super) fn locate(&self, at: usize) -> (Place, Element<'_>) {
        let (leaf, before) = self.leaf_at(at);
        let offset = leaf.elements().offset(at - before);
        let element = leaf.elements().from(offset).next().expect("the position exists");
        (Place { offset: Some(offset), ..at.into() }, element)
    }

    /// The elements at these positions. Positions after the end are left out.
    pub(super) fn range(&self, positions: Range<usize>) -> TreeRange<'_> {
        TreeRange {
            tree: Some(self),
            next: positions.start,
            end: positions.end.min(self.len),
            leaf: Elements::default(),
        }
    }

    /// The bytes of the whole leaf that contains position `at`, and the position after the leaf. Snapshots
    /// copy a tree with keys leaf by leaf.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        let (leaf, before) = self.leaf_at(at);
        (leaf.as_bytes().into(), before + leaf.elements().count())
    }

    /// The positions of the elements with this value, from the first on or from the last on. Only those among
    /// the first or last `length` elements are compared. Stops after `count` positions.
    pub(super) fn positions_of(
        &self,
        value: &[u8],
        length: usize,
        from_end: bool,
        count: usize,
    ) -> Vec<usize> {
        let (mut found, mut compared, length) = (Vec::new(), 0, length.min(self.len));
        while compared < length && found.len() < count {
            let (leaf, before) = self.leaf_at(if from_end { self.len - 1 - compared } else { compared });
            let found_before = found.len();
            compared += leaf.elements().find_values(value, |at| found.push(before + at));
            if from_end {
                // A leaf can only be read forwards.
                found[found_before..].reverse();
            }
        }
        found.retain(|at| if from_end { *at >= self.len - length } else { *at < length });
        found.truncate(count);
        found
    }

    /// The leaf that contains position `at`, and the number of elements before the leaf.
    pub(super) fn leaf_at(&self, at: usize) -> (&Packed, usize) {
        let (mut node, mut len, mut before) = (&self.root, self.len, 0);
        loop {
            match node {
                Node::Leaf(packed) => return (packed, before),
                Node::Branch(children) => {
                    let (next, skipped) = child_at(children, len, at - before);
                    before += skipped;
                    (node, len) = (&children[next].node, children[next].len);
                }
            }
        }
    }

    pub(super) fn insert(&mut self, place: impl Into<Place>, element: Element<'_>) {
        self.edit(place.into(), &Edit::Insert(element));
        self.len += 1;
    }

    pub(super) fn replace(&mut self, place: impl Into<Place>, element: Element<'_>) {
        self.edit(place.into(), &Edit::Replace(element));
    }

    pub(super) fn remove(&mut self, place: impl Into<Place>) {
        self.edit(place.into(), &Edit::Remove);
        self.len -= 1;
    }

    /// Changes an element. If this splits the root, adds a level; if the root has only one child left,
    /// removes a level.
    fn edit(&mut self, mut place: Place, edit: &Edit<'_>) {
        work::count_step();
        let mut result = EditResult::default();
        self.root.edit(self.len, &mut place, edit, &mut result);

        if !result.new_siblings.is_empty() {
            let first = Child::new(std::mem::take(&mut self.root));
            self.root = Node::branch(std::iter::once(first).chain(result.new_siblings).collect());
        }
        self.remove_levels();
    }

    /// Removes the root while it has only one child.
    fn remove_levels(&mut self) {
        while let Node::Branch(children) = &self.root
            && let [only] = &children.children[..]
        {
            self.root = only.node.clone();
        }
    }
}

/// The child with the element at this position, and the number of elements before the child. `len` is the
/// number of elements below all children. The search begins at the nearer end, because most changes of lists
/// are at their ends.
fn child_at(children: &[Child], len: usize, at: usize) -> (usize, usize) {
    if at < len / 2 {
        let mut before = 0;
        for (index, child) in children.iter().enumerate() {
            if at < before + child.len {
                return (index, before);
            }
            before += child.len;
        }
    } else {
        let mut before = len;
        for (index, child) in children.iter().enumerate().rev() {
            before -= child.len;
            if at >= before {
                return (index, before);
            }
        }
    }
    unreachable!("the position exists")
}

impl Deref for Branch {
    type Target = [Child];
    fn deref(&self) -> &[Child] {
        &self.children
    }
}

impl Node {
    fn branch(children: Vec<Child>) -> Node {
        let bytes = children.iter().map(|child| child.node.bytes()).sum();
        Node::Branch(Arc::new(Branch { bytes, children }))
    }

    /// The size of the elements, in bytes.
    fn bytes(&self) -> usize {
        match self {
            Node::Leaf(packed) => packed.as_bytes().len(),
            Node::Branch(children) => children.bytes,
        }
    }

    /// See [`Child::prefix`].
    #[inline]
    fn prefix(&self) -> u64 {
        match self {
            Node::Leaf(packed) if matches!(packed.layout(), Layout::OnlyValues) => prefix(&[]),
            Node::Leaf(_) => prefix(self.first_key()),
            Node::Branch(children) => children[0].prefix,
        }
    }

    fn first_key(&self) -> &[u8] {
        match self {
            Node::Leaf(packed) => packed.elements().next().map_or(&[], |element| element.key),
            Node::Branch(children) => children[0].node.first_key(),
        }
    }

    /// Changes an element of this node, which has `len` elements.
    #[inline]
    fn edit(&mut self, len: usize, place: &mut Place, edit: &Edit<'_>, result: &mut EditResult) {
        match self {
            Node::Leaf(packed) => edit_leaf(packed, len, place, edit, result),
            Node::Branch(children) => edit_branch(Arc::make_mut(children), len, place, edit, result),
        }
    }

    /// Whether the node is less than a quarter full, and should be joined with a neighbour.
    fn is_small(&self) -> bool {
        match self {
            Node::Leaf(packed) => packed.as_bytes().len() < LEAF_BYTES_MAX / 4,
            Node::Branch(children) => children.len() < CHILDREN_MAX / 4,
        }
    }
}

/// Changes an element of a leaf with `len` elements.
fn edit_leaf(packed: &mut Packed, len: usize, place: &Place, edit: &Edit<'_>, result: &mut EditResult) {
    let Place { at, offset, .. } = *place;
    let (is_replaced, new) = match *edit {
        Edit::Insert(new) => (false, Some(new)),
        Edit::Replace(new) => (true, Some(new)),
        Edit::Remove => (true, None),
    };
    let (old_bytes, layout) = (packed.as_bytes().len(), packed.layout());
    result.side = match at {
        0 => Side::Start,
        _ if at == len => Side::End,
        _ => Side::Middle,
    };

    if let Edit::Insert(new) = *edit
        && old_bytes > 0
        && result.side != Side::Middle
        && (!fits(layout, old_bytes + layout.bytes_of(new), len + 1) || len >= LEAF_ELEMENTS_MAX)
    {
        // Elements are often added in order, at either end. Then this leaf stays full, and a new leaf begins.
        let mut next = Packed::of_element(layout, new);
        if at == 0 {
            // The new leaf takes the place of the old leaf, which now follows it.
            std::mem::swap(packed, &mut next);
        }
        result.growth = layout.bytes_of(new).cast_signed();
        result.new_siblings = vec![Child::of_leaf(next)];
        return;
    }

    // Adding elements at the end is fast, because their offset is known.
    let offset = offset.unwrap_or_else(|| if at == len { old_bytes } else { packed.elements().offset(at) });
    packed.edit(offset, is_replaced, new);
    let bytes = packed.as_bytes().len();
    result.growth = bytes.cast_signed() - old_bytes.cast_signed();

    let count = len + usize::from(new.is_some()) - usize::from(is_replaced);
    if !fits(layout, bytes, count) {
        result.new_siblings = split_leaf(packed, count);
    }
}

/// Splits a leaf with `count` elements that is too large. Returns the leaves that follow it.
#[inline(never)]
fn split_leaf(packed: &mut Packed, count: usize) -> Vec<Child> {
    let bytes = packed.as_bytes().len();
    let layout = packed.layout();
    let bytes_max =
        if count <= FEW_ELEMENTS_MAX + 1 { FEW_BYTES_MAX.min(bytes - 1) } else { leaf_bytes_max(layout) };

    let mut pieces = packed.cut((bytes / 2).min(bytes_max), bytes_max).into_iter();
    *packed = pieces.next().expect("there is at least one piece");
    pieces.map(Child::of_leaf).collect()
}

/// Changes an element below a branch with `len` elements.
fn edit_branch(branch: &mut Branch, len: usize, place: &mut Place, edit: &Edit<'_>, result: &mut EditResult) {
    let Branch { bytes, children } = branch;
    let index = place.path.pop_first().unwrap_or_else(|| {
        // A new element belongs to the child with the element before it.
        let neighbour = place.at.saturating_sub(usize::from(matches!(edit, Edit::Insert(_))));
        let (index, before) = child_at(children, len, neighbour);
        place.at -= before;
        index
    });
    let is_last = index + 1 == children.len();

    let child = &mut children[index];
    child.digest = CachedDigest::default();
    child.node.edit(child.len, place, edit, result);
    *bytes = bytes.wrapping_add_signed(result.growth);

    let has_new_first = result.side == Side::Start;
    result.side = match result.side {
        Side::Start if index == 0 => Side::Start,
        Side::End if is_last => Side::End,
        _ => Side::Middle,
    };
    if !result.new_siblings.is_empty() {
        return add_siblings(branch, index, result);
    }

    match edit {
        Edit::Insert(_) => child.len += 1,
        Edit::Replace(_) => {}
        Edit::Remove => child.len -= 1,
    }
    if child.len == 0 {
        children.remove(index);
        return;
    }
    if has_new_first {
        child.prefix = child.node.prefix();
    }
    join_small(children, index);
}

/// Takes the nodes that were split off the child at `index` out of `result`. If the branch must be split in
/// turn, puts its new sibling there.
#[inline(never)]
fn add_siblings(branch: &mut Branch, index: usize, result: &mut EditResult) {
    let Branch { bytes, children } = branch;
    children[index] = Child::new(std::mem::take(&mut children[index].node));
    children.splice(index + 1..index + 1, result.new_siblings.drain(..));
    // The nodes that were split off can be small.
    join_small(children, index + 1);
    if children.len() <= CHILDREN_MAX {
        return;
    }

    // As with leaves, a branch stays full if elements are added at either end.
    let kept = match result.side {
        Side::Start => children.len() - CHILDREN_MAX,
        Side::Middle => children.len() / 2,
        Side::End => CHILDREN_MAX,
    };
    let upper = Child::of_branch(children.split_off(kept));
    children.shrink_to_fit();
    *bytes -= upper.node.bytes();
    result.new_siblings.push(upper);
}

/// Joins the child at `index` with a neighbour if it is small.
#[inline]
fn join_small(children: &mut Vec<Child>, index: usize) {
    if children.len() >= 2 && children[index].node.is_small() {
        join_with_next(children, index.min(children.len() - 2));
    }
}

#[inline(never)]
fn join_with_next(children: &mut Vec<Child>, first: usize) {
    if let Some(joined) = children[first].join(&children[first + 1]) {
        children[first] = joined;
        children.remove(first + 1);
    }
}

impl Child {
    fn new(node: Node) -> Child {
        let len = match &node {
            Node::Leaf(packed) => packed.elements().count(),
            Node::Branch(children) => children.iter().map(|child| child.len).sum(),
        };
        Child { prefix: node.prefix(), len, node, digest: CachedDigest::default() }
    }

    fn of_leaf(packed: Packed) -> Child {
        Child::new(Node::Leaf(packed))
    }

    /// Joins a node with the next node, if the result is at most three quarters full. So the next insertion
    /// rarely splits it again.
    fn join(&self, next: &Child) -> Option<Child> {
        let is_roomy = |size: usize, size_max: usize| size <= size_max * 3 / 4;
        let len = self.len + next.len;
        let node = match (&self.node, &next.node) {
            (Node::Leaf(packed), Node::Leaf(next)) => {
                let bytes = packed.as_bytes().len() + next.as_bytes().len();
                (is_roomy(bytes, LEAF_BYTES_MAX) && is_roomy(len, LEAF_ELEMENTS_MAX))
                    .then(|| Node::Leaf(packed.join(next)))
            }
            (Node::Branch(children), Node::Branch(next)) => {
                is_roomy(children.len() + next.len(), CHILDREN_MAX)
                    .then(|| Node::branch(children.iter().chain(next.iter()).cloned().collect()))
            }
            _ => unreachable!("all leaves have the same depth"),
        }?;
        Some(Child { prefix: self.prefix, len, node, digest: CachedDigest::default() })
    }

    fn of_branch(children: Vec<Child>) -> Child {
        Child::new(Node::branch(children))
    }
}

/// Iterates over elements.
#[derive(Clone, Debug)]
pub(super) struct TreeRange<'a> {
    /// `None` if `leaf` has all elements.
    tree: Option<&'a Tree>,
    /// The position of the next element.
    next: usize,
    end: usize,
    /// The remaining elements of the current leaf.
    leaf: Elements<'a>,
}

impl<'a> TreeRange<'a> {
    /// Like [`Tree::range`], for a leaf with `len` elements that is not part of a tree.
    pub(super) fn in_leaf(leaf: Elements<'a>, len: usize, positions: Range<usize>) -> TreeRange<'a> {
        let (next, end) = (positions.start.min(len), positions.end.min(len));
        TreeRange { tree: None, next, end, leaf: leaf.from(leaf.offset(next)) }
    }

    /// Finds the leaf with the next element, and returns that.
    #[inline(never)]
    fn enter_leaf(&mut self) -> Option<Element<'a>> {
        let (leaf, before) = self.tree?.leaf_at(self.next);
        self.leaf = leaf.elements();
        self.leaf.nth(self.next - before)
    }
}

impl<'a> Iterator for TreeRange<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        if self.next >= self.end {
            return None;
        }
        let element = self.leaf.next().or_else(|| self.enter_leaf());
        self.next += 1;
        element
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.end.saturating_sub(self.next);
        (len, Some(len))
    }
}

impl ExactSizeIterator for TreeRange<'_> {}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    pub(super) fn check(tree: &Tree, expected: &[(Vec<u8>, Vec<u8>)]) {
        assert_eq!(tree.len(), expected.len());
        let all = tree.range(0..tree.len()).map(|element| (element.key.to_vec(), element.value.to_vec()));
        assert!(all.eq(expected.iter().cloned()));
        check_node(&tree.root, true);
    }

    fn check_node(node: &Node, is_root: bool) {
        match node {
            Node::Leaf(packed) => {
                let count = packed.elements().count();
                assert!(is_root || count > 0);
                assert!(fits(packed.layout(), packed.as_bytes().len(), count));
            }
            Node::Branch(children) => {
                assert!((if is_root { 2 } else { 1 }..=CHILDREN_MAX).contains(&children.len()));
                for child in children.iter() {
                    let correct = Child::new(child.node.clone());
                    assert_eq!((child.prefix, child.len), (correct.prefix, correct.len));
                    check_node(&child.node, false);
                }
                assert_eq!(children.bytes, children.iter().map(|child| child.node.bytes()).sum::<usize>());
            }
        }
    }

    pub(super) fn random_bytes(prng: &mut Prng) -> Vec<u8> {
        let length = if prng.below(50) == 0 { prng.below(3_000) } else { prng.below(40) };
        (0..length).map(|_| b'a' + u8::try_from(prng.below(3)).unwrap()).collect()
    }

    #[test]
    fn positions_behave_like_those_of_a_vector_and_copies_do_not_change() {
        for seed in 0..20 {
            let (mut tree, mut expected, mut prng) = (Tree::default(), Vec::new(), Prng::new(seed));
            let mut old = (tree.clone(), expected.clone());
            for step in 0..6_000 {
                let at = prng.place(expected.len() + 1);
                let value = random_bytes(&mut prng);
                let element = Element { key: &[], value: &value };
                // The tree grows first and shrinks later.
                match prng.below(10) {
                    0 if at < expected.len() => {
                        tree.replace(at, element);
                        expected[at] = (vec![], value);
                    }
                    kind if (kind < 7) == (step < 3_000) => {
                        tree.insert(at, element);
                        expected.insert(at, (vec![], value));
                    }
                    _ if at < expected.len() => {
                        assert_eq!(
                            tree.get(at).map(|element| element.value.to_vec()),
                            Some(expected.remove(at).1)
                        );
                        tree.remove(at);
                    }
                    _ => assert_eq!(tree.get(at), None),
                }
                if step % 500 == 0 {
                    check(&tree, &expected);
                    check(&old.0, &old.1);
                    old = (tree.clone(), expected.clone());
                }
            }
        }
    }

    #[test]
    fn leaves_have_few_elements_even_if_these_are_tiny() {
        let tiny = Element { key: &[], value: b"abc" };
        let (mut tree, mut leaves) = (Tree::default(), Vec::new());
        for count in 0..4_000 {
            tree.insert(if count < 2_000 { tree.len() } else { 0 }, tiny);
        }
        (0..500).for_each(|_| tree.remove(tree.len() - 1));
        while leaves.iter().sum::<usize>() < tree.len() {
            leaves.push(tree.leaf_at(leaves.iter().sum()).0.elements().count());
        }
        assert!(leaves.iter().all(|count| *count <= LEAF_ELEMENTS_MAX), "{leaves:?}");
        assert!(leaves.len() <= tree.len() / LEAF_ELEMENTS_MAX + 3, "{leaves:?}");
    }

    #[test]
    fn keys_are_found_like_in_a_sorted_vector() {
        for seed in 0..20 {
            let (mut tree, mut expected, mut prng) =
                (Tree::default(), Vec::<(Vec<u8>, Vec<u8>)>::new(), Prng::new(seed));
            for step in 0..4_000 {
                // Many keys share their first eight bytes.
                let key = [&b"aaaaaaaa"[..prng.place(9)], &random_bytes(&mut prng)].concat();
                let (at, found) = tree.find(&key);
                let place = expected.binary_search_by(|(other, _)| other.cmp(&key));
                assert_eq!(found.is_some(), place.is_ok());
                assert_eq!(at.at, place.unwrap_or_else(|at| at));
                match place {
                    Ok(index) if prng.below(2) == 0 => {
                        tree.remove(at);
                        expected.remove(index);
                    }
                    Ok(_) => {}
                    Err(index) => {
                        tree.insert(at, Element { key: &key, value: b"v" });
                        expected.insert(index, (key, b"v".to_vec()));
                    }
                }
                if step % 500 == 0 {
                    check(&tree, &expected);
                }
            }
            let mut leaves = Vec::new();
            let mut next = 0;
            while next < tree.len() {
                let (leaf, before) = tree.leaf_at(next);
                leaves.push(leaf.clone());
                next = before + leaf.elements().count();
            }
            check(&Tree::of_leaves(leaves), &expected);
        }
    }
}
