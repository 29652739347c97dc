//! Tests of copies that need exact times, or a snapshot at a certain moment.

use quorate_wire::resp::hash_slot::hash_slot;

use super::{Exchange, Move, Operation, SetId, ShardId, SlotCopy, SlotSet};
use crate::{ClusterTime, Database, Expiry, Key, Restorer, Store};

fn put(store: &mut Store, name: &str, bytes: usize, expiry: Expiry) -> Key {
    let key = Key::from(name);
    let value = vec![1; bytes].into();
    store.databases_mut().change(Database::default(), |space| space.put(key.clone(), value, expiry));
    key
}

/// Two shards, and the copy with which all slots of the first one begin to move.
fn begin(mut one: Store, shift: i64) -> (Store, Store, SlotCopy) {
    let mut other = Store::latest();
    one.enable_shards(ShardId(1), SetId(7)).unwrap();
    other.join_shards(ShardId(2), one.shard().unwrap()).unwrap();
    other.execute_on_shard(Operation::Share(Exchange::Complete)).unwrap();
    one.execute_on_shard(Operation::Merge(other.shard().unwrap().directory.clone())).unwrap();
    one.plan_move(Move { to: ShardId(2), slots: SlotSet::all() }).unwrap();
    one.execute_on_shard(Operation::Depart).unwrap();
    let (departure, directory) =
        one.shard().map(|it| (it.departure.clone().unwrap(), it.directory.clone())).unwrap();
    other
        .execute_on_shard(Operation::Begin(ShardId(1), departure.number, SlotSet::all(), directory))
        .unwrap();
    (one, other, SlotCopy::exact(ShardId(1), departure, shift))
}

#[test]
fn a_snapshot_lacks_the_keys_that_arrive_with_old_revisions() {
    for is_flushed in [false, true] {
        let mut one = Store::latest();
        let keys: Vec<Key> =
            (0..300).map(|number| put(&mut one, &format!("{number}"), 2_000, Expiry::Never)).collect();
        let (one, mut other, mut copy) = begin(one, 0);
        let mut send = |other: &mut Store, changed: &[Key]| {
            changed.iter().for_each(|key| copy.note_change(key));
            other.execute_on_shard(Operation::Store(copy.next_part(&one, ClusterTime(0)))).unwrap();
        };
        send(&mut other, &[]);
        let (expected, mut restorer) = (other.digest(), Restorer::new());
        other.begin_snapshot(1_000);
        if is_flushed {
            other.databases_mut().clear();
        }
        for step in 0.. {
            let Some(block) = other.next_snapshot_block() else { break };
            restorer.add_block(&block).unwrap();
            send(&mut other, if step % 10 == 0 { &keys } else { &[] });
        }
        assert_eq!(restorer.finish().unwrap().digest(), expected);
    }
}

#[test]
fn a_key_that_has_expired_does_not_return_in_a_shard_whose_clock_is_behind() {
    let mut one = Store::latest();
    let key = put(&mut one, "key", 1, Expiry::At(ClusterTime(1_000)));
    let (mut one, mut other, mut copy) = begin(one, 0);
    other.advance(ClusterTime(900));
    other.execute_on_shard(Operation::Store(copy.next_part(&one, ClusterTime(990)))).unwrap();
    one.advance(ClusterTime(1_010));
    one.execute_on_shard(Operation::Seal(one.shard().unwrap().departure.as_ref().unwrap().number)).unwrap();
    assert_eq!((one.databases_mut().remove_expired(9), one.next_expiry()), (0, None));
    other.execute_on_shard(Operation::Store(copy.next_part(&one, ClusterTime(1_010)))).unwrap();
    assert!(other.databases().get(Database::default()).peek(&key).is_none());
    assert_eq!(other.databases_mut().remove_expired(9), 1);
}

#[test]
fn a_step_of_the_cleanup_deletes_few_large_values() {
    let mut one = Store::latest();
    (0..20).for_each(|number| drop(put(&mut one, &format!("{number}"), 200_000, Expiry::Never)));
    let (mut one, mut other, mut copy) = begin(one, 0);
    let number = one.shard().unwrap().departure.as_ref().unwrap().number;
    one.execute_on_shard(Operation::Seal(number)).unwrap();
    while other.shard().unwrap().arrival.is_some() {
        other.execute_on_shard(Operation::Store(copy.next_part(&one, ClusterTime(0)))).unwrap();
    }
    let verdict = other.shard().unwrap().directory.clone();
    one.execute_on_shard(Operation::Conclude(number, Some(verdict))).unwrap();
    let mut remaining = Vec::new();
    while one.shard().unwrap().cleanup.is_some() {
        one.execute_on_shard(Operation::Clean).unwrap();
        remaining.push(one.databases().get(Database::default()).stored().0);
    }
    assert_eq!(remaining, [17, 14, 11, 8, 5, 2, 0]);
}

#[test]
fn a_copy_that_cannot_catch_up_proposes_fewer_slots_unless_one_has_all_changes() {
    for tag in ["", "{tag}"] {
        let (mut one, keys) = (Store::latest(), (0..40).map(|number| format!("{tag}{number}")));
        let keys: Vec<Key> = keys.map(|name| put(&mut one, &name, 100_000, Expiry::Never)).collect();
        let (one, _, mut copy) = begin(one, 0);
        while !copy.has_caught_up() {
            copy.next_part(&one, ClusterTime(0));
            keys.iter().for_each(|key| copy.note_change(key));
        }
        assert!(!copy.is_calm());
        assert_eq!(copy.fewer_slots(ClusterTime(50)), None, "the seal is short");
        let count_keys =
            |slots| keys.iter().filter(|key| usize::from(hash_slot(key.as_bytes())) < slots).count();
        assert_eq!(copy.fewer_slots(ClusterTime(51)).map(count_keys), tag.is_empty().then_some(11));
    }
}
