//! Passes a password or users from the files of this node to the leader, one request at a time.

use quorate_base::time::Now;
use quorate_commands::Batch;
use quorate_group::{ClientBatch, Outcome, Requester};
use quorate_store::{Rule, Value};

use crate::Node;

/// The request in progress.
#[derive(Debug, Default)]
pub(crate) struct Declaration {
    /// The command, until it is submitted.
    waiting: Option<Batch>,
    /// The reply, until it is taken.
    reply: Option<Value>,
}

impl Declaration {
    pub(crate) fn finish(&mut self, outcome: Outcome) {
        self.reply = match outcome {
            Outcome::Done(mut replies) => replies.pop(),
            Outcome::Failed(error) => Some(Value::Error(error.into_owned().into())),
            Outcome::Partial(..) | Outcome::Blocked => {
                Some(Value::Error("the command was not executed".into()))
            }
        };
    }
}

impl Node {
    /// Submits the command of a `UserDeclaration` as soon as that is possible.
    pub fn declare(&mut self, batch: Batch) {
        self.declaration.waiting = Some(batch);
    }

    /// The reply to [`Node::declare`], once it has arrived.
    pub fn take_declaration_reply(&mut self) -> Option<Value> {
        self.declaration.reply.take()
    }

    /// The first password comes first: it would have no effect after another change of the users.
    pub(crate) fn submit_declaration(&mut self, now: Now) {
        if self.declaration.waiting.is_some()
            && self.group.reachable_leader(&self.peers).is_some()
            && self.group.replica.version().has(Rule::DeclaredUsers)
            && !self.awaits_password()
            && let Some(batch) = self.declaration.waiting.take()
        {
            self.group.request(now, Requester::Declaration, ClientBatch::new(batch), &mut self.peers);
        }
    }
}
