//! Tests of the commands that follow a refusal.

use quorate_base::limits::{KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX};
use quorate_wire::resp::errors::{AFTER_REFUSAL, DISCARDED};

use super::server::Server;

/// A read that exceeds a limit, and its reply.
const TOO_LARGE: &str = "SRANDMEMBER set -100000000";
const REFUSED: &str = "-ERR answer exceeds maximum allowed size";

/// A server in which the key `a` is 1.
fn server() -> Server {
    let mut server = Server::new();
    server.check(1, "INCR a; SADD set x", ":1 :1");
    server
}

#[test]
fn no_kind_of_write_runs_behind_a_refusal_but_reads_do() {
    let mut server = server();
    let refused = format!("-{AFTER_REFUSAL}");

    for (commands, replies) in [
        ("DEL a; GET a; DEL a", format!("{refused} $1 1 {refused}")),
        ("MULTI; DEL a; EXEC", format!("+OK +QUEUED -{DISCARDED}{AFTER_REFUSAL}")),
        ("EVAL \"redis.call('del', 'a')\" 0", refused.clone()),
        ("ONCE token DEL a", refused.clone()),
        ("GEORADIUS none 0 0 1 m STORE a", refused.clone()),
        ("BLPOP q 0", refused.clone()),
        ("PUBLISH done 1", refused.clone()),
        ("MIGRATE target.invalid 1 a 0 1", refused.clone()),
        ("RESET; DEL a", format!("+RESET {refused}")),
    ] {
        // WAIT ends the batch.
        let all = server.ask(1, &format!("{TOO_LARGE}; WAIT 0 0; {commands}"));
        assert_eq!(all, format!("{REFUSED} :0 {replies}"));
    }
    server.check(1, "INCR a", ":2");
}

#[test]
fn a_write_that_is_still_in_the_socket_is_refused() {
    let mut server = server();
    server.in_socket = b"DEL a\r\nDEL".to_vec();
    server.check(1, TOO_LARGE, &format!("{REFUSED} -{AFTER_REFUSAL}"));

    // The first request has begun before the error was sent.
    server.check(1, " a; INCR a", &format!("-{AFTER_REFUSAL} :2"));
}

#[test]
fn a_client_without_replies_can_write_again() {
    let mut server = server();
    server.check(1, &format!("CLIENT REPLY OFF; {TOO_LARGE}; WAIT 0 0; DEL a"), "");
    server.check(1, "CLIENT REPLY ON; INCR a", "+OK :2");
}

#[test]
fn a_write_does_not_share_a_batch_with_a_command_whose_keys_exceed_a_limit() {
    let mut server = server();
    let many_keys = format!("SUNIONSTORE b{}", " c".repeat(KEYS_PER_COMMAND_MAX + 1));
    let long_key = format!("*3\r\n$4\r\nCOPY\r\n$1\r\na\r\n$65537\r\n{}", "k".repeat(KEY_BYTES_MAX + 1));

    for command in [many_keys, long_key] {
        let replies = server.ask(1, &format!("{command}; DEL a"));
        assert!(replies.starts_with("-ERR ") && replies.ends_with(AFTER_REFUSAL), "{replies}");
    }
    server.check(1, "INCR a", ":2");
}

#[test]
fn a_transaction_does_not_run_without_its_watched_keys() {
    let mut server = server();
    let watch = format!("WATCH{}", " c".repeat(KEYS_PER_COMMAND_MAX + 1));

    assert!(server.ask(1, &format!("{watch}; MULTI; DEL a; EXEC")).ends_with(AFTER_REFUSAL));
    server.check(1, "INCR a", ":2");
}
