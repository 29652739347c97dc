//! Scripts and functions. Their replies are compared with those of Redis by
//! `tests/commands/redis_difference`.

use quorate_store::{BlockedId, BlockingEvent, UserId};

use super::snapshots::{restore, snapshot};
use super::*;

impl Shell {
    pub(super) fn with_scripts() -> Shell {
        let mut shell = Shell::new();
        // With the default, endless loops would take long.
        assert_eq!(shell.log_setting("20000000"), "OK");
        shell
    }

    /// Sets the limit for the steps of a script.
    pub(super) fn log_setting(&mut self, steps_max: &str) -> String {
        format_reply(&self.apply(&Batch::one(&["_config", "script-steps-max", steps_max])))
    }

    /// Executes a command whose words may contain spaces, through the log.
    pub(super) fn log(&mut self, words: &[&str]) -> String {
        format_reply(&self.apply(&of_words(words)))
    }
}

pub(super) fn of_words(words: &[&str]) -> Batch {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let command = find(&words).expect("a valid command");
    let mut batch = Batch::default();
    batch.push(command, command.arguments(&words)).expect("it is short");
    batch
}

const WRITE_AND_FAIL: &str = "redis.call('set', 'a', 'new') redis.call('del', 'b') redis.call('incr', 'n') \
                              redis.call('rpush', 'l', 'x') redis.call('publish', 'c', 'm') ";

#[test]
fn slow_functions_and_commands_count_many_steps() {
    let mut shell = Shell::with_scripts();
    let members = "local m = {} for i = 1, 2000 do m[i] = 'm' .. i end ";
    shell.log(&["eval", "for i = 1, 2000 do redis.call('zadd', 'z', i, i) end", "0"]);
    let mut steps = |code: &str| {
        let before = shell.store.interpreter().steps();
        assert_eq!(shell.log(&["eval", &format!("{members} {code} return 1"), "0"]), "1", "{code}");
        shell.store.interpreter().steps() - before
    };
    let without = steps("");
    // A step stands for ten nanoseconds. With far too few, a loop would last until the leader is replaced.
    for (code, at_least) in [
        ("tostring(0.1)", 100),
        ("local text = 0.1 .. ''", 100),
        ("string.len(0.1)", 100),
        ("table.concat({0.1})", 100),
        ("cjson.encode(0.1)", 100),
        ("redis.sha1hex('')", 100),
        ("redis.call('pfadd', 'h', 'a')", 5_000),
        ("redis.call('pfcount', 'h')", 5_000),
        ("redis.call('sadd', 's', unpack(m))", 30_000),
        ("redis.call('zrangestore', 'range', 'z', 0, -1)", 100_000),
        ("redis.call('zintercard', 2, 'z', 'z')", 100_000),
        ("redis.call('setrange', 'long', 1000000, 'x')", 30_000),
        ("redis.call('copy', 'long', 'copy')", 30_000),
        ("redis.call('copy', 'long', 'copy', 'replace')", 30_000),
    ] {
        let counted = steps(code) - without;
        assert!(counted >= at_least, "{code}: {counted} steps");
    }
}

#[test]
fn a_script_that_exceeds_a_limit_leaves_nothing_behind() {
    for (rest, reason) in [
        ("while true do end", "too many steps"),
        (
            "redis.call('sadd', 's', 1) redis.call('srandmember', 's', '-9223372036854775807')",
            "too many steps",
        ),
        ("local s = 'x' while true do s = s .. s end", "too much memory"),
    ] {
        let mut shell = Shell::with_scripts();
        shell.store.set_recorded(true, false);
        shell.run_script(&[("set a old PX 5000", "OK"), ("set b 1", "OK"), ("rpush l 1 2", "2")]);
        shell.send_blocked(7, "blpop waiting 0");
        let reply =
            shell.log(&["eval", &format!("{WRITE_AND_FAIL} redis.call('rpush', 'waiting', 1) {rest}"), "0"]);
        assert!(reply.starts_with("-ERR nothing was done") && reply.contains(reason), "{reply}");
        shell.run_script(&[
            ("get a", "\"old\""),
            ("pttl a", "5000"),
            ("get b", "\"1\""),
            ("exists n waiting", "0"),
            ("lrange l 0 -1", "[\"1\" \"2\"]"),
        ]);
        let mut messages = Vec::new();
        shell.store.take_messages(&mut messages);
        assert_eq!(messages, []);
        assert_eq!(shell.store.blocked().len(), 1, "the client still waits");
        assert_eq!(
            shell.store.databases().memory(),
            Shell::memory_of(&["set a old PX 5000", "set b 1", "rpush l 1 2"])
        );
    }
}

