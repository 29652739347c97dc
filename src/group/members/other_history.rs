//! A node that has committed entries which the leader lacks.
//!
//! That happens if a majority returns to older copies of its directories, and elects a leader before the node
//! with the newest copy starts. This node cannot take the leader's entries, so it keeps its data, and refuses
//! all requests.
//!
//! Until the leader's first append shows the conflict, the term protects the clients: an index from the
//! leader counts as applied only if the last applied entry has the leader's term. A leader whose log is
//! behind the newest copy gets a later term for that (R41).
//!
//! Known limitation: if both histories have had an election for the same term, and the leader's log has
//! become the longer one, only the digests tell them apart (R32).

use quorate_raft::{InvalidMessage, NodeId, Position};
use quorate_replica::Replica;

use crate::Notice;

/// What contradicts the committed entries of this node.
#[derive(Debug, Default)]
pub(crate) struct LogConflicts {
    /// The last node whose append was rejected, and the last applied entry at that time. Only a leader with
    /// the same history can bring further ones.
    rejected: Option<(NodeId, Position)>,
}

impl LogConflicts {
    /// Looks among the rejected Raft messages of a turn for an append that would replace committed entries of
    /// this node, and records its sender. That happens if a majority has returned to older copies of its
    /// data. Returns a warning for the operator if the conflict is new, and the sender may really be the
    /// leader.
    pub(crate) fn record(
        &mut self,
        invalid: &[(NodeId, InvalidMessage)],
        replica: &Replica,
    ) -> Option<Notice> {
        let (sender, _) =
            invalid.iter().find(|(_, it)| matches!(it, InvalidMessage::ReplacesCommitted(_)))?;
        // The conflict lasts while this node applies nothing more: only a leader with the same history could
        // bring further entries.
        let rejected = Some((*sender, replica.applied_position()));
        let is_new = self.rejected != rejected;
        self.rejected = rejected;

        (is_new && self.other_leader(replica).is_some()).then(|| {
            Notice::NotAdded(format!(
                "node {} leads without entries that this node has committed. This node serves none of \
                 its data. Both sides may have confirmed writes: before you empty the directories \
                 of one, see 'Two clusters run' in docs/repair/two-clusters.md",
                sender.0
            ))
        })
    }

    /// The leader whose log contradicts the committed entries of `replica`. A false message of another member
    /// does not stop a node that has a leader.
    pub(crate) fn other_leader(&self, replica: &Replica) -> Option<NodeId> {
        let (sender, applied) = self.rejected?;
        let may_lead = replica.status().leader.is_none_or(|leader| leader == sender);
        (may_lead && applied == replica.applied_position()).then_some(sender)
    }
}
