//! Counters and latencies of a node, for INFO, SLOWLOG, LATENCY and the HTTP port.
//!
//! They are always recorded, so this has to be cheap: no clock is read for a single request. Its latency is
//! the time from the turn of the event loop in which it arrived to the turn in which its reply was written.
//! This includes replication and writes to the disk; in Redis, the latency is only the execution time. All
//! commands that a client has sent together have the same latency.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use quorate_base::histogram::{FineHistogram, Histogram};
use quorate_base::time::{Instant, Span, WallClock};
use quorate_raft::{NodeId, Term};
use quorate_store::{ArchiveState, BackupState, Databases, Store};
use quorate_wire::resp::errors::{ErrorKind, NO_FIRST_LEADER};
use smallvec::SmallVec;

use super::link_failures::LinkFailures;
use super::node_facts::{NodeFacts, SaveTimes, ServerFacts};
use super::refusals::Refusals;
use super::slow_log::{LatencyEvents, SlowLog};
use super::traffic::Traffic;
use crate::limits::refusal::Refusal;
use crate::spec::Command;

/// The statistics of a node, shared by the code that updates and reads them.
pub type SharedStatistics = Rc<RefCell<Statistics>>;

/// Number of the latest leader changes that are kept in [`Statistics::last_leader_changes`].
const LEADER_CHANGES_KEPT: usize = 16;

/// The rate of commands is measured over at least this time.
const RATE_INTERVAL: Span = Span::milliseconds(1_000);

/// What a node knows about damage in its files.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileHealth {
    /// How often all files were verified.
    pub checks: u64,
    /// How often damage was found, also at the start.
    pub damages: u64,
    /// Whether damage waits for a new snapshot.
    pub is_damaged: bool,
    /// Whether the log lacks entries that it had before it was damaged.
    pub lacks_entries: bool,
}

/// What a node knows about nodes that should be members of its cluster, and are not.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberHealth {
    /// The nodes that are wanted as voters, and are no members at present.
    pub missing: Vec<NodeId>,
    /// The nodes in the setting `peers` that have never been members, and have not asked to join.
    pub unseen: Vec<NodeId>,
    /// The nodes that run with the data of another cluster.
    pub foreign: Vec<NodeId>,
    /// While there is no leader: the voters that report committed entries which this node lacks.
    pub ahead: Vec<NodeId>,
    /// Whether this node has yielded to another cluster.
    pub is_superseded: bool,
    /// Whether only this node is superseded, because it was restored beside a node with data.
    pub is_older_copy: bool,
}

/// The read lease of a node, and its use.
#[derive(Clone, Debug, Default)]
pub struct LeaseStatistics {
    /// Whether this node holds a lease.
    pub is_held: bool,
    /// On the leader: all nodes that hold one.
    pub holders: Vec<NodeId>,
    /// The requests of this node's clients that only read, and have needed no other node.
    pub local_reads: u64,
    /// Those that have needed one.
    pub remote_reads: u64,
}

