//! The oracle's view of data directories that begin with data, are copied, or return.

use quorate_raft::{Entry, HardState, Index, Membership, NodeId, Payload, Position};
use quorate_store::Store;

use super::members::Configurations;
use super::view::{Link, LogView};
use super::{Committed, NodeRecord, Oracle, REPLACED, StampInterval, Written};

/// What the oracle knew about a directory when it was copied.
#[derive(Default)]
pub(crate) struct DirectoryRecord(NodeRecord);

impl Oracle {
    /// Records the creation of an empty cluster. Nothing must be committed.
    pub(crate) fn begin_empty(&mut self, founders: &[NodeId]) {
        self.members = Configurations::new(Membership::of_voters(founders));
        self.nodes.fill_with(NodeRecord::default);
        self.elected.clear();
        self.votes.clear();
        self.chain.clear();
    }

    /// Records the creation of a cluster whose only voter has a snapshot up to `last`. Empty entries stand
    /// for the log before it, which no node has.
    pub(crate) fn begin_with_data(
        &mut self,
        id: NodeId,
        note: &str,
        last: Position,
        store: Store,
        at: StampInterval,
    ) {
        let Position { index, term } = last;
        self.members = Configurations::new(Membership::of_single_voter(id, index).with_note(note));
        for number in 1..=index.0 {
            let entry = Entry { term, payload: Payload::Noop };
            self.committed.push(Committed { link: Link { term, hash: number }, commit_term: term });
            self.chain.insert((Index(number), term), Written { hash: number, entry, stamped: at });
        }
        self.model.begin_with(index.0, store);
        self.nodes[usize::from(id.0)].disk = LogView::new(HardState { term, vote: None }, last, index.0);
    }

    /// The right digest after the entry at this position, if that entry is committed.
    pub(crate) fn digest_after(&self, last: Position) -> Option<u64> {
        self.committed_at(last.index).filter(|it| it.link.term == last.term).and(self.digest_at(last.index))
    }

    /// The last entry on the disk of a node.
    pub(crate) fn last_stored(&self, at: usize) -> Position {
        self.nodes[at].disk.last()
    }

    pub(crate) fn copy_directory(&self, at: usize) -> DirectoryRecord {
        let NodeRecord { log, disk, lost, pending, snapshot, .. } = &self.nodes[at];
        DirectoryRecord(NodeRecord {
            log: log.clone(),
            disk: disk.clone(),
            lost: lost.clone(),
            pending: pending.clone(),
            snapshot: *snapshot,
            ..NodeRecord::default()
        })
    }

    /// Gives a stopped node another directory. Unlike with [`Oracle::replace_node`], the present one may
    /// still be a member, so its acknowledgements continue to count.
    pub(crate) fn exchange_directory(&mut self, at: usize, other: DirectoryRecord) {
        let NodeRecord { disk, lost, mut unmounted, .. } = std::mem::take(&mut self.nodes[at]);
        self.replace_node(at);
        unmounted.extend(lost.into_iter().chain([disk]));
        self.nodes[at] = NodeRecord { unmounted, ..other.0 };
    }

    /// Gives a stopped node a copy of its own directory. What the copy lacks counts as lost by damage.
    pub(crate) fn roll_back(&mut self, at: usize, copy: DirectoryRecord) {
        let NodeRecord { disk, lost, unmounted, .. } = std::mem::take(&mut self.nodes[at]);
        self.nodes[at] = NodeRecord { lost: lost.or(Some(disk)), unmounted, ..copy.0 };
        self.nodes[at].check_repair();
        self.elected.values_mut().filter(|(leader, _)| *leader == at).for_each(|it| it.0 = REPLACED);
    }
}
