//! What a node sends while it executes a command that takes longer than a heartbeat interval (R30).
//!
//! The caller cannot handle messages during that time. So it gets the messages beforehand, and another thread
//! repeats them. They are marked as copies: they say nothing about the logs.

use quorate_base::time::{Instant, Span};

use super::message::{Envelope, Message, MessageStamp};
use super::node::{Raft, Role};
use super::types::{Index, NodeId};

impl Raft {
    /// Prepares the messages that show that this node is running while it executes a long command (R30).
    /// Calls `send` with the heartbeats of a leader, or with a follower's reply to the last message of its
    /// leader.
    ///
    /// The caller may send them again and again until the next call of [`Raft::receive`] or [`Raft::flush`].
    /// A follower only has a reply after [`Raft::enable_fast_failover`], which makes it keep the stamp of
    /// that last message.
    pub fn heartbeats_while_busy(&self, now: Instant, mut send: impl FnMut(Envelope)) {
        let (from, term) = (self.config.id, self.hard_state.term);
        let mut send = |to: NodeId, message| send(Envelope { from, to, term, message });

        // `is_copy` and the commit index 0 make sure that these messages say nothing about the logs.
        match (&self.role, &self.failover) {
            (Role::Leader(leader), _) => {
                for (priority, follower) in leader.followers.iter().enumerate() {
                    let mut header = leader.header(priority, now);
                    header.stamp.is_copy = true;
                    send(follower.id, Message::Heartbeat { header, commit: Index(0), reply: false });
                }
            }
            // The old stamp neither extends a lease nor confirms later reads (R9, R20).
            (Role::Follower { leader: Some(leader), .. }, Some(failover)) if self.is_vote_stored() => {
                let stamp = MessageStamp { is_copy: true, ..failover.last_stamp };
                send(*leader, Message::HeartbeatReply { stamp });
            }
            _ => {}
        }
    }

    /// When this leader has sent the latest message to which a follower has replied.
    pub fn last_acknowledged_at(&self, follower: NodeId) -> Option<Instant> {
        Some(self.progress(follower)?.last_acked?.sent)
    }

    /// Reports that this node was running, but could not receive messages for this time since the last flush.
    /// That time does not count as silence of the leader (R6) or of the followers (R7). Leases end as usual.
    pub fn record_busy_time(&mut self, busy: Span) {
        match &mut self.role {
            Role::Leader(leader) => {
                for follower in &mut leader.followers {
                    follower.last_reply_at = follower.last_reply_at + busy;
                }
            }
            Role::Follower { leader: Some(_), deadline } => {
                *deadline = *deadline + busy;
                self.last_contact = self.last_contact.map(|at| at + busy);
            }
            _ => {}
        }
    }
}