/// Counters and latencies of a node since its start.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Damage in the files.
    pub files: FileHealth,
    /// Nodes that are missing, or belong to another cluster.
    pub members: MemberHealth,
    /// The nodes at which a write to the log does not end.
    pub stalled_disks: Vec<NodeId>,
    /// `None` without the setting `leases`.
    pub leases: Option<LeaseStatistics>,
    /// What was refused for lack of memory or disk space.
    pub refusals: Refusals,
    /// Accepted client connections.
    pub connections: u64,
    /// Bytes received from clients.
    pub input_bytes: u64,
    /// Bytes sent to clients.
    pub output_bytes: u64,
    pub(crate) traffic: Traffic,
    rejections: [u64; Rejection::ALL.len()],
    /// Error replies.
    pub total_errors: u64,
    /// The number of error replies for each code, such as `WRONGTYPE`.
    pub error_codes: BTreeMap<Box<str>, u64>,
    /// The counts of the store at the last CONFIG RESETSTAT.
    key_counts_before: KeyCounts,
    /// The calls of each command, by its row in the command table. `None`: there were none.
    calls: Vec<Option<CommandCalls>>,
    /// Executed commands.
    pub total_commands: u64,
    rate: Rate,
    /// The time until the reply, for requests that only read.
    pub reads: Histogram,
    /// The time until the reply, for all other requests.
    pub writes: Histogram,
    /// The duration of writes to the log, including the sync.
    pub syncs: Histogram,
    /// On the leader: the time from appending an entry until a majority has stored it. Only one entry at a
    /// time is measured.
    pub commits: Histogram,
    /// The latencies since the monitor has last taken them.
    pub recent: RecentLatencies,
    /// The number of times that this node has learned of a new leader, or of a new term of the same one.
    pub leader_changes: u64,
    /// The latest leader changes, the last one in front.
    pub last_leader_changes: VecDeque<LeaderChange>,
    /// Why other nodes cannot be reached.
    pub link_failures: LinkFailures,
    /// Commands that took long.
    pub slow_log: SlowLog,
    /// Events that took long.
    pub latency_events: LatencyEvents,
    /// Without shards: the commands that had keys of several hash slots, and when that last happened.
    pub cross_slot: BTreeMap<&'static str, Instant>,
    /// When a client of the etcd API last sent a request.
    pub last_etcd_request: Option<Instant>,
    archive: Cell<Option<ArchiveState>>,
    /// Whether the cluster is meant to be a shard, but has no data, and so no slots.
    pub(crate) is_empty_shard: Cell<bool>,
    pub(crate) facts: NodeFacts,
}

/// Sets whether INFO and CLUSTER show the cluster as a shard that has no data.
pub fn show_empty_shard(statistics: &Statistics, is_empty_shard: bool) {
    statistics.is_empty_shard.set(is_empty_shard);
}

/// Sets the facts of the process, once.
pub fn show_server(statistics: &Statistics, facts: ServerFacts) {
    statistics.facts.server.get_or_init(|| facts);
}

/// Updates the facts of the group. Called before clients can ask for them.
#[inline]
pub fn show_group(
    statistics: &Statistics,
    now: Instant,
    is_loading: bool,
    snapshots: SaveTimes,
    store: &Store,
) {
    statistics.facts.is_loading.set(is_loading);
    statistics.facts.snapshots.set(snapshots);
    statistics.facts.backups.set(BackupState::of(store));
    statistics.facts.count_scripts(now, store);
}

/// What the cluster knows about its backups.
pub fn backup_reports(node: &super::NodeInfo) -> BackupState {
    node.statistics.borrow().facts.backups.get()
}

/// Updates the saves of the RDB file.
pub fn update_rdb_saves(statistics: &Statistics, update: impl FnOnce(&mut SaveTimes)) {
    let mut times = statistics.facts.rdb_file.get();
    update(&mut times);
    statistics.facts.rdb_file.set(times);
}

/// Counts the bytes of a read from a client, after which it has `buffered` bytes of input.
#[inline]
pub fn record_input(statistics: &mut Statistics, bytes: usize, buffered: usize) {
    statistics.input_bytes += bytes as u64;
    statistics.traffic.reads += 1;
    statistics.traffic.input.record(statistics.refusals.now, buffered);
}

/// Counts the bytes of a write to a client, before which it had `buffered` bytes of output.
#[inline]
pub fn record_output(statistics: &mut Statistics, bytes: usize, buffered: usize) {
    statistics.output_bytes += bytes as u64;
    statistics.traffic.writes += 1;
    statistics.traffic.output.record(statistics.refusals.now, buffered);
}

/// Like the fields of [`Statistics`] with the same names, but finer, and for a few seconds.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "see `Statistics`")]
pub struct RecentLatencies {
    pub reads: FineHistogram,
    pub writes: FineHistogram,
    pub syncs: FineHistogram,
}

/// How many keys were deleted without a request, and read.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct KeyCounts {
    /// Deleted because the memory limit was exceeded.
    pub evicted: u64,
    /// Deleted because they had expired.
    pub expired: u64,
    /// Keys that reads have found.
    pub hits: u64,
    /// Keys that reads have not found.
    pub misses: u64,
}

/// The calls of a command with an error reply.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct UnsuccessfulCalls {
    /// Not executed, for example because of wrong arguments or a missing permission.
    pub rejected: u64,
    /// Executed with an error.
    pub failed: u64,
}

