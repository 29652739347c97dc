//! The unsent messages for another node.
//!
//! A large log entry is not copied into the output of each follower. The outbox shares it with the log, and
//! copies one portion at a time when the output is empty. The bytes on the connection are the same.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::limits::PEER_OUTPUT_BYTES_MAX;
use quorate_base::lower_limits;
use quorate_raft::{Entry, Envelope, Message, Payload};
use quorate_store::ClusterVersion;
use quorate_wire::frame::{append_frame_of, append_frame_start};

use super::message::PeerMessage;
use crate::Buffers;

/// An entry from this size on is shared, in bytes.
const SHARED_BYTES_MIN: usize = 256 << 10;

/// The size of a portion of a shared entry, in bytes.
const PORTION_BYTES: usize = 64 << 10;

/// The buffers of a connection on which this node sends, and the output that follows theirs.
#[derive(Debug, Default)]
pub struct Outbox {
    buffers: Buffers,
    shared: VecDeque<SharedEntry>,
    /// The size of the longest message that was copied since the outbox was last empty, in bytes.
    longest: usize,
}

/// The content of a large entry, and the output up to the next one.
#[derive(Debug)]
struct SharedEntry {
    content: Arc<[u8]>,
    /// How much of `content` was copied to the buffers.
    copied: usize,
    following: Vec<u8>,
}

impl Outbox {
    /// The next bytes to send.
    pub fn unsent(&self) -> &[u8] {
        self.buffers.unsent()
    }

    /// The first `count` bytes of [`Outbox::unsent`] have been sent.
    pub fn mark_sent(&mut self, count: usize) {
        self.buffers.mark_sent(count);
        self.refill();
    }

    /// The buffers, with the next bytes to send. Output must not be appended to them.
    pub(super) fn buffers(&mut self) -> &mut Buffers {
        self.refill();
        &mut self.buffers
    }

    /// What the other node has sent on this connection.
    pub(super) fn input(&self) -> &[u8] {
        self.buffers.input()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsent().is_empty() && self.shared.is_empty()
    }

    /// The size of the output without shared entries, in bytes.
    pub(super) fn own_bytes(&self) -> usize {
        self.unsent().len() + self.shared.iter().map(|entry| entry.following.len()).sum::<usize>()
    }

    /// The size of the large entries that only this outbox has, such as those from the disk, in bytes.
    pub(super) fn unshared_entry_bytes(&self) -> usize {
        let unshared = self.shared.iter().filter(|entry| Arc::strong_count(&entry.content) == 1);
        unshared.map(|entry| entry.content.len()).sum()
    }

    /// By how many bytes the output exceeds its limit; `None` if there is room. `bytes_max` is the limit for
    /// [`Outbox::own_bytes`]. One long message does not count, so that short ones can follow it.
    pub(super) fn excess(&self, bytes_max: usize) -> Option<usize> {
        let own = self.own_bytes();
        let shared: usize = self.shared.iter().map(|entry| entry.content.len() - entry.copied).sum();
        (own + shared)
            .checked_sub(PEER_OUTPUT_BYTES_MAX)
            .max(own.checked_sub(bytes_max.saturating_add(self.longest)))
    }

    /// Appends a message to the output for another node, in a frame with the format of `version`. If the
    /// message carries a single large log entry, the content of that entry is not copied. It is queued in
    /// `shared`, and moves to the send buffer in portions (`refill`).
    pub(super) fn push(&mut self, version: ClusterVersion, cluster: ClusterId, message: &PeerMessage) {
        self.refill();
        // The longest message in the output does not count towards its limit, so that short ones can follow.
        if self.is_empty() {
            self.longest = 0;
        }

        // The order is kept: output behind a shared entry waits in its `following` until that entry is sent.
        let output = self.shared.back_mut().map_or(self.buffers.output(), |last| &mut last.following);
        let Some(content) = large_entry(message) else {
            let start = output.len();
            if let PeerMessage::Write(.., request) | PeerMessage::Request(_, request) = message
                && request.batch.size() >= lower_limits::for_large(SHARED_BYTES_MIN)
            {
                // Leave room for the fields after the commands, which would otherwise double and copy the
                // buffer.
                output.reserve(request.batch.size() + PORTION_BYTES);
            }
            append_frame_of(version.0, output, cluster, |output| codec::encode_into(message, output));
            self.longest = self.longest.max(output.len() - start);
            return;
        };

        // The message is encoded in two parts, before and after the content of the entry. Only the first part
        // is written now. The length and the checksum of the frame cover the rest, too.
        let (before, following) = encode_around(message, content);
        append_frame_start(version.0, output, cluster, |it| it.extend(before), &[&content[..], &following]);
        self.shared.push_back(SharedEntry { content: Arc::clone(content), copied: 0, following });
    }

