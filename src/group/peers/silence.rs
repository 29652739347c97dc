//! Which other nodes have sent nothing for an election timeout, although their connections may be open.
//!
//! Such a node may be paused, and its clients may have left. So a leader removes these clients from the queue
//! of blocked clients. When messages arrive again, the first ones can be old: the sender, the network or the
//! leader itself was paused. So the leader returns the writes in them. The other node sends a write again
//! only if its client still waits.

use quorate_base::time::{Instant, Span};
use quorate_raft::{Config, NodeId, Replication};
use smallvec::SmallVec;

/// The nodes from which this node expects messages: the leader, or all members if this node leads.
#[derive(Debug, Default)]
pub struct Silence {
    /// The election timeout. `None` if the followers of an idle leader do not have to reply.
    pub(crate) timeout: Option<Span>,
    senders: SmallVec<[Sender; 8]>,
}

#[derive(Debug)]
struct Sender {
    node: NodeId,
    last_message: Instant,
    /// Messages that arrive before this time may have been sent long ago.
    old_until: Instant,
}

impl Silence {
    /// A node that expects no messages yet.
    pub fn new(config: &Config) -> Silence {
        let timeout = (config.replication != Replication::Majority).then_some(config.election_timeout);
        Silence { timeout, senders: SmallVec::new() }
    }

    /// Sets the nodes from which messages are expected. Those from which they were expected before keep the
    /// time of their last message. So a new leader knows at once that the previous one is silent.
    pub(crate) fn expect(&mut self, now: Instant, nodes: impl Iterator<Item = NodeId> + Clone) {
        self.senders.retain(|sender| nodes.clone().any(|node| node == sender.node));
        for node in nodes {
            if self.find(node).is_none() {
                self.senders.push(Sender { node, last_message: now, old_until: now });
            }
        }
    }

    /// Records that a message, or a part of one, has arrived.
    pub fn record_message(&mut self, now: Instant, from: NodeId) {
        let sender = self.senders.iter_mut().find(|sender| sender.node == from);
        let Some((sender, timeout)) = sender.zip(self.timeout) else { return };
        if now - std::mem::replace(&mut sender.last_message, now) > timeout {
            // This ends before a sender that was paused handles the requests of its clients again.
            sender.old_until = now + arrival_time(timeout).divided(2);
        }
    }

    /// Records that this node has read no messages for this time, because it executed commands.
    pub fn record_busy_time(&mut self, busy: Span) {
        self.senders.iter_mut().for_each(|sender| sender.last_message = sender.last_message + busy);
    }

    /// Whether a node has sent nothing for an election timeout.
    pub(crate) fn is_silent(&self, now: Instant, node: NodeId) -> bool {
        self.find(node)
            .zip(self.timeout)
            .is_some_and(|(sender, timeout)| now - sender.last_message >= timeout)
    }

    /// Whether the messages that arrive from a node now may have been sent long ago.
    pub(crate) fn may_be_old(&self, now: Instant, node: NodeId) -> bool {
        self.find(node).is_some_and(|sender| now < sender.old_until)
    }

    fn find(&self, node: NodeId) -> Option<&Sender> {
        self.senders.iter().find(|sender| sender.node == node)
    }
}

/// How long to wait for data that was sent before or during a pause, and is still on its way.
pub fn arrival_time(election_timeout: Span) -> Span {
    Span::milliseconds(50).min(election_timeout.divided(4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_knows_that_the_previous_one_is_silent_and_distrusts_its_next_messages() {
        let previous = NodeId(1);
        let other = NodeId(3);
        let at = |milliseconds: u64| Instant(milliseconds * 1_000);
        let mut silence = Silence { timeout: Some(Span::milliseconds(1_000)), senders: SmallVec::new() };
        silence.expect(at(0), [previous].into_iter());
        silence.record_message(at(100), previous);
        assert!(!silence.may_be_old(at(100), previous));
        silence.expect(at(1_200), [previous, other].into_iter());
        assert!(silence.is_silent(at(1_200), previous) && !silence.is_silent(at(1_200), other));
        silence.record_message(at(5_000), previous);
        silence.record_message(at(5_010), previous);
        assert!(!silence.is_silent(at(5_010), previous) && silence.may_be_old(at(5_010), previous));
        assert!(!silence.may_be_old(at(5_025), previous));
    }
}
