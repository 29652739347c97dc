//! Tests of copies that need exact times, or a snapshot or a recovery at a certain moment.

use quorate_base::codec;
use quorate_base::time::WallClock;
use quorate_wire::resp::hash_slot::hash_slot;

use super::{Exchange, Move, Operation, RelayPosition, RelayedMessage, SetId, ShardId, SlotCopy, SlotSet};
use crate::{ClusterTime, Database, Expiry, Key, Restorer, Store, Value};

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

#[test]
fn old_nodes_take_no_slots_after_their_recovered_shard_has_left() {
    let merge = |store: &mut Store, other: &Store| {
        store.execute_on_shard(Operation::Merge(other.shard().unwrap().directory.clone())).unwrap();
    };
    let (mut sender, mut old, mut copy) = begin(Store::latest(), 0);
    let mut new = old.clone();
    new.replace_nodes_of_shard(WallClock(0)).unwrap();
    let number = sender.shard().unwrap().departure.as_ref().unwrap().number;
    sender.execute_on_shard(Operation::Seal(number)).unwrap();
    let mut part = copy.next_part(&sender, ClusterTime(0));
    part.is_last = true;
    old.execute_on_shard(Operation::Store(part)).unwrap();
    assert_eq!(old.shard().unwrap().slots(), SlotSet::all());

    assert!(new.leave_shards().is_err(), "it cannot know yet whether it owns slots");
    new.execute_on_shard(Operation::Confirm).unwrap();
    new.leave_shards().unwrap();
    merge(&mut sender, &new);
    assert_eq!(sender.shard().unwrap().sealed(), None);
    merge(&mut sender, &old);
    assert_eq!(sender.shard().unwrap().slots(), SlotSet::all());
}

#[test]
fn a_message_that_one_of_the_old_nodes_has_overtaken_causes_a_gap() {
    let (mut receiver, mut old, _) = begin(Store::latest(), 0);
    let mut new = old.clone();
    new.replace_nodes_of_shard(WallClock(0)).unwrap();
    let mut position = RelayPosition::default();
    for (sender, time) in [(&mut old, ClusterTime(20)), (&mut new, ClusterTime(10))] {
        sender.advance(time);
        sender.relay(b"news", b"text");
        let messages = sender.messages_after(RelayPosition::default(), time);
        let Value::Bytes(reply) = receiver.receive_messages(ShardId(2), &messages) else { panic!() };
        position = codec::decode(&reply).unwrap();
    }
    assert_eq!(receiver.relay_gaps(), 0);
    let missed = new.last_message_after(position).expect("the receiver has ignored it");
    receiver.receive_messages(ShardId(2), &[RelayedMessage::skipping(missed)]);
    assert_eq!(receiver.relay_gaps(), 1);
}
