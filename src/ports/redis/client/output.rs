//! The output side of a connection: replies and messages, in the order in which they are sent.

use quorate_group::OutputBuffer;
use quorate_store::Bytes;

use crate::push_queue::PushQueue;
use crate::shared_replies::{ReplyQueue, SharedReplies};

/// The output side of a connection.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) buffer: OutputBuffer,
    /// The output that precedes the buffer. It only exists while a large reply is unsent.
    pub(crate) large_replies: Option<Box<ReplyQueue>>,
    /// Messages that are not in the buffer yet.
    pub(crate) pushes: PushQueue,
    /// For how many things the output waits; see `other_nodes` and `subscriber_reports`.
    holds: u8,
    /// Whether the client has sent a write since the output was last empty.
    has_written: bool,
}

impl Output {
    /// Lets the output, and so the next commands, wait for a call of [`Output::release`].
    pub(crate) fn hold(&mut self) {
        self.holds += 1;
    }

    /// Ends one [`Output::hold`].
    pub(crate) fn release(&mut self) {
        self.holds = self.holds.checked_sub(1).expect("the output is held");
    }

    pub(super) fn is_held(&self) -> bool {
        self.holds > 0
    }

    /// The size of the replies that were not sent, in bytes.
    #[inline]
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.buffer.unsent().len() + self.large_replies.as_ref().map_or(0, |queue| queue.unsent_bytes())
    }

    /// The size of the replies and messages that were not sent, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.unsent_bytes() + self.pushes.bytes()
    }

    /// Whether all replies were sent, and nothing holds the output.
    pub(crate) fn is_flushed(&self) -> bool {
        !self.is_held() && self.unsent_bytes() == 0
    }

    /// Whether there is something to send now.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        !self.is_held() && (self.unsent_bytes() > 0 || !self.pushes.is_empty())
    }

    /// Whether the client must read before it gets further replies. That is so if the unsent ones have
    /// reached `share`, or if a large one is in memory. It is also so while messages wait: after the reply to
    /// UNSUBSCRIBE, for example, the client expects none.
    #[inline]
    pub(super) fn is_full(&self, share: usize) -> bool {
        self.large_replies.is_some() || self.buffer.unsent().len() >= share || !self.pushes.is_empty()
    }

    /// Records that a batch was submitted.
    pub(super) fn expect_replies(&mut self, is_write: bool) {
        self.has_written = is_write || self.has_unsent_result();
    }

    /// Whether it may contain the reply to a write, which the client cannot request again.
    pub(crate) fn has_unsent_result(&self) -> bool {
        self.has_written && self.unsent_bytes() > 0
    }

    /// Keeps the messages that wait ahead of the replies that are written next.
    pub(crate) fn put_pushes_first(&mut self) {
        if !self.pushes.is_empty() {
            self.pushes.move_short(self.buffer.writer());
            self.pushes.precede_replies(self.unsent_bytes());
        }
    }

    /// Queues large replies, each with the position in the buffer at which it was left out.
    pub(super) fn insert_large(&mut self, replies: Vec<(usize, Bytes)>, table: &SharedReplies) {
        let queue = self.large_replies.get_or_insert_with(|| Box::new(ReplyQueue::new(table)));
        let first = self.buffer.writer().len() - self.buffer.unsent().len();

        let mut start = first;
        for (position, reply) in replies {
            queue.push(&self.buffer.writer()[start..position], reply);
            start = position;
        }
        self.buffer.mark_sent(start - first);
    }

    /// What is sent next: replies together with short messages, then longer messages. A longer message that
    /// was passed to the socket, or is older than the replies, comes first.
    pub(crate) fn next(&mut self) -> &[u8] {
        if self.is_held() {
            return &[];
        }

        let room = self.pushes.room_for_replies();
        if self.large_replies.is_none() {
            self.pushes.move_short(self.buffer.writer());
        }

        let replies = self.large_replies.as_ref().map_or(self.buffer.unsent(), |queue| queue.next());
        match &replies[..replies.len().min(room)] {
            [] => self.pushes.next(),
            replies => replies,
        }
    }

    /// The first `count` bytes of [`Output::next`] were sent.
    pub(crate) fn mark_sent(&mut self, count: usize) {
        if self.pushes.is_begun() || self.unsent_bytes() == 0 {
            return self.pushes.mark_sent(count);
        }

        self.pushes.mark_replies_sent(count);
        if let Some(queue) = &mut self.large_replies {
            queue.mark_sent(count);
            self.large_replies.take_if(|queue| queue.is_empty());
        } else {
            self.buffer.mark_sent(count);
        }
    }
}
