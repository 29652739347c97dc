//! The state of a node and the rules for terms.
//!
//! [`Raft::receive`], [`Raft::propose`], [`Raft::read`] and [`Raft::write_completed`] only change state.
//! [`Raft::flush`] then checks the timeouts and determines what to write, send and apply.

use quorate_base::prng::Prng;
use quorate_base::time::Instant;

use super::config::{Config, ConfigError, ReadMode};
use super::effects::{Committed, Effects, LogStart, LogWrite, SnapshotChunk, WriteAck};
use super::election::Campaign;
use super::eligibility::Eligibility;
use super::failover::Failover;
use super::flow_control::MemoryLimits;
use super::follower_commit::LeaderProgress;
use super::leader::Leader;
use super::lease::Holder;
use super::log::Log;
use super::membership_change::MembersVersion;
use super::membership_history::MembershipHistory;
use super::message::{AppendOutcome, Envelope, LeaderHeader, Message, MessageStamp, SnapshotOutcome};
use super::types::{
    Entry, HardState, Index, NodeId, Payload, Position, ReadId, Recovered, SnapshotId, Term, WriteSequence,
};
use super::validation::InvalidMessage;

/// The consensus state of one node.
#[derive(Debug)]
pub struct Raft {
    pub(super) config: Config,
    pub(super) memberships: MembershipHistory,
    pub(super) hard_state: HardState,
    /// The term and vote that were last submitted to the log writer.
    submitted_hard_state: HardState,
    /// The log write that contains `submitted_hard_state`.
    hard_state_write: WriteSequence,
    pub(super) log: Log,
    /// The commit index. It never decreases.
    pub(super) commit: Index,
    /// The last entry that was returned in [`Effects::committed`]. At most `commit`.
    pub(super) applied: Index,
    /// The result of `applicable` at the last flush.
    pub(super) last_applicable: Index,
    /// See [`Raft::enable_low_latency`].
    pub(super) is_low_latency: bool,
    /// The voters that write snapshots; see [`set_busy_disks`](super::set_busy_disks).
    pub(super) busy_disks: Vec<NodeId>,
    /// The last log write that this node's own snapshot may delay.
    pub(super) write_behind_snapshot: WriteSequence,
    /// See [`Raft::committed_before_start`].
    pub(super) committed_before_start: Option<Index>,
    /// The last progress that a leader has sent (R35).
    pub(super) leader_progress: LeaderProgress,
    /// See [`Raft::limit_committed`].
    committed_bytes_max: usize,
    /// See [`Raft::limit_memory`].
    pub(super) memory_limits: MemoryLimits,
    /// Whether the last flush has left acknowledgements in `send_after_write` (R37).
    has_delayed_acknowledgements: bool,
    /// See [`Raft::pause`].
    pub(super) is_paused: bool,
    /// The latest snapshot on this node.
    pub(super) snapshot: Option<SnapshotId>,
    /// The new start of the log, until the next log write contains it.
    pub(super) new_log_start: Option<LogStart>,
    /// Received snapshot chunks, until the next flush returns them.
    pub(super) snapshot_chunks: Vec<SnapshotChunk>,
    /// The leader that sent the snapshot chunk that is being stored, and the stamp for the reply. Cleared
    /// when the term changes.
    pub(super) chunk_reply_to: Option<(NodeId, MessageStamp)>,
    /// Whether the caller is storing a snapshot chunk. Chunks that arrive meanwhile are dropped, and the
    /// leader resends them.
    pub(super) is_storing_chunk: bool,
    pub(super) role: Role,
    /// When this node last received a message from a leader (R6). After a restart it is the start time: the
    /// lease of a leader may still depend on this node not voting (R20). `None`: the node is new, or has
    /// forgotten its leader (R28).
    pub(super) last_contact: Option<Instant>,
    /// `None` unless [`Raft::enable_fast_failover`] was called.
    pub(super) failover: Option<Failover>,
    /// `None` unless [`Raft::enable_follower_lease`] was called.
    pub(super) holder: Option<Holder>,
    /// Whether this node may vote and lead.
    pub(super) eligibility: Eligibility,
    /// The last term in which this process has followed a leader.
    pub(super) followed_in: Option<Term>,
    /// Election priority, as assigned by the last leader; 0 is highest. Initially by node id.
    pub(super) priority: usize,
    pub(super) prng: Prng,
    /// Replies and vote requests. They are sent when all state that they depend on is on disk (R2).
    pub(super) send_after_write: Vec<Envelope>,
    /// Messages that do not depend on a log write.
    pub(super) send_now: Vec<Envelope>,
    /// Reads that failed since the last flush.
    pub(super) reads_failed: Vec<ReadId>,
    /// The index of a committed membership that does not contain this node, if another node has reported one.
    pub(super) reported_removal: Option<Index>,
    /// The members when [`Raft::take_members_changed`] was last called.
    pub(super) members_version: MembersVersion,
    /// The first invalid message of each sender since the last flush.
    pub(super) invalid: Vec<(NodeId, InvalidMessage)>,
}

