//! Loads the tops of many trees into the CPU caches.

use std::hint::black_box;

use super::{Node, Tree};

/// A root with more children is not followed, because a search needs only one of them.
const FOLLOWED_CHILDREN_MAX: usize = 4;

impl Tree {
    /// Loads the start of each root, and of its children if they are few. Each loop follows one pointer of
    /// every tree, so that the CPU waits for all of them at the same time.
    pub(in crate::object) fn prefetch<'a>(trees: impl Iterator<Item = &'a Tree> + Clone) {
        black_box(trees.clone().fold(0, |sum, tree| sum ^ tree.root.bytes()));

        let branches = trees.filter_map(|tree| match &tree.root {
            Node::Branch(branch) if branch.children.len() <= FOLLOWED_CHILDREN_MAX => Some(branch),
            Node::Branch(_) | Node::Leaf(_) => None,
        });
        let children = branches.flat_map(|branch| &branch.children);
        black_box(children.clone().fold(0, |sum, child| sum ^ child.len));
        black_box(children.fold(0, |sum, child| sum ^ child.node.bytes()));
    }
}
