//! The entries that this replica has proposed as leader, and whose requests have no reply yet.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_commands::{Batch, Update};
use quorate_raft::{Index, Term};
use quorate_store::RequestId;

use crate::events::{ReplyTo, Request};

/// An uncommitted log entry, and where to send its result.
#[derive(Clone, Debug)]
pub(crate) struct PendingWrite {
    /// Not a [`Position`], which sorts by term first: entries are committed in the order of their indexes.
    pub(crate) position: (Index, Term),
    pub(crate) reply_to: ReplyTo,
    /// All commands of the request, if the entry has only the first ones.
    pub(crate) whole: Option<Box<Batch>>,
    /// The content of the entry, for a client of this node. If the entry is lost, the request is made from
    /// it.
    pub(crate) content: Option<Arc<[u8]>>,
}

impl PendingWrite {
    /// The request, to send it to the next leader. `None` unless its client is one of this node.
    pub(crate) fn request(&self) -> Option<Request> {
        let Update { once, commands, .. } = Update::decode(self.content.as_ref()?).ok()?;
        let batch = self.whole.as_deref().cloned().unwrap_or_else(|| commands.into());
        Some(Request { once, ..Request::new(batch) })
    }
}

/// Sorted by index and term. There can be entries of several terms for the same index: an entry that was
/// overwritten here may still be committed by another replica.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    writes: VecDeque<PendingWrite>,
    /// The ids of those with [`ReplyTo::ByRequestId`].
    ids: BTreeSet<RequestId>,
}

impl PendingWrites {
    pub(crate) fn count(&self) -> usize {
        self.writes.len()
    }

    pub(crate) fn recipients(&self) -> impl Iterator<Item = &ReplyTo> {
        self.writes.iter().map(|write| &write.reply_to)
    }

    /// Whether a client without a connection has repeated a pending request.
    pub(crate) fn is_repeated(&self, reply_to: &ReplyTo) -> bool {
        matches!(reply_to, ReplyTo::ByRequestId(id) if self.ids.contains(id))
    }

    pub(crate) fn insert(&mut self, write: PendingWrite) {
        if let ReplyTo::ByRequestId(id) = &write.reply_to {
            self.ids.insert(id.clone());
        }
        // Search from the end: the entry is almost always later than all pending ones.
        let earlier = self.writes.iter().rposition(|other| other.position < write.position);
        self.writes.insert(earlier.map_or(0, |last| last + 1), write);
    }

    /// Removes the first write, if it meets the condition.
    #[inline]
    pub(crate) fn pop_if(&mut self, condition: impl FnOnce(&PendingWrite) -> bool) -> Option<PendingWrite> {
        let first = self.writes.pop_front_if(|first| condition(first))?;
        if let ReplyTo::ByRequestId(id) = &first.reply_to {
            self.ids.remove(id);
        }
        Some(first)
    }
}
