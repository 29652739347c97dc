//! The way from the root of a tree to one of its nodes.

use super::CHILDREN_MAX;

const _: () = assert!(CHILDREN_MAX <= u8::MAX as usize, "each index fits into a byte");

/// For each branch on the way, the index of the next child plus one. The lowest byte is for the root.
#[derive(Clone, Copy, Debug)]
pub(super) struct Path(u64);

impl Path {
    pub(super) const ROOT: Path = Path(0);

    /// Maximum number of branches on a path.
    pub(super) const LEVELS_MAX: usize = size_of::<Path>();

    /// Extends a path through `level` branches to the child with this index.
    #[inline]
    pub(super) fn push(&mut self, level: usize, index: usize) {
        self.0 |= (index as u64 + 1) << (8 * level);
    }

    /// Returns the index of the first child, at which the path then begins. `None` if it is empty.
    #[inline]
    pub(super) fn pop_first(&mut self) -> Option<usize> {
        let [first, ..] = self.0.to_le_bytes();
        self.0 >>= 8;
        usize::from(first).checked_sub(1)
    }
}
