//! Random changes of streams and groups, compared with simple models.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::prng::Prng;
use quorate_base::time::WallClock;

use super::*;
use crate::object::{Builder, Collection, Object, ObjectType};

fn id(milliseconds: u64, number: u64) -> StreamId {
    StreamId { milliseconds, number }
}

/// The stream after it was written to a snapshot and restored.
fn restored(stream: &Stream) -> Option<Stream> {
    let object = stream.clone().into_object();
    let (mut builder, mut at) = (Builder::new(ObjectType::Stream), 0);
    while at < object.view().packed_len() {
        let (packed, after) = object.view().packed_at(at);
        builder.add(&packed)?;
        at = after;
    }
    let Object::Stream(stream) = builder.finish()? else { return None };
    Some(*stream)
}

fn all(stream: &Stream) -> Vec<(StreamId, Vec<Vec<u8>>)> {
    let entries = stream.range(StreamId::MIN, StreamId::MAX);
    entries.map(|entry| (entry.id, entry.fields().map(<[u8]>::to_vec).collect())).collect()
}

#[test]
fn entries_equal_those_of_a_btree_map() {
    let (mut prng, mut stream, mut model) = (Prng::new(1), Stream::default(), BTreeMap::new());
    let mut last = StreamId::MIN;
    for step in 0..6_000u64 {
        match prng.below(100) {
            0 => {
                let rest = prng.place(model.len() + 2);
                let removed = stream.trim(Excess::Beyond(rest), true, usize::MAX).count;
                assert_eq!(removed, model.len().saturating_sub(rest));
                (0..removed).for_each(|_| drop(model.pop_first()));
            }
            1 => {
                let first = id(last.milliseconds / 2, 0);
                let removed = stream.trim(Excess::Below(first), true, usize::MAX).count;
                let rest = model.split_off(&first);
                assert_eq!(removed, std::mem::replace(&mut model, rest).len());
            }
            2 => {
                // Only whole blocks are removed, so at least the given number stays.
                let removed = stream.trim(Excess::Beyond(150), false, 250).count;
                assert!(removed <= 250 && (removed == 0 || model.len() - removed >= 150));
                (0..removed).for_each(|_| drop(model.pop_first()));
            }
            3..20 => {
                let chosen = model.keys().nth(prng.place(model.len().max(1))).copied().unwrap_or(last);
                assert_eq!(stream.remove(chosen), model.remove(&chosen).is_some());
            }
            _ => {
                let milliseconds = last.milliseconds + prng.below(3);
                let number =
                    if milliseconds == last.milliseconds { last.number + 1 } else { prng.below(300) };
                last = id(milliseconds, number);
                let names: [&[u8]; 3] = [b"name", b"other", b""];
                let long = vec![7; prng.place(300)];
                let value = if prng.chance(50) { long } else { step.to_string().into_bytes() };
                let count = 1 + prng.place(3);
                let fields: Vec<&[u8]> = names[..count].iter().flat_map(|name| [*name, &value[..]]).collect();
                stream.add(last, &fields);
                model.insert(last, fields.iter().map(|word| word.to_vec()).collect::<Vec<_>>());
            }
        }
        assert_eq!((stream.len(), stream.totals().last_id), (model.len(), last));
        assert_eq!(stream.first_id(), model.keys().next().copied());
        if step % 100 == 0 {
            assert_eq!(all(&stream), model.clone().into_iter().collect::<Vec<_>>());
            let (from, to) =
                (id(prng.below(last.milliseconds + 1), 3), id(prng.below(last.milliseconds + 1), 9));
            let expected: Vec<StreamId> =
                model.keys().filter(|id| (from..=to).contains(id)).copied().collect();
            assert!(stream.range(from, to).map(|entry| entry.id).eq(expected.iter().copied()));
            assert!(stream.range_back(from, to).map(|entry| entry.id).eq(expected.into_iter().rev()));
            assert_eq!(restored(&stream).as_ref(), Some(&stream));
        }
    }
}

