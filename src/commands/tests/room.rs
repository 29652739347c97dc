//! Log entries that need more memory than their room.

use quorate_base::budget::Budget;
use quorate_store::{BlockedId, Database, Keyspace, Room};

use super::scripts::of_words;
use super::snapshots::{restore, snapshot};
use super::*;

const MIB: u64 = 1 << 20;

/// A store whose entries have the smallest shares. `maxmemory` allows 2 MiB of keys, and the machine 4 MiB.
struct SmallMachine {
    store: Store,
    room: Room,
}

impl SmallMachine {
    fn new() -> SmallMachine {
        let room = Room::new(Budget::new(64 * MIB).with_keys(u64::MAX), 2 * MIB, 4 * MIB);
        SmallMachine { store: Store::latest(), room }
    }

    /// Applies an entry. A node that has loaded a snapshot, has another room of its own and uses a job must
    /// get the same result.
    fn apply(&mut self, batch: &Batch) -> Vec<Value> {
        assert!(batch.needs_room(), "{batch:?}");
        let entry = Update::encode_with(ClusterTime(1), None, None, Some(self.room), batch);
        let mut other = restore(&snapshot(&mut self.store, 1 << 16)).expect("it is valid");
        other.replace_room(Room::new(Budget::new(1 << 40), u64::MAX, 1 << 39));
        let results = crate::large::Job::of_entry(&other, batch.commands()).map(crate::large::Job::run);
        *other.precomputed_mut() = results.unwrap_or_default();
        let replies = apply_entry(&mut self.store, &entry);
        assert!(apply_entry(&mut other, &entry) == replies && other.digest() == self.store.digest());
        replies
    }

    fn run(&mut self, words: &[&str]) -> String {
        format_reply(&self.apply(&of_words(words))[0])
    }

    fn eval(&mut self, script: &str) -> String {
        self.run(&["eval", script, "0"])
    }

    fn transaction(&mut self, commands: &Batch) -> String {
        format_reply(&self.apply(&transaction(&[], commands).expect("it is short"))[0])
    }

    /// Applies an entry without a room.
    fn prepare(&mut self, batch: &Batch) -> Vec<Value> {
        apply_entry(&mut self.store, &Update::encode(ClusterTime(1), None, batch))
    }

    fn keys(&self) -> usize {
        self.store.databases().stored().map(|(keys, _)| keys).sum()
    }
}

/// A command `count` times, with its number for each `#`.
fn repeated(count: usize, command: &str) -> Batch {
    let mut batch = Batch::default();
    for number in 0..count {
        batch.append(&parse(&command.replace('#', &number.to_string())).expect("it is valid"));
    }
    batch
}

#[track_caller]
fn assert_oom(reply: &str) {
    assert!(reply.contains("OOM nothing was done"), "{}", &reply[..reply.len().min(200)]);
}

#[test]
fn a_script_that_does_not_fit_is_undone() {
    let mut machine = SmallMachine::new();
    for script in [
        "while true do redis.pcall('rpush', 'l', ('x'):rep(1000)) end",
        "for i = 1, 3 do redis.call('setrange', i, 1e6, 'x') end",
        "#!lua flags=allow-oom\nfor i = 1, 5 do redis.call('setrange', i, 1e6, 'x') end",
        "for i = 1, 100 do redis.call('publish', 'c', ('x'):rep(1e5)) end",
        "for i = 1, 50000 do redis.call('set', i, 1) redis.call('del', i) end",
        "redis.call('set', 'a', 1) return #('x'):rep(2e6)",
        "redis.call('sadd', 'a', 1) redis.call('srandmember', 'a', -100000)",
        &format!("return 1 --{}", "x".repeat(100_000)),
    ] {
        assert_oom(&machine.eval(script));
        assert_eq!(machine.keys(), 0, "{script}");
    }
    assert_eq!(
        machine.eval("#!lua flags=allow-oom\nreturn redis.call('setrange', 'a', 3e6, 'x')"),
        "3000001"
    );
}

#[test]
fn above_the_limit_scripts_can_delete_and_replace_but_not_add() {
    let mut machine = SmallMachine::new();
    machine.prepare(&repeated(60, "setrange k# 100000 x"));
    assert_oom(&machine.eval("redis.call('del', 'missing') return redis.call('zadd', 'z', 1, 'a')"));
    assert_eq!(machine.eval("redis.call('del', 'k0') return redis.call('zadd', 'z', 1, 'a')"), "1");
    let replacing = "for i = 1, 59 do redis.call('set', 'k' .. i, ('y'):rep(90000)) end";
    assert_oom(&machine.eval(replacing));
    assert_eq!(machine.eval("for i = 1, 59 do redis.call('del', 'k' .. i) end"), "nil");
    assert_eq!(machine.keys(), 1);
}

