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
        let fill = "for i = 1, ARGV[1] do redis.call('rpush', 'l', 100000 + i) \
                    redis.call('zadd', 'z', i, i) end \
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

/// A library with this number of functions, besides `f`, which has this code.
fn library(functions: usize, variables: &str, code: &str) -> String {
    format!(
        "#!lua name=lib\n{variables} redis.register_function('f', function() {code} end) \
         for i = 1, {functions} do redis.register_function('g' .. i, function() return i end) end"
    )
}

#[test]
fn a_function_costs_the_same_in_a_large_library() {
    let mut shell = Shell::with_scripts();
    let steps = [10, 1_000].map(|functions| {
        shell.log(&["function", "load", "replace", &library(functions, "", "return 1")]);
        [(); 2].map(|()| shell.steps(&["fcall", "f", "0"]))
    });
    assert_eq!(steps, [[steps[0][0]; 2]; 2]);
    assert_eq!(shell.log(&["fcall", "G777", "0"]), "777");
    assert_eq!(shell.store.interpreter().take_loaded().len(), 1, "the replaced library is not kept");
}

#[test]
fn each_call_finds_the_variables_of_a_library_as_they_were_loaded() {
    let variables = "local n, t, words = 0, {a = 'x'}, ('a b c'):gmatch('%a') \
                     cjson.encode_number_precision(3) \
                     local next_number = coroutine.wrap(function() \
                     for i = 1, 9 do coroutine.yield(i) end end) \
                     next_number() local text = ''";
    // The new values must survive a garbage collection.
    let code = "n = n + 1 t[#t + 1] = {t.a .. n} t.a = nil text = text .. n .. 'y' \
                local json = cjson.encode(1 / 3) cjson.encode_number_precision(5) \
                local word, number = words(), next_number() \
                for i = 1, 100 do local garbage = ('x'):rep(100000) end \
                return {n, #t, t[1][1], text, word, number, json, tostring({})}";
    let mut shell = Shell::with_scripts();
    assert_eq!(shell.log(&["function", "load", &library(3, variables, code)]), "\"lib\"");
    let first = (shell.log(&["fcall", "f", "0"]), shell.steps(&["fcall", "f", "0"]));
    assert!(first.0.starts_with(r#"[1 1 "x1" "1y" "a" 2 "0.333" "table"#), "{first:?}");
    assert_eq!(shell.log(&["fcall", "f", "0"]), first.0);
    // A node that has not loaded the library yet.
    shell.store = restore(&snapshot(&mut shell.store, 1 << 16)).expect("it was just written");
    assert_eq!(shell.steps(&["fcall", "f", "0"]), first.1);
    assert_eq!(shell.log(&["fcall", "f", "0"]), first.0);
}

#[test]
fn changes_of_parts_of_a_long_string_are_undone() {
    let changes = [
        "redis.call('setbit', 's', 9, 0)",
        "redis.call('append', 's', 'more')",
        "redis.call('setrange', 's', 4998, 'across the end')",
        "redis.call('bitfield', 's', 'set', 'u8', 4, 0, 'incrby', 'i64', 39990, 7)",
        "redis.call('pexpire', 's', 77)",
        "redis.call('persist', 's')",
        "for i = 1, 300 do redis.call('setbit', 's', i * 99, i % 2) end",
        "redis.call('set', 's', 'short')",
        "redis.call('del', 's')",
    ];
    let (mut prng, text) = (quorate_base::prng::Prng::new(1), "abcde".repeat(1_000));
    for _ in 0..200 {
        let mut shell = Shell::with_scripts();
        shell.log(&["set", "s", &text, "px", "5000"]);
        let script: Vec<&str> = (0..=prng.place(5)).map(|_| changes[prng.place(changes.len())]).collect();
        let script = script.join(" ") + " return ('x'):rep(1e9)";
        assert!(shell.log(&["eval", &script, "0"]).starts_with("-ERR nothing was done"));
        assert!(shell.execute("get s") == Value::bytes(text.as_bytes()), "{script}");
        shell.run_script(&[("pttl s", "5000")]);
    }
}

#[test]
fn a_new_cluster_version_loads_libraries_again() {
    let mut shell = Shell::with_scripts();
    shell.store = quorate_store::Store::default();
    shell.store.activate(quorate_store::ClusterVersion::V6);
    shell.log(&["function", "load", &library(0, "", "return 1")]);
    assert_eq!(shell.log(&["fcall", "f", "0"]), "1");
    shell.store.activate(quorate_store::ClusterVersion::V7);
    assert_eq!(shell.store.interpreter().take_loaded().len(), 0);
}
