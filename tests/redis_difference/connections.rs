//! What a server does with a connection: after errors and HTTP requests, in transactions, and when the first
//! password is set. Sends the same lines to Redis and to a node.

use std::process::Command as Process;

use quorate::store::Value;

use super::servers::{Server, with_each_server};
use super::{Connection, Redis};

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
fn run(server: &Redis, script: &[&str]) -> Vec<Value> {
    let mut connections: Vec<Connection> = (0..4).map(|_| server.connect()).collect();
    let replies = script.iter().map(|line| {
        let (number, text) = line.split_once(' ').expect("a connection and a text");
        let connection = &mut connections[number.parse::<usize>().expect("a number") - 1];
        if !text.is_empty() {
            connection.send_text(&format!("{text}\r\n"));
        }
        connection.answer()
    });
    let replies = replies.collect();
    let mut last = server.connect();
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
    let mut node = Redis::start_with("node", |folder| {
        let mut process = Process::new(env!("CARGO_BIN_EXE_quorate"));
        process.current_dir(folder).args(["serve", "--data", "data", "--bootstrap"]);
        process.args(["--client", "unix:s", "--peer", "unix:p"]);
        process
    });
    while node.ask(&[b"SET".to_vec(), b"k".to_vec(), b"1".to_vec()]) != Value::Okay {}
    run(&node, &[]);
    for script in SCRIPTS {
        let (theirs, ours) = (run(&redis, script), run(&node, script));
        for ((line, theirs), ours) in script.iter().zip(theirs).zip(ours) {
            assert!(server.agrees(&theirs, &ours), "{theirs:?} and our {ours:?}, {line:?} in {script:?}");
        }
    }
}
