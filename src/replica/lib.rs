//! One replica: the consensus core, the store, and the requests that wait for a log entry.
//!
//! A replica has no threads, sockets or files, so the simulator runs it unchanged. How requests end:
//!
//! * A leader executes a request when its log entry is committed, and sends the reply even if it has lost the
//!   leadership since.
//! * A request is reported as not executed only when that is certain: another entry was committed at the same
//!   index, or one of a later term before it.
//! * In the protocols of the course simulators (`docs/course.md`), clients have no connections. The leader
//!   that commits a request replies to it, and finds the request's id in the log entry. So a new leader also
//!   replies to requests that the previous leader left uncommitted.
//!
//! A request consists of the commands that a client has sent together. If one of them writes, all become one
//! log entry, including the reads. A request needs no log entry if it only reads, or if all its commands are
//! writes that change nothing. A command that touches many elements gets an entry of its own, and another
//! thread executes it (see `large_commands`).
//!
//! A panic in a command does not end the process; see `health`.
//!
//! Keys expire by cluster time: the leader adds a timestamp to each log entry (see `clock`). When a key has
//! expired, the leader proposes an entry that deletes it (see `expiry`).

mod administration;
mod attempts;
mod cancellation;
mod checkpoints;
mod clock;
#[cfg(test)]
mod delay_tests;
mod delays;
mod events;
mod eviction;
mod execution;
mod expiry;
mod failover;
mod follower_reads;
mod health;
mod identity;
pub mod journal;
mod large_commands;
#[cfg(test)]
mod large_tests;
mod latency;
#[cfg(test)]
mod leader_tests;
mod leadership;
mod local_reads;
mod reads;
mod repair;
mod resources;
mod skips;
pub mod test_faults;
#[cfg(test)]
mod tests;
mod upgrade;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

pub use attempts::{Attempts, OwnEntry};
pub use checkpoints::Checkpoint;
pub use clock::{AGREEMENT_MS, ClockReading};
pub use events::{
    AdminRequest, Event, Job, Output, Purpose, Repair, Reply, ReplyTo, Request, RequestNumber, Response,
};
pub use execution::EntryTime;
pub use health::{Health, Incident, describe, execute_entry, skipped_by};
use quorate_base::contain::contain;
use quorate_base::limits::{PENDING_REQUESTS_MAX, SNAPSHOT_BLOCK_BYTES};
use quorate_base::lower_limits;
use quorate_base::time::{Instant, Now, WallClock};
use quorate_commands as commands;
use quorate_commands::{Attempt, Batch, Invocation, LeaderState, Update, large, leader_states};
use quorate_raft::{
    Change, Config, Effects, EntryRange, Index, Membership, NodeId, Payload, Position, ProposalOutcome, Raft,
    ReadId, Recovered, SnapshotId, Status, Term, WriteAck,
};
use quorate_store::{BlockingEvent, ClusterTime, ClusterVersion, OutdatedKey, RequestId, Rule, Store, Value};
use quorate_wire::resp::number::parse_i64;
pub use resources::{
    Bottleneck, MemoryReport, NodeReport, Pressure, ReplicationLimits, Resource, hold_store,
};
pub use skips::{Skip, Skips};
pub use upgrade::UpgradeNote;

use crate::checkpoints::Checkpoints;
use crate::clock::ClusterClock;
use crate::expiry::ExpiryState;
use crate::follower_reads::AwaitedRead;
use crate::large_commands::LargeCommands;
use crate::leadership::{Leadership, Proposal};
use crate::reads::PendingRead;
use crate::resources::{Admission, Resources, WaitReason};

/// An uncommitted log entry, and where to send its result.
#[derive(Clone, Debug)]
struct PendingWrite {
    /// Not a [`Position`], which sorts by term first: entries are committed in the order of their indexes.
    position: (Index, Term),
    reply_to: ReplyTo,
    /// All commands of the request, if the entry has only the first ones.
    whole: Option<Box<Batch>>,
    /// The content of the entry, for a client of this node. If the entry is lost, the request is made from
    /// it.
    content: Option<Arc<[u8]>>,
}

