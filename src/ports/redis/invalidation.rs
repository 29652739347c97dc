//! Tells clients with CLIENT TRACKING which of their cached keys have changed.
//!
//! Replies and invalidations have the order of the log. A client that learns of a write from a reply must not
//! use a value that an earlier write has changed, so those invalidations come first. Two kinds follow the
//! reply: those for the client's own write, as in Redis, and those for a value in the reply itself.
//! `commands::context::tracking` decides which client is told of which keys.
//!
//! If this node has installed a snapshot instead of executing all log entries, or does not catch up in time
//! (see `up_to_date`), it tells its clients to empty their caches. A client must do that by itself when its
//! connection ends: after a restart, a node does not know what its former clients have cached.

use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_base::time::{Instant, Now};
use quorate_base::triggers::TriggeredStep;
use quorate_commands::Invalidation;
use quorate_group::{CatchUp, Changes, ClusterView, ConnectionId, Requester, SubscriberLoss};
use quorate_raft::Index;
use quorate_store::Key;
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::client::Client;
use super::clients::Clients;
use super::push_queue::Frame;
use super::subscribers::connection;
use super::up_to_date::Step;
use crate::port::RedisPort;

/// The channel on which clients with RESP2 get invalidation messages, as in Redis.
const CHANNEL: &[u8] = b"__redis__:invalidate";

impl RedisPort {
    /// If clients have cached something, checks whether this node executes all changes in time; see
    /// `UpToDateCheck`.
    pub fn check_up_to_date(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        let is_needed = self.clients.tracking.borrow().has_readers();
        match self.up_to_date.turn(now.monotonic, is_needed) {
            Step::Wait => {}
            Step::Ask => _ = cluster.submit(now, Requester::CacheCheck, CatchUp::Complete.into()),
            Step::EmptyCaches => self.clients.tracking.borrow_mut().invalidate_all(),
        }
    }

    /// When [`RedisPort::check_up_to_date`] has to be called next. `None` if no client has cached anything.
    pub fn up_to_date_deadline(&self) -> Option<Instant> {
        self.clients.tracking.borrow().has_readers().then(|| self.up_to_date.deadline())
    }

    /// Tells the clients with CLIENT TRACKING which of their cached keys were changed in this turn. The
    /// replies to their writes were `postponed`, and are written here, so that replies and invalidations have
    /// the order of the log. Also disconnects clients that do not read their messages.
    pub(super) fn deliver_invalidations(
        &mut self,
        now: Now,
        changes: &Changes,
        cluster: &mut ClusterView<'_>,
    ) {
        // Scripts report the keys that they have read only when they are executed.
        let tracking = Rc::clone(&self.clients.tracking);
        for (index, keys) in cluster.store().interpreter().reads.take() {
            tracking.borrow_mut().record_script_reads(Index(index), keys);
        }

        // This node has missed changes, or has not executed a write that is already confirmed. It cannot name
        // the keys, so the clients must empty their caches.
        if changes.has_gap || changes.has_stale_caches {
            tracking.borrow_mut().invalidate_all();
        }
        let has_receivers = !tracking.borrow().is_empty() || !self.postponed.is_empty();
        if !TriggeredStep::Invalidations.is_due(has_receivers) {
            return;
        }

        // Clients that have not read the messages of earlier turns must not use more and more memory.
        let slow = if tracking.borrow().is_empty() { Vec::new() } else { self.clients.slow_subscribers() };
        let waiting_bytes = self.clients.waiting.get();

        // `writers` gets the postponed replies to writes. Its keys are *origins*: the numbers by which log
        // entries name the client that has made a change.
        let is_writer =
            |(id, _): &mut (ConnectionId, _)| self.clients.get(*id).is_some_and(|it| it.timing.is_writing());
        let writers = self.postponed.extract_if(.., is_writer);
        let mut writers: BTreeMap<_, _> = writers
            .map(|(id, outcome)| (tracking.borrow().origin_of(id.0 as u64).0, (id, outcome)))
            .collect();

        // `changes.outdated` has the changed keys of each log entry, and `reported` counts the entries that
        // were passed on. Each writer gets its reply just before the invalidations of its first own change,
        // and after those of all earlier changes.
        let mut reported = 0;
        for (place, (_, keys)) in changes.outdated.iter().enumerate() {
            let writer = keys.iter().find_map(|key| writers.remove(&key.origin?.0));
            if let Some((client, outcome)) = writer {
                tracking.borrow_mut().report_changes(&changes.outdated[reported..place]);
                reported = place;
                self.clients.push_invalidations();
                self.reply_to_client(now, client, outcome, cluster);
            }
        }
        tracking.borrow_mut().report_changes(&changes.outdated[reported..]);
        self.clients.push_invalidations();

        // A slow client is disconnected only if this turn has added messages.
        if self.clients.waiting.get() > waiting_bytes {
            self.disconnect_subscribers(&slow, SubscriberLoss::Slow, cluster);
        }

        // These writers have no change in this turn.
        for (client, outcome) in writers.into_values() {
            self.reply_to_client(now, client, outcome, cluster);
        }
    }

