//! Tests of patches: the copy is equal, and the work follows the changes.

use std::convert::identity;

use quorate_base::prng::Prng;
use quorate_base::work;

use super::*;
use crate::object::Builder;
use crate::object::stream::{Excess, StreamId};
use crate::{ClusterVersion, Score};

/// Adds, replaces or removes an element of the collection of each type.
fn change_all(space: &mut Keyspace, prng: &mut Prng, grows: bool) {
    let (name, number) = (format!("name {}", prng.below(6_000)).into_bytes(), prng.below(1_000));
    let adds = grows || prng.below(2) == 0;
    let list = space.change(&"list".into(), |list: &mut List| {
        let at = [0, list.len().saturating_sub(1), prng.place(list.len().max(1))][prng.place(3)];
        if adds { list.insert(at, &name) } else { list.remove(at) }
    });
    let hash = space.change(&"hash".into(), |hash: &mut Hash| match adds {
        true => Hash::insert(hash, &name, &number.to_le_bytes(), ClusterVersion::V6),
        false => hash.remove(&name),
    });
    let edit = match (adds, number % 3) {
        (false, _) => Edit::Element(name[..].into(), None),
        (true, 0) => Edit::Element(name[..].into(), Some("value".into())),
        (true, _) => Edit::ExpiringField(name[..].into(), "value".into(), ClusterTime(1 + number)),
    };
    space.change(&"expiring".into(), |hash: &mut ExpiringHash| hash.apply(&edit, identity).unwrap()).unwrap();
    let set = space.change(&"set".into(), |set: &mut Set| match adds {
        true => set.insert(&name, ClusterVersion::V6),
        false => set.remove(&name),
    });
    let sorted = space.change(&"sorted".into(), |set: &mut SortedSet| match adds {
        true => set.insert(&name, Score::new(number as f64).unwrap()),
        false => set.remove(&name),
    });
    let stream = space.change(&"stream".into(), |stream: &mut Stream| {
        let id = StreamId { milliseconds: stream.totals().last_id.milliseconds + 1, number };
        match prng.below(100) {
            0 => drop(stream.create_group(&name, id, None)),
            1 => drop(stream.trim(Excess::Beyond(stream.len().saturating_sub(9)), true, usize::MAX)),
            _ => stream.add(id, &[b"field", &name]),
        }
    });
    assert!(list.is_ok() && hash.is_ok() && set.is_ok() && sorted.is_ok() && stream.is_ok());
}

/// Checks that a snapshot with this value can be loaded.
fn assert_loads(value: crate::ObjectRef<'_>) {
    let (mut builder, mut next) = (Builder::new(value.object_type()), 0);
    while next < value.packed_len() {
        let (packed, after) = value.packed_at(next);
        builder.add(&packed).unwrap();
        next = after;
    }
    assert!(builder.finish() == Some(value.to_object()));
}

/// Brings the copy of a key up to date. Returns the size of the patches.
fn send(patcher: &mut Patcher, key: &Key, from: &Keyspace, to: &mut Keyspace) -> usize {
    let entry = from.peek(key).unwrap();
    if !matches!(patcher.begin(key.view(), entry, 1_000, false), Form::Edits) {
        to.put(key.clone(), entry.to_object(), Expiry::Never);
        return usize::MAX;
    }
    let mut bytes = 0;
    while let Some(patch) = patcher.next_patch(1_000) {
        patch.apply(to, identity).unwrap();
        assert!(patch.bytes() < 10_000, "{key:?}");
        bytes += patch.bytes();
        if let Some(entry) = to.peek(key).filter(|entry| entry.object_type() == ObjectType::Stream) {
            entry.with_value(assert_loads);
        }
    }
    bytes
}

#[test]
fn patches_keep_a_copy_equal_and_are_as_large_as_the_changes() {
    let (mut from, mut to, mut prng) = (Keyspace::latest(), Keyspace::latest(), Prng::new(1));
    let mut patcher = Patcher::default();
    for (round, changes) in [8_000, 1, 0, 700, 3, 3_000, 1].into_iter().enumerate() {
        (0..changes).for_each(|_| change_all(&mut from, &mut prng, round == 0));
        for key in ["list", "hash", "expiring", "set", "sorted", "stream"].map(Key::from) {
            let bytes = send(&mut patcher, &key, &from, &mut to);
            assert!(to.peek(&key).unwrap().to_object() == from.peek(&key).unwrap().to_object(), "{key:?}");
            assert!(bytes <= 100 + 8_000 * changes, "{key:?} {changes}: {bytes}");
        }
    }
}

