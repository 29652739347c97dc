//! What the leader knows about one follower, as in etcd's `tracker` package.
//!
//! [`ProgressState`] says how the leader brings the follower's log up to date (R3). Separate fields say
//! whether the follower replies: which reply is expected, until when, and how many were missed in a row.
//!
//! # Acknowledgements are valid for one connection
//!
//! `matched` counts towards a majority, so these entries must be on the follower's disk (S19). But a follower
//! can lose an acknowledged entry: if the last record of its log is damaged, it cannot distinguish this from
//! a write that a power failure interrupted, and removes the record when it restarts. Every restart closes
//! the connection. Therefore a new connection resets `matched` to 0 ([`Progress::connection_reset`]), and the
//! leader immediately sends an append, which may be empty. If the follower still has its log, it accepts, and
//! the cost is one small message. Otherwise it rejects the append, and the leader sends the missing entries.
//! Replies to messages of an earlier connection do not change `matched`. The commit index never decreases.
//!
//! # Slow networks
//!
//! A late reply does not mean that the message is lost. In a slow network it is still in a buffer, and
//! resending it would make the delay longer. Therefore, with [`Transport::Stream`], the leader resends
//! appends and snapshot chunks only if the connection was interrupted, or if the follower has replied to a
//! message that was sent later. Until then it sends heartbeats that need a reply. A connection delivers
//! messages in order, so such a reply proves that the earlier message is lost. Replies to heartbeats that
//! were copied to another connection prove nothing.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};

use super::config::{Config, Transport};
use super::effects::StoredData;
use super::follower_commit::Delegation;
use super::log::Log;
use super::membership::Member;
use super::message::MessageStamp;
use super::types::{Index, NodeId, Position, Round, SnapshotId};

/// The timeout for a resent snapshot chunk doubles at most this many times.
const DOUBLINGS_MAX: u32 = 4;

/// A reply is late after this many times the usual round-trip time.
const RETRY_FACTOR: u64 = 3;

/// After this many missed replies, the timeout doubles with each further one: the follower is probably down.
const MISSES_BEFORE_BACKOFF: u32 = 2;

/// The replication state of one follower.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) id: NodeId,
    /// The entry that added this member. A node that was removed and added again is a new member with the
    /// same id (R18).
    pub(super) since: Index,
    /// Whether the follower can become leader.
    pub(super) is_voter: bool,
    /// Set when the follower was removed from the cluster.
    pub(super) removal: Option<Removal>,
    /// The follower's log matches the leader's up to this index, on disk. 0: the follower has not accepted an
    /// append on this connection in this term. It decreases only when the connection changes.
    pub(super) matched: Index,
    /// The next entry to send. Always greater than `matched`.
    pub(super) next: Index,
    /// Appends without acknowledgement, oldest first.
    inflight: VecDeque<Inflight>,
    /// A limit for their size beside that in [`Config`]. It follows the free memory.
    pub(super) inflight_bytes_max: usize,
    pub(super) state: ProgressState,
    /// How many appends in a row the follower has rejected because the logs did not match.
    rejections: u32,
    /// The data that is being read from disk for this follower. One read at a time.
    pub(super) pending_read: Option<StoredData>,
    /// The highest commit index sent to the follower.
    pub(super) commit_sent: Index,
    /// The last message that needs a reply.
    pub(super) reply_requested: MessageStamp,
    /// The latest message of this term that the follower replied to.
    pub(super) last_acked: Option<MessageStamp>,
    /// The send time of the latest message that the follower replied to, excluding copies on other
    /// connections. All messages sent earlier on this connection have arrived or are lost.
    delivered_until: Instant,
    /// When the last message was sent.
    pub(super) sent_at: Instant,
    /// When the last reply arrived; initially the time of the election (R7).
    pub(super) last_reply_at: Instant,
    /// When the connection was last closed or established in this term.
    connection_changed_at: Option<Instant>,
    /// When the expected reply is late. `None`: no reply is expected.
    pub(super) reply_deadline: Option<Instant>,
    /// How many replies in a row did not arrive in time.
    pub(super) missed_replies: u32,
    /// When the in-flight messages were last discarded. Rejections of earlier messages are ignored; otherwise
    /// each of them would cause the same entries to be sent again (R3).
    reset_at: Instant,
    /// Average round-trip time of the last eight replies or so.
    round_trip: Span,
    /// Average time to store entries, including the round trip. `None`: the follower has not stored any.
    pub(super) append_latency: Option<Span>,
    /// The latest read index that the follower has got. Its reads wait until it has applied this entry.
    pub(super) read_index: Index,
    pub(super) delegation: Delegation,
    /// The round of the last heartbeat that needs a reply.
    pub(super) round_requested: Round,
    /// When the follower last got an append.
    pub(super) batch_at: Instant,
    /// The round-trip time of the last heartbeat.
    pub(super) heartbeat_latency: Span,
}

