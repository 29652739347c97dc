//! What a client notes with a new read, for the checks of its reply.

use std::collections::VecDeque;

use quorate_base::time::Instant;
use quorate_commands::Batch;
use quorate_raft::Term;
use quorate_store::{ClusterTime, Value};

/// A value that had expired when a read of its key was created.
#[derive(Clone, Debug)]
pub(super) struct ExpiredValue {
    /// The leader at that time. The clock of a later one may be behind.
    pub(super) leader: (usize, Term),
    pub(super) value: Value,
}

/// The leader at the time when a client created a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LearningLeader {
    pub(super) at: usize,
    pub(super) process_number: u64,
    pub(super) term: Term,
    /// The timestamp of the last committed command at this time.
    pub(super) clock: ClusterTime,
}

/// Reads with their replies, and when the leader must know of them.
pub(super) type UnreportedReads = VecDeque<(Instant, LearningLeader, Batch, Value)>;
