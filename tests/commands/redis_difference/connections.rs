//! What a server does with a connection: after errors and HTTP requests, in transactions, and when the first
//! password is set. Sends the same lines to Redis and to a node.

use std::path::Path;
use std::process::Command as Process;

use quorate_store::Value;
use quorate_test_support::nodes::{Nodes, wait_until};

use super::servers::{Server, with_each_server};
use super::{Connection, Redis, words};

/// Scripts. Each line begins with the number of its connection. A line without text waits for another reply.
/// After each script, all keys are deleted.
const SCRIPTS: &[&[&str]] = &[
    // A website sends a request through a browser.
    &["1 POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSET k 1", "2 EXISTS k"],
    &["1 PUT / HTTP/1.1\r\nhost: localhost\r\n\r\nSET k 1", "1 ", "2 EXISTS k"],
    &["1 MULTI", "1 SET k 1\r\nHOST: localhost\r\nEXEC", "1 ", "2 EXISTS k"],
    // Protocol errors.
    &["1 *1\r\n?4\r\nSET k 1", "1 ", "2 EXISTS k"],
    &["1 SET a 1\r\n*x\r\nSET k 1", "1 ", "1 ", "2 EXISTS a k"],
    &["1 SET k \"1", "1 ", "2 EXISTS k"],
    // Errors in transactions.
    &["1 MULTI", "1 SET k 1", "1 CONFIG SET maxmemory bla", "1 EXEC", "1 GET k"],
    &["1 MULTI", "1 SET k 1", "1 CONFIG SET nosuch 1", "1 WAIT x 0", "1 EXEC", "1 GET k"],
    &["1 MULTI", "1 SET k 1", "1 CONFIG SET maxmemory", "1 EXEC", "1 GET k"],
    // Deleting all keys changes no key that is missing.
    &["1 WATCH k", "2 FLUSHALL", "1 MULTI", "1 SET k 1", "1 EXEC"],
    &["1 WATCH k", "2 SET a 1", "2 FLUSHDB", "1 MULTI", "1 SET k 1", "1 EXEC"],
    &["1 WATCH k", "2 SET k 1", "2 FLUSHALL", "1 MULTI", "1 SET k 1", "1 EXEC"],
    &["1 SET k 1", "1 WATCH k", "2 FLUSHALL", "1 MULTI", "1 SET k 1", "1 EXEC"],
    // Arguments.
    &["1 CONFIG SET maxmemory 1gb maxmemory 2gb", "1 CONFIG GET maxmemory", "1 CONFIG SET maxmemory 1 gb"],
    &["1 CONFIG SET slowlog-max-len 10 slowlog-max-len 20", "1 CONFIG SET slowlog-max-len 1 2"],
    &["1 CLIENT KILL USER nobody", "1 CLIENT KILL TYPE x", "1 CLIENT LIST TYPE x"],
    &["1 HELLO 2 x", "1 HELLO 2 AUTH x", "1 HELLO 2 SETNAME"],
    // The connections of a deleted user are closed.
    &["1 ACL SETUSER bob on nopass +@all", "2 AUTH bob x", "2 ACL DELUSER bob", "2 ", "1 ACL USERS"],
    // The first password. Connections that are open keep their permissions.
    &[
        "1 SET k 1",
        "2 PING",
        "3 SUBSCRIBE channel",
        "1 ACL SETUSER default >secret\r\nGET k",
        "1 ",
        "1 CONFIG GET maxmemory",
        "2 GET k",
        "2 ACL WHOAMI",
        "1 PUBLISH channel message",
        "3 ",
        "4 GET k",
        "4 PING",
        "4 AUTH secret",
        "4 GET k",
        "2 RESET",
        "2 GET k",
        "1 ACL SETUSER default nopass",
        "2 GET k",
    ],
];

/// Executes a script, and returns all replies.
fn run(socket: &Path, script: &[&str]) -> Vec<Value> {
    let mut connections: Vec<Connection> = (0..4).map(|_| Connection::new(socket)).collect();
    let replies = script.iter().map(|line| {
        let (number, text) = line.split_once(' ').expect("a connection and a text");
        let connection = &mut connections[number.parse::<usize>().expect("a number") - 1];
        if !text.is_empty() {
            connection.send_text(&format!("{text}\r\n"));
        }
        connection.answer()
    });
    let replies = replies.collect();
    let mut last = Connection::new(socket);
    last.send_text("FLUSHALL\r\n");
    assert_eq!(last.answer(), Value::Okay);
    replies
}

