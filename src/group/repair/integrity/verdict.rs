//! What follows from the reports of the nodes: whose state is right, and whether an entry is skipped.

use quorate_commands::Condition;
use quorate_raft::{Index, Membership, NodeId};
use quorate_replica::Checkpoint;

use super::report::StateReport;
use crate::peers::records::PeerRecords;

/// The latest reports of the nodes that one node hears.
pub(super) struct Reports<'a> {
    pub(super) me: NodeId,
    /// With all its checkpoints, even if it is halted.
    pub(super) own: &'a StateReport,
    pub(super) others: &'a PeerRecords,
    pub(super) membership: &'a Membership,
    /// The membership at the last entry that this node has applied.
    pub(super) applied_membership: &'a Membership,
}

/// Why an entry is not skipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NoSkip {
    /// No voter has failed.
    NoFailure,
    /// This voter has executed the entry, or may still do so.
    MayExecute(NodeId),
    /// The halted voters are no majority.
    NoMajority,
    /// This node may have executed the entry, and may have told a client. An administrator can overrule this.
    Unknown(NodeId),
}

impl Reports<'_> {
    fn of(&self, node: NodeId) -> Option<&StateReport> {
        if node == self.me { Some(self.own) } else { self.others.state(node) }
    }

    /// All voters, with their reports.
    fn voters(&self) -> impl Iterator<Item = (NodeId, Option<&StateReport>)> {
        let voters = self.membership.members().iter().filter(|member| !member.role.is_learner());
        voters.map(|member| (member.id, self.of(member.id)))
    }

    /// The latest entry after which this node has a checkpoint, and a majority has one digest.
    pub(super) fn majority(&self) -> Option<Checkpoint> {
        self.own.checkpoints.iter().rev().find_map(|&Checkpoint { index, .. }| {
            let digest_of = |node| self.of(node)?.digest_at(index);
            let mut digests = self.voters().filter_map(|(node, _)| digest_of(node));
            let digest =
                digests.find(|it| self.membership.has_quorum(|node| digest_of(node) == Some(*it)))?;
            Some(Checkpoint { index, digest })
        })
    }

    /// Judges the store of this node by the checkpoints of the voters (R32). A checkpoint is the digest of a
    /// store after a log entry. The result is `Diverged` if a majority has another digest, `Disputed` if a
    /// voter has another digest and no majority decides, and `Serving` otherwise.
    ///
    /// The field `confirmed` of a report is the latest checkpoint on which its sender has seen a majority
    /// agree. The caller must have set `own.confirmed` to [`Reports::majority`].
    pub(super) fn compare(&self) -> Condition {
        // `right` is the latest checkpoint of a majority that this node can compare with its own. Another
        // node may have seen a later one than this node.
        let relayed = self.others.states().filter_map(|(_, report)| report.confirmed);
        let comparable = relayed.filter(|checkpoint| self.own.digest_at(checkpoint.index).is_some());
        // Of several checkpoints for the same entry, the last in the chain counts, so that of this node wins.
        let right = comparable.chain(self.own.confirmed).max_by_key(|checkpoint| checkpoint.index);
        let is_wrong = |report: &StateReport| {
            right.is_some_and(|right| report.digest_at(right.index).is_some_and(|it| it != right.digest))
        };
        if is_wrong(self.own) {
            return Condition::Diverged;
        }

        // Now for the differences that no majority has decided.
        let mut condition = Condition::Serving;
        for other in self.voters().filter_map(|(node, report)| report.filter(|_| node != self.me)) {
            // Only the latest checkpoint that both nodes have counts.
            let digests = |it: &Checkpoint| Some((it.index, self.own.digest_at(it.index)?, it.digest));
            let Some((index, own_digest, other_digest)) = other.checkpoints.iter().rev().find_map(digests)
            else {
                continue;
            };
            if own_digest == other_digest {
                continue;
            }
            // The majority has decided against the other node, or has confirmed this node at that entry or
            // later.
            if is_wrong(other) || right.is_some_and(|right| right.index >= index) {
                continue;
            }

            // Only an administrator can decide, with `RAFT.TRUST` on one of the two.
            match (self.own.is_trusted, other.is_trusted) {
                (true, false) => {}
                (false, true) => return Condition::Diverged,
                _ => condition = Condition::Disputed,
            }
        }
        condition
    }

    /// The log entry that all nodes must skip because it causes a panic, or why none may be skipped (R33). A
    /// node that has `Failed` has panicked at the entry after its `applied`. If voters have failed at
    /// different entries, only the last entry is a candidate: the voters that have reached it could execute
    /// the earlier ones.
    pub(super) fn entry_to_skip(&self) -> Result<Index, NoSkip> {
        let reports = || self.voters().filter_map(|(_, report)| report);
        let failed = || reports().filter(|report| report.condition == Condition::Failed);
        let applied = failed().map(|report| report.applied).max().ok_or(NoSkip::NoFailure)?;
        // An administrator has ordered the skip with `RAFT.SKIP`.
        let is_forced = failed().any(|report| report.applied == applied && report.may_skip);

        // A voter that may still execute the entry prevents the skip. Only a failure at this very entry rules
        // that out: a voter that has halted for another reason may have been repaired since its report. A
        // forced skip accepts that risk.
        let is_in_the_way = |report: &StateReport| {
            if is_forced {
                !report.condition.is_halted()
            } else {
                (report.condition, report.applied) != (Condition::Failed, applied)
            }
        };
        if let Some((node, _)) = self.voters().find(|(_, report)| report.is_some_and(is_in_the_way)) {
            return Err(NoSkip::MayExecute(node));
        }

        // The check above has passed over the voters without a report, so a majority must have reported.
        if !self.membership.has_quorum(|node| self.of(node).is_some()) {
            return Err(NoSkip::NoMajority);
        }

        // A witness is a node that may have executed the entry and answered the client. The skip would undo
        // that write, so it then needs an administrator.
        match self.possible_witness(applied) {
            Some(node) if !is_forced => Err(NoSkip::Unknown(node)),
            _ => Ok(applied.next()),
        }
    }

    /// A node that may have executed the entry after `applied`. Learners answer clients, too, and so did the
    /// members that were removed or replaced after that entry.
    fn possible_witness(&self, applied: Index) -> Option<NodeId> {
        let has_never_executed = |report: &StateReport| {
            (report.condition, report.applied) == (Condition::Failed, applied) && !report.may_have_executed
        };
        let mut members = self.membership.members().iter().chain(self.applied_membership.members());
        let witness = members.find(|member| {
            let is_gone = self.membership.get(member.id).is_none_or(|present| present.since != member.since);
            is_gone || !self.of(member.id).is_some_and(has_never_executed)
        });
        // The log does not name the founders, so a node that has joined later cannot tell who is gone.
        witness.map(|member| member.id).or(self.applied_membership.members().is_empty().then_some(self.me))
    }

    /// The voters that can lead instead of this halted node, and repair it.
    pub(super) fn successors(&self) -> impl Iterator<Item = NodeId> {
        let has_failed = self.own.condition == Condition::Failed;
        let can_lead = move |report: &StateReport| {
            report.condition == Condition::Serving && (!has_failed || report.applied > self.own.applied)
        };
        self.voters().filter(move |(_, report)| report.is_some_and(can_lead)).map(|(node, _)| node)
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::time::Instant;

    use super::*;
    use crate::peers::records::Report;

    /// A node with these digests after the entries 1, 2 and so on.
    fn serving(digests: &[u64]) -> Option<StateReport> {
        let checkpoints =
            (1..).zip(digests).map(|(index, digest)| Checkpoint { index: Index(index), digest: *digest });
        let applied = Index(digests.len() as u64);
        Some(StateReport { checkpoints: checkpoints.collect(), applied, ..StateReport::default() })
    }

    fn halted(condition: Condition, applied: u64) -> Option<StateReport> {
        Some(StateReport { condition, applied: Index(applied), ..StateReport::default() })
    }

    /// Asks the first of these voters. `None` is one that it does not hear.
    fn ask(nodes: &[Option<StateReport>]) -> (Condition, Result<Index, NoSkip>) {
        let ids: Vec<NodeId> = (1..).map(NodeId).take(nodes.len()).collect();
        let reports = ids.iter().zip(nodes).skip(1).filter_map(|(id, report)| Some((*id, report.clone()?)));
        let mut own = nodes[0].clone().unwrap();
        let mut others = PeerRecords::default();
        let membership = Membership::of_voters(&ids);
        reports.for_each(|(id, report)| others.record(id, Report::State(Instant(0), report)));
        let me = ids[0];
        let others = &others;
        let membership = &membership;
        let applied_membership = membership;
        own.confirmed = Reports { me, own: &own, others, membership, applied_membership }.majority();
        let reports = Reports { me, own: &own, others, membership, applied_membership };
        (reports.compare(), reports.entry_to_skip())
    }

    fn compare(nodes: &[Option<StateReport>]) -> Condition {
        ask(nodes).0
    }

    #[test]
    fn the_majority_decides_whose_state_is_right() {
        let right = serving(&[1, 2]);
        let wrong = serving(&[1, 7]);
        let other = serving(&[1, 8]);
        assert_eq!(compare(&[right.clone(), right.clone(), wrong.clone()]), Condition::Serving);
        assert_eq!(compare(&[wrong.clone(), right.clone(), right.clone()]), Condition::Diverged);
        assert_eq!(compare(&[right.clone(), wrong.clone(), other]), Condition::Disputed);
        assert_eq!(compare(&[right.clone(), wrong.clone(), None]), Condition::Disputed);
        assert_eq!(compare(&[right.clone(), wrong.clone(), serving(&[1])]), Condition::Disputed);
        assert_eq!(compare(&[serving(&[1, 2, 3]), serving(&[1, 7, 9]), right.clone()]), Condition::Serving);
        assert_eq!(compare(&[right.clone(), serving(&[1]), None]), Condition::Serving, "it is only behind");
        let confirmed = Some(Checkpoint { index: Index(2), digest: 2 });
        let relaying = right.map(|report| StateReport { confirmed, ..report });
        assert_eq!(compare(&[wrong, relaying, None]), Condition::Diverged);
    }

    #[test]
    fn an_administrator_decides_only_without_a_majority() {
        let trusted = |digest| serving(&[digest]).map(|report| StateReport { is_trusted: true, ..report });
        assert_eq!(compare(&[trusted(1), serving(&[2]), None]), Condition::Serving);
        assert_eq!(compare(&[serving(&[2]), trusted(1), None]), Condition::Diverged);
        assert_eq!(compare(&[trusted(2), trusted(1), None]), Condition::Disputed);
        assert_eq!(compare(&[trusted(1), serving(&[2]), serving(&[2])]), Condition::Diverged);
        assert_eq!(compare(&[serving(&[2]), trusted(1), serving(&[2])]), Condition::Serving);
    }

    #[test]
    fn a_member_that_was_removed_after_the_entry_may_have_executed_it() {
        let me = NodeId(1);
        let own = &halted(Condition::Failed, 4).unwrap();
        let others = &PeerRecords::default();
        let membership = &Membership::of_voters(&[me]);
        let applied_membership = &Membership::of_voters(&[me, NodeId(2)]);
        let reports = Reports { me, own, others, membership, applied_membership };
        assert_eq!(reports.entry_to_skip(), Err(NoSkip::Unknown(NodeId(2))));
        let without_founders = Reports { applied_membership: &Membership::default(), ..reports };
        assert_eq!(without_founders.entry_to_skip(), Err(NoSkip::Unknown(me)));
    }

    #[test]
    fn an_entry_is_skipped_only_if_no_voter_can_have_executed_it() {
        let skip = |nodes: &[Option<StateReport>]| ask(nodes).1;
        let failed = |at| halted(Condition::Failed, at);
        let diverged = |at| halted(Condition::Diverged, at);
        assert_eq!(skip(&[failed(4), failed(4), failed(4)]), Ok(Index(5)));
        assert_eq!(skip(&[failed(2), failed(4), failed(4)]), Err(NoSkip::MayExecute(NodeId(1))));
        assert_eq!(skip(&[failed(4), failed(4), serving(&[1])]), Err(NoSkip::MayExecute(NodeId(3))));
        assert_eq!(skip(&[failed(4), failed(4), diverged(5)]), Err(NoSkip::MayExecute(NodeId(3))));
        assert_eq!(skip(&[failed(4), failed(4), None]), Err(NoSkip::Unknown(NodeId(3))));
        let forced = failed(4).map(|report| StateReport { may_skip: true, ..report });
        assert_eq!(skip(&[failed(4), forced.clone(), None]), Ok(Index(5)));
        assert_eq!(skip(&[failed(2), forced.clone(), diverged(3)]), Ok(Index(5)));
        let executed = failed(4).map(|report| StateReport { may_have_executed: true, ..report });
        assert_eq!(skip(&[failed(4), failed(4), executed.clone()]), Err(NoSkip::Unknown(NodeId(3))));
        assert_eq!(skip(&[failed(4), forced.clone(), executed]), Ok(Index(5)));
        assert_eq!(skip(&[forced.clone(), None, None]), Err(NoSkip::NoMajority));
        assert_eq!(skip(&[forced, failed(4), serving(&[1; 5])]), Err(NoSkip::MayExecute(NodeId(3))));
    }
}
