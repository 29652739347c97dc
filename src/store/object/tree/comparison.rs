//! Compares two versions of a tree. That is fast where they still share their nodes.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::{Node, Tree};
use crate::object::packed::{Element, Packed};

/// How an element of a sorted tree has changed.
pub(in crate::object) enum Difference<'a> {
    Put(Element<'a>),
    Removed(&'a [u8]),
}

/// In a list, this number of old elements was replaced by the new ones at these positions.
pub(in crate::object) type Replacement = (usize, Range<usize>);

impl Node {
    fn is_shared_with(&self, other: &Node) -> bool {
        match (self, other) {
            (Node::Leaf(one), Node::Leaf(other)) => std::ptr::eq(one.as_bytes(), other.as_bytes()),
            (Node::Branch(one), Node::Branch(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }

    fn visit_leaves<'a>(&'a self, len: usize, visit: &mut impl FnMut(&'a Packed, usize)) {
        match self {
            Node::Leaf(leaf) => visit(leaf, len),
            Node::Branch(children) => children.iter().for_each(|it| it.node.visit_leaves(it.len, visit)),
        }
    }
}

impl Tree {
    /// The leaves that are not empty, each with the positions of its elements.
    pub(in crate::object) fn leaves(&self) -> Vec<(&Packed, Range<usize>)> {
        let (mut leaves, mut end) = (Vec::new(), 0);
        self.root.visit_leaves(self.len, &mut |leaf, len| {
            end += len;
            leaves.extend((len > 0).then_some((leaf, end - len..end)));
        });
        leaves
    }

    /// The nodes whose first element has this position, from the largest on, with their numbers of elements.
    fn nodes_at(&self, mut at: usize) -> impl Iterator<Item = (&Node, usize)> {
        let mut next = (at < self.len).then_some((&self.root, self.len));
        let path = std::iter::from_fn(move || {
            let (node, len) = next.take()?;
            let begins_here = at == 0;
            if let Node::Branch(children) = node {
                let mut children = children.iter();
                next = children.find_map(|child| match at.checked_sub(child.len) {
                    Some(rest) => {
                        at = rest;
                        None
                    }
                    None => Some((&child.node, child.len)),
                });
            }
            Some(begins_here.then_some((node, len)))
        });
        path.flatten()
    }

    /// Passes the differences between two trees that are sorted by key to `take`, until that returns `false`.
    /// `positions` are those in the old and in the new tree at which the comparison continues. Returns
    /// whether it is complete.
    pub(in crate::object) fn compare<'a>(
        (old, new): (&'a Tree, &'a Tree),
        (from, to): &mut (usize, usize),
        mut take: impl FnMut(Difference<'a>) -> bool,
    ) -> bool {
        while *from < old.len || *to < new.len {
            let is_shared = |node: &Node| new.nodes_at(*to).any(|(other, _)| node.is_shared_with(other));
            if let Some((_, len)) = old.nodes_at(*from).find(|(node, _)| is_shared(node)) {
                (*from, *to) = (*from + len, *to + len);
                continue;
            }
            // The next shared node can begin after the present leaf.
            let end = if *to < new.len { new.end_of_leaf(*to) } else { new.len };
            let mut olds = old.range(*from..old.len).peekable();
            let mut news = new.range(*to..end).peekable();
            while news.peek().is_some() || *to == new.len && olds.peek().is_some() {
                let order = match (olds.peek(), news.peek()) {
                    (Some(one), Some(other)) => one.key.cmp(other.key),
                    (Some(_), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                let before = olds.next_if(|_| order.is_le());
                let after = news.next_if(|_| order.is_ge());
                (*from, *to) = (*from + usize::from(order.is_le()), *to + usize::from(order.is_ge()));
                let difference = match (before, after) {
                    (_, Some(after)) if before != Some(after) => Difference::Put(after),
                    (Some(before), None) => Difference::Removed(before.key),
                    _ => continue,
                };
                if !take(difference) {
                    return *from == old.len && *to == new.len;
                }
            }
        }
        true
    }

    fn end_of_leaf(&self, at: usize) -> usize {
        let (leaf, before) = self.leaf_at(at);
        before + leaf.elements().count()
    }

    /// How a list has changed, from its start on. Every leaf that the two do not share counts as replaced.
    pub(in crate::object) fn replacements(old: &Tree, new: &Tree) -> Vec<Replacement> {
        let address = |leaf: &Packed| leaf.as_bytes().as_ptr();
        let news: BTreeMap<_, _> = new.leaves().into_iter().map(|(leaf, at)| (address(leaf), at)).collect();
        let (mut replacements, mut from, mut to) = (Vec::new(), 0, 0);
        for (leaf, before) in old.leaves() {
            if let Some(after) = news.get(&address(leaf)).filter(|after| after.start >= to) {
                replacements.push((before.start - from, to..after.start));
                (from, to) = (before.end, after.end);
            }
        }
        replacements.push((old.len - from, to..new.len));
        replacements.retain(|(removed, added)| removed + added.len() > 0);
        replacements
    }
}
