//! What differs on a node that runs as `redis-server`: SAVE waits for its file, and commands can be renamed.

use quorate_commands::{CommandError, NodeInfo, StandIn};
use quorate_group::ClientBatch;
use quorate_wire::resp::{OwnedRequest, Request};

use super::{Handled, Operation, Session};

impl Session {
    /// Handles a request on a node that runs as `redis-server`; `stand_in` has the settings for that.
    /// `rename-command` may have given the command another name, so the original name is restored first.
    pub(super) fn receive_renamed(
        &mut self,
        stand_in: &StandIn,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        let handled = match with_original_names(request, &stand_in.renamed) {
            Ok(original) => {
                let request = original.as_ref().map_or(request, OwnedRequest::view);
                self.receive_command(request, node, batch, output)
            }
            Err(error) => {
                // The client has used the original name of a renamed command, which counts as unknown.
                self.last_command = None;
                self.write_wanted(output, |session, output| session.reject(&error, output));
                Handled::Done
            }
        };

        // SAVE is deferred again and again until its file is written. Any other result ends that wait.
        if handled != Handled::Deferred && matches!(self.operation, Some(Operation::Save(_))) {
            self.operation = None;
        }
        handled
    }

    /// `SAVE`, which is deferred until the file is written.
    pub(super) fn save(&mut self, stand_in: &StandIn, output: &mut Vec<u8>) -> Handled {
        let operation = self.operation.get_or_insert_with(|| Operation::Save(stand_in.request_save()));
        let Operation::Save(awaited) = *operation else { unreachable!("the command before it has ended") };

        if stand_in.finished.get() < awaited {
            return Handled::Deferred;
        }
        match &*stand_in.error.borrow() {
            Some(error) => self.reply(output, |writer| writer.error(&format!("ERR {error}"))),
            None => self.reply_ok(output),
        }
        Handled::Done
    }
}

/// Undoes `rename-command`. `renamed` has pairs of the original name and the new one. Returns the request
/// with the original names, or `None` if it needs no change. The original name of a renamed command is an
/// unknown command.
fn with_original_names(
    request: Request<'_>,
    renamed: &[[Vec<u8>; 2]],
) -> Result<Option<OwnedRequest>, CommandError> {
    let mut words: Option<Vec<&[u8]>> = None;

    // The name of the command is word 0. In `ONCE token command`, word 2 is a name, too.
    for at in [0, 2] {
        let Some(mut name) = request.get(at) else { break };
        if let Some([old, _]) = renamed.iter().find(|[_, new]| new.eq_ignore_ascii_case(name)) {
            name = old;
            words.get_or_insert_with(|| request.iter().collect())[at] = old;
        } else if renamed.iter().any(|[old, _]| old.eq_ignore_ascii_case(name)) {
            let name = name.escape_ascii();
            return Err(CommandError::new(&format!("unknown command '{name}', with args beginning with: ")));
        }

        if !name.eq_ignore_ascii_case(b"once") {
            break;
        }
    }

    Ok(words.and_then(|words| OwnedRequest::new(&words)))
}
