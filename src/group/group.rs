//! One Raft group: its replica, the requests of this node's clients, and the snapshot schedule.
//!
//! This file passes messages and the reports of workers to the replica, and delivers its output. Requests of
//! this node begin in `submission`.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Condition, Growth};
use quorate_raft::{Envelope, Index, LogWrite, Message, NodeId, Raft, Status, StorageRead, StoredData, Term};
use quorate_replica::{
    ClockReading, Event, Output, Replica, Reply, ReplyTo, Request, RequestNumber, Response,
};
use quorate_store::{Rule, Value};
use smallvec::SmallVec;

use super::peers::{PeerMessage, Peers};
use crate::disk::archive::Archives;
use crate::disk::backup::{self, Backups};
use crate::disk::snapshot_turns::SnapshotTurns;
use crate::members::commit_reports::OpenReport;
use crate::members::leadership::Leadership;
use crate::members::member_checks::MemberChecks;
use crate::members::other_history::LogConflicts;
use crate::members::standing::Standing;
use crate::members::succession::Succession;
use crate::peers::records::{PeerRecords, Report};
use crate::repair::log_repair::LogRepair;
use crate::requests::forwarded_writes::ForwardedWrites;
use crate::requests::leases::LeaseUse;
use crate::requests::pending::{DISK_FULL, PendingRequests};
use crate::requests::shard_holds::ShardHolds;
use crate::resources::Resources;
use crate::workers::{LogReport, LogRequest, SnapshotReport, SnapshotRequest};
use crate::{FileChecks, FollowerReads, Integrity, Job, Notice, Silence, SnapshotSchedule, StorageRequests};

/// How often a leader whose disk is full tries to transfer the leadership.
const TRANSFER_RETRY: Span = Span::milliseconds(2_000);

/// How often a node hands over because its disk is slow. If the disk of every leader becomes slow, the
/// leadership must not circle all the time.
const SLOW_DISK_RETRY: Span = Span::milliseconds(60_000);

/// A Raft group as one of its nodes sees it.
#[derive(Debug)]
pub struct Group {
    /// This node.
    id: NodeId,
    /// Consensus and store.
    pub replica: Replica,
    /// The requests of this node's clients that are in progress.
    pub pending: PendingRequests,
    /// Whether this node has reached no leader for so long that clients should use another node.
    pub is_cut_off: bool,
    /// Reads that this node executes while another one leads.
    pub reads: FollowerReads,
    pub(crate) lease_use: LeaseUse,
    /// When the other nodes have sent their last messages.
    pub silence: Silence,
    /// When snapshots are taken.
    pub snapshots: SnapshotSchedule,
    /// What this node reports about them.
    pub(crate) snapshot_turns: SnapshotTurns,
    pub(crate) backups: Backups,
    pub(crate) archives: Archives,
    /// The setting `cluster-version-max`.
    pub(crate) held_version: Option<quorate_store::ClusterVersion>,
    /// What is known about the stores of all nodes.
    pub integrity: Integrity,
    /// The search for damage in the files.
    pub file_checks: FileChecks,
    pub(crate) log_repair: LogRepair,
    pub(crate) log_conflicts: LogConflicts,
    /// The requests of these two for the log worker. The caller removes them when it executes them.
    pub log_requests: VecDeque<LogRequest>,
    pub(crate) resources: Resources,
    pub(crate) succession: Succession,
    pub(crate) open_reports: BTreeMap<NodeId, OpenReport>,
    pub(crate) member_checks: MemberChecks,
    pub(crate) standing: Standing,
    pub(crate) records: PeerRecords,
    /// `None` unless this node was the leader at the end of the last turn.
    pub(crate) leadership: Option<Leadership>,
    pub(crate) forwarded_writes: ForwardedWrites,
    /// The output of the replica's last turn, until it is delivered.
    pub output: Output,
    /// Whether the last [`Group::flush`] has called `Replica::flush`, so that `Replica::apply` must follow.
    pub(crate) has_flushed: bool,
    /// Whether a request was submitted since the replica's last turn began, or a snapshot may begin, so that
    /// it needs another turn.
    pub(crate) has_new_requests: bool,
    pub(crate) shard_holds: ShardHolds,
    /// The clock reading of this turn. Every message to another replica contains it.
    clocks: ClockReading,
    /// Whether the log's disk is full, or the rest of it is needed for a snapshot.
    pub is_disk_full: bool,
    /// Whether writes to the log fail because of that.
    is_log_blocked: bool,
    /// The contents of the [`PeerMessage::Shards`] with the highest index.
    pub(crate) shards_of_leader: Option<(Index, u64)>,
    /// Whether clients must empty their caches, because this node is too far behind.
    pub has_stale_caches: bool,
    /// Nodes that have asked for votes in this turn although they were removed, and the log entries that have
    /// removed them.
    removed_candidates: Vec<(NodeId, Index)>,
    /// When a leader whose disk is full tries again to transfer the leadership.
    next_transfer: Instant,
    /// When a leader whose disk is slow may hand over again. Both times outlast the role, or the leadership
    /// could circle.
    next_slow_transfer: Instant,
    /// The number of replies and log entries since the last `Node::take_activity`.
    pub activity: usize,
    /// The number of questions for the read index in this turn.
    questions: usize,
}