#[test]
fn in_version_7_a_script_that_cannot_be_undone_adds_nothing_above_the_limit() {
    let mut machine = SmallMachine { store: Store::with_version(ClusterVersion::V7), ..SmallMachine::new() };
    machine.prepare(&repeated(30, "setrange k# 100000 x"));
    assert_oom(&machine.eval("redis.call('swapdb', 1, 2) redis.call('set', 'new', 1)"));
    assert_eq!(machine.keys(), 30);
    // Only one node has the empty database 5.
    machine.prepare(&repeated(1, "5> del a"));
    machine.prepare(&repeated(30, "del k#"));
    let script = "redis.call('swapdb', 1, 2) redis.call('select', 5) local name = ('x'):rep(60000) \
                  for i = 1, 100 do redis.call('set', name .. i, 1) redis.call('del', name .. i) end";
    assert_eq!(machine.eval(script), "nil");
}

#[test]
fn only_the_changed_parts_of_a_collection_count_for_its_undo() {
    let mut machine = SmallMachine::new();
    machine.prepare(&repeated(5_000, &format!("rpush l {}", "x".repeat(1_000))));
    let rotating = |count| format!("for i = 1, {count} do redis.call('lset', 'l', i, ('y'):rep(1000)) end");
    assert_eq!(machine.eval(&rotating(10)), "nil");
    assert_oom(&machine.eval(&rotating(4_000)));
}

#[test]
fn a_collection_does_not_count_twice_if_only_its_name_or_expiry_changes() {
    let mut machine = SmallMachine::new();
    machine.prepare(&repeated(5_000, &format!("rpush l {}", "x".repeat(1_000))));
    for line in ["expire l 99", "persist l", "rename l m", "move m 1"] {
        let mut commands = repeated(1, line);
        commands.add(&["get", "none"]);
        assert!(machine.transaction(&commands).ends_with(" nil]"), "{line}");
    }
    let rotating = "for i = 1, 4000 do redis.call('lset', 'l', i, ('y'):rep(1000)) end";
    assert_oom(&machine.eval(&format!("redis.call('select', 1) redis.call('rename', 'm', 'l') {rotating}")));
}

#[test]
fn a_write_with_a_large_reply_has_no_effect_without_a_permit() {
    let mut pipeline = repeated(1, "lrange l 0 -1");
    pipeline.add(&["del", "l"]);
    let [together, pops] =
        [&pipeline, &repeated(30, "lpop l")].map(|it| transaction(&[], it).expect("it is short"));
    let script = of_words(&["eval", "return redis.call('lpop', 'l', 30)", "0"]);
    for batch in [pipeline, together, pops, script, repeated(1, "lpop l 30")] {
        let mut machine = SmallMachine::new();
        machine.room = Room::new(Budget::new(128 * MIB), 64 * MIB, 64 * MIB);
        machine.prepare(&repeated(30, &format!("rpush l {}", "x".repeat(100_000))));
        for (lacks_permit, replies, length) in [(true, 0, 30), (false, batch.len(), 0)] {
            machine.room.lacks_permit = lacks_permit;
            assert_eq!(machine.apply(&batch).len(), replies, "{batch:?}");
            assert_eq!(machine.prepare(&repeated(1, "llen l")), [Value::Integer(length)], "{batch:?}");
        }
    }
}

#[test]
fn the_commands_of_a_pipeline_are_refused_once_the_memory_is_full() {
    for command in ["copy a k#", "bitop not k# a", "setrange k# 999999 x", "setbit k# 7999999 1"] {
        // From version 9 on, the first refusal ends the entry.
        for (version, count) in [(ClusterVersion::V8, 8), (ClusterVersion::V9, 4)] {
            let mut machine = SmallMachine { store: Store::with_version(version), ..SmallMachine::new() };
            machine.prepare(&of_words(&["setrange", "a", "999999", "x"]));

            let replies = machine.apply(&repeated(8, command));
            replies[3..].iter().for_each(|reply| assert_oom(&format_reply(reply)));
            assert_eq!((replies.len(), machine.keys()), (count, 4), "{command}");
            assert_eq!(machine.run(&["setbit", "a", "7", "1"]), "0");
        }
    }
}

