//! The memory for values, measured by counting allocations.

use quorate_commands::{Batch, Update, apply};
use quorate_store::{ClusterTime, ClusterVersion, Database, Restorer, Store, SupportedVersions, Value};

/// With this number of keys, the list of buckets has little unused capacity, which would count here, although
/// the system provides no memory for it.
const ITEMS: u64 = 36_000;

/// What is stored, the bytes that Valkey 9.1 needs for each item, and the command that adds an item.
type Row = (&'static str, u64, fn(u64) -> String);

const ROWS: [Row; 7] = [
    ("string", 69, |at| format!("set key:{at:08} {at:020}")),
    ("string that expires", 99, |at| format!("set key:{at:08} {at:020} ex 100000")),
    ("hash", 145, |at| format!("hset key:{at:08}{}", join(5, |n| format!(" field{n} v{at:06}")))),
    ("words", 161, |at| format!("sadd key:{at:08}{}", join(10, |n| format!(" member:{n}")))),
    ("integers", 98, |at| format!("sadd key:{at:08}{}", join(10, |n| format!(" {}", at + n * 500_000)))),
    ("sorted set", 209, |at| format!("zadd key:{at:08}{}", join(10, |n| format!(" {} member:{n}", at + n)))),
    // A list that grows leaves one empty record of each size. That is no cost of its elements.
    ("five elements of a list", 5 * 23, |at| format!("rpush list{}", join(5, |_| format!(" {at:020}")))),
];

/// A collection: the command, the number of elements, each element, and the results of MEMORY USAGE in Valkey
/// 9.1 and in cluster version 6.
type Shape = (&'static str, u64, fn(u64) -> String, u64, usize);

const SHAPES: [Shape; 12] = [
    ("sadd", 300, |n| format!(" {}", integer(n)), 1_312, 5_477),
    ("sadd", 500, |n| format!(" {n}"), 1_056, 6_607),
    ("sadd", 100, |n| format!(" member:{n:03}"), 1_312, 2_347),
    ("hset", 400, |n| format!(" {} {}", integer(n), integer(n + 400)), 4_128, 10_287),
    ("hset", 20, |n| format!(" field:{n:02} {n:050}"), 1_312, 1_747),
    ("hset", 30, |n| format!(" field:{n:02} {n:01000}"), 32_456, 33_967),
    ("zadd", 100, |n| format!(" {} member:{n:03}", integer(n)), 1_824, 5_655),
    ("zadd", 30, |n| format!(" {} {n:01000}", integer(n)), 39_568, 69_075),
    ("rpush", 1, |n| format!(" {n:010}"), 56, 127),
    ("rpush", 20, |n| format!(" {}", integer(n)), 144, 287),
    ("rpush", 500, |n| format!(" {}", integer(n)), 2_592, 4_423),
    ("rpush", 30, |n| format!(" {n:01000}"), 30_952, 31_878),
];

/// Different integers with seven digits.
fn integer(number: u64) -> u64 {
    1_000_000 + number * 7_919
}

fn join(count: u64, part: impl Fn(u64) -> String) -> String {
    (0..count).map(part).collect()
}

fn execute(store: &mut Store, time: u64, command: &str) {
    let entry = Update::encode(ClusterTime(time), None, &Batch::one(&command.split(' ').collect::<Vec<_>>()));
    let replies = apply(store, &Update::decode(&entry).unwrap());
    assert!(!matches!(replies[0], Value::Error(_)), "{command}: {replies:?}");
}

/// The bytes that `change` allocates and does not free.
fn growth(change: impl FnOnce()) -> i64 {
    allocation_counter::measure(change).bytes_current
}

fn filled(command: fn(u64) -> String) -> (Store, i64) {
    let mut store = Store::default();
    store.activate(SupportedVersions::default().latest);
    let bytes = growth(|| (0..ITEMS).for_each(|at| execute(&mut store, at / 100, &command(at))));
    (store, bytes)
}

#[test]
fn small_values_need_less_memory_than_in_valkey_and_the_store_knows_how_much() {
    for (name, bytes_max, command) in ROWS {
        let ((mut store, loaded), mut restored) = (filled(command), Store::default());
        store.begin_snapshot(1 << 16);
        let blocks: Vec<Vec<u8>> = std::iter::from_fn(|| store.next_snapshot_block()).collect();
        let after_restart = growth(|| {
            let mut restorer = Restorer::new();
            blocks.iter().for_each(|block| restorer.add_block(block).unwrap());
            restored = restorer.finish().unwrap();
        });
        let reported = store.databases().memory() as u64;
        assert_eq!(restored.databases().memory() as u64, reported, "{name}");
        for bytes in [loaded, after_restart].map(i64::unsigned_abs) {
            assert!(bytes <= bytes_max * ITEMS, "{name}: {bytes} bytes for {ITEMS} items");
            assert!(reported.abs_diff(bytes) < bytes * 15 / 100, "{name}: {reported} instead of {bytes}");
        }
    }
}

#[test]
fn collections_need_about_the_memory_of_valkey_and_an_upgrade_does_not_raise_it() {
    for (name, count, element, valkey_bytes, usage_in_version_6) in SHAPES {
        let (elements, keys) = (join(count, element), (1 << 20) / valkey_bytes);
        let (mut store, shape) = (Store::default(), format!("{name} of {count}"));
        store.activate(ClusterVersion::V6);
        let add = |at| execute(&mut store, 1, &format!("{name} key:{at:08}{elements}"));
        let bytes = growth(|| (0..keys).for_each(add)).unsigned_abs();
        assert!(bytes / keys * 10 <= valkey_bytes * 13, "{shape}: {} bytes", bytes / keys);
        let usage = store.databases().memory_of(Database::default(), &"key:00000000".into());
        assert_eq!(usage, usage_in_version_6, "{shape}");
        let before = store.databases().memory();
        store.activate(SupportedVersions::default().latest);
        let reported = store.databases().memory();
        assert!(reported <= before, "{shape}: {reported} after {before}");
        assert!(bytes.abs_diff(reported as u64) < bytes / 5, "{shape}: {reported} instead of {bytes}");
    }
}

#[test]
fn reads_and_snapshots_keep_no_copies_of_lists() {
    let reads = "llen #,lrange # 0 -1,lindex # 0,lpos # 7,sort_ro #,type #,dump #,object|encoding #,\
                 memory|usage #,ttl #,mget #,get #,hget # f,scard #,zunion 1 #,xlen #,scan 0 type list";
    let mut store = Store::default();
    store.activate(SupportedVersions::default().latest);
    for at in 1..200 {
        execute(&mut store, 1, &format!("rpush {at}{}", join(at, |n| format!(" {}", integer(n)))));
    }
    let mut read = |key: u64| {
        for command in reads.replace('#', &key.to_string()).split(',') {
            let batch = Batch::one(&command.split(' ').collect::<Vec<_>>());
            apply(&mut store, &Update::decode(&Update::encode(ClusterTime(1), None, &batch)).unwrap());
        }
    };
    // The first calls create the tables of commands.
    read(1);
    assert_eq!(growth(|| (2..200).for_each(read)), 0);
    let kept = growth(|| {
        store.begin_snapshot(1 << 16);
        std::iter::from_fn(|| store.next_snapshot_block()).for_each(drop);
    });
    assert!(kept < 1_000, "{kept}");
}

#[test]
fn the_memory_of_scattered_keys_is_freed() {
    let (mut store, loaded) = filled(ROWS[2].2);
    let deleted = (0..ITEMS).filter(|at| at % 10 != 0);
    let freed = -growth(|| deleted.for_each(|at| execute(&mut store, ITEMS, &format!("del key:{at:08}"))));
    // The store records the latest deleted keys for WATCH, with 12 bytes each.
    let recorded = (12 * ITEMS * 9 / 10).cast_signed();
    assert!(freed + recorded > loaded * 3 / 4, "{freed} of {loaded}");
}
