//! The messages that wait for one subscriber.
//!
//! All subscribers of a message share one copy of it. So a large message to many subscribers needs little
//! memory, and the memory of all waiting messages is known exactly.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The size of all messages of a node that wait for subscribers, in bytes. A message counts once, even if
/// several subscribers wait for it.
pub(super) type WaitingBytes = Rc<Cell<usize>>;

/// An encoded message.
#[derive(Debug)]
pub(super) struct Frame {
    bytes: Vec<u8>,
    /// The total of the node, which includes this message until it is dropped.
    total: WaitingBytes,
}

impl Frame {
    /// A message whose size counts in `total` until the last subscriber drops it.
    pub(super) fn new(bytes: Vec<u8>, total: &WaitingBytes) -> Rc<Frame> {
        total.set(total.get() + bytes.len());
        Rc::new(Frame { bytes, total: Rc::clone(total) })
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.bytes.len());
    }
}

/// The messages for one subscriber, in order.
#[derive(Debug, Default)]
pub(super) struct PushQueue {
    frames: VecDeque<Rc<Frame>>,
    /// How many bytes of the first message were sent.
    sent: usize,
    /// Whether the first message was passed to the socket.
    is_begun: bool,
    /// The size of all messages, in bytes.
    bytes: usize,
    /// How many of the messages precede the latest replies.
    early_count: usize,
    /// How many bytes of older replies precede those messages.
    older_reply_bytes: usize,
}

/// Short messages are copied into one buffer, up to this size in bytes, so that many of them need only one
/// system call.
pub(super) const COMBINED_BYTES_MAX: usize = 16 << 10;

impl PushQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory for the references to the messages, in bytes.
    pub(super) fn capacity_bytes(&self) -> usize {
        self.frames.capacity() * size_of::<Rc<Frame>>()
    }

    /// Frees that memory if there are no messages.
    pub(super) fn free_empty(&mut self) {
        if self.is_empty() {
            self.frames = VecDeque::new();
        }
    }

    /// Adds a message.
    pub(super) fn push(&mut self, frame: &Rc<Frame>) {
        self.bytes += frame.bytes.len();
        self.frames.push_back(Rc::clone(frame));
    }

    /// Whether the first message was passed to the socket. Nothing else can be sent before the end of the
    /// message, even if the socket was full: with TLS, its beginning may be encrypted already.
    pub(super) fn is_begun(&self) -> bool {
        self.is_begun
    }

    /// Keeps the present messages ahead of the replies that are written next. `unsent`: the size of the older
    /// replies, in bytes. A client gets no further replies until its queue is empty.
    pub(super) fn precede_replies(&mut self, unsent: usize) {
        self.early_count = self.frames.len();
        self.older_reply_bytes = unsent;
    }

    /// How many bytes of replies may be sent before the next message.
    pub(super) fn room_for_replies(&self) -> usize {
        match self.early_count {
            _ if self.is_begun => 0,
            0 => usize::MAX,
            _ => self.older_reply_bytes,
        }
    }

    /// This many bytes of replies were sent.
    pub(super) fn mark_replies_sent(&mut self, count: usize) {
        self.older_reply_bytes = self.older_reply_bytes.saturating_sub(count);
    }

    /// Moves short messages to the end of `output`, as long as they fit.
    pub(super) fn move_short(&mut self, output: &mut Vec<u8>) {
        while !self.is_begun
            && self.early_count == 0
            && let Some(first) =
                self.frames.pop_front_if(|first| output.len() + first.bytes.len() <= COMBINED_BYTES_MAX)
        {
            self.bytes -= first.bytes.len();
            output.extend_from_slice(&first.bytes);
        }
    }

    /// The rest of the first message, which the caller passes to the socket.
    pub(super) fn next(&mut self) -> &[u8] {
        self.is_begun = !self.frames.is_empty();
        self.frames.front().map_or(&[], |first| &first.bytes[self.sent..])
    }

    /// The next `count` bytes of the first message were sent. Removes the message if it was sent completely.
    pub(super) fn mark_sent(&mut self, count: usize) {
        self.sent += count;
        let sent = self.sent;
        if let Some(first) = self.frames.pop_front_if(|first| first.bytes.len() == sent) {
            self.bytes -= first.bytes.len();
            self.sent = 0;
            self.is_begun = false;
            self.early_count = self.early_count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_sent_in_order_and_their_memory_is_counted_once() {
        let total = WaitingBytes::default();
        let [large, short] =
            [vec![1; COMBINED_BYTES_MAX + 1], vec![2; 3]].map(|bytes| Frame::new(bytes, &total));
        let mut queues = [PushQueue::default(), PushQueue::default()];
        for queue in &mut queues {
            [&short, &large, &short, &short].into_iter().for_each(|frame| queue.push(frame));
        }
        drop((large, short));
        assert_eq!(total.get(), COMBINED_BYTES_MAX + 4);
        let [queue, other] = &mut queues;
        let mut output = Vec::new();
        queue.move_short(&mut output);
        assert_eq!(output, [2; 3], "the next one is too large");
        assert_eq!(queue.next().len(), COMBINED_BYTES_MAX + 1);
        assert!(queue.is_begun(), "even if the socket has accepted nothing");
        queue.mark_sent(COMBINED_BYTES_MAX);
        queue.move_short(&mut output);
        assert!(output.len() == 3 && queue.next() == [1]);
        queue.mark_sent(1);
        queue.move_short(&mut output);
        assert!(output == [2; 9] && queue.is_empty() && queue.bytes() == 0);
        *other = PushQueue::default();
        assert_eq!(total.get(), 0);
    }
}