#[test]
fn a_transaction_is_undone_as_a_whole() {
    let mut machine = SmallMachine::new();
    machine.prepare(&repeated(1_000, &format!("zadd z # #{}", "x".repeat(400))));
    for command in ["zunionstore k# 1 z", "sort z alpha store k#", "copy z k#", "setrange k# 299999 x"] {
        let reply = machine.transaction(&repeated(12, command));
        assert!(reply.starts_with("-EXECABORT Transaction discarded because of: OOM"), "{command}: {reply}");
        assert_eq!(machine.keys(), 1);
    }
    assert_eq!(machine.transaction(&repeated(3, "zunionstore k 1 z")), "[1000 1000 1000]");
    let mut with_script = of_words(&["eval", "return 1", "0"]);
    with_script.append(&repeated(12, "copy z k#"));
    assert_oom(&machine.transaction(&with_script));
    assert_eq!(machine.keys(), 2);
}

#[test]
fn a_key_counts_once_for_the_size_of_a_union() {
    for (version, reply) in [(ClusterVersion::V7, "-OOM"), (ClusterVersion::V8, "1000")] {
        let mut machine = SmallMachine { store: Store::with_version(version), ..SmallMachine::new() };
        machine.prepare(&repeated(1_000, &format!("zadd z # #{}", "x".repeat(400))));
        let union = repeated(1, &format!("zunionstore k 100{}", " z".repeat(100)));
        assert!(format_reply(&machine.apply(&union)[0]).starts_with(reply), "version {version}");
    }
}

#[test]
fn commands_stop_while_they_build_a_large_result() {
    let mut machine = SmallMachine::new();
    machine.prepare(&repeated(1, "setrange a 99999 x"));
    machine.prepare(&repeated(100, "sadd s #"));
    machine.prepare(&repeated(100, "setrange w# 29999 x"));
    assert_oom(&machine.run(&["sort", "s", "get", "w*", "store", "k"]));
    for read in [format!("mget{}", " a".repeat(30)), "srandmember s -1000000".into()] {
        assert_oom(&machine.transaction(&repeated(1, &read)));
    }
    assert!(machine.transaction(&repeated(30, "get a")).starts_with("-EXECABORT"));
    assert!(machine.apply(&repeated(20, "get a")).len() < 10, "the others are proposed again");
    machine.prepare(&repeated(30, &format!("rpush l {}", "x".repeat(100_000))));
    let Value::Bytes(payload) = machine.prepare(&of_words(&["dump", "l"])).remove(0) else { panic!() };
    machine.prepare(&of_words(&["del", "l"]));
    let restoring = Batch::one(&[&b"restore"[..], b"l", b"0", &payload]);
    assert_oom(&format_reply(&machine.apply(&restoring)[0]));
    // A compressed string of 8 MB. It is damaged, which would only be noticed with memory for it.
    let lengths = [100_000_u32, 8_000_000].map(|length| [&[0x80][..], &length.to_be_bytes()].concat());
    let payload =
        quorate_rdb::encoding::seal([&[0, 0xC3][..], &lengths.concat(), &vec![0; 100_000]].concat(), 10);
    let restoring = Batch::one(&[&b"restore"[..], b"l", b"0", &payload]);
    assert_oom(&format_reply(&machine.apply(&restoring)[0]));
}

#[test]
fn commands_are_refused_if_their_temporary_memory_does_not_fit() {
    let mut machine = SmallMachine::new();
    machine.room = Room::new(Budget::new(64 * MIB).with_keys(u64::MAX), 64 * MIB, 64 * MIB);
    for first in [0, 20_000, 40_000] {
        let members: Vec<String> = (first..first + 20_000).map(|number| number.to_string()).collect();
        machine.prepare(&repeated(1, &format!("sadd s {}", members.join(" "))));
    }
    machine.prepare(&repeated(2, "sadd few #"));
    for write in ["zunionstore k 2 s few", "zdiffstore k 2 s few", "sort s limit 0 1 store k"] {
        assert_oom(&machine.run(&write.split(' ').collect::<Vec<_>>()));
    }
    assert_eq!(machine.run(&["zinterstore", "s2", "2", "s", "few"]), "2");
    assert_eq!(machine.run(&["sunionstore", "k", "s", "few"]), "60000");
    assert_oom(&machine.eval("return redis.call('zintercard', 2, 's', 's')"));
    machine.store.replace_room(machine.room);
    for command in ["sort_ro s limit 0 1", "sort_ro s by w* limit 0 1", "zdiff 2 s s", "zintercard 2 s s"] {
        let batch = repeated(1, command);
        let invocation = batch.commands().next().expect("one command");
        assert_eq!(crate::large::steps(&machine.store, &invocation), 0, "{command}");
        assert_oom(&format_reply(&read(&machine.store, &invocation)));
    }
}

