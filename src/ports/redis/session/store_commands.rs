//! Adds the commands that the store executes to the batch of a connection, or to its transaction.

use quorate_commands as commands;
use quorate_commands::{Command, CommandError, Flags, Mark, NodeInfo, Run, Special};
use quorate_group::ClientBatch;
use quorate_store::Rule;

use super::Session;

impl Session {
    /// Adds a command for the store to the open transaction, or else to `batch`, where it gets a place in the
    /// queue of replies. A refused command gets its error instead. A `mark` is extra data that goes to the
    /// store with the command, such as the token of ONCE.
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
        // On a node that runs as `redis-server` (`stand_in`), `rename-command` also applies to the commands
        // that a script calls. Every node executes the script, so the names travel with it, in a mark that
        // wraps the given one.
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
        if let Err(error) = self.add_to_batch(mark, command, arguments, node, batch) {
            return self.reject(&error, output);
        }

        // A command that visits all keys can take long, so it is the last one of its batch. After ACL SETUSER
        // has set the first password, the client keeps its permissions only from the next batch on.
        if command.visits_all_keys() || command.flags.has(Flags::SETS_USER) {
            batch.is_complete = true;
        }
        self.await_value();
    }

    /// Whether a command, or the transaction that it executes, is missing in the cluster version.
    #[inline]
    pub(super) fn is_too_new(&self, command: &Command, node: &NodeInfo) -> bool {
        match &self.transaction {
            None => !commands::exists_in(command, node.version),
            Some(transaction) => command.is(Special::Exec) && transaction.batch.version() > node.version,
        }
    }

    /// The mark for a script whose result the client may cache.
    pub(super) fn caching_mark(&self, command: &Command, node: &NodeInfo) -> Option<Mark<'static>> {
        let is_needed = self.state.is_tracking
            && matches!(command.run, Run::Script { .. })
            && node.version.has(Rule::TrackedScriptReads);
        is_needed.then(|| node.tracking.borrow().caching_origin(self.state.id))?.map(Mark::Cached)
    }

    /// Adds a command for the store to `batch`, or returns the error that refuses it. A `mark` is extra data
    /// that goes with the command, such as the token of ONCE. For CLIENT TRACKING, records the keys that are
    /// read.
    pub(super) fn add_to_batch(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        node: &NodeInfo,
        batch: &mut ClientBatch,
    ) -> Result<(), CommandError> {
        let database = self.state.database;
        // The *fence* refuses commands that the client has sent before it could know that an earlier one has
        // failed, such as the LTRIM behind an LRANGE whose result did not fit.
        if let Some(error) = self.fence.error_for(database, command, arguments) {
            return Err(CommandError(error.into()));
        }

        let position = batch.request.batch.len();
        let size_before = batch.bytes();
        batch.request.batch.select(database);
        batch.request.batch.push_marked(mark, command, arguments)?;

        // The fence needs the keys that this command reads (its *sources*), in case its result does not fit.
        // The size of a write tells whether a lack of memory is due to the request instead.
        self.fence.sources.add(position, database, command, arguments);
        if command.is_write() {
            self.fence.sources.note_write(position, batch.bytes() - size_before);
        }

        if self.state.is_tracking {
            node.tracking.borrow_mut().record_reads(self.state.id, command, arguments);
        }
        Ok(())
    }
}