    /// Writes the other postponed replies, after the invalidations and messages of this turn.
    pub(super) fn deliver_postponed(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        for (client, outcome) in std::mem::take(&mut self.postponed) {
            self.reply_to_client(now, client, outcome, cluster);
        }
        self.clients.push_invalidations();
    }
}

/// The form in which a connection gets an invalidation message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    /// As a push of RESP3.
    Push,
    /// Like a published message, for RESP2.
    Message,
}

impl Clients {
    /// Queues the invalidation messages that are due.
    fn push_invalidations(&mut self) {
        let invalidations = self.tracking.borrow_mut().take_invalidations();
        invalidations.iter().for_each(|invalidation| self.invalidate(invalidation));
    }

    /// Tells clients which of their cached keys are outdated. The message is encoded once for each form.
    fn invalidate(&mut self, invalidation: &Invalidation) {
        let mut frames = [None, None];
        let keys = invalidation.keys.as_deref();
        for reader in invalidation.clients.iter().copied() {
            // The client may have ended tracking since the message was created.
            let Some(redirect) = self.tracking.borrow().redirect(reader) else { continue };
            let target = if redirect.is_some() { self.target_of(reader) } else { Some((None, reader)) };
            if let Some((Some(node), target)) = target {
                self.redirected.add(reader, (node, target), keys.unwrap_or_default());
            } else if let Some(target) = target.and_then(|(_, target)| self.find(target)) {
                self.push_invalidation(target, redirect.is_some(), keys, &mut frames);
            } else {
                self.report_broken_redirect(reader);
            }
        }
    }

    /// Sends an invalidation message to a connection. `frames` keeps each form of it for further connections.
    pub(crate) fn push_invalidation(
        &mut self,
        target: ConnectionId,
        is_redirected: bool,
        keys: Option<&[Key]>,
        frames: &mut [Option<Rc<Frame>>; 2],
    ) {
        let Some(state) = self.get(target).map(Client::settings) else { return };
        let form = match state.protocol {
            Protocol::Resp3 => Form::Push,
            Protocol::Resp2 if is_redirected && state.is_subscriber() => Form::Message,
            // As in Redis: RESP2 has no messages outside of subscriptions.
            Protocol::Resp2 => return,
        };
        let frame =
            frames[form as usize].get_or_insert_with(|| Frame::new(encode(form, keys), &self.waiting));
        self.push(target, frame);
    }

    /// The connection that should get the messages for a client has ended.
    pub(crate) fn report_broken_redirect(&mut self, reader: u64) {
        let Some(Some(redirect)) = self.tracking.borrow().redirect(reader) else { return };
        self.tracking.borrow_mut().break_redirect(reader);
        let client: ConnectionId = connection(reader);
        if self.get_mut(client).is_some_and(|client| client.settings().protocol == Protocol::Resp3) {
            let mut bytes = Vec::new();
            let mut writer = ReplyWriter::new(&mut bytes, Protocol::Resp3);
            writer.push(2);
            writer.bulk(b"tracking-redir-broken");
            writer.integer(i64::try_from(redirect).unwrap_or(i64::MAX));
            self.push(client, &Frame::new(bytes, &self.waiting));
        }
    }
}

