//! A script has the same effect on all nodes, and a stopped one has none. `tests/hostile/scripts.rs` checks
//! the same with random scripts.

use quorate_store::Database;
use quorate_store::etcd::LeaseId;

use super::scripts::of_words;
use super::snapshots::{restore, snapshot};
use super::*;
use crate::etcd::{
    EtcdRequest, Operation, PutRequest, {self},
};

/// Exceeds the limit for steps at once.
const STOP: &str = "table.insert({}, -2000000000, 1)";

impl Shell {
    fn eval(&mut self, script: &str) -> String {
        self.log(&["eval", script, "0"])
    }

    fn eval_as_read(&self, script: &str) -> String {
        let batch = of_words(&["eval_ro", script, "0"]);
        format_reply(&read(&self.store, &batch.commands().next().expect("one command")))
    }

    /// A store in which the key `lock` of the etcd API has a lease of ten seconds.
    fn with_lock() -> Shell {
        let mut shell = Shell::with_scripts();
        let (key, value, lease) = ("lock".into(), Some("owner".into()), Some(LeaseId(7)));
        let put = PutRequest { key, value, lease, keeps_lease: false, prev_kv: false };
        for request in [EtcdRequest::Grant(lease, 10), EtcdRequest::Keys(Operation::Put(put))] {
            let mut batch = Batch::default();
            etcd::command(&request, false, &mut batch).expect("it is short");
            shell.apply(&batch);
        }
        shell
    }

    fn etcd(&self) -> &quorate_store::etcd::EtcdKeys {
        self.store.databases().get(Database::ETCD).etcd().expect("a request has enabled it")
    }
}

#[test]
fn clients_of_the_etcd_api_do_not_notice_a_stopped_script() {
    for commands in [
        "redis.call('set', 'lock', 'thief')",
        "redis.call('del', 'lock')",
        "redis.call('rename', 'lock', 'other')",
        "redis.call('append', 'lock', 'x') redis.call('pexpire', 'lock', 5)",
        "redis.call('del', 'lock') redis.call('rpush', 'lock', 1) redis.call('set', 'new', 1)",
        "redis.call('move', 'lock', 3)",
    ] {
        let mut shell = Shell::with_lock();
        let before = shell.etcd().clone();
        let reply = shell.eval(&format!("redis.call('select', 15) {commands} {STOP}"));
        assert!(reply.starts_with("-ERR nothing was done"), "{reply}");
        assert_eq!(*shell.etcd(), before, "{commands}");
        shell.run_script(&[("15> get lock", "\"owner\"")]);
        shell.wait(10_000);
        shell.run_script(&[("15> dbsize", "0")]);
    }
}

#[test]
fn the_changes_of_a_script_are_one_revision_of_the_etcd_api() {
    let flush = "redis.call('flushdb')";
    for (end, revisions, keys) in [("", 1, 3), (flush, 1, 0), (&format!("{flush} {STOP}"), 0, 1)] {
        let mut shell = Shell::with_lock();
        let before = shell.etcd().revision();
        shell.eval(&format!(
            "redis.call('select', 15) redis.call('set', 'a', 1) redis.call('set', 'b', 1) {end}"
        ));
        assert_eq!((shell.etcd().revision(), shell.etcd().key_count()), (before + revisions, keys), "{end}");
        assert_eq!(restore(&snapshot(&mut shell.store, 100)).as_ref(), Ok(&shell.store));
    }
}

#[test]
fn a_stopped_script_causes_no_keyspace_notifications() {
    let mut shell = Shell::with_scripts();
    let mut settings = *shell.store.databases().settings();
    settings.set("notify-keyspace-events", "KEA").expect("it is valid");
    shell.store.change_settings(settings);
    shell.run_script(&[("set old 1", "OK")]);
    shell.store.set_recorded(true, false);
    shell.eval(&format!("redis.call('set', 'new', 1) redis.call('del', 'old') {STOP}"));
    let mut messages = Vec::new();
    shell.store.take_messages(&mut messages);
    assert_eq!(messages, []);
}

/// A snapshot does not say which empty databases exist.
#[test]
fn no_command_distinguishes_an_empty_database_from_one_that_was_never_used() {
    let words = ["k", "0", "1", "-1", "rev", "-9223372036854775808", "4611686018427387904", "withvalues"];
    let mut prng = quorate_base::prng::Prng::new(1);
    let mut original = Shell::with_scripts();
    original.run_script(&[("set a 1", "OK"), ("3> lpop none", "nil")]);
    let restored = restore(&snapshot(&mut original.store, 100)).expect("it is valid");
    let mut lines = vec!["zrange k 0 -1 rev rev".to_owned()];
    for command in
        COMMANDS.iter().filter(|command| command.uses_store() && !command.flags.has(Flags::INTERNAL))
    {
        for count in
            (0..6).flat_map(|count| [count; 20]).filter(|count| command.accepts(command.name_words() + count))
        {
            let arguments = (0..count).map(|_| format!(" {}", prng.pick(&words)));
            lines.push(command.name.replace('|', " ") + &arguments.collect::<String>());
        }
    }
    for batch in lines.iter().filter_map(|line| parse(&format!("3> {line}")).ok()) {
        let [one, other] = [&original.store, &restored].map(|store| {
            let mut shell = Shell { store: store.clone(), clock: original.clock };
            (shell.apply(&batch), shell.store.digest())
        });
        assert_eq!(one, other, "{:?}", batch.commands().next());
    }
}

