//! Large commands have the same effect whether a job has executed them or not.

use std::assert_matches;

use quorate_base::limits::LARGE_COMMAND_STEPS;
use quorate_base::lower_limits;
use quorate_store::{Message, WallOffset};

use super::*;
use crate::large;

/// The number of elements of each value: enough for large commands with a tenth of the usual limit.
const ELEMENTS: usize = 6_000;

/// Commands that are large with these values.
const LARGE: &[&str] = &[
    "lpop list 5500",
    "rpop list 99999",
    "lmpop 2 missing list right count 5500",
    "lrange list 0 -1",
    "lpos long none",
    "lrem long 0 e",
    "lrem long -1 none",
    "linsert long before none x",
    "hgetall hash",
    "hkeys hash",
    "hvals hash",
    "smembers set",
    "spop set 2000",
    "spop set 99999",
    "sinter set set",
    "sunion set missing",
    "sdiff set missing",
    "sintercard 2 set set",
    "sinterstore expired set set",
    "sunionstore string set set",
    "sdiffstore expired set set",
    "sdiffstore set set set",
    "zrange sorted 0 -1",
    "zrevrange sorted 0 -1 withscores",
    "zrangebyscore sorted -inf +inf",
    "zrevrangebyscore sorted +inf -inf",
    "zrangebylex equal - +",
    "zrevrangebylex equal + -",
    "zrangestore new sorted 0 999",
    "zremrangebyrank equal 1 -2",
    "zremrangebyscore wide 1 +inf",
    "zremrangebylex equal [1 [5",
    "zmpop 1 sorted max count 900",
    "zpopmin sorted 900",
    "zpopmax sorted 99999",
    "zunion 2 sorted set",
    "zinter 2 sorted set withscores",
    "zdiff 2 sorted missing",
    "zintercard 2 sorted set",
    "zunionstore sorted 2 sorted set weights 2 3",
    "zunionstore new 2 sorted string",
    "zinterstore list 2 sorted set",
    "zdiffstore list 2 sorted set",
    "geosearch sorted fromlonlat -180 -85 byradius 10 km count 5",
    "geosearchstore new sorted frommember 1 byradius 10 km",
    "georadius sorted -180 -85 10 km store new",
    "georadius sorted -180 -85 10 km",
    "georadius_ro sorted -180 -85 10 km count 1",
    "georadiusbymember sorted 1 10 km count 1",
    "georadiusbymember_ro sorted 1 10 km count 1",
    "dump list",
    "sort list desc limit 0 3",
    "sort set store new",
    "sort_ro sorted alpha limit 0 3",
    "xrange stream - +",
    "xrevrange stream + - count 550",
    "xread streams stream 0",
    "json.get document $..n",
    "json.mget document missing $.*",
    "json.resp document $.*",
    "json.type document $.*",
    "json.strlen document $.*",
    "json.arrlen document $.*",
    "json.arrindex document $.* 2",
    "json.objlen document $.*",
    "json.objkeys document $.*",
    "json.set document $..n 2",
    "json.mset new $ 1 document $..n 2",
    "json.merge document $.* {}",
    "json.del document $.*",
    "json.forget document $..n",
    "json.clear document $.*",
    "json.numincrby document $.* 1",
    "json.nummultby document $.* 0.5",
    "json.numpowby document $.* 99",
    "json.toggle document $.*",
    "json.strappend document $.* \"x\"",
    "json.arrappend document $.* 3",
    "json.arrinsert document $.* 0 3",
    "json.arrpop document $.*",
    "json.arrtrim document $.* 1 1",
];

/// Large commands whose replies depend on the log entry. Only as reads they get a job.
const LARGE_READS: &[&str] = &[
    "hrandfield hash 2000",
    "srandmember set -600",
    "zrandmember sorted 2000",
    "xpending stream group - + 99999",
    "xpending stream group idle 0 - + 99999",
    "xinfo stream stream full count 0",
];

