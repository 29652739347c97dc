//! Basic types. Newtypes keep terms, indexes, times and counters from being mixed up.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::membership::Membership;

/// Identifies a node within its cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u16);

/// A Raft term. Each term has at most one leader (5.1).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term(pub u64);

/// A log index. The first entry has index 1; 0 is the position before the first entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Index(pub u64);

/// Index and term of a log entry. Two logs with an entry at the same position are equal up to it (Log
/// Matching, 5.3).
///
/// Positions are ordered as elections compare logs (5.4.1): by term, then by index.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Compared first.
    pub term: Term,
    /// Compared second.
    pub index: Index,
}

/// Number of a confirmation round. Before a leader answers reads, it starts a round, in which a majority must
/// confirm that it is still the leader (R9). Followers copy the number into their replies. Each term starts
/// with 0.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Round(pub u64);

/// Identifies a pending read. Assigned by the caller.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReadId(pub u64);

/// Sequence number of a log write. The core assigns it; writes become durable in this order (R2).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteSequence(pub u64);

/// Term and vote: the persistent state besides the log (Figure 2).
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term that this node has seen.
    pub term: Term,
    /// The candidate that this node voted for in `term`.
    pub vote: Option<NodeId>,
}

/// Identifies a snapshot. Snapshots with equal ids have equal bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotId {
    /// The last log entry that the snapshot includes.
    pub last: Position,
    /// File size in bytes.
    pub bytes: u64,
    /// Checksum of the whole file.
    pub digest: u64,
}

/// The state that a node reads from its disk at startup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// The stored term and vote.
    pub hard_state: HardState,
    /// The position before the first of `entries`. Earlier entries may be on disk too; they are committed.
    pub start: Position,
    /// The log entries after `start`.
    pub entries: Vec<Entry>,
    /// The latest snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The last entry that the state machine includes: the last entry of the snapshot, or a later entry that
    /// is known to be committed.
    pub applied: Index,
    /// The membership at `applied`. `None`: the initial voters of [`Config`](super::Config).
    pub membership: Option<Membership>,
}

/// A log entry. Its index follows from its place in the log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The term of the leader that created it.
    pub term: Term,
    /// The content.
    pub payload: Payload,
}

/// The content of a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Payload {
    /// Empty. A new leader appends it in order to commit the entries of earlier terms (sections 5.4.2 and 8).
    Noop,
    /// A command for the state machine, already encoded. The core does not interpret it.
    Command(#[serde(with = "quorate_base::shared_bytes")] Arc<[u8]>),
    /// A new membership. It takes effect as soon as it is appended (section 6).
    Membership(Arc<Membership>),
}

impl Term {
    /// The following term.
    pub fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl Index {
    /// The following index.
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// The preceding index. Panics at index 0.
    pub fn previous(self) -> Index {
        assert!(self.0 > 0, "index 0 has no predecessor");
        Index(self.0 - 1)
    }
}

impl Round {
    /// The following round.
    pub fn next(self) -> Round {
        Round(self.0 + 1)
    }
}

impl WriteSequence {
    /// The following sequence number.
    pub fn next(self) -> WriteSequence {
        WriteSequence(self.0 + 1)
    }
}

impl Entry {
    /// Approximate size on the wire and in memory, in bytes.
    pub fn size(&self) -> usize {
        // The term, the kind of payload, and its length.
        const OVERHEAD: usize = 24;
        match &self.payload {
            Payload::Noop => OVERHEAD,
            Payload::Command(bytes) => OVERHEAD + bytes.len(),
            Payload::Membership(membership) => OVERHEAD + membership.size(),
        }
    }
}

/// Implements `Debug` as a prefix and the number: `Term(5)` is shown as `t5`.
macro_rules! shown_as {
    ($type:ident, $prefix:literal) => {
        impl fmt::Debug for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(formatter, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

shown_as!(NodeId, "n");
shown_as!(Term, "t");
shown_as!(Index, "i");
shown_as!(Round, "r");
shown_as!(WriteSequence, "w");

impl fmt::Debug for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Index 12 in term 3 is shown as `12@t3`.
        write!(formatter, "{}@t{}", self.index.0, self.term.0)
    }
}
