//! Log replication: appends, heartbeats, their replies, and the commit rule (5.3, 5.4.2).
//!
//! A follower gets a message if it lacks entries that are due (see `batching`), or if it has received nothing
//! for a heartbeat interval. A new commit index usually waits for the next message. It is sent earlier
//! if reads on the follower wait for it, and by `send_commit_to_next_leader` and `send_announced_commit`.

use quorate_base::time::{Instant, Span};

use super::config::Transport;
use super::effects::Effects;
use super::log::Splice;
use super::message::{AppendOutcome, Message, MessageStamp};
use super::node::{Raft, Role};
use super::progress::{Progress, ProgressState};
use super::types::{Entry, Index, NodeId, Position};

/// Commits within this time are announced together.
const ANNOUNCEMENT_DELAY: Span = Span::milliseconds(1);

/// While its disk hangs, the caller may not flush. With this many unsent messages, heartbeats get no reply.
const UNSENT_MAX: usize = 1_024;

impl Raft {
    /// Commits the entries that are on the disks of a majority, if the last of them is from this term (5.4.2,
    /// Figure 8) and all holders of leases have received them (R20).
    pub(super) fn advance_commit(&mut self, now: Instant) {
        let durable = self.log.durable();
        let Role::Leader(leader) = &mut self.role else { return };
        if self.commit == self.log.last().index && leader.grants.holders().next().is_none() {
            return;
        }

        let own = (self.config.id, durable);
        let replicated = leader.quorum_value(self.memberships.voters(), own, |follower| follower.matched);
        let replicated = leader.grants.limit_commit(replicated, now + self.config.heartbeat);
        if replicated <= self.commit || replicated < leader.term_start {
            return;
        }
        // The uncommitted bytes do not include the leader's first entry, at `term_start`.
        leader.reduce_uncommitted(self.log.bytes(self.commit.max(leader.term_start), replicated));
        leader.next_leader_commit_at = self.config.next_leader_commit_delay.map(|delay| now + delay);
        self.commit_to(replicated);
    }

    /// The leader's part of a flush: confirms reads and sends messages to the followers.
    pub(super) fn flush_leader(&mut self, now: Instant, effects: &mut Effects) {
        self.confirm_reads(now, effects);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.followers.retain(|follower| follower.is_active(now));
        for follower in &mut leader.followers {
            follower.inflight_bytes_max = self.memory_limits.inflight_bytes_max;
            if leader.grants.holders().any(|id| id == follower.id) {
                // Until a holder knows of a commit, it must ask for the keys in it.
                follower.read_index = self.commit;
            }
        }
        for priority in 0..leader.followers.len() {
            self.send_to_follower(now, priority, self.is_batch_due(now, priority), effects);
        }
        self.send_commit_to_next_leader(now);
        self.send_announced_commit(now);
        self.advance_leadership_transfer(now);
    }

    /// On a leader, confirms for pending reads that this node still leads (R9), and puts the reads that the
    /// caller can execute now into `effects`. A valid lease confirms all reads. Otherwise they wait for a
    /// *round*: a majority must reply to a message that was sent after the reads arrived.
    fn confirm_reads(&mut self, now: Instant, effects: &mut Effects) {
        let has_lease = self.has_lease(now);
        let Role::Leader(leader) = &mut self.role else { return };
        if self.commit < leader.term_start {
            // Earlier leaders may have committed entries that this leader does not know to be committed.
            return;
        }
        if has_lease {
            leader.reads.confirm_all(self.commit);
        }

        // The finished rounds end first, because waiting reads can then start the next round at once. That
        // round must also cover the entries that followers may have committed by themselves (`delegated`,
        // R35).
        self.confirm_rounds();
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.reads.round();
        leader.reads.start_round(now, self.commit, leader.delegated);
        if leader.reads.round() > round {
            // If this node is the only voter, the new round needs no reply.
            self.confirm_rounds();
        }

        let Role::Leader(leader) = &mut self.role else { return };
        leader.reads.take_ready(self.applied, &mut effects.reads_ready);
    }

