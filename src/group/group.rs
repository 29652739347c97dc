//! One Raft group: its replica, the requests of this node's clients, and the snapshot schedule.
//!
//! Any node accepts any command. If this node leads, its replica executes the command; otherwise the command
//! is sent to the leader (see `forwarding`).

use std::collections::VecDeque;

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Access, AuthenticatedUser, Condition};
use quorate_raft::{Envelope, Index, LogWrite, Message, NodeId, Raft, StorageRead, StoredData, Term};
use quorate_replica::{
    AdminRequest, ClockReading, Event, Output, Replica, Reply, ReplyTo, Request, RequestNumber, Response,
};
use quorate_store::{BlockedId, Rule, Value};
use smallvec::SmallVec;

use super::archive::Archives;
use super::backup::{
    Backups, {self},
};
use super::peers::{PeerMessage, Peers};
use super::pending::{DISK_FULL, PendingRequests, UNCERTAIN};
use crate::auto_membership::changes;
use crate::forwarded_writes::ForwardedWrites;
use crate::leadership::Leadership;
use crate::leases::LeaseUse;
use crate::log_repair::LogRepair;
use crate::records::{PeerRecords, Report};
use crate::request::{Requester, check_administration};
use crate::resources::Resources;
use crate::shard_holds::ShardHolds;
use crate::standing::{Duty, Standing};
use crate::succession::Succession;
use crate::workers::{LogReport, LogRequest, SnapshotReport, SnapshotRequest};
use crate::{
    BackupRequest, ClientBatch, ConnectionId, FileChecks, FollowerReads, Integrity, Job, Notice, Silence,
    SnapshotSchedule, StorageRequests,
};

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
    pub(crate) backups: Backups,
    pub(crate) archives: Archives,
    /// What is known about the stores of all nodes.
    pub integrity: Integrity,
    /// The search for damage in the files.
    pub file_checks: FileChecks,
    pub(crate) log_repair: LogRepair,
    /// The requests of these two for the log worker. The caller removes them when it executes them.
    pub log_requests: VecDeque<LogRequest>,
    pub(crate) resources: Resources,
    pub(crate) succession: Succession,
    pub(crate) standing: Standing,
    pub(crate) records: PeerRecords,
    /// `None` unless this node was the leader at the end of the last turn.
    pub(crate) leadership: Option<Leadership>,
    pub(crate) forwarded_writes: ForwardedWrites,
    /// The output of the replica's last turn, until it is delivered.
    pub output: Output,
    /// Whether the last [`Group::flush`] has called `Replica::flush`, so that `Replica::apply` must follow.
    pub(crate) has_flushed: bool,
    /// Whether a request was submitted since the replica's last turn began, so that it needs another turn.
    pub(crate) has_new_requests: bool,
    pub(crate) shard_holds: ShardHolds,
    /// The clock reading of this turn. Every message to another replica contains it.
    clocks: ClockReading,
    /// Whether the log's disk is full.
    pub is_disk_full: bool,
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
    /// The group of a node that has just started.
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
            backups: Backups::default(),
            archives: Archives::default(),
            integrity: Integrity::default(),
            file_checks: FileChecks::default(),
            log_repair: LogRepair::default(),
            log_requests: VecDeque::new(),
            resources: Resources::default(),
            succession: Succession::new(seed),
            forwarded_writes: ForwardedWrites::default(),
            output: Output::default(),
            has_flushed: false,
            has_new_requests: false,
            shard_holds: ShardHolds::default(),
            clocks: ClockReading::default(),
            is_disk_full: false,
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
        self.lacks_disk_space()
            && !request.batch.is_read_only()
            && quorate_commands::stored_replies(store, request.once.as_ref(), &request.batch).is_none()
    }

    pub(crate) fn lacks_disk_space(&self) -> bool {
        let has_space = |node| !self.has_full_disk(node);
        self.is_disk_full || self.is_other_disk_full() && !self.replica.membership().has_quorum(has_space)
    }

    fn is_other_disk_full(&self) -> bool {
        self.records.with_full_disk().any(|node| self.replica.membership().get(node).is_some())
    }

    /// Handles a follower's request for the read index, and tells it up to which time keys have expired.
    fn receive_question(&mut self, now: Now, question: (NodeId, RequestNumber, Term), peers: &mut Peers) {
        let (follower, number, term) = question;
        self.questions += 1;
        self.replica.on(now, Event::ReadIndex(follower, number, term));
        if let Some(time) = self.replica.overdue_time(now.monotonic)
            && peers.supports(follower, Rule::TimeWithReadIndex)
        {
            peers.send(follower, &PeerMessage::Time(time));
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

    /// Passes a message of another node's consensus core to the replica.
    pub fn receive_raft(&mut self, now: Now, from: NodeId, envelope: Envelope, clocks: ClockReading) {
        if self.is_superseded() {
            return;
        }
        if matches!(envelope.message, Message::PreVote { .. }) {
            self.removed_candidates.extend(self.replica.removed_at(from).map(|index| (from, index)));
        }
        // A leader that serves will send a snapshot. Any other may have to commit `_skip`.
        let is_full =
            self.integrity.is_full || self.replica.condition().is_halted() && self.replica.is_log_full();
        if is_full && matches!(envelope.message, Message::Append { .. }) && self.is_serving(from) {
            return;
        }
        self.replica.on(now, Event::Peer(envelope));
        self.replica.receive_clocks(now, from, clocks);
    }

    /// Handles a message of another node that does not come from its consensus core, such as a forwarded
    /// request or the reply to one.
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
            PeerMessage::NoSpace(attempt) => {
                if let Some(number) = self.pending.request_of(attempt, from) {
                    self.pending.fail(number, DISK_FULL);
                }
            }
            PeerMessage::InProgress(attempts) => self.restart_timeouts(now.monotonic, from, attempts),
            PeerMessage::Executing => self.wait_for_busy_node(now.monotonic, from, peers),
            PeerMessage::DiskStalled => self.records.record(from, Report::DiskStalled(now.monotonic)),
            PeerMessage::Cancelled(it) => self.replica.record_cancellations(now.monotonic, from, &it),
            PeerMessage::DiskFull(is_full) => self.records.record(from, Report::DiskFull(is_full)),
            PeerMessage::DiskCapacity(bytes) => self.receive_resources(from, Report::DiskCapacity(bytes)),
            PeerMessage::Memory(report) => self.receive_resources(from, Report::Memory(report)),
            PeerMessage::HasCaches(has_any) => self.records.record(from, Report::HasCaches(has_any)),
            PeerMessage::UncountedSubscribers(it) => self.records.record(from, Report::Uncounted(it)),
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

    /// The leader still works on these attempts, so their timeouts begin again.
    fn restart_timeouts(&mut self, now: Instant, leader: NodeId, attempts: Vec<RequestNumber>) {
        for attempt in attempts {
            if let Some(number) = self.pending.request_of(attempt, leader) {
                self.pending.restart_timeout(now, number);
            }
        }
    }

    /// Records a request of a Redis client as pending, and submits it; see `submit_for_session`.
    pub(super) fn request_of_client(
        &mut self,
        now: Now,
        client: ConnectionId,
        mut batch: ClientBatch,
        reads_own_node: bool,
        peers: &mut Peers,
    ) -> RequestNumber {
        let number = self.pending.next_number();
        // With an id, an earlier attempt may be in the log, which only the leader knows.
        if batch.request.once.is_none() {
            self.replica.reject_oversized(&mut batch.request.batch);
        }
        if batch.blocks_until.is_some() {
            // The store must know which client waits.
            let id = BlockedId { node: self.id.0, request: number.0 };
            batch.request.batch = quorate_commands::blocking(id, &batch.request.batch);
        }
        // Commands that change what this node reads itself, such as settings and users, end their batch.
        let changes_node =
            batch.admin.is_some() || batch.changes_users || batch.is_complete && batch.blocks_until.is_none();
        self.pending.add(now.monotonic, number, Requester::Client(client), &batch);
        self.note_unshared_change(number, &batch.request.batch);
        if reads_own_node || changes_node && batch.is_write() {
            self.pending.update(number, |pending| pending.reads_own_node = true);
        }
        match batch.blocks_until {
            Some(_) => self.submit_blocking(now, (client, number), batch, peers),
            None => self.submit(now, number, batch, peers),
        }
        number
    }

    /// Records any other request as pending, and submits it.
    pub fn request(
        &mut self,
        now: Now,
        client: Requester,
        batch: ClientBatch,
        peers: &mut Peers,
    ) -> RequestNumber {
        let number = self.pending.next_number();
        self.pending.add(now.monotonic, number, client, &batch);
        self.submit(now, number, batch, peers);
        number
    }

    /// Sends a request to the leader, or queues it until there is one. Only requests to copy a snapshot (see
    /// [`backup`]) or to repair the cluster are handled by this node itself.
    pub(super) fn submit(
        &mut self,
        now: Now,
        number: RequestNumber,
        mut batch: ClientBatch,
        peers: &mut Peers,
    ) {
        self.has_new_requests = true;
        // Without `catch_up`, the batch is empty, and so asks for the read index.
        if let Some(Err(error)) = batch.catch_up.take().map(|it| self.check_catch_up(it, peers)) {
            return self.pending.fail(number, error);
        }
        if let Some(obstacle) = self.obstacle(Duty::Serve, peers) {
            return self.pending.fail(number, obstacle.error());
        }
        if let Some(request) = batch.backup {
            return self.back_up(now.monotonic, number, request, batch.request.reply_bytes_max, peers);
        }
        if let Some(values) = self.answer_without_leader(now.monotonic, &batch) {
            return self.pending.respond(now.monotonic, number, Response::Done(values));
        }
        let batch = match quorate_commands::must_wait(self.replica.store(), batch.request.batch.commands()) {
            true => self.hold_for_seal(now.monotonic, number, batch),
            false => Some(batch),
        };
        let Some(batch) = batch else { return };
        if self.shard_holds.holds_own(self.replica.store(), &batch.request.batch) {
            return self.pending.enqueue(number, batch);
        }
        let Some(leader) = self.leader(now.monotonic, peers) else {
            return self.pending.enqueue(number, batch);
        };
        if self.hold_for_subscribers(now.monotonic, &batch.request.batch, peers) {
            return self.pending.enqueue(number, batch);
        }
        if leader != self.id && batch.is_write() {
            if !self.admit_write(number, batch.bytes(), leader, peers) {
                return self.pending.enqueue(number, batch);
            }
            // This includes a script that only reads, if its mark asks for a log entry.
            return self.forward(now.monotonic, number, batch, leader, peers);
        }
        let Some(batch) = self.read_with_lease(now.monotonic, (number, batch), peers) else { return };
        if leader != self.id {
            return match self.read_on_follower(now.monotonic, (number, batch), leader, peers) {
                // One large write can fill the output.
                Some(batch) if peers.is_congested(leader) => self.pending.enqueue(number, batch),
                Some(batch) => self.forward(now.monotonic, number, batch, leader, peers),
                None => {}
            };
        }
        if let Some(response) = self.end_deferred(&batch.request.batch) {
            return self.pending.respond(now.monotonic, number, response);
        }
        if self.rejects_write(&batch.request) {
            // If the request has an id, an earlier attempt may still be in the log. So the outcome is
            // unknown.
            return self.pending.fail(number, if batch.request.has_token() { UNCERTAIN } else { DISK_FULL });
        }
        self.pending.record_local(now.monotonic, number);
        let reply_to = ReplyTo::Local(number);
        match batch.admin {
            Some(admin) => self.administrate(now, reply_to, admin.request, admin.user.as_ref()),
            None => self.pass_to_replica(now, reply_to, batch.request, self.pending.is_idle_wait(number)),
        }
    }

    /// Passes a request of an administrator to the replica, if the user has the permission. If this node does
    /// not lead, it may not know the latest permissions, so the replica rejects the request instead.
    fn administrate(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: AdminRequest,
        user: Option<&AuthenticatedUser>,
    ) {
        let access = Access { users: self.replica.store().users(), user: user.map(AuthenticatedUser::id) };
        match check_administration(access, &request) {
            Err(error) if self.leads() => {
                let response = Response::Done(vec![error.into()]);
                self.output.replies.push(Reply { reply_to, response });
            }
            _ => self.output.replies.extend(changes::administrate(now, reply_to, request, &mut self.replica)),
        }
    }

    /// Handles a request of a client that copies a snapshot; see [`backup`].
    fn back_up(
        &mut self,
        now: Instant,
        number: RequestNumber,
        request: BackupRequest,
        bytes_max: usize,
        peers: &Peers,
    ) {
        let value = match request {
            BackupRequest::Entries(first) => {
                match self.archives.read(now, (number, first), peers.cluster(), &self.replica) {
                    Ok(Some(value)) => value,
                    Ok(None) => return,
                    Err(error) => return self.pending.fail(number, error),
                }
            }
            BackupRequest::Id => {
                self.replica.store().unique_id().map_or(Value::Nil, |id| Value::bytes(&id.encode()))
            }
            BackupRequest::Read(last, offset) => {
                match self.backups.read(now, number, (last, offset), bytes_max) {
                    Ok(()) => return,
                    Err(error) => return self.pending.fail(number, error),
                }
            }
            BackupRequest::Find(index) => match self.replica.snapshot() {
                Some(id) if id.last.index >= index => {
                    self.backups.keep(now, id);
                    let numbers = [id.last.index.0, id.last.term.0, id.bytes];
                    let value = |number| Value::Integer(i64::try_from(number).unwrap_or(i64::MAX));
                    Value::Array(numbers.map(value).to_vec())
                }
                // The client repeats the request until the snapshot is complete.
                _ if self.snapshots.request(index) => Value::Nil,
                _ => return self.pending.fail(number, backup::NOT_TAKEN),
            },
        };
        self.pending.respond(now, number, Response::Done(vec![value]));
    }

    /// The leader, if it can be reached and has not just replied that it does not lead.
    fn leader(&self, now: Instant, peers: &Peers) -> Option<NodeId> {
        self.reachable_leader(peers).filter(|leader| !self.pending.has_denied_leading(now, *leader))
    }

    /// The leader, if this node can send to it. With a firewall, it may only receive from it.
    pub fn reachable_leader(&self, peers: &Peers) -> Option<NodeId> {
        self.replica.status().leader.filter(|leader| *leader == self.id || peers.is_connected(*leader))
    }

    /// Submits the requests that wait for a leader, if there is one now.
    pub fn submit_queue(&mut self, now: Now, peers: &mut Peers) {
        if !self.pending.queued().is_empty() && self.leader(now.monotonic, peers).is_some() {
            self.submit_all(now, self.pending.queued().iter().copied().collect(), peers);
        }
    }

    /// Submits requests that have waited on this node, unless they have ended.
    pub(crate) fn submit_all(&mut self, now: Now, numbers: Vec<RequestNumber>, peers: &mut Peers) {
        for number in numbers {
            if let Some(batch) = self.pending.take_batch(number) {
                self.submit(now, number, batch, peers);
            }
        }
    }

    /// Collects the next log write, the log entries to read, and the messages for other nodes. While the log
    /// worker has not accepted the last write, the turn of the replica is skipped.
    pub fn flush(&mut self, now: Now, storage: &mut StorageRequests) {
        self.has_flushed = storage.write.is_none();
        if self.has_flushed {
            self.has_new_requests = false;
            self.replica.flush(now, &mut self.output);
            storage.write = self.snapshots.admit(self.output.write.take());
            self.activity += storage.write.as_ref().map_or(0, LogWrite::entry_count);
        }
        for StorageRead { to, wanted } in self.output.storage_reads.drain(..) {
            match wanted {
                StoredData::Entries(first) => storage.reads.push_back((to, first)),
                StoredData::SnapshotChunk(id, offset) => {
                    storage.snapshots.push(SnapshotRequest::Read { to, id, offset });
                }
            }
        }
        self.clocks = self.replica.clock_reading(now);
    }

    /// Sends the messages of the consensus core.
    pub fn send_messages(&mut self, peers: &mut Peers) {
        for envelope in self.output.peers.drain(..) {
            peers.send(envelope.to, &PeerMessage::Raft(envelope, self.clocks));
        }
    }

    /// Executes committed entries, unless `flush` skipped the replica's turn. Then collects the requests for
    /// the snapshot worker.
    pub fn apply(&mut self, now: Now, storage: &mut StorageRequests) {
        if self.has_flushed {
            self.replica.expiry.is_log_full = self.leads() && self.lacks_disk_space();
            self.replica.apply(now, &mut self.output);
        }
        for chunk in self.output.snapshot_chunks.drain(..) {
            let has_room = self.resources.expect_snapshot(chunk.id);
            let store = if has_room { SnapshotRequest::Store } else { SnapshotRequest::StoreOnly };
            storage.snapshots.push(store(chunk));
        }
        storage.jobs.extend(self.output.jobs.drain(..).map(Job::from));
        storage.snapshots.append(&mut self.backups.requests);
        storage.reads.extend(self.archives.requests.drain(..).map(|first| (self.id, first)));
        self.request_entries(now.monotonic);
        self.check_files(now.monotonic, storage);
        let mut next = self.snapshots.next(&mut self.replica);
        if let Some(SnapshotRequest::Finish { pinned } | SnapshotRequest::DeleteOlder { pinned }) = &mut next
        {
            // Backups in progress still read these snapshots, so they must not be deleted.
            pinned.extend(self.backups.pinned(now.monotonic));
        }
        storage.snapshots.extend(next);
    }

    /// Handles a report of the log worker.
    pub fn log_report(&mut self, now: Now, report: LogReport) {
        match report {
            LogReport::Written { ack, envelopes, written_bytes, .. } => {
                self.replica.write_completed(ack);
                // These messages had to wait until the write was synced.
                self.output.peers.extend(envelopes);
                self.snapshots.log_written(written_bytes);
            }
            LogReport::Read(to, first, entries) if to == self.id => {
                if let Some((number, value)) = self.archives.read_completed(first, entries, &self.replica) {
                    self.pending.respond(now.monotonic, number, Response::Done(vec![value]));
                }
            }
            LogReport::Read(to, first, entries) => self.replica.entries_loaded(now, to, first, entries),
            LogReport::Fragment(to, fragment) => self.fragment_read(now.monotonic, to, fragment),
            LogReport::Checked(progress) => self.log_checked(now.monotonic, progress),
            LogReport::Damaged(damage) => self.file_checks.note_log_damage(damage),
            LogReport::DiskFull => self.is_disk_full = true,
            LogReport::SpaceAvailable => self.is_disk_full = false,
        }
    }

    /// Handles a report of the snapshot worker.
    pub fn snapshot_report(&mut self, now: Now, mut report: SnapshotReport, storage: &mut StorageRequests) {
        if let SnapshotReport::Checked(progress) = report {
            return self.snapshots_checked(now.monotonic, progress);
        }
        let is_short = self.snapshots.free_log_if_short(&self.replica, &mut report);
        let is_repair = self.file_checks.note_snapshot(&mut report);
        let must_delete = self.is_disk_full || is_short || is_repair;
        if let SnapshotReport::Taken(..) = report {
            self.archives.note_followers(now.monotonic, &self.replica);
        }
        self.archives.keep_needed_entries(now.monotonic, must_delete, &mut report);
        if let SnapshotReport::ReadForBackup { request, bytes } = report {
            self.backups.read_completed(now.wall, RequestNumber(request), bytes.as_ref().map_or(0, Vec::len));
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

    /// Sends the replies and messages of this turn, and ends the requests that have timed out.
    pub fn deliver(&mut self, now: Now, peers: &mut Peers) {
        // A follower asks for the read index once for all its clients, so the question says nothing about
        // their number.
        self.activity += self.output.replies.len().saturating_sub(std::mem::take(&mut self.questions));
        let executed = self.replica.status().applied;
        let mut replies = std::mem::take(&mut self.output.replies);
        self.deliver_replies(now, executed, &mut replies, peers);
        self.output.replies = replies;
        for (read_at, reply) in std::mem::take(&mut self.output.read_replies) {
            self.deliver_replies(now, read_at, &mut vec![reply], peers);
        }
        self.answer_from_log(now.monotonic);
        self.pending.release(executed);
        self.handle_blocking_events(now.monotonic);
        self.recover_lost_requests(now, peers);
        let led = self.leads().then(|| self.status().term);
        Leadership::follow(&mut self.leadership, led);
        self.forget_lost_subscribers(now, peers);
        self.record_acknowledgements();
        self.update_records(now.monotonic, peers);
        // A node that was down when it was removed does not know it.
        self.removed_candidates.drain(..).for_each(|(node, index)| peers.report_removal(node, index));
        self.yield_to_unknown_member();
        for (from, reason) in self.output.invalid.drain(..) {
            peers.reject_sender(from, &format!("invalid message: {reason}"));
        }
        self.send_messages(peers);
        self.replica.take_progress(now.monotonic, |to, progress| {
            peers.supports(to, Rule::FollowerCommits) && peers.send(to, &PeerMessage::Progress(progress))
        });
        self.check_sealed(now.monotonic);
        self.check_timeouts(now.monotonic, peers);
        self.check_deferred(now);
        self.finish_idle_checks(now, peers);
        self.limit_replication(now.monotonic, peers);
    }

    /// Passes replies to the clients of this node, or to the nodes that have forwarded their requests.
    /// `executed`: the last log entry that the replies take into account.
    fn deliver_replies(&mut self, now: Now, executed: Index, replies: &mut Vec<Reply>, peers: &mut Peers) {
        let mut informed = SmallVec::<[NodeId; 8]>::new();
        for Reply { reply_to, response } in replies.drain(..) {
            match reply_to {
                ReplyTo::Local(number) => {
                    if let Response::NotLeader(_) = response {
                        self.pending.record_denial(now.monotonic, self.id);
                    }
                    self.pending.respond_after(now.monotonic, number, response, Some(executed));
                }
                ReplyTo::Peer(node, _) | ReplyTo::Tracked(node, ..) => {
                    if !informed.contains(&node) {
                        informed.push(node);
                        send_if_supported(
                            node,
                            Rule::ForwardingProgress,
                            &PeerMessage::Executed(executed),
                            peers,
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
    }

    /// The time at which the group needs a turn if no event occurs before. While the log worker has not
    /// accepted the last write, the deadline of the replica does not count, because its turns are skipped.
    pub fn deadline(&self, now: Instant, storage: &StorageRequests) -> Option<Instant> {
        let has_work = self.has_new_requests || self.snapshots.can_release_write();
        let replica = if has_work { now } else { self.replica.deadline() };
        let replica = storage.write.is_none().then_some(replica);
        replica
            .into_iter()
            .chain(self.pending.deadline(now))
            .chain(self.reads.deadline(now))
            .chain(self.lease_use.report_at)
            .chain(self.integrity_deadline())
            .chain(self.repair_deadline())
            .chain(self.succession.deadline())
            .chain(self.resources.deadline())
            .chain(self.file_checks.deadline())
            .min()
    }

    /// Whether every request of a client has ended and the lease is released, so that the node can shut down.
    pub fn is_idle(&self) -> bool {
        self.pending.requests().is_empty()
            && !self.replica.has_waiting_writes()
            && !self.replica.leases().is_some_and(Raft::must_release_lease)
    }
}

/// Sends a message to another node, unless its release does not know this message.
pub(crate) fn send_if_supported(to: NodeId, rule: Rule, message: &PeerMessage, peers: &mut Peers) {
    if peers.supports(to, rule) {
        peers.send(to, message);
    }
}
