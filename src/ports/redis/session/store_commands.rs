//! Adds the commands that the store executes to the batch of a connection, or to its transaction.

use quorate_commands as commands;
use quorate_commands::{Command, CommandError, Flags, Mark, NodeInfo, Run};
use quorate_group::ClientBatch;
use quorate_store::Rule;

use super::Session;

impl Session {
    /// Adds a command for the store. If the client may cache what it reads, remembers the keys.
    #[inline]
    pub(super) fn add_tracked(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let count_before = batch.request.batch.len();
        if let Run::Script { .. } = command.run
            && let Some(stand_in) = node.modes.stand_in.get()
            && let Some(renamed) = commands::RenamedCommands::new(&stand_in.renamed, mark)
        {
            self.add_marked(Some(renamed.mark()), command, arguments, batch, output);
        } else {
            self.add_marked(mark, command, arguments, batch, output);
        }
        // The batch has not grown if the command was rejected or added to a transaction.
        if self.state.is_tracking && batch.request.batch.len() > count_before {
            node.tracking.borrow_mut().record_reads(self.state.id, command, arguments);
        }
    }

    /// The mark for a script whose result the client may cache.
    pub(super) fn caching_mark(&self, command: &Command, node: &NodeInfo) -> Option<Mark<'static>> {
        let is_needed = self.state.is_tracking
            && matches!(command.run, Run::Script { .. })
            && node.version.has(Rule::TrackedScriptReads);
        is_needed.then(|| node.tracking.borrow().caching_origin(self.state.id))?.map(Mark::Cached)
    }

    /// Adds a command for the store to the transaction, or to the batch if there is none.
    pub(super) fn add(
        &mut self,
        command: &Command,
        arguments: &[&[u8]],
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        self.add_marked(None, command, arguments, batch, output);
    }

    /// Like [`Session::add`], with a mark for the command.
    fn add_marked(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        if self.transaction.is_some() {
            return self.add_to_transaction(mark, command, arguments, output);
        }

        match self.add_to_batch(mark, command, arguments, batch) {
            Ok(()) => self.await_value(),
            Err(error) => self.reject(&error, output),
        }
    }

    /// Adds a command for the store to the batch.
    pub(super) fn add_to_batch(
        &self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        batch: &mut ClientBatch,
    ) -> Result<(), CommandError> {
        batch.request.batch.select(self.state.database);
        batch.request.batch.push_marked(mark, command, arguments)?;
        // A command that visits all keys can take long, so it is the last one of its batch. After ACL SETUSER
        // has set the first password, the client keeps its permissions only from the next batch on.
        batch.is_complete |= command.visits_all_keys() || command.flags.has(Flags::SETS_USER);
        Ok(())
    }
}
