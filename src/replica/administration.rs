//! Changes of the membership and transfers of the leadership that an administrator requests.

use quorate_base::time::Now;
use quorate_raft::{Change, ChangeOutcome, ChangeRejection, Membership, NodeId, Position};
use quorate_store::Value;

use crate::events::{ReplyTo, Response};
use crate::{PendingWrite, Replica, done};

/// Maximum number of membership changes that wait for the end of the current one.
const WAITING_CHANGES_MAX: usize = 16;

impl Replica {
    /// Starts a membership change for an administrator, or queues it until the current one has ended.
    pub(super) fn request_change(&mut self, now: Now, reply_to: ReplyTo, change: Change) {
        match self.raft.change(now.monotonic, &change) {
            ChangeOutcome::Started(position) => self.wait_for_change(position, reply_to),
            ChangeOutcome::Rejected(ChangeRejection::Busy)
                if self.raft.is_changing_members() && self.waiting_changes.len() < WAITING_CHANGES_MAX =>
            {
                self.waiting_changes.push((reply_to, change));
            }
            // `Response::NotLeader` is only for requests with commands, because it returns the commands.
            ChangeOutcome::NotLeader => self.reply(reply_to, Response::Overwritten),
            ChangeOutcome::Rejected(rejection) => self.reply(reply_to, Response::Rejected(rejection)),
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
        if let (ChangeOutcome::Started(position), Some(reply_to)) = (outcome, reply_to) {
            self.wait_for_change(position, reply_to);
        }
        outcome
    }

    fn wait_for_change(&mut self, Position { index, term }: Position, reply_to: ReplyTo) {
        self.wait_for(PendingWrite { position: (index, term), reply_to, whole: None, content: None });
    }

    /// Starts a leadership transfer for an administrator. `finish_transfer` replies when it has ended.
    pub(super) fn request_transfer(&mut self, now: Now, reply_to: ReplyTo, to: Option<NodeId>) {
        if !self.raft.is_leader() {
            self.reply(reply_to, Response::Overwritten);
        } else if to == Some(self.raft.id()) {
            self.reply(reply_to, done());
        } else if let Some(id) = to.filter(|id| !self.raft.membership().will_vote(*id)) {
            // Not a new kind of `ChangeRejection`: nodes of an earlier release could not decode it.
            let error = format!("ERR nothing was done: node {} is not a voter of this cluster", id.0);
            self.reply(reply_to, Response::Done(vec![Value::Error(error.into())]));
        } else if self.pending_transfer.is_some() {
            self.reply(reply_to, Response::Rejected(ChangeRejection::Busy));
        } else if let Some(successor) = self.raft.transfer_leadership(now.monotonic, to) {
            self.pending_transfer = Some((reply_to, successor));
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
        if let Some((reply_to, successor)) = self.pending_transfer.take() {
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
            self.pending_change = reply_to.or(self.pending_change.take());
            return;
        }
        for reply_to in self.pending_change.take().into_iter().chain(reply_to) {
            self.reply(reply_to, done());
        }
    }
}
