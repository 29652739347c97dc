//! The idle waits (`idle`) whose log entries the leader defers.
//!
//! They enter the log directly before the next write, in the order of their arrival, and share its sync. So
//! an element reaches the same client after the same commit as without them. A wait that ends before that is
//! dropped together with its `_unblock`, and nothing is written.
//!
//! # Known limitations
//!
//! * Only the leader knows their order. After a change of the leader, each node sends its own again.

use std::collections::BTreeSet;

use quorate_base::time::Now;
use quorate_commands::{Batch, unblocked_by, would_wait};
use quorate_raft::{Index, NodeId};
use quorate_replica::{Event, Reply, ReplyTo, Request, Response};
use quorate_store::{BlockedId, Value};

use crate::group::Group;

/// More commands than this enter the log, because they would delay the next write for too long.
const DEFERRED_MAX: usize = 512;

/// The size of all deferred commands at most, in bytes.
const DEFERRED_BYTES_MAX: usize = 256 << 10;

/// The deferred commands, in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct DeferredWaits {
    waits: Vec<DeferredWait>,
    /// Includes the nodes of all of them, so that a turn need not visit each command.
    nodes: BTreeSet<NodeId>,
    /// All of them would wait after this log entry.
    checked: Index,
}

#[derive(Debug)]
struct DeferredWait {
    id: BlockedId,
    reply_to: ReplyTo,
    request: Request,
}

impl DeferredWaits {
    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    /// The nodes that may have deferred commands.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().copied()
    }

    fn has_room(&self, batch: &Batch) -> bool {
        let bytes: usize = self.waits.iter().map(|wait| wait.request.batch.size()).sum();
        self.waits.len() < DEFERRED_MAX && bytes + batch.size() <= DEFERRED_BYTES_MAX
    }
}

impl Group {
    /// Defers an idle wait. Returns it if it needs its log entry now.
    pub(crate) fn defer(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: Request,
    ) -> Option<(ReplyTo, Request)> {
        if self.can_defer()
            && self.pending.deferred.has_room(&request.batch)
            && let Some(id) =
                would_wait(self.replica.store(), &request.batch, self.replica.time(now.monotonic))
        {
            self.pending.deferred.nodes.insert(NodeId(id.node));
            self.pending.deferred.waits.push(DeferredWait { id, reply_to, request });
            return None;
        }
        Some((reply_to, request))
    }

    /// Passes the deferred commands to the replica if they must precede this batch.
    pub(crate) fn append_deferred_before(&mut self, now: Now, batch: &Batch) {
        if !batch.is_read_only() && unblocked_by(batch).is_none() {
            self.append_deferred(now);
        }
    }

    /// If `batch` is `_unblock`, ends the deferred commands that it names. Returns its response if it names
    /// no others, and so needs no log entry.
    pub(crate) fn end_deferred(&mut self, batch: &Batch) -> Option<Response> {
        if self.pending.deferred.is_empty() {
            return None;
        }
        let ids = unblocked_by(batch)?;
        let waits = &mut self.pending.deferred.waits;
        let are_all_deferred = ids.iter().all(|id| waits.iter().any(|wait| wait.id == *id));
        for DeferredWait { reply_to, .. } in waits.extract_if(.., |wait| ids.contains(&wait.id)) {
            self.output.replies.push(Reply { reply_to, response: Response::Done(vec![Value::NilArray]) });
        }
        are_all_deferred.then(|| Response::Done(vec![Value::count(ids.len())]))
    }

    /// Returns the deferred commands of a node that may have lost its clients. If not, it sends them again.
    pub(crate) fn return_deferred(&mut self, node: NodeId) {
        self.pending.deferred.nodes.remove(&node);
        for wait in self.pending.deferred.waits.extract_if(.., |wait| wait.id.node == node.0) {
            self.output
                .replies
                .push(Reply { reply_to: wait.reply_to, response: Response::NotLeader(wait.request) });
        }
    }

    /// Stops deferring if this node no longer leads, or if a command need not wait any more. The cause can be
    /// a write that was in progress when the command arrived, or an entry of the replica itself.
    pub(crate) fn check_deferred(&mut self, now: Now) {
        if self.pending.deferred.is_empty() {
            return;
        }
        let applied = self.replica.status().applied;
        let time = self.replica.time(now.monotonic);
        let DeferredWaits { waits, checked, .. } = &mut self.pending.deferred;
        let has_changed = std::mem::replace(checked, applied) != applied;
        let is_ready =
            |wait: &DeferredWait| would_wait(self.replica.store(), &wait.request.batch, time).is_none();
        if has_changed && waits.iter().any(is_ready) || !self.can_defer() {
            self.append_deferred(now);
        }
    }

    fn can_defer(&self) -> bool {
        self.leads() && self.is_serving(self.id())
    }

    /// Passes all deferred commands to the replica, which returns them if it does not lead.
    fn append_deferred(&mut self, now: Now) {
        self.has_new_requests = true;
        for DeferredWait { reply_to, request, .. } in self.pending.deferred.waits.drain(..) {
            self.replica.on(now, Event::Request(reply_to, request));
        }
    }
}