impl Shell {
    /// The memory that the keys need after these commands.
    fn memory_of(commands: &[&str]) -> usize {
        let mut shell = Shell::with_scripts();
        commands.iter().for_each(|command| drop(shell.execute(command)));
        shell.store.databases().memory()
    }

    fn send_blocked(&mut self, request: u64, command: &str) {
        self.apply(&blocking(BlockedId { node: 1, request }, &parse(command).expect("a valid command")));
    }
}

#[test]
fn after_another_error_the_earlier_commands_have_taken_effect() {
    let mut shell = Shell::with_scripts();
    let reply = shell.log(&["eval", &format!("{WRITE_AND_FAIL} error('boom')"), "0"]);
    assert!(reply.starts_with("-ERR user_script:1: boom"), "{reply}");
    shell.run_script(&[("get a", "\"new\""), ("get n", "\"1\""), ("llen l", "1")]);
}

#[test]
fn a_script_serves_clients_that_wait() {
    let mut shell = Shell::with_scripts();
    shell.send_blocked(1, "blpop a 0");
    shell.send_blocked(2, "bzpopmin z 0");
    shell.log(&["eval", "redis.call('zadd', 'z', 1, 'm') redis.call('rpush', 'a', 'x', 'y')", "0"]);
    let served = shell.store.blocked_mut().take_events().into_iter().map(|(id, event)| match event {
        BlockingEvent::Served(value) => format!("{}: {}", id.request, format_reply(&value)),
        other => format!("{other:?}"),
    });
    assert_eq!(served.collect::<Vec<_>>(), ["2: [\"z\" \"m\" 1]", "1: [\"a\" \"x\"]"]);
    shell.run_script(&[("lrange a 0 -1", "[\"y\"]"), ("exists z", "0")]);
}

#[test]
fn a_transaction_with_a_stopped_script_serves_clients_unless_it_is_undone() {
    for (version, waiting) in [(ClusterVersion::V7, 0), (ClusterVersion::V8, 1)] {
        let mut shell = Shell::with_version(version);
        shell.send_blocked(1, "blpop a 0");
        let mut batch = of_words(&["rpush", "a", "x"]);
        batch.append(&of_words(&["eval", "redis.call('set', 'b', 1) string.rep('x', 1e9)", "0"]));
        let reply = format_reply(&shell.apply(&transaction(&[], &batch).expect("it is short")));
        assert!(reply.contains("nothing was done"), "{reply}");
        assert_eq!(shell.store.blocked().len(), waiting);
    }
}

#[test]
fn the_permissions_of_the_user_apply_to_each_command() {
    let mut shell = Shell::with_scripts();
    shell.run_script(&[("acl setuser alice on nopass ~a* +eval +get +set", "OK"), ("set b secret", "OK")]);
    let created = shell.store.users().get("alice").expect("it exists").created;
    let mut run = |script: &str| {
        let mut batch = Batch::default();
        batch.set_user(Some(UserId { name: "alice", created }));
        batch.add(&["eval", script, "0"]);
        format_reply(&shell.apply(&batch))
    };
    assert_eq!(run("return redis.call('set', 'a', 1)"), "OK");
    let (command, key) = ("has no permissions to run the 'del' command", "No permissions to access a key");
    for (denied, reason) in [
        ("redis.call('get', 'b')", key),
        ("redis.call('get', 'to run the')", key),
        ("redis.call('del', 'a')", command),
        ("redis.pcall('set', 'b', 1)", key),
    ] {
        let reply = run(&format!("return {denied}"));
        assert!(
            reply.starts_with("-ERR ACL failure in script: ") && reply.contains(reason),
            "{denied}: {reply}"
        );
    }
    shell.run_script(&[("get b", "\"secret\"")]);
}

