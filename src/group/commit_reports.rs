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
use quorate_raft::{InvalidMessage, NodeId, Position};
use quorate_store::Rule;

use crate::peers::{PeerMessage, Peers};
use crate::records::Report;
use crate::{CommitReport, Group, Notice, Roster};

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

    /// Sends the report on a new connection.
    pub(crate) fn report_commit(&self, to: NodeId, peers: &mut Peers) {
        let Some(known) = peers.identities.known(to) else { return };
        // A learner has stored its own entry before it became a voter. Earlier entries may have been
        // acknowledged by another directory.
        let is_voter = self.replica.membership().get(to).is_some_and(|it| !it.role.is_learner());
        let recorded = self.records.acknowledged(to).filter(|index| *index >= known.added_by);
        let acknowledged = recorded.or(is_voter.then_some(known.added_by)).unwrap_or_default();
        let commit = self.replica.commit_position();
        let report = CommitReport {
            directory: known.incarnation,
            commit,
            is_in_roster: Roster::of(self.replica.applied_membership()).identity(self.id()).is_some(),
            acknowledged: acknowledged.min(commit.index),
        };
        peers.send_if_supported(to, Rule::CommitReports, &PeerMessage::Committed(report));
    }

    /// Handles a report, before any later request for a vote. `own` is the directory of this node.
    pub(crate) fn receive_commit_report(
        &mut self,
        now: Instant,
        from: NodeId,
        report: CommitReport,
        own: Incarnation,
    ) {
        if report.directory != own {
            return;
        }
        if report.is_in_roster && Roster::of(self.replica.membership()).has_never_had(from) {
            self.succession.unknown_member = Some((from, report.commit));
            self.yield_to_unknown_member();
        }
        self.replica.record_commit(now, report.commit);
        if self.replica.status().last.index < report.acknowledged && !self.lacks_entries() {
            self.record_older_copy(now, report.commit);
        }
    }

    /// Supersedes this node if its log can no longer get the entry that added a member which has reported.
    pub(crate) fn yield_to_unknown_member(&mut self) {
        let is_conflict = |reason| matches!(reason, InvalidMessage::ReplacesCommitted(_));
        let is_decided = |(_, commit): &mut (NodeId, Position)| {
            self.replica.status().last >= *commit || self.output.invalid.iter().any(|it| is_conflict(it.1))
        };
        if let Some((member, _)) = self.succession.unknown_member.take_if(is_decided)
            && !self.is_superseded()
            && Roster::of(self.replica.membership()).has_never_had(member)
        {
            self.succession.supersede(&format!("node {}", member.0));
            self.file_checks.notices.push(Notice::ContinuedOlderCopy { member });
        }
    }
}
