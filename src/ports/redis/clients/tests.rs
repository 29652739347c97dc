//! Tests of the client connections without a node.

mod connections;
mod encoded;
mod modes;
mod pipelines;
mod refusals;
mod server;

use quorate_base::limits::{CLIENT_SHARE_BYTES_MIN, CLIENTS_OPERATIONS_PER_TURN};
use quorate_base::pool::{Account, Pool, Unaccounted};
use quorate_base::time::{Now, WallClock};
use quorate_commands::NodeInfo;
use quorate_group::{ClientBatch, Outcome, Received};
use quorate_store::{ClusterVersion, DEFAULT_USER, User, Value};

use super::*;

const CLIENT: ConnectionId = ConnectionId(1);
const NOW: Now = Now { monotonic: Instant(0), wall: WallClock(0) };

/// A client that has sent these bytes.
fn client(input: &[u8], received: Received) -> Clients {
    let mut clients = Clients::new(10, 1 << 20, 1 << 20, 0);
    clients.accept(Instant(0), CLIENT, "");
    clients.mark_readable(CLIENT);
    clients.reads(Instant(0), &mut Vec::new());
    clients.receive(CLIENT, input, received);
    clients
}

/// Handles the requests that were received, and returns the batches for the store.
fn batches(clients: &mut Clients) -> Vec<ClientBatch> {
    let mut batches = Vec::new();
    clients.handle_requests(NOW, &NodeInfo::default(), &mut |_, batch, _| {
        batches.push(batch);
        RequestNumber(1)
    });
    batches
}

/// Sends the output and ends the turn. Returns the output, and whether the connection was closed.
fn end_turn(clients: &mut Clients) -> (String, bool) {
    let mut actions = Vec::new();
    let output =
        clients.get_mut(CLIENT).map(|client| client.output.buffer.unsent().to_vec()).unwrap_or_default();
    if !output.is_empty() {
        clients.mark_sent(CLIENT, output.len(), &mut actions);
    }
    clients.end_turn(&mut actions);
    let is_closed = actions.iter().any(|action| matches!(action, Action::Close(..)));
    (String::from_utf8(output).expect("a reply in ASCII"), is_closed)
}

#[test]
fn a_blocked_client_is_removed_at_the_end_of_its_input() {
    let mut clients = client(b"BLPOP q 0\r\n", Received::All);
    let [batch] = &batches(&mut clients)[..] else { panic!("one request") };
    assert!(batch.blocks_until == Some(Instant(u64::MAX)) && batch.is_write());
    clients.reply(NOW, CLIENT, Outcome::Blocked);
    assert_eq!(end_turn(&mut clients), (String::new(), false));
    assert!(!clients.has_work(), "a client that waits needs no processor time");
    clients.mark_readable(CLIENT);
    let mut reads = Vec::new();
    clients.reads(Instant(0), &mut reads);
    assert_eq!(reads.len(), 1);
    clients.receive(CLIENT, b"GET k\r\n", Received::End);
    assert!(batches(&mut clients).is_empty());
    assert_eq!(clients.killed, [CLIENT]);
}

#[test]
fn a_blocked_client_that_has_sent_much_more_is_removed_when_it_disconnects() {
    let more = "PING\r\n".repeat(CLIENT_SHARE_BYTES_MIN);
    let mut clients = client(format!("BLPOP q 0\r\n{more}").as_bytes(), Received::More);
    assert_eq!(batches(&mut clients).len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Blocked);
    end_turn(&mut clients);
    clients.reads(Instant(0), &mut Vec::new());
    assert!(batches(&mut clients).is_empty() && clients.killed.is_empty());
    clients.closed(CLIENT);
    batches(&mut clients);
    assert_eq!(clients.killed, [CLIENT]);
}

#[test]
fn a_client_that_closes_its_side_gets_the_reply_and_is_disconnected() {
    let mut clients = client(b"SET k v\r\n", Received::End);
    assert_eq!(batches(&mut clients).len(), 1);
    assert_eq!(end_turn(&mut clients), (String::new(), false));
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Okay]));
    assert_eq!(end_turn(&mut clients), ("+OK\r\n".to_owned(), true));
}

#[test]
fn a_protocol_error_follows_the_replies_to_a_batch_that_is_executed_in_parts() {
    let mut clients = client(b"GET a\r\nGET b\r\n*1\r\n?what\r\n", Received::All);
    let batch = batches(&mut clients).remove(0);
    let rest = ClientBatch::new(batch.request.batch.without_first(1));
    clients.reply(NOW, CLIENT, Outcome::Partial(vec![Value::Integer(1)], Box::new(rest)));
    assert_eq!(end_turn(&mut clients), (":1\r\n".to_owned(), false));
    let batch = batches(&mut clients).remove(0);
    assert_eq!(batch.request.batch.len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Integer(2)]));
    let (output, _) = end_turn(&mut clients);
    assert!(output.starts_with(":2\r\n-ERR Protocol error"), "{output}");
    clients.mark_readable(CLIENT);
    clients.reads(Instant(0), &mut Vec::new());
    clients.receive(CLIENT, &[], Received::End);
    batches(&mut clients);
    assert_eq!(end_turn(&mut clients), (String::new(), true));
}

