//! Searches a tree whose keys are not enough to compare its elements.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::{Element, Node, Packed, Place, Tree, prefix};

impl Tree {
    /// Like [`Tree::find`], but `order` compares an element with the wanted one if the first eight bytes of
    /// their keys are equal. It is only called a logarithmic number of times.
    pub(in crate::object) fn find_by(
        &self,
        key: &[u8],
        order: impl Fn(Element<'_>) -> Ordering,
    ) -> (Place, Option<Element<'_>>) {
        let (mut node, mut before, wanted) = (&self.root, 0, prefix(key));
        loop {
            let children = match node {
                Node::Branch(children) => children,
                Node::Leaf(packed) => {
                    let (at, offset, found) = find_in_leaf(packed, wanted, order);
                    return (Place { at: before + at, offset }, found);
                }
            };
            let not_higher = children.partition_point(|child| {
                let first = || child.node.first_element().map_or(Ordering::Less, &order);
                child.prefix.cmp(&wanted).then_with(first).is_le()
            });
            let next = not_higher.saturating_sub(1);
            before += children[..next].iter().map(|child| child.len).sum::<usize>();
            node = &children[next].node;
        }
    }
}

impl Node {
    fn first_element(&self) -> Option<Element<'_>> {
        match self {
            Node::Leaf(packed) => packed.elements().next(),
            Node::Branch(children) => children[0].node.first_element(),
        }
    }
}

/// The position of the wanted element in a leaf, its offset if that is known, and the element if it exists.
fn find_in_leaf(
    leaf: &Packed,
    wanted: u64,
    order: impl Fn(Element<'_>) -> Ordering,
) -> (usize, Option<usize>, Option<Element<'_>>) {
    let (mut lower, mut offset, mut similar) = (0, 0, SmallVec::<[(usize, Element<'_>); 8]>::new());
    for element in leaf.elements() {
        match prefix(element.key).cmp(&wanted) {
            Ordering::Less => lower += 1,
            Ordering::Equal => similar.push((offset, element)),
            Ordering::Greater => break,
        }
        offset += element.packed_bytes();
    }
    match similar.binary_search_by(|(_, element)| order(*element)) {
        Ok(at) => (lower + at, Some(similar[at].0), Some(similar[at].1)),
        Err(at) => (lower + at, None, None),
    }
}