/// Encodes the message of CLIENT TRACKING that tells a client that its cached `keys` are outdated. Without
/// `keys`, the client has to empty its cache. A client with RESP3 gets a push, and one with RESP2 a message
/// on the channel `__redis__:invalidate`.
fn encode(form: Form, keys: Option<&[Key]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let protocol = if form == Form::Push { Protocol::Resp3 } else { Protocol::Resp2 };
    let mut writer = ReplyWriter::new(&mut bytes, protocol);

    match form {
        Form::Push => {
            writer.push(2);
            writer.bulk(b"invalidate");
        }
        Form::Message => {
            writer.push(3);
            writer.bulk(b"message");
            writer.bulk(CHANNEL);
        }
    }

    match keys {
        None => writer.null(),
        Some(keys) => {
            writer.array(keys.len());
            keys.iter().for_each(|key| writer.bulk(key.as_bytes()));
        }
    }

    bytes
}

#[cfg(test)]
mod tests {
    use quorate_base::time::WallClock;
    use quorate_commands::NodeInfo;
    use quorate_group::{Outcome, Received};
    use quorate_raft::Index;
    use quorate_store::{OutdatedKey, Value};

    use super::*;

    const NOW: Now = Now { monotonic: Instant(0), wall: WallClock(0) };

    fn clients(count: usize) -> Clients {
        let mut clients = Clients::new(10, 1 << 20, 1 << 20, 0);
        for number in 1..=count {
            assert!(clients.accept(Instant(0), ConnectionId(number), ""));
        }
        clients
    }

    /// Sends a request and returns the reply. If the request needs the store, the store returns 7.
    fn ask(clients: &mut Clients, number: usize, line: &str) -> String {
        begin(clients, number, line);
        clients.reply(NOW, ConnectionId(number), Outcome::Done(vec![Value::Integer(7)]));
        sent(clients, number)
    }

    /// Sends a request. If it needs the store, the client waits for the reply.
    fn begin(clients: &mut Clients, number: usize, line: &str) {
        clients.mark_readable(ConnectionId(number));
        clients.reads(Instant(0), &mut Vec::new());
        clients.receive(ConnectionId(number), format!("{line}\r\n").as_bytes(), Received::All);
        let subscriptions = Rc::clone(&clients.subscriptions);
        let tracking = Rc::clone(&clients.tracking);
        let node = NodeInfo { subscriptions, tracking, ..NodeInfo::default() };
        clients.handle_requests(NOW, &node, &mut |_, _, _| quorate_group::RequestNumber(1));
    }

    /// Tells the clients that a key has changed; `None` stands for all keys.
    fn change(clients: &mut Clients, key: Option<&str>) {
        let outdated = OutdatedKey { key: key.map(Key::from), origin: None };
        clients.tracking.borrow_mut().report_changes(&[(Index(1), vec![outdated])]);
        clients.push_invalidations();
    }

    /// What a client is sent.
    fn sent(clients: &mut Clients, number: usize) -> String {
        clients.end_turn(&mut Vec::new());
        let mut text = Vec::new();
        while let Some(output) =
            clients.get_mut(ConnectionId(number)).map(|client| client.output.next().to_vec())
            && !output.is_empty()
        {
            text.extend_from_slice(&output);
            clients.mark_sent(ConnectionId(number), output.len(), &mut Vec::new());
        }
        String::from_utf8(text).expect("a text").replace("\r\n", " ")
    }