#[test]
fn after_a_protocol_error_a_connection_is_closed_even_if_the_client_keeps_it_open() {
    let mut clients = client(b"*1\r\n?what\r\nSET k v\r\n", Received::More);
    assert!(batches(&mut clients).is_empty());
    let (output, is_closed) = end_turn(&mut clients);
    assert!(output.starts_with("-ERR Protocol error") && !is_closed, "{output}");
    let deadline = clients.deadline(Instant(0)).expect("the end of the connection");
    assert_eq!(deadline, Instant(0) + DISCARD_TIMEOUT);
    clients.resume(deadline);
    assert_eq!(end_turn(&mut clients), (String::new(), true));
}

#[test]
fn no_command_of_an_http_request_is_executed() {
    for request in [
        "POST / HTTP/1.1\r\nHost: localhost:6379\r\n\r\nSET k v\r\n",
        "GET / HTTP/1.1\r\nhost: localhost:6379\r\n\r\nSET k v\r\n",
        "SET k v\r\nMULTI\r\nHOST:\r\nEXEC\r\n",
        "*1\r\n$4\r\nPost\r\nSET k v\r\n",
    ] {
        let mut clients = client(request.as_bytes(), Received::More);
        assert!(batches(&mut clients).is_empty(), "{request}");
        assert_eq!((&clients.killed[..], clients.notices.len()), (&[CLIENT][..], 1), "{request}");
    }
}

#[test]
fn http_requests_are_reported_once_a_minute() {
    let mut clients = client(b"", Received::All);
    let mut send = |number, seconds: u64| {
        clients.accept(Instant(0), ConnectionId(number), "");
        clients.mark_readable(ConnectionId(number));
        clients.receive(ConnectionId(number), b"POST /\r\n", Received::All);
        let now = Now { monotonic: Instant(0) + Span::milliseconds(seconds * 1_000), ..NOW };
        clients.handle_requests(now, &NodeInfo::default(), &mut |_, _, _| panic!("nothing is executed"));
        clients.remove(ConnectionId(number));
        std::mem::take(&mut clients.notices).len()
    };
    assert_eq!([send(2, 0), send(3, 1), send(4, 59), send(5, 60), send(6, 61)], [1, 0, 0, 1, 0]);
}

#[test]
fn open_connections_keep_their_permissions_when_the_first_password_is_set() {
    let mut clients = client(b"GET a\r\n", Received::All);
    clients.accept(Instant(0), ConnectionId(2), "");
    assert_eq!(batches(&mut clients).len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Nil]));
    clients.accept(Instant(1), ConnectionId(3), "");
    let mut users = Users::default();
    users.put(DEFAULT_USER, User::default()).expect("it is small");
    clients.keep_default_user(&users);
    let mut has_user =
        |id| clients.get_mut(ConnectionId(id)).is_some_and(|client| client.settings().user.is_some());
    assert_eq!([has_user(1), has_user(2)], [true, true]);
    assert!(!has_user(3), "no reply shows that there was no password when it was opened");
}

#[test]
fn connections_to_a_node_that_does_not_know_the_password_get_no_permissions() {
    for (request, reply) in [
        ("GET a\r\n", Value::Error("NOAUTH Authentication required.".into())),
        ("AUTH wrong\r\n", Value::Error("WRONGPASS".into())),
    ] {
        let mut clients = client(request.as_bytes(), Received::All);
        assert_eq!(batches(&mut clients).len(), 1);
        clients.reply(NOW, CLIENT, Outcome::Done(vec![reply]));
        let mut users = Users::default();
        users.put(DEFAULT_USER, User::default()).expect("it is small");
        clients.keep_default_user(&users);
        assert!(clients.get_mut(CLIENT).expect("it is open").settings().user.is_none(), "{request}");
    }
}

#[test]
fn a_client_that_disconnects_during_the_pauses_of_wait_is_removed() {
    let mut clients = client(b"WAIT 5 0\r\n", Received::All);
    let node = NodeInfo { version: ClusterVersion::V4, ..NodeInfo::default() };
    let mut count = 0;
    clients.handle_requests(NOW, &node, &mut |_, _, _| {
        count += 1;
        RequestNumber(1)
    });
    assert_eq!(count, 1);
    clients.mark_readable(CLIENT);
    end_turn(&mut clients);
    let answer = Value::Array(vec![Value::Integer(7), Value::Integer(1)]);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![answer]));
    end_turn(&mut clients);
    let mut reads = Vec::new();
    clients.reads(Instant(0), &mut reads);
    assert_eq!(reads.len(), 1, "the end of the connection is noticed before the next question");
}

#[test]
fn a_command_that_is_deferred_is_counted_once() {
    let mut clients = client(b"GET a\r\nBLPOP q 0\r\n", Received::All);
    assert_eq!(batches(&mut clients).len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Nil]));
    assert_eq!(clients.statistics.borrow().total_commands, 1);
    assert_eq!(batches(&mut clients).len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Nil]));
    assert_eq!(clients.statistics.borrow().total_commands, 2);
}

