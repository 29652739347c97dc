//! A node that has committed entries which the leader lacks.
//!
//! That happens if a majority returns to older copies of its directories, and elects a leader before the node
//! with the newest copy starts. This node cannot take the leader's entries, so it keeps its data, and refuses
//! all requests.
//!
//! Until the leader's first append shows the conflict, the term protects the clients: an index from the
//! leader counts as applied only if the last applied entry has the leader's term.
//!
//! Known limitation: if both histories have had an election for the same term, their positions can be equal.
//! Then only the digests tell them apart (R32).

use std::collections::BTreeMap;

use quorate_raft::{InvalidMessage, Message, NodeId, Position};

use crate::peers::PeerMessage;
use crate::{Group, Notice};

/// The reply to all requests of such a node.
pub(crate) const OTHER_HISTORY: &str =
    "CLUSTERDOWN nothing was done: the data of this node contradicts that of the leader; use another one";

/// What contradicts the committed entries of this node.
#[derive(Debug, Default)]
pub(crate) struct LogConflicts {
    /// The commit that each node has reported on its latest connection (R41).
    reports: BTreeMap<NodeId, Position>,
    /// The last node whose append was rejected, and the last applied entry at that time. Only a leader with
    /// the same history can bring further ones.
    rejected: Option<(NodeId, Position)>,
}

impl Group {
    /// Rejects the append of a node that has reported a contradicting commit. Returns whether it has.
    ///
    /// The consensus core would acknowledge an append that precedes its log in memory, because it assumes
    /// that every leader has all committed entries (R4).
    #[inline]
    pub(crate) fn reject_other_history(&mut self, from: NodeId, message: &PeerMessage) -> bool {
        match message {
            PeerMessage::Committed(report) => {
                self.log_conflicts.reports.insert(from, report.commit);
                false
            }
            PeerMessage::Raft(envelope, _) if matches!(envelope.message, Message::Append { .. }) => {
                let Some(reported) = self.log_conflicts.reports.get(&from) else { return false };

                // Terms never decrease in a log.
                let own = self.replica.commit_position();
                let is_conflict = reported.index <= own.index && reported.term > own.term;
                if is_conflict {
                    self.output.invalid.push((from, InvalidMessage::ReplacesCommitted(reported.index)));
                }
                is_conflict
            }
            _ => false,
        }
    }

    /// Records a conflict among the invalid messages of this turn, and tells the operator the choices.
    pub(crate) fn record_log_conflict(&mut self, notices: &mut Vec<Notice>) {
        let mut invalid = self.output.invalid.iter();
        let conflict = invalid.find(|(_, reason)| matches!(reason, InvalidMessage::ReplacesCommitted(_)));
        let Some(&(sender, _)) = conflict else { return };

        let rejected = Some((sender, self.replica.applied_position()));
        let is_new = self.log_conflicts.rejected != rejected;
        self.log_conflicts.rejected = rejected;

        if is_new && self.has_other_history() {
            notices.push(Notice::NotAdded(format!(
                "node {} leads without entries that this node has committed. This node keeps its data, and \
                 serves none of it. Empty its directory to continue with the leader's data; to keep these \
                 entries, see 'Two clusters run' in docs/operations.md",
                sender.0
            )));
        }
    }

    /// Whether the committed entries of this node contradict the leader's log. A false message of another
    /// member does not stop a node that has a leader.
    pub(crate) fn has_other_history(&self) -> bool {
        self.log_conflicts.rejected.is_some_and(|(sender, applied)| {
            applied == self.replica.applied_position()
                && self.status().leader.is_none_or(|leader| leader == sender)
        })
    }
}