/// A removed follower receives messages until it knows about its removal, but only for a limited time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Removal {
    /// The entry that removed the follower.
    pub(super) index: Index,
    /// After this time, the follower gets no more messages, even if it does not know about its removal.
    pub(super) until: Instant,
}

/// An append without acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Inflight {
    /// The last entry that the follower has if it accepts the append.
    last: Index,
    /// The size of the entries.
    bytes: usize,
    sent_at: Instant,
}

/// How the leader brings a follower's log up to date. The states are those of etcd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProgressState {
    /// The leader does not know where the logs match. It sends one append at a time.
    Probe,
    /// The logs match up to `matched`. The leader sends appends without waiting for replies.
    Replicate,
    /// The follower needs entries that the leader has discarded, and receives a snapshot instead.
    Snapshot(SnapshotTransfer),
}

/// A snapshot transfer, one chunk at a time. It continues with the same snapshot when the leader takes a
/// newer one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SnapshotTransfer {
    pub(super) id: SnapshotId,
    /// The offset of the next chunk. The follower has stored everything before it.
    pub(super) offset: u64,
    /// The highest value of `offset` so far. Only a higher offset is progress and resets `repeats`, because a
    /// follower with a full disk can start over several times.
    offset_max: u64,
    /// When the chunk at `offset` was last sent, or `None` if it must be sent.
    sent_at: Option<Instant>,
    /// When a reply to a later message arrived. The chunk is lost, or the follower has received it and is
    /// still storing it.
    later_reply_at: Option<Instant>,
    /// How often chunks were resent without progress. The timeout doubles each time, because the follower
    /// replies to the last chunk only after it has loaded the whole snapshot.
    repeats: u32,
}

impl SnapshotTransfer {
    /// A transfer of this snapshot from its beginning.
    fn new(id: SnapshotId) -> SnapshotTransfer {
        SnapshotTransfer { id, offset: 0, offset_max: 0, sent_at: None, later_reply_at: None, repeats: 0 }
    }

    /// Records that the chunk at `offset` was sent.
    pub(super) fn record_sent(&mut self, now: Instant) {
        (self.sent_at, self.later_reply_at) = (Some(now), None);
    }

    /// Handles a reply to the chunk that was sent at `chunk_sent_at`. The next chunk that the follower needs
    /// starts at `offset`.
    fn record_reply(&mut self, now: Instant, chunk_sent_at: Instant, offset: u64) {
        if offset > self.offset {
            self.offset = offset.min(self.id.bytes);
            self.sent_at = None;
            if self.offset > self.offset_max {
                (self.offset_max, self.repeats) = (self.offset, 0);
            }
        } else if self.sent_at.is_some_and(|last_sent_at| last_sent_at <= chunk_sent_at) {
            // The follower needs the same chunk again, or an earlier chunk; it is resent after a timeout. A
            // chunk that was sent twice gets two replies. Only the reply to the latest copy counts, because
            // otherwise every following chunk would be sent twice.
            self.offset = offset;
            self.later_reply_at.get_or_insert(now);
        }
    }
}