impl Group {
    /// The group of the node `id`, which has just started. A request fails if it has no outcome after
    /// `request_timeout`. `seed` is random: among other things, it keeps the numbers of requests apart from
    /// those of an earlier process.
    pub fn new(
        id: NodeId,
        replica: Replica,
        snapshots: SnapshotSchedule,
        request_timeout: Span,
        seed: u64,
    ) -> Group {
        Group {
            id,
            standing: Standing::default(),
            records: PeerRecords::new(&replica.peers()),
            leadership: None,
            replica,
            pending: PendingRequests::new(request_timeout, seed),
            is_cut_off: false,
            reads: FollowerReads::default(),
            lease_use: LeaseUse::default(),
            silence: Silence::default(),
            snapshots,
            snapshot_turns: SnapshotTurns::default(),
            backups: Backups::default(),
            archives: Archives::default(),
            held_version: None,
            integrity: Integrity::default(),
            file_checks: FileChecks::default(),
            log_repair: LogRepair::default(),
            log_conflicts: LogConflicts::default(),
            log_requests: VecDeque::new(),
            resources: Resources::default(),
            succession: Succession::new(seed),
            open_reports: BTreeMap::new(),
            member_checks: MemberChecks::default(),
            forwarded_writes: ForwardedWrites::default(),
            output: Output::default(),
            has_flushed: false,
            has_new_requests: false,
            shard_holds: ShardHolds::default(),
            clocks: ClockReading::default(),
            is_disk_full: false,
            is_log_blocked: false,
            shards_of_leader: None,
            has_stale_caches: false,
            removed_candidates: Vec::new(),
            next_transfer: Instant(0),
            next_slow_transfer: Instant(0),
            activity: 0,
            questions: 0,
        }
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Whether the disk of a node is full, as far as it is known.
    pub fn has_full_disk(&self, node: NodeId) -> bool {
        if node == self.id { self.is_disk_full } else { self.records.with_full_disk().any(|it| it == node) }
    }

    /// Whether this leader rejects a write because of full disks: if its own disk is full, or if fewer than a
    /// majority of the nodes have space. A retried write that was executed before is not rejected: its client
    /// gets the stored reply.
    pub(crate) fn rejects_write(&self, request: &Request) -> bool {
        let store = self.replica.store();
        let grows = |invocation| Growth::of(store, &invocation) != Growth::default();
        self.lacks_disk_space()
            && !request.batch.is_read_only()
            && (!self.takes_deletions() || request.batch.commands().any(grows))
            && quorate_commands::stored_replies(store, request.once.as_ref(), &request.batch).is_none()
    }

    /// Whether writes that add nothing pass although disks are full, because they let a snapshot fit.
    fn takes_deletions(&self) -> bool {
        !self.is_log_blocked && self.snapshots.disk.is_short(self.replica.store().databases().memory() as u64)
    }

    pub(crate) fn lacks_disk_space(&self) -> bool {
        self.is_disk_full || self.is_other_disk_full() && !self.has_majority_with_space()
    }

    pub(crate) fn has_majority_with_space(&self) -> bool {
        self.replica.membership().has_quorum(|node| !self.has_full_disk(node))
    }

    /// Whether this follower drops entries, because they would take the room of a snapshot. It does so only
    /// if the others can commit without it, or have done so up to `commit`. So deletions still pass.
    fn has_no_room_for_entries(&self, commit: Index) -> bool {
        self.snapshots.disk.is_log_stopped
            && (self.has_majority_with_space() || commit > self.replica.status().last.index)
    }

    /// Whether another node leads. A new leader does not count while its first entry awaits its commit here.
    fn follows_established_leader(&self) -> bool {
        let Status { term, leader, last, .. } = self.status();
        let awaits_first_commit = last.term == term && self.replica.applied_position().term < term;
        leader.is_some_and(|leader| leader != self.id) && !awaits_first_commit
    }

    fn is_other_disk_full(&self) -> bool {
        self.records.with_full_disk().any(|node| self.replica.membership().get(node).is_some())
    }

    /// Handles a follower's request for the read index, and tells it up to which time keys have expired.
    fn receive_question(&mut self, now: Now, question: (NodeId, RequestNumber, Term), peers: &mut Peers) {
        let (follower, number, term) = question;
        self.questions += 1;
        self.replica.on(now, Event::ReadIndex(follower, number, term));
        if let Some(time) = self.replica.overdue_time(now.monotonic) {
            peers.send_if_supported(follower, Rule::TimeWithReadIndex, &PeerMessage::Time(time));
        }
    }

    /// Whether a request has no outcome yet.
    pub fn is_pending(&self, number: RequestNumber) -> bool {
        self.pending.requests().contains_key(&number)
    }

    /// Whether this node leads.
    #[inline]
    pub fn leads(&self) -> bool {
        self.replica.status().leader == Some(self.id)
    }

    /// The last entry on the disk of this node, if it leads and needs followers to commit that entry.
    pub fn awaited_from_followers(&self) -> Option<Index> {
        let status = self.replica.status();
        let is_alone = || self.replica.membership().has_quorum(|node| node == self.id);
        (self.leads() && status.commit < status.durable && !is_alone()).then_some(status.durable)
    }

    /// Updates from which nodes messages are expected. During an election, they remain the same.
    pub fn expect_messages(&mut self, now: Instant) {
        match self.replica.status().leader {
            Some(leader) if leader == self.id => {
                let members = self.replica.membership().members().iter().map(|member| member.id);
                self.silence.expect(now, members.filter(|member| *member != leader));
            }
            Some(leader) => self.silence.expect(now, std::iter::once(leader)),
            None => {}
        }
    }

    /// Passes a message of another node's consensus core to the replica, together with `clocks`, the sender's
    /// reading of its clocks.
    ///
    /// The message is dropped if this node must not follow its sender, or has no room for its entries. To the
    /// consensus core, that is like a lost packet.
    pub fn receive_raft(&mut self, now: Now, from: NodeId, envelope: Envelope, clocks: ClockReading) {
        // A recovered or restored cluster has replaced that of this node, so this node stays out (R42).
        if self.is_superseded() {
            return;
        }

        // A leader ignores other leaders that are not members: their logs may have another history (R41). If
        // such a leader is legitimate, this node loses its majority, and steps down anyway.
        let is_from_leader = matches!(
            envelope.message,
            Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. }
        );
        if is_from_leader && self.leads() && self.membership().get(from).is_none() {
            return;
        }

        // A candidate may not know that it was removed from the cluster. `deliver` tells it.
        if matches!(envelope.message, Message::PreVote { .. })
            && let Some(index) = self.replica.removed_at(from)
        {
            self.removed_candidates.push((from, index));
        }

        if let Message::Append { commit, .. } = envelope.message
            && (self.has_no_memory_for_entries(from) || self.has_no_room_for_entries(commit))
        {
            return;
        }

        self.replica.on(now, Event::Peer(envelope));
        self.replica.receive_clocks(now, from, clocks);
    }

