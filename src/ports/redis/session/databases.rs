//! SELECT, and the connections for which it has failed.
//!
//! A configuration of Redis can declare more databases than a node has. Some libraries only log a failed
//! SELECT, and would then use database 0. So after a refused SELECT of a declared database, the connection
//! has no database until a SELECT succeeds.

use quorate_commands::{Command, CommandError, NodeInfo, Run, Special, declares_database};
use quorate_wire::resp::Request;

use super::Session;
use super::replies::write_selected;

const NO_DATABASE: &str =
    "this connection has no database, because its SELECT has failed; select one that this server has";

impl Session {
    /// SELECT. In a transaction, it changes the database of the connection only if EXEC executes the
    /// transaction.
    pub(super) fn select(&mut self, request: Request<'_>, node: &NodeInfo, output: &mut Vec<u8>) {
        let word = request.get(1).expect("SELECT has an argument");
        let selected = self.to_selected(word, node);

        // A node that runs as `redis-server` (`stand_in`) can have fewer databases than its configuration
        // declares. Some libraries only log a failed SELECT, and would then use the wrong database. So the
        // connection has none (`lacks_database`) until a SELECT succeeds.
        if let Err(error) = &selected
            && node.modes.stand_in.get().is_some_and(|stand_in| declares_database(stand_in, word))
        {
            self.lacks_database = true;
            // This also aborts a transaction, whose other commands would use the old database.
            return self.reject(error, output);
        }

        match &mut self.transaction {
            // Inside MULTI, SELECT cannot end that state, because its effect would depend on the result of
            // EXEC.
            Some(_) if self.lacks_database => self.reject(&CommandError::new(NO_DATABASE), output),
            Some(transaction) => {
                // An invalid database does not abort the transaction: EXEC returns the error as a reply.
                transaction.database = selected.unwrap_or(transaction.database);
                self.queue_request(request, 0, output);
            }
            None => {
                if let Ok(database) = selected {
                    self.state.database = database;
                    self.lacks_database = false;
                }
                self.reply(output, |writer| write_selected(writer, selected));
            }
        }
    }
}

/// Checks whether a connection without a database may send a command.
#[cold]
pub(super) fn check_without_database(command: &Command) -> Result<(), CommandError> {
    match command.run {
        Run::Read(_)
        | Run::ReadGuarded(_)
        | Run::Write(_)
        | Run::WriteGuarded(..)
        | Run::WriteDatabases(_)
        | Run::Script { .. }
        | Run::Special(Special::Expect | Special::Migrate | Special::Once | Special::Watch) => {
            Err(CommandError::new(NO_DATABASE))
        }
        _ => Ok(()),
    }
}
