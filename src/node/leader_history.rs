//! When the leader changed, and why, as far as this node can tell.

use quorate_base::time::{Now, WallClock};
use quorate_commands::LeaderChange;
use quorate_group::{Duty, LeaderLoss, Notice};
use quorate_raft::{Envelope, Message, NodeId, Status, Term};

use crate::Node;

/// What this node remembers to notice and explain the next change of the leader.
#[derive(Debug, Default)]
pub(super) struct LeaderHistory {
    /// Term and leader after the last turn.
    pub(super) last_status: Status,
    /// The last known leader.
    pub(super) previous: Option<NodeId>,
    /// The latest term whose election the previous leader has requested, to transfer its leadership.
    transferred: Option<Term>,
}

/// What this node knows about the former leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct FormerLeader {
    pub(super) is_this_node: bool,
    pub(super) is_connected: bool,
    pub(super) is_disk_full: bool,
}

impl LeaderHistory {
    /// Records the term of a leadership transfer if a message belongs to one.
    pub(super) fn receive(&mut self, envelope: &Envelope) {
        match envelope.message {
            // The leader asks this node to start an election, which has the next term.
            Message::TimeoutNow => self.transferred = Some(envelope.term.next()),
            Message::Vote { transfer: true, .. } => self.transferred = Some(envelope.term),
            _ => {}
        }
    }

    /// There is a new leader, or the same one in a new term. Returns this change and its probable cause, for
    /// INFO and the dashboard.
    pub(super) fn record_change(
        &mut self,
        now: WallClock,
        status: Status,
        former: impl FnOnce(NodeId) -> FormerLeader,
    ) -> Option<LeaderChange> {
        let leader = status.leader?;
        let term = status.term;
        let former_leader = self.previous.replace(leader);
        let cause = match former_leader {
            None => "no leader was known before".to_owned(),
            Some(previous) => self.explain(previous, leader, term, former(previous)),
        };
        Some(LeaderChange { at: now, term, leader, cause, is_first: former_leader.is_none() })
    }

    /// The probable cause of a change from the leader `previous` to `leader`, who leads `term`, as a sentence
    /// for the operator. Only a transfer is known from messages: `transferred` is the term of its election.
    /// The other causes are inferred from `former`, which is what this node knows about `previous`.
    fn explain(&self, previous: NodeId, leader: NodeId, term: Term, former: FormerLeader) -> String {
        let previous_id = previous.0;
        if self.transferred == Some(term) {
            let reason = if former.is_disk_full {
                "its disk is full"
            } else {
                "it was shut down, or an administrator has requested it"
            };
            format!("node {previous_id} transferred the leadership, because {reason}")
        } else if previous == leader {
            format!("node {previous_id} lost the connection to a majority for a while, and was elected again")
        } else if former.is_this_node {
            format!("node {previous_id} stepped down: a majority did not answer, or its disk was too slow")
        } else if former.is_connected {
            format!(
                "node {previous_id} sent no heartbeats: it was paused or overloaded, or its disk was stalled"
            )
        } else {
            format!("node {previous_id} could not be reached: its process ended, or the network failed")
        }
    }
}

impl Node {
    /// Called once per turn. If the leader or the term has changed since the last turn, reports this to
    /// subscribers, in the statistics for INFO, and in the log for the operator. A node that may not serve
    /// clients reports nothing.
    pub(super) fn note_leader(&mut self, now: Now) {
        let status = self.group.status();
        let last = self.leaders.last_status;
        self.leaders.last_status = status;
        if (last.leader, last.term) == (status.leader, status.term) || !self.may(Duty::Serve) {
            return;
        }

        // As with a Redis Sentinel, subscribers only get a message if the leader differs from the `previous`
        // one. That is the last known leader, even if there was none for a while.
        if let Some(former) = self.leaders.previous
            && status.leader.is_some_and(|leader| leader != former)
        {
            let (ports, cluster) = self.parts();
            ports.redis.announce_leader(now, former, &cluster);
        }

        // The statistics record each new leader with the probable cause of the change.
        let Node { leaders, peers, group, .. } = self;
        let change = leaders.record_change(now.wall, status, |previous| FormerLeader {
            is_this_node: previous == group.id(),
            is_connected: peers.is_connected(previous),
            is_disk_full: group.has_full_disk(previous),
        });
        if let Some(change) = change {
            self.shared.clients.statistics.borrow_mut().leader_changed(change);
        }

        if let Some(notice) = self.leader_notice(last, status) {
            self.shared.notices.push(notice);
        }
    }

    /// The line for the operator's log after the leader or the term has changed from `last` to `status`.
    fn leader_notice(&self, last: Status, status: Status) -> Option<Notice> {
        let term = status.term;
        // Why the leader is lost, if none is known now. A higher term shows that an election has begun.
        let cause = if term > last.term { LeaderLoss::Election(term) } else { LeaderLoss::Timeout };
        match (last.leader, status.leader) {
            (_, Some(leader)) if leader == self.id => Some(Notice::BecameLeader { term }),
            (_, Some(leader)) => Some(Notice::NewLeader { leader, term }),
            (Some(leader), None) if leader == self.id => Some(Notice::SteppedDown { cause }),
            (Some(leader), None) => Some(Notice::LostLeader { leader, cause }),
            (None, None) => None,
        }
    }
}
