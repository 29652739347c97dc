//! The parts of commands that depend on the role of the client's listener.

use quorate_base::limits::KEY_BYTES_MAX;
use quorate_commands as commands;
use quorate_commands::{Call, Command, CommandError, Flags, ListenerRole, NodeInfo};
use quorate_group::peers::ClientsQuestion;
use quorate_store::{Bytes, Database};
use quorate_wire::resp::number::parse_i64;

use super::Session;

/// Asks the other nodes to execute a command.
pub(super) fn execution<'a>(words: impl Iterator<Item = &'a [u8]>) -> ClientsQuestion {
    ClientsQuestion::Execute(words.map(Bytes::from).collect())
}

impl Session {
    /// For a client of a single server, holds the replies of this turn until the other nodes have answered.
    pub(super) fn ask_other_nodes(&mut self, node: &NodeInfo, question: impl FnOnce() -> ClientsQuestion) {
        if self.state.role.on(node) == ListenerRole::Single {
            // The answer to any question is a confirmation.
            self.questions.pop_if(|last| *last == ClientsQuestion::Confirm);
            self.questions.push(question());
        }
    }

    /// Executes a command that needs no store, and returns the reply. If it has changed something for all
    /// clients, such as CLIENT PAUSE, the other nodes of a single server execute it, too.
    pub(super) fn call_for_all_nodes(
        &mut self,
        (command, run): (&Command, fn(&mut Call<'_, '_>)),
        words: &[&[u8]],
        node: &NodeInfo,
    ) -> Vec<u8> {
        let reply = self.call(run, words, node);
        if command.flags.has(Flags::FOR_ALL_NODES) && !reply.starts_with(b"-") {
            self.ask_other_nodes(node, || execution(words.iter().copied()));
        }
        reply
    }

    /// The database in the argument of SELECT. A Redis Cluster has only database 0.
    pub(super) fn to_selected(&self, word: &[u8], node: &NodeInfo) -> Result<Database, CommandError> {
        if self.state.role.is_in_cluster(node) && parse_i64(word).is_some_and(|number| number != 0) {
            return Err(CommandError::new("SELECT is not allowed in cluster mode"));
        }
        commands::to_database(word)
    }

    /// The number of subscribers that get a message on this channel, as far as the client can see them.
    pub(super) fn count_receivers(&self, node: &NodeInfo, is_sharded: bool, channel: &[u8]) -> usize {
        // The store rejects PUBLISH to a longer name, and comparing it with patterns could take long.
        if channel.len() > KEY_BYTES_MAX {
            return 0;
        }
        node.subscriptions.borrow().count_receivers_in(self.state.role.scope(node), is_sharded, channel)
    }
}
