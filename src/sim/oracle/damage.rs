//! The oracle's checks for nodes whose files were damaged (R38).
//!
//! Until such a node has a log that is as up to date as its former one, the former log counts: for the
//! entries that the node has acknowledged (S8, S9), and for its votes (D7).

use quorate_raft::{Index, Member, MemberRole, NodeId, Position, Recovered, Term};

use super::view::LogView;
use super::{Checked, NodeRecord, Oracle, Violation, fail, members};

impl NodeRecord {
    /// Whether the log on disk has this entry, or had it before it was damaged.
    pub(super) fn has_stored(&self, index: Index, hash: u64) -> bool {
        [&self.disk].into_iter().chain(&self.lost).chain(&self.unmounted).any(|log| log.holds(index, hash))
    }

    /// Forgets the former log if the present one is as up to date.
    pub(super) fn check_repair(&mut self) {
        self.lost.take_if(|lost| self.disk.last() >= lost.last());
    }

    /// The log in memory, the one on disk, and the former one.
    pub(super) fn logs(&self) -> impl Iterator<Item = &LogView> {
        [&self.log, &self.disk].into_iter().chain(&self.lost)
    }

    fn best_log(&self) -> &LogView {
        self.lost.as_ref().unwrap_or(&self.disk)
    }
}

impl Oracle {
    /// D3: checks a log that a node has recovered from damaged files. It must be a part of some leader's log,
    /// with the former term and vote. Records what is lost.
    pub(super) fn check_damaged_log(&mut self, at: usize, id: NodeId, found: &Recovered) -> Checked {
        let view = self.view_of(id, found)?;
        let (last, record) = (view.last(), &mut self.nodes[at]);
        let written = self.chain.get(&(last.index, last.term)).map(|written| written.hash);
        if last != view.start && written != Some(view.last_hash()) {
            return fail("D6", format!("{id:?} recovers entries up to {last:?} that no leader has written"));
        }
        let snapshot_term = found.snapshot.map_or(Term(0), |snapshot| snapshot.last.term);
        let has_vote = |log: &LogView| {
            log.hard == view.hard || log.hard.term < snapshot_term && view.hard.term == snapshot_term
        };
        // Nothing depends on pending writes, so the earliest possible log is enough.
        let (mut former, mut steps) = (record.disk.clone(), record.pending.iter().flat_map(|it| &it.steps));
        while !has_vote(&former) {
            let Some(step) = steps.next() else {
                return fail(
                    "D3",
                    format!("{id:?} recovers {:?}; expected {:?}", view.hard, record.disk.hard),
                );
            };
            former.apply(step);
        }
        // A pending write can also have replaced entries by older ones.
        let mut lowest = former.clone();
        for step in steps {
            former.apply(step);
            if former.last() < lowest.last() {
                lowest = former.clone();
            }
        }
        record.lost = record.lost.take().into_iter().chain([lowest]).max_by_key(LogView::last);
        Ok(())
    }

    /// D7: checks that a node that lacks entries votes only for a log that is as up to date as its former
    /// one, and so not for itself.
    pub(super) fn check_vote_after_damage(&self, at: usize, candidate: NodeId, term: Term) -> Checked {
        let (Some(lost), Some(last)) = (&self.nodes[at].lost, self.candidates.get(&(candidate, term))) else {
            return Ok(());
        };
        if *last >= lost.last() {
            return Ok(());
        }
        let (former, commit) = (lost.last(), self.nodes[at].witnessed_commit);
        if *last < commit {
            return fail(
                "D13",
                format!("node {at} was told of {commit:?}, and votes for a log up to {last:?}"),
            );
        }
        fail("D7", format!("node {at} had {former:?}, and votes for {candidate:?}, which has only {last:?}"))
    }

    /// Records that a node was told of a committed entry, or with `None` that it has restarted.
    pub(crate) fn set_witnessed_commit(&mut self, at: usize, commit: Option<Position>) {
        let known = &mut self.nodes[at].witnessed_commit;
        *known = commit.map(|commit| commit.max(*known)).unwrap_or_default();
    }

    /// Whether a node lacks entries that it had.
    pub(crate) fn lacks_entries(&self, at: usize) -> bool {
        self.nodes[at].lost.is_some()
    }

    /// Whether it was told of none of these entries.
    pub(crate) fn lacks_unwitnessed_entries(&self, at: usize) -> bool {
        self.lacks_entries(at) && self.nodes[at].witnessed_commit <= self.nodes[at].disk.last()
    }

    /// The most up-to-date position that these nodes can restore from a snapshot up to `snapshot` and from
    /// the entries that `has_copy` accepts. It gets the position before an entry, and that of the entry.
    pub(crate) fn restorable(
        &self,
        nodes: &[usize],
        snapshot: Position,
        has_copy: impl Fn(Position, Position) -> bool,
    ) -> Result<Position, Violation> {
        let hash = self.hash_of_snapshot(NodeId(0), snapshot)?;
        let logs = nodes.iter().map(|at| self.nodes[*at].best_log());
        let ends = logs.filter(|log| log.holds(snapshot.index, hash)).map(|log| {
            let next = |end: &Position| {
                let index = end.index.next();
                let committed = self.committed_at(index).filter(|_| index < log.start.index);
                let term = log.term_at(index).or(committed.map(|committed| committed.link.term))?;
                Some(Position { index, term }).filter(|next| has_copy(*end, *next))
            };
            std::iter::successors(Some(snapshot), next).last().unwrap_or(snapshot)
        });
        Ok(ends.max().unwrap_or(snapshot))
    }

    /// Whether these nodes are a majority that may vote for a candidate whose log ends at `last`.
    /// `claimed` returns where a node itself says that its log ended: that can include a write which was
    /// never reported.
    pub(crate) fn can_elect(
        &self,
        nodes: &[usize],
        (candidate, last): (usize, Position),
        claimed: impl Fn(usize) -> Position,
    ) -> bool {
        let may_vote = |at| nodes.contains(&at) && self.nodes[at].best_log().last().max(claimed(at)) <= last;
        let is_voter =
            |member: &Member| usize::from(member.id.0) == candidate && member.role == MemberRole::Voter;
        may_vote(candidate)
            && self.possible_memberships().all(|membership| {
                membership.members().iter().any(is_voter) && members::is_quorum(membership, may_vote)
            })
    }
}
