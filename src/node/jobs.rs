//! Work that takes too long for the thread of a node: large commands, and encoding their replies.
//!
//! The owner of the node takes the jobs from [`StorageRequests::jobs`](super::StorageRequests::jobs), calls
//! [`Job::run`] on other threads, and passes each result to [`Node::job_done`]. Jobs can end in any order.

use super::Node;
use super::buffers::ConnectionId;
use super::pending::Outcome;
use super::session::replies::write_value;
use crate::replica::{self, Now, Purpose};
use crate::resp::{Protocol, ReplyWriter};
use crate::store::{Precomputed, Value};
use crate::util::limits::{ENCODING_JOBS_MAX, LONG_REPLY_VALUES};
use crate::util::lower_limits;

/// Work for another thread.
#[derive(Debug)]
pub struct Job(Work);

#[derive(Debug)]
enum Work {
    Replica(replica::Job),
    /// Encode the replies to a client.
    Encode {
        client: ConnectionId,
        outcome: Outcome,
        protocol: Protocol,
        /// Whether a reply can be that of a transaction, into which the node still inserts other replies.
        has_transaction: bool,
    },
}

/// The result of a [`Job`].
#[derive(Debug)]
pub struct JobResult(Done);

#[derive(Debug)]
enum Done {
    Executed(Purpose, Vec<Precomputed>),
    Encoded(ConnectionId, Outcome),
}

impl From<replica::Job> for Job {
    fn from(job: replica::Job) -> Job {
        Job(Work::Replica(job))
    }
}

impl Job {
    /// Does the work, which can take seconds. `None` if the node needs no result.
    pub fn run(self) -> Option<JobResult> {
        match self.0 {
            Work::Replica(replica::Job::Free(..)) => None,
            Work::Replica(replica::Job::Execute(purpose, job)) => {
                Some(JobResult(Done::Executed(purpose, job.run())))
            }
            Work::Encode { client, mut outcome, protocol, has_transaction } => {
                for value in outcome.values_mut() {
                    match value {
                        Value::Array(replies) if has_transaction => {
                            replies.iter_mut().for_each(|reply| encode(reply, protocol));
                        }
                        _ => encode(value, protocol),
                    }
                }
                Some(JobResult(Done::Encoded(client, outcome)))
            }
        }
    }
}

/// Replaces a list of replies by its encoding. Other replies remain, because the session looks at them.
fn encode(value: &mut Value, protocol: Protocol) {
    if value.elements().is_some() {
        let mut bytes = Vec::new();
        write_value(&mut ReplyWriter::new(&mut bytes, protocol), value);
        *value = Value::Encoded(bytes);
    }
}

/// Subtracts the number of nested replies from `room`. `None` if there are more.
fn count_nested(values: &[Value], mut room: usize) -> Option<usize> {
    for elements in values.iter().filter_map(Value::elements) {
        room = count_nested(elements, room.checked_sub(elements.len())?)?;
    }
    Some(room)
}

impl Node {
    /// Passes the outcome of a request to a Redis client. A job encodes long replies first. Until then, the
    /// request of the client is still in progress.
    pub(super) fn reply_to_client(&mut self, now: Now, client: ConnectionId, mut outcome: Outcome) {
        let is_long = count_nested(outcome.values_mut(), lower_limits::for_work(LONG_REPLY_VALUES)).is_none();
        if is_long
            && self.encoding_jobs < ENCODING_JOBS_MAX
            && let Some(session) = self.clients.get_mut(client).map(|client| &client.session)
        {
            let (protocol, has_transaction) = (session.state().protocol, session.awaits_transaction());
            self.encoding_jobs += 1;
            self.storage.jobs.push(Job(Work::Encode { client, outcome, protocol, has_transaction }));
        } else {
            self.clients.reply(now, client, outcome);
        }
    }

    /// Handles the result of a job.
    pub fn job_done(&mut self, now: Now, JobResult(done): JobResult) {
        match done {
            Done::Executed(purpose, results) => self.group.replica.job_done(now, purpose, results),
            Done::Encoded(client, outcome) => self.encoded_replies.push((client, outcome)),
        }
    }

    /// Passes the replies that jobs have encoded to their clients.
    pub(super) fn deliver_encoded(&mut self, now: Now) {
        for (client, outcome) in std::mem::take(&mut self.encoded_replies) {
            self.encoding_jobs -= 1;
            self.clients.reply(now, client, outcome);
        }
    }
}
