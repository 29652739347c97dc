//! Each limit that a command can reach, at each position of a transaction, a script and a pipeline.
//!
//! The other commands each increment a counter, so the data shows which of them have taken effect.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_base::limits::{
    JSON_PATH_BYTES_MAX, JSON_PATH_DEPTH_MAX, JSON_REGEX_SIZE_MAX, KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX,
    PATTERN_BYTES_MAX, RESP_ARGUMENTS_MAX, SCRIPT_BYTES_MAX, TOKEN_BYTES_MAX, TRANSACTION_COMMANDS_MAX,
    VALUE_BYTES_MAX,
};
use quorate_wire::resp::errors::AFTER_REFUSAL;

use crate::client::{Client, Reply, command};
use crate::helpers::lines::{both_roles, cluster, run, run_all};
use crate::nodes::{Nodes, heavy_test, wait_until};

type Words = Vec<String>;

const COUNTERS: [&str; 2] = ["first", "second"];

/// The rows of limits.md that are not in [`limits`].
const OTHER_ROWS: [&str; 8] = [
    // Redis has the same limits, and its transactions continue after the error.
    "databases",
    "levels of a [JSON document](json.md)",
    // Neither a transaction nor a script can have a token; see `once.rs`.
    "tokens and replies of `ONCE`",
    // No command fails at this limit; see `scripts.rs`.
    "stored scripts",
    // The crate for search tests these.
    "search indexes and queries",
    // These have tests of their own below.
    "argument that disconnects the client",
    "arguments of a command",
    "commands and arguments of a transaction",
];

/// A command that exceeds a limit.
struct Limit {
    /// The row in limits.md, or the column of the table in memory.md.
    row: &'static str,
    words: Words,
}

fn words(line: &str) -> Words {
    line.split(' ').map(str::to_owned).collect()
}

fn eval(script: &str) -> Words {
    ["eval", script, "0"].map(str::to_owned).to_vec()
}

/// The limits of a node with the keys `string` and `list`, of 1 MB and 30 MB. A small node has 96 MiB.
fn limits(is_small: bool) -> Vec<Limit> {
    let (long, line) = (|bytes: usize| "x".repeat(bytes), |text: String| words(&text));
    let rules: String = (0..1_200).map(|number| format!(" ~{number:01000}")).collect();
    let mut all = vec![
        ("key", line(format!("get {}", long(KEY_BYTES_MAX + 1)))),
        ("key", line(format!("set {} 1", long(KEY_BYTES_MAX + 1)))),
        ("key", line(format!("publish {} 1", long(KEY_BYTES_MAX + 1)))),
        ("value", line(format!("setrange string {VALUE_BYTES_MAX} x"))),
        ("value", line(format!("setbit string {} 1", 8 * VALUE_BYTES_MAX))),
        ("value", line(format!("bitfield string set u8 #{VALUE_BYTES_MAX} 1"))),
        ("value", line(format!("set new {}", long(4 << 20)))),
        ("value", words("lcs string string")),
        ("request or transaction", line(format!("rpush new{}", format!(" {}", long(1 << 20)).repeat(21)))),
        (
            "keys of `WATCH`, or of a command that combines values or waits",
            line(format!("sunion{}", " none".repeat(KEYS_PER_COMMAND_MAX + 1))),
        ),
        ("reply", words("srandmember set -100000000")),
        ("pattern of `KEYS` and `SCAN`", line(format!("scan 0 match {}", long(PATTERN_BYTES_MAX + 1)))),
        ("token of `ONCE`", line(format!("once {} incr new", long(TOKEN_BYTES_MAX + 1)))),
        ("steps of a script", eval("redis.call('flushall') while true do end")),
        ("levels of tables in its reply", eval("local t = {} for i = 1, 40 do t = {t} end return t")),
        ("length of a script or library", eval(&format!("--{}", long(SCRIPT_BYTES_MAX)))),
        ("one script", eval("redis.call('del', 'list') return #('x'):rep(2e8)")),
        ("rules of all users", line(format!("acl setuser new{rules}"))),
    ];
    all.extend(json_limits().map(|(row, text)| (row, line(text))));
    if is_small {
        all.extend([
            ("keys", words("setrange new 60000000 x")),
            ("keys", eval("for i = 1, 3 do redis.call('copy', 'list', i) end")),
            ("one write", line(format!("rpush new{}", format!(" {}", long(1 << 20)).repeat(12)))),
            ("one reply", words("lrange list 0 -1")),
            ("one reply", words("lpop list 30")),
            ("one reply", line(format!("mget{}", " string".repeat(30)))),
        ]);
    }
    all.into_iter().map(|(row, words)| Limit { row, words }).collect()
}

