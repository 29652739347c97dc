//! The limits that hold at one moment, for memory and disk. All sizes are in bytes.

use quorate_base::budget::Budget;
use quorate_base::limits::{UNCOMMITTED_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_base::lower_limits;
use quorate_base::pool::{Pool, REPLY_COPIES, SINGLE_BYTES_MIN, UNLIMITED, for_entry, to_usize};
use quorate_commands::Fullness;
use quorate_raft::NodeId;
use quorate_store::{ClusterVersion, HISTORY_BYTES_MIN, Rule};

use super::replication_limits::ReplicationLimits;
use super::reports::{Bound, Bounds};

/// The keys leave room for this many copies of the longest string: for a reply, and a snapshot or a write.
const STRING_COPIES: usize = 2;

/// About the sum of what a port, an entry, the log and a snapshot can always use.
const GUARANTEED_REQUESTS_BYTES: usize = 8 << 20;

/// A script or a transaction may exceed `maxmemory` by a quarter, or by this if that is more.
const EXCESS_BYTES_MIN: usize = 16 << 20;

/// When the keys are at their limit, the consumers of a queue may add a tenth of it, or this if that is more.
pub(super) const MARGIN_BYTES_MIN: usize = 1 << 20;

/// The part of that margin for writes that blocked clients wait for.
pub(super) const WAKING_BYTES: usize = MARGIN_BYTES_MIN / 4;

/// What stops the growth of the keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    /// The setting `maxmemory`.
    Maxmemory,
    /// The memory that this node may use.
    Memory(NodeId),
    /// The same, while tokens and other state of clients use more of it than the keys.
    Sessions(NodeId),
    /// The memory that other programs leave to this node, and to too many others.
    SharedMemory(NodeId),
    /// The disk of this node, and those of too many others.
    Disk(NodeId),
}

/// The settings and the size of the data.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Usage {
    pub(crate) version: ClusterVersion,
    pub(crate) maxmemory: Option<usize>,
    /// Whether the policy of `maxmemory` finds a key to evict.
    pub(crate) can_evict: bool,
    pub(crate) keys: usize,
    /// Reading, extending or saving a string copies it, and APPEND can make it longer than any request.
    pub(crate) longest_string: usize,
    pub(crate) sessions: usize,
    pub(crate) history: usize,
    /// The size of the keys when growth began to be refused.
    pub(crate) full_at: Option<usize>,
    /// The spare memory of this node, which need not be a voter.
    pub(crate) own_spare: Option<usize>,
    /// How many bytes of keys the disk of this node would hold without the files of other programs.
    pub(crate) own_disk: usize,
}

/// The lowest limit for the keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeysLimit {
    pub(crate) bytes: usize,
    pub(crate) resource: Resource,
    /// Whether writes evict keys above it. Otherwise growth is refused.
    pub(crate) evicts: bool,
}

/// The limits. `None` stands for no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Limits {
    pub(crate) keys: Option<KeysLimit>,
    /// Whether the writes in progress can reach `keys`. Watching them costs time for each write.
    pub(crate) is_near: bool,
    /// Set while growth is refused.
    pub(crate) fullness: Option<Fullness>,
    /// Whether writes that blocked clients wait for pass nevertheless. The clients themselves may have filled
    /// the memory, and then no consumer would ever free any.
    pub(crate) may_wake: bool,
    /// The size above which keys are evicted even without a write, which is `maxmemory`.
    pub(crate) eviction: Option<usize>,
    /// How many bytes of keys the memory holds, whatever `maxmemory` allows.
    pub(crate) memory_capacity: Option<Bound>,
    /// How much one request may add by padding strings, because of the memory.
    pub(crate) padding: Option<usize>,
    /// How much one command may add, because of the disks.
    pub(crate) disk_bytes: Option<usize>,
    /// Up to which size a script or a transaction may raise the keys, beside its own size.
    pub(crate) script_keys: Option<usize>,
    /// What an entry may use while it is executed.
    pub(crate) entry_bytes: Option<Bound>,
    /// How much the keys and sessions may grow in an entry.
    pub(crate) entry_growth: usize,
    pub(crate) replication: ReplicationLimits,
}

