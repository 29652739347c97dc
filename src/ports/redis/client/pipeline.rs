//! The commands of a connection that were parsed, but are neither submitted nor answered.

use std::collections::VecDeque;

use quorate_group::ClientBatch;
use quorate_wire::resp::OwnedRequest;

use crate::reservations::ReplySize;

/// The rest of a pipeline, in the order of its execution. The unparsed input follows it.
///
/// It has at most one item of each kind, in the order in which [`Item`] lists them.
#[derive(Debug, Default)]
pub(crate) struct Pipeline(VecDeque<Item>);

#[derive(Debug)]
enum Item {
    /// Reads with EVAL_RO, while the log entry that stores their scripts is in progress.
    AfterScripts(Box<ClientBatch>),
    /// The batch that is submitted next, and the room that its reply needs.
    Next(Box<ClientBatch>, Option<ReplySize>),
    /// The rest of a batch whose first commands are executed alone.
    Later(Box<ClientBatch>),
    /// A request that the session could not handle yet.
    Deferred(OwnedRequest),
}

impl Pipeline {
    /// The batch that is submitted next, and the room that its reply needs.
    pub(super) fn next_batch(&self) -> Option<(&ClientBatch, Option<ReplySize>)> {
        if let Some(Item::Next(batch, room)) = self.0.front() { Some((batch, *room)) } else { None }
    }

    pub(super) fn has_next_batch(&self) -> bool {
        self.next_batch().is_some()
    }

    pub(super) fn take_next_batch(&mut self) -> Option<(Box<ClientBatch>, Option<ReplySize>)> {
        let item = self.0.pop_front_if(|item| matches!(item, Item::Next(..)));
        if let Some(Item::Next(batch, room)) = item { Some((batch, room)) } else { None }
    }

    pub(super) fn put_next_batch(&mut self, batch: Box<ClientBatch>, room: Option<ReplySize>) {
        assert!(!self.has_next_batch() && !self.awaits_scripts(), "the batch before it has ended");
        self.0.push_front(Item::Next(batch, room));
    }

    pub(super) fn take_later(&mut self) -> Option<Box<ClientBatch>> {
        let item = self.0.pop_front_if(|item| matches!(item, Item::Later(_)));
        if let Some(Item::Later(later)) = item { Some(later) } else { None }
    }

    pub(super) fn put_later(&mut self, later: Box<ClientBatch>) {
        assert!(matches!(self.0.front(), None | Some(Item::Deferred(_))), "the first commands follow");
        self.0.push_front(Item::Later(later));
    }

    /// Whether the request in progress only stores scripts for the client's reads.
    pub(crate) fn awaits_scripts(&self) -> bool {
        matches!(self.0.front(), Some(Item::AfterScripts(_)))
    }

    pub(super) fn take_after_scripts(&mut self) -> Option<Box<ClientBatch>> {
        let item = self.0.pop_front_if(|item| matches!(item, Item::AfterScripts(_)));
        if let Some(Item::AfterScripts(reads)) = item { Some(reads) } else { None }
    }

    pub(crate) fn put_after_scripts(&mut self, reads: ClientBatch) {
        assert!(!self.has_next_batch() && !self.awaits_scripts(), "the reads were next");
        self.0.push_front(Item::AfterScripts(Box::new(reads)));
    }

    pub(super) fn has_deferred(&self) -> bool {
        matches!(self.0.back(), Some(Item::Deferred(_)))
    }

    pub(super) fn take_deferred(&mut self) -> Option<OwnedRequest> {
        let item = self.0.pop_back_if(|item| matches!(item, Item::Deferred(_)));
        if let Some(Item::Deferred(request)) = item { Some(request) } else { None }
    }

    pub(super) fn defer(&mut self, request: OwnedRequest) {
        assert!(self.0.is_empty(), "requests are handled only after all earlier ones");
        self.0.push_back(Item::Deferred(request));
    }

    /// Frees the queue if it is empty, as that of most connections always is.
    #[inline]
    pub(super) fn free_if_empty(&mut self) {
        if self.0.is_empty() && self.0.capacity() > 0 {
            self.0 = VecDeque::new();
        }
    }

    /// The size of the deferred request, in bytes. During CLIENT PAUSE, it can wait for long.
    pub(super) fn deferred_bytes(&self) -> usize {
        let Some(Item::Deferred(request)) = self.0.back() else { return 0 };
        request.view().iter().map(|word| word.len() + size_of::<usize>()).sum()
    }

    /// The size of the commands that neither a reservation nor an attempt covers, in bytes.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        if self.0.is_empty() {
            return 0;
        }

        let bytes = |item: &Item| if let Item::Later(later) = item { later.bytes() } else { 0 };
        self.0.iter().map(bytes).sum::<usize>() + self.deferred_bytes()
    }
}
