//! Removes many elements of a tree at once.
//!
//! Removing half of a million elements one by one would change each leaf many times. Here each leaf is
//! changed once, and a subtree without other elements is cut off. Freeing its memory takes longer than that,
//! so it is returned as [`Removed`], and freed in steps (see `store::garbage`).

use std::cmp::Ordering;
use std::iter;
use std::ops::Range;
use std::sync::Arc;

use quorate_base::work;

use super::{Branch, CachedDigest, Child, Element, Node, Tree, prefix};

/// The memory of elements that were removed from a collection, or of a deleted collection.
#[must_use = "`Keyspace::discard` frees the memory"]
#[derive(Clone, Default, Debug)]
pub struct Removed {
    /// The number of elements.
    pub(crate) count: usize,
    /// The nodes that were cut off.
    branches: Vec<Arc<Branch>>,
}

impl Removed {
    /// Elements whose memory is free already.
    pub(crate) fn of_count(count: usize) -> Removed {
        Removed { count, branches: Vec::new() }
    }

    /// Whether all memory is free.
    pub(crate) fn is_free(&self) -> bool {
        self.branches.is_empty()
    }

    /// Takes over the nodes of `others`, to free them later. Does not change `count`, the number of elements
    /// that a command has removed.
    pub(crate) fn append(&mut self, mut others: Removed) {
        self.branches.append(&mut others.branches);
    }

    /// Frees up to `count` inner nodes, with the leaves below them.
    pub(crate) fn free(&mut self, count: usize) {
        for _ in 0..count {
            let Some(branch) = self.branches.pop() else { return };
            work::count_step();
            // If a copy of the collection has the same node, the last owner frees it.
            if let Some(Branch { children, .. }) = Arc::into_inner(branch) {
                self.branches.extend(children.into_iter().filter_map(|child| child.node.into_branch()));
            }
        }
    }
}

impl Node {
    fn into_branch(self) -> Option<Arc<Branch>> {
        if let Node::Branch(branch) = self { Some(branch) } else { None }
    }
}

/// Says which elements are removed. It is asked about positions in ascending order.
trait Selection {
    /// Whether all elements at these positions are removed, or none. `None` if each must be checked. `next`
    /// is a node that begins after them, if there is one.
    fn is_uniform(&mut self, positions: Range<usize>, next: Option<&Child>) -> Option<bool>;

    /// Whether this element is removed.
    fn contains(&mut self, at: usize, element: Element<'_>) -> bool;
}

/// The elements at some positions.
struct Positions<I> {
    /// The first range that does not end before the position of the latest question.
    next: Range<usize>,
    /// The ranges after `next`, which are disjoint and in ascending order.
    rest: I,
}

impl<I: Iterator<Item = Range<usize>>> Positions<I> {
    /// The first range that does not end before this position.
    fn range_from(&mut self, at: usize) -> Range<usize> {
        while self.next.end <= at {
            self.next = self.rest.next().unwrap_or(usize::MAX..usize::MAX);
        }
        self.next.clone()
    }
}

impl<I: Iterator<Item = Range<usize>>> Selection for Positions<I> {
    fn is_uniform(&mut self, positions: Range<usize>, _: Option<&Child>) -> Option<bool> {
        let next = self.range_from(positions.start);
        let has_none = positions.end <= next.start;
        let has_all = next.start <= positions.start && positions.end <= next.end;
        (has_none || has_all).then_some(has_all)
    }

