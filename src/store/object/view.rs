//! A value for reading, wherever it is stored.

use std::borrow::Cow;

use quorate_base::lower_limits;
use quorate_base::portable::counted_size;

use super::{Collection, Hash, Object, ObjectRef, ObjectType, Removed, Set, Stream};
use crate::bytes::INLINE_BYTES_MAX;
use crate::memory::sizes::Sizes;

// The sizes of collections without their elements. An index of expiry times has the key of an expiring hash.
const EXPIRING_HASH_SIZES: Sizes = Sizes::new(72, 192);
const SORTED_SET_BYTES: usize = 48;
const STREAM_BYTES: usize = counted_size::<Stream>(112);
const DOCUMENT_SIZES: Sizes = Sizes::new(48, 48);

/// A snapshot has the text of a document in parts of this size, in bytes.
const DOCUMENT_PART_BYTES: usize = 16 << 10;

impl<'a> ObjectRef<'a> {
    /// The type.
    #[inline]
    pub fn object_type(self) -> ObjectType {
        match self {
            ObjectRef::String(_) => ObjectType::String,
            ObjectRef::List(_) => ObjectType::List,
            ObjectRef::Hash(_) => ObjectType::Hash,
            ObjectRef::ExpiringHash(_) => ObjectType::ExpiringHash,
            ObjectRef::Set(_) => ObjectType::Set,
            ObjectRef::SortedSet(_) => ObjectType::SortedSet,
            ObjectRef::Stream(_) => ObjectType::Stream,
            ObjectRef::Json(_) => ObjectType::Json,
        }
    }

    /// Whether it is not a string.
    #[inline]
    pub fn is_collection(self) -> bool {
        !matches!(self, ObjectRef::String(_))
    }

    /// The number of elements of a collection; 1 for a string or a document.
    #[inline]
    #[allow(clippy::len_without_is_empty, reason = "clippy finds the method of `Object` instead")]
    pub fn len(self) -> usize {
        match self {
            ObjectRef::String(_) | ObjectRef::Json(_) => 1,
            ObjectRef::List(list) => list.len(),
            ObjectRef::Hash(map) => map.len(),
            ObjectRef::ExpiringHash(hash) => hash.fields().len(),
            ObjectRef::Set(map) => map.len(),
            ObjectRef::SortedSet(set) => set.len(),
            ObjectRef::Stream(stream) => stream.len(),
        }
    }

