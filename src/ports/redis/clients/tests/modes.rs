//! Tests of CLIENT PAUSE, CLIENT REPLY and MONITOR.

use super::server::Server;
use super::*;

#[test]
fn a_pause_of_writes_delays_only_transactions_that_write() {
    let mut server = Server::new();
    server.check(2, "MULTI; INCR a", "+OK +QUEUED");
    server.check(1, "CLIENT PAUSE 100 WRITE", "+OK");

    server.check(2, "EXEC", "");
    server.check(3, "MULTI; GET a; EXEC", "+OK +QUEUED *1 $-1");

    server.check(1, "CLIENT UNPAUSE", "+OK");
    assert_eq!(server.read(2), "*1 :1");
}

#[test]
fn a_pause_of_writes_stops_a_pipeline_at_the_first_command_that_may_write() {
    for write in ["DEL a", "ONCE token DEL a", "PUBLISH a 1", "EVAL \"return 0\" 0"] {
        let mut server = Server::new();
        server.check(1, "CLIENT PAUSE 100 WRITE", "+OK");
        server.check(2, &format!("GET a; {write}; PING"), "$-1");
        server.check(3, "ACL SETUSER alice; PING", "+OK +PONG");

        server.advance(100);
        assert_eq!(server.read(2), ":0 +PONG", "{write}");
    }
}

#[test]
fn a_pause_of_all_commands_lasts_until_its_deadline() {
    let mut server = Server::new();
    server.check(1, "CLIENT PAUSE 100", "+OK");
    server.check(2, "PING; GET a", "");
    assert_eq!(server.clients.deadline(Instant(0)), Some(Instant(0) + Span::milliseconds(100)));

    server.advance(99);
    assert_eq!(server.read(2), "");

    server.advance(1);
    assert_eq!(server.read(2), "+PONG $-1");
}

#[test]
fn commands_are_executed_while_replies_are_off() {
    let mut server = Server::new();
    server.check(1, "INCR a; CLIENT REPLY OFF; INCR a; PING; UNKNOWN; CLIENT INFO", ":1");
    server.check(1, "CLIENT REPLY SKIP; PING; MULTI; INCR a; EXEC", "");
    server.check(1, "INCR a; CLIENT REPLY ON; INCR a", "+OK :5");
}

#[test]
fn exactly_one_reply_is_skipped() {
    let mut server = Server::new();
    for skipped in ["PING", "INCR a", "UNKNOWN", "CLIENT INFO", "WATCH a b", "CLIENT REPLY SKIP; PING"] {
        server.check(1, &format!("CLIENT REPLY SKIP; {skipped}; GET b; PING"), "$-1 +PONG");
    }
}

#[test]
fn subscriptions_and_reset_are_confirmed_while_replies_are_off() {
    let mut server = Server::new();
    server.check(1, "CLIENT REPLY OFF; SUBSCRIBE a; PING", "*3 $9 subscribe $1 a :1");
    server.check(1, "RESET; PING", "+RESET +PONG");
}

/// The lines for monitors since the last call, without their times.
fn monitored(server: &Server) -> Vec<String> {
    let lines = String::from_utf8(server.clients.modes.lines.take()).expect("a text");
    lines.lines().map(|line| line.split_once(' ').expect("a time").1.to_owned()).collect()
}

#[test]
fn monitors_see_each_command_once_with_its_database_and_client() {
    let mut server = Server::new();
    server.check(2, "SELECT 3", "+OK");
    server.check(1, "MONITOR", "+OK");

    server.ask(2, r#"GET "a\n"; BLPOP q 0"#);
    let wanted = [r#"[3 127.0.0.2:5000] "GET" "a\n""#, r#"[3 127.0.0.2:5000] "BLPOP" "q" "0""#];
    assert_eq!(monitored(&server), wanted);
}

#[test]
fn monitors_see_no_passwords() {
    let mut server = Server::new();
    server.check(1, "MONITOR", "+OK");

    server.ask(2, "ACL SETUSER a >secret; ONCE t ACL SETUSER a >secret; AUTH secret; HELLO 3 AUTH a secret");
    let auth = r#"[0 127.0.0.2:5000] "AUTH" "(redacted)""#;
    let hello = r#"[0 127.0.0.2:5000] "HELLO" "3" "AUTH" "(redacted)" "(redacted)""#;
    assert_eq!(monitored(&server), [auth, hello]);
}

#[test]
fn monitoring_ends_with_reset_and_with_the_connection() {
    let mut server = Server::new();
    server.check(1, "MONITOR; RESET", "+OK +RESET");
    server.check(2, "MONITOR", "+OK");
    server.clients.remove(ConnectionId(2));

    server.check(3, "PING", "+PONG");
    assert_eq!(monitored(&server), [""; 0]);
}

#[test]
fn only_the_monitor_whose_user_loses_the_permission_is_disconnected() {
    let mut server = Server::new();
    server.check(1, "ACL SETUSER alice on nopass +@all; MONITOR", "+OK +OK");
    server.check(2, "AUTH alice any; MONITOR", "+OK +OK");
    assert_eq!(server.clients.forbidden_monitors(&server.node.users), []);

    server.check(3, "ACL SETUSER alice -monitor", "+OK");
    assert_eq!(server.clients.forbidden_monitors(&server.node.users), [ConnectionId(2)]);
}
