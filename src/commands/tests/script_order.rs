//! The time of scripts, and which scripts stay when their room is full.

use quorate_base::limits::SCRIPTS_BYTES_MAX;
use quorate_store::WallOffset;

use super::*;

const TIME: &str = "local time = redis.call('time') return time[1] * 1000000 + time[2]";

fn run(shell: &mut Shell, words: &[&str]) -> Value {
    shell.execute_batch(&Batch::one(words))
}

fn logged_time(shell: &mut Shell) -> Value {
    run(shell, &["eval", TIME, "0"])
}

#[test]
fn each_call_in_the_log_has_a_later_time_from_version_10_on() {
    for (version, step) in [(ClusterVersion::V9, 0), (ClusterVersion::V10, 1)] {
        let mut shell = Shell::with_version(version);
        for call in 0..2_500 {
            assert_eq!(logged_time(&mut shell), Value::Integer(1_000_000_000 + call * step));
        }

        // The calls are ahead of the clock, and a read is not behind them.
        shell.wait(1);
        let read = run(&mut shell, &["eval_ro", TIME, "0"]);
        assert_eq!(read, Value::Integer(1_000_001_000 + 1_499 * step));

        shell.wait(2);
        assert_eq!(logged_time(&mut shell), Value::Integer(1_000_003_000));
    }
}

#[test]
fn the_time_of_scripts_survives_a_snapshot_and_does_not_delay_expiry() {
    let mut shell = Shell::new();
    shell.run_script(&[("set a 1 px 1", "OK")]);
    (0..2_000).for_each(|_| drop(logged_time(&mut shell)));
    shell.run_script(&[("pttl a", "1")]);

    let mut restorer = Restorer::default();
    shell.store.begin_snapshot(1_000);
    while let Some(block) = shell.store.next_snapshot_block() {
        restorer.add_block(&block).unwrap();
    }
    shell.store = restorer.finish().unwrap();
    assert_eq!(logged_time(&mut shell), Value::Integer(1_000_002_000));
}

#[test]
fn a_corrected_clock_moves_the_time_of_scripts_back() {
    let mut shell = Shell::new();
    logged_time(&mut shell);
    shell.apply(&new_wall_offset(WallOffset { milliseconds: -5_000, is_doubtful: false }));

    assert_eq!(logged_time(&mut shell), Value::Integer(995_000_001));
    assert_eq!(logged_time(&mut shell), Value::Integer(995_000_002));
}

/// A script of 100 kB that returns its number.
fn script(number: usize) -> String {
    format!("return {number} --{}", "x".repeat(100_000))
}

fn is_stored(shell: &Shell, number: usize) -> bool {
    let hash = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, script(number).as_bytes());
    shell.store.scripts().get(hash.as_ref().try_into().unwrap()).is_some()
}

/// The scripts from 0 to 199 were loaded, and the first ones have not fit.
fn full_shell(version: ClusterVersion) -> Shell {
    let mut shell = Shell::with_version(version);
    (0..200).for_each(|number| drop(run(&mut shell, &["script|load", &script(number)])));
    shell
}

#[test]
fn scripts_that_were_just_sent_stay_beside_loaded_ones() {
    for (version, stays) in [(ClusterVersion::V9, false), (ClusterVersion::V10, true)] {
        let mut shell = full_shell(version);
        (200..210).for_each(|number| drop(run(&mut shell, &["eval", &script(number), "0"])));
        run(&mut shell, &["script|load", &script(210)]);

        assert!((200..210).all(|number| is_stored(&shell, number) == stays), "version {version}");
        assert!(shell.store.scripts().usage().1 <= SCRIPTS_BYTES_MAX);
    }
}

#[test]
fn a_script_that_is_sent_again_becomes_the_newest() {
    for (version, stays) in [(ClusterVersion::V9, false), (ClusterVersion::V10, true)] {
        let mut shell = full_shell(version);
        let oldest = (0..200).find(|number| is_stored(&shell, *number)).unwrap();
        run(&mut shell, &["script|load", &script(oldest)]);
        run(&mut shell, &["eval", &script(oldest + 1), "0"]);

        (200..300).for_each(|number| drop(run(&mut shell, &["script|load", &script(number)])));
        assert_eq!([oldest, oldest + 1].map(|number| is_stored(&shell, number)), [stays; 2]);
    }
}

#[test]
fn a_flood_of_eval_leaves_most_of_the_room_to_loaded_scripts() {
    let mut shell = full_shell(ClusterVersion::V10);
    (200..600).for_each(|number| drop(run(&mut shell, &["eval", &script(number), "0"])));

    assert!((76..200).all(|number| is_stored(&shell, number)));
    assert!((560..600).all(|number| is_stored(&shell, number)));
}

#[test]
fn a_script_that_is_called_by_its_hash_outlasts_newer_ones() {
    let mut shell = Shell::new();
    let Value::Bytes(hash) = run(&mut shell, &["script|load", &script(0)]) else { panic!("it is valid") };
    let hash = std::str::from_utf8(&hash).unwrap();

    for number in 1..400 {
        run(&mut shell, &["script|load", &script(number)]);
        assert_eq!(run(&mut shell, &["evalsha", hash, "0"]), Value::Integer(0), "after {number}");
    }
}