/// The role of a node in its term.
#[derive(Debug)]
pub(super) enum Role {
    /// Follows the leader of the term, if it is known. Starts an election at the deadline.
    Follower {
        leader: Option<NodeId>,
        deadline: Instant,
    },
    /// Asks whether it could win an election, without changing its term.
    PreCandidate(Campaign),
    /// Has voted for itself in a new term and requests votes.
    Candidate(Campaign),
    Leader(Box<Leader>),
}

/// The result of [`Raft::propose`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposalOutcome {
    /// The entry is in the leader's log. It may still be replaced by another leader: only
    /// [`Effects::committed`] shows what happened.
    Appended(Position),
    /// The command was not appended: this node is not the leader, or transfers its leadership (R14).
    NotLeader,
    /// The command was not appended: too many bytes are uncommitted (R11).
    Full,
}

/// The state of a node for monitoring (R26).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The current term.
    pub term: Term,
    /// The leader of the term, if known.
    pub leader: Option<NodeId>,
    /// The last log entry.
    pub last: Position,
    /// The commit index.
    pub commit: Index,
    /// The last entry that was returned for the state machine.
    pub applied: Index,
    /// The last entry that is on this node's disk.
    pub durable: Index,
    /// The last entry that the latest snapshot includes.
    pub snapshot: Index,
}

