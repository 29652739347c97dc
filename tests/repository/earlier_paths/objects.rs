//! The traits of both forms of a value. The generated uses cannot check them, because their bounds name a
//! private trait.

use std::fmt::Debug;

use quorate::store::{Object, ObjectRef};

const fn is_plain_data<T: Clone + Debug + Eq + Send + Sync>() {}

const fn is_plain_view<T: Copy + Debug + Send + Sync>() {}

const _: () = {
    is_plain_data::<Object>();
    is_plain_view::<ObjectRef<'_>>();
};