impl Limits {
    /// Computes the limits for keys, requests and replication from the reports of the voters (`bounds`), and
    /// from the settings and the size of the data (`usage`). All sizes are in bytes. The fields of `Limits`
    /// say what each limit is for, and `docs/internals/memory.md` explains the fractions.
    ///
    /// `keys` is the memory of the data, and `sessions` that of other state of clients, such as blocked
    /// commands. `smallest` is the memory of the smallest voter, which must execute every entry.
    pub(crate) fn of(bounds: &Bounds, usage: Usage) -> Limits {
        let Usage { maxmemory, can_evict, keys, sessions, .. } = usage;
        let smallest = Pool::new(bounds.total.map_or(UNLIMITED, |total| total.bytes));

        // How many bytes of keys fit: into the memory, into the share of it that is `planned` for keys, and
        // on the disks. `lowest` is the lowest of these and `maxmemory`.
        let Capacities { lowest, memory: memory_capacity, planned, disk } = Capacities::of(bounds, usage);

        // Above a limit that evicts nothing, growth is refused. The consumers of a queue must still write to
        // drain it, so they get a margin of a tenth, from the size at which the refusals began (`full_at`).
        let full = lowest.filter(|limit| keys > limit.bytes && !limit.evicts);
        let margin_end =
            full.map(|limit| usage.full_at.unwrap_or(keys) + (limit.bytes / 10).max(MARGIN_BYTES_MIN));

        // `spare` is the memory that can become free beside the keys and sessions.
        let spare = bounds.spare_level.map_or(UNLIMITED, |level| level.bytes.saturating_sub(keys + sessions));
        let is_over = |bound: Option<Bound>| bound.is_some_and(|bound| keys > bound.bytes);

        let is_over_plan_or_disk = is_over(planned) || is_over(disk);

        // The *working memory* is what the data must leave, so that requests can drain a full node. Its last
        // quarter is needed for deleting.
        let is_memory_used = is_over(memory_capacity) && spare < smallest.working_bytes() / 4;

        let fullness = full.zip(margin_end).map(|(limit, margin_end)| {
            fullness_at(limit, keys > margin_end, is_over_plan_or_disk, is_memory_used)
        });

        // When the memory is full, short writes that wake a blocked client still pass, until the keys have
        // grown by `WAKING_BYTES`. Otherwise blocked clients that have filled the memory would never free it.
        let may_wake = fullness == Some(Fullness::Full)
            && !is_over_plan_or_disk
            && keys <= maxmemory.unwrap_or(UNLIMITED).min(usage.full_at.unwrap_or(keys) + WAKING_BYTES);

        // One request may exceed a capacity by an eighth. *Padding* is what a short command such as SETRANGE
        // adds by extending a string.
        let left = |capacity: Bound| capacity.bytes.saturating_sub(keys) + capacity.bytes / 8;
        let (entry_bytes, entry_growth) = entry_limits(bounds, &smallest, spare, usage);
        let padding_max = entry_growth.min(padding_beside_copies(&smallest, spare, usage));

        // A command must still be replicated when the keys have taken their planned share.
        let on_full_node = smallest.total() - smallest.planned_keys();
        let replication = ReplicationLimits::new(spare, usage.own_spare.unwrap_or(UNLIMITED), on_full_node);

        Limits {
            keys: lowest,
            is_near: lowest.is_some_and(|limit| is_near(limit, keys)),
            fullness,
            may_wake,
            eviction: maxmemory.filter(|_| can_evict && lowest.is_some()),
            memory_capacity,
            padding: memory_capacity.filter(|_| lowest.is_some()).map(|bound| left(bound).min(padding_max)),
            disk_bytes: disk.map(left),
            script_keys: margin_end.or_else(|| script_keys(maxmemory, planned, keys)),
            entry_bytes,
            entry_growth,
            replication: replication.for_disk(bounds.smallest_disk.unwrap_or(UNLIMITED)),
        }
    }

    /// See [`KeysLimit::evicts`].
    pub(crate) fn evicts(&self) -> bool {
        self.keys.is_some_and(|limit| limit.evicts)
    }
}

/// How many bytes of keys the resources of the cluster hold.
struct Capacities {
    /// The lowest of all limits, including `maxmemory`.
    lowest: Option<KeysLimit>,
    /// See [`Limits::memory_capacity`].
    memory: Option<Bound>,
    planned: Option<Bound>,
    disk: Option<Bound>,
}

