//! Compares the lists in a table, in all their forms, with a vector.

use quorate_base::prng::Prng;

use super::list::digest;
use super::packed::{Element, Packed};
use super::tree::tree_memory;
use super::{List, Object};
use crate::{ClusterVersion, Expiry, Key, Keyspace};

/// An integer, or bytes that may look like an encoded one.
fn random_value(prng: &mut Prng) -> Vec<u8> {
    match prng.below(30) {
        0 => vec![0xC0; prng.place(400)],
        1..10 => (0..prng.place(12)).map(|_| [0x80, 0xBF, 0xC0, b'0'][prng.place(4)]).collect(),
        _ => (prng.below(u64::MAX).cast_signed() >> prng.below(64)).to_string().into_bytes(),
    }
}

fn change(list: &mut List, model: &mut Vec<Vec<u8>>, grows: bool, prng: &mut Prng) {
    let (at, value) = (prng.place(model.len() + 1), random_value(prng));
    match prng.below(40) {
        _ if at == model.len() || grows && prng.chance(900) => {
            list.insert(at, &value);
            model.insert(at, value);
        }
        0 => {
            drop(list.keep(at / 9..at));
            *model = model[at / 9..at].to_vec();
        }
        1..4 if at > 0 => {
            list.remove_all(&[at - 1, at]);
            model.drain(at - 1..=at);
        }
        4..12 => {
            list.replace(at, &value);
            model[at] = value;
        }
        _ => assert_eq!(list.take(at, |value| Ok::<_, ()>(value.to_vec())), Ok(model.remove(at))),
    }
}

/// The elements in a snapshot.
fn saved(list: &List) -> Vec<u8> {
    let (mut bytes, mut next) = (Vec::new(), 0);
    while next < list.len() {
        let (leaf, after) = list.packed_at(next);
        bytes.extend_from_slice(&leaf);
        next = after;
    }
    bytes
}

#[test]
fn values_snapshots_and_sizes_do_not_depend_on_the_form() {
    let (mut space, mut model, mut prng) = (Keyspace::latest(), Vec::new(), Prng::new(4));
    let (key, mut forms) = (Key::from("k"), [0; 2]);
    for step in 0..3_000 {
        space.change(&key, |list| change(list, &mut model, step % 500 < 300, &mut prng)).unwrap();
        let Some(slot) = space.entries.find(&key).filter(|_| step % 5 == 0) else { continue };
        forms[usize::from(slot.is_whole())] += 1;
        let (view, at) = (space.list(&key).unwrap().unwrap(), prng.place(model.len()));
        assert!(view.range(at..usize::MAX).map(|value| value.to_vec()).eq(model[at..].iter().cloned()));
        assert_eq!((view.digest(), view.get(model.len() + 1)), (digest(model.iter()), None));
        let lent = space.collection::<List>(&key).unwrap().unwrap();
        assert!(lent.range(at..usize::MAX).eq(&model[at..]));

        let mut bytes = Vec::new();
        model.iter().for_each(|value| Element { key: &[], value }.append_to(&mut bytes));
        assert_eq!(saved(lent), bytes);
        let old_memory = 95 + tree_memory(bytes.len() - model.len(), 5);
        assert_eq!([ClusterVersion::V6, ClusterVersion::V7].map(|it| space.memory_in(it)), [old_memory; 2]);
        assert_eq!(space.counted_bytes(), 104 + bytes.len());

        let (mut other, leaves) = (Keyspace::latest(), vec![Packed::decode(&bytes).unwrap()]);
        other.put(key.clone(), Object::List(List::of_leaves(leaves).unwrap()), Expiry::Never);
        assert_eq!((other.memory(), other.collection::<List>(&key)), (space.memory(), Ok(Some(lent))));
    }
    assert!(forms.iter().all(|count| *count > 50), "in a record, and whole: {forms:?}");
}

#[test]
fn many_short_lists_can_be_borrowed_at_once() {
    let (mut space, keys) =
        (Keyspace::latest(), Vec::from_iter((0..500).map(|it| Key::from(&*it.to_string()))));
    keys.iter().for_each(|key| space.change(key, |list: &mut List| list.insert(0, key.as_bytes())).unwrap());
    let lists: Vec<&List> = keys.iter().map(|key| space.collection::<List>(key).unwrap().unwrap()).collect();
    assert!(keys.iter().zip(lists).all(|(key, list)| list.get(0) == Some(key.as_bytes())));
}

#[test]
fn any_number_of_values_is_removed_from_a_list_of_any_length() {
    let mut prng = Prng::new(5);
    for length in [70, 520, 2_000] {
        let mut model: Vec<Vec<u8>> = (0..length).map(|_| random_value(&mut prng)).collect();
        let mut list = List::default();
        model.iter().for_each(|value| list.insert(list.len(), value));

        for count in [0, 1, 2, 3, 7, 8, 40] {
            let mut positions: Vec<usize> = (0..count).map(|_| prng.place(model.len())).collect();
            positions.sort_unstable();
            positions.dedup();

            list.remove_all(&positions);
            positions.iter().rev().for_each(|at| drop(model.remove(*at)));

            assert!(list.range(0..list.len()).eq(&model), "{count} of {length}");
            assert_eq!(list.digest(), digest(model.iter()));
            assert_eq!(list.view().sums.text_bytes, saved(&list).len() - model.len());
        }
    }
}
