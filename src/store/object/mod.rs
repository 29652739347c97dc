//! The values of keys: strings, lists, hashes, sets, sorted sets and streams.
//!
//! All but strings are collections, which are changed in place. One structure serves them all: a
//! copy-on-write B+ tree of packed elements with positions ([`tree`], [`packed`]).
//!
//! * A [`List`] is in the order of its positions.
//! * A [`Hash`] and a [`Set`] are a [`Map`], ordered by the hash of the name. A small map is a single packed
//!   list without a tree.
//! * An [`ExpiringHash`] is a hash with fields that expire.
//! * A [`SortedSet`] has a map from members to scores, and a tree ordered by score.
//! * A [`Stream`] has a tree for its entries, and one for its consumer groups.
//!
//! Every collection updates its digest with each change, so the digest is available at once, even if the
//! collection is large.

mod expiring_hash;
mod list;
mod map;
mod ordered_map;
mod packed;
mod sorted_set;
pub mod stream;
mod tree;

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

pub use expiring_hash::ExpiringHash;
pub use list::List;
pub use map::Map;
pub(super) use ordered_map::OrderedMap;
use packed::Packed;
use quorate_base::portable::counted_size;
pub use sorted_set::{Score, SortedSet};
pub use stream::Stream;
pub use tree::Removed;

use super::bytes::Bytes;

/// The value of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Object {
    /// Binary data.
    String(Bytes),
    /// A list.
    List(List),
    /// A hash.
    Hash(Hash),
    /// A hash with fields that expire.
    ExpiringHash(Box<ExpiringHash>),
    /// A set.
    Set(Set),
    /// A sorted set.
    SortedSet(Box<SortedSet>),
    /// A stream.
    Stream(Box<Stream>),
}

// The sizes of the boxed collections without their elements.
const EXPIRING_HASH_BYTES: usize = counted_size::<ExpiringHash>(72);
const SORTED_SET_BYTES: usize = counted_size::<SortedSet>(48);
const STREAM_BYTES: usize = counted_size::<Stream>(112);

const _: () =
    assert!(size_of::<Object>() == size_of::<Bytes>(), "small objects need no space besides the entry");

/// Fields with values.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Hash(Map);

/// Members, without values.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Set(Map);

impl Set {
    /// The set with these members, which must be in its order. Much faster than inserting one after the
    /// other.
    pub fn of_ordered<'a>(members: impl Iterator<Item = &'a [u8]>) -> Set {
        Set(Map::of_ordered(members.map(|member| (member, &[][..]))))
    }
}

/// The type of a value. The numbers are part of the format of snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is named like its variant of `Object`")]
pub enum ObjectType {
    String = 0,
    List = 1,
    Hash = 2,
    Set = 3,
    SortedSet = 4,
    ExpiringHash = 5,
    Stream = 6,
}

impl ObjectType {
    /// All types.
    pub const ALL: [ObjectType; 7] = [
        ObjectType::String,
        ObjectType::List,
        ObjectType::Hash,
        ObjectType::Set,
        ObjectType::SortedSet,
        ObjectType::ExpiringHash,
        ObjectType::Stream,
    ];

    /// The name that TYPE returns.
    pub fn name(self) -> &'static str {
        match self {
            ObjectType::String => "string",
            ObjectType::List => "list",
            ObjectType::Hash | ObjectType::ExpiringHash => "hash",
            ObjectType::Set => "set",
            ObjectType::SortedSet => "zset",
            ObjectType::Stream => "stream",
        }
    }
}

/// The value has another type than the command expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WrongType;

/// A value that is changed in place: any but a string.
pub trait Collection: Default + PartialEq {
    /// The value, if it has this type.
    fn of(object: &Object) -> Option<&Self>;
    /// Like [`Collection::of`], to change the value.
    fn of_mut(object: &mut Object) -> Option<&mut Self>;
    /// Converts the collection to the value of a key.
    fn into_object(self) -> Object;
}

/// Implements [`Collection`] for a type that has its own variant of [`Object`].
macro_rules! collection {
    ($type:ident, $variant:pat => $place:expr, $wrap:expr) => {
        impl Collection for $type {
            fn of(object: &Object) -> Option<&Self> {
                if let $variant = object { Some($place) } else { None }
            }
            fn of_mut(object: &mut Object) -> Option<&mut Self> {
                if let $variant = object { Some($place) } else { None }
            }
            fn into_object(self) -> Object {
                $wrap(self)
            }
        }
    };
}