#[test]
fn a_script_that_returns_the_error_for_long_replies_is_not_executed_twice() {
    let mut shell = Shell::with_scripts();
    let script =
        "redis.call('incr', 'runs') return redis.error_reply('ERR answer exceeds maximum allowed size')";
    let mut batch = of_words(&["set", "a", "1"]);
    batch.append(&of_words(&["eval", script, "0"]));
    let entry = Update::encode(ClusterTime(shell.clock), None, &batch);
    let (_, rest) = apply_some(&mut shell.store, &Update::decode(&entry).expect("it was just encoded"));
    assert_eq!(rest.count(), 1, "the script is proposed again");
    shell.run_script(&[("get runs", "nil")]);
}

/// Each of these loops would last for hours if it counted only its instructions.
#[test]
fn long_strings_and_large_tables_count_wherever_they_are_used() {
    let mut shell = Shell::with_scripts();
    let values = "local s, t, flags = ('x'):rep(1e6), ('x'):rep(1e6), {} \
                  for i = 1, 4e4 do flags[i] = 'no-writes' end local with_key = {[t] = 1} ";
    let mut steps = |code: &str| {
        let before = shell.store.interpreter().steps();
        assert_eq!(shell.eval(&format!("{values} {code} return 1")), "1", "{code}");
        shell.store.interpreter().steps() - before
    };
    let without = steps("");
    for code in [
        "pcall(assert, false, s)",
        "pcall(cjson.encode_keep_buffer, s)",
        "pcall(function() return _G[s] end)",
        "pcall(struct.unpack, 's', s)",
        "rawequal(s, t)",
        "rawget(with_key, s)",
        "next(with_key, s)",
        "loadstring('', s)",
        "redis.error_reply(s)",
        "redis.acl_check_cmd('get', s)",
        "pcall(redis.register_function, s, type)",
        "pcall(redis.register_function, flags)",
        "pcall(redis.register_function, {flags = flags})",
    ] {
        let counted = steps(code) - without;
        assert!(counted > 10_000, "{code}: {counted} steps");
    }
}

#[test]
fn in_version_5_only_log_entries_change_the_metatable_of_the_globals() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let is_missing = |reply: String| reply.contains("nonexistent global variable");
    assert_eq!(shell.eval_as_read("getmetatable(_G).__index = nil return nothing"), "nil");
    assert!(is_missing(shell.eval("return nothing")));
    // The table survives a garbage collection, but not its script.
    let script =
        "getmetatable(_G).__index = {nothing = 1} local s = ('x'):rep(1000):rep(5000) s = {} return nothing";
    assert_eq!(shell.eval(script), "1");
    assert_eq!(shell.eval("return nothing"), "nil");
    shell.store.activate(ClusterVersion::V6);
    assert!(is_missing(shell.eval("return nothing")));
}

#[test]
fn a_library_with_random_numbers_from_version_5_keeps_its_functions() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let code = "#!lua name=lib\n\
                redis.register_function('f' .. math.random(1e6), function() return math.random(1e6) end)";
    shell.log(&["function", "load", code]);
    shell.store.activate(ClusterVersion::V6);
    let name = shell.store.scripts().libraries()["lib"].functions[0].name.to_string();
    let [first, second] = [(); 2].map(|()| {
        shell.wait(1);
        shell.log(&["fcall", &name, "0"]).parse::<u32>().expect("the function was found")
    });
    assert_ne!(first, second);
}

/// Build 06f8c339 executes no command of a log entry after such a reply, and the leader proposes them again.
#[test]
fn in_version_5_a_status_that_is_too_long_has_the_same_effect_as_before() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let script =
        "redis.call('incr', 'runs') local t = {ok = ('x'):rep(1e6)} for i = 1, 20 do t = {t, t} end return t";
    let mut batch = of_words(&["eval", script, "0"]);
    batch.append(&of_words(&["incr", "runs"]));
    let entry = Update::encode(ClusterTime(shell.clock), None, &batch);
    let (replies, rest) = apply_some(&mut shell.store, &Update::decode(&entry).expect("it was just encoded"));
    assert!(format_reply(&replies[0]).starts_with("-ERR the script was executed"));
    assert_eq!(rest.count(), 1);
    shell.run_script(&[("get runs", "\"1\"")]);
}

#[test]
fn in_version_5_an_error_after_statuses_that_are_too_long_still_undoes_the_script() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    let script = "redis.call('incr', 'runs') local s, t = {big_number = ('x'):rep(1000):rep(40000)}, {} \
                  t[1] = t return {s, s, s, s, t}";
    assert_eq!(shell.eval(script), "-ERR the reply of the script has too many levels");
    shell.run_script(&[("get runs", "nil")]);
}

#[test]
fn a_long_reply_leaves_fewer_steps_for_the_next_script_of_a_transaction() {
    let mut shell = Shell::with_scripts();
    let mut batch = of_words(&["eval", "local t = {} for i = 1, 15 do t = {t, t} end return t", "0"]);
    shell.apply(&Batch::one(&["_config", "script-steps-max", "10000"]));
    assert!(shell.apply(&batch).elements().is_some());
    batch.append(&of_words(&["eval", "return 1", "0"]));
    let reply = format_reply(&shell.apply(&transaction(&[], &batch).expect("it is short")));
    assert!(reply.contains("it needs too many steps"), "{reply}");
}

#[test]
fn stored_scripts_are_compiled_once() {
    let mut shell = Shell::with_scripts();
    for number in 0..4 {
        shell.log(&["script", "load", &format!("return {number} --{}", "x".repeat(1_800_000))]);
    }
    assert_eq!(shell.eval("return 1"), "1");
    assert_eq!(shell.store.interpreter().take().expect("it was used").scripts.len(), 5);
}