impl Raft {
    /// Like [`Raft::try_new`], but panics if the settings are invalid.
    pub fn new(config: Config, recovered: Recovered, now: Instant, seed: u64) -> Raft {
        Raft::try_new(config, recovered, now, seed).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Creates a node from the state on its disk; a new node has `Recovered::default()`. `seed` randomizes
    /// the election timeouts. The same inputs and seed always give the same behaviour.
    ///
    /// The node starts as a follower without a leader, and with all optional modes off. Its commit index is
    /// `recovered.applied`, the last entry in the state machine.
    ///
    /// # Errors
    ///
    /// If the settings are invalid.
    ///
    /// # Panics
    ///
    /// If `recovered` is not a state that the log writes of a node can have left.
    pub fn try_new(
        config: Config,
        recovered: Recovered,
        now: Instant,
        seed: u64,
    ) -> Result<Raft, ConfigError> {
        config.validate()?;

        let Recovered { hard_state, start, entries, snapshot, applied, membership } = recovered;
        let log = Log::recovered(start, entries);
        assert!(log.position(applied).is_some(), "the log must reach back to the applied index (S22)");
        assert!(snapshot.is_none_or(|snapshot| snapshot.last.index <= applied), "snapshot <= applied (S12)");
        assert!(
            log.last().term <= hard_state.term,
            "the log contains a higher term than the stored one (S15)"
        );

        let is_new = hard_state == HardState::default() && log.last() == Position::default();

        // Memberships in the entries after `applied` take effect even if they are not committed (section 6).
        let membership = membership.unwrap_or_else(|| config.initial_membership());
        let mut memberships = MembershipHistory::new(applied, membership);
        let first = applied.next();
        memberships.update(first, log.suffix(first));

        let mut raft = Raft {
            priority: memberships.voters().initial_priority(config.id),
            memberships,
            submitted_hard_state: hard_state,
            hard_state_write: WriteSequence::default(),
            hard_state,
            log,
            commit: applied,
            applied,
            last_applicable: applied,
            is_low_latency: false,
            busy_disks: Vec::new(),
            write_behind_snapshot: WriteSequence::default(),
            committed_before_start: None,
            leader_progress: LeaderProgress::default(),
            committed_bytes_max: usize::MAX,
            memory_limits: MemoryLimits::default(),
            has_delayed_acknowledgements: false,
            is_paused: false,
            snapshot,
            new_log_start: None,
            snapshot_chunks: Vec::new(),
            chunk_reply_to: None,
            is_storing_chunk: false,
            // The election timeout depends on other fields, so the deadline is set below.
            role: Role::Follower { leader: None, deadline: now },
            // Before the restart, this node may have promised a leader to elect no other one (R20).
            last_contact: (!is_new).then_some(now),
            failover: None,
            holder: None,
            eligibility: Eligibility::default(),
            followed_in: None,
            prng: Prng::new(seed ^ u64::from(config.id.0)),
            send_after_write: Vec::new(),
            send_now: Vec::new(),
            reads_failed: Vec::new(),
            reported_removal: None,
            members_version: MembersVersion::default(),
            invalid: Vec::new(),
            config,
        };

        let deadline = now + raft.randomized_election_timeout();
        raft.role = Role::Follower { leader: None, deadline };
        Ok(raft)
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The highest value that a majority of the voters has reached. `value` returns the value of one voter.
    /// During a membership change, a majority of the old and a majority of the new voters must have reached
    /// it.
    pub fn quorum_value<T: Ord + Copy>(&self, value: impl Fn(NodeId) -> T) -> T {
        self.memberships.voters().quorum_value(value)
    }

    /// The leader of the current term, if known. It can be this node.
    #[inline]
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.config.id),
            Role::Follower { leader, .. } => *leader,
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// The last entry that a follower is known to have on disk. `None`: this node is not the leader, or the
    /// other node is not its follower.
    pub fn matched(&self, follower: NodeId) -> Option<Index> {
        self.progress(follower).map(|follower| follower.matched)
    }

    /// Whether this node leads and the follower has not replied for two election timeouts. Monitoring then
    /// shows the follower as disconnected, even if its connection is still open.
    pub fn has_stopped_replying(&self, now: Instant, follower: NodeId) -> bool {
        let limit = self.config.election_timeout.times(2);
        self.progress(follower).is_some_and(|follower| now - follower.last_reply_at >= limit)
    }

    /// Reports that another node has detected that this node has lost its data (R18).
    pub fn data_lost(&mut self) {
        self.eligibility.record_lost_data();
    }

    /// Keeps this node out of elections, whatever its log contains, or ends that and the effect of
    /// [`Raft::data_lost`]. A leader or candidate becomes a follower at once (R18). The caller repeats this
    /// after a restart.
    pub fn abstain(&mut self, now: Instant, abstains: bool) {
        if self.eligibility.abstain(abstains) {
            self.become_follower(now, None);
        }
    }

    /// The position of the last entry that is known to be committed.
    pub fn commit_position(&self) -> Position {
        self.log.position(self.commit).expect("the log reaches back to the commit index (S12)")
    }

    /// Reports the [`Raft::commit_position`] of another node. From now on, no log without that entry gets
    /// the vote of this node, which may have acknowledged the entry, and then lost it unnoticed (R41).
    pub fn record_commit(&mut self, now: Instant, commit: Position) {
        if self.validate_term(commit.term).is_ok() {
            self.eligibility.record_commit(commit);
            if self.is_leader() && self.log.last() < commit {
                self.seek_reelection(now, commit.term);
            }
        }
    }

    /// Like [`Raft::record_commit`], and ends the effect of all earlier reports.
    pub fn replace_reported_commit(&mut self, now: Instant, commit: Position) {
        self.eligibility.forget_commit();
        self.record_commit(now, commit);
    }

    /// Whether this node is the leader of its term.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The commit index when this leader was elected. Earlier leaders have replied to the requests in entries
    /// up to this index. They may have failed before they replied to later ones, so this leader may have to
    /// reply. `None`: this node is not the leader.
    pub fn commit_at_election(&self) -> Option<Index> {
        self.as_leader().map(|leader| leader.commit_at_election)
    }

    /// The current state, for monitoring.
    #[inline]
    pub fn status(&self) -> Status {
        Status {
            term: self.hard_state.term,
            leader: self.leader(),
            last: self.log.last(),
            commit: self.commit,
            applied: self.applied,
            durable: self.log.durable(),
            snapshot: self.snapshot.map_or(Index(0), |snapshot| snapshot.last.index),
        }
    }

    /// Appends a command if this node is the leader and uncommitted entries do not exceed their limit.
    pub fn propose(&mut self, payload: Payload) -> ProposalOutcome {
        let entry = Entry { term: self.hard_state.term, payload };
        let bytes = entry.size();
        let Role::Leader(leader) = &mut self.role else { return ProposalOutcome::NotLeader };
        // A leader that was removed from the cluster is about to transfer its leadership.
        if leader.transfer.is_some() || self.memberships.active().get(self.config.id).is_none() {
            return ProposalOutcome::NotLeader;
        }
        if !leader.try_increase_uncommitted(bytes, self.config.uncommitted_bytes_max) {
            return ProposalOutcome::Full;
        }
        ProposalOutcome::Appended(self.log.push(entry))
    }

    /// Starts a linearizable read. [`Effects::reads_ready`] or [`Effects::reads_failed`] will contain its id.
    pub fn read(&mut self, read: ReadId) {
        match &mut self.role {
            Role::Leader(leader) => leader.reads.push(read),
            _ => self.reads_failed.push(read),
        }
    }

    /// Starts a linearizable read for the follower `from`. `term` is the follower's term when it asked, after
    /// its client's read had arrived. If that is this leader's term and the two nodes are a majority, no
    /// other leader can have been elected by then, so the read needs no confirmation round. The follower
    /// must answer from its own state, which includes the entries that it has committed by itself.
    pub fn read_for(&mut self, read: ReadId, from: NodeId, term: Term) {
        let Role::Leader(leader) = &mut self.role else { return self.reads_failed.push(read) };
        if let Some(follower) = leader.follower(from) {
            // The follower gets a message at least once per heartbeat interval.
            follower.delegation.reads_until = follower.sent_at + self.config.heartbeat.times(2);
        }

        let is_majority = self.memberships.voters().has_quorum(|id| id == from || id == self.config.id);
        // During a change, a follower with delegated entries may have left the list.
        let knows_other_commits = self.commit >= leader.term_start
            && leader.followers.iter().all(|it| it.id == from || it.delegation.granted <= self.commit)
            && (leader.delegated <= self.commit || self.memberships.index() <= self.commit);
        if term == self.hard_state.term && is_majority && knows_other_commits {
            leader.reads.push_confirmed(read, self.commit);
        } else {
            leader.reads.push(read);
        }
    }

    /// Reports that a log write and all earlier ones are on disk.
    pub fn write_completed(&mut self, ack: WriteAck) {
        self.log.confirm(ack);
        self.check_repair();
    }

    /// Reports that the connection to a peer was closed or established. Messages in flight are lost (R3), and
    /// the peer may have restarted with a shorter log. So a leader compares the two logs again.
    pub fn connection_changed(&mut self, now: Instant, peer: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(follower) = leader.follower(peer)
        {
            follower.connection_reset(now);
        }
    }

    /// Handles a message from another node, even if this node does not know the sender as a member: the
    /// sender may have been added by an entry that this node lacks (section 6). Votes and acknowledgements of
    /// non-members do not count.
    ///
    /// A message for another node, or with this node as its sender, is ignored. Any other that no correct
    /// node can have sent has no effect either, but is reported in [`Effects::invalid`].
    pub fn receive(&mut self, now: Instant, envelope: Envelope) {
        if envelope.to != self.config.id || envelope.from == envelope.to {
            return;
        }

        if let Err(reason) = self.validate(now, &envelope) {
            // One report per sender is enough, because the caller disconnects the sender.
            if self.invalid.iter().all(|(from, _)| *from != envelope.from) {
                self.invalid.push((envelope.from, reason));
            }
            return;
        }

        let Envelope { from, term, message, .. } = envelope;
        // Pre-votes do not change the term, and their replies are matched by campaign id instead of term
        // (R1).
        match message {
            Message::PreVote { last, campaign } => return self.on_pre_vote(now, from, term, last, campaign),
            Message::PreVoteReply { campaign, granted, commit } => {
                return self.on_pre_vote_reply(now, from, term, campaign, granted, commit);
            }
            // While the leader is active, ignore elections against it, even in a higher term (R6), unless it
            // has requested them for a `transfer`. Requests of earlier terms are rejected below.
            Message::Vote { transfer: false, .. }
                if term >= self.hard_state.term && self.has_recent_leader(now) =>
            {
                return;
            }
            // All other messages are subject to the rules for terms.
            _ => {}
        }

        // A higher term is adopted first, so the handlers below only see the current term (5.1).
        if term > self.hard_state.term {
            self.enter_term(now, term);
        }
        if term < self.hard_state.term {
            return self.reject_stale(from, &message);
        }

        match message {
            Message::Vote { last, transfer } => self.on_vote(now, from, last, transfer),
            Message::VoteReply { granted, commit } => self.on_vote_reply(now, from, granted, commit),
            Message::Append { header, previous, entries, commit } => {
                self.accept_leader(now, from, header);
                self.on_append(from, header.stamp, previous, entries, commit);
            }
            Message::AppendReply { stamp, outcome } => self.on_append_reply(now, from, stamp, outcome),
            Message::Heartbeat { header, commit, reply } => {
                self.accept_leader(now, from, header);
                self.on_heartbeat(from, header.stamp, commit, reply);
            }
            Message::HeartbeatReply { stamp } => self.on_heartbeat_reply(now, from, stamp),
            Message::Snapshot { header, id, offset, bytes } => {
                self.accept_leader(now, from, header);
                self.on_snapshot(from, header.stamp, SnapshotChunk { from, id, offset, bytes });
            }
            Message::SnapshotReply { stamp, last, outcome } => {
                self.on_snapshot_reply(now, from, stamp, last, outcome);
            }
            Message::TimeoutNow => self.on_timeout_now(now, from),
            Message::PreVote { .. } | Message::PreVoteReply { .. } => unreachable!("handled above"),
        }
    }

    /// Handles timeouts and fills `effects` with the work for the caller. The log write and the messages are
    /// derived from the state here, so all events since the last flush share them.
    pub fn flush(&mut self, now: Instant, effects: &mut Effects) {
        effects.clear();
        self.tick(now);

        // The commit index comes first: the entries to apply, the messages and the write all use it. A leader
        // also continues membership changes, and checks whether its own disk is slow.
        if self.is_leader() {
            self.promote_staging_member(now);
            self.advance_commit(now);
            self.finish_membership_change(now);
            self.measure_disk(now);
        } else {
            self.commit_as_follower();
        }

        // A follower with too many unapplied entries keeps its acknowledgements out of this write, which
        // slows down the leader (R37). They are put back below, for a later flush.
        let delayed =
            if self.must_delay_acknowledgements() { self.take_acknowledgements() } else { Vec::new() };

        let applied = self.applied;
        self.take_committed(effects);
        if self.is_leader() {
            self.flush_leader(now, effects);
        }

        effects.reads_failed.append(&mut self.reads_failed);
        effects.snapshot_chunks.append(&mut self.snapshot_chunks);
        effects.invalid.append(&mut self.invalid);

        self.write(now, effects);
        self.has_delayed_acknowledgements = !delayed.is_empty();
        self.send_after_write.extend(delayed);

        // `applied` is the value from before this flush. Later entries stay in memory, because the caller can
        // still hand them back with `return_unapplied`.
        self.discard_cached_entries(applied.min(self.log.durable()));
        self.memberships.compact(applied);
        effects.members_changed = self.take_members_changed();
        effects.send.append(&mut self.send_now);
        super::invariants::check(self);
    }

    /// Reports that the caller has applied the last `Effects::committed` only up to the entry `applied`,
    /// because the rest would take too long for one turn. A later flush returns the rest again.
    pub fn return_unapplied(&mut self, applied: Index) {
        assert!(applied <= self.applied, "only returned entries can be unapplied");
        self.applied = applied;
    }

    /// Limits the committed entries that each flush returns: it stops when they have reached `bytes_max`.
    /// With 0 it returns none, which pauses the state machine while another thread executes a large command.
    pub fn limit_committed(&mut self, bytes_max: usize) {
        self.committed_bytes_max = bytes_max;
    }

    /// Pauses a state machine that cannot continue with the next entry, or ends the pause. Meanwhile, no
    /// committed entries are returned, and the node accepts a snapshot even if it has the entries in it; see
    /// [`Raft::send_snapshot`].
    pub fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// An entry of the log. `None` after its end, and possibly for entries that were applied.
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.entry(index)
    }

