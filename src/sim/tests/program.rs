//! The exit codes of `quorate-sim`. Because of this test, `cargo test` also builds that program, which later
//! steps of `./run.py test` use.

#![allow(clippy::disallowed_types, reason = "this test starts a process")]

use std::process::Command;

fn exit_code(words: &[&str]) -> Option<i32> {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-sim")).args(words).output();
    output.expect("the program starts").status.code()
}

#[test]
fn the_exit_code_says_whether_there_was_a_violation() {
    assert_eq!(exit_code(&["--seed", "0", "--events", "500"]), Some(0));
    assert_eq!(exit_code(&["--seed", "0", "--seeds", "100", "--bug", "read-at-follower"]), Some(1));
    assert_eq!(exit_code(&["--bug", "no-such-bug"]), Some(64));
}
