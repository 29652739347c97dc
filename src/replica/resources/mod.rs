//! Keeps the data and the log within the memory and the disks of the cluster.
//!
//! Every node executes every entry, and cannot refuse one that is committed. So the leader must refuse a
//! write before it enters the log, for the sake of the smallest voter. For example, if one of three voters
//! has 256 MiB and the others have 4 GiB, a SET gets `OOM` when the keys fill the small one.
//!
//! **Invariant:** the result of an entry never depends on the memory of the node that executes it. Its limits
//! are in the log, as its [`Room`]. A node that is short of memory can only delay the entry.
//!
//! [`limits`] computes all limits from the [`reports`] of the voters. [`admission`] decides with them about
//! each write, which may then wait in the [`queue`]. This file connects these parts with the replica.

mod admission;
mod execution;
mod headroom;
mod limits;
mod queue;
mod released;
mod replication_limits;
mod reports;
#[cfg(test)]
mod tests;
mod waiting;
mod write_window;

pub(crate) use admission::{Admission, WaitReason};
pub use headroom::Headroom;
pub use limits::Resource;
use quorate_base::budget::Budget;
use quorate_base::limits::{READ_REPLY_BYTES, REPLY_BYTES_MAX};
use quorate_base::pool::{Account, Pool, REPLY_COPIES, to_usize};
use quorate_base::time::{Instant, Span};
use quorate_base::triggers::TriggeredStep;
use quorate_commands::{Batch, Growth, creates_index};
use quorate_raft::{MemoryLimits, NodeId};
use quorate_store::{MemoryLimit, Room, Rule, Store, indexes};
pub use replication_limits::ReplicationLimits;
pub use reports::{MemoryReport, NodeReport, report_with_margin};

use self::execution::Copies;
use self::headroom::RoomCheck;
use self::limits::{Limits, MARGIN_BYTES_MIN, Usage, WAKING_BYTES};
use self::queue::WriteQueue;
use self::reports::Bounds;
use self::write_window::WriteWindow;
use crate::{Replica, Request};

/// Each search index can need several times the size of a write. If that size times the number of indexes is
/// larger than this, in bytes, the write is undone unless it fits.
const INDEXED_BYTES_MIN: usize = 16 << 10;

/// What waits on a node while one of its tasks frees memory. No result depends on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Pressure {
    /// Nothing waits.
    #[default]
    None,
    /// The log counts as full: a leader appends no writes, and a follower delays its acknowledgements.
    DelaysWrites,
    /// Committed entries wait, too.
    PausesExecution,
}

/// The limits for the data, for errors and monitoring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bottleneck {
    /// What stops the growth of the keys first.
    pub keys: Option<Resource>,
    /// Whether it does so now.
    pub is_full: bool,
    /// Whether the memory has hardly any room for more tokens or blocked clients.
    pub limits_sessions: bool,
    /// Whether the memory limits the replies to writes more than their fixed limit does.
    pub limits_replies: bool,
    /// The node from which [`Replica::memory_capacity`] follows.
    pub smallest: NodeId,
    /// The node with the least memory for a request.
    pub tightest: NodeId,
    /// The node from which [`Replica::disk_capacity`] follows.
    pub disk: NodeId,
}

/// The memory of this node, in bytes.
#[derive(Clone, Copy, Debug)]
struct OwnMemory {
    spare: usize,
    old_values_max: usize,
    pressure: Pressure,
}

/// The inputs of the limits, the limits, and the writes that they hold back.
#[derive(Debug)]
pub(crate) struct Resources {
    bounds: Bounds,
    own: Option<OwnMemory>,
    /// See [`Usage::own_disk`].
    own_disk: usize,
    copies: Copies,
    room_check: RoomCheck,
    /// The memory limit in the configuration of this node. It applies until CONFIG SET changes it.
    configured: MemoryLimit,
    /// See [`Replica::delay_growth`].
    awaits_disk: bool,
    /// See [`Usage::full_at`].
    full_at: Option<usize>,
    limits: Limits,
    /// The input from which `limits` were computed.
    limits_input: Option<(Bounds, Usage)>,
    /// Whether the history of etcd must make room for other data.
    drops_history: bool,
    pub(crate) window: WriteWindow,
    pub(crate) queue: WriteQueue,
}

impl Resources {
    pub(crate) fn new(election_timeout: Span) -> Resources {
        Resources {
            bounds: Bounds::default(),
            own: None,
            own_disk: 0,
            copies: Copies::default(),
            room_check: RoomCheck::default(),
            configured: MemoryLimit::default(),
            awaits_disk: false,
            full_at: None,
            limits: Limits::default(),
            limits_input: None,
            drops_history: false,
            window: WriteWindow::default(),
            queue: WriteQueue::new(election_timeout),
        }
    }

