//! The queue of writes that wait on a leader for room in its log.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};
use quorate_raft::Index;

use crate::events::{ReplyTo, Request};

/// What shows that there will be room: the last applied entry, and the backlog of the snapshot.
pub(crate) type Progress = (Index, usize);

/// The writes, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct WaitingWrites {
    requests: VecDeque<(ReplyTo, Request)>,
    /// The size of those that other nodes have forwarded, in bytes. The others count as memory of clients.
    forwarded_bytes: usize,
    /// Whether the first write is being handled again, so that it must not wait for the later ones.
    pub(crate) is_releasing: bool,
    progress: Progress,
    /// When the writes are rejected, unless there is progress.
    deadline: Instant,
    timeout: Span,
}

impl WaitingWrites {
    pub(crate) fn new(election_timeout: Span) -> WaitingWrites {
        WaitingWrites {
            requests: VecDeque::new(),
            forwarded_bytes: 0,
            is_releasing: false,
            progress: Progress::default(),
            deadline: Instant(0),
            timeout: election_timeout.times(2),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(crate) fn forwarded_bytes(&self) -> usize {
        self.forwarded_bytes
    }

    /// Where the replies to the writes are sent.
    pub(crate) fn recipients(&self) -> impl Iterator<Item = &ReplyTo> {
        self.requests.iter().map(|(reply_to, _)| reply_to)
    }

    pub(crate) fn push(&mut self, now: Instant, reply_to: ReplyTo, request: Request) {
        if self.requests.is_empty() {
            self.restart_timeout(now);
        }
        self.forwarded_bytes += forwarded_bytes(&reply_to, &request);
        self.requests.push_back((reply_to, request));
    }

    pub(crate) fn pop(&mut self) -> Option<(ReplyTo, Request)> {
        let (reply_to, request) = self.requests.pop_front()?;
        self.forwarded_bytes -= forwarded_bytes(&reply_to, &request);
        Some((reply_to, request))
    }

    pub(crate) fn restart_timeout(&mut self, now: Instant) {
        self.deadline = now + self.timeout;
    }

    /// Whether there was no progress for too long, for example because disks are full.
    pub(crate) fn is_stuck(&mut self, now: Instant, progress: Progress) -> bool {
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.restart_timeout(now);
        }
        self.deadline <= now
    }

    /// When the writes are stuck if nothing happens; `None` if there are none.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.requests.front().map(|_| self.deadline)
    }
}

fn forwarded_bytes(reply_to: &ReplyTo, request: &Request) -> usize {
    if let ReplyTo::Local(_) = reply_to { 0 } else { request.batch.size() }
}
