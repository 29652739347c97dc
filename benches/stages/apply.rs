//! The store: executes committed commands and reads. The minimum is an ordered map with the same keys.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Update};
use quorate_store::Store;

use crate::harness::{compare, timed};
use crate::samples::{VALUE, key, logged, set};

const KEYS: u32 = 100_000;

/// Commands or reads in a round.
const COUNT: usize = 2_000;

pub(crate) fn run() {
    let mut store = Store::default();
    let mut map: BTreeMap<Box<[u8]>, Arc<[u8]>> = BTreeMap::new();
    for number in 0..KEYS {
        apply(&mut store, &logged(&set(number)));
        map.insert(key(number).into_bytes().into(), VALUE[..].into());
    }
    let mut prng = Prng::new(1);
    let numbers: Vec<u32> =
        (0..COUNT).map(|_| u32::try_from(prng.below(u64::from(KEYS))).expect("it is below")).collect();
    let commands: Vec<Arc<[u8]>> = numbers.iter().map(|number| logged(&set(*number))).collect();
    let keys: Vec<Box<[u8]>> = numbers.iter().map(|number| key(*number).into_bytes().into()).collect();
    let reads: Vec<Batch> = numbers.iter().map(|number| Batch::one(&["get", &key(*number)])).collect();
    let write = || timed(COUNT, || commands.iter().for_each(|bytes| apply(&mut store, bytes)));
    compare("apply: decode and execute a SET, 100,000 keys", write, "insert into an existing map", || {
        timed(COUNT, || keys.iter().for_each(|key| drop(map.insert(key.clone(), VALUE[..].into()))))
    });
    let read = || timed(COUNT, || reads.iter().for_each(|read| read_one(&store, read)));
    compare("apply: execute a GET, 100,000 keys", read, "look up in a map", || {
        timed(COUNT, || keys.iter().for_each(|key| drop(black_box(map.get(key).cloned()))))
    });
}

fn apply(store: &mut Store, entry: &[u8]) {
    black_box(quorate_commands::apply(store, &Update::decode(entry).expect("it was encoded here")));
}

fn read_one(store: &Store, batch: &Batch) {
    for invocation in batch.commands() {
        black_box(quorate_commands::read(store, &invocation));
    }
}