    /// If the output of the buffers was sent, moves the next bytes there.
    fn refill(&mut self) {
        if !self.unsent().is_empty() {
            return;
        }
        if let Some(done) = self.shared.pop_front_if(|first| first.copied == first.content.len()) {
            *self.buffers.output() = done.following;
        } else if let Some(SharedEntry { content, copied, .. }) = self.shared.front_mut() {
            let end = content.len().min(*copied + PORTION_BYTES);
            self.buffers.output().extend_from_slice(&content[std::mem::replace(copied, end)..end]);
        }
    }
}

/// The content of the entry in an append that has a single, large one.
fn large_entry(message: &PeerMessage) -> Option<&Arc<[u8]>> {
    let PeerMessage::Raft(Envelope { message: Message::Append { entries, .. }, .. }, _) = message else {
        return None;
    };
    let [Entry { payload: Payload::Command(content), .. }] = &entries[..] else { return None };
    Some(content).filter(|content| content.len() >= lower_limits::for_large(SHARED_BYTES_MIN))
}

/// The encoding of a message before and after `content`, which is a part of it.
fn encode_around(message: &PeerMessage, content: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let mut before = Vec::new();
    let mut after = None;
    codec::encode_in_pieces(message, |piece| match &mut after {
        None if std::ptr::eq(piece, content) => after = Some(Vec::new()),
        None => before.extend_from_slice(piece),
        Some(after) => after.extend_from_slice(piece),
    });
    (before, after.expect("binary data is encoded in one piece"))
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Index, LeaderHeader, MessageStamp, NodeId, Position, Term};
    use quorate_replica::ClockReading;

    use super::*;

    const VERSION: ClusterVersion = ClusterVersion::V6;

    fn append(bytes: usize) -> PeerMessage {
        let content = (0..=250).cycle().take(bytes).collect();
        let entries = vec![Entry { term: Term(1), payload: Payload::Command(content) }];
        let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
        let message = Message::Append { header, previous: Position::default(), entries, commit: Index(3) };
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(1), message };
        PeerMessage::Raft(envelope, ClockReading::default())
    }

    #[test]
    fn large_entries_are_sent_without_a_copy_and_in_the_usual_frames() {
        let mut outbox = Outbox::default();
        let mut expected = Vec::new();
        let mut sent = Vec::new();
        for message in [10, SHARED_BYTES_MIN, 1_000_001, 20, 30].map(append) {
            outbox.push(VERSION, ClusterId(7), &message);
            append_frame_of(VERSION.0, &mut expected, ClusterId(7), |it| codec::encode_into(&message, it));
        }
        while !outbox.is_empty() {
            assert!(outbox.own_bytes() < PORTION_BYTES + 1_000);
            let count = outbox.unsent().len().min(50_000);
            sent.extend_from_slice(&outbox.unsent()[..count]);
            outbox.mark_sent(count);
        }
        assert!(sent == expected);
    }

    #[test]
    fn short_messages_can_follow_a_long_one_up_to_the_limit() {
        let mut outbox = Outbox::default();
        outbox.push(VERSION, ClusterId(7), &append(100_000));
        let mut count = 0;
        while outbox.excess(10_000).is_none() {
            outbox.push(VERSION, ClusterId(7), &append(1_000));
            count += 1;
        }
        assert_eq!(count, 9);
    }
}