    /// Confirms the rounds of reads to which a majority has replied.
    fn confirm_rounds(&mut self) {
        if !self.as_leader().is_some_and(|leader| leader.reads.is_confirming()) {
            return;
        }
        let is_changing_members = self.is_changing_members();
        let Role::Leader(leader) = &mut self.role else { return };

        let own = (self.config.id, Some(leader.reads.round()));
        let last_acked = |follower: &Progress| follower.last_acked.map(|stamp| stamp.round);
        let Some(round) = leader.quorum_value(self.memberships.voters(), own, last_acked) else { return };

        leader.reads.confirm(round, self.commit, |round| {
            let bounds = leader.followers.iter().map(|it| it.delegation.committed_before(round));
            // During a change, a follower with delegated entries may have left the list.
            bounds.max().filter(|_| !is_changing_members).unwrap_or(leader.delegated)
        });
    }

    /// Sends an append, a heartbeat or nothing to one follower, and requests its next entries from the disk
    /// if they are no longer in memory. `priority` is the follower's place in the leader's list.
    ///
    /// `is_batch_due`: new entries may be sent now. That is always so for a follower that the majority needs;
    /// the others get entries in batches.
    fn send_to_follower(&mut self, now: Instant, priority: usize, is_batch_due: bool, effects: &mut Effects) {
        let Role::Leader(leader) = &self.role else { return };
        let follower = &leader.followers[priority];
        let last = self.log.last().index;
        let is_next_in_memory = follower.next > self.log.start().index && !follower.is_receiving_snapshot();

        let heartbeat_due = follower.sent_at + self.config.heartbeat <= now;

        // The number of unacknowledged appends is limited. But with datagrams, all of them may be lost. So
        // when a heartbeat is due, another append is sent beyond the limit.
        let is_retry = heartbeat_due && self.config.transport == Transport::Datagram;
        let can_send_append = follower.can_send_append(&self.config) || is_retry;

        // A new connection or term needs a first append even without new entries, to compare the logs.
        let needs_entries = can_send_append && (follower.next <= last || follower.needs_first_append());

        // A reply is needed for reads, and from a silent follower that may get entries now (R7).
        let must_confirm_reads = self.confirmation_at(priority).is_some_and(|at| at <= now);
        let is_silent = follower.reply_deadline.is_none()
            && now - follower.last_reply_at >= self.config.reply_interval_max();
        let needs_reply = must_confirm_reads || is_batch_due && is_silent;

        // First choice: an append. It waits for the follower's batch, unless a heartbeat is due anyway or the
        // follower lacks more than one full append.
        let is_catching_up = needs_entries && !is_batch_due && self.is_far_behind(priority);
        if needs_entries && is_next_in_memory && (is_batch_due || heartbeat_due || is_catching_up) {
            // An append replaces the heartbeat, but its reply waits for the follower's disk. So with low
            // latency, an extra heartbeat confirms the reads sooner.
            if must_confirm_reads && self.is_low_latency {
                self.send_heartbeat(now, priority, true);
            }
            return self.send_next_entries(now, priority);
        }

        // Second choice: a heartbeat.
        if needs_reply || heartbeat_due {
            // Followers that the majority needs always reply: the leader steps down if it does not receive
            // the replies of a majority (R7).
            let reply = needs_reply || is_batch_due || follower.needs_heartbeat_reply(now, &self.config);
            self.send_heartbeat(now, priority, reply);
        } else if follower.reads_need_commit() {
            // Reads on the follower wait for the commit index, which a heartbeat carries.
            self.send_heartbeat(now, priority, false);
        }

        // The follower needs entries or a snapshot that are only on disk.
        if !is_next_in_memory {
            self.read_storage(priority, effects);
        }
    }

