//! Methods of releases 0.2.0 and 0.3.0, in which values were read without a view. New code uses `view`.

#![allow(missing_docs, reason = "each method is described at the one that it calls")]
#![allow(clippy::len_without_is_empty, reason = "these are the released methods")]

use std::ops::{Bound, Range};

use crate::{
    ClusterTime, Entry, Key, List, Map, Name, Object, ObjectRef, ObjectType, Score, SortedSet, User,
};

/// Defines methods that call those of the view.
macro_rules! through_view {
    ($type:ty: $(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)+) => {
        #[doc(hidden)]
        impl $type {
            $(pub fn $name(&self, $($argument: $kind),*) -> $result {
                self.view().$name($($argument),*)
            })+
        }
    };
}

through_view! { Entry:
    fn is_expired(clock: ClusterTime) -> bool;
    fn next_field_expiry() -> Option<ClusterTime>;
}

through_view! { Object:
    fn object_type() -> ObjectType;
    fn is_collection() -> bool;
    fn len() -> usize;
    fn is_empty() -> bool;
}

through_view! { List:
    fn positions_of(value: &[u8], length: usize, from_end: bool, count: usize) -> Vec<usize>;
    fn average_bytes() -> usize;
}

through_view! { Map:
    fn len() -> usize;
    fn get(name: &[u8]) -> Option<&[u8]>;
    fn contains(name: &[u8]) -> bool;
    fn range(positions: Range<usize>) -> impl ExactSizeIterator<Item = (Name<'_>, &[u8])>;
    fn iter() -> impl ExactSizeIterator<Item = (Name<'_>, &[u8])>;
    fn iter_from(hash: u32) -> impl Iterator<Item = (u32, Name<'_>, &[u8])>;
}

through_view! { SortedSet:
    fn len() -> usize;
    fn score(member: &[u8]) -> Option<Score>;
    fn rank(member: &[u8]) -> Option<usize>;
    fn range(positions: Range<usize>) -> impl ExactSizeIterator<Item = (&[u8], Score)>;
    fn positions_by_score(from: Bound<Score>, to: Bound<Score>) -> Range<usize>;
    fn positions_by_name(from: Bound<&[u8]>, to: Bound<&[u8]>) -> Range<usize>;
    fn iter_from(hash: u32) -> impl Iterator<Item = (u32, &[u8], Score)>;
}

#[doc(hidden)]
impl Entry {
    pub fn memory(&self, key: &Key) -> usize {
        self.view().counted_bytes(key)
    }
}

#[doc(hidden)]
impl User {
    pub fn allows_all_keys(&self) -> bool {
        self.permissions.allows_all_keys()
    }
}

impl<'a> From<&'a Object> for ObjectRef<'a> {
    fn from(object: &'a Object) -> ObjectRef<'a> {
        object.view()
    }
}
