//! The values of keys: strings, lists, hashes, sets, sorted sets, streams and JSON documents.
//!
//! All but strings are collections, which are changed in place. One structure serves all large ones: a
//! copy-on-write B+ tree of packed elements with positions ([`tree`], [`packed`]).
//!
//! * A [`List`] is in the order of its positions. The table stores a short one next to its key ([`ListRef`]).
//! * A [`Hash`] and a [`Set`] are a [`Map`].
//! * An [`ExpiringHash`] is a hash with fields that expire.
//! * A [`SortedSet`] has a map from members to scores, and a tree ordered by score.
//! * A [`Stream`] has a tree for its entries, and one for its consumer groups.
//! * A [`Document`] is the exception: one shared text, which each write replaces.
//!
//! Small hashes, sets and sorted sets are only bytes ([`small`]), which the table stores next to their keys.
//! So commands read an [`ObjectRef`], and only a change needs an [`Object`]. Those with up to a few hundred
//! short elements have one allocation ([`medium`]). Their [`content`] decides on the form.
//!
//! Every collection updates its digest with each change, so the digest is available at once, even if the
//! collection is large.

mod builder;
mod content;
mod edits;
mod expiring_hash;
mod large_map;
mod large_sorted_set;
mod list;
mod list_ref;
#[cfg(test)]
mod list_tests;
mod list_value;
mod map;
mod medium;
mod medium_map;
mod name;
mod ordered_map;
mod packed;
mod score;
mod small;
mod sorted_set;
pub mod stream;
mod tree;
mod trees;
mod variants;
mod view;

use std::ops::{Deref, DerefMut};

pub(super) use builder::Builder;
pub use edits::Edit;
pub(super) use edits::{Editable, Edits};
pub use expiring_hash::ExpiringHash;
pub use large_map::{LISTED_BYTES_MAX, LISTED_MAX};
pub use list::List;
pub(super) use list_ref::ListHead;
pub use list_ref::ListRef;
pub use map::{Map, MapRef};
pub use name::Name;
pub(super) use ordered_map::OrderedMap;
use quorate_json::Document;
pub use score::{Score, ScoreChange};
pub(super) use small::SmallRef;
pub use sorted_set::{SortedSet, SortedSetRef, update_score};
pub use stream::Stream;
pub use tree::Removed;
pub use variants::{AnyObject, Object, ObjectRef};

use super::bytes::Bytes;
use super::version::ClusterVersion;
use crate::Rule;

/// When a set of fewer integers gets another member, Redis keeps their ascending order.
const KEPT_ASCENDING_LIMIT: usize = 128;

const _: () =
    assert!(size_of::<Object>() == size_of::<Bytes>(), "small objects need no space besides the entry");

/// Fields with values.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Hash(Map);

/// Members, without values.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Set(Map);

impl Hash {
    /// Sets the value of a field. Returns whether the field is new. Its position depends on the version.
    ///
    /// This is not a method, because `hash.insert(field, value)` of release 0.3.0 must find that of the map.
    pub fn insert(hash: &mut Hash, field: &[u8], value: &[u8], version: ClusterVersion) -> bool {
        hash.0.set(field, value, version)
    }
}

#[doc(hidden)]
impl Map {
    /// Sets the value of a name, in the order of release 0.3.0. Returns whether the name is new.
    pub fn insert(&mut self, name: &[u8], value: &[u8]) -> bool {
        self.set(name, value, ClusterVersion::V5)
    }
}

/// The last argument of `Set::insert`: a version, or the empty value that release 0.3.0 took instead.
pub trait InsertionOrder {
    /// The version that decides on the position of a new member.
    fn version(self) -> ClusterVersion;
}

impl InsertionOrder for ClusterVersion {
    fn version(self) -> ClusterVersion {
        self
    }
}

impl InsertionOrder for &[u8; 0] {
    fn version(self) -> ClusterVersion {
        ClusterVersion::V5
    }
}

impl Set {
    /// Adds a member. Returns whether it is new. Its position depends on the version.
    pub fn insert(&mut self, member: &[u8], order: impl InsertionOrder) -> bool {
        let (set, version) = (self.view(), order.version());
        if version.has(Rule::RedisElementOrder)
            && (2..KEPT_ASCENDING_LIMIT).contains(&set.len())
            && name::to_integer(member).is_none()
            && let Some(numbers) = set.ascending_integers()
        {
            *self = Set::of_ordered(numbers.into_iter().map(Name::from));
        }
        self.0.set(member, &[], version)
    }

