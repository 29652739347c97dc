//! The Raft consensus algorithm as a pure state machine, without I/O.
//!
//! Several nodes must execute the same commands in the same order, although nodes stop and messages are lost.
//! **Invariant:** no two nodes ever commit different entries at the same index (State Machine Safety, 5.4.3).
//!
//! [`Raft`] has no clock, sockets, files, threads or source of randomness. The caller passes the time and
//! events, performs the resulting I/O, and owns the state machine. A cluster of one node:
//!
//! ```
//! use quorate_raft::{Config, Effects, Instant, NodeId, Payload, Raft, Recovered, WriteAck};
//!
//! let config = Config::new(NodeId(1), vec![NodeId(1)]);
//! let mut raft = Raft::try_new(config, Recovered::default(), Instant(0), 42)?;
//! let (mut now, mut effects) = (Instant(0), Effects::default());
//! let command = Payload::Command(b"hello"[..].into());
//! while !effects.committed.iter().any(|committed| committed.entry.payload == command) {
//!     raft.propose(command.clone()); // Rejected until the node is the leader.
//!     raft.flush(now, &mut effects);
//!     match effects.write.take() {
//!         Some(write) => raft.write_completed(WriteAck(write.sequence)), // After syncing it to disk.
//!         None => now = now.max(raft.deadline()),                        // After waiting.
//!     }
//! }
//! # Ok::<(), quorate_raft::ConfigError>(())
//! ```
//!
//! `cargo run -p quorate-raft --example three_nodes` runs three nodes that replicate a counter and replace
//! their leader.
//!
//! # The loop
//!
//! 1. Wait for an event, at most until [`Raft::deadline`].
//! 2. Pass all events that have arrived: [`Raft::receive`], [`Raft::propose`], [`Raft::read`],
//!    [`Raft::write_completed`]. They only change state.
//! 3. Call [`Raft::flush`], and perform its [`Effects`]: start `write`, send `send`, apply `committed` in
//!    order, and then answer `reads_ready`.
//!
//! So all events of one iteration share one log write and one append per follower. An [`Envelope`] can be
//! encoded with serde. Messages may be lost, duplicated or reordered; [`Transport`] has an alternative.
//!
//! A proposal has succeeded when an entry is committed at the [`Position`] that `propose` has returned. If
//! the committed entry with this index has another term, a new leader has replaced the proposal.
//!
//! # What must be durable
//!
//! [`Effects::send`] depends on no write. For each [`LogWrite`], in order: store `hard_state`, `start` and
//! `entries`, and sync them. Only then send [`LogWrite::then_send`], which contains votes and
//! acknowledgements, and call [`Raft::write_completed`]. Another thread can do the writes while the loop
//! continues. After a restart, pass the stored state as [`Recovered`]. A node that has lost its disk must not
//! start again as the same member: it could vote twice in one term.
//!
//! # Reads
//!
//! [`Raft::read`] starts a linearizable read on the leader, without a log entry. When its id is in
//! [`Effects::reads_ready`], apply `committed` and answer from the state machine. When it is in
//! [`Effects::reads_failed`], retry at [`Raft::leader`].
//!
//! # Old entries and snapshots
//!
//! The core keeps only recent entries in memory. For a follower that is further behind, it requests entries
//! or snapshot chunks in [`Effects::storage_reads`]; reply with [`Raft::entries_loaded`] or
//! [`Raft::snapshot_chunk_loaded`].
//!
//! To shorten the log, store the state machine with [`Raft::applied_position`] and
//! [`Raft::applied_membership`], and call [`Raft::took_snapshot`]. A later [`LogWrite::start`] says which
//! entries to delete. A follower stores each of [`Effects::snapshot_chunks`] and calls
//! [`Raft::snapshot_chunk_stored`]. After the last chunk, it syncs the snapshot, loads the state machine from
//! it, and calls [`Raft::install`] instead.
//!
//! # Membership
//!
//! Start a new node with empty [`Config::voters`], and call [`Raft::change`] with [`Change::AddVoter`] on the
//! leader. The node is a learner until it has caught up. [`Change::PromoteAndRemove`] removes members.
//! Changes use joint consensus, one at a time. After [`Effects::members_changed`], connect to
//! [`Raft::peers`].
//!
//! # Differences from the paper
//!
//! * Pre-votes, and no votes against a leader that is still active (`election`).
//! * A leader steps down when a majority does not reply (`leader`).
//! * Linearizable reads without log entries (`reads`).
//! * The leader assigns election priorities to its followers, so that usually only one of them starts an
//!   election (`election`, `leader`).
//! * Optionally, followers replace a leader that is down without waiting for the timeout (`failover`).
//! * Followers that the majority does not need receive entries in batches (`batching`).
//! * Optionally, no request waits for a single slow disk (`slow_disks`), and a follower commits the writes
//!   that it has forwarded (`follower_commit`).
//! * Optionally, followers hold read leases, too (`lease`, `lease_grants`).
//! * Optionally, the log in memory follows the free memory (`flow_control`).
//!
//! # Files
//!
//! Terms are those of the paper (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm",
//! extended version, 2014) and of Ongaro's thesis; comments cite their sections by number, as in "5.4.2".
//! `docs/internals/raft.md` defines the rules and invariants that comments cite, such as R3 and S8, and maps
//! the paper's Figure 2 to functions.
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
mod busy;
mod catch_up;
mod config;
mod effects;
mod election;
mod eligibility;
mod failover;
mod flow_control;
mod follower_commit;
mod invariants;
mod leader;
mod leadership_transfer;
mod lease;
mod lease_grants;
mod log;
mod membership;
mod membership_change;
mod membership_format;
mod membership_history;
mod message;
mod node;
mod progress;
mod quorum;
mod reads;
mod repair;
mod replication;
mod slow_disks;
mod types;
mod validation;

pub use config::{Config, ConfigError, ReadMode, Replication, Transport};
pub use effects::{
    Committed, Effects, EntryRange, LogAppend, LogStart, LogWrite, SnapshotChunk, StorageRead, StoredData,
    WriteAck,
};
pub use flow_control::MemoryLimits;
pub use follower_commit::LeaderProgress;
pub use lease::{LeaseMessage, LeaseStep};
pub use membership::{Change, ChangeRejection, MEMBERS_MAX, Member, MemberRole, Membership, VOTERS_MAX};
pub use membership_change::{ChangeOutcome, membership_before_removal};
pub use message::{AppendOutcome, Envelope, LeaderHeader, Message, MessageStamp, SnapshotOutcome};
pub use node::{ProposalOutcome, Raft, Status};
pub use quorate_base::time::{Instant, Span};
pub use reads::next_round_at;
pub use repair::{LogFragment, LogOutline};
pub use slow_disks::{has_log_backlog, set_busy_disks};
pub use types::{
    Entry, HardState, Index, NodeId, Payload, Position, ReadId, Recovered, Round, SnapshotId, Term,
    WriteSequence,
};
pub use validation::InvalidMessage;
