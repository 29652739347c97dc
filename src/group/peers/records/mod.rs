//! What a node knows about each node of its group: one record for each, including itself.
//!
//! For example, node 2 reports a full disk. The leader stores that in its record, and no longer counts it
//! among the nodes with space. Invariant: no such fact outlives what it describes. So:
//!
//! * A record ends when its node is neither a peer nor connected. A node that joins gets reports before its
//!   log names their senders, and these are not repeated.
//! * What describes a running process ends earlier, with the connection to it. The rest must remain, because
//!   an earlier release reports it again only if the connection in the other direction was lost, too.
//! * Reports that their sender repeats expire.
//!
//! `facts` has the rule for sending. Addresses are in `Peers`, which needs them without a group.

mod exchange;
mod facts;
#[cfg(test)]
mod tests;

use quorate_base::budget::Budget;
use quorate_base::pool::to_usize;
use quorate_base::small_map::SmallMap;
use quorate_base::time::{Instant, Span};
use quorate_commands::Condition;
use quorate_raft::{Index, NodeId};
use quorate_replica::{MemoryReport, NodeReport};
use quorate_store::ClusterVersion;

use self::facts::Facts;
use crate::StateReport;
use crate::disk::snapshot_turns::SnapshotTurns;

/// How often the report of a stalled disk is repeated before it would expire.
const STALL_REPORTS_PER_LIFETIME: u64 = 4;

/// How long the memory of a voter limits log entries after it has stopped reporting. It may only be busy, or
/// restart.
const SILENCE_MAX: Span = Span::milliseconds(120_000);

/// Something that becomes known about a node.
#[derive(Debug)]
pub(crate) enum Report {
    DiskFull(bool),
    /// At this time, it has a log write that does not end (R8). It can still reply to heartbeats.
    DiskStalled(Instant),
    /// How many bytes of keys its disk can hold; 0 if that is unknown.
    DiskCapacity(u64),
    Memory(MemoryReport),
    /// Whether its clients cache values, or wait for changes, and so need each commit index at once.
    HasCaches(bool),
    /// Whether it has uncounted subscribers.
    Uncounted(bool),
    /// The last entry that its following responses take into account.
    Executed(Index),
    /// It leads, and gets no replies from these followers. This replaces the reports of other leaders.
    Unresponsive(Vec<NodeId>),
    /// The state of its store at this time.
    State(Instant, StateReport),
    /// It has had this committed entry on its disk (R41).
    Acknowledged(Index),
    /// The highest cluster version that it lets the leader activate.
    VersionMax(ClusterVersion),
    SnapshotTurns(SnapshotTurns),
}

#[derive(Debug, Default)]
struct Record {
    process: RunningProcess,
    /// The facts about this node that the other one has got.
    sent: Facts,
    acknowledged: Option<Index>,
    unresponsive: Vec<NodeId>,
    uncounted: Option<Uncounted>,
    stalled_at: Option<Instant>,
    memory: Option<MemoryReport>,
    disk: Option<u64>,
    /// The last [`NodeReport::planned`] that was known.
    planned: Option<Dated<u64>>,
}

/// The part of a record that ends with the connection.
#[derive(Debug, Default)]
struct RunningProcess {
    is_disk_full: bool,
    has_caches: bool,
    executed: Option<Index>,
    state: Option<Dated<StateReport>>,
    version_max: Option<ClusterVersion>,
    snapshot_turns: Option<SnapshotTurns>,
}

#[derive(Clone, Copy, Debug)]
struct Dated<T> {
    at: Instant,
    value: T,
}

/// A node has confirmed subscriptions that the log lacks; see `subscribers`.
#[derive(Debug, Default)]
struct Uncounted {
    /// When the first script began to wait for them.
    awaited_since: Option<Instant>,
}

/// The records of all nodes.
#[derive(Debug, Default)]
pub(crate) struct PeerRecords {
    records: SmallMap<NodeId, Record>,
    /// Whether the turns of snapshots may have to change because of another node.
    pub(crate) has_snapshot_news: bool,
}

/// Changes.
impl PeerRecords {
    /// Empty records for these nodes.
    pub(crate) fn new(nodes: &[NodeId]) -> PeerRecords {
        let mut records = SmallMap::default();
        nodes.iter().for_each(|node| records.insert(*node, Record::default()));
        PeerRecords { records, has_snapshot_news: false }
    }

    pub(crate) fn record(&mut self, node: NodeId, report: Report) {
        if let Report::Unresponsive(_) = report {
            self.forget_unresponsive();
        }
        self.has_snapshot_news |= matches!(report, Report::SnapshotTurns(_));

        let record = self.entry(node);
        match report {
            Report::DiskFull(is_full) => record.process.is_disk_full = is_full,
            Report::DiskStalled(at) => record.stalled_at = Some(at),
            Report::DiskCapacity(bytes) => record.disk = Some(bytes).filter(|bytes| *bytes > 0),
            Report::Memory(memory) => record.memory = Some(memory),
            Report::HasCaches(has_any) => record.process.has_caches = has_any,
            Report::Uncounted(has_any) => record.uncounted = has_any.then(Uncounted::default),
            Report::Executed(index) => record.process.executed = Some(index),
            Report::Unresponsive(nodes) => record.unresponsive = nodes,
            Report::State(at, value) => record.process.state = Some(Dated { at, value }),
            Report::Acknowledged(index) => record.acknowledged = record.acknowledged.max(Some(index)),
            Report::VersionMax(version) => record.process.version_max = Some(version),
            Report::SnapshotTurns(turns) => record.process.snapshot_turns = Some(turns),
        }
    }