    /// Whether this follower drops the entries of `leader`, because too many wait in its memory. They collect
    /// there while it is halted: it executes nothing, because its store has diverged or an entry has failed.
    #[inline]
    fn has_no_memory_for_entries(&self, leader: NodeId) -> bool {
        // There are two limits: one for the unapplied entries, and one for the whole log in memory.
        let is_full =
            self.integrity.is_full || self.replica.condition().is_halted() && self.replica.is_log_full();
        // A leader whose store works will send a snapshot. Any other leader may need this node to commit
        // `_skip`, the entry that gives up a failed one.
        is_full && self.is_serving(leader)
    }

    /// Handles a message of another node that does not come from its consensus core. Replies to requests are
    /// collected, and sent by [`Group::deliver`].
    ///
    /// The first arms concern forwarded requests. Each sending of a request is an *attempt*, with a number of
    /// its own. After a lost connection, a follower *withdraws* its attempts: the leader promises not to
    /// append them any more, and replies with the end of its log, so that the follower can find out which
    /// ones to repeat. `Time` is the leader's time for the expiry of keys. `InProgress` and `Executing` say
    /// that a request is only delayed, and must not time out.
    ///
    /// Most other messages report a fact about their sender, which `records` stores. `State` and
    /// `StateAfterExecution` serve to compare the stores of the nodes, and `Repair` to mend a damaged log.
    pub fn receive(&mut self, now: Now, from: NodeId, message: PeerMessage, peers: &mut Peers) {
        match message {
            PeerMessage::Request(..) | PeerMessage::Write(..) | PeerMessage::IdleWait(..) => {
                self.receive_request(now, from, message, peers);
            }
            PeerMessage::Withdraw(first, last, term) => {
                if let Some(index) = self.replica.withdraw(now, from, first..=last, term) {
                    peers.send_short(from, &PeerMessage::Withdrawn(last, term, index));
                }
            }
            PeerMessage::Withdrawn(last, term, index) => {
                self.pending.forwarded.confirm_withdrawal(last, term, index);
            }
            PeerMessage::Time(time) => self.replica.expiry.leader_time = time,
            PeerMessage::ReadIndex(number, term) => self.receive_question(now, (from, number, term), peers),
            PeerMessage::Admin(number, admin, user) => {
                self.administrate(now, ReplyTo::Peer(from, number), admin, user.as_ref());
            }
            PeerMessage::Response(attempt, response) => {
                self.take_back_long_read(now.monotonic, attempt, &response);
                self.activity += 1;
                let executed = self.records.executed(from);
                self.pending.receive_response(now.monotonic, (from, attempt), response, executed);
            }
            PeerMessage::NoSpace(attempt) => self.fail_for_lack_of_space(from, attempt),
            PeerMessage::InProgress(attempts) => self.restart_timeouts(now.monotonic, from, attempts),
            PeerMessage::Executing => self.wait_for_busy_node(now.monotonic, from, peers),
            PeerMessage::DiskStalled => self.records.record(from, Report::DiskStalled(now.monotonic)),
            PeerMessage::Cancelled(it) => self.replica.record_cancellations(now.monotonic, from, &it),
            PeerMessage::DiskFull(is_full) => self.records.record(from, Report::DiskFull(is_full)),
            PeerMessage::DiskCapacity(bytes) => self.receive_resources(from, Report::DiskCapacity(bytes)),
            PeerMessage::Memory(report) => self.receive_resources(from, Report::Memory(report)),
            PeerMessage::HasCaches(has_any) => self.records.record(from, Report::HasCaches(has_any)),
            PeerMessage::UncountedSubscribers(it) => self.records.record(from, Report::Uncounted(it)),
            PeerMessage::VersionMax(it) => self.records.record(from, Report::VersionMax(it)),
            PeerMessage::SnapshotTurns(it) => self.records.record(from, Report::SnapshotTurns(it)),
            PeerMessage::Executed(index) => self.records.record(from, Report::Executed(index)),
            PeerMessage::NoLeases(term) => self.replica.record_term_without_leases(term),
            PeerMessage::Shards(index, digest) => {
                self.shards_of_leader = self.shards_of_leader.max(Some((index, digest)));
            }
            PeerMessage::Unresponsive(nodes) => self.records.record(from, Report::Unresponsive(nodes)),
            PeerMessage::State(report) => self.receive_state(now.monotonic, from, report),
            PeerMessage::StateAfterExecution(it) => self.receive_doubt(now.monotonic, from, it),
            PeerMessage::FirstEntry(index) => peers.receive_first_entry(index),
            PeerMessage::Listed(nodes) => peers.record_list(from, nodes),
            PeerMessage::Removed(index) => self.replica.report_removal(index),
            PeerMessage::Repair(message) => self.receive_repair(now.monotonic, from, message),
            PeerMessage::Accesses(keys) => self.record_accesses(now.monotonic, &keys),
            // `Node` or `Peers` handles these.
            PeerMessage::Hello(_)
            | PeerMessage::Challenge(..)
            | PeerMessage::Proof(_)
            | PeerMessage::Rejected(_)
            | PeerMessage::Address(..)
            | PeerMessage::ReportRequest
            | PeerMessage::Report(_)
            | PeerMessage::ClientAddress(_)
            | PeerMessage::ClientAddresses(_)
            | PeerMessage::SentinelAddresses(..)
            | PeerMessage::Clients(_)
            | PeerMessage::EtcdUrl(_)
            | PeerMessage::Progress(_)
            | PeerMessage::Lease(..)
            | PeerMessage::Committed(_)
            | PeerMessage::Raft(..) => {}
        }
    }

