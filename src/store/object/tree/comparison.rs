//! Compares two versions of a tree. That is fast where they still share their nodes.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::{Node, Tree};
use crate::object::packed::Element;

/// How an element of a sorted tree has changed.
pub(in crate::object) enum Difference<'a> {
    Put(Element<'a>),
    Removed(&'a [u8]),
}

impl<'a> Difference<'a> {
    pub(in crate::object) fn key(&self) -> &'a [u8] {
        match self {
            Difference::Put(Element { key, .. }) | Difference::Removed(key) => key,
        }
    }
}

/// In a list, this number of old elements was replaced by the new ones at these positions.
pub(in crate::object) type Replacement = (usize, Range<usize>);

/// A node, with the positions of its elements.
type Subtree<'a> = (&'a Node, Range<usize>);

impl Node {
    /// Two trees share a node if it has the same address in both.
    fn address(&self) -> *const u8 {
        match self {
            Node::Leaf(leaf) => leaf.as_bytes().as_ptr(),
            Node::Branch(branch) => Arc::as_ptr(branch).cast(),
        }
    }

    /// The number of levels below this node.
    fn height(&self) -> usize {
        match self {
            Node::Leaf(_) => 0,
            Node::Branch(children) => 1 + children.first().map_or(0, |child| child.node.height()),
        }
    }
}

/// The positions of subtrees, by their addresses.
fn by_address(subtrees: &[Subtree<'_>]) -> BTreeMap<*const u8, Range<usize>> {
    subtrees.iter().map(|(node, positions)| (node.address(), positions.clone())).collect()
}

/// Replaces the subtrees of this height by their children, except for those that are among `others`.
fn expand<'a>(subtrees: &[Subtree<'a>], others: &[Subtree<'a>], height: usize) -> Vec<Subtree<'a>> {
    let (others, mut expanded) = (by_address(others), Vec::new());
    for (node, positions) in subtrees {
        quorate_base::work::count_visit();
        match node {
            Node::Branch(children) if node.height() >= height && !others.contains_key(&node.address()) => {
                let mut end = positions.start;
                expanded.extend(children.iter().map(|child| {
                    end += child.len;
                    (&child.node, end - child.len..end)
                }));
            }
            _ => expanded.push((node, positions.clone())),
        }
    }
    expanded
}

impl Tree {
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
    /// `false` if `take` has done so; otherwise the comparison is complete.
    pub(in crate::object) fn compare<'a>(
        (old, new): (&'a Tree, &'a Tree),
        (from, to): &mut (usize, usize),
        mut take: impl FnMut(Difference<'a>) -> bool,
    ) -> bool {
        while *from < old.len || *to < new.len {
            let is_shared =
                |node: &Node| new.nodes_at(*to).any(|(other, _)| node.address() == other.address());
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
                    return false;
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
        let [mut olds, mut news] = [old, new].map(|tree| vec![(&tree.root, 0..tree.len)]);
        for height in (1..=old.root.height().max(new.root.height())).rev() {
            (olds, news) = (expand(&olds, &news, height), expand(&news, &olds, height));
        }
        let news = by_address(&news);
        let (mut replacements, mut from, mut to) = (Vec::new(), 0, 0);
        for (node, before) in olds.into_iter().filter(|(_, positions)| !positions.is_empty()) {
            if let Some(after) = news.get(&node.address()).filter(|after| after.start >= to) {
                replacements.push((before.start - from, to..after.start));
                (from, to) = (before.end, after.end);
            }
        }
        replacements.push((old.len - from, to..new.len));
        replacements.retain(|(removed, added)| removed + added.len() > 0);
        replacements
    }
}
