//! A subscriber, to which the transactions of other clients publish messages.
//!
//! The subscriber connects to a random node, and to another one when the connection ends. As long as a
//! connection is open, the subscriber must get every message once and in the order of the log (C13).
//! In runs without lasting faults, its commands must also follow the messages that were committed before, and
//! the store must count it from its confirmation on.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_store::subscribers::Kind;
use quorate_store::{Rule, Value};

use super::{clients, resp};
use crate::environment::events::Event;
use crate::environment::wires::{End, WireId};
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// The channel of all messages.
pub(crate) const CHANNEL: &str = "news";

/// The subscriber and its connection.
#[derive(Default)]
pub(crate) struct Subscriber {
    wire: Option<WireId>,
    node: usize,
    input: Vec<u8>,
    subscription: Option<Subscription>,
    /// The number of messages that were committed when it sent its latest command.
    committed_before: usize,
    /// Whether the cluster version counted subscribers when it sent SUBSCRIBE.
    must_be_counted: bool,
    /// When its subscription has last begun or ended. Its node then writes a log entry.
    changed_at: Instant,
    /// The number of the last message that each node has delivered, by the node's incarnation. The node must
    /// not deliver this message or an earlier one again, not even after a restart.
    delivered: BTreeMap<u64, usize>,
}

/// The state of a confirmed subscription. Messages are numbered in the order of the log.
#[derive(Clone, Copy, Debug)]
struct Subscription {
    /// The number of messages that were committed when the confirmation arrived. The subscriber may get some
    /// of them, but must get all later ones.
    committed: usize,
    /// The number of messages that it must not get, because they were committed before it sent SUBSCRIBE.
    excluded: usize,
    /// The number of the next expected message; `None` before the first one.
    next: Option<usize>,
}

impl World {
    /// Connects to a random node.
    pub(crate) fn subscribe(&mut self) {
        let node = self.prng.place(self.machines.len());
        let wire = self.open(End::Subscriber, node);
        let subscriber = &mut self.subscriber;
        (subscriber.wire, subscriber.node, subscriber.subscription) = (Some(wire), node, None);
        subscriber.input.clear();
    }

    /// Sends `SUBSCRIBE` on a new connection. In runs with users, the subscriber authenticates first.
    pub(crate) fn subscriber_connected(&mut self, wire: WireId) {
        if self.subscriber.wire == Some(wire) {
            let login = self.settings.clients.has_users.then_some(clients::administrator_login());
            let subscribe = ["SUBSCRIBE", CHANNEL].map(|word| word.as_bytes().to_vec()).to_vec();
            let mut bytes = Vec::new();
            login.iter().chain([&subscribe]).for_each(|words| resp::encode(words, &mut bytes));
            self.subscriber.must_be_counted =
                self.oracle.committed_store().version().has(Rule::SubscriberCounts)
                    && self.must_hide_failures();
            self.subscriber.committed_before = self.oracle.messages().len();
            self.send_to_node(wire, &bytes);
        }
    }

    /// Sends PING, or sometimes subscribes again.
    pub(crate) fn ping_subscriber(&mut self, wire: WireId) {
        if self.subscriber.wire != Some(wire) || self.faults_stopped {
            return;
        }
        if self.prng.chance(50) {
            return self.subscriber_disconnected(wire);
        }
        self.subscriber.committed_before = self.oracle.messages().len();
        self.send_to_node(wire, b"*1\r\n$4\r\nPING\r\n");
    }

    fn schedule_ping(&mut self, wire: WireId) {
        if self.settings.hides_failures {
            let wait = up_to(&mut self.prng, Span(100_000));
            self.enqueue(wait, Event::PingSubscriber(wire));
        }
    }

    /// C13: checks that the reply to PING follows the messages that were committed before PING was sent.
    fn check_pong(&self) -> Checked {
        let next = self.subscriber.subscription.map_or(0, |it| it.next.unwrap_or(it.committed));
        if next < self.subscriber.committed_before && self.must_hide_failures() {
            return fail("C13", format!("the reply to PING overtakes message {next}"));
        }
        Ok(())
    }

    /// The number of subscribers of a node that a script would count now.
    fn counted_at_node(&self, at: usize) -> u32 {
        let stored = self.oracle.committed_store().subscribers().of_node(self.machines[at].id());
        stored.into_iter().flat_map(|node| node.listed(Kind::Channel)).map(|(_, count)| count).sum()
    }

    /// C13: checks that scripts count a subscription that has just been confirmed.
    fn check_counted(&self) -> Checked {
        let Subscriber { node, must_be_counted, .. } = self.subscriber;
        if must_be_counted && self.must_hide_failures() && self.counted_at_node(node) == 0 {
            return fail("C13", format!("node {node} confirms a subscription that the log lacks"));
        }
        Ok(())
    }

    /// The subscriber has subscribed or left, which needs a log entry.
    fn note_subscriber_change(&mut self) {
        self.subscriber.changed_at = self.now;
        self.idle_traffic.iter_mut().for_each(|traffic| traffic.subscriber_changes += 1);
    }

