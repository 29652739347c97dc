//! Which commands wait at the [`Barrier`](quorate_group::Barrier).
//!
//! A command that a node answers by itself could overtake a confirmed write: UNSUBSCRIBE would lose a
//! message, INFO would miss a key, and a deleted user could send SHUTDOWN. So a command waits if its row says
//! that it depends on the data. It also waits if only the users of this node permit or forbid it. That needs
//! no flag, so a new command cannot forget it.
//!
//! A node that cannot catch up answers from what it has, because operators and clients in Sentinel mode need
//! it most then. It disconnects its subscribers, so they learn that they may have missed messages.

use quorate_commands as commands;
use quorate_commands::{Command, Flags, NodeInfo, Run, Special, Words};
use quorate_group::{CatchUp, ClientBatch};

use super::Session;
use super::transaction::TransactionCommand;
use crate::login::{self, needs_users};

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
        let Some(needed) = self.needed_wait(command, words, node) else { return false };
        if !batch.is_empty() {
            return true;
        }
        // The only node of a cluster confirms a write after it has executed it.
        if self.barrier.passed(needed).is_some() || node.links.is_empty() {
            return false;
        }
        *batch = self.barrier.begin(needed);
        true
    }

    fn needed_wait(&self, command: &Command, words: &[&[u8]], node: &NodeInfo) -> Option<CatchUp> {
        // The permission, or the user of a certificate, may just have been added.
        let is_denied = login::check(&self.state, command, words, node, false).is_err();
        let needed = match &self.transaction {
            _ if !self.is_authenticated(node) => None,
            // Then the command need not be rejected.
            None if node.lacks_users && node.status.leader.is_some() && needs_users(command) => {
                Some(CatchUp::Complete)
            }
            None => self.needed_for(command, words, node),
            Some(transaction) if command.is(Special::Exec) => {
                transaction.commands.iter().filter_map(|queued| self.needed_for_queued(queued, node)).max()
            }
            Some(_) => None,
        };
        needed.max(is_denied.then_some(CatchUp::Brief))
    }

    fn needed_for_queued(&self, queued: &TransactionCommand, node: &NodeInfo) -> Option<CatchUp> {
        let TransactionCommand::Local(request) = queued else { return None };
        let words = Words::new(request.view().iter());
        self.needed_for(commands::find(&words).ok()?, &words, node)
    }

    fn needed_for(&self, command: &Command, words: &[&[u8]], node: &NodeInfo) -> Option<CatchUp> {
        let gets_pushes = || self.state.is_subscriber() || self.state.is_monitor || self.state.is_tracking;
        let flags = command.flags;
        if flags.has(Flags::AFTER_WRITES) || flags.has(Flags::AFTER_PUSHES) && gets_pushes() {
            Some(CatchUp::Complete)
        } else if flags.has(Flags::SHOWS_SLOTS) {
            node.shard.as_ref().map(|_| CatchUp::Brief)
        } else if !flags.has(Flags::SHOWS_DATA) {
            needed_for_permission(command, words, node)
        } else if command.flags.has(Flags::HAS_SECTIONS) && words.len() > 1 {
            words[1..].iter().filter_map(|section| needed_for_section(section)).max()
        } else {
            Some(CatchUp::Brief)
        }
    }
}

/// The wait before the users of this node may permit a command.
fn needed_for_permission(command: &Command, words: &[&[u8]], node: &NodeInfo) -> Option<CatchUp> {
    use Special::{Auth, Hello, RaftAdd, RaftPromote, RaftRemove, RaftTransfer};
    let is_admin = command.flags.has(Flags::ADMIN);
    match command.run {
        // While `default` has no password, this node accepts any, and does not ask the leader.
        Run::Special(Auth | Hello) => (words.len() > 2 && node.needs_no_password()).then_some(CatchUp::Brief),
        // The leader checks these.
        Run::Special(RaftAdd | RaftPromote | RaftRemove | RaftTransfer) => None,
        _ if !needs_users(command) || command.name == "acl|whoami" => None,
        // Libraries look for the leader with these, above all during a failure.
        _ if matches!(command.name.split('|').next(), Some("role" | "sentinel" | "cluster")) => None,
        // The first password may just have been set.
        _ if node.users.revision() == 0 => is_admin.then_some(CatchUp::Brief),
        _ => Some(CatchUp::Complete),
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