    /// The leader has refused this attempt, because too many disks are full.
    fn fail_for_lack_of_space(&mut self, leader: NodeId, attempt: RequestNumber) {
        if let Some(number) = self.pending.request_of(attempt, leader) {
            self.pending.fail(number, DISK_FULL);
        }
    }

    /// The leader still works on these attempts, so their timeouts begin again.
    fn restart_timeouts(&mut self, now: Instant, leader: NodeId, attempts: Vec<RequestNumber>) {
        for attempt in attempts {
            if let Some(number) = self.pending.request_of(attempt, leader) {
                self.pending.restart_timeout(now, number);
            }
        }
    }

    /// The first half of the replica's turn: puts the next log write and the reads from the disk into
    /// `storage`, and collects the messages for other nodes in `output`.
    ///
    /// While the log worker has not accepted the last write, the replica's turn is skipped. `has_flushed`
    /// records whether it took place, because only then may [`Group::apply`] do the second half.
    pub fn flush(&mut self, now: Now, storage: &mut StorageRequests) {
        // A write that is still in `storage` has not been taken by the log worker.
        self.has_flushed = storage.write.is_none();
        if self.has_flushed {
            // This turn handles the requests that were submitted so far, so they need no further one.
            self.has_new_requests = false;
            self.replica.flush(now, &mut self.output);
            // While the disk is short of space, the write may have to wait for the snapshot in progress.
            storage.write = self.snapshots.admit(self.output.write.take());
            self.activity += storage.write.as_ref().map_or(0, LogWrite::entry_count);
        }

        // Followers that are behind need data that is only on the disk.
        for StorageRead { to, wanted } in self.output.storage_reads.drain(..) {
            match wanted {
                StoredData::Entries(first) => {
                    self.resources.log_reads.record_request(to);
                    storage.reads.push_back((to, first));
                }
                StoredData::SnapshotChunk(id, offset) => {
                    storage.snapshots.push(SnapshotRequest::Read { to, id, offset });
                }
            }
        }

        // Each Raft message tells its receiver the clocks of this node. One reading serves the whole turn.
        self.clocks = self.replica.clock_reading(now);
    }

