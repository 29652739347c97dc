//! The messages of PUBLISH on their way to the subscribers of other shards.
//!
//! Each message has a position that is equal on all nodes of its shard, and every node keeps the latest
//! messages in memory. A shard stores the position of the last message that it has got from each other one.
//! So a leader can repeat a request, also one of the leader before it.
//!
//! The messages of a shard have consecutive numbers, so the receiver notices if some are missing, and its
//! nodes disconnect their subscribers. If the latest ones are missing, the sender says so with a **skip
//! notice**.

use std::collections::VecDeque;

use quorate_base::codec;
use quorate_base::limits::{RELAY_BYTES_MAX, RELAY_MILLISECONDS_MAX, SHARDS_MAX, SHARED_REQUEST_BYTES};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::directory::ShardId;
use crate::Rule;
use crate::bytes::Bytes;
use crate::state_machine::Store;
use crate::types::ClusterTime;
use crate::value::Value;

/// The size that counts for a message in addition to its channel and its content, in bytes.
const MESSAGE_BYTES: usize = 128;

/// Orders the messages of a shard. With the time, positions continue to grow after a restore from a backup.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RelayPosition {
    time: ClusterTime,
    number: u64,
}

/// A message for other shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RelayedMessage {
    position: RelayPosition,
    channel: Bytes,
    payload: Bytes,
}

/// The replicated state of the relay.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RelayPositions {
    /// The number of messages for other shards so far.
    pub(crate) published: u64,
    /// The last message of each other shard.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    received: Vec<(ShardId, RelayPosition)>,
}

/// What a store knows about messages between shards.
#[derive(Clone, Default, Debug)]
pub(crate) struct Relay {
    pub(crate) positions: RelayPositions,
    /// The digest of [`RelayPositions::received`]; 0 while that is empty.
    received_digest: u64,
    /// The latest messages. They are not in snapshots, so a node may lack some.
    recent: VecDeque<RelayedMessage>,
    recent_bytes: usize,
    /// How often this store has found that messages of another shard are missing. It is not replicated.
    gaps: u64,
}

impl RelayedMessage {
    /// The memory that it needs, in bytes.
    pub fn size(&self) -> usize {
        self.channel.len() + self.payload.len() + MESSAGE_BYTES
    }

    /// A skip notice: the messages up to this position will never be sent. It has the lowest position itself,
    /// so release 0.4.0 ignores it.
    pub fn skipping(last: RelayPosition) -> RelayedMessage {
        let (channel, payload) = (b""[..].into(), codec::encode(&last).into());
        RelayedMessage { position: RelayPosition::default(), channel, payload }
    }

    /// The position in a skip notice; `None` for other messages.
    fn skipped(&self) -> Option<RelayPosition> {
        (self.position == RelayPosition::default()).then(|| codec::decode(&self.payload).ok())?
    }

    fn is_outdated(&self, now: ClusterTime) -> bool {
        self.age(now) > RELAY_MILLISECONDS_MAX
    }

    /// The time since it was published, in milliseconds.
    fn age(&self, now: ClusterTime) -> u64 {
        now.0.saturating_sub(self.position.time.0)
    }
}

impl Relay {
    /// A relay without messages.
    pub(crate) fn of(positions: RelayPositions) -> Relay {
        let mut relay = Relay { positions, ..Relay::default() };
        relay.update_digest();
        relay
    }

    fn update_digest(&mut self) {
        let received = &self.positions.received;
        self.received_digest = if received.is_empty() { 0 } else { xxh3_64(&codec::encode(received)) };
    }

    /// A digest of what was received. [`Store::sharing_digest`] covers what was published.
    pub(crate) fn digest(&self) -> u64 {
        self.received_digest
    }

    /// Removes all but the first `published` messages, to undo those of a script.
    pub(crate) fn truncate(&mut self, published: u64) {
        self.positions.published = published;
        while let Some(last) = self.recent.pop_back_if(|last| last.position.number > published) {
            self.recent_bytes -= last.size();
        }
    }

    /// Continues with numbers that earlier generations do not reach. Their nodes can still send messages with
    /// later times, behind which a receiver ignores ours. Its low number then causes a skip notice.
    pub(super) fn begin_generation(&mut self, generation: u64) {
        self.positions.published = self.positions.published.max(generation.min(u32::MAX.into()) << 31);
    }