    /// Whether entries can be applied that [`Effects::committed`] has not contained yet.
    pub fn has_unapplied(&self) -> bool {
        self.applied < self.applicable()
    }

    /// The size of the committed entries from `first` on, in bytes. `first` must not be applied yet. The
    /// caller uses this to limit how far the state machine falls behind.
    pub fn committed_bytes_from(&self, first: Index) -> usize {
        (first.0..=self.commit.0).filter_map(|index| self.log.entry(Index(index))).map(Entry::size).sum()
    }

    /// Whether the settings let a leader confirm reads with a lease, even if it has no valid lease now.
    pub fn uses_leases(&self) -> bool {
        self.config.reads == ReadMode::Lease
    }

    /// When [`Raft::flush`] must be called at the latest. This can be in the past.
    pub fn deadline(&self) -> Instant {
        if self.has_delayed_acknowledgements && !self.must_delay_acknowledgements() {
            return Instant(0);
        }
        match &self.role {
            Role::Follower { deadline, .. } => *deadline,
            Role::PreCandidate(campaign) | Role::Candidate(campaign) => campaign.next_event(),
            Role::Leader(leader) => {
                let deadline = leader.next_event(&self.config, self.memberships.voters());
                let others = [self.next_batch_at(), leader.reads.next_round_at(), leader.grants.next_event()];
                let deadline = others.into_iter().flatten().fold(deadline, Instant::min);
                self.disk_stalls_at().map_or(deadline, |at| deadline.min(at))
            }
        }
    }

