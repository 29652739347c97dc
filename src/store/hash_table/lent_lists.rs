//! Copies of the lists in records, for programs that borrow a [`List`] from the table.
//!
//! A record has no `List` to which [`EntryRef::value`](crate::EntryRef::value) could refer. So that method
//! creates one, which the table keeps until a record is written or removed. The server does not need this.

use std::sync::OnceLock;

use crate::object::{List, ListRef};

/// A binary tree of lists, which can grow while they are borrowed. The bits of a digest are the path.
#[derive(Clone, Default, Debug)]
pub(crate) struct LentLists(OnceLock<Box<(List, [LentLists; 2])>>);

impl LentLists {
    /// A list with the same values.
    #[cold]
    pub(crate) fn lend(&self, wanted: ListRef<'_>) -> &List {
        let (mut node, mut path, wanted) = (self, wanted.digest(), List::of_view(wanted));
        loop {
            let (list, children) = &**node.0.get_or_init(|| Box::new((wanted.clone(), Default::default())));
            if *list == wanted {
                return list;
            }
            (node, path) = (&children[usize::from(path % 2 == 1)], path / 2);
        }
    }

    /// Frees all copies.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.0.take();
    }
}
