//! Sends the messages of PUBLISH to the other shards.
//!
//! Each shard has one request at a time, and replies with the position of the last message that it has got.
//! After an election or a failure, a request without messages asks for that position.
//!
//! A shard that is behind gets larger requests, so that it catches up. If this leader does not have the
//! messages that a shard lacks, it sends a skip notice.
//!
//! While a shard that answers is far behind, the publishers at this node wait. They do not wait for a shard
//! that does not answer: it misses messages, and then disconnects its subscribers.

use std::collections::BTreeMap;

use quorate_base::limits::{SHARED_REQUEST_BYTES, VALUE_BYTES_MAX};
use quorate_group::ClusterView;
use quorate_store::shards::{Operation, RelayPosition, RelayedMessage, Shard, ShardId};
use quorate_store::{ClusterTime, Store, Value};

use crate::contacts::{Contacts, Purpose};
use crate::link::decode_reply;

/// Large messages wait while requests of this size are on the way, in bytes: each shard needs its own copy.
const IN_FLIGHT_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;

/// The size from which a request is full if there is room for it among those, in bytes.
const LARGE_REQUEST_BYTES: usize = 1 << 20;

/// On a small node, that size is the spare memory divided by this.
const SPARE_DIVISOR: usize = 24;

/// Publishers do not wait for a shard whose request has taken longer than this, in milliseconds.
const REPLY_MILLISECONDS_MAX: u64 = 2_000;

/// The other shards to which this leader has sent messages.
#[derive(Debug, Default)]
pub(crate) struct Relay(BTreeMap<ShardId, Receiver>);

#[derive(Clone, Copy, Debug)]
enum Receiver {
    /// It has the messages up to this position.
    At(RelayPosition),
    /// A request is on the way.
    Busy {
        /// The size of its messages.
        bytes: usize,
        /// The position that they follow, and when they were sent. `None` if it asks for the position.
        after: Option<(RelayPosition, ClusterTime)>,
    },
    /// A skip notice up to this position is on the way. The reply ignores it before cluster version 7, and
    /// after a later message of nodes that a recovery has replaced.
    Skipping(RelayPosition),
    /// The connection has failed.
    Unknown,
    /// It has replied with an error.
    Paused,
}

impl Relay {
    pub(crate) fn handle(&mut self, from: ShardId, reply: Option<&Value>) {
        let skipped = match self.0.get(&from) {
            Some(Receiver::Skipping(position)) => Some(*position),
            _ => None,
        };
        let position =
            |reply| decode_reply(reply).map_or(Receiver::Paused, |it| Receiver::At(skipped.unwrap_or(it)));
        self.0.insert(from, reply.map_or(Receiver::Unknown, position));
    }

    /// Repeats the requests that were refused.
    pub(crate) fn retry(&mut self) {
        self.0
            .values_mut()
            .filter(|it| matches!(it, Receiver::Paused))
            .for_each(|it| *it = Receiver::Unknown);
    }

    /// Whether publishers must wait for a shard.
    pub(crate) fn is_behind(&self, now: ClusterTime, store: &Store) -> bool {
        let positions = self.0.values().filter_map(|receiver| match *receiver {
            Receiver::Busy { after: Some((position, sent_at)), .. } => {
                (now.0.saturating_sub(sent_at.0) <= REPLY_MILLISECONDS_MAX).then_some(position)
            }
            _ => None,
        });
        positions.min().is_some_and(|position| store.is_far_ahead_of(position, now))
    }

    pub(crate) fn send(
        &mut self,
        now: ClusterTime,
        shard: &Shard,
        cluster: &ClusterView<'_>,
        contacts: &mut Contacts,
    ) {
        let store = cluster.store();
        if store.last_message_after(RelayPosition::default()).is_none() {
            return;
        }
        self.0.retain(|id, _| shard.directory.contains(*id));
        let sizes = self.0.values().map(|it| if let Receiver::Busy { bytes, .. } = it { *bytes } else { 0 });
        let mut in_flight: usize = sizes.sum();
        let in_flight_max =
            (cluster.pool().spare() / SPARE_DIVISOR).clamp(SHARED_REQUEST_BYTES, IN_FLIGHT_BYTES_MAX);
        for (to, _) in shard.directory.shards().filter(|(id, _)| *id != shard.id) {
            let messages = match self.0.get(&to) {
                Some(&Receiver::At(position)) if store.has_messages_after(position, now) => {
                    let room = in_flight_max.saturating_sub(in_flight) / 2;
                    store.messages_within(
                        position,
                        now,
                        room.clamp(SHARED_REQUEST_BYTES, LARGE_REQUEST_BYTES),
                    )
                }
                Some(&Receiver::At(position)) => {
                    if let Some(last) = store.last_message_after(position) {
                        self.0.insert(to, Receiver::Skipping(last));
                        let notice = vec![RelayedMessage::skipping(last)];
                        contacts.send(to, Purpose::Relay, Operation::Publish(shard.id, notice));
                    }
                    continue;
                }
                None | Some(Receiver::Unknown) => Vec::new(),
                _ => continue,
            };
            let bytes = messages.iter().map(RelayedMessage::size).sum();
            if bytes <= SHARED_REQUEST_BYTES || in_flight < in_flight_max {
                in_flight += bytes;
                let after = match self.0.get(&to) {
                    Some(&Receiver::At(position)) => Some((position, now)),
                    _ => None,
                };
                self.0.insert(to, Receiver::Busy { bytes, after });
                contacts.send(to, Purpose::Relay, Operation::Publish(shard.id, messages));
            }
        }
    }
}
