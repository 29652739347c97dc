//! Loads collections from a snapshot.

use std::collections::BTreeSet;

use quorate_json::Document;

use super::packed::Packed;
use super::{
    Collection, ExpiringHash, Hash, LISTED_MAX, List, Map, Object, ObjectType, Set, SortedSet, Stream,
};

/// Builds a collection from the packed elements of a snapshot.
#[derive(Debug)]
pub(crate) struct Builder {
    object_type: ObjectType,
    leaves: Vec<Packed>,
    /// A document has no leaves, but parts of its text.
    text: Vec<u8>,
}

impl Builder {
    pub(crate) fn new(object_type: ObjectType) -> Builder {
        Builder { object_type, leaves: Vec::new(), text: Vec::new() }
    }

    /// Adds the next leaf, as `ObjectRef::packed_at` has returned it. `None` if it is empty or not valid.
    pub(crate) fn add(&mut self, packed: &[u8]) -> Option<()> {
        if packed.is_empty() {
            return None;
        }
        match self.object_type {
            ObjectType::Json => self.text.extend_from_slice(packed),
            _ => self.leaves.push(Packed::decode(packed)?),
        }
        Some(())
    }

    /// The collection. `None` if it is not valid.
    pub(crate) fn finish(self) -> Option<Object> {
        if self.leaves.is_empty() && self.text.is_empty() {
            return None;
        }
        Some(match self.object_type {
            ObjectType::String => return None,
            ObjectType::List => Object::List(List::of_leaves(self.leaves)?),
            ObjectType::Hash => Object::Hash(Hash(Map::of_leaves(self.leaves)?)),
            ObjectType::ExpiringHash => {
                let mut fields = self.leaves;
                let expirations = SortedSet::of_leaves(fields.split_off(leaves_of_fields(&fields)))?;
                ExpiringHash::decode(Hash(Map::of_leaves(fields)?), expirations)?.into_object()
            }
            ObjectType::Set => {
                let map = Map::of_leaves(self.leaves)?;
                if map.view().iter().any(|(_, value)| !value.is_empty()) {
                    return None;
                }
                Object::Set(Set(map))
            }
            ObjectType::SortedSet => SortedSet::of_leaves(self.leaves)?.into_object(),
            ObjectType::Stream => Stream::of_leaves(self.leaves)?.into_object(),
            ObjectType::Json => Object::Json(Document::load(&self.text)?),
        })
    }
}

/// The leaves of an [`ExpiringHash`] contain all fields with their values, and then the fields that expire
/// with their expiry times. Returns the number of leaves in the first part.
fn leaves_of_fields(leaves: &[Packed]) -> usize {
    // A few fields can have any order. The second part begins where one is repeated.
    let mut fields = BTreeSet::new();
    let elements =
        leaves.iter().enumerate().flat_map(|(at, leaf)| leaf.elements().map(move |it| (at, it.key)));
    for (at, key) in elements {
        if !fields.insert(key) {
            return at;
        }
        if fields.len() > LISTED_MAX {
            // A hash with this many fields is sorted by key, so the second part begins at the first leaf
            // that is out of order.
            let are_fields_over = |pair: &[Packed]| {
                let (last, next) = (pair[0].elements().last(), pair[1].elements().next());
                next.map(|element| element.key) <= last.map(|element| element.key)
            };
            return leaves.windows(2).position(are_fields_over).map_or(leaves.len(), |at| at + 1);
        }
    }
    leaves.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterTime, ClusterVersion};

    #[test]
    fn a_hash_with_fields_that_expire_keeps_its_order() {
        for version in [ClusterVersion::V5, ClusterVersion::V6] {
            for (fields, expiring) in [(1, 1), (5, 0), (5, 2), (200, 200), (512, 1), (513, 0), (513, 300)] {
                let (mut hash, name) = (Hash::default(), |number: u64| format!("field {number}"));
                (0..fields).for_each(|number| {
                    assert!(Hash::insert(&mut hash, name(number).as_bytes(), b"v", version));
                });
                let mut hash = ExpiringHash::from(hash);
                (0..expiring)
                    .for_each(|number| hash.expire(name(number).as_bytes(), ClusterTime(number + 1)));
                let (object, mut builder, mut next) =
                    (hash.into_object(), Builder::new(ObjectType::ExpiringHash), 0);
                while next < object.view().packed_len() {
                    let (packed, after) = object.view().packed_at(next);
                    builder.add(&packed).unwrap();
                    next = after;
                }
                assert_eq!(builder.finish(), Some(object), "{fields} {expiring}");
            }
        }
    }
}