    fn contains(&mut self, at: usize, _: Element<'_>) -> bool {
        self.range_from(at).start <= at
    }
}

/// The elements for which a function is true.
struct Matching<F>(F);

impl<F: FnMut(Element<'_>) -> bool> Selection for Matching<F> {
    fn is_uniform(&mut self, _: Range<usize>, _: Option<&Child>) -> Option<bool> {
        None
    }

    fn contains(&mut self, _: usize, element: Element<'_>) -> bool {
        self.0(element)
    }
}

/// The elements with some keys.
struct Keys<K, I, F> {
    /// The first key that was not found yet, and its prefix.
    next: Option<(u64, K)>,
    /// The keys after `next`, in ascending order.
    rest: I,
    /// Called with each element that is found.
    note: F,
}

impl<K: AsRef<[u8]>, I: Iterator<Item = K>, F: FnMut(Element<'_>)> Keys<K, I, F> {
    fn advance(&mut self) {
        self.next = self.rest.next().map(|key| (prefix(key.as_ref()), key));
    }
}

impl<K: AsRef<[u8]>, I: Iterator<Item = K>, F: FnMut(Element<'_>)> Selection for Keys<K, I, F> {
    fn is_uniform(&mut self, _: Range<usize>, next: Option<&Child>) -> Option<bool> {
        let Some((prefix, key)) = &self.next else { return Some(false) };
        let is_there_or_later = |next: &Child| {
            next.prefix < *prefix || next.prefix == *prefix && next.node.first_key() <= key.as_ref()
        };
        next.is_some_and(is_there_or_later).then_some(false)
    }

    fn contains(&mut self, _: usize, element: Element<'_>) -> bool {
        while let Some((_, key)) = &self.next {
            match key.as_ref().cmp(element.key) {
                // There is no such element.
                Ordering::Less => self.advance(),
                Ordering::Equal => {
                    (self.note)(element);
                    self.advance();
                    return true;
                }
                Ordering::Greater => return false,
            }
        }
        false
    }
}

impl Tree {
    /// Removes the elements at these positions.
    pub(in crate::object) fn remove_range(&mut self, positions: Range<usize>) -> Removed {
        self.remove_ranges(iter::once(positions))
    }

    /// Removes the elements at these positions, which are disjoint and in ascending order.
    pub(in crate::object) fn remove_ranges(
        &mut self,
        positions: impl Iterator<Item = Range<usize>>,
    ) -> Removed {
        self.remove_selected(&mut Positions { next: 0..0, rest: positions })
    }