#[test]
fn many_commands_that_need_no_store_are_handled_in_several_turns() {
    let mut clients = client("PING\r\n".repeat(3_000).as_bytes(), Received::All);
    for expected in [1_024, 1_024, 952, 0] {
        assert!(batches(&mut clients).is_empty());
        assert_eq!(end_turn(&mut clients).0.matches("PONG").count(), expected);
    }
}

#[test]
fn many_clients_with_many_commands_share_a_turn() {
    const CLIENTS: usize = 500;
    let mut clients = Clients::new(CLIENTS, 1 << 20, 1 << 20, 0);
    for connection in (0..CLIENTS).map(ConnectionId) {
        clients.accept(Instant(0), connection, "");
        clients.mark_readable(connection);
    }
    clients.reads(Instant(0), &mut Vec::new());
    for connection in (0..CLIENTS).map(ConnectionId) {
        clients.receive(connection, "GET a\r\n".repeat(1_000).as_bytes(), Received::More);
    }
    let batches = batches(&mut clients);
    assert_eq!(batches.len(), CLIENTS);
    let commands: usize = batches.iter().map(|batch| batch.request.batch.len()).sum();
    assert!(commands <= CLIENTS_OPERATIONS_PER_TURN, "{commands}");
}

#[test]
fn commands_that_visit_all_keys_are_executed_in_separate_turns() {
    let mut clients = client(b"GET a\r\nKEYS *\r\nKEYS *\r\n", Received::All);
    assert_eq!(batches(&mut clients).remove(0).request.batch.len(), 2);
}

/// Sends a request that needs no store, and returns the reply.
fn ask(clients: &mut Clients, line: &str) -> String {
    clients.mark_readable(CLIENT);
    clients.reads(Instant(0), &mut Vec::new());
    clients.receive(CLIENT, format!("{line}\r\n").as_bytes(), Received::All);
    assert_eq!(batches(clients).len(), 0, "{line}");
    end_turn(clients).0
}

#[test]
fn slow_commands_are_recorded_with_their_arguments_but_not_with_passwords() {
    let secret = "ACL SETUSER a >secret\r\n";
    let mut clients = client(secret.as_bytes(), Received::All);
    assert_eq!(batches(&mut clients).len(), 1);
    let later = |milliseconds| {
        let monotonic = Instant(0) + Span::milliseconds(milliseconds);
        Now { monotonic, wall: WallClock(milliseconds) }
    };
    clients.reply(later(100), CLIENT, Outcome::Done(vec![Value::Okay]));
    end_turn(&mut clients);
    let long = "x".repeat(200);
    for (milliseconds, key) in [(200, "long"), (99, "fast")] {
        clients.mark_readable(CLIENT);
        clients.reads(Instant(0), &mut Vec::new());
        let input = format!("SET {key} {long}\r\nGET b\r\n");
        clients.receive(CLIENT, input.as_bytes(), Received::All);
        assert_eq!(batches(&mut clients).len(), 1);
        clients.reply(later(milliseconds), CLIENT, Outcome::Done(vec![Value::Okay, Value::Nil]));
        end_turn(&mut clients);
    }
    let statistics = clients.statistics.borrow();
    let text = |words: &[Vec<u8>]| String::from_utf8(words.join(&b' ')).expect("a text");
    let slow: Vec<_> =
        statistics.slow_log.entries().map(|entry| (entry.duration, text(&entry.words))).collect();
    let cut = format!("SET long {}... (72 more bytes) ... (1 more commands)", "x".repeat(128));
    let wanted = [(200, cut), (100, "acl setuser".to_owned())];
    assert_eq!(slow, wanted.map(|(duration, text)| (Span::milliseconds(duration), text)));
    assert_eq!((statistics.total_commands, statistics.writes.count()), (5, 3));
}

#[test]
fn the_slow_log_shows_the_first_known_command_of_a_batch_that_is_executed_in_parts() {
    let mut clients = client(b"ACL SETUSR bob >secret\r\nGET a\r\nGET b\r\n", Received::More);
    let batch = batches(&mut clients).remove(0);
    let rest = ClientBatch::new(batch.request.batch.without_first(1));
    clients.reply(NOW, CLIENT, Outcome::Partial(vec![Value::Nil], Box::new(rest)));
    end_turn(&mut clients);
    let mut reads = Vec::new();
    clients.reads(Instant(0), &mut reads);
    assert!(reads.is_empty(), "the next input would replace the commands");
    assert_eq!(batches(&mut clients).len(), 1);
    let later = Now { monotonic: Instant(0) + Span::milliseconds(100), ..NOW };
    clients.reply(later, CLIENT, Outcome::Done(vec![Value::Nil]));
    let statistics = clients.statistics.borrow();
    let slow: Vec<_> = statistics.slow_log.entries().map(|entry| entry.words.join(&b' ')).collect();
    assert_eq!(slow, [b"GET a ... (1 more commands)"]);
}