/// The calls of a command.
#[derive(Debug)]
struct CommandCalls {
    command: &'static Command,
    latencies: Histogram,
    unsuccessful: UnsuccessfulCalls,
    /// Calls by scripts, which have no latency of their own.
    in_scripts: u64,
    /// Rejected requests with a wrong number of arguments, which have no latency either.
    wrong_arity: u64,
}

/// Maximum number of error codes that are counted.
const ERROR_CODES_MAX: usize = 128;

/// Whether an error means that the command was not executed.
fn is_rejection(error: &str) -> bool {
    use ErrorKind::{
        DiskFull, NoPermission, NotAuthenticated, NotForSubscribers, NotInTransaction, OutOfMemory,
        WrongArity,
    };
    ErrorKind::of(error).is_some_and(|kind| {
        kind.is_temporary()
            || matches!(kind, NotAuthenticated | NoPermission | OutOfMemory | DiskFull)
            || matches!(kind, WrongArity | NotInTransaction | NotForSubscribers)
    })
}

/// The first word of an error.
fn code_of(error: &str) -> &str {
    error.split(' ').next().unwrap_or_default()
}

/// A new leader, or the same in a new term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderChange {
    /// When this node has learned of it.
    pub at: WallClock,
    /// The term.
    pub term: Term,
    /// The new leader.
    pub leader: NodeId,
    /// The cause in one sentence.
    pub cause: String,
    /// Whether this node knew no leader before. Then it does not know the cause either.
    pub is_first: bool,
}

/// Why a connection or a request was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the labels below explain them")]
pub enum Rejection {
    ClientLimit,
    ProtectedMode,
    Protocol,
    NotAuthenticated,
    WrongPassword,
    NoPermission,
    NoLeader,
    TryAgain,
    DiskFull,
    Uncertain,
    Other,
}

impl Rejection {
    /// All reasons with their labels.
    pub const ALL: [(Rejection, &'static str); 11] = [
        (Rejection::ClientLimit, "client_limit"),
        (Rejection::ProtectedMode, "protected_mode"),
        (Rejection::Protocol, "protocol_error"),
        (Rejection::NotAuthenticated, "not_authenticated"),
        (Rejection::WrongPassword, "wrong_password"),
        (Rejection::NoPermission, "no_permission"),
        (Rejection::NoLeader, "no_leader"),
        (Rejection::TryAgain, "try_again"),
        (Rejection::DiskFull, "disk_full"),
        (Rejection::Uncertain, "uncertain"),
        (Rejection::Other, "other"),
    ];

    /// The reason that an error reply gives with its first word.
    pub fn of(error: &str) -> Rejection {
        match ErrorKind::of(error) {
            Some(ErrorKind::NotAuthenticated) => Rejection::NotAuthenticated,
            Some(ErrorKind::WrongPassword) => Rejection::WrongPassword,
            Some(ErrorKind::NoPermission) => Rejection::NoPermission,
            Some(ErrorKind::ClusterDown) => Rejection::NoLeader,
            Some(ErrorKind::Loading) if error == NO_FIRST_LEADER => Rejection::NoLeader,
            Some(ErrorKind::TryAgain | ErrorKind::Loading) => Rejection::TryAgain,
            Some(ErrorKind::DiskFull) => Rejection::DiskFull,
            Some(ErrorKind::Uncertain) => Rejection::Uncertain,
            _ => Rejection::Other,
        }
    }
}

/// How often each command occurs in a batch.
#[derive(Debug, Default)]
pub struct CommandCounts(SmallVec<[(&'static Command, u64); 2]>);

impl CommandCounts {
    /// Counts a command. Most batches contain few different commands, so a short list is enough.
    pub fn add(&mut self, command: &'static Command) {
        match self.0.iter_mut().rev().find(|(known, _)| known.row == command.row) {
            Some((_, count)) => *count += 1,
            None => self.0.push((command, 1)),
        }
    }

    /// The different commands.
    pub fn commands(&self) -> impl Iterator<Item = &'static Command> {
        self.0.iter().map(|(command, _)| *command)
    }

    /// The first command.
    pub fn first(&self) -> Option<&'static Command> {
        self.0.first().map(|(command, _)| *command)
    }

    /// The number of commands.
    pub fn total(&self) -> u64 {
        self.0.iter().map(|(_, count)| count).sum()
    }
}

/// The counters whose rates are measured, or these rates per second.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Throughput {
    pub(crate) commands: u64,
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
}

/// The measured numbers of commands and bytes per second.
#[derive(Debug, Default)]
struct Rate {
    /// When the last measurement ended, and the next one began.
    since: Instant,
    /// The counters at `since`.
    before: Throughput,
    /// The result of the last measurement.
    per_second: Throughput,
}

impl Rate {
    /// Ends a measurement and begins the next one.
    fn update(&mut self, now: Instant, totals: Throughput) {
        *self = Rate { since: now, before: totals, per_second: self.measure(now, totals) };
    }

