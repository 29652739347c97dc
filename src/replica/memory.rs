//! The memory limit (`maxmemory`): the leader evicts keys, or rejects commands that need more memory.
//!
//! The leader proposes a log entry that evicts as many keys as necessary, up to a maximum. It proposes the
//! next such entry only when this one was executed. So memory returns to the limit soon after each write. If
//! there are no keys to evict, the leader rejects commands until others have freed memory.
//!
//! Clients can write faster than the leader evicts. So writes that may need more memory wait on the leader
//! until the [`WriteWindow`] has room. Reads and other writes, such as DEL, do not wait.

use std::collections::VecDeque;

use quorate_base::limits::UNCOMMITTED_BYTES_MAX;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Batch, Growth, Invocation, Slots, slots_of};
use quorate_raft::{Index, ProposalOutcome};
use quorate_store::shards::SlotState;
use quorate_store::{MemoryLimit, Rule};

use super::write_window::WriteWindow;
use super::{Replica, ReplyTo, Request, Response};

/// If keys must be evicted and there is no event, the next turn begins after this time.
const EVICTION_INTERVAL: Span = Span::milliseconds(1);

/// The writes that wait for room in the [`WriteWindow`].
#[derive(Debug)]
pub(super) struct HeldWrites {
    /// In the order of their arrival.
    pub(super) requests: VecDeque<(ReplyTo, Request)>,
    /// The size of their commands, in bytes.
    pub(super) bytes: usize,
    /// The last applied entry, and since when writes have been waiting for the next one.
    progress: (Index, Instant),
    /// If no entry is applied for this time, the writes are rejected.
    timeout: Span,
}

impl HeldWrites {
    pub(super) fn new(election_timeout: Span) -> HeldWrites {
        let progress = (Index(0), Instant(0));
        HeldWrites { requests: VecDeque::new(), bytes: 0, progress, timeout: election_timeout.times(2) }
    }
}

impl Replica {
    /// Sets the memory limit in the configuration of this node. It applies until CONFIG SET changes it for
    /// the whole cluster.
    pub fn configure_memory_limit(&mut self, configured: MemoryLimit) {
        self.configured_memory_limit = configured;
    }

    /// See [`Replica::configure_memory_limit`].
    pub fn configured_memory_limit(&self) -> MemoryLimit {
        self.configured_memory_limit
    }

    /// The memory limit that applies: that of CONFIG SET or, if there is none, that in the configuration of
    /// this node.
    pub fn memory_limit(&self) -> MemoryLimit {
        self.store.databases().settings().memory_limit(self.configured_memory_limit)
    }

    /// Sets how many bytes of keys and values the smallest voter can hold; 0 if that is unknown.
    pub fn set_memory_capacity(&mut self, bytes: u64) {
        self.memory_capacity = bytes;
    }

    /// See [`Replica::set_memory_capacity`].
    pub fn memory_capacity(&self) -> u64 {
        self.memory_capacity
    }

    /// The limit at which a leader stops growth. Without `maxmemory`, it is the capacity. A limit costs time
    /// for each write, so the capacity is ignored while it is far away.
    fn enforced_limit(&self) -> MemoryLimit {
        let (limit, bytes) = (self.memory_limit(), self.memory_capacity);
        if limit.bytes > 0 || (self.store.databases().memory() as u64) < bytes / 8 {
            return self.within_disk(limit);
        }
        self.within_disk(MemoryLimit { bytes, ..MemoryLimit::default() })
    }

    /// The memory limit in bytes. 0 if there is none, and before version 4 of the cluster, which introduced
    /// eviction.
    fn limit_bytes(&self) -> usize {
        let limit = usize::try_from(self.enforced_limit().bytes).unwrap_or(usize::MAX);
        if self.version().has(Rule::Eviction) { limit } else { 0 }
    }