    /// Whether a log write takes so long that this node should not lead (R8).
    pub fn is_disk_stalled(&self, now: Instant) -> bool {
        self.disk_stalls_at().is_some_and(|at| at <= now)
    }

    /// Whether the current term and vote are on disk.
    pub(super) fn is_vote_stored(&self) -> bool {
        self.hard_state == self.submitted_hard_state && self.log.is_confirmed(self.hard_state_write)
    }

    /// Removes entries up to `applied` from memory. Few are useful unless a follower still needs them, and
    /// memory that is reused soon is still in the processor's cache.
    fn discard_cached_entries(&mut self, applied: Index) {
        /// On a follower, applied entries may use 1/32 of the cache. If it becomes the leader, it sends them
        /// to followers that are slightly behind.
        const FOLLOWER_DIVISOR: usize = 32;
        /// A leader has hardly any use for entries that all followers have. But a course replica has no log
        /// on disk: a part of its unlimited cache is still enough for all entries.
        const LEADER_DIVISOR: usize = 1024;
        let (followers, divisor) = match &self.role {
            Role::Leader(leader) => (&leader.followers[..], LEADER_DIVISOR),
            _ => (&[][..], FOLLOWER_DIVISOR),
        };
        let not_needed = followers.iter().map(|follower| follower.matched).fold(applied, Index::min);
        self.log.compact(not_needed, self.config.cached_log_bytes_max / divisor);
        self.log.compact(applied, self.cached_bytes_max());
    }

