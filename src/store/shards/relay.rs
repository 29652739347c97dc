//! The messages of PUBLISH on their way to the subscribers of other shards.
//!
//! Each message has a position that is equal on all nodes of its shard, and every node keeps the latest
//! messages in memory. A shard stores the position of the last message that it has got from each other one.
//! So a leader can repeat a request, also one of the leader before it.

use std::collections::VecDeque;

use quorate_base::codec;
use quorate_base::limits::{RELAY_BYTES_MAX, RELAY_MILLISECONDS_MAX, SHARDS_MAX, SHARED_REQUEST_BYTES};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::directory::ShardId;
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
}

impl RelayedMessage {
    /// The memory that it needs, in bytes.
    pub fn size(&self) -> usize {
        self.channel.len() + self.payload.len() + MESSAGE_BYTES
    }

    fn is_outdated(&self, now: ClusterTime) -> bool {
        now.0.saturating_sub(self.position.time.0) > RELAY_MILLISECONDS_MAX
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

    /// The first of these messages, for one request.
    pub fn messages_after(&self, position: RelayPosition, now: ClusterTime) -> Vec<RelayedMessage> {
        let first = self.relay.recent.partition_point(|it| it.position <= position || it.is_outdated(now));
        let mut bytes = 0;
        let has_room = |message: &&RelayedMessage| {
            let is_first = bytes == 0;
            bytes += message.size();
            is_first || bytes <= SHARED_REQUEST_BYTES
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
                last = message.position;
                self.publish(false, &message.channel, &message.payload);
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
