//! Tests of the commands that follow a refusal.

use quorate_base::limits::{KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX};
use quorate_wire::resp::errors::{AFTER_REFUSAL, DISCARDED};

use super::server::Server;

/// A read of the key `a` that exceeds a limit, and its reply.
const TOO_LARGE: &str = "SRANDMEMBER a -100000000";
const REFUSED: &str = "-ERR answer exceeds maximum allowed size";

/// A server in which the key `a` is a set with one member.
fn server() -> Server {
    let mut server = Server::new();
    server.check(1, "SADD a x", ":1");
    server
}

/// Sends the commands behind [`TOO_LARGE`]: in its batch, and in a later one.
#[track_caller]
fn check_behind_refusal(commands: &str, replies: &str) {
    for (between, reply) in [("", ""), ("WAIT 0 0; ", ":0 ")] {
        let mut server = server();
        server.check(1, &format!("{TOO_LARGE}; {between}{commands}"), &format!("{REFUSED} {reply}{replies}"));
        server.check(2, "SREM a x", ":1");
    }
}

#[test]
fn no_kind_of_write_to_the_source_runs_behind_a_refusal() {
    let refused = format!("-{AFTER_REFUSAL}");

    for (commands, replies) in [
        ("DEL a; SCARD a; DEL b a", format!("{refused} :1 {refused}")),
        ("MULTI; INCR b; DEL a; EXEC; GET b", format!("+OK +QUEUED +QUEUED -{DISCARDED}{AFTER_REFUSAL} $-1")),
        ("EVAL \"redis.call('del', KEYS[1])\" 1 a", refused.clone()),
        ("ONCE token DEL a", refused.clone()),
        ("GEORADIUS none 0 0 1 m STORE a", refused.clone()),
        ("SUNIONSTORE a none", refused.clone()),
        ("RENAME a b", refused.clone()),
        ("BLPOP a 0", refused.clone()),
        ("FLUSHALL", refused.clone()),
        ("MIGRATE target.invalid 1 a 0 1", refused.clone()),
        ("RESET; DEL a", format!("+RESET {refused}")),
    ] {
        check_behind_refusal(commands, &replies);
    }
}

#[test]
fn the_writes_of_other_callers_run_behind_a_refusal() {
    let refused = format!("-{AFTER_REFUSAL}");

    for (commands, replies) in [
        ("INCR b; DEL a; INCR b; DEL a; INCR b", format!(":1 {refused} :2 {refused} :3")),
        ("MULTI; INCR b; SCARD a; EXEC", "+OK +QUEUED +QUEUED *2 :1 :1".to_owned()),
        ("EVAL \"return redis.call('incr', KEYS[1])\" 1 b", ":1".to_owned()),
        ("COPY a b", ":1".to_owned()),
        ("PUBLISH a 1", ":0".to_owned()),
        ("SELECT 1; INCR a", "+OK :1".to_owned()),
    ] {
        check_behind_refusal(commands, &replies);
    }
}

#[test]
fn each_refusal_of_a_pipeline_stops_the_writes_to_its_own_source() {
    let mut server = server();
    let commands = format!("SADD b x; {TOO_LARGE}; DEL a; SADD b y; SRANDMEMBER b -100000000; DEL b; INCR c");

    server.check(1, &commands, &format!(":1 {REFUSED} -{AFTER_REFUSAL} :1 {REFUSED} -{AFTER_REFUSAL} :1"));
    server.check(1, "DEL a b", ":2");
}

#[test]
fn all_reads_of_an_undone_transaction_or_script_are_protected() {
    let script = "EVAL \"return redis.call('srandmember', KEYS[1], -100000000)\" 2 a b".to_owned();

    for refused in [format!("MULTI; GET b; {TOO_LARGE}; EXEC"), script] {
        let replies = server().ask(1, &format!("{refused}; DEL a; DEL b; INCR c"));
        assert!(replies.ends_with(&format!("-{AFTER_REFUSAL} -{AFTER_REFUSAL} :1")), "{replies}");
    }
}

#[test]
fn a_write_that_is_still_in_the_socket_is_refused() {
    let mut server = server();
    server.in_socket = b"DEL a\r\nDEL".to_vec();
    server.check(1, TOO_LARGE, &format!("{REFUSED} -{AFTER_REFUSAL}"));

    // The first request has begun before the error was sent.
    server.check(1, " a; DEL a", &format!("-{AFTER_REFUSAL} :1"));
}

#[test]
fn a_client_without_replies_can_write_again() {
    let mut server = server();
    server.check(1, &format!("CLIENT REPLY OFF; {TOO_LARGE}; WAIT 0 0; DEL a"), "");
    server.check(1, "CLIENT REPLY ON; DEL a", "+OK :1");
}

#[test]
fn a_request_that_is_too_large_by_itself_stops_nothing() {
    let many_keys = " a".repeat(KEYS_PER_COMMAND_MAX + 1);
    let long_key = format!("*3\r\n$4\r\nCOPY\r\n$1\r\na\r\n$65537\r\n{}", "k".repeat(KEY_BYTES_MAX + 1));
    let long_string = "SETRANGE b 500000000 x".to_owned();

    for command in [format!("SUNIONSTORE b{many_keys}"), format!("WATCH{many_keys}"), long_key, long_string] {
        let replies = server().ask(1, &format!("{command}; DEL a b"));
        assert!(replies.starts_with("-ERR ") && replies.ends_with(" :1"), "{replies}");
    }
}

#[test]
fn a_client_without_replies_gets_no_error_for_too_many_arguments() {
    let mut server = server();
    server.node.modes.request_bytes_max.set(Some(100_000));
    let deletion = format!("DEL{}", " a".repeat(5_000));

    assert!(server.ask(1, &deletion).starts_with("-OOM nothing was done"));
    server.check(1, &format!("CLIENT REPLY SKIP; {deletion}; SCARD a"), ":1");
}