#[test]
fn a_script_that_only_reads_needs_no_log_entry() {
    let mut shell = Shell::with_scripts();
    let unlogged = |shell: &Shell, words: &[&str]| {
        let replies = replies_without_change(&shell.store, &of_words(words));
        replies.iter().map(format_reply).collect::<Vec<_>>()
    };
    let read = ["eval", "return redis.call('get', KEYS[1])", "1", "a"];
    assert_eq!(unlogged(&shell, &read), [""; 0], "the script must be stored first");
    shell.log(&["set", "a", "1"]);
    assert_eq!(shell.log(&read), "\"1\"");
    assert_eq!(unlogged(&shell, &read), ["\"1\""]);
    let write = ["eval", "if redis.call('get', 'a') == '2' then redis.call('del', 'a') end return 7", "0"];
    assert_eq!(shell.log(&write), "7");
    assert_eq!(unlogged(&shell, &write), ["7"], "it has not written yet");
    shell.log(&["set", "a", "2"]);
    let before = shell.store.digest();
    assert_eq!(unlogged(&shell, &write), [""; 0]);
    assert_eq!(shell.store.digest(), before, "the attempt has changed nothing");
    assert!(!may_only_read(&shell.store, &of_words(&write)), "now the leader knows that it writes");
    assert_eq!(shell.log(&write), "7");
    shell.run_script(&[("exists a", "0")]);
}

/// A node removes its compiled scripts when they have become too large.
#[test]
fn long_scripts_that_are_not_stored_have_a_result() {
    let shell = Shell::with_scripts();
    for number in 0..12 {
        let text = format!("return {number} --{}", "x".repeat(900_000));
        let batch = of_words(&["eval_ro", &text, "0"]);
        let reply = read(&shell.store, &batch.commands().next().expect("one command"));
        assert_eq!(format_reply(&reply), number.to_string());
    }
}

#[test]
fn a_script_may_not_use_more_memory_while_the_limit_is_exceeded() {
    let mut shell = Shell::with_scripts();
    shell.run_script(&[("set a 1", "OK")]);
    for (script, expected) in [
        ("return redis.call('get', 'a')", "\"1\""),
        ("return redis.pcall('set', 'b', 1).err:sub(1, 23)", "\"OOM command not allowed\""),
        ("return redis.call('del', 'a')", "1"),
        ("#!lua flags=allow-oom\nreturn redis.call('set', 'c', 1)", "OK"),
    ] {
        let batch = without_growth(&of_words(&["eval", script, "0"]));
        // The leader encodes the batch for the log, or for another node.
        let batch = Batch::try_from(batch.as_bytes().to_vec()).expect("it is valid");
        assert_eq!(format_reply(&shell.apply(&batch)), expected, "{script}");
    }
    // A job that was taken from one queue is not lost.
    shell.run_script(&[("rpush q1 job", "1")]);
    let moves = "local job = redis.call('rpop', 'q1'); redis.call('lpush', 'q2', job); return job";
    assert_eq!(format_reply(&shell.apply(&without_growth(&of_words(&["eval", moves, "0"])))), "\"job\"");
    shell.run_script(&[("exists q1", "0"), ("lrange q2 0 -1", "[\"job\"]")]);
    let refused = without_growth(&of_words(&["eval", "#!lua\nreturn 1", "0"]));
    assert!(format_reply(&shell.apply(&refused)).starts_with("-OOM allow-oom flag is not set"));
}

#[test]
fn scripts_may_be_saved_by_windows_editors() {
    let mut shell = Shell::with_scripts();
    assert_eq!(shell.log(&["eval", "\u{feff}return 1\r\n", "0"]), "1");
    let write = "\u{feff}#!lua flags=no-writes\r\nreturn redis.call('incr', 'n')\r\n";
    let reply = shell.log(&["eval", write, "0"]);
    assert!(reply.contains("not allowed from read-only scripts"), "{reply}");
    let library = "\u{feff}#!lua name=lib\r\nredis.register_function('f', function() return 2 end)\r\n";
    shell.log(&["function", "load", library]);
    assert_eq!(shell.log(&["fcall", "f", "0"]), "2");
    let exported = &shell.store.scripts().libraries()["lib"].code;
    assert!(exported.starts_with(b"#!lua"), "Redis would not load it");
    let utf16 = b"\xff\xfe#\0!\0".as_slice();
    for words in [&[b"eval", utf16, b"0"][..], &[b"function|load", utf16]] {
        let reply = format_reply(&shell.apply(&Batch::one(words)));
        assert!(reply.contains("encoded in UTF-16"), "{reply}");
    }
}

