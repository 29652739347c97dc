//! Streams and their consumer groups. `tests/commands/redis_difference/streams.rs` compares all commands with
//! Redis.

use super::*;

#[test]
fn ids_only_grow() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("xadd s * f v", r#""1000000-0""#),
        ("xadd s * f v", r#""1000000-1""#),
        ("xdel s 1000000-1", "1"),
        ("xadd s * f v", r#""1000000-2""#),
        (
            "xadd s 5-* f v",
            "-ERR The ID specified in XADD is equal or smaller than the target stream top item",
        ),
        ("xtrim s MAXLEN 0", "2"),
        ("type s", "stream"),
        ("xadd s * f v", r#""1000000-3""#),
    ]);
    shell.wait(5);
    shell.run_script(&[("xadd s * f v", r#""1000005-0""#)]);
}

#[test]
fn an_entry_belongs_to_one_consumer_until_another_claims_it() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("xgroup create s g 0 MKSTREAM", "OK"),
        ("xadd s 1-1 f a", r#""1-1""#),
        ("xadd s 1-2 f b", r#""1-2""#),
        ("xreadgroup GROUP g one COUNT 1 STREAMS s >", r#"{"s" [["1-1" ["f" "a"]]]}"#),
        ("xreadgroup GROUP g two STREAMS s >", r#"{"s" [["1-2" ["f" "b"]]]}"#),
        ("xreadgroup GROUP g two STREAMS s >", "nil-array"),
        ("xautoclaim s g two 100 - JUSTID", r#"["0-0" [] []]"#),
    ]);
    shell.wait(100);
    shell.run_script(&[
        ("xautoclaim s g two 100 - JUSTID", r#"["0-0" ["1-1" "1-2"] []]"#),
        ("xpending s g", r#"[2 "1-1" "1-2" [["two" "2"]]]"#),
        ("xack s g 1-1 1-2 1-3", "2"),
        ("xpending s g", "[0 nil nil nil-array]"),
    ]);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn no_entry_is_lost_if_the_reply_has_no_room_for_all_streams() {
    let mut shell = Shell::new();
    let value = "x".repeat(30 << 20);
    for stream in ["a", "b"] {
        shell.run_script(&[(&format!("xgroup create {stream} g 0 MKSTREAM"), "OK")]);
        for id in ["1-0", "2-0"] {
            shell.execute(&format!("xadd {stream} {id} f {value}"));
        }
    }
    let read = Batch::one(&["xreadgroup", "GROUP", "g", "c", "NOACK", "STREAMS", "a", "b", ">", ">"]);
    for stream in ["a", "b"] {
        let reply = format_reply(&shell.apply(&read));
        let start = format!("{{\"{stream}\" [[\"1-0\"");
        assert!(reply.starts_with(&start), "{}", reply.chars().take(100).collect::<String>());
    }
    assert_eq!(shell.apply(&read), Value::NilArray);
}

#[test]
fn a_repeated_id_is_claimed_once() {
    let mut shell = Shell::new();
    shell.run_script(&[
        ("xadd s 1-0 f v", r#""1-0""#),
        ("xgroup create s g 0", "OK"),
        ("xreadgroup GROUP g one STREAMS s >", r#"{"s" [["1-0" ["f" "v"]]]}"#),
    ]);
    shell.wait(1_000);
    shell.run_script(&[
        ("xclaim s g two 500 1-0 1-0 JUSTID", r#"["1-0"]"#),
        ("xclaim s g two 0 1-0 1-0 1-0", r#"[["1-0" ["f" "v"]] ["1-0" ["f" "v"]] ["1-0" ["f" "v"]]]"#),
        ("xpending s g - + 9", r#"[["1-0" "two" 0 4]]"#),
        ("xpending s g - + 9 two x", "-ERR syntax error"),
    ]);
}

#[test]
fn commands_need_cluster_version_5() {
    let version = |command: &str| parse(command).expect("a valid command").version();
    assert_eq!(version("xadd s * f v"), ClusterVersion::V5);
    assert_eq!(version("xread STREAMS s 0"), ClusterVersion::V5);
}

/// A shell with the latest cluster version, and a stream `s` with the entries 1-0 to 4-0 and the group `g`.
fn with_group() -> Shell {
    let mut shell = Shell::new();
    (1..=4).for_each(|id| drop(shell.execute(&format!("xadd s {id} f v"))));
    shell.run_script(&[("xgroup create s g 0", "OK")]);
    shell
}

#[test]
fn released_and_idle_entries_are_claimed_before_new_ones() {
    let mut shell = with_group();
    shell.execute("xreadgroup GROUP g one COUNT 1 STREAMS s >");
    shell.wait(50);
    shell.execute("xreadgroup GROUP g one COUNT 2 STREAMS s >");
    shell.wait(50);
    shell.run_script(&[
        ("xnack s g SILENT IDS 2 3 4", "1"),
        ("xpending s g - + 9", r#"[["1-0" "one" 100 1] ["2-0" "one" 50 1] ["3-0" "" -1 0]]"#),
        (
            "xreadgroup GROUP g two CLAIM 100 STREAMS s >",
            r#"{"s" [["3-0" ["f" "v"] 1000100 0] ["1-0" ["f" "v"] 100 1] ["4-0" ["f" "v"] 0 0]]}"#,
        ),
        ("xgroup delconsumer s g one", "1"),
        ("xreadgroup GROUP g two CLAIM 1 STREAMS s >", "nil-array"),
    ]);
}

#[test]
fn an_empty_read_resets_idle_but_not_inactive() {
    let mut shell = with_group();
    shell.execute("xreadgroup GROUP g one STREAMS s >");
    shell.wait(70);
    shell.run_script(&[
        ("xreadgroup GROUP g one STREAMS s >", "nil-array"),
        ("xinfo consumers s g", r#"[{"name" "one" "pending" 4 "idle" 0 "inactive" 70}]"#),
    ]);
}

#[test]
fn a_message_of_a_producer_is_remembered_for_a_limited_time_and_number() {
    let mut shell = with_group();
    shell.run_script(&[
        ("xcfgset s IDMP-DURATION 2 IDMP-MAXSIZE 2", "OK"),
        ("xadd s IDMP p a * f v", r#""1000000-0""#),
        ("xadd s IDMP p b * f v", r#""1000000-1""#),
        ("xadd s IDMP q a * f v", r#""1000000-2""#),
        ("xadd s IDMP p a * f w", r#""1000000-0""#),
        ("xadd s IDMP p c * f v", r#""1000000-3""#),
        ("xadd s IDMP p a * f v", r#""1000000-4""#),
    ]);
    shell.wait(2_000);
    shell.run_script(&[("xadd s IDMP q a * f v", r#""1000000-2""#)]);
    shell.wait(1);
    shell.run_script(&[("xadd s IDMP q a * f v", r#""1002001-0""#)]);
    let info = format_reply(&shell.execute("xinfo stream s"));
    assert!(
        info.contains(r#""pids-tracked" 1 "iids-tracked" 1 "iids-added" 6 "iids-duplicates" 2"#),
        "{info}"
    );
}

#[test]
fn cluster_version_5_has_none_of_the_newer_options() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let invalid_id = "-ERR Invalid stream ID specified as stream command argument";
    shell.run_script(&[
        ("xgroup create s g 0 MKSTREAM", "OK"),
        ("xadd s ACKED * f v", invalid_id),
        ("xadd s IDMPAUTO p * f v", invalid_id),
        ("xread STREAMS s +", invalid_id),
        ("xtrim s MAXLEN 0 DELREF", "-ERR syntax error"),
        ("xreadgroup GROUP g one CLAIM 0 STREAMS s >", "-ERR syntax error"),
        ("xreadgroup GROUP g one STREAMS s >", "nil-array"),
        ("xinfo consumers s g", "[]"),
    ]);
}

#[test]
fn a_setting_decides_which_entries_are_trimmed_together() {
    for (setting, trimmed) in [("100", "200"), ("7", "287"), ("1", "100"), ("0", "255"), ("1000", "255")] {
        let mut shell = Shell::new();
        shell.apply(&Batch::one(&["_config", "stream-node-max-entries", setting]));
        shell.store = snapshots::restore(&snapshots::snapshot(&mut shell.store, 100)).expect("it is valid");
        (1..=300).for_each(|id| drop(shell.execute(&format!("3> xadd s {id} f v"))));
        shell.run_script(&[("3> xtrim s MAXLEN ~ 10", trimmed)]);
    }
}

#[test]
fn a_group_counts_its_read_entries_from_the_first_one() {
    let mut shell = Shell::new();
    for line in ["xadd s 1 f v", "xadd s 2 f v", "xadd s 3 f v", "xgroup create s g 0"] {
        shell.execute(line);
    }

    for read in 1..=3 {
        shell.execute("xreadgroup GROUP g c COUNT 1 STREAMS s >");
        let groups = format_reply(&shell.execute("xinfo groups s")).replace(['"', ','], "");
        assert!(groups.contains(&format!("entries-read {read} lag {}", 3 - read)), "{groups}");
    }
}
