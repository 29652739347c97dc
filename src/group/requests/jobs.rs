//! Work that takes too long for the thread of a node: large commands, and encoding their replies.
//!
//! The owner of the node takes the jobs from [`StorageRequests::jobs`](crate::StorageRequests::jobs), calls
//! [`Job::run`] on other threads, and passes each result to `Node::job_done`. Jobs can end in any order.

use std::fmt;

use quorate_base::contain::contain;
use quorate_replica::Purpose;
use quorate_store::{Precomputed, Value};

use crate::ConnectionId;

/// Work for another thread.
#[derive(Debug)]
pub struct Job(Work);

enum Work {
    Replica(quorate_replica::Job),
    /// Work of a port on the replies to a client.
    Replies(ConnectionId, Box<dyn FnOnce() -> Vec<Value> + Send + Sync>),
}

impl fmt::Debug for Work {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Work::Replica(job) => job.fmt(formatter),
            Work::Replies(client, _) => write!(formatter, "Replies({client:?})"),
        }
    }
}

/// The result of a [`Job`].
#[derive(Debug)]
pub enum JobResult {
    /// The results of large commands, for the replica.
    Executed(Purpose, Vec<Precomputed>),
    /// Large commands have caused a panic with this message.
    Failed(Purpose, String),
    /// The replies to a client, for its port.
    Replies(ConnectionId, Vec<Value>),
}

impl From<quorate_replica::Job> for Job {
    fn from(job: quorate_replica::Job) -> Job {
        Job(Work::Replica(job))
    }
}

impl Job {
    /// A job that prepares the replies to a client.
    pub(crate) fn for_replies(
        client: ConnectionId,
        work: impl FnOnce() -> Vec<Value> + Send + Sync + 'static,
    ) -> Job {
        Job(Work::Replies(client, Box::new(work)))
    }

    /// Does the work, which can take seconds. `None` if the node needs no result.
    pub fn run(self) -> Option<JobResult> {
        match self.0 {
            Work::Replica(quorate_replica::Job::Free(..)) => None,
            Work::Replica(quorate_replica::Job::Execute(purpose, job)) => Some(match contain(|| job.run()) {
                Ok(results) => JobResult::Executed(purpose, results),
                Err(cause) => JobResult::Failed(purpose, cause),
            }),
            Work::Replies(client, work) => Some(JobResult::Replies(client, work())),
        }
    }
}