#[test]
fn pending_entries_equal_those_of_a_btree_map() {
    let (mut prng, mut stream) = (Prng::new(2), Stream::default());
    let names: [&[u8]; 3] = [b"a", b"", b"consumer with a long name"];
    // For each group: the owner of each pending entry, and the existing consumers.
    let mut model: [(BTreeMap<StreamId, usize>, BTreeSet<usize>); 2] = Default::default();
    for group in names.iter().take(2) {
        assert!(stream.create_group(group, StreamId::MIN, None));
        assert!(!stream.create_group(group, StreamId::MIN, None));
    }
    for step in 0..3_000 {
        let (group, owner, id) = (prng.place(2), prng.place(3), id(prng.below(40), prng.below(4)));
        let (pending, consumers) = &mut model[group];
        let change = |group: &mut GroupEditor<'_>| match prng.below(10) {
            0 => {
                let owned = pending.values().filter(|it| **it == owner).count();
                pending.retain(|_, it| *it != owner);
                let expected = consumers.remove(&owner).then_some(owned);
                assert_eq!(group.delete_consumer(names[owner]), expected);
            }
            1..5 => assert_eq!(group.acknowledge(id), pending.remove(&id).is_some()),
            _ => {
                if consumers.insert(owner) {
                    group.add_consumer(names[owner], WallClock(1));
                }
                let consumer = group.see_consumer(names[owner], WallClock(step)).expect("it exists");
                group.deliver(id, &consumer, WallClock(step), 1);
                pending.insert(id, owner);
            }
        };
        stream.change_group(names[group], change).expect("it exists");
        let groups = stream.groups();
        let state = groups.get(names[group]).expect("it exists");
        let found = groups.pending(&state, StreamId::MIN, StreamId::MAX);
        let found = found.map(|(id, pending)| (id, groups.owner(&state, &pending)));
        assert!(found.eq(pending.iter().map(|(id, owner)| (*id, names[*owner]))));
        for (name, consumer) in groups.consumers(&state) {
            let owned = groups.owned(&state, &consumer, StreamId::MIN, StreamId::MAX).map(|(id, _)| id);
            let expected = pending.iter().filter(|(_, owner)| names[**owner] == name).map(|(id, _)| *id);
            assert!(owned.eq(expected));
        }
        if step % 100 == 0 {
            assert_eq!(restored(&stream).as_ref(), Some(&stream));
        }
    }
    assert!(names.iter().take(2).all(|group| stream.destroy_group(group).is_some()));
    assert_eq!(stream, Stream::default(), "no record is left");
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let mut stream = Stream::default();
    (1..300).for_each(|number| stream.add(id(number, 0), &[b"name", b"value"]));
    stream.create_group(b"group", id(5, 0), None);
    stream.change_group(b"group", |group| {
        group.add_consumer(b"consumer", WallClock(1));
        let consumer = group.see_consumer(b"consumer", WallClock(2)).expect("it was added");
        group.deliver(id(1, 0), &consumer, WallClock(2), 1);
    });
    let object = stream.into_object();
    let (mut leaves, mut at) = (Vec::new(), 0);
    while at < object.view().packed_len() {
        let (packed, after) = object.view().packed_at(at);
        leaves.push(packed.into_owned());
        at = after;
    }
    let restore = |leaves: &[Vec<u8>]| {
        let mut builder = Builder::new(ObjectType::Stream);
        leaves.iter().try_for_each(|leaf| builder.add(leaf))?;
        builder.finish()
    };
    assert_eq!(restore(&leaves), Some(object.clone()));
    let mut prng = Prng::new(3);
    for _ in 0..3_000 {
        let mut damaged = leaves.clone();
        let leaf = prng.place(damaged.len());
        let at = prng.place(damaged[leaf].len());
        damaged[leaf][at] ^= 1 << prng.below(8);
        // Some damage gives another valid stream. Then the digest of the store is wrong.
        let found = restore(&damaged);
        let is_equal = |found: Object| found.view().collection_digest() == object.view().collection_digest();
        assert!(!found.is_some_and(is_equal), "leaf {leaf}, byte {at}");
    }
}