/// The limits of the commands for the key `document`.
fn json_limits() -> [(&'static str, String); 8] {
    let [opening, closing] = ["(", ")"].map(|it| it.repeat(JSON_PATH_DEPTH_MAX));
    let long_name = "x".repeat(JSON_PATH_BYTES_MAX - 10);
    let exploding = format!("$.deep{}", "[0,0]".repeat(40));
    [
        ("JSON path", format!("json.del document $.{long_name}.{long_name}")),
        ("JSON path", format!("json.get document $[?{opening}@{closing}]")),
        ("regular expression in it", format!("json.del document $[?@=~'x{{{JSON_REGEX_SIZE_MAX}}}']")),
        ("steps of a JSON command", format!("json.clear document {exploding}")),
        ("steps of a JSON command", format!("json.type document {exploding}")),
        (
            "memory of a JSON command",
            format!("json.mset{}", format!(" document $.no.{long_name} 1").repeat(70)),
        ),
        ("value", format!("json.set document $.many[*] \"{}\"", "x".repeat(1 << 20))),
        ("reply", "json.resp document".into()),
    ]
}

/// The text of the key `document`.
fn document() -> String {
    let deep = format!("{}{}", "[".repeat(50), "]".repeat(50));
    format!(r#"{{"name":"x","deep":{deep},"many":[0{}]}}"#, ",0".repeat(64))
}

/// Sends commands together, and returns their replies.
fn pipeline(client: &mut Client, commands: &[Words]) -> Vec<Reply> {
    client.send(&commands.iter().map(|words| command(words)).collect::<Vec<_>>().concat()).unwrap();
    commands.iter().map(|_| client.read_reply().unwrap()).collect()
}

/// The reply to EXEC.
fn transaction(client: &mut Client, commands: &[Words]) -> Reply {
    pipeline(client, &[&[words("multi")], commands, &[words("exec")]].concat()).pop().unwrap()
}

/// The increments of the counters, with other commands before the one at this position.
fn among_increments(position: usize, others: &[Words]) -> Vec<Words> {
    let increments = COUNTERS.map(|key| words(&format!("incr {key}")));
    [&increments[..position], others, &increments[position..]].concat()
}

/// A script that does the same. `None` if scripts cannot call the command.
fn script(position: usize, limit: &Limit, call: &str) -> Option<Words> {
    let mut lines = COUNTERS.map(|key| format!("redis.call('incr', '{key}')")).to_vec();
    let (line, arguments) = match &*limit.words[0] {
        // Lua passes at most 8,000 values.
        "acl" | "once" | "sunion" => return None,
        "eval" => (format!("result = (function() {}\nend)()", limit.words[1]), &[][..]),
        _ => (format!("{call}unpack(ARGV))"), &limit.words[..]),
    };
    lines.insert(position, line);
    Some([&eval(&format!("local result {} return result", lines.join(" "))), arguments].concat())
}

/// Checks that both counters have this value, and that nothing else has changed. Resets the counters.
#[track_caller]
fn check_data(client: &mut Client, count: i64, case: &str) {
    let lines =
        ["incrby first 0", "incrby second 0", "del first second", "dbsize", "llen list", "strlen string"];
    let expected = [count, count, 2, 4, 30, 1_000_000].map(Reply::Integer);
    assert_eq!(pipeline(client, &lines.map(words)), expected, "{case}");
    assert_eq!(client.run(&["json.get", "document"]), Reply::bulk(document()), "{case}");
}

/// A cluster with this memory in each node, and its leader and a follower.
fn start(name: &str, budget: &str) -> (Nodes, [u16; 2]) {
    let options = ["--memory-budget", budget, "--value-bytes-max", "3m"];
    let nodes = Nodes::new(name, 3).with_long_timeouts().with(&options).started();
    let (leader, followers) = nodes.roles();
    assert_eq!(nodes.client(leader).run(&["config", "set", "script-steps-max", "30000000"]), Reply::ok());
    (nodes, [leader, followers[0]])
}

fn fill(client: &mut Client) {
    let value = "x".repeat(1_000_000);
    assert_eq!(client.run(&["set", "string", &value]), Reply::ok());
    assert_eq!(client.run(&["sadd", "set", "a"]), Reply::Integer(1));
    wait_until("the version has JSON", || {
        client.run(&["json.set", "document", "$", &document()]) == Reply::ok()
    });
    (1..=30).for_each(|length| assert_eq!(client.run(&["rpush", "list", &value]), Reply::Integer(length)));
}

fn try_all_positions(name: &str, is_small: bool) {
    let _turn = heavy_test();
    let (nodes, ids) = start(name, if is_small { "96m" } else { "4g" });
    fill(&mut nodes.client(ids[0]));
    for (number, limit) in limits(is_small).iter().enumerate() {
        for position in 0..=COUNTERS.len() {
            let client = &mut nodes.client(ids[(number + position) % 2]);
            let case = format!("limit {number} ({}) at position {position}", limit.row);
            let commands = among_increments(position, std::slice::from_ref(&limit.words));
            assert!(transaction(client, &commands).is_error("EXECABORT"), "transaction, {case}");
            check_data(client, 0, &format!("transaction, {case}"));
            let calls = ["redis.call(", "redis.pcall(", "pcall(redis.call, "];
            for script in BTreeSet::from_iter(calls.iter().filter_map(|call| script(position, limit, call))) {
                assert!(client.run_once(&script).is_error(""), "script, {case}");
                check_data(client, 0, &format!("script, {case}"));
            }
            let mut replies = pipeline(client, &commands);
            assert!(replies.remove(position).is_error(""), "pipeline, {case}");
            assert_eq!(replies, [1, 1].map(Reply::Integer), "pipeline, {case}");
            check_data(client, 1, &format!("pipeline, {case}"));
        }
    }
    let state = |id| [nodes.info(id, "applied"), nodes.info(id, "used_memory")];
    wait_until("the nodes agree", || (2..=3).all(|id| state(id) == state(1)));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn replies_and_data_agree_at_every_limit_of_a_small_node() {
    try_all_positions("limits-small", true);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn replies_and_data_agree_at_every_limit_of_a_large_node() {
    try_all_positions("limits-large", false);
}

#[test]
fn every_documented_limit_of_the_redis_protocol_is_tried() {
    let page = include_str!("../../../docs/limits.md");
    let section = page.split("\n## ").find(|section| section.starts_with("Redis protocol")).unwrap();
    let rows: Vec<&str> = section.lines().filter_map(|line| line.split('|').nth(1)).skip(2).collect();
    let tried: BTreeSet<&str> = limits(true).iter().map(|limit| limit.row).chain(OTHER_ROWS).collect();
    assert!(rows.len() > OTHER_ROWS.len());
    rows.iter().for_each(|row| assert!(tried.contains(row.trim()), "{row}"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn commands_that_exceed_a_limit_together_abort_their_transaction() {
    let _turn = heavy_test();
    let copies = (0..80).map(|number| words(&format!("copy string {number}")));
    let small = vec![copies.chain([eval("return 1")]).collect(), vec![words("get string"); 30]];
    let large = vec![
        vec![words("lrange list 0 -1"); 3],
        vec![eval("for i = 1, 1e7 do end"); 4],
        vec![words(&format!("echo {}", "x".repeat(600_000))); 3],
        vec![words("del a"); TRANSACTION_COMMANDS_MAX],
    ];
    for (budget, cases) in [("96m", small), ("4g", large)] {
        let (nodes, ids) = start("limits-together", budget);
        fill(&mut nodes.client(ids[0]));
        for (others, position) in cases.iter().flat_map(|it| (0..=COUNTERS.len()).map(move |at| (it, at))) {
            let (client, case) =
                (&mut nodes.client(ids[position % 2]), format!("{} at {position}", others[0][0]));
            assert!(transaction(client, &among_increments(position, others)).is_error("EXECABORT"), "{case}");
            check_data(client, 0, &case);
        }
    }
}

#[test]
fn the_error_names_the_command_that_has_reached_a_limit() {
    let nodes = Nodes::for_clients("limits-position").started();
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["set", "a", "1"]), Reply::ok());
    let reply =
        transaction(&mut client, &["ping", "del a", "select 1", "setrange b 100000000 x", "ping"].map(words));
    assert_matches!(&reply, Reply::Error(text) if text.ends_with("(command 4)"));
    assert_eq!(client.run(&["get", "a"]), Reply::bulk("1"));
}

#[test]
fn nothing_runs_after_a_request_that_disconnects_its_client() {
    let nodes = Nodes::for_clients("limits-disconnect").started();
    for head in ["*2\r\n$3\r\nget\r\n$600000000\r\n".into(), format!("*{}\r\n", 2 * RESP_ARGUMENTS_MAX)] {
        for (first, position) in ["ping", "multi"].into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
            nodes.client(1).run(&["del", "count"]);
            let mut requests =
                [first, "incr count", "incr count", "exec"].map(|it| command(&words(it))).to_vec();
            requests.insert(1 + position, head.clone().into_bytes());
            let mut client = nodes.client(1);
            client.send(&requests.concat()).unwrap();
            let replies: Vec<Reply> = std::iter::from_fn(|| client.read_reply().ok()).collect();
            assert!(
                replies.len() == position + 2 && replies[position + 1].is_error("ERR Protocol"),
                "{replies:?}"
            );
            let executed = replies.iter().map(|reply| i64::from(matches!(reply, Reply::Integer(_)))).sum();
            assert_eq!(nodes.client(1).run(&["incrby", "count", "0"]), Reply::Integer(executed));
        }
    }
}

/// Tries to take a queue that is too large for one reply. It gets `count` times the elements in `push`.
fn try_pipelines_for_queue(name: &str, push: &str, count: usize) {
    let nodes = cluster(name, &["--memory-budget", "64m"]);
    let mut client = nodes.client(nodes.leader());
    let lengths = (0..count).map(|_| run(&mut client, push));
    let Some(Reply::Integer(length)) = lengths.last() else { panic!("the queue does not fit") };

    // This pipeline needs several batches.
    let long = format!("lrange queue 0 -1{}", "|lpop queue".repeat(2_000));
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        for lines in ["lrange queue 0 -1|ltrim queue 500000 -1", "lpop queue 500000|del queue", &long] {
            let replies = run_all(&mut client, lines);
            assert!(replies[0].is_error("OOM") || replies[0].is_error("ERR answer"), "{lines:.40}");
            assert_eq!(replies[1..].iter().find(|it| !it.is_error(AFTER_REFUSAL)), None, "{lines:.40}");
        }

        let replies = run_all(&mut client, "del other|lrange queue 0 -1|del queue|llen queue|del queue");
        assert_eq!([&replies[0], &replies[3]], [0, length].map(Reply::Integer).each_ref());
        assert!(replies[2].is_error(AFTER_REFUSAL) && replies[4].is_error(AFTER_REFUSAL));

        // The connection can write again at once.
        let replies = run_all(&mut client, "rpush queue x|rpop queue");
        assert_eq!(replies, [Reply::Integer(length + 1), Reply::bulk("x")]);
    }
}

#[test]
fn a_refused_read_of_long_jobs_is_not_followed_by_their_deletion() {
    try_pipelines_for_queue("limits-long-jobs", &format!("rpush queue {}", "x".repeat(500_000)), 44);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_refused_read_of_500_000_jobs_is_not_followed_by_their_deletion() {
    try_pipelines_for_queue("limits-many-jobs", &format!("rpush queue{}", " 12345678".repeat(10_000)), 50);
}

#[test]
fn a_request_that_is_too_large_fails_no_write_of_another_caller() {
    let nodes = cluster("limits-shared", &["--memory-budget", "64m", "--value-bytes-max", "12m"]);
    let finish = "eval return(redis.call('rpush',KEYS[1],#ARGV[1])) 1 done";
    let [long_key, large, too_large] = [70_000, 11 << 20, 13 << 20].map(|bytes| "x".repeat(bytes));

    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        for refused in [format!("get {long_key}"), format!("{finish} {large}"), format!("set a {too_large}")]
        {
            let replies = run_all(&mut client, &format!("{refused}|set session x|{finish} ok|del done"));

            assert!(replies[0].is_error(""), "{refused:.40}: {replies:?}");
            assert_eq!(replies[1..], [Reply::ok(), Reply::Integer(1), Reply::Integer(1)], "{refused:.40}");
        }
    }
}

#[test]
fn a_copy_that_does_not_fit_stops_the_deletion_of_its_source_in_its_own_log_entry() {
    let nodes = cluster("limits-same-entry", &["--memory-budget", "64m"]);
    wait_until("the version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    let mut client = nodes.client(nodes.leader());
    for first in (0..2_200).step_by(100) {
        let members: Words = words("sadd old").into_iter().chain((first..first + 100).map(job)).collect();
        assert_eq!(client.run(&members), Reply::Integer(100));
    }

    for id in both_roles(&nodes) {
        for copy in ["copy old new", "sunionstore new old", "sort old alpha store new"] {
            let lines = format!("set a 1|{copy}|del old|del a|exists old new");
            let replies = run_all(&mut nodes.client(id), &lines);

            assert!(replies[1].is_error("OOM") && replies[2].is_error(AFTER_REFUSAL), "{replies:?}");
            assert_eq!(replies[3..], [1, 1].map(Reply::Integer));
        }

        let lines = format!("multi|copy old new|set a {}|exec|del old", "x".repeat(100_000));
        assert!(run(&mut nodes.client(id), &lines).is_error(AFTER_REFUSAL));
    }
}

/// A job of 10 kB.
fn job(number: usize) -> String {
    format!("{number:010}").repeat(1_000)
}

/// Pushes up to `count` jobs. Returns how many the queue has taken.
fn push_jobs(client: &mut Client, count: usize) -> usize {
    let mut is_full = |first: &usize| {
        let jobs: Words = words("rpush queue").into_iter().chain((*first..first + 100).map(job)).collect();
        client.run(&jobs).is_error("OOM")
    };
    (0..count).step_by(100).find(&mut is_full).unwrap_or(count)
}

/// Takes `count` jobs, and checks that they begin with the number `first`.
fn take_jobs(client: &mut Client, first: usize, count: usize, form: &str) {
    let commands =
        [format!("lrange queue 0 {}", count - 1), format!("ltrim queue {count} -1")].map(|it| words(&it));
    let replies = match form {
        "transaction" => transaction(client, &commands),
        "pipeline" => Reply::Array(pipeline(client, &commands)),
        _ => Reply::Array(pipeline(client, &[&[words(form)], &commands[..]].concat()).split_off(1)),
    };
    let jobs = Reply::Array((first..first + count).map(|number| Reply::bulk(job(number))).collect());
    let is_right = replies == Reply::Array(vec![jobs, Reply::ok()]);
    assert!(is_right, "{count} jobs with {form}: {:.200}", format!("{replies:?}"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_full_queue_is_drained_in_batches_in_256_mib() {
    let _turn = heavy_test();
    let (nodes, [leader, follower]) = start("limits-queue", "256m");
    let (pushed, mut taken) = (push_jobs(&mut nodes.client(leader), 20_000), 0);
    assert!((12_000..20_000).contains(&pushed), "{pushed}");
    // The pipelines exceed the room of a log entry.
    for (id, count, form) in [
        (follower, 1_000, "transaction"),
        (leader, 2_400, "pipeline"),
        (follower, 3_100, "del none"),
        (leader, 1_000, "transaction"),
    ] {
        take_jobs(&mut nodes.client(id), taken, count, form);
        taken += count;
    }
    assert_eq!(nodes.client(leader).run(&["lindex", "queue", "0"]), Reply::bulk(job(taken)));
}

/// Memory without an account would count as overhead, and lower the limit for the same reply.
#[test]
fn a_reply_that_waits_for_its_commit_has_an_account() {
    let (mut nodes, [leader, _]) = start("limits-commit", "256m");
    let (mut client, followers) = (nodes.client(leader), nodes.followers());
    assert_eq!(push_jobs(&mut client, 2_400), 2_400);
    let is_held = |nodes: &Nodes| {
        let account = nodes.info(leader, "memory_for_replication");
        account.split(['=', ',']).nth(1).unwrap().parse::<usize>().unwrap() >= 2_400 * job(0).len()
    };
    wait_until("the log has drained", || !is_held(&nodes));
    // An entry of the leader itself can come first. Then the reply is only computed after its commit.
    wait_until("the reply counts", || {
        followers.iter().for_each(|id| nodes.signal(*id, "STOP"));
        client.send(&["lrange queue 0 -1", "incr count"].map(|it| command(&words(it))).concat()).unwrap();
        let was_held = (0..100).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            is_held(&nodes)
        });
        followers.iter().for_each(|id| nodes.signal(*id, "CONT"));
        assert_matches!(client.read_reply(), Ok(Reply::Array(jobs)) if jobs.len() == 2_400);
        assert_matches!(client.read_reply(), Ok(Reply::Integer(_)));
        was_held
    });
    wait_until("the reply no longer counts", || !is_held(&nodes));
}

/// All workers send their request before the first one reads, and the replies do not fit together.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn workers_that_drain_a_queue_at_once_lose_no_job() {
    let _turn = heavy_test();
    let (nodes, ids) = start("limits-workers", "256m");
    let lines = ["multi", "lrange queue 0 699", "ltrim queue 700 -1", "exec"];
    for id in ids {
        assert_eq!(push_jobs(&mut nodes.client(id), 14_000), 14_000);
        let mut workers: Vec<Client> = (0..20).map(|_| nodes.client(id)).collect();
        workers.iter_mut().for_each(|it| it.send(&lines.map(|line| command(&words(line))).concat()).unwrap());
        let count_jobs = move |mut worker: Client| match &lines.map(|_| worker.read_reply()) {
            [.., Ok(Reply::Array(replies))] if let Reply::Array(jobs) = &replies[0] => jobs.len(),
            _ => 0,
        };
        assert_eq!(nodes.client(id).run(&["set", "later", "1"]), Reply::ok());
        let readers: Vec<_> =
            workers.into_iter().map(|it| std::thread::spawn(move || count_jobs(it))).collect();
        assert_eq!(readers.into_iter().map(|it| it.join().unwrap()).sum::<usize>(), 14_000, "node {id}");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_read_of_90_mb_works_in_a_pipeline() {
    let _turn = heavy_test();
    let (nodes, ids) = start("limits-pipeline", "4g");
    for (id, form) in ids.into_iter().zip(["del none", "pipeline"]) {
        assert_eq!(push_jobs(&mut nodes.client(id), 9_000), 9_000);
        take_jobs(&mut nodes.client(id), 0, 9_000, form);
    }
}