#[test]
fn the_slow_log_shows_the_start_of_a_large_command_whose_input_was_freed() {
    let mut clients = Clients::new(10, 8 << 20, 1 << 20, 0);
    clients.accept(Instant(0), CLIENT, "");
    clients.mark_readable(CLIENT);
    clients.reads(Instant(0), &mut Vec::new());
    let value = "x".repeat(5 << 20);
    let others = "$1\r\ny\r\n".repeat(40);
    let input = format!("*43\r\n$5\r\nRPUSH\r\n$1\r\nl\r\n${}\r\n{value}\r\n{others}", value.len());
    clients.receive(CLIENT, input.as_bytes(), Received::All);
    assert_eq!(batches(&mut clients).len(), 1);
    assert!(clients.get_mut(CLIENT).expect("it is connected").input.buffer.parsed_since(0).is_empty());
    let later = Now { monotonic: Instant(0) + Span::milliseconds(100), ..NOW };
    clients.reply(later, CLIENT, Outcome::Done(vec![Value::Integer(41)]));
    let statistics = clients.statistics.borrow();
    let slow: Vec<_> = statistics.slow_log.entries().map(|entry| entry.words.join(&b' ')).collect();
    let start = &value[..128];
    let more = value.len() - 128;
    let others = "y ".repeat(28);
    assert_eq!(
        slow,
        [format!("RPUSH l {start}... ({more} more bytes) {others}... (12 more arguments)").as_bytes()]
    );
}

#[test]
fn a_long_argument_is_not_copied_while_it_arrives() {
    let mut clients = Clients::new(10, 32 << 20, 1 << 20, 0);
    clients.accept(Instant(0), CLIENT, "");
    let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 32 << 20);
    let mut addresses = Vec::new();
    for piece in std::iter::once(head.into_bytes()).chain(std::iter::repeat_n(vec![b'x'; 64 << 10], 160)) {
        clients.mark_readable(CLIENT);
        clients.reads(Instant(0), &mut Vec::new());
        clients.receive(CLIENT, &piece, Received::All);
        assert!(batches(&mut clients).is_empty());
        end_turn(&mut clients);
        addresses.push(clients.get_mut(CLIENT).expect("it is connected").input.buffer.unparsed().as_ptr());
    }
    addresses.dedup();
    assert_eq!(addresses.len(), 2, "the buffer moves once, when the length is known");
}

#[test]
fn the_slow_log_hides_passwords_in_rejected_commands() {
    for command in ["ONCE t ACL SETUSR bob >secret", "ONCE AUTH secret", "CONFIG SET requirepass secret"] {
        let mut clients = client(format!("{command}\r\nGET a\r\n").as_bytes(), Received::All);
        assert_eq!(batches(&mut clients).len(), 1);
        let later = Now { monotonic: Instant(0) + Span::milliseconds(100), ..NOW };
        clients.reply(later, CLIENT, Outcome::Done(vec![Value::Nil]));
        let statistics = clients.statistics.borrow();
        let entry = statistics.slow_log.entries().next().expect("the batch was slow");
        let text = String::from_utf8(entry.words.join(&b' ')).expect("a text");
        assert!(!text.contains("secret"), "{text}");
    }
}

#[test]
fn idle_clients_are_disconnected_after_the_timeout() {
    let mut clients = client(b"", Received::All);
    clients.accept(Instant(0), ConnectionId(2), "");
    let seconds = |count| Instant(0) + Span::milliseconds(1_000).times(count);
    let killed_at = |clients: &mut Clients, now| {
        clients.remove_idle(now);
        std::mem::take(&mut clients.killed)
    };
    assert_eq!(killed_at(&mut clients, seconds(99)), []);
    clients.modes.timeout.set(Span::milliseconds(100_000));
    assert_eq!(killed_at(&mut clients, seconds(99)), []);
    assert_eq!(clients.deadline(seconds(99)), Some(seconds(100)));
    ask(&mut clients, "SUBSCRIBE a");
    assert_eq!(killed_at(&mut clients, seconds(100)), [ConnectionId(2)], "a subscriber is not idle");
}

