//! One replica: the consensus core, the store, and the requests that wait for a log entry.
//!
//! Raft only orders log entries. This crate turns a client's request into an entry or a read, executes the
//! committed entries, and finds the client that waits for each result. For example, on a leader:
//!
//! ```text
//! on(SET k v)      proposes entry 7, and remembers who waits for it      (requests)
//! flush            returns the log write and the appends for followers
//! on(AppendReply)  a majority has entry 7, so the next flush commits it
//! apply            executes entry 7, and returns the reply OK            (execution)
//! ```
//!
//! **Invariant:** the replicated state depends only on the committed entries. So all replicas have the same
//! keys after the same entry, whatever their clocks and their memory.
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
mod pending_writes;
mod reads;
mod repair;
mod requests;
mod resources;
mod skips;
pub mod test_faults;
#[cfg(test)]
mod tests;
mod upgrade;

use std::collections::VecDeque;
use std::sync::Arc;

pub use attempts::{Attempts, OwnEntry};
pub use checkpoints::Checkpoint;
pub use clock::{AGREEMENT_MS, ClockReading};
pub use events::{
    AdminRequest, Event, Job, Output, Purpose, Repair, Reply, ReplyTo, Request, RequestNumber, Response,
};
pub use execution::{EntryTime, execute_entry};
pub use health::{Health, Incident, describe, skipped_by};
pub use identity::membership_before_removal;
pub use latency::{has_log_backlog, set_busy_disks, set_commits_delayed};
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES;
use quorate_base::lower_limits;
use quorate_base::time::{Instant, Now, WallClock};
use quorate_commands as commands;
use quorate_commands::{Batch, LeaderState, Update, leader_states};
use quorate_raft::{
    Config, Effects, EntryRange, Index, Membership, NodeId, Payload, Position, ProposalOutcome, Raft, ReadId,
    Recovered, SnapshotId, Status, WriteAck,
};
use quorate_store::{BlockingEvent, ClusterTime, ClusterVersion, OutdatedKey, Rule, Store};
pub use resources::{
    Bottleneck, Headroom, MemoryReport, NodeReport, Pressure, ReplicationLimits, Resource, hold_store,
    report_with_margin, set_own_disk,
};
pub use skips::{Skip, Skips};
pub use upgrade::UpgradeNote;

use crate::administration::AdminRequests;
use crate::checkpoints::Checkpoints;
use crate::clock::ClusterClock;
use crate::expiry::ExpiryState;
use crate::follower_reads::AwaitedRead;
use crate::large_commands::LargeCommands;
use crate::leadership::{Leadership, Proposal};
use crate::pending_writes::PendingWrites;
use crate::reads::PendingRead;
use crate::resources::Resources;

