//! The resident memory after a defragmentation, with the allocator of the server.
//!
//! This program has a single test, because others would change the memory of the process.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]
#![cfg(target_os = "linux")]

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Update, apply};
use quorate_store::{ClusterTime, Defragmentation, Store, SupportedVersions, Value};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The size of the values before the deletions, in bytes.
const DATA_BYTES: usize = 16 << 20;

/// Partly used pages of several sizes remain, in bytes.
const SLACK_BYTES: usize = 2 << 20;

/// A command, in which `#` stands for the key and `*` for a value, and the length of each value.
const CASES: [(&str, usize); 14] = [
    ("set # * ex 9000", 1_200),
    ("set # *", 4_000),
    ("set # *", 20_000),
    ("set # *", 70_000),
    ("set # *", 600_000),
    ("append # *", 5_000),
    ("rpush # *", 1_000),
    ("rpush # * 1234", 2_000),
    ("rpush # * * *", 3_000),
    ("hset # a * b * c * d * e * f * g * h *", 250),
    ("hsetex # ex 9000 fields 1 field *", 4_000),
    ("sadd # *", 4_000),
    ("zadd # 1 *", 4_000),
    ("xadd # 1-1 field *", 4_000),
];

fn resident_bytes() -> usize {
    mimalloc::collect(true);
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
}

fn execute(store: &mut Store, command: &str, key: usize, length: usize) {
    let (command, value) = (command.replace('#', &key.to_string()), "v".repeat(length));
    let words: Vec<&str> = command.split(' ').map(|word| if word == "*" { &value } else { word }).collect();
    let entry = Update::encode(ClusterTime(1), None, &Batch::one(&words));
    let replies = apply(store, &Update::decode(&entry).unwrap());
    assert!(!matches!(replies[0], Value::Error(_)), "{command}: {replies:?}");
}

#[test]
fn the_gaps_between_values_of_all_types_and_sizes_return_to_the_system() {
    rustix::thread::disable_transparent_huge_pages(true).unwrap();
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, 64);
    for (command, length) in CASES {
        let (mut store, mut prng, empty) = (Store::default(), Prng::new(1), resident_bytes());
        store.activate(SupportedVersions::default().latest);
        let keys = 0..DATA_BYTES / (length * command.matches('*').count());
        keys.clone().for_each(|key| execute(&mut store, command, key, length));
        // As in a cache whose values grow, the new ones do not fit into the gaps.
        for key in keys.filter(|_| prng.chance(800)) {
            execute(&mut store, "del #", key, 0);
            if key % 25 == 0 {
                execute(&mut store, "set # *", key, 5 * length);
            }
        }
        while store.databases_mut().free_garbage() {}
        let (before, mut defragmentation) =
            (resident_bytes().saturating_sub(empty), Defragmentation::default());
        while defragmentation.step(store.databases_mut()) {}
        let (data, after) = (store.databases().memory(), resident_bytes().saturating_sub(empty));
        println!("{command}, {length} bytes: {data} bytes of data, {before} resident, then {after}");
        assert!(after < data + data / 8 + SLACK_BYTES);
    }
}
