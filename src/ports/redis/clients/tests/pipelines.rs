//! Tests of commands that change the state of a connection in the middle of a pipeline.

use super::server::Server;
use super::*;

#[test]
fn watch_and_its_end_take_effect_within_one_packet() {
    let mut server = Server::new();
    server.check(1, "WATCH a; INCR a; MULTI; EXEC", "+OK :1 +OK *-1");
    server.check(1, "WATCH a; UNWATCH; INCR a; MULTI; EXEC", "+OK +OK :2 +OK *0");
    server.check(1, "WATCH a; MULTI; DISCARD; INCR a; MULTI; EXEC", "+OK +OK +OK :3 +OK *0");
    server.check(1, "WATCH a; INCR a; MULTI; UNWATCH; EXEC", "+OK :4 +OK +QUEUED *-1");
}

#[test]
fn exec_and_discard_without_multi_keep_the_watched_keys() {
    let mut server = Server::new();
    server.check(1, "WATCH a; EXEC; DISCARD", "+OK -ERR EXEC without MULTI -ERR DISCARD without MULTI");
    server.check(2, "INCR a", ":1");
    server.check(1, "MULTI; EXEC", "+OK *-1");
}

#[test]
fn each_end_of_a_watch_frees_its_part_of_the_limit() {
    let mut server = Server::new();
    let key = "k".repeat(60_000);

    for (end, reply) in [("MULTI; EXEC", "+OK *0"), ("MULTI; DISCARD", "+OK +OK"), ("UNWATCH", "+OK")] {
        for _ in 0..20 {
            assert_eq!(server.ask(1, &format!("WATCH {key}; {end}")), format!("+OK {reply}"), "{end}");
        }
    }
}

#[test]
fn nothing_waits_in_a_transaction() {
    let mut server = Server::new();
    server.check(1, "MULTI; BLPOP q 0; WAIT 5 0; EXEC", "+OK +QUEUED +QUEUED *2 *-1 :0");
}

#[test]
fn wait_and_subscribe_follow_the_replies_to_earlier_commands() {
    let mut server = Server::new();
    server.check(1, "INCR a; WAIT 0 0; INCR a; SUBSCRIBE c", ":1 :0 :2 *3 $9 subscribe $1 c :1");
}

#[test]
fn a_blocked_command_delays_only_the_commands_after_it() {
    let mut server = Server::new();
    server.check(1, "INCR a; BLPOP q 0; INCR a", ":1");
    server.check(2, "GET a", "$1 1");

    server.clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Integer(7)]));
    assert_eq!(server.read(1), ":7 :2");
}

#[test]
fn hello_and_reset_change_the_protocol_only_for_later_replies() {
    let mut server = Server::new();
    let replies = server.ask(1, "GET a; HELLO 3; GET a; RESET; GET a");
    assert!(replies.starts_with("$-1 %7 ") && replies.ends_with(" _ +RESET $-1"), "{replies}");
}

#[test]
fn a_hello_that_fails_changes_nothing() {
    let mut server = Server::new();
    assert!(server.ask(1, "HELLO 4 SETNAME x").starts_with("-NOPROTO"));
    assert!(server.ask(1, "HELLO 3 SETNAME x AUTH nobody wrong").starts_with("-WRONGPASS"));
    server.check(1, "CLIENT GETNAME", "$-1");
}

#[test]
fn auth_changes_the_user_only_for_later_commands() {
    let mut server = Server::new();
    server.check(1, "ACL SETUSER alice on >secret ~* +get", "+OK");

    let replies = server.ask(2, "INCR a; AUTH alice secret; GET a; INCR a");
    assert!(replies.starts_with(":1 +OK $1 1 -NOPERM"), "{replies}");
}

#[test]
fn reset_forgets_the_user_the_name_the_database_and_the_transaction() {
    let mut server = Server::new();
    server.check(1, "INCR a; ACL SETUSER alice on nopass ~* +@all", ":1 +OK");
    server.check(2, "AUTH alice any; CLIENT SETNAME x; SELECT 1; MULTI", "+OK +OK +OK +OK");

    server.check(2, "RESET; ACL WHOAMI; CLIENT GETNAME; GET a; CLIENT ID", "+RESET $7 default $-1 $1 1 :2");
}

#[test]
fn nothing_is_executed_after_quit() {
    let mut server = Server::new();
    server.check(1, "INCR a; QUIT; INCR a", ":1 +OK");
    server.check(2, "GET a", "$1 1");
}

#[test]
fn a_token_covers_one_command_on_all_connections() {
    let mut server = Server::new();
    server.check(1, "INCR a; ONCE t INCR a; INCR a", ":1 :2 :3");
    server.check(2, "INCR a; ONCE t INCR a; ONCE u INCR a", ":4 :2 :5");
}

#[test]
fn once_needs_a_short_token_and_a_command_for_the_store_outside_of_a_transaction() {
    let mut server = Server::new();
    let token = "t".repeat(64);
    for line in [&format!("ONCE {token}t INCR a"), "ONCE \"\" INCR a", "ONCE t PING", "MULTI; ONCE t INCR a"]
    {
        assert!(server.ask(1, line).contains("-ERR "), "{line}");
    }

    assert!(server.ask(1, "EXEC").starts_with("-EXECABORT"));
    server.check(1, &format!("ONCE {token} INCR a"), ":1");
}