/// A snapshot transfer starts over when the follower has not replied for this many election timeouts. The
/// leader can then delete the old snapshot.
const TRANSFER_ELECTION_TIMEOUTS: u64 = 60;

/// Maximum number of unacknowledged appends with entries read from disk. Unlike appends with new entries,
/// these are usually large, so a few are enough to keep the connection busy.
const READ_BACK_INFLIGHT_MAX: usize = 4;

impl Progress {
    /// What a leader knows about a follower at its election, or when the member is added: nothing. So the
    /// leader first probes whether the logs match before `next`, the first entry to send. The timeouts begin
    /// `now`, as if the follower had just replied.
    pub(super) fn new(member: &Member, next: Index, now: Instant) -> Progress {
        Progress {
            id: member.id,
            since: member.since,
            is_voter: !member.role.is_learner(),
            removal: None,
            matched: Index(0),
            next,
            inflight: VecDeque::new(),
            inflight_bytes_max: usize::MAX,
            state: ProgressState::Probe,
            rejections: 0,
            pending_read: None,
            commit_sent: Index(0),
            reply_requested: MessageStamp::default(),
            last_acked: None,
            delivered_until: Instant(0),
            sent_at: now,
            last_reply_at: now,
            connection_changed_at: None,
            reply_deadline: None,
            missed_replies: 0,
            reset_at: now,
            round_trip: Span(0),
            append_latency: None,
            read_index: Index(0),
            delegation: Delegation::default(),
            round_requested: Round(0),
            batch_at: now,
            heartbeat_latency: Span(0),
        }
    }

    /// Whether the follower could apply more entries if it knew this commit index.
    pub(super) fn lacks_commit(&self, commit: Index) -> bool {
        self.commit_sent < commit.min(self.matched)
    }

    /// Whether clients of the follower wait for entries that were not sent to it.
    pub(super) fn clients_need_entries(&self) -> bool {
        self.next <= self.read_index.max(self.delegation.wanted)
    }

    /// Whether an append has not been acknowledged within the batch interval.
    pub(super) fn is_late(&self, now: Instant, config: &Config) -> bool {
        self.oldest_append_at().is_some_and(|at| at + config.batch_interval() <= now)
    }

    /// When the oldest append without an acknowledgement was sent.
    pub(super) fn oldest_append_at(&self) -> Option<Instant> {
        self.inflight.front().map(|oldest| oldest.sent_at)
    }

    /// Whether the follower acknowledges appends within a heartbeat interval, and lacks at most one.
    pub(super) fn keeps_up(&self, now: Instant, log: &Log, config: &Config) -> bool {
        self.state == ProgressState::Replicate
            && self.oldest_append_at().is_none_or(|at| now < at + config.heartbeat)
            && self.next > log.start().index
            && log.fits_one_append(self.next, config.append_bytes_max)
    }

    /// Whether reads on the follower wait for entries that it has, but does not know to be committed.
    pub(super) fn reads_need_commit(&self) -> bool {
        self.lacks_commit(self.read_index)
    }

