//! Random requests for all commands of the store, made from the table of commands.
//!
//! `GENERATED_REQUESTS` sets their number, and `GENERATED_SEED` selects other ones.

pub(super) mod recorded;

use std::collections::BTreeSet;
use std::{env, fs};

use quorate_base::prng::Prng;
use quorate_commands::generator;
use quorate_store::{ClusterVersion, Restorer, Store, SupportedVersions, Value};

fn number(variable: &str, default: u64) -> u64 {
    env::var(variable).map_or(default, |text| text.parse().expect("the variable holds a number"))
}

/// The store that a node has after it has loaded a snapshot of this one.
fn restored(store: &mut Store) -> Store {
    let mut restorer = Restorer::default();
    store.begin_snapshot(300);
    while let Some(block) = store.next_snapshot_block() {
        restorer.add_block(&block).expect("the block is valid");
    }
    restorer.finish().expect("the snapshot is complete")
}

#[test]
fn every_command_succeeds_and_has_the_same_results_after_a_snapshot() {
    for version in (ClusterVersion::V6.0..=SupportedVersions::default().latest.0).map(ClusterVersion) {
        let (commands, mut prng) =
            (generator::commands_without_shards(version), Prng::new(number("GENERATED_SEED", 0)));
        let mut never_succeeded: BTreeSet<&str> = commands.iter().map(|command| command.name).collect();
        let [mut running, mut restarted] = [version; 2].map(recorded::new_store);
        let mut lines = String::new();
        for entry in 0..number("GENERATED_REQUESTS", 100_000) {
            let command = generator::choose(&commands, &mut prng);
            let words = generator::request(command, &running, &mut prng);
            let (reply, line) = recorded::execute(&mut running, entry, &words);
            assert_eq!(
                recorded::execute(&mut restarted, entry, &words).1,
                line,
                "version {version}, entry {entry}"
            );
            if !matches!(reply, Value::Error(_)) {
                never_succeeded.remove(command.name);
            }
            if prng.chance(10) {
                restarted = restored(&mut restarted);
            }
            lines += &(line + "\n");
        }
        if let Ok(folder) = env::var("RECORD_REQUESTS") {
            fs::write(format!("{folder}/version-{version}.txt"), lines).expect("the file can be written");
        }
        assert_eq!(never_succeeded, BTreeSet::new(), "version {version}");
    }
}

#[test]
fn version_6_has_the_results_of_build_4b2a43a5() {
    recorded::check(ClusterVersion::V6, include_str!("version-6.txt"));
}

#[test]
fn version_7_has_the_results_of_build_3a6c1e92() {
    recorded::check(ClusterVersion::V7, include_str!("version-7.txt"));
}

/// That build is the last one without version 9.
#[test]
fn version_8_has_the_results_of_build_d268e725() {
    recorded::check(ClusterVersion::V8, include_str!("version-8.txt"));
}

#[test]
fn version_9_has_the_results_of_build_90c9d7b4() {
    recorded::check(ClusterVersion::V9, include_str!("version-9.txt"));
}