/// One replica.
#[derive(Debug)]
pub struct Replica {
    raft: Raft,
    /// The state machine. Only the simulator changes it from outside, to inject bugs.
    pub store: Store,
    /// The output of the consensus core in this turn.
    effects: Effects,
    pending_writes: PendingWrites,
    /// See [`set_commits_delayed`].
    are_commits_delayed: bool,
    admin_requests: AdminRequests,
    /// The keys that log entries have changed in this turn; see [`Output::outdated`].
    outdated: Vec<(Index, Vec<OutdatedKey>)>,
    /// Reads in the order of their arrival.
    pub pending_reads: VecDeque<PendingRead>,
    /// Confirmed reads that wait for the entry at this index, because earlier entries take long.
    pub reads_after_entries: VecDeque<(Index, ReadId)>,
    /// The reads that are ready. If there are many, some wait for the next turn.
    pub postponed_reads: VecDeque<ReadId>,
    /// The number of log entries that this process has executed.
    executed_entries: u64,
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
    /// A replica that starts as a follower, with the recovered log and store. `seed` randomizes its election
    /// timeouts.
    pub fn new(config: Config, recovered: Recovered, store: Store, now: Instant, seed: u64) -> Replica {
        // Without any stored data, the clock has no timestamp to continue from.
        let is_empty = recovered.snapshot.is_none() && recovered.entries.is_empty();
        let clock = ClusterClock::new(now, is_empty, config.election_timeout);
        let resources = Resources::new(config.election_timeout);

        // An entry `_skip` tells all nodes to leave out an earlier entry that none could execute (R33). The
        // replica must know those in its log, and from where on this store was built by executing entries.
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
            // The recovery has executed entries without reporting what they did to blocked requests, such as
            // BLPOP.
            has_blocking_gap: true,
            followers_need_commit: false,
            raft,
            store,
            effects: Effects::default(),
            pending_writes: PendingWrites::default(),
            are_commits_delayed: false,
            admin_requests: AdminRequests::default(),
            outdated: Vec::new(),
            pending_reads: VecDeque::new(),
            postponed_reads: VecDeque::new(),
            executed_entries: 0,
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

    /// Handles one event: a message or a changed connection of another node, or a request of a client or an
    /// administrator. [`Replica::turn`] returns the output.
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
            // The administrator's node executes a repair itself. `Overwritten` says that nothing was done
            // here.
            Event::Admin(reply_to, AdminRequest::Repair(_)) => self.reply(reply_to, Response::Overwritten),
            // A follower or an administrator asks for the read index. That is a read without commands, whose
            // reply is the index of the last applied entry.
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

    /// Installs a snapshot that was received from the leader: `store`, its content, replaces the present
    /// store, unless this replica has caught up meanwhile. Requests whose entries the snapshot replaces get
    /// no reply, because it is unknown whether these entries were committed.
    pub fn install(&mut self, id: SnapshotId, mut store: Store, membership: Option<Membership>) {
        // A replica that has halted with a wrong store needs the snapshot even if its log has all entries in
        // it. The consensus core accepts such a snapshot only while it is paused.
        self.raft.pause(self.is_paused());
        if !self.raft.install(id, membership) {
            // This node has received the entries in the meantime, so it does not need the store of the
            // snapshot. The memory of that store is freed in steps, during later turns.
            self.store.databases_mut().free(store.databases_mut());
        } else {
            let mut replaced = std::mem::replace(&mut self.store, store);
            // The memory of the replaced store is freed in steps, too.
            self.store.databases_mut().take_over(replaced.databases_mut());

            // A KEYS in progress must learn that all keys have changed, and a halted replica serves again.
            self.large.note_change(&self.store, None);
            self.continue_with_new_store();

            // This node never executes the replaced entries. So its clients have missed published messages,
            // the wake-ups of blocked commands, and the replies to forwarded writes.
            self.has_message_gap = true;
            self.has_blocking_gap = true;
            self.attempts.has_gap = true;
            while self.pending_writes.pop_if(|first| first.position.0 <= id.last.index).is_some() {}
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
        // `update_clock` comes first, because it also notices a change of the role, which all proposals
        // depend on.
        self.update_clock(now);
        self.start_waiting_changes(now);
        self.continue_large_write(now);
        self.propose_expiry(now);
        self.propose_eviction(now);
        self.release_waiting_writes(now);

        // The consensus core returns no committed entries while the store cannot execute the next one.
        self.raft.pause(self.is_paused());
        let effects = &mut self.effects;
        self.raft.flush(now.monotonic, effects);

        // An entry `_skip` tells all nodes to leave out an earlier entry that none could execute (R33). The
        // new entries may contain one.
        if let Some(append) = effects.write.as_ref().and_then(|write| write.entries.as_ref()) {
            self.health.skips.note_entries(append.first, &append.entries);
        }

        // The nodes do not skip an entry whose result a client may have seen. So the journal learns up to
        // which entry an earlier process of this node can have executed the log.
        if let Some(committed) = self.raft.committed_before_start() {
            self.health.journal.limit_doubt(committed.max(self.last_at_start.index));
        }

        // A follower must not learn that a skipped entry is committed before it has the `_skip`.
        for envelope in &mut effects.send {
            self.health.skips.limit_commit(&mut envelope.message);
        }

        output.peers.append(&mut effects.send);
        output.storage_reads.append(&mut effects.storage_reads);

        // `output` holds only one log write, so the caller must have taken the previous one.
        assert!(output.write.is_none() || effects.write.is_none(), "the last log write was taken");
        output.write = output.write.take().or(effects.write.take());
        output.members_changed |= effects.members_changed;
    }

    /// The second half of [`Replica::turn`]: executes the committed entries, then the reads that wait for
    /// them, and returns all results that `flush` has not returned. A leader also announces its commit index
    /// if clients of the followers wait for these entries.
    pub fn apply(&mut self, now: Now, output: &mut Output) {
        self.finish_transfer();

        let has_committed = !self.effects.committed.is_empty();

        // The work of a turn is limited. It is counted in steps, separately for scripts and for other
        // commands.
        let steps_before = self.store.interpreter().steps();
        self.large.turn_steps = 0;

        // The last entry that the consensus core has returned. The store reaches it in `apply_all` below,
        // unless it has it already or the turn ends early.
        let needed = self.raft.status().applied;

        // A follower may be searching these entries for writes that it has forwarded (see `attempts`).
        let follower_seeks_writes =
            self.effects.committed.first().is_some_and(|first| first.index <= self.attempts.awaited);

        // The confirmed reads must see all of these entries, and a long turn leaves some to the next one.
        self.reads_after_entries.extend(self.effects.reads_ready.drain(..).map(|read| (needed, read)));

        // The time and the script steps that entries take decide when the next snapshot is due.
        let began = self.begin_execution();
        let mut follower_awaits_expiry = false;
        if has_committed {
            let expiry = self.store.next_expiry();
            self.apply_all(steps_before);
            self.resources.queue.record_progress();
            self.entry_time.add(self.entry_time.now() - began);
            // A follower's reads may wait for the deletion of an expired key.
            follower_awaits_expiry = expiry.is_some_and(|expiry| self.may_follower_await(expiry));
            self.entry_steps += self.store.interpreter().steps() - steps_before;
        }

        // The journal tells the next process which entries were executed. It must have them before any of
        // their results leaves the node (R33).
        self.health.journal.record_executed(self.raft.status().applied, self.store.version());

        // After a panic has left the store half changed, the node must restart to skip that entry.
        self.prepare_restart(now);
        self.update_limits();

        self.answer_reads(now, steps_before, output);
        self.plan_next_turn(now, has_committed);
        self.collect_output(output);

        // Clients of followers may also wait for the end of a blocking command, for the invalidation of their
        // caches, or for published messages.
        let followers_need_commit = std::mem::take(&mut self.followers_need_commit);
        let caches_need_commit = self.announces_commits && has_committed;
        let has_messages = self.store.take_messages(&mut output.messages);
        let is_awaited = follower_seeks_writes || follower_awaits_expiry;
        if has_messages || caches_need_commit || is_awaited || followers_need_commit {
            // The clients of the followers should not wait for the next heartbeat.
            self.raft.announce_commit(now.monotonic);
        }
    }

    /// Executes the reads whose entries are applied, and rejects those that were not confirmed.
    /// `steps_before`: see [`Replica::is_turn_long`].
    fn answer_reads(&mut self, now: Now, mut steps_before: u64, output: &mut Output) {
        if !self.postponed_reads.is_empty() {
            // These reads have waited for a turn. Without steps of their own, long entries would starve them.
            steps_before = self.store.interpreter().steps();
            self.large.turn_steps = 0;
        }

        self.release_overdue_reads(now.monotonic);
        self.take_ready_reads();

        // Eviction happens on the leader, so a follower reports the keys that its reads have used.
        self.collect_accesses(!self.raft.is_leader());
        if !self.postponed_reads.is_empty() {
            self.execute_reads(now, steps_before);
        }
        self.reject_failed_reads();
        self.end_large_turn(output);
        self.collect_accesses(false);
    }

    /// Does a step of the store's background work, and decides when the next turn is due without an event.
    /// `has_committed`: this turn has got committed entries.
    fn plan_next_turn(&mut self, now: Now, has_committed: bool) {
        let can_apply = !self.is_execution_stalled() && self.raft.has_unapplied() && !self.is_paused();
        let has_large_work =
            self.can_begin_large_write() || self.is_serving() && self.large.can_continue_read();
        let has_more = can_apply || !self.postponed_reads.is_empty() || has_large_work;

        self.clock.advance_to(now.monotonic, self.store.clock());
        let has_garbage = self.free_garbage();
        let is_counting = !self.health.is_store_broken && self.store.count_hash_slots();

        let unfinished_work = (has_garbage || is_counting || has_more).then_some(now.monotonic);
        let deadlines = [
            self.expiry_deadline(now.monotonic, has_committed),
            self.eviction_deadline(now),
            unfinished_work,
        ];
        self.next_work_at = deadlines.into_iter().flatten().min();
    }

    /// Moves the replies and events of this turn to `output`.
    fn collect_output(&mut self, output: &mut Output) {
        output.replies.append(&mut self.replies);
        output.snapshot_chunks.append(&mut self.effects.snapshot_chunks);
        output.invalid.append(&mut self.effects.invalid);
        output.leader = self.raft.leader();
        output.has_message_gap |= std::mem::take(&mut self.has_message_gap) | self.store.take_message_gap();
        output.blocking.append(&mut self.blocking);
        output.has_blocking_gap |= std::mem::take(&mut self.has_blocking_gap);
        output.outdated.append(&mut self.outdated);
    }

    /// Sets whether this node has subscribers, who need the messages of the next log entries, and clients
    /// that cache values, who need to know which keys change.
    pub fn set_subscribers_and_caches(&mut self, has_subscribers: bool, has_caches: bool) {
        self.has_subscribers = has_subscribers;
        self.has_caches = has_caches;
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
        self.pending_writes.count() > 0 || self.large.has_write() || !self.resources.queue.is_empty()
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
    fn propose(&mut self, now: Now, batch: &Batch) -> ProposalOutcome {
        let time = self.clock.time(now.monotonic);
        self.propose_encoded(time, Update::encode(time, None, batch))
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

    /// Notices a change of this replica's role, and discards the state that only a leader needs when a
    /// leadership ends. A leader also compares the wall clocks from time to time. If their offset from
    /// cluster time, by which keys expire, has changed, it proposes an entry with the new offset.
    fn update_clock(&mut self, now: Now) {
        // `led` is the term that this replica leads, if any. `follow` returns whether a leadership has ended.
        let led = self.raft.is_leader().then(|| self.raft.status().term);
        if Leadership::follow(&mut self.leadership, led) || led.is_none() {
            self.leader_states = leader_states();
            self.clock.reset();
        }
        if let Some(term) = led {
            self.clock.lead(term);
        }

        if self.clock.is_check_due(now.monotonic) && self.is_serving() {
            self.correct_wall_offset(now);
        }
    }

    /// On a leader, compares the wall clocks with cluster time, by which keys expire. Proposes an entry with
    /// the offset between them if the stored one is wrong.
    fn correct_wall_offset(&mut self, now: Now) {
        let Some(leadership) = self.leadership.as_mut() else { return };

        // The cluster counts as idle if the log has not grown since the last check, or ends with an internal
        // entry, such as an expiry. `check` then tolerates a larger error, to avoid log writes.
        let is_idle = leadership.record_clock_check(self.raft.status().last.index);

        // `check` needs a store that has all entries of earlier terms. Until a new leader has applied them,
        // `early_correction` takes its place, and only corrects a large error.
        let store = self.has_applied_term().then_some(&self.store);
        let mut offset = self.clock.check(now, &self.raft, store, is_idle);
        if offset.is_none() && store.is_none() {
            offset = self.clock.early_correction(now, &self.raft, self.store.wall_offset());
        }

        if let Some(offset) = offset {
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
        let ProposalOutcome::Appended(position) = self.propose(now, batch) else { return false };
        if let Some(leadership) = &mut self.leadership {
            leadership.record(kind, position.index);
        }
        true
    }

    fn is_pending(&self, kind: Proposal) -> bool {
        self.leadership.as_ref().is_some_and(|it| it.is_pending(kind, self.raft.status().applied))
    }

    fn reply(&mut self, reply_to: ReplyTo, response: Response) {
        self.replies.push(Reply { reply_to, response });
    }
}