#[test]
fn a_patch_for_another_version_is_rejected() {
    let (mut from, mut to, mut prng) = (Keyspace::latest(), Keyspace::latest(), Prng::new(2));
    let (mut patcher, key) = (Patcher::default(), Key::from("hash"));
    (0..2_000).for_each(|_| change_all(&mut from, &mut prng, true));
    send(&mut patcher, &key, &from, &mut to);
    to.take(&key);
    change_all(&mut from, &mut prng, true);
    patcher.begin(key.view(), from.peek(&key).unwrap(), 1_000, false);
    assert_eq!(patcher.next_patch(1_000).unwrap().apply(&mut to, identity), None);
}

#[test]
fn few_large_fields_are_sent_by_their_edits() {
    let (mut from, mut to) = (Keyspace::latest(), Keyspace::latest());
    let (mut patcher, key) = (Patcher::default(), Key::from("hash"));
    for fields in [0..100u8, 100..101] {
        let fill = |hash: &mut Hash| {
            fields.clone().all(|it| Hash::insert(hash, &[it], &[it; 900], ClusterVersion::V6))
        };
        assert_eq!(from.change(&key, fill), Ok(true));
        assert!(send(&mut patcher, &key, &from, &mut to) < 1_100 * fields.len());
        assert!(to.peek(&key).unwrap().to_object() == from.peek(&key).unwrap().to_object());
    }
}

#[test]
fn a_long_list_is_only_searched_where_it_has_changed() {
    let mut list = List::default();
    (0..30_000).for_each(|at| list.insert(at, &[7; 700]));
    let old = Object::List(list.clone());
    list.remove(0);
    list.insert(list.len(), b"new");
    work::take_visits();
    let (edits, is_complete) = Edits::between(Some(old), Object::List(list)).take(10_000);
    assert!(is_complete && edits.len() < 10, "{edits:?}");
    assert!((1..500).contains(&work::take_visits()));
}

#[test]
fn a_stream_that_was_replaced_is_valid_after_each_patch() {
    let (mut from, mut to) = (Keyspace::latest(), Keyspace::latest());
    let (mut patcher, key) = (Patcher::default(), Key::from("stream"));
    for (first, step, count) in [(5, 1, 900), (1, 7, 500), (9_000, 2, 300), (2, 1, 250), (2, 3, 700)] {
        let mut stream = Stream::default();
        (0..count).for_each(|at| {
            stream.add(StreamId { milliseconds: first + at * step, number: 0 }, &[b"f", &[7; 20]]);
        });
        from.put(key.clone(), stream.into_object(), Expiry::Never);
        assert!(send(&mut patcher, &key, &from, &mut to) < usize::MAX);
        assert!(to.peek(&key).unwrap().to_object() == from.peek(&key).unwrap().to_object());
    }
}

#[test]
fn a_field_whose_copy_has_expired_returns_with_its_new_time() {
    let (mut from, mut to) = (Keyspace::latest(), Keyspace::latest());
    let (mut patcher, key, mut hash) = (Patcher::default(), Key::from("hash"), ExpiringHash::default());
    for number in 0..600u16 {
        let edit = Edit::ExpiringField(number.to_be_bytes()[..].into(), "value".into(), ClusterTime(5));
        hash.apply(&edit, identity).unwrap();
    }
    from.put(key.clone(), hash.into_object(), Expiry::Never);
    send(&mut patcher, &key, &from, &mut to);
    to.take(&key);
    let prolong = |hash: &mut ExpiringHash| (hash.persist(&[0, 1]), hash.expire(&[0, 2], ClusterTime(9)));
    from.change(&key, prolong).unwrap();
    patcher.begin(key.view(), from.peek(&key).unwrap(), 1_000, true);
    patcher.next_patch(1_000).unwrap().apply(&mut to, |time| ClusterTime(time.0 + 100)).unwrap();
    let copy = to.collection::<ExpiringHash>(&key).unwrap().unwrap();
    let found = [[0, 1], [0, 2]].map(|field| (copy.fields().get(&field).unwrap(), copy.expires_at(&field)));
    assert_eq!(found, [(&b"value"[..], None), (b"value", Some(ClusterTime(109)))]);
}