#[test]
fn connections_are_listed_and_closed() {
    let mut clients = client(b"", Received::All);
    clients.accept(Instant(0), ConnectionId(2), "10.0.0.2:1");
    clients.accept(Instant(0), ConnectionId(3), "10.0.0.3:1");
    clients.get_mut(ConnectionId(3)).expect("it is connected").session.set_local_address("10.0.0.1:7");
    assert!(ask(&mut clients, "CLIENT INFO").contains("id=1 addr= "));
    let list = ask(&mut clients, "CLIENT LIST");
    assert!(list.contains("\nid=2 addr=10.0.0.2:1 ") && list.contains(" cmd=client|list user="), "{list}");
    assert_eq!(ask(&mut clients, "CLIENT LIST TYPE pubsub"), "$0\r\n\r\n");
    assert_eq!(ask(&mut clients, "CLIENT LIST ID 3 7").matches("id=").count(), 1);
    for (line, reply, killed) in [
        ("CLIENT KILL 10.0.0.9:1", "-ERR No such client", &[][..]),
        ("CLIENT KILL ID x", "-ERR client-id should be greater than 0", &[]),
        ("CLIENT KILL ID 0", "-ERR client-id should be greater than 0", &[]),
        ("CLIENT KILL ID", "-ERR No such client", &[]),
        ("CLIENT KILL ADDR 10.0.0.2:1 ID 3", ":0", &[]),
        ("CLIENT KILL NOT-ID 2 USER default DB 0", ":1", &[3]),
        ("CLIENT KILL IP 10.0.0.2", ":1", &[2]),
        ("CLIENT KILL LADDR 10.0.0.3:1", ":0", &[]),
        ("CLIENT KILL LADDR 10.0.0.1:7", ":1", &[3]),
        ("CLIENT KILL 10.0.0.2:1", "+OK", &[2]),
        ("CLIENT KILL USER nobody", "-ERR No such user 'nobody'", &[]),
        ("CLIENT KILL TYPE foo", "-ERR Unknown client type 'foo'", &[]),
        ("CLIENT KILL USER default", ":2", &[2, 3]),
    ] {
        assert_eq!(ask(&mut clients, line).trim_end(), reply, "{line}");
        let killed: Vec<ConnectionId> = killed.iter().copied().map(ConnectionId).collect();
        assert_eq!(std::mem::take(&mut clients.killed), killed, "{line}");
    }
    for (line, reply) in [
        ("CLIENT SETINFO LIB-NAME redis-py", "+OK"),
        ("CLIENT SETINFO lib-ver 5.0.1", "+OK"),
        ("CLIENT SETINFO lib-ver é", "-ERR lib-ver cannot contain spaces, newlines or special characters."),
        ("CLIENT SETINFO other x", "-ERR Unrecognized option 'other'"),
    ] {
        assert_eq!(ask(&mut clients, line).trim_end(), reply, "{line}");
    }
    ask(&mut clients, "RESET");
    let list = ask(&mut clients, "CLIENT LIST");
    assert!(list.contains("\nid=3 addr=10.0.0.3:1 laddr=10.0.0.1:7 fd=3 name= "), "{list}");
    assert!(list.contains(" lib-name=redis-py lib-ver=5.0.1 tot-net-in="), "{list}");
    assert_eq!(ask(&mut clients, "CLIENT KILL ID 1 SKIPME no"), ":1\r\n");
    assert!(clients.get_mut(CLIENT).is_none(), "it is closed after the reply");
}

/// A client with a socket that is full in both directions unless the client reads.
struct Sender {
    unsent: Vec<u8>,
    replies: Vec<u8>,
}

/// A turn at this time, in which each GET has a reply of `value_bytes`.
fn turn(
    clients: &mut Clients,
    senders: &mut [Sender],
    now: Instant,
    value_bytes: usize,
    reader: Option<usize>,
) {
    let mut reads = Vec::new();
    let mut batches = Vec::new();
    clients.reads(now, &mut reads);
    for Read { connection, budget } in reads {
        let unsent = &mut senders[connection.0].unsent;
        let bytes: Vec<u8> = unsent.drain(..budget.min(unsent.len())).collect();
        clients.receive(connection, &bytes, if unsent.is_empty() { Received::All } else { Received::More });
    }
    clients.handle_requests(NOW, &NodeInfo::default(), &mut |connection, batch, _| {
        batches.push((connection, batch));
        RequestNumber(1)
    });
    for (connection, batch) in batches {
        let fits = value_bytes <= batch.request.reply_bytes_max || batch.is_write();
        let letter = u8::try_from(connection.0).expect("there are few clients") + b'A';
        let values = vec![Value::bytes(&vec![letter; value_bytes]); usize::from(fits)];
        let rest = Box::new(ClientBatch::new(batch.request.batch.without_first(values.len())));
        let outcome = if rest.is_empty() { Outcome::Done(values) } else { Outcome::Partial(values, rest) };
        clients.reply(NOW, connection, outcome);
    }
    for connection in std::mem::take(&mut clients.killed) {
        clients.remove(connection);
    }
    clients.end_turn(&mut Vec::new());
    while let Some(reader) = reader
        && let Some(client) = clients.get_mut(ConnectionId(reader)).filter(|client| client.output.is_ready())
    {
        let output = client.output.next().to_vec();
        clients.mark_sent(ConnectionId(reader), output.len(), &mut Vec::new());
        senders[reader].replies.extend(output);
    }
}

/// Clients that each send this number of GET with a long key.
fn senders(counts: &[usize]) -> (Clients, Vec<Sender>) {
    let mut clients = Clients::new(100, 1 << 20, 1 << 20, 0);
    let request = format!("*2\r\n$3\r\nGET\r\n$50000\r\n{}\r\n", "k".repeat(50_000));
    let senders = counts.iter().enumerate().map(|(number, count)| {
        clients.accept(Instant(0), ConnectionId(number), "");
        clients.mark_readable(ConnectionId(number));
        Sender { unsent: request.repeat(*count).into_bytes(), replies: Vec::new() }
    });
    let senders = senders.collect();
    (clients, senders)
}

/// Runs turns for this time, as long as the node asks for them. Returns the time at the end.
fn run_for(
    (clients, senders): &mut (Clients, Vec<Sender>),
    mut now: Instant,
    span: Span,
    reader: Option<usize>,
) -> Instant {
    let end = now + span;
    for _ in 0..10_000 {
        turn(clients, senders, now, 300_000, reader);
        match if clients.has_work() { Some(now) } else { clients.deadline(now) } {
            Some(next) if next <= end => now = next.max(now),
            _ => return end,
        }
    }
    panic!("the node never rests");
}