/// One replica.
#[derive(Debug)]
pub struct Replica {
    raft: Raft,
    /// The state machine. Only the simulator changes it from outside, to inject bugs.
    pub store: Store,
    /// The output of the consensus core in this turn.
    effects: Effects,
    /// Uncommitted entries that this replica has proposed as leader, by index and term. There can be entries
    /// of several terms for the same index: an entry that was overwritten here may still be committed by
    /// another replica.
    pending_writes: VecDeque<PendingWrite>,
    /// The ids of pending requests without a connection ([`ReplyTo::ByRequestId`]). If a client repeats such
    /// a request, it needs no second entry.
    pending_ids: BTreeSet<RequestId>,
    /// Where to reply when the second step of a membership change is committed.
    pending_change: Option<ReplyTo>,
    /// Membership changes that wait for the end of the current one.
    waiting_changes: Vec<(ReplyTo, Change)>,
    /// The keys that log entries have changed in this turn; see [`Output::outdated`].
    outdated: Vec<(Index, Vec<OutdatedKey>)>,
    /// Where to reply when the leadership transfer has ended, and the node that is to lead.
    pending_transfer: Option<(ReplyTo, NodeId)>,
    /// Reads in the order of their arrival.
    pub pending_reads: VecDeque<PendingRead>,
    /// Confirmed reads that wait for the entry at this index, because earlier entries take long.
    pub reads_after_entries: VecDeque<(Index, ReadId)>,
    /// The reads that are ready. If there are many, some wait for the next turn.
    pub postponed_reads: VecDeque<ReadId>,
    /// Reads on a follower that wait for an entry.
    pub awaited_reads: VecDeque<AwaitedRead>,
    last_read: ReadId,
    /// `None` until this replica gets a lease as a follower.
    local_reads: Option<Box<local_reads::LocalReads>>,
    /// The steps of the scripts in log entries since this process began, its recovery included.
    pub entry_steps: u64,
    /// How long log entries have taken since this process began, without its recovery.
    pub entry_time: EntryTime,
    /// The commands that other threads execute.
    pub large: LargeCommands,
    /// The writes that nodes have forwarded.
    pub attempts: Attempts,
    /// Whether the store can be used.
    pub health: Health,
    checkpoints: Checkpoints,
    clock: ClusterClock,
    /// The reads and clients that wait for the clock of the store.
    pub expiry: ExpiryState,
    /// What this replica knows beside the store while it leads.
    pub leader_states: Vec<Box<dyn LeaderState>>,
    /// `None` unless this replica leads. `update_clock` follows the role, and precedes every proposal.
    leadership: Option<Leadership>,
    cancellations: cancellation::Cancellations,
    /// The limits of memory and disks, and the writes that wait.
    resources: Resources,
    /// Whether all members support a later version than the one with which every cluster begins.
    supports_later_version: bool,
    /// Whether [`UpgradeNote::Waits`] was returned.
    has_reported_waiting_version: bool,
    /// When this replica has work that no event announces: to continue that of a long turn, to free the
    /// memory of deleted keys or, if it leads, to expire or evict keys.
    next_work_at: Option<Instant>,
    /// Replies that the next turn returns.
    replies: Vec<Reply>,
    /// Whether clients of this node have subscribed to channels.
    has_subscribers: bool,
    /// Whether clients of this node cache values.
    has_caches: bool,
    /// Whether the followers need every new commit index at once, because they have clients that cache
    /// values.
    announces_commits: bool,
    /// The end of the log when this replica started. An earlier process may have delivered the messages of
    /// the entries up to there.
    last_at_start: Position,
    /// See [`Output::has_message_gap`].
    has_message_gap: bool,
    /// See [`Output::blocking`].
    blocking: Vec<(RequestNumber, BlockingEvent)>,
    /// See [`Output::has_blocking_gap`].
    has_blocking_gap: bool,
    /// Whether the followers need the committed entries soon: this turn has changed blocked requests of
    /// their clients, or has executed WAIT.
    followers_need_commit: bool,
}

impl Replica {
    /// A replica that starts with the recovered log and store.
    pub fn new(config: Config, recovered: Recovered, store: Store, now: Instant, seed: u64) -> Replica {
        let is_empty = recovered.snapshot.is_none() && recovered.entries.is_empty();
        let clock = ClusterClock::new(now, is_empty, config.election_timeout);
        let resources = Resources::new(config.election_timeout);
        let mut health = Health::default();
        health.skips.executed_after = recovered.snapshot.map_or(Index(0), |id| id.last.index);
        health.skips.note_entries(recovered.start.index.next(), &recovered.entries);
        let raft = Raft::new(config, recovered, now, seed);
        Replica {
            last_at_start: raft.status().last,
            entry_steps: store.interpreter().steps(),
            entry_time: EntryTime::default(),
            has_subscribers: false,
            has_caches: false,
            announces_commits: false,
            has_message_gap: false,
            blocking: Vec::new(),
            has_blocking_gap: true,
            followers_need_commit: false,
            raft,
            store,
            effects: Effects::default(),
            pending_writes: VecDeque::new(),
            pending_ids: BTreeSet::new(),
            pending_change: None,
            waiting_changes: Vec::new(),
            outdated: Vec::new(),
            pending_transfer: None,
            pending_reads: VecDeque::new(),
            postponed_reads: VecDeque::new(),
            awaited_reads: VecDeque::new(),
            last_read: ReadId(0),
            local_reads: None,
            reads_after_entries: VecDeque::new(),
            large: LargeCommands::default(),
            attempts: Attempts::default(),
            health,
            checkpoints: Checkpoints::default(),
            clock,
            expiry: ExpiryState::default(),
            leader_states: leader_states(),
            leadership: None,
            cancellations: VecDeque::new(),
            resources,
            supports_later_version: false,
            has_reported_waiting_version: false,
            next_work_at: None,
            replies: Vec::new(),
        }
    }

