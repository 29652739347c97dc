//! PUBLISH and PUBSUB in scripts.

use quorate_store::subscribers::Kind::{self, Channel, Pattern, ShardChannel};
use quorate_store::subscribers::{Count, Report};

use super::*;
use crate::connections::subscriber_counts::{Receipt, forgetting, reporting};

fn report(node: u16, (series, number): (u64, u64), counts: &[(Kind, &str, u32)]) -> Report {
    let counts =
        counts.iter().map(|&(kind, name, subscribers)| Count { kind, name: name.into(), subscribers });
    Report { node, series, number, counts: counts.collect() }
}

fn call(shell: &mut Shell, command: &str) -> String {
    let words = ["eval", "return redis.pcall(unpack(ARGV))", "0"].into_iter().chain(command.split(' '));
    format_reply(&shell.apply(&Batch::one(&words.collect::<Vec<_>>())))
}

#[test]
fn scripts_count_the_subscribers_of_all_nodes_also_after_a_snapshot() {
    let mut shell = Shell::new();
    shell.apply(&reporting(&report(
        1,
        (7, 0),
        &[(Channel, "ab", 1), (Pattern, "a*", 2), (ShardChannel, "ab", 4)],
    )));
    shell.apply(&reporting(&report(
        2,
        (7, 0),
        &[(Channel, "ab", 8), (Pattern, "a*", 16), (Pattern, "\\a?", 32)],
    )));
    for _ in 0..2 {
        for (command, expected) in [
            ("publish ab m", "59"),
            ("publish a m", "18"),
            ("publish b m", "0"),
            ("spublish ab m", "4"),
            ("pubsub numsub ab b", r#"["ab" 9 "b" 0]"#),
            ("pubsub shardnumsub ab", r#"["ab" 4]"#),
            ("pubsub numpat", "2"),
            ("pubsub channels", r#"["ab"]"#),
            ("pubsub channels b*", "[]"),
            ("pubsub shardchannels *b", r#"["ab"]"#),
        ] {
            assert_eq!(call(&mut shell, command), expected, "{command}");
        }
        let mut restorer = Restorer::new();
        shell.store.begin_snapshot(1);
        while let Some(block) = shell.store.next_snapshot_block() {
            restorer.add_block(&block).unwrap();
        }
        let restored = restorer.finish().unwrap();
        assert_eq!(restored, shell.store);
        shell.store = restored;
    }
}

#[test]
fn late_reports_and_removals_change_nothing() {
    let mut shell = Shell::new();
    let with = |position, count| reporting(&report(1, position, &[(Channel, "c", count)]));
    for (batch, has_receipt, expected) in [
        (with((7, 0), 1), true, "1"),
        (with((7, 1), 2), true, "2"),
        (with((7, 0), 1), true, "2"),
        (with((7, 3), 3), false, "2"),
        (with((8, 0), 4), true, "4"),
        (with((7, 2), 0), false, "4"),
        (forgetting(1, 7), false, "4"),
        (forgetting(1, 8), false, "0"),
        (with((8, 1), 5), false, "0"),
    ] {
        assert_eq!(Receipt::of(&shell.apply(&batch)).is_some(), has_receipt, "{batch:?}");
        assert_eq!(call(&mut shell, "publish c m"), expected, "{batch:?}");
    }
    shell.wait(5);
    let (logged_at, counted_at) = (ClusterTime(shell.clock), Some(ClusterTime(shell.clock - 5)));
    assert_eq!(Receipt::of(&shell.apply(&with((9, 0), 1))), Some(Receipt { logged_at, counted_at }));
    assert_eq!(call(&mut shell, "publish c m"), "1");
    let repeated = Receipt::of(&shell.apply(&with((9, 0), 1)));
    assert_eq!(repeated, Some(Receipt { logged_at, counted_at }), "no subscriber was missed");
}

#[test]
fn beyond_the_limits_no_count_is_too_low() {
    let mut shell = Shell::new();
    let counts =
        [(Channel, "a", 1), (Channel, "b", 3), (Channel, "c", 2), (Pattern, "b*", 1), (Pattern, "*", 1)];
    assert!(shell.store.subscribers_mut().apply(&report(1, (7, 0), &counts), 100));
    assert!(shell.store.subscribers().memory() <= 100);
    assert_eq!(call(&mut shell, "pubsub numsub a b c"), r#"["a" 1 "b" 3 "c" 3]"#);
    assert_eq!(call(&mut shell, "publish b m"), "5");
    assert!(call(&mut shell, "pubsub channels").starts_with("-ERR nothing was done: too many channels"));
    let slow = ["x", "y", "z"].map(|end| format!("*{}{end}", "b".repeat(999)));
    shell.apply(&reporting(&report(1, (8, 0), &slow.each_ref().map(|pattern| (Pattern, &**pattern, 1)))));
    assert_eq!(call(&mut shell, "publish b m"), "0");
    let before = shell.store.interpreter().steps();
    assert_eq!(call(&mut shell, &format!("publish {} m", "b".repeat(60_000))), "2", "one is compared");
    assert!(shell.store.interpreter().steps() - before > 3_000_000);
}

#[test]
fn a_pattern_costs_the_steps_that_its_comparison_has_needed() {
    let (mut shell, pattern) = (Shell::new(), format!("tenant:*:user:{:036}", 1));
    let steps = |shell: &mut Shell| {
        let before = shell.store.interpreter().steps();
        assert_eq!(call(shell, &format!("publish tenant:acme:order:{:036}:paid m", 1)), "0");
        shell.store.interpreter().steps() - before
    };
    let without = steps(&mut shell);
    shell.apply(&reporting(&report(1, (1, 0), &[(Pattern, &pattern, 1)])));
    assert!((5..20).contains(&(steps(&mut shell) - without)));
}

#[test]
fn pubsub_needs_version_8_and_a_permission() {
    let refusal = call(&mut Shell::with_version(ClusterVersion::V7), "pubsub numpat");
    assert_eq!(refusal, "-ERR This Redis command is not allowed from script");
    let mut shell = Shell::new();
    shell.run_script(&[("acl setuser default -pubsub|numpat", "OK")]);
    assert!(call(&mut shell, "pubsub numpat").contains("no permissions"));
    assert_eq!(call(&mut shell, "pubsub numsub"), "[]");
    shell.run_script(&[("eval return(redis.acl_check_cmd('pubsub','numpat')) 0", "nil")]);
}