#[test]
fn a_pipeline_is_received_although_its_replies_are_not_read() {
    let mut all = senders(&[100]);
    let now = run_for(&mut all, Instant(0), stalls::CHECK_INTERVAL.times(3), None);
    assert!(all.1[0].unsent.is_empty() && all.0.stalls.bytes > 4_000_000);
    all.0.receive(ConnectionId(0), &[], Received::End);
    run_for(&mut all, now, Span(0), Some(0));
    assert_eq!(all.1[0].replies.len(), 100 * 300_011);
    assert_eq!((all.0.len(), all.0.stalls.bytes, all.0.deadline(now)), (0, 0, None));
}

#[test]
fn a_pipeline_beyond_the_limit_ends_with_an_error_after_the_replies() {
    let mut all = senders(&[100]);
    all.0.modes.unread_bytes_max.set(1 << 20);
    let now = run_for(&mut all, Instant(0), Span(stalls::STALL_TIMEOUT.0 - stalls::CHECK_INTERVAL.0), None);
    assert!(!all.1[0].unsent.is_empty() && all.0.stalls.bytes > 700_000 && all.0.unread_room() == 0);
    let now = run_for(&mut all, now, stalls::CHECK_INTERVAL.times(3), None);
    assert!(all.1[0].unsent.is_empty() && all.0.stalls.bytes < 300, "only the error remains");
    run_for(&mut all, now, Span(0), Some(0));
    let replies = String::from_utf8_lossy(&all.1[0].replies);
    let (values, error) = replies.split_once("-ERR").expect("an error");
    assert!(!values.is_empty() && values.len().is_multiple_of(300_011));
    assert!(error.ends_with("limit of 1048576 bytes (setting client-query-buffer-limit)\r\n"), "{error}");
}

#[test]
fn clients_that_do_not_read_delay_others_only_beyond_the_limit() {
    let mut all = senders(&[1; 41]);
    run_for(&mut all, Instant(0), Span(0), Some(40));
    assert_eq!((all.1[40].replies.len(), all.0.len()), (300_011, 41));
    let mut all = senders(&[1; 65]);
    all.0.modes.unread_bytes_max.set(1 << 20);
    let now =
        run_for(&mut all, Instant(0), Span(stalls::STALL_TIMEOUT.0 - stalls::CHECK_INTERVAL.0), Some(64));
    assert!(all.1[64].replies.is_empty() && all.0.used_bytes() <= 24 << 20);
    run_for(&mut all, now, stalls::CHECK_INTERVAL.times(9), Some(64));
    assert_eq!(all.1[64].replies.len(), 300_011);
    assert_eq!(all.0.len(), 61, "four clients had to make room");
}

#[test]
fn one_batch_creates_many_users_but_ends_after_a_change_of_the_own_one() {
    let requests = ["a on", "b on", "default on", "c on"].map(|rest| format!("ACL SETUSER {rest}\r\n"));
    let batch = batches(&mut client(requests.concat().as_bytes(), Received::All)).remove(0);
    assert_eq!((batch.request.batch.len(), batch.changes_users), (3, true));
}

/// A pool with this much spare memory.
fn pool(mebibytes: usize) -> Pool {
    let pool = Pool::new(256 << 20);
    pool.hold(Account::Keys, pool.spare() - (mebibytes << 20));
    pool
}

/// Clients of a node with this much spare memory.
fn on_small_node(counts: &[usize], mebibytes: usize) -> (Clients, Vec<Sender>) {
    let mut all = senders(counts);
    all.0.fit_into(&pool(mebibytes));
    all
}

