//! Keeps the commands that a node answers by itself from overtaking confirmed writes.
//!
//! A write can be confirmed before this node has executed it. UNSUBSCRIBE would then lose a message, and INFO
//! would miss a key. So such a command first waits for the read index, as a read does. One wait serves all
//! commands that were received before it began.
//!
//! A node that cannot catch up answers from what it has, because operators and clients in Sentinel mode need
//! it most then. It disconnects its subscribers, so they learn that they may have missed messages.

use quorate_commands as commands;
use quorate_commands::{Command, Flags, NodeInfo, Run, Special, Words};
use quorate_group::{CatchUp, ClientBatch};

use super::Session;
use super::transaction::TransactionCommand;
use crate::login::needs_users;

/// Whether this node has executed the writes that were confirmed before the input of a client arrived.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Freshness {
    /// The wait that has begun after the latest input and the latest batch.
    waited: Option<CatchUp>,
    /// Whether the request in progress is such a wait.
    pub(crate) is_waiting: bool,
}

impl Freshness {
    /// More input has arrived, or the client's own commands were submitted.
    pub(crate) fn reset(&mut self) {
        self.waited = None;
    }
}

impl Session {
    /// Whether a command has to wait: for the commands in `batch`, or until this node has caught up. In the
    /// second case, `batch` becomes the request for that.
    pub(super) fn must_catch_up(
        &mut self,
        command: &Command,
        words: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
    ) -> bool {
        let needed = match &self.transaction {
            // Then the command need not be rejected.
            None if node.lacks_users && node.status.leader.is_some() && needs_users(command) => {
                Some(CatchUp::Complete)
            }
            None if command.flags.has(Flags::SHOWS_SLOTS) => node.shard.as_ref().map(|_| CatchUp::Brief),
            None => self.needed_for(command, words),
            Some(transaction) if matches!(command.run, Run::Special(Special::Exec)) => {
                transaction.commands.iter().filter_map(|queued| self.needed_for_queued(queued)).max()
            }
            Some(_) => None,
        };
        if needed.is_none() || !self.is_authenticated(node) {
            return false;
        }
        if !batch.is_empty() {
            return true;
        }
        // The only node of a cluster confirms a write after it has executed it.
        if needed <= self.freshness.waited || node.links.is_empty() {
            return false;
        }
        self.freshness = Freshness { waited: needed, is_waiting: true };
        *batch = ClientBatch { catch_up: needed, ..ClientBatch::default() };
        true
    }

    fn needed_for_queued(&self, queued: &TransactionCommand) -> Option<CatchUp> {
        let TransactionCommand::Local(request) = queued else { return None };
        let words = Words::new(request.view().iter());
        self.needed_for(commands::find(&words).ok()?, &words)
    }

    fn needed_for(&self, command: &Command, words: &[&[u8]]) -> Option<CatchUp> {
        let gets_pushes = || self.state.is_subscriber() || self.state.is_monitor || self.state.is_tracking;
        let flags = command.flags;
        if flags.has(Flags::AFTER_WRITES) || flags.has(Flags::AFTER_PUSHES) && gets_pushes() {
            Some(CatchUp::Complete)
        } else if !flags.has(Flags::SHOWS_DATA) {
            None
        } else if command.flags.has(Flags::HAS_SECTIONS) && words.len() > 1 {
            words[1..].iter().filter_map(|section| needed_for_section(section)).max()
        } else {
            Some(CatchUp::Brief)
        }
    }
}

/// Health checks ask for the sections of INFO that are about the node itself, and do not wait.
fn needed_for_section(name: &[u8]) -> Option<CatchUp> {
    match &*name.to_ascii_lowercase() {
        b"keyspace" => Some(CatchUp::Complete),
        b"server" | b"replication" | b"cpu" | b"modules" | b"cluster" | b"raft" => None,
        _ => Some(CatchUp::Brief),
    }
}