    /// The rates since the last measurement ended.
    fn measure(&self, now: Instant, totals: Throughput) -> Throughput {
        let elapsed = (now - self.since).0.max(1);
        let rate = |total: u64, before: u64| total.saturating_sub(before).saturating_mul(1_000_000) / elapsed;

        Throughput {
            commands: rate(totals.commands, self.before.commands),
            input_bytes: rate(totals.input_bytes, self.before.input_bytes),
            output_bytes: rate(totals.output_bytes, self.before.output_bytes),
        }
    }
}

impl Statistics {
    /// What the cluster knows about its archive.
    pub fn archive(&self) -> Option<ArchiveState> {
        self.archive.get()
    }

    /// Copies that from the store, for the commands that are executed without it.
    pub fn set_archive(&self, state: Option<ArchiveState>) {
        self.archive.set(state);
    }

    /// Records that a connection or a request was rejected.
    pub fn reject(&mut self, reason: Rejection) {
        self.rejections[reason as usize] += 1;
        if let Rejection::ClientLimit = reason {
            self.refusals.count(Refusal::Connection);
        }
    }

    /// Counts an error reply. `command` is `None` if there is no such command, or if it is in a transaction.
    pub fn record_error(&mut self, command: Option<&'static Command>, error: &str) {
        self.total_errors += 1;
        self.refusals.record(error);
        let code = code_of(error);
        if let Some(count) = self.error_codes.get_mut(code) {
            *count += 1;
        } else if self.error_codes.len() < ERROR_CODES_MAX {
            self.error_codes.insert(code.into(), 1);
        }
        let Some(command) = command else { return };
        let calls = &mut self.calls_of(command).unsuccessful;
        *(if is_rejection(error) { &mut calls.rejected } else { &mut calls.failed }) += 1;
    }

    /// How often each reason occurred, with its label.
    pub fn rejections(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Rejection::ALL.iter().map(|(reason, label)| (*label, self.rejections[*reason as usize]))
    }

    /// The number of rejected connections.
    pub fn rejected_connections(&self) -> u64 {
        self.rejections[Rejection::ClientLimit as usize] + self.rejections[Rejection::ProtectedMode as usize]
    }

    /// Records the time until the reply to a request.
    #[inline]
    pub fn record_latency(&mut self, is_write: bool, latency: Span) {
        let (all, recent) = match is_write {
            true => (&mut self.writes, &mut self.recent.writes),
            false => (&mut self.reads, &mut self.recent.reads),
        };
        all.record(latency.0, 1);
        recent.record(latency.0);
    }

    /// Records the commands of a batch, and clears `commands`.
    pub fn record(&mut self, now: Instant, commands: &mut CommandCounts, latency: Span) {
        for (command, count) in &commands.0 {
            self.calls_of(command).latencies.record(latency.0, *count);
            self.total_commands += count;
        }
        commands.0.clear();
        if now - self.rate.since >= RATE_INTERVAL {
            self.rate.update(now, self.totals());
        }
    }

    /// Records that scripts have called a command.
    pub fn record_script_calls(&mut self, command: &'static Command, count: u64) {
        self.calls_of(command).in_scripts += count;
    }

    /// Records a request with a wrong number of arguments.
    pub fn record_wrong_arity(&mut self, command: &'static Command) {
        self.calls_of(command).wrong_arity += 1;
    }