    #[test]
    fn a_client_with_resp3_gets_the_messages_between_replies() {
        let mut clients = clients(1);
        ask(&mut clients, 1, "HELLO 3");
        assert_eq!(ask(&mut clients, 1, "CLIENT TRACKING ON"), "+OK ");
        assert_eq!(ask(&mut clients, 1, "GET a"), ":7 ");
        change(&mut clients, Some("a"));
        assert_eq!(sent(&mut clients, 1), ">2 $10 invalidate *1 $1 a ");
        // The key changes while it is being read.
        begin(&mut clients, 1, "GET a");
        change(&mut clients, Some("a"));
        assert_eq!(sent(&mut clients, 1), "");
        clients.reply(NOW, ConnectionId(1), Outcome::Done(vec![Value::Integer(8)]));
        clients.push_invalidations();
        assert_eq!(sent(&mut clients, 1), ":8 >2 $10 invalidate *1 $1 a ");
        change(&mut clients, None);
        assert_eq!(sent(&mut clients, 1), ">2 $10 invalidate _ ");
        assert_eq!(ask(&mut clients, 1, "CLIENT TRACKING OFF"), "+OK ");
        assert!(clients.tracking.borrow().is_empty());
    }

    #[test]
    fn a_reply_keeps_its_place_between_messages_that_are_too_long_to_be_copied() {
        let mut clients = clients(1);
        ask(&mut clients, 1, "HELLO 3");
        ask(&mut clients, 1, "CLIENT TRACKING ON BCAST");
        let long = "k".repeat(20_000);
        begin(&mut clients, 1, "PING\r\nGET a");
        [&long, "b"].into_iter().for_each(|key| change(&mut clients, Some(key)));
        clients.reply(NOW, ConnectionId(1), Outcome::Done(vec![Value::Integer(8)]));
        change(&mut clients, Some("c"));
        let text = sent(&mut clients, 1).replace(&long, "k").replace(">2 $10 invalidate *1 ", "");
        assert_eq!(text, "+PONG $20000 k $1 b :8 $1 c ");
    }

    #[test]
    fn the_keys_of_a_script_are_tracked() {
        let mut clients = clients(1);
        ask(&mut clients, 1, "HELLO 3");
        ask(&mut clients, 1, "CLIENT TRACKING ON");
        for command in ["EVAL", "EVALSHA", "FCALL", "EVAL_RO", "EVALSHA_RO", "FCALL_RO"] {
            ask(&mut clients, 1, &format!("{command} script 1 a b"));
            change(&mut clients, Some("b"));
            assert_eq!(sent(&mut clients, 1), "", "{command}");
            change(&mut clients, Some("a"));
            assert_eq!(sent(&mut clients, 1), ">2 $10 invalidate *1 $1 a ", "{command}");
        }
    }

    #[test]
    fn the_keys_of_a_rejected_command_are_not_tracked() {
        let mut clients = clients(1);
        ask(&mut clients, 1, "HELLO 3");
        ask(&mut clients, 1, "CLIENT TRACKING ON");
        begin(&mut clients, 1, "GET a b\r\n");
        assert!(sent(&mut clients, 1).starts_with("-ERR wrong number"));
        change(&mut clients, Some("a"));
        assert_eq!(sent(&mut clients, 1), "");
    }

    #[test]
    fn a_client_that_has_ended_tracking_gets_no_messages() {
        let mut clients = clients(2);
        for number in [1, 2] {
            ask(&mut clients, number, "HELLO 3");
            ask(&mut clients, number, "CLIENT TRACKING ON");
        }
        ask(&mut clients, 1, "GET a");
        ask(&mut clients, 1, "CLIENT TRACKING OFF");
        assert_eq!(ask(&mut clients, 2, "CONFIG SET tracking-table-max-keys 1"), "+OK ");
        // Now there are two keys, so the node stops tracking the first one.
        ask(&mut clients, 2, "GET b");
        clients.push_invalidations();
        assert_eq!(sent(&mut clients, 1), "");
    }