    /// Sends the messages of the consensus core.
    pub fn send_messages(&mut self, peers: &mut Peers) {
        for envelope in self.output.peers.drain(..) {
            peers.send(envelope.to, &PeerMessage::Raft(envelope, self.clocks));
        }
    }

    /// The second half of the replica's turn: executes committed entries, unless [`Group::flush`] has skipped
    /// the first half (`has_flushed` is false). Then puts the work for other threads into `storage`: chunks
    /// of the leader's snapshot, large commands, reads for backups, checks of the files, and the next step of
    /// this node's own snapshot.
    pub fn apply(&mut self, now: Now, storage: &mut StorageRequests) {
        if self.has_flushed {
            // A leader deletes expired keys by log entries. The replica must know if the disks are too full
            // even for deletions.
            self.replica.expiry.is_log_full =
                self.leads() && self.lacks_disk_space() && !self.takes_deletions();
            self.replica.apply(now, &mut self.output);
        }

        // If the memory cannot hold the leader's snapshot beside the present store, it is only stored, and a
        // restart loads it.
        for chunk in self.output.snapshot_chunks.drain(..) {
            let has_room = self.resources.expect_snapshot(chunk.id);
            let store = if has_room { SnapshotRequest::Store } else { SnapshotRequest::StoreOnly };
            storage.snapshots.push(store(chunk));
        }

        // Large commands, backups and archives of the log need other threads. A read of the log names the
        // follower for which it is done; the id of this node stands for an archive.
        storage.jobs.extend(self.output.jobs.drain(..).map(Job::from));
        storage.snapshots.append(&mut self.backups.requests);
        for first in self.archives.requests.drain(..) {
            self.resources.log_reads.record_request(self.id);
            storage.reads.push_back((self.id, first));
        }

        // Damaged files are repaired with the entries of other nodes, or by a snapshot. `check_files`
        // requests that snapshot, so it precedes the schedule.
        self.request_entries(now.monotonic);
        self.check_files(now.monotonic, storage);

        let follows = self.follows_established_leader();
        let mut next = self.snapshots.next(&mut self.replica, follows);
        // The disk counts as full if log writes fail, or if the schedule keeps the rest for a snapshot.
        self.is_disk_full = self.is_log_blocked || self.snapshots.disk.is_log_stopped;
        if let Some(SnapshotRequest::Finish { pinned } | SnapshotRequest::DeleteOlder { pinned }) = &mut next
        {
            // Backups in progress still read these snapshots, so they must not be deleted.
            pinned.extend(self.backups.pinned(now.monotonic));
        }
        if let Some(SnapshotRequest::Begin(..)) = next {
            self.snapshots.times.begin(now.monotonic);
            self.snapshots.progress_at = now.monotonic;
        }
        storage.snapshots.extend(next);
    }