    /// Handles one event. [`Replica::turn`] returns the output.
    pub fn on(&mut self, now: Now, event: Event) {
        match event {
            Event::Peer(envelope) => self.raft.receive(now.monotonic, envelope),
            Event::ConnectionChanged(peer) => self.raft.connection_changed(now.monotonic, peer),
            Event::Request(reply_to, request) => self.request(now, reply_to, request),
            Event::Admin(reply_to, AdminRequest::Change(change)) => {
                self.request_change(now, reply_to, change);
            }
            Event::Admin(reply_to, AdminRequest::TransferLeadership(to)) => {
                self.request_transfer(now, reply_to, to);
            }
            Event::Admin(reply_to, AdminRequest::Repair(_)) => self.reply(reply_to, Response::Overwritten),
            Event::ReadIndex(from, number, term) => {
                let id = self.add_read(ReplyTo::Peer(from, number), Request::default());
                self.raft.read_for(id, from, term);
            }
            Event::Admin(reply_to, AdminRequest::ReadIndex) => {
                self.request(now, reply_to, Request::default());
            }
        }
    }

    /// Handles the clock reading in a message from another replica. To be called after the message itself was
    /// handled.
    pub fn receive_clocks(&mut self, now: Now, from: NodeId, reading: ClockReading) {
        self.clock.receive(now.monotonic, from, &self.raft, reading);
    }

    /// The clock reading that every message to another replica must contain.
    pub fn clock_reading(&self, now: Now) -> ClockReading {
        self.clock.reading(now, &self.raft)
    }

    /// The wall time on which the cluster agrees: cluster time plus the offset in the store. It does not
    /// depend on this node's wall clock. `None` while this replica does not know cluster time.
    pub fn agreed_wall(&self, now: Now) -> Option<WallClock> {
        self.clock.is_known().then(|| self.store.wall_offset().wall(self.clock.time(now.monotonic)))
    }

    /// The present cluster time.
    pub fn time(&self, now: Instant) -> ClusterTime {
        self.clock.time(now)
    }

    /// Reports that a log write and all earlier ones are on disk.
    pub fn write_completed(&mut self, ack: WriteAck) {
        self.raft.write_completed(ack);
    }

    /// Handles entries that were read for a follower; see [`Raft::entries_loaded`].
    pub fn entries_loaded(&mut self, now: Now, to: NodeId, first: Index, range: Option<EntryRange>) {
        self.raft.entries_loaded(now.monotonic, to, first, range);
    }

    /// Handles a chunk of a snapshot that was read for a follower; see [`Raft::snapshot_chunk_loaded`].
    pub fn snapshot_chunk_loaded(
        &mut self,
        now: Now,
        to: NodeId,
        id: SnapshotId,
        offset: u64,
        bytes: Option<Arc<[u8]>>,
    ) {
        self.raft.snapshot_chunk_loaded(now.monotonic, to, id, offset, bytes);
    }

    /// Reports that the leader's snapshot was stored up to `offset`.
    pub fn snapshot_chunk_stored(&mut self, id: SnapshotId, offset: u64) {
        self.raft.snapshot_chunk_stored(id, offset);
    }

    /// Installs a snapshot that was received from the leader, with the store in it. Requests whose entries
    /// the snapshot replaces get no reply, because it is unknown whether these entries were committed.
    pub fn install(&mut self, id: SnapshotId, mut store: Store, membership: Option<Membership>) {
        self.raft.pause(self.is_paused());
        if !self.raft.install(id, membership) {
            // This node has received the entries in the meantime, so it does not need the store of the
            // snapshot. The memory of that store is freed in steps, during later turns.
            self.store.databases_mut().free(store.databases_mut());
        } else {
            let mut replaced = std::mem::replace(&mut self.store, store);
            // The memory of the replaced store is freed in steps, too.
            self.store.databases_mut().take_over(replaced.databases_mut());
            self.large.note_change(&self.store, None);
            self.continue_with_new_store();
            self.has_message_gap = true;
            self.has_blocking_gap = true;
            self.attempts.has_gap = true;
            while let Some(first) =
                self.pending_writes.pop_front_if(|first| first.position.0 <= id.last.index)
            {
                if let ReplyTo::ByRequestId(request) = first.reply_to {
                    self.pending_ids.remove(&request);
                }
            }
        }
    }