collection!(List, Object::List(list) => list, Object::List);
collection!(ExpiringHash, Object::ExpiringHash(hash) => hash, |hash| Object::ExpiringHash(Box::new(hash)));
collection!(Set, Object::Set(set) => set, Object::Set);
collection!(SortedSet, Object::SortedSet(set) => set, |set| Object::SortedSet(Box::new(set)));
collection!(Stream, Object::Stream(stream) => stream, |stream| Object::Stream(Box::new(stream)));

/// Hashes with and without fields that expire.
impl Collection for Hash {
    fn of(object: &Object) -> Option<&Hash> {
        match object {
            Object::Hash(hash) => Some(hash),
            Object::ExpiringHash(hash) => Some(&hash.fields),
            _ => None,
        }
    }
    fn of_mut(object: &mut Object) -> Option<&mut Hash> {
        match object {
            Object::Hash(hash) => Some(hash),
            Object::ExpiringHash(hash) => Some(&mut hash.fields),
            _ => None,
        }
    }
    fn into_object(self) -> Object {
        Object::Hash(self)
    }
}

/// Any value, to replace it as a whole.
impl Collection for Object {
    fn of(object: &Object) -> Option<&Object> {
        Some(object)
    }
    fn of_mut(object: &mut Object) -> Option<&mut Object> {
        Some(object)
    }
    fn into_object(self) -> Object {
        self
    }
}

impl Default for Object {
    fn default() -> Object {
        Object::String(Bytes::default())
    }
}

impl Deref for Hash {
    type Target = Map;
    fn deref(&self) -> &Map {
        &self.0
    }
}

impl DerefMut for Hash {
    fn deref_mut(&mut self) -> &mut Map {
        &mut self.0
    }
}

impl Deref for Set {
    type Target = Map;
    fn deref(&self) -> &Map {
        &self.0
    }
}

impl DerefMut for Set {
    fn deref_mut(&mut self) -> &mut Map {
        &mut self.0
    }
}

impl<T: Into<Bytes>> From<T> for Object {
    fn from(bytes: T) -> Object {
        Object::String(bytes.into())
    }
}

impl Object {
    /// The type.
    pub fn object_type(&self) -> ObjectType {
        match self {
            Object::String(_) => ObjectType::String,
            Object::List(_) => ObjectType::List,
            Object::Hash(_) => ObjectType::Hash,
            Object::ExpiringHash(_) => ObjectType::ExpiringHash,
            Object::Set(_) => ObjectType::Set,
            Object::SortedSet(_) => ObjectType::SortedSet,
            Object::Stream(_) => ObjectType::Stream,
        }
    }

    /// Whether it is not a string.
    pub fn is_collection(&self) -> bool {
        !matches!(self, Object::String(_))
    }

    /// The number of elements of a collection; 1 for a string.
    pub fn len(&self) -> usize {
        match self {
            Object::String(_) => 1,
            Object::List(list) => list.len(),
            Object::Hash(map) => map.len(),
            Object::ExpiringHash(hash) => hash.fields.len(),
            Object::Set(map) => map.len(),
            Object::SortedSet(set) => set.len(),
            Object::Stream(stream) => stream.len(),
        }
    }