/// Lets a client send 900 kB of a value of 1 MB.
fn begin_upload((clients, senders): &mut (Clients, Vec<Sender>), number: usize) {
    senders[number].unsent = [&b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n"[..], &[b'v'; 900_000]].concat();
    clients.mark_readable(ConnectionId(number));
}

#[test]
fn a_slow_upload_is_ended_only_if_another_one_lacks_the_spare_memory() {
    let mut all = on_small_node(&[0; 6], 9);
    let received = |senders: &[Sender]| senders.iter().filter(|it| it.unsent.is_empty()).count();
    (0..4).for_each(|number| begin_upload(&mut all, number));
    let now = run_for(&mut all, Instant(0), budget::TRANSFER_TIMEOUT, None);
    let mut dipped = pool(9);
    dipped.set_measured(dipped.total(), Unaccounted { excess: 9 << 20, ..Unaccounted::default() });
    all.0.fit_into(&dipped);
    begin_upload(&mut all, 4);
    run_for(&mut all, now, Span(0), None);
    assert_eq!(received(&all.1[..5]), 4);
    let now = run_for(&mut all, now, stalls::STALL_TIMEOUT, None);
    assert_eq!((received(&all.1), all.0.len()), (6, 6));
    begin_upload(&mut all, 5);
    run_for(&mut all, now, stalls::STALL_TIMEOUT, None);
    assert_eq!((received(&all.1), all.0.len()), (6, 5));
}

#[test]
fn an_upload_is_dropped_when_the_keys_have_taken_its_memory() {
    let mut all = senders(&[0]);
    all.0.bounds.bulk_bytes_max = 16 << 20;
    all.0.fit_into(&pool(20));
    let send = |all: &mut (Clients, Vec<Sender>), bytes: &[u8]| {
        all.1[0].unsent = bytes.to_vec();
        all.0.mark_readable(ConnectionId(0));
        run_for(all, Instant(0), Span(0), Some(0));
    };
    send(&mut all, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4000000\r\n");
    send(&mut all, &vec![b'v'; 3_999_999]);
    assert!(all.0.used_bytes() > 4_000_000);
    all.0.fit_into(&pool(9));
    send(&mut all, b"v");
    assert!(all.0.used_bytes() < 100_000);
    send(&mut all, b"\r\nPING\r\n");
    let replies = String::from_utf8_lossy(&all.1[0].replies);
    assert!(replies.starts_with("-OOM nothing was done") && replies.ends_with("+PONG\r\n"), "{replies}");
}

#[test]
fn an_upload_waits_for_the_entries_that_may_use_its_memory() {
    let mut all = on_small_node(&[0], 9);
    let pool = pool(9);
    begin_upload(&mut all, 0);
    all.0.memory.unpromised = 0;
    let mut is_received = |promised| {
        run_for(&mut all, Instant(0), Span(0), None);
        all.0.fit_into(&pool);
        all.0.announce_claim(&pool, || Some(promised));
        run_for(&mut all, Instant(0), Span(0), None);
        all.1[0].unsent.is_empty()
    };
    assert!(!is_received(6_190_000));
    assert!(pool.free() < 8_500_000, "new entries get less");
    assert!(is_received(quorate_base::pool::for_entry(pool.free()) / 8 * 7));
}

#[test]
fn a_read_is_refused_only_with_the_highest_limit() {
    let mut all = on_small_node(&[0; 8], 15);
    (2..8).for_each(|number| begin_upload(&mut all, number));
    run_for(&mut all, Instant(0), Span(0), None);
    let clients = &mut all.0;
    let mut limits = Vec::new();
    clients.mark_readable(CLIENT);
    clients.receive(CLIENT, b"LRANGE list 0 -1\r\n", Received::All);
    let output = loop {
        clients.reads(Instant(0), &mut Vec::new());
        let Some(batch) = batches(clients).pop() else {
            (2..8).for_each(|number| _ = clients.remove(ConnectionId(number)));
            continue;
        };
        limits.push(batch.request.reply_bytes_max / 1_000_000);
        let outcome = match limits.last() {
            Some(0) => Outcome::Partial(Vec::new(), Box::new(batch)),
            _ => Outcome::Done(vec![Value::Error("OOM too long".into())]),
        };
        clients.reply(NOW, CLIENT, outcome);
        if let Some(output) = Some(end_turn(clients).0).filter(|output| !output.is_empty()) {
            break output;
        }
    };
    assert_eq!((&limits[..], &output[..]), (&[0, 0, 4, 6][..], "-OOM too long\r\n"));
}

#[test]
fn replies_to_writes_are_kept_until_the_memory_is_used_up() {
    for (spare, kept) in [(48, 40), (32, 29)] {
        let mut all = on_small_node(&[0; 40], spare);
        (0..40).for_each(|number| all.0.receive(ConnectionId(number), b"RPOP list\r\n", Received::All));
        assert_eq!(batches(&mut all.0).len(), 40);
        for number in 0..40_u8 {
            let value = Value::bytes(&vec![number; if number == 0 { 10 } else { 1 << 20 }]);
            all.0.reply(NOW, ConnectionId(number.into()), Outcome::Done(vec![value]));
        }
        run_for(&mut all, Instant(0), budget::TRANSFER_TIMEOUT.times(2), None);
        assert_eq!(all.0.len(), kept);
        assert!(all.0.used_bytes() < spare << 20 && all.0.get(ConnectionId(0)).is_some());
    }
}

#[test]
fn blocked_readers_share_one_copy_of_an_entry() {
    for bytes in [3_000, 100_000] {
        let mut all = on_small_node(&[0; 100], 4);
        let readers = || (0..100).map(ConnectionId);
        readers().for_each(|id| all.0.receive(id, b"XREAD BLOCK 0 STREAMS s $\r\n", Received::All));
        assert_eq!((0..3).flat_map(|_| batches(&mut all.0)).count(), 100, "they take turns");
        let entry = Value::Array(vec![Value::bytes(&vec![0; bytes])]);
        readers().for_each(|id| all.0.reply(NOW, id, Outcome::Done(vec![entry.clone()])));
        run_for(&mut all, Instant(0), stalls::STALL_TIMEOUT.times(2), None);
        assert!(all.0.len() == 100 && all.0.used_bytes() < 2 * bytes);
    }
}

#[test]
fn many_pipelines_have_no_more_commands_in_progress_than_fifty() {
    let in_progress = |count: usize, are_closed: bool| {
        let mut clients = Clients::new(count, 1 << 20, 1 << 20, 0);
        let mut sizes = vec![0; count];
        (0..count).for_each(|number| assert!(clients.accept(Instant(0), ConnectionId(number), "")));
        for number in (0..count).chain(0..count) {
            let id = ConnectionId(number);
            if are_closed {
                clients.closed(id);
            }
            clients.reply(NOW, id, Outcome::Done(vec![Value::Nil; sizes[number]]));
            clients.reads(Instant(0), &mut Vec::new());
            clients.receive(id, &b"DEL a\r\n".repeat(1_024), Received::All);
            sizes[number] = batches(&mut clients)[0].request.batch.len();
            clients.end_turn(&mut Vec::new());
        }
        sizes
    };
    assert_eq!(in_progress(50, false), [1_024; 50]);
    assert_eq!(in_progress(200, false), [264; 200]);
    assert_eq!(in_progress(100, true), [16; 100]);
}

#[test]
fn a_node_without_memory_for_connections_serves_an_administrator() {
    let mut clients = Clients::new(1_000, 1 << 20, 1 << 20, 0);
    let pool = pool(0);
    let connect = |clients: &mut Clients, id| {
        clients.accept(Instant(0), id, "");
        clients.restrict_if_full(id, &pool).map(|replaced| clients.remove(replaced));
    };
    (2..400).chain([1]).for_each(|number| connect(&mut clients, ConnectionId(number)));
    assert!(ask(&mut clients, "RESET\r\nSUBSCRIBE a").contains(crate::restriction::NO_MEMORY));
    assert_eq!(ask(&mut clients, "CLIENT KILL ID 9999"), ":0\r\n");
    (400..800).for_each(|number| connect(&mut clients, ConnectionId(number)));
    assert!((300..500).contains(&clients.len()), "{}", clients.len());
    pool.hold(Account::Keys, 0);
    clients.fit_into(&pool);
    assert!(ask(&mut clients, "SUBSCRIBE a").starts_with("*3"));
}

#[test]
fn idle_connections_of_a_small_node_keep_no_buffers() {
    let (mut clients, _) = on_small_node(&[0; 100], 32);
    let request = format!("ECHO {}\r\n", "x".repeat(15_000));
    for connection in (0..100).map(ConnectionId) {
        clients.mark_readable(connection);
        clients.receive(connection, request.as_bytes(), Received::All);
        assert!(batches(&mut clients).is_empty());
        clients.mark_sent(connection, 15_010, &mut Vec::new());
        clients.end_turn(&mut Vec::new());
    }
    assert!(clients.used_bytes() < 1 << 20, "{}", clients.used_bytes());
}

#[test]
fn a_blocked_client_gives_up_its_reservation() {
    let (mut clients, _) = on_small_node(&[0; 2], 64);
    let mut receive = |bytes: &[u8]| {
        clients.receive(CLIENT, bytes, Received::All);
        assert!(batches(&mut clients).is_empty());
        end_turn(&mut clients);
        clients.reads(Instant(0), &mut Vec::new());
    };
    receive(b"*3\r\n$5\r\nLPUSH\r\n$1\r\nq\r\n$1000000\r\n");
    receive(("v".repeat(1_000_000) + "\r\nBLPOP result 0\r\n").as_bytes());
    assert!(batches(&mut clients).len() == 1 && clients.reservations.request_bytes > 1_000_000);
    clients.reply(NOW, CLIENT, Outcome::Done(vec![Value::Integer(1)]));
    assert_eq!(batches(&mut clients).len(), 1);
    clients.reply(NOW, CLIENT, Outcome::Blocked);
    end_turn(&mut clients);
    assert_eq!(clients.reservations.holders().count(), 0);
}

#[test]
fn connections_take_turns_if_the_memory_is_too_small_for_all_their_replies() {
    let mut clients = Clients::new(2_000, 1 << 20, 1 << 20, 0);
    let mut served = Vec::new();
    for connection in (1..=2_000).map(ConnectionId) {
        clients.accept(Instant(0), connection, "");
        clients.mark_readable(connection);
        clients.receive(connection, &b"PING\r\n".repeat(100), Received::All);
    }
    let pool = Pool::new(64 << 20);
    clients.fit_into(&pool);
    for _ in 0..5 {
        batches(&mut clients);
        clients.end_turn(&mut Vec::new());
        served.push(clients.iter().filter(|(_, client)| client.output.is_ready()).count());
    }
    assert!(served[0] * CLIENT_SHARE_BYTES_MIN < pool.free() / 2 && served[4] == 2_000, "{served:?}");
}

#[test]
fn after_their_first_batch_closed_connections_take_turns() {
    let mut clients = Clients::new(101, 1 << 20, 1 << 20, 0);
    let open = ConnectionId(100);
    let ids = || (0..=open.0).map(ConnectionId);
    let send = |clients: &mut Clients, id| {
        clients.mark_readable(id);
        clients.receive(id, b"DEL a\r\n", Received::All);
    };
    let turn = |clients: &mut Clients| {
        let count = batches(clients).len();
        clients.end_turn(&mut Vec::new());
        count
    };

    for id in ids() {
        assert!(clients.accept(Instant(0), id, ""));
        send(&mut clients, id);
        if id != open {
            clients.closed(id);
        }
    }
    assert_eq!(turn(&mut clients), 101);

    for id in ids() {
        clients.reply(NOW, id, Outcome::Done(vec![Value::Nil]));
        send(&mut clients, id);
    }
    assert_eq!([(); 8].map(|()| turn(&mut clients)), [17, 16, 16, 16, 16, 16, 4, 0]);
}