    /// Handles the timeouts that have expired: starts elections, repeats messages that were not answered, and
    /// steps down if this node should no longer lead.
    ///
    /// A leader also forgets the read leases of followers (`grants`) that have ended. It steps down if a log
    /// write takes too long (R8), if it was removed and has asked another node to take over, or if no
    /// majority replies (R7).
    fn tick(&mut self, now: Instant) {
        let should_step_down = self.is_disk_stalled(now) || self.has_left_cluster();
        let is_vote_stored = self.is_vote_stored();
        if let Role::Leader(leader) = &mut self.role {
            leader.grants.expire(now);
        }

        if let Role::Candidate(campaign) = &mut self.role
            && campaign.deadline <= now
            && !is_vote_stored
        {
            // The vote is not on disk yet, so no vote requests were sent. Starting another election would not
            // help.
            campaign.deadline = now + self.config.election_timeout;
        }

        match &mut self.role {
            Role::Follower { deadline, .. } if *deadline <= now => self.become_pre_candidate(now),
            Role::Follower { .. } => {}
            Role::PreCandidate(campaign) | Role::Candidate(campaign) if campaign.deadline <= now => {
                self.become_pre_candidate(now);
            }
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.resend_vote_requests(now);
                self.advance_if_won(now);
            }
            Role::Leader(leader)
                if should_step_down
                    || leader.has_lost_quorum(now, &self.config, self.memberships.voters()) =>
            {
                self.become_follower(now, None);
            }
            Role::Leader(leader) => leader.check_reply_timeouts(now, &self.config),
        }
    }

    /// Adopts a higher term, in which this node has not voted and knows no leader.
    pub(super) fn enter_term(&mut self, now: Instant, term: Term) {
        assert!(term > self.hard_state.term, "terms never decrease (S11)");
        self.hard_state = HardState { term, vote: None };
        // Cancel the reply to a snapshot chunk: its stamp is from an earlier term (R9).
        self.chunk_reply_to = None;
        self.become_follower(now, None);
    }

    /// Follows `leader`, or waits for a leader if it is `None`. Restarts the election timeout. If this node
    /// was the leader, its pending reads fail.
    pub(super) fn become_follower(&mut self, now: Instant, leader: Option<NodeId>) {
        let timeout = if leader.is_some() && self.failover.is_some() {
            self.config.election_timeout + self.priority_delay()
        } else {
            self.randomized_election_timeout()
        };
        let deadline = now + timeout;
        if let Role::Leader(former) = std::mem::replace(&mut self.role, Role::Follower { leader, deadline }) {
            if !former.grants.is_empty() {
                // This node belongs to the majority whose promise protects the leases of the holders (R20).
                self.last_contact = Some(now);
            }
            former.reads.fail_all(&mut self.reads_failed);
        }
    }

    /// Follows the sender as leader of the current term, and restarts the election timeout.
    fn accept_leader(&mut self, now: Instant, from: NodeId, header: LeaderHeader) {
        assert!(!self.is_leader(), "node {} and this node both lead the same term (S1)", from.0);
        (self.last_contact, self.followed_in) = (Some(now), Some(self.hard_state.term));
        self.priority = usize::from(header.priority);
        self.reset_failover(from, header.stamp);
        self.become_follower(now, Some(from));
    }

    /// Handles a message from an earlier term (R1). A request is rejected, with a reply that contains the
    /// current term. A reply is ignored.
    fn reject_stale(&mut self, to: NodeId, message: &Message) {
        match message {
            Message::Vote { .. } => {
                self.send_reply(to, Message::VoteReply { granted: false, commit: self.commit });
            }
            // A heartbeat gets this reply too, because `HeartbeatReply` has no outcome.
            Message::Append { header, .. } | Message::Heartbeat { header, .. } => {
                let outcome = AppendOutcome::StaleTerm;
                self.send_reply(to, Message::AppendReply { stamp: header.stamp, outcome });
            }
            Message::Snapshot { header, id, .. } => {
                let outcome = SnapshotOutcome::StaleTerm;
                self.send_reply(to, Message::SnapshotReply { stamp: header.stamp, last: id.last, outcome });
            }
            _ => {}
        }
    }

    /// Sends a message that does not depend on a log write.
    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.send_now.push(Envelope { from: self.config.id, to, term: self.hard_state.term, message });
    }

    /// Sends a message after the current state is on disk (R2).
    pub(super) fn send_reply(&mut self, to: NodeId, message: Message) {
        let term = self.hard_state.term;
        self.send_after_write.push(Envelope { from: self.config.id, to, term, message });
    }

    /// Advances the commit index to `index`, unless it is already higher.
    pub(super) fn commit_to(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "entry {} is committed but not in the log (S12)", index.0);
        self.commit = self.commit.max(index);
    }

    /// The position of the last entry that was returned for the state machine.
    pub fn applied_position(&self) -> Position {
        self.log.position(self.applied).expect("the log in memory reaches back to the applied index (S12)")
    }

    /// Passes the entries that can be applied now to the caller.
    fn take_committed(&mut self, effects: &mut Effects) {
        let last = self.applicable();
        self.last_applicable = last;
        let mut bytes = 0;
        while !self.is_paused && self.applied < last && bytes < self.committed_bytes_max {
            self.applied = self.applied.next();
            let entry = self.log.entry(self.applied).expect("committed entries are in the log").clone();
            bytes += entry.size();
            effects.committed.push(Committed { index: self.applied, entry });
        }
    }

    /// Puts one log write into `effects`, with all that has changed: term and vote (`hard_state`), the start
    /// of the log after a snapshot, and new entries. The replies in `send_after_write` are sent when that
    /// write is on disk (R2).
    ///
    /// If nothing has changed but an earlier write is in progress, the replies may depend on that write. So
    /// they are attached to an empty write, which completes after it.
    fn write(&mut self, now: Instant, effects: &mut Effects) {
        let hard_state = (self.hard_state != self.submitted_hard_state).then_some(self.hard_state);
        self.submitted_hard_state = self.hard_state;
        let changed = hard_state.is_some() || self.new_log_start.is_some() || self.log.has_unsubmitted();

        if !changed && self.is_disk_stalled(now) {
            // The disk is stalled or full. Drop the pending replies, as if the network had lost them;
            // otherwise they would accumulate.
            self.send_after_write.clear();
        }

        if changed || (self.log.has_pending_writes() && !self.send_after_write.is_empty()) {
            let (sequence, entries) = self.log.start_write(now, self.commit);
            self.note_log_write(sequence);

            // `is_vote_stored` waits for this write.
            if hard_state.is_some() {
                self.hard_state_write = sequence;
            }
            let (start, then_send) = (self.new_log_start.take(), std::mem::take(&mut self.send_after_write));
            effects.write = Some(LogWrite { sequence, hard_state, start, entries, then_send });
        } else {
            // All state is on disk, so the replies need not wait (R2).
            self.send_now.append(&mut self.send_after_write);
        }
    }
}
