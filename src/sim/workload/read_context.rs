//! What a client notes with a new read, for the checks of its reply.

use std::collections::VecDeque;

use quorate_base::time::Instant;
use quorate_commands::Batch;
use quorate_raft::Term;
use quorate_store::{ClusterTime, Value};

/// A value that had expired when a read of its key was created.
#[derive(Clone, Debug)]
pub(crate) struct ExpiredValue {
    /// The leader at that time. The clock of a later one may be behind.
    pub(crate) leader: (usize, Term),
    pub(crate) value: Value,
}

/// The leader at the time when a client created a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LearningLeader {
    pub(crate) at: usize,
    pub(crate) process_number: u64,
    pub(crate) term: Term,
    /// The timestamp of the last committed command at this time.
    pub(crate) clock: ClusterTime,
}

/// Reads with their replies, and when the leader must know of them.
pub(crate) type UnreportedReads = VecDeque<(Instant, LearningLeader, Batch, Value)>;
