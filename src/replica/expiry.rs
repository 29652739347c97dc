//! What happens because time passes: keys expire, and pending entries of streams become idle.
//!
//! The clock of the store only advances with log entries, so the leader proposes one at these times. Until it
//! is applied, a key is *overdue*: its time has passed, but not in the store. A read must not return such a
//! key. It must not find the key missing either, because an earlier entry that is not committed yet may renew
//! it. So a read that has looked at an overdue key is executed again after that entry. Other reads do not
//! wait.

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::Batch;
use quorate_raft::{Index, ReadId};
use quorate_store::{ClusterTime, Rule};

use crate::Replica;
use crate::delays::Backlog;
use crate::leadership::Proposal;
use crate::reads::PendingRead;

/// Keys that expire within this many milliseconds of each other share a log entry, unless a read waits.
const INTERVAL_MS: u64 = 10;

/// If a follower gets no entry for this many milliseconds, the leader executes its reads of overdue keys.
const PATIENCE_MS: u64 = 50;

/// The search for the next claim pauses for a millisecond for each this many groups and entries in it.
const VISITS_PER_MS: u64 = 25;

/// The state of a replica that concerns expiry.
#[derive(Debug, Default)]
pub struct ExpiryState {
    /// Whether full disks keep the leader from committing entries. Then its reads take overdue keys for
    /// missing, instead of waiting.
    pub is_log_full: bool,
    /// The latest cluster time that the leader has sent with a read index.
    pub leader_time: ClusterTime,
    /// The reads that have found overdue keys.
    reads: Vec<ReadId>,
    /// The last applied entry when the first of them began to wait, and when they are repeated without a new
    /// entry.
    pub awaited: Option<(Index, Instant)>,
    /// When a follower last got a read index.
    pub(super) follower_read_at: ClusterTime,
    /// When a waiting client can claim an entry of a stream, according to the last search.
    claim_at: Option<ClusterTime>,
    /// The last applied entry at that search, and the earliest time of the next one.
    searched: (Index, Instant),
    /// The work behind which renewals of leases may wait on this leader.
    pub(super) backlog: Option<Backlog>,
}

impl Replica {
    /// Cluster time, if this replica leads and something is overdue. A follower needs it with a read index,
    /// because its own clock is behind by the delay of a message.
    pub fn overdue_time(&self, now: Instant) -> Option<ClusterTime> {
        let time = self.clock.time(now);
        let is_overdue = || self.store.next_expiry().is_some_and(|expiry| expiry <= time);
        (self.raft.is_leader() && self.is_serving() && is_overdue()).then_some(time)
    }

    /// The time up to which keys have expired for a new read. `None` while cluster time is unknown: then any
    /// key with an expiry time may be overdue.
    pub(super) fn time_for_reads(&self, now: Instant) -> Option<ClusterTime> {
        let time = self.clock.is_known().then(|| self.clock.time(now))?;
        Some(if self.raft.is_leader() { time } else { time.max(self.expiry.leader_time) })
    }

    /// Whether a read at this time could find an overdue key. If so, the leader is going to append an entry.
    pub(super) fn has_overdue_keys(&self, time: ClusterTime) -> bool {
        self.store.clock() < time && self.store.next_expiry().is_some_and(|expiry| expiry <= time)
    }

    /// Keeps a read that has found an overdue key.
    pub(super) fn wait_for_expiry(&mut self, now: Instant, read: PendingRead) {
        let until = now + Span::milliseconds(PATIENCE_MS);
        self.expiry.awaited.get_or_insert((self.raft.status().applied, until));
        self.expiry.reads.push(read.id);
        self.pending_reads.push_back(read);
    }

    /// Lets the reads of overdue keys continue after the next entry, or after a while.
    pub(super) fn release_overdue_reads(&mut self, now: Instant) {
        let Some((index, until)) = self.expiry.awaited else { return };
        let has_entry = index != self.raft.status().applied;
        if !has_entry && now < until {
            return;
        }
        self.expiry.awaited = None;
        for read in std::mem::take(&mut self.expiry.reads) {
            if has_entry || self.raft.is_leader() {
                self.postponed_reads.push_back(read);
            } else {
                let read = self.take_read(read);
                self.pass_to_leader(now, read);
            }
        }
    }