    fn forget_unresponsive(&mut self) {
        self.records.values_mut().for_each(|record| record.unresponsive.clear());
    }

    /// A connection with a node is new, in either direction. So that node may have missed or forgotten facts.
    pub(crate) fn connected(&mut self, node: NodeId) {
        self.entry(node).sent = Facts::default();
    }

    /// The connection to a node was lost. Its process may have ended.
    fn disconnected(&mut self, node: NodeId) {
        self.entry(node).process = RunningProcess::default();
    }

    fn retain(&mut self, is_needed: impl Fn(NodeId) -> bool) {
        self.records.retain(|node, _| is_needed(node));
    }

    pub(crate) fn expire_states(&mut self, now: Instant, lifetime: Span) {
        for record in self.records.values_mut() {
            record.process.state.take_if(|state| now - state.at >= lifetime);
        }
    }

    /// Lets a script wait for the nodes with uncounted subscribers that can report them, for at most
    /// `patience` each. Returns whether it has to.
    pub(crate) fn await_uncounted(
        &mut self,
        now: Instant,
        patience: Span,
        can_report: impl Fn(NodeId) -> bool,
    ) -> bool {
        let mut must_wait = false;
        for (node, record) in self.records.iter_mut() {
            let Some(Uncounted { awaited_since }) = &mut record.uncounted else { continue };
            *awaited_since = can_report(node).then(|| awaited_since.unwrap_or(now));
            must_wait |= awaited_since.is_some_and(|since| now < since + patience);
        }
        must_wait
    }

    /// Notes whether another node still reports, and returns the memory and the disk that count for it.
    pub(crate) fn update_resources(&mut self, now: Instant, node: NodeId) -> NodeReport {
        let planned = self.state(node).map(|state| state.capacity).filter(|bytes| *bytes > 0);
        let record = self.entry(node);
        record.planned = planned.map(|value| Dated { at: now, value }).or(record.planned);
        let memory = record.planned.filter(|last| now - last.at < SILENCE_MAX).map(|last| {
            let of_earlier_release = || to_usize(Budget::for_keys_max(last.value).total());
            record.memory.unwrap_or_else(|| MemoryReport::nominal(of_earlier_release()))
        });
        NodeReport { node, planned: planned.map(to_usize), memory, disk: record.disk.map(to_usize) }
    }

    fn entry(&mut self, node: NodeId) -> &mut Record {
        if !self.records.contains_key(node) {
            self.records.insert(node, Record::default());
        }
        self.records.get_mut(node).expect("the record was just added")
    }
}

/// Questions.
impl PeerRecords {
    /// The other nodes whose disks are full.
    pub(crate) fn with_full_disk(&self) -> impl Iterator<Item = NodeId> {
        self.nodes(|record| record.process.is_disk_full)
    }

    fn with_caches(&self) -> impl Iterator<Item = NodeId> {
        self.nodes(|record| record.process.has_caches)
    }

    pub(crate) fn with_uncounted(&self) -> impl Iterator<Item = NodeId> {
        self.nodes(|record| record.uncounted.is_some())
    }

    pub(crate) fn with_stalled_disk(&self, now: Instant, lifetime: Span) -> impl Iterator<Item = NodeId> {
        self.nodes(move |record| record.stalled_at.is_some_and(|at| now - at < lifetime))
    }

    fn is_stall_report_due(&self, now: Instant, lifetime: Span, own: NodeId) -> bool {
        self.with_stalled_disk(now, lifetime.divided(STALL_REPORTS_PER_LIFETIME)).all(|node| node != own)
    }

    pub(crate) fn executed(&self, node: NodeId) -> Option<Index> {
        self.records.get(node)?.process.executed
    }

    pub(crate) fn version_max(&self, node: NodeId) -> Option<ClusterVersion> {
        self.records.get(node)?.process.version_max
    }

    pub(crate) fn snapshot_turns(&self, node: NodeId) -> Option<&SnapshotTurns> {
        self.records.get(node)?.process.snapshot_turns.as_ref()
    }

    pub(crate) fn acknowledged(&self, node: NodeId) -> Option<Index> {
        self.records.get(node)?.acknowledged
    }

    fn is_unresponsive(&self, node: NodeId, leader: NodeId) -> bool {
        self.records.get(leader).is_some_and(|record| record.unresponsive.contains(&node))
    }

    pub(crate) fn state(&self, node: NodeId) -> Option<&StateReport> {
        self.records.get(node)?.process.state.as_ref().map(|state| &state.value)
    }

    pub(crate) fn states(&self) -> impl Iterator<Item = (NodeId, &StateReport)> {
        self.records.keys().filter_map(|node| Some((node, self.state(node)?)))
    }

    /// The condition of another node. Without a report, it counts as serving.
    pub(crate) fn condition_of(&self, node: NodeId) -> Condition {
        self.state(node).map_or(Condition::Serving, |state| state.condition)
    }

    fn nodes(&self, is_wanted: impl Fn(&Record) -> bool) -> impl Iterator<Item = NodeId> {
        self.records.iter().filter(move |(_, record)| is_wanted(record)).map(|(node, _)| node)
    }
}