    pub(crate) fn pressure(&self) -> Pressure {
        self.own.map_or(Pressure::None, |own| own.pressure)
    }

    /// By how many bytes keys of this size exceed `maxmemory`, if some can be evicted.
    pub(crate) fn excess_bytes(&self, keys: usize) -> usize {
        self.limits.eviction.map_or(0, |limit| keys.saturating_sub(limit))
    }

    /// How many bytes of keys to evict: that excess, or what makes room for the writes above a lower limit.
    pub(crate) fn due_bytes(&self, keys: usize) -> usize {
        let for_writes = if self.limits.evicts() { self.window.due_bytes() } else { 0 };
        for_writes.max(self.excess_bytes(keys))
    }
}

/// Sets how many bytes of keys the disk of this node would hold without the files of other programs.
pub fn set_own_disk(replica: &mut Replica, capacity: usize) {
    replica.resources.own_disk = capacity;
}

/// Lets the accounts of a store hold its present sizes.
pub fn hold_store(pool: &Pool, store: &Store) {
    pool.hold(Account::Keys, store.databases().memory());
    pool.hold(Account::Sessions, store.sessions_bytes());
    pool.hold(Account::EtcdHistory, store.etcd_history_bytes());
    pool.hold(Account::OldValues, store.old_values_bytes());
}

impl Replica {
    /// Sets the memory limit in the configuration of this node. It applies until CONFIG SET changes it for
    /// the whole cluster.
    pub fn configure_memory_limit(&mut self, configured: MemoryLimit) {
        self.resources.configured = configured;
        self.update_limits();
    }

    /// See [`Replica::configure_memory_limit`].
    pub fn configured_memory_limit(&self) -> MemoryLimit {
        self.resources.configured
    }

    /// The memory limit that applies: that of CONFIG SET or, if there is none, that in the configuration of
    /// this node.
    pub fn memory_limit(&self) -> MemoryLimit {
        self.store.databases().settings().memory_limit(self.resources.configured)
    }

    /// Sets what is known about the memory and the disks of all nodes, including this one.
    pub fn set_reports(&mut self, reports: &[NodeReport]) {
        self.resources.bounds = Bounds::of(reports, self.raft.membership());
        self.update_limits();
    }

    /// Adapts the execution of entries and the size of the log in memory to this node's own memory (`pool`).
    /// `pressure` says what must wait while a task frees memory. To be called after each turn.
    ///
    /// A snapshot or a large read in progress *shares* the values with the store. An entry that changes such
    /// a value needs memory for a copy, and the *old value* stays in memory.
    pub fn adapt_to(&mut self, pool: &Pool, pressure: Pressure) {
        let was_paused = self.is_execution_stalled();
        let old_values_max = pool.limit(Account::OldValues);

        self.resources.own = Some(OwnMemory { spare: pool.spare(), old_values_max, pressure });

        // The next turn gets a new budget for copies. An entry that has waited for that budget continues at
        // once, without an event.
        let had_to_wait = self.lacks_memory_for_copies();
        let is_shared = self.shares_values();
        self.resources.copies.renew(pool.free(), is_shared);
        if had_to_wait && !self.lacks_memory_for_copies() {
            self.next_work_at = Some(Instant(0));
        }
        if was_paused != self.is_execution_stalled() {
            self.limit_execution();
        }

        self.limit_log(pressure);
    }

    /// Sets how much memory the log may use. The log is *closed* while a task frees memory (`pressure`), and
    /// while entries wait for memory because a snapshot shares their values. A leader then appends no writes,
    /// and a follower delays its acknowledgements (R37).
    ///
    /// A halted replica keeps its log open, because its snapshot may never continue.
    fn limit_log(&mut self, pressure: Pressure) {
        let ReplicationLimits { log_bytes, inflight_bytes, .. } = self.replication_limits();
        let awaits_snapshot = self.keeps_too_many_old_values() || self.lacks_memory_for_copies();
        let is_closed = (pressure > Pressure::None || awaits_snapshot) && self.is_serving();
        let log_bytes_max = if is_closed { 0 } else { log_bytes };
        self.raft.limit_memory(MemoryLimits { log_bytes_max, inflight_bytes_max: inflight_bytes });
        self.raft.discard_applied();
    }

    /// Sets whether writes that add data wait, because a snapshot must first free space on the disk. They
    /// only wait if the data is near a limit.
    pub fn delay_growth(&mut self, is_delayed: bool) {
        self.resources.awaits_disk = is_delayed;
    }

    /// How many bytes of keys and values the memory of the voters can hold; 0 if that is unknown.
    pub fn memory_capacity(&self) -> u64 {
        self.resources.limits.memory_capacity.map_or(0, |capacity| capacity.bytes as u64)
    }