impl Capacities {
    /// Finds the resource that stops the growth of the keys first: `maxmemory`, the memory of a voter, or the
    /// disks. Also decides whether writes evict keys at that limit, or are refused. All sizes are in bytes;
    /// `keys` is the size of the data.
    fn of(bounds: &Bounds, usage: Usage) -> Capacities {
        let Usage { version, maxmemory, can_evict, keys, sessions, .. } = usage;

        // The memory gives three capacities: the share of its total that is planned for keys, what the voters
        // have measured, and what other programs leave of that.
        let [planned, measured, beside_others] = memory_bounds(bounds, usage);
        let disk = bounds.disk.filter(|_| version.has(Rule::DiskCapacities));

        // Keys are only evicted for a capacity that is at least four fifths of the `needed` size. A capacity
        // far below the data is a mistake, such as a small node that joins. One far below `own_disk`, the
        // capacity of this node's whole disk, comes from the files of other programs.
        let evicts = |bound: Option<Bound>, needed: usize| {
            can_evict && bound.is_some_and(|bound| needed - needed / 5 <= bound.bytes)
        };
        let evicts_for_memory = evicts(measured, keys);
        let measured = measured.map(|it| if evicts_for_memory { for_cache(it, bounds, usage) } else { it });

        let limit = |bound: Option<Bound>, resource: fn(NodeId) -> Resource, evicts: bool| {
            bound.map(|Bound { bytes, node }| KeysLimit { bytes, resource: resource(node), evicts })
        };

        // Errors name the sessions (tokens, blocked commands and the like) as the cause if they use more
        // memory than the keys.
        let own_use = if sessions > keys { Resource::Sessions } else { Resource::Memory };
        let candidates = [
            maxmemory.map(|bytes| KeysLimit { bytes, resource: Resource::Maxmemory, evicts: can_evict }),
            limit(planned, Resource::Memory, false),
            limit(measured, own_use, evicts_for_memory),
            limit(beside_others, Resource::SharedMemory, false),
            limit(disk, Resource::Disk, evicts(disk, keys.max(usage.own_disk))),
        ];
        let lowest = candidates.into_iter().flatten().min_by_key(|limit| limit.bytes);

        // Earlier cluster versions have no limit for the keys.
        let lowest = lowest.filter(|_| version.has(Rule::Eviction));
        let memory = [planned, measured, beside_others].into_iter().flatten().min();
        Capacities { lowest, memory, planned, disk }
    }
}

/// How full the keys are while they exceed `limit`. The margin for consumers only ends at a real capacity:
/// `maxmemory` is just a setting.
fn fullness_at(
    limit: KeysLimit,
    is_over_margin: bool,
    is_over_plan_or_disk: bool,
    is_memory_used: bool,
) -> Fullness {
    let is_only_maxmemory = limit.resource == Resource::Maxmemory;
    let is_margin_used = is_over_margin && (!is_only_maxmemory || is_over_plan_or_disk);
    if is_margin_used || is_memory_used {
        Fullness::Exhausted
    } else if is_only_maxmemory {
        Fullness::Maxmemory
    } else {
        Fullness::Full
    }
}

/// Three limits for the bytes of keys that the voters' memory holds: the share of its total that is planned
/// for keys, the measured capacity, and what other programs leave of that. The last two are lowered here.
/// They leave room for requests, for sessions (other state of clients), and for copies of the longest string,
/// which a reply, a snapshot or a write makes.
fn memory_bounds(bounds: &Bounds, usage: Usage) -> [Option<Bound>; 3] {
    // A higher `maxmemory` replaces the plan, and holds as far as the measurements allow. Only a simulation
    // sets `lower_limits`.
    let planned = bounds.planned.map(|Bound { bytes, node }| Bound {
        bytes: to_usize(lower_limits::for_capacity(bytes as u64)).max(usage.maxmemory.unwrap_or(0)),
        node,
    });

    // `smallest` is the memory of the smallest running voter, when idle. The room for `count` copies is
    // subtracted from that, because a measurement may already contain the copies.
    let smallest = Pool::new(bounds.present_total.map_or(UNLIMITED, |total| total.bytes));
    let beside_copies = |count: usize| smallest.spare().saturating_sub(count * usage.longest_string);

    // The copies set an upper limit, `most`, which is the highest of three sizes. The first, `as_before`,
    // lets an upgrade keep its data: the capacity in cluster version 7 (`earlier`), as far as one copy fits.
    let earlier = earlier_capacity(&smallest, usage);
    let as_before = beside_copies(1).min(earlier);

    // The second is the usual one. It leaves room for all copies, and also for the working memory, because
    // `longest_string` is rounded down, and the log and the rest of a snapshot need memory at the same time.
    let beside_work = beside_copies(STRING_COPIES).saturating_sub(smallest.working_bytes());

    // The third is the node's small fixed reserve.
    let most = beside_work.max(as_before).max(smallest.reserve());

    // A measured capacity also loses the minimum memory that requests always get, but not below `earlier`.
    let for_keys = |Bound { bytes, node }| {
        let bytes = beside_guarantees(bytes, &smallest, usage).max(bytes.min(earlier));
        Bound { bytes: bytes.min(most).saturating_sub(usage.sessions).max(1), node }
    };
    [planned, bounds.measured.map(for_keys), bounds.beside_others.map(for_keys)]
}