#[test]
fn commands_do_not_wait_in_scripts_and_cluster_version_5_refuses_them() {
    for (call, reply, old_error) in [
        ("'XREAD', 'BLOCK', 0, 'STREAMS', 's', 0", "nil", "-ERR XREAD command is not allowed with BLOCK"),
        ("'BLPOP', 'l', 0", "nil", "-ERR This Redis command is not allowed from script"),
        ("'WAIT', 1, 0", "0", "-ERR This Redis command is not allowed from script"),
        ("'WAITAOF', 0, 1, 0", "[0 0]", "-ERR Unknown Redis command called from script"),
    ] {
        let (script, mut old) =
            (format!("return redis.call({call})"), Shell::with_version(ClusterVersion::V5));
        assert_eq!(Shell::with_scripts().log(&["eval", &script, "0"]), reply);
        assert!(old.log(&["eval", &script, "0"]).starts_with(old_error), "{call}");
    }
}

#[test]
fn what_scripts_may_not_do_is_refused() {
    let mut shell = Shell::with_scripts();
    let library = "#!lua name=lib\nredis.pcall('incr', 'n')";
    let reply = shell.log(&["function", "load", library]);
    assert!(reply.contains("nonexistent global variable 'pcall'"), "{reply}");
    shell.run_script(&[("exists n", "0")]);
    let command = find(&[b"eval_ro".as_slice(), b"return 1", b"0"]).expect("it exists");
    assert!(!command.categories().has(Categories::READ), "a user with +@read may not call scripts");
}

#[test]
fn loaded_scripts_and_functions_are_in_snapshots() {
    let mut shell = Shell::with_scripts();
    let hash = shell.log(&["script", "load", "return 'loaded'"]).replace('"', "");
    let library = "#!lua name=lib\nredis.register_function('f', function(keys, args) return args[1] end)";
    assert_eq!(shell.log(&["function", "load", library]), "\"lib\"");
    let blocks = snapshot(&mut shell.store, 100);
    let mut restored = Shell { store: restore(&blocks).expect("it is valid"), clock: shell.clock };
    assert_eq!(restored.store, shell.store);
    for shell in [&mut shell, &mut restored] {
        assert_eq!(shell.log(&["evalsha", &hash, "0"]), "\"loaded\"");
        assert_eq!(shell.log(&["fcall", "f", "0", "x"]), "\"x\"");
    }
    assert_eq!(restored.store, shell.store);
    shell.run_script(&[("script flush", "OK"), ("function flush", "OK")]);
    assert!(shell.log(&["evalsha", &hash, "0"]).starts_with("-NOSCRIPT"));
    assert_eq!(shell.log(&["fcall", "f", "0", "x"]), "-ERR Function not found");
}

#[test]
fn functions_are_dumped_and_restored() {
    let mut shell = Shell::with_scripts();
    let library = |name: &str| {
        format!("#!lua name={name}\nredis.register_function('{name}', function() return '{name}' end)")
    };
    ["a", "b"].iter().for_each(|name| drop(shell.log(&["function", "load", &library(name)])));
    let Value::Bytes(payload) =
        read(&shell.store, &of_words(&["function", "dump"]).commands().next().expect("one command"))
    else {
        panic!("a payload is a string")
    };
    let mut restore = |policy: &str| {
        let mut batch = Batch::default();
        batch.add(&[b"function|restore", &payload[..], policy.as_bytes()]);
        format_reply(&shell.apply(&batch))
    };
    assert_eq!(restore("append"), "-ERR Library a already exists");
    assert_eq!(restore("replace"), "OK");
    assert_eq!(restore("flush"), "OK");
    assert_eq!(shell.log(&["fcall", "b", "0"]), "\"b\"");
}