    /// How many bytes of keys and values the disks of a majority can hold; 0 if that is unknown.
    pub fn disk_capacity(&self) -> u64 {
        self.resources.bounds.disk.map_or(0, |capacity| capacity.bytes as u64)
    }

    /// What limits the data at present.
    pub fn bottleneck(&self) -> Bottleneck {
        let limits = &self.resources.limits;
        let own = self.raft.id();
        Bottleneck {
            keys: limits.keys.map(|limit| limit.resource),
            is_full: limits.fullness.is_some(),
            // Blocked clients leave as much as they have.
            limits_sessions: limits.entry_growth
                < (1 << 20) + self.store.sessions_bytes() - self.store.tokens().bytes(),
            limits_replies: limits.entry_bytes.is_some_and(|it| it.bytes < REPLY_COPIES * REPLY_BYTES_MAX),
            smallest: limits.memory_capacity.map_or(own, |bound| bound.node),
            disk: self.resources.bounds.disk.map_or(own, |bound| bound.node),
            tightest: limits.entry_bytes.map_or(own, |bound| bound.node),
        }
    }

    /// The present limits for the log in memory, and for messages.
    pub fn replication_limits(&self) -> ReplicationLimits {
        self.resources.limits.replication
    }

    /// The size of the entries in memory, of the forwarded writes that wait, and of the old values that a
    /// snapshot still needs, in bytes.
    pub fn replication_bytes(&self) -> usize {
        self.raft.log_bytes() + self.resources.queue.forwarded_bytes() + self.store.old_values_bytes()
    }

    /// Whether the entries in memory have reached their limit.
    pub fn is_log_full(&self) -> bool {
        self.raft.is_log_full()
    }

    /// If the batch has writes, replaces the commands that are too large for the log by the error `OOM`.
    pub fn reject_oversized(&self, batch: &mut Batch) {
        admission::refuse_oversized(batch, &self.resources.limits, self.version());
    }

    /// Recomputes the limits for memory and disks from the present size of the data and the voters' last
    /// reports, and passes them on to the parts that enforce them. The fields of `Usage` explain the inputs.
    pub(crate) fn update_limits(&mut self) {
        let setting = self.memory_limit();
        let databases = self.store.databases();
        let maxmemory = (setting.bytes > 0).then(|| to_usize(setting.bytes));
        let keys = databases.memory();
        let usage = Usage {
            version: self.version(),
            maxmemory,
            can_evict: maxmemory.is_some() && databases.can_evict(setting.policy),
            keys,
            longest_string: databases.longest_string(),
            sessions: self.store.sessions_bytes(),
            history: self.store.etcd_history_bytes(),
            full_at: self.resources.full_at,
            own_spare: self.resources.own.map(|own| own.spare),
            own_disk: self.resources.own_disk,
        };

        let resources = &mut self.resources;
        let input = Some((resources.bounds, usage));

        // The limits only need to be computed if an input has changed.
        if TriggeredStep::Limits.is_due(resources.limits_input != input) {
            resources.limits = Limits::of(&resources.bounds, usage);
            resources.limits_input = input;
        }

        let limits = &resources.limits;

        // While writes are refused, the consumers of a queue may still add a small margin. It counts from
        // `full_at`, the size of the keys when the refusals began.
        resources.full_at = limits.fullness.map(|_| usage.full_at.unwrap_or(keys));

        // The window tracks the memory that unapplied writes will need. That costs time for each write, so
        // only a leader near the limit does it.
        resources.window.set_limit(limits.keys.filter(|_| limits.is_near && self.raft.is_leader()), keys);

        // The store's *room* limits the memory of reads and jobs. If etcd's history of changes exceeds its
        // share of that room, the next entries shorten it.
        self.store.replace_room(self.room(self.script_keys(0), 0));
        self.resources.drops_history = usage.history > self.store.room().history_bytes_max();
    }

    /// Whether the snapshot in progress must catch up before further values are replaced.
    pub(crate) fn keeps_too_many_old_values(&self) -> bool {
        self.store.is_taking_snapshot()
            && self.resources.own.is_some_and(|own| self.store.old_values_bytes() > own.old_values_max)
    }

    /// Whether more than half of the limit is used, and no key can be evicted.
    pub(crate) fn may_run_out_of_memory(&self) -> bool {
        let limit = self.resources.limits.keys;
        limit.is_some_and(|limit| !limit.evicts && self.store.databases().memory() > limit.bytes / 2)
    }

    /// How many of the first `count` commands of a request fit into the window, and their estimate. A request
    /// with an id is never divided.
    pub(crate) fn part_within_window(&self, request: &Request, count: usize) -> (usize, Growth) {
        if !self.resources.window.is_active() {
            return (count, Growth::default());
        }
        let estimates = request.batch.commands().map(|invocation| Growth::of(&self.store, &invocation));
        match request.once {
            Some(_) => (count, estimates.fold(Growth::default(), |total, growth| total + growth)),
            None => self.resources.window.first_part(estimates.take(count)),
        }
    }