    /// Handles a report of the thread that writes and reads the log, by passing it to the part that waits for
    /// it. In reports about reads, `to` is the node for which the entries were read.
    pub fn log_report(&mut self, now: Now, report: LogReport) {
        // `log_reads` reserves memory for large entries from the disk, for as long as reads return some.
        if let LogReport::Read(to, _, range) = &report {
            self.resources.log_reads.record_read(now.monotonic, *to, range.as_ref());
        }

        match report {
            LogReport::Written { ack, envelopes, written_bytes, .. } => {
                self.replica.write_completed(ack);
                // These messages had to wait until the write was synced.
                self.output.peers.extend(envelopes);
                self.snapshots.log_written(written_bytes);
            }
            // The id of this node marks a read for a client that archives the log.
            LogReport::Read(to, first, entries) if to == self.id => {
                if let Some((number, value)) = self.archives.read_completed(first, entries, &self.replica) {
                    self.pending.respond(now.monotonic, number, Response::Done(vec![value]));
                }
            }
            LogReport::Read(to, first, entries) => self.replica.entries_loaded(now, to, first, entries),
            // The worker has put off a read until memory is reserved for it.
            LogReport::LargeRecord(to, bytes) => self.resources.log_reads.claim(now.monotonic, to, bytes),
            // Entries that another node has requested to repair its damaged log.
            LogReport::Fragment(to, fragment) => self.fragment_read(now.monotonic, to, fragment),
            LogReport::Checked(progress) => self.log_checked(now.monotonic, progress),
            LogReport::Damaged(damage) => {
                // Reads now wait for the repair, and need no memory until then.
                self.resources.log_reads.forget_requests();
                self.file_checks.note_log_damage(damage);
            }
            LogReport::DiskFull => self.is_log_blocked = true,
            LogReport::SpaceAvailable => self.is_log_blocked = false,
        }
    }

