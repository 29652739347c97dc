//! The variants that an owned and a borrowed value share.
//!
//! [`Object`] and [`ObjectRef`] are one enum, so that one pattern can match both. Programs for release 0.3.0
//! need that: they match the value of a stored key as an `Object`, and the table now returns an `ObjectRef`.

use quorate_json::Document;

use super::{ExpiringHash, Hash, List, MapRef, Set, SortedSet, SortedSetRef, Stream};
use crate::bytes::Bytes;

/// The value of a key.
pub type Object = AnyObject;

/// An [`Object`] for reading.
pub type ObjectRef<'a> = AnyObject<
    &'a [u8],
    &'a List,
    MapRef<'a>,
    &'a ExpiringHash,
    MapRef<'a>,
    SortedSetRef<'a>,
    &'a Stream,
    &'a Document,
>;

/// An [`Object`] or an [`ObjectRef`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AnyObject<
    B: Content<All = (B, L, H, E, S, Z, X, J)> = Bytes,
    L: Content<All = (B, L, H, E, S, Z, X, J)> = List,
    H: Content<All = (B, L, H, E, S, Z, X, J)> = Hash,
    E: Content<All = (B, L, H, E, S, Z, X, J)> = Box<ExpiringHash>,
    S: Content<All = (B, L, H, E, S, Z, X, J)> = Set,
    Z: Content<All = (B, L, H, E, S, Z, X, J)> = SortedSet,
    X: Content<All = (B, L, H, E, S, Z, X, J)> = Box<Stream>,
    J: Content<All = (B, L, H, E, S, Z, X, J)> = Document,
> {
    /// Binary data.
    String(B),
    /// A list.
    List(L),
    /// A hash.
    Hash(H),
    /// A hash with fields that expire.
    ExpiringHash(E),
    /// A set.
    Set(S),
    /// A sorted set.
    SortedSet(Z),
    /// A stream.
    Stream(X),
    /// A JSON document.
    Json(J),
}

/// The content of a variant. From it, the compiler infers whether the value is owned or borrowed.
pub trait Content {
    /// The contents of all variants.
    type All;
}

type Owned = (Bytes, List, Hash, Box<ExpiringHash>, Set, SortedSet, Box<Stream>, Document);
type Borrowed<'a> = (
    &'a [u8],
    &'a List,
    MapRef<'a>,
    &'a ExpiringHash,
    MapRef<'a>,
    SortedSetRef<'a>,
    &'a Stream,
    &'a Document,
);

macro_rules! contents {
    (owned: $($owned:ty),+; borrowed: $($borrowed:ty),+) => {
        $(impl Content for $owned { type All = Owned; })+
        $(impl<'a> Content for $borrowed { type All = Borrowed<'a>; })+
    };
}

contents!(
    owned: Bytes, List, Hash, Box<ExpiringHash>, Set, SortedSet, Box<Stream>, Document;
    borrowed: &'a [u8], &'a List, MapRef<'a>, &'a ExpiringHash, SortedSetRef<'a>, &'a Stream,
        &'a Document
);