    /// Removes the elements for which `is_removed` is true. Reads all elements, in their order.
    pub(in crate::object) fn remove_where(&mut self, is_removed: impl FnMut(Element<'_>) -> bool) -> Removed {
        self.remove_selected(&mut Matching(is_removed))
    }

    /// Removes the elements with these keys, which are in ascending order. Calls `note` with each before it
    /// is removed.
    pub(in crate::object) fn remove_keys(
        &mut self,
        keys: impl Iterator<Item: AsRef<[u8]>>,
        note: impl FnMut(Element<'_>),
    ) -> Removed {
        let mut keys = Keys { next: None, rest: keys, note };
        keys.advance();
        self.remove_selected(&mut keys)
    }

    fn remove_selected(&mut self, selection: &mut impl Selection) -> Removed {
        if work::removes_one_by_one() {
            return self.remove_one_by_one(selection);
        }
        let mut removed = Removed::default();
        let node = std::mem::take(&mut self.root);
        let mut root = Child { prefix: 0, len: self.len, node, digest: CachedDigest::default() };
        root.remove_selected(0, None, selection, &mut removed.branches);
        removed.count = self.len - root.len;
        *self = Tree { root: root.node, len: root.len };
        self.remove_levels();
        removed
    }

    /// A bug that the simulator injects: removes the same elements as `remove_selected`, but slowly, with one
    /// change of the tree for each.
    fn remove_one_by_one(&mut self, selection: &mut impl Selection) -> Removed {
        let (count, mut at) = (self.len, 0);
        for position in 0..count {
            let element = self.get(at).expect("it was not removed");
            if selection.contains(position, element) {
                self.remove(at);
            } else {
                at += 1;
            }
        }
        Removed::of_count(count - self.len)
    }

    /// The memory of all elements, to free it in steps after the tree was dropped.
    pub(in crate::object) fn garbage(&self) -> Removed {
        Removed { count: self.len, branches: self.root.clone().into_branch().into_iter().collect() }
    }
}

impl Child {
    /// Removes some elements of this node. `start` is the position of its first element, and `next` is the
    /// node after it. Returns the size of the removed elements, in bytes. If all are removed, moves the node
    /// to `removed`.
    fn remove_selected(
        &mut self,
        start: usize,
        next: Option<&Child>,
        selection: &mut impl Selection,
        removed: &mut Vec<Arc<Branch>>,
    ) -> usize {
        work::count_step();
        let is_uniform = selection.is_uniform(start..start + self.len, next);
        if is_uniform == Some(false) {
            return 0;
        }
        self.digest = CachedDigest::default();
        let bytes_before = self.node.bytes();
        match &mut self.node {
            _ if is_uniform == Some(true) => self.len = 0,
            Node::Leaf(packed) => {
                let mut positions = start..;
                self.len -= packed.remove_where(|element| {
                    selection.contains(positions.next().expect("the range has no end"), element)
                });
            }
            Node::Branch(branch) => {
                let Branch { bytes, children } = Arc::make_mut(branch);
                *bytes -= remove_from_children(children, start, next, selection, removed);
                self.len = children.iter().map(|child| child.len).sum();
            }
        }
        if self.len == 0 {
            removed.extend(std::mem::take(&mut self.node).into_branch());
        }
        self.prefix = self.node.prefix();
        bytes_before - self.node.bytes()
    }
}

/// Removes some elements below these children (see [`Child::remove_selected`]), and children without
/// elements.
fn remove_from_children(
    children: &mut Vec<Child>,
    mut start: usize,
    next: Option<&Child>,
    selection: &mut impl Selection,
    removed: &mut Vec<Arc<Branch>>,
) -> usize {
    let (mut index, mut bytes) = (0, 0);
    while let [child, following @ ..] = &mut children[index..] {
        let len = child.len;
        let child_bytes = child.remove_selected(start, following.first().or(next), selection, removed);
        start += len;
        bytes += child_bytes;
        if child.len == 0 {
            children.remove(index);
        } else if child_bytes == 0 || !join_with_previous(children, index) {
            index += 1;
        }
    }
    bytes
}

/// Joins a child with the previous one if one of them is small, and both fit into one node. Returns whether
/// it did.
fn join_with_previous(children: &mut Vec<Child>, index: usize) -> bool {
    let Some(previous) = index.checked_sub(1) else { return false };
    let pair = &children[previous..=index];
    let joined = pair.iter().any(|child| child.node.is_small()).then(|| pair[0].join(&pair[1])).flatten();
    let Some(joined) = joined else { return false };
    children[previous] = joined;
    children.remove(index);
    true
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::super::tests::{check, random_bytes};
    use super::*;

    #[test]
    fn many_elements_are_removed_at_once() {
        for seed in 0..60 {
            let (mut prng, mut tree, mut expected) = (Prng::new(seed), Tree::default(), Vec::new());
            for _ in 0..prng.place(6_000) {
                let (key, value) = (Vec::new(), random_bytes(&mut prng));
                tree.insert(tree.len(), Element { key: &key, value: &value });
                expected.push((key, value));
            }
            let old = (tree.clone(), expected.clone());
            // A few long ranges, or many short ones.
            let step_max = if seed % 2 == 0 { 3_000 } else { 9 };
            let (mut ranges, mut end) = (Vec::new(), 0);
            while end < tree.len() {
                let start = end + prng.place(step_max);
                end = start + prng.place(step_max);
                ranges.push(start.min(tree.len())..end.min(tree.len()));
            }
            let mut removed = vec![false; expected.len()];
            ranges.iter().for_each(|range| removed[range.clone()].fill(true));
            let mut is_removed = removed.iter().copied();
            expected.retain(|_| !is_removed.next().expect("one for each element"));
            let count = if seed % 3 == 0 {
                let mut is_removed = removed.iter().copied();
                tree.remove_where(|_| is_removed.next().expect("one for each element")).count
            } else {
                tree.remove_ranges(ranges.into_iter()).count
            };
            assert_eq!(count, old.1.len() - expected.len());
            check(&tree, &expected);
            check(&old.0, &old.1);
            assert_eq!(tree.remove_range(0..tree.len()).count, expected.len());
            check(&tree, &[]);
        }
    }
}