    /// Handles a report of the thread that writes and reads snapshots. Three kinds end here: the progress of
    /// the search for damaged files, a chunk for a backup, and a snapshot of the leader that was stored, but
    /// is too large to load beside the present store. The schedule of snapshots gets all other reports.
    pub fn snapshot_report(&mut self, now: Now, mut report: SnapshotReport, storage: &mut StorageRequests) {
        if let SnapshotReport::Checked(progress) = report {
            return self.snapshots_checked(now.monotonic, progress);
        }

        // The report of a new snapshot says up to where the log is deleted, and these steps change that
        // position in `report`. More is deleted if the disk is short of space, or to get rid of damaged
        // entries. Less is deleted if an archive or a follower still needs entries, unless `must_delete`.
        let is_short = self.snapshots.free_log_if_short(&self.replica, &mut report);
        let is_repair = self.file_checks.note_snapshot(&mut report);
        let must_delete = self.is_disk_full || is_short || is_repair;
        if let SnapshotReport::Taken(..) = report {
            self.archives.note_followers(now.monotonic, &self.replica);
        }
        self.archives.keep_needed_entries(now.monotonic, must_delete, &mut report);

        if let SnapshotReport::ReadForBackup { request, bytes } = report {
            self.backups.read_completed(RequestNumber(request));
            let value =
                bytes.map_or(Value::Error(backup::DELETED.into()), |bytes| Value::Bytes(bytes.into()));
            return self.pending.respond(now.monotonic, RequestNumber(request), Response::Done(vec![value]));
        }

        if let SnapshotReport::NotLoaded = report {
            return self
                .integrity
                .restart_soon(now.monotonic, "to load the leader's snapshot in place of its data");
        }

        storage.snapshots.extend(self.snapshots.report(now, &mut self.replica, report));
    }

    /// Ends a turn, after its entries were executed: passes on the replies, sends the messages for other
    /// nodes, and checks the requests that still wait: for a moving slot, for an element of a list or stream,
    /// or for their timeout.
    pub fn deliver(&mut self, now: Now, peers: &mut Peers) {
        self.finish_executed_requests(now, peers);
        // A forwarded write that the executed entries lack may have to be repeated.
        self.recover_lost_requests(now, peers);

        // `leadership` holds what a leader has observed in one term, so it begins anew with each term.
        let led = self.leads().then(|| self.status().term);
        Leadership::follow(&mut self.leadership, led);
        self.forget_lost_subscribers(now, peers);

        self.inform_peers(now.monotonic, peers);

        // A request whose outcome has arrived in this turn has ended above, and so cannot time out.
        self.check_sealed(now.monotonic);
        self.check_timeouts(now.monotonic, peers);
        self.check_deferred(now);
        self.finish_idle_checks(now, peers);

        // How much may be replicated depends on the unsent output, to which the steps above have added.
        self.limit_replication(now.monotonic, peers);
    }

    /// Passes on the replies of this turn, and ends the requests that have waited for the executed entries.
    #[inline]
    fn finish_executed_requests(&mut self, now: Now, peers: &mut Peers) {
        // `activity` estimates how busy the clients are. `questions` counts the followers' requests for the
        // read index, which are left out: a follower asks once for all its clients.
        self.activity += self.output.replies.len().saturating_sub(std::mem::take(&mut self.questions));

        // The emptied vector is put back, so that the next turn reuses its memory.
        let executed = self.replica.status().applied;
        let mut replies = std::mem::take(&mut self.output.replies);
        self.deliver_replies(now, executed, &mut replies, peers);
        self.output.replies = replies;

        // A large read takes several turns, so its reply names the entry after which its data was read.
        for (read_at, reply) in std::mem::take(&mut self.output.read_replies) {
            self.deliver_replies(now, read_at, &mut vec![reply], peers);
        }
        self.answer_from_log(now.monotonic);

        // A rejected append can show that this node has committed entries which the leader lacks.
        peers.notices.extend(self.log_conflicts.record(&self.output.invalid, &self.replica));
        // Some replies are held back until this node has executed a certain index. Until an entry of the
        // leader's term is applied, that index may belong to another history (see `other_history`).
        if self.replica.has_applied_term() {
            self.pending.release(executed);
        }
        self.handle_blocking_events(now.monotonic);
    }

