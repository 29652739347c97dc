//! Commands that remove many elements of a large collection. All other clients wait meanwhile. The minimum is
//! a copy of the elements that are removed.

use std::hint::black_box;

use quorate_commands::{Batch, Update};
use quorate_store::{ClusterVersion, Store};

use crate::harness::{compare, timed};
use crate::samples::logged;

/// The number of elements.
const LENGTH: usize = 100_000;

/// Elements that one command adds.
const PIECE: usize = 10_000;

pub(crate) fn run() {
    let half = LENGTH / 2;
    let some: Vec<String> = (0..PIECE).map(|number| member(number * (LENGTH / PIECE))).collect();
    let by_name = |name: &str| [&[name.to_owned(), "key".to_owned()][..], &some].concat();
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    measure("ZREMRANGEBYRANK, half", "zadd", &words(&format!("zremrangebyrank key 0 {half}")), half);
    measure("ZREM, a tenth", "zadd", &by_name("zrem"), PIECE);
    measure("SREM, a tenth", "sadd", &by_name("srem"), PIECE);
    measure("LTRIM, half", "rpush", &words(&format!("ltrim key {half} -1")), half);
    measure("DEL", "zadd", &words("del key"), LENGTH);
}

fn member(number: usize) -> String {
    format!("member:{number:012}")
}

/// Prints the time for each removed element. `create` is the command that creates the collection.
fn measure(what: &str, create: &str, command: &[String], removed: usize) {
    let mut full = Store::default();
    full.activate(ClusterVersion::V4);
    for start in (0..LENGTH).step_by(PIECE) {
        let mut words = vec![create.to_owned(), "key".to_owned()];
        for number in start..start + PIECE {
            words.extend((create == "zadd").then(|| number.to_string()));
            words.push(member(number));
        }
        apply(&mut full, &words);
    }
    let bytes = member(0).repeat(removed).into_bytes();
    let remove = || {
        // The copy shares its memory with the original.
        let mut store = full.clone();
        timed(removed, || apply(&mut store, command))
    };
    compare(&format!("large: {what} of 100,000"), remove, "copy the removed elements", || {
        timed(removed, || drop(black_box(bytes.clone())))
    });
}

fn apply(store: &mut Store, words: &[String]) {
    let entry = logged(&Batch::one(words));
    black_box(quorate_commands::apply(store, &Update::decode(&entry).expect("it was encoded here")));
}