    /// The set with these members, which must be different. If there are more than [`LISTED_MAX`], they must
    /// be in the order of their hashes. Much faster than inserting one after the other.
    pub fn of_ordered(members: impl Iterator<Item: AsRef<[u8]>>) -> Set {
        Set(Map::in_order(members.map(|member| (member, &[][..]))).expect("the members are in order"))
    }
}

impl From<Map> for Set {
    fn from(map: Map) -> Set {
        Set(map)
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
    Json = 7,
}

impl ObjectType {
    /// All types.
    pub const ALL: [ObjectType; 8] = [
        ObjectType::String,
        ObjectType::List,
        ObjectType::Hash,
        ObjectType::Set,
        ObjectType::SortedSet,
        ObjectType::ExpiringHash,
        ObjectType::Stream,
        ObjectType::Json,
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
            ObjectType::Json => "ReJSON-RL",
        }
    }
}

/// The value has another type than the command expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WrongType;

/// A value that is changed in place: any but a string.
pub trait Collection: Default + PartialEq {
    /// The collection, for reading.
    type Ref<'a>: Copy;
    /// Whether [`Collection::of`] may accept a list.
    const CAN_BE_LIST: bool = true;
    /// The value, if it has this type.
    fn of(object: ObjectRef<'_>) -> Option<Self::Ref<'_>>;
    /// Like [`Collection::of`], to change the value.
    fn of_mut(object: &mut Object) -> Option<&mut Self>;
    /// Converts the collection to the value of a key.
    fn into_object(self) -> Object;
}

/// Implements [`Collection`] for a type that has its own variant of [`Object`].
macro_rules! collection {
    ($type:ident, $view:ty) => {
        impl Collection for $type {
            type Ref<'a> = $view;
            const CAN_BE_LIST: bool = matches!(ObjectType::$type, ObjectType::List);
            fn of(object: ObjectRef<'_>) -> Option<Self::Ref<'_>> {
                if let ObjectRef::$type(collection) = object { Some(collection) } else { None }
            }
            fn of_mut(object: &mut Object) -> Option<&mut Self> {
                if let Object::$type(collection) = object { Some(collection) } else { None }
            }
            fn into_object(self) -> Object {
                Object::$type(self.into())
            }
        }
    };
}

collection!(List, &'a List);
collection!(ExpiringHash, &'a ExpiringHash);
collection!(Set, MapRef<'a>);
collection!(SortedSet, SortedSetRef<'a>);
collection!(Stream, &'a Stream);

/// For reading only: `Keyspace::change` would not store a new key with the document `null`.
impl Collection for Document {
    type Ref<'a> = &'a Document;
    const CAN_BE_LIST: bool = false;
    fn of(object: ObjectRef<'_>) -> Option<&Document> {
        if let ObjectRef::Json(document) = object { Some(document) } else { None }
    }
    fn of_mut(object: &mut Object) -> Option<&mut Document> {
        if let Object::Json(document) = object { Some(document) } else { None }
    }
    fn into_object(self) -> Object {
        Object::Json(self)
    }
}

/// Hashes with and without fields that expire.
impl Collection for Hash {
    type Ref<'a> = MapRef<'a>;
    const CAN_BE_LIST: bool = false;
    fn of(object: ObjectRef<'_>) -> Option<MapRef<'_>> {
        match object {
            ObjectRef::Hash(hash) => Some(hash),
            ObjectRef::ExpiringHash(hash) => Some(hash.fields()),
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
    type Ref<'a> = ObjectRef<'a>;
    fn of(object: ObjectRef<'_>) -> Option<ObjectRef<'_>> {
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
    /// The value, for reading.
    #[inline]
    pub fn view(&self) -> ObjectRef<'_> {
        match self {
            Object::String(bytes) => ObjectRef::String(bytes),
            Object::List(list) => ObjectRef::List(list),
            Object::Hash(hash) => ObjectRef::Hash(hash.view()),
            Object::ExpiringHash(hash) => ObjectRef::ExpiringHash(hash),
            Object::Set(set) => ObjectRef::Set(set.view()),
            Object::SortedSet(set) => ObjectRef::SortedSet(set.view()),
            Object::Stream(stream) => ObjectRef::Stream(stream),
            Object::Json(document) => ObjectRef::Json(document),
        }
    }
}
