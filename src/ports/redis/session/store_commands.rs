//! Adds the commands that the store executes to the batch of a connection, or to its transaction.

use quorate_base::limits::KEYS_PER_COMMAND_MAX;
use quorate_commands as commands;
use quorate_commands::{Batch, Command, CommandError, Flags, Mark, NodeInfo, Run};
use quorate_group::ClientBatch;
use quorate_store::Rule;
use quorate_wire::resp::errors::AFTER_REFUSAL;

use super::Session;

impl Session {
    /// Adds a command for the store to the transaction, or to the batch if there is none.
    #[inline]
    pub(super) fn add(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        let renamed;
        let mut mark = mark;
        if let Run::Script { .. } = command.run
            && let Some(stand_in) = node.modes.stand_in.get()
            && let Some(names) = commands::RenamedCommands::new(&stand_in.renamed, mark)
        {
            renamed = names;
            mark = Some(renamed.mark());
        }

        if self.transaction.is_some() {
            return self.add_to_transaction(mark, command, arguments, output);
        }
        match self.add_to_batch(mark, command, arguments, node, batch) {
            Ok(()) => self.await_value(),
            Err(error) => self.reject(&error, output),
        }
    }

    /// The mark for a script whose result the client may cache.
    pub(super) fn caching_mark(&self, command: &Command, node: &NodeInfo) -> Option<Mark<'static>> {
        let is_needed = self.state.is_tracking
            && matches!(command.run, Run::Script { .. })
            && node.version.has(Rule::TrackedScriptReads);
        is_needed.then(|| node.tracking.borrow().caching_origin(self.state.id))?.map(Mark::Cached)
    }

    /// Adds a command for the store to the batch. If the client may cache what it reads, tracks the keys.
    pub(super) fn add_to_batch(
        &self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
    ) -> Result<(), CommandError> {
        if self.errors.fence.is_up() && is_write(command, arguments) {
            return Err(CommandError(AFTER_REFUSAL.into()));
        }

        let size_before = batch.bytes();
        batch.request.batch.select(self.state.database);
        batch.request.batch.push_marked(mark, command, arguments)?;

        // A command that visits all keys can take long, so it is the last one of its batch. After ACL SETUSER
        // has set the first password, the client keeps its permissions only from the next batch on.
        batch.is_complete |= command.visits_all_keys() || command.flags.has(Flags::SETS_USER);
        // A write in the same log entry could not be refused any more. Each argument has at least one byte.
        if batch.bytes() - size_before > KEYS_PER_COMMAND_MAX {
            batch.is_complete |= commands::exceeds_key_limits(command, arguments);
        }

        if self.state.is_tracking {
            node.tracking.borrow_mut().record_reads(self.state.id, command, arguments);
        }
        Ok(())
    }
}

/// Whether a command may change something. For GEORADIUS, that depends on its arguments.
#[cold]
fn is_write(command: &Command, arguments: &[&[u8]]) -> bool {
    let mut alone = Batch::default();
    command.is_write() || alone.push(command, arguments).is_ok() && !alone.is_read_only()
}
