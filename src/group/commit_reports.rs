//! Notices a data directory that has returned to an earlier state, as after a rollback of its machine (R41).
//!
//! Such a node has restarted, so all its connections are new. On each, it is told what is committed, and it
//! then votes for no log without these entries. That is right for every node, so it needs no proof of a loss.
//! A node that was the leader also knows what the receiver has acknowledged. If that is missing, the receiver
//! counts as damaged.
//!
//! A copy from a time when the node was the only voter needs no votes, and may have continued by itself. Its
//! log then lacks the members that have joined since, and cannot get their entries. It yields to them.

use quorate_base::identity::Incarnation;
use quorate_base::time::Instant;
use quorate_raft::{InvalidMessage, Member, NodeId};
use quorate_store::Rule;

use crate::peers::{PeerMessage, Peers};
use crate::records::Report;
use crate::succession::{Successor, UnknownMember};
use crate::{CommitReport, Group, Notice, Roster};

impl CommitReport {
    /// Whether the sender knows that this member was removed. One with a new disk still has its place.
    fn has_removed(&self, member: &Member) -> bool {
        !self.members.is_empty() && self.applied >= member.since && !self.members.contains(&member.id)
    }
}

impl Group {
    /// If this node leads, records which committed entries its followers have on their disks.
    pub(crate) fn record_acknowledgements(&mut self) {
        let commit = self.replica.status().commit;
        for member in self.replica.membership().members() {
            if let Some(matched) = self.replica.matched(member.id) {
                self.records.record(member.id, Report::Acknowledged(matched.min(commit)));
            }
        }
    }

    /// Sends the report on a new connection, or when this node was superseded.
    pub(crate) fn report_commit(&self, to: NodeId, peers: &mut Peers) {
        // No other node has what an older copy has committed, so its report would prevent all elections.
        let Some(known) = peers.identities.known(to).filter(|_| !self.succession.is_older_copy()) else {
            return;
        };
        // A learner has stored its own entry before it became a voter. Earlier entries may have been
        // acknowledged by another directory.
        let is_voter = self.replica.membership().get(to).is_some_and(|it| !it.role.is_learner());
        let recorded = self.records.acknowledged(to).filter(|index| *index >= known.added_by);
        let acknowledged = recorded.or(is_voter.then_some(known.added_by)).unwrap_or_default();
        let commit = self.replica.commit_position();
        let membership = self.replica.applied_membership();
        let members = if self.is_superseded() { &[] } else { membership.members() };
        let own = Roster::of(membership).identity(self.id());
        let report = CommitReport {
            directory: known.incarnation,
            commit,
            since: own.filter(|it| it.incarnation == peers.identities.incarnation()).map(|it| it.added_by),
            applied: self.replica.applied_position().index,
            members: members.iter().map(|member| member.id).collect(),
            is_voter: membership.will_vote(self.id()),
            acknowledged: acknowledged.min(commit.index),
        };
        peers.send_if_supported(to, Rule::CommitReports, &PeerMessage::Committed(report));
    }

    /// Handles a report, before any later request for a vote. `own` is the directory of this node.
    pub(crate) fn receive_commit_report(
        &mut self,
        now: Instant,
        from: NodeId,
        report: &CommitReport,
        own: Incarnation,
    ) {
        if report.directory != own {
            return;
        }
        let membership = self.replica.membership();
        self.succession
            .record_removals(from, membership.members().iter().filter(|it| report.has_removed(it)));
        let voter_by = report.is_voter.then_some(report.applied);
        let sender =
            report.since.map(|since| UnknownMember { id: from, since, voter_by, commit: report.commit });
        if sender.is_some_and(|sender| sender.missing_entry(membership).is_some()) {
            self.succession.unknown_member = sender;
            self.yield_to_unknown_member();
        }
        self.replica.record_commit(now, report.commit);
        if self.replica.status().last.index < report.acknowledged && !self.lacks_entries() {
            self.record_older_copy(now, report.commit);
        }
    }

    /// Supersedes this node if its log can no longer get the entry that added or promoted a member.
    pub(crate) fn yield_to_unknown_member(&mut self) {
        let is_conflict = |reason| matches!(reason, InvalidMessage::ReplacesCommitted(_));
        let is_decided = |member: &mut UnknownMember| {
            let status = self.replica.status();
            member.missing_entry(self.replica.membership()).is_none_or(|index| status.commit >= index)
                || status.last >= member.commit
                || self.output.invalid.iter().any(|it| is_conflict(it.1))
        };
        if let Some(member @ UnknownMember { id, .. }) = self.succession.unknown_member.take_if(is_decided)
            && !self.is_superseded()
            && member.missing_entry(self.replica.membership()).is_some()
        {
            self.succession.supersede(Successor::LaterMember(id));
            self.file_checks.notices.push(Notice::ContinuedOlderCopy { member: id });
        }
    }
}