    /// By how many bytes the keys and values exceed `maxmemory`. No other limit evicts keys.
    fn excess_memory(&self) -> usize {
        let limit = usize::try_from(self.memory_limit().bytes).unwrap_or(usize::MAX);
        let has_limit = limit > 0 && self.version().has(Rule::Eviction);
        if has_limit { self.store.databases().memory().saturating_sub(limit) } else { 0 }
    }

    /// Whether the enforced limit is exceeded, and no key can be evicted for it.
    pub(super) fn is_out_of_memory(&self) -> bool {
        let (limit, databases) = (self.limit_bytes(), self.store.databases());
        limit > 0 && databases.memory() > limit && !databases.can_evict(self.enforced_limit().policy)
    }

    /// Whether more than half of the limit is used, and no key can be evicted.
    pub(super) fn may_run_out_of_memory(&self) -> bool {
        let (limit, databases) = (self.limit_bytes(), self.store.databases());
        limit > 0 && databases.memory() > limit / 2 && !databases.can_evict(self.enforced_limit().policy)
    }

    /// Whether one log entry with these commands would need more memory than the smallest voter has.
    fn is_too_large(&self, batch: &Batch) -> bool {
        let padding = quorate_commands::padding_of(&self.store, batch) as u64;
        if padding == 0 || self.memory_capacity == 0 || !self.version().has(Rule::Eviction) {
            return false;
        }
        // The process has room beyond the capacity, and the window divides a pipeline.
        let limit = self.memory_capacity.max(self.memory_limit().bytes);
        let room = limit.saturating_sub(self.store.databases().memory() as u64) + limit / 8;
        let has_transaction = || batch.commands().any(|invocation| invocation.transaction().is_some());
        padding > room && (self.window.limit() == 0 || batch.len() == 1 || has_transaction())
    }

