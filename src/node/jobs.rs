//! Work that takes too long for the thread of a node: large commands, and encoding their replies.
//!
//! The owner of the node takes the jobs from [`StorageRequests::jobs`](super::StorageRequests::jobs), calls
//! [`Job::run`] on other threads, and passes each result to [`Node::job_done`]. Jobs can end in any order.

use quorate_replica::Purpose;
use quorate_store::{Precomputed, Value};
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::Node;
use super::buffers::ConnectionId;
use super::encoding::write_value;

/// Work for another thread.
#[derive(Debug)]
pub struct Job(Work);

#[derive(Debug)]
enum Work {
    Replica(quorate_replica::Job),
    /// Encode the replies to a client.
    Encode {
        client: ConnectionId,
        values: Vec<Value>,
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
    Encoded(ConnectionId, Vec<Value>),
}

impl From<quorate_replica::Job> for Job {
    fn from(job: quorate_replica::Job) -> Job {
        Job(Work::Replica(job))
    }
}

impl Job {
    /// A job that encodes the replies to a client.
    pub(super) fn encode(
        client: ConnectionId,
        values: Vec<Value>,
        protocol: Protocol,
        has_transaction: bool,
    ) -> Job {
        Job(Work::Encode { client, values, protocol, has_transaction })
    }

    /// Does the work, which can take seconds. `None` if the node needs no result.
    pub fn run(self) -> Option<JobResult> {
        match self.0 {
            Work::Replica(quorate_replica::Job::Free(..)) => None,
            Work::Replica(quorate_replica::Job::Execute(purpose, job)) => {
                Some(JobResult(Done::Executed(purpose, job.run())))
            }
            Work::Encode { client, mut values, protocol, has_transaction } => {
                for value in &mut values {
                    match value {
                        Value::Array(replies) if has_transaction => {
                            replies.iter_mut().for_each(|reply| encode(reply, protocol));
                        }
                        _ => encode(value, protocol),
                    }
                }
                Some(JobResult(Done::Encoded(client, values)))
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

impl Node {
    /// Handles the result of a job.
    pub fn job_done(&mut self, JobResult(done): JobResult) {
        match done {
            Done::Executed(purpose, results) => self.group.replica.job_done(purpose, results),
            Done::Encoded(client, values) => self.long_replies.encoded(client, values),
        }
    }
}