    /// How often a command was executed for clients, and how often for scripts.
    pub(crate) fn executions(&self, command: &Command) -> (u64, u64) {
        self.calls.get(command.row).and_then(Option::as_ref).map_or((0, 0), |calls| {
            let received = calls.latencies.count() + calls.wrong_arity;
            (received.saturating_sub(calls.unsuccessful.rejected), calls.in_scripts)
        })
    }

    fn calls_of(&mut self, command: &'static Command) -> &mut CommandCalls {
        if command.row >= self.calls.len() {
            self.calls.resize_with(command.row + 1, || None);
        }
        self.calls[command.row].get_or_insert_with(|| CommandCalls {
            command,
            latencies: Histogram::default(),
            unsuccessful: UnsuccessfulCalls::default(),
            in_scripts: 0,
            wrong_arity: 0,
        })
    }

    /// The number of commands per second since the last measurement ended. If this was less than a second
    /// ago, returns the result of that measurement.
    pub fn commands_per_second(&self, now: Instant) -> u64 {
        self.per_second(now).commands
    }

    /// Like [`Statistics::commands_per_second`], also for the bytes.
    pub(crate) fn per_second(&self, now: Instant) -> Throughput {
        let is_too_early = now - self.rate.since < RATE_INTERVAL;
        if is_too_early { self.rate.per_second } else { self.rate.measure(now, self.totals()) }
    }

    fn totals(&self) -> Throughput {
        Throughput {
            commands: self.total_commands,
            input_bytes: self.input_bytes,
            output_bytes: self.output_bytes,
        }
    }

    /// The commands that were executed at least once, with their latencies.
    pub fn commands(&self) -> impl Iterator<Item = (&'static Command, &Histogram)> {
        self.calls().map(|(command, latencies, _)| (command, latencies)).filter(|(_, it)| it.count() > 0)
    }

    /// The commands that were sent at least once, with their latencies and errors.
    pub fn calls(&self) -> impl Iterator<Item = (&'static Command, &Histogram, UnsuccessfulCalls)> {
        self.calls.iter().flatten().map(|calls| (calls.command, &calls.latencies, calls.unsuccessful))
    }

    /// Records a new leader.
    pub fn leader_changed(&mut self, change: LeaderChange) {
        self.leader_changes += 1;
        self.last_leader_changes.truncate(LEADER_CHANGES_KEPT - 1);
        self.last_leader_changes.push_front(change);
    }

    /// Records the duration of a write to the log. LATENCY shows it under the name of the event that Redis
    /// has for writes to its AOF.
    pub fn log_written(&mut self, now: WallClock, duration: Span) {
        self.syncs.record(duration.0, 1);
        self.recent.syncs.record(duration.0);
        self.latency_events.record("aof-fsync-always", now, duration);
    }

    /// How many keys of these databases were deleted and read since the last CONFIG RESETSTAT.
    pub fn key_counts(&self, databases: &Databases) -> KeyCounts {
        let (before, (hits, misses)) = (self.key_counts_before, databases.reads());
        KeyCounts {
            evicted: databases.evicted().saturating_sub(before.evicted),
            expired: databases.expired().saturating_sub(before.expired),
            hits: hits.saturating_sub(before.hits),
            misses: misses.saturating_sub(before.misses),
        }
    }

    /// CONFIG RESETSTAT: resets all statistics except the leader changes, the slow log and the latency
    /// events. `counts` is the present result of [`Statistics::key_counts`].
    pub fn reset(&mut self, counts: KeyCounts) {
        let old = std::mem::take(self);
        (self.leader_changes, self.last_leader_changes) = (old.leader_changes, old.last_leader_changes);
        (self.slow_log, self.latency_events) = (old.slow_log, old.latency_events);
        self.archive = old.archive;
        self.facts = old.facts;
        (self.link_failures, self.members) = (old.link_failures, old.members);
        let before = old.key_counts_before;
        self.key_counts_before = KeyCounts {
            evicted: before.evicted + counts.evicted,
            expired: before.expired + counts.expired,
            hits: before.hits + counts.hits,
            misses: before.misses + counts.misses,
        };
    }
}