    /// The *room* for a new log entry: the memory that its execution may use. It is stored in the entry, so
    /// that all nodes get the same result. `batch` is the part of `request` in the entry, and `growth`
    /// estimates what it adds to the data. `None` if the entry needs no room, like a plain SET.
    pub(crate) fn room_for(&self, batch: &Batch, request: &Request, growth: Growth) -> Option<Room> {
        // Only an entry with a room shortens etcd's history of changes, so every entry gets one while that
        // history is too large.
        let needs_room = batch.needs_room() || self.resources.drops_history;
        let needs_room = needs_room || batch.size() * indexes::count(&self.store) > INDEXED_BYTES_MIN;
        let needs_room = needs_room && self.version().has(Rule::EntryRooms);

        // Two kinds of writes may add `growth_min` bytes even if no memory is free. The first kind wakes a
        // blocked client, which can then free memory.
        let wakes = admission::passes_to_wake(batch, &self.store, &self.resources.limits);
        // The second kind evicts keys: a cache above its capacity shrinks only by such writes. Eviction makes
        // no room for the tokens of `ONCE`, so requests with a token are excluded.
        let evicts = self.resources.limits.evicts() && growth != Growth::default() && !request.has_token();
        let growth_min = if evicts {
            batch.size() + MARGIN_BYTES_MIN
        } else if wakes {
            WAKING_BYTES
        } else {
            0
        };

        // Unlike the writes of a script, an index must not exceed a limit above which writes are refused.
        let keys_max = || match self.resources.limits.keys {
            Some(limit) if !limit.evicts && creates_index(batch) => Some(limit.bytes),
            _ => self.script_keys(batch.size()),
        };
        let mut room =
            needs_room.then(|| self.room(keys_max(), growth_min)).filter(|room| room.is_limited())?;

        // `lacks_permit`: the client's node has reserved no memory for a large reply. If the reply is large,
        // the entry then has no effect, and the node repeats the request. That is not possible for a request
        // with an id, which is never divided, or for a change of users, functions or settings (*items*), for
        // which other shards wait.
        room.lacks_permit = request.reply_bytes_max < READ_REPLY_BYTES
            && request.once.is_none()
            && !request.batch.may_change_items()
            && self.version().has(Rule::WholeTransactions);
        Some(room)
    }

    /// The size to which a script or a transaction may raise the keys. Unless the store is full, it includes
    /// twice the request's own size.
    fn script_keys(&self, request_bytes: usize) -> Option<usize> {
        let limits = &self.resources.limits;
        let own = if limits.fullness.is_some() { 0 } else { 2 * request_bytes };
        limits.script_keys.map(|bytes| bytes + own)
    }

    /// The memory limits (the *room*) for executing a request that may raise the keys to `keys_max`. It may
    /// add at least `growth_min` bytes to the data, even if less is free.
    ///
    /// Nodes measure the same keys differently, but must apply these limits alike. So a limit for the keys is
    /// converted: the distance from this node's measurement (`keys`) to the limit is added to a size that all
    /// nodes compute equally (`charged_bytes` or `counted_bytes`).
    fn room(&self, keys_max: Option<usize>, growth_min: usize) -> Room {
        let Resources { bounds, limits, .. } = &self.resources;
        let databases = self.store.databases();
        let keys = databases.memory() as u64;
        let allowed = keys_max
            .map_or(u64::MAX, |bytes| (bytes as u64 + self.store.charged_bytes()).saturating_sub(keys));

        // From `Rule::MemoryPool` on, an entry may use what the voters have reported as free.
        if let Some(free) = limits.entry_bytes.filter(|_| self.version().has(Rule::MemoryPool)) {
            // Snapshots contain etcd's history, so it must not take the space of the keys on the disks.
            return Room::from_pool(&self.store, free.bytes, limits.entry_growth.max(growth_min), allowed)
                .with_history_up_to(limits.disk_bytes.unwrap_or(usize::MAX));
        }

        // Otherwise the limits are fixed shares of the smallest voter's memory, as in cluster version 7.
        // `survivable` is the size to which one entry can raise the keys.
        let budget = Budget::new(bounds.total.map_or(0, |total| total.bytes as u64)).with_keys(keys);
        let survivable = budget.survivable_keys(self.memory_limit().bytes);
        let to_counted = |bytes: u64| (bytes + databases.counted_bytes() as u64).saturating_sub(keys);
        Room::new(budget, allowed, survivable.map_or(u64::MAX, to_counted))
    }
}
