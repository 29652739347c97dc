//! Tests of what ends a connection or its wait: CLIENT KILL, CLIENT UNBLOCK, timeouts and deleted users.

use super::server::Server;
use super::*;

#[test]
fn the_clients_that_meet_all_conditions_are_killed() {
    let mut server = Server::new();
    server.check(1, "ACL SETUSER alice on nopass +@all", "+OK");
    server.check(2, "AUTH alice any; CLIENT SETINFO LIB-NAME x", "+OK +OK");
    server.ask(3, "CLIENT SETINFO LIB-VER x; SUBSCRIBE a");
    server.advance(5_500);
    server.check(4, "SELECT 1; CLIENT SETNAME x", "+OK +OK");

    for (filter, wanted) in [
        ("TYPE normal", &[2, 4][..]),
        ("TYPE pubsub", &[3]),
        ("TYPE replica", &[]),
        ("USER alice", &[2]),
        ("USER default TYPE normal", &[4]),
        ("ID 2 4", &[2, 4]),
        ("NOT-ID 2", &[3, 4]),
        ("ADDR 127.0.0.3:5000", &[3]),
        ("LADDR 127.0.0.3:5000", &[]),
        ("IP 127.0.0.2", &[2]),
        ("LIB-NAME x", &[2]),
        ("LIB-VER x", &[3]),
        ("NAME x", &[4]),
        ("DB 1", &[4]),
        ("MAXAGE 5", &[2, 3, 4]),
        ("MAXAGE 6", &[]),
        ("IDLE 5", &[2, 3]),
    ] {
        server.check(1, &format!("CLIENT KILL {filter}"), &format!(":{}", wanted.len()));
        assert_eq!(server.take_killed(), wanted, "{filter}");
    }
}

#[test]
fn only_blocked_clients_are_unblocked_and_in_the_chosen_way() {
    let mut server = Server::new();
    server.check(2, "BLPOP q 0", "");
    server.check(3, "BLPOP q 0", "");
    server.check(1, "CLIENT PAUSE 100 WRITE", "+OK");
    server.check(4, "INCR a", "");

    server.check(1, "CLIENT UNBLOCK 1; CLIENT UNBLOCK 4; CLIENT UNBLOCK 9", ":0 :0 :0");
    server.check(1, "CLIENT UNBLOCK 2; CLIENT UNBLOCK 3 ERROR", ":1 :1");
    assert_eq!(server.clients.unblocked, [(RequestNumber(2), End::Timeout), (RequestNumber(3), End::Error)]);
}

#[test]
fn the_timeout_spares_subscribers_and_clients_that_wait() {
    for line in ["SUBSCRIBE a", "MONITOR", "BLPOP q 0", "CLIENT PAUSE 9000 WRITE; INCR a"] {
        let mut server = Server::new();
        server.clients.modes.timeout.set(Span::milliseconds(2_000));
        server.ask(1, line);
        server.advance(1_500);
        server.check(2, "PING", "+PONG");

        server.advance(1_500);
        server.clients.remove_idle(server.node.now);
        assert_eq!(server.take_killed(), [3, 4], "{line}");
    }
}

#[test]
fn the_clients_of_a_deleted_user_are_disconnected_even_if_they_are_blocked() {
    let mut server = Server::new();
    server.check(1, "ACL SETUSER alice on nopass ~* +@all; ACL SETUSER bob on nopass +@all", "+OK +OK");
    server.check(2, "AUTH alice any", "+OK");
    server.check(3, "AUTH alice any; BLPOP q 0", "+OK");
    server.check(4, "AUTH bob any; ACL DELUSER alice", "+OK :1");

    server.clients.close_for_deleted_users(&server.node.users);
    assert_eq!(server.take_killed(), [3]);
    server.check(2, "PING", "");
    server.check(4, "PING", "+PONG");
}

#[test]
fn the_errors_of_scripts_are_no_refusals() {
    let mut server = Server::new();
    let replies = server.ask(1, "EVAL \"return redis.error_reply('ROOM 7 is full')\" 0");
    assert_eq!(replies, "-ROOM 7 is full");

    let statistics = server.clients.statistics.borrow();
    assert_eq!(statistics.total_errors, 1);
    assert_eq!(statistics.refusals.counts().find(|(_, count)| *count > 0), None);
}