#[test]
fn the_history_of_etcd_stays_within_its_share() {
    let mut machine = SmallMachine::new();
    machine.store.databases_mut().change(Database::ETCD, Keyspace::enable_etcd);
    machine.apply(&repeated(60, &format!("15> set k #{}", "x".repeat(60_000))));
    assert!((3 << 20..=4 << 20).contains(&machine.store.etcd_history_bytes()));
}

#[test]
fn the_state_of_clients_stays_within_its_share() {
    let mut machine = SmallMachine::new();
    let comment = "x".repeat(60_000);
    let [mut scripts, mut libraries, mut waiting] = [(); 3].map(|()| Batch::default());
    for number in 0..30 {
        scripts.append(&of_words(&["script", "load", &format!("return {number} --{comment}")]));
        let code =
            format!("#!lua name=l{number}\nredis.register_function('f{number}', function() end) --{comment}");
        libraries.append(&of_words(&["function", "load", &code]));
        waiting
            .append(&blocking(BlockedId { node: 1, request: number }, &of_words(&["blpop", &comment, "0"])));
    }
    assert_oom(&format_reply(machine.apply(&libraries).last().unwrap()));
    assert!(format_reply(machine.apply(&waiting).last().unwrap()).contains("too many clients wait"));
    assert!(machine.apply(&scripts).iter().all(|reply| matches!(reply, Value::Bytes(_))));
    assert!(machine.store.scripts().usage().1 < 1_100_000);
}

#[test]
fn tokens_stay_within_their_share_unless_it_was_set() {
    let (mut machine, value) = (SmallMachine::new(), "x".repeat(400_000));
    let (command, arguments) = (find_name(b"getset").expect("it is in the table"), [b"a", value.as_bytes()]);
    let is_refused = |machine: &mut SmallMachine, token: u8| {
        let (mut batch, token) = (Batch::default(), [token]);
        let mark = Mark::Token(&token, fingerprint(Database::default(), command, &arguments));
        batch.push_marked(Some(mark), command, &arguments).expect("it is short");
        matches!(&machine.apply(&batch)[0], Value::Error(text) if text.starts_with("TRYAGAIN"))
    };
    assert_eq!(b"abcde".map(|token| is_refused(&mut machine, token)), [false, false, false, false, true]);
    machine.prepare(&Batch::one(&["_config", "once-bytes-max", "2000000"]));
    assert!(!is_refused(&mut machine, b'e'));
}

#[test]
fn a_room_belongs_to_its_entry_only() {
    let (room, batch) = (SmallMachine::new().room, of_words(&["copy", "a", "b"]));
    let attempt = Attempt { node: 1, number: 2 };
    let entry = Update::encode_with(ClusterTime(1), Some(attempt), None, Some(room), &batch);
    let commands = Update::decode(&entry).expect("it was just encoded").commands;
    assert_eq!(
        (commands.room(), Batch::from(commands), Attempt::of_entry(&entry)),
        (room, batch, Some(attempt))
    );
    assert!(!of_words(&["set", "a", "1"]).needs_room());
}

#[test]
fn a_change_of_a_document_that_does_not_fit_is_refused_but_a_full_node_deletes_it() {
    let mut machine = SmallMachine::new();
    let free = 4 << 20;
    machine.room = Room::from_pool(&machine.store, free, free, 4 * MIB);
    let document = format!("[{}0]", "0,".repeat(20_000));
    assert_eq!(machine.run(&["json.set", "d", "$", &document]), "OK");

    assert_oom(&machine.run(&["json.set", "d", "$[*]", &format!("\"{}\"", "x".repeat(1_000))]));
    assert_eq!(machine.run(&["json.set", "d", "$[:1000]", "1"]), "OK");
    assert_eq!(machine.eval("return #redis.call('json.get', 'd')"), document.len().to_string());

    machine.prepare(&of_words(&["json.set", "d", "$", &format!("\"{}\"", "x".repeat(8 << 20))]));
    assert_oom(&machine.run(&["json.strappend", "d", "\"x\""]));
    assert_eq!(machine.run(&["json.del", "d"]), "1");
}
