//! What the nodes report about their memory and disks, and which of them count.
//!
//! Every voter executes every entry, so the one with the least memory counts. What other programs take counts
//! only on a majority, and so do the disks: a minority can fail without stopping the cluster.

use quorate_base::pool::{Account, Pool, UNLIMITED};
use quorate_raft::{Membership, NodeId};
use serde::{Deserialize, Serialize};

/// The memory of one node, in bytes. A *level* includes the replicated data, so it does not change with each
/// write, and holds for a node that is behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemoryReport {
    /// What the node may use.
    total: usize,
    /// The keys and sessions, and what can become free beside them.
    spare_level: usize,
    /// These, the history of etcd, and what is free now.
    free_level: usize,
    /// By how much other programs lower both levels.
    foreign: usize,
}

impl MemoryReport {
    /// The report of the node with this pool.
    pub fn of(pool: &Pool) -> MemoryReport {
        let data = pool.held(Account::Keys) + pool.held(Account::Sessions);
        let replicated = data + pool.held(Account::EtcdHistory);
        MemoryReport {
            total: pool.total(),
            spare_level: pool.usable().saturating_sub(pool.lasting() - data),
            free_level: pool.usable().saturating_sub(pool.used() - replicated),
            foreign: pool.unaccounted().foreign,
        }
    }

    /// The report of an idle node that may use `total` bytes.
    pub fn nominal(total: usize) -> MemoryReport {
        MemoryReport::of(&Pool::new(total))
    }

    /// Whether a size differs from that in another report by more than this.
    pub fn differs(self, other: MemoryReport, tolerance: usize) -> bool {
        let sizes = |it: MemoryReport| [it.spare_level, it.free_level, it.foreign];
        self.total != other.total
            || sizes(self).into_iter().zip(sizes(other)).any(|(own, other)| own.abs_diff(other) > tolerance)
    }

    /// Up to which size the keys and sessions can grow, without other programs.
    pub fn capacity(self) -> usize {
        // Refusing so little data would not save the node.
        let pool = Pool::new(self.total);
        self.spare_level.saturating_sub(pool.working_bytes()).max(pool.reserve())
    }

    /// The report without the memory that other programs use. The working memory absorbs a little of that.
    fn beside_others(self) -> MemoryReport {
        let foreign = self.foreign.saturating_sub(Pool::new(self.total).working_bytes() / 4);
        let [spare_level, free_level] =
            [self.spare_level, self.free_level].map(|level| level.saturating_sub(foreign));
        MemoryReport { spare_level, free_level, foreign: 0, ..self }
    }
}

/// The report of the node with this pool, if rooms must leave `margin` bytes of its free memory. That does
/// not lower its capacity.
pub fn report_with_margin(pool: &Pool, margin: usize) -> MemoryReport {
    let report = MemoryReport::of(pool);
    MemoryReport { free_level: report.free_level.saturating_sub(margin), ..report }
}

/// All that is known about the resources of one node. `None` stands for unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeReport {
    /// The node.
    pub node: NodeId,
    /// How many bytes of keys it holds without `maxmemory`. `None` while the node is silent: one that is down
    /// must not stop the writes of the others.
    pub planned: Option<usize>,
    /// Its memory. Of a silent node only the total counts, because it may execute all entries afterwards.
    pub memory: Option<MemoryReport>,
    /// How many bytes of keys its disk can hold.
    pub disk: Option<usize>,
}

/// A size in bytes, and the node from which it follows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Bound {
    pub(crate) bytes: usize,
    pub(crate) node: NodeId,
}

/// The lowest of the reported sizes that count. The default has no bounds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Bounds {
    pub(crate) total: Option<Bound>,
    /// The total without silent nodes.
    pub(crate) present_total: Option<Bound>,
    pub(crate) planned: Option<Bound>,
    /// See [`MemoryReport::capacity`].
    pub(crate) measured: Option<Bound>,
    /// What other programs leave of the measured capacity.
    pub(crate) beside_others: Option<Bound>,
    pub(crate) spare_level: Option<Bound>,
    pub(crate) free_level: Option<Bound>,
    pub(crate) disk: Option<Bound>,
    /// The capacity of the smallest disk of any member, also of a learner.
    pub(crate) smallest_disk: Option<usize>,
}

impl Bounds {
    /// Combines the nodes' reports about their memory and disks into bounds for the cluster. Each bound is a
    /// size in bytes, with the node that sets it. Memory is bounded by the smallest voter, because each voter
    /// executes every entry. Disks and the memory that other programs take only count on a majority, because
    /// a minority may fail.
    ///
    /// `planned` is the share of a node's memory for keys, and `measured` what really fits. A *level* is the
    /// size of the data plus the memory that is free now (`free_level`), or can become free (`spare_level`).
    pub(crate) fn of(reports: &[NodeReport], membership: &Membership) -> Bounds {
        // A `Size` picks one number from a report. `all` lists it for the voters, and `lowest` finds its
        // minimum.
        type Size<'a> = &'a dyn Fn(&NodeReport) -> Option<usize>;
        let all = |size: Size<'_>| -> Vec<Bound> {
            let voters = reports.iter().filter(|report| membership.will_vote(report.node));
            voters
                .filter_map(|report| Some(Bound { bytes: size(report)?.min(UNLIMITED), node: report.node }))
                .collect()
        };
        let lowest = |size: Size<'_>| all(size).into_iter().min();

        // The memory report of a running node. A node that has gone silent has no `planned`, and its last
        // measurement is outdated.
        let present = |report: &NodeReport| report.planned.and(report.memory);

        // The size that a majority has, after subtracting what other programs use.
        let shared = |size: fn(MemoryReport) -> usize| {
            of_majority(&all(&|report| Some(size(present(report)?.beside_others()))), membership)
        };

        // The lower of `shared` and the lowest voter's own size. A silent voter counts with the size of an
        // idle node (`nominal`), because it may have to execute all entries when it returns.
        let level = |size: fn(MemoryReport) -> usize| {
            let nominal = |report: &NodeReport| Some(MemoryReport::nominal(report.memory?.total));
            let own = lowest(&|report| present(report).or_else(|| nominal(report)).map(size));
            own.into_iter().chain(shared(size)).min()
        };

        Bounds {
            total: lowest(&|report| Some(report.memory?.total)),
            present_total: lowest(&|report| Some(present(report)?.total)),
            planned: lowest(&|report| report.planned),
            measured: lowest(&|report| present(report).map(MemoryReport::capacity)),
            beside_others: shared(MemoryReport::capacity),
            spare_level: level(|memory| memory.spare_level),
            free_level: level(|memory| memory.free_level),
            disk: of_majority(&all(&|report| report.disk), membership),
            smallest_disk: reports.iter().filter_map(|report| report.disk).min(),
        }
    }
}

/// The largest size that a majority has. `None` if a majority has not reported any.
fn of_majority(sizes: &[Bound], membership: &Membership) -> Option<Bound> {
    let is_held =
        |bytes| membership.has_quorum(|node| sizes.iter().all(|it| it.node != node || it.bytes >= bytes));
    sizes.iter().copied().filter(|size| is_held(size.bytes)).max().filter(|_| !is_held(usize::MAX))
}
