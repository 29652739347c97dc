//! The memory for the old values that a snapshot or an undo needs.

use quorate_base::prng::Prng;
use quorate_store::{Database, Room};

use super::fullness::request;
use super::snapshots::restore;
use super::*;

const LENGTH: usize = 20_000;

/// A command that fails at a limit, so that its transaction is undone.
const FAILURE: &str = "setrange other 99999999 x";

/// Takes the remaining blocks, and checks that all blocks give the store as it was.
fn finish(store: &mut Store, mut blocks: Vec<Vec<u8>>, before: &Store) {
    blocks.extend(std::iter::from_fn(|| store.next_snapshot_block()));
    assert!(restore(&blocks).is_ok_and(|restored| restored == *before));
    assert_eq!(store.old_values_bytes(), 0);
}

#[test]
fn a_small_change_does_not_copy_a_long_string() {
    // The last key has the value in the end.
    for (change, key) in [
        ("setbit k 9 1", "k"),
        ("setrange k 5 abc; setrange k 6 xyz; bitfield k incrby u8 48 1", "k"),
        ("append k abc", "k"),
        ("expire k 99; setbit k 9 1; persist k", "k"),
        ("rename k l", "l"),
        ("lua rename k l; expire l 9", "l"),
        (&format!("setbit k 9 1; expire k 99; {FAILURE}"), "k"),
    ] {
        let mut shell = Shell::new();
        shell.apply(&request(&format!("setrange k {LENGTH} x; append k y")));
        let address = |store: &Store, key: &str| {
            store.databases().get(Database::default()).string(&key.into()).unwrap().unwrap().as_ptr()
        };
        let (before, first_address) = (shell.store.clone(), address(&shell.store, "k"));
        shell.store.begin_snapshot(1_000);
        shell.apply(&request(change));
        shell.apply(&request(&format!("setbit {key} 10 1")));
        assert!(
            address(&shell.store, key) == first_address && shell.store.old_values_bytes() < 1_000,
            "{change}"
        );
        finish(&mut shell.store, Vec::new(), &before);
    }
}

#[test]
fn only_the_changed_registers_of_a_hyperloglog_are_kept() {
    let mut shell = Shell::new();
    shell.execute(&(0..3_000).fold("pfadd k".to_owned(), |text, number| format!("{text} {number}")));
    let before = shell.store.clone();
    shell.store.begin_snapshot(1_000);
    shell.run_script(&[("pfadd k a b c", "1")]);
    assert!((1..1_000).contains(&shell.store.old_values_bytes()));
    finish(&mut shell.store, Vec::new(), &before);
}

#[test]
fn removed_values_count_until_they_are_written() {
    let list = format!("rpush # {}", vec!["x".repeat(100); LENGTH / 100].join(" "));
    for create in [format!("setrange # {LENGTH} x"), list] {
        for (change, lost) in [("del #", 20), ("set # 1", 20), ("flushall", 20), ("expire # 9", 0)] {
            let mut shell = Shell::new();
            let run = |shell: &mut Shell, text: &str| {
                (0..20).for_each(|key| drop(shell.execute(&text.replace('#', &key.to_string()))));
            };
            run(&mut shell, &create);
            let before = shell.store.clone();
            shell.store.begin_snapshot(LENGTH);
            run(&mut shell, change);
            let bytes = shell.store.old_values_bytes();
            assert!((lost..=lost * 3 / 2).contains(&(bytes / LENGTH)), "{change}: {bytes}");
            let blocks = (0..15).map_while(|_| shell.store.next_snapshot_block()).collect();
            assert!(shell.store.old_values_bytes() < bytes / 2, "{change}");
            finish(&mut shell.store, blocks, &before);
        }
    }
}

#[test]
fn a_script_needs_no_room_to_rename_long_strings() {
    let mut shell = Shell::new();
    (0..20).for_each(|key| drop(shell.execute(&format!("setrange {key} 200000 x"))));
    let renames: Vec<String> = (0..20).map(|key| format!("rename {key} new{key}")).collect();
    let (script, room) =
        (format!("lua {}", renames.join("; ")), Room::from_pool(&shell.store, 2 << 20, 1 << 20, u64::MAX));
    let entry = Update::encode_with(ClusterTime(1), None, None, Some(room), &request(&script));
    assert_eq!(apply_entry(&mut shell.store, &entry), [Value::Nil]);
}

/// A node without a snapshot must have the same data, and an undo must restore every byte.
#[test]
fn random_changes_of_long_strings_affect_neither_a_snapshot_nor_an_undo() {
    for seed in 0..60 {
        let (mut shell, mut prng, mut blocks) = (Shell::new(), Prng::new(seed), Vec::new());
        (0..6).for_each(|key| drop(shell.execute(&format!("setrange {key} {} x", 400 << prng.below(5)))));
        let (before, mut other) = (shell.store.clone(), Shell { store: shell.store.clone(), ..shell });
        shell.store.begin_snapshot(1_000);
        for step in 0..40 {
            let commands = (0..=prng.below(4)).map(|_| {
                let (key, to, at) = (prng.below(6), prng.below(6), prng.below(2_000));
                match prng.below(14) {
                    0 => format!("rename {key} {to}"),
                    1 => format!("copy {key} {to} replace"),
                    2 => format!("{} {key} 1", prng.pick(&["del", "set", "move", "lpush"])),
                    3 => format!("expire {key} {at}"),
                    4 => format!("append {key} {step}"),
                    5 if at < 100 => "flushdb".to_owned(),
                    _ => format!("setrange {key} {at} {}", step.to_string().repeat(1 << prng.below(9))),
                }
            });
            let (text, is_undone) = (commands.collect::<Vec<_>>().join("; "), prng.chance(300));
            let batch = request(&if is_undone { format!("{text}; {FAILURE}") } else { text });
            let values = |shell: &Shell| ["mget 0 1 2 3 4 5", "ttl 0", "ttl 1"].map(|it| shell.read(it));
            let old = values(&shell);
            assert!(
                shell.apply(&batch) == other.apply(&batch) && shell.store.digest() == other.store.digest()
            );
            assert!(!is_undone || values(&shell) == old, "{seed}");
            blocks.extend(prng.chance(200).then(|| shell.store.next_snapshot_block()).flatten());
        }
        finish(&mut shell.store, blocks, &before);
        assert!(restore(&snapshots::snapshot(&mut shell.store, 1_000)).is_ok_and(|it| it == other.store));
    }
}