    /// Whether the subscriber has had the same subscription for this time, on one of these nodes.
    pub(crate) fn has_steady_subscriber(&self, nodes: &[usize], span: Span) -> bool {
        let Subscriber { node, subscription, changed_at, .. } = self.subscriber;
        subscription.is_some() && nodes.contains(&node) && changed_at + span <= self.now
    }

    /// How many of these nodes the subscriber has left, while the log still counts it there. A report that
    /// was not answered is only repeated after the timeout for requests.
    pub(crate) fn unreported_departures(&self, nodes: &[usize]) -> u64 {
        let is_outdated = |at: &&usize| **at != self.subscriber.node && self.counted_at_node(**at) > 0;
        nodes.iter().filter(is_outdated).count() as u64
    }

    /// Closes a connection that has ended or is given up, and schedules the next one.
    pub(crate) fn subscriber_disconnected(&mut self, wire: WireId) {
        if self.subscriber.wire == Some(wire) {
            self.subscriber.wire = None;
            self.note_subscriber_change();
            self.subscriber.subscription = None;
            self.close_end(wire, 0, End::Closed);
            let wait = up_to(&mut self.prng, Span(200_000));
            self.enqueue(wait, Event::Subscribe);
        }
    }

    /// Handles the confirmation of the subscription, and checks each message that follows.
    pub(crate) fn subscriber_receive(&mut self, wire: WireId, bytes: &[u8]) -> Checked {
        if self.subscriber.wire != Some(wire) {
            return Ok(());
        }
        self.subscriber.input.extend_from_slice(bytes);
        while let Some((reply, used)) = resp::parse(&self.subscriber.input) {
            self.subscriber.input.drain(..used);
            match &reply {
                // The node has no leader that could check the password.
                Value::Error(_) => {
                    self.subscriber_disconnected(wire);
                    return Ok(());
                }
                Value::Okay if self.settings.clients.has_users => {}
                Value::Array(parts) => match &parts[..] {
                    [Value::Bytes(kind), _, Value::Integer(1)] if **kind == *b"subscribe" => {
                        let committed = self.oracle.messages().len();
                        let excluded =
                            if self.must_hide_failures() { self.subscriber.committed_before } else { 0 };
                        self.subscriber.subscription = Some(Subscription { committed, excluded, next: None });
                        self.note_subscriber_change();
                        self.check_counted()?;
                        self.schedule_ping(wire);
                    }
                    [Value::Bytes(kind), _] if **kind == *b"pong" => {
                        self.check_pong()?;
                        self.schedule_ping(wire);
                    }
                    [Value::Bytes(kind), _, Value::Bytes(payload)] if **kind == *b"message" => {
                        self.check_message(payload)?;
                    }
                    _ => return fail("C8", format!("unexpected reply to the subscriber: {reply:?}")),
                },
                _ => return fail("C8", format!("unexpected reply to the subscriber: {reply:?}")),
            }
        }
        Ok(())
    }

    /// C13: checks that a message is the next one in the log.
    fn check_message(&mut self, payload: &[u8]) -> Checked {
        let messages = self.oracle.messages();
        let Subscriber { node, subscription, delivered, .. } = &mut self.subscriber;
        let text = payload.escape_ascii();
        let Some(Subscription { committed, excluded, next }) = subscription else {
            return fail("C13", format!("message {text} arrives before the reply to SUBSCRIBE"));
        };
        let Some(number) = messages.iter().rposition(|message| **message == *payload) else {
            return fail("C13", format!("message {text} is not committed"));
        };
        let is_expected = next.map_or((*excluded..=*committed).contains(&number), |next| number == next);
        if !is_expected {
            let wanted = next.map_or(format!("{excluded} to {committed}"), |next| next.to_string());
            return fail("C13", format!("message {text} has number {number}, expected {wanted}"));
        }
        *next = Some(number + 1);
        let machine = &self.machines[*node];
        let last = delivered.insert(machine.data.settings.identity.incarnation.0, number);
        // A node whose disk has lost log entries receives them again, and delivers their messages again.
        let has_lost_entries = machine.was_damaged
            || machine.has_flipped_bit()
            || self.lifecycle.directories.rolled_back.contains(node)
            || self.settings.injected_faults.contains(&Fault::DamageTail);
        if last.is_some_and(|last| last >= number) && !has_lost_entries {
            return fail("C13", format!("node {node} delivers message {text} again"));
        }
        self.sometimes.messages_delivered += 1;
        Ok(())
    }

    /// C13: checks that the subscriber of an idle cluster has got all messages, unless its node has faults.
    pub(crate) fn check_subscriber(&mut self, healthy: &[usize]) -> Checked {
        let (count, node) = (self.oracle.messages().len(), self.subscriber.node);
        let Some(Subscription { committed, next, .. }) =
            self.subscriber.subscription.filter(|_| healthy.contains(&node))
        else {
            return Ok(());
        };
        if self.oracle.committed_store().version().has(Rule::SubscriberCounts)
            && self.has_steady_subscriber(healthy, ELECTION_TIMEOUT)
            && self.counted_at_node(node) == 0
        {
            return fail("C13", format!("the log lacks the subscriber of node {node}"));
        }
        let next = next.unwrap_or(committed);
        if next < count {
            let text = format!("the subscriber of node {node} has not got message {next} of {count}");
            return fail("C13", text);
        }
        Ok(())
    }
}