    /// Whether the leader still sends messages to this follower. A removed follower receives them until the
    /// commit index that includes its removal was sent, or the time limit has passed.
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.removal.is_none_or(|removal| self.commit_sent < removal.index && now < removal.until)
    }

    /// Whether another append can be sent before the next acknowledgement.
    pub(super) fn can_send_append(&self, config: &Config) -> bool {
        self.has_window(config.inflight_max, config)
    }

    /// Whether the follower has as many bytes to acknowledge as it may have.
    pub(super) fn has_backlog(&self, config: &Config) -> bool {
        self.inflight_bytes() >= config.inflight_bytes_max.min(self.inflight_bytes_max)
    }

    /// Whether the limits allow another append, with at most `appends_max` in flight.
    fn has_window(&self, appends_max: usize, config: &Config) -> bool {
        match self.state {
            ProgressState::Probe => self.inflight.is_empty(),
            ProgressState::Replicate => self.inflight.len() < appends_max && !self.has_backlog(config),
            ProgressState::Snapshot(_) => false,
        }
    }

    fn inflight_bytes(&self) -> usize {
        self.inflight.iter().map(|append| append.bytes).sum()
    }

    /// Whether the follower has not accepted an append on this connection in this term.
    pub(super) fn needs_first_append(&self) -> bool {
        self.matched == Index(0) && !self.is_receiving_snapshot()
    }

    pub(super) fn is_receiving_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot(_))
    }

    /// The data to read from disk for this follower, if it can receive more and no read is in progress.
    pub(super) fn next_storage_read(&self, config: &Config) -> Option<StoredData> {
        if self.pending_read.is_some() {
            return None;
        }
        match self.state {
            ProgressState::Snapshot(transfer) => {
                transfer.sent_at.is_none().then_some(StoredData::SnapshotChunk(transfer.id, transfer.offset))
            }
            _ => self.has_window(READ_BACK_INFLIGHT_MAX, config).then_some(StoredData::Entries(self.next)),
        }
    }

    /// Starts to send a snapshot, because the log does not reach back far enough.
    pub(super) fn start_snapshot(&mut self, id: SnapshotId) {
        self.restart_probe();
        self.rejections = 0;
        self.state = ProgressState::Snapshot(SnapshotTransfer::new(id));
    }

    /// The snapshot that the leader must keep for this follower, because the follower has received part of
    /// it.
    pub(super) fn pinned_snapshot(&self) -> Option<SnapshotId> {
        match self.state {
            ProgressState::Snapshot(transfer) if transfer.offset > 0 => Some(transfer.id),
            _ => None,
        }
    }

    /// Replaces the snapshot by a newer one if no chunk was sent yet.
    pub(super) fn use_newest_snapshot(&mut self, newest: SnapshotId) {
        if let ProgressState::Snapshot(transfer) = self.state
            && (transfer.offset, transfer.sent_at) == (0, None)
            && transfer.id != newest
        {
            self.start_snapshot(newest);
        }
    }

    /// Records that an append was sent, with entries up to `last`.
    pub(super) fn record_append(&mut self, now: Instant, last: Index, bytes: usize) {
        self.inflight.push_back(Inflight { last, bytes, sent_at: now });
        if self.state == ProgressState::Replicate {
            self.next = last.next();
        }
    }

    /// Records that a message was sent that needs a reply. Starts the timeout, unless an earlier message is
    /// still waiting for its reply.
    pub(super) fn expect_reply(&mut self, stamp: MessageStamp, config: &Config) {
        self.reply_requested = stamp;
        self.reply_deadline.get_or_insert(stamp.sent + self.reply_timeout(config));
    }

    /// How long to wait for a reply: a multiple of the usual round-trip time, longer after missed replies. At
    /// most a third of the election timeout, so that the leader can still contact other followers before it
    /// must step down (R7).
    fn reply_timeout(&self, config: &Config) -> Span {
        let usual = self.round_trip.times(RETRY_FACTOR).max(config.reply_timeout_min);
        let longest = config.election_timeout.divided(3);
        let doublings = self.missed_replies.saturating_sub(MISSES_BEFORE_BACKOFF).min(16);
        usual.times(1 << doublings).min(longest)
    }

    /// Handles a reply to any message of this term.
    pub(super) fn record_reply(&mut self, now: Instant, stamp: MessageStamp) {
        self.last_reply_at = now;
        self.missed_replies = 0;
        let delay = now - stamp.sent;
        self.round_trip = match self.round_trip {
            Span(0) => delay,
            usual => moving_average(usual, delay),
        };
        let latest = self.last_acked.unwrap_or_default();
        // Both fields only increase at the leader, so their maxima belong to the same message.
        let (round, sent) = (latest.round.max(stamp.round), latest.sent.max(stamp.sent));
        self.last_acked = Some(MessageStamp { round, sent, is_copy: false });
        if !stamp.is_copy {
            self.record_delivery(now, stamp);
        }
        self.clear_deadline_if_done();
    }

    /// Handles a reply to a message on the connection that carries the appends. Everything that was sent
    /// earlier on this connection has arrived or is lost.
    fn record_delivery(&mut self, now: Instant, stamp: MessageStamp) {
        self.delivered_until = self.delivered_until.max(stamp.sent);
        if let ProgressState::Snapshot(transfer) = &mut self.state
            && transfer.sent_at.is_some_and(|at| at < stamp.sent)
        {
            transfer.later_reply_at.get_or_insert(now);
        }
    }

    /// Handles a reply which confirms that the follower's log matches the leader's up to `index`.
    pub(super) fn record_match(&mut self, now: Instant, index: Index, config: &Config) {
        self.matched = self.matched.max(index);
        self.rejections = 0;
        self.next = self.next.max(self.matched.next());
        match self.state {
            // A snapshot transfer continues until the follower has all entries that the snapshot includes.
            ProgressState::Snapshot(transfer) if index < transfer.id.last.index => {}
            // Nothing is in flight. If `next` stayed further ahead, an idle leader would never learn that the
            // follower has the entries in between, and so would not let it commit them.
            ProgressState::Snapshot(_) => {
                (self.state, self.next) = (ProgressState::Replicate, self.matched.next());
            }
            ProgressState::Probe | ProgressState::Replicate => self.state = ProgressState::Replicate,
        }
        while self.inflight.pop_front_if(|append| append.last <= index).is_some() {}
        // The follower works, so replies that are still expected get the full time again.
        self.reply_deadline = self.reply_deadline.map(|_| now + self.reply_timeout(config));
        self.clear_deadline_if_done();
    }

    /// Updates the average time to store entries. The leader compares it between followers, and gives a much
    /// faster follower a higher priority (see `batching`).
    pub(super) fn record_append_latency(&mut self, delay: Span) {
        self.append_latency = Some(self.append_latency.map_or(delay, |usual| moving_average(usual, delay)));
    }

    /// Whether a rejected append was sent after the last reset. If not, the rejection is outdated.
    pub(super) fn is_after_reset(&self, rejected: MessageStamp) -> bool {
        rejected.sent >= self.reset_at
    }

    /// Whether to send the next append without entries, because the follower will probably not accept it.
    /// This applies to a new connection, because the follower may have restarted with a shorter log, and
    /// after two rejections in a row, because there may be more. After a single rejection, its hint usually
    /// shows where the logs match.
    pub(super) fn needs_empty_append(&self) -> bool {
        let is_new_connection = self.connection_changed_at.is_some() && self.matched == Index(0);
        match self.rejections {
            0 => is_new_connection && self.state == ProgressState::Probe,
            1 => false,
            _ => true,
        }
    }

    /// If the hint of a rejection is before the entries that the leader has in memory, it cannot compare
    /// their terms. So it guesses that the logs match this many entries before the hint. About doubles with
    /// each rejection, up to a limit that keeps the shift from overflowing.
    pub(super) fn probe_step(&self) -> u64 {
        (1 << self.rejections.min(32)) - 1
    }

    /// Handles a rejected append. The logs can match at `hint` or earlier. If `hint` is only a guess, the
    /// next append has no entries, as after two rejections.
    pub(super) fn move_back(&mut self, now: Instant, hint: Index, is_guess: bool) {
        self.rejections = self.rejections.saturating_add(1);
        if is_guess {
            self.rejections = self.rejections.max(2);
        }
        self.reset_at = now;
        self.restart_probe();
        self.next = hint.next().max(self.matched.next());
    }

    /// Handles a reply to a snapshot chunk. The next chunk that the follower needs starts at `offset`.
    pub(super) fn chunk_stored(&mut self, now: Instant, stamp: MessageStamp, last: Position, offset: u64) {
        if let ProgressState::Snapshot(transfer) = &mut self.state
            && transfer.id.last == last
        {
            transfer.record_reply(now, stamp.sent, offset);
            self.clear_deadline_if_done();
        }
    }

    /// Called on a leader when the reply of this follower is late. Prepares to resend the unacknowledged
    /// appends or the snapshot chunk. If they may still arrive, only waits longer, because resending would
    /// add to the delay on a slow network.
    pub(super) fn resend_after_timeout(&mut self, now: Instant, config: &Config) {
        self.missed_replies = self.missed_replies.saturating_add(1);
        let reply_timeout = self.reply_timeout(config);

        // The leader must keep a snapshot that a follower has received in part (see `pinned_snapshot`). After
        // a long silence, the transfer starts over, so that the leader can delete that snapshot.
        if now - self.last_reply_at >= config.election_timeout.times(TRANSFER_ELECTION_TIMEOUTS)
            && let ProgressState::Snapshot(transfer) = &mut self.state
            && transfer.offset > 0
        {
            *transfer = SnapshotTransfer::new(transfer.id);
        }

        if self.may_still_arrive(now, reply_timeout, config) {
            self.reply_deadline = Some(now + reply_timeout);
            return;
        }

        // The messages count as lost. Rejections of messages from before `reset_at` are ignored (R3), and
        // each repeat of a chunk gives the follower more time to store it.
        self.reset_at = now;
        if let ProgressState::Snapshot(transfer) = &mut self.state
            && transfer.sent_at.is_some()
        {
            transfer.repeats = transfer.repeats.saturating_add(1);
        }
        self.resend_inflight();
    }

    /// Whether unacknowledged appends or snapshot chunks may still arrive, or the follower may still be
    /// storing them. The module documentation explains why they are not resent then.
    fn may_still_arrive(&self, now: Instant, reply_timeout: Span, config: &Config) -> bool {
        if let ProgressState::Snapshot(transfer) = self.state {
            // After a reply to a later message, the chunk is lost or is still being stored.
            let storing_time = reply_timeout.times(1 << transfer.repeats.min(DOUBLINGS_MAX));
            return transfer.sent_at.is_some()
                && transfer.later_reply_at.is_none_or(|at| now < at + storing_time);
        }
        config.transport == Transport::Stream
            && self.inflight.front().is_some_and(|oldest| self.delivered_until <= oldest.sent_at)
    }

    /// Whether heartbeats must request a reply in order to find out whether messages were lost, or whether
    /// the follower still works.
    pub(super) fn needs_heartbeat_reply(&self, now: Instant, config: &Config) -> bool {
        let is_silent = now - self.last_reply_at >= config.election_timeout;
        match self.state {
            ProgressState::Snapshot(transfer) => transfer.sent_at.is_some(),
            _ => config.transport == Transport::Stream && (is_silent || !self.inflight.is_empty()),
        }
    }

    /// Handles a closed or new connection: in-flight messages are lost, and the follower may have restarted
    /// with a shorter log.
    pub(super) fn connection_reset(&mut self, now: Instant) {
        self.connection_changed_at = Some(now);
        self.reset_at = now;
        self.rejections = 0;
        self.resend_inflight();
        self.matched = Index(0);
    }

    /// Whether a message was sent on the current connection.
    pub(super) fn is_from_current_connection(&self, stamp: MessageStamp) -> bool {
        // `>=` and not `>`: the first append on a new connection is usually sent in the same turn, and so at
        // the same time, as the connection is established.
        self.connection_changed_at.is_none_or(|at| stamp.sent >= at)
    }

    /// Whether the follower has replied on this connection in this term, and no reply is late. Leadership is
    /// only transferred to such a follower.
    pub(super) fn is_connected(&self) -> bool {
        // `>` and not `>=`: a reply that arrived before the connection was established must not count, even
        // if the clock has not advanced since.
        let is_current = |stamp: MessageStamp| self.connection_changed_at.is_none_or(|at| stamp.sent > at);
        self.missed_replies == 0 && self.last_acked.is_some_and(is_current)
    }

    /// Whether the follower is connected and has replied recently. Membership changes that promote a learner
    /// or change the voters only rely on such followers.
    pub(super) fn is_responsive(&self, now: Instant, config: &Config) -> bool {
        // With `Replication::All`, a working follower replies to at least every second heartbeat. The third
        // interval allows for delays.
        self.is_connected() && now - self.last_reply_at < config.heartbeat.times(3)
    }

    /// Prepares to send the in-flight messages again, because they are lost.
    fn resend_inflight(&mut self) {
        if let ProgressState::Snapshot(transfer) = &mut self.state {
            transfer.sent_at = None;
            self.reply_deadline = None;
            return;
        }
        let next = self.next;
        self.restart_probe();
        // If nothing has matched yet, `next` is a guess that was not rejected, so keep it.
        self.next = if self.matched == Index(0) { next } else { self.matched.next() };
    }

    /// Returns to the `Probe` state, and forgets the appends in flight.
    fn restart_probe(&mut self) {
        self.inflight.clear();
        self.state = ProgressState::Probe;
        self.reply_deadline = None;
    }

    /// Clears the reply deadline if no reply is outstanding.
    fn clear_deadline_if_done(&mut self) {
        let is_acked = self.last_acked.is_some_and(|stamp| stamp.sent >= self.reply_requested.sent);
        // A reply to a later heartbeat does not acknowledge the chunk.
        let awaits_chunk_reply =
            matches!(self.state, ProgressState::Snapshot(transfer) if transfer.sent_at.is_some());
        if self.inflight.is_empty() && is_acked && !awaits_chunk_reply {
            self.reply_deadline = None;
        }
    }

    /// Checks the invariants (S20), and the limit of unacknowledged bytes, which the last append may exceed
    /// (B2).
    pub(super) fn assert_valid(&self, config: &Config) {
        if config.transport == Transport::Stream {
            let last = self.inflight.back().map_or(0, |append| append.bytes);
            let others = self.inflight_bytes() - last;
            assert!(others < config.inflight_bytes_max, "too many unacknowledged bytes (B2): {self:?}");
        }
        assert!(self.matched < self.next, "match < next (S20): {self:?}");
        assert!(
            self.inflight.is_empty() || self.reply_deadline.is_some(),
            "an unacknowledged append needs a reply deadline: {self:?}"
        );
    }
}