/// Everything that a script can observe must be equal on all nodes, and differ between log entries where that
/// is useful.
#[test]
fn all_nodes_get_the_same_results() {
    let script = "local t = {} for i = 1, 20 do t['k' .. i] = i t[{}] = i end local order = {} \
                  for k in pairs(t) do order[#order + 1] = tostring(k) end \
                  return {table.concat(order, ','), math.random(1, 1e9), redis.call('time'), tostring({}), \
                  redis.call('spop', 's', 3), collectgarbage('count'), tostring(PLACE)}";
    let run = |earlier: &[&str]| {
        let mut shell = Shell::with_scripts();
        shell.run_script(&[("sadd s 1 2 3 4 5 6 7 8 9", "9")]);
        // Scripts that this node has executed as reads, or compiled before, must make no difference.
        for script in earlier {
            let batch = of_words(&["eval_ro", script, "0"]);
            read(&shell.store, &batch.commands().next().expect("one command"));
        }
        let first = shell.log(&["eval", &script.replace("PLACE", "1"), "0"]);
        (first, shell.log(&["eval", &script.replace("PLACE", "2"), "0"]))
    };
    let (first, second) = run(&[]);
    assert_eq!(
        run(&["return 1", "local t = {} for i = 1, 1e4 do t[i] = {} end return #t"]),
        (first.clone(), second.clone())
    );
    assert_ne!(first, second, "random numbers differ");
}

/// A node that has compiled a text as a library must reject it as a script, like all other nodes.
#[test]
fn a_library_is_no_script() {
    let mut shell = Shell::with_scripts();
    let text = "#!lua name=lib\nreturn redis.call('incr', 'n')";
    assert!(shell.log(&["function", "load", text]).starts_with("-ERR Error registering functions"));
    for words in [&["eval", text, "0"][..], &["script", "load", text]] {
        assert_eq!(shell.log(words), "-ERR Unknown lua shebang option: name=lib");
    }
}

/// A pipeline of long scripts is divided among log entries, and the scripts of a transaction have a common
/// limit.
#[test]
fn long_scripts_do_not_add_up() {
    let mut shell = Shell::with_scripts();
    let script = "for i = 1, 5e6 do end return 1";
    let mut batch = Batch::default();
    (0..4).for_each(|_| batch.add(&["eval", script, "0"]));
    let entry = Update::encode(ClusterTime(shell.clock), None, &batch);
    let (replies, rest) = apply_some(&mut shell.store, &Update::decode(&entry).expect("it was just encoded"));
    assert_eq!((replies, rest.count()), (vec![Value::Integer(1)], 3));
    let [three, four] = [3, 4].map(|count| {
        format_reply(&shell.apply(&transaction(&[], &batch.first(count)).expect("it is short")))
    });
    assert_eq!(three, "[1 1 1]");
    assert!(four.starts_with("-EXECABORT") && four.contains("too many steps"), "{four}");
}

#[test]
fn a_reply_has_a_limited_number_of_levels_and_parts() {
    let mut shell = Shell::with_scripts();
    for (script, error) in [
        (
            "local t = {} for i = 1, 32 do t = {t} end return t",
            "-ERR the reply of the script has too many levels",
        ),
        (
            "local t = {} t[1] = t return t",
            &format!("{}-ERR reached lua stack limit{}", "[".repeat(32), "]".repeat(32)),
        ),
        (
            "local t = {1} for i = 1, 30 do t = {t, t} end return t",
            "-ERR answer exceeds maximum allowed size",
        ),
    ] {
        assert_eq!(shell.log(&["eval", script, "0"]), error, "{script}");
    }
}

#[test]
fn empty_json_arrays_remain_arrays_on_request_from_version_7_on() {
    let script = "cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{},[1]]'))";
    let marked = "return cjson.encode(setmetatable({}, {__is_cjson_array = true}))";
    let mut shell = Shell::with_version(ClusterVersion::V6);
    assert!(shell.log(&["eval", script, "0"]).contains("decode_array_with_array_mt"));
    assert_eq!(shell.log(&["eval", marked, "0"]), "\"{}\"");
    shell.apply(&new_version(ClusterVersion::V7));
    assert_eq!(shell.log(&["eval", script, "0"]), "\"[[],{},[1]]\"");
    assert_eq!(shell.log(&["eval", marked, "0"]), "\"[]\"");
    assert_eq!(shell.log(&["eval", "return cjson.encode(cjson.decode('[]'))", "0"]), "\"{}\"");
}
