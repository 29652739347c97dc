//! Several connections and a store, for tests in which clients affect each other.

use std::sync::Arc;

use quorate_commands::{Batch, Update};
use quorate_store::{ClusterTime, Store, SupportedVersions};

use super::*;

/// The clients 1 to 4, and a store that executes their batches at once. Blocking commands stay blocked.
pub(super) struct Server {
    pub(super) clients: Clients,
    pub(super) node: NodeInfo,
    /// What the next read from a socket finds.
    pub(super) in_socket: Vec<u8>,
    store: Store,
}

impl Server {
    pub(super) fn new() -> Server {
        let mut clients = Clients::new(10, 1 << 20, 1 << 20, 0);
        for number in 1..=4 {
            clients.accept(Instant(0), ConnectionId(number), &format!("127.0.0.{number}:5000"));
        }

        let node = NodeInfo {
            modes: Rc::clone(&clients.modes),
            subscriptions: Rc::clone(&clients.subscriptions),
            tracking: Rc::clone(&clients.tracking),
            version: SupportedVersions::default().latest,
            ..NodeInfo::default()
        };
        Server { clients, node, in_socket: Vec::new(), store: Store::latest() }
    }

    /// Sends commands, separated by `; `, in one packet. Returns what the client reads then.
    pub(super) fn ask(&mut self, number: usize, commands: &str) -> String {
        let input = format!("{}\r\n", commands.replace("; ", "\r\n"));
        self.clients.mark_readable(ConnectionId(number));
        self.clients.reads(self.node.now, &mut Vec::new());
        self.clients.receive(ConnectionId(number), input.as_bytes(), Received::All);

        self.read(number)
    }

    #[track_caller]
    pub(super) fn check(&mut self, number: usize, commands: &str, wanted: &str) {
        assert_eq!(self.ask(number, commands), wanted, "{commands}");
    }

    /// What a client reads until the node has no more work, with spaces between the lines.
    pub(super) fn read(&mut self, number: usize) -> String {
        let connection = ConnectionId(number);
        let mut text = Vec::new();

        for _ in 0..100 {
            self.turn();
            let output =
                self.clients.get_mut(connection).map(|it| it.output.next().to_vec()).unwrap_or_default();
            if !output.is_empty() {
                self.clients.mark_sent(connection, output.len(), &mut Vec::new());
                text.extend(output);
            } else if !self.clients.has_work() && self.clients.reservations.first_waiting().is_none() {
                return String::from_utf8(text).expect("a text").trim_end().replace("\r\n", " ");
            }
        }
        panic!("the node stays busy");
    }

    pub(super) fn advance(&mut self, milliseconds: u64) {
        self.node.now = self.node.now + Span::milliseconds(milliseconds);
    }

    /// The clients that were chosen to be disconnected since the last call.
    pub(super) fn take_killed(&mut self) -> Vec<usize> {
        let mut killed: Vec<usize> = self.clients.killed.drain(..).map(|connection| connection.0).collect();
        killed.sort_unstable();
        killed
    }

    fn turn(&mut self) {
        let now = Now { monotonic: self.node.now, ..NOW };
        let mut batches = Vec::new();
        self.clients.resume(now.monotonic);
        let mut reads = Vec::new();
        self.clients.reads(now.monotonic, &mut reads);
        for Read { connection, .. } in reads {
            self.clients.receive(connection, &std::mem::take(&mut self.in_socket), Received::All);
        }
        self.clients.handle_requests(now, &self.node, &mut |connection, batch, _| {
            batches.push((connection, batch));
            RequestNumber(connection.0 as u64)
        });

        for (connection, batch) in batches {
            let outcome = match batch.blocks_until {
                Some(_) => Outcome::Blocked,
                None => self.execute(&batch.request.batch),
            };
            self.clients.reply(now, connection, outcome);
        }

        self.node.users = Arc::clone(self.store.users());
        self.clients.prepare_output(&mut Vec::new());
        self.clients.end_turn(&mut Vec::new());
    }

    fn execute(&mut self, batch: &Batch) -> Outcome {
        if batch.is_read_only() {
            let replies = batch.commands().map(|read| quorate_commands::read(&self.store, &read));
            return Outcome::Done(replies.collect());
        }

        let entry = Update::encode(ClusterTime(1_000), None, batch);
        let update = Update::decode(&entry).expect("it was just encoded");
        let (replies, rest) = quorate_commands::apply_some(&mut self.store, &update);

        let rest = ClientBatch::new(rest.into());
        if rest.is_empty() { Outcome::Done(replies) } else { Outcome::Partial(replies, Box::new(rest)) }
    }
}
