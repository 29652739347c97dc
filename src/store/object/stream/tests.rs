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

#[test]
fn pending_entries_are_ordered_by_time_and_then_by_delivery() {
    let mut prng = Prng::new(4);
    let mut stream = Stream::default();
    // The time, id and number of deliveries of each entry. A released one has the time 0.
    let mut model: Vec<(u64, StreamId, u64)> = Vec::new();
    stream.create_group(b"g", StreamId::MIN, None);
    stream.change_group(b"g", |group| {
        group.add_consumer(b"c", WallClock(1));
        group.order_by_time();
    });

    for step in 0..400 {
        let id = id(prng.below(20), 1);
        let time = 1 + prng.below(3);
        stream.change_group(b"g", |group| {
            group.keep_order(crate::ClusterVersion::V7);
            let choice = prng.below(30);
            model.retain(|it| if choice == 0 { it.0 == 0 } else { it.1 != id });
            match choice {
                0 => {
                    group.delete_consumer(b"c");
                    group.add_consumer(b"c", WallClock(1));
                }
                1..6 => _ = group.acknowledge(id),
                6..12 => {
                    group.release(id, step);
                    model.push((0, id, step));
                }
                _ => {
                    let consumer = group.see_consumer(b"c", WallClock(time)).expect("it exists");
                    group.deliver(id, &consumer, WallClock(time), step);
                    model.push((time, id, step));
                }
            }
        });
        model.sort_by_key(|it| it.0);

        let groups = stream.groups();
        let group = groups.get(b"g").expect("it exists");
        let found = groups.pending_by_time(&group).map(|(id, it)| (it.delivered_at.0, id, it.deliveries));
        assert_eq!(found.collect::<Vec<_>>(), model);
        assert_eq!(groups.released_count(&group), model.iter().filter(|it| it.0 == 0).count());
    }

    assert_eq!(restored(&stream).as_ref(), Some(&stream));
    assert!(stream.destroy_group(b"g").is_some());
    assert_eq!(stream, Stream::default(), "no record is left");
}

#[test]
fn the_latest_messages_of_each_producer_are_remembered_until_they_expire() {
    let mut prng = Prng::new(5);
    let mut stream = Stream::default();
    let mut model: Vec<(&[u8], &[u8], StreamId)> = Vec::new();
    let names: [&[u8]; 4] = [b"", b"a", b"aa", b"b"];
    drop(stream.set_deduplication(1, 2));

    for step in 1..400 {
        let now = WallClock(100 * step);
        let producer = names[prng.place(4)];
        let message = names[prng.place(4)];
        model.retain(|it| now.0 - it.2.milliseconds <= 1_000);
        let known = model.iter().position(|it| (it.0, it.1) == (producer, message));
        assert_eq!(stream.find_message(producer, message, now), known.map(|at| model.remove(at).2));

        if model.iter().filter(|it| it.0 == producer).count() == 2 {
            model.remove(model.iter().position(|it| it.0 == producer).expect("there are two"));
        }
        model.push((producer, message, id(now.0, 0)));
        model.sort_by_key(|it| (it.0.len(), it.0));
        stream.remember_message(producer, message, id(now.0, 0), now);

        let producers: BTreeSet<&[u8]> = model.iter().map(|it| it.0).collect();
        assert_eq!(stream.remembered_messages().collect::<Vec<_>>(), model);
        assert_eq!(stream.remembered_counts(), (producers.len(), model.len()));
    }

    for (messages_max, left) in [(2, model.len()), (3, 0)] {
        drop(stream.set_deduplication(1, messages_max));
        assert_eq!((stream.remembered_counts().1, stream.deduplication().added), (left, 399));
        assert_eq!(restored(&stream).as_ref(), Some(&stream));
    }
}

#[test]
fn trimming_applies_its_policy_to_the_entries_of_all_blocks() {
    let mut original = Stream::default();
    (1..=350).for_each(|number| original.add(id(number, 0), &[b"name", b"value"]));
    original.create_group(b"ahead", id(350, 0), None);
    original.create_group(b"g", id(201, 0), None);
    original.change_group(b"g", |group| (1..=6).for_each(|it| group.release(id(30 * it, 0), 1)));

    for policy in [References::Keep, References::Delete, References::Respect] {
        for first in [1, 60, 100, 101, 102, 250, 351] {
            let mut stream = original.clone();
            let (count, _) = stream.trim_each(Excess::Below(id(first, 0)), usize::MAX, policy);

            let is_needed = |it: u64| policy == References::Respect && (it > 201 || it.is_multiple_of(30));
            let kept = (1..=350).filter(|it| *it >= first || is_needed(*it));
            assert!(stream.range(StreamId::MIN, StreamId::MAX).map(|it| it.id.milliseconds).eq(kept));
            assert_eq!(count, 350 - stream.len());

            let group = stream.groups().get(b"g").expect("it exists");
            let pending = (1..=6).filter(|it| policy != References::Delete || 30 * it >= first);
            assert_eq!(stream.groups().pending_count(&group), pending.count());
        }
    }
}
