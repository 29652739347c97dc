//! Commands such as BLMOVE that are cancelled while they wait on the leader for memory, or for a large write.
//!
//! The `_unblock` for such a command does not wait, so it would enter the log first, and remove nothing. The
//! command would then take the next element. So it is returned to its node, which knows of the cancellation.

use quorate_commands::{Batch, Invocation};

use crate::Replica;
use crate::events::{Request, Response};

impl Replica {
    /// Returns the waiting commands that this batch cancels to their nodes.
    pub(crate) fn return_cancelled(&mut self, batch: &Batch) {
        if self.held.requests.is_empty() && !self.large.has_writes() {
            return;
        }
        let Some(removal) = batch.commands().next().filter(|it| it.command.name == "_unblock") else {
            return;
        };
        let mut cancelled = Vec::new();
        while let Some(place) = self.held.requests.iter().position(|(_, it)| cancels(&removal, it)) {
            cancelled.extend(self.held.requests.remove(place));
        }
        self.held.bytes -= cancelled.iter().map(|(_, request)| request.batch.size()).sum::<usize>();
        // The first one is the large write itself, whose job may be running.
        while let Some(place) = self.large.writes.iter().skip(1).position(|(_, it)| cancels(&removal, it)) {
            cancelled.extend(self.large.writes.remove(place + 1));
        }
        for (reply_to, request) in cancelled {
            self.reply(reply_to, Response::NotLeader(request));
        }
    }
}

/// Whether `_unblock node request ...` names a request, which is `_block node request command`.
fn cancels(removal: &Invocation<'_>, request: &Request) -> bool {
    request.batch.commands().next().filter(|it| it.blocking().is_some()).is_some_and(|blocking| {
        let (named, own) = (removal.arguments(), blocking.arguments());
        named[0] == own[0] && named[1..].contains(&own[1])
    })
}
