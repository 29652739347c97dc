//! Commands with a token (`ONCE`) under load.

use crate::client::Reply;
use crate::helpers::lines::{both_roles, cluster, run, run_all};
use crate::nodes::wait_until;

/// A pipeline that repeats a command, with each of these numbers as its token.
fn pipeline(tokens: std::ops::Range<i64>, command: &str) -> String {
    tokens.map(|token| format!("ONCE {token} {command}")).collect::<Vec<_>>().join("|")
}

#[test]
fn a_token_outlasts_many_others_large_replies_and_a_snapshot() {
    let mut nodes = cluster("once-many", &["--snapshot-bytes", "1m"]);
    let mut client = nodes.client(nodes.followers()[0]);
    for first in (0..17_000).step_by(1_000) {
        assert_eq!(
            run(&mut client, &pipeline(first..first + 1_000, "INCR n")),
            Reply::Integer(first + 1_000)
        );
    }
    let value = "x".repeat(100_000);
    for token in 0..50 {
        assert!(
            run(&mut client, &format!("SET k {value}|ONCE large{token} GETDEL k")) == Reply::bulk(&value)
        );
    }
    wait_until("all have a snapshot", || {
        (1..=3).all(|id| !nodes.files(id, "snapshots", ".snapshot").is_empty())
    });
    (1..=3).for_each(|id| nodes.kill(id));
    nodes.start_all();
    for id in both_roles(&nodes) {
        assert_eq!(nodes.client(id).run(&["ONCE", "0", "INCR", "n"]), Reply::Integer(1));
        assert!(nodes.client(id).run(&["ONCE", "large0", "GETDEL", "k"]) == Reply::bulk(&value));
    }
}

#[test]
fn a_token_with_another_command_is_an_error() {
    let nodes = cluster("once-other", &[]);
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        assert_eq!(run(&mut client, "ONCE t incrby n 1|ONCE t INCRBY n 1"), Reply::Integer(1));
        for lines in [
            "ONCE t INCRBY n 2",
            "ONCE t DECRBY n 1",
            "SET a 1|ONCE t INCRBY m 1",
            "GET a|ONCE t GET n",
            "SELECT 1|ONCE t INCRBY n 1",
        ] {
            let reply = run(&mut client, lines);
            assert!(reply.is_error("ERR nothing was done: this token was used"), "{lines}: {reply:?}");
        }
        assert_eq!(run(&mut client, "SELECT 0|GET n"), Reply::bulk("1"));
    }
}

#[test]
fn a_pipeline_of_tokens_shares_its_log_entries() {
    let nodes = cluster("once-pipeline", &[]);
    let [leader, follower] = both_roles(&nodes);
    let entries = || nodes.info(leader, "commit").parse::<u64>().expect("a number");
    // The second pipeline repeats half of the first one.
    for (id, tokens) in [(leader, 1..501), (follower, 251..751)] {
        let (before, expected) = (entries(), tokens.clone().map(Reply::Integer).collect::<Vec<_>>());
        assert_eq!(run_all(&mut nodes.client(id), &pipeline(tokens, "INCR n")), expected);
        assert!(entries() - before < 50, "{} entries", entries() - before);
    }
}

#[test]
fn a_full_table_refuses_new_tokens_and_keeps_the_old_ones() {
    let nodes = cluster("once-full", &[]);
    let mut client = nodes.client(nodes.followers()[0]);
    assert_eq!(run(&mut client, "CONFIG SET once-bytes-max 1mb"), Reply::ok());
    run(&mut client, "ONCE old INCR n|SETRANGE k 1048576 x|ONCE large GETDEL k");
    assert!(run(&mut client, "ONCE new INCR n").is_error("TRYAGAIN nothing was done: the tokens"));
    assert_eq!(run(&mut client, "ONCE old INCR n"), Reply::Integer(1));
    assert_eq!(run(&mut client, "CONFIG SET once-bytes-max 2mb|ONCE new INCR n"), Reply::Integer(2));
}
