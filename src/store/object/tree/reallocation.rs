//! Moves the nodes of a tree to new allocations, for a [defragmentation](crate::memory::defragmentation).

use std::sync::Arc;

use super::{Node, Tree};
use crate::memory::sizes::ALLOCATION_BYTES;

impl Tree {
    /// Moves the nodes from position `at` on, until `bytes_left` is 0. Returns the next position.
    pub(in crate::object) fn reallocate(&mut self, at: usize, bytes_left: &mut usize) -> usize {
        self.root.reallocate(self.len, at, bytes_left)
    }
}

impl Node {
    /// Like [`Tree::reallocate`], for a node with `len` elements.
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
