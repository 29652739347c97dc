//! The operations that a leader writes to the log of its own shard.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClientBatch, ClusterView, ConnectionId, ConnectionKind, Outcome, Requester};
use quorate_store::Value;
use quorate_store::shards::Operation;

use crate::link::reply_of;

/// How long a task waits after its operation has failed, and at most between two steps of a cleanup.
const PAUSE: Span = Span::milliseconds(50);

/// What an operation is for. Each task has one at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Task {
    Claim,
    Merge,
    Confirm,
    Move,
    Clean,
    Refuse,
    Report,
    Share,
    ConfirmItems,
    Join,
}

/// The operations in progress.
#[derive(Debug, Default)]
pub(crate) struct OwnRequests {
    running: BTreeMap<Task, ConnectionId>,
    /// The operations that have ended, with their replies; `None` after a failure.
    ended: Vec<(Task, Option<Value>)>,
    paused_until: BTreeMap<Task, Instant>,
    /// When the last step of a cleanup was submitted.
    cleanup_step_began: Option<Instant>,
}

impl OwnRequests {
    /// Whether a task may submit its next operation.
    pub(crate) fn is_free(&self, task: Task) -> bool {
        !self.running.contains_key(&task) && !self.paused_until.contains_key(&task)
    }

    /// Submits an operation, unless its task is busy. Returns whether it did.
    pub(crate) fn submit(
        &mut self,
        now: Now,
        task: Task,
        operation: &Operation,
        cluster: &mut ClusterView<'_>,
    ) -> bool {
        if !self.is_free(task) {
            return false;
        }
        let id = cluster.new_call_id(ConnectionKind::Peer);
        self.running.insert(task, id);
        if task == Task::Clean {
            self.cleanup_step_began = Some(now.monotonic);
        }
        match quorate_commands::shard_operation(operation) {
            Ok(batch) => {
                cluster.submit(now, Requester::Client(id), ClientBatch::new(batch));
            }
            Err(error) => self.answer(id, Outcome::Done(vec![error.into()])),
        }
        true
    }

    /// Records an outcome, if it is that of one of these operations.
    pub(crate) fn answer(&mut self, id: ConnectionId, outcome: Outcome) {
        if let Some((task, _)) = self.running.iter().find(|(_, running)| **running == id) {
            let reply = reply_of(outcome).ok().filter(|reply| !matches!(reply, Value::Error(_)));
            self.ended.push((*task, reply));
        }
    }

    /// Frees the tasks whose operations or pauses have ended. Returns the replies.
    pub(crate) fn take_ended(&mut self, now: Instant) -> Vec<(Task, Option<Value>)> {
        self.paused_until.retain(|_, until| *until > now);
        for (task, reply) in &self.ended {
            self.running.remove(task);
            // Cleanup entries are small, but slow to execute. Without a pause as long as the last one took,
            // the slowest follower would fall behind, and its clients would wait.
            let began = self.cleanup_step_began.take_if(|_| *task == Task::Clean);
            let pause = if reply.is_none() { Some(PAUSE) } else { began.map(|at| (now - at).min(PAUSE)) };
            self.paused_until.extend(pause.map(|pause| (*task, now + pause)));
        }
        std::mem::take(&mut self.ended)
    }

    /// When [`OwnRequests::take_ended`] has work.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.ended.is_empty() { self.paused_until.values().min().copied() } else { Some(Instant(0)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_a_cleanup_is_followed_by_a_pause_of_its_length() {
        let at = |milliseconds| Instant(0) + Span::milliseconds(milliseconds);
        for (took, next) in [(4, 8), (900, 950)] {
            let ended = [Task::Move, Task::Clean].map(|task| (task, Some(Value::Okay))).into();
            let mut own = OwnRequests { ended, cleanup_step_began: Some(at(0)), ..OwnRequests::default() };
            own.take_ended(at(took));
            assert!(own.is_free(Task::Move) && !own.is_free(Task::Clean));
            assert_eq!(own.deadline(), Some(at(next)));
            own.take_ended(at(next));
            assert!(own.is_free(Task::Clean));
        }
    }
}