    /// Sends the other nodes the changed facts about this one, and then the messages of the replica.
    #[inline]
    fn inform_peers(&mut self, now: Instant, peers: &mut Peers) {
        self.record_acknowledgements();
        self.take_turns_with_snapshots(now, peers);
        self.update_records(now, peers);

        // A node that was down when it was removed does not know it.
        self.removed_candidates.drain(..).for_each(|(node, index)| peers.report_removal(node, index));

        for (from, reason) in std::mem::take(&mut self.output.invalid) {
            // The sender may have another history, which only a later commit can show to it.
            self.report_commit(from, peers);
            peers.reject_sender(from, &format!("invalid message: {reason}"));
        }

        self.send_messages(peers);
        self.replica.take_progress(now, |to, progress| {
            peers.send_if_supported(to, Rule::FollowerCommits, &PeerMessage::Progress(progress))
        });
    }

    /// Empties `replies`, and passes each to its client on this node, or to the node that has forwarded the
    /// request. `executed`: the last log entry that the replies take into account.
    fn deliver_replies(&mut self, now: Now, executed: Index, replies: &mut Vec<Reply>, peers: &mut Peers) {
        // Before its first response, each node is told `executed`, and which shards this node knows. The
        // receiver holds back some responses until it has executed that entry, too.
        let mut informed = SmallVec::<[NodeId; 8]>::new();
        for Reply { reply_to, response } in replies.drain(..) {
            match reply_to {
                ReplyTo::Local(number) => {
                    // The replica has returned the request. `record_denial` begins a pause, without which the
                    // request would be submitted to this replica again at once.
                    if let Response::NotLeader(_) = response {
                        self.pending.record_denial(now.monotonic, self.id);
                    }
                    self.pending.respond_after(now.monotonic, number, response, Some(executed));
                }
                // The client is on another node, which has forwarded the request.
                ReplyTo::Peer(node, _) | ReplyTo::Tracked(node, ..) => {
                    if !informed.contains(&node) {
                        informed.push(node);
                        peers.send_if_supported(
                            node,
                            Rule::ForwardingProgress,
                            &PeerMessage::Executed(executed),
                        );
                        self.send_shards(node, peers);
                    }
                    peers.send_response(&reply_to, response);
                }
                // An entry of an earlier leader: no connection of this node waits for the reply. If the
                // client repeats the request, it gets the recorded reply.
                ReplyTo::ByRequestId(_) => {}
            }
        }
    }

    /// A leader whose disk is full prevents all writes, so it transfers the leadership. It does not if the
    /// disk of another node is full, too: that node could become the leader, and the two would transfer the
    /// leadership back and forth.
    pub fn transfer_leadership_if_disk_full(&mut self, now: Now, notices: &mut Vec<Notice>) {
        let is_due = self.is_disk_full && !self.is_other_disk_full() && self.next_transfer <= now.monotonic;
        if is_due && self.leads() {
            self.next_transfer = now.monotonic + TRANSFER_RETRY;
            if let Some(to) = self.replica.transfer_leadership(now) {
                notices.push(Notice::TransferBecauseDiskFull { to });
            }
        }
    }

    /// A leader whose disk stays much slower than those of its followers transfers the leadership (R36).
    pub fn transfer_leadership_if_disk_slow(&mut self, now: Instant, notices: &mut Vec<Notice>) {
        let is_suitable = |node| {
            self.records.with_full_disk().all(|it| it != node)
                && self.records.condition_of(node) == Condition::Serving
        };
        if self.next_slow_transfer <= now
            && !self.is_disk_full
            && let Some(to) = self.replica.hand_over_if_slow(now, is_suitable)
        {
            self.next_slow_transfer = now + SLOW_DISK_RETRY;
            notices.push(Notice::TransferBecauseDiskSlow { to });
        }
    }

    /// Sets the peers. [`Group::deliver`] forgets other nodes when they are not connected any more.
    pub fn configure(&mut self, peers: &[NodeId]) {
        peers.clone_into(&mut self.log_repair.peers);
        self.resources.members_changed();
        self.member_checks = MemberChecks::Unsettled;
    }

    /// Whether every request of a client has ended and the lease is released, so that the node can shut down.
    pub fn is_idle(&self) -> bool {
        self.pending.requests().is_empty()
            && !self.replica.has_waiting_writes()
            && !self.replica.leases().is_some_and(Raft::must_release_lease)
    }
}