/// Average with a weight of 1/8 for the new value.
fn moving_average(average: Span, value: Span) -> Span {
    Span((average.0 * 7 + value.0) / 8)
}

#[cfg(test)]
mod tests {
    use super::super::membership::MemberRole;
    use super::super::types::Term;
    use super::*;

    const HEARTBEAT: Span = Span::milliseconds(100);

    fn config() -> Config {
        Config { transport: Transport::Stream, ..Config::new(NodeId(0), vec![NodeId(0), NodeId(1)]) }
    }

    fn snapshot(index: u64) -> SnapshotId {
        SnapshotId { last: Position { term: Term(1), index: Index(index) }, bytes: 1_000, digest: index }
    }

    fn stamp(sent: u64) -> MessageStamp {
        MessageStamp { sent: Instant(sent), ..MessageStamp::default() }
    }

    /// A follower in the snapshot state. The first chunk has 100 bytes and is sent at time 10.
    fn follower_with_snapshot() -> Progress {
        let member = Member { id: NodeId(1), since: Index(0), role: MemberRole::Voter, note: "".into() };
        let mut follower = Progress::new(&member, Index(9), Instant(0));
        follower.start_snapshot(snapshot(7));
        send_chunk(&mut follower, 10);
        follower
    }

    fn send_chunk(follower: &mut Progress, at: u64) {
        let ProgressState::Snapshot(transfer) = &mut follower.state else { panic!("{follower:?}") };
        transfer.record_sent(Instant(at));
        follower.expect_reply(stamp(at), &config());
    }

