//! Keeps the majority while the nodes are restarted one after the other.
//!
//! The next node is stopped as soon as the last one is ready. But an address can lead to a new process later
//! for one node than for another, for example behind a Service of Kubernetes. A restarted node that only the
//! leader reaches would serve clients, and yet could not elect the next leader. So a node is not ready before
//! it can replace any other one, and it can wait before a shutdown that would cost the majority.

use quorate_base::time::{Instant, Span};
use quorate_group::Phase;
use quorate_raft::{Index, Member, MemberRole, NodeId};

use crate::Node;

/// How long after its first contact with a leader a node waits for the other members. One that is down must
/// not keep the others from clients.
const START_WAIT_MAX: Span = Span::milliseconds(10_000);

/// What a node waits for after its start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Start {
    /// When it stops waiting for other members.
    deadline: Option<Instant>,
    /// The last entry that another node is known to have executed. This node must catch up with it.
    target: Option<Index>,
    /// Whether the wait for the others is over. Then `target` no longer grows.
    is_connected: bool,
}

impl Start {
    /// Another node has reported the last entry that it has executed.
    pub(crate) fn record_applied(&mut self, applied: Index) {
        if !self.is_connected {
            self.target = self.target.max(Some(applied));
        }
    }
}

impl Node {
    /// Whether messages can be sent to a node and received from it.
    fn is_linked(&self, node: NodeId) -> bool {
        self.peers.is_connected(node) && self.peers.supported(node).is_some()
    }

    /// The other members from which the leader gets replies. A refused connection does not show that a node
    /// is down: its address may not lead to it yet.
    fn running_members(&mut self, now: Instant) -> Vec<NodeId> {
        let cluster = self.parts().1;
        let ids = cluster.members().iter().map(|member| member.id);
        ids.filter(|id| *id != cluster.id() && cluster.responds(now, *id)).collect()
    }

    /// Ends [`Phase::Starting`] when this node has caught up, and is connected in both directions with all
    /// members that run.
    pub(crate) fn check_start(&mut self, now: Instant) {
        if !self.shared.is_starting || self.group.reachable_leader(&self.peers).is_none() {
            return;
        }

        let deadline = *self.start.deadline.get_or_insert(now + START_WAIT_MAX);
        let others = self.running_members(now);
        let knows_target = self.start.target.is_some() || self.group.leads();
        self.start.is_connected |=
            deadline <= now || knows_target && others.iter().all(|it| self.is_linked(*it));

        let has_started = self.start.is_connected && self.group.has_caught_up(self.start.target);
        self.group.set_phase(Phase::Starting, !has_started, &mut self.shared);
    }

    /// Whether the cluster has a majority only with this node, and other members could come to change that.
    pub fn is_needed_for_majority(&mut self, now: Instant) -> bool {
        let own = self.id;
        let mut others = self.running_members(now);
        others.retain(|node| self.is_linked(*node));

        let membership = self.group.membership();
        // A staging member becomes a voter as soon as it runs, unless it only takes the place of another.
        let is_wanted = |member: &&Member| {
            membership.will_vote(member.id) || member.role == MemberRole::Staging { replaces: None }
        };

        // With fewer than three voters, the majority needs all of them, so waiting would not help.
        let wanted = membership.members().iter().filter(is_wanted).count()
            + self.group.member_health(&self.peers).missing.len();
        !self.group.is_superseded()
            && (membership.has_quorum(|node| node != own) || wanted >= 3)
            && membership.has_quorum(|node| node == own || others.contains(&node))
            && !membership.has_quorum(|node| others.contains(&node))
    }
}