#[test]
fn connections_behave_as_in_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let redis = Redis::start(server, "connections");
    let (nodes, _) = start_node("node");
    run(&nodes.socket(1), &[]);
    for script in SCRIPTS {
        let (theirs, ours) = (run(&redis.folder.join("s"), script), run(&nodes.socket(1), script));
        for ((line, theirs), ours) in script.iter().zip(theirs).zip(ours) {
            assert!(server.agrees(&theirs, &ours), "{theirs:?} and our {ours:?}, {line:?} in {script:?}");
        }
    }
}

/// Starts a cluster of one node, and waits until it has the latest cluster version.
fn start_node(test: &str) -> (Nodes, Connection) {
    let nodes = Nodes::new(test, 1).with_long_timeouts().started();
    let mut node = Connection::new(&nodes.socket(1));
    let request = words(&["HSETEX", "h", "EX", "1000", "FIELDS", "1", "f", "v"]);
    wait_until("the node has the latest commands", || node.ask(&request) == Value::Integer(1));
    (nodes, node)
}

#[test]
fn redis_cli_copies_all_keys_to_a_file_that_redis_loads() {
    with_each_server(|server| {
        if server != Server::Redis88 {
            return;
        }
        let (nodes, mut node) = start_node("sync");
        let fill =
            "for i = 1, 3000 do redis.call('set', i, string.rep('x', 999)) redis.call('rpush', 'l', i) end";
        assert_eq!(node.ask(&words(&["EVAL", fill, "0"])), Value::Nil);
        let library = "#!lua name=a\nredis.register_function('f', function() return 7 end)";
        node.ask(&words(&["FUNCTION", "LOAD", library]));
        let mut copy = Process::new(server.program().with_file_name("redis-cli"));
        let copied =
            copy.current_dir(&nodes.folder).args(["-s", "c1", "--rdb", "dump.rdb"]).output().unwrap();
        assert!(copied.status.success(), "{copied:?}");
        let mut redis = Redis::start_with("synced", |folder| {
            std::fs::copy(nodes.folder.join("dump.rdb"), folder.join("dump.rdb")).unwrap();
            let mut process = Process::new(server.program());
            process.current_dir(folder).args(["--port", "0", "--unixsocket", "s"]);
            process
        });
        while matches!(redis.ask(&words(&["DBSIZE"])), Value::Error(_)) {}
        for request in ["DBSIZE", "GET 3000", "LRANGE l 0 -1", "HPEXPIRETIME h FIELDS 1 f", "FCALL f 0"] {
            let request = words(&request.split(' ').collect::<Vec<_>>());
            assert_eq!(redis.ask(&request), node.ask(&request));
        }
    });
}

#[test]
fn a_node_gets_a_password_counts_accesses_shows_scripts_and_shuts_down() {
    let (mut nodes, mut node) = start_node("administration");
    let mut monitor = Connection::new(&nodes.socket(1));
    monitor.send_text("MONITOR\r\n");
    assert_eq!(monitor.answer(), Value::Okay);
    let mut ask = |request: &str| node.ask(&words(&request.split(' ').collect::<Vec<_>>()));
    assert_eq!(ask("WAITAOF 1 0 0"), Value::Array(vec![Value::Integer(1), Value::Integer(0)]));
    assert_eq!(ask("CONFIG SET maxmemory-policy allkeys-lfu"), Value::Okay);
    while matches!(ask("OBJECT FREQ h"), Value::Error(_)) {}
    ask("HLEN h");
    assert_eq!(ask("OBJECT FREQ h"), Value::Integer(5));
    assert_eq!(ask("CONFIG SET requirepass secret"), Value::Okay);
    node.ask(&words(&["EVAL", "redis.call('set', 'k', 1)", "0"]));
    let mut lines = std::iter::repeat_with(|| monitor.answer());
    assert!(
        lines.any(|line| matches!(line, Value::Text(text) if text.ends_with(r#"[0 lua] "set" "k" "1""#)))
    );
    let mut other = Connection::new(&nodes.socket(1));
    other.send_text("SHUTDOWN\r\nAUTH secret\r\nSHUTDOWN\r\n");
    assert_eq!(other.answer(), Value::Error("NOAUTH Authentication required.".into()));
    assert_eq!(other.answer(), Value::Okay);
    assert_eq!(nodes.wait_for_exit(1).0, Some(0));
}