    #[test]
    fn another_connection_can_get_the_messages() {
        let mut clients = clients(3);
        ask(&mut clients, 2, "SUBSCRIBE __redis__:invalidate");
        assert_eq!(ask(&mut clients, 1, "CLIENT TRACKING ON REDIRECT 2 BCAST"), "+OK ");
        assert_eq!(ask(&mut clients, 1, "CLIENT GETREDIR"), ":2 ");
        change(&mut clients, Some("a"));
        change(&mut clients, None);
        let messages =
            "*3 $7 message $20 __redis__:invalidate *1 $1 a *3 $7 message $20 __redis__:invalidate $-1 ";
        assert_eq!((sent(&mut clients, 1), sent(&mut clients, 2)), (String::new(), messages.to_owned()));
        // Client 3 uses RESP3, so it is told that the connection for its messages has ended.
        ask(&mut clients, 3, "HELLO 3");
        ask(&mut clients, 3, "CLIENT TRACKING ON REDIRECT 2 BCAST");
        clients.remove(ConnectionId(2));
        change(&mut clients, Some("a"));
        assert_eq!(sent(&mut clients, 3), ">2 $21 tracking-redir-broken :2 ");
        let info = ask(&mut clients, 1, "CLIENT TRACKINGINFO");
        assert_eq!(
            info,
            "*6 $5 flags *3 $2 on $5 bcast $15 broken_redirect $8 redirect :2 $8 prefixes *1 $0  "
        );
    }

    #[test]
    fn a_client_can_choose_single_commands_and_transactions() {
        let mut clients = clients(1);
        ask(&mut clients, 1, "HELLO 3");
        ask(&mut clients, 1, "CLIENT TRACKING ON OPTIN");
        let tracked = |clients: &mut Clients| {
            change(clients, Some("a"));
            !sent(clients, 1).is_empty()
        };
        ask(&mut clients, 1, "GET a");
        assert!(!tracked(&mut clients));
        ask(&mut clients, 1, "CLIENT CACHING YES\r\nGET a");
        assert!(tracked(&mut clients));
        ask(&mut clients, 1, "CLIENT CACHING YES\r\nPING\r\nGET a");
        assert!(!tracked(&mut clients), "it is only for the next command");
        ask(&mut clients, 1, "CLIENT CACHING YES\r\nMULTI\r\nGET b\r\nGET a\r\nEXEC");
        assert!(tracked(&mut clients));
        ask(&mut clients, 1, "CLIENT CACHING YES\r\nSET a 1");
        assert!(!tracked(&mut clients), "writes are not tracked");
        ask(&mut clients, 1, "CLIENT CACHING YES\r\nGET a");
        ask(&mut clients, 1, "RESET");
        assert!(clients.tracking.borrow().is_empty());
    }

    #[test]
    fn each_receiver_of_one_invalidation_gets_the_form_of_its_protocol() {
        let mut clients = clients(3);
        ask(&mut clients, 1, "HELLO 3");
        ask(&mut clients, 1, "CLIENT TRACKING ON BCAST");
        ask(&mut clients, 2, "SUBSCRIBE __redis__:invalidate");
        ask(&mut clients, 3, "CLIENT TRACKING ON BCAST REDIRECT 2");

        for (key, push, message) in [(Some("a"), "*1 $1 a", "*1 $1 a"), (None, "_", "$-1")] {
            change(&mut clients, key);
            assert_eq!(sent(&mut clients, 1), format!(">2 $10 invalidate {push} "));
            assert_eq!(sent(&mut clients, 2), format!("*3 $7 message $20 __redis__:invalidate {message} "));
        }
    }

    #[test]
    fn resp2_has_no_invalidations_without_both_a_redirect_and_a_subscription() {
        let mut clients = clients(3);
        assert_eq!(ask(&mut clients, 1, "CLIENT TRACKING ON BCAST REDIRECT 2"), "+OK ");
        assert_eq!(ask(&mut clients, 3, "CLIENT TRACKING ON BCAST"), "+OK ");
        ask(&mut clients, 3, "SUBSCRIBE __redis__:invalidate");

        change(&mut clients, Some("a"));
        assert_eq!([1, 2, 3].map(|number| sent(&mut clients, number)), ["", "", ""]);
    }
}