    /// Whether a follower outside the majority lacks more entries than fit into one append. It then receives
    /// appends without delay. Otherwise it waits for the next batch, to avoid many small appends.
    fn is_far_behind(&self, priority: usize) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let follower = &leader.followers[priority];
        // No extra appends for a follower that may be down, whose log was not compared yet, or whose next
        // entries are only on disk.
        if follower.missed_replies > 0
            || follower.matched == Index(0)
            || follower.next <= self.log.start().index
        {
            return false;
        }
        !self.log.fits_one_append(follower.next, self.append_bytes_max())
    }

    /// Sends a follower its next entries, which must be in memory.
    fn send_next_entries(&mut self, now: Instant, priority: usize) {
        let Role::Leader(leader) = &self.role else { return };
        let next = leader.followers[priority].next;
        let previous =
            self.log.position(next.previous()).expect("the entry before `next` is in the log (S20)");
        self.send_append(now, priority, previous, self.log.slice(next, self.append_bytes_max()));
    }

    /// The maximum size of the entries in an append, unless it has only one.
    fn append_bytes_max(&self) -> usize {
        self.config.append_bytes_max.min(self.memory_limits.inflight_bytes_max)
    }

    /// Sends a follower the entries after `previous`, and records that the append awaits a reply. `priority`
    /// is the follower's place in the leader's list.
    pub(super) fn send_append(
        &mut self,
        now: Instant,
        priority: usize,
        previous: Position,
        mut entries: Vec<Entry>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let header = leader.header(priority, now);
        let follower = &mut leader.followers[priority];

        // After a new connection or repeated rejections, the logs may well not match at `previous`. An empty
        // append finds that out without sending entries in vain.
        if follower.needs_empty_append() {
            entries.clear();
        }

        let last = Index(previous.index.0 + entries.len() as u64);
        follower.record_append(now, last, entries.iter().map(Entry::size).sum());
        follower.expect_reply(header.stamp, &self.config);

        // The follower can only commit up to the last entry of this append.
        follower.commit_sent = follower.commit_sent.max(self.commit.min(last));

        // The next heartbeat and the next batch are timed from now.
        (follower.sent_at, follower.batch_at) = (now, now);

        let to = follower.id;
        self.send(to, Message::Append { header, previous, entries, commit: self.commit });
    }

    /// Sends a heartbeat to the follower with this election priority. `reply`: whether it has to reply.
    fn send_heartbeat(&mut self, now: Instant, priority: usize, reply: bool) {
        let Role::Leader(leader) = &mut self.role else { return };
        let header = leader.header(priority, now);
        let follower = &mut leader.followers[priority];
        // The logs may differ after `matched`.
        let commit = self.commit.min(follower.matched);
        follower.commit_sent = follower.commit_sent.max(commit);
        follower.sent_at = now;
        if reply {
            follower.round_requested = header.stamp.round;
            follower.expect_reply(header.stamp, &self.config);
        }
        let to = follower.id;
        self.send(to, Message::Heartbeat { header, commit, reply });
    }

    /// Shortly after a commit, sends the commit index to the preferred next leader: the follower with the
    /// highest election priority that has all committed entries. If this leader fails, the next one then
    /// knows that it need not reply to the requests in these entries.
    fn send_commit_to_next_leader(&mut self, now: Instant) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.next_leader_commit_at.is_none_or(|at| now < at) {
            return;
        }
        leader.next_leader_commit_at = None;
        let next_leader = leader.followers.iter().position(|follower| follower.matched >= self.commit);
        if let Some(priority) = next_leader
            && leader.followers[priority].commit_sent < self.commit
        {
            self.send_heartbeat(now, priority, false);
        }
    }

    /// Sends the commit index to the followers within a millisecond, unless another message contains it
    /// earlier. Used when clients of followers wait for a commit: the next heartbeat could be too late for
    /// them. Does nothing if this node is not the leader.
    pub fn announce_commit(&mut self, now: Instant) {
        if let Role::Leader(leader) = &mut self.role {
            leader.announced_commit = self.commit;
            leader.commit_announcement_at.get_or_insert(now + ANNOUNCEMENT_DELAY);
        }
    }

    /// Records that reads on a follower wait until it has applied the committed entry at `index`. What it
    /// lacks for them does not wait for the batch interval. Does nothing if this node is not the leader.
    pub fn record_read_index(&mut self, follower: NodeId, index: Index) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(follower) = leader.follower(follower)
        {
            follower.read_index = index;
        }
    }

    /// Sends the announced commit index, when it is due, to the followers that do not know it.
    fn send_announced_commit(&mut self, now: Instant) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.commit_announcement_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let announced = leader.announced_commit;
        let followers = leader.followers.iter().enumerate();
        let behind: Vec<usize> = followers
            .filter(|(_, follower)| follower.lacks_commit(announced))
            .map(|(priority, _)| priority)
            .collect();
        behind.into_iter().for_each(|priority| self.send_heartbeat(now, priority, false));
    }

    /// On a leader, handles the reply to the append that `stamp` identifies. With `Matched`, the follower has
    /// stored the entries. With `Mismatch`, the logs differ at `previous`, and the leader continues with an
    /// earlier entry; `hint` is the follower's last entry that can still match.
    pub(super) fn on_append_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        stamp: MessageStamp,
        outcome: AppendOutcome,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        // A reply to a message of an earlier term does not confirm the leadership in the current term (R9).
        if outcome == AppendOutcome::StaleTerm {
            return;
        }

        // A commit index that all followers should learn soon, because their clients wait for it.
        let announced = leader.announced_commit;
        let Some(follower) = leader.follower(from) else { return };
        follower.record_reply(now, stamp);
        if !follower.is_from_current_connection(stamp) {
            // The reply is outdated: the follower may have restarted since then, with a shorter log.
            return;
        }

        match outcome {
            // No acknowledgement: a follower that may commit by itself reports what is on its disk (R35).
            AppendOutcome::Matched(index) if stamp.is_copy => {
                follower.delegation.reported = follower.delegation.reported.max((stamp.round, index));
            }
            AppendOutcome::Matched(index) => {
                assert!(
                    index <= self.log.last().index,
                    "node {} acknowledged entry {}, which is not in the log (S19)",
                    from.0,
                    index.0
                );

                let is_new = index > follower.matched;
                follower.record_match(now, index, &self.config);
                let lacks_commit = follower.lacks_commit(announced);
                if is_new {
                    follower.record_append_latency(now - stamp.sent);
                    self.promote_if_faster(now, from);
                }

                if lacks_commit {
                    // A follower only learns commit indexes up to the last entry that it has acknowledged. So
                    // the earlier announcement did not tell it that these entries are committed.
                    self.announce_commit(now);
                }
            }
            AppendOutcome::Mismatch { previous, hint } => {
                // Outdated rejections are ignored (R3). A rejection must fit the follower's state, answer an
                // append that was sent since the last reset, and concern an entry that is not acknowledged.
                let is_relevant = match follower.state {
                    ProgressState::Probe => previous.next() == follower.next,
                    ProgressState::Replicate => true,
                    ProgressState::Snapshot(_) => false,
                };
                if is_relevant && follower.is_after_reset(stamp) && previous > follower.matched {
                    // Without the entries at `hint` in memory, the leader cannot compare terms. It then
                    // guesses an index before its memory, further back with each rejection.
                    let guess_max = hint.index.0.min(self.log.start().index.0.saturating_sub(1));
                    let guess = Index(guess_max.saturating_sub(follower.probe_step()));
                    let found = self.log.find_conflict_by_term(hint.index, hint.term);
                    let last_match = found.map_or(guess, |position| position.index);
                    // Go back by at least one entry, even if the hint is wrong, so that the search ends.
                    follower.move_back(now, last_match.min(previous.previous()), found.is_none());
                }
            }
            AppendOutcome::StaleTerm => unreachable!("returned above"),
        }
    }

    /// Records that the follower has replied. This confirms reads, extends the lease and keeps the leader
    /// from stepping down (R7), but does not acknowledge any entries.
    pub(super) fn on_heartbeat_reply(&mut self, now: Instant, from: NodeId, stamp: MessageStamp) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(follower) = leader.follower(from)
        {
            follower.record_reply(now, stamp);
            follower.heartbeat_latency = now - stamp.sent;
        }
    }

    /// On a follower, handles an append of the leader `from`. If the log contains the entry at `previous`,
    /// adds the new entries and advances the commit index. Otherwise the reply tells the leader where the
    /// logs can match. The reply repeats `stamp`, and is sent when the entries are on disk.
    pub(super) fn on_append(
        &mut self,
        from: NodeId,
        stamp: MessageStamp,
        previous: Position,
        entries: Vec<Entry>,
        commit: Index,
    ) {
        // The first append after a start shows which entries an earlier process of this node can have
        // applied.
        self.note_first_append(previous, &entries, commit);

        let outcome = if previous.index < self.log.start().index {
            // `previous` was discarded after it was committed, so the logs match there (R4).
            AppendOutcome::Matched(self.commit)
        } else if self.log.position(previous.index) == Some(previous) {
            let Splice { matched_to, changed_from } = self.log.splice(previous.index, entries, self.commit);
            if let Some(first) = changed_from {
                self.update_memberships(first);
            }
            // Entries after `matched_to` may conflict with the leader's (S13).
            self.commit_to(commit.min(matched_to));
            AppendOutcome::Matched(matched_to)
        } else {
            assert!(
                previous.index > self.commit,
                "the leader's entry {} differs from the committed one (S6)",
                previous.index.0
            );
            // If no entry in memory can match, the logs match at the last discarded entry, because discarded
            // entries are committed.
            let hint = self.log.find_conflict_by_term(previous.index, previous.term);
            AppendOutcome::Mismatch { previous: previous.index, hint: hint.unwrap_or(self.log.start()) }
        };

        // One acknowledgement is enough for several appends.
        self.drop_superseded_replies(from, outcome);
        self.send_reply(from, Message::AppendReply { stamp, outcome });
    }

    /// Drops unsent acknowledgements that `outcome` includes: one reply is enough for several appends.
    fn drop_superseded_replies(&mut self, to: NodeId, outcome: AppendOutcome) {
        let AppendOutcome::Matched(index) = outcome else { return };
        let term = self.hard_state.term;
        self.send_after_write.retain(|envelope| match &envelope.message {
            Message::AppendReply { outcome: AppendOutcome::Matched(earlier), .. } => {
                envelope.to != to || envelope.term != term || *earlier > index
            }
            _ => true,
        });
    }

    /// Handles a heartbeat: advances the commit index, and replies if the leader has asked for a reply.
    pub(super) fn on_heartbeat(&mut self, from: NodeId, stamp: MessageStamp, commit: Index, reply: bool) {
        // The leader only sends commit indexes up to entries that this node had. If the log is shorter now,
        // this node has lost entries, and the remaining ones may differ from the leader's. Do not commit them
        // (R4).
        if commit <= self.log.last().index {
            self.commit_to(commit);
        }
        let reply = reply && self.send_now.len() + self.send_after_write.len() < UNSENT_MAX;
        if reply && (stamp.is_copy || self.is_low_latency) && self.is_vote_stored() {
            // The reply only confirms the term, so it does not wait for entries that are being written. If it
            // overtakes their acknowledgement, the leader must not conclude that they were lost.
            let is_copy = stamp.is_copy || self.log.has_pending_writes() || !self.send_after_write.is_empty();
            self.send(from, Message::HeartbeatReply { stamp: MessageStamp { is_copy, ..stamp } });
            self.report_durable(stamp, commit);
        } else if reply {
            self.send_reply(from, Message::HeartbeatReply { stamp });
        }
    }
}