    /// Whether reads on a follower may wait for the entries that were just applied. `expiry` was the next
    /// expiry time before them.
    pub(super) fn may_follower_await(&self, expiry: ClusterTime) -> bool {
        expiry <= self.store.clock() && expiry.0 <= self.expiry.follower_read_at.0.saturating_add(PATIENCE_MS)
    }

    /// On a leader, proposes the entries that are due because time has passed: `_claim` if a blocked client
    /// can claim an idle entry of a stream, and `_expire` if a key has expired. Only one such internal entry
    /// is unapplied at a time.
    pub(super) fn propose_expiry(&mut self, now: Now) {
        // An entry needs a timestamp, which a new leader may have to determine first.
        if !self.raft.is_leader() || !self.clock.allows_writes() || !self.is_serving() {
            return;
        }

        // The search for the time of the next claim visits consumer groups and their pending entries, so a
        // long search is followed by a long pause. `searched` records the last applied entry, and the end of
        // the pause.
        if self.next_search().is_some_and(|at| at <= now.monotonic) {
            let (claim_at, visited) = quorate_commands::next_claim(&mut self.store);
            let pause = Span::milliseconds(INTERVAL_MS.max(visited / VISITS_PER_MS));
            self.expiry.claim_at = claim_at;
            self.expiry.searched = (self.raft.status().applied, now.monotonic + pause);
        }

        let time = self.clock.time(now.monotonic);
        if self.expiry.claim_at.is_some_and(|at| at <= time) && !self.is_pending(Proposal::Internal) {
            self.propose_internal(now, &Batch::one(&["_claim"]));

            // The entry was appended. After a rejected proposal, the claim stays due.
            if self.is_pending(Proposal::Internal) {
                self.expiry.claim_at = None;
            }
        }

        // `leader_states` is what only the leader knows, such as the renewals of etcd's leases. Any proposal
        // first writes what they need into the log, so `_expire` also serves to trigger that.
        let needs_entry = self.leader_states.iter().any(|state| state.needs_entry(&self.store));
        if needs_entry || self.next_deletion().is_some_and(|expiry| expiry <= time) {
            self.propose_internal(now, &Batch::one(&["_expire"]));
        }
    }

    /// When a key expires, or old tokens of `ONCE` can be freed. A node that they have filled gets no other
    /// entries.
    fn next_deletion(&self) -> Option<ClusterTime> {
        self.store.next_expiry().into_iter().chain(self.store.tokens().next_release()).min()
    }

    /// When the leader searches for the next claim. `None` if nothing has changed since the last search.
    fn next_search(&self) -> Option<Instant> {
        let (index, at) = self.expiry.searched;
        let may_claim = self.store.blocked().may_have_groups() && self.store.version().has(Rule::TimedClaims);
        (may_claim && index != self.raft.status().applied).then_some(at)
    }

    /// When the next turn is due because time passes: a leader must propose an entry for an expired key or an
    /// idle stream entry, or reads that have found an expired key must be repeated. `has_committed`: this
    /// turn has applied entries.
    pub(super) fn expiry_deadline(&self, now: Instant, has_committed: bool) -> Option<Instant> {
        // Such reads wait for the entry that deletes the key, but only until this time.
        let reads = self.expiry.awaited.map(|(_, until)| until);
        if !self.raft.is_leader() || !self.is_serving() {
            return reads;
        }

        // The minimum delay lets keys that expire close together share an entry. The maximum keeps a distant
        // time from overflowing.
        let after = |milliseconds: u64| now + Span::milliseconds(milliseconds.clamp(INTERVAL_MS, 1 << 32));
        if !self.clock.allows_writes() {
            // A new leader must first determine cluster time. Check again after the minimum delay.
            return Some(after(0));
        }

        // If reads wait, or the last entry has left expired keys, the next entry follows without a pause.
        let expiry = self.next_deletion();
        let is_urgent = reads.is_some() || expiry.is_some_and(|expiry| expiry <= self.store.clock());
        if is_urgent && has_committed && !self.is_pending(Proposal::Internal) {
            return Some(now);
        }

        // `claim_at` is when a blocked client can claim a stream entry, and `next_search` when that time is
        // computed again. Expiry and claims are in cluster time, so they are converted to a delay.
        let next = expiry.into_iter().chain(self.expiry.claim_at).min();
        let entry = next.map(|next| after(next.0.saturating_sub(self.clock.time(now).0)));
        [entry, reads, self.next_search().map(|at| at.max(now))].into_iter().flatten().min()
    }
}
