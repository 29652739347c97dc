//! The Raft consensus algorithm as a pure state machine, without I/O.
//!
//! Terms are those of the paper (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm",
//! extended version, 2014) and of Ongaro's thesis; comments cite their sections by number, as in "5.4.2".
//! `docs/internals/raft.md` defines the rules and invariants that comments cite, such as R3 and S8, and maps
//! the paper's Figure 2 to functions.
//!
//! [`Raft`] has no clock, sockets, files, threads or source of randomness. The caller passes the time, a
//! random seed and events, and performs the resulting I/O. One iteration of the caller's event loop is:
//!
//! ```text
//! for each event:  receive | propose | read | ...          only changes state
//! then:            flush(now, &mut effects)                one log write, one append per follower at most
//! then:            wait for the next event or deadline()
//! ```
//!
//! So everything that happens in one iteration shares one log write and one append per follower.
//!
//! # Differences from the paper
//!
//! * Pre-votes, and no votes against a leader that is still active (`election`).
//! * A leader steps down when a majority does not reply (`leader`).
//! * Linearizable reads without log entries (`reads`).
//! * The leader assigns election priorities to its followers, so that usually only one of them starts an
//!   election (`election`, `leader`).
//! * Followers that the majority does not need receive entries in batches (`batching`).
//!
//! # Files
//!
//! `types`, `message` and `effects` define the interface, `node` the state and the rules for terms. Then read
//! `election`, `leader`, `progress` (what the leader knows about a follower), `replication`, `batching`,
//! `catch_up` (old entries and snapshots), `reads`, `log`, `membership`, `membership_history`,
//! `membership_change`, `leadership_transfer`, `validation` and `invariants`.
//!
//! # Known limitations
//!
//! * The leader only promotes staging members by itself; an administrator promotes other learners.
mod batching;
mod catch_up;
mod config;
mod effects;
mod election;
mod invariants;
mod leader;
mod leadership_transfer;
mod log;
mod membership;
mod membership_change;
mod membership_history;
mod message;
mod node;
mod progress;
mod quorum;
mod reads;
mod replication;
mod types;
mod validation;

pub use config::{Config, ReadMode, Replication, Transport};
pub use effects::{
    Committed, Effects, EntryRange, LogAppend, LogStart, LogWrite, SnapshotChunk, StorageRead, StoredData,
    WriteAck,
};
pub use membership::{Change, ChangeRejection, MEMBERS_MAX, Member, MemberRole, Membership, VOTERS_MAX};
pub use membership_change::ChangeOutcome;
pub use message::{AppendOutcome, Envelope, LeaderHeader, Message, MessageStamp, SnapshotOutcome};
pub use node::{ProposalOutcome, Raft, Status};
pub use quorate_base::time::{Instant, Span};
pub use types::{
    Entry, HardState, Index, NodeId, Payload, Position, ReadId, Recovered, Round, SnapshotId, Term,
    WriteSequence,
};
pub use validation::InvalidMessage;
