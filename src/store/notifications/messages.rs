//! Messages that commands have published for the subscribers of this node.
//!
//! They are not part of the replicated state. Every node executes the same PUBLISH commands, at the same
//! position in the log, and keeps the messages only if it has subscribers.

/// A message to the subscribers of a channel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// Whether it is for a shard channel (SPUBLISH). A channel of PUBLISH can have the same name.
    pub is_sharded: bool,
    /// The channel.
    pub channel: Box<[u8]>,
    /// The content.
    pub payload: Box<[u8]>,
}

/// The messages since the last call of [`Messages::take`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Messages {
    /// Whether messages are stored, because this node has subscribers.
    pub(crate) are_wanted: bool,
    messages: Vec<Message>,
    /// Whether there may be a message for subscribers of any node. Then the leader sends the commit index to
    /// the followers at once, because they deliver messages when they execute the entry.
    has_published: bool,
    /// The size of the messages for which [`Messages::reserve`] was called, in bytes.
    reserved: usize,
    /// Whether it has refused some.
    pub(crate) has_gap: bool,
}

impl Messages {
    /// Publishes a message. Stores it only if this node has subscribers.
    pub(crate) fn add(&mut self, is_sharded: bool, channel: &[u8], payload: &[u8]) {
        self.has_published = true;
        if self.are_wanted {
            self.messages.push(Message { is_sharded, channel: channel.into(), payload: payload.into() });
        }
    }

    /// Whether messages of this size are wanted, and do not exceed `bytes_max` together with earlier ones.
    pub(crate) fn reserve(&mut self, bytes: usize, bytes_max: usize) -> bool {
        if self.are_wanted {
            self.reserved = self.reserved.saturating_add(bytes);
            self.has_gap |= self.reserved > bytes_max;
        }
        self.are_wanted && !self.has_gap
    }

    /// Records that there may be a message for the subscribers of other nodes.
    pub(crate) fn note_published(&mut self) {
        self.has_published = true;
    }

    /// The number of stored messages.
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Removes all but the first `count` messages, to undo those of a script that has exceeded a limit.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.messages.truncate(count);
    }

    /// Whether any message was published since the last call of [`Messages::take`], even if it was not
    /// stored.
    pub(crate) fn has_published(&self) -> bool {
        self.has_published
    }

    /// Moves all messages to the end of `messages`. Returns the same as [`Messages::has_published`].
    pub(crate) fn take(&mut self, messages: &mut Vec<Message>) -> bool {
        messages.append(&mut self.messages);
        self.reserved = 0;
        std::mem::take(&mut self.has_published)
    }
}
