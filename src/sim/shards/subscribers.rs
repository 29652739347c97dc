//! A publisher and a subscriber in each shard, in a quarter of the runs.
//!
//! A subscriber is **owed** each confirmed message that was sent after its subscription was confirmed, by a
//! shard that knew its shard. While its connection is open, it must get them all, once, and those of one
//! publisher in their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_base::time::Span;
use quorate_store::Value;

use super::links::ShardWire;
use super::set::{SetEvent, ShardSet};
use super::workload::words;
use crate::environment::wires::End;
use crate::oracle::{Checked, fail};
use crate::workload::resp::{encode, parse};

/// The longest time between two steps of these clients.
const STEP_GAP: Span = Span::milliseconds(100);

/// The connections, and all messages so far. Times are numbers of events.
#[derive(Default)]
pub(super) struct Subscribers {
    connections: BTreeMap<ShardWire, Connection>,
    /// The content of a message is its position here.
    messages: Vec<Message>,
}

struct Connection {
    machine: usize,
    input: Vec<u8>,
    role: Role,
}

enum Role {
    /// With the messages that have no reply yet.
    Publisher(VecDeque<usize>),
    Subscriber {
        confirmed_at: Option<u64>,
        received: BTreeSet<usize>,
    },
}

struct Message {
    shard: usize,
    /// The shards that its shard knew.
    receivers: Vec<usize>,
    sent_at: u64,
    confirmed_at: Option<u64>,
}

impl Subscribers {
    pub(super) fn contains(&self, wire: ShardWire) -> bool {
        self.connections.contains_key(&wire)
    }

    pub(super) fn remove(&mut self, wire: ShardWire) {
        self.connections.remove(&wire);
    }

    /// The messages that a connection is owed, and has not got.
    fn missing(&self, wire: ShardWire) -> Vec<(usize, &Message)> {
        let Role::Subscriber { confirmed_at: Some(since), received } = &self.connections[&wire].role else {
            return Vec::new();
        };
        let is_owed =
            |it: &Message| it.sent_at > *since && it.confirmed_at.is_some() && it.receivers.contains(&wire.0);
        self.messages.iter().enumerate().filter(|(at, it)| is_owed(it) && !received.contains(at)).collect()
    }

    /// Handles the bytes that arrive on a connection.
    pub(super) fn receive(&mut self, now: u64, wire: ShardWire, bytes: &[u8]) -> Checked {
        let connection = self.connections.get_mut(&wire).expect("the caller has checked that");
        connection.input.extend_from_slice(bytes);
        let mut numbers = Vec::new();
        while let Some((reply, used)) = parse(&connection.input) {
            connection.input.drain(..used);
            match (&mut connection.role, reply.elements()) {
                (Role::Publisher(awaited), _) => {
                    let number = awaited.pop_front().expect("each reply has a request");
                    self.messages[number].confirmed_at = matches!(reply, Value::Integer(_)).then_some(now);
                }
                (Role::Subscriber { confirmed_at, .. }, Some([_, _, Value::Integer(_)])) => {
                    *confirmed_at = Some(now);
                }
                (Role::Subscriber { .. }, Some([_, _, Value::Bytes(number)])) => {
                    numbers.push(String::from_utf8_lossy(number).parse().expect("it was published here"));
                }
                (Role::Subscriber { .. }, _) => {}
            }
        }
        numbers.into_iter().try_for_each(|number| self.check_message(wire, number))
    }

    fn check_message(&mut self, wire: ShardWire, number: usize) -> Checked {
        let Message { shard, sent_at, .. } = self.messages[number];
        let precedes = |it: &Message| it.shard == shard && it.confirmed_at.is_some_and(|at| at < sent_at);
        if let Some((earlier, _)) = self.missing(wire).into_iter().find(|(_, it)| precedes(it)) {
            return fail("C13", format!("a subscriber of shard {} gets {number} without {earlier}", wire.0));
        }
        if let Some(Connection { role: Role::Subscriber { received, .. }, .. }) =
            self.connections.get_mut(&wire)
            && !received.insert(number)
        {
            return fail("C13", format!("a subscriber of shard {} gets {number} twice", wire.0));
        }
        Ok(())
    }

    /// After the last fault, the subscribers at the working nodes get all that they are owed.
    pub(super) fn check_complete(&self, majorities: &[Vec<usize>]) -> Checked {
        for (wire, _) in self.connections.iter().filter(|(wire, it)| majorities[wire.0].contains(&it.machine))
        {
            if let Some((number, _)) = self.missing(*wire).first() {
                return fail("C13", format!("a subscriber of shard {} stays without {number}", wire.0));
            }
        }
        Ok(())
    }
}

impl ShardSet {
    /// Starts these clients, if the run has them.
    pub(super) fn start_subscribers(&mut self) {
        if self.options.bug.is_none() && self.options.seed % 4 == 1 {
            self.enqueue_within(STEP_GAP, SetEvent::Subscribers);
        }
    }

    /// Lets the publisher or the subscriber of a random shard connect or send.
    pub(super) fn step_subscribers(&mut self) {
        self.enqueue_within(STEP_GAP, SetEvent::Subscribers);
        let (at, is_publisher) = (self.prng.place(self.worlds.len()), self.prng.chance(700));
        if self.checker.shard(at).is_none() || self.is_idle {
            return;
        }
        let is_owed =
            |to: &usize| !self.checker.is_old(at) && !self.checker.is_old(*to) && self.checker.knows(at, *to);
        let receivers = (0..self.worlds.len()).filter(is_owed).collect();
        let Subscribers { connections, messages } = &mut self.subscribers;
        let is_wanted = |wire: &ShardWire, it: &Connection| {
            wire.0 == at && matches!(it.role, Role::Publisher(_)) == is_publisher
        };
        let found = connections.iter().find(|(wire, it)| is_wanted(wire, it)).map(|(wire, _)| *wire);
        if self.faults_stopped && (is_publisher || found.is_none()) {
            return;
        }
        let wire = found.unwrap_or_else(|| {
            let machine = self.prng.place(self.worlds[at].machines.len());
            let role = match is_publisher {
                true => Role::Publisher(VecDeque::new()),
                false => Role::Subscriber { confirmed_at: None, received: BTreeSet::new() },
            };
            let wire = (at, self.worlds[at].open(End::ShardClient, machine));
            connections.insert(wire, Connection { machine, input: Vec::new(), role });
            wire
        });
        let line = match connections.get_mut(&wire).map(|connection| &mut connection.role) {
            Some(Role::Publisher(awaited)) => {
                awaited.push_back(messages.len());
                messages.push(Message { shard: at, receivers, sent_at: self.events, confirmed_at: None });
                format!("publish news {}", messages.len() - 1)
            }
            _ if found.is_none() => "subscribe news".to_owned(),
            // Only then does it notice that the machine has lost its power.
            _ => "ping".to_owned(),
        };
        self.trace_line(|| format!("a client of shard {at} sends: {line}"));
        let mut bytes = Vec::new();
        encode(&words(&line), &mut bytes);
        self.worlds[at].send_to_node(wire.1, &bytes);
    }
}