/// Commands that touch few elements of large values, or need other keys than they name.
const SMALL: &[&str] = &[
    "lpop list",
    "lrange list -10 -1",
    "lrem long 1 e",
    "lrem long -3 e",
    "linsert long after e x",
    "spop set 999",
    "srandmember set -5",
    "sinter set missing",
    "sunionstore set set missing",
    "zrangebyscore sorted -inf +inf limit 0 10",
    "zremrangebyrank equal 0 -1",
    "zremrangebyrank equal 0 10",
    "zremrangebyscore equal (-1 (1",
    "geosearch sorted fromlonlat 10 10 byradius 10 km",
    "sort list by weight:*",
    "xread streams stream 590",
    "xrange stream - + count 10",
    "hgetall string",
    "zrange sorted a b",
    "json.get document $.n",
    "json.del document",
];

/// Executes a command with these words after its first ones, in several parts.
fn fill(shell: &mut Shell, first: &str, count: usize, words: impl Fn(usize) -> String) {
    for start in (0..count).step_by(20_000) {
        let words: Vec<String> = (start..count.min(start + 20_000)).map(&words).collect();
        assert_matches!(shell.execute(&format!("{first} {}", words.join(" "))), Value::Integer(_));
    }
}

/// A store with large values, which publishes all keyspace notifications.
fn filled() -> Shell {
    let mut shell = Shell::new();
    fill(&mut shell, "rpush list", ELEMENTS, |number| number.to_string());
    fill(&mut shell, "rpush long", 10 * ELEMENTS, |_| "e".into());
    fill(&mut shell, "hset hash", ELEMENTS, |number| format!("{number} v"));
    fill(&mut shell, "sadd set", ELEMENTS, |number| number.to_string());
    fill(&mut shell, "zadd sorted", ELEMENTS, |number| format!("{number} {number}"));
    fill(&mut shell, "zadd equal", 2 * ELEMENTS, |number| format!("0 {number}"));
    fill(&mut shell, "zadd wide", 2 * ELEMENTS, |number| format!("{number} {number}"));
    (1..=600).for_each(|number| drop(shell.execute(&format!("xadd stream {number} f v"))));
    let text = "x".repeat(ELEMENTS);
    shell.execute(&format!(r#"json.set document $ {{"s":"{text}","n":7,"b":true,"a":[1,2],"o":{{"n":1}}}}"#));
    shell.execute("xgroup create stream group 0");
    shell.execute("xreadgroup group group consumer streams stream >");
    shell.run_script(&[("set string s", "OK"), ("set expired e px 5", "OK"), ("expire list 999", "1")]);
    let mut settings = *shell.store.databases().settings();
    settings.set("notify-keyspace-events", "KEA").expect("valid");
    shell.store.change_settings(settings);
    shell.store.set_recorded(true, true);
    // The key `expired` has expired, but is not deleted.
    shell.wait(10);
    shell.execute("set other 0");
    shell
}

fn is_large(store: &Store, batch: &Batch) -> bool {
    large::first_part(store, batch).is_large
}

/// Applies an entry. Returns everything that clients can learn about it.
fn observe(store: &mut Store, stamp: u64, batch: &Batch) -> (Vec<Value>, Vec<Message>, String) {
    let replies = apply_entry(store, &Update::encode(ClusterTime(stamp), None, batch));
    let mut messages = Vec::new();
    store.take_messages(&mut messages);
    (
        replies,
        messages,
        format!("{:?} {} {}", store.take_outdated(), store.digest(), store.databases().memory()),
    )
}

/// Applies `between` and `batch` to two copies of the store. One of them has the results of a job from
/// before. Returns whether these were used.
fn compare(shell: &Shell, between: &Batch, batch: &Batch) -> bool {
    let results = large::Job::of_entry(&shell.store, batch.commands()).expect("it is large").run();
    let (mut plain, mut with_job) = (shell.store.clone(), shell.store.clone());
    for store in [&mut plain, &mut with_job] {
        observe(store, shell.clock, between);
    }
    *with_job.precomputed_mut() = results;
    let [one, other] = [&mut plain, &mut with_job].map(|store| observe(store, shell.clock + 1, batch));
    assert!(one == other, "{batch:?}: {:?} and {:?}", (one.1, one.2), (other.1, other.2));
    with_job.precomputed().is_empty()
}

#[test]
fn jobs_have_the_same_effects_as_the_thread_of_the_node() {
    lower_limits::set(None, Some(LARGE_COMMAND_STEPS / 10));
    let shell = filled();
    let unrelated = parse("set other 1").expect("valid");
    // `replica::large_tests` has the test for KEYS.
    let mut tested = vec!["keys", "ft.search"];
    for command in LARGE {
        let batch = parse(command).expect("valid");
        assert!(is_large(&shell.store, &batch), "{command}");
        assert!(compare(&shell, &unrelated, &batch), "{command}");
        tested.extend(batch.commands().map(|invocation| invocation.command.name));
    }
    for key in ["sorted", "hash", "set", "list"] {
        let Value::Bytes(payload) = shell.read(&format!("dump {key}")) else { panic!("a payload") };
        // A relative time counts from the log entry, not from the job.
        let restore = |payload: &[u8]| Batch::one(&[&b"restore"[..], b"new", b"500", payload]);
        assert!(is_large(&shell.store, &restore(&payload)), "{key}");
        assert!(compare(&shell, &unrelated, &restore(&payload)), "{key}");
        assert!(compare(&shell, &unrelated, &restore(&payload[..payload.len() - 1])), "{key}");
        let mut restored = Shell { store: shell.store.clone(), clock: shell.clock };
        assert_eq!(restored.apply(&restore(&payload)), Value::Okay);
        assert!(restored.read("dump new") == Value::Bytes(payload.clone()), "{key}");
        let asking = Batch::one(&[&b"restore-asking"[..], b"new", b"500", &payload]);
        assert!(key != "set" || compare(&shell, &unrelated, &asking));
        tested.extend(["restore", "restore-asking"]);
    }
    for command in LARGE_READS {
        let batch = parse(command).expect("valid");
        assert!(is_large(&shell.store, &batch), "{command}");
        assert!(large::Job::of_entry(&shell.store, batch.commands()).is_none(), "{command}");
        let invocation = batch.commands().next().expect("one command");
        let result = large::Job::of_read(&shell.store, &invocation).run().remove(0);
        let length = |reply: &Value| reply.elements().expect("a list").len();
        assert_eq!(length(&result.reply), length(&read(&shell.store, &invocation)), "{command}");
        tested.push(invocation.command.name);
    }
    for command in COMMANDS.iter().filter(|command| command.flags.has(Flags::LARGE)) {
        assert!(tested.contains(&command.name), "{} is not tested", command.name);
    }
    for command in SMALL {
        assert!(!is_large(&shell.store, &parse(command).expect("valid")), "{command}");
    }

    let union = parse("sunionstore new set set missing").expect("valid");
    for change in ["srem set 1", "sadd missing x", "set new x", "swapdb 0 1", "flushall", "pexpire set 1"] {
        assert!(!compare(&shell, &parse(change).expect("valid"), &union), "outdated after {change}");
    }
    let offset = crate::new_wall_offset(WallOffset { milliseconds: 5_000, is_doubtful: false });
    assert!(!compare(&shell, &offset, &union), "outdated after a change of the wall clocks");
    let in_transaction = |commands: [&str; 2]| {
        let mut batch = Batch::default();
        commands.iter().for_each(|command| batch.append(&parse(command).expect("valid")));
        transaction(&[], &batch).expect("it is short")
    };
    assert!(compare(&shell, &unrelated, &in_transaction(["lrange list 0 -1", "spop set 2000"])));
    assert!(!compare(&shell, &unrelated, &in_transaction(["sadd set x", "spop set 2000"])));
}
