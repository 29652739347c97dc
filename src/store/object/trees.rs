//! The trees of a value, for a [defragmentation](crate::memory::defragmentation).

use super::Object;
use super::tree::Tree;

impl Object {
    /// Moves the nodes of the tree with this number, from position `at` on, until `bytes_left` is 0. Returns
    /// the tree and the position at which to continue; `None` if there is no such tree.
    pub(crate) fn reallocate_tree(
        &mut self,
        number: usize,
        at: usize,
        bytes_left: &mut usize,
    ) -> Option<(usize, usize)> {
        let tree = self.trees_mut().into_iter().flatten().nth(number)?;
        let next = tree.reallocate(at, bytes_left);
        Some(if next < tree.len() { (number, next) } else { (number + 1, 0) })
    }

    fn trees_mut(&mut self) -> [Option<&mut Tree>; 3] {
        match self {
            Object::String(_) | Object::Json(_) => [None, None, None],
            Object::List(list) => [Some(list.tree_mut()), None, None],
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