    /// If the memory is full and no key can be evicted, or is too small for this batch, replaces commands
    /// that could need more memory by an error. Otherwise returns the batch unchanged.
    pub(super) fn within_memory_limit(&self, batch: Batch) -> Batch {
        let exceeds_disk = !batch.is_read_only() && self.exceeds_disk(&batch);
        if exceeds_disk || !batch.is_read_only() && (self.is_out_of_memory() || self.is_too_large(&batch)) {
            // A client must learn that a slot has moved, even if this shard is still full.
            let is_served = |invocation: &Invocation<'_>| match (self.store.shard(), slots_of(invocation)) {
                (Some(shard), Slots::One(slot)) => shard.state_of(slot) == SlotState::Owned,
                _ => true,
            };
            if exceeds_disk {
                return quorate_commands::without_growth_on_disk(&batch, is_served);
            }
            return quorate_commands::without_growth_of(&batch, is_served);
        }
        batch
    }

    /// Whether a write that may need more memory can be handled now: appended to the log, or rejected.
    fn can_handle_growth(&self) -> bool {
        self.window.has_room(self.store.databases().memory()) && !self.is_growth_delayed
            || self.is_out_of_memory()
            || !self.raft.is_leader()
            || !self.is_serving()
    }

    /// Whether these commands must wait for eviction, or for the writes before them.
    pub(super) fn must_wait_for_memory(&self, batch: &Batch) -> bool {
        self.window.limit() > 0
            && (!self.held.requests.is_empty() || !self.can_handle_growth())
            && batch.commands().any(|invocation| Growth::of(&self.store, &invocation) != Growth::default())
    }

    /// Keeps a write until there is memory for it. Rejects it if too many writes wait.
    pub(super) fn hold_for_memory(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        if self.held.bytes + request.batch.size() > UNCOMMITTED_BYTES_MAX {
            return self.reply(reply_to, Response::Busy);
        }
        if self.held.requests.is_empty() {
            self.held.progress.1 = now.monotonic;
        }
        self.held.bytes += request.batch.size();
        self.held.requests.push_back((reply_to, request));
    }

    /// How many of the first `count` commands of a request fit into the window, and their estimate. A request
    /// with an id is never divided.
    pub(super) fn part_within_window(&self, request: &Request, count: usize) -> (usize, Growth) {
        if self.window.limit() == 0 {
            return (count, Growth::default());
        }
        let estimates = request.batch.commands().map(|invocation| Growth::of(&self.store, &invocation));
        match request.once {
            Some(_) => (count, estimates.fold(Growth::default(), |total, growth| total + growth)),
            None => self.window.first_part(estimates.take(count)),
        }
    }

    /// Starts a new window if the limit has changed, or this replica does not lead.
    pub(super) fn update_window(&mut self) {
        let limit = self.limit_bytes();
        if limit != self.window.limit() || limit > 0 && !self.raft.is_leader() {
            self.window = WriteWindow::new(limit, self.store.databases().memory());
        }
        let full_at = || self.window.full_at.unwrap_or(self.store.databases().memory());
        self.window.full_at = (limit > 0 && self.is_out_of_memory()).then(full_at);
    }

    /// Handles the held writes like new requests, as far as there is room. Their clients get no timeout, so
    /// rejects them if the log makes no progress, for example because disks are full.
    pub(super) fn release_held_writes(&mut self, now: Now) {
        if self.held.requests.is_empty() {
            return;
        }
        let applied = self.raft.status().applied;
        if self.held.progress.0 != applied || self.large.is_stalled {
            self.held.progress = (applied, now.monotonic);
        }
        let is_stuck = self.held.progress.1 + self.held.timeout <= now.monotonic;
        // Without the queue, a request does not wait for the later ones.
        let mut requests = std::mem::take(&mut self.held.requests);
        while (is_stuck || self.can_handle_growth())
            && let Some((reply_to, request)) = requests.pop_front()
        {
            self.held.bytes -= request.batch.size();
            if is_stuck { self.reply(reply_to, Response::Busy) } else { self.request(now, reply_to, request) }
        }
        self.held.requests.append(&mut requests);
    }

    /// The time of the next turn that has to release or reject held writes.
    pub(super) fn held_writes_deadline(&self, now: Now) -> Option<Instant> {
        self.held.requests.front()?;
        Some(if self.can_handle_growth() { now.monotonic } else { self.held.progress.1 + self.held.timeout })
    }

    /// Whether the leader should evict keys. Keys that this or an earlier leader has chosen before must be
    /// deleted first.
    fn must_evict(&self) -> bool {
        let is_pending = self.last_eviction.is_some_and(|index| index > self.raft.status().applied);
        self.excess_memory() > 0
            && !is_pending
            && self.raft.is_leader()
            && self.is_serving()
            && self.has_applied_term()
            && self.clock.allows_writes()
            && self.store.databases().can_evict(self.memory_limit().policy)
    }

    /// Whether the leader has to know when keys are accessed. Only the policies LRU and LFU need that.
    /// Followers then forward their reads to the leader, so that it sees all accesses.
    pub fn needs_access_times(&self) -> bool {
        self.memory_limit().usage().is_some()
    }

    /// Proposes an entry that evicts keys, if the memory limit is exceeded. Also determines whether the store
    /// records when keys are accessed.
    pub(super) fn propose_eviction(&mut self, now: Now) {
        let usage = self.memory_limit().usage();
        self.store.databases_mut().track_usage(usage);
        if usage.is_some() {
            let is_leading = self.raft.is_leader() && self.has_applied_term();
            self.store.databases_mut().see_all_reads(is_leading.then(|| self.clock.time(now.monotonic)));
        }
        if !self.must_evict() {
            return;
        }
        let victims = self.store.databases().choose_victims(self.memory_limit().policy, self.excess_memory());
        if victims.is_empty() {
            return;
        }
        let outcome = self.propose(now, None, &quorate_commands::eviction(&victims));
        if let ProposalOutcome::Appended(position) = outcome {
            self.last_eviction = Some(position.index);
        }
    }

    /// The time of the next turn that has to evict keys; `None` if none must be evicted.
    pub(super) fn eviction_deadline(&self, now: Now) -> Option<Instant> {
        self.must_evict().then(|| now.monotonic + EVICTION_INTERVAL)
    }
}