    fn reply_to_chunk(follower: &mut Progress, now: u64, chunk_sent_at: u64, offset: u64) {
        follower.record_reply(Instant(now), stamp(chunk_sent_at));
        follower.chunk_stored(Instant(now), stamp(chunk_sent_at), snapshot(7).last, offset);
    }

    /// The offset of the snapshot chunk that the leader wants to send now.
    fn next_chunk(follower: &Progress) -> Option<u64> {
        match follower.next_storage_read(&config()) {
            Some(StoredData::SnapshotChunk(_, offset)) => Some(offset),
            _ => None,
        }
    }

    #[test]
    fn a_duplicate_reply_does_not_advance_the_transfer_twice() {
        let mut follower = follower_with_snapshot();
        reply_to_chunk(&mut follower, 20, 10, 100);
        assert_eq!(next_chunk(&follower), Some(100));
        send_chunk(&mut follower, 21);
        reply_to_chunk(&mut follower, 22, 10, 100);
        assert_eq!(next_chunk(&follower), None, "the chunk at 100 is in flight");
        reply_to_chunk(&mut follower, 30, 21, 200);
        assert_eq!(next_chunk(&follower), Some(200));
    }

    #[test]
    fn a_chunk_is_resent_only_when_it_must_be_lost() {
        let (mut follower, config) = (follower_with_snapshot(), config());
        for late in 1..100 {
            follower.resend_after_timeout(Instant(10) + HEARTBEAT.times(late), &config);
        }
        assert_eq!(next_chunk(&follower), None, "the link may be slow");
        let answer = Instant(10) + HEARTBEAT.times(100);
        follower.record_reply(answer, stamp(answer.0 - 1));
        follower.resend_after_timeout(answer + Span(1), &config);
        assert_eq!(next_chunk(&follower), None, "the follower may still be writing the chunk to disk");
        follower.resend_after_timeout(answer + config.election_timeout, &config);
        assert_eq!(next_chunk(&follower), Some(0));
    }