    /// Whether it is a collection without elements, whose key must be deleted. A stream can be empty.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.len() == 0 && !matches!(self, ObjectRef::Stream(_))
    }

    /// A copy. That of a large collection shares its memory with the original, except for what changes.
    #[inline]
    pub fn to_object(self) -> Object {
        match self {
            ObjectRef::String(bytes) => bytes.into(),
            ObjectRef::List(list) => Object::List(list.clone()),
            ObjectRef::Hash(map) => Object::Hash(Hash(map.to_map())),
            ObjectRef::ExpiringHash(hash) => hash.clone().into_object(),
            ObjectRef::Set(map) => Object::Set(Set(map.to_map())),
            ObjectRef::SortedSet(set) => Object::SortedSet(set.to_sorted_set()),
            ObjectRef::Stream(stream) => stream.clone().into_object(),
            ObjectRef::Json(document) => Object::Json(document.clone()),
        }
    }

    /// The sizes of the value's allocations. Takes constant time.
    #[inline]
    pub(crate) fn sizes(self) -> Sizes {
        match self {
            ObjectRef::String(bytes) if bytes.len() <= INLINE_BYTES_MAX => Sizes::default(),
            ObjectRef::String(bytes) => Sizes::of_string(bytes.len()),
            _ => self.collection_sizes(),
        }
    }

    fn collection_sizes(self) -> Sizes {
        match self {
            ObjectRef::String(_) => unreachable!("a string is not a collection"),
            ObjectRef::List(list) => list.view().sizes(),
            ObjectRef::Hash(map) | ObjectRef::Set(map) => map.sizes(),
            ObjectRef::ExpiringHash(hash) => {
                let mut sizes = EXPIRING_HASH_SIZES;
                sizes += hash.fields().sizes();
                sizes += hash.expirations.view().sizes();
                sizes
            }
            ObjectRef::SortedSet(set) => {
                let sizes = set.sizes();
                Sizes { counted: SORTED_SET_BYTES + sizes.counted, ..sizes }
            }
            ObjectRef::Stream(stream) => {
                let counted = STREAM_BYTES + stream.bytes();
                Sizes::new(counted, counted + counted / 8)
            }
            ObjectRef::Json(document) => {
                let mut sizes = DOCUMENT_SIZES;
                sizes += Sizes::of_string(document.text().len());
                sizes
            }
        }
    }

    /// A digest of a collection. Takes constant time.
    #[inline]
    pub(crate) fn collection_digest(self) -> u64 {
        match self {
            ObjectRef::String(_) => unreachable!("the digest of a string is that of its bytes"),
            ObjectRef::List(list) => list.digest(),
            ObjectRef::Hash(map) => map.digest(),
            ObjectRef::ExpiringHash(hash) => {
                // The factor distinguishes the expiry time of a field from a field with the same bytes as its
                // value.
                hash.fields().digest().wrapping_add(hash.expirations.view().digest().wrapping_mul(3))
            }
            ObjectRef::Set(map) => map.digest(),
            ObjectRef::SortedSet(set) => set.digest(),
            ObjectRef::Stream(stream) => stream.digest(),
            ObjectRef::Json(document) => document.digest(),
        }
    }

    /// The memory of a large collection, to free it in steps after the collection was dropped. `Keyspace`
    /// calls this before it deletes or replaces a value, because freeing millions of elements takes long.
    pub(crate) fn garbage(self) -> Removed {
        match self {
            ObjectRef::String(_) | ObjectRef::Json(_) => Removed::default(),
            ObjectRef::List(list) => list.tree().garbage(),
            ObjectRef::Hash(map) => map.garbage(),
            ObjectRef::ExpiringHash(hash) => {
                let mut garbage = hash.fields().garbage();
                garbage.append(hash.expirations.view().garbage());
                garbage
            }
            ObjectRef::Set(map) => map.garbage(),
            ObjectRef::SortedSet(set) => set.garbage(),
            ObjectRef::Stream(stream) => stream.garbage(),
        }
    }

    /// The number of elements that a snapshot contains for a collection. It can differ from `len`: expiry
    /// times of fields are elements, too, and a stream has a head, records of groups, and blocks of entries.
    /// For a document, it is the number of bytes.
    pub(crate) fn packed_len(self) -> usize {
        match self {
            ObjectRef::ExpiringHash(hash) => hash.fields().len() + hash.expirations.view().len(),
            ObjectRef::Stream(stream) => stream.packed_len(),
            ObjectRef::Json(document) => document.text().len(),
            _ => self.len(),
        }
    }

    /// The whole leaf that contains position `at` of a collection, and the position after the leaf. A
    /// snapshot writes a collection leaf by leaf: it begins at 0, and continues at the returned position
    /// until that is `packed_len`.
    pub(crate) fn packed_at(self, at: usize) -> (Cow<'a, [u8]>, usize) {
        match self {
            ObjectRef::String(_) => unreachable!("a string is not packed"),
            ObjectRef::List(list) => list.packed_at(at),
            ObjectRef::Hash(map) => map.packed_at(at),
            ObjectRef::ExpiringHash(hash) => match at.checked_sub(hash.fields().len()) {
                None => hash.fields().packed_at(at),
                // The expiry times follow the fields.
                Some(expiration) => {
                    let (packed, after) = hash.expirations.view().packed_at(expiration);
                    (packed, hash.fields().len() + after)
                }
            },
            ObjectRef::Set(map) => map.packed_at(at),
            ObjectRef::SortedSet(set) => set.packed_at(at),
            ObjectRef::Stream(stream) => stream.packed_at(at),
            ObjectRef::Json(document) => {
                let text = document.text().as_bytes();
                let end = text.len().min(at + lower_limits::for_large(DOCUMENT_PART_BYTES).max(1));
                (Cow::Borrowed(&text[at..end]), end)
            }
        }
    }
}