    fn add(&mut self, time: ClusterTime, channel: &[u8], payload: &[u8]) {
        self.positions.published = self.positions.published.wrapping_add(1);
        let position = RelayPosition { time, number: self.positions.published };
        let message = RelayedMessage { position, channel: channel.into(), payload: payload.into() };
        self.recent_bytes += message.size();
        self.recent.push_back(message);
        // The first message does not count, so that one of any size has time to be sent.
        while let Some(first) = self.recent.pop_front_if(|first| {
            first.is_outdated(time) || self.recent_bytes - first.size() > RELAY_BYTES_MAX
        }) {
            self.recent_bytes -= first.size();
        }
    }
}

impl Store {
    /// Keeps a message of PUBLISH for the other shards, if there are any.
    pub fn relay(&mut self, channel: &[u8], payload: &[u8]) {
        if self.shard().is_some_and(|shard| shard.directory.shards().any(|(id, _)| id != shard.id)) {
            self.relay.add(self.clock(), channel, payload);
        }
    }

    /// Whether there are messages after a position that are still worth sending.
    pub fn has_messages_after(&self, position: RelayPosition, now: ClusterTime) -> bool {
        self.relay.recent.back().is_some_and(|last| last.position > position && !last.is_outdated(now))
    }

    /// The position of the latest message, or a higher one that precedes all future messages. `None` if no
    /// message was published after `position`, even one that this node does not have any more.
    pub fn last_message_after(&self, position: RelayPosition) -> Option<RelayPosition> {
        let number = self.relay.positions.published;
        (number > position.number).then(|| RelayPosition { time: self.clock(), number })
    }

    /// Whether the messages after a position have used a quarter of the size or the time for which they are
    /// kept.
    pub fn is_far_ahead_of(&self, position: RelayPosition, now: ClusterTime) -> bool {
        let first = self.relay.recent.partition_point(|it| it.position <= position);
        let mut bytes = 0;
        self.relay.recent.range(first..).any(|message| {
            bytes += message.size();
            bytes > RELAY_BYTES_MAX / 4 || message.age(now) > RELAY_MILLISECONDS_MAX / 4
        })
    }

    /// A number that changes when the subscribers of this node miss messages of another shard.
    pub fn relay_gaps(&self) -> u64 {
        self.relay.gaps
    }

    /// The first of the messages after a position that are worth sending, for one request.
    pub fn messages_after(&self, position: RelayPosition, now: ClusterTime) -> Vec<RelayedMessage> {
        self.messages_within(position, now, SHARED_REQUEST_BYTES)
    }

    /// The same for a request of another size. It contains at least one message, if there is any.
    pub fn messages_within(
        &self,
        position: RelayPosition,
        now: ClusterTime,
        bytes_max: usize,
    ) -> Vec<RelayedMessage> {
        let first = self.relay.recent.partition_point(|it| it.position <= position || it.is_outdated(now));
        let mut bytes = 0;
        let has_room = |message: &&RelayedMessage| {
            let is_first = bytes == 0;
            bytes += message.size();
            is_first || bytes <= bytes_max
        };
        self.relay.recent.range(first..).take_while(has_room).cloned().collect()
    }

    /// A number that changes when a leader may have items or messages to send.
    pub fn sharing_digest(&self) -> u64 {
        let versions = self.versions.digest().wrapping_add(self.versions.is_joining.into());
        versions.wrapping_add(self.relay.positions.published << 1)
    }

    /// Publishes the new ones among the messages of another shard. Returns the position of its last one.
    pub(super) fn receive_messages(&mut self, from: ShardId, messages: &[RelayedMessage]) -> Value {
        let known = self.relay.positions.received.iter().position(|(shard, _)| *shard == from);
        let mut last = known.map(|at| self.relay.positions.received.remove(at).1).unwrap_or_default();
        for message in messages {
            if message.position > last {
                self.relay.gaps += u64::from(message.position.number != last.number.wrapping_add(1));
                last = message.position;
                self.publish(false, &message.channel, &message.payload);
            } else if let Some(skipped) = message.skipped().filter(|it| it.number > last.number) {
                self.relay.gaps += 1;
                if self.version().has(Rule::SkippedMessages) {
                    last = last.max(skipped);
                }
            }
        }
        let received = &mut self.relay.positions.received;
        // The first ones have been silent for longest. So many can only include shards that have left.
        received.drain(..received.len().saturating_sub(2 * SHARDS_MAX));
        received.push((from, last));
        self.relay.update_digest();
        Value::Bytes(codec::encode(&last).into())
    }
}
