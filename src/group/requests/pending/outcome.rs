//! How a request ends, and the errors about the cluster.

use std::borrow::Cow;

use quorate_commands::{Batch, ItemScope};
use quorate_raft::Index;
use quorate_store::Value;

use crate::requests::request::ClientBatch;

/// The reply to a change of the members whose log entry was replaced.
pub const OVERWRITTEN: &str = "TRYAGAIN nothing was done: the leader changed, send the request again";
/// The reply if a queue is full.
pub const BUSY: &str = "TRYAGAIN nothing was done: too many requests are waiting, try again later";
/// The reply to a read that the leader, or a majority, does not answer in time.
pub(super) const NO_ANSWER: &str =
    "CLUSTERDOWN nothing was done: the leader is slow, or cannot reach a majority; send the request again";
/// The end of a wait at the barrier if the leader works, but this node does not catch up.
pub(crate) const BEHIND: &str = "TRYAGAIN nothing was done: this node is behind the leader";
pub(crate) const DISK_FULL: &str =
    "MISCONF nothing was done: the disk of the leader, or of too many other nodes, is full; free some space";
/// The reply to a write whose outcome is unknown.
pub const UNCERTAIN: &str =
    "UNCERTAIN the request may or may not be executed: the leader is slow, or the connection to it was lost";
pub(super) const READ_LOST: &str =
    "TRYAGAIN nothing was done: the connection to the leader was lost, try again";

/// How a request ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// All commands were executed. These are their replies.
    Done(Vec<Value>),
    /// The first commands were executed. These are their replies, and the other commands.
    Partial(Vec<Value>, Box<ClientBatch>),
    /// The command of the request, such as BLPOP, waits for an element. The reply follows later.
    Blocked,
    /// The request has failed. Every command gets this error as its reply.
    Failed(Cow<'static, str>),
}

impl Outcome {
    /// The replies of the commands that were executed.
    pub fn values_mut(&mut self) -> Option<&mut Vec<Value>> {
        match self {
            Outcome::Done(values) | Outcome::Partial(values, _) => Some(values),
            Outcome::Blocked | Outcome::Failed(_) => None,
        }
    }

    /// The replies of those commands of `batch` that may have changed users, functions or settings. An
    /// aborted transaction returns nil.
    pub fn replies_to_changes(&mut self, batch: &Batch) -> impl Iterator<Item = &mut Value> {
        self.values_mut().into_iter().flatten().zip(batch.commands()).filter_map(|(reply, command)| {
            let is_executed = !matches!(reply, Value::Error(_) | Value::Nil);
            (is_executed && ItemScope::of([command]).is_some()).then_some(reply)
        })
    }

    /// The read index, if this is the outcome of a request without commands that has succeeded.
    pub fn read_index(&self) -> Option<Index> {
        let Outcome::Done(values) = self else { return None };
        if let [Value::Integer(index)] = values[..] { Some(Index(index.unsigned_abs())) } else { None }
    }
}