/// The capacity of a cache. A `maxmemory` that not even an idle node can hold takes no room from requests.
fn for_cache(measured: Bound, bounds: &Bounds, usage: Usage) -> Bound {
    let smallest = Pool::new(bounds.present_total.map_or(UNLIMITED, |total| total.bytes));
    let most = smallest.spare().saturating_sub(smallest.working_bytes());
    let usage = Usage { maxmemory: usage.maxmemory.filter(|bytes| *bytes <= most), ..usage };

    let [_, lowered, _] = memory_bounds(bounds, usage);
    lowered.unwrap_or(measured)
}

/// A capacity without what the other parts of a node may take, however little is free.
fn beside_guarantees(capacity: usize, smallest: &Pool, usage: Usage) -> usize {
    // The log and the old values of a snapshot can each exceed their limit by one value, and so can a reply.
    let of_values = (2 + REPLY_COPIES) * usage.longest_string.min(SINGLE_BYTES_MIN);
    let of_requests = GUARANTEED_REQUESTS_BYTES.min(smallest.total() / 8) + of_values;
    let lowered = capacity.saturating_sub(of_requests.saturating_sub(smallest.working_bytes()));
    // A node with thousands of connections must still take their writes.
    let least = capacity.min(smallest.total() / 2);
    lowered.max(least).saturating_sub(usage.history.min(HISTORY_BYTES_MIN))
}

/// See [`Limits::entry_bytes`] and [`Limits::entry_growth`].
fn entry_limits(bounds: &Bounds, smallest: &Pool, spare: usize, usage: Usage) -> (Option<Bound>, usize) {
    let growth = spare.saturating_sub(smallest.working_bytes() / 2);
    let Some(level) = bounds.free_level else { return (None, growth) };
    let free = level.bytes.saturating_sub(usage.keys + usage.sessions + usage.history);
    let bytes = for_entry(free).max(spare / 4);
    // Buffers leave that quarter only once. If entries have kept it, unread replies do not make room again.
    let kept = bytes.min(free.max(smallest.reserve() / 4));
    // Each command of an entry gets some memory, even if the earlier ones have kept all that was free.
    (Some(Bound { bytes, ..level }), growth.min(kept - kept / 8))
}

/// By how much the longest string can grow, so that its copies still fit.
fn padding_beside_copies(smallest: &Pool, spare: usize, usage: Usage) -> usize {
    let beside_copies = |count: usize, spare: usize| {
        let left = |length: usize| spare.saturating_sub(count * length);
        (left(usage.longest_string) / (count + 1)).max(left(VALUE_BYTES_MAX))
    };
    let as_before = beside_copies(1, spare).min(earlier_capacity(smallest, usage).saturating_sub(usage.keys));
    let beside_work = beside_copies(STRING_COPIES, spare.saturating_sub(smallest.working_bytes()));
    // A full cache must still take small bitmaps.
    beside_work.max(as_before).max(MARGIN_BYTES_MIN)
}

/// What cluster version 7 allows the keys. An upgrade keeps it, even if only one copy of a string fits.
fn earlier_capacity(pool: &Pool, usage: Usage) -> usize {
    to_usize(Budget::new(pool.total() as u64).keys_max()).max(usage.maxmemory.unwrap_or(0))
}

fn is_near(limit: KeysLimit, keys: usize) -> bool {
    match limit.resource {
        Resource::Maxmemory => true,
        // Only the memory bounds the writes in progress.
        Resource::Disk(_) if limit.bytes < UNCOMMITTED_BYTES_MAX => true,
        _ => keys >= limit.bytes / 8,
    }
}

/// See [`Limits::script_keys`], while growth is not refused.
fn script_keys(maxmemory: Option<usize>, planned: Option<Bound>, keys: usize) -> Option<usize> {
    let of_setting = maxmemory.map(|limit| limit.max(keys) + (limit / 4).max(EXCESS_BYTES_MIN));
    let of_plan = planned.map(|Bound { bytes, .. }| bytes.max(keys) + (bytes / 8).max(MARGIN_BYTES_MIN));
    of_setting.into_iter().chain(of_plan).min()
}
