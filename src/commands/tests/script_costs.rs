//! Scripts pay for the work that they do, whatever the size of their keys and libraries.

use super::snapshots::{restore, snapshot};
use super::*;

impl Shell {
    /// The steps of a command that succeeds.
    fn steps(&mut self, words: &[&str]) -> u64 {
        let before = self.store.interpreter().steps();
        let reply = self.log(words);
        assert!(!reply.starts_with("-ERR"), "{words:?}: {reply}");
        self.store.interpreter().steps() - before
    }

    /// The list `l` and the sorted set `z` have this many numbers, and the bitmap `b` a hundred bytes for
    /// each.
    fn with_values_of(length: usize) -> Shell {
        let mut shell = Shell::with_scripts();
        let fill = "for i = 1, ARGV[1] do redis.call('rpush', 'l', 100000 + i) redis.call('zadd', 'z', i, i) end \
                    redis.call('setbit', 'b', 3, 1) redis.call('setbit', 'b', ARGV[1] * 800, 1)";
        shell.steps(&["eval", fill, "0", &length.to_string()]);
        shell
    }
}

#[test]
fn commands_that_touch_few_elements_cost_the_same_in_a_large_value() {
    let mut shells = [3_000, 30_000].map(Shell::with_values_of);
    for command in [
        "'lpos', 'l', 100005",
        "'lpos', 'l', 'missing', 'maxlen', 10",
        "'lrem', 'l', 1, 100001",
        "'lrem', 'l', 2, redis.call('lset', 'l', 0, 100003) and 100003",
        "'lrem', 'l', -1, redis.call('lindex', 'l', -2)",
        "'linsert', 'l', 'after', 100009, 'new'",
        "'ltrim', 'l', 1, -1",
        "'zremrangebyrank', 'z', 0, 1",
        "'zremrangebyscore', 'z', '-inf', 5",
        "'bitcount', 'b', 0, 9",
        "'bitpos', 'b', 1",
    ] {
        let script = format!("redis.call({command})");
        let [small, large] = shells.each_mut().map(|shell| shell.steps(&["eval", &script, "0"]));
        assert!(small.abs_diff(large) < 10 && large < 2_000, "{command}: {small} and {large} steps");
    }
}

#[test]
fn searches_through_a_whole_value_cost_more_in_a_large_one() {
    let mut shells = [3_000, 30_000].map(Shell::with_values_of);
    for command in [
        "'lpos', 'l', 'missing'",
        "'lrem', 'l', 0, 100001",
        "'lrem', 'l', -1, 100002",
        "'linsert', 'l', 'after', 'missing', 'new'",
        "'bitcount', 'b'",
        "'bitpos', 'b', 1, 1",
        "'del', 'z', 'b'",
    ] {
        let script = format!("redis.call({command})");
        let [small, large] = shells.each_mut().map(|shell| shell.steps(&["eval", &script, "0"]));
        assert!(large > 5 * small, "{command}: {small} and {large} steps");
    }
}

#[test]
fn the_limit_for_steps_is_a_setting_of_the_cluster() {
    let mut shell = Shell::with_scripts();
    let script = ["eval", "for i = 1, 50000 do end return 1", "0"];
    assert_eq!([shell.log_setting("10000"), shell.log_setting("9999")[..4].to_owned()], ["OK", "-ERR"]);
    shell.store = restore(&snapshot(&mut shell.store, 1 << 16)).expect("it was just written");
    assert!(shell.log(&script).contains("too many steps (more than 10000, setting script-steps-max)"));
    shell.log_setting("60000");
    assert_eq!(shell.log(&script), "1");
    assert_eq!(Batch::one(&["_config", "script-steps-max", "60000"]).version(), ClusterVersion::V6);
}
