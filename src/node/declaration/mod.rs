//! The way to the log for the passwords and users in the settings and files of this node.
//!
//! Users are replicated state, so a node cannot just read them from its own settings. For example, a node
//! that starts with a password sends it to the leader like the request of a client, and repeats that until
//! the cluster has users.
//!
//! **Invariant:** a node changes users only through the log, and waits for one outcome at a time.
//!
//! The password in the settings comes first: it would have no effect after another change of the users. The
//! other declarations follow one at a time.

mod first_password;

use first_password::FirstPassword;
use quorate_base::time::{Instant, Now};
use quorate_commands::Batch;
use quorate_group::{CatchUp, ClientBatch, Notice, Outcome, Requester};
use quorate_store::{PasswordHash, Value};

use crate::Node;

/// What this node has yet to declare.
#[derive(Debug)]
pub(crate) struct Declaration {
    first_password: Option<FirstPassword>,
    /// The commands of [`Node::declare`], until they are submitted.
    waiting: Option<Batch>,
    /// Whether an outcome is due.
    is_submitted: bool,
    /// The reply, until it is taken.
    reply: Option<Value>,
}

impl Declaration {
    pub(crate) fn new(password: Option<PasswordHash>, is_reset: bool) -> Declaration {
        let first_password = password.map(|hash| FirstPassword::new(hash, is_reset));
        Declaration { first_password, waiting: None, is_submitted: false, reply: None }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.first_password.as_ref().filter(|_| !self.is_submitted)?.next_attempt
    }

    /// Handles the outcome of the request in progress.
    pub(crate) fn finish(&mut self, outcome: Outcome) -> Option<Notice> {
        self.is_submitted = false;
        if let Some(password) = self.first_password.as_mut().filter(|it| it.is_resetting()) {
            return password.finish_reset(&outcome);
        }
        self.reply = Some(match outcome {
            Outcome::Done(replies) => {
                let error = replies.iter().find(|reply| matches!(reply, Value::Error(_)));
                error.or(replies.last()).cloned().unwrap_or(Value::Nil)
            }
            Outcome::Failed(error) => Value::Error(error.into_owned().into()),
            Outcome::Partial(..) | Outcome::Blocked => Value::Error("the command was not executed".into()),
        });
        None
    }
}

impl Node {
    /// Submits commands that declare users, as soon as that is possible. An empty batch gets its reply when
    /// this node has executed all confirmed writes.
    pub fn declare(&mut self, batch: Batch) {
        self.declaration.waiting = Some(batch);
    }

    /// The first error or the last reply to [`Node::declare`], once it has arrived.
    pub fn take_declaration_reply(&mut self) -> Option<Value> {
        self.declaration.reply.take()
    }

    pub(crate) fn submit_declaration(&mut self, now: Now) {
        if !self.declaration.is_submitted
            && let Some((requester, batch)) = self.due_password(now).or_else(|| self.due_declaration())
        {
            self.declaration.is_submitted = requester == Requester::Declaration;
            self.parts().1.submit(now, requester, batch);
        }
    }

    fn due_password(&mut self, now: Now) -> Option<(Requester, ClientBatch)> {
        let password = self.declaration.first_password.as_mut()?;
        if self.group.status().leader.is_some() {
            let users = self.group.store().users();
            self.shared.notices.extend(password.check_users(now.monotonic, users));
        }
        password.request(now.monotonic)
    }

    fn due_declaration(&mut self) -> Option<(Requester, ClientBatch)> {
        let is_due = self.declaration.waiting.as_ref()?.version() <= self.group.version()
            && self.group.reachable_leader(&self.peers).is_some()
            && !self.awaits_password()
            && !self.declaration.first_password.as_ref().is_some_and(FirstPassword::is_resetting);
        let batch = self.declaration.waiting.take_if(|_| is_due)?;
        let batch = if batch.is_empty() { CatchUp::Complete.into() } else { ClientBatch::new(batch) };
        Some((Requester::Declaration, batch))
    }
}
