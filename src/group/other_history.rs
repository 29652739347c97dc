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
use quorate_replica::Replica;

use crate::Notice;
use crate::peers::PeerMessage;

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

impl LogConflicts {
    /// Records reported commits. Refuses the appends of a node whose commit contradicts those of `replica`.
    ///
    /// The consensus core would acknowledge an append that precedes its log in memory, because it assumes
    /// that every leader has all committed entries (R4).
    #[inline]
    pub(crate) fn check(
        &mut self,
        from: NodeId,
        message: &PeerMessage,
        replica: &Replica,
    ) -> Result<(), InvalidMessage> {
        match message {
            PeerMessage::Committed(report) => {
                self.reports.insert(from, report.commit);
                Ok(())
            }
            PeerMessage::Raft(envelope, _) if matches!(envelope.message, Message::Append { .. }) => {
                let Some(reported) = self.reports.get(&from) else { return Ok(()) };

                // Terms never decrease in a log.
                let own = replica.commit_position();
                let is_conflict = reported.index <= own.index && reported.term > own.term;
                if is_conflict { Err(InvalidMessage::ReplacesCommitted(reported.index)) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    /// Records a conflict among the invalid messages of a turn. Returns the choices for the operator, if the
    /// conflict is new.
    pub(crate) fn record(
        &mut self,
        invalid: &[(NodeId, InvalidMessage)],
        replica: &Replica,
    ) -> Option<Notice> {
        let (sender, _) =
            invalid.iter().find(|(_, it)| matches!(it, InvalidMessage::ReplacesCommitted(_)))?;
        let rejected = Some((*sender, replica.applied_position()));
        let is_new = self.rejected != rejected;
        self.rejected = rejected;

        (is_new && self.has_other_history(replica)).then(|| {
            Notice::NotAdded(format!(
                "node {} leads without entries that this node has committed. This node serves none of \
                 its data. Both sides may have confirmed writes: before you empty the directories \
                 of one, see 'Two clusters run' in docs/operations.md",
                sender.0
            ))
        })
    }

    /// Whether the committed entries of `replica` contradict the leader's log. A false message of another
    /// member does not stop a node that has a leader.
    pub(crate) fn has_other_history(&self, replica: &Replica) -> bool {
        self.rejected.is_some_and(|(sender, applied)| {
            applied == replica.applied_position()
                && replica.status().leader.is_none_or(|leader| leader == sender)
        })
    }
}
