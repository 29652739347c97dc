//! Programs for releases 0.3.0 and 0.4.0 that use values, whose types differ between the two.

use std::assert_matches;
use std::ops::Bound;

use quorate::commands::visit;
use quorate::store::{
    Bytes, ClusterTime, ClusterVersion, Expiry, Hash, Key, Keyspace, Object, ObjectRef, ObjectType, Score,
    Set, SortedSet,
};

#[test]
fn a_stored_value_matches_the_patterns_of_both_releases() {
    let (mut keys, key) = (Keyspace::default(), Key::from("key"));
    keys.put(key.clone(), Object::String("text".into()), Expiry::Never);
    let stored = keys.get(&key).unwrap();
    assert_matches!(stored.value(), Object::String(bytes) if bytes[..] == *b"text");
    assert_matches!(stored.value(), ObjectRef::String(b"text"));
    let taken = keys.take(&key).unwrap();
    let value: &Object = taken.value();
    assert_matches!(value, Object::String(bytes) if *bytes == Bytes::from("text"));
    assert!(!taken.is_expired(ClusterTime(1)) && taken.next_field_expiry().is_none());
    assert_eq!(taken.memory(&key), key.memory() + 80);
    let mut parts = 0;
    visit(&keys, value, &mut |_| parts += 1);
    visit(&keys, value.view(), &mut |_| parts += 1);
    assert_eq!(parts, 2);
}

#[test]
fn hashes_and_sets_are_filled_with_and_without_a_version() {
    let mut hash = Hash::default();
    assert!(hash.insert(b"field", b"old") && !Hash::insert(&mut hash, b"field", b"new", ClusterVersion::V6));
    assert_eq!((hash.len(), hash.get(b"field"), hash.contains(b"other")), (1, Some(&b"new"[..]), false));
    assert_eq!(hash.iter().map(|(field, _)| field.to_vec()).collect::<Vec<_>>(), [b"field"]);
    let mut set = Set::default();
    assert!(set.insert(b"a", b"") && set.insert(b"b", &[]) && !set.insert(b"a", ClusterVersion::V6));
    assert_eq!((set.range(1..2).len(), set.iter_from(0).count()), (1, 2));
    let object = Object::Set(set);
    assert_eq!((object.object_type(), object.len()), (ObjectType::Set, 2));
    assert!(object.is_collection() && !object.is_empty());
}

#[test]
fn sorted_sets_are_read_without_a_view() {
    let (mut set, [low, high]) = (SortedSet::default(), [1.0, 2.0].map(|it| Score::new(it).unwrap()));
    set.insert(b"b", high);
    set.insert(b"a", low);
    assert_eq!((set.len(), set.rank(b"b"), set.score(b"a")), (2, Some(1), Some(low)));
    assert_eq!(set.range(1..2).collect::<Vec<_>>(), [(&b"b"[..], high)]);
    assert_eq!(set.positions_by_score(Bound::Excluded(low), Bound::Unbounded), 1..2);
    assert_eq!(set.positions_by_name(Bound::Unbounded, Bound::Included(b"a")), 0..1);
    assert_eq!(set.iter_from(0).count(), 2);
}
