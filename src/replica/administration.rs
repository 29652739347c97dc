//! Changes of the membership and transfers of the leadership that an administrator requests.

use quorate_base::time::Now;
use quorate_raft::{Change, ChangeOutcome, ChangeRejection, Membership, NodeId, Position};
use quorate_store::Value;

use crate::Replica;
use crate::events::{ReplyTo, Response};
use crate::pending_writes::PendingWrite;

/// Maximum number of membership changes that wait for the end of the current one.
const WAITING_CHANGES_MAX: usize = 16;

/// The requests of administrators that wait for something other than their log entry.
#[derive(Debug, Default)]
pub(crate) struct AdminRequests {
    /// Where to reply when the second step of a membership change is committed.
    joint_change: Option<ReplyTo>,
    /// Membership changes that wait for the end of the current one.
    waiting_changes: Vec<(ReplyTo, Change)>,
    /// Where to reply when the leadership transfer has ended, and the node that is to lead.
    pub(crate) transfer: Option<(ReplyTo, NodeId)>,
}

impl Replica {
    /// Starts a membership change for an administrator, or queues it until the current one has ended.
    pub(super) fn request_change(&mut self, now: Now, reply_to: ReplyTo, change: Change) {
        match self.raft.change(now.monotonic, &change) {
            ChangeOutcome::Started(position) => self.wait_for_change(position, reply_to),
            ChangeOutcome::Rejected(ChangeRejection::Busy)
                if self.raft.is_changing_members()
                    && self.admin_requests.waiting_changes.len() < WAITING_CHANGES_MAX =>
            {
                self.admin_requests.waiting_changes.push((reply_to, change));
            }
            // `Response::NotLeader` is only for requests with commands, because it returns the commands.
            ChangeOutcome::NotLeader => self.reply(reply_to, Response::Overwritten),
            ChangeOutcome::Rejected(rejection) => self.reply(reply_to, Response::Rejected(rejection)),
        }
    }

    /// Continues with the queued changes, if the current one has ended.
    pub(super) fn start_waiting_changes(&mut self, now: Now) {
        if !self.raft.is_changing_members() {
            for (reply_to, change) in std::mem::take(&mut self.admin_requests.waiting_changes) {
                self.request_change(now, reply_to, change);
            }
        }
    }

    /// Starts a membership change if that is possible now. Unlike a request, it is not queued or answered.
    pub fn try_change(&mut self, now: Now, change: &Change) -> ChangeOutcome {
        self.raft.change(now.monotonic, change)
    }

    /// Like [`Replica::try_change`], with a new [`Membership::note`]. If the change has started, `reply_to`
    /// gets the reply when it has ended.
    pub fn try_change_with_note(
        &mut self,
        now: Now,
        change: &Change,
        note: Option<&str>,
        reply_to: Option<ReplyTo>,
    ) -> ChangeOutcome {
        let outcome = self.raft.change_now(now.monotonic, change, note);
        if let ChangeOutcome::Started(position) = outcome
            && let Some(reply_to) = reply_to
        {
            self.wait_for_change(position, reply_to);
        }
        outcome
    }

    fn wait_for_change(&mut self, Position { index, term }: Position, reply_to: ReplyTo) {
        self.pending_writes.insert(PendingWrite {
            position: (index, term),
            reply_to,
            whole: None,
            content: None,
        });
    }

    /// Starts to transfer the leadership to the most up-to-date follower, and returns that follower. `None`:
    /// this replica does not lead, or no follower can take over. Used at shutdown and when the disk is full.
    pub fn transfer_leadership(&mut self, now: Now) -> Option<NodeId> {
        self.raft.transfer_leadership(now.monotonic, None)
    }

    /// Whether this replica is a leader that transfers its leadership.
    pub fn is_transferring_leadership(&self) -> bool {
        self.raft.is_transferring_leadership()
    }

    /// Starts a leadership transfer for an administrator, to the node `to` or else to the most up-to-date
    /// follower. If the transfer starts, `finish_transfer` replies when it has ended. In all other cases, the
    /// reply is sent at once.
    pub(super) fn request_transfer(&mut self, now: Now, reply_to: ReplyTo, to: Option<NodeId>) {
        if !self.raft.is_leader() {
            // `Overwritten` tells the sender that nothing was done. `Response::NotLeader` does not fit,
            // because it returns the commands of a request, and this request has none.
            self.reply(reply_to, Response::Overwritten);
        } else if to == Some(self.raft.id()) {
            // This node leads already, so the reply is OK.
            self.reply(reply_to, done());
        } else if let Some(id) = to.filter(|id| !self.raft.membership().will_vote(*id)) {
            // The error is a text, because nodes of an earlier release could not decode a new kind of
            // `ChangeRejection`.
            let error = format!("ERR nothing was done: node {} is not a voter of this cluster", id.0);
            self.reply(reply_to, Response::Done(vec![Value::Error(error.into())]));
        } else if self.admin_requests.transfer.is_some() {
            self.reply(reply_to, Response::Rejected(ChangeRejection::Busy));
        } else if let Some(successor) = self.raft.transfer_leadership(now.monotonic, to) {
            self.admin_requests.transfer = Some((reply_to, successor));
        } else {
            self.reply(
                reply_to,
                Response::Rejected(to.map_or(ChangeRejection::NoQuorum, ChangeRejection::NotCaughtUp)),
            );
        }
    }

    /// Replies to the request for a leadership transfer when the transfer has ended.
    pub(super) fn finish_transfer(&mut self) {
        if self.raft.is_transferring_leadership() {
            return;
        }
        if let Some((reply_to, successor)) = self.admin_requests.transfer.take() {
            let response = if !self.raft.is_leader() {
                done()
            } else if self.raft.has_asked_successor() {
                // The other node may still take over.
                Response::Dropped
            } else {
                // The other node did not get the whole log in time.
                Response::Rejected(ChangeRejection::NotCaughtUp(successor))
            };
            self.reply(reply_to, response);
        }
    }

    /// Handles a committed membership. If this was the last step of a change, replies to the administrator.
    pub(super) fn finish_change(&mut self, reply_to: Option<ReplyTo>, membership: &Membership) {
        if membership.is_joint() {
            // The second step of the change follows. When it is committed, the administrator gets the reply.
            self.admin_requests.joint_change = reply_to.or(self.admin_requests.joint_change.take());
            return;
        }
        for reply_to in self.admin_requests.joint_change.take().into_iter().chain(reply_to) {
            self.reply(reply_to, done());
        }
    }
}

/// The reply to a request of an administrator that was executed.
pub(crate) fn done() -> Response {
    Response::Done(vec![Value::Okay])
}