    /// Begins a snapshot of the store. Returns the position of the last log entry in it.
    pub fn begin_snapshot(&mut self) -> Position {
        self.store.begin_snapshot(lower_limits::for_large(SNAPSHOT_BLOCK_BYTES));
        self.raft.applied_position()
    }

    /// The membership at the last applied entry, which a snapshot has to contain.
    pub fn applied_membership(&self) -> &Membership {
        self.raft.applied_membership()
    }

    /// The next block of the snapshot; `None` at its end.
    pub fn next_snapshot_block(&mut self) -> Option<Vec<u8>> {
        self.resources.queue.record_progress();
        self.store.next_snapshot_block()
    }

    /// Cancels the snapshot.
    pub fn cancel_snapshot(&mut self) {
        self.store.cancel_snapshot();
    }

    /// The snapshots that followers have received in part, so they must not be deleted.
    pub fn pinned_snapshots(&self) -> Vec<SnapshotId> {
        self.raft.pinned_snapshots()
    }

    /// The latest snapshot on this node.
    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.raft.snapshot()
    }

    /// Reports that a snapshot of this replica is on disk. The log no longer needs entries up to
    /// `keep_after`; see [`Raft::took_snapshot`].
    pub fn took_snapshot(&mut self, id: SnapshotId, keep_after: Option<Position>) {
        self.raft.took_snapshot(id, keep_after);
    }

    /// Starts to transfer the leadership to the most up-to-date follower, and returns that follower. `None`:
    /// this replica does not lead, or no follower can take over. Used at shutdown and when the disk is full.
    pub fn transfer_leadership(&mut self, now: Now) -> Option<NodeId> {
        self.raft.transfer_leadership(now.monotonic, None)
    }

    /// Ends a turn, which is one iteration of the owner's event loop: calls `flush` and then `apply`. An
    /// owner that sends messages between the two calls them separately.
    ///
    /// # Panics
    ///
    /// If an entry cannot be executed. Only an owner that reads [`Replica::health`] can repair the replica.
    pub fn turn(&mut self, now: Now, output: &mut Output) {
        self.flush(now, output);
        self.apply(now, output);
        let incidents = std::mem::take(&mut self.health.incidents);
        assert!(self.is_serving(), "{incidents:?}");
    }

    /// The first half of [`Replica::turn`]: returns the next log write and the messages for other nodes. The
    /// disk and the other nodes can work on them during the second half. Before that, a leader proposes the
    /// entries that no client has requested, such as the deletion of expired keys.
    pub fn flush(&mut self, now: Now, output: &mut Output) {
        self.update_clock(now);
        if !self.raft.is_changing_members() {
            let waiting = std::mem::take(&mut self.waiting_changes);
            waiting.into_iter().for_each(|(reply_to, change)| self.request_change(now, reply_to, change));
        }
        self.continue_large_write(now);
        self.propose_expiry(now);
        self.propose_eviction(now);
        self.release_waiting_writes(now);
        self.raft.pause(self.is_paused());
        let effects = &mut self.effects;
        self.raft.flush(now.monotonic, effects);
        if let Some(append) = effects.write.as_ref().and_then(|write| write.entries.as_ref()) {
            self.health.skips.note_entries(append.first, &append.entries);
        }
        if let Some(committed) = self.raft.committed_before_start() {
            self.health.journal.limit_doubt(committed.max(self.last_at_start.index));
        }
        effects.send.iter_mut().for_each(|envelope| self.health.skips.limit_commit(&mut envelope.message));
        output.peers.append(&mut effects.send);
        output.storage_reads.append(&mut effects.storage_reads);
        assert!(output.write.is_none() || effects.write.is_none(), "the last log write was taken");
        output.write = output.write.take().or(effects.write.take());
        output.members_changed |= effects.members_changed;
    }

    /// The second half of [`Replica::turn`]: executes what was committed, and returns all other results.
    pub fn apply(&mut self, now: Now, output: &mut Output) {
        self.finish_transfer();
        let has_committed = !self.effects.committed.is_empty();
        let mut steps_before = self.store.interpreter().steps();
        self.large.turn_steps = 0;
        // The reads that are ready need all entries that the consensus core has returned.
        let needed = self.raft.status().applied;
        let mut is_awaited =
            self.effects.committed.first().is_some_and(|first| first.index <= self.attempts.awaited);
        self.reads_after_entries.extend(self.effects.reads_ready.drain(..).map(|read| (needed, read)));
        if has_committed {
            let expiry = self.store.next_expiry();
            let began = self.entry_time.now();
            self.apply_all(steps_before);
            self.resources.queue.record_progress();
            self.entry_time.add(self.entry_time.now() - began);
            is_awaited |= expiry.is_some_and(|expiry| self.may_follower_await(expiry));
            self.entry_steps += self.store.interpreter().steps() - steps_before;
        }
        self.health.journal.record_executed(self.raft.status().applied, self.store.version());
        self.prepare_restart(now);
        self.update_limits();
        if !self.postponed_reads.is_empty() {
            // These reads have waited for a turn. Without steps of their own, long entries would starve them.
            (steps_before, self.large.turn_steps) = (self.store.interpreter().steps(), 0);
        }
        self.release_overdue_reads(now.monotonic);
        self.take_ready_reads();
        self.collect_accesses(!self.raft.is_leader());
        if !self.postponed_reads.is_empty() {
            self.execute_reads(now, steps_before);
        }
        self.reject_failed_reads();
        self.end_large_turn(output);
        self.collect_accesses(false);
        let can_apply = !self.is_execution_stalled() && self.raft.has_unapplied() && !self.is_paused();
        let has_large_work =
            self.can_begin_large_write() || self.is_serving() && self.large.can_continue_read();
        let has_more = can_apply || !self.postponed_reads.is_empty() || has_large_work;
        self.clock.advance_to(now.monotonic, self.store.clock());
        let has_garbage = self.free_garbage();
        let is_counting = !self.health.is_store_broken && self.store.count_hash_slots();
        let garbage_deadline = (has_garbage || is_counting || has_more).then_some(now.monotonic);
        let deadlines = [
            self.expiry_deadline(now.monotonic, has_committed),
            self.eviction_deadline(now),
            garbage_deadline,
        ];
        self.next_work_at = deadlines.into_iter().flatten().min();
        output.replies.append(&mut self.replies);
        output.snapshot_chunks.append(&mut self.effects.snapshot_chunks);
        output.invalid.append(&mut self.effects.invalid);
        output.leader = self.raft.leader();
        output.has_message_gap |= std::mem::take(&mut self.has_message_gap) | self.store.take_message_gap();
        output.blocking.append(&mut self.blocking);
        output.has_blocking_gap |= std::mem::take(&mut self.has_blocking_gap);
        let followers_need_commit = std::mem::take(&mut self.followers_need_commit);
        output.outdated.append(&mut self.outdated);
        let caches_need_commit = self.announces_commits && has_committed || is_awaited;
        if self.store.take_messages(&mut output.messages) || caches_need_commit || followers_need_commit {
            // The clients of the followers should not wait for the next heartbeat.
            self.raft.announce_commit(now.monotonic);
        }
    }

    /// Sets whether this node has subscribers, who need the messages of the next log entries, and clients
    /// that cache values, who need to know which keys change.
    pub fn set_subscribers_and_caches(&mut self, has_subscribers: bool, has_caches: bool) {
        (self.has_subscribers, self.has_caches) = (has_subscribers, has_caches);
    }

    /// Sets whether this replica, while it leads, sends every new commit index to the followers at once.
    /// Clients of followers that cache values need this to learn soon that a key has changed.
    pub fn announce_commits(&mut self, is_wanted: bool) {
        self.announces_commits = is_wanted;
    }

    /// When the next turn is due, even if there is no event until then.
    pub fn deadline(&self) -> Instant {
        let core = self.raft.deadline();
        let others = [self.next_work_at, self.late_read_deadline(), self.waiting_writes_deadline()];
        others.into_iter().flatten().fold(core, Instant::min)
    }

    /// Whether requests wait until their log entries are committed.
    pub fn has_waiting_writes(&self) -> bool {
        !self.pending_writes.is_empty() || self.large.has_write() || !self.resources.queue.is_empty()
    }

    /// The latest membership in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.raft.membership()
    }

    /// All nodes to which the consensus core may have to send messages, so connections to them are needed.
    pub fn peers(&self) -> Vec<NodeId> {
        self.raft.peers()
    }

    /// Whether this replica knows that it was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.raft.is_removed()
    }

    /// The state of the consensus core.
    #[inline]
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// The last entry that a follower is known to have on disk; `None` if this replica does not lead.
    pub fn matched(&self, follower: NodeId) -> Option<Index> {
        self.raft.matched(follower)
    }

    /// Whether this replica leads and the follower has not replied for a while, although its connection may
    /// still be open.
    pub fn has_stopped_replying(&self, now: Instant, follower: NodeId) -> bool {
        self.raft.has_stopped_replying(now, follower)
    }

    /// The index of the latest membership, if it is committed and does not contain the node `id`. It is sent
    /// to a removed node that still asks for pre-votes; see [`Raft::removed_at`].
    pub fn removed_at(&self, id: NodeId) -> Option<Index> {
        self.raft.removed_at(id)
    }

    /// The first log entry that may have added a member that does not vote; see [`Raft::first_entry_of`].
    pub fn first_entry_of(&self, id: NodeId) -> Option<Index> {
        self.raft.first_entry_of(id)
    }

    /// Records another node's report that the committed membership at `index` does not contain this node; see
    /// [`Raft::report_removal`].
    pub fn report_removal(&mut self, index: Index) {
        self.raft.report_removal(index);
    }

    /// Reports that another node has rejected this node, because this node has lost its data.
    pub fn data_lost(&mut self) {
        self.raft.data_lost();
    }

    /// The state machine.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Frees a part of the memory of deleted keys. Returns whether there is more.
    pub fn free_garbage(&mut self) -> bool {
        !self.health.is_store_broken && self.store.databases_mut().free_garbage()
    }

    /// Moves the next values of the store in memory. Returns whether there are more.
    pub fn defragment(&mut self, progress: &mut quorate_store::Defragmentation) -> bool {
        !self.health.is_store_broken && progress.step(self.store.databases_mut())
    }

    /// Handles a request of a client: proposes a log entry, or starts a read. Only the leader does this.
    fn request(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        self.request_after(now, reply_to, request, None);
    }

    /// Like [`Replica::request`], for a request that may have waited in the queue.
    fn request_after(&mut self, now: Now, reply_to: ReplyTo, request: Request, waited: Option<WaitReason>) {
        if let ReplyTo::ByRequestId(id) = &reply_to
            && self.pending_ids.contains(id)
        {
            // The request is pending already: one reply is enough.
            return;
        }
        if !self.raft.is_leader() || !self.is_serving() {
            return self.reply(reply_to, Response::NotLeader(request));
        }
        // If an earlier attempt of the same request has taken effect, its reply is sent again.
        if let Some(values) = commands::stored_replies(&self.store, request.once.as_ref(), &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(values));
        }
        if let Some(errors) = self.refusal(now, &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(errors));
        }
        let delayed = self.large.request_count() + self.resources.queue.len();
        if self.pending_writes.len() + self.pending_reads.len() + delayed >= PENDING_REQUESTS_MAX {
            return self.reply(reply_to, Response::Busy);
        }
        // The first writes of a new cluster must not follow the rules of the oldest version.
        let is_early = self.supports_later_version && self.version() == ClusterVersion::default();
        if request.batch.version() > self.version() || is_early && !request.batch.is_read_only() {
            // A new leader may not have applied the entry that activated the version. With `NotLeader`, the
            // request is sent again.
            let response = if !is_early && self.has_applied_term() && self.can_propose_writes(now) {
                Response::TooNew(self.version())
            } else {
                Response::NotLeader(request)
            };
            return self.reply(reply_to, response);
        }
        self.read_or_write(now, reply_to, request, waited);
    }

    /// Starts a read for a valid request, proposes a log entry, or lets the request wait.
    fn read_or_write(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        mut request: Request,
        waited: Option<WaitReason>,
    ) {
        let is_write = !request.batch.is_read_only();
        let admission = is_write.then(|| self.admit(&mut request.batch, waited));
        if let Some(Admission::Wait(reason @ WaitReason::Log)) = admission {
            return self.wait(now, reason, reply_to, request);
        }
        if is_write {
            self.propose_cancellations(now);
            self.return_cancelled(&request.batch);
        }
        let Request { once, batch, .. } = &request;
        // With a request id, a write goes through the log even if the memory limit has turned it into an
        // error: if an earlier attempt is in the log, the client must get the reply to that attempt.
        let is_read = !is_write || once.is_none() && admission == Some(Admission::Refuse)
            // After a panic here, the entry shows whether the other nodes can execute the command.
            || once.is_none() && contain(|| self.changes_nothing(now, batch)) == Ok(true);
        let time = self.clock.time(now.monotonic);
        let is_stale =
            is_read && self.leader_states.iter().any(|state| state.is_stale_for(&self.store, time, batch));
        if batch.is_empty() || is_read && !is_stale {
            let id = self.add_read(reply_to.without_entry(), request);
            self.raft.read(id);
        } else if let Admission::Wait(reason) =
            admission.unwrap_or_else(|| self.admit(&mut request.batch, waited))
        {
            self.wait(now, reason, reply_to, request);
        } else if self.can_propose_writes(now) {
            // Replies are stored under the request id only for writes. A read can be executed again.
            request.once.take_if(|_| !is_write);
            self.write_or_prepare(now, reply_to, request);
        } else {
            self.reply(reply_to, Response::NotLeader(request));
        }
    }

    /// Whether writes can be answered like reads, because they are scripts that only read, or change nothing.
    /// Not if this leader confirms reads with a lease: after a pause of this process, another node may lead
    /// already, and the reply to a write must not depend on outdated state.
    fn changes_nothing(&mut self, now: Now, batch: &Batch) -> bool {
        // A key, such as a lock, may have expired since the latest log entry.
        self.store.set_now(self.clock.time(now.monotonic));
        if batch.usually_changes_data() {
            return false;
        }
        let changes_nothing = || !self.raft.uses_leases() && commands::change_nothing(&self.store, batch);
        // Reads between writes are only executed by another thread if they are in the log.
        let is_small = || large::first_part(&self.store, batch) == large::FirstPart::whole(batch);
        commands::may_only_read(&self.store, batch) && is_small() || changes_nothing()
    }

    /// Whether this replica leads and may propose writes of clients. That needs cluster time for their
    /// timestamps, which a new leader may have to determine first (see `clock`).
    fn can_propose_writes(&mut self, now: Now) -> bool {
        self.update_clock(now);
        self.raft.is_leader() && self.clock.allows_writes() && self.is_serving()
    }

    /// Whether this replica has applied an entry of the current term, and so all entries of earlier terms.
    /// Until then, the store of a new leader may lack committed writes.
    pub fn has_applied_term(&self) -> bool {
        self.raft.applied_position().term == self.raft.status().term
    }

    /// The version of the cluster. New proposals of this replica may use all features of this version.
    pub fn version(&self) -> ClusterVersion {
        let active = self.store.version();
        self.leadership.as_ref().map_or(active, |it| it.version(active))
    }

    /// Proposes a log entry with these commands.
    fn propose(&mut self, now: Now, once: Option<&RequestId>, batch: &Batch) -> ProposalOutcome {
        let time = self.clock.time(now.monotonic);
        self.propose_encoded(time, Update::encode(time, once, batch))
    }

    /// Proposes a log entry with this timestamp and content. If a [`LeaderState`] needs an entry before it,
    /// first proposes that one.
    fn propose_encoded(&mut self, time: ClusterTime, content: Arc<[u8]>) -> ProposalOutcome {
        let is_behind = !self.has_applied_term() && self.version().has(Rule::LeaderStateEntries);
        let mut rejection = None;
        for state in &mut self.leader_states {
            state.log_before(&self.store, time, is_behind, &mut |stamp, command| {
                let outcome = self.raft.propose(Payload::Command(Update::encode(stamp, None, command)));
                let is_appended = matches!(outcome, ProposalOutcome::Appended(_));
                rejection = (!is_appended).then_some(outcome);
                is_appended
            });
            if let Some(outcome) = rejection {
                return outcome;
            }
        }
        self.raft.propose(Payload::Command(content))
    }

    /// Proposes the first `count` commands of a client, or fewer if they need much memory, or all if the
    /// request has an id. The reply follows when they are committed, and returns the other commands. Returns
    /// the index of the entry, or `None` if the proposal was rejected; that is replied at once.
    fn write(&mut self, now: Now, reply_to: ReplyTo, request: Request, count: usize) -> Option<Index> {
        if !self.may_append(&reply_to) {
            self.reply(reply_to, Response::Overwritten);
            return None;
        }
        let (count, growth) = self.part_within_window(&request, count);
        let first =
            (count < request.batch.len() && request.once.is_none()).then(|| request.batch.first(count));
        let (time, once) = (self.clock.time(now.monotonic), request.once.as_ref());
        let batch = first.as_ref().unwrap_or(&request.batch);
        let attempt = match reply_to {
            ReplyTo::Tracked(node, number, _) => Some(Attempt { node: node.0, number: number.0 }),
            _ => None,
        };
        let content = Update::encode_with(time, attempt, once, self.room_for(batch, &request), batch);
        let kept = matches!(reply_to, ReplyTo::Local(_)).then(|| Arc::clone(&content));
        match self.propose_encoded(time, content) {
            ProposalOutcome::Appended(position) => {
                if let ReplyTo::ByRequestId(id) = &reply_to {
                    self.pending_ids.insert(id.clone());
                }
                if let ReplyTo::Tracked(follower, ..) = reply_to {
                    self.delegate_commit(now.monotonic, follower, position.index, &request.batch);
                }
                self.resources.window.record_appended(position.index, growth);
                let whole = first.map(|_| Box::new(request.batch));
                let position = (position.index, position.term);
                self.wait_for(PendingWrite { position, reply_to, whole, content: kept });
                return Some(position.0);
            }
            ProposalOutcome::NotLeader => self.reply(reply_to, Response::NotLeader(request)),
            ProposalOutcome::Full => self.reply(reply_to, Response::Busy),
        }
        None
    }

    /// Records where to send the result of an entry.
    fn wait_for(&mut self, write: PendingWrite) {
        // Search from the end: the entry is almost always later than all pending ones.
        let earlier = self.pending_writes.iter().rposition(|other| other.position < write.position);
        self.pending_writes.insert(earlier.map_or(0, |last| last + 1), write);
    }

    /// The internal command `_replicas [index]`, which nodes send for WAIT. Returns the index, and the number
    /// of other nodes that have the log up to it. Without an argument, uses the index of the last applied
    /// entry.
    fn count_replicas(&self, invocation: &Invocation<'_>) -> Value {
        let requested = invocation.arguments().first().and_then(|index| parse_i64(index));
        let requested = requested.and_then(|index| u64::try_from(index).ok()).map(Index);
        let index = requested.unwrap_or(self.raft.status().applied);
        let others = self.raft.membership().members().iter().filter(|member| member.id != self.raft.id());
        let count = others.filter(|member| self.raft.matched(member.id) >= Some(index)).count();
        // Clients add one for the leader. Until it has synced the entry, a follower stands in for it.
        let count = count.saturating_sub(usize::from(self.raft.status().durable < index));
        let number = i64::try_from(index.0).unwrap_or(i64::MAX);
        Value::Array(vec![Value::Integer(number), Value::count(count)])
    }

    /// On a leader, compares the wall clocks from time to time, and stores their offset if it has changed. On
    /// other replicas, discards the state that only a leader needs.
    fn update_clock(&mut self, now: Now) {
        let led = self.raft.is_leader().then(|| self.raft.status().term);
        if Leadership::follow(&mut self.leadership, led) || led.is_none() {
            self.leader_states = leader_states();
            self.clock.reset();
        }
        let is_due = self.clock.is_check_due(now.monotonic) && self.is_serving();
        let Some(leadership) = self.leadership.as_mut().filter(|_| is_due) else { return };
        let is_idle = leadership.record_clock_check(self.raft.status().last.index);
        let store = self.has_applied_term().then_some(&self.store);
        if let Some(offset) = self.clock.check(now, &self.raft, store, is_idle) {
            self.propose_internal(now, &commands::new_wall_offset(offset));
        }
    }

    /// Proposes an entry that removes the clients of a disconnected or removed node from the queue of blocked
    /// clients (as for BLPOP). Does nothing unless this replica leads and the last such entry is applied.
    pub fn unblock_node(&mut self, now: Now, node: NodeId) {
        if !self.is_pending(Proposal::Unblocking) && self.can_propose_writes(now) {
            self.propose_as(now, Proposal::Unblocking, &commands::unblocking(node.0, &[]));
        }
    }

    /// Proposes a command that no client has sent, unless the previous such command was not executed yet.
    fn propose_internal(&mut self, now: Now, batch: &Batch) {
        if self.raft.is_leader() && !self.is_pending(Proposal::Internal) {
            self.propose_as(now, Proposal::Internal, batch);
        }
    }

    /// Proposes an entry of the leader itself. Returns whether it was appended.
    fn propose_as(&mut self, now: Now, kind: Proposal, batch: &Batch) -> bool {
        let ProposalOutcome::Appended(position) = self.propose(now, None, batch) else { return false };
        self.leadership.iter_mut().for_each(|it| it.record(kind, position.index));
        true
    }

    fn is_pending(&self, kind: Proposal) -> bool {
        self.leadership.as_ref().is_some_and(|it| it.is_pending(kind, self.raft.status().applied))
    }

    fn reply(&mut self, reply_to: ReplyTo, response: Response) {
        self.replies.push(Reply { reply_to, response });
    }
}

/// The reply to a request of an administrator that was executed.
fn done() -> Response {
    Response::Done(vec![Value::Okay])
}
