//! Moves the nodes of a tree to new allocations, for a [defragmentation](crate::defragmentation).

use std::sync::Arc;

use super::{Node, Tree};
use crate::defragmentation::ALLOCATION_BYTES;
use crate::object::Object;

impl Object {
    /// Moves the nodes of the tree with this number, from position `at` on, until `bytes_left` is 0. Returns
    /// the tree and the position at which to continue; `None` if there is no such tree.
    pub(crate) fn reallocate_tree(
        &mut self,
        number: usize,
        at: usize,
        bytes_left: &mut usize,
    ) -> Option<(usize, usize)> {
        let Tree { root, len } = self.trees_mut().into_iter().flatten().nth(number)?;
        let next = root.reallocate(*len, at, bytes_left);
        Some(if next < *len { (number, next) } else { (number + 1, 0) })
    }

    fn trees_mut(&mut self) -> [Option<&mut Tree>; 3] {
        match self {
            Object::String(_) => [None, None, None],
            Object::List(list) => [list.tree_mut(), None, None],
            Object::Hash(hash) => [hash.tree_mut(), None, None],
            Object::Set(set) => [set.tree_mut(), None, None],
            Object::SortedSet(set) => {
                let (scores, order) = set.trees_mut().unzip();
                [scores, order, None]
            }
            Object::ExpiringHash(hash) => {
                let (scores, order) = hash.expirations.trees_mut().unzip();
                [hash.fields.tree_mut(), scores, order]
            }
            Object::Stream(stream) => {
                let (blocks, groups) = stream.trees_mut();
                [Some(blocks), Some(groups), None]
            }
        }
    }
}

impl Node {
    /// Like [`Object::reallocate_tree`], for a node with `len` elements. Returns the next position.
    fn reallocate(&mut self, len: usize, from: usize, bytes_left: &mut usize) -> usize {
        let branch = match self {
            Node::Leaf(packed) => {
                *bytes_left = bytes_left.saturating_sub(ALLOCATION_BYTES + packed.reallocate());
                return len;
            }
            Node::Branch(branch) => branch,
        };
        // A copy of a shared node would need more memory.
        if Arc::strong_count(branch) > 1 {
            *bytes_left = bytes_left.saturating_sub(ALLOCATION_BYTES);
            return len;
        }
        if from == 0 {
            *branch = Arc::new((**branch).clone());
        }
        let mut start = 0;
        for child in &mut Arc::make_mut(branch).children {
            let end = start + child.len;
            if from < end {
                let next = start + child.node.reallocate(child.len, from.saturating_sub(start), bytes_left);
                if *bytes_left == 0 {
                    return next;
                }
            }
            start = end;
        }
        len
    }
}
