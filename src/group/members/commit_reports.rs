//! Notices a data directory that has returned to an earlier state, as after a rollback of its machine (R41).
//!
//! Such a node has restarted, so all its connections are new. On each, it is told what is committed. While a
//! voter that has told it is connected, it votes for no log without these entries. That is right for every
//! node, so it needs no proof of a loss. A voter that was the leader also knows what the receiver has
//! acknowledged. If that is missing, the receiver counts as damaged.
//!
//! The report of any other node only causes a warning: no outsider may stop a cluster.

use quorate_base::identity::Incarnation;
use quorate_base::time::Instant;
use quorate_raft::{Envelope, Index, Member, Message, NodeId, Position};
use quorate_store::Rule;

use crate::peers::records::Report;
use crate::peers::{PeerMessage, Peers};
use crate::{CommitReport, Group, Notice, Roster};

/// A report that the log of this node does not confirm yet.
#[derive(Debug)]
pub(crate) struct OpenReport {
    report: CommitReport,
    has_warned: bool,
}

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

    /// Tells the node `to` which entry is committed, and which entry it has acknowledged. So that node
    /// notices if its data directory has returned to an older copy, as after a rollback of its machine (R41).
    ///
    /// Called on a new connection, after an invalid message, and when this node was superseded, that is, has
    /// stopped in favor of a cluster that was recovered or restored from its own.
    pub(crate) fn report_commit(&self, to: NodeId, peers: &mut Peers) {
        // A report only counts for the data directory (`incarnation`) that it names.
        let Some(known) = peers.identities.known(to) else { return };

        // Acknowledgements from before the entry that added the receiver (`added_by`) may come from another
        // directory. Without a later one, a voter is still known to have stored that entry: otherwise it
        // would have remained a learner.
        let recorded = self.records.acknowledged(to).filter(|index| *index >= known.added_by);
        let acknowledged = recorded.or(self.has_voter(to).then_some(known.added_by)).unwrap_or_default();

        // A superseded node reports no entries and no members. The receiver would vote only for a log with
        // those entries, and if no other node has them, none could be elected.
        let commit = if self.is_superseded() { Position::default() } else { self.replica.commit_position() };
        let membership = self.replica.applied_membership();
        let members = if self.is_superseded() { &[] } else { membership.members() };

        // The report also names the entry that added this node, if the log confirms its directory. A leader
        // that does not know this entry has another history.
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

    /// Handles the report of the node `from` about what is committed, and what this node has acknowledged. If
    /// the log of this node lacks acknowledged entries, its data directory has returned to an older copy
    /// (R41). Must be called before any later request for a vote is handled. `own` identifies the data
    /// directory of this node.
    pub(crate) fn receive_commit_report(
        &mut self,
        now: Instant,
        from: NodeId,
        report: CommitReport,
        own: Incarnation,
    ) {
        // The report is meant for another directory with the id of this node.
        if report.directory != own {
            return;
        }

        // This node may have missed removals. It must not yield to another cluster that it finds at the
        // address of a removed member.
        let membership = self.replica.membership();
        self.succession
            .record_removals(from, membership.members().iter().filter(|it| report.has_removed(it)));

        // This node now votes only for logs with the reported commit, and counts its own log as damaged if
        // acknowledged entries are missing. Only a voter can cause that: no outsider may stop a cluster.
        if self.has_voter(from) {
            self.replica.record_commit(now, report.commit);
            if self.replica.status().last.index < report.acknowledged && !self.lacks_entries() {
                self.record_older_copy(now, report.commit);
            }
        }

        // The report stays open until the log confirms it, or its sender disconnects.
        self.open_reports.insert(from, OpenReport { report, has_warned: false });
    }

    /// Checks the open reports, in which other nodes have said what is committed. Forgets a report when this
    /// node has committed as much and knows the sender as a member, or when the sender has disconnected. On a
    /// leader, warns once of each sender whose history this log lacks: the cluster has then continued from an
    /// older copy of its data (R41).
    pub(crate) fn review_commit_reports(&mut self, now: Instant, peers: &mut Peers) {
        if self.open_reports.is_empty() {
            return;
        }

        let replica = &self.replica;
        self.open_reports.retain(|from, OpenReport { report, .. }| {
            let is_confirmed =
                replica.membership().get(*from).is_some() && report.commit <= replica.commit_position();
            peers.incoming.is_connected(*from) && !is_confirmed
        });

        // This node votes only for a log that has the highest commit that a voter has reported. That limit
        // falls when a report is forgotten.
        let of_voters = self.open_reports.iter().filter(|(from, _)| self.has_voter(**from));
        let commit = of_voters.map(|(_, open)| open.report.commit).max();
        self.replica.replace_reported_commit(now, commit.unwrap_or_default());

        for member in Vec::from_iter(self.of_other_history(peers)) {
            let open = self.open_reports.get_mut(&member).expect("the node has sent a report");
            if !open.has_warned {
                open.has_warned = true;
                peers.notices.push(Notice::ContinuedOlderCopy { member });
            }
        }
    }

    /// For an append: a committed entry of this node in whose place the sender has reported another one.
    ///
    /// The consensus core would acknowledge an append that precedes its log in memory, because it assumes
    /// that every leader has all committed entries (R4).
    #[inline]
    pub(crate) fn contradicted_entry(&self, envelope: &Envelope) -> Option<Index> {
        let reported = self.open_reports.get(&envelope.from)?.report.commit;
        let own = self.replica.commit_position();

        // Terms never decrease in a log.
        let is_conflict = reported.index <= own.index && reported.term > own.term;
        (is_conflict && matches!(envelope.message, Message::Append { .. })).then_some(reported.index)
    }

    /// The voters whose reports keep this node, which has no leader, from becoming one.
    pub(crate) fn voters_ahead(&self) -> impl Iterator<Item = NodeId> {
        let status = self.status();
        let ahead = self.open_reports.iter().filter(move |(_, open)| status.last < open.report.commit);
        ahead.map(|(from, _)| *from).filter(move |from| status.leader.is_none() && self.has_voter(*from))
    }

    /// If this node leads: the nodes that have committed entries, or were added by one, that its log lacks.
    pub(crate) fn of_other_history(&self, peers: &Peers) -> impl Iterator<Item = NodeId> {
        self.open_reports.iter().filter(|_| self.leads()).filter_map(|(from, OpenReport { report, .. })| {
            let is_unknown = |since| peers.identities.roster().has_never_had_member(*from, since);
            (self.status().last < report.commit || report.since.is_some_and(is_unknown)).then_some(*from)
        })
    }

    /// Whether the log of this node has a voter with this id.
    pub(crate) fn has_voter(&self, id: NodeId) -> bool {
        self.replica.membership().get(id).is_some_and(|member| !member.role.is_learner())
    }
}
