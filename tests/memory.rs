//! The memory for small values, measured by counting allocations.

use quorate_commands::{Batch, Update, apply};
use quorate_store::{ClusterTime, Restorer, Store, SupportedVersions, Value};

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
    ("element of a list", 23, |at| format!("rpush list {at:020}")),
];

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
            assert!(bytes <= bytes_max * ITEMS, "{name}: {} bytes", bytes / ITEMS);
            assert!(reported.abs_diff(bytes) < bytes * 15 / 100, "{name}: {reported} instead of {bytes}");
        }
    }
}

#[test]
fn the_memory_of_scattered_keys_is_freed() {
    let (mut store, loaded) = filled(ROWS[2].2);
    let deleted = (0..ITEMS).filter(|at| at % 10 != 0);
    let freed = -growth(|| deleted.for_each(|at| execute(&mut store, ITEMS, &format!("del key:{at:08}"))));
    assert!(freed > loaded * 3 / 4, "{freed} of {loaded}");
}