    /// Whether it is a collection without elements, whose key must be deleted. A stream can be empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && !matches!(self, Object::Stream(_))
    }

    /// The size of the value's allocations, in bytes, without the inner nodes of a large collection. Takes
    /// constant time.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Object::String(bytes) => bytes.heap_bytes(),
            Object::List(list) => list.tree().bytes(),
            Object::Hash(map) => map.bytes(),
            Object::ExpiringHash(hash) => {
                EXPIRING_HASH_BYTES + hash.fields.bytes() + hash.expirations.bytes()
            }
            Object::Set(map) => map.bytes(),
            Object::SortedSet(set) => SORTED_SET_BYTES + set.bytes(),
            Object::Stream(stream) => STREAM_BYTES + stream.bytes(),
        }
    }

    /// A digest of a collection. Takes constant time.
    pub(super) fn collection_digest(&self) -> u64 {
        match self {
            Object::String(_) => unreachable!("the digest of a string is that of its bytes"),
            Object::List(list) => list.digest(),
            Object::Hash(map) => map.digest(),
            Object::ExpiringHash(hash) => {
                // The factor distinguishes the expiry time of a field from a field with the same bytes as its
                // value.
                hash.fields.digest().wrapping_add(hash.expirations.digest().wrapping_mul(3))
            }
            Object::Set(map) => map.digest(),
            Object::SortedSet(set) => set.digest(),
            Object::Stream(stream) => stream.digest(),
        }
    }

    /// The memory of a large collection, to free it in steps after the collection was dropped. `Keyspace`
    /// calls this before it deletes or replaces a value, because freeing millions of elements takes long.
    pub(super) fn garbage(&self) -> Removed {
        match self {
            Object::String(_) => Removed::default(),
            Object::List(list) => list.tree().garbage(),
            Object::Hash(map) => map.garbage(),
            Object::ExpiringHash(hash) => {
                let mut garbage = hash.fields.garbage();
                garbage.append(hash.expirations.garbage());
                garbage
            }
            Object::Set(map) => map.garbage(),
            Object::SortedSet(set) => set.garbage(),
            Object::Stream(stream) => stream.garbage(),
        }
    }

    /// The number of elements that a snapshot contains for a collection. It can differ from `len`: expiry
    /// times of fields are elements, too, and a stream has a head, records of groups, and blocks of entries.
    pub(super) fn packed_len(&self) -> usize {
        match self {
            Object::ExpiringHash(hash) => hash.fields.len() + hash.expirations.len(),
            Object::Stream(stream) => stream.packed_len(),
            _ => self.len(),
        }
    }

    /// The whole leaf that contains position `at` of a collection, and the position after the leaf. A
    /// snapshot writes a collection leaf by leaf: it begins at 0, and continues at the returned position
    /// until that is `packed_len`.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        match self {
            Object::String(_) => unreachable!("a string is not packed"),
            Object::List(list) => list.tree().packed_at(at),
            Object::Hash(map) => map.packed_at(at),
            Object::ExpiringHash(hash) => match at.checked_sub(hash.fields.len()) {
                None => hash.fields.packed_at(at),
                // The expiry times follow the fields.
                Some(expiration) => {
                    let (packed, after) = hash.expirations.packed_at(expiration);
                    (packed, hash.fields.len() + after)
                }
            },
            Object::Set(map) => map.packed_at(at),
            Object::SortedSet(set) => set.packed_at(at),
            Object::Stream(stream) => stream.packed_at(at),
        }
    }
}

/// Builds a collection from the packed elements of a snapshot.
#[derive(Debug)]
pub(super) struct Builder {
    object_type: ObjectType,
    leaves: Vec<Packed>,
}

impl Builder {
    pub(super) fn new(object_type: ObjectType) -> Builder {
        Builder { object_type, leaves: Vec::new() }
    }

    /// Adds the next leaf, as `Object::packed_at` has returned it. `None` if it is empty or not valid.
    pub(super) fn add(&mut self, packed: &[u8]) -> Option<()> {
        if packed.is_empty() {
            return None;
        }
        self.leaves.push(Packed::decode(packed)?);
        Some(())
    }

    /// The collection. `None` if it is not valid.
    pub(super) fn finish(self) -> Option<Object> {
        if self.leaves.is_empty() {
            return None;
        }
        Some(match self.object_type {
            ObjectType::String => return None,
            ObjectType::List => Object::List(List::of_leaves(self.leaves)?),
            ObjectType::Hash => Object::Hash(Hash(Map::of_leaves(self.leaves)?)),
            ObjectType::ExpiringHash => {
                // The leaves contain all fields with their values, and then the fields that expire with their
                // expiry times. Each of these two parts is sorted. So the second part begins where a key is
                // not higher than the previous one.
                let are_fields_over = |pair: &[Packed]| {
                    let (last, next) = (pair[0].elements().last(), pair[1].elements().next());
                    next.map(|element| element.key) <= last.map(|element| element.key)
                };
                let mut fields = self.leaves;
                let start = fields.windows(2).position(are_fields_over).map_or(fields.len(), |at| at + 1);
                let expirations = SortedSet::of_leaves(fields.split_off(start))?;
                ExpiringHash::decode(Hash(Map::of_leaves(fields)?), expirations)?.into_object()
            }
            ObjectType::Set => {
                let map = Map::of_leaves(self.leaves)?;
                if map.iter().any(|(_, value)| !value.is_empty()) {
                    return None;
                }
                Object::Set(Set(map))
            }
            ObjectType::SortedSet => SortedSet::of_leaves(self.leaves)?.into_object(),
            ObjectType::Stream => Stream::of_leaves(self.leaves)?.into_object(),
        })
    }
}
