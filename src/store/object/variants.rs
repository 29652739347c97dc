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
pub type ObjectRef<'a> =
    AnyObject<&'a [u8], &'a List, MapRef<'a>, &'a ExpiringHash, MapRef<'a>, SortedSetRef<'a>, &'a Stream>;

/// An [`Object`] or an [`ObjectRef`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AnyObject<
    B: Content<All = (B, L, H, E, S, Z, X)> = Bytes,
    L: Content<All = (B, L, H, E, S, Z, X)> = List,
    H: Content<All = (B, L, H, E, S, Z, X)> = Hash,
    E: Content<All = (B, L, H, E, S, Z, X)> = Box<ExpiringHash>,
    S: Content<All = (B, L, H, E, S, Z, X)> = Set,
    Z: Content<All = (B, L, H, E, S, Z, X)> = SortedSet,
    X: Content<All = (B, L, H, E, S, Z, X)> = Box<Stream>,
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
    /// A JSON document. Its type is no further parameter, because programs name the seven above.
    Json(B::Json),
}

/// The content of a variant. From it, the compiler infers whether the value is owned or borrowed.
pub trait Content {
    /// The contents of all variants.
    type All;
    /// The content of the variant for documents.
    type Json;
}

type Owned = (Bytes, List, Hash, Box<ExpiringHash>, Set, SortedSet, Box<Stream>);
type Borrowed<'a> =
    (&'a [u8], &'a List, MapRef<'a>, &'a ExpiringHash, MapRef<'a>, SortedSetRef<'a>, &'a Stream);

macro_rules! contents {
    (owned: $($owned:ty),+; borrowed: $($borrowed:ty),+) => {
        $(impl Content for $owned { type All = Owned; type Json = Document; })+
        $(impl<'a> Content for $borrowed { type All = Borrowed<'a>; type Json = &'a Document; })+
    };
}

contents!(
    owned: Bytes, List, Hash, Box<ExpiringHash>, Set, SortedSet, Box<Stream>;
    borrowed: &'a [u8], &'a List, MapRef<'a>, &'a ExpiringHash, SortedSetRef<'a>, &'a Stream
);