    #[test]
    fn a_transfer_resumes_on_a_new_connection_despite_a_newer_snapshot() {
        let mut follower = follower_with_snapshot();
        follower.use_newest_snapshot(snapshot(8));
        assert_eq!(follower.pinned_snapshot(), None);
        reply_to_chunk(&mut follower, 20, 10, 100);
        send_chunk(&mut follower, 21);
        follower.connection_reset(Instant(30));
        follower.use_newest_snapshot(snapshot(8));
        assert_eq!((next_chunk(&follower), follower.pinned_snapshot()), (Some(100), Some(snapshot(7))));
    }

    #[test]
    fn the_entries_after_a_snapshot_follow_even_if_they_were_sent_before() {
        let mut follower = follower_with_snapshot();
        follower.record_match(Instant(20), Index(7), &config());
        assert_eq!((follower.state, follower.next), (ProgressState::Replicate, Index(8)));
    }

    #[test]
    fn a_transfer_that_has_not_started_uses_the_newest_snapshot() {
        let mut follower = follower_with_snapshot();
        follower.connection_reset(Instant(30));
        follower.use_newest_snapshot(snapshot(8));
        assert_eq!(follower.next_storage_read(&config()), Some(StoredData::SnapshotChunk(snapshot(8), 0)));
    }

    /// Several connections in a row must not cause the same entries to be sent several times.
    #[test]
    fn a_new_connection_begins_with_an_empty_append() {
        let member = Member { id: NodeId(1), since: Index(0), role: MemberRole::Voter, note: "".into() };
        let mut follower = Progress::new(&member, Index(9), Instant(0));
        assert!(!follower.needs_empty_append(), "after an election, the logs usually match");
        follower.connection_reset(Instant(5));
        assert!(follower.needs_empty_append());
        follower.record_match(Instant(6), Index(0), &config());
        assert!(!follower.needs_empty_append(), "even if the follower has no entries");
    }
}
