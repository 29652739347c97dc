//! The writes that wait on a leader before they enter the log.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};

use super::admission::WaitReason;
use crate::events::{ReplyTo, Request};

/// Writes up to this size, in bytes, wait even if the queue is full. Their number is limited.
const SMALL_WRITE_BYTES: usize = 1 << 10;

/// Writes that wait for the same reason keep their order. They do not hold back the others.
#[derive(Debug)]
pub(crate) struct WriteQueue {
    by_reason: [VecDeque<(ReplyTo, Request)>; 3],
    /// The size of those that other nodes have forwarded, in bytes. The others count as memory of clients.
    forwarded_bytes: usize,
    /// Whether something has happened since the last [`WriteQueue::is_stuck`] that will make room.
    has_progress: bool,
    /// When the writes are rejected, unless there is progress.
    deadline: Instant,
    timeout: Span,
}

impl WriteQueue {
    pub(crate) fn new(election_timeout: Span) -> WriteQueue {
        WriteQueue {
            by_reason: Default::default(),
            forwarded_bytes: 0,
            has_progress: false,
            deadline: Instant(0),
            timeout: election_timeout.times(2),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_reason.iter().map(VecDeque::len).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of writes that wait for this reason.
    pub(crate) fn count(&self, reason: WaitReason) -> usize {
        self.by_reason[reason as usize].len()
    }

    pub(crate) fn forwarded_bytes(&self) -> usize {
        self.forwarded_bytes
    }

    /// Where the replies to the writes are sent.
    pub(crate) fn recipients(&self) -> impl Iterator<Item = &ReplyTo> {
        self.by_reason.iter().flatten().map(|(reply_to, _)| reply_to)
    }

    /// Whether a write can wait, if the forwarded ones may have `bytes_max`.
    pub(crate) fn has_room(&self, reply_to: &ReplyTo, request: &Request, bytes_max: usize) -> bool {
        self.forwarded_bytes < bytes_max || forwarded_bytes(reply_to, request) <= SMALL_WRITE_BYTES
    }

    pub(crate) fn push(&mut self, now: Instant, reason: WaitReason, reply_to: ReplyTo, request: Request) {
        if self.deadline().is_none() {
            self.deadline = now + self.timeout;
        }
        self.forwarded_bytes += forwarded_bytes(&reply_to, &request);
        self.by_reason[reason as usize].push_back((reply_to, request));
    }

    pub(crate) fn first(&self, reason: WaitReason) -> Option<&Request> {
        self.by_reason[reason as usize].front().map(|(_, request)| request)
    }

    pub(crate) fn pop(&mut self, reason: WaitReason) -> Option<(ReplyTo, Request)> {
        let (reply_to, request) = self.by_reason[reason as usize].pop_front()?;
        self.forwarded_bytes -= forwarded_bytes(&reply_to, &request);
        Some((reply_to, request))
    }

    /// Removes the selected writes.
    pub(crate) fn extract(&mut self, is_selected: impl Fn(&Request) -> bool) -> Vec<(ReplyTo, Request)> {
        let mut selected = Vec::new();
        for writes in &mut self.by_reason {
            let mut all = Vec::from(std::mem::take(writes));
            selected.extend(all.extract_if(.., |(_, request)| is_selected(request)));
            *writes = all.into();
        }
        self.forwarded_bytes -= selected.iter().map(|(to, it)| forwarded_bytes(to, it)).sum::<usize>();
        selected
    }

    /// Records that the log or a task that makes room has advanced.
    pub(crate) fn record_progress(&mut self) {
        self.has_progress = true;
    }

    /// Whether there was no progress for too long, for example because disks are full.
    pub(crate) fn is_stuck(&mut self, now: Instant) -> bool {
        if std::mem::take(&mut self.has_progress) {
            self.deadline = now + self.timeout;
        }
        self.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// When the writes are stuck if nothing happens. A job always ends, so waiting for it has no deadline.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        (self.len() > self.count(WaitReason::Job)).then_some(self.deadline)
    }
}

fn forwarded_bytes(reply_to: &ReplyTo, request: &Request) -> usize {
    if let ReplyTo::Local(_) = reply_to { 0 } else { request.batch.size() }
}
